//! Tests that applying an older cluster.yaml does not restore a revoked operator, invitation, node
//! or key.

use std::fs;

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;

/// Returns the output of `quorate show --json` on `node`.
fn shown(cluster: &mut Cluster, node: &str) -> Value {
    serde_json::from_str(&cluster.node(node).ask(&["show", "--json"]).printed()).unwrap()
}

/// Returns the text of cluster.yaml as `node` reports it.
fn body(cluster: &mut Cluster, node: &str) -> String {
    shown(cluster, node)["body"].as_str().unwrap().to_owned()
}

/// Writes `text` to a file, and returns the file's path.
fn write_file(cluster: &Cluster, text: &str) -> String {
    let path = cluster.place().join("older.yaml");
    fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Runs the quorate command `line` on alpha, and asserts that it succeeds.
fn on_alpha(cluster: &mut Cluster, line: &str) {
    cluster.node("alpha").ask(&line.split(' ').collect::<Vec<_>>()).printed();
}

#[test]
fn applying_an_old_revision_reverts_an_edit_but_omits_revoked_credentials() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    for line in ["operator add anna --permission admin", "operator add ci --permission admin"] {
        on_alpha(&mut cluster, line);
    }
    on_alpha(&mut cluster, "invite");
    let old_revision = shown(&mut cluster, "alpha");
    let text = old_revision["body"].as_str().unwrap();
    // The id of the invitation is the first quoted string after `invites:`.
    let invites = text.split("invites:").nth(1).unwrap();
    let invite = invites.split('"').nth(1).unwrap();

    // Make one ordinary edit (append the line `# typo`), and revoke one credential of each kind.
    let edited = text.replace("\"ci\", permission: admin", "\"ci\", permission: read") + "# typo\n";
    let edited = write_file(&cluster, &edited);
    for line in [&format!("apply {edited}"), "operator remove anna", "node remove charlie"] {
        on_alpha(&mut cluster, line);
    }
    on_alpha(&mut cluster, &format!("invite --revoke {invite}"));
    on_alpha(&mut cluster, "key rotate");
    let before = body(&mut cluster, "alpha");

    // Applying the old revision must undo the ordinary edit, which added the line `# typo`. It must
    // not bring back the credentials that were revoked since, and must list each one that it leaves
    // out.
    let reverted =
        cluster.node("alpha").ask(&["apply", "--revision", &old_revision["revision"].to_string()]);
    let left_out = ["operator anna", "admin of operator ci", invite, "charlie", "of node alpha"];
    assert!(
        reverted.code == 0 && left_out.iter().all(|it| reverted.stderr.contains(it)),
        "{reverted:?}"
    );
    assert_eq!(body(&mut cluster, "alpha"), before.replace("# typo\n", ""));
}

#[test]
fn a_node_that_was_down_while_an_operator_existed_knows_that_the_key_was_revoked() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");

    // Add and remove the operator anna while charlie is down. In between, save the cluster.yaml
    // that contains her key as `text`.
    cluster.stop("charlie");
    on_alpha(&mut cluster, "operator add anna");
    let text = body(&mut cluster, "alpha");
    on_alpha(&mut cluster, "operator remove anna");

    cluster.node("charlie").start();
    eventually("charlie has the revocation", || {
        cluster
            .node("charlie")
            .ask(&["show", "--json"])
            .stdout
            .contains("\"revoked\"")
            .then_some(())
    });
    let file = write_file(&cluster, &text);

    // Applying the old cluster.yaml on charlie succeeds, but leaves out the revoked operator anna.
    // The command reports that on standard error.
    let applied = cluster.node("charlie").ask(&["apply", &file]);
    assert!(applied.code == 0 && applied.stderr.contains("operator anna"), "{applied:?}");

    // Editing the cluster.yaml in charlie's state directory by hand does not restore the revoked
    // operator anna either.
    let state = cluster.node("charlie").state();
    eventually("the file is exported", || {
        let exported = fs::read_to_string(state.join("cluster.yaml")).ok()?;
        (exported == body(&mut cluster, "alpha")).then_some(())
    });

    fs::write(state.join("cluster.yaml"), &text).unwrap();
    eventually("the manual edit is rejected", || {
        cluster.node("charlie").log().contains("used credentials: operator anna").then_some(())
    });
    assert!(!body(&mut cluster, "alpha").contains("anna"));

    // Only `--readmit` restores the key of the revoked operator anna.
    cluster.node("charlie").ask(&["apply", &file, "--readmit"]).printed();
    assert_eq!(body(&mut cluster, "alpha"), text);
}
