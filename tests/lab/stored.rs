//! Tests that this build opens what each release has stored, and loses nothing of it.
//!
//! The folder `stored` has one archive for each stored format, named after the commit that wrote
//! it. An archive holds the home directories of a stopped cluster: the voters alpha and bravo, and
//! the witness charlie. It also has the backup `shop.backup`, and in `expected` the JSON that the
//! writing release printed before its nodes stopped. The tests do not need that release's program.

use std::fs;
use std::path::PathBuf;
use std::thread::panicking;
use std::time::{Duration, UNIX_EPOCH};

use quorate_system::clock::wall_ms;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::lab::support::network::{Holder, require};
use crate::support::command::{QUORATE, must, run};
use crate::support::installing::write_program;
use crate::support::load::{Weight, await_room};
use crate::support::node::Node;
use crate::support::polling::eventually;

#[test]
fn the_state_of_0_1_0_opens_whole() {
    let Some(archive) = Archive::unpack("f9d3130") else { return };
    let cluster = archive.start();
    cluster.assert_membership_kept();
    cluster.assert_editable_and_restorable();
}

/// Only this archive has the token of its open invitation.
#[test]
fn a_node_joins_with_an_invitation_of_0_1_0() {
    let Some(archive) = Archive::unpack("f9d3130-invited") else { return };
    let cluster = archive.start();
    cluster.assert_membership_kept();

    let alpha = &cluster.nodes[0];
    let home = cluster.archive.file("echo");
    fs::create_dir(&home).unwrap();
    let mut echo = Node::new("echo", "127.9.30.4:9901", &home, &alpha.prefix);
    echo.write_node_yaml();
    let token = cluster.archive.file("invitation");
    echo.ask(&["join", "--token-file", token.to_str().unwrap()]).printed();
    echo.start();

    // With a fourth voter, a majority needs three votes.
    eventually("the invited node votes", || {
        report(alpha, &["status"]).ok().filter(|status| status["quorum"]["need"] == 3)
    });
}

#[test]
fn the_state_of_0_6_2_opens_whole() {
    let Some(archive) = Archive::unpack("d5582a4") else { return };
    let cluster = archive.start();
    cluster.assert_membership_kept();
    cluster.assert_monitoring_kept();
    cluster.assert_editable_and_restorable();
}

#[test]
fn the_state_of_0_9_0_opens_whole() {
    open_with_services("03c30d3f");
}

#[test]
fn the_state_of_0_10_0_opens_whole() {
    open_with_services("1b781183");
}

#[test]
fn the_state_of_0_11_0_opens_whole() {
    open_with_services("94794862");
}

#[test]
fn the_state_of_0_12_0_opens_whole() {
    open_with_services("15d5b4c0");
}

#[test]
fn the_state_of_1_0_0_opens_whole() {
    open_with_services("5745f482");
}

#[test]
fn the_state_of_1_1_0_opens_whole() {
    open_with_services("180a3a79");
}

#[test]
fn the_state_of_1_2_0_opens_whole() {
    open_with_services("6d613805");
}

#[test]
fn the_state_of_1_3_0_opens_whole() {
    open_with_services("63bcbd9b");
}

/// Opens an archive that also has services, jobs, web passwords and a year of uptime. Its cluster
/// has the further voter echo, which was lost as master and is not fenced.
fn open_with_services(commit: &str) {
    let Some(archive) = Archive::unpack(commit) else { return };
    archive.log_recorded_stops();
    let cluster = archive.start();

    cluster.assert_membership_kept();
    cluster.assert_monitoring_kept();
    cluster.assert_services_and_jobs_kept();
    cluster.assert_details_of_checks_kept();
    cluster.assert_password_kept();
    cluster.assert_editable_and_restorable();
}

/// How long the nodes seem to have been stopped. Uptime and silences expire, so the nodes get a
/// clock that is set back to this long after the archive was written.
const DOWNTIME: Duration = Duration::from_hours(24);
/// The library of faketime(1). That program would stay the daemon's parent, and outlive a kill.
/// The dynamic linker expands `$LIB`.
const FAKETIME: &str = "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1";
/// How long a node runs before its reports are compared. A misread record shows only after the
/// first probes and the first commit.
const WARM_UP_MS: u64 = 5_000;

/// An unpacked archive.
struct Archive {
    /// The stored state prescribes the nodes' addresses, so each archive gets a network namespace.
    holder: Holder,
    place: TempDir,
    /// The events in alpha's history.log, before any daemon has added to it.
    history: Vec<Value>,
    /// The number of revisions of cluster.yaml.
    revisions: usize,
}

impl Archive {
    /// Returns `None` if the test must be skipped.
    fn unpack(commit: &str) -> Option<Self> {
        require(&["curl", "faketime", "ip"])?;
        await_room(Weight::SERVICES);
        let holder = Holder::try_new(&["--net", "--mount"])?;
        must(&holder.prefix, "ip link set lo up");
        // libfaketime leaves files there if its process is killed.
        must(&holder.prefix, "mount -t tmpfs none /dev/shm");

        let place = tempfile::tempdir().unwrap();
        let file = format!("{}/tests/lab/stored/{commit}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        let target = place.path().to_str().unwrap();
        run(&[], ["tar", "xzf", &file, "--no-same-owner", "-C", target]).printed();

        let state = place.path().join("alpha/state");
        let log = fs::read_to_string(state.join("history.log")).unwrap();
        let history = log.lines().map(|line| line.parse().unwrap()).collect();
        let revisions = fs::read_dir(state.join("documents")).unwrap().count();
        Some(Self { holder, place, history, revisions })
    }

    /// Replaces the `stop` of the steps in the record of alpha's service runner by a script that
    /// creates the file `stopped-SERVICE`.
    fn log_recorded_stops(&self) {
        let script = self.file("stop");
        let marker = self.file("stopped-$QUORATE_SERVICE");
        write_program(&script, &format!("#!/bin/sh\ntouch \"{}\"\n", marker.display()));

        let record = self.file("alpha/state/services/applied.json");
        let stop = format!(r#""stop":{}"#, json!([script]));
        let text = fs::read_to_string(&record).unwrap().replace(r#""stop":["/bin/true"]"#, &stop);
        fs::write(record, text).unwrap();
    }

    /// Starts the three nodes with this build.
    fn start(self) -> StoredCluster {
        let last_event = self.history.last().unwrap()["time"].as_str().unwrap();
        let resumed = humantime::parse_rfc3339(last_event).unwrap() + DOWNTIME;
        let resumed_s = resumed.duration_since(UNIX_EPOCH).unwrap().as_secs();
        let offset =
            format!("FAKETIME={:+}", resumed_s.cast_signed() - (wall_ms() / 1_000).cast_signed());

        let mut prefix = self.holder.prefix.clone();
        prefix
            .extend(["env", FAKETIME, &offset, "FAKETIME_DONT_FAKE_MONOTONIC=1"].map(String::from));

        let nodes = ["alpha", "bravo", "charlie"].map(|name| {
            // The node keeps its stored node.yaml, so it needs no address here.
            let mut node = Node::new(name, "", &self.file(name), &prefix);
            node.start();
            node
        });
        StoredCluster { nodes, archive: self }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    /// Returns the report `name` as the writing release printed it.
    fn expected(&self, name: &str) -> Value {
        fs::read_to_string(self.file(&format!("expected/{name}.json"))).unwrap().parse().unwrap()
    }
}

/// The nodes of an archive, running this build.
struct StoredCluster {
    nodes: [Node; 3],
    archive: Archive,
}

impl StoredCluster {
    /// Checks the keys, the term, the revisions of cluster.yaml and the history.
    fn assert_membership_kept(&self) {
        let Archive { history, revisions, .. } = &self.archive;
        let [alpha, bravo, _] = &self.nodes;

        let status = eventually("a master is known, and every key is trusted", || {
            let status = report(alpha, &["status"]).ok()?;
            (!status["master"].is_null() && status["quorum"]["have"] == 3).then_some(status)
        });
        let stored_term = history.iter().map(|event| number(&event["term"])).max().unwrap();
        assert!(number(&status["term"]) > stored_term, "{status}");

        assert!(alpha.ask(&["show"]).printed().contains("\n# edited once\n"));
        for revision in 1..=*revisions {
            let text = bravo.ask(&["show", "--revision", &revision.to_string()]).printed();
            assert!(text.contains("\ncluster: \"shop\"\n"), "{revision}: {text}");
        }

        let shown = alpha.ask(&["history", "--all", "--newest", "9999", "--json"]).printed();
        for event in history {
            assert!(shown.contains(&event["time"].to_string()), "{event} is not in {shown}");
        }
    }

    /// Checks the incidents, the silence, the note, the uptime, a contact and an operator.
    fn assert_monitoring_kept(&self) {
        for node in &self.nodes {
            eventually("the node has warmed up", || {
                let status = report(node, &["status"]).ok()?;
                (number(&status["uptime_ms"]) > WARM_UP_MS).then_some(())
            });
        }

        let incidents = self.archive.expected("incidents");
        self.compare(&["incidents"], |now| {
            for old in list(&incidents["incidents"]) {
                compare_incident(old, &now["incidents"])?;
            }
            all_kept(&incidents["silences"], &now["silences"], &["check", "until", "by"])?;
            all_kept(&incidents["notes"], &now["notes"], &["number", "check", "time", "text"])
        });

        // The nodes keep probing, so the figures of the last month may have grown.
        let uptime = self.archive.expected("report");
        self.compare(&["report", "--month", month_of(&uptime)], |now| {
            for old in list(&uptime["checks"]) {
                let new = kept(old, &now["checks"], &["name", "node"])?;
                let has_fallen = |field: &&str| number(&new[field]) < number(&old[field]);
                if ["up_ms", "down_ms", "incidents"].iter().any(has_fallen) {
                    return Err(format!("{old} has become {new}"));
                }
            }
            Ok(())
        });

        // The contact sends to a beat of this cluster, which accepts only the stored token.
        let alpha = &self.nodes[0];
        alpha.ask(&["contact", "test", "hook"]).printed();

        // The operator anna has the permission `read`.
        let key = self.archive.file("anna.key");
        let remote = [QUORATE, "--host", "bravo", "--operator-key", key.to_str().unwrap()];
        let as_anna = |words: &[&str]| run(&alpha.prefix, [&remote, words].concat());
        as_anna(&["check", "list"]).printed();
        as_anna(&["silence", "--all", "--for", "1s"]).refused(77, &[]);
    }

    /// Checks the runs of jobs, the states of services, the fence record and the runner's record.
    fn assert_services_and_jobs_kept(&self) {
        let jobs = self.archive.expected("jobs");
        self.compare(&["job", "list"], |now| {
            for old in list(&jobs["jobs"]) {
                let new = kept(old, &now["jobs"], &["name"])?;
                for old_run in list(&old["runs"]) {
                    let fields = old_run.as_object().unwrap().keys().map(String::as_str);
                    kept(old_run, &new["runs"], &fields.collect::<Vec<_>>())?;
                }
            }
            Ok(())
        });

        // The service `old` has no file. It is left only in the record of alpha's runner.
        let services = self.archive.expected("services");
        self.compare(&["service", "list"], |now| {
            for old in list(&services["services"]).iter().filter(|it| it["name"] != "old") {
                kept(old, &now["services"], &["name", "state"])?;
            }
            Ok(())
        });
        eventually("the runner stops the recorded step of `old`", || {
            self.archive.file("stopped-old").exists().then_some(())
        });

        let fence = self.archive.expected("fence");
        self.compare(&["status"], |now| kept(&fence, &json!([now]), &["unfenced"]).map(drop));
    }

    /// Checks the settings of checks, the kinds of incidents, and the uptime of a year ago.
    fn assert_details_of_checks_kept(&self) {
        let checks = self.archive.expected("checks");
        let fields = ["name", "node", "kind", "target", "severity", "description", "runbook"];
        self.compare(&["check", "list"], |now| {
            all_kept(&checks["checks"], &now["checks"], &fields)
        });

        let incidents = self.archive.expected("incidents");
        let fields = ["key", "warning", "severity", "planned"];
        self.compare(&["incidents"], |now| {
            all_kept(&incidents["incidents"], &now["incidents"], &fields)
        });

        let uptime = self.archive.expected("old-report");
        let fields = ["name", "node", "up_ms", "down_ms", "latency_us"];
        self.compare(&["report", "--month", month_of(&uptime)], |now| {
            all_kept(&uptime["checks"], &now["checks"], &fields)
        });
    }

    /// Signs in to bravo's web interface, whose certificate is self-signed.
    fn assert_password_kept(&self) {
        let sign_in = |password: &str| {
            let body = json!({"name": "berta", "password": password}).to_string();
            let mut line = vec!["curl", "--silent", "--show-error", "--insecure", "--json", &body];
            line.extend(["--header", "X-Quorate-Csrf: 1", "--output", "/dev/null"]);
            line.extend(["--write-out", "%{http_code}", "https://127.9.32.2:9943/api/login"]);
            run(&self.archive.holder.prefix, line).printed()
        };
        assert_eq!(sign_in("fixture password 1"), "200");
        assert_eq!(sign_in("fixture password 2"), "401");
    }

    /// Edits cluster.yaml, and restores the stored backup on a new node.
    fn assert_editable_and_restorable(&self) {
        let alpha = &self.nodes[0];
        alpha.ask(&["node", "set", "charlie", "priority=5"]).printed();

        let home = self.archive.file("new");
        fs::create_dir(&home).unwrap();
        let new = Node::new("alpha", "127.9.30.9:9901", &home, &alpha.prefix);
        new.identify(&[]);
        new.ask(&["restore", self.archive.file("shop.backup").to_str().unwrap()]).printed();
    }

    /// Waits until `check` accepts the JSON that the command `words` prints on each node.
    fn compare(&self, words: &[&str], check: impl Fn(&Value) -> Result<(), String>) {
        for node in &self.nodes {
            // Print each new difference once, so that a timeout can be diagnosed.
            let mut last_printed = String::new();
            eventually(&format!("{words:?} on {} shows what was stored", node.name), || {
                let Err(difference) = report(node, words).and_then(|now| check(&now)) else {
                    return Some(());
                };
                if difference != last_printed {
                    eprintln!("{words:?} on {}: {difference}", node.name);
                    last_printed = difference;
                }
                None
            });
        }
    }
}

impl Drop for StoredCluster {
    fn drop(&mut self) {
        if panicking() {
            for node in &self.nodes {
                eprintln!("---- log of {}\n{}", node.name, node.log());
            }
        }
    }
}

/// Checks that the list `now` has the stored incident `old`, and that no alert about it was sent
/// again.
fn compare_incident(old: &Value, now: &Value) -> Result<(), String> {
    // The warning is about a slow answer, which a fast machine may end.
    if old["warning"] == true {
        return kept(old, now, &["key", "since"]).map(drop);
    }

    let fields = ["key", "since", "ended", "reason", "acknowledged_by", "acknowledged_at"];
    let new = kept(old, now, &fields)?;
    if !old["ended"].is_null() {
        return Ok(());
    }
    if list(&new["notices"]).len() != list(&old["notices"]).len() {
        return Err(format!("the notices of {old} have become {}", new["notices"]));
    }
    all_kept(&old["notices"], &new["notices"], &["contact", "state", "time"])
}

/// Checks that each entry of the list `old` is in the list `now`, with the same `fields`.
fn all_kept(old: &Value, now: &Value, fields: &[&str]) -> Result<(), String> {
    list(old).iter().try_for_each(|entry| kept(entry, now, fields).map(drop))
}

/// Returns the entry of the list `now` that has the same `fields` as `old`.
fn kept<'a>(old: &Value, now: &'a Value, fields: &[&str]) -> Result<&'a Value, String> {
    let stored = |field: &str| old.get(field).unwrap_or_else(|| panic!("{old} has no {field}"));
    let is_same = |new: &&Value| fields.iter().all(|field| new.get(field) == Some(stored(field)));
    list(now).iter().find(is_same).ok_or_else(|| format!("no {fields:?} as in {old} among {now}"))
}

/// Returns what the command `words` prints on `node` with `--json`, or its error message.
fn report(node: &Node, words: &[&str]) -> Result<Value, String> {
    let outcome = run(&node.prefix, node.line(&[words, &["--json"]].concat()));
    if outcome.code != 0 {
        return Err(outcome.stderr);
    }
    Ok(outcome.stdout.parse().unwrap())
}

/// Returns the month that an uptime report covers, as YYYY-MM.
fn month_of(report: &Value) -> &str {
    &report["from"].as_str().unwrap()[.."YYYY-MM".len()]
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value} is no list"))
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("{value} is no number"))
}
