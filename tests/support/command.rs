//! Runs programs for tests, either to completion or as a background process that is killed when its
//! handle is dropped.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::Builder;

use rustix::process::{Pid, Signal, kill_process};

use super::time_scale::PATIENCE;

/// The program under test.
pub(crate) const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

/// The only environment variables that child processes inherit from the tests. Other variables
/// would make results depend on the user's settings, and cargo's library path slows down every
/// program start.
const INHERITED: [&str; 5] = ["PATH", "HOME", "TMPDIR", "RUST_BACKTRACE", "LLVM_PROFILE_FILE"];

/// The exit code and the output of a program that has finished.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The exit code, or 128 plus the signal number if a signal killed the program.
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Outcome {
    /// Asserts that the program exited with 0, and returns its standard output.
    pub(crate) fn printed(self) -> String {
        assert_eq!(self.code, 0, "{}{}", self.stdout, self.stderr);
        self.stdout
    }

    /// Asserts that the program exited with `code`, and that its standard error contains each of
    /// `words`.
    pub(crate) fn refused(&self, code: i32, words: &[&str]) {
        assert_eq!(self.code, code, "{}{}", self.stdout, self.stderr);
        for word in words {
            assert!(self.stderr.contains(word), "`{word}` is not in: {}", self.stderr);
        }
    }
}

/// Builds a `Command` with a clean environment. `line` is the program and its arguments. `prefix`
/// is a wrapper command, such as `nsenter`, and may be empty.
#[expect(clippy::disallowed_methods, reason = "the tests start all processes here")]
fn command<A: Into<OsString>>(prefix: &[String], line: impl IntoIterator<Item = A>) -> Command {
    // If this process ignores the terminal signals, env(1) restores their default actions for the
    // child.
    let reset_signals: &[&str] =
        if ignores_terminal_signals() { &["env", "--default-signal=HUP,INT,QUIT"] } else { &[] };
    let reset_signals = reset_signals.iter().map(OsString::from);
    let prefix = prefix.iter().map(OsString::from);
    let words: Vec<OsString> =
        reset_signals.chain(prefix).chain(line.into_iter().map(Into::into)).collect();

    let mut command = Command::new(&words[0]);
    // Remove the variables one by one. `env_clear` would make std use fork instead of posix_spawn,
    // and a forked child keeps the sockets and files of all other tests open for much longer.
    for (name, _) in std::env::vars_os() {
        let is_inherited = INHERITED.iter().any(|kept| name == *kept);
        if !is_inherited {
            command.env_remove(name);
        }
    }

    command.args(&words[1..]).env("NO_COLOR", "1").env("LANG", "C.UTF-8");
    command
}

/// Returns whether this process ignores SIGHUP, SIGINT or SIGQUIT, as it does under nohup(1) or as
/// a background job of a script. Child processes would inherit that.
fn ignores_terminal_signals() -> bool {
    let status = fs::read_to_string("/proc/self/status").expect("there is /proc");
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored =
        ignored.map(|mask| u64::from_str_radix(mask.trim(), 16).expect("SigIgn is hexadecimal"));
    // The three lowest bits are the signals 1 to 3: SIGHUP, SIGINT and SIGQUIT.
    ignored.is_some_and(|mask| mask & 0b111 != 0)
}

/// Runs a program to completion, and returns its exit code and output.
pub(crate) fn run<A: Into<OsString>>(
    prefix: &[String],
    line: impl IntoIterator<Item = A>,
) -> Outcome {
    let output = command(prefix, line).stdin(Stdio::null()).output().expect("the program starts");
    Outcome {
        code: code(output.status),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Copies a program by running `cp`, so that the copy can be executed at once.
///
/// If this process wrote the copy itself, a child that another test is spawning could inherit the
/// open file. Executing the copy would then fail with ETXTBSY (see execve(2)).
pub(crate) fn copy_program(from: impl Into<OsString>, to: impl Into<OsString>) {
    run(&[], ["cp".into(), "--remove-destination".into(), from.into(), to.into()]).printed();
}

/// Makes the file `script` executable.
///
/// Executing a file that this process has written can fail with ETXTBSY (see `copy_program`). So
/// the file is replaced by a copy that another process writes.
pub(crate) fn make_executable(script: impl AsRef<Path>) {
    let script = script.as_ref();
    let copy = script.with_extension("executable");
    copy_program(script, &copy);
    fs::set_permissions(&copy, Permissions::from_mode(0o755)).unwrap();
    fs::rename(copy, script).unwrap();
}

/// Runs the command `line`, split at whitespace. Asserts that it succeeds, and returns its standard
/// output.
pub(crate) fn must(prefix: &[String], line: &str) -> String {
    let outcome = run(prefix, line.split_whitespace());
    assert_eq!(outcome.code, 0, "`{line}` failed: {}", outcome.stderr);
    outcome.stdout
}

/// A background process. It is killed when this handle is dropped.
#[derive(Debug)]
pub(crate) struct Running {
    pid: Pid,
    /// Receives the exit code from the thread that waits for the process.
    ended: Receiver<i32>,
    /// The exit code, once it has been received.
    code: Option<i32>,
}

impl Running {
    /// Starts a program whose standard error goes to `log`.
    pub(crate) fn start<A: Into<OsString>>(
        prefix: &[String],
        line: impl IntoIterator<Item = A>,
        log: File,
    ) -> Self {
        let mut command = command(prefix, line);
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn();
        Self::of(child.expect("the program starts"))
    }

    /// Takes over `child`. A thread waits for its exit, so that `wait` can have a timeout.
    fn of(mut child: Child) -> Self {
        let pid = Pid::from_child(&child);
        let (sender, ended) = channel();

        let wait = move || {
            let status = child.wait().expect("a child can be waited for");
            // Sending fails if the test has already dropped the receiver, which is harmless.
            sender.send(code(status)).unwrap_or(());
        };

        Builder::new().name("waits".to_owned()).spawn(wait).expect("a thread can be started");
        Self { pid, ended, code: None }
    }

    /// Returns the process id.
    pub(crate) fn pid(&self) -> Pid {
        self.pid
    }

    pub(crate) fn signal(&self, signal: Signal) {
        // The error is ignored, because the process may have exited already. The caller sees that
        // from the exit code.
        kill_process(self.pid, signal).unwrap_or(());
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.code = self.code.or_else(|| self.ended.try_recv().ok());
        self.code.is_some()
    }

    /// Waits for the process to exit, and returns its exit code. Panics after `PATIENCE`.
    pub(crate) fn wait(&mut self) -> i32 {
        if self.code.is_none() {
            self.code = Some(match self.ended.recv_timeout(PATIENCE) {
                Ok(code) => code,
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    panic!("process {:?} did not exit in time", self.pid)
                }
            });
        }
        self.code.expect("it was just set")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if !self.has_ended() {
            self.signal(Signal::KILL);
            // Resume the process, in case the test has paused it with SIGSTOP.
            self.signal(Signal::CONT);
        }
    }
}

/// Converts `status` to an exit code as a shell does: a signal becomes 128 plus its number.
fn code(status: ExitStatus) -> i32 {
    use std::os::unix::process::ExitStatusExt;
    status.code().or_else(|| status.signal().map(|signal| 128 + signal)).unwrap_or(-1)
}
