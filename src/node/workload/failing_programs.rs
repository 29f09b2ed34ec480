//! Follows a program of `quorate run --restart` that keeps failing, from master to master (R301).
//!
//! ```text
//!            fails                  new master                fails again
//! (works) ──────────► Retrying ───────────────► Starting ───────────────────► Down
//!                        │                          ▲────── new master ────────┘ ▲
//!                        └──────────────── no node takes over ───────────────────┘
//! ```
//!
//! A program that works is forgotten, in any state. The states are replicated, because a deploy
//! restarts the daemons and their clients.

use quorate_protocol::text::{REASON_BYTES_MAX, one_line};
use quorate_protocol::types::Term;
use quorate_wire::programs::{FailingProgram, FailingPrograms, ProgramState};
use quorate_wire::run_session::ProgramHealth;
use serde::{Deserialize, Serialize};

/// The failing programs, as part of the replicated record of programs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FailureRecord {
    /// The term of the master that wrote `programs`. It is zero if there are none, so that an
    /// election alone causes no commit.
    pub(crate) term: u64,
    pub(crate) programs: FailingPrograms,
}

/// What the master knows about its own programs.
pub(crate) struct MasterPrograms<'a> {
    pub(crate) node: &'a str,
    pub(crate) term: Term,
    /// The name and health of each connected program. Several programs can have the same name.
    pub(crate) connected: &'a [(String, ProgramHealth)],
    /// The usual programs that are not connected.
    pub(crate) absent: &'a [String],
}

impl FailureRecord {
    pub(super) fn is_empty(&self) -> bool {
        self.programs.is_empty()
    }

    /// Returns the record that `master` should commit.
    pub(crate) fn next(&self, master: &MasterPrograms<'_>) -> Self {
        let mut programs = self.programs.clone();
        programs.retain(|name, _| !master.shows_recovery_of(name));
        if self.term != master.term.0 {
            for program in programs.values_mut() {
                program.state = ProgramState::Starting;
            }
        }

        for (name, health) in master.connected {
            let known = programs.get(name).map(|it| it.state);
            let is_first_master = known.is_none_or(|it| it == ProgramState::Retrying);
            let (state, reason) = match health {
                ProgramHealth::Starting | ProgramHealth::Working => continue,
                ProgramHealth::Failing(why) if is_first_master => (ProgramState::Retrying, why),
                ProgramHealth::Failing(why) | ProgramHealth::Down(why) => (ProgramState::Down, why),
            };
            let reason = one_line(reason, REASON_BYTES_MAX);
            programs
                .insert(name.clone(), FailingProgram { state, node: master.node.into(), reason });
        }

        let term = if programs.is_empty() { 0 } else { master.term.0 };
        Self { term, programs }
    }
}

impl MasterPrograms<'_> {
    /// Returns whether the program `name` is known to work. If no program has that name, a deploy
    /// may have renamed it, so all programs have to work.
    fn shows_recovery_of(&self, name: &String) -> bool {
        let is_renamed = self.connected.iter().all(|(other, _)| other != name);
        let is_absent =
            if is_renamed { !self.absent.is_empty() } else { self.absent.contains(name) };

        let mut candidates = self.connected.iter().filter(|(other, _)| is_renamed || other == name);
        !is_absent && candidates.all(|(_, health)| *health == ProgramHealth::Working)
    }
}
