//! Commands that change cluster.yaml.

pub(crate) mod apply;
pub(crate) mod editor;
pub(crate) mod invite;
pub(crate) mod lock;
pub mod merge;
pub(crate) mod node;
pub(crate) mod operators;
pub mod overrides;
pub mod plan;
pub(crate) mod rebase;
mod readmission;
pub(crate) mod run_plan;
