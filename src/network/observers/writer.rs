//! The outgoing session to one observer, which runs on the shared observer thread.
//!
//! The writer never blocks, and writes only as much as the socket accepts. A cluster configuration
//! that is sent to many observers is encoded only once.
//!
//! A writer cycles through the following states, until its outbox is closed:
//!
//! | state | is left when | next state |
//! |---|---|---|
//! | `Waiting` | the observer thread starts a connection attempt (`start_attempt`) | `Calling` |
//! | `Calling` | the attempt has ended (`finish_attempt`) | `Open`, or `Pausing` after a failure |
//! | `Open` | the session ends | `Pausing`, or `Waiting` if a retry was requested |
//! | `Pausing` | the backoff has passed, or a retry is requested | `Waiting` |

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
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_wire::codec::carries_document;

use super::Wake;
use crate::backoff::DialBackoff;
use crate::callback;
use crate::link_condition::LinkCondition;
use crate::outbound::{self, OutboundSession, PeerLink};
use crate::session::patches::{self, Patch};
use crate::session::{
    FRAME_LIMIT, OutgoingFrame, PartialWrite, Session, SessionError, outgoing_frame,
};
use crate::state::NetworkState;

/// What the observer thread should do next with a reader or writer that has handled an event. The
/// observer thread keeps each reader and writer in a *slot*.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    /// Keep the slot, and wait for its next event.
    Stay,
    /// Queue the writer for an attempt to connect to its observer.
    Call,
    /// Remove the slot.
    End,
}

/// The connection to one observer.
pub(super) struct Writer {
    pub(super) link: Arc<PeerLink>,
    backoff: DialBackoff,
    state: State,
}

enum State {
    /// Queued for a connection attempt. The number of concurrent attempts is limited.
    Waiting,
    /// Another thread is connecting to the observer.
    Calling,
    /// Backing off until this deadline, after a failed attempt or a lost session.
    Pausing(Deadline),
    Open(Open),
}

/// An open session.
struct Open {
    connection: OutboundSession,
    partial_write: PartialWrite,
    /// The deadline for writing the pending data. Set only while the socket's send buffer is full.
    write_deadline: Option<Deadline>,
}

/// Whether an open session is still needed after a call of `Open::write`.
enum SessionProgress {
    /// More messages may follow, so the session stays open.
    Ongoing,
    /// The outbox is closed, and all its messages have been sent.
    Finished,
}

impl Writer {
    pub(super) fn new(shared: &NetworkState, link: Arc<PeerLink>) -> Self {
        let backoff = DialBackoff::new(shared.hello.instance);
        Self { link, backoff, state: State::Waiting }
    }

    /// Returns the socket of the open session, and the events to wait for on that socket.
    pub(super) fn socket(&self) -> Option<(Arc<TcpStream>, Wants)> {
        let State::Open(open) = &self.state else { return None };
        let wants = Wants { reading: true, writing: open.write_deadline.is_some() };
        Some((open.connection.session.socket(), wants))
    }

    /// Returns the time at which the writer has to run again, even if no event occurs.
    pub(super) fn due(&self) -> Option<Deadline> {
        match &self.state {
            State::Waiting | State::Calling => None,
            State::Pausing(until) => Some(*until),
            State::Open(open) => open.write_deadline,
        }
    }

    pub(super) fn is_calling(&self) -> bool {
        matches!(self.state, State::Calling)
    }

    /// Returns whether the observer thread should watch the outbox's waker. During a connection
    /// attempt, the connecting thread waits on that waker instead, so that the attempt can be
    /// cancelled.
    pub(super) fn sees_its_waker(&self) -> bool {
        !self.is_calling()
    }

    /// Handles one event: sends the queued messages if the session is open, or checks whether it is
    /// time to reconnect.
    pub(super) fn step(
        &mut self,
        shared: &Arc<NetworkState>,
        cache: &mut EncodingCache,
        wake: Wake,
    ) -> Next {
        if self.sees_its_waker() {
            // Clearing the waker loses no wake-up, because the code below checks every condition
            // that the waker can signal.
            self.link.outbox.waker().clear_wakeups();
        }

        match &mut self.state {
            State::Calling => Next::Stay,
            State::Open(open) => match open.write(shared, &self.link, cache, wake) {
                Ok(SessionProgress::Ongoing) => Next::Stay,
                Ok(SessionProgress::Finished) => self.end_session(shared, None),
                Err(ending) => self.end_session(shared, Some(&ending)),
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

    /// Ends the session because of an `error` that occurred in the observer thread.
    pub(super) fn fail(&mut self, shared: &NetworkState, error: io::Error) -> Next {
        self.end_session(shared, Some(&error.into()))
    }

    /// Ends the session, and decides whether and when to reconnect. `ending` is the error that
    /// ended the session, or `None` if this node is closing it.
    fn end_session(&mut self, shared: &NetworkState, ending: Option<&SessionError>) -> Next {
        let pause = State::Pausing(self.next_attempt_at(shared));
        if let State::Open(mut open) = std::mem::replace(&mut self.state, pause) {
            outbound::on_disconnected(
                shared,
                &self.link,
                &mut open.connection,
                ending,
                &mut self.backoff,
            );
        }

        if self.link.outbox.is_closed() {
            Next::End
        } else if self.link.outbox.is_retry_requested() {
            // `retry_now` has asked for an immediate retry, so skip the backoff. The request may
            // have been made while the session was still open. Its wake-up is then already used up,
            // so the request has to be checked here.
            self.state = State::Waiting;
            Next::Call
        } else {
            Next::Stay
        }
    }

    /// Starts a connection attempt on another thread, which passes its result to `on_outcome`.
    ///
    /// Returns false if no attempt was started: the writer is not waiting to connect, the outbox is
    /// closed, or the thread could not be created.
    pub(super) fn start_attempt(
        &mut self,
        shared: &Arc<NetworkState>,
        on_outcome: impl FnOnce(Result<OutboundSession, LinkCondition>) + Send + 'static,
    ) -> bool {
        if !matches!(self.state, State::Waiting) || self.link.outbox.is_closed() {
            return false;
        }

        self.link.outbox.clear_retry_request();
        match outbound::spawn_attempt(shared, &self.link, on_outcome) {
            Ok(_) => {
                self.state = State::Calling;
                true
            }
            Err(why) => {
                self.finish_attempt(shared, Err(why));
                false
            }
        }
    }

    /// Handles the result of a connection attempt. Opens the session, or backs off after a failure.
    pub(super) fn finish_attempt(
        &mut self,
        shared: &Arc<NetworkState>,
        outcome: Result<OutboundSession, LinkCondition>,
    ) {
        self.state = match outcome {
            Ok(connection) => {
                outbound::on_connected(shared, &self.link, &connection);
                State::Open(Open {
                    connection,
                    partial_write: PartialWrite::default(),
                    write_deadline: None,
                })
            }
            Err(why) => {
                outbound::on_connect_failed(shared, &self.link, &why);
                State::Pausing(self.next_attempt_at(shared))
            }
        };
    }

    /// Advances the backoff, and returns the time of the next connection attempt.
    fn next_attempt_at(&mut self, shared: &NetworkState) -> Deadline {
        self.backoff.next_for_observer(shared.has_session(&self.link.peer))
    }

    /// Hands the link and its open session over to a dedicated sender thread, because the observer
    /// has become a voter. Returns `None` on success, or the writer if that thread cannot be
    /// started.
    pub(super) fn move_to_thread(self, shared: &Arc<NetworkState>) -> Option<Self> {
        let Self { link, mut backoff, state } = self;
        let handed_over = match state {
            State::Open(open) => Some((open.connection, open.partial_write)),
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
    /// Sends queued messages until the outbox is empty or the socket is full.
    fn write(
        &mut self,
        shared: &Arc<NetworkState>,
        link: &PeerLink,
        cache: &mut EncodingCache,
        wake: Wake,
    ) -> Result<SessionProgress, SessionError> {
        // Serve the observer's callback requests, each of which asks this node to open a connection
        // to the observer. An observer may send nothing else on this session.
        if wake == Wake::Socket {
            callback::serve_requests(shared, link, &mut self.connection.session)?;
        }

        let session = &mut self.connection.session;
        // Each iteration starts when the previous frame is fully written, and picks the next one.
        while session.write_frame(&mut self.partial_write)? {
            // Check whether the outbox is closed before taking a message. In the opposite order, a
            // message that is posted just before the outbox closes could be missed.
            let is_closed = link.outbox.is_closed();
            // A new cluster configuration is sent as a patch, in several parts. Until its last part
            // has been sent, take only *small* messages from the outbox, which are those without a
            // configuration.
            let has_parts = session.has_parts();
            let message = if has_parts { link.outbox.take_small() } else { link.outbox.take() };

            if let Some(message) = message {
                self.partial_write = begin_message(session, &message, shared, link, cache)?;
            } else if let Some(part) = session.next_part()? {
                self.partial_write = part;
            } else if has_parts {
                // The socket has no room for the next part of the patch.
                break;
            } else {
                // Everything has been sent.
                self.write_deadline = None;
                return Ok(if is_closed {
                    SessionProgress::Finished
                } else {
                    SessionProgress::Ongoing
                });
            }

            // The previous frame is written, so restart the write timeout for the next one.
            self.write_deadline = None;
        }

        // The socket is full. Fail if it stays full for too long.
        let write_deadline =
            *self.write_deadline.get_or_insert_with(|| Deadline::after(FRAME_LIMIT));
        if write_deadline.has_passed() {
            return Err(SessionError::Late("sending"));
        }
        Ok(SessionProgress::Ongoing)
    }
}

/// Encodes `message`, as a patch if possible, and returns the first frame to write.
fn begin_message(
    session: &mut Session,
    message: &Message,
    shared: &NetworkState,
    link: &PeerLink,
    cache: &mut EncodingCache,
) -> Result<PartialWrite, SessionError> {
    session.queue_preamble(shared)?;

    if carries_document(message) {
        let base = session.choose_base(message, &link.announced, &shared.recent_documents);
        return session.begin_patch(cache.patch(message, base.as_ref())?);
    }

    // A message that is too large for a frame is dropped, which leaves nothing to write.
    Ok(cache.outgoing_frame(message).map(PartialWrite::whole).unwrap_or_default())
}

/// Caches the encodings of the cluster configuration that was sent last, because a new master sends
/// the same configuration to every observer.
#[derive(Default)]
pub(super) struct EncodingCache {
    /// The message to which the cached encodings belong.
    last: Option<Append>,
    /// The message as a single frame, for observers that do not support patches.
    whole: Option<OutgoingFrame>,
    /// The cached message encoded as patches, keyed by the hash of each patch's base revision. The
    /// key is `None` for a patch without a base.
    patches: BTreeMap<Option<Hash>, Patch>,
    /// Whether the cache was used in the current iteration of the event loop.
    was_used: bool,
}

impl EncodingCache {
    /// Returns `message` as a single frame. Only an `Append`, which carries the configuration, is
    /// cached.
    fn outgoing_frame(&mut self, message: &Message) -> Option<OutgoingFrame> {
        let Message::Append(append) = message else { return outgoing_frame(message) };
        self.select(append);
        if self.whole.is_none() {
            self.whole = outgoing_frame(message);
        }
        self.whole.clone()
    }

    /// Returns `message` encoded as a patch against `base`. Only an `Append` is cached, because
    /// that is the message in which the master sends its configuration to every observer.
    fn patch(&mut self, message: &Message, base: Option<&Document>) -> io::Result<Patch> {
        let Message::Append(append) = message else { return patches::encode(message, base) };
        self.select(append);

        let base_hash = base.map(|base| base.hash);
        let patch = match self.patches.entry(base_hash) {
            Entry::Occupied(cached) => cached.into_mut(),
            Entry::Vacant(vacant) => vacant.insert(patches::encode(message, base)?),
        };
        Ok(Arc::clone(patch))
    }

    /// Makes `append` the cached message. Clears the cache if it holds a different message.
    fn select(&mut self, append: &Append) {
        if !self.last.as_ref().is_some_and(|last| is_same(last, append)) {
            *self = Self { last: Some(append.clone()), ..Self::default() };
        }
        debug_assert_eq!(self.last.as_ref(), Some(append), "`is_same` implies equality");
        self.was_used = true;
    }

    /// Clears the cache if it was not used in this iteration of the event loop.
    pub(super) fn end_of_round(&mut self) {
        if !std::mem::take(&mut self.was_used) {
            *self = Self::default();
        }
    }
}

/// Returns whether two messages would be encoded to the same bytes. The cluster.yaml texts are
/// compared by pointer, which is cheap, and is enough because clones of a message share one text.
fn is_same(one: &Append, other: &Append) -> bool {
    let a = &one.document;
    let b = &other.document;

    one.term == other.term
        && a.position == b.position
        && a.revision == b.revision
        && a.hash == b.hash
        && Arc::ptr_eq(&a.body, &b.body)
        && a.byline == b.byline
}
