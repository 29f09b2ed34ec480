//! What a daemon's identity checks keep from its node: the words of two processes that use one key
//! (R55), and of a disk that was rolled back (R54). A hello comes before the first word of each
//! process, and tells both sides.
//! Never decides by itself whether two processes live: the daemon's own detector does.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::duplicate_detector::{ALONE_MIN, DuplicateDetector, HelloVerdict, PROBATION};
use crate::types::NodeId as PeerName;

use crate::durable::Durable;
use crate::effects::Input;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::counters::Count;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::operator::meeting::Watch;
use crate::tests::sim::world::{Due, World};
use crate::types::StorageId;

/// What was heard of a disk is written down with the next record, or after this.
const KEPT_AFTER: Duration = Duration::from_secs(10);
/// Whoever lost a session or was refused calls again after the first of these at the earliest, and
/// after the second at the latest.
const CALLS_AGAIN: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(2)];

/// One run of a daemon.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Process {
    machine: usize,
    life: u64,
}

/// Who says something, and how many writes of its state are on disk by then.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Speaker {
    process: Process,
    written: u64,
}

/// How far the disks of voters have come, by the index of their names.
pub(super) type Marks = BTreeMap<usize, (StorageId, u64)>;

/// The session of a peer that called.
struct Session {
    process: Process,
    storage: StorageId,
    /// Its words count from then on.
    from: TrueTime,
    /// How many writes it named in its hello, until its words count.
    hello: Option<u64>,
}

/// What the daemon on one machine knows of the others.
#[derive(Default)]
pub(super) struct Checks {
    lives: DuplicateDetector,
    seen: Marks,
    /// The same as the state file has it.
    pub(super) kept: Marks,
    /// Since when the state file has not all of it.
    unkept_since: Option<TrueTime>,
    /// By the index of the peer's name.
    sessions: BTreeMap<usize, Session>,
    /// When whom this daemon may call again.
    calls: BTreeMap<usize, TrueTime>,
}

/// What one side says first.
struct Hello {
    process: Process,
    peer: usize,
    storage: StorageId,
    sequence: u64,
    seen: Option<(StorageId, u64)>,
}

/// What becomes of a message that arrives.
enum Admission {
    Heard,
    Later(TrueTime),
    Refused,
}

impl World {
    /// Who speaks when this machine does.
    pub(crate) fn speaker(&self, machine: usize) -> Speaker {
        let speaking = &self.machines[machine];
        let process = Process { machine, life: speaking.life };
        Speaker { process, written: speaking.disk.record().sequence }
    }

    /// A message arrives: strangers are not heard, and neither is who is doubted.
    pub(crate) fn arrive(&mut self, to: usize, by: Speaker, input: Box<Input>) {
        let admission = match &*input {
            _ if !self.is_let_in(to, &input, by.process.machine) => Admission::Refused,
            Input::Received { from, .. } if self.plan.has_copies => {
                self.admit(to, by, configs::index(from))
            }
            _ => Admission::Heard,
        };
        match admission {
            Admission::Heard => self.feed(to, *input),
            Admission::Later(at) => self.queue.put(at, Due::Deliver { to, by, input }),
            Admission::Refused => {}
        }
    }

    fn admit(&mut self, to: usize, by: Speaker, peer: usize) -> Admission {
        let session = self.checks(to).sessions.get(&peer);
        match session.filter(|session| session.process == by.process).map(|session| session.from) {
            Some(from) if self.now < from => Admission::Later(from),
            Some(_) => self.hear(to, by, peer),
            None => self.greet(to, by, peer),
        }
    }

    /// The words of an open session count, and so does how far the speaker's disk has come; unless
    /// another process of its name greeted while it waited.
    fn hear(&mut self, to: usize, by: Speaker, peer: usize) -> Admission {
        let is_checked = self.missing != Some(Missing::InstanceCheck);
        let checks = self.checks(to);
        let Some(session) = checks.sessions.get_mut(&peer) else { return Admission::Refused };
        let storage = session.storage;
        let hello = session.hello.take();
        let is_the_one = || checks.lives.is_the_one(&name(peer), instance(by.process));
        if hello.is_some() && is_checked && !is_the_one() {
            checks.sessions.remove(&peer);
            return Admission::Refused;
        }
        self.saw(to, peer, storage, by.written.max(hello.unwrap_or_default()));
        Admission::Heard
    }

    /// A process calls that has no session here: both say their hellos, and weigh the other's.
    fn greet(&mut self, to: usize, by: Speaker, peer: usize) -> Admission {
        let caller = by.process.machine;
        let callee = configs::index(&self.machines[to].id);
        let [near, far] = [self.wire(caller), self.wire(to)];
        let is_cut = self.network.is_cut(near, far) || self.network.is_cut(far, near);
        let now = self.now;
        let is_early = self.checks(caller).calls.get(&callee).is_some_and(|at| *at > now);
        if !self.lives(by.process) || !self.machines[to].is_awake() || is_cut || is_early {
            return Admission::Refused;
        }
        let theirs = self.hello(caller, callee);
        let ours = self.hello(to, peer);
        let is_taken_there = self.check_hello(caller, &ours).is_some();
        let verdict = self.check_hello(to, &theirs).filter(|_| is_taken_there);
        let Some(verdict) = verdict else {
            let [soonest, latest] = CALLS_AGAIN;
            let pause = self.machines[caller].draw.skewed(soonest, latest);
            let again = self.now.after(pause);
            self.checks(caller).calls.insert(callee, again);
            return Admission::Refused;
        };
        let older = self.checks(to).sessions.get(&peer).map(|session| session.process);
        let older = older.filter(|older| *older != by.process && self.lives(*older));
        if let Some(older) = older {
            let again = self.now.after(CALLS_AGAIN[0]);
            self.checks(older.machine).calls.insert(callee, again);
        }
        let is_doubtful = older.is_some() || verdict == HelloVerdict::Returned;
        let from = if is_doubtful && self.missing != Some(Missing::InstanceCheck) {
            self.now.after(PROBATION)
        } else {
            self.now
        };
        let storage = theirs.storage;
        let hello = Some(theirs.sequence);
        let session = Session { process: by.process, storage, from, hello };
        self.checks(to).sessions.insert(peer, session);
        self.admit(to, by, peer)
    }

    /// What `from` says first to the node with that index.
    fn hello(&mut self, from: usize, to: usize) -> Hello {
        let seen = self.checks(from).seen.get(&to).copied();
        let Speaker { process, written } = self.speaker(from);
        let peer = configs::index(&self.machines[from].id);
        let storage = self.identity(from).storage;
        Hello { process, peer, storage, sequence: written, seen }
    }

    /// None if there is no session with it.
    fn check_hello(&mut self, at: usize, theirs: &Hello) -> Option<HelloVerdict> {
        if self.missing != Some(Missing::RollbackCheck) {
            let ours = self.machines[at].disk.record();
            let storage = ours.identity.storage;
            let written = ours.sequence;
            let is_old = theirs.seen.is_some_and(|seen| seen.0 == storage && seen.1 > written);
            if is_old && self.is_at_home(at) {
                self.silence(at, Count::RollbacksNoticed);
            }
            let floor = self.checks(at).seen.get(&theirs.peer);
            if floor.is_some_and(|seen| seen.0 == theirs.storage && seen.1 > theirs.sequence) {
                return None;
            }
        }
        if self.missing == Some(Missing::InstanceCheck) {
            return Some(HelloVerdict::Known);
        }
        let running = self.machines[at].node.as_ref()?;
        let timeout = (running.committed().config.timing.dead_after() * 2).max(ALONE_MIN);
        let now = self.now.since(TrueTime::default());
        let lives = &mut self.checks(at).lives;
        let peer = name(theirs.peer);
        let instance = instance(theirs.process);
        let verdict = lives.check_instance(&peer, instance, String::new(), now, timeout);
        let HelloVerdict::Doubled { is_news, .. } = verdict else { return Some(verdict) };
        if is_news {
            self.counters.add(Count::DoublesNoticed);
        }
        let us = configs::index(&self.machines[at].id);
        self.checks(at).sessions.remove(&theirs.peer);
        for there in 0..self.plan.size {
            if configs::index(&self.machines[there].id) == theirs.peer {
                self.checks(there).sessions.remove(&us);
            }
        }
        None
    }

    fn lives(&self, process: Process) -> bool {
        let machine = &self.machines[process.machine];
        machine.life == process.life && machine.is_awake()
    }

    fn checks(&mut self, machine: usize) -> &mut Checks {
        &mut self.operators.as_mut().expect("somebody types").checks[machine]
    }

    // ---- how far disks have come -------------------------------------------------------------

    /// Only the disks that vote matter; less than before of one disk says nothing new.
    fn saw(&mut self, at: usize, peer: usize, storage: StorageId, sequence: u64) {
        let Some(running) = self.machines[at].node.as_ref() else { return };
        let id = configs::name(peer);
        let accepted = running.durable().accepted.config.members.find(&id);
        let member = accepted.or_else(|| running.committed().config.members.find(&id));
        let is_voter = member.is_some_and(|member| member.votes() && member.storage == storage);
        let now = self.now;
        let checks = self.checks(at);
        let known = checks.seen.get(&peer).filter(|seen| seen.0 == storage);
        if is_voter && known.is_none_or(|seen| seen.1 < sequence) {
            checks.seen.insert(peer, (storage, sequence));
            checks.unkept_since.get_or_insert(now);
        }
    }

    /// The state file was written, and what was seen of others with it.
    pub(crate) fn keep_marks(&mut self, node: usize) {
        if self.operators.is_some() {
            let checks = self.checks(node);
            (checks.kept, checks.unkept_since) = (checks.seen.clone(), None);
        }
    }

    /// A daemon begins with what its state file has.
    pub(crate) fn begin_checks(&mut self, node: usize) {
        if self.operators.is_some() {
            let kept = core::mem::take(&mut self.checks(node).kept);
            *self.checks(node) = Checks { seen: kept.clone(), kept, ..Checks::default() };
        }
    }

    /// A new state knows nothing of the others, and has forgotten nothing.
    pub(crate) fn forget_marks(&mut self, node: usize) {
        if let Some(operators) = self.operators.as_mut() {
            operators.checks[node].kept.clear();
            operators.is_old[node] = false;
            operators.watches[node] = Watch::default();
        }
    }

    /// A daemon has ended.
    pub(crate) fn end_checks(&mut self, node: usize) {
        if self.operators.is_none() {
            return;
        }
        let now = self.now;
        if self.checks(node).unkept_since.is_some_and(|at| now.since(at) >= KEPT_AFTER) {
            self.keep_marks(node);
        }
    }

    /// Whether every other node of its cluster has written down that this disk came further than
    /// `record`: a node that begins with it meets nobody who does not know.
    pub(super) fn is_known_to_be_old(&self, node: usize, record: &Durable) -> bool {
        let Some(operators) = &self.operators else { return false };
        let ours = &record.identity;
        let is_other = |other: &usize| {
            let machine = &self.machines[*other];
            let theirs = &machine.disk.record().identity;
            let is_there = !machine.is_away && !machine.is_gone && *other != node;
            is_there && machine.id != ours.node && theirs.cluster == ours.cluster
        };
        let knows = |other: usize| {
            let checks = &operators.checks[other];
            let is_kept = checks.unkept_since.is_some_and(|at| self.now.since(at) >= KEPT_AFTER);
            let marks = if is_kept { &checks.seen } else { &checks.kept };
            let seen = marks.get(&configs::index(&ours.node));
            seen.is_some_and(|seen| seen.0 == ours.storage && seen.1 > record.sequence)
        };
        let mut others = (0..self.plan.size).filter(is_other).peekable();
        others.peek().is_some() && others.all(knows)
    }
}

/// The name as the daemon's own code knows it.
fn name(index: usize) -> PeerName {
    PeerName::new(configs::NAMES[index]).expect("the names are valid")
}

/// The random number of a process.
fn instance(process: Process) -> u64 {
    process.life << 8 | u64::try_from(process.machine).expect("few machines")
}
