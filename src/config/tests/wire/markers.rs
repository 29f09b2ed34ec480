//! The texts that nodes of different releases compare.

use quorate_config::wire::markers::{FILE_UNREAD, SLOT_STARTED};

#[test]
fn an_unread_service_file_has_the_marker_that_earlier_releases_compare() {
    assert_eq!(FILE_UNREAD, "the service runner is not running");
}

#[test]
fn a_started_slot_has_the_marker_that_earlier_releases_compare() {
    assert_eq!(SLOT_STARTED, "a master has started this slot");
}
