//! The types for declaring a command, and the flags and exit codes that many commands share.
//!
//! The argument parser, the help, the manual pages and the shell completions are all generated from
//! these declarations.

use quorate_settings::paths::Paths;
use quorate_system::failure::{Exit, Failure};

use crate::args::{Args, UsageError};
use crate::terminal::console::Console;

/// The declaration of a command-line flag.
#[derive(Debug)]
pub struct Flag {
    /// The flag's long name, without the leading `--`.
    pub long: &'static str,
    /// The flag's short name, without the leading `-`.
    pub short: Option<char>,
    /// The placeholder for the flag's value in the help, or `None` if the flag takes no value.
    pub value: Option<&'static str>,
    /// Whether the flag must be given.
    pub required: bool,
    /// Whether the flag may be given several times. Its values are then joined with commas.
    pub is_repeatable: bool,
    /// A one-line description of the flag.
    pub about: &'static str,
}

/// The operands that a command accepts. The strings are the placeholders shown in the help.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operand {
    /// No operands.
    None,
    /// Exactly one operand.
    One(&'static str),
    /// At most one operand.
    Optional(&'static str),
    /// Exactly two operands.
    Two(&'static str, &'static str),
    /// One required operand, followed by an optional one. The strings are their placeholders in the
    /// help.
    OneOrTwo(&'static str, &'static str),
    /// One required operand, followed by any number of further operands. The strings are their
    /// placeholders in the help.
    OneThenMany(&'static str, &'static str),
    /// Any number of operands. The string is their placeholder in the help.
    Many(&'static str),
    /// The command line of another program, which quorate does not parse. The string is its
    /// placeholder in the help.
    Trailing(&'static str),
    /// Any number of operands, and then `--` and the command line of another program, which are
    /// optional too. The strings are their placeholders in the help.
    ManyThenProgram(&'static str, &'static str),
}

/// The section of the command overview in which a command is listed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommandGroup {
    /// The help section for the demo, with which users can try quorate out.
    Try,
    /// The help section for commands that set up and run a node.
    Run,
    /// The help section for commands that query the state of the cluster.
    Query,
    /// The help section for commands that manage the services and addresses which move with the
    /// master.
    Services,
    /// The help section for commands that manage checks, contacts and incidents.
    Monitor,
    /// Fencing a former master.
    Fence,
    /// The help section for commands that manage nodes and keys.
    Nodes,
    /// The help section for commands that move the master role or edit cluster.yaml.
    Control,
    /// Disaster recovery.
    Recovery,
    /// The help section for commands that check and inspect configuration files.
    Configure,
    /// Commands about the program itself, such as `help` and `version`.
    Program,
    /// Internal commands, which are not listed.
    Internal,
}

/// The declaration of a command.
#[derive(Debug)]
pub struct CommandSpec {
    /// The command's name as the user types it, such as `config check`.
    pub name: &'static str,
    /// The section of the command overview that lists the command.
    pub group: CommandGroup,
    pub operand: Operand,
    /// The command's flags, apart from the global ones.
    pub flags: &'static [Flag],
    /// A one-line description of the command.
    pub summary: &'static str,
    /// Example command lines, which are shown at the top of the command's help. Each line has at
    /// most 78 columns.
    pub examples: &'static str,
    /// The detailed description of the command, in lines of at most 78 columns.
    pub about: &'static str,
    /// The command's exit codes and their meanings. 0 (success) and 2 (usage error) are not listed.
    pub exits: &'static [(u8, &'static str)],
    pub access: Access,
    /// Validates the arguments, and returns the action to run. This function must not do any I/O,
    /// because the fuzzer and the documentation tests call it with arbitrary command lines.
    pub parse: fn(&mut Args) -> Parsed,
}

/// What a command operates on. This determines how the command finds its files and the control
/// socket, and whether it accepts `--host`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// The command operates on the whole cluster, so any daemon can serve it: the local daemon, the
    /// one given with `--host`, or another one listed in the operator's key file.
    Remote,
    /// The command shows the cluster as one node sees it. It asks the node given with `--host`, or
    /// else the local node. If this machine has no node, it asks any node in the operator's key
    /// file.
    View,
    /// The command operates on one specific node, so no other node can serve it. That node is the
    /// local one, or the one given with `--host`.
    Node,
    /// The command operates on this machine. If the user does not run a node of their own, the
    /// paths of the system-wide daemon are used.
    Local,
    /// The command works directly on the files of the current user's own node.
    Files,
    /// Like `Files`, but the command also uses the directories that systemd provides to the
    /// daemon's unit.
    Daemon,
}

/// A closure that executes a parsed command, and returns the exit code.
pub type Action = Box<dyn FnOnce(&Paths, &mut Console<'_>) -> Result<u8, Failure>>;

/// The result of parsing the arguments of a command.
pub type Parsed = Result<Action, UsageError>;

/// Boxes `body` as the `Action` that a command's parser returns. `body` returns an exit code:
/// either an `Exit`, or the numeric code of another program.
pub fn action<Code: Into<u8>>(
    body: impl FnOnce(&Paths, &mut Console<'_>) -> Result<Code, Failure> + 'static,
) -> Parsed {
    Ok(Box::new(|paths, console| body(paths, console).map(Into::into)))
}

/// Returns the parse result for a command that only prints `text`.
pub(super) fn print(text: String) -> Parsed {
    action(move |_, console| console.print(&text).map(|()| Exit::Done))
}

/// Declares an optional flag that takes no value.
pub const fn switch(long: &'static str, about: &'static str) -> Flag {
    Flag { long, short: None, value: None, required: false, is_repeatable: false, about }
}

/// Declares an optional flag that takes a value.
pub const fn option(long: &'static str, value: &'static str, about: &'static str) -> Flag {
    Flag { long, short: None, value: Some(value), required: false, is_repeatable: false, about }
}

/// Declares a command without flags or operands, and with the default `Access` of its group.
pub const fn spec(
    name: &'static str,
    group: CommandGroup,
    summary: &'static str,
    parse: fn(&mut Args) -> Parsed,
) -> CommandSpec {
    use CommandGroup::{
        Configure, Control, Fence, Internal, Monitor, Nodes, Program, Query, Recovery, Run,
        Services, Try,
    };

    let access = match group {
        Query => Access::View,
        Monitor | Nodes | Control | Program => Access::Remote,
        Try | Run | Services | Fence | Configure | Internal => Access::Local,
        Recovery => Access::Files,
    };

    let operand = Operand::None;
    CommandSpec {
        name,
        group,
        operand,
        flags: &[],
        summary,
        examples: "",
        about: "",
        exits: &[],
        access,
        parse,
    }
}

/// The flags that every command accepts.
pub static GLOBAL_FLAGS: &[Flag] = &[
    option("home", "DIR", "one directory for all files of this node"),
    option("config", "FILE", "this node's node.yaml"),
    option("state-dir", "DIR", "this node's state directory"),
    option("socket", "PATH", "the daemon's control socket"),
    option("host", "NODE", "connect to this remote node: name or HOST[:PORT]"),
    option("operator-key", "FILE", "the key for remote nodes, from quorate operator add"),
    Flag { short: Some('h'), ..switch("help", "show help for the command") },
    Flag { short: Some('V'), ..switch("version", "print the version") },
];

pub const JSON: Flag = switch("json", "print JSON with a documented schema");
pub(super) const REBASE: Flag = switch("rebase", "merge the edit with concurrent changes");
pub const WAIT: Flag = option("wait", "TIME", "how long to retry without a master (default 10s)");
pub const DRY_RUN: Flag = switch("dry-run", "only show what would change");

// Exit codes, each with its description for the help.
pub const REJECTED: (u8, &str) = (1, "rejected; see the message and `quorate explain`");
pub const INVALID_EDIT: (u8, &str) = (65, "cluster.yaml would be invalid; see the message");
pub const UNREACHABLE: (u8, &str) = (69, "the daemon cannot be reached");
pub(super) const OUTPUT_FAILED: (u8, &str) = (74, "the output failed");
pub const UNDECIDED: (u8, &str) = (75, "no decision in time, or unknown outcome; see the message");
pub const NO_ANSWER: (u8, &str) = (75, "the daemon did not answer: try again");
pub const DENIED: (u8, &str) = (77, "permission denied, or untrusted control socket");

pub(crate) const INVALID_FILE: (u8, &str) = (65, "not a valid cluster.yaml; see the message");
pub(crate) const NO_FILE: (u8, &str) = (66, "FILE does not exist, or is not a regular file");
/// The exit codes that have the same meaning in every command that uses them.
pub const SHARED_EXITS: &[(u8, &str)] =
    &[REJECTED, INVALID_EDIT, UNREACHABLE, OUTPUT_FAILED, UNDECIDED, NO_ANSWER, DENIED];
/// The exit codes of commands that only query the daemon.
pub const QUERYING: &[(u8, &str)] = &[UNREACHABLE, OUTPUT_FAILED, NO_ANSWER, DENIED];
/// The exit codes of commands that submit a complete cluster.yaml.
pub const EDITING: &[(u8, &str)] =
    &[REJECTED, INVALID_FILE, NO_FILE, UNREACHABLE, UNDECIDED, DENIED];
/// The exit codes of commands that make one specific change to cluster.yaml.
pub(super) const CHANGING: &[(u8, &str)] = &[
    REJECTED,
    INVALID_EDIT,
    UNREACHABLE,
    UNDECIDED,
    DENIED,
    (107, "too few of the remaining voters are connected: see --force"),
];
