//! `cargo test --test lab`: the second tier. `tests/main.rs` is the first.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

// As a module, so that the name of each test begins with `lab::`, as its path does.
#[path = "mod.rs"]
mod lab;
#[path = "../support/mod.rs"]
#[expect(dead_code, reason = "the first tier uses all of it, and reports what is dead")]
mod support;

use test_common::skip_list;

/// Prints the skipped tests when this program exits. The test harness has no hook for that, and
/// `cargo test --test lab` starts no other program.
#[expect(unsafe_code, reason = "the C library calls each entry of this section without arguments")]
#[unsafe(link_section = ".fini_array")]
#[used]
static AT_EXIT: extern "C" fn() = {
    extern "C" fn print_skipped() {
        skip_list::print();
    }
    print_skipped
};
