//! Implements `quorate recover`, for a cluster that has permanently lost its majority. The command
//! starts a new generation of the cluster with a single voter, from the newest of the surviving
//! states and backups (R61-R63).
//!
//! - The recovery is refused if a voter of the old generation still answers, because the two
//!   generations could each elect a master.
//! - The old state is renamed first, so that a crash leaves the node with no state rather than two.
//! - The new generation gets a term and a cluster id that neither the old generation nor an earlier
//!   recovery can have used.

use std::io::{self, BufRead, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_disk::state_dir::StateDir;
use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::recovery;
use quorate_protocol::types::{NodeId, Pin, Position};
use quorate_settings::cluster::parse_config;
use quorate_settings::extension::{self, NEEDS_FULL_BUILD};
use quorate_settings::paths::{Paths, STATE_FILE};
use quorate_settings::{cluster, config_files};
use quorate_storage::EXPORT_FILE;
use quorate_storage::state_file::StateFile;
use quorate_storage::{RENEW, machine_binding};
use quorate_system::failure::{Exit, Failure};
use quorate_system::{clock, logger};
use quorate_wire::attachment;
use quorate_wire::backup::Backup;
use quorate_wire::document_archive::Archive;
use quorate_wire::state_metadata::StateMetadata;

use crate::author;
use crate::init::{CommandOutput, InitPlan, plan};
use crate::recovery::backup::{at, options};
use crate::recovery::new_generation::{self, Generation};
use crate::recovery::{files, former_clusters, set_aside, uptime, voter_probe};
use crate::{identity, load_state};

/// How far back a recovery searches the earlier versions of cluster.yaml for a longer `dead_after`,
/// in milliseconds.
///
/// A voter promises its master not to vote for another node for the duration `dead_after`. If that
/// setting was lowered recently, a promise with the old duration may still be in effect. Ten
/// minutes is at least twice the longest possible promise, including clock drift.
const PROMISE_LOOKBACK_MS: u64 = 600_000;
/// The tolerated difference between the clocks of two machines.
const CLOCKS_DIFFER: Duration = Duration::from_mins(1);

/// A surviving state or backup of the old cluster.
pub(super) struct Survivor {
    /// Where the data was found, for messages: a file name, or "this node".
    pub(super) shown: String,
    /// The surviving data.
    pub(super) has: Backup,
}

impl Survivor {
    /// Returns the data in the form that the protocol's recovery rules use.
    fn summary(&self) -> recovery::Survivor<'_> {
        let Backup { generation, term, accepted, committed, promise_high_water, .. } = &self.has;
        recovery::Survivor {
            generation: *generation,
            term: (*term).max(accepted.config.term),
            accepted,
            committed,
            promise_high_water: *promise_high_water,
        }
    }
}

/// Implements `quorate recover --generation`.
///
/// `places` are the paths of this node's own files, and `paths` are the state files and backups of
/// other surviving nodes. `name` is the cluster's name as the operator confirmed it. `off` lists
/// the voters that the operator knows to be switched off.
///
/// # Errors
/// Returns the reason why the recovery was refused. In that case nothing was changed.
pub fn recover(
    places: &Paths,
    name: Option<&str>,
    off: &[String],
    paths: &[PathBuf],
) -> Result<CommandOutput, Failure> {
    let plan = plan(&options(places))?;
    let directory = StateDir::make(&places.state_dir.path)?;
    let survivors = survivors(&directory, paths)?;
    let best = best(&survivors)?;
    show(&survivors, best)?;

    check_name(&best.has, name)?;
    check_build(&best.has)?;
    check_ended(&directory)?;
    check_clock(&survivors)?;

    // Make sure that no voter of the old generation is still running.
    let keys = identity::keys_or_replacement(&directory, &plan.settings.id)?;
    let voters = voters(&directory, &survivors, &plan.settings.id);
    let formers = former_clusters::all(best, &survivors, &plan.settings.id);
    let found = voter_probe::take(&keys, &plan.settings, &best.has, &voters, &formers)?;
    voter_probe::check_gone(found, &voter_probe::undialable(&formers), off)?;

    if let Some(text) = &plan.node_yaml {
        config_files::create(&places.config.path, text)?;
    }
    begin(directory, &plan, &survivors, best, keys.pin())
}

/// Like `recover`, but does not query the old voters, prompt the operator, or print anything.
pub fn begin_generation(places: &Paths, paths: &[PathBuf]) -> Result<CommandOutput, Failure> {
    let plan = plan(&options(places))?;
    let directory = StateDir::make(&places.state_dir.path)?;
    let survivors = survivors(&directory, paths)?;
    let best = best(&survivors)?;
    check_clock(&survivors)?;
    let keys = identity::keys_or_replacement(&directory, &plan.settings.id)?;
    begin(directory, &plan, &survivors, best, keys.pin())
}

/// Checks that this build supports the cluster's configuration. This node will be the only voter,
/// so it must be able to become master (R195).
fn check_build(best: &Backup) -> Result<(), Failure> {
    if extension::is_full() || best.accepted.config.is_understood {
        return Ok(());
    }
    let message = format!(
        "the recovered cluster would have no master: its cluster.yaml {NEEDS_FULL_BUILD}. Install \
         the full build on this node, and run the command again"
    );
    Err(Failure::new(Exit::No, message))
}

/// Loads this node's own state, if it has one, and the state files and backups in `paths`.
fn survivors(directory: &StateDir, paths: &[PathBuf]) -> Result<Vec<Survivor>, Failure> {
    let mut found = Vec::new();
    if directory.has(STATE_FILE) {
        let (durable, marks) = StateFile::read_marked(directory, parse_config)?;
        let shown = "this node".to_owned();
        found.push(Survivor { shown, has: Backup::of(&durable, &marks, String::new()) });
    }
    for path in paths {
        found.push(Survivor { shown: path.display().to_string(), has: files::read(path)? });
    }

    if found.is_empty() {
        let message = "there is no state here, and no FILE is named: name the state files or \
                       backups of the survivors";
        return Err(Failure::new(Exit::NoInput, message));
    }
    Ok(found)
}

/// Returns the surviving state or backup to recover from. This is the one with the latest
/// generation, and within that generation the newest cluster.yaml. In a tie, this node's own state
/// wins (R61). Fails if another survivor of the same generation belongs to a different cluster.
fn best(survivors: &[Survivor]) -> Result<&Survivor, Failure> {
    let rank = |survivor: &Survivor| survivor.summary().rank();
    let newest = survivors.iter().map(rank).max().expect("`survivors` never returns an empty list");
    let best = survivors
        .iter()
        .find(|survivor| rank(survivor) == newest)
        .expect("some survivor has the highest rank");

    let foreign = survivors.iter().find(|survivor| {
        survivor.has.generation == best.has.generation && survivor.has.cluster != best.has.cluster
    });
    match foreign {
        None => Ok(best),
        Some(foreign) => Err(refused(format!(
            "{} is of cluster {} and {} of cluster {}: leave out the files of other clusters",
            best.shown, best.has.cluster, foreign.shown, foreign.has.cluster
        ))),
    }
}

/// Prints a table that compares the survivors.
fn show(survivors: &[Survivor], best: &Survivor) -> Result<(), Failure> {
    let mut rows = vec![
        ["", "OF", "CLUSTER", "GEN", "TERM", "TAKEN", "COMMITTED", "REVISION", "FROM"]
            .map(str::to_owned),
    ];
    for survivor in survivors {
        let Backup { accepted, committed, .. } = &survivor.has;
        rows.push([
            if std::ptr::eq(survivor, best) { "best" } else { "" }.to_owned(),
            survivor.has.node.to_string(),
            accepted.config.name.to_string(),
            survivor.has.generation.to_string(),
            survivor.has.term.to_string(),
            accepted.position.to_string(),
            committed.position.to_string(),
            accepted.revision.to_string(),
            format!("{}{}", survivor.shown, at(&survivor.has.made)),
        ]);
    }

    // Pad each column to its widest cell.
    let widths: Vec<usize> = (0..rows[0].len())
        .map(|column| rows.iter().map(|row| row[column].len()).max())
        .map(|width| width.expect("the table has at least its header row"))
        .collect();
    let mut text = String::new();
    for row in &rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }

    io::stdout()
        .write_all(text.as_bytes())
        .map_err(|error| Failure::of_system(Exit::InputOutput, "cannot write to stdout", &error))
}

/// Requires the operator to confirm the cluster's name, either in `given` or at a prompt. This
/// prevents recovering the wrong cluster by mistake.
fn check_name(best: &Backup, given: Option<&str>) -> Result<(), Failure> {
    let name = &*best.accepted.config.name;
    let typed = match given {
        Some(given) => given.to_owned(),
        None if io::stdin().is_terminal() => {
            logger::write_now(&format!(
                "this gives up every other node of cluster {name}, and whatever only they have. \
                 Type the cluster's name to continue:"
            ));
            let mut line = String::new();
            io::stdin().lock().read_line(&mut line).map_err(|error| {
                Failure::of_system(Exit::InputOutput, "cannot read the name", &error)
            })?;
            line.trim().to_owned()
        }
        None => {
            return Err(refused(format!("to continue, name the cluster: --cluster {name}")));
        }
    };

    if typed == name {
        return Ok(());
    }
    Err(refused(format!("the cluster is named `{name}`, not `{}`", typed.escape_debug())))
}

/// Refuses the recovery if this node's cluster has already been shut down in favor of a competing
/// cluster.
///
/// Such a shutdown means that the competing cluster had a master. That master may still be running,
/// even if no voter answers at the moment, and a recovery would create a second one.
fn check_ended(directory: &StateDir) -> Result<(), Failure> {
    if !directory.has(STATE_FILE) {
        return Ok(());
    }
    let (_, marks) = StateFile::read_marked(directory, parse_config)?;
    let Some(why) = load_state::shutdown_reason_of_cluster(&marks) else { return Ok(()) };
    Err(refused(format!(
        "{why}. To join that cluster, {RENEW}. If it is lost for good by now, do the same, then \
         name the state file that is kept, or a newer backup, to this command"
    )))
}

/// Refuses the recovery if the wall clock was never set, or is behind a timestamp in the surviving
/// data. The new cluster's first term is derived from the clock. With a clock that is behind, that
/// term might not exceed the terms of earlier recoveries.
fn check_clock(survivors: &[Survivor]) -> Result<(), Failure> {
    if clock::read().wall_ns / 1_000_000 < recovery::CLOCK_MIN_MS {
        return Err(refused(format!(
            "this machine's clock shows {}, so it was never set: set it first, since the new \
             fencing tokens come from it",
            clock::wall_text()
        )));
    }

    // The timestamps are compared as strings, which works because their format sorts
    // chronologically.
    let latest_plausible = clock::wall_seconds(CLOCKS_DIFFER);
    let newest = survivors.iter().map(last_written).max().unwrap_or_default();
    if newest <= latest_plausible {
        return Ok(());
    }
    Err(refused(format!(
        "this machine's clock shows {}, and what is left of the cluster is from {newest}: set the \
         clock first, since the new fencing tokens come from it",
        clock::wall_text()
    )))
}

/// Returns the latest timestamp in `survivor`: the time of its backup, or of an edit of its
/// cluster.yaml. The result is empty if there is no timestamp.
fn last_written(survivor: &Survivor) -> String {
    let documents = [&survivor.has.accepted, &survivor.has.committed].into_iter();
    let edits = documents.filter_map(|document| document.byline.as_ref());
    let edits = edits.map(|byline| clock::wall_text_of_seconds(byline.at_ms));
    edits.chain([survivor.has.made.clone()]).max().unwrap_or_default()
}

/// Returns the voters, except this node, from all surviving versions of cluster.yaml. A voter
/// appears once for each of its known addresses. The exported cluster.yaml in the state directory
/// is read too, because an operator may have entered new addresses there.
fn voters(directory: &StateDir, survivors: &[Survivor], me: &NodeId) -> Vec<Member> {
    // The exported file is optional, so it is skipped if it is unreadable or invalid.
    let exported = config_files::read_if_there(&directory.path().join(EXPORT_FILE)).ok().flatten();
    let exported =
        exported.and_then(|text| cluster::parse_agreed(&text, EXPORT_FILE).ok()).map(Arc::new);
    let documents = survivors.iter().flat_map(|one| [&one.has.accepted, &one.has.committed]);
    let configs = documents.map(|document| Arc::clone(&document.config)).chain(exported);

    let mut voters: Vec<Member> = Vec::new();
    for config in configs {
        for voter in config.members.voters().filter(|voter| voter.id != *me) {
            let is_duplicate =
                |known: &Member| known.address == voter.address && known.pin == voter.pin;
            if !voters.iter().any(is_duplicate) {
                voters.push(voter.clone());
            }
        }
    }
    voters
}

/// Returns the error for a recovery that was refused before anything was changed.
pub(super) fn refused(why: String) -> Failure {
    Failure::new(Exit::No, format!("nothing was changed: {why}"))
}

/// Creates the new generation, with this node as its only voter.
fn begin(
    directory: StateDir,
    plan: &InitPlan,
    survivors: &[Survivor],
    best: &Survivor,
    pin: Pin,
) -> Result<CommandOutput, Failure> {
    let old = &best.has;
    let only = only_member(&directory, plan, &old.accepted, pin)?;
    let new_cluster = identity::new_cluster()?;
    let number = old.generation.saturating_add(1);
    let forced = format!(
        "generation {number}, made by quorate recover on {} at {} from revision {} of cluster {}, \
         generation {}; remove this line when every old node has joined anew or is gone",
        only.id,
        clock::wall_text(),
        old.accepted.revision,
        old.cluster,
        old.generation
    );

    // Build the new cluster.yaml and the first state in memory.
    let summaries: Vec<_> = survivors.iter().map(Survivor::summary).collect();
    let term = recovery::first_term(&summaries, clock::read().wall_ns / 1_000_000);
    let new = Generation { cluster: new_cluster, number, term, forced: &forced, only: &only };
    let body = new_generation::next(&old.accepted.body, &old.accepted.config, &new)
        .map_err(|why| refused(format!("the old cluster.yaml cannot be rewritten: {why}")))?;
    let first = first_state(&directory, &summaries, old, &body, &new)?;

    let binding = machine_binding::here(&directory, only.storage);
    let formers = former_clusters::all(best, survivors, &only.id);
    let marks = StateMetadata { binding, ..StateMetadata::default() }.with_formers(formers);

    let mut notes = Vec::new();
    if old.accepted.config.is_suspended() {
        let note = "maintenance with `stop: true` is still on: nothing runs as master before \
                    `quorate maintenance off`";
        notes.push(note.to_owned());
    } else if old.accepted.config.maintenance.is_some() {
        notes.push("maintenance was on, and is off in the new generation".to_owned());
    }

    // Move the old state away before writing the new one. After a crash in between, the node has no
    // state at all, which is safer than having two.
    if directory.has(STATE_FILE) {
        let kept = set_aside(&directory)?;
        notes.push(format!("the old state is kept as {}", directory.path().join(kept).display()));
    }
    let store = StateFile::found(directory, first, marks)?;
    identity::spend_storage(store.directory())?;
    notes.extend(uptime::merge(store.directory(), survivors, old));

    notes.push(format!(
        "{} is the only voter of cluster {}, generation {number}, id {new_cluster}, from term \
         {term} on: start `quorate serve`, then let the others join: on each of them `quorate init \
         --renew`, here `quorate invite`, and there `quorate join -`",
        only.id, old.accepted.config.name
    ));
    Ok(CommandOutput { text: String::new(), notes })
}

/// Returns this node's entry for the new cluster.yaml: a voter with its current key and a new
/// storage id. The address and priority come from the old cluster.yaml if it lists this node.
fn only_member(
    directory: &StateDir,
    plan: &InitPlan,
    old: &Document,
    pin: Pin,
) -> Result<Member, Failure> {
    let id = plan.settings.id.clone();
    let storage = identity::new_storage(directory)?;
    let (address, priority) = match old.config.members.find(&id) {
        Some(listed) => (listed.address.clone(), listed.priority),
        None => (plan.address.clone()?.into(), cluster::PRIORITY_DEFAULT),
    };
    Ok(Member {
        id,
        address,
        role: MemberRole::Voter,
        priority,
        pin,
        next_pin: None,
        storage,
        is_in_sync: true,
        standby: None,
    })
}

/// Creates the first state of the new generation. Its term is far above all known terms. With this
/// state, the node does not vote until the lease of any old master has certainly expired (R63).
fn first_state(
    directory: &StateDir,
    summaries: &[recovery::Survivor<'_>],
    old: &Backup,
    body: &str,
    new: &Generation<'_>,
) -> Result<Durable, Failure> {
    let Generation { cluster, number: generation, term, only, .. } = *new;
    let position = Position { term, version: old.accepted.position.version.saturating_add(1) };
    let revision = old.accepted.revision.saturating_add(1);
    let mut document = cluster::document(body, "the new cluster.yaml", position, revision)
        .map_err(|problem| refused(problem.to_string()))?;
    document.byline = author::of(rustix::process::geteuid().as_raw(), &only.id);

    // Carry the open monitoring incidents over to the recovered cluster, so that nobody is alerted
    // about them a second time (N1).
    let document = attachment::inherit(&document, &old.accepted)
        .map_err(|error| refused(format!("the new cluster.yaml would be {error}")))?;

    let identity = Identity { cluster, generation, node: only.id.clone(), storage: only.storage };
    let first = recovery::first_state(identity, document, summaries);
    let earlier = earlier_promises(directory).unwrap_or_default();
    Ok(Durable { promise_high_water: first.promise_high_water.max(earlier), ..first })
}

/// Returns the largest `dead_after` among the recently replaced versions of cluster.yaml in this
/// node's archive. Returns `None` if there is no such version, or no readable archive.
///
/// A voter promises its master that it will vote for no other node for the duration `dead_after`.
/// If that setting was lowered recently, promises with the old, longer duration may still be in
/// effect.
fn earlier_promises(directory: &StateDir) -> Option<Duration> {
    let documents = Archive::read(directory.path()).ok()?.documents;
    let cutoff_ms = (clock::read().wall_ns / 1_000_000).saturating_sub(PROMISE_LOOKBACK_MS);
    let cutoff = clock::wall_text_of_seconds(cutoff_ms);

    // A version is recent if the next version replaced it after `cutoff`, or at an unknown time.
    let mut longest: Option<Duration> = None;
    for (version, next) in documents.iter().zip(documents.iter().skip(1)) {
        let is_recent = next.time.as_ref().is_none_or(|replaced_at| *replaced_at >= cutoff);
        if is_recent && let Ok(config) = cluster::parse_agreed(&version.body, EXPORT_FILE) {
            longest = longest.max(Some(config.timing.dead_after()));
        }
    }
    longest
}
