//! All commands of the command-line interface. Each module holds a family of related commands, with
//! their declarations, argument parsers and implementations.
//!
//! To add a command, write its [`CommandSpec`] and its parser in the module of its family. Then
//! list it in `COMMANDS`, or in the [`Capability`] of its crate. `key.rs` is a short example.

pub mod apply;
pub mod config;
pub mod doctor;
mod documents;
mod edit;
mod events;
pub mod explain;
pub mod fence;
pub mod history;
pub mod hook;
mod init_environment;
mod init_files;
mod invite;
mod jobs;
mod key;
pub mod maintenance;
mod mastership;
pub mod node;
pub mod operator;
mod program;
mod recovery;
mod redis;
pub mod run;
pub mod services;
mod service_pull;
mod service_test;
mod service_log;
pub mod service_watch;
pub(crate) mod set;
mod setup;
pub mod status;
pub mod wait;

use std::sync::OnceLock;

use quorate_node::extension::ExtensionSpec;

use crate::command::CommandSpec;

/// The commands and the daemon extension that an optional crate adds to the program. Only the full
/// build includes such crates; the small build has none.
#[derive(Debug)]
pub struct Capability {
    pub commands: &'static [CommandSpec],
    /// The name of a built-in command. The help lists `commands` directly before that command.
    pub listed_before: &'static str,
    /// The command groups that this capability adds. A group is a set of two-word commands with the
    /// same first word.
    pub groups: &'static [Group],
    /// The extension that this capability's crate adds to the daemon, if any.
    pub daemon: Option<ExtensionSpec>,
}

static CAPABILITIES: OnceLock<&'static [Capability]> = OnceLock::new();

/// Registers `capabilities` for this process. This must happen before the command line is parsed.
/// The daemon starts their extensions in the given order.
pub fn install(capabilities: &'static [Capability]) {
    let installed = CAPABILITIES.get_or_init(|| capabilities);
    assert!(std::ptr::eq(*installed, capabilities), "a process has one list of capabilities");
}

fn capabilities() -> impl Iterator<Item = &'static Capability> {
    CAPABILITIES.get().copied().unwrap_or_default().iter()
}

/// Returns all commands of this build, in the order in which the help lists them.
pub fn all() -> impl Iterator<Item = &'static CommandSpec> {
    COMMANDS.iter().flat_map(|built_in| {
        // A capability (an optional crate) can add commands. They are listed directly before the
        // built-in command that its `listed_before` names.
        let before = capabilities().filter(|capability| capability.listed_before == built_in.name);
        before.flat_map(|capability| capability.commands).chain([built_in])
    })
}

/// Returns all command groups of this build.
pub fn groups() -> impl Iterator<Item = &'static Group> {
    GROUPS.iter().chain(capabilities().flat_map(|capability| capability.groups))
}

/// Returns the daemon extensions of all registered capabilities.
fn daemon_extensions() -> Vec<ExtensionSpec> {
    capabilities().filter_map(|capability| capability.daemon).collect()
}

/// The commands and command groups that exist only in the full build. The small build uses this
/// list to reject them with a specific error message.
pub const FULL_ONLY: [&str; 13] = [
    "demo",
    "operator password",
    "web",
    "check",
    "contact",
    "page",
    "incidents",
    "ack",
    "silence",
    "beat",
    "note",
    "report",
    "import",
];

/// The commands that every build has.
static COMMANDS: &[CommandSpec] = &[
    setup::INIT,
    invite::INVITE,
    setup::JOIN,
    invite::APPROVE,
    key::SHOW,
    key::ROTATE,
    operator::ADD,
    operator::LIST,
    operator::SHOW,
    operator::REMOVE,
    operator::UPDATE,
    setup::SERVE,
    init_files::INIT_FILES,
    recovery::BACKUP,
    recovery::RESTORE,
    recovery::CONFIRM_MOVED,
    recovery::RECOVER,
    run::RUN,
    services::LIST,
    services::SHOW,
    services::ADD,
    services::SET,
    service_pull::PULL,
    services::REMOVE,
    service_test::TEST,
    services::STOP,
    services::START,
    services::RESTART,
    services::SIGNAL,
    jobs::LIST,
    jobs::SHOW,
    jobs::FORGET,
    redis::REDIS,
    status::STATUS,
    status::IS_MASTER,
    status::HAS_QUORUM,
    status::MASTER,
    wait::WAIT,
    doctor::DOCTOR,
    events::EVENTS,
    history::HISTORY,
    documents::SHOW,
    apply::APPLY,
    edit::EDIT,
    set::SET,
    node::LIST,
    node::SHOW,
    node::ADD,
    node::REMOVE,
    node::PROMOTE,
    node::DEMOTE,
    node::SET,
    maintenance::STANDBY,
    maintenance::ONLINE,
    maintenance::MAINTENANCE,
    fence::FENCE_CHECK,
    mastership::TRANSFER,
    mastership::STEP_DOWN,
    mastership::FENCE_CONFIRM,
    mastership::SET_POSITION,
    mastership::FORGET_PROGRAMS,
    hook::TEST,
    config::CHECK,
    config::TIMING,
    config::ORIGIN,
    explain::EXPLAIN,
    program::HELP,
    program::VERSION,
    program::COMPLETIONS,
    program::MAN,
    program::COMPLETE,
    init_environment::INIT_ENVIRONMENT,
    services::START_RUNNER,
    run::KEEPER,
    hook::GUARD,
    run::LAUNCH,
    services::RUNNER,
    services::STEP,
];

/// A group of two-word commands with the same first word.
#[derive(Debug)]
pub struct Group {
    /// The first word that the commands share, such as `node`.
    pub name: &'static str,
    /// A one-line description of the group for the help text.
    pub summary: &'static str,
}

static GROUPS: &[Group] = &[
    Group { name: "config", summary: "check and locate files" },
    Group { name: "service", summary: "list and change what runs on the master" },
    Group { name: "job", summary: "list the jobs of run --once" },
    Group { name: "node", summary: "list and change the nodes" },
    Group { name: "key", summary: "show and replace this node's key" },
    Group { name: "operator", summary: "manage the keys and passwords of operators" },
    Group { name: "hook", summary: "test the programs in node.yaml" },
];
