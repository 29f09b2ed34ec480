//! Tests the shipped hooks in contrib/hooks, with the arguments and the environment that a daemon
//! passes to them.
//!
//! Each test has its own networks, init systems and fake clouds. Those of the host are not touched.

mod vip;
mod dns;
mod engines;
mod file_state;
mod floating_ip;
mod hetzner;
mod hook_permissions;
pub(crate) mod inits;
mod installed;
mod notify;
mod postgres;
mod real_machines;
mod redis;
mod vip_failover;
mod sd_notify;
mod service_hook_inits;
mod shipped_services;
mod shutdown;
mod service_hook;
mod unit_cost;
mod unit_crashes;
mod unit_descendants;
mod unit_logs;
mod unit_parts;
mod unit_restarts;
mod unit_signals;
mod worker_files;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::support::command::{Outcome, QUORATE, make_executable, run};
use crate::support::polling;
use crate::support::skipping::skip;

/// The directories that are searched for the host's programs.
const FOLDERS: [&str; 6] =
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// A temporary directory for running a hook. Its `bin` subdirectory is the hook's whole `PATH`, and
/// holds selected real programs and fakes.
struct Bench {
    place: TempDir,
    /// The command prefix that enters a test machine or namespace. If empty, the hook runs on the
    /// host.
    prefix: Vec<String>,
    /// The shell that interprets the hook. If empty, the hook is executed directly.
    shell: Vec<String>,
}

impl Bench {
    /// Creates a `Bench` whose `PATH` has links to the host's `programs`. If one is missing,
    /// records the test as skipped and returns `None`.
    fn with(programs: &[&str]) -> Option<Self> {
        let bench = Self::empty();

        for name in programs {
            let found = FOLDERS.iter().map(|folder| Path::new(folder).join(name));
            let Some(program) = found.into_iter().find(|path| path.exists()) else {
                skip(&format!("there is no {name} here"));
                return None;
            };
            bench.link(name, &program);
        }

        Some(bench)
    }

    /// Makes this `Bench` run hooks with busybox's shell. Returns `None` if busybox is not
    /// installed.
    fn read_by_busybox(mut self) -> Option<Self> {
        let busybox = fs::canonicalize(Self::with(&["busybox"])?.program("busybox")).unwrap();
        self.shell = vec![busybox.to_str().unwrap().to_owned(), "sh".to_owned()];
        Some(self)
    }

    fn empty() -> Self {
        let place = tempfile::tempdir().unwrap();
        fs::create_dir(place.path().join("bin")).unwrap();
        symlink(QUORATE, place.path().join("bin/quorate")).unwrap();
        Self { place, prefix: Vec::new(), shell: Vec::new() }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    fn program(&self, name: &str) -> PathBuf {
        self.file("bin").join(name)
    }

    fn link(&self, name: &str, to: &Path) {
        symlink(fs::canonicalize(to).unwrap(), self.program(name)).unwrap();
    }

    /// Installs a fake program `name` that runs the shell code `body` in the directory of this
    /// `Bench`. The fake appends its name and arguments to the file `calls`.
    fn fake(&self, name: &str, body: &str) {
        let place = self.place.path().display();
        let text = format!("#!/bin/sh\ncd {place}\necho \"{name} $*\" >> calls\n{body}\n");
        let program = self.program(name);
        fs::write(&program, text).unwrap();
        make_executable(&program);
    }

    /// Returns the recorded command lines of the fake programs, and clears the record.
    fn calls(&self) -> Vec<String> {
        let text = fs::read_to_string(self.file("calls")).unwrap_or_default();
        fs::write(self.file("calls"), "").unwrap();
        text.lines().map(|line| line.trim_end().to_owned()).collect()
    }

    /// Returns the command line that runs `hook` with the arguments `words`, and with the
    /// environment that a daemon would set in `term`.
    fn line(&self, hook: &Path, words: &str, term: u64) -> Vec<String> {
        let path = format!("PATH={}", self.file("bin").display());
        let term = format!("QUORATE_TERM={term}");
        let rest = ["LANG=C.UTF-8", "HOME=/", "QUORATE_NODE=alpha", "QUORATE_MASTER=alpha"];

        // Use the absolute path of `env`, because the bench's `PATH` does not contain it.
        let env = FOLDERS.iter().map(|folder| format!("{folder}/env"));
        let env = env.into_iter().find(|path| Path::new(path).exists()).unwrap();

        let mut line = vec![env, "-i".to_owned(), path, term];
        line.extend(rest.map(str::to_owned));
        line.extend(self.shell.iter().cloned());
        line.push(hook.to_str().unwrap().to_owned());
        line.extend(words.split_whitespace().map(str::to_owned));
        line
    }

    /// Runs the shipped hook called `hook` with the arguments `words`, in term 7.
    fn run(&self, hook: &str, words: &str) -> Outcome {
        run(&self.prefix, self.line(&shipped(hook), words, 7))
    }

    /// Returns a copy of this `Bench`, with the same programs, that runs hooks on another machine.
    /// `prefix` is the command prefix that enters that machine.
    fn moved(&self, prefix: &[String]) -> Self {
        let bench = Self { prefix: prefix.to_vec(), shell: self.shell.clone(), ..Self::empty() };

        // Copy the links to all programs, except for quorate, which every new `Bench` already has.
        for entry in fs::read_dir(self.file("bin")).unwrap().flatten() {
            if entry.file_name() != "quorate" {
                bench.link(entry.file_name().to_str().unwrap(), &entry.path());
            }
        }

        bench
    }
}

/// Returns the path of a hook in contrib/hooks.
fn shipped(hook: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("contrib/hooks").join(hook)
}

/// Waits until `condition` is true. `what` describes the condition if the wait times out.
fn eventually(what: &str, condition: impl Fn() -> bool) {
    polling::eventually(what, || condition().then_some(()));
}
