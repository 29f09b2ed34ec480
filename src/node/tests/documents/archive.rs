//! Tests of the archive of past cluster.yaml revisions. Only intact revisions are returned, and
//! unreadable ones are counted.

use std::fs;

use quorate_node::documents::archive::surplus;
use quorate_node::documents::document_report;
use quorate_wire::control::DocumentReport;
use quorate_wire::document_archive::{Archive, BYTES_MAX, decode, encode, find, revision_of};
use tempfile::tempdir;

use test_common::sample::document;

/// Returns a sample cluster.yaml in the form in which it is archived under `revision`.
fn archived(revision: u64) -> DocumentReport {
    DocumentReport { revision, ..document_report(&document("cluster: shop\n# \"mine\"\n")) }
}

#[test]
fn an_archived_document_round_trips_through_its_encoding() {
    let document = archived(7);
    assert_eq!(decode(&encode(&document)), Some(document));
}

#[test]
fn a_truncated_or_corrupted_document_is_rejected() {
    let bytes = encode(&archived(7));
    for at in 0..bytes.len() {
        assert_eq!(decode(&bytes[..at]), None);
        let mut damaged = bytes.clone();
        damaged[at] ^= 1;
        assert_eq!(decode(&damaged), None, "byte {at}");
    }

    let foreign = DocumentReport { body: "another".into(), ..archived(7) };
    assert_eq!(decode(&encode(&foreign)), None, "the hash does not match the body");
}

#[test]
fn unreadable_archive_files_are_skipped_and_counted() {
    let state_dir = tempdir().unwrap();
    assert_eq!(Archive::read(state_dir.path()).unwrap(), Archive::default());

    let directory = state_dir.path().join("documents");
    fs::create_dir(&directory).unwrap();
    for revision in [10, 9, 2] {
        fs::write(directory.join(revision.to_string()), encode(&archived(revision))).unwrap();
    }
    // Three files count as unreadable: a damaged file, a file that holds another revision than its
    // name says, and a symlink. The file whose name is not a number is ignored.
    fs::write(directory.join("3"), "torn").unwrap();
    fs::write(directory.join("4"), encode(&archived(5))).unwrap();
    fs::write(directory.join("unfinished"), "no revision").unwrap();
    std::os::unix::fs::symlink("9", directory.join("11")).unwrap();

    let archive = Archive::read(state_dir.path()).unwrap();
    let revisions: Vec<_> = archive.documents.iter().map(|document| document.revision).collect();
    assert_eq!((&revisions[..], archive.unreadable), (&[2, 9, 10][..], 3));
    assert_eq!(find(state_dir.path(), 9), Some(archived(9)));
    assert_eq!(find(state_dir.path(), 4), None);
}

#[test]
fn only_plain_numbers_are_valid_archive_file_names() {
    assert_eq!(revision_of("17"), Some(17));
    for name in ["", "017", "+17", "17.yaml", "unfinished", "99999999999999999999"] {
        assert_eq!(revision_of(name), None, "{name}");
    }
}

#[test]
fn a_full_archive_drops_the_oldest_documents_and_keeps_the_newest() {
    // `surplus` returns the revisions that must be removed to keep the archive within 100 documents
    // and `BYTES_MAX` bytes. Its first argument lists the archived documents as (revision, file
    // size). Its second argument is the newest revision, which is never removed.
    let documents =
        |count: u64, size: u64| (1..=count).rev().map(|revision| (revision, size)).collect();
    assert_eq!(surplus(documents(100, 1), 100), [0_u64; 0]);
    assert_eq!(surplus(documents(103, 1), 103), [1, 2, 3]);
    assert_eq!(surplus(documents(20, BYTES_MAX / 10), 20), (1..=10).collect::<Vec<u64>>());
    assert_eq!(surplus(documents(3, BYTES_MAX * 2), 3), [1, 2]);
    assert_eq!(
        surplus(documents(101, 1), 1),
        [2],
        "after a recovery, the newest document may have the lowest revision"
    );
}
