//! Tests of hooks: when they run, what they receive, and how their outcomes are reported.

mod scheduler;
mod context;
mod outcome;
mod harness;
