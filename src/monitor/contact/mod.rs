//! Makes one attempt to send a message to a contact, and classifies any failure. The code in
//! `src/alerting/sending` decides what to send and when to retry.
//!
//! A message consists of one or more notices. A notice reports one event of one incident, such as
//! its start or its recovery.
//!
//! | file | subject |
//! |---|---|
//! | `wording` | the ids, subject and text of a message (N4) |
//! | `titles` | the built-in subject, which begins with the state of the services |
//! | `phrases`, `values` | the phrases that describe one notice; the values of template variables |
//! | `attempt` | secrets, the lease, HTTP requests and their responses (N2, N3, N15) |
//! | `chat`, `mail`, `smtp` | providers for people, which get one combined text |
//! | `webhook`, `alerts`, `command` | programs, which get each notice; a webhook may combine them |
//! | `rehearsal` | the notices of a simulated incident |
//! | `routes`, `dependence` | the servers that a contact needs, and the outages that it would miss |

mod wording;
mod titles;
pub(crate) mod phrases;
mod values;
mod attempt;
mod chat;
mod mail;
mod smtp;
mod webhook;
mod alerts;
mod command;
pub(crate) mod rehearsal;
pub mod routes;
pub mod dependence;

use std::time::Duration;

use quorate_alerting::message::{ContactMessage, Notice, SendFailure, SendOutcome};
use quorate_assessment::Impact;
use quorate_probe::client::ProbeContext;
use quorate_system::poll::Deadline;

use self::attempt::Attempt;
use self::wording::Wording;
use crate::settings::Monitoring;
use crate::settings::contacts::{Contact, Heartbeat, TIMEOUT_DEFAULT};
use crate::settings::providers::ContactChannel;
use crate::settings::request::{Confirmation, ProviderRequest};

/// The time limit for an attempt that sends several notices one by one. Once it has passed, the
/// remaining notices are left to a later attempt. This keeps an attempt short even if the server
/// responds slowly to every notice (N10).
const BATCH_TIME: Duration = Duration::from_secs(5);

/// Everything that is needed to send a message, apart from the contact and the message itself.
#[derive(Clone, Copy)]
pub struct SendContext<'a> {
    /// The monitoring settings, which define the checks that the notices refer to.
    pub settings: &'a Monitoring,
    /// The name of this node.
    pub node: &'a str,
    /// The `ProbeContext` that the checks use too. It provides the root certificates, the DNS
    /// resolver, and the rules on which secrets and commands may be used.
    pub probes: &'a ProbeContext,
    /// Returns whether the master's lease still holds. It is called before every write to the
    /// provider, because nothing may be sent after the lease has ended (N2).
    pub may_send: &'a dyn Fn() -> bool,
    /// A shorter timeout for reaching the server: name resolution, connecting, TLS and the SMTP
    /// greeting. It is `Some` if another voter could send the message instead. A node that cannot
    /// reach the server then gives up early, and leaves the message to that voter (N8).
    pub reach_within: Option<Duration>,
    /// Why the message is sent.
    pub purpose: SendPurpose,
    /// The current state of the services, which is included in notices about the cluster.
    pub impact: Option<&'a Impact>,
}

/// Why a message is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendPurpose {
    /// An alert about a real incident.
    Alert,
    /// A test message from `quorate contact test`.
    Test,
    /// A simulated alert from `quorate check show NAME --rehearse STATE`.
    Rehearsal,
    /// A connection test. Nothing is sent, and the attempt ends as soon as the server responds.
    Probe,
}

impl SendPurpose {
    fn word(self) -> &'static str {
        match self {
            Self::Alert => "alert",
            Self::Test => "test",
            Self::Rehearsal => "rehearsal",
            Self::Probe => "probe",
        }
    }
}

/// Sends `message`. Each request takes at most the contact's timeout.
pub fn send(contact: &Contact, message: &ContactMessage, context: &SendContext<'_>) -> SendOutcome {
    // If the message asks only for a connection test, call this function again with the purpose
    // `Probe`. Report a successful test as `CONNECTED`, because an ordinary success would mark the
    // notices as delivered.
    if message.only_connects && context.purpose != SendPurpose::Probe {
        let outcome =
            send(contact, message, &SendContext { purpose: SendPurpose::Probe, ..*context });
        return if outcome.failure().is_some() { outcome } else { SendOutcome::CONNECTED };
    }

    // If `message.only` is set, this is a retry for that one mail address. Drop the retry if the
    // address has since been removed from the contact.
    let is_still_addressed = message.only.as_ref().is_none_or(|address| {
        let ContactChannel::Email(email) = &contact.channel else { return false };
        email.to.contains(address)
    });
    if message.notices.is_empty() || !is_still_addressed {
        return SendOutcome::of_all(Ok(Vec::new()));
    }

    let attempt = Attempt::new(context, &contact.transport, contact.timeout);
    send_in(&attempt.with_hidden_secrets(&contact.secrets), contact, message)
}

/// Sends `message` through the contact's channel, either as a whole or notice by notice.
fn send_in(attempt: &Attempt<'_>, contact: &Contact, message: &ContactMessage) -> SendOutcome {
    let wording = &Wording::new(contact, message, attempt.context);

    // Two ways to build the outcome. `together` takes the result of a single request, and applies
    // it to all notices. `each` makes one request per notice.
    let together = |sent: Result<(), SendFailure>| SendOutcome::of_all(sent.map(|()| Vec::new()));
    let each = |send: &dyn Fn(&Notice) -> Result<(), SendFailure>| {
        let deadline = Deadline::after(BATCH_TIME);
        SendOutcome::of_each(&message.notices, send, || deadline.has_passed())
    };

    match &contact.channel {
        ContactChannel::Email(email) => {
            let to = message.only.as_ref().map_or(&email.to[..], std::slice::from_ref);
            SendOutcome::of_all(smtp::send(attempt, email, to, &mail::compose(wording, email)))
        }
        ContactChannel::Chat(chat) => together(chat::send(attempt, wording, &*chat.provider)),
        ContactChannel::Alertmanager(to) => together(alerts::alertmanager(attempt, wording, to)),
        ContactChannel::Webhook(to) if contact.is_combined => {
            webhook::send_combined(attempt, wording, to)
        }
        ContactChannel::Webhook(to) => each(&|it| webhook::send(attempt, wording, &[it], to)),
        ContactChannel::PagerDuty(to) => each(&|it| alerts::pagerduty(attempt, wording, it, to)),
        ContactChannel::Command(argv) => each(&|it| command::run(attempt, wording, it, argv)),
    }
}

/// Sends one heartbeat, which shows an outside service that monitoring still works (N6).
pub fn heartbeat(heartbeat: &Heartbeat, context: &SendContext<'_>) -> Result<(), String> {
    request_heartbeat(&Attempt::new(context, &heartbeat.transport, TIMEOUT_DEFAULT), heartbeat)
}

fn request_heartbeat(attempt: &Attempt<'_>, heartbeat: &Heartbeat) -> Result<(), String> {
    let sent = if heartbeat.is_ntfy {
        chat::postpone_alarm(attempt, heartbeat)
    } else {
        get_heartbeat_url(attempt, heartbeat)
    };
    sent.map_err(|failure| failure.reason)
}

/// Sends a heartbeat as a plain GET request. Any response with status 2xx confirms it.
fn get_heartbeat_url(attempt: &Attempt<'_>, heartbeat: &Heartbeat) -> Result<(), SendFailure> {
    let head = attempt.request(&heartbeat.receiver)?;
    let confirmation = Confirmation::Text { expect: None, absent: None };
    attempt.send(ProviderRequest { method: "GET", head, body: String::new(), confirmation })?;
    Ok(())
}
