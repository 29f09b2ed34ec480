//! Tests of how the exported cluster.yaml, which an operator may edit by hand, is reconciled with
//! the last export and with the committed version.
//!
//! Small numbers stand for file contents. Revision 5 has content 5, and a number that matches no
//! revision, such as 99, is a manual edit. For example, `action(valid(99), Some(4), 5, …)` asks
//! about an edited file that was exported at revision 4, while revision 5 is committed.

use quorate_node::documents::reconcile::ReconcileAction::{
    Export, Note, Nothing, Propose, ReportInvalid, SetAside,
};
use quorate_node::documents::reconcile::{
    DocumentVersion, FileContent, ReconcileAction, next_action,
};
use quorate_protocol::types::{Hash, Position, Term};

/// The value to pass as `reported` to `action` if no error about the file has been reported yet.
const NOT_REPORTED: Option<u8> = None;

/// Returns a fake hash that stands for the content with the given `number`.
fn hash(number: u8) -> Hash {
    Hash([number; 32])
}

/// Returns a `DocumentVersion` for `revision`. Its position and hash are derived from the revision
/// number.
fn version_of(revision: u8) -> DocumentVersion {
    let version = u64::from(revision) * 10;
    let position = Position { term: Term(3), version };
    DocumentVersion { position, revision: u64::from(revision), hash: hash(revision) }
}

/// Returns what the daemon does when it finds the content `found` in the exported cluster.yaml.
///
/// `exported` is the revision that was last exported, and `committed` is the committed revision. If
/// the file has already been reported as invalid, `reported` is the number that stands for its
/// content at that time.
fn action(
    found: FileContent,
    exported: Option<u8>,
    committed: u8,
    reported: Option<u8>,
) -> ReconcileAction {
    next_action(found, exported.map(version_of), version_of(committed), reported.map(hash))
}

fn valid(number: u8) -> FileContent {
    FileContent::Valid(hash(number))
}

fn invalid(number: u8) -> FileContent {
    FileContent::Invalid(hash(number))
}

#[test]
fn a_missing_file_is_always_exported_again() {
    for exported in [None, Some(4), Some(5), Some(6)] {
        assert_eq!(action(FileContent::Nothing, exported, 5, NOT_REPORTED), Export);
    }
}

#[test]
fn a_file_with_the_committed_content_is_kept_and_recorded_as_exported_once() {
    assert_eq!(action(valid(5), Some(5), 5, NOT_REPORTED), Nothing);
    for exported in [None, Some(4), Some(6)] {
        assert_eq!(action(valid(5), exported, 5, NOT_REPORTED), Note, "after {exported:?}");
    }

    // The file was exported at revision 5. The committed revision 7 has the same content, so the
    // file need not be rewritten. The action `Note` merely records that the file corresponds to
    // revision 7.
    let again = DocumentVersion { revision: 7, ..version_of(5) };
    assert_eq!(next_action(valid(5), Some(version_of(5)), again, None), Note);
}

#[test]
fn an_unedited_export_is_overwritten_only_by_a_newer_revision() {
    assert_eq!(action(valid(4), Some(4), 5, NOT_REPORTED), Export);
    assert_eq!(
        action(invalid(4), Some(4), 5, NOT_REPORTED),
        Export,
        "the file is invalid only because a later release wrote it"
    );
    assert_eq!(
        action(valid(6), Some(6), 5, NOT_REPORTED),
        Nothing,
        "the file is newer than this node's committed revision"
    );
}

#[test]
fn an_edit_of_the_committed_document_is_proposed() {
    assert_eq!(action(valid(99), Some(5), 5, NOT_REPORTED), Propose);
    assert_eq!(
        action(valid(99), Some(5), 5, Some(98)),
        Propose,
        "an earlier error in the file was corrected"
    );
}

#[test]
fn an_invalid_edit_is_reported_once_until_the_file_changes() {
    assert_eq!(action(invalid(99), Some(5), 5, NOT_REPORTED), ReportInvalid);
    assert_eq!(action(invalid(99), Some(5), 5, Some(99)), Nothing);
    assert_eq!(action(invalid(98), Some(5), 5, Some(99)), ReportInvalid);
}

#[test]
fn an_edit_of_a_revision_other_than_the_committed_one_is_set_aside() {
    for found in [valid(99), invalid(99)] {
        for exported in [None, Some(4), Some(6)] {
            for reported in [None, Some(99)] {
                assert_eq!(
                    action(found, exported, 5, reported),
                    SetAside,
                    "{found:?} after {exported:?}"
                );
            }
        }
    }
}

#[test]
fn a_manual_edit_is_never_overwritten() {
    for committed in 1..5 {
        for exported in [None, Some(1), Some(2), Some(3), Some(4)] {
            for reported in [None, Some(9)] {
                for found in [valid(9), invalid(9)] {
                    assert_ne!(action(found, exported, committed, reported), Export);
                    assert_ne!(action(found, exported, committed, reported), Note);
                }
            }
        }
    }
}
