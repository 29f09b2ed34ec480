//! A small simulated cluster without faults, with methods for operations and single faults.
//!
//! Tests see only what operators see, and the content of the disks.

use core::time::Duration;

use crate::durable::{Document, Durable};
use crate::effects::{ClientReply, ClientRequest, Fitness, Input};
use crate::fitness::Unfitness;
use crate::membership::{Failback, MemberRole};
use crate::message::Message;
use crate::mutant::Mutation;
use crate::status::{CurrentRole, RankedMember, Status};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs::{self, Customs, Settings};
use crate::tests::sim::data::{Database, Replica};
use crate::tests::sim::disk::{Disk, Health};
use crate::tests::sim::guard::{Hooks, Temper};
use crate::tests::sim::machine::Nap;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::operator::Snapshot;
use crate::tests::sim::plan::Plan;
use crate::tests::sim::random::Draw;
use crate::tests::sim::trace::Detail;
use crate::tests::sim::world::{Due, Listener, World};
use crate::timing::Timing;
use crate::types::{Moment, Term};

/// Long enough for anything these tests wait for.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) const A: usize = 0;
pub(crate) const B: usize = 1;
pub(crate) const C: usize = 2;

/// A cluster of nodes `a`, `b`, `c` … with the lan timing.
pub(crate) struct TestCluster {
    pub(crate) world: World,
}

impl TestCluster {
    /// `size` nodes, failback after `failback`, all started.
    pub(crate) fn of(size: usize, failback: Failback) -> Self {
        let settings = Settings::plain(Timing::LAN, failback);
        Self::founded(size, settings)
    }

    /// `size` nodes that never fail back, under `timing`, of which the preferred one leads.
    pub(crate) fn timed(size: usize, timing: Timing) -> Self {
        let settings = Settings::plain(timing, Failback::Never);
        Self::lacking(None, &vec![MemberRole::Voter; size], settings)
    }

    /// Nodes for these roles under `settings`, of which the preferred one leads, with something
    /// `missing`.
    pub(crate) fn lacking(
        missing: Option<Missing>,
        roles: &[MemberRole],
        settings: Settings,
    ) -> Self {
        let mut cluster = Self::seeded(missing, roles, settings, 1);
        let nodes = 0..roles.len();
        cluster.await_that("all run", |cluster| nodes.clone().all(|node| cluster.is_up(node)));
        cluster.await_master(A);
        cluster
    }

    /// The same, with one more machine, which has no state yet.
    pub(crate) fn with_spare_machine(
        missing: Option<Missing>,
        roles: &[MemberRole],
        settings: Settings,
    ) -> Self {
        let mut plan = Plan::calm(&[roles, &[MemberRole::Observer]].concat(), settings);
        (plan.newcomers, plan.has_copies) = (1, true);
        let mut world = World::new(plan, Draw::new(1), missing, Detail::Kept);
        let founding = world.machines[A].disk.record().accepted.clone();
        world.employ_operators(founding);
        let mut cluster = Self { world };
        cluster.await_master(A);
        cluster
    }

    /// `size` nodes with the lan timing, failback after `failback`; chance follows `seed`.
    pub(crate) fn by_chance(size: usize, failback: Failback, seed: u64) -> Self {
        let settings = Settings::plain(Timing::LAN, failback);
        Self::seeded(None, &vec![MemberRole::Voter; size], settings, seed)
    }

    /// `size` nodes with the lan timing, every message and every write of which takes one
    /// millisecond, and somebody who hears of every fact. What is left to chance follows `seed`.
    pub(crate) fn overheard(
        size: usize,
        failback: Failback,
        seed: u64,
        listener: Listener,
    ) -> Self {
        Self::overheard_by(&vec![MemberRole::Voter; size], failback, seed, listener)
    }

    /// The same with those roles.
    pub(crate) fn overheard_by(
        roles: &[MemberRole],
        failback: Failback,
        seed: u64,
        listener: Listener,
    ) -> Self {
        let size = roles.len();
        let settings = Settings::plain(Timing::LAN, failback);
        let mut cluster = Self::seeded(None, roles, settings, seed);
        cluster.set_delay(Duration::from_millis(1));
        for node in 0..size {
            cluster.slow_disk(node, Duration::from_millis(1));
        }
        // All at once, so that a page about something else begins the same way every time.
        let now = cluster.world.now;
        cluster.world.queue.forget_after(now, |due| matches!(due, Due::Start { .. }));
        for node in 0..size {
            cluster.start(node);
        }
        cluster.world.listener = Some(listener);
        cluster
    }

    /// Three nodes with the lan timing under these customs, all started at once.
    pub(crate) fn under(customs: Customs, failback: Failback) -> Self {
        let settings = Settings { customs, ..Settings::plain(Timing::LAN, failback) };
        let mut cluster = Self::founded(3, settings);
        for node in 0..3 {
            cluster.start(node);
        }
        cluster
    }

    /// Nodes for these roles under `settings`; chance follows `seed`.
    pub(crate) fn cast(roles: &[MemberRole], settings: Settings, seed: u64) -> Self {
        Self::seeded(None, roles, settings, seed)
    }

    fn founded(size: usize, settings: Settings) -> Self {
        Self::seeded(None, &vec![MemberRole::Voter; size], settings, 1)
    }

    fn seeded(
        missing: Option<Missing>,
        roles: &[MemberRole],
        settings: Settings,
        seed: u64,
    ) -> Self {
        Self {
            world: World::new(Plan::calm(roles, settings), Draw::new(seed), missing, Detail::Kept),
        }
    }

    /// `size` nodes of which the preferred one leads, and which never fail back by themselves.
    pub(crate) fn led_by_a(size: usize) -> Self {
        Self::timed(size, Timing::LAN)
    }

    /// The state of `node`, which did not start yet, comes from this document.
    pub(crate) fn found_from(&mut self, node: usize, document: &Document) {
        let disk = &mut self.world.machines[node].disk;
        *disk = Disk::new(configs::founding(node, document), disk.latency);
    }

    // ---- verbs -------------------------------------------------------------------------------

    /// Lets the next event happen, if one is due by `limit`.
    pub(crate) fn advance(&mut self, limit: Duration) -> bool {
        let more = self.world.advance(TrueTime::default().after(limit));
        self.assert_sound();
        more
    }

    /// Asks a node for something and does not wait.
    pub(crate) fn client_request(&mut self, node: usize, client_request: ClientRequest) {
        self.world.ask(node, client_request);
    }

    /// Asks for a daemon to be started now.
    pub(crate) fn start(&mut self, node: usize) {
        self.world.queue.put(self.world.now, Due::Start { node });
    }

    pub(crate) fn run_for(&mut self, span: Duration) {
        self.world.run_for(span);
        self.assert_sound();
    }

    pub(crate) fn crash(&mut self, node: usize) {
        self.world.crash(node);
    }

    pub(crate) fn restart(&mut self, node: usize) {
        self.start(node);
        self.await_that("it starts", |cluster| cluster.is_up(node));
    }

    /// What runs under a master's lease ends, untold.
    pub(crate) fn end_work(&mut self, node: usize) {
        self.world.end_work(node);
    }

    /// What runs at `node` from now on ends at the last allowed moment.
    pub(crate) fn work_stubbornly(&mut self, node: usize) {
        self.world.machines[node].guard.set_temper(Temper::Stubborn);
    }

    /// Every node has these hooks from now on, and the master holds the resource.
    pub(crate) fn set_hooks(&mut self, hooks: Hooks) {
        for node in 0..self.world.plan.size {
            self.world.machines[node].guard.set_hooks(hooks);
            self.world.report_hooks(node);
            self.world.machines[node].guard.take_resource();
        }
        self.run_for(Duration::from_secs(1));
    }

    /// The nodes that hold the resource of the hooks.
    pub(crate) fn holders(&self) -> Vec<usize> {
        let holds = |node: &usize| self.world.machines[*node].guard.holds().is_some();
        (0..self.world.plan.size).filter(holds).collect()
    }

    pub(crate) fn pause(&mut self, node: usize) {
        self.world.put_to_sleep(node, Nap::Paused);
    }

    /// The machine sleeps; one of its clocks runs on.
    pub(crate) fn suspend(&mut self, node: usize) {
        self.world.put_to_sleep(node, Nap::Suspended);
    }

    /// The virtual machine stands still, and so do its clocks.
    pub(crate) fn halt(&mut self, node: usize) {
        self.suspend(node);
        let now = self.world.now;
        self.world.machines[node].clocks.stop(now);
    }

    pub(crate) fn resume(&mut self, node: usize) {
        self.world.resume(node);
    }

    /// Cuts the link in both directions.
    pub(crate) fn cut(&mut self, one: usize, other: usize) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Nothing that `from` sends reaches `to`.
    pub(crate) fn cut_one_way(&mut self, from: usize, to: usize) {
        self.world.network.cut(from, to);
    }

    /// Every message takes about this long from now on.
    pub(crate) fn slow_links(&mut self, delay: Duration) {
        let weather = &mut self.world.network.weather;
        (weather.delay_min, weather.delay_max) = (delay, delay + Duration::from_millis(1));
    }

    /// Every message takes exactly this long from now on.
    pub(crate) fn set_delay(&mut self, delay: Duration) {
        let weather = &mut self.world.network.weather;
        (weather.delay_min, weather.delay_max) = (delay, delay);
    }

    pub(crate) fn isolate(&mut self, node: usize) {
        for other in (0..self.world.plan.size).filter(|other| *other != node) {
            self.cut(node, other);
        }
    }

    pub(crate) fn heal(&mut self) {
        for from in 0..self.world.plan.size {
            for to in 0..self.world.plan.size {
                if self.world.network.mend_wholly(from, to) {
                    self.world.open_soon(from, to);
                }
            }
        }
    }

    pub(crate) fn break_disk(&mut self, node: usize) {
        self.world.machines[node].disk.health = Health::Failing;
    }

    /// This node's disk takes no record until `mend_disk`.
    pub(crate) fn fill_disk(&mut self, node: usize) {
        self.world.machines[node].disk.health = Health::Full;
    }

    pub(crate) fn mend_disk(&mut self, node: usize) {
        self.world.machines[node].disk.health = Health::Sound;
    }

    /// Writes of this node end after `latency` from now on.
    pub(crate) fn slow_disk(&mut self, node: usize, latency: Duration) {
        self.world.machines[node].disk.latency = (latency, latency + Duration::from_nanos(1));
    }

    /// Both clocks of this node run off by so many parts per million, beyond any bound.
    pub(crate) fn run_clocks_off(&mut self, node: usize, ppm: i64) {
        self.world.set_clock_rates(node, (ppm, ppm));
        let bound = &mut self.world.history.drift_ppm;
        *bound = ppm.unsigned_abs().max(*bound);
    }

    /// One clock of this node is fast by so many parts per million, the other is honest.
    pub(crate) fn slew_clock(&mut self, node: usize, ppm: i64) {
        self.world.set_clock_rates(node, (ppm, 0));
    }

    /// The data of `node` are this fresh from now on.
    pub(crate) fn set_freshness(&mut self, node: usize, freshness: u64) {
        self.set_fitness(node, true, freshness);
    }

    pub(crate) fn set_fitness(&mut self, node: usize, is_healthy: bool, freshness: u64) {
        let unfitness = (!is_healthy).then_some(Unfitness::Broken);
        let fitness = Fitness { unfitness, freshness: Some(freshness), ..Fitness::default() };
        self.world.feed(node, Input::Condition(fitness));
    }

    /// The master `a` writes from now on, under these customs, and every node has taken a sample.
    pub(crate) fn run_database(&mut self, customs: Customs) {
        self.edit_customs(A, customs);
        self.database();
        self.run_for(Duration::from_millis(5_500));
    }

    /// The database, which is added at the first call.
    pub(crate) fn database(&mut self) -> &mut Database {
        if self.world.database.is_none() {
            self.world.add_database();
        }
        self.world.database.as_mut().expect("it was just added")
    }

    pub(crate) fn replica(&mut self, node: usize) -> &mut Replica {
        &mut self.database().replicas[node]
    }

    /// How long the `position` command of each node takes.
    pub(crate) fn replica_times(&mut self, times: &[Duration]) {
        for (node, time) in times.iter().enumerate() {
            self.replica(node).sample_time = *time;
        }
    }

    /// A master may lack confirmed writes from now on.
    pub(crate) fn accept_loss(&mut self) {
        self.database().is_lossless = false;
    }

    /// The work at `node` is in order from now on, or is not.
    pub(crate) fn set_health(&mut self, node: usize, is_healthy: bool) {
        let unfitness = (!is_healthy).then_some(Unfitness::Broken);
        self.report_fitness(node, Fitness { unfitness, ..Fitness::default() });
    }

    pub(crate) fn report_fitness(&mut self, node: usize, fitness: Fitness) {
        self.world.feed(node, Input::Condition(fitness));
    }

    /// `original` is copied while it runs, and both go on. `callers` reach the copy instead.
    pub(crate) fn copy_machine(&mut self, original: usize, copy: usize, callers: &[usize]) {
        let answers = callers.iter().fold(0, |bits, caller| bits | 1 << caller);
        self.world.copy_state(original, copy);
        self.world.start_copy(original, copy, answers);
    }

    /// The machine starts with what was on its disk before.
    pub(crate) fn put_back(&mut self, node: usize, record: Durable) {
        self.world.start_from(node, Snapshot::of(record));
    }

    pub(crate) fn leave(&mut self, node: usize) {
        self.world.feed(node, Input::Leave);
    }

    /// Hands `message` to a node as if `from` had sent it.
    pub(crate) fn tell(&mut self, node: usize, from: usize, message: Message) {
        self.world.feed(node, Input::Received { from: configs::name(from), message });
        self.assert_sound();
    }

    /// Asks a node for something and waits for the answer.
    pub(crate) fn ask(&mut self, node: usize, client_request: ClientRequest) -> ClientReply {
        let request = self.world.ask(node, client_request);
        let has_answer = |world: &World| world.answers.iter().any(|(id, _)| *id == request);
        assert!(self.world.run_until(PATIENCE, has_answer), "no answer to {request:?}");
        let found = self.world.answers.iter().find(|(id, _)| *id == request);
        found.map(|(_, answer)| answer.clone()).expect("it was just seen")
    }

    /// Proposes the next document, with these contents, to a node.
    pub(crate) fn edit(&mut self, node: usize, failback: Failback) -> ClientReply {
        self.edit_to(node, Settings::plain(Timing::LAN, failback))
    }

    /// Proposes a document with another timing to a node.
    pub(crate) fn edit_timing(&mut self, node: usize, timing: Timing) -> ClientReply {
        self.edit_to(node, Settings::plain(timing, Failback::Never))
    }

    /// Proposes a document under other customs to a node.
    pub(crate) fn edit_customs(&mut self, node: usize, customs: Customs) -> ClientReply {
        let settings = configs::settings(&self.disk(node).committed);
        self.edit_to(node, Settings { customs, ..settings })
    }

    fn edit_to(&mut self, node: usize, settings: Settings) -> ClientReply {
        let client_request = self.next_edit(node, settings);
        self.ask(node, client_request)
    }

    /// Proposes a document in which the nodes are for something else, and does not wait.
    pub(crate) fn propose_roles(&mut self, node: usize, roles: &[MemberRole]) {
        let client_request = self.next_roles(node, roles);
        self.world.ask(node, client_request);
    }

    /// Proposes a document in which the nodes are for something else.
    pub(crate) fn edit_roles(&mut self, node: usize, roles: &[MemberRole]) -> ClientReply {
        let client_request = self.next_roles(node, roles);
        self.ask(node, client_request)
    }

    /// The wish to replace the document that `node` knows by one with these roles.
    pub(crate) fn next_roles(&mut self, node: usize, roles: &[MemberRole]) -> ClientRequest {
        let settings = configs::settings(&self.disk(node).committed);
        self.next_document(node, roles, settings)
    }

    /// Proposes a document with another timing, and does not wait.
    pub(crate) fn propose_timing(&mut self, node: usize, timing: Timing) {
        let committed = self.disk(node).committed;
        let settings = Settings { timing, ..configs::settings(&committed) };
        let client_request = self.next_document(node, &configs::roles(&committed), settings);
        self.world.ask(node, client_request);
    }

    fn next_document(
        &mut self,
        node: usize,
        roles: &[MemberRole],
        settings: Settings,
    ) -> ClientRequest {
        let revision = self.status(node).revision;
        self.world.edits += 1;
        let document = configs::document_of(roles, settings, self.world.edits);
        ClientRequest::Propose { revision, document: document.expect("somebody may lead") }
    }

    /// The wish to replace the document that `node` knows by the next one, with these contents.
    pub(crate) fn next_edit(&mut self, node: usize, settings: Settings) -> ClientRequest {
        let revision = self.status(node).revision;
        self.world.edits += 1;
        let roles = &self.world.plan.roles;
        let document = configs::document_of(roles, settings, self.world.edits);
        ClientRequest::Propose { revision, document: document.expect("somebody may lead") }
    }

    // ---- what is seen ------------------------------------------------------------------------

    pub(crate) fn status(&self, node: usize) -> Status {
        let machine = &self.world.machines[node];
        let running = machine.node.as_ref().expect("the node runs");
        running.status(machine.clocks.read(self.world.now))
    }

    /// The rules by which the daemon of `node` decides.
    pub(crate) fn rules(&self, node: usize) -> &Mutation {
        self.world.machines[node].node.as_ref().expect("the node runs").mutation()
    }

    pub(crate) fn ranking(&self, node: usize) -> Vec<RankedMember> {
        let machine = &self.world.machines[node];
        let running = machine.node.as_ref().expect("the node runs");
        running.ranking(machine.clocks.read(self.world.now))
    }

    pub(crate) fn is_up(&self, node: usize) -> bool {
        self.world.machines[node].node.is_some()
    }

    /// Whether nothing that `from` sends reaches `to`.
    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.world.network.is_cut(from, to)
    }

    /// How long until the clocks of a machine show `moment`, if neither runs off.
    pub(crate) fn until(&self, node: usize, moment: Moment) -> Duration {
        moment.held_since(self.world.machines[node].clocks.read(self.world.now))
    }

    /// The record on a node's disk.
    pub(crate) fn disk(&self, node: usize) -> Durable {
        self.world.machines[node].disk.record().clone()
    }

    pub(crate) fn acting(&self) -> Option<usize> {
        self.world.acting()
    }

    pub(crate) fn term(&self, node: usize) -> Term {
        self.status(node).term
    }

    pub(crate) fn now(&self) -> Duration {
        Duration::from_nanos(self.world.now.0)
    }

    pub(crate) fn await_master(&mut self, node: usize) {
        self.await_that("it acts", |cluster| cluster.acting() == Some(node));
    }

    pub(crate) fn await_no_master(&mut self) {
        self.await_that("nobody acts", |cluster| cluster.acting().is_none());
    }

    /// Runs until `is_so`; the oracles of the simulator look on all the while.
    pub(crate) fn await_that(&mut self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let limit = self.world.now.after(PATIENCE);
        while !is_so(self) {
            let more = self.world.advance(limit);
            self.assert_sound();
            assert!(more, "never came to be: {what}");
        }
    }

    /// Asserts that for `span` exactly `node` acts, without a break.
    pub(crate) fn assert_only_acting(&mut self, node: usize, span: Duration) {
        let limit = self.world.now.after(span);
        while self.world.advance(limit) {
            assert_eq!(self.acting(), Some(node), "at {:?}", self.now());
        }
        self.assert_sound();
        assert_eq!(self.status(node).current_role, CurrentRole::Master);
    }

    fn assert_sound(&self) {
        if let Some(broken) = &self.world.broken {
            panic!("{} {}: {}", broken.promise, broken.sentence, broken.detail);
        }
    }
}
