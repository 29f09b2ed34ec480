//! The commands that move the master role to another node (`transfer` and `step-down`). This module
//! also has the commands that tell the daemon facts which affect who may become master
//! (`fence-confirm`, `set-position` and `forget-programs`).

use core::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT, ClientError};
use quorate_settings::paths::ResolvedPath;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{HandoverReport, Request};
use quorate_wire::words::HandoverOutcome;

use crate::args::Args;
use crate::command::CommandGroup::Control;
use crate::command::{
    Access, CommandSpec, DENIED, Flag, JSON, NO_ANSWER, Operand, Parsed, UNREACHABLE, action,
    option, spec, switch,
};
use crate::handover::{check_outcome, request_handover};
use crate::node_name::{current_member_in_other_case, in_any_case};
use crate::takeover::Takeover;
use crate::terminal::console::{Console, Format, Outcome};

const WAIT: Flag = option("wait", "TIME", "how long to wait for the services (default 2m)");
/// How long a handover command waits for the services on the new master, unless `--wait` is given.
const SERVICES_WITHIN: Duration = Duration::from_mins(2);

pub(super) const TRANSFER: CommandSpec = CommandSpec {
    operand: Operand::Optional("NODE"),
    flags: &[switch("force", "even if NODE has older data, or `backup` fails"), WAIT, JSON],
    about: "Waits until the `master` hook has succeeded on the new master, and each service\n\
            has run there for 5 s, or until they have failed. What is still starting after\n\
            --wait does not change the exit code.\n\n\
            Without NODE, the best other node is chosen. Nothing is stopped unless that\n\
            node can take over at once. You need --force in two cases:\n\n\
            - `position` reports older data on NODE. The data that NODE lacks is lost.\n\
            - The master or a former master has not cleaned up, and NODE has no `fence`\n  \
            hook. A resource may then be active on both machines.\n\n\
            While the winner of an election waits for a former master to clean up or to\n\
            be fenced, a transfer is refused: see `quorate fence-confirm`.",
    exits: &[
        (1, "refused, another node took over, or a service or hook has failed"),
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
    let wanted = args.optional_node()?;
    let is_forced = args.has("force");
    let format = args.format();
    if is_forced && wanted.is_none() {
        return Err(args.error("--force needs a node: quorate transfer NODE --force"));
    }
    let limit = args.duration("wait", SERVICES_WITHIN)?;

    action(move |paths, console| {
        let mut target = wanted.as_ref().map(ToString::to_string);
        let request = transfer_request(target.clone(), is_forced);
        let mut report = request_handover(&paths.socket, &request, console)?;

        // The transfer may have been refused because the user typed `Bravo` for `bravo`. If a
        // member's name differs only in letter case, retry with that name.
        if report.outcome == HandoverOutcome::Refused
            && let Some(typed) = wanted
            && let Some(member) = current_member_in_other_case(&paths.socket, &typed)
        {
            target = Some(member.to_string());
            let request = transfer_request(target.clone(), is_forced);
            report = request_handover(&paths.socket, &request, console)?;
        }

        // Tell the user if the target node has missing or outdated service definitions. This is
        // only advice, so it is omitted if the status is unavailable.
        if let Ok(status) = client::status(&paths.socket, ANSWER_LIMIT)
            && let Some(node) = target.as_ref().or(report.master.as_ref())
            && let Some(advice) = super::services::missing_pull(&status, node)
        {
            if report.outcome == HandoverOutcome::Refused {
                report.message += &format!("; {advice}");
            } else {
                console.note(&format!("warning: {advice}"));
            }
        }

        // The command fails if a node other than the requested one is master afterwards.
        let result = match (target, &report.master) {
            (Some(wanted), Some(master)) if wanted != *master => {
                let message = format!("{wanted} could not take over; {master} did");
                Err(Failure::new(Exit::No, message))
            }
            _ => check_outcome(&report),
        };

        if result.is_ok() && report.outcome == HandoverOutcome::HandedOver {
            return print_takeover(&paths.socket, report, limit, format, console);
        }
        print_handover(result, &report, format, console)
    })
}

/// Builds the request to hand mastership to `target`, or to the best other node if that is `None`.
fn transfer_request(target: Option<String>, is_forced: bool) -> Request {
    match target {
        Some(to) if is_forced => Request::ForceTransfer { to },
        to => Request::Transfer { to },
    }
}

pub(super) const STEP_DOWN: CommandSpec = CommandSpec {
    flags: &[option("for", "TIME", "how long not to run for election (default 60s)"), WAIT, JSON],
    about: "Like `quorate transfer`, it waits for the services on the new master.",
    exits: &[
        (1, "refused, another node took over, or a service or hook has failed"),
        UNREACHABLE,
        (75, "the daemon is too busy, or unknown outcome: check status"),
        DENIED,
    ],
    access: Access::Node,
    examples: "quorate step-down --for 10m",
    ..spec("step-down", Control, "give up this node's mastership", step_down)
};

fn step_down(args: &mut Args) -> Parsed {
    let hold_off = args.duration("for", Duration::from_mins(1))?;
    let format = args.format();
    let limit = args.duration("wait", SERVICES_WITHIN)?;

    action(move |paths, console| {
        let hold_off_ms = u64::try_from(hold_off.as_millis()).unwrap_or(u64::MAX);
        let report = request_handover(&paths.socket, &Request::StepDown { hold_off_ms }, console)?;

        if report.outcome == HandoverOutcome::HandedOver {
            return print_takeover(&paths.socket, report, limit, format, console);
        }
        print_handover(check_outcome(&report), &report, format, console)
    })
}

/// Reports a successful handover. Then waits at most `limit` for the services to start on the new
/// master, and prints their results.
fn print_takeover(
    socket: &ResolvedPath,
    mut report: HandoverReport,
    limit: Duration,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    if format == Format::Text {
        console.print(&format!("{}\n", report.message))?;
    }

    let takeover = Takeover::wait(socket, &report, limit, |note| console.note(note));
    let result = takeover.outcome();
    // `unconfirmed` is a message about the services whose result is still unknown.
    let unconfirmed = takeover.unconfirmed();

    if format == Format::Json {
        if let Err(failure) = &result {
            report.message += &format!("; {}", failure.message.replace('\n', "; "));
        }
        if let Some(note) = &unconfirmed {
            report.message += &format!("; {note}");
        }
        report.services = takeover.reports();
        console.print_json(&report)?;
    } else if let Some(success) = takeover.success() {
        console.print(&format!("{success}\n"))?;
    }

    if let Some(note) = &unconfirmed {
        console.note(note);
    }
    result.map(|()| Exit::Done)
}

/// Prints the report of a handover, and returns `result`. In JSON format, the report is always
/// printed. In text format, it is printed only on success, because a failure produces an error
/// message instead.
fn print_handover(
    result: Result<(), Failure>,
    report: &HandoverReport,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    match (format, &result) {
        (Format::Json, _) => console.print_json(report)?,
        (Format::Text, Ok(())) => console.print(&format!("{}\n", report.message))?,
        (Format::Text, Err(_)) => {}
    }
    result.map(|()| Exit::Done)
}

pub(super) const FENCE_CONFIRM: CommandSpec = CommandSpec {
    operand: Operand::One("NODE"),
    about: "First make sure that NODE is off, or clean up on NODE by hand. Then run this\n\
            command on the master, or name the master with --host.\n\n\
            The command confirms that nothing that NODE set up as master is still active.\n\
            It replaces a successful `fence` hook, and ends the warning about NODE. If\n\
            NODE is running, NODE stops retrying a failed `backup` hook or a service's\n\
            failed `stop`.",
    exits: &[
        (1, "refused: NODE needs no cleanup, or this is not the master"),
        UNREACHABLE,
        (75, "the daemon did not answer: check status"),
        DENIED,
    ],
    examples: "quorate fence-confirm alpha",
    ..spec(
        "fence-confirm",
        Control,
        "confirm that a former master is off or cleaned up",
        fence_confirm,
    )
};

fn fence_confirm(args: &mut Args) -> Parsed {
    let missing = "NODE is missing: quorate status shows which nodes have to be fenced";
    let node = args.optional_node()?.ok_or_else(|| args.error(missing))?;
    action(move |paths, _| {
        in_any_case(&paths.socket, &node, |node| {
            send(&paths.socket, &Request::ConfirmFenced { node: node.to_string() })
        })
    })
}

pub(super) const SET_POSITION: CommandSpec = CommandSpec {
    operand: Operand::One("N"),
    about: "Lets a program report how fresh this node's data is. N is an integer from 0;\n\
            higher is fresher. The value is valid until the daemon stops or you set\n\
            another value. If node.yaml has a `position` command, set-position is refused.",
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
    // Check for digits first, because `parse` would also accept a leading `+`.
    let is_number = !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit());
    if is_number && let Ok(position) = word.parse() {
        return submit(Request::SetPosition { position });
    }

    let word = word.escape_debug();
    Err(args.error(format!("`{word}` is not an integer from 0 to {}", u64::MAX)))
}

pub(super) const FORGET_PROGRAMS: CommandSpec = CommandSpec {
    about: "The cluster remembers which programs run on the master with `run --restart`,\n\
            and reports a master on which such a program is missing. After you remove a\n\
            program on purpose, run this command on the master. The cluster then expects\n\
            only the programs that are running there now.",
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

/// Returns an action that sends `request` to the daemon, and prints nothing on success.
fn submit(request: Request) -> Parsed {
    action(move |paths, _| send(&paths.socket, &request))
}

fn send(socket: &ResolvedPath, request: &Request) -> Outcome {
    client::ask::<()>(socket, request, ANSWER_LIMIT).map_err(ClientError::into_final)?;
    Ok(Exit::Done)
}
