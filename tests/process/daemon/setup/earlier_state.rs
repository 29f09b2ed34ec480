//! Tests that this build can use the state directories written by the first published build.
//! `tests/lab/stored.rs` also starts daemons on them.

use serde_json::Value;

use crate::support::cluster::unused_address;
use crate::support::command::run;
use crate::support::node::Node;

/// An archive with the home directories of the three nodes of a cluster, as the first published
/// build wrote them.
const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/stored/f9d3130.tar.gz");

#[test]
fn doctor_accepts_the_state_written_by_the_first_published_build() {
    let place = tempfile::tempdir().unwrap();
    let target = place.path().to_str().unwrap();
    run(&[], ["tar", "xzf", STORED, "--no-same-owner", "-C", target]).printed();

    for name in ["alpha", "bravo", "charlie"] {
        let mut node = Node::new(name, &unused_address(), &place.path().join(name), &[]);
        // The state was written on another machine. Without `may_move`, the daemon would reject it.
        node.more = "may_move: true\n".to_owned();
        node.write_node_yaml();

        // `doctor` must report that the daemon is down, but find nothing that would keep it from
        // starting.
        let report: Value = node.ask(&["doctor", "--json"]).stdout.parse().unwrap();
        let findings = report["findings"].as_array().unwrap();
        let has = |code: &str| findings.iter().any(|finding| finding["code"] == code);
        assert!(has("daemon-down") && !has("cannot-start"), "{report}");
        let page = node.ask(&["doctor", "--all"]).stdout;
        assert!(page.contains("cluster shop: term 4"), "{page}");
    }
}
