//! The thread `assessor`: shares the findings of this node whenever they change, and passes those of
//! the whole cluster on to the incidents (R191, M25).

use std::time::Duration;

use crossbeam_channel::bounded;

use super::Control;
use crate::assessment::{self, Causes, SelfReports};
use crate::daemon::core::driver::Notice;
use crate::monitor::findings::{FindingSample, FindingsSample};
use crate::monitor::record::Subject;
use crate::protocol::text::{REASON_BYTES_MAX, one_line};
use crate::supervisor::child_limits;
use crate::system::clock::pause;
use crate::wire::codes::Code;
use crate::wire::control::StatusReport;
use crate::wire::findings::{Effect, Finding, SelfReport};

/// The interval of assessments while nothing happens.
const ASSESS_EVERY: Duration = Duration::from_secs(2);
/// The pause after an event, in which the events of one failover gather.
const SETTLE: Duration = Duration::from_millis(100);

impl Control {
    /// Runs the thread; never returns.
    pub fn run_assessor(&self) {
        // The election goes first.
        child_limits::restore_priority();
        let (waker, wakeups) = bounded(1);
        self.driver.subscribe(move |notice| {
            if matches!(notice, Notice::Events | Notice::Committed(_)) {
                // One slot: if it is full, the thread is about to wake anyway.
                waker.try_send(()).unwrap_or_default();
            }
        });
        let mut had_findings = false;
        loop {
            let mut status = self.plain_status();
            self.services.iter().for_each(|services| services.ping());
            self.examine_if_due(&status, had_findings);
            let own = self.self_report(&status);
            had_findings = !own.findings.is_empty();
            self.driver.network().into_iter().for_each(|network| network.share_findings(&own));
            if status.votes() && self.monitor.watches_nodes() {
                let reports = self.self_reports(own);
                assessment::assess(&mut status, &reports, &[]);
                self.monitor.observe_findings(sample(&status, &reports));
            }
            if wakeups.recv_timeout(ASSESS_EVERY).is_ok() {
                pause(SETTLE);
                wakeups.try_recv().unwrap_or_default();
            }
        }
    }

    /// The report of this node, and those of its peers.
    pub(super) fn self_reports(&self, own: SelfReport) -> SelfReports {
        let peers = self.driver.network().map(|network| network.self_reports());
        let mut reports = peers.unwrap_or_default();
        reports.insert(self.driver.name().to_string(), own);
        reports
    }
}

/// The findings that can become incidents, and the voters whose findings are known (M25).
pub fn sample(status: &StatusReport, reports: &SelfReports) -> FindingsSample {
    let all = &status.findings;
    let causes = Causes::of(all);
    let voters = status.peers.iter().filter(|it| it.votes());
    let is_observer = |id: &String| status.peers.iter().any(|it| it.id == *id && !it.votes());
    // An older master would withdraw an incident whose subject it does not know.
    let is_upgraded =
        voters.clone().all(|it| it.said.shares_findings || it.said.protocol.is_none());
    let sample = |finding: &Finding| {
        let root = causes.root_of(finding);
        let mut family = causes.family(root).iter().copied();
        let is_lost = |it: &Finding| {
            it.node == finding.node && (it.is(Code::CannotVote) || it.is(Code::NodeSilent))
        };
        let subject = if root.id == finding.id && family.clone().any(is_lost) {
            // A voter that is only silent is judged with the times of reboots (M8).
            Subject::Node(finding.node.as_deref().filter(|_| !finding.is(Code::NodeSilent))?.into())
        } else if let Some(service) = &finding.service {
            // One service that fails on several nodes has one cause.
            Subject::Finding(format!("{} of {service}", finding.code).into())
        } else {
            Subject::Finding(finding.id.as_str().into())
        };
        let is_excused = status.has_maintenance()
            || finding.node.as_ref().is_some_and(|id| status.may_be_stopping(id))
            || status.overrides.iter().any(|it| it.node.is_some() && it.node == finding.node);
        let is_reported = matches!(subject, Subject::Node(_))
            || is_upgraded && !family.clone().any(has_own_incident);
        Some(FindingSample {
            subject,
            node: finding.node.as_deref().map(Into::into),
            reason: one_line(&causes.sentence(finding), REASON_BYTES_MAX).into(),
            is_cause: root.id == finding.id && is_reported && !is_excused,
            is_outage: family.any(|it| it.effect == Effect::Outage),
        })
    };
    let troubles = all.iter().filter(|it| it.is_trouble() && !it.node.iter().any(is_observer));
    let known = voters.clone().filter(|it| it.heard && reports.contains_key(&it.id));
    FindingsSample {
        findings: troubles.filter_map(sample).collect(),
        known: known.map(|it| &it.id).chain([&status.node]).map(|it| it.as_str().into()).collect(),
    }
}

/// Services, the quorum and contacts have incidents of their own, or none that could be delivered.
fn has_own_incident(finding: &Finding) -> bool {
    let codes = [Code::ServiceDown, Code::NoQuorum, Code::ContactBroken, Code::ContactUnreachable];
    codes.iter().any(|code| finding.is(*code))
}
