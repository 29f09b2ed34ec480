//! The phases of the long monitoring scenario in the parent module, in the order in which they run.
//!
//! All phases run their commands on the same follower, and the order matters:
//!
//! - `without_checks` and `probing_files` come first, while cluster.yaml has no checks.
//! - `adding` creates the checks `shop` and `nightly backup` and the contact `hook`. Later phases
//!   count checks, so a phase that adds another check must remove it again.
//! - `test_messages` precedes `an_outage`, because it asserts that there has been no incident.
//! - `an_outage` precedes `beats`, because it expects `nightly backup` to have no state yet.
//! - `without_a_master` comes last, after the test has crashed the other two nodes.

use std::fs::File;

use serde_json::{Value, json};

use super::{QUICK, ask, assert_has, awaited, file, finding, report};
use crate::lab::cli::completions::in_bash;
use crate::lab::support::stub_site::StubSite;
use crate::support::cluster::unused_address;
use crate::support::command::{QUORATE, run};
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Verifies the output and the errors of the commands while no check exists yet.
pub(super) fn without_checks(node: &Node) {
    assert_has(&ask(node, "checks").printed(), &["quorate check add"]);
    assert_has(&ask(node, "incidents").printed(), &["0 open incidents"]);
    assert_eq!(report(node, "report --month")["checks"], json!([]));
    assert_eq!(report(node, "status")["monitoring"], Value::Null);
    for line in ["checks shop", "beat shop", "ack shop", "checks shop --rehearse up"] {
        ask(node, line).refused(1, &["`shop`", "check"]);
    }
    ask(node, "contact test ops").refused(1, &["quorate contact add"]);
    ask(node, "check test shop").refused(66, &["no such file", "no check `shop`"]);
}

/// Verifies that `check test FILE` probes the checks in a file without saving them.
pub(super) fn probing_files(node: &Node, site: &StubSite) {
    let before = ask(node, "show").printed();
    let probed = |text: &str| ask(node, &format!("check test {}", file(node, text)));
    let list =
        format!("- {{name: web, http: 'http://{}'}}\n- {{name: job, beat: 1h}}\n", site.address);

    // The file may be a bare list of checks, or a whole cluster.yaml.
    for text in [list.clone(), format!("{before}checks:\n{list}")] {
        let expected = ["web sees", "alpha up", "bravo up", "charlie up", "job expects beats"];
        assert_has(&probed(&text).printed(), &expected);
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

/// Adds the checks `shop` and `nightly backup` and the contact `hook`, which the later phases use.
pub(super) fn adding(node: &Node, site: &StubSite) {
    let url = format!("http://{}", site.address);
    let shop = format!("check add shop http={url}/health expect.body=ok public=true {QUICK}");
    assert_has(&ask(node, &format!("{shop} --dry-run")).stderr, &["no contact", "about shop"]);

    let hook = format!("contact add hook webhook.url={url}/hook webhook.token=s3cr3t --default");
    let shown = ask(node, &format!("{hook} --dry-run")).printed();
    assert!(shown.contains("name: hook") && !shown.contains("s3cr3t"), "{shown}");

    // Adding the same entry again changes nothing.
    for line in [&shop, &hook] {
        assert_eq!(report(node, line)["outcome"], "committed");
        assert_eq!(report(node, line)["outcome"], "unchanged");
    }

    // Invalid edits are rejected: a misspelled contact, an incomplete contact, and the removal of a
    // contact that is in use.
    ask(node, "check add job beat=1h notify=hok")
        .refused(65, &["nothing was changed", "hok", "hook"]);
    ask(node, "contact add x email=a@a.test --dry-run").refused(65, &["`email` has no `server`"]);
    ask(node, "check add nightly~backup beat=1h notify=hook").printed();
    ask(node, "contact remove hook").refused(65, &["hook", "nightly backup"]);

    awaited(node, "shop", "up_at", &json!(["alpha", "bravo", "charlie"]));
    awaited(node, "shop", "uptime_24h_ppm", &json!(1_000_000));
    assert_has(&ask(node, "checks").printed(), &["1 unknown, 1 up;", "3/3 up", "no beat yet"]);
    assert_eq!(report(node, "check test shop")["probes"][2]["outcome"], "up");

    // `check test FILE` also works on the output of `quorate show`, in which the secrets are
    // replaced by placeholders.
    let masked = file(node, &ask(node, "show").printed());
    assert_has(&ask(node, &format!("check test {masked}")).printed(), &["charlie up"]);

    // The names of checks and contacts are used for suggestions and for shell completion.
    ask(node, "silence shpo --end").refused(1, &["did you mean `shop`?"]);
    let socket = node.socket().display().to_string();
    for (line, word) in [("beat nightly\\ b", "nightly\\ backup"), ("contact test ", "hook")] {
        assert_eq!(in_bash(&format!("quorate --socket {socket} {line}")), [word.to_owned()].into());
    }

    let watch = "\"$0\" --socket \"$1\" checks --watch --json | head -n 2";
    let watched = run(&[], ["sh", "-c", watch, QUORATE, &socket]).printed();
    assert_eq!(watched.matches(r#""name":"shop""#).count(), 2, "{watched}");
}

/// Verifies that test messages and simulated alerts (`--rehearse`) are delivered, and open no
/// incident.
pub(super) fn test_messages(node: &Node, site: &StubSite) {
    assert_eq!(report(node, "contact test hook")["outcome"], "done");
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

/// Lets the site fail and recover, and verifies how the incident is reported and acknowledged.
pub(super) fn an_outage(node: &Node, site: &StubSite) {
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

    eventually("the report includes the outage", || {
        let shop = report(node, "report")["checks"][0].take();
        (shop["down_ms"] != 0 && shop["incidents"] == 1).then_some(())
    });
    assert_eq!(report(node, "report --month 2020-02")["checks"][0]["uptime_ppm"], Value::Null);

    site.recover();
    awaited(node, "shop", "state", &json!("up"));
    assert_has(&ask(node, "checks shop").printed(), &["last failure", "503", "shop ended"]);
}

/// Verifies that silences and notes are added, listed and removed.
pub(super) fn silences_and_notes(node: &Node) {
    let silenced = || ask(node, "checks").printed().matches("silenced until").count();
    // Each case has the arguments of `quorate silence`, and the number of checks that are silenced
    // afterwards.
    for (words, count) in [("shop --for 1h", 1), ("shop --end", 0), ("--all --for 1h", 2)] {
        ask(node, &format!("silence {words}")).printed();
        eventually(words, || (silenced() == count).then_some(()));
    }

    // While `--all` silences every check, ending the silence of `shop` alone leaves it silenced.
    assert_has(&ask(node, "silence shop --end").stderr, &["stays silenced"]);

    assert_has(&ask(node, "note We~are~back. --check shop").stderr, &["on the public page"]);
    let number = eventually("the note is listed", || {
        report(node, "incidents")["notes"][0]["number"].as_u64()
    });
    assert_has(&ask(node, "incidents").printed(), &["all checks", "shop We are back."]);
    assert_has(&ask(node, &format!("note --remove {number}")).stderr, &["is removed"]);

    ask(node, "silence --all --end").printed();
    eventually("all silences end", || (silenced() == 0).then_some(()));
    assert_eq!(report(node, "incidents")["notes"], json!([]));
}

/// Verifies that `quorate beat` reports the success or failure of a job to its check.
pub(super) fn beats(node: &Node) {
    ask(node, "beat shop").refused(1, &["is probed"]);

    let good = ask(node, "beat nightly~backup --exit-code 0");
    assert_eq!((good.code, good.stdout + &good.stderr), (0, String::new()));
    awaited(node, "nightly~backup", "state", &json!("up"));

    ask(node, "beat nightly~backup --exit-code 3").printed();
    let failed = awaited(node, "nightly~backup", "state", &json!("down"));
    assert_has(failed["reason"].as_str().unwrap(), &["exited with 3"]);
}

/// Verifies that `import --apply` adds checks, needs `--force` if one is down, and never overwrites
/// an existing check.
pub(super) fn importing(node: &Node, site: &StubSite) {
    let revision = || report(node, "show")["revision"].as_u64().unwrap();
    let before = revision();
    let address = &site.address;
    let closed = unused_address();
    let text = format!(
        "checks:\n  # ours\n  - {{name: web, url: 'http://{address}'}}\n  \
         - {{name: db, tcp: '{closed}', notify: []}}\n"
    );
    let path = file(node, &text);

    for (command, code) in [("apply", 65), ("config check", 78)] {
        ask(node, &format!("{command} {path}")).refused(code, &["quorate import FILE --apply"]);
    }

    let import = |flags: &str| ask(node, format!("import {path} --apply {flags}").trim_end());
    let unforced = import("");
    assert_eq!((unforced.code, revision()), (107, before), "{unforced:?}");
    assert_has(&unforced.stdout, &["+ # ours", "down db, at alpha, bravo, charlie:"]);
    assert_has(&unforced.stderr, &["1 of 2 are not up", "adds 2 checks and 0 contacts", "--force"]);

    // The second import changes nothing, so the revision rises only once.
    for _ in 0..2 {
        import("--force --no-probe").printed();
        let after = eventually("the node has the new revision", || {
            Some(revision()).filter(|it| *it > before)
        });
        assert_eq!(after, before + 1);
    }

    // Importing a check that already exists with other settings is rejected, even with `--force`.
    file(node, &text.replace("notify: []", "every: 1h"));
    import("--force").refused(1, &["check `db`, in every, notify"]);
    assert_eq!(revision(), before + 1);

    for check in ["web", "db"] {
        ask(node, &format!("check remove {check}")).printed();
    }
}

/// Verifies that edits of cluster.yaml succeed while a background loop keeps committing changes to
/// the replicated monitoring state.
pub(super) fn edits_between_commits_of_the_record(node: &Node) {
    let script = "while \"$0\" --socket \"$1\" silence shop --for 1h; do :; done";
    let socket = node.socket().display().to_string();
    let log = node.home.join("silences");
    let words = ["sh", "-c", script, QUORATE, &socket];
    let _background_loop =
        crate::support::command::Running::start(&[], words, File::create(&log).unwrap());
    // `quorate silence` prints one line with the words "no alerts" for each committed silence.
    let commits = || whole_lines(&log).unwrap().matches("no alerts").count();
    let before = eventually("the loop has committed a silence", || {
        Some(commits()).filter(|count| *count > 0)
    });

    let apply = format!("apply {}", file(node, &(ask(node, "show").printed() + "# applied\n")));
    let with_node_name = |line: &str| line.replace("NODE", &node.name);
    let lines = "check add x beat=1h,check remove x,standby NODE,online NODE,maintenance on,\
                 maintenance off,node set NODE priority=7,invite,transfer NODE";
    for line in [apply].into_iter().chain(lines.split(',').map(with_node_name)) {
        ask(node, &line).printed();
    }

    assert!(commits() > before);
}

/// Verifies that a node without a master shows all checks as unknown, and rejects edits.
pub(super) fn without_a_master(node: &Node) {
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
    // These edits would leave the node's copy of cluster.yaml unchanged. They fail anyway, because
    // without a master the node cannot confirm that its copy is current.
    let same = node.home.join("same.yaml");
    std::fs::write(&same, ask(node, "show").printed()).unwrap();
    let apply = format!("apply {}", same.display());
    for line in ["check resume shop", "check remove gone", "maintenance off", &apply] {
        ask(node, &format!("{line} --wait 300ms")).refused(75, &["out of date"]);
    }

    let import = format!("import {} --apply --wait 300ms", file(node, "- {name: a, beat: 1h}"));
    ask(node, &import).refused(75, &["no master"]);
}
