//! Checks every example of node.yaml in the documentation with the program's own parser.

use quorate_settings::keys::files;
use quorate_settings::node;

use super::pages::{self, Piece};

#[test]
fn every_node_yaml_example_in_the_documentation_is_valid() {
    let mut problems = Vec::new();
    let mut count = 0;

    for page in pages::all() {
        for piece in pages::pieces(&page.text) {
            let Piece::Block(line, "yaml", lines) = piece else { continue };
            let Some(text) = as_node_yaml(&lines) else { continue };
            count += 1;
            if let Err(problem) = node::parse(&text, "node.yaml") {
                problems.push(format!("{}:{line}: {problem}", page.path));
            }
        }
    }

    assert!(count > 8 && problems.is_empty(), "{count} samples\n{}", problems.join("\n"));
}

/// Returns the YAML block `lines` as a complete node.yaml, with an `id` added if necessary. Returns
/// `None` if the block is an example of some other file.
fn as_node_yaml(lines: &[&str]) -> Option<String> {
    // A top-level key starts in the first column.
    let is_key = |line: &&&str| line.starts_with(|c: char| c.is_ascii_lowercase());
    let keys: Vec<&str> =
        lines.iter().filter(is_key).filter_map(|line| line.split(':').next()).collect();

    // Check that all keys of the block are keys of node.yaml, which `files()[0]` declares. A block
    // with a bare `http:` line does not count: it is an example for Traefik, which has an `http`
    // section too.
    let has_only_node_keys = !keys.is_empty()
        && keys.iter().all(|key| files()[0].top.has(key))
        && !lines.contains(&"http:");
    let id = if keys.contains(&"id") { "" } else { "id: alpha\n" };

    // Both node.yaml and cluster.yaml have a `checks` key. If its entries have a `name`, the block
    // is from cluster.yaml.
    let is_cluster_yaml =
        keys.contains(&"checks") && lines.iter().any(|line| line.contains("name:"));
    (has_only_node_keys && !is_cluster_yaml).then(|| format!("{id}{}\n", lines.join("\n")))
}

#[test]
fn a_node_yaml_example_is_recognized_by_its_keys() {
    assert_eq!(as_node_yaml(&["http: off"]).as_deref(), Some("id: alpha\nhttp: off\n"));
    assert_eq!(as_node_yaml(&["cluster: shop", "nodes: []"]), None);
    assert_eq!(as_node_yaml(&["http:", "  services: {}"]), None);
}
