//! The `hooks` section of node.yaml, which names the programs that run when this node's role
//! changes. It also sets how often a hook is retried, and what happens if the hook keeps failing.

use std::time::Duration;

use super::keys::{COMMAND, Mapping, Type, choice, count, duration, keys, mapping, seconds};
use super::suggest::is_same;
use super::{command, duration, reader};

pub(super) const TYPE: Type<Hooks> = mapping(&MAPPING, |it| Hooks::read(&it.table(&MAPPING)?));

const MAPPING: Mapping = Mapping::new("hooks", &[Hooks::KEYS]).about(
    "Most clusters need services, and no hooks. Each hook runs without a shell, and must be safe \
     to repeat; hooks.md describes its arguments, its environment and the guarantees. `quorate \
     hook test` runs a hook.",
);

keys! {
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct Hooks {
        /// Run when this node has become master.
        pub master: Option<Vec<String>> = COMMAND,
        /// Run when this node has stopped being master, and once at start. When the lease expires,
        /// its time limit is `stop` of cluster.yaml.
        pub backup: Option<Vec<String>> = COMMAND,
        /// Run when this node is not master and has no quorum.
        pub no_quorum: Option<Vec<String>> = COMMAND,
        /// Run for every event, in order, in parallel with the other hooks.
        pub event: Option<Vec<String>> = COMMAND,
        /// Run before this node replaces a lost master: it must make sure that the lost node is
        /// off. This node does not act as master until the hook has succeeded.
        pub fence: Option<Vec<String>> = COMMAND,
        /// Run every few seconds on the master. If this hook fails, `master` is run again. If this
        /// hook still fails after that, `on_fail` applies.
        pub check: Option<Vec<String>> = COMMAND,
        /// Timeout of one run.
        pub timeout: Duration = duration(seconds(1), seconds(600)).or("30s"),
        /// How many times a failed hook is retried.
        pub retries: u32 = count(0, 10).or("2"),
        /// What happens when `master` has used up its retries: it is retried without limit, another
        /// node becomes master, or this node continues as if it had succeeded.
        pub on_fail: OnFail =
            choice![OnFail::word; OnFail::Retry, OnFail::StepDown, OnFail::Ignore].or("step-down"),
        /// The arguments that are appended to a command: EVENT ROLE CLUSTER, or those of
        /// keepalived's notify scripts.
        pub argv: ArgvStyle =
            choice![ArgvStyle::word; ArgvStyle::Quorate, ArgvStyle::Keepalived].or("quorate"),
    }
}

impl Default for Hooks {
    fn default() -> Self {
        reader::defaults(&MAPPING, Self::read)
    }
}

/// The action that a node takes when its `master` hook has used up its retries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnFail {
    /// The node retries the hook without limit.
    Retry,
    /// The node hands mastership over to another node.
    StepDown,
    /// The node stays master as if the hook had succeeded.
    Ignore,
}

impl OnFail {
    /// Returns the keyword for this value in node.yaml.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Retry => "retry",
            Self::StepDown => "step-down",
            Self::Ignore => "ignore",
        }
    }
}

/// The style of the arguments that are appended to a hook's command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ArgvStyle {
    /// Appends `EVENT ROLE CLUSTER`.
    Quorate,
    /// Appends `INSTANCE CLUSTER MASTER|BACKUP|FAULT PRIORITY`, as keepalived's notify scripts
    /// expect.
    Keepalived,
}

impl ArgvStyle {
    /// Returns the keyword for this value in node.yaml.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Quorate => "quorate",
            Self::Keepalived => "keepalived",
        }
    }
}

/// Identifies one of the hooks in node.yaml.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum HookName {
    /// `hooks.master`.
    Master,
    /// `hooks.backup`.
    Backup,
    /// `hooks.no_quorum`.
    NoQuorum,
    /// `hooks.event`.
    Event,
    /// `hooks.fence`.
    Fence,
    /// `hooks.check`.
    Check,
}

impl HookName {
    /// All hooks.
    pub const ALL: [Self; 6] =
        [Self::Master, Self::Backup, Self::NoQuorum, Self::Event, Self::Fence, Self::Check];

    /// Returns the hook's key in node.yaml.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Backup => "backup",
            Self::NoQuorum => "no_quorum",
            Self::Event => "event",
            Self::Fence => "fence",
            Self::Check => "check",
        }
    }

    /// Parses the name of a hook, ignoring case and the difference between `-` and `_`.
    pub fn parse(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|name| is_same(name.word(), word))
    }
}

impl Hooks {
    /// Returns the command of the hook `name`, if one is configured.
    pub fn command(&self, name: HookName) -> Option<&[String]> {
        match name {
            HookName::Master => self.master.as_deref(),
            HookName::Backup => self.backup.as_deref(),
            HookName::NoQuorum => self.no_quorum.as_deref(),
            HookName::Event => self.event.as_deref(),
            HookName::Fence => self.fence.as_deref(),
            HookName::Check => self.check.as_deref(),
        }
    }
}

/// Renders `hooks` for node.yaml.
pub(super) fn render(hooks: &Hooks) -> String {
    let mut text = String::from("hooks:\n");
    for name in HookName::ALL {
        if let Some(words) = hooks.command(name) {
            text += &format!("  {}: {}\n", name.word(), command::render(words));
        }
    }

    let Hooks { timeout, retries, on_fail, argv, .. } = hooks;
    text += &format!(
        "  timeout: {}\n  retries: {retries}\n  on_fail: {}\n  argv: {}",
        duration::show(*timeout),
        on_fail.word(),
        argv.word()
    );
    text
}

/// Returns a warning for each hook setting that is allowed but unwise.
pub(super) fn warnings(hooks: &Hooks) -> Vec<String> {
    let mut warnings = Vec::new();
    if HookName::ALL.iter().all(|name| hooks.command(*name).is_none()) {
        warnings.push("`hooks` has no program: nothing is run".to_owned());
    }

    if hooks.master.is_some() && hooks.backup.is_none() {
        warnings.push(
            "`hooks` has `master` but no `backup`: nothing cleans up after `master` when \
             mastership ends; this is fine if it only sends a notification"
                .to_owned(),
        );
    }

    if hooks.check.is_some() && hooks.master.is_none() {
        let message = "`hooks` has `check` but no `master`, so `check` is never run";
        warnings.push(message.to_owned());
    }

    warnings
}
