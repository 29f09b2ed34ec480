//! Tests of looking up the former names of time zones.

use std::fs;

use tempfile::TempDir;

use crate::time_zone::{named_in, offset_at};

/// Writes a zone that is always `offset_s` ahead of UTC, in version 1 of the format of tzfile(5).
fn write_zone(database: &TempDir, name: &str, offset_s: i32) {
    let mut data = b"TZif".to_vec();
    data.extend([0; 16]);
    // The counts: one type of local time, four bytes of abbreviations, and nothing else.
    data.extend([0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat());
    data.extend(offset_s.to_be_bytes());
    data.extend(b"\0\0ABC\0");
    fs::write(database.path().join(name), data).unwrap();
}

fn offset_of(database: &TempDir, name: &str) -> Option<i32> {
    let zone = named_in(database.path().to_str().unwrap(), name)?;
    Some(offset_at(Some(&zone), 0).0)
}

#[test]
fn a_name_without_a_file_follows_its_links_and_a_name_with_a_file_does_not() {
    let database = TempDir::new().unwrap();
    write_zone(&database, "Current", 3600);
    write_zone(&database, "Own", 7200);
    assert_eq!(offset_of(&database, "Former"), None);

    let source = "# version 2026f\nZ Current 1 - ABC\nL Former Oldest\nL Current Former\n\
                  L Current Own\n";
    fs::write(database.path().join("tzdata.zi"), source).unwrap();
    assert_eq!(offset_of(&database, "Former"), Some(3600));
    assert_eq!(offset_of(&database, "Oldest"), Some(3600));
    assert_eq!(offset_of(&database, "Own"), Some(7200));
}

#[test]
fn a_name_cannot_lead_out_of_the_database() {
    let parent = TempDir::new().unwrap();
    let database = TempDir::new_in(&parent).unwrap();
    write_zone(&parent, "Outside", 3600);
    assert_eq!(offset_of(&database, "../Outside"), None);
}

#[test]
fn a_partial_name_a_dangling_link_and_a_cycle_of_links_are_no_zones() {
    let database = TempDir::new().unwrap();
    write_zone(&database, "Current", 3600);
    let source = "L Current Former\nL Gone Dangling\nL There Back\nL Back There\n";
    fs::write(database.path().join("tzdata.zi"), source).unwrap();

    for name in ["Form", "", "Dangling", "Gone", "There"] {
        assert_eq!(offset_of(&database, name), None, "{name}");
    }
}
