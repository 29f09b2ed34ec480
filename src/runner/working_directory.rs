//! Finds the name by which the daemon's working directory was entered, so that each start of the
//! program of `serve -- CMD` follows a link to a new release.
//!
//! A shell leaves that name in `$PWD` (POSIX). systemd and OpenRC do not, so it is read from the
//! files of the daemon's service. A name counts only if it leads to the present directory, so a
//! wrong guess does no harm.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quorate_system::init::UNIT_DIRECTORIES;

use crate::program::DIRECTORY;

/// Returns the name of the working directory, with its links. Returns `None` if this process cannot
/// enter the directory by a name.
pub(super) fn name() -> Option<PathBuf> {
    let identity = |path: &Path| path.join(".").metadata().ok().map(|it| (it.dev(), it.ino()));
    let current = identity(Path::new("."))?;
    let resolved = std::env::current_dir().ok();

    // A shell that the init has started sets `$PWD` to the resolved path.
    let in_variable = std::env::var_os(DIRECTORY).map(PathBuf::from);
    let in_files =
        init_files().flat_map(|file| named_in(&fs::read_to_string(file).unwrap_or_default()));
    let with_links =
        in_variable.into_iter().chain(in_files).filter(|it| Some(it) != resolved.as_ref());
    let mut names = with_links.chain(resolved.clone());
    names.find(|path| path.is_absolute() && identity(path) == Some(current))
}

/// Returns the files that may define the service of this process.
fn init_files() -> impl Iterator<Item = PathBuf> {
    let mut files = Vec::new();
    if let Some(service) = std::env::var_os("RC_SVCNAME") {
        files.extend(["/etc/conf.d", "/etc/init.d"].map(|it| Path::new(it).join(&service)));
    }

    // systemd names a service's control group after its unit (systemd.io/CGROUP_DELEGATION).
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    if let Some(unit) = groups.split(['/', '\n']).rfind(|name| name.ends_with(".service")) {
        let template = unit.split_once('@').map(|(name, _)| format!("{name}@.service"));
        let of_user = std::env::home_dir().map(|home| home.join(".config/systemd/user"));
        for directory in UNIT_DIRECTORIES.map(PathBuf::from).into_iter().chain(of_user) {
            for name in [Some(unit), template.as_deref()].into_iter().flatten() {
                let drop_ins = fs::read_dir(directory.join(format!("{name}.d")));
                files.extend(drop_ins.into_iter().flatten().flatten().map(|entry| entry.path()));
                files.push(directory.join(name));
            }
        }
    }
    files.into_iter()
}

/// Returns the values of systemd's `WorkingDirectory=` and of OpenRC's `directory=` in `text`.
fn named_in(text: &str) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for line in text.lines().map(str::trim) {
        if let Some((key, value)) = line.split_once('=')
            && key.trim_end() == "WorkingDirectory"
        {
            // A `-` lets the unit start without the directory (systemd.exec(5)).
            paths.push(value.trim_start().trim_start_matches('-').into());
        }
        let assignments =
            line.split([' ', '\t', ';']).filter_map(|it| it.strip_prefix("directory="));
        paths.extend(assignments.map(|value| value.trim_matches(['"', '\'']).into()));
    }
    paths
}
