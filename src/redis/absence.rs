//! Decides when the primary makes an absent replica outdated (rule 5).
//!
//! The lag limit counts bytes, and a quiet server may need days to write that many. So the primary
//! adds filler to its replication stream once a write has gone unconfirmed for most of a minute. The
//! replicas that have a link receive the filler, and stay current.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use quorate_wire::json;
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

/// The `max_lag_on_failover` of redis.md.
pub(super) const LAG_LIMIT: usize = 1 << 20;
/// How long a replica may lack a write before it is made outdated. The rest of the minute is for
/// noticing a silent link, for the interval of `audit`, and for the report of the new position.
const ARREARS_MAX_S: u64 = 45;
/// A replica confirms its offset every second (`replicationCron` in replication.c). It is absent if
/// it has not done so for longer than this, although its connection may still be open.
pub(super) const SILENCE_MAX_S: u64 = 5;
/// The primary pings its replicas through the stream, by default every 10 s. Every write is longer.
const PING_BYTES: u64 = 14;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReplicaLinks {
    /// How many links have begun since the server's start. This reveals a replica that has returned
    /// and left again between two looks.
    pub(crate) begun: u64,
    pub(crate) open: usize,
    /// The open links whose replica has its copy, and keeps confirming the stream.
    pub(crate) live: usize,
}

/// The state of the primary's replication stream, from one reply to INFO.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Stream {
    pub(crate) offset: u64,
    /// The offset that every live link has confirmed.
    pub(crate) confirmed: u64,
    pub(crate) links: ReplicaLinks,
}

/// The oldest write that a replica may lack, although it could still be elected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Arrears {
    offset: u64,
    /// In seconds since the boot.
    since: u64,
}

/// What the probes have learned about the primary's replicas since its promotion.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AbsenceWatch {
    last: Stream,
    /// The primary's offset when a probe last found a new write.
    written: u64,
    /// The offset that all replicas are known to have.
    confirmed: u64,
    /// The primary's offset when a replica last connected or left. A replica that has left has no
    /// later write.
    offset_at_change: u64,
    /// The most live links that were seen. A replica outside the cluster must not stand in for a
    /// missing one.
    live_max: usize,
    arrears: Option<Arrears>,
}

impl AbsenceWatch {
    /// Applies `change` to the watch in the file at `path`, which two probes share. A new file, or
    /// one of another release, begins a new watch.
    pub(super) fn update<T>(path: &Path, change: impl FnOnce(&mut Self) -> T) -> io::Result<T> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)?;
        flock(&file, FlockOperation::LockExclusive)?;
        let old = io::read_to_string(&file)?;

        let mut watch = serde_json::from_str(&old).unwrap_or_default();
        let result = change(&mut watch);
        let new = json::of(&watch);
        if new != old {
            file.write_all_at(new.as_bytes(), 0)?;
            file.set_len(new.len() as u64)?;
        }
        Ok(result)
    }

    /// Records the state of a primary that should have this many `replicas`. Returns whether it is
    /// time to add filler to the stream, which makes the absent replicas outdated.
    pub(crate) fn observe(&mut self, stream: Stream, replicas: usize, now: u64) -> bool {
        if !matches!(stream.offset.wrapping_sub(self.last.offset), 0 | PING_BYTES) {
            self.written = stream.offset;
        }
        if stream.links != self.last.links {
            self.offset_at_change = stream.offset;
        }
        self.live_max = self.live_max.max(stream.links.live);
        if stream.links.live >= self.live_max.max(replicas) {
            self.confirmed = stream.confirmed;
        }
        self.last = stream;

        let least_lag = stream.offset.saturating_sub(self.offset_at_change.max(self.confirmed));
        let is_outdated = least_lag > LAG_LIMIT as u64;
        self.arrears.take_if(|it| is_outdated || it.offset <= self.confirmed);
        if !is_outdated && self.confirmed < self.written {
            self.arrears.get_or_insert(Arrears { offset: self.written, since: now });
        }
        self.arrears.is_some_and(|it| now >= it.since + ARREARS_MAX_S)
    }
}
