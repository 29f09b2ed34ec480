//! Loads the state at the start: checks that it belongs to this node and is sound, and that the
//! other voters belong to the same cluster.

use std::time::Duration;

use quorate_config::settings::cluster::parse_config;
use quorate_config::settings::node::NodeSettings;
use quorate_config::wire::cluster_query::{ClusterAnswer, SameCluster};
use quorate_config::wire::state_metadata::{Binding, Former, StateMetadata};
use quorate_protocol::durable::{Durable, Identity};
use quorate_protocol::founding::Lineage;
use quorate_protocol::meeting::{Claim, DecisionWait, Leadership, Standing, Tag, Verdict};
use quorate_protocol::membership::Member;
use quorate_protocol::recovery::Recovery;
use quorate_protocol::types::{Pin, StorageId, Term};
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};

use crate::network::callback::CALLS_WITHIN;
use crate::network::cluster_query::{Found, Origin, OwnCluster, Question};
use crate::network::identity_checks::recoveries::{ends_for, is_end_of_cluster, is_rival, verdict};
use crate::network::identity_checks::{founded_beside, refusal_by_older};
use crate::network::recovery_watch::{announce_end, ask_former_voters};
use crate::network::tls::Keys;
use crate::setup::first_start::StateOrigin;
use crate::setup::identity;
use crate::setup::init;
use crate::setup::recovery::old_states;
use crate::storage::disk_metadata::DiskMetadata;
use crate::storage::state_dir::StateDir;
use crate::storage::state_file::StateFile;
use crate::storage::{RENEW, machine_binding};

/// The quiet period of the only voter of a document, which needs no other node to become master. As
/// long as that document was never edited, other nodes may have been initialized with a longer one.
/// They call every two seconds, and get this much time to say so, or a whole promise if that is
/// longer. A quick restart is no exception: `init` cannot ask a node while it is stopped.
const ALONE_AND_QUIET: Duration = Duration::from_secs(3);

/// How long voters that are asked at each start may take to answer; living ones answer at once.
const AT_RESTART: Duration = Duration::from_secs(2);

/// The record to start with: that on disk, possibly with a longer quiet period.
pub(crate) fn first_record(state: &Durable, origin: StateOrigin) -> Durable {
    let ours = Lineage::of(&state.accepted);
    let awaits_first_master =
        ours.is_founding() || Recovery::of(&state.accepted).awaits_first_master();
    // Nobody has a longer version of a document that this process has just made up.
    let is_alone = ours.voters == 1 && awaits_first_master && origin == StateOrigin::Disk;
    let dead_after = state.committed.config.timing.dead_after();
    let least = if is_alone { ALONE_AND_QUIET.max(dead_after) } else { Duration::ZERO };
    Durable { promise_high_water: state.promise_high_water.max(least), ..state.clone() }
}

/// Records an orderly stop, so that the next process can tell a restart from a power cut (R160).
pub(crate) fn note_stop(disk_metadata: &DiskMetadata, timeout: Duration) {
    if disk_metadata.note_stop(clock::boot_id()) && !disk_metadata.await_stop_written(timeout) {
        log::warn!(
            "cannot record this stop in the state file, so this node may still stay out for the \
             recovered cluster after its next start: check the disk, and restart quorate again"
        );
    }
}

/// This node's identity, and its identities in former clusters.
pub(crate) fn identities(store: &StateFile) -> Vec<Identity> {
    let own = &store.last().identity;
    let of_former =
        |one: Former| Identity { cluster: one.cluster, generation: one.generation, ..own.clone() };
    let formers = store.disk_metadata().formers().into_iter().map(of_former);
    let set_aside = old_states(store.directory()).into_iter().map(|(state, _)| state.identity);
    let mut all = vec![own.clone()];
    for one in formers.chain(set_aside) {
        if !all.iter().any(|known| (known.cluster, &known.node) == (one.cluster, &one.node)) {
            all.push(one);
        }
    }
    all
}

/// As long as this cluster never had a master, its other voters may belong to another one. Asks
/// those that answer before this node sends anything that counts. A cluster that was recovered by
/// force asks the voters of the former ones at every start; if it has ended, it tells them.
pub(crate) fn ask_other_voters(
    store: &mut StateFile,
    settings: &NodeSettings,
    keys: &Keys,
) -> Result<(), Failure> {
    let outcome = check_suspended(&store.disk_metadata().marks())
        .and_then(|()| check_other_voters(store, settings, keys));
    let marks = store.disk_metadata().marks();
    if ended_for_another(&marks).is_some() {
        let Durable { identity, accepted, .. } = store.last();
        let formers: Vec<Former> = marks.formers().cloned().collect();
        announce_end(keys, identity, accepted, &formers, &Origin::dialing(init::sources(settings)));
    }
    outcome
}

fn check_other_voters(
    store: &mut StateFile,
    settings: &NodeSettings,
    keys: &Keys,
) -> Result<(), Failure> {
    let Durable { identity, accepted, committed, .. } = &store.last().clone();
    if accepted.config.members.voter(&identity.node, identity.storage).is_none() {
        return Ok(());
    }
    let is_new = Recovery::of(accepted).awaits_first_master();
    let origin = Origin::dialing(init::sources(settings));
    let formers = store.disk_metadata().formers();
    if !formers.is_empty() {
        let timeout = if is_new { init::PATIENCE } else { AT_RESTART };
        let own = OwnCluster::of(accepted, committed);
        let found = ask_former_voters(keys, identity, accepted, own, &formers, &origin, timeout)?;
        return check_former_voters(store, &own, &found);
    }
    if !is_new {
        return Ok(());
    }
    let others = accepted.config.members.voters().filter(|voter| voter.id != identity.node);
    let others: Vec<Member> = others.cloned().collect();
    let ours = Lineage::of(accepted);
    let question = Question { document: ours, ..Question::of(identity, accepted) };
    question
        .ask_all(keys, &others, &origin, init::PATIENCE)?
        .iter()
        .try_for_each(|(voter, found)| check_voter(store, &ours, voter, found))
}

/// Ends this cluster, or waits for another one to end.
fn check_former_voters(
    store: &mut StateFile,
    own: &OwnCluster,
    found: &[(Member, Found)],
) -> Result<(), Failure> {
    let last = store.last().clone();
    if let Some(words) = ends_for(found, own, &mut DecisionWait::default(), Duration::ZERO) {
        return stop(store, &words);
    }
    let may_act = |found| matches!(verdict(found), Some(Verdict::Undecided | Verdict::Yields));
    // A voter that cannot be dialed is queried only once it has called.
    let formers = store.disk_metadata().formers();
    let awaits_call =
        own.recovery.awaits_first_master() && formers.iter().any(|it| !it.undialable.is_empty());
    if awaits_call || found.iter().any(|(_, found)| is_rival(found) || may_act(found)) {
        let quiet = last.accepted.config.timing.dead_after() * 2;
        let least = if awaits_call { CALLS_WITHIN + ALONE_AND_QUIET } else { ALONE_AND_QUIET };
        let promise_high_water = quiet.max(least);
        // A start counts as a write only where there is something new to write (R54).
        if promise_high_water > last.promise_high_water {
            store.write(Durable { sequence: last.sequence + 1, promise_high_water, ..last })?;
        }
    }
    Ok(())
}

fn check_voter(
    store: &mut StateFile,
    ours: &Lineage,
    voter: &Member,
    found: &Found,
) -> Result<(), Failure> {
    match found {
        Found::Answers(ClusterAnswer::Same(theirs)) if theirs.storage == voter.storage => {
            let SameCluster { lists_you, document, .. } = theirs;
            if !lists_you && ours.stops_for_voter(document) {
                return stop(store, &founded_beside(&voter.id, ours, document));
            }
            let is_another = *lists_you && document.is_founded_apart_from(ours);
            if is_another {
                return Err(Failure::new(Exit::Config, init::other_file(&voter.id)));
            }
            Ok(())
        }
        Found::Answers(ClusterAnswer::Recovered { generation, successor, .. })
            if successor.as_ref().is_none_or(|theirs| !theirs.has_ended) =>
        {
            remember_recovery(store, successor.as_ref().and_then(|theirs| theirs.tag))?;
            let message = format!(
                "this cluster was recovered by force without this node, and continues on {0} as \
                 generation {generation}. To join it, {RENEW}. To keep this side instead, stop {0} \
                 first, then start this daemon",
                voter.id
            );
            Err(Failure::new(Exit::Config, message))
        }
        Found::Older { takes_our_key: false } if ours.position.term == Term(0) => {
            Err(Failure::new(Exit::Config, refusal_by_older(&voter.id)))
        }
        Found::Answers(_)
        | Found::Older { .. }
        | Found::OtherKey
        | Found::Silent(_)
        | Found::Unclear(_) => Ok(()),
    }
}

/// A start that is refused because of a recovery counts as an orderly stop of a node that has met
/// it: the node stays out after a power cut, and asks again when it is started by hand (R160).
fn remember_recovery(store: &mut StateFile, tag: Option<Tag>) -> Result<(), Failure> {
    let ours = Standing { leadership: Leadership::NeverLed, uptime: Duration::ZERO };
    let mut exclusions = store.disk_metadata().exclusions();
    exclusions.meet(ours, Claim { tag, is_complete: false, has_member_key: true });
    store.disk_metadata().set_exclusions(&exclusions);
    store.disk_metadata().note_stop(clock::boot_id());
    Ok(store.probe()?)
}

/// Silences this disk permanently, also after a restart.
fn stop(store: &mut StateFile, words: &str) -> Result<(), Failure> {
    store.disk_metadata().suspend(words);
    store.probe()?;
    check_suspended(&store.disk_metadata().marks())
}

/// Loads the state, checks that it belongs to this node, and writes it back (R5).
pub(crate) fn load_state(
    directory: StateDir,
    settings: &NodeSettings,
    pin: Pin,
) -> Result<StateFile, Failure> {
    let mut store = StateFile::load(directory, parse_config)?;
    let marks = store.disk_metadata().marks();
    if ended_for_another(&marks).is_some() {
        // Nothing is written. `ask_other_voters` tells them, and refuses the start.
        return Ok(store);
    }
    check_suspended(&marks)?;
    check_identity(store.last(), settings, pin)?;
    let storage = store.last().identity.storage;
    let binding = check_place(store.directory(), storage, &marks, settings.may_move)?;
    store.disk_metadata().bind(binding);
    store.disk_metadata().note_start(clock::boot_id().as_deref());
    identity::spend_storage(store.directory())?;
    store.probe()?;
    Ok(store)
}

/// A disk that is known to have forgotten votes stays silenced, however often it is started: the
/// nodes that know may be absent at the next start (R54).
pub(crate) fn check_suspended(marks: &StateMetadata) -> Result<(), Failure> {
    let Some(why) = &marks.suspended else { return Ok(()) };
    Err(Failure::new(Exit::Config, format!("{why}; {RENEW}")))
}

/// Why the cluster of a state was ended in favour of another one, if it was.
pub(crate) fn ended_for_another(marks: &StateMetadata) -> Option<&str> {
    marks.suspended.as_deref().filter(|why| is_end_of_cluster(why))
}

/// Checks that the state is on its own machine and in its own directory; otherwise it may be one of
/// two copies. Returns the binding from now on.
pub(crate) fn check_place(
    directory: &StateDir,
    storage: StorageId,
    marks: &StateMetadata,
    may_move: bool,
) -> Result<Binding, Failure> {
    let now = machine_binding::here(directory, storage);
    let found = machine_binding::differences(&marks.binding, &now);
    if !found.is_empty() && !may_move {
        let message = format!(
            "the state here was written elsewhere: there is {} now. If the old location is gone \
             for good, and this is its final state and not a backup or snapshot, run `quorate \
             confirm-moved` and start quorate again. Otherwise this is a copy that may have \
             forgotten votes: {RENEW}",
            found.join(", ")
        );
        return Err(Failure::new(Exit::Config, message));
    }
    Ok(machine_binding::joined(marks.binding.clone(), now))
}

/// A state belongs to one node with one key; any other was copied here (F54).
fn check_identity(state: &Durable, settings: &NodeSettings, pin: Pin) -> Result<(), Failure> {
    let ours = &state.identity.node;
    if *ours != settings.id {
        let message = format!(
            "the state here is that of node {ours} of cluster {} ({}), and node.yaml says this is \
             {}: put the right id into node.yaml, or pass the right --state-dir. If this node's \
             own state is lost, {RENEW}",
            state.accepted.config.name, state.identity.cluster, settings.id
        );
        return Err(Failure::new(Exit::Config, message));
    }
    let documents = [&state.accepted, &state.committed];
    let listed = documents.iter().filter_map(|one| one.config.members.find(ours));
    // A disk that does not count yet may be waiting for its line in the document, including its
    // key.
    let mut entries = listed.filter(|member| member.storage == state.identity.storage).peekable();
    if entries.peek().is_some() && !entries.any(|member| member.pins().any(|one| one == pin)) {
        let message = format!(
            "the state here is that of {ours} in cluster {} ({}), which knows it by another key \
             than the one here: put the right key back into the keys directory. If it is the state \
             that belongs to another machine, {RENEW}",
            state.accepted.config.name, state.identity.cluster
        );
        return Err(Failure::new(Exit::Config, message));
    }
    let storage = state.identity.storage;
    let found = documents.iter().filter_map(|one| one.config.members.find(ours));
    if !found.into_iter().any(|member| !member.votes() || member.storage == storage) {
        log::warn!(
            "this node will not vote: cluster.yaml lists another storage id for {ours}, \
                    this disk has {storage}"
        );
    }
    Ok(())
}
