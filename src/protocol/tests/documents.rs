//! Tests for the replicated cluster configuration (the `Document`): which node may change it, when
//! a change is committed, and how the change reaches every node.

use std::assert_matches;

use alloc::sync::Arc;
use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::edit::Edit;
use crate::effects::{ClientReply, ClientRequest, EditOutcome, Input, Rejection};
use crate::membership::Failback;
use crate::message::Message;
use crate::tests::sim::configs::{self, Settings};
use crate::timing::Timing;
use crate::types::{Nonce, Term};

/// A recognizable setting that the tests write into the configuration.
const NEW: Failback = Failback::After(Duration::from_secs(77));

/// Promises: P4
#[test]
fn an_acknowledged_edit_survives_a_crash_of_the_master() {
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
fn an_edit_on_an_isolated_master_has_an_unknown_outcome() {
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
fn the_second_of_two_edits_based_on_the_same_revision_is_rejected() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let base_revision = cluster.status(A).revision;
    assert_matches!(cluster.edit(A, NEW), ClientReply::Edited(EditOutcome::Committed { .. }));

    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let document = configs::document(3, settings, 99);
    let answer = cluster.ask(A, ClientRequest::Propose { revision: base_revision, document });
    assert_eq!(
        answer,
        ClientReply::Edited(EditOutcome::Rejected(Rejection::RevisionMoved {
            now: base_revision + 1
        }))
    );
}

/// Promises: P4
#[test]
fn a_new_master_advances_the_document_position_but_not_the_revision() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let before = cluster.status(A);

    cluster.crash(A);
    cluster.await_master(B);

    let after = cluster.status(B);
    assert!(after.accepted > before.accepted);
    assert_eq!(after.accepted.term, after.term, "the new master stamps the document with its term");
    assert_eq!(after.revision, before.revision);
    assert_eq!(cluster.disk(B).accepted.hash, cluster.disk(C).accepted.hash);
}

/// Promises: P4, P7
#[test]
fn a_node_that_was_isolated_receives_the_new_document_when_it_reconnects() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.isolate(C);
    cluster.run_for(Duration::from_secs(1));
    assert_matches!(cluster.edit(A, NEW), ClientReply::Edited(EditOutcome::Committed { .. }));

    cluster.heal();
    cluster.await_that("c has committed the edit", |cluster| {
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

    assert_matches!(cluster.edit(A, NEW), ClientReply::Edited(EditOutcome::Committed { .. }));
    cluster.crash(A);

    cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
    let master = cluster.acting().expect("a master is active");
    assert_eq!(cluster.disk(master).accepted.config.election.failback, NEW);
}

/// Promises: P2
#[test]
fn an_edit_cannot_lower_the_term_that_is_written_in_the_document() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    // Set the configuration's `term` field to 70. Every later master must then have a higher term.
    let settings = configs::settings(&cluster.disk(A).committed);
    let ClientRequest::Propose { revision, mut document } = cluster.next_edit(A, settings) else {
        panic!("an edit is proposed");
    };
    Arc::make_mut(&mut document.config).term = Term(70);
    let answer = cluster.ask(A, ClientRequest::Propose { revision, document });
    assert_matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. }));

    cluster.await_that("a is master in a term above 70", |cluster| {
        cluster.acting() == Some(A) && cluster.term(A) > Term(70)
    });

    // This edit would reset the document's `term` field from 70 to its default, and must be
    // refused. Nodes reject a term that is implausibly far above their own, unless that field shows
    // that it was raised on purpose. A node that was offline could therefore reject the master if
    // the field were reset.
    cluster.run_for(Duration::from_secs(1));
    let answer = cluster.edit(A, NEW);
    let refused = ClientReply::Edited(EditOutcome::Rejected(Rejection::OtherCluster));
    assert_eq!(answer, refused, "an edit must not lower the term in the document");
}

/// Promises: P4, P10
#[test]
fn an_edit_sent_to_a_follower_is_decided_by_the_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let base_revision = cluster.status(B).revision;

    let answer = cluster.edit(B, NEW);
    let ClientReply::Edited(EditOutcome::Committed { position, revision }) = answer else {
        panic!("{answer:?}")
    };
    assert_eq!((revision, position.term), (base_revision + 1, cluster.term(A)));
    assert_eq!(cluster.disk(A).committed.config.election.failback, NEW);

    // A second edit, sent to the other follower, is based on the old revision.
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let document = configs::document(3, settings, 99);
    let answer = cluster.ask(C, ClientRequest::Propose { revision: base_revision, document });
    let moved = Rejection::RevisionMoved { now: base_revision + 1 };
    assert_eq!(answer, ClientReply::Edited(EditOutcome::Rejected(moved)));
}

/// Promises: P10
#[test]
fn an_edit_is_rejected_while_there_is_no_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(A);
    cluster.crash(C);
    cluster.await_that("b knows no master", |cluster| cluster.status(B).master.is_none());

    let no_master = Rejection::NotMaster { master: None };
    assert_eq!(cluster.edit(B, NEW), ClientReply::Edited(EditOutcome::Rejected(no_master)));
}

/// Promises: P4, P10
#[test]
fn an_edit_whose_reply_is_lost_has_an_unknown_outcome() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    cluster.cut_one_way(A, B);
    assert_eq!(cluster.edit(B, NEW), ClientReply::Edited(EditOutcome::Unknown));
    assert_eq!(
        cluster.disk(A).committed.config.election.failback,
        NEW,
        "the master committed the edit anyway"
    );
}

/// Promises: P4
#[test]
fn a_forwarded_edit_that_was_addressed_to_an_earlier_term_is_not_applied() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    let before = cluster.status(A).revision;
    let term = Term(cluster.term(A).0 - 1);
    let edit = Edit { term, ..edit_from_b(&mut cluster, 7) };

    cluster.deliver(A, B, Message::Edit(edit));
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.status(A).revision, before);
}

/// Returns an edit as `b` would forward it to the present term of `a`.
fn edit_from_b(cluster: &mut TestCluster, nonce: u64) -> Edit {
    let ClientRequest::Propose { revision, document } =
        cluster.next_edit(B, Settings::plain(Timing::LAN, NEW))
    else {
        unreachable!("an edit is a proposal")
    };
    Edit { term: cluster.term(A), nonce: Nonce(nonce), revision, document }
}

/// Returns what `a` would reply at once to `edit` from `b`.
fn reply_of_a(cluster: &TestCluster, edit: &Edit) -> Option<EditOutcome> {
    let machine = &cluster.world.machines[A];
    let mut node = machine.node.as_deref().expect("a runs").clone();
    let input = Input::Received { from: configs::name(B), message: Message::Edit(edit.clone()) };

    let mail = node.step(machine.clocks.read(cluster.world.now), input).mail;
    mail.into_iter().find_map(|envelope| {
        if let Message::EditReply(reply) = envelope.message { Some(reply.outcome) } else { None }
    })
}

/// Promises: P4
/// R43
#[test]
fn a_former_master_rejects_a_late_edit_only_if_it_knows_that_it_never_received_it() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    let committed = edit_from_b(&mut cluster, 1);
    cluster.deliver(A, B, Message::Edit(committed.clone()));
    cluster.run_for(Duration::from_secs(1));

    // The term ends while this edit is stored only on `a`.
    let undecided = edit_from_b(&mut cluster, 2);
    let late = edit_from_b(&mut cluster, 3);
    cluster.isolate(A);
    cluster.deliver(A, B, Message::Edit(undecided.clone()));
    cluster.await_master(B);

    assert_matches!(reply_of_a(&cluster, &committed), Some(EditOutcome::Committed { .. }));
    assert_eq!(reply_of_a(&cluster, &undecided), Some(EditOutcome::Unknown));
    let no_master = EditOutcome::Rejected(Rejection::NotMaster { master: None });
    assert_eq!(reply_of_a(&cluster, &late), Some(no_master));

    // A new daemon does not know what its predecessor has received.
    cluster.crash(A);
    cluster.restart(A);
    cluster.run_for(Duration::from_secs(1));
    for edit in [&committed, &undecided, &late] {
        assert_eq!(reply_of_a(&cluster, edit), Some(EditOutcome::Unknown));
    }
}

/// Promises: P4, P6
/// F41
#[test]
fn the_timing_can_be_lengthened_only_in_steps_that_fit_into_the_current_lease() {
    let ms = Duration::from_millis;
    let timing_with = |dead_after_ms| {
        Timing::new(ms(100), ms(dead_after_ms), ms(100), 10_000, ms(20))
            .expect("the timing is valid")
    };

    let mut cluster = TestCluster::timed(3, Timing::LAN);
    cluster.run_for(Duration::from_secs(5));

    // The jump from the LAN timing to the default timing is too large for a single edit.
    let at_once = cluster.edit_timing(A, Timing::DEFAULT);
    assert_eq!(at_once, ClientReply::Edited(EditOutcome::Rejected(Rejection::LeaseTooShort)));

    // Lengthen the timing to the default in three smaller steps, each of which succeeds. The last
    // edit shortens it back to the LAN timing in a single step.
    for timing in [timing_with(1_000), timing_with(3_000), Timing::DEFAULT, Timing::LAN] {
        let answer = cluster.edit_timing(A, timing);
        assert_matches!(
            answer,
            ClientReply::Edited(EditOutcome::Committed { .. }),
            "{timing:?} {answer:?}"
        );
        cluster.assert_only_acting(A, Duration::from_secs(20));
        assert_eq!(cluster.status(C).timing, timing);
    }
}

#[test]
fn slow_links_do_not_prevent_an_edit_that_leaves_timing_and_members_unchanged() {
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    cluster.run_for(Duration::from_secs(1));
    // Make round trips take 120% of `slack`, the longest round trip that the timing allows, by
    // delaying each direction by 60%. With links this slow, the master accepts an edit only if it
    // leaves the timing unchanged.
    cluster.slow_links(Timing::DEFAULT.slack() * 6 / 10);
    cluster.run_for(Duration::from_secs(10));

    let answer = cluster.edit_timing(A, Timing::DEFAULT);
    assert_matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. }));
}

/// Promises: P7
/// R28, F44
#[test]
fn a_timing_that_is_too_tight_for_the_network_latency_is_rejected() {
    let ms = Duration::from_millis;
    let tight =
        Timing::new(ms(100), ms(600), ms(195), 10_000, ms(20)).expect("the timing is barely valid");
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    cluster.slow_links(ms(80));
    cluster.run_for(Duration::from_secs(5));

    let answer = cluster.edit_timing(A, tight);
    assert_matches!(
        answer,
        ClientReply::Edited(EditOutcome::Rejected(Rejection::TooFarApart { .. }))
    );
    cluster.assert_only_acting(A, Duration::from_secs(5));
}

/// Promises: P1, P4
/// R44, F80
#[test]
fn a_node_acknowledges_a_document_that_it_does_not_understand_but_does_not_lead() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    let revision = cluster.status(A).revision;
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let mut document = configs::document(3, settings, 99);
    Arc::make_mut(&mut document.config).is_understood = false;
    let answer = cluster.ask(A, ClientRequest::Propose { revision, document });
    assert_matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. }));

    // The committed configuration is marked as one that this version of quorate does not
    // understand. No node may become master with it, so neither a transfer nor a failover finds a
    // new master.
    cluster.run_for(Duration::from_secs(1));
    let answer = cluster.ask(A, ClientRequest::Transfer { to: None });
    assert_matches!(answer, ClientReply::HandoverRefused(_));

    cluster.crash(A);
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(cluster.acting(), None);
}

/// R195
#[test]
fn a_master_rejects_an_edit_that_enables_monitoring_if_it_does_not_understand_it() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    let revision = cluster.status(A).revision;
    let mut document = configs::document(3, Settings::plain(Timing::LAN, Failback::Never), 99);
    let config = Arc::make_mut(&mut document.config);
    config.is_monitoring = true;
    config.is_understood = false;

    let refusal = Rejection::Members(crate::membership::ChangeRefusal::MasterMustLead);
    let answer = cluster.ask(B, ClientRequest::Propose { revision, document });
    assert_eq!(answer, ClientReply::Edited(EditOutcome::Rejected(refusal)));
    assert_eq!(cluster.status(A).revision, revision);
}
