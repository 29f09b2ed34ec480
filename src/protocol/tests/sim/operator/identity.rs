//! Simulates the daemon's identity checks, which filter messages before they reach the protocol.
//!
//! The checks reject two kinds of peer:
//!
//! - A *duplicate* is one of two processes that run under the same name and key (R55). The daemon's
//!   real `DuplicateDetector` finds them.
//! - A node whose disk was *rolled back* (R54). Each node reports how often it has written its
//!   disk, and its peers remember the highest count, the *mark*. A lower count reveals the rollback
//!   (see the module `marks`).
//!
//! `arrive` is the entry point. It takes each message through three steps, in `admit`:
//!
//! 1. If the sending process has no session, `open_session` exchanges and checks two *hellos*.
//! 2. If the process may be a duplicate, its session begins with a *probation*. Its messages are
//!    delayed, so that the other process has time to reconnect and reveal the conflict.
//! 3. `accept_message` refuses a process that has turned out to be a duplicate, and otherwise
//!    raises the mark.
//!
//! A cloned machine runs under the name of its original, so a name does not identify a machine.
//! Every `NodeId` is a name, and every `usize` is the index of a machine. The predicates of
//! `safeguards()` are always true, except in mutation tests.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::duplicate_detector::{ALONE_MIN, DuplicateDetector, HelloVerdict, PROBATION};
use crate::effects::Input;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::counters::Count;
use crate::tests::sim::operator::marks::WriteCount;
use crate::tests::sim::world::{Due, World};
use crate::types::NodeId;

/// The minimum delay before a daemon reconnects after it has lost a session or was refused.
const RECONNECT_DELAY_MIN: Duration = Duration::from_millis(50);
/// The maximum delay before a daemon reconnects after it was refused.
const RECONNECT_DELAY_MAX: Duration = Duration::from_secs(2);

/// One run of a daemon.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Process {
    machine: usize,
    /// The machine's `instance_id` while this process ran. It differs for each start of the daemon.
    instance_id: u64,
}

impl Process {
    /// Returns a number that is unique among all machines. It replaces the random instance number
    /// of a real daemon.
    fn unique_number(self) -> u64 {
        let machine = u64::try_from(self.machine).expect("there are at most nine machines");
        (self.instance_id << 8) | machine
    }
}

/// The sender of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Speaker {
    process: Process,
    /// The sender's write count when it sent the message.
    writes: u64,
}

/// The state of one daemon's identity checks, apart from its marks. It is lost at a restart.
#[derive(Default)]
pub(super) struct Checks {
    detector: DuplicateDetector,
    /// The incoming session of each peer.
    sessions: BTreeMap<NodeId, Session>,
    /// For each peer: the earliest time at which this daemon may reconnect to it.
    reconnect_at: BTreeMap<NodeId, TrueTime>,
}

/// An incoming session from a peer.
struct Session {
    process: Process,
    /// The write count in the peer's hello.
    hello_count: WriteCount,
    /// When this session begins to deliver messages. That is normally when it opens. If the peer
    /// may be a duplicate of another process, it is the end of a waiting period (the *probation*).
    delivers_from: TrueTime,
    /// Whether a message of this session has been delivered.
    has_delivered: bool,
}

/// The first message that each side sends on a new connection.
struct Hello {
    process: Process,
    name: NodeId,
    write_count: WriteCount,
    /// The highest count of disk writes that the receiver has ever reported to the sender, if any.
    /// It lets the receiver detect that its own disk was rolled back.
    mark_for_receiver: Option<WriteCount>,
}

/// The result of checking a hello.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HelloOutcome {
    Accepted,
    /// The sender may be a duplicate, because another process has used its name in the meantime.
    Doubtful,
    Refused,
}

/// The decision whether an incoming message is delivered, delayed or dropped.
enum Admission {
    Delivered,
    DelayedUntil(TrueTime),
    Refused,
}

impl World {
    /// Resets the identity checks when the daemon on `machine` starts. These checks compare each
    /// peer's count of disk writes with the highest count seen before. The new daemon knows only
    /// the counts that were stored on disk.
    pub(crate) fn begin_checks(&mut self, machine: usize) {
        if self.operators.is_some() {
            *self.checks_mut(machine) = Checks::default();
            self.mark_table_mut(machine).load();
        }
    }

    // ---- messages ----------------------------------------------------------------------------

    /// Returns the sender information for a message that `machine` sends at this moment.
    pub(crate) fn speaker(&self, machine: usize) -> Speaker {
        Speaker { process: self.process_on(machine), writes: self.write_count(machine).writes }
    }

    /// Handles an input that arrives at machine `to`. Messages from unknown nodes are dropped. The
    /// identity checks apply only in runs that clone machines and roll back disks.
    pub(crate) fn arrive(&mut self, to: usize, by: Speaker, input: Box<Input>) {
        if !self.is_let_in(to, &input, by.process.machine) {
            return;
        }

        let admission = match &*input {
            Input::Received { from, .. } if self.plan.has_copies => self.admit(to, by, from),
            _ => Admission::Delivered,
        };
        match admission {
            Admission::Delivered => self.feed(to, *input),
            Admission::DelayedUntil(at) => self.queue.put(at, Due::Deliver { to, by, input }),
            Admission::Refused => {}
        }
    }

    /// Decides what happens to a message that `by` has sent under the name `peer`.
    fn admit(&mut self, to: usize, by: Speaker, peer: &NodeId) -> Admission {
        if self.session_of(to, peer, by.process).is_none() {
            self.open_session(to, peer, by.process);
        }
        let Some(session) = self.session_of(to, peer, by.process) else {
            return Admission::Refused;
        };

        if self.now < session.delivers_from {
            return Admission::DelayedUntil(session.delivers_from);
        }
        self.accept_message(to, by, peer)
    }

    /// Accepts a message on a session whose probation, if any, has ended.
    fn accept_message(&mut self, to: usize, by: Speaker, peer: &NodeId) -> Admission {
        let detects_duplicates = self.safeguards().detects_duplicates();
        let Checks { detector, sessions, .. } = self.checks_mut(to);
        let session = sessions.get_mut(peer).expect("`admit` has found the session");
        let mut count = WriteCount { storage: session.hello_count.storage, writes: by.writes };

        if !session.has_delivered {
            // Another process may have connected under the same name during the probation.
            if detects_duplicates && !detector.is_the_one(peer, by.process.unique_number()) {
                sessions.remove(peer);
                return Admission::Refused;
            }

            // The simulator exchanges the hellos only when a session's first message arrives. So
            // the hello is newer than that message, and may report more disk writes. Use the higher
            // count.
            count.writes = count.writes.max(session.hello_count.writes);
            session.has_delivered = true;
        }

        self.raise_mark(to, peer, count);
        Admission::Delivered
    }

    // ---- sessions ----------------------------------------------------------------------------

    /// Returns the incoming session of `peer` on machine `to`, if it belongs to `process`.
    fn session_of(&self, to: usize, peer: &NodeId, process: Process) -> Option<&Session> {
        self.checks(to).sessions.get(peer).filter(|session| session.process == process)
    }

    /// Opens a session from the process `caller`, whose node name is `peer`, to machine `to`. The
    /// two sides first exchange a hello message. No session opens if the caller cannot connect, or
    /// if either hello is refused.
    fn open_session(&mut self, to: usize, peer: &NodeId, caller: Process) {
        if !self.can_connect(caller, to) {
            return;
        }

        // Both hellos are checked even if the first is refused, because a check has side effects.
        let caller_hello = self.hello(caller.machine, &self.machines[to].id);
        let callee_hello = self.hello(to, peer);
        let at_caller = self.receive_hello(caller.machine, &callee_hello);
        let at_callee = self.receive_hello(to, &caller_hello);
        if at_caller == HelloOutcome::Refused || at_callee == HelloOutcome::Refused {
            let draw = &mut self.machines[caller.machine].draw;
            let delay = draw.skewed(RECONNECT_DELAY_MIN, RECONNECT_DELAY_MAX);
            self.delay_reconnect(caller.machine, to, delay);
            return;
        }

        // The new session replaces any other session under this name. If the process of that
        // session is still running, it will reconnect.
        let replaced = self.checks(to).sessions.get(peer).map(|session| session.process);
        let replaced = replaced.filter(|process| self.is_running(*process));
        if let Some(replaced) = replaced {
            self.delay_reconnect(replaced.machine, to, RECONNECT_DELAY_MIN);
        }

        let may_be_duplicate = replaced.is_some() || at_callee == HelloOutcome::Doubtful;
        let has_probation = may_be_duplicate && self.safeguards().detects_duplicates();
        let session = Session {
            process: caller,
            hello_count: caller_hello.write_count,
            delivers_from: if has_probation { self.now.after(PROBATION) } else { self.now },
            has_delivered: false,
        };
        self.checks_mut(to).sessions.insert(peer.clone(), session);
    }

    /// Returns whether `caller` can open a connection to machine `to` at this moment.
    fn can_connect(&self, caller: Process, to: usize) -> bool {
        let near = self.wire(caller.machine);
        let far = self.wire(to);
        let is_cut = self.network.is_cut(near, far) || self.network.is_cut(far, near);

        let reconnect_at = self.checks(caller.machine).reconnect_at.get(&self.machines[to].id);
        let must_wait = reconnect_at.is_some_and(|at| *at > self.now);
        self.is_running(caller) && self.machines[to].is_awake() && !is_cut && !must_wait
    }

    /// Keeps machine `from` from connecting to the node on machine `to` for the time `delay`.
    fn delay_reconnect(&mut self, from: usize, to: usize, delay: Duration) {
        let name = self.machines[to].id.clone();
        let at = self.now.after(delay);
        self.checks_mut(from).reconnect_at.insert(name, at);
    }

    /// Closes the sessions in both directions between `machine` and every machine that runs as
    /// `peer`.
    fn close_sessions(&mut self, machine: usize, peer: &NodeId) {
        let own_name = self.machines[machine].id.clone();
        self.checks_mut(machine).sessions.remove(peer);
        for other in 0..self.plan.size {
            if self.machines[other].id == *peer {
                self.checks_mut(other).sessions.remove(&own_name);
            }
        }
    }

    // ---- hellos ------------------------------------------------------------------------------

    /// Builds the hello that machine `from` sends to the node `receiver`.
    fn hello(&self, from: usize, receiver: &NodeId) -> Hello {
        Hello {
            process: self.process_on(from),
            name: self.machines[from].id.clone(),
            write_count: self.write_count(from),
            mark_for_receiver: self.mark_table(from).mark_for(receiver),
        }
    }

    /// Checks a hello that `machine` has received, first for rollbacks and then for a duplicate.
    fn receive_hello(&mut self, machine: usize, hello: &Hello) -> HelloOutcome {
        if self.safeguards().detects_rollbacks() {
            // A node that learns of a rollback of its own disk stops for good.
            if self.is_receiver_rolled_back(machine, hello) && self.may_run_daemon(machine) {
                self.silence(machine, Count::RollbacksNoticed);
            }
            if self.is_sender_rolled_back(machine, hello) {
                return HelloOutcome::Refused;
            }
        }

        if self.safeguards().detects_duplicates() {
            self.report_to_detector(machine, hello)
        } else {
            HelloOutcome::Accepted
        }
    }

    fn is_receiver_rolled_back(&self, receiver: usize, hello: &Hello) -> bool {
        hello.mark_for_receiver.is_some_and(|mark| mark.exceeds(self.write_count(receiver)))
    }

    fn is_sender_rolled_back(&self, receiver: usize, hello: &Hello) -> bool {
        let mark = self.mark_table(receiver).mark_for(&hello.name);
        mark.is_some_and(|mark| mark.exceeds(hello.write_count))
    }

    /// Passes `hello` to the `DuplicateDetector` of `machine`, which looks for two processes that
    /// use the same node name. If it finds them, `machine` closes all its sessions with that name.
    fn report_to_detector(&mut self, machine: usize, hello: &Hello) -> HelloOutcome {
        let Some(daemon) = self.machines[machine].node.as_ref() else {
            return HelloOutcome::Refused;
        };
        let timeout = (daemon.committed().config.timing.dead_after() * 2).max(ALONE_MIN);
        let now = self.now.since(TrueTime::default());
        let instance = hello.process.unique_number();
        let no_address = String::new();

        let detector = &mut self.checks_mut(machine).detector;
        match detector.check_instance(&hello.name, instance, no_address, now, timeout) {
            HelloVerdict::Known | HelloVerdict::New | HelloVerdict::AloneAgain => {
                HelloOutcome::Accepted
            }
            HelloVerdict::Returned => HelloOutcome::Doubtful,
            HelloVerdict::Doubled { is_news, .. } => {
                if is_news {
                    self.counters.add(Count::DoublesNoticed);
                }
                self.close_sessions(machine, &hello.name);
                HelloOutcome::Refused
            }
        }
    }

    // ---- accessors ---------------------------------------------------------------------------

    fn process_on(&self, machine: usize) -> Process {
        Process { machine, instance_id: self.machines[machine].instance_id }
    }

    /// Returns whether `process` is still the daemon on its machine, and is awake.
    fn is_running(&self, process: Process) -> bool {
        let machine = &self.machines[process.machine];
        machine.instance_id == process.instance_id && machine.is_awake()
    }

    fn write_count(&self, machine: usize) -> WriteCount {
        WriteCount::of(self.machines[machine].disk.record())
    }

    fn checks(&self, machine: usize) -> &Checks {
        &self.operator_state().checks[machine]
    }

    fn checks_mut(&mut self, machine: usize) -> &mut Checks {
        &mut self.operator_state_mut().checks[machine]
    }
}
