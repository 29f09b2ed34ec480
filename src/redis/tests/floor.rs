//! Tests of the floor of a position.

use crate::floor::SeenWrites;

const MIB: u64 = 1 << 20;
const START: u64 = 3 << 44;

#[test]
fn the_floor_rises_to_a_write_when_that_is_45_seconds_old() {
    let mut writes = SeenWrites::default();
    let looks = [(0, 0), (10, 31), (20, 62), (54, 62), (55, 62), (64, 62), (65, 62)];
    let floors = looks.map(|(now, written)| writes.observe(START + written, now) - START);
    assert_eq!(floors, [0, 0, 0, 0, 17, 17, 48]);
}

#[test]
fn a_ping_just_after_a_write_does_not_count_as_a_part_of_it() {
    let mut writes = SeenWrites::default();
    writes.observe(START, 0);
    writes.observe(START + 27 + 14, 1);
    assert_eq!(writes.observe(START + 27 + 14, 46), START + 27);
}

#[test]
fn the_floor_is_at_most_one_mebibyte_below_a_write() {
    let mut writes = SeenWrites::default();
    writes.observe(START, 0);
    assert_eq!(writes.observe(START + 3 * MIB, 1), START + 2 * MIB);
}

#[test]
fn a_month_of_pings_does_not_raise_the_floor() {
    let mut writes = SeenWrites::default();
    for ping in 0..260_000 {
        assert_eq!(writes.observe(START + 14 * ping, 10 * ping), START);
    }
}

#[test]
fn after_a_restart_from_a_snapshot_the_floor_falls_and_the_last_write_is_remembered() {
    let mut writes = SeenWrites::default();
    writes.observe(START, 0);
    writes.observe(START + 500, 1);
    writes.note_no_restart();

    assert_eq!(writes.observe(START + 100, 2), START + 100);
    assert_eq!(writes.observe(START + 100, 100), START + 100);
    assert_eq!(writes.before_restart, Some(START + 486));
}

#[test]
fn a_new_probe_continues_with_the_writes_that_the_last_one_has_seen() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let floor = |position, now| SeenWrites::update(file.path(), |it| it.observe(position, now));

    let floors =
        [(500, 0), (531, 1), (531, 45), (531, 46)].map(|(at, now)| floor(at, now).unwrap());
    assert_eq!(floors, [500, 500, 500, 517]);
}
