//! Tests that a command which names one node's files does not reach another node's daemon, and of
//! the advice for a command that names no files.

use std::path::Path;

use quorate_client::client::ClientError;
use quorate_settings::paths::{Flags, Paths};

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

/// The test only formats the error, because a real daemon may be listening at the default paths.
#[test]
fn the_error_for_an_absent_daemon_suggests_home_unless_the_user_has_chosen_a_path() {
    let suggests_home = |flags: &Flags, variable: &str, euid| {
        let paths = Paths::resolve(flags, |name| (name == variable).then(|| "/a".into()), euid);
        ClientError::NotRunning(paths.socket).to_string().contains("--home DIR")
    };

    for euid in [0, 1000] {
        for variable in ["HOME", "XDG_RUNTIME_DIR"] {
            assert!(suggests_home(&Flags::default(), variable, euid));
        }
        for variable in ["QUORATE_HOME", "QUORATE_SOCKET", "QUORATE_CONFIG"] {
            assert!(!suggests_home(&Flags::default(), variable, euid));
        }
        let home = Flags { home: Some("a".into()), ..Flags::default() };
        assert!(!suggests_home(&home, "HOME", euid));
    }
}
