//! The data that a probe collects besides its outcome, and the checks that several kinds of probe
//! share.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use quorate_alerting::observation::{DETAIL_BYTES_MAX, Measurement};
use quorate_protocol::text::shortened;
use quorate_protocol::time::WallTime;
use quorate_settings::redact::redact;

use crate::client::stream::ConnectionTrace;
use crate::client::trust::ChainEnd;
use crate::client::{ClientError, FailedAttempt, certificate};
use crate::settings::probes::{Probe, ProbeTarget};

/// The maximum number of bytes of a response that are quoted in a message.
const QUOTE_BYTES_MAX: usize = 600;
/// Only this many bytes of a long secret, such as a request body, are redacted. This limits the
/// time that redaction takes.
const SECRET_BYTES_MAX: usize = 16 << 10;
/// By default, the expiry warning comes in the last 1/`LIFETIME_PARTS` of a certificate's lifetime.
/// Let's Encrypt advises renewal when a third of the lifetime is left. When only a sixth is left,
/// the renewal is well overdue.
const LIFETIME_PARTS: u64 = 6;
const DAY_S: u64 = 86_400;

/// The transcript and the measurements of one probe. The code for each kind of probe fills in the
/// fields, and `kinds::run` turns them into the probe's result.
pub(super) struct Evidence<'a> {
    pub(super) probe: &'a Probe,
    pub(super) measurements: Vec<Measurement>,
    /// The latency that a `ping`, `udp`, `tcp` or `tls` probe has measured itself. If it is `None`,
    /// the duration of the whole probe counts as the latency.
    pub(super) round_trip: Option<Duration>,
    /// How long the probe has waited for the permit to read a large body.
    pub(super) queued: Duration,
    /// The earliest expiry of an accepted certificate chain, across all redirects.
    pub(super) certificate_expiry: Option<WallTime>,
    /// The log of the exchange, without secrets. Lines start with `>` for sent data, `<` for
    /// received data, and `*` for remarks.
    pub(super) transcript: Vec<String>,
    /// The target's response, on which the conditions are evaluated. It is not redacted yet.
    pub(super) answer: Vec<u8>,
    /// The problems that do not make the target count as down, such as a slow response.
    pub(super) warnings: Vec<String>,
    /// The reason why `answer` is incomplete or unreliable, if it is. The `http` and `command`
    /// probes set this. A condition whose result depends on the missing part yields this error, and
    /// does not count as failed.
    pub(super) unread: Option<ClientError>,
    /// Whether the probe has failed because the target did not meet an expectation. Only
    /// `unexpected_response` sets this. The `udp` probe calls that for a missing reply too, so this
    /// does not imply `has_answer`.
    pub(super) is_refuted: bool,
    /// Whether the target has sent a status, a certificate or a reply (M27), or has accepted the
    /// connection of a `tcp` or `tls` probe. `answer` may be empty nevertheless.
    pub(super) has_answer: bool,
    /// Whether the probe has got past the lookup of the target's name (M31). After a redirect, this
    /// refers to the name in the latest request.
    pub(super) is_resolved: bool,
    /// The lowest address of the target's host. It is unknown behind a proxy (M35).
    pub(super) host_address: Option<IpAddr>,
    /// The address that responded most recently. If the probe cannot tell which address responded,
    /// this lists all addresses that it tried.
    pub(super) servers: Vec<SocketAddr>,
    /// Whether the latest HTTP response has refused the credentials (401, 403), or has asked for
    /// fewer requests (429). The check is then not probed more often while it fails. This is
    /// unrelated to `is_refuted`.
    pub(super) is_refused: bool,
    /// The texts that `quote` redacts.
    secrets: Vec<String>,
}

impl<'a> Evidence<'a> {
    pub(super) fn new(probe: &'a Probe) -> Self {
        Self {
            probe,
            measurements: Vec::new(),
            round_trip: None,
            queued: Duration::ZERO,
            certificate_expiry: None,
            is_refuted: false,
            has_answer: false,
            is_resolved: false,
            host_address: None,
            servers: Vec::new(),
            is_refused: false,
            unread: None,
            transcript: Vec::new(),
            answer: Vec::new(),
            warnings: Vec::new(),
            secrets: Vec::new(),
        }
    }

    /// Records a warning. The probe continues, because it may still find a failure, which outranks
    /// the warning (M20).
    pub(super) fn warn(&mut self, reason: String) {
        if !self.warnings.contains(&reason) {
            self.warnings.push(reason);
        }
    }

    /// Returns whether `error` means that the target's address neither accepted a connection nor
    /// replied (M31).
    pub(super) fn cannot_connect(&self, error: &ClientError) -> bool {
        use FailedAttempt::{Connect, Ping, Query};
        // Determine whether the target has failed to answer. Most probes show this in
        // `error.attempt`, which names the failed step. The `udp` probe sets `is_refuted` instead.
        let is_unanswered = if matches!(self.probe.target, ProbeTarget::Udp(_)) {
            self.is_refuted
        } else {
            matches!(error.attempt, Some(Connect | Ping | Query))
        };
        is_unanswered && !self.has_answer && !error.is_local
    }

    /// Registers `secret` for redaction in all quoted text.
    pub(super) fn hide(&mut self, secret: &str) {
        self.secrets.push(shortened(secret.to_owned(), SECRET_BYTES_MAX));
    }

    /// Registers `text` as a secret to be redacted. The real secret may be a single word in it, as
    /// in `Bearer x`, `AUTH x` or `token=x`, so words of four to seven bytes are registered too.
    /// The first word is only a label, and is skipped.
    ///
    /// Shorter words would match everywhere. Longer words need no entry, because redaction masks
    /// any long fragment of `text` anyway.
    pub(super) fn hide_words(&mut self, text: &str) {
        const WORDS_MAX: usize = 64;
        let words = text.split(|c: char| c.is_whitespace() || "=&;\"".contains(c)).skip(1);
        let short = words.filter(|word| (4..8).contains(&word.len())).take(WORDS_MAX);
        short.chain([text]).for_each(|word| self.hide(word));
    }

    /// Returns the beginning of `bytes` with all secrets redacted. Data from the target must pass
    /// through this function before it is shown.
    pub(super) fn quote(&self, bytes: &[u8]) -> String {
        let text = String::from_utf8_lossy(&bytes[..bytes.len().min(DETAIL_BYTES_MAX)]);
        let redacted = redact(text.trim(), &self.secrets);
        #[cfg(test)]
        let redacted = crate::mutant::redacted(text.trim(), redacted);
        shortened(redacted, QUOTE_BYTES_MAX)
    }

    /// Returns the transcript, followed by the redacted beginning of the response.
    pub(super) fn detail(&self) -> String {
        let mut lines = self.transcript.clone();
        lines.extend(self.quote(&self.answer).lines().map(|line| format!("< {line}")));
        lines.join("\n")
    }

    /// Sets the value of a metric that has no label.
    pub(super) fn measure(&mut self, metric: &'static str, value: f64) {
        *self.value(metric, None) = value;
    }

    /// Adds `span` to the duration of `phase`. The durations are summed over redirects.
    pub(super) fn phase(&mut self, metric: &'static str, phase: &str, span: Duration) {
        *self.value(metric, Some(("phase", phase))) += span.as_secs_f64();
    }

    /// Returns the value of the time series with this metric and label, and creates the series if
    /// necessary. Each series must exist only once, because Prometheus rejects duplicates.
    pub(super) fn value(
        &mut self,
        metric: &'static str,
        label: Option<(&'static str, &str)>,
    ) -> &mut f64 {
        let label = label.map(|(name, value)| (name, value.to_owned()));
        let all = &mut self.measurements;
        let existing = all.iter().position(|it| it.metric == metric && it.label == label);
        let index = existing.unwrap_or(all.len());
        if existing.is_none() {
            all.push(Measurement { metric, label, value: 0.0 });
        }
        &mut all[index].value
    }

    /// Records the address that has responded, and the duration of the name lookup.
    pub(super) fn address(&mut self, address: SocketAddr, lookup: Duration) {
        self.servers = vec![address];
        self.is_resolved = true;
        self.measure("probe_dns_lookup_time_seconds", lookup.as_secs_f64());
        self.measure("probe_ip_protocol", if address.is_ipv4() { 4.0 } else { 6.0 });
    }

    /// Records the address and the TLS details of a connection.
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
            (Some(version), _) => {
                *self.value("probe_tls_version_info", Some(("version", version))) = 1.0
            }
            // The handshake has failed. Show the fingerprint, which the operator needs for `pin`.
            (None, Some(hash)) => self.transcript.push(format!("* certificate SHA256:{hash}")),
            (None, None) => {}
        }
    }

    /// Warns if the accepted certificate chain expires within `expires_in`, and fails if it has
    /// expired. Certificates that the server sends but that are not in this chain are ignored.
    ///
    /// `other_host` names the server if a redirect has led away from the check's own host.
    pub(super) fn check_expiry(
        &mut self,
        trace: &ConnectionTrace,
        other_host: Option<&str>,
        now: WallTime,
    ) -> Result<(), ClientError> {
        let Some(warn_within) = self.probe.expires_in else { return Ok(()) };
        // A connection without TLS has no certificate. Dates that quorate cannot read are an error
        // only if the check asks for them.
        if trace.version.is_none() || (trace.chain_end.is_none() && self.probe.has_implied_expiry())
        {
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

        // Shorten the default warning period for a short-lived certificate.
        let warn_within_s = match self.probe.has_default_expiry {
            true => warn_within.as_secs().min(lifetime_s / LIFETIME_PARTS),
            false => warn_within.as_secs(),
        };
        let date = certificate::date(*expiry);
        let Some(left_s) = expiry.checked_sub(now.0 / 1000) else {
            return Err(ClientError::remote(format!("{member} expired at {date}")));
        };

        if left_s < warn_within_s {
            self.warn(match left_s / DAY_S {
                ..2 => format!("{member} expires soon, at {date}"),
                days => format!("{member} expires in {days} days, at {date}"),
            });
        }
        Ok(())
    }
}
