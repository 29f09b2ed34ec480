//! Copies the uptime history into a backup, and back into a recovered node. The files are opaque
//! here: only the full build of quorate can merge them.

use std::fs;
use std::io;
use std::path::Path;

use quorate_disk::state_dir::StateDir;
use quorate_settings::extension::{self, UptimeFiles};
use quorate_settings::paths::UPTIME_FOLDER;
use quorate_wire::backup::Backup;

use crate::recovery::recover::Survivor;

/// The maximum size of the history in a backup. A year of the 2,500 checks that the files can hold
/// takes 170 MB.
pub(super) const UPTIME_BYTES_MAX: u64 = 192 << 20;

/// Returns the history files in `directory`, and a note about each one that is left out. Damaged
/// history must not prevent the backup of the cluster's state.
pub(super) fn read(directory: &StateDir) -> (UptimeFiles, Vec<String>) {
    let mut files = UptimeFiles::new();
    let mut notes = Vec::new();
    let mut note = |why: String| notes.push(format!("the backup lacks uptime history: {why}"));

    let folder = directory.path().join(UPTIME_FOLDER);
    let names = file_names(&folder).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            note(format!("cannot read {}: {error}", folder.display()));
        }
        Vec::new()
    });

    let mut room = UPTIME_BYTES_MAX;
    for name in names {
        match directory.read(&format!("{UPTIME_FOLDER}/{name}"), room) {
            Ok(Some(bytes)) => {
                room -= bytes.len() as u64;
                files.insert(name, bytes);
            }
            // The daemon has just deleted the expired file.
            Ok(None) => {}
            Err(failure) => note(failure.to_string()),
        }
    }
    (files, notes)
}

/// Returns the names in `folder`, except for the hidden files of unfinished writes.
fn file_names(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        names.extend(entry?.file_name().into_string().ok().filter(|it| !it.starts_with('.')));
    }
    Ok(names)
}

/// Merges the history of the `survivors` into that in `directory`. Returns a note about each
/// history that was not merged, which does not stop a recovery.
///
/// Only the backups of the cluster of `best` count, because the incidents of another cluster or
/// generation may have the same numbers.
pub(super) fn merge(directory: &StateDir, survivors: &[Survivor], best: &Backup) -> Vec<String> {
    let mut notes = Vec::new();
    for Survivor { shown, has } in survivors.iter().filter(|it| !it.has.uptime.is_empty()) {
        let merged = if has.cluster == best.cluster {
            extension::merge_uptime(directory.path(), &has.uptime)
        } else {
            Err("it belongs to an earlier generation".to_owned())
        };
        if let Err(why) = merged {
            notes.push(format!("the uptime history in {shown} was not restored: {why}"));
        }
    }
    notes
}
