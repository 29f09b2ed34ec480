//! Tests the recipe in contrib/redis by running the commands of its page on machines with systemd.
//!
//! The script tests/tools/lab/redis runs the scenarios. It can inject more faults than are used
//! here. The other tests run single tasks of `quorate redis` against one server.

use std::fs::{self, File};

use rustix::process::Signal;

use super::inits::Machine;
use super::{Bench, eventually};
use crate::lab::support::network::{Holder, require};
use crate::lab::support::weights;
use crate::support::command::{Outcome, QUORATE, Running, must, run};
use crate::support::load::await_room;

const DEBIAN: &str = "/usr";
/// The lab stage installs these two.
const REDIS_8: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/redis");
const VALKEY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/valkey");

/// Runs the script with `arguments`, and with the server that is installed below `prefix`.
fn play(prefix: &str, arguments: &str) {
    await_room(weights::THREE_INITS);
    let server = format!("{prefix}/bin/redis-server");
    if require(&["redis-server", &server, "python3", "nft"]).is_none()
        || Machine::alone("systemd").is_none()
    {
        return;
    }

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/redis");
    let variable = format!("QUORATE_LAB_REDIS={prefix}");
    let line = ["env", &variable, script, QUORATE].into_iter().chain(arguments.split(' '));
    let printed = run(&[], line).printed();
    assert!(printed.contains("\nok: "), "{printed}");
}

#[test]
fn redis_keeps_its_keys_when_a_server_returns_empty_or_outdated_or_refuses_writes() {
    play(DEBIAN, "two restarted_replica empty_primary outdated_copy failed_snapshot");
}

#[test]
fn an_outdated_replica_does_not_succeed_an_empty_primary() {
    play(DEBIAN, "three empty_primary_beside_outdated");
}

#[test]
fn a_replica_that_has_lacked_a_small_write_for_a_minute_is_outdated_and_a_shorter_loss_is_told() {
    play(DEBIAN, "two restarted_quiet_primary short_absence");
}

#[test]
fn a_primary_with_an_older_snapshot_waits_for_the_replica_and_then_reports_the_loss() {
    play(DEBIAN, "two late_replica lost_replica");
}

#[test]
fn an_estimated_offset_does_not_decide_after_a_power_cut() {
    play(REDIS_8, "two all_off_with_aof");
}

/// In this round the primary restarts beside an outdated replica, and the test types the remedy.
#[test]
fn redis_7_with_an_aof_survives_random_faults() {
    play(DEBIAN, "two random 107 1 aof");
}

#[test]
fn redis_8_with_an_aof_survives_random_faults() {
    play(REDIS_8, "two random 504 1 aof");
}

#[test]
fn valkey_with_snapshots_survives_random_faults() {
    play(VALKEY, "three random 2500 1 snapshots");
}

/// A server as redis.md configures it, with a network and a /run of its own.
struct Server {
    process: Running,
    namespaces: Holder,
    bench: Bench,
}

impl Server {
    fn start() -> Option<Self> {
        require(&["redis-server", "redis-cli"])?;
        let namespaces = Holder::try_new(&["--net", "--mount"])?;
        must(&namespaces.prefix, "ip link set lo up");
        must(&namespaces.prefix, "mount -t tmpfs none /run");
        let bench = Bench { prefix: namespaces.prefix.clone(), ..Bench::empty() };

        let config = bench.file("server.conf");
        fs::write(&config, "dir /run\nrequirepass secret\nreplicaof 127.0.0.1 1\n").unwrap();
        let log = File::create(bench.file("log")).unwrap();
        let process =
            Running::start(&bench.prefix, ["redis-server", config.to_str().unwrap()], log);

        let server = Self { process, namespaces, bench };
        server.write_settings("servers=127.0.0.1");
        eventually("the server is healthy", || server.task("health").code == 0);
        Some(server)
    }

    fn write_settings(&self, lines: &str) {
        let text = format!("config={}\n{lines}\n", self.bench.file("server.conf").display());
        fs::write(self.bench.file("settings"), text).unwrap();
    }

    /// Runs `task` on alpha in term 7, with nothing but quorate in `PATH`.
    fn task(&self, task: &str) -> Outcome {
        let words = format!("redis {task} {}", self.bench.file("settings").display());
        run(&self.bench.prefix, self.bench.line(QUORATE.as_ref(), &words, 7))
    }

    fn ask(&self, command: &str) -> String {
        must(&self.namespaces.prefix, &format!("redis-cli -a secret {command}"))
    }
}

#[test]
fn a_primary_that_rejects_quorate_passes_its_probes_and_is_not_taken_for_demoted() {
    let Some(server) = Server::start() else { return };
    server.task("promote").printed();
    assert_eq!(server.ask("GET quorate:epoch"), "7 7 alpha\n");
    assert_eq!(server.ask("CONFIG GET repl-backlog-ttl"), "repl-backlog-ttl\n0\n");

    // The subscriber takes the only slot.
    let subscribe = ["redis-cli", "-a", "secret", "SUBSCRIBE", "news"];
    let log = File::create(server.bench.file("subscriber")).unwrap();
    let _subscriber = Running::start(&server.bench.prefix, subscribe, log);
    eventually("it has subscribed", || server.ask("PUBSUB CHANNELS") == "news\n");
    server.ask("CONFIG SET maxclients 1");

    for task in ["demote", "audit", "position"] {
        server.task(task).refused(1, &["rejects quorate", "max number of clients"]);
    }
    for task in ["health", "check-primary", "check-limits"] {
        server.task(task).printed();
    }
}

#[test]
fn the_position_of_a_primary_does_not_fall_after_a_flushall() {
    let Some(server) = Server::start() else { return };
    server.task("promote").printed();
    server.ask("FLUSHALL");

    let printed = server.task("position").printed();
    let position: u64 = printed.split(' ').next().unwrap().parse().unwrap();
    assert_eq!(position >> 44, 7, "{printed}");
}

#[test]
fn a_dump_from_before_the_first_promotion_waits_for_a_silent_server() {
    let Some(mut server) = Server::start() else { return };
    for command in ["REPLICAOF NO ONE", "SET old 1", "SAVE", "REPLICAOF 127.0.0.1 1"] {
        server.ask(command);
    }
    server.write_settings("servers='127.0.0.1 192.0.2.2'");
    server.task("promote").printed();

    // A reboot leaves only the server's directory.
    server.ask("SHUTDOWN NOSAVE");
    must(&server.namespaces.prefix, "rm /run/quorate-redis.6379 /run/quorate-redis.6379.writes");
    let config = server.bench.file("server.conf");
    let log = File::create(server.bench.file("log")).unwrap();
    server.process =
        Running::start(&server.bench.prefix, ["redis-server", config.to_str().unwrap()], log);
    eventually("it waits", || server.task("health").stderr.contains("may have saved more"));
}

#[test]
fn a_frozen_server_has_no_position() {
    let Some(server) = Server::start() else { return };
    server.process.signal(Signal::STOP);
    server.task("position").refused(1, &["does not answer"]);
}

#[test]
fn a_server_without_the_configured_password_is_still_read() {
    let Some(server) = Server::start() else { return };
    server.ask("ACL SETUSER default nopass");
    assert_eq!(server.task("position").printed(), "0 0 0\n");
}

#[test]
fn a_settings_file_may_use_the_shell() {
    let Some(server) = Server::start() else { return };
    fs::write(server.bench.file("server.conf"), "replicaof 127.0.0.1 1").unwrap();
    server.task("health").refused(1, &["NOAUTH"]);

    let lines = "export REDISCLI_AUTH=$(echo secret)\nn=192.0.2; servers=$n.2 # bravo";
    for line_end in ["\n", "\r\n"] {
        server.write_settings(&lines.replace('\n', line_end));
        server.task("health").refused(1, &["this server is empty, and 192.0.2.2 does not answer"]);
    }

    for line in ["servers=$hunter2", "REDISCLI_AUTH= hunter2", "REDISCLI_AUTH=a(hunter2"] {
        server.write_settings(line);
        let outcome = server.task("health");
        assert!(!outcome.stderr.contains("hunter2"), "{}", outcome.stderr);
        outcome.refused(1, &["cannot read", "at line 2"]);
    }

    server.write_settings("servers='127.0.0.1\nREDISCLI_AUTH=hunter2'");
    server.task("health").refused(1, &["contains another setting"]);
}
