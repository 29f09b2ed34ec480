//! Validates all JSON output of one cluster against the schema, in several situations.
//!
//! Every field of the schema must have a value in at least one output, except the fields in
//! `NOT_COVERED`, which need a special setup or fault.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use super::{founded_with, get, http_address, row};
use crate::support::cluster::Cluster;
use crate::support::polling::eventually;
use crate::support::schema::{Validator, schema, validate_lines};

/// The parts of the schema that get no value in this test. Each entry names a field
/// (`Definition.field`) or a whole definition, and the situation in which it would have a value.
const NOT_COVERED: &[(&str, &str)] = &[
    ("Change.silent_ms", "after a master fell silent: the tests of the history read it"),
    ("Reign.loss", "after a failover that has lost data: the tests of the history read it"),
    ("Document.revoked", "after a revocation"),
    ("Finding.failure", "while a service has failed"),
    ("ServiceFailure", "while a service has failed"),
    ("Finding.service", "with services"),
    ("Handover.services", "with services"),
    ("Monitoring.partly", "while a check is down for some nodes"),
    ("Monitoring.partly_names", "while a check is down for some nodes"),
    ("Monitoring.warning_names", "while a check has a warning"),
    ("Override.overdue", "after a day"),
    ("Status.awaits_copy", "while a handover waits for data"),
    ("Status.machines", "while voters share a machine"),
    ("Status.relays", "while one voter is the gateway of another"),
    ("Relay", "while one voter is the gateway of another"),
    ("Invite.address", "with `invite --address`"),
    ("Peer.dial_failure", "while a peer is reached by its callback"),
    ("Freshness.floor", "if the `position` command prints one"),
    ("Rank.lagging", "with `max_lag`"),
    ("Ranking.lag_blocker", "with `max_lag`"),
    ("Ranking.next_step", "while a service is down: the tests of services read it"),
    ("NextStep", "while a service is down"),
    ("Ranking.risks", "while only lagging or unhealthy successors are left"),
    ("Ranking.successor_within_lag", "with `max_lag`"),
    ("Status.missing_programs", "while the master lacks a program"),
    ("Status.failing_programs", "while a program keeps failing"),
    ("FailingProgram", "while a program keeps failing"),
    ("Status.services", "with services: their tests read it"),
    ("Services", "with services"),
    ("Service", "with services"),
    ("ServiceNode", "with services"),
    ("ServiceProcess", "with services"),
    ("ServiceVerdict", "with services"),
    ("Summary.interrupted", "while a service is not running"),
    ("Status.released", "for a moment in a handover"),
    ("Status.not_undone", "after the hook `backup` has failed"),
    ("Status.awaited", "while a winner waits for a former master"),
    ("Status.stopping", "while the master is stopping"),
    ("Status.promise_reason", "with `timing: auto`"),
    ("Timing.adapt_us", "with `timing: auto`"),
    ("Status.monitoring", "with checks"),
    ("UptimeSeries", "with checks"),
    ("CheckSeries", "with checks"),
    ("PublicStatus", "with checks"),
    ("PublicCheck", "with checks"),
    ("PublicIncident", "with checks"),
    ("Operator", "with remote operators"),
    ("Contact", "with contacts: the tests of `contact list` read it"),
    ("Page", "with public pages: the tests of `page list` read it"),
    ("Web", "with the web interface: its tests read it"),
    ("NodeWeb", "with the web interface"),
    ("Status.forced", "after `quorate recover` only"),
    ("Status.withdrawn", "after two clusters have met"),
    ("Status.suspended", "during `quorate maintenance on --stop`"),
    ("Status.watchdog", "with a hardware watchdog"),
    ("Status.quiet_left_ms", "for a moment after a start"),
    ("Newcomer", "while a node joins: the tests of joining read it"),
    ("Node.becomes", "while a node joins"),
    ("Node.next_key", "while a key changes"),
    ("Key.next", "while a key changes"),
    ("Peer.clock", "after 30 s"),
    ("Clock", "after 30 s"),
    ("Said.address", "of a node that moved"),
    ("Said.unknown", "of a later release"),
    ("Facts.files_max", "where there is such a limit"),
    ("Facts.locked_max", "where there is such a limit"),
    ("Space.free_files", "where there is such a limit"),
    ("Alarm", "after an alarm"),
    ("Writes.under_way_ms", "while a disk is slow"),
    ("Found.hidden", "of a file that nobody may look at"),
    ("Finding", "where something needs attention: the tests of the doctor read it"),
    ("Past.error", "with a damaged disk"),
    ("Later", "while a daemon stands still"),
    ("Hook", "by hooks: a test of theirs reads it"),
    ("LogLine", "in the log: a test of the log reads it"),
    ("Origin", "by any node: see below"),
    ("Place", "by any node: see below"),
    ("Ranking.failback", "while a preferred node waits: the tests of transfers read it"),
    ("Handover.reason", "of a handover that is refused"),
    ("Edit.reason", "of an edit that is refused: the tests of edits read it"),
    ("Node.obstacle", "while a newcomer cannot be reached"),
    ("Room.refusal", "while a disk refuses to be written"),
    ("Room.scarcity", "with a disk that is nearly full"),
];

/// The commands that are run on each node in each situation.
const COMMANDS: [&[&str]; 14] = [
    &["status", "--json"],
    &["doctor", "--json"],
    &["events", "--json"],
    &["history", "--json"],
    &["history", "--all", "--json"],
    &["history", "--documents", "--patch", "--json"],
    &["show", "--json"],
    &["explain", "who", "--json"],
    &["explain", "--json"],
    &["node", "list", "--json"],
    &["invite", "--list", "--json"],
    &["key", "show", "--json"],
    &["config", "timing", "--json"],
    &["config", "timing", "lan", "--json"],
];
/// The HTTP endpoints that are requested from each node in each situation.
const PAGES: [&str; 6] = ["/status", "/cluster", "/history", "/config", "/master", "/liveness"];

/// Starts three nodes with alpha as master. Bravo's `health` and `position` commands fail, so bravo
/// is unfit to be master and the freshness of its data is unknown.
fn cluster() -> Cluster {
    let mut cluster = founded_with(3, |name| match name {
        "bravo" => "health: {command: [/bin/false], interval: 500ms, fall: 1}\n\
                    position: {command: [/bin/false], interval: 500ms}\n"
            .to_owned(),
        _ => String::new(),
    });
    cluster.start();
    cluster.make_master("alpha");
    cluster
}

/// Validates the output of all `COMMANDS` and `PAGES` on the node `name`.
fn validate_node(validator: &mut Validator<'_>, cluster: &mut Cluster, name: &str) {
    for args in COMMANDS {
        let output = cluster.node(name).ask(args).stdout;
        assert!(
            !output.is_empty() || args.contains(&"--list"),
            "{name} prints nothing for {args:?}"
        );
        validate_lines(validator, args, &output);
    }

    let address = http_address(cluster, name);
    for page in PAGES {
        let reply = get(&address, page);
        // A table in the manual lists the schema of each JSON output. `row` returns the label of
        // the table row that applies to this reply, such as `/status` or `503`.
        validate_lines(validator, &["GET", row(page, &reply)], &reply.body);
    }

    assert_eq!(validator.wrong, Vec::<String>::new(), "{name}");
}

/// Runs a command with `--json` on alpha and validates its output.
fn run_and_validate(validator: &mut Validator<'_>, cluster: &mut Cluster, args: &[&str]) {
    let args = [args, &["--json"]].concat();
    let output = cluster.node("alpha").ask(&args).printed();
    validate_lines(validator, &args, &output);
}

fn status(cluster: &mut Cluster, name: &str) -> Value {
    let output = cluster.node(name).ask(&["status", "--json"]).printed();
    serde_json::from_str(&output).unwrap()
}

/// Returns every field of the schema in the form `Definition.field`.
fn schema_fields() -> BTreeSet<String> {
    let definitions = schema()["$defs"].as_object().unwrap();
    let fields = |rules: &Value| -> Vec<String> {
        let properties = rules["properties"].as_object().into_iter().flatten();
        properties.map(|(name, _)| name.clone()).collect()
    };

    let mut all = BTreeSet::new();
    for (name, rules) in definitions {
        // A definition with several variants lists the fields of each under `oneOf`.
        let choices = rules["oneOf"].as_array().into_iter().flatten();
        let inside = fields(rules).into_iter().chain(choices.flat_map(fields));
        all.extend(inside.map(|field| format!("{name}.{field}")));
    }
    all
}

#[test]
fn all_json_output_matches_the_schema_and_every_field_occurs_with_a_value() {
    let mut cluster = cluster();
    let mut validator = Validator::by(schema());

    let node = cluster.node("charlie");
    node.ask(&["set-position", "7"]).printed();
    cluster.node("alpha").ask(&["set-position", "7"]).printed();
    eventually("bravo reports why its health and position commands fail", || {
        let report = status(&mut cluster, "bravo");
        let reasons = [&report["health"]["reason"], &report["freshness"]["reason"]];
        reasons.iter().all(|reason| reason.is_string()).then_some(())
    });

    // Change the cluster in several ways, so that the optional fields get values.
    let body = cluster.node("alpha").ask(&["show"]).printed();
    let file = cluster.place().join("next.yaml");
    fs::write(&file, body.replace("failback: never", "failback: 9m")).unwrap();
    run_and_validate(&mut validator, &mut cluster, &["apply", file.to_str().unwrap()]);
    // The second `apply` reports that nothing has changed.
    run_and_validate(&mut validator, &mut cluster, &["apply", file.to_str().unwrap()]);
    run_and_validate(&mut validator, &mut cluster, &["standby", "bravo", "--for", "1h"]);
    cluster.node("alpha").ask(&["invite", "--name", "delta"]).printed();
    eventually("charlie has the newest document", || {
        let alpha = status(&mut cluster, "alpha");
        let charlie = status(&mut cluster, "charlie");
        (alpha["committed"] == charlie["committed"]).then_some(())
    });

    run_and_validate(&mut validator, &mut cluster, &["transfer", "charlie"]);
    cluster.await_settled_on("charlie", &["alpha", "bravo"]);
    cluster.node("charlie").ask(&["step-down", "--for", "1h"]).printed();
    cluster.await_settled_on("alpha", &["bravo", "charlie"]);

    for name in ["alpha", "bravo", "charlie"] {
        validate_node(&mut validator, &mut cluster, name);
    }

    // The last situation is a cluster without a quorum.
    cluster.stop("charlie");
    cluster.crash("bravo");
    eventually("alpha has lost the quorum", || {
        (status(&mut cluster, "alpha")["quorum"]["ok"] == false).then_some(())
    });
    validate_node(&mut validator, &mut cluster, "alpha");

    // The report structs in these three files are printed only by a cluster that has checks or
    // jobs. This cluster has neither, so exempt those structs. Other tests validate them.
    let exempt_sources = concat!(
        include_str!("../../../../src/monitor/formats.rs"),
        include_str!("../../../../src/wire/monitoring.rs"),
        include_str!("../../../../src/wire/jobs.rs")
    );
    let is_exempt = |field: &&String| {
        let definition = field.split('.').next().unwrap();
        NOT_COVERED.iter().any(|(entry, _)| *entry == definition || entry == *field)
            || exempt_sources.contains(&format!("struct {definition}Report "))
    };

    let all = schema_fields();
    let unseen: Vec<_> =
        all.difference(&validator.seen).filter(|field| !is_exempt(field)).collect();
    assert!(unseen.is_empty(), "never seen with a value: {unseen:#?}");
    assert!(validator.seen.len() > 150, "{}", validator.seen.len());

    // Every entry of `NOT_COVERED` must exist in the schema.
    let definitions: BTreeSet<&str> =
        all.iter().map(|field| field.split('.').next().unwrap()).collect();
    for &(entry, _) in NOT_COVERED {
        assert!(all.contains(entry) || definitions.contains(entry), "the schema has no {entry}");
    }
}

#[test]
fn a_path_that_is_not_utf8_is_reported_with_replacement_characters() {
    use std::os::unix::ffi::OsStrExt;

    let state_dir = std::ffi::OsStr::from_bytes(b"/nonexistent/\xff");
    for args in [&["doctor", "--json"][..], &["config", "origin", "--json"]] {
        let line = [crate::support::command::QUORATE].iter().chain(args);
        let line = line.map(std::ffi::OsString::from);
        let option = ["--state-dir".into(), state_dir.to_owned()];
        let output = crate::support::command::run(&[], line.chain(option)).stdout;

        let mut validator = Validator::by(schema());
        validate_lines(&mut validator, args, &output);
        assert!(
            output.contains('\u{fffd}') && validator.wrong.is_empty(),
            "{:?} {output}",
            validator.wrong
        );
    }
}
