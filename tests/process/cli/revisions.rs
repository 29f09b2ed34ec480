//! Tests of earlier revisions of cluster.yaml: their authors, their differences, restoring a
//! revision, and concurrent edits.
//!
//! The tests check what the commands print. They do not parse the archive of revisions.

use std::fs;
use std::path::PathBuf;

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;

fn with_master() -> Cluster {
    let cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster
}

/// Runs a command on `node`, and parses each line of its output as JSON.
fn json(cluster: &mut Cluster, node: &str, arguments: &[&str]) -> Vec<Value> {
    let lines = cluster.node(node).ask(arguments).printed();
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn shown(cluster: &mut Cluster, node: &str) -> Value {
    json(cluster, node, &["show", "--json"]).remove(0)
}

/// Returns the text of cluster.yaml on `node`.
fn body(cluster: &mut Cluster, node: &str) -> String {
    shown(cluster, node)["body"].as_str().unwrap().to_owned()
}

/// Writes `text` to the file `name` in the cluster's directory, and returns the path.
fn write_file(cluster: &Cluster, name: &str, text: &str) -> String {
    let path: PathBuf = cluster.place().join(name);
    fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Applies `text` as the new cluster.yaml through `node`, and waits until that node shows it.
fn apply(cluster: &mut Cluster, node: &str, text: &str) {
    let path = write_file(cluster, "applied.yaml", text);
    cluster.node(node).ask(&["apply", &path]).printed();
    eventually("the node shows the new text", || (body(cluster, node) == text).then_some(()));
}

#[test]
fn the_history_shows_authors_and_changes_and_restoring_creates_a_new_revision() {
    let mut cluster = with_master();
    let first = body(&mut cluster, "bravo");
    let second = first.replace("failback: never", "failback: 7m");
    apply(&mut cluster, "bravo", &second);
    let third = second.clone() + "# a remark\n";
    apply(&mut cluster, "bravo", &third);

    let rows = json(&mut cluster, "bravo", &["history", "--documents", "--json"]);
    let numbers: Vec<_> = rows.iter().map(|row| row["revision"].as_u64().unwrap()).collect();
    assert_eq!(numbers, [1, 2, 3]);
    // The first revision has neither an author nor a change.
    assert_eq!((&rows[0]["author"], &rows[0]["change"]), (&Value::Null, &Value::Null));
    assert!(rows[1]["author"].as_str().unwrap().ends_with("@bravo"), "{}", rows[1]);
    assert_eq!((&rows[1]["added"], &rows[1]["removed"]), (&1.into(), &1.into()));
    assert!(rows[1]["change"].as_str().unwrap().contains("failback: 7m"), "{}", rows[1]);
    assert_eq!(rows[2]["change"], "# a remark");

    let table = cluster.node("bravo").ask(&["history", "--documents", "-n", "1"]).printed();
    assert!(table.contains("@bravo") && !table.contains("failback"), "{table}");
    let patches = cluster.node("bravo").ask(&["history", "--documents", "-p"]).printed();
    assert!(patches.contains("\n+election: {policy: lowest-id, failback: 7m}"), "{patches}");

    let old = cluster.node("bravo").ask(&["show", "--revision", "1"]).printed();
    assert_eq!(old, first);
    cluster.node("bravo").ask(&["show", "--revision", "9"]).refused(1, &["no revision 9"]);

    let back = cluster.node("bravo").ask(&["apply", "--revision", "1"]);
    assert!(back.stderr.contains("committed as revision 4"), "{}", back.stderr);
    eventually("charlie shows the restored text", || {
        (body(&mut cluster, "charlie") == first).then_some(())
    });
    cluster.node("bravo").ask(&["apply", "--revision", "1", "--rebase"]).refused(2, &["FILE"]);
}

#[test]
fn the_history_reports_missed_and_damaged_revisions_and_works_without_a_daemon() {
    let mut cluster = with_master();
    cluster.stop("charlie");
    let first = body(&mut cluster, "alpha");
    let second = first.clone() + "# two\n";
    apply(&mut cluster, "alpha", &second);
    let third = second + "# three\n";
    apply(&mut cluster, "alpha", &third);

    cluster.node("charlie").start();
    eventually("charlie is up to date", || {
        let shown = cluster.node("charlie").ask(&["show"]);
        (shown.stdout == third).then_some(())
    });

    // charlie was down during revision 2, and has received only revision 3.
    let history = cluster.node("charlie").ask(&["history", "--documents"]);
    assert!(history.stderr.contains("revisions 2 to 2"), "{}", history.stderr);
    assert!(history.stdout.contains("not stored here"), "{}", history.stdout);

    eventually("the newest document is in the archive", || {
        let place = cluster.node("charlie").state().join("documents/3");
        place.exists().then_some(())
    });
    cluster.stop("charlie");
    // Damage the first revision by cutting off its last byte.
    let kept = cluster.node("charlie").state().join("documents/1");
    let mut bytes = fs::read(&kept).unwrap();
    bytes.pop().unwrap();
    fs::write(&kept, bytes).unwrap();

    let history = cluster.node("charlie").ask(&["history", "--documents"]);
    for expected in ["does not answer", "revisions before 3", "1 damaged"] {
        assert!(history.stderr.contains(expected), "{}", history.stderr);
    }
}

#[test]
fn a_stale_edit_is_rejected_and_can_be_rebased_unless_both_edits_change_the_same_line() {
    let mut cluster = with_master();
    let before = body(&mut cluster, "bravo");
    let theirs = before.replace("failback: never", "failback: 3m");
    apply(&mut cluster, "alpha", &theirs);
    eventually("bravo has the first edit", || {
        (body(&mut cluster, "bravo") == theirs).then_some(())
    });

    // Submit a second edit that is still based on revision 1. It must be rejected, and the error
    // must show both this edit and the one that was committed meanwhile.
    let mine = write_file(&cluster, "mine.yaml", &(before.clone() + "# mine\n"));
    let stale = ["apply", &mine, "--revision", "1"];
    let refused = cluster.node("bravo").ask(&stale);
    let expected = ["last edit by ", "+# mine", "No line", "--rebase"];
    refused.refused(1, &expected);
    assert!(refused.stderr.contains("+election: {policy: lowest-id, failback: 3m}"));

    // `--rebase` merges the two edits.
    let both = theirs.clone() + "# mine\n";
    let rebase = [&stale[..], &["--rebase"]].concat();
    let dry = cluster.node("bravo").ask(&[&rebase[..], &["--dry-run"]].concat()).printed();
    assert!(dry.contains("+# mine") && !dry.contains("failback: never"), "{dry}");
    cluster.node("bravo").ask(&rebase).printed();
    eventually("charlie has both changes", || {
        (body(&mut cluster, "charlie") == both).then_some(())
    });

    // `--rebase` fails if both edits change the same line.
    let clash = before.replace("failback: never", "failback: 55m");
    let clash = write_file(&cluster, "clash.yaml", &clash);
    let clashing = ["apply", &clash, "--revision", "1", "--rebase"];
    let expected = ["changed line", "theirs ", "failback: 55m", "nothing was"];
    cluster.node("bravo").ask(&clashing).refused(1, &expected);
    assert_eq!(body(&mut cluster, "bravo"), both);
}
