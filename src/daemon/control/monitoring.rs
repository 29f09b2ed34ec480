//! Answers to requests about monitoring. A report is sent in parts, since 1,000 checks on nine
//! nodes do not fit into one frame.

use std::os::unix::net::UnixStream;

use super::{Control, refusal};
use crate::daemon::monitor::{CommandError, MonitorView, obstacles, report};
use crate::daemon::workload::connection::send;
use crate::monitor::command::{CommandRefusal, MonitorCommand};
use crate::protocol::durable::Byline;
use crate::protocol::time::WallTime;
use crate::settings::monitoring::review;
use crate::wire::codes::Code;
use crate::wire::control::{CONTROL_FRAME_MAX, ErrorReport, Response, SCHEMA, StatusReport};
use crate::wire::control_frame::ControlFrameError;
use crate::wire::json;
use crate::wire::monitoring::{
    ChecksReport, IncidentsReport, MonitorRequest, ObstacleReport, ProbesReport, UptimesReport,
};

/// Most characters in one part. Within a JSON string, one of a report takes at most four bytes.
const PART_CHARS_MAX: usize = CONTROL_FRAME_MAX / 8;

impl Control {
    pub(super) fn serve_monitoring(
        &self,
        stream: &UnixStream,
        byline: Option<Byline>,
        request: MonitorRequest,
    ) -> Result<(), ControlFrameError> {
        let report = match self.monitoring_report(byline, request) {
            Ok(report) => report,
            Err(CommandError::Refused(message)) => return send(stream, &refusal(&message)),
            Err(CommandError::Unavailable(message)) => {
                return send(
                    stream,
                    &Response::Error(ErrorReport { message, retry: true, denied: false }),
                );
            }
        };
        let mut rest = report.chars();
        while !rest.as_str().is_empty() {
            send(stream, &Response::Part { json: rest.by_ref().take(PART_CHARS_MAX).collect() })?;
        }
        send(stream, &Response::Taken)
    }

    /// `status` has the secret files that the other nodes lack.
    pub(super) fn monitoring_obstacles(&self, status: &StatusReport) -> Vec<ObstacleReport> {
        let Some(view) = self.monitor().view() else { return Vec::new() };
        let (document, context) = (self.driver.committed(), self.monitor().probe_context());
        let mut found = obstacles::of_cluster(&view);
        found.extend(obstacles::of_machine((&document.body, &view.settings), &view.node, &context));
        let of_peers = status.findings.iter().filter(|it| !it.is_on(&status.node));
        let secrets = of_peers.filter(|it| it.is(Code::SecretMissing));
        found.extend(
            secrets
                .map(|it| ObstacleReport::new(Code::SecretMissing, it.effect, it.message.clone())),
        );
        found
    }

    /// The report as JSON; empty if the request has none.
    fn monitoring_report(
        &self,
        byline: Option<Byline>,
        request: MonitorRequest,
    ) -> Result<String, CommandError> {
        let monitor = self.monitor();
        let (view, history) = (monitor.view(), monitor.history());
        let view = view.as_ref();
        let master = || self.plain_status().master.map(|master| master.id);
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
                Some(view) => report::uptimes(view, history, (WallTime(from), WallTime(until))),
                None => {
                    let [from, until] = [from, until].map(|ms| report::time(WallTime(ms)));
                    UptimesReport { schema: SCHEMA, from, until, checks: Vec::new() }
                }
            }),
            MonitorRequest::Probe(check, body) => {
                let author = byline.as_ref().map_or("an unknown user", Byline::author);
                let results = monitor.probe_now(body.as_deref(), &check, author);
                let results = results.map_err(CommandError::Refused)?;
                let probes = results.iter().map(|(node, it)| report::probe(node, it)).collect();
                json::of(&ProbesReport { schema: SCHEMA, check, probes })
            }
            MonitorRequest::Send(contact, rehearsal) => {
                let rehearsal = rehearsal.as_ref().map(|(check, kind)| (check.as_str(), *kind));
                monitor.try_contact(&contact, rehearsal).map_err(CommandError::Refused)?;
                String::new()
            }
            MonitorRequest::SendWarning(contact, check) => {
                monitor.rehearse_warning(&contact, &check).map_err(CommandError::Refused)?;
                String::new()
            }
            MonitorRequest::Record(MonitorCommand::AdoptOutage(_)) => {
                return Err(CommandError::Refused("only voters report a lost quorum".into()));
            }
            MonitorRequest::Record(command) => {
                let known = view.filter(|_| !monitor.is_about_service(&command));
                let verdict = known.map(|view| command.validate(&view.settings.config));
                if let Some(Err(CommandRefusal::NoSuchCheck(name))) = verdict {
                    return Err(no_such_check(view, &name));
                }
                monitor.command(with_author(command, byline))?;
                String::new()
            }
        })
    }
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
