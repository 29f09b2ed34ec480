//! The daemon's events: their severity and text, and a ring buffer of the most recent ones.
//!
//! [`quorate_wire::codes`] defines the stable names of the events.
//!
//! A *subscriber* (or *follower*) is a reader of new events, such as the `event` hook. Each
//! subscriber has a bounded channel. If that channel is full, events are dropped for that
//! subscriber, which is later told how many it has missed.

pub mod acting_log;
pub(crate) mod async_writer;
pub mod history;
pub(crate) mod log_levels;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, TrySendError, bounded};
use quorate_protocol::effects::{ChangeReason, ComparedPosition, ElectionTiming, Event};
use quorate_protocol::message::VoteRefusal;
use quorate_protocol::outlook::MasterPosition;
use quorate_protocol::status::TermEnd;
use quorate_protocol::types::{NodeId, Term};
use quorate_settings::names;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_wire::codes::{self, Code};
use quorate_wire::control::{CauseReport, ChangeReport, ComparedReport, EventReport, SCHEMA};

use crate::events::history::History;

/// The number of recent events that the ring buffer keeps.
pub(crate) const EVENTS_KEPT: usize = 256;

/// The maximum number of unread events for each subscriber. Further events are dropped for that
/// subscriber.
pub(crate) const FOLLOWER_QUEUE_MAX: usize = 256;

/// The time at which an event happened.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Stamp {
    /// The wall-clock time, as text.
    pub time: String,
    /// Milliseconds since the daemon started.
    pub uptime_ms: u64,
}

/// Returns the details of a `MasterChanged` event, or `None` for any other event.
fn change(event: &Event) -> Option<Box<ChangeReport>> {
    let Event::MasterChanged { from, to, term, silent_for, end, .. } = event else { return None };

    let from = from.as_ref().map(NodeId::to_string);
    let to = to.as_ref().map(NodeId::to_string);
    let silent_ms = silent_for.map(|span| u64::try_from(span.as_millis()).unwrap_or(u64::MAX));
    let cause = end
        .as_ref()
        .map(|end| CauseReport { code: codes::of_end(end).to_string(), message: end.to_string() });
    Some(Box::new(ChangeReport { from, to, term: term.0, silent_ms, cause }))
}

/// For a failed election, returns why each voter did not grant its vote: the code of its refusal,
/// or the code for a missing reply. Returns an empty map for any other event.
fn refusals(event: &Event) -> BTreeMap<String, String> {
    let Event::ElectionFailed { refusals, silent, .. } = event else { return BTreeMap::new() };

    let mut reasons = BTreeMap::new();
    for (node, why) in refusals {
        reasons.insert(node.to_string(), codes::of_refusal(why).to_string());
    }
    for node in silent {
        reasons.insert(node.to_string(), Code::NoAnswer.to_string());
    }
    reasons
}

/// Returns the data positions that a `Compared` event lists, or an empty list for any other event.
fn positions(event: &Event) -> Vec<ComparedReport> {
    let Event::Compared { positions, .. } = event else { return Vec::new() };

    let report = |position: &ComparedPosition| ComparedReport {
        node: position.node.to_string(),
        value: position.value,
        current: position.is_current,
    };
    positions.iter().map(report).collect()
}

/// Returns the code, reason and message for an event of the election protocol.
pub fn describe(event: &Event) -> DaemonEvent {
    let new = |code, message: String| DaemonEvent::new(code, message);
    match event {
        Event::Standing { term } => {
            new(Code::Standing, format!("requesting votes for term {term}"))
        }
        Event::ElectionFailed { term, refusals, silent } => {
            new(Code::ElectionFailed, election_failed_message(*term, refusals, silent))
        }
        Event::Compared { term, positions, last_master } => {
            new(Code::PositionsCompared, comparison_message(*term, positions, last_master.as_ref()))
        }
        Event::DataLost(loss) => new(Code::DataLost, loss.to_string()),
        Event::Won { term } => {
            new(Code::Won, format!("won the election for term {term}; waiting for the lease"))
        }
        Event::Elected { term, election_timing } => {
            new(Code::Elected, elected_message(*term, election_timing))
        }
        Event::Demoted { term, reason } => {
            new(Code::Demoted, format!("no longer master (term {term}): {reason}"))
                .with_reason(codes::of_stop(reason))
        }
        Event::StopConfirmed { term } => new(
            Code::StopConfirmed,
            format!("everything that ran as master in term {term} has stopped"),
        ),
        Event::MasterChanged { from, to, term, reason, end, .. } => {
            let now = to.as_ref().map_or_else(
                || "there is no master".to_owned(),
                |to| format!("{to} is now master"),
            );
            let before = match from {
                Some(previous) if from != to => format!(", previously {previous}"),
                Some(_) | None => String::new(),
            };
            let cause = match (reason, end) {
                (ChangeReason::Released, Some(TermEnd::Stopped(cause))) => format!(" ({cause})"),
                (_, _) => String::new(),
            };
            new(Code::MasterChanged, format!("{now}{before} (term {term}): {reason}{cause}"))
                .with_reason(codes::of_change(reason))
        }
        Event::QuorumChanged { has_quorum: true, have, need } => new(
            Code::QuorumGained,
            format!("quorum: {} reachable, {need} needed", names::count(*have, "voter")),
        ),
        Event::QuorumChanged { has_quorum: false, have, need } => new(
            Code::QuorumLost,
            format!("no quorum: only {} reachable, {need} needed", names::count(*have, "voter")),
        ),
        Event::PeerChanged { peer, is_heard: true } => {
            new(Code::PeerHeard, format!("{peer} is reachable"))
        }
        Event::PeerChanged { peer, is_heard: false } => {
            new(Code::PeerSilent, format!("{peer} stopped responding"))
        }
        Event::HearingChanged { peer, hears_us: true } => {
            new(Code::PeerBothWays, format!("{peer} receives messages from this node again"))
        }
        Event::HearingChanged { peer, hears_us: false } => new(
            Code::PeerOneWay,
            format!("{peer} receives nothing from this node: the link works in one direction only"),
        ),
        Event::DocumentCommitted { position, revision } => new(
            Code::DocumentCommitted,
            format!("cluster.yaml committed at {position}, revision {revision}"),
        ),
        Event::HandoverBegun { to, reason } => {
            let message = match to {
                Some(to) => format!("handing over to {to}: {reason}"),
                None => format!("giving up mastership: {reason}"),
            };
            new(Code::HandoverBegun, message).with_reason(codes::of_stop(reason))
        }
        Event::HandoverCalledOff { why } => {
            new(Code::HandoverCalledOff, format!("handover called off: {why}"))
                .with_reason(codes::of_handover(why))
        }
        Event::Alarm(alarm) => new(codes::of_alarm(alarm), alarm.to_string()),
    }
}

fn elected_message(term: Term, election_timing: &ElectionTiming) -> String {
    let as_ms = |span: Duration| span.as_secs_f64() * 1_000.0;
    let detect = as_ms(election_timing.detect);
    let vote = as_ms(election_timing.vote);
    let commit = as_ms(election_timing.commit);

    format!(
        "this node is master (term {term}, detect {detect:.1} ms, vote {vote:.1} ms, commit \
         {commit:.1} ms)"
    )
}

/// Builds the message that lists the data positions (how recent each node's data is) that a
/// candidate has compared in the election for `term`. `last` is the previous master's last known
/// position.
fn comparison_message(
    term: Term,
    positions: &[ComparedPosition],
    last: Option<&MasterPosition>,
) -> String {
    let text = |ComparedPosition { node, value, is_current }: &ComparedPosition| match value {
        Some(value) if *is_current => format!("{node} {value}"),
        Some(value) => format!("{node} {value} (last known value, no new sample)"),
        None => format!("{node} unknown"),
    };
    let positions = positions.iter().map(text).collect::<Vec<_>>().join(", ");

    let last = last.map(|it| format!("; the last master, {}, was at {}", it.master, it.value));
    format!("data positions compared for term {term}: {positions}{}", last.unwrap_or_default())
}

fn election_failed_message(
    term: Term,
    refusals: &[(NodeId, VoteRefusal)],
    silent: &[NodeId],
) -> String {
    let refused = refusals.iter().map(|(node, why)| format!("{node}: {why}"));
    let quiet = silent.iter().map(|node| format!("{node}: no answer"));
    let reasons: Vec<String> = refused.chain(quiet).collect();
    let reasons = if reasons.is_empty() { "no votes".to_owned() } else { reasons.join("; ") };
    format!("not elected for term {term} ({reasons})")
}

/// One subscriber's stream of new events. If the subscriber falls too far behind, events are
/// dropped, and an `events-lost` event reports their number instead.
#[derive(Debug)]
pub(crate) struct EventStream {
    events: Receiver<Arc<EventReport>>,
    /// The sequence number of the latest event that was dropped. The `EventRing` updates it through
    /// a weak reference.
    newest_lost: Arc<AtomicU64>,
    /// The sequence number of the last event that was returned or reported as lost.
    seen: u64,
    /// The term of the last event that this stream returned. If the stream has to insert an
    /// `events-lost` event, that event gets the same term.
    term: u64,
    /// The daemon's uptime at the time of the last event that this stream returned. It is used as
    /// the uptime of an `events-lost` event, if the stream has to insert one.
    uptime_ms: u64,
    /// An event that arrived after a gap. It is held back until the gap has been reported.
    next: Option<Arc<EventReport>>,
    node: NodeId,
}

impl EventStream {
    /// Waits up to `timeout` for the next event. If events were dropped, first returns an
    /// `events-lost` event, whose timestamp comes from `time`.
    pub(crate) fn next(
        &mut self,
        timeout: Duration,
        time: impl Fn() -> String,
    ) -> Result<Arc<EventReport>, RecvTimeoutError> {
        // Return the event that was held back while the previous call reported a gap.
        if let Some(next) = self.next.take() {
            return Ok(self.advance_to(next));
        }

        // Report dropped events now, without waiting for a later event to reveal the gap. But first
        // return the older events that are still in the queue.
        //
        // `newest_lost` is read before the queue is tested. An empty queue then proves that all
        // events from before that loss have been returned.
        let newest_lost = self.newest_lost.load(SeqCst);
        if self.events.is_empty() && newest_lost > self.seen {
            return Ok(self.report_lost(newest_lost, time()));
        }

        // Wait for the next event. If its sequence number reveals a gap, return an `events-lost`
        // event first, and keep the received event for the next call.
        let next = self.events.recv_timeout(timeout)?;
        if next.seq > self.seen + 1 {
            let last = next.seq - 1;
            self.next = Some(next);
            return Ok(self.report_lost(last, time()));
        }
        Ok(self.advance_to(next))
    }

    /// Records `event` as the last returned event, and returns it.
    fn advance_to(&mut self, event: Arc<EventReport>) -> Arc<EventReport> {
        self.seen = event.seq;
        self.term = event.term;
        self.uptime_ms = event.uptime_ms;
        event
    }

    /// Returns an `events-lost` event for the missed events, up to the sequence number `last`.
    fn report_lost(&mut self, last: u64, time: String) -> Arc<EventReport> {
        let lost = last - self.seen;
        self.seen = last;

        let daemon_event = DaemonEvent::new(
            Code::EventsLost,
            format!("{lost} events are missing here: they were not read fast enough"),
        );
        let stamp = Stamp { time, uptime_ms: self.uptime_ms };
        let report = report(daemon_event, &self.node, Term(self.term), stamp);
        Arc::new(EventReport { seq: last, lost, ..report })
    }
}

/// The sending end of one `EventStream`.
#[derive(Debug)]
struct EventSubscriber {
    events: Sender<Arc<EventReport>>,
    /// The sequence number of the latest event that did not fit into the queue. The `EventStream`
    /// owns this value, so `upgrade` fails once the reader has dropped its stream.
    newest_lost: Weak<AtomicU64>,
}

impl EventSubscriber {
    /// Sends `event`, or marks it as lost if the queue is full. Returns false if the subscriber has
    /// dropped its stream.
    fn send(&self, event: &Arc<EventReport>) -> bool {
        match self.events.try_send(Arc::clone(event)) {
            Ok(()) => true,
            Err(TrySendError::Full(_)) => {
                let Some(newest_lost) = self.newest_lost.upgrade() else { return false };
                newest_lost.store(event.seq, SeqCst);
                true
            }
            Err(TrySendError::Disconnected(_)) => false,
        }
    }
}

/// A ring buffer of recent events, together with the subscribers to new events.
#[derive(Debug, Default)]
pub(crate) struct EventRing {
    /// The sequence number of the latest event. The first event has the number 1.
    last_seq: u64,
    /// The most recent events, oldest first.
    kept: VecDeque<Arc<EventReport>>,
    followers: Vec<EventSubscriber>,
    history: Option<History>,
}

impl EventRing {
    /// Publishes the protocol event `event`, which happened on `node` in `term`. It is logged at
    /// `level`, or by default at the level of its severity. Never blocks.
    pub(crate) fn push_event(
        &mut self,
        event: &Event,
        level: Option<log::Level>,
        node: &NodeId,
        term: Term,
        stamp: Stamp,
    ) {
        let described = describe(event);
        let code = described.code;
        let level = level.unwrap_or(described.severity.log_level());
        let refusals = refusals(event);
        let change = change(event);
        let positions = positions(event);
        let report = report(described, node, term, stamp);

        self.publish(code, level, EventReport { refusals, change, positions, ..report });
    }

    /// Publishes an event that does not come from the election protocol. Never blocks.
    pub(crate) fn push_daemon_event(
        &mut self,
        event: DaemonEvent,
        node: &NodeId,
        term: Term,
        stamp: Stamp,
    ) {
        // The shutdown logs a last line of its own.
        let is_detail = event.code == Code::DaemonStopped;
        let level = if is_detail { log::Level::Debug } else { event.severity.log_level() };
        self.publish(event.code, level, report(event, node, term, stamp));
    }

    /// Publishes the `daemon-started` event. `previous_write` is the time at which the previous
    /// daemon last wrote its state. The event is logged at debug level, because the line `serving`
    /// follows it.
    pub(crate) fn push_start(
        &mut self,
        event: DaemonEvent,
        previous_write: Option<String>,
        node: &NodeId,
        term: Term,
        stamp: Stamp,
    ) {
        let code = event.code;
        self.publish(
            code,
            log::Level::Debug,
            EventReport { previous_write, ..report(event, node, term, stamp) },
        );
    }

    /// Makes the ring also write future events to `history`.
    pub(crate) fn set_history(&mut self, history: History) {
        self.history = Some(history);
    }

    /// Returns the event history, if one has been set.
    pub(crate) fn history(&self) -> Option<&History> {
        self.history.as_ref()
    }

    /// Numbers `report`, and passes it to the log, the history, the subscribers and the ring
    /// buffer.
    fn publish(&mut self, code: Code, level: log::Level, mut report: EventReport) {
        self.last_seq += 1;
        report.seq = self.last_seq;

        log::log!(level, "{}", report.message);
        if let Some(history) = &self.history
            && code.row().is_kept_in_history
        {
            history.keep(&report);
        }

        let report = Arc::new(report);
        // Send the event to each subscriber, and remove the subscribers that have dropped their
        // streams.
        self.followers.retain(|follower| follower.send(&report));

        if self.kept.len() == EVENTS_KEPT {
            self.kept.pop_front();
        }
        self.kept.push_back(report);
    }

    /// Returns the events in the ring buffer, oldest first.
    pub(crate) fn kept(&self) -> Vec<Arc<EventReport>> {
        self.kept.iter().cloned().collect()
    }

    /// Returns the events in the ring buffer, and a stream of all later events.
    pub(crate) fn follow(&mut self, node: &NodeId) -> (Vec<Arc<EventReport>>, EventStream) {
        // Remove the subscribers that have dropped their streams. `publish` also removes them, but
        // it runs only when an event occurs, so they could pile up in quiet periods.
        self.followers.retain(|follower| follower.newest_lost.strong_count() > 0);

        let (sender, events) = bounded(FOLLOWER_QUEUE_MAX);
        let newest_lost = Arc::new(AtomicU64::new(0));
        let follower =
            EventSubscriber { events: sender, newest_lost: Arc::downgrade(&newest_lost) };
        self.followers.push(follower);

        // The stream counts all existing events as seen, so it returns only future ones.
        let latest = self.kept.back();
        let stream = EventStream {
            events,
            newest_lost,
            seen: self.last_seq,
            term: latest.map_or(0, |event| event.term),
            uptime_ms: latest.map_or(0, |event| event.uptime_ms),
            next: None,
            node: node.clone(),
        };
        (self.kept(), stream)
    }
}

/// Converts `daemon_event` to an `EventReport` whose optional fields are empty.
pub(crate) fn report(
    daemon_event: DaemonEvent,
    node: &NodeId,
    term: Term,
    stamp: Stamp,
) -> EventReport {
    let Stamp { time, uptime_ms } = stamp;
    let DaemonEvent { code, severity, reason, message } = daemon_event;

    EventReport {
        schema: SCHEMA,
        seq: 0,
        time,
        uptime_ms,
        node: node.to_string(),
        term: term.0,
        code: code.to_string(),
        level: severity.level().into(),
        reason: reason.map(|reason| reason.to_string()),
        change: None,
        refusals: BTreeMap::new(),
        positions: Vec::new(),
        previous_write: None,
        lost: 0,
        message,
    }
}
