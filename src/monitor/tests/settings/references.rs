//! Tests of how references to an entry of cluster.yaml are updated when the entry is removed,
//! either on the command line or in a web form.

use quorate_settings::edited::EditedDocument;
use quorate_settings::review::{EditReview, review};
use quorate_settings::yaml_edit::changes::{self, PathChange};
use quorate_settings::yaml_edit::{self, YamlEdit, YamlValue};
use serde_json::json;
use test_common::documents::stored;

use super::SHOP;

const CONTACTS: &str = "contacts:\n- {name: ops, command: [/a]}\n- {name: phone, command: [/b]}\n";

/// Applies `changes` to a cluster.yaml whose sections are the text `before`. Returns the edited
/// sections and the messages about side effects, or else the error message. Also asserts that the
/// command line and a web form give the same result.
///
/// A change is either `PATH`, which removes a value, or `PATH=VALUE`.
fn edited(before: &str, changes: &[&str]) -> Result<(String, Vec<String>), String> {
    let before = format!("{SHOP}time_zone: UTC\n{before}");

    // Express each change in both ways: as an edit from the command line, and as a form's change.
    let mut edits = Vec::new();
    let mut form_changes = Vec::new();
    for change in changes {
        let (path, value) = match change.split_once('=') {
            Some((path, value)) => (path, Some(value)),
            None => (*change, None),
        };
        let path: Vec<_> = path.split('.').collect();

        let form_change = serde_json::from_value::<PathChange>(json!({"path": path, "set": value}));
        edits.push(YamlEdit::at(&path, value.map(|it| YamlValue::Word(it.into()))));
        form_changes.push(form_change.unwrap());
    }

    let old = stored(&before);
    let outcome = |edited: EditedDocument| {
        let EditReview { references, lost_windows, .. } = review(&old, &edited, 0);
        (edited.document.text().to_owned(), [references, lost_windows].concat())
    };
    let written = EditedDocument::of_keys(&old, &edits).map(outcome).map_err(|error| match error {
        yaml_edit::YamlEditError::Wrong(problem) => problem.message,
        other => panic!("{other}"),
    });
    assert_eq!(written, changes::apply(&form_changes, &old).map(outcome).map_err(|it| it.message));

    // Strip the fixed preamble, which ends with the line `time_zone: UTC`, and return the rest of
    // the edited text.
    let (text, effects) = written?;
    let (_, sections) = text.split_once("time_zone: UTC\n").unwrap();
    Ok((sections.to_owned(), effects))
}

#[test]
fn removing_checks_updates_needs_and_silences_and_never_widens_a_silence() {
    let removed = "- {name: a, ping: a, group: G}\n- {name: b, ping: b, needs: a}\n";
    let before = format!(
        "checks:\n{removed}- {{name: c, ping: c, needs: [a, b]}}\n\
         - name: d\n  ping: d\n  needs:\n  - b\n  - c  # stays\n\
         silences:\n- {{daily: 01:00-02:00, checks: [a, b]}}\n\
         - {{daily: 02:00-03:00, checks: [a, c], group: G}}\n- {{daily: 03:00-04:00}}\n\
         - {{daily: 04:00-05:00, checks: b, group: G}}\n"
    );

    let (text, effects) = edited(&before, &["checks.a", "checks.b"]).unwrap();

    // The silences that begin at 01:00 and 04:00 covered only the removed checks, so they are
    // removed too. If they were kept with an empty list of checks, they would silence everything.
    let after = "checks:\n- {name: c, ping: c}\n- name: d\n  ping: d\n  needs:\n  - c  # stays\n\
                 silences:\n- {daily: 02:00-03:00, checks: [c]}\n- {daily: 03:00-04:00}\n";
    assert_eq!(text, after);
    for place in ["`c`", "`d`", "01:00-02:00", "02:00-03:00", "04:00-05:00"] {
        assert!(effects.iter().any(|it| it.contains(place)), "{place}: {effects:?}");
    }
}

#[test]
fn a_silence_follows_a_renamed_group_but_not_a_move_into_an_existing_group() {
    let checks = |group| {
        format!(
            "checks:\n- {{name: a, ping: a, group: {group}}}\n- {{name: b, ping: b, group: Web}}\n"
        )
    };
    let window = |group| format!("silences: [{{daily: 01:00-02:00, group: {group}}}]\n");
    let before = checks("Old") + &window("Old");

    for (group, windows) in [("New", window("New")), ("Web", String::new())] {
        let (text, effects) = edited(&before, &[&format!("checks.a.group={group}")]).unwrap();
        assert_eq!((text, effects.len()), (checks(group) + &windows, 1));
    }
}

#[test]
fn a_contact_can_be_removed_only_if_each_notify_list_keeps_another_contact() {
    // Each row has:
    // - the default contacts;
    // - the `notify` list of a check;
    // - how the check's YAML ends after the contact `phone` is removed. `Some("}")` means that the
    //   `notify` key is gone, and `None` that the removal must be rejected.
    for (default, own, after) in [
        ("[ops]", "[ops, phone]", Some(", notify: [ops]}")),
        ("[ops]", "[+phone]", Some("}")),
        ("[ops, phone]", "[-phone]", Some("}")),
        ("[ops]", "[phone]", None),
        ("[ops]", "[+phone, -ops]", None),
        ("[]", "[+phone]", None),
    ] {
        // Test the `notify` list both in a check and in `watch`. `start` is the YAML before the
        // `notify` key. `place` is the name that the messages must mention.
        for (start, place) in
            [("checks:\n- {name: a, ping: a", "`a`"), ("watch: {nodes: 1m", "`watch`")]
        {
            let before = format!("{CONTACTS}notify: {default}\n{start}, notify: {own}}}\n");
            match (edited(&before, &["contacts.phone"]), after) {
                (Ok((text, effects)), Some(end)) => {
                    assert!(text.ends_with(&format!("notify: [ops]\n{start}{end}\n")), "{text}");
                    assert!(effects.concat().contains(place), "{effects:?}");
                }
                (Err(refusal), None) => assert!(refusal.contains(place), "{refusal}"),
                (outcome, _) => panic!("{before}: {outcome:?}"),
            }
        }
    }
}

#[test]
fn references_are_validated_after_all_changes_of_an_edit() {
    let contacts = CONTACTS.replace("/a]}", "/a], otherwise: phone}");
    let before = contacts + "checks: [{name: a, ping: a, notify: [ops, phone]}]\n";

    assert!(edited(&before, &["contacts.ops", "contacts.phone"]).unwrap_err().contains("`a`"));

    let (text, _) = edited(&before, &["contacts.ops", "contacts.phone", "checks.a"]).unwrap();
    assert_eq!(text, "");

    let (text, effects) = edited(&before, &["contacts.phone", "checks.a"]).unwrap();
    assert_eq!((&*text, effects.len()), ("contacts:\n- {name: ops, command: [/a]}\n", 1));
}

#[test]
fn a_removed_node_is_removed_from_the_on_list_of_a_check() {
    let check = |nodes| format!("checks: [{{name: a, ping: a, on: [{nodes}]}}]\n");
    let (text, _) = edited(&check("alpha, bravo"), &["nodes.bravo"]).unwrap();
    assert_eq!(text, check("alpha"));
}

#[test]
fn an_error_in_an_entry_that_was_not_edited_names_that_entry() {
    let before = "checks:\n- {name: a, ping: a, needs: b}\n- {name: b, ping: b}\n";
    assert!(edited(before, &["checks.b.needs=a"]).unwrap_err().starts_with("in the check `a`"));
    assert!(!edited(before, &["checks.b.every=soon"]).unwrap_err().contains("in the check"));
}
