//! Documents as patches, in small parts between the other frames of a session.
//!
//! The base of a patch is the last document of the session, or the one that the receiver announced.
//! A part is written only while the socket has room in a small buffer. That buffer also holds all
//! data that is not acknowledged yet, so a heartbeat waits behind a few parts at most, however slow
//! the link is.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use quorate_config::wire::codec::{self, WireError};
use quorate_config::wire::frame::{self, Class};
use quorate_config::wire::patch::{self, Holdings, PATCH_MAX};
use quorate_protocol::durable::Document;
use quorate_protocol::message::Message;
use quorate_system::poll::{Deadline, Interest, wait};
use quorate_system::thread::{lock, spawn_with_stack};
use rustix::net::sockopt;

use super::{PartialWrite, Session, SessionError, frame_of};
use crate::network::recent_documents::RecentDocuments;

/// `SO_SNDBUF` of a session that has sent a patch of several parts. Linux doubles it (socket(7)).
const SEND_BUFFER: usize = 8 << 10;
const COMPRESSION_STACK: usize = 1 << 20;

/// An encoded patch, which can be sent to many peers.
pub(crate) type Patch = Arc<[u8]>;

/// The state of a session whose other side accepts patches. Documents go one way only.
#[derive(Default)]
pub(super) struct Patches {
    /// The last document that was sent or received.
    last: Option<Document>,
    /// The last holdings that were sent.
    told: Option<Holdings>,
    /// The patch that is being sent, and how much of it is.
    outgoing: Option<(Patch, usize)>,
    incoming: Vec<u8>,
}

/// The document that a peer announced last, until a patch is based on it. An announcement that has
/// become wrong therefore ends one session at most.
#[derive(Debug, Default)]
pub(crate) struct Announced(Mutex<Option<Holdings>>);

impl Announced {
    pub(crate) fn set(&self, holdings: Holdings) {
        *lock(&self.0) = Some(holdings);
    }
}

/// The patch that turns `base` into `message`. A large one is compressed on a thread of its own,
/// because the pages of that deep a stack would stay in memory.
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
    /// Whether `message` is sent as a patch.
    pub(crate) fn patches(&self, message: &Message) -> bool {
        self.patches.is_some() && codec::carries_document(message)
    }

    /// Whether parts of a patch are waiting; no other document can be sent meanwhile.
    pub(crate) fn has_parts(&self) -> bool {
        self.patches.as_ref().is_some_and(|patches| patches.outgoing.is_some())
    }

    /// Queues this node's holdings, if the other side does not know them yet. Only when everything
    /// has been written: then there is room for them.
    pub(crate) fn queue_holdings(&mut self, recent: &RecentDocuments) -> Result<(), SessionError> {
        let Some(patches) = &mut self.patches else { return Ok(()) };
        let news = recent.holdings().filter(|holdings| patches.told != Some(*holdings));
        let Some(payload) = news.map(|holdings| holdings.encode()) else { return Ok(()) };
        patches.told = news;
        let header = frame::header(Class::Holdings, &payload)?;
        Ok(self.tls.writer().write_all(&[&header[..], &payload].concat())?)
    }

    /// Chooses the base for `message`, which has to be the next document of this session.
    pub(crate) fn choose_base(
        &mut self,
        message: &Message,
        announced: &Announced,
        recent: &RecentDocuments,
    ) -> Option<Document> {
        let document = codec::document_of(message)?;
        let last = self.patches.as_mut()?.last.replace(document.to_patch_base());
        let mut announced = lock(&announced.0);
        let held = announced.and_then(|it| recent.find(it.hash).or(recent.find(it.body_hash)));
        let likeness = |base: &Document| {
            let has_text = base.body_hash() == document.body_hash();
            (base.hash == document.hash, has_text, base.attachment.is_some())
        };
        if held.as_ref().map(likeness) < last.as_ref().map(likeness) {
            return last;
        }
        *announced = None;
        held
    }

    /// Begins to send `patch`, and returns its first part.
    pub(crate) fn begin_patch(&mut self, patch: Patch) -> Result<PartialWrite, SessionError> {
        if patch.len() > Class::Part.limit() {
            sockopt::set_socket_send_buffer_size(&*self.socket, SEND_BUFFER)
                .map_err(io::Error::from)?;
        }
        if let Some(patches) = &mut self.patches {
            patches.outgoing = Some((patch, 0));
        }
        Ok(self.take_part().unwrap_or_default())
    }

    /// The next part of the patch, if there is one and the socket has room for it.
    pub(crate) fn next_part(&mut self) -> Result<Option<PartialWrite>, SessionError> {
        let is_due = self.has_parts() && wait(&*self.socket, Interest::Writing, Deadline::now())?;
        Ok(if is_due { self.take_part() } else { None })
    }

    fn take_part(&mut self) -> Option<PartialWrite> {
        let outgoing = &mut self.patches.as_mut()?.outgoing;
        let (patch, start) = outgoing.take()?;
        let end = patch.len().min(start + Class::Part.limit());
        let class = if end < patch.len() { Class::Part } else { Class::LastPart };
        let frame = frame_of(class, &patch[start..end]);
        *outgoing = (class == Class::Part).then_some((patch, end));
        frame.map(PartialWrite::whole)
    }

    /// Keeps a received part.
    pub(super) fn collect_part(&mut self, class: Class, part: &[u8]) -> Result<(), SessionError> {
        let patches = self.patches.as_mut().ok_or(SessionError::Unexpected(class))?;
        if patches.incoming.len() + part.len() > PATCH_MAX {
            return Err(SessionError::Message(WireError::BadPatch));
        }
        patches.incoming.extend_from_slice(part);
        Ok(())
    }

    /// The encoded message in the parts that were collected.
    pub(super) fn apply_patch(&mut self, recent: &RecentDocuments) -> Result<Vec<u8>, WireError> {
        let patches = self.patches.as_mut().ok_or(WireError::BadPatch)?;
        let last = patches.last.take();
        let find = |hash| last.filter(|last| last.hash == hash).or_else(|| recent.find(hash));
        patch::apply(&std::mem::take(&mut patches.incoming), find)
    }

    /// The document of a received message is a base for the next one.
    pub(super) fn note_document(&mut self, message: &Message) {
        if let (Some(patches), Some(document)) = (&mut self.patches, codec::document_of(message)) {
            patches.last = Some(document.to_patch_base());
        }
    }
}
