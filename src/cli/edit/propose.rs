//! Proposes a new text of cluster.yaml to the cluster, and reports the outcome. The master decides
//! whether to accept it (R43).

use std::time::Duration;

use quorate_assessment::alerts::outdated_voters;
use quorate_protocol::membership::ClusterConfig;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::pending_members::PendingMembers;
use quorate_settings::yaml_edit::{self, YamlEdit};
use quorate_settings::{
    ConfigError, cluster, document_notes, document_warnings, masks, unix_line_ends,
};
use quorate_system::clock::{self, Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_system::time_zone;
use quorate_wire::codes::Code;
use quorate_wire::control::{DocumentReport, EditReport, Request, Response};
use quorate_wire::currency::CurrencyCheck;
use quorate_wire::words::EditVerdict;

use crate::client::{self, ANSWER_LIMIT, Answer, Client, ClientError, committed};
use crate::handover::unknown_outcome;
use crate::input::invalid;
use crate::terminal::console::{Console, Format, Outcome};

/// Timeout for the master's decision on an edit. It is generous because a long lease may have to
/// expire first.
const DECISION_LIMIT: Duration = Duration::from_secs(120);
/// The default time for which an edit is retried after a temporary rejection, or after another edit
/// was committed first.
pub const DECIDED_WITHIN: Duration = Duration::from_secs(10);
/// The interval between retries of an edit.
pub const TRY_EVERY: Duration = Duration::from_millis(200);

/// Fails if the secrets in `committed`, the text of cluster.yaml, are masked. The daemon masks them
/// for every operator key that lacks the admin permission.
pub fn require_secrets(committed: &str) -> Result<(), Failure> {
    if masks::has_masks(committed) {
        let message = "permission denied: this needs a key with the permission admin";
        return Err(Failure::new(Exit::Permission, message));
    }
    Ok(())
}

/// Converts `document` to Unix line endings, so that it can be compared with a new text, which
/// always has them. This is needed because earlier releases stored cluster.yaml with whatever line
/// endings it came with.
pub(crate) fn with_unix_line_ends(document: DocumentReport) -> DocumentReport {
    DocumentReport { body: unix_line_ends(document.body), ..document }
}

/// Checks the time zones in a new cluster.yaml, and returns its warnings. `document` is the parsed
/// form of `text`, and `name` is the file name for error messages.
///
/// Fails if `text` names an unknown time zone that was not already in the previous text, `before`.
pub fn check(
    before: &str,
    document: &ClusterDocument,
    text: &str,
    name: &str,
) -> Result<Vec<String>, ConfigError> {
    document.zones.check(before, text, name, time_zone::is_unknown)?;
    Ok(warnings(document))
}

/// Returns all informational notes and warnings about `document`. Some depend on the current time.
pub(crate) fn notes(document: &ClusterDocument) -> Vec<String> {
    [document_notes(document), warnings_now(document)].concat()
}

/// Returns the warnings about `document`, without the informational notes.
pub fn warnings(document: &ClusterDocument) -> Vec<String> {
    [document_warnings(document), warnings_now(document)].concat()
}

/// Returns the warnings about `document` that depend on the current time.
fn warnings_now(document: &ClusterDocument) -> Vec<String> {
    let warnings = document.sections.warnings_at(clock::wall_ms());
    warnings.iter().map(|warning| format!("warning: {warning}")).collect()
}

/// Warns if the cluster.yaml in `text` uses monitoring, but some voters run a release that does not
/// support it.
pub fn warn_of_outdated_voters(
    socket: &ResolvedPath,
    text: &str,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if cluster::parse_agreed(text, "cluster.yaml").map_err(invalid)?.is_monitoring
        && let Some(warning) = outdated_voters(&client::status(socket, ANSWER_LIMIT)?)
    {
        console.note(&format!("warning: {warning}; upgrade all voters"));
    }
    Ok(())
}

/// Proposes `text` as the successor of `revision`. Retries for up to `timeout` while the edit is
/// rejected for a temporary reason, such as a missing master. A change of voters that has to wait
/// for an earlier lease is not retried, so that the caller can say why it waits.
pub fn propose(
    socket: &ResolvedPath,
    revision: u64,
    text: &str,
    timeout: Duration,
) -> Result<EditReport, Failure> {
    let attempt = || propose_once(socket, revision, text);
    let should_retry = |report: &EditReport| report.is_temporary() && !awaits_lease(report);
    clock::retry(timeout, TRY_EVERY, attempt, |it| it.as_ref().is_ok_and(should_retry))
}

fn propose_once(socket: &ResolvedPath, revision: u64, text: &str) -> Result<EditReport, Failure> {
    let mut client = Client::connect(socket, ANSWER_LIMIT)?;
    client.set_read_timeout(Some(DECISION_LIMIT))?;
    let failure = |error: ClientError| unknown_outcome(error, "compare it with quorate show");
    client.call(&Request::Edit { revision, body: text.to_owned() }).map_err(failure)
}

impl Answer for EditReport {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Edit(report) = response { Some(report) } else { None }
    }
}

/// Returns whether the edit was rejected because another edit was committed first.
pub fn is_moved(report: &EditReport) -> bool {
    report.is_rejected_as(Code::RejectedRevisionMoved)
}

/// Returns whether the edit was rejected because the voters cannot change until an earlier lease has
/// ended (R304).
pub(crate) fn awaits_lease(report: &EditReport) -> bool {
    report.is_rejected_as(Code::RejectedEarlierLease)
}

/// Returns the report for an edit that would leave `before` unchanged. Such an edit is not sent to
/// the master.
///
/// `before` is only the local copy of cluster.yaml, and may be outdated. So the cluster is asked
/// whether it is the current revision. The outcome is "unchanged" if the cluster confirms that, and
/// "rejected" otherwise.
pub fn unchanged(
    socket: &ResolvedPath,
    before: &DocumentReport,
    timeout: Duration,
) -> Result<EditReport, Failure> {
    let asked = Stopwatch::start();
    let mut check = CurrencyCheck::new(before.revision, timeout);
    loop {
        let waited = asked.elapsed();
        if let Some(report) = check.outcome(&client::status(socket, ANSWER_LIMIT)?, waited) {
            return Ok(report);
        }
        pause(TRY_EVERY / 4);
    }
}

/// Prints the outcome of an edit, and returns the corresponding exit code.
pub fn conclude(report: EditReport, format: Format, console: &mut Console<'_>) -> Outcome {
    if format == Format::Json {
        console.print_json(&report)?;
    }

    let exit = match report.outcome.known() {
        Some(EditVerdict::Committed | EditVerdict::Unchanged) => {
            if format == Format::Text {
                console.note(&report.message);
            }
            return Ok(Exit::Done);
        }
        Some(EditVerdict::Rejected) if !report.is_temporary() => Exit::No,
        // `None` stands for a verdict that this program does not know, because it comes from a
        // newer release.
        Some(EditVerdict::Rejected | EditVerdict::Unknown) | None => Exit::TryAgain,
    };
    Err(Failure::new(exit, report.message))
}

/// The committed cluster.yaml, both as the daemon sent it and in parsed form.
pub struct CurrentDocument {
    pub report: DocumentReport,
    pub config: ClusterConfig,
    pub(crate) pending: PendingMembers,
}

impl CurrentDocument {
    pub fn of(socket: &ResolvedPath) -> Result<Self, Failure> {
        let report = committed(socket)?;
        let unreadable = |problem| Failure::new(Exit::BadData, format!("{problem}"));
        let ClusterDocument { config, pending, .. } =
            ClusterDocument::committed(&report.body).map_err(unreadable)?;
        Ok(Self { report, config, pending })
    }
}

/// Applies the edits that `change` returns to the committed cluster.yaml, and proposes the result.
/// If another edit is committed first, calls `change` again with the new revision and retries.
pub fn edited(
    socket: &ResolvedPath,
    mut change: impl FnMut(&CurrentDocument) -> Result<Vec<YamlEdit>, Failure>,
) -> Result<EditReport, Failure> {
    let asked = Stopwatch::start();
    loop {
        let current = CurrentDocument::of(socket)?;
        let text = yaml_edit::write(&current.report.body, &change(&current)?)
            .map_err(|error| Failure::new(Exit::No, error.to_string()))?;

        let left = asked.left_of(DECIDED_WITHIN);
        let report = if text == current.report.body {
            unchanged(socket, &current.report, left)?
        } else {
            propose(socket, current.report.revision, &text, left)?
        };

        // Retry only if another edit was committed first, and there is time left.
        if !is_moved(&report) || left.is_zero() {
            return Ok(report);
        }
    }
}
