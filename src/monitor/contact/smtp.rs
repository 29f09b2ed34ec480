//! SMTP client (RFC 5321), with STARTTLS (RFC 3207) and AUTH PLAIN or LOGIN (RFC 4954).

use std::net::IpAddr;
use std::time::Duration;

use quorate_alerting::message::{RefusedAddress, SendFailure, SendFailureKind};
use quorate_probe::client::stream::Stream;
use quorate_probe::settings::secret::Login;
use quorate_system::poll::Deadline;

use super::attempt::Attempt;
use crate::settings::providers::email::{Email, MailTls};

/// The maximum number of lines in one reply.
const LINES_MAX: usize = 100;
/// The first digit of a reply code that accepts a command.
const DONE: char = '2';
/// The first digit of an SMTP reply code, such as 354, with which the server asks for more data.
const MORE: char = '3';
/// How long to wait for the server's reply to the final dot, which ends the mail. The contact's
/// timeout does not apply here. The server may scan the mail before it replies, and a client that
/// gave up too early would send the mail again (RFC 5321, 4.5.3.2.6).
const FINAL_REPLY_WITHIN: Duration = Duration::from_mins(3);
/// The timeout for the reply to QUIT. It is short because the reply does not affect the outcome.
const QUIT_WITHIN: Duration = Duration::from_millis(500);

struct SmtpSession<'a> {
    attempt: &'a Attempt<'a>,
    email: &'a Email,
    stream: Stream<'a>,
    /// Whether the whole mail has been sent. `deliver` sets this once, after the final dot. If the
    /// reply is lost after that, the mail may or may not have been delivered (RFC 1047), so the
    /// failure is `Unanswered` instead of `Temporary`.
    is_complete: bool,
    /// Whether the server has replied to everything that was sent, and is waiting for a command.
    /// `write` and `start_tls` clear this. `reply` sets it after a complete reply, even a refusal,
    /// unless the code is 421. So after an error, it tells whether the connection is still usable.
    is_ready: bool,
}

/// Why the session cannot continue after waiting for a reply.
enum ReplyError {
    /// The connection has ended or timed out.
    Missing(SendFailure),
    /// The reply is a refusal, or is not SMTP.
    Negative(SendFailure),
}

impl From<ReplyError> for SendFailure {
    fn from(error: ReplyError) -> Self {
        let (ReplyError::Missing(failure) | ReplyError::Negative(failure)) = error;
        failure
    }
}

/// Sends `mail`, which comes from `mail::compose`. Succeeds if the server accepts at least one of
/// `recipients`, and returns the recipients that it did not accept.
pub(super) fn send(
    attempt: &Attempt<'_>,
    email: &Email,
    recipients: &[String],
    mail: &str,
) -> Result<Vec<RefusedAddress>, SendFailure> {
    if attempt.collects_routes() {
        // A dry run sends nothing, but reads the password so that a missing secret file is
        // detected.
        email.login.iter().try_for_each(|login| attempt.reveal(&login.password).map(drop))?;
        return attempt.add_route(&email.host, email.port).map(|()| Vec::new());
    }

    let (client, deadline) = attempt.client()?;
    let stream = Stream::connect(client, &email.host, email.port);
    let stream = stream.map_err(|error| attempt.interrupted(&error))?;

    let mut session = SmtpSession { attempt, email, stream, is_complete: false, is_ready: false };
    let outcome = session.deliver(recipients, mail, deadline);

    // Send QUIT even after a rejection (RFC 5321, 4.1.1.10). An error here does not change the
    // outcome.
    if session.is_ready {
        session.stream.set_deadline(Deadline::after(QUIT_WITHIN));
        session.ask("QUIT", "QUIT", DONE).ok();
    }
    outcome
}

impl SmtpSession<'_> {
    /// Runs the session from the greeting to the reply that accepts the mail, and returns the
    /// recipients that were refused. `deadline` applies from the greeting until the mail has been
    /// sent.
    fn deliver(
        &mut self,
        recipients: &[String],
        mail: &str,
        deadline: Deadline,
    ) -> Result<Vec<RefusedAddress>, SendFailure> {
        let email = self.email;
        if email.tls == MailTls::Implicit {
            self.start_tls()?;
        }
        self.greeting()?;
        // A connection test (`SendPurpose::Probe`) sends no mail, and needs only the greeting.
        if self.attempt.is_probe() {
            return Ok(Vec::new());
        }

        self.stream.set_deadline(deadline);
        let extensions = self.open()?;
        if let Some(login) = &email.login {
            self.log_in(login, &extensions)?;
        }

        self.ask(&format!("MAIL FROM:<{}>", email.from), &email.from, DONE)?;
        let refused = self.send_recipients(recipients)?;

        self.ask("DATA", "the mail", MORE)?;
        // A line with a single dot ends the mail. `mail` already ends with a line break.
        self.write(&format!("{mail}."))?;
        self.is_complete = true;
        self.stream.set_deadline(Deadline::after(FINAL_REPLY_WITHIN));
        self.reply("the mail", DONE)?;
        Ok(refused)
    }

    /// Reads the server's greeting. A missing greeting may mean that the port expects TLS from the
    /// start, as port 2465 of Amazon SES does, so the error message suggests that setting.
    fn greeting(&mut self) -> Result<(), SendFailure> {
        match self.reply("the connection", DONE) {
            Ok(_) => Ok(()),
            Err(ReplyError::Missing(failure)) if self.email.tls != MailTls::Implicit => {
                let reason = format!("{}; a port with TLS needs `tls: implicit`", failure.reason);
                Err(self.attempt.failure(failure.kind, &reason))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Sends EHLO, and upgrades to TLS with STARTTLS if the settings call for it. Returns the
    /// server's extensions.
    fn open(&mut self) -> Result<Vec<String>, SendFailure> {
        let extensions = self.hello()?;
        let is_offered = extensions.iter().any(|line| line == "STARTTLS");
        let is_wanted = match self.email.tls {
            MailTls::StartTls => true,
            // In this mode, TLS is optional and serves only to protect a password.
            MailTls::ForLogin => is_offered && self.email.login.is_some(),
            MailTls::Implicit | MailTls::Off => false,
        };

        if !is_wanted {
            return Ok(extensions);
        }
        if !is_offered {
            return Err(self.not_offered("STARTTLS; `tls: off` sends without encryption"));
        }

        self.ask("STARTTLS", "STARTTLS", DONE)?;
        self.start_tls()?;
        // The server's extensions may differ after STARTTLS (RFC 3207, 4.2).
        self.hello()
    }

    fn start_tls(&mut self) -> Result<(), SendFailure> {
        self.is_ready = false;
        let started = self.stream.start_tls(&self.email.host);
        started.map_err(|error| self.attempt.interrupted(&error))
    }

    /// Sends EHLO, and returns the server's extensions in upper case.
    ///
    /// The client identifies itself by its IP address. That is always valid, whereas strict servers
    /// reject a host name that is not fully qualified (RFC 5321, 4.1.4). The first line of the
    /// reply is skipped, because it holds the server's name (4.1.1.1).
    fn hello(&mut self) -> Result<Vec<String>, SendFailure> {
        let local_address = self.stream.local_address().ok_or_else(|| {
            self.attempt.failure(SendFailureKind::Temporary, "the connection has no local address")
        })?;

        let command = match local_address.ip() {
            IpAddr::V4(address) => format!("EHLO [{address}]"),
            IpAddr::V6(address) => format!("EHLO [IPv6:{address}]"),
        };
        let reply = self.ask(&command, "EHLO", DONE)?;
        Ok(reply.lines().skip(1).map(str::to_ascii_uppercase).collect())
    }

    /// Logs in with AUTH PLAIN, or else with AUTH LOGIN, depending on the server's `extensions`.
    fn log_in(&mut self, login: &Login, extensions: &[String]) -> Result<(), SendFailure> {
        const WHAT: &str = "the login";
        // Some servers also send a line `AUTH=LOGIN`, which comes from a draft of the standard.
        let offers = |name| {
            let mut lines = extensions.iter().map(|line| line.split([' ', '=']));
            lines.any(|mut words| words.next() == Some("AUTH") && words.any(|it| it == name))
        };

        let attempt = self.attempt;
        let user = &login.user;
        let password = attempt.reveal(&login.password)?;
        let final_command = if offers("PLAIN") {
            format!("AUTH PLAIN {}", attempt.encode_credentials(&format!("\0{user}\0{password}")))
        } else if offers("LOGIN") {
            self.ask("AUTH LOGIN", WHAT, MORE)?;
            self.ask(&attempt.encode_credentials(user), WHAT, MORE)?;
            attempt.encode_credentials(&password)
        } else {
            return Err(self.not_offered("AUTH PLAIN or LOGIN; check the port, `tls` and `user`"));
        };

        let Err(failure) = self.ask(&final_command, WHAT, DONE) else { return Ok(()) };
        // Microsoft 365 uses this phrase when it has disabled password logins (Exchange Team Blog,
        // "Exchange Online to retire Basic auth for Client Submission").
        if failure.reason.to_ascii_lowercase().contains("basic authentication") {
            return Err(
                self.not_offered("a login by password; use a relay connector or Direct Send")
            );
        }
        Err(failure)
    }

    /// Sends `RCPT TO` for each recipient, and returns the recipients that the server deferred or
    /// rejected. Fails only if the server accepts no recipient at all, so that one bad address does
    /// not block the others.
    fn send_recipients(
        &mut self,
        recipients: &[String],
    ) -> Result<Vec<RefusedAddress>, SendFailure> {
        let mut refused = Vec::new();
        for to in recipients {
            match self.ask(&format!("RCPT TO:<{to}>"), to, DONE) {
                Ok(_) => {}
                // The connection is lost, so the other recipients cannot be tried.
                Err(failure) if !self.is_ready => return Err(failure),
                Err(failure) => refused.push(RefusedAddress { address: to.clone(), failure }),
            }
        }

        if refused.len() < recipients.len() {
            return Ok(refused);
        }
        // The server has accepted no recipient. Prefer to report a temporary failure over a
        // permanent rejection, so that the mail is retried.
        let failures = refused.into_iter().map(|it| it.failure);
        let preferred = failures.min_by_key(|it| it.kind == SendFailureKind::Rejected);
        Err(preferred.expect("a mail has at least one recipient"))
    }

    fn not_offered(&self, what: &str) -> SendFailure {
        let reason = format!("{} does not offer {what}", self.email.host);
        self.attempt.failure(SendFailureKind::Rejected, &reason)
    }

    /// Sends `command` and reads the reply. See `reply` for the other parameters.
    fn ask(&mut self, command: &str, what: &str, class: char) -> Result<String, SendFailure> {
        self.write(command)?;
        Ok(self.reply(what, class)?)
    }

    fn write(&mut self, line: &str) -> Result<(), SendFailure> {
        self.is_ready = false;
        let written = self.stream.write_all(format!("{line}\r\n").as_bytes());
        written.map_err(|error| self.attempt.interrupted(&error))
    }

    /// Reads one SMTP reply, and returns its lines without their codes. Fails unless the first
    /// digit of the reply code is `class`. `what` says what the reply is for, such as "the login",
    /// for error messages.
    fn reply(&mut self, what: &str, class: char) -> Result<String, ReplyError> {
        let attempt = self.attempt;
        let host = &self.email.host;
        let kind_without_reply = match self.is_complete {
            true => SendFailureKind::Unanswered,
            false => SendFailureKind::Temporary,
        };

        let mut text = String::new();
        for _ in 0..LINES_MAX {
            let line = self.stream.read_line().map_err(|error| {
                let reason = format!("no reply of {host} to {what}: {}", error.message);
                ReplyError::Missing(attempt.failure(kind_without_reply, &reason))
            })?;
            // Each line has a code of three digits, one separator, and text.
            let Some(code) = line.get(..3).filter(|it| it.parse::<u16>().is_ok()) else { break };
            text += line.get(4..).unwrap_or_default().trim_end();
            text.push('\n');
            // A hyphen after the code means that more lines follow.
            if line.get(3..4) == Some("-") {
                continue;
            }

            // After 421 the server closes the connection (RFC 5321, 3.8).
            self.is_ready = code != "421";
            let kind = match code.chars().next() {
                Some(digit) if digit == class => return Ok(text),
                Some('5') => SendFailureKind::Rejected,
                _ => SendFailureKind::Temporary,
            };
            let reason = format!("{host} refused {what}: {code} {text}");
            return Err(ReplyError::Negative(attempt.failure(kind, &reason)));
        }

        // A line had no code, or the reply had too many lines.
        let reason = format!("the reply of {host} is not SMTP; check the port");
        Err(ReplyError::Negative(attempt.failure(kind_without_reply, &reason)))
    }
}
