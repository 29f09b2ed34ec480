//! Computes the floor of a server's position: the least position that a successor must have (rule 5).
//!
//! A limit in bytes is not enough, because a quiet server may need days to write that many. So the
//! probe notes when it has seen each write, and the floor rises to the writes that have become old.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use quorate_protocol::outlook::RECIPE_LAG_LIMIT;
use quorate_wire::json;
use serde::{Deserialize, Serialize};

/// How long a replica may lack a write, and still be elected. The rest of the minute that redis.md
/// promises is for the interval of the probe, and for the report to the voters.
const WRITE_AGE_MAX_S: u64 = 45;
/// The primary pings its replicas through the stream, by default every 10 s (`replicationCron` in
/// replication.c). Every write is longer.
const PING_BYTES: u64 = 14;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct SeenWrite {
    /// The least position of a copy that has the write.
    position: u64,
    /// In seconds since the boot.
    at: u64,
}

/// The writes that the `position` probe has seen since the boot.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SeenWrites {
    /// The position at the last look.
    last: Option<u64>,
    /// The position of the latest write that is old.
    old: u64,
    /// The later writes, oldest first, and at most one for each second.
    young: VecDeque<SeenWrite>,
    /// The position of the latest write before the server has restarted, or so far.
    pub(crate) before_restart: Option<u64>,
}

impl SeenWrites {
    /// Applies `change` to the record in the file at `path`, which outlives the probes that share it.
    /// A new file, or one of another release, begins a new record.
    pub(super) fn update<T>(path: &Path, change: impl FnOnce(&mut Self) -> T) -> io::Result<T> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)?;
        file.lock()?;
        let old = io::read_to_string(&file)?;

        let mut writes = serde_json::from_str(&old).unwrap_or_default();
        let result = change(&mut writes);
        let new = json::of(&writes);
        if new != old {
            file.write_all_at(new.as_bytes(), 0)?;
            file.set_len(new.len() as u64)?;
        }
        Ok(result)
    }

    /// Records the server's `position` at `now`, and returns its floor.
    pub(crate) fn observe(&mut self, position: u64, now: u64) -> u64 {
        match self.last.replace(position).and_then(|last| position.checked_sub(last)) {
            Some(0 | PING_BYTES) => {}
            Some(_) => {
                self.young.retain(|write| write.at != now);
                // A ping may have followed the write. A replica that lacks the write itself is further behind.
                let position = position.saturating_sub(PING_BYTES);
                self.young.push_back(SeenWrite { position, at: now });
            }
            // At the first look, and after the position has fallen, the age of the data is unknown.
            None => {
                self.young.clear();
                self.old = position;
            }
        }

        while let Some(write) = self.young.front().filter(|it| now >= it.at + WRITE_AGE_MAX_S) {
            self.old = write.position;
            self.young.pop_front();
        }
        // Pings alone must not raise the floor, however many there are.
        position.saturating_sub(RECIPE_LAG_LIMIT).min(self.latest()).max(self.old)
    }

    /// Records that the server has not restarted since the latest write.
    pub(crate) fn note_no_restart(&mut self) {
        self.before_restart = Some(self.latest());
    }

    /// Returns the position of the latest write.
    pub(crate) fn latest(&self) -> u64 {
        self.young.back().map_or(self.old, |write| write.position)
    }
}
