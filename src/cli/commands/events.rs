//! `quorate events`: prints the recent events and follows new ones, across restarts of the daemon.
//! Each event is printed once.

use core::time::Duration;
use std::io::{self, IsTerminal};

use quorate_config::settings::paths::ResolvedPath;
use quorate_config::wire::control::{EventReport, Request, Response};
use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::args::Args;
use crate::client::{ANSWER_LIMIT, Answer, Awaited, Client, ClientError};
use crate::command::CommandGroup::Query;
use crate::command::{CommandSpec, JSON, Parsed, QUERYING, action, spec, switch};
use crate::query::render;
use crate::terminal::console::{Console, Format, Outcome};

/// Time between attempts to reach a daemon that is gone.
const POLL_EVERY: Duration = Duration::from_millis(200);

/// The latest event that was printed. Each run of a daemon numbers its events from 1.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Newest {
    seq: u64,
    time: String,
}

impl Newest {
    fn of(event: &EventReport) -> Self {
        Self { seq: event.seq, time: event.time.clone() }
    }
}

pub(super) const EVENTS: CommandSpec = CommandSpec {
    flags: &[
        switch("follow", "continue with new events as they happen"),
        switch("new", "with --follow: omit earlier events"),
        JSON,
    ],
    about: "Prints the latest events that the daemon keeps, at most 256. In JSON, `seq`\n\
            numbers the events of one run of the daemon, starting at 1.",
    exits: QUERYING,
    examples: "quorate events --follow",
    ..spec("events", Query, "print recent events of this node", parse)
};

/// Which events are printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Follow {
    /// The recent ones.
    No,
    /// The recent ones, then new ones as they happen.
    All,
    /// New ones as they happen.
    New,
}

fn parse(args: &mut Args) -> Parsed {
    let mode = match (args.has("follow"), args.has("new")) {
        (true, true) => Follow::New,
        (true, false) => Follow::All,
        (false, false) => Follow::No,
        (false, true) => return Err(args.error("--new needs --follow: it waits for events")),
    };
    let format = args.format();
    action(move |paths, console| events(&paths.socket, mode, format, console))
}

fn events(
    socket: &ResolvedPath,
    mode: Follow,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let mut client = Client::connect(socket, ANSWER_LIMIT)?;
    let kept = kept(&mut client)?;
    if mode != Follow::New {
        kept.iter().try_for_each(|event| print_event(event, format, console))?;
    }
    if mode == Follow::No {
        return Ok(Exit::Done);
    }
    if mode == Follow::All && !kept.is_empty() && wants_marker(format) {
        console.note("- earlier events above, new ones below -");
    }
    let mut newest = kept.last().map(Newest::of);
    loop {
        match follow(client, &mut newest, format, console)? {
            FollowEnd::Done => return Ok(Exit::Done),
            FollowEnd::Lost(error) => console.note(&format!("waiting for the daemon: {error}")),
        }
        client = loop {
            if has_left(console, POLL_EVERY)? {
                return Ok(Exit::Done);
            }
            match again(socket, &mut newest) {
                Ok((client, missed)) => {
                    console.note("the daemon answers again");
                    for event in &missed {
                        print_event(event, format, console)?;
                        newest = Some(Newest::of(event));
                    }
                    break client;
                }
                Err(error) if is_away(&error) || matches!(error, ClientError::Busy(_)) => {}
                Err(error) => return Err(error.into()),
            }
        };
    }
}

/// Why following ended.
enum FollowEnd {
    /// Nothing reads the output any more, or there are no more events.
    Done,
    /// The daemon is gone, or does not answer.
    Lost(ClientError),
}

/// Prints every event after `newest`.
fn follow(
    mut client: Client,
    newest: &mut Option<Newest>,
    format: Format,
    console: &mut Console<'_>,
) -> Result<FollowEnd, Failure> {
    // The stored events are sent again, possibly with new ones.
    let asked =
        client.set_read_timeout(None).and_then(|()| client.send(&Request::Events { follow: true }));
    if let Err(error) = asked {
        return lost(error);
    }
    loop {
        match client.await_answer(console.outlet) {
            Ok(Awaited::ReaderLeft) => return Ok(FollowEnd::Done),
            Ok(Awaited::Answer) => {}
            Err(error) => return lost(error),
        }
        match next_event(&mut client) {
            Ok(Some(event)) if newest.as_ref().is_none_or(|newest| event.seq > newest.seq) => {
                print_event(&event, format, console)?;
                *newest = Some(Newest::of(&event));
            }
            Ok(Some(_)) => {}
            Ok(None) => return Ok(FollowEnd::Done),
            Err(error) => return lost(error),
        }
    }
}

fn lost(error: ClientError) -> Result<FollowEnd, Failure> {
    if is_away(&error) { Ok(FollowEnd::Lost(error)) } else { Err(error.into()) }
}

/// Whether the daemon may be back soon.
fn is_away(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::NotRunning(_)
            | ClientError::Unreachable(_)
            | ClientError::TimedOut(_)
            | ClientError::Disconnected(..)
    )
}

/// A new connection, and the stored events since `newest`; all of them if the daemon was restarted.
fn again(
    socket: &ResolvedPath,
    newest: &mut Option<Newest>,
) -> Result<(Client, Vec<EventReport>), ClientError> {
    let mut client = Client::connect(socket, ANSWER_LIMIT)?;
    let mut kept = kept(&mut client)?;
    match kept.iter().position(|event| newest.as_ref() == Some(&Newest::of(event))) {
        Some(seen) => drop(kept.drain(..=seen)),
        // The daemon was restarted, and numbers its events from 1 again.
        None => *newest = None,
    }
    Ok((client, kept))
}

/// The events that the daemon has stored, oldest first.
fn kept(client: &mut Client) -> Result<Vec<EventReport>, ClientError> {
    client.send(&Request::Events { follow: false })?;
    let mut kept = Vec::new();
    while let Some(event) = next_event(client)? {
        kept.push(event);
    }
    Ok(kept)
}

/// Waits for `span`. Returns true at once if nothing reads the output any more.
fn has_left(console: &Console<'_>, span: Duration) -> io::Result<bool> {
    let Some(outlet) = console.outlet else {
        pause(span);
        return Ok(false);
    };
    let limit = Timespec { tv_sec: 0, tv_nsec: i64::from(span.subsec_nanos()) };
    // Errors and hang-ups are always reported.
    let mut reader = [PollFd::from_borrowed_fd(outlet, PollFlags::empty())];
    match poll(&mut reader, Some(&limit)) {
        Ok(ready) => Ok(ready > 0),
        Err(rustix::io::Errno::INTR) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// A program that reads JSON can tell them apart by `seq`, or request new ones only.
fn wants_marker(format: Format) -> bool {
    format == Format::Text || io::stderr().is_terminal()
}

/// The next event; `None` after the last one.
fn next_event(client: &mut Client) -> Result<Option<EventReport>, ClientError> {
    let response = client.receive()?;
    if matches!(response, Response::EndOfEvents) {
        return Ok(None);
    }
    EventReport::from_response(response).map(Some).ok_or_else(|| client.unexpected_reply())
}

/// Prints an event on one line.
pub(super) fn print_event(
    event: &EventReport,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    match format {
        Format::Json => console.print_json(event),
        Format::Text => console.print(&format!("{}\n", render::event(event, console.style))),
    }
}
