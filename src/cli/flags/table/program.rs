//! Table entries of `run`, and of the commands about the program itself.

use super::{CommandGroup, CommandSpec, Operand, option, spec, switch};

pub(super) const COMPLETIONS: CommandSpec = CommandSpec {
    operand: Operand::One("bash|zsh|fish"),
    about: "Prints the script with which that shell completes commands, flags, codes and,\n\
            if the daemon is running, node names. For bash save it as\n\
            /usr/share/bash-completion/completions/quorate, for zsh as\n\
            /usr/share/zsh/site-functions/_quorate, for fish as\n\
            /usr/share/fish/vendor_completions.d/quorate.fish.",
    exits: PRINTING,
    ..spec("completions", CommandGroup::Program, "print a shell completion script")
};

pub(super) const MAN: CommandSpec = CommandSpec {
    operand: Operand::Optional("1|5|8"),
    about: "Prints a page of the manual as roff: section 1 has all commands, 5 all keys of\n\
            node.yaml and cluster.yaml, 8 how to set up and run a node. The default is 1.\n\
            To read it: quorate man | man -l -",
    exits: PRINTING,
    ..spec("man", CommandGroup::Program, "print a page of the manual")
};

pub(super) const SERVICE: CommandSpec = CommandSpec {
    operand: Operand::One("openrc|runit|systemd|run"),
    flags: &[
        option("root", "DIR", "write the files below DIR; / is this machine"),
        option("binary", "PATH", "path of quorate (default /usr/local/bin/quorate)"),
    ],
    about: concat!(
        "Prints the files with which OpenRC, runit or systemd runs the daemon, each\n\
            below a line with its path. With --root it writes them to their paths below\n\
            DIR, and prints each path. Settings that were changed (/etc/conf.d/quorate,\n\
            /etc/sv/quorate/conf) are not overwritten. It starts nothing. See\n",
        doc_page!("service.md"),
        ".\n\
            With `run` it does the same for a systemd unit that runs a program of yours\n\
            on the master only: change a copy of it."
    ),
    exits: &[
        (73, "a file cannot be created"),
        (74, "the output failed"),
        (77, "permission denied below DIR"),
    ],
    ..spec("service", CommandGroup::Run, "print or write files for a service manager")
};

pub(super) const COMPLETE: CommandSpec = CommandSpec {
    operand: Operand::Rest("WORD"),
    ..spec("complete", CommandGroup::Internal, "print completions of the last word")
};

const PRINTING: &[(u8, &str)] = &[(74, "the output failed")];

/// `quorate run`.
pub(super) const RUN: CommandSpec = CommandSpec {
    operand: Operand::Rest("CMD"),
    flags: &[
        option("wait", "TIME", "how long to wait for mastership (default: no limit)"),
        switch("no-wait", "exit with 75 at once if this node is not master"),
        option("grace", "TIME", "how long CMD may take to end after SIGTERM"),
        switch("restart", "restart CMD when it ends or mastership returns"),
        option("while", "ROLE", "role of this node: master (default) or backup"),
        option("contain", "WHEN", "control group: auto (default) or require"),
    ],
    about: "Starts CMD as soon as this node is master. When mastership ends for any\n\
            reason, CMD gets a SIGTERM, and all its descendants are dead before another\n\
            node can be master, even if this daemon is killed or hangs. The time for that\n\
            is `stop` in cluster.yaml. CMD must stay in the foreground: when it ends, its\n\
            remaining descendants are killed. Its environment has QUORATE_TERM (the\n\
            fencing token), QUORATE_NODE, _CLUSTER, _CLUSTER_ID, _MASTER, _ROLE,\n\
            _LEASE_MS, _SOCKET and _VERSION, and it inherits your open files, as with\n\
            env(1). Signals are forwarded to it; a second SIGTERM kills it. Ctrl-Z does\n\
            not suspend it, and signals that nohup(1) ignores stay ignored. Containers and\n\
            services that another process starts for it are not stopped.\n\
            CMD runs in a control group of its own, in which the kernel finds and kills\n\
            all its processes. If none can be created, there is a warning, and the daemon\n\
            finds the remaining processes if both processes of this run are killed at\n\
            once; with --contain=require nothing is run.\n\
            In a transfer, failback or shutdown the master keeps its lease for --grace.\n\
            With --restart the pauses grow from 0.1 s to 30 s. After five failures in a\n\
            row, each within 10 s of the start, mastership is handed over, and this node\n\
            does not run for election for a minute, later for up to ten. With --while\n\
            backup CMD runs while this node follows a master and has a quorum, and ends\n\
            when that changes; no lease waits for it, and it is killed 2 s after SIGTERM,\n\
            or after --grace (1 m at most).",
    exits: &[
        (69, "the daemon cannot be reached"),
        (75, "mastership was lost or is elsewhere, or the daemon is too busy"),
        (77, "permission denied, or untrusted control socket"),
        (124, "timed out waiting for mastership"),
        (125, "quorate failed, or --contain=require found no control group"),
        (126, "CMD cannot be started"),
        (127, "CMD was not found"),
    ],
    ..spec("run", CommandGroup::Run, "run a program only while this node is master")
};
