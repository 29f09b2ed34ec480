//! Tests in which hostile peers, with or without a valid key, attack real daemons.
//!
//! Each test records a `Baseline`, and checks that mastership does not move, that memory use stays
//! low, and that no descriptors or threads leak. Each test also uses the daemon's log to verify
//! that the attack arrived.
//!
//! | file | attacker |
//! |---|---|
//! | `false_messages` | a member that lies while the others form a majority (F113-F121) |
//! | `uncounted_replies` | a member whose replies are needed but must not count (F114-F116, F122) |
//! | `replays` | a member that repeats messages that were once valid (F15, F16, F42, F87) |
//! | `unknown_keys` | clients without a key of the cluster (H01-H09, H22) |
//! | `broken_sessions` | clients that have a member's key but violate the protocol (H12-H28) |
//! | `newer_release` | a member that runs a later release (F80) |
//! | `servers` | a hostile server at a member's address (H04, H25, H30) |

mod baseline;
mod peer;
mod correct_replies;
mod session;
mod setup;

mod replays;
mod servers;
mod broken_sessions;
mod false_messages;
mod newer_release;
mod unknown_keys;
mod uncounted_replies;

pub(crate) use session::{Session, call, framed};
