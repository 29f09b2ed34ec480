//! An older cluster.yaml does not bring back a revoked operator, invitation, node or key.

use std::fs;

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;

fn shown(cluster: &mut Cluster, node: &str) -> Value {
    serde_json::from_str(&cluster.node(node).ask(&["show", "--json"]).printed()).unwrap()
}

fn body(cluster: &mut Cluster, node: &str) -> String {
    shown(cluster, node)["body"].as_str().unwrap().to_owned()
}

fn saved(cluster: &Cluster, text: &str) -> String {
    let path = cluster.place().join("older.yaml");
    fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

fn on_alpha(cluster: &mut Cluster, line: &str) {
    cluster.node("alpha").ask(&line.split(' ').collect::<Vec<_>>()).printed();
}

#[test]
fn going_back_undoes_an_edit_and_leaves_out_what_was_revoked_since() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    for line in ["operator add anna --permission admin", "operator add ci --permission admin"] {
        on_alpha(&mut cluster, line);
    }
    on_alpha(&mut cluster, "invite");
    let good = shown(&mut cluster, "alpha");
    let text = good["body"].as_str().unwrap();
    let invite = text.split("invites:").nth(1).unwrap().split('"').nth(1).unwrap();
    let wrong = text.replace("\"ci\", permission: admin", "\"ci\", permission: read") + "# typo\n";
    let wrong = saved(&cluster, &wrong);
    for line in [&format!("apply {wrong}"), "operator remove anna", "node remove charlie"] {
        on_alpha(&mut cluster, line);
    }
    on_alpha(&mut cluster, &format!("invite --revoke {invite}"));
    on_alpha(&mut cluster, "key rotate");
    let before = body(&mut cluster, "alpha");

    let back = cluster.node("alpha").ask(&["apply", "--revision", &good["revision"].to_string()]);
    let left_out = ["operator anna", "admin of operator ci", invite, "charlie", "of node alpha"];
    assert!(back.code == 0 && left_out.iter().all(|it| back.stderr.contains(it)), "{back:?}");
    assert_eq!(body(&mut cluster, "alpha"), before.replace("# typo\n", ""));
}

#[test]
fn a_node_that_never_saw_an_operator_knows_that_the_key_was_revoked() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.stop("charlie");
    on_alpha(&mut cluster, "operator add anna --force");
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
    let file = saved(&cluster, &text);

    let applied = cluster.node("charlie").ask(&["apply", &file]);
    assert!(applied.code == 0 && applied.stderr.contains("operator anna"), "{applied:?}");
    let state = cluster.node("charlie").state();
    eventually("the file is exported", || {
        let exported = fs::read_to_string(state.join("cluster.yaml")).ok()?;
        (exported == body(&mut cluster, "alpha")).then_some(())
    });
    fs::write(state.join("cluster.yaml"), &text).unwrap();
    eventually("the edit by hand is refused", || {
        cluster.node("charlie").log().contains("used credentials: operator anna").then_some(())
    });
    assert!(!body(&mut cluster, "alpha").contains("anna"));

    cluster.node("charlie").ask(&["apply", &file, "--readmit"]).printed();
    assert_eq!(body(&mut cluster, "alpha"), text);
}
