//! Rolling upgrades, node by node, as contrib/doc/upgrade.md says.
//!
//! The older build is each of the two previous minor releases, or the revision given to
//! `tests/tools/lab/upgrade`. The state files of the first published build are kept here, and must
//! always open.

mod in_use;

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use quorate_config::wire::control::StatusReport;
use quorate_config::wire::services::ServiceState;

use crate::lab::support::network::{Holder, require};
use crate::lab::support::previous_release;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{QUORATE, must, run};
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::shop::{Shop, has_recorded_delivery};
use crate::support::skipping::{NO_OLD_RELEASE, skip};

/// The program of the revision that was given to `tests/tools/lab/upgrade`.
fn chosen_build() -> Option<PathBuf> {
    std::env::var_os("QUORATE_OTHER_BINARY").map(PathBuf::from)
}

/// Plays a test with the program of each older build, side by side. A failure names the release.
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

/// Three nodes, of which those are set up and run by the older build; nothing is started yet.
fn founded_with_older(older: &Path, names: &[&str], failback: &str) -> Cluster {
    ClusterBuilder::of(3).failback(failback).found_after(|nodes| {
        for node in nodes.iter_mut().filter(|node| names.contains(&node.name.as_str())) {
            node.program = older.into();
        }
    })
}

/// Three nodes of the older build, their master and its term.
fn started_before(older: &Path) -> (Cluster, String, u64) {
    let mut cluster = founded_with_older(older, &["alpha", "bravo", "charlie"], "never");
    cluster.start();
    let (master, term) = cluster.settles();
    (cluster, master, term)
}

/// Stops that node, as its service manager does, and starts it in that build; then waits until
/// the cluster could bear the next loss.
fn becomes(cluster: &mut Cluster, name: &str, program: &str) -> (String, u64) {
    cluster.stop(name);
    cluster.node(name).program = program.into();
    cluster.node(name).start();
    let settled = cluster.settles();
    cluster.until("the next loss would be borne", |view| {
        view.values()
            .all(|report| report.as_ref().is_some_and(|r| r.blockers.is_empty()))
            .then_some(())
    });
    settled
}

/// How many masterships there were, by the nodes' own acting logs.
fn masterships(cluster: &Cluster) -> usize {
    let begun = |log: PathBuf| {
        let text = whole_lines(log).unwrap_or_default();
        text.lines().filter(|line| line.split_whitespace().nth(1) == Some("begin")).count()
    };
    cluster.nodes.iter().map(|node| begun(node.acting_log())).sum()
}

/// Followers first, the master last.
fn order(cluster: &Cluster, master: &str) -> Vec<String> {
    let mut names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    names.sort_by_key(|name| name == master);
    names
}

#[test]
fn a_rolling_upgrade_of_three_nodes_costs_exactly_one_handover() {
    with_each_older(|older| {
        let (mut cluster, master, term) = started_before(older);
        for name in order(&cluster, &master) {
            assert_eq!(masterships(&cluster), 1);
            let (now, _) = becomes(&mut cluster, &name, QUORATE);
            assert_eq!(now == master, name != master, "{now} after {name}");
        }
        let (successor, later) = cluster.settles();
        assert!(successor != master && later > term, "{successor} in {later}");
        assert_eq!(masterships(&cluster), 2);
    });
}

#[test]
fn edits_are_taken_while_two_builds_run_side_by_side() {
    with_each_older(|older| {
        let (mut cluster, master, _) = started_before(older);
        if cluster.node(&master).ask(&["apply", "--help"]).code != 0 {
            return skip("the older build has no edits");
        }
        let follower = order(&cluster, &master).remove(0);
        becomes(&mut cluster, &follower, QUORATE);
        for (at, failback) in [(&master, "failback: 7m"), (&follower, "failback: 8m")] {
            let body = cluster.node(at).ask(&["show"]).printed();
            let start = body.find("failback: ").unwrap();
            let end = start + body[start..].find('}').unwrap();
            let next = format!("{}{failback}{}", &body[..start], &body[end..]);
            let file = cluster.place().join("next.yaml");
            fs::write(&file, &next).unwrap();
            cluster.node(at).ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();
            for name in order(&cluster, &master) {
                eventually("every build shows the same bytes", || {
                    (cluster.node(&name).ask(&["show"]).stdout == next).then_some(())
                });
            }
        }
    });
}

#[test]
fn a_node_goes_back_to_the_build_before_and_takes_part_again() {
    with_each_older(|older| {
        let (mut cluster, master, term) = started_before(older);
        let follower = order(&cluster, &master).remove(0);
        let program = cluster.node(&follower).program.clone();
        becomes(&mut cluster, &follower, QUORATE);
        let (now, later) = becomes(&mut cluster, &follower, program.to_str().unwrap());
        assert_eq!((now, later), (master, term));
    });
}

/// R78: charlie may know nothing of checks, and is the only one left who has the incident record.
#[test]
fn a_voter_of_the_build_before_carries_an_incident_to_the_next_master() {
    with_each_older(|older| {
        let mut cluster = founded_with_older(older, &["charlie"], "never");
        cluster.start_without(&["bravo"]);
        cluster.settles();
        cluster.hand_to("alpha");
        let shop = Shop::watched_by(cluster.node("alpha"));
        let text = cluster.node("alpha").ask(&["show"]).printed();
        let file = cluster.place().join("next.yaml");
        fs::write(&file, text.replace("every: 1s", "every: 1s, on: [alpha, bravo]")).unwrap();
        cluster.node("alpha").ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();
        shop.set_down(true);
        has_recorded_delivery(cluster.node("charlie"));
        cluster.crash("alpha");
        cluster.node("bravo").start();
        has_recorded_delivery(cluster.node("bravo"));
        cluster.stop("charlie");
        cluster.node("charlie").program = QUORATE.into();
        cluster.node("charlie").start();
        shop.set_down(false);
        // Only alpha saw the outage begin, and its absence would delay the recovery (M3).
        cluster.node("alpha").start();
        shop.is_told(&["down", "up"]);
        eventually("bravo has sent the end", || cluster.node("bravo").log().find("läden up"));
    });
}

/// alpha, which is preferred, runs a build without services and jobs; none if there is no such build.
fn with_an_alpha_before_services(failback: &str) -> Option<Cluster> {
    let has_services =
        |older: &PathBuf| run(&[], [older.to_str().unwrap(), "services", "--help"]).code == 0;
    let Some(older) = chosen_build().filter(|older| !has_services(older)) else {
        skip(NO_OLD_RELEASE);
        return None;
    };
    Some(founded_with_older(&older, &["alpha"], failback))
}

/// Waits until that node runs the service, and returns the obstacle of alpha.
fn runs_web(cluster: &Cluster, name: &str) -> String {
    let node = cluster.nodes.iter().find(|it| it.name == name).unwrap();
    eventually(&format!("{name} runs the service"), || {
        let web = told(node)?.services.pop()?;
        let is_here = web.state == ServiceState::Running && web.node.as_deref() == Some(name);
        web.nodes.into_iter().find(|it| is_here && it.node == "alpha")?.obstacle
    })
}

#[test]
fn a_node_whose_build_has_no_services_is_the_last_resort() {
    let Some(mut cluster) = with_an_alpha_before_services("2s") else { return };
    cluster.start();
    cluster.settles_on("alpha", &["bravo", "charlie"]);
    for name in ["bravo", "charlie"] {
        let added = cluster.node(name).ask(&["service", "add", "web", "health.command=/bin/true"]);
        assert!(added.stderr.contains("alpha is the last resort"), "{added:?}");
    }
    assert_eq!(runs_web(&cluster, "bravo"), "its release cannot run services: upgrade it");
    let term = cluster.settles_on("bravo", &["alpha", "charlie"]);
    assert_ne!(cluster.node("bravo").ask(&["transfer", "alpha"]).code, 0);
    let started = told(cluster.node("bravo")).unwrap().uptime_ms;
    cluster.outlives("bravo", started + 6_000);
    assert_eq!(cluster.settles(), ("bravo".to_owned(), term), "there is no failback");
    cluster.crash("bravo");
    runs_web(&cluster, "charlie");
    cluster.node("charlie").ask(&["service", "set", "web", "health.command=/bin/false"]);
    cluster.stop("charlie");
    cluster.node("charlie").start();
    let charlie = &cluster.nodes[2];
    eventually("the outage has its reason", || {
        let reason = told(charlie)?.services.pop()?.reason?;
        reason.starts_with("the master is alpha, and its release").then_some(())
    });
}

#[test]
fn a_slot_starts_once_although_a_master_without_jobs_comes_in_between() {
    let Some(mut cluster) = with_an_alpha_before_services("never") else { return };
    cluster.start();
    cluster.settles();
    cluster.hand_to("bravo");
    let starts = cluster.place().join("starts");
    let job = format!("echo $QUORATE_NODE $QUORATE_JOB >>{}", starts.display());
    let fire = |node: &Node, name: &str, wait: &str| {
        let mut line = node.line(&["run", "--once", name, "--per", "366d", "--wait", wait]);
        line.extend(["--", "sh", "-c", &job].map(Into::into));
        run(&node.prefix, line)
    };
    fire(&cluster.nodes[1], "first", "60s").printed();
    cluster.hand_to("alpha");
    fire(&cluster.nodes[2], "first", "60s").printed();
    assert_eq!(fire(&cluster.nodes[2], "second", "1s").code, 75);
    cluster.hand_to("charlie");
    for name in ["first", "third"] {
        fire(&cluster.nodes[2], name, "60s").printed();
    }
    assert_eq!(fs::read_to_string(starts).unwrap(), "bravo first\ncharlie third\n");
}

/// What build f9d3130 stored: alpha and bravo, whose key was changed, the witness charlie, eleven
/// revisions, their history, `shop.backup`, and an invitation for echo that is good until 2126.
const STORED: &str = "tests/lab/state-of-f9d3130.tar.gz";
const REVISIONS: u64 = 11;
const TERM: u64 = 5;

fn told(node: &Node) -> Option<StatusReport> {
    serde_json::from_str(&node.ask(&["status", "--json"]).stdout).ok()
}

/// Those three nodes in `place`, running. The addresses are stored, too: `holder` has a loopback
/// network of its own.
fn stored_nodes(place: &Path, holder: &Holder) -> [Node; 3] {
    must(&holder.prefix, "ip link set lo up");
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(STORED);
    let [archive, target] = [archive.display(), place.display()];
    must(&[], &format!("tar xzf {archive} --no-same-owner -C {target}"));
    [("alpha", 1), ("bravo", 2), ("charlie", 3)].map(|(name, host)| {
        let address = format!("127.9.30.{host}:9901");
        let mut node = Node::new(name, &address, &place.join(name), &holder.prefix);
        node.start();
        node
    })
}

#[test]
fn what_the_first_published_build_stored_opens_whole() {
    let Some(()) = require(&["ip"]) else { return };
    let Some(holder) = Holder::try_new(&["--net"]) else { return };
    let place = tempfile::tempdir().unwrap();
    let nodes = stored_nodes(place.path(), &holder);
    let [alpha, bravo, _] = &nodes;
    let status = eventually("a master is known, and every key trusted", || {
        told(alpha).filter(|report| report.master.is_some() && report.quorum.have == 3)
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

    let machine = |name: &str, host: u8| {
        let home = place.path().join(format!("{name}-new"));
        fs::create_dir(&home).unwrap();
        Node::new(name, &format!("127.9.30.{host}:9901"), &home, &holder.prefix)
    };
    let mut echo = machine("echo", 4);
    echo.settle();
    let token = place.path().join("invitation");
    echo.ask(&["join", "--token-file", token.to_str().unwrap()]).printed();
    echo.start();
    eventually("the invited node votes", || told(alpha).filter(|report| report.quorum.need == 3));

    let restored = machine("alpha", 9);
    restored.identify(&[]);
    restored.ask(&["restore", place.path().join("shop.backup").to_str().unwrap()]).printed();
}
