//! Sends messages to providers on behalf of the master. This code runs on whichever voter the
//! master has chosen, which may be the master itself (N8, N9).
//!
//! There are two kinds of sends. An attempt to deliver an alert is first committed to the incident
//! record. A periodic send, such as the heartbeat, is not.
//!
//! Nothing may be written to a provider after the master's lease has ended. A voter other than the
//! master therefore needs a short-lived `Permit` from the master, and keeps renewing it.
//!
//! A delivery attempt uses two threads. One sends the message. The other supervises it: it gets and
//! renews the permit, and publishes the outcome. If the sending thread blocks, for example on a
//! hung mount, the supervising thread abandons the attempt.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, bounded};
use quorate_alerting::message::{ContactMessage, Receipt, SendFailure, SendOutcome};
use quorate_alerting::record::{NoticeKind, SendAttempt, Subject};
use quorate_alerting::sending::delivery;
use quorate_alerting::sending::dispatch::{PERMIT_INTERVAL, PermitRequest};
use quorate_assessment::Impact;
use quorate_protocol::text::Name;
use quorate_protocol::types::{NodeId, Term};
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};

use crate::contact::{self, SendContext, SendPurpose, phrases};
use crate::daemon::committed::ShownState;
use crate::daemon::event_loop::LoopInput;
use crate::daemon::events;
use crate::daemon::link::PeriodicSend;
use crate::daemon::permit::Permit;
use crate::daemon::service::Monitor;
use crate::settings::Monitoring;
use crate::settings::contacts::Contact;

/// How long a delivery attempt may take before it first writes to the provider. This limits the
/// wait for a secret file on a hung mount, for example.
const PREPARATION_MAX: Duration = Duration::from_secs(10);
/// How long an alert waits for a service that is moving or restarting, before it calls that service
/// down.
const HANDOVER_WITHIN: Duration = Duration::from_secs(2);
const IMPACT_INTERVAL: Duration = Duration::from_millis(100);

/// Starts the delivery attempts that `master` has newly assigned to this node, which are those that
/// are in `committed` but not in `before`.
pub(super) fn start_assigned_attempts(
    monitor: &Arc<Monitor>,
    master: &NodeId,
    before: &ShownState,
    committed: &ShownState,
) {
    let record = &committed.record;
    let term = committed.position.term;
    for (state, open, attempt) in record.attempts() {
        // Start only the attempts that are assigned to this node. Skip them if this node is the
        // master, where `MonitorMastership` starts them instead.
        let is_own = attempt.sender == monitor.node && master != monitor.driver.name();
        let is_of_this_term = attempt.id.0 == term.0;
        let is_new = || before.record.attempts().all(|(.., known)| known.id != attempt.id);
        if is_own && is_of_this_term && is_new() {
            let message = delivery::message(record, state, open, monitor.now().wall);
            start_attempt(monitor, committed, master, attempt, message);
        }
    }
}

/// Starts a thread that tries to deliver `message`, and reports the outcome to the master.
/// `attempt` must already be in the committed incident record. The thread may send only while the
/// lease of `master` lasts.
pub(super) fn start_attempt(
    monitor: &Arc<Monitor>,
    committed: &ShownState,
    master: &NodeId,
    attempt: &SendAttempt,
    message: ContactMessage,
) {
    let id = attempt.id;
    let attempt = attempt.clone();
    // `id.0` is the term in which the attempt was assigned.
    let permit = Arc::new(Permit::new(monitor, Term(id.0), master, Some(id)));

    let started = committed.monitoring().ok_or("it was removed".to_owned()).and_then(|settings| {
        let monitor = Arc::clone(monitor);
        let settings = Arc::clone(settings);
        let started = spawn("alert", move || {
            // Ask the master for permission to make this attempt. The master grants each attempt
            // only once.
            //
            // A refusal is not reported as a failed delivery, because the message may well have
            // arrived: this node may have got the permission and sent the message just before it
            // restarted.
            //
            // If this node is the master, `ask` sends no request and returns true.
            if permit.ask(&monitor, Some(PermitRequest::Claim(id))) {
                let outcome = supervise(&monitor, &permit, settings, message, &attempt);
                let receipt = Receipt { attempt: id, outcome };
                monitor.send_input(LoopInput::Sent(receipt.clone()));
                permit.pass_on(&monitor, receipt);
            }
        });
        started.map_err(|error| error.to_string())
    });

    // Report a failure at once, so that the master can retry.
    if let Err(reason) = started {
        monitor.send_input(LoopInput::Sent(Receipt { attempt: id, outcome: not_sent(reason) }));
    }
}

fn not_sent(reason: String) -> SendOutcome {
    SendOutcome::of_all(Err(SendFailure::temporary(reason)))
}

/// An abandoned delivery attempt, whose thread may still be stuck on a hung mount.
struct BlockedAttempt {
    contact: Arc<Contact>,
    /// The channel that receives the outcome when the thread finishes.
    finished: Receiver<SendOutcome>,
}

/// Sends `message` on another thread, and returns the outcome. Meanwhile, the calling thread keeps
/// renewing `permit`, the master's short-lived permission to send. The renewals also show the
/// master that the attempt is still in progress.
///
/// If the sending thread does not begin to write to the provider in time, the attempt is abandoned.
///
/// `attempt` can have two time limits from the master:
///
/// - `reach_within` limits connecting to the provider. It is set if another voter could try next.
///   It also replaces `PREPARATION_MAX` as the deadline for the first write.
/// - `answer_within` shortens the contact's timeout for the whole request. It is set if another
///   voter has already tried to send this message, and got no response.
fn supervise(
    monitor: &Arc<Monitor>,
    permit: &Arc<Permit>,
    settings: Arc<Monitoring>,
    message: ContactMessage,
    attempt: &SendAttempt,
) -> SendOutcome {
    /// The delivery attempts that were given up because their thread hung, for example on a network
    /// mount. While such a thread is still running, new attempts for the same contact fail at once,
    /// unless the contact's settings have changed.
    static BLOCKED: Mutex<Vec<BlockedAttempt>> = Mutex::new(Vec::new());

    let contact = settings.contact(&message.contact).cloned();
    let blocked =
        || not_sent(format!("{} is blocked reading a secret file or a program", monitor.node));

    // Forget the abandoned attempts whose thread has finished, and so has sent its outcome.
    lock(&BLOCKED).retain(|it| it.finished.is_empty());
    if lock(&BLOCKED).iter().any(|it| Some(&it.contact) == contact.as_ref()) {
        return blocked();
    }

    let impact = monitor.impact_after_handover(&message, permit);
    let reach_within = attempt.reach_within_ms.map(Duration::from_millis);
    let answer_within = attempt.answer_within_ms.map(Duration::from_millis);

    // `is_decided` settles a race between the sending thread and this supervising thread. If the
    // sending thread sets the flag first, it may write to the provider. If this thread sets it
    // first, the attempt is abandoned and nothing is sent.
    let is_decided = Arc::new(AtomicBool::new(false));
    let (finish, finished) = bounded(1);
    let thread_monitor = Arc::clone(monitor);
    let thread_permit = Arc::clone(permit);
    let decision = Arc::clone(&is_decided);

    let started = spawn("alert", move || {
        // `may_send` runs before every write, and only its first call can win the race. `has_begun`
        // remembers that win, because `is_decided` does not show which thread set it.
        let has_begun = Cell::new(false);
        let may_send = &|| {
            if !has_begun.get() {
                let has_won_race = !decision.swap(true, SeqCst);
                has_begun.set(has_won_race);
            }
            has_begun.get() && thread_permit.ensure_valid(&thread_monitor)
        };
        let context =
            Sending { monitor: &thread_monitor, settings: &settings, may_send, reach_within };
        let outcome = context.send(&message, impact.as_ref(), answer_within);
        events::log_delivery(&message, &outcome);
        // The channel has room for the one outcome, so this fails only if nothing is waiting for it
        // any more.
        finish.try_send(outcome).ok();
    });

    if let Err(error) = started {
        return not_sent(error.to_string());
    }

    let prepared_by = Deadline::after(reach_within.unwrap_or(PREPARATION_MAX));
    loop {
        match finished.recv_timeout(PERMIT_INTERVAL) {
            Ok(outcome) => return outcome,
            Err(RecvTimeoutError::Disconnected) => unreachable!("a panic ends the process"),
            Err(RecvTimeoutError::Timeout) => {}
        }

        // If the sending thread has not begun to write by the deadline, abandon the attempt.
        // Setting `is_decided` keeps that thread from writing later.
        if prepared_by.has_passed() && !is_decided.swap(true, SeqCst) {
            if let Some(contact) = contact {
                lock(&BLOCKED).push(BlockedAttempt { contact, finished });
            }
            return blocked();
        }
        permit.renew(monitor);
    }
}

/// The values from which a [`SendContext`] is built.
struct Sending<'a> {
    monitor: &'a Monitor,
    settings: &'a Monitoring,
    /// Is called before each write to the provider, and returns whether the write is allowed.
    may_send: &'a dyn Fn() -> bool,
    /// How long connecting to the provider may take, if the master has set a limit.
    reach_within: Option<Duration>,
}

impl Sending<'_> {
    fn with_context<T>(&self, act: impl FnOnce(&SendContext<'_>) -> T) -> T {
        let Self { monitor, settings, may_send, reach_within } = *self;
        act(&SendContext {
            may_send,
            reach_within,
            ..monitor.send_context(settings, SendPurpose::Alert)
        })
    }

    /// Sends `message`. If `answer_within` is shorter than the contact's timeout, it replaces that
    /// timeout.
    fn send(
        &self,
        message: &ContactMessage,
        impact: Option<&Impact>,
        answer_within: Option<Duration>,
    ) -> SendOutcome {
        let Some(contact) = self.settings.contact(&message.contact) else {
            return not_sent("it was removed".into());
        };
        let mut contact = Contact::clone(contact);
        contact.timeout = contact.timeout.min(answer_within.unwrap_or(Duration::MAX));
        self.with_context(|context| {
            contact::send(&contact, message, &SendContext { impact, ..*context })
        })
    }
}

impl Monitor {
    /// Returns a `SendContext` that permits sending at any time, whether or not there is a master
    /// with a valid lease.
    pub(super) fn send_context<'a>(
        &'a self,
        settings: &'a Monitoring,
        purpose: SendPurpose,
    ) -> SendContext<'a> {
        let node = &*self.node;
        let probes = &self.delivery_context;
        SendContext {
            settings,
            node,
            probes,
            may_send: &|| true,
            reach_within: None,
            purpose,
            impact: None,
        }
    }

    /// Returns the current state of the services if `message` is about the cluster.
    pub(super) fn impact_for(&self, message: &ContactMessage) -> Option<Impact> {
        if !message.notices.iter().any(phrases::is_about_cluster) {
            return None;
        }
        Impact::of(&self.control.get()?.upgrade()?.status())
    }

    /// Like `impact_for`, but first waits for the services that are down without having an incident.
    /// Such a service is usually in an ordinary handover, and runs again in a moment. An alert that
    /// happens to be due in that moment must not announce an outage.
    fn impact_after_handover(&self, message: &ContactMessage, permit: &Permit) -> Option<Impact> {
        let has_incident = |service: &String| {
            self.newest_state().record.has_open_incident(&Subject::Service(service.as_str().into()))
        };
        let is_unconfirmed = |impact: &Impact| !impact.down.iter().all(has_incident);

        // The permit is kept valid, so that the master does not take the attempt for lost.
        clock::retry(
            HANDOVER_WITHIN,
            IMPACT_INTERVAL,
            || self.impact_for(message),
            |impact| impact.as_ref().is_some_and(is_unconfirmed) && permit.ensure_valid(self),
        )
    }

    /// Sends a heartbeat or repeats the open alerts, as `periodic` specifies. This is done on
    /// behalf of `master`, which may be this node.
    pub(super) fn send_periodic(
        &self,
        term: Term,
        master: &NodeId,
        periodic: &PeriodicSend,
        reach_within: Option<Duration>,
    ) -> Result<(), String> {
        let committed = self.newest_state();
        // Send only if this node is in the master's `term`, and knows that `master` holds the
        // lease. The second condition is waived if this node reaches the master only through a
        // peer, because it may then not know who holds the lease.
        let follows_master = self.driver.snapshot().lease_owner.as_ref() == Some(master)
            || self.relaying_peer().is_some();
        if !follows_master || committed.position.term != term {
            return Err(format!("{} does not follow {master}", self.node));
        }

        let settings = committed.monitoring().ok_or("cluster.yaml has no monitoring")?;
        let permit = Permit::new(self, term, master, None);
        let sending = Sending {
            monitor: self,
            settings,
            may_send: &|| permit.ensure_valid(self),
            reach_within,
        };

        match periodic {
            PeriodicSend::Heartbeat => {
                let heartbeat = settings.heartbeat.as_ref().ok_or("it was removed")?;
                sending.with_context(|context| contact::heartbeat(heartbeat, context))
            }
            PeriodicSend::Refresh(contact) => self.refresh(&sending, contact),
        }
    }

    /// Sends the open alerts to `contact` again, because its service lets alerts expire unless they
    /// are repeated.
    fn refresh(&self, sending: &Sending<'_>, contact: &Name) -> Result<(), String> {
        let Some(message) =
            delivery::refresh(&self.newest_state().record, contact, self.now().wall)
        else {
            return Ok(());
        };

        // Abort this repetition of the open alerts if one of their incidents has ended in the
        // meantime. Another voter may already be sending the recovery message. If the repetition
        // arrived after that message, the receiver would reopen the alert.
        let may_send = &|| {
            let is_permitted = (sending.may_send)();
            let record = Arc::clone(&self.newest_state().record);
            let mut open = message.notices.iter().filter(|it| it.kind != NoticeKind::Up);
            is_permitted
                && open.all(|notice| {
                    record.incident(notice.incident.number).is_some_and(|it| it.ended.is_none())
                })
        };

        let impact = self.impact_for(&message);
        let outcome = Sending { may_send, ..*sending }.send(&message, impact.as_ref(), None);
        outcome.failure().map_or(Ok(()), |failure| Err(failure.reason.clone()))
    }
}
