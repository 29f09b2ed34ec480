//! One node as its operator sees it: a directory, the commands, and perhaps a running daemon.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal};
use tempfile::TempDir;

use super::command::{Outcome, QUORATE, Running, run};
use super::growing_file::whole_lines;
use super::master_poller::ask;
use super::polling::eventually;
use super::schema::assert_described;

/// One node.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) name: String,
    /// Where the others reach it.
    pub(crate) address: String,
    /// Where it listens, which is the same unless something stands in between.
    pub(crate) listen: String,
    /// What its node.yaml says about HTTP.
    pub(crate) http: String,
    /// More lines of its node.yaml.
    pub(crate) more: String,
    /// Holds node.yaml, the state directory, the socket and the log.
    pub(crate) home: PathBuf,
    /// Programs of this node start through this one, such as nsenter; none if empty.
    pub(crate) prefix: Vec<String>,
    /// Which build it runs.
    pub(crate) program: PathBuf,
    daemon: Option<Running>,
}

impl Node {
    /// A node that lives in `home`, which must be there.
    pub(crate) fn new(name: &str, address: &str, home: &Path, prefix: &[String]) -> Self {
        Self {
            name: name.to_owned(),
            address: address.to_owned(),
            listen: address.to_owned(),
            http: "off".to_owned(),
            more: String::new(),
            home: home.to_owned(),
            prefix: prefix.to_vec(),
            program: QUORATE.into(),
            daemon: None,
        }
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.home.join("sock")
    }

    pub(crate) fn acting_log(&self) -> PathBuf {
        self.home.join("acting.log")
    }

    pub(crate) fn state(&self) -> PathBuf {
        self.home.join("state")
    }

    /// Runs one of its commands to its end; what it says as JSON is what the schema describes.
    pub(crate) fn ask(&self, words: &[&str]) -> Outcome {
        let mut line = self.line(words);
        let link = (self.is_this_build() && words.first() == Some(&"doctor")).then(link_to_program);
        if let Some(directory) = &link {
            line[0] = directory.path().join("quorate").into();
        }
        let outcome = run(&self.prefix, line);
        // Another release may say more.
        if words.contains(&"--json") && self.is_this_build() {
            assert_described(words, &outcome.stdout);
        }
        outcome
    }

    pub(crate) fn line(&self, words: &[&str]) -> Vec<OsString> {
        let mut line: Vec<OsString> = vec![self.program.clone().into()];
        line.extend(words.iter().map(OsString::from));
        line.extend(["--config".into(), self.home.join("node.yaml").into()]);
        line.extend(["--state-dir".into(), self.state().into()]);
        line.extend(["--socket".into(), self.socket().into()]);
        line
    }

    /// Writes its node.yaml, since here many nodes share one machine's addresses.
    pub(crate) fn settle(&self) {
        let Self { name, address, listen, http, more: lines, .. } = self;
        let acting_log = self.acting_log();
        let text = format!(
            "id: {name}\nlisten: \"{listen}\"\nadvertise: \"{address}\"\n\
             http: \"{http}\"\nacting_log: {acting_log:?}\n{lines}"
        );
        std::fs::write(self.home.join("node.yaml"), text).expect("the home is there");
    }

    /// Writes its node.yaml and makes its identity; gives what that printed.
    pub(crate) fn identify(&self, more: &[&str]) -> String {
        self.settle();
        let Self { name, address, .. } = self;
        let words = ["init", "--name", name, "--advertise", address];
        self.ask(&[&words, more].concat()).printed()
    }

    /// Becomes one of the nodes of that file.
    pub(crate) fn found(&self, cluster_yaml: &Path) {
        let path = cluster_yaml.to_str().expect("temporary paths are text");
        self.ask(&["init", "--from", path]).printed();
    }

    pub(crate) fn is_this_build(&self) -> bool {
        self.program.as_os_str() == QUORATE
    }

    /// Starts its daemon.
    pub(crate) fn start(&mut self) {
        assert!(self.daemon.is_none(), "{} runs already", self.name);
        self.daemon = Some(self.start_another(&self.home.join("log")));
    }

    /// Waits until its daemon answers or has ended, as a service manager does.
    pub(crate) fn await_start(&mut self) {
        let socket = self.socket();
        let daemon = self.daemon.as_mut().expect("its daemon was started");
        eventually("it starts", || (daemon.has_ended() || ask(&socket).is_some()).then_some(()));
    }

    /// Starts a daemon that is nobody's, logging there.
    pub(crate) fn start_another(&self, log: &Path) -> Running {
        self.start_into(append(log))
    }

    /// Starts a daemon that is nobody's, whose standard error goes there.
    pub(crate) fn start_into(&self, stderr: File) -> Running {
        self.start_words(&["serve"], stderr)
    }

    /// Starts one of its commands, whose standard error goes there.
    pub(crate) fn start_words(&self, words: &[&str], stderr: File) -> Running {
        Running::start(&self.prefix, self.line(words), stderr)
    }

    /// Tries to start its daemon, which must end by itself; gives how it ended.
    pub(crate) fn fail_to_start(&self) -> Outcome {
        let log = self.home.join("refused");
        let code = self.start_another(&log).wait();
        let stderr = std::fs::read_to_string(&log).expect("it was made for this");
        Outcome { code, stdout: String::new(), stderr }
    }

    /// Its daemon's process.
    pub(crate) fn pid(&self) -> Pid {
        self.daemon.as_ref().expect("its daemon runs").pid()
    }

    /// Sends its daemon a signal and leaves it at that; one that is stopped stands still then, and
    /// none of its threads answers any more.
    pub(crate) fn signal(&self, signal: Signal) {
        self.daemon.as_ref().expect("its daemon runs").signal(signal);
        if signal == Signal::STOP {
            eventually("it stands still", || self.stands_still().then_some(()));
        }
    }

    fn stands_still(&self) -> bool {
        let threads = format!("/proc/{}/task", self.pid().as_raw_pid());
        let is_stopped = |thread: PathBuf| {
            let stat = std::fs::read_to_string(thread.join("stat")).unwrap_or_default();
            stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
        };
        let mut all = std::fs::read_dir(threads).unwrap().map(|thread| thread.unwrap().path());
        all.all(is_stopped)
    }

    /// Sends its daemon a signal that ends it; gives its exit code.
    pub(crate) fn end(&mut self, signal: Signal) -> i32 {
        self.signal(signal);
        self.daemon.take().expect("its daemon runs").wait()
    }

    /// What its daemon said so far.
    pub(crate) fn log(&self) -> String {
        whole_lines(self.home.join("log")).unwrap_or_default()
    }
}

/// A new directory with a hard link to the program. `doctor` reports every process of the host that
/// runs a replaced file at the doctor's own path, such as a daemon left from an earlier build.
fn link_to_program() -> TempDir {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    std::fs::hard_link(QUORATE, directory.path().join("quorate")).unwrap();
    directory
}

fn append(log: &Path) -> File {
    OpenOptions::new().create(true).append(true).open(log).expect("the home is there")
}
