//! Authentication for the web interface: identifying the operator behind a request, signing in and
//! out, one-time links, and password changes.
//!
//! An operator is identified either by a signed session cookie, or by a header that a trusted
//! reverse proxy sets. Signing in also sets a long-lived device cookie, which gives that browser
//! its own rate limit for later sign-ins.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use log::Level;
use quorate_protocol::durable::Document;
use quorate_settings::cluster::{ClusterDocument, hash};
use quorate_settings::operators::Operator;
use quorate_settings::password::{HashScheme, PasswordHash};
use quorate_settings::yaml_edit;
use quorate_setup::identity;
use quorate_system::clock::{self, pause};
use quorate_system::logger::repeated;
use quorate_system::thread::{lock, spawn};
use quorate_wire::attachment;
use quorate_wire::codec::quoted;
use quorate_wire::http::{HttpResponse, Method};
use quorate_wire::web::{SIGN_OUT_RECORD, SessionName, SignOuts};
use serde_json::json;

use super::extension::{WebInterface, WebRequest};
use super::guards::CSRF_HEADER;
use super::password::upgrade::{self, RunningUpkeep};
use super::password::{self, SALT_BYTES, strength};
use super::session::{CookieKind, WebSession};
use super::throttle::{Guesser, LoginThrottle};
use super::{ApiCall, ApiError, ApiResult, WebRouter};

/// The pause between attempts to have the master record a sign-out.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The authentication state that this node keeps in memory.
#[derive(Default)]
pub(super) struct SignIn {
    throttle: LoginThrottle,
    /// The sessions that were signed out on this node, but whose sign-out the master has not yet
    /// recorded.
    unrecorded: Mutex<Vec<SessionName>>,
    /// The background tasks that are currently maintaining password hashes.
    pub(super) upkeep: RunningUpkeep,
}

/// An authenticated operator.
pub(super) struct WebUser {
    pub(super) operator: Operator,
    /// The operator's session, or `None` if the reverse proxy has authenticated the operator.
    session: Option<WebSession>,
}

impl WebUser {
    /// Returns the CSRF token that this user's POST requests must carry.
    ///
    /// A user who was authenticated by the reverse proxy has no session here, and gets a constant
    /// token. For such a user, only the origin checks protect against CSRF.
    fn csrf_token(&self) -> String {
        self.session.as_ref().map_or_else(|| "proxy".to_owned(), WebSession::csrf_token)
    }

    /// Returns the session, or an error if the reverse proxy manages this user's sign-in.
    fn own_session(&self) -> Result<&WebSession, ApiError> {
        let refusal = || ApiError::new(409, "the proxy has signed you in: do this there");
        self.session.as_ref().ok_or_else(refusal)
    }
}

impl WebRouter {
    /// Authenticates `call` against the operators in `document`. For a POST, also checks the CSRF
    /// token.
    pub(super) fn user_of(
        &self,
        call: &ApiCall<'_>,
        document: &Document,
    ) -> Result<WebUser, ApiError> {
        // A reverse proxy may name the operator in a header that node.yaml specifies. If no such
        // header is configured or sent, or if it is empty, use the session cookie.
        let header = self.plan.listener.operator_header.as_deref().unwrap_or_default();
        let user = match call.request.headers(header).collect::<Vec<_>>()[..] {
            [] | [""] => self.signed_in(call, document)?,
            [name] => {
                let operator = named_operator(document, name).ok_or_else(|| {
                    let reason = format!(
                        "the proxy has named the operator `{}`, whom cluster.yaml does not list",
                        quoted(&name)
                    );
                    ApiError::new(403, &reason)
                })?;
                WebUser { operator, session: None }
            }
            _ => return Err(ApiError::new(403, "the proxy has named more than one operator")),
        };

        // Compare hashes of the tokens, so that the time of the comparison reveals nothing about
        // the expected token.
        let token = call.request.header(CSRF_HEADER).unwrap_or_default();
        if call.request.method == Method::Post && hash(token) != hash(&user.csrf_token()) {
            return Err(ApiError::new(
                403,
                "the CSRF token is of another session: reload the page",
            ));
        }

        Ok(user)
    }

    /// Authenticates `call` by its session cookie, and rejects a session that was signed out.
    fn signed_in(&self, call: &ApiCall<'_>, document: &Document) -> Result<WebUser, ApiError> {
        let refusal = || ApiError::new(401, "sign in first");
        // A device cookie only identifies a browser, and grants no access. Reject it even if it is
        // sent under the name of the session cookie.
        let session = self.cookie(call, document, CookieKind::Brief);
        let session = session.filter(|it| it.kind != CookieKind::Device).ok_or_else(refusal)?;

        // Reject the session if it was signed out. A sign-out starts in the local list
        // `unrecorded`, and moves to the replicated `record` once the master has stored it. Reading
        // the two in that same order ensures that a sign-out which is just moving is seen in at
        // least one.
        let is_unrecorded = lock(&self.sign_in.unrecorded).contains(&session.name());
        let record: Option<SignOuts> =
            attachment::named(&self.pages.driver.committed(), SIGN_OUT_RECORD)
                .map_err(|why| ApiError::new(503, &format!("cannot read the sign-outs: {why}")))?;
        if is_unrecorded || record.is_some_and(|all| all.has(&session.name())) {
            return Err(refusal());
        }

        let operator = named_operator(document, &session.operator).ok_or_else(refusal)?;
        Ok(WebUser { operator, session: Some(session) })
    }

    /// Returns the content of the request's cookie for `kind`, if the cookie is valid. The kinds
    /// `Brief` and `Remembered` share one cookie name, so asking for one of them may return the
    /// other.
    fn cookie(
        &self,
        call: &ApiCall<'_>,
        document: &Document,
        kind: CookieKind,
    ) -> Option<WebSession> {
        let name = kind.name(&document.config) + "=";
        let mut cookies = call.request.headers("cookie").flat_map(|it| it.split(';'));
        let value = cookies.find_map(|it| it.trim().strip_prefix(name.as_str()))?;

        // A cookie's signature covers the operator's password hash. If that hash was recently
        // upgraded to Argon2id, the signature may still cover the former hash, so try both.
        let password_of = |name: &str| named_operator(document, name)?.password;
        let now_ms = self.now_ms();
        let former_of =
            |name: &str| upgrade::former_hash(document, &named_operator(document, name)?, now_ms);
        WebSession::verified(value, &document.config, &password_of, now_ms)
            .or_else(|| WebSession::verified(value, &document.config, &former_of, now_ms))
    }

    /// Handles `GET /api/session`: renews the session, and signs the session and device cookies
    /// again with the current password hash. With `?renew=false`, it only describes the session.
    pub(super) fn renew(
        &self,
        call: &ApiCall<'_>,
        mut user: WebUser,
        document: &Document,
    ) -> ApiResult {
        if call.request.query == "renew=false" {
            return Ok(self.describe_session(&user, document));
        }

        if let Some(session) = &mut user.session {
            session.renewed_ms = self.now_ms();
        }
        self.prune_former_hashes(document);

        let device = self.cookie(call, document, CookieKind::Device).filter(|cookie| {
            cookie.kind == CookieKind::Device && cookie.operator == user.operator.name.as_str()
        });
        self.session_answer(&user, device.as_ref(), document)
    }

    /// Handles `POST /api/login`: checks the name and password, and starts a session.
    pub(super) fn login(&self, call: &ApiCall<'_>) -> ApiResult {
        let document = self.pages.driver.committed();
        let operator = named_operator(&document, call.body.name.trim());

        // A device cookie shows that this browser has signed in as this operator before. Such a
        // browser has its own rate limit. All other clients are rate-limited by IP address.
        let device = self.cookie(call, &document, CookieKind::Device);
        let device = device.filter(|it| it.operator == call.body.name.trim());
        let client = device.as_ref().map_or(Guesser::at(call.client), |it| Guesser::Known(it.id));

        let stored = operator.as_ref().and_then(|it| it.password.as_ref());
        let is_right = self.verify(client, call.client, stored, &call.body.password)?;
        let operator = match operator {
            Some(operator) if is_right => operator,
            Some(_) | None => return Err(ApiError::new(401, "wrong name or password")),
        };

        self.upgrade_hash(&operator, &call.body.password);
        self.begin(call, operator, chosen_kind(call), &document)
    }

    /// Handles `POST /api/setup`: sets a password through a one-time link.
    ///
    /// The link has 256 random bits and cannot be guessed, so it is not throttled. It therefore
    /// works even for an operator whose address is currently throttled.
    pub(super) fn setup(&self, call: &ApiCall<'_>) -> ApiResult {
        let token = &call.body.token;
        let owner = |document: &Document| {
            // A token has the form `NAME~RANDOM`.
            let (name, _) = token.split_once('~').unwrap_or_default();
            let now = clock::wall_text_of_seconds(self.now_ms());
            let operator = named_operator(document, name);
            operator.filter(|it| it.accepts_link(token, &now)).ok_or_else(|| self.refuse_link(call))
        };

        self.set_password(call, chosen_kind(call), &owner)
    }

    /// Logs that a one-time link was not accepted, and returns the error for the client.
    fn refuse_link(&self, call: &ApiCall<'_>) -> ApiError {
        repeated(Level::Warn, format!("web: refused a link from {}", call.client));

        if !self.web.monitor.knows_latest_document() {
            let reason = "this node does not know this link, but has no master and may be \
                          behind: try again later, or at the address of another node";
            return ApiError::new(503, reason);
        }

        let reason = "this link was used already, was replaced, or has expired: `quorate \
                      operator password NAME` on a node prints a new one";
        ApiError::new(401, reason)
    }

    /// Handles `POST /api/password`: checks the current password, and sets a new one. The new
    /// session is remembered if the old one was.
    pub(super) fn change_password(&self, call: &ApiCall<'_>, user: &WebUser) -> ApiResult {
        self.check_current(call, user)?;
        let kind = user.own_session()?.kind;
        self.set_password(call, kind, &|document| Ok(self.user_of(call, document)?.operator))
    }

    /// Requires the operator to enter the password again before the sensitive `action`. This is
    /// skipped if the reverse proxy has authenticated the operator, because the proxy decides when
    /// to ask again.
    pub(super) fn reauthenticate(
        &self,
        call: &ApiCall<'_>,
        user: &WebUser,
        action: &str,
    ) -> Result<(), ApiError> {
        if user.session.is_none() {
            return Ok(());
        }
        if call.body.current.is_empty() {
            let reason = format!("enter your password again to {action}");
            return Err(ApiError::new(403, &reason).at("current"));
        }
        self.check_current(call, user)
    }

    /// Checks the operator's current password in the body of `call`. Failed attempts are throttled
    /// per session, regardless of the client's address.
    fn check_current(&self, call: &ApiCall<'_>, user: &WebUser) -> Result<(), ApiError> {
        let client = Guesser::Known(user.own_session()?.id);
        let stored = user.operator.password.as_ref();
        if self.verify(client, call.client, stored, &call.body.current)? {
            return Ok(());
        }
        Err(ApiError::new(422, "the current password is wrong").at("current"))
    }

    /// Handles `POST /api/logout`. The session ends on this node immediately, and on the other
    /// nodes once the master has replicated the sign-out.
    pub(super) fn logout(&self, user: &WebUser, document: &Document) -> ApiResult {
        let session = user.own_session()?.name();
        let web = &self.web;
        log::info!("web: operator {} signs out", user.operator.name);
        lock(&self.sign_in.unrecorded).push(session.clone());

        let mut answer = HttpResponse::json(200, "{}");
        if let Err(why) = self.sign_in.record(web, &session) {
            // Keep trying in the background until a master has recorded the sign-out.
            let sign_in = Arc::clone(&self.sign_in);
            let web = Arc::clone(web);
            let retry = move || {
                while sign_in.record(&web, &session).is_err() {
                    pause(RETRY_PAUSE);
                }
            };
            spawn("sign-out", retry)?;
            let reason = format!("signed out on this node; the others follow later: {why}");
            answer = ApiError::new(503, &reason).answer();
        }

        // The empty value deletes the session cookie in the browser.
        answer.lines += &CookieKind::Brief.header(&document.config, "");
        Ok(answer)
    }

    /// Returns whether `password` matches `stored`. The attempt is throttled for `client`, and a
    /// failure is logged with `address`.
    fn verify(
        &self,
        client: Guesser,
        address: IpAddr,
        stored: Option<&PasswordHash>,
        password: &str,
    ) -> Result<bool, ApiError> {
        let document = self.pages.driver.committed();

        // The throttle calls `verify` when it is this client's turn. It needs only a boolean, so
        // the full result, which may be an error, is kept in `verdict`.
        let mut verdict = Ok(false);
        let mut verify = || {
            verdict = password::verify(stored, password, &ClusterDocument::of(&document).operators);
            matches!(verdict, Ok(true))
        };
        self.sign_in.throttle.attempt(client, &mut verify).map_err(throttled)?;

        let is_right = verdict?;
        if !is_right {
            // The name is not logged, because the user may have typed a password into the name
            // field.
            log::warn!("web: wrong name or password from {address}");
        }
        Ok(is_right)
    }

    /// Stores the new password from `call` in cluster.yaml, and starts a session.
    ///
    /// `owner` returns the operator whose password is set, or fails if the request is not
    /// authorized. It is called again whenever the edit is retried on a newer revision.
    fn set_password(
        &self,
        call: &ApiCall<'_>,
        kind: CookieKind,
        owner: &dyn Fn(&Document) -> Result<Operator, ApiError>,
    ) -> ApiResult {
        let document = self.pages.driver.committed();
        let name = owner(&document)?.name;
        let names = [name.as_str(), &document.config.name];
        if let Some(why) = strength::weakness(&call.body.password, &names) {
            return Err(ApiError::new(422, &why).at("password"));
        }

        let salt: [u8; SALT_BYTES] = identity::random()?;
        let password = Some(self.sign_in.hashed(&call.body.password, &salt)?);

        // Store the password, and remove the operator's one-time link. `commit` runs the closure
        // again if the edit has to be retried, so afterwards `changed` holds the operator's entry
        // from the attempt that succeeded.
        let mut changed = None;
        self.commit(&mut |document| {
            let password = password.clone();
            let old = owner(document)?;
            let new = changed.insert(Operator { password, link: None, link_until: None, ..old });
            let body = yaml_edit::write(&document.body, &new.login_edits())?;
            Ok(self.pages.control.edit_as(&new.name, document.revision, &body))
        })?;

        let operator = changed.expect("an edit was committed");
        log::info!("web: operator {} has set a password from {}", operator.name, call.client);
        self.begin(call, operator, kind, &self.pages.driver.committed())
    }

    /// Starts a session for `operator`. The session always gets a new random id.
    fn begin(
        &self,
        call: &ApiCall<'_>,
        operator: Operator,
        kind: CookieKind,
        document: &Document,
    ) -> ApiResult {
        log::info!("web: operator {} signs in from {}", operator.name, call.client);

        let id = random_id()?;
        let now_ms = self.now_ms();
        let name = operator.name.to_string();
        let session = WebSession { operator: name, id, began_ms: now_ms, renewed_ms: now_ms, kind };
        let device = WebSession { id: random_id()?, kind: CookieKind::Device, ..session.clone() };

        self.session_answer(&WebUser { operator, session: Some(session) }, Some(&device), document)
    }

    /// Builds the response that describes the user's session.
    fn describe_session(&self, user: &WebUser, document: &Document) -> HttpResponse {
        let WebUser { operator, session } = user;
        let report = json!({
            "operator": operator.name.as_str(),
            "permission": operator.permission.word(),
            "csrf": user.csrf_token(),
            "node": self.pages.driver.name().as_str(),
            "cluster": &*document.config.name,
            "proxy": session.is_none(),
            "self_signed": self.plan.listener.certificate.is_none() && self.plan.listener.proxy.is_empty(),
        });
        HttpResponse::json(200, report.to_string())
    }

    /// Like `describe_session`, and sets the session and device cookies.
    fn session_answer(
        &self,
        user: &WebUser,
        device: Option<&WebSession>,
        document: &Document,
    ) -> ApiResult {
        let WebUser { operator, session } = user;
        let config = &document.config;
        let driver = &self.pages.driver;
        let mut answer = self.describe_session(user, document);

        let keys =
            driver.network().ok_or(ApiError::new(503, "this node is starting"))?.present_keys();
        // Signing a cookie needs the operator's password hash, so an operator without a password
        // gets no cookies.
        if let Some(password) = &operator.password {
            for cookie in session.iter().chain(device) {
                answer.lines +=
                    &cookie.kind.header(config, &cookie.signed(&keys, config, password));
            }
        }

        Ok(answer)
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.web.monitor.now().wall.0
    }
}

impl SignIn {
    /// Hashes the password of an authenticated operator. The work goes through the throttle, so
    /// that only one hash is computed at a time.
    pub(super) fn hashed(&self, password: &str, salt: &[u8]) -> Result<PasswordHash, ApiError> {
        // `compute` hashes the password. It always returns true, because the throttle would count
        // false as a failed sign-in.
        let mut outcome = None;
        let mut compute = || {
            outcome = Some(password::hashed(HashScheme::ARGON2ID, password, salt));
            true
        };

        // The throttle is used here only so that one hash is computed at a time. To avoid its rate
        // limit, pass a random client id, which has no failed attempts.
        self.throttle.attempt(Guesser::Known(random_id()?), &mut compute).map_err(throttled)?;
        Ok(outcome.expect("the throttle has run it")?)
    }

    /// Asks the master to record the sign-out of `session`. On success, removes the session from
    /// `unrecorded`.
    fn record(&self, web: &WebInterface, session: &SessionName) -> Result<(), String> {
        web.record(&WebRequest::SignOut(session.clone()))?;
        lock(&self.unrecorded).retain(|other| other != session);
        Ok(())
    }
}

/// Returns the kind of session that the user has chosen in the form.
fn chosen_kind(call: &ApiCall<'_>) -> CookieKind {
    if call.body.remember { CookieKind::Remembered } else { CookieKind::Brief }
}

fn random_id() -> Result<u128, ApiError> {
    Ok(u128::from_le_bytes(identity::random()?))
}

/// Returns the error that asks a throttled client to retry after `wait`, rounded up to whole
/// seconds.
fn throttled(wait: Duration) -> ApiError {
    let seconds = wait.as_secs() + 1;
    let reason = format!("too many attempts: try again in {seconds} s");
    ApiError { retry_after_s: Some(seconds), ..ApiError::new(429, &reason) }
}

/// Returns the operator called `name` in `document`.
pub(crate) fn named_operator(document: &Document, name: &str) -> Option<Operator> {
    ClusterDocument::of(document).operators.iter().find(|it| it.name.as_str() == name).cloned()
}
