//! The state file: verified when it is loaded, written on a thread of its own (R1, R4, R5).
//!
//! There is no repair and no fallback to an older copy. After a failure that may have lost data,
//! nothing more is written. A full disk has lost nothing, so the write is retried.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, TrySendError, bounded, select};
use quorate_config::wire::codec::hash_of;
use quorate_config::wire::codes::{Code, Severity};
use quorate_config::wire::record::{self, RecordError};
use quorate_config::wire::state_metadata::StateMetadata;
use quorate_protocol::durable::Durable;
use quorate_protocol::effects::Input;
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::time::{WallTime, as_ms};
use quorate_protocol::types::Hash;
use quorate_system::clock::{self, Stopwatch};
use quorate_system::failure::{Exit, Failure};

use crate::events::DaemonEvent;
use crate::input_sink::InputSink;
use crate::storage::disk_metadata::DiskMetadata;
use crate::storage::spare_file::SpareFile;
use crate::storage::state_dir::{StateDir, UNFINISHED_FILE};
use crate::storage::volume::SpaceChange;
use crate::storage::write_error::{DiskVerdict, Step, WriteError};
use crate::storage::write_timeout::WriteInProgress;

/// The state file's name in the state directory.
pub(crate) const STATE_FILE: &str = "state";
/// The largest accepted state file.
pub(crate) const STATE_FILE_MAX: u64 = 4 << 20;

/// A master that had nothing to write for this long writes one block. Otherwise a dead disk would
/// go unnoticed until an edit needs it, while heartbeats keep its node in power (F57).
const PROBE_EVERY: Duration = Duration::from_secs(10);
/// The same for another voter, whose dead disk only has to be reported. With the journal of ext4, a
/// probe writes 17 KB, which wears an SD card.
const FOLLOWER_PROBE_EVERY: Duration = Duration::from_secs(120);

/// How soon a record that the disk refused is retried.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// How often an invalid state is read before it counts as damaged.
const READ_ATTEMPTS: u32 = 3;

/// Parses the body of a document; provided by `settings`.
pub type ParseConfig = fn(&str) -> Result<ClusterConfig, String>;

/// What depends on the disk of a node, and so how often it is probed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskRole {
    Master,
    Voter,
    Observer,
}

impl DiskRole {
    /// Asked after each [`PROBE_EVERY`] without a write; `idle` is the time since the last one.
    fn needs_probe(self, idle: Duration) -> bool {
        match self {
            Self::Master => true,
            Self::Voter => idle >= FOLLOWER_PROBE_EVERY,
            Self::Observer => false,
        }
    }
}

/// The state file in its directory. After a permanent failure, every write only repeats the error
/// (R4).
#[derive(Debug)]
pub struct StateFile {
    directory: StateDir,
    spare: SpareFile,
    last: Durable,
    /// Hashes of what the state file may contain: the last record written, and any that may have
    /// replaced it.
    on_disk: Vec<Hash>,
    /// The latest record that the disk refused.
    owed: Option<Durable>,
    disk_metadata: Arc<DiskMetadata>,
    failed: Option<Failure>,
    writing: Arc<WriteInProgress>,
    /// When the state or the spare file was last modified before this process, in nanoseconds.
    previous_write: Option<String>,
}

/// When a daemon last wrote the state in `directory` or probed its disk, as wall-clock time.
pub fn last_write(directory: &Path) -> Option<String> {
    let modified = |name| std::fs::symlink_metadata(directory.join(name)).ok()?.modified().ok();
    let last = [STATE_FILE, UNFINISHED_FILE].into_iter().filter_map(modified).max()?;
    let since_1970 = last.duration_since(std::time::UNIX_EPOCH).ok()?;
    Some(clock::wall_text_of(since_1970.as_nanos().try_into().ok()?))
}

impl StateFile {
    /// Loads and verifies the state in `directory`; writes nothing.
    ///
    /// # Errors
    /// It does not exist, or is damaged, too new or not private. Nothing was changed.
    pub fn load(directory: StateDir, parse_config: ParseConfig) -> Result<Self, Failure> {
        let (last, marks, hash) = Self::read_whole(&directory, parse_config)?;
        let previous_write = last_write(directory.path());
        Ok(Self { previous_write, ..Self::new(directory, last, marks, hash) })
    }

    /// From the [`last_write`] of an earlier process until now.
    pub fn downtime(&self) -> Option<(WallTime, WallTime)> {
        let from = humantime::parse_rfc3339(self.previous_write.as_deref()?).ok()?;
        let from = as_ms(from.duration_since(std::time::UNIX_EPOCH).ok()?);
        Some((WallTime(from), WallTime(clock::wall_ms())))
    }

    /// The [`last_write`] of an earlier process.
    pub fn previous_write(&self) -> Option<String> {
        self.previous_write.clone()
    }

    /// The verified state in `directory`, for reading only.
    pub fn read(directory: &StateDir, parse_config: ParseConfig) -> Result<Durable, Failure> {
        Self::read_marked(directory, parse_config).map(|(durable, _)| durable)
    }

    /// The same, with its metadata.
    pub fn read_marked(
        directory: &StateDir,
        parse_config: ParseConfig,
    ) -> Result<(Durable, StateMetadata), Failure> {
        Self::read_whole(directory, parse_config).map(|(durable, marks, _)| (durable, marks))
    }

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
                // A running daemon may overwrite the file that it exchanged while we were reading
                // it.
                Err(_) if attempts < READ_ATTEMPTS => attempts += 1,
                Err(error) => {
                    let message = format!("{}: {error}{}", path.display(), advice(&error));
                    return Err(Failure::new(Exit::BadData, message));
                }
            }
        }
    }

    /// Writes a node's first state to `directory`, which must not have one.
    ///
    /// # Errors
    /// There is a state already (unchanged then), or the write failed.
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
            owed: None,
            disk_metadata: Arc::new(DiskMetadata::new(marks)),
            failed: None,
            writing: Arc::default(),
        }
    }

    /// The metadata beside the record.
    pub(crate) fn disk_metadata(&self) -> &Arc<DiskMetadata> {
        &self.disk_metadata
    }

    /// The latest record on disk.
    pub fn last(&self) -> &Durable {
        &self.last
    }

    pub fn directory(&self) -> &StateDir {
        &self.directory
    }

    /// Since when a write has been in progress, readable meanwhile.
    pub fn writing(&self) -> &Arc<WriteInProgress> {
        &self.writing
    }

    /// Makes `record` durable (R1).
    ///
    /// # Errors
    /// If the disk refused it, a later call of `write` may succeed. If the write failed, every
    /// later call returns the same error and writes nothing (R4).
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

    /// Writes the latest record again, unchanged, to prove that the disk still accepts one. A start
    /// does this too (R5). It must not count as a write: each start would bring a disk that was
    /// rolled back closer to what others have seen of it, until nobody noticed (R54).
    pub fn probe(&mut self) -> Result<(), WriteError> {
        match &self.failed {
            Some(failure) => Err(WriteError::lasting(failure.clone())),
            None => self.put(self.owed.as_ref().unwrap_or(&self.last).clone()),
        }
    }

    /// Writes one block to prove that the disk still works. The whole record is written only
    /// if the state file lacks something.
    pub(crate) fn probe_block(&mut self) -> Result<(), WriteError> {
        let is_current = self.owed.is_none()
            && !self.disk_metadata.has_changed()
            && self.directory.has(STATE_FILE);
        if self.failed.is_some() || !is_current {
            return self.probe();
        }
        self.writing.begin(clock::now().boot_ns);
        let written = self.spare.probe(&self.directory);
        self.writing.end(clock::now().boot_ns);
        match written.as_ref().map_err(|error| (error.verdict, &error.failure)) {
            Ok(()) => {}
            Err((DiskVerdict::Refused, _)) => self.owed = Some(self.last.clone()),
            Err((DiskVerdict::Failed, failure)) => self.failed = Some(failure.clone()),
        }
        written
    }

    /// Writes a record. After a refusal, the next one counts only if the content of the disk itself
    /// is verified before and after the write (R4). Nothing is written after a record that silences
    /// the disk.
    fn put(&mut self, record: Durable) -> Result<(), WriteError> {
        let is_another_try = self.owed.is_some();
        let checked = if is_another_try { self.verify() } else { Ok(()) };
        let written = checked.and_then(|()| self.replace(&record));
        let written = written.and_then(|()| if is_another_try { self.verify() } else { Ok(()) });
        match &written {
            Ok(()) => {
                (self.last, self.owed) = (record, None);
                let suspended = self.disk_metadata.written_suspension();
                self.failed = suspended.map(|why| Failure::new(Exit::Config, why));
            }
            Err(WriteError { verdict: DiskVerdict::Refused, .. }) => self.owed = Some(record),
            Err(WriteError { verdict: DiskVerdict::Failed, failure, .. }) => {
                self.failed = Some(failure.clone());
            }
        }
        written
    }

    fn replace(&mut self, record: &Durable) -> Result<(), WriteError> {
        self.writing.begin(clock::now().boot_ns);
        let marks = self.disk_metadata.take_for_writing();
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

    /// Reads the state file from the disk: it has to be one that this process wrote, byte for byte.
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

    /// The store thread: writes the latest record, and reports the result to `node`. It probes an
    /// idle disk as its `duty` requires, writes changed metadata, and retries
    /// what the disk refused. Ends when the queue closes.
    pub fn run(
        mut self,
        records: &Receiver<Durable>,
        node: &dyn InputSink,
        duty: impl Fn() -> DiskRole,
        report: impl Fn(DaemonEvent),
    ) {
        let mut idle = Stopwatch::start();
        loop {
            let was_refused = self.owed.is_some();
            let (is_record, written) = select! {
                recv(records) -> record => {
                    let Ok(record) = record else { return };
                    (true, self.write(record))
                }
                recv(self.disk_metadata.urgent_writes()) -> _ => (false, self.probe()),
                default(if was_refused { RETRY_EVERY } else { PROBE_EVERY }) => {
                    self.check_free_space(&report);
                    let is_due = was_refused
                        || duty().needs_probe(idle.elapsed())
                        || self.disk_metadata.has_changed();
                    if self.failed.is_some() || !is_due {
                        continue;
                    }
                    (false, self.probe_block())
                }
            };
            idle = Stopwatch::start();
            // A disk that is written all the time fills up too, and this explains a refusal.
            self.check_free_space(&report);
            self.report_refusal(&written, &report);
            let sequence = self.last.sequence;
            match written {
                Ok(()) if is_record || was_refused => node.deliver(Input::Persisted { sequence }),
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

    /// Reports when the disk begins or ceases to refuse records.
    fn report_refusal(&self, written: &Result<(), WriteError>, report: &impl Fn(DaemonEvent)) {
        let refusal = match written {
            Err(WriteError { verdict: DiskVerdict::Refused, failure, .. }) => {
                Some(&*failure.message)
            }
            Ok(()) | Err(WriteError { verdict: DiskVerdict::Failed, .. }) => None,
        };
        if !self.writing.volume().note_refusal(refusal) {
            return;
        }
        match (refusal, written) {
            (Some(words), _) => report(DaemonEvent::new(
                Code::AlarmStorageRefused,
                format!(
                    "{words}: this node does not vote until its state can be written again, and \
                     then resumes automatically"
                ),
            )),
            (None, Ok(())) => report(DaemonEvent::new(
                Code::StorageWritable,
                "the state can be written again, and the stored state is intact",
            )),
            // The alarm of the node says more.
            (None, Err(_)) => {}
        }
    }

    /// Measures the free space, and reports when it becomes scarce or sufficient.
    pub(crate) fn check_free_space(&self, report: &impl Fn(DaemonEvent)) {
        let path = self.directory.path().display();
        let (severity, message) = match self.writing.volume().check_space(&self.directory) {
            Ok(Some(SpaceChange::Scarce(words))) => {
                let message = format!("the disk with {path} is nearly full: {words}; make room");
                (Severity::Warning, message)
            }
            Ok(Some(SpaceChange::Enough)) => {
                (Severity::Info, format!("the disk with {path} has room again"))
            }
            // If the disk has a problem, the next write detects it.
            Ok(None) | Err(_) => return,
        };
        report(DaemonEvent::new(Code::StorageScarce, message).with_severity(severity));
    }
}

/// The queue to the store thread. At most one record waits: a newer one replaces it.
#[derive(Debug)]
pub struct StateWriter {
    sender: Sender<Durable>,
    receiver: Receiver<Durable>,
}

impl StateWriter {
    /// The queue, and its receiver for the store thread.
    pub fn new() -> (Self, Receiver<Durable>) {
        let (sender, receiver) = bounded(1);
        (Self { sender, receiver: receiver.clone() }, receiver)
    }

    /// Passes `record` to the store thread, in place of any that waits. Never blocks: the only
    /// producer holds the core lock, so the slot that it just emptied stays empty.
    pub fn put(&self, record: Durable) {
        let mut next = Some(record);
        while let Some(record) = next.take() {
            match self.sender.try_send(record) {
                Ok(()) => {}
                Err(TrySendError::Full(record)) => {
                    // Either we take the older record, or the store thread just did.
                    drop(self.receiver.try_recv());
                    next = Some(record);
                }
                Err(TrySendError::Disconnected(_)) => unreachable!("we hold a receiver"),
            }
        }
    }
}

/// A damaged state means that this disk has forgotten its votes; no older copy may replace it
/// (R52).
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

/// Contains the storage id until a state does.
pub(crate) const STORAGE_FILE: &str = "storage.id";
