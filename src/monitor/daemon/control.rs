//! Handles the monitoring requests that clients send over the control socket. A report is sent in
//! several parts, because 1,000 checks on nine nodes do not fit into one frame.

use std::sync::Arc;

use quorate_alerting::command::{CommandRefusal, MonitorCommand};
use quorate_alerting::observation::ProbeOutcome;
use quorate_alerting::record::NoticeKind;
use quorate_node::control::refusal;
use quorate_node::extension::ExtensionCall;
use quorate_protocol::durable::Byline;
use quorate_protocol::time::WallTime;
use quorate_settings::operators::Permission;
use quorate_wire::codec::quoted;
use quorate_wire::control::{CONTROL_FRAME_MAX, ErrorReport, Request, Response, SCHEMA};
use quorate_wire::json;
use serde::{Deserialize, Serialize};

use crate::daemon::{CommandError, Monitor, MonitorView, report};
use crate::formats::{ChecksReport, IncidentsReport, ProbeReport, ProbesReport, UptimesReport};
use crate::settings::review;

/// The maximum number of characters in one part of a report. A part must fit into one frame of the
/// control socket, which holds `CONTROL_FRAME_MAX` bytes. In a JSON string, a character takes at
/// most 4 bytes. The divisor is twice that, as a safety margin.
const PART_CHARS_MAX: usize = CONTROL_FRAME_MAX / 8;

/// A client's request to the monitoring part of the daemon.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MonitorRequest {
    /// Requests a `ChecksReport`.
    Checks,
    /// Requests the `CheckDetailReport` of the named check.
    Check(String),
    /// Requests an `IncidentsReport` with at most this many ended incidents.
    Incidents(usize),
    /// Requests the `UptimesReport` between two times, in milliseconds since 1970.
    Uptimes(u64, u64),
    /// Probes the named check, and returns a `ProbesReport`. The second field is the text of a
    /// cluster.yaml that defines the check; without it, the committed cluster.yaml is used.
    Probe(String, Option<String>),
    /// Sends a test message to the named contact. If the second field names a check, sends a
    /// simulated alert about that check instead. Returns no report.
    Send(String, Option<(String, NoticeKind)>),
    /// Sends the contact (first field) a simulated warning about the check (second field). Returns
    /// no report.
    SendWarning(String, String),
    /// Sends a test message to a contact (first field) that is defined in an unsaved cluster.yaml
    /// (second field). Returns no report.
    SendUnsaved(String, String),
    /// Changes the incident record. The daemon fills in the author. Returns no report.
    Record(MonitorCommand),
    /// Writes the uptime history to disk, for a backup. Returns no report. The command knows this
    /// request as [`quorate_wire::backup::SAVE_UPTIME`].
    SaveUptime,
}

impl From<MonitorRequest> for Request {
    fn from(request: MonitorRequest) -> Self {
        Self::Monitor { request: serde_json::to_value(request).expect("requests always serialize") }
    }
}

impl MonitorRequest {
    /// Returns the permission that a remote operator needs for this request.
    pub fn permission(&self) -> Permission {
        match self {
            Self::Checks | Self::Check(_) | Self::Incidents(_) | Self::Uptimes(..) => {
                Permission::Read
            }
            Self::SaveUptime
            | Self::Probe(_, None)
            | Self::Send(..)
            | Self::SendWarning(..)
            | Self::Record(_) => Permission::Operate,
            // These requests need the admin permission, because a client that supplies its own
            // cluster.yaml can choose any target, command and secret file.
            Self::Probe(_, Some(_)) | Self::SendUnsaved(..) => Permission::Admin,
        }
    }

    /// Describes the request for the log. A cluster.yaml in the request is left out, because it may
    /// contain secrets.
    fn summary(&self) -> String {
        if let Self::Probe(check, _) = self {
            return format!("a probe of {}", quoted(check));
        }
        if let Self::SendUnsaved(contact, _) = self {
            return format!("a test of the unsaved contact {}", quoted(contact));
        }
        quoted(&format!("{{ask:monitor,request:{}}}", json::of(self).replace('"', "")))
    }
}

impl Monitor {
    /// Prepares `request` for the control server, which checks the permission and then runs the
    /// call.
    pub(super) fn call(self: Arc<Self>, request: MonitorRequest) -> ExtensionCall {
        ExtensionCall {
            permission: request.permission(),
            summary: request.summary(),
            run: Box::new(move |byline| answers(self.report(byline, request))),
        }
    }

    /// Executes `request`, and returns the report as JSON. Returns an empty string for requests
    /// that have no report. `byline` identifies the client.
    fn report(
        self: &Arc<Self>,
        byline: Option<Byline>,
        request: MonitorRequest,
    ) -> Result<String, CommandError> {
        // `view` is `None` if cluster.yaml has no monitoring settings. The reports are empty then.
        let view = self.view();
        let history = self.history();
        let view = view.as_ref();
        let master = || self.driver.status().master.map(|master| master.id.to_string());
        let author = byline.as_ref().map_or("an unknown user", Byline::author);

        Ok(match request {
            MonitorRequest::Checks => json::of(&match view {
                Some(view) => report::checks(self, view),
                None => ChecksReport { schema: SCHEMA, master: master(), ..Default::default() },
            }),
            MonitorRequest::Check(name) => {
                let report = view.and_then(|view| report::check(self, view, &name));
                json::of(&report.ok_or_else(|| no_such_check(view, &name))?)
            }
            MonitorRequest::Incidents(ended_max) => json::of(&match view {
                Some(view) => report::incidents(view, history, ended_max),
                None => IncidentsReport { schema: SCHEMA, master: master(), ..Default::default() },
            }),
            MonitorRequest::Uptimes(from, until) => json::of(&match view {
                Some(view) => report::uptimes(view, history, WallTime(from), WallTime(until)),
                None => {
                    let from = report::time(WallTime(from));
                    let until = report::time(WallTime(until));
                    UptimesReport { schema: SCHEMA, from, until, checks: Vec::new() }
                }
            }),
            MonitorRequest::SaveUptime => {
                history.save(self.now().wall).map_err(CommandError::Refused)?;
                String::new()
            }
            MonitorRequest::Probe(check, body) => {
                let probes = self.probe_reports(body.as_deref(), &check, author);
                let probes = probes.map_err(CommandError::Refused)?;
                json::of(&ProbesReport { schema: SCHEMA, check, probes })
            }
            MonitorRequest::Send(contact, rehearsal) => {
                let rehearsal = rehearsal.as_ref().map(|(check, kind)| {
                    let is_recovery = *kind == NoticeKind::Up;
                    let outcome = if is_recovery { ProbeOutcome::Up } else { ProbeOutcome::Down };
                    (check.as_str(), outcome)
                });
                self.try_contact(&contact, rehearsal).map_err(CommandError::Refused)?;
                String::new()
            }
            MonitorRequest::SendWarning(contact, check) => {
                let rehearsal = Some((check.as_str(), ProbeOutcome::Warning));
                self.try_contact(&contact, rehearsal).map_err(CommandError::Refused)?;
                String::new()
            }
            MonitorRequest::SendUnsaved(contact, body) => {
                self.try_unsaved_contact(&body, &contact, author).map_err(CommandError::Refused)?;
                String::new()
            }
            MonitorRequest::Record(MonitorCommand::AdoptOutage(_)) => {
                return Err(CommandError::Refused("only voters report a lost quorum".into()));
            }
            MonitorRequest::Record(command) => {
                // Reject an unknown check here, where the error message can suggest the configured
                // names.
                if let Some(current) = view
                    && !self.is_about_service(&command)
                    && let Err(CommandRefusal::NoSuchCheck(name)) =
                        command.validate(&current.settings.config)
                {
                    return Err(no_such_check(view, &name));
                }
                self.command(with_author(command, byline))?;
                String::new()
            }
        })
    }

    /// Probes `check` from all of its nodes, and returns the report on each result. If `body` is
    /// given, the check is taken from that text instead of the committed cluster.yaml.
    fn probe_reports(
        self: &Arc<Self>,
        body: Option<&str>,
        check: &str,
        author: &str,
    ) -> Result<Vec<ProbeReport>, String> {
        // Read the settings first, because the check may be removed while the probes run.
        let tested = self.settings_with(&self.body_to_test(body)?, check)?;

        let results = self.probe_now(body, check, author)?;
        Ok(report::on_demand_probes(self.view().as_ref(), &tested.config, check, &results))
    }
}

/// Converts the result of a request to the responses for the client: the parts of the report
/// followed by `Taken`, or a single error.
fn answers(report: Result<String, CommandError>) -> Vec<Response> {
    let report = match report {
        Ok(report) => report,
        Err(CommandError::Refused(message)) => return vec![refusal(&message)],
        Err(CommandError::Unavailable(message)) => {
            return vec![Response::Error(ErrorReport { message, retry: true, denied: false })];
        }
    };

    let mut rest = report.chars();
    let mut answers = Vec::new();
    while !rest.as_str().is_empty() {
        answers.push(Response::Part { json: rest.by_ref().take(PART_CHARS_MAX).collect() });
    }
    answers.push(Response::Taken);
    answers
}

/// Sets the author of `command` to the authenticated client, and overwrites any author that the
/// client sent.
fn with_author(mut command: MonitorCommand, byline: Option<Byline>) -> MonitorCommand {
    if let MonitorCommand::Acknowledge { by, .. }
    | MonitorCommand::Silence { by, .. }
    | MonitorCommand::SilenceGroup { by, .. } = &mut command
    {
        *by = byline.as_ref().map_or("unknown", Byline::author).to_owned();
    }
    command
}

fn no_such_check(view: Option<&MonitorView>, name: &str) -> CommandError {
    let known = review::check_names(view.map(|view| &*view.settings));
    CommandError::Refused(review::unknown_name("check", name, &known))
}
