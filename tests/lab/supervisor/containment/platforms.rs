//! Starts the daemon and the `quorate run` client on each platform of the containment matrix.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use super::table::Platform;
use crate::lab::contrib::recipes::inits::Machine;
use crate::support::command::{QUORATE, run};
use crate::support::installing::SHIPPED;
use crate::support::node::Node;
use crate::support::run_cluster::SHORT_GRACE;
use crate::support::skipping::skip;

/// A command prefix that runs a program as the user `nobody`.
pub(crate) const AS_NOBODY: &str = "setpriv --reuid 65534 --regid 65534 --clear-groups";

impl Platform {
    /// Returns the command prefix that starts a program on this platform. Skips the test and
    /// returns `None` if this machine does not support the platform.
    pub(super) fn prefix(self) -> Option<Vec<String>> {
        // The start of a shell line that runs a command on each cgroup2 mount point. The command is
        // appended below. The mount point is not always /sys/fs/cgroup: a system with both cgroup
        // versions mounts version 2 in a subdirectory.
        let on_cgroup_mounts = "findmnt -nt cgroup2 -o TARGET -l | xargs -rn1";
        let prefix = match self {
            Self::Podman => podman(&[]),
            Self::Plain | Self::Init(_) | Self::Service => Vec::new(),
            Self::NoCgroup => in_mount_namespace(&format!("{on_cgroup_mounts} umount -l")),
            Self::ReadOnlyCgroup => {
                in_mount_namespace(&format!("{on_cgroup_mounts} mount -o remount,bind,ro"))
            }
            Self::Unprivileged => words(AS_NOBODY),
            Self::HiddenProcesses => {
                [in_mount_namespace("mount -t proc -o hidepid=2 proc /proc"), words(AS_NOBODY)]
                    .concat()
            }
            Self::IgnoredChildren => words("env --ignore-signal=CHLD"),
            Self::Pid1 => words("unshare --fork --kill-child --pid --mount-proc"),
            Self::Clocks(offset) => words(&format!(
                "unshare --fork --kill-child --time --boottime={offset} --monotonic={offset}"
            )),
        };

        // Check that quorate can be started at all with this prefix.
        let outcome = run(&prefix, [QUORATE, "version"]);
        if outcome.code != 0 {
            skip(&format!("no platform {self:?} here: {}", outcome.stderr.trim()));
            return None;
        }

        // With podman, only the master's daemon runs in a container, and `start` arranges that.
        // Other commands need no prefix, so return an empty one.
        Some(if self == Self::Podman { Vec::new() } else { prefix })
    }

    pub(super) fn is_container(self) -> bool {
        matches!(self, Self::Pid1 | Self::Podman)
    }

    /// Starts the daemon of `node`.
    pub(super) fn start(self, node: &mut Node) {
        // The podman prefix is added only for the daemon. Other commands run outside of the
        // container.
        let outside = node.prefix.clone();
        if self == Self::Podman {
            node.prefix.extend(podman(&[node.home.parent().unwrap().to_str().unwrap()]));
        }
        node.start();
        node.prefix = outside;
    }

    pub(super) fn is_unprivileged(self) -> bool {
        matches!(self, Self::Unprivileged | Self::HiddenProcesses)
    }

    /// Returns whether quorate cannot create control groups on this platform.
    pub(super) fn lacks_cgroups(self) -> bool {
        self.is_unprivileged()
            || matches!(self, Self::NoCgroup | Self::ReadOnlyCgroup | Self::Podman)
    }
}

/// Splits a command line at whitespace.
pub(super) fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// Returns a command prefix that creates a mount namespace, runs the shell command `change` in it,
/// and then starts the program there.
fn in_mount_namespace(change: &str) -> Vec<String> {
    let script = format!("{change} && exec \"$@\"");
    ["unshare", "--mount", "sh", "-c", &script, "sh"].map(str::to_owned).to_vec()
}

/// Returns a command prefix that starts quorate in a podman container. The container sees this
/// machine's /usr and the directories in `shared`.
///
/// podman runs in a private mount namespace, so all of its state disappears with the namespace.
fn podman(shared: &[&str]) -> Vec<String> {
    // Build a minimal root file system in /run/image.
    let mut line = in_mount_namespace(
        "for it in /var/lib /dev/shm /run; do mount -t tmpfs none $it || exit; done; \
         mkdir -p /run/image/etc && ln -s usr/bin usr/sbin usr/lib usr/lib64 /run/image",
    );

    line.extend(words(
        "podman --runtime=runc --cgroup-manager=cgroupfs --storage-driver=vfs \
         --events-backend=none run --rm --network=host --cgroups=no-conmon --pids-limit=0 \
         --ulimit=nofile=1024:1024 --ulimit=nproc=4096:4096",
    ));
    line.extend(
        ["/usr", QUORATE].iter().chain(shared).map(|path| format!("--volume={path}:{path}")),
    );
    [line, words("--rootfs /run/image")].concat()
}

/// Creates a machine that runs the init system `init`, and moves `node` onto it. The node must not
/// be initialized yet.
pub(super) fn move_in(node: &mut Node, init: &'static str) -> Option<Machine> {
    let machine = Machine::sharing(init, &node.prefix, node.home.parent().as_slice())?;
    machine.install("usr/local/bin/quorate", Path::new(QUORATE));
    node.program = "/usr/local/bin/quorate".into();
    node.prefix.clone_from(&machine.prefix);
    Some(machine)
}

/// Installs and starts two services on `machine`: the daemon of `node`, and `quorate run` with
/// `command`.
pub(super) fn start_services(machine: &Machine, node: &Node, command: &str) {
    let ship = |from: &str, to: &str| machine.install(to, &Path::new(SHIPPED).join(from));

    // Give the machine the node's configuration and state, and make the daemon's socket reachable
    // at the path that the test uses.
    fs::copy(node.home.join("node.yaml"), machine.file("etc/quorate/node.yaml")).unwrap();
    machine.must(&format!("mount --mkdir --bind {} /var/lib/quorate", node.state().display()));
    symlink(machine.file("run/quorate/quorate.sock"), node.socket()).unwrap();

    let run = format!("/usr/local/bin/quorate run --restart {SHORT_GRACE} -- {command}");
    match machine.init {
        "systemd" => {
            ship("systemd/quorate.service", "etc/systemd/system/quorate.service");
            ship("systemd/run.service", "etc/systemd/system/shop.service");
            let place = node.home.parent().unwrap().display();
            let home = node.home.display();
            let mut drop_in =
                format!("[Service]\nBindPaths={place}\nStandardError=append:{home}/log\n");
            // Check whether one of the node's hooks (configured in `node.more`) runs the test
            // program named `changes`. That program switches to another user.
            if node.more.contains("changes") {
                // contrib/systemd/hooks.conf prescribes this for hooks that switch to another user.
                drop_in.push_str("CapabilityBoundingSet=CAP_SETUID CAP_SETGID\n");
            }
            machine.write("etc/systemd/system/quorate.service.d/test.conf", &drop_in);
            let start = format!("[Service]\nExecStart=\nExecStart={run}\n");
            machine.write("etc/systemd/system/shop.service.d/test.conf", &start);
        }
        "openrc" => {
            ship("openrc/quorate", "etc/init.d/quorate");
            machine.define("shop", &format!("exec {run}"));
        }
        // The remaining init system is runit.
        _ => {
            ship("runit/run", "etc/sv/quorate/run");
            ship("runit/finish", "etc/sv/quorate/finish");
            machine.must("ln -s /etc/sv/quorate /etc/service/quorate");
            machine.define("shop", &format!("exec {run}"));
        }
    }

    machine.order("start", "quorate");
    machine.order("start", "shop");
}
