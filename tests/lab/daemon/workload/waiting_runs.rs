//! Tests of a `quorate run` without `--restart` that only the followers have left (R334).

use crate::support::jobs::ONE_SLOT;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

const OUTAGE: &str = "the program of quorate run is not running";

#[test]
fn a_program_that_has_ended_on_the_master_is_an_outage_while_a_follower_waits_to_run_it() {
    let fixture = RunCluster::of(3);
    let [master, follower, other] = fixture.roles();
    let status = || fixture.ask(&other, &["status"]).stdout;

    // A job that waits on a follower for longer than half a minute causes nothing.
    let _job = fixture.fire(&follower, &[&ONE_SLOT[..], &["--wait", "10m"]].concat());
    fixture.cluster.let_run_for(&master, 40_000);
    assert!(!status().contains(OUTAGE), "{}", status());

    // The test job serves as the program.
    let _waiting = fixture.fire(&follower, &[]);
    fixture.cluster.let_run_for(&master, 25_000);
    eventually("the outage is reported", || status().contains(OUTAGE).then_some(()));

    let mut running = fixture.fire(&master, &[]);
    eventually("the outage is over", || (!status().contains(OUTAGE)).then_some(()));

    // Nor does a restart within half a minute cause anything.
    running.signal(rustix::process::Signal::TERM);
    running.wait();
    fixture.cluster.let_run_for(&master, 10_000);
    assert!(!status().contains(OUTAGE), "{}", status());
}
