//! Tests of looking up time zones and their offsets.

use std::fs;

use tempfile::TempDir;

use crate::time_zone::{first_pass_in, is_utc, named_in, of_setting, offset_at, offset_at_local};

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

#[test]
fn tz_may_hold_the_path_of_a_file_or_a_posix_rule() {
    let database = TempDir::new().unwrap();
    write_zone(&database, "Own", 7200);
    let path = format!("{}/Own", database.path().display());
    let offset = |value: &str| Some(offset_at(Some(&of_setting(value)?), 0));

    assert_eq!(offset(&path), Some((7200, "ABC".into())));
    assert_eq!(offset(&format!(":{path}")), Some((7200, "ABC".into())));
    assert_eq!(offset("XYZ-9"), Some((32_400, "XYZ".into())));
    assert_eq!(offset(&format!("{path}.missing")), None);
    assert_eq!(offset(""), None);
}

#[test]
fn a_zone_is_recognized_by_the_contents_of_its_file() {
    let database = TempDir::new().unwrap();
    for (name, offset_s) in [("One", 3600), ("Copy", 3600), ("Zero", 0)] {
        write_zone(&database, name, offset_s);
    }
    let zone = |name| named_in(database.path().to_str().unwrap(), name).unwrap();

    assert_eq!(zone("One"), zone("Copy"));
    assert_ne!(zone("One"), zone("Zero"));
    assert!(is_utc(&zone("Zero")) && !is_utc(&zone("One")));
    assert!(is_utc(&of_setting("UTC0").unwrap()));
    assert!(!is_utc(&of_setting("GMT0BST,M3.5.0/1,M10.5.0").unwrap()));
}

#[test]
fn a_repeated_local_time_maps_to_its_first_occurrence() {
    // At 2027-10-31T01:00:00Z, the clocks go back from 03:00 to 02:00.
    const CHANGE_S: u64 = 1_824_944_400;
    let zone = of_setting("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();

    assert_eq!(first_pass_in(&zone, CHANGE_S - 1), None);
    assert_eq!(first_pass_in(&zone, CHANGE_S), Some(CHANGE_S - 3600));
    assert_eq!(first_pass_in(&zone, CHANGE_S + 3599), Some(CHANGE_S - 1));
    assert_eq!(first_pass_in(&zone, CHANGE_S + 3600), None);

    assert_eq!(offset_at_local(&zone, CHANGE_S + 7199), 7200);
    assert_eq!(offset_at_local(&zone, CHANGE_S + 7200), 3600);
    // The last second of the year 9999.
    assert_eq!(offset_at_local(&zone, 253_402_300_799), 3600);
    assert_eq!(offset_at(Some(&zone), 253_402_300_799).0, 3600);
}
