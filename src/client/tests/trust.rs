//! Tests of the rules that decide whether a client trusts the process behind a control socket.

use std::path::Path;

use quorate_client::trust::{self, PathComponent, SocketFacts};

/// The user id of the client.
const US: u32 = 1000;
/// The user id of a dedicated account for the daemon.
const DAEMON: u32 = 200;
/// The user id of an unrelated user.
const STRANGER: u32 = 4000;

/// The path, the owner's user id and the permission bits of a directory.
type Directory = (&'static str, u32, u32);

/// Returns the facts about a socket on which the user `server` listens. `directories` lists each
/// directory from the socket's own up to the root.
fn facts(server: u32, directories: &[Directory]) -> SocketFacts {
    let component = |&(path, owner, mode): &Directory| PathComponent {
        path: path.into(),
        is_directory: true,
        owner,
        mode,
    };
    let named: Vec<PathComponent> = directories.iter().map(component).collect();
    SocketFacts { us: US, answers: server, real: named.clone(), named }
}

fn is_trusted(server: u32, directories: &[Directory]) -> bool {
    trust::why_untrusted(&facts(server, directories)).is_none()
}

const ROOT: Directory = ("/", 0, 0o755);
const RUN: Directory = ("/run", 0, 0o755);
const TMP: Directory = ("/tmp", 0, 0o1777);

#[test]
fn root_and_the_current_user_are_trusted() {
    for server in [0, US] {
        assert!(is_trusted(server, &[("/run/quorate", 0, 0o755), RUN, ROOT]));
        assert!(is_trusted(server, &[("/run/user/quorate", US, 0o700), RUN, ROOT]));
        assert!(is_trusted(server, &[("/tmp/quorate-1000", US, 0o700), TMP, ROOT]));
    }
}

#[test]
fn a_dedicated_daemon_user_is_trusted_if_only_it_or_root_could_create_the_socket() {
    assert!(is_trusted(DAEMON, &[("/run/quorate", DAEMON, 0o755), RUN, ROOT]));
    assert!(is_trusted(DAEMON, &[("/run/quorate", DAEMON, 0o770), RUN, ROOT]));
    assert!(is_trusted(DAEMON, &[("/run/quorate", 0, 0o755), RUN, ROOT]));
    assert!(!is_trusted(DAEMON, &[("/run/quorate", 0, 0o775), RUN, ROOT]));
    assert!(!is_trusted(DAEMON, &[("/run/quorate", DAEMON, 0o757), RUN, ROOT]));
}

#[test]
fn another_user_is_not_trusted_in_tmp_or_in_a_directory_of_a_third_user() {
    assert!(!is_trusted(STRANGER, &[("/tmp/quorate-1000", STRANGER, 0o755), TMP, ROOT]));
    assert!(!is_trusted(STRANGER, &[("/tmp/quorate-1000", US, 0o700), TMP, ROOT]));
    assert!(!is_trusted(STRANGER, &[TMP, ROOT]));
    assert!(!is_trusted(STRANGER, &[("/run/quorate", DAEMON, 0o755), RUN, ROOT]));
}

#[test]
fn an_insecure_directory_in_tmp_is_not_trusted_whichever_user_listens() {
    assert!(!is_trusted(0, &[("/tmp/quorate-1000", STRANGER, 0o755), TMP, ROOT]));
    assert!(!is_trusted(US, &[("/tmp/quorate-1000", US, 0o777), TMP, ROOT]));

    // The socket's directory is a symlink.
    let mut linked = facts(US, &[("/tmp/quorate-1000", US, 0o777), TMP, ROOT]);
    linked.named[0].is_directory = false;
    assert!(trust::why_untrusted(&linked).unwrap().contains("not a directory"));
}

#[test]
fn a_symlink_created_by_another_user_does_not_bypass_the_check() {
    // The path in /tmp is a symlink that leads to the stranger's home directory.
    let resolved = [("/home/stranger", STRANGER, 0o755), ("/home", 0, 0o755), ROOT];
    let named = [("/tmp/quorate-1000", STRANGER, 0o777), TMP, ROOT];
    let real = facts(STRANGER, &resolved).real;
    assert!(trust::why_untrusted(&SocketFacts { real, ..facts(STRANGER, &named) }).is_some());
}

#[test]
fn the_path_is_examined_both_as_given_and_with_symlinks_resolved() {
    let place = tempfile::tempdir().unwrap();
    let real = place.path().join("real");
    let link = place.path().join("link");
    std::fs::create_dir(&real).unwrap();
    std::os::unix::fs::symlink(&real, &link).unwrap();

    let facts = trust::facts_of(&link.join("socket"), DAEMON, US).unwrap();
    assert_eq!((facts.us, facts.answers), (US, DAEMON));
    assert!(!facts.named[0].is_directory && facts.named[0].path == link);
    assert!(facts.real[0].is_directory && facts.real[0].path == real.canonicalize().unwrap());
    assert_eq!(facts.real.last().unwrap().path, Path::new("/"));
}
