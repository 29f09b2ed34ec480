//! Tests the monitoring commands against real daemons. `Node::ask` validates all JSON output
//! against the schema.
//!
//! The first test is one long scenario, whose phases are in `phases`. Each of the other tests
//! covers one command or feature on a cluster of its own.

mod phases;

use std::ffi::OsString;
use std::fs;

use quorate_wire::control::CONTROL_FRAME_MAX;
use serde_json::{Value, json};

use self::phases::{
    adding, an_outage, beats, edits_between_commits_of_the_record, importing, probing_files,
    silences_and_notes, test_messages, without_a_master, without_checks,
};
use crate::lab::support::stub_site::StubSite;
use crate::lab::support::terminal::ANSWER;
use crate::lab::support::weights;
use crate::support::cluster::{Cluster, unused_address};
use crate::support::command::{Outcome, QUORATE, run};
use crate::support::http;
use crate::support::load::await_room;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Settings that make a check change its state within about a second.
const QUICK: &str = "every=1s confirm=100ms";

/// Runs a quorate command on `node`. `line` is split at spaces, and `~` stands for a space within
/// an argument.
fn ask(node: &Node, line: &str) -> Outcome {
    let words: Vec<String> = line.split(' ').map(|word| word.replace('~', " ")).collect();
    node.ask(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Runs the command with `--json`, and returns the parsed output.
#[track_caller]
fn report(node: &Node, line: &str) -> Value {
    let outcome = ask(node, &format!("{line} --json"));
    serde_json::from_str(&outcome.stdout).unwrap_or_else(|_| panic!("{line}: {outcome:?}"))
}

/// Asserts that `text` contains all of `parts`. Each run of whitespace in `text` counts as one
/// space.
#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    let spaced = text.split_whitespace().collect::<Vec<_>>().join(" ");
    parts.iter().for_each(|part| assert!(spaced.contains(part), "no `{part}` in:\n{text}"));
}

/// Waits until `field` in the state of `check` equals `value`, and returns the whole state.
fn awaited(node: &Node, check: &str, field: &str, value: &Value) -> Value {
    eventually(&format!("{field} of {check} is {value}"), || {
        let state = report(node, &format!("checks {check}"))["states"][0].take();
        (state[field] == *value).then_some(state)
    })
}

/// Runs `quorate doctor`, and returns the message of the finding with the given code, if any.
fn finding(node: &Node, code: &str) -> Option<String> {
    let doctor = report(node, "doctor");
    let found = doctor["findings"].as_array().unwrap().iter().find(|it| it["code"] == code)?;
    found["message"].as_str().map(str::to_owned)
}

/// Writes `text` to `wanted.yaml` in the node's directory, and returns the path.
fn file(node: &Node, text: &str) -> String {
    let path = node.home.join("wanted.yaml");
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// Starts a cluster of `count` nodes, and waits until it has a master.
fn started(count: usize) -> Cluster {
    let mut cluster = http::founded(count);
    cluster.start();
    cluster.await_settled();
    cluster
}

#[test]
fn monitoring_commands_work_on_a_follower_from_set_up_to_the_loss_of_the_master() {
    let mut cluster = started(3);
    let site = StubSite::start();
    let (master, _) = cluster.await_settled();
    let node = cluster.nodes.iter().rfind(|node| node.name != master).unwrap();

    // Each phase builds on the state that the previous phases have left.
    without_checks(node);
    probing_files(node, &site);
    adding(node, &site);
    test_messages(node, &site);
    an_outage(node, &site);
    silences_and_notes(node);
    beats(node);
    importing(node, &site);
    edits_between_commits_of_the_record(node);

    // Crash the other two nodes, so that the follower is left without a master.
    let name = node.name.clone();
    for other in ["alpha", "bravo", "charlie"] {
        if other != name {
            cluster.crash(other);
        }
    }
    without_a_master(cluster.node(&name));
}

#[test]
fn a_target_that_exists_on_one_node_gets_a_suggestion_to_probe_only_there() {
    let cluster = started(2);
    let node = &cluster.nodes[0];

    // Make a pid file that only alpha's daemon can read. It is a symbolic link to
    // `/proc/self/task/PID/stat`, where PID is that daemon's id. For any other process,
    // `/proc/self` has no task with this id.
    let link = node.home.join("own.pid");
    let target = format!("/proc/self/task/{}/stat", node.pid().as_raw_nonzero());
    std::os::unix::fs::symlink(target, &link).unwrap();

    // Runs a command, and returns the `check set` command that it suggests, if any.
    let suggestion_of = |line: &str| {
        let outcome = ask(node, line);
        assert_eq!(outcome.code, 0, "{outcome:?}");
        let mut lines = outcome.stderr.lines().map(str::trim);
        lines.find(|it| it.starts_with("quorate check set")).map(str::to_owned)
    };
    let command = Some(r"quorate check set 'Al'\''s app' on=alpha".to_owned());

    let path = file(node, &format!("checks: [{{name: Al's app, process: {{pidfile: {link:?}}}}}]"));
    assert_eq!(suggestion_of(&format!("import {path} --apply --dry-run")), command);

    // Only alpha can read the pid file, so `check add` normally suggests running the check there
    // (`on=alpha`). Appending any of these texts to the command must suppress that suggestion.
    // `.missing` extends the file name, so that no node has the file.
    let add = format!("check add Al's~app process.pidfile={}", link.display());
    for more in [" on=each", " invert=true", ".missing", " --json"] {
        assert_eq!(suggestion_of(&format!("{add}{more}")), None, "{more}");
    }

    assert_eq!(suggestion_of(&add), command);
    assert_eq!(suggestion_of("check set Al's~app on=alpha"), None);
    ask(node, "check test Al's~app").printed();
}

#[test]
fn doctor_and_config_check_report_why_a_node_cannot_probe_or_alert() {
    let cluster = started(1);
    let site = StubSite::start();
    let node = &cluster.nodes[0];
    let address = &site.address;
    let secret = node.home.join("secrets/token");
    let text = format!(
        "{}checks:\n- {{name: job, beat: 1h, notify: [hook]}}\n\
         - {{name: disk, command: [/bin/true], every: 1s, confirm: 100ms}}\n\
         contacts:\n- {{name: hook, webhook: {{url: 'http://{address}', \
         token: {{file: {secret:?}}}}}}}\n\
         silences: [{{daily: '02:00-03:00 Europe/Nowhere', checks: [disk]}}]\n",
        ask(node, "show").printed()
    );

    for command in ["apply", "config check"] {
        let refused = ask(node, &format!("{command} {}", file(node, &text)));
        assert_has(&refused.stderr, &["wanted.yaml:", "zone `Europe/Nowhere`"]);
    }

    // Get the unknown time zone past the validation, by first committing its name in a YAML
    // comment. `apply` tolerates any zone name that already occurs in the committed cluster.yaml,
    // because a node with newer tzdata may have added it.
    let naming = ask(node, "show").printed() + "# Europe/Nowhere\n";
    ask(node, &format!("apply {}", file(node, &naming))).printed();
    let text = format!("{naming}{}", &text[text.find("checks:\n").unwrap()..]);
    ask(node, &format!("apply {}", file(node, &text))).printed();
    ask(node, "beat job --fail full").printed();

    // The findings that `doctor` must report, as pairs of a code and a part of the message. Those
    // in `local` must also be reported by `config check`.
    let local = [
        ("no-contact", "about disk"),
        ("secret-missing", "contact hook"),
        ("zone-missing", "Europe/Nowhere"),
    ];
    let others = [("cannot-probe", "probe disk"), ("contact-broken", "secrets/token")];
    for (code, words) in local.iter().chain(&others) {
        assert_has(&eventually(code, || finding(node, code)), &[words]);
    }

    let notes = eventually("the document is exported", || {
        Some(ask(node, "config check").printed()).filter(|it| it.contains("2 checks, 1 contact"))
    });
    assert_has(&notes, &local.map(|(_, words)| words));

    // Create the missing secret the way PowerShell writes files: UTF-16 with a BOM and CRLF.
    fs::create_dir_all(secret.parent().unwrap()).unwrap();
    let as_powershell_does = "\u{feff}s3cr3t\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    fs::write(&secret, Vec::from_iter(as_powershell_does)).unwrap();
    ask(node, "contact test hook").printed();
    assert_ne!(site.received(&["Bearer s3cr3t\r\n"]), 0);
    assert_eq!(finding(node, "secret-missing"), None);
    eventually("the contact works", || finding(node, "contact-broken").is_none().then_some(()));
}

#[test]
fn the_doctor_names_another_voter_that_lacks_a_secret_file() {
    let cluster = started(2);
    let alpha = &cluster.nodes[0];

    // The file is in alpha's secrets directory, so bravo cannot use it.
    let secret = alpha.home.join("secrets/url");
    fs::create_dir_all(secret.parent().unwrap()).unwrap();
    fs::write(&secret, "http://localhost:1/hook\n").unwrap();

    let contact = format!("contacts: [{{name: team, slack: {{file: {secret:?}}}}}]\n");
    let text = ask(alpha, "show").printed() + &contact;
    ask(alpha, &format!("apply {}", file(alpha, &text))).printed();

    let found =
        eventually("the doctor reports the missing secret", || finding(alpha, "secret-missing"));
    assert_has(&found, &["contact team", "on bravo"]);
}

/// M16
#[test]
fn apply_warns_of_a_rename_that_it_does_not_recognize() {
    let cluster = started(1);
    let node = &cluster.nodes[0];
    let base = ask(node, "show").printed();
    let with = |check: &str| file(node, &format!("{base}checks: [{{{check}}}]\n"));
    ask(node, &format!("apply {}", with("name: job, beat: 1h"))).printed();

    // Each case replaces the check `job` by one called `backup`. `apply` recognizes this as a
    // rename if the other settings stay the same, or if `was` gives the old name. Otherwise it must
    // warn.
    for (check, warns) in [
        ("name: backup, beat: 2h", true),
        ("name: backup, beat: 1h", false),
        ("name: backup, beat: 2h, was: job", false),
    ] {
        let outcome = ask(node, &format!("apply --dry-run {}", with(check)));
        assert!(outcome.stdout.contains("backup"), "{outcome:?}");
        assert_eq!(outcome.stderr.contains("add `was: job`"), warns, "{outcome:?}");
    }
}

#[test]
fn a_report_on_a_thousand_checks_may_exceed_the_maximum_frame_size() {
    // An unoptimized build takes seconds to parse a cluster.yaml with 1000 checks.
    await_room(weights::BUSY);
    let cluster = started(2);
    let node = &cluster.nodes[0];

    let check = |number| {
        let name = "監".repeat(32);
        format!(
            "- name: {name}{number}\n  group: {name}\n  tcp: localhost:1\n  \
             on: each\n  paused: true\n"
        )
    };
    let text =
        ask(node, "show").printed() + "checks:\n" + &(0..1000).map(check).collect::<String>();
    ask(node, &format!("apply {}", file(node, &text))).printed();

    let printed = ask(node, "checks --json").printed();
    assert!(printed.len() > CONTROL_FRAME_MAX, "{}", printed.len());
    // Each of the 1000 checks has one state for each of the two nodes.
    assert_eq!(printed.matches(r#""state":"paused""#).count(), 2000);
}

#[test]
fn a_check_is_probed_when_it_is_saved_and_keeps_its_other_keys_when_one_changes() {
    let cluster = started(1);
    let site = StubSite::start();
    let node = &cluster.nodes[0];

    let added =
        ask(node, &format!("check add Shop http=http://{} group=Web {QUICK}", site.address));
    assert_has(&added.printed(), &["alpha up", "status 200"]);
    let failing = ask(node, "check set Shop expect.status=204").printed();
    assert_has(&failing, &["alpha down", "expected 204"]);
    assert!(!ask(node, "check set Shop expect= --no-probe").printed().contains("alpha up"));
    awaited(node, "Shop", "state", &json!("up"));

    ask(node, "check pause Shop").printed();
    awaited(node, "Shop", "state", &json!("paused"));
    ask(node, "check resume Shop").printed();

    ask(node, &format!("check set Shop name=Store tcp={}", node.address)).printed();
    let state = awaited(node, "Store", "state", &json!("up"));
    assert_eq!((&state["kind"], &state["group"]), (&json!("tcp"), &json!("Web")));
    assert_has(&ask(node, "show").printed(), &["was: Shop"]);

    // Names of checks and groups are matched regardless of case.
    for line in ["checks store", "check test store", "silence --group WEB --for 1h"] {
        ask(node, line).printed();
    }

    ask(node, "ack store").refused(1, &["`Store`", "no open incident"]);
    ask(node, "check add store beat=1h").refused(65, &["`Store` and `store`", "case"]);
    ask(node, "check pause stor").refused(1, &["did you mean `Store`?"]);
    ask(node, "step-down").refused(1, &["no other node"]);
    ask(node, "check set Store every=soon").refused(65, &["nothing was changed"]);
    ask(node, "check set Store evry=").refused(2, &["evry", "not a key"]);
}

#[test]
fn contacts_are_listed_without_their_secrets_and_changed_key_by_key() {
    let cluster = started(1);
    let node = &cluster.nodes[0];

    ask(node, "contact list").refused(0, &["no contacts"]);

    let address = unused_address();
    ask(node, &format!("contact add phone ntfy=http://{address}/canary --no-default")).printed();
    ask(node, "check add job beat=1h").printed();
    assert_eq!(report(node, "contact list")["checks"], json!([]));

    ask(node, "contact set phone ntfy.priority=5 paused=true --default").printed();
    assert_has(&ask(node, "show").printed(), &["ntfy: {url: ", "priority: 5"]);
    let listed = ask(node, "contact list").printed();
    assert_has(&listed, &["phone ntfy 1 check paused; default"]);
    assert!(!listed.contains("canary"), "{listed}");

    ask(node, "contact set phone --no-default").printed();
    assert_eq!(report(node, "contact list")["default"], json!(false));
}

#[test]
fn a_recurring_silence_is_added_once_and_removed_by_the_same_command_with_end() {
    let cluster = started(1);
    let node = &cluster.nodes[0];
    ask(node, "check add job beat=1h group=Night").printed();
    let before = ask(node, "show").printed();

    let lines =
        ["silence job --weekly Sun~02:00-04:00", "silence --group Night --daily 00:00-24:00"];
    // The third command is another spelling of the first, and must not add a second entry.
    for line in [lines[0], lines[1], "silence JOB --weekly Sundays~2am-4am"] {
        ask(node, line).printed();
    }
    assert_eq!(ask(node, "show").printed().matches("Sun 02:00-04:00").count(), 1);
    awaited(node, "job", "planned", &json!(true));

    for line in lines {
        ask(node, &format!("{line} --end")).printed();
    }
    assert_eq!(ask(node, "show").printed(), before);
    ask(node, &format!("{} --end", lines[0])).refused(0, &["no such entry"]);

    ask(node, "silence job --from 2027-03-01T22:00:00Z").refused(2, &["--until or --for"]);
    ask(node, "silence job --from 2020-03-01~22:00~UTC --for 2h")
        .refused(65, &["2020-03-02T00:00:00Z", "past"]);
    ask(node, "silence job --until 2020-03-01~22:00").refused(2, &["past"]);
    if quorate_system::time_zone::is_unknown("Europe/Berln") {
        ask(node, "silence job --daily 02:00-03:00~Europe/Berln")
            .refused(65, &["nothing was changed", "zone `Europe/Berln`"]);
    }

    // The shell completion offers the names of groups and of states. The loop inserts `--socket`
    // after the first word of each line, so that the completion asks this node.
    for (line, offered) in
        [("silence --group N", "Night\t"), ("checks job --rehearse w", "warning\t")]
    {
        let line = line.replacen(' ', &format!(" --socket {} ", node.socket().display()), 1);
        let words = [QUORATE, "complete"].into_iter().chain(line.split(' '));
        let printed = run(&[], words).printed();
        assert!(printed.starts_with(offered), "{line}: {printed}");
    }

    ask(node, "silence job --daily 25:00-26:00").refused(65, &["nothing was changed"]);
    ask(node, "silence job --daily 02:00-03:00 --for 1h").refused(2, &["either --for or"]);
}

#[test]
fn show_prints_one_entry_without_its_secrets() {
    let cluster = started(1);
    let node = &cluster.nodes[0];
    for line in [
        "check add list beat=1h token=hunter2hunter2hunter2 group=Acme",
        "contact add phone ntfy=http://127.0.0.1:1/hunter2 paused=true",
        "contact add other ntfy=http://127.0.0.1:1/other paused=true",
        "page add acme group=Acme",
        "operator add laptop",
    ] {
        ask(node, line).printed();
    }
    eventually("the node has the new check", || (ask(node, "checks list").code == 0).then_some(()));

    for (noun, name, setting) in [
        ("check", "List", "token: REDACTED-"),
        ("contact", "Phone", "/REDACTED-"),
        ("page", "Acme", "name: acme"),
        ("operator", "Laptop", "name: laptop"),
        ("node", "Alpha", "id: alpha"),
    ] {
        let text = ask(node, &format!("{noun} show {name}")).printed();
        assert!(text.contains(setting) && !text.contains("hunter2"), "{text}");
        assert_eq!(report(node, &format!("{noun} show {name}"))["schema"], 1);
        assert_eq!(ask(node, &format!("{noun} show nothing")).code, 1);
    }

    assert_eq!(report(node, "pages")["checks"], json!(["list"]));
    for line in ["check rm list", "checks list", "jobs list"] {
        assert_eq!(ask(node, line).code, 0, "{line}");
    }
}

#[test]
fn commands_accept_the_name_of_a_node_in_a_different_case() {
    let cluster = started(3);
    let node = &cluster.nodes[0];
    eventually("bravo takes over", || (ask(node, "transfer Bravo").code == 0).then_some(()));

    for line in [
        "wait --for master=BRAVO",
        "node set Charlie priority=7",
        "standby Charlie",
        "node rm Charlie",
    ] {
        ask(node, line).printed();
    }

    eventually("charlie has the new priority and is on standby", || {
        let charlie = report(node, "node charlie")["nodes"][0].take();
        (charlie["priority"] == 7 && charlie["standby"] == true).then_some(())
    });
}

#[test]
fn in_a_terminal_a_command_asks_before_it_deletes_a_maintenance_window() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let node = &cluster.nodes[0];
    for line in ["check add a beat=1h group=G", "silence --group G --daily 02:00-03:00~UTC"] {
        ask(node, line).printed();
    }
    let answer = |line: &str, reply: &str| {
        let terminal = ["python3", "-c", ANSWER, &format!("echo {reply}")].map(OsString::from);
        run(&[], terminal.into_iter().chain(node.line(&line.split(' ').collect::<Vec<_>>())))
    };
    let has_window = || ask(node, "show").printed().contains("silences");

    for line in ["check remove a", "check set a group=", "apply --revision 2"] {
        answer(line, "n").refused(1, &["02:00-03:00 UTC", "declined"]);
        assert!(has_window(), "{line}");
    }
    assert!(!answer("check set a grace=1m", "n").stderr.contains("[y/N]"));

    answer("check set a group=", "y").printed();
    assert!(!has_window());
}
