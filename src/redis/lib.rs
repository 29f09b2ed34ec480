//! The steps and probes of the recipe for Redis and Valkey (redis.md), which `quorate redis` runs.
//! Begin reading at `decide` in [`promotion`], a pure function that says which copy may be promoted.
//!
//! A primary overwrites its replicas, so a server with older data must not be promoted:
//!
//! 1. Every server starts as a replica of an address at which nothing listens. A replica without a
//!    link to its primary refuses to be copied (NOMASTERLINK), so the other servers keep their data.
//! 2. A server that has not had such a link since then is promoted only if no running server is, or
//!    may be, ahead. If it is empty, all other servers have to answer. Unless it is the last
//!    primary with all its writes, they get two minutes from its start, because they may have saved more.
//! 3. Each promotion raises the epoch, which is stored in a key and so is part of every copy. It is
//!    the high part of the position. The floor therefore excludes a copy of an earlier
//!    epoch, even while the later copy is switched off.
//! 4. The voters measure the lag from the position that the master has reported last. A server that
//!    has restarted, and may not be promoted, therefore reports none, unless only the newest copy
//!    could profit from a lower one.
//! 5. The floor of the position is at most 1 MiB below the latest write, and includes every write
//!    that is 45 s old. A replica below it is outdated.
//! 6. A dump that may have writes which the primary lacks is kept when a full copy replaces it.
//!
//! The key and the mark file outlive an upgrade, and nodes of the previous release compare their
//! positions with ours, so all three must keep their formats. The C files that the comments cite are
//! those of Redis.

pub mod recipe;
mod promotion;
pub mod dataset;
mod floor;
mod kept_dump;
pub mod client;
pub mod settings;
pub mod server_config;

#[cfg(test)]
mod tests;
