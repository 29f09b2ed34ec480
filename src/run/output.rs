//! `quorate run --publish-output` captures the last lines of a job's output, to be stored with the
//! job's result (R274).
//!
//! A thread copies the job's standard error to the standard error of this process, and retains the
//! last bytes.
//!
//! Standard output is normally not captured, because it may carry data that must not end up in an
//! alert. It is captured only if it goes to the same place as standard error, as under cron.

use std::fs::File;
use std::io::{self, ErrorKind, PipeReader, PipeWriter, Read, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_client::client::{self, Answer, ClientError};
use quorate_protocol::jobs::OUTPUT_LINES_MAX;
use quorate_protocol::text::without_colors;
use quorate_settings::paths::ResolvedPath;
use quorate_supervisor::handle::RunOutput;
use quorate_system::thread::{lock, spawn};
use quorate_wire::control::{Request, Response};
use quorate_wire::jobs::UNMASKED_BYTES_MAX;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{Mode, fchmod, fstat};
use rustix::io::retry_on_intr;
use signal_hook::consts::SIGXFSZ;

/// The timeout for the daemon to load its secrets and mask them in the output.
const MASK_WITHIN: Duration = Duration::from_secs(15);
/// How many bytes at the end of the job's output are retained.
///
/// These bytes are converted to UTF-8 and sent to the daemon, which accepts at most
/// `UNMASKED_BYTES_MAX`. The conversion replaces each invalid byte by a three-byte character, so it
/// can triple the size.
const KEPT_BYTES: usize = UNMASKED_BYTES_MAX / 3;

/// A handle to the thread that copies a job's output and retains its last bytes.
pub(super) struct OutputTail {
    socket_path: ResolvedPath,
    copied: Arc<Mutex<Copied>>,
    copier: JoinHandle<()>,
    /// The write end of a pipe that carries no data. Closing it tells the copier thread to drain
    /// the job's output and exit. The thread cannot simply wait for end of file, because the job
    /// may have passed its output descriptor to another process.
    stop_pipe: Option<PipeWriter>,
}

/// The state that the copier thread shares with `OutputTail`.
#[derive(Default)]
struct Copied {
    last_bytes: Vec<u8>,
    first_error: Option<io::Error>,
}

impl OutputTail {
    /// Starts the copier thread. Returns its handle, and the pipe that the job should write to.
    pub(super) fn start(socket_path: &ResolvedPath) -> io::Result<(Self, RunOutput)> {
        // Write to a duplicate of the descriptor, because `io::Stderr` reports success even if the
        // descriptor is not open for writing.
        let destination = File::from(io::stderr().as_fd().try_clone_to_owned()?);
        let stdout = fstat(io::stdout())?;
        let stderr = fstat(&destination)?;
        let has_stdout = (stdout.st_dev, stdout.st_ino) == (stderr.st_dev, stderr.st_ino);

        // Catch SIGXFSZ, so that a write beyond the file size limit fails instead of killing this
        // process.
        signal_hook::flag::register(SIGXFSZ, Arc::default())?;

        let (reader, pipe) = io::pipe()?;
        // Make the pipe writable for all users. The job may switch to another user and then open
        // /dev/stderr, which requires write permission on the pipe. This gives nothing to unrelated
        // users: the pipe's only path is under /proc/PID/fd, which they cannot access (proc(5)).
        fchmod(&pipe, Mode::from_raw_mode(0o622))?;

        let (stop_reader, stop_writer) = io::pipe()?;
        let copied = Arc::<Mutex<Copied>>::default();
        let shared = Arc::clone(&copied);
        let copier = spawn("job-output", move || {
            if let Err(error) = copy(reader, destination, &stop_reader, &shared) {
                lock(&shared).first_error.get_or_insert(error);
            }
        })?;

        let tail =
            Self { socket_path: socket_path.clone(), copied, copier, stop_pipe: Some(stop_writer) };
        Ok((tail, RunOutput { pipe, has_stdout }))
    }

    /// Tells the copier thread to exit once it has drained the pipe. Call this when none of the
    /// job's processes is left.
    pub(super) fn close(&mut self) {
        self.stop_pipe = None;
    }

    /// Returns whether the copier thread has finished. [`Self::close`] tells it to finish.
    pub(super) fn is_drained(&self) -> bool {
        self.copier.is_finished()
    }

    /// Returns an error message if part of the output could not be written.
    pub(super) fn loss(&self) -> Option<String> {
        let copied = lock(&self.copied);
        let error = copied.first_error.as_ref()?;
        Some(format!("cannot write the output of the job: {error}"))
    }

    /// Starts a thread that sends the retained output to the daemon, to have the secrets in it
    /// masked. The thread returns the last lines of the masked text. Their length is limited later,
    /// by `RunEnd::bounded`.
    pub(super) fn mask(&self) -> io::Result<JoinHandle<Result<Vec<String>, ClientError>>> {
        let text = without_colors(&String::from_utf8_lossy(&lock(&self.copied).last_bytes));
        let socket_path = self.socket_path.clone();
        spawn("job-masking", move || {
            let MaskedText(text) = client::ask(&socket_path, &Request::Mask { text }, MASK_WITHIN)?;
            Ok(last_lines(&text))
        })
    }
}

struct MaskedText(String);

impl Answer for MaskedText {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Masked { text } = response { Some(Self(text)) } else { None }
    }
}

/// Returns the last `OUTPUT_LINES_MAX` lines of `text` that are not blank.
fn last_lines(text: &str) -> Vec<String> {
    let lines = text.rsplit(['\n', '\r']).filter(|line| !line.trim().is_empty());
    let mut lines: Vec<_> = lines.take(OUTPUT_LINES_MAX).map(str::to_owned).collect();
    lines.reverse();
    lines
}

/// Copies the job's output from `reader` to `destination`, until the output ends or a stop is
/// requested.
///
/// Another thread requests a stop by closing the write end of the pipe `stop_reader`. Output that
/// is already waiting in `reader` is still copied. `reader` is closed on return, so any further
/// write by the job fails.
fn copy(
    mut reader: PipeReader,
    mut destination: File,
    stop_reader: &PipeReader,
    copied: &Mutex<Copied>,
) -> io::Result<()> {
    let mut buffer = [0; 16 << 10];
    loop {
        // `stop_reader` must come first, because `poll` examines the descriptors in order. With the
        // reverse order, the job's last output could be lost:
        //
        // 1. `poll` finds no output.
        // 2. The job writes its last output and exits, and the stop is requested.
        // 3. `poll` finds the stop request, and the thread exits without reading the output.
        let mut poll_fds =
            [PollFd::new(stop_reader, PollFlags::IN), PollFd::new(&reader, PollFlags::IN)];
        retry_on_intr(|| poll(&mut poll_fds, None))?;

        // `poll` returns either because the job has written output or because this thread is asked
        // to stop. So stop if there is no output.
        let has_output = !poll_fds[1].revents().is_empty();
        if !has_output {
            return Ok(());
        }

        let count = reader.read(&mut buffer)?;
        if count == 0 {
            return Ok(());
        }

        lock(copied).keep(&buffer[..count]);
        match destination.write_all(&buffer[..count]) {
            Ok(()) => {}
            // Returning closes the pipe, so the job gets a SIGPIPE, just as if it had written to
            // the destination directly.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Err(error),
            // Record other errors and continue. A full log disk must not kill the job halfway
            // through its work.
            Err(error) => {
                lock(copied).first_error.get_or_insert(error);
            }
        }
    }
}

impl Copied {
    /// Appends `bytes`, and discards all but the last `KEPT_BYTES` bytes.
    fn keep(&mut self, bytes: &[u8]) {
        self.last_bytes.extend(bytes);
        let excess = self.last_bytes.len().saturating_sub(KEPT_BYTES);
        self.last_bytes.drain(..excess);
    }
}
