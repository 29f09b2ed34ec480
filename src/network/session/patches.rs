//! Transfers the cluster configuration as a patch against a revision that the receiver already has.
//!
//! That revision is the *base* of the patch. It is either the last revision that was sent on this
//! connection, or the one that the receiver says it has.
//!
//! A large patch must not delay heartbeats. So it is split into small parts, and a heartbeat can go
//! between any two. The socket's send buffer is kept small, so that even on a slow link, only a few
//! parts can be queued ahead of a heartbeat.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use quorate_protocol::durable::Document;
use quorate_protocol::message::Message;
use quorate_system::poll::{Deadline, Interest, wait};
use quorate_system::thread::{lock, spawn_with_stack};
use quorate_wire::codec::{self, WireError};
use quorate_wire::frame::{self, Class};
use quorate_wire::patch::{self, Holdings, PATCH_MAX};
use rustix::net::sockopt;

use super::{PartialWrite, Session, SessionError, frame_of};
use crate::recent_documents::RecentDocuments;

/// The `SO_SNDBUF` value that is set once a session sends a patch in several parts. Linux doubles
/// the value (socket(7)).
const SEND_BUFFER: usize = 8 << 10;
/// The stack size of the thread that compresses a large patch.
const COMPRESSION_STACK: usize = 1 << 20;

/// An encoded patch, which can be sent to many peers.
pub(crate) type Patch = Arc<[u8]>;

/// The state for transferring the cluster configuration as patches in one session. A session
/// transfers it in one direction only.
#[derive(Default)]
pub(super) struct Patches {
    /// The last revision that was sent or received in this session.
    last: Option<Document>,
    /// The hashes that this node last announced to the other side. They identify the revision of
    /// the cluster configuration that this node has.
    sent_holdings: Option<Holdings>,
    /// The patch that is being sent.
    outgoing: Option<OutgoingPatch>,
    /// The parts of an incomplete patch that have been received so far.
    incoming: Vec<u8>,
}

struct OutgoingPatch {
    patch: Patch,
    /// The number of bytes of the patch that earlier parts have covered.
    offset: usize,
}

/// The revision of the cluster configuration that a peer says it has, so that a patch can be based
/// on it.
///
/// The value is cleared after one use, because the peer may since have discarded that revision. A
/// patch against a discarded revision closes the connection, and reusing the value would close the
/// next connection too.
#[derive(Debug, Default)]
pub(crate) struct Announced(Mutex<Option<Holdings>>);

impl Announced {
    pub(crate) fn set(&self, holdings: Holdings) {
        *lock(&self.0) = Some(holdings);
    }
}

/// Encodes `message` as a patch against `base`.
///
/// A large patch is compressed on a temporary thread, to save memory. Compression needs a deep
/// stack, whose pages would stay in memory on a long-lived thread.
pub(crate) fn encode(message: &Message, base: Option<&Document>) -> io::Result<Patch> {
    let plain = patch::encode(message, base);
    if plain.len() <= Class::Part.limit() {
        return Ok(plain.into());
    }

    let compress = Box::new(move || patch::compress(&plain));
    let thread = spawn_with_stack("compress", COMPRESSION_STACK, compress)?;
    Ok(thread.join().expect("a thread that panics ends the process").into())
}

impl Session {
    /// Returns whether parts of a patch remain to be sent. Until they are sent, no other cluster
    /// configuration can be sent in this session.
    pub(crate) fn has_parts(&self) -> bool {
        self.patches.outgoing.is_some()
    }

    /// Queues an announcement of the revision that this node has, unless the other side already
    /// knows it.
    ///
    /// Call this only when all earlier data has been written, so that the TLS buffer has room.
    pub(crate) fn queue_holdings(&mut self, recent: &RecentDocuments) -> Result<(), SessionError> {
        let Some(holdings) = recent.holdings() else { return Ok(()) };
        if self.patches.sent_holdings == Some(holdings) {
            return Ok(());
        }

        self.patches.sent_holdings = Some(holdings);
        let payload = holdings.encode();
        let header = frame::header(Class::Holdings, &payload)?;
        Ok(self.tls.writer().write_all(&[&header[..], &payload].concat())?)
    }

    /// Chooses the revision against which `message` is encoded as a patch. Returns `None` if the
    /// receiver is not known to have any revision.
    ///
    /// The caller must send `message` next, because this method records its revision as the last
    /// one that was sent in this session.
    pub(crate) fn choose_base(
        &mut self,
        message: &Message,
        announced: &Announced,
        recent: &RecentDocuments,
    ) -> Option<Document> {
        let document = codec::document_of(message)?;
        let last_sent = self.patches.last.replace(document.to_patch_base());

        // Search this node's cache for the revision that the peer says it has. If it is not cached,
        // a revision with the same cluster.yaml text also works as the base of the patch.
        let mut announcement = lock(&announced.0);
        let announced_base = announcement
            .and_then(|holdings| recent.find(holdings.hash).or(recent.find(holdings.body_hash)));

        // The patch can be based on the revision that was sent last, or on the one that the peer
        // says it has. Choose the one that is more similar to the new revision. `similarity` lists
        // the criteria, the most important first. A missing revision (`None`) always loses, and the
        // peer's revision wins a tie.
        let similarity = |base: &Document| {
            let is_identical = base.hash == document.hash;
            let has_same_text = base.body_hash() == document.body_hash();
            (is_identical, has_same_text, base.attachment.is_some())
        };
        if last_sent.as_ref().map(similarity) > announced_base.as_ref().map(similarity) {
            return last_sent;
        }

        // Use the peer's announced revision as a base only once. If the peer has discarded that
        // revision, this patch will fail, and the next attempt must choose another base.
        *announcement = None;
        announced_base
    }

    /// Begins to send `patch`, and returns its first part.
    pub(crate) fn begin_patch(&mut self, patch: Patch) -> Result<PartialWrite, SessionError> {
        // If the patch needs several parts, shrink the send buffer, so that a heartbeat never has
        // to wait behind many buffered parts.
        if patch.len() > Class::Part.limit() {
            sockopt::set_socket_send_buffer_size(&*self.socket, SEND_BUFFER)
                .map_err(io::Error::from)?;
        }

        self.patches.outgoing = Some(OutgoingPatch { patch, offset: 0 });
        Ok(self.take_part().unwrap_or_default())
    }

    /// Returns the next part of the outgoing patch, if there is one and the socket has room for it.
    pub(crate) fn next_part(&mut self) -> Result<Option<PartialWrite>, SessionError> {
        let is_due = self.has_parts() && wait(&*self.socket, Interest::Writing, Deadline::now())?;
        Ok(if is_due { self.take_part() } else { None })
    }

    /// Returns the next part of the outgoing patch as a frame. The patch is forgotten after its
    /// last part.
    fn take_part(&mut self) -> Option<PartialWrite> {
        let outgoing = &mut self.patches.outgoing;
        let OutgoingPatch { patch, offset } = outgoing.take()?;
        let end = patch.len().min(offset + Class::Part.limit());
        let is_last = end == patch.len();

        let class = if is_last { Class::LastPart } else { Class::Part };
        let frame = frame_of(class, &patch[offset..end]);
        if !is_last {
            *outgoing = Some(OutgoingPatch { patch, offset: end });
        }
        frame.map(PartialWrite::whole)
    }

    /// Appends a received part to the incoming patch. Fails if the patch exceeds `PATCH_MAX`.
    pub(super) fn collect_part(&mut self, part: &[u8]) -> Result<(), SessionError> {
        let patches = &mut self.patches;
        if patches.incoming.len() + part.len() > PATCH_MAX {
            return Err(SessionError::Message(WireError::BadPatch));
        }
        patches.incoming.extend_from_slice(part);
        Ok(())
    }

    /// Applies the patch that has been collected from its parts, and returns the resulting encoded
    /// message.
    pub(super) fn apply_patch(&mut self, recent: &RecentDocuments) -> Result<Vec<u8>, WireError> {
        let patches = &mut self.patches;
        let last = patches.last.take();
        // The patch identifies its base revision by a hash. Try the last revision that was received
        // in this session, and then the cache.
        let find_base = |hash| last.filter(|last| last.hash == hash).or_else(|| recent.find(hash));
        patch::apply(&std::mem::take(&mut patches.incoming), find_base)
    }

    /// Keeps the configuration in a received `message`, because the next patch may be based on it.
    pub(super) fn note_document(&mut self, message: &Message) {
        if let Some(document) = codec::document_of(message) {
            self.patches.last = Some(document.to_patch_base());
        }
    }
}
