//! Decides when a program under mastership is asked to end and when it is killed. It reads no clock
//! and sends no signals.

use core::time::Duration;

use quorate_protocol::types::Moment;

/// What to do now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StopAction {
    /// Nothing.
    Idle,
    /// Ask all processes to end, once.
    Ask,
    /// Kill until nothing is left.
    Kill,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Running,
    /// The processes have to be asked to end.
    Due,
    Asked,
    Killing,
}

/// The schedule of one program under mastership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StopSchedule {
    phase: Phase,
    until: Moment,
    kill: Moment,
    grace: Option<Duration>,
    /// When `grace` ends, once stopping has begun.
    grace_end: Option<Moment>,
}

impl StopSchedule {
    /// The program may run until `until`; what is left is killed at `kill`, or `grace` after it was
    /// asked to end.
    pub(crate) fn new(until: Moment, kill: Moment, grace: Option<Duration>) -> Self {
        Self { phase: Phase::Running, until, kill, grace, grace_end: None }
    }

    /// Whether anything may be started at `now`: power that may have ended has ended (R21).
    pub(crate) fn may_start(&self, now: Moment) -> bool {
        self.phase == Phase::Running && !now.may_have_reached(self.until)
    }

    /// Until when something may be started, if anything may at `now`.
    pub(crate) fn starts_until(&self, now: Moment) -> Option<Moment> {
        self.may_start(now).then_some(self.until)
    }

    /// Whether the program may continue, as far as is known.
    pub(crate) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    /// Sets new deadlines, later or earlier. Stopping that has begun is not reversed (R32). An
    /// extension that arrives late counts if it is still valid: the daemon sends none once a
    /// deadline was reached, so it proves that mastership was not interrupted.
    pub(crate) fn extend(&mut self, until: Moment, kill: Moment) {
        if self.phase == Phase::Running {
            (self.until, self.kill) = (until, kill);
        }
    }

    /// The program has to end. What is left is killed at `kill`, but never later than known before.
    pub(crate) fn stop(&mut self, now: Moment, kill: Moment) {
        self.kill = self.kill.earliest(kill);
        self.begin_to_end(now);
    }

    /// Moves the kill deadline of a program that is ending while the lease is renewed (R83), within
    /// its grace. Killing that has begun goes on.
    pub(crate) fn postpone(&mut self, kill: Moment) {
        if matches!(self.phase, Phase::Due | Phase::Asked) {
            self.kill = self.grace_end.map_or(kill, |end| end.earliest(kill));
        }
    }

    /// The rest has to end: the main program has ended, or no more extensions can come.
    pub(crate) fn end(&mut self, now: Moment) {
        self.begin_to_end(now);
    }

    /// Everything is killed now.
    pub(crate) fn kill(&mut self) {
        self.phase = Phase::Killing;
    }

    /// What to do at `now`.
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

    /// When to call `next_action` again if nothing happens.
    pub(crate) fn wake(&self) -> Moment {
        if self.phase == Phase::Running { self.until } else { self.kill }
    }

    /// Acts on the clocks. The kill deadline is checked first, since the machine may have been
    /// suspended.
    fn check_deadlines(&mut self, now: Moment) {
        if now.may_have_reached(self.kill) {
            self.phase = Phase::Killing;
        } else if now.may_have_reached(self.until) {
            self.begin_to_end(now);
        }
    }

    fn begin_to_end(&mut self, now: Moment) {
        if self.phase == Phase::Running {
            self.phase = Phase::Due;
            self.grace_end = self.grace.map(|grace| now.after(grace));
            self.postpone(self.kill);
        }
    }
}
