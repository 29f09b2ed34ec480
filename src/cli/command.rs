//! The declaration of a command, from which the parser, help, manual pages and completions are
//! generated; and the flags and exit codes that many commands share.

use quorate_config::settings::paths::Paths;
use quorate_system::failure::{Exit, Failure};

use crate::args::{Args, UsageError};
use crate::terminal::console::Console;

#[derive(Debug)]
pub struct Flag {
    /// Its name after `--`.
    pub long: &'static str,
    /// Its short form after `-`.
    pub short: Option<char>,
    /// The placeholder of its value in help; `None` for a flag without one.
    pub value: Option<&'static str>,
    /// Whether the command requires it.
    pub required: bool,
    /// What it does, in one line.
    pub about: &'static str,
}

/// The operands of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operand {
    /// Nothing.
    None,
    /// One word of this name.
    One(&'static str),
    /// At most one word of this name.
    Optional(&'static str),
    /// One word of the first name, then at most one of the second.
    OneOrTwo(&'static str, &'static str),
    /// One word of the first name, then any number of the second.
    OneThenMany(&'static str, &'static str),
    /// Any number of words of this name.
    Many(&'static str),
    /// Another program and its arguments, which are not parsed.
    Trailing(&'static str),
}

/// The section of the overview that lists a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommandGroup {
    /// The demo.
    Try,
    /// Setting up and running a node.
    Run,
    /// Queries.
    Query,
    /// Addresses and steps that follow the master.
    Services,
    /// Checks, contacts and incidents.
    Monitor,
    /// Fencing.
    Fence,
    /// Nodes and keys.
    Nodes,
    /// Mastership and the document.
    Control,
    /// Disaster recovery.
    Recovery,
    /// Settings files.
    Configure,
    Program,
    /// Internal commands, which are not listed.
    Internal,
}

#[derive(Debug)]
pub struct CommandSpec {
    /// Its name as typed, such as `config check`.
    pub name: &'static str,
    /// Its section in the overview.
    pub group: CommandGroup,
    pub operand: Operand,
    /// Its own flags.
    pub flags: &'static [Flag],
    /// What it does, in one line.
    pub summary: &'static str,
    /// Typical command lines, of at most 78 columns. Its help begins with them.
    pub examples: &'static str,
    /// More about it, in lines of at most 78 columns.
    pub about: &'static str,
    /// Its exit codes other than 0 and 2.
    pub exits: &'static [(u8, &'static str)],
    pub access: Access,
    /// Checks the arguments, and returns the work to do. It does no I/O: the fuzzer and the checks
    /// of the documents call it with any command line.
    pub parse: fn(&mut Args) -> Parsed,
}

/// What a command works on. This decides how its paths are found, and whether it takes `--host`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// The cluster, through any daemon: the local one, that of `--host`, or another one of the
    /// operator's key file.
    Remote,
    /// What one node knows: the local node, that of `--host`, or without `--host` any node of the
    /// operator's key file.
    View,
    /// One node, for which no other can answer: the local one, or that of `--host`.
    Node,
    /// This machine. A user without a node of their own gets the paths of the system's daemon.
    Local,
    /// The files of this user's own node.
    Files,
    /// The same, or the directories that systemd passes to the unit.
    Daemon,
}

/// The work of a command. It returns the exit code.
pub type Action = Box<dyn FnOnce(&Paths, &mut Console<'_>) -> Result<u8, Failure>>;

pub type Parsed = Result<Action, UsageError>;

/// Ends a parser with the work to do. That returns an `Exit`, or another program's exit code.
pub fn action<Code: Into<u8>>(
    body: impl FnOnce(&Paths, &mut Console<'_>) -> Result<Code, Failure> + 'static,
) -> Parsed {
    Ok(Box::new(|paths, console| body(paths, console).map(Into::into)))
}

/// Ends a parser whose command only prints `text`.
pub(super) fn print(text: String) -> Parsed {
    action(move |_, console| console.print(&text).map(|()| Exit::Done))
}

pub const fn switch(long: &'static str, about: &'static str) -> Flag {
    Flag { long, short: None, value: None, required: false, about }
}

pub const fn option(long: &'static str, value: &'static str, about: &'static str) -> Flag {
    Flag { long, short: None, value: Some(value), required: false, about }
}

/// A command without flags or operands, with the access that is usual in its group.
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

/// Flags of all commands.
pub static GLOBAL_FLAGS: &[Flag] = &[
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

pub const REJECTED: (u8, &str) = (1, "rejected; see the message and `quorate explain`");
pub const INVALID_EDIT: (u8, &str) = (65, "cluster.yaml would be invalid; see the message");
pub const UNREACHABLE: (u8, &str) = (69, "the daemon cannot be reached");
pub(super) const OUTPUT_FAILED: (u8, &str) = (74, "the output failed");
pub const UNDECIDED: (u8, &str) = (75, "no decision in time, or unknown outcome; see the message");
pub const NO_ANSWER: (u8, &str) = (75, "the daemon did not answer: try again");
pub const DENIED: (u8, &str) = (77, "permission denied, or untrusted control socket");

/// The exit codes whose meaning is the same for all commands that have them.
pub const SHARED_EXITS: &[(u8, &str)] =
    &[REJECTED, INVALID_EDIT, UNREACHABLE, OUTPUT_FAILED, UNDECIDED, NO_ANSWER, DENIED];
pub const QUERYING: &[(u8, &str)] = &[UNREACHABLE, OUTPUT_FAILED, NO_ANSWER, DENIED];
pub const EDITING: &[(u8, &str)] = &[
    REJECTED,
    (65, "not a valid cluster.yaml; see the message"),
    (66, "FILE does not exist, or is not a regular file"),
    UNREACHABLE,
    UNDECIDED,
    DENIED,
];
pub(super) const CHANGING: &[(u8, &str)] = &[
    REJECTED,
    INVALID_EDIT,
    UNREACHABLE,
    UNDECIDED,
    DENIED,
    (107, "too few of the remaining voters are connected: see --force"),
];
