//! Reports the runner's state to the daemon, asks for the lease, and ends the lease.
//!
//! The runner reports its cleanup state (`RunnerUndo`), and the daemon acknowledges that state by
//! echoing it in `Situation::undo`. The runner waits for this echo before it asks for the lease or
//! ends it, so that the daemon does not act on an outdated cleanup state. If the kill deadline
//! passes or the connection is lost, the runner ends the lease without the echo.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use core::time::Duration;

use super::{Exit, Machine};
use crate::data::types::Moment;
use crate::runner::cleanup::master_term;
use crate::runner::definition::Definition;
use crate::runner::effects::{DaemonOrder, Observations};
use crate::runner::lease::Lease;
use crate::runner::messages::{RunnerPhase, RunnerReport, RunnerUndo};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::service::{ServiceRun, StopGroup};

/// The time that is added to the `stop` timeouts when the runner tells the daemon how long a
/// planned stop may take. It leaves time to stop a step by force if its `stop` times out.
const GRACE_EXTRA: Duration = Duration::from_secs(5);

impl Machine {
    /// Sends the runner's state to the daemon, including whether anything is left to clean up. The
    /// runner also asks for the lease or ends it here, but first waits for the daemon to
    /// acknowledge that cleanup state.
    pub(super) fn update_daemon(&mut self, observed: &Observations, now: Moment, wall_ms: u64) {
        let undo = self.undo_to_report(observed);
        let is_acknowledged = self.session.is_none() || self.situation.undo == undo;

        // End the lease once the daemon knows the result of the cleanup, or at the kill deadline.
        if let Some(lease) = self.lease
            && self.may_end(lease, observed, now)
            && (is_acknowledged || now.may_have_reached(lease.limits.kill))
        {
            self.lease = None;
            self.order_daemon(DaemonOrder::EndLease { term: lease.term });
        }

        // The runner is ready for the lease once it has read the files, has tried every pending
        // `stop`, and knows the health of every service.
        let is_ready = is_acknowledged
            && self.exit.is_none()
            && self.files.loaded.is_some()
            && self.files.running.is_none()
            && self
                .services
                .values()
                .all(|service| service.cleanup.is_idle() && service.knows_health());
        let grace = self.stop_time().map(|stop| stop + GRACE_EXTRA);

        // Send each message only if the connected daemon has not already received the same content.
        let Some(session) = &mut self.session else { return };
        if is_ready && !session.has_announced_ready {
            session.has_announced_ready = true;
            self.effects.daemon.push(DaemonOrder::Hold);
        }
        if session.has_announced_ready && session.grace != Some(grace) {
            session.grace = Some(grace);
            self.effects.daemon.push(DaemonOrder::AnnounceGrace(grace));
        }

        let report = self.report(undo, wall_ms);
        if let Some(session) = &mut self.session
            && session.report.as_ref() != Some(&report)
        {
            session.report = Some(report.clone());
            self.effects.daemon.push(DaemonOrder::Report(report));
        }
    }

    /// Returns how long the groups of services may take to stop, one after the other (R297).
    /// Returns `None` if no service has steps or anything to wait for.
    fn stop_time(&self) -> Option<Duration> {
        let (first, later): (Vec<_>, Vec<_>) =
            self.services.values().partition(|it| it.stop_group() == StopGroup::WithoutAddress);

        let mut first_time = first.into_iter().filter_map(ServiceRun::stop_time).max();
        if !later.is_empty() {
            first_time = first_time.max(self.situation.program_wait_ms.map(Duration::from_millis));
        }
        let later_time = later.into_iter().filter_map(ServiceRun::stop_time).max();
        first_time.into_iter().chain(later_time).reduce(Duration::saturating_add)
    }

    /// Whether the runner may end its lease. It keeps the lease until every `stop` has been tried,
    /// or until the lease runs out (R139).
    fn may_end(&self, lease: Lease, observed: &Observations, now: Moment) -> bool {
        let should_end = lease.is_ending || self.exit == Some(Exit::Now);
        if !should_end || observed.has_addresses {
            return false;
        }

        let have_steps_ended = self.services.values().all(|it| it.master_sequence().is_none());
        let were_stops_tried = self.services.values().all(|it| it.cleanup.is_idle());
        let is_done = have_steps_ended && (were_stops_tried || lease.is_lost(now));
        is_done || !keeps(RunnerRule::LeaseUntilStopped)
    }

    /// Returns the cleanup state to report to the daemon.
    ///
    /// The daemon acknowledges a state by echoing it in `Situation::undo`. While the runner has a
    /// lease, it does not report `Done` until the daemon has echoed the previous state.
    ///
    /// For example, the runner reports `Done`, then `Pending`, and then finishes cleaning up. If it
    /// reported `Done` again at once, it could mistake a late echo of the first `Done` for an
    /// acknowledgement of the second.
    fn undo_to_report(&self, observed: &Observations) -> RunnerUndo {
        let undo = self.undo(observed);
        if undo != RunnerUndo::Done || self.lease.is_none() {
            return undo;
        }

        match self.session.as_ref().and_then(|session| session.report.as_ref()) {
            Some(last) if last.undo != self.situation.undo => last.undo,
            Some(_) | None => undo,
        }
    }

    /// Returns whether the services still have to clean up after a mastership, and for which term.
    /// The term is zero if it is unknown.
    fn undo(&self, observed: &Observations) -> RunnerUndo {
        let failed = self.services.values().flat_map(|service| service.cleanup.failed());
        if let Some(term) = master_term(failed.map(|(step, _)| step)) {
            return RunnerUndo::Failed(term);
        }

        // Any `stop` that has failed at this point belongs to a `backup` step. Report it, so that
        // an operator can confirm the cleanup, but not while this node has the lease. The term is
        // 0, because this node was not master when it ran the step.
        let has_failed_stop = self.services.values().any(|it| it.cleanup.failed().next().is_some());
        if has_failed_stop && self.lease.is_none() {
            return RunnerUndo::Failed(0);
        }

        // There is no failed `stop` to report. Report the cleanup as pending if a step or an
        // address from some master term may still be in place.
        let mut open_term = self.services.values().filter_map(ServiceRun::open_term).max();
        if observed.has_permanent_addresses {
            let term = self.lease.map_or(0, |lease| lease.term);
            open_term = open_term.max(Some(term));
        }
        match open_term {
            Some(term) => RunnerUndo::Pending(term),
            // Until the service files are read, the runner does not know which systemd units they
            // name, and one of those may be running. Report a pending cleanup, with 0 for the
            // unknown term (R134).
            None if !self.has_loaded() => RunnerUndo::Pending(0),
            None => RunnerUndo::Done,
        }
    }

    /// Builds the report for the daemon.
    fn report(&mut self, undo: RunnerUndo, wall_ms: u64) -> RunnerReport {
        let phase = if self.is_leaving() {
            RunnerPhase::Leaving
        } else if self.has_announced_ready() {
            RunnerPhase::Ready
        } else {
            RunnerPhase::Starting
        };

        let store_failure = self.files.store_failure.as_ref().map(|it| it.reason.as_str());
        // Check whether steps from this node's last term as master still have to be stopped.
        // `Pending` and `Failed` carry that term. The pattern `1..` skips term 0, which stands for
        // a cleanup that belongs to no known term.
        let is_cleaning_up = self.lease.is_none()
            && matches!(undo, RunnerUndo::Pending(1..) | RunnerUndo::Failed(1..));
        let obstacle = match phase {
            RunnerPhase::Leaving => Some("the service runner is stopping"),
            RunnerPhase::Starting => Some("the service runner is starting"),
            RunnerPhase::Ready if is_cleaning_up => {
                Some("a step of the last mastership is not stopped yet")
            }
            RunnerPhase::Ready => store_failure,
        };

        let mut definitions = self.services.values().filter_map(|it| it.definition.as_deref());
        let needs_cleanup = definitions.any(Definition::needs_cleanup);
        let with_position = self.services.iter().find(|(_, service)| service.has_position());
        let position = with_position.map(|(name, _)| name.clone());

        let services = self.services.iter_mut();
        RunnerReport {
            phase,
            services: services
                .map(|(name, service)| (name.clone(), service.report(store_failure, wall_ms)))
                .collect(),
            obstacle: obstacle.map(str::to_owned),
            undo,
            needs_cleanup,
            position,
            reloads: self.files.loaded,
            ping: self.situation.ping,
            ..RunnerReport::default()
        }
    }
}
