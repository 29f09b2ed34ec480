//! Converts the interval, retries and timeout of an uptime-kuma monitor (see the function `beat` in
//! server/model/monitor.js).

use std::time::Duration;

use quorate_settings::duration;

use crate::draft::EntryDraft;
use crate::foreign::Foreign;

// The largest values that a check accepts for `every`, `confirm`, `timeout` and `fails`.
const EVERY_MAX: Duration = Duration::from_hours(24);
const CONFIRM_MAX: Duration = Duration::from_hours(1);
const TIMEOUT_MAX: Duration = Duration::from_mins(2);
const FAILS_MAX: u64 = 100;

/// Converts the timing of a push monitor, whose retries become the grace period of the check.
pub(super) fn of_push(check: &mut EntryDraft, monitor: &Foreign) {
    let (retries, retry_delay_s) = retries(monitor);
    // The grace period is the total time of all retries. It is at least one second, because
    // uptime-kuma accepts a push that is one second late even if the monitor has no retries.
    check.seconds(
        "grace",
        retry_delay_s.map(|retry_delay_s| retry_delay_s.saturating_mul(retries).max(1)),
    );
    if retries > 0 {
        check.note("a reported failure is now down at once; its retries apply to a missing report");
    }
}

/// Converts the timing of a monitor that actively probes its target.
pub(super) fn of_probe(check: &mut EntryDraft, monitor: &Foreign) {
    let (mut retries, retry_delay_s) = retries(monitor);
    // With `retry_only_on_status_code_failure`, uptime-kuma retries a failed request, but not a
    // failed JSON query. A quorate check cannot treat the two kinds of failure differently, so turn
    // its retries off.
    let retries_only_status = monitor.is_on("retry_only_on_status_code_failure");
    if retries > 0 && retries_only_status && monitor.text("type") == "json-query" {
        check.note("a failed request is now down without retries, like a failed query");
        retries = 0;
    }
    if retries >= FAILS_MAX {
        check.note(&format!("it is now down after {FAILS_MAX} failures, which is the limit"));
    }

    let timeout = timeout(check, monitor);
    set_at_most(check, "timeout", timeout, TIMEOUT_MAX);
    set_at_most(check, "every", monitor.number("interval").map(Duration::from_secs), EVERY_MAX);

    // `fails` is the number of consecutive failures after which the check is down: the first
    // attempt plus the retries. `confirm` is the delay before each retry.
    check.number("fails", Some(retries.saturating_add(1).min(FAILS_MAX)));
    if retries > 0 {
        set_at_most(check, "confirm", retry_delay_s.map(Duration::from_secs), CONFIRM_MAX);
    }
}

/// Returns the monitor's number of retries, and the delay before each retry in seconds.
fn retries(monitor: &Foreign) -> (u64, Option<u64>) {
    let retry_delay_s = monitor.number("retry_interval").filter(|it| *it > 0);
    (monitor.number("maxretries").unwrap_or(0), retry_delay_s.or(monitor.number("interval")))
}

/// Returns the timeout that uptime-kuma applies to `monitor`, or `None` if the check should keep
/// its default. The column `timeout` exists for all monitors, but most types of monitor ignore it.
fn timeout(check: &mut EntryDraft, monitor: &Foreign) -> Option<Duration> {
    let configured = duration::parse(&format!("{}s", monitor.text("timeout").trim())).ok();
    let configured = configured.filter(|it| !it.is_zero());

    // uptime-kuma's default timeout is 80 % of the interval: 800 ms for each second of `interval`.
    let default =
        monitor.number("interval").map(|it| Duration::from_millis(it.saturating_mul(800)));

    match monitor.text("type") {
        "http" | "keyword" | "json-query" | "rabbitmq" => {
            // If the configured timeout is 0, uptime-kuma is supposed to use 80 % of the interval.
            // Because of a bug, it reads milliseconds as seconds and waits 1000 times as long, so
            // in effect the monitor has no timeout. Give the check the intended 80 %, and add a
            // note.
            if configured.is_none() && monitor.has("timeout") {
                check.note("it has no timeout, and gets 80 % of its interval");
            }
            configured.or(default)
        }
        "docker" | "real-browser" | "tailscale-ping" => default,
        // uptime-kuma 2.0 and later apply the configured timeout to a ping. Only these versions
        // have the column `ping_count`. Earlier versions use a fixed 10 s, which is also quorate's
        // default.
        "ping" if monitor.has("ping_count") => configured,
        // These monitors have the fixed timeouts of the libraries that uptime-kuma uses: 5 s in
        // tcp-ping for a plain port, and 30 s in nodemailer for the SMTP greeting.
        "port" if !check.has("tls") && !check.has("starttls") => Some(Duration::from_secs(5)),
        "smtp" => Some(Duration::from_secs(30)),
        _ => None,
    }
}

/// Sets `key` to the duration `wanted`, limited to `most`. Adds a note if the limit applies.
fn set_at_most(check: &mut EntryDraft, key: &str, wanted: Option<Duration>, most: Duration) {
    let Some(wanted) = wanted else { return };
    check.span(key, &format!("{}ms", wanted.min(most).as_millis()));
    if wanted > most {
        check
            .note(&format!("`{key}` is shortened to {}, which is the limit", duration::show(most)));
    }
}
