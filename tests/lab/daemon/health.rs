//! The `health` and `position` commands of node.yaml: failing, hanging, missing, flapping, or
//! printing nonsense.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use quorate_config::wire::control::StatusReport;

use crate::lab::support::network::apart;
use crate::support::cluster::{Cluster, acting, loopback_addresses, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::make_executable;
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::{eventually, pids};

/// Fast enough for a test, slow enough for a busy machine.
const RHYTHM: &str = "interval: 1s, timeout: 1s";
/// For what never ends by itself.
const SHORT: &str = "interval: 300ms, timeout: 200ms";

/// Makes an executable script of that name.
fn script(node: &Node, name: &str, text: &str) -> PathBuf {
    let path = node.home.join(name);
    // Written beside and renamed: nobody executes a file that is open for writing.
    let draft = node.home.join(format!("{name}.draft"));
    fs::write(&draft, format!("#!/bin/sh\n{text}\n")).unwrap();
    make_executable(&draft);
    fs::rename(&draft, &path).unwrap();
    path
}

fn configure(node: &Node, lines: &str) {
    let path = node.home.join("node.yaml");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, format!("{text}{lines}\n")).unwrap();
}

/// The node's health depends on whether a file `sick` is there; two bad runs count.
fn watch_health(node: &Node) {
    let sick = sick(node);
    let text = format!("[ ! -e {sick:?} ] || {{ echo 'the database is gone' >&2; exit 3; }}");
    let program = script(node, "health", &text);
    configure(node, &format!("health: {{command: [{program:?}], {RHYTHM}, rise: 2, fall: 2}}"));
}

fn sick(node: &Node) -> PathBuf {
    node.home.join("sick")
}

fn fall_sick(node: &Node) {
    fs::write(sick(node), "").unwrap();
}

fn state(report: &StatusReport) -> Option<&str> {
    report.health.as_ref().map(|health| health.state.as_str())
}

/// One node whose health command is this script, in that rhythm.
fn alone_with(text: &str, rhythm: &str) -> Cluster {
    let mut cluster = Cluster::founded(1);
    let program = script(cluster.node("alpha"), "health", text);
    let line = format!("health: {{command: [{program:?}], {rhythm}}}");
    configure(cluster.node("alpha"), &line);
    cluster.start();
    cluster.settles_on("alpha", &[]);
    cluster
}

/// Waits until alpha objects to itself in these words.
fn objects(cluster: &Cluster, words: &str) {
    cluster.until(words, |view| {
        let objections = &report(view, "alpha")?.objections;
        objections.iter().any(|one| one.contains(words)).then_some(())
    });
}

fn lines(path: &Path) -> usize {
    whole_lines(path).unwrap_or_default().lines().count()
}

#[test]
fn a_sick_master_hands_over_to_a_healthy_node_and_says_why() {
    let mut cluster = Cluster::founded(3);
    cluster.nodes.iter().for_each(watch_health);
    cluster.start();
    let (first, _) = cluster.settles();
    fall_sick(cluster.node(&first));
    cluster.until("a healthy node acts, and the others know why", |view| {
        let next = view.values().flatten().find(|report| report.role.as_str() == "master")?;
        let seen = next.peers.iter().find(|peer| peer.id == first)?;
        (next.node != first && seen.healthy == Some(false)).then_some(())
    });
    let node = cluster.node(&first);
    let status = node.ask(&["status"]).printed();
    assert!(status.contains("unhealthy"), "{status}");
    assert!(status.contains("exit code 3: the database is gone"), "{status}");
    let events = node.ask(&["events", "--json"]).printed();
    assert!(events.contains("\"health-changed\"") && events.contains("\"ended-unhealthy\""));
    fs::remove_file(sick(node)).unwrap();
    cluster.until("it is healthy again", |view| {
        (state(report(view, &first)?) == Some("healthy")).then_some(())
    });
}

/// R69, F93
#[test]
fn where_every_node_is_sick_one_leads_all_the_same() {
    let mut cluster = Cluster::founded(3);
    for node in &cluster.nodes {
        watch_health(node);
        fall_sick(node);
    }
    cluster.start();
    let (master, _) = cluster.settles();
    cluster.until("the master is unhealthy", |view| {
        (state(acting(view, &master)?) == Some("unhealthy")).then_some(())
    });
}

/// F95
#[test]
fn a_health_command_that_hangs_is_killed_with_all_it_started_and_counts_as_failed() {
    let text = "cd \"$(dirname \"$0\")\"\ntrap '' TERM\nsleep 1000 &\necho $! >> children\n\
                echo waiting >&2\nwait";
    let mut cluster = alone_with(text, &format!("{SHORT}, fall: 1"));
    objects(&cluster, "health: timed out after 200ms and was killed: waiting");
    let children = cluster.node("alpha").home.join("children");
    cluster.until("it ran three times", |_| (lines(&children) >= 3).then_some(()));
    let text = whole_lines(&children).unwrap();
    let first = text.lines().next().unwrap().to_owned();
    let is_sleeping = |pid: &str| {
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.starts_with("sleep")
    };
    cluster.until("what the first run started is dead", |_| (!is_sleeping(&first)).then_some(()));
}

#[test]
fn a_command_that_times_out_just_when_the_next_run_is_due_is_not_blamed_on_the_kernel() {
    let text = "echo >> \"$(dirname \"$0\")/runs\"\nsleep 1000 &\nwait";
    let mut cluster = alone_with(text, &format!("{RHYTHM}, fall: 2"));
    let runs = cluster.node("alpha").home.join("runs");
    objects(&cluster, "health: timed out after 1s");
    cluster.until("it ran four times", |_| (lines(&runs) >= 4).then_some(()));
    let log = cluster.node("alpha").log();
    assert!(!log.contains("blocked in the kernel"), "{log}");
}

/// Whatever a daemon may get as its child: with hooks it is a subreaper, and a container's first
/// process gets everything.
fn leaves_no_dead_process(prefix: &[String], hooks: &str) {
    let addresses = loopback_addresses(1);
    let mut cluster = ClusterBuilder::at(&addresses).prefixes(&[prefix.to_vec()]).found();
    let node = cluster.node("alpha");
    // One stays in its process group, one leaves it.
    let text = "cd \"$(dirname \"$0\")\"\necho >> runs\nsetsid sleep 0.1 &\nsleep 1000 &\nwait";
    let program = script(node, "health", text);
    configure(node, &format!("health: {{command: [{program:?}], {SHORT}}}\n{hooks}"));
    cluster.start();
    let runs = cluster.node("alpha").home.join("runs");
    cluster.until("it ran five times", |_| (lines(&runs) >= 5).then_some(()));
    let started = cluster.node("alpha").pid().as_raw_nonzero().get();
    let daemon = if prefix.is_empty() { started } else { children(started)[0].0 };
    eventually("only what has just ended is not collected yet", || {
        let dead = children(daemon).into_iter().filter(|(_, state)| *state == 'Z');
        (dead.count() < 2).then_some(())
    });
    cluster.settles();
}

/// The children of a process, each with its state.
fn children(parent: i32) -> Vec<(i32, char)> {
    let found = pids().filter_map(|pid| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let state = fields.next()?.chars().next()?;
        (fields.next()? == parent.to_string()).then_some((pid, state))
    });
    found.collect()
}

#[test]
fn what_a_killed_health_command_leaves_is_collected_by_a_daemon_with_hooks() {
    leaves_no_dead_process(&[], "hooks: {backup: [/bin/true]}");
}

#[test]
fn what_a_killed_health_command_leaves_is_collected_by_the_first_process_of_a_container() {
    let Some(prefix) = apart() else { return };
    leaves_no_dead_process(&prefix, "");
}

/// As some programs leave it to what they start.
#[test]
fn a_daemon_whose_parent_ignores_the_end_of_children_learns_how_its_health_command_ended() {
    let prefix = ["sh", "-c", "trap '' CHLD; exec \"$@\"", "sh"].map(str::to_owned);
    let mut cluster = ClusterBuilder::of(1).prefixes(&[prefix.to_vec()]).found();
    let program = script(cluster.node("alpha"), "health", "exit 0");
    configure(cluster.node("alpha"), &format!("health: {{command: [{program:?}], {RHYTHM}}}"));
    cluster.start();
    cluster.until("it is healthy", |view| {
        (state(report(view, "alpha")?) == Some("healthy")).then_some(())
    });
    cluster.settles();
}

#[test]
fn a_health_command_that_cannot_be_run_counts_as_failed_and_says_why() {
    let cluster = alone_with("exit 0", &format!("{RHYTHM}, rise: 1, fall: 1"));
    let program = cluster.nodes[0].home.join("health");
    let set_mode =
        |mode| fs::set_permissions(&program, Permissions::from_mode(mode)).expect("it is there");
    cluster.until("it is healthy", |view| {
        (state(report(view, "alpha")?) == Some("healthy")).then_some(())
    });
    set_mode(0o644);
    objects(&cluster, "health is not executable (mode 0644)");
    set_mode(0o777);
    objects(&cluster, "health can be changed by all users (mode 0777)");
    fs::remove_file(&program).unwrap();
    objects(&cluster, "health does not exist");
    fs::create_dir(&program).unwrap();
    objects(&cluster, "health is not a regular file");
    fs::remove_dir(&program).unwrap();
    script(&cluster.nodes[0], "health", "kill -9 $$");
    objects(&cluster, "killed by signal 9");
    script(&cluster.nodes[0], "health", "yes | head -c 10000000 >&2; echo the end >&2; exit 126");
    objects(&cluster, "exit code 126: the end");
    fs::write(&program, "#!/tmp\n").unwrap();
    objects(&cluster, "cannot start");
    script(&cluster.nodes[0], "health", "exit 0");
    cluster.until("it is healthy again", |view| {
        report(view, "alpha")?.objections.is_empty().then_some(())
    });
}

#[test]
fn a_health_command_that_flaps_below_fall_changes_nothing() {
    // Good at first, then two bad ones to each good one.
    let text = "cd \"$(dirname \"$0\")\"\necho >> runs\n[ $(($(wc -l < runs) % 3)) -eq 1 ]";
    let mut cluster = alone_with(text, &format!("{RHYTHM}, rise: 1, fall: 3"));
    let runs = cluster.node("alpha").home.join("runs");
    cluster.until("it ran ten times", |_| (lines(&runs) >= 10).then_some(()));
    let events = cluster.node("alpha").ask(&["events", "--json"]).printed();
    assert_eq!(events.matches("\"health-changed\"").count(), 1, "{events}");
}

/// F95
#[test]
fn every_node_shows_how_fresh_the_data_of_the_others_is() {
    let mut cluster = Cluster::founded(3);
    let alpha = cluster.node("alpha");
    let place = alpha.home.join("place");
    fs::write(&place, "42\n").unwrap();
    let program = script(alpha, "position", &format!("cat {}", place.display()));
    configure(alpha, &format!("position: {{command: [{program:?}], {RHYTHM}}}"));
    cluster.start();
    let freshness = |of: &str| {
        let of = of.to_owned();
        move |report: &StatusReport| {
            report.peers.iter().find(|peer| peer.id == of).and_then(|peer| peer.freshness)
        }
    };
    cluster.until("charlie shows what alpha's command prints", |view| {
        (freshness("alpha")(report(view, "charlie")?) == Some(42)).then_some(())
    });
    cluster.node("bravo").ask(&["set-position", "77"]).printed();
    cluster.until("charlie shows what bravo was told", |view| {
        (freshness("bravo")(report(view, "charlie")?) == Some(77)).then_some(())
    });
    let refused = cluster.node("alpha").ask(&["set-position", "7"]);
    refused.refused(1, &["`position` command in node.yaml"]);
    fs::write(&place, "0/16B3748\n").unwrap();
    cluster.until("nonsense counts as unknown, and alpha says why", |view| {
        let own = report(view, "alpha")?.freshness.as_ref()?;
        let is_unknown = own.value.is_none() && own.reason.as_ref()?.contains("not a whole number");
        let seen = freshness("alpha")(report(view, "charlie")?);
        (is_unknown && seen.is_none()).then_some(())
    });
}

/// Three nodes led by alpha under `election`, whose positions are in files and start at 1000.
fn with_positions(election: &str, interval: &str) -> Cluster {
    let mut cluster = Cluster::founded(3);
    for node in &cluster.nodes {
        set_position(node, 1000);
        let file = node.home.join("position");
        configure(
            node,
            &format!("position: {{command: [/bin/cat, {file:?}], interval: {interval}}}"),
        );
    }
    cluster.start();
    cluster.settles();
    cluster.hand_to("alpha");
    let alpha = cluster.node("alpha");
    let shown = alpha.ask(&["show"]).stdout;
    let line = |line| if str::starts_with(line, "election:") { election } else { line };
    let file = alpha.home.join("edited.yaml");
    fs::write(&file, shown.lines().map(line).collect::<Vec<_>>().join("\n") + "\n").unwrap();
    let applied = alpha.ask(&["apply", file.to_str().unwrap()]);
    assert_eq!(applied.code, 0, "{applied:?}");
    cluster.settles_on("alpha", &["bravo", "charlie"]);
    cluster
}

fn set_position(node: &Node, position: u64) {
    let draft = node.home.join("position.draft");
    fs::write(&draft, position.to_string()).unwrap();
    fs::rename(draft, node.home.join("position")).unwrap();
}

/// F137
#[test]
fn an_election_compares_positions_from_after_the_loss_and_reports_them() {
    let mut cluster = with_positions("election: {failback: never, max_lag: 0}", "1h");
    set_position(cluster.node("charlie"), 2000);
    cluster.crash("alpha");
    cluster.settles_on("charlie", &["bravo"]);
    let events = cluster.node("charlie").ask(&["events", "--json"]).stdout;
    assert!(events.contains(r#"{"node":"charlie","value":2000,"current":true}"#), "{events}");
    assert!(events.contains("bravo 1000, charlie 2000"), "{events}");
}

/// F140
#[test]
fn a_stale_replica_is_reported_and_only_force_promotes_it_after_a_restart() {
    let election = "election: {failback: never, max_lag_on_failover: 100}";
    let mut cluster = with_positions(election, "1s");
    set_position(cluster.node("alpha"), 5000);
    for node in &cluster.nodes {
        eventually("the position is stored", || {
            let state = fs::read(node.state().join("state")).ok()?;
            String::from_utf8_lossy(&state).contains(r#""value":5000"#).then_some(())
        });
    }
    eventually("the doctor reports the lag", || {
        let doctor = cluster.node("alpha").ask(&["doctor", "--all"]);
        (doctor.code == 1 && doctor.stdout.contains("is 4000 behind alpha")).then_some(())
    });
    ["alpha", "bravo", "charlie"].into_iter().for_each(|name| cluster.crash(name));
    for name in ["bravo", "charlie"] {
        cluster.node(name).start();
    }
    cluster.until("both may vote, and say why there is no master", |view| {
        let is_barred = |report: &StatusReport| {
            report.quiet_left_ms.is_none()
                && report.quorum.ok
                && report.ranking.lag_blocker.is_some()
        };
        ["bravo", "charlie"]
            .iter()
            .all(|name| report(view, name).is_some_and(is_barred))
            .then_some(())
    });
    let refused = cluster.node("charlie").ask(&["transfer", "bravo"]);
    assert!(refused.code != 0 && refused.stderr.contains("--force"), "{refused:?}");
    let forced = cluster.node("charlie").ask(&["transfer", "bravo", "--force"]);
    assert_eq!(forced.code, 0, "{forced:?}");
    cluster.settles_on("bravo", &["charlie"]);
}
