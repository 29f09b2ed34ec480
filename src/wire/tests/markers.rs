//! Pins the strings that nodes compare literally, and that must therefore be the same in all
//! releases.

use quorate_wire::markers::{FILE_UNREAD, SLOT_STARTED};

#[test]
fn the_marker_for_an_unread_service_file_never_changes() {
    assert_eq!(FILE_UNREAD, "the service runner is not running");
}

#[test]
fn the_marker_for_a_started_job_slot_never_changes() {
    assert_eq!(SLOT_STARTED, "a master has started this slot");
}
