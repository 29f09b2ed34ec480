//! `status`, `is-master`, `has-quorum` and `master`: queries about the state of a node.
//!
//! The yes/no queries exit with 0 only if the answer is certainly yes.

use quorate_client::client::STOPPED_FOR_MAINTENANCE;
use quorate_client::client::{self, ANSWER_LIMIT, Answer};
use quorate_protocol::status::CurrentRole;
use quorate_settings::paths::ResolvedPath;
use quorate_system::clock::Stopwatch;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{Request, Response, StatusReport};
use quorate_wire::json::milliseconds;

use crate::args::Args;
use crate::command::CommandGroup::Query;
use crate::command::{
    Access, CommandSpec, DENIED, JSON, Parsed, QUERYING, UNREACHABLE, action, spec, switch,
};
use crate::query::watch::{self, Printable};

pub(super) const STATUS: CommandSpec = CommandSpec {
    flags: &[switch("watch", "refresh every second and after each event"), JSON],
    about: "Works on every node. Shows the master, since when and why, the lease, the\n\
            quorum, all peers in both directions, and what would block a failover now.",
    exits: QUERYING,
    examples: "quorate status\n\
               quorate status --watch",
    ..spec("status", Query, "show the master and the state of every node", status)
};

fn status(args: &mut Args) -> Parsed {
    let is_watch = args.has("watch");
    let format = args.format();
    action(move |paths, console| {
        if is_watch {
            let query = |socket: &ResolvedPath| -> watch::Answer {
                Ok(Box::new(client::status(socket, ANSWER_LIMIT)?))
            };
            return watch::watch(&paths.socket, Box::new(query), format, console);
        }

        client::status(&paths.socket, ANSWER_LIMIT)?.print(format, console)?;
        Ok(Exit::Done)
    })
}

pub(super) const IS_MASTER: CommandSpec = CommandSpec {
    about: "Exits with 0 only while this node holds a valid lease. Run it before every\n\
            action that only the master may take.",
    exits: &[(1, "no"), UNREACHABLE, (75, "unknown at the moment"), DENIED],
    access: Access::Node,
    examples: "quorate is-master && /usr/local/bin/job",
    ..spec("is-master", Query, "exit 0 if this node is master, 1 if not", is_master)
};

/// Implements `is-master`. The daemon replies with the time that is left of its lease. The command
/// succeeds only if that is more than the request took, so that the lease is still valid when the
/// reply arrives.
fn is_master(_: &mut Args) -> Parsed {
    action(|paths, _| {
        let asked = Stopwatch::start();
        let ActingLeft(left_ms) = client::ask(&paths.socket, &Request::Acting {}, ANSWER_LIMIT)?;
        Ok(yes_or_no(left_ms.is_some_and(|left| left > milliseconds(asked.elapsed()))))
    })
}

/// The payload of `Response::Acting`: for how many more milliseconds the node may act as master. It
/// is `None` if the node does not act as master.
struct ActingLeft(Option<u64>);

impl Answer for ActingLeft {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Acting { left_ms } = response { Some(Self(left_ms)) } else { None }
    }
}

/// Returns whether the node that sent `report` may still act as master. `age_ms` is the time since
/// the report was requested, and is deducted from the time that the report says is left.
pub fn is_acting(report: &StatusReport, age_ms: u64) -> bool {
    report.role == CurrentRole::Master && report.acting_left_ms.is_some_and(|left| left > age_ms)
}

pub(super) const HAS_QUORUM: CommandSpec = CommandSpec {
    about: "Exits with 0 if this node has received messages from more than half of the\n\
            voters within dead_after, itself included. That does not mean that there is a\n\
            master, or that the others receive this node's messages.",
    exits: &[(1, "no"), UNREACHABLE, (75, "unknown at the moment"), DENIED],
    access: Access::Node,
    examples: "quorate has-quorum",
    ..spec("has-quorum", Query, "exit 0 if this node has a quorum, 1 if not", has_quorum)
};

fn has_quorum(_: &mut Args) -> Parsed {
    action(|paths, _| Ok(yes_or_no(client::status(&paths.socket, ANSWER_LIMIT)?.quorum.ok)))
}

fn yes_or_no(is_yes: bool) -> Exit {
    if is_yes { Exit::Done } else { Exit::No }
}

pub(super) const MASTER: CommandSpec = CommandSpec {
    flags: &[switch("address", "print its address instead of its name")],
    exits: &[UNREACHABLE, (75, "this node knows of no master"), DENIED],
    examples: "quorate master --address",
    access: Access::Remote,
    ..spec("master", Query, "print the master's name", master)
};

fn master(args: &mut Args) -> Parsed {
    let wants_address = args.has("address");
    action(move |paths, console| {
        let report = client::status(&paths.socket, ANSWER_LIMIT)?;
        let Some(master) = report.master else {
            let is_suspended = report.suspended.is_some();
            let reason = if is_suspended { STOPPED_FOR_MAINTENANCE } else { &report.reason };
            let message = format!("{} knows of no master: {reason}", report.node);
            return Err(Failure::new(Exit::TryAgain, message));
        };

        let text = if wants_address { master.address } else { master.id };
        console.print(&format!("{text}\n"))?;
        Ok(Exit::Done)
    })
}
