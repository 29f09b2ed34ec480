//! The commands for checks, contacts and incidents. This file has the read-only commands `check
//! list`, `check show`, `incidents` and `report`, and the helpers with which all monitoring
//! commands send requests to the daemon.

pub(crate) mod actions;
pub mod contacts;
pub mod entry;
pub mod pages;
pub mod probe;
mod render;
pub mod window;
mod first_probe;

use core::time::Duration;

use quorate_alerting::record::CheckState;
use quorate_cli::args::{Args, UsageError};
use quorate_cli::command::CommandGroup::Monitor;
use quorate_cli::command::{
    CommandSpec, DENIED, Flag, JSON, NO_ANSWER, Operand, Parsed, QUERYING, UNREACHABLE, action,
    option, spec, switch,
};
use quorate_cli::commands::{Capability, Group};
use quorate_cli::query::selection::Selection;
use quorate_cli::query::watch::{self, Printable};
use quorate_cli::terminal::console::{Console, Format, Outcome};
use quorate_client::client::{ANSWER_LIMIT, Client, ClientError, committed};
use quorate_client::input::invalid;
use quorate_settings::YamlText;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::suggest::same_in;
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{Request, Response};
use serde::de::DeserializeOwned;

use crate::daemon::control::MonitorRequest;
use crate::formats::{CheckDetailReport, ChecksReport, IncidentsReport, UptimesReport};
use crate::settings::{self, review};

/// The commands and the daemon extension that monitoring adds to the program.
pub const CAPABILITY: Capability = Capability {
    commands: &[
        LIST,
        SHOW,
        probe::TEST,
        entry::CHECK_ADD,
        entry::CHECK_SET,
        entry::CHECK_PAUSE,
        entry::CHECK_RESUME,
        entry::CHECK_REMOVE,
        contacts::LIST,
        contacts::SHOW,
        entry::CONTACT_ADD,
        entry::CONTACT_SET,
        entry::CONTACT_REMOVE,
        actions::CONTACT_TEST,
        INCIDENTS,
        actions::ACK,
        actions::SILENCE,
        actions::BEAT,
        actions::NOTE,
        pages::LIST,
        pages::SHOW,
        entry::PAGE_ADD,
        entry::PAGE_SET,
        entry::PAGE_REMOVE,
        REPORT,
    ],
    listed_before: "status",
    groups: &[
        Group { name: "contact", summary: "list and change the recipients of alerts" },
        Group { name: "check", summary: "list, change and test what is monitored" },
        Group { name: "page", summary: "list and change the public pages of groups" },
    ],
    daemon: Some(crate::daemon::EXTENSION),
};

/// Timeout for ordinary requests. A report may have to read history from disk, and a commit may
/// have to wait for a failover.
const REPORT_LIMIT: Duration = Duration::from_secs(30);
/// Timeout for a request that probes a target or sends a message. It is longer than any `timeout`
/// that cluster.yaml allows.
const NETWORK_LIMIT: Duration = Duration::from_secs(330);

pub(crate) const LIST: CommandSpec = CommandSpec {
    operand: Operand::Optional("CHECK"),
    flags: &[
        switch("watch", "refresh every second and after each event"),
        option("rehearse", "STATE", "send CHECK's contacts a simulated down, warning or up"),
        JSON,
    ],
    about: "Shows each check, problems first: its state, uptime and latency, and which\n\
            nodes see it. With CHECK, shows each node's result, the last failure and\n\
            recent incidents. Without a master, all states are unknown. A rehearsal is\n\
            marked as such, is sent at once from this node, and opens no incident.",
    exits: &[(1, "no such check, or a message was not delivered"), UNREACHABLE, NO_ANSWER, DENIED],
    examples: "quorate check list\n\
               quorate check list --watch",
    ..spec("check list", Monitor, "show what is up and what is down", checks)
};

pub(crate) const SHOW: CommandSpec = CommandSpec {
    name: "check show",
    operand: Operand::One("CHECK"),
    summary: "show the results and the settings of a check",
    about: "Shows each node's result, the last failure, recent incidents and the settings.\n\
            Secrets are masked, as in `quorate show`.\n\
            With --json, the output is that of `quorate check list CHECK`.",
    examples: "quorate check show shop\n\
               quorate check show shop --rehearse down  # sends a simulated alert",
    ..LIST
};

/// Parses `check list` and `check show`. With `--rehearse`, they send a simulated alert instead of
/// printing a report.
fn checks(args: &mut Args) -> Parsed {
    let is_watch = args.has("watch");
    let format = args.format();

    if let Some(state) = args.text("rehearse")? {
        let state = match same_in(&state, ["down", "warning", "up"]) {
            _ if is_watch => return Err(args.error("use either --watch or --rehearse")),
            Some("down") => CheckState::Down,
            Some("warning") => CheckState::Warning,
            Some(_) => CheckState::Up,
            None => {
                return Err(args.error(format!("--rehearse {state}: must be warning, down or up")));
            }
        };

        let check = args.name("CHECK")?;
        return action(move |paths, console| {
            let check = meant(&paths.socket, &check, review::check_names);
            actions::rehearse(&paths.socket, &check, state, format, console)
        });
    }

    let mut selection = Selection::parse(args)?;
    action(move |paths, console| {
        // `may_be_verb` is set if the operand is `list`, which may be the subcommand or the name of
        // a check. If no check has that name, `retain` clears `selection.name`, so that all checks
        // are listed.
        if selection.may_be_verb {
            let settings = settings::parse(&committed(&paths.socket)?.body).map_err(invalid)?;
            selection.retain(&mut review::check_names(settings.as_ref()), |name| name)?;
        }

        selection.name =
            selection.name.map(|name| meant(&paths.socket, &name, review::check_names));
        let name = selection.name.clone();
        let query = move |socket: &ResolvedPath| match name.clone() {
            Some(name) => printable::<CheckDetailReport>(socket, MonitorRequest::Check(name)),
            None => printable::<ChecksReport>(socket, MonitorRequest::Checks),
        };

        if is_watch {
            return watch::watch(&paths.socket, Box::new(query), format, console);
        }

        show(query(&paths.socket), format, console)?;
        if selection.detailed().is_some() {
            let body = committed(&paths.socket)?.body;
            selection.print_settings(
                &YamlText::read(&body, "cluster.yaml").map_err(invalid)?,
                console,
            )?;
        }
        Ok(Exit::Done)
    })
}

pub(crate) const INCIDENTS: CommandSpec = CommandSpec {
    flags: &[
        Flag { short: Some('n'), ..option("newest", "N", "how many ended ones (default 20)") },
        JSON,
    ],
    about: "Shows all open incidents and the newest ended ones, with the last notice that\n\
            each contact got; then the silences and the notes.",
    exits: QUERYING,
    examples: "quorate incidents",
    ..spec("incidents", Monitor, "list outages, silences and notes", incidents)
};

fn incidents(args: &mut Args) -> Parsed {
    let request = MonitorRequest::Incidents(args.newest()?);
    let format = args.format();
    action(move |paths, console| {
        show(printable::<IncidentsReport>(&paths.socket, request), format, console)
    })
}

pub(crate) const REPORT: CommandSpec = CommandSpec {
    operand: Operand::Optional("YYYY-MM|last"),
    flags: &[switch("month", "a calendar month in UTC, by default this one"), JSON],
    about: "Covers the last 30 days, or a month. Planned work, and time in which a check was\n\
            not monitored, count as neither up nor down. History is kept for a year.",
    exits: QUERYING,
    examples: "quorate report\n\
               quorate report --month last",
    ..spec("report", Monitor, "print the uptime of each check", uptimes)
};

fn uptimes(args: &mut Args) -> Parsed {
    let period = period(args)?;
    let format = args.format();
    action(move |paths, console| {
        let bounds = period.bounds(clock::wall_ms());
        let future = || Failure::new(Exit::Usage, "that month has not begun");
        let (from, until) = bounds.ok_or_else(future)?;
        let request = MonitorRequest::Uptimes(from, until);
        show(printable::<UptimesReport>(&paths.socket, request), format, console)
    })
}

fn period(args: &mut Args) -> Result<ReportPeriod, UsageError> {
    match args.operand()?.as_deref() {
        None if args.has("month") => Ok(ReportPeriod::ThisMonth),
        None => Ok(ReportPeriod::Recent),
        Some("last") => Ok(ReportPeriod::LastMonth),
        Some(text) => ReportPeriod::month(text)
            .ok_or_else(|| args.error(format!("{text} is not a month: write 2026-03, or last"))),
    }
}

/// The period that `quorate report` covers. Months begin and end in UTC.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReportPeriod {
    /// The last 30 days.
    Recent,
    /// The current month.
    ThisMonth,
    /// The previous month.
    LastMonth,
    /// The month that starts at this time, in milliseconds since 1970.
    Month(u64),
}

impl ReportPeriod {
    /// Parses a month in the form `YYYY-MM`.
    pub(crate) fn month(text: &str) -> Option<Self> {
        start_of(text).map(Self::Month)
    }

    /// Returns the start and the end of the period, in milliseconds since 1970. The end is capped
    /// at `now_ms`. Returns `None` if the period has not begun.
    pub(crate) fn bounds(self, now_ms: u64) -> Option<(u64, u64)> {
        const DAY_MS: u64 = 86_400_000;
        // A timestamp begins with the seven characters `YYYY-MM`.
        let start_of_month_at =
            |ms: u64| start_of(quorate_system::clock::wall_text_of_seconds(ms).get(..7)?);

        let start = match self {
            Self::Recent => return Some((now_ms.saturating_sub(30 * DAY_MS), now_ms)),
            Self::ThisMonth => start_of_month_at(now_ms)?,
            // The previous month is the one that contains the last millisecond before this month.
            Self::LastMonth => start_of_month_at(start_of_month_at(now_ms)?.checked_sub(1)?)?,
            Self::Month(start) if start <= now_ms => start,
            Self::Month(_) => return None,
        };

        // 31 days after the start of a month is always within the next month.
        Some((start, start_of_month_at(start + 31 * DAY_MS)?.min(now_ms)))
    }
}

/// Returns the start of the month `YYYY-MM`, in milliseconds since 1970.
fn start_of(month: &str) -> Option<u64> {
    let start = quorate_settings::time::parse(&format!("{month}-01T00:00:00Z"))?;
    Some(start.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs() * 1000)
}

/// Returns `name` in the letter case that it has in cluster.yaml. `names` extracts the candidate
/// names from the settings. Errors are ignored here: if the daemon is unreachable, the caller's
/// next request reports it.
fn meant(socket: &ResolvedPath, name: &str, names: review::NameList) -> String {
    let settings = committed(socket).ok().and_then(|it| settings::parse(&it.body).ok()?);
    review::meant(name, &names(settings.as_ref())).to_owned()
}

/// Prints `report`, or returns the error with which its request failed.
fn show(report: watch::Answer, format: Format, console: &mut Console<'_>) -> Outcome {
    report.map_err(ClientError::into_final)?.print(format, console)?;
    Ok(Exit::Done)
}

/// Like `report`, but returns the report as a trait object that can be printed.
fn printable<T>(socket: &ResolvedPath, request: MonitorRequest) -> watch::Answer
where
    T: DeserializeOwned + Printable + 'static,
{
    Ok(Box::new(report::<T>(socket, request)?))
}

/// Sends `request` to the daemon, and parses the response as a `T`.
fn report<T: DeserializeOwned>(
    socket: &ResolvedPath,
    request: MonitorRequest,
) -> Result<T, ClientError> {
    let report = serde_json::from_slice(ask(socket, request)?.as_bytes());
    report.map_err(|_| ClientError::UnexpectedReply(socket.path.clone()))
}

/// Sends `request` to the daemon, and returns the JSON response, which may arrive in several parts.
fn ask(socket: &ResolvedPath, request: MonitorRequest) -> Result<String, ClientError> {
    let is_slow = matches!(
        request,
        MonitorRequest::Probe(..) | MonitorRequest::Send(..) | MonitorRequest::SendWarning(..)
    );

    let mut client = Client::connect(socket, ANSWER_LIMIT)?;
    client.set_read_timeout(Some(if is_slow { NETWORK_LIMIT } else { REPORT_LIMIT }))?;
    client.send(&Request::from(request))?;

    let mut report = String::new();
    loop {
        match client.receive() {
            Ok(Response::Part { json }) => report.push_str(&json),
            // The daemon sends `Taken` after the last part of the report.
            Ok(Response::Taken) => return Ok(report),
            Ok(_) => return Err(client.unexpected_reply()),
            Err(error) => return Err(error),
        }
    }
}
