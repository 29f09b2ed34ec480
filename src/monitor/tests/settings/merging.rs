//! `set` changes the keys that it is given, and nothing else.

use quorate_config::settings::keys::{Mapping, Shape};
use quorate_config::settings::yaml_edit::{self, YamlEdit};
use quorate_config::settings::{assignment, cluster, service, service_edit};
use quorate_monitor::settings::pages::PAGE;
use quorate_monitor::settings::{CHECK, CONTACT};
use serde_json::{Value, json};

use super::SHOP;
use super::spelling::{after, rows, tree, words};

fn service_after(text: &str, line: &str) -> Result<String, String> {
    service_edit::changed(text, &assignment::pairs(service::file().top, &words(line), None)?)
}

/// An entry with every declared key, and with the kind number `kind` wherever there are kinds.
/// `targets` gets each dotted key that can be typed, and the dotted key that it stands for.
fn filled(mapping: &Mapping, kind: usize, prefix: &str, targets: &mut Vec<[String; 2]>) -> Value {
    let mut keys: Vec<_> = mapping.groups.iter().copied().flatten().collect();
    if let Some(kind) = mapping.kinds.iter().cycle().nth(kind) {
        let options = kind.options.iter().copied().flatten();
        // With a text as its value, this option would select another kind.
        keys.extend(options.filter(|it| it.name != "tls").chain([&kind.key]));
    }
    let mut entry = json!({});
    for key in keys {
        let path = format!("{prefix}{}", key.name);
        entry[key.name] = if let Some(inner) = key.mapping {
            targets.extend(inner.shorthand.map(|it| [path.clone(), format!("{path}.{it}")]));
            filled(inner, kind, &format!("{path}."), targets)
        } else if key.shape == Shape::Pairs {
            targets.push([format!("{path}.one"), format!("{path}.one")]);
            json!({"one": "old", "two": "old"})
        } else {
            targets.push([path.clone(), path]);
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

#[test]
fn setting_or_removing_any_declared_key_changes_no_other_key() {
    let nouns =
        [("checks", &CHECK), ("contacts", &CONTACT), ("pages", &PAGE), ("", service::file().top)];
    let mut tried = std::collections::BTreeSet::new();
    for (list, mapping) in nouns {
        let set = |entry: &Value, word: &str| {
            if list.is_empty() {
                return tree(&service_after(&entry.to_string(), word).expect(word));
            }
            let pairs = assignment::usual_pairs(mapping, &words(word), None).unwrap();
            let edit = YamlEdit::Merge(vec![list.into(), "old".into()], pairs);
            tree(&yaml_edit::apply_edit(&format!("{list}: [{entry}]"), &edit).expect(word))[list][0]
                .take()
        };
        for kind in 0..CHECK.kinds.len().max(CONTACT.kinds.len()) {
            let mut targets = Vec::new();
            let before = filled(mapping, kind, "", &mut targets);
            for [typed, meant] in
                targets.into_iter().filter(|it| tried.insert((list, it[0].clone())))
            {
                let mut others = before.clone();
                take(&mut others, &meant).unwrap();
                let mut changed = set(&before, &format!("{typed}=old/new"));
                let value = take(&mut changed, &meant).expect(&typed);
                assert!(
                    [json!("old/new"), json!(["old/new"])].contains(&value),
                    "{typed}: {value}"
                );
                assert_eq!(changed, others, "{typed}=old/new");
                assert_eq!(set(&before, &format!("{meant}=")), others, "{meant}=");
            }
        }
    }
    assert!(tried.len() > 250, "{}", tried.len());
}

#[test]
fn a_top_level_key_is_merged_and_a_keyword_replaces_its_mapping() {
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
        let after = yaml_edit::apply_edit(&format!("# kept\n{before}\n"), &edit).expect(line);
        assert!(after.starts_with("# kept\n"), "{after}");
        assert_eq!(tree(&after), tree(wanted), "{line}");
    }
}

/// A result that begins with `!` is a part of the refusal.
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
fn a_short_form_changes_only_its_key_and_an_ambiguous_change_is_refused() {
    assert_changes(CHANGES);
}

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
    contact ntfy: {url: "http://a/t", token: hunter2} | ntfy=http://b/t => !`ntfy.token`
    contact ntfy: {url: "http://a/t", token: hunter2} | ntfy.file=/u => !`ntfy.token`
    contact ntfy: {url: "http://a/t", token: hunter2} | ntfy=http://b/t token=c => ntfy: {url: "http://b/t", token: c}
    contact email: {to: a@a.test, server: "a:25", user: u, password: hunter2} | server=b:25 => !`email.password`
    contact telegram: {token: "1:hunter2", chat: "1"} | server=http://b => !`telegram.token`
    contact webhook: {url: "http://a", token: hunter2} | webhook.recovery.url=http://b => !`webhook.token`
    contact alertmanager: {url: "http://a", token: hunter2} | alertmanager.url=["http://a","http://b"] => !`alertmanager.token`
    service health: {http: "http://a", bearer: hunter2} | health.http=http://b => !`bearer`
"#;

#[test]
fn a_secret_goes_to_another_host_only_if_the_command_names_it() {
    assert_changes(MOVES);
    let pairs = assignment::usual_pairs(cluster::file().top, &words("heartbeat=http://b"), None);
    let edit = YamlEdit::Merge(Vec::new(), pairs.unwrap());
    let refusal = yaml_edit::apply_edit("heartbeat: {url: 'http://a', token: t}\n", &edit);
    assert!(refusal.unwrap_err().to_string().contains("`heartbeat.token`"));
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
fn a_list_of_addresses_is_replaced_although_it_has_comments() {
    let text = "# web\naddress:\n  - 192.0.2.1  # one\n  - 192.0.2.2\nstop: 5s  # long\n";
    let changed = service_after(text, "address=192.0.2.2 stop=6s").unwrap();
    assert_eq!(changed, "# web\naddress: [192.0.2.2]\nstop: 6s  # long\n");
}
