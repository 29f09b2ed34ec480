//! The file in which the runner records what it may have applied to this machine.
//!
//! It is replaced as the daemon's state file is, by exchanging it with a spare file. Both are
//! filled with spaces to the size that all services could need, as soon as the service files are
//! read. So a full disk does not keep a node from starting its services, and a node that cannot
//! reserve the room knows that before it is elected (R141).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_config::settings::service::Service;
use quorate_protocol::runner::record::StepRecord;
use quorate_system::clock;
use quorate_system::failure::Failure;
use serde::{Deserialize, Serialize};

use crate::runner::addresses::RecordedAddress;
use crate::storage::spare_file::SpareFile;
use crate::storage::state_dir::{StateDir, UNFINISHED_FILE};

/// The record, in the runner's directory. It exists while the node has services, or lists anything.
pub(crate) const RECORD_FILE: &str = "applied.json";
/// The room for the environment of a step, which is stored with each one.
const CONTEXT_BYTES: usize = 1536;
/// The room for the failed run of a service.
const FAILED_RUN_BYTES: usize = 640;
/// The room for a service, and for each of its addresses and routes.
const ENTRY_BYTES: usize = 256;

/// Entries are written before they are applied.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Applied {
    /// Addresses do not survive a reboot; what a step has done may.
    pub(super) boot: String,
    pub(super) addresses: Vec<RecordedAddress>,
    #[serde(flatten)]
    pub(super) steps: StepRecord,
    /// The size that is reserved for it; none until the service files are read.
    #[serde(skip)]
    pub(super) room: Option<usize>,
}

impl Applied {
    pub(super) fn empty() -> Self {
        Self { boot: clock::boot_id().unwrap_or_default(), ..Self::default() }
    }

    pub(super) fn read(directory: &Path) -> io::Result<Option<Self>> {
        let found: Self = match fs::read(directory.join(RECORD_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => serde_json::from_slice(&bytes?)?,
        };
        let empty = Self::empty();
        Ok(Some(if found.boot == empty.boot {
            found
        } else {
            Self { steps: found.steps, ..empty }
        }))
    }

    /// Whether it has the addresses and the room of `wanted`.
    pub(super) fn covers(&self, wanted: &Self) -> bool {
        self.addresses == wanted.addresses && self.room == wanted.room
    }
}

/// The size of a record in which every step of `services` is started.
pub(super) fn room_for<'a>(services: impl Iterator<Item = &'a Arc<Service>>) -> usize {
    let room = |service: &Arc<Service>| {
        let steps = service.run.iter().chain(&service.backup).filter(|it| it.has_stop());
        let entries = 1 + service.addresses.len() + service.routes.len();
        let of_steps: usize = steps.map(|it| CONTEXT_BYTES + it.text_bytes()).sum();
        FAILED_RUN_BYTES + entries * ENTRY_BYTES + of_steps
    };
    services.map(room).sum()
}

#[derive(Debug)]
pub(super) struct RecordFile {
    path: PathBuf,
    /// Opened at the first write: on a read-only disk the runner still has to clean up.
    directory: Option<StateDir>,
    spare: SpareFile,
    /// The size that both files are known to have.
    reserved: usize,
}

impl RecordFile {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self { path: directory, directory: None, spare: SpareFile::default(), reserved: 0 }
    }

    pub(super) fn write(&mut self, applied: &Applied) -> Result<(), String> {
        self.replace(applied).map_err(|failure| {
            self.reserved = 0;
            format!("the service runner cannot write its record: {}", failure.message)
        })
    }

    fn replace(&mut self, applied: &Applied) -> Result<(), Failure> {
        let directory = match &mut self.directory {
            Some(directory) => directory,
            closed => closed.insert(StateDir::open(&self.path)?),
        };
        if applied.room == Some(0) && applied.addresses.is_empty() && applied.steps.steps.is_empty()
        {
            self.reserved = 0;
            return directory.remove(RECORD_FILE).and_then(|()| directory.remove(UNFINISHED_FILE));
        }
        let mut content = serde_json::to_vec(applied).expect("the record has only text as keys");
        let room = content.len().max(applied.room.unwrap_or(0));
        // The second write reserves the room in the other file.
        for _ in 0..if room > self.reserved { 2 } else { 1 } {
            self.spare.replace(directory, RECORD_FILE, |length| {
                content.resize(room.max(length), b' ');
                content.clone()
            })?;
        }
        self.reserved = self.reserved.max(room);
        Ok(())
    }
}
