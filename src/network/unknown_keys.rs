//! Delays the warning about a connection that was refused for an unknown key.
//!
//! A new member may connect before this node has the revision of cluster.yaml that lists its key.
//! The connection is refused at once, but that is logged only if the key stays unknown.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Mutex;

use quorate_protocol::types::Pin;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

use crate::transient::SETTLE_WITHIN;

const WAITING_MAX: usize = 64;

/// A connection that was refused because the client's key is not in cluster.yaml.
#[derive(Debug)]
pub(crate) struct RefusedKey {
    pub(crate) source: SocketAddr,
    pub(crate) pin: Pin,
    pub(crate) why: String,
}

/// The refusals that wait to be logged, oldest first, each with the time at which it is due.
#[derive(Debug, Default)]
pub(crate) struct UnknownKeys(Mutex<VecDeque<(Deadline, RefusedKey)>>);

impl UnknownKeys {
    /// Keeps `refused` until it is due. Returns it if too many refusals are waiting.
    pub(crate) fn keep(&self, refused: RefusedKey) -> Result<(), RefusedKey> {
        let mut waiting = lock(&self.0);
        if waiting.len() == WAITING_MAX {
            return Err(refused);
        }

        waiting.push_back((Deadline::after(SETTLE_WITHIN), refused));
        Ok(())
    }

    pub(crate) fn next_due(&self) -> Option<Deadline> {
        lock(&self.0).front().map(|(due, _)| *due)
    }

    /// Removes and returns the oldest refusal, if it is due.
    pub(crate) fn take_due(&self) -> Option<RefusedKey> {
        let mut waiting = lock(&self.0);
        if !waiting.front()?.0.has_passed() {
            return None;
        }
        waiting.pop_front().map(|(_, refused)| refused)
    }
}
