//! Tests of the event that reports the outcome of a hook.

use quorate_node::hooks::outcome::{HookOutcome, daemon_event};
use quorate_settings::hooks::HookName;
use quorate_supervisor::hooks::messages::HookExit;
use quorate_wire::codes::Code;

/// Returns the code and message of the event for a `master` hook that ended with `end`. `last` is
/// the last line of the hook's output.
fn event_for(end: HookExit, last: Option<&str>) -> Option<(Code, String)> {
    let outcome = HookOutcome { end, last: last.map(str::to_owned), dropped: 0, took_ms: 120 };
    daemon_event(HookName::Master, &outcome)
        .map(|daemon_event| (daemon_event.code, daemon_event.message))
}

#[test]
fn each_hook_exit_is_reported_with_an_event_code_and_a_reason() {
    let cases = [
        (HookExit::Code(0), Code::HookOk, "hook master: ok in 120 ms"),
        (
            HookExit::Code(3),
            Code::HookFailed,
            "hook master failed: exit code 3 (last line: no route)",
        ),
        (
            HookExit::Signal(11),
            Code::HookFailed,
            "hook master failed: killed by signal 11 (SIGSEGV) (last line: no route)",
        ),
        (
            HookExit::TimedOut,
            Code::HookTimedOut,
            "hook master was killed after 120 ms: timed out (last line: no route)",
        ),
        (HookExit::NotStarted, Code::HookFailed, "hook master could not be started: no route"),
    ];

    for (end, code, message) in cases {
        assert_eq!(event_for(end, Some("no route")), Some((code, message.to_owned())));
    }
}

#[test]
fn a_hook_that_is_stopped_because_mastership_ended_causes_no_event() {
    assert_eq!(event_for(HookExit::Stopped, None), None);
}
