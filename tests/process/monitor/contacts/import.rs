//! Tests of `quorate import`, with a sample configuration for each supported tool.
//!
//! A rejected input makes the command exit with 65. Run the tests with `UPDATE_DOCUMENTS=1` to
//! regenerate the files with the expected output.

use quorate_monitor::settings::Probe;
use quorate_settings::config_check;

use super::{assert_has, document};
use crate::support::command::make_executable;
use crate::support::importing::{assert_expected, directory_with, import, import_in};

const QUPTIME_SAMPLE: &str = include_str!("samples/quptime.yaml");

/// The name of each supported tool, with a sample of its configuration.
const SAMPLES: [(&str, &str); 6] = [
    ("quptime", QUPTIME_SAMPLE),
    ("kuma", include_str!("samples/kuma.json")),
    ("gatus", include_str!("samples/gatus.yaml")),
    ("healthchecks", include_str!("samples/healthchecks.json")),
    ("blackbox", include_str!("samples/blackbox.yaml")),
    ("urls", include_str!("samples/urls.txt")),
];

#[test]
fn each_tool_is_recognized_and_unconverted_settings_are_reported() {
    for (tool, sample) in SAMPLES {
        assert_expected(tool, import(sample));
    }
}

#[test]
fn the_name_servers_of_quptime_apply_to_every_check_without_its_own() {
    let sample = format!("{QUPTIME_SAMPLE}\nresolvers: [\" 192.0.2.1 \", \"\"]\n");
    let lines = import(sample).printed();
    assert_has(&lines, &["\nresolvers: [192.0.2.1]\n"]);

    // Add the check `own`, which overrides the global name servers with an empty list. The sample's
    // check `gateway` overrides them too, with one server.
    let lines =
        lines.replacen("checks:\n", "checks:\n  - {name: own, ping: a, resolvers: []}\n", 1);
    let settings = quorate_monitor::settings::parse(&document(&lines)).unwrap().unwrap();

    let servers = |name| {
        format!("{:?}", settings.check(name).unwrap().probe.as_ref().unwrap().transport.resolvers)
    };
    let expected = ["[192.0.2.1:53]", "[192.0.2.1:53]", "[192.0.2.53:53]", "[]"];
    assert_eq!(["db", "mx", "gateway", "own"].map(servers), expected);
}

#[test]
fn the_encoding_of_a_file_does_not_change_what_is_imported() {
    for (_, sample) in SAMPLES {
        // The same text as UTF-8 with a byte order mark and CRLF, as UTF-16, and as Latin-1.
        let windows = format!("\u{feff}{}", sample.replace('\n', "\r\n"));
        let wide = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let latin = sample.chars().map(|c| u8::try_from(c).unwrap()).collect();
        for bytes in [windows.into_bytes(), wide, latin] {
            assert_eq!(import(bytes).printed(), import(sample).printed());
        }
    }
}

#[test]
fn a_file_in_an_unknown_format_is_rejected_with_the_reason() {
    import("").refused(65, &["is empty"]);
    import("a: b").refused(65, &["QUptime", "uptime-kuma", "gatus"]);
    import("```\nendpoints: &a []\n```").refused(65, &["Markdown"]);
    import("endpoints:\n\t- name: &a a").refused(65, &["line 2", "not tabs"]);
    import("// a\n{\n  \"checks\": []}").refused(65, &["comments", "//"]);
    import(document("checks: []")).refused(65, &["this is not"]);
    import("endpoints:\n  - a: [\n").refused(65, &["not YAML", "line"]);
    import("services:\n  web: {image: nginx}").refused(65, &["this is not"]);
    import("modules: {icmp: {prober: icmp}}").refused(65, &["name prometheus.yml"]);
    import("endpoints:\n- {name: a, url: 'http://a', conditions: [}").refused(65, &["not YAML"]);
    import("endpoints: [{name: a, url: \"udp://a:1\"}]").refused(65, &["`udp`", "no check or"]);

    let huge = format!("[BODY] == {}", "x".repeat(2000));
    import(format!("endpoints: [{{name: a, url: 'http://a', conditions: ['{huge}']}}]"))
        .refused(65, &["`a`: left out", "regular expression"]);

    import("[".repeat(1000)).refused(65, &["not YAML"]);
    import("a: &a [*a]").refused(65, &["not YAML"]);
}

#[test]
fn checks_beyond_the_limit_are_left_out_and_reported_by_name() {
    // One monitor more than the limit of 1,000. The padding makes the file about 3 MB large.
    let padding = " ".repeat(3000);
    let monitor = |n| format!(r#"{{"name": "m{n}", "type": "ping", "hostname": "a"{padding}}}"#);
    let monitors: Vec<_> = (0..=1000).map(monitor).collect();

    let outcome = import(format!("{{\"monitorList\": [{}]}}", monitors.join(",")));
    assert_has(&outcome.stderr, &["`m1000`: left out", "1000 checks"]);
    config_check(&document(&outcome.printed()), "f").unwrap();
}

#[test]
fn a_missing_or_old_sqlite3_is_reported_with_the_remedy() {
    let old = "#!/bin/sh\necho 'sqlite3: Error: unknown option: -json' >&2; exit 1";
    let directory = directory_with(&[("kuma.db", "SQLite format 3\0"), ("old/sqlite3", old)]);
    make_executable(directory.path().join("old/sqlite3"));

    // The exit code 69 means that something the command needs is unavailable.
    for (path, why) in [("PATH=none", "sqlite3 cannot run"), ("PATH=old", "has no -json")] {
        import_in(directory.path(), &[path], &["kuma.db"])
            .refused(69, &[why, "install sqlite3 3.33"]);
    }
}

#[test]
fn gatus_variables_are_expanded_and_unset_ones_are_reported() {
    let text = r#"
storage: {path: $UNUSED}
alerting:
  telegram: {token: $BOT, id: "${CHAT}"}
  matrix: {access-token: x, internal-room-id: $SECRET}
endpoints:
  - {name: a, url: "https://a.${DOMAIN}/$EMPTY$1", interval: ${EVERY:-5m}, body: "$$HOME $ 5$", headers: {X-Key: $SECRET}}
  - {name: b, url: "https://b.$DOMAIN/", conditions: ["[BODY] != ${WORD}"], headers: {X-Key: "a $KEY"}}
"#;
    let variables = ["DOMAIN=example.net", "CHAT=-100", "EMPTY=", "SECRET=s3cret"];
    let outcome = import_in(directory_with(&[("f", text)]).path(), &variables, &["f"]);

    assert_has(
        &outcome.stderr,
        &[
            "`b`: left out: set WORD and KEY in",
            "environment: CHAT, DOMAIN, EMPTY and SECRET;",
            "`matrix`: left out",
            "$BOT, which is not set",
        ],
    );
    assert!(
        !outcome.stderr.contains("s3cret") && !outcome.stderr.contains("UNUSED"),
        "{outcome:?}"
    );

    let telegram = r#"{token: {file: "/etc/quorate/secrets/BOT"}, chat: "-100"}"#;
    let check = ["\"https://a.example.net/\"", "every: 5m", "\"$HOME $ 5$\"", "{X-Key: s3cret}"];
    assert_has(&outcome.printed(), &[&check[..], &[telegram]].concat());
}

#[test]
fn a_directory_of_gatus_is_merged_as_gatus_does() {
    let endpoint =
        |name| format!("endpoints: [{{name: {name}, url: 'icmp://a', alerts: [{{type: slack}}]}}]");
    let directory = directory_with(&[
        ("a.yaml", "alerting: {slack: {webhook-url: 'https://example.net/hook'}}"),
        ("b.yml", "alerting: {slack: {default-alert: {failure-threshold: 7}}}"),
        ("c.yml", "maintenance: {start: '02:00', duration: 1h}"),
        ("d/e/first.yaml", &endpoint("first")),
        ("f.yaml", &endpoint("second")),
        ("..data/f.yaml", &endpoint("copy")),
        ("f.yaml.bak", &endpoint("backup")),
        ("quptime", QUPTIME_SAMPLE),
    ]);

    // Only the endpoints `first` and `second` are imported. The hidden directory and the files
    // without a YAML extension are skipped.
    let lines = import_in(directory.path(), &[], &["."]).printed();
    assert_has(
        &lines,
        &[
            "2 checks and 1 contact",
            "checks:\n  - name: first",
            "fails: 7",
            "02:00-03:00 UTC\"\n    checks: [first, second]",
        ],
    );

    // Files of different tools cannot be imported together.
    import_in(directory.path(), &[], &["f.yaml", "quptime"])
        .refused(65, &["of QUptime", "not of gatus"]);
}

#[test]
fn prometheus_targets_are_read_from_its_files_and_probed_by_their_modules() {
    let job = "scrape_configs:\n- {job_name: web, metrics_path: /probe, \
        file_sd_configs: [{files: [a.json, /no/container/more/*.yml, lost.json]}], \
        relabel_configs: [{source_labels: [__address__], target_label: __param_target}]}";
    let directory = directory_with(&[
        ("blackbox.yml", "modules: {http_2xx: {prober: http, http: {valid_status_codes: [401]}}}"),
        ("p/prometheus.yml", job),
        ("p/a.json", r#"[{"targets": ["a.example.net"]}]"#),
        ("p/more/b.yml", "- targets:\n  - https://b.example.net"),
    ]);

    for operands in [&["blackbox.yml", "p/prometheus.yml"][..], &["."]] {
        let outcome = import_in(directory.path(), &[], operands);
        assert_has(&outcome.stderr, &["`lost.json`: left out", "2 checks"]);
        let urls = ["http://a.example.net", "https://b.example.net"];
        let lines = urls.map(|url| format!("{url}\"\n    expect: {{status: [\"401\"]}}"));
        assert_has(&outcome.printed(), &[&lines[0], &lines[1]]);
    }

    // Without blackbox.yml, the checks are still imported. A hint tells the user to pass that file
    // too.
    assert_has(&import_in(directory.path(), &[], &["p"]).stderr, &["2 checks", "name it too"]);
}

#[test]
fn calendar_events_of_systemd_become_cron_schedules() {
    for (event, cron) in [
        ("weekly", "0 0 * * Mon UTC"),
        ("*:0/15", "0/15 * * * * UTC"),
        ("Saturday,Sunday 08,20:05:30", "30 05 08,20 * * Sat,Sun UTC"),
        ("Mon *-*-1..7 04:00:00 Asia/Tokyo", "00 04 1-7 * +Mon Asia/Tokyo"),
        ("*-02~1", "0 0 L 02 * UTC"),
        ("12-24 18:00", "00 18 24 12 * UTC"),
    ] {
        let text = format!(r#"[{{"name": "a", "grace": 60, "schedule": "{event}", "tz": "UTC"}}]"#);
        let lines = import(text).printed();
        assert_has(&lines, &[&format!("beat: \"{cron}\"")]);
        // cron and systemd run a schedule differently only when daylight saving time begins or
        // ends. That cannot happen in UTC, so only the schedule in another time zone (Tokyo) gets
        // `scheduler: systemd`.
        assert_eq!(lines.contains("scheduler: systemd"), event.ends_with("Tokyo"), "{lines}");
    }
}

#[test]
fn a_check_that_is_less_strict_than_its_original_is_paused_with_a_comment() {
    let gatus = |keys| format!("endpoints: [{{name: a, url: 'https://a', {keys}}}]");
    let kuma = |keys| format!("monitorList: [{{name: a, url: 'https://a', hostname: a, {keys}}}]");

    // `lost` is the setting that cannot be converted. A YAML comment in the imported check must
    // mention it.
    for (text, lost) in [
        (gatus("conditions: ['[BODY].a == [BODY].b']"), "[BODY].a == [BODY].b"),
        (gatus("conditions: ['[CONNECTED] == false', '[IP] == 192.0.2.1']"), "[IP]"),
        (gatus("conditions: ['[CERTIFICATE_EXPIRATION] > 9000h']"), "9000h"),
        (gatus("client: {proxy-url: 'socks5://a:1'}"), "proxy"),
        (gatus("client: {oauth2: {client-id: a}}"), "oauth2"),
        (kuma("type: http, authMethod: ntlm"), "ntlm"),
        (kuma("type: json-query, jsonPath: 'a[-1]', expectedValue: x"), "a[-1]"),
        (kuma("type: ping, packetSize: 1472"), "1472"),
        (
            kuma("type: dns, upsideDown: true, conditions: [{operator: not_equals, value: a}]"),
            "upside",
        ),
        (
            "checks: [{name: a, type: tcp, target: 'a:1', resolvers: [dns.example.net]}]".into(),
            "resolvers",
        ),
    ] {
        let lines = import(&text).printed();
        let settings = quorate_monitor::settings::parse(&document(&lines)).unwrap().unwrap();
        assert!(settings.config.checks["a"].is_paused, "{lines}");
        assert!(
            lines.lines().any(|line| line.starts_with("    # ") && line.contains(lost)),
            "{lines}"
        );
    }
}

/// Imports `text`, which must define a single check, and returns the probe settings of that check.
fn imported_probe(text: &str) -> Probe {
    let lines = document(&import(text).printed());
    let settings = quorate_monitor::settings::parse(&lines).unwrap().unwrap();
    Probe::clone(settings.checks[0].probe.as_ref().unwrap())
}

#[test]
fn a_check_that_expects_only_a_redirect_follows_it_as_its_original_does() {
    let gatus = "endpoints: [{name: a, url: 'http://a', conditions: ['[STATUS] == 302']";
    let kuma = "monitorList: [{name: a, type: http, url: 'http://a', accepted_statuscodes:";
    for (text, redirects) in [
        (format!("{gatus}}}]"), "redirects: 10\n"),
        (format!("{gatus}, client: {{ignore-redirect: true}}}}]"), "redirects: 0\n"),
        (format!("{kuma} [300-399], maxredirects: 10}}]"), "redirects: 10\n"),
        (format!("{kuma} ['301'], maxredirects: 0}}]"), "redirects: 0\n"),
    ] {
        assert_has(&import(text).printed(), &[redirects]);
    }
}

#[test]
fn imported_json_conditions_reject_the_same_responses_as_uptime_kuma() {
    let expect = |keys: &str| {
        imported_probe(&format!("monitorList: [{{name: a, url: 'http://a', {keys}}}]")).expect
    };

    // The keyword must be found however the response formats or escapes its JSON.
    let down = expect(r#"type: keyword, invertKeyword: true, keyword: '{"db":"gestört"}'"#);
    for (answer, is_found) in [
        (r#"{"db":"gestört"}"#, true),
        ("{\n  \"db\" : \"gest\\u00f6rt\"\n}", true),
        (r#"{"db": "gest\u00F6rt"}"#, true),
        (r#"{"db": "gut"}"#, false),
    ] {
        assert_eq!(down.not_matches.iter().any(|it| it.is_in(answer)), is_found, "{answer}");
    }

    // The imported check for `!= x` must fail for the value `x`, and also for null, an array or an
    // object. `excluded` is the pattern that matches these values.
    let not_equal =
        expect("type: json-query, jsonPath: a, jsonPathOperator: '!=', expectedValue: x");
    let (_, value_test) = &not_equal.json[0];
    let excluded = &value_test.not_matches[0];
    assert_eq!(
        ["null", "[1]", "{}", "[ok] y"].map(|value| excluded.is_in(value)),
        [true, true, true, false]
    );

    // `$count` counts the elements of an array, not the characters of a string.
    let count = expect("type: json-query, jsonPath: $count(a), expectedValue: '2'");
    let (_, value_test) = &count.json[0];
    assert_eq!(["[1,2]", "ab"].map(|value| value_test.matches[0].is_in(value)), [true, false]);
}

#[test]
fn names_that_differ_only_in_case_are_numbered_and_a_lost_contact_is_reported() {
    let monitor = "type: ping, hostname: a, notificationIDList: {'4': true}";
    let outcome = import(format!(
        "notificationList: [{{id: 4, name: pigeon, config: {{type: bird}}}}]\n\
         monitorList: [{{name: Nas, {monitor}}}, {{name: NAS, {monitor}}}]"
    ));
    assert_has(&outcome.stderr, &["`Nas` and `NAS 2`: not converted: its contact `pigeon`"]);
}

#[test]
fn a_large_import_merges_notes_and_maintenance_windows_and_fits_the_size_limit() {
    let window = "maintenance-windows: [{start: '02:00', duration: 1h}]";
    let body = "x".repeat(1200);
    let endpoint =
        format!("- {{name: a, url: 'http://a', body: {body}, extra-labels: {{a: b}}, {window}}}\n");

    let outcome = import(format!("endpoints:\n{}", endpoint.repeat(400)));
    assert_has(&outcome.stderr, &["`a 5` and ", "more: not converted: extra-labels", "too large"]);
    assert!(outcome.stderr.lines().count() < 6, "{}", outcome.stderr);
    assert_eq!(outcome.stdout.matches("daily:").count(), 1);
    config_check(&document(&outcome.printed()), "f").unwrap();
}

#[test]
fn the_connectivity_of_gatus_becomes_the_uplink() {
    let text = "connectivity: {checker: {target: '192.0.2.1:53', interval: 20s}}\n\
                alerting: {slack: {webhook-url: 'https://example.net/hook'}}\n\
                endpoints: [{name: connectivity, url: 'icmp://a', alerts: [{type: slack}]}]";

    let lines = import(text).printed();
    let settings = quorate_monitor::settings::parse(&document(&lines)).unwrap().unwrap();

    let uplink = settings.config.uplink.as_ref().unwrap();
    assert_eq!(settings.check(uplink).unwrap().target(), "192.0.2.1:53");
    let policy = &settings.config.checks[uplink];
    assert_eq!((policy.every.as_secs(), policy.notify.join(" ")), (20, "slack".into()));
}

#[test]
fn invalid_yaml_in_the_format_of_quorate_is_reported_at_its_place() {
    for (text, error) in [
        ("checks:\n  - name: a\n    http:\u{a0}http://a.test/\n", "3:10: YAML does not treat"),
        ("contacts:\n  - name: a\n    name: b\n", "`name`"),
        ("checks:\n  - &a {name: a, http: 'http://a.test/'}\n", "2:5: "),
    ] {
        import(text).refused(65, &[error]);
    }
}
