//! Tests of jobs (`quorate run --once`) with real daemons.
//!
//! Cron starts the same command on every node. The job must start once in each *slot*, which is the
//! period given by `--per`. Every other outcome, such as an interrupted, skipped or missed run,
//! must be reported.
//!
//! `fire` starts the test job on one node as cron would, and the job runs until `let_finish` is
//! called. `starts(N)` waits for N starts of the job, and returns their nodes. `mail` returns what
//! cron would send by mail. The `Shop` is a stub server that receives the alerts.

use std::fs::File;

use rustix::process::Signal;

use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::{DEAD_AFTER_MS, STOP_MS};
use crate::support::hooked_cluster::HookedCluster;
use crate::support::jobs::{JOB, ONE_SLOT};
use crate::support::polling::eventually;
use crate::support::rejoining::try_status;
use crate::support::run_cluster::RunCluster;
use crate::support::shop::Shop;

/// The exit code of `quorate run` for a run that was interrupted, skipped or missed.
const TRY_AGAIN: i32 = 75;

/// Returns the flags for a job that is started again if its run is interrupted.
fn again() -> Vec<&'static str> {
    [&ONE_SLOT[..], &["--again"]].concat()
}

/// R125, F165
#[test]
fn a_slot_starts_once_even_if_cron_fires_late_on_the_next_master() {
    let fixture = RunCluster::of(3);
    let [master, early, late] = fixture.roles();

    let mut waiting = fixture.fire(&early, &ONE_SLOT);
    let mut running = fixture.fire(&master, &ONE_SLOT);
    assert_eq!(waiting.wait(), 0);
    fixture.let_finish();
    assert_eq!(running.wait(), 0);

    // On the node `late`, cron starts the job only after that node has become master. The job must
    // not run again.
    fixture.cluster.hand_to(&late);
    assert_eq!(fixture.fire(&late, &ONE_SLOT).wait(), 0);
    assert_eq!(fixture.starts(1), [&*master]);

    assert_eq!([&master, &early, &late].map(|node| fixture.mail(node)), [""; 3]);
    let listed = fixture.await_job_results(&late, &["succeeded"]);
    assert_eq!((&listed[0].node, listed[0].exit_code), (&master, Some(0)));
    let table = fixture.ask(&late, &["jobs"]).printed();
    // After `succeeded` comes the date of the run's time slot. The `2` is the first digit of its
    // year.
    assert!(table.starts_with("job ") && table.contains("\ninvoices  succeeded  2"), "{table}");
}

/// F166
#[test]
fn the_next_master_runs_a_slot_if_the_old_master_crashed_before_starting_it() {
    let mut fixture = RunCluster::of(3);
    let [master, second, third] = fixture.roles();
    fixture.let_finish();

    let waiting = [&second, &third].map(|node| fixture.fire(node, &ONE_SLOT));
    fixture.cluster.crash(&master);

    assert_eq!(waiting.map(|mut run| run.wait()), [0, 0]);
    assert_eq!(fixture.starts(1).len(), 1);
    assert_ne!(fixture.await_job_results(&second, &["succeeded"])[0].node, master);
}

/// R128, R130, F167
#[test]
fn a_run_that_loses_its_master_is_an_incident_and_does_not_start_again() {
    let mut fixture = RunCluster::of(3);
    // Delay the alerts about nodes by an hour, so that the node that this test crashes causes no
    // alert of its own.
    let shop = Shop::with_webhook(&fixture.cluster.nodes[0], |_| "watch: {nodes: 1h}\n".to_owned());
    let [master, second, third] = fixture.roles();
    let mut running = fixture.fire(&master, &ONE_SLOT);
    fixture.starts(1);

    fixture.cluster.crash(&master);
    assert_eq!(running.wait(), TRY_AGAIN);
    assert!(fixture.mail(&master).contains("was interrupted"), "{}", fixture.mail(&master));
    let (_, alert) = shop.await_alerts(&["down"]).remove(0);
    assert_eq!(alert["check"], "job invoices");
    assert!(alert["reason"].as_str().unwrap().contains(&format!("interrupted on {master}")));

    // Cron fires on the other nodes in the same slot, but the job does not start again.
    assert_eq!([&second, &third].map(|node| fixture.fire(node, &ONE_SLOT).wait()), [0, 0]);
    assert_eq!(fixture.starts(1), [master]);

    // Forgetting the job ends the incident.
    fixture.ask(&second, &["jobs", "forget", "invoices"]).printed();
    shop.await_alerts(&["down", "up"]);
    fixture.ask(&second, &["jobs", "invoices"]).refused(1, &["no job"]);
}

/// R128
#[test]
fn with_the_again_flag_the_next_master_repeats_an_interrupted_run() {
    let mut fixture = RunCluster::of(3);
    let [master, second, third] = fixture.roles();
    let runs = [&master, &second, &third].map(|node| fixture.fire(node, &again()));
    fixture.starts(1);

    fixture.cluster.crash(&master);
    assert_ne!(fixture.starts(2)[1], master);

    fixture.let_finish();
    fixture.cluster.node(&master).start();
    assert_eq!(runs.map(|mut run| run.wait()), [0, 0, 0]);
    assert_eq!(fixture.await_job_results(&master, &["succeeded", "interrupted"])[0].attempt, 2);
    assert_eq!(fixture.starts(2).len(), 2);
}

/// R128
#[test]
fn a_run_whose_client_is_killed_is_recorded_as_interrupted() {
    let fixture = RunCluster::of(1);
    let running = fixture.fire("alpha", &ONE_SLOT);
    fixture.starts(1);

    running.signal(Signal::KILL);
    assert_eq!(fixture.await_job_results("alpha", &["interrupted"])[0].took_ms, None);
    fixture.await_all_exited();
    let has_event = || fixture.ask("alpha", &["events"]).printed().contains("job-interrupted");
    eventually("the interruption is logged as an event", || has_event().then_some(()));
}

/// F168
#[test]
fn a_transfer_waits_for_a_running_job_and_records_its_result() {
    let mut fixture = RunCluster::of(3);
    let [master, second, _] = fixture.roles();
    let mut running = fixture.fire(&master, &ONE_SLOT);
    fixture.starts(1);

    let log = File::create(fixture.cluster.place().join("transfer.log")).unwrap();
    let _transfer = fixture.cluster.node(&master).start_words(&["transfer", &second], log);
    fixture
        .cluster
        .until("the master waits for the job", |view| view[&master].as_ref()?.stopping.clone());

    // Let the job run for twice `dead_after`, which is longer than both a lease and the usual time
    // for stopping (`timing.stop`). The transfer must not have interrupted the job by then.
    let uptime_ms =
        fixture.cluster.until("the master answers", |view| Some(view[&master].as_ref()?.uptime_ms));
    fixture.cluster.until("the master has waited for longer than a lease", |view| {
        let report = view[&master].as_ref()?;
        (report.uptime_ms > uptime_ms + 2 * report.dead_after_ms).then_some(())
    });
    assert!(!running.has_ended(), "{}", fixture.mail(&master));

    fixture.let_finish();
    assert_eq!(running.wait(), 0);
    fixture.cluster.await_settled_on(&second, &[&master]);
    fixture.await_job_results(&second, &["succeeded"]);
}

#[test]
fn a_transfer_stops_a_job_after_its_grace_period() {
    let fixture = RunCluster::of(3);
    let [master, second, _] = fixture.roles();
    // The grace period is longer than the usual time for stopping.
    let grace = format!("{}ms", STOP_MS + 3_000);
    let mut running = fixture.fire(&master, &[&ONE_SLOT[..], &["--grace", &grace]].concat());
    fixture.starts(1);

    fixture.cluster.hand_to(&second);
    assert_eq!(running.wait(), TRY_AGAIN);
    fixture.await_job_results(&second, &["interrupted"]);
    fixture.await_all_exited();
}

/// R127, R130, F169
#[test]
fn an_overlapping_slot_is_skipped_and_the_jobs_beat_check_gets_each_result() {
    let fixture = RunCluster::of(1);
    let check = "checks: [{name: invoices, beat: 26h}]\n";
    let shop = Shop::with_webhook(&fixture.cluster.nodes[0], |_| check.to_owned());
    let flags = ["--once", "invoices", "--per", "1s"];
    let mut running = fixture.fire("alpha", &flags);
    fixture.starts(1);

    // A repeated call within the same time slot starts nothing and exits with 0. So retry until the
    // next one-second slot has begun. The third skipped slot causes the alert.
    let same_command = ["sh", "-c", JOB, fixture.cluster.place().to_str().unwrap()];
    for _ in 0..3 {
        let skipped = eventually("the next slot begins", || {
            Some(fixture.run("alpha", &flags, &same_command)).filter(|it| it.code != 0)
        });
        skipped.refused(TRY_AGAIN, &["job invoices: ", "was skipped"]);
    }
    let (_, alert) = shop.await_alerts(&["down"]).remove(0);
    assert_eq!(alert["check"], "invoices");

    fixture.let_finish();
    assert_eq!(running.wait(), 0);
    shop.await_alerts(&["down", "up"]);
    fixture.await_job_results("alpha", &["skipped", "skipped", "skipped", "succeeded"]);
}

/// R130, M24
#[test]
fn a_run_that_exceeds_max_run_marks_its_beat_check_down_until_it_succeeds() {
    let fixture = RunCluster::of(1);
    let check = "checks: [{name: invoices, beat: '@yearly', max_run: 1s}]\n";
    let shop = Shop::with_webhook(&fixture.cluster.nodes[0], |_| check.to_owned());

    let mut running = fixture.fire("alpha", &["--once", "invoices", "--per", "1s"]);
    let (_, alert) = shop.await_alerts(&["down"]).remove(0);
    assert!(alert["reason"].as_str().unwrap().contains("result within 1s"), "{alert}");

    fixture.let_finish();
    assert_eq!(running.wait(), 0);
    shop.await_alerts(&["down", "up"]);
}

/// R129, F170
#[test]
fn a_slot_that_the_master_does_not_start_is_missed_and_may_still_start() {
    let fixture = RunCluster::of(3);
    let [master, second, _] = fixture.roles();
    let flags = [&ONE_SLOT[..], &["--wait", "1s"]].concat();

    // Cron fires only on a follower.
    fixture
        .run(&second, &flags, &["true"])
        .refused(TRY_AGAIN, &["no master started", "same cron line"]);
    assert_eq!(fixture.await_job_results(&master, &["missed"])[0].node, second);

    // Cron then starts the job on the master too. It is late, but the time slot has not ended, so
    // the job runs.
    assert_eq!(fixture.run(&master, &flags, &["sh", "-c", "exit 3"]).code, 3);
    assert_eq!(fixture.await_job_results(&second, &["failed", "missed"])[0].exit_code, Some(3));
}

/// R129
#[test]
fn a_node_that_cannot_reach_a_master_does_not_claim_that_the_slot_was_missed() {
    let mut fixture = RunCluster::of(3);
    let [master, second, third] = fixture.roles();

    // The job runs while `second` is down. Then the other nodes crash, and `second` restarts
    // without a quorum.
    fixture.cluster.stop(&second);
    fixture.run(&master, &ONE_SLOT, &["true"]).printed();
    fixture.cluster.crash(&master);
    fixture.cluster.crash(&third);
    fixture.cluster.node(&second).start();
    eventually("the restarted daemon answers", || try_status(fixture.cluster.node(&second)));

    let outcome = fixture.run(&second, &[&ONE_SLOT[..], &["--wait", "1s"]].concat(), &["true"]);
    outcome.refused(TRY_AGAIN, &["unknown whether"]);
}

/// R180
#[test]
fn a_failback_waits_for_a_job_even_beyond_its_grace_period() {
    let mut fixture = RunCluster::over(ClusterBuilder::of(3).failback("1s").found());
    fixture.cluster.start_without(&["alpha"]);
    fixture.cluster.await_settled_on("bravo", &["charlie"]);
    let grace = format!("{}ms", STOP_MS + 1_000);
    let mut running = fixture.fire("bravo", &[&ONE_SLOT[..], &["--grace", &grace]].concat());
    fixture.starts(1);

    // Start the preferred node alpha, which triggers a failback. That is due after the shortest
    // term of two leases. Wait much longer than this plus the job's grace period. The job must
    // keep running.
    fixture.cluster.node("alpha").start();
    fixture.cluster.watch_without(&[]);
    fixture.cluster.let_run_for("alpha", 2 * DEAD_AFTER_MS + 2 * STOP_MS);

    fixture.let_finish();
    assert_eq!(running.wait(), 0);
    fixture.cluster.await_settled_on("alpha", &["bravo", "charlie"]);
}

#[test]
fn a_slot_covered_by_a_run_with_another_period_is_refused_with_the_reason() {
    let fixture = RunCluster::of(1);
    fixture.run("alpha", &ONE_SLOT, &["true"]).printed();

    // The job has already run in this time slot, so the command is not started again.
    assert_eq!(fixture.run("alpha", &ONE_SLOT, &["true"]).code, 0);
    // The job has run for a time slot of 366 days. Without `--per`, this call asks for a much
    // shorter slot, which lies inside that one. The call must be refused with an explanation.
    fixture
        .run("alpha", &["--once", "invoices"], &["true"])
        .refused(TRY_AGAIN, &["another --per", "quorate job forget invoices"]);
}

#[test]
fn a_killed_job_is_reported_with_its_signal_and_an_exit_with_137_is_not() {
    let fixture = RunCluster::of(1);

    let killed = fixture.run("alpha", &ONE_SLOT, &["sh", "-c", "kill -KILL $$"]);
    killed.refused(137, &["CMD was killed by signal 9 (SIGKILL"]);
    let run = fixture.await_job_results("alpha", &["failed"]).remove(0);
    assert_eq!((run.exit_code, run.signal), (Some(137), Some(9)));
    assert!(fixture.ask("alpha", &["job", "list"]).printed().contains("failed (SIGKILL)"));
    eventually("the event names the signal", || {
        let events = fixture.ask("alpha", &["events"]).printed();
        events.contains("failed on alpha: killed by signal 9").then_some(())
    });

    fixture.ask("alpha", &["job", "forget", "invoices"]).printed();
    let exited = fixture.run("alpha", &ONE_SLOT, &["sh", "-c", "exit 137"]);
    assert_eq!((exited.code, &*exited.stderr), (137, ""));
    assert_eq!(fixture.await_job_results("alpha", &["failed"])[0].signal, None);
}

/// R315
#[test]
fn a_job_waits_for_the_master_hook() {
    let mut hooked = HookedCluster::founded(1, "");
    hooked.set_hook_mode("alpha", "master", "slow");
    hooked.cluster.start();
    hooked.await_hook(0, "alpha", "master", "begin");

    let fixture = RunCluster::over(hooked.cluster);
    let hook_log = fixture.shared();
    let seen_by_job = fixture.run("alpha", &ONE_SLOT, &["cat", hook_log.to_str().unwrap()]);
    assert!(seen_by_job.printed().contains("master end"));
}

/// R333
#[test]
fn a_second_command_under_the_name_of_a_job_fails_on_the_master_only() {
    let fixture = RunCluster::of(3);
    let [master, follower, _] = fixture.roles();
    let run = |node: &str, word: &str| fixture.run(node, &ONE_SLOT, &["echo", word]);

    // Two commands meet only within a minute of the clock.
    eventually("a minute has at least 40 s left", || {
        (quorate_system::clock::wall_ms() % 60_000 < 20_000).then_some(())
    });
    assert_eq!(run(&master, "shop").printed(), "shop\n");
    run(&master, "mail").refused(TRY_AGAIN, &["another command", "its own name after --once"]);
    assert_eq!(run(&master, "shop").printed(), "");
    assert_eq!(run(&follower, &follower).printed(), "");
}
