//! Commands that change the incident record or send a message, and their outcomes.

use super::{ask, failure, report};
use crate::cli::client::committed;
use crate::cli::config::invalid;
use crate::cli::flags::command::Format;
use crate::cli::terminal::console::{CommandError, Console, Outcome};
use crate::cli::terminal::exit::Exit;
use crate::cli::terminal::width::sanitized;
use crate::monitor::command::MonitorCommand;
use crate::monitor::record::NoticeKind;
use crate::settings::monitoring::{self, review};
use crate::settings::paths::ResolvedPath;
use crate::system::clock;
use crate::wire::control::SCHEMA;
use crate::wire::monitoring::{ActionReport, IncidentsReport, MonitorRequest};

/// `quorate ack`, `silence`, `beat` and `note`.
pub(super) fn record(
    socket: &ResolvedPath,
    command: &MonitorCommand,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let done = effect(socket, command)?;
    let outcome = ask(socket, MonitorRequest::Record(command.clone()));
    // cron mails whatever a job prints.
    if outcome.is_ok() && format == Format::Text && matches!(command, MonitorCommand::Beat { .. }) {
        return Ok(Exit::Done);
    }
    conclude(outcome.map(|_| done).map_err(failure), None, format, console)
}

/// What will hold once `command` is recorded.
fn effect(socket: &ResolvedPath, command: &MonitorCommand) -> Result<String, CommandError> {
    let before =
        || report::<IncidentsReport>(socket, MonitorRequest::Incidents(0)).map_err(failure);
    Ok(match command {
        MonitorCommand::Acknowledge { name, .. } => {
            format!("{name} is acknowledged: no reminders and no escalation until it recovers")
        }
        MonitorCommand::Silence { check: None, for_ms: 0, .. } => "all silences have ended".into(),
        MonitorCommand::Silence { check: Some(check), for_ms: 0, .. } => {
            if before()?.silences.iter().any(|silence| silence.check.is_none()) {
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
        MonitorCommand::AddNote { check, .. } => {
            let settings = monitoring::parse(&committed(socket)?.body).map_err(invalid)?;
            let mut public = settings.iter().flat_map(|it| &it.checks).filter(|it| it.is_public);
            if public.any(|it| check.as_ref().is_none_or(|name| *name == it.name)) {
                "the note is on the public page".into()
            } else {
                "the note is recorded, but not public: that takes a check with `public: true`"
                    .into()
            }
        }
        MonitorCommand::RemoveNote(number) => {
            if before()?.notes.iter().any(|note| note.number == *number) {
                format!("note {number} is removed")
            } else {
                format!("there is no note {number}: nothing to do; quorate incidents lists them")
            }
        }
        MonitorCommand::Beat { .. }
        | MonitorCommand::ContactWorks(_)
        | MonitorCommand::AdoptOutage(_) => "recorded".into(),
    })
}

/// `quorate notify test`.
pub(super) fn test(
    socket: &ResolvedPath,
    contact: &str,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let settings = monitoring::parse(&committed(socket)?.body).map_err(invalid)?;
    let known = review::contact_names(settings.as_ref());
    if !known.contains(&contact) {
        return Err(CommandError::new(Exit::No, review::unknown_name("contact", contact, &known)));
    }
    conclude(send(socket, contact, None), Some(contact), format, console)
}

/// `quorate checks CHECK --rehearse`. A contact that fails does not stop it.
pub(super) fn rehearse(
    socket: &ResolvedPath,
    (check, kind): (&str, NoticeKind),
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let settings = monitoring::parse(&committed(socket)?.body).map_err(invalid)?;
    let found = settings.as_ref().and_then(|it| Some((&it.config, it.config.checks.get(check)?)));
    let Some((config, policy)) = found else {
        let known = review::check_names(settings.as_ref());
        return Err(CommandError::new(Exit::No, review::unknown_name("check", check, &known)));
    };
    let mut worst = None;
    for (name, contact) in config.contacts.iter().filter(|it| policy.notify.contains(it.0)) {
        if !contact.is_paused && (contact.wants_recovery || kind != NoticeKind::Up) {
            let outcome = send(socket, name, Some((check.to_owned(), kind)));
            let exit = conclude(outcome, Some(name), format, console)?;
            worst = worst.filter(|worst| *worst != Exit::Done).or(Some(exit));
        }
    }
    worst.ok_or_else(|| {
        let message = format!("no contact would get this message: see `notify` of {check}");
        CommandError::new(Exit::No, message)
    })
}

fn send(
    socket: &ResolvedPath,
    contact: &str,
    rehearsal: Option<(String, NoticeKind)>,
) -> Result<String, CommandError> {
    let what = if rehearsal.is_some() { "rehearsal" } else { "test message" };
    match ask(socket, MonitorRequest::Send(contact.to_owned(), rehearsal)).map_err(failure) {
        Ok(_) => Ok(format!("the {what} was delivered to {contact}")),
        Err(CommandError { exit, message }) => {
            Err(CommandError::new(exit, format!("the {what} to {contact} failed: {message}")))
        }
    }
}

/// Prints an outcome, and returns its exit code.
fn conclude(
    outcome: Result<String, CommandError>,
    contact: Option<&str>,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let (exit, outcome, message) = match outcome {
        Ok(message) => (Exit::Done, "done", message),
        Err(CommandError { exit: Exit::No, message }) => (Exit::No, "failed", message),
        Err(CommandError { exit: Exit::TryAgain, message }) => (Exit::TryAgain, "unknown", message),
        Err(error) => return Err(error),
    };
    if exit != Exit::Done {
        console.note(&format!("quorate: {}", sanitized(&message)));
    } else if format == Format::Text {
        console.note(&sanitized(&message));
    }
    if format == Format::Json {
        let contact = contact.map(str::to_owned);
        console.print_json(&ActionReport { schema: SCHEMA, outcome, contact, message })?;
    }
    Ok(exit)
}
