//! Sends and answers *cluster queries*, which ask a member which cluster it belongs to and which
//! cluster.yaml it has.
//!
//! The queries detect two kinds of conflict before two masters can act:
//!
//! - The cluster was *founded twice*: two nodes were initialized with the same cluster id, but from
//!   different files.
//! - After some nodes were lost, `quorate recover` created a new cluster (the *successor*) from the
//!   *former* one. The lost nodes have since come back. Only one cluster may continue: either the
//!   former one *yields*, or the successor *ends*.
//!
//! A node proves its identity either by its TLS key, or by knowing a storage id, which appears only
//! in cluster.yaml. An unrelated caller must learn nothing but that this is another cluster. Ids
//! are therefore sent as hashes that are valid for one TLS session; see `named` and `disk_named`. A
//! recovered cluster also has a *tag*, a hash of its id that never changes.
//!
//! No conclusion is drawn from a member that does not respond.
//!
//! This file sends queries; start at `Question::ask`. The child module `server` answers them, and
//! `after_failure` sends the queries that follow a failed connection.

mod after_failure;
mod server;

use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::unbounded;
use quorate_protocol::durable::{Document, Identity};
use quorate_protocol::founding::Lineage;
use quorate_protocol::meeting::{Completion, Tag};
use quorate_protocol::membership::Member;
use quorate_protocol::recovery::Recovery;
use quorate_protocol::types::{ClusterId, NodeId, Position, StorageId, Term};
use quorate_settings::cluster::ClusterDocument;
use quorate_system::failure::{Exit, Failure};
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;
use quorate_wire::cluster_query::{
    ClusterAnswer, ClusterQuery, Successor, disk_named, named, tag_of,
};
use quorate_wire::proof::SessionNumber;
use rustls::ClientConfig;

pub(crate) use self::after_failure::{
    offer_to_recovery, query_after_refusal, query_after_wrong_key,
};
pub(crate) use self::server::receive;
use crate::callback;
use crate::connect::{AddressHistory, ConnectError, ConnectOptions, Dialer, Sources};
use crate::session::{Session, SessionError};
use crate::state::NetworkState;
use crate::tls::{self, Keys, PinnedKeys};

/// How long a member may take to complete the TLS handshake and answer, after it has accepted the
/// connection.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The result of querying a member at its address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Found {
    /// No node responds at the address. The text gives the reason.
    Silent(String),
    /// The node at the address has an unexpected key. Either the member has a new key, or another
    /// machine has the address.
    OtherKey,
    /// The connection was accepted, but the handshake or the query failed. The text gives the
    /// reason.
    Unclear(String),
    /// The member has proved its key and answered the query.
    Answers(ClusterAnswer),
}

/// The ways in which a cluster query may reach a member: by dialing it, and optionally over a
/// connection that the member opens on request (a callback).
#[derive(Clone)]
pub struct Origin {
    sources: Sources,
    /// The network of the running daemon, if the query may use callbacks.
    network: Option<Arc<NetworkState>>,
}

impl Origin {
    /// Returns an `Origin` that reaches members only by dialing them, never by a callback.
    pub fn dialing(sources: Sources) -> Self {
        Self { sources, network: None }
    }

    /// Returns an `Origin` with which a query can reach a member in both ways: by dialing it, or by
    /// asking it over the daemon's network `shared` to connect to this node.
    pub(crate) fn of(shared: &Arc<NetworkState>) -> Self {
        Self { sources: shared.sources(), network: Some(Arc::clone(shared)) }
    }
}

/// The question that this node asks a member about its cluster. The ids are in plain form here.
/// `send_query` replaces the cluster ids by hashes that are specific to the TLS session, but sends
/// `storage` as it is.
///
/// `Question::of` builds a plain request for information. For other purposes, callers set more:
///
/// | purpose | fields that are set |
/// |---|---|
/// | detect a cluster that was founded twice | `document`, to the real summary |
/// | ask a voter of a former cluster whether that cluster continues | `successor`, `lineage` |
/// | announce that our recovered cluster has ended | `ended` |
/// | announce that our cluster has yielded to a recovered one | `yielded_to` |
#[derive(Clone, Debug)]
pub struct Question {
    /// The cluster that the query asks about.
    pub cluster: ClusterId,
    /// The name of the asking node.
    pub node: NodeId,
    /// The storage id of the asking node.
    pub storage: StorageId,
    /// A summary of the asking node's cluster.yaml.
    pub document: Lineage,
    /// Describes the asking node's cluster, if a forced recovery has created it from the cluster
    /// that the query is about. `None` for other queries.
    pub successor: Option<OwnCluster>,
    /// All earlier clusters from which the asking node's cluster was recovered. The list is not
    /// sent. `send_query` uses it to recognize an answer from one of these clusters, which is no
    /// rival.
    pub lineage: Vec<ClusterId>,
    /// Set if the query reports that the asking node's cluster has shut down permanently. Only a
    /// cluster that was created by a forced recovery does that. The value is a hash that identifies
    /// the cluster. See [`ClusterQuery`].
    pub ended: Option<Tag>,
    /// Set if the query reports that the asking node's cluster has given way to a new cluster,
    /// which a forced recovery has created. The value is a hash that identifies the new cluster.
    pub yielded_to: Option<Tag>,
}

/// Describes this node's own cluster and the forced recovery that created it.
#[derive(Clone, Copy, Debug)]
pub struct OwnCluster {
    pub(crate) cluster: ClusterId,
    pub(crate) generation: u64,
    pub recovery: Recovery,
    pub(crate) completion: Completion,
}

impl OwnCluster {
    /// Describes this node's cluster from its cluster.yaml.
    ///
    /// If a forced recovery has created the cluster, the description says whether that recovery is
    /// *complete*. A recovery is complete when the new cluster has had a master, and the `forced`
    /// line has been removed from cluster.yaml.
    pub fn of(accepted: &Document, committed: &Document) -> Self {
        let recovery = Recovery::of(accepted);
        let is_complete =
            !recovery.awaits_first_master() && ClusterDocument::of(committed).forced.is_none();

        Self {
            cluster: accepted.config.cluster,
            generation: accepted.config.generation,
            recovery,
            completion: if is_complete { Completion::Complete } else { Completion::Incomplete },
        }
    }

    pub(crate) fn tag(&self) -> Tag {
        tag_of(self.cluster)
    }

    /// Converts this description of the cluster to its wire format. The cluster id is not sent in
    /// the clear, but hashed with the TLS session's secret `number`.
    fn as_successor(&self, number: &SessionNumber, has_ended: bool) -> Successor {
        Successor {
            cluster: named(self.cluster, number),
            generation: self.generation,
            began: self.recovery.began,
            newest: self.recovery.newest,
            has_ended,
            tag: self.tag(),
            is_complete: self.completion == Completion::Complete,
        }
    }
}

impl Question {
    /// Builds a query that only asks for information, and can never make the queried cluster stop.
    ///
    /// If a query reveals that two clusters share an id, the cluster with the older cluster.yaml
    /// may have to stop. This query claims to have the oldest possible cluster.yaml, so the queried
    /// cluster is never the older one.
    pub fn of(identity: &Identity, document: &Document) -> Self {
        let position = Position { term: Term(0), version: 0 };
        Self {
            cluster: identity.cluster,
            node: identity.node.clone(),
            storage: identity.storage,
            document: Lineage { revision: 1, position, ..Lineage::of(document) },
            successor: None,
            lineage: Vec::new(),
            ended: None,
            yielded_to: None,
        }
    }

    /// Sends the query to `member`. If possible, uses a connection that the member opens to this
    /// node (a callback), and otherwise dials `address`. The TLS `config` determines which key is
    /// accepted.
    pub(crate) fn ask(
        &self,
        member: &Member,
        config: Arc<ClientConfig>,
        address: &str,
        origin: &Origin,
    ) -> Found {
        if let Some(network) = origin.network.as_deref()
            && let Some(found) = self.ask_by_callback(member, &config, network)
        {
            return found;
        }

        match dial_and_handshake(&config, address, &origin.sources) {
            Ok((session, deadline)) => self.exchange(member, session, deadline),
            Err(found) => *found,
        }
    }

    /// Sends the query over a connection that `member` opens to this node, either on its own
    /// initiative (an offer) or on request (a callback). Returns `None` if that yields no answer.
    fn ask_by_callback(
        &self,
        member: &Member,
        config: &Arc<ClientConfig>,
        network: &NetworkState,
    ) -> Option<Found> {
        // An offered session has already completed its TLS handshake, in `callback::accept`.
        let session = match network.callbacks.take_offer(self.cluster, member.pin) {
            Some(offered) => offered,
            None => {
                // Ask the member to connect to this node (a callback) only if dialing it is known
                // to fail.
                let needs_callback = network.link_to(&member.id)?.dial_failure().is_some();
                if !needs_callback {
                    return None;
                }

                let (socket, _) = callback::request(network, &member.id).ok()?;
                handshake(config, socket, Deadline::after(ANSWER_WITHIN)).ok()?
            }
        };

        let found = self.exchange(member, session, Deadline::after(ANSWER_WITHIN));
        matches!(found, Found::Answers(_)).then_some(found)
    }

    /// Asks the node at `address` whether a new cluster was created from ours by a forced recovery.
    /// Any TLS key is accepted from that node.
    ///
    /// Returns the answer only if it reports such a recovery, and contains proof that its sender
    /// knows our storage id. The query therefore carries zeros in place of that id.
    fn ask_any_key(
        &self,
        member: &Member,
        config: Arc<ClientConfig>,
        address: &str,
        sources: &Sources,
    ) -> Option<ClusterAnswer> {
        let (session, deadline) = dial_and_handshake(&config, address, sources).ok()?;
        let proof = disk_named(self.storage, &session.number().ok()?);
        let question = Self { storage: StorageId([0; 16]), ..self.clone() };
        let found = question.exchange(member, session, deadline);

        let Found::Answers(answer) = found else { return None };
        let is_proved =
            matches!(answer, ClusterAnswer::Recovered { yours, .. } if yours == Some(proof));
        is_proved.then_some(answer)
    }

    /// Sends the query over an established session, and interprets the reply.
    fn exchange(&self, member: &Member, mut session: Session, deadline: Deadline) -> Found {
        let answered = self.send_query(member, &mut session, deadline);
        session.send_close_notify();

        match answered {
            Ok(answer) => Found::Answers(answer),
            // The member has authenticated with its key, so it is alive. The result is therefore
            // `Unclear` rather than `Silent`, which would mean that no node responds.
            Err(error) => Found::Unclear(format!("it proved its key, and then: {error}")),
        }
    }

    /// Hashes the query's ids for `session`, sends the query, and waits for the reply.
    fn send_query(
        &self,
        member: &Member,
        session: &mut Session,
        deadline: Deadline,
    ) -> Result<ClusterAnswer, SessionError> {
        let Self { cluster, node, storage, document, successor, lineage, ended, yielded_to } = self;
        let number = session.number()?;

        // In a query, `successor` is never marked as ended. The field `ended` reports a shutdown.
        let has_ended = false;
        let successor = successor.map(|own| own.as_successor(&number, has_ended));
        let query = ClusterQuery {
            cluster: named(*cluster, &number),
            yours: disk_named(member.storage, &number),
            node: node.clone(),
            storage: *storage,
            document: *document,
            successor,
            ended: *ended,
            yielded_to: *yielded_to,
        };
        let answer = session.send_query(&query, deadline)?;

        // The answer `Recovered` means that the answering node's cluster was created by a forced
        // recovery of the cluster that we asked about. It is no rival if it is our own cluster, or
        // one from which ours was recovered. In these cases, replace the answer by `Other` (R105).
        let is_own_lineage = match &answer {
            ClusterAnswer::Recovered { successor: theirs, .. } => {
                query.successor.is_some_and(|own| own.cluster == theirs.cluster)
                    || lineage.iter().any(|id| named(*id, &number) == theirs.cluster)
            }
            ClusterAnswer::Same(_) | ClusterAnswer::Other => false,
        };
        Ok(if is_own_lineage { ClusterAnswer::Other } else { answer })
    }

    /// Sends the query to all `members` in parallel, and waits up to `timeout` for their answers.
    pub fn ask_all(
        &self,
        keys: &Keys,
        members: &[Member],
        origin: &Origin,
        timeout: Duration,
    ) -> Result<Vec<(Member, Found)>, Failure> {
        let asked = members.iter().map(|member| (self.clone(), member.clone())).collect();
        ask_each(keys, asked, origin, timeout)
    }
}

/// Sends each member its own query in parallel, and waits up to `timeout` for the answers. A member
/// that has not answered by then is reported as `Found::Silent`.
pub fn ask_each(
    keys: &Keys,
    asked: Vec<(Question, Member)>,
    origin: &Origin,
    timeout: Duration,
) -> Result<Vec<(Member, Found)>, Failure> {
    let failed = |error| Failure::of_system(Exit::InputOutput, "cannot query the members", &error);
    let trust = Arc::new(PinnedKeys::default());
    trust.set(asked.iter().map(|(_, member)| member));

    let (sender, receiver) = unbounded();
    // Every member counts as silent until its answer arrives.
    let late = Found::Silent("no answer yet".to_owned());
    let mut found: Vec<_> =
        asked.iter().map(|(_, member)| (member.clone(), late.clone())).collect();

    for (index, (question, member)) in asked.into_iter().enumerate() {
        let config = tls::dialing(keys, &trust, &member.id)
            .map_err(|error| Failure::new(Exit::BadData, error.to_string()))?;
        let sender = sender.clone();
        let origin = origin.clone();
        let body = move || {
            let found = question.ask(&member, config, &member.address, &origin);
            // Ignore a send error, which means that the caller has stopped waiting.
            sender.send((index, found)).ok();
        };
        spawn("ask", body).map_err(failed)?;
    }
    drop(sender);

    let deadline = Deadline::after(timeout);
    while let Ok((index, answer)) = receiver.recv_timeout(deadline.left()) {
        let (_, result) = &mut found[index];
        *result = answer;
    }
    Ok(found)
}

/// Connects to `address` and completes the TLS handshake. Returns the session and the deadline for
/// the answer.
///
/// A host name may also resolve to other machines. If one address has the wrong key, the next
/// address is tried.
fn dial_and_handshake(
    config: &Arc<ClientConfig>,
    address: &str,
    sources: &Sources,
) -> Result<(Session, Deadline), Box<Found>> {
    let options = ConnectOptions { sources, user_timeout: ANSWER_WITHIN, outbox: None };
    let silent = |why: ConnectError| Box::new(Found::Silent(why.to_string()));
    let mut dialer = Dialer::new(address, &AddressHistory::default(), options).map_err(silent)?;

    // If all addresses fail, a wrong key is a more informative result than silence.
    let mut other_key = None;
    loop {
        let (socket, _) = match dialer.connect() {
            Ok(connected) => connected,
            Err(why) => return Err(other_key.unwrap_or_else(|| silent(why))),
        };

        let deadline = Deadline::after(ANSWER_WITHIN);
        match handshake(config, Arc::new(socket), deadline) {
            Ok(session) => return Ok((session, deadline)),
            Err(error) if error.is_wrong_key() => {
                other_key = Some(Box::new(handshake_failure(&error)))
            }
            Err(error) => return Err(Box::new(handshake_failure(&error))),
        }
    }
}

fn handshake(
    config: &Arc<ClientConfig>,
    socket: Arc<TcpStream>,
    deadline: Deadline,
) -> Result<Session, SessionError> {
    let mut session = Session::calling(socket, tls::for_cluster_query(Arc::clone(config)))?;
    session.handshake(deadline)?;
    Ok(session)
}

/// Converts the error of a failed handshake to the result of the query.
fn handshake_failure(error: &SessionError) -> Found {
    match error {
        SessionError::Tls(rustls::Error::InvalidCertificate(_)) => Found::OtherKey,
        SessionError::Closed | SessionError::Socket(_) => {
            Found::Silent("the connection was accepted and closed immediately".to_owned())
        }
        SessionError::Tls(_)
        | SessionError::Late(_)
        | SessionError::Frame(_)
        | SessionError::Unexpected(_)
        | SessionError::Hello(_)
        | SessionError::Message(_) => {
            Found::Unclear(format!("something accepts connections there: {error}"))
        }
    }
}
