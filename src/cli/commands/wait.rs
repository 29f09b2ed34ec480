//! `quorate wait`: waits until a condition holds.
//!
//! The command subscribes to the daemon's events, and checks the status after each event. It also
//! checks once a second, because some changes produce no event.

use core::time::Duration;

use quorate_assessment::what_if;
use quorate_client::client::STOPPED_FOR_MAINTENANCE;
use quorate_client::client::{self, ANSWER_LIMIT, Client, ClientError};
use quorate_protocol::status::CurrentRole;
use quorate_protocol::types::NodeId;
use quorate_settings::names;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::suggest::{is_same, meant, nearest, same_in};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{Request, Response, StatusReport};
use quorate_wire::words::Vocabulary;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::Query;
use crate::command::{Access, CommandSpec, DENIED, Flag, Parsed, action, option, spec};
use crate::commands::status::is_acting;
use crate::terminal::console::Outcome;

/// The interval between attempts to connect to a daemon that is not running or is too busy.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// The longest time between two status checks if no event arrives.
const POLL_ANYWAY: Duration = Duration::from_secs(1);

pub(super) const WAIT: CommandSpec = CommandSpec {
    flags: &[
        Flag { required: true, ..option("for", "GOAL", "such as master; see above") },
        option("timeout", "TIME", "time limit (default 30s)"),
    ],
    about: "Waits until GOAL is reached, even if the daemon is not running yet. The goals\n\
            are:\n\n\
            - `master`: there is a master\n\
            - `master=ID`: that node is master\n\
            - `failover`: another node would take over if the master failed now\n\
            - `quorum`: this node has a quorum\n\
            - `node=ID`: this node is connected to that node\n\
            - `revision=N`: cluster.yaml has that revision or a later revision\n\
            - `role=ROLE`: this node is master, winner, stopping, candidate or follower",
    exits: &[(69, "the daemon belongs to another node"), DENIED, (124, "timed out")],
    access: Access::Node,
    examples: "quorate wait --for master --timeout 1m\n\
               quorate wait --for role=master",
    ..spec("wait", Query, "wait for a master, a quorum, a node or a role", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let condition = WaitCondition::parse(args)?;
    let timeout = args.duration("timeout", Duration::from_secs(30))?;
    action(move |paths, _| wait(&paths.socket, &condition, timeout))
}

/// The roles that `wait --for role=ROLE` accepts.
pub const ROLES: [&str; 5] = ["master", "winner", "stopping", "candidate", "follower"];

/// The condition given with `--for`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WaitCondition {
    /// Some node is master.
    Master,
    /// The cluster would survive the loss of its master.
    Failover,
    /// This node has a quorum.
    Quorum,
    /// The local node has the given role.
    Role(CurrentRole),
    /// The given node is master.
    MasterIs(NodeId),
    /// The committed cluster.yaml has at least the given revision number.
    Revision(u64),
    /// The local node receives messages from the given node, or is that node.
    Node(NodeId),
}

impl WaitCondition {
    pub fn parse(args: &mut Args) -> Result<Self, UsageError> {
        const GOALS: &str = "master, failover, quorum, master=ID, node=ID, revision=N or role=ROLE";
        let Some(text) = args.text("for")? else {
            return Err(args.error(format!("--for is missing: {GOALS}")));
        };

        let parse_node = |id: &str| {
            NodeId::new(id)
                .ok_or_else(|| args.error(format!("--for {text}: {id} is not a valid node name")))
        };

        match text.split_once('=') {
            None if is_same(&text, "master") => return Ok(Self::Master),
            None if is_same(&text, "failover") => return Ok(Self::Failover),
            None if is_same(&text, "quorum") => return Ok(Self::Quorum),
            Some(("master", id)) => return parse_node(id).map(Self::MasterIs),
            Some(("node", id)) => return parse_node(id).map(Self::Node),
            Some(("revision", number)) => {
                let not_integer =
                    |_| args.error(format!("--for {text}: {number} is not an integer"));
                return number.parse().map(Self::Revision).map_err(not_integer);
            }
            Some(_) | None => {}
        }

        let role = text.strip_prefix("role=").and_then(|role| same_in(role, ROLES));
        if let Some(role) = role.and_then(CurrentRole::from_word) {
            return Ok(Self::Role(role));
        }

        // The goal is invalid. Suggest the one that the user probably meant.
        let goals =
            ["master", "failover", "quorum", "master=", "node=", "revision="].map(str::to_owned);
        let goals: Vec<String> =
            goals.into_iter().chain(ROLES.map(|role| format!("role={role}"))).collect();
        let meant = match ROLES.iter().find(|role| **role == text) {
            Some(role) => Some(format!("role={role}")),
            None => nearest(&text, goals.iter().map(String::as_str)).map(str::to_owned),
        };

        let message = format!("--for {text}: must be {GOALS}; ROLE is {}", ROLES.join(", "));
        Err(args.error(message).suggesting(meant))
    }
}

/// Waits until the daemon's status satisfies `condition`, or until `timeout` expires.
fn wait(socket: &ResolvedPath, condition: &WaitCondition, timeout: Duration) -> Outcome {
    let waited = Stopwatch::start();
    let mut subscription: Option<Client> = None;

    // `min_limit` is the shortest timeout for a single status request. If the command's `timeout`
    // is zero, it makes only one request. That request gets the full `ANSWER_LIMIT`, in case the
    // daemon is busy.
    let min_limit = if timeout.is_zero() { ANSWER_LIMIT } else { Duration::from_millis(50) };

    loop {
        let limit = waited.left_of(timeout).clamp(min_limit, ANSWER_LIMIT);
        let last_state = match client::status(socket, limit) {
            Ok(report) if is_reached(&report, condition) => return Ok(Exit::Done),
            Ok(report) if *condition == WaitCondition::Failover => {
                [vec![describe_state(&report)], report.blockers].concat().join("; ")
            }
            Ok(report) => describe_state(&report),
            // Retrying does not help with these errors.
            Err(
                error @ (ClientError::Denied(_)
                | ClientError::Forbidden(_)
                | ClientError::Untrusted(..)
                | ClientError::OtherNode(_)
                | ClientError::TooLong(_)),
            ) => {
                return Err(error.into());
            }
            Err(error) => error.to_string(),
        };

        let left = waited.left_of(timeout);
        if left.is_zero() {
            return Err(Failure::new(Exit::TimedOut, format!("timed out: {last_state}")));
        }

        if let Some(client) = &mut subscription {
            let is_connected = await_events(client, left.min(POLL_ANYWAY));
            if !is_connected {
                subscription = None;
                pause(left.min(POLL_EVERY));
            }
        } else {
            // There is no subscription to the daemon's events yet, so create one. Do not wait for
            // an event right away: the status may have changed just before the subscription began,
            // so the next iteration checks it first.
            match subscribe(socket, left) {
                Ok(client) => subscription = Some(client),
                Err(_) => pause(left.min(POLL_EVERY)),
            }
        }
    }
}

/// Opens a connection on which the daemon sends all new events. `left` is the remaining timeout.
fn subscribe(socket: &ResolvedPath, left: Duration) -> Result<Client, ClientError> {
    let mut client = Client::connect(socket, left.clamp(POLL_EVERY, ANSWER_LIMIT))?;
    client.send(&Request::Events { follow: true })?;
    Ok(client)
}

/// Waits up to `limit` for an event, and discards all events that have arrived. Returns false if
/// the connection is no longer usable.
fn await_events(client: &mut Client, mut limit: Duration) -> bool {
    loop {
        let Ok(has_message) = client.has_answer(limit) else { return false };
        if !has_message {
            return true;
        }
        if !matches!(client.receive(), Ok(Response::Event(_))) {
            return false;
        }

        // Also read any further events that have already arrived, but do not wait for more.
        limit = Duration::ZERO;
    }
}

/// Returns whether `report` satisfies `condition`. A node name may be given in the wrong letter
/// case.
fn is_reached(report: &StatusReport, condition: &WaitCondition) -> bool {
    let master = report.master.as_ref().map(|master| master.id.as_str());
    let node_names: Vec<&str> =
        report.peers.iter().map(|peer| &*peer.id).chain([&*report.node]).collect();

    match condition {
        WaitCondition::Master => master.is_some(),
        WaitCondition::MasterIs(node) => master == Some(meant(node.as_str(), &node_names)),
        WaitCondition::Failover => what_if::is_ready_for_failover(report),
        WaitCondition::Quorum => report.quorum.ok,
        // Having the master role is not enough: the node's lease must also still be valid. The
        // second argument is the age of `report` in milliseconds, and the report has just arrived.
        WaitCondition::Role(CurrentRole::Master) => is_acting(report, 0),
        WaitCondition::Role(role) => report.role == *role,
        WaitCondition::Revision(revision) => report.revision >= *revision,
        WaitCondition::Node(node) => {
            let is_reachable =
                |id: &str| report.peers.iter().any(|peer| peer.id == id && peer.heard);
            let node = meant(node.as_str(), &node_names);
            report.node == node || is_reachable(node)
        }
    }
}

/// Summarizes `report` for the error message after a timeout.
fn describe_state(report: &StatusReport) -> String {
    let master = match &report.master {
        Some(master) => format!("{} is master", master.id),
        None if report.suspended.is_some() => STOPPED_FOR_MAINTENANCE.to_owned(),
        None => "there is no master".to_owned(),
    };
    let quorum = &report.quorum;
    let reachable: Vec<&str> =
        report.peers.iter().filter(|peer| peer.heard).map(|peer| peer.id.as_str()).collect();
    let reachable = if reachable.is_empty() { "none".to_owned() } else { reachable.join(", ") };

    format!(
        "the role of {} is {}; {master}; {} connected, {} needed; revision {}; peers: {reachable}",
        report.node,
        report.role,
        names::count(quorum.have, "voter"),
        quorum.need,
        report.revision
    )
}
