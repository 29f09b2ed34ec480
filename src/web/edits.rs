//! The API endpoints with which a browser reads and edits cluster.yaml.
//!
//! Each edit is applied to the newest committed revision, and the operator is authorized against
//! that same revision. If another edit is committed first, the edit is retried.

use std::cell::Cell;
use std::time::Duration;

use quorate_cli::edit::propose::is_moved;
use quorate_monitor::daemon::control::MonitorRequest;
use quorate_monitor::settings::{local_zone, review};
use quorate_node::setup::identity;
use quorate_protocol::durable::Document;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::operators::Permission;
use quorate_settings::pending_members::{INVITE_TTL, Invite};
use quorate_settings::yaml_edit::changes::{self, ChangeError};
use quorate_settings::yaml_edit::{self, EditedText, YamlEdit, YamlEditError};
use quorate_settings::{masks, names};
use quorate_system::clock::{self, Stopwatch, pause};
use quorate_wire::control::{EditReport, Request, Response};
use quorate_wire::currency::CurrencyCheck;
use quorate_wire::http::HttpResponse;
use quorate_wire::proof::kept;
use quorate_wire::token::Token;
use quorate_wire::{document_archive, json};
use serde_json::json;

use super::grants::first_grant;
use super::login::WebUser;
use super::{ApiCall, ApiError, ApiResult, WebRouter};

/// How long an edit is retried while other edits are committed first, or while there is no master.
const DECIDED_WITHIN: Duration = Duration::from_secs(10);
/// How long a request waits for this node to receive the revision that the master has committed.
const KNOWN_WITHIN: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Responds with a revision of cluster.yaml, as text and as a JSON tree, with secrets masked. This
/// serves `GET /api/document` for the current revision, and `POST /api/revision` for an earlier
/// one.
pub(super) fn document(revision: u64, body: &str) -> ApiResult {
    let text = masks::masked(body);
    let tree = changes::as_json(&text);
    let text = json::of(&text);
    Ok(HttpResponse::json(200, format!(r#"{{"revision":{revision},"text":{text},"tree":{tree}}}"#)))
}

impl WebRouter {
    /// Handles `POST /api/edit`: applies the requested changes to cluster.yaml and commits them.
    pub(super) fn edit(&self, call: &ApiCall<'_>) -> ApiResult {
        // `effects` receives the consequences of the edit from the closure. If `propose` retries
        // the edit, the closure runs again, and the last result wins.
        let effects = Cell::new(Vec::new());
        let report = self.propose(call, Permission::Operate, &|user, newest| {
            let edited = self.apply_changes(call, user, newest)?;
            effects.set(edited.effects);
            Ok(edited.text)
        })?;

        let mut report = json!(report);
        report["effects"] = effects.take().into();
        Ok(HttpResponse::json(200, report.to_string()))
    }

    /// Handles `POST /api/probe`: applies the requested changes without saving them. With the
    /// resulting configuration, it optionally runs one check, or sends a test message to one
    /// contact.
    pub(super) fn probe(&self, call: &ApiCall<'_>, user: &WebUser, newest: &Document) -> ApiResult {
        require(user, Permission::Admin)?;

        let EditedText { text, effects } = self.apply_changes(call, user, newest)?;
        let request = match (call.body.check.clone(), call.body.contact.clone()) {
            (Some(check), None) => MonitorRequest::Probe(check, Some(text)),
            (None, Some(contact)) => MonitorRequest::SendUnsaved(contact, text),
            (None, None) => {
                return Ok(HttpResponse::json(200, json!({"effects": effects}).to_string()));
            }
            (Some(_), Some(_)) => {
                return Err(ApiError::new(400, "name either a check or a contact"));
            }
        };

        self.forward(call, user, &Request::from(request))
    }

    /// Handles `POST /api/restore`: reverts cluster.yaml to an earlier revision, but keeps the
    /// current members, operators and overrides.
    pub(super) fn restore(&self, call: &ApiCall<'_>) -> ApiResult {
        let report = self.propose(call, Permission::Admin, &|_, newest| {
            if newest.revision != call.body.base {
                return Err(ApiError::new(409, "cluster.yaml has changed meanwhile: look again"));
            }
            Ok(changes::with_access_of(&self.body_of(call.body.revision, newest)?, &newest.body)?)
        })?;
        Ok(HttpResponse::json(200, json::of(&report)))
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
            Ok(yaml_edit::write(&newest.body, &edits)?)
        })?;

        let report = json!({"token": token.spell(), "until": invite.until});
        Ok(HttpResponse::json(200, report.to_string()))
    }

    /// Applies the changes in the body of `call` to the text of `newest`. Fails if the result would
    /// cause a new configuration warning.
    fn apply_changes(
        &self,
        call: &ApiCall<'_>,
        user: &WebUser,
        newest: &Document,
    ) -> Result<EditedText, ApiError> {
        let base = self.body_of(call.body.base, newest)?;
        let wanted = &call.body.changes;

        // Only an administrator may change secrets. Check this before the changes are applied,
        // because an error from applying them could reveal something about a secret's value.
        if user.operator.permission < Permission::Admin
            && !masks::keeps_masks(&changes::merged(wanted, &base, &newest.body)?, &newest.body)
        {
            require(user, Permission::Admin)?;
        }

        let mut edited = changes::apply(wanted, &base, &newest.body)?;
        if let Some(name) = &call.body.check
            && let Some(zone) = &call.body.zone
            && let Some(beat) = local_zone::beat_of(&edited.text, name)
            && local_zone::beat_lacks_zone(&beat)
        {
            let edit = local_zone::edit_of_beat(name, &beat, zone);
            edited.text = yaml_edit::write(&edited.text, &[edit])?;
        }

        let warning = review::new_warning(&newest.body, &edited.text, clock::wall_ms());
        match warning {
            Some(warning) => Err(ApiError::new(422, &warning)),
            None => Ok(edited),
        }
    }

    /// Returns the text of cluster.yaml at `revision`, from `newest` or from this node's archive.
    pub(super) fn body_of(&self, revision: u64, newest: &Document) -> Result<String, ApiError> {
        if revision == newest.revision {
            return Ok(newest.body.to_string());
        }

        let found = document_archive::find(&self.pages.state_dir, revision);
        let missing = || format!("this node does not have revision {revision}: reload the page");
        found.map(|it| it.body).ok_or_else(|| ApiError::new(409, &missing()))
    }

    /// Calls `change` with the newest cluster.yaml, and commits the text that it returns.
    ///
    /// The resulting edit is authorized like one from a remote command-line client (`--host`). But
    /// the errors of `change` could already reveal information, so the operator needs the
    /// permission `least` before `change` is even called.
    fn propose(
        &self,
        call: &ApiCall<'_>,
        least: Permission,
        change: &dyn Fn(&WebUser, &Document) -> Result<String, ApiError>,
    ) -> Result<EditReport, ApiError> {
        let mut is_reauthenticated = false;
        self.commit(&mut |newest| {
            let user = self.user_of(call, newest)?;
            require(&user, least)?;

            let body = change(&user, newest)?;
            if body == *newest.body {
                return Ok(Response::Edit(self.unchanged(newest.revision)));
            }

            // An administrator must enter the password again for an edit that grants access. If the
            // edit is retried, the password is not checked a second time.
            let is_admin = user.operator.permission == Permission::Admin;
            if is_admin
                && !is_reauthenticated
                && let Some(grant) =
                    first_grant(ClusterDocument::of(newest), &body).map_err(ChangeError::from)?
            {
                self.reauthenticate(call, &user, &grant)?;
                is_reauthenticated = true;
            }

            // Only an administrator may submit a cluster.yaml that contains secrets in plain text,
            // here as on the remote command line. For any other operator, replace the secrets by
            // placeholders before submitting.
            let body = if is_admin { body } else { masks::masked(&body) };
            let request = Request::Edit { revision: newest.revision, body };
            let answer = self.operators.ask(&user.operator, call.client, &request)?.pop();
            answer.ok_or(ApiError::new(503, "the outcome is unknown: reload the page"))
        })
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

/// Fails with status 403 unless the operator has at least the permission `least`.
fn require(WebUser { operator, .. }: &WebUser, least: Permission) -> Result<(), ApiError> {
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
