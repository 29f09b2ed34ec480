//! `quorate recover`: continues after a majority was lost permanently, with a new generation of the
//! cluster. It has one voter, and is made from the best of what is left (R61-R63).
//!
//! - It is refused while a voter of the old generation answers: there would be two masters.
//! - The old state is set aside first, so that a crash leaves a node without a state rather than
//!   with two.
//! - Its term and its id can never have been used by the old generation or by an earlier recovery.

use std::io::{self, BufRead, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::settings::cluster;
use quorate_config::settings::cluster::parse_config;
use quorate_config::settings::extension::{self, NEEDS_FULL_BUILD};
use quorate_config::settings::paths::Paths;
use quorate_config::wire::attachment;
use quorate_config::wire::backup::Backup;
use quorate_config::wire::document_archive::Archive;
use quorate_config::wire::state_metadata::StateMetadata;
use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::recovery;
use quorate_protocol::types::{NodeId, Pin, Position};
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};

use crate::documents::export::FILE;
use crate::events::logger;
use crate::membership::author;
use crate::setup::identity;
use crate::setup::init::{CommandOutput, InitPlan, plan};
use crate::setup::load_state;
use crate::setup::recovery::backup::{at, options};
use crate::setup::recovery::former_clusters;
use crate::setup::recovery::new_generation::{self, Generation};
use crate::setup::recovery::voter_probe;
use crate::setup::recovery::{files, set_aside};
use crate::storage::RENEW;
use crate::storage::state_dir::StateDir;
use crate::storage::state_file::{STATE_FILE, StateFile};
use crate::storage::{config_files, machine_binding};

/// No promise is longer than half of this, however much the clocks of two machines differ.
const LATELY_MS: u64 = 600_000;
/// The tolerated difference between the clocks of two machines.
const CLOCKS_DIFFER: Duration = Duration::from_secs(60);

/// One survivor: its data, and where that was found.
pub(super) struct Survivor {
    shown: String,
    pub(super) has: Backup,
}

impl Survivor {
    /// What it contributes to the new generation.
    fn told(&self) -> recovery::Survivor<'_> {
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

/// `quorate recover --generation`.
///
/// # Errors
/// Why it was refused; nothing was changed then.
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
    let keys = identity::keys_in_need(&directory, &plan.settings.id)?;
    let voters = voters(&directory, &survivors, &plan.settings.id);
    let formers = former_clusters::all(best, &survivors, &plan.settings.id);
    let found = voter_probe::take(&keys, &plan.settings, &best.has, &voters, &formers)?;
    voter_probe::check_gone(found, &voter_probe::undialable(&formers), off)?;
    if let Some(text) = &plan.node_yaml {
        config_files::create(&places.config.path, text)?;
    }
    begin(directory, &plan, &survivors, best, keys.pin())
}

/// The same without asking voters or the operator, and without output.
pub fn begin_generation(places: &Paths, paths: &[PathBuf]) -> Result<CommandOutput, Failure> {
    let plan = plan(&options(places))?;
    let directory = StateDir::make(&places.state_dir.path)?;
    let survivors = survivors(&directory, paths)?;
    let best = best(&survivors)?;
    check_clock(&survivors)?;
    let keys = identity::keys_in_need(&directory, &plan.settings.id)?;
    begin(directory, &plan, &survivors, best, keys.pin())
}

/// This node will be the only voter, so it has to be able to lead (R195).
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

/// All available states and backups.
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

/// The latest document of the latest generation; among equals, this node's own (R61).
fn best(survivors: &[Survivor]) -> Result<&Survivor, Failure> {
    let rank = |one: &Survivor| one.told().rank();
    let newest = survivors.iter().map(rank).max().expect("somebody survived");
    let best = survivors.iter().find(|one| rank(one) == newest).expect("it is one of them");
    let stranger = survivors
        .iter()
        .find(|one| one.has.generation == newest.0 && one.has.cluster != best.has.cluster);
    match stranger {
        None => Ok(best),
        Some(stranger) => Err(refused(format!(
            "{} is of cluster {} and {} of cluster {}: leave out the files of other clusters",
            best.shown, best.has.cluster, stranger.shown, stranger.has.cluster
        ))),
    }
}

/// Prints a table of what each survivor has, for comparison.
fn show(survivors: &[Survivor], best: &Survivor) -> Result<(), Failure> {
    let mut rows = vec![
        ["", "OF", "CLUSTER", "GEN", "TERM", "TAKEN", "COMMITTED", "REVISION", "FROM"]
            .map(str::to_owned),
    ];
    for one in survivors {
        let Backup { accepted, committed, .. } = &one.has;
        rows.push([
            if std::ptr::eq(one, best) { "best" } else { "" }.to_owned(),
            one.has.node.to_string(),
            accepted.config.name.to_string(),
            one.has.generation.to_string(),
            one.has.term.to_string(),
            accepted.position.to_string(),
            committed.position.to_string(),
            accepted.revision.to_string(),
            format!("{}{}", one.shown, at(&one.has.made)),
        ]);
    }
    let widths: Vec<usize> = (0..rows[0].len())
        .map(|column| rows.iter().map(|row| row[column].len()).max())
        .map(|width| width.expect("there is a row"))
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

/// The operator has to name the cluster, so that no other one is recovered by mistake.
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

/// A recovery that was ended in favour of a cluster with a master must not be the basis of another
/// one: voters that are silent now may have been active since.
fn check_ended(directory: &StateDir) -> Result<(), Failure> {
    if !directory.has(STATE_FILE) {
        return Ok(());
    }
    let (_, marks) = StateFile::read_marked(directory, parse_config)?;
    let Some(why) = load_state::ended_for_another(&marks) else { return Ok(()) };
    Err(refused(format!(
        "{why}. To join that cluster, {RENEW}. If it is lost for good by now, do the same, then \
         name the state file that is kept, or a newer backup, to this command"
    )))
}

/// The new term is taken from the wall clock, so that it is above those of any other recovery. A
/// clock that is behind a known time is therefore refused.
fn check_clock(survivors: &[Survivor]) -> Result<(), Failure> {
    if clock::read().wall_ns / 1_000_000 < recovery::CLOCK_MIN_MS {
        return Err(refused(format!(
            "this machine's clock shows {}, so it was never set: set it first, since the new \
             fencing tokens come from it",
            clock::wall_text()
        )));
    }
    // Both texts have a format that sorts by time.
    let latest = clock::wall_seconds(CLOCKS_DIFFER);
    let written = |one: &Survivor| {
        let documents = [&one.has.accepted, &one.has.committed].into_iter();
        let edits = documents.filter_map(|document| document.byline.as_ref());
        let edits = edits.map(|byline| clock::wall_text_of_seconds(byline.at_ms));
        edits.chain([one.has.made.clone()]).max().unwrap_or_default()
    };
    let newest = survivors.iter().map(written).max().unwrap_or_default();
    if newest <= latest {
        return Ok(());
    }
    Err(refused(format!(
        "this machine's clock shows {}, and what is left of the cluster is from {newest}: set the \
         clock first, since the new fencing tokens come from it",
        clock::wall_text()
    )))
}

/// All voters of all documents, except this node, at every known address. The exported cluster.yaml
/// is read, too, since somebody may have entered new addresses there.
fn voters(directory: &StateDir, survivors: &[Survivor], me: &NodeId) -> Vec<Member> {
    let exported = config_files::read_if_there(&directory.path().join(FILE)).ok().flatten();
    let exported = exported.and_then(|text| cluster::parse_agreed(&text, FILE).ok()).map(Arc::new);
    let documents = survivors.iter().flat_map(|one| [&one.has.accepted, &one.has.committed]);
    let configs = documents.map(|document| Arc::clone(&document.config)).chain(exported);
    let mut voters: Vec<Member> = Vec::new();
    for config in configs {
        for voter in config.members.voters().filter(|voter| voter.id != *me) {
            let is_it = |known: &Member| known.address == voter.address && known.pin == voter.pin;
            if !voters.iter().any(is_it) {
                voters.push(voter.clone());
            }
        }
    }
    voters
}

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
    let known: Vec<_> = survivors.iter().map(Survivor::told).collect();
    let term = recovery::first_term(&known, clock::read().wall_ns / 1_000_000);
    let new = Generation { cluster: new_cluster, number, term, forced: &forced, only: &only };
    let body = new_generation::next(&old.accepted.body, &old.accepted.config, &new)
        .map_err(|why| refused(format!("the old cluster.yaml cannot be rewritten: {why}")))?;
    let first = first_state(&directory, &known, old, &body, &new)?;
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
    if directory.has(STATE_FILE) {
        let kept = set_aside(&directory)?;
        notes.push(format!("the old state is kept as {}", directory.path().join(kept).display()));
    }
    let store = StateFile::found(directory, first, marks)?;
    identity::spend_storage(store.directory())?;
    notes.push(format!(
        "{} is the only voter of cluster {}, generation {number}, id {new_cluster}, from term \
         {term} on: start `quorate serve`, then let the others join: on each of them `quorate init \
         --renew`, here `quorate invite`, and there `quorate join -`",
        only.id, old.accepted.config.name
    ));
    Ok(CommandOutput { text: String::new(), notes })
}

/// This node's line: that of the old document, as a voter with the current key and a new disk.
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

/// A state with a term far above all known ones, which is silent for as long as any promise can
/// last (R63).
fn first_state(
    directory: &StateDir,
    known: &[recovery::Survivor<'_>],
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
    // Open incidents go on in the new generation, and nobody is told of them twice (N1).
    let document = attachment::inherit(&document, &old.accepted)
        .map_err(|error| refused(format!("the new cluster.yaml would be {error}")))?;
    let identity = Identity { cluster, generation, node: only.id.clone(), storage: only.storage };
    let first = recovery::first_state(identity, document, known);
    let earlier = earlier_promises(directory).unwrap_or_default();
    Ok(Durable { promise_high_water: first.promise_high_water.max(earlier), ..first })
}

/// The longest promise in recent documents, as far as this node kept them: a timing that was
/// shortened just now may still be relied on.
fn earlier_promises(directory: &StateDir) -> Option<Duration> {
    let documents = Archive::read(directory.path()).ok()?.documents;
    let lately_ms = (clock::read().wall_ns / 1_000_000).saturating_sub(LATELY_MS);
    let lately = clock::wall_text_of_seconds(lately_ms);
    let replaced = documents.iter().skip(1).map(|next| next.time.as_ref());
    let was_in_force = |time: Option<&String>| time.is_none_or(|time| *time >= lately);
    let in_force = documents.iter().zip(replaced).filter(|(_, time)| was_in_force(*time));
    let configs = in_force.filter_map(|(one, _)| cluster::parse_agreed(&one.body, FILE).ok());
    configs.map(|config| config.timing.dead_after()).max()
}
