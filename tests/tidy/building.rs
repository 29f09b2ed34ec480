//! Checks that the documentation, the CI workflows and Cargo.toml agree on the Rust versions and
//! the build targets.

use std::collections::BTreeSet;
use std::fs;

use regex_lite::Regex;

use super::source::root;

/// Returns the distinct values of the first capture group of `pattern` in `files`. Asserts that
/// each file has at least one match.
fn values(pattern: &str, files: &[&str]) -> BTreeSet<String> {
    let pattern = Regex::new(pattern).unwrap();
    let mut values = BTreeSet::new();
    for file in files {
        let text = fs::read_to_string(root().join(file)).unwrap();
        assert!(pattern.is_match(&text), "{file} lacks {pattern}");
        values.extend(pattern.captures_iter(&text).map(|found| found[1].to_owned()));
    }
    values
}

#[test]
fn the_documentation_names_the_minimum_rust_version_from_cargo_toml() {
    let pages = ["README.md", ".github/CONTRIBUTING.md", "contrib/doc/internals/build.md"];
    let named = values(r"Rust ([0-9.]+) or later", &pages);
    assert_eq!(Vec::from_iter(named), [env!("CARGO_PKG_RUST_VERSION")]);
}

#[test]
fn the_workflows_pin_the_same_compiler() {
    let workflows = [".github/workflows/stage.yml", ".github/workflows/release.yml"];
    let pinned = values(r"RUSTUP_TOOLCHAIN: (\d+\.\d+\.\d+)\n", &workflows);
    assert_eq!(pinned.len(), 1, "{pinned:?}");
}

#[test]
fn the_release_workflow_builds_every_documented_target() {
    let target = r"(\w+-unknown-linux-musl\w*)";
    let built = values(target, &[".github/workflows/release.yml"]);
    assert_eq!(built, values(target, &["contrib/doc/internals/build.md"]));
}
