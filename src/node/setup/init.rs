//! `quorate init`: creates a node's identity, then its first state from a document that lists it.
//! An existing identity or state is kept.
//!
//! Three runs make a cluster: `quorate init --cluster shop` on the first host prints a complete
//! cluster.yaml, `quorate init` on each other host prints the line to add to it, and
//! `quorate init --from cluster.yaml` with the same bytes on every host initializes the cluster.

pub mod own_address;

use std::fmt::Display;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_config::settings::ConfigError;
use quorate_config::settings::address::Address;
use quorate_config::settings::cluster;
use quorate_config::settings::cluster::parse_config;
use quorate_config::settings::masks::masked;
use quorate_config::settings::node::{self, NodeSettings};
use quorate_config::settings::paths::Paths;
use quorate_config::wire::cluster_query::{ClusterAnswer, SameCluster};
use quorate_config::wire::state_metadata::StateMetadata;
use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::founding::Lineage;
use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::{NodeId, Position, StorageId, Term};
use quorate_system::failure::{Exit, Failure};
use quorate_system::time_zone;

use self::own_address::OwnAddress;
use crate::events::logger;
use crate::network::cluster_query::{Found, Origin, Question};
use crate::network::connect::Sources;
use crate::network::identity_checks::{JOIN_INSTEAD, refusal_by_older};
use crate::network::listen_sockets::ListenSockets;
use crate::network::socket::resolved;
use crate::network::tls::Keys;
use crate::setup::recovery::{WAY_BACK, old_states, set_aside};
use crate::setup::{identity, load_state, used_terms};
use crate::storage::state_dir::StateDir;
use crate::storage::state_file::{STATE_FILE, StateFile};
use crate::storage::{config_files, machine_binding};

/// The placeholder in a printed line for an address that this host cannot determine.
const ADDRESS_UNKNOWN: &str = "ADDRESS:9901";

/// The revision of a founding document.
const FIRST_REVISION: u64 = 1;
/// Its position: no master wrote it.
const FOUNDING: Position = Position { term: Term(0), version: 1 };

/// The options of `quorate init`.
#[derive(Clone, Debug)]
pub struct InitOptions {
    /// The paths of all files.
    pub paths: Paths,
    /// The node's name; the first part of the host name if none.
    pub name: Option<String>,
    /// The address at which peers reach it.
    pub advertise: Option<String>,
    /// Print a complete cluster.yaml for a cluster of that name, with this node as its first.
    pub cluster: Option<String>,
    /// Create the state from this cluster.yaml; `-` is stdin.
    pub from: Option<PathBuf>,
}

/// The output of a command: data for stdout, messages for stderr.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommandOutput {
    /// For stdout.
    pub text: String,
    /// For stderr, one message each.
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

/// Runs the command, and returns its output.
///
/// # Errors
/// Why it failed; everything that existed was left unchanged.
pub fn prepare(options: &InitOptions) -> Result<CommandOutput, Failure> {
    // All options are checked before anything is created.
    // The document comes first: in a pipeline, its writer may be an `init` that creates node.yaml.
    let from = options.from.as_deref().map(read_document).transpose()?;
    let mut plan = plan(options)?;
    if let Some(name) = &options.cluster {
        check_name(name, "cluster", "choose another with --cluster")?;
    }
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
        None => introduce(&directory, &plan, options.cluster.as_deref(), notes),
    }
}

/// A cluster.yaml, and its file name for people.
struct From {
    shown: String,
    document: Document,
}

/// Opens and locks the state directory. Where a daemon is running, state and keys exist already, so
/// it is only read: a command that is repeated there finds that it has nothing to do.
pub(super) fn open(paths: &Paths) -> Result<StateDir, Failure> {
    let path = &paths.state_dir.path;
    match StateDir::make(path) {
        Err(failure) if failure.exit == Exit::TryAgain => StateDir::open_read_only(path)
            .and_then(|found| if found.has(STATE_FILE) { Ok(found) } else { Err(failure) }),
        outcome => outcome,
    }
}

/// Prints this node's line, alone or in a complete document.
pub(crate) fn introduce(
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

/// Creates this node's state from the document in `from`.
fn found(
    directory: StateDir,
    plan: &InitPlan,
    from: From,
    mut notes: Vec<String>,
) -> Result<CommandOutput, Failure> {
    let From { shown, document } = from;
    let unused = match state_if_there(&directory)? {
        Some(state) if !may_replace(&directory, &state, &document)? => {
            return found_already(&directory, &state, &document, notes);
        }
        state => state,
    };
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
    // A disk that others have seen must not look as if it had been rolled back.
    let storage = first.identity.storage;
    let set_aside_before = old_states(&directory).into_iter().map(|(state, _)| state);
    let of_this_disk = unused.clone().into_iter().chain(set_aside_before);
    let of_this_disk = of_this_disk.filter(|state| state.identity.storage == storage);
    let sequence = of_this_disk.map(|state| state.sequence + 1).max().unwrap_or(1);
    if unused.is_some() {
        identity::store_storage_id(&directory, first.identity.storage)?;
        let kept = set_aside(&directory)?;
        notes.push(format!("this node has not voted yet: what it had is kept as {kept}"));
    }
    settle(directory, Durable { sequence, ..first })?;
    let id = &plan.settings.id;
    notes.push(format!("node {id} now belongs to cluster {name}: start `quorate serve`"));
    Ok(CommandOutput { text: String::new(), notes })
}

/// Writes a node's first state, and binds it to this machine and directory.
pub(crate) fn settle(directory: StateDir, first: Durable) -> Result<(), Failure> {
    let binding = machine_binding::here(&directory, first.identity.storage);
    let used_term = used_terms::in_old_states(&directory, &first);
    let marks = StateMetadata { binding, used_term, ..StateMetadata::default() };
    let store = StateFile::found(directory, first, marks)?;
    identity::spend_storage(store.directory())
}

/// Whether nothing can depend on a state, so that another founding document of the same cluster may
/// replace it: it contains no vote, no promise and no document from a master.
fn may_replace(
    directory: &StateDir,
    state: &Durable,
    document: &Document,
) -> Result<bool, Failure> {
    let is_unused = state.vote.is_none()
        && state.promise_high_water.is_zero()
        && state.accepted.position == FOUNDING
        && state.accepted.revision == FIRST_REVISION;
    let is_another = state.accepted.body_hash() != document.hash
        && state.identity.cluster == document.config.cluster
        && state.identity.generation == document.config.generation;
    let (_, marks) = StateFile::read_marked(directory, parse_config)?;
    load_state::check_suspended(&marks)?;
    Ok(is_unused && is_another && directory.is_locked())
}

fn found_already(
    directory: &StateDir,
    state: &Durable,
    document: &Document,
    mut notes: Vec<String>,
) -> Result<CommandOutput, Failure> {
    // An earlier release kept the line ends of the host.
    let before = &state.accepted;
    let text = cluster::usual_spelling(&before.body, "cluster.yaml");
    let is_same =
        before.body_hash() == document.hash || text.is_ok_and(|text| *text == *document.body);
    if !is_same {
        return Err(belongs_already(state));
    }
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

/// The document in `file`; `-` is stdin.
fn read_document(file: &Path) -> Result<From, Failure> {
    let is_stdin = file == Path::new("-");
    let shown = if is_stdin { "stdin".to_owned() } else { file.display().to_string() };
    let text = if is_stdin {
        config_files::read_stdin()?
    } else {
        config_files::read_if_there(file)?
            .ok_or_else(|| Failure::new(Exit::NoInput, format!("{shown} does not exist")))?
    };
    let invalid = |problem: ConfigError| Failure::new(Exit::BadData, problem.to_string());
    let (document, zones) =
        cluster::document_and_zones(&text, &shown, FOUNDING, FIRST_REVISION).map_err(invalid)?;
    zones.check("", &text, &shown, time_zone::is_unknown).map_err(invalid)?;
    Ok(From { document, shown })
}

/// `text` as the first document of a cluster.
pub(crate) fn founding_document(text: &str, shown: &str) -> Result<Document, Failure> {
    cluster::document(text, shown, FOUNDING, FIRST_REVISION)
        .map_err(|problem| Failure::new(Exit::BadData, problem.to_string()))
}

/// The document must list this node with this key and this disk; otherwise its vote would not
/// count.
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

/// This node as a line of a document.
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

/// Writes stdout first, so that a redirected file is complete before any message mentions it.
pub(crate) fn print(output: &CommandOutput) -> Result<(), Failure> {
    std::io::stdout()
        .write_all(output.text.as_bytes())
        .map_err(|error| Failure::of_system(Exit::InputOutput, "cannot write to stdout", &error))?;
    output.notes.iter().for_each(|note| logger::write_now(note));
    Ok(())
}

/// Changes the settings for a node.yaml that does not exist yet.
pub(crate) type Adjust<'a> = &'a dyn Fn(&mut NodeSettings) -> Result<(), Failure>;

/// The planned identity of this node, before anything is created.
pub(crate) struct InitPlan {
    pub(crate) settings: NodeSettings,
    /// The node.yaml to create, if there is none.
    pub(crate) node_yaml: Option<String>,
    /// The address at which peers reach it. A host may have no name, and creating a state does not
    /// need one.
    pub(crate) address: Result<String, Failure>,
}

/// This node's settings: those of its node.yaml, or new ones from the options.
pub(crate) fn plan(options: &InitOptions) -> Result<InitPlan, Failure> {
    adjusted_plan(options, &|_| Ok(()))
}

/// The same, with further changes of new settings.
pub(crate) fn adjusted_plan(
    options: &InitOptions,
    adjust: Adjust<'_>,
) -> Result<InitPlan, Failure> {
    let path = &options.paths.config.path;
    let shown = path.display().to_string();
    if let Some(text) = config_files::read_if_there(path)? {
        let settings = parse(&text, &shown)?;
        check_same(&shown, "id", options.name.as_deref(), Some(settings.id.as_str()))?;
        // An address with its interface was written as `listen`.
        let wanted = options.advertise.as_deref().filter(|wanted| *wanted != settings.listen);
        check_same(&shown, "advertise", wanted, settings.advertise.as_deref())?;
        return Ok(InitPlan { address: address(&settings), settings, node_yaml: None });
    }
    let name = options.name.clone().map_or_else(short_host_name, Ok)?;
    let id = check_name(&name, "node", "choose one with --name")?;
    let mut settings =
        NodeSettings { advertise: options.advertise.clone(), ..NodeSettings::new(id) };
    match options.advertise.as_deref().map(Address::parse) {
        // The interface is for this machine only.
        Some(Ok(address)) if address.interface().is_some() => {
            settings.listen = settings.advertise.take().unwrap_or(settings.listen);
        }
        // A node that is reached at an unusual port most likely listens there, too.
        Some(Ok(address)) => settings.listen = format!("[::]:{}", address.port),
        Some(Err(_)) | None => {}
    }
    adjust(&mut settings)?;
    let text = node::render(&settings);
    // Parses the text before it is written, so that an invalid --advertise is refused first.
    let settings = parse(&text, &shown)?;
    // It is written after the admission, which uses up the token.
    config_files::check_creatable(path, &text)?;
    Ok(InitPlan { address: address(&settings), settings, node_yaml: Some(text) })
}

/// A host name may lead its own machine to the loopback address, which is of no use to others.
pub(crate) fn leave_loopback(plan: &mut InitPlan) -> Option<String> {
    let InitPlan { settings, address: Ok(named), .. } = &*plan else { return None };
    let listens_everywhere =
        Address::parse(&settings.listen).is_ok_and(|listen| !listen.is_specific());
    if settings.advertise.is_some() || !listens_everywhere {
        return None;
    }
    let advice = "if the others cannot use that, name an address with --advertise";
    match own_address::of(named) {
        OwnAddress::Named => None,
        OwnAddress::Routed(address) => {
            let note = format!(
                "{named} resolves to this machine's loopback address: its line has {address}, the \
                 address on its default route; {advice}"
            );
            plan.address = Ok(address);
            Some(note)
        }
        OwnAddress::Unknown => Some(format!(
            "{named} resolves to this machine's loopback address, and there is no default route to \
             take another address from: {advice}"
        )),
    }
}

/// The address at which peers reach this node, in the format of cluster.yaml.
fn address(settings: &NodeSettings) -> Result<String, Failure> {
    let address = settings.advertise_address(host_name)?;
    match Address::parse(&address) {
        Ok(_) => Ok(address),
        Err(error) => {
            let message = format!(
                "peers cannot reach this node at {address:?}, made from this host's name: {error}; \
                 name its address with --advertise"
            );
            Err(Failure::new(Exit::Config, message))
        }
    }
}

/// The same rule applies to the names of nodes and clusters.
pub(crate) fn check_name(name: &str, what: &str, advice: &str) -> Result<NodeId, Failure> {
    NodeId::new(name).ok_or_else(|| {
        let rule = "1 to 64 of the characters A-Z a-z 0-9 . _ -";
        let message = format!("{name:?} is not a valid {what} name ({rule}): {advice}");
        Failure::new(Exit::Config, message)
    })
}

fn parse(text: &str, shown: &str) -> Result<NodeSettings, Failure> {
    node::parse(text, shown).map_err(|problem| Failure::new(Exit::Config, problem.to_string()))
}

/// An option must not contradict the file, which belongs to the administrator.
fn check_same(
    shown: &str,
    key: &str,
    wanted: Option<&str>,
    found: Option<&str>,
) -> Result<(), Failure> {
    if wanted.is_none() || wanted == found {
        return Ok(());
    }
    let message = format!(
        "{shown} exists and has {}: edit `{key}` in it, or leave the option out",
        found.map_or_else(|| format!("no `{key}`"), |found| format!("`{key}: {found}`"))
    );
    Err(Failure::new(Exit::Config, message))
}

/// The host name in the kernel.
fn host_name() -> Result<String, Failure> {
    let path = Path::new("/proc/sys/kernel/hostname");
    let name = config_files::read_if_there(path)?.unwrap_or_default().trim().to_owned();
    if name.is_empty() {
        let message = "this host has no name: give the node one with --name and --advertise";
        return Err(Failure::new(Exit::Config, message));
    }
    Ok(name)
}

/// Its part before the first dot.
fn short_host_name() -> Result<String, Failure> {
    let name = host_name()?;
    Ok(name.split('.').next().unwrap_or(&name).to_owned())
}

/// The longest time that this takes: machines that are switched off do not answer.
pub(crate) const PATIENCE: Duration = Duration::from_secs(9);

/// Where this node will listen, if its node.yaml has an IP address: its connections come from it.
pub(crate) fn sources(settings: &NodeSettings) -> Sources {
    let is_ip = Address::parse(&settings.listen).is_ok_and(|address| address.ip().is_some());
    let listening = if is_ip { resolved(&settings.listen).unwrap_or_default() } else { Vec::new() };
    Sources { listening, ..Sources::default() }
}

/// Refuses a node whose daemon could not listen.
pub(super) fn check_port(settings: &NodeSettings) -> Result<(), Failure> {
    let listen = &settings.listen;
    let sockets = ListenSockets::open(listen);
    let Some(why) =
        sockets.failure().filter(|why| !why.may_pass() && (why.is_taken() || !sockets.is_open()))
    else {
        return Ok(());
    };
    let message = format!(
        "nothing was changed: cannot listen on {listen}: {why}. Stop what uses that port, or \
         choose another with --advertise ADDRESS:PORT"
    );
    Err(Failure::new(Exit::CannotCreate, message))
}

/// Asks all other voters of `document`, with which this node is about to be initialized.
fn check_other_voters(
    keys: &Keys,
    settings: &NodeSettings,
    identity: &Identity,
    document: &Document,
) -> Result<(), Failure> {
    let others = document.config.members.voters().filter(|voter| voter.id != identity.node);
    let others: Vec<Member> = others.cloned().collect();
    let question = Question::of(identity, document);
    let found = question.ask_all(keys, &others, &Origin::dialing(sources(settings)), PATIENCE)?;
    let votes = document.config.members.voter(&identity.node, identity.storage).is_some();
    found.iter().try_for_each(|(voter, found)| fits(voter, found, &question.document, votes))
}

/// Whether the answer of one voter permits initializing this node with the document `ours`, in
/// which it may have a vote.
fn fits(voter: &Member, found: &Found, ours: &Lineage, votes: bool) -> Result<(), Failure> {
    let Member { id, address, .. } = voter;
    match found {
        Found::Silent(_) | Found::OtherKey | Found::Older { takes_our_key: true } => Ok(()),
        Found::Unclear(why) => Err(Failure::new(
            Exit::TryAgain,
            format!(
                "no cluster was created: {id} at {address} may be running, but does not answer: \
                 {why}. If its daemon hangs, stop or restart it, then try again"
            ),
        )),
        Found::Older { takes_our_key: false } => refused(&refusal_by_older(id)),
        Found::Answers(ClusterAnswer::Other) => refused(&format_args!(
            "{id} at {address} already belongs to another cluster: remove its line, or run \
             `quorate init --renew` there and enter the line that it prints"
        )),
        Found::Answers(ClusterAnswer::Recovered { generation, .. }) => refused(&format_args!(
            "this cluster was recovered by force and continues on {id} as generation {generation}. \
             {JOIN_INSTEAD}"
        )),
        Found::Answers(ClusterAnswer::Same(theirs)) => fits_same(voter, theirs, ours, votes),
    }
}

fn fits_same(
    voter: &Member,
    theirs: &SameCluster,
    ours: &Lineage,
    votes: bool,
) -> Result<(), Failure> {
    let id = &voter.id;
    if theirs.storage != voter.storage {
        // It has another disk by now, which this document does not count.
        return Ok(());
    }
    if !theirs.lists_you {
        return refused(&format_args!(
            "this cluster is already running on {id}, and does not list this node; initializing \
             this node from this file would create a second cluster. {JOIN_INSTEAD}"
        ));
    }
    if theirs.as_observer && votes {
        // With others like it, it could elect a second master whenever that cluster is not heard.
        return refused(&format_args!(
            "this cluster is already running on {id}, and lists this node as an observer, while \
             this file gives it a vote. {JOIN_INSTEAD}"
        ));
    }
    if theirs.document.is_founding() && theirs.document.hash != ours.hash {
        return refused(&other_file(id));
    }
    Ok(())
}

/// Why a node with another founding document than `voter` does not start.
pub(crate) fn other_file(voter: &dyn Display) -> String {
    format!(
        "{voter} was initialized from another file than this node: copy the identical file to all \
         nodes, and run `quorate init --from` with it where the other one was used"
    )
}

fn refused(why: &dyn Display) -> Result<(), Failure> {
    Err(Failure::new(Exit::CannotCreate, format!("no cluster was created: {why}")))
}
