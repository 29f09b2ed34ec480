//! Test machines: containers whose process 1 is a real init system. The script tests/tools/lab/init
//! creates them.
//!
//! If this host cannot create such a container, the test is skipped with a one-line notice.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin};

use super::{eventually, shipped};
use crate::lab::support::network::{held, require};
use crate::lab::support::weights;
use crate::support::command::{Outcome, copy_program, make_executable, must, run};
use crate::support::load::await_room;
use crate::support::skipping::skip;

pub(crate) const INITS: [&str; 3] = ["openrc", "runit", "systemd"];

/// The exit code of tests/tools/lab/init if this host cannot create the container.
const UNAVAILABLE: i32 = 69;

/// Shell code for a service that runs until it receives SIGTERM.
pub(crate) const WILLING: &str = "while :; do sleep 1; done";
/// Shell code for a service that ignores SIGTERM.
pub(crate) const STUBBORN: &str = "trap : TERM; while :; do sleep 1; done";

/// A running container with its own init system. Dropping the value shuts the container down.
pub(crate) struct Machine {
    pub(crate) init: &'static str,
    child: Child,
    /// The standard input of the script that runs the container. The container stops when this pipe
    /// is closed, so it cannot outlive the test process.
    input: Option<ChildStdin>,
    /// The command prefix that runs a program inside the container.
    pub(crate) prefix: Vec<String>,
    /// The path on the host under which the container's root directory is visible.
    root: PathBuf,
}

impl Machine {
    /// Boots a machine with the init system `init`. `prefix` is a command prefix that selects the
    /// network namespace. Returns `None` if the test must be skipped.
    pub(crate) fn of(init: &'static str, prefix: &[String]) -> Option<Self> {
        Self::sharing(init, prefix, &[])
    }

    /// Like `of`, but also shares the directories `folders` between the host and the container.
    pub(crate) fn sharing(
        init: &'static str,
        prefix: &[String],
        folders: &[&Path],
    ) -> Option<Self> {
        require(&["ip"])?;
        await_room(weights::INIT);

        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/init");
        let mut line = prefix.to_vec();
        line.extend([script, init].map(str::to_owned));
        line.extend(folders.iter().map(|folder| folder.display().to_string()));
        let mut child = held(&line).unwrap();
        let input = child.stdin.take();

        // When the container is ready, the script prints the process id that the container's init
        // system has on the host.
        let mut first_line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut first_line).unwrap();
        let Ok(init_pid) = first_line.trim().parse::<u32>() else {
            let mut why = String::new();
            child.stderr.take().unwrap().read_to_string(&mut why).unwrap();
            assert_eq!(child.wait().unwrap().code(), Some(UNAVAILABLE), "{init} failed: {why}");
            skip(&format!("no machine with {init} can be made here ({})", why.trim()));
            return None;
        };

        let enter = ["nsenter".to_owned(), "--all".to_owned(), format!("--target={init_pid}")];
        let root = format!("/proc/{init_pid}/root").into();
        let machine = Self { init, child, input, prefix: enter.into(), root };
        machine.install("etc/quorate/hooks/service", &shipped("service"));
        machine.install("usr/local/bin/quorate", Path::new(crate::support::command::QUORATE));
        Some(machine)
    }

    /// Boots a machine with the init system `init` in its own network namespace.
    pub(crate) fn alone(init: &'static str) -> Option<Self> {
        Self::of(init, &["unshare".to_owned(), "--net".to_owned()])
    }

    /// Returns the host's path for a file in the machine. `name` has no leading slash.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Copies the program `from` on the host to the path `name` in the machine.
    pub(crate) fn install(&self, name: &str, from: &Path) {
        self.write(name, "");
        copy_program(from, self.file(name));
        fs::set_permissions(self.file(name), Permissions::from_mode(0o755)).unwrap();
    }

    /// Writes a file in the machine. For simplicity, every file is made executable.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.file(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        make_executable(&path);
    }

    /// Runs a command in the machine, and waits for it to exit. `words` is split at whitespace.
    pub(crate) fn run(&self, words: &str) -> Outcome {
        run(&self.prefix, words.split_whitespace())
    }

    /// Runs a command in the machine, and returns its output. Panics if the command fails.
    pub(crate) fn must(&self, words: &str) -> String {
        must(&self.prefix, words)
    }

    /// Creates a cluster whose only node is `alpha`, on the loopback network. Starts no daemon.
    pub(crate) fn found_single_node_cluster(&self) {
        self.must("ip link set lo up");
        let cluster_yaml =
            self.must("quorate init --name alpha --advertise 127.0.0.1:9901 --cluster shop");
        self.write("etc/quorate/cluster.yaml", &cluster_yaml);
        self.must("quorate init --from /etc/quorate/cluster.yaml");
    }

    /// Runs the shipped hook `service` with the arguments `words`.
    pub(crate) fn hook(&self, words: &str) -> Outcome {
        self.run(&format!("/etc/quorate/hooks/service {words}"))
    }

    /// Runs the init system's command for `order`, such as `start` or `stop`, on the service
    /// `name`.
    pub(crate) fn order(&self, order: &str, name: &str) -> String {
        match self.init {
            "openrc" => self.must(&format!("rc-service {name} {order}")),
            "runit" => self.must(&format!("sv -w 60 {order} {name}")),
            // The remaining init system is systemd.
            _ => self.must(&format!("systemctl {order} {name}")),
        }
    }

    /// Defines the service `name` in the init system. The service runs the shell code `script` in a
    /// copy of `/bin/sh` that is also called `name`. A graceful stop may take up to 30 s.
    pub(crate) fn define(&self, name: &str, script: &str) {
        let program = format!("usr/local/bin/{name}");
        self.install(&program, Path::new("/bin/sh"));

        match self.init {
            "openrc" => {
                let settings = format!("command_background=yes\npidfile=/run/{name}.pid");
                self.define_for_openrc(name, &format!("{settings}\n{}", command(name, script)));
            }
            "runit" => {
                let text = format!("#!/bin/sh\nexec /{program} -c '{script}'\n");
                self.write(&format!("etc/sv/{name}/run"), &text);
                self.write(&format!("etc/sv/{name}/down"), "");
                self.attend(name);
            }
            _ => {
                let text = format!(
                    "[Service]\nExecStart=/{program} -c '{script}'\nRestart=always\n\
                     TimeoutStopSec=30\n"
                );
                self.write(&format!("etc/systemd/system/{name}.service"), &text);
            }
        }
    }

    /// Defines an OpenRC service whose init script has the body `text`.
    pub(crate) fn define_for_openrc(&self, name: &str, text: &str) {
        let text = format!("#!/sbin/openrc-run\nretry=TERM/30/KILL/5\n{text}\n");
        self.write(&format!("etc/init.d/{name}"), &text);
        // Force an update of OpenRC's dependency cache. OpenRC misses changes that are made within
        // the same second as its last update.
        self.must("rc-update -u");
    }

    /// Enables an existing runit service, and waits until runit supervises it.
    pub(crate) fn attend(&self, name: &str) {
        self.must(&format!("ln -s /etc/sv/{name} /etc/service/{name}"));
        eventually("runit supervises the service", || {
            self.run(&format!("sv status {name}")).code == 0
        });
    }

    /// Returns the number of running instances of the program `name`.
    ///
    /// Children of an instance are not counted. The test programs are shell loops that fork for
    /// each `sleep`, and between fork and exec the child looks like a second instance.
    pub(crate) fn count(&self, name: &str) -> usize {
        let found = self.run(&format!("pgrep -f ^/usr/local/bin/{name}"));
        // `pgrep` exits with 1 if nothing matches, and with 2 or more on an error.
        assert!(found.code < 2, "{}", found.stderr);

        let all: Vec<_> = found.stdout.lines().collect();
        let is_top_level = |process: &&&str| {
            let status = fs::read_to_string(self.file("proc").join(process).join("status"));
            // Skip a process whose parent is also in the list, because it is a child of an
            // instance. Also skip a process that has exited since `pgrep` ran, and therefore has no
            // status file.
            status.is_ok_and(|text| {
                let parent = text.lines().find_map(|line| line.strip_prefix("PPid:"));
                !all.contains(&parent.expect("the status has a PPid line").trim())
            })
        };
        all.iter().filter(is_top_level).count()
    }

    /// Waits until the program `name` runs, and returns the number of its instances. An init system
    /// can report a successful start before its child has executed the program.
    pub(crate) fn count_started(&self, name: &str) -> usize {
        eventually(&format!("{name} runs under {}", self.init), || self.count(name) > 0);
        self.count(name)
    }

    /// Kills all processes whose command line matches `pattern`, and waits until they are reaped.
    pub(crate) fn kill(&self, pattern: &str) {
        let found = self.must(&format!("pgrep -f {pattern}"));
        let processes: Vec<_> = found.split_whitespace().collect();
        self.must(&format!("kill -KILL {}", processes.join(" ")));
        let is_there = |process: &&str| self.file("proc").join(process).exists();
        eventually("the killed processes are gone", || !processes.iter().any(is_there));
    }
}

/// Returns the lines of an OpenRC init script that run the shell code `script` as the program
/// `name`.
pub(crate) fn command(name: &str, script: &str) -> String {
    format!("command=/usr/local/bin/{name}\ncommand_args=\"-c '{script}'\"")
}

impl Drop for Machine {
    fn drop(&mut self) {
        drop(self.input.take());
        // Wait for the script that runs the container, because it removes the container's control
        // group before it exits.
        let _code = self.child.wait();
    }
}

#[test]
fn a_machine_that_fails_to_boot_fails_its_test_and_is_not_skipped() {
    let Some(_working) = Machine::alone("runit") else { return };
    let own_network = ["unshare", "--net"].map(str::to_owned);
    let boot =
        || Machine::sharing("runit", &own_network, &[Path::new("/no/such/folder")]).is_some();
    let failure = std::panic::catch_unwind(boot).unwrap_err();
    assert!(failure.downcast_ref::<String>().unwrap().contains("runit failed: mount"));
}
