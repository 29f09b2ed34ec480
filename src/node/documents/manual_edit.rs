//! Handles manual edits of the cluster.yaml that the daemon exports to its state directory.
//!
//! An edited file is validated and reviewed, and then proposed to the master as a change to the exported
//! revision. If the edit is rejected, the file is moved aside and the committed cluster.yaml is
//! exported again. An edit that has been committed or rejected is not proposed again.
//!
//! The `reconcile` module decides what to do about the file, and this module carries that out.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_protocol::durable::Document;
use quorate_protocol::edit::{EditOutcome, Rejection};
use quorate_protocol::effects::ClientReply;
use quorate_protocol::membership::{ChangeRefusal, EARLIER_LEASE};
use quorate_protocol::types::Hash;
use quorate_settings::ConfigError;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::credentials::{self, Credentials};
use quorate_settings::edited::EditedDocument;
use quorate_settings::masks;
use quorate_settings::review::review;
use quorate_setup::author;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_wire::codec::hash_of;
use quorate_wire::codes::{self, Code};
use quorate_wire::document_archive::Archive;

use super::export::{Export, MINE, REJECTED};
use super::reconcile::{DocumentVersion, FileContent, ReconcileAction, next_action};
use super::voter_support;
use crate::core::driver::Driver;
use crate::membership::revocations;

/// The delay before cluster.yaml is checked again, in two cases: the file was blank, or the master
/// has not yet accepted or rejected a manual edit.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The delay before the next attempt after a disk error, such as a full disk.
pub(super) const AFTER_FAILURE: Duration = Duration::from_secs(5);
/// How long an edit is retried while the master rejects it for a temporary reason. After that, the
/// rejection is final.
const TEMPORARY_REJECTION_MAX: Duration = Duration::from_mins(1);
/// If the master rejects an edit because a newer revision exists, this is how long this node waits
/// to receive that revision.
const ARRIVES_WITHIN: Duration = Duration::from_secs(10);

/// An edit that has been proposed, but is neither committed nor finally rejected yet.
#[derive(Debug)]
struct Pending {
    /// The hash that identifies the edited content.
    hash: Hash,
    /// When the edit was first proposed.
    since: Deadline,
}

/// The result of reading and validating the exported file.
///
/// The two hashes answer different questions. `hash` tells which version or edit the file contains,
/// and `bytes_hash` tells which exact bytes may be overwritten without a backup. `Valid` and
/// `Invalid` in `content` carry a copy of `hash`.
///
/// | the file is | `content` | `hash` | `bytes_hash` |
/// |---|---|---|---|
/// | missing | `Nothing` | `None` | `None` |
/// | still blank at a second read | `Nothing` | as `bytes_hash` | hash of the bytes |
/// | unreadable | `Invalid` | as `bytes_hash` | hash of the error message |
/// | not decodable as text | `Invalid` | as `bytes_hash` | hash of the bytes |
/// | exactly as the daemon wrote it | `Valid` | as `bytes_hash` | hash of the bytes |
/// | text that fails `validate` | `Invalid` | from `content_hash` | hash of the bytes |
/// | text that passes `validate` | `Valid` | from `content_hash` | hash of the bytes |
struct ParsedFile {
    content: FileContent,
    /// The hash that identifies the content. It differs from `bytes_hash` only if an editor has
    /// saved the committed or the last exported cluster.yaml in another form, such as with other
    /// line endings. It is then the hash of that version, so the file does not count as edited.
    hash: Option<Hash>,
    /// The hash of the file's exact bytes. `Export::write` compares it with the file that it
    /// replaces, and makes a backup if the user has saved something else since the read.
    bytes_hash: Option<Hash>,
    /// The document to propose, if the file is valid and was edited.
    document: Option<Document>,
    /// The error message if the file is invalid, and empty otherwise.
    problem: String,
}

impl ParsedFile {
    /// Returns the result for a file that does not exist.
    fn missing() -> Self {
        Self {
            content: FileContent::Nothing,
            hash: None,
            bytes_hash: None,
            document: None,
            problem: String::new(),
        }
    }

    fn valid(hash: Hash, bytes_hash: Hash, document: Option<Document>) -> Self {
        Self {
            content: FileContent::Valid(hash),
            hash: Some(hash),
            bytes_hash: Some(bytes_hash),
            document,
            problem: String::new(),
        }
    }

    fn invalid(hash: Hash, bytes_hash: Hash, problem: String) -> Self {
        Self {
            content: FileContent::Invalid(hash),
            hash: Some(hash),
            bytes_hash: Some(bytes_hash),
            document: None,
            problem,
        }
    }
}

/// Keeps the exported cluster.yaml in step with the committed one, and proposes manual edits of it.
///
/// Four fields carry state from one check of the file to the next:
///
/// | field | set by | cleared by |
/// |---|---|---|
/// | `reported` | `reconcile_file`, when it reports an invalid file | `clear_edit` |
/// | `pending` | `propose`, at the first attempt for an edit | `clear_edit` |
/// | `was_blank` | `read`, for a blank file | `clear_edit`; `read`, for a file with content |
/// | `recheck_at` | `read`, `propose` or `check_file`, to request a retry | the start of each `check_file` |
///
/// `reported` and `pending` can both be set, for different texts that the user has saved in turn.
/// Each takes effect only while its hash equals `ParsedFile::hash`, so a stale value needs no reset
/// when the file changes.
pub(super) struct ManualEdits {
    driver: Arc<Driver>,
    export: Export,
    /// The path of the exported cluster.yaml.
    path: PathBuf,
    /// The latest cluster.yaml that is known to be committed.
    committed: Document,
    /// The hash of the invalid file that was last reported, so that it is reported only once.
    reported: Option<Hash>,
    /// The edit that is waiting for the master's decision, if any.
    pending: Option<Pending>,
    /// When to check the file again, even if it does not change.
    recheck_at: Option<Deadline>,
    /// Whether a read has found the file blank, which means empty or only whitespace and NUL bytes.
    /// The first such read only schedules another check. The second treats the file as missing, so
    /// that it is exported again.
    was_blank: bool,
}

impl ManualEdits {
    pub(super) fn new(driver: Arc<Driver>, export: Export, path: PathBuf) -> Self {
        let committed = driver.committed();
        Self {
            driver,
            export,
            path,
            committed,
            reported: None,
            pending: None,
            recheck_at: None,
            was_blank: false,
        }
    }

    pub(super) fn committed(&self) -> &Document {
        &self.committed
    }

    /// Returns the time at which the file must be checked again, even if it does not change.
    pub(super) fn recheck_at(&self) -> Option<Deadline> {
        self.recheck_at
    }

    /// Returns whether a scheduled check of the file is due.
    pub(super) fn is_due(&self) -> bool {
        self.recheck_at.is_some_and(Deadline::has_passed)
    }

    /// Records that `document` is committed, unless a later document is already known.
    pub(super) fn record_committed(&mut self, document: &Document) {
        if document.position >= self.committed.position {
            self.committed = document.clone();
        }
    }

    /// Checks the exported file, and updates it or proposes it as needed. Schedules a retry if that
    /// fails.
    pub(super) fn check_file(&mut self) -> io::Result<()> {
        self.recheck_at = None;
        let outcome = self.reconcile_file();
        if outcome.is_err() {
            self.recheck_at = Some(Deadline::after(AFTER_FAILURE));
        }
        outcome
    }

    /// Reads the exported file, and carries out the action that `next_action` chooses for it.
    fn reconcile_file(&mut self) -> io::Result<()> {
        // First clean up after any interrupted write of cluster.yaml. A write swaps the old file
        // with a temporary file, so an interruption may have left a manual edit under the temporary
        // name.
        let backup = self.export.recover_interrupted_write()?;
        self.report_set_aside(backup);

        let Some(file) = self.read() else { return Ok(()) };
        let hash = file.hash;
        let version = DocumentVersion::of(&self.committed);

        match next_action(file.content, self.export.last_exported(hash), version, self.reported) {
            ReconcileAction::Nothing => {}
            // The file already contains the committed text. Only the record of the last export is
            // out of date.
            ReconcileAction::Note => {
                self.clear_edit();
                self.export.record_exported(version)?;
            }
            ReconcileAction::Export => {
                self.clear_edit();
                // The file has not been edited by hand. Passing its hash tells `write` that this
                // content may be overwritten without a backup.
                let backup = self.export.write(&self.committed, file.bytes_hash, MINE)?;
                self.report_set_aside(backup);
            }
            // Another revision was committed while this edit was waiting for the master's decision.
            ReconcileAction::SetAside if self.is_pending(hash) => {
                let now = self.committed.revision;
                return self.reject(&Rejection::RevisionMoved { now });
            }
            // The edit is not based on the committed revision, or its base is unknown. It is not
            // the pending edit, so it is backed up as `MINE` rather than as `REJECTED`.
            ReconcileAction::SetAside => {
                self.clear_edit();
                // Passing `None` instead of a hash makes `write` back up the file's old content,
                // whatever it is.
                let backup = self.export.write(&self.committed, None, MINE)?;
                self.report_set_aside(backup);
            }
            ReconcileAction::ReportInvalid => {
                self.reported = hash;
                let problem = file.problem;
                let message = format!(
                    "a manual edit was rejected, and the file is left unchanged: {problem}"
                );
                self.driver.report_event(DaemonEvent::new(Code::HandEditInvalid, message));
            }
            ReconcileAction::Propose => {
                // Only a valid, edited file is proposed, so `document` and `hash` are always `Some` here.
                if let (Some(document), Some(hash)) = (file.document, hash) {
                    self.propose(document, hash)?;
                }
            }
        }

        Ok(())
    }

    /// Reads and validates the exported file. Returns `None` if the file has just become blank, and
    /// has to be read again shortly.
    fn read(&mut self) -> Option<ParsedFile> {
        let file_name = self.path.display().to_string();
        let file = match self.export.read() {
            Ok(Some(file)) => file,
            Ok(None) => return Some(ParsedFile::missing()),
            // Use the hash of the error message in place of a content hash, so that each distinct
            // read error is reported only once.
            Err(error) => {
                let problem = format!("{file_name}: {error}");
                let hash = hash_of(problem.as_bytes());
                return Some(ParsedFile::invalid(hash, hash, problem));
            }
        };
        let owner = file.owner;
        let bytes_hash = hash_of(&file.bytes);
        if self.is_known(bytes_hash) {
            self.was_blank = false;
            if file.is_shared && ClusterDocument::of(&self.committed).source.has_secrets() {
                self.make_private(&file_name);
            }
            return Some(ParsedFile::valid(bytes_hash, bytes_hash, None));
        }
        let text = quorate_settings::text(file.bytes, &file_name);

        let is_blank = |text: &String| text.chars().all(|c| c == '\0' || c.is_whitespace());
        if text.as_ref().is_ok_and(is_blank) {
            // The file may be blank only because an editor has truncated it and is about to write
            // the new text. Read it again after a delay before treating it as blank.
            if !self.was_blank {
                self.was_blank = true;
                self.recheck_at = Some(Deadline::after(RETRY_DELAY));
                return None;
            }

            // The file is still blank on the second read, as can happen after a power failure.
            // Treat it as missing. Keep `bytes_hash`, however, or `Export::write` would back up the
            // blank file as if it were an edit.
            return Some(ParsedFile {
                hash: Some(bytes_hash),
                bytes_hash: Some(bytes_hash),
                ..ParsedFile::missing()
            });
        }
        self.was_blank = false;

        let text = match text {
            Ok(text) => text,
            Err(problem) => {
                return Some(ParsedFile::invalid(bytes_hash, bytes_hash, problem.to_string()));
            }
        };

        // If the user has added a secret to a file that other users can read, make the file
        // private.
        if file.is_shared && masks::has_secrets(&text) {
            self.make_private(&file_name);
        }

        Some(self.validate(&text, bytes_hash, owner, &file_name))
    }

    fn make_private(&self, file_name: &str) {
        if let Err(error) = self.export.make_private() {
            log::warn!("{file_name} has secrets, but others can read it: run chmod 600 ({error})");
        }
    }

    /// Returns whether `hash` is that of the committed or the last exported cluster.yaml.
    fn is_known(&self, hash: Hash) -> bool {
        hash == self.committed.body_hash() || self.export.was_exported_last(hash)
    }

    /// Parses and reviews `text`, the content of the exported file. The file's `owner` becomes the
    /// author of the edit.
    fn validate(&self, text: &str, bytes_hash: Hash, owner: u32, file_name: &str) -> ParsedFile {
        let old = ClusterDocument::of(&self.committed);
        let edited = EditedDocument::of_text(old, text, file_name);
        let stored_text = edited.as_ref().ok().map(|it| it.document.text());
        let hash = self.content_hash(bytes_hash, text, stored_text);

        let reviewed = edited.and_then(|edited| {
            // Nobody can be asked here.
            let review = review(old, &edited, clock::wall_ms()).accepted()?;
            if let Some(change) = review.page_changes.first() {
                let problem = ConfigError::new(file_name, format!("with this edit, {change}"));
                return Err(
                    problem.hint("to accept that, use quorate edit or quorate apply --force")
                );
            }
            Ok(edited.document)
        });
        let mut document = match reviewed {
            Ok(new) => new.into_revision(self.committed.position, self.committed.revision),
            Err(problem) => return ParsedFile::invalid(hash, bytes_hash, problem.to_string()),
        };

        // Reject an edit that uses a feature which some voter does not support.
        if let Err(problem) = voter_support::check_edit(&self.driver, &self.committed, &document) {
            return ParsedFile::invalid(hash, bytes_hash, problem);
        }

        document.byline = author::of(owner, self.driver.name());
        ParsedFile::valid(hash, bytes_hash, Some(document))
    }

    /// Returns the hash that identifies the content of the file.
    ///
    /// An editor may change line endings or the spelling of values without changing the meaning. If
    /// the file matches the committed or the last exported cluster.yaml apart from such changes,
    /// returns the hash of that version. Otherwise returns `bytes_hash`.
    fn content_hash(&self, bytes_hash: Hash, text: &str, stored_text: Option<&str>) -> Hash {
        // The file may be a known version of cluster.yaml that an editor has saved in a different
        // form. So compare four hashes with the known ones: that of the file's exact bytes, of its
        // decoded text, of that text with CRLF line endings, and of the text in canonical spelling.
        let candidates = [
            Some(bytes_hash),
            Some(hash_of(text.as_bytes())),
            Some(hash_of(text.replace('\n', "\r\n").as_bytes())),
            stored_text.map(|text| hash_of(text.as_bytes())),
        ];
        candidates.into_iter().flatten().find(|hash| self.is_known(*hash)).unwrap_or(bytes_hash)
    }

    /// Proposes the edited `document` to the master and handles the reply. `hash` identifies the
    /// edit across retries.
    fn propose(&mut self, mut document: Document, hash: Hash) -> io::Result<()> {
        // The first time that an edit is proposed, make sure that it does not bring back revoked
        // credentials. Also note the time, so that retries can be limited.
        if !self.is_pending(Some(hash)) {
            if let Some(why) = self.check_revoked_credentials(&document)? {
                return self.set_aside_rejected(&why, Code::RejectedRevoked);
            }
            self.pending = Some(Pending { hash, since: Deadline::now() });
        }

        let revision = self.committed.revision;
        match self.driver.propose(revision, &mut document) {
            Some(ClientReply::Edited(EditOutcome::Committed { position, revision })) => {
                self.record_committed(&Document { position, revision, ..document });
                self.clear_edit();
                self.export.record_exported(DocumentVersion { position, revision, hash })?;

                let path = self.path.display();
                let message =
                    format!("a manual edit of {path} is committed as revision {revision}");
                self.driver.report_event(DaemonEvent::new(Code::HandEditCommitted, message));
            }
            Some(ClientReply::Edited(EditOutcome::Rejected(why))) if !self.should_retry(&why) => {
                return self.reject(&why);
            }
            // The rejection is temporary, or the outcome is unknown. The next check of the file
            // proposes the edit again.
            Some(_) | None => self.recheck_at = Some(Deadline::after(RETRY_DELAY)),
        }
        Ok(())
    }

    /// Returns an error message if `edited` would bring back credentials that have been revoked.
    ///
    /// This can happen by accident: a user opens cluster.yaml in an editor, someone else revokes a
    /// credential, and the user then saves the old text.
    fn check_revoked_credentials(&self, edited: &Document) -> io::Result<Option<String>> {
        let present = self.driver.committed();
        let new = Credentials::of(ClusterDocument::of(edited));
        let old = Credentials::of(ClusterDocument::of(&present));

        // The archived revisions are needed only if the edit adds credentials.
        let adds_credentials = !new.ids().is_subset(&old.ids());
        let archive = if adds_credentials && let Some(state_dir) = self.path.parent() {
            Archive::read(state_dir)?
        } else {
            Archive::default()
        };

        let earlier = archive.documents.iter().map(|document| document.body.as_str());
        let found = new.readmissions(&old, &revocations::revoked(&present), earlier);
        Ok((!found.is_empty()).then(|| {
            format!(
                "it contains revoked or used credentials: {} (see quorate apply --readmit)",
                credentials::describe(&found)
            )
        }))
    }

    /// Returns whether to propose an edit again after the master has rejected it for the reason
    /// `why`. That is the case if the reason may be temporary, and for a short time if this node
    /// has yet to receive the master's newer revision.
    fn should_retry(&self, why: &Rejection) -> bool {
        let waited = self
            .pending
            .as_ref()
            .map_or(Duration::ZERO, |pending| Deadline::now().since(pending.since));

        match why {
            // No master has seen the edit yet, so retry without a time limit.
            Rejection::NotMaster { .. } => true,
            // Keep waiting while the voters cannot change because of an earlier lease. That lease
            // ends by itself, but may outlast the time limit below (R304).
            Rejection::Members(ChangeRefusal::NotCaughtUp { lease_shortfall: Some(_), .. }) => {
                let path = self.path.display();
                repeated(Level::Info, format!("the manual edit of {path} waits: {EARLIER_LEASE}"));
                true
            }
            // These rejections are temporary, so retry for a while. In order, they mean that the
            // master is waiting for another edit to complete, for a measurement of the round-trip
            // time, or for a member to catch up.
            Rejection::EditPending
            | Rejection::TooFarApart { round_trip: None }
            | Rejection::Members(
                ChangeRefusal::NotCaughtUp { .. } | ChangeRefusal::DocumentMissing { .. },
            ) => waited < TEMPORARY_REJECTION_MAX,
            // The master has a newer revision than the one that was edited. Keep retrying for a
            // while. Once that revision reaches this node, `reconcile_file` rejects the edit as
            // outdated.
            Rejection::RevisionMoved { .. } => waited < ARRIVES_WITHIN,
            Rejection::OtherCluster
            | Rejection::Members(_)
            | Rejection::LeaseTooShort
            | Rejection::TooFarApart { round_trip: Some(_) }
            | Rejection::StorageFailed => false,
        }
    }

    /// Calls `set_aside_rejected` with the message and the code for `why`. The reason is either the
    /// master's final rejection, or that another revision was committed while the edit was pending.
    fn reject(&mut self, why: &Rejection) -> io::Result<()> {
        self.set_aside_rejected(&why.to_string(), codes::of_rejection(why))
    }

    /// Moves a rejected edit to cluster.yaml.rejected, and restores the committed cluster.yaml.
    /// Reports an event that gives `why` as the reason for the rejection.
    fn set_aside_rejected(&mut self, why: &str, code: Code) -> io::Result<()> {
        self.clear_edit();
        let backup = self.export.write(&self.committed, None, REJECTED)?;

        let backup = backup.map_or(String::new(), |name| {
            format!("; the text is kept in {}", self.path.with_file_name(name).display())
        });
        let path = self.path.display();
        let message = format!("a manual edit of {path} was rejected: {why}{backup}");
        self.driver
            .report_event(DaemonEvent::new(Code::HandEditRejected, message).with_reason(code));
        Ok(())
    }

    /// Returns whether the content with this `hash` has been proposed and is still undecided.
    fn is_pending(&self, hash: Option<Hash>) -> bool {
        self.pending.as_ref().is_some_and(|pending| Some(pending.hash) == hash)
    }

    /// Resets the state of the current edit, after the edit has been committed, rejected or
    /// replaced.
    fn clear_edit(&mut self) {
        self.reported = None;
        self.pending = None;
        self.was_blank = false;
    }

    /// Reports that an outdated edit was moved to the file named `backup`. Does nothing for `None`.
    fn report_set_aside(&self, backup: Option<&'static str>) {
        let Some(name) = backup else { return };

        let message = format!(
            "a manual edit of {} was not proposed, because cluster.yaml is already at revision \
             {}: the text is kept in {}",
            self.path.display(),
            self.committed.revision,
            self.path.with_file_name(name).display()
        );
        self.driver.report_event(DaemonEvent::new(Code::HandEditSetAside, message));
    }
}
