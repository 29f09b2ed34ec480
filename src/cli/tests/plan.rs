//! Tests of the plan that splits a change of cluster.yaml into safe steps, and of how such a change
//! affects the quorum.

use quorate_cli::edit::plan::{describe_quorum_change, steps};
use quorate_protocol::membership::{Member, Membership};
use quorate_settings::cluster;
use test_common::documents::stored;

use test_common::generated::assert_snapshot_of_cases;

/// The first lines of a cluster.yaml. They include a YAML comment, so that the tests can check that
/// every step of a plan preserves comments.
const HEAD: &str = "cluster: shop\nid: \"7d1c0000000000000000000000000001\"\nnodes:   # here\n";

/// Returns a node's line in cluster.yaml. Its key fingerprint and storage id consist of the hex
/// digit `seed`, repeated. `role` is inserted into the line as it is, so it is either empty or a
/// text such as `, role: witness`.
fn line(name: &str, address: &str, seed: char, role: &str) -> String {
    let pin = seed.to_string().repeat(64);
    let storage = seed.to_string().repeat(32);
    format!(
        "  - {{id: {name}, address: \"{address}:1\"{role}, key: \"SHA256:{pin}\", \
         storage: \"{storage}\"}}\n"
    )
}

/// Builds a cluster.yaml from a list of nodes such as `a b c:witness`. A node without a role is a
/// voter. Each name must start with a different hex digit.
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

/// Returns the titles of the steps from `before` to `after`, one per line. Asserts that each step
/// adds or removes at most one voter.
fn titles(before: &str, after: &str) -> String {
    let steps = steps(&stored(before), &stored(after)).unwrap();

    let mut current = before.to_owned();
    for step in &steps {
        let old = members(&current);
        let new = members(&step.body);
        let is_added = |voter: &&Member| old.voter(&voter.id, voter.storage).is_none();
        let is_removed = |voter: &&Member| new.voter(&voter.id, voter.storage).is_none();
        let changes =
            new.voters().filter(is_added).count() + old.voters().filter(is_removed).count();
        assert!(changes <= 1, "{} is {changes} changes", step.title);
        current = step.body.clone();
    }

    assert_eq!(current, after, "the last step must produce exactly the requested text");
    steps.into_iter().map(|step| step.title + "\n").collect()
}

/// Returns a snapshot case for the change between two lists of nodes: a label, and the titles of
/// the steps.
fn plan(before: &str, after: &str) -> (String, String) {
    (format!("{before} -> {after}"), titles(&document(before), &document(after)))
}

#[test]
fn a_change_of_at_most_one_voter_takes_one_step() {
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
fn a_new_node_joins_as_an_observer_and_gets_its_vote_before_others_leave() {
    let cases = [plan("a b c", "a b d e:witness"), plan("a b c", "a b:observer d")];
    assert_snapshot_of_cases("plan/newcomers", cases);

    let steps = steps(&stored(&document("a b c")), &stored(&document("a b d e:witness"))).unwrap();
    assert!(steps.iter().all(|step| step.body.contains("nodes:   # here")));
}

#[test]
fn an_old_node_is_removed_first_if_the_new_node_needs_its_address_or_voter_slot() {
    let before = document("a b c");
    let moved = format!("{}{}", document("a b"), line("d", "c", 'd', ""));

    // A cluster can have at most nine voters. To replace one of nine, the plan must remove the old
    // voter before it adds the new one.
    let nine = ["1", "2", "3", "4", "5", "6", "7", "8", "9"].map(|seed| format!("{seed}x"));
    let full = nine.join(" ");
    let other = format!("{} ax", nine[..8].join(" "));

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
fn the_effect_of_a_change_on_the_quorum_is_summarized_in_one_line() {
    let changes = [("a b c", "a b"), ("a b c d e", "a b c"), ("a b", "a b:observer")];
    let cases = changes.map(|(before, after)| {
        let summary =
            describe_quorum_change(&members(&document(before)), &members(&document(after)));
        (format!("{before} -> {after}"), summary)
    });
    assert_snapshot_of_cases("plan/arithmetic", cases);
}
