//! Tests of `quorate serve` on a machine that has no state yet, where environment variables
//! configure the node. Also covers invitations for several nodes.
//!
//! The expected exit codes are 1 (refused), 65 (damaged input), 66 (missing file) and 78 (invalid
//! configuration).

use std::fs;
use std::io::Write;
use std::net::TcpStream;

use rustix::process::Signal;

use crate::support::cluster::Cluster;
use crate::support::command::{QUORATE, run};
use crate::support::listed_nodes::wipe;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Sets the environment of the node's commands: `variables`, and the variables for the node's name
/// and addresses.
fn set_environment(node: &mut Node, variables: &[&str]) {
    let Node { name, address, .. } = node;
    let base_command = format!("env QUORATE_NAME={name} QUORATE_LISTEN={address} QUORATE_HTTP=off");
    node.prefix =
        base_command.split(' ').chain(variables.iter().copied()).map(str::to_owned).collect();
}

/// Creates `count` nodes that have neither a state nor a node.yaml.
fn empty(count: usize) -> Cluster {
    let cluster = Cluster::unfounded(count);
    cluster.nodes.iter().for_each(|node| fs::remove_file(node.home.join("node.yaml")).unwrap());
    cluster
}

/// Waits until the node's log contains `message`.
fn await_log(node: &Node, message: &str) {
    eventually(message, || node.log().contains(message).then_some(()));
}

#[test]
fn three_nodes_with_the_same_variables_become_one_cluster_in_any_order() {
    let mut cluster = empty(3);
    let file = format!("QUORATE_JOIN_FILE={}/token", cluster.place().display());
    let invite = "QUORATE_INVITE=alpha, bravo,charlie";

    // The founder, alpha, starts last. The other two therefore have to wait for the file to which
    // alpha writes their invitation.
    for name in ["charlie", "bravo", "alpha"] {
        let node = cluster.node(name);
        set_environment(node, &["QUORATE_CLUSTER=shop", "QUORATE_FOUNDER=alpha", invite, &file]);
        node.start();
        await_log(node, if name == "alpha" { "created cluster shop" } else { "waiting to join" });
    }

    let alpha = cluster.node("alpha");
    eventually("all three nodes are voters", || {
        alpha.ask(&["node", "list"]).stdout.contains("3 voters").then_some(())
    });
    assert_eq!(alpha.ask(&["invite", "--list"]).printed(), "");
    assert!(!alpha.log().contains("ignored"), "{}", alpha.log());

    // The node that created the cluster restarts with an empty volume. It must wait to join, and
    // must not create a second cluster.
    alpha.end(Signal::KILL);
    fs::remove_dir_all(&alpha.home).unwrap();
    fs::create_dir(&alpha.home).unwrap();
    alpha.start();
    await_log(alpha, "waiting to join");
    assert_eq!(alpha.end(Signal::TERM), 0);
    assert!(!alpha.state().join("state").exists());
}

/// R312
#[test]
fn a_reinstalled_founder_creates_no_cluster_while_a_member_calls_it() {
    let mut cluster = Cluster::of(3);
    cluster.await_settled();
    cluster.stop("alpha");
    let alpha = cluster.node("alpha");
    wipe(alpha);

    set_environment(alpha, &["QUORATE_CLUSTER=shop"]);
    alpha.fail_to_start().refused(78, &["calls it from", "`quorate invite --name alpha`"]);
    assert!(!alpha.state().exists());
}

/// R312
#[test]
fn a_relative_home_founds_no_cluster_with_other_machines() {
    let place = tempfile::tempdir().unwrap();
    let enter = ["env", "-C", place.path().to_str().unwrap()];
    for variables in [
        "QUORATE_PEERS=a=192.0.2.1,b=192.0.2.2 QUORATE_SECRET=0f3c9a7e51d24b68a0c1e2d3f4b5a697",
        "QUORATE_CLUSTER=shop QUORATE_ADVERTISE=192.0.2.1",
    ] {
        let serve = [QUORATE, "serve", "--name", "a", "--home", "state"];
        run(&[], enter.into_iter().chain(variables.split(' ')).chain(serve))
            .refused(78, &["--home is a relative path", "Give an absolute path"]);
        assert!(!place.path().join("state").exists());
    }
}

/// R312
#[test]
fn a_probe_of_its_port_does_not_keep_a_node_from_creating_a_cluster() {
    let mut cluster = empty(1);
    let alpha = cluster.node("alpha");
    set_environment(alpha, &["QUORATE_CLUSTER=shop"]);
    alpha.start();

    let connect = || eventually("the port is open", || TcpStream::connect(&alpha.address).ok());
    let _silent = connect();
    connect().write_all(b"GET / HTTP/1.0\r\n\r\n").unwrap();
    await_log(alpha, "created cluster shop");
}

#[test]
fn a_missing_node_yaml_beside_a_state_is_explained_and_not_written_again() {
    let mut cluster = empty(1);
    let alpha = cluster.node("alpha");
    alpha.fail_to_start().refused(66, &["run `quorate init` or `quorate join` first"]);

    set_environment(alpha, &["QUORATE_CLUSTER=shop"]);
    alpha.start();
    await_log(alpha, "serving");
    alpha.end(Signal::TERM);

    let node_yaml = alpha.home.join("node.yaml");
    fs::remove_file(&node_yaml).unwrap();
    alpha.fail_to_start().refused(66, &["has the state of a node", "belongs on the volume"]);
    assert!(!node_yaml.exists());
}

#[test]
fn variables_are_ignored_once_a_state_exists_and_create_no_cluster_after_its_loss() {
    let mut cluster = empty(1);
    let alpha = cluster.node("alpha");
    set_environment(alpha, &["QUORATE_CLUSTER=shop", "QUORATE_MAY_MOVE=yes"]);
    alpha.start();
    await_log(alpha, "serving");
    let document = alpha.ask(&["show"]).printed();
    alpha.end(Signal::TERM);

    set_environment(alpha, &["QUORATE_CLUSTER=shed", "QUORATE_MAY_MOVE=no", "QUORATE_NAME=a b"]);
    alpha.prefix.push(format!("QUORATE_HTTP=off {}", test_common::secrets::SECRETS[0]));
    alpha.start();
    for variable in ["CLUSTER=\"shed\"", "MAY_MOVE=\"no\"", "NAME=\"a b\""] {
        await_log(alpha, &format!("QUORATE_{variable} is ignored"));
    }
    await_log(alpha, "QUORATE_HTTP=\"<not shown: may contain a secret>\" is ignored");
    eventually("alpha shows the unchanged cluster.yaml", || {
        (alpha.ask(&["show"]).stdout == document).then_some(())
    });
    alpha.end(Signal::TERM);

    // A node that has belonged to a cluster must not create a new one, even after it has lost its
    // state. Delete first the state file, and then the whole state directory. Each time, something
    // that remains reveals the node's past.
    set_environment(alpha, &["QUORATE_CLUSTER=shop"]);
    fs::remove_file(alpha.state().join("state")).unwrap();
    alpha.fail_to_start().refused(78, &["/state shows that it had one"]);
    fs::remove_dir_all(alpha.state()).unwrap();
    alpha.fail_to_start().refused(78, &["/founded shows that it had one"]);
}

#[test]
fn init_creates_a_cluster_from_the_piped_output_of_another_init() {
    let cluster = empty(1);
    let Node { home, address, .. } = &cluster.nodes[0];
    let init = format!("{QUORATE} init --config {home:?}/node.yaml --state-dir {home:?}/state");
    let line = format!("{init} --name a --advertise {address} --cluster shop | {init} --from -");
    run(&[], ["sh", "-c", &line]).refused(0, &["node a now belongs to cluster shop"]);
}

#[test]
fn invalid_variables_are_reported_and_leave_no_files_behind() {
    let mut cluster = empty(1);
    let file = format!("QUORATE_JOIN_FILE={}/token", cluster.place().display());
    let alpha = cluster.node("alpha");

    // Each case is a variable, and the exit code and the error message that it causes.
    for (variable, code, message) in [
        ("QUORATE_CLUSTER=", 66, "quorate init"),
        ("QUORATE_CLUSTER=my shop", 78, "not a valid cluster name"),
        ("QUORATE_HTTP=it's", 78, "QUORATE_HTTP"),
        ("QUORATE_INVITE=bravo", 78, "needs QUORATE_JOIN_FILE"),
        ("QUORATE_FOUNDER=bravo", 78, "names another node"),
        ("QUORATE_JOIN=qj1_abc", 65, "damaged"),
        (&file, 78, "name the one node that creates"),
    ] {
        set_environment(alpha, &["QUORATE_CLUSTER=shop", variable]);
        alpha.fail_to_start().refused(code, &[message]);
        assert!(!alpha.home.join("node.yaml").exists() && !alpha.state().exists(), "{variable}");
    }
}

#[test]
fn one_token_admits_each_of_its_names_once_until_it_is_revoked() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    ["b", "c", "d", "e", "x"].iter().for_each(|name| cluster.add_unfounded(name));
    let token = cluster.node("alpha").ask(&["invite", "--name", "b,c,d,e"]).printed();
    let listed = cluster.node("alpha").ask(&["invite", "--list"]).printed();

    let join = ["join", token.trim()];
    cluster.node("x").ask(&join).refused(1, &["but its name is x"]);
    cluster.node("b").ask(&join).printed();
    cluster.node("d").ask(&join).printed();

    // The token cannot be used for the same name twice, even after that node was removed.
    cluster.node("alpha").ask(&["node", "remove", "b"]).printed();
    fs::remove_dir_all(cluster.node("b").state()).unwrap();
    cluster.node("b").ask(&join).refused(1, &["but its name is b"]);

    // A listed invitation begins with its id of eight characters.
    cluster.node("alpha").ask(&["invite", "--revoke", &listed[..8]]).printed();
    assert_eq!(cluster.node("alpha").ask(&["invite", "--list"]).printed(), "");
    set_environment(cluster.node("e"), &[&format!("QUORATE_JOIN={token}")]);
    cluster.node("e").fail_to_start().refused(78, &["the token is refused"]);
}
