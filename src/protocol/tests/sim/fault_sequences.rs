//! Scripted sequences of faults. Each sequence targets one protocol rule that random faults rarely
//! exercise.
//!
//! The `mutants` module disables each rule in turn, and so shows that the simulator detects its
//! absence.

use super::faults::{Kind, Undo, both};
use super::world::World;

impl World {
    /// Cuts half of the followers off from the master, and soon afterwards restarts the other half.
    ///
    /// The restart makes those followers forget their promise to support the master. Just then, the
    /// cut-off followers start an election and ask them for their votes.
    pub(crate) fn forgetful_voter(&mut self) {
        let Some(master) = self.acting() else { return };
        let others = self.random_followers(master);
        let (restarted, cut_off) = others.split_at(others.len() / 2);

        let promise = self.promise();
        self.cut_for(links_between(master, cut_off), promise * 3);

        let wait = self.draw.between(promise / 2, promise * 3 / 2);
        for node in restarted {
            self.follow_up(wait, Kind::QuickRestart, *node);
        }
    }

    /// Cuts the master off from one half of the other nodes, and later from the other half. The
    /// first half is reconnected at about the time when the master stops.
    pub(crate) fn staggered_loss(&mut self) {
        let Some(master) = self.acting() else { return };
        let others = self.random_followers(master);
        let (first_half, second_half) = others.split_at(others.len() / 2);

        let promise = self.promise();
        let second_cut_after = self.draw.between(promise / 4, promise);
        let first_cut_lasts = second_cut_after + self.draw.between(promise / 2, promise);
        self.cut_for(links_between(master, first_half), first_cut_lasts);
        self.later(second_cut_after, Undo::CutFor(links_between(master, second_half), promise * 2));
    }

    /// Makes followers miss an edit.
    ///
    /// Usually, half of the followers are cut off during the edit, and the master then crashes. One
    /// time in three, all followers are cut off until the master has stepped down.
    pub(crate) fn missed_edit(&mut self) {
        let Some(master) = self.acting() else { return };
        let others = self.random_followers(master);

        if self.draw.one_in(3) {
            let links = links_between(master, &others);
            self.cut_for(links, self.promise() * 2);
            self.edit(master);
            return;
        }

        let cut_off_count = others.len().div_ceil(2);
        let links = links_between(master, &others[..cut_off_count]);
        let lasts = self.draw.between(self.promise() / 4, self.promise());
        self.cut_for(links, lasts);

        self.edit(master);
        self.follow_up(lasts / 2, Kind::Crash, master);
    }

    /// Leaves the master's supervisor with a deadline that only half of the followers support, and
    /// then takes the vote from those followers, one after another.
    ///
    /// The other half is cut off until the timing is shortened, so that it never gives promises
    /// that reach the deadline.
    pub(crate) fn outdated_deadline(&mut self) {
        let Some(master) = self.acting() else { return };
        let others = self.random_followers(master);
        let (cut_off, supporters) = others.split_at(others.len() / 2);

        let promise = self.promise();
        let mut at = promise;
        self.later(at, Undo::HangClientFor(master, promise));
        self.later(at, Undo::ShortenTiming(master));

        at += promise / 20;
        self.cut_for(links_between(master, cut_off), at);
        for &voter in supporters {
            at += self.draw.between(promise / 50, promise / 8);
            self.later(at, Undo::Demote { editor: master, voter });
        }
    }

    /// Returns all nodes except `master`, in random order.
    fn random_followers(&mut self, master: usize) -> Vec<usize> {
        let order = self.draw.shuffled(self.plan.size);
        order.into_iter().filter(|node| *node != master).collect()
    }
}

/// Returns both directions of the links between `master` and each of `nodes`.
fn links_between(master: usize, nodes: &[usize]) -> Vec<(usize, usize)> {
    nodes.iter().flat_map(|node| both(master, *node)).collect()
}
