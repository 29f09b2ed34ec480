//! Checks the manifests against the table of crates in `src/lib.rs`, and what the compiler does not
//! check within a crate: that folders form no cycles, and the layers of the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::source::{Source, code_of, program_files, root};

/// The folder of the protocol that only describes; it uses no other.
const DATA: &str = "data";

/// Protocol files that hold one role each; only the hub composes them.
const ROLES: [&str; 3] = ["follower", "candidate", "master"];

/// The folder of the protocol that is the hub.
const HUB: &str = "node";

#[test]
fn the_table_in_lib_rs_has_every_crate_with_those_that_it_uses() {
    let page = fs::read_to_string(root().join("src/lib.rs")).unwrap();
    let quoted = |cell: &str| cell.split('`').skip(1).step_by(2).map(str::to_owned).collect();
    let row = |line: &str| {
        let cells: Vec<&str> = line.strip_prefix("//! | `")?.split('|').collect();
        Some((cells[0].split('`').next()?.to_owned(), quoted(cells[2])))
    };
    let table: BTreeMap<String, BTreeSet<String>> = page.lines().filter_map(row).collect();
    let roots = program_files("src");
    let crates =
        roots.iter().filter_map(|it| it.path.strip_prefix("src/")?.strip_suffix("/lib.rs"));
    let crates: BTreeSet<_> = crates.collect();
    assert_eq!(table.keys().map(String::as_str).collect::<BTreeSet<_>>(), crates);
    for name in crates {
        // A crate may also use all that the crates in its row may use.
        let (mut allowed, mut open) = (BTreeSet::new(), vec![name]);
        while let Some(next) = open.pop() {
            open.extend(table[next].iter().map(String::as_str).filter(|it| allowed.insert(*it)));
        }
        for used in dependencies(name).iter().filter_map(|it| it.strip_prefix("quorate-")) {
            assert!(allowed.contains(used), "{name} uses {used}: see the table in src/lib.rs");
        }
    }
}

/// The names below `[dependencies]` in the manifest of a crate.
fn dependencies(name: &str) -> Vec<String> {
    let manifest = fs::read_to_string(root().join("src").join(name).join("Cargo.toml")).unwrap();
    let section = manifest.split("[dependencies]").nth(1).unwrap().split("\n[").next().unwrap();
    let entries = section.lines().filter(|line| !line.starts_with('#'));
    entries.filter_map(|line| Some(line.split_once(['.', ' '])?.0.to_owned())).collect()
}

#[test]
fn no_folders_import_each_other_in_a_cycle() {
    let sources = program_files("src");
    let folder = |path: &str| path.rsplit_once('/').expect("all are in src").0.to_owned();
    let folders: BTreeMap<String, String> = sources
        .iter()
        .map(|source| (module_of(&source.path).join("::"), folder(&source.path)))
        .collect();
    let folder_of = |used: &str| {
        let mut module = used;
        loop {
            if let Some(folder) = folders.get(module) {
                return Some(folder.clone());
            }
            module = module.rsplit_once("::")?.0;
        }
    };
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for source in &sources {
        let own = folder(&source.path);
        let others = uses(source).into_iter().filter_map(|used| folder_of(&used));
        // A module and its own submodules are one subject.
        let is_other = |other: &String| !is_below(other, &own) && !is_below(&own, other);
        imports.entry(own.clone()).or_default().extend(others.filter(is_other));
    }
    assert!(imports["src/node/control"].contains("src/node/core"), "imports are found");
    // A folder that imports none of the rest is in no cycle.
    loop {
        let rest: BTreeSet<String> = imports.keys().cloned().collect();
        imports.retain(|_, used| !used.is_disjoint(&rest));
        if imports.len() == rest.len() {
            break;
        }
    }
    assert!(imports.is_empty(), "these import each other, or one that does: {imports:#?}");
}

/// Whether `path` is `folder` or lies in it.
fn is_below(path: &str, folder: &str) -> bool {
    path.strip_prefix(folder).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// `core` and `alloc` have no clock, file, socket, thread or random source.
#[test]
fn the_protocol_uses_nothing_that_can_read_a_clock_or_a_file() {
    // `humantime` prints a date, and `schemars` describes types. Neither reads a clock.
    assert_eq!(dependencies("protocol"), ["humantime", "schemars", "serde"]);
    let sources = program_files("src/protocol").into_iter();
    // Only the simulator is built with the switches, which are local to a thread.
    for source in sources.filter(|it| !it.path.ends_with("mutant.rs")) {
        let code = source.code();
        for path in code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':') {
            let is_std = path.trim_start_matches(':').starts_with("std::");
            assert!(!is_std || path == "std::time::UNIX_EPOCH", "{} uses {path}", source.path);
        }
    }
}

#[test]
fn the_roles_never_use_each_other_and_only_the_hub_composes_them() {
    let wrong = protocol_uses(|user, used| {
        let at_home = user == used || user == HUB;
        ROLES.contains(&used) && !at_home
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_data_of_the_protocol_uses_no_rule() {
    let wrong = protocol_uses(|user, used| user == DATA && used != DATA);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn nobody_in_the_protocol_uses_the_hub_from_outside() {
    let wrong = protocol_uses(|user, used| used == HUB && user != HUB);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Every use of one layer of the protocol by another that is `wrong(user, used)`.
fn protocol_uses(wrong: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for source in program_files("src/protocol") {
        let module = module_of(&source.path).join("::");
        for used in uses(&source) {
            if starts_with(&used, "protocol") && wrong(layer_of(&module), layer_of(&used)) {
                found.push(format!("{} uses {used}", source.path));
            }
        }
    }
    found
}

/// The folder of a path in the protocol. In `roles`, each module is a layer of its own.
fn layer_of(path: &str) -> &str {
    let mut names = path.split("::").skip(1);
    names.find(|name| *name != "roles").unwrap_or_default()
}

/// Whether `used` is the module `allowed` or lies in it.
fn starts_with(used: &str, allowed: &str) -> bool {
    used == allowed || used.strip_prefix(allowed).is_some_and(|rest| rest.starts_with("::"))
}

/// Every path of its own crate that `source` mentions, beginning with the name of the crate.
fn uses(source: &Source) -> Vec<String> {
    uses_in(&module_of(&source.path), &code_of(&source.text))
}

/// `src/protocol/state/lease.rs` is the module `[protocol, state, lease]`.
fn module_of(path: &str) -> Vec<String> {
    let below = path["src/".len()..].trim_end_matches(".rs");
    let names = below.split('/').filter(|name| !["mod", "lib", "main"].contains(name));
    names.map(str::to_owned).collect()
}

fn uses_in(module: &[String], code: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (keyword, base) in [
        ("crate::", module.first().cloned().unwrap_or_default()),
        ("super::", module[..module.len().max(1) - 1].join("::")),
    ] {
        for (at, _) in code.match_indices(keyword) {
            let is_whole_word = !code[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_');
            // `super::super::x` is read at its second `super`, one room too deep: never written.
            if is_whole_word {
                tree(&base, &code[at + keyword.len()..], &mut found);
            }
        }
    }
    found
}

/// Reads a path or a `{…}` tree of paths after `base`; returns what follows it.
fn tree<'a>(base: &str, text: &'a str, found: &mut Vec<String>) -> &'a str {
    let text = text.trim_start();
    if let Some(mut rest) = text.strip_prefix('{') {
        while !rest.trim_start().starts_with('}') && !rest.trim_start().is_empty() {
            rest = tree(base, rest, found).trim_start();
            rest = rest.strip_prefix(',').unwrap_or(rest);
        }
        return rest.trim_start().strip_prefix('}').unwrap_or_default();
    }
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
    let name = &text[..end];
    let path = if base.is_empty() { name.to_owned() } else { format!("{base}::{name}") };
    if let Some(rest) = text[end..].strip_prefix("::") {
        return tree(&path, rest, found);
    }
    found.push(path);
    // Past `as other` or `*`, up to the next thing that ends an item of the tree.
    let rest = &text[end..];
    &rest[rest.find([',', '}', ';', '\n']).unwrap_or(rest.len())..]
}

#[test]
fn an_import_tree_is_read_whole() {
    let code = "use crate::{quorum, {units::{NodeId, Term as T}, node::*}};\n\
                let x = crate::clock::now();\nuse super::quorum;";
    let module = ["protocol".to_owned(), "vote".to_owned()];
    let wanted = [
        "protocol::quorum",
        "protocol::units::NodeId",
        "protocol::units::Term",
        "protocol::node::",
        "protocol::clock::now",
        "protocol::quorum",
    ];
    assert_eq!(uses_in(&module, code), wanted);
}
