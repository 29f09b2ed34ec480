//! How the outcome of a hook is reported.

use quorate_config::settings::hooks::HookName;
use quorate_config::wire::codes::Code;
use quorate_node::hooks::outcome::{HookOutcome, daemon_event};
use quorate_supervisor::hooks::messages::HookExit;

fn told(end: HookExit, last: Option<&str>) -> Option<(Code, String)> {
    let ran = HookOutcome { end, last: last.map(str::to_owned), dropped: 0, took_ms: 120 };
    daemon_event(HookName::Master, &ran)
        .map(|daemon_event| (daemon_event.code, daemon_event.message))
}

#[test]
fn every_end_of_a_hook_has_its_code_and_its_reason() {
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
            "hook master failed: killed by signal 11 (last line: no route)",
        ),
        (
            HookExit::TimedOut,
            Code::HookTimedOut,
            "hook master was killed after 120 ms: timed out (last line: no route)",
        ),
        (HookExit::NotStarted, Code::HookFailed, "hook master could not be started: no route"),
    ];
    for (end, code, message) in cases {
        assert_eq!(told(end, Some("no route")), Some((code, message.to_owned())));
    }
}

#[test]
fn a_hook_that_mastership_cut_short_is_no_event() {
    assert_eq!(told(HookExit::Stopped, None), None);
}
