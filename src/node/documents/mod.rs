//! The thread that writes each committed cluster.yaml to disk: to the archive, and to the file
//! cluster.yaml in the state directory.
//!
//! If a user edits that file, the thread proposes the edit to the master like any other change. A
//! manual edit is never overwritten; at worst it is moved to another file.
//!
//! ```text
//! driver ── committed document ──► DocumentQueue ──► archive, cluster.yaml
//! editor ── saves cluster.yaml ──► inotify ──► 1 s without changes ──► reconcile ──► master
//! ```

pub(crate) mod export;
pub(crate) mod files;
pub(crate) mod manual_edit;
pub(crate) mod file_watch;
pub mod archive;
pub(crate) mod edit_log;
pub(crate) mod reconcile;
pub mod voter_support;

use std::io;
use std::mem;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_disk::state_dir::StateDir;
use quorate_protocol::durable::Document;
use quorate_protocol::types::Position;
use quorate_storage::EXPORT_FILE;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::poll::{Deadline, Interest, wait_with_waker};
use quorate_wire::control::{DocumentReport, PositionReport, SCHEMA};

use self::export::Export;
use self::file_watch::FileWatch;
use self::files::Folder;
use self::manual_edit::{AFTER_FAILURE, ManualEdits};
use crate::core::document_queue::{DocumentQueue, WAITING_MAX};
use crate::core::driver::Driver;
use crate::membership::revocations;

/// How long a changed file must stay untouched before it is read.
const QUIET: Duration = Duration::from_secs(1);

/// The state of the thread that maintains the exported cluster.yaml and its archive.
pub(crate) struct DocumentFiles {
    document_queue: Arc<DocumentQueue>,
    /// The state directory.
    state: Folder,
    /// The inotify watch on the state directory, or `None` if it has failed.
    file_watch: Option<FileWatch>,
    manual_edits: ManualEdits,
    /// The last document that was taken from the queue, with which the log compares the next.
    previous: Document,
    /// The documents that could not be archived yet, for example because the disk was full.
    unarchived: Vec<Document>,
    /// When to try again to archive the documents in `unarchived`.
    archive_retry_at: Option<Deadline>,
    /// The earliest time at which to read the changed file. Until then, an editor may still be
    /// writing it.
    quiet_at: Option<Deadline>,
}

impl DocumentFiles {
    /// Prepares the thread's state for the state directory `directory`.
    ///
    /// # Errors
    /// Fails if the system has no file descriptor left.
    pub(crate) fn of(
        driver: &Arc<Driver>,
        directory: &StateDir,
        document_queue: &Arc<DocumentQueue>,
    ) -> io::Result<Self> {
        let state = Folder::new(directory.share()?);
        let export = Export::of(Folder::new(directory.share()?));
        let path = directory.path().join(EXPORT_FILE);

        Ok(Self {
            document_queue: Arc::clone(document_queue),
            state,
            file_watch: watch_directory(directory.path()),
            manual_edits: ManualEdits::new(Arc::clone(driver), export, path),
            previous: driver.committed(),
            unarchived: Vec::new(),
            archive_retry_at: None,
            quiet_at: None,
        })
    }

    /// Runs the thread. Returns only if waiting for changes fails.
    pub(crate) fn run(mut self) {
        let committed = self.manual_edits.committed().clone();
        self.archive_documents([committed]);
        self.check_file();

        loop {
            if let Err(error) = self.wait() {
                log::error!("{EXPORT_FILE} is not kept up to date any more: {error}");
                return;
            }

            let has_new_documents = self.take_documents();

            // Leave the file alone while an editor may still be writing it.
            if self.quiet_at.is_some_and(|at| !at.has_passed()) {
                continue;
            }

            let was_touched = self.quiet_at.take().is_some();
            if was_touched || has_new_documents || self.manual_edits.is_due() {
                self.check_file();
            }
        }
    }

    /// Waits until a committed document arrives, the exported file changes, or a retry is due.
    fn wait(&mut self) -> io::Result<()> {
        // Wait until the first of these deadlines that is set:
        // - `quiet_at`, when an editor is probably done writing the changed file;
        // - the next scheduled check of the file;
        // - the next attempt to archive documents.
        let until = self.quiet_at.or(self.manual_edits.recheck_at()).or(self.archive_retry_at);
        let waker = self.document_queue.waker();

        // Without inotify, wait only for the document queue's waker or for the deadline.
        // `wait_with_waker` needs a file descriptor besides the waker, so pass the waker in that
        // place too.
        let Some(file_watch) = &self.file_watch else {
            return wait_with_waker(waker, Interest::Reading, waker, until).map(drop);
        };
        let readiness = wait_with_waker(file_watch, Interest::Reading, waker, until)?;
        let has_inotify_events = readiness.socket;
        if !has_inotify_events {
            return Ok(());
        }

        match file_watch.take(EXPORT_FILE) {
            Ok(is_touched) => {
                // Each change of the file restarts the quiet period.
                if is_touched {
                    self.quiet_at = Some(Deadline::after(QUIET));
                }
            }
            Err(error) => {
                warn_unwatched(&error);
                self.file_watch = None;
            }
        }
        Ok(())
    }

    /// Logs and archives the documents that the driver has queued. Returns whether there were any.
    fn take_documents(&mut self) -> bool {
        let documents: Vec<Document> = self.document_queue.take_all();
        for document in &documents {
            self.manual_edits.record_committed(document);
            if let Some(line) = edit_log::line(&self.previous, document) {
                log::info!("{line}");
            }
            self.previous = document.clone();
        }

        let has_new_documents = !documents.is_empty();
        if has_new_documents || self.archive_retry_at.is_some_and(Deadline::has_passed) {
            self.archive_documents(documents);
        }
        has_new_documents
    }

    /// Archives `documents`, after first retrying those that could not be archived earlier.
    /// Schedules another retry if any of them fails.
    fn archive_documents(&mut self, documents: impl IntoIterator<Item = Document>) {
        let mut waiting = mem::take(&mut self.unarchived);
        waiting.extend(documents);
        // Bound the backlog by dropping the oldest documents.
        waiting.drain(..waiting.len().saturating_sub(WAITING_MAX));

        for document in waiting {
            let outcome = archive::keep(&self.state, &document_report(&document));
            if outcome.is_err() {
                self.unarchived.push(document);
            }
            warn_on_error("keep cluster.yaml in the archive", outcome);
        }

        let is_done = self.unarchived.is_empty();
        self.archive_retry_at = (!is_done).then(|| Deadline::after(AFTER_FAILURE));
    }

    fn check_file(&mut self) {
        let outcome = self.manual_edits.check_file();
        warn_on_error("bring cluster.yaml up to date", outcome);
    }
}

/// Logs a warning if `outcome` is an error. `what` describes the operation that was attempted.
fn warn_on_error(what: &str, outcome: io::Result<()>) {
    if let Err(error) = outcome {
        repeated(Level::Warn, format!("cannot {what}: {error}; elections are not affected"));
    }
}

fn watch_directory(directory: &Path) -> Option<FileWatch> {
    FileWatch::new(directory).inspect_err(warn_unwatched).ok()
}

fn warn_unwatched(error: &io::Error) {
    log::warn!(
        "cannot watch {EXPORT_FILE}, so manual edits are noticed only at the next change of \
         cluster.yaml: {error}"
    );
}

/// Converts `document` to the form that clients receive in `Response::Document`.
pub fn document_report(document: &Document) -> DocumentReport {
    let byline = document.byline.as_ref();

    DocumentReport {
        schema: SCHEMA,
        position: position_report(document.position),
        revision: document.revision,
        hash: document.body_hash().to_string(),
        author: byline.map(|byline| byline.author().to_owned()),
        time: byline.map(|byline| clock::wall_text_of(byline.at_ms.saturating_mul(1_000_000))),
        revoked: revocations::revoked(document),
        body: document.body.to_string(),
    }
}

pub(crate) fn position_report(position: Position) -> PositionReport {
    PositionReport { term: position.term.0, version: position.version }
}
