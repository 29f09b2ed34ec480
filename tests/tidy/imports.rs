//! Checks the imports against the table of modules in `src/lib.rs`, and that folders form no
//! cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::source::{Source, code_of, root, rust_files};

/// Protocol files that only describe; they use nothing but each other.
const DATA: &[&str] = &[
    "types",
    "timing",
    "membership",
    "quorum",
    "edit",
    "fitness",
    "outlook",
    "undo",
    "message",
    "durable",
    "alarm",
    "effects",
    "status",
    "encoding",
];

/// Protocol files that hold one role each; only the hub composes them.
const ROLES: [&str; 3] = ["follower", "candidate", "master"];

/// Protocol files that are the hub: the node, and its sides too large for one file.
const HUB: [&str; 5] = ["node", "inbox", "pending_handover", "forwarded_edit", "view"];

#[test]
fn every_module_uses_only_what_the_table_in_lib_rs_allows() {
    let table = table();
    assert!(table.len() > 5, "the table in src/lib.rs is read: {table:?}");
    let mut wrong = Vec::new();
    for source in rust_files("src").iter().filter(|source| source.path.matches('/').count() > 1) {
        let allowed = &table[room_of(source)];
        for used in uses(source) {
            let at_home = starts_with(&used, room_of(source));
            if !at_home && !allowed.iter().any(|allowed| starts_with(&used, allowed)) {
                wrong.push(format!("{} uses {used}", source.path));
            }
        }
    }
    assert!(wrong.is_empty(), "see the table in src/lib.rs:\n{}", wrong.join("\n"));
}

/// The table in `src/lib.rs`: each module and what it may use besides itself.
fn table() -> BTreeMap<String, Vec<String>> {
    let page = fs::read_to_string(root().join("src/lib.rs")).expect("the library has a first page");
    let quoted = |cell: &str| cell.split('`').skip(1).step_by(2).map(str::to_owned).collect();
    let row = |line: &str| {
        let cells: Vec<&str> = line.strip_prefix("//! | [`")?.split('|').collect();
        Some((cells[0].split('`').next()?.to_owned(), quoted(cells[2])))
    };
    page.lines().filter_map(row).collect()
}

#[test]
fn no_folders_import_each_other_in_a_cycle() {
    let sources = rust_files("src");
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
fn the_protocol_uses_neither_std_nor_any_dependency_but_serde() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let section = manifest.split("[dependencies]").nth(1).unwrap().split("\n[").next().unwrap();
    let names =
        section.lines().filter_map(|line| Some(line.split_once(" = ")?.0.replace('-', "_")));
    let mut forbidden: BTreeSet<_> = names.chain(["std".to_owned()]).collect();
    assert!(forbidden.remove("serde") && forbidden.contains("rustix"), "{forbidden:?}");
    for source in rust_files("src/protocol") {
        let code = source.code();
        for path in code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':') {
            // These two print a date, and read no clock.
            if ["humantime::format_rfc3339_seconds", "std::time::UNIX_EPOCH"].contains(&path) {
                continue;
            }
            let first = path.trim_start_matches(':').split_once("::").map(|(first, _)| first);
            assert!(!first.is_some_and(|it| forbidden.contains(it)), "{} uses {path}", source.path);
        }
    }
}

#[test]
fn the_roles_never_use_each_other_and_only_the_hub_composes_them() {
    let wrong = protocol_uses(|user, used| {
        let at_home = user == used || HUB.contains(&user);
        ROLES.contains(&used) && !at_home
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_data_of_the_protocol_uses_no_rule() {
    let wrong = protocol_uses(|user, used| DATA.contains(&user) && !DATA.contains(&used));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn nobody_in_the_protocol_uses_the_hub_from_outside() {
    let wrong = protocol_uses(|user, used| HUB.contains(&used) && !HUB.contains(&user));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn only_the_program_uses_the_library_by_its_name() {
    let inside = rust_files("src").into_iter().filter(|source| source.path != "src/main.rs");
    let wrong: Vec<_> =
        inside.filter(|source| source.code().contains("quorate::")).map(|s| s.path).collect();
    assert!(wrong.is_empty(), "write crate:: instead: {wrong:?}");
}

/// Every use of one protocol file by another that is `wrong(user, used)`.
fn protocol_uses(wrong: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for source in rust_files("src/protocol") {
        let user = part(&source.path["src/".len()..source.path.len() - ".rs".len()], '/', 1);
        for used in uses(&source) {
            let name = used.split("::").nth(1).unwrap_or_default();
            if starts_with(&used, "protocol") && wrong(&user, name) {
                found.push(format!("{} uses {used}", source.path));
            }
        }
    }
    found
}

fn part(text: &str, separator: char, index: usize) -> String {
    text.split(separator).nth(index).unwrap_or_default().to_owned()
}

/// The folder of `src` a file lives in; for the front page, its own name.
fn room_of(source: &Source) -> &str {
    let below = &source.path["src/".len()..];
    below.split(['/', '.']).next().unwrap_or_default()
}

/// Whether `used` is the module `allowed` or lies in it.
fn starts_with(used: &str, allowed: &str) -> bool {
    used == allowed || used.strip_prefix(allowed).is_some_and(|rest| rest.starts_with("::"))
}

/// Every path of this crate that `source` mentions, without its leading `crate::`.
fn uses(source: &Source) -> Vec<String> {
    uses_in(&module_of(&source.path), &code_of(&source.text))
}

/// `src/protocol/master/lease.rs` is the module `[protocol, master, lease]`.
fn module_of(path: &str) -> Vec<String> {
    let below = path["src/".len()..].trim_end_matches(".rs");
    let names = below.split('/').filter(|name| !["mod", "lib", "main"].contains(name));
    names.map(str::to_owned).collect()
}

fn uses_in(module: &[String], code: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (keyword, base) in
        [("crate::", String::new()), ("super::", module[..module.len().max(1) - 1].join("::"))]
    {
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
    let code = "use crate::{wire, protocol::{units::{NodeId, Term as T}, node::*}};\n\
                let x = crate::daemon::clock::now();\nuse super::quorum;";
    let module = ["protocol".to_owned(), "vote".to_owned()];
    let wanted = [
        "wire",
        "protocol::units::NodeId",
        "protocol::units::Term",
        "protocol::node::",
        "daemon::clock::now",
        "protocol::quorum",
    ];
    assert_eq!(uses_in(&module, code), wanted);
}
