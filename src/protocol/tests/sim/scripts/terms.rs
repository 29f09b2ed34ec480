//! A scenario in which an edit of the configuration sets the term far above the current one.
//!
//! `SCRIPTS` in the parent module lists the rule that this scenario tests.

use std::sync::Arc;

use super::SECOND;
use crate::effects::ClientRequest;
use crate::tests::sim::configs;
use crate::tests::test_cluster::{A, B, C, TestCluster};
use crate::types::{TERM_JUMP_MAX, Term};

/// An edit sets the `term` in the configuration far above the current term. Nodes reject such a
/// jump in a peer's message, but must accept it in the configuration. That includes C, which is
/// down during the edit. All nodes must end up in a term above the configured one.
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

    assert_eq!(stage.acting(), Some(A), "a is still the master");
    let terms = [A, B, C].map(|node| stage.term(node));
    let is_above = terms.iter().all(|term| *term > named);
    assert!(is_above, "P2 a mastership is above each term that its document names: {terms:?}");
}
