//! The steps from one cluster.yaml to another, and their effect on the quorum.

use quorate_cli::edit::plan::{arithmetic, steps};
use quorate_config::settings::cluster;
use quorate_protocol::membership::{Member, Membership};

use test_common::generated::assert_snapshot_of_cases;

const HEAD: &str = "cluster: shop\nid: \"7d1c0000000000000000000000000001\"\nnodes:   # here\n";

fn line(name: &str, address: &str, seed: char, role: &str) -> String {
    let [pin, storage] = [64, 32].map(|digits| seed.to_string().repeat(digits));
    format!(
        "  - {{id: {name}, address: \"{address}:1\"{role}, key: \"SHA256:{pin}\", \
         storage: \"{storage}\"}}\n"
    )
}

/// Nodes by the first letter of their names, each with its role after a colon if it is no voter.
fn document(nodes: &str) -> String {
    let lines = nodes.split_whitespace().map(|node| {
        let (name, role) = node.split_once(':').unwrap_or((node, ""));
        let role = if role.is_empty() { String::new() } else { format!(", role: {role}") };
        line(name, name, name.chars().next().unwrap(), &role)
    });
    format!("{HEAD}{}", lines.collect::<String>())
}

fn members(body: &str) -> Membership {
    cluster::parse(body, "x").unwrap().members
}

/// The titles, one to a line, after a look at each step: at most one vote comes or goes.
fn titles(before: &str, after: &str) -> String {
    let steps = steps(before, after).unwrap();
    let mut at = before.to_owned();
    for step in &steps {
        let [old, new] = [&at, &step.body].map(|body| members(body));
        let comes = |one: &&Member| old.voter(&one.id, one.storage).is_none();
        let goes = |one: &&Member| new.voter(&one.id, one.storage).is_none();
        let changes = new.voters().filter(comes).count() + old.voters().filter(goes).count();
        assert!(changes <= 1, "{} is {changes} changes", step.title);
        at = step.body.clone();
    }
    assert_eq!(at, after, "the last step is what was wanted, to the byte");
    steps.into_iter().map(|step| step.title + "\n").collect()
}

/// The titles between two lists of nodes, with a label.
fn plan(before: &str, after: &str) -> (String, String) {
    (format!("{before} -> {after}"), titles(&document(before), &document(after)))
}

#[test]
fn what_changes_one_vote_or_none_is_one_step() {
    let three = document("a b c");
    let slower = three.replace("nodes:", "timing: wan\nnodes:");
    let cases = [
        ("another timing".to_owned(), titles(&three, &slower)),
        plan("a b c", "a b"),
        plan("a b c", "a b c:observer"),
        plan("a b c", "a b c:witness"),
        plan("a b c", "a b c d:observer"),
        plan("a b c d:observer", "a b c d"),
        plan("a b c d:observer", "a b c d:witness"),
    ];
    assert!(cases.iter().all(|(_, titles)| titles.lines().count() == 1), "{cases:?}");
    assert_snapshot_of_cases("plan/one_step", cases);
}

#[test]
fn a_newcomer_enters_as_an_observer_and_votes_before_others_go() {
    let cases = [plan("a b c", "a b d e:witness"), plan("a b c", "a b:observer d")];
    assert_snapshot_of_cases("plan/newcomers", cases);
    let steps = steps(&document("a b c"), &document("a b d e:witness")).unwrap();
    assert!(steps.iter().all(|step| step.body.contains("nodes:   # here")));
}

#[test]
fn where_the_newcomer_needs_the_place_of_another_that_one_goes_first() {
    let before = document("a b c");
    let moved = format!("{}{}", document("a b"), line("d", "c", 'd', ""));
    let nine = ["1", "2", "3", "4", "5", "6", "7", "8", "9"].map(|seed| format!("{seed}x"));
    let [full, other] = [nine.join(" "), format!("{} ax", nine[..8].join(" "))];
    let moved = ("d takes the address of c".to_owned(), titles(&before, &moved));
    assert_snapshot_of_cases("plan/replacement", [moved, plan(&full, &other)]);
}

#[test]
fn a_voter_with_another_disk_loses_its_vote_and_gets_it_back() {
    let before = document("a b c");
    let renewed = format!("{}{}", document("a b"), line("c", "c", 'f', ""));
    assert_snapshot_of_cases("plan/new_disk", [("c has a new disk", titles(&before, &renewed))]);
}

#[test]
fn the_arithmetic_of_a_change_is_said_in_one_line() {
    let cases = [["a b c", "a b"], ["a b c d e", "a b c"], ["a b", "a b:observer"]].map(|nodes| {
        let [before, after] = nodes.map(|nodes| members(&document(nodes)));
        (nodes.join(" -> "), arithmetic(&before, &after))
    });
    assert_snapshot_of_cases("plan/arithmetic", cases);
}
