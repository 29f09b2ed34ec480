//! The web interface, which runs on its own listener and requires operators to sign in. It forwards
//! their requests to the code that also serves remote command-line clients (`--host`). All
//! presentation is done by scripts in the browser.
//!
//! ```text
//! browser ─► event_loop, TLS ─► guards ─► static_files, /public, /beat     without a login
//!                               peer,  ─► login ─► pages of the HTTP port  /api/status, …
//!                               host,     cookie ► control::operators      /api/request
//!                               origin    CSRF   ► edits                   /api/edit, …
//! ```
//!
//! This crate also serves the status page on the read-only HTTP port, and the public page
//! (`public`) on both ports. The scripts and styles are in `assets`. The crate depends on `monitor`
//! and the crates below it. Start reading at `WebRouter::route` in this file.

mod extension;
mod listener;
mod certificate;
mod url_check;
mod guards;
pub mod session;
pub mod throttle;
pub mod password;
mod login;
pub(crate) mod grants;
mod edits;
mod form_edits;
mod revisions;
mod declarations;
mod static_files;
mod public;
pub mod commands;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use quorate_monitor::daemon::control::MonitorRequest;
use quorate_node::control::operators::OperatorService;
use quorate_node::extension::HttpClient;
use quorate_node::http::HttpRouter;
use quorate_node::http::event_loop::Handler;
use quorate_settings::yaml_edit::changes::{PathChange, PathStep};
use quorate_system::failure::Failure;
use quorate_wire::codec::quoted;
use quorate_wire::control::{ErrorReport, Request, Response};
use quorate_wire::http::{API_PREFIX, HttpRequest, HttpResponse, Method};
use quorate_wire::json;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::extension::WebInterface;
use crate::form_edits::ShownConflicts;
use crate::listener::ListenerPlan;
use crate::login::{SignIn, WebUser};

/// The default Content Security Policy, for responses that do not set their own.
const POLICY: &str = "Content-Security-Policy: default-src 'none'; script-src 'self'; \
    style-src 'self'; img-src 'self' data:; connect-src 'self'; manifest-src 'self'; \
    form-action 'self'; base-uri 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'\r\n";
/// Headers that prevent other sites from framing a page or accessing its window.
const ISOLATION: &str = "X-Frame-Options: DENY\r\nCross-Origin-Opener-Policy: same-origin\r\n";
/// The reports of the read-only HTTP port that signed-in operators can also fetch below `/api`.
const REPORTS: [&str; 7] =
    ["status", "cluster", "history", "config", "checks", "incidents", "uptime"];

/// Answers the requests to the web listener.
struct WebRouter {
    web: Arc<WebInterface>,
    /// The router of the read-only HTTP port, whose reports are reused here.
    pages: HttpRouter,
    /// The settings with which the listener was opened.
    plan: ListenerPlan,
    /// Authorizes and executes the control requests of operators.
    operators: OperatorService,
    sign_in: Arc<SignIn>,
}

/// A request below `/api/`.
struct ApiCall<'a> {
    request: &'a HttpRequest<'a>,
    /// The address of the client, even if a reverse proxy has forwarded the request.
    client: IpAddr,
    body: ApiBody,
}

/// The JSON body of a POST request. It combines the fields of all endpoints except `/api/request`,
/// and each endpoint uses only some of them.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ApiBody {
    /// The operator's name, for signing in.
    name: String,
    /// The password with which to sign in, or the new password to set.
    password: String,
    /// The operator's current password. It is required to change the password, and for an edit that
    /// grants access.
    current: String,
    /// The secret of a one-time link for setting a password.
    token: String,
    /// Whether the session should survive a restart of the browser.
    remember: bool,
    /// The revision of cluster.yaml on which the browser has based its edit.
    base: u64,
    /// The revision of cluster.yaml to fetch or restore.
    revision: u64,
    /// The number of revisions that `/api/revisions` lists.
    count: usize,
    /// Whether `/api/restore` only tells what it would do.
    preview: bool,
    /// The requested changes to cluster.yaml.
    changes: Vec<PathChange>,
    /// The conflicts that the operator has seen, and wants to overwrite.
    shown: Option<ShownConflicts>,
    /// The sentences about further effects of the edit to which the operator has agreed.
    accepted: Vec<String>,
    /// The check that `/api/probe` should run, or whose schedule `zone` applies to.
    check: Option<String>,
    /// The browser's time zone, for a newly entered schedule that may lack one.
    zone: Option<String>,
    /// The contact to which `/api/probe` should send a test message.
    contact: Option<String>,
    /// The role of the node that `/api/invite` invites.
    role: Option<String>,
}

type ApiResult = Result<HttpResponse, ApiError>;

/// A failed request, which is answered with an HTTP status and a JSON body.
struct ApiError {
    status: u16,
    reason: String,
    hint: Option<String>,
    /// The path of the field that caused the error. It is empty if the error is not about one
    /// field.
    path: Vec<PathStep>,
    retry_after_s: Option<u64>,
    /// Further fields of the JSON body.
    details: Box<Value>,
}

impl Handler for WebRouter {
    /// Answers requests for the public page directly on the event loop, so that visitors do not
    /// occupy the threads that serve operators.
    fn answer_at_once(&self, request: &HttpRequest<'_>, source: IpAddr) -> Option<HttpResponse> {
        let routes = self.pages.exposing(request)?;
        // Do not answer a client that is not permitted. Returning `None` passes its request on to
        // the regular handler, `answer`, which rejects it.
        if self.client(request, source).is_err() {
            return None;
        }
        routes.exposed_at_once(request).map(secured)
    }

    fn answer(&self, request: &HttpRequest<'_>, source: IpAddr, body: &[u8]) -> HttpResponse {
        secured(self.route(request, source, body).unwrap_or_else(ApiError::answer))
    }
}

/// Adds the security headers to a response.
fn secured(mut answer: HttpResponse) -> HttpResponse {
    if !answer.lines.contains("Content-Security-Policy") {
        answer.lines += POLICY;
    }
    answer.lines += ISOLATION;
    answer
}

impl WebRouter {
    fn new(
        web: &Arc<WebInterface>,
        pages: HttpRouter,
        plan: ListenerPlan,
        sign_in: Arc<SignIn>,
    ) -> Self {
        Self {
            web: Arc::clone(web),
            operators: OperatorService::new(Arc::clone(&pages.control)),
            pages,
            plan,
            sign_in,
        }
    }

    /// Checks a request, authenticates the operator if the path requires it, and dispatches to the
    /// handler.
    fn route(&self, request: &HttpRequest<'_>, source: IpAddr, body: &[u8]) -> ApiResult {
        let client = self.client(request, source)?;
        // The public pages and the `/beat` endpoint, which receives heartbeats, need no login. They
        // may be exposed to the internet.
        if let Some(routes) = self.pages.exposing(request) {
            // On this listener, a heartbeat must always carry its token. The handler would waive
            // the token for a local client, so pass `None` as the source address.
            return Ok(routes.exposed(request, None, body));
        }

        self.check_host(request)?;
        let Some(path) = request.path.strip_prefix(API_PREFIX) else {
            return static_files::web_file(&request.path).ok_or_else(ApiError::not_found);
        };

        self.check_origin(request)?;
        let is_post = request.method == Method::Post;
        // The body of `/api/request` has its own format, which `control_request` parses below.
        let fields = if is_post && path != "request" {
            // Report only the position of a syntax error, because the parser's message may quote a
            // password.
            serde_json::from_slice(body).map_err(|error| {
                let place = error.column();
                ApiError::new(400, &format!("invalid JSON or unknown field before column {place}"))
            })?
        } else {
            ApiBody::default()
        };
        let call = &ApiCall { request, client, body: fields };

        // These two endpoints start a session. All others require an authenticated operator.
        match (is_post, path) {
            (true, "login") => return self.login(call),
            (true, "setup") => return self.setup(call),
            _ => {}
        }

        let document = self.pages.driver.committed();
        let user = self.user_of(call, &document)?;
        match (is_post, path) {
            (false, "session") => self.renew(call, user, &document),
            (false, "document") => revisions::newest(&document),
            (true, "revision") => self.revision(call, &document),
            (true, "revisions") => self.revisions(call, &document),
            (false, "keys") => Ok(HttpResponse::json(200, declarations::of_cluster())),
            (false, _) if REPORTS.contains(&path) || path.starts_with("checks/") => {
                let mut inner = request.clone();
                inner.path = format!("/{path}").into();
                Ok(self.pages.page_or_404(&inner, HttpClient::logged_in(client)))
            }
            (true, "password") => self.change_password(call, &user),
            (true, "logout") => self.logout(&user, &document),
            (true, "request") => self.forward(call, &user, &control_request(body)?),
            (true, "edit") => self.edit(call),
            (true, "probe") => self.probe(call, &user, &document),
            (true, "restore") => self.restore(call, &user, &document),
            (true, "invite") => self.invite(call),
            _ => Err(ApiError::not_found()),
        }
    }

    /// Executes a control request as `user`, and combines its responses into one JSON body:
    ///
    /// - The `Part`s of a monitoring report are concatenated.
    /// - A stream of events becomes an array.
    /// - Any other response is returned by itself, and `Taken` (accepted, no result) becomes `{}`.
    fn forward(&self, call: &ApiCall<'_>, user: &WebUser, request: &Request) -> ApiResult {
        let mut parts = String::new();
        let mut reports = Vec::new();

        for response in self.operators.ask(&user.operator, call.client, request)? {
            if let Response::Error(error) = response {
                return Err(error.into());
            } else if let Response::Part { json } = response {
                parts += &json;
            } else if matches!(response, Response::EndOfEvents | Response::EndOfHistory(_)) {
                return Ok(HttpResponse::json(200, format!("[{}]", reports.join(","))));
            } else if !matches!(response, Response::Taken) {
                reports.push(json::of(&response));
            }
        }

        let report = reports.pop().unwrap_or(parts);
        Ok(HttpResponse::json(200, if report.is_empty() { "{}" } else { report.as_str() }))
    }
}

/// Parses the body of `POST /api/request`.
///
/// Rejects a request that contains the text of a cluster.yaml. In such a text, placeholders stand
/// for the secrets, and only `/api/edit` and `/api/probe` check that those placeholders are not
/// misused.
fn control_request(body: &[u8]) -> Result<Request, ApiError> {
    let invalid = |error| ApiError::new(400, &format!("invalid request: {}", quoted(&error)));
    let request = serde_json::from_slice(body).map_err(invalid)?;

    let has_document = if let Request::Monitor { request } = &request {
        let request = MonitorRequest::deserialize(request).map_err(invalid)?;
        matches!(request, MonitorRequest::Probe(_, Some(_)) | MonitorRequest::SendUnsaved(..))
    } else {
        matches!(request, Request::Edit { .. })
    };
    if has_document {
        return Err(ApiError::new(400, "send changes to /api/edit or /api/probe"));
    }

    if matches!(request, Request::Events { follow: true }) {
        return Err(ApiError::new(400, "events cannot be followed here: ask again"));
    }

    Ok(request)
}

impl ApiError {
    /// Creates an error with an HTTP status. Status 503 asks the client to retry after one second.
    fn new(status: u16, reason: &str) -> Self {
        let retry_after_s = (status == 503).then_some(1);
        Self {
            status,
            reason: reason.to_owned(),
            hint: None,
            path: Vec::new(),
            retry_after_s,
            details: Box::new(json!({})),
        }
    }

    fn not_found() -> Self {
        Self::new(404, "not found")
    }

    /// Attaches the name of the request field that caused this error.
    fn at(self, field: &str) -> Self {
        Self { path: vec![PathStep::Name(field.to_owned())], ..self }
    }

    fn answer(self) -> HttpResponse {
        let mut report = *self.details;
        report["ok"] = false.into();
        report["reason"] = self.reason.into();
        report["hint"] = self.hint.into();
        report["path"] = if self.path.is_empty() { Value::Null } else { json!(self.path) };

        let lines =
            self.retry_after_s.map(|it| format!("Retry-After: {it}\r\n")).unwrap_or_default();
        HttpResponse { lines, ..HttpResponse::json(self.status, report.to_string()) }
    }
}

impl From<ErrorReport> for ApiError {
    fn from(ErrorReport { message, retry, denied }: ErrorReport) -> Self {
        let status = if denied {
            403
        } else if retry {
            503
        } else {
            409
        };
        Self::new(status, &message)
    }
}

impl From<io::Error> for ApiError {
    fn from(error: io::Error) -> Self {
        Self::new(503, &error.to_string())
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        Self::new(503, &failure.message)
    }
}

#[cfg(test)]
extern crate self as quorate_web;
#[cfg(test)]
mod tests;
