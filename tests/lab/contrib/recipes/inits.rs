//! A container whose process 1 is a real init, made by tests/tools/lab/init.
//!
//! Where none can be made, the tests are skipped with one visible line.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin};

use super::{eventually, shipped};
use crate::lab::support::network::{held, require};
use crate::support::command::{Outcome, copy_program, make_executable, must, run};
use crate::support::load::await_room;
use crate::support::skipping::skip;

pub(crate) const INITS: [&str; 3] = ["openrc", "runit", "systemd"];

/// What the script ends with where such a machine cannot be made.
const UNAVAILABLE: i32 = 69;

/// Runs, and dies when it is asked to.
pub(crate) const WILLING: &str = "while :; do sleep 1; done";
/// Runs, and does not end when it is asked to.
pub(crate) const STUBBORN: &str = "trap : TERM; while :; do sleep 1; done";

/// A machine with an init.
pub(crate) struct Machine {
    pub(crate) init: &'static str,
    child: Child,
    /// Closed when this process ends, however it ends; then the machine ends too.
    input: Option<ChildStdin>,
    /// What starts a program inside.
    pub(crate) prefix: Vec<String>,
    /// Where its files are seen from outside.
    root: PathBuf,
}

impl Machine {
    /// A machine with that init, in the network of what `prefix` starts.
    pub(crate) fn of(init: &'static str, prefix: &[String]) -> Option<Self> {
        Self::sharing(init, prefix, &[])
    }

    /// The same; it shares these folders with this machine.
    pub(crate) fn sharing(
        init: &'static str,
        prefix: &[String],
        folders: &[&Path],
    ) -> Option<Self> {
        require(&["ip"])?;
        await_room();
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/init");
        let mut line = prefix.to_vec();
        line.extend([script, init].map(str::to_owned));
        line.extend(folders.iter().map(|folder| folder.display().to_string()));
        let mut child = held(&line).unwrap();
        let input = child.stdin.take();
        let mut said = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut said).unwrap();
        let Ok(first) = said.trim().parse::<u32>() else {
            let mut why = String::new();
            child.stderr.take().unwrap().read_to_string(&mut why).unwrap();
            assert_eq!(child.wait().unwrap().code(), Some(UNAVAILABLE), "{init} failed: {why}");
            skip(&format!("no machine with {init} can be made here ({})", why.trim()));
            return None;
        };
        let enter = ["nsenter".to_owned(), "--all".to_owned(), format!("--target={first}")];
        let root = format!("/proc/{first}/root").into();
        let machine = Self { init, child, input, prefix: enter.into(), root };
        machine.install("etc/quorate/hooks/service", &shipped("service"));
        machine.install("usr/local/bin/quorate", Path::new(crate::support::command::QUORATE));
        Some(machine)
    }

    /// The same in a network of its own.
    pub(crate) fn alone(init: &'static str) -> Option<Self> {
        Self::of(init, &["unshare".to_owned(), "--net".to_owned()])
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Copies a program into it.
    pub(crate) fn install(&self, name: &str, from: &Path) {
        self.write(name, "");
        copy_program(from, self.file(name));
        fs::set_permissions(self.file(name), Permissions::from_mode(0o755)).unwrap();
    }

    /// Writes a file that can be executed, which only some have to be.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.file(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        make_executable(&path);
    }

    /// Runs a program inside, to its end.
    pub(crate) fn run(&self, words: &str) -> Outcome {
        run(&self.prefix, words.split_whitespace())
    }

    /// The same, with a program that has to work; gives what it printed.
    pub(crate) fn must(&self, words: &str) -> String {
        must(&self.prefix, words)
    }

    /// Runs the hook `service` with these words.
    pub(crate) fn hook(&self, words: &str) -> Outcome {
        self.run(&format!("/etc/quorate/hooks/service {words}"))
    }

    /// Has the init start or stop a service, as its operator would.
    pub(crate) fn order(&self, order: &str, name: &str) -> String {
        match self.init {
            "openrc" => self.must(&format!("rc-service {name} {order}")),
            "runit" => self.must(&format!("sv -w 60 {order} {name}")),
            _ => self.must(&format!("systemctl {order} {name}")),
        }
    }

    /// Gives the init a service: a program of that name, a shell that does what `deeds` say.
    /// Stopping it well takes up to 30 s.
    pub(crate) fn define(&self, name: &str, deeds: &str) {
        let program = format!("usr/local/bin/{name}");
        self.install(&program, Path::new("/bin/sh"));
        match self.init {
            "openrc" => {
                let how = format!("command_background=yes\npidfile=/run/{name}.pid");
                self.define_for_openrc(name, &format!("{how}\n{}", command(name, deeds)));
            }
            "runit" => {
                let text = format!("#!/bin/sh\nexec /{program} -c '{deeds}'\n");
                self.write(&format!("etc/sv/{name}/run"), &text);
                self.write(&format!("etc/sv/{name}/down"), "");
                self.attend(name);
            }
            _ => {
                let text = format!(
                    "[Service]\nExecStart=/{program} -c '{deeds}'\nRestart=always\n\
                     TimeoutStopSec=30\n"
                );
                self.write(&format!("etc/systemd/system/{name}.service"), &text);
            }
        }
    }

    /// Gives OpenRC a service, in its own words.
    pub(crate) fn define_for_openrc(&self, name: &str, text: &str) {
        let text = format!("#!/sbin/openrc-run\nretry=TERM/30/KILL/5\n{text}\n");
        self.write(&format!("etc/init.d/{name}"), &text);
        // It takes no note of what changed in the second in which it looked.
        self.must("rc-update -u");
    }

    /// Has runit look after a service that is there.
    pub(crate) fn attend(&self, name: &str) {
        self.must(&format!("ln -s /etc/sv/{name} /etc/service/{name}"));
        eventually("runit looks after it", || self.run(&format!("sv status {name}")).code == 0);
    }

    /// How many processes of that program there are. The shell forks for each `sleep`, and its child
    /// has the same command line until it executes that, so children do not count.
    pub(crate) fn count(&self, name: &str) -> usize {
        let found = self.run(&format!("pgrep -f ^/usr/local/bin/{name}"));
        assert!(found.code < 2, "{}", found.stderr);
        let all: Vec<_> = found.stdout.lines().collect();
        let is_first = |process: &&&str| {
            let status = fs::read_to_string(self.file("proc").join(process).join("status"));
            // A process that has ended meanwhile has no status.
            status.is_ok_and(|text| {
                let parent = text.lines().find_map(|line| line.strip_prefix("PPid:"));
                !all.contains(&parent.expect("every status has it").trim())
            })
        };
        all.iter().filter(is_first).count()
    }

    /// The same after a start, which an init reports before its child has executed the program.
    pub(crate) fn count_started(&self, name: &str) -> usize {
        eventually(&format!("{name} runs under {}", self.init), || self.count(name) > 0);
        self.count(name)
    }

    /// Kills all processes whose line is like that, and waits until they are buried.
    pub(crate) fn kill(&self, pattern: &str) {
        let found = self.must(&format!("pgrep -f {pattern}"));
        let processes: Vec<_> = found.split_whitespace().collect();
        self.must(&format!("kill -KILL {}", processes.join(" ")));
        let is_there = |process: &&str| self.file("proc").join(process).exists();
        eventually("they are dead", || !processes.iter().any(is_there));
    }
}

/// What to run, in the words of OpenRC.
pub(crate) fn command(name: &str, deeds: &str) -> String {
    format!("command=/usr/local/bin/{name}\ncommand_args=\"-c '{deeds}'\"")
}

impl Drop for Machine {
    fn drop(&mut self) {
        drop(self.input.take());
        // It takes its control group away, and only then ends.
        let _code = self.child.wait();
    }
}

#[test]
fn a_machine_that_fails_to_boot_fails_its_test_and_is_not_skipped() {
    let Some(_working) = Machine::alone("runit") else { return };
    let apart = ["unshare", "--net"].map(str::to_owned);
    let boot = || Machine::sharing("runit", &apart, &[Path::new("/no/such/folder")]).is_some();
    let failure = std::panic::catch_unwind(boot).unwrap_err();
    assert!(failure.downcast_ref::<String>().unwrap().contains("runit failed: mount"));
}
