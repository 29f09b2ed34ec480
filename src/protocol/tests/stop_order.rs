//! Tests the order in which jobs, services, programs and hooks are stopped at the end of a term,
//! and how much time each gets (R179, R181).

use core::time::Duration;

use super::test_cluster::{A, TestCluster};
use crate::effects::{Input, StopLimit};
use crate::tenants::{LeaseSpan, LeaseUpdate, StopTime, TenantId, Tenants};
use crate::timing::Timing;
use crate::types::{Moment, Term};

const TERM: Term = Term(1);
const TIMING: Timing = Timing::DEFAULT;
const SECOND: Duration = Duration::from_secs(1);
/// A lease deadline, in seconds, that is later than the end of every stop in these tests.
const FAR: u32 = 1_000;

// The indices of tenants in `Master::ids`, and in every array of updates.
const JOB: usize = 0;
const SERVICES: usize = 1;
const HOOKS: usize = 3;

fn at(seconds: u32) -> Moment {
    Moment::default().after(SECOND * seconds)
}

/// A master with one tenant of each kind: a job, services, a program and hooks.
struct Master {
    tenants: Tenants,
    /// The ids of the job, the services, the program and the hooks, in this order. The job may take
    /// 60 s to stop, the services 30 s, and the hooks 10 s. The program has no grace period.
    ids: [TenantId; 4],
}

impl Master {
    fn new(mut tenants: Tenants) -> Self {
        let times = [
            Some(StopTime::Job(SECOND * 60)),
            Some(StopTime::Services(SECOND * 30)),
            None,
            Some(StopTime::Hooks(SECOND * 10)),
        ];
        let ids = times.map(|stop_time| {
            let id = tenants.join(at(0), TIMING.kill()).unwrap();
            tenants.set_stop_time(id, stop_time);
            id
        });

        tenants.start(LeaseSpan { term: TERM, until: at(3), kill: at(4) });
        tenants.take_updates();
        Self { tenants, ids }
    }

    /// Begins a planned stop at time zero, and returns the resulting update for each tenant.
    fn drain(&mut self, limit: Option<StopLimit>) -> [Option<LeaseUpdate>; 4] {
        self.tenants.drain(TERM, at(FAR), limit, &TIMING, at(0));
        self.updates(at(0))
    }

    /// Takes the pending lease updates at `now`. Returns the latest one for each tenant in the
    /// order of `ids`, or `None` for a tenant that got no update.
    fn updates(&mut self, now: Moment) -> [Option<LeaseUpdate>; 4] {
        self.tenants.confirm(now);
        let updates = self.tenants.take_updates();
        self.ids.map(|id| {
            let (_, latest) = updates.iter().rfind(|(tenant, _)| *tenant == id)?;
            Some(*latest)
        })
    }
}

/// Whether `update` extends the tenant's lease, so that the tenant keeps running.
fn continues(update: Option<LeaseUpdate>) -> bool {
    matches!(update, Some(LeaseUpdate::Extended(_)))
}

/// Returns the lease update that asks a process to stop, and allows it to run until `kill`.
fn drains_until(kill: Moment) -> LeaseUpdate {
    LeaseUpdate::Drain { term: TERM, kill }
}

/// Checks the order in which things stop if a planned stop begins while a job runs. `cluster` only
/// says which protocol rules are enabled, so that mutation tests can rerun this scenario with a
/// rule disabled.
pub(crate) fn move_during_a_job(cluster: TestCluster) {
    let mut master = Master::new(Tenants::under(cluster.rules(A)));

    // Only the job is asked to stop at first.
    let [job, others @ ..] = master.drain(None);
    assert!(others.into_iter().all(continues), "P9 everything else continues while a job runs");
    assert_eq!(job, Some(drains_until(at(60))));

    // The job exits at 50 s. The services (which get 30 s) and the program are then asked to stop,
    // while the hooks continue.
    master.tenants.gone(master.ids[JOB], TERM);
    let [_, services, program, hooks] = master.updates(at(50));
    assert_eq!(services, Some(drains_until(at(80))));
    assert_eq!(program, Some(LeaseUpdate::Stop { term: TERM, kill: at(50).after(TIMING.stop()) }));
    assert!(continues(hooks));
    assert_eq!(master.tenants.stop_time(), SECOND * 90);

    // The hooks are asked to stop last, after the services have exited.
    master.tenants.gone(master.ids[SERVICES], TERM);
    assert_eq!(master.updates(at(70))[HOOKS], Some(drains_until(at(90))));
}

/// R181
#[test]
fn a_planned_stop_waits_for_jobs_and_then_gives_other_tenants_their_full_time() {
    move_during_a_job(TestCluster::led_by_a(1));
}

/// R181
#[test]
fn a_job_that_outlasts_its_grace_or_loses_its_client_is_not_waited_for() {
    // The services are stopped after the job. Here the job outlasts its grace period of 60 s, and
    // is killed, which may take `TIMING.kill()`. Only then do the 30 s begin that the services have
    // for stopping.
    let mut late = Master::new(Tenants::default());
    late.drain(None);
    let due = late.tenants.next().unwrap();
    assert_eq!(due, at(60).after(TIMING.kill()));
    assert_eq!(late.updates(due)[SERVICES], Some(drains_until(due.after(SECOND * 30))));

    // The job's client disconnects after 1 s. That ends the wait for the job, so the 30 s that the
    // services have for stopping begin immediately.
    let mut lost = Master::new(Tenants::default());
    lost.drain(None);
    lost.tenants.disconnected(lost.ids[JOB]);
    assert_eq!(lost.updates(at(1))[SERVICES], Some(drains_until(at(31))));
}

/// R178
#[test]
fn while_a_service_is_down_only_jobs_get_a_shorter_stop_time() {
    let mut master = Master::new(Tenants::default());
    assert_eq!(master.drain(Some(StopLimit::Jobs(at(5))))[JOB], Some(drains_until(at(5))));

    master.tenants.gone(master.ids[JOB], TERM);
    assert_eq!(master.updates(at(5))[SERVICES], Some(drains_until(at(35))));
}

/// R178
#[test]
fn a_service_that_goes_down_during_the_wait_for_a_job_shortens_that_wait() {
    let mut master = Master::new(Tenants::default());
    master.drain(None);

    master.tenants.drain(TERM, at(FAR), Some(StopLimit::Jobs(at(15))), &TIMING, at(10));
    assert_eq!(master.updates(at(10))[JOB], Some(drains_until(at(15))));

    let due = at(15).after(TIMING.kill());
    assert_eq!(master.updates(due)[SERVICES], Some(drains_until(due.after(SECOND * 30))));
}

/// Checks how a master stops when its node has a fault. The running job is given only five seconds,
/// but the services and the hooks still get their full time to clean up. Mutation tests reuse this
/// scenario.
pub(crate) fn break_a_master_with_slow_services(cluster: TestCluster) {
    let mut master = Master::new(Tenants::under(cluster.rules(A)));
    let [job, services, _, hooks] = master.drain(Some(StopLimit::All(at(5))));
    assert!(services == Some(drains_until(at(30))), "P9 services stop in their own time");
    assert_eq!(job, Some(drains_until(at(5))));
    // The hooks get their 10 s after the 30 s of the services.
    assert_eq!(hooks, Some(drains_until(at(40))));
    assert_eq!(master.tenants.stop_time(), SECOND * 40);
}

/// R179
#[test]
fn after_a_fault_all_tenants_stop_at_once_and_only_cleanup_gets_its_full_time() {
    break_a_master_with_slow_services(TestCluster::led_by_a(1));
}

/// R180
#[test]
fn the_node_is_notified_when_the_first_job_begins_and_when_the_last_job_ends() {
    let mut master = Master::new(Tenants::default());
    assert_eq!(master.tenants.job_wait(), Some(SECOND * 60));

    // The total stop time is 60 s for the job, 30 s for the services and 10 s for the hooks.
    let begun = [Input::StopTime(SECOND * 100), Input::RunsJob(true)];
    assert_eq!(master.tenants.take_inputs(), begun);
    assert_eq!(master.tenants.take_inputs(), []);

    master.tenants.leave(master.ids[JOB]);
    assert!(master.tenants.take_inputs().contains(&Input::RunsJob(false)));
    assert_eq!(master.tenants.job_wait(), None);
}
