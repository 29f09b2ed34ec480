//! Writes to providers for the master, on whichever voter it has chosen (N8, N9): the attempts that
//! the committed record announces, and periodic sends, which no record does.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, bounded};
use log::Level;
use quorate_alerting::message::{ContactMessage, Receipt, SendFailure, SendOutcome};
use quorate_alerting::record::{AttemptId, NoticeKind, SendAttempt};
use quorate_alerting::sending::delivery;
use quorate_alerting::sending::dispatch::{PERMIT_INTERVAL, PERMIT_MAX, PermitRequest};
use quorate_config::assessment::Impact;
use quorate_config::wire::peer_link;
use quorate_node::events::logger::repeated;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, as_ms};
use quorate_protocol::types::{NodeId, Term};
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};

use crate::contact::{self, SendContext, SendPurpose, phrases};
use crate::daemon::committed::ShownState;
use crate::daemon::event_loop::LoopInput;
use crate::daemon::events;
use crate::daemon::link::{LinkAnswer, LinkRequest, PeriodicSend};
use crate::daemon::service::Monitor;
use crate::settings::Monitoring;
use crate::settings::contacts::Contact;

/// How often a voter asks for one permit. The answer may come when it has run out.
const PERMIT_TRIES: usize = 3;
/// How long an attempt may take before its first write, such as for a secret file on a mount that
/// hangs.
const PREPARATION_MAX: Duration = Duration::from_secs(10);

/// The right to write to providers in one term.
struct Permit {
    term: Term,
    /// The master, if that is another node.
    master: Option<NodeId>,
    /// None for a periodic send.
    attempt: Option<AttemptId>,
    /// Until when it holds, by this node's clock.
    until: Mutex<LocalTime>,
}

impl Permit {
    fn new(monitor: &Monitor, term: Term, master: &NodeId, attempt: Option<AttemptId>) -> Self {
        let master = Some(master).filter(|it| *it != monitor.driver.name()).cloned();
        Self { term, master, attempt, until: Mutex::default() }
    }

    fn holds(&self, monitor: &Monitor) -> bool {
        if self.master.is_none() {
            return monitor.driver.lease().term_at(clock::now()) == Some(self.term);
        }
        let is_running = || monitor.now().local < *lock(&self.until);
        is_running() || (0..PERMIT_TRIES).any(|_| self.renew(monitor) && is_running())
    }

    /// The voter through which this node reaches the master, if it needs one.
    fn peer(&self, monitor: &Monitor) -> Option<Name> {
        let master = self.master.as_ref()?;
        monitor.relaying_peer().filter(|peer| **peer != *master.as_str())
    }

    /// Brings a receipt to a master that gets no reports of this node.
    fn pass_on(&self, monitor: &Monitor, receipt: Receipt) {
        let Some((peer, master)) = self.peer(monitor).zip(self.master.as_ref()) else { return };
        let request = LinkRequest::Receipt(receipt);
        let ask = || monitor.ask_via(&peer, master.as_str(), &request, PERMIT_MAX);
        if !(0..PERMIT_TRIES).any(|_| matches!(ask(), Ok((LinkAnswer::Noted, _)))) {
            log::warn!("cannot report the outcome of a message to {master}, which may repeat it");
        }
    }

    fn renew(&self, monitor: &Monitor) -> bool {
        self.ask(monitor, self.attempt.map(PermitRequest::Renew))
    }

    /// Returns whether the master has granted it.
    fn ask(&self, monitor: &Monitor, attempt: Option<PermitRequest>) -> bool {
        let Some(master) = &self.master else { return true };
        let request = LinkRequest::Permit { term: self.term, attempt };
        let answer = match self.peer(monitor) {
            Some(peer) => {
                let asked = monitor.now().local;
                let answer = monitor.ask_via(&peer, master.as_str(), &request, PERMIT_MAX);
                answer.map(|(answer, _)| (asked, answer))
            }
            None => ask_directly(monitor, master, &request),
        };
        match answer {
            Ok((asked, LinkAnswer::Permit { for_ms })) => {
                // A quarter is kept back for clocks that run at different rates.
                let span = Duration::from_millis(for_ms).min(PERMIT_MAX) * 3 / 4;
                let until = &mut *lock(&self.until);
                *until = asked.after(span).max(*until);
                true
            }
            Ok(_) => false,
            Err(why) => {
                repeated(Level::Info, format!("no permit to send from {master}: {why}"));
                false
            }
        }
    }
}

/// The master's answer, and a time before it was given.
fn ask_directly(
    monitor: &Monitor,
    master: &NodeId,
    request: &LinkRequest,
) -> Result<(LocalTime, LinkAnswer), String> {
    let mut session = monitor.peers.connect(master)?;
    let asked = monitor.now().local;
    let sent = session.send_bytes(&peer_link::encode(request, &[]));
    let frame = sent.and_then(|()| session.receive_bytes(Deadline::after(PERMIT_MAX)));
    let frame = frame.map_err(|error| error.to_string())?;
    let (answer, _) = peer_link::decode(&frame).map_err(|error| error.to_string())?;
    Ok((asked, answer))
}

/// Begins the attempts that `committed` assigns to this node for `master`, and `before` did not.
pub(super) fn follow(
    monitor: &Arc<Monitor>,
    master: &NodeId,
    before: &ShownState,
    committed: &ShownState,
) {
    let record = &committed.record;
    let term = committed.position.term;
    for (state, open, attempt) in record.attempts() {
        let is_own = attempt.sender == monitor.node && master != monitor.driver.name();
        let is_new = || before.record.attempts().all(|(.., known)| known.id != attempt.id);
        if is_own && attempt.id.0 == term.0 && is_new() {
            let message = delivery::message(record, state, open, monitor.now().wall);
            begin(monitor, committed, master, attempt, message);
        }
    }
}

/// Makes a committed attempt under the lease of `master`, and publishes its receipt.
pub(super) fn begin(
    monitor: &Arc<Monitor>,
    committed: &ShownState,
    master: &NodeId,
    attempt: &SendAttempt,
    message: ContactMessage,
) {
    let id = attempt.id;
    let attempt = attempt.clone();
    let permit = Arc::new(Permit::new(monitor, Term(id.0), master, Some(id)));
    let started = committed.monitoring().ok_or("it was removed".to_owned()).and_then(|settings| {
        let monitor = Arc::clone(monitor);
        let settings = Arc::clone(settings);
        let started = spawn("alert", move || {
            // Without the claim there is no receipt: an earlier process may have sent it.
            if permit.ask(&monitor, Some(PermitRequest::Claim(id))) {
                let outcome = supervise(&monitor, &permit, settings, message, &attempt);
                let receipt = Receipt { attempt: id, outcome };
                monitor.deliver(LoopInput::Sent(receipt.clone()));
                permit.pass_on(&monitor, receipt);
            }
        });
        started.map_err(|error| error.to_string())
    });
    if let Err(reason) = started {
        monitor.deliver(LoopInput::Sent(Receipt { attempt: id, outcome: not_sent(reason) }));
    }
}

fn not_sent(reason: String) -> SendOutcome {
    SendOutcome::of_all(Err(SendFailure::temporary(reason)))
}

/// Sends on another thread, and meanwhile shows the master that the attempt goes on.
fn supervise(
    monitor: &Arc<Monitor>,
    permit: &Arc<Permit>,
    settings: Arc<Monitoring>,
    message: ContactMessage,
    attempt: &SendAttempt,
) -> SendOutcome {
    /// The withdrawn attempts whose threads may still hang on a mount. A contact gets no further
    /// thread meanwhile, unless it is edited.
    static BLOCKED: Mutex<Vec<(Arc<Contact>, Receiver<SendOutcome>)>> = Mutex::new(Vec::new());
    let contact = settings.contact(&message.contact).cloned();
    let blocked =
        || not_sent(format!("{} is blocked reading a secret file or a program", monitor.node));
    lock(&BLOCKED).retain(|(_, finished)| finished.is_empty());
    if lock(&BLOCKED).iter().any(|(known, _)| Some(known) == contact.as_ref()) {
        return blocked();
    }
    let [reach_within, answer_within] =
        [attempt.reach_within_ms, attempt.answer_within_ms].map(|it| it.map(Duration::from_millis));
    // Whichever thread sets this decides whether anything is written.
    let is_decided = Arc::new(AtomicBool::new(false));
    let (finish, finished) = bounded(1);
    let sender = Arc::clone(monitor);
    let theirs = Arc::clone(permit);
    let decision = Arc::clone(&is_decided);
    let started = spawn("alert", move || {
        let has_begun = Cell::new(false);
        let may_send = &|| {
            has_begun.set(has_begun.get() || !decision.swap(true, SeqCst));
            has_begun.get() && theirs.holds(&sender)
        };
        let context = Sending { monitor: &sender, settings: &settings, may_send, reach_within };
        let outcome = context.send(&message, answer_within);
        events::log_delivery(&message, &outcome);
        // One slot: this fails only if the attempt was withdrawn.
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
        if prepared_by.has_passed() && !is_decided.swap(true, SeqCst) {
            lock(&BLOCKED).extend(contact.map(|contact| (contact, finished)));
            return blocked();
        }
        permit.renew(monitor);
    }
}

/// What [`SendContext`] is made of.
struct Sending<'a> {
    monitor: &'a Monitor,
    settings: &'a Monitoring,
    may_send: &'a dyn Fn() -> bool,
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

    /// `answer_within` shortens the contact's timeout.
    fn send(&self, message: &ContactMessage, answer_within: Option<Duration>) -> SendOutcome {
        let Some(contact) = self.settings.contact(&message.contact) else {
            return not_sent("it was removed".into());
        };
        let mut contact = Contact::clone(contact);
        contact.timeout = contact.timeout.min(answer_within.unwrap_or(Duration::MAX));
        let impact = self.monitor.impact_for(message);
        self.with_context(|context| {
            contact::send(&contact, message, &SendContext { impact: impact.as_ref(), ..*context })
        })
    }
}

impl Monitor {
    /// The context for sending without a lease.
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

    /// The state of the services at this moment, if `message` is about the cluster.
    pub(super) fn impact_for(&self, message: &ContactMessage) -> Option<Impact> {
        message.notices.iter().find(|it| phrases::is_about_cluster(it))?;
        Impact::of(&self.control.get()?.upgrade()?.status())
    }

    /// The master's answer to a voter that asks whether it may write.
    pub(super) fn permit(
        &self,
        peer: &NodeId,
        term: Term,
        attempt: Option<PermitRequest>,
    ) -> LinkAnswer {
        let is_assigned = attempt.is_none_or(|request| {
            let (client, answer) = bounded(1);
            self.offer(LoopInput::Permit(peer.as_str().into(), request, client));
            answer.recv_timeout(PERMIT_MAX) == Ok(true)
        });
        match self.driver.lease().left_at(clock::now()) {
            Some((held, left)) if held == term && is_assigned => {
                LinkAnswer::Permit { for_ms: as_ms(left) }
            }
            _ => LinkAnswer::Refused(format!("{} has nothing for {peer} to send", self.node)),
        }
    }

    /// Makes a periodic send for `master`, which may be this node.
    pub(super) fn send_periodic(
        &self,
        term: Term,
        master: &NodeId,
        periodic: &PeriodicSend,
        reach_within: Option<Duration>,
    ) -> Result<(), String> {
        let committed = self.shown();
        let is_master = self.driver.snapshot().lease_holder.as_ref() == Some(master)
            || self.relaying_peer().is_some();
        if !is_master || committed.position.term != term {
            return Err(format!("{} does not follow {master}", self.node));
        }
        let settings = committed.monitoring().ok_or("cluster.yaml has no monitoring")?;
        let permit = Permit::new(self, term, master, None);
        let sending =
            Sending { monitor: self, settings, may_send: &|| permit.holds(self), reach_within };
        match periodic {
            PeriodicSend::Heartbeat => {
                let heartbeat = settings.heartbeat.as_ref().ok_or("it was removed")?;
                sending.with_context(|context| contact::heartbeat(heartbeat, context))
            }
            PeriodicSend::Refresh(contact) => self.refresh(&sending, contact),
        }
    }

    fn refresh(&self, sending: &Sending<'_>, contact: &Name) -> Result<(), String> {
        let Some(message) = delivery::refresh(&self.shown().record, contact, self.now().wall)
        else {
            return Ok(());
        };
        // It must not overtake the end of an incident, which any voter may be sending.
        let may_send = &|| {
            let is_permitted = (sending.may_send)();
            let record = Arc::clone(&self.shown().record);
            let mut open = message.notices.iter().filter(|it| it.kind != NoticeKind::Up);
            is_permitted
                && open.all(|it| {
                    record.incident(it.incident.number).is_some_and(|it| it.ended.is_none())
                })
        };
        let outcome = Sending { may_send, ..*sending }.send(&message, None);
        outcome.failure().map_or(Ok(()), |failure| Err(failure.reason.clone()))
    }
}
