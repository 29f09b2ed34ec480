//! Changes of cluster.yaml, as several commands make them: plan, merge, propose.

pub mod change;
pub(crate) mod lock;
pub mod merge;
pub mod overrides;
pub mod plan;
pub mod propose;
pub mod rebase;
pub(crate) mod readmission;
pub(crate) mod run_plan;
