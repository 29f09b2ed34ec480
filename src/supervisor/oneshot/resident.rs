//! Keeps a program running, and replaces each run of it by a question and an answer.
//!
//! ```text
//! standard input:   ID
//! standard output:  ID CODE [TEXT]
//! ```
//!
//! `CODE` and `TEXT` stand for the exit code and the output of a run. A program cannot know an `ID`
//! in advance, so an answer is never older than its question.

use std::io::{self, PipeReader, PipeWriter, Write};
use std::mem::take;
use std::process::Child;
use std::time::Duration;

use quorate_protocol::signal::killed_by;
use quorate_settings::duration;
use rustix::process::{Pid, Signal, kill_process_group};

use super::{
    ExitStatus, KEPT_BYTES_MAX, OneShot, Outputs, Ran, UnreapedGroup, detect_launch_failure,
    last_line, spawn, watch,
};

/// A running program that answers questions. The kernel kills it when the thread that has started
/// it ends (prctl(2), `PR_SET_PDEATHSIG`).
pub struct ResidentProgram {
    child: Child,
    /// A write never blocks, because the pipe holds at most one question.
    questions: PipeWriter,
    /// Keeps a write from raising SIGPIPE after the program has exited.
    _read_end: PipeReader,
    outputs: Outputs,
}

impl ResidentProgram {
    /// Starts the program of `task`. Its standard input gets the questions instead of `task.stdin`.
    pub fn start(task: &OneShot<'_>) -> io::Result<Self> {
        let (read_end, questions) = io::pipe()?;
        let mut child = spawn(task, read_end.try_clone()?.into())?;
        let outputs = Outputs::of(&mut child);
        Ok(Self { child, questions, _read_end: read_end, outputs })
    }

    /// Asks one question, and returns the answer as the run that it stands for. After an error, the
    /// caller must `kill` the program.
    pub fn ask(&mut self, timeout: Duration) -> Result<Ran, String> {
        let began = crate::now();
        let id = began.boot_ns;
        self.questions
            .write_all(format!("{id}\n").as_bytes())
            .map_err(|error| format!("cannot write to its standard input: {error}"))?;

        let has_answer = |stdout: &[u8]| stdout.contains(&b'\n') || stdout.len() == KEPT_BYTES_MAX;
        let end = watch(&self.child, &mut self.outputs, timeout, has_answer);
        self.outputs.read();
        let stdout = take(&mut self.outputs.stdout);
        let stderr = take(&mut self.outputs.stderr);
        if let Some(end) = end {
            return Err(why_unanswered(end, &stderr, timeout));
        }

        let printed = String::from_utf8_lossy(&stdout);
        let (code, text) = parse_answer(&printed, id).map_err(|flaw| {
            let line = last_line(&stdout).unwrap_or_default();
            format!("its answer {flaw}: {line}")
        })?;
        let took = crate::now().held_since(began);
        let end = ExitStatus::Code(code.into());
        Ok(Ran { end, took, stdout: text.into(), stderr: text.into() })
    }

    /// Kills the program's process group, and returns it so that the caller can reap it.
    pub fn kill(self) -> UnreapedGroup {
        let group = Pid::from_child(&self.child);
        // An error means that nothing is left.
        let _ = kill_process_group(group, Signal::KILL);
        UnreapedGroup(group)
    }
}

fn why_unanswered(end: ExitStatus, stderr: &[u8], timeout: Duration) -> String {
    let event = match detect_launch_failure(end, stderr) {
        ExitStatus::Code(code) => format!("exited with code {code}, although it is `resident`"),
        ExitStatus::Signal(number) => killed_by(number),
        ExitStatus::TimedOut => format!("timed out after {}", duration::show(timeout)),
        ExitStatus::NotStarted(why) => return why,
    };
    match last_line(stderr) {
        Some(line) => format!("{event}: {line}"),
        None => event,
    }
}

/// Returns the code and the text, or says why `printed` is not one answer to the question `id`.
fn parse_answer(printed: &str, id: u64) -> Result<(u8, &str), &'static str> {
    const MALFORMED: &str = "is not one line of `ID CODE [TEXT]`";
    let (line, further) = printed.split_once('\n').ok_or("is too long")?;
    if !further.is_empty() {
        return Err("has several lines, of which the last is");
    }

    let rest = line.trim_end().strip_prefix(&format!("{id} ")).ok_or(MALFORMED)?;
    let (code, text) = rest.split_once(' ').unwrap_or((rest, ""));
    Ok((code.parse().map_err(|_| MALFORMED)?, text))
}
