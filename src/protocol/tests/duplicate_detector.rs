//! Which of several processes with one name are alive: restarts, copies, and a late hello.

use std::time::Duration;

use crate::duplicate_detector::{DuplicateDetector, HelloVerdict};
use crate::types::NodeId;

const PATIENCE: Duration = Duration::from_secs(6);

struct Story {
    lives: DuplicateDetector,
    peer: NodeId,
    now: Duration,
}

impl Story {
    fn new() -> Self {
        let peer = NodeId::new("bravo").unwrap();
        Self { lives: DuplicateDetector::default(), peer, now: Duration::ZERO }
    }

    fn greets(&mut self, instance: u64) -> HelloVerdict {
        let place = format!("place {instance}");
        self.lives.check_instance(&self.peer, instance, place, self.now, PATIENCE)
    }

    fn later(&mut self, span: Duration) {
        self.now += span;
    }

    fn is_the_one(&self, instance: u64) -> bool {
        self.lives.is_the_one(&self.peer, instance)
    }
}

/// F65
#[test]
fn a_restart_is_no_second_life() {
    let mut story = Story::new();
    for instance in 1..30 {
        let wanted = if instance == 1 { HelloVerdict::Known } else { HelloVerdict::New };
        assert_eq!(story.greets(instance), wanted);
        assert_eq!(story.greets(instance), HelloVerdict::Known);
        assert!(story.is_the_one(instance) && !story.is_the_one(instance - 1));
    }
}

#[test]
fn one_greeting_that_came_after_its_senders_death_takes_nothing_from_the_next_process() {
    let mut story = Story::new();
    story.greets(1);
    assert_eq!(story.greets(2), HelloVerdict::New);
    assert_eq!(story.greets(1), HelloVerdict::Returned);
    assert_eq!(story.greets(2), HelloVerdict::Returned);
    assert!(story.is_the_one(2));
    assert_eq!(story.greets(2), HelloVerdict::Known);
}

/// R55, F65
#[test]
fn two_that_live_return_again_and_again_and_neither_counts_until_one_is_gone() {
    let mut story = Story::new();
    story.greets(1);
    story.greets(2);
    assert_eq!(story.greets(1), HelloVerdict::Returned);
    assert_eq!(story.greets(2), HelloVerdict::Returned);
    let doubled = |is_news, other: &str| HelloVerdict::Doubled { is_news, other: other.to_owned() };
    assert_eq!(story.greets(1), doubled(true, "place 2"));
    assert!(!story.is_the_one(1) && !story.is_the_one(2));
    for _ in 0..4 {
        story.later(PATIENCE / 2);
        assert_eq!(story.greets(2), doubled(false, "place 1"));
        assert_eq!(story.greets(1), doubled(false, "place 2"));
    }
    // The second one is gone from here on.
    story.later(PATIENCE / 2);
    assert_eq!(story.greets(1), doubled(false, "place 2"));
    story.later(PATIENCE / 2);
    assert_eq!(story.greets(1), HelloVerdict::AloneAgain);
    assert!(story.is_the_one(1) && story.lives.doubled().next().is_none());
}

#[test]
fn accidents_of_different_days_do_not_add_up() {
    let mut story = Story::new();
    story.greets(1);
    story.greets(2);
    for instance in [1, 2, 1, 2, 1, 2] {
        assert_eq!(story.greets(instance), HelloVerdict::Returned);
        story.later(Duration::from_secs(3_600));
    }
}
