//! Tests `quorate demo` without a terminal. It may be the first command that a new user runs.

use crate::support::command::{QUORATE, run};

#[test]
fn the_demo_runs_to_the_end_and_shows_a_failover() {
    let outcome = run(&[], [QUORATE, "demo", "--once"]);
    let story = outcome.printed();
    for word in ["alpha", "kill", "master", "service shop runs on bravo", "http://127.0.0.13:"] {
        assert!(story.to_lowercase().contains(word), "`{word}` is not in: {story}");
    }
}
