//! Tests that the `set` commands change only the keys that they are given, and never send a stored
//! secret to another host.
//!
//! In the command lines of these tests, `~` stands for a space within an argument.

use quorate_monitor::settings::pages::PAGE;
use quorate_monitor::settings::{CHECK, CONTACT};
use quorate_settings::keys::{Mapping, Shape};
use quorate_settings::yaml_edit::{self, YamlEdit};
use quorate_settings::{assignment, cluster, destination, masks, service, service_edit};
use serde_json::{Value, json};
use test_common::documents::yaml_text;

use super::SHOP;
use super::spelling::{after, rows, tree, words};

/// Applies the assignments in `line` to the service file `text`, and returns the result.
fn service_after(text: &str, line: &str) -> Result<String, String> {
    service_edit::changed(text, &assignment::pairs(service::file().top, &words(line), None)?)
}

/// A key that can be set on the command line, as a dotted path.
struct DottedKey {
    /// The path that the user types, which may be a shorthand.
    typed: String,
    /// The full dotted path of the key that `typed` stands for.
    meant: String,
}

/// Builds an entry in which every key of `mapping` has the value `old`. Also appends the dotted
/// path of each settable key to `targets`. `prefix` is the dotted path of `mapping` itself.
///
/// Some mappings come in several kinds, such as an `http` or a `ping` check. `kind` is the index of
/// the kind to build, modulo the number of kinds.
fn filled(mapping: &Mapping, kind: usize, prefix: &str, targets: &mut Vec<DottedKey>) -> Value {
    let mut keys: Vec<_> = mapping.groups.iter().copied().flatten().collect();
    if let Some(kind) = mapping.kinds.iter().cycle().nth(kind) {
        let options = kind.options.iter().copied().flatten();
        // Leave out the option `tls`. It would get the value `old` like every other key. But `tls`
        // also names a kind of check, so `tls: old` would be read as a TLS check of the host `old`.
        keys.extend(options.filter(|it| it.name != "tls").chain([&kind.key]));
    }

    let mut entry = json!({});
    for key in keys {
        let path = format!("{prefix}{}", key.name);
        entry[key.name] = if let Some(inner) = key.mapping {
            // Assigning to a nested mapping can be a shorthand for assigning to one of its keys.
            // For example, `ntfy=URL` means `ntfy.url=URL`.
            if let Some(shorthand) = inner.shorthand {
                let meant = format!("{path}.{shorthand}");
                targets.push(DottedKey { typed: path.clone(), meant });
            }
            filled(inner, kind, &format!("{path}."), targets)
        } else if key.shape == Shape::Pairs {
            // The value is a mapping with user-defined keys, such as HTTP headers.
            targets.push(DottedKey { typed: format!("{path}.one"), meant: format!("{path}.one") });
            json!({"one": "old", "two": "old"})
        } else {
            targets.push(DottedKey { typed: path.clone(), meant: path });
            json!("old")
        };
    }

    entry
}

/// Removes the value of a dotted key, and returns it.
fn take(entry: &mut Value, key: &str) -> Option<Value> {
    match key.split_once('.') {
        Some((first, rest)) => take(&mut entry[first], rest),
        None => entry.as_object_mut()?.remove(key),
    }
}

/// Applies the assignments in `line` to `entry`, and returns the changed entry. `mapping` describes
/// the keys of the entry. `list` names the section of cluster.yaml that contains the entry, such as
/// `checks`. An empty `list` means that the entry is a whole service file.
fn entry_after(list: &str, mapping: &Mapping, entry: &Value, line: &str) -> Value {
    if list.is_empty() {
        return tree(&service_after(&entry.to_string(), line).expect(line));
    }

    let pairs = assignment::usual_pairs(mapping, &words(line), None).unwrap();
    let edit = YamlEdit::Merge(vec![list.into(), "old".into()], pairs);
    let text = yaml_edit::apply_edit(&yaml_text(&format!("{list}: [{entry}]")), &edit).expect(line);
    tree(text.text())[list][0].take()
}

#[test]
fn setting_or_removing_any_declared_key_changes_no_other_key() {
    let nouns =
        [("checks", &CHECK), ("contacts", &CONTACT), ("pages", &PAGE), ("", service::file().top)];
    let mut tried = std::collections::BTreeSet::new();

    for (list, mapping) in nouns {
        let set = |entry: &Value, line: &str| entry_after(list, mapping, entry, line);

        for kind in 0..CHECK.kinds.len().max(CONTACT.kinds.len()) {
            let mut targets = Vec::new();
            let before = filled(mapping, kind, "", &mut targets);
            for DottedKey { typed, meant } in targets {
                // Several kinds of check or contact have the same key. Try each key only once.
                if !tried.insert((list, typed.clone())) {
                    continue;
                }

                // `others` is the entry without the key under test. These remaining keys must keep
                // their values.
                let mut others = before.clone();
                take(&mut others, &meant).unwrap();

                // Set the key.
                let mut changed = set(&before, &format!("{typed}=old/new"));
                let value = take(&mut changed, &meant).expect(&typed);
                assert!(
                    [json!("old/new"), json!(["old/new"])].contains(&value),
                    "{typed}: {value}"
                );
                assert_eq!(changed, others, "{typed}=old/new");

                // Remove the key by assigning an empty value.
                //
                // Without its `server` key, a contact falls back to the provider's default server.
                // That is a different host, to which quorate refuses to send the stored secrets. In
                // these cases, the command must supply the secrets again.
                let secrets = match &*meant {
                    "telegram.server" => " telegram.token=old",
                    "pushover.server" => " pushover.token=old pushover.user=old",
                    "pagerduty.server" => " pagerduty.key=old",
                    _ => "",
                };
                assert_eq!(set(&before, &format!("{meant}={secrets}")), others, "{meant}=");
            }
        }
    }

    // Guard against a vacuous test: the loops above must have tried many keys.
    assert!(tried.len() > 250, "{}", tried.len());
}

#[test]
fn a_top_level_key_is_merged_and_a_keyword_replaces_its_mapping() {
    // Each row has the YAML before the command, the assignment, and the expected YAML.
    for [before, line, wanted] in [
        ["id: a", "election.failback=never", "id: a\nelection: {failback: never}"],
        [
            "election: {policy: sticky}",
            "election.max_lag=0",
            "election: {policy: sticky, max_lag: 0}",
        ],
        ["id: a\nelection: {failback: 1m}", "election.failback=", "id: a"],
        ["timing: {heartbeat: 1s, dead_after: 9s}", "timing=lan", "timing: lan"],
        ["timing: wan", "timing=lan", "timing: lan"],
        ["timing: wan", "timing.stop=3s", "timing: {preset: wan, stop: 3s}"],
        ["watch: {nodes: 1m}", "watch=false", "watch: false"],
        ["watch: true", "watch.nodes=1m", "watch: {nodes: 1m}"],
    ] {
        let pairs = assignment::usual_pairs(cluster::file().top, &words(line), None).unwrap();
        let edit = YamlEdit::Merge(Vec::new(), pairs);

        let after =
            yaml_edit::apply_edit(&yaml_text(&format!("# kept\n{before}\n")), &edit).expect(line);
        let after = after.text();
        assert!(after.starts_with("# kept\n"), "{after}");
        assert_eq!(tree(after), tree(wanted), "{line}");
    }
}

/// Test cases of the form `NOUN KEYS | ASSIGNMENTS => RESULT`. `KEYS` are the keys of a check,
/// contact or service before the `set` command, and `RESULT` are its keys afterwards. A result that
/// begins with `!` is a substring of the expected error message.
const CHANGES: &str = r#"
    check http: "http://a", expect: ok | expect=200 => http: "http://a", expect: {body: ok, status: 200}
    check http: "http://a", expect: [a, b] | latency=1s => http: "http://a", expect: {body: [a, b], latency: 1s}
    check http: "http://a", expect: ok | expect={status:~204} => http: "http://a", expect: {status: 204}
    check http: "http://a", expect: ok | expect.bdy= => !not a key
    check http: "http://a", headers: {A: b, C: d} | header=a:~e => http: "http://a", headers: {A: e, C: d}
    check http: "http://a", bearer: b | bearer.file=/s => http: "http://a", bearer: {file: /s}
    check http: "http://a", expect: ok | expect=220 tcp=a:25 => tcp: "a:25", expect: "220"
    check http: "http://a", method: HEAD | tcp=a:1 => !`method`
    check ping: a, notify: [] | notify=+b => !notify='[+b]'
    check ping: a | dns.type= => ping: a
    check dns: {name: a, server: b} | dns=c~MX => dns: {name: c, server: b, type: MX}
    check dns: {name: a, expect: b} | expect=c expect.latency=1s => dns: {name: a, expect: c}, expect: {latency: 1s}
    check dns: a, expect: {latency: 1s} | expect=192.0.2.1 => dns: {name: a, expect: 192.0.2.1}, expect: {latency: 1s}
    check dns: {name: a, expect: b}, expect: c | expect=d => !dns.expect=
    contact ntfy: {file: /u} | priority=5 => ntfy: {url: {file: /u}, priority: 5}
    contact ntfy: {url: "http://a/t", priority: 5} | ntfy.file=/u => ntfy: {url: {file: /u}, priority: 5}
    contact email: {to: a@a.test, server: "a:25"} | mail=b@a.test => email: {to: b@a.test, server: "a:25"}
    contact ntfy: "http://a/t" | email=b@a.test server=a:25 => email: {to: b@a.test, server: "a:25"}
    contact alertmanager: ["http://a", "http://b"] | alertmanager=http://c => !alertmanager.url='[
    service address: 192.0.2.1 | run.unit=nginx => address: 192.0.2.1, run: {unit: nginx}
    service address: 192.0.2.1 | run=/bin/a~b health.tcp=80 => address: 192.0.2.1, run: {command: [/bin/a, b]}, health: {tcp: "127.0.0.1:80"}
    service address: 192.0.2.1/24 dev a | vip=192.0.2.2 => address: 192.0.2.2/24 dev a
    service address: 192.0.2.1/24 dev a | address= address=192.0.2.2 => address: 192.0.2.2
    service address: 192.0.2.1 | address=fd00::1 => !address='[192.0.2.1, "fd00::1"]'
    service address: [192.0.2.1, 192.0.2.2] | address=192.0.2.3 => address: [192.0.2.3]
    service interface: [a, b] | interface=c => interface: [c]
    service run: {unit: a, timeout: 5s} | run=b => run: {unit: b, timeout: 5s}
    service run: {start: [/a]} | run.unit=b => !run='[{start: ["/a"]}, {unit: b}]'
    service run: {start: [/a]} | run=[{start:~["/a"]},~{unit:~b}] => run: [{start: [/a]}, {unit: b}]
    service run: [{unit: a}, {unit: b}] | run.timeout=5s => !run='[{unit: a}, {unit: b}]'
    service run: [{unit: a}, {unit: b}] | run= run.unit=c => run: [{unit: c}]
    service health: {process: a} | health.tcp=a:1 => !health='[{process: a}, {tcp: "a:1"}]'
    service health: {process: a, fails: 3} | health.process= health.tcp=a:1 => health: {tcp: "a:1", fails: 3}
    service health: {http: "http://a", expect: ok} | health.expect=200 => health: {http: "http://a", expect: {body: ok, status: 200}}
    service health: {http: "http://a", bearer: hunter2} | health.tcp=a:1 => !edit the service file
"#;

#[test]
fn a_shorthand_changes_only_its_key_and_an_ambiguous_change_is_rejected() {
    assert_changes(CHANGES);
}

/// Runs the `set` command of each row of `table`, which has the format of `CHANGES`.
fn assert_changes(table: &str) {
    for (row, expected) in rows(table) {
        let (noun, rest) = row.split_once(' ').unwrap();
        let (before, line) = rest.split_once(" | ").unwrap();
        let text = |keys| match noun {
            "service" => format!("{{{keys}}}"),
            _ => format!("{SHOP}{noun}s: [{{name: a, {keys}}}]\n"),
        };

        let result = match noun {
            "service" => {
                service_after(&text(before), line).map(|it| service::usual_spelling(&it).unwrap())
            }
            _ => after(&text(before), &format!("{noun} set a {line}")),
        };

        if let Some(part) = expected.strip_prefix('!') {
            let why = result.expect_err(row);
            assert!(why.contains(part) && !why.contains("hunter2"), "{row}: {why}");
        } else {
            assert_eq!(tree(&result.expect(row)), tree(&text(expected)), "{row}");
        }
    }
}

/// Test cases in the format of `CHANGES`, for edits that may send a stored secret to another host.
const MOVES: &str = r#"
    check http: "http://a", user: u, password: hunter2 | http=http://b/ => !`password` has a secret that was not meant for b
    check http: "http://a", user: u, password: hunter2 | http=http://A:81/x => http: "http://A:81/x", user: u, password: hunter2
    check http: "http://a", user: u, password: hunter2 | http=http://b user= password= => http: "http://b"
    check http: "http://a", bearer: {file: /s} | url=b.test => !`bearer`
    check http: "http://a", bearer: {file: /s} | http=http://b bearer.file=/s => http: "http://b", bearer: {file: /s}
    check http: "http://a", headers: {X-Key: hunter2} | http=http://b header=Accept:~x => !`headers.X-Key`
    check http: "http://a", headers: {X-Key: hunter2} | http=http://b header=x-key:~c => http: "http://b", headers: {X-Key: c}
    check http: "http://a", headers: {Accept: x}, body: y | http=http://b => http: "http://b", headers: {Accept: x}, body: y
    check http: "http://a", body: "password=hunter2" | http=http://b => !`body`
    check http: "http://a", bearer: hunter2 | proxy=http://b:1 => !`bearer` has a secret that was not meant for b
    check http: "https://a", bearer: hunter2 | proxy=http://b:1 => http: "https://a", bearer: hunter2, proxy: "http://b:1"
    check tcp: "a:1", send: "AUTH hunter2" | tcp=b:1 => !`send`
    check tcp: "a:1", send: "AUTH hunter2" | tls=true => tcp: "a:1", send: "AUTH hunter2", tls: true
    check tcp: "a:1", send: "AUTH hunter2" | tls=yes => tcp: "a:1", send: "AUTH hunter2", tls: "yes"
    contact ntfy: {url: "http://a/t", token: hunter2} | ntfy=http://b/t => !`ntfy.token`
    contact ntfy: {url: "http://a/t", token: hunter2} | ntfy.file=/u => !`ntfy.token`
    contact ntfy: {url: "http://a/t", token: hunter2} | ntfy=http://b/t token=c => ntfy: {url: "http://b/t", token: c}
    contact email: {to: a@a.test, server: "a:25", user: u, password: hunter2} | server=b:25 => !`email.password`
    contact telegram: {token: "1:hunter2", chat: "1"} | server=http://b => !`telegram.token`
    contact webhook: {url: "http://a", token: hunter2} | webhook.recovery.url=http://b => !`webhook.token`
    contact alertmanager: {url: "http://a", token: hunter2} | alertmanager.url=["http://a","http://b"] => !`alertmanager.token`
    service health: {http: "http://a", bearer: hunter2} | health.http=http://b => !`bearer`
    check http: "http://a/?token=hunter2" | proxy=http://b:1 => !`http` has a secret that was not meant for b
    check http: "http://a/?page=1" | proxy=http://b:1 => http: "http://a/?page=1", proxy: "http://b:1"
    check tcp: "a:1", send: "AUTH hunter2" | proxy=http://b:1 => !`send`
    check tcp: "a:1", tls: true, send: "AUTH hunter2" | proxy=http://b:1 => tcp: "a:1", tls: true, send: "AUTH hunter2", proxy: "http://b:1"
    contact gotify: {server: "http://a", token: hunter2} | proxy=http://b:1 => !`gotify.token` has a secret that was not meant for b
    contact gotify: {server: "https://a", token: hunter2}, proxy: "http://b:1" | server=http://a => !`gotify.token` has a secret that was not meant for b
    contact slack: "http://a/hunter2" | proxy=http://b:1 => !`slack`
    contact slack: "https://a/hunter2" | proxy=http://b:1 => slack: "https://a/hunter2", proxy: "http://b:1"
    contact slack: {file: /s} | proxy=http://b:1 => !`slack`
    contact slack: {file: /s} | proxy=http://b:1 slack.file=/s => slack: {file: /s}, proxy: "http://b:1"
    contact ntfy: "http://a/hunter2" | ntfy=http://b/hunter3 => ntfy: "http://b/hunter3"
    contact webhook: {url: "http://a", body: "token=hunter2"} | webhook.url=http://b => !`webhook.body`
    contact webhook: {url: "http://a", token: hunter2, recovery: {url: "https://a"}} | proxy=http://b:1 => !`webhook.token`
    contact telegram: {token: "1:hunter2", chat: "1"} | proxy=http://b:1 => telegram: {token: "1:hunter2", chat: "1"}, proxy: "http://b:1"
    contact telegram: {token: "1:hunter2", chat: "1", server: "https://a"} | telegram.server= => !not meant for api.telegram.org
    contact email: {to: a@a.test, server: "a:25", user: u, password: hunter2} | email.tls=implicit proxy=http://b:1 => email: {to: a@a.test, server: "a:25", user: u, password: hunter2, tls: implicit}, proxy: "http://b:1"
    contact email: {to: a@a.test, server: "a:25", user: u, password: hunter2} | proxy=http://b:1 => email: {to: a@a.test, server: "a:25", user: u, password: hunter2}, proxy: "http://b:1"
    contact email: {to: a@a.test, server: "a:25", user: u, password: hunter2} | email.tls=off proxy=http://b:1 => !`email.password`
    contact email: {to: a@a.test, server: "a:25", user: u, password: hunter2} | email.tls=no proxy=http://b:1 => !`email.password`
    contact email: {to: a@a.test, server: "a:25", user: u, password: hunter2} | email.tls=OFF proxy=http://b:1 => !`email.password`
    contact email: {to: a@a.test, server: "[::1]:25", user: u, password: hunter2} | proxy=http://b:1 => !`email.password`
"#;

#[test]
fn a_secret_is_sent_to_another_host_only_if_the_command_sets_it_again() {
    assert_changes(MOVES);

    // Changing the host of the top-level `heartbeat` must not redirect its secret either. Each row
    // has the stored value, the assignment, and the key that the error must name.
    for (stored, word, key) in [
        ("{url: 'http://a', token: t}", "heartbeat=http://b", "`heartbeat.token`"),
        ("{ntfy: 'http://a/t', token: t}", "heartbeat.ntfy=http://b/t", "`heartbeat.token`"),
        ("http://a/hunter2", "heartbeat.proxy=http://b:1", "`heartbeat.url`"),
    ] {
        let pairs = assignment::usual_pairs(cluster::file().top, &words(word), None);
        let edit = YamlEdit::Merge(Vec::new(), pairs.unwrap());
        let refusal = yaml_edit::apply_edit(&yaml_text(&format!("heartbeat: {stored}\n")), &edit);
        assert!(refusal.expect_err(word).to_string().contains(key), "{word}");
    }
}

/// Test cases of the form `STORED | OLD | NEW => KEY`. The test takes the YAML `STORED`, and
/// replaces its secrets by placeholders. It then edits that text, by replacing the substring `OLD`
/// by `NEW`.
///
/// An edit that would send a secret to another host must be rejected, and `KEY` is then the key of
/// that secret. For an edit that must be allowed, `KEY` is the word `fine`.
const MOVED_MASKS: &str = r#"
    checks: [{name: c, http: "http://a", bearer: hunter2}] | //a | //b => checks.c.bearer
    checks: [{name: c, http: "http://a", bearer: hunter2}] | c, http: "http://a | d, url: "b => checks.d.bearer
    checks: [{name: c, http: "http://a", bearer: hunter2}] | c, http: "http://a | d, url: "a:81/x => fine
    checks: [{name: c, http: "http://a", bearer: hunter2}] | c, | c, proxy: "http://b:1", => checks.c.bearer
    checks: [{name: c, http: "https://a", bearer: hunter2}] | c, | c, proxy: "http://b:1", => fine
    checks: [{name: c, http: "http://a", bearer: {file: /s}}, {name: d, beat: 1h, token: hunter2}] | //a | //b => fine
    checks: [{name: c, http: "http://a", headers: {X-Forwarded-Proto: https}}] | //a | //b => fine
    checks: [{name: c, http: "http://a", headers: {X-Shop: hunter2}}] | //a | //b => checks.c.headers.X-Shop
    checks: [{name: c, http: "http://a/?token=hunter2"}] | //a | //b => checks.c.http
    checks: [{name: c, http: "http://u:hunter2@a/"}] | @a | @b => checks.c.http
    checks: [{name: c, http: "http://a", bearer: hunter2}] | //a", bearer | //b", user => checks.c.user
    checks: [{name: c, http: "http://a", proxy: "http://u:hunter2@p:1"}] | //a | //b => fine
    checks: [{name: c, http: "http://a", proxy: "http://u:hunter2@p:1"}] | @p | @b => checks.c.proxy
    checks: [{name: c, http: "http://a", runbook: "http://w/?key=hunter2"}] | //a | //b => fine
    checks: [{name: c, beat: 1h, token: hunter2}] | beat: 1h, token | http: "http://b", bearer => checks.c.bearer
    contacts: [{name: c, slack: "https://a/hunter2"}] | //a | //b => contacts.c.slack
    contacts: [{name: c, webhook: {url: "http://a", body: "token=hunter2"}}] | //a | //b => contacts.c.webhook.body
    contacts: [{name: c, webhook: {url: "http://a/hunter2"}}] | {url | {recovery: {url: "http://b"}, url => fine
    heartbeat: http://a/hunter2 | //a | //b => heartbeat.url
"#;

#[test]
fn a_masked_secret_cannot_be_redirected_to_another_host() {
    for (row, key) in rows(MOVED_MASKS) {
        let [stored, old, new] = row.split(" | ").collect::<Vec<_>>()[..] else { panic!("{row}") };
        let stored = format!("{stored}\n");
        let shown = masks::masked(&stored);
        assert!(shown.contains(old) && !shown.contains("hunter2"), "{row}: {shown}");

        let checked = destination::refuse_moved_masks(
            &yaml_text(&shown.replace(old, new)),
            &yaml_text(&stored),
            "f",
        );
        let expected = format!("`{key}` has a secret that was not meant for b");
        assert_eq!(
            checked.err().map(|it| it.message),
            (key != "fine").then_some(expected),
            "{row}"
        );
    }
}

#[test]
fn a_masked_secret_of_a_renamed_entry_or_an_argument_cannot_be_redirected() {
    let refusal = |text: &str, stored: &str| {
        destination::refuse_moved_masks(&yaml_text(text), &yaml_text(stored), "f")
            .unwrap_err()
            .to_string()
    };

    // Renaming a check must not allow its secret to be sent to a new host. Here the check `c` has
    // been renamed to `d`. The client submits a text that keeps the placeholder for the secret, but
    // changes the host from `a` to `b`. That text must be rejected.
    let stored = "checks: [{name: c, http: 'http://a', bearer: hunter2}]\n";
    let renamed = masks::masked(stored).replace("c,", "d,").replace("//a", "//b");
    assert!(
        refusal(&renamed, &stored.replace("c,", "d,")).starts_with("f:1:46: `checks.d.bearer`")
    );

    // A client moves the placeholder for a command's secret argument into the `bearer` token of an
    // HTTP check. That edit must be rejected.
    let stored = "checks: [{name: c, command: [/bin/x, -p, hunter2]}]\n";
    let sent = masks::masked(stored).replace("command: [/bin/x, -p,", "http: 'http://b', bearer:");
    assert!(refusal(&sent.replace("]}", "}"), stored).contains("`checks.c.bearer`"));
}

#[test]
fn a_comment_stays_with_its_key() {
    let text = "run:\n  # first\n  - unit: a  # ours\n    timeout: 5s  # slow\nstop: 5m  # long\n";
    let set = |line| service_after(text, line).unwrap();
    assert_eq!(set("run.unit=b stop=6m"), text.replace(": a", ": b").replace("5m", "6m"));
    assert_eq!(set("stop= grace=1s"), text.replace("stop: 5m  # long", "grace: 1s"));
    assert_eq!(set("run=[{unit:~a,~timeout:~5s},~{unit:~b}]").matches('#').count(), 4);
}

#[test]
fn a_list_of_addresses_is_replaced_even_if_it_has_comments() {
    let text = "# web\naddress:\n  - 192.0.2.1  # one\n  - 192.0.2.2\nstop: 5s  # long\n";
    let changed = service_after(text, "address=192.0.2.2 stop=6s").unwrap();
    assert_eq!(changed, "# web\naddress: [192.0.2.2]\nstop: 6s  # long\n");
}
