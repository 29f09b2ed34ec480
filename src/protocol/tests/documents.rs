//! The replicated document: who may change it, when it is committed, and how every node gets it.

use alloc::sync::Arc;
use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::edit::Edit;
use crate::effects::{ClientReply, ClientRequest, EditOutcome, Rejection};
use crate::membership::Failback;
use crate::message::Message;
use crate::tests::sim::configs::{self, Settings};
use crate::timing::Timing;
use crate::types::{Nonce, Term};

const NEW: Failback = Failback::After(Duration::from_secs(77));

/// Promises: P4
#[test]
fn an_acknowledged_edit_survives_its_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let answer = cluster.edit(A, NEW);
    let ClientReply::Edited(EditOutcome::Committed { revision, .. }) = answer else {
        panic!("{answer:?}")
    };
    cluster.crash(A);
    cluster.await_master(B);
    assert_eq!(cluster.status(B).revision, revision);
    assert_eq!(cluster.disk(B).committed.config.election.failback, NEW);
}

/// Promises: P4, P10
/// F73
#[test]
fn an_edit_on_a_master_that_is_cut_off_is_unknown_not_acknowledged() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.isolate(A);
    assert_eq!(cluster.edit(A, NEW), ClientReply::Edited(EditOutcome::Unknown));
    cluster.await_master(B);
    cluster.heal();
    cluster.await_that("a has b's document", |cluster| {
        cluster.disk(A).accepted.position == cluster.disk(B).accepted.position
    });
    assert_eq!(cluster.disk(A).accepted.hash, cluster.disk(B).accepted.hash);
}

/// Promises: P4
/// H47
#[test]
fn of_two_editors_with_the_same_text_before_them_one_is_told_to_look_again() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let seen = cluster.status(A).revision;
    assert!(matches!(cluster.edit(A, NEW), ClientReply::Edited(EditOutcome::Committed { .. })));
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let document = configs::document(3, settings, 99);
    let answer = cluster.ask(A, ClientRequest::Propose { revision: seen, document });
    assert_eq!(
        answer,
        ClientReply::Edited(EditOutcome::Rejected(Rejection::RevisionMoved { now: seen + 1 }))
    );
}

/// Promises: P4
#[test]
fn a_change_of_master_moves_the_position_and_not_the_revision() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let before = cluster.status(A);
    cluster.crash(A);
    cluster.await_master(B);
    let after = cluster.status(B);
    assert!(after.accepted > before.accepted);
    assert_eq!(after.accepted.term, after.term, "re-stamped in its own term");
    assert_eq!(after.revision, before.revision);
    assert_eq!(cluster.disk(B).accepted.hash, cluster.disk(C).accepted.hash);
}

/// Promises: P4, P7
#[test]
fn whoever_was_away_gets_the_document_on_return() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.isolate(C);
    cluster.run_for(Duration::from_secs(1));
    assert!(matches!(cluster.edit(A, NEW), ClientReply::Edited(EditOutcome::Committed { .. })));
    cluster.heal();
    cluster.await_that("c has it", |cluster| {
        cluster.disk(C).committed.config.election.failback == NEW
    });
}

/// Promises: P4, P7
/// F91
#[test]
fn a_voter_without_the_newest_document_is_not_elected_but_fetches_it() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.cut(A, B);
    cluster.run_for(Duration::from_secs(1));
    assert!(matches!(cluster.edit(A, NEW), ClientReply::Edited(EditOutcome::Committed { .. })));
    cluster.crash(A);
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    let master = cluster.acting().expect("somebody acts");
    assert_eq!(cluster.disk(master).accepted.config.election.failback, NEW);
}

/// Promises: P2
#[test]
fn the_term_that_a_document_names_never_falls() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let settings = configs::settings(&cluster.disk(A).committed);
    let ClientRequest::Propose { revision, mut document } = cluster.next_edit(A, settings) else {
        panic!("an edit is proposed");
    };
    Arc::make_mut(&mut document.config).term = Term(70);
    let answer = cluster.ask(A, ClientRequest::Propose { revision, document });
    assert!(matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. })), "{answer:?}");
    cluster.await_that("a leads above it", |cluster| {
        cluster.acting() == Some(A) && cluster.term(A) > Term(70)
    });
    cluster.run_for(Duration::from_secs(1));
    let answer = cluster.edit(A, NEW);
    let refused = ClientReply::Edited(EditOutcome::Rejected(Rejection::OtherCluster));
    assert_eq!(answer, refused, "who missed the named term would refuse every later master");
}

/// Promises: P4, P10
#[test]
fn an_edit_asked_of_a_follower_is_decided_by_the_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let seen = cluster.status(B).revision;
    let answer = cluster.edit(B, NEW);
    let ClientReply::Edited(EditOutcome::Committed { position, revision }) = answer else {
        panic!("{answer:?}")
    };
    assert_eq!((revision, position.term), (seen + 1, cluster.term(A)));
    assert_eq!(cluster.disk(A).committed.config.election.failback, NEW);
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let document = configs::document(3, settings, 99);
    let answer = cluster.ask(C, ClientRequest::Propose { revision: seen, document });
    let moved = Rejection::RevisionMoved { now: seen + 1 };
    assert_eq!(answer, ClientReply::Edited(EditOutcome::Rejected(moved)));
}

/// Promises: P10
#[test]
fn without_a_master_nobody_takes_an_edit() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(A);
    cluster.crash(C);
    cluster.await_that("b knows no master", |cluster| cluster.status(B).master.is_none());
    let nobody = Rejection::NotMaster { master: None };
    assert_eq!(cluster.edit(B, NEW), ClientReply::Edited(EditOutcome::Rejected(nobody)));
}

/// Promises: P4, P10
#[test]
fn an_edit_whose_answer_does_not_come_is_unknown() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.cut_one_way(A, B);
    assert_eq!(cluster.edit(B, NEW), ClientReply::Edited(EditOutcome::Unknown));
    assert_eq!(cluster.disk(A).committed.config.election.failback, NEW, "and yet it committed");
}

/// Promises: P4
#[test]
fn an_edit_that_reaches_another_term_than_it_was_meant_for_is_unknown() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let before = cluster.status(A).revision;
    let ClientRequest::Propose { revision, document } =
        cluster.next_edit(B, Settings::plain(Timing::LAN, NEW))
    else {
        unreachable!("an edit is a proposal")
    };
    let term = Term(cluster.term(A).0 - 1);
    let edit = Edit { term, nonce: Nonce(7), revision, document };
    cluster.tell(A, B, Message::Edit(edit));
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.status(A).revision, before);
}

/// Promises: P4, P6
/// F41
#[test]
fn timing_is_edited_in_steps_that_each_fit_into_the_lease_before() {
    let ms = Duration::from_millis;
    let step = |dead| Timing::new(ms(100), ms(dead), ms(100), 10_000, ms(20)).expect("fits");
    let mut cluster = TestCluster::timed(3, Timing::LAN);
    cluster.run_for(Duration::from_secs(5));
    let at_once = cluster.edit_timing(A, Timing::DEFAULT);
    assert_eq!(at_once, ClientReply::Edited(EditOutcome::Rejected(Rejection::LeaseTooShort)));
    for timing in [step(1_000), step(3_000), Timing::DEFAULT, Timing::LAN] {
        let answer = cluster.edit_timing(A, timing);
        assert!(
            matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. })),
            "{timing:?} {answer:?}"
        );
        cluster.assert_only_acting(A, Duration::from_secs(20));
        assert_eq!(cluster.status(C).timing, timing);
    }
}

#[test]
fn slow_replies_refuse_no_edit_that_keeps_timing_and_members() {
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    cluster.run_for(Duration::from_secs(1));
    cluster.slow_links(Timing::DEFAULT.slack() * 6 / 10);
    cluster.run_for(Duration::from_secs(10));
    let answer = cluster.edit_timing(A, Timing::DEFAULT);
    assert!(matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. })), "{answer:?}");
}

/// Promises: P7
/// R28, F44
#[test]
fn a_timing_under_which_nobody_could_lead_is_refused() {
    let ms = Duration::from_millis;
    let tight = Timing::new(ms(100), ms(600), ms(195), 10_000, ms(20)).expect("just fits");
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    cluster.slow_links(ms(80));
    cluster.run_for(Duration::from_secs(5));
    let answer = cluster.edit_timing(A, tight);
    assert!(
        matches!(answer, ClientReply::Edited(EditOutcome::Rejected(Rejection::TooFarApart { .. }))),
        "{answer:?}"
    );
    cluster.assert_only_acting(A, Duration::from_secs(5));
}

/// Promises: P1, P4
/// R44, F80
#[test]
fn who_does_not_understand_the_document_keeps_and_acknowledges_it_and_does_not_lead() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let revision = cluster.status(A).revision;
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let mut document = configs::document(3, settings, 99);
    Arc::make_mut(&mut document.config).is_understood = false;
    let answer = cluster.ask(A, ClientRequest::Propose { revision, document });
    assert!(matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. })), "{answer:?}");
    cluster.run_for(Duration::from_secs(1));
    let answer = cluster.ask(A, ClientRequest::Transfer { to: None });
    assert!(matches!(answer, ClientReply::HandoverRefused(_)), "{answer:?}");
    cluster.crash(A);
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(cluster.acting(), None);
}

/// R195
#[test]
fn a_master_rejects_the_first_checks_if_it_cannot_read_them() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let revision = cluster.status(A).revision;
    let mut document = configs::document(3, Settings::plain(Timing::LAN, Failback::Never), 99);
    let config = Arc::make_mut(&mut document.config);
    (config.is_monitoring, config.is_understood) = (true, false);
    let refusal = Rejection::Members(crate::membership::ChangeRefusal::MasterMustLead);
    let answer = cluster.ask(B, ClientRequest::Propose { revision, document });
    assert_eq!(answer, ClientReply::Edited(EditOutcome::Rejected(refusal)));
    assert_eq!(cluster.status(A).revision, revision);
}
