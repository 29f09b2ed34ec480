//! `quorate demo` without a terminal, as a new user may run it first.

use crate::support::command::{QUORATE, run};

#[test]
fn the_demo_tells_its_story_to_the_end() {
    let outcome = run(&[], [QUORATE, "demo", "--once"]);
    let story = outcome.printed();
    for word in ["alpha", "kill", "master", "service shop runs on bravo", "http://127.0.0.13:"] {
        assert!(story.to_lowercase().contains(word), "`{word}` is not in: {story}");
    }
}
