//! Runs after the tests of `cargo test`, and prints what they skipped.

#[path = "support/skip_list.rs"]
mod skip_list;

fn main() {
    skip_list::print();
}
