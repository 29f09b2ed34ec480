//! The thread `assessor`: shares the findings of this node whenever they change, and passes those of
//! the whole cluster on to the extensions (M25).

use std::time::Duration;

use crossbeam_channel::bounded;
use quorate_config::assessment::{self, SelfReports};
use quorate_config::wire::findings::SelfReport;
use quorate_supervisor::child_limits;
use quorate_system::clock::pause;

use super::Control;
use crate::core::driver::Notice;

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
            if status.votes() && self.extensions.iter().any(|it| it.watches_cluster()) {
                let reports = self.self_reports(own);
                assessment::assess(&mut status, &reports, &[]);
                self.extensions.iter().for_each(|it| it.observe_cluster(&status, &reports));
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
