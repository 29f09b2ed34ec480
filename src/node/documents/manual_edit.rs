//! Manual edits of the exported cluster.yaml: read, checked, proposed on the revision that was
//! exported, and moved aside if refused. A text that was decided on is not proposed again.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::credentials::{self, Credentials};
use quorate_config::settings::{self, cluster, destination, masks};
use quorate_config::wire::codec::hash_of;
use quorate_config::wire::codes::{self, Code};
use quorate_config::wire::document_archive::Archive;
use quorate_protocol::durable::Document;
use quorate_protocol::edit::{EditOutcome, Rejection};
use quorate_protocol::effects::ClientReply;
use quorate_protocol::membership::ChangeRefusal;
use quorate_protocol::types::Hash;
use quorate_system::poll::Deadline;
use quorate_system::time_zone;

use super::export::{Export, MINE, REJECTED};
use super::reconcile::{DocumentVersion, FileContent, ReconcileAction, next_action};
use super::voter_support;
use crate::core::driver::Driver;
use crate::events::DaemonEvent;
use crate::membership::{author, revocations};

/// The pause between attempts while there is no decision.
const AGAIN: Duration = Duration::from_secs(1);
/// The pause between attempts while the disk is full.
pub(super) const AFTER_FAILURE: Duration = Duration::from_secs(5);
/// How long the master may refuse for a temporary reason before the edit counts as refused.
const PASSING_WITHIN: Duration = Duration::from_secs(60);
/// How long a conflicting document may take to arrive here.
const ARRIVES_WITHIN: Duration = Duration::from_secs(10);

/// A text that was proposed and is not yet decided on.
#[derive(Debug)]
struct Pending {
    hash: Hash,
    since: Deadline,
}

/// The text that was read.
struct Text {
    found: FileContent,
    /// Identifies the content; none if there is no readable file.
    hash: Option<Hash>,
    /// The hash of the bytes. An editor may have saved the same text with others.
    bytes: Option<Hash>,
    /// The document to propose, if the text is valid.
    document: Option<Document>,
    /// The problem, if it is not.
    problem: String,
}

/// The handling of manual edits.
pub(super) struct ManualEdits {
    driver: Arc<Driver>,
    export: Export,
    path: PathBuf,
    /// The latest document that is known to be committed.
    committed: Document,
    reported: Option<Hash>,
    pending: Option<Pending>,
    again_at: Option<Deadline>,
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
            again_at: None,
            was_blank: false,
        }
    }

    pub(super) fn committed(&self) -> &Document {
        &self.committed
    }

    /// When to check the file again even if it does not change.
    pub(super) fn again_at(&self) -> Option<Deadline> {
        self.again_at
    }

    pub(super) fn is_due(&self) -> bool {
        self.again_at.is_some_and(Deadline::has_passed)
    }

    /// `document` is committed.
    pub(super) fn learn(&mut self, document: &Document) {
        if document.position >= self.committed.position {
            self.committed = document.clone();
        }
    }

    /// Checks the file, and acts on the result.
    pub(super) fn check_file(&mut self) -> io::Result<()> {
        self.again_at = None;
        let outcome = self.reconcile_file();
        if outcome.is_err() {
            self.again_at = Some(Deadline::after(AFTER_FAILURE));
        }
        outcome
    }

    fn reconcile_file(&mut self) -> io::Result<()> {
        let kept = self.export.take_up()?;
        self.report_set_aside(kept);
        let Some(text) = self.read() else { return Ok(()) };
        let hash = text.hash;
        let mark = DocumentVersion::of(&self.committed);
        match next_action(text.found, self.export.noted(hash), mark, self.reported) {
            ReconcileAction::Nothing => {}
            ReconcileAction::Note => {
                self.forget();
                self.export.note(mark)?;
            }
            ReconcileAction::Export => {
                self.forget();
                let kept = self.export.write(&self.committed, text.bytes, MINE)?;
                self.report_set_aside(kept);
            }
            ReconcileAction::SetAside if self.is_pending(hash) => {
                let now = self.committed.revision;
                return self.reject(&Rejection::RevisionMoved { now });
            }
            ReconcileAction::SetAside => {
                self.forget();
                let kept = self.export.write(&self.committed, None, MINE)?;
                self.report_set_aside(kept);
            }
            ReconcileAction::ReportInvalid => {
                self.reported = hash;
                let problem = text.problem;
                let message = format!(
                    "a manual edit was rejected, and the file is left unchanged: {problem}"
                );
                self.driver.report_event(DaemonEvent::new(Code::HandEditInvalid, message));
            }
            ReconcileAction::Propose => {
                if let (Some(document), Some(hash)) = (text.document, hash) {
                    self.propose(document, hash)?;
                }
            }
        }
        Ok(())
    }

    /// Reads the file; none if it has to be read again a little later.
    fn read(&mut self) -> Option<Text> {
        let unfit = |hash, bytes, problem| {
            let found = FileContent::Invalid(hash);
            let hash = Some(hash);
            Some(Text { found, hash, bytes: Some(bytes), document: None, problem })
        };
        let shown = self.path.display().to_string();
        let page = match self.export.read() {
            Ok(Some(page)) => page,
            Ok(None) => return Some(nothing()),
            Err(error) => {
                let problem = format!("{shown}: {error}");
                let hash = hash_of(problem.as_bytes());
                return unfit(hash, hash, problem);
            }
        };
        let owner = page.owner;
        let bytes = hash_of(&page.bytes);
        let text = settings::text(page.bytes, &shown);
        let is_blank = |text: &String| text.chars().all(|c| c == '\0' || c.is_whitespace());
        if text.as_ref().is_ok_and(is_blank) {
            // An editor that writes in place truncates the file first; a power failure can have the
            // same effect.
            if std::mem::replace(&mut self.was_blank, true) {
                return Some(Text { hash: Some(bytes), bytes: Some(bytes), ..nothing() });
            }
            self.again_at = Some(Deadline::after(AGAIN));
            return None;
        }
        self.was_blank = false;
        let text = match text {
            Ok(text) => text,
            Err(problem) => return unfit(bytes, bytes, problem.to_string()),
        };
        if page.is_shared
            && masks::has_secrets(&text)
            && let Err(error) = self.export.make_private()
        {
            log::warn!("{shown} has secrets, but others can read it: run chmod 600 ({error})");
        }
        let Document { position, revision, .. } = self.committed;
        let restored = masks::restored(&text, &self.committed.body);
        let parsed = cluster::document_and_zones(&restored, &shown, position, revision);
        let hash = self.identity(bytes, &text, parsed.as_ref().ok().map(|it| &it.0));
        let checked = parsed.and_then(|(document, zones)| {
            destination::refuse_moved_masks(&text, &self.committed.body, &shown)?;
            zones.check(&self.committed.body, &restored, &shown, time_zone::is_unknown)?;
            Ok(document)
        });
        let document = checked.map_err(|problem| problem.to_string()).and_then(|document| {
            voter_support::check_edit(&self.driver, &self.committed, &document).map(|()| document)
        });
        match document {
            Ok(mut document) => {
                document.byline = author::of(owner, self.driver.name());
                let found = FileContent::Valid(hash);
                let hash = Some(hash);
                let bytes = Some(bytes);
                let document = Some(document);
                Some(Text { found, hash, bytes, document, ..nothing() })
            }
            Err(problem) => unfit(hash, bytes, problem),
        }
    }

    /// The hash of the committed or exported document that the file contains. An editor that only
    /// changes line ends, or a program that only spells values in another way, has made no edit.
    /// Any other text is identified by the hash of its bytes.
    fn identity(&self, bytes: Hash, text: &str, document: Option<&Document>) -> Hash {
        let is_known =
            |hash: &Hash| *hash == self.committed.body_hash() || self.export.has_noted(*hash);
        let windows = hash_of(text.replace('\n', "\r\n").as_bytes());
        let same = [Some(bytes), Some(hash_of(text.as_bytes())), Some(windows)];
        let same = same.into_iter().chain([document.map(Document::body_hash)]);
        same.flatten().find(is_known).unwrap_or(bytes)
    }

    /// Proposes `document` to the master.
    fn propose(&mut self, mut document: Document, hash: Hash) -> io::Result<()> {
        if !self.is_pending(Some(hash)) {
            if let Some(why) = self.readmission(&document)? {
                return self.set_aside_rejected(&why, Code::RejectedRevoked);
            }
            self.pending = Some(Pending { hash, since: Deadline::now() });
        }
        let revision = self.committed.revision;
        match self.driver.propose(revision, &mut document) {
            Some(ClientReply::Edited(EditOutcome::Committed { position, revision })) => {
                self.learn(&Document { position, revision, ..document });
                self.forget();
                self.export.note(DocumentVersion { position, revision, hash })?;
                let path = self.path.display();
                let message =
                    format!("a manual edit of {path} is committed as revision {revision}");
                self.driver.report_event(DaemonEvent::new(Code::HandEditCommitted, message));
            }
            Some(ClientReply::Edited(EditOutcome::Rejected(why))) if !self.may_pass(&why) => {
                return self.reject(&why);
            }
            Some(_) | None => self.again_at = Some(Deadline::after(AGAIN)),
        }
        Ok(())
    }

    /// Why `edited` is refused, if it has revoked credentials. An editor that was open during a
    /// revocation saves them without its user's knowledge.
    fn readmission(&self, edited: &Document) -> io::Result<Option<String>> {
        let present = self.driver.committed();
        let [new, old] = [edited, &present].map(ClusterDocument::of).map(Credentials::of);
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

    /// Whether a later attempt may succeed, or the conflicting document has not arrived here yet.
    fn may_pass(&self, why: &Rejection) -> bool {
        let waited = self
            .pending
            .as_ref()
            .map_or(Duration::ZERO, |pending| Deadline::now().since(pending.since));
        match why {
            // There is no decision yet.
            Rejection::NotMaster { .. } => true,
            Rejection::EditPending
            | Rejection::TooFarApart { round_trip: None }
            | Rejection::Members(
                ChangeRefusal::NotCaughtUp { .. } | ChangeRefusal::DocumentMissing { .. },
            ) => waited < PASSING_WITHIN,
            Rejection::RevisionMoved { .. } => waited < ARRIVES_WITHIN,
            Rejection::OtherCluster
            | Rejection::Members(_)
            | Rejection::LeaseTooShort
            | Rejection::TooFarApart { round_trip: Some(_) }
            | Rejection::StorageFailed => false,
        }
    }

    fn reject(&mut self, why: &Rejection) -> io::Result<()> {
        self.set_aside_rejected(&why.to_string(), codes::of_rejection(why))
    }

    /// Keeps the text beside the committed document, and reports the reason.
    fn set_aside_rejected(&mut self, why: &str, code: Code) -> io::Result<()> {
        self.forget();
        let kept = self.export.write(&self.committed, None, REJECTED)?;
        let kept = kept.map_or(String::new(), |name| {
            format!("; the text is kept in {}", self.path.with_file_name(name).display())
        });
        let path = self.path.display();
        let message = format!("a manual edit of {path} was rejected: {why}{kept}");
        self.driver
            .report_event(DaemonEvent::new(Code::HandEditRejected, message).with_reason(code));
        Ok(())
    }

    fn is_pending(&self, hash: Option<Hash>) -> bool {
        self.pending.as_ref().is_some_and(|pending| Some(pending.hash) == hash)
    }

    /// Forgets the text, which has been decided on.
    fn forget(&mut self) {
        (self.reported, self.pending, self.was_blank) = (None, None, false);
    }

    fn report_set_aside(&self, kept: Option<&'static str>) {
        let Some(name) = kept else { return };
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

fn nothing() -> Text {
    let problem = String::new();
    Text { found: FileContent::Nothing, hash: None, bytes: None, document: None, problem }
}
