//! Runs the commands of a page of the manual on simulated machines, and compares their output with
//! the page.
//!
//! Each machine is a directory with a real daemon. The service manager, ssh and scp are simulated.
//! The paths and addresses that the page shows are translated to the real ones, and back in the
//! output.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use crate::lab::support::network::require;
use crate::lab::support::stub_site::StubSite;
use crate::support::cluster::Cluster;
use crate::support::command::{QUORATE, make_executable, run};
use crate::support::http;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::try_status;

/// The read-only commands. They are retried until their output matches the page.
const READ_ONLY_COMMANDS: [&str; 18] = [
    "check list",
    "check show",
    "checks",
    "config",
    "doctor",
    "events",
    "explain",
    "has-quorum",
    "history",
    "is-master",
    "job list",
    "key show",
    "master",
    "node list",
    "service list",
    "services",
    "show",
    "status",
];

/// The simulated machines on which one scenario of the manual runs.
pub(super) struct Lab {
    pub(super) cluster: Cluster,
    /// The names of the machines whose daemons are running.
    pub(super) running: Vec<String>,
    /// A stub HTTP server that replaces both the monitored shop and the ntfy service.
    pub(super) site: Option<StubSite>,
    /// The join token that was printed last. It is inserted where a reader would paste it.
    token: RefCell<String>,
}

impl Lab {
    /// Creates the machines. If `founded` is set, they form a running cluster whose master is
    /// `names[0]`.
    pub(super) fn of(names: &[&str], founded: bool) -> Self {
        let cluster =
            if founded { http::founded(names.len()) } else { Cluster::unfounded(names.len()) };
        let actual_names: Vec<String> =
            cluster.nodes.iter().map(|node| node.name.clone()).collect();
        assert_eq!(actual_names, names, "the machines of a story have these names");

        let mut lab = Self { cluster, running: Vec::new(), site: None, token: RefCell::default() };
        for name in names {
            lab.install_binary(name);
        }
        lab.put_tool("ssh", SSH);
        lab.put_tool("scp", SCP);

        if founded {
            names.iter().for_each(|name| lab.start(name));
            lab.make_master(names[0]);
        }
        lab
    }

    /// Adds a machine on which no node is set up yet.
    pub(super) fn add(&mut self, name: &str) {
        self.cluster.add_unfounded(name);
        self.install_binary(name);
    }

    /// Installs the quorate binary in the `bin` directory of a machine.
    fn install_binary(&self, name: &str) {
        let bin = self.home(name).join("bin");
        fs::create_dir_all(&bin).unwrap();
        std::os::unix::fs::symlink(QUORATE, bin.join("quorate")).unwrap();
    }

    /// Installs a script in the `bin` directory that all machines share. `PLACE` in `text` is
    /// replaced by the directory that contains the machines.
    fn put_tool(&self, name: &str, text: &str) {
        let bin = self.home("bin");
        fs::create_dir_all(&bin).unwrap();
        let tool = bin.join(name);
        fs::write(&tool, text.replace("PLACE", &self.cluster.place().display().to_string()))
            .unwrap();
        make_executable(&tool);
    }

    /// Writes an executable file on every simulated machine. `path` is the path as the manual shows
    /// it, and is translated for each machine.
    pub(super) fn install(&self, path: &str, text: &str) {
        for node in &self.cluster.nodes {
            let file = PathBuf::from(self.localized(&node.name, path));
            assert!(file.starts_with(&node.home), "{path} is not among the places of the lab");

            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, self.localized(&node.name, text) + "\n").unwrap();
            make_executable(&file);
        }
    }

    /// Returns the directory of a simulated machine. It is named after the machine and not after
    /// its node, because a cloned machine has the same node name as its original.
    pub(super) fn home(&self, machine: &str) -> PathBuf {
        self.cluster.place().join(machine)
    }

    pub(super) fn node(&mut self, machine: &str) -> &mut Node {
        let home = self.home(machine);
        let found = self.cluster.nodes.iter_mut().find(|node| node.home == home);
        found.unwrap_or_else(|| panic!("the story has no machine {machine}"))
    }

    pub(super) fn start(&mut self, machine: &str) {
        self.node(machine).start();
        self.node(machine).await_start();
        self.running.push(machine.to_owned());
    }

    pub(super) fn stop(&mut self, machine: &str, signal: Signal) {
        let is_running = self.running.iter().any(|name| name == machine);
        assert!(is_running, "{machine} does not run");
        // Signal the daemon, and wait for it to exit. It exits even if no other node can take over
        // as master.
        self.node(machine).end(signal);
        self.running.retain(|name| name != machine);
    }

    /// Runs a command line from the manual on `machine`, and requires its output to contain
    /// `answer`. Commands that start, stop or signal the daemon are simulated.
    pub(super) fn run_command(&mut self, machine: &str, line: &str, answer: &[&str]) {
        let words: Vec<&str> = line.split('#').next().unwrap().split_whitespace().collect();
        match words.as_slice() {
            ["quorate", "serve"] | ["systemctl", "start", "quorate"] => self.start(machine),
            ["rc-service", "quorate", "start"] => self.start(machine),
            ["systemctl", "stop", "quorate"] | ["rc-service", "quorate", "stop"] => {
                self.stop(machine, Signal::TERM);
            }
            ["systemctl", "restart", "quorate"]
            | ["rc-service", "quorate", "restart"]
            | ["reboot"] => {
                self.stop(machine, Signal::TERM);
                self.start(machine);
            }
            ["systemctl", "reload", "quorate"] => self.node(machine).signal(Signal::HUP),
            ["systemctl", "kill", "--kill-who=main", "-s", "USR1", "quorate"] => {
                self.node(machine).signal(Signal::USR1);
            }
            ["quorate", "join", .., "--start"] => {
                self.run_until_matching(machine, &line.replace(" --start", ""), answer);
                self.start(machine);
            }
            // Skip the command if curl is not installed.
            ["curl", ..] if require(&["curl"]).is_none() => {}
            _ => self.run_until_matching(machine, line, answer),
        }
    }

    /// Runs `line` in a shell on `machine`, and panics if it fails or its output does not match
    /// `answer`. A read-only command is retried until it matches.
    fn run_until_matching(&mut self, machine: &str, line: &str, answer: &[&str]) {
        let Err(mismatch) = self.shell(machine, line, answer) else { return };
        assert!(may_repeat(line), "{mismatch}");
        eventually(&mismatch, || self.shell(machine, line, answer).ok());
    }

    /// Runs `line` once in a shell on `machine`. Returns an error if the command fails, or if its
    /// output lacks a line of `answer`. A join token in the output is saved for later commands.
    fn shell(&self, machine: &str, line: &str, answer: &[&str]) -> Result<(), String> {
        let [path, config, state, socket] = &self.environment(machine);
        let script = self.script(machine, line);
        // `timeout` kills the command if it unexpectedly starts a daemon, which would never exit.
        let words = ["timeout", "60", "env", "EDITOR=true", path, config, state, socket];
        let outcome = run(&[], words.into_iter().chain(["sh", "-c", &script]));

        let output = as_on_page(&self.places(machine), outcome.stdout);
        if let Some(token) = output.split_whitespace().find(|word| word.starts_with("qj1_")) {
            token.clone_into(&mut self.token.borrow_mut());
        }

        let mismatch = match missing(&output, answer) {
            Some(line) => format!("it does not say `{line}`"),
            None if outcome.code == 0 => return Ok(()),
            None => format!("it ends with {}", outcome.code),
        };
        Err(format!("on {machine}: {line}\n{mismatch}, but:\n{output}{}", outcome.stderr))
    }

    /// Returns the variables that put the programs of `machine` first in `PATH`, and point quorate
    /// at that machine's files.
    fn environment(&self, machine: &str) -> [String; 4] {
        let home = self.home(machine);
        let shared_tools = self.home("bin");
        let path = format!(
            "PATH={}:{}:/usr/sbin:/usr/bin:/sbin:/bin",
            home.join("bin").display(),
            shared_tools.display()
        );
        let file = |name: &str, file: &str| format!("QUORATE_{name}={}", home.join(file).display());

        [path, file("CONFIG", "node.yaml"), file("DIR", "state"), file("SOCKET", "sock")]
    }

    /// Returns the shell script that runs the page's command `line` on `machine`.
    fn script(&self, machine: &str, line: &str) -> String {
        // The page abbreviates the join token. Substitute the real one.
        let token = self.token.borrow().clone();
        let typed = self.localized(machine, line).replace("qj1_…", &token);

        // Commands with these flags run until they are interrupted, so stop them after 0.3 s.
        // `timeout` then exits with 124.
        let is_endless = ["--follow", "--watch"].iter().any(|flag| line.contains(flag));
        let command =
            if is_endless { format!("timeout 0.3 {typed}\ntest $? = 124") } else { typed };

        // Some commands read the token from standard input, where a user would paste it. The
        // here-document supplies it there.
        format!("cd {} && exec 2>&1 <<.\n{token}\n.\n{command}", self.home(machine).display())
    }

    /// Replaces the paths and addresses of the manual in `text` by the real ones of `machine`.
    fn localized(&self, machine: &str, text: &str) -> String {
        let places = self.places(machine);
        places.iter().fold(text.to_owned(), |text, (shown, real)| text.replace(shown, real))
    }

    /// Returns the paths and addresses that differ between the manual and `machine`. Each pair
    /// holds the text in the manual, and then the real value.
    fn places(&self, machine: &str) -> Vec<(String, String)> {
        let home = self.home(machine).display().to_string();
        let mut places = Vec::new();

        for (number, node) in (1..).zip(&self.cluster.nodes) {
            places.push((format!("10.0.0.{number}:9901"), node.address.clone()));
            if node.home.as_path() == Path::new(&home) {
                places.push(("127.0.0.1:9902".to_owned(), node.http.clone()));
            }
        }

        if let Some(StubSite { address, .. }) = &self.site {
            for host in ["shop.example.net", "ntfy.sh"] {
                places.push((format!("https://{host}"), format!("http://{address}")));
            }
        }

        let in_home = |shown: &str, real: &str| (shown.to_owned(), format!("{home}/{real}"));
        places.push(in_home("/usr/local/bin/quorate", "bin/quorate"));
        places.push(in_home("/etc/quorate/node.yaml", "node.yaml"));
        places.push(in_home("/srv/worker", "worker"));
        places.push(in_home("/etc/worker.env", "worker.env"));
        places.push(in_home("/var/lib/quorate", "state"));
        places.push(in_home("/run/quorate/quorate.sock", "sock"));
        places
    }

    /// Waits until the log of `machine` contains all of `lines`, in any order.
    pub(super) fn logged(&mut self, machine: &str, lines: &[&str]) {
        let places = self.places(machine);
        let node = self.node(machine);

        eventually(&format!("the log of {machine} has {lines:?}"), || {
            let log = as_on_page(&places, node.log());

            // Strip the time, the level and the node name that precede each message.
            let messages = log.lines().map(|line| line.splitn(4, ' ').last().unwrap_or_default());
            let messages: Vec<&str> =
                messages.map(|line| line.trim_start_matches(machine).trim()).collect();
            let messages = messages.join("\n");

            lines.iter().all(|line| missing(&messages, &[line]).is_none()).then_some(())
        });
    }

    /// Transfers mastership to `machine` if necessary, and waits until it is master.
    pub(super) fn make_master(&mut self, machine: &str) {
        eventually(&format!("{machine} is master"), || {
            let report = try_status(self.node(machine))?;
            if report.role.as_str() == "follower" && report.master.is_some() {
                // The transfer is rejected while the node is not ready. The next poll tries again.
                self.node(machine).ask(&["transfer", machine]);
            }
            (report.role.as_str() == "master").then_some(())
        });
    }

    /// Waits until some node is master.
    pub(super) fn await_master(&mut self) {
        eventually("some node is master", || {
            let up = self.cluster.nodes.iter().filter_map(try_status);
            up.into_iter().any(|report| report.role.as_str() == "master").then_some(())
        });
    }
}

/// Replaces the real paths and addresses in `text` by those that the manual shows. This is the
/// inverse of `Lab::localized`. `places` comes from `Lab::places`.
fn as_on_page(places: &[(String, String)], text: String) -> String {
    places.iter().fold(text, |text, (shown, real)| text.replace(real.as_str(), shown))
}

/// Returns whether `line` is safe to retry: it starts with `quorate`, and all its quorate commands
/// are read-only.
pub(super) fn may_repeat(line: &str) -> bool {
    let is_read_only =
        |rest: &str| READ_ONLY_COMMANDS.iter().any(|command| rest.starts_with(command));
    line.starts_with("quorate ") && line.split("quorate ").skip(1).all(is_read_only)
}

/// A replacement for ssh(1) that runs a command in the directory of a simulated machine.
const SSH: &str = r#"#!/bin/sh
home=PLACE/$1
shift
cd "$home" || exit 255
export PATH="$home/bin:$PATH"
export QUORATE_CONFIG="$home/node.yaml" QUORATE_DIR="$home/state" QUORATE_SOCKET="$home/sock"
exec sh -c "$*"
"#;

/// A replacement for scp(1) that copies a file from or to a simulated machine.
const SCP: &str = r#"#!/bin/sh
place() {
    case $1 in
    *:) printf '%s' "PLACE/${1%:}/." ;;
    *:*) printf '%s' "PLACE/${1%%:*}/${1#*:}" ;;
    *) printf '%s' "$1" ;;
    esac
}
exec cp "$(place "$1")" "$(place "$2")"
"#;

/// Searches `output` for the lines of `wanted` in order, and returns the first line that is not
/// found.
///
/// Differences in whitespace are ignored, and `…` in a wanted line matches any text.
pub(super) fn missing<'a>(output: &str, wanted: &[&'a str]) -> Option<&'a str> {
    // `rest` is consumed as the wanted lines are found, so they must occur in `output` in the same
    // order.
    let mut rest = output.lines().map(normalize_spaces);
    let shown = wanted.iter().filter(|line| !["", "…"].contains(&line.trim()));
    shown.copied().find(|wanted| {
        let wanted = normalize_spaces(wanted);
        !rest.any(|line| is_like(&line, &wanted))
    })
}

fn normalize_spaces(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns whether `line` matches the pattern `wanted`, in which `…` stands for any text.
fn is_like(line: &str, wanted: &str) -> bool {
    let Some((prefix, after_prefix)) = wanted.split_once('…') else { return line == wanted };
    let Some(mut rest) = line.strip_prefix(prefix) else { return false };

    // The last part of the pattern must end the line. The parts before it must occur in order.
    let mut parts: Vec<&str> = after_prefix.split('…').collect();
    let suffix = parts.pop().unwrap_or_default();
    for part in parts {
        let Some((_, after)) = rest.split_once(part) else { return false };
        rest = after;
    }

    rest.ends_with(suffix)
}

#[test]
fn output_matches_if_it_has_the_expected_lines_in_order() {
    let output = "one  two 3 ms\nthree\nfour\n";
    assert_eq!(missing(output, &["one two … ms", "…", "", "four"]), None);
    assert_eq!(missing(output, &["four", "three"]), Some("three"));
    assert_eq!(missing(output, &["one two"]), Some("one two"));
    assert!(is_like("a b c", "a … c") && is_like("a b", "a …") && !is_like("a b", "b …"));
    assert!(!is_like("a b c", "a … b") && is_like("a x b y", "… x … y"));
}

#[test]
fn a_failing_command_or_unexpected_output_is_detected() {
    let lab = Lab::of(&["alpha"], false);
    let fails = |line: &str, answer: &[&str]| lab.shell("alpha", line, answer).is_err();
    assert!(!fails("quorate version", &["quorate …"]) && !fails("echo a # b", &["a"]));
    assert!(fails("quorate leader", &[]), "there is no such command");
    assert!(fails("quorate status", &[]), "no daemon runs");
    assert!(fails("quorate version", &["nothing of the kind"]), "the output differs");
}
