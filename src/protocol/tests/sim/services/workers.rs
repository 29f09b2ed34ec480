//! Scripted tests with a worker, the command of the service `web`, that exits by itself or stops
//! slowly. The service `disk` has the address. Only latencies and start times are random.

use core::ops::Range;
use core::time::Duration;

use super::defects::{Defect, Workload};
use super::host::{Afterwards, Host, Process};
use super::oracles::{HANDOVER_MAX, serves_all};
use super::plan::{Plan, STOP_LIMIT};
use super::runner::Runner;
use super::scenario::{set_sick, transfer};
use super::steps::{QUICK, Resource};
use super::world::{NODES, World, millis, seconds};
use crate::runner::definition::{Definition, Step};
use crate::runner::effects::{FailureCause, Input};
use crate::runner::messages::{LocalService, ServiceState};
use crate::runner::mutant::{DISABLED, RunnerRule};
use crate::runner::short_runs::Endurance;
use crate::runner::slow_failures::{FailureChain, chain_after_report};
use crate::tests::sim::random::Draw;

const SEEDS: Range<u64> = 1..9;
/// A stop that takes most of `STOP_LIMIT`.
const SLOW: Duration = seconds(18);

struct Scene {
    world: World,
    /// The node that was master at the beginning.
    first: usize,
}

/// The ways in which mastership ends as planned.
#[derive(Clone, Copy, Debug)]
enum End {
    Transfer,
    Shutdown(Process),
}

const ENDS: [End; 3] =
    [End::Transfer, End::Shutdown(Process::Daemon), End::Shutdown(Process::Runner)];

impl Scene {
    fn new(seed: u64, worker_stop: Duration, disk_stop: Duration) -> Self {
        Self::with_plan(seed, Plan { has_address: true, ..Plan::plain(disk_stop) }, worker_stop)
    }

    fn with_plan(seed: u64, plan: Plan, worker_stop: Duration) -> Self {
        let mut world = World::with_plan(plan, Draw::new(seed), false);
        world.run_for(seconds(90), |_| {});

        let first = world.hosts.iter().position(serves_all).unwrap();
        world.hosts[first].steps.resources.drain_takes = worker_stop;
        world.hosts[first].steps.resources.starts.clear();
        Self { world, first }
    }

    fn host(&mut self) -> &mut Host {
        &mut self.world.hosts[self.first]
    }

    fn report(&mut self, service: &str) -> &LocalService {
        &self.host().daemon.as_ref().unwrap().report().unwrap().services[service]
    }

    /// Lets `span` pass, and checks that neither the worker nor the address is on two machines.
    fn run_for(&mut self, span: Duration) {
        self.world.run_for(span, |hosts| {
            assert!(hosts.iter().filter(|it| has_address(it)).count() <= 1);
            assert!(hosts.iter().filter(|it| it.steps.holds(Resource::Command)).count() <= 1);
        });
    }

    fn exit_four_times(&mut self, cause: FailureCause, every: Duration) {
        for _ in 0..4 {
            self.host().steps.exit_command(cause);
            self.run_for(every);
        }
    }

    fn edit_worker(&mut self, change: impl FnOnce(&mut Definition)) {
        let host = &mut self.world.hosts[self.first];
        change(host.runner_files.services.get_mut("web").unwrap());
        host.runner.as_mut().unwrap().handle(Input::Reload, &self.world.bus);
        self.run_for(seconds(1));
    }

    fn with_recycling_worker(seed: u64) -> Self {
        let mut scene = Self::new(seed, QUICK, QUICK);
        scene.edit_worker(|web| {
            for step in &mut web.run {
                if let Step::Command { recycles, .. } = step {
                    *recycles = true;
                }
            }
        });
        scene.run_for(seconds(70));
        scene.host().steps.resources.starts.clear();
        scene
    }

    fn toggle_maintenance(&mut self) {
        let Host { daemon, daemon_files, .. } = &mut self.world.hosts[self.first];
        daemon.as_mut().unwrap().toggle_maintenance(daemon_files, &mut self.world.bus);
        self.run_for(seconds(2));
    }

    fn begin(&mut self, end: End) {
        let World { hosts, bus, .. } = &mut self.world;
        match end {
            End::Transfer => transfer(&mut hosts[self.first], (self.first + 1) % NODES, bus),
            End::Shutdown(process) => hosts[self.first].shut_down(&[process], Afterwards::Restart),
        }
    }

    /// Lets a minute pass, and returns for how much of it no machine served the address.
    fn outage_of_address(&mut self) -> Duration {
        let mut outage = Duration::ZERO;
        for _ in 0..1200 {
            self.run_for(millis(50));
            if !self.world.hosts.iter().any(|it| has_address(it) && it.steps.serves(Resource::Disk))
            {
                outage += millis(50);
            }
        }
        outage
    }

    fn has_moved(&self) -> bool {
        self.world.hosts.iter().any(|it| it.index != self.first && serves_all(it))
    }
}

fn has_address(host: &Host) -> bool {
    host.runner.as_ref().is_some_and(Runner::has_address)
}

/// R295
#[test]
fn a_worker_that_exits_with_0_after_a_long_run_is_restarted_alone() {
    for seed in SEEDS {
        let mut scene = Scene::new(seed, QUICK, QUICK);
        scene.exit_four_times(FailureCause::CleanExit, millis(10_100));

        let starts = scene.host().steps.resources.starts.iter().map(|it| Resource::of(&it.step));
        assert_eq!(starts.collect::<Vec<_>>(), [Resource::Command; 4], "seed {seed}");
        assert_eq!(scene.report("web").state, ServiceState::Running);
        assert_eq!(scene.report("web").last_failure, None);
    }

    DISABLED.set(Some(RunnerRule::PlannedExit));
    let mut scene = Scene::new(1, QUICK, QUICK);
    scene.exit_four_times(FailureCause::CleanExit, millis(10_100));
    assert!(scene.has_moved());
}

/// R295
#[test]
fn a_worker_that_exits_sooner_or_in_another_way_moves_mastership() {
    for (cause, every) in [
        (FailureCause::CleanExit, millis(9_900)),
        (FailureCause::WentDown, seconds(65)),
        (FailureCause::Other, seconds(65)),
    ] {
        for seed in SEEDS {
            let mut scene = Scene::new(seed, QUICK, QUICK);
            scene.exit_four_times(cause, every);
            assert!(scene.has_moved() && scene.report("web").has_failed_run, "{cause:?}, {seed}");
        }
    }
}

/// R295
#[test]
fn a_worker_that_recycles_never_fails_and_is_started_at_most_once_a_second() {
    for seed in SEEDS {
        let mut scene = Scene::with_recycling_worker(seed);
        if seed % 2 == 0 {
            scene.toggle_maintenance();
        }
        for _ in 0..50 {
            scene.exit_four_times(FailureCause::CleanExit, millis(100));
            assert_eq!(scene.report("web").failure, None, "seed {seed}");
            assert_eq!(scene.report("web").endurance, Endurance::Proven, "seed {seed}");
        }

        let starts = scene.host().steps.resources.starts.len();
        assert!((15..=21).contains(&starts), "seed {seed}: {starts} starts in 20 s");
        assert!(!scene.has_moved(), "seed {seed}");
    }
}

/// R295
#[test]
fn a_worker_that_recycles_still_fails_in_any_other_way() {
    for cause in [FailureCause::WentDown, FailureCause::Other] {
        let mut scene = Scene::with_recycling_worker(1);
        scene.exit_four_times(cause, seconds(5));
        assert!(scene.has_moved() && scene.report("web").has_failed_run, "{cause:?}");
    }
}

/// R300
#[test]
fn five_short_runs_in_a_row_are_reported_until_a_run_has_lasted_a_minute() {
    for (seed, run) in SEEDS.zip([seconds(11), seconds(58)].into_iter().cycle()) {
        let mut scene = Scene::new(seed, QUICK, QUICK);
        // The first exit ends a long run.
        for short_runs in 0..8 {
            scene.host().steps.exit_command(FailureCause::CleanExit);
            scene.run_for(run);
            let is_reported = scene.report("web").endurance == Endurance::KeepsExiting;
            assert_eq!(is_reported, short_runs >= 5, "seed {seed}");
        }
        assert!(!scene.has_moved() && scene.report("web").obstacle.is_none(), "seed {seed}");

        scene.run_for(seconds(62) - run);
        assert_eq!(scene.report("web").endurance, Endurance::Proven, "seed {seed}");
    }
}

/// R300
#[test]
fn a_long_run_begins_a_new_count_of_short_runs() {
    let mut scene = Scene::new(1, QUICK, QUICK);
    for run in [11, 11, 11, 11, 62].repeat(3) {
        scene.host().steps.exit_command(FailureCause::CleanExit);
        scene.run_for(seconds(run));
        assert_ne!(scene.report("web").endurance, Endurance::KeepsExiting);
    }
}

/// R144, R295
#[test]
fn a_worker_that_exits_during_maintenance_is_restarted_when_the_maintenance_ends() {
    let mut scene = Scene::new(1, QUICK, QUICK);
    scene.toggle_maintenance();
    scene.exit_four_times(FailureCause::CleanExit, seconds(11));
    assert_eq!(scene.host().steps.resources.starts.len(), 0);

    scene.toggle_maintenance();
    assert_eq!(scene.host().steps.resources.starts.len(), 1);
    assert_eq!(scene.report("web").state, ServiceState::Running);
}

/// R297
#[test]
fn the_address_is_served_while_a_worker_drains() {
    let outage = |seed, end| {
        let mut scene = Scene::new(seed, SLOW, QUICK);
        scene.begin(end);
        scene.outage_of_address()
    };

    for end in ENDS {
        for seed in SEEDS {
            assert!(outage(seed, end) <= HANDOVER_MAX, "{end:?}, seed {seed}");
        }

        DISABLED.set(Some(RunnerRule::AddressesStopLast));
        assert!(outage(1, end) >= SLOW, "{end:?}");
        DISABLED.set(None);
    }
}

/// R297
#[test]
fn a_service_that_has_waited_still_gets_its_whole_stop_time() {
    for end in ENDS {
        let mut scene = Scene::new(1, SLOW, SLOW);
        scene.begin(end);

        // A forced stop would remove the address at once.
        scene.run_for(SLOW * 2);
        assert!(has_address(scene.host()), "{end:?}");
        scene.run_for(seconds(2));
        assert!(scene.has_moved() && !scene.host().steps.holds(Resource::Disk), "{end:?}");
    }
}

/// R297
#[test]
fn a_service_that_fails_while_it_waits_stops_at_once_and_marks_nothing() {
    for defect in [Defect::Check, Defect::Health] {
        let mut scene = Scene::new(1, SLOW, QUICK);
        scene.begin(End::Transfer);
        scene.run_for(seconds(5));
        assert_eq!(scene.report("disk").state, ServiceState::Running);

        scene.world.hosts[scene.first].set_defect(Workload::Disk, Some(defect), &scene.world.bus);
        scene.run_for(seconds(1));
        assert!(!has_address(scene.host()) && scene.host().steps.holds(Resource::Command));

        scene.run_for(SLOW);
        assert!(scene.has_moved());
        assert_eq!(scene.report("disk").last_failure, None);
    }
}

/// R297
#[test]
fn all_steps_stop_side_by_side_if_a_service_has_failed() {
    for (failed, name, other) in [(Workload::Disk, "disk", "web"), (Workload::Web, "web", "disk")] {
        let mut scene = Scene::new(1, SLOW, SLOW);
        scene.world.hosts[scene.first].set_defect(failed, Some(Defect::Health), &scene.world.bus);
        scene.run_for(seconds(10));
        assert!(scene.report(name).has_failed_before_stop);
        assert!(!scene.report(other).has_failed_before_stop);

        scene.run_for(SLOW - seconds(5));
        assert!(scene.has_moved() && !scene.report(name).has_failed_before_stop, "{name}");
    }
}

/// R297
#[test]
fn all_steps_stop_side_by_side_if_the_node_is_unhealthy() {
    let mut scene = Scene::new(1, SLOW, SLOW);
    set_sick(&mut scene.world.hosts[scene.first], true, &mut scene.world.bus);
    scene.run_for(SLOW + seconds(5));
    assert!(scene.has_moved());
}

/// R298
#[test]
fn a_raised_stop_time_applies_to_the_worker_that_is_running() {
    let mut scene = Scene::new(1, STOP_LIMIT * 2, QUICK);
    scene.edit_worker(|web| web.stop = STOP_LIMIT * 3);

    scene.begin(End::Transfer);
    scene.run_for(STOP_LIMIT * 2);
    assert!(scene.host().steps.holds(Resource::Command));
}

/// R297
#[test]
fn a_lease_that_is_lost_during_the_wait_ends_all_services_in_time() {
    for seed in SEEDS {
        let mut scene = Scene::new(seed, SLOW, QUICK);
        scene.begin(End::Transfer);
        scene.run_for(seconds(2));

        scene.host().is_isolated = true;
        scene.run_for(Plan::plain(QUICK).settings.timing.dead_after());
        assert!(!has_address(scene.host()) && !scene.host().steps.holds(Resource::Disk));

        scene.run_for(seconds(30));
        assert!(scene.has_moved(), "seed {seed}");
    }
}

/// R298
#[test]
fn a_stop_is_reported_for_a_while_if_it_uses_up_its_time() {
    for (takes, reported) in [(SLOW, None), (STOP_LIMIT * 9, Some(20_000))] {
        let mut scene = Scene::new(1, takes, QUICK);
        scene.begin(End::Transfer);
        scene.run_for(STOP_LIMIT + seconds(5));
        assert!(scene.has_moved());
        assert_eq!(scene.report("web").overrun_stop_ms, reported);
        assert_eq!(scene.report("disk").overrun_stop_ms, None);

        scene.run_for(seconds(10));
        assert_eq!(scene.report("web").overrun_stop_ms, None);
    }
}

/// R298
#[test]
fn only_a_stopped_service_that_has_waited_90_seconds_is_reported() {
    for end in ENDS {
        for (has_address, drain, is_reported) in
            [(false, 85, false), (false, 95, true), (true, 95, false)]
        {
            let plan = Plan { has_address, ..Plan::plain(QUICK) };
            let mut scene = Scene::with_plan(1, plan, seconds(drain));
            scene.edit_worker(|web| web.stop = seconds(600));
            scene.begin(end);

            scene.run_for(seconds(drain - 1));
            assert_eq!(scene.report("disk").has_waited_too_long, is_reported, "{end:?}, {drain}");
            assert!(!scene.report("web").has_waited_too_long);

            scene.run_for(seconds(30));
            assert!(scene.has_moved() && !scene.report("disk").has_waited_too_long, "{end:?}");
        }
    }
}

/// R298
#[test]
fn a_lowered_stop_time_applies_to_a_stop_that_has_begun() {
    for end in ENDS {
        for (stop, remaining) in [(1, 0), (60, 25)] {
            let mut scene = Scene::new(1, seconds(500), QUICK);
            scene.edit_worker(|web| web.stop = seconds(600));
            scene.begin(end);
            scene.run_for(seconds(30));

            scene.edit_worker(|web| web.stop = seconds(stop));
            if remaining > 0 {
                scene.run_for(seconds(remaining));
                assert!(scene.host().steps.holds(Resource::Command), "{end:?}");
            }
            scene.run_for(seconds(10));
            assert!(scene.has_moved(), "{end:?}, stop: {stop}s");
        }
    }
}

/// The master's record of the worker's slow failures.
#[derive(Default)]
struct WorkerRecord {
    reports: [Option<LocalService>; NODES],
    chain: Option<FailureChain>,
    /// For how many seconds the present worker has been running.
    worker_age: u64,
}

impl WorkerRecord {
    /// Lets `span` seconds pass, in which the worker crashes after `lifetime` seconds on each of the
    /// `broken` nodes. Returns the seconds in which the record shows an outage.
    ///
    /// The record gets the reports only once a second, so it misses a failure that is repaired at
    /// once, as the real one does.
    fn watch(&mut self, scene: &mut Scene, span: u64, broken: &[usize], lifetime: u64) -> Vec<u64> {
        let mut outage = Vec::new();
        for second in 0..span {
            let running = scene.world.hosts.iter_mut().find(|it| it.has_started(Workload::Web));
            self.worker_age = if running.is_some() { self.worker_age + 1 } else { 0 };
            if let Some(host) = running
                && broken.contains(&host.index)
                && self.worker_age > lifetime
            {
                host.steps.exit_command(FailureCause::WentDown);
                self.worker_age = 0;
            }
            scene.run_for(seconds(1));

            for (host, old) in scene.world.hosts.iter().zip(&mut self.reports) {
                let new = &host.daemon.as_ref().unwrap().report().unwrap().services["web"];
                let node = host.index.to_string();
                self.chain = chain_after_report(self.chain.take(), &node, old.as_ref(), new);
                *old = Some(new.clone());
            }
            if self.chain.as_ref().is_some_and(|it| it.is_outage) {
                outage.push(second);
            }
        }
        outage
    }
}

/// R305
#[test]
fn a_worker_that_fails_slowly_everywhere_is_down_until_it_has_worked_for_a_minute() {
    for seed in SEEDS {
        for (lifetime, moves_on_failure) in [(12, true), (30, true), (55, true), (30, false)] {
            let case = format!("seed {seed}, {lifetime} s, moves: {moves_on_failure}");
            let mut scene = Scene::new(seed, QUICK, QUICK);
            scene.edit_worker(|web| web.moves_on_failure = moves_on_failure);
            let mut record = WorkerRecord::default();

            let outage = record.watch(&mut scene, 400, &[0, 1, 2], lifetime);
            let began = *outage.first().expect(&case);
            assert!((3 * lifetime..3 * lifetime + 20).contains(&began), "{case}: {began} s");
            assert_eq!(outage, Vec::from_iter(began..400), "{case}");

            let rest = record.watch(&mut scene, 120, &[], lifetime);
            assert!(record.worker_age >= 60 && record.chain.is_none(), "{case}: {rest:?}");
        }
    }
}

/// R305
#[test]
fn a_worker_that_is_left_down_during_maintenance_has_not_worked_for_a_minute() {
    for seed in SEEDS {
        let mut scene = Scene::new(seed, QUICK, QUICK);
        scene.edit_worker(|web| web.moves_on_failure = false);
        let mut record = WorkerRecord::default();
        assert!(!record.watch(&mut scene, 80, &[0, 1, 2], 20).is_empty(), "seed {seed}");

        scene.toggle_maintenance();
        assert_eq!(record.watch(&mut scene, 120, &[0, 1, 2], 20).len(), 120, "seed {seed}");
        assert_eq!(record.worker_age, 0, "seed {seed}");
    }
}

/// R305
#[test]
fn a_worker_that_works_on_the_next_node_or_for_a_minute_is_never_down() {
    for seed in SEEDS {
        let mut scene = Scene::new(seed, QUICK, QUICK);
        let mut record = WorkerRecord::default();
        let first = scene.first;
        assert_eq!(record.watch(&mut scene, 200, &[first], 25), [0; 0], "seed {seed}");
        assert!(scene.has_moved() && record.chain.is_none(), "seed {seed}");

        assert_eq!(record.watch(&mut scene, 400, &[0, 1, 2], 70), [0; 0], "seed {seed}");
    }
}

/// R305
#[test]
fn quick_failures_on_several_masters_need_no_run_of_a_minute() {
    for seed in SEEDS {
        let mut scene = Scene::new(seed, QUICK, QUICK);
        let mut record = WorkerRecord::default();
        assert_eq!(record.watch(&mut scene, 100, &[0, 1, 2], 2), [0; 0], "seed {seed}");
    }
}
