//! What the cluster records and reports about a program of `quorate run --restart` that keeps
//! failing (R301).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The programs that keep failing, by name.
pub type FailingPrograms = BTreeMap<String, FailingProgram>;

/// The programs of `quorate run --restart` in the cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterPrograms {
    /// The names of the programs that a master usually runs.
    pub usual: Vec<String>,
    /// The usual programs whose `quorate run` is not connected to the master.
    pub missing: Vec<String>,
    pub failing: FailingPrograms,
}

/// A program of `quorate run --restart` that kept failing, and has not worked since.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FailingProgram {
    /// How far the attempts to run the program have come.
    pub state: ProgramState,
    /// The node on which the program has failed last.
    pub node: String,
    /// What went wrong there.
    pub reason: String,
}

/// How far the attempts to run a failing program have come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ProgramState {
    /// The program fails on the master, and no other node has been tried yet.
    Retrying,
    /// A new master is trying the program.
    Starting,
    /// The program has failed on the next master too, or no node has taken over.
    Down,
    /// The program gets no further try, because the master lacks its `quorate run`.
    Missing,
}

impl FailingProgram {
    pub fn description(&self) -> String {
        if self.state == ProgramState::Missing {
            return format!(
                "it kept failing on {}, and its quorate run is missing on the master",
                self.node
            );
        }
        format!("it keeps failing on {}: {}", self.node, self.reason)
    }

    pub fn advice(&self) -> String {
        if self.state == ProgramState::Missing {
            return "repair it, and start it on the master or run quorate transfer NODE; if it was \
                    removed, run quorate forget-programs on the master".to_owned();
        }
        format!("read the log of its quorate run on {}", self.node)
    }
}
