//! `quorate events` prints the daemon's recent events, and can follow new ones. If the daemon
//! restarts, the command reconnects. No event is printed twice.

use core::time::Duration;
use std::io::{self, IsTerminal};

use quorate_client::client::{ANSWER_LIMIT, Answer, Awaited, Client, ClientError};
use quorate_settings::paths::ResolvedPath;
use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{EventReport, Request, Response};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::args::Args;
use crate::command::CommandGroup::Query;
use crate::command::{CommandSpec, JSON, Parsed, QUERYING, action, spec, switch};
use crate::query::render;
use crate::terminal::console::{Console, Format, Outcome};

/// The interval between attempts to reconnect to the daemon.
const POLL_EVERY: Duration = Duration::from_millis(200);

/// Identifies the latest event that was printed. The sequence number alone is not enough, because
/// it starts at 1 again whenever the daemon restarts.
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
    /// Only the recent events that the daemon has stored are printed. The command does not wait for
    /// new ones.
    No,
    /// The recent events, and then new events as they happen.
    All,
    /// Only new events, as they happen.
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

/// Prints the stored events and, depending on `mode`, follows new events until the output is
/// closed.
fn events(
    socket: &ResolvedPath,
    mode: Follow,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let mut client = Client::connect(socket, ANSWER_LIMIT)?;
    let stored = stored_events(&mut client)?;
    if mode != Follow::New {
        stored.iter().try_for_each(|event| print_event(event, format, console))?;
    }

    if mode == Follow::No {
        return Ok(Exit::Done);
    }
    if mode == Follow::All && !stored.is_empty() && wants_marker(format) {
        console.note("- earlier events above, new ones below -");
    }

    let mut newest = stored.last().map(Newest::of);
    loop {
        match follow(client, &mut newest, format, console)? {
            FollowEnd::Done => return Ok(Exit::Done),
            FollowEnd::Lost(error) => console.note(&format!("waiting for the daemon: {error}")),
        }

        // Reconnect, and print the events that were missed in the meantime.
        client = loop {
            if wait_for_closed_output(console, POLL_EVERY)? {
                return Ok(Exit::Done);
            }
            match reconnect(socket, &mut newest) {
                Ok((client, missed)) => {
                    console.note("the daemon answers again");
                    for event in &missed {
                        print_event(event, format, console)?;
                        newest = Some(Newest::of(event));
                    }
                    break client;
                }
                // The daemon is not back yet, so keep trying.
                Err(error) if is_daemon_away(&error) || matches!(error, ClientError::Busy(_)) => {}
                Err(error) => return Err(error.into()),
            }
        };
    }
}

/// The reason why `follow` has returned.
enum FollowEnd {
    /// The process that reads standard output has closed its end, or the daemon has ended the event
    /// stream.
    Done,
    /// The connection to the daemon was lost, or the daemon does not answer.
    Lost(ClientError),
}

/// Subscribes to the daemon's events, and prints those that have not been printed yet. `newest`
/// identifies the last printed event, and is updated after each one.
fn follow(
    mut client: Client,
    newest: &mut Option<Newest>,
    format: Format,
    console: &mut Console<'_>,
) -> Result<FollowEnd, Failure> {
    // The daemon first sends its stored events again. The loop below skips those that have been
    // printed already.
    let subscribed =
        client.set_read_timeout(None).and_then(|()| client.send(&Request::Events { follow: true }));
    if let Err(error) = subscribed {
        return end_after_error(error);
    }

    loop {
        match client.await_answer(console.outlet) {
            Ok(Awaited::ReaderLeft) => return Ok(FollowEnd::Done),
            Ok(Awaited::Answer) => {}
            Err(error) => return end_after_error(error),
        }

        match next_event(&mut client) {
            Ok(Some(event)) if newest.as_ref().is_none_or(|newest| event.seq > newest.seq) => {
                print_event(&event, format, console)?;
                *newest = Some(Newest::of(&event));
            }
            // This event has already been printed.
            Ok(Some(_)) => {}
            Ok(None) => return Ok(FollowEnd::Done),
            Err(error) => return end_after_error(error),
        }
    }
}

/// Converts a connection error into `FollowEnd::Lost` if reconnecting may help, or else into a
/// failure.
fn end_after_error(error: ClientError) -> Result<FollowEnd, Failure> {
    if is_daemon_away(&error) { Ok(FollowEnd::Lost(error)) } else { Err(error.into()) }
}

/// Returns whether the error may be temporary, as during a restart of the daemon.
fn is_daemon_away(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::NotRunning(_)
            | ClientError::Gathering(_)
            | ClientError::Unreachable(_)
            | ClientError::TimedOut(_)
            | ClientError::Disconnected(..)
    )
}

/// Connects to the daemon again. Returns the connection and the stored events that are later than
/// `newest`. If the daemon has restarted, returns all its events and resets `newest`.
fn reconnect(
    socket: &ResolvedPath,
    newest: &mut Option<Newest>,
) -> Result<(Client, Vec<EventReport>), ClientError> {
    let mut client = Client::connect(socket, ANSWER_LIMIT)?;
    let mut events = stored_events(&mut client)?;

    match events.iter().position(|event| newest.as_ref() == Some(&Newest::of(event))) {
        Some(seen) => drop(events.drain(..=seen)),
        // The last printed event is not among the daemon's events. Assume that the daemon has
        // restarted, so that all its events are new.
        None => *newest = None,
    }
    Ok((client, events))
}

/// Requests the events that the daemon has stored, oldest first.
fn stored_events(client: &mut Client) -> Result<Vec<EventReport>, ClientError> {
    client.send(&Request::Events { follow: false })?;
    let mut events = Vec::new();
    while let Some(event) = next_event(client)? {
        events.push(event);
    }
    Ok(events)
}

/// Waits for `span`, which must be less than a second. Returns `true` as soon as the process that
/// reads our standard output closes its end, and `false` if that does not happen in time.
fn wait_for_closed_output(console: &Console<'_>, span: Duration) -> io::Result<bool> {
    let Some(outlet) = console.outlet else {
        pause(span);
        return Ok(false);
    };

    let limit = Timespec { tv_sec: 0, tv_nsec: i64::from(span.subsec_nanos()) };
    // Pass no flags to poll(2). Only an error or hang-up matters here, and those are always
    // reported.
    let mut reader = [PollFd::from_borrowed_fd(outlet, PollFlags::empty())];
    match poll(&mut reader, Some(&limit)) {
        Ok(ready) => Ok(ready > 0),
        Err(rustix::io::Errno::INTR) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns whether to print a separator line between the stored events and the new ones.
///
/// The line is meant for people, so with JSON output it is printed only if standard error is a
/// terminal. Programs do not need it: they can use each event's `seq`, or skip the stored events
/// with `--new`.
fn wants_marker(format: Format) -> bool {
    format == Format::Text || io::stderr().is_terminal()
}

/// Receives the next event from the daemon. Returns `None` at the end of the stream.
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
