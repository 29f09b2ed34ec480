//! The thread `assessor`: shares the findings of this node whenever they change, and passes those of
//! the whole cluster on to the extensions (M25).

use std::time::Duration;

use crossbeam_channel::{bounded, never, select};
use quorate_config::assessment::{self, SelfReports};
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::findings::SelfReport;
use quorate_supervisor::child_limits;
use quorate_system::clock::pause;

use super::Control;
use crate::core::driver::Notice;

/// The interval of assessments while nothing happens.
const ASSESS_EVERY: Duration = Duration::from_secs(2);
/// The same on a node whose report is empty and has not changed, unless an extension watches the
/// cluster. The service runner is asked for a sign of life no more often than that anyway.
const IDLE_EVERY: Duration = Duration::from_secs(5);
/// The pause after an event, in which the events of one failover gather.
const SETTLE: Duration = Duration::from_millis(100);

impl Control {
    /// Runs the thread; never returns.
    pub(crate) fn run_assessor(&self) {
        // The election goes first.
        child_limits::restore_priority();
        let (on_event, events) = bounded(1);
        let (on_change, changes) = bounded(1);
        // One slot each: if it is full, the thread is about to wake anyway.
        self.driver.subscribe(move |notice| {
            if matches!(notice, Notice::Events | Notice::Committed(_)) {
                on_event.try_send(()).unwrap_or_default();
            } else if matches!(notice, Notice::Findings) {
                on_change.try_send(()).unwrap_or_default();
            }
        });
        let mut last = SelfReport::default();
        let never = never();
        loop {
            changes.try_recv().unwrap_or_default();
            let view = self.driver.view();
            let mut status = self.plain_status(&view);
            self.services.iter().for_each(|services| services.ping());
            self.examine_if_due(&status, !last.findings.is_empty());
            self.compare_clocks_if_due(&status);
            let own = self.self_report(&view, &status);
            let is_watched =
                status.votes() && self.extensions.iter().any(|it| it.watches_cluster());
            let is_idle = !is_watched && own == last && is_set_up(&status, &own);
            self.driver.network().into_iter().for_each(|network| network.share_findings(&own));
            last = own;
            if is_watched {
                let reports = self.self_reports(last.clone());
                assessment::assess(&mut status, &reports, &[]);
                self.extensions.iter().for_each(|it| it.observe_cluster(&status, &reports));
            }
            let (interval, changes) =
                if is_idle { (IDLE_EVERY, &changes) } else { (ASSESS_EVERY, &never) };
            select! {
                recv(events) -> _ => pause(SETTLE),
                recv(changes) -> _ => pause(SETTLE),
                default(interval) => {}
            }
            events.try_recv().unwrap_or_default();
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

/// Whether this node knows a master, hears all voters, and has nothing to report or to wait for.
fn is_set_up(status: &StatusReport, own: &SelfReport) -> bool {
    let awaits_hook =
        status.is_master(&status.node) && own.hooks_term.is_some_and(|term| term != status.term);
    status.master.is_some()
        && status.peers.iter().all(|peer| peer.heard || !peer.votes())
        && own.findings.is_empty()
        && !awaits_hook
}
