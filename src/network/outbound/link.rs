//! The state of the outgoing link to one peer: its addresses, its keys, and the current connection.
//!
//! Many threads use a `PeerLink`, but they never open a session themselves. To force a new
//! connection, a thread shuts the socket down (`cut`), and the link's sender then reconnects.
//!
//! The connection is in one of these states:
//!
//! | state | `Inner::socket` | `Inner::connected` |
//! |---|---|---|
//! | pausing, or waiting for a TCP connection | `None`, or the socket of a failed route | `None` |
//! | in the handshake | set | `None` |
//! | connected | set | set |
//!
//! `Inner::dial_failure` outlasts a session. It is set when a callback has worked after a failed
//! dial, and is cleared when dialing works again.
//!
//! Each call of `next_address` uses up one turn in a round-robin over the peer's addresses. These
//! events set `Inner::next`, which overrides one turn. The latest event wins:
//!
//! | event | method | the next dial goes to |
//! |---|---|---|
//! | the link is created | `new` | the address in cluster.yaml |
//! | cluster.yaml has a new address | `update_from_members` | that address |
//! | an alternative address is learned | `set_alternative` | that address |
//! | a dial has opened a session | `set_route` | the same address |
//! | a peer that is connected by callback can be dialed again | `dial_next` | the address that worked |

use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_protocol::membership::Member;
use quorate_protocol::types::{Label, NodeId, Pin};
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

use super::Route;
use crate::connect::AddressHistory;
use crate::keyring::{DialConfig, Keyring};
use crate::link_condition::LinkCondition;
use crate::link_log::LinkLog;
use crate::outbox::Outbox;
use crate::sending::Sending;
use crate::session::patches::Announced;
use crate::{dial_check, socket};

/// The link to one peer: its outbox, and the state of the connection.
#[derive(Debug)]
pub(crate) struct PeerLink {
    pub(crate) peer: NodeId,
    pub(crate) outbox: Outbox,
    /// The writer of the open session, if there is one.
    pub(crate) sending: Sending,
    /// The revision of the cluster configuration that the peer last said it has.
    pub(crate) announced: Announced,
    pub(crate) log: Mutex<LinkLog>,
    inner: Mutex<Inner>,
}

/// How this node has learned an address of a peer other than the one in cluster.yaml. No source
/// needs to be trusted: a machine at a wrong address lacks the peer's key, so the attempt just
/// fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    /// An operator gave the address to this node.
    Operator,
    /// The peer announced the address in its hello.
    Member,
    /// The address was learned indirectly: another member reported that it reaches the peer there,
    /// or the peer connected from that IP address.
    Others,
    /// This node found the address by chance. It dialed the address to reach a different member,
    /// but this peer answered and was recognized by its key.
    Key,
}

/// An address of the peer that differs from its address in cluster.yaml.
#[derive(Debug)]
struct Alternative {
    source: Source,
    address: Label,
}

/// The mutable state of a `PeerLink`.
#[derive(Debug)]
struct Inner {
    /// The peer's address in cluster.yaml.
    address: Label,
    /// The peer's addresses other than the one in cluster.yaml. There is at most one for each
    /// `Source`, the way in which an address was learned.
    alternatives: Vec<Alternative>,
    /// The address that the next attempt should dial, or `None` to try the addresses in turn.
    next: Option<Label>,
    /// The address of the last attempt.
    last_tried: Label,
    /// How the open session was established (by dialing or by callback), or `None` while
    /// disconnected.
    connected: Option<Route>,
    /// The reason why dialing the peer has failed. While this is set, this node first asks the peer
    /// to open the connection (a callback), and dials only after that.
    ///
    /// - `set_dial_failure` sets it: after a callback has made up for a failed dial, or for a new
    ///   link if the disk records that the peer could not be dialed.
    /// - `note_dial_failure` only replaces the text of an existing reason.
    /// - `set_route` clears it after a successful dial, and `dial_next` after a successful check.
    dial_failure: Option<String>,
    /// The schedule for checking whether a peer that is connected by callback can be dialed again.
    /// `begin_dial_check` advances it. A new address or a successful dial restarts it.
    dial_check: DialCheckSchedule,
    /// Which of the resolved IP addresses has worked, and which have answered with a wrong key.
    history: AddressHistory,
    /// The pins (hashes) of the peer's public keys in cluster.yaml. They are kept only so that
    /// `update_from_members` notices a removed key. The TLS handshake does not consult them.
    pins: Vec<Pin>,
    /// The TLS configuration of the last connection attempt.
    dial_config: Option<DialConfig>,
    /// The pin (hash) of the key that this node presented in the last session that the peer
    /// accepted. `note_handshake` sets it. It is never cleared, so it does not show that a session
    /// is open.
    accepted_pin: Option<Pin>,
    /// During a key rotation, whether the next attempt presents this node's old key instead of its
    /// new one. The peer may not know the new key yet. So `note_handshake` flips this flag after
    /// each failed handshake, and the two keys are tried in turn. `offer_next` clears it. Outside a
    /// rotation there is only one key, and the flag has no effect.
    refuses_next: bool,
    /// The state of the connection, as `quorate status` shows it.
    condition: LinkCondition,
    /// The socket of the open session or the handshake in progress, so that other threads can shut
    /// it down.
    socket: Option<Arc<TcpStream>>,
}

impl Inner {
    /// Returns the alternative address that was learned from `source`.
    fn alternative_from(&self, source: Source) -> Option<&Label> {
        let found = self.alternatives.iter().find(|alternative| alternative.source == source);
        found.map(|alternative| &alternative.address)
    }
}

/// When to check next whether a peer can be dialed again.
#[derive(Debug)]
struct DialCheckSchedule {
    due: Deadline,
    /// The time from the check at `due` to the following check. It grows with each check.
    pause: Duration,
}

impl DialCheckSchedule {
    /// Returns a schedule whose first check is due immediately.
    fn starting_now() -> Self {
        Self { due: Deadline::now(), pause: dial_check::PAUSES.first }
    }
}

impl PeerLink {
    /// Creates a link to a member. `entries` are that member's entries in the member list, which
    /// can list a node more than once. `entries` must not be empty. The link uses the address of
    /// the last entry, and accepts the keys of all entries.
    pub(crate) fn new(entries: &[&Member], outbox: Outbox) -> Self {
        let last = entries.last().expect("a link is made for a member");
        let address = Arc::clone(&last.address);
        let pins = entries.iter().flat_map(|member| member.pins()).collect();

        let inner = Inner {
            last_tried: Arc::clone(&address),
            next: Some(Arc::clone(&address)),
            address,
            alternatives: Vec::new(),
            connected: None,
            dial_failure: None,
            dial_check: DialCheckSchedule::starting_now(),
            history: AddressHistory::default(),
            pins,
            dial_config: None,
            accepted_pin: None,
            refuses_next: false,
            condition: LinkCondition::other("connecting"),
            socket: None,
        };

        Self {
            peer: last.id.clone(),
            outbox,
            sending: Sending::default(),
            announced: Announced::default(),
            log: Mutex::new(LinkLog::new()),
            inner: Mutex::new(inner),
        }
    }

    /// Returns the peer's address in cluster.yaml.
    pub(crate) fn listed_address(&self) -> Label {
        self.with(|inner| Arc::clone(&inner.address))
    }

    /// Returns the `host:port` that was dialed for the open session. Returns `None` if the link is
    /// disconnected or uses a callback.
    pub(crate) fn dialed_address(&self) -> Option<Label> {
        self.dialed().map(|(address, _)| address)
    }

    /// Returns the `host:port` that was dialed for the open session, and the socket address that it
    /// resolved to.
    pub(crate) fn dialed(&self) -> Option<(Label, SocketAddr)> {
        match self.with(|inner| inner.connected.clone())? {
            Route::Dialed(address, target) => Some((address, target)),
            Route::Callback(_) => None,
        }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.with(|inner| inner.connected.is_some())
    }

    pub(crate) fn is_by_callback(&self) -> bool {
        self.with(|inner| matches!(inner.connected, Some(Route::Callback(_))))
    }

    /// Returns the TLS configuration of the current connection to the peer, or `None` while
    /// disconnected. A further connection to that peer reuses it, so that this node presents the
    /// same key on both.
    pub(crate) fn current_dial_config(&self) -> Option<DialConfig> {
        self.with(|inner| if inner.connected.is_some() { inner.dial_config.clone() } else { None })
    }

    /// Returns the address to dial when the peer requests a callback.
    pub(crate) fn callback_address(&self) -> String {
        match self.dialed() {
            Some((_, target)) => target.to_string(),
            None => self.listed_address().to_string(),
        }
    }

    /// Returns why dialing the peer has failed, if this node has had to ask the peer to open the
    /// connection instead (a callback).
    pub(crate) fn dial_failure(&self) -> Option<String> {
        self.with(|inner| inner.dial_failure.clone())
    }

    pub(crate) fn set_dial_failure(&self, why: Option<String>) {
        self.with(|inner| inner.dial_failure = why);
    }

    /// Updates the stored reason why the peer cannot be dialed. If no reason is stored, a dial has
    /// succeeded in the meantime, so `why` is outdated and is ignored.
    pub(crate) fn note_dial_failure(&self, why: String) {
        self.with(|inner| {
            if inner.dial_failure.is_some() {
                inner.dial_failure = Some(why);
            }
        });
    }

    /// While this node cannot dial the peer, it checks from time to time whether dialing works
    /// again. If such a check is due, returns the address to try, and schedules the following
    /// check.
    pub(crate) fn begin_dial_check(&self) -> Option<Label> {
        let is_due = self.with(|inner| {
            let DialCheckSchedule { due, pause } = inner.dial_check;
            let following = DialCheckSchedule {
                due: Deadline::after(pause),
                pause: dial_check::PAUSES.after(pause),
            };

            let is_due = due.has_passed();
            if is_due {
                inner.dial_check = following;
            }
            is_due
        });

        if is_due { Some(self.next_address()) } else { None }
    }

    /// Makes the next attempt dial `address` directly. If the current connection is a callback,
    /// which the peer opened at this node's request, closes that connection.
    pub(crate) fn dial_next(&self, address: Label) {
        self.with(|inner| {
            inner.next = Some(address);
            inner.dial_failure = None;
        });
        self.cut_callback();
    }

    /// Closes the current connection and reconnects, if the peer has opened that connection for
    /// this node (a callback).
    pub(crate) fn cut_callback(&self) {
        if self.is_by_callback() {
            self.reconnect();
        }
    }

    /// Returns the address that an operator has given for the peer, if it differs from the address
    /// in cluster.yaml.
    pub(crate) fn operator_address(&self) -> Option<Label> {
        self.with(|inner| inner.alternative_from(Source::Operator).cloned())
    }

    /// Sets the alternative address from `source` to `address`, or removes it if `address` is
    /// `None`.
    ///
    /// An open connection is kept. The next attempt dials the new address. If that fails, all
    /// addresses are tried in turn.
    pub(crate) fn set_alternative(&self, source: Source, address: Option<Label>) {
        let should_retry = self.with(|inner| {
            // Ignore `address` if it equals the one in cluster.yaml, because it is then no
            // alternative.
            let address = address.filter(|address| *address != inner.address);
            let is_unchanged = inner.alternative_from(source) == address.as_ref();
            if is_unchanged {
                return false;
            }

            inner.alternatives.retain(|alternative| alternative.source != source);
            let Some(address) = address else { return false };

            inner.next = Some(Arc::clone(&address));
            inner.alternatives.push(Alternative { source, address });
            inner.dial_check = DialCheckSchedule::starting_now();
            // If the link is down, try the new address without waiting for the backoff.
            inner.connected.is_none()
        });

        if should_retry {
            self.outbox.retry_now();
        }
    }

    /// Returns the address to dial next. That is `Inner::next`, if it is set and is still one of
    /// the peer's addresses. Otherwise the peer's addresses are used in round-robin order.
    pub(crate) fn next_address(&self) -> Label {
        self.with(|inner| {
            // Several sources may give the same address. List it only once, because the search for
            // `last_tried` finds its first occurrence, and would never get past the second.
            let mut addresses: Vec<&Label> = vec![&inner.address];
            for Alternative { address, .. } in &inner.alternatives {
                if !addresses.contains(&address) {
                    addresses.push(address);
                }
            }

            let last_index = addresses.iter().position(|address| **address == inner.last_tried);
            let next_index = last_index.map_or(0, |index| (index + 1) % addresses.len());
            let next = match &inner.next {
                Some(preferred) if addresses.contains(&preferred) => Arc::clone(preferred),
                Some(_) | None => Arc::clone(addresses[next_index]),
            };

            inner.next = None;
            inner.last_tried = Arc::clone(&next);
            next
        })
    }

    /// Records how the new session was opened (by dialing or by callback), or `None` when the
    /// session has ended. After a successful dial, the next attempt starts with the same address.
    pub(super) fn set_route(&self, route: Option<Route>) {
        self.with(|inner| {
            if let Some(Route::Dialed(address, target)) = &route {
                inner.next = Some(Arc::clone(address));
                inner.history.worked = Some(*target);
                inner.dial_failure = None;
                inner.dial_check = DialCheckSchedule::starting_now();
            }
            inner.connected = route;
        });
    }

    /// Returns the TLS configuration for the next connection attempt, which determines the key that
    /// this node presents.
    pub(super) fn dial_config(&self, keyring: &Keyring) -> Result<DialConfig, rustls::Error> {
        self.with(|inner| {
            let config = keyring.dial_config_for(
                &self.peer,
                inner.refuses_next,
                inner.dial_config.take(),
            )?;
            inner.dial_config = Some(config.clone());
            Ok(config)
        })
    }

    /// Records that the server at `at` did not authenticate with the peer's key. From now on, `at`
    /// is dialed only after the peer's other IP addresses have failed.
    pub(super) fn note_wrong_key(&self, at: SocketAddr) {
        self.with(|inner| inner.history.note_wrong_key(at));
    }

    /// Records the result of a handshake. `accepted` is the hash of our key that the peer has
    /// accepted, or `None` if the handshake failed.
    ///
    /// During a key rotation this node has two keys. After a failure with one key, the next attempt
    /// presents the other.
    pub(super) fn note_handshake(&self, accepted: Option<Pin>) {
        self.with(|inner| match accepted {
            Some(pin) => inner.accepted_pin = Some(pin),
            None => inner.refuses_next = !inner.refuses_next,
        });
    }

    /// Returns whether this node presented the key `pin` in the last session that the peer
    /// accepted.
    pub(crate) fn has_taken(&self, pin: Pin) -> bool {
        self.with(|inner| inner.accepted_pin == Some(pin))
    }

    /// Reconnects in order to present this node's new key, whose pin is `next`, unless the current
    /// connection already uses that key. This is a step of a key rotation.
    pub(crate) fn offer_next(&self, next: Pin) {
        let should_reconnect = self.with(|inner| {
            let uses_other_key = inner.connected.is_some() && inner.accepted_pin != Some(next);
            if uses_other_key {
                // Present the next key again, even if the peer has rejected it before.
                inner.refuses_next = false;
            }
            uses_other_key
        });

        if should_reconnect {
            self.reconnect();
        }
    }

    /// Returns the state of the connection.
    pub(crate) fn condition(&self) -> LinkCondition {
        self.with(|inner| inner.condition.clone())
    }

    /// Updates the link from the peer's `entries` in cluster.yaml. Reconnects if the peer has a new
    /// address, or if one of its keys was removed.
    pub(crate) fn update_from_members(&self, entries: &[&Member]) {
        let Some(last) = entries.last() else { return };
        let pins: Vec<_> = entries.iter().flat_map(|member| member.pins()).collect();

        let should_reconnect = self.with(|inner| {
            // Reconnect if the peer's address in cluster.yaml has changed. The open connection can
            // stay if it already goes to the new address, or if the peer opened it (a callback).
            let has_new_address = inner.address != last.address;
            let can_keep_connection = match &inner.connected {
                Some(Route::Dialed(address, _)) => *address == last.address,
                Some(Route::Callback(_)) => true,
                None => false,
            };
            let must_redial = has_new_address && !can_keep_connection;

            inner.alternatives.retain(|alternative| alternative.address != last.address);
            if has_new_address {
                inner.next = Some(Arc::clone(&last.address));
                inner.dial_check = DialCheckSchedule::starting_now();
            }

            // Reconnect if one of the peer's keys was removed, because the open session may have
            // been authenticated with that key.
            let has_lost_a_key = inner.pins.iter().any(|pin| !pins.contains(pin));
            inner.address = Arc::clone(&last.address);
            inner.pins = pins;
            must_redial || has_lost_a_key
        });

        if should_reconnect {
            self.reconnect();
        }
    }

    /// Shuts the connection down, and makes the sender reconnect without waiting for the backoff.
    fn reconnect(&self) {
        self.cut();
        self.outbox.retry_now();
    }

    /// Shuts the connection down immediately. The sender then reconnects, unless the outbox is
    /// closed.
    pub(crate) fn cut(&self) {
        self.with(|inner| {
            if let Some(socket) = &inner.socket {
                // Fails only if the socket is already disconnected.
                let _ = socket.shutdown(Shutdown::Both);
            }
        });
    }

    /// Sets how long sent data may stay unacknowledged before the open connection fails
    /// (`TCP_USER_TIMEOUT`).
    pub(crate) fn set_user_timeout(&self, user_timeout: Duration) {
        self.with(|inner| {
            if let Some(socket) = &inner.socket {
                // Fails only if the socket is closing.
                socket::set_user_timeout(socket, user_timeout).ok();
            }
        });
    }

    /// Stores the current socket, so that another thread can shut it down with `cut`. Pass `None`
    /// when the connection attempt or the session has ended.
    pub(super) fn set_socket(&self, socket: Option<Arc<TcpStream>>) {
        self.with(|inner| inner.socket = socket);
    }

    /// Returns the results of earlier connections to the peer's resolved IP addresses.
    pub(super) fn address_history(&self) -> AddressHistory {
        self.with(|inner| inner.history.clone())
    }

    /// Sets the state of the connection. Returns whether the state has changed.
    pub(super) fn set_condition(&self, condition: LinkCondition) -> bool {
        self.with(|inner| {
            let has_changed = inner.condition != condition;
            inner.condition = condition;
            has_changed
        })
    }

    /// Calls `change` with the mutable state, while holding its lock.
    ///
    /// `change` must not call a method that takes this lock again, such as `cut` or `reconnect`.
    /// That is why several methods compute a flag inside the closure, and act on it afterwards.
    fn with<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        change(&mut lock(&self.inner))
    }
}
