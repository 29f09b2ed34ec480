//! Tests that every way to edit cluster.yaml on a node gets the same review.

use std::fs;

use crate::support::cluster::Cluster;
use crate::support::command::{Outcome, QUORATE, run};
use crate::support::contacts::assert_has;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Starts one node, and runs the commands in `lines`, whose words are separated by commas.
fn one_node_after(lines: &[&str]) -> Cluster {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    for line in lines {
        cluster.nodes[0].ask(&line.split(',').collect::<Vec<_>>()).printed();
    }
    cluster
}

fn apply(cluster: &Cluster, text: &str) -> Outcome {
    let file = cluster.place().join("next.yaml");
    fs::write(&file, text).unwrap();
    cluster.nodes[0].ask(&["apply", file.to_str().unwrap()])
}

/// Runs `quorate edit` with an editor that applies the sed script `script`.
fn edit(node: &Node, script: &str) -> Outcome {
    let editor = format!("VISUAL=sed -i '{script}'");
    run(&[], ["env", &editor, QUORATE, "edit", "--socket", node.socket().to_str().unwrap()])
}

#[test]
fn no_way_to_edit_moves_the_check_of_a_page_to_the_main_page_without_consent() {
    let cluster = one_node_after(&[
        "check,add,erp,beat=1h,group=Acme,public=true",
        "page,add,acme,group=Acme",
    ]);
    let node = &cluster.nodes[0];
    let shown = node.ask(&["show"]).printed();
    let (without_page, _) = shown.split_once("pages:").unwrap();
    let why = ["the main public page begins to show erp", "--force"];

    node.ask(&["page", "remove", "acme"]).refused(107, &why);
    node.ask(&["apply", "--revision", "2"]).refused(107, &why);
    apply(&cluster, without_page).refused(107, &why);
    edit(node, "/^pages:/,$d").refused(107, &why);

    let file = node.state().join("cluster.yaml");
    eventually("the file is exported", || (fs::read_to_string(&file).ok()? == shown).then_some(()));
    fs::write(&file, without_page).unwrap();
    eventually("the manual edit is refused", || {
        node.ask(&["events"]).stdout.contains(why[0]).then_some(())
    });
    assert_eq!(node.ask(&["show"]).printed(), shown);

    // The way that the refusal names is open.
    node.ask(&["page", "remove", "acme", "--force"]).printed();
}

#[test]
fn an_earlier_revision_undoes_a_rename_as_a_rename() {
    let cluster = one_node_after(&["check,add,old,beat=1h"]);
    let node = &cluster.nodes[0];
    let shown = node.ask(&["show"]).printed();
    let renamed = shown.replace("name: old", "name: new, was: old").replace("1h", "2h");
    apply(&cluster, &renamed).printed();

    let outcome = node.ask(&["apply", "--revision", "2"]);
    assert!(!outcome.stderr.contains("this removes"), "{}", outcome.stderr);
    outcome.printed();
    assert_has(&node.ask(&["show"]).printed(), &["name: old", "beat: 1h", "was: \"new\""]);
}

#[test]
fn no_command_stores_a_damaged_mask() {
    let cluster = one_node_after(&["check,add,job,beat=1h,token=s3cret-0123456789"]);
    let node = &cluster.nodes[0];
    let shown = node.ask(&["show"]).printed();
    let mask = &shown[shown.find("REDACTED-").unwrap()..][.."REDACTED-".len() + 12];

    for damaged in [&mask[..mask.len() - 1], &format!("{mask}1")] {
        let why = ["the mask of a stored secret"];
        node.ask(&["check", "set", "job", &format!("token={damaged}")]).refused(65, &why);
        apply(&cluster, &shown.replace(mask, damaged)).refused(65, &why);
        edit(node, &format!("s/{mask}/{damaged}/")).refused(65, &why);
    }
    node.ask(&["check", "set", "job", &format!("token={mask}")]).refused(0, &["nothing to change"]);
}

#[test]
fn without_a_terminal_only_a_removal_or_a_flag_deletes_a_window() {
    let window = "silence,--group,Old,--daily,02:00-03:00 UTC";
    let cluster =
        one_node_after(&["check,add,a,beat=1h,group=Old", "check,add,b,beat=2h,group=New", window]);
    let node = &cluster.nodes[0];
    let shown = node.ask(&["show"]).printed();
    let loss = "the maintenance window `02:00-03:00 UTC` is removed";

    node.ask(&["check", "set", "a", "group=New"]).refused(107, &[loss, "--force"]);
    node.ask(&["check", "add", "a", "beat=1h"]).refused(107, &[loss, "--force"]);
    node.ask(&["check", "set", "a", "group=New", "--dry-run"]).refused(0, &[loss]);
    assert_eq!(node.ask(&["show"]).printed(), shown);

    for words in [
        &["check", "set", "a", "group=New", "--force"][..],
        &["check", "remove", "a"],
        &["apply", "--revision", "3"],
    ] {
        node.ask(words).refused(0, &[loss]);
        assert!(!node.ask(&["show"]).printed().contains("silences"));
        apply(&cluster, &shown).printed();
    }

    // A window follows a group that is renamed as a whole.
    node.ask(&["check", "set", "a", "group=Other"]).printed();
    assert_has(&node.ask(&["show"]).printed(), &["silences", "group: Other}"]);
}
