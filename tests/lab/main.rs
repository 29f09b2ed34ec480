//! The entry point of the lab tests (`cargo test --test lab`), which are slow or need privileges or
//! other programs. The fast tests start in `tests/main.rs`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

// The tests are in a module `lab`, so that their names begin with `lab::` and match their file
// paths.
#[path = "mod.rs"]
mod lab;
#[path = "../support/mod.rs"]
#[expect(dead_code, reason = "the first tier uses all of it, and reports what is dead")]
mod support;

use test_common::skip_list;

/// Prints the list of skipped tests when the test program exits.
///
/// The test harness has no exit hook, and `cargo test --test lab` starts no other program that
/// could print the list. The function is therefore registered in `.fini_array`.
#[expect(unsafe_code, reason = "the C library calls each entry of this section without arguments")]
#[unsafe(link_section = ".fini_array")]
#[used]
static AT_EXIT: extern "C" fn() = {
    extern "C" fn print_skipped() {
        skip_list::print();
    }
    print_skipped
};
