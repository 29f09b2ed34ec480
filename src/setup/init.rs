//! Implements `quorate init`, which creates a node's identity, and then its first state from a
//! cluster.yaml that lists the node. An existing identity or state is kept.
//!
//! A cluster is created in three steps:
//!
//! 1. `quorate init --cluster shop` on the first host prints a complete cluster.yaml.
//! 2. `quorate init` on each other host prints a line to add to that file.
//! 3. `quorate init --from cluster.yaml` on every host, with the identical file, creates the
//!    states.
//!
//! The module `node_settings` determines the node's name and address, and `network_checks` queries
//! the other voters before a state is created.

pub mod own_address;
mod node_settings;
mod network_checks;

use std::io::Write;
use std::path::{Path, PathBuf};

use quorate_disk::state_dir::StateDir;
use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::{Position, StorageId, Term};
use quorate_settings::cluster::{self, parse_config};
use quorate_settings::masks::masked;
use quorate_settings::paths::{Paths, STATE_FILE};
use quorate_settings::{ConfigError, config_files};
use quorate_storage::machine_binding;
use quorate_storage::state_file::StateFile;
use quorate_system::failure::{Exit, Failure};
use quorate_system::logger;
use quorate_wire::state_metadata::StateMetadata;

use self::network_checks::check_other_voters;
use crate::recovery::{WAY_BACK, old_states, set_aside};
use crate::{identity, load_state, used_terms};

pub use network_checks::sources;
pub(crate) use network_checks::{PATIENCE, check_port, other_file};
pub(crate) use node_settings::{Adjust, plan};
pub use node_settings::{InitPlan, adjusted_plan, check_name, leave_loopback};

/// The placeholder that is printed in a node's line if this host cannot determine its own address.
const ADDRESS_UNKNOWN: &str = "ADDRESS:9901";

/// The revision of a cluster's first cluster.yaml.
const FIRST_REVISION: u64 = 1;
/// The position (term and version) of a cluster's first cluster.yaml. The term is 0 because no
/// master wrote that file.
const FOUNDING: Position = Position { term: Term(0), version: 1 };

/// The options of `quorate init`.
#[derive(Clone, Debug)]
pub struct InitOptions {
    /// The paths of all files.
    pub paths: Paths,
    /// The node's name. The default is the first part of the host name.
    pub name: Option<String>,
    /// The address at which peers reach this node.
    pub advertise: Option<String>,
    /// If set, print a complete cluster.yaml for a cluster with this name, with this node as its
    /// first member.
    pub cluster: Option<String>,
    /// If set, create the state from this cluster.yaml. `-` means stdin.
    pub from: Option<PathBuf>,
}

/// The output of a command: data for stdout, messages for stderr.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommandOutput {
    /// The text for stdout.
    pub text: String,
    /// The messages for stderr.
    pub notes: Vec<String>,
}

/// Runs the command and prints its output. Returns the exit code.
pub fn init(options: &InitOptions) -> u8 {
    conclude(prepare(options))
}

/// Prints the outcome of a command. Returns the exit code.
pub fn conclude(outcome: Result<CommandOutput, Failure>) -> u8 {
    match outcome.and_then(|output| print(&output)) {
        Ok(()) => 0,
        Err(failure) => {
            logger::write_now(&failure.message);
            failure.exit.code()
        }
    }
}

/// Runs the command and returns its output without printing it.
///
/// # Errors
/// Returns the reason for the failure. Existing files are left unchanged.
pub fn prepare(options: &InitOptions) -> Result<CommandOutput, Failure> {
    // Check all options before anything is created.
    //
    // Read cluster.yaml before node.yaml, for the sake of the pipeline `quorate init --cluster … |
    // quorate init --from -`. Both commands start at the same time, and the first one creates
    // node.yaml. Reading cluster.yaml from stdin makes the second one wait until node.yaml exists.
    let from = options.from.as_deref().map(read_document).transpose()?;
    let mut plan = plan(options)?;
    if let Some(name) = &options.cluster {
        check_name(name, "cluster", "choose another with --cluster")?;
    }
    // Without `--from`, the command prints this node's line for cluster.yaml. Fail early if the
    // address for that line is unknown.
    if from.is_none() {
        plan.address.clone()?;
    }

    let directory = open(&options.paths)?;
    let mut notes = Vec::new();
    if from.is_none() {
        notes.extend(leave_loopback(&mut plan));
    }
    if let Some(text) = &plan.node_yaml {
        let path = &options.paths.config.path;
        config_files::create(path, text)?;
        notes.push(format!("created {} for node {}", path.display(), plan.settings.id));
    }

    match from {
        Some(from) => found(directory, &plan, from, notes),
        None => node_line_output(&directory, &plan, options.cluster.as_deref(), notes),
    }
}

/// A parsed cluster.yaml, together with the file name to show in messages.
struct SourceDocument {
    /// The file name, or "stdin".
    shown: String,
    document: Document,
}

/// Opens and locks the state directory. If a running daemon holds the lock, opens the directory
/// read-only instead. That is enough for a repeated `init`, which only has to read the existing
/// state and keys to see that there is nothing to do.
pub(super) fn open(paths: &Paths) -> Result<StateDir, Failure> {
    let path = &paths.state_dir.path;
    match StateDir::make(path) {
        Err(locked) if locked.exit == Exit::TryAgain => {
            let directory = StateDir::open_read_only(path)?;
            if directory.has(STATE_FILE) { Ok(directory) } else { Err(locked) }
        }
        outcome => outcome,
    }
}

/// Returns this node's line for cluster.yaml as the command's output, and creates the node's keys
/// and storage id if necessary. If `cluster_name` is given, the output is a complete cluster.yaml
/// instead. `notes` are the messages that have been collected so far.
pub(crate) fn node_line_output(
    directory: &StateDir,
    plan: &InitPlan,
    cluster_name: Option<&str>,
    mut notes: Vec<String>,
) -> Result<CommandOutput, Failure> {
    let member = member(directory, plan)?;
    let line = format!("{}\n", cluster::node_line(&member));
    let state = state_if_there(directory)?;

    let text = match (cluster_name, &state) {
        (Some(name), Some(state)) if name == &*state.committed.config.name => {
            notes.push(format!(
                "this node belongs to cluster {name} already, whose cluster.yaml this is{}",
                if directory.is_locked() { ": start `quorate serve`" } else { "" }
            ));
            masked(&state.committed.body)
        }
        (Some(_), Some(state)) => return Err(belongs_already(state)),
        (Some(name), None) => {
            notes.push(
                "save this as cluster.yaml, and run `quorate init --from cluster.yaml`; or let \
                 --start do it all"
                    .to_owned(),
            );
            format!("{}{line}", cluster::template(name, identity::reserved_cluster(directory)?))
        }
        (None, Some(state)) => {
            notes.push(format!("this node belongs to cluster {}", state.committed.config.name));
            line
        }
        (None, None) => {
            notes.push("put this line under `nodes:` in cluster.yaml".to_owned());
            notes.push(
                "to create a cluster instead: quorate init --cluster NAME --start".to_owned(),
            );
            notes.push(WAY_BACK.to_owned());
            line
        }
    };
    Ok(CommandOutput { text, notes })
}

/// Creates this node's state from the cluster.yaml in `from`.
fn found(
    directory: StateDir,
    plan: &InitPlan,
    from: SourceDocument,
    mut notes: Vec<String>,
) -> Result<CommandOutput, Failure> {
    let SourceDocument { shown, document } = from;

    // An existing state is replaced only if it has never been used.
    let replaced_state = match state_if_there(&directory)? {
        Some(state) if !may_replace(&directory, &state, &document)? => {
            return found_already(&directory, &state, &document, notes);
        }
        state => state,
    };

    // The file must list this node, and the other voters must not contradict the file.
    let ours = member(&directory, plan)?;
    check_listed(&shown, &document, &ours)?;
    let identity = Identity {
        cluster: document.config.cluster,
        generation: document.config.generation,
        node: ours.id,
        storage: ours.storage,
    };
    let keys = identity::load_keys(&directory)?;
    check_other_voters(&keys, &plan.settings, &identity, &document)?;

    let name = document.config.name.clone();
    let first = Durable { term: document.config.term, ..Durable::founding(identity, document) };
    let sequence = next_sequence(&directory, replaced_state.as_ref(), first.identity.storage);

    // The storage id is stored only in the old state file, which is about to be moved away. First
    // save the id in a separate file, so that it survives an interruption of this command.
    if replaced_state.is_some() {
        identity::store_storage_id(&directory, first.identity.storage)?;
        let kept = set_aside(&directory)?;
        notes.push(format!("this node has not voted yet: what it had is kept as {kept}"));
    }

    write_first_state(directory, Durable { sequence, ..first })?;
    let id = &plan.settings.id;
    notes.push(format!("node {id} now belongs to cluster {name}: start `quorate serve`"));
    Ok(CommandOutput { text: String::new(), notes })
}

/// Returns the write count with which a new state on the disk `storage` begins. The count continues
/// after the highest count in that disk's earlier states, including `replaced`.
///
/// It must not restart at 1, because other nodes take a falling count as a sign that the disk was
/// rolled back.
fn next_sequence(directory: &StateDir, replaced: Option<&Durable>, storage: StorageId) -> u64 {
    let old = old_states(directory);
    let earlier = old.iter().map(|(state, _)| state).chain(replaced);
    let of_this_disk = earlier.filter(|state| state.identity.storage == storage);
    of_this_disk.map(|state| state.sequence + 1).max().unwrap_or(1)
}

/// Writes a node's first state, and binds it to this machine and directory.
pub(crate) fn write_first_state(directory: StateDir, first: Durable) -> Result<(), Failure> {
    let binding = machine_binding::here(&directory, first.identity.storage);
    let used_term = used_terms::in_old_states(&directory, &first);
    let marks = StateMetadata { binding, used_term, ..StateMetadata::default() };
    let store = StateFile::found(directory, first, marks)?;
    identity::spend_storage(store.directory())
}

/// Returns whether `state` may be discarded and recreated from `document`, which is a different
/// initial cluster.yaml for the same cluster. This is safe only if the state has never been used:
/// the node has not voted, has not promised to support a master, and has not received a
/// cluster.yaml from a master.
fn may_replace(
    directory: &StateDir,
    state: &Durable,
    document: &Document,
) -> Result<bool, Failure> {
    let is_unused = state.vote.is_none()
        && state.promise_high_water.is_zero()
        && state.accepted.position == FOUNDING
        && state.accepted.revision == FIRST_REVISION;
    let is_other_file_of_same_cluster = state.accepted.body_hash() != document.hash
        && state.identity.cluster == document.config.cluster
        && state.identity.generation == document.config.generation;

    // A suspended state (one that is permanently barred from voting) is an error.
    //
    // `is_locked` means that this process holds the directory's lock. If it does not, a running
    // daemon is using the state, which must then not be replaced.
    let (_, marks) = StateFile::read_marked(directory, parse_config)?;
    load_state::check_suspended(&marks)?;
    Ok(is_unused && is_other_file_of_same_cluster && directory.is_locked())
}

/// Handles `init --from` on a node whose state must be kept. Succeeds only if the state already
/// contains the same cluster.yaml.
fn found_already(
    directory: &StateDir,
    state: &Durable,
    document: &Document,
    mut notes: Vec<String>,
) -> Result<CommandOutput, Failure> {
    // The stored cluster.yaml also counts as the same if it matches after normalizing. Earlier
    // releases stored the file with the host's line endings.
    let before = &state.accepted;
    let text = cluster::usual_spelling(&before.body, "cluster.yaml");
    let is_same =
        before.body_hash() == document.hash || text.is_ok_and(|text| *text == *document.body);
    if !is_same {
        return Err(belongs_already(state));
    }

    // Creating the state normally removes the separate file that held the storage id. An earlier
    // run may have been interrupted before that step, so remove the file here.
    if directory.is_locked() {
        identity::spend_storage(directory)?;
    }
    notes.push("this node already has this cluster.yaml: nothing to do".to_owned());
    Ok(CommandOutput { text: String::new(), notes })
}

fn belongs_already(state: &Durable) -> Failure {
    let message = format!(
        "this node belongs to cluster {} ({}) already, with another cluster.yaml; use quorate \
         apply to change a running cluster. This node's state is left as it is, since a second one \
         would forget its votes",
        state.accepted.config.name, state.identity.cluster
    );
    Failure::new(Exit::CannotCreate, message)
}

/// Reads and validates the cluster.yaml in `file`. `-` means stdin.
fn read_document(file: &Path) -> Result<SourceDocument, Failure> {
    let is_stdin = file == Path::new("-");
    let shown = if is_stdin { "stdin".to_owned() } else { file.display().to_string() };
    let text = if is_stdin {
        config_files::read_stdin()?
    } else {
        config_files::read_if_there(file)?
            .ok_or_else(|| Failure::new(Exit::NoInput, format!("{shown} does not exist")))?
    };

    let invalid = |problem: ConfigError| Failure::new(Exit::BadData, problem.to_string());
    let document = cluster::first_document(&text, &shown).map_err(invalid)?;
    let document = document.into_revision(FOUNDING, FIRST_REVISION);
    Ok(SourceDocument { document, shown })
}

/// Parses `text` as a cluster's first cluster.yaml. `shown` is the file name for error messages.
pub(crate) fn founding_document(text: &str, shown: &str) -> Result<Document, Failure> {
    cluster::document(text, shown, FOUNDING, FIRST_REVISION)
        .map_err(|problem| Failure::new(Exit::BadData, problem.to_string()))
}

/// Checks that cluster.yaml lists this node with its current key and storage id. Otherwise the
/// node's vote would not count.
fn check_listed(shown: &str, document: &Document, ours: &Member) -> Result<(), Failure> {
    let line = cluster::node_line(ours);
    let refuse = |what: String| {
        let message = format!("{what}. Its line must be:\n{line}");
        Err(Failure::new(Exit::Config, message))
    };

    let Some(listed) = document.config.members.find(&ours.id) else {
        return refuse(format!("{shown} does not list node {}", ours.id));
    };
    if !listed.pins().any(|pin| pin == ours.pin) {
        return refuse(format!("{shown} lists node {} with another `key` than its own", ours.id));
    }
    if listed.storage != ours.storage {
        return refuse(format!(
            "{shown} lists node {} with another `storage` than this disk has. If this node lost \
             its disk, its votes are lost too and it cannot come back as it was: {WAY_BACK}",
            ours.id
        ));
    }
    Ok(())
}

/// Returns this node's entry for cluster.yaml, and creates its keys and storage id if they do not
/// exist. If the node's address is unknown, the entry has a placeholder.
pub(crate) fn member(directory: &StateDir, plan: &InitPlan) -> Result<Member, Failure> {
    let id = plan.settings.id.clone();
    let keys = identity::keys_or_new(directory, &id)?;
    let storage = storage(directory)?;
    let address = plan.address.clone().unwrap_or_else(|_| ADDRESS_UNKNOWN.to_owned());

    Ok(Member {
        id,
        address: address.into(),
        role: MemberRole::Voter,
        priority: cluster::PRIORITY_DEFAULT,
        pin: keys.pin(),
        storage,
        next_pin: None,
        is_in_sync: true,
        standby: None,
    })
}

/// Returns this disk's storage id. The id comes from the state file if there is one, and otherwise
/// from the file in which an earlier `init` has reserved it. If neither exists, a new id is
/// generated.
pub(crate) fn storage(directory: &StateDir) -> Result<StorageId, Failure> {
    if let Some(state) = state_if_there(directory)? {
        return Ok(state.identity.storage);
    }
    match identity::unspent_storage(directory)? {
        Some(storage) => Ok(storage),
        None => identity::new_storage(directory),
    }
}

pub(crate) fn state_if_there(directory: &StateDir) -> Result<Option<Durable>, Failure> {
    if !directory.has(STATE_FILE) {
        return Ok(None);
    }
    StateFile::read(directory, parse_config).map(Some)
}

/// Prints `output`. The text for stdout is written first, so that a redirected file is complete
/// before any message mentions it.
pub(crate) fn print(output: &CommandOutput) -> Result<(), Failure> {
    std::io::stdout()
        .write_all(output.text.as_bytes())
        .map_err(|error| Failure::of_system(Exit::InputOutput, "cannot write to stdout", &error))?;
    output.notes.iter().for_each(|note| logger::write_now(note));
    Ok(())
}
