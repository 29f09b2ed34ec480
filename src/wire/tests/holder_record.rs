//! Tests that the holder record is compatible with the records that releases 0.7 to 0.9 have
//! stored.
//!
//! The holder record lists the current and former masters that may still hold resources, such as IP
//! addresses. It is stored under three names, and a reader compares them:
//!
//! - This release calls it `holders`.
//! - The older releases call it `fence` if the master has a `fence` hook, and `not_undone`
//!   otherwise.

use quorate_protocol::durable::Document;
use quorate_protocol::holders::HolderRecord;
use quorate_protocol::types::{Position, StorageId, Term};
use quorate_wire::attachment::{named, with_named};
use quorate_wire::holder_record::{read, write};
use serde_json::{Value, json};

use super::{document, id};

/// Returns `document` with its position moved to `term`.
fn in_term(term: u64, document: Document) -> Document {
    Document { position: Position { term: Term(term), version: 1 }, ..document }
}

/// Returns a record in which node b is the master of term 5. Node a was master in term 4, and has
/// not cleaned up. An operator has confirmed that node c holds no resources.
fn record_after_failover(has_fence: bool) -> HolderRecord {
    let mut record = HolderRecord { term: Term(5), has_fence, ..HolderRecord::default() };
    record.add(id("a"), Term(4));
    record.enter(&id("b"), StorageId([2; 16]));
    // The operator's confirmation for node c has the sequence number 3.
    record.confirmations.insert(id("c"), 3);
    record
}

/// Returns a document of term 5 into which this release has written `record`.
fn document_with(record: &HolderRecord) -> Document {
    write(&in_term(5, document("cluster: shop")), record).unwrap()
}

/// Returns the named record `name` as JSON.
fn raw_record(document: &Document, name: &str) -> Value {
    named(document, name).unwrap().unwrap()
}

#[test]
fn the_older_records_list_the_nodes_to_fence_or_to_warn_about() {
    for has_fence in [false, true] {
        let record = record_after_failover(has_fence);
        let document = document_with(&record);
        assert_eq!(read(&document), Ok(record));

        // The record named `fence` must list the former master `a` as `lost`, whether or not the
        // master has a `fence` hook.
        let fence = json!({"term": 5, "holder": "b", "lost": ["a"], "suspects": []});
        assert_eq!(raw_record(&document, "fence"), fence);

        // If there is no `fence` hook, the record named `not_undone` must warn that the former
        // master `a` has not cleaned up. If there is such a hook, it must list no node.
        let warned_about = if has_fence { json!([]) } else { json!(["a"]) };
        assert_eq!(raw_record(&document, "not_undone")["nodes"], warned_about);
    }
}

#[test]
fn the_record_of_holders_is_trusted_without_the_older_records() {
    let record = record_after_failover(true);
    let document = with_named(&document("cluster: shop"), "holders", &record).unwrap();
    assert_eq!(read(&document), Ok(record));
}

#[test]
fn changes_by_an_older_master_take_precedence_and_confirmations_are_kept() {
    // Node c runs an older release and becomes master in term 7. It updates the `fence` record, but
    // not the `holders` record, which its release does not know.
    let document = in_term(7, document_with(&record_after_failover(true)));
    let fence = json!({"term": 7, "holder": "c", "lost": ["b"], "suspects": ["d"]});
    let document = with_named(&document, "fence", &fence).unwrap();

    let record = read(&document).unwrap();

    // `read` merges the older release's `fence` record with the current release's `holders` record.
    // The former masters `b` and `d` come from `fence`, which was written later. The operator's
    // confirmation that `c` held no resources is only in `holders`, and must survive the merge.
    assert!(record.has_fence);
    assert!(record.names(&id("c"), Term(7)));
    assert!(record.former().eq([&id("b"), &id("d")]));
    assert_eq!(record.confirmation(&id("c")), 3);
}

#[test]
fn warnings_and_holders_stored_by_an_older_release_are_migrated() {
    // An older master without a `fence` hook writes only a `not_undone` record. This one says that
    // node a has not cleaned up, that node b was master in term 3, and that node c is master in
    // term 6.
    let not_undone = json!({"nodes": ["a"], "confirmed": [], "holders": {"b": 3, "c": 6}});
    let document = in_term(6, document("cluster: shop"));
    let document = with_named(&document, "not_undone", &not_undone).unwrap();

    let record = read(&document).unwrap();

    assert!(!record.has_fence);
    assert!(record.names(&id("c"), Term(6)));
    assert!(record.former().eq([&id("a"), &id("b")]));
}
