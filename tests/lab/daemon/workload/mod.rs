//! Tests of programs that run only on the master.

mod missing_programs;
mod waiting_runs;
