//! `quorate standby`, `online` and `maintenance` set and clear temporary restrictions on which node
//! may become master.

use quorate_settings::suggest::same_in;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::Control;
use crate::command::{
    CHANGING, CommandSpec, DENIED, DRY_RUN, Flag, INVALID_EDIT, JSON, Operand, REJECTED, UNDECIDED,
    UNREACHABLE, WAIT, option, spec, switch,
};
use crate::edit::change::Change;
use crate::edit::review::KEEP_OVERRIDES;

const FOR: Flag = option("for", "TIME", "how long; by default until it is removed");

pub(super) const STANDBY: CommandSpec = CommandSpec {
    operand: Operand::One("NODE"),
    flags: &[FOR, DRY_RUN, WAIT, JSON],
    about: "A node on standby hands mastership over, and becomes master only if no other\n\
            node can. With a `position`, the handover waits until it loses no data, and a\n\
            failover still elects the node if it has the newest data.\n\
            The node keeps its vote. `quorate status` shows who set the standby,\n\
            and for how long. The standby ends with `quorate online`, or after the time\n\
            that you give with --for.",
    exits: CHANGING,
    examples: "quorate standby alpha --for 1h",
    ..spec("standby", Control, "keep a node from becoming master", |args| {
        standby(args)?.into_action(args)
    })
};

/// Parses the arguments of `quorate standby` into a change of cluster.yaml.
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
        KEEP_OVERRIDES,
        switch("force", "do not ask before an earlier --stop is cut short"),
        DRY_RUN,
        WAIT,
        JSON,
    ],
    about: "During maintenance, mastership moves only on request. No node takes over\n\
            automatically, even if the master fails. With --for, maintenance ends after\n\
            that time. Without it, you get a warning after a day. cluster.yaml records who\n\
            set it, and for how long.\n\n\
            Use --stop for work on a shared resource. No node then acts as master:\n\
            services, hooks and programs are stopped, and the command succeeds once the\n\
            stop is confirmed. Regardless of --wait, the command waits while the master is\n\
            stopping, and then at most one minute plus twice dead_after. A later\n\
            `maintenance on` asks before it ends or shortens that stop.",
    exits: &[
        REJECTED,
        INVALID_EDIT,
        UNREACHABLE,
        UNDECIDED,
        DENIED,
        (107, "an earlier --stop would be cut short: see --force"),
    ],
    examples: "quorate maintenance on --for 2h\n\
               quorate maintenance off",
    ..spec("maintenance", Control, "keep mastership where it is", |args| {
        maintenance(args)?.into_action(args)
    })
};

/// Parses the arguments of `quorate maintenance` into a change of cluster.yaml.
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
        (Some("off"), _) if args.has("keep-overrides") => {
            return Err(args.error("`off` ends the maintenance: omit --keep-overrides"));
        }
        (Some("off"), None) => Change::MaintenanceOff,
        (Some("off"), Some(_)) => {
            return Err(args.error("--for sets how long it is on: omit it"));
        }
        _ => return Err(args.error("use on or off: quorate maintenance on|off")),
    };
    Ok(change)
}
