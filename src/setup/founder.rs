//! Creates ("founds") a single-node cluster in one step. This is used by `quorate init --start` and
//! by the first start of `quorate serve`.
//!
//! Provisioning tools run both commands repeatedly. If the founding node loses its state, the next
//! run must not create a second cluster. So founding is refused if there is any sign of an earlier
//! cluster. The signs are leftover state files, and a marker file that founding leaves next to
//! node.yaml.

use std::path::{Path, PathBuf};

use quorate_disk::state_dir::StateDir;
use quorate_network::roll_call::Roll;
use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::membership::{ClusterConfig, MemberRole};
use quorate_protocol::types::NodeId;
use quorate_settings::address::Address;
use quorate_settings::paths::{Paths, STATE_FILE};
use quorate_settings::pending_members::{INVITE_TTL, Invite, NEVER};
use quorate_settings::{config_files, yaml_edit};
use quorate_system::failure::{Exit, Failure};
use quorate_system::{atomic_file, clock, logger};
use quorate_wire::environment::CLUSTER;
use quorate_wire::proof::kept;
use quorate_wire::token::Token;

use crate::former_members::refuse_if_dialed;
use crate::identity;
use crate::init::{self, InitOptions, InitPlan, own_address};
use crate::recovery::old_states;

/// The name of the file in the state directory that records that this node has met a member.
pub const MET_CLUSTER: &str = "met-cluster";
/// The name of the marker file, next to node.yaml, that records that this node has founded a
/// cluster.
const MARKER: &str = "founded";

/// The other nodes that the founder invites.
pub enum Invited<'a> {
    /// These nodes read their join token from `file`.
    Named { names: Vec<NodeId>, file: PathBuf },
    /// The nodes of `--peers` get their join token in a roll call.
    Listed(&'a Roll),
}

/// Creates the cluster `name` so that the daemon can be started next. Succeeds without creating
/// anything if this node already belongs to that cluster.
///
/// # Errors
/// Returns the reason why the cluster was not created.
pub fn found_to_start(options: &InitOptions, name: &str) -> Result<(), Failure> {
    init::check_name(name, "cluster", "choose another with --cluster")?;
    let paths = &options.paths;
    let mut plan = init::plan(options)?;

    // The node already has a state, so only check that it belongs to this cluster.
    if paths.state_dir.path.join(STATE_FILE).exists() {
        return init::node_line_output(&init::open(paths)?, &plan, Some(name), Vec::new())
            .map(drop);
    }

    init::check_port(&plan.settings)?;

    // If the node listens on all interfaces, advertise one of its IP addresses, because machines
    // often cannot resolve each other's host names. Joining nodes do the same.
    let wildcard = Address::parse(&plan.settings.listen).ok().filter(|it| !it.is_specific());
    if plan.settings.advertise.is_none()
        && let Some(Address { port, .. }) = wildcard
    {
        plan.address = Ok(own_address::usual(port).ok_or_else(|| {
            let message = format!(
                "nothing was changed: this machine has no default route, and not exactly one \
                 address. Name the one for the other nodes: --advertise ADDRESS:{port}"
            );
            Failure::new(Exit::Config, message)
        })?);
    }

    refuse_if_dialed(&plan.settings, "`quorate join TOKEN --start` here")?;
    found(paths, plan, name, None)
}

/// Creates the cluster `name`, with invitations for the nodes in `invited`.
pub fn found(
    paths: &Paths,
    plan: InitPlan,
    name: &str,
    invited: Option<Invited<'_>>,
) -> Result<(), Failure> {
    // Fail before anything is written if the node's address could not be determined.
    plan.address.clone()?;
    let directory = StateDir::make(&paths.state_dir.path)?;
    let marker = paths.config.path.with_file_name(MARKER);
    check_unused(&directory, &marker)?;

    // Create the storage id before `node_line_output` creates the key. In the opposite order, an
    // interruption could leave a key without a storage id. The next run would take that as a sign
    // that the node has lost its state.
    let storage = init::storage(&directory)?;
    let text = init::node_line_output(&directory, &plan, Some(name), Vec::new())?.text;
    let mut document = init::founding_document(&text, "cluster.yaml")?;

    if let Some(text) = &plan.node_yaml {
        config_files::create(&paths.config.path, text)?;
    }
    if let Some(invited) = invited {
        document = invite(&document, &invited)?;
    }

    // Write the state file. From here on, the cluster exists.
    let ClusterConfig { cluster, generation, .. } = *document.config;
    let identity = Identity { cluster, generation, node: plan.settings.id, storage };
    init::write_first_state(directory, Durable::founding(identity, document))?;
    logger::write_now(&format!("created cluster {name} ({cluster})"));

    let text =
        format!("This node created cluster {name} ({cluster}), and will not create another.\n");
    // The marker file keeps this node from creating a second cluster if it loses its state. It is
    // stored next to node.yaml, which may be on a read-only volume, so a failure to write it is not
    // fatal.
    if let Err(failure) = config_files::create(&marker, &text) {
        logger::write_now(&format!("{failure}; unset {CLUSTER} before this node loses its state"));
    }
    Ok(())
}

/// Returns an error if there is evidence that this node has had a state before.
fn check_unused(directory: &StateDir, marker: &Path) -> Result<(), Failure> {
    // A new node gets a key and a `storage.id` file, and the latter is deleted when the state file
    // is created. So if the key exists without `storage.id`, this node must have had a state
    // before.
    let has_key = identity::key_file(directory.path()).exists();
    let has_lost_state = has_key && identity::unspent_storage(directory)?.is_none();
    let has_remains = directory.has(STATE_FILE) || !old_states(directory).is_empty();
    let evidence = if has_lost_state || has_remains || directory.has(MET_CLUSTER) {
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
            evidence.display()
        ),
    ))
}

/// Returns `document` with an invitation for each node in `invited`.
fn invite(document: &Document, invited: &Invited<'_>) -> Result<Document, Failure> {
    let mut edits = Vec::new();
    match invited {
        Invited::Named { names, file } => {
            let token = Token::new(&document.config, names, identity::random()?);
            write_token(&token, file)?;
            edits.extend(invitation(&token, clock::wall_seconds(INVITE_TTL)).additions(names));
        }
        Invited::Listed(roll) => {
            for peer in roll.peers.without(&roll.node) {
                let token = roll.secret.token(&document.config, &peer.name);
                edits.push(invitation(&token, NEVER.to_owned()).addition());
            }
        }
    }

    let text = yaml_edit::write(&document.body, &edits)
        .map_err(|why| Failure::new(Exit::Config, why.to_string()))?;
    init::founding_document(&text, "cluster.yaml")
}

fn invitation(token: &Token, until: String) -> Invite {
    Invite {
        id: token.invite.to_string(),
        role: MemberRole::Voter,
        until,
        secret: kept(token.cluster, token.invite, &token.secret),
        name: token.name.clone(),
        address: None,
        is_manual: false,
    }
}

fn write_token(token: &Token, file: &Path) -> Result<(), Failure> {
    let line = format!("{}\n", token.spell());
    atomic_file::replace(file, line.as_bytes(), atomic_file::SECRET).map_err(|error| {
        let what = format!("cannot write the token to {}", file.display());
        Failure::of_system(Exit::CannotCreate, &what, &error)
    })
}
