//! Tests that a command which names one node's files does not reach another node's daemon.

use std::path::Path;

use crate::support::cluster::Cluster;
use crate::support::command::{QUORATE, run};

#[test]
fn a_daemon_is_refused_unless_it_uses_the_named_files() {
    // Both nodes have the name alpha.
    let running = Cluster::of(1);
    let stopped = Cluster::founded(1);
    running.await_settled();
    let alpha = &running.nodes[0];
    let link = stopped.place().join("link");
    std::os::unix::fs::symlink(&alpha.home, &link).unwrap();

    let environment = ["env".to_owned(), format!("QUORATE_SOCKET={}", alpha.socket().display())];
    for (flag, file) in [("--config", "node.yaml"), ("--state-dir", "state")] {
        let ask = |home: &Path, command: &str| {
            let path = home.join(file);
            let start = [QUORATE, flag, path.to_str().unwrap()];
            run(&environment, start.into_iter().chain(command.split(' ')))
        };

        ask(&alpha.home, "is-master").printed();
        ask(&link, "is-master").printed();
        for command in ["is-master", "maintenance on --stop", "wait --for master", "run -- true"] {
            ask(&stopped.nodes[0].home, command).refused(69, &["belongs to another node", flag]);
        }
        ask(Path::new("/no/such/node"), "is-master").refused(69, &["belongs to another node"]);
    }
}
