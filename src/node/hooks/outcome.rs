//! Reports the exit status and the output of hooks, in the log and as events.

use quorate_protocol::signal::killed_by;
use quorate_settings::hooks::HookName;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_supervisor::hooks::messages::HookExit;
use quorate_system::sandbox;
use quorate_wire::codes::Code;

use crate::core::driver::Driver;
use crate::core::hook_results::HookFailure;

/// The result of a completed run of a hook.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HookOutcome {
    /// How the hook ended.
    pub end: HookExit,
    /// The last line of the hook's output.
    pub last: Option<String>,
    /// The number of bytes of output that were not logged.
    pub dropped: u64,
    /// The duration of the run in milliseconds.
    pub took_ms: u64,
}

/// Returns the label under which the metrics count a run that ended with `end`.
pub fn result(end: HookExit) -> &'static str {
    let [ok, failed, timed_out, cut_short] = RESULTS;
    match end {
        HookExit::Code(0) => ok,
        HookExit::Code(_) | HookExit::Signal(_) | HookExit::NotStarted => failed,
        HookExit::TimedOut => timed_out,
        HookExit::Stopped => cut_short,
    }
}

/// The result labels for the metrics. `cut-short` means that the hook was killed because mastership
/// ended.
pub(crate) const RESULTS: [&str; 4] = ["ok", "failed", "timed-out", "cut-short"];

/// Logs a line of a hook's output.
pub fn line(hook: HookName, text: &str) {
    log::info!("hook {}: {text}", hook.word());
}

/// Records a completed run of `hook` in the metrics and the status, and reports it as an event.
pub fn report(driver: &Driver, hook: HookName, ran: &HookOutcome) {
    driver.counters().count_hook_run(hook, result(ran.end), ran.took_ms);

    // A run that was killed because mastership ended has no result to report.
    let Some(event) = daemon_event(hook, ran) else { return };

    let failure = if ran.end.is_success() {
        None
    } else {
        Some(HookFailure { title: title(hook, ran), message: event.message.clone() })
    };
    driver.hook_results().record_result(hook, failure);

    if let Some(event) = adjust_for_check(hook, ran.end, event) {
        driver.report_event(event);
    }
}

/// Adjusts the event for a run of the `check` hook. Events of other hooks are returned unchanged.
///
/// A successful check is not reported, because the hook runs every few seconds. A failed check
/// means that a resource that the `master` hook had set up is missing.
fn adjust_for_check(
    hook: HookName,
    end: HookExit,
    daemon_event: DaemonEvent,
) -> Option<DaemonEvent> {
    if hook != HookName::Check {
        return Some(daemon_event);
    }

    if end.is_success() {
        return None;
    }

    let message = format!("{}; hook master runs again", daemon_event.message);
    Some(DaemonEvent::new(Code::HookCheckFailed, message))
}

/// Returns the first part of the message about a completed run, such as `hook master failed`.
fn title(hook: HookName, ran: &HookOutcome) -> String {
    let word = hook.word();
    match ran.end {
        HookExit::Code(0) => format!("hook {word}"),
        HookExit::Code(_) | HookExit::Signal(_) => format!("hook {word} failed"),
        HookExit::TimedOut | HookExit::Stopped => {
            format!("hook {word} was killed after {} ms", ran.took_ms)
        }
        HookExit::NotStarted => format!("hook {word} could not be started"),
    }
}

/// Returns the event that reports a completed run. Returns `None` if the hook was killed because
/// mastership ended, since such a run has no meaningful result.
pub fn daemon_event(hook: HookName, ran: &HookOutcome) -> Option<DaemonEvent> {
    let word = hook.word();
    let took = ran.took_ms;
    if ran.dropped > 0 {
        log::warn!("hook {word}: {} more bytes of its output are not logged", ran.dropped);
    }

    let last = ran.last.as_deref().unwrap_or("no output");
    let title = title(hook, ran);
    let (code, message) = match ran.end {
        HookExit::Code(0) => (Code::HookOk, format!("{title}: ok in {took} ms")),
        HookExit::Code(code) => {
            let hint = sandbox::hint(last);
            (Code::HookFailed, format!("{title}: exit code {code} (last line: {last}){hint}"))
        }
        HookExit::Signal(number) => {
            (Code::HookFailed, format!("{title}: {} (last line: {last})", killed_by(number)))
        }
        HookExit::TimedOut => {
            (Code::HookTimedOut, format!("{title}: timed out (last line: {last})"))
        }
        HookExit::NotStarted => (Code::HookFailed, format!("{title}: {last}")),
        HookExit::Stopped => {
            log::info!("{title}: mastership ended");
            return None;
        }
    };

    Some(DaemonEvent::new(code, message))
}

/// Reports that `hook` could not be started, for the reason `why`.
pub(crate) fn report_not_started(driver: &Driver, hook: HookName, why: String) {
    let ran = HookOutcome { end: HookExit::NotStarted, last: Some(why), dropped: 0, took_ms: 0 };
    report(driver, hook, &ran);
}
