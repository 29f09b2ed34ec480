//! Decides from consecutive results of the health command whether a node is healthy (R68).
//!
//! The node becomes healthy after `rise` successes in a row, and unhealthy after `fall` failures in
//! a row.

pub use quorate_wire::words::Health;

/// The current health, with a count of the consecutive results that contradict it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RiseFall {
    /// The number of successes in a row that make an unhealthy node healthy.
    rise: u32,
    /// The number of failures in a row that make a healthy node unhealthy.
    fall: u32,
    health: Health,
    /// The number of results in a row that contradict the current health, such as failures while
    /// the node counts as healthy.
    against: u32,
}

impl RiseFall {
    /// Creates a counter whose health is unknown. The first result alone decides the initial
    /// health.
    pub fn new(rise: u32, fall: u32) -> Self {
        Self { rise, fall, health: Health::Unknown, against: 0 }
    }

    pub fn health(&self) -> Health {
        self.health
    }

    /// Returns the number of consecutive results that contradict the current health, and the number
    /// that is needed to change it.
    pub fn contrary_streak(&self) -> (u32, u32) {
        let need = match self.health {
            Health::Unknown => 1,
            Health::Healthy => self.fall,
            Health::Unhealthy => self.rise,
        };
        (self.against, need)
    }

    /// Counts the result of one run. Returns the new health if it has changed.
    pub fn count(&mut self, is_good: bool) -> Option<Health> {
        let observed = if is_good { Health::Healthy } else { Health::Unhealthy };
        if observed == self.health {
            self.against = 0;
            return None;
        }

        let (against, need) = self.contrary_streak();
        self.against = against.saturating_add(1);
        if self.against < need {
            return None;
        }

        self.health = observed;
        self.against = 0;
        Some(observed)
    }
}
