//! Detects that a master lacks data which it or its predecessor had, and reports that once (R306).
//!
//! A successor compares its position with the last master's when it begins to act. The module
//! `forks` finds the losses that show only when a node returns.
//!
//! A master's own position can fall too, as when its database restarts from a snapshot. That is no
//! loss yet, because a node with the newer data may still take over. The lost write is kept as
//! `MasterPosition::last_write` until this master continues with the older data.

use core::time::Duration;

use crate::data::effects::Event;
use crate::data::outlook::{GROWTH_MAX, KnownLoss};
use crate::data::types::{Moment, Term};
use crate::state::node_state::NodeState;

/// How long a master with a fallen position has to be fit before that counts as continuing with the
/// older data. A `health` probe that objects to that data has failed by then.
pub(super) const SETBACK_CONFIRMED_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct LossWatch {
    /// The last loss that this process has reported, and the term of the master that had it.
    reported: Option<(Term, KnownLoss)>,
    /// Since when this master has been fit with a position below its last write.
    fit_with_older_data_since: Option<Moment>,
}

impl NodeState {
    /// Returns what this node is known to lack, if it is the active master.
    pub(crate) fn own_loss(&self) -> Option<KnownLoss> {
        let (term, loss) = self.last_master.losses.reported?;
        (self.safety.activity.is_acting() && term == self.term()).then_some(loss)
    }

    /// Reports once what the master of this term lacks. Called before this node's position replaces
    /// the last known one.
    pub(super) fn watch_loss(&mut self, now: Moment) {
        let loss = if self.safety.activity.is_acting() {
            self.loss_at_takeover().or_else(|| self.take_confirmed_setback(now))
        } else {
            self.last_master.losses.fit_with_older_data_since = None;
            let master = self.follows(now).and_then(|master| self.peers.get(&master));
            master.and_then(|it| it.presence.outlook.as_ref()?.loss)
        };

        if let Some(loss) = loss {
            self.report_loss(loss);
        }
    }

    pub(super) fn report_loss(&mut self, loss: KnownLoss) {
        let report = (self.term(), loss);
        if self.last_master.losses.reported.replace(report) != Some(report) {
            self.event(Event::DataLost(loss));
        }
    }

    pub(super) fn loss_at_takeover(&self) -> Option<KnownLoss> {
        let last = self.last_master.known.as_ref().filter(|last| last.master != self.me)?;
        let own = self.credited(&self.me, self.fitness.freshness()?);
        let difference = last.written().saturating_sub(own);
        (difference > 0).then_some(KnownLoss(difference))
    }

    /// Returns how far this master's own position has fallen, once it continues from there.
    fn take_confirmed_setback(&mut self, now: Moment) -> Option<KnownLoss> {
        let fit_since = self.last_master.losses.fit_with_older_data_since.take();
        let known = self.last_master.known.as_mut().filter(|known| known.master == self.me)?;
        let lost = known.last_write.filter(|write| *write > known.value)?;
        let own = self.fitness.freshness()?;

        // A position that soon recovers may have been misread, or the data was still loading. A new
        // epoch, however, builds on the older data.
        let has_new_epoch = own > lost.saturating_add(GROWTH_MAX);
        if !has_new_epoch {
            if own >= lost || !self.fitness.is_fit() {
                return None;
            }
            let fit_since = fit_since.unwrap_or(now);
            if now.waited_since(fit_since) < SETBACK_CONFIRMED_AFTER {
                self.last_master.losses.fit_with_older_data_since = Some(fit_since);
                return None;
            }
        }

        known.last_write = None;
        Some(KnownLoss(lost - known.value))
    }
}
