//! Tests of `quorate service pull`, which copies service files from another node.
//!
//! The exit codes are listed in contrib/doc/commands.md. For example, 75 means "try again", and 107
//! means that the command is refused without `--yes` or `--force`.

use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use quorate_wire::control::{Request, Response};
use quorate_wire::control_frame;
use quorate_wire::services::{FileQuery, ServiceRequest};

use super::*;
use crate::lab::contrib::recipes::inits::Machine;
use crate::lab::support::terminal::ANSWER;
use crate::support::command::{Outcome, run};
use crate::support::polling::eventually;

/// A valid service file. It contains a secret (`c4n4ry`) and non-ASCII text.
const PLAIN: &str = "run: {start: [/bin/true, --password=c4n4ry], stop: [/bin/true]} # Grüße\n";

/// Starts a cluster in which only the master, alpha, has a file for the service `web`.
fn with_web() -> ServiceCluster {
    let mut scene = ServiceCluster::new();
    scene.define(0, "web", PLAIN);
    scene.cluster.start();
    scene.cluster.make_master("alpha");

    for index in 0..3 {
        scene.until(index, "web runs", |it| it.node.as_deref() == Some("alpha"));
    }
    scene
}

/// Runs quorate on node `index`, with the space-separated arguments in `line`.
fn ask(scene: &ServiceCluster, index: usize, line: &str) -> Outcome {
    scene.node(index).ask(&line.split(' ').collect::<Vec<_>>())
}

/// Returns the path of the file of the service `name` on node `index`.
fn file(scene: &ServiceCluster, index: usize, name: &str) -> PathBuf {
    scene.node(index).home.join(format!("services/{name}.yaml"))
}

/// Returns the contents of the file of the service `name` on node `index`, if the file exists.
fn text(scene: &ServiceCluster, index: usize, name: &str) -> Option<String> {
    fs::read_to_string(file(scene, index, name)).ok()
}

/// Writes a service file on the master, and waits until the master has reloaded its files.
fn publish(scene: &ServiceCluster, name: &str, text: &str) {
    scene.define(0, name, text);
    // Wait for the reload by removing the nonexistent service `none`. That command changes nothing,
    // but returns only after the node has reloaded its service files.
    ask(scene, 0, "service remove none").printed();
}

#[test]
fn only_the_text_that_root_has_seen_and_confirmed_is_installed() {
    let scene = with_web();

    // Runs `service pull` on bravo, and answers its question with the output of `script`.
    let pull_and_answer = |script: &str| {
        let terminal = ["python3", "-c", ANSWER, script].map(OsString::from);
        run(&[], terminal.into_iter().chain(scene.node(1).line(&["service", "pull"])))
    };

    // Nothing is installed without a confirmation.
    assert!(ask(&scene, 1, "doctor").stdout.contains("service pull web"));
    ask(&scene, 1, "service pull").refused(107, &["--yes"]);
    ask(&scene, 1, "service pull ../web --yes").refused(2, &[]);
    ask(&scene, 1, "service pull wbe --yes").refused(66, &["web"]);
    assert!(ask(&scene, 1, "service pull --dry-run --yes").printed().contains(PLAIN));
    pull_and_answer("echo").refused(1, &[]);
    assert_eq!(text(&scene, 1, "web"), None);

    // The pull fails if the local file changes while the confirmation prompt is open.
    scene.define(1, "web", "# mine\n");
    pull_and_answer(&format!("echo y | tee {}", file(&scene, 1, "web").display())).refused(75, &[]);

    // Let the master's service file change while `service pull` waits for confirmation. The pull
    // must install the version that it has shown to the user, not the new one.
    let set = scene.node(0).line(&["service", "set", "web", "health.command=/bin/true"]);
    let set = set.join(" ".as_ref()).into_string().unwrap();
    assert!(pull_and_answer(&format!("{set} >&2 && echo y")).printed().contains(PLAIN));
    assert_eq!(text(&scene, 1, "web").unwrap(), PLAIN);
    assert_eq!(fs::metadata(file(&scene, 1, "web")).unwrap().mode() & 0o777, 0o600);

    // With `--yes`, the file and its secret are not printed.
    for index in 0..3 {
        assert!(!ask(&scene, index, "service pull --yes").printed().contains("c4n4ry"));
        assert_eq!(text(&scene, index, "web"), text(&scene, 0, "web"));
        ask(&scene, index, "service pull").printed();
    }
    scene.await_ready();
}

#[test]
fn a_failed_pull_keeps_the_local_file_and_does_not_block_other_services() {
    let scene = with_web();
    let pull = |more: &str| ask(&scene, 1, &format!("service pull --yes{more}"));

    // When its file becomes invalid, the master keeps using the last valid version.
    publish(&scene, "web", "run: [");
    scene.until(1, "the follower reports the invalid file", |web| {
        web.nodes.iter().any(|node| node.mistake.is_some())
    });

    // A file with invisible characters is rejected, but `web` is still pulled.
    for hidden in ['\u{ad}', '\u{e0041}', '\u{200b}'] {
        publish(&scene, "db", &format!("# a{hidden}# b\n{PLAIN}"));
        let outcome = pull("");
        outcome.refused(65, &["U+", "not in effect"]);
        assert!(!outcome.stdout.contains(hidden) && !outcome.stderr.contains(hidden));
    }
    assert_eq!(text(&scene, 1, "web").unwrap(), PLAIN);

    // A file that is too large is rejected.
    publish(&scene, "db", &format!("{}{PLAIN}", "# comment\n".repeat(4000)));
    pull("").refused(75, &["KiB"]);

    // A directory in place of the temporary file makes the write fail.
    publish(&scene, "db", PLAIN);
    let obstacle = file(&scene, 1, "db").with_file_name(".db.yaml.unfinished");
    fs::create_dir(&obstacle).unwrap();
    pull("").refused(73, &["db.yaml"]);
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(text(&scene, 1, "db"), None);

    // Define a service that exists only on this node. There is nothing to pull for it.
    scene.define(1, "own", PLAIN);
    // Without `--force`, a pull never replaces a local file that has a machine-specific key such as
    // `interface`. If that key is the only difference, the pull succeeds without a change. If there
    // are other differences too, the pull is refused with exit code 107.
    for (more, code) in [("", 0), ("health: {command: [/bin/true], timeout: 20s}\n", 107)] {
        let local = format!("{PLAIN}interface: lo\n{more}");
        scene.define(1, "db", &local);
        assert_eq!((pull("").code, text(&scene, 1, "db")), (code, Some(local)));
    }
    pull(" --force").printed();
    assert_eq!(text(&scene, 1, "db").unwrap(), PLAIN);
    eventually("the daemon knows the local service", || {
        pull("").printed().contains("own: nothing to pull").then_some(())
    });

    // A file whose `stop` command is not executable on this node is rejected.
    publish(&scene, "db", "run: {start: [/bin/true], stop: [STEP, a]}\n");
    fs::set_permissions(scene.file("step"), Permissions::from_mode(0o644)).unwrap();
    pull(" db").refused(107, &["could not run"]);
    assert_eq!(text(&scene, 1, "db").unwrap(), PLAIN);
}

#[test]
fn a_master_that_lacks_a_service_pulls_it_from_another_voter() {
    let mut scene = with_web();
    ask(&scene, 0, "standby alpha").printed();
    scene.cluster.stop("alpha");
    let master = eventually("a node without the service is master", || {
        (1..3).find(|index| ask(&scene, *index, "is-master").code == 0)
    });

    // The pull fails until alpha, the only node with the file, is back.
    ask(&scene, master, "service pull --yes").refused(75, &[]);
    scene.cluster.node("alpha").start();
    eventually("the pull succeeds", || {
        (ask(&scene, master, "service pull --yes").code == 0).then_some(())
    });
    scene.until(master, "web runs on the new master", |web| {
        web.node.as_deref() == Some(scene.name(master))
    });

    // With both other nodes down, the remaining node has no source to pull from.
    let name = scene.name(master).to_owned();
    scene.cluster.crash("alpha");
    scene.cluster.crash(&name);
    let remaining = if master == 1 { 2 } else { 1 };
    ask(&scene, remaining, "service pull --yes").refused(75, &["by hand"]);
}

#[test]
fn a_witness_receives_no_file() {
    let scene = with_web();

    // `is_sent` returns whether charlie's daemon can fetch the service file from alpha. It writes
    // the request directly to the control socket. The command `service pull` would not do, because
    // on a witness it refuses without asking the daemon.
    let is_sent = || {
        let query = FileQuery::Text("web".into());
        let request = ServiceRequest::Fetch { node: "alpha".into(), query };
        let mut stream = UnixStream::connect(scene.node(2).socket()).unwrap();
        control_frame::write(&mut stream, &Request::Service { request }).unwrap();
        matches!(control_frame::read(&mut stream).unwrap(), Response::ServiceFiles { .. })
    };

    assert!(is_sent());

    ask(&scene, 0, "node set charlie role=witness").printed();
    assert!(!is_sent());
    eventually("the witness refuses", || (ask(&scene, 2, "service pull").code == 1).then_some(()));
}

#[test]
fn an_unprivileged_daemon_supplies_a_file_to_root_but_not_to_its_socket_group() {
    let Some(machine) = Machine::alone("openrc") else { return };

    // Run the daemon as `nobody`, and add a service.
    machine.must("ip link set lo up");
    machine.must("quorate init-files openrc --root /");
    machine.write("etc/group", "root:x:0:\nquorate:x:65534:\n");
    machine.write("etc/conf.d/quorate", "quorate_user=\"nobody\"\n");
    machine.must("rc-update -u");
    machine.must("quorate init --cluster shop --start --advertise 127.0.0.1");
    machine.must("quorate service add web run.start=/bin/true run.stop=/bin/true");

    // Delete the service file, so that only the daemon still has its text.
    let path = machine.file("etc/quorate/services/web.yaml");
    let text = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();

    // Service files can contain secrets. An ordinary user therefore may not pull them, not even a
    // member of the control socket's group.
    let member = "setpriv --reuid 4711 --regid 65534 --clear-groups quorate";
    machine.run(&format!("{member} service pull --dry-run")).refused(77, &["secrets"]);
    machine.must("quorate service pull --yes");
    assert_eq!(fs::read(&path).unwrap(), text);
}
