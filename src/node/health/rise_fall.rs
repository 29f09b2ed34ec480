//! Decides from successive good and bad runs whether a node is healthy (R68): a number of good runs
//! in a row makes it healthy, a number of bad ones unhealthy.

pub(crate) use quorate_config::wire::words::Health;

/// Counts the runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RiseFall {
    rise: u32,
    fall: u32,
    health: Health,
    /// Successive runs that contradict `health`.
    against: u32,
}

impl RiseFall {
    /// Unknown at first; the first run decides alone.
    pub(crate) fn new(rise: u32, fall: u32) -> Self {
        Self { rise, fall, health: Health::Unknown, against: 0 }
    }

    /// The current health.
    pub(crate) fn health(&self) -> Health {
        self.health
    }

    /// How many successive runs contradict it, and how many would change it.
    pub(crate) fn against(&self) -> (u32, u32) {
        let need = match self.health {
            Health::Unknown => 1,
            Health::Healthy => self.fall,
            Health::Unhealthy => self.rise,
        };
        (self.against, need)
    }

    /// Counts one more run; returns the health if it changed.
    pub(crate) fn count(&mut self, is_good: bool) -> Option<Health> {
        let says = if is_good { Health::Healthy } else { Health::Unhealthy };
        if says == self.health {
            self.against = 0;
            return None;
        }
        let (against, need) = self.against();
        self.against = against.saturating_add(1);
        if self.against < need {
            return None;
        }
        (self.health, self.against) = (says, 0);
        Some(says)
    }
}
