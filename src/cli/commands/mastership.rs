//! Commands that move mastership, or supply what it depends on: `transfer`, `step-down`,
//! `fence-confirm`, `set-position` and `forget-programs`.

use core::time::Duration;

use quorate_config::wire::control::{HandoverReport, Request};
use quorate_system::failure::{Exit, Failure};

use crate::args::Args;
use crate::client::{self, ANSWER_LIMIT, ClientError};
use crate::command::CommandGroup::Control;
use crate::command::{
    Access, CommandSpec, DENIED, JSON, NO_ANSWER, Operand, Parsed, UNREACHABLE, action, option,
    spec, switch,
};
use crate::handover::{check_outcome, request_handover};
use crate::terminal::console::{Console, Format, Outcome};

pub(super) const TRANSFER: CommandSpec = CommandSpec {
    operand: Operand::Optional("NODE"),
    flags: &[switch("force", "even if NODE has older data, or `backup` fails"), JSON],
    about: "While the master waits for its `fence` hook, a transfer also confirms that the\n\
            lost nodes are fenced, as fence-confirm does.\n\
            Without NODE, the best other node is chosen. Nothing is stopped unless that\n\
            node can take over at once. If `position` says that the data of NODE is older\n\
            than the master's, --force is needed: what NODE lacks is lost. It is also needed\n\
            if `backup` fails on the master and NODE has no `fence` hook: a resource may\n\
            then be on both machines.",
    exits: &[
        (1, "refused, or another node took over; see the message"),
        UNREACHABLE,
        (75, "the daemon is too busy, or unknown outcome: check status"),
        DENIED,
        (107, "NODE has older data, or `backup` failed: see --force"),
    ],
    examples: "quorate transfer bravo\n\
               quorate transfer  # to the best other node",
    ..spec("transfer", Control, "hand mastership to another node", transfer)
};

fn transfer(args: &mut Args) -> Parsed {
    let (wanted, format) = (args.optional_node()?.map(|node| node.to_string()), args.format());
    let request = match (wanted.clone(), args.has("force")) {
        (Some(to), true) => Request::ForceTransfer { to },
        (to, false) => Request::Transfer { to },
        (None, true) => {
            return Err(args.error("--force needs a node: quorate transfer NODE --force"));
        }
    };
    action(move |paths, console| {
        let report = request_handover(&paths.socket, &request, console)?;
        let end = match (wanted, &report.master) {
            (Some(wanted), Some(master)) if wanted != *master => {
                let message = format!("{wanted} could not take over; {master} did");
                Err(Failure::new(Exit::No, message))
            }
            _ => check_outcome(&report),
        };
        print_handover(end, &report, format, console)
    })
}

pub(super) const STEP_DOWN: CommandSpec = CommandSpec {
    flags: &[option("for", "TIME", "how long not to run for election (default 60s)"), JSON],
    exits: &[
        (1, "refused, or another node took over; see the message"),
        UNREACHABLE,
        (75, "the daemon is too busy, or unknown outcome: check status"),
        DENIED,
    ],
    access: Access::Node,
    examples: "quorate step-down --for 10m",
    ..spec("step-down", Control, "give up this node's mastership", step_down)
};

fn step_down(args: &mut Args) -> Parsed {
    let (hold_off, format) = (args.duration("for", Duration::from_secs(60))?, args.format());
    action(move |paths, console| {
        let hold_off_ms = u64::try_from(hold_off.as_millis()).unwrap_or(u64::MAX);
        let report = request_handover(&paths.socket, &Request::StepDown { hold_off_ms }, console)?;
        print_handover(check_outcome(&report), &report, format, console)
    })
}

/// Prints the outcome: in JSON always, as text only if it succeeded.
fn print_handover(
    end: Result<(), Failure>,
    report: &HandoverReport,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    match (format, &end) {
        (Format::Json, _) => console.print_json(report)?,
        (Format::Text, Ok(())) => console.print(&format!("{}\n", report.message))?,
        (Format::Text, Err(_)) => {}
    }
    end.map(|()| Exit::Done)
}

pub(super) const FENCE_CONFIRM: CommandSpec = CommandSpec {
    operand: Operand::One("NODE"),
    about: "Tells the cluster that NODE holds nothing of what it set up as master. This\n\
            takes the place of a successful `fence` hook, and ends the warning about NODE.\n\
            If NODE is running, it gives up a `backup` hook or a service's `stop` that\n\
            fails. Make sure first that NODE is off, or clean up there by hand. Run it on\n\
            the node that quorate status shows as master, or name that with --host.",
    exits: &[
        (1, "refused: nothing is left of NODE, or this is not the master"),
        UNREACHABLE,
        (75, "the daemon did not answer: check status"),
        DENIED,
    ],
    examples: "quorate fence-confirm alpha",
    ..spec("fence-confirm", Control, "confirm that a node holds nothing", fence_confirm)
};

fn fence_confirm(args: &mut Args) -> Parsed {
    let missing = "NODE is missing: quorate status shows which nodes have to be fenced";
    let node = args.optional_node()?.ok_or_else(|| args.error(missing))?;
    submit(Request::ConfirmFenced { node: node.to_string() })
}

pub(super) const SET_POSITION: CommandSpec = CommandSpec {
    operand: Operand::One("N"),
    about: "N is an integer from 0; higher is fresher. For programs that know how fresh\n\
            the data is: the value is valid until the daemon stops or another one is set.\n\
            If node.yaml has a `position` command, that is used instead, and this command\n\
            is refused.",
    exits: &[(1, "refused: node.yaml has a `position` command"), UNREACHABLE, NO_ANSWER, DENIED],
    access: Access::Local,
    examples: "quorate set-position 48213",
    ..spec("set-position", Control, "set how fresh this node's data is", set_position)
};

fn set_position(args: &mut Args) -> Parsed {
    let Some(word) = args.operands.pop() else {
        return Err(args.error("N is missing: how fresh the data is"));
    };
    let word = word.to_string_lossy();
    let is_number = !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit());
    let position = word.parse().ok().filter(|_| is_number).ok_or_else(|| {
        let word = word.escape_debug();
        args.error(format!("`{word}` is not an integer from 0 to {}", u64::MAX))
    })?;
    submit(Request::SetPosition { position })
}

pub(super) const FORGET_PROGRAMS: CommandSpec = CommandSpec {
    about: "The cluster remembers which programs run on the master with `run\n\
            --restart`, and reports a master that lacks one. After removing a program on\n\
            purpose, run this on the master: only those that run there now are expected.",
    exits: &[
        (1, "this node is not the master"),
        UNREACHABLE,
        (75, "there is no master, or no decision in time: try again"),
        DENIED,
    ],
    access: Access::Node,
    examples: "quorate forget-programs",
    ..spec("forget-programs", Control, "stop reporting a removed program", |_| {
        submit(Request::ForgetPrograms {})
    })
};

/// Sends a request that is accepted without output.
fn submit(request: Request) -> Parsed {
    action(move |paths, _| {
        client::ask::<()>(&paths.socket, &request, ANSWER_LIMIT)
            .map_err(ClientError::into_final)?;
        Ok(Exit::Done)
    })
}
