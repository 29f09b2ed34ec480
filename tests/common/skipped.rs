//! Runs last in `cargo test`, and prints which tests were skipped.

fn main() {
    test_common::skip_list::print();
}
