//! Scripted tests of handovers during which a service fails. Only latencies and start times are
//! random.

use core::time::Duration;

use super::defects::{Defect, Workload};
use super::host::Host;
use super::plan::Plan;
use super::scenario::{set_sick, transfer};
use super::schedule::Schedule;
use super::steps::Resource;
use super::world::{NODES, World, millis, seconds};
use crate::runner::effects::{DaemonOrder, Input, Observations};
use crate::runner::lease::Limits;
use crate::runner::machine::Machine;
use crate::runner::messages::{LocalService, RunnerUndo, Situation};
use crate::runner::record::FoundRecord;
use crate::tests::sim::random::Draw;
use crate::types::{Moment, Term};

/// Returns a cluster whose services are running, and the index of its master. Stopping the `disk`
/// service takes `stop_takes`.
fn settled(stop_takes: Duration) -> (World, usize) {
    let mut world = World::with_plan(Plan::plain(stop_takes), Draw::new(1), false);
    world.run_for(seconds(90), |_| {});
    let master = world.hosts.iter().position(|it| it.steps.serves(Resource::Disk)).unwrap();
    (world, master)
}

/// Returns the state of the `disk` service, as the runner of `host` last reported it.
fn disk_report(host: &Host) -> &LocalService {
    &host.daemon.as_ref().unwrap().report().unwrap().services["disk"]
}

/// R182: the service's `stop` has not failed, but takes longer than its time limit.
#[test]
fn an_unhealthy_master_keeps_mastership_if_a_service_does_not_stop_in_time() {
    let (mut world, master) = settled(seconds(600));
    set_sick(&mut world.hosts[master], true, &mut world.bus);

    // Expect that the `stop` exceeds its time limit without failing, and that the master then
    // resumes the service.
    let mut was_overdue = false;
    let mut serves_again = false;
    world.run_for(seconds(120), |hosts| {
        let disk = disk_report(&hosts[master]);
        was_overdue |= disk.awaits_stop && !disk.has_failed_stop;
        serves_again |= was_overdue && hosts[master].steps.serves(Resource::Disk);
        for other in hosts.iter().filter(|it| it.index != master) {
            assert!(!other.daemon.as_ref().unwrap().has_lease(), "mastership must not move");
        }
    });

    assert!(was_overdue);
    assert!(serves_again);
}

/// R177
#[test]
fn a_handover_just_after_the_first_failure_of_a_check_does_not_erase_that_failure() {
    let (mut world, master) = settled(seconds(3));
    let next = (master + 1) % NODES;

    world.hosts[master].set_defect(Workload::Disk, Some(Defect::Check), &world.bus);
    world.run_for(millis(100), |_| {});
    transfer(&mut world.hosts[master], next, &mut world.bus);
    world.run_for(seconds(60), |_| {});

    assert!(world.hosts[next].steps.serves(Resource::Disk));
    assert!(disk_report(&world.hosts[master]).has_failed_run);
}

/// R200: `web` never starts on one machine, and `disk` never on the other.
#[test]
fn two_services_that_fail_slowly_on_different_nodes_move_ever_more_rarely() {
    for (disk_fails_after, web_fails_after) in [(45, 90), (32, 70), (100, 200)] {
        let mut plan = Plan::plain(millis(50));
        plan.is_unattended = true;
        plan.machines = 2;
        plan.start_takes = seconds(disk_fails_after);
        plan.web_fails_after = seconds(web_fails_after);
        let defects = [(0, Workload::Web, Defect::Start), (1, Workload::Disk, Defect::Start)];

        let mut world = World::with_schedule(plan, Schedule::lasting(plan, &defects));
        assert_eq!(world.run(), Ok(()), "{plan:?}");

        // Each machine has been tried more than once.
        let term = world.hosts[0].daemon.as_ref().unwrap().status(&world.bus).term;
        assert!(term >= Term(4), "{term:?} with {plan:?}");
    }
}

/// R85: the runner reports to the daemon that a cleanup is pending, and then that it is done. The
/// runner must not end its lease before the daemon has acknowledged both reports. Otherwise the
/// daemon would assume that the cleanup is incomplete, and cancel the handover.
#[test]
fn a_quick_stop_ends_the_lease_only_after_the_daemon_acknowledges_both_cleanup_reports() {
    let now = Moment::default();
    let kill = now.after(seconds(5));
    let record = FoundRecord::Intact(Default::default());
    let mut machine = Machine::new(record, Box::new(|_, _, _| Vec::new()));

    // Feeds one input to the runner, and returns whether the runner then ends its lease.
    let mut ends_lease = |input, has_permanent_addresses| {
        machine.handle(input, now);
        let observed = Observations { has_permanent_addresses, ..Observations::default() };
        let orders = machine.advance(&observed, now, 1).daemon;
        orders.iter().any(|it| matches!(it, DaemonOrder::EndLease { .. }))
    };
    let acknowledge = |undo| Input::Situation(Box::new(Situation { undo, ..Situation::default() }));

    // The runner connects to the daemon, and loads an empty set of services.
    assert!(!ends_lease(acknowledge(RunnerUndo::Done), false));
    assert!(!ends_lease(Input::Loaded(Ok(Default::default())), false));

    // The runner gets the lease, and is ordered to stop right afterwards. The argument `true` gives
    // the runner a permanent IP address, so that it has something to clean up when it stops.
    assert!(!ends_lease(Input::Granted { term: 1, limits: Limits { until: kill, kill } }, true));
    assert!(!ends_lease(Input::Stop { term: 1, kill }, false));

    // The runner has reported that a cleanup is pending, and then that it is done. It ends its
    // lease only after the daemon has acknowledged both reports.
    assert!(!ends_lease(acknowledge(RunnerUndo::Pending(1)), false));
    assert!(ends_lease(acknowledge(RunnerUndo::Done), false));
}
