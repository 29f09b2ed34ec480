//! Checks the dependencies between crates and between modules.
//!
//! The manifests must agree with the table of crates in `src/lib.rs`.
//!
//! Two more rules apply within a crate, where the compiler does not restrict imports: folders must
//! not import each other in a cycle, and the protocol must respect its layers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::source::{Source, code_of, program_files, root};

/// The folder of the protocol that holds only data types. It must not use any other folder.
const DATA: &str = "data";

/// The protocol modules that each implement one role. Only the `HUB` folder may use them.
const ROLES: [&str; 3] = ["follower", "candidate", "master"];

/// The folder of the protocol that combines the roles (follower, candidate and master) into a node.
/// No other folder may import it.
const HUB: &str = "node";

#[test]
fn the_table_in_lib_rs_lists_every_crate_and_its_dependencies() {
    let table = crate_table();

    let sources = program_files("src");
    let crates = sources.iter().filter_map(|it| it.path.strip_circumfix("src/", "/lib.rs"));
    let crates: BTreeSet<_> = crates.collect();
    assert_eq!(table.keys().map(String::as_str).collect::<BTreeSet<_>>(), crates);

    for name in crates {
        // Indirect dependencies are allowed too, so compute the transitive closure of the table.
        let mut allowed: BTreeSet<&str> = BTreeSet::new();
        let mut unvisited = vec![name];
        while let Some(next) = unvisited.pop() {
            for dependency in &table[next] {
                if allowed.insert(dependency.as_str()) {
                    unvisited.push(dependency.as_str());
                }
            }
        }

        for used in dependencies(name).iter().filter_map(|it| it.strip_prefix("quorate-")) {
            assert!(allowed.contains(used), "{name} uses {used}: see the table in src/lib.rs");
        }
    }
}

/// Parses the table of crates in `src/lib.rs`. Returns the direct dependencies of each crate.
///
/// The first cell of a row names the crate, and the third its dependencies, all in backticks.
fn crate_table() -> BTreeMap<String, BTreeSet<String>> {
    let page = fs::read_to_string(root().join("src/lib.rs")).unwrap();
    let mut table = BTreeMap::new();
    for row in page.lines().filter_map(|line| line.strip_prefix("//! | `")) {
        let cells: Vec<&str> = row.split('|').collect();
        let name = cells[0].split('`').next().unwrap();
        let used: BTreeSet<String> =
            cells[2].split('`').skip(1).step_by(2).map(str::to_owned).collect();
        table.insert(name.to_owned(), used);
    }
    table
}

/// Returns the names in the `[dependencies]` section of the manifest of the crate `name`.
fn dependencies(name: &str) -> Vec<String> {
    let manifest = fs::read_to_string(root().join("src").join(name).join("Cargo.toml")).unwrap();
    let section = manifest.split("[dependencies]").nth(1).unwrap().split("\n[").next().unwrap();
    let entries = section.lines().filter(|line| !line.starts_with('#'));
    // An entry begins with `NAME.workspace` or with `NAME =`.
    entries
        .filter_map(|line| line.split_once(['.', ' ']))
        .map(|(name, _)| name.to_owned())
        .collect()
}

#[test]
fn no_folders_import_each_other_in_a_cycle() {
    let sources = program_files("src");
    let folders_by_module: BTreeMap<String, String> = sources
        .iter()
        .map(|source| (module_of(&source.path).join("::"), folder_of(&source.path)))
        .collect();

    // Collect the other folders that each folder imports.
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for source in &sources {
        let own = folder_of(&source.path);
        let others =
            uses(source).into_iter().filter_map(|used| defining_folder(&used, &folders_by_module));
        // Imports between a folder and its own subfolders are allowed in both directions.
        let is_other = |other: &String| !is_below(other, &own) && !is_below(&own, other);
        imports.entry(own.clone()).or_default().extend(others.filter(is_other));
    }
    assert!(imports["src/node/control"].contains("src/node/core"), "a known import was not found");

    // Repeatedly remove the folders that import none of the remaining folders, because they cannot
    // be part of a cycle. Any folder that is left is in a cycle, or depends on one.
    loop {
        let remaining: BTreeSet<String> = imports.keys().cloned().collect();
        imports.retain(|_, used| !used.is_disjoint(&remaining));
        if imports.len() == remaining.len() {
            break;
        }
    }

    assert!(imports.is_empty(), "these folders are in or depend on an import cycle: {imports:#?}");
}

/// Returns the folder that contains the file at `path`.
fn folder_of(path: &str) -> String {
    let (folder, _) = path.rsplit_once('/').expect("all are in src");
    folder.to_owned()
}

/// Returns the folder of the innermost module that contains the Rust path `used`.
fn defining_folder(used: &str, folders_by_module: &BTreeMap<String, String>) -> Option<String> {
    let mut module = used;
    loop {
        if let Some(folder) = folders_by_module.get(module) {
            return Some(folder.clone());
        }
        let (parent, _) = module.rsplit_once("::")?;
        module = parent;
    }
}

/// Returns whether `path` is `folder` or lies inside it.
fn is_below(path: &str, folder: &str) -> bool {
    path.strip_prefix(folder).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The protocol must use `core` and `alloc` instead of `std`. Unlike `std`, they offer no clocks,
/// files, sockets, threads or randomness.
#[test]
fn the_protocol_uses_nothing_that_can_read_a_clock_or_a_file() {
    // `humantime` only formats dates, and `schemars` only describes types. Neither reads a clock.
    assert_eq!(dependencies("protocol"), ["humantime", "schemars", "serde"]);

    let sources = program_files("src/protocol").into_iter();
    // `mutant.rs` may use `std`. It needs thread-local variables to disable rules, but that code is
    // compiled only for the simulator.
    for source in sources.filter(|it| !it.path.ends_with("mutant.rs")) {
        let code = source.code();
        for path in code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':') {
            let is_std = path.trim_start_matches(':').starts_with("std::");
            // `UNIX_EPOCH` is only a constant, so it is harmless.
            assert!(!is_std || path == "std::time::UNIX_EPOCH", "{} uses {path}", source.path);
        }
    }
}

#[test]
fn only_the_node_module_uses_the_roles_and_no_role_uses_another() {
    let violations = protocol_uses(|importer, used| {
        let is_allowed = importer == used || importer == HUB;
        ROLES.contains(&used) && !is_allowed
    });
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn the_data_module_uses_no_other_module_of_the_protocol() {
    let violations = protocol_uses(|importer, used| importer == DATA && used != DATA);
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn no_other_module_of_the_protocol_uses_the_node_module() {
    let violations = protocol_uses(|importer, used| used == HUB && importer != HUB);
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

/// Returns a description of every forbidden import between layers of the protocol. `is_forbidden`
/// receives the importing layer and the imported layer.
fn protocol_uses(is_forbidden: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for source in program_files("src/protocol") {
        let module = module_of(&source.path).join("::");
        for used in uses(&source) {
            if is_within(&used, "protocol") && is_forbidden(layer_of(&module), layer_of(&used)) {
                found.push(format!("{} uses {used}", source.path));
            }
        }
    }

    found
}

/// Returns the layer of the protocol that contains the module `path`. Each top-level folder is a
/// layer, except that each module in `roles` is a layer of its own.
fn layer_of(path: &str) -> &str {
    let mut names = path.split("::").skip(1);
    names.find(|name| *name != "roles").unwrap_or_default()
}

/// Returns whether the path `used` is `module` or lies inside it.
fn is_within(used: &str, module: &str) -> bool {
    used == module || used.strip_prefix(module).is_some_and(|rest| rest.starts_with("::"))
}

/// Returns all paths into its own crate that `source` mentions. Each path begins with the name of
/// the crate.
fn uses(source: &Source) -> Vec<String> {
    uses_in(&module_of(&source.path), &code_of(&source.text))
}

/// Returns the module path of a source file. For example, `src/protocol/state/lease.rs` gives
/// `[protocol, state, lease]`.
fn module_of(path: &str) -> Vec<String> {
    let below = path["src/".len()..].trim_end_matches(".rs");
    let names = below.split('/').filter(|name| !["mod", "lib", "main"].contains(name));
    names.map(str::to_owned).collect()
}

/// Returns the absolute form of every `crate::` and `super::` path in `code`, which belongs to
/// `module`.
fn uses_in(module: &[String], code: &str) -> Vec<String> {
    let crate_root = module.first().cloned().unwrap_or_default();
    let parent = module[..module.len().saturating_sub(1)].join("::");

    let mut found = Vec::new();
    for (keyword, base) in [("crate::", crate_root), ("super::", parent)] {
        for (at, _) in code.match_indices(keyword) {
            let is_whole_word = !code[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_');
            // Paths that begin with `super::super::` are not resolved correctly. That is
            // acceptable, because the source contains no such path.
            if is_whole_word {
                parse_use_tree(&base, &code[at + keyword.len()..], &mut found);
            }
        }
    }

    found
}

/// Parses a path or a `{…}` tree of paths at the start of `text`. Appends each path to `found`,
/// prefixed with `base`, and returns the rest of `text`.
fn parse_use_tree<'a>(base: &str, text: &'a str, found: &mut Vec<String>) -> &'a str {
    let text = text.trim_start();
    // The text starts with a group such as `{a, b::c}`. Parse each of its items, up to the closing
    // brace.
    if let Some(mut rest) = text.strip_prefix('{') {
        while !rest.trim_start().starts_with('}') && !rest.trim_start().is_empty() {
            rest = parse_use_tree(base, rest, found).trim_start();
            rest = rest.trim_prefix(',');
        }
        return rest.trim_start().strip_prefix('}').unwrap_or_default();
    }

    // Otherwise take one name. If `::` follows, the rest of the path continues below that name.
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
    let name = &text[..end];
    let path = if base.is_empty() { name.to_owned() } else { format!("{base}::{name}") };

    if let Some(rest) = text[end..].strip_prefix("::") {
        return parse_use_tree(&path, rest, found);
    }

    found.push(path);
    // Skip any `as other` or `*`, up to the character that ends this item.
    let rest = &text[end..];
    &rest[rest.find([',', '}', ';', '\n']).unwrap_or(rest.len())..]
}

#[test]
fn every_path_in_a_nested_import_is_found() {
    let code = "use crate::{quorum, {units::{NodeId, Term as T}, node::*}};\n\
                let x = crate::clock::now();\nuse super::quorum;";
    let module = ["protocol".to_owned(), "vote".to_owned()];
    let expected = [
        "protocol::quorum",
        "protocol::units::NodeId",
        "protocol::units::Term",
        "protocol::node::",
        "protocol::clock::now",
        "protocol::quorum",
    ];

    assert_eq!(uses_in(&module, code), expected);
}
