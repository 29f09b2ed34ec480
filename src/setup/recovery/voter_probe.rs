//! Checks before a forced recovery whether any old voter is still running, by connecting to each
//! voter or waiting for it to connect. The operator must confirm that the voters that do not answer
//! are switched off. A missing answer proves nothing: a node behind a broken cable does not answer
//! either, and may still be master.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{self, BufRead, IsTerminal};
use std::sync::Arc;

use crossbeam_channel::unbounded;
use quorate_network::callback::CALLS_WITHIN;
use quorate_network::cluster_query::{Found, Origin, Question, ask_each};
use quorate_network::keys::pin_of;
use quorate_network::listen_sockets::ListenSockets;
use quorate_network::session::{HANDSHAKE_LIMIT, Session};
use quorate_network::tls::{Keys, Listening, PinnedKeys};
use quorate_protocol::durable::Identity;
use quorate_protocol::membership::Member;
use quorate_protocol::types::{NodeId, StorageId};
use quorate_settings::node::NodeSettings;
use quorate_storage::RENEW;
use quorate_system::failure::{Exit, Failure};
use quorate_system::logger;
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;
use quorate_wire::backup::Backup;
use quorate_wire::cluster_query::ClusterAnswer;
use quorate_wire::state_metadata::Former;

use crate::init::{self, PATIENCE};
use crate::recovery::recover::refused;

/// Queries the `voters` of the cluster in `backup` in parallel. If that cluster came from an
/// earlier recovery, the voters of the clusters that it replaced (`formers`) are queried too.
/// Returns the result for each voter.
pub(super) fn take(
    keys: &Keys,
    settings: &NodeSettings,
    backup: &Backup,
    voters: &[Member],
    formers: &[Former],
) -> Result<Vec<(Member, Found)>, Failure> {
    let identity = Identity {
        cluster: backup.cluster,
        generation: backup.generation,
        node: settings.id.clone(),
        // Use a null storage id, because this node sends the query without being a voter.
        storage: StorageId([0; 16]),
    };

    let question = Question::of(&identity, &backup.accepted);
    let mut queries: Vec<_> =
        voters.iter().map(|voter| (question.clone(), voter.clone())).collect();
    for former in formers.iter().filter(|former| former.cluster != backup.cluster) {
        for voter in former.voters().filter(|voter| voter.id != identity.node) {
            let is_duplicate =
                |known: &Member| known.address == voter.address && known.pin == voter.pin;
            if !queries.iter().any(|(_, known)| is_duplicate(known)) {
                queries.push((Question { cluster: former.cluster, ..question.clone() }, voter));
            }
        }
    }
    let mut found = ask_each(keys, queries, &Origin::dialing(init::sources(settings)), PATIENCE)?;

    // Some old voters accept no connections, so they cannot answer a query even if they are
    // running. Wait for them to connect to this node instead. The wait is pointless if any voter
    // has answered, because the recovery will then be refused anyway.
    let undialable = undialable(formers);
    if !undialable.is_empty() && found.iter().all(|(_, it)| matches!(it, Found::Silent(_))) {
        let names: Vec<&str> = undialable.iter().map(|id| id.as_str()).collect();
        let names = names.join(", ");
        let seconds = CALLS_WITHIN.as_secs();
        logger::write_now(&format!("{names} cannot be dialed: waiting {seconds} s for a call"));
        let voters: Vec<Member> = found.iter().map(|(voter, _)| voter.clone()).collect();
        match await_call(keys, &settings.listen, &voters) {
            Ok(call) => found.extend(call),
            // Failing to listen is not fatal. This node then cannot detect a running voter that
            // accepts no connections, but the operator must confirm in any case that such voters
            // are switched off.
            Err(error) => {
                logger::write_now(&format!("cannot listen on {}: {error}", settings.listen))
            }
        }
    }
    Ok(found)
}

/// Returns the voters of the old clusters (`formers`) that do not accept incoming connections.
/// Other nodes can talk to such a voter only if the voter opens the connection.
pub(super) fn undialable(formers: &[Former]) -> BTreeSet<&NodeId> {
    formers.iter().flat_map(|former| &former.undialable).collect()
}

/// Listens on `listen` for `CALLS_WITHIN`, and returns the first of `voters` that has connected and
/// proved its key.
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

    // Run each handshake in its own thread, so that a stalled connection does not block the others.
    // A successful handshake sends the caller's key and address to `callers`.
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

    // The iterator ends when all handshake threads have finished.
    Ok(callers.iter().find_map(|(pin, source)| {
        let voter = voters.iter().find(|voter| voter.pins().any(|known| known == pin))?;
        Some((voter.clone(), Found::Unclear(format!("it connected from {}", source.ip()))))
    }))
}

/// Checks that the query results in `found` permit a recovery: no old voter is running, and the
/// operator has confirmed that the unreachable voters are off. `undialable` are the voters that
/// never accept connections, and `off` lists the voters that the operator named with `--off`.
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
            found @ (Found::Answers(_) | Found::Unclear(_)) => {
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
    check_confirmed_off(silent, undialable, off)
}

/// Checks that the operator has confirmed that each voter in `silent` is switched off. `silent`
/// lists the voters that did not answer, each with the error of the query.
///
/// The voters in `off`, from the option `--off`, count as confirmed. If any others remain:
///
/// - With a terminal on stdin, the operator is prompted.
/// - Without a terminal but with `--off`, the check fails.
/// - With neither, the check fails only if one of them is in `undialable`. Such a voter never
///   accepts connections, so its silence proves nothing.
fn check_confirmed_off(
    mut silent: Vec<(Member, String)>,
    undialable: &BTreeSet<&NodeId>,
    off: &[String],
) -> Result<(), Failure> {
    silent.retain(|(voter, _)| !off.iter().any(|name| voter.id.as_str() == name));
    // Remove duplicates, because a voter may have been queried at several addresses.
    silent.sort_by(|(one, _), (other, _)| one.id.cmp(&other.id));
    silent.dedup_by(|(one, _), (other, _)| one.id == other.id);

    if io::stdin().is_terminal() {
        return silent.iter().try_for_each(|(voter, _)| ask_about(voter));
    }

    // Without a terminal, `--off` must name each voter that accepts no connections. Such a voter
    // does not answer a query even while it is running, so its silence means nothing.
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
        // The voters that did not answer count as switched off in two cases:
        //
        // - `--off` has named all of them, so `silent` is empty.
        // - A script runs the command without `--off`. The command requires the cluster's name, and
        //   passing that name counts as the script's confirmation.
        return Ok(());
    }
    let names: Vec<&str> = silent.iter().map(|(voter, _)| voter.id.as_str()).collect();
    Err(refused(format!(
        "{} did not answer either, but may only be disconnected: if those machines are off too, \
         list them with --off",
        names.join(", ")
    )))
}

/// Prompts the operator to confirm that `voter` is switched off, by typing the voter's name.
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

/// Describes the evidence that a voter is, or may be, running.
fn signs_of_life(found: &Found) -> String {
    match found {
        Found::Answers(_) | Found::OtherKey => "it answers".to_owned(),
        Found::Unclear(why) | Found::Silent(why) => why.clone(),
    }
}
