//! Tests of `quorate run`, and of how it stops all processes of its program.

pub(crate) mod run;
pub(crate) mod while_backup;
