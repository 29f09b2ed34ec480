//! `quorate serve` on a machine without a state, and invitations for several nodes.

use std::fs;

use rustix::process::Signal;

use crate::support::cluster::Cluster;
use crate::support::command::{QUORATE, run};
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Gives the node these variables, and those for its own name and addresses.
fn with(node: &mut Node, variables: &[&str]) {
    let Node { name, address, .. } = node;
    let own = format!("env QUORATE_NAME={name} QUORATE_LISTEN={address} QUORATE_HTTP=off");
    node.prefix = own.split(' ').chain(variables.iter().copied()).map(str::to_owned).collect();
}

/// Machines without any file.
fn empty(count: usize) -> Cluster {
    let cluster = Cluster::unfounded(count);
    cluster.nodes.iter().for_each(|node| fs::remove_file(node.home.join("node.yaml")).unwrap());
    cluster
}

fn logs(node: &Node, words: &str) {
    eventually(words, || node.log().contains(words).then_some(()));
}

#[test]
fn three_nodes_with_the_same_variables_become_one_cluster_in_any_order() {
    let mut cluster = empty(3);
    let file = format!("QUORATE_JOIN_FILE={}/token", cluster.place().display());
    let invite = "QUORATE_INVITE=alpha, bravo,charlie";
    for name in ["charlie", "bravo", "alpha"] {
        let node = cluster.node(name);
        with(node, &["QUORATE_CLUSTER=shop", "QUORATE_FOUNDER=alpha", invite, &file]);
        node.start();
        logs(node, if name == "alpha" { "created cluster shop" } else { "waiting to join" });
    }
    let alpha = cluster.node("alpha");
    eventually("all vote", || {
        alpha.ask(&["node", "list"]).stdout.contains("3 voters").then_some(())
    });
    assert_eq!(alpha.ask(&["invite", "--list"]).printed(), "");
    assert!(!alpha.log().contains("ignored"), "{}", alpha.log());

    // The founder returns with an empty volume.
    alpha.end(Signal::KILL);
    fs::remove_dir_all(&alpha.home).unwrap();
    fs::create_dir(&alpha.home).unwrap();
    alpha.start();
    logs(alpha, "waiting to join");
    assert_eq!(alpha.end(Signal::TERM), 0);
    assert!(!alpha.state().join("state").exists());
}

#[test]
fn variables_change_nothing_once_there_is_a_state_and_found_nothing_after_its_loss() {
    let mut cluster = empty(1);
    let alpha = cluster.node("alpha");
    with(alpha, &["QUORATE_CLUSTER=shop", "QUORATE_MAY_MOVE=yes"]);
    alpha.start();
    logs(alpha, "serving");
    let document = alpha.ask(&["show"]).printed();
    alpha.end(Signal::TERM);
    with(alpha, &["QUORATE_CLUSTER=shed", "QUORATE_MAY_MOVE=no", "QUORATE_NAME=a b"]);
    alpha.start();
    for variable in ["CLUSTER=\"shed\"", "MAY_MOVE=\"no\"", "NAME=\"a b\""] {
        logs(alpha, &format!("QUORATE_{variable} is ignored"));
    }
    eventually("it answers", || (alpha.ask(&["show"]).stdout == document).then_some(()));
    alpha.end(Signal::TERM);

    with(alpha, &["QUORATE_CLUSTER=shop"]);
    fs::remove_file(alpha.state().join("state")).unwrap();
    alpha.fail_to_start().refused(78, &["/state shows that it had one"]);
    fs::remove_dir_all(alpha.state()).unwrap();
    alpha.fail_to_start().refused(78, &["/founded shows that it had one"]);
}

#[test]
fn one_init_founds_the_cluster_that_another_pipes_into_it() {
    let cluster = empty(1);
    let Node { home, address, .. } = &cluster.nodes[0];
    let init = format!("{QUORATE} init --config {home:?}/node.yaml --state-dir {home:?}/state");
    let line = format!("{init} --name a --advertise {address} --cluster shop | {init} --from -");
    run(&[], ["sh", "-c", &line]).refused(0, &["node a now belongs to cluster shop"]);
}

#[test]
fn wrong_variables_are_named_and_leave_no_file() {
    let mut cluster = empty(1);
    let file = format!("QUORATE_JOIN_FILE={}/token", cluster.place().display());
    let alpha = cluster.node("alpha");
    for (variable, code, words) in [
        ("QUORATE_CLUSTER=", 66, "quorate init"),
        ("QUORATE_CLUSTER=my shop", 78, "not a valid cluster name"),
        ("QUORATE_HTTP=it's", 78, "QUORATE_HTTP"),
        ("QUORATE_INVITE=bravo", 78, "needs QUORATE_JOIN_FILE"),
        ("QUORATE_FOUNDER=bravo", 78, "names another node"),
        ("QUORATE_JOIN=qj1_abc", 65, "damaged"),
        (&file, 78, "name the one node that creates"),
    ] {
        with(alpha, &["QUORATE_CLUSTER=shop", variable]);
        alpha.fail_to_start().refused(code, &[words]);
        assert!(!alpha.home.join("node.yaml").exists() && !alpha.state().exists(), "{variable}");
    }
}

#[test]
fn one_token_admits_each_of_its_names_once_until_it_is_revoked() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    ["b", "c", "d", "e", "x"].iter().for_each(|name| cluster.add_unfounded(name));
    let token = cluster.node("alpha").ask(&["invite", "--name", "b,c,d,e"]).printed();
    let listed = cluster.node("alpha").ask(&["invite", "--list"]).printed();
    let join = ["join", token.trim()];
    cluster.node("x").ask(&join).refused(1, &["but its name is x"]);
    cluster.node("b").ask(&join).printed();
    cluster.node("d").ask(&join).printed();
    cluster.node("alpha").ask(&["node", "remove", "b"]).printed();
    fs::remove_dir_all(cluster.node("b").state()).unwrap();
    cluster.node("b").ask(&join).refused(1, &["but its name is b"]);

    cluster.node("alpha").ask(&["invite", "--revoke", &listed[..8]]).printed();
    assert_eq!(cluster.node("alpha").ask(&["invite", "--list"]).printed(), "");
    with(cluster.node("e"), &[&format!("QUORATE_JOIN={token}")]);
    cluster.node("e").fail_to_start().refused(78, &["the token is refused"]);
}
