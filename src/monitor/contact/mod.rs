//! Sends messages to contacts, once, and classifies failures. `monitor::delivery` decides what is
//! sent and when it is tried again.
//!
//! | file | subject |
//! |---|---|
//! | `wording` | the ids, subject and text of a message (N4) |
//! | `titles` | the built-in subject, which begins with the state of the services |
//! | `phrases`, `values` | what is said about one notice; the values of variables |
//! | `attempt` | secrets, the lease, HTTP requests and their answers (N2, N3, N15) |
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
use quorate_config::assessment::Impact;
use quorate_probe::client::ProbeContext;
use quorate_system::poll::Deadline;

use self::attempt::Attempt;
use self::wording::Wording;
use crate::settings::Monitoring;
use crate::settings::contacts::{Contact, Heartbeat, TIMEOUT_DEFAULT};
use crate::settings::providers::ContactChannel;
use crate::settings::request::{Confirmation, ProviderRequest};

/// After this long an attempt begins no further notice. The rest go into another attempt, so that
/// slow answers do not add up (N10).
const BATCH_TIME: Duration = Duration::from_secs(5);

/// What sending needs beside the contact and the message.
#[derive(Clone, Copy)]
pub struct SendContext<'a> {
    /// The checks that notices are about.
    pub settings: &'a Monitoring,
    /// The name of this node.
    pub node: &'a str,
    /// Roots, resolver, and the policy for secrets and commands.
    pub probes: &'a ProbeContext,
    /// Whether the lease still holds. It is asked before every write (N2).
    pub may_send: &'a dyn Fn() -> bool,
    /// A shorter limit than the contact's timeout for reaching the server: name resolution,
    /// connection, TLS and the greeting of SMTP. It is set while another voter could try (N8).
    pub reach_within: Option<Duration>,
    /// Why the message is sent.
    pub purpose: SendPurpose,
    /// The present state of the services, for notices about the cluster.
    pub impact: Option<&'a Impact>,
}

/// Why a message is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendPurpose {
    /// The incident is real.
    Alert,
    /// `quorate notify test`.
    Test,
    /// `quorate checks NAME --rehearse`.
    Rehearsal,
    /// Nothing is sent: the attempt ends once the server has answered.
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
    if message.only_connects && context.purpose != SendPurpose::Probe {
        let outcome =
            send(contact, message, &SendContext { purpose: SendPurpose::Probe, ..*context });
        return if outcome.failure().is_some() { outcome } else { SendOutcome::CONNECTED };
    }
    let is_addressed = |only: &String| matches!(&contact.channel, ContactChannel::Email(email) if email.to.contains(only));
    if message.notices.is_empty() || !message.only.iter().all(is_addressed) {
        return SendOutcome::of_all(Ok(Vec::new()));
    }
    let attempt = Attempt::new(context, &contact.transport, contact.timeout);
    send_in(&attempt.hiding(&contact.secrets), contact, message)
}

fn send_in(attempt: &Attempt<'_>, contact: &Contact, message: &ContactMessage) -> SendOutcome {
    let wording = &Wording::new(contact, message, attempt.context);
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
        ContactChannel::Command(words) => each(&|it| command::run(attempt, wording, it, words)),
    }
}

/// Makes one request of the heartbeat (N6).
pub fn heartbeat(heartbeat: &Heartbeat, context: &SendContext<'_>) -> Result<(), String> {
    request_heartbeat(&Attempt::new(context, &heartbeat.transport, TIMEOUT_DEFAULT), heartbeat)
}

fn request_heartbeat(attempt: &Attempt<'_>, heartbeat: &Heartbeat) -> Result<(), String> {
    let sent = if heartbeat.is_ntfy {
        chat::postpone_alarm(attempt, heartbeat)
    } else {
        let body = String::new();
        let confirmation = Confirmation::Text { expect: None, absent: None };
        let get = |head| attempt.send(ProviderRequest { method: "GET", head, body, confirmation });
        attempt.request(&heartbeat.receiver).and_then(get).map(drop)
    };
    sent.map_err(|failure| failure.reason)
}
