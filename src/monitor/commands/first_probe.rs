//! The probe with which `quorate check add` and `quorate check set` try a check, and the advice
//! that follows from its results.

use std::time::Duration;

use quorate_alerting::config::TargetPlace;
use quorate_alerting::observation::WARNING_SEPARATOR;
use quorate_cli::query::watch::Printable;
use quorate_cli::terminal::console::{Console, Format};
use quorate_probe::kinds::OTHER_HOST;
use quorate_probe::settings::probes::{ProbeTarget, REDIRECTS_MAX};
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::yaml_edit::YamlEdit;
use quorate_system::failure::{Exit, Failure};

use super::probe::proposal_of_nodes;
use super::report;
use crate::daemon::control::MonitorRequest;
use crate::formats::ProbesReport;
use crate::settings::{self, Monitoring, fragment};

/// Probes a check before `edits` are saved, if another host might answer in place of its
/// target. Fails if one does. The check has the name `old_name` in `current`, and `name` afterwards.
///
/// Returns `None` if nothing was probed. An invalid edit or a failed request is no error here,
/// because the edit and the probe of the saved check run into it again, and report it.
pub(super) fn try_unsaved(
    socket: &ResolvedPath,
    current: &ClusterDocument,
    edits: &[YamlEdit],
    [old_name, name]: [&str; 2],
) -> Result<Option<ProbesReport>, Failure> {
    let Some(body) = body_to_probe(current, edits, [old_name, name]) else { return Ok(None) };
    let request = MonitorRequest::Probe(name.to_owned(), Some(body));
    let Ok(results) = report::<ProbesReport>(socket, request) else { return Ok(None) };

    let mut warnings = results.probes.iter().flat_map(|it| it.reason.split(WARNING_SEPARATOR));
    let Some(warning) = warnings.find(|it| it.starts_with(OTHER_HOST)) else {
        return Ok(Some(results));
    };
    let message = format!(
        "nothing was changed: {warning}\n  \
         That may be a login or a parking page, which works while your site is down.\n  \
         To require a text of your own page, add: expect='TEXT'\n  \
         To accept any host, add: redirects={REDIRECTS_MAX}"
    );
    Err(Failure::new(Exit::BadData, message))
}

/// Returns a cluster.yaml with the edited check, if that check is active, has a changed probe, and
/// must stay on its host.
fn body_to_probe(
    current: &ClusterDocument,
    edits: &[YamlEdit],
    [old_name, name]: [&str; 2],
) -> Option<String> {
    let edited = EditedDocument::of_keys(current, edits).ok()?.document;
    let before = settings::of(current).and_then(|it| it.check(old_name));
    let settings = settings::of(&edited)?;
    let probe = settings.check(name)?.probe.as_ref()?;

    let stays_on_host = matches!(&probe.target, ProbeTarget::Http(http) if http.stays_on_host);
    let is_changed =
        before.and_then(|it| it.probe.as_ref()).is_none_or(|it| it.target != probe.target);
    if !stays_on_host || !is_changed || settings.config.checks.get(name)?.is_paused {
        return None;
    }
    fragment::for_probes(&edited, &[name.to_owned()], Duration::MAX).pop()
}

/// Prints each node's result for a check that was just saved, and probes it unless there are
/// `results` already. Paused checks and beat checks are not probed.
pub(super) fn show(
    socket: &ResolvedPath,
    settings: &Monitoring,
    name: &str,
    results: Option<ProbesReport>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let has_probe = settings.check(name).is_some_and(|it| it.probe.is_some());
    let is_active = settings.config.checks.get(name).is_some_and(|it| !it.is_paused);
    if !has_probe || !is_active {
        return Ok(());
    }

    let results = match results {
        Some(results) => results,
        None => report(socket, MonitorRequest::Probe(name.to_owned(), None))?,
    };
    results.print(Format::Text, console)?;

    if let Some(command) = proposal_of_nodes(settings, &results) {
        console.note(if settings.config.checks[name].alerts_if_partly {
            "the check fails on some nodes, which is an outage. If it is not meant for them, run:"
        } else {
            "only some nodes reach the target. If the others are not meant to, run:"
        });
        console.note(&format!("  {command}"));
        if settings.config.checks[name].place == TargetPlace::OwnMachine {
            console.note(
                "If the target follows the master, that is wrong after the next failover: probe the \
                 address of its service instead.",
            );
        }
    }
    Ok(())
}
