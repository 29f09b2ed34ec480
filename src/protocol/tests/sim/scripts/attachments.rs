//! Scenarios in which the attachment, the monitoring data that is replicated with the
//! configuration, changes at an awkward moment.

use super::SECOND;
use crate::effects::ClientRequest;
use crate::membership::Failback;
use crate::tests::sim::configs;
use crate::tests::test_cluster::{A, B, C, TestCluster};

/// The master A replicates new data along with the configuration (an attachment). B forwards an
/// edit before it has received that data. The edit must not erase the attachment.
pub(super) fn an_edit_comes_late(mut stage: TestCluster) {
    let edit = stage.next_edit(B, configs::settings(&stage.disk(B).committed));
    let document = configs::attach(&stage.disk(A).committed, Some(&"delivered".into()));
    stage.cut_one_way(A, B);
    stage.ask(A, ClientRequest::Attach { document });
    stage.client_request(B, edit);
    stage.run_for(SECOND);
    assert!(stage.disk(A).committed.attachment.is_some(), "P4 an edit keeps the attachment");
}

/// The daemon prepares a write of its monitoring data (an attachment), which includes a copy of the
/// current configuration. An edit is committed before that write reaches the master. The late write
/// must not revert the edit.
pub(super) fn a_record_comes_late(mut stage: TestCluster) {
    let document = configs::attach(&stage.disk(A).committed, Some(&"delivered".into()));
    stage.edit(A, Failback::After(SECOND));
    stage.ask(A, ClientRequest::Attach { document });
    stage.run_for(SECOND);
    let failback = stage.disk(A).committed.config.election.failback;
    assert!(failback == Failback::After(SECOND), "P4 an attachment keeps the edit");
}

/// R90: C, one of the cluster's initial nodes, is down while the first monitoring data is attached
/// to the configuration. C's copy of the initial configuration lacks that data, and so differs from
/// the others. That must not make C look like a member of a separately founded cluster.
pub(super) fn a_founder_starts_after_an_incident(mut stage: TestCluster) {
    stage.crash(C);
    let document = configs::attach(&stage.disk(A).committed, Some(&"incident".into()));
    stage.ask(A, ClientRequest::Attach { document });

    let running = stage.rules(A).lineage(&stage.disk(A).accepted);
    let late = stage.rules(A).lineage(&stage.disk(C).accepted);
    assert!(!running.is_founded_apart_from(&late), "P7 a founder that starts late takes part");
}
