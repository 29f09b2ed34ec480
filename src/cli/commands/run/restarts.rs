//! Decides when a program is restarted, and when its node gives up mastership instead (F104).

use core::time::Duration;

use quorate_protocol::backoff::{Backoff, restart_pause};

/// A program that ends earlier than this after its start has failed quickly.
const QUICK: Duration = Duration::from_secs(10);
/// The number of quick failures in a row, in one mastership, after which the node gives up.
const QUICK_MAX: u32 = 5;
/// How long this node does not stand after it has given up mastership.
const AWAY: Backoff = Backoff::from_secs(60, 600);

/// What to do after the program has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum After {
    /// Restart it after this pause.
    Pause(Duration),
    /// Give up mastership, so that another node can try.
    GiveAway,
}

/// The restarts so far.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Restarts {
    quick: u32,
    deaths: u32,
    given_away: u32,
}

impl Restarts {
    /// A new mastership begins. A program that failed in the last one may work now.
    pub(super) fn begin(&mut self) {
        (self.quick, self.deaths) = (0, 0);
    }

    /// The program ended by itself after `lived`. `has_failed` if that counts as a failure.
    pub(super) fn ended(&mut self, lived: Duration, has_failed: bool) -> After {
        if lived >= QUICK {
            *self = Self::default();
            return After::Pause(restart_pause(1));
        }
        self.deaths = if has_failed { self.deaths + 1 } else { 0 };
        if self.deaths >= QUICK_MAX {
            self.begin();
            return After::GiveAway;
        }
        self.quick += 1;
        After::Pause(restart_pause(self.quick))
    }

    /// How long this node must not stand, now that it gives up mastership.
    pub(super) fn away(&mut self) -> Duration {
        let away = AWAY.pause(self.given_away);
        self.given_away += 1;
        away
    }
}
