//! Finds a running program that has handed its work to a daemon, as a script that ends in
//! `docker run` does (R311).
//!
//! Only the program's own work counts: its first process, and the last command of each shell below
//! it. A container that prepares the work, or that a worker runs as a task, is left alone.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_settings::delegation::script::{ShellScript, is_shell};
use quorate_settings::delegation::{Delegation, is_delegating, is_intermediary};
use quorate_system::procfs::{self, Process};
use serde::{Deserialize, Serialize};

/// How long a client must have stayed. A shorter task ends before a successor could notice it.
const DELEGATING_FOR: Duration = Duration::from_secs(10);
/// The maximum number of shells and wrappers that a look follows.
const INTERMEDIARIES_MAX: usize = 32;

/// A process of the program that waits while a daemon does its work.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EscapedWork {
    /// The failure message.
    pub reason: String,
    /// The image, if the work is that of `docker run`.
    pub image: Option<String>,
    /// When the process started, in the unit of [`Process::started`].
    pub since: u64,
}

#[derive(Debug, Default)]
pub(crate) struct DelegationWatch {
    /// When each client was first seen, or `None` once it has been found harmless.
    clients: BTreeMap<i32, Option<Moment>>,
}

impl DelegationWatch {
    /// Looks at the program whose first process is `main`.
    pub(crate) fn look(&mut self, main: i32, now: Moment) -> Option<EscapedWork> {
        let chains = chains_to_clients(main);
        self.clients.retain(|pid, _| chains.iter().any(|chain| chain.last() == Some(pid)));

        // A command line or a script is read only once, because such a read can block.
        chains.iter().find_map(|chain| {
            let since = self.clients.entry(*chain.last()?).or_insert(Some(now));
            since.take_if(|since| now.held_since(*since) >= DELEGATING_FOR)?;
            escaped_work(chain)
        })
    }
}

/// Returns each path from `main` to a client that leads only through shells and wrappers.
fn chains_to_clients(main: i32) -> Vec<Vec<i32>> {
    let mut found = Vec::new();
    let mut open = vec![vec![main]];
    let mut followed = 0;
    while let Some(chain) = open.pop() {
        let pid = chain[chain.len() - 1];
        if is_delegating(&procfs::name_of(pid)) {
            found.push(chain);
        } else if followed < INTERMEDIARIES_MAX && is_intermediary(&executable_of(pid)) {
            followed += 1;
            // The list is missing if the process has just exited.
            let children = procfs::listed_children(pid).unwrap_or_default();
            open.extend(children.into_iter().map(|child| [&chain[..], &[child]].concat()));
        }
    }
    found
}

/// Returns the file name of the executable of `pid`. The name of a shell's process is that of its
/// script, but it is all that can be read of another user's process, such as `sudo`.
fn executable_of(pid: i32) -> String {
    let path = fs::read_link(format!("/proc/{pid}/exe"));
    let name = path.ok().and_then(|path| Some(path.file_name()?.display().to_string()));
    name.unwrap_or_else(|| procfs::name_of(pid))
}

fn escaped_work(chain: &[i32]) -> Option<EscapedWork> {
    let client = Process::read(*chain.last()?).ok()??;
    let delegation = Delegation::of_process(&procfs::arguments_of(client.pid))?;
    chain.array_windows().all(|&[parent, child]| is_last_command(parent, child)).then(|| {
        let image = delegation.container_line().filter(|it| it.client_name() == "docker");
        let image = image.and_then(|line| line.image());
        EscapedWork {
            reason: delegation.failure(),
            image: image.map(str::to_owned),
            since: client.started,
        }
    })
}

/// Returns whether `child` is all that remains of the work of `parent`, a shell or a wrapper.
fn is_last_command(parent: i32, child: i32) -> bool {
    if !is_shell(&executable_of(parent)) {
        return true;
    }

    // A shell keeps its script open, as descriptor 10 in dash and ash and as 255 in bash. The name
    // in its arguments may be relative to a directory that it has left.
    let open_script = |fd| {
        let words = ["sh".to_owned(), format!("/proc/{parent}/fd/{fd}")];
        ShellScript::of(&words, Path::new("/"))
    };
    let words = procfs::arguments_of(parent);
    let script = ShellScript::of(&words, Path::new(&format!("/proc/{parent}/cwd")));
    let script = script.or_else(|| [255, 10].into_iter().find_map(open_script));
    script.is_some_and(|script| script.ends_with(&procfs::arguments_of(child)))
}
