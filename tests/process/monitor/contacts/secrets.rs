//! Tests of secrets in cluster.yaml. A secret must never appear in any output, and must survive
//! every way of editing the file.
//!
//! In output, quorate replaces each secret by a *mask* of the form `REDACTED-…`. When a text with
//! masks is applied, the masks are replaced by the stored secrets again.
//!
//! `refused(CODE, WORDS)` checks the exit code and the standard error of a command. The code 65
//! means invalid input.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use quorate_settings::cluster;
use quorate_settings::keys::{Secrecy, files};
use quorate_settings::masks::{self, in_words, masked, masked_service};
use test_common::documents::yaml_text;

use super::get;
use super::{Sender, assert_has, document};
use crate::support::cluster::{Cluster, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Outcome, QUORATE, run};
use crate::support::polling::eventually;
use crate::support::stub_server::{StubServer, response};

/// The marker that every test secret contains, so that a leak is easy to detect.
const CANARY: &str = "c4n4ry";

/// Checks and contacts for cluster.yaml, with a secret in every key that accepts one. The secrets
/// are written in all the styles that YAML allows.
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

fn restored(text: &str, known: &str) -> String {
    masks::restored(&yaml_text(text), &yaml_text(known), "").unwrap().text().to_string()
}

#[test]
fn a_masked_document_is_valid_and_is_restored_byte_for_byte() {
    let text = document(&SECRETS.replace("URL", "http://a"));
    let tree: serde_yaml::Value = serde_yaml::from_str(&text).unwrap();

    // Write the document in several styles. `with_odd_keys` adds two unusual keys: `?fails`, and
    // `true`, which is what some YAML tools make of the key `on`.
    let block_style = format!("---\n{}", serde_yaml::to_string(&tree).unwrap());
    let with_odd_keys = text.replace("fails: 1", "?fails: 1, true: each");
    let with_crlf = text.replace('\n', "\r\n");
    let as_json = serde_json::to_string(&tree).unwrap();

    for text in [with_odd_keys, with_crlf, as_json, block_style, text] {
        let shown = masked(&text);
        assert!(!shown.contains(CANARY), "{shown}");
        assert_has(&shown, &["http://a/h?page=1&api_key=REDACTED-", "text/html"]);
        // A mask does not depend on the value of its secret.
        assert_eq!(shown, masked(&text.replace(CANARY, "another")));
        assert_eq!(restored(&shown, &text), text);

        // A text with masks can be parsed. However, `usual_spelling`, which prepares a text for
        // being stored, rejects it.
        cluster::parse(&shown, "f").unwrap();
        assert_has(&cluster::usual_spelling(&shown, "f").unwrap_err().message, &["mask"]);
    }
}

#[test]
fn masks_are_restored_correctly_in_every_valid_variation_of_the_yaml_syntax() {
    let text = document(&SECRETS.replace("URL", "http://a"));
    let insertions =
        ["-", "- ", "? ", "?", ":", "\n", "\n   ", "#", " # a\n", "\t", "'", "\"", "é", ",", "~"];

    // Insert a piece of YAML syntax at every seventh byte, using the pieces in turn. Test the
    // variants that still parse.
    for (round, at) in (0..text.len()).step_by(7).enumerate() {
        let part = insertions[round % insertions.len()];
        let varied = [&text[..at], part, &text[at..]].concat();
        if cluster::parse(&varied, "f").is_ok() {
            assert_eq!(restored(&masked(&varied), &varied), varied);
        }
    }
}

/// N16
#[test]
fn no_error_of_the_parser_quotes_a_secret_or_a_part_of_one() {
    for (entry, expected) in [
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
        // `f:4:` is the file name and the line of the mistake.
        assert_has(&problem, &["f:4:", expected]);
        assert!(!problem.contains(CANARY), "{problem}");
    }
}

#[test]
fn every_secret_key_is_declared_as_secret_and_unknown_keys_are_masked() {
    // `files()[1]` describes the keys of cluster.yaml.
    let keys = files()[1].mappings().into_iter().flat_map(|mapping| mapping.keys());
    // Select the keys whose description in the manual (`takes`) mentions a secret. None of them may
    // be declared `Plain` or `Public`, because such values are shown unmasked.
    let secret_keys: Vec<_> = keys.filter(|key| key.takes().contains("secret")).collect();
    assert!(secret_keys.len() > 15);
    for key in secret_keys {
        assert!(![Secrecy::Plain, Secrecy::Public].contains(&key.secrecy), "{key:?}");
    }

    // A key from a later release may hold a secret, so its value is masked.
    let later = document("contacts: [{name: a, pigeon: {loft: c4n4ry}}]");
    assert_has(&masked(&later), &["name: a, pigeon: {loft: \"REDACTED-"]);
}

#[test]
fn a_password_in_a_short_option_is_masked_and_redacted_but_a_port_or_a_path_is_not() {
    // Each case has a command line, and the secrets that must be found in it.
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
fn a_setting_that_resembles_a_password_is_not_masked() {
    for (line, masks) in [
        ("/bin/java -Xmx32m -Xlog:gc", 0),
        ("/p/start -Xms1G -XX:+UseG1GC -A app -b 0.0.0.0:8000 -b [::]:80 -b:80", 0),
        ("/bin/python3 -m celery -A shop.tasks worker", 0),
        ("/bin/gunicorn -b web.example:8000", 0),
        ("/bin/docker run -p 8080:80 -p 127.0.0.1:81:81", 0),
        ("/bin/java -Xmx32m -pc4n4ry -Xagent:token=c4n4ry --password -Xmx1g", 3),
        ("/p/script -A c4n4ry -Xc4n4ry -b user:1234 -a user:1234 -u 10.0.0.1:1234", 5),
        ("/bin/celery -A shop -b redis://u:c4n4ry@host:6379", 1),
        ("/p/check_snmp -A app -Xmx32m", 2),
        ("/bin/redis-cli -a 12:34", 1),
    ] {
        for words in [line.split(' ').collect(), vec!["/bin/sh", "-c", line]] {
            let text = document(&format!("checks: [{{name: a, command: {words:?}}}]"));
            assert_eq!(restored(&masked(&text), &text), text);
            for shown in [masked(&text), masked_service(&format!("run: {{command: {words:?}}}"))] {
                assert_eq!(shown.matches("REDACTED-").count(), masks, "{shown}");
                assert!(!shown.contains(CANARY), "{shown}");
            }
        }
    }
}

#[test]
fn the_mask_that_an_earlier_release_gave_a_setting_is_restored() {
    let with = |option| document(&format!("checks: [{{name: a, command: [/p/a, {option}]}}]"));
    // A mask depends only on its position.
    let saved = masked(&with("-Xc4n4ry"));
    assert_eq!(restored(&saved, &with("-Xmx32m")), with("-Xmx32m"));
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
fn every_node_logs_a_manual_probe_that_reads_a_secret_file() {
    let cluster = Cluster::of(2);
    let target = StubServer::accepting();
    cluster.await_settled();

    let file = cluster.place().join("draft.yaml");
    let draft = "- {name: draft, http: URL/in, body: {file: /nowhere/token}}\n\
                 - {name: harmless, http: URL/in}";
    fs::write(&file, target.at(draft)).unwrap();
    cluster.nodes[0].ask(&["check", "test", file.to_str().unwrap()]);

    let expected =
        target.at("requests a probe of draft at URL/in, which reads [\"/nowhere/token\"]");
    for node in &cluster.nodes {
        eventually("the node logs the probe", || node.log().contains(&expected).then_some(()));
        assert!(!node.log().contains("harmless"));
    }
}

/// A one-node cluster that is configured with `SECRETS`. All checks and contacts point to a server
/// that rejects every request and quotes the request in its response.
struct CanaryCluster {
    cluster: Cluster,
    /// The applied cluster.yaml, with its secrets in plain text.
    text: String,
    _echo: StubServer,
}

impl CanaryCluster {
    fn new() -> Self {
        let echo = StubServer::http(|it| response(400, "", &format!("{}{}", it.head, it.body)));

        // The node uses one address for its peers, and the other for HTTP.
        let addresses = loopback_addresses(2);
        let mut cluster = ClusterBuilder::at(&addresses[..1]).found_after(|nodes| {
            nodes[0].http.clone_from(&addresses[1]);
        });
        cluster.start();
        cluster.await_settled();

        let text = cluster.nodes[0].ask(&["show"]).printed() + &echo.at(SECRETS);
        let fixture = Self { cluster, text, _echo: echo };
        fixture.apply(&fixture.text, &[]).printed();
        fixture.await_stored(&fixture.text);
        fixture
    }

    /// Runs a quorate command, and asserts that the command line is valid (exit code 2 is a usage
    /// error) and that the output contains no secret.
    #[track_caller]
    fn ask(&self, args: &[&str]) -> Outcome {
        let outcome = self.cluster.nodes[0].ask(args);
        assert!(
            outcome.code != 2 && !format!("{outcome:?}").contains(CANARY),
            "{args:?}: {outcome:?}"
        );
        outcome
    }

    /// Runs `quorate apply` on a file with the content `text`.
    fn apply(&self, text: &str, flags: &[&str]) -> Outcome {
        let path = self.cluster.place().join("applied.yaml");
        fs::write(&path, text).unwrap();
        self.ask(&[&["apply", path.to_str().unwrap()], flags].concat())
    }

    /// Waits until the node's copy of cluster.yaml is equal to `text`.
    fn await_stored(&self, text: &str) {
        let path = self.cluster.nodes[0].state().join("cluster.yaml");
        eventually(text, || (fs::read_to_string(&path).ok()? == text).then_some(()));
    }
}

/// Asserts that every file at or below `path` that contains a secret has mode 0600.
fn assert_private(path: &Path) {
    if path.is_dir() {
        fs::read_dir(path).unwrap().for_each(|entry| assert_private(&entry.unwrap().path()));
    } else if let (Ok(bytes), Ok(metadata)) = (fs::read(path), fs::metadata(path)) {
        let has_secret = String::from_utf8_lossy(&bytes).contains(CANARY);
        assert!(
            !has_secret || metadata.permissions().mode() & 0o777 == 0o600,
            "{}",
            path.display()
        );
    }
}

#[test]
fn applying_masked_text_keeps_the_secrets_and_an_old_revision_restores_its_own() {
    let fixture = CanaryCluster::new();
    let shown = fixture.ask(&["show"]).printed();
    fixture.apply(&shown, &[]).refused(0, &["nothing to change"]);

    // Probe the checks in `applied.yaml`, the masked file that was just applied. The status 400
    // shows that a request has reached the test server, which rejects everything.
    let file = fixture.cluster.place().join("applied.yaml");
    assert_has(&fixture.ask(&["check", "test", file.to_str().unwrap()]).stdout, &["400"]);

    // A mask still resolves after its contact is renamed or its URL is edited.
    let renamed = |text: &str| text.replace("name: c,", "name: games,").replace("page=1", "page=2");
    fixture.apply(&renamed(&shown), &[]).printed();
    fixture.await_stored(&renamed(&fixture.text));
    fixture.apply(&renamed(&shown), &[]).refused(0, &["nothing to change"]);

    // Change one secret twice. The output must show only its mask, with a suffix that marks the
    // change.
    //
    // The first `apply` prints a diff, with the suffix `-changed`. The second is based on the same
    // revision as the first, so it prints a merge conflict, with the suffix `-theirs`.
    let rotated = |new| fixture.text.replace("c4n4ry-07", new);
    assert_has(&fixture.apply(&rotated("c4n4ry-a"), &[]).printed(), &["-changed"]);
    fixture.apply(&rotated("c4n4ry-b"), &["--revision", "2", "--rebase"]).refused(1, &["-theirs"]);

    // A mask that stands for no stored secret is rejected.
    let foreign = shown.replace("user: u,", "user: REDACTED-0123456789ab,");
    fixture.apply(&foreign, &[]).refused(65, &["mask"]);

    // Rolling back to revision 2 restores the secrets of that revision.
    fixture.ask(&["apply", "--revision", "2"]).printed();
    fixture.await_stored(&fixture.text);

    // The editor of `quorate edit` only sees masks.
    let socket = fixture.cluster.nodes[0].socket();
    let editor = "VISUAL=cat \"$1\"; sed -i s/1h/2h/";
    let edited = run(&[], ["env", editor, QUORATE, "edit", "--socket", socket.to_str().unwrap()]);
    assert!(!edited.printed().contains(CANARY));
    fixture.await_stored(&fixture.text.replace("1h", "2h"));
}

#[test]
fn a_hand_edited_cluster_yaml_may_contain_masks_and_is_made_private() {
    let fixture = CanaryCluster::new();
    let state = fixture.cluster.nodes[0].state();
    // This closure replaces cluster.yaml by a world-readable file that contains `text` and the YAML
    // comment `remark`. It then checks that the daemon puts the real secrets in place of the masks,
    // and makes the file private.
    let save = |text: String, remark: &str| {
        fs::write(state.join("new"), text + remark).unwrap();
        fs::set_permissions(state.join("new"), fs::Permissions::from_mode(0o644)).unwrap();
        fs::rename(state.join("new"), state.join("cluster.yaml")).unwrap();

        eventually("the edit is committed", || {
            fixture.ask(&["show"]).stdout.ends_with(remark).then_some(())
        });
        fixture.await_stored(&(fixture.text.clone() + remark));
        assert_private(&state);
    };

    save(fixture.ask(&["show"]).printed(), "# with masks\n");
    save(fixture.text.clone(), "# with secrets\n");
}

#[test]
fn no_command_page_or_log_shows_a_secret_although_servers_quote_them() {
    let mut fixture = CanaryCluster::new();
    let is_failing = || fixture.ask(&["incidents"]).stdout.contains("chat").then_some(());
    eventually("a contact has failed", is_failing);

    // The server rejects every test message, and quotes it. `ask` asserts for each command that its
    // output has no secret.
    for contact in ["hook", "chat", "c", "d", "e", "f", "g", "h", "i", "j"] {
        assert_has(&fixture.ask(&["contact", "test", contact]).stderr, &["400"]);
    }

    let lines = "show, show --revision 2, status, doctor, events, history, history --documents -p, \
                 checks, checks shop, checks api, checks job, checks sql, check test api, \
                 checks sh, checks commas, check test sh, check test commas, \
                 incidents";
    for line in lines.split(", ") {
        let args: Vec<_> = line.split(' ').collect();
        fixture.ask(&args);
        fixture.ask(&[&args[..], &["--json"]].concat());
    }
    fixture.ask(&["config", "check"]).printed();

    let node = &fixture.cluster.nodes[0];
    for path in
        "/ /config /status /history /metrics /checks /checks/shop /incidents /public".split(' ')
    {
        let page = get(&node.http, path).unwrap();
        assert!(!page.contains(CANARY), "{path}: {page}");
    }

    assert!(!node.log().contains(CANARY), "{}", node.log());
    assert_private(&node.state());

    // Without a daemon, `history` reads the node's files itself, and must mask the secrets too.
    fixture.cluster.stop("alpha");
    assert_has(&fixture.ask(&["history", "--documents", "-p"]).printed(), &["REDACTED-"]);
}

#[test]
fn changing_the_host_of_a_check_requires_repeating_its_secrets_in_the_command() {
    let fixture = CanaryCluster::new();
    // The check `shop` moves from the host 127.0.0.1 to the host localhost.
    let other = StubServer::accepting();
    let port = other.at("URL").rsplit(':').next().unwrap().to_owned();
    let url = format!("http=http://localhost:{port}/moved");

    fixture.ask(&["check", "set", "shop", &url]).refused(65, &["`password`", "localhost"]);
    fixture.await_stored(&fixture.text);

    // The change of host is accepted if the command also sets the password again. Passing the
    // password's mask (`REDACTED-…`) is enough.
    let shown = fixture.ask(&["show"]).printed();
    let mask = shown.split("password: \"").nth(1).unwrap().split('"').next().unwrap();
    fixture
        .ask(&["check", "set", "shop", &url, &format!("password={mask}"), "--no-probe"])
        .printed();
    eventually("the password is kept", || {
        let text =
            fs::read_to_string(fixture.cluster.nodes[0].state().join("cluster.yaml")).ok()?;
        // Within single quotes, YAML writes the password's apostrophe twice.
        (text.contains("/moved") && text.replace("''", "'").contains("c4n4ry-'02")).then_some(())
    });
}

#[test]
fn an_edit_cannot_redirect_a_masked_secret_to_another_host() {
    let fixture = CanaryCluster::new();
    let node = &fixture.cluster.nodes[0];
    let expected = ["has a secret that was not meant for localhost"];
    let moved = fixture.ask(&["show"]).printed().replace("http://127.0.0.1", "http://localhost");

    // The file with the changed host is rejected by `apply` and by `check test`.
    fixture.apply(&moved, &[]).refused(65, &expected);
    let file = fixture.cluster.place().join("applied.yaml");
    fixture.ask(&["check", "test", file.to_str().unwrap()]).refused(65, &expected);

    // The same file is rejected when it comes from `quorate edit`, and when it is put into the
    // state directory by hand.
    let socket = node.socket();
    let editor = format!("VISUAL=cp {}", file.display());
    let drafts = format!("TMPDIR={}", fixture.cluster.place().display());
    run(&[], ["env", &editor, &drafts, QUORATE, "edit", "--socket", socket.to_str().unwrap()])
        .refused(65, &expected);

    fs::write(node.state().join("new"), &moved).unwrap();
    fs::rename(node.state().join("new"), node.state().join("cluster.yaml")).unwrap();
    eventually("the hand edit is rejected", || node.log().contains(expected[0]).then_some(()));
    assert!(!fixture.ask(&["show"]).printed().contains("http://localhost"));
}

#[test]
fn neither_an_old_file_nor_a_merge_redirects_a_secret_to_another_host() {
    let fixture = CanaryCluster::new();
    // `check` returns the YAML of one check, and `with_checks` returns cluster.yaml with such
    // checks added.
    let check = |name, host, more| {
        format!(
            "  - name: {name}\n    http: http://{host}:1/\n    paused: true\n    fails: 3\n{more}"
        )
    };
    let with_checks =
        |checks: &[String]| fixture.text.replace("contacts:", &(checks.concat() + "contacts:"));

    let first = "    bearer: c4n4ry-a\n";
    let second = "    bearer: c4n4ry-b\n";
    let stored =
        with_checks(&[check("one", "127.0.0.2", first), check("two", "127.0.0.3", second)]);
    fixture.apply(&stored, &[]).printed();

    // `show` prints masks in place of secrets, and `apply` looks each secret up again by the name
    // of its check. Save the masked text as `old`, and then swap the names of the two checks.
    // Applying `old` after that would give each host the other host's secret, so it must be
    // rejected.
    let old = fixture.ask(&["show"]).printed();
    let swapped = |text: &str| {
        text.replace(": one", ": other").replace(": two", ": one").replace(": other", ": two")
    };
    fixture.apply(&swapped(&old), &[]).printed();
    fixture.await_stored(&swapped(&stored));
    fixture.apply(&old, &[]).refused(65, &["`checks.one.bearer`", "127.0.0.2"]);

    // One edit adds a secret to a check, and a concurrent edit changes that check's host. Merging
    // them must fail, because the secret would go to a host for which it was not meant. Both edits
    // are based on revision 5, which the next line creates.
    fixture.apply(&with_checks(&[check("one", "127.0.0.2", "")]), &[]).printed();
    let theirs = with_checks(&[check("one", "127.0.0.2", first)]);
    fixture.apply(&theirs, &[]).printed();
    let mine = with_checks(&[check("one", "127.0.0.3", "")]);
    fixture.apply(&mine, &["--revision", "5", "--rebase"]).refused(1, &["not meant for 127.0.0.3"]);
    fixture.await_stored(&theirs);
}

#[test]
fn a_password_with_a_slash_is_hidden_although_it_looks_like_a_path() {
    use quorate_probe::settings::url::Url;

    for url in
        ["http://admin:12/c4n4ry@db/", "http://admin:/c4n4ry@db/", "http://cd/c4n4ry@db.test"]
    {
        let shown = masked(&format!("checks: [{{name: a, http: '{url}'}}]"));
        let target = Url::parse(url).unwrap().without_query();
        assert!(!shown.contains("c4n4ry") && !target.contains("c4n4ry"), "{shown} {target}");
    }

    // In these URLs, the `@` really is a part of the path.
    for url in ["https://a.test/react@18/x", "http://a.test:8080/@name"] {
        assert_eq!(Url::parse(url).unwrap().without_query(), url);
    }
}

#[test]
fn a_key_in_a_path_is_masked_and_restored_but_an_ordinary_path_is_shown() {
    use quorate_probe::settings::url::Url;

    let show = |path: &str| {
        let url = format!("https://a.test/x/{path}/y");
        let text = format!("checks: [{{name: a, http: '{url}'}}]");
        assert_eq!(restored(&masked(&text), &text), text);
        [masked(&text), Url::parse(&url).unwrap().without_query()]
    };

    for key in [
        "bot123456:AAHdqTcvCH1vGWJxfSeofSAs0K5PALDsaw",
        "9aa3d95b3bc440fa88ea12eaa4456161",
        "00000000-0000-4000-8000-000000000000",
        "fqOOd6-F4MMNuCEnzTU01w",
        "kXzPqLmWvRtYbNcJhGfDsAeU",
    ] {
        assert!(show(key).iter().all(|it| !it.contains(key) && it.contains("/y")), "{key}");
    }
    for path in [
        "health",
        "2026-03-a-long-title-of-a-post",
        "getServiceHealthStatus",
        "Datenschutzerklaerung2026.pdf",
        "Annual_Report_2026_Final.pdf",
        "tool-1.3.0-x86_64-linux.tar.gz",
        "%E6%97%A5%E6%9C%AC%E8%AA%9E%E3%81%AE%E8%A8%98%E4%BA%8B",
    ] {
        assert!(show(path).iter().all(|it| it.contains(path)), "{path}");
    }
}

#[test]
fn a_key_in_a_path_does_not_change_the_mask_of_a_token_in_the_query() {
    let key = "9aa3d95b3bc440fa88ea12eaa4456161";
    let check = |path| format!("checks: [{{name: a, http: 'https://a.test/{path}?token=c4n4ry'}}]");

    // This is how a release that shows the key masks the check.
    let older = masked(&check("health")).replace("health", key);

    assert_eq!(restored(&older, &check(key)), check(key));
    assert_eq!(restored(&masked(&check(key)), &check(key)), check(key));
}
