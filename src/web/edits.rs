//! The API endpoints with which a browser edits cluster.yaml.
//!
//! Each edit is applied to the newest committed revision, and the operator is authorized against
//! that same revision. If another edit is committed first, the edit is retried. Every edit is
//! reviewed. One that deletes a maintenance window, or shows the history of a check to another
//! customer, needs the operator's consent.

use std::time::Duration;

use quorate_cli::edit::propose::is_moved;
use quorate_monitor::daemon::control::MonitorRequest;
use quorate_protocol::durable::Document;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::names;
use quorate_settings::operators::Permission;
use quorate_settings::pending_members::{INVITE_TTL, Invite};
use quorate_settings::review::{self, EditReview};
use quorate_settings::yaml_edit::changes::{self, ChangeError};
use quorate_settings::yaml_edit::{YamlEdit, YamlEditError};
use quorate_setup::identity;
use quorate_system::clock::{self, Stopwatch, pause};
use quorate_wire::control::{EditReport, Request, Response};
use quorate_wire::currency::CurrencyCheck;
use quorate_wire::http::HttpResponse;
use quorate_wire::proof::kept;
use quorate_wire::token::Token;
use serde_json::{Value, json};

use super::grants::first_grant;
use super::login::WebUser;
use super::revisions::diff_lines;
use super::{ApiCall, ApiError, ApiResult, WebRouter};

/// How long an edit is retried while other edits are committed first, or while there is no master.
const DECIDED_WITHIN: Duration = Duration::from_secs(10);
/// How long a request waits for this node to receive the revision that the master has committed.
const KNOWN_WITHIN: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl WebRouter {
    /// Handles `POST /api/edit`: applies the requested changes to cluster.yaml and commits them.
    pub(super) fn edit(&self, call: &ApiCall<'_>) -> ApiResult {
        let change = |user: &WebUser, newest: &Document| self.form_edit(call, user, newest);
        let outcome = self.propose(call, Permission::Operate, &change)?;
        Ok(HttpResponse::json(200, outcome.to_string()))
    }

    /// Handles `POST /api/probe`: applies the requested changes without saving them. With the
    /// resulting configuration, it runs one check, or sends a test message to one contact. If the
    /// request names neither, the answer is the review of the changes.
    pub(super) fn probe(&self, call: &ApiCall<'_>, user: &WebUser, newest: &Document) -> ApiResult {
        require(user, Permission::Admin)?;

        let edited = self.form_edit(call, user, newest)?;
        let review = accepted(newest, &edited)?;
        let text = edited.document.text().to_owned();
        let request = match (call.body.check.clone(), call.body.contact.clone()) {
            (Some(check), None) => MonitorRequest::Probe(check, Some(text)),
            (None, Some(contact)) => MonitorRequest::SendUnsaved(contact, text),
            (None, None) => return Ok(HttpResponse::json(200, as_json(&review).to_string())),
            (Some(_), Some(_)) => {
                return Err(ApiError::new(400, "name either a check or a contact"));
            }
        };

        self.forward(call, user, &Request::from(request))
    }

    /// Handles `POST /api/restore`: reverts cluster.yaml to an earlier revision, but keeps the
    /// current members, operators and overrides. With `preview`, the answer is the review of that
    /// edit, and the revision on which it is based.
    pub(super) fn restore(
        &self,
        call: &ApiCall<'_>,
        user: &WebUser,
        newest: &Document,
    ) -> ApiResult {
        require(user, Permission::Admin)?;
        let going_back = |newest: &Document| -> Result<_, ApiError> {
            let earlier = self.document_of(call.body.revision, newest)?;
            Ok(changes::going_back(&earlier.source, ClusterDocument::of(newest))?)
        };

        if call.body.preview {
            let old = ClusterDocument::of(newest);
            let edited = going_back(newest)?;
            let mut preview = as_json(&review::review(old, &edited, clock::wall_ms()));
            preview["diff"] = diff_lines(old, &edited.document).into();
            preview["base"] = newest.revision.into();
            return Ok(HttpResponse::json(200, preview.to_string()));
        }

        let outcome = self.propose(call, Permission::Admin, &|_, newest| {
            let edited = going_back(newest)?;
            // If the answer to an earlier request was lost, there is nothing left to look at.
            let is_done = edited.document.source == ClusterDocument::of(newest).source;
            if newest.revision != call.body.base && !is_done {
                let details = Box::new(json!({"revision": newest.revision}));
                let error = ApiError::new(409, "cluster.yaml has changed meanwhile");
                return Err(ApiError { details, ..error });
            }
            Ok(edited)
        })?;
        Ok(HttpResponse::json(200, outcome.to_string()))
    }

    /// Handles `POST /api/invite`: adds an invitation to cluster.yaml, and returns the token with
    /// which a new node can join.
    pub(super) fn invite(&self, call: &ApiCall<'_>) -> ApiResult {
        let role = names::role(call.body.role.as_deref().unwrap_or("voter"));
        let invalid_role =
            || ApiError::new(422, "the role must be voter, witness or observer").at("role");

        let token = Token::new(&self.pages.driver.committed().config, &[], identity::random()?);
        let invite = Invite {
            id: token.invite.to_string(),
            role: role.ok_or_else(invalid_role)?,
            until: clock::wall_seconds(INVITE_TTL),
            // cluster.yaml stores only a hash that is derived from the token's secret.
            secret: kept(token.cluster, token.invite, &token.secret),
            name: None,
            address: None,
            is_manual: false,
        };

        self.propose(call, Permission::Admin, &|_, newest| {
            let pending = &ClusterDocument::of(newest).pending;
            // Remove expired invitations in the same edit. `removals` can also revoke one
            // invitation by its id, which is not wanted here, so the id is empty.
            let mut edits: Vec<YamlEdit> =
                pending.removals("", &clock::wall_seconds(Duration::ZERO));
            edits.push(invite.addition());
            Ok(EditedDocument::of_keys(ClusterDocument::of(newest), &edits)?)
        })?;

        let report = json!({"token": token.spell(), "until": invite.until});
        Ok(HttpResponse::json(200, report.to_string()))
    }

    /// Calls `change` with the newest cluster.yaml, and reviews and commits the result. Returns the
    /// report of the edit, with its `review`.
    ///
    /// The resulting edit is authorized like one from a remote command-line client (`--host`). But
    /// the errors of `change` could already reveal information, so the operator needs the
    /// permission `least` before `change` is even called.
    fn propose(
        &self,
        call: &ApiCall<'_>,
        least: Permission,
        change: &dyn Fn(&WebUser, &Document) -> Result<EditedDocument, ApiError>,
    ) -> Result<Value, ApiError> {
        let mut is_reauthenticated = false;
        let mut last_review = Value::Null;
        let report = self.commit(&mut |newest| {
            let user = self.user_of(call, newest)?;
            require(&user, least)?;

            let edited = change(&user, newest)?;
            let review = accepted(newest, &edited)?;
            last_review = as_json(&review);

            let old = ClusterDocument::of(newest);
            let new = &edited.document;
            if new.source == old.source {
                return Ok(Response::Edit(self.unchanged(newest.revision)));
            }
            require_consent(call, &review)?;

            // An administrator must enter the password again for an edit that grants access. If the
            // edit is retried, the password is not checked a second time.
            let is_admin = user.operator.permission == Permission::Admin;
            if is_admin
                && !is_reauthenticated
                && let Some(grant) = first_grant(old, new)
            {
                self.reauthenticate(call, &user, &grant)?;
                is_reauthenticated = true;
            }

            // Only an administrator may submit a cluster.yaml that contains secrets in plain text,
            // here as on the remote command line. For any other operator, replace the secrets by
            // placeholders before submitting.
            let body = if is_admin { new.text().to_owned() } else { new.source.masked_text() };
            let request = Request::Edit { revision: newest.revision, body };
            let answer = self.operators.ask(&user.operator, call.client, &request)?.pop();
            answer.ok_or(ApiError::new(503, "the outcome is unknown: reload the page"))
        })?;

        let mut report = json!(report);
        report["review"] = last_review;
        Ok(report)
    }

    /// Returns the report for an edit that changes nothing in `revision` of cluster.yaml. This
    /// node's copy of the file may be outdated, so the function first waits for confirmation that
    /// `revision` is still the newest.
    fn unchanged(&self, revision: u64) -> EditReport {
        let stopwatch = Stopwatch::start();
        let mut check = CurrencyCheck::new(revision, DECIDED_WITHIN);
        loop {
            let waited = stopwatch.elapsed();
            if let Some(report) = check.outcome(&self.pages.control.status(), waited) {
                return report;
            }
            pause(RETRY_PAUSE);
        }
    }

    /// Calls `attempt`, which submits an edit of the newest cluster.yaml. Retries until the edit is
    /// committed, it is rejected for good, or `DECIDED_WITHIN` has passed. After a commit, waits
    /// until this node has received the new revision.
    pub(super) fn commit(
        &self,
        attempt: &mut dyn FnMut(&Document) -> Result<Response, ApiError>,
    ) -> Result<EditReport, ApiError> {
        let driver = &self.pages.driver;
        // `is_moved` means that another edit was committed first.
        let is_retryable = |report: &EditReport| is_moved(report) || report.is_temporary();

        let try_once = || {
            let response = attempt(&driver.committed())?;
            if let Response::Error(error) = response {
                return Err(error.into());
            }
            let Response::Edit(report) = response else {
                return Err(ApiError::new(503, "the answer does not fit the request"));
            };
            Ok(report)
        };
        let report = clock::retry(DECIDED_WITHIN, RETRY_PAUSE, try_once, |result| {
            result.as_ref().is_ok_and(is_retryable)
        })?;

        // The edit was rejected if the report has a `reason`, and committed if it has a `revision`.
        // If it has neither, the outcome is unknown.
        if report.reason.is_some() {
            let status = if is_retryable(&report) { 503 } else { 409 };
            return Err(ApiError::new(status, &report.message));
        }
        let Some(revision) = report.revision else {
            return Err(ApiError::new(503, &report.message));
        };

        // Wait until this node has the new revision, so that the browser's next request sees the
        // edit.
        let local_revision = || driver.committed().revision;
        clock::retry(KNOWN_WITHIN, RETRY_PAUSE, local_revision, |local_revision| {
            *local_revision < revision
        });
        Ok(report)
    }
}

/// Reviews the edit of `newest`. A refusal becomes an error at the field that it concerns.
fn accepted(newest: &Document, edited: &EditedDocument) -> Result<EditReview, ChangeError> {
    let review = review::review(ClusterDocument::of(newest), edited, clock::wall_ms());
    review.accepted().map_err(|refusal| ChangeError::at(&edited.document.source, refusal))
}

/// Fails if the edit deletes a maintenance window or changes a public page on the side, and the
/// request does not accept that. The browser then asks the operator, and repeats the request.
fn require_consent(call: &ApiCall<'_>, review: &EditReview) -> Result<(), ApiError> {
    let effects = [("lost_windows", &review.lost_windows), ("page_changes", &review.page_changes)];
    for (kind, sentences) in effects {
        if let Some(unseen) = sentences.iter().find(|it| !call.body.accepted.contains(it)) {
            return Err(ApiError {
                details: Box::new(json!({kind: sentences})),
                ..ApiError::new(409, &format!("nothing was changed yet: with this edit, {unseen}"))
            });
        }
    }
    Ok(())
}

fn as_json(review: &EditReview) -> Value {
    json!({
        "changes": review::listing(&review.changes),
        "secrets": review.secrets,
        "references": review.references,
        "lost_windows": review.lost_windows,
        "page_changes": review.page_changes,
        "warnings": review.warnings,
        "refusals": review.refusals.iter().map(|it| it.message.as_str()).collect::<Value>(),
    })
}

/// Fails with status 403 unless the operator has at least the permission `least`.
pub(super) fn require(
    WebUser { operator, .. }: &WebUser,
    least: Permission,
) -> Result<(), ApiError> {
    if operator.permission >= least {
        return Ok(());
    }

    let name = &operator.name;
    let needed = least.word();
    let reason =
        format!("permission denied for operator {name}: this needs the permission {needed}");
    Err(ApiError::new(403, &reason))
}

impl From<YamlEditError> for ApiError {
    fn from(error: YamlEditError) -> Self {
        Self::new(409, &error.to_string())
    }
}

impl From<ChangeError> for ApiError {
    fn from(ChangeError { is_conflict, path, message, hint }: ChangeError) -> Self {
        Self { path, hint, ..Self::new(if is_conflict { 409 } else { 422 }, &message) }
    }
}
