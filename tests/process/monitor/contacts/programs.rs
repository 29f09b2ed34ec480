//! Tests of the formats that other programs depend on: the request of a webhook, and the input of a
//! command contact.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use quorate_alerting::message::ContactMessage;
use serde_json::json;

use super::{Sender, about, assert_has, down, message, up};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::polling::eventually;
use crate::support::stub_server::StubServer;

#[test]
fn the_format_of_a_webhook_request_is_stable() {
    let mock = StubServer::accepting();
    let repeated = ContactMessage { is_repetition: true, ..message(&[down(7), up(7)]) };
    assert_eq!(Sender::to(&mock.at("webhook: \"URL\"")).send(&repeated).delivered(2), 2);

    let notice = |state, since| {
        json!({"schema": 1, "incident": "prod/shop/7", "check": "shop", "state": state,
            "since": since, "reason": "status 503", "seen_by": ["alpha", "bravo"],
            "severity": "critical", "cluster": "prod", "repetition": true})
    };
    let requests = mock.all();
    assert_eq!(requests[0].json(), notice("down", "2026-01-01T00:00:00Z"));
    assert_eq!(requests[1].json(), notice("up", "2026-01-01T00:05:12Z"));

    // This id must never change. After a failover, a master with a different release has to resend
    // the message with the same id.
    assert_eq!(requests[0].header("webhook-id"), "f7cbc1eb5a6f-7-down");
}

#[test]
fn the_values_in_a_body_are_escaped_for_its_content_type() {
    let mock = StubServer::accepting();
    let reason = "\"a\" \\ <b>&c=ü";
    let sent = |keys: &str| {
        let keys = mock.at(&format!("webhook: {{url: \"URL\", method: PUT, {keys}}}"));
        Sender::to(&keys).assert_delivers(&[about(1, "shop", reason)]);
        mock.only()
    };

    assert_eq!(sent(r#"body: '{"a": {"b": "{{reason}}"}}'"#).text("/a/b"), reason);

    let typed =
        |kind| sent(&format!("headers: {{content-type: {kind}}}, body: 'a={{{{reason}}}}'"));
    assert_eq!(typed("application/x-www-form-urlencoded").field("a"), reason);
    assert_eq!(typed("text/html").body, "a=&quot;a&quot; \\ &lt;b&gt;&amp;c=ü");
    assert_eq!(typed("text/plain").line(), "PUT /");
}

#[test]
fn the_chat_filter_leaves_no_link_or_mention_in_a_body() {
    let mock = StubServer::accepting();
    let keys = mock.at(r#"webhook: {url: "URL", body: '{"text": "<users/all> {{reason|chat}}"}'}"#);
    Sender::to(&keys).assert_delivers(&[about(1, "shop", "[a](b) <users/all> @all \"c\"")]);
    // The mention `<users/all>` in the template must stay intact. The inserted reason is untrusted,
    // so each link and mention in it must be broken up, by a zero-width space or a look-alike
    // character.
    let expected = "<users/all> [a]\u{200b}(b) ‹users/all› @\u{200b}all \"c\"";
    assert_eq!(mock.only().text("/text"), expected);
}

#[test]
fn variables_in_a_url_and_in_headers_are_filled_and_other_braces_stay() {
    let mock = StubServer::accepting();
    let keys = r#"webhook: {url: "URL/{{check}}?m={{ subject }}&t={{x}}", method: GET,
        headers: {X-Text: "{{verb|upper}} {{text}}"}}"#;
    Sender::to(&mock.at(keys)).assert_delivers(&[about(1, "a/b", "c&d")]);

    let request = mock.only();
    assert_eq!(request.line(), "GET /a%2Fb?m=%5Bprod%5D%20a%2Fb%20is%20down&t={{x}}");
    assert_has(request.header("x-text"), &["DOWN Reason: c&d Check: a/b"]);
}

/// This test needs a daemon, because commands are started through the daemon's own executable.
/// N16
#[test]
fn a_command_contact_gets_the_notice_only_if_node_yaml_allows_the_command() {
    // Commands run as the current user, or as `nobody` (65534) if the test runs as root.
    let own_uid = rustix::process::geteuid().as_raw();
    let user = if own_uid == 0 { 65534 } else { own_uid };
    let mut cluster = ClusterBuilder::of(1).found_after(|nodes| {
        nodes[0].more = format!("checks: {{commands: [/bin/sh], user: {user}}}\n");
    });
    cluster.start();
    cluster.await_settled();
    let node = &cluster.nodes[0];

    // Define one contact for each behavior under test. The commands write to `OUT`, so the
    // directory must be writable for `user`.
    let home = tempfile::TempDir::new().unwrap();
    fs::set_permissions(&home, Permissions::from_mode(0o777)).unwrap();
    let out = format!("{}/out", home.path().display());
    let file = format!("{}/file", home.path().display());
    let contacts = r#"contacts:
      - {name: other, command: [/usr/bin/touch, OUT]}
      - {name: failing, command: [/bin/sh, -c, 'echo no modem >&2; exit 3']}
      - name: arguments
        command: [/bin/sh, -c, 'echo {{text}} "$0" "$1" >&2; exit 1', '{{verb}}', '{{.Id}}']
        text: "-n $(id); `id`"
      - {name: leaking, command: [/bin/sh, -c, 'echo "$@" >&2; exit 1', sh, --token, canary]}
      - {name: hanging, command: [/bin/sh, -c, 'sleep 600'], timeout: 200ms}
      - name: good
        command: [/bin/sh, -c, '(echo "$QUORATE_STATE $QUORATE_SUBJECT $(id -u)"; cat) > OUT']
        subject: $(id)"#;
    fs::write(&file, node.ask(&["show"]).printed() + &contacts.replace("OUT", &out)).unwrap();
    node.ask(&["apply", &file]).printed();

    let test = |name| node.ask(&["contact", "test", name]);
    eventually("the command that is not allowed is refused", || {
        test("other").stderr.contains("checks.commands").then_some(())
    });
    assert!(!fs::exists(&out).unwrap());

    assert_has(&test("failing").stderr, &["exited with 3: no modem"]);
    // The contact `arguments` inserts the text "-n $(id); `id`" into its command line. Characters
    // that a shell or an option parser would interpret must be replaced by harmless ones, such as
    // `_`. The unknown variable `{{.Id}}` is left unexpanded.
    assert_has(&test("arguments").stderr, &[": _n _[id], ’id’ This is a test", "down {{.Id}}"]);
    assert_has(&test("leaking").stderr, &["exited with 1: --token <secret>"]);

    // Secrets in the arguments of a command check are also redacted from its output. The script
    // uses `cut` to print the password `canar2` without its URL, which must be redacted too.
    let check = r#"- name: echo
  command: [/bin/sh, -c, 'echo "$@" $(echo "$2" | cut -b14-19); exit 2', sh,
    "http://h/x?token=canary1", "postgres://u:canar2@db", PGPASSWORD=canar3,
    -H, "Authorization: Bearer canar4"]"#;
    fs::write(&file, check).unwrap();
    let probed = node.ask(&["check", "test", &file]).stdout;
    assert!(probed.contains("token=<secret>") && !probed.contains("canar"), "{probed}");

    assert_has(&test("hanging").stderr, &["timeout"]);

    // The command gets the notice in environment variables and as JSON on its standard input.
    // `$(id)` in the subject is not executed.
    test("good").printed();
    let expected = format!("down [test] $(id) {user}\n{{\"schema\":1,");
    assert_has(&fs::read_to_string(out).unwrap(), &[&expected]);
}
