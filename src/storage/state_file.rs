//! The state file, which holds the node's durable *record*: its term, its vote, and cluster.yaml.
//! The file is verified when it is loaded, and is written by a dedicated thread, the store thread
//! (R1, R4, R5).
//!
//! A damaged file is never repaired or replaced by an older copy. The result of a write decides how
//! the store continues:
//!
//! | result | field that is set | what follows |
//! |---|---|---|
//! | success | `last` | the next record can be written |
//! | *refused*, as by a full disk | `refused_record` | no data was lost, so the write is retried |
//! | *failed*, so data may be lost | `failed` | nothing more is written |
//!
//! `failed` is never cleared, and takes precedence over `refused_record`. A successful write clears
//! `refused_record`. It also sets `failed` if it has stored a suspension, which bars this disk from
//! voting.
//!
//! Once the file exists, three methods begin a write:
//!
//! | method | writes | used |
//! |---|---|---|
//! | `write` | a new record | when the node's state changes |
//! | `probe` | `refused_record` or else `last` | at startup, and for urgent metadata |
//! | `probe_block` | one test block, or what `probe` writes | by the store thread's timer |
//!
//! Whenever they write a record, they do so through `put`, and include the current metadata.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, TrySendError, bounded, select};
use quorate_disk::spare_file::SpareFile;
use quorate_disk::state_dir::{StateDir, UNFINISHED_FILE};
use quorate_disk::write_error::{DiskVerdict, Step, WriteError};
use quorate_protocol::durable::Durable;
use quorate_protocol::effects::Input;
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::time::{WallTime, as_ms};
use quorate_protocol::types::Hash;
use quorate_settings::paths::STATE_FILE;
use quorate_system::clock::{self, Stopwatch};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::codec::hash_of;
use quorate_wire::codes::{Code, Severity};
use quorate_wire::record::{self, RecordError};
use quorate_wire::state_metadata::StateMetadata;

use crate::daemon_event::DaemonEvent;
use crate::disk_metadata::DiskMetadata;
use crate::input_sink::InputSink;
use crate::volume::SpaceChange;
use crate::write_timeout::WriteInProgress;

/// The maximum size of a state file, in bytes.
pub const STATE_FILE_MAX: u64 = 4 << 20;

/// The idle time after which a master tests its disk by writing one block. Without the test, a dead
/// disk would go unnoticed until the next edit, while the node's heartbeats keep it master (F57).
const PROBE_EVERY: Duration = Duration::from_secs(10);
/// The idle time after which a voter that is not master tests its disk.
///
/// The interval is long because each test writes 17 KB, including the ext4 journal, and frequent
/// tests would wear out an SD card. A long interval is harmless here, because such a voter only has
/// to report a dead disk. A master tests more often, because it has to hand over to another node.
const FOLLOWER_PROBE_EVERY: Duration = Duration::from_mins(2);

/// The interval between retries of a write that the disk refused.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// How many times an invalid state file is read before it counts as damaged.
const READ_ATTEMPTS: u32 = 3;

/// A function that parses the text of cluster.yaml. The `settings` module provides it.
pub type ParseConfig = fn(&str) -> Result<ClusterConfig, String>;

/// The node's current role, which determines how often its idle disk is tested.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskRole {
    Master,
    Voter,
    Observer,
}

impl DiskRole {
    /// Returns whether the disk should be tested. This is called after each [`PROBE_EVERY`] without
    /// a write. `idle` is the time since the last write.
    fn needs_probe(self, idle: Duration) -> bool {
        match self {
            Self::Master => true,
            Self::Voter => idle >= FOLLOWER_PROBE_EVERY,
            Self::Observer => false,
        }
    }
}

/// The state file in its directory. After a permanent failure, every write returns the same error
/// without touching the disk (R4).
#[derive(Debug)]
pub struct StateFile {
    directory: StateDir,
    spare: SpareFile,
    /// The last record that was written successfully.
    last: Durable,
    /// The hashes of all contents that the state file may currently have. One is that of the last
    /// successful write. The others are from later writes that reported an error, but may have
    /// replaced the file anyway. `replace` adds those, and a successful `replace` or `verify`
    /// reduces the list to one hash.
    on_disk: Vec<Hash>,
    /// The latest record that the disk refused, which still has to be written.
    refused_record: Option<Durable>,
    disk_metadata: Arc<DiskMetadata>,
    /// The error that all further writes return. It is set after a permanent write failure, or once
    /// the file says that this disk must never vote again.
    failed: Option<Failure>,
    writing: Arc<WriteInProgress>,
    /// The wall-clock time (RFC 3339) at which an earlier process last modified the state file or
    /// the spare file.
    previous_write: Option<String>,
}

/// Returns the wall-clock time at which a daemon last wrote the state in `directory` or tested its
/// disk.
pub fn last_write(directory: &Path) -> Option<String> {
    let modified = |name| std::fs::symlink_metadata(directory.join(name)).ok()?.modified().ok();
    let last = [STATE_FILE, UNFINISHED_FILE].into_iter().filter_map(modified).max()?;
    let since_1970 = last.duration_since(std::time::UNIX_EPOCH).ok()?;
    Some(clock::wall_text_of(since_1970.as_nanos().try_into().ok()?))
}

impl StateFile {
    /// Loads and verifies the state in `directory`, without writing anything.
    ///
    /// # Errors
    /// Returns an error if the state file is missing, damaged, from a newer release, or accessible
    /// to other users.
    pub fn load(directory: StateDir, parse_config: ParseConfig) -> Result<Self, Failure> {
        let (last, marks, hash) = Self::read_whole(&directory, parse_config)?;
        let previous_write = last_write(directory.path());
        Ok(Self { previous_write, ..Self::new(directory, last, marks, hash) })
    }

    /// Returns the period from the previous daemon's [`last_write`] until the present.
    pub fn downtime(&self) -> Option<(WallTime, WallTime)> {
        let from = humantime::parse_rfc3339(self.previous_write.as_deref()?).ok()?;
        let from = as_ms(from.duration_since(std::time::UNIX_EPOCH).ok()?);
        Some((WallTime(from), WallTime(clock::wall_ms())))
    }

    /// Returns the time of the previous daemon's [`last_write`].
    pub fn previous_write(&self) -> Option<String> {
        self.previous_write.clone()
    }

    /// Reads and verifies the state in `directory`, without opening it for writing.
    pub fn read(directory: &StateDir, parse_config: ParseConfig) -> Result<Durable, Failure> {
        Self::read_marked(directory, parse_config).map(|(durable, _)| durable)
    }

    /// Like `read`, but also returns the state's metadata.
    pub fn read_marked(
        directory: &StateDir,
        parse_config: ParseConfig,
    ) -> Result<(Durable, StateMetadata), Failure> {
        Self::read_whole(directory, parse_config).map(|(durable, marks, _)| (durable, marks))
    }

    /// Reads and decodes the state file. Returns the record, the metadata, and the hash of the
    /// file.
    fn read_whole(
        directory: &StateDir,
        parse_config: ParseConfig,
    ) -> Result<(Durable, StateMetadata, Hash), Failure> {
        let path = directory.path().join(STATE_FILE);
        let mut attempts = 1;
        loop {
            let bytes = directory
                .read(STATE_FILE, STATE_FILE_MAX)?
                .ok_or_else(|| no_state(directory, &path))?;
            match record::decode_marked(&bytes, &parse_config) {
                Ok((durable, marks)) => return Ok((durable, marks, hash_of(&bytes))),
                // Read the file again, because it may not really be damaged. A running daemon
                // alternates between the state file and the spare file, and may have overwritten
                // this one while it was being read.
                Err(_) if attempts < READ_ATTEMPTS => attempts += 1,
                Err(error) => {
                    let message = format!("{}: {error}{}", path.display(), advice(&error));
                    return Err(Failure::new(Exit::BadData, message));
                }
            }
        }
    }

    /// Writes a node's first state to `directory`.
    ///
    /// # Errors
    /// Returns an error if the write fails, or if a state already exists. An existing state is left
    /// unchanged.
    pub fn found(
        directory: StateDir,
        first: Durable,
        marks: StateMetadata,
    ) -> Result<Self, Failure> {
        let path = directory.path().join(STATE_FILE);
        if directory.has(STATE_FILE) {
            let message = format!("{} exists already and is not overwritten", path.display());
            return Err(Failure::new(Exit::CannotCreate, message));
        }

        let bytes = record::encode_marked(&first, &marks);
        directory.replace(STATE_FILE, &bytes)?;
        Ok(Self::new(directory, first, marks, hash_of(&bytes)))
    }

    fn new(directory: StateDir, last: Durable, marks: StateMetadata, hash: Hash) -> Self {
        Self {
            directory,
            spare: SpareFile::default(),
            previous_write: None,
            last,
            on_disk: vec![hash],
            refused_record: None,
            disk_metadata: Arc::new(DiskMetadata::new(marks)),
            failed: None,
            writing: Arc::default(),
        }
    }

    /// Returns the metadata that is stored together with the record.
    pub fn disk_metadata(&self) -> &Arc<DiskMetadata> {
        &self.disk_metadata
    }

    /// Returns the latest record that is on disk.
    pub fn last(&self) -> &Durable {
        &self.last
    }

    pub fn directory(&self) -> &StateDir {
        &self.directory
    }

    /// Returns the tracker through which other threads can see how long the current write has been
    /// in progress.
    pub fn writing(&self) -> &Arc<WriteInProgress> {
        &self.writing
    }

    /// Writes `record` durably (R1).
    ///
    /// # Errors
    /// If the disk refused the write, for example because it is full, a later call may succeed. If
    /// the write failed and may have lost data, every later call returns the same error and writes
    /// nothing (R4).
    pub fn write(&mut self, record: Durable) -> Result<(), WriteError> {
        if let Some(failure) = &self.failed {
            return Err(WriteError::lasting(failure.clone()));
        }
        assert!(
            record.may_follow(&self.last),
            "R3, P3: on one disk nothing decreases and no vote changes within a term"
        );
        self.put(record)
    }

    /// Writes the latest record again, together with the current metadata. The daemon does this at
    /// every start, to prove that the disk still accepts writes (R5).
    ///
    /// Unlike a normal write, this does not raise the write count in the record. Other nodes detect
    /// a disk that was rolled back to a snapshot by a drop in that count. If every start raised the
    /// count, a few restarts would make up for the drop, and hide the rollback (R54).
    pub fn probe(&mut self) -> Result<(), WriteError> {
        match &self.failed {
            Some(failure) => Err(WriteError::lasting(failure.clone())),
            None => self.put(self.refused_record.as_ref().unwrap_or(&self.last).clone()),
        }
    }

    /// Writes one block to prove that the disk still works. The whole record is written instead if
    /// the state file is missing or out of date.
    pub(crate) fn probe_block(&mut self) -> Result<(), WriteError> {
        let is_current = self.refused_record.is_none()
            && !self.disk_metadata.has_changed()
            && self.directory.has(STATE_FILE);
        if self.failed.is_some() || !is_current {
            return self.probe();
        }

        self.writing.begin(clock::now().boot_ns);
        let written = self.spare.probe(&self.directory);
        self.writing.end(clock::now().boot_ns);

        match &written {
            Ok(()) => {}
            // The disk has refused the test write. Set `refused_record`, so that the retry rewrites
            // and verifies the whole record instead of testing one block again.
            Err(WriteError { verdict: DiskVerdict::Refused, .. }) => {
                self.refused_record = Some(self.last.clone());
            }
            Err(WriteError { verdict: DiskVerdict::Failed, failure, .. }) => {
                self.failed = Some(failure.clone());
            }
        }
        written
    }

    /// Writes `record`, and updates `last`, `refused_record` or `failed` according to the result.
    /// If the metadata that was written marks the disk as suspended, all later writes are blocked.
    fn put(&mut self, record: Durable) -> Result<(), WriteError> {
        let is_retry = self.refused_record.is_some();
        let written = if is_retry { self.replace_verified(&record) } else { self.replace(&record) };

        match &written {
            Ok(()) => {
                self.last = record;
                self.refused_record = None;
                let suspended = self.disk_metadata.written_suspension();
                self.failed = suspended.map(|why| Failure::new(Exit::Config, why));
            }
            Err(WriteError { verdict: DiskVerdict::Refused, .. }) => {
                self.refused_record = Some(record)
            }
            Err(WriteError { verdict: DiskVerdict::Failed, failure, .. }) => {
                self.failed = Some(failure.clone());
            }
        }
        written
    }

    /// Like `replace`, but reads the state file back from the disk and checks it, both before and
    /// after the write. This is used to retry a write that the disk has refused, for example
    /// because it was full (R4).
    fn replace_verified(&mut self, record: &Durable) -> Result<(), WriteError> {
        self.verify()?;
        self.replace(record)?;
        self.verify()
    }

    /// Replaces the state file with `record` and the current metadata, and updates `on_disk`.
    fn replace(&mut self, record: &Durable) -> Result<(), WriteError> {
        self.writing.begin(clock::now().boot_ns);
        let marks = self.disk_metadata.take_for_writing();

        // Compute the hash inside the closure `encode`. The content is padded to the length of the
        // spare file, and that length is known only in the closure. `hash` stays `None` if the
        // write fails before `encode` runs.
        let mut hash = None;
        let encode = |length| {
            let bytes = record::encode_filling(record, &marks, length);
            hash = Some(hash_of(&bytes));
            bytes
        };
        let written = self.spare.replace(&self.directory, STATE_FILE, encode);
        self.writing.end(clock::now().boot_ns);

        match &written {
            Ok(()) => {
                self.on_disk = hash.into_iter().collect();
                self.disk_metadata.confirm_written(&marks);
            }
            Err(error) if error.may_have_replaced => self.on_disk.extend(hash),
            Err(_) => {}
        }
        written
    }

    /// Reads the state file from the disk, bypassing the page cache, and checks that it is
    /// identical to a version that this process loaded or wrote.
    fn verify(&mut self) -> Result<(), WriteError> {
        let path = self.directory.path().join(STATE_FILE);
        self.directory.drop_cached(STATE_FILE).map_err(|error| {
            WriteError::of_step(Step::Create, &format!("cannot open {}", path.display()), &error)
        })?;

        let bytes = self.directory.read(STATE_FILE, STATE_FILE_MAX).map_err(WriteError::lasting)?;
        let found = bytes.map(|bytes| hash_of(&bytes));
        match found.filter(|found| self.on_disk.contains(found)) {
            Some(found) => {
                self.on_disk = vec![found];
                Ok(())
            }
            None => Err(WriteError::lasting(Failure::new(
                Exit::InputOutput,
                format!("{} is not what this daemon wrote last", path.display()),
            ))),
        }
    }

    /// Runs the store thread, which writes each record from `records` and reports the result to
    /// `node`. The thread also writes changed metadata, retries refused writes, and tests an idle
    /// disk as often as the node's `role` requires. It returns when `records` is closed.
    pub fn run(
        mut self,
        records: &Receiver<Durable>,
        node: &dyn InputSink,
        role: impl Fn() -> DiskRole,
        report: impl Fn(DaemonEvent),
    ) {
        let mut idle = Stopwatch::start();
        loop {
            let was_refused = self.refused_record.is_some();

            // Wait for a reason to write: a new record, urgent metadata, or the idle timer.
            let (is_new_record, written) = select! {
                recv(records) -> record => {
                    let Ok(record) = record else { return };
                    (true, self.write(record))
                }
                recv(self.disk_metadata.urgent_writes()) -> _ => (false, self.probe()),
                default(if was_refused { RETRY_EVERY } else { PROBE_EVERY }) => {
                    self.check_free_space(&report);
                    let is_due = was_refused
                        || role().needs_probe(idle.elapsed())
                        || self.disk_metadata.has_changed();
                    if self.failed.is_some() || !is_due {
                        continue;
                    }
                    (false, self.probe_block())
                }
            };

            idle = Stopwatch::start();
            // Check the free space after each write, because the timer that also checks it (the
            // `default` arm above) never fires while writes keep arriving. If the write was
            // refused, the check may also show why.
            self.check_free_space(&report);
            self.report_refusal(&written, &report);

            // Tell the election state machine about a successful write only if it is waiting for
            // one. It waits after it has submitted a new record, and after the disk has refused a
            // write.
            let sequence = self.last.sequence;
            match written {
                Ok(()) if is_new_record || was_refused => {
                    node.deliver(Input::Persisted { sequence })
                }
                Ok(()) => {}
                Err(WriteError { verdict: DiskVerdict::Refused, .. }) => {
                    node.deliver(Input::PersistRefused);
                }
                Err(WriteError { verdict: DiskVerdict::Failed, failure, .. }) => {
                    node.deliver(Input::PersistFailed { error: failure.message });
                }
            }
        }
    }

    /// Reports an event when the disk starts or stops refusing writes.
    fn report_refusal(&self, written: &Result<(), WriteError>, report: &impl Fn(DaemonEvent)) {
        let refusal = match written {
            Err(WriteError { verdict: DiskVerdict::Refused, failure, .. }) => {
                Some(&*failure.message)
            }
            Ok(()) | Err(WriteError { verdict: DiskVerdict::Failed, .. }) => None,
        };

        let has_changed = self.writing.volume().note_refusal(refusal);
        if !has_changed {
            return;
        }

        match (refusal, written) {
            (Some(reason), _) => report(DaemonEvent::new(
                Code::AlarmStorageRefused,
                format!(
                    "{reason}: this node does not vote until its state can be written again, and \
                     then resumes automatically"
                ),
            )),
            (None, Ok(())) => report(DaemonEvent::new(
                Code::StorageWritable,
                "the state can be written again, and the stored state is intact",
            )),
            // The write has failed permanently. Report nothing here, because the election state
            // machine raises a more informative alarm.
            (None, Err(_)) => {}
        }
    }

    /// Measures the free space, and reports an event when it becomes low or sufficient again.
    pub fn check_free_space(&self, report: &impl Fn(DaemonEvent)) {
        let path = self.directory.path().display();
        let (severity, message) = match self.writing.volume().check_space(&self.directory) {
            Ok(Some(SpaceChange::Scarce(remaining))) => {
                let message =
                    format!("the disk with {path} is nearly full: {remaining}; make room");
                (Severity::Warning, message)
            }
            Ok(Some(SpaceChange::Enough)) => {
                (Severity::Info, format!("the disk with {path} has room again"))
            }
            // An error is ignored here. If the disk has a problem, the next write will detect it.
            Ok(None) | Err(_) => return,
        };
        report(DaemonEvent::new(Code::StorageScarce, message).with_severity(severity));
    }
}

/// The sending side of the queue to the store thread. The queue holds at most one record, and a
/// newer record replaces a waiting one.
#[derive(Debug)]
pub struct StateWriter {
    sender: Sender<Durable>,
    receiver: Receiver<Durable>,
}

impl StateWriter {
    /// Creates the queue. The returned receiver is for the store thread.
    pub fn new() -> (Self, Receiver<Durable>) {
        let (sender, receiver) = bounded(1);
        (Self { sender, receiver: receiver.clone() }, receiver)
    }

    /// Queues `record` for the store thread, replacing any record that is still waiting. This never
    /// blocks.
    ///
    /// If the queue is full, the loop discards the waiting record and sends again. The second
    /// attempt always succeeds, because all callers hold the driver's lock, so no other thread can
    /// refill the queue.
    pub fn put(&self, record: Durable) {
        let mut next = Some(record);
        while let Some(record) = next.take() {
            match self.sender.try_send(record) {
                Ok(()) => {}
                Err(TrySendError::Full(record)) => {
                    // Discard the older record, unless the store thread has just taken it.
                    drop(self.receiver.try_recv());
                    next = Some(record);
                }
                Err(TrySendError::Disconnected(_)) => unreachable!("we hold a receiver"),
            }
        }
    }
}

/// Returns the advice to append to an error about an unreadable state file. The advice warns
/// against restoring an older copy of the file, because the node would forget the votes that it has
/// cast since that copy was made (R52).
fn advice(error: &RecordError) -> &'static str {
    match error {
        RecordError::NewerVersion(_) => "; the file is left as it is",
        RecordError::NotAState
        | RecordError::Truncated
        | RecordError::Corrupt
        | RecordError::Malformed(_) => {
            "; the file is left as it is. This disk's votes are lost: do not put an older copy or \
             another node's state in its place. Run `quorate init --renew`, which moves the file \
             away, gives this disk a new storage id, and prints how to rejoin the cluster"
        }
    }
}

/// Returns the error for a missing state file, with advice on how to create one.
fn no_state(directory: &StateDir, path: &Path) -> Failure {
    let path = path.display();
    let message = if directory.has(STORAGE_FILE) {
        format!(
            "{path} does not exist: this node has an identity but no cluster yet. Put its line \
             (`quorate init` prints it) into cluster.yaml and run `quorate init --from \
             cluster.yaml`"
        )
    } else {
        format!(
            "{path} does not exist, and no unused storage id is there: if this node was a \
             member before, its votes are lost with its disk, and the cluster goes on without \
             it. Run `quorate init`, which gives this disk a new storage id, prints this node's \
             line for cluster.yaml, and prints how to rejoin the cluster"
        )
    };
    Failure::new(Exit::NoInput, message)
}

/// The file that holds this disk's storage id until the state file is created, which then contains
/// the id.
pub const STORAGE_FILE: &str = "storage.id";
