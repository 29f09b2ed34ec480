//! The commands of monitoring against real daemons. `Node::ask` compares all JSON with the schema.

use std::fs::{self, File};

use quorate_config::wire::control::CONTROL_FRAME_MAX;
use serde_json::{Value, json};

use super::completions::in_bash;
use crate::lab::support::stub_site::StubSite;
use crate::support::cluster::{Cluster, unused_address};
use crate::support::command::{Outcome, QUORATE, run};
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::eventually;

const QUICK: &str = "every=1s confirm=100ms";
/// No master is lost while the machine is busy.
const STEADY: &str = "{heartbeat: 500ms, dead_after: 4s, stop: 500ms}";

/// Runs a command line, in which `~` is a space within a word.
fn ask(node: &Node, line: &str) -> Outcome {
    let words: Vec<String> = line.split(' ').map(|word| word.replace('~', " ")).collect();
    node.ask(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

#[track_caller]
fn report(node: &Node, line: &str) -> Value {
    let outcome = ask(node, &format!("{line} --json"));
    serde_json::from_str(&outcome.stdout).unwrap_or_else(|_| panic!("{line}: {outcome:?}"))
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    let spaced = text.split_whitespace().collect::<Vec<_>>().join(" ");
    parts.iter().for_each(|part| assert!(spaced.contains(part), "no `{part}` in:\n{text}"));
}

/// Waits until `field` of a check has that value, and returns the check's state.
fn awaited(node: &Node, check: &str, field: &str, value: &Value) -> Value {
    eventually(&format!("{field} of {check} is {value}"), || {
        let state = report(node, &format!("checks {check}"))["states"][0].take();
        (state[field] == *value).then_some(state)
    })
}

/// The message of the doctor's finding with that code.
fn finding(node: &Node, code: &str) -> Option<String> {
    let doctor = report(node, "doctor");
    let found = doctor["findings"].as_array().unwrap().iter().find(|it| it["code"] == code)?;
    found["message"].as_str().map(str::to_owned)
}

fn file(node: &Node, text: &str) -> String {
    let path = node.home.join("wanted.yaml");
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

fn started(count: usize) -> Cluster {
    let mut cluster = Cluster::timed(count, STEADY);
    cluster.start();
    cluster.settles();
    cluster
}

#[test]
fn a_follower_takes_an_operator_from_no_checks_through_an_outage_to_the_loss_of_the_master() {
    let (mut cluster, site) = (started(3), StubSite::start());
    let (master, _) = cluster.settles();
    let node = cluster.nodes.iter().rfind(|node| node.name != master).unwrap();
    without_checks(node);
    probing_files(node, &site);
    adding(node, &site);
    test_messages(node, &site);
    an_outage(node, &site);
    silences_and_notes(node);
    beats(node);
    importing(node, &site);
    edits_between_commits_of_the_record(node);
    let name = node.name.clone();
    ["alpha", "bravo", "charlie"].iter().filter(|it| **it != name).for_each(|it| cluster.crash(it));
    without_a_master(cluster.node(&name));
}

#[test]
fn a_target_that_only_one_node_finds_gets_a_command_that_sets_on() {
    let cluster = started(2);
    let node = &cluster.nodes[0];
    // This path exists only for alpha's daemon.
    let link = node.home.join("own.pid");
    let own = format!("/proc/self/task/{}/stat", node.pid().as_raw_nonzero());
    std::os::unix::fs::symlink(own, &link).unwrap();
    let proposed = |line: &str| {
        let outcome = ask(node, line);
        assert_eq!(outcome.code, 0, "{outcome:?}");
        let mut lines = outcome.stderr.lines().map(str::trim);
        lines.find(|it| it.starts_with("quorate check set")).map(str::to_owned)
    };
    let command = Some(r"quorate check set 'Al'\''s app' on=alpha".to_owned());
    let path = file(node, &format!("checks: [{{name: Al's app, process: {{pidfile: {link:?}}}}}]"));
    assert_eq!(proposed(&format!("import {path} --apply --dry-run")), command);
    let add = format!("check add Al's~app process.pidfile={}", link.display());
    for more in [" on=each", " invert=true", ".missing", " --json"] {
        assert_eq!(proposed(&format!("{add}{more}")), None, "{more}");
    }
    assert_eq!(proposed(&add), command);
    assert_eq!(proposed("check set Al's~app on=alpha"), None);
    ask(node, "check Al's~app --now").printed();
}

fn without_checks(node: &Node) {
    assert_has(&ask(node, "checks").printed(), &["quorate check add"]);
    assert_has(&ask(node, "incidents").printed(), &["0 open incidents"]);
    assert_eq!(report(node, "report --month")["checks"], json!([]));
    assert_eq!(report(node, "status")["monitoring"], Value::Null);
    for line in ["checks shop", "beat shop", "ack shop", "checks shop --rehearse up"] {
        ask(node, line).refused(1, &["`shop`", "check"]);
    }
    ask(node, "notify test ops").refused(1, &["quorate contact add"]);
    ask(node, "check shop --now").refused(66, &["no such file", "no check `shop`"]);
}

fn probing_files(node: &Node, site: &StubSite) {
    let before = ask(node, "show").printed();
    let probed = |text: &str| ask(node, &format!("check {} --now", file(node, text)));
    let list =
        format!("- {{name: web, http: 'http://{}'}}\n- {{name: job, beat: 1h}}\n", site.address);
    for text in [list.clone(), format!("{before}checks:\n{list}")] {
        let seen = ["web sees", "alpha up", "bravo up", "charlie up", "job expects beats"];
        assert_has(&probed(&text).printed(), &seen);
    }
    let closed = probed(&format!("checks: [{{name: db, tcp: '{}'}}]", unused_address()));
    assert_eq!(
        (closed.code, closed.stdout.matches("refused").count() >= 3),
        (1, true),
        "{closed:?}"
    );
    probed(&format!("{list}- {{name: x, htp: y}}")).refused(65, &["wanted.yaml:3:", "`http`"]);
    assert_eq!(ask(node, "show").printed(), before);
}

fn adding(node: &Node, site: &StubSite) {
    let url = format!("http://{}", site.address);
    let shop = format!("check add shop http={url}/health expect.body=ok public=true {QUICK}");
    assert_has(&ask(node, &format!("{shop} --dry-run")).stderr, &["no contact", "about shop"]);
    let hook = format!("contact add hook webhook.url={url}/hook webhook.token=s3cr3t --default");
    let shown = ask(node, &format!("{hook} --dry-run")).printed();
    assert!(shown.contains("name: hook") && !shown.contains("s3cr3t"), "{shown}");
    for line in [&shop, &hook] {
        assert_eq!(report(node, line)["outcome"], "committed");
        assert_eq!(report(node, line)["outcome"], "unchanged");
    }
    ask(node, "check add job beat=1h notify=hok")
        .refused(65, &["nothing was changed", "hok", "hook"]);
    ask(node, "contact add x email=a@a.test --dry-run").refused(65, &["`email` has no `server`"]);
    ask(node, "check add nightly~backup beat=1h notify=hook").printed();
    ask(node, "contact remove hook").refused(65, &["hook", "nightly backup"]);
    awaited(node, "shop", "up_at", &json!(["alpha", "bravo", "charlie"]));
    awaited(node, "shop", "uptime_24h_ppm", &json!(1_000_000));
    assert_has(&ask(node, "checks").printed(), &["1 unknown, 1 up;", "3/3 up", "no beat yet"]);
    assert_eq!(report(node, "check shop --now")["probes"][2]["outcome"], "up");
    let masked = file(node, &ask(node, "show").printed());
    assert_has(&ask(node, &format!("check {masked} --now")).printed(), &["charlie up"]);
    ask(node, "silence shpo --end").refused(1, &["did you mean `shop`?"]);
    let socket = node.socket().display().to_string();
    for (line, word) in [("beat nightly\\ b", "nightly\\ backup"), ("notify test ", "hook")] {
        assert_eq!(in_bash(&format!("quorate --socket {socket} {line}")), [word.to_owned()].into());
    }
    let watch = "\"$0\" --socket \"$1\" checks --watch --json | head -n 2";
    let watched = run(&[], ["sh", "-c", watch, QUORATE, &socket]).printed();
    assert_eq!(watched.matches(r#""name":"shop""#).count(), 2, "{watched}");
}

fn test_messages(node: &Node, site: &StubSite) {
    assert_eq!(report(node, "notify test hook")["outcome"], "done");
    assert_eq!(site.received(&["POST /hook", "s3cr3t", "test"]), 1);
    ask(node, &format!("contact add bad webhook=http://{}/refuse --default", site.address))
        .printed();
    ask(node, "checks shop --rehearse down")
        .refused(1, &["to bad failed", "403", "delivered to hook"]);
    ask(node, "contact remove bad").printed();
    assert_eq!(report(node, "checks shop --rehearse up")["contact"], "hook");
    for state in [r#""state":"down""#, r#""state":"up""#] {
        assert_eq!(site.received(&["rehearsal", state]), 1);
    }
    assert_eq!(report(node, "incidents")["incidents"], json!([]));
}

fn an_outage(node: &Node, site: &StubSite) {
    ask(node, "ack shop").refused(1, &["no open incident"]);
    site.fail();
    awaited(node, "shop", "down_at", &json!(["alpha", "bravo", "charlie"]));
    eventually("the delivery is shown", || {
        ask(node, "incidents").printed().contains("hook: \"down\" delivered").then_some(())
    });
    assert_has(&ask(node, "status").printed(), &["checks 1 down, 1 unknown; down: shop"]);
    ask(node, "ack shop").printed();
    let shown = ask(node, "checks shop").printed();
    let by = format!("@{};", node.name);
    assert_has(&shown, &["3/3 down", "503", "GET ", "database is not", "acknowledged by", &by]);
    assert!(!shown.contains('\x1b'), "{shown:?}");
    eventually("the outage counts", || {
        let shop = report(node, "report")["checks"][0].take();
        (shop["down_ms"] != 0 && shop["incidents"] == 1).then_some(())
    });
    assert_eq!(report(node, "report --month 2020-02")["checks"][0]["uptime_ppm"], Value::Null);
    site.recover();
    awaited(node, "shop", "state", &json!("up"));
    assert_has(&ask(node, "checks shop").printed(), &["last failure", "503", "shop ended"]);
}

fn silences_and_notes(node: &Node) {
    let silenced = || ask(node, "checks").printed().matches("silenced until").count();
    for (words, count) in [("shop --for 1h", 1), ("shop --end", 0), ("--all --for 1h", 2)] {
        ask(node, &format!("silence {words}")).printed();
        eventually(words, || (silenced() == count).then_some(()));
    }
    assert_has(&ask(node, "silence shop --end").stderr, &["stays silenced"]);
    assert_has(&ask(node, "note We~are~back. --check shop").stderr, &["on the public page"]);
    let number =
        eventually("it is listed", || report(node, "incidents")["notes"][0]["number"].as_u64());
    assert_has(&ask(node, "incidents").printed(), &["all checks", "shop We are back."]);
    assert_has(&ask(node, &format!("note --remove {number}")).stderr, &["is removed"]);
    ask(node, "silence --all --end").printed();
    eventually("all silences end", || (silenced() == 0).then_some(()));
    assert_eq!(report(node, "incidents")["notes"], json!([]));
}

fn beats(node: &Node) {
    ask(node, "beat shop").refused(1, &["is probed"]);
    let good = ask(node, "beat nightly~backup --exit-code 0");
    assert_eq!((good.code, good.stdout + &good.stderr), (0, String::new()));
    awaited(node, "nightly~backup", "state", &json!("up"));
    ask(node, "beat nightly~backup --exit-code 3").printed();
    let failed = awaited(node, "nightly~backup", "state", &json!("down"));
    assert_has(failed["reason"].as_str().unwrap(), &["exited with 3"]);
}

fn importing(node: &Node, site: &StubSite) {
    let revision = || report(node, "show")["revision"].as_u64().unwrap();
    let (before, address, closed) = (revision(), &site.address, unused_address());
    let text = format!(
        "checks:\n  # ours\n  - {{name: web, url: 'http://{address}'}}\n  \
         - {{name: db, tcp: '{closed}', notify: []}}\n"
    );
    let path = file(node, &text);
    for (command, code) in [("apply", 65), ("config check", 78)] {
        ask(node, &format!("{command} {path}")).refused(code, &["quorate import FILE --apply"]);
    }
    let import = |flags: &str| ask(node, format!("import {path} --apply {flags}").trim_end());
    let unasked = import("");
    assert_eq!((unasked.code, revision()), (107, before), "{unasked:?}");
    assert_has(&unasked.stdout, &["+ # ours", "down db, at alpha, bravo, charlie:"]);
    assert_has(&unasked.stderr, &["1 of 2 are not up", "adds 2 checks and 0 contacts", "--force"]);
    for _ in 0..2 {
        import("--force --no-probe").printed();
        assert_eq!(
            eventually("it is known", || Some(revision()).filter(|it| *it > before)),
            before + 1
        );
    }
    file(node, &text.replace("notify: []", "every: 1h"));
    import("--force").refused(1, &["check `db`, in every, notify"]);
    assert_eq!(revision(), before + 1);
    for check in ["web", "db"] {
        ask(node, &format!("check remove {check}")).printed();
    }
}

fn edits_between_commits_of_the_record(node: &Node) {
    let script = "while \"$0\" --socket \"$1\" silence shop --for 1h; do :; done";
    let (socket, log) = (node.socket().display().to_string(), node.home.join("silences"));
    let words = ["sh", "-c", script, QUORATE, &socket];
    let _commits = crate::support::command::Running::start(&[], words, File::create(&log).unwrap());
    let commits = || whole_lines(&log).unwrap().matches("no alerts").count();
    let before = eventually("the record changes", || Some(commits()).filter(|count| *count > 0));
    let apply = format!("apply {}", file(node, &(ask(node, "show").printed() + "# applied\n")));
    let own = |line: &str| line.replace("NODE", &node.name);
    let lines = "check add x beat=1h,check remove x,standby NODE,online NODE,maintenance on,\
                 maintenance off,node set NODE priority=7,invite,transfer NODE";
    for line in [apply].into_iter().chain(lines.split(',').map(own)) {
        ask(node, &line).printed();
    }
    assert!(commits() > before);
}

fn without_a_master(node: &Node) {
    let shop = awaited(node, "shop", "last_state", &json!("up"));
    assert_eq!((&shop["state"], &shop["since"]), (&json!("unknown"), &Value::Null));
    assert_has(
        &ask(node, "checks").printed(),
        &["has no master", "shop unknown", "last recorded as up"],
    );
    assert_has(&ask(node, "incidents").printed(), &["has no master", "nightly backup unknown"]);
    assert_has(
        &ask(node, "status").printed(),
        &["2 unknown; without a master no check is evaluated"],
    );
    assert!(finding(node, "no-alerts").is_some());
    eventually("the quorum is lost", || (ask(node, "has-quorum").code == 1).then_some(()));
    let same = node.home.join("same.yaml");
    std::fs::write(&same, ask(node, "show").printed()).unwrap();
    let apply = format!("apply {}", same.display());
    for line in ["check resume shop", "check remove gone", "maintenance off", &apply] {
        ask(node, &format!("{line} --wait 300ms")).refused(75, &["out of date"]);
    }
    let import = format!("import {} --apply --wait 300ms", file(node, "- {name: a, beat: 1h}"));
    ask(node, &import).refused(75, &["no master"]);
}

#[test]
fn the_doctor_and_config_check_name_what_keeps_a_node_from_probing_and_alerting() {
    let (cluster, site) = (started(1), StubSite::start());
    let (node, address) = (&cluster.nodes[0], &site.address);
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
    // As if a node with a later tzdata had entered it: the document names the zone already.
    let naming = ask(node, "show").printed() + "# Europe/Nowhere\n";
    ask(node, &format!("apply {}", file(node, &naming))).printed();
    let text = format!("{naming}{}", &text[text.find("checks:\n").unwrap()..]);
    ask(node, &format!("apply {}", file(node, &text))).printed();
    ask(node, "beat job --fail full").printed();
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
    fs::create_dir_all(secret.parent().unwrap()).unwrap();
    let as_powershell_does = "\u{feff}s3cr3t\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    fs::write(&secret, Vec::from_iter(as_powershell_does)).unwrap();
    ask(node, "notify test hook").printed();
    assert_ne!(site.received(&["Bearer s3cr3t\r\n"]), 0);
    assert_eq!(finding(node, "secret-missing"), None);
    eventually("the contact works", || finding(node, "contact-broken").is_none().then_some(()));
}

#[test]
fn the_doctor_names_another_voter_that_lacks_a_secret_file() {
    let cluster = started(2);
    let alpha = &cluster.nodes[0];
    // The file is outside bravo's directory for secrets.
    let secret = alpha.home.join("secrets/url");
    fs::create_dir_all(secret.parent().unwrap()).unwrap();
    fs::write(&secret, "http://localhost:1/hook\n").unwrap();
    let contact = format!("contacts: [{{name: team, slack: {{file: {secret:?}}}}}]\n");
    let text = ask(alpha, "show").printed() + &contact;
    ask(alpha, &format!("apply {}", file(alpha, &text))).printed();
    let found = eventually("a finding", || finding(alpha, "secret-missing"));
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
fn a_report_on_a_thousand_checks_may_exceed_a_frame() {
    // On a busy machine an unoptimized build takes seconds to parse this document.
    let mut cluster = Cluster::timed(2, "{heartbeat: 500ms, dead_after: 20s, stop: 500ms}");
    cluster.start();
    cluster.settles();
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
    assert_eq!(printed.matches(r#""state":"paused""#).count(), 2000);
}

#[test]
fn a_check_is_probed_when_it_is_saved_and_keeps_its_other_keys_when_one_changes() {
    let (cluster, site) = (started(1), StubSite::start());
    let node = &cluster.nodes[0];
    let added =
        ask(node, &format!("check add Shop http=http://{} group=Web {QUICK}", site.address));
    assert_has(&added.printed(), &["alpha up", "status 200"]);
    let wrong = ask(node, "check set Shop expect.status=204").printed();
    assert_has(&wrong, &["alpha down", "expected 204"]);
    assert!(!ask(node, "check set Shop expect= --no-probe").printed().contains("alpha up"));
    awaited(node, "Shop", "state", &json!("up"));

    ask(node, "check pause Shop").printed();
    awaited(node, "Shop", "state", &json!("paused"));
    ask(node, "check resume Shop").printed();
    ask(node, &format!("check set Shop name=Store tcp={}", node.address)).printed();
    let state = awaited(node, "Store", "state", &json!("up"));
    assert_eq!((&state["kind"], &state["group"]), (&json!("tcp"), &json!("Web")));
    assert_has(&ask(node, "show").printed(), &["was: Shop"]);
    for line in ["checks store", "check store --now", "silence --group WEB --for 1h"] {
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
    ask(node, &format!("contact add phone ntfy=http://{}/canary", unused_address())).printed();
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
fn a_recurring_silence_is_added_once_and_ended_by_the_same_words() {
    let cluster = started(1);
    let node = &cluster.nodes[0];
    ask(node, "check add job beat=1h group=Night").printed();
    let before = ask(node, "show").printed();
    let lines =
        ["silence job --weekly Sun~02:00-04:00", "silence --group Night --daily 00:00-24:00"];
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
    eventually("the check is known", || (ask(node, "checks list").code == 0).then_some(()));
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
fn the_name_of_a_node_is_accepted_in_another_case_except_for_its_removal() {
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
    eventually("charlie has changed", || {
        let charlie = report(node, "node charlie")["nodes"][0].take();
        (charlie["priority"] == 7 && charlie["standby"] == true).then_some(())
    });
}
