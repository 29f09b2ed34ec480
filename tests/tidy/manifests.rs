//! Keeps the two manifests for Kubernetes in step.

use std::fs;

use super::source::root;

const RESTRICTIONS: [&str; 8] = [
    "runAsNonRoot: true",
    "runAsUser: 1000",
    "runAsGroup: 1000",
    "seccompProfile: {type: RuntimeDefault}",
    "fsGroup: 1000",
    "readOnlyRootFilesystem: true",
    "- {name: tmp, mountPath: /tmp}",
    "volumes: [{name: tmp, emptyDir: {}}]",
];

/// Returns the lines of a manifest, without comments.
fn settings(name: &str) -> Vec<String> {
    let text = fs::read_to_string(root().join("contrib/container").join(name)).unwrap();
    let lines = text.lines().filter_map(|line| line.split('#').next()).map(str::trim_end);
    lines.filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

#[test]
fn the_restricted_manifest_differs_from_the_plain_one_only_by_its_restrictions() {
    let (restrictions, rest): (Vec<_>, Vec<_>) = settings("kubernetes-restricted.yaml")
        .into_iter()
        .partition(|line| RESTRICTIONS.contains(&line.trim_start()));

    assert_eq!(restrictions.len(), RESTRICTIONS.len());
    assert_eq!(rest, settings("kubernetes.yaml"));
}
