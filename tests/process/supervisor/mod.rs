//! `quorate run` and the containment of its programs.

pub(crate) mod run;
pub(crate) mod while_backup;
