//! Tests of rolling upgrades, node by node, as contrib/doc/upgrade.md describes them.
//!
//! The tests upgrade from each of the two previous minor releases, or from the revision given to
//! `tests/tools/lab/upgrade`. The repository also keeps state files of the first published build,
//! which every release must be able to open.

mod in_use;

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use quorate_wire::control::StatusReport;
use quorate_wire::services::ServiceState;

use crate::lab::support::network::{Holder, require};
use crate::lab::support::previous_release;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::{QUORATE, Running, must, run};
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::services::{ServiceCluster, is_ready};
use crate::support::shop::{Shop, await_recorded_delivery};
use crate::support::skipping::{NO_OLD_RELEASE, skip};

/// Returns the binary of the revision that was given to `tests/tools/lab/upgrade`, if any.
fn chosen_build() -> Option<PathBuf> {
    std::env::var_os("QUORATE_OTHER_BINARY").map(PathBuf::from)
}

/// Calls `play` with the binary of each older build, in parallel. Each thread is named after its
/// release, so that a panic shows which release failed.
fn with_each_older(play: impl Fn(&Path) + Sync) {
    if let Some(older) = chosen_build() {
        return play(&older);
    }

    let test = thread::current();
    thread::scope(|threads| {
        for version in previous_release::SUPPORTED {
            let Some(older) = previous_release::program(version) else { continue };
            let name = format!("{} from {version}", test.name().unwrap_or_default());
            let play = &play;
            thread::Builder::new().name(name).spawn_scoped(threads, move || play(&older)).unwrap();
        }
    });
}

/// Initializes three nodes without starting them. The nodes in `names` are set up and run by the
/// build `older`. `failback` is the value of `election.failback` in cluster.yaml.
fn founded_with_older(older: &Path, names: &[&str], failback: &str) -> Cluster {
    ClusterBuilder::of(3).failback(failback).found_after(|nodes| {
        for node in nodes.iter_mut().filter(|node| names.contains(&node.name.as_str())) {
            node.program = older.into();
        }
    })
}

/// Starts three nodes of the build `older`. Returns the cluster, the master's name and its term.
fn started_with_older(older: &Path) -> (Cluster, String, u64) {
    let mut cluster = founded_with_older(older, &["alpha", "bravo", "charlie"], "never");
    cluster.start();
    let (master, term) = cluster.await_settled();
    (cluster, master, term)
}

/// Restarts the node `name` with the binary `program`, as a service manager would. Waits until the
/// cluster can tolerate the next node failure, and returns the master's name and term.
fn becomes(cluster: &mut Cluster, name: &str, program: &str) -> (String, u64) {
    cluster.stop(name);
    cluster.node(name).program = program.into();
    cluster.node(name).start();

    let settled = cluster.await_settled();
    cluster.until("nothing blocks a failover", |view| {
        let is_unblocked = view
            .values()
            .all(|report| report.as_ref().is_some_and(|report| report.blockers.is_empty()));
        is_unblocked.then_some(())
    });
    settled
}

/// Returns how many masterships have begun. Each node has an acting log, in which it writes a line
/// when it begins or ends to act as master.
fn masterships(cluster: &Cluster) -> usize {
    let begun = |log: PathBuf| {
        let text = whole_lines(log).unwrap_or_default();
        text.lines().filter(|line| line.split_whitespace().nth(1) == Some("begin")).count()
    };
    cluster.nodes.iter().map(|node| begun(node.acting_log())).sum()
}

/// Returns the node names in the order of an upgrade: the followers first, the master last.
fn upgrade_order(cluster: &Cluster, master: &str) -> Vec<String> {
    let mut names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    // This stable sort moves the master to the end, because `false` sorts before `true`.
    names.sort_by_key(|name| name == master);
    names
}

#[test]
fn a_rolling_upgrade_of_three_nodes_costs_exactly_one_handover() {
    with_each_older(|older| {
        let (mut cluster, master, term) = started_with_older(older);

        for name in upgrade_order(&cluster, &master) {
            assert_eq!(masterships(&cluster), 1);
            let (current_master, _) = becomes(&mut cluster, &name, QUORATE);
            // Mastership must stay where it is when a follower is upgraded, and must move when the
            // master is upgraded.
            assert_eq!(current_master == master, name != master, "{current_master} after {name}");
        }

        let (successor, later) = cluster.await_settled();
        assert!(successor != master && later > term, "{successor} in {later}");
        assert_eq!(masterships(&cluster), 2);
    });
}

#[test]
fn edits_are_accepted_while_nodes_run_different_builds() {
    with_each_older(|older| {
        let (mut cluster, master, _) = started_with_older(older);
        if cluster.node(&master).ask(&["apply", "--help"]).code != 0 {
            return skip("the older build has no edits");
        }

        let follower = upgrade_order(&cluster, &master).remove(0);
        becomes(&mut cluster, &follower, QUORATE);

        // Edit once on the old master, and once on the upgraded follower.
        for (at, failback) in [(&master, "failback: 7m"), (&follower, "failback: 8m")] {
            let body = cluster.node(at).ask(&["show"]).printed();
            // Replace the `failback` setting, which ends at the next closing brace.
            let start = body.find("failback: ").unwrap();
            let end = start + body[start..].find('}').unwrap();
            let next = format!("{}{failback}{}", &body[..start], &body[end..]);

            let file = cluster.place().join("next.yaml");
            fs::write(&file, &next).unwrap();
            cluster.node(at).ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();

            for name in upgrade_order(&cluster, &master) {
                eventually("every build shows the same bytes", || {
                    (cluster.node(&name).ask(&["show"]).stdout == next).then_some(())
                });
            }
        }
    });
}

#[test]
fn a_node_that_is_downgraded_to_the_previous_build_rejoins_the_cluster() {
    with_each_older(|older| {
        let (mut cluster, master, term) = started_with_older(older);
        let follower = upgrade_order(&cluster, &master).remove(0);
        let program = cluster.node(&follower).program.clone();

        becomes(&mut cluster, &follower, QUORATE);
        let (current_master, later) = becomes(&mut cluster, &follower, program.to_str().unwrap());
        assert_eq!((current_master, later), (master, term));
    });
}

/// R78: the master alpha records an incident and then crashes. Of the other nodes, only charlie has
/// received that record. charlie must pass it on, although it runs an older build that may not
/// support checks at all.
#[test]
fn a_voter_of_the_previous_build_passes_an_incident_on_to_the_next_master() {
    with_each_older(|older| {
        let mut cluster = founded_with_older(older, &["charlie"], "never");
        cluster.start_without(&["bravo"]);
        cluster.await_settled();
        cluster.hand_to("alpha");

        // `Shop` sets up a stub web site, a check named `läden` that monitors it, and a webhook
        // that collects the alerts. The edit below lets only alpha and bravo probe the site.
        let shop = Shop::watched_by(cluster.node("alpha"));
        let text = cluster.node("alpha").ask(&["show"]).printed();
        let file = cluster.place().join("next.yaml");
        fs::write(&file, text.replace("every: 1s", "every: 1s, on: [alpha, bravo]")).unwrap();
        cluster.node("alpha").ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();

        shop.set_down(true);
        await_recorded_delivery(cluster.node("charlie"));

        // Crash alpha and start bravo, which has been down so far. bravo can then learn of the
        // incident only from charlie, which runs the older build.
        cluster.crash("alpha");
        cluster.node("bravo").start();
        await_recorded_delivery(cluster.node("bravo"));

        cluster.stop("charlie");
        cluster.node("charlie").program = QUORATE.into();
        cluster.node("charlie").start();

        shop.set_down(false);
        // The master sends no recovery message while alpha is down (M3). alpha is the only node
        // that saw the shop fail, and the master assumes that it still sees the failure. So restart
        // alpha.
        cluster.node("alpha").start();
        shop.await_alerts(&["down", "up"]);
        eventually("bravo has logged the recovery", || {
            cluster.node("bravo").log().find("läden up")
        });
    });
}

/// Initializes a cluster in which alpha, the preferred node, runs a build that supports neither
/// services nor jobs. Skips the test and returns `None` if no such build was given.
fn with_an_alpha_before_services(failback: &str) -> Option<Cluster> {
    let has_services =
        |older: &PathBuf| run(&[], [older.to_str().unwrap(), "services", "--help"]).code == 0;
    let Some(older) = chosen_build().filter(|older| !has_services(older)) else {
        skip(NO_OLD_RELEASE);
        return None;
    };
    Some(founded_with_older(&older, &["alpha"], failback))
}

/// Waits until the node `name` runs the service. Returns that node's explanation of why alpha
/// cannot run the service.
fn await_service_on(cluster: &Cluster, name: &str) -> String {
    let node = cluster.nodes.iter().find(|it| it.name == name).unwrap();
    eventually(&format!("{name} runs the service"), || {
        let web = status_of(node)?.services.pop()?;
        let is_here = web.state == ServiceState::Running && web.node.as_deref() == Some(name);
        if !is_here {
            return None;
        }
        web.nodes.into_iter().find(|entry| entry.node == "alpha")?.obstacle
    })
}

#[test]
fn a_node_whose_build_has_no_services_is_the_last_resort() {
    let Some(mut cluster) = with_an_alpha_before_services("2s") else { return };
    cluster.start();
    cluster.await_settled_on("alpha", &["bravo", "charlie"]);

    for name in ["bravo", "charlie"] {
        let added = cluster.node(name).ask(&["service", "add", "web", "health.command=/bin/true"]);
        assert!(added.stderr.contains("alpha is the last resort"), "{added:?}");
    }
    assert_eq!(await_service_on(&cluster, "bravo"), "its release cannot run services: upgrade it");

    // Neither a transfer nor a failback moves mastership back to alpha.
    let term = cluster.await_settled_on("bravo", &["alpha", "charlie"]);
    assert_ne!(cluster.node("bravo").ask(&["transfer", "alpha"]).code, 0);
    let started = status_of(cluster.node("bravo")).unwrap().uptime_ms;
    cluster.let_run_for("bravo", started + 3 * DEAD_AFTER_MS);
    assert_eq!(cluster.await_settled(), ("bravo".to_owned(), term), "there is no failback");

    cluster.crash("bravo");
    await_service_on(&cluster, "charlie");

    // alpha's release does not support services, so alpha may become master only if no other node
    // can run the service. bravo is already down. Make the service fail on charlie too.
    cluster.node("charlie").ask(&["service", "set", "web", "health.command=/bin/false"]);
    cluster.stop("charlie");
    cluster.node("charlie").start();
    let charlie = &cluster.nodes[2];
    eventually("charlie reports why the service is down", || {
        let reason = status_of(charlie)?.services.pop()?.reason?;
        reason.starts_with("the master is alpha, and its release").then_some(())
    });
}

#[test]
fn a_job_runs_once_per_slot_even_if_a_master_without_job_support_comes_in_between() {
    let Some(mut cluster) = with_an_alpha_before_services("never") else { return };
    cluster.start();
    cluster.await_settled();
    cluster.hand_to("bravo");

    let starts = cluster.place().join("starts");
    let job = format!("echo $QUORATE_NODE $QUORATE_JOB >>{}", starts.display());
    // Runs the job `name` on `node`, at most once in 366 days in the whole cluster. The command
    // waits up to `wait` for the master's decision.
    let fire = |node: &Node, name: &str, wait: &str| {
        let mut line = node.line(&["run", "--once", name, "--per", "366d", "--wait", wait]);
        line.extend(["--", "sh", "-c", &job].map(Into::into));
        run(&node.prefix, line)
    };

    // Run the job `first` while bravo is master. Then make alpha master, whose build does not
    // support jobs. Triggering `first` again must not repeat the job. Triggering the new job
    // `second` must fail with exit code 75 (`EX_TEMPFAIL`), because alpha cannot start it.
    fire(&cluster.nodes[1], "first", "60s").printed();
    cluster.hand_to("alpha");
    fire(&cluster.nodes[2], "first", "60s").printed();
    assert_eq!(fire(&cluster.nodes[2], "second", "1s").code, 75);

    // Make charlie master, and trigger `first` again along with the new job `third`. Only `third`
    // may run, because charlie still knows that `first` has run.
    cluster.hand_to("charlie");
    for name in ["first", "third"] {
        fire(&cluster.nodes[2], name, "60s").printed();
    }

    assert_eq!(fs::read_to_string(starts).unwrap(), "bravo first\ncharlie third\n");
}

/// An archive of the state that build f9d3130 stored. It contains:
///
/// - the voters alpha and bravo (bravo's key was changed), and the witness charlie;
/// - eleven revisions of cluster.yaml, and the history;
/// - the backup `shop.backup`;
/// - an invitation for the node echo, which is valid until 2126.
const STORED: &str = "tests/lab/state-of-f9d3130.tar.gz";
/// The number of revisions of cluster.yaml in the archived state `STORED`.
const REVISIONS: u64 = 11;
/// The election term in the archived state `STORED`.
const TERM: u64 = 5;

fn status_of(node: &Node) -> Option<StatusReport> {
    serde_json::from_str(&node.ask(&["status", "--json"]).stdout).ok()
}

/// Unpacks the archive `STORED` into `place`, and starts the three nodes whose state it contains.
/// That state prescribes their addresses. To avoid conflicts over those addresses, the nodes run in
/// the private network namespace of `holder`.
fn stored_nodes(place: &Path, holder: &Holder) -> [Node; 3] {
    must(&holder.prefix, "ip link set lo up");
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(STORED);
    must(&[], &format!("tar xzf {} --no-same-owner -C {}", archive.display(), place.display()));

    [("alpha", 1), ("bravo", 2), ("charlie", 3)].map(|(name, host)| {
        let address = format!("127.9.30.{host}:9901");
        let mut node = Node::new(name, &address, &place.join(name), &holder.prefix);
        node.start();
        node
    })
}

#[test]
fn the_state_stored_by_the_first_published_build_is_still_fully_usable() {
    let Some(()) = require(&["ip"]) else { return };
    let Some(holder) = Holder::try_new(&["--net"]) else { return };
    let place = tempfile::tempdir().unwrap();
    let nodes = stored_nodes(place.path(), &holder);
    let [alpha, bravo, _] = &nodes;

    let status = eventually("a master is known, and every key trusted", || {
        status_of(alpha).filter(|report| report.master.is_some() && report.quorum.have == 3)
    });
    assert!(status.term > TERM && status.revision >= REVISIONS, "{status:?}");

    for revision in 1..=REVISIONS {
        let text = bravo.ask(&["show", "--revision", &revision.to_string()]).printed();
        assert!(text.starts_with("# The one document of this cluster."), "{revision}: {text}");
    }
    assert!(alpha.ask(&["show"]).printed().contains("\n# edited once\n"));
    let history = alpha.ask(&["history", "--all", "--newest", "999"]).printed();
    assert!(history.contains("2026-12-17T20:56:4"), "the first mastership is forgotten: {history}");

    alpha.ask(&["node", "set", "charlie", "priority=5"]).printed();

    let new_node = |name: &str, host: u8| {
        let home = place.path().join(format!("{name}-new"));
        fs::create_dir(&home).unwrap();
        Node::new(name, &format!("127.9.30.{host}:9901"), &home, &holder.prefix)
    };

    // A new node can still join with the invitation from the archived state.
    let mut echo = new_node("echo", 4);
    echo.write_node_yaml();
    let token = place.path().join("invitation");
    echo.ask(&["join", "--token-file", token.to_str().unwrap()]).printed();
    echo.start();
    // With a fourth voter, a majority needs three votes.
    eventually("the invited node votes", || {
        status_of(alpha).filter(|report| report.quorum.need == 3)
    });

    // The backup from the archived state can be restored.
    let restored = new_node("alpha", 9);
    restored.identify(&[]);
    restored.ask(&["restore", place.path().join("shop.backup").to_str().unwrap()]).printed();
}

#[test]
fn a_signal_through_an_older_master_or_daemon_fails_with_the_advice_to_upgrade() {
    with_each_older(|older| {
        let mut scene = ServiceCluster::of(founded_with_older(older, &["alpha", "bravo"], "never"));
        (0..3).for_each(|index| scene.define(index, "web", "run: {command: [STEP, a, stay]}"));
        scene.cluster.start();
        scene.cluster.await_settled();
        scene.cluster.hand_to("alpha");
        scene.until(2, "web runs on alpha", |web| {
            is_ready(web) && web.node.as_deref() == Some("alpha")
        });

        let signal = ["service", "signal", "web", "HUP"];
        scene.node(2).ask(&signal).refused(1, &["alpha, runs an earlier release", "upgrade it"]);
        let socket = format!("QUORATE_SOCKET={}", scene.node(0).socket().display());
        run(&[], [["env", &socket, QUORATE].as_slice(), &signal].concat())
            .refused(1, &["the daemon runs an older release"]);
    });
}

#[test]
fn a_signal_is_not_passed_to_an_older_service_runner() {
    with_each_older(|older| {
        let mut scene = ServiceCluster::new();
        scene.cluster.start();
        scene.cluster.await_settled();
        scene.cluster.hand_to("alpha");
        let alpha = scene.node(0);

        let mut line = alpha.line(&["service-runner"]);
        line[0] = older.into();
        let state = line.iter().position(|word| word == "--state-dir").unwrap() + 1;
        line[state] = scene.file("runner").into();
        scene.define(0, "web", "run: {command: [STEP, a, stay]}");
        let _runner = Running::start(&[], line, fs::File::create(scene.file("log")).unwrap());
        scene.until(0, "web runs", |web| web.state == ServiceState::Running);

        let refusal = ["the service runner is of an earlier release"];
        alpha.ask(&["service", "signal", "web", "HUP"]).refused(1, &refusal);
    });
}

#[test]
fn an_older_daemon_is_refused_unless_it_has_the_named_state() {
    with_each_older(|older| {
        let (cluster, ..) = started_with_older(older);
        let socket = format!("QUORATE_SOCKET={}", cluster.nodes[0].socket().display());
        for (flag, file) in [("--config", "node.yaml"), ("--state-dir", "state")] {
            let status_of = |node: &Node| {
                let path = node.home.join(file);
                run(&[], ["env", &socket, QUORATE, "status", flag, path.to_str().unwrap()])
            };
            status_of(&cluster.nodes[0]).printed();
            status_of(&cluster.nodes[1]).refused(69, &["belongs to another node"]);
        }
    });
}
