//! Tracks whether the service runner read each service definition at startup or during a reload
//! (R292).
//!
//! An operator requests a reload, so a change that a reload finds is deliberate. At startup, the
//! runner finds whatever is on the disk, which may be a restored backup or an unmounted directory.
//! The master therefore treats the two cases differently (see `order.rs`).
//!
//! The runner's reports do not say which case applies. The daemon infers it from three counters:
//!
//! | counter | meaning |
//! |---|---|
//! | `State::reloads` | how many reloads the daemon has requested |
//! | `RunnerReport::reloads` | how many had been requested when the runner last read the files |
//! | `Readings::finished_reloads` | the number of the last reload that was completed |
//!
//! Example: an operator requests the third reload. `State::reloads` becomes 3, while the other two
//! counters stay at 2. The reload is *pending* until a report with `reloads: Some(3)` arrives,
//! which raises `finished_reloads` to 3.

use std::collections::BTreeSet;

use quorate_wire::services::RunnerReport;

use super::State;

#[derive(Debug, Default)]
pub(super) struct Readings {
    /// The number of the last reload that a runner has completed. A reload is pending while this
    /// differs from `State::reloads`.
    finished_reloads: u64,
    /// The services whose current file was read at startup rather than during a reload.
    ///
    /// If a file that is read at startup is a version that the cluster has already replaced, it
    /// probably comes from a backup. `note_file` in `order.rs` must not mistake it for a new edit.
    pub(super) found_at_start: BTreeSet<String>,
    /// Whether the current runner has been asked to reload at least once.
    ///
    /// The flag decides what it means when no voter has a service's file any more. After a reload,
    /// the file counts as deleted on purpose, and `note_last_deletions` in `order.rs` marks the
    /// service as removed. Without a reload, the file's directory may just be unmounted.
    pub(super) is_reloaded: bool,
}

impl State {
    /// Stores the service runner's report `new`, updates `readings`, and returns the previous
    /// report.
    pub(super) fn replace_report(&mut self, new: &RunnerReport) -> Option<RunnerReport> {
        let old = self.last_report.replace(new.clone());

        // If a reload is pending, treat this report as its result. Compute this before updating
        // `finished_reloads` below, or the report that completes the reload would not count.
        let readings = &mut self.readings;
        let is_reload = readings.finished_reloads != self.reloads;
        // `is_reloaded` says whether the current runner has reloaded at least once. Set it on a
        // reload, and reset it on the first report of a new runner, for which `old` is `None`.
        if is_reload || old.is_none() {
            readings.is_reloaded = is_reload;
        }
        // The pending reload is finished once the runner's count of reloads equals the number that
        // the daemon has requested. `new.reloads` is `None` until the runner has read the files for
        // the first time.
        if new.reloads == Some(self.reloads) {
            readings.finished_reloads = self.reloads;
        }

        // Rebuild `found_at_start`, the services whose file was read at startup rather than during
        // a reload. A service with an unchanged file stays in or out of the set, as before. A
        // service with a new or changed file is in the set, unless this report is the result of a
        // reload.
        let mut found_at_start = BTreeSet::new();
        for (name, service) in &new.services {
            let before = old.as_ref().and_then(|it| it.services.get(name));
            let is_unchanged = before.is_some_and(|it| it.digest == service.digest);
            let is_from_start =
                if is_unchanged { readings.found_at_start.contains(name) } else { !is_reload };
            if is_from_start {
                found_at_start.insert(name.clone());
            }
        }
        readings.found_at_start = found_at_start;
        old
    }
}
