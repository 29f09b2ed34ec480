//! The `assessor` thread, which periodically collects the findings (problems) of this node, and
//! shares them with the peers when they change. It also passes the findings of the whole cluster to
//! extensions such as the monitor (M25).

use std::time::Duration;

use crossbeam_channel::{bounded, never, select};
use quorate_assessment::SelfReports;
use quorate_network::transient::{START_WITHIN, Transient};
use quorate_supervisor::child_limits;
use quorate_system::clock::pause;
use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::SelfReport;

use super::Control;
use crate::core::driver::Notice;

/// The interval between assessments if no event triggers one earlier.
const ASSESS_EVERY: Duration = Duration::from_secs(2);
/// The interval between assessments on an idle node. A node is idle if it has no findings, its
/// report is unchanged, and none of its extensions watches the cluster.
///
/// The interval must not be longer, because the assessment also pings the process that runs the
/// services, and that ping is due every 5 seconds.
const IDLE_EVERY: Duration = Duration::from_secs(5);
/// The delay between an event and the assessment, so that the events of one failover are handled
/// together.
const SETTLE: Duration = Duration::from_millis(100);

impl Control {
    /// Runs the `assessor` thread. Never returns.
    pub(crate) fn run_assessor(&self) {
        // Drop this thread to normal CPU priority, so that the election thread, which has a higher
        // one, takes precedence.
        child_limits::restore_priority();

        // The driver wakes this thread through two channels. `events` is for election events and
        // commits, and `changes` for possible changes of this node's findings. If a channel is
        // full, a wake-up is already pending, so the new one can be dropped.
        let (on_event, events) = bounded(1);
        let (on_change, changes) = bounded(1);
        self.driver.subscribe(move |notice| {
            if matches!(notice, Notice::Events | Notice::Committed(_)) {
                on_event.try_send(()).unwrap_or_default();
            } else if matches!(notice, Notice::Findings) {
                on_change.try_send(()).unwrap_or_default();
            }
        });

        let mut last_report = SelfReport::default();
        let mut runner_fault = Transient::default();
        let never = never();
        loop {
            // Discard a pending wake-up, because this round is about to pick up the change that
            // caused it.
            changes.try_recv().unwrap_or_default();

            // Collect this node's findings.
            let view = self.driver.view();
            let mut status = self.plain_status(&view);
            if let Some(services) = &self.services {
                services.ping();
            }
            // This finding lasts until the daemon restarts, so it is no reason to assess the node
            // more often.
            let had_findings = last_report.findings.iter().any(|it| !it.is(Code::HttpPortTaken));
            self.examine_if_due(&status, had_findings);
            self.compare_clocks_if_due(&status);
            let own = self.self_report(&view, &status);

            log_lasting_runner_fault(&mut runner_fault, &own);
            if !status.quorum.ok {
                self.driver.log_lasting_lack_of_quorum();
            }

            let is_watched =
                status.votes() && self.extensions.iter().any(|it| it.watches_cluster());
            let is_idle = !is_watched && own == last_report && is_steady(&status, &own);

            // Send this node's findings to the peers, and the cluster's findings to the extensions.
            if let Some(network) = self.driver.network() {
                network.share_findings(&own);
            }
            last_report = own;
            if is_watched {
                let reports = self.self_reports(last_report.clone());
                quorate_assessment::assess(&mut status, &reports, &[]);
                self.extensions.iter().for_each(|it| it.observe_cluster(&status, &reports));
            }

            // Wait for the next assessment. An election event or a commit always ends the wait
            // early. A change of this node's findings ends it early only on an idle node, whose
            // interval is longer.
            let (interval, changes) =
                if is_idle { (IDLE_EVERY, &changes) } else { (ASSESS_EVERY, &never) };
            select! {
                recv(events) -> _ => pause(SETTLE),
                recv(changes) -> _ => pause(SETTLE),
                default(interval) => {}
            }
            // Discard the wake-up for any event that arrived during the `SETTLE` delay above. The
            // next assessment covers that event anyway.
            events.try_recv().unwrap_or_default();
        }
    }

    /// Returns the latest reports of all peers, together with this node's report `own`.
    pub(super) fn self_reports(&self, own: SelfReport) -> SelfReports {
        let peers = self.driver.network().map(|network| network.self_reports());
        let mut reports = peers.unwrap_or_default();
        reports.insert(self.driver.name().to_string(), own);
        reports
    }
}

/// Logs a warning if the service runner has been out of order for longer than a start takes.
fn log_lasting_runner_fault(fault: &mut Transient, own: &SelfReport) {
    match own.findings.iter().find(|finding| finding.code == Code::RunnerDown) {
        Some(finding) if fault.has_just_outlasted(START_WITHIN) => {
            log::warn!("{}", finding.message);
        }
        Some(_) => {}
        None => *fault = Transient::Absent,
    }
}

/// Returns whether this node is in a steady state: it knows a master, can reach all voters, has no
/// findings, and is not waiting for its `master` hook.
fn is_steady(status: &StatusReport, own: &SelfReport) -> bool {
    let awaits_hook =
        status.is_master(&status.node) && own.hooks_term.is_some_and(|term| term != status.term);
    status.master.is_some()
        && status.peers.iter().all(|peer| peer.heard || !peer.votes())
        && own.findings.is_empty()
        && !awaits_hook
}
