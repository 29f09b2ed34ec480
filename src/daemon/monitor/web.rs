//! What nodes ask each other about the web interface, over the links of monitoring.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::bounded;

use crate::daemon::monitor::requests::{ANSWER_LIMIT, failure_of};
use crate::daemon::monitor::service::Monitor;
use crate::system::poll::Deadline;
use crate::system::thread::{lock, spawn};
use crate::wire::codes::Code;
use crate::wire::findings::Effect;
use crate::wire::monitor_link::{LinkAnswer, LinkRequest};
use crate::wire::monitoring::ObstacleReport;
use crate::wire::web::{NodeWebReport, SIGN_OUT_RECORD, SessionName, SignOuts};

/// How long `quorate web status` waits for other nodes.
const REPORTS_WITHIN: Duration = Duration::from_secs(2);
/// Most nodes that it asks, each on a thread.
const REPORTS_MAX: usize = 64;

/// This node's web listener.
pub(crate) struct WebReporter {
    /// Whether cluster.yaml and node.yaml ask for it.
    pub(crate) is_wanted: bool,
    /// Returns its present state.
    pub(crate) report: Box<dyn Fn() -> NodeWebReport + Send>,
}

impl Monitor {
    /// Sets what this node reports about its web listener.
    pub(crate) fn set_web_reporter(&self, reporter: WebReporter) {
        *lock(&self.web) = Some(reporter);
    }

    pub(super) fn answer_web(&self) -> LinkAnswer {
        LinkAnswer::Web(lock(&self.web).as_ref().map(|it| (it.report)()).unwrap_or_default())
    }

    /// Why this node does not serve the web interface although it should.
    pub fn web_obstacle(&self) -> Option<ObstacleReport> {
        let why =
            lock(&self.web).as_ref().filter(|it| it.is_wanted).map(|it| (it.report)())?.reason?;
        let message = format!("{} does not serve the web interface: {why}", self.node);
        Some(ObstacleReport::new(Code::WebDown, Effect::None, message))
    }

    /// The reports of the members: this node, the other voters, then observers.
    pub fn web_reports(self: &Arc<Self>) -> Vec<NodeWebReport> {
        let config = self.driver.committed().config;
        let peers = config.members.voters().chain(config.members.all().filter(|it| !it.votes()));
        let peers = peers.filter(|it| it.id != *self.driver.name()).take(REPORTS_MAX - 1);
        let names = [&*self.node].into_iter().chain(peers.map(|it| it.id.as_str()));
        let silent = |name: &str| NodeWebReport {
            node: name.to_owned(),
            reason: Some("it is not responding".to_owned()),
            ..NodeWebReport::default()
        };
        let mut reports: Vec<_> = names.map(silent).collect();
        let (answers, answered) = bounded(reports.len());
        for (index, report) in reports.iter().enumerate() {
            let (monitor, answers, node) = (Arc::clone(self), answers.clone(), report.node.clone());
            let started = spawn("web-status", move || {
                let answer = monitor.ask(&node, (&LinkRequest::Web, &[]), REPORTS_WITHIN);
                // This fails only if the answer is too late.
                drop(answers.send((index, answer)));
            });
            if let Err(error) = started {
                log::warn!("cannot ask for the state of a web listener: {error}");
            }
        }
        drop(answers);
        let deadline = Deadline::after(REPORTS_WITHIN);
        while let Ok((index, answer)) = answered.recv_timeout(deadline.left()) {
            let report = &mut reports[index];
            match answer {
                Ok((LinkAnswer::Web(own), _)) => {
                    *report = NodeWebReport { node: report.node.clone(), ..own };
                }
                Ok(_) => report.reason = Some("its release has no web interface".to_owned()),
                Err(why) => report.reason = Some(why),
            }
        }
        reports
    }

    /// Has the master record that `session` has ended, and waits until this node knows of that.
    pub fn sign_out(&self, session: &SessionName) -> Result<(), String> {
        match self.ask_master(&LinkRequest::SignOut(session.clone()), ANSWER_LIMIT) {
            Ok((LinkAnswer::Recorded(position), _)) => {
                self.await_position(position, ANSWER_LIMIT);
                let is_known = self.driver.committed().position >= position;
                is_known.then_some(()).ok_or_else(|| "this node is behind the master".to_owned())
            }
            other => Err(failure_of(other)),
        }
    }

    pub(super) fn answer_sign_out(&self, session: &SessionName) -> LinkAnswer {
        let now_ms = self.now().wall.0;
        let outcome = self.driver.update_record(SIGN_OUT_RECORD, |record: Option<SignOuts>| {
            let mut record = record.unwrap_or_default();
            record.add(session, now_ms);
            Some(record)
        });
        match outcome {
            Ok(()) => LinkAnswer::Recorded(self.driver.committed().position),
            Err(error) => LinkAnswer::Unavailable(error.to_string()),
        }
    }
}
