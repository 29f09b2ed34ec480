//! Tests what the nodes report about a change of master, and about their quorum.

use core::time::Duration;
use std::sync::mpsc;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientRequest, Event, Fitness, StepDownReason};
use crate::fitness::Unfitness;
use crate::membership::{Failback, MemberRole};
use crate::tests::sim::configs::{Customs, name};
use crate::tests::sim::history::Fact;

const SECOND: Duration = Duration::from_secs(1);
const OBSERVER: usize = 3;

/// Returns a cluster that `a` leads, and the events that each node emits from now on.
fn watched(roles: &[MemberRole]) -> (TestCluster, mpsc::Receiver<(usize, Event)>) {
    let (sender, events) = mpsc::channel();
    let listener = Box::new(move |fact: &Fact<'_>| {
        if let Fact::Told { node, event } = fact {
            sender.send((*node, (*event).clone())).unwrap();
        }
    });
    let mut cluster = TestCluster::with_roles_and_listener(roles, Failback::Never, 1, listener);
    cluster.await_master(A);
    cluster.run_for(SECOND * 5);
    events.try_iter().for_each(drop);
    (cluster, events)
}

/// R37
#[test]
fn every_node_reports_the_end_of_a_mastership_in_the_same_words() {
    type Cause = fn(&mut TestCluster);
    let causes: [(&str, Cause); 6] = [
        ("transfer", |it| it.client_request(C, ClientRequest::Transfer { to: Some(name(B)) })),
        ("step-down", |it| {
            let reason = StepDownReason::Operator;
            it.client_request(A, ClientRequest::StepDown { hold_off: SECOND * 60, reason });
        }),
        ("shutdown", |it| it.leave(A)),
        ("standby", |it| drop(it.edit_customs(A, Customs { standby: 1 << A, ..Customs::PLAIN }))),
        ("maintenance", |it| {
            it.edit_customs(A, Customs { is_suspended: true, ..Customs::PLAIN });
        }),
        ("service db failed", |it| {
            let unfitness = Some(Unfitness::Failing { services: ["db".into()].into() });
            it.report_fitness(A, Fitness { unfitness, ..Fitness::default() });
        }),
    ];

    for (words, cause) in causes {
        let voter = MemberRole::Voter;
        let (mut cluster, events) = watched(&[voter, voter, voter, MemberRole::Observer]);
        cause(&mut cluster);
        cluster.run_for(SECOND * 10);

        let mut reported = Vec::new();
        for (node, event) in events.try_iter() {
            if let Event::MasterChanged { end: Some(end), .. } = event {
                reported.push((node, end.to_string()));
            }
        }
        reported.sort();
        assert_eq!(reported, [A, B, C, OBSERVER].map(|node| (node, words.to_owned())));
    }
}

/// Returns the nodes that have reported the loss of their quorum.
fn short_of_quorum(events: &mpsc::Receiver<(usize, Event)>) -> Vec<usize> {
    let is_loss = |event: &Event| matches!(event, Event::QuorumChanged { has_quorum: false, .. });
    events.try_iter().filter(|(_, event)| is_loss(event)).map(|(node, _)| node).collect()
}

#[test]
fn a_new_voter_costs_no_quorum_while_it_connects_but_a_lost_voter_does() {
    let (voter, observer) = (MemberRole::Voter, MemberRole::Observer);
    let (mut cluster, events) = watched(&[voter, observer, observer]);
    cluster.cut(B, C);
    cluster.run_for(SECOND * 5);

    // `c` reaches only one of the two voters until it connects to `b`.
    cluster.propose_roles(A, &[voter, voter, observer]);
    cluster.await_that("c knows of two voters", |it| it.status(C).quorum_need == 2);
    cluster.heal();
    cluster.run_for(SECOND * 5);
    assert_eq!(short_of_quorum(&events), [0; 0]);

    cluster.crash(B);
    cluster.run_for(SECOND * 5);
    let mut nodes = short_of_quorum(&events);
    nodes.sort_unstable();
    assert_eq!(nodes, [A, C]);
}
