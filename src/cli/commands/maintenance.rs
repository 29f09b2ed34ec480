//! `standby`, `online` and `maintenance`: commands that set and end temporary overrides.

use quorate_config::settings::suggest::same_in;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::Control;
use crate::command::{
    CHANGING, CommandSpec, DRY_RUN, Flag, JSON, Operand, WAIT, option, spec, switch,
};
use crate::edit::change::Change;

const FOR: Flag = option("for", "TIME", "how long; by default until it is removed");

pub(super) const STANDBY: CommandSpec = CommandSpec {
    operand: Operand::One("NODE"),
    flags: &[FOR, DRY_RUN, WAIT, JSON],
    about: "A node on standby hands mastership over, and is master only if no other node\n\
            can be; it keeps its vote. cluster.yaml records who set it, since when and\n\
            until when, and `quorate status` shows it; with --for the master removes it\n\
            when it has expired.",
    exits: CHANGING,
    examples: "quorate standby alpha --for 1h",
    ..spec("standby", Control, "keep a node from becoming master", |args| {
        standby(args)?.into_action(args)
    })
};

pub fn standby(args: &mut Args) -> Result<Change, UsageError> {
    let span = args.span()?;
    let id = args.node()?;
    Ok(Change::Standby(id, span))
}

pub(super) const ONLINE: CommandSpec = CommandSpec {
    operand: Operand::One("NODE"),
    flags: &[DRY_RUN, WAIT, JSON],
    exits: CHANGING,
    examples: "quorate online alpha",
    ..spec("online", Control, "end a node's standby", |args| {
        Change::Online(args.node()?).into_action(args)
    })
};

pub(super) const MAINTENANCE: CommandSpec = CommandSpec {
    operand: Operand::One("on|off"),
    flags: &[
        switch("stop", "stop everything that runs as master, on all nodes"),
        FOR,
        DRY_RUN,
        WAIT,
        JSON,
    ],
    about: "While it is on, mastership moves only on request: no node takes over\n\
            automatically, not even from a failed master. With --stop, for work on a shared\n\
            resource, no node acts as master at all: hooks and programs are stopped, and the\n\
            command succeeds once that is confirmed. Whatever --wait is, it waits for as\n\
            long as the master is stopping, then at most a minute and twice dead_after.\n\
            cluster.yaml records who set it, since when and until when; with --for the\n\
            master removes it when it has expired.",
    exits: CHANGING,
    examples: "quorate maintenance on --for 2h\n\
               quorate maintenance off",
    ..spec("maintenance", Control, "keep mastership where it is", |args| {
        maintenance(args)?.into_action(args)
    })
};

pub fn maintenance(args: &mut Args) -> Result<Change, UsageError> {
    let span = args.span()?;
    let word = args.operands.pop().unwrap_or_default();
    let word = word.to_str().and_then(|word| same_in(word, ["on", "off"]));
    let change = match (word, span) {
        (Some("on"), span) if args.has("stop") => Change::Suspend(span),
        (Some("on"), span) => Change::MaintenanceOn(span),
        (Some("off"), _) if args.has("stop") => {
            return Err(args.error("`off` ends --stop too: omit it"));
        }
        (Some("off"), None) => Change::MaintenanceOff,
        (Some("off"), Some(_)) => {
            return Err(args.error("--for sets how long it is on: omit it"));
        }
        _ => return Err(args.error("use on or off: quorate maintenance on|off")),
    };
    Ok(change)
}
