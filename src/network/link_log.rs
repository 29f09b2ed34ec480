//! Chooses the log levels for the connections with one peer.
//!
//! A failure to connect is a warning only once it has lasted:
//!
//! | failure | tolerated for |
//! |---|---|
//! | no daemon answers, and none has since the link was created | `START_WITHIN` |
//! | no daemon answers, and the peer has disconnected cleanly | `RETURN_WITHIN` |
//! | the server presents a wrong key | not at all |
//! | any other, such as a peer that does not know our key yet | `SETTLE_WITHIN` |
//!
//! A daemon that stops in good order ends its outgoing sessions with a TLS `close_notify`. A daemon
//! that is killed cannot do that.

use log::Level;
use quorate_system::poll::Deadline;
use quorate_wire::control::LinkState;

use crate::link_condition::LinkCondition;
use crate::transient::{RETURN_WITHIN, SETTLE_WITHIN, START_WITHIN, info_if};

/// The recent history of the connections with one peer.
#[derive(Debug)]
pub(crate) struct LinkLog {
    /// Until when it is expected that no daemon answers at the peer's address.
    may_be_absent_until: Deadline,
    /// Until when an attempt may fail although a server answers. The first such failure since the
    /// last session sets it.
    may_reject_until: Option<Deadline>,
    /// Whether the peer has disconnected cleanly, and has not connected since.
    has_left: bool,
    /// The reason in the last warning since the last session.
    warned_of: Option<LinkCondition>,
    /// Whether the log shows the link as down.
    is_shown_as_down: bool,
}

impl LinkLog {
    pub(crate) fn new() -> Self {
        Self {
            may_be_absent_until: Deadline::after(START_WITHIN),
            may_reject_until: None,
            has_left: false,
            warned_of: None,
            is_shown_as_down: false,
        }
    }

    pub(crate) fn has_left(&self) -> bool {
        self.has_left
    }

    pub(crate) fn note_clean_close(&mut self) {
        self.has_left = true;
        self.may_be_absent_until = Deadline::after(RETURN_WITHIN);
    }

    /// Records that the peer has opened a session with this node, and returns the level for that.
    pub(crate) fn note_incoming(&mut self) -> Level {
        self.may_be_absent_until = Deadline::after(SETTLE_WITHIN);
        info_if(std::mem::take(&mut self.has_left))
    }

    /// Records that this node has opened a session with the peer, and returns the level for that.
    pub(crate) fn note_connected(&mut self) -> Level {
        self.may_reject_until = None;
        self.warned_of = None;
        info_if(std::mem::take(&mut self.is_shown_as_down))
    }

    /// Records that the outgoing session has ended, and returns the level for that.
    pub(crate) fn note_lost(&mut self, why: &LinkCondition) -> Level {
        if self.has_left {
            return Level::Debug;
        }

        self.may_be_absent_until = Deadline::after(SETTLE_WITHIN);
        self.is_shown_as_down = true;
        level_of_ending(why)
    }

    /// Records that a server has presented a wrong key, which no healthy peer does.
    pub(crate) fn note_wrong_key(&mut self) {
        self.may_reject_until = Some(Deadline::now());
    }

    /// Records a failed attempt to connect. Returns whether a warning about `why` is due.
    pub(crate) fn note_failure(&mut self, why: &LinkCondition) -> bool {
        let tolerated_until = if is_absence(why.state) {
            self.may_be_absent_until
        } else {
            *self.may_reject_until.get_or_insert_with(|| Deadline::after(SETTLE_WITHIN))
        };
        if !tolerated_until.has_passed() || self.warned_of.as_ref() == Some(why) {
            return false;
        }

        self.warned_of = Some(why.clone());
        self.is_shown_as_down = true;
        true
    }
}

/// Returns the level for a session that has ended without a `close_notify`. Nodes also close a
/// connection in order to reconnect, so that alone is no fault.
pub(crate) fn level_of_ending(why: &LinkCondition) -> Level {
    if why.state == LinkState::Closed { Level::Info } else { Level::Warn }
}

/// Returns whether `state` is what a daemon, machine or container causes while it is not running.
fn is_absence(state: LinkState) -> bool {
    matches!(
        state,
        LinkState::Refused | LinkState::Closed | LinkState::Unanswered | LinkState::Unresolved
    )
}
