//! `quorate wait`: waits for a condition, and follows the events for that. What no event reports is
//! checked once a second.

use core::time::Duration;

use quorate_config::settings::names;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::settings::suggest::{is_same, meant, nearest, same_in};
use quorate_config::wire::control::{Request, Response, StatusReport};
use quorate_config::wire::words::Vocabulary;
use quorate_protocol::status::CurrentRole;
use quorate_protocol::types::NodeId;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};

use crate::args::{Args, UsageError};
use crate::client::{self, ANSWER_LIMIT, Client, ClientError};
use crate::command::CommandGroup::Query;
use crate::command::{Access, CommandSpec, DENIED, Flag, Parsed, action, option, spec};
use crate::commands::status::is_acting;
use crate::terminal::console::Outcome;

/// Time between attempts to reach a daemon that is not running, or too busy.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// Time without an event after which the status is checked anyway.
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
            - `quorum`: this node has a quorum\n\
            - `node=ID`: this node is connected to that node\n\
            - `revision=N`: cluster.yaml has that revision or a later revision\n\
            - `role=ROLE`: this node is master, winner, stopping, candidate or follower",
    exits: &[DENIED, (124, "timed out")],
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

/// The roles for `wait --for role=`.
pub const ROLES: [&str; 5] = ["master", "winner", "stopping", "candidate", "follower"];

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WaitCondition {
    Master,
    /// This node has a quorum.
    Quorum,
    /// This node has this role.
    Role(CurrentRole),
    MasterIs(NodeId),
    /// The committed document has this content revision, or a later one.
    Revision(u64),
    /// This node receives messages from that node.
    Node(NodeId),
}

impl WaitCondition {
    pub fn parse(args: &mut Args) -> Result<Self, UsageError> {
        const GOALS: &str = "master, quorum, master=ID, node=ID, revision=N or role=ROLE";
        let Some(text) = args.text("for")? else {
            return Err(args.error(format!("--for is missing: {GOALS}")));
        };
        let named = |id: &str| {
            NodeId::new(id)
                .ok_or_else(|| args.error(format!("--for {text}: {id} is not a valid node name")))
        };
        match text.split_once('=') {
            None if is_same(&text, "master") => return Ok(Self::Master),
            None if is_same(&text, "quorum") => return Ok(Self::Quorum),
            Some(("master", id)) => return named(id).map(Self::MasterIs),
            Some(("node", id)) => return named(id).map(Self::Node),
            Some(("revision", number)) => {
                let wrong = |_| args.error(format!("--for {text}: {number} is not an integer"));
                return number.parse().map(Self::Revision).map_err(wrong);
            }
            Some(_) | None => {}
        }
        let role = text.strip_prefix("role=").and_then(|role| same_in(role, ROLES));
        if let Some(role) = role.and_then(CurrentRole::from_word) {
            return Ok(Self::Role(role));
        }
        let goals = ["master", "quorum", "master=", "node=", "revision="].map(str::to_owned);
        let goals: Vec<String> =
            goals.into_iter().chain(ROLES.map(|role| format!("role={role}"))).collect();
        let meant = match ROLES.iter().find(|role| **role == text) {
            Some(role) => Some(format!("role={role}")),
            None => nearest(&text, goals.iter().map(String::as_str)).map(str::to_owned),
        };
        let wrong = format!("--for {text}: must be {GOALS}; ROLE is {}", ROLES.join(", "));
        Err(args.error(wrong).suggesting(meant))
    }
}

fn wait(socket: &ResolvedPath, condition: &WaitCondition, timeout: Duration) -> Outcome {
    let waited = Stopwatch::start();
    let mut news: Option<Client> = None;
    // A timeout of zero asks once, and a busy daemon needs time for that answer.
    let least = if timeout.is_zero() { ANSWER_LIMIT } else { Duration::from_millis(50) };
    loop {
        let limit = waited.left_of(timeout).clamp(least, ANSWER_LIMIT);
        let seen = match client::status(socket, limit) {
            Ok(report) if is_reached(&report, condition) => return Ok(Exit::Done),
            Ok(report) => as_seen(&report),
            Err(
                error @ (ClientError::Denied(_)
                | ClientError::Forbidden(_)
                | ClientError::Untrusted(..)
                | ClientError::TooLong(_)),
            ) => {
                return Err(error.into());
            }
            Err(error) => error.to_string(),
        };
        let left = waited.left_of(timeout);
        if left.is_zero() {
            return Err(Failure::new(Exit::TimedOut, format!("timed out: {seen}")));
        }
        news = match news.take() {
            Some(mut client) => await_events(&mut client, left.min(POLL_ANYWAY)).then_some(client),
            // The events are followed before the status is checked, so nothing between the two is
            // missed.
            None => match follow(socket, left) {
                Ok(client) => Some(client),
                Err(_) => {
                    pause(left.min(POLL_EVERY));
                    None
                }
            },
        };
    }
}

/// A connection on which all new events arrive.
fn follow(socket: &ResolvedPath, left: Duration) -> Result<Client, ClientError> {
    let mut client = Client::connect(socket, left.clamp(POLL_EVERY, ANSWER_LIMIT))?;
    client.send(&Request::Events { follow: true })?;
    Ok(client)
}

/// Waits for an event, at most for `limit`, and reads all that have arrived. False if no more can
/// arrive on this connection.
fn await_events(client: &mut Client, mut limit: Duration) -> bool {
    loop {
        match client.has_answer(limit) {
            Ok(true) if matches!(client.receive(), Ok(Response::Event(_))) => {
                limit = Duration::ZERO
            }
            Ok(true) | Err(_) => return false,
            Ok(false) => return true,
        }
    }
}

fn is_reached(report: &StatusReport, condition: &WaitCondition) -> bool {
    let master = report.master.as_ref().map(|master| master.id.as_str());
    let known: Vec<&str> =
        report.peers.iter().map(|peer| &*peer.id).chain([&*report.node]).collect();
    match condition {
        WaitCondition::Master => master.is_some(),
        WaitCondition::MasterIs(node) => master == Some(meant(node.as_str(), &known)),
        WaitCondition::Quorum => report.quorum.ok,
        WaitCondition::Role(CurrentRole::Master) => is_acting(report, 0),
        WaitCondition::Role(role) => report.role == *role,
        WaitCondition::Revision(revision) => report.revision >= *revision,
        WaitCondition::Node(node) => {
            let is_heard = |id: &str| report.peers.iter().any(|peer| peer.id == id && peer.heard);
            let node = meant(node.as_str(), &known);
            report.node == node || is_heard(node)
        }
    }
}

/// The last state, for the error message.
fn as_seen(report: &StatusReport) -> String {
    let master = match &report.master {
        Some(master) => format!("{} is master", master.id),
        None => "there is no master".to_owned(),
    };
    let quorum = &report.quorum;
    let heard: Vec<&str> =
        report.peers.iter().filter(|peer| peer.heard).map(|peer| peer.id.as_str()).collect();
    let heard = if heard.is_empty() { "none".to_owned() } else { heard.join(", ") };
    format!(
        "the role of {} is {}; {master}; {} connected, {} needed; revision {}; peers: {heard}",
        report.node,
        report.role,
        names::count(quorum.have, "voter"),
        quorum.need,
        report.revision
    )
}
