//! Keeps a dump that a full copy replaces, if it may have writes that the primary lacks (rule 6).
//!
//! A replica renames the primary's copy over its dump (`readSyncBulkPayload` in replication.c), at a
//! time of its own choosing. So the dump first gets a second name, which ends with the replication
//! id of the server's data: `dump.rdb.kept-ID`. If the server later has another history, the dump was
//! replaced, and the name becomes `dump.rdb.kept`. Otherwise the name is removed.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::dataset::ServerInfo;

/// Why a dump is kept. There is at most one file of each kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeptDump {
    /// It may have writes that the primary lacks, as that of a former primary often has.
    Doubtful,
    /// It is a replica's, and is ahead of the data with which the primary was promoted.
    Newer,
}

impl KeptDump {
    /// Returns the name under which `dump` is kept once it has been replaced.
    pub(crate) fn path(self, dump: &Path) -> PathBuf {
        let suffix = match self {
            Self::Doubtful => ".kept",
            Self::Newer => ".newer",
        };
        with_suffix(dump, suffix)
    }

    pub(crate) fn second_name(self, dump: &Path, server: &ServerInfo) -> PathBuf {
        with_suffix(&self.path(dump), &format!("-{}", server.replication_id))
    }

    /// Gives `dump` its second name. A server that has never saved has no dump.
    pub(crate) fn prepare(self, dump: &Path, server: &ServerInfo) -> io::Result<()> {
        match fs::hard_link(dump, self.second_name(dump, server)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Resolves each second name of `dump`, and returns the path of a dump that is now kept.
    pub(crate) fn settle(dump: &Path, server: &ServerInfo) -> io::Result<Option<PathBuf>> {
        let mut kept = None;
        for entry in fs::read_dir(dump.parent().unwrap_or(dump))? {
            let path = entry?.path();
            let Some((name, id)) = path.to_str().and_then(|it| it.rsplit_once('-')) else {
                continue;
            };
            let is_ours =
                [Self::Doubtful, Self::Newer].iter().any(|it| it.path(dump) == Path::new(name));
            if !is_ours || !ServerInfo::is_replication_id(id) {
                continue;
            }

            if id == server.replication_id || id == server.former_replication_id {
                fs::remove_file(&path)?;
            } else {
                fs::rename(&path, name)?;
                kept = Some(name.into());
            }
        }
        Ok(kept)
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}
