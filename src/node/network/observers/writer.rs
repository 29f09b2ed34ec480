//! The outgoing session to one observer, written as far as its socket accepts data. A document that
//! goes to many observers is encoded once.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::TcpStream;
use std::sync::Arc;

use log::Level;
use quorate_protocol::durable::Document;
use quorate_protocol::message::{Append, Message};
use quorate_protocol::types::Hash;
use quorate_system::epoll::Wants;
use quorate_system::poll::Deadline;

use super::Wake;
use crate::events::logger::repeated;
use crate::network::backoff::DialBackoff;
use crate::network::callback;
use crate::network::link_condition::LinkCondition;
use crate::network::outbound::{self, OutboundSession, PeerLink};
use crate::network::session::patches::{self, Patch};
use crate::network::session::{
    FRAME_LIMIT, OutgoingFrame, PartialWrite, SessionError, outgoing_frame,
};
use crate::network::state::NetworkState;

/// What a slot does next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    /// It waits.
    Stay,
    /// It connects as soon as another attempt is permitted.
    Call,
    End,
}

/// The connection to one observer.
pub(super) struct Writer {
    pub(super) link: Arc<PeerLink>,
    backoff: DialBackoff,
    state: State,
}

enum State {
    /// For permission to connect.
    Waiting,
    Calling,
    /// After a failure.
    Pausing(Deadline),
    Open(Open),
}

/// An open session.
struct Open {
    reached: OutboundSession,
    partial_write: PartialWrite,
    /// When data that the socket did not accept must be written.
    by: Option<Deadline>,
}

impl Writer {
    pub(super) fn new(shared: &NetworkState, link: Arc<PeerLink>) -> Self {
        let backoff = DialBackoff::new(shared.hello.instance);
        Self { link, backoff, state: State::Waiting }
    }

    pub(super) fn socket(&self) -> Option<(Arc<TcpStream>, Wants)> {
        let State::Open(open) = &self.state else { return None };
        let wants = Wants { reading: true, writing: open.by.is_some() };
        Some((open.reached.session.socket(), wants))
    }

    pub(super) fn due(&self) -> Option<Deadline> {
        match &self.state {
            State::Waiting | State::Calling => None,
            State::Pausing(until) => Some(*until),
            State::Open(open) => open.by,
        }
    }

    pub(super) fn is_calling(&self) -> bool {
        matches!(self.state, State::Calling)
    }

    /// During a connection attempt, the thread of that attempt uses the waker, since it may be told
    /// to stop.
    pub(super) fn sees_its_waker(&self) -> bool {
        !self.is_calling()
    }

    pub(super) fn step(
        &mut self,
        shared: &Arc<NetworkState>,
        copied: &mut Copied,
        wake: Wake,
    ) -> Next {
        if self.sees_its_waker() {
            // Everything that the waker can announce is checked now.
            self.link.outbox.waker().clear_wakeups();
        }
        match &mut self.state {
            State::Calling => Next::Stay,
            State::Open(open) => match open.write(shared, &self.link, copied, wake) {
                Ok(false) => Next::Stay,
                Ok(true) => self.part(shared, None),
                Err(ending) => self.part(shared, Some(&ending)),
            },
            State::Waiting | State::Pausing(_) if self.link.outbox.is_closed() => Next::End,
            State::Waiting => Next::Stay,
            State::Pausing(until) => {
                if !until.has_passed() && !self.link.outbox.is_retry_requested() {
                    return Next::Stay;
                }
                self.state = State::Waiting;
                Next::Call
            }
        }
    }

    pub(super) fn fail(&mut self, shared: &NetworkState, error: io::Error) -> Next {
        self.part(shared, Some(&error.into()))
    }

    /// The session is over; without an `ending`, this side closed it.
    fn part(&mut self, shared: &NetworkState, ending: Option<&SessionError>) -> Next {
        let pause = State::Pausing(self.next_call(shared));
        if let State::Open(mut open) = std::mem::replace(&mut self.state, pause) {
            outbound::disconnected(
                shared,
                &self.link,
                &mut open.reached,
                ending,
                &mut self.backoff,
            );
        }
        if self.link.outbox.is_closed() {
            Next::End
        } else if self.link.outbox.is_retry_requested() {
            // The wake-up may have come while the session was still open.
            self.state = State::Waiting;
            Next::Call
        } else {
            Next::Stay
        }
    }

    /// Connects on a thread of its own; false if there is nothing to connect to, or no thread.
    pub(super) fn call(
        &mut self,
        shared: &Arc<NetworkState>,
        on_outcome: impl FnOnce(Result<OutboundSession, LinkCondition>) + Send + 'static,
    ) -> bool {
        if !matches!(self.state, State::Waiting) || self.link.outbox.is_closed() {
            return false;
        }
        self.link.outbox.clear_retry_request();
        match outbound::call(shared, &self.link, on_outcome) {
            Ok(_) => {
                self.state = State::Calling;
                true
            }
            Err(why) => {
                self.called(shared, Err(why));
                false
            }
        }
    }

    /// The connection attempt ended.
    pub(super) fn called(
        &mut self,
        shared: &Arc<NetworkState>,
        outcome: Result<OutboundSession, LinkCondition>,
    ) {
        self.state = match outcome {
            Ok(reached) => {
                outbound::begun(shared, &self.link, &reached);
                State::Open(Open { reached, partial_write: PartialWrite::default(), by: None })
            }
            Err(why) => {
                outbound::connect_failed(shared, &self.link, &why);
                State::Pausing(self.next_call(shared))
            }
        };
    }

    fn next_call(&mut self, shared: &NetworkState) -> Deadline {
        self.backoff.next_for_observer(shared.has_session(&self.link.peer))
    }

    /// Continues on a thread of its own; returns itself if there is none.
    pub(super) fn move_to_thread(self, shared: &Arc<NetworkState>) -> Option<Self> {
        let Self { link, mut backoff, state } = self;
        let handed_over = match state {
            State::Open(open) => Some((open.reached, open.partial_write)),
            State::Waiting | State::Calling | State::Pausing(_) => None,
        };
        match shared.run_link(&link, handed_over) {
            Ok(()) => None,
            Err(error) => {
                repeated(Level::Error, format!("cannot connect to {}: {error}", link.peer));
                let state = State::Pausing(backoff.next());
                Some(Self { link, backoff, state })
            }
        }
    }
}

impl Open {
    /// Sends messages until the socket accepts no more or there are none; true if there will be
    /// none.
    fn write(
        &mut self,
        shared: &Arc<NetworkState>,
        link: &PeerLink,
        copied: &mut Copied,
        wake: Wake,
    ) -> Result<bool, SessionError> {
        if wake == Wake::Socket {
            callback::serve_requests(shared, link, &mut self.reached.session)?;
        }
        let session = &mut self.reached.session;
        while session.write_frame(&mut self.partial_write)? {
            // Read before the outbox is emptied, so that everything posted before the close is
            // sent.
            let is_closed = link.outbox.is_closed();
            let has_parts = session.has_parts();
            let message = if has_parts { link.outbox.take_small() } else { link.outbox.take() };
            self.partial_write = if let Some(message) = message {
                session.queue_preamble(shared)?;
                if session.patches(&message) {
                    let recent = &shared.recent_documents;
                    let base = session.choose_base(&message, &link.announced, recent);
                    session.begin_patch(copied.patch(&message, base.as_ref())?)?
                } else {
                    copied.outgoing_frame(&message).map(PartialWrite::whole).unwrap_or_default()
                }
            } else if let Some(part) = session.next_part()? {
                part
            } else if has_parts {
                break;
            } else {
                self.by = None;
                return Ok(is_closed);
            };
            self.by = None;
        }
        let by = *self.by.get_or_insert_with(|| Deadline::after(FRAME_LIMIT));
        if by.has_passed() { Err(SessionError::Late("sending")) } else { Ok(false) }
    }
}

/// The document that was encoded last: a new master sends the same one to all.
#[derive(Default)]
pub(super) struct Copied {
    last: Option<Append>,
    whole: Option<OutgoingFrame>,
    /// By the hash of their base.
    patches: BTreeMap<Option<Hash>, Patch>,
    was_asked: bool,
}

impl Copied {
    fn outgoing_frame(&mut self, message: &Message) -> Option<OutgoingFrame> {
        let Message::Append(append) = message else { return outgoing_frame(message) };
        self.select(append);
        self.whole = self.whole.take().or_else(|| outgoing_frame(message));
        self.whole.clone()
    }

    fn patch(&mut self, message: &Message, base: Option<&Document>) -> io::Result<Patch> {
        let Message::Append(append) = message else { return patches::encode(message, base) };
        self.select(append);
        Ok(Arc::clone(match self.patches.entry(base.map(|base| base.hash)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => place.insert(patches::encode(message, base)?),
        }))
    }

    /// Forgets the encodings of any other document.
    fn select(&mut self, append: &Append) {
        if !self.last.as_ref().is_some_and(|last| is_same(last, append)) {
            *self = Self { last: Some(append.clone()), ..Self::default() };
        }
        debug_assert_eq!(self.last.as_ref(), Some(append), "what looks the same is the same");
        self.was_asked = true;
    }

    /// Drops the document if nothing used it in this round.
    pub(super) fn end_of_round(&mut self) {
        if !std::mem::take(&mut self.was_asked) {
            *self = Self::default();
        }
    }
}

/// Whether both have the same encoding; the body and charter of a clone share the original's
/// memory.
fn is_same(one: &Append, other: &Append) -> bool {
    let a = &one.document;
    let b = &other.document;
    one.term == other.term
        && (a.position, a.revision, a.hash) == (b.position, b.revision, b.hash)
        && Arc::ptr_eq(&a.body, &b.body)
        && a.byline == b.byline
}
