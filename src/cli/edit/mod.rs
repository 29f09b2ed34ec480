//! Code shared by the commands that change cluster.yaml. It splits a change into steps, merges it
//! with concurrent edits, and proposes it to the master.

pub mod change;
pub mod current;
pub(crate) mod kept_overrides;
pub(crate) mod lock;
pub mod merge;
pub mod overrides;
pub mod plan;
pub mod propose;
pub mod rebase;
pub mod review;
pub(crate) mod readmission;
pub(crate) mod run_plan;
