//! Tests of programmatic edits of cluster.yaml. They compare the exact text, because operators see
//! the diff.

use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::{NodeId, Pin, StorageId};
use quorate_settings::yaml_edit::{YamlEdit, YamlEditError, YamlValue, write};

use super::{SHOP, shop_with};

fn id(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

/// Returns a node named `desk`, for adding to the sample cluster.
fn desk(role: MemberRole, priority: u32) -> Member {
    let pin = Pin([0xdd; 32]);
    let storage = StorageId([0xdd; 16]);
    Member {
        id: id("desk"),
        address: "desk:9901".into(),
        role,
        priority,
        pin,
        storage,
        next_pin: None,
        is_in_sync: true,
        standby: None,
    }
}

/// Returns the one-line entry of the node `desk`, with `rest` inserted after its address.
fn line_of_desk(rest: &str) -> String {
    let pin = "d".repeat(64);
    let storage = "d".repeat(32);
    format!(
        "{{id: \"desk\", address: \"desk:9901\"{rest}, key: \"SHA256:{pin}\", \
         storage: \"{storage}\"}}"
    )
}

/// Returns a value for `standby` or `maintenance`, which records who set it and when.
fn set_by(by: &str) -> YamlValue {
    let since = ("since".to_owned(), YamlValue::Text("2026-11-22T02:00:00Z".into()));
    YamlValue::Table(vec![("by".to_owned(), YamlValue::Text(by.into())), since])
}

const SET_BY_ROOT: &str = r#"{by: "root@alpha", since: "2026-11-22T02:00:00Z"}"#;

/// Returns `SHOP` with a key that this release does not know. Edits of such a file are validated
/// leniently, so tests can write unknown keys too.
fn from_later_release() -> String {
    shop_with("generation: 1", "generation: 1\nweather: fine   # always")
}

#[track_caller]
fn assert_written(body: &str, edits: &[YamlEdit], after: &str) {
    assert_eq!(write(body, edits).as_deref(), Ok(after));
}

#[test]
fn a_new_node_is_formatted_like_the_preceding_entry() {
    let witness = YamlEdit::AddNode(desk(MemberRole::Witness, 100));
    let pin = "d".repeat(64);
    let storage = "d".repeat(32);

    // The last node of this file is written with one key per line, so the new node must be too.
    let block = format!(
        "  - id: \"desk\"\n    address: \"desk:9901\"\n    role: witness\n    \
         key: \"SHA256:{pin}\"\n    storage: \"{storage}\"\n"
    );
    assert_written(SHOP, std::slice::from_ref(&witness), &format!("{SHOP}{block}"));

    // The last node of this file is written on one line in braces, so the new node must be too.
    let without_charlie = SHOP.split("  - id: charlie").next().unwrap();
    let line = line_of_desk(", role: witness");
    assert_written(
        without_charlie,
        std::slice::from_ref(&witness),
        &format!("{without_charlie}  - {line}\n"),
    );

    // The file has no final line ending.
    let bare = without_charlie.trim_end();
    assert_written(bare, std::slice::from_ref(&witness), &format!("{bare}\n  - {line}"));

    // The file has Windows line endings.
    let windows = without_charlie.replace('\n', "\r\n");
    let expected = format!("{without_charlie}  - {line}\n").replace('\n', "\r\n");
    assert_written(&windows, &[witness], &expected);

    // The role of a voter is omitted, and a priority is written only if it is not the default.
    let line = line_of_desk(", priority: 7");
    let plain = YamlEdit::AddNode(desk(MemberRole::Voter, 7));
    assert_written(without_charlie, &[plain], &format!("{without_charlie}  - {line}\n"));
}

#[test]
fn removing_a_node_removes_only_its_own_lines() {
    let text = shop_with("  - id: charlie", "  # the third\n  - id: charlie   # in the cellar");
    let kept = text.split("  - id: charlie").next().unwrap();
    assert_written(&text, &[YamlEdit::RemoveNode(id("charlie"))], kept);

    let (head, tail) = text.split_once("  - {id: bravo").unwrap();
    let (_, tail) = tail.split_once("  # the third").unwrap();
    let without = format!("{head}  # the third{tail}");
    assert_written(&text, &[YamlEdit::RemoveNode(id("bravo"))], &without);
}

#[test]
fn a_node_key_is_changed_in_place_or_inserted_in_the_usual_order() {
    let set = |node, key, value| [YamlEdit::of_node(&id(node), key, Some(value))];

    let priority = set("alpha", "priority", YamlValue::Whole(7));
    assert_written(SHOP, &priority, &shop_with("priority: 100", "priority: 7"));

    let address = set("bravo", "address", YamlValue::Text("b:1".into()));
    assert_written(SHOP, &address, &shop_with("\"10.0.0.2:9901\"", "\"b:1\""));

    // A new key is inserted after `address`, in flow style and in block style.
    let role = set("bravo", "role", YamlValue::Word("observer".into()));
    let inserted = shop_with("\"10.0.0.2:9901\",", "\"10.0.0.2:9901\", role: observer,");
    assert_written(SHOP, &role, &inserted);

    let role = set("charlie", "role", YamlValue::Word("observer".into()));
    let inserted = shop_with("8::3]:9901\"\n", "8::3]:9901\"\n    role: observer\n");
    assert_written(SHOP, &role, &inserted);

    // Removing a key restores the original text. Removing a key that is not set changes nothing.
    let unset = [YamlEdit::of_node(&id("charlie"), "role", None)];
    assert_written(&inserted, &unset, SHOP);
    assert_written(SHOP, &unset, SHOP);

    let unset = [YamlEdit::of_node(&id("alpha"), "priority", None)];
    let without_priority = shop_with(" priority: 100,\n     key: \"SHA256:a", " key: \"SHA256:a");
    assert_written(SHOP, &unset, &without_priority);
}

#[test]
fn standby_and_maintenance_can_be_set_and_removed_again() {
    let body = from_later_release();
    let on = [YamlEdit::of_node(&id("bravo"), "standby", Some(set_by("root@alpha")))];
    let storage = format!("\"{}\"", "b".repeat(32));
    let on_standby = body.replace(&storage, &format!("{storage}, standby: {SET_BY_ROOT}"));
    assert_written(&body, &on, &on_standby);
    assert_written(&on_standby, &[YamlEdit::of_node(&id("bravo"), "standby", None)], &body);

    let again = [YamlEdit::of_node(&id("bravo"), "standby", Some(set_by("ann")))];
    assert_written(&on_standby, &again, &on_standby.replace("root@alpha", "ann"));

    let on = [YamlEdit::at(&["maintenance"], Some(set_by("root@alpha")))];
    let in_maintenance = body.replace("\nnodes:", &format!("\nmaintenance: {SET_BY_ROOT}\nnodes:"));
    assert_written(&body, &on, &in_maintenance);
    assert_written(&in_maintenance, &[YamlEdit::at(&["maintenance"], None)], &body);
}

#[test]
fn a_nested_setting_creates_its_section_and_removing_it_removes_the_section() {
    let set = |keys: &[&'static str], word: &str| {
        [YamlEdit::at(keys, Some(YamlValue::Word(word.into())))]
    };

    let slower = set(&["timing", "dead_after"], "9s");
    assert_written(SHOP, &slower, &shop_with("dead_after: 4s", "dead_after: 9s"));

    // The name of a preset is expanded to a mapping.
    let preset = shop_with("{heartbeat: 500ms, dead_after: 4s, stop: 500ms, drift: 1%}", "lan");
    let mixed = preset.replace("timing: lan", "timing: {preset: lan, dead_after: 9s}");
    assert_written(&preset, &slower, &mixed);

    let bare = SHOP.lines().filter(|line| !line.starts_with("election:"));
    let bare: String = bare.map(|line| format!("{line}\n")).collect();
    let never = set(&["election", "failback"], "never");
    let with_election = bare.replace("\nnodes:", "\nelection: {failback: never}\nnodes:");
    assert_written(&bare, &never, &with_election);
    assert_written(&with_election, &[YamlEdit::at(&["election", "failback"], None)], &bare);
}

#[test]
fn a_list_is_created_with_its_first_item_and_removed_with_its_last() {
    let body = from_later_release();
    let item =
        |name: &str| YamlValue::Table(vec![("name".to_owned(), YamlValue::Text(name.into()))]);

    let one = format!("{body}guests:\n  - {{name: \"one\"}}\n");
    assert_written(&body, &[YamlEdit::AddItem("guests", item("one"))], &one);
    let two = format!("{one}  - {{name: \"two\"}}\n");
    assert_written(&one, &[YamlEdit::AddItem("guests", item("two"))], &two);

    assert_written(&two, &[YamlEdit::RemoveItem("guests", 1)], &one);
    assert_written(&one, &[YamlEdit::RemoveItem("guests", 0)], &body);

    let refused = write(&one, &[YamlEdit::RemoveItem("guests", 1)]);
    assert_eq!(refused, Err(YamlEditError::Absent("item 2 of `guests`".into())));
}

#[test]
fn an_unsafe_or_invalid_edit_is_rejected_with_its_reason() {
    let unusual_layout = shop_with("nodes:\n", "? nodes\n:\n");
    let refused =
        write(&unusual_layout, &[YamlEdit::at(&["nodes"], None)]).unwrap_err().to_string();
    assert!(refused.contains("edit it by hand with quorate edit"), "{refused}");

    let none = write(SHOP, &[YamlEdit::RemoveNode(id("nobody"))]).unwrap_err();
    assert_eq!(none.to_string(), "cluster.yaml has no node `nobody`");

    let bad_role = [YamlEdit::of_node(&id("bravo"), "role", Some(YamlValue::Word("king".into())))];
    let bad_role = write(SHOP, &bad_role).unwrap_err().to_string();
    assert!(bad_role.contains("unknown value `king`"), "{bad_role}");

    let remove_all = ["alpha", "bravo", "charlie"].map(|name| YamlEdit::RemoveNode(id(name)));
    let remove_all = write(SHOP, &remove_all).unwrap_err().to_string();
    assert!(remove_all.contains("would be invalid"), "{remove_all}");
}
