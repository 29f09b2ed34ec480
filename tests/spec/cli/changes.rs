//! Tests the argument parsing of the commands that make a single change to cluster.yaml.

use std::time::Duration;

use quorate_cli::commands::{maintenance, node};
use quorate_cli::edit::change::{Change, ChangeFlags, NewNode};
use quorate_cli::terminal::console::Format;
use quorate_protocol::types::NodeId;
use quorate_settings::yaml_edit::YamlValue;

use super::args::{assert_usage_errors, complaint, options};

/// The flags of a change when none is given on the command line.
const FLAGS: ChangeFlags = ChangeFlags {
    dry_run: false,
    transfer: false,
    force: false,
    keeps_overrides: false,
    timeout: Duration::from_secs(10),
    format: Format::Text,
};

fn bravo() -> NodeId {
    NodeId::new("bravo").unwrap()
}

#[test]
fn node_commands_parse_the_node_its_new_values_and_the_change_flags() {
    let set = [("priority", YamlValue::Whole(7)), ("role", YamlValue::Word("witness".into()))];
    assert_eq!(
        options("node set bravo priority=7 role=witness", node::set),
        Change::Set(bravo(), set.map(|(key, value)| (key, Some(value))).to_vec())
    );
    assert_eq!(
        options("node set bravo priority=", node::set),
        Change::Set(bravo(), vec![("priority", None)])
    );

    assert_eq!(options("node remove bravo", ChangeFlags::parse), FLAGS);

    let all = ChangeFlags {
        dry_run: true,
        transfer: true,
        force: true,
        keeps_overrides: false,
        timeout: Duration::from_mins(1),
        format: Format::Json,
    };
    let line = "node remove --dry-run --transfer --force --wait 1m --json bravo";
    assert_eq!(options(line, ChangeFlags::parse), all);
}

#[test]
fn a_new_node_is_an_observer_unless_a_role_is_given() {
    // With `-`, the command reads the entry that `quorate init` printed on the new node.
    assert_eq!(options("node add -", node::add), Change::Add(NewNode::Printed));

    let add_with_role = |role: &str| {
        let text = |key: &str, value: &str| (key.to_owned(), YamlValue::Text(value.to_owned()));
        Change::Add(NewNode::Line(YamlValue::Table(vec![
            text("id", "bravo"),
            text("address", "b:1"),
            ("role".to_owned(), YamlValue::Word(role.to_owned())),
            text("key", "SHA256:x"),
            text("storage", "y"),
        ])))
    };

    let command = "node add bravo storage=y key=SHA256:x address=b:1";
    assert_eq!(options(command, node::add), add_with_role("observer"));
    assert_eq!(options(&format!("{command} role=voter"), node::add), add_with_role("voter"));

    assert!(complaint("node add bravo address=b:1 key=x").contains("`storage` is missing"));
}

#[test]
fn standby_and_maintenance_take_an_optional_duration() {
    let hour = Duration::from_hours(1);
    assert_eq!(options("standby bravo", maintenance::standby), Change::Standby(bravo(), None));
    assert_eq!(
        options("standby bravo --for 1h", maintenance::standby),
        Change::Standby(bravo(), Some(hour))
    );

    assert_eq!(options("maintenance on", maintenance::maintenance), Change::MaintenanceOn(None));
    assert_eq!(
        options("maintenance --for 60m on", maintenance::maintenance),
        Change::MaintenanceOn(Some(hour))
    );
    assert_eq!(
        options("maintenance on --stop --for 60m", maintenance::maintenance),
        Change::Suspend(Some(hour))
    );
    assert_eq!(options("maintenance off", maintenance::maintenance), Change::MaintenanceOff);

    assert_usage_errors(
        "usage/changes",
        &[
            "standby",
            "standby bravo --for 0s",
            "maintenance",
            "maintenance perhaps",
            "maintenance off --for 1h",
            "maintenance off --stop",
            "online bravo --for 1h",
            "key",
            "node set bravo",
            "node set bravo prority=7",
            "node set bravo priority",
            "node set bravo priority=x",
            "node set bravo role=voter role=voter",
            "node remove b!",
        ],
    );
}
