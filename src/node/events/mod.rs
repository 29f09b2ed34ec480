//! Events of this daemon: severity, text, and a ring buffer of the latest ones.
//! [`quorate_config::wire::codes`] has their stable names. Each follower has a bounded channel; if that is
//! full, events are dropped for that follower, and their number is reported to it.

pub mod acting_log;
pub(crate) mod async_writer;
pub mod history;
pub mod logger;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, TrySendError, bounded};
use quorate_config::settings::names;
use quorate_config::wire::codes::{self, Code, Severity};
use quorate_config::wire::control::{ChangeReport, ComparedReport, EventReport, SCHEMA};
use quorate_protocol::effects::{ComparedPosition, ElectionTiming, Event};
use quorate_protocol::message::VoteRefusal;
use quorate_protocol::outlook::MasterPosition;
use quorate_protocol::types::{NodeId, Term};

use crate::events::history::History;

/// How many events are kept for later readers.
pub(crate) const EVENTS_KEPT: usize = 256;

/// How many events a follower may lag behind before it loses some.
pub(crate) const FOLLOWER_QUEUE_MAX: usize = 256;

/// An event as the log and the followers get it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DaemonEvent {
    pub code: Code,
    pub severity: Severity,
    pub reason: Option<Code>,
    /// The event as one sentence.
    pub message: String,
}

impl DaemonEvent {
    /// An event with the severity that the table has for `code`.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, severity: code.row().severity, reason: None, message: message.into() }
    }

    /// For a code that reports both good and bad outcomes.
    pub(crate) fn with_severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    pub(crate) fn with_reason(self, reason: Code) -> Self {
        Self { reason: Some(reason), ..self }
    }
}

/// When an event happened.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Stamp {
    /// By the wall clock.
    pub time: String,
    /// Milliseconds since the daemon started.
    pub uptime_ms: u64,
}

/// The change of master, if there was one.
fn change(event: &Event) -> Option<Box<ChangeReport>> {
    let Event::MasterChanged { from, to, term, silent_for, .. } = event else { return None };
    let [from, to] = [from, to].map(|id| id.as_ref().map(NodeId::to_string));
    let silent_ms = silent_for.map(|span| u64::try_from(span.as_millis()).unwrap_or(u64::MAX));
    Some(Box::new(ChangeReport { from, to, term: term.0, silent_ms }))
}

/// The voters that refused their vote, with the codes of the reasons.
fn refusals(event: &Event) -> BTreeMap<String, String> {
    let Event::ElectionFailed { refusals, silent, .. } = event else { return BTreeMap::new() };
    let refused = refusals.iter().map(|(node, why)| (node, codes::of_refusal(why)));
    let all = refused.chain(silent.iter().map(|node| (node, Code::NoAnswer)));
    let mut refusals = BTreeMap::new();
    refusals.extend(all.map(|(node, why)| (node.to_string(), why.to_string())));
    refusals
}

fn positions(event: &Event) -> Vec<ComparedReport> {
    let Event::Compared { positions, .. } = event else { return Vec::new() };
    let report = |it: &ComparedPosition| ComparedReport {
        node: it.node.to_string(),
        value: it.value,
        current: it.is_current,
    };
    positions.iter().map(report).collect()
}

/// The code, reason and message of an event of the protocol.
pub fn describe(event: &Event) -> DaemonEvent {
    let new = |code, message: String| DaemonEvent::new(code, message);
    match event {
        Event::Standing { term } => {
            new(Code::Standing, format!("requesting votes for term {term}"))
        }
        Event::ElectionFailed { term, refusals, silent } => {
            new(Code::ElectionFailed, failure(*term, refusals, silent))
        }
        Event::Compared { term, positions, last_master } => {
            new(Code::PositionsCompared, comparison(*term, positions, last_master.as_ref()))
        }
        Event::Won { term } => {
            new(Code::Won, format!("won the election for term {term}; waiting for the lease"))
        }
        Event::Elected { term, election_timing } => {
            new(Code::Elected, elected(*term, election_timing))
        }
        Event::Demoted { term, reason } => {
            new(Code::Demoted, format!("no longer master (term {term}): {reason}"))
                .with_reason(codes::of_stop(reason))
        }
        Event::StopConfirmed { term } => new(
            Code::StopConfirmed,
            format!("everything that ran as master in term {term} has stopped"),
        ),
        Event::MasterChanged { from, to, term, reason, .. } => {
            let now = to.as_ref().map_or_else(
                || "there is no master".to_owned(),
                |to| format!("{to} is now master"),
            );
            let before = match from {
                Some(previous) if from != to => format!(", previously {previous}"),
                Some(_) | None => String::new(),
            };
            new(Code::MasterChanged, format!("{now}{before} (term {term}): {reason}"))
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

fn elected(term: Term, election_timing: &ElectionTiming) -> String {
    let ElectionTiming { detect, vote, commit } = election_timing;
    let [detect, vote, commit] = [detect, vote, commit].map(|part| part.as_secs_f64() * 1_000.0);
    format!(
        "this node is master (term {term}, detect {detect:.1} ms, vote {vote:.1} ms, commit \
         {commit:.1} ms)"
    )
}

fn comparison(term: Term, positions: &[ComparedPosition], last: Option<&MasterPosition>) -> String {
    let text = |ComparedPosition { node, value, is_current }: &ComparedPosition| match value {
        Some(value) if *is_current => format!("{node} {value}"),
        Some(value) => format!("{node} {value} (last known value, no new sample)"),
        None => format!("{node} unknown"),
    };
    let positions = positions.iter().map(text).collect::<Vec<_>>().join(", ");
    let last = last.map(|it| format!("; the last master, {}, was at {}", it.master, it.value));
    format!("data positions compared for term {term}: {positions}{}", last.unwrap_or_default())
}

fn failure(term: Term, refusals: &[(NodeId, VoteRefusal)], silent: &[NodeId]) -> String {
    let refused = refusals.iter().map(|(node, why)| format!("{node}: {why}"));
    let quiet = silent.iter().map(|node| format!("{node}: no answer"));
    let reasons: Vec<String> = refused.chain(quiet).collect();
    let reasons = if reasons.is_empty() { "no votes".to_owned() } else { reasons.join("; ") };
    format!("not elected for term {term} ({reasons})")
}

/// All events from now on, for one follower. If it lags too far behind, events are dropped, and
/// their number is reported in their place.
#[derive(Debug)]
pub(crate) struct EventStream {
    events: Receiver<Arc<EventReport>>,
    /// The latest event that was dropped; the ring buffer holds the only other reference.
    newest_lost: Arc<AtomicU64>,
    /// The latest event that was returned, with its term and time.
    seen: u64,
    term: u64,
    uptime_ms: u64,
    /// The event after a gap, while the gap is being reported.
    next: Option<Arc<EventReport>>,
    node: NodeId,
}

impl EventStream {
    /// The next event, or the number of missing events before it, with the current `time`.
    pub(crate) fn next(
        &mut self,
        timeout: Duration,
        time: impl Fn() -> String,
    ) -> Result<Arc<EventReport>, RecvTimeoutError> {
        if let Some(next) = self.next.take() {
            return Ok(self.advance_to(next));
        }
        // Read first: an event that was lost by now is either before all that follow, or shows as a
        // gap between them.
        let newest_lost = self.newest_lost.load(SeqCst);
        if self.events.is_empty() && newest_lost > self.seen {
            return Ok(self.report_lost(newest_lost, time()));
        }
        let next = self.events.recv_timeout(timeout)?;
        if next.seq > self.seen + 1 {
            let last = next.seq - 1;
            self.next = Some(next);
            return Ok(self.report_lost(last, time()));
        }
        Ok(self.advance_to(next))
    }

    fn advance_to(&mut self, event: Arc<EventReport>) -> Arc<EventReport> {
        (self.seen, self.term, self.uptime_ms) = (event.seq, event.term, event.uptime_ms);
        event
    }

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

#[derive(Debug)]
struct EventSubscriber {
    events: Sender<Arc<EventReport>>,
    newest_lost: Weak<AtomicU64>,
}

impl EventSubscriber {
    /// Returns whether the follower still exists.
    fn send(&self, event: &Arc<EventReport>) -> bool {
        match self.events.try_send(Arc::clone(event)) {
            Ok(()) => true,
            Err(TrySendError::Full(_)) => {
                let newest_lost = self.newest_lost.upgrade();
                newest_lost.map(|newest_lost| newest_lost.store(event.seq, SeqCst)).is_some()
            }
            Err(TrySendError::Disconnected(_)) => false,
        }
    }
}

/// The latest events, and the followers of the next ones.
#[derive(Debug, Default)]
pub(crate) struct EventRing {
    last_seq: u64,
    kept: VecDeque<Arc<EventReport>>,
    followers: Vec<EventSubscriber>,
    attempts: u32,
    history: Option<History>,
}

impl EventRing {
    /// Stores and forwards `event`, which happened to `node` in `term`. Never blocks.
    pub(crate) fn push_event(&mut self, event: &Event, node: &NodeId, term: Term, stamp: Stamp) {
        let described = describe(event);
        let DaemonEvent { code, severity, reason, .. } = described;
        let refusals = refusals(event);
        let change = change(event);
        let positions = positions(event);
        let report = report(described, node, term, stamp);
        // An election is one line in the log, that of `elected`.
        let is_detail = code == Code::Won || reason == Some(Code::ElectedHere);
        let level = self.log_level(code, severity);
        let level = if is_detail { log::Level::Debug } else { level };
        self.publish(code, level, EventReport { refusals, change, positions, ..report });
    }

    /// Stores and forwards an event of the daemon of `node`, in `term`. Never blocks.
    pub(crate) fn push_daemon_event(
        &mut self,
        event: DaemonEvent,
        node: &NodeId,
        term: Term,
        stamp: Stamp,
    ) {
        self.publish(event.code, event.severity.log_level(), report(event, node, term, stamp));
    }

    /// The same for `daemon-started`, with the time of the last write before that start.
    pub(crate) fn push_start(
        &mut self,
        event: DaemonEvent,
        previous_write: Option<String>,
        node: &NodeId,
        term: Term,
        stamp: Stamp,
    ) {
        let code = event.code;
        let level = event.severity.log_level();
        self.publish(
            code,
            level,
            EventReport { previous_write, ..report(event, node, term, stamp) },
        );
    }

    /// Also stores events in `history` from now on.
    pub(crate) fn keep_in(&mut self, history: History) {
        self.history = Some(history);
    }

    /// The event history.
    pub(crate) fn history(&self) -> Option<&History> {
        self.history.as_ref()
    }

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
        self.followers.retain(|follower| follower.send(&report));
        if self.kept.len() == EVENTS_KEPT {
            self.kept.pop_front();
        }
        self.kept.push_back(report);
    }

    /// A cluster without a majority keeps trying, which must not fill its log.
    fn log_level(&mut self, code: Code, severity: Severity) -> log::Level {
        if code == Code::Standing {
            self.attempts = self.attempts.saturating_add(1);
        } else if matches!(code, Code::MasterChanged | Code::Elected) {
            self.attempts = 0;
        }
        let is_first_attempt = severity == Severity::Attempt && self.attempts <= 1;
        if is_first_attempt { log::Level::Info } else { severity.log_level() }
    }

    /// The stored events, oldest first.
    pub(crate) fn kept(&self) -> Vec<Arc<EventReport>> {
        self.kept.iter().cloned().collect()
    }

    /// The stored events, and all later ones. Followers that left are also removed here, so that
    /// they do not accumulate while there are no events.
    pub(crate) fn follow(&mut self, node: &NodeId) -> (Vec<Arc<EventReport>>, EventStream) {
        self.followers.retain(|follower| follower.newest_lost.strong_count() > 0);
        let (sender, events) = bounded(FOLLOWER_QUEUE_MAX);
        let newest_lost = Arc::new(AtomicU64::new(0));
        let follower =
            EventSubscriber { events: sender, newest_lost: Arc::downgrade(&newest_lost) };
        self.followers.push(follower);
        let node = node.clone();
        let (term, uptime_ms) =
            self.kept.back().map_or((0, 0), |event| (event.term, event.uptime_ms));
        let seen = self.last_seq;
        (self.kept(), EventStream { events, newest_lost, seen, term, uptime_ms, next: None, node })
    }
}

/// The report of `daemon_event`, without the optional fields.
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
