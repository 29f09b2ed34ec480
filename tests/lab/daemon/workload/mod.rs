//! Programs under mastership.

mod missing_programs;
