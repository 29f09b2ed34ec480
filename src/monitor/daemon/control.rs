//! Control requests about monitoring, and their answers. A report is sent in parts, since 1,000 checks on nine
//! nodes do not fit into one frame.

use std::sync::Arc;

use quorate_alerting::command::{CommandRefusal, MonitorCommand};
use quorate_alerting::observation::ProbeOutcome;
use quorate_alerting::record::NoticeKind;
use quorate_config::settings::operators::Permission;
use quorate_config::wire::codec::quoted;
use quorate_config::wire::control::{CONTROL_FRAME_MAX, ErrorReport, Request, Response, SCHEMA};
use quorate_config::wire::json;
use quorate_node::control::refusal;
use quorate_node::extension::ExtensionCall;
use quorate_protocol::durable::Byline;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::daemon::{CommandError, Monitor, MonitorView, report};
use crate::formats::{ChecksReport, IncidentsReport, ProbesReport, UptimesReport};
use crate::settings::review;

/// Most characters in one part. Within a JSON string, one of a report takes at most four bytes.
const PART_CHARS_MAX: usize = CONTROL_FRAME_MAX / 8;

/// What a local program asks about monitoring.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MonitorRequest {
    /// A `ChecksReport`.
    Checks,
    /// The `CheckDetailReport` of this check.
    Check(String),
    /// An `IncidentsReport` with at most this many ended incidents.
    Incidents(usize),
    /// The `UptimesReport` from one time to another, in milliseconds since 1970.
    Uptimes(u64, u64),
    /// The `ProbesReport` of a check: of this cluster.yaml, or else of the committed one.
    Probe(String, Option<String>),
    /// Send this contact a test message, or a rehearsal for a check. There is no report.
    Send(String, Option<(String, NoticeKind)>),
    /// Send this contact the rehearsal of a warning of this check. There is no report.
    SendWarning(String, String),
    /// Send a test message to this contact of this cluster.yaml. There is no report.
    SendUnsaved(String, String),
    /// Change the incident record. The daemon fills in who asks. There is no report.
    Record(MonitorCommand),
}

impl From<MonitorRequest> for Request {
    fn from(request: MonitorRequest) -> Self {
        Self::Monitor { request: serde_json::to_value(request).expect("requests always serialize") }
    }
}

impl MonitorRequest {
    /// The least permission that a remote operator needs.
    pub fn permission(&self) -> Permission {
        match self {
            Self::Checks | Self::Check(_) | Self::Incidents(_) | Self::Uptimes(..) => {
                Permission::Read
            }
            Self::Probe(_, None) | Self::Send(..) | Self::SendWarning(..) | Self::Record(_) => {
                Permission::Operate
            }
            // With a document of its own, a client chooses targets, commands and secrets.
            Self::Probe(_, Some(_)) | Self::SendUnsaved(..) => Permission::Admin,
        }
    }

    /// The request for the log. A document may contain secrets.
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
    pub(super) fn call(self: Arc<Self>, request: MonitorRequest) -> ExtensionCall {
        ExtensionCall {
            permission: request.permission(),
            summary: request.summary(),
            run: Box::new(move |byline| answers(self.report(byline, request))),
        }
    }

    /// The report as JSON; empty if the request has none.
    fn report(
        self: &Arc<Self>,
        byline: Option<Byline>,
        request: MonitorRequest,
    ) -> Result<String, CommandError> {
        let view = self.view();
        let history = self.history();
        let view = view.as_ref();
        let master = || self.driver.status().master.map(|master| master.id.to_string());
        let author = byline.as_ref().map_or("an unknown user", Byline::author);
        Ok(match request {
            MonitorRequest::Checks => json::of(&match view {
                Some(view) => report::checks(view, history),
                None => ChecksReport { schema: SCHEMA, master: master(), ..Default::default() },
            }),
            MonitorRequest::Check(name) => {
                let report = view.and_then(|view| report::check(view, history, &name));
                json::of(&report.ok_or_else(|| no_such_check(view, &name))?)
            }
            MonitorRequest::Incidents(ended_max) => json::of(&match view {
                Some(view) => report::incidents(view, history, ended_max),
                None => IncidentsReport { schema: SCHEMA, master: master(), ..Default::default() },
            }),
            MonitorRequest::Uptimes(from, until) => json::of(&match view {
                Some(view) => report::uptimes(view, history, WallTime(from), WallTime(until)),
                None => {
                    let [from, until] = [from, until].map(|ms| report::time(WallTime(ms)));
                    UptimesReport { schema: SCHEMA, from, until, checks: Vec::new() }
                }
            }),
            MonitorRequest::Probe(check, body) => {
                let results = self.probe_now(body.as_deref(), &check, author);
                let results = results.map_err(CommandError::Refused)?;
                let probes = results.iter().map(|(node, it)| report::probe(node, it)).collect();
                json::of(&ProbesReport { schema: SCHEMA, check, probes })
            }
            MonitorRequest::Send(contact, rehearsal) => {
                let rehearsal = rehearsal.as_ref().map(|(check, kind)| {
                    let is_end = *kind == NoticeKind::Up;
                    (check.as_str(), if is_end { ProbeOutcome::Up } else { ProbeOutcome::Down })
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
                if let Some(known) = view
                    && !self.is_about_service(&command)
                    && let Err(CommandRefusal::NoSuchCheck(name)) =
                        command.validate(&known.settings.config)
                {
                    return Err(no_such_check(view, &name));
                }
                self.command(with_author(command, byline))?;
                String::new()
            }
        })
    }
}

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

/// The author is the authenticated client, whatever it has sent.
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
