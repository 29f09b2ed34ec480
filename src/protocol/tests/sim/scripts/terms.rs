//! A scene about terms that were used elsewhere.
//! Never decides which rule it is played without; `scripts` does.

use std::sync::Arc;

use super::SECOND;
use crate::effects::ClientRequest;
use crate::tests::sim::configs;
use crate::tests::test_cluster::{A, B, C, TestCluster};
use crate::types::{TERM_JUMP_MAX, Term};

/// The document names a term far beyond any that a node believes unasked; c learns of it later.
pub(super) fn the_document_names_a_term(mut stage: TestCluster) {
    let named = Term(TERM_JUMP_MAX * 1_000);
    stage.crash(C);
    let settings = configs::settings(&stage.disk(A).committed);
    let ClientRequest::Propose { revision, mut document } = stage.next_edit(A, settings) else {
        unreachable!("an edit is proposed");
    };
    Arc::make_mut(&mut document.config).term = named;
    stage.ask(A, ClientRequest::Propose { revision, document });
    stage.run_for(SECOND);
    stage.restart(C);
    stage.run_for(SECOND * 2);
    assert_eq!(stage.acting(), Some(A), "it goes on where it was");
    let terms = [A, B, C].map(|node| stage.term(node));
    let is_above = terms.iter().all(|term| *term > named);
    assert!(is_above, "P2 a mastership is above each term that its document names: {terms:?}");
}
