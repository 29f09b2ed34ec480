//! Where this program and the pages of its manual are installed.
//!
//! Constant texts name a page by its file name, such as `hooks.md`. [`with_paths`] completes these
//! names when the text is shown.

use std::path::{Path, PathBuf};
use std::sync::{LazyLock, OnceLock};
use std::{fs, io};

use crate::procfs::Snapshot;

static SOURCES: OnceLock<&str> = OnceLock::new();

static MANUAL: LazyLock<String> = LazyLock::new(|| {
    manual_of(&std::env::current_exe().unwrap_or_default(), SOURCES.get().map(Path::new))
});

/// Names the directory of the sources, which cargo keeps after `cargo install`. The first call
/// counts.
pub fn set_sources(directory: &'static str) {
    SOURCES.get_or_init(|| directory);
}

/// The path of this program, if that is in a directory for programs, and so not just a download or
/// a build.
pub fn program() -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    let directory = program.parent()?;
    (directory.ends_with("bin") || directory.ends_with("sbin")).then_some(program)
}

/// The directory with the manual of `program`: that of a package, of `contrib/install` or of the
/// image, that of an unpacked archive, or that of its sources. Words if there is none.
pub(crate) fn manual_of(program: &Path, sources: Option<&Path>) -> String {
    let directory = program.parent();
    let places = [
        (directory.and_then(Path::parent), "share/doc/quorate"),
        (directory, "contrib/doc"),
        (sources, "contrib/doc"),
    ];
    for (top, below) in places {
        // dpkg may be set to leave out all but the copyright, so the directory proves nothing.
        let manual = top.map(|top| top.join(below)).filter(|it| it.join("index.md").is_file());
        if let Some(manual) = manual {
            return manual.display().to_string();
        }
    }
    "the release archive's contrib/doc".to_owned()
}

/// `text` with the path of each page that it names. Not for text that a user wrote.
pub fn with_paths(text: &str) -> String {
    let mut completed = String::new();
    for part in text.split_inclusive(".md") {
        let name = part.strip_suffix(".md").unwrap_or_default();
        let before = name.trim_end_matches(|c: char| c.is_ascii_lowercase() || c == '-');
        if before.len() < name.len() {
            completed.push_str(&format!("{before}{}/{}", *MANUAL, &part[before.len()..]));
        } else {
            completed.push_str(part);
        }
    }
    completed
}

/// The visible processes that still execute the file which this program has replaced
/// (proc_pid_exe(5)), without those that such a process has started.
pub fn outdated_processes() -> io::Result<Vec<i32>> {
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
