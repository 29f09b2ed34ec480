//! Tests that the duplicate detector distinguishes two live processes with the same node name from
//! a restart and from a delayed hello message.

use std::time::Duration;

use crate::duplicate_detector::{DuplicateDetector, HelloVerdict};
use crate::types::NodeId;

/// How long one of two duplicate processes must be silent before it counts as gone.
const TIMEOUT: Duration = Duration::from_secs(6);

/// A detector that receives hellos from the processes of one peer, with a simulated clock.
struct Fixture {
    detector: DuplicateDetector,
    peer: NodeId,
    now: Duration,
}

impl Fixture {
    fn new() -> Self {
        let peer = NodeId::new("bravo").unwrap();
        Self { detector: DuplicateDetector::default(), peer, now: Duration::ZERO }
    }

    /// Delivers a hello from the process with the number `instance`.
    fn hello_from(&mut self, instance: u64) -> HelloVerdict {
        let place = format!("place {instance}");
        self.detector.check_instance(&self.peer, instance, place, self.now, TIMEOUT)
    }

    fn advance(&mut self, span: Duration) {
        self.now += span;
    }

    /// Returns whether the detector accepts process `instance` as the peer's only live process.
    fn is_accepted(&self, instance: u64) -> bool {
        self.detector.is_the_one(&self.peer, instance)
    }
}

/// F65
#[test]
fn a_restart_is_not_reported_as_a_duplicate() {
    let mut fixture = Fixture::new();
    for instance in 1..30 {
        let expected = if instance == 1 { HelloVerdict::Known } else { HelloVerdict::New };
        assert_eq!(fixture.hello_from(instance), expected);
        assert_eq!(fixture.hello_from(instance), HelloVerdict::Known);
        assert!(fixture.is_accepted(instance) && !fixture.is_accepted(instance - 1));
    }
}

#[test]
fn one_delayed_hello_from_a_dead_process_does_not_displace_its_successor() {
    let mut fixture = Fixture::new();
    fixture.hello_from(1);
    assert_eq!(fixture.hello_from(2), HelloVerdict::New);

    // The delayed hello from process 1 arrives, followed by the next hello from process 2.
    assert_eq!(fixture.hello_from(1), HelloVerdict::Returned);
    assert_eq!(fixture.hello_from(2), HelloVerdict::Returned);
    assert!(fixture.is_accepted(2));
    assert_eq!(fixture.hello_from(2), HelloVerdict::Known);
}

/// R55, F65
#[test]
fn two_live_processes_are_both_rejected_until_one_of_them_is_gone() {
    let mut fixture = Fixture::new();
    fixture.hello_from(1);
    fixture.hello_from(2);
    assert_eq!(fixture.hello_from(1), HelloVerdict::Returned);
    assert_eq!(fixture.hello_from(2), HelloVerdict::Returned);

    // Processes 1 and 2 both send `hello` under the same node name, and each `hello` displaces the
    // other process. This is the third time that a displaced process comes back, so the detector
    // concludes that both are alive.
    let doubled = |is_news, other: &str| HelloVerdict::Doubled { is_news, other: other.to_owned() };
    assert_eq!(fixture.hello_from(1), doubled(true, "place 2"));
    assert!(!fixture.is_accepted(1) && !fixture.is_accepted(2));

    for _ in 0..4 {
        fixture.advance(TIMEOUT / 2);
        assert_eq!(fixture.hello_from(2), doubled(false, "place 1"));
        assert_eq!(fixture.hello_from(1), doubled(false, "place 2"));
    }

    // From here on, process 2 sends no more hellos.
    fixture.advance(TIMEOUT / 2);
    assert_eq!(fixture.hello_from(1), doubled(false, "place 2"));
    fixture.advance(TIMEOUT / 2);
    assert_eq!(fixture.hello_from(1), HelloVerdict::AloneAgain);
    assert!(fixture.is_accepted(1) && fixture.detector.doubled().next().is_none());
}

#[test]
fn delayed_hellos_that_are_hours_apart_are_not_reported_as_a_duplicate() {
    let mut fixture = Fixture::new();
    fixture.hello_from(1);
    fixture.hello_from(2);

    for instance in [1, 2, 1, 2, 1, 2] {
        assert_eq!(fixture.hello_from(instance), HelloVerdict::Returned);
        fixture.advance(Duration::from_hours(1));
    }
}
