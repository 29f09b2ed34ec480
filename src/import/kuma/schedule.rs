//! Converts the interval, retries and timeout of a monitor (`beat` in server/model/monitor.js).

use std::time::Duration;

use quorate_config::settings::duration;

use crate::draft::EntryDraft;
use crate::foreign::Foreign;

const EVERY_MAX: Duration = Duration::from_secs(24 * 3600);
const CONFIRM_MAX: Duration = Duration::from_secs(3600);
const TIMEOUT_MAX: Duration = Duration::from_secs(120);
const FAILS_MAX: u64 = 100;

pub(super) fn of_push(check: &mut EntryDraft, monitor: &Foreign) {
    let (retries, pause) = retries(monitor);
    // Without retries, a push may be one second late.
    check.seconds("grace", pause.map(|pause| pause.saturating_mul(retries).max(1)));
    if retries > 0 {
        check.note("a reported failure is now down at once; its retries apply to a missing report");
    }
}

pub(super) fn of_probe(check: &mut EntryDraft, monitor: &Foreign) {
    let (mut retries, pause) = retries(monitor);
    let is_strict = monitor.is_on("retry_only_on_status_code_failure");
    if retries > 0 && is_strict && monitor.text("type") == "json-query" {
        check.note("a failed request is now down without retries, like a failed query");
        retries = 0;
    }
    if retries >= FAILS_MAX {
        check.note(&format!("it is now down after {FAILS_MAX} failures, which is the limit"));
    }
    let timeout = timeout(check, monitor);
    set_at_most(check, "timeout", timeout, TIMEOUT_MAX);
    set_at_most(check, "every", monitor.number("interval").map(Duration::from_secs), EVERY_MAX);
    check.number("fails", Some(retries.saturating_add(1).min(FAILS_MAX)));
    let pause = if retries > 0 { pause.map(Duration::from_secs) } else { None };
    set_at_most(check, "confirm", pause, CONFIRM_MAX);
}

/// The number of retries, and the seconds before each.
fn retries(monitor: &Foreign) -> (u64, Option<u64>) {
    let pause = monitor.number("retry_interval").filter(|it| *it > 0);
    (monitor.number("maxretries").unwrap_or(0), pause.or(monitor.number("interval")))
}

/// Every monitor has the column `timeout`, but only some types use it.
fn timeout(check: &mut EntryDraft, monitor: &Foreign) -> Option<Duration> {
    let own = duration::parse(&format!("{}s", monitor.text("timeout").trim())).ok();
    let own = own.filter(|it| !it.is_zero());
    let usual = monitor.number("interval").map(|it| Duration::from_millis(it.saturating_mul(800)));
    match monitor.text("type") {
        "http" | "keyword" | "json-query" | "rabbitmq" => {
            // For 0 it means the usual timeout, but takes those milliseconds for seconds.
            if own.is_none() && monitor.has("timeout") {
                check.note("it has no timeout, and gets 80 % of its interval");
            }
            own.or(usual)
        }
        "docker" | "real-browser" | "tailscale-ping" => usual,
        // Before 2.0 a ping has 10 s, like a check.
        "ping" if monitor.has("ping_count") => own,
        // The defaults of the package tcp-ping, and of nodemailer for the greeting.
        "port" if !check.has("tls") && !check.has("starttls") => Some(Duration::from_secs(5)),
        "smtp" => Some(Duration::from_secs(30)),
        _ => None,
    }
}

fn set_at_most(check: &mut EntryDraft, key: &str, wanted: Option<Duration>, most: Duration) {
    let Some(wanted) = wanted else { return };
    check.span(key, &format!("{}ms", wanted.min(most).as_millis()));
    if wanted > most {
        check
            .note(&format!("`{key}` is shortened to {}, which is the limit", duration::show(most)));
    }
}
