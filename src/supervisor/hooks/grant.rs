//! The mastership under which hooks act, and how far its end has come.

use crate::protocol::types::Moment;
use crate::supervisor::hooks::messages::HookSpec;
use crate::supervisor::stop_schedule::StopSchedule;

/// One mastership, as the supervisor of hooks knows it.
pub(super) struct Grant {
    pub(super) schedule: StopSchedule,
    pub(super) until: Moment,
    pub(super) kill: Moment,
    pub(super) undo: Option<HookSpec>,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Hooks may run.
    Armed,
    /// What acted is killed and undone.
    Undoing,
    /// Everything is killed.
    Clearing,
}

impl Grant {
    /// Until when a hook may begin, if one may at `now`.
    pub(super) fn begins_until(&self, now: Moment) -> Option<Moment> {
        match self.stage {
            Stage::Armed => self.schedule.starts_until(now),
            Stage::Undoing => Some(self.kill).filter(|kill| !now.may_have_reached(*kill)),
            Stage::Clearing => None,
        }
    }
}
