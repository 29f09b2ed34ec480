//! Finds out whether a service or a hook of quorate has started this process (R315).

use std::iter;

use quorate_system::procfs::{self, Process};
use quorate_wire::environment;

/// What has started a job, directly or through other programs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Starter {
    Service(String),
    Hook,
}

impl Starter {
    /// Searches the environments of this process and of its ancestors, because `env -i` and `sudo`
    /// remove the variables of quorate. Only root can read those of another user's process.
    pub(super) fn find() -> Option<Self> {
        let parent = |process: &Process| Process::read(process.parent).ok().flatten();
        iter::successors(Process::own().ok(), parent).find_map(|process| Self::of(process.pid))
    }

    fn of(pid: i32) -> Option<Self> {
        let entries = procfs::environment_of(pid)?;
        let value_of = |name: &str| {
            entries.iter().find_map(|entry| entry.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
        };
        match value_of(environment::SERVICE) {
            Some(name) => Some(Self::Service(String::from_utf8_lossy(name).into_owned())),
            None => value_of(environment::EVENT).map(|_| Self::Hook),
        }
    }

    pub(super) fn service(&self) -> Option<String> {
        match self {
            Self::Service(name) => Some(name.clone()),
            Self::Hook => None,
        }
    }
}
