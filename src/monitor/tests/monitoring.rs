//! Tests of the monitoring commands: their syntax, their edits of cluster.yaml, and their output.

use std::ffi::OsString;

use quorate_cli::parse;
use quorate_cli::query::watch::Printable;
use quorate_cli::terminal::style::Style;
use quorate_cli::terminal::width::width;
use quorate_monitor::commands::ReportPeriod;
use quorate_monitor::commands::entry::EntryCommand;
use quorate_monitor::formats::{CheckReport, ChecksReport};
use quorate_settings::yaml_edit::{self, entries};
use quorate_system::clock::wall_text_of_seconds;
use quorate_wire::control::StatusReport;
use quorate_wire::monitoring::MonitoringReport;
use test_common::documents::yaml_text;

use test_common::documents::SHOP;
use test_common::generated::{assert_snapshot, assert_snapshot_of_cases};

/// Splits a command line into arguments at spaces. A `~` stands for a space within an argument.
fn arguments(line: &str) -> impl Iterator<Item = OsString> {
    line.split(' ').map(|word| word.replace('~', " ").into())
}

/// Parses the command `line`, and returns the name of the command or the usage error.
fn command_name(line: &str) -> Result<&'static str, String> {
    parse::parse(arguments(line)).map(|call| call.command).map_err(|error| error.to_string())
}

/// Applies the command `line` to a cluster.yaml with the sections `monitoring`, and returns the
/// edited sections. Also asserts that repeating the command changes nothing.
fn edited(monitoring: &str, line: &str) -> String {
    let edits = EntryCommand::parse(&mut parse::sort(arguments(line)).unwrap().args)
        .expect(line)
        .edits(None)
        .unwrap();

    let text = yaml_edit::write(&format!("{SHOP}{monitoring}"), &edits).expect(line);
    assert_eq!(yaml_edit::write(&text, &edits).unwrap(), text);
    text.strip_prefix(SHOP).unwrap().to_owned()
}

#[test]
fn each_value_of_an_added_entry_is_written_with_the_type_of_its_key() {
    // Each row has the arguments of the command, and the end of the entry that must be written.
    let checks = [
        ("tcp=[::1]:22 fails=3 tls=true", r#"tcp: "[::1]:22", fails: 3, tls: true"#),
        ("tls=a.test expires_in=14d group=7", r#"expires_in: 14d, group: "7""#),
        ("command=/bin/x~-w~10 on=each", r#"command: ["/bin/x", "-w", "10"], on: each"#),
        ("command=[/bin/x,'a~b']", r#"command: ["/bin/x", "a b"]"#),
        ("http=http://a.test/?b=c expect.status=200,3xx", r#"b=c", expect: {status: [200, 3xx]}"#),
        (r#"http=http://a.test method=POST body={"a":1}"#, r#"body: "{\"a\":1}""#),
        ("http=http://a.test expect.json./a=[0.5,-1]", r#": ["0.5", "-1"]}}"#),
        ("http=http://a.test expect.json./a.b=1 headers.X-Id=1", r#": 1}}, headers: {X-Id: "1"}"#),
        ("beat=1h group=a},~{name:~b notify=", r#"group: "a}, {name: b", notify: []"#),
    ];
    let contacts = [
        ("telegram.token=1:a telegram.chat=42", r#"chat: "42"}"#),
        (
            "email.to=a@a.test,b@a.test email.server=a.test:587 email.user=u \
             email.password.file=/s",
            r#"["a@a.test", "b@a.test"], server: "a.test:587", user: u, password: {file: "/s"}}"#,
        ),
    ];

    for (noun, table) in [("check", &checks[..]), ("contact", &contacts)] {
        for (arguments, written) in table {
            let text = edited("", &format!("{noun} add 1 {arguments}"));
            assert!(text.ends_with(&format!("{written}}}\n")), "{text}");
        }
    }
}

#[test]
fn a_replaced_entry_keeps_its_place_and_its_comments() {
    let before =
        "checks:\n- name: a # mine\n  beat: 1h # hourly\n  grace: 1m\n- {name: b, beat: 1h}\n";
    let after = before.replacen("1h", "2h", 1).replace("grace: 1m", "group: jobs");
    assert_eq!(edited(before, "check add a beat=2h group=jobs"), after);
    assert_eq!(edited(before, "check remove a"), "checks:\n- {name: b, beat: 1h}\n");
}

#[test]
fn a_default_contact_is_added_to_notify_and_removed_from_it_again() {
    let before = "contacts:\n- {name: a, webhook: 'http://a.test'}\nnotify: [a]\n";
    let both = edited(before, "contact add b webhook=http://b.test --default");
    assert!(both.ends_with("notify: [a, b]\n"), "{both}");
    assert_eq!(edited(&both, "contact remove b"), before);
    assert_eq!(edited(before, "contact remove a"), "");
}

#[test]
fn a_file_of_checks_may_refer_to_existing_checks_and_errors_show_its_line_numbers() {
    let committed = format!(
        "{SHOP}contacts: [{{name: ops, webhook: 'http://a.test'}}]\n\
         checks: [{{name: a, ping: a.test}}, {{name: b, ping: b.test, needs: [a]}}]\n"
    );
    let check = "{name: c, ping: c.test, needs: [b], notify: [ops]}";

    // Each row has the text of a file, with `C` as a placeholder for `check`, and the number of the
    // line on which `C` appears.
    for (layout, line) in
        [("- C", 1), ("[C]\n", 1), ("---\n- C\n", 2), ("# new\nchecks:\n  - C\n", 3)]
    {
        let text = layout.replace('C', check);
        let (_, names) = entries::complete(&text, "f", &yaml_text(&committed)).expect(layout);
        assert_eq!(names, ["c"]);

        // Replace the contact `ops` by the unknown contact `x`. The error must point to the check's
        // line.
        let error =
            entries::complete(&text.replace("ops", "x"), "f", &yaml_text(&committed)).unwrap_err();
        assert_eq!((error.file.as_str(), error.line), ("f", Some(line)), "{layout}");
    }

    assert!(
        entries::complete("", "f", &yaml_text(&committed))
            .unwrap_err()
            .message
            .contains("no checks")
    );
}

#[test]
fn an_incomplete_or_contradictory_command_is_a_usage_error() {
    let lines = [
        "check test",
        "check add http=http://a.test",
        "check add a expect=b expect.body=c",
        "check add a command=/bin/x~'a~b'",
        "checks --rehearse down",
        "checks a --rehearse sideways",
        "silence --for 1h",
        "silence a",
        "silence a --for 0s",
        "beat a --exit-code x",
        "note ~",
        "report --month 2026-13",
    ];

    assert_snapshot_of_cases(
        "usage/monitoring",
        lines.map(|line| (line, command_name(line).unwrap_err())),
    );
}

#[test]
fn a_silence_may_be_typed_to_end_after_the_year_9999() {
    assert_eq!(command_name("silence --all --from 9999-12-31T23:00:00Z --for 2h"), Ok("silence"));
}

#[test]
fn a_report_month_ends_at_the_next_month_or_at_the_current_time() {
    // Returns the start and the end of `period`, without their minutes and seconds.
    let bounds = |period: ReportPeriod| {
        // The current time is 2025-01-31T12:00:00Z.
        let (from, until) = period.bounds(1_738_324_800_000)?;
        Some([from, until].map(|ms| wall_text_of_seconds(ms)[..13].to_owned()).join(" "))
    };
    let month = |text| ReportPeriod::month(text).unwrap();

    assert_eq!(bounds(ReportPeriod::ThisMonth).unwrap(), "2025-01-01T00 2025-01-31T12");
    assert_eq!(bounds(ReportPeriod::LastMonth).unwrap(), "2024-12-01T00 2025-01-01T00");
    assert_eq!(bounds(month("2024-02")).unwrap(), "2024-02-01T00 2024-03-01T00");
    assert_eq!(bounds(month("9999-12")), None);
}

#[test]
fn the_checks_screen_lists_failing_checks_first_and_strips_escape_sequences() {
    let up = CheckReport { name: "監".repeat(33), state: "up".into(), ..CheckReport::default() };
    let mut checks = vec![up.clone(); 99];
    let reason = Some("bad \x1b[2J".into());
    let uptime_30d_ppm = Some(999_999);
    checks.push(CheckReport { state: "down".into(), reason, uptime_30d_ppm, ..up });
    let report = ChecksReport { master: Some("alpha".into()), checks, ..ChecksReport::default() };

    let lines = report.screen(Style { size: Some((80, 24)), ..Style::PLAIN }, 10);
    assert!(lines.iter().all(|line| !line.contains('\x1b')), "{lines:#?}");
    assert_snapshot("screens/checks", &(lines.join("\n") + "\n"));
    assert!(lines.len() == 10 && lines.iter().all(|line| width(line) <= 80));
}

#[test]
fn the_status_summary_reports_checks_that_are_down() {
    let summary = |status: &StatusReport| super::reports::assessed(status.clone()).summary.unwrap();
    let mut status = super::assessment::of(&["alpha", "bravo", "charlie"]);
    assert_eq!(summary(&status).level.as_str(), "good");

    let down_names = ["a", "b", "c", "d", "e"].map(str::to_owned).into();
    status.monitoring = Some(MonitoringReport {
        states: "7 down".into(),
        down: 7,
        down_names,
        ..Default::default()
    });
    assert_snapshot("status/checks_down", &(summary(&status).text + "\n"));
}

#[test]
fn a_rename_replaces_every_reference() {
    // Builds a cluster.yaml that refers to `check` and `contact` in several places. The names
    // `mydb` and `devops` contain the old names, and must not be affected.
    let document = |check: &str, contact: &str| {
        format!(
            "{SHOP}contacts:\n  - {{name: {contact}, webhook: 'http://a.test/'}}\n  \
             - {{name: devops, webhook: 'http://b.test/', otherwise: {contact}}}\n\
             notify:\n  - {contact}  # stays\n  - devops\nwatch: {{notify: {contact}}}\n\
             checks:\n  - {{name: {check}, beat: 1h, group: db, notify: ['-{contact}']}}\n  \
             - {{name: mydb, beat: 2h, needs: [{check}], notify: [devops, {contact}]}}\n\
             silences: [{{daily: 01:00-02:00, checks: [mydb, {check}]}}]\n"
        )
    };

    let after = |line: &str| {
        let edits = EntryCommand::parse(&mut parse::sort(arguments(line)).unwrap().args)
            .expect(line)
            .edits(None)
            .unwrap();
        yaml_edit::write(&document("db", "ops"), &edits).expect(line)
    };

    assert_eq!(after("check set db name=store"), document("store", "ops"));
    assert_eq!(after("contact set ops name=team"), document("db", "team"));
    assert!(after("contact set devops name=team --no-default").contains("# stays\nwatch"));
}

#[test]
fn only_a_url_at_discord_without_a_version_gets_one() {
    use quorate_monitor::settings::providers::discord::name_api_version;
    use quorate_probe::settings::url::Url;

    for (host, path, expected) in [
        ("discord.com", "/api/webhooks/1/t?thread_id=2", "/api/v10/webhooks/1/t?thread_id=2"),
        ("ptb.discordapp.com", "/api/webhooks/1/t", "/api/v10/webhooks/1/t"),
        ("discord.com", "/api/v9/webhooks/1/t", "/api/v9/webhooks/1/t"),
        ("notdiscord.com", "/api/webhooks/1/t", "/api/webhooks/1/t"),
    ] {
        let mut url = Url::parse(&format!("https://{host}{path}")).unwrap();
        name_api_version(&mut url);
        assert_eq!(url.path, expected);
    }
}
