//! Helpers for what a test needs from this machine: installed programs, and a private network.

use std::sync::LazyLock;
use std::thread;

use super::network::{Holder, require};
use crate::support::command::{must, run};
use crate::support::load::{Weight, await_room};
use crate::support::skipping::skip;

/// Returns whether the path `program` exists, and skips the test if it does not.
pub(crate) fn is_installed(program: &str) -> bool {
    let is_there = std::path::Path::new(program).exists();
    if !is_there {
        skip(&format!("{program} is missing"));
    }
    is_there
}

/// Isolates the current test in its own process, with private network and mount namespaces.
///
/// In the original process, this function runs the whole test again in an isolated child, asserts
/// that it passes, and returns `false`. The caller must then return. In the child, the function
/// returns `true`.
pub(crate) fn is_isolated() -> bool {
    if std::env::var_os("QUORATE_ISOLATED").is_some() {
        return true;
    }

    let Some(()) = require(&["ip"]) else { return false };
    // The child process does not see the other tests, so this process takes the room for it.
    await_room(Weight::CLUSTER);
    let Some(holder) = Holder::try_new(&["--net", "--mount"]) else { return false };
    must(&holder.prefix, "ip link set lo up");

    let executable = std::env::current_exe().unwrap();
    let program = executable.to_str().unwrap();
    // The test harness names each thread after its test.
    let test_thread = thread::current();
    let test = test_thread.name().unwrap();
    let ran = run(&holder.prefix, ["env", "QUORATE_ISOLATED=1", program, "--exact", test]);

    assert!(ran.stdout.contains("ok. 1 passed"), "{}{}", ran.stdout, ran.stderr);
    // If the test was skipped in the child process, report the skip in this process too.
    ran.stderr.lines().filter_map(|line| line.strip_prefix("SKIPPED: ")).for_each(skip);
    false
}

/// Returns the command that starts Python. Skips the test and returns `None` if Python is missing.
///
/// The interpreter's path is resolved only once, because a version manager's `python3` wrapper
/// takes longer to start than the scripts take to run.
pub(crate) fn python() -> Option<&'static [String]> {
    static PYTHON: LazyLock<Option<[String; 2]>> = LazyLock::new(|| {
        let found = run(&[], ["env", "python3", "-c", "import sys; print(sys.executable)"]);
        // `-S` skips the import of the `site` module, which shortens the start.
        (found.code == 0).then(|| [found.stdout.trim().to_owned(), "-S".to_owned()])
    });

    if PYTHON.is_none() {
        skip("there is no python3");
    }
    PYTHON.as_ref().map(|words| &words[..])
}
