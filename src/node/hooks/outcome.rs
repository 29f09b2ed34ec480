//! Reports how a hook ended and what it wrote, in the log and as events.

use quorate_config::settings::hooks::HookName;
use quorate_config::wire::codes::Code;
use quorate_supervisor::hooks::messages::HookExit;
use quorate_system::sandbox;

use crate::core::driver::Driver;
use crate::core::hook_results::HookFailure;
use crate::events::DaemonEvent;

/// A completed run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HookOutcome {
    /// How it ended.
    pub end: HookExit,
    /// The last line of its output.
    pub last: Option<String>,
    /// How many bytes of its output were not logged.
    pub dropped: u64,
    /// Its duration in milliseconds.
    pub took_ms: u64,
}

/// The result of a run, as in the metrics.
pub fn result(end: HookExit) -> &'static str {
    match end {
        HookExit::Code(0) => RESULTS[0],
        HookExit::Code(_) | HookExit::Signal(_) | HookExit::NotStarted => RESULTS[1],
        HookExit::TimedOut => RESULTS[2],
        HookExit::Stopped => RESULTS[3],
    }
}

/// All results: success; failure; timeout; mastership ended first.
pub(crate) const RESULTS: [&str; 4] = ["ok", "failed", "timed-out", "cut-short"];

/// Logs a line of a hook's output.
pub fn line(hook: HookName, text: &str) {
    log::info!("hook {}: {text}", hook.word());
}

/// Counts and reports a completed run.
pub fn report(driver: &Driver, hook: HookName, ran: &HookOutcome) {
    driver.counters().ran(hook, result(ran.end), ran.took_ms);
    let daemon_event = daemon_event(hook, ran);
    if let Some(event) = &daemon_event {
        let failure = (!ran.end.is_success())
            .then(|| HookFailure { title: title(hook, ran), message: event.message.clone() });
        driver.hook_results().note(hook, failure);
    }
    let daemon_event = daemon_event.and_then(|one| of_check(hook, ran.end, one));
    daemon_event.into_iter().for_each(|one| driver.report_event(one));
}

/// A successful `check`, every few seconds, is not reported. A failed one means that something
/// removed what `master` had set up.
fn of_check(hook: HookName, end: HookExit, daemon_event: DaemonEvent) -> Option<DaemonEvent> {
    if hook != HookName::Check {
        return Some(daemon_event);
    }
    let message = format!("{}; hook master runs again", daemon_event.message);
    (!end.is_success()).then(|| DaemonEvent::new(Code::HookCheckFailed, message))
}

/// The beginning of each message about the end of a run.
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

/// The event for a completed run; none for one that was cut short, whose result means nothing.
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
            (Code::HookFailed, format!("{title}: killed by signal {number} (last line: {last})"))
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

/// Reports a hook that could not be started, and why.
pub(crate) fn report_not_started(driver: &Driver, hook: HookName, why: String) {
    let ran = HookOutcome { end: HookExit::NotStarted, last: Some(why), dropped: 0, took_ms: 0 };
    report(driver, hook, &ran);
}
