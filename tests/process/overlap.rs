//! Tests of the two harness checks that detect overlapping masters, using made-up input.
//!
//! The harness applies both checks to the clusters of the other tests. One check polls the status
//! of each node. The other compares the nodes' *acting logs*, which record when each node was
//! allowed to act as master.

use std::time::Duration;

use crate::support::acting_logs::{Fault, faults_in};
use crate::support::master_poller::Seen;

#[test]
fn polling_detects_overlapping_masters_and_accepts_successive_ones() {
    let at = Duration::from_millis;
    let mut seen = Seen::default();

    // Each call records a status response in which a node claimed to be master. The arguments are
    // the node, its term, the time of the request and the time of the response.
    //
    // The exact moment of each claim is unknown. So a node counts as master only from its first
    // response to its last request: `a` from 1 to 10 ms, and `b` from 12 to 20 ms. These periods do
    // not overlap.
    seen.acted("a", 1, at(0), at(1));
    seen.acted("a", 1, at(10), at(11));
    seen.acted("b", 2, at(9), at(12));
    seen.acted("b", 2, at(20), at(21));
    assert_eq!(seen.wrong, Vec::<String>::new());

    // This response proves that `a` still acted at 18 ms, which overlaps the period of `b`.
    seen.acted("a", 1, at(18), at(19));
    assert_eq!(seen.wrong.len(), 1, "{:?}", seen.wrong);
}

/// The mastership log of alpha after it was killed. Each line has the form `TIME EVENT TERM UNTIL
/// NODE PID`. Alpha becomes master at time 100 and extends its lease until 250. The log has no
/// `end` line.
const KILLED: &str =
    "10 open 0 0 alpha 7 boot=b\n100 begin 1 200 alpha 7\n150 extend 1 250 alpha 7\n";

#[test]
fn a_mastership_lasts_exactly_until_its_end_its_release_or_its_lease_expiry() {
    // Each case has lines to append to alpha's log, and the time at which alpha's mastership then
    // ends. If nothing is appended, it ends when the lease expires at 250.
    let endings = [
        ("", 250),
        // The first line is a clean end at 180. The second is an `extend` that shortens the lease
        // to 190.
        ("180 end 1 180 alpha 7\n", 180),
        ("160 extend 1 190 alpha 7\n", 190),
        // An unknown event changes nothing.
        ("160 spawned 1 170 alpha 7 child=12\n", 250),
        // A `release` line ends the mastership only if a restarted daemon (PID 9) wrote it, and not
        // if the original daemon (PID 7) did.
        ("160 open 0 0 alpha 9 boot=b\n170 release 1 0 alpha 9\n", 170),
        ("170 release 1 0 alpha 7\n", 250),
    ];

    for (ending, end) in endings {
        // Bravo may begin exactly when alpha's mastership ends, but not a nanosecond earlier.
        let faults = |begin: u64| {
            faults_in(&[format!("{KILLED}{ending}"), format!("{begin} begin 2 300 bravo 8\n")])
        };
        assert_eq!(faults(end), [], "{ending}");
        assert_eq!(faults(end - 1), [Fault::TwoMasters { terms: [1, 2], for_ns: 1 }], "{ending}");
    }
}

#[test]
fn a_repeated_term_and_incomplete_or_inconsistent_logs_are_faults() {
    let cases = [
        ("500 begin 1 600 bravo 8\n", Fault::TermDoesNotRise { before: 1, after: 1 }),
        ("200 lost 0 0 bravo 8 count=3\n", Fault::LostLines { node: "bravo".to_owned() }),
        ("200 begin 2", Fault::BrokenLine("200 begin 2".to_owned())),
        ("10 open 0 0 bravo 8 boot=c\n", Fault::SeveralBoots),
    ];

    for (bravo_log, fault) in cases {
        assert_eq!(faults_in(&[KILLED, bravo_log]), [fault]);
    }

    assert_eq!(faults_in(&["10 open 0 0 alpha 7 boot=b\n"]), [Fault::NoMastership]);
}
