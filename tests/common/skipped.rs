//! Runs after the tests of `cargo test`, and prints what they skipped.

fn main() {
    test_common::skip_list::print();
}
