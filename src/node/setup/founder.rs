//! Founds a cluster of one in a single step: for `quorate init --start`, and for the first start of
//! `quorate serve`.
//!
//! Both are repeated by whatever provisions a machine. A founder that has lost its state must not
//! found a second cluster beside the first, so any trace of an earlier one prevents it: the marker
//! beside node.yaml, or the remains of a state.

use std::path::{Path, PathBuf};

use quorate_config::settings::address::Address;
use quorate_config::settings::paths::Paths;
use quorate_config::settings::pending_members::{INVITE_TTL, Invite};
use quorate_config::settings::yaml_edit;
use quorate_config::wire::environment::CLUSTER;
use quorate_config::wire::proof::kept;
use quorate_config::wire::token::Token;
use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::membership::{ClusterConfig, MemberRole};
use quorate_protocol::types::NodeId;
use quorate_system::failure::{Exit, Failure};
use quorate_system::{atomic_file, clock};

use crate::events::logger;
use crate::setup::identity;
use crate::setup::init::{self, InitOptions, InitPlan, own_address};
use crate::setup::recovery::old_states;
use crate::storage::config_files;
use crate::storage::state_dir::StateDir;
use crate::storage::state_file::STATE_FILE;

/// The file beside node.yaml that says that this node has founded a cluster.
const MARKER: &str = "founded";

/// Founds the cluster `name` for a daemon that starts next, unless this node belongs to it already.
///
/// # Errors
/// Why it was not founded.
pub fn found_to_start(options: &InitOptions, name: &str) -> Result<(), Failure> {
    init::check_name(name, "cluster", "choose another with --cluster")?;
    let paths = &options.paths;
    let mut plan = init::plan(options)?;
    if paths.state_dir.path.join(STATE_FILE).exists() {
        return init::introduce(&init::open(paths)?, &plan, Some(name), Vec::new()).map(drop);
    }
    init::check_port(&plan.settings)?;
    let listen = Address::parse(&plan.settings.listen).ok().filter(|it| !it.is_specific());
    // Few machines can resolve each other's host names; those that join use an address too.
    if plan.settings.advertise.is_none()
        && let Some(Address { port, .. }) = listen
    {
        plan.address = Ok(own_address::usual(port).ok_or_else(|| {
            let message = format!(
                "nothing was changed: this machine has no default route, and not exactly one \
                 address. Name the one for the other nodes: --advertise ADDRESS:{port}"
            );
            Failure::new(Exit::Config, message)
        })?);
    }
    found(paths, plan, name, None)
}

/// Founds the cluster `name`. `invited` are other nodes, and the file for their token.
pub(super) fn found(
    paths: &Paths,
    plan: InitPlan,
    name: &str,
    invited: Option<(Vec<NodeId>, PathBuf)>,
) -> Result<(), Failure> {
    plan.address.clone()?;
    let directory = StateDir::make(&paths.state_dir.path)?;
    let marker = paths.config.path.with_file_name(MARKER);
    check_unused(&directory, &marker)?;
    // Before the key, so that an interrupted start does not look like a lost state.
    let storage = init::storage(&directory)?;
    let text = init::introduce(&directory, &plan, Some(name), Vec::new())?.text;
    let mut document = init::founding_document(&text, "cluster.yaml")?;
    if let Some(text) = &plan.node_yaml {
        config_files::create(&paths.config.path, text)?;
    }
    if let Some((names, file)) = invited {
        document = invite(&document, &names, &file)?;
    }
    let ClusterConfig { cluster, generation, .. } = *document.config;
    let identity = Identity { cluster, generation, node: plan.settings.id, storage };
    init::settle(directory, Durable::founding(identity, document))?;
    logger::write_now(&format!("created cluster {name} ({cluster})"));
    let text =
        format!("This node created cluster {name} ({cluster}), and will not create another.\n");
    // node.yaml may be on a read-only volume.
    if let Err(failure) = config_files::create(&marker, &text) {
        logger::write_now(&format!("{failure}; unset {CLUSTER} before this node loses its state"));
    }
    Ok(())
}

/// Refuses a node that has had a state before.
fn check_unused(directory: &StateDir, marker: &Path) -> Result<(), Failure> {
    let has_key = identity::key_file(directory.path()).exists();
    let is_spent = has_key && identity::unspent_storage(directory)?.is_none();
    let trace = if is_spent || directory.has(STATE_FILE) || !old_states(directory).is_empty() {
        directory.path()
    } else if marker.exists() {
        marker
    } else {
        return Ok(());
    };
    Err(Failure::new(
        Exit::Config,
        format!(
            "this node has no state, but {0} shows that it had one: it does not create a second \
             cluster. Mount its volume, or let it join again with a token. If the old cluster is \
             gone for good, remove {0}",
            trace.display()
        ),
    ))
}

/// `document` with an invitation for `names`, whose token is written to `file`.
fn invite(document: &Document, names: &[NodeId], file: &Path) -> Result<Document, Failure> {
    let token = Token::new(&document.config, names, identity::random()?);
    let invite = Invite {
        id: token.invite.to_string(),
        role: MemberRole::Voter,
        until: clock::wall_seconds(INVITE_TTL),
        secret: kept(token.cluster, token.invite, &token.secret),
        name: None,
        address: None,
        is_manual: false,
    };
    let text = yaml_edit::write(&document.body, &invite.additions(names))
        .map_err(|why| Failure::new(Exit::Config, why.to_string()))?;
    let line = format!("{}\n", token.spell());
    atomic_file::replace(file, line.as_bytes(), atomic_file::SECRET).map_err(|error| {
        let what = format!("cannot write the token to {}", file.display());
        Failure::of_system(Exit::CannotCreate, &what, &error)
    })?;
    init::founding_document(&text, "cluster.yaml")
}
