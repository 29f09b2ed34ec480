//! The two checks that every cluster of these tests must pass, on made-up evidence.

use std::time::Duration;

use crate::support::acting_logs::{Fault, faults_in};
use crate::support::master_poller::Seen;

#[test]
fn two_overlapping_masterships_are_noticed_and_two_successive_ones_are_not() {
    let at = Duration::from_millis;
    let mut seen = Seen::default();
    seen.acted("a", 1, at(0), at(1));
    seen.acted("a", 1, at(10), at(11));
    seen.acted("b", 2, at(9), at(12));
    seen.acted("b", 2, at(20), at(21));
    assert_eq!(seen.wrong, Vec::<String>::new());
    seen.acted("a", 1, at(18), at(19));
    assert_eq!(seen.wrong.len(), 1, "{:?}", seen.wrong);
}

/// Alpha may act from 100 until 250, and writes nothing more.
const KILLED: &str =
    "10 open 0 0 alpha 7 boot=b\n100 begin 1 200 alpha 7\n150 extend 1 250 alpha 7\n";

#[test]
fn a_mastership_lasts_until_its_end_its_release_or_its_last_lease_to_the_nanosecond() {
    let endings = [
        ("", 250),
        ("180 end 1 180 alpha 7\n", 180),
        ("160 extend 1 190 alpha 7\n", 190),
        ("160 spawned 1 170 alpha 7 child=12\n", 250),
        ("160 open 0 0 alpha 9 boot=b\n170 release 1 0 alpha 9\n", 170),
        ("170 release 1 0 alpha 7\n", 250),
    ];
    for (ending, end) in endings {
        let faults = |begin: u64| {
            faults_in(&[format!("{KILLED}{ending}"), format!("{begin} begin 2 300 bravo 8\n")])
        };
        assert_eq!(faults(end), [], "{ending}");
        assert_eq!(faults(end - 1), [Fault::TwoMasters { terms: [1, 2], for_ns: 1 }], "{ending}");
    }
}

#[test]
fn a_repeated_term_and_logs_that_prove_nothing_are_faults() {
    let cases = [
        ("500 begin 1 600 bravo 8\n", Fault::TermDoesNotRise { before: 1, after: 1 }),
        ("200 lost 0 0 bravo 8 count=3\n", Fault::LostLines { node: "bravo".to_owned() }),
        ("200 begin 2", Fault::BrokenLine("200 begin 2".to_owned())),
        ("10 open 0 0 bravo 8 boot=c\n", Fault::SeveralBoots),
    ];
    for (bravo, fault) in cases {
        assert_eq!(faults_in(&[KILLED, bravo]), [fault]);
    }
    assert_eq!(faults_in(&["10 open 0 0 alpha 7 boot=b\n"]), [Fault::NoMastership]);
}
