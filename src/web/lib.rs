//! The web interface: a listener of its own, on which operators sign in. It forwards their requests
//! to the code that serves `--host`, and leaves presentation to the page's script.
//!
//! ```text
//! browser ─► event_loop, TLS ─► guards ─► static_files, /public, /beat     without a login
//!                               peer,  ─► login ─► pages of the HTTP port  /api/status, …
//!                               host,     cookie ► control::operators      /api/request
//!                               origin    CSRF   ► edits                   /api/edit, …
//! ```
//!
//! It also serves the status page on the read-only port, and the public page (`public`) on both.
//! `assets` has the scripts and styles. It uses `monitor` and the crates below it. Begin reading at
//! `WebRouter::route` in this file.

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
mod declarations;
mod static_files;
mod public;
pub mod commands;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use quorate_config::settings::yaml_edit::changes::{PathChange, PathStep};
use quorate_config::wire::codec::quoted;
use quorate_config::wire::control::{ErrorReport, Request, Response};
use quorate_config::wire::http::{API_PREFIX, HttpRequest, HttpResponse, Method};
use quorate_config::wire::json;
use quorate_monitor::daemon::control::MonitorRequest;
use quorate_node::control::operators::OperatorService;
use quorate_node::http::HttpRouter;
use quorate_node::http::event_loop::Handler;
use quorate_system::failure::Failure;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::extension::WebInterface;
use crate::listener::ListenerPlan;
use crate::login::{SignIn, WebUser};

/// The content security policy of an answer that has none of its own.
const POLICY: &str = "Content-Security-Policy: default-src 'none'; script-src 'self'; \
    style-src 'self'; img-src 'self' data:; connect-src 'self'; manifest-src 'self'; \
    form-action 'self'; base-uri 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'\r\n";
const ISOLATION: &str = "X-Frame-Options: DENY\r\nCross-Origin-Opener-Policy: same-origin\r\n";
/// The reports of the HTTP port, which operators get below `/api`.
const REPORTS: [&str; 7] =
    ["status", "cluster", "history", "config", "checks", "incidents", "uptime"];

/// Answers the requests to the web listener.
struct WebRouter {
    web: Arc<WebInterface>,
    pages: HttpRouter,
    plan: ListenerPlan,
    operators: OperatorService,
    sign_in: Arc<SignIn>,
}

/// A request below `/api/`.
struct ApiCall<'a> {
    request: &'a HttpRequest<'a>,
    client: IpAddr,
    body: ApiBody,
}

/// The fields of all bodies but that of `/api/request`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ApiBody {
    name: String,
    password: String,
    /// The present password, for a new one or for an edit that grants access.
    current: String,
    token: String,
    remember: bool,
    base: u64,
    revision: u64,
    changes: Vec<PathChange>,
    check: Option<String>,
    contact: Option<String>,
    role: Option<String>,
}

type ApiResult = Result<HttpResponse, ApiError>;

struct ApiError {
    status: u16,
    reason: String,
    hint: Option<String>,
    /// The field that is at fault; empty if there is none.
    path: Vec<PathStep>,
    retry_after_s: Option<u64>,
}

impl Handler for WebRouter {
    /// Visitors of the public page take no thread from operators.
    fn answer_at_once(&self, request: &HttpRequest<'_>, source: IpAddr) -> Option<HttpResponse> {
        let routes = self.pages.exposing(request)?;
        if self.client(request, source).is_err() {
            return None;
        }
        routes.exposed_at_once(request).map(secured)
    }

    fn answer(&self, request: &HttpRequest<'_>, source: IpAddr, body: &[u8]) -> HttpResponse {
        secured(self.route(request, source, body).unwrap_or_else(ApiError::answer))
    }
}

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

    fn route(&self, request: &HttpRequest<'_>, source: IpAddr, body: &[u8]) -> ApiResult {
        let client = self.client(request, source)?;
        if let Some(routes) = self.pages.exposing(request) {
            // No client counts as local here: a beat needs its token.
            return Ok(routes.exposed(request, None, body));
        }
        self.check_host(request)?;
        let Some(path) = request.path.strip_prefix(API_PREFIX) else {
            return static_files::web_file(&request.path).ok_or_else(ApiError::not_found);
        };
        self.check_origin(request)?;
        let is_post = request.method == Method::Post;
        let fields = if is_post && path != "request" {
            // The parser's message may quote a password.
            serde_json::from_slice(body).map_err(|error| {
                let place = error.column();
                ApiError::new(400, &format!("invalid JSON or unknown field before column {place}"))
            })?
        } else {
            ApiBody::default()
        };
        let call = &ApiCall { request, client, body: fields };
        match (is_post, path) {
            (true, "login") => return self.login(call),
            (true, "setup") => return self.setup(call),
            _ => {}
        }
        let document = self.pages.driver.committed();
        let user = self.user_of(call, &document)?;
        match (is_post, path) {
            (false, "session") => self.renew(call, user, &document),
            (false, "document") => edits::document(document.revision, &document.body),
            (true, "revision") => {
                edits::document(call.body.revision, &self.body_of(call.body.revision, &document)?)
            }
            (false, "keys") => Ok(HttpResponse::json(200, declarations::of_cluster())),
            (false, _) if REPORTS.contains(&path) || path.starts_with("checks/") => {
                let mut inner = request.clone();
                inner.path = format!("/{path}").into();
                Ok(self.pages.page_or_404(&inner, client))
            }
            (true, "password") => self.change_password(call, &user),
            (true, "logout") => self.logout(&user, &document),
            (true, "request") => self.forward(call, &user, &control_request(body)?),
            (true, "edit") => self.edit(call),
            (true, "probe") => self.probe(call, &user, &document),
            (true, "restore") => self.restore(call),
            (true, "invite") => self.invite(call),
            _ => Err(ApiError::not_found()),
        }
    }

    /// Carries out a control request, and joins its answers into one JSON text.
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

/// A request with a document has a path of its own, on which its masks are checked.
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
    fn new(status: u16, reason: &str) -> Self {
        let retry_after_s = (status == 503).then_some(1);
        Self { status, reason: reason.to_owned(), hint: None, path: Vec::new(), retry_after_s }
    }

    fn not_found() -> Self {
        Self::new(404, "not found")
    }

    /// The same, about that field of the body.
    fn at(self, field: &str) -> Self {
        Self { path: vec![PathStep::Name(field.to_owned())], ..self }
    }

    fn answer(self) -> HttpResponse {
        let step = |step: PathStep| match step {
            PathStep::Name(name) => Value::from(name),
            PathStep::Index(index) => Value::from(index),
        };
        let path =
            (!self.path.is_empty()).then(|| self.path.into_iter().map(step).collect::<Value>());
        let report = json!({"ok": false, "reason": self.reason, "hint": self.hint, "path": path});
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
