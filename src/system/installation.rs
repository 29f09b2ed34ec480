//! Finds out where this program and its manual are installed.
//!
//! Constant texts, such as help and error messages, refer to a manual page by its file name, for
//! example `hooks.md`. [`with_paths`] expands these names to full paths when the text is shown.

use std::path::{Path, PathBuf};
use std::sync::{LazyLock, OnceLock};
use std::{fs, io};

use crate::procfs::Snapshot;

/// The directory with this program's source code, which contains a copy of the manual.
/// `set_sources` sets it.
static SOURCES: OnceLock<&str> = OnceLock::new();

/// The directory that contains the manual. It is looked up on first use.
static MANUAL: LazyLock<String> = LazyLock::new(|| {
    manual_of(&std::env::current_exe().unwrap_or_default(), SOURCES.get().map(Path::new))
});

/// Sets the directory of this program's source code, as one more place to look for the manual. This
/// helps after `cargo install`, which installs no manual but keeps the sources. Only the first call
/// has an effect.
pub fn set_sources(directory: &'static str) {
    SOURCES.get_or_init(|| directory);
}

/// Returns the path of this executable if it is installed in a `bin` or `sbin` directory. Returns
/// `None` for a mere download or build.
pub fn program() -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    let directory = program.parent()?;
    (directory.ends_with("bin") || directory.ends_with("sbin")).then_some(program)
}

/// Returns the directory that contains the manual of `program`. These places are tried in order:
///
/// 1. `share/doc/quorate`, where packages, `contrib/install` and the container image put it.
/// 2. `contrib/doc` next to the program, as in an unpacked release archive.
/// 3. `contrib/doc` in `sources`.
///
/// If none has the manual, the result is a phrase that tells the user where to find it.
pub(crate) fn manual_of(program: &Path, sources: Option<&Path>) -> String {
    let directory = program.parent();
    let places = [
        (directory.and_then(Path::parent), "share/doc/quorate"),
        (directory, "contrib/doc"),
        (sources, "contrib/doc"),
    ];

    for (base, relative) in places {
        let Some(base) = base else { continue };

        // Test for `index.md` and not just for the directory. dpkg can be configured to skip
        // documentation, and the directory then holds only the copyright file.
        let manual = base.join(relative);
        if manual.join("index.md").is_file() {
            return manual.display().to_string();
        }
    }

    "the release archive's contrib/doc".to_owned()
}

/// Returns `text` with each manual page name, such as `hooks.md`, expanded to its full path. Do not
/// use this on text that a user wrote, whose own file names would be expanded too.
pub fn with_paths(text: &str) -> String {
    let mut completed = String::new();
    for part in text.split_inclusive(".md") {
        // Split a part such as "see hooks.md" into `before` ("see ") and the page name
        // ("hooks.md"). The last part of the text may not end in ".md", and then has no page name.
        let without_suffix = part.strip_suffix(".md").unwrap_or_default();
        let before = without_suffix.trim_end_matches(|c: char| c.is_ascii_lowercase() || c == '-');
        let has_page_name = before.len() < without_suffix.len();

        if has_page_name {
            let page = &part[before.len()..];
            completed.push_str(&format!("{before}{}/{page}", *MANUAL));
        } else {
            completed.push_str(part);
        }
    }

    completed
}

/// Returns the ids of the processes that still run an old quorate executable, which has since been
/// replaced on disk (proc_pid_exe(5)). If a parent and its child both run the old executable, only
/// the parent is listed. Processes that /proc hides are left out.
pub fn outdated_processes() -> io::Result<Vec<i32>> {
    // The kernel appends " (deleted)" to the `exe` link of a process whose executable has been
    // replaced.
    let mut replaced = std::env::current_exe()?.into_os_string();
    replaced.push(" (deleted)");
    let is_outdated = |pid: i32| {
        fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|file| file.as_os_str() == replaced)
    };

    let mut outdated = Vec::new();
    for process in &Snapshot::take()?.processes {
        if is_outdated(process.pid) && !is_outdated(process.parent) {
            outdated.push(process.pid);
        }
    }

    Ok(outdated)
}
