//! What a probe collects besides its outcome, and the expectations that several kinds share.

use std::net::SocketAddr;
use std::time::Duration;

use quorate_alerting::observation::{DETAIL_BYTES_MAX, Measurement};
use quorate_protocol::text::shortened;
use quorate_protocol::time::WallTime;

use crate::client::redact::redact;
use crate::client::stream::ConnectionTrace;
use crate::client::trust::ChainEnd;
use crate::client::{ClientError, FailedAttempt, certificate};
use crate::settings::probes::{Probe, ProbeTarget};

/// How much of an answer is quoted.
const QUOTE_BYTES_MAX: usize = 600;
/// How much of a long body counts as a secret; it limits the time for redaction.
const SECRET_BYTES_MAX: usize = 16 << 10;
/// By default a certificate warns only in the last of so many parts of its lifetime. Let's Encrypt
/// advises renewal when a third is left, so the renewal is well overdue then.
const LIFETIME_PARTS: u64 = 6;

/// The transcript and the measurements of one probe.
pub(super) struct Evidence<'a> {
    pub(super) probe: &'a Probe,
    pub(super) measurements: Vec<Measurement>,
    /// The latency, if that is not the time of the whole probe.
    pub(super) round_trip: Option<Duration>,
    /// How long the probe has waited for other probes of this node.
    pub(super) queued: Duration,
    /// The earliest end of an accepted chain, over all redirects.
    pub(super) certificate_expiry: Option<WallTime>,
    /// Lines without secrets: `>` was sent, `<` was received, `*` is a remark.
    pub(super) transcript: Vec<String>,
    /// The end of the transcript, as it was received.
    pub(super) answer: Vec<u8>,
    /// What is wrong with a target that works.
    pub(super) warnings: Vec<String>,
    /// Why `answer` is not the whole answer, if it is not.
    pub(super) unread: Option<ClientError>,
    /// Whether the probe fails because of what it has found out about the target.
    pub(super) is_refuted: bool,
    /// Whether the target has sent a status, a certificate or a reply (M27).
    pub(super) has_answer: bool,
    /// The addresses of which one has answered last.
    pub(super) servers: Vec<SocketAddr>,
    /// Whether the target has refused the credentials, or has asked for fewer requests.
    pub(super) is_refused: bool,
    secrets: Vec<String>,
}

impl<'a> Evidence<'a> {
    pub(super) fn new(probe: &'a Probe) -> Self {
        let (measurements, transcript, answer, warnings, secrets) = Default::default();
        Self {
            probe,
            measurements,
            round_trip: None,
            queued: Duration::ZERO,
            certificate_expiry: None,
            is_refuted: false,
            has_answer: false,
            servers: Vec::new(),
            is_refused: false,
            unread: None,
            transcript,
            answer,
            warnings,
            secrets,
        }
    }

    /// Notes a warning. The probe goes on, since a failure takes precedence (M20).
    pub(super) fn warn(&mut self, reason: String) {
        if !self.warnings.contains(&reason) {
            self.warnings.push(reason);
        }
    }

    /// Whether `error` means that no connection or reply came from the target's address (M31).
    pub(super) fn cannot_connect(&self, error: &ClientError) -> bool {
        use FailedAttempt::{Connect, Ping, Query};
        let is_unanswered = if matches!(self.probe.target, ProbeTarget::Udp(_)) {
            self.is_refuted
        } else {
            matches!(error.attempt, Some(Connect | Ping | Query))
        };
        is_unanswered && !self.has_answer && !error.is_local
    }

    /// Keeps `secret` out of all quotations.
    pub(super) fn hide(&mut self, secret: &str) {
        self.secrets.push(shortened(secret.to_owned(), SECRET_BYTES_MAX));
    }

    /// The same for a text in which any word but the first may be the secret, as in `Bearer x`,
    /// `AUTH x` or `token=x`. Shorter words than of four bytes would match everywhere.
    pub(super) fn hide_words(&mut self, text: &str) {
        const WORDS_MAX: usize = 64;
        let words = text.split(|c: char| c.is_whitespace() || "=&;\"".contains(c)).skip(1);
        let short = words.filter(|word| (4..8).contains(&word.len())).take(WORDS_MAX);
        short.chain([text]).for_each(|word| self.hide(word));
    }

    /// The beginning of what the target sent, without secrets. Nothing else may show it.
    pub(super) fn quote(&self, bytes: &[u8]) -> String {
        let text = String::from_utf8_lossy(&bytes[..bytes.len().min(DETAIL_BYTES_MAX)]);
        shortened(redact(text.trim(), &self.secrets), QUOTE_BYTES_MAX)
    }

    pub(super) fn detail(&self) -> String {
        let mut lines = self.transcript.clone();
        lines.extend(self.quote(&self.answer).lines().map(|line| format!("< {line}")));
        lines.join("\n")
    }

    pub(super) fn measure(&mut self, metric: &'static str, value: f64) {
        *self.value(metric, None) = value;
    }

    /// Adds to the time of a phase, which is summed over redirects.
    pub(super) fn phase(&mut self, metric: &'static str, phase: &str, span: Duration) {
        *self.value(metric, Some(("phase", phase))) += span.as_secs_f64();
    }

    /// The value of a series. Prometheus refuses one that appears twice.
    pub(super) fn value(
        &mut self,
        metric: &'static str,
        label: Option<(&'static str, &str)>,
    ) -> &mut f64 {
        let label = label.map(|(name, value)| (name, value.to_owned()));
        let all = &mut self.measurements;
        let index = all.iter().take_while(|it| it.metric != metric || it.label != label).count();
        if index == all.len() {
            all.push(Measurement { metric, label, value: 0.0 });
        }
        &mut all[index].value
    }

    pub(super) fn address(&mut self, address: SocketAddr, lookup: Duration) {
        self.servers = vec![address];
        self.measure("probe_dns_lookup_time_seconds", lookup.as_secs_f64());
        self.measure("probe_ip_protocol", if address.is_ipv4() { 4.0 } else { 6.0 });
    }

    pub(super) fn connection(&mut self, trace: &ConnectionTrace) {
        self.has_answer |= trace.fingerprint.is_some();
        if let Some(address) = trace.address {
            self.address(address, trace.resolve);
            self.transcript.push(format!("* connected to {address}"));
        }
        if let Some(earliest) = trace.expiries.iter().min() {
            self.measure("probe_ssl_earliest_cert_expiry", *earliest as f64);
        }
        if let Some(end) = &trace.chain_end {
            self.measure("probe_ssl_last_chain_expiry_timestamp_seconds", end.expiry as f64);
            let expiry = WallTime(end.expiry.saturating_mul(1000));
            self.certificate_expiry = Some(self.certificate_expiry.unwrap_or(expiry).min(expiry));
        }
        match (trace.version, &trace.fingerprint) {
            (Some(it), _) => *self.value("probe_tls_version_info", Some(("version", it))) = 1.0,
            (None, Some(hash)) => self.transcript.push(format!("* certificate SHA256:{hash}")),
            (None, None) => {}
        }
    }

    /// Applies `expires_in` to the accepted chain. Other certificates that the server sends do not
    /// count. `other_host` is the server, if a redirect has led away from that of the check.
    pub(super) fn check_expiry(
        &mut self,
        trace: &ConnectionTrace,
        other_host: Option<&str>,
        now: WallTime,
    ) -> Result<(), ClientError> {
        let Some(least) = self.probe.expires_in else { return Ok(()) };
        if trace.version.is_none() {
            return Ok(());
        }
        let unreadable = || {
            ClientError::limit("quorate cannot read the certificate's dates", "use a `tcp` check")
        };
        let ChainEnd { expiry, member, lifetime_s } =
            trace.chain_end.as_ref().ok_or_else(unreadable)?;
        let member = match other_host {
            Some(host) => format!("{member} of {}", self.quote(host.as_bytes())),
            None => member.clone(),
        };
        let least_s = match self.probe.has_default_expiry {
            true => least.as_secs().min(lifetime_s / LIFETIME_PARTS),
            false => least.as_secs(),
        };
        let date = certificate::date(*expiry);
        self.warn(match expiry.checked_sub(now.0 / 1000) {
            Some(left_s) if left_s >= least_s => return Ok(()),
            Some(..172_800) => format!("{member} expires soon, at {date}"),
            Some(left_s) => {
                format!("{member} expires in {} days, at {date}", left_s / 86_400)
            }
            None => return Err(ClientError::remote(format!("{member} expired at {date}"))),
        });
        Ok(())
    }
}
