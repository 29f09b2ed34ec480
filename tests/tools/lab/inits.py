"""The commands of the init systems."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Init:
    # Commands, with the name of a unit for {0}.
    enable: str
    start: str
    stop: str
    restart: str
    status: str
    # What the init does between the order to reboot and the kernel's restart.
    shut_down: str


INITS = {
    "systemd": Init(
        "systemctl enable --now {0}",
        "systemctl reset-failed {0}; systemctl start {0}",
        "systemctl stop {0}",
        "systemctl restart {0}",
        "/bin/systemctl --quiet is-active {0}",
        "systemctl start --job-mode=replace-irreversibly shutdown.target",
    ),
    "openrc": Init(
        # OpenRC overlooks a script that is written in the same second as its cache of dependencies, and then does not
        # stop that service at shutdown.
        "rc-update add {0} default; rc-update --update; rc-service {0} start",
        "rc-service {0} zap start",
        "rc-service {0} stop",
        "rc-service {0} restart",
        "/sbin/rc-service {0} status",
        "openrc shutdown",
    ),
    "runit": Init(
        "ln -s /etc/sv/{0} /etc/service/; until sv start {0}; do sleep 0.2; done",
        "sv start {0}",
        "sv -w 60 stop {0}",
        "sv -w 3600 restart {0}",
        "/usr/bin/sv check {0}",
        # Stage 3 of Void, and of Debian as install-reference.md has it set up.
        'for file in /etc/runit/shutdown.d/*.sh; do [ ! -r "$file" ] || . "$file"; done; '
        "sv force-stop /etc/service/* || :",
    ),
}
