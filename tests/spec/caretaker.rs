//! Where mastership moves by hand only, monitoring outlives the master: a caretaker holds the
//! lease, and nothing acts (N9).

use core::time::Duration;
use std::sync::Arc;

use crate::protocol::effects::{ClientReply, ClientRequest, EditOutcome};
use crate::protocol::membership::{Failback, MemberRole};
use crate::protocol::timing::Timing;
use crate::sim::configs::{self, Customs, Settings};
use crate::spec::stage::{A, B, C, Stage};

/// Longer than any back-off at the lan timing.
const LONG: Duration = Duration::from_secs(20);

/// Five voters with monitoring and without automatic failover, whose master A has crashed.
fn bereft() -> Stage {
    let customs = Customs { is_automatic: false, ..Customs::PLAIN };
    let settings = Settings { customs, ..Settings::plain(Timing::LAN, Failback::Never) };
    let mut document = configs::document(5, settings, 0);
    Arc::make_mut(&mut document.config).is_monitoring = true;
    let mut stage = Stage::cast(&[MemberRole::Voter; 5], settings, 1);
    for node in 0..5 {
        stage.found_from(node, &document);
        stage.start(node);
    }
    stage.run_for(LONG);
    transfer(&mut stage, A, A);
    stage.run_for(LONG);
    stage.crash(A);
    stage.await_no_master();
    stage
}

fn transfer(stage: &mut Stage, at: usize, to: usize) {
    let answer = stage.ask(at, ClientRequest::Transfer { to: Some(configs::name(to)) });
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "{answer:?}");
    stage.await_master(to);
}

/// Nothing acts for a long time, after which one node holds a lease.
fn caretaker(stage: &mut Stage) -> usize {
    for _ in 0..LONG.as_millis() / 50 {
        stage.run_for(Duration::from_millis(50));
        assert_eq!(stage.acting(), None);
    }
    (0..5).find(|node| stage.is_up(*node) && stage.status(*node).lease_left.is_some()).unwrap()
}

#[test]
fn a_caretaker_commits_attachments_until_the_last_master_is_back() {
    let mut stage = bereft();
    let node = caretaker(&mut stage);
    let document = configs::attach(&stage.disk(node).accepted, Some(&"record".into()));
    let answer = stage.ask(node, ClientRequest::Attach { document });
    assert!(matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. })), "{answer:?}");
    stage.restart(A);
    stage.await_master(A);
    stage.assert_only_acting(A, LONG);
}

#[test]
fn neither_its_stop_nor_the_restart_of_all_lets_another_node_act() {
    let mut stage = bereft();
    let first = caretaker(&mut stage);
    stage.leave(first);
    assert_ne!(caretaker(&mut stage), first);
    for node in 1..5 {
        if stage.is_up(node) {
            stage.crash(node);
        }
        stage.restart(node);
    }
    caretaker(&mut stage);
    stage.restart(A);
    stage.await_master(A);
}

#[test]
fn an_operator_moves_mastership_past_a_caretaker_and_the_old_master_has_no_claim_left() {
    for is_itself in [true, false] {
        let mut stage = bereft();
        let node = caretaker(&mut stage);
        let to = if is_itself { node } else { [B, C].into_iter().find(|it| *it != node).unwrap() };
        transfer(&mut stage, 4, to);
        stage.run_for(LONG);
        stage.crash(to);
        stage.await_no_master();
        caretaker(&mut stage);
        stage.restart(A);
        caretaker(&mut stage);
        stage.restart(to);
        stage.await_master(to);
    }
}
