//! Who a request comes from, and how that begins and ends: sign-in, one-time links, changes of the
//! password and sign-out.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use log::Level;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::cluster::hash;
use quorate_config::settings::operators::Operator;
use quorate_config::settings::password::{HashScheme, PasswordHash};
use quorate_config::settings::yaml_edit;
use quorate_config::wire::attachment;
use quorate_config::wire::codec::quoted;
use quorate_config::wire::http::{HttpResponse, Method};
use quorate_config::wire::web::{SIGN_OUT_RECORD, SessionName, SignOuts};
use quorate_node::events::logger::repeated;
use quorate_node::setup::identity;
use quorate_protocol::durable::Document;
use quorate_system::clock::{self, pause};
use quorate_system::thread::{lock, spawn};
use serde_json::json;

use super::extension::{WebInterface, WebRequest};
use super::guards::CSRF_HEADER;
use super::password::upgrade::{self, RunningUpkeep};
use super::password::{self, SALT_BYTES, strength};
use super::session::{CookieKind, WebSession};
use super::throttle::{Guesser, LoginThrottle};
use super::{ApiCall, ApiError, ApiResult, WebRouter};

/// The pause between attempts to record a sign-out.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What this node remembers about sign-ins.
#[derive(Default)]
pub(super) struct SignIn {
    throttle: LoginThrottle,
    /// Sessions that were signed out here, and that no master has recorded yet.
    unrecorded: Mutex<Vec<SessionName>>,
    pub(super) upkeep: RunningUpkeep,
}

/// An authenticated operator.
pub(super) struct WebUser {
    pub(super) operator: Operator,
    /// None if the proxy has named the operator.
    session: Option<WebSession>,
}

impl WebUser {
    /// The proxy's session is not known here, so its requests rely on the other guards.
    fn csrf_token(&self) -> String {
        self.session.as_ref().map_or_else(|| "proxy".to_owned(), WebSession::csrf_token)
    }

    fn own_session(&self) -> Result<&WebSession, ApiError> {
        let refusal = || ApiError::new(409, "the proxy has signed you in: do this there");
        self.session.as_ref().ok_or_else(refusal)
    }
}

impl WebRouter {
    /// The operator of `call`, according to `document`.
    pub(super) fn user_of(
        &self,
        call: &ApiCall<'_>,
        document: &Document,
    ) -> Result<WebUser, ApiError> {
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
        // The time that a comparison of hashes takes reveals nothing about the token.
        let token = call.request.header(CSRF_HEADER).unwrap_or_default();
        if call.request.method == Method::Post && hash(token) != hash(&user.csrf_token()) {
            return Err(ApiError::new(
                403,
                "the CSRF token is of another session: reload the page",
            ));
        }
        Ok(user)
    }

    fn signed_in(&self, call: &ApiCall<'_>, document: &Document) -> Result<WebUser, ApiError> {
        let refusal = || ApiError::new(401, "sign in first");
        let session = self.cookie(call, document, CookieKind::Brief);
        let session = session.filter(|it| it.kind != CookieKind::Device).ok_or_else(refusal)?;
        // In this order: a sign-out leaves that list only after this node has committed it.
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

    /// The valid cookie with the name of that kind.
    fn cookie(
        &self,
        call: &ApiCall<'_>,
        document: &Document,
        kind: CookieKind,
    ) -> Option<WebSession> {
        let name = kind.name(&document.config) + "=";
        let mut cookies = call.request.headers("cookie").flat_map(|it| it.split(';'));
        let value = cookies.find_map(|it| it.trim().strip_prefix(name.as_str()))?;
        let password_of = |name: &str| named_operator(document, name)?.password;
        let now_ms = self.now_ms();
        let former_of =
            |name: &str| upgrade::former_hash(document, &named_operator(document, name)?, now_ms);
        WebSession::verified(value, &document.config, &password_of, now_ms)
            .or_else(|| WebSession::verified(value, &document.config, &former_of, now_ms))
    }

    /// `GET /api/session`. Both cookies are signed again, with the present hash.
    pub(super) fn renew(
        &self,
        call: &ApiCall<'_>,
        mut user: WebUser,
        document: &Document,
    ) -> ApiResult {
        user.session.iter_mut().for_each(|session| session.renewed_ms = self.now_ms());
        self.prune_former_hashes(document);
        let device = self.cookie(call, document, CookieKind::Device).filter(|it| {
            it.kind == CookieKind::Device && it.operator == user.operator.name.as_str()
        });
        self.session_answer(&user, device.as_ref(), document)
    }

    /// `POST /api/login`.
    pub(super) fn login(&self, call: &ApiCall<'_>) -> ApiResult {
        let document = self.pages.driver.committed();
        let operator = named_operator(&document, call.body.name.trim());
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
        self.begin(call, operator, &document)
    }

    /// `POST /api/setup`. The link has 256 random bits, so it needs no throttle, and works for an
    /// operator whose address is throttled.
    pub(super) fn setup(&self, call: &ApiCall<'_>) -> ApiResult {
        let token = &call.body.token;
        let owner = |document: &Document| {
            let name = token.split_once('~').unwrap_or_default().0;
            let now = clock::wall_text_of_seconds(self.now_ms());
            let operator = named_operator(document, name);
            operator.filter(|it| it.accepts_link(token, &now)).ok_or_else(|| {
                repeated(Level::Warn, format!("web: refused a link from {}", call.client));
                if !self.web.monitor.knows_latest_document() {
                    let reason = "this node does not know this link, but has no master and may be \
                                  behind: try again later, or at the address of another node";
                    return ApiError::new(503, reason);
                }
                let reason = "this link was used already, was replaced, or has expired: `quorate \
                              operator password NAME` on a node prints a new one";
                ApiError::new(401, reason)
            })
        };
        self.set_password(call, &owner)
    }

    /// `POST /api/password`.
    pub(super) fn change_password(&self, call: &ApiCall<'_>, user: &WebUser) -> ApiResult {
        self.check_current(call, user)?;
        self.set_password(call, &|document| Ok(self.user_of(call, document)?.operator))
    }

    /// Requires the password again, to do `what`. A proxy that names the operator decides by itself
    /// when to ask.
    pub(super) fn reauthenticate(
        &self,
        call: &ApiCall<'_>,
        user: &WebUser,
        what: &str,
    ) -> Result<(), ApiError> {
        if user.session.is_none() {
            return Ok(());
        }
        if call.body.current.is_empty() {
            let reason = format!("enter your password again to {what}");
            return Err(ApiError::new(403, &reason).at("current"));
        }
        self.check_current(call, user)
    }

    /// Failures are charged to the session, from whatever address it is used.
    fn check_current(&self, call: &ApiCall<'_>, user: &WebUser) -> Result<(), ApiError> {
        let client = Guesser::Known(user.own_session()?.id);
        let stored = user.operator.password.as_ref();
        if self.verify(client, call.client, stored, &call.body.current)? {
            return Ok(());
        }
        Err(ApiError::new(422, "the current password is wrong").at("current"))
    }

    /// `POST /api/logout`. Other nodes learn of it from the master.
    pub(super) fn logout(&self, user: &WebUser, document: &Document) -> ApiResult {
        let session = user.own_session()?.name();
        let web = &self.web;
        log::info!("web: operator {} signs out", session.0);
        lock(&self.sign_in.unrecorded).push(session.clone());
        let mut answer = HttpResponse::json(200, "{}");
        if let Err(why) = self.sign_in.record(web, &session) {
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
        answer.lines += &CookieKind::Brief.header(&document.config, "");
        Ok(answer)
    }

    fn verify(
        &self,
        client: Guesser,
        address: IpAddr,
        stored: Option<&PasswordHash>,
        password: &str,
    ) -> Result<bool, ApiError> {
        let document = self.pages.driver.committed();
        let mut verdict = Ok(false);
        let mut verify = || {
            verdict = password::verify(stored, password, &ClusterDocument::of(&document).operators);
            matches!(verdict, Ok(true))
        };
        self.sign_in.throttle.attempt(client, &mut verify).map_err(throttled)?;
        let is_right = verdict?;
        if !is_right {
            // The name is not logged: it may be a password in the wrong field.
            log::warn!("web: wrong name or password from {address}");
        }
        Ok(is_right)
    }

    /// Stores the new password of the operator that `owner` finds in the document that is replaced,
    /// and begins a session.
    fn set_password(
        &self,
        call: &ApiCall<'_>,
        owner: &dyn Fn(&Document) -> Result<Operator, ApiError>,
    ) -> ApiResult {
        let document = self.pages.driver.committed();
        let name = owner(&document)?.name;
        let names = [name.as_str(), &document.config.name];
        if let Some(why) = strength::weakness(&call.body.password, &names) {
            return Err(ApiError::new(422, &why).at("password"));
        }
        let scheme = self.web.common_scheme();
        let salt: [u8; SALT_BYTES] = identity::random()?;
        let password = Some(self.sign_in.hashed(scheme, &call.body.password, &salt)?);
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
        self.begin(call, operator, &self.pages.driver.committed())
    }

    /// Begins a session, always with a new id.
    fn begin(&self, call: &ApiCall<'_>, operator: Operator, document: &Document) -> ApiResult {
        log::info!("web: operator {} signs in from {}", operator.name, call.client);
        let id = random_id()?;
        let now_ms = self.now_ms();
        let kind = if call.body.remember { CookieKind::Remembered } else { CookieKind::Brief };
        let name = operator.name.to_string();
        let session = WebSession { operator: name, id, began_ms: now_ms, renewed_ms: now_ms, kind };
        let device = WebSession { id: random_id()?, kind: CookieKind::Device, ..session.clone() };
        self.session_answer(&WebUser { operator, session: Some(session) }, Some(&device), document)
    }

    fn session_answer(
        &self,
        user: &WebUser,
        device: Option<&WebSession>,
        Document { config, .. }: &Document,
    ) -> ApiResult {
        let WebUser { operator, session } = user;
        let driver = &self.pages.driver;
        let report = json!({
            "operator": operator.name.as_str(),
            "permission": operator.permission.word(),
            "csrf": user.csrf_token(),
            "node": driver.name().as_str(),
            "cluster": &*config.name,
            "proxy": session.is_none(),
            "self_signed": self.plan.listener.certificate.is_none() && self.plan.listener.proxy.is_empty(),
        });
        let mut answer = HttpResponse::json(200, report.to_string());
        let keys =
            driver.network().ok_or(ApiError::new(503, "this node is starting"))?.present_keys();
        for (cookie, password) in session.iter().chain(device).zip(operator.password.iter().cycle())
        {
            answer.lines += &cookie.kind.header(config, &cookie.signed(&keys, config, password));
        }
        Ok(answer)
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.web.monitor.now().wall.0
    }
}

impl SignIn {
    /// Hashes a password of an authenticated operator, in turn with all other hashes.
    pub(super) fn hashed(
        &self,
        scheme: HashScheme,
        password: &str,
        salt: &[u8],
    ) -> Result<PasswordHash, ApiError> {
        let mut outcome = None;
        let mut compute = || {
            outcome = Some(password::hashed(scheme, password, salt));
            true
        };
        self.throttle.attempt(Guesser::Known(random_id()?), &mut compute).map_err(throttled)?;
        Ok(outcome.expect("the throttle has run it")?)
    }

    fn record(&self, web: &WebInterface, session: &SessionName) -> Result<(), String> {
        web.record(&WebRequest::SignOut(session.clone()))?;
        lock(&self.unrecorded).retain(|other| other != session);
        Ok(())
    }
}

fn random_id() -> Result<u128, ApiError> {
    Ok(u128::from_le_bytes(identity::random()?))
}

fn throttled(wait: Duration) -> ApiError {
    let seconds = wait.as_secs() + 1;
    let reason = format!("too many attempts: try again in {seconds} s");
    ApiError { retry_after_s: Some(seconds), ..ApiError::new(429, &reason) }
}

/// The operator of that name in `document`.
pub(crate) fn named_operator(document: &Document, name: &str) -> Option<Operator> {
    ClusterDocument::of(document).operators.iter().find(|it| it.name.as_str() == name).cloned()
}
