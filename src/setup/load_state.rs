//! Loads the node's state when the daemon starts. It checks that the state is valid and belongs to
//! this node, and that the other voters belong to the same cluster.
//!
//! This module uses these terms:
//!
//! - A *former* cluster is one that a forced recovery (`quorate recover`) has replaced with this
//!   cluster. Its voters may still be running.
//! - The *quiet period* is the time after startup in which a node does not vote. Before the
//!   restart, the node may have promised a master not to vote for any other node for a while. The
//!   quiet period waits out that promise. `promise_high_water` is the duration of the longest such
//!   promise.
//! - A node whose state is *suspended* must never vote with it again, for example because its disk
//!   was rolled back.
//!
//! The daemon calls these functions in this order:
//!
//! 1. `load_state` checks the state without using the network, and writes it back.
//! 2. `ask_other_voters` queries other nodes. It may suspend the state or extend the quiet period.
//! 3. `first_record` may extend the quiet period further, in the copy that the election uses.
//!
//! Every suspension prevents the start, and normally `load_state` fails. The exception is a
//! suspension because the whole cluster has been shut down (`shutdown_reason_of_cluster`). The
//! other voters must learn of that first, so `ask_other_voters` returns the error instead.

use std::time::Duration;

use quorate_disk::state_dir::StateDir;
use quorate_network::callback::CALLS_WITHIN;
use quorate_network::cluster_query::{Found, Origin, OwnCluster, Question};
use quorate_network::identity_checks::founded_beside;
use quorate_network::identity_checks::recoveries::{
    ends_for, is_end_of_cluster, is_rival, verdict,
};
use quorate_network::recovery_watch::{announce_end, ask_former_voters};
use quorate_network::tls::Keys;
use quorate_protocol::durable::{Durable, Identity};
use quorate_protocol::founding::Lineage;
use quorate_protocol::meeting::{Claim, DecisionWait, Leadership, Standing, Tag, Verdict};
use quorate_protocol::membership::Member;
use quorate_protocol::recovery::Recovery;
use quorate_protocol::types::{Pin, StorageId};
use quorate_settings::cluster::parse_config;
use quorate_settings::node::NodeSettings;
use quorate_storage::disk_metadata::DiskMetadata;
use quorate_storage::state_file::StateFile;
use quorate_storage::{RENEW, machine_binding};
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::cluster_query::{ClusterAnswer, SameCluster};
use quorate_wire::state_metadata::{Binding, Former, StateMetadata};

use crate::recovery::old_states;
use crate::state_origin::StateOrigin;
use crate::{identity, init};

/// How long the only voter of a new cluster waits after startup before it votes. `dead_after` is
/// used instead if it is longer.
///
/// The wait catches a setup mistake. Other nodes may have been initialized from a different
/// cluster.yaml, which lists them as voters too. Such nodes try to connect every two seconds, so
/// this node learns of them before it makes itself master.
///
/// The wait applies even after a quick restart, because another node may have been initialized
/// while this one was down.
const SOLE_VOTER_QUIET_PERIOD: Duration = Duration::from_secs(3);

/// The timeout for querying the voters of the clusters that a forced recovery has replaced. It is
/// short because the query is repeated at every start, and running voters answer at once.
const RESTART_QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the copy of `state` from which the election state machine starts. If this node is the
/// only voter of a new cluster, the copy has a longer delay between startup and the node's first
/// vote.
pub fn first_record(state: &Durable, origin: StateOrigin) -> Durable {
    // The cluster counts as new if its cluster.yaml has never been edited (`is_founding`), or if it
    // has had no master since it was created or recovered.
    let ours = Lineage::of(&state.accepted);
    let awaits_first_master =
        ours.is_founding() || Recovery::of(&state.accepted).awaits_first_master();

    // This node may be the only voter in its own cluster.yaml, while other nodes were initialized
    // from a version with more voters. That is possible only for a cluster.yaml that was loaded
    // from disk. If this process has just generated the file, no other version of it can exist.
    let may_have_unknown_peers =
        ours.voters == 1 && awaits_first_master && origin == StateOrigin::Disk;

    let dead_after = state.committed.config.timing.dead_after();
    let quiet_period_min = if may_have_unknown_peers {
        SOLE_VOTER_QUIET_PERIOD.max(dead_after)
    } else {
        Duration::ZERO
    };
    Durable { promise_high_water: state.promise_high_water.max(quiet_period_min), ..state.clone() }
}

/// Records a clean shutdown, so that the next daemon can distinguish a restart from a power cut
/// (R160).
pub fn note_stop(disk_metadata: &DiskMetadata, timeout: Duration) {
    if disk_metadata.note_stop(clock::boot_id()) && !disk_metadata.await_stop_written(timeout) {
        log::warn!(
            "cannot record this stop in the state file, so this node may still stay out for the \
             recovered cluster after its next start: check the disk, and restart quorate again"
        );
    }
}

/// Returns this node's identity, followed by its identities in the clusters that a forced recovery
/// has replaced.
pub fn identities(store: &StateFile) -> Vec<Identity> {
    let own = &store.last().identity;
    let identity_in = |former: Former| Identity {
        cluster: former.cluster,
        generation: former.generation,
        ..own.clone()
    };
    let formers = store.disk_metadata().formers().into_iter().map(identity_in);
    let set_aside = old_states(store.directory()).into_iter().map(|(state, _)| state.identity);

    let mut all = vec![own.clone()];
    for identity in formers.chain(set_aside) {
        let is_known =
            all.iter().any(|it| it.cluster == identity.cluster && it.node == identity.node);
        if !is_known {
            all.push(identity);
        }
    }
    all
}

/// Queries other voters before this node takes part in elections, and returns an error if the
/// daemon must not start.
///
/// - If this cluster has never had a master, its other voters are queried, because they may turn
///   out to belong to a different cluster.
/// - If a forced recovery created this cluster, the voters of the replaced clusters are queried at
///   every start.
/// - If this cluster has been shut down permanently in favor of a competing one, the voters are
///   told about the shutdown.
pub fn ask_other_voters(
    store: &mut StateFile,
    settings: &NodeSettings,
    keys: &Keys,
) -> Result<(), Failure> {
    let outcome = check_suspended(&store.disk_metadata().marks())
        .and_then(|()| check_other_voters(store, settings, keys));

    // If this cluster has been shut down permanently in favor of a competing one, tell the other
    // voters before the daemon exits. `check_other_voters` may only just have recorded that
    // shutdown, so read the metadata again.
    let marks = store.disk_metadata().marks();
    if shutdown_reason_of_cluster(&marks).is_some() {
        let Durable { identity, accepted, .. } = store.last();
        let formers: Vec<Former> = marks.formers().cloned().collect();
        announce_end(keys, identity, accepted, &formers, &Origin::dialing(init::sources(settings)));
    }
    outcome
}

/// Queries other voters before this node starts, and checks their answers. Which voters are queried
/// depends on the cluster:
///
/// - A cluster that a forced recovery has created queries the voters of the clusters that it
///   replaced.
/// - Any other cluster queries its own voters, but only until it has had its first master.
fn check_other_voters(
    store: &mut StateFile,
    settings: &NodeSettings,
    keys: &Keys,
) -> Result<(), Failure> {
    let Durable { identity, accepted, committed, .. } = &store.last().clone();
    // Skip the queries if this node has no vote. They only guard against the election of a second
    // master, and a node without a vote cannot help to elect one.
    if accepted.config.members.voter(&identity.node, identity.storage).is_none() {
        return Ok(());
    }

    // Despite its name, `Recovery` also describes a cluster that was never recovered. `is_new`
    // means that the cluster has had no master since it was created or recovered.
    let is_new = Recovery::of(accepted).awaits_first_master();
    let origin = Origin::dialing(init::sources(settings));
    let formers = store.disk_metadata().formers();
    if !formers.is_empty() {
        let timeout = if is_new { init::PATIENCE } else { RESTART_QUERY_TIMEOUT };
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

/// Handles the answers from the voters of the old clusters, which this cluster has replaced by a
/// forced recovery.
///
/// The answers may reveal a competing cluster. If that cluster takes precedence, ours is shut down
/// permanently. Otherwise, if the competing cluster may still have a master, this node delays its
/// first vote, to give that master time to stop.
fn check_former_voters(
    store: &mut StateFile,
    own: &OwnCluster,
    found: &[(Member, Found)],
) -> Result<(), Failure> {
    let last = store.last().clone();
    if let Some(reason) = ends_for(found, own, &mut DecisionWait::default(), Duration::ZERO) {
        return suspend_state(store, &reason);
    }

    let may_have_competitor = found.iter().any(|(_, answer)| may_have_master(answer));

    // Some voters of the replaced clusters may accept no connections (`undialable`). To query such
    // a voter, this node has to wait until the voter connects. That wait is needed only until this
    // cluster has elected its first master.
    let formers = store.disk_metadata().formers();
    let awaits_call =
        own.recovery.awaits_first_master() && formers.iter().any(|it| !it.undialable.is_empty());
    if !awaits_call && !may_have_competitor {
        return Ok(());
    }

    // Delay this node's first vote by raising `promise_high_water`, the time for which a node does
    // not vote after startup. The delay has to cover two things: the time that the voters of the
    // replaced clusters need to connect to this node, and two lease durations for an old master to
    // stop.
    let two_leases = last.accepted.config.timing.dead_after() * 2;
    let time_to_connect =
        if awaits_call { CALLS_WITHIN + SOLE_VOTER_QUIET_PERIOD } else { SOLE_VOTER_QUIET_PERIOD };
    let promise_high_water = two_leases.max(time_to_connect);

    // Write the state only if the delay before voting has grown. Each write raises the disk's write
    // count (`sequence`), and other nodes detect a rolled-back disk by a drop in that count. If
    // every start wrote the state, a few restarts would make up for the drop, and hide the rollback
    // (R54).
    if promise_high_water > last.promise_high_water {
        store.write(Durable { sequence: last.sequence + 1, promise_high_water, ..last })?;
    }
    Ok(())
}

/// Returns whether `answer`, from a voter of the old cluster that a forced recovery has replaced,
/// shows that another master may be active. That is the case if the voter has joined a competing
/// recovery, or if the old master may not have stopped yet.
fn may_have_master(answer: &Found) -> bool {
    is_rival(answer) || matches!(verdict(answer), Some(Verdict::Undecided | Verdict::Yields))
}

/// Checks the answer of one voter while this cluster has never had a master.
fn check_voter(
    store: &mut StateFile,
    ours: &Lineage,
    voter: &Member,
    found: &Found,
) -> Result<(), Failure> {
    match found {
        // The voter belongs to this node's cluster, and has the disk (storage id) that this node's
        // cluster.yaml lists for it.
        Found::Answers(ClusterAnswer::Same(theirs)) if theirs.storage == voter.storage => {
            let SameCluster { lists_you, document, .. } = theirs;

            // This node's cluster.yaml lists the voter. If the voter's cluster.yaml does not list
            // this node (`lists_you`), two separate clusters have been created with the same id.
            // One of them must stop, and `stops_for_voter` decides which. If it is ours, suspend
            // the state, so that this node never starts again.
            if !lists_you && ours.stops_for_voter(document) {
                return suspend_state(store, &founded_beside(&voter.id, ours, document));
            }

            // The voter lists this node, but its cluster.yaml has never been edited and differs
            // from ours. Unlike the case above, this fails the start without suspending the state.
            let has_other_initial_file = *lists_you && document.is_founded_apart_from(ours);
            if has_other_initial_file {
                return Err(Failure::new(Exit::Config, init::other_file(&voter.id)));
            }
            Ok(())
        }
        // The voter reports that a forced recovery has replaced this cluster with a new one
        // (`successor`). As far as the voter knows, the new cluster still exists.
        Found::Answers(ClusterAnswer::Recovered { generation, successor, .. })
            if !successor.has_ended =>
        {
            remember_recovery(store, successor.tag)?;
            let message = format!(
                "this cluster was recovered by force without this node, and continues on {0} as \
                 generation {generation}. To join it, {RENEW}. To keep this side instead, stop {0} \
                 first, then start this daemon",
                voter.id
            );
            Err(Failure::new(Exit::Config, message))
        }
        Found::Answers(_) | Found::OtherKey | Found::Silent(_) | Found::Unclear(_) => Ok(()),
    }
}

/// Records on disk that a forced recovery has replaced this node's cluster. The record bans this
/// node from the old cluster's elections, even after a power cut.
///
/// An operator can lift the ban by deliberately starting the daemon again, which then queries the
/// voters anew (R160). A start counts as deliberate only after a clean shutdown, so this function
/// also records the coming exit as clean.
fn remember_recovery(store: &mut StateFile, tag: Tag) -> Result<(), Failure> {
    // Ban this node from the elections of its old cluster. Such a ban normally begins when a member
    // of the new cluster contacts this node. Simulate that contact with `exclusions.meet`.
    let ours = Standing { leadership: Leadership::NeverLed, uptime: Duration::ZERO };
    let mut exclusions = store.disk_metadata().exclusions();
    exclusions.meet(ours, Claim { tag, is_complete: false, has_member_key: true });
    store.disk_metadata().set_exclusions(&exclusions);
    store.disk_metadata().note_stop(clock::boot_id());

    // `probe` writes the state file, including the changed metadata.
    Ok(store.probe()?)
}

/// Permanently suspends this node's state for `reason`, and returns the error that prevents the
/// start. The suspension survives restarts.
fn suspend_state(store: &mut StateFile, reason: &str) -> Result<(), Failure> {
    store.disk_metadata().suspend(reason);
    store.probe()?;
    check_suspended(&store.disk_metadata().marks())
}

/// Loads the state, checks that it belongs to this node, and writes it back (R5).
pub fn load_state(
    directory: StateDir,
    settings: &NodeSettings,
    pin: Pin,
) -> Result<StateFile, Failure> {
    let mut store = StateFile::load(directory, parse_config)?;
    let marks = store.disk_metadata().marks();
    if shutdown_reason_of_cluster(&marks).is_some() {
        // This cluster has been shut down permanently in favor of a competing one, so the daemon
        // must not start. Return the state without writing it, but do not fail yet.
        // `ask_other_voters` first has to tell the other voters about the shutdown, and then
        // returns the error.
        return Ok(store);
    }

    check_suspended(&marks)?;
    check_identity(store.last(), settings, pin)?;
    let storage = store.last().identity.storage;
    let binding = check_place(store.directory(), storage, &marks, settings.may_move)?;

    // Update the metadata, and write it together with the state.
    store.disk_metadata().bind(binding);
    store.disk_metadata().note_start(clock::boot_id().as_deref());
    identity::spend_storage(store.directory())?;
    store.probe()?;
    Ok(store)
}

/// Returns an error if the state is suspended, which means that it must never be used for voting
/// again.
///
/// A state is suspended when other nodes detect that its disk has lost votes. The suspension is
/// stored on disk, because those nodes may not be there to repeat the warning at the next start
/// (R54).
pub(crate) fn check_suspended(marks: &StateMetadata) -> Result<(), Failure> {
    let Some(why) = &marks.suspended else { return Ok(()) };
    Err(Failure::new(Exit::Config, format!("{why}; {RENEW}")))
}

/// If this node's cluster has been shut down permanently in favor of a competing cluster, returns
/// the recorded reason.
pub(crate) fn shutdown_reason_of_cluster(marks: &StateMetadata) -> Option<&str> {
    marks.suspended.as_deref().filter(|why| is_end_of_cluster(why))
}

/// Checks that the state is still on the machine and in the directory where it was written. A state
/// that turns up elsewhere may be a copy, whose original is still in use. Returns a `Binding` that
/// describes the current location, for the caller to store.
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

/// Checks that the state belongs to this node's name and key. If it does not, it was copied from
/// another node (F54).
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

    // This node's entries in the accepted and in the committed cluster.yaml.
    let documents = [&state.accepted, &state.committed];
    let entries: Vec<_> = documents.iter().filter_map(|it| it.config.members.find(ours)).collect();
    let storage = state.identity.storage;

    // Compare the key only with entries of cluster.yaml that have this disk's storage id. After a
    // disk replacement, cluster.yaml may still have the entry for the old disk, whose key need not
    // match.
    let of_this_disk: Vec<_> = entries.iter().filter(|member| member.storage == storage).collect();
    let is_key_listed = of_this_disk.iter().any(|member| member.pins().any(|one| one == pin));
    if !of_this_disk.is_empty() && !is_key_listed {
        let message = format!(
            "the state here is that of {ours} in cluster {} ({}), which knows it by another key \
             than the one here: put the right key back into the keys directory. If it is the state \
             that belongs to another machine, {RENEW}",
            state.accepted.config.name, state.identity.cluster
        );
        return Err(Failure::new(Exit::Config, message));
    }

    if entries.iter().all(|member| member.votes() && member.storage != storage) {
        log::warn!(
            "this node will not vote: cluster.yaml lists another storage id for {ours}, \
                    this disk has {storage}"
        );
    }
    Ok(())
}
