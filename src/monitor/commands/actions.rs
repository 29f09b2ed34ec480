//! The commands `ack`, `silence`, `beat` and `note`, and the commands that send a test message.
//!
//! The first four change the incident record, which is the replicated list of incidents, silences
//! and notes. Each sends a `MonitorCommand` to the daemon. The field `by`, which names the author,
//! is left empty here and filled in by the daemon.

use std::collections::BTreeSet;

use quorate_alerting::command::{MonitorCommand, SILENCE_MAX};
use quorate_alerting::notes::{self, NOTE_BYTES_MAX};
use quorate_alerting::record::{CheckState, NoticeKind};
use quorate_cli::args::{Args, UsageError};
use quorate_cli::command::CommandGroup::Monitor;
use quorate_cli::command::{
    CommandSpec, DENIED, JSON, NO_ANSWER, Operand, Parsed, UNREACHABLE, action, option, spec,
    switch,
};
use quorate_cli::terminal::console::{Console, Format, Outcome};
use quorate_cli::terminal::width::sanitized;
use quorate_client::client::{ClientError, committed};
use quorate_client::input::invalid;
use quorate_protocol::text::{REASON_BYTES_MAX, one_line};
use quorate_protocol::time::as_ms;
use quorate_settings::names;
use quorate_settings::paths::ResolvedPath;
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::SCHEMA;

use super::{ask, meant, report, window};
use crate::daemon::control::MonitorRequest;
use crate::formats::{ActionOutcome, ActionReport, IncidentsReport};
use crate::settings::{self, review};

const REFUSED: (u8, &str) = (1, "refused; see the message");
const UNCONFIRMED: (u8, &str) = (75, "no master confirmed it in time: repeat the command");
/// The exit codes of the commands that change the incident record.
const RECORDING: &[(u8, &str)] = &[REFUSED, UNREACHABLE, UNCONFIRMED, DENIED];
/// The value of `for_ms` that the daemon takes as a request to end a silence.
const END_SILENCE: u64 = 0;

pub(crate) const ACK: CommandSpec = CommandSpec {
    operand: Operand::One("CHECK|CONTACT"),
    flags: &[JSON],
    about: "Applies to the open incidents of a check, of a failing contact, or of a voter.\n\
            Contacts that were alerted still get the recovery.",
    exits: RECORDING,
    examples: "quorate ack shop",
    ..spec("ack", Monitor, "stop reminders and escalation for an incident", ack)
};

fn ack(args: &mut Args) -> Parsed {
    let name = args.name("CHECK")?.into();
    record(MonitorCommand::Acknowledge { name, by: String::new() }, args.format())
}

pub(crate) const SILENCE: CommandSpec = CommandSpec {
    operand: Operand::Optional("CHECK"),
    flags: &[
        option("for", "TIME", "how long, from now"),
        option("daily", "TIMES", "every day: '02:00-04:00 Europe/Berlin'"),
        option("weekly", "TIMES", "every week: 'Sat,Sun 02:00-04:00 UTC'"),
        option("monthly", "TIMES", "every month: 'last Sun 02:00-04:00 UTC'"),
        option("from", "DATE", "once, from this time: '2027-03-01 22:00'"),
        option("until", "DATE", "until this time, in place of --for"),
        switch("end", "end the silence of CHECK, --group or --all"),
        switch("all", "all checks and nodes, in place of CHECK"),
        option("group", "GROUP", "each check of this group, in place of CHECK"),
        JSON,
    ],
    about: "Probes continue during a silence. If a check is still down when the silence\n\
            ends, the alert is sent then. The time is recorded as planned work, unless the\n\
            check was down already. With --for, CHECK may also name a service or a voter.\n\
            A silence of a group or of all checks leaves the other silences as they are.\n\n\
            A schedule in place of --for adds a maintenance window to `silences` in\n\
            cluster.yaml. To remove the window, repeat the command with --end. Unless you\n\
            name a zone, all times are in the `time_zone` of cluster.yaml, or else in the\n\
            zone of this machine.",
    exits: &[REFUSED, (65, "the schedule is invalid"), UNREACHABLE, UNCONFIRMED, DENIED],
    examples: "quorate silence shop --for 2h\n\
               quorate silence shop --end\n\
               quorate silence shop --from 'tomorrow 02:00' --for 2h\n\
               quorate silence --all --weekly 'Sun 02:00-04:00 UTC'",
    ..spec("silence", Monitor, "send no alerts about a check for a while", silence)
};

fn silence(args: &mut Args) -> Parsed {
    let check = args.operand()?;
    let group = args.text("group")?;
    let selectors = [check.is_some(), group.is_some(), args.has("all")];
    if selectors.iter().filter(|is_given| **is_given).count() != 1 {
        return Err(args.error("use either --group GROUP, CHECK or --all"));
    }

    if window::is_scheduled(args) {
        return window::parse(args, check, group);
    }

    let times = window::TypedTimes::parse(args)?;
    if times.has_end() == args.has("end") {
        return Err(args.error("use either --for TIME or --end"));
    }

    let format = args.format();
    action(move |paths, console| {
        // Round the duration up to at least 1 ms, because the daemon takes 0 (`END_SILENCE`) as a
        // request to end the silence.
        let span = times.span_from_now(&paths.socket, console)?;
        let for_ms = span.map_or(END_SILENCE, |span| as_ms(span.min(SILENCE_MAX)).max(1));

        let by = String::new();
        let command = match group {
            Some(group) => MonitorCommand::SilenceGroup { group: group.into(), for_ms, by },
            None => MonitorCommand::Silence { check: check.map(Into::into), for_ms, by },
        };
        submit(&paths.socket, command, format, console)
    })
}

pub(crate) const BEAT: CommandSpec = CommandSpec {
    operand: Operand::One("CHECK"),
    flags: &[
        option("fail", "REASON", "report that the job failed"),
        option("exit-code", "N", "the job's exit code; any but 0 is a failure"),
        switch("start", "report that the job begins; see `max_run`"),
        option("log", "TEXT", "record a log message without a result"),
        JSON,
    ],
    about: "Reports a run of a job to a check of the kind `beat`. Such a check is down if\n\
            no report arrives in time. After a reported failure, the check is down until\n\
            the next success. The command prints nothing on success, as cron expects.",
    exits: RECORDING,
    examples: "quorate beat backup\n\
               quorate beat backup --fail 'the disk is full'",
    ..spec("beat", Monitor, "report that a job has run, or has failed", |args| {
        record(beat(args)?, args.format())
    })
};

/// Parses the arguments of `quorate beat`, with which a job reports its start, a log line or its
/// result.
fn beat(args: &mut Args) -> Result<MonitorCommand, UsageError> {
    let flags = ["fail", "exit-code", "start", "log"];
    let report_count = flags.iter().filter(|flag| args.flags.contains_key(**flag)).count();
    let is_start_or_log = args.flags.contains_key("start") || args.flags.contains_key("log");
    if report_count > 1 && is_start_or_log {
        return Err(args.error("--start and --log cannot be combined with another report"));
    }

    if args.flags.remove("start").is_some() {
        return Ok(MonitorCommand::JobStart(args.name("CHECK")?.into()));
    }
    if let Some(text) = args.flags.remove("log") {
        let line = one_line(&text.to_string_lossy(), REASON_BYTES_MAX);
        return Ok(MonitorCommand::JobLog { check: args.name("CHECK")?.into(), line });
    }

    let failure = match (args.flags.remove("fail"), args.number("exit-code")?) {
        (Some(_), Some(_)) => return Err(args.error("use either --fail or --exit-code")),
        (Some(reason), None) if reason.is_empty() => Some("the job failed".to_owned()),
        // The reason may be raw output of the job. Invalid UTF-8 in it must not prevent the alert.
        (Some(reason), None) => Some(reason.to_string_lossy().into_owned()),
        (None, None | Some(0)) => None,
        (None, Some(code)) => Some(format!("the job exited with {code}")),
    };
    Ok(MonitorCommand::Beat { check: args.name("CHECK")?.into(), failure })
}

pub(crate) const NOTE: CommandSpec = CommandSpec {
    operand: Operand::Optional("TEXT"),
    flags: &[
        option("check", "CHECK", "the check that it is about"),
        option("remove", "N", "remove the note with this number"),
        JSON,
    ],
    about: "TEXT is plain text of at most 1000 bytes. The note appears only on the pages\n\
            that show CHECK now; without --check, only on the main page. Each page keeps\n\
            its last 30 notes, and those about an open outage. `quorate incidents` lists\n\
            the notes with their numbers.",
    exits: RECORDING,
    examples: "quorate note 'Orders are delayed.' --check shop",
    ..spec("note", Monitor, "put a note on the public status page", |args| {
        record(note(args)?, args.format())
    })
};

fn note(args: &mut Args) -> Result<MonitorCommand, UsageError> {
    match (args.operand()?, args.text("check")?, args.number("remove")?) {
        (Some(text), _, None) if text.trim().is_empty() || text.len() > NOTE_BYTES_MAX => {
            Err(args.error(format!("TEXT must have 1 to {NOTE_BYTES_MAX} bytes")))
        }
        (Some(text), check, None) => {
            Ok(MonitorCommand::AddNote { check: check.map(Into::into), text })
        }
        (None, None, Some(number)) => Ok(MonitorCommand::RemoveNote(number)),
        _ => Err(args.error("use either TEXT or --remove N")),
    }
}

fn record(command: MonitorCommand, format: Format) -> Parsed {
    action(move |paths, console| submit(&paths.socket, command, format, console))
}

/// Sends `command` to the daemon, which changes the incident record, and prints the outcome.
fn submit(
    socket: &ResolvedPath,
    mut command: MonitorCommand,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let mut message = success_message(socket, &command)?;
    let mut response = ask(socket, MonitorRequest::Record(command.clone()));

    // If the daemon refuses the command, the user may have typed a name in the wrong letter
    // case. Retry with the spelling from the configuration. The name is not corrected in
    // advance, because as typed it may be the exact name of something else, such as a node or a
    // service.
    if let Err(ClientError::Refused(_)) = response
        && let Some(corrected) = with_corrected_case(socket, &command)
    {
        command = corrected;
        message = success_message(socket, &command)?;
        response = ask(socket, MonitorRequest::Record(command.clone()));
    }

    // The master decides which pages show a note.
    if let MonitorCommand::AddNote { check, text } = &command
        && response.is_ok()
        && let Some(pages) = pages_of_note(socket, check.as_deref(), text)
    {
        message = describe_audience(&pages);
    }

    // Reports from jobs print nothing on success, because cron mails any output.
    let is_job_report = matches!(
        command,
        MonitorCommand::Beat { .. } | MonitorCommand::JobStart(_) | MonitorCommand::JobLog { .. }
    );
    if is_job_report && response.is_ok() && format == Format::Text {
        return Ok(Exit::Done);
    }

    let outcome = response.map(|_| message).map_err(ClientError::into_final);
    print_outcome(outcome, None, format, console)
}

/// Returns the pages that show the newest note with this `check` and `text`. Returns `None` if the
/// daemon does not report them.
fn pages_of_note(socket: &ResolvedPath, check: Option<&str>, text: &str) -> Option<Vec<String>> {
    let recorded: IncidentsReport = report(socket, MonitorRequest::Incidents(0)).ok()?;
    let text = notes::stored_text(text);
    recorded.notes.into_iter().find(|it| it.check.as_deref() == check && it.text == text)?.pages
}

fn describe_audience(pages: &[String]) -> String {
    if pages.is_empty() {
        return "the note is recorded, but not public, and stays so: a public note requires a check \
                with `public: true`; the page of a group shows only notes with --check"
            .into();
    }
    let paths: Vec<&str> = pages.iter().map(String::as_str).collect();
    format!("the note is on the public page {}", names::abridged(&paths, paths.len()))
}

/// Corrects the letter case of the check, contact, voter or group name in `command`. For example,
/// `Web` becomes `web` if that is the configured name. Returns the corrected copy, or `None` if
/// there is nothing to correct.
fn with_corrected_case(socket: &ResolvedPath, command: &MonitorCommand) -> Option<MonitorCommand> {
    let mut corrected = command.clone();

    // `name` is the name that the user has typed. `candidates` is a function that lists the
    // configured names which this kind of command accepts.
    let (name, candidates): (_, review::NameList) = match &mut corrected {
        MonitorCommand::Acknowledge { name, .. } => (name, |all| {
            [review::check_names(all), review::contact_names(all), review::voter_names(all)]
                .concat()
        }),
        MonitorCommand::Beat { check, .. }
        | MonitorCommand::JobStart(check)
        | MonitorCommand::JobLog { check, .. } => (check, review::check_names),
        MonitorCommand::Silence { check, .. } => {
            (check.as_mut()?, |all| [review::check_names(all), review::voter_names(all)].concat())
        }
        MonitorCommand::AddNote { check, .. } => (check.as_mut()?, review::check_names),
        MonitorCommand::SilenceGroup { group, .. } => (group, review::group_names),
        MonitorCommand::RemoveNote(_)
        | MonitorCommand::ContactWorks(_)
        | MonitorCommand::AdoptOutage(_) => return None,
    };

    let configured = meant(socket, name, candidates);
    if *configured == **name {
        return None;
    }
    *name = configured.into();
    Some(corrected)
}

/// Returns the message to print once `command` has been recorded. Must be called before the command
/// is sent, because some messages depend on the previous state.
fn success_message(socket: &ResolvedPath, command: &MonitorCommand) -> Result<String, Failure> {
    // Fetches the current silences and notes. `Incidents` takes the number of ended incidents to
    // include, and none are needed here.
    let current_state = || {
        report::<IncidentsReport>(socket, MonitorRequest::Incidents(0))
            .map_err(ClientError::into_final)
    };

    Ok(match command {
        MonitorCommand::Acknowledge { name, .. } => {
            format!("{name} is acknowledged: no reminders and no escalation until it recovers")
        }
        MonitorCommand::Silence { check: None, for_ms: END_SILENCE, .. } => {
            let remaining = current_state()?.silences.into_iter().filter_map(|it| it.check);
            with_remaining("the silence of all checks has ended", remaining.collect())
        }
        MonitorCommand::Silence { check: Some(check), for_ms: END_SILENCE, .. } => {
            // A silence whose `check` is `None` covers all checks, including this one.
            if current_state()?.silences.iter().any(|silence| silence.check.is_none()) {
                format!("{check} stays silenced with all checks: quorate silence --all --end")
            } else {
                format!("the silence of {check} has ended")
            }
        }
        MonitorCommand::Silence { check, for_ms, .. } => {
            let until = clock::wall_seconds(core::time::Duration::from_millis(*for_ms));
            format!(
                "no alerts about {} until {until}",
                check.as_deref().unwrap_or("any check or node")
            )
        }
        MonitorCommand::SilenceGroup { group, for_ms: END_SILENCE, .. } => {
            let silences = current_state()?.silences;
            if silences.iter().any(|silence| silence.check.is_none()) {
                format!("group {group} stays silenced with all checks: quorate silence --all --end")
            } else {
                let settings = settings::parse(&committed(socket)?.body).map_err(invalid)?;
                let is_member = |name: &String| {
                    let check = settings.as_ref().and_then(|it| it.check(name));
                    check.is_some_and(|it| it.group.as_ref() == Some(group))
                };
                let others = silences.into_iter().filter(|it| it.group.as_deref() != Some(group));
                let remaining = others.filter_map(|it| it.check).filter(is_member).collect();
                with_remaining(&format!("the silence of group {group} has ended"), remaining)
            }
        }
        MonitorCommand::SilenceGroup { group, for_ms, .. } => {
            let until = clock::wall_seconds(core::time::Duration::from_millis(*for_ms));
            format!("no alerts about the checks in group {group} until {until}")
        }
        MonitorCommand::AddNote { .. } => "the note is recorded".into(),
        MonitorCommand::RemoveNote(number) => {
            if current_state()?.notes.iter().any(|note| note.number == *number) {
                format!("note {number} is removed")
            } else {
                format!("there is no note {number}: nothing to do; quorate incidents lists them")
            }
        }
        MonitorCommand::Beat { .. }
        | MonitorCommand::JobStart(_)
        | MonitorCommand::JobLog { .. }
        | MonitorCommand::ContactWorks(_)
        | MonitorCommand::AdoptOutage(_) => "recorded".into(),
    })
}

/// Returns the message `ended`, with the checks that stay silenced.
fn with_remaining(ended: &str, remaining: BTreeSet<String>) -> String {
    if remaining.is_empty() {
        return ended.to_owned();
    }
    let checks: Vec<&str> = remaining.iter().map(String::as_str).collect();
    let checks = names::abridged(&checks, checks.len());
    format!("{ended}; another silence still covers {checks}: quorate silence CHECK --end")
}

pub(crate) const CONTACT_TEST: CommandSpec = CommandSpec {
    operand: Operand::One("CONTACT"),
    flags: &[JSON],
    about: "Sends the message from this node, with this node's secret files. Any voter may\n\
            be master when an alert is due, so run the command on each voter.",
    exits: &[(1, "no such contact, or not delivered"), UNREACHABLE, NO_ANSWER, DENIED],
    examples: "quorate contact test phone",
    ..spec("contact test", Monitor, "send a contact a test message", test)
};

fn test(args: &mut Args) -> Parsed {
    let contact = args.name("CONTACT")?;
    let format = args.format();
    action(move |paths, console| {
        let settings = settings::parse(&committed(&paths.socket)?.body).map_err(invalid)?;
        let contact_names = review::contact_names(settings.as_ref());
        let contact = review::meant(&contact, &contact_names);
        if !contact_names.contains(&contact) {
            return Err(Failure::new(
                Exit::No,
                review::unknown_name("contact", contact, &contact_names),
            ));
        }

        print_outcome(send(&paths.socket, contact, None), Some(contact), format, console)
    })
}

/// Implements `quorate check show CHECK --rehearse STATE`: sends a simulated alert to each contact
/// of the check. A failure for one contact does not stop the others, and the first failure
/// determines the exit code.
pub(super) fn rehearse(
    socket: &ResolvedPath,
    check: &str,
    state: CheckState,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let settings = settings::parse(&committed(socket)?.body).map_err(invalid)?;
    let found = settings.as_ref().and_then(|it| Some((&it.config, it.config.checks.get(check)?)));
    let Some((config, policy)) = found else {
        let names = review::check_names(settings.as_ref());
        return Err(Failure::new(Exit::No, review::unknown_name("check", check, &names)));
    };

    let mut overall_exit: Option<Exit> = None;
    for (name, contact) in config.contacts.iter() {
        let wants_message = contact.wants_recovery || state != CheckState::Up;
        if !policy.notify.contains(name) || contact.is_paused || !wants_message {
            continue;
        }

        let outcome = send(socket, name, Some((check.to_owned(), state)));
        let exit = print_outcome(outcome, Some(name), format, console)?;
        // Keep the first failure.
        if matches!(overall_exit, None | Some(Exit::Done)) {
            overall_exit = Some(exit);
        }
    }

    overall_exit.ok_or_else(|| {
        let message = format!("no contact would get this message: see `notify` of {check}");
        Failure::new(Exit::No, message)
    })
}

/// Asks the daemon to send a test message to `contact`, or a simulated alert if `rehearsal` names a
/// check and its state. Returns the success message.
fn send(
    socket: &ResolvedPath,
    contact: &str,
    rehearsal: Option<(String, CheckState)>,
) -> Result<String, Failure> {
    let what = if rehearsal.is_some() { "rehearsal" } else { "test message" };
    let to = contact.to_owned();
    let request = match rehearsal {
        Some((check, CheckState::Warning)) => MonitorRequest::SendWarning(to, check),
        Some((check, CheckState::Up)) => MonitorRequest::Send(to, Some((check, NoticeKind::Up))),
        Some((check, _)) => MonitorRequest::Send(to, Some((check, NoticeKind::Down))),
        None => MonitorRequest::Send(to, None),
    };

    match ask(socket, request).map_err(ClientError::into_final) {
        Ok(_) => Ok(format!("the {what} was delivered to {contact}")),
        Err(Failure { exit, message }) => {
            Err(Failure::new(exit, format!("the {what} to {contact} failed: {message}")))
        }
    }
}

/// Prints the outcome of a command as text or JSON, and returns its exit code.
///
/// Three outcomes are printed: success, a refusal (`Exit::No`) and an unknown result
/// (`Exit::TryAgain`). Any other failure is returned as an error. If the command has sent a test
/// message, `contact` is its recipient.
fn print_outcome(
    outcome: Result<String, Failure>,
    contact: Option<&str>,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let (exit, outcome, message) = match outcome {
        Ok(message) => (Exit::Done, ActionOutcome::Done, message),
        Err(Failure { exit: Exit::No, message }) => (Exit::No, ActionOutcome::Failed, message),
        Err(Failure { exit: Exit::TryAgain, message }) => {
            (Exit::TryAgain, ActionOutcome::Unknown, message)
        }
        Err(error) => return Err(error),
    };

    if exit != Exit::Done {
        console.note(&format!("quorate: {}", sanitized(&message)));
    } else if format == Format::Text {
        console.note(&sanitized(&message));
    }
    if format == Format::Json {
        let contact = contact.map(str::to_owned);
        let outcome = outcome.into();
        console.print_json(&ActionReport { schema: SCHEMA, outcome, contact, message })?;
    }
    Ok(exit)
}
