//! Supervisors: start what runs under mastership, and make sure that all of it is dead before the
//! lease can end. A supervisor does not ask the daemon who is master; it only knows until when its
//! program may run. It uses `protocol`, `system` and `config`. Begin reading at [`run_supervisor`].
//!
//! ```text
//! quorate run (client) ── begin, extend, stop, kill ──────►  supervisor ── exec ──►  CMD
//!   asks the daemon    ◄── ended, failed; end of stream ───  stop_schedule: by its own clocks
//!   │                                                        │
//!   └ cleans up after a dead supervisor                      └ process_tree: TERM, then KILL
//!                                                              until no child is left
//! ```
//!
//! - A client that waits for mastership has a supervisor ready, which is already in a control group
//!   of its own. When mastership is granted, the supervisor checks the clocks, starts CMD in that
//!   group, and leaves the group.
//! - If the client dies, its connection to the supervisor ends, and the supervisor kills CMD. A
//!   stopped supervisor is continued by the client's death.
//! - If the supervisor dies, the kernel kills CMD. What CMD left behind is reparented to the
//!   client, which kills it.
//! - If the supervisor hangs, the client notices at the kill deadline, and kills it.
//! - If no message arrives, the supervisor ends CMD at the last deadline that it was given, by
//!   whichever of the two clocks is ahead (R21), also right after a suspend. If it is stopped, a
//!   timer resumes it for that.
//!
//! For hooks, the daemon takes the place of the client, and [`hooks`] that of the supervisor: it
//! runs hooks one after another instead of one CMD.
//!
//! What another service starts on CMD's behalf is out of reach: a container, a unit, a cron job.

mod base;
pub mod signals;
pub mod hooks;
pub(crate) mod stop_schedule;
mod inherited_fds;
pub mod child_limits;
pub mod resume_timer;
mod run_messages;
pub mod run_supervisor;
pub mod exec;
pub mod oom;
pub mod oneshot;
pub mod zombies;
pub mod handle;
pub mod kill_backoff;
pub mod process_tree;
pub mod channel;

pub use quorate_system::clock::{now, wall_seconds, wall_text};
pub use quorate_system::timer::{BootTimer, expiry_for};

#[cfg(test)]
extern crate self as quorate_supervisor;
#[cfg(test)]
mod tests;
