//! Tests of the `health` and `position` commands in node.yaml, including commands that fail, hang,
//! are missing, flap, or print invalid output.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use quorate_wire::control::StatusReport;

use crate::lab::support::network::apart;
use crate::support::cluster::{Cluster, acting, loopback_addresses, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::make_executable;
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::{eventually, pids};

/// Command timing that is fast enough for a test, yet does not time out on a busy machine.
const NORMAL_TIMING: &str = "interval: 1s, timeout: 1s";
/// Command timing for scripts that never exit, and so always run into the timeout.
const SHORT_TIMING: &str = "interval: 300ms, timeout: 200ms";

/// Writes `text` as the executable shell script `name` in the node's home, and returns its path.
fn write_script(node: &Node, name: &str, text: &str) -> PathBuf {
    let path = node.home.join(name);
    // Write a temporary file and rename it. The daemon may run the script at any moment, and Linux
    // refuses to execute a file that is open for writing.
    let draft = node.home.join(format!("{name}.draft"));
    fs::write(&draft, format!("#!/bin/sh\n{text}\n")).unwrap();
    make_executable(&draft);
    fs::rename(&draft, &path).unwrap();
    path
}

/// Appends `lines` to the node's node.yaml.
fn configure(node: &Node, lines: &str) {
    let path = node.home.join("node.yaml");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, format!("{text}{lines}\n")).unwrap();
}

/// Gives the node a health command that fails while the file `sick` exists. The health state
/// changes after two consecutive runs with the same result.
fn watch_health(node: &Node) {
    let sick = sick_file(node);
    let text = format!("[ ! -e {sick:?} ] || {{ echo 'the database is gone' >&2; exit 3; }}");
    let program = write_script(node, "health", &text);
    configure(
        node,
        &format!("health: {{command: [{program:?}], {NORMAL_TIMING}, rise: 2, fall: 2}}"),
    );
}

fn sick_file(node: &Node) -> PathBuf {
    node.home.join("sick")
}

/// Makes the health command that `watch_health` has installed fail.
fn fall_sick(node: &Node) {
    fs::write(sick_file(node), "").unwrap();
}

fn health_state(report: &StatusReport) -> Option<&str> {
    report.health.as_ref().map(|health| health.state.as_str())
}

/// Starts a one-node cluster whose health command is the script `text`. `options` holds the other
/// keys of `health`.
fn alone_with(text: &str, options: &str) -> Cluster {
    let mut cluster = Cluster::founded(1);
    let program = write_script(cluster.node("alpha"), "health", text);
    let line = format!("health: {{command: [{program:?}], {options}}}");
    configure(cluster.node("alpha"), &line);
    cluster.start();
    cluster.await_settled_on("alpha", &[]);
    cluster
}

/// Waits until alpha reports an objection (a reason why it is unfit to be master) that contains
/// `text`.
fn await_objection(cluster: &Cluster, text: &str) {
    cluster.until(text, |view| {
        let objections = &report(view, "alpha")?.objections;
        objections.iter().any(|objection| objection.contains(text)).then_some(())
    });
}

fn count_lines(path: &Path) -> usize {
    whole_lines(path).unwrap_or_default().lines().count()
}

#[test]
fn an_unhealthy_master_hands_over_to_a_healthy_node_and_reports_why() {
    let mut cluster = Cluster::founded(3);
    cluster.nodes.iter().for_each(watch_health);
    cluster.start();
    let (first, _) = cluster.await_settled();

    fall_sick(cluster.node(&first));
    cluster.until("a new master sees the old one as unhealthy", |view| {
        let next = view.values().flatten().find(|report| report.role.as_str() == "master")?;
        let old_master = next.peers.iter().find(|peer| peer.id == first)?;
        (next.node != first && old_master.healthy == Some(false)).then_some(())
    });

    let node = cluster.node(&first);
    let status = node.ask(&["status"]).printed();
    assert!(status.contains("unhealthy"), "{status}");
    assert!(status.contains("exit code 3: the database is gone"), "{status}");
    let events = node.ask(&["events", "--json"]).printed();
    assert!(events.contains("\"health-changed\"") && events.contains("\"ended-unhealthy\""));

    fs::remove_file(sick_file(node)).unwrap();
    cluster.until("the old master is healthy again", |view| {
        (health_state(report(view, &first)?) == Some("healthy")).then_some(())
    });
}

/// R69, F93
#[test]
fn a_master_is_elected_even_if_every_node_is_unhealthy() {
    let mut cluster = Cluster::founded(3);
    for node in &cluster.nodes {
        watch_health(node);
        fall_sick(node);
    }
    cluster.start();

    let (master, _) = cluster.await_settled();
    cluster.until("the master is unhealthy", |view| {
        (health_state(acting(view, &master)?) == Some("unhealthy")).then_some(())
    });
}

/// F95
#[test]
fn a_hanging_health_command_is_killed_with_its_children_and_counts_as_failed() {
    // The script ignores SIGTERM, starts a child that hangs too, and appends the child's pid to the
    // file `children`.
    let text = "cd \"$(dirname \"$0\")\"\ntrap '' TERM\nsleep 1000 &\necho $! >> children\n\
                echo waiting >&2\nwait";
    let mut cluster = alone_with(text, &format!("{SHORT_TIMING}, fall: 1"));
    await_objection(&cluster, "health: timed out after 200ms and was killed: waiting");

    let children = cluster.node("alpha").home.join("children");
    cluster
        .until("the command has run three times", |_| (count_lines(&children) >= 3).then_some(()));
    let text = whole_lines(&children).unwrap();
    let first_child = text.lines().next().unwrap().to_owned();

    let is_sleeping = |pid: &str| {
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.starts_with("sleep")
    };
    cluster.until("the child of the first run is dead", |_| {
        (!is_sleeping(&first_child)).then_some(())
    });
}

#[test]
fn a_timeout_just_as_the_next_run_is_due_is_not_logged_as_blocked_in_the_kernel() {
    let text = "echo >> \"$(dirname \"$0\")/runs\"\nsleep 1000 &\nwait";
    let mut cluster = alone_with(text, &format!("{NORMAL_TIMING}, fall: 2"));
    let runs = cluster.node("alpha").home.join("runs");

    await_objection(&cluster, "health: timed out after 1s");
    cluster.until("the command has run four times", |_| (count_lines(&runs) >= 4).then_some(()));
    let log = cluster.node("alpha").log();
    assert!(!log.contains("blocked in the kernel"), "{log}");
}

/// Asserts that the daemon reaps the orphaned children of a health command that it has killed.
///
/// The daemon inherits orphans in two cases: when it has hooks, which make it a subreaper, and when
/// it is PID 1 of a container.
fn assert_orphans_are_reaped(prefix: &[String], hooks: &str) {
    let addresses = loopback_addresses(1);
    let mut cluster = ClusterBuilder::at(&addresses).prefixes(&[prefix.to_vec()]).found();
    let node = cluster.node("alpha");

    // The script starts two children. One leaves the script's process group, and one stays in it.
    let text = "cd \"$(dirname \"$0\")\"\necho >> runs\nsetsid sleep 0.1 &\nsleep 1000 &\nwait";
    let program = write_script(node, "health", text);
    configure(node, &format!("health: {{command: [{program:?}], {SHORT_TIMING}}}\n{hooks}"));
    cluster.start();

    let runs = cluster.node("alpha").home.join("runs");
    cluster.until("the command has run five times", |_| (count_lines(&runs) >= 5).then_some(()));

    // With a prefix, the daemon is the child of the wrapper process that the test started.
    let started = cluster.node("alpha").pid().as_raw_nonzero().get();
    let daemon = if prefix.is_empty() { started } else { children(started)[0].pid };

    // One zombie is allowed, because the children of the latest run may not be reaped yet.
    eventually("the daemon has at most one zombie child", || {
        let zombies = children(daemon).into_iter().filter(|child| child.is_zombie);
        (zombies.count() < 2).then_some(())
    });
    cluster.await_settled();
}

struct ChildProcess {
    pid: i32,
    is_zombie: bool,
}

/// Returns the child processes of `parent`.
fn children(parent: i32) -> Vec<ChildProcess> {
    let found = pids().filter_map(|pid| {
        // The file has the form `PID (NAME) STATE PARENT_PID …`.
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let (_, after_name) = stat.rsplit_once(')')?;
        let mut fields = after_name.split_whitespace();
        let is_zombie = fields.next()?.starts_with('Z');
        let is_child = fields.next()? == parent.to_string();
        is_child.then_some(ChildProcess { pid, is_zombie })
    });
    found.collect()
}

#[test]
fn a_daemon_with_hooks_reaps_the_orphans_of_a_killed_health_command() {
    assert_orphans_are_reaped(&[], "hooks: {backup: [/bin/true]}");
}

#[test]
fn a_daemon_that_is_pid_1_reaps_the_orphans_of_a_killed_health_command() {
    let Some(prefix) = apart() else { return };
    assert_orphans_are_reaped(&prefix, "");
}

/// Some programs ignore SIGCHLD, and the processes that they start inherit this setting.
#[test]
fn a_daemon_started_with_sigchld_ignored_gets_the_exit_status_of_its_health_command() {
    let prefix = ["sh", "-c", "trap '' CHLD; exec \"$@\"", "sh"].map(str::to_owned);
    let mut cluster = ClusterBuilder::of(1).prefixes(&[prefix.to_vec()]).found();
    let program = write_script(cluster.node("alpha"), "health", "exit 0");
    configure(
        cluster.node("alpha"),
        &format!("health: {{command: [{program:?}], {NORMAL_TIMING}}}"),
    );
    cluster.start();

    cluster.until("alpha is healthy", |view| {
        (health_state(report(view, "alpha")?) == Some("healthy")).then_some(())
    });
    cluster.await_settled();
}

#[test]
fn a_health_command_that_cannot_be_run_counts_as_failed_and_the_cause_is_reported() {
    let cluster = alone_with("exit 0", &format!("{NORMAL_TIMING}, rise: 1, fall: 1"));
    let program = cluster.nodes[0].home.join("health");
    let set_mode =
        |mode| fs::set_permissions(&program, Permissions::from_mode(mode)).expect("it exists");

    cluster.until("alpha is healthy", |view| {
        (health_state(report(view, "alpha")?) == Some("healthy")).then_some(())
    });

    // The daemon refuses to run a health script that is not executable, is writable by others, is
    // missing, or is a directory.
    set_mode(0o644);
    await_objection(&cluster, "health is not executable (mode 0644)");
    set_mode(0o777);
    await_objection(&cluster, "health can be changed by all users (mode 0777)");
    fs::remove_file(&program).unwrap();
    await_objection(&cluster, "health does not exist");
    fs::create_dir(&program).unwrap();
    await_objection(&cluster, "health is not a regular file");
    fs::remove_dir(&program).unwrap();

    // In the following cases the daemon accepts the health script's path and permissions, but
    // running the script fails.
    write_script(&cluster.nodes[0], "health", "kill -9 $$");
    await_objection(&cluster, "killed by signal 9");
    write_script(
        &cluster.nodes[0],
        "health",
        "yes | head -c 10000000 >&2; echo the end >&2; exit 126",
    );
    await_objection(&cluster, "exit code 126: the end");
    fs::write(&program, "#!/tmp\n").unwrap();
    await_objection(&cluster, "cannot start");

    write_script(&cluster.nodes[0], "health", "exit 0");
    cluster.until("alpha is healthy again", |view| {
        report(view, "alpha")?.objections.is_empty().then_some(())
    });
}

#[test]
fn fewer_consecutive_failures_than_fall_do_not_change_the_health_state() {
    // The script succeeds on runs 1, 4, 7 and so on. It never fails three times in a row.
    let text = "cd \"$(dirname \"$0\")\"\necho >> runs\n[ $(($(wc -l < runs) % 3)) -eq 1 ]";
    let mut cluster = alone_with(text, &format!("{NORMAL_TIMING}, rise: 1, fall: 3"));

    let runs = cluster.node("alpha").home.join("runs");
    cluster.until("the command has run ten times", |_| (count_lines(&runs) >= 10).then_some(()));
    let events = cluster.node("alpha").ask(&["events", "--json"]).printed();
    assert_eq!(events.matches("\"health-changed\"").count(), 1, "{events}");
}

/// Returns the data position (how recent a node's data is) that `report` shows for the peer
/// `peer_id`.
fn position_of(report: &StatusReport, peer_id: &str) -> Option<u64> {
    report.peers.iter().find(|peer| peer.id == peer_id)?.freshness
}

/// F95
#[test]
fn a_node_shows_the_data_positions_of_its_peers() {
    let mut cluster = Cluster::founded(3);
    let alpha = cluster.node("alpha");
    let position_file = alpha.home.join("place");
    fs::write(&position_file, "42\n").unwrap();
    let program = write_script(alpha, "position", &format!("cat {}", position_file.display()));
    configure(alpha, &format!("position: {{command: [{program:?}], {NORMAL_TIMING}}}"));
    cluster.start();

    cluster.until("charlie shows what alpha's command prints", |view| {
        (position_of(report(view, "charlie")?, "alpha") == Some(42)).then_some(())
    });

    cluster.node("bravo").ask(&["set-position", "77"]).printed();
    cluster.until("charlie shows the position that was set on bravo", |view| {
        (position_of(report(view, "charlie")?, "bravo") == Some(77)).then_some(())
    });

    // A node that gets its data position from a `position` command rejects `set-position`.
    let refused = cluster.node("alpha").ask(&["set-position", "7"]);
    refused.refused(1, &["`position` command in node.yaml"]);

    fs::write(&position_file, "0/16B3748\n").unwrap();
    cluster.until("invalid output counts as unknown, and alpha reports why", |view| {
        let own = report(view, "alpha")?.freshness.as_ref()?;
        let is_unknown = own.value.is_none() && own.reason.as_ref()?.contains("not a whole number");
        let seen = position_of(report(view, "charlie")?, "alpha");
        (is_unknown && seen.is_none()).then_some(())
    });
}

/// Starts three nodes with alpha as master, and makes `election` the `election:` line of
/// cluster.yaml. Each node reads its data position from a file every `interval`. All positions
/// start at 1000.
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
    cluster.await_settled();
    cluster.hand_to("alpha");

    // Replace the `election:` line of cluster.yaml.
    let alpha = cluster.node("alpha");
    let shown = alpha.ask(&["show"]).stdout;
    let replace_election = |line| if str::starts_with(line, "election:") { election } else { line };
    let file = alpha.home.join("edited.yaml");
    fs::write(&file, shown.lines().map(replace_election).collect::<Vec<_>>().join("\n") + "\n")
        .unwrap();
    let applied = alpha.ask(&["apply", file.to_str().unwrap()]);
    assert_eq!(applied.code, 0, "{applied:?}");

    cluster.await_settled_on("alpha", &["bravo", "charlie"]);
    cluster
}

/// Atomically replaces the file from which the node reads its data position.
fn set_position(node: &Node, position: u64) {
    let draft = node.home.join("position.draft");
    fs::write(&draft, position.to_string()).unwrap();
    fs::rename(draft, node.home.join("position")).unwrap();
}

/// F137
#[test]
fn an_election_uses_and_reports_positions_sampled_after_the_master_was_lost() {
    let mut cluster = with_positions("election: {failback: never, max_lag: 0}", "1h");

    // Advance the replication position of charlie's data. The nodes poll their positions only once
    // an hour here, so charlie wins only if the election makes them read the positions afresh.
    set_position(cluster.node("charlie"), 2000);
    cluster.crash("alpha");
    cluster.await_settled_on("charlie", &["bravo"]);

    let events = cluster.node("charlie").ask(&["events", "--json"]).stdout;
    assert!(events.contains(r#"{"node":"charlie","value":2000,"current":true}"#), "{events}");
    assert!(events.contains("bravo 1000, charlie 2000"), "{events}");
}

/// F140
#[test]
fn a_stale_replica_is_reported_and_only_force_promotes_it_after_a_restart() {
    let election = "election: {failback: never, max_lag_on_failover: 100}";
    let mut cluster = with_positions(election, "1s");

    // Raise the replication position of alpha's data to 5000. The other nodes stay at 1000, so they
    // lag by more than the allowed 100. Wait until every node has stored alpha's position.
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

    // Crash all nodes, and restart only the two that lag behind.
    for name in ["alpha", "bravo", "charlie"] {
        cluster.crash(name);
    }
    for name in ["bravo", "charlie"] {
        cluster.node(name).start();
    }
    cluster.until("both nodes may vote, and report that lag blocks the election", |view| {
        let is_blocked_only_by_lag = |report: &StatusReport| {
            // A node does not vote for a while after its start. `quiet_left_ms` is `None` once that
            // period is over.
            let may_vote = report.quiet_left_ms.is_none();
            may_vote && report.quorum.ok && report.ranking.lag_blocker.is_some()
        };
        ["bravo", "charlie"]
            .iter()
            .all(|name| report(view, name).is_some_and(is_blocked_only_by_lag))
            .then_some(())
    });

    let refused = cluster.node("charlie").ask(&["transfer", "bravo"]);
    assert!(refused.code != 0 && refused.stderr.contains("--force"), "{refused:?}");

    let forced = cluster.node("charlie").ask(&["transfer", "bravo", "--force"]);
    assert_eq!(forced.code, 0, "{forced:?}");
    cluster.await_settled_on("bravo", &["charlie"]);
}
