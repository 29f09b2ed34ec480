//! What a hook receives, and which programs are never started as one.

mod scheduler;
mod context;
mod outcome;
mod harness;
