//! Tests how a follower adopts the second chances that the master reports.

use std::collections::BTreeSet;

use crate::state::selection::placement::outages::{OutageHistory, Workload};
use crate::tests::sim::configs;
use crate::types::Moment;

/// R200: the report can arrive before the follower has seen the restart itself.
#[test]
fn a_reported_second_chance_clears_the_failures_of_a_node_once() {
    let restarted = configs::name(0);
    let down = BTreeSet::from([Workload::Service("web".into())]);
    let now = Moment::default();
    let mut history = OutageHistory::default();

    for remaining_failure in [None, Some(now)] {
        history.note_master(&restarted, &down, now);
        history.note_master(&configs::name(1), &down, now);
        history.adopt_second_chance(&restarted, &down);
        assert_eq!(history.last_failure_on(&restarted), remaining_failure);
    }
}
