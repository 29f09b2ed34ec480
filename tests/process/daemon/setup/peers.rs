//! Tests of `quorate serve --peers`, with which nodes found a cluster from a list and a secret.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;

use quorate_wire::control::LinkState;
use rustix::process::Signal;
use serde_json::Value;
use test_common::secrets::{SECRETS, is_quoted_in};

use crate::support::cluster::{Cluster, report};
use crate::support::command::{QUORATE, Running, run};
use crate::support::listed_nodes::{SECRET, await_one_cluster, list_of, listed, wipe};
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Waits until both the status and the log of `node` give `reason` for its wait. Asserts that the
/// node has no state.
fn await_reason(node: &Node, reason: &str) {
    eventually(reason, || {
        let status = node.ask(&["status"]);
        let is_shown = status.code == 75 && status.stderr.contains(reason);
        (is_shown && node.log().contains(reason)).then_some(())
    });
    assert!(!node.state().join("state").exists());
}

#[test]
fn no_cluster_is_created_until_every_peer_has_the_secret_the_list_and_its_name() {
    let mut cluster = listed(3);
    let charlie = format!("charlie at {}", cluster.nodes[2].address);
    let other_list = format!("QUORATE_PEERS={}", list_of(&cluster.nodes[1..]));
    let difference =
        format!("has another list than {} (the order counts)", list_of(&cluster.nodes));
    let listen = format!("QUORATE_LISTEN={}", cluster.nodes[2].address);
    cluster.node("charlie").prefix.push(listen);
    cluster.node("bravo").start();
    cluster.node("alpha").start();
    await_reason(cluster.node("alpha"), &format!("{charlie} is unreachable"));

    for (variable, reason) in [
        ("QUORATE_SECRET=a secret of another cluster", "has another secret"),
        (&other_list, &difference),
        ("QUORATE_NAME=bravo", "was started with the name bravo"),
    ] {
        cluster.node("charlie").prefix.push(variable.to_owned());
        cluster.node("charlie").start();
        await_reason(cluster.node("alpha"), &format!("{charlie} {reason}"));
        await_reason(cluster.node("bravo"), &format!("{charlie} {reason}"));
        assert_eq!(cluster.node("charlie").end(Signal::TERM), 0);
        cluster.node("charlie").prefix.pop();
    }

    // A crash during the wait leaves nothing behind that matters.
    for name in ["alpha", "bravo"] {
        cluster.node(name).end(Signal::KILL);
        cluster.node(name).start();
    }
    cluster.node("charlie").start();
    await_one_cluster(&cluster);
    for log in cluster.nodes.iter().map(Node::log) {
        assert!(
            ![SECRET, "ignored", "HTTP", "wrong key"].iter().any(|text| log.contains(text)),
            "{log}"
        );
    }
}

#[test]
fn a_node_that_has_lost_its_list_creates_no_cluster_alone() {
    let mut cluster = listed(1);
    let alpha = cluster.node("alpha");
    alpha.prefix.extend(["QUORATE_PEERS=", "QUORATE_SECRET="].map(str::to_owned));
    alpha.prefix.push(format!("QUORATE_LISTEN={}", alpha.address));

    for (variable, flags, evidence) in [
        ("QUORATE_SECRET=short", &[][..], "QUORATE_SECRET is set, but there is no list"),
        ("QUORATE_SECRET_FILE=/no/such/file", &[], "QUORATE_SECRET_FILE is set"),
        ("QUORATE_SECRET=", &["--secret-file", "/no/such/file"], "--secret-file is set"),
        ("QUORATE_SECRET=", &["--peers", ""], "--peers is empty"),
    ] {
        alpha.prefix.push(variable.to_owned());
        alpha.ask(&[&["serve", "--cluster", "shop"], flags].concat()).refused(78, &[evidence]);
        alpha.ask(&[&["serve"], flags].concat()).refused(66, &[evidence]);
        assert_eq!(fs::read_dir(&alpha.home).unwrap().count(), 0, "{evidence}");
        alpha.prefix.pop();
    }
}

#[test]
fn a_secret_without_a_list_stops_neither_a_named_founder_nor_a_member() {
    let mut cluster = listed(1);
    let alpha = cluster.node("alpha");
    alpha.prefix.push(format!("QUORATE_LISTEN={}", alpha.address));
    alpha.prefix.push(format!("QUORATE_ADVERTISE={}", alpha.address));
    let variables = ["QUORATE_PEERS=", "QUORATE_HTTP=off", "QUORATE_CLUSTER=shop"];
    alpha.prefix.extend(variables.map(str::to_owned));

    for variable in ["QUORATE_FOUNDER=alpha", "QUORATE_FOUNDER=", "QUORATE_CLUSTER="] {
        alpha.prefix.push(variable.to_owned());
        alpha.start();
        eventually("the daemon answers", || (alpha.ask(&["show"]).code == 0).then_some(()));
        assert_eq!(alpha.end(Signal::TERM), 0);
    }
}

/// R312
#[test]
fn nodes_that_lose_their_state_one_after_another_found_no_cluster_until_their_marks_are_removed() {
    for order in [["alpha", "bravo", "charlie"], ["charlie", "bravo", "alpha"]] {
        let mut cluster = listed(3);
        cluster.nodes.iter_mut().for_each(Node::start);
        await_one_cluster(&cluster);

        for name in order {
            let node = cluster.node(name);
            node.end(Signal::TERM);
            wipe(node);
            node.start();
            await_reason(node, "a member of");
        }
        await_reason(cluster.node(order[2]), "has met a member of a cluster, and founds no other");

        for name in &order[..2] {
            let node = cluster.node(name);
            await_reason(node, "run: rm ");
            let status = node.ask(&["status"]).stderr;
            let advice = status.split_whitespace().skip_while(|word| *word != "rm");
            run(&[], advice.take(2)).printed();
        }
        await_one_cluster(&cluster);
    }
}

#[test]
fn a_node_that_has_lost_its_state_needs_a_new_invitation() {
    let mut cluster = listed(3);
    cluster.nodes.iter_mut().for_each(Node::start);
    await_one_cluster(&cluster);

    for name in ["alpha", "charlie"] {
        cluster.node(name).end(Signal::TERM);
        let bravo = cluster.node("bravo");
        eventually("no further failover is possible", || {
            (bravo.ask(&["wait", "--for", "failover", "--timeout", "0s"]).code == 124).then_some(())
        });
        eventually("it is removed", || {
            (bravo.ask(&["node", "remove", name]).code == 0).then_some(())
        });
        let token = bravo.ask(&["invite", "--name", name]).printed();

        // The name is free and invited, but the secret does not claim it a second time.
        let node = cluster.node(name);
        wipe(node);
        let token_file = node.home.join("token");
        node.prefix.push(format!("QUORATE_JOIN_FILE={}", token_file.display()));
        node.start();
        await_reason(node, "is a member of cluster quorate already");
        await_reason(node, &format!("`quorate invite --name {name}`"));

        fs::write(token_file, token).unwrap();
        await_one_cluster(&cluster);
    }
}

/// Founds a cluster from a list of three nodes, of which charlie fails to join.
fn founded_without_charlie() -> Cluster {
    let mut cluster = listed(3);
    // charlie answers the roll call, but cannot create its state in a directory that others may write.
    let state = cluster.node("charlie").state();
    fs::create_dir(&state).unwrap();
    fs::set_permissions(&state, Permissions::from_mode(0o777)).unwrap();
    cluster.node("alpha").start();
    cluster.node("bravo").start();
    cluster.node("charlie").fail_to_start().refused(77, &["can be written by others"]);

    cluster.node("alpha").ask(&["wait", "--for", "node=bravo"]).printed();
    cluster
}

#[test]
fn every_status_names_a_listed_node_that_has_not_joined_until_it_is_given_up() {
    let mut cluster = founded_without_charlie();
    let await_summary = |node: &Node, start: &str| {
        eventually(start, || {
            let status: Value =
                serde_json::from_str(&node.ask(&["status", "--json"]).stdout).ok()?;
            let text = status["summary"]["text"].as_str()?;
            text.starts_with(start).then(|| text.to_owned())
        })
    };
    await_summary(cluster.node("bravo"), "charlie has not joined yet");

    let alpha = cluster.node("alpha");
    alpha.end(Signal::TERM);
    alpha.start();
    let summary = await_summary(alpha, "charlie has not joined yet");
    alpha.ask(&["wait", "--for", "master"]).printed();

    let (_, remedy) = summary.split_once("quorate invite --revoke ").unwrap();
    alpha.ask(&["invite", "--revoke", &remedy[..8]]).printed();
    // An ordinary invitation is no finding.
    alpha.ask(&["invite", "--name", "charlie"]).printed();
    await_summary(alpha, "2 voters tolerate no failure");
}

#[test]
fn the_invitation_of_a_listed_node_is_withdrawn_if_it_joins_with_another_token() {
    let mut cluster = founded_without_charlie();
    let alpha = cluster.node("alpha");
    assert!(alpha.ask(&["invite", "--list"]).printed().contains("charlie"));
    let token = alpha.ask(&["invite"]).printed();
    let charlie = cluster.node("charlie");
    wipe(charlie);
    charlie.prefix.push(format!("QUORATE_JOIN={token}"));
    charlie.start();
    await_one_cluster(&cluster);
}

#[test]
fn no_failover_is_expected_once_the_connection_to_a_killed_node_has_closed() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.await_settled();
    let names = ["alpha", "bravo", "charlie"];
    let followers: Vec<&str> = names.into_iter().filter(|name| *name != master).collect();

    for killed in [followers[0], &master] {
        cluster.node(followers[1]).ask(&["wait", "--for", "failover"]).printed();
        cluster.node(killed).end(Signal::KILL);
        cluster.until("the connection has closed", |view| {
            let peer = report(view, followers[1])?.peers.iter().find(|it| it.id == killed)?;
            (peer.link_state != LinkState::Connected).then_some(())
        });

        let wait = ["wait", "--for", "failover", "--timeout", "0s"];
        cluster.node(followers[1]).ask(&wait).refused(124, &["timed out"]);
        cluster.node(killed).start();
    }
}

#[test]
fn a_member_starts_with_another_list_and_no_secret_and_still_prevents_a_second_cluster() {
    let mut cluster = listed(2);
    cluster.nodes.iter_mut().for_each(Node::start);
    let bravo = cluster.node("bravo");
    bravo.ask(&["wait", "--for", "master", "--timeout", "90s"]).printed();
    bravo.end(Signal::KILL);
    let variables = ["QUORATE_SECRET=", "QUORATE_PEERS=x=127.0.0.1:1,y=127.0.0.1:2"];
    bravo.prefix.extend(variables.map(str::to_owned));
    bravo.start();
    eventually("bravo logs the difference", || {
        bravo.log().contains("QUORATE_PEERS differs from cluster.yaml").then_some(())
    });

    let alpha = cluster.node("alpha");
    alpha.end(Signal::KILL);
    wipe(alpha);
    alpha.start();
    await_reason(alpha, "is a member of a cluster already");
}

#[test]
fn a_second_process_with_the_name_of_the_first_node_creates_no_cluster() {
    let mut cluster = listed(2);
    cluster.add_unfounded("twin");
    let prefix = cluster.node("alpha").prefix.clone();
    let twin = cluster.node("twin");
    wipe(twin);
    twin.prefix = [prefix, vec![format!("QUORATE_LISTEN={}", twin.address)]].concat();
    twin.start();
    cluster.node("bravo").start();
    await_reason(cluster.node("twin"), "has not reached alpha yet");

    cluster.node("alpha").start();
    await_reason(cluster.node("twin"), "is a member of cluster quorate already");
}

#[test]
fn a_program_waits_for_the_founding_and_does_not_inherit_the_secret() {
    let mut cluster = listed(2);
    let alpha = cluster.node("alpha");
    alpha.start();
    await_reason(alpha, "unreachable");

    let output = alpha.home.join("output");
    let mut line = alpha.line(&["run", "--restart"]);
    line.extend(["--", "sh", "-c", "env >&2; echo done >&2; exec sleep 999"].map(Into::into));
    let _run = Running::start(&alpha.prefix, line, File::create(&output).unwrap());
    let output_with = |text| fs::read_to_string(&output).ok().filter(|it| it.contains(text));
    eventually("the command waits", || output_with("waiting"));

    cluster.node("bravo").start();
    let variables = eventually("the program runs", || output_with("done\n"));
    assert!(variables.contains("QUORATE_PEERS=") && !variables.contains(SECRET), "{variables}");
}

#[test]
fn the_log_level_of_the_flag_overrides_node_yaml_also_after_a_reload() {
    let mut cluster = Cluster::founded(1);
    let alpha = cluster.node("alpha");
    alpha.more = "log: {level: error}\n".to_owned();
    alpha.write_node_yaml();
    let log = File::create(alpha.home.join("log")).unwrap();
    let daemon = alpha.start_words(&["serve", "--log-level", "info"], log);

    eventually("the start is logged", || alpha.log().contains("serving").then_some(()));
    daemon.signal(Signal::HUP);
    eventually("the reload is logged", || alpha.log().contains("reloaded").then_some(()));
}

#[test]
fn flags_override_their_variables_and_mistakes_leave_no_files() {
    let cluster = listed(2);
    let alpha = &cluster.nodes[0];
    let short = cluster.place().join("short");
    fs::write(&short, "fifteen letters\n").unwrap();

    for (flags, code, message) in [
        ("--id delta", 78, "this node, delta, is not listed"),
        ("--id delta", 78, "in QUORATE_NAME or --name"),
        ("--http 8001", 78, "--http: `http` is `8001`: it is only a port"),
        ("--id a --name a", 2, "use either --name or --id"),
        ("--peers alpha=127.0.0.1", 78, "--peers: list at least two nodes"),
        ("--peers 127.0.0.1,127.0.0.2", 78, "--peers: entry 1 has no `=`"),
        ("--peer a=127.0.0.1 --peer a=127.0.0.2", 78, "a is listed twice"),
        ("--peers a=127.0.0.1,b=127.0.0.1:9901", 78, "have the same address"),
        ("--peers a=localhost,b=192.0.2.1", 78, "only one of a and b has a loopback address"),
        ("--peers a=0.0.0.0,b=192.0.2.1", 78, "entry 1 has an address to which other"),
        ("--advertise 127.0.0.1:1", 78, "alpha is listed at"),
        ("--founder alpha", 78, "leave out --founder"),
        ("--http-hosts db,db:9902", 78, "--http-hosts: \"db:9902\" is not a host name"),
        ("--log-level loud", 78, "--log-level"),
        ("--secret-file /no/such/file", 66, "does not exist"),
        (&format!("--secret-file {}", short.display()), 78, "fewer than 16 characters"),
    ] {
        let words: Vec<&str> = ["serve"].into_iter().chain(flags.split(' ')).collect();
        alpha.ask(&words).refused(code, &[message]);
        assert_eq!(fs::read_dir(&alpha.home).unwrap().count(), 0, "{flags}");
    }

    let long = alpha.home.join("x".repeat(100));
    run(&alpha.prefix, [QUORATE, "serve", "--home", long.to_str().unwrap()])
        .refused(78, &["choose a shorter one"]);
    assert!(!long.exists());

    fs::write(alpha.home.join("node.yaml"), "id: alpha\n").unwrap();
    alpha.fail_to_start().refused(78, &["but listens on [::]:9901"]);
}

#[test]
fn no_error_quotes_a_secret_that_shares_a_line_with_another_variable() {
    let mut cluster = listed(2);
    let list = list_of(&cluster.nodes);
    let alpha = cluster.node("alpha");
    let secret = SECRETS[0];

    for (variable, code, message) in [
        (format!("PEERS={list} QUORATE_SECRET={secret}"), 78, "entry 3 is the variable"),
        (format!("PEERS={list} {}", SECRETS[2]), 78, "entry 3 has an invalid name"),
        (format!("NAME=alpha {secret}"), 78, "QUORATE_NAME: the value is invalid"),
        (format!("NAME= {secret}"), 78, "is not listed"),
        (format!("CLUSTER=shop,{secret}"), 78, "QUORATE_CLUSTER: the value is invalid"),
        (format!("ADVERTISE=127.0.0.1;{secret}"), 78, "Write HOST[:PORT], and nothing else"),
        (format!("ADVERTISE= {secret}"), 78, "but QUORATE_ADVERTISE or node.yaml has"),
        (format!("LISTEN={secret}\t127.0.0.1"), 78, "QUORATE_LISTEN: the value is invalid"),
        (format!("HTTP=off {secret}"), 78, "Write HOST:PORT or off"),
        (format!("MAY_MOVE=true {secret}"), 78, "Write true or false"),
        (format!("HTTP_HOSTS=db {secret}"), 78, "Write names without ports"),
        (format!("LOG_LEVEL=info {secret}"), 78, "Write error, warn"),
        (format!("JOIN_FILE=/no/token {secret}"), 78, "QUORATE_JOIN_FILE contains a secret"),
        (format!("SECRET_FILE=/dev/null/a {secret}"), 74, "that QUORATE_SECRET_FILE names"),
    ] {
        alpha.prefix.push(format!("QUORATE_{variable}"));
        let outcome = alpha.ask(&["serve"]);
        assert!(!is_quoted_in(&outcome.stderr), "{outcome:?}");
        outcome.refused(code, &[message]);
        alpha.prefix.pop();
    }
}

#[test]
fn a_secret_that_passes_for_an_entry_an_argument_or_a_path_is_rejected_and_not_quoted() {
    let cluster = listed(2);
    let alpha = &cluster.nodes[0];
    let list = format!("alpha=localhost,{SECRET}=localhost:1");
    let glued = format!("alpha=localhost,bravo{SECRET}=localhost:1");
    let variable = format!("QUORATE_SECRET={SECRET}");
    let home = format!("QUORATE_HOME={} {SECRET}", alpha.home.display());

    for (outcome, code, message) in [
        (alpha.ask(&["serve", "--peers", &list]), 78, "entry 2 contains the secret"),
        (alpha.ask(&["serve", "--peers", &glued]), 78, "entry 2 contains the secret"),
        (alpha.ask(&["serve", "--", &variable, "true"]), 66, "sets a variable"),
        (alpha.ask(&["serve", "--peers", "a=b,c=d", SECRET]), 2, "unexpected argument"),
        (run(&alpha.prefix, ["env", &home, QUORATE, "serve"]), 78, "QUORATE_HOME contains"),
    ] {
        assert!(!outcome.stderr.contains(SECRET), "{outcome:?}");
        outcome.refused(code, &[message]);
    }
}
