//! The supervisors, which start the programs that only the master may run, and make sure that all
//! their processes are dead before the master's lease can expire.
//!
//! A supervisor never asks the daemon which node is master. It only knows the deadline until which
//! its program (CMD) may run. Begin reading at [`run_supervisor`].
//!
//! ```text
//! quorate run (client) ── begin, extend, stop, kill ──────►  supervisor ── exec ──►  CMD
//!   asks the daemon    ◄── ended, failed; end of stream ───  stop_schedule: by its own clocks
//!   │                                                        │
//!   └ cleans up after a dead supervisor                      └ process_tree: TERM, then KILL
//!                                                              until no child is left
//! ```
//!
//! - While a client waits for its node to become master, it keeps a supervisor ready in a new
//!   control group. When the node becomes master, the supervisor checks the clocks, starts CMD in
//!   that group, and then leaves the group.
//! - If the client dies, its connection to the supervisor closes, and the supervisor kills CMD. The
//!   client's death also resumes a stopped supervisor.
//! - If the supervisor dies, the kernel kills CMD and the process group that CMD leads. CMD's other
//!   descendants are reparented to the client, which kills them.
//! - If the supervisor hangs, the client kills it at the kill deadline.
//! - If no message arrives, the supervisor terminates CMD at the last deadline that it was given.
//!   The deadline counts as reached when either the boot clock or the raw monotonic clock reaches
//!   it (R21), so this also works right after a suspend. A timer resumes a stopped supervisor at
//!   the deadline.
//!
//! Hooks work in the same way, with the daemon as the client and [`hooks`] as the supervisor. That
//! supervisor runs one hook after another instead of a single CMD.
//!
//! A supervisor cannot kill processes that another service starts on CMD's behalf, such as a
//! systemd unit or a cron job. It kills containers only if CMD is their [`proxy`].

mod base;
pub mod signals;
pub mod hooks;
pub(crate) mod stop_schedule;
mod inherited_fds;
pub mod child_limits;
pub mod resume_timer;
mod run_messages;
pub mod run_supervisor;
mod descendant_watch;
pub mod delegation_watch;
pub mod proxy;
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
