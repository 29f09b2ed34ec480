//! Checks that every test belongs to a stage of `.ci/run`.
//!
//! The gate runs `cargo test`. The stage `lab` runs all lab tests except those that the stage
//! `release` selects. A test can escape them if no module declares its file, if `cargo test`
//! leaves out its package, or if its target runs only on request. `words` rejects ignored tests.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use regex_lite::Regex;

use super::source::{Source, all_files, root};

/// The files with which the compiler begins a crate.
const CRATE_ROOTS: [&str; 3] = ["lib.rs", "main.rs", "tests/schema.rs"];

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

/// Returns the files of the crates and of the tests whose path ends in `ending`. The fuzz targets
/// are left out, because they are programs.
fn files(ending: &str) -> Vec<Source> {
    let all = all_files("src").into_iter().chain(all_files("tests"));
    all.filter(|it| it.path.ends_with(ending) && !it.path.starts_with("tests/tools/")).collect()
}

/// Returns the first capture group of each match of `pattern` in `text`.
fn captures(pattern: &str, text: &str) -> Vec<String> {
    let pattern = Regex::new(pattern).unwrap();
    pattern.captures_iter(text).map(|found| found[1].to_owned()).collect()
}

/// Returns the body of the shell function `name` in `.ci/run`, or nothing if there is none.
fn function(name: &str) -> String {
    let script = read(".ci/run");
    let Some((_, rest)) = script.split_once(&format!("\n{name}() {{\n")) else {
        return String::new();
    };
    let (body, _) = rest.split_once("\n}").expect("the function ends");
    body.to_owned()
}

/// Returns the code of all steps that the three stages start.
fn steps_of_the_stages() -> String {
    let stages = ["gate", "lab", "release"].map(function).concat();
    let words = stages.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| !word.is_empty()).map(function).collect::<Vec<_>>().join("\n")
}

#[test]
fn every_file_with_a_test_is_compiled() {
    let sources = files(".rs");
    let texts: BTreeMap<_, _> = sources.iter().map(|it| (PathBuf::from(&it.path), it)).collect();

    let with_tests = sources.iter().filter(|it| it.text.contains("#[test]"));
    let paths = with_tests.map(|it| Path::new(&it.path));
    let orphans: Vec<_> = paths.filter(|path| !is_compiled(path, &texts)).collect();
    assert!(orphans.is_empty(), "no stage runs {orphans:?}, because a `mod` line is missing");
}

/// Returns whether the file at `path` is a crate root, or a module that a compiled file declares.
fn is_compiled(path: &Path, sources: &BTreeMap<PathBuf, &Source>) -> bool {
    // tests/lab/main.rs includes the mod.rs beside it by its path.
    if CRATE_ROOTS.iter().chain(&["tests/lab/mod.rs"]).any(|root| path.ends_with(root)) {
        return true;
    }

    let module = if path.ends_with("mod.rs") { path.parent().unwrap() } else { path };
    let declaration = format!("mod {};", module.file_stem().unwrap().display());
    let declares = |source: &&Source| {
        let mut lines = source.text.lines();
        lines.any(|line| line.ends_with(&declaration) && !line.trim_start().starts_with("//"))
    };

    let folder = module.parent().unwrap();
    let parents = ["mod.rs", "lib.rs", "main.rs"].map(|name| folder.join(name));
    let mut parents = parents.into_iter().chain([folder.with_extension("rs")]);
    parents.any(|it| sources.get(&it).is_some_and(declares) && is_compiled(&it, sources))
}

#[test]
fn cargo_test_covers_every_package() {
    let manifest = read("Cargo.toml");
    let list = |key: &str| captures(&format!(r"\n{key} = \[([^\]]*)\]"), &manifest).concat();

    for package in files("/Cargo.toml") {
        let folder = package.path.trim_end_matches("/Cargo.toml");
        let (parent, _) = folder.rsplit_once('/').unwrap();
        let names = [format!("\"{folder}\""), format!("\"{parent}/*\"")];

        assert!(list("members").contains(&names[0]), "{folder} is not in the workspace");
        let is_default = names.iter().any(|name| list("default-members").contains(name));
        assert!(is_default, "{folder} is not among the default members of the workspace");
    }
}

#[test]
fn a_stage_runs_every_target_that_cargo_test_leaves_out() {
    let steps = steps_of_the_stages();
    let runs: Vec<_> = captures(r"(cargo test .*)", &steps);
    let is_run = |name: &str| {
        let selects = |line: &&String| line.contains(&format!("--test {name} "));
        runs.iter().filter(selects).any(|line| !line.contains("--no-run"))
    };

    let manifests = files("/Cargo.toml").into_iter().map(|it| it.text).chain([read("Cargo.toml")]);
    let mut on_request = Vec::new();
    for manifest in manifests {
        for section in manifest.split("\n[") {
            if section.contains("\ntest = false") || section.contains("\nrequired-features") {
                on_request.push(captures(r#"\nname = "(.*)""#, section).concat());
            }
        }
    }

    assert!(on_request.iter().any(|name| name == "lab"), "{on_request:?}");
    on_request.retain(|name| !is_run(name));
    assert!(on_request.is_empty(), "no stage of .ci/run runs the targets {on_request:?}");
}

/// A filter that has outlived a renamed test would move that test to another stage unnoticed.
#[test]
fn every_filter_of_a_stage_selects_a_lab_test() {
    let mut names = Vec::new();
    for source in all_files("tests/lab") {
        let path = source.path.trim_start_matches("tests/").trim_end_matches(".rs");
        let module = path.trim_end_matches("/mod").replace('/', "::");
        let tests = captures(r"#\[test\]\nfn (\w+)", &source.text);
        names.extend(tests.iter().map(|test| format!("{module}::{test}")));
    }

    let lists = captures(r"\n\w+_filters=\(([^)]*)\)", &read(".ci/run"));
    assert_eq!(lists.len(), 2, "the gate and the stage `release` each have filters");
    for filter in lists.iter().flat_map(|list| list.split_whitespace()) {
        assert!(names.iter().any(|name| name.contains(filter)), "{filter} selects no lab test");
    }
}

#[test]
fn a_stage_runs_the_long_ranges_of_every_package_that_has_some() {
    let long_runs = function("long_runs");
    assert!(long_runs.contains("export LONG_RUNS=1") && steps_of_the_stages().contains(&long_runs));

    for source in files(".rs").iter().filter(|it| it.text.contains(r#"var_os("LONG_RUNS")"#)) {
        let selector = match source.path.split('/').collect::<Vec<_>>()[..] {
            ["src", package, ..] => format!("--package quorate-{package}"),
            ["tests", "tidy", ..] => continue,
            ["tests", folder, ..] => format!("--test quorate -- {folder}::"),
            _ => panic!("{} is in no package", source.path),
        };
        assert!(long_runs.contains(&selector), "no stage runs the long ranges of {}", source.path);
    }
}
