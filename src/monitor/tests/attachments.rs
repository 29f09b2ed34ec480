//! Tests of how the incident record is encoded, and replicated as an attachment to cluster.yaml.

use quorate_alerting::config::CHECKS_MAX;
use quorate_alerting::record::{CheckState, NoticeKind, Record, Subject, SubjectState};
use quorate_monitor::daemon::stored_record::{decode_record, encode_record};
use quorate_protocol::message::{Message, Offer};
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Rng;
use quorate_wire::attachment::{attach, has_incident_record, inherit, named, with_named};
use quorate_wire::patch;

use test_common::sample::document;

/// An encoded incident record in which every field is set, as release 0.5 has stored it.
const STORED: &str = include_str!("incident-record");

#[test]
fn a_stored_record_is_decoded_completely_and_a_truncated_one_is_rejected() {
    let stored = STORED.trim();
    let record = decode_record(Some(&stored.into())).unwrap();

    let incident = &record.incidents[0];
    assert_eq!(incident.key("shop"), "shop/disk on alpha/7");
    assert_eq!(incident.recipients[0].told, Some(NoticeKind::StillDown));
    assert_eq!(record.state_of(&incident.subject), CheckState::Down);
    assert_eq!(record.contacts[0].attempt, Some((3, 1)));
    assert_eq!([record.silences.len(), record.notes.len(), record.isolated.len()], [1; 3]);

    assert_eq!(decode_record(encode_record(&record).as_ref()), Ok(record));

    // Decoding must fail if more than four characters (one Base64 group) are cut off the end.
    assert!((0..stored.len() - 4).all(|end| decode_record(Some(&stored[..end].into())).is_err()));
}

/// Returns a record with the maximum number of checks, which have random names and times.
fn record_of_all_checks() -> Record {
    let mut rng = Rng::new(1);
    let states = (0..CHECKS_MAX).map(|_| {
        let name = format!("{:016x}.example.net", rng.bits());
        let mut random_time = || WallTime(1_800_000_000_000 + (rng.bits() >> 32));
        let before = random_time();
        let since = random_time();
        let state = SubjectState { since, changes: vec![before, since], ..Default::default() };
        (Subject::Check(name.into(), None), state)
    });
    Record { states: states.collect(), ..Record::default() }
}

#[test]
fn a_record_needs_less_than_64_bytes_per_check_and_an_empty_one_is_omitted() {
    assert_eq!(encode_record(&Record::default()), None);
    assert!(encode_record(&record_of_all_checks()).unwrap().len() < 64 * CHECKS_MAX);
}

#[test]
fn the_patch_for_one_check_is_a_small_part_of_the_record() {
    let mut record = record_of_all_checks();
    let before = attach(&document("#"), encode_record(&record).as_ref()).unwrap();

    record.states.values_mut().nth(100).unwrap().changes.push(WallTime(1));
    let after = attach(&before, encode_record(&record).as_ref()).unwrap();
    assert_eq!(decode_record(after.attached()), Ok(record));

    let whole = after.attached().unwrap().len();
    let size = patch::encode(&Message::Offer(Offer { document: after }), Some(&before)).len();
    assert!(size < whole / 4, "{size} of {whole} bytes");
}

/// R94
#[test]
fn each_attached_record_survives_changes_to_other_records_and_to_cluster_yaml() {
    let incidents = STORED.trim().into();
    // Besides the incident record, other records can be attached to cluster.yaml, each under a
    // name. Start with one such record, named `later`, and no incident record.
    let first = with_named(&document("#"), "later", &["unknown", "here"]).unwrap();
    assert!(!has_incident_record(&first));
    assert_eq!(decode_record(first.attached()), Ok(Record::default()));

    // Attach the incident record and a record named `count`, and then edit the text of
    // cluster.yaml.
    let second = with_named(&attach(&first, Some(&incidents)).unwrap(), "count", &7).unwrap();
    let edited = inherit(&document("##"), &second).unwrap();
    assert_eq!(decode_record(edited.attached()), decode_record(Some(&incidents)));

    // Removing the incident record keeps the other attached records, `later` and `count`.
    let without = attach(&edited, None).unwrap();
    assert!(has_incident_record(&edited) && !has_incident_record(&without));
    assert_eq!(named(&without, "later"), Ok(Some(["unknown".to_owned(), "here".to_owned()])));
    assert_eq!([named(&without, "count"), named(&without, "other")], [Ok(Some(7)), Ok(None)]);
    assert!(named::<String>(&without, "count").is_err());
}
