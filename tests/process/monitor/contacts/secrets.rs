//! Secrets in the document: a canary appears in no output, and survives every way of editing.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use quorate_config::settings::cluster;
use quorate_config::settings::keys::{Secrecy, files};
use quorate_config::settings::masks::{in_words, masked, restored};

use super::get;
use super::{Sender, assert_has, document};
use crate::support::cluster::{Cluster, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Outcome, QUORATE, run};
use crate::support::polling::eventually;
use crate::support::stub_server::{StubServer, response};

const CANARY: &str = "c4n4ry";

/// A secret in every place that takes one, and in every style of YAML.
const SECRETS: &str = r#"checks:
  - {name: shop, http: "URL/h?page=1&api_key=c4n4ry-01", user: u, password: 'c4n4ry-''02',
     every: 1s, fails: 1, public: true, notify: [hook, chat]}
  - name: api  # a remark: "with a quote
    http: URL/api
    bearer: c4n4ry-03, folded
      c4n4ry-04
    headers: {"X-Session":"c4n4ry-05", Accept: text/html}
    body: "{\"password\": \"c4n4ry-06\"}"
    expect: {json: {/a: null, /b: , /c: true}}
  - {name: job, beat: 1h, token: c4n4ry-07}
  - {name: sql, command: [/bin/true, --password, c4n4ry-08, --token=c4n4ry-09], paused: true}
  - {name: sh, command: [/bin/sh, -c, "true -p 'c4n4ry-26' URL/?key=c4n4ry-27"], every: 1s}
  - {name: commas, command: [/bin/true --password=c4n4ry-28], every: 1s}
contacts:
- {name: hook, webhook: {url: "URL/c4n4ry-10", secret: c4n4ry-11, headers: {X-A: c4n4ry-12}}}
- {name: chat, slack: "URL/services/c4n4ry-13", combine: 0s}
- {name: c, discord: "URL/api/c4n4ry-14"}
- {name: d, ntfy: {url: "URL/c4n4ry-15", token: c4n4ry-16}}
- {name: e, telegram: {server: "URL", token: "1:c4n4ry-17", chat: "1"}}
- {name: f, matrix: {server: "URL", room: "!r:a", token: c4n4ry-18}}
- {name: g, gotify: {server: "URL", token: c4n4ry-19}}
- {name: h, pushover: {server: "URL", token: c4n4ry-20, user: c4n4ry-21}}
- {name: i, pagerduty: {server: "URL", key: c4n4ry-22}}
- {name: j, alertmanager: {url: "URL", user: u, password: c4n4ry-23}}
- {name: k, email: {to: a@b.test, server: "127.0.0.1:1", user: u, password: c4n4ry-24},
   paused: true}
heartbeat: URL/ping/c4n4ry-25
"#;

#[test]
fn a_masked_document_is_valid_and_is_restored_byte_for_byte() {
    let text = document(&SECRETS.replace("URL", "http://a"));
    let tree: serde_yaml::Value = serde_yaml::from_str(&text).unwrap();
    let block = format!("---\n{}", serde_yaml::to_string(&tree).unwrap());
    let odd = text.replace("fails: 1", "?fails: 1, true: each");
    for text in
        [odd, text.replace('\n', "\r\n"), serde_json::to_string(&tree).unwrap(), block, text]
    {
        let shown = masked(&text);
        assert!(!shown.contains(CANARY), "{shown}");
        assert_has(&shown, &["http://a/h?page=1&api_key=REDACTED-", "text/html"]);
        assert_eq!(shown, masked(&text.replace(CANARY, "another")));
        assert_eq!(restored(&shown, &text), text);
        cluster::parse(&shown, "f").unwrap();
        assert_has(&cluster::usual_spelling(&shown, "f").unwrap_err().message, &["mask"]);
    }
}

#[test]
fn no_valid_variation_of_a_document_defeats_the_search_for_its_secrets() {
    let text = document(&SECRETS.replace("URL", "http://a"));
    let parts =
        ["-", "- ", "? ", "?", ":", "\n", "\n   ", "#", " # a\n", "\t", "'", "\"", "é", ",", "~"];
    for (at, part) in (0..text.len()).step_by(7).zip(parts.iter().cycle()) {
        let varied = [&text[..at], part, &text[at..]].concat();
        if cluster::parse(&varied, "f").is_ok() {
            assert_eq!(restored(&masked(&varied), &varied), varied);
        }
    }
}

/// N16
#[test]
fn no_error_of_the_parser_quotes_a_secret_or_a_part_of_one() {
    for (entry, words) in [
        ("http: \"http://a\", user: u, password: a,c4n4ry", "needs quotes"),
        ("http: \"http://a\", user: u, password: a, c4n4ry", "needs quotes"),
        ("http: \"http://a\", user: u, password: a,c4n4ry: b", "needs quotes"),
        ("http: \"http://a\", user: u, pasword:c4n4ry", "did you mean `password`"),
        ("http: \"http://a\", headers: {X-Key: a,c4n4ry}", "an entry of `headers`"),
        ("http: \"http://a\", headers: {X-Key:c4n4ry}", "an entry of `headers`"),
        ("http: \"http://a\", bearer: {file: c4n4ry}", "absolute path"),
        ("http: \"http://a\", bearer: {file: /a, c4n4ry}", "unknown key"),
        ("ping: \"https://u:c4n4ry@a:x/?token=c4n4ry\"", "https://<secret>@a"),
        ("command: /x --token c4n4ry", "\"--token\""),
        ("command: [x --token=c4n4ry]", "x --token=<secret>"),
        ("tls: a, sni: \"u:c4n4ry@a\"", "u:<secret>@a"),
    ] {
        let text = document(&format!("checks: [{{name: a, {entry}}}]"));
        let problem = cluster::parse(&text, "f").unwrap_err().to_string();
        assert_has(&problem, &["f:4:", words]);
        assert!(!problem.contains(CANARY), "{problem}");
    }
}

#[test]
fn every_key_that_takes_a_secret_declares_it_and_a_key_of_a_later_release_is_masked() {
    let keys = files()[1].mappings().into_iter().flat_map(|mapping| mapping.keys());
    let secret: Vec<_> = keys.filter(|key| key.takes().contains("secret")).collect();
    assert!(secret.len() > 15);
    for key in secret {
        assert!(![Secrecy::Plain, Secrecy::Public].contains(&key.secrecy), "{key:?}");
    }
    let later = document("contacts: [{name: a, pigeon: {loft: c4n4ry}}]");
    assert_has(&masked(&later), &["name: a, pigeon: {loft: \"REDACTED-"]);
}

#[test]
fn a_password_in_a_short_option_is_masked_and_redacted_but_a_port_or_a_path_is_not() {
    for (line, secrets) in [
        ("/p/check_mysql -P 3306 -p c4n4ry", &["c4n4ry"][..]),
        ("/bin/sudo /p/check_mysql -p 12345 -P 3306", &["12345"]),
        ("/p/script -pc4n4ry -vP other -a /third", &["c4n4ry", "other", "/third"]),
        ("/p/check_snmp -p 161 -C c4n4ry -X 4711", &["c4n4ry", "4711"]),
        ("/p/check_http -p 8080 -C 30,14 -u /a:b -b u:c4n4ry", &["c4n4ry"]),
        ("/bin/curl --user=u:c4n4ry -u v:other", &["c4n4ry", "other"]),
        ("/p/check_nt -s c4n4ry", &["c4n4ry"]),
        ("/p/check_disk -p /var -X tmpfs", &[]),
        ("/p/script -p5432 -port 1 -a -v -p {{check}}", &[]),
    ] {
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        assert_eq!(in_words(&words), secrets, "{line}");
        for list in ["checks", "contacts"] {
            let text = document(&format!("{list}: [{{name: a, command: {words:?}}}]"));
            let shown = masked(&text);
            assert_eq!(shown.matches("REDACTED-").count(), secrets.len(), "{shown}");
            assert!(secrets.iter().all(|it| !shown.contains(&format!("{it}\""))), "{shown}");
            assert_eq!(restored(&shown, &text), text);
        }
    }
}

#[test]
fn a_failure_does_not_quote_the_secret_in_a_body() {
    let echo = StubServer::http(|it| response(400, "", &it.body));
    let keys = echo.at(r#"webhook: {url: URL, body: '{"token": "c4n4ry", "a": "{{check}}"}'}"#);
    let reason = Sender::to(&keys).failure().reason;
    assert!(reason.contains("shop") && !reason.contains(CANARY), "{reason}");
}

/// N16
#[test]
fn a_probe_on_request_that_reads_a_secret_file_is_logged_by_every_node() {
    let (cluster, target) = (Cluster::of(2), StubServer::accepting());
    cluster.settles();
    let file = cluster.place().join("draft.yaml");
    let draft = "- {name: draft, http: URL/in, body: {file: /nowhere/token}}\n\
                 - {name: harmless, http: URL/in}";
    fs::write(&file, target.at(draft)).unwrap();
    cluster.nodes[0].ask(&["check", file.to_str().unwrap(), "--now"]);
    let words = target.at("requests a probe of draft at URL/in, which reads [\"/nowhere/token\"]");
    for node in &cluster.nodes {
        eventually("it is logged", || node.log().contains(&words).then_some(()));
        assert!(!node.log().contains("harmless"));
    }
}

/// One node with the secrets, and a server that quotes every request in its refusal.
struct CanaryCluster {
    cluster: Cluster,
    text: String,
    _echo: StubServer,
}

impl CanaryCluster {
    fn new() -> Self {
        let _echo = StubServer::http(|it| response(400, "", &format!("{}{}", it.head, it.body)));
        let addresses = loopback_addresses(2);
        let mut cluster = ClusterBuilder::at(&addresses[..1]).found_after(|nodes| {
            nodes[0].http.clone_from(&addresses[1]);
        });
        cluster.start();
        cluster.settles();
        let text = cluster.nodes[0].ask(&["show"]).printed() + &_echo.at(SECRETS);
        let scene = Self { cluster, text, _echo };
        scene.apply(&scene.text, &[]).printed();
        scene.stores(&scene.text);
        scene
    }

    #[track_caller]
    fn ask(&self, words: &[&str]) -> Outcome {
        let outcome = self.cluster.nodes[0].ask(words);
        assert!(
            outcome.code != 2 && !format!("{outcome:?}").contains(CANARY),
            "{words:?}: {outcome:?}"
        );
        outcome
    }

    fn apply(&self, text: &str, more: &[&str]) -> Outcome {
        let path = self.cluster.place().join("applied.yaml");
        fs::write(&path, text).unwrap();
        self.ask(&[&["apply", path.to_str().unwrap()], more].concat())
    }

    fn stores(&self, text: &str) {
        let path = self.cluster.nodes[0].state().join("cluster.yaml");
        eventually(text, || (fs::read_to_string(&path).ok()? == text).then_some(()));
    }
}

fn assert_private(path: &Path) {
    if path.is_dir() {
        fs::read_dir(path).unwrap().for_each(|entry| assert_private(&entry.unwrap().path()));
    } else if let (Ok(bytes), Ok(found)) = (fs::read(path), fs::metadata(path)) {
        let has_secret = String::from_utf8_lossy(&bytes).contains(CANARY);
        assert!(!has_secret || found.permissions().mode() & 0o777 == 0o600, "{}", path.display());
    }
}

#[test]
fn a_text_from_show_or_edit_keeps_its_secrets_and_an_old_revision_brings_back_its_own() {
    let scene = CanaryCluster::new();
    let shown = scene.ask(&["show"]).printed();
    scene.apply(&shown, &[]).refused(0, &["nothing to change"]);
    let file = scene.cluster.place().join("applied.yaml");
    assert_has(&scene.ask(&["check", file.to_str().unwrap(), "--now"]).stdout, &["400"]);
    let renamed = |text: &str| text.replace("name: c,", "name: games,").replace("page=1", "page=2");
    scene.apply(&renamed(&shown), &[]).printed();
    scene.stores(&renamed(&scene.text));
    scene.apply(&renamed(&shown), &[]).refused(0, &["nothing to change"]);
    let rotated = |new| scene.text.replace("c4n4ry-07", new);
    assert_has(&scene.apply(&rotated("c4n4ry-a"), &[]).printed(), &["-changed"]);
    scene.apply(&rotated("c4n4ry-b"), &["--revision", "2", "--rebase"]).refused(1, &["-theirs"]);
    let foreign = shown.replace("user: u,", "user: REDACTED-0123456789ab,");
    scene.apply(&foreign, &[]).refused(65, &["mask"]);
    scene.ask(&["apply", "--revision", "2"]).printed();
    scene.stores(&scene.text);
    let (socket, editor) = (scene.cluster.nodes[0].socket(), "VISUAL=cat \"$1\"; sed -i s/1h/2h/");
    let edited = run(&[], ["env", editor, QUORATE, "edit", "--socket", socket.to_str().unwrap()]);
    assert!(!edited.printed().contains(CANARY));
    scene.stores(&scene.text.replace("1h", "2h"));
}

#[test]
fn a_hand_edit_may_have_masks_and_its_file_becomes_private() {
    let scene = CanaryCluster::new();
    let state = scene.cluster.nodes[0].state();
    let save = |text: String, remark: &str| {
        fs::write(state.join("new"), text + remark).unwrap();
        fs::set_permissions(state.join("new"), fs::Permissions::from_mode(0o644)).unwrap();
        fs::rename(state.join("new"), state.join("cluster.yaml")).unwrap();
        eventually("it is committed", || {
            scene.ask(&["show"]).stdout.ends_with(remark).then_some(())
        });
        scene.stores(&(scene.text.clone() + remark));
        assert_private(&state);
    };
    save(scene.ask(&["show"]).printed(), "# with masks\n");
    save(scene.text.clone(), "# with secrets\n");
}

#[test]
fn no_command_page_or_log_shows_a_secret_although_servers_quote_them() {
    let mut scene = CanaryCluster::new();
    let is_failing = || scene.ask(&["incidents"]).stdout.contains("chat").then_some(());
    eventually("a contact has failed", is_failing);
    for contact in ["hook", "chat", "c", "d", "e", "f", "g", "h", "i", "j"] {
        assert_has(&scene.ask(&["notify", "test", contact]).stderr, &["400"]);
    }
    let lines = "show, show --revision 2, status, doctor, events, history, history --documents -p, \
                 checks, checks shop, checks api, checks job, checks sql, check api --now, \
                 checks sh, checks commas, check sh --now, check commas --now, \
                 incidents";
    for line in lines.split(", ") {
        let words: Vec<_> = line.split(' ').collect();
        scene.ask(&words);
        scene.ask(&[&words[..], &["--json"]].concat());
    }
    scene.ask(&["config", "check"]).printed();
    let node = &scene.cluster.nodes[0];
    for path in
        "/ /config /status /history /metrics /checks /checks/shop /incidents /public".split(' ')
    {
        let page = get(&node.http, path).unwrap();
        assert!(!page.contains(CANARY), "{path}: {page}");
    }
    assert!(!node.log().contains(CANARY), "{}", node.log());
    assert_private(&node.state());
    scene.cluster.stop("alpha");
    assert_has(&scene.ask(&["history", "--documents", "-p"]).printed(), &["REDACTED-"]);
}

#[test]
fn a_check_that_gets_another_host_sends_its_secrets_there_only_if_the_command_names_them() {
    let (scene, other) = (CanaryCluster::new(), StubServer::accepting());
    let port = other.at("URL").rsplit(':').next().unwrap().to_owned();
    let url = format!("http=http://localhost:{port}/moved");
    scene.ask(&["check", "set", "shop", &url]).refused(65, &["`password`", "localhost"]);
    scene.stores(&scene.text);
    let shown = scene.ask(&["show"]).printed();
    let mask = shown.split("password: \"").nth(1).unwrap().split('"').next().unwrap();
    scene.ask(&["check", "set", "shop", &url, &format!("password={mask}"), "--no-probe"]).printed();
    eventually("the password is kept", || {
        let text = fs::read_to_string(scene.cluster.nodes[0].state().join("cluster.yaml")).ok()?;
        (text.contains("/moved") && text.replace("''", "'").contains("c4n4ry-'02")).then_some(())
    });
}

#[test]
fn no_edited_text_takes_a_masked_secret_to_another_host() {
    let scene = CanaryCluster::new();
    let (node, words) =
        (&scene.cluster.nodes[0], ["has a secret that was not meant for localhost"]);
    let moved = scene.ask(&["show"]).printed().replace("http://127.0.0.1", "http://localhost");
    scene.apply(&moved, &[]).refused(65, &words);
    let file = scene.cluster.place().join("applied.yaml");
    scene.ask(&["check", "test", file.to_str().unwrap()]).refused(65, &words);
    let (socket, editor) = (node.socket(), format!("VISUAL=cp {}", file.display()));
    let drafts = format!("TMPDIR={}", scene.cluster.place().display());
    run(&[], ["env", &editor, &drafts, QUORATE, "edit", "--socket", socket.to_str().unwrap()])
        .refused(65, &words);
    fs::write(node.state().join("new"), &moved).unwrap();
    fs::rename(node.state().join("new"), node.state().join("cluster.yaml")).unwrap();
    eventually("the hand edit is rejected", || node.log().contains(words[0]).then_some(()));
    assert!(!scene.ask(&["show"]).printed().contains("http://localhost"));
}

#[test]
fn neither_an_old_file_nor_a_merge_takes_a_secret_to_another_host() {
    let scene = CanaryCluster::new();
    let check = |name, host, more| {
        format!(
            "  - name: {name}\n    http: http://{host}:1/\n    paused: true\n    fails: 3\n{more}"
        )
    };
    let with =
        |checks: &[String]| scene.text.replace("contacts:", &(checks.concat() + "contacts:"));
    let (first, second) = ("    bearer: c4n4ry-a\n", "    bearer: c4n4ry-b\n");
    let stored = with(&[check("one", "127.0.0.2", first), check("two", "127.0.0.3", second)]);
    scene.apply(&stored, &[]).printed();
    let old = scene.ask(&["show"]).printed();
    let swapped = |text: &str| {
        text.replace(": one", ": other").replace(": two", ": one").replace(": other", ": two")
    };
    scene.apply(&swapped(&old), &[]).printed();
    scene.stores(&swapped(&stored));
    scene.apply(&old, &[]).refused(65, &["`checks.one.bearer`", "127.0.0.2"]);

    scene.apply(&with(&[check("one", "127.0.0.2", "")]), &[]).printed();
    let theirs = with(&[check("one", "127.0.0.2", first)]);
    scene.apply(&theirs, &[]).printed();
    let mine = with(&[check("one", "127.0.0.3", "")]);
    scene.apply(&mine, &["--revision", "5", "--rebase"]).refused(1, &["not meant for 127.0.0.3"]);
    scene.stores(&theirs);
}

#[test]
fn a_password_with_a_slash_is_hidden_although_it_reads_as_a_path() {
    use quorate_probe::settings::url::Url;
    for url in
        ["http://admin:12/c4n4ry@db/", "http://admin:/c4n4ry@db/", "http://cd/c4n4ry@db.test"]
    {
        let shown = masked(&format!("checks: [{{name: a, http: '{url}'}}]"));
        let target = Url::parse(url).unwrap().without_query();
        assert!(!shown.contains("c4n4ry") && !target.contains("c4n4ry"), "{shown} {target}");
    }
    for url in ["https://a.test/react@18/x", "http://a.test:8080/@name"] {
        assert_eq!(Url::parse(url).unwrap().without_query(), url);
    }
}
