//! Schedules faults for critical moments of the protocol, such as right after an election win, a
//! commit, a demotion, or a restarted node's first heartbeat acknowledgement.
//!
//! A fault (a *strike*) is never injected directly. It is queued to occur shortly after the event.

use core::time::Duration;

use super::faults::{Kind, Strike};
use super::world::{Due, World};
use crate::effects::Event;
use crate::message::{Message, VoterDecision};

/// Once a run has had this many faults, protocol events trigger no further ones. Without a limit,
/// restarts could trigger further restarts forever.
const STRIKES_MAX: usize = 400;
/// How long after its start a daemon counts as newly started.
const JUST_STARTED: Duration = Duration::from_millis(100);
/// The faults that may hit a node that has just won an election or become master.
const AT_WINNERS: [Kind; 7] = [
    Kind::Deaf,
    Kind::Mute,
    Kind::Isolation,
    Kind::Crash,
    Kind::Pause,
    Kind::PowerLoss,
    Kind::FailingDisk,
];
/// The faults that may hit a node that has just committed a revision of cluster.yaml.
const AT_COMMITS: [Kind; 4] = [Kind::Isolation, Kind::Crash, Kind::Pause, Kind::Suspend];
/// The faults that may hit a node that has just granted a vote, acknowledged a heartbeat, or begun
/// to give up mastership.
const AT_GIVERS: [Kind; 5] =
    [Kind::QuickRestart, Kind::Crash, Kind::OneWayCut, Kind::Isolation, Kind::FailingDisk];

impl World {
    /// Possibly schedules a fault for `node`, which has just reported `event`.
    pub(crate) fn aim(&mut self, node: usize, event: &Event) {
        match event {
            Event::Won { .. } | Event::Elected { .. } => self.aim_at(node, &AT_WINNERS),
            Event::DocumentCommitted { .. } => self.aim_at(node, &AT_COMMITS),
            Event::HandoverBegun { .. } => self.aim_at(node, &AT_GIVERS),
            // Possibly restore the links of a master at the very moment at which it steps down.
            Event::Demoted { .. } => self.aim_within(node, &[Kind::Relief], Duration::ZERO),
            _ => {}
        }
    }

    /// Possibly schedules a fault for the sender or the receiver of `message`, which has just been
    /// sent.
    pub(crate) fn aim_at_message(&mut self, from: usize, to: usize, message: &Message) {
        match message {
            Message::VoteReply(vote_reply) if vote_reply.verdict == VoterDecision::Granted => {
                self.aim_at(from, &AT_GIVERS);
            }
            Message::Release(_) | Message::TimeoutNow(_) => {
                let target = if self.storm.one_in(2) { from } else { to };
                self.aim_at(target, &AT_GIVERS);
            }
            Message::HeartbeatAck(_) => {
                let started_at = self.history.up_since.get(&from);
                let has_just_started =
                    started_at.is_some_and(|at| self.now.since(*at) < JUST_STARTED);
                if has_just_started {
                    self.aim_at(from, &AT_GIVERS);
                }
            }
            _ => {}
        }
    }

    /// Decides at random whether the current event gets a timed fault.
    fn is_aimed(&mut self) -> bool {
        // Inject no new fault while replaying a recorded run (`is_scripted`). The recording already
        // contains the faults that this code injected in the original run.
        let may_inject = self.is_stormy && !self.is_scripted && self.struck.len() < STRIKES_MAX;
        may_inject && self.storm.percent(self.plan.aim)
    }

    /// Possibly schedules one of `kinds` to hit `node` within the next 20 ms.
    fn aim_at(&mut self, node: usize, kinds: &[Kind]) {
        self.aim_within(node, kinds, Duration::from_millis(20));
    }

    /// Decides at random whether to inject a fault into `node`, at most `limit` from now. The fault
    /// is one of `kinds`, leaving out the kinds that are disabled in this run.
    fn aim_within(&mut self, node: usize, kinds: &[Kind], limit: Duration) {
        if !self.is_aimed() {
            return;
        }

        let enabled = kinds.iter().copied().filter(|kind| self.plan.kinds.contains(kind));
        let enabled: Vec<Kind> = enabled.collect();
        if enabled.is_empty() {
            return;
        }

        let kind = self.storm.pick(&enabled);
        // Delay the fault by at least 1 ns, so that its timestamp is later than that of the event
        // that triggered it. If the timestamps were equal, a replay of this run would inject the
        // fault before the event.
        let delay = self.storm.skewed(Duration::ZERO, limit).max(Duration::from_nanos(1));
        let soon = self.now.after(delay);
        let strike = Strike { kind, at: Some(node), dice: self.storm.bits() };
        self.struck.push((soon, strike));
        self.queue.put(soon, Due::Strike { epoch: self.epoch, strike });
    }
}
