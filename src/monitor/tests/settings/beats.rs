//! Tests of the cron schedules of `beat` checks, and of how a job's request to `/beat/NAME` is
//! interpreted.

use std::time::{Duration, UNIX_EPOCH};

use quorate_alerting::checks::beats::next_slot;
use quorate_alerting::command::MonitorCommand;
use quorate_alerting::config::{CheckMode, CheckPolicy};
use quorate_monitor::daemon::http::beat_command;
use quorate_monitor::settings::cron;
use quorate_protocol::time::{WallTime, as_ms};
use quorate_system::time_zone;

use super::SHOP;
use super::checks::{check_zones, monitoring};
use test_common::skipping::has_time_zones;

/// Returns the parsed policy of a check with the YAML `keys`, with its time zone loaded.
fn policy(keys: &str) -> CheckPolicy {
    let mut config = monitoring(&format!("checks: [{{name: a, {keys}}}]")).config;
    assert_eq!(cron::set_zones(&mut config, time_zone::named), [""; 0]);
    config.checks["a"].clone()
}

/// Returns the next three times of the cron `schedule` after `from`, which is in the year 2027. All
/// times are in UTC, and have the form `MM-DD HH:MM`.
fn times(schedule: &str, from: &str) -> String {
    times_of(&format!("beat: '{schedule}'"), from)
}

/// Like `times`, for a check with the YAML `keys`.
fn times_of(keys: &str, from: &str) -> String {
    let policy = policy(keys);
    let from = humantime::parse_rfc3339_weak(&format!("2027-{from}:00")).unwrap();
    let mut time = WallTime(as_ms(from.duration_since(UNIX_EPOCH).unwrap()));

    let next = [(); 3].map(|()| {
        time = next_slot(&policy, time).unwrap();
        let at = UNIX_EPOCH + Duration::from_millis(time.0);
        // Keep only the month, the day, the hour and the minute.
        humantime::format_rfc3339_seconds(at).to_string()[5..16].replace('T', " ")
    });
    next.join(", ")
}

#[test]
fn a_schedule_has_the_same_meaning_as_in_a_crontab() {
    // Each row has a cron schedule, and its next three due times after noon on Friday, 2027-01-01.
    for (schedule, next) in [
        ("0 2 * * 1-5", "01-04 02:00, 01-05 02:00, 01-06 02:00"),
        ("0 2 * * mon-FRI utc", "01-04 02:00, 01-05 02:00, 01-06 02:00"),
        ("30 4 * * 7", "01-03 04:30, 01-10 04:30, 01-17 04:30"),
        ("*/20 9-17 * * *", "01-01 12:20, 01-01 12:40, 01-01 13:00"),
        ("0 0 13 * fri", "01-08 00:00, 01-13 00:00, 01-15 00:00"),
        ("0 0 */2 * 1", "01-11 00:00, 01-25 00:00, 02-01 00:00"),
        ("0 0 L feb,apr *", "02-28 00:00, 04-30 00:00, 02-29 00:00"),
        ("0 0 1 1 1", "01-04 00:00, 01-11 00:00, 01-18 00:00"),
        ("@weekly", "01-03 00:00, 01-10 00:00, 01-17 00:00"),
        ("0 15 2 * * sat", "01-02 02:15, 01-09 02:15, 01-16 02:15"),
    ] {
        assert_eq!(times(schedule, "01-01 12:00"), next, "{schedule}");
    }
}

#[test]
fn a_fixed_time_is_due_once_on_the_day_of_a_daylight_saving_change() {
    if !has_time_zones() {
        return;
    }

    // In 2027, the clocks in Berlin skip an hour on 03-28, and repeat an hour on 10-31. Each row
    // has a schedule, the current time, and the next three due times in UTC.
    for (schedule, from, next) in [
        ("30 2 * * * Europe/Berlin", "03-27 00:00", "03-27 01:30, 03-28 01:00, 03-29 00:30"),
        ("30 2 * * * Europe/Berlin", "10-30 00:00", "10-30 00:30, 10-31 00:30, 11-01 01:30"),
        ("30 2,14 * * * Europe/Berlin", "10-31 00:00", "10-31 00:30, 10-31 13:30, 11-01 01:30"),
        ("30 * * * * Europe/Berlin", "10-31 00:00", "10-31 00:30, 10-31 01:30, 10-31 02:30"),
        ("30 * * * * Europe/Berlin", "03-28 00:00", "03-28 00:30, 03-28 01:30, 03-28 02:30"),
        ("@daily Asia/Kolkata", "01-01 00:00", "01-01 18:30, 01-02 18:30, 01-03 18:30"),
        ("0 9 * * 1 Pacific/Auckland", "03-25 00:00", "03-28 20:00, 04-04 21:00, 04-11 21:00"),
    ] {
        assert_eq!(times(schedule, from), next, "{schedule}");
    }

    // An unknown time zone is rejected in an edit, and reported if it is already committed.
    let misspelt = "checks: [{name: a, beat: '@daily Europe/Berln'}]";
    let refusal = check_zones(SHOP, &format!("{SHOP}{misspelt}")).unwrap_err();
    assert!(refusal.contains("there is no time zone `Europe/Berln`"), "{refusal}");
    let mut config = monitoring(misspelt).config;
    assert_eq!(cron::set_zones(&mut config, time_zone::named), ["Europe/Berln"]);
}

#[test]
fn at_a_daylight_saving_change_a_beat_is_due_only_if_its_scheduler_runs_the_job() {
    if !has_time_zones() {
        return;
    }

    // Each row has:
    // - the scheduler that runs the job;
    // - the minute and hour fields of its cron schedule, in Berlin time;
    // - the current time, in UTC;
    // - the next three due times, in UTC.
    //
    // Berlin's clocks go forward on 03-28, and back on 10-31.
    for (scheduler, time, from, next) in [
        ("cron", "0 0-23/2", "10-30 23:00", "10-31 00:00, 10-31 03:00, 10-31 05:00"),
        ("cron", "0 0-23/2", "03-28 00:00", "03-28 01:00, 03-28 02:00, 03-28 04:00"),
        ("cron", "0 */2", "03-28 00:00", "03-28 02:00, 03-28 04:00, 03-28 06:00"),
        ("cron", "*/20 2", "03-28 00:00", "03-29 00:00, 03-29 00:20, 03-29 00:40"),
        ("busybox", "30 2", "03-27 00:00", "03-27 01:30, 03-29 00:30, 03-30 00:30"),
        ("busybox", "30 2", "10-30 00:00", "10-30 00:30, 10-31 00:30, 11-01 01:30"),
        ("busybox", "30 *", "10-31 00:00", "10-31 00:30, 10-31 01:30, 10-31 02:30"),
        ("systemd", "30 2", "03-27 00:00", "03-27 01:30, 03-29 00:30, 03-30 00:30"),
        ("systemd", "30 *", "10-31 00:00", "10-31 00:30, 10-31 02:30, 10-31 03:30"),
        ("systemd", "30 *", "03-28 00:00", "03-28 00:30, 03-28 01:30, 03-28 02:30"),
        ("systemd", "0/20 *", "03-28 00:30", "03-28 00:40, 03-28 01:00, 03-28 01:20"),
        ("systemd", "0/20 *", "10-31 01:10", "10-31 02:00, 10-31 02:20, 10-31 02:40"),
    ] {
        let keys = format!("beat: '{time} * * * Europe/Berlin', scheduler: {scheduler}");
        assert_eq!(times_of(&keys, from), next, "{keys}");
    }
}

#[test]
fn the_error_for_an_invalid_schedule_names_the_invalid_field() {
    for (schedule, expected) in [
        ("0 2 * *", "it needs 5 fields, and has 4"),
        ("61 2 * * * UTC", "`61` is no valid minute"),
        ("0 24 * * *", "`24` is no valid hour"),
        ("61 0 2 * * *", "`61` is no valid second"),
        ("0 2 * * funday", "`funday` is no valid weekday"),
        ("0 2 * * * +02:00", "`+02:00` is neither a weekday nor a time zone"),
        ("@reboot", "it is not @hourly"),
    ] {
        let text = format!("{SHOP}checks: [{{name: a, beat: '{schedule}'}}]");
        let problem = quorate_settings::cluster::parse(&text, "f").unwrap_err().to_string();
        assert!(problem.contains(expected), "{problem}");
    }
}

#[test]
fn the_default_grace_depends_on_the_interval_and_max_run_defaults_to_the_grace() {
    // Each row has:
    // - the keys of a `beat` check;
    // - the time limit for the job's next report, in seconds;
    // - the job's maximum run time, in seconds;
    // - whether the keys include `max_run`.
    //
    // With a fixed period, the time limit is the period plus the grace time (26 hours plus 5
    // minutes in the first row). With a cron schedule, the time limit is just the grace time,
    // counted from the scheduled time.
    for (keys, limit_s, run_s, is_run_max_stated) in [
        ("beat: 1 day 2h", 93_900, 3600, false),
        ("beat: daily", 25 * 3600 + 300, 3600, false),
        ("beat: 1h, grace: 20m", 4800, 1200, false),
        ("beat: '0 2 * * 1-5'", 3600, 3600, false),
        ("beat: '*/10 * * * *', max_run: 3h", 300, 10_800, true),
    ] {
        let CheckPolicy { mode, beat, .. } = policy(keys);
        assert_eq!(mode, CheckMode::Beat(Duration::from_secs(limit_s)), "{keys}");
        assert_eq!((beat.run_max.as_secs(), beat.is_run_max_stated), (run_s, is_run_max_stated));
    }
}

#[test]
fn failure_reports_in_the_formats_of_other_monitoring_tools_are_recognized() {
    let part = |name, value| {
        format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    };
    let multipart = part("msg", "full") + &part("status", "down") + "--x--\r\n";

    // Each row has three parts of a job's request: the URL path after the check's name, the query
    // and the body. The last column is the expected failure reason, or `None` if the request
    // reports a success.
    for (suffix, query, body, failure) in [
        ("", "", "", None),
        ("", "status=up&msg=OK&ping=", "", None),
        ("", "success=true&error=&duration=10s", "", None),
        ("0", "rid=1", "copied 3 files\nthe old link has status=down", None),
        ("", "", r#"{"status": "ok", "error": null, "parts": [{"success": false}]}"#, None),
        ("", "success=false&error=disk+full", "", Some("disk full")),
        ("", "success=False", "", Some("no reason was given")),
        ("", "success=", "", Some("no reason was given")),
        ("", "error=disk%20full", "", Some("disk full")),
        ("", "status=up&status=DOWN&msg=full", "", Some("full")),
        ("", "status=broken", "", Some("status broken")),
        ("", "status=3", "", Some("exit code 3")),
        ("0", "status=down&msg=full", "", Some("full")),
        ("start", "success=false", "", Some("no reason was given")),
        ("", "", "status=down&msg=disk full\n", Some("disk full")),
        ("0", "", "error=full&success=false", Some("full")),
        ("", "", r#"{"status": "down", "msg": "full"}"#, Some("full")),
        ("", "", r#" {"success": false, "error": "full"}"#, Some("full")),
        ("", "", "{success: false, error: \"a\"b}", Some("{success: false, error: \"a\"b}")),
        ("", "", &multipart, Some("full")),
        ("fail", "success=true", "10%\r99%\rfull\n\n", Some("full")),
        (
            "2",
            "",
            "\x1b[1;31m\x1b[Kdisk\x1b[m full\n-----\n\x1b[0m\n",
            Some("exit code 2: disk full"),
        ),
        ("fail", "", "{\n  \"files\": 0\n}\n", Some("\"files\": 0")),
        ("fail", "", "?!\n", Some("?!")),
        ("255", "", "a\x1b", Some("exit code 255: a ")),
    ] {
        let expected = MonitorCommand::Beat { check: "a".into(), failure: failure.map(Into::into) };
        assert_eq!(beat_command("a".into(), suffix, query, body), Ok(expected), "{query}{body}");
    }

    // The paths `/start` and `/log` do not report a job's result, so a body such as `status=down`
    // does not count as a failure there.
    let command = |suffix| beat_command("a".into(), suffix, "", "status=down");
    assert_eq!(command("start"), Ok(MonitorCommand::JobStart("a".into())));
    let line = "status=down".to_owned();
    assert_eq!(command("log"), Ok(MonitorCommand::JobLog { check: "a".into(), line }));
    assert!(command("256").is_err() && command("failed").is_err());
}
