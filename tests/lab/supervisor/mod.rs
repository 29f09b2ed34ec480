//! Tests of `quorate run` and of the containment of its programs.

pub(crate) mod broken_supervisors;
pub(crate) mod containment;
pub(crate) mod descriptors;
pub(crate) mod hidden_programs;
pub(crate) mod many_programs;
pub(crate) mod pid_namespace;
pub(crate) mod prestart;
pub(crate) mod process_group;
pub(crate) mod run;
pub(crate) mod terminal;
pub(crate) mod unkillable;
pub(crate) mod without_cgroups;
