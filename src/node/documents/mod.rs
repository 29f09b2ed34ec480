//! The thread that keeps the committed document in files: in the archive, and as cluster.yaml in
//! the state directory, where a manual edit is proposed like any other. An edit is never destroyed.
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
pub(crate) mod reconcile;
pub mod voter_support;

use std::io;
use std::mem;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_config::wire::control::DocumentReport;
use quorate_config::wire::control::PositionReport;
use quorate_config::wire::control::SCHEMA;
use quorate_protocol::durable::Document;
use quorate_protocol::types::Position;
use quorate_system::clock;
use quorate_system::poll::{Deadline, Interest, wait_with_waker};

use self::export::{Export, FILE};
use self::file_watch::FileWatch;
use self::files::Folder;
use self::manual_edit::{AFTER_FAILURE, ManualEdits};
use crate::core::document_queue::DocumentQueue;
use crate::core::document_queue::WAITING_MAX;
use crate::core::driver::Driver;
use crate::events::logger::repeated;
use crate::membership::revocations;
use crate::storage::state_dir::StateDir;

/// A changed file is checked once it has not changed for this long.
const QUIET: Duration = Duration::from_secs(1);

/// The state of the thread.
pub(crate) struct DocumentFiles {
    document_queue: Arc<DocumentQueue>,
    state: Folder,
    file_watch: Option<FileWatch>,
    manual_edits: ManualEdits,
    /// Documents for which the disk had no space, and when to try again.
    unkept: (Vec<Document>, Option<Deadline>),
    /// The file is not read before this time, since somebody may still be writing it.
    quiet_at: Option<Deadline>,
}

impl DocumentFiles {
    /// The document files of the node behind `driver`, in its state directory.
    ///
    /// # Errors
    /// The system has no file descriptor left.
    pub(crate) fn of(
        driver: &Arc<Driver>,
        directory: &StateDir,
        document_queue: &Arc<DocumentQueue>,
    ) -> io::Result<Self> {
        let state = Folder::new(directory.share()?);
        let export = Export::of(Folder::new(directory.share()?));
        let path = directory.path().join(FILE);
        Ok(Self {
            document_queue: Arc::clone(document_queue),
            state,
            file_watch: notices_about(directory.path()),
            manual_edits: ManualEdits::new(Arc::clone(driver), export, path),
            unkept: (Vec::new(), None),
            quiet_at: None,
        })
    }

    /// Runs the thread; never returns.
    pub(crate) fn run(mut self) {
        let committed = self.manual_edits.committed().clone();
        self.keep([committed]);
        self.poll();
        loop {
            if let Err(error) = self.wait() {
                log::error!("{FILE} is not kept up to date any more: {error}");
                return;
            }
            let newest = self.take_documents();
            if self.quiet_at.is_some_and(|at| !at.has_passed()) {
                continue;
            }
            if self.quiet_at.take().is_some() || newest || self.manual_edits.is_due() {
                self.poll();
            }
        }
    }

    /// Waits for a document, or until the file has to be checked.
    fn wait(&mut self) -> io::Result<()> {
        let until = self.quiet_at.or(self.manual_edits.again_at()).or(self.unkept.1);
        let waker = self.document_queue.waker();
        let Some(file_watch) = &self.file_watch else {
            return wait_with_waker(waker, Interest::Reading, waker, until).map(drop);
        };
        if !wait_with_waker(file_watch, Interest::Reading, waker, until)?.socket {
            return Ok(());
        }
        match file_watch.take(FILE) {
            Ok(true) => self.quiet_at = Some(Deadline::after(QUIET)),
            Ok(false) => {}
            Err(error) => {
                warn_unwatched(&error);
                self.file_watch = None;
            }
        }
        Ok(())
    }

    /// Archives the documents from the driver. Returns whether there were any.
    fn take_documents(&mut self) -> bool {
        let documents: Vec<Document> = self.document_queue.take_all();
        documents.iter().for_each(|document| self.manual_edits.learn(document));
        let is_news = !documents.is_empty();
        if is_news || self.unkept.1.is_some_and(Deadline::has_passed) {
            self.keep(documents);
        }
        is_news
    }

    /// Archives `documents`, after those for which there was no space before.
    fn keep(&mut self, documents: impl IntoIterator<Item = Document>) {
        let mut waiting = mem::take(&mut self.unkept.0);
        waiting.extend(documents);
        waiting.drain(..waiting.len().saturating_sub(WAITING_MAX));
        for document in waiting {
            let outcome = archive::keep(&self.state, &document_report(&document));
            if outcome.is_err() {
                self.unkept.0.push(document);
            }
            note("keep cluster.yaml in the archive", outcome);
        }
        let is_done = self.unkept.0.is_empty();
        self.unkept.1 = (!is_done).then(|| Deadline::after(AFTER_FAILURE));
    }

    fn poll(&mut self) {
        let outcome = self.manual_edits.check_file();
        note("bring cluster.yaml up to date", outcome);
    }
}

/// Logs a failure of the disk.
fn note(what: &str, outcome: io::Result<()>) {
    if let Err(error) = outcome {
        repeated(Level::Warn, format!("cannot {what}: {error}; elections are not affected"));
    }
}

fn notices_about(directory: &Path) -> Option<FileWatch> {
    FileWatch::about(directory).inspect_err(warn_unwatched).ok()
}

fn warn_unwatched(error: &io::Error) {
    log::warn!(
        "cannot watch {FILE}, so manual edits are noticed only at the next change of \
         cluster.yaml: {error}"
    );
}

/// The content of `Response::Document`.
pub(crate) fn document_report(document: &Document) -> DocumentReport {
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
