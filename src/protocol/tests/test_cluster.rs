//! A small simulated cluster for scripted tests. It has no random faults. Instead, a test calls
//! methods to perform operations and to inject individual faults.
//!
//! Tests can observe only what an operator could, and the contents of the disks.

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
use crate::tests::sim::guard::{ExitSpeed, Hooks};
use crate::tests::sim::machine::SleepState;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::operator::Snapshot;
use crate::tests::sim::plan::Plan;
use crate::tests::sim::random::Draw;
use crate::tests::sim::trace::Detail;
use crate::tests::sim::world::{Due, Listener, World};
use crate::timing::Timing;
use crate::types::{Moment, Term};

/// The timeout, in simulated time, for every condition that a test waits for.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) const A: usize = 0;
pub(crate) const B: usize = 1;
pub(crate) const C: usize = 2;

/// A simulated cluster of the nodes `a`, `b`, `c` and so on. By default it uses the LAN timing.
pub(crate) struct TestCluster {
    pub(crate) world: World,
}

impl TestCluster {
    /// Creates a cluster of `size` voters with the given `failback`. The daemons start once time
    /// advances.
    pub(crate) fn of(size: usize, failback: Failback) -> Self {
        let settings = Settings::plain(Timing::LAN, failback);
        Self::founded(size, settings)
    }

    /// Creates a cluster of `size` voters with `timing` and no failback, and waits until `a` is
    /// master.
    pub(crate) fn timed(size: usize, timing: Timing) -> Self {
        let settings = Settings::plain(timing, Failback::Never);
        Self::led_by_a_with(None, &vec![MemberRole::Voter; size], settings)
    }

    /// Creates a cluster with one node for each of `roles`, and waits until all nodes are up and
    /// `a` is master. `missing` is a safety rule to disable.
    pub(crate) fn led_by_a_with(
        missing: Option<Missing>,
        roles: &[MemberRole],
        settings: Settings,
    ) -> Self {
        let mut cluster = Self::seeded(missing, roles, settings, 1);
        let nodes = 0..roles.len();
        cluster.await_that("all daemons are running", |cluster| {
            nodes.clone().all(|node| cluster.is_up(node))
        });
        cluster.await_master(A);
        cluster
    }

    /// Like `led_by_a_with`, but adds a spare machine that has no state yet. Simulated operators
    /// can copy another machine onto it.
    pub(crate) fn with_spare_machine(
        missing: Option<Missing>,
        roles: &[MemberRole],
        settings: Settings,
    ) -> Self {
        let mut plan = Plan::calm(&[roles, &[MemberRole::Observer]].concat(), settings);
        plan.newcomers = 1;
        plan.has_copies = true;

        let mut world = World::new(plan, Draw::new(1), missing, Detail::Kept);
        let founding = world.machines[A].disk.record().accepted.clone();
        world.employ_operators(founding);

        let mut cluster = Self { world };
        cluster.await_master(A);
        cluster
    }

    /// Like `of`, but uses `seed` for all random choices.
    pub(crate) fn with_seed(size: usize, failback: Failback, seed: u64) -> Self {
        let settings = Settings::plain(Timing::LAN, failback);
        Self::seeded(None, &vec![MemberRole::Voter; size], settings, seed)
    }

    /// Creates a cluster of `size` voters that passes every simulated event to `listener`. Every
    /// message and every disk write takes one millisecond. All other random choices use `seed`.
    pub(crate) fn with_listener(
        size: usize,
        failback: Failback,
        seed: u64,
        listener: Listener,
    ) -> Self {
        Self::with_roles_and_listener(&vec![MemberRole::Voter; size], failback, seed, listener)
    }

    /// Like `with_listener`, but creates one node for each of `roles`.
    pub(crate) fn with_roles_and_listener(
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

        // Start all daemons at the same time, so that every transcript begins in the same way.
        let now = cluster.world.now;
        cluster.world.queue.forget_after(now, |due| matches!(due, Due::Start { .. }));
        for node in 0..size {
            cluster.start(node);
        }

        cluster.world.listener = Some(listener);
        cluster
    }

    /// Creates a cluster of three voters with the election settings `customs`, and starts all
    /// daemons at the same time.
    pub(crate) fn under(customs: Customs, failback: Failback) -> Self {
        let settings = Settings { customs, ..Settings::plain(Timing::LAN, failback) };
        let mut cluster = Self::founded(3, settings);
        for node in 0..3 {
            cluster.start(node);
        }
        cluster
    }

    /// Creates a cluster with one node for each of `roles`, and uses `seed` for all random choices.
    pub(crate) fn with_roles(roles: &[MemberRole], settings: Settings, seed: u64) -> Self {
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

    /// Creates a cluster of `size` voters without failback, and waits until `a` is master.
    pub(crate) fn led_by_a(size: usize) -> Self {
        Self::timed(size, Timing::LAN)
    }

    /// Replaces the initial state of `node` by one that is created from `document`. The node must
    /// not have started yet.
    pub(crate) fn found_from(&mut self, node: usize, document: &Document) {
        let disk = &mut self.world.machines[node].disk;
        *disk = Disk::new(configs::founding(node, document), disk.latency);
    }

    // ---- operations and faults ---------------------------------------------------------------

    /// Processes the next event if it is due by the simulated time `limit`. Returns whether there
    /// was such an event.
    pub(crate) fn advance(&mut self, limit: Duration) -> bool {
        let was_due = self.world.advance(TrueTime::default().after(limit));
        self.assert_sound();
        was_due
    }

    /// Sends a client request to `node` without waiting for the reply.
    pub(crate) fn client_request(&mut self, node: usize, client_request: ClientRequest) {
        self.world.ask(node, client_request);
    }

    /// Schedules the daemon of `node` to start at the current time.
    pub(crate) fn start(&mut self, node: usize) {
        self.world.queue.put(self.world.now, Due::Start { node });
    }

    pub(crate) fn run_for(&mut self, span: Duration) {
        self.world.run_for(span);
        self.assert_sound();
    }

    /// Kills the daemon of `node`. It stays down until the test starts it again.
    pub(crate) fn crash(&mut self, node: usize) {
        self.world.crash(node);
    }

    /// Starts the daemon of `node`, and waits until it is running.
    pub(crate) fn restart(&mut self, node: usize) {
        self.start(node);
        self.await_that("the daemon is running", |cluster| cluster.is_up(node));
    }

    /// Ends the programs that run under the lease of `node`, although the daemon has not ordered
    /// them to stop.
    pub(crate) fn end_work(&mut self, node: usize) {
        self.world.end_work(node);
    }

    /// Makes the programs on `node` stop only at the last allowed moment.
    pub(crate) fn work_stubbornly(&mut self, node: usize) {
        self.world.machines[node].guard.set_exit_speed(ExitSpeed::Stubborn);
    }

    /// Installs `hooks` on every node. The hooks simulate acquiring and releasing a resource. The
    /// current master gets that resource at once, as if its `master` hook had already run.
    pub(crate) fn set_hooks(&mut self, hooks: Hooks) {
        for node in 0..self.world.plan.size {
            self.world.machines[node].guard.set_hooks(hooks);
            self.world.report_hooks(node);
            self.world.machines[node].guard.take_resource();
        }
        self.run_for(Duration::from_secs(1));
    }

    /// Returns the nodes that hold the resource that the hooks manage.
    pub(crate) fn holders(&self) -> Vec<usize> {
        let holds = |node: &usize| self.world.machines[*node].guard.holds().is_some();
        (0..self.world.plan.size).filter(holds).collect()
    }

    /// Pauses the daemon of `node`, as SIGSTOP does. Its programs keep running.
    pub(crate) fn pause(&mut self, node: usize) {
        self.world.put_to_sleep(node, SleepState::Paused);
    }

    pub(crate) fn hang_client(&mut self, node: usize) {
        self.world.hang_client(node);
    }

    /// Suspends the machine. Its boot clock keeps running, and its raw monotonic clock stops.
    pub(crate) fn suspend(&mut self, node: usize) {
        self.world.put_to_sleep(node, SleepState::Suspended);
    }

    /// Freezes the machine and both of its clocks, as pausing a virtual machine does.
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

    /// Cuts the link in one direction, so that all messages from `from` to `to` are lost.
    pub(crate) fn cut_one_way(&mut self, from: usize, to: usize) {
        self.world.network.cut(from, to);
    }

    /// Sets the latency of all messages to `delay`, plus up to one millisecond of jitter.
    pub(crate) fn slow_links(&mut self, delay: Duration) {
        let weather = &mut self.world.network.weather;
        weather.delay_min = delay;
        weather.delay_max = delay + Duration::from_millis(1);
    }

    /// Sets the latency of all messages to exactly `delay`.
    pub(crate) fn set_delay(&mut self, delay: Duration) {
        let weather = &mut self.world.network.weather;
        weather.delay_min = delay;
        weather.delay_max = delay;
    }

    pub(crate) fn isolate(&mut self, node: usize) {
        for other in (0..self.world.plan.size).filter(|other| *other != node) {
            self.cut(node, other);
        }
    }

    /// Repairs all links.
    pub(crate) fn heal(&mut self) {
        for from in 0..self.world.plan.size {
            for to in 0..self.world.plan.size {
                // Reconnect only the links that had a fault.
                if self.world.network.mend_wholly(from, to) {
                    self.world.open_soon(from, to);
                }
            }
        }
    }

    /// Makes the next write to the disk of `node` fail with an I/O error.
    pub(crate) fn break_disk(&mut self, node: usize) {
        self.world.machines[node].disk.health = Health::Failing;
    }

    /// Fills the disk of `node`, so that it rejects all writes until `mend_disk` is called.
    pub(crate) fn fill_disk(&mut self, node: usize) {
        self.world.machines[node].disk.health = Health::Full;
    }

    pub(crate) fn mend_disk(&mut self, node: usize) {
        self.world.machines[node].disk.health = Health::Sound;
    }

    /// Sets the latency of disk writes on `node`.
    pub(crate) fn slow_disk(&mut self, node: usize, latency: Duration) {
        self.world.machines[node].disk.latency = (latency, latency + Duration::from_nanos(1));
    }

    /// Makes both clocks of `node` drift by `ppm` parts per million. The invariant checks assume a
    /// maximum drift, which is raised to `ppm` if it is lower.
    pub(crate) fn run_clocks_off(&mut self, node: usize, ppm: i64) {
        self.world.set_clock_rates(node, (ppm, ppm));
        let bound = &mut self.world.history.drift_ppm;
        *bound = ppm.unsigned_abs().max(*bound);
    }

    /// Makes the boot clock of `node` run fast by `ppm` parts per million. Its raw monotonic clock
    /// stays accurate.
    pub(crate) fn slew_clock(&mut self, node: usize, ppm: i64) {
        self.world.set_clock_rates(node, (ppm, 0));
    }

    /// Reports `node` as healthy, with the data position `freshness`.
    pub(crate) fn set_freshness(&mut self, node: usize, freshness: u64) {
        self.set_fitness(node, true, freshness);
    }

    pub(crate) fn set_fitness(&mut self, node: usize, is_healthy: bool, freshness: u64) {
        let unfitness = (!is_healthy).then_some(Unfitness::Broken);
        let fitness = Fitness { unfitness, position: Some(freshness.into()), ..Fitness::default() };
        self.world.feed(node, Input::Condition(fitness));
    }

    /// Applies the election settings `customs`, and starts a simulated database to which the master
    /// `a` writes. Then lets enough time pass for every node to query the replication position of
    /// its copy of the database.
    pub(crate) fn run_database(&mut self, customs: Customs) {
        self.edit_customs(A, customs);
        self.database();
        self.run_for(Duration::from_millis(5_500));
    }

    /// Returns the simulated database, which the first call creates.
    pub(crate) fn database(&mut self) -> &mut Database {
        if self.world.database.is_none() {
            self.world.add_database();
        }
        self.world.database.as_mut().expect("it was just added")
    }

    pub(crate) fn replica(&mut self, node: usize) -> &mut Replica {
        &mut self.database().replicas[node]
    }

    /// Sets how long the `position` command takes on each node.
    pub(crate) fn replica_times(&mut self, times: &[Duration]) {
        for (node, time) in times.iter().enumerate() {
            self.replica(node).sample_time = *time;
        }
    }

    /// Allows a new master to lack confirmed database writes without failing the test.
    pub(crate) fn accept_loss(&mut self) {
        self.database().is_lossless = false;
    }

    /// Reports `node` as healthy or broken.
    pub(crate) fn set_health(&mut self, node: usize, is_healthy: bool) {
        let unfitness = (!is_healthy).then_some(Unfitness::Broken);
        self.report_fitness(node, Fitness { unfitness, ..Fitness::default() });
    }

    pub(crate) fn report_fitness(&mut self, node: usize, fitness: Fitness) {
        self.world.feed(node, Input::Condition(fitness));
    }

    /// Clones the running machine `original` onto the machine `copy`, and lets both run. The nodes
    /// in `callers` then connect to the copy instead of the original.
    pub(crate) fn copy_machine(&mut self, original: usize, copy: usize, callers: &[usize]) {
        let caller_mask = callers.iter().fold(0, |bits, caller| bits | 1 << caller);
        self.world.copy_state(original, copy);
        self.world.start_copy(original, copy, caller_mask);
    }

    /// Starts `node` with `record` on its disk, as if an old snapshot had been restored.
    pub(crate) fn put_back(&mut self, node: usize, record: Durable) {
        self.world.start_from(node, Snapshot::of(record));
    }

    /// Asks the daemon of `node` to shut down in an orderly way.
    pub(crate) fn leave(&mut self, node: usize) {
        self.world.feed(node, Input::Leave);
    }

    /// Hands `message` to a node as if `from` had sent it.
    pub(crate) fn deliver(&mut self, node: usize, from: usize, message: Message) {
        self.world.feed(node, Input::Received { from: configs::name(from), message });
        self.assert_sound();
    }

    /// Sends a client request to `node`, and waits for the reply.
    pub(crate) fn ask(&mut self, node: usize, client_request: ClientRequest) -> ClientReply {
        let request = self.world.ask(node, client_request);
        let has_answer = |world: &World| world.answers.iter().any(|(id, _)| *id == request);
        assert!(self.world.run_until(PATIENCE, has_answer), "no answer to {request:?}");

        let (_, answer) =
            self.world.answers.iter().find(|(id, _)| *id == request).expect("it was just seen");
        answer.clone()
    }

    /// Submits an edit of cluster.yaml with this `failback` and otherwise default settings to
    /// `node`, and waits for the reply.
    pub(crate) fn edit(&mut self, node: usize, failback: Failback) -> ClientReply {
        self.edit_to(node, Settings::plain(Timing::LAN, failback))
    }

    /// Submits an edit of cluster.yaml with this `timing` and otherwise default settings to `node`,
    /// and waits for the reply.
    pub(crate) fn edit_timing(&mut self, node: usize, timing: Timing) -> ClientReply {
        self.edit_to(node, Settings::plain(timing, Failback::Never))
    }

    /// Submits an edit of cluster.yaml that changes the election settings to `customs`, and waits
    /// for the reply.
    pub(crate) fn edit_customs(&mut self, node: usize, customs: Customs) -> ClientReply {
        let settings = configs::settings(&self.disk(node).committed);
        self.edit_to(node, Settings { customs, ..settings })
    }

    fn edit_to(&mut self, node: usize, settings: Settings) -> ClientReply {
        let client_request = self.next_edit(node, settings);
        self.ask(node, client_request)
    }

    /// Submits an edit of cluster.yaml that gives the members these `roles`, without waiting for
    /// the reply.
    pub(crate) fn propose_roles(&mut self, node: usize, roles: &[MemberRole]) {
        let client_request = self.next_roles(node, roles);
        self.world.ask(node, client_request);
    }

    /// Submits an edit of cluster.yaml that gives the members these `roles`, and waits for the
    /// reply.
    pub(crate) fn edit_roles(&mut self, node: usize, roles: &[MemberRole]) -> ClientReply {
        let client_request = self.next_roles(node, roles);
        self.ask(node, client_request)
    }

    /// Builds a request that edits the current revision of cluster.yaml on `node` to have these
    /// `roles`.
    pub(crate) fn next_roles(&mut self, node: usize, roles: &[MemberRole]) -> ClientRequest {
        let settings = configs::settings(&self.disk(node).committed);
        self.next_document(node, roles, settings)
    }

    /// Submits an edit of cluster.yaml that changes the timing, without waiting for the reply.
    pub(crate) fn propose_timing(&mut self, node: usize, timing: Timing) {
        let committed = self.disk(node).committed;
        let settings = Settings { timing, ..configs::settings(&committed) };
        let client_request = self.next_document(node, &configs::roles(&committed), settings);
        self.world.ask(node, client_request);
    }

    /// Builds a request that edits the current revision of cluster.yaml on `node`. The number of
    /// the edit is part of the content, so that no two edits are equal.
    fn next_document(
        &mut self,
        node: usize,
        roles: &[MemberRole],
        settings: Settings,
    ) -> ClientRequest {
        let revision = self.status(node).revision;
        self.world.edits += 1;
        let document = configs::document_of(roles, settings, self.world.edits);
        ClientRequest::Propose {
            revision,
            document: document.expect("at least one node can be master"),
        }
    }

    /// Builds a request that changes the settings in cluster.yaml to `settings`. The edit is based
    /// on the revision that `node` currently has.
    pub(crate) fn next_edit(&mut self, node: usize, settings: Settings) -> ClientRequest {
        let revision = self.status(node).revision;
        self.world.edits += 1;
        let roles = &self.world.plan.roles;
        let document = configs::document_of(roles, settings, self.world.edits);
        ClientRequest::Propose {
            revision,
            document: document.expect("at least one node can be master"),
        }
    }

    // ---- observations ------------------------------------------------------------------------

    pub(crate) fn status(&self, node: usize) -> Status {
        let machine = &self.world.machines[node];
        let running = machine.node.as_ref().expect("the node runs");
        running.status(machine.clocks.read(self.world.now))
    }

    /// Returns the mutation-testing settings of `node`, which say whether a protocol rule is
    /// disabled.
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

    /// Whether all messages from `from` to `to` are lost.
    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.world.network.is_cut(from, to)
    }

    /// Returns the time until the clocks of `node` reach `moment`, assuming that they do not drift.
    pub(crate) fn until(&self, node: usize, moment: Moment) -> Duration {
        moment.held_since(self.world.machines[node].clocks.read(self.world.now))
    }

    /// Returns the state that is stored on the disk of `node`.
    pub(crate) fn disk(&self, node: usize) -> Durable {
        self.world.machines[node].disk.record().clone()
    }

    /// Returns the node that is acting as master, if any.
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
        self.await_that("the expected node acts as master", |cluster| {
            cluster.acting() == Some(node)
        });
    }

    pub(crate) fn await_no_master(&mut self) {
        self.await_that("no node acts as master", |cluster| cluster.acting().is_none());
    }

    /// Runs the cluster until `condition` holds. Panics after `PATIENCE`, or if an invariant is
    /// violated in the meantime.
    pub(crate) fn await_that(&mut self, what: &str, condition: impl Fn(&Self) -> bool) {
        let limit = self.world.now.after(PATIENCE);
        while !condition(self) {
            let was_due = self.world.advance(limit);
            self.assert_sound();
            assert!(was_due, "never came to be: {what}");
        }
    }

    /// Runs the cluster for `span`, and asserts that `node` is the acting master the whole time.
    pub(crate) fn assert_only_acting(&mut self, node: usize, span: Duration) {
        let limit = self.world.now.after(span);
        while self.world.advance(limit) {
            assert_eq!(self.acting(), Some(node), "at {:?}", self.now());
        }
        self.assert_sound();
        assert_eq!(self.status(node).current_role, CurrentRole::Master);
    }

    /// Panics if the simulator has found a violated invariant.
    fn assert_sound(&self) {
        if let Some(broken) = &self.world.broken {
            panic!("{} {}: {}", broken.promise, broken.sentence, broken.detail);
        }
    }
}
