//! Describes the signal that has killed a program.

use alloc::format;
use alloc::string::String;

const SIGKILL: i32 = 9;

/// The signals that end a process by default, with their numbers on x86, ARM and RISC-V (signal(7)).
const NAMES: [(i32, &str); 18] = [
    (1, "SIGHUP"),
    (2, "SIGINT"),
    (3, "SIGQUIT"),
    (4, "SIGILL"),
    (5, "SIGTRAP"),
    (6, "SIGABRT"),
    (7, "SIGBUS"),
    (8, "SIGFPE"),
    (SIGKILL, "SIGKILL"),
    (10, "SIGUSR1"),
    (11, "SIGSEGV"),
    (12, "SIGUSR2"),
    (13, "SIGPIPE"),
    (14, "SIGALRM"),
    (15, "SIGTERM"),
    (24, "SIGXCPU"),
    (25, "SIGXFSZ"),
    (31, "SIGSYS"),
];

/// Returns a phrase such as `killed by signal 11 (SIGSEGV)`, for a signal that quorate has not sent.
pub fn killed_by(number: i32) -> String {
    let hint = if number == SIGKILL { ", possibly from the OOM killer" } else { "" };
    match name(number) {
        Some(name) => format!("killed by signal {number} ({name}{hint})"),
        None => format!("killed by signal {number}"),
    }
}

/// Returns the name of a common signal, such as `SIGSEGV`.
pub fn name(number: i32) -> Option<&'static str> {
    NAMES.iter().find(|(known, _)| *known == number).map(|(_, name)| *name)
}
