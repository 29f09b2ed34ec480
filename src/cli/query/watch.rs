//! `status --watch` and `checks --watch`: redisplay a report every second and after each event.
//!
//! One background thread queries the daemon, and another listens for events. The main thread draws
//! the report, and handles keys and signals.

use core::time::Duration;
use std::io;

use crossbeam_channel::{Receiver, Sender, bounded, never, select};
use quorate_client::client::{ANSWER_LIMIT, Client, ClientError};
use quorate_settings::paths::ResolvedPath;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_system::signals::{self, TerminalSignal};
use quorate_system::thread;
use quorate_wire::control::{Request, Response, StatusReport};

use crate::query::render;
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::screen::{self, Screen};
use crate::terminal::style::{Style, Tone, span};
use crate::terminal::width;

/// The interval between refreshes when no event arrives.
const REDRAW_EVERY: Duration = Duration::from_secs(1);

/// Ctrl-L, the key that redraws the whole screen.
const REDRAW_KEY: u8 = 0x0c;

/// The age at which the displayed report is marked as outdated.
const STALE_AFTER: Duration = Duration::from_millis(2_500);

/// A report from the daemon that can be printed as text or as JSON.
pub trait Printable: Send {
    /// Returns the report as one line of JSON, without a trailing newline.
    fn json(&self) -> String;

    /// Returns the report as human-readable text, in which every line ends with a newline.
    fn text(&self, style: Style) -> String;

    /// Returns the report as text on at most `rows` lines, none wider than the screen.
    fn screen(&self, style: Style, rows: usize) -> Vec<String> {
        first_lines(&self.text(style), style, rows)
    }

    fn print(&self, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
        match format {
            Format::Json => console.print(&(self.json() + "\n")),
            Format::Text => console.print(&self.text(console.style)),
        }
    }
}

/// Fits `text` into `rows` lines. If it is longer, the last line says how many lines were omitted.
fn first_lines(text: &str, style: Style, rows: usize) -> Vec<String> {
    let mut lines = width::lines(text);
    if lines.len() > rows {
        let hidden = lines.drain(rows.saturating_sub(1)..).len();
        lines.push(style.paint(Tone::Quiet, &format!("and {hidden} more lines")));
    }
    lines.iter().take(rows).map(|line| style.cut(line, style.columns())).collect()
}

impl Printable for StatusReport {
    fn json(&self) -> String {
        quorate_wire::json::of(self)
    }

    fn text(&self, style: Style) -> String {
        render::status(self, style)
    }

    fn screen(&self, style: Style, rows: usize) -> Vec<String> {
        render::screen(self, style, rows)
    }
}

/// Runs `query` repeatedly and displays each result, until the user presses Ctrl-C or `q`, or a
/// signal ends the command.
pub fn watch(
    socket: &ResolvedPath,
    query: Query,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let signals = signals::catch_terminal()?;
    let changes = changes(socket.clone())?;

    // Text for a terminal is redrawn in place. In all other cases, each report is printed below the
    // previous one, and keys are not read.
    let mut screen = match (format, console.style.size) {
        (Format::Text, Some(_)) => Some(Screen::enter()?),
        (Format::Text, None) | (Format::Json, _) => None,
    };
    let keys = if screen.is_some() { screen::keys()? } else { never() };

    let mut query = BackgroundQuery::begin(socket.clone(), query)?;
    let mut has_new_answer = false;
    loop {
        match &mut screen {
            Some(screen) => {
                let size = screen::size();
                let style = Style { size: Some(size), ..console.style };
                screen.draw(&screen_text(&query, style), size)?;
            }
            None if has_new_answer => print(&query, format, console)?,
            None => {}
        }
        has_new_answer = false;

        select! {
            // A resize only causes a redraw. Any other signal ends the command.
            recv(signals) -> signal => if signal != Ok(TerminalSignal::Resized) {
                return Ok(Exit::Done);
            },
            recv(keys) -> key => match (key, &mut screen) {
                (Ok(b'q' | b'Q') | Err(_), _) => return Ok(Exit::Done),
                // Forgetting what is on the screen makes the next draw repaint all of it.
                (Ok(REDRAW_KEY), Some(screen)) => screen.forget(),
                (Ok(_), _) => {}
            },
            recv(query.answers) -> answer => {
                let gone = |_| Failure::new(Exit::No, "the query thread has ended");
                match answer.map_err(gone)? {
                    // A permission error ends the command. Other errors are displayed, and the
                    // queries continue.
                    Err(error @ ClientError::Forbidden(_)) => return Err(error.into()),
                    answer => query.store(answer),
                }
                has_new_answer = true;
            },
            recv(changes) -> _ => query.ask(),
            default(REDRAW_EVERY) => query.ask(),
        }
    }
}

/// The result of one query to the daemon.
pub type Answer = Result<Box<dyn Printable>, ClientError>;
/// A function that requests a report from the daemon at the given socket.
type Query = Box<dyn Fn(&ResolvedPath) -> Answer + Send>;

/// Queries the daemon in a separate thread, so that keys and signals are still handled while the
/// daemon is not responding.
struct BackgroundQuery {
    /// Each message on this channel makes the thread run the query once.
    questions: Sender<()>,
    answers: Receiver<Answer>,
    /// The most recent result. `None` until the first query has finished.
    latest: Option<Answer>,
    /// Measures the time since `latest` was received.
    answer_age: Stopwatch,
}

impl BackgroundQuery {
    /// Spawns the query thread, and starts the first query.
    fn begin(socket: ResolvedPath, query: Query) -> io::Result<Self> {
        let (questions, requests) = bounded(1);
        let (answer_sender, answers) = bounded(1);
        thread::spawn("asks", move || {
            while requests.recv().is_ok() {
                if answer_sender.send(query(&socket)).is_err() {
                    return;
                }
            }
        })?;

        let query = Self { questions, answers, latest: None, answer_age: Stopwatch::start() };
        query.ask();
        Ok(query)
    }

    fn ask(&self) {
        // If the channel is full, a query is already pending.
        let _ = self.questions.try_send(());
    }

    fn store(&mut self, answer: Answer) {
        self.latest = Some(answer);
        self.answer_age = Stopwatch::start();
    }
}

/// Renders the whole screen: the latest report or error, followed by a footer.
fn screen_text(query: &BackgroundQuery, style: Style) -> String {
    let mut footer = vec![style.paint(Tone::Quiet, "  every second; q or ^C to quit")];
    let age = query.answer_age.elapsed();
    if age > STALE_AFTER {
        let age = span(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let stale = format!("  the daemon has not answered for {age}: this is its last status");
        footer.insert(0, style.paint(Tone::Bad, &stale));
    }

    let rows = style.rows();
    let room = rows.saturating_sub(footer.len());
    let mut lines = match &query.latest {
        Some(Ok(report)) => report.screen(style, room),
        Some(Err(error)) => {
            let wrapped = width::wrapped(&error.to_string(), style.columns());
            wrapped.iter().map(|line| style.paint(Tone::Bad, line)).take(room).collect()
        }
        None => vec!["waiting for the daemon".to_owned()],
    };

    if lines.len() < room {
        lines.push(String::new());
    }
    lines.extend(footer.iter().map(|line| style.cut(line, style.columns())));
    lines.join("\n")
}

/// Prints the latest answer as ordinary output. This is used for JSON, and when standard output is
/// not a terminal.
fn print(
    query: &BackgroundQuery,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    match (&query.latest, format) {
        (Some(Ok(report)), Format::Json) => report.print(format, console),
        (Some(Ok(report)), Format::Text) => {
            console.print(&format!("{}\n", report.text(console.style)))
        }
        (Some(Err(error)), _) => {
            console.note(&format!("quorate: {error}"));
            Ok(())
        }
        (None, _) => Ok(()),
    }
}

/// Spawns a thread that listens for the daemon's events, and returns a channel that signals them.
/// Several events in quick succession may produce only one signal.
fn changes(socket: ResolvedPath) -> io::Result<Receiver<()>> {
    let (sender, receiver) = bounded(1);
    thread::spawn("changes", move || {
        loop {
            if let Err(error) = follow(&socket, &sender) {
                log::debug!("cannot follow events: {error}");
            }
            pause(REDRAW_EVERY);
        }
    })?;
    Ok(receiver)
}

/// Subscribes to the daemon's events, and signals each one on `changed` until the connection ends.
fn follow(socket: &ResolvedPath, changed: &Sender<()>) -> Result<(), ClientError> {
    let mut client = Client::connect(socket, ANSWER_LIMIT)?;
    client.send(&Request::Events { follow: true })?;
    client.set_read_timeout(None)?;
    while let Response::Event(_) = client.receive()? {
        // If the channel is full, a change is already signalled.
        let _ = changed.try_send(());
    }
    Ok(())
}
