//! The record file, in which the runner lists everything that it may have applied to this machine.
//! After a crash, the next runner uses the record to clean up.
//!
//! The runner starts nothing that it cannot record, so a full disk could keep services from
//! starting. To prevent that, the space is reserved as soon as the service files are read. The
//! record is written by swapping it with a spare file, and both files are padded with spaces to the
//! largest size that the services could need. If that fails, the node finds out before it is
//! elected (R141).

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_disk::spare_file::SpareFile;
use quorate_disk::state_dir::{StateDir, UNFINISHED_FILE};
use quorate_protocol::runner::definition::Step;
use quorate_protocol::runner::record::StepRecord;
use quorate_settings::service::Service;
use quorate_system::clock;
use quorate_system::failure::Failure;
use rustix::fs::{Mode, OFlags, openat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::addresses::RecordedAddress;
use crate::container;

/// The name of the record file, which lists what to clean up after a crash. It is in the runner's
/// directory, and exists only while the node has services or there is something to clean up.
pub const RECORD_FILE: &str = "applied.json";
/// The space that is reserved for each step's environment, which is stored with the step.
const CONTEXT_BYTES: usize = 1536;
/// The space that is reserved for recording a failed run of a service.
const FAILED_RUN_BYTES: usize = 640;
/// The space that is reserved in the record file for one entry. Each service needs one entry for
/// itself, and one for each of its addresses, routes and trusted checks.
const ENTRY_BYTES: usize = 256;

/// The content of the record file. Each address, route or step is recorded before it is applied to
/// the machine.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Applied {
    /// The kernel's boot id at the time of writing, which is used to detect a reboot. A reboot
    /// removes the recorded addresses, but the effects of the recorded steps may survive it.
    pub(super) boot: String,
    /// The addresses and routes that the runner may have added.
    pub(super) addresses: Vec<RecordedAddress>,
    /// The steps that the runner may have started.
    #[serde(flatten)]
    pub(super) steps: StepRecord,
    /// The number of bytes to reserve for the record, or `None` until the service files have been
    /// read.
    #[serde(skip)]
    pub(super) room: Option<usize>,
}

impl Applied {
    pub(super) fn empty() -> Self {
        Self { boot: clock::boot_id().unwrap_or_default(), ..Self::default() }
    }

    /// Reads the record in the open `directory`, or returns `None` if there is none. The addresses are
    /// dropped if the machine has rebooted since.
    pub(super) fn read(directory: &File) -> io::Result<Option<Self>> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        let file = match openat(directory, RECORD_FILE, flags, Mode::empty()) {
            Err(Errno::NOENT) => return Ok(None),
            opened => File::from(opened?),
        };
        let found: Self = serde_json::from_str(&io::read_to_string(file)?)?;

        let empty = Self::empty();
        Ok(Some(if found.boot == empty.boot {
            found
        } else {
            Self { steps: found.steps, ..empty }
        }))
    }

    /// Returns whether this record has the same addresses and reserved size as `wanted`.
    pub(super) fn covers(&self, wanted: &Self) -> bool {
        self.addresses == wanted.addresses && self.room == wanted.room
    }
}

/// Returns the number of bytes that the record needs when all steps of `services` are started.
pub(super) fn room_for<'a>(services: impl Iterator<Item = &'a Arc<Service>>) -> usize {
    let room = |service: &Arc<Service>| {
        let steps = container::steps_of(service).into_iter().flatten().filter(Step::has_stop);
        let entries = 1 + service.addresses.len() + service.routes.len();
        let step_bytes: usize = steps.map(|step| CONTEXT_BYTES + step.text_bytes()).sum();
        let checked = service.run.iter().filter(|step| step.is_watched_by_check());
        let trust_bytes: usize = checked.map(|step| ENTRY_BYTES + step.text_bytes()).sum();
        FAILED_RUN_BYTES + entries * ENTRY_BYTES + step_bytes + trust_bytes
    };
    services.map(room).sum()
}

/// The writer of the record file, which lists what to clean up after a crash.
#[derive(Debug)]
pub(super) struct RecordFile {
    /// The path of the runner's directory.
    path: PathBuf,
    /// The directory that was found trustworthy at `path`, which may lead elsewhere by now (R303).
    handle: File,
    /// The runner's directory. It is prepared only at the first write, because the runner must be
    /// able to start and clean up even on a read-only disk.
    directory: Option<StateDir>,
    spare: SpareFile,
    /// The number of bytes that are known to be reserved on disk, both in the record file and in
    /// the spare file that replaces it at the next write.
    reserved: usize,
}

impl RecordFile {
    pub(super) fn new(path: PathBuf, handle: File) -> Self {
        Self { path, handle, directory: None, spare: SpareFile::default(), reserved: 0 }
    }

    pub(super) fn write(&mut self, applied: &Applied) -> Result<(), String> {
        self.replace(applied).map_err(|failure| {
            // The write has failed, so it is unknown how much space the files take up. Make the
            // next write reserve the space again.
            self.reserved = 0;
            format!("the service runner cannot write its record: {}", failure.message)
        })
    }

    fn replace(&mut self, applied: &Applied) -> Result<(), Failure> {
        let directory = match &mut self.directory {
            Some(directory) => directory,
            closed => {
                closed.insert(StateDir::of_handle(&self.path, self.handle.try_clone()?.into())?)
            }
        };

        // Delete the record file if there are no services and nothing to clean up. Every service
        // reserves some space in the file, so a `room` of 0 means that there are no services.
        let has_no_services = applied.room == Some(0);
        let has_no_entries = applied.addresses.is_empty() && applied.steps.steps.is_empty();
        if has_no_services && has_no_entries {
            self.reserved = 0;
            return directory.remove(RECORD_FILE).and_then(|()| directory.remove(UNFINISHED_FILE));
        }

        let mut content = serde_json::to_vec(applied).expect("the record has only text as keys");
        let room = content.len().max(applied.room.unwrap_or(0));

        // The record is written to a spare file, which then swaps places with the record file. Both
        // files need the disk space. So if more space is needed, write twice, which enlarges each
        // file once.
        let writes = if room > self.reserved { 2 } else { 1 };
        for _ in 0..writes {
            self.spare.replace(directory, RECORD_FILE, |spare_length| {
                // Pad the JSON with spaces, so that the file never shrinks.
                content.resize(room.max(spare_length), b' ');
                content.clone()
            })?;
        }

        self.reserved = self.reserved.max(room);
        Ok(())
    }
}
