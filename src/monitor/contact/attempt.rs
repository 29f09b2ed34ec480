//! One attempt to deliver: reveals secrets and keeps them out of failures, makes HTTP requests
//! under the lease, and classifies their outcome (N2, N3).

use std::cell::RefCell;
use std::time::Duration;

use base64ct::{Base64, Encoding};
use quorate_alerting::message::{SendFailure, SendFailureKind};
use quorate_alerting::mutant::{MonitorRule, keeps};
use quorate_config::settings::host_port::HostPort;
use quorate_config::settings::masks;
use quorate_probe::client::http::{self, HttpRequest, HttpResponse};
use quorate_probe::client::proxy::Proxy;
use quorate_probe::client::redact::redact;
use quorate_probe::client::{Client, ClientError};
use quorate_probe::settings::secret::Secret;
use quorate_probe::settings::transport::Transport;
use quorate_probe::settings::url::Url;
use quorate_protocol::text::{REASON_BYTES_MAX, one_line};
use quorate_system::clock;
use quorate_system::poll::Deadline;

use super::routes::ContactRoute;
use super::{SendContext, SendPurpose};
use crate::settings::request::{HttpReceiver, ProviderRequest, RequestHead};

/// A shorter path is no credential.
const PATH_BYTES_MIN: usize = 6;
/// How much of a reason is searched for secrets; the rest is dropped.
const EXCERPT_BYTES_MAX: usize = 2048;

pub(super) struct Attempt<'a> {
    pub(super) context: &'a SendContext<'a>,
    transport: &'a Transport,
    timeout: Duration,
    /// What no failure may quote.
    revealed: RefCell<Vec<String>>,
    /// The routes that it would take, if it only collects them.
    routes: Option<RefCell<Vec<ContactRoute>>>,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(
        context: &'a SendContext<'a>,
        transport: &'a Transport,
        timeout: Duration,
    ) -> Self {
        Self { context, transport, timeout, revealed: RefCell::default(), routes: None }
    }

    /// Makes it end wherever it would connect or start a program.
    pub(super) fn only_routes(self) -> Self {
        Self { routes: Some(RefCell::default()), ..self }
    }

    pub(super) fn collects_routes(&self) -> bool {
        self.routes.is_some()
    }

    /// Adds the route to a server, and reads the files that a connection would need.
    pub(super) fn add_route(&self, host: &str, port: u16) -> Result<(), SendFailure> {
        self.transport.ca.iter().try_for_each(|ca| self.reveal(ca).map(drop))?;
        let proxy = Proxy::of(self.client()?.0, &[]).map_err(|it| self.interrupted(&it))?;
        if let Some(routes) = &self.routes {
            let server = HostPort { host: host.to_owned(), port };
            routes.borrow_mut().push(ContactRoute { server, proxy: proxy.map(|it| it.address()) });
        }
        Ok(())
    }

    pub(super) fn into_routes(self) -> Vec<ContactRoute> {
        self.routes.unwrap_or_default().into_inner()
    }

    /// Keeps the secrets of the contact's entry out of failures, too (N16).
    pub(super) fn hiding(self, secrets: &[Secret]) -> Self {
        secrets.iter().filter_map(Secret::inline).for_each(|secret| self.hide(secret));
        self
    }

    pub(super) fn failure(&self, kind: SendFailureKind, reason: &str) -> SendFailure {
        let excerpt = one_line(reason, EXCERPT_BYTES_MAX);
        let reason = one_line(&redact(&excerpt, &self.revealed.borrow()), REASON_BYTES_MAX);
        SendFailure { kind, reason, retry_after_ms: None, is_unread: false }
    }

    /// The failure for a connection that broke before the message was complete.
    pub(super) fn interrupted(&self, error: &ClientError) -> SendFailure {
        let temporary = || SendFailure {
            is_unread: true,
            ..self.failure(SendFailureKind::Temporary, &error.message)
        };
        self.check_lease().err().unwrap_or_else(temporary)
    }

    pub(super) fn is_probe(&self) -> bool {
        self.context.purpose == SendPurpose::Probe
    }

    pub(super) fn check_lease(&self) -> Result<(), SendFailure> {
        match (self.context.may_send)() {
            true => Ok(()),
            false => Err(self.failure(SendFailureKind::LeaseEnded, "the lease has ended")),
        }
    }

    /// A client with the deadline for reaching the server, and the deadline for all the rest. Both
    /// start now.
    pub(super) fn client(&self) -> Result<(Client<'a>, Deadline), SendFailure> {
        self.check_lease()?;
        let reach = self.context.reach_within.map_or(self.timeout, |it| it.min(self.timeout));
        let client = Client {
            context: self.context.probes,
            transport: self.transport,
            deadline: Deadline::after(reach),
            guard: Some(self.context.may_send),
        };
        Ok((client, Deadline::after(self.timeout)))
    }

    /// The value of `secret`. A missing file is a temporary failure: another voter may have it.
    pub(super) fn reveal(&self, secret: &Secret) -> Result<String, SendFailure> {
        let value = self.context.probes.reveal(secret);
        let value = value.map_err(|why| self.failure(SendFailureKind::Temporary, &why))?;
        // The host of a URL is no secret, and failures have to name it.
        match Url::parse(&value) {
            Ok(url) if url.path.len() < PATH_BYTES_MIN => {}
            Ok(url) => self.hide(&url.path),
            Err(_) => self.hide(&value),
        }
        masks::in_words(std::slice::from_ref(&value)).iter().for_each(|part| self.hide(part));
        Ok(value)
    }

    /// `credentials` in Base64, which is as secret as they are.
    pub(super) fn encoded(&self, credentials: &str) -> String {
        let encoded = Base64::encode_string(credentials.as_bytes());
        self.hide(&encoded);
        encoded
    }

    fn hide(&self, secret: &str) {
        let mut revealed = self.revealed.borrow_mut();
        if !revealed.iter().any(|known| known == secret) {
            revealed.push(secret.to_owned());
        }
    }

    /// Begins a request to `receiver`.
    pub(super) fn request(&self, receiver: &HttpReceiver) -> Result<RequestHead, SendFailure> {
        self.request_at(receiver, &self.reveal(&receiver.url)?)
    }

    /// The same, where its `url` is revealed already.
    pub(super) fn request_at(
        &self,
        receiver: &HttpReceiver,
        url: &str,
    ) -> Result<RequestHead, SendFailure> {
        let url = Url::parse(url).map_err(|why| {
            self.failure(SendFailureKind::Temporary, &format!("{:?}: {why}", receiver.url))
        })?;
        let head = RequestHead { url, headers: Vec::new(), retry_min_ms: None };
        let authorization = match (&receiver.token, &receiver.login) {
            (Some(token), _) => format!("Bearer {}", self.reveal(token)?),
            (None, Some(login)) => {
                let pair = format!("{}:{}", login.user, self.reveal(&login.password)?);
                format!("Basic {}", self.encoded(&pair))
            }
            (None, None) => return Ok(head),
        };
        Ok(head.with("Authorization", &authorization))
    }

    /// Sends a request, as JSON unless it has another type, and returns the body of a 2xx response
    /// that has its confirmation. A redirect is a failure: following it would hand credentials to
    /// another server.
    pub(super) fn send(&self, request: ProviderRequest) -> Result<String, SendFailure> {
        let ProviderRequest { method, head, body, confirmation } = request;
        let head =
            if body.is_empty() { head } else { head.with("Content-Type", "application/json") };
        let RequestHead { url, headers, retry_min_ms } = &head;
        let request = HttpRequest { method, url, headers, body: body.as_bytes() };
        if self.collects_routes() {
            return self.add_route(&url.host, url.port).map(|()| String::new());
        }
        let (client, end) = self.client()?;
        if self.is_probe() {
            let reached = http::reach(client, &request);
            return reached.map(|()| String::new()).map_err(|it| self.interrupted(&it));
        }
        let response = http::send(client, &request, end).map_err(|it| match it.was_sent {
            true => SendFailure {
                retry_after_ms: *retry_min_ms,
                ..self.failure(SendFailureKind::Unanswered, &it.message)
            },
            false => self.interrupted(&it),
        })?;
        let text = String::from_utf8_lossy(&response.body);
        let quote = if text.trim_start().starts_with('<') { "" } else { text.trim() };
        let (kind, remark, quote) = match response.status {
            200..300 if confirmation.is_in(&text) || !keeps(MonitorRule::ConfirmedAnswer) => {
                return Ok(text.into_owned());
            }
            200..300 if response.body_error.is_some() => {
                (SendFailureKind::Unanswered, ", but the rest of its answer is missing", "")
            }
            200..300 if quote.is_empty() => {
                (SendFailureKind::Rejected, ", but did not confirm the message; check the URL", "")
            }
            200..300 => (SendFailureKind::Rejected, ", but did not confirm the message", quote),
            300..400 => (SendFailureKind::Rejected, ": a redirect; configure the final URL", ""),
            // A gateway has passed the request on, and got no answer (RFC 9110, 15.6.5). 524 is
            // Cloudflare's code for that. Any other 5xx may also follow a delivery, which is why a
            // key covers the content (N14).
            504 | 524 => (SendFailureKind::Unanswered, "", quote),
            408 | 425 | 429 | 500.. => (SendFailureKind::Temporary, "", quote),
            _ => (SendFailureKind::Rejected, "", quote),
        };
        let mut reason = format!("{} answered with status {}{remark}", url.host, response.status);
        if !quote.is_empty() {
            reason += &format!(": {quote}");
        }
        let least_ms = if kind == SendFailureKind::Rejected { None } else { *retry_min_ms };
        let retry_after_ms = retry_after_ms(&response, &text).max(least_ms);
        let is_unread = response.status == 429;
        Err(SendFailure { retry_after_ms, is_unread, ..self.failure(kind, &reason) })
    }
}

/// The pause that a response asks for. The header has seconds or a date (RFC 9110, 10.2.3). In the
/// body, Telegram and Discord have `retry_after` in seconds, and Matrix has `retry_after_ms`.
fn retry_after_ms(response: &HttpResponse, body: &str) -> Option<u64> {
    let header = response.header("retry-after").and_then(|value| {
        rounded_up(value).or_else(|| {
            let theirs = response.header("date").and_then(clock::parse_http_date);
            let now = theirs.unwrap_or_else(|| clock::read().wall_ns / 1_000_000_000);
            Some(clock::parse_http_date(value)?.saturating_sub(now))
        })
    });
    let field = |name| rounded_up(body.split_once(name)?.1.trim_start().strip_prefix(':')?);
    let seconds = header.or_else(|| field("\"retry_after\""));
    seconds.map(|seconds| seconds.saturating_mul(1000)).or_else(|| field("\"retry_after_ms\""))
}

/// The decimal number at the start of `text`, rounded up.
fn rounded_up(text: &str) -> Option<u64> {
    let number = text.trim_start().split(|c: char| !c.is_ascii_digit() && c != '.').next()?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    Some(whole.parse::<u64>().ok()?.saturating_add(fraction.contains(|c| c != '0').into()))
}
