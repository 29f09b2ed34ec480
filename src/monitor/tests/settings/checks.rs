//! Tests of the `checks`, `notify` and `silences` keys of cluster.yaml.

use std::assert_matches;
use std::time::{Duration, SystemTime};

use quorate_alerting::config::{CheckMode, TargetPlace};
use quorate_monitor::daemon::windows::Windows;
use quorate_monitor::settings;
use quorate_node::documents::voter_support;
use quorate_probe::settings::url::Url;
use quorate_protocol::time::{WallTime, as_ms};
use quorate_protocol::types::NodeId;
use quorate_settings::cluster;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::yaml_edit::{self, YamlEdit};

use super::{SHOP, assert_refused, refusal};

use test_common::documents::committed;
use test_common::skipping::has_time_zones;

/// Appends `lines` to a valid cluster.yaml, and returns the monitoring settings of the committed
/// result.
pub(super) fn monitoring(lines: &str) -> settings::Monitoring {
    settings::parse(&committed(lines)).unwrap().unwrap()
}

const CONTACTS: &str = "contacts: [{name: ops, ntfy: http://a/b}, {name: phone, ntfy: http://a/c}]";

#[test]
fn every_example_in_the_checks_manual_is_valid() {
    let blocks = include_str!("../../../../contrib/doc/checks.md").split("```yaml\n").skip(1);
    let checks = blocks.flat_map(|block| monitoring(block.split("```").next().unwrap()).checks);
    let kinds: std::collections::BTreeSet<_> = checks.map(|check| check.kind()).collect();
    // The manual has an example of every kind of check.
    assert_eq!(kinds.len(), 11);

    // An empty `checks` key does not enable monitoring.
    assert_eq!(settings::parse(&format!("{SHOP}checks:\n")), Ok(None));
}

/// M33, M35
#[test]
fn the_place_of_a_target_follows_from_its_kind_and_its_host() {
    let policy = |keys: &str| {
        monitoring(&format!("checks: [{{name: a, {keys}}}]")).config.checks["a"].clone()
    };

    for keys in [
        "process: haproxy",
        "unit: db",
        "http: 'http://localhost:8080/'",
        "http: 'http://app.localhost/'",
        "tcp: '127.0.0.2:80', invert: true",
        "tcp: '[::1]:80'",
        "tcp: '0.0.0.0:80'",
        "dns: {name: example.net, server: 127.0.0.1}",
    ] {
        let own = policy(keys);
        assert_eq!(own.place, TargetPlace::OwnMachine, "{keys}");
        assert!(own.alerts_if_partly && own.target.is_none(), "{keys}");
    }
    for keys in [
        "http: 'http://localhost/', proxy: 'http://10.0.0.9:3128'",
        "ping: 192.168.1.1",
        "ping: nas",
        "ping: nas.home.arpa",
        "tcp: '[fd00::1]:22'",
        "ping: example.net, invert: true",
        "command: [/bin/true]",
    ] {
        let nearby = policy(keys);
        assert!(nearby.place == TargetPlace::Nearby && !nearby.alerts_if_partly, "{keys}");
    }
    assert_eq!(policy("dns: example.net").place, TargetPlace::Lookup);

    let site = policy("http: 'https://www.example.net/'").place;
    assert_matches!(site, TargetPlace::Site(_));
    assert_eq!(policy("tls: example.net").place, site);
    assert_matches!(policy("ping: 192.0.2.1").place, other @ TargetPlace::Site(_) if other != site);

    // Nodes that share one machine have the same loopback targets, but may see other processes.
    let checks = "checks: [{name: a, tcp: '127.0.0.1:80'}, {name: b, process: b}]";
    let shared = committed(checks).replace("10.0.0.", "127.0.0.").replace("2001:db8::3", "::1");
    let checks = settings::parse(&shared).unwrap().unwrap().config.checks;
    assert_eq!([checks["a"].alerts_if_partly, checks["b"].alerts_if_partly], [false, true]);
}

/// M16
#[test]
fn the_target_by_which_a_removed_check_is_recognized_includes_its_hidden_parts() {
    let target = |keys: &str| {
        monitoring(&format!("checks: [{{name: a, {keys}}}]")).config.definitions.checks["a"].target
    };
    assert_eq!(target("http: 'http://a/?c=1'"), target("http: 'http://a/?c=1', every: 1m"));
    assert_ne!(target("http: 'http://a/?c=1'"), target("http: 'http://a/?c=2'"));
    assert_ne!(target("ping: a"), target("tls: a"));
    assert_ne!(target("ping: a, group: Acme"), target("ping: a, group: Bolt"));
    assert_ne!(target("http: 'http://a', headers: {Host: b}"), target("http: 'http://a'"));
    assert_eq!(target("beat: 1h"), target("beat: 1h, grace: 1m"));
    for other in ["beat: 2h", "beat: 1h, group: Acme", "beat: 1h, token: other-token"] {
        assert_ne!(target("beat: 1h"), target(other));
    }
}

#[test]
fn a_check_is_parsed_with_its_name_its_nodes_and_its_indirect_dependencies() {
    let settings = monitoring(
        "checks: [{name: Büro 1, http: 'https://A.test:443/a?k=1', needs: b, on: [charlie, alpha]},
          {name: b, ping: b, needs: [c], on: each}, {name: c, beat: 26h}]",
    );
    let office = &settings.config.checks["Büro 1"];
    let b = &settings.config.checks["b"];
    let c = &settings.config.checks["c"];

    assert_eq!([office.needs.join(" "), office.nodes.join(" ")], ["b c", "alpha charlie"]);
    assert_eq!((b.mode, b.nodes.len()), (CheckMode::EachNode, 3));
    assert_eq!(c.mode, CheckMode::Beat(Duration::from_secs(26 * 3600 + 300)));
    assert_eq!(settings.check("Büro 1").unwrap().target(), "https://a.test/a");
}

#[test]
fn notify_replaces_the_default_contacts_or_changes_them() {
    // The default contact is `ops`. Each row has the keys of a check, and its resulting contacts.
    for (keys, contacts) in [
        ("", "ops"),
        ("notify: []", ""),
        ("notify: phone", "phone"),
        ("notify: [+phone, +phone]", "ops phone"),
        ("notify: [+phone, -ops]", "phone"),
    ] {
        let lines = format!("{CONTACTS}\nnotify: [ops]\nchecks: [{{name: a, ping: a, {keys}}}]");
        assert_eq!(monitoring(&lines).config.checks["a"].notify.join(" "), contacts);
    }
}

#[test]
fn an_error_in_a_check_shows_its_position_and_a_hint_but_no_secret() {
    // Each row has the keys of a check, the column of the error, and a part of the message. The
    // secret in these rows is `s3same`.
    for (keys, column, expected) in [
        ("htp: a", 20, "did you mean `http`"),
        ("every: 1s", 10, "has no target"),
        ("ping: a, dns: a", 29, "`dns` does not apply"),
        ("ping: a:1", 26, "without a scheme or port"),
        ("tcp: a", 25, "no port"),
        ("tcp: a:1, sni: b", 35, "tls: true"),
        ("http: 'http://a:s3same@b', user: c, password: d", 26, "user name"),
        ("http: http://a b", 26, "not a valid URL"),
        ("http: http://a, proxy: 'https://a:s3same@b'", 43, "http://USER:PASSWORD@HOST:PORT"),
        ("http: http://a, expect: 2000", 44, "{status: 200}"),
        ("http: http://a, headers: {A: \"s3same\\nB: c\"}", 49, "one line"),
        ("ping: a, group: \"a\\e\"", 36, "control characters"),
        ("ping: a, true: alpah", 35, "did you mean `alpha`"),
        ("ping: a, notify: [+phon]", 38, "did you mean `phone`"),
        ("ping: a, notify: [ops, +phone]", 43, "with and without a sign"),
        ("ping: a, needs: b}, {name: b, ping: b, needs: a", 36, "cycle"),
        ("ping: a}, {name: a, ping: b", 30, "unique"),
    ] {
        let text = format!("checks: [{{name: a, {keys}}}]\n{CONTACTS}\n{SHOP}");
        assert_refused(&text, &format!("1:{column}"), &[expected]);
        assert!(!refusal(&text).to_string().contains("s3same"));
    }
}

#[test]
fn a_check_from_a_later_release_is_skipped_and_marks_the_file_as_not_understood() {
    for keys in ["grpc: a", "ping: a, ttl: 3", "dns: {name: a, type: LOC}", "beat: 1ms"] {
        let body = format!("{SHOP}checks: [{{name: a, {keys}}}, {{name: b, ping: b, needs: a}}]");
        assert!(!cluster::parse_agreed(&body, "").unwrap().is_understood, "{keys}");
        let parsed = settings::parse(&body).unwrap().unwrap();
        assert!(parsed.check("a").is_none() && parsed.config.checks["b"].needs.is_empty());
    }
}

#[test]
fn only_a_recovery_removes_the_last_node_that_a_check_runs_on() {
    let checks = "checks: [{name: a, ping: a, on: [alpha, bravo]}, {name: b, ping: b, on: bravo}]";
    let removal = [YamlEdit::RemoveNode(NodeId::new("bravo").unwrap())];

    let refused = yaml_edit::write(&format!("{SHOP}{checks}"), &removal).unwrap_err().to_string();
    assert!(refused.contains("check `b`"), "{refused}");

    // The same removal is allowed if cluster.yaml has the key `forced`, which `quorate recover`
    // writes. The check `b` ran only on the removed node bravo, so it is then paused.
    let body = yaml_edit::write(&format!("{SHOP}forced: yes\n{checks}"), &removal).unwrap();
    let checks = settings::parse(&body).unwrap().unwrap().config.checks;
    assert!(checks["a"].nodes.len() == 1 && checks["b"].is_paused);
}

#[test]
fn the_key_on_is_restored_after_pyyaml_has_rewritten_it_as_true() {
    // PyYAML rewrites the key `on` as `true`, because an unquoted `on` is a boolean in YAML 1.1.
    // quorate must change that key back to `on`. However, it must leave the text `true:` alone
    // inside a quoted name.
    let text = |key| format!("{SHOP}checks:\n- name: a\n  ping: a\n  {key}: each\n");
    assert_eq!(cluster::usual_spelling(&text("true"), ""), Ok(text("on")));
    assert!(monitoring("checks: [{name: 'a true: b', ping: a}]").check("a true: b").is_some());
}

#[test]
fn the_number_of_checks_the_file_size_and_the_nesting_depth_are_limited() {
    let keys = "http: \"https://shop.example.net/health\", expect: {status: 200, body: \"ok\"}, \
                notify: [ops, phone], every: 30 s, public: yes";
    let lines: String = (0..1000).map(|it| format!("  - {{name: shop {it}, {keys}}}\n")).collect();
    let lines = format!("{CONTACTS}\nchecks:\n{lines}");

    assert_eq!(monitoring(&lines).checks.len(), 1000);
    assert!(refusal(&format!("{SHOP}{lines}  - {{}}")).message.contains("at most 1000"));

    let large = format!("{SHOP}checks: []\n#{}", "a".repeat(384 << 10));
    assert!(refusal(&large).message.contains("at most 393216"));

    // Deeply nested YAML is rejected. Each `level` string opens one list, so 9000 repetitions nest
    // 9000 lists. The `]` in each string is inside quotes or a comment, and must not be mistaken
    // for the end of a list.
    for level in ["[\"]\",", "[a\",\"]\",", "[ #]\n", "['a'']',", "[a\":\",\"]\","] {
        assert!(refusal(&level.repeat(9000)).message.contains("too many lines"), "{level}");
    }
}

#[test]
fn absolute_and_relative_urls_are_parsed_as_in_a_browser() {
    let base = Url::parse("http://[::1]:81/x/y/z?q=/").unwrap();

    for (reference, path) in
        [("n", "/x/y/n"), ("?r", "/x/y/z?r"), ("..", "/x/"), ("../../../n?a:/..#f", "/n?a:/..")]
    {
        assert_eq!(base.join(reference).unwrap().to_string(), format!("http://[::1]:81{path}"));
    }
    assert_eq!(base.join("//b?c").unwrap().to_string(), "http://b/?c");
    assert!(base.join("file:///a").is_err());

    for (reference, url) in [
        (
            "HTTP://Bücher.test:80/a/%2e%2e/b c?\"ü\"",
            "http://xn--bcher-kva.test/b%20c?%22%C3%BC%22",
        ),
        ("a.jsp;id=0:-1", "http://[::1]:81/x/y/a.jsp;id=0:-1"),
        ("\\\\team-.test\\a", "http://team-.test/a"),
        ("https://guest:guest@0x7f.1", "https://127.0.0.1/"),
    ] {
        assert_eq!(base.join(reference).unwrap().to_string(), url);
    }

    for text in ["http:a", "http:///u:p@a", "http://a:0", "http://a/\nb", "http://u@a"] {
        assert!(Url::parse(text).is_err(), "{text}");
    }
}

#[test]
fn international_names_are_converted_in_every_kind_of_check() {
    for (keys, target) in [
        ("tcp: 'Bücher.test:1'", "xn--bcher-kva.test:1"),
        ("tls: faß.test", "xn--fa-hia.test:443"),
        ("ping: team-.test", "team-.test"),
        ("dns: '*.bücher.test'", "*.xn--bcher-kva.test A"),
        ("dns: {name: ., type: NS}", ". NS"),
        ("dns: 1.0/25.2.0.192.in-addr.arpa", "1.0/25.2.0.192.in-addr.arpa A"),
    ] {
        let settings = monitoring(&format!("checks: [{{name: a, {keys}}}]"));
        assert_eq!(settings.checks[0].probe.as_ref().unwrap().target.to_string(), target);
    }
}

/// Parses `MM-DD HH:MM` as a UTC time in 2027.
fn utc(text: &str) -> WallTime {
    let time = humantime::parse_rfc3339_weak(&format!("2027-{text}:00")).unwrap();
    WallTime(as_ms(time.duration_since(SystemTime::UNIX_EPOCH).unwrap()))
}

/// Returns the maintenance windows of a cluster that has one silence with the YAML `keys`.
fn windows(keys: &str) -> Windows {
    let checks = "checks: [{name: a, ping: a}, {name: b, ping: b, group: web}]";
    Windows::new(&monitoring(&format!("{checks}\nsilences: [{{{keys}}}]")))
}

#[test]
fn a_weekly_window_returns_at_its_local_time_in_each_week_of_a_year() {
    if !has_time_zones() {
        return;
    }
    let windows = windows("weekly: Sat 22:00-23:00 Europe/Berlin");
    let hour = Duration::from_hours(1);

    let mut last = utc("01-02 21:00");
    let mut odd_weeks = Vec::new();
    for week in 1..=51 {
        let (from, until) = windows.next("a", last.after(hour)).unwrap();
        assert_eq!(until.since(from), hour);
        assert!(windows.active(last.after(hour)).is_empty() && !windows.active(from).is_empty());
        if from.since(last) != hour * 168 {
            odd_weeks.push((week, from));
        }
        last = from;
    }

    // The clocks change on March 28 and on October 31.
    assert_eq!(odd_weeks, [(13, utc("04-03 20:00")), (44, utc("11-06 21:00"))]);
}

#[test]
fn a_silence_follows_the_local_time_of_its_time_zone() {
    if !has_time_zones() {
        return;
    }

    let berlin = "weekly: Sun 02:00-04:00 Europe/Berlin";
    let once = "from: 2027-05-01T10:00:00Z, until: 2027-05-02 12:00:00+02:00";
    // Each row has a schedule, the current time, and the start and end of the current or next
    // window in UTC.
    for (keys, now, from, until) in [
        (berlin, "01-03 03:00", "01-10 01:00", "01-10 03:00"),
        (berlin, "07-01 00:00", "07-04 00:00", "07-04 02:00"),
        (berlin, "03-27 00:00", "03-28 00:00", "03-28 02:00"),
        (berlin, "10-30 00:00", "10-31 00:00", "10-31 03:00"),
        ("weekly: 'wed, Sat-Monday 23:00 - 1:00'", "01-05 00:30", "01-04 23:00", "01-05 01:00"),
        ("daily: 22:00-06:00 America/New_York", "01-05 10:00", "01-05 03:00", "01-05 11:00"),
        ("weekly: Fri 18:00-Mon 08:00 Europe/Berlin", "03-29 05:00", "03-26 17:00", "03-29 06:00"),
        ("weekly: Mon 04:00-Mon 02:00", "01-10 23:00", "01-04 04:00", "01-11 02:00"),
        ("weekly: Sun 18:00-18:00", "01-04 17:00", "01-03 18:00", "01-04 18:00"),
        ("monthly: '1st, 15 02:00-04:00'", "01-09 00:00", "01-15 02:00", "01-15 04:00"),
        ("monthly: last 23:00-01:00", "03-01 00:30", "02-28 23:00", "03-01 01:00"),
        ("monthly: 31 00:00-last 12:00", "03-25 00:00", "03-31 00:00", "03-31 12:00"),
        ("monthly: 20 12:00-5 12:00", "03-04 00:00", "02-20 12:00", "03-05 12:00"),
        ("monthly: 28 20:00-30 06:00", "02-27 00:00", "02-28 20:00", "03-01 06:00"),
        ("monthly: 30 20:00-31 06:00", "05-25 00:00", "05-30 20:00", "05-31 06:00"),
        ("monthly: second Tue 20:00-Thu 06:00", "01-06 00:00", "01-12 20:00", "01-14 06:00"),
        ("monthly: Last Friday 01:00-02:00", "01-22 00:00", "01-29 01:00", "01-29 02:00"),
        ("monthly: 1 01:00-02:00 Pacific/Auckland", "01-30 00:00", "01-31 12:00", "01-31 13:00"),
        (once, "01-01 00:00", "05-01 10:00", "05-02 10:00"),
    ] {
        let windows = windows(keys);
        let from = utc(from);
        let until = utc(until);
        assert_eq!(windows.next("a", utc(now)), Some((from, until)), "{keys} at {now}");

        // Count what the window silences (checks, nodes and the cluster itself) at three times: 1
        // ms before its start, at its start, and at its end.
        let counts = [WallTime(from.0 - 1), from, until].map(|at| windows.active(at).len());
        assert_eq!(
            counts,
            [0, 6, 0],
            "the window must cover two checks, three voters and the cluster"
        );
    }

    // A window can be limited to some checks.
    let one = windows("daily: 00:00-24:00, checks: [b]");
    let now = utc("01-01 00:00");
    assert_eq!((one.active(now), one.next("a", now)), (["b".into()].into(), None));

    // A window with an unknown time zone is never active, and a zone name cannot be an arbitrary
    // path.
    let unknown = windows("daily: 00:00-24:00 Europe/Berln");
    assert!(unknown.active(now).is_empty() && unknown.problems()[0].contains("Europe/Berln"));
    refusal(&format!("{SHOP}silences: [{{daily: 01:00-02:00 a/../../b}}]"));

    // A window can cover a group of checks.
    assert_eq!(windows("daily: 00:00-24:00, group: web").active(now), ["b".into()].into());
    assert_eq!(windows("daily: 00:00-24:00, group: [web], checks: a").active(now).len(), 2);

    // The first window runs from the 1st to the 31st of each month. April has no 31st, but April's
    // window must still end before May's begins. So on May 2, the current window is the one that
    // began on May 1.
    //
    // The second window is on the 30th of each month. On February 24, its next occurrence is on
    // March 30. `next` looks only about a week ahead, so it finds nothing.
    let after_april = windows("monthly: 1 00:00-31 06:00").next("a", utc("05-02 00:00"));
    assert_eq!(after_april, Some((utc("05-01 00:00"), utc("05-31 06:00"))));
    assert_eq!(windows("monthly: 30 00:00-24:00").next("a", utc("02-24 00:00")), None);

    // Invalid schedules are rejected.
    for bad in [
        "monthly: 32 01:00-02:00",
        "monthly: 0 01:00-02:00",
        "monthly: Sun 01:00-02:00",
        "monthly: sixth Sun 01:00-02:00",
        "monthly: 01:00-02:00",
        "weekly: Fri 18:00-3 08:00",
        "daily: 18:00-Mon 08:00",
        "daily: 01:00-02:00, monthly: 1 01:00-02:00",
        "daily: 01:00-02:00, group: nothing",
    ] {
        refusal(&format!("{SHOP}silences: [{{{bad}}}]"));
    }
}

#[test]
fn a_misspelled_time_zone_is_rejected_unless_cluster_yaml_already_has_it() {
    if !has_time_zones() {
        return;
    }

    let with = |zone| format!("{SHOP}silences: [{{daily: 01:00-02:00 {zone}}}]");
    let right = with("Europe/Berlin");
    let wrong = with("Europe/Berli");

    let refusal = check_zones(&right, &wrong).unwrap_err();
    let place = format!("cluster.yaml:{}:", wrong.lines().count());
    assert!(refusal.contains(&place) && refusal.contains("`Europe/Berli`"), "{refusal}");

    check_zones(SHOP, &right).unwrap();
    check_zones(&wrong, &format!("{wrong}\n# another edit")).unwrap();
}

/// Returns an error if the edit of cluster.yaml from `before` to `text` adds an unknown time zone.
pub(super) fn check_zones(before: &str, text: &str) -> Result<(), String> {
    let document = cluster::ClusterDocument::parse(text, "cluster.yaml").unwrap();
    let outcome = document.zones.check(
        before,
        &document.source,
        "cluster.yaml",
        quorate_system::time_zone::is_unknown,
    );
    outcome.map_err(|problem| problem.to_string())
}

#[test]
fn a_process_or_unit_target_cannot_be_an_option_a_pattern_or_an_arbitrary_file() {
    for (keys, expected) in [
        ("unit: --all", "not the name of a unit"),
        ("unit: 'web*'", "not the name of a unit"),
        ("unit: ../web", "not the name of a unit"),
        ("process: /run/web.pid", "{pidfile: "),
        ("process: {}", "neither `name` nor `pidfile`"),
        ("process: {pidfile: /run/pid/../../etc/shadow}", "not a pid file"),
        ("process: web, expect: ok", "does not apply"),
    ] {
        let text = format!("{SHOP}checks: [{{name: a, {keys}}}]");
        let problem = cluster::parse(&text, "f").unwrap_err().to_string();
        assert!(problem.contains(expected), "{problem}");
    }
}

#[test]
fn the_public_page_accepts_only_an_embedded_logo_an_http_link_and_a_short_text() {
    let public = |keys: &str| format!("checks: [{{name: job, beat: 1h}}]\npublic: {{{keys}}}");

    let wrapped =
        monitoring(&public("logo: 'data:image/png;base64,AAAA AAAA', text: ' a '")).public;
    assert_eq!(wrapped.logo.as_deref(), Some("data:image/png;base64,AAAAAAAA"));
    assert_eq!((wrapped.title(), &*wrapped.text), ("Status", "a"));

    for (keys, expected) in [
        ("logo: 'https://example.net/logo.png'", "not a `data:` URL"),
        ("logo: /etc/quorate/logo.png", "not a `data:` URL"),
        ("logo: 'data:text/html;base64,AAAA'", "not a `data:` URL"),
        ("logo: 'data:image/png;base64,A\"AA'", "not a `data:` URL"),
        (&*format!("logo: 'data:image/png;base64,{}'", "AAAA".repeat(16_385)), "has 49155 bytes"),
        ("link: 'javascript:alert(1)'", "does not begin with http"),
        (&*format!("text: {}", "a".repeat(2001)), "has 2001 bytes"),
    ] {
        let text = format!("{SHOP}{}\n", public(keys));
        let problem = cluster::usual_spelling(&text, "cluster.yaml").unwrap_err().to_string();
        assert!(problem.contains(expected), "{problem}");
    }
}

#[test]
fn an_invalid_condition_or_schedule_is_rejected_with_its_position_and_a_hint() {
    let json = |test: &str| format!("http: 'http://a', expect: {{json: {{/a: {test}}}}}");
    for (keys, expected) in [
        (json("{}"), "has no condition"),
        (json("[]"), "lists no value"),
        (json("{bellow: 1}"), "`below`"),
        (json("{below: 5s}"), "not a number"),
        (json("{below: .nan}"), "not a number"),
        (json("{exists: false, is: 1}"), "must not exist"),
        (json("{is: 1, any: true}"), "no `*`"),
        (json("{matches: '(?=a)'}"), "look-around is not supported"),
        (json("{matches: '(a{100}){100}'}"), "size limit"),
        (json("{matches: [a, b, c, d, e, f, g, h, i]}"), "more than 8"),
        ("ping: a, invert: true, expect: {latency: 1s}".into(), "no effect"),
        ("dns: {name: a, expect: [NXDOMAIN, 192.0.2.1]}".into(), "either NXDOMAIN or"),
        ("udp: 'a:1'".into(), "no `send`"),
        ("udp: 'a:1', hex: true, send: abc".into(), "pairs of hexadecimal"),
        ("domain: 'https://a/'".into(), "not a domain"),
        ("domain: 192.0.2.1".into(), "not a domain"),
        ("beat: 1h, invert: true".into(), "does not apply"),
        ("beat: '0 2 * *'".into(), "not a schedule"),
        ("beat: '61 2 * * * UTC'".into(), "not a schedule"),
        ("beat: '0 2 * * * ../../passwd'".into(), "not a schedule"),
        ("beat: '0 0 30 2 *'".into(), "no day matches"),
        ("beat: '@reboot'".into(), "not a schedule"),
    ] {
        let problem = cluster::parse(&format!("{SHOP}checks: [{{name: a, {keys}}}]"), "f");
        let problem = problem.expect_err(&keys);
        assert!(problem.line.is_some() && problem.hint.is_some(), "{problem}");
        assert!(problem.to_string().contains(expected), "{problem}");
    }
}

/// R195
#[test]
fn monitoring_cannot_be_enabled_while_a_small_build_node_can_become_master() {
    let small = [NodeId::new("alpha").unwrap()];
    let witness = SHOP.replacen("role: voter", "role: witness", 1);

    for lines in ["checks: [{name: db, tcp: \"db:1\"}]\n", "web: {}\n"] {
        let with = format!("{SHOP}{lines}");
        let as_witness = format!("{witness}{lines}");

        let refusal = check_builds(&small, SHOP, &with).unwrap_err();
        assert!(refusal.contains("node set alpha role=witness"), "{refusal}");

        // The small build of quorate has no monitoring. An edit that adds monitoring is still
        // allowed in three cases: no node runs the small build, only a witness runs it, or
        // monitoring was already enabled.
        check_builds(&[], SHOP, &with).unwrap();
        check_builds(&small, SHOP, &as_witness).unwrap();
        check_builds(&small, &with, &with).unwrap();
    }
}

/// M28
#[test]
fn all_checks_depend_on_the_uplink_except_its_own_dependencies_and_local_targets() {
    let checks = "checks: [{name: net, ping: a, needs: router}, {name: router, ping: b}, \
                  {name: sshd, process: sshd}, {name: site, ping: c}, {name: job, beat: 1h}]\n";
    let config = monitoring(&format!("{checks}uplink: net")).config;

    let behind = config.checks.iter().filter(|(_, check)| check.may_need_uplink);
    assert_eq!(behind.map(|(name, _)| &**name).collect::<Vec<_>>(), ["job", "site"]);

    // The value of `uplink` is rejected if it is a `beat` check (`job`), an unknown check (`nett`)
    // or a list.
    let with = |name| format!("{SHOP}{checks}uplink: {name}\n");
    for name in ["job", "nett", "[net, site]"] {
        assert!(cluster::parse(&with(name), "").is_err(), "{name}");
    }
}

#[test]
fn every_kind_of_check_accepts_the_warning_key() {
    let with = |target| format!("{SHOP}checks: [{{name: a, {target}, warning: down}}]");
    let targets = "http: 'http://a'; tcp: 'a:1'; udp: 'a:1', send: b; tls: a; ping: a; dns: a; \
                   domain: a.org; process: a; unit: a; beat: 1h; command: [/bin/true]";
    for text in targets.split("; ").map(with).chain([format!("{SHOP}warning: down")]) {
        cluster::parse(&text, "").unwrap();
    }
}

/// Returns an error if the edit of cluster.yaml from `old` to `new` is not allowed while the nodes
/// `small` run the small build, which has no monitoring.
fn check_builds(small: &[NodeId], old: &str, new: &str) -> Result<(), String> {
    let old = ClusterDocument::committed(old).unwrap();
    let new = ClusterDocument::committed(new).unwrap();
    voter_support::check_builds(small, &old, &new)
}

#[test]
fn a_duration_in_heartbeat_is_refused_with_the_keys_that_take_one() {
    assert!(monitoring("heartbeat: 1s.example.org").heartbeat.is_some());
    for value in ["1s", "0.5s"] {
        let problem = refusal(&format!("{SHOP}heartbeat: {value}\n"));
        assert!(problem.to_string().contains("`timing.heartbeat`"), "{problem}");
    }
}

#[test]
fn the_parameter_hostname_is_the_server_name_of_the_modules_with_tls() {
    let server_name = |module| {
        let check = settings::modules::check(
            None,
            Some(module),
            Some("192.0.2.1:443"),
            Some("Shop.test:443"),
        );
        check.unwrap().probe.unwrap().transport.sni
    };

    assert_eq!(server_name("http_2xx").as_deref(), Some("shop.test"));
    assert_eq!(server_name("tls_connect").as_deref(), Some("shop.test"));
    assert_eq!(server_name("tcp_connect"), None);
}

#[test]
fn one_check_of_each_certificate_warns_of_its_expiry_by_default() {
    let warning = |checks: &str| {
        let settings = monitoring(&format!("{CONTACTS}\nchecks: [{checks}]"));
        let warns = |check: &&std::sync::Arc<settings::checks::Check>| {
            check.probe.as_ref().unwrap().expires_in.is_some_and(|it| !it.is_zero())
        };
        settings.checks.iter().filter(warns).map(|it| &*it.name).collect::<String>()
    };

    let b = "{name: b, http: 'https://a.test/b'}";
    for (keys, expected) in [
        ("http: 'https://a.test/'", "a"),
        ("tcp: 'a.test:443', tls: true", "a"),
        ("http: 'https://other.test/'", "ab"),
        ("http: 'https://a.test:8443/'", "ab"),
        ("http: 'https://a.test/', notify: [phone]", "ab"),
        ("http: 'https://a.test/', expires_in: 0s", "b"),
        ("http: 'https://a.test/', paused: true", "b"),
        ("http: 'https://a.test/', warning: up", "b"),
        ("http: 'https://a.test/', insecure: true", "b"),
        ("http: 'https://a.test/', invert: true", "b"),
        ("tcp: 'a.test:443'", "b"),
    ] {
        assert_eq!(warning(&format!("{{name: a, {keys}}}, {b}")), expected, "{keys}");
    }
    assert_eq!(warning(&format!("{b}, {{name: c, tls: a.test}}")), "c");
}
