//! Tests of the conditions under which the daemon refuses to start. The error message must give the
//! reason and the remedy, and the exit code must match the kind of error.
//!
//! A daemon that refuses to start changes no file and connects to no peer.
//!
//! The exit codes follow sysexits.h: 65 (damaged file), 66 (missing file), 73 (cannot create or
//! listen), 75 (try again), 77 (permissions) and 78 (invalid configuration).

use std::fs::{self, File};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use rustix::fs::{OFlags, fcntl_setfl};

use crate::support::cluster::{Cluster, acting, unused_address};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{QUORATE, Running};
use crate::support::node::Node;

#[test]
fn the_daemon_refuses_to_start_without_an_identity_or_a_cluster() {
    let place = tempfile::tempdir().unwrap();
    let node = Node::new("alpha", &unused_address(), place.path(), &[]);
    node.fail_to_start().refused(66, &["node.yaml", "quorate init"]);

    node.identify(&[]);
    node.fail_to_start().refused(66, &["no cluster yet", "init --from cluster.yaml"]);
}

/// Every line of an error message must have the journal's error priority, so that `journalctl -p
/// err` shows the advice as well as the error itself.
#[test]
fn every_line_of_an_error_has_its_priority_in_the_journal() {
    let place = tempfile::tempdir().unwrap();
    let file = |name: &str| place.path().join(name).to_str().unwrap().to_owned();
    let journal = file("journal");
    let config = file("node.yaml");
    let socket = file("sock");
    fs::write(&config, "id: alpha\nlsiten: x\n").unwrap();

    // Runs a command that fails, and returns the number of lines in its standard error. Asserts
    // that each line begins with `<3>`, the journal's error priority. `JOURNAL_STREAM` makes the
    // command believe that it writes to the journal.
    let error_line_count = |args: &[&str]| {
        let stderr = File::create(&journal).unwrap();
        let metadata = stderr.metadata().unwrap();
        let stream = format!("JOURNAL_STREAM={}:{}", metadata.dev(), metadata.ino());
        let line = [QUORATE, args[0], "--socket", &socket, "--config", &config];
        let line = line.iter().chain(&args[1..]);
        assert_ne!(Running::start(&["env".to_owned(), stream], line, stderr).wait(), 0);

        let text = fs::read_to_string(&journal).unwrap();
        assert!(!text.is_empty() && text.lines().all(|line| line.starts_with("<3>")), "{text}");
        text.lines().count()
    };

    assert!(error_line_count(&["serve"]) > 1, "the advice has a line of its own");
    assert!(error_line_count(&["status"]) > 0);
    assert!(error_line_count(&["run", "--", "true"]) > 0);
}

/// F63
#[test]
fn a_missing_state_file_is_not_recreated() {
    let cluster = Cluster::founded(1);
    fs::remove_file(cluster.nodes[0].state().join("state")).unwrap();
    cluster.nodes[0].fail_to_start().refused(66, &["does not exist"]);
}

/// F52
#[test]
fn a_truncated_or_damaged_state_file_is_refused_and_left_as_it_is() {
    let cluster = Cluster::founded(1);
    let path = cluster.nodes[0].state().join("state");
    let whole = fs::read(&path).unwrap();
    let mut damaged = whole.clone();
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;

    // The file lacks its end, is empty, or has one flipped bit.
    for bytes in [&whole[..whole.len() - 7], &whole[..0], &damaged] {
        fs::write(&path, bytes).unwrap();
        cluster.nodes[0].fail_to_start().refused(65, &["votes are lost", "new storage id"]);
        assert_eq!(fs::read(&path).unwrap(), bytes);
    }
}

/// F54
#[test]
fn a_state_file_of_another_node_is_refused() {
    let cluster = Cluster::founded(2);
    let ours = cluster.nodes[0].state().join("state");
    let others = cluster.nodes[1].state().join("state");
    fs::copy(others, ours).unwrap();

    cluster.nodes[0].fail_to_start().refused(78, &["that of node bravo"]);
}

/// F53
#[test]
fn a_state_file_behind_a_symbolic_link_is_refused() {
    let cluster = Cluster::founded(1);
    let path = cluster.nodes[0].state().join("state");
    let elsewhere = cluster.place().join("elsewhere");
    fs::rename(&path, &elsewhere).unwrap();
    std::os::unix::fs::symlink(&elsewhere, &path).unwrap();

    cluster.nodes[0].fail_to_start().refused(65, &["symbolic link"]);
}

/// F62
#[test]
fn a_key_that_others_can_read_is_refused() {
    let cluster = Cluster::founded(1);
    let key = cluster.nodes[0].state().join("keys/node.key");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    cluster.nodes[0].fail_to_start().refused(77, &["node.key", "0644"]);
}

/// F54
#[test]
fn a_key_that_the_cluster_does_not_know_is_refused() {
    let cluster = Cluster::founded(2);
    let ours = cluster.nodes[0].state().join("keys");
    let others = cluster.nodes[1].state().join("keys");
    fs::remove_dir_all(&ours).unwrap();
    fs::rename(others, &ours).unwrap();

    cluster.nodes[0].fail_to_start().refused(78, &["another key"]);
}

/// F60
#[test]
fn a_second_daemon_on_the_same_directory_is_refused_and_the_first_keeps_running() {
    let cluster = Cluster::of(1);
    let (_, term) = cluster.await_settled();
    cluster.nodes[0].fail_to_start().refused(75, &["another quorate", "uses", "disable"]);
    assert_eq!(cluster.await_settled().1, term);
}

/// F110
#[test]
fn the_daemon_refuses_to_start_if_its_port_is_in_use_and_names_the_address() {
    let cluster = Cluster::founded(1);
    let address = cluster.nodes[0].address.clone();
    let _taken = std::net::TcpListener::bind(&address).unwrap();
    cluster.nodes[0].fail_to_start().refused(73, &[&address]);
}

#[test]
fn init_rejects_a_cluster_yaml_that_does_not_list_the_node() {
    let cluster = Cluster::founded(1);
    let home = cluster.place().join("stranger");
    fs::create_dir(&home).unwrap();
    let stranger = Node::new("zulu", &unused_address(), &home, &[]);
    stranger.identify(&[]);

    let file = cluster.place().join("cluster.yaml");
    let refused = stranger.ask(&["init", "--from", file.to_str().unwrap()]);
    refused.refused(78, &["does not list node zulu", "Its line must be"]);
    assert!(!stranger.state().join("state").exists());
}

/// F77
#[test]
fn a_node_of_another_cluster_at_a_members_address_is_kept_out() {
    let mut cluster = Cluster::of(3);
    let (master, term) = cluster.await_settled();
    let follower = if master == "charlie" { "bravo" } else { "charlie" };
    cluster.crash(follower);

    // Create a second cluster with the same node names and addresses, but its own id and keys.
    let addresses: Vec<String> = cluster.nodes.iter().map(|node| node.address.clone()).collect();
    let mut foreign = ClusterBuilder::at(&addresses).found();
    foreign.node(follower).start();
    cluster.until("the master reports an unknown key at that address", |view| {
        let peers = &acting(view, &master)?.peers;
        let peer = peers.iter().find(|peer| peer.id == follower)?;
        (!peer.heard && peer.link.contains("key")).then_some(())
    });

    foreign.stop(follower);
    cluster.node(follower).start();
    assert_eq!(cluster.await_settled(), (master, term));
}

/// F58
#[test]
fn a_refused_start_exits_with_its_code_even_if_stderr_is_not_writable() {
    let place = tempfile::tempdir().unwrap();
    let node = Node::new("alpha", &unused_address(), place.path(), &[]);
    assert_eq!(node.start_another(Path::new("/dev/full")).wait(), 66);

    // Start the daemon with its standard error on a full, blocking pipe that is never read. It must
    // still exit.
    let (_unread, mut full) = std::io::pipe().unwrap();
    fcntl_setfl(&full, OFlags::NONBLOCK).unwrap();
    while full.write(&[b'x'; 4096]).is_ok() {}
    fcntl_setfl(&full, OFlags::empty()).unwrap();
    assert_eq!(node.start_into(File::from(OwnedFd::from(full))).wait(), 66);
}

/// F61, F109
#[test]
fn a_low_limit_on_open_files_is_refused_with_advice_on_raising_it() {
    let mut cluster = Cluster::founded(1);
    let script = "ulimit -n 32; exec \"$@\"";
    cluster.nodes[0].prefix = ["sh", "-c", script, "sh"].map(str::to_owned).to_vec();
    cluster.nodes[0].fail_to_start().refused(78, &["32 files", "ulimit -n"]);
}

/// H66
#[test]
fn init_reads_cluster_yaml_from_a_pipe() {
    let place = tempfile::tempdir().unwrap();
    let address = &unused_address();
    let file = place.path().join("cluster.yaml");
    let mut node = Node::new("alpha", address, place.path(), &[]);
    fs::write(&file, node.identify(&["--cluster", "shop"])).unwrap();

    // Each command gets cluster.yaml through a pipe on its standard input.
    let script = format!("(cat; cat {}) | \"$@\"", file.display());
    node.prefix = ["sh", "-c", &script, "sh"].map(str::to_owned).to_vec();
    for name in ["-", "/dev/stdin"] {
        node.ask(&["init", "--from", name]).printed();
    }

    assert!(node.state().join("state").exists());
}
