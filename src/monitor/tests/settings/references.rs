//! What a removal does to the keys that name the removed entry, on the command line and in a form.

use quorate_config::settings::yaml_edit::changes::{self, PathChange};
use quorate_config::settings::yaml_edit::{self, YamlEdit, YamlValue};
use serde_json::json;

use super::SHOP;

const CONTACTS: &str = "contacts:\n- {name: ops, command: [/a]}\n- {name: phone, command: [/b]}\n";

/// The text after `nodes` and the effects, or the refusal. A change is `PATH` or `PATH=VALUE`.
fn edited(before: &str, changes: &[&str]) -> Result<(String, Vec<String>), String> {
    let before = format!("{SHOP}time_zone: UTC\n{before}");
    let both = changes.iter().map(|change| {
        let (path, value) = change.split_once('=').map_or((*change, None), |it| (it.0, Some(it.1)));
        let path: Vec<_> = path.split('.').collect();
        let of_form = serde_json::from_value::<PathChange>(json!({"path": path, "set": value}));
        (YamlEdit::at(&path, value.map(|it| YamlValue::Word(it.into()))), of_form.unwrap())
    });
    let (edits, of_form): (Vec<_>, Vec<_>) = both.unzip();
    let written = yaml_edit::write_with_effects(&before, &edits).map_err(|error| match error {
        yaml_edit::YamlEditError::Wrong(problem) => problem.message,
        other => panic!("{other}"),
    });
    assert_eq!(written, changes::apply(&of_form, &before, &before).map_err(|it| it.message));
    written.map(|it| (it.text.split_once("time_zone: UTC\n").unwrap().1.to_owned(), it.effects))
}

#[test]
fn removed_checks_leave_needs_and_windows_and_no_window_grows() {
    let removed = "- {name: a, ping: a, group: G}\n- {name: b, ping: b, needs: a}\n";
    let before = format!(
        "checks:\n{removed}- {{name: c, ping: c, needs: [a, b]}}\n\
         - name: d\n  ping: d\n  needs:\n  - b\n  - c  # stays\n\
         silences:\n- {{daily: 01:00-02:00, checks: [a, b]}}\n\
         - {{daily: 02:00-03:00, checks: [a, c], group: G}}\n- {{daily: 03:00-04:00}}\n\
         - {{daily: 04:00-05:00, checks: b, group: G}}\n"
    );
    let (text, effects) = edited(&before, &["checks.a", "checks.b"]).unwrap();
    let after = "checks:\n- {name: c, ping: c}\n- name: d\n  ping: d\n  needs:\n  - c  # stays\n\
                 silences:\n- {daily: 02:00-03:00, checks: [c]}\n- {daily: 03:00-04:00}\n";
    assert_eq!(text, after);
    for place in ["`c`", "`d`", "01:00-02:00", "02:00-03:00", "04:00-05:00"] {
        assert!(effects.iter().any(|it| it.contains(place)), "{place}: {effects:?}");
    }
}

#[test]
fn a_window_follows_its_group_to_a_new_name_but_not_into_another_group() {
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
fn a_contact_is_taken_out_of_a_list_only_if_another_one_is_left() {
    for (default, own, after) in [
        ("[ops]", "[ops, phone]", Some(", notify: [ops]}")),
        ("[ops]", "[+phone]", Some("}")),
        ("[ops, phone]", "[-phone]", Some("}")),
        ("[ops]", "[phone]", None),
        ("[ops]", "[+phone, -ops]", None),
        ("[]", "[+phone]", None),
    ] {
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
fn references_are_judged_after_all_changes_of_an_edit() {
    let contacts = CONTACTS.replace("/a]}", "/a], otherwise: phone}");
    let before = contacts + "checks: [{name: a, ping: a, notify: [ops, phone]}]\n";
    assert!(edited(&before, &["contacts.ops", "contacts.phone"]).unwrap_err().contains("`a`"));
    assert_eq!(edited(&before, &["contacts.ops", "contacts.phone", "checks.a"]).unwrap().0, "");
    let (text, effects) = edited(&before, &["contacts.phone", "checks.a"]).unwrap();
    assert_eq!((&*text, effects.len()), ("contacts:\n- {name: ops, command: [/a]}\n", 1));
}

#[test]
fn a_removed_node_is_taken_out_of_on() {
    let check = |nodes| format!("checks: [{{name: a, ping: a, on: [{nodes}]}}]\n");
    assert_eq!(edited(&check("alpha, bravo"), &["nodes.bravo"]).unwrap().0, check("alpha"));
}

#[test]
fn an_error_in_an_entry_that_was_not_edited_names_that_entry() {
    let before = "checks:\n- {name: a, ping: a, needs: b}\n- {name: b, ping: b}\n";
    assert!(edited(before, &["checks.b.needs=a"]).unwrap_err().starts_with("in the check `a`"));
    assert!(!edited(before, &["checks.b.every=soon"]).unwrap_err().contains("in the check"));
}
