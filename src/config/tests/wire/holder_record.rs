//! The record of holders beside the two records of releases 0.7 to 0.9.

use quorate_config::wire::attachment::{named, with_named};
use quorate_config::wire::holder_record::{read, write};
use quorate_protocol::durable::Document;
use quorate_protocol::holders::HolderRecord;
use quorate_protocol::types::{Position, StorageId, Term};
use serde_json::{Value, json};

use super::{document, id};

fn in_term(term: u64, document: Document) -> Document {
    Document { position: Position { term: Term(term), version: 1 }, ..document }
}

/// b acts in term 5, and a was lost in term 4.
fn after_a_loss(has_fence: bool) -> HolderRecord {
    let mut record = HolderRecord { term: Term(5), has_fence, ..HolderRecord::default() };
    record.add(id("a"), Term(4));
    record.enter(&id("b"), StorageId([2; 16]));
    record.confirmations.insert(id("c"), 3);
    record
}

fn stored(record: &HolderRecord) -> Document {
    write(&in_term(5, document("cluster: shop")), record).unwrap()
}

fn older(document: &Document, name: &str) -> Value {
    named(document, name).unwrap().unwrap()
}

#[test]
fn an_older_master_reads_whom_to_fence_and_of_whom_to_warn() {
    for has_fence in [false, true] {
        let document = stored(&after_a_loss(has_fence));
        assert_eq!(read(&document), Ok(after_a_loss(has_fence)));
        let fence = json!({"term": 5, "holder": "b", "lost": ["a"], "suspects": []});
        assert_eq!(older(&document, "fence"), fence);
        let warned_of = if has_fence { json!([]) } else { json!(["a"]) };
        assert_eq!(older(&document, "not_undone")["nodes"], warned_of);
    }
}

#[test]
fn what_an_older_master_has_changed_counts_and_confirmations_survive_it() {
    let fence = json!({"term": 7, "holder": "c", "lost": ["b"], "suspects": ["d"]});
    let document = with_named(&in_term(7, stored(&after_a_loss(true))), "fence", &fence).unwrap();
    let record = read(&document).unwrap();
    assert!(record.has_fence && record.names(&id("c"), Term(7)));
    assert!(record.former().eq([&id("b"), &id("d")]));
    assert_eq!(record.confirmation(&id("c")), 3);
}

#[test]
fn the_warnings_and_holders_that_an_older_release_stored_migrate() {
    let old = json!({"nodes": ["a"], "confirmed": [], "holders": {"b": 3, "c": 6}});
    let document = with_named(&in_term(6, document("cluster: shop")), "not_undone", &old).unwrap();
    let record = read(&document).unwrap();
    assert!(!record.has_fence && record.names(&id("c"), Term(6)));
    assert!(record.former().eq([&id("a"), &id("b")]));
}
