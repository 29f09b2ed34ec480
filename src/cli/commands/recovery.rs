//! The offline commands for recovering from a lost disk or a lost majority of voters. This module
//! parses their arguments; `quorate_setup::recovery` implements them.

use std::path::PathBuf;

use quorate_client::client::{ANSWER_LIMIT, Client, ClientError};
use quorate_settings::extension;
use quorate_settings::paths::ResolvedPath;
use quorate_setup::init::conclude;
use quorate_setup::recovery;
use quorate_wire::backup::SAVE_UPTIME;
use quorate_wire::control::Request;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::Recovery;
use crate::command::{CommandSpec, Flag, Operand, Parsed, action, option, spec, switch};

/// The exit codes that `backup`, `restore` and `confirm-moved` share, with their help texts.
const STATE_EXITS: &[(u8, &str)] = &[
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
    about: "Writes the committed cluster.yaml, its position, the uptime history, and what a\n\
            recovery needs to know into FILE, with mode 0600 and a checksum. It contains no\n\
            key, and nothing of this node's own identity. It works whether or not the\n\
            daemon is running. If FILE exists, it has to be a backup, or empty.",
    exits: STATE_EXITS,
    examples: "quorate backup shop.backup",
    ..spec("backup", Recovery, "save the committed cluster state to a file", backup)
};

fn backup(args: &mut Args) -> Parsed {
    let file = file(args)?;
    action(move |paths, _| {
        let saved = save_uptime(&paths.socket);
        let output = recovery::backup(paths, &file).map(|mut output| {
            if let Err(error) = saved {
                let note = "the backup may lack the last 15 minutes of the uptime history";
                output.notes.push(format!("{note}: {}", error.into_final()));
            }
            output
        });
        Ok(conclude(output))
    })
}

/// Makes this node's daemon, if one is running, write the uptime history that it has in memory.
fn save_uptime(socket: &ResolvedPath) -> Result<(), ClientError> {
    if !extension::is_full() {
        return Ok(());
    }

    let mut client = match Client::connect(socket, ANSWER_LIMIT) {
        Err(ClientError::NotRunning(_) | ClientError::OtherNode(_)) => return Ok(()),
        client => client?,
    };
    client.send(&Request::Monitor { request: SAVE_UPTIME.into() })?;
    client.receive().map(drop)
}

pub(super) const RESTORE: CommandSpec = CommandSpec {
    operand: Operand::One("FILE"),
    about: "Restores the state from a backup, on a node that has no state. The node always\n\
            gets a new storage id, and cannot vote until cluster.yaml lists that id. The\n\
            command prints how to add the id to cluster.yaml.",
    exits: STATE_EXITS,
    examples: "quorate restore shop.backup",
    ..spec("restore", Recovery, "restore this node's state from a backup, as a new disk", restore)
};

fn restore(args: &mut Args) -> Parsed {
    let file = file(args)?;
    action(move |paths, _| Ok(conclude(recovery::restore(paths, &file))))
}

/// Parses the FILE operand, which is the path of the backup.
fn file(args: &mut Args) -> Result<PathBuf, UsageError> {
    let word = args.operands.pop().filter(|word| !word.is_empty());
    word.map(PathBuf::from).ok_or_else(|| args.error("FILE is missing: name a backup"))
}

pub(super) const CONFIRM_MOVED: CommandSpec = CommandSpec {
    about: "Use this command after you have moved the whole state directory to another\n\
            machine or disk, and no copy remains in the old place. Stop the daemon first.\n\n\
            Do not use it for a backup, a snapshot or a clone. A copy lacks recent votes,\n\
            which can result in two masters.",
    exits: STATE_EXITS,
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
    about: "This is the last resort when a majority of the voters is lost for good. Stop\n\
            the daemon first, and read disaster.md.\n\n\
            Each FILE is a state file or a backup of another surviving node. The command\n\
            shows these files and this node's own state, and takes the newest. This node\n\
            becomes the only voter of a new generation, with a new cluster id. Edits that\n\
            only the lost nodes had are lost.\n\n\
            The command refuses while any voter of the old generation answers. A voter\n\
            that does not answer may only be cut off, and may still be master. On a\n\
            terminal, you are asked about each such voter, unless --off names it.",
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
        let message = "recover starts a new generation of the cluster, which cannot be reversed: \
                     confirm that with --generation";
        return Err(args.error(message));
    }

    let files: Vec<_> = std::mem::take(&mut args.operands).into_iter().map(PathBuf::from).collect();
    let off = args.text("off")?.unwrap_or_default();
    let off: Vec<_> = off.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect();
    let name = args.text("cluster")?;

    action(move |paths, _| Ok(conclude(recovery::recover(paths, name.as_deref(), &off, &files))))
}
