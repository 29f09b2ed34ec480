//! Executes the steps of a transcript on a simulated cluster, and records the resulting log lines.
//!
//! A transcript is a documented scenario. It consists of blocks, each of which has some steps (see
//! `script.rs`) and the log lines that these steps produce.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};

use crate::effects::{ActivityOrder, ClientRequest};
use crate::membership::Failback;
use crate::message::Message;
use crate::tests::sim::configs::{self, Settings};
use crate::tests::sim::history::Fact;
use crate::tests::test_cluster::{PATIENCE, TestCluster};
use crate::timing::Timing;
use crate::types::Term;

use super::note::{self, Note};
use super::script::{Condition, Step, name};
use super::story::{BeatId, Fate, Story};

/// The `failback` setting that every `edit` step requests. It differs from the initial setting of
/// every cluster, so the edit is a real change.
const EDITED: Failback = Failback::After(Duration::from_mins(1));

/// How long a new cluster runs undisturbed after its first election, so that all nodes connect to
/// each other.
const SETTLING: Duration = Duration::from_secs(1);

/// The index of the node that wins the election if all nodes start together.
const PREFERRED: usize = 0;

/// A simulated cluster, and the log of what happens in it.
pub(super) struct Scene {
    stage: TestCluster,
    /// Receives the events of the simulation.
    note_receiver: Receiver<Note>,
    /// The log of the current block of the transcript.
    story: Story,
    /// The simulated time at which the current block of steps began.
    began: Duration,
    /// The node that acted as master in each term.
    actors: BTreeMap<Term, usize>,
}

impl Scene {
    /// Creates a cluster of `size` voters, whose daemons start as soon as the simulation runs.
    pub(super) fn found(size: usize, failback: Option<Duration>, seed: u64) -> Self {
        let (sender, note_receiver) = channel();
        let failback = failback.map_or(Failback::Never, Failback::After);
        let listener = Box::new(move |fact: &Fact<'_>| {
            if let Some(note) = Note::of(fact) {
                // The send cannot fail, because the receiver lives in the same struct as the
                // cluster that calls this listener.
                sender.send(note).expect("the scene still owns the receiver");
            }
        });

        let stage = TestCluster::with_listener(size, failback, seed, listener);
        Self {
            stage,
            note_receiver,
            story: Story::default(),
            began: Duration::ZERO,
            actors: BTreeMap::new(),
        }
    }

    /// Runs the cluster until the preferred node is master and all nodes know it. Most transcripts
    /// start from this state.
    pub(super) fn settle(&mut self) {
        self.run(PATIENCE, |scene| scene.stage.acting() == Some(PREFERRED));
        // Keep running for `SETTLING`, so that all nodes connect to each other. `|_| false` means
        // that no condition ends the run early.
        self.run(SETTLING, |_| false);
        self.begin();
    }

    /// Begins an empty log for a new block of steps. Its timestamps are relative to the current
    /// time.
    pub(super) fn begin(&mut self) {
        self.began = self.stage.now();
        self.story = Story::default();
    }

    /// Returns the log lines of the current block.
    pub(super) fn lines(&self) -> Vec<String> {
        self.story.lines(self.time())
    }

    /// Executes one step, which changes the cluster, lets time pass, or checks an expectation.
    /// `text` is the step as the transcript spells it, for the log and for error messages.
    pub(super) fn play(&mut self, step: &Step, text: &str) -> Result<(), String> {
        let stage = &self.stage;
        match *step {
            Step::Run(span) => {
                self.run(span, |_| false);
                Ok(())
            }
            Step::RunUntil(ref condition) => self.run_until(condition, text),
            // Check the condition against the entire log, skipping 0 entries.
            Step::Expect(ref condition) => ensure(self.is_met(condition, 0), text),
            Step::ExpectOnly { node, span } => self.watch(node, span, text),
            Step::ExpectTerm { node, term } => ensure(stage.term(node).0 == term, text),
            Step::ExpectSameDocument { one, other } => {
                let one = stage.disk(one).accepted;
                let other = stage.disk(other).accepted;
                ensure((one.position, one.hash) == (other.position, other.hash), text)
            }
            // All other steps change the cluster. They are logged as events that belong to no node.
            _ => {
                self.story.log_action(self.time(), "", text);
                self.change_cluster(step);
                self.record_notes();
                Ok(())
            }
        }
    }

    /// Applies a fault, a repair or an operator's request to the cluster.
    fn change_cluster(&mut self, step: &Step) {
        let stage = &mut self.stage;
        match *step {
            Step::Cut { one, other } => stage.cut(one, other),
            Step::CutOneWay { from, to } => stage.cut_one_way(from, to),
            Step::Isolate(node) => stage.isolate(node),
            Step::Heal => stage.heal(),
            Step::Delay(delay) => stage.set_delay(delay),
            Step::Crash(node) => stage.crash(node),
            Step::Restart(node) => {
                // If the old daemon is acting as master, leave a note of its term on the machine.
                // The restarted daemon reads that note.
                let machine = &mut stage.world.machines[node];
                machine.recorded = machine.acting().map(|term| (term, machine.instance_id));

                stage.crash(node);
                stage.end_work(node);
                stage.start(node);
            }
            Step::Start(node) => stage.start(node),
            Step::BreakDisk(node) => stage.break_disk(node),
            Step::MendDisk(node) => stage.mend_disk(node),
            Step::Edit(node) => {
                let settings = Settings::plain(Timing::LAN, EDITED);
                let client_request = stage.next_edit(node, settings);
                stage.client_request(node, client_request);
            }
            Step::HandOver { from, to } => {
                stage.client_request(from, ClientRequest::Transfer { to: Some(configs::name(to)) });
            }
            // `Found`, the step that creates the cluster, was handled when this scene was created.
            // The other steps listed here do not change the cluster.
            Step::Found { .. }
            | Step::Run(_)
            | Step::RunUntil(_)
            | Step::Expect(_)
            | Step::ExpectOnly { .. }
            | Step::ExpectTerm { .. }
            | Step::ExpectSameDocument { .. } => {}
        }
    }

    /// Returns the time since the current block of steps began.
    fn time(&self) -> Duration {
        self.stage.now() - self.began
    }

    /// Runs the simulation for `span`, or until `is_done` holds. Returns whether `is_done` held.
    fn run(&mut self, span: Duration, is_done: impl Fn(&Self) -> bool) -> bool {
        let limit = self.stage.now() + span;
        while !is_done(self) {
            if !self.stage.advance(limit) {
                return false;
            }
            self.record_notes();
        }

        true
    }

    /// Runs the simulation until `condition` is met. Fails if that takes longer than `PATIENCE`.
    fn run_until(&mut self, condition: &Condition, text: &str) -> Result<(), String> {
        // Only log lines that are added from here on can meet the condition.
        let skipped = self.story.len();
        let was_met = self.run(PATIENCE, |scene| scene.is_met(condition, skipped));
        if was_met { Ok(()) } else { Err(format!("never came to be: {text}")) }
    }

    /// Runs the simulation for `span`, and fails unless `node` acts as master the whole time.
    fn watch(&mut self, node: usize, span: Duration, text: &str) -> Result<(), String> {
        let is_not_master = |scene: &Self| scene.stage.acting() != Some(node);
        let was_interrupted = self.run(span, is_not_master);
        ensure(!was_interrupted, text)
    }

    /// Returns whether `condition` is met. The first `skipped` log entries are ignored.
    fn is_met(&self, condition: &Condition, skipped: usize) -> bool {
        match condition {
            Condition::Acts(node) => self.stage.acting() == Some(*node),
            Condition::SomebodyActs => self.stage.acting().is_some(),
            Condition::NobodyActs => self.stage.acting().is_none(),
            Condition::Line { node, words } => self.story.has_line(skipped, name(*node), words),
        }
    }

    /// Logs the events that have arrived since the last call. They all get the current simulated
    /// time as their timestamp.
    fn record_notes(&mut self) {
        let mut notes: Vec<Note> = self.note_receiver.try_iter().collect();
        notes.sort_by_key(Note::place);
        for note in notes {
            self.record_note(note);
        }
    }

    /// Adds one event to the log.
    fn record_note(&mut self, note: Note) {
        let at = self.time();

        match note {
            Note::Wrote { node, before, after } => {
                if let Some(words) = note::of_write(&before, &after) {
                    self.story.log_action(at, name(node), &words);
                }
            }
            Note::Started { node } => {
                self.story.log_action(at, name(node), &note::of_start(&self.stage.disk(node)));
            }
            Note::Died { term } => {
                let who = self.actors.get(&term).map_or("", |node| name(*node));
                self.story.log_action(at, who, &format!("all that acted here in {term:?} is dead"));
            }
            Note::Told { node, event } => {
                if let Some(words) = note::of_event(&event) {
                    self.story.log_action(at, name(node), &words);
                }
            }
            Note::Ordered { node, order } => self.record_order(node, order),
            Note::Began { node, term } => {
                self.story.log_action(at, name(node), &format!("ACTS as master in {term:?}"));
                self.actors.insert(term, node);
            }
            Note::Said { from, to, message } => self.record_message(from, to, &message),
            Note::Answered { answer } => self.story.log_action(at, "", &note::of_answer(&answer)),
        }
    }

    /// Logs an order that `node` gives to its supervisor.
    fn record_order(&mut self, node: usize, order: ActivityOrder) {
        let at = self.time();
        // `ms` converts a reading of the node's clocks to a timestamp for the log, in milliseconds.
        let ms = |moment| (at + self.stage.until(node, moment)).as_millis();
        let words = match order {
            ActivityOrder::Start { term, until, .. } => {
                format!("orders its guard: act in {term:?} until {} ms", ms(until))
            }
            ActivityOrder::Stop { term, kill } | ActivityOrder::Drain { term, kill, .. } => {
                format!("orders its guard: stop {term:?} now, kill at {} ms", ms(kill))
            }
            // A lease extension gets no log line of its own. It is shown on the line of the latest
            // heartbeats.
            ActivityOrder::Extend { until, .. } => {
                let until = at + self.stage.until(node, until);
                return self.story.extend(node, until);
            }
        };

        self.story.log_action(at, name(node), &words);
    }

    /// Logs a message from one node to another, and whether it can arrive.
    fn record_message(&mut self, from: usize, to: usize, message: &Message) {
        let at = self.time();
        let fate = if !self.stage.is_up(to) {
            Fate::Down
        } else if self.stage.is_cut(from, to) {
            Fate::Cut
        } else {
            Fate::Arrives
        };

        match message {
            Message::Heartbeat(beat) => {
                let id = BeatId { master: from, term: beat.term, sequence: beat.sequence };
                self.story.heartbeat(at, id, to, fate);
            }
            Message::HeartbeatAck(ack) => {
                let refusal = note::of_verdict(&ack.verdict);
                let id = BeatId { master: to, term: ack.term, sequence: ack.sequence };
                self.story.answer(id, from, fate, refusal);
            }
            _ => {
                if let Some(words) = note::of_message(message) {
                    self.story.log_message(at, from, to, fate, words);
                }
            }
        }
    }
}

/// Turns an unmet expectation into an error that quotes the `text` of its step.
fn ensure(is_met: bool, text: &str) -> Result<(), String> {
    if is_met { Ok(()) } else { Err(format!("not so: {text}")) }
}
