//! Scenes in which the attachment changes at an inconvenient moment.

use super::SECOND;
use crate::effects::ClientRequest;
use crate::membership::Failback;
use crate::tests::sim::configs;
use crate::tests::test_cluster::{A, B, C, TestCluster};

/// b forwards an edit before it has heard of the attachment.
pub(super) fn an_edit_comes_late(mut stage: TestCluster) {
    let edit = stage.next_edit(B, configs::settings(&stage.disk(B).committed));
    let document = configs::attach(&stage.disk(A).committed, Some(&"delivered".into()));
    stage.cut_one_way(A, B);
    stage.ask(A, ClientRequest::Attach { document });
    stage.client_request(B, edit);
    stage.run_for(SECOND);
    assert!(stage.disk(A).committed.attachment.is_some(), "P4 an edit keeps the attachment");
}

/// An edit is committed while the daemon encodes its record.
pub(super) fn a_record_comes_late(mut stage: TestCluster) {
    let document = configs::attach(&stage.disk(A).committed, Some(&"delivered".into()));
    stage.edit(A, Failback::After(SECOND));
    stage.ask(A, ClientRequest::Attach { document });
    stage.run_for(SECOND);
    let failback = stage.disk(A).committed.config.election.failback;
    assert!(failback == Failback::After(SECOND), "P4 an attachment keeps the edit");
}

/// R90: a founder is off while the first incident is committed, and then asks a voter.
pub(super) fn a_founder_starts_after_an_incident(mut stage: TestCluster) {
    stage.crash(C);
    let document = configs::attach(&stage.disk(A).committed, Some(&"incident".into()));
    stage.ask(A, ClientRequest::Attach { document });
    let [running, late] = [A, C].map(|node| stage.rules(A).lineage(&stage.disk(node).accepted));
    assert!(!running.is_founded_apart_from(&late), "P7 a founder that starts late takes part");
}
