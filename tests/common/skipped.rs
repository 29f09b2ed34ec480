//! Runs after the tests of `cargo test`, and prints what they skipped.

#[path = "support/skip_file.rs"]
mod skip_file;
#[path = "support/skip_list.rs"]
mod skip_list;

fn main() {
    skip_list::print();
}
