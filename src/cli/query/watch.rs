//! `status --watch` and `checks --watch`: show a report again every second and after each event.

use core::time::Duration;
use std::io;

use crossbeam_channel::{Receiver, Sender, bounded, never, select};
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::wire::control::{Request, Response, StatusReport};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_system::signals::{self, TerminalSignal};
use quorate_system::thread;

use crate::client::{ANSWER_LIMIT, Client, ClientError};
use crate::query::render;
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::screen::{self, Screen};
use crate::terminal::style::{Style, Tone, span};
use crate::terminal::width;

/// Time between two refreshes if nothing happens.
const REDRAW_EVERY: Duration = Duration::from_secs(1);

/// ^L: redraws the whole screen.
const REDRAW_KEY: u8 = 0x0c;

/// Age after which an answer is marked as outdated.
const STALE_AFTER: Duration = Duration::from_millis(2_500);

/// A report of the daemon that a command prints.
pub trait Printable: Send {
    /// As one line of JSON, without its end.
    fn json(&self) -> String;

    /// As whole lines for people.
    fn text(&self, style: Style) -> String;

    /// The same on at most `rows` lines, none wider than the screen.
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
        quorate_config::wire::json::of(self)
    }

    fn text(&self, style: Style) -> String {
        render::status(self, style)
    }

    fn screen(&self, style: Style, rows: usize) -> Vec<String> {
        render::screen(self, style, rows)
    }
}

/// Shows the answers to `query` until ^C, `q` or a signal.
pub fn watch(
    socket: &ResolvedPath,
    query: Query,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let signals = signals::catch_terminal()?;
    let changes = changes(socket.clone())?;
    let mut screen = match (format, console.style.size) {
        (Format::Text, Some(_)) => Some(Screen::enter()?),
        (Format::Text, None) | (Format::Json, _) => None,
    };
    let keys = if screen.is_some() { screen::keys()? } else { never() };
    let mut query = BackgroundQuery::begin(socket.clone(), query)?;
    let mut news = News::Seen;
    loop {
        match &mut screen {
            Some(screen) => {
                let size = screen::size();
                let style = Style { size: Some(size), ..console.style };
                screen.draw(&screen_text(&query, style), size)?;
            }
            None if news == News::Fresh => print(&query, format, console)?,
            None => {}
        }
        news = News::Seen;
        select! {
            recv(signals) -> signal => if signal != Ok(TerminalSignal::Resized) {
                return Ok(Exit::Done);
            },
            recv(keys) -> key => match (key, &mut screen) {
                (Ok(b'q' | b'Q') | Err(_), _) => return Ok(Exit::Done),
                (Ok(REDRAW_KEY), Some(screen)) => screen.forget(),
                (Ok(_), _) => {}
            },
            recv(query.answers) -> answer => {
                let gone = |_| Failure::new(Exit::No, "the query thread has ended");
                match answer.map_err(gone)? {
                    Err(error @ ClientError::Forbidden(_)) => return Err(error.into()),
                    answer => query.store(answer),
                }
                news = News::Fresh;
            },
            recv(changes) -> _ => query.ask(),
            default(REDRAW_EVERY) => query.ask(),
        }
    }
}

/// Whether the latest answer has been shown.
#[derive(Clone, Copy, PartialEq, Eq)]
enum News {
    Seen,
    Fresh,
}

/// The answer of a daemon.
pub type Answer = Result<Box<dyn Printable>, ClientError>;
/// Asks a daemon.
type Query = Box<dyn Fn(&ResolvedPath) -> Answer + Send>;

/// Queries the daemon in a thread, so that keys and signals are handled while it does not answer.
struct BackgroundQuery {
    questions: Sender<()>,
    answers: Receiver<Answer>,
    latest: Option<Answer>,
    heard: Stopwatch,
}

impl BackgroundQuery {
    /// Starts the first query.
    fn begin(socket: ResolvedPath, query: Query) -> io::Result<Self> {
        let (questions, wanted) = bounded(1);
        let (answered, answers) = bounded(1);
        thread::spawn("asks", move || {
            while wanted.recv().is_ok() {
                if answered.send(query(&socket)).is_err() {
                    return;
                }
            }
        })?;
        let query = Self { questions, answers, latest: None, heard: Stopwatch::start() };
        query.ask();
        Ok(query)
    }

    fn ask(&self) {
        // If the channel is full, a query is already pending.
        let _ = self.questions.try_send(());
    }

    fn store(&mut self, answer: Answer) {
        self.latest = Some(answer);
        self.heard = Stopwatch::start();
    }
}

fn screen_text(query: &BackgroundQuery, style: Style) -> String {
    let mut foot = vec![style.paint(Tone::Quiet, "  every second; q or ^C to quit")];
    let age = query.heard.elapsed();
    if age > STALE_AFTER {
        let age = span(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let stale = format!("  the daemon has not answered for {age}: this is its last status");
        foot.insert(0, style.paint(Tone::Bad, &stale));
    }
    let rows = style.rows();
    let room = rows.saturating_sub(foot.len());
    let mut lines = match &query.latest {
        Some(Ok(report)) => report.screen(style, room),
        Some(Err(error)) => {
            let words = width::wrapped(&error.to_string(), style.columns());
            words.iter().map(|line| style.paint(Tone::Bad, line)).take(room).collect()
        }
        None => vec!["waiting for the daemon".to_owned()],
    };
    if lines.len() < room {
        lines.push(String::new());
    }
    lines.extend(foot.iter().map(|line| style.cut(line, style.columns())));
    lines.join("\n")
}

/// Prints the latest answer to a pipe.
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

/// A channel that signals each change of the status. Several changes at once are signalled once.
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
