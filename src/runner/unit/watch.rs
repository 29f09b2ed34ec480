//! Detects that the state of a unit may have changed, without running any program.
//!
//! Only the init system's tools can say whether a unit is running, but each query starts up to a
//! dozen processes. The tools derive their answer from certain files and processes, the unit's
//! *traces*. As long as those stay the same, the last answer can be reused.

use quorate_system::init::Init;

use super::{openrc, runit, systemd};

/// The result of reading a unit's traces (the files and processes that determine its state).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TraceChange {
    /// The traces are the same as when they were last read.
    Unchanged,
    Changed,
    /// The unit's state files and processes do not show its state, so the init system must be
    /// queried every time.
    Inconclusive,
}

/// A unit, or one of its parts.
#[derive(Debug)]
pub(super) struct WatchedUnit {
    pub(super) name: String,
    /// Whether its program can change its state by a message to the init system.
    pub(super) can_notify: bool,
}

/// Watches the traces of one unit and its parts for changes.
#[derive(Debug)]
pub(crate) struct UnitWatch {
    name: String,
    /// The unit and its parts. The list is empty until the init system has been queried.
    family: Vec<WatchedUnit>,
    /// The traces of each unit in `family`, as they were last read. `None` if they have not been
    /// read yet, or were inconclusive.
    last: Option<Vec<String>>,
}

impl UnitWatch {
    pub(crate) fn new(name: String) -> Self {
        Self { name, family: Vec::new(), last: None }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Reads the unit's state files and processes, and compares them with the previous reading.
    ///
    /// Call this first, and query the init system afterwards. In the opposite order, a change
    /// between the two would be missed: the query would return the old state, but the changed files
    /// would become the baseline for later comparisons.
    pub(crate) fn compare_traces(&mut self) -> TraceChange {
        let Some(init) = Init::running() else { return TraceChange::Inconclusive };

        // Compare the traces (state files and processes) of the units in `family` with their last
        // reading.
        if !self.family.is_empty() {
            let traces = self.traces(init);
            if traces.is_none() {
                self.last = None;
                return TraceChange::Inconclusive;
            }
            if traces == self.last {
                return TraceChange::Unchanged;
            }
        }

        // Something has changed, and that may include which units start and stop together with this
        // one. Ask the init system for that list again. An error can be ignored here, because the
        // caller is about to query the init system too, and will report it.
        self.family = family(init, &self.name).unwrap_or_default();
        self.last = if self.family.is_empty() { None } else { self.traces(init) };
        if self.last.is_some() { TraceChange::Changed } else { TraceChange::Inconclusive }
    }

    /// Returns a fingerprint of the state files and processes of each unit in `family`. Returns
    /// `None` if they do not show the state of every unit.
    fn traces(&self, init: Init) -> Option<Vec<String>> {
        let member_traces = |member: &WatchedUnit| match init {
            Init::Systemd => systemd::traces(member),
            Init::OpenRc => openrc::traces(&member.name),
            Init::Runit => runit::traces(&member.name),
        };
        self.family.iter().map(member_traces).collect()
    }
}

fn family(init: Init, name: &str) -> Result<Vec<WatchedUnit>, String> {
    let names = match init {
        Init::Systemd => return systemd::family(name),
        Init::OpenRc => openrc::family(name)?,
        Init::Runit => vec![name.to_owned()],
    };
    Ok(names.into_iter().map(|name| WatchedUnit { name, can_notify: false }).collect())
}
