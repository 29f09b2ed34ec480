//! Edits of cluster.yaml from a browser. Each is made on the newest document, by an operator whom
//! that very document admits, and is repeated if another edit comes first.

use std::cell::Cell;
use std::time::Duration;

use quorate_cli::edit::propose::is_moved;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::operators::Permission;
use quorate_config::settings::pending_members::{INVITE_TTL, Invite};
use quorate_config::settings::yaml_edit::changes::{self, ChangeError};
use quorate_config::settings::yaml_edit::{self, EditedText, YamlEdit, YamlEditError};
use quorate_config::settings::{masks, names};
use quorate_config::wire::control::{EditReport, Request, Response};
use quorate_config::wire::currency::CurrencyCheck;
use quorate_config::wire::http::HttpResponse;
use quorate_config::wire::proof::kept;
use quorate_config::wire::token::Token;
use quorate_config::wire::{document_archive, json};
use quorate_monitor::daemon::control::MonitorRequest;
use quorate_monitor::settings::review;
use quorate_node::setup::identity;
use quorate_protocol::durable::Document;
use quorate_system::clock::{self, Stopwatch, pause};
use serde_json::json;

use super::grants::first_grant;
use super::login::WebUser;
use super::{ApiCall, ApiError, ApiResult, WebRouter};

/// How long an edit is repeated while others come first, or there is no master.
const DECIDED_WITHIN: Duration = Duration::from_secs(10);
/// How long this node may take to learn of a commit.
const KNOWN_WITHIN: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// `GET /api/document`, and `POST /api/revision` for an earlier one.
pub(super) fn document(revision: u64, body: &str) -> ApiResult {
    let text = masks::masked(body);
    let tree = changes::as_json(&text);
    let text = json::of(&text);
    Ok(HttpResponse::json(200, format!(r#"{{"revision":{revision},"text":{text},"tree":{tree}}}"#)))
}

impl WebRouter {
    /// `POST /api/edit`.
    pub(super) fn edit(&self, call: &ApiCall<'_>) -> ApiResult {
        let effects = Cell::new(Vec::new());
        let report = self.propose(call, Permission::Operate, &|user, now| {
            let edited = self.changed(call, user, now)?;
            effects.set(edited.effects);
            Ok(edited.text)
        })?;
        let mut report = json!(report);
        report["effects"] = effects.take().into();
        Ok(HttpResponse::json(200, report.to_string()))
    }

    /// `POST /api/probe`: tries changes without saving them.
    pub(super) fn probe(&self, call: &ApiCall<'_>, user: &WebUser, now: &Document) -> ApiResult {
        require(user, Permission::Admin)?;
        let EditedText { text, effects } = self.changed(call, user, now)?;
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

    /// `POST /api/restore`.
    pub(super) fn restore(&self, call: &ApiCall<'_>) -> ApiResult {
        let report = self.propose(call, Permission::Admin, &|_, now| {
            if now.revision != call.body.base {
                return Err(ApiError::new(409, "cluster.yaml has changed meanwhile: look again"));
            }
            Ok(changes::with_access_of(&self.body_of(call.body.revision, now)?, &now.body)?)
        })?;
        Ok(HttpResponse::json(200, json::of(&report)))
    }

    /// `POST /api/invite`.
    pub(super) fn invite(&self, call: &ApiCall<'_>) -> ApiResult {
        let role = names::role(call.body.role.as_deref().unwrap_or("voter"));
        let wrong = || ApiError::new(422, "the role must be voter, witness or observer").at("role");
        let token = Token::new(&self.pages.driver.committed().config, &[], identity::random()?);
        let invite = Invite {
            id: token.invite.to_string(),
            role: role.ok_or_else(wrong)?,
            until: clock::wall_seconds(INVITE_TTL),
            secret: kept(token.cluster, token.invite, &token.secret),
            name: None,
            address: None,
            is_manual: false,
        };
        self.propose(call, Permission::Admin, &|_, now| {
            let pending = &ClusterDocument::of(now).pending;
            let mut edits: Vec<YamlEdit> =
                pending.removals("", &clock::wall_seconds(Duration::ZERO));
            edits.push(invite.addition());
            Ok(yaml_edit::write(&now.body, &edits)?)
        })?;
        let report = json!({"token": token.spell(), "until": invite.until});
        Ok(HttpResponse::json(200, report.to_string()))
    }

    /// The text of `now` with the changes of `call`.
    fn changed(
        &self,
        call: &ApiCall<'_>,
        user: &WebUser,
        now: &Document,
    ) -> Result<EditedText, ApiError> {
        let base = self.body_of(call.body.base, now)?;
        let wanted = &call.body.changes;
        // From here on, an answer may depend on the values of the secrets that were changed.
        if user.operator.permission < Permission::Admin
            && !masks::keeps_masks(&changes::merged(wanted, &base, &now.body)?, &now.body)
        {
            require(user, Permission::Admin)?;
        }
        let edited = changes::apply(wanted, &base, &now.body)?;
        let warning = review::new_warning(&now.body, &edited.text, clock::wall_ms());
        warning.map_or(Ok(edited), |warning| Err(ApiError::new(422, &warning)))
    }

    pub(super) fn body_of(&self, revision: u64, now: &Document) -> Result<String, ApiError> {
        if revision == now.revision {
            return Ok(now.body.to_string());
        }
        let found = document_archive::find(&self.pages.state_dir, revision);
        let missing = || format!("this node does not have revision {revision}: reload the page");
        found.map(|it| it.body).ok_or_else(|| ApiError::new(409, &missing()))
    }

    /// Proposes what `change` makes of the newest document. The request's own permission is checked
    /// as for `--host`; `least` keeps lesser operators from learning anything from `change`.
    fn propose(
        &self,
        call: &ApiCall<'_>,
        least: Permission,
        change: &dyn Fn(&WebUser, &Document) -> Result<String, ApiError>,
    ) -> Result<EditReport, ApiError> {
        let mut is_confirmed = false;
        self.commit(&mut |now| {
            let user = self.user_of(call, now)?;
            require(&user, least)?;
            let body = change(&user, now)?;
            if body == *now.body {
                return Ok(Response::Edit(self.unchanged(now.revision)));
            }
            // As with a key, only an administrator sends secrets.
            let is_admin = user.operator.permission == Permission::Admin;
            if is_admin
                && !is_confirmed
                && let Some(what) =
                    first_grant(ClusterDocument::of(now), &body).map_err(ChangeError::from)?
            {
                self.reauthenticate(call, &user, &what)?;
                is_confirmed = true;
            }
            let body = if is_admin { body } else { masks::masked(&body) };
            let request = Request::Edit { revision: now.revision, body };
            let answer = self.operators.ask(&user.operator, call.client, &request)?.pop();
            answer.ok_or(ApiError::new(503, "the outcome is unknown: reload the page"))
        })
    }

    /// The report on an edit that changes nothing in `revision`, which may be out of date.
    fn unchanged(&self, revision: u64) -> EditReport {
        let asked = Stopwatch::start();
        let mut check = CurrencyCheck::new(revision, DECIDED_WITHIN);
        loop {
            let waited = asked.elapsed();
            if let Some(report) = check.outcome(&self.pages.control.status(), waited) {
                return report;
            }
            pause(RETRY_PAUSE);
        }
    }

    /// Repeats `attempt` until its edit is decided, and waits until this node has the result.
    pub(super) fn commit(
        &self,
        attempt: &mut dyn FnMut(&Document) -> Result<Response, ApiError>,
    ) -> Result<EditReport, ApiError> {
        let driver = &self.pages.driver;
        let may_pass = |report: &EditReport| is_moved(report) || report.is_temporary();
        let once = || {
            let response = attempt(&driver.committed())?;
            if let Response::Error(error) = response {
                return Err(error.into());
            }
            let Response::Edit(report) = response else {
                return Err(ApiError::new(503, "the answer does not fit the request"));
            };
            Ok(report)
        };
        let report =
            clock::retry(DECIDED_WITHIN, RETRY_PAUSE, once, |it| it.as_ref().is_ok_and(may_pass))?;
        if report.reason.is_some() {
            let status = if may_pass(&report) { 503 } else { 409 };
            return Err(ApiError::new(status, &report.message));
        }
        let Some(revision) = report.revision else {
            return Err(ApiError::new(503, &report.message));
        };
        let known = || driver.committed().revision;
        clock::retry(KNOWN_WITHIN, RETRY_PAUSE, known, |known| *known < revision);
        Ok(report)
    }
}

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
