//! Tracks the descendants of a unit that runit or OpenRC has no trace of.
//!
//! `su -c` starts its command in a new session, and `su -` also clears the environment (su(1)). At
//! SIGTERM, `su` signals only its own child, which is a shell (`create_watching_parent` in
//! util-linux's su-common.c). Once `su` has exited, nothing links the shell's children to the unit.
//!
//! Every query of a unit therefore records such processes while the link still exists. The record
//! is a directory with one empty file for each process, named `BOOT_PID_STARTED`. The service runner
//! and its helpers can update it at the same time without a lock.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Once;

use quorate_system::clock;
use quorate_system::procfs::{Process, listed_children};
use quorate_system::run_processes::RunProcesses;

use super::snapshot;

/// The directory of the records. They name processes that root will kill, so they cannot be in the
/// daemon's directory.
const DIRECTORY: &str = "/run/quorate-units";

/// How a descendant of a unit can be attributed to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Attribution {
    /// The process can be found even when its parent has exited.
    Traceable,
    /// Only its ancestors link the process to the unit.
    Untraceable,
    /// The process and its descendants belong to another service.
    Foreign,
}

/// The tracked descendants of one unit.
///
/// The record identifies a session only while a recorded member is alive, because its id may have
/// been reused otherwise. A value that is updated repeatedly, as during a stop, follows a session
/// until it is empty.
pub(super) struct Descendants {
    record: PathBuf,
    /// `None` until there is something to track.
    known: Option<RunProcesses>,
}

impl Descendants {
    pub(super) fn of(name: &str) -> Self {
        // A hook may name a service by its path.
        Self { record: Path::new(DIRECTORY).join(name.replace('/', "-")), known: None }
    }

    /// Tracks the untraceable processes among `roots` and their descendants. Returns all tracked
    /// processes that are alive. These include their descendants, and the members of the sessions
    /// and process groups that they have created.
    pub(super) fn update(
        &mut self,
        roots: &[i32],
        attribution: impl Fn(&Process) -> Attribution,
    ) -> Result<Vec<i32>, String> {
        let files = self.files().map_err(|error| self.failure(&error))?;
        // Most units have nothing to track, and need no scan of all processes.
        if self.known.is_none() && files.is_empty() && !may_have_untraceable(roots, &attribution) {
            return Ok(Vec::new());
        }

        let all = snapshot()?;
        let is_foreign = |process: &Process| attribution(process) == Attribution::Foreign;
        let mut new = all.below(roots, is_foreign);
        new.extend(roots.iter().filter_map(|pid| all.find(*pid)));
        new.retain(|process| attribution(process) == Attribution::Untraceable);

        // Another process may have added to the record since the last update.
        let boot = clock::boot_id().unwrap_or_default();
        let recorded: Vec<_> = files.iter().filter_map(|file| parse(file, &boot)).collect();
        new.extend(all.processes.iter().filter(|process| recorded.contains(&process.id())));

        let known = self.known.get_or_insert_with(|| RunProcesses::restored(&recorded, &all));
        known.observe(&new, &all);
        // `attribution` may read an environment, which can block, so unrelated processes are skipped.
        let candidates = known.find(&all, |_| false);
        let living = known.find(&all, |it| candidates.contains(it) && is_foreign(it));
        known.observe(&living, &all);

        let ids = known.seen().into_iter();
        let wanted = ids.map(|(pid, started)| format!("{boot}_{pid}_{started}")).collect();
        if let Err(error) = self.save(&files, &wanted) {
            // A user other than root cannot write the record, but may still control a service.
            static WARNING: Once = Once::new();
            let why = self.failure(&error);
            WARNING.call_once(|| {
                writeln!(io::stderr(), "quorate: a stop may miss detached processes: {why}").ok();
            });
        }
        Ok(living.iter().map(|process| process.pid).collect())
    }

    /// Returns the names of the files in the record.
    fn files(&self) -> io::Result<BTreeSet<String>> {
        match fs::read_dir(&self.record) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
            entries => entries?.map(|it| Ok(it?.file_name().to_string_lossy().into())).collect(),
        }
    }

    /// Changes the record from the files `present` to the files `wanted`.
    fn save(&self, present: &BTreeSet<String>, wanted: &BTreeSet<String>) -> io::Result<()> {
        for file in wanted.difference(present) {
            DirBuilder::new().recursive(true).mode(0o755).create(&self.record)?;
            File::create(self.record.join(file))?;
        }
        for file in present.difference(wanted) {
            match fs::remove_file(self.record.join(file)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                outcome => outcome?,
            }
        }
        Ok(())
    }

    fn failure(&self, error: &io::Error) -> String {
        format!("cannot use {}: {error}", self.record.display())
    }
}

/// Returns false if the kernel's lists of children show no untraceable process among `roots` and
/// their descendants.
fn may_have_untraceable(roots: &[i32], attribution: impl Fn(&Process) -> Attribution) -> bool {
    let mut pending = BTreeSet::from_iter(roots.iter().copied());
    let mut visited = BTreeSet::new();
    while let Some(pid) = pending.pop_first() {
        if !visited.insert(pid) {
            continue;
        }

        let Ok(Some(process)) = Process::read(pid) else { return true };
        match attribution(&process) {
            Attribution::Untraceable => return true,
            Attribution::Foreign => {}
            Attribution::Traceable => {
                let Ok(children) = listed_children(pid) else { return true };
                pending.extend(children);
            }
        }
    }
    false
}

/// Parses the process id and the start time from the name of a file. Returns `None` for a file from
/// another boot than `boot`.
fn parse(file: &str, boot: &str) -> Option<(i32, u64)> {
    let (pid, started) = file.strip_prefix(boot)?.strip_prefix('_')?.split_once('_')?;
    Some((pid.parse().ok()?, started.parse().ok()?))
}
