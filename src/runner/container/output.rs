//! Passes the output of a container on to that of the proxy.

use std::io::{self, BufRead, BufReader, PipeReader, Read, Write};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;

use super::client::{Client, Patience};
use super::engine::Engine;
use crate::helper;

/// The first pause before a client that has exited is replaced. Each pause is twice as long, because
/// some log drivers can never be read.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// A longer line is split, so that it takes no more memory than this.
const LINE_BYTES_MAX: u64 = 16 << 10;

/// The client that prints the output of one container. With `live-restore`, a restart of Docker ends
/// that client, but not the container.
#[derive(Debug)]
pub(super) struct ContainerOutput {
    id: String,
    /// What precedes each line, if the container belongs to a Compose project.
    prefix: Option<String>,
    pub(super) client: Option<Client>,
    /// The thread that adds `prefix`.
    copier: Option<JoinHandle<()>>,
    /// While there is no client: the beginning of the missing output, and when to ask for it.
    gap: Option<(String, Deadline)>,
    pause: Duration,
}

impl ContainerOutput {
    /// Starts the container `id` with a client that stays attached, as `docker run` does. Unlike
    /// `docker logs`, that works with every log driver.
    pub(super) fn of_start(engine: &Engine, id: &str) -> Result<Self, String> {
        let mut output = Self::new(id, None);
        let attached = output.attach(engine, &["start", "--attach", id]);
        attached.map_err(|error| format!("cannot run the engine's client: {error}"))?;
        Ok(output)
    }

    /// Prints the output of the container `id` from the time `since` on.
    pub(super) fn of_log(engine: &Engine, id: &str, prefix: String, since: &str) -> Self {
        let mut output = Self::new(id, Some(prefix));
        output.gap = Some((since.to_owned(), Deadline::now()));
        output.keep_up(engine);
        output
    }

    fn new(id: &str, prefix: Option<String>) -> Self {
        Self {
            id: id.to_owned(),
            prefix,
            client: None,
            copier: None,
            gap: None,
            pause: FIRST_PAUSE,
        }
    }

    /// Replaces a client that has exited, after a pause. Returns when to call this again.
    pub(super) fn keep_up(&mut self, engine: &Engine) -> Option<Deadline> {
        if let Some((since, _)) = self.gap.take_if(|(_, due)| due.has_passed()) {
            let id = self.id.clone();
            if let Err(error) = self.attach(engine, &["logs", "--follow", "--since", &since, &id]) {
                helper::print("quorate", &format!("cannot read a container's output: {error}"));
            }
        }

        self.client.take_if(|client| client.has_exited());
        if self.client.is_none() && self.gap.is_none() {
            self.gap = Some((timestamp(), Deadline::after(self.pause)));
            self.pause = self.pause.saturating_mul(2);
        }
        self.gap.as_ref().map(|(_, due)| *due)
    }

    fn attach(&mut self, engine: &Engine, arguments: &[&str]) -> io::Result<()> {
        let mut command = engine.command(&engine.words(arguments));
        if let Some(prefix) = self.prefix.clone() {
            let (reader, writer) = io::pipe()?;
            command.stdout(writer.try_clone()?).stderr(writer);
            self.copier = Some(spawn("output", move || copy_lines(reader, &prefix))?);
        }
        self.client = Some(Client::start(command)?);
        Ok(())
    }

    /// Waits for the last output of a container that has ended.
    pub(super) fn finish(mut self, patience: Patience<'_>) {
        let has_ended = self.client.take().is_some_and(|client| patience.awaits(&client));
        if has_ended && let Some(copier) = self.copier.take() {
            // A panic of the thread ends the whole process.
            copier.join().ok();
        }
    }
}

/// Returns the time in the form that `logs --since` takes.
pub(super) fn timestamp() -> String {
    let ns = clock::read().wall_ns;
    format!("{}.{:09}", ns / 1_000_000_000, ns % 1_000_000_000)
}

fn copy_lines(reader: PipeReader, prefix: &str) {
    let mut reader = BufReader::new(reader);
    loop {
        let mut line = prefix.as_bytes().to_vec();
        let read = reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
        if !read.is_ok_and(|length| length > 0) {
            return;
        }
        if !line.ends_with(b"\n") {
            line.push(b'\n');
        }
        // Output that cannot be written is dropped, because it must not block the container.
        io::stdout().write_all(&line).ok();
    }
}
