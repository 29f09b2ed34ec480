//! One attempt to deliver a message. An `Attempt` reads secrets and keeps them out of error
//! messages. It sends HTTP requests only while the master's lease holds, and classifies their
//! outcome (N2, N3).
//!
//! Two kinds of attempt send nothing. A *dry run* only collects the servers that it would connect
//! to. A *probe* connects to the server, and then stops.
//!
//! "The lease holds" means that the caller's `SendContext::may_send` returns true. For a voter that
//! sends on behalf of the master, that tests its permit. For the alert about a lost quorum, it
//! tests that there is still no master.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::cell::RefCell;
use std::time::Duration;

use base64ct::{Base64, Encoding};
use quorate_alerting::message::{SendFailure, SendFailureKind};
use quorate_alerting::mutant::{MonitorRule, keeps};
use quorate_probe::client::http::{self, HttpRequest, HttpResponse};
use quorate_probe::client::proxy::Proxy;
use quorate_probe::client::{Client, ClientError};
use quorate_probe::settings::secret::Secret;
use quorate_probe::settings::transport::Transport;
use quorate_probe::settings::url::Url;
use quorate_protocol::text::{REASON_BYTES_MAX, one_line};
use quorate_settings::host_port::HostPort;
use quorate_settings::masks;
use quorate_settings::redact::redact;
use quorate_system::clock;
use quorate_system::poll::Deadline;

use super::routes::ContactRoute;
use super::{SendContext, SendPurpose};
use crate::settings::request::{HttpReceiver, ProviderRequest, RequestHead};

/// If a secret is a URL, its path is hidden from error messages only if it has at least this many
/// bytes. A shorter path is not treated as a credential.
const PATH_BYTES_MIN: usize = 6;
/// How many bytes of an error message are kept and searched for secrets. The rest of the message is
/// dropped.
const EXCERPT_BYTES_MAX: usize = 2048;

/// A request that did not deliver its message.
pub(super) struct FailedRequest {
    pub(super) failure: SendFailure,
    /// The body of the response, or empty if there was none. It may contain secrets.
    pub(super) answer: String,
}

impl From<SendFailure> for FailedRequest {
    fn from(failure: SendFailure) -> Self {
        Self { failure, answer: String::new() }
    }
}

pub(super) struct Attempt<'a> {
    pub(super) context: &'a SendContext<'a>,
    transport: &'a Transport,
    timeout: Duration,
    /// The values of the secrets that this attempt knows so far. They are removed from every error
    /// message.
    revealed: RefCell<Vec<String>>,
    /// `Some` in a dry run, which collects the servers that the attempt would connect to and sends
    /// nothing.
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

    /// Turns the attempt into a dry run, which stops wherever it would connect or start a program.
    pub(super) fn only_routes(self) -> Self {
        Self { routes: Some(RefCell::default()), ..self }
    }

    pub(super) fn collects_routes(&self) -> bool {
        self.routes.is_some()
    }

    /// Records the route to a server in a dry run. Also reads the files that a real connection
    /// would need, so that a missing file is detected.
    pub(super) fn add_route(&self, host: &str, port: u16) -> Result<(), SendFailure> {
        if let Some(ca) = &self.transport.ca {
            self.reveal(ca)?;
        }
        let (client, _) = self.client()?;
        let proxy = Proxy::of(client, &[]).map_err(|it| self.interrupted(&it))?;

        if let Some(routes) = &self.routes {
            let server = HostPort { host: host.to_owned(), port };
            routes.borrow_mut().push(ContactRoute { server, proxy: proxy.map(|it| it.address()) });
        }
        Ok(())
    }

    pub(super) fn into_routes(self) -> Vec<ContactRoute> {
        self.routes.unwrap_or_default().into_inner()
    }

    /// Makes the attempt hide the contact's `secrets` from its error messages (N16). This handles
    /// only secrets that are written inline in cluster.yaml. A secret from a file is hidden later,
    /// when it is read.
    pub(super) fn with_hidden_secrets(self, secrets: &[Secret]) -> Self {
        secrets.iter().filter_map(Secret::inline).for_each(|secret| self.hide(secret));
        self
    }

    /// Creates a failure whose reason is a single line without any secrets.
    pub(super) fn failure(&self, kind: SendFailureKind, reason: &str) -> SendFailure {
        let excerpt = one_line(reason, EXCERPT_BYTES_MAX);
        let reason = one_line(&redact(&excerpt, &self.revealed.borrow()), REASON_BYTES_MAX);
        SendFailure { kind, reason, retry_after_ms: None, is_unread: false }
    }

    /// Returns the failure for a connection that broke before the whole message was sent. If the
    /// master's lease has ended in the meantime, returns a failure that says so instead.
    pub(super) fn interrupted(&self, error: &ClientError) -> SendFailure {
        if let Err(lease_ended) = self.check_lease() {
            return lease_ended;
        }
        SendFailure { is_unread: true, ..self.failure(SendFailureKind::Temporary, &error.message) }
    }

    pub(super) fn is_probe(&self) -> bool {
        self.context.purpose == SendPurpose::Probe
    }

    /// Fails if the master's lease has expired. This node must not send anything after that.
    pub(super) fn check_lease(&self) -> Result<(), SendFailure> {
        match (self.context.may_send)() {
            true => Ok(()),
            false => Err(self.failure(SendFailureKind::LeaseEnded, "the lease has ended")),
        }
    }

    /// Returns a network client, and the deadline for the whole exchange with the server. The
    /// client has a deadline of its own for reaching the server. Both deadlines are counted from
    /// this call.
    pub(super) fn client(&self) -> Result<(Client<'a>, Deadline), SendFailure> {
        self.check_lease()?;
        let reach_timeout =
            self.context.reach_within.map_or(self.timeout, |it| it.min(self.timeout));
        let client =
            Client::new(self.context.probes, self.transport, Deadline::after(reach_timeout));
        let client = Client { guard: Some(self.context.may_send), ..client };
        Ok((client, Deadline::after(self.timeout)))
    }

    /// Returns the value of `secret`, and hides it from later error messages. If the secret's file
    /// is missing on this node, the failure is temporary: another voter may have the file and can
    /// send the message.
    pub(super) fn reveal(&self, secret: &Secret) -> Result<String, SendFailure> {
        let value = self.context.probes.reveal(secret);
        let value = value.map_err(|why| self.failure(SendFailureKind::Temporary, &why))?;

        // If the secret is a URL, hide only its path, because error messages have to name the host.
        // A very short path, such as `/`, is not a credential and stays visible.
        match Url::parse(&value) {
            Ok(url) if url.path.len() < PATH_BYTES_MIN => {}
            Ok(url) => self.hide(&url.path),
            Err(_) => self.hide(&value),
        }
        // Also hide the secret parts of the value on their own, such as the password in a URL,
        // because an error message may quote just such a part.
        masks::in_words(std::slice::from_ref(&value)).iter().for_each(|part| self.hide(part));

        Ok(value)
    }

    /// Returns `credentials` in Base64, and hides the encoded form from error messages as well.
    pub(super) fn encode_credentials(&self, credentials: &str) -> String {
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

    /// Returns the URL and the authorization header for a request to `receiver`.
    pub(super) fn request(&self, receiver: &HttpReceiver) -> Result<RequestHead, SendFailure> {
        self.request_at(receiver, &self.reveal(&receiver.url)?)
    }

    /// Like `request`, but takes the receiver's `url` as plain text. This is for callers that have
    /// already read that secret.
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
                format!("Basic {}", self.encode_credentials(&pair))
            }
            (None, None) => return Ok(head),
        };
        Ok(head.with("Authorization", &authorization))
    }

    /// Sends `request`, and returns the response body if the status is 2xx and the body contains
    /// the expected confirmation. The content type defaults to JSON.
    ///
    /// A redirect is a failure, because following it would pass the credentials to another server.
    pub(super) fn send(&self, request: ProviderRequest) -> Result<String, SendFailure> {
        self.exchange(request).map_err(|failed| failed.failure)
    }

    /// Like `send`, but also returns the body of a response that refuses the request.
    pub(super) fn exchange(&self, request: ProviderRequest) -> Result<String, FailedRequest> {
        let ProviderRequest { method, head, body, confirmation } = request;
        let head =
            if body.is_empty() { head } else { head.with("Content-Type", "application/json") };
        let RequestHead { url, headers, retry_min_ms } = &head;
        let request = HttpRequest { method, url, headers, body: body.as_bytes() };

        if self.collects_routes() {
            self.add_route(&url.host, url.port)?;
            return Ok(String::new());
        }
        let (client, deadline) = self.client()?;

        if self.is_probe() {
            http::reach(client, &request).map_err(|it| self.interrupted(&it))?;
            return Ok(String::new());
        }

        // If the request was sent completely but no response arrived, the message may have been
        // delivered. That case is reported as `Unanswered`.
        let response =
            http::send(client, &request, deadline).map_err(|error| match error.was_sent {
                true => SendFailure {
                    retry_after_ms: *retry_min_ms,
                    ..self.failure(SendFailureKind::Unanswered, &error.message)
                },
                false => self.interrupted(&error),
            })?;

        let text = String::from_utf8_lossy(&response.body);
        let is_2xx = (200..300).contains(&response.status);
        if is_2xx && (confirmation.is_in(&text) || !keeps(MonitorRule::ConfirmedAnswer)) {
            return Ok(text.into_owned());
        }
        let failure = self.failure_of(&head, &response, &text);
        Err(FailedRequest { failure, answer: text.into_owned() })
    }

    /// Turns an HTTP `response` that does not confirm the delivery into a `SendFailure` of the
    /// right kind. `text` is the response body. `head` has the URL and the retry settings of the
    /// request.
    fn failure_of(&self, head: &RequestHead, response: &HttpResponse, text: &str) -> SendFailure {
        let RequestHead { url, retry_min_ms, .. } = head;

        // The error message quotes the response body, unless that is an HTML or XML page.
        let quote = if text.trim_start().starts_with('<') { "" } else { text.trim() };
        let (kind, remark, quote) = match response.status {
            200..300 if response.body_error.is_some() => {
                (SendFailureKind::Unanswered, ", but the rest of its answer is missing", "")
            }
            200..300 if quote.is_empty() => {
                (SendFailureKind::Rejected, ", but did not confirm the message; check the URL", "")
            }
            200..300 => (SendFailureKind::Rejected, ", but did not confirm the message", quote),
            300..400 => (SendFailureKind::Rejected, ": a redirect; configure the final URL", ""),
            // 504 means that a gateway forwarded the request and got no response (RFC 9110,
            // 15.6.5), so the message may have been delivered. 524 is Cloudflare's code for the
            // same condition.
            //
            // The other 5xx statuses count as `Temporary`, although the provider may have stored
            // the message then too. Retrying is safe: the provider drops a duplicate by its id, and
            // a retry with additional notices gets a new id (N14).
            504 | 524 => (SendFailureKind::Unanswered, "", quote),
            // Request Timeout, Too Early, Too Many Requests, and server errors.
            408 | 425 | 429 | 500.. => (SendFailureKind::Temporary, "", quote),
            _ => (SendFailureKind::Rejected, "", quote),
        };

        let mut reason = format!("{} answered with status {}{remark}", url.host, response.status);
        if !quote.is_empty() {
            reason += &format!(": {quote}");
        }

        // Before a retry, wait as long as the response asks, and at least for the provider's
        // minimum retry delay. That minimum does not apply if the message was rejected.
        let minimum_ms = if kind == SendFailureKind::Rejected { None } else { *retry_min_ms };
        let retry_after_ms = retry_after_ms(response, text).max(minimum_ms);
        // Status 429 (Too Many Requests) guarantees that the server has not processed the message.
        // Record that in `is_unread`.
        let is_unread = response.status == 429;
        SendFailure { retry_after_ms, is_unread, ..self.failure(kind, &reason) }
    }
}

/// Returns the delay that `response` requests before a retry. The `Retry-After` header holds
/// seconds or a date (RFC 9110, 10.2.3). In the body, Telegram and Discord use `retry_after` in
/// seconds, and Matrix uses `retry_after_ms`.
fn retry_after_ms(response: &HttpResponse, body: &str) -> Option<u64> {
    let seconds = retry_after_header_s(response).or_else(|| json_number(body, "\"retry_after\""));
    match seconds {
        Some(seconds) => Some(seconds.saturating_mul(1000)),
        None => json_number(body, "\"retry_after_ms\""),
    }
}

/// Returns the delay in the `Retry-After` header of `response`, in seconds.
fn retry_after_header_s(response: &HttpResponse) -> Option<u64> {
    let value = response.header("retry-after")?;
    if let Some(seconds) = rounded_up(value) {
        return Some(seconds);
    }

    // The value is a date, so subtract the current time. Take that from the server's `Date` header
    // if possible, because the server's clock may differ from this node's.
    let server_time = response.header("date").and_then(clock::parse_http_date);
    let now = server_time.unwrap_or_else(|| clock::read().wall_ns / 1_000_000_000);
    Some(clock::parse_http_date(value)?.saturating_sub(now))
}

/// Returns the number that follows `quoted_key` at any depth of the JSON `body`, rounded up.
fn json_number(body: &str, quoted_key: &str) -> Option<u64> {
    let (_, after_key) = body.split_once(quoted_key)?;
    rounded_up(after_key.trim_start().strip_prefix(':')?)
}

/// Parses the decimal number at the start of `text`, and rounds it up.
fn rounded_up(text: &str) -> Option<u64> {
    let number = text.trim_start().split(|c: char| !c.is_ascii_digit() && c != '.').next()?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let has_fraction = fraction.contains(|c| c != '0');
    Some(whole.parse::<u64>().ok()?.saturating_add(u64::from(has_fraction)))
}
