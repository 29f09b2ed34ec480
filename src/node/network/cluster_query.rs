//! Queries that ask a member which cluster it belongs to and which document it has, and the
//! answers. They reveal a cluster that was founded twice, or recovered elsewhere, before two
//! masters act.
//!
//! Silence is not a refusal. A stranger learns only that it is one.

use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::unbounded;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::wire::cluster_query::{
    ClusterAnswer, ClusterQuery, SameCluster, Successor, disk_named, named, tag_of,
};
use quorate_config::wire::hello::FeatureLevel;
use quorate_config::wire::proof::SessionNumber;
use quorate_protocol::durable::{Document, Identity};
use quorate_protocol::founding::Lineage;
use quorate_protocol::meeting::{Claim, Completion, Leadership, Tag, Verdict};
use quorate_protocol::membership::Member;
use quorate_protocol::recovery::Recovery;
use quorate_protocol::types::{ClusterId, NodeId, Position, StorageId, Term};
use quorate_system::failure::{Exit, Failure};
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;

use crate::input_sink::ClusterState;
use crate::network::callback;
use crate::network::connect::{AddressHistory, ConnectError, ConnectOptions, Dialer, Sources};
use crate::network::identity_checks::recoveries::Proved;
use crate::network::keys::pin_of;
use crate::network::recovery_watch::announce_yield;
use crate::network::session::{Reply, Session, SessionError};
use crate::network::state::NetworkState;
use crate::network::tls::{self, Keys, PinnedKeys};

/// How long a member that accepted the connection may take to prove its key and to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// What was found at a member's address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Found {
    /// Nothing answers there, for this reason.
    Silent(String),
    /// A key other than the member's answers there: a new one of its own, or that of another
    /// machine.
    OtherKey,
    /// Something accepts connections there but has proved nothing, for this reason.
    Unclear(String),
    /// It is that member, with a release that cannot tell more.
    Older {
        /// Whether it accepts our key.
        takes_our_key: bool,
    },
    /// It is that member, and it answers.
    Answers(ClusterAnswer),
}

/// The routes that a query can take.
#[derive(Clone)]
pub(crate) struct Origin {
    sources: Sources,
    /// The network of a running daemon, which may have callbacks.
    network: Option<Arc<NetworkState>>,
}

impl Origin {
    pub(crate) fn dialing(sources: Sources) -> Self {
        Self { sources, network: None }
    }

    pub(crate) fn of(shared: &Arc<NetworkState>) -> Self {
        Self { sources: shared.sources(), network: Some(Arc::clone(shared)) }
    }
}

/// The node that asks, and the cluster that it asks about.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) storage: StorageId,
    pub(crate) document: Lineage,
    /// The asking node's own cluster, if that was recovered by force from the one it asks about.
    pub(crate) successor: Option<OwnCluster>,
    /// All clusters from which that one was recovered.
    pub(crate) lineage: Vec<ClusterId>,
    /// As in [`ClusterQuery`].
    pub(crate) ended: Option<Tag>,
    pub(crate) yielded_to: Option<Tag>,
}

/// A recovered cluster, as its own nodes know it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnCluster {
    pub(crate) cluster: ClusterId,
    pub(crate) generation: u64,
    pub(crate) recovery: Recovery,
    pub(crate) completion: Completion,
}

impl OwnCluster {
    /// By the documents alone, before any peer has sent its hello.
    pub(crate) fn of(accepted: &Document, committed: &Document) -> Self {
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

    /// Of a running node.
    pub(crate) fn running(shared: &NetworkState, state: &ClusterState) -> Self {
        let own = Self::of(&state.accepted, &state.committed);
        let is_mixed = has_older_voter(shared, state);
        Self { completion: if is_mixed { Completion::Incomplete } else { own.completion }, ..own }
    }

    pub(crate) fn tag(&self) -> Tag {
        tag_of(self.cluster)
    }

    fn told(&self, number: &SessionNumber, has_ended: bool) -> Successor {
        Successor {
            cluster: named(self.cluster, number),
            generation: self.generation,
            began: self.recovery.began,
            newest: self.recovery.newest,
            has_ended,
            tag: Some(self.tag()),
            is_complete: self.completion == Completion::Complete,
        }
    }
}

/// Whether a voter runs a release that knows no verdicts. Voters that have not greeted this process
/// do not count: the lost ones never will, and if one of them ends a recovery, R103 applies.
fn has_older_voter(shared: &NetworkState, state: &ClusterState) -> bool {
    let level = |voter: &Member| shared.peer_directory.of(&voter.id).level;
    state.accepted.config.members.voters().filter_map(level).any(|it| it < FeatureLevel::RECORDS)
}

impl Question {
    /// The question of a node that must never prevail over the cluster that it asks: it claims the
    /// lowest possible position.
    pub(crate) fn of(identity: &Identity, document: &Document) -> Self {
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

    /// Asks `member` at `address`; `config` says whose key has to answer.
    pub(crate) fn ask(
        &self,
        member: &Member,
        config: Arc<ClientConfig>,
        address: &str,
        origin: &Origin,
    ) -> Found {
        let network = origin.network.as_deref();
        if let Some(found) = network.and_then(|it| self.ask_by_callback(member, &config, it)) {
            return found;
        }
        match called(&config, address, &origin.sources) {
            Ok((session, deadline)) => self.exchange(member, session, deadline),
            Err(found) => *found,
        }
    }

    /// The answer over a connection that `member` has offered, or opens on request.
    fn ask_by_callback(
        &self,
        member: &Member,
        config: &Arc<ClientConfig>,
        network: &NetworkState,
    ) -> Option<Found> {
        let session = network.callbacks.take_offer(self.cluster, member.pin).or_else(|| {
            network.link_to(&member.id)?.dial_failure()?;
            let (socket, _) = callback::request(network, &member.id).ok()?;
            proved(config, socket, Deadline::after(ANSWER_WITHIN)).ok()
        })?;
        let found = self.exchange(member, session, Deadline::after(ANSWER_WITHIN));
        matches!(found, Found::Answers(_)).then_some(found)
    }

    /// Asks the node at `address`, whatever its key, whether this node's cluster was recovered by
    /// force. Returns its answer, if the other side knows this node's disk.
    fn ask_any_key(
        &self,
        member: &Member,
        config: Arc<ClientConfig>,
        address: &str,
        sources: &Sources,
    ) -> Option<ClusterAnswer> {
        let (session, deadline) = called(&config, address, sources).ok()?;
        let proof = disk_named(self.storage, &session.number().ok()?);
        let found = self.exchange(member, session, deadline);
        let Found::Answers(answer) = found else { return None };
        matches!(answer, ClusterAnswer::Recovered { yours, .. } if yours == Some(proof))
            .then_some(answer)
    }

    fn exchange(&self, member: &Member, mut session: Session, deadline: Deadline) -> Found {
        let Self { cluster, node, storage, document, successor, lineage, ended, yielded_to } = self;
        let answered = session.number().and_then(|number| {
            let query = ClusterQuery {
                cluster: named(*cluster, &number),
                yours: disk_named(member.storage, &number),
                node: node.clone(),
                storage: *storage,
                document: *document,
                successor: successor.map(|own| own.told(&number, false)),
                ended: *ended,
                yielded_to: *yielded_to,
            };
            let reply = session.ask_for_cluster(&query, deadline)?;
            // A member of our own cluster also knows the former one, but no longer belongs to it.
            // The same holds for a member of a cluster between the two, which is no rival (R105).
            let is_fellow = match &reply {
                Reply::Answer(ClusterAnswer::Recovered { successor: Some(theirs), .. }) => {
                    query.successor.is_some_and(|own| own.cluster == theirs.cluster)
                        || lineage.iter().any(|id| named(*id, &number) == theirs.cluster)
                }
                Reply::Answer(_) | Reply::Greeting => false,
            };
            Ok(if is_fellow { Reply::Answer(ClusterAnswer::Other) } else { reply })
        });
        session.send_close_notify();
        match answered {
            Ok(Reply::Answer(answer)) => Found::Answers(answer),
            Ok(Reply::Greeting) => Found::Older { takes_our_key: true },
            Err(ending) if ending.is_refusal_of_our_key() => Found::Older { takes_our_key: false },
            // The key is proved: whatever went wrong afterwards, the member is alive.
            Err(ending) => Found::Unclear(format!("it proved its key, and then: {ending}")),
        }
    }

    /// Asks all of `members` at once, and waits for the answers, at most `timeout`.
    pub(crate) fn ask_all(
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

/// Asks each member its own question, all at once, and waits for the answers, at most `timeout`.
pub(crate) fn ask_each(
    keys: &Keys,
    asked: Vec<(Question, Member)>,
    origin: &Origin,
    timeout: Duration,
) -> Result<Vec<(Member, Found)>, Failure> {
    let failed = |error| Failure::of_system(Exit::InputOutput, "cannot query the members", &error);
    let trust = Arc::new(PinnedKeys::default());
    trust.set(asked.iter().map(|(_, member)| member));
    let (sender, receiver) = unbounded();
    let late = Found::Silent("no answer yet".to_owned());
    let mut found: Vec<_> = asked.iter().map(|(_, one)| (one.clone(), late.clone())).collect();
    for (index, (question, member)) in asked.into_iter().enumerate() {
        let config = tls::dialing(keys, &trust, &member.id)
            .map_err(|error| Failure::new(Exit::BadData, error.to_string()))?;
        let sender = sender.clone();
        let origin = origin.clone();
        let body = move || {
            // The receiver may have stopped waiting.
            let found = question.ask(&member, config, &member.address, &origin);
            sender.send((index, found)).ok();
        };
        spawn("ask", body).map_err(failed)?;
    }
    drop(sender);
    let deadline = Deadline::after(timeout);
    while let Ok((index, answer)) = receiver.recv_timeout(deadline.left()) {
        found[index].1 = answer;
    }
    Ok(found)
}

/// A session with the node at `address`, whose key is proved. A name may also have addresses of
/// others, which are passed over.
fn called(
    config: &Arc<ClientConfig>,
    address: &str,
    sources: &Sources,
) -> Result<(Session, Deadline), Box<Found>> {
    let options = ConnectOptions { sources, user_timeout: ANSWER_WITHIN, outbox: None };
    let silent = |why: ConnectError| Box::new(Found::Silent(why.to_string()));
    let mut dialer = Dialer::new(address, &AddressHistory::default(), options).map_err(silent)?;
    let mut other_key = None;
    loop {
        let (socket, _) = match dialer.connect() {
            Ok(connected) => connected,
            Err(why) => return Err(other_key.unwrap_or_else(|| silent(why))),
        };
        let deadline = Deadline::after(ANSWER_WITHIN);
        match proved(config, Arc::new(socket), deadline) {
            Ok(session) => return Ok((session, deadline)),
            Err(ending) if ending.is_wrong_key() => other_key = Some(Box::new(unproved(&ending))),
            Err(ending) => return Err(Box::new(unproved(&ending))),
        }
    }
}

fn proved(
    config: &Arc<ClientConfig>,
    socket: Arc<TcpStream>,
    deadline: Deadline,
) -> Result<Session, SessionError> {
    let mut session = Session::calling(socket, tls::for_asking(Arc::clone(config)))?;
    session.handshake(deadline)?;
    Ok(session)
}

fn unproved(ending: &SessionError) -> Found {
    match ending {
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
            Found::Unclear(format!("something accepts connections there: {ending}"))
        }
    }
}

/// Answers a caller that only asks about the cluster, and evaluates what it reports about itself.
pub(crate) fn receive(
    shared: &Arc<NetworkState>,
    mut session: Session,
    certificate: &CertificateDer<'_>,
    deadline: Deadline,
) -> Result<(), SessionError> {
    let pin = pin_of(certificate).map_err(SessionError::Tls)?;
    let query = session.receive_cluster_query(deadline)?;
    let number = session.number()?;
    // The cluster's id is no secret. The storage ids of members are only in its document.
    let lists_us = query.yours == disk_named(shared.hello.storage, &number);
    let Some(state) = shared.delivery.cluster_state() else { return Err(SessionError::Closed) };
    let checks = &shared.identity_checks;
    let own = OwnCluster::running(shared, &state);
    let former = checks.former(|id| query.cluster == named(id, &number));
    let lines = || state.lines_of(pin, query.storage);
    let lists_you = lines().next().is_some();
    let had_yielded = checks.yielded_to().is_some();
    let answer = if query.cluster == named(shared.hello.cluster, &number) {
        let by_storage = lists_us.then_some(Proved::StorageId);
        let proved = if state.has_key(pin) { Some(Proved::MemberKey) } else { by_storage };
        let verdict = proved.and_then(|proved| evaluate(shared, &state, &query, proved));
        let has_given_way = matches!(verdict, Some(Verdict::Yields | Verdict::NoMaster));
        ClusterAnswer::Same(SameCluster {
            storage: if lists_us { shared.hello.storage } else { StorageId([0; 16]) },
            lists_you,
            as_observer: lists_you && !lines().any(Member::votes),
            master: if has_given_way { None } else { state.master.clone() },
            verdict,
            formers: if state.has_key(pin) { checks.formers() } else { Vec::new() },
            document: Lineage::of(&state.accepted),
        })
    } else if let Some(former) = &former {
        ClusterAnswer::Recovered {
            generation: own.generation,
            term: own.recovery.newest,
            successor: Some(own.told(&number, checks.is_silenced())),
            yours: former.disks.get(&query.node).map(|disk| disk_named(*disk, &number)),
        }
    } else {
        ClusterAnswer::Other
    };
    let sent = session.answer_cluster_query(&answer, deadline);
    session.send_close_notify();
    if let ClusterAnswer::Same(SameCluster { lists_you: false, document, .. }) = answer
        && lists_us
    {
        checks.on_second_founding(&query, &document);
    }
    if let (Some(theirs), Some(former)) = (&query.successor, &former) {
        let is_theirs = |id| theirs.cluster == named(id, &number);
        // A cluster from which ours was recovered is no rival: its voters are asked (R105).
        if !is_theirs(own.cluster) && checks.former(is_theirs).is_none() {
            checks.meet_other_recovery(&query.node, pin, former, theirs, &own);
        }
    }
    // Voters that missed the notice may have elected a master that the recovery cannot reach.
    let is_led = query.successor.is_some() && state.standing.leadership == Leadership::Follower;
    if let Some(tag) = checks.yielded_to()
        && (!had_yielded || is_led)
    {
        announce_yield(shared, &state.accepted, tag);
    }
    sent
}

/// Evaluates what a query about this node's cluster reports. A recovery gets a verdict.
fn evaluate(
    shared: &NetworkState,
    state: &ClusterState,
    query: &ClusterQuery,
    proved: Proved,
) -> Option<Verdict> {
    let checks = &shared.identity_checks;
    let peer = &query.node;
    let has_member_key = proved == Proved::MemberKey;
    match query.ended {
        Some(tag) if tag != tag_of(shared.hello.cluster) => {
            checks.on_ended_recovery(peer, tag, proved);
        }
        // Only a recovered cluster can end.
        Some(_) if has_member_key && shared.hello.generation > 1 => checks.on_own_end(peer),
        Some(_) | None => {}
    }
    if has_member_key && let Some(tag) = query.yielded_to {
        checks.on_yield(peer, tag);
    }
    let theirs = query.successor.as_ref()?;
    if checks.is_silenced() {
        return Some(Verdict::NoMaster);
    }
    let is_complete = theirs.is_complete && !has_older_voter(shared, state);
    let claim = Claim { tag: theirs.tag, is_complete, has_member_key };
    Some(checks.answer_recovery(peer, theirs.generation, state.standing, claim))
}

/// `peer` proved its key and refused ours. Asks it why, since it may belong to a cluster that was
/// founded separately under the same id.
pub(crate) fn refused_by(
    shared: &Arc<NetworkState>,
    peer: &NodeId,
    address: &str,
    config: Arc<ClientConfig>,
) {
    let Some(state) = shared.delivery.cluster_state() else { return };
    let Some((listed, question)) = question_of_voter(shared, &state, peer) else { return };
    let found = question.ask(listed, config, address, &Origin::dialing(shared.sources()));
    shared.identity_checks.on_refusal(listed, &question.document, &found);
    if let Found::Answers(ClusterAnswer::Recovered { .. }) = found {
        offer_to_recovery(shared, address);
    }
}

/// A key other than that of `peer` answered at its address. It may still be `peer`, having
/// recovered the cluster by force under a new key, unless `peer` is connected as a member.
pub(crate) fn other_key_of(shared: &Arc<NetworkState>, peer: &NodeId, address: &str) {
    let Some(state) = shared.delivery.cluster_state() else { return };
    if shared.has_session(peer) {
        return;
    }
    let Some((listed, question)) = question_of_voter(shared, &state, peer) else { return };
    let Ok(config) = tls::calling_any_key(&shared.keyring.present_keys()) else { return };
    let Some(answer) = question.ask_any_key(listed, config, address, &shared.sources()) else {
        return;
    };
    // A storage id alone stops only a node that could take part in an election.
    if matches!(state.standing.leadership, Leadership::NeverLed | Leadership::Pending) {
        shared.identity_checks.on_recovery(peer, &answer, Proved::StorageId);
    }
    offer_to_recovery(shared, address);
}

/// A recovery of this cluster answered at `address`. It has to query this node if that is a voter
/// (R62), and may be unable to dial it.
pub(crate) fn offer_to_recovery(shared: &Arc<NetworkState>, address: &str) {
    let hello = &shared.hello;
    let state = shared.delivery.cluster_state();
    if state
        .is_some_and(|it| it.accepted.config.members.voter(&hello.node, hello.storage).is_some())
    {
        callback::offer(shared, address);
    }
}

/// The question for the voter `peer` of this node's document, if this node is a voter itself.
fn question_of_voter<'a>(
    shared: &NetworkState,
    state: &'a ClusterState,
    peer: &NodeId,
) -> Option<(&'a Member, Question)> {
    let hello = &shared.hello;
    let members = &state.accepted.config.members;
    let listed = members.find(peer).filter(|member| member.votes())?;
    members.voter(&hello.node, hello.storage)?;
    let question = Question {
        cluster: hello.cluster,
        node: hello.node.clone(),
        storage: hello.storage,
        document: Lineage::of(&state.accepted),
        successor: None,
        lineage: Vec::new(),
        ended: None,
        yielded_to: None,
    };
    Some((listed, question))
}
