//! Tests of what checks and contacts keep when cluster.yaml is edited, and of which ended incidents
//! are retained (M16-M18).

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use super::{NOTHING, check, settled, shows};
use crate::command::MonitorCommand;
use crate::config::{CheckMode, MonitorConfig};
use crate::mutant::MonitorRule;
use crate::policy::retention;
use crate::record::identity::Definition;
use crate::record::{Incident, Record, Subject};
use crate::tests::sim::edits::Rename;
use crate::tests::sim::world::{check_name, config};

/// M16
#[test]
fn a_renamed_check_keeps_its_incident_acknowledgement_silence_and_note() {
    shows(&[MonitorRule::Renames, MonitorRule::RenameKeepsKeys], || {
        let mut world = settled(3, config(3, 1, 1));
        world.down_for(0, 20);

        let name = check_name(0);
        let by = "anna".to_owned();
        let check = Some(name.clone());
        world.command(MonitorCommand::Acknowledge { name, by: by.clone() });
        world.command(MonitorCommand::Silence { check: check.clone(), for_ms: 100_000, by });
        world.command(MonitorCommand::AddNote { check, text: "soon".into() });
        world.run_for(5);

        world.rename_check(0, Rename::Plain);
        world.fail_over();
        world.run_for(20);
        world.rename_check(0, Rename::Stated);
        world.run_for(20);

        let record = &world.committed;
        let name = Some(world.check(0));
        assert_matches!(&record.incidents[..], [Incident { acknowledged: Some(_), .. }]);
        assert_eq!([&record.silences[0].check, &record.notes[0].check], [&name; 2]);

        world.up_for(0, 100);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000r2 up"]);
        // Alert receivers identify an incident by its key, so the recovery must have the same key
        // as the alert.
        let key = |index: usize| world.arrivals[index].message.notices[0].incident.key("c");
        assert_eq!(key(0), key(1));
    });
}

/// M16
#[test]
fn a_renamed_contact_receives_the_recovery_but_no_second_alert() {
    shows(&[MonitorRule::Renames, MonitorRule::RenameKeepsKeys], || {
        // Try the rename at every moment while the outage is detected and reported.
        for seconds in 0..12 {
            let mut world = settled(3, config(3, 1, 1));
            world.down_for(0, seconds);
            world.rename_contact(0, Rename::Plain);
            world.run_for(30);
            world.up_for(0, 20);
            assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);

            // Both messages identify the contact by its original name.
            let down = &world.arrivals[0].message;
            let up = &world.arrivals[1].message;
            assert_eq!(
                down.notices[0].incident.first_name_of(&down.contact),
                up.notices[0].incident.first_name_of(&up.contact)
            );
        }
    });
}

#[test]
fn a_renamed_job_keeps_its_last_beat() {
    let mut config = config(0, 1, 1);
    check(&mut config, 0).mode = CheckMode::Beat(Duration::from_mins(1));
    let mut world = settled(3, config);

    for _ in 0..4 {
        world.command(MonitorCommand::Beat { check: world.check(0), failure: None });
        world.run_for(20);
        world.rename_check(0, Rename::Plain);
        world.run_for(20);
    }
    assert_eq!(world.notices_for(0), NOTHING);
}

/// Applies a series of configuration revisions to an empty record. Each revision has the format
/// that `definitions` parses.
///
/// Returns one name for each check of the last revision. If the check has inherited an uptime
/// history from the first revision, this is the check's name in that revision. Otherwise it is
/// `new`.
fn histories(revisions: &[&str]) -> Vec<String> {
    let mut record = Record::default();
    let mut config = MonitorConfig::default();
    for (time, revision) in (0..).zip(revisions) {
        config.definitions.checks = definitions(revision);
        record.apply_config_edits(&config, WallTime(time));
        // Applying the same revision again changes nothing.
        assert_eq!(record.apply_config_edits(&config, WallTime(time)), None);
    }

    // The name of an uptime history is `NAME\nTIME`: its check's original name, and the time at
    // which the check was added. The checks of the first revision were added at time 0, so any
    // other time means that the check is `new`.
    let subjects = config.definitions.checks.into_keys().map(|name| Subject::Check(name, None));
    let names = subjects.map(|subject| record.history_of(&subject).to_string());
    names.map(|name| name.strip_suffix("\n0").unwrap_or("new").to_owned()).collect()
}

/// Parses a list of checks in the form `NAME FINGERPRINT [WAS]`, separated by commas. The
/// fingerprint stands for the check's settings, and `WAS` is the former name that the check
/// declares.
fn definitions(revision: &str) -> BTreeMap<Name, Definition> {
    let entries = revision.split(", ").map(|entry| {
        let fields: Vec<_> = entry.split(' ').collect();
        let fingerprint = fields[1].parse().unwrap();
        let was = fields.get(2).map(|it| (*it).into());
        (fields[0].into(), Definition { fingerprint, target: Some(fingerprint), was })
    });
    entries.collect()
}

/// M16
#[test]
fn a_check_that_reuses_the_name_of_a_removed_check_does_not_inherit_its_incidents() {
    // Check `a` is removed. Then its name is reused, either by a new check or by renaming `b`.
    for later in [["b 2", "a 3, b 2"], ["b 2", "a 2"]] {
        let mut record = Record::default();
        let mut config = MonitorConfig::default();
        config.definitions.checks = definitions("a 1, b 2");
        record.apply_config_edits(&config, WallTime(0));

        let subject = Subject::Check("a".into(), None);
        let first = Incident::new(1, subject.clone(), "".into(), WallTime(1));
        let second = Incident::new(2, subject, "".into(), WallTime(2));
        let archived = vec![record.archived(&first)];
        record.incidents.push(second);
        assert_eq!(record.with_archived(archived.clone()).len(), 2);

        for revision in later {
            config.definitions.checks = definitions(revision);
            record.apply_config_edits(&config, WallTime(3));
        }
        assert_eq!(record.with_archived(archived), [], "{later:?}");
    }
}

#[test]
fn a_check_in_a_record_without_identities_keeps_its_history_and_incidents() {
    let mut world = settled(3, config(3, 1, 1));
    world.down_for(0, 20);

    let mut record = Record { identities: Default::default(), ..Record::clone(&world.committed) };
    record.apply_config_edits(&world.config, WallTime(1));
    let subject = Subject::Check(check_name(0), None);
    assert_eq!(record.history_of(&subject), subject);
    assert_eq!(record.with_archived(Vec::new()).len(), 1);
}

#[test]
fn a_rename_is_recognized_only_if_it_is_unambiguous_or_declared_with_was() {
    // Each case has a series of configuration revisions and an expected result. A check is written
    // as `NAME FINGERPRINT [WAS]`, where the fingerprint stands for its settings and `WAS` is a
    // declared former name. For each check of the last revision, the result names the original
    // check whose uptime history it inherits, or is `new`.
    //
    // For example, in the first case `c` inherits from `b`, because both have fingerprint 2.
    // Likewise, `d` inherits from `a`.
    for (revisions, expected) in [
        (&["a 1, b 2", "c 2, d 1"][..], &["b", "a"][..]),
        (&["a 1", "b 1", "c 1", "a 1"], &["a"]),
        (&["a 1", "b 2"], &["new"]),
        (&["a 1", "a 1, b 1"], &["a", "new"]),
        (&["a 1, b 1", "c 1, d 1"], &["new", "new"]),
        (&["a 1, b 1", "c 1 b, d 1"], &["b", "a"]),
        (&["a 1", "b 1", "a 2, b 1"], &["new", "a"]),
        (&["a 1", "a 2, b 3 a"], &["new", "a"]),
        (&["a 1, b 2", "a 2 b, b 1 a", "a 3 b, b 1 a"], &["b", "a"]),
        (&["a 1", "b 2 a", "a 3, b 2 a", "a 3, c 2 a"], &["new", "a"]),
        (&["a 1, b 2", "a 1, b 2 a"], &["a", "b"]),
        (&["a 1, b 2 a", "b 2, c 3 a"], &["b", "a"]),
        (&["a 1", "x 9", "b 2 a"], &["new"]),
        (&["a 1", "x 9", "a 1"], &["a"]),
        (&["a 1", "x 9", "a 2"], &["new"]),
        (&["a 1", "b 1", "x 9", "b 1"], &["a"]),
    ] {
        assert_eq!(histories(revisions), expected, "{revisions:?}");
    }
}

/// M17
#[test]
fn a_check_that_switches_to_heartbeats_waits_a_full_period_for_the_first_one() {
    shows(&[MonitorRule::BeatsStartAnew], || {
        let mut world = settled(3, config(3, 1, 1));
        world.run_for(100);

        world.change_check(0, Some(Duration::from_mins(1)));
        world.run_for(55);
        assert_eq!(world.notices_for(0), NOTHING);
        world.run_for(15);
        assert_eq!(world.notices_for(0), ["t0000 down"]);
    });
}

/// M18
#[test]
fn a_large_outage_or_an_unstable_check_does_not_evict_unrelated_incidents() {
    shows(&[MonitorRule::FairRetention], || {
        let ended = |check, minute: u64| {
            let subject = Subject::Check(check_name(check), None);
            let since = WallTime(minute * 60_000);
            Incident { ended: Some(since), ..Incident::new(minute, subject, "".into(), since) }
        };

        let earlier = (0..3).map(|day| ended(0, day * 1440));
        let outage = (0..999).map(|check| ended(check, 5000));
        let unsteady = (0..1000).map(|count| ended(1, 6000 + count * 10));
        let all: Vec<_> = earlier.chain(outage).chain(unsteady).collect();

        // The 50 most important incidents include the three earlier ones (0 to 2), the last one of
        // the large outage (1001), and the last one of the unstable check (2001).
        let kept = &retention::by_priority(&all)[..50];
        assert!([0, 1, 2, 1001, 2001].iter().all(|index| kept.contains(index)), "{kept:?}");
    });
}
