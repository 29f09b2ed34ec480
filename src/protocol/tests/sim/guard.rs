//! Simulates the hook supervisor (`Guard`) of one machine, and its child processes. These children
//! are the programs that actually run while the node is master.
//!
//! The supervisor does not depend on the daemon. It knows the deadline of the last order that it
//! got, and stops the children as soon as either of the machine's two clocks reaches that deadline.
//! Behind a hung `quorate run`, it gets its orders late or never (see `hung_client`).
//!
//! The children pass through the following stages. `until`, `kill` and `limit` are the deadlines in
//! `Children`.
//!
//! | stage | entered on | ends at the latest at |
//! |---|---|---|
//! | `Working` | a `Start` order | `until` |
//! | `Told` | a `Stop` or `Drain` order, or the deadline `until` | `kill` |
//! | `Killed` | the death of the daemon, or the deadline `kill` | `limit` |

use core::time::Duration;

use super::random::Draw;
use crate::effects::{ActivityOrder, Input, StopLimit};
use crate::mutant::Rule;
use crate::tests::sim::clock::{Clocks, TrueTime};
use crate::tests::sim::missing::Missing;
use crate::timing::Timing;
use crate::types::{Moment, Term};
use crate::undo::{UndoReport, UndoState};

/// How quickly child processes exit when they are asked to stop, or are killed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum ExitSpeed {
    /// The children exit almost immediately.
    Meek,
    /// The children take a random part of the allowed time.
    Moody,
    /// The children exit at the last allowed moment.
    Stubborn,
}

/// Simulated hooks. They set up a resource that outlives their processes, and they take time to
/// clean it up.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Hooks {
    /// The shortest and the longest duration of the cleanup.
    pub(crate) takes: (Duration, Duration),
    /// The probability that the cleanup fails, in per cent.
    pub(crate) fails: u64,
    /// Whether the node has a `fence` hook.
    pub(crate) has_fence: bool,
}

/// How far the shutdown of the child processes has progressed.
#[derive(Clone, Copy, Hash, Debug)]
enum Stage {
    /// The children are running, and have not been asked to stop.
    Working,
    /// The children were asked to stop. They exit at `leaves`, unless they are killed first.
    Told { leaves: TrueTime },
    /// The children were killed, and will have exited at `gone`.
    Killed { gone: TrueTime },
}

/// The child processes that were started for one term as master.
#[derive(Clone, Copy, Hash, Debug)]
pub(crate) struct Children {
    /// The term in which the children were started.
    pub(crate) term: Term,
    /// Whether the supervisor has not got some order for these children in time.
    pub(crate) has_missed_order: bool,
    /// The deadline at which the children are asked to stop.
    until: Moment,
    /// The deadline at which the children are killed.
    kill: Moment,
    /// The deadline by which killed children must have exited. No child outlives it.
    limit: Moment,
    timing: Timing,
    stage: Stage,
}

/// The simulated hook supervisor of one machine.
#[derive(Clone, Debug)]
pub(crate) struct Guard {
    children: Option<Children>,
    hooks: Option<Hooks>,
    /// The term in which the hooks set up the resource, if this machine still holds it.
    holds: Option<Term>,
    exit_speed: ExitSpeed,
    /// The safeguard that is disabled in this run, if any.
    missing: Option<Missing>,
    /// A counter that increases whenever the timer is rescheduled, so that a stale timer event can
    /// be recognized.
    pub(crate) generation: u64,
}

impl Children {
    /// Returns two times. The first is when the children will exit, in true time, or `None` if they
    /// are not stopping. The second is the deadline of their current stage, on the machine's
    /// clocks.
    fn next_deadlines(&self) -> (Option<TrueTime>, Moment) {
        match self.stage {
            Stage::Working => (None, self.until),
            Stage::Told { leaves } => (Some(leaves), self.kill),
            Stage::Killed { gone } => (Some(gone), self.limit),
        }
    }
}

impl Guard {
    /// Returns a supervisor without children or hooks.
    pub(crate) fn new(exit_speed: ExitSpeed, missing: Option<Missing>) -> Self {
        Self { children: None, hooks: None, holds: None, exit_speed, missing, generation: 0 }
    }

    pub(crate) fn set_hooks(&mut self, hooks: Hooks) {
        self.hooks = Some(hooks);
    }

    /// Simulates the `master` hook, which sets up the resource. Does nothing unless there are hooks
    /// and the children are running.
    pub(crate) fn take_resource(&mut self) {
        if self.hooks.is_some()
            && let Some(term) = self.working()
        {
            self.holds = Some(term);
        }
    }

    /// Makes all further cleanups quick and successful. A cleanup that is in progress ends at
    /// `now`.
    pub(crate) fn repair_hooks(&mut self, now: TrueTime) {
        let Some(hooks) = &mut self.hooks else { return };
        hooks.takes = (Duration::ZERO, Duration::from_millis(1));
        hooks.fails = 0;
        if let Some(Children { stage: Stage::Told { leaves }, .. }) = &mut self.children {
            *leaves = now.min(*leaves);
        }
    }

    /// Returns the term in which the hooks set up their resource, if this machine still holds that
    /// resource. The resource can outlive all child processes.
    pub(crate) fn holds(&self) -> Option<Term> {
        self.holds
    }

    /// Returns two inputs for the protocol state machine: the result of the hooks' cleanup, and the
    /// time that a stop may take. Returns no inputs if there are no hooks.
    pub(crate) fn reports(&self) -> Vec<Input> {
        let Some(Hooks { takes: (_, longest_cleanup), has_fence, .. }) = self.hooks else {
            return Vec::new();
        };
        let state = self.holds.map_or(UndoState::Done, UndoState::Failed);
        vec![Input::Undo(UndoReport { state, has_fence }), Input::StopTime(longest_cleanup * 2)]
    }

    /// Sets how quickly the children exit from now on.
    pub(crate) fn set_exit_speed(&mut self, exit_speed: ExitSpeed) {
        self.exit_speed = exit_speed;
    }

    /// Returns the child processes, if any are alive.
    pub(crate) fn children(&self) -> Option<&Children> {
        self.children.as_ref()
    }

    /// Returns the term of the children if they are running and have not been asked to stop.
    pub(crate) fn working(&self) -> Option<Term> {
        self.children
            .filter(|children| matches!(children.stage, Stage::Working))
            .map(|children| children.term)
    }

    /// Sets the supervisor's next timer, which replaces all earlier ones. Returns when `look` has
    /// to be called next, and the number that identifies the new timer (`generation`). Returns
    /// `None` if no timer is needed.
    pub(crate) fn appointment(&mut self, clocks: &Clocks) -> Option<(TrueTime, u64)> {
        self.generation += 1;
        let (exit_time, deadline) = self.children?.next_deadlines();
        let at = exit_time.into_iter().chain(self.reaches(clocks, deadline)).min()?;
        Some((at, self.generation))
    }

    /// Returns the true time at which the supervisor considers `deadline` reached, or `None` if it
    /// never does.
    fn reaches(&self, clocks: &Clocks, deadline: Moment) -> Option<TrueTime> {
        match self.missing {
            Some(Missing::Guard) => None,
            // Normally the deadline is reached as soon as either clock shows it. A mutation test
            // switches that rule off, and then both clocks have to reach it.
            Some(Missing::Rule(Rule::LeaseByFasterClock)) => clocks.both_reach(deadline),
            _ => clocks.either_reaches(deadline),
        }
    }

    /// Returns whether the supervisor considers `deadline` reached at the true time `now`.
    fn has_reached(&self, now: TrueTime, clocks: &Clocks, deadline: Moment) -> bool {
        self.reaches(clocks, deadline).is_some_and(|reached| reached <= now)
    }

    /// Kills the children because the daemon has died. The supervisor notices that death when its
    /// pipe to the daemon closes.
    pub(crate) fn orphan(&mut self, now: TrueTime, draw: &mut Draw) {
        if self.missing != Some(Missing::Guard) {
            self.kill(now, draw);
        }
    }

    /// Records that an order for the present children has not reached the supervisor in time.
    pub(crate) fn note_missed_order(&mut self) {
        if let Some(children) = &mut self.children {
            children.has_missed_order = true;
        }
    }

    /// Executes an order of the daemon. `timing` is the committed timing, which sets how long the
    /// children may take to exit.
    pub(crate) fn execute(
        &mut self,
        order: ActivityOrder,
        timing: Timing,
        now: TrueTime,
        draw: &mut Draw,
    ) {
        match (order, self.children.as_mut()) {
            (ActivityOrder::Start { term, until, kill }, None) => {
                let limit = kill.after(timing.kill());
                let stage = Stage::Working;
                self.children = Some(Children {
                    term,
                    has_missed_order: false,
                    until,
                    kill,
                    limit,
                    timing,
                    stage,
                });
                self.take_resource();
            }
            (ActivityOrder::Extend { term, until, kill }, Some(children))
                if children.term == term && matches!(children.stage, Stage::Working) =>
            {
                children.until = until;
                children.kill = kill;
                children.limit = kill.after(timing.kill());
                children.timing = timing;
            }
            (ActivityOrder::Stop { term, kill }, Some(children)) if children.term == term => {
                children.kill = children.kill.earliest(kill);
                self.request_stop(now, draw);
            }
            // A `Drain` order replaces the deadline for killing the children, and may postpone it.
            // That is safe because the master keeps renewing its lease during such a planned stop.
            // A `Stop` order, in contrast, can only bring the deadline forward.
            (ActivityOrder::Drain { term, kill, limit }, Some(children))
                if children.term == term && !matches!(children.stage, Stage::Killed { .. }) =>
            {
                children.kill = match limit {
                    Some(StopLimit::All(limit)) => limit.earliest(kill),
                    Some(StopLimit::Jobs(_)) | None => kill,
                };
                children.limit = children.kill.after(timing.kill());
                self.request_stop(now, draw);
            }
            // All other orders are ignored. A stop is never reversed, and children that have exited
            // are not revived (R32).
            (
                ActivityOrder::Start { .. }
                | ActivityOrder::Extend { .. }
                | ActivityOrder::Drain { .. }
                | ActivityOrder::Stop { .. },
                _,
            ) => {}
        }
    }

    /// Asks running children to stop, and picks the time at which they will exit.
    fn request_stop(&mut self, now: TrueTime, draw: &mut Draw) {
        let exit_speed = self.exit_speed;
        if let Some(children) = self.children.as_mut()
            && matches!(children.stage, Stage::Working)
        {
            let timeout = children.timing.stop();
            let leaves = now.after(match self.hooks {
                Some(Hooks { takes: (least, most), .. }) => draw.between(least, most),
                None => exit_speed.takes(timeout, draw),
            });
            children.stage = Stage::Told { leaves };
        }
    }

    /// Kills the children, because the daemon has died or their time to stop has run out. They take
    /// a moment to exit.
    pub(crate) fn kill(&mut self, now: TrueTime, draw: &mut Draw) {
        let exit_speed = self.exit_speed;
        if let Some(children) = self.children.as_mut()
            && !matches!(children.stage, Stage::Killed { .. })
        {
            let gone = now.after(exit_speed.takes(children.timing.kill(), draw));
            children.stage = Stage::Killed { gone };
        }
    }

    /// Simulates a power loss, which ends the children and releases the resource at once. Returns
    /// the term of the children, if there were any.
    pub(crate) fn lose_power(&mut self) -> Option<Term> {
        self.generation += 1;
        self.holds = None;
        self.children.take().map(|children| children.term)
    }

    /// Stops or kills the children if a deadline has passed. The first call after they have exited
    /// returns their term, and all other calls return `None`.
    pub(crate) fn look(&mut self, now: TrueTime, clocks: &Clocks, draw: &mut Draw) -> Option<Term> {
        if self.has_reached(now, clocks, self.children?.until) {
            self.request_stop(now, draw);
        }
        if self.has_reached(now, clocks, self.children?.kill) {
            self.kill(now, draw);
        }

        let children = self.children?;
        let is_gone = match children.stage {
            Stage::Working => false,
            Stage::Told { leaves } => now >= leaves,
            Stage::Killed { gone } => now >= gone,
        };

        // The resource is released only if the children exited without being killed, and the
        // cleanup succeeded.
        let has_ended_itself = is_gone && matches!(children.stage, Stage::Told { .. });
        if self.hooks.is_some_and(|hooks| has_ended_itself && !draw.percent(hooks.fails)) {
            self.holds = None;
        }

        if !is_gone && !self.has_reached(now, clocks, children.limit) {
            return None;
        }
        self.children = None;
        Some(children.term)
    }
}

impl ExitSpeed {
    /// Returns how long the children take to exit if they are allowed `timeout`.
    fn takes(self, timeout: Duration, draw: &mut Draw) -> Duration {
        match self {
            Self::Meek => draw.between(Duration::ZERO, timeout.min(Duration::from_millis(2))),
            Self::Moody => draw.between(Duration::ZERO, timeout),
            Self::Stubborn => timeout,
        }
    }
}
