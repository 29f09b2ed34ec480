//! Raises this process's limit on open files, as far as the hard limit allows.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::failure::{Exit, Failure};

/// The lowest acceptable limit on open files. With a lower limit, connections of peers and of local
/// clients would compete for file descriptors.
pub(crate) const FILES_MIN: u64 = 64;
/// The limit on open files that the daemon requests.
///
/// Each peer needs three descriptors: the incoming connection, the outgoing connection, and a waker
/// for the latter. This limit is enough for two thousand observer nodes plus all other remote and
/// local clients.
pub const FILES_WANTED: u64 = 8192;

/// Raises the limit on open files so that it covers all connections of the daemon. Fails if the
/// resulting limit is below `FILES_MIN`.
pub fn raise_open_files() -> Result<(), Failure> {
    let limit = getrlimit(Resource::Nofile);
    let raised = soft_limit(limit);

    // If `setrlimit` fails, the existing limit stays in effect.
    let is_raised = raised != limit.current
        && setrlimit(Resource::Nofile, Rlimit { current: raised, ..limit }).is_ok();

    let effective = if is_raised { raised } else { limit.current };

    match effective {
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

/// Returns the soft limit to set: `FILES_WANTED` capped at the hard limit, but never less than the
/// current soft limit. `None` means unlimited.
pub(crate) fn soft_limit(limit: Rlimit) -> Option<u64> {
    let wanted = limit.maximum.map_or(FILES_WANTED, |maximum| maximum.min(FILES_WANTED));
    limit.current.map(|current| current.max(wanted))
}
