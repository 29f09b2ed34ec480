//! Tests of the audience of notes, and of their limits (M36).

use super::{check, settled};
use crate::command::{CommandRefusal, MonitorCommand};
use crate::config::{MonitorConfig, PageScope};
use crate::notes::{self, ALL_NOTES_BYTES_MAX, NOTE_BYTES_MAX, NOTES_PER_PAGE};
use crate::record::Record;
use crate::tests::sim::world::{World, check_name, config};

/// Adds the page `name`, which shows `checks`.
fn publish(config: &mut MonitorConfig, name: &str, checks: &[usize]) {
    let groups = checks.iter().map(|index| *index as u32).collect();
    let checks = checks.iter().copied().map(check_name).collect();
    config.pages.insert(name.into(), PageScope { groups, checks });
}

/// Returns a cluster in which each of `count` checks has its own page: `p0`, `p1` and so on.
fn with_pages(count: usize) -> World {
    let mut config = config(3, count, 1);
    (0..count).for_each(|index| publish(&mut config, &format!("p{index}"), &[index]));
    settled(3, config)
}

impl World {
    fn post(&mut self, check: usize, text: &str) -> Result<(), CommandRefusal> {
        let check = Some(check_name(check));
        self.try_command(MonitorCommand::AddNote { check, text: text.into() })
    }

    /// Returns the texts of the notes that `page` shows after the next commit, oldest first.
    fn notes_on(&mut self, page: &str) -> Vec<String> {
        self.run_for(2);
        let shown = self.committed.notes.iter().filter(|note| note.is_on(page, &self.config));
        shown.map(|note| note.text.to_string()).collect()
    }
}

/// M36
#[test]
fn a_note_follows_a_renamed_page_but_appears_on_no_further_one() {
    let mut world = settled(3, config(3, 2, 1));
    world.post(0, "private").unwrap();
    publish(&mut world.config, "first", &[0]);
    world.post(0, "for the first").unwrap();
    publish(&mut world.config, "second", &[0]);
    assert_eq!(world.notes_on("first"), ["for the first"]);
    assert!(world.notes_on("second").is_empty());

    world.fail_over();
    world.config.pages.remove("first");
    publish(&mut world.config, "renamed", &[0, 1]);
    assert_eq!(world.notes_on("renamed"), ["for the first"]);
    assert!(world.notes_on("second").is_empty());
}

/// M36
#[test]
fn a_removed_page_gets_its_notes_back_only_with_one_of_its_groups() {
    for (group, notes) in [(0, 1), (7, 0)] {
        let mut world = with_pages(1);
        world.post(0, "for the first customer").unwrap();
        let page = world.config.pages.remove("p0").unwrap();
        world.run_for(2);
        world.config.pages.insert("p0".into(), PageScope { groups: [group].into(), ..page });
        assert_eq!(world.notes_on("p0").len(), notes);
    }
}

/// M36
#[test]
fn a_note_on_a_check_that_is_down_with_its_dependency_is_kept() {
    let mut config = config(3, 3, 1);
    check(&mut config, 1).needs = vec![check_name(0)];
    publish(&mut config, "all", &[1, 2]);
    let mut world = settled(3, config);
    world.targets[0].is_down = true;
    world.down_for(1, 20);
    assert_eq!(world.committed.open_incidents().count(), 1);

    world.post(1, "outage").unwrap();
    (0..35).for_each(|step| world.post(2, &step.to_string()).unwrap());
    assert_eq!(world.notes_on("all")[0], "outage");
}

/// M36
#[test]
fn a_stored_note_keeps_the_pages_that_show_it_at_the_upgrade() {
    let stored = r#"{"notes": [{"number": 1, "check": "t0000", "at": 1, "text": "old"}]}"#;
    let mut record: Record = serde_json::from_str(stored).unwrap();
    let mut config = config(3, 1, 1);
    publish(&mut config, "first", &[0]);
    assert!(record.notes[0].is_on("first", &config));

    notes::follow_edits(&mut record, &config);
    publish(&mut config, "second", &[0]);
    notes::follow_edits(&mut record, &config);
    assert!(record.notes[0].is_on("first", &config) && !record.notes[0].is_on("second", &config));
}

/// M36
#[test]
fn each_page_keeps_its_own_last_notes_and_those_about_an_open_outage() {
    let mut world = with_pages(3);
    publish(&mut world.config, "all", &[0, 1, 2]);
    world.post(0, "quiet").unwrap();
    world.down_for(1, 20);
    world.post(1, "outage").unwrap();
    (0..35).for_each(|step| world.post(2, &step.to_string()).unwrap());

    assert_eq!(world.notes_on("p0"), ["quiet"]);
    assert_eq!(world.notes_on("p2"), Vec::from_iter((5..35).map(|step| step.to_string())));
    let on_all = world.notes_on("all");
    assert_eq!((on_all.len(), on_all[0].as_str()), (NOTES_PER_PAGE, "outage"));

    world.up_for(1, 20);
    world.post(2, "later").unwrap();
    assert_ne!(world.notes_on("all")[0], "outage");
    assert_eq!(world.notes_on("p1"), ["outage"]);
}

/// M36
#[test]
fn the_fullest_pages_make_room_and_only_open_outages_cause_a_refusal() {
    let long = |step: usize| format!("{step:0NOTE_BYTES_MAX$}");
    let mut world = with_pages(8);
    world.post(0, "quiet").unwrap();
    (0..400).for_each(|step| world.post(1 + step % 7, &long(step)).unwrap());
    assert_eq!(world.notes_on("p0"), ["quiet"]);
    assert!(world.committed.notes.len() * NOTE_BYTES_MAX < ALL_NOTES_BYTES_MAX);

    world.down_for(1, 20);
    let accepted = (0..400).take_while(|step| world.post(1, &long(*step)).is_ok()).count();
    assert_eq!(world.post(1, &long(400)), Err(CommandRefusal::NoRoomForNote));
    assert!(accepted > 100);
    assert_eq!(world.notes_on("p1"), Vec::from_iter((0..accepted).map(long)));
}

#[test]
fn a_note_keeps_its_line_breaks_and_no_other_control_character() {
    assert_eq!(notes::stored_text(" one\r\n\r\ntwo\x07three \n"), "one\n\ntwo three");
    assert!(notes::stored_text(&"ä\n".repeat(NOTE_BYTES_MAX)).len() <= NOTE_BYTES_MAX);
}
