//! Tests the line that the log gets for an edit of cluster.yaml.

use quorate_node::documents::edit_log::line;
use quorate_protocol::durable::{Byline, Document};
use quorate_protocol::types::Position;
use test_common::documents::{SHOP, stored};

/// Returns a revision of the sample cluster.yaml with `lines` appended.
fn revision(number: u64, author: &str, lines: &str) -> Document {
    let document = stored(&format!("{SHOP}{lines}")).into_revision(Position::default(), number);
    Document { byline: Byline::new(author, 0), ..document }
}

#[test]
fn an_edit_is_told_by_its_keys_and_without_secrets() {
    let hook = "contacts: [{name: ops, webhook: 'https://example.net/s3cret'}]\n";
    let command = "checks: [{name: db, command: [/bin/check, s3cret]}]\n";
    let cases = [
        ("", "auto_failover: false\n".into(), "set auto_failover to false"),
        ("", "maintenance: {by: root}\n".into(), "added maintenance"),
        ("", format!("{hook}notify: [ops]\n"), "added contacts.ops and added notify"),
        (hook, hook.replace("ops,", "ops, paused: true,"), "set contacts.ops.paused to true"),
        (hook, hook.replace("s3cret", "0ther"), "changed contacts.ops.webhook"),
        (command, command.replace("s3cret", "0ther"), "changed checks.db.command"),
        (command, String::new(), "removed checks.db"),
        ("", "# A comment\n".into(), "no setting has changed"),
    ];

    for (old, new, change) in cases {
        let told = line(&revision(1, "", old), &revision(2, "root@alpha", &new));
        assert_eq!(told.unwrap(), format!("cluster.yaml revision 2, by root@alpha: {change}"));
    }
}

#[test]
fn only_new_revisions_of_operators_are_told() {
    let first = revision(1, "root@alpha", "");
    let edit = "auto_failover: false\n";
    assert_eq!(line(&first, &first), None);
    assert_eq!(line(&first, &revision(2, "quorate: alpha promoted pi", edit)), None);

    let told = line(&first, &revision(4, "operator:anna@bravo", edit)).unwrap();
    assert!(told.contains("by operator:anna@bravo, compared with revision 1:"), "{told}");
}
