//! Decides when a program that only the master may run is asked to terminate, and when it is
//! killed. This module reads no clock and sends no signals.

use core::time::Duration;

use quorate_protocol::types::Moment;

/// The action that the supervisor has to take next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StopAction {
    /// No action is needed.
    Idle,
    /// Ask all processes to terminate. This action is returned only once.
    Ask,
    /// Kill all processes, and repeat until none is left.
    Kill,
}

/// How far the termination of the program has progressed. The phases follow each other in this
/// order, but `Killing` can be entered from any phase.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// The termination has not begun, and the deadlines can still be extended.
    Running,
    /// The request to terminate is due, but has not been sent to the processes yet.
    Due,
    /// The processes have been asked to terminate, and may take until the kill deadline to do so.
    Asked,
    /// All processes are being killed.
    Killing,
}

/// The deadlines of one supervised program, and how far its termination has progressed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StopSchedule {
    phase: Phase,
    /// The time at which the program is asked to terminate.
    until: Moment,
    /// The time at which all remaining processes are killed.
    kill: Moment,
    /// The maximum time between the request to terminate and the kill.
    grace: Option<Duration>,
    /// The time at which `grace` expires. It is set when the termination begins.
    grace_end: Option<Moment>,
}

impl StopSchedule {
    /// Creates a schedule that asks the program to terminate at `until`. Remaining processes are
    /// killed at `kill`, or `grace` after the request to terminate, whichever comes first.
    pub(crate) fn new(until: Moment, kill: Moment, grace: Option<Duration>) -> Self {
        Self { phase: Phase::Running, until, kill, grace, grace_end: None }
    }

    /// Returns whether a process may be started at `now`. The deadline counts as passed as soon as
    /// either clock has reached it (R21).
    pub(crate) fn may_start(&self, now: Moment) -> bool {
        self.phase == Phase::Running && !now.may_have_reached(self.until)
    }

    /// Returns the deadline for starting a process, or `None` if none may be started at `now`.
    pub(crate) fn starts_until(&self, now: Moment) -> Option<Moment> {
        self.may_start(now).then_some(self.until)
    }

    /// Returns whether the program is still allowed to run. This becomes false when its termination
    /// begins.
    pub(crate) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    /// Sets new deadlines, which may be later or earlier. This has no effect once the termination
    /// has begun (R32).
    ///
    /// A slow supervisor might not read the new deadlines until the old ones have passed. Applying
    /// them is still safe: the daemon sent them in time, so this node has been master without
    /// interruption.
    pub(crate) fn extend(&mut self, until: Moment, kill: Moment) {
        if self.phase == Phase::Running {
            self.until = until;
            self.kill = kill;
        }
    }

    /// Begins the termination. Remaining processes are killed at `kill`, or at the previous kill
    /// deadline if that is earlier.
    pub(crate) fn stop(&mut self, now: Moment, kill: Moment) {
        self.kill = self.kill.earliest(kill);
        self.begin_termination(now);
    }

    /// Moves the time at which all processes are killed to `kill`, but not past the end of the
    /// grace period. This gives a terminating program more time when the lease has been renewed
    /// (R83). It has no effect once the killing has begun.
    pub(crate) fn postpone(&mut self, kill: Moment) {
        if matches!(self.phase, Phase::Due | Phase::Asked) {
            self.kill = self.grace_end.map_or(kill, |end| end.earliest(kill));
        }
    }

    /// Begins to terminate the program, without changing the time at which remaining processes are
    /// killed. This is used when the program's main process has exited, or when its deadlines
    /// cannot be extended any more.
    pub(crate) fn end(&mut self, now: Moment) {
        self.begin_termination(now);
    }

    /// Makes the supervisor kill all processes immediately, without first asking them to terminate.
    pub(crate) fn kill(&mut self) {
        self.phase = Phase::Killing;
    }

    /// Returns the action that the supervisor has to take at `now`.
    pub(crate) fn next_action(&mut self, now: Moment) -> StopAction {
        self.check_deadlines(now);
        match self.phase {
            Phase::Running | Phase::Asked => StopAction::Idle,
            Phase::Due => {
                self.phase = Phase::Asked;
                StopAction::Ask
            }
            Phase::Killing => StopAction::Kill,
        }
    }

    /// Returns the next deadline, at which `next_action` has to be called again.
    pub(crate) fn wake(&self) -> Moment {
        if self.phase == Phase::Running { self.until } else { self.kill }
    }

    /// Advances the phase if a deadline has passed. The kill deadline is checked first, because
    /// both deadlines may have passed while the machine was suspended.
    fn check_deadlines(&mut self, now: Moment) {
        if now.may_have_reached(self.kill) {
            self.phase = Phase::Killing;
        } else if now.may_have_reached(self.until) {
            self.begin_termination(now);
        }
    }

    /// Enters the `Due` phase and starts the grace period, unless the termination has already
    /// begun.
    fn begin_termination(&mut self, now: Moment) {
        if self.phase == Phase::Running {
            self.phase = Phase::Due;
            self.grace_end = self.grace.map(|grace| now.after(grace));
            // The kill deadline must not be later than `grace_end`. `postpone` enforces this limit
            // on any deadline that it gets, so call it with the unchanged one.
            self.postpone(self.kill);
        }
    }
}
