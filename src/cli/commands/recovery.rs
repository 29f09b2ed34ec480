//! Offline commands for lost disks and lost majorities. `daemon::setup::recovery` does the work.

use std::path::PathBuf;

use quorate_node::setup::init::conclude;
use quorate_node::setup::recovery;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::Recovery;
use crate::command::{CommandSpec, Flag, Operand, Parsed, action, option, spec, switch};

const STATES: &[(u8, &str)] = &[
    (65, "the file is damaged, or not quorate's"),
    (66, "it does not exist"),
    (73, "existing data would be overwritten"),
    (74, "the disk failed"),
    (75, "a running daemon uses the state directory: stop it first"),
    (77, "permission denied"),
    (78, "node.yaml is invalid, or this disk cannot be trusted"),
];

pub(super) const BACKUP: CommandSpec = CommandSpec {
    operand: Operand::One("FILE"),
    about: "Writes the committed cluster.yaml, its position, and what a recovery needs to\n\
            know into FILE, with mode 0600 and a checksum. It contains no key, and nothing\n\
            of this node's own identity. It reads the state file, whether or not the\n\
            daemon is running. If FILE exists, it has to be a backup, or empty.",
    exits: STATES,
    examples: "quorate backup shop.backup",
    ..spec("backup", Recovery, "save the committed cluster state to a file", backup)
};

fn backup(args: &mut Args) -> Parsed {
    let file = file(args)?;
    action(move |paths, _| Ok(conclude(recovery::backup(paths, &file))))
}

pub(super) const RESTORE: CommandSpec = CommandSpec {
    operand: Operand::One("FILE"),
    about: "Creates the state of a node that has none from a backup, always with a new\n\
            storage id, which has no vote before it is in cluster.yaml. Prints how to\n\
            enter it there.",
    exits: STATES,
    examples: "quorate restore shop.backup",
    ..spec("restore", Recovery, "restore this node's state from a backup, as a new disk", restore)
};

fn restore(args: &mut Args) -> Parsed {
    let file = file(args)?;
    action(move |paths, _| Ok(conclude(recovery::restore(paths, &file))))
}

/// The backup file.
fn file(args: &mut Args) -> Result<PathBuf, UsageError> {
    let word = args.operands.pop().filter(|word| !word.is_empty());
    word.map(PathBuf::from).ok_or_else(|| args.error("FILE is missing: name a backup"))
}

pub(super) const CONFIRM_MOVED: CommandSpec = CommandSpec {
    about: "For a state directory that was moved as a whole, to another machine or disk,\n\
            and is gone for good from its old place. Do not use it for a backup, a\n\
            snapshot or a clone: those lack recent votes, which can lead to two masters.\n\
            Stop the daemon first.",
    exits: STATES,
    examples: "quorate confirm-moved",
    ..spec(
        "confirm-moved",
        Recovery,
        "confirm that this state was moved, not copied",
        confirm_moved,
    )
};

fn confirm_moved(_: &mut Args) -> Parsed {
    action(|paths, _| Ok(conclude(recovery::confirm_moved(paths))))
}

pub(super) const RECOVER: CommandSpec = CommandSpec {
    operand: Operand::Many("FILE"),
    flags: &[
        Flag { required: true, ..switch("generation", "start a new generation: required") },
        option("cluster", "NAME", "the cluster's name; if missing, you are asked"),
        option("off", "NAMES", "voters that are switched off: bravo,charlie"),
    ],
    about: "The last resort when the majority is lost for good. FILEs are state files and\n\
            backups of the other surviving nodes; this node's own state counts too. Shows\n\
            the contents of each, takes the newest, and makes this node the only voter of\n\
            a new generation with a new cluster id. It refuses while any voter of the old\n\
            generation answers. A voter that does not answer may be cut off, and master:\n\
            on a terminal you are asked about each, unless --off names it. Edits that only\n\
            the lost nodes had are lost. Stop the daemon first; see\n\
            disaster.md.",
    exits: &[
        (1, "refused: a voter answers, the name is wrong, or the files conflict"),
        (65, "a file is damaged, or neither a state nor a backup"),
        (66, "there is no state, here or in a FILE"),
        (73, "existing data would be overwritten"),
        (74, "the disk failed"),
        (75, "a running daemon uses the state directory: stop it first"),
        (77, "permission denied"),
        (78, "node.yaml is invalid"),
    ],
    examples: "quorate recover --generation --cluster shop",
    ..spec("recover", Recovery, "continue after the majority is lost for good", recover)
};

fn recover(args: &mut Args) -> Parsed {
    if !args.has("generation") {
        let wrong = "recover starts a new generation of the cluster, which cannot be undone: \
                     confirm that with --generation";
        return Err(args.error(wrong));
    }
    let files: Vec<_> = std::mem::take(&mut args.operands).into_iter().map(PathBuf::from).collect();
    let off = args.text("off")?.unwrap_or_default();
    let off: Vec<_> = off.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect();
    let name = args.text("cluster")?;
    action(move |paths, _| Ok(conclude(recovery::recover(paths, name.as_deref(), &off, &files))))
}
