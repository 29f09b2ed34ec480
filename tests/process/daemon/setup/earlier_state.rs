//! The state directories of the first published build. `tests/lab/upgrade.rs` starts them too.

use serde_json::Value;

use crate::support::cluster::unused_address;
use crate::support::command::run;
use crate::support::node::Node;

const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/state-of-f9d3130.tar.gz");

#[test]
fn a_daemon_could_start_on_what_the_first_published_build_stored() {
    let place = tempfile::tempdir().unwrap();
    let target = place.path().to_str().unwrap();
    run(&[], ["tar", "xzf", STORED, "--no-same-owner", "-C", target]).printed();
    for name in ["alpha", "bravo", "charlie"] {
        let mut node = Node::new(name, &unused_address(), &place.path().join(name), &[]);
        node.more = "may_move: true\n".to_owned();
        node.settle();
        let report: Value = node.ask(&["doctor", "--json"]).stdout.parse().unwrap();
        let findings = report["findings"].as_array().unwrap();
        let has = |code: &str| findings.iter().any(|it| it["code"] == code);
        assert!(has("daemon-down") && !has("cannot-start"), "{report}");
        let page = node.ask(&["doctor", "--all"]).stdout;
        assert!(page.contains("cluster shop: term 5"), "{page}");
    }
}
