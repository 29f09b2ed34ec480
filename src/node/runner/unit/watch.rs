//! Notices from files alone that the state of a unit may have changed.
//!
//! The programs of an init decide whether a unit runs, but each question costs up to a dozen
//! processes. So their last answer stands for as long as the *traces* of the unit stay the same: the
//! files and processes from which these programs derive the answer.

use quorate_system::init::Init;

use super::{openrc, runit, systemd};

/// What one look at the traces of a unit has shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::runner) enum Look {
    /// They are the same as at the previous look.
    Unchanged,
    Changed,
    /// They do not determine the state of this unit, so the init has to be asked each time.
    Inconclusive,
}

/// The traces of one unit and its parts over time.
#[derive(Debug)]
pub(in crate::runner) struct UnitWatch {
    name: String,
    /// The unit and its parts; empty until the init has named them.
    family: Vec<String>,
    last: Option<Vec<String>>,
}

impl UnitWatch {
    pub(in crate::runner) fn new(name: String) -> Self {
        Self { name, family: Vec::new(), last: None }
    }

    pub(in crate::runner) fn name(&self) -> &str {
        &self.name
    }

    /// Reads the traces. The caller asks the init *afterwards*, so that no change falls between
    /// the answer and the traces that stand for it.
    pub(in crate::runner) fn look(&mut self) -> Look {
        let Some(init) = Init::running() else { return Look::Inconclusive };
        if !self.family.is_empty() {
            let traces = self.traces(init);
            if traces.is_none() {
                self.last = None;
                return Look::Inconclusive;
            }
            if traces == self.last {
                return Look::Unchanged;
            }
        }

        // The change may have added a part. If the init fails here, it also fails for the caller,
        // which reports that.
        self.family = family(init, &self.name).unwrap_or_default();
        self.last = if self.family.is_empty() { None } else { self.traces(init) };
        if self.last.is_some() { Look::Changed } else { Look::Inconclusive }
    }

    fn traces(&self, init: Init) -> Option<Vec<String>> {
        let of_member = match init {
            Init::Systemd => systemd::traces,
            Init::OpenRc => openrc::traces,
            Init::Runit => runit::traces,
        };
        self.family.iter().map(|member| of_member(member)).collect()
    }
}

fn family(init: Init, name: &str) -> Result<Vec<String>, String> {
    match init {
        Init::Systemd => systemd::family(name),
        Init::OpenRc => openrc::family(name),
        Init::Runit => Ok(vec![name.to_owned()]),
    }
}
