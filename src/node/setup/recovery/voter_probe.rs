//! Checks whether any voter of a document is alive, by connecting to it or waiting for its call,
//! and asks the operator about those that do not answer. Silence is no proof: a node behind
//! a cut cable is silent too, and may be master.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{self, BufRead, IsTerminal};
use std::sync::Arc;

use crossbeam_channel::unbounded;
use quorate_config::settings::node::NodeSettings;
use quorate_config::wire::backup::Backup;
use quorate_config::wire::cluster_query::ClusterAnswer;
use quorate_config::wire::state_metadata::Former;
use quorate_protocol::durable::Identity;
use quorate_protocol::membership::Member;
use quorate_protocol::types::{NodeId, StorageId};
use quorate_system::failure::{Exit, Failure};
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;

use crate::events::logger;
use crate::network::callback::CALLS_WITHIN;
use crate::network::cluster_query::{Found, Origin, Question, ask_each};
use crate::network::keys::pin_of;
use crate::network::listen_sockets::ListenSockets;
use crate::network::session::{HANDSHAKE_LIMIT, Session};
use crate::network::tls::{Keys, Listening, PinnedKeys};
use crate::setup::init::{self, PATIENCE};
use crate::setup::recovery::recover::refused;
use crate::storage::RENEW;

/// Connects to all of `voters` of the cluster in `has`, and to those of the former clusters from
/// which it was made, at once.
pub(super) fn take(
    keys: &Keys,
    settings: &NodeSettings,
    has: &Backup,
    voters: &[Member],
    formers: &[Former],
) -> Result<Vec<(Member, Found)>, Failure> {
    let identity = Identity {
        cluster: has.cluster,
        generation: has.generation,
        node: settings.id.clone(),
        // No disk: this node asks without a vote.
        storage: StorageId([0; 16]),
    };
    let question = Question::of(&identity, &has.accepted);
    let mut asked: Vec<_> = voters.iter().map(|voter| (question.clone(), voter.clone())).collect();
    for former in formers.iter().filter(|former| former.cluster != has.cluster) {
        for voter in former.voters().filter(|voter| voter.id != identity.node) {
            let is_it = |known: &Member| known.address == voter.address && known.pin == voter.pin;
            if !asked.iter().any(|(_, known)| is_it(known)) {
                asked.push((Question { cluster: former.cluster, ..question.clone() }, voter));
            }
        }
    }
    let mut found = ask_each(keys, asked, &Origin::dialing(init::sources(settings)), PATIENCE)?;
    let undialable = undialable(formers);
    if !undialable.is_empty() && found.iter().all(|(_, it)| matches!(it, Found::Silent(_))) {
        let names: Vec<&str> = undialable.iter().map(|id| id.as_str()).collect();
        let names = names.join(", ");
        let seconds = CALLS_WITHIN.as_secs();
        logger::write_now(&format!("{names} cannot be dialed: waiting {seconds} s for a call"));
        let voters: Vec<Member> = found.iter().map(|(voter, _)| voter.clone()).collect();
        match await_call(keys, &settings.listen, &voters) {
            Ok(call) => found.extend(call),
            // The operator has to name these voters in any case.
            Err(error) => {
                logger::write_now(&format!("cannot listen on {}: {error}", settings.listen))
            }
        }
    }
    Ok(found)
}

/// The voters that a survivor reached only by callback.
pub(super) fn undialable(formers: &[Former]) -> BTreeSet<&NodeId> {
    formers.iter().flat_map(|former| &former.undialable).collect()
}

/// The first of `voters` that connects to this node's address and proves its key.
fn await_call(keys: &Keys, listen: &str, voters: &[Member]) -> io::Result<Option<(Member, Found)>> {
    let sockets = ListenSockets::open(listen);
    if !sockets.is_open()
        && let Some(failure) = sockets.failure()
    {
        return Err(io::Error::other(failure.to_string()));
    }
    let trust = Arc::new(PinnedKeys::default());
    trust.set(voters.iter());
    let config = Arc::new(Listening::new(keys, &trust).map_err(io::Error::other)?);
    let deadline = Deadline::after(CALLS_WITHIN);
    let (sender, callers) = unbounded();
    while let Some((socket, source)) = sockets.accept_by(deadline)? {
        let config = Arc::clone(&config);
        let sender = sender.clone();
        spawn("handshake", move || {
            let deadline = Deadline::after(HANDSHAKE_LIMIT);
            let session = Session::called(Arc::new(socket), &config, deadline);
            let certificate = session.and_then(|mut session| session.handshake(deadline)).ok()?;
            sender.send((pin_of(&certificate).ok()?, source)).ok()
        })?;
    }
    drop(sender);
    Ok(callers.iter().find_map(|(pin, source)| {
        let voter = voters.iter().find(|voter| voter.pins().any(|known| known == pin))?;
        Some((voter.clone(), Found::Unclear(format!("it connected from {}", source.ip()))))
    }))
}

/// Whether the results permit a recovery; `off` are the voters that the operator knows to be
/// switched off.
pub(super) fn check_gone(
    found: Vec<(Member, Found)>,
    undialable: &BTreeSet<&NodeId>,
    off: &[String],
) -> Result<(), Failure> {
    let mut alive = Vec::new();
    let mut silent = Vec::new();
    let mut has_other_key = false;
    for (voter, found) in found {
        match found {
            Found::Answers(ClusterAnswer::Recovered { generation, .. }) => {
                return Err(refused(format!(
                    "this cluster has already been recovered: {} at {} is at generation \
                     {generation}. To join it, {RENEW}",
                    voter.id, voter.address
                )));
            }
            Found::Silent(why) => silent.push((voter, why)),
            Found::OtherKey => {
                has_other_key = true;
                alive.push(format!("{} (another key answers at {})", voter.id, voter.address));
            }
            found @ (Found::Answers(_) | Found::Older { .. } | Found::Unclear(_)) => {
                alive.push(format!("{} ({})", voter.id, signs_of_life(&found)))
            }
        }
    }
    if !alive.is_empty() {
        let other_key = if has_other_key {
            ". Another key may be a new one of that node. If another machine has its address by \
             now, stop quorate there, too, until this is done"
        } else {
            ""
        };
        return Err(refused(format!(
            "a voter of the old generation is alive: {}. If they are a majority, the cluster needs \
             no recovery; if not, stop their daemons, name their state files here, and try \
             again{other_key}",
            alive.join(", ")
        )));
    }
    for (voter, why) in &silent {
        logger::write_now(&format!("{} did not answer at {}: {why}", voter.id, voter.address));
    }
    let is_known = |(voter, _): &(Member, String)| off.iter().any(|name| voter.id.as_str() == name);
    silent.retain(|silent| !is_known(silent));
    // One voter may have been asked at several addresses.
    silent.sort_by(|(one, _), (other, _)| one.id.cmp(&other.id));
    silent.dedup_by(|(one, _), (other, _)| one.id == other.id);
    if io::stdin().is_terminal() {
        return silent.iter().try_for_each(|(voter, _)| ask_about(voter));
    }
    let unchecked = silent.iter().map(|(voter, _)| &voter.id).filter(|id| undialable.contains(id));
    let unchecked: Vec<&str> = unchecked.map(NodeId::as_str).collect();
    if !unchecked.is_empty() {
        return Err(refused(format!(
            "{} cannot be dialed even when running, and did not call: make sure that those \
             machines are off, then list them with --off",
            unchecked.join(", ")
        )));
    }
    if off.is_empty() || silent.is_empty() {
        // A script that only names the cluster answers for all of them.
        return Ok(());
    }
    let names: Vec<&str> = silent.iter().map(|(voter, _)| voter.id.as_str()).collect();
    Err(refused(format!(
        "{} did not answer either, but may only be disconnected: if those machines are off too, \
         list them with --off",
        names.join(", ")
    )))
}

/// The operator has to confirm that each voter is switched off, by its name.
fn ask_about(voter: &Member) -> Result<(), Failure> {
    let mut question =
        format!("is the machine of {} switched off, or quorate stopped there? ", voter.id);
    write!(
        question,
        "If it is running, there will be two masters. Type {} if it is off:",
        voter.id
    )
    .expect("writing to a String succeeds");
    logger::write_now(&question);
    let mut line = String::new();
    io::stdin()
        .lock()
        .read_line(&mut line)
        .map_err(|error| Failure::of_system(Exit::InputOutput, "cannot read the answer", &error))?;
    if line.trim() == voter.id.as_str() {
        return Ok(());
    }
    Err(refused(format!(
        "{} was not confirmed to be off: switch that machine off, or stop quorate there, and try \
         again",
        voter.id
    )))
}

/// Why a voter is alive, or may be.
fn signs_of_life(found: &Found) -> String {
    match found {
        Found::Older { takes_our_key: false } => {
            "it answers, and does not know this node's key".to_owned()
        }
        Found::Answers(_) | Found::Older { .. } | Found::OtherKey => "it answers".to_owned(),
        Found::Unclear(why) | Found::Silent(why) => why.clone(),
    }
}
