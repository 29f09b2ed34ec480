//! Resource limits of this process: raises the limit on open files as far as the administrator
//! allows.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::failure::{Exit, Failure};

/// With fewer, peers and local programs would take file descriptors from each other.
pub(crate) const FILES_MIN: u64 = 64;
/// A peer needs three: the session that it opened, ours, and our waker for that. Two thousand
/// observers, all callers and all local programs together need less than this.
pub const FILES_WANTED: u64 = 8192;

/// Raises the limit for all connections that this daemon may have.
pub fn raise_open_files() -> Result<(), Failure> {
    let limit = getrlimit(Resource::Nofile);
    let raised = soft_limit(limit);
    // If the system refuses, the existing limit applies.
    let is_raised = raised != limit.current
        && setrlimit(Resource::Nofile, Rlimit { current: raised, ..limit }).is_ok();
    match if is_raised { raised } else { limit.current } {
        Some(files) if files < FILES_MIN => Err(Failure::new(
            Exit::Config,
            format!(
                "this process may open {files} files, and quorate needs {FILES_MIN}: raise the \
                 limit with `ulimit -n` or `LimitNOFILE=`"
            ),
        )),
        Some(_) | None => Ok(()),
    }
}

/// The soft limit to set: the wanted one if the hard limit permits it, and never less than the
/// current one. None means unlimited.
pub(crate) fn soft_limit(limit: Rlimit) -> Option<u64> {
    let wanted = limit.maximum.map_or(FILES_WANTED, |maximum| maximum.min(FILES_WANTED));
    limit.current.map(|current| current.max(wanted))
}
