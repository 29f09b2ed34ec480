//! Slow tests that extend `tests/process/protocol/failover.rs`.

use rustix::process::Signal;

use crate::support::fault_injection::FaultyCluster;

/// The Linux error number `EINVAL`.
const EINVAL: i32 = 22;

/// F107: to provoke a panic, the test makes the system call that sets a timer fail. The daemon
/// treats that error as a bug and panics, since the call cannot fail on a real system.
#[test]
fn a_daemon_aborts_when_one_of_its_threads_panics_and_another_node_takes_over() {
    let Some((mut faulty, master, term)) = FaultyCluster::settled(3) else { return };

    // Make every further `alarm` call (setting a timer) in the master's daemon fail with `EINVAL`.
    // `1+` means the next call and all later ones.
    faulty.faults(&master).set_orders(&format!("system alarm 1+ fail {EINVAL}"));
    let new_term = faulty.cluster.until("another node is master", |view| {
        let acting = view.values().flatten().find(|report| report.role.as_str() == "master")?;
        (acting.node != master).then_some(acting.term)
    });
    assert!(new_term > term);

    let log = faulty.log(&master);
    assert!(
        log.contains("aborting, because a partly working daemon must not stay master"),
        "{log}"
    );
    // Wait for the daemon to exit with 134, the code for SIGABRT. The helper `end` always sends a
    // signal before it waits, so give it the harmless SIGCONT.
    assert_eq!(faulty.cluster.node(&master).end(Signal::CONT), 134);

    // Remove the fault, and check that the node can rejoin.
    faulty.faults(&master).set_orders("");
    faulty.cluster.node(&master).start();
    faulty.cluster.await_settled();
}
