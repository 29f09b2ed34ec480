//! Decides when a service stops in a planned end of mastership (R297), and notices a planned stop
//! that takes too long (R298).
//!
//! No other node can take over an address until everything on this master has stopped. Services
//! with an address therefore keep serving their clients while a slow worker finishes its tasks.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use core::time::Duration;

use super::ServiceRun;
use crate::data::types::Moment;
use crate::runner::definition::Role;
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::round::Round;
use crate::runner::sequence::Sequence;

/// How long a stop that took too long stays in the reports. After a handover, the next master needs
/// this time to open the incident.
const OVERRUN_REPORTED_FOR: Duration = Duration::from_secs(10);
/// How long a stopped service may wait for the others before that is an outage. This is the default
/// `stop` time.
const WAIT_MAX: Duration = Duration::from_secs(90);

/// The groups in which the services stop, in order. The services of one group stop side by side.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::runner) enum StopGroup {
    /// Services without an address, and the programs of `quorate run`.
    WithoutAddress,
    AddressAndSteps,
    /// Services with an address and no steps. They need no time to stop.
    OnlyAddress,
}

/// A planned stop that did not finish within the service's `stop` time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Overrun {
    pub(super) allowed: Duration,
    pub(super) reported_until: Moment,
}

impl ServiceRun {
    pub(in crate::runner) fn stop_group(&self) -> StopGroup {
        let with_address = self.definition.as_ref().filter(|it| !it.addresses.is_empty());
        match with_address {
            None => StopGroup::WithoutAddress,
            Some(definition) if definition.run.is_empty() => StopGroup::OnlyAddress,
            Some(_) => StopGroup::AddressAndSteps,
        }
    }

    /// Whether the service needs another master, or did when mastership began to end.
    pub(in crate::runner) fn is_failing(&self) -> bool {
        self.is_down() || self.keeps_failing || self.has_failed_before_stop
    }

    /// Whether later groups have to wait for this service. They do not wait beyond its `stop` time,
    /// because they would lose their own.
    pub(in crate::runner) fn delays_later_groups(&self, now: Moment) -> bool {
        self.master_sequence().is_some_and(|it| it.has_runs() && !it.is_stop_overdue(now))
    }

    /// Whether `sequence` keeps running although mastership is ending, because an earlier group is
    /// still stopping. A service that does not work has no clients to serve, and does not wait.
    pub(super) fn may_await_turn(&self, sequence: &Sequence, round: &Round<'_>) -> bool {
        let is_sound = sequence.is_started()
            && self.failure_of(sequence).is_none()
            && self.obstacle().is_none()
            && self.observed.refusal.is_none()
            && !self.is_failing();

        sequence.context.role == Role::Master
            && round.stopping_group.is_some_and(|group| group < self.stop_group())
            && !self.is_stopped
            && is_sound
            && keeps(RunnerRule::AddressesStopLast)
    }

    /// Whether the master's steps keep running only because it is not their turn to stop.
    pub(super) fn awaits_turn(&self) -> bool {
        !self.is_master() && self.master_sequence().is_some_and(|it| !it.is_stopping())
    }

    /// Times the wait of a service that has stopped, while mastership has yet to end (R298).
    pub(super) fn time_wait(&mut self, round: &Round<'_>) {
        // The wait is an outage only for a service that provides something on the master. A service
        // with only `health` or `backup` does not.
        let is_missed = self
            .definition
            .as_ref()
            .is_some_and(|it| !it.run.is_empty() || !it.addresses.is_empty() || it.is_permanent);
        if is_missed && round.is_mastership_ending() && self.master_sequence().is_none() {
            self.wait_limit.get_or_insert(round.now.after(WAIT_MAX));
        } else {
            self.wait_limit = None;
        }
        self.has_waited_too_long = self.wait_limit.is_some_and(|at| round.now.may_have_reached(at));
    }

    /// Records that the master's steps in `sequence` have used up the service's `stop` time.
    pub(super) fn note_overrun(&mut self, sequence: &Sequence, now: Moment) {
        if sequence.context.role == Role::Master {
            let allowed = sequence.stop_time;
            self.overrun =
                Some(Overrun { allowed, reported_until: now.after(OVERRUN_REPORTED_FOR) });
        }
    }
}
