//! The `quorate node` commands, which list, add, change and remove the nodes in cluster.yaml. The
//! list also shows each node's current state, as the daemon reports it.

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_protocol::membership::{ClusterConfig, Member, MemberRole};
use quorate_settings::address::with_default_port;
use quorate_settings::names;
use quorate_settings::node::PORT_DEFAULT;
use quorate_settings::pending_members::PendingMember;
use quorate_settings::suggest::nearest;
use quorate_settings::yaml_edit::YamlValue;
use quorate_system::failure::Exit;
use quorate_wire::control::{SCHEMA, StatusReport};
use serde::Serialize;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::Nodes;
use crate::command::{
    CHANGING, CommandSpec, DRY_RUN, Flag, JSON, Operand, Parsed, WAIT, action, spec, switch,
};
use crate::edit::change::{Change, NewNode};
use crate::edit::current::CurrentDocument;
use crate::query::selection::{SELECTING, Selection};
use crate::terminal::console::Format;

/// The output of `quorate node list --json`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodesReport {
    /// Always [`SCHEMA`].
    schema: u32,
    /// The revision of the committed cluster.yaml.
    revision: u64,
    /// The number of voters.
    voters: usize,
    /// The number of voters that are needed for a quorum.
    need: usize,
    /// All nodes, in the order in which cluster.yaml lists them.
    nodes: Vec<NodeReport>,
}

/// A node that is listed in cluster.yaml.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct NodeReport {
    /// The node's name.
    id: String,
    /// The address that the other nodes connect to.
    address: String,
    /// The node's role: `voter`, `witness` or `observer`.
    role: &'static str,
    /// The role to which a newly invited node will be promoted; null for other nodes.
    becomes: Option<&'static str>,
    /// Whether an operator must approve the node's key before the node is promoted.
    waits_for_approval: bool,
    /// Describes a missing network connection that keeps this node from being promoted to the role
    /// in `becomes`; null if the queried node knows of none.
    obstacle: Option<String>,
    /// The node's priority in elections.
    priority: u32,
    /// The fingerprint of the node's key: `SHA256:` followed by 64 hexadecimal digits.
    key: String,
    /// The fingerprint of the node's new key during a key rotation; null otherwise.
    next_key: Option<String>,
    /// The id that identifies the node's stored state, in hexadecimal.
    storage: String,
    /// Whether the node is on standby, in which case it becomes master only if no other node can.
    standby: bool,
    /// Whether the node is the master, as far as the queried node knows.
    master: bool,
    /// Whether the node that answered the query receives messages from the listed node; always true
    /// if they are the same node.
    heard: bool,
}

pub(super) const LIST: CommandSpec = CommandSpec {
    operand: Operand::Optional("NODE"),
    flags: &[JSON],
    about: "Prints the nodes of the committed cluster.yaml: the role and the address of\n\
            each, and whether this node is connected to it.",
    exits: SELECTING,
    examples: "quorate node list",
    ..spec("node list", Nodes, "list the nodes and their roles", list)
};

pub(super) const SHOW: CommandSpec = CommandSpec {
    name: "node show",
    operand: Operand::One("NODE"),
    summary: "show a node and its settings",
    about: "With --json, the output is that of `quorate node list NODE`.",
    examples: "quorate node show alpha",
    ..LIST
};

fn list(args: &mut Args) -> Parsed {
    let mut selection = Selection::parse(args)?;
    let format = args.format();

    action(move |paths, console| {
        let current = CurrentDocument::of(&paths.socket)?;
        let config = &current.document.config;
        let status = client::status(&paths.socket, ANSWER_LIMIT)?;
        let newcomers = &current.document.pending.newcomers;

        let mut report = NodesReport {
            schema: SCHEMA,
            revision: current.report.revision,
            voters: config.members.voters().count(),
            need: config.members.majority(),
            nodes: config.members.all().map(|member| node(member, &status, newcomers)).collect(),
        };
        selection.retain(&mut report.nodes, |node| &node.id)?;

        match format {
            Format::Json => console.print_json(&report)?,
            Format::Text => console.print(&table(&report, config))?,
        }
        selection.print_settings(&current.document.source, console)?;
        Ok(Exit::Done)
    })
}

/// Builds the report for one member from its entry in cluster.yaml and the daemon's status.
fn node(member: &Member, status: &StatusReport, newcomers: &[PendingMember]) -> NodeReport {
    let id = member.id.to_string();
    let newcomer = newcomers.iter().find(|newcomer| newcomer.id == member.id);
    let in_status = status.newcomers.iter().find(|newcomer| newcomer.id == id);
    let obstacle = in_status.and_then(|newcomer| newcomer.obstacle.clone());

    NodeReport {
        heard: status.node == id || status.peers.iter().any(|peer| peer.heard && peer.id == id),
        master: status.master.as_ref().is_some_and(|master| master.id == id),
        id,
        address: member.address.to_string(),
        role: names::of_role(member.role),
        becomes: newcomer.map(|newcomer| names::of_role(newcomer.becomes)),
        waits_for_approval: newcomer.is_some_and(|newcomer| !newcomer.is_approved),
        obstacle,
        priority: member.priority,
        key: format!("SHA256:{}", member.pin),
        next_key: member.next_pin.map(|pin| format!("SHA256:{pin}")),
        storage: member.storage.to_string(),
        standby: member.standby.is_some(),
    }
}

/// Formats the text output of `node list`: a row for each node, the reasons why new nodes cannot be
/// promoted, and a summary line.
fn table(report: &NodesReport, config: &ClusterConfig) -> String {
    // Each column is at least as wide as its title, "node" or "address".
    let column_width = |cell: fn(&NodeReport) -> &str, min_width: usize| {
        report.nodes.iter().map(|node| cell(node).len()).max().unwrap_or(0).max(min_width)
    };
    let id_width = column_width(|node| &node.id, "node".len());
    let address_width = column_width(|node| &node.address, "address".len());

    let mut text = format!(
        "{:id_width$}  {:8}  {:>8}  {:address_width$}  state\n",
        "node", "role", "priority", "address"
    );

    for node in &report.nodes {
        let line = format!(
            "{:id_width$}  {:8}  {:>8}  {:address_width$}  {}",
            node.id,
            node.role,
            node.priority,
            node.address,
            state_cell(node)
        );
        text.push_str(line.trim_end());
        text.push('\n');
    }

    for node in &report.nodes {
        let id = &node.id;
        if let Some(obstacle) = &node.obstacle {
            text.push_str(&format!("{id} stays an observer: {obstacle}\n"));
        }
    }

    let cluster = &config.name;
    text.push_str(&format!(
        "{cluster}, revision {}: {}, quorum {}\n",
        report.revision,
        names::count(report.voters, "voter"),
        report.need
    ));
    text
}

/// Returns the text of the `state` column for `node`, such as `standby, unreachable`.
fn state_cell(node: &NodeReport) -> String {
    let mut states = Vec::new();
    if node.master {
        states.push("master".to_owned());
    }
    if node.standby {
        states.push("standby".to_owned());
    }
    if !node.heard {
        states.push("unreachable".to_owned());
    }

    match node.becomes {
        Some(role) if node.waits_for_approval => {
            states.push(format!("becomes a {role} once its key is approved"));
        }
        Some(role) => states.push(format!("becomes a {role}")),
        None => {}
    }

    states.join(", ")
}

const TRANSFER: Flag = switch("transfer", "if it is the master, hand mastership over first");
const FORCE: Flag = switch("force", "propose it even if too few voters are connected");

pub(super) const REMOVE: CommandSpec = CommandSpec {
    operand: Operand::One("NODE"),
    flags: &[DRY_RUN, TRANSFER, FORCE, WAIT, JSON],
    about: "First shows what this means for the quorum. Comments on the node's own lines\n\
            are removed too. The acting master cannot be removed: transfer mastership\n\
            first, or use --transfer.",
    exits: CHANGING,
    examples: "quorate node remove charlie --dry-run",
    ..spec("node remove", Nodes, "remove a node", |args| {
        Change::Remove(args.node()?).into_action(args)
    })
};

pub(super) const PROMOTE: CommandSpec = CommandSpec {
    operand: Operand::One("NODE"),
    flags: &[DRY_RUN, TRANSFER, FORCE, WAIT, JSON],
    about: "An observer gets its vote once it has been connected and up to date for a\n\
            second. A witness can be master from then on.",
    exits: CHANGING,
    examples: "quorate node promote delta --wait 1m",
    ..spec("node promote", Nodes, "make a node a voter", |args| {
        Change::Promote(args.node()?).into_action(args)
    })
};

pub(super) const DEMOTE: CommandSpec = CommandSpec {
    operand: Operand::One("NODE"),
    flags: &[DRY_RUN, TRANSFER, FORCE, WAIT, JSON],
    about: "An observer receives everything, but has no vote. For a witness, which votes\n\
            but is never master, run `quorate node set NODE role=witness`.",
    exits: CHANGING,
    examples: "quorate node demote charlie",
    ..spec("node demote", Nodes, "make a node an observer", |args| {
        Change::Demote(args.node()?).into_action(args)
    })
};

pub(super) const ADD: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("NODE", "KEY=VALUE"),
    flags: &[DRY_RUN, FORCE, WAIT, JSON],
    about: "KEY is address, key, storage (all required), role or priority. `-` reads the\n\
            line that `quorate init` printed on that machine from standard input: `ssh\n\
            delta quorate init | quorate node add -`. The node starts as an observer; with\n\
            role=voter or role=witness it gets its vote as soon as it is up to date, in a\n\
            second step that waits at most --wait for that.",
    exits: CHANGING,
    examples: "ssh delta quorate init | quorate node add -",
    ..spec("node add", Nodes, "add a node, as an observer first", |args| {
        add(args)?.into_action(args)
    })
};

/// The keys that `node add` accepts, in the order in which they are written to cluster.yaml.
const ADD_KEYS: [&str; 5] = ["address", "role", "priority", "key", "storage"];

/// Parses the arguments of `node add ID KEY=VALUE...`, or of `node add -`, which reads the node's
/// entry from standard input.
pub fn add(args: &mut Args) -> Result<Change, UsageError> {
    if args.operands.len() == 1 && args.operands[0] == "-" {
        args.operands.clear();
        return Ok(Change::Add(NewNode::Printed));
    }

    let pairs = pairs(args, &ADD_KEYS)?;
    let id = args.node()?;

    // Check that the required keys are given.
    let has = |wanted: &str| pairs.iter().any(|(key, _)| *key == wanted);
    for (key, hint) in [
        ("address", "address=HOST:PORT, where it listens"),
        ("key", "key=SHA256:..., as `quorate init` prints it on that machine"),
        ("storage", "storage=..., as `quorate init` prints it on that machine"),
    ] {
        if !has(key) {
            return Err(args.error(format!("`{key}` is missing: {hint}")));
        }
    }

    // Build the node's entry for cluster.yaml, with the keys in the order of `ADD_KEYS`.
    let mut entries = vec![("id".to_owned(), YamlValue::Text(id.as_str().to_owned()))];
    for wanted in ADD_KEYS {
        let found = pairs.iter().find(|(key, _)| *key == wanted);
        match found {
            Some(("address", Some(YamlValue::Text(address)))) => {
                let complete = with_default_port(address, PORT_DEFAULT);
                entries.push((wanted.to_owned(), YamlValue::Text(complete)));
            }
            Some((key, Some(value))) => entries.push(((*key).to_owned(), value.clone())),
            // The default role is observer, because a new node must not vote before it is up to
            // date.
            None if wanted == "role" => {
                let observer = names::of_role(MemberRole::Observer).to_owned();
                entries.push(("role".to_owned(), YamlValue::Word(observer)));
            }
            Some((_, None)) | None => {}
        }
    }

    Ok(Change::Add(NewNode::Line(YamlValue::Table(entries))))
}

pub(super) const SET: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("NODE", "KEY=VALUE"),
    flags: &[DRY_RUN, TRANSFER, FORCE, WAIT, JSON],
    about: "KEY is address, role (voter, witness, observer) or priority. Comments and\n\
            order of cluster.yaml are kept. An address without a port keeps the old port.\n\
            `priority=` restores the default.",
    exits: CHANGING,
    examples: "quorate node set alpha priority=150\n\
               quorate node set bravo address=10.0.0.12:9901",
    ..spec("node set", Nodes, "change the entry of a node in cluster.yaml", |args| {
        set(args)?.into_action(args)
    })
};

/// The keys that `node set` can change.
const SET_KEYS: [&str; 3] = ["address", "role", "priority"];

/// Parses the arguments of `node set ID KEY=VALUE...`.
pub fn set(args: &mut Args) -> Result<Change, UsageError> {
    let pairs = pairs(args, &SET_KEYS)?;
    if pairs.is_empty() {
        return Err(args.error(format!("KEY=VALUE is missing: {}", SET_KEYS.join(", "))));
    }
    let id = args.node()?;
    Ok(Change::Set(id, pairs))
}

/// Removes all operands but the first from `args`, and parses them as `KEY=VALUE` pairs. Each key
/// must be in `valid_keys`, and may occur only once. The value of `priority=` is `None`.
fn pairs(
    args: &mut Args,
    valid_keys: &[&'static str],
) -> Result<Vec<(&'static str, Option<YamlValue>)>, UsageError> {
    let words = args.operands.split_off(args.operands.len().min(1));
    let mut pairs: Vec<(&'static str, Option<YamlValue>)> = Vec::new();

    for word in words {
        let word = word.to_string_lossy().into_owned();
        let Some((key, value)) = word.split_once('=') else {
            return Err(args.error(format!("{word} is not KEY=VALUE: {}", valid_keys.join(", "))));
        };

        let Some(key) = valid_keys.iter().find(|valid| **valid == key) else {
            let suggestion =
                nearest(key, valid_keys.iter().copied()).map(|key| format!("{key}={value}"));
            let message = format!("unknown key {key}: valid keys are {}", valid_keys.join(", "));
            return Err(args.error(message).suggesting(suggestion));
        };
        if pairs.iter().any(|(taken, _)| taken == key) {
            return Err(args.error(format!("{key} is given twice")));
        }

        // An empty role stays an error: its default would give an observer a vote.
        let is_removed = *key == "priority" && value.is_empty();
        let value = if is_removed { None } else { Some(value_of(args, key, value)?) };
        pairs.push((key, value));
    }
    Ok(pairs)
}

/// Converts the command-line `value` to the YAML type that `key` requires.
fn value_of(args: &Args, key: &str, value: &str) -> Result<YamlValue, UsageError> {
    match key {
        "priority" => value.parse().map(YamlValue::Whole).map_err(|_| {
            args.error(format!("priority={value}: must be an integer from 0 to {}", u32::MAX))
        }),
        "role" => {
            // Use the role's standard spelling. An unknown role is passed on unchanged, and is
            // rejected when the resulting cluster.yaml is validated.
            let role = names::role(value).map(|role| names::of_role(role).to_owned());
            Ok(YamlValue::Word(role.unwrap_or_else(|| value.to_owned())))
        }
        _ => Ok(YamlValue::Text(value.to_owned())),
    }
}
