//! SMTP client (RFC 5321), with STARTTLS (RFC 3207) and AUTH PLAIN or LOGIN (RFC 4954).

use std::net::IpAddr;
use std::time::Duration;

use quorate_alerting::message::{RefusedAddress, SendFailure, SendFailureKind};
use quorate_probe::client::stream::Stream;
use quorate_probe::settings::secret::Login;
use quorate_system::poll::Deadline;

use super::attempt::Attempt;
use crate::settings::providers::email::{Email, MailTls};

/// Most lines in one reply.
const LINES_MAX: usize = 100;
/// The first digit of a reply that accepts, and of one that asks for more.
const DONE: char = '2';
const MORE: char = '3';
/// The wait for the reply to the final dot, whatever the contact's timeout: a server may scan the
/// mail first, and giving up makes a duplicate (RFC 5321, 4.5.3.2.6).
const FINAL_REPLY_WITHIN: Duration = Duration::from_secs(3 * 60);
/// The wait for the reply to QUIT, on which nothing depends.
const QUIT_WITHIN: Duration = Duration::from_millis(500);

struct SmtpSession<'a> {
    attempt: &'a Attempt<'a>,
    email: &'a Email,
    stream: Stream<'a>,
    /// Whether the server has the whole mail, so that a lost reply leaves it open whether it was
    /// delivered (RFC 1047).
    is_complete: bool,
    /// Whether the server has answered all that was sent, and waits for a command.
    is_ready: bool,
}

/// Why a reply does not allow the dialogue to continue.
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

/// Delivers the result of `mail::compose` to at least one of `recipients`. Returns the others.
pub(super) fn send(
    attempt: &Attempt<'_>,
    email: &Email,
    recipients: &[String],
    mail: &str,
) -> Result<Vec<RefusedAddress>, SendFailure> {
    if attempt.collects_routes() {
        email.login.iter().try_for_each(|login| attempt.reveal(&login.password).map(drop))?;
        return attempt.add_route(&email.host, email.port).map(|()| Vec::new());
    }
    let (client, end) = attempt.client()?;
    let stream = Stream::connect(client, &email.host, email.port);
    let stream = stream.map_err(|error| attempt.interrupted(&error))?;
    let mut dialogue = SmtpSession { attempt, email, stream, is_complete: false, is_ready: false };
    let outcome = dialogue.deliver(recipients, mail, end);
    // Also after a refusal (RFC 5321, 4.1.1.10). The outcome stands, whatever becomes of this.
    if dialogue.is_ready {
        dialogue.stream.set_deadline(Deadline::after(QUIT_WITHIN));
        dialogue.ask("QUIT", "QUIT", DONE).ok();
    }
    outcome
}

impl SmtpSession<'_> {
    fn deliver(
        &mut self,
        recipients: &[String],
        mail: &str,
        end: Deadline,
    ) -> Result<Vec<RefusedAddress>, SendFailure> {
        let email = self.email;
        if email.tls == MailTls::Implicit {
            self.start_tls()?;
        }
        self.greeting()?;
        if self.attempt.is_probe() {
            return Ok(Vec::new());
        }
        self.stream.set_deadline(end);
        let extensions = self.open()?;
        if let Some(login) = &email.login {
            self.log_in(login, &extensions)?;
        }
        self.ask(&format!("MAIL FROM:<{}>", email.from), &email.from, DONE)?;
        let refused = self.name_recipients(recipients)?;
        self.ask("DATA", "the mail", MORE)?;
        self.write(&format!("{mail}."))?;
        self.is_complete = true;
        self.stream.set_deadline(Deadline::after(FINAL_REPLY_WITHIN));
        self.reply("the mail", DONE)?;
        Ok(refused)
    }

    /// A port that begins with TLS, such as 2465 of Amazon SES, sends no greeting in plain text.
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

    /// Greets and encrypts. Returns the server's extensions.
    fn open(&mut self) -> Result<Vec<String>, SendFailure> {
        let extensions = self.hello()?;
        let is_offered = extensions.iter().any(|line| line == "STARTTLS");
        let is_wanted = match self.email.tls {
            MailTls::StartTls => true,
            MailTls::ForLogin => is_offered && self.email.login.is_some(),
            MailTls::Implicit | MailTls::Off => false,
        };
        if !is_wanted {
            return Ok(extensions);
        }
        if !is_offered {
            return Err(self.lacks("STARTTLS; `tls: off` sends without encryption"));
        }
        self.ask("STARTTLS", "STARTTLS", DONE)?;
        self.start_tls()?;
        self.hello()
    }

    fn start_tls(&mut self) -> Result<(), SendFailure> {
        self.is_ready = false;
        let started = self.stream.start_tls(&self.email.host);
        started.map_err(|error| self.attempt.interrupted(&error))
    }

    /// Careful servers refuse a host name that is not fully qualified; an address is always valid
    /// (RFC 5321, 4.1.4). Returns the extensions, in capitals: all lines of the reply but the
    /// first, which has the server's name (4.1.1.1).
    fn hello(&mut self) -> Result<Vec<String>, SendFailure> {
        let own = self.stream.local_address().ok_or_else(|| {
            self.attempt.failure(SendFailureKind::Temporary, "the connection has no local address")
        })?;
        let command = match own.ip() {
            IpAddr::V4(address) => format!("EHLO [{address}]"),
            IpAddr::V6(address) => format!("EHLO [IPv6:{address}]"),
        };
        let reply = self.ask(&command, "EHLO", DONE)?;
        Ok(reply.lines().skip(1).map(str::to_ascii_uppercase).collect())
    }

    fn log_in(&mut self, login: &Login, extensions: &[String]) -> Result<(), SendFailure> {
        const WHAT: &str = "the login";
        // Some servers also have a line `AUTH=LOGIN`, from a draft of the standard.
        let offers = |name| {
            let mut lines = extensions.iter().map(|line| line.split([' ', '=']));
            lines.any(|mut words| words.next() == Some("AUTH") && words.any(|it| it == name))
        };
        let attempt = self.attempt;
        let user = &login.user;
        let password = attempt.reveal(&login.password)?;
        let last = if offers("PLAIN") {
            format!("AUTH PLAIN {}", attempt.encoded(&format!("\0{user}\0{password}")))
        } else if offers("LOGIN") {
            self.ask("AUTH LOGIN", WHAT, MORE)?;
            self.ask(&attempt.encoded(user), WHAT, MORE)?;
            attempt.encoded(&password)
        } else {
            return Err(self.lacks("AUTH PLAIN or LOGIN; check the port, `tls` and `user`"));
        };
        let Err(failure) = self.ask(&last, WHAT, DONE) else { return Ok(()) };
        // The words of Microsoft 365 (Exchange Team Blog, "Exchange Online to retire Basic auth for
        // Client Submission").
        if failure.reason.to_ascii_lowercase().contains("basic authentication") {
            return Err(self.lacks("a login by password; use a relay connector or Direct Send"));
        }
        Err(failure)
    }

    /// Returns those that are deferred or refused, which must not keep the mail from the others.
    fn name_recipients(&mut self, all: &[String]) -> Result<Vec<RefusedAddress>, SendFailure> {
        let mut refused = Vec::new();
        for to in all {
            match self.ask(&format!("RCPT TO:<{to}>"), to, DONE) {
                Ok(_) => {}
                Err(failure) if !self.is_ready => return Err(failure),
                Err(failure) => refused.push(RefusedAddress { address: to.clone(), failure }),
            }
        }
        if refused.len() < all.len() {
            return Ok(refused);
        }
        // One deferred recipient is a reason to try again.
        let failures = refused.into_iter().map(|it| it.failure);
        Err(failures.min_by_key(|it| it.kind == SendFailureKind::Rejected).expect("there is one"))
    }

    fn lacks(&self, what: &str) -> SendFailure {
        let reason = format!("{} does not offer {what}", self.email.host);
        self.attempt.failure(SendFailureKind::Rejected, &reason)
    }

    fn ask(&mut self, command: &str, what: &str, class: char) -> Result<String, SendFailure> {
        self.write(command)?;
        Ok(self.reply(what, class)?)
    }

    fn write(&mut self, line: &str) -> Result<(), SendFailure> {
        self.is_ready = false;
        let written = self.stream.write_all(format!("{line}\r\n").as_bytes());
        written.map_err(|error| self.attempt.interrupted(&error))
    }

    /// The lines of the reply to `what`, without their code, which must start with `class`.
    fn reply(&mut self, what: &str, class: char) -> Result<String, ReplyError> {
        let attempt = self.attempt;
        let host = &self.email.host;
        let unclear = match self.is_complete {
            true => SendFailureKind::Unanswered,
            false => SendFailureKind::Temporary,
        };
        let mut text = String::new();
        for _ in 0..LINES_MAX {
            let line = self.stream.read_line().map_err(|error| {
                let reason = format!("no reply of {host} to {what}: {}", error.message);
                ReplyError::Missing(attempt.failure(unclear, &reason))
            })?;
            let Some(code) = line.get(..3).filter(|it| it.parse::<u16>().is_ok()) else { break };
            text += line.get(4..).unwrap_or_default().trim_end();
            text.push('\n');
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
        let reason = format!("the reply of {host} is not SMTP; check the port");
        Err(ReplyError::Negative(attempt.failure(unclear, &reason)))
    }
}
