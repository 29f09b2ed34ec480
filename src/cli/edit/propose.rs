//! Proposes a new text of cluster.yaml to the cluster, and reports the outcome. The master decides
//! whether to accept it (R43).

use std::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT, Client, ClientError};
use quorate_client::input::invalid;
use quorate_settings::edited::EditedDocument;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::yaml_edit::YamlEdit;
use quorate_system::clock::{self, Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::codes::Code;
use quorate_wire::control::{DocumentReport, EditReport, Request};
use quorate_wire::currency::CurrencyCheck;
use quorate_wire::words::EditVerdict;

use crate::edit::current::CurrentDocument;
use crate::edit::review;
use crate::handover::unknown_outcome;
use crate::terminal::console::{Console, Format, Outcome};

/// Timeout for the master's decision on an edit. It is generous because a long lease may have to
/// expire first.
const DECISION_LIMIT: Duration = Duration::from_mins(2);
/// The default time for which an edit is retried after a temporary rejection, or after another edit
/// was committed first.
pub const DECIDED_WITHIN: Duration = Duration::from_secs(10);
/// The interval between retries of an edit.
pub const TRY_EVERY: Duration = Duration::from_millis(200);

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

/// Applies the edits that `change` returns to the committed cluster.yaml, and proposes the result.
/// If another edit is committed first, calls `change` again with the new revision and retries.
pub fn edited(
    socket: &ResolvedPath,
    mut change: impl FnMut(&CurrentDocument) -> Result<Vec<YamlEdit>, Failure>,
) -> Result<EditReport, Failure> {
    let asked = Stopwatch::start();
    loop {
        let current = CurrentDocument::of(socket)?;
        let edited = EditedDocument::of_keys(&current.document, &change(&current)?)
            .map_err(|error| Failure::new(Exit::No, error.to_string()))?;
        review::accepted(&current.document, &edited).map_err(invalid)?;
        let text = edited.document.text();

        let left = asked.left_of(DECIDED_WITHIN);
        let report = if text == current.report.body {
            unchanged(socket, &current.report, left)?
        } else {
            propose(socket, current.report.revision, text, left)?
        };

        // Retry only if another edit was committed first, and there is time left.
        if !is_moved(&report) || left.is_zero() {
            return Ok(report);
        }
    }
}
