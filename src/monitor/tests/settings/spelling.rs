//! Tests of alternative spellings of checks, contacts, maintenance windows and services, as users
//! of other tools may type them. Each input is either stored in its canonical spelling, or rejected
//! with a helpful error.

use std::ffi::OsString;

use quorate_cli::parse;
use quorate_monitor::commands::entry::EntryCommand;
use quorate_monitor::commands::window::{in_one_zone, local_date};
use quorate_monitor::settings::{self, review};
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::{assignment, cluster, service, service_edit, time, yaml_edit};
use quorate_system::clock::wall_text_of_seconds;
use serde_json::Value;

use super::{SHOP, assert_refused};
use test_common::documents::{stored, yaml_text};
use test_common::skipping::has_time_zones;

/// Splits each line of `table`, which has the form `INPUT => RESULT`, into its two parts.
pub(super) fn rows(table: &str) -> impl Iterator<Item = (&str, &str)> {
    table.trim().lines().map(|row| row.trim().split_once(" => ").expect(row))
}

/// Parses the YAML `text` into a JSON value, so that texts can be compared regardless of layout.
pub(super) fn tree(text: &str) -> Value {
    serde_json::from_str(&yaml_edit::changes::as_json(&yaml_text(text))).unwrap()
}

/// Splits a command line into arguments at spaces. A `~` stands for a space within an argument.
pub(super) fn words(line: &str) -> Vec<String> {
    line.split(' ').map(|word| word.replace('~', " ")).collect()
}

/// Applies the command `line` to the cluster.yaml `before`, and returns the result or the error
/// message.
pub(super) fn after(before: &str, line: &str) -> Result<String, String> {
    let sorted = parse::sort(words(line).into_iter().map(OsString::from));
    let command = sorted.and_then(|mut it| EntryCommand::parse(&mut it.args));
    let settings = settings::parse(before).unwrap();
    let edits = command.map_err(|error| error.to_string())?.edits(settings.as_ref())?;
    yaml_edit::write(before, &edits).map_err(|error| error.to_string())
}

/// Asserts that the section `list` (such as `checks`) of the cluster.yaml `text` has a single
/// entry, which is named `a` and has exactly the YAML `keys`. `typed` is the user's input, for the
/// failure message.
///
/// Also asserts that `text` uses only canonical spellings. A committed file must not contain
/// alternative spellings, because other releases might read them differently.
#[track_caller]
fn assert_stored(text: &str, list: &str, keys: &str, typed: &str) {
    assert_eq!(tree(text)[list], tree(&format!("[{{name: a, {keys}}}]")), "{typed}");
    assert!(ClusterDocument::committed(text).unwrap().config.is_understood, "{typed}");
    assert_eq!(cluster::usual_spelling(text, "").unwrap(), text, "{typed}");
}

/// Test cases of the form `ARGUMENTS => KEYS`: the arguments of `check add a`, and the keys that
/// must be stored. A `~` stands for a space within an argument.
const ADDED_CHECKS: &str = r#"
    https://shop.lan/?a=b => http: "https://shop.lan/?a=b"
    url=https://shop.lan => http: "https://shop.lan"
    URL=https://shop.lan => http: "https://shop.lan"
    HTTP=https://shop.lan => http: "https://shop.lan"
    https=https://shop.lan => http: "https://shop.lan"
    https=shop.lan/up => http: "https://shop.lan/up"
    http=shop.lan => http: "http://shop.lan"
    http=shop:8080/up => http: "http://shop:8080/up"
    http=shop.lan:443 => http: "https://shop.lan:443"
    http=10.0.0.5 port=8080 => http: "http://10.0.0.5:8080"
    http=shop.lan port=8443 => http: "https://shop.lan:8443"
    tcp=https://shop.lan/ port=8443 => tcp: "shop.lan:8443"
    http=<https://shop.lan/> => http: "https://shop.lan/"
    http=“https://shop.lan/” => http: "https://shop.lan/"
    http=http://me:p%40ss@shop.lan/ => http: "http://shop.lan/", user: me, password: p@ss
    http://a user=me:a:b => http: "http://a", user: me, password: "a:b"
    http://a username=me pass=1234 => http: "http://a", user: me, password: "1234"
    http://a expect=200 => http: "http://a", expect: {status: 200}
    http://a expect=2xx => http: "http://a", expect: {status: 2xx}
    http://a expect=200-299 => http: "http://a", expect: {status: 200-299}
    http://a expect=200,301 => http: "http://a", expect: {status: [200, 301]}
    http://a expect=200 keyword=ok => http: "http://a", expect: {status: [200], body: ok}
    http://a expect=ok status=200 => http: "http://a", expect: {body: ok, status: [200]}
    http://a expect.body=200 => http: "http://a", expect: {body: "200"}
    http://a expect=2027 => http: "http://a", expect: "2027"
    http://a accepted_statuscodes=200-299,401 => http: "http://a", expect: {status: [200-299, 401]}
    http://a expect.code=204 => http: "http://a", expect: {status: [204]}
    http://a keyword=42 => http: "http://a", expect: {body: "42"}
    http://a regex=v\d latency=1s => http: "http://a", expect: {matches: 'v\d', latency: 1s}
    http://a json./ok=true => http: "http://a", expect: {json: {/ok: true}}
    http://a header=A:~b header=C:d => http: "http://a", headers: {A: b, C: d}
    http://a data=a=b => http: "http://a", body: a=b
    http://a insecure public => http: "http://a", insecure: true, public: true
    http://a ignoreTls=1 upsideDown=0 => http: "http://a", insecure: true, invert: false
    http://a maxredirects=3 => http: "http://a", redirects: 3
    http://a redirects=no => http: "http://a", redirects: 0
    http://a family=6 => http: "http://a", family: ipv6
    http://a cacert=/etc/ca.pem => http: "http://a", ca: {file: /etc/ca.pem}
    http://a proxy=squid:3128 => http: "http://a", proxy: "http://squid:3128"
    http://a runbook=wiki.test/a => http: "http://a", runbook: "https://wiki.test/a"
    http://a interval=60s retryInterval=20s => http: "http://a", every: 60s, confirm: 20s
    http://a every=hourly => http: "http://a", every: 1h
    http://a fall=3 rise=2 => http: "http://a", fails: 3, rises: 2
    http://a failure-threshold=3 => http: "http://a", fails: 3
    http://a enabled=false => http: "http://a", paused: true
    type=http url=http://a => http: "http://a"
    type=ping hostname=nas => ping: nas
    type=port host=db port=5432 => tcp: "db:5432"
    tcp://db.lan:5432 => tcp: "db.lan:5432"
    url=icmp://nas.lan => ping: nas.lan
    url=tls://mail.test:993 => tls: "mail.test:993"
    udp://a:7 send=hi => udp: "a:7", send: hi
    tcp=tcp://db.lan:5432 => tcp: "db.lan:5432"
    tcp=db.lan port=5432 => tcp: "db.lan:5432"
    tcp=db.lan~5432 => tcp: "db.lan:5432"
    tcp=::1 port=22 => tcp: "[::1]:22"
    tcp=postgres://me:pw@db/shop => tcp: "db:5432"
    tcp=https://shop.lan/ => tcp: "shop.lan:443"
    tcp=a:25 expect=220 => tcp: "a:25", expect: "220"
    tcp=a:25 expect=220 latency=1s => tcp: "a:25", expect: {body: "220", latency: 1s}
    tcp=a:1 send=PING\r\n expect=+PONG\r\n => tcp: "a:1", send: "PING\r\n", expect: "+PONG\r\n"
    tcp=a:1 send=stats\n => tcp: "a:1", send: "stats\n"
    tcp=a:1 send=\x01\x00 => tcp: "a:1", send: "\x01\0"
    tcp=a:1 send={"a":"b\r\n"}\n => tcp: "a:1", send: "{\"a\":\"b\\r\\n\"}\n"
    tcp=a:1 send=C:\new => tcp: "a:1", send: 'C:\new'
    tls=https://shop.lan/health => tls: "shop.lan:443"
    tls=https://shop.lan:8443 => tls: "shop.lan:8443"
    tls=shop.lan/health => tls: shop.lan
    ssl=shop.lan expires-in=2w => tls: shop.lan, expires_in: 14d
    icmp=nas.lan => ping: nas.lan
    ping=http://nas.lan:5000/ => ping: nas.lan
    ping=10.0.0.100~ => ping: 10.0.0.100
    domain=https://example.net/ => domain: example.net
    dns=a.test type=mx => dns: {name: a.test, type: mx}
    dns=a.test server=10.0.0.53 => dns: {name: a.test, server: 10.0.0.53}
    dns=a.test expect=10.0.0.1 => dns: {name: a.test, expect: 10.0.0.1}
    dns=a.test~AAAA expect=fd00::1 => dns: {name: a.test, type: AAAA, expect: "fd00::1"}
    dns=a.test~TXT expect=10.0.0.1 => dns: {name: a.test, type: TXT}, expect: 10.0.0.1
    dns=a.test dns.type=MX => dns: {name: a.test, type: MX}
    dns=a.test~MX~@10.0.0.53 => dns: {name: a.test, type: MX, server: 10.0.0.53}
    ping=a resolver=udp://10.0.0.53:53 => ping: a, resolvers: ["10.0.0.53:53"]
    script=/bin/x~-v => command: [/bin/x, -v]
    service=nginx => unit: nginx
    beat=1w grace=1~week => beat: 7d, grace: 7d
    beat=daily => beat: 24h
    period=monthly => beat: 31d
    beat=@every~5m => beat: 5m
    cron=@midnight => beat: "@daily"
    schedule=CRON_TZ=Asia/Tokyo~0~2~*~*~* => beat: "0 2 * * * Asia/Tokyo"
    beat=0~2~*~*~mon-fri~america/new_york => beat: "0 2 * * mon-fri America/New_York"
"#;

/// Like `ADDED_CHECKS`, for `contact add a`.
const ADDED_CONTACTS: &str = r#"
    https://ntfy.sh/t => ntfy: "https://ntfy.sh/t"
    ntfy.sh/t => ntfy: "https://ntfy.sh/t"
    ntfy=ntfy.sh/t => ntfy: "https://ntfy.sh/t"
    ntfy=a.test/t ntfy.priority=high => ntfy: {url: "https://a.test/t", priority: 4}
    priority=URGENT token=123 ntfy=http://a/t => ntfy: {priority: 5, token: "123", url: "http://a/t"}
    ntfy=http://me:pw@a/t => ntfy: {url: "http://a/t", user: me, password: pw}
    https://hooks.slack.com/services/T/B/x => slack: "https://hooks.slack.com/services/T/B/x"
    https://discord.com/api/webhooks/1/x => discord: "https://discord.com/api/webhooks/1/x"
    webhook=http://a/h method=PUT header=A:~b => webhook: {url: "http://a/h", method: PUT, headers: {A: b}}
    telegram.bot_token=1:a telegram.chat_id=-100 => telegram: {token: "1:a", chat: "-100"}
    gotify=https://a token=t => gotify: {server: "https://a", token: t}
    pushover.token=t user=u priority=high => pushover: {token: t, user: u, priority: 1}
    email=o@a.test host=a.test port=587 => email: {to: [o@a.test], server: "a.test:587"}
    mailto:o@a.test server=smtps://a.test => email: {to: [o@a.test], server: "a.test:465"}
    mail.to=Ops~<o@a.test>;p@a.test server=a:25 => email: {to: [o@a.test, p@a.test], server: "a:25"}
    ntfy=http://a/t timezone=asia/tokyo => ntfy: "http://a/t", time_zone: Asia/Tokyo
"#;

#[test]
fn add_stores_the_canonical_spelling_and_is_idempotent() {
    for (noun, table) in [("check", ADDED_CHECKS), ("contact", ADDED_CONTACTS)] {
        for (typed, keys) in rows(table) {
            let line = format!("{noun} add a {typed}");
            let text = after(SHOP, &line).unwrap_or_else(|why| panic!("{line}: {why}"));
            assert_stored(&text, &format!("{noun}s"), keys, typed);
            assert_eq!(after(&text, &line), Ok(text), "{line}");
        }
    }
}

/// Test cases of the form `NOUN KEYS | ARGUMENTS => RESULT`: the keys of a check or contact, the
/// arguments of its `set` command, and the keys that must be stored.
const CHANGED: &str = r#"
    check http: "http://a", every: 1m | interval=2m => http: "http://a", every: 2m
    check http: "http://a", every: 1m | interval= => http: "http://a"
    check http: "http://a", expect: "200" | expect=200 => http: "http://a", expect: {status: 200}
    check http: "http://a", expect: ok | status=204 => http: "http://a", expect: {body: ok, status: [204]}
    check http: "http://a" | https=b => http: "https://b"
    check http: "http://a" | tcp://a:80 => tcp: "a:80"
    check tcp: "a:993" | tls=true => tcp: "a:993", tls: true
    check tcp: "a:993", tls: true | tcp=b:993 => tcp: "b:993", tls: true
    check dns: {name: a, type: MX} | type=NS => dns: {name: a, type: NS}
    check ping: a, paused: true | enabled=yes => ping: a, paused: false
    contact ntfy: {url: "http://a/t", priority: 1} | priority=max => ntfy: {url: "http://a/t", priority: 5}
"#;

#[test]
fn set_accepts_aliases_of_keys_and_ignores_the_case_of_the_entry_name() {
    for (typed, keys) in rows(CHANGED) {
        let (noun, rest) = typed.split_once(' ').unwrap();
        let (before, words) = rest.split_once(" | ").unwrap();
        let before = format!("{SHOP}{noun}s: [{{name: a, {before}}}]\n");

        let text = after(&before, &format!("{noun} set A {words}"));
        assert_stored(
            &text.unwrap_or_else(|why| panic!("{typed}: {why}")),
            &format!("{noun}s"),
            keys,
            typed,
        );
    }
}

/// Test cases of the form `COMMAND => TEXT`, where `TEXT` is a part of the expected error message.
const REFUSED: &str = r"
    check add a nas.lan => put a key before it, such as http, tcp, ping
    check add a db:5432 => put a key before it
    check add http=http://a every=1m => CHECK or KEY=VALUE is missing
    check add a http://a every 1m => write every=VALUE
    check add a http://a --interval 1m => did you mean interval=VALUE?
    check add a http://a interval=60 => `every` is `60`, without a unit
    check add a http://a interval=1m every=2m => every is given twice
    check add a http://a retries=3 => `fails`, which counts the first failure too
    check add a http://a colour=red => valid keys: name, group
    check add a http://a expect=[STATUS]~==~200 => condition of gatus
    check add a http=http://u:p@a user=b password=c => contains a user name
    check add a ftp://a => does not begin with http://
    check add a host=nas => as in `ping: HOST`
    check add a tcp=db:1 port=2 => has only one: HOST:PORT
    check add a tcp=db => it has no port
    check add a tcp=udp://db:53 => it is a URL, whose scheme does not fit
    check add a tls=smtp://mail:587 => it is a URL, whose scheme does not fit
    check add a ping=10.0.0.0/24 => not a host
    check add a command=/bin/a~|~grep~b => without a shell
    contact add a ntfy=topic => https://ntfy.sh/TOPIC
    contact add a ntfy=10.0.0.5:8080/t => does not begin with http://
    contact add a https://a.test/hook => such as email, webhook
    contact add a email=o@a.test server=a.test => HOST:587 for STARTTLS
    contact add a email=o@a.test server=smtps://a.test:587 => HOST:465
";

#[test]
fn ambiguous_or_invalid_input_is_rejected_with_an_explanation() {
    for (line, cause) in rows(REFUSED) {
        let why = after(SHOP, line).expect_err(line);
        assert!(why.contains(cause), "{line}: {why}");
    }
}

/// Test cases of the form `TYPED => STORED` for maintenance windows.
const WINDOWS: &str = r#"
    weekly: Sun 2am-4am => weekly: Sun 02:00-04:00
    weekly: Sundays, 2:30 AM to 12 pm UTC => weekly: Sun 02:30-12:00 UTC
    weekly: every Sat and Sun from 22.00 until midnight => weekly: Sat,Sun 22:00-00:00
    weekly: weekdays 02:00-04:00 (Europe/Berlin) => weekly: Mon-Fri 02:00-04:00 Europe/Berlin
    weekly: weekends 02:00:00-04:00:00 => weekly: Sat,Sun 02:00-04:00
    weekly: Mo..Fr 12am - 1am => weekly: Mon-Fri 00:00-01:00
    weekly: Tue Thu 01:00-02:00 => weekly: Tue,Thu 01:00-02:00
    weekly: Fri 6pm to Mon 8am => weekly: Fri 18:00-Mon 08:00
    weekly: Sunday 2:00-4:00 europe/berlin => weekly: Sunday 2:00-4:00 Europe/Berlin
    weekly: sunday 2:00-4:00 EST5EDT => weekly: sunday 2:00-4:00 EST5EDT
    daily: 11pm-1am America/Port-au-Prince => daily: 23:00-01:00 America/Port-au-Prince
    monthly: last Sunday of the month 2am-4am => monthly: last Sun 02:00-04:00
    monthly: 1st and 15th 2am-4am => monthly: 1st,15th 02:00-04:00
    {from: "2027-03-01T22:00+01:00", until: "2027-03-02 1am UTC"} => {from: "2027-03-01T22:00:00+01:00", until: "2027-03-02T01:00:00Z"}
    {start: "2027-03-01 22:00:00 +0100", end: "2027-03-01 22:00 UTC-5"} => {from: "2027-03-01T22:00:00+01:00", until: "2027-03-01T22:00:00-05:00"}
"#;

#[test]
fn a_window_is_stored_in_its_canonical_spelling() {
    for (typed, usual) in rows(WINDOWS) {
        let text = format!("{SHOP}silences:\n  - {typed}\n");
        let usual = format!("{SHOP}silences:\n  - {usual}\n");
        let stored = cluster::usual_spelling(&text, "").unwrap_or_else(|why| panic!("{why}"));
        assert_eq!(tree(&stored), tree(&usual), "{typed}");
    }

    for (typed, cause) in [
        ("weekly: Sun 2-4am", "not a weekly window"),
        ("daily: 2:00-4:00pm", "not a daily window"),
        ("daily: 9-5", "not a daily window"),
        ("{from: 2027-03-01 22:00, until: 2027-03-02 22:00}", "has no offset from UTC"),
    ] {
        let why = cluster::parse(&format!("{SHOP}silences:\n  - {typed}\n"), "").unwrap_err();
        assert!(why.message.contains(cause), "{why}");
    }
}

/// A part of cluster.yaml that has comments and several alternative spellings.
const TYPED_FILE: &str = r#"resolvers: [" 10.0.0.53 ", "", '10.0.0.54, 10.0.0.55']
checks:
  # the shop
  - name: shop
    url: 'http://me:pw@x'  # ours
    interval: daily   # rarely
    expect: 200
  - name: db
    port: 5432
    tcp: db  # the primary
    send: 'PING\r\n'
  - {name: text, http: "http://a", expect: "200"}
"#;

#[test]
fn normalizing_a_file_keeps_its_comments_and_the_positions_of_errors() {
    let typed = format!("{SHOP}{TYPED_FILE}");
    let usual = r#"resolvers: ["10.0.0.53", "10.0.0.54", '10.0.0.55']
checks:
  # the shop
  - name: shop
    http: 'http://x'  # ours
    every: 24h   # rarely
    expect: {status: 200}
    user: me
    password: pw
  - name: db
    tcp: "db:5432"  # the primary
    send: "PING\r\n"
  - {name: text, http: "http://a", expect: "200"}
"#;

    assert_eq!(cluster::usual_spelling(&typed, "").unwrap().strip_prefix(SHOP), Some(usual));

    // The line and column of an error refer to the text as it was typed.
    assert_refused(&typed.replace("daily", "1w"), "23:15", &["`every` must be 1s to 24h"]);
    assert_refused(&typed.replace("\"200\"", "x, evry: 1s"), "29:47", &["`every`"]);
    assert_refused(&typed.replace("expect: 200", "every: 1h"), "23:5", &["which is set too"]);
    assert_refused(&typed.replace("expect: 200", "status: 2"), "24:13", &["an HTTP status"]);
}

#[test]
fn a_committed_cluster_yaml_is_parsed_without_normalizing_its_spelling() {
    let body = format!("{SHOP}checks: [{{name: a, http: 'http://a', expect: 2xx}}]");
    let settings = settings::parse(&body).unwrap().unwrap();
    assert_eq!(settings.checks[0].probe.as_ref().unwrap().expect.body, ["2xx"]);
}

/// Test cases of the form `ARGUMENTS => FILE`: the assignments that define a new service, and its
/// service file in canonical spelling.
const SERVICES: &str = r#"
    192.0.2.10/24 => address: 192.0.2.10/24
    vip=192.0.2.10 unit=nginx => {address: 192.0.2.10, run: {unit: nginx}}
    virtual_ipaddress=192.0.2.10~dev~eth0 track_interface=eth1 => {address: 192.0.2.10 dev eth0, interface: eth1}
    192.0.2.10/24 dev eth0 label eth0:1 => address: 192.0.2.10/24 dev eth0 label eth0:1
    vip=192.0.2.10 dev=eth1 address=192.0.2.11 => address: [192.0.2.10 dev eth1, 192.0.2.11]
    run=a run=b check.tcp=80 => {run: [{unit: a}, {unit: b}], check: {tcp: "127.0.0.1:80"}}
    track_process=haproxy health.fall=3 => health: {process: haproxy, fails: 3}
    health.script=/bin/x~-q health.interval=5s => health: {command: [/bin/x, -q], every: 5s}
    run.service=a check=http://a/ check.expect=200 => {run: {unit: a}, check: {http: "http://a/", expect: {status: 200}}}
    health.url=localhost:8080/up => health: {http: "http://localhost:8080/up"}
    health.tcp=a:6379 health.send=PING\r\n => health: {tcp: "a:6379", send: "PING\r\n"}
"#;

#[test]
fn a_service_is_stored_in_canonical_spelling_and_both_spellings_parse_the_same() {
    for (typed, usual) in rows(SERVICES) {
        let pairs = assignment::pairs(service::file().top, &words(typed), None).expect(typed);
        let text = service_edit::added(&pairs).unwrap();
        assert_eq!(tree(&service::usual_spelling(&text).unwrap()), tree(usual), "{typed}");
        assert_eq!(
            service::parse("a", &text, "").unwrap(),
            service::parse("a", usual, "").unwrap()
        );
    }

    let why = service::parse("a", "vip: 192.0.2.10\npriority: 150\n", "f").unwrap_err().to_string();
    assert!(why.starts_with("f:2:1: unknown key `priority`: all services follow one"), "{why}");
}

#[test]
fn a_suspicious_setting_is_rejected_only_by_the_edit_that_introduces_it() {
    // Builds a cluster.yaml with two checks and a maintenance window. `check` supplies keys for the
    // second check, and `year` is the year of the window.
    let document = |check: &str, year: u32| {
        format!(
            "{SHOP}checks: [{{name: Shop, ping: a, group: Web}}, {{{check}, ping: b}}]\n\
             silences: [{{from: {year}-01-01T00:00:00Z, until: {year}-01-02T00:00:00Z}}]\n"
        )
    };
    let plain = document("name: b", 2030);
    // The current time is in January 2027.
    let now_ms = 1_800_000_000_000;

    for (check, year, warning) in [
        ("name: shop", 2030, "the checks `Shop` and `shop` differ only in case"),
        ("name: b, group: web", 2030, "the groups `Web` and `web` differ only in case"),
        ("name: '..'", 2030, "no URL can name the check `..`"),
        ("name: b", 2026, "the window until 2026-01-02T00:00:00Z is in the past"),
    ] {
        let text = document(check, year);
        let warnings = |old: &str| {
            let edited = EditedDocument::of_text(&stored(old), &text, "").unwrap();
            quorate_settings::review::review(&stored(old), &edited, now_ms).warnings.join("\n")
        };
        assert!(warnings(&plain).contains(warning), "{}", warnings(&plain));
        assert_eq!(warnings(&text), "");
    }

    // A name in the wrong letter case is corrected only if exactly one known name matches.
    assert_eq!(review::meant("shop", &["Shop", "db"]), "Shop");
    assert_eq!(review::meant("shop", &["Shop", "SHOP"]), "shop");
}

#[test]
fn a_date_on_the_command_line_is_interpreted_in_the_time_zone_that_it_names() {
    if !has_time_zones() {
        return;
    }

    let now = time::parse("2027-03-27T20:00:00Z").unwrap();
    let now_ms = now.duration_since(std::time::UNIX_EPOCH).unwrap().as_secs() * 1000;

    // Each row has the typed date, and its value in UTC or `None` if it is invalid. The clocks in
    // Berlin skip from 02:00 to 03:00 on 2027-03-28.
    for (typed, utc) in [
        ("now", Some("2027-03-27T20:00:00Z")),
        ("2027-03-01 22:00 Europe/Berlin", Some("2027-03-01T21:00:00Z")),
        ("2027-07-01T22:00 europe/berlin", Some("2027-07-01T20:00:00Z")),
        ("22:00 Europe/Berlin", Some("2027-03-27T21:00:00Z")),
        ("8 pm Europe/Berlin", Some("2027-03-28T18:00:00Z")),
        ("tomorrow 1am Asia/Tokyo", Some("2027-03-28T16:00:00Z")),
        ("2027-03-28 02:30 Europe/Berlin", None),
        ("2027-03-01 22:00 Europe/Berln", None),
        ("01/02/2027 22:00", None),
    ] {
        let found = local_date(typed, now_ms, now_ms).map(wall_text_of_seconds);
        assert_eq!(found.as_deref(), utc, "{typed}");
    }
}

#[test]
fn a_time_zone_on_one_end_of_a_window_applies_to_both_ends() {
    if !has_time_zones() {
        return;
    }

    // Each row has the start and end of a window as the user types them, followed by the same two
    // times with the implied time zone added.
    for (typed, meant) in [
        (["22:00 Asia/Tokyo", "11 pm"], ["22:00 Asia/Tokyo", "11 pm Asia/Tokyo"]),
        (["22:00", "23:00 Asia/Tokyo"], ["22:00 Asia/Tokyo", "23:00 Asia/Tokyo"]),
        (["22:00 UTC", "23:00 Asia/Tokyo"], ["22:00 UTC", "23:00 Asia/Tokyo"]),
        (["now", "23:00 Asia/Tokyo"], ["now", "23:00 Asia/Tokyo"]),
        (["2027-03-01T22:00Z", "9:00 Asia/Tokyo"], ["2027-03-01T22:00Z", "9:00 Asia/Tokyo"]),
    ] {
        let owned = |dates: [&str; 2]| dates.map(|it| Some(it.to_owned()));
        assert_eq!(in_one_zone(owned(typed)), owned(meant));
    }
}

#[test]
fn a_check_with_a_secret_needs_its_scheme() {
    for arguments in [
        "http=a.test bearer=c4n4ry",
        "http=a.test bearer.file=/etc/quorate/secrets/a",
        "http=a.test:8080 user=me:c4n4ry",
        "http=me:c4n4ry@a.test",
        "http=a.test headers.X-Key=c4n4ry",
        "http=a.test/?token=c4n4ry",
        "http=a.test/v3/c4n4ry5b3bc440fa88ea12eaa4456161",
    ] {
        let why = after(SHOP, &format!("check add a {arguments}")).unwrap_err();
        assert!(why.contains("needs its scheme") && !why.contains("c4n4ry"), "{why}");
    }

    let stored = after(SHOP, "check add a https://a.test bearer=b").unwrap();
    assert!(after(&stored, "check set a http=a.test/b").unwrap_err().contains("with its scheme"));
    let file = stored.replace("https://", "");
    assert!(cluster::usual_spelling(&file, "").unwrap_err().to_string().contains("its scheme"));
}

#[test]
fn the_command_that_adds_the_first_secret_to_a_plain_url_must_name_its_scheme() {
    let plain = after(SHOP, "check add a http=a.test").unwrap();
    for arguments in
        ["bearer=c4n4ry", "user=me:c4n4ry", "headers.X-Key=c4n4ry", "http=a.test/b bearer=c4n4ry"]
    {
        let why = after(&plain, &format!("check set a {arguments}")).unwrap_err();
        assert!(why.contains("unencrypted") && !why.contains("c4n4ry"), "{why}");
    }
    after(&plain, "check set a headers.Accept=text/html").unwrap();
    after(&plain, "check set a bearer=b http=https://a.test").unwrap();

    // Once the operator has accepted it, the secret can be replaced.
    let accepted = after(&plain, "check set a bearer=b http=http://a.test").unwrap();
    after(&accepted, "check set a bearer=c every=1m").unwrap();

    let local = after(SHOP, "check add a http=localhost:8080").unwrap();
    after(&local, "check set a bearer=b").unwrap();
}

#[test]
fn the_command_that_gives_a_secret_to_the_probe_of_a_service_must_name_the_scheme() {
    let pairs = |line: &str| -> Vec<_> {
        let pairs = line.split(' ').map(|it| it.split_once('=').unwrap());
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    };
    let add = |line: &str| {
        let text = service::usual_spelling(&service_edit::added(&pairs(line))?).unwrap();
        service_edit::review("", &text, &pairs(line))
    };

    assert!(add("check.http=10.0.0.5/up check.bearer=b").unwrap_err().contains("unencrypted"));
    assert!(add("check.http=:80 check.expect.absent=“Error”").unwrap_err().contains("typographic"));
    add("check.http=http://10.0.0.5/up check.bearer=b").unwrap();
    add("check.http=127.0.0.1/up check.bearer=b").unwrap();

    let stored = "check: {http: \"http://10.0.0.5/up\"}\n";
    let why = service_edit::changed(stored, &pairs("check.bearer=b")).unwrap_err();
    assert!(why.contains("unencrypted"), "{why}");
}

#[test]
fn a_scheme_is_added_if_no_secret_goes_to_the_target_unencrypted() {
    for (arguments, url) in [
        ("http=a.test/health headers.Accept=text/html", "http://a.test/health"),
        ("http=a.test proxy=http://me:secret@proxy.test:3128", "http://a.test"),
        ("http=a.test:8443 bearer=b", "https://a.test:8443"),
        ("http=http://a.test bearer=b", "http://a.test"),
        ("http=127.0.0.1:8080 bearer=b", "http://127.0.0.1:8080"),
    ] {
        let stored = after(SHOP, &format!("check add a {arguments}")).unwrap();
        assert_eq!(tree(&stored)["checks"][0]["http"], url);
    }

    service::parse("a", "run: [{unit: a}]\ncheck: {http: 127.0.0.1/up, bearer: b}", "").unwrap();
}
