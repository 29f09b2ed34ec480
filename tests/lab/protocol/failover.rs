//! Slow tests that extend `tests/process/protocol/failover.rs`.

use rustix::process::Signal;

use crate::support::fault_injection::Frail;

const INVALID: i32 = 22;

/// F107: no system refuses to set an alarm, and a thread that finds it refused panics.
#[test]
fn a_daemon_one_of_whose_threads_panics_ends_at_once_and_another_node_acts() {
    let Some((mut frail, master, term)) = Frail::settled(3) else { return };
    frail.faults(&master).give(&format!("system alarm 1+ fail {INVALID}"));
    let later = frail.cluster.until("another node acts", |view| {
        let acting = view.values().flatten().find(|report| report.role.as_str() == "master")?;
        (acting.node != master).then_some(acting.term)
    });
    assert!(later > term);
    let log = frail.log(&master);
    assert!(
        log.contains("aborting, because a partly working daemon must not stay master"),
        "{log}"
    );
    assert_eq!(frail.cluster.node(&master).end(Signal::CONT), 134);
    frail.faults(&master).give("");
    frail.cluster.node(&master).start();
    frail.cluster.settles();
}
