//! The test machine on which the installer runs, with the three nodes of its cluster.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

use crate::lab::contrib::recipes::eventually;
use crate::lab::contrib::recipes::inits::{Machine, command};
use crate::support::cluster_timing::TIMING;
use crate::support::command::{Outcome, QUORATE};
use crate::support::installing::SHIPPED;

/// Parts of paths that are ignored when the file tree is compared before and after an installation.
/// These files are changed by the system's user management tools, or belong to the test's other
/// nodes and services.
const IGNORED_PATHS: [&str; 10] = [
    "passwd",
    "shadow",
    "group",
    "/etc/subuid",
    "/etc/subgid",
    ".pwd.lock",
    "bravo",
    "charlie",
    "shop",
    "till",
];

/// The name and the path options of each node. Only the first node is set up by the installer.
pub(super) const NODES: [(&str, &str); 3] = [
    ("alpha", "--config /etc/quorate/node.yaml --state-dir /var/lib/quorate"),
    ("bravo", "--config /opt/bravo/node.yaml --state-dir /opt/bravo/state"),
    ("charlie", "--config /opt/charlie/node.yaml --state-dir /opt/charlie/state"),
];

/// The options that direct a command to bravo's daemon.
pub(super) const ON_BRAVO: &str =
    "--config /opt/bravo/node.yaml --state-dir /opt/bravo/state --socket /opt/bravo/sock";

/// A test machine with an unpacked release in `/opt/release`. It runs all three nodes: alpha from
/// the installation, and bravo and charlie as plain services.
pub(super) struct Host {
    /// The name of the machine's init system, which is one of `INITS`.
    pub(super) init: &'static str,
    pub(super) machine: Machine,
}

impl Host {
    /// Boots a machine with the init system `init`, and unpacks the release on it. Returns `None`
    /// if the test must be skipped.
    pub(super) fn with(init: &'static str) -> Option<Self> {
        let machine = Machine::alone(init)?;
        machine.must("ip link set lo up");
        // `Machine` comes with a quorate binary and hooks for other tests. Remove them, so that the
        // installer starts from a clean system.
        machine.must("rm -r /etc/quorate /usr/local/bin/quorate");

        copy(Path::new(SHIPPED), &machine.file("opt/release/contrib"));
        machine.install("opt/release/quorate", Path::new(QUORATE));
        // Most of the binary is debug information. Remove it if `strip` is available.
        machine.run("strip /opt/release/quorate");
        machine.must("cp /opt/release/quorate /opt/quorate");

        Some(Self { init, machine })
    }

    /// Runs the release's installer with the arguments `words`.
    pub(super) fn install(&self, words: &str) -> Outcome {
        self.machine.run(&format!("/opt/release/contrib/install {words}"))
    }

    /// Creates the cluster of three nodes. All commands run as root.
    pub(super) fn create_cluster(&self) {
        // Initialize each node. The outputs of `init` together form cluster.yaml.
        let mut text = String::new();
        for (port, (name, path_options)) in (9901..).zip(NODES) {
            // The second word of the options is the path of node.yaml.
            let config = path_options.split(' ').nth(1).unwrap().trim_start_matches('/');
            let address = format!("127.0.0.1:{port}");
            let settings =
                format!("id: {name}\nlisten: {address}\nadvertise: {address}\nhttp: \"off\"\n");
            self.machine.write(config, &settings);
            let cluster = if text.is_empty() { "--cluster shop" } else { "" };
            let init =
                format!("/opt/quorate init --name {name} --advertise {address} {path_options}");
            text.push_str(&self.machine.must(&format!("{init} {cluster}")));
        }

        let cluster_settings = format!(
            "timing: {}\nelection: {{policy: lowest-id, failback: never}}\nnodes:\n",
            *TIMING
        );
        self.machine.write("opt/cluster.yaml", &text.replace("nodes:\n", &cluster_settings));

        for (_, path_options) in NODES {
            self.machine
                .must(&format!("/opt/quorate init --from /opt/cluster.yaml {path_options}"));
        }
    }

    /// Starts bravo and charlie.
    pub(super) fn start_others(&self) {
        NODES[1..].iter().for_each(|node| self.start_other(*node));
    }

    pub(super) fn start_other(&self, (name, path_options): (&str, &str)) {
        let script = format!("exec /opt/quorate serve {path_options} --socket /opt/{name}/sock");
        self.machine.define(name, &script);
        self.machine.order("start", name);
    }

    /// Enables and starts alpha's installed service, and waits until its daemon responds.
    pub(super) fn start(&self) {
        self.enable();
        eventually("the daemon responds", || self.ask("status").code == 0);
    }

    /// Like `start`, but does not wait.
    pub(super) fn enable(&self) {
        match self.init {
            "runit" => self.machine.attend("quorate"),
            "openrc" => {
                self.machine.must("rc-update add quorate default");
                self.machine.order("start", "quorate");
            }
            _ => drop(self.machine.must("systemctl enable --now quorate")),
        }
    }

    /// Enables a new node that waits for a peer, which never answers.
    pub(super) fn enable_with_absent_peer(&self) {
        let variables = "QUORATE_NAME=a\nQUORATE_PEERS=a=127.0.0.1,b=127.0.0.2\n\
                         QUORATE_SECRET=0f1e2d3c4b5a69788796a5b4c3d2e1f0\n";
        self.machine.write("etc/quorate/environment", variables);
        self.machine.must("chmod 600 /etc/quorate/environment");
        self.enable();
    }

    /// Starts a service that depends on quorate, and one that depends on that service.
    pub(super) fn start_dependents(&self) {
        let script = "while sleep 1; do :; done";
        for (name, needs) in [("shop", "quorate"), ("till", "shop")] {
            self.machine.define(name, script);
            match self.init {
                "openrc" => {
                    let settings = format!("command_background=yes\npidfile=/run/{name}.pid");
                    let needs = format!("depend() {{ need {needs}; }}");
                    let text = [settings, command(name, script), needs].join("\n");
                    self.machine.define_for_openrc(name, &text);
                }
                "systemd" => {
                    let text = format!("[Unit]\nRequires={needs}.service\nAfter={needs}.service\n");
                    let path = format!("etc/systemd/system/{name}.service.d/needs.conf");
                    self.machine.write(&path, &text);
                    self.machine.must("systemctl daemon-reload");
                }
                // runit has no dependencies between services.
                _ => {}
            }
            self.machine.order("start", name);
        }
    }

    /// Waits until both services that depend on quorate are running.
    pub(super) fn await_dependents(&self) {
        for name in ["shop", "till"] {
            eventually(&format!("{name} runs"), || self.machine.count(name) > 0);
        }
    }

    /// Runs the installed binary, which connects to alpha's daemon.
    pub(super) fn ask(&self, words: &str) -> Outcome {
        self.machine.run(&format!("/usr/local/bin/quorate {words}"))
    }

    /// Makes alpha the master, and waits until nothing would block a failover from it.
    pub(super) fn make_alpha_master(&self) {
        eventually("alpha is master, and a failover is possible", || {
            // Ignore the result: the transfer is rejected if alpha is master already or not ready
            // yet.
            self.ask("transfer alpha");
            let status = self.ask("status").stdout;
            status.contains("alpha is master") && status.contains("nothing would block")
        });
    }

    /// Returns the process id of alpha's daemon, from the lock file in its state directory.
    pub(super) fn daemon_pid(&self) -> String {
        self.machine.must("cat /var/lib/quorate/lock").trim().to_owned()
    }

    /// Lists the files in the state directory that `user` does not own.
    pub(super) fn files_not_owned_by(&self, user: &str) -> String {
        self.machine.must(&format!("find /var/lib/quorate ! -user {user}"))
    }

    /// Asserts that the daemon runs the currently installed binary as `user`, and that `user` owns
    /// all state files.
    pub(super) fn assert_runs_as(&self, user: &str) {
        let daemon_pid = self.daemon_pid();
        assert_eq!(self.machine.must(&format!("stat -c %U /proc/{daemon_pid}")).trim(), user);
        let program = self.machine.must(&format!("readlink /proc/{daemon_pid}/exe"));
        assert_eq!(program.trim(), "/usr/local/bin/quorate");
        assert_eq!(self.files_not_owned_by(user), "");

        // Members of the group `quorate` must have access to the control socket.
        let socket = self.machine.must("stat -c %a:%U:%G /run/quorate/quorate.sock");
        assert_eq!(socket.trim(), format!("660:{user}:quorate"));
    }

    /// Returns bravo's output of `quorate history`, which shows why each mastership ended.
    pub(super) fn history(&self) -> String {
        self.machine.must(&format!("/opt/quorate history {ON_BRAVO}"))
    }

    /// Simulates a new release by appending one unused byte to the release's binary.
    pub(super) fn simulate_new_release(&self) {
        let path = self.machine.file("opt/release/quorate");
        OpenOptions::new().append(true).open(path).unwrap().write_all(b"\n").unwrap();
    }

    /// Lists all files that the installer could change, with their modes and owners.
    pub(super) fn tree(&self) -> Vec<String> {
        let places = "/etc /usr/local /var/lib/quorate /var/log/quorate /var/log/quorate.log";
        let found = self.machine.run(&format!("find {places} -printf %M:%u:%g:%p\\n"));
        let is_ours = |line: &&str| !IGNORED_PATHS.iter().any(|trace| line.contains(trace));
        let mut lines: Vec<_> = found.stdout.lines().filter(is_ours).map(str::to_owned).collect();
        lines.sort();
        lines
    }
}

/// Copies the directory `from` to `to`, recursively.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let to = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to),
            false => drop(std::fs::copy(entry.path(), to).unwrap()),
        }
    }
}
