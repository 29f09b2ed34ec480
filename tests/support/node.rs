//! A test node as its operator sees it: a home directory, the `quorate` commands, and optionally a
//! running daemon.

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

/// One node of a test cluster.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) name: String,
    /// The address at which the other nodes reach this node.
    pub(crate) address: String,
    /// The address on which the daemon listens. It equals `address` unless a proxy or NAT is in
    /// between.
    pub(crate) listen: String,
    /// The value of `http` in node.yaml: an address, or `off`.
    pub(crate) http: String,
    /// Extra lines that are appended to node.yaml.
    pub(crate) more: String,
    /// The directory that contains node.yaml, the state directory, the control socket and the log.
    pub(crate) home: PathBuf,
    /// The wrapper command, such as `nsenter`, through which this node's programs run. It may be
    /// empty.
    pub(crate) prefix: Vec<String>,
    /// The path of the `quorate` binary that this node runs.
    pub(crate) program: PathBuf,
    /// The last arguments of `quorate serve`, such as `-- CMD`.
    pub(crate) arguments: Vec<String>,
    daemon: Option<Running>,
}

impl Node {
    /// Creates a node whose files are in the existing directory `home`.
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
            arguments: Vec::new(),
            daemon: None,
        }
    }

    /// Returns the path of the control socket.
    pub(crate) fn socket(&self) -> PathBuf {
        self.home.join("sock")
    }

    /// Returns the path of the log in which the daemon records when it acts as master.
    pub(crate) fn acting_log(&self) -> PathBuf {
        self.home.join("acting.log")
    }

    /// Returns the path of the state directory.
    pub(crate) fn state(&self) -> PathBuf {
        self.home.join("state")
    }

    /// Runs the `quorate` command `words` on this node to completion. With `--json`, the output is
    /// validated against the schema.
    pub(crate) fn ask(&self, words: &[&str]) -> Outcome {
        let mut line = self.line(words);

        // `doctor` inspects all daemons that were started from the same path as itself. Run it
        // through a hard link at a unique path, so that it ignores those of other test runs.
        // `link_directory` must live until the command has ended.
        let is_doctor = self.is_this_build() && words.first() == Some(&"doctor");
        let link_directory = is_doctor.then(link_to_program);
        if let Some(directory) = &link_directory {
            line[0] = directory.path().join("quorate").into();
        }

        let outcome = run(&self.prefix, line);
        // Only this build's output is validated, because another release may print fields that the
        // schema lacks.
        if words.contains(&"--json") && self.is_this_build() {
            assert_described(words, &outcome.stdout);
        }
        outcome
    }

    /// Returns the full command line for the `quorate` command `words`, with the flags for this
    /// node's paths.
    pub(crate) fn line(&self, words: &[&str]) -> Vec<OsString> {
        let mut line: Vec<OsString> = vec![self.program.clone().into()];
        line.extend(words.iter().map(OsString::from));
        line.extend(["--config".into(), self.home.join("node.yaml").into()]);
        line.extend(["--state-dir".into(), self.state().into()]);
        line.extend(["--socket".into(), self.socket().into()]);
        line
    }

    /// Writes node.yaml. The addresses are set explicitly, because many test nodes share one
    /// machine.
    pub(crate) fn write_node_yaml(&self) {
        let Self { name, address, listen, http, more: lines, .. } = self;
        let acting_log = self.acting_log();
        let text = format!(
            "id: {name}\nlisten: \"{listen}\"\nadvertise: \"{address}\"\n\
             http: \"{http}\"\nacting_log: {acting_log:?}\n{lines}"
        );
        std::fs::write(self.home.join("node.yaml"), text).expect("the home directory exists");
    }

    /// Writes node.yaml, and creates the node's identity by running `quorate init` with the extra
    /// arguments `more`. Returns the command's output.
    pub(crate) fn identify(&self, more: &[&str]) -> String {
        self.write_node_yaml();
        let Self { name, address, .. } = self;
        let words = ["init", "--name", name, "--advertise", address];
        self.ask(&[&words, more].concat()).printed()
    }

    /// Makes this node a member of the cluster that the file `cluster_yaml` describes, with
    /// `quorate init --from`.
    pub(crate) fn found(&self, cluster_yaml: &Path) {
        let path = cluster_yaml.to_str().expect("temporary paths are text");
        self.ask(&["init", "--from", path]).printed();
    }

    /// Returns whether this node runs the binary under test, as opposed to another release.
    pub(crate) fn is_this_build(&self) -> bool {
        self.program.as_os_str() == QUORATE
    }

    /// Starts the node's daemon.
    pub(crate) fn start(&mut self) {
        assert!(self.daemon.is_none(), "{} runs already", self.name);
        self.daemon = Some(self.start_another(&self.home.join("log")));
    }

    /// Waits until the daemon responds to a status request or has exited, as a service manager
    /// does.
    pub(crate) fn await_start(&mut self) {
        let socket = self.socket();
        let daemon = self.daemon.as_mut().expect("its daemon was started");
        eventually("the daemon starts", || {
            (daemon.has_ended() || ask(&socket).is_some()).then_some(())
        });
    }

    /// Starts a daemon that appends to `log`. The caller owns the process, and this `Node` does not
    /// track it.
    pub(crate) fn start_another(&self, log: &Path) -> Running {
        self.start_into(append(log))
    }

    /// Starts a daemon whose standard error goes to `stderr`. The caller owns the process, and this
    /// `Node` does not track it.
    pub(crate) fn start_into(&self, stderr: File) -> Running {
        let mut line = self.line(&["serve"]);
        line.extend(self.arguments.iter().map(OsString::from));
        Running::start(&self.prefix, line, stderr)
    }

    /// Starts the `quorate` command `words` in the background. Its standard error goes to `stderr`.
    pub(crate) fn start_words(&self, words: &[&str], stderr: File) -> Running {
        Running::start(&self.prefix, self.line(words), stderr)
    }

    /// Starts a daemon that is expected to exit by itself, and returns its exit code and standard
    /// error.
    pub(crate) fn fail_to_start(&self) -> Outcome {
        let log = self.home.join("refused");
        let code = self.start_another(&log).wait();
        let stderr = std::fs::read_to_string(&log).expect("the log exists");
        Outcome { code, stdout: String::new(), stderr }
    }

    /// Returns the process id of the daemon.
    pub(crate) fn pid(&self) -> Pid {
        self.daemon.as_ref().expect("its daemon runs").pid()
    }

    /// Sends `signal` to the daemon. For SIGSTOP, also waits until all of the daemon's threads have
    /// stopped, so that none of them can still respond.
    pub(crate) fn signal(&self, signal: Signal) {
        self.daemon.as_ref().expect("its daemon runs").signal(signal);
        if signal == Signal::STOP {
            eventually("the daemon is stopped", || self.are_all_threads_stopped().then_some(()));
        }
    }

    fn are_all_threads_stopped(&self) -> bool {
        let threads = format!("/proc/{}/task", self.pid().as_raw_pid());
        let is_stopped = |thread: PathBuf| {
            let stat = std::fs::read_to_string(thread.join("stat")).unwrap_or_default();
            // The state follows the command name, which is in parentheses. `T` means stopped (see
            // proc(5)).
            stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
        };
        let mut all = std::fs::read_dir(threads).unwrap().map(|thread| thread.unwrap().path());
        all.all(is_stopped)
    }

    /// Sends `signal` to the daemon, waits for it to exit, and returns its exit code.
    pub(crate) fn end(&mut self, signal: Signal) -> i32 {
        self.signal(signal);
        self.await_exit()
    }

    pub(crate) fn await_exit(&mut self) -> i32 {
        self.daemon.take().expect("its daemon runs").wait()
    }

    /// Returns the daemon's log so far.
    pub(crate) fn log(&self) -> String {
        whole_lines(self.home.join("log")).unwrap_or_default()
    }
}

/// Creates a temporary directory with a hard link to the program, so that `quorate doctor` can run
/// from a unique path.
///
/// `doctor` warns about processes that run an older binary from the same path as its own. At the
/// usual path, it would find daemons that earlier test runs have left behind.
fn link_to_program() -> TempDir {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    std::fs::hard_link(QUORATE, directory.path().join("quorate")).unwrap();
    directory
}

/// Opens `log` for appending, and creates it if necessary.
fn append(log: &Path) -> File {
    OpenOptions::new().create(true).append(true).open(log).expect("the home directory exists")
}
