//! The last lines of a job's output, for its record (R274).
//!
//! A thread copies the job's standard error to this process's, and keeps the end. Standard output
//! takes the same way only if it has the same destination, as under cron. Elsewhere it may be data,
//! which belongs in no alert, and whose write errors the job has to see. A terminal is left alone.

use std::ffi::OsString;
use std::io::{self, ErrorKind, IsTerminal, PipeReader, PipeWriter, Read, Write};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use quorate_config::settings::{masks, redact};
use quorate_protocol::jobs::OUTPUT_LINES_MAX;
use quorate_protocol::text::one_line;
use quorate_supervisor::handle::RunOutput;
use quorate_system::thread::{lock, spawn};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::fstat;
use rustix::io::Errno;

/// How much is kept for masking: more than is recorded, so that a secret is still found whole.
const KEPT_BYTES: usize = 4096;
/// A shorter value that only looks like a secret would hide parts of ordinary words.
const GUESS_BYTES_MIN: usize = 4;

pub(super) struct OutputTail {
    kept: Arc<Mutex<Vec<u8>>>,
    copier: JoinHandle<()>,
    /// Closing it ends the thread once the pipe is empty, even if the job has given its end away.
    running: Option<PipeWriter>,
}

impl OutputTail {
    /// Starts the thread, and returns what the job writes to. None on a terminal.
    pub(super) fn start() -> io::Result<Option<(Self, RunOutput)>> {
        if io::stderr().is_terminal() {
            return Ok(None);
        }
        let (stdout, stderr) = (fstat(io::stdout())?, fstat(io::stderr())?);
        let has_stdout = (stdout.st_dev, stdout.st_ino) == (stderr.st_dev, stderr.st_ino);
        let ((reader, pipe), (ended, running)) = (io::pipe()?, io::pipe()?);
        let kept = Arc::<Mutex<Vec<u8>>>::default();
        let theirs = Arc::clone(&kept);
        let copier = spawn("job-output", move || copy(reader, &ended, &theirs))?;
        Ok(Some((Self { kept, copier, running: Some(running) }, RunOutput { pipe, has_stdout })))
    }

    /// None of the job's processes is left.
    pub(super) fn close(&mut self) {
        self.running = None;
    }

    /// Whether everything is passed on, after [`Self::close`].
    pub(super) fn is_drained(&self) -> bool {
        self.copier.is_finished()
    }

    /// The last lines so far, without the secrets of `cmd`, of the environment, and of the text.
    /// `RunEnd::bounded` shortens them.
    pub(super) fn last_lines(&self, cmd: &[OsString]) -> Vec<String> {
        let text = String::from_utf8_lossy(&lock(&self.kept)).into_owned();
        let lines = text.rsplit(['\n', '\r']).map(|it| one_line(it, KEPT_BYTES));
        let lines: Vec<_> = lines.filter(|it| !it.is_empty()).take(OUTPUT_LINES_MAX).collect();
        let secrets = secrets(cmd, &lines);
        lines.iter().rev().map(|line| redact::redact(line, &secrets)).collect()
    }
}

fn secrets(cmd: &[OsString], lines: &[String]) -> Vec<String> {
    let words = |text: &String| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let cmd: Vec<_> = cmd.iter().map(|it| it.to_string_lossy().into_owned()).collect();
    // PWD and SSH_AUTH_SOCK have sensitive names, but are paths.
    let variables = std::env::vars_os().filter(|it| !it.1.as_encoded_bytes().starts_with(b"/"));
    let variables =
        variables.map(|(name, it)| vec![format!("{}={}", name.display(), it.display())]);
    // An argument may be a script, and a line may quote a command or a header.
    let texts = cmd.iter().chain(lines).flat_map(|it| [words(it), vec![it.clone()]]);
    let guesses = variables.chain(texts).flat_map(|it| masks::in_words(&it));
    guesses.filter(|it| it.len() >= GUESS_BYTES_MIN).chain(masks::in_words(&cmd)).collect()
}

fn copy(mut reader: PipeReader, ended: &PipeReader, kept: &Mutex<Vec<u8>>) {
    let mut piece = [0; 16 << 10];
    loop {
        let mut both = [PollFd::new(&reader, PollFlags::IN), PollFd::new(ended, PollFlags::IN)];
        match poll(&mut both, None) {
            Err(Errno::INTR) => continue,
            Ok(_) if both[0].revents().is_empty() => return,
            Ok(_) | Err(_) => {}
        }
        let count = match reader.read(&mut piece) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Ok(0) | Err(_) => return,
            Ok(count) => count,
        };
        let mut end = lock(kept);
        end.extend(&piece[..count]);
        let excess = end.len().saturating_sub(KEPT_BYTES);
        end.drain(..excess);
        drop(end);
        // The job goes on if its log cannot be written, and there is no place to report that.
        let _ = io::stderr().write_all(&piece[..count]);
    }
}
