//! `quorate service pull`.

use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use quorate_config::wire::control::{Request, Response};
use quorate_config::wire::control_frame;
use quorate_config::wire::services::{FileQuery, ServiceRequest};

use super::*;
use crate::lab::contrib::recipes::inits::Machine;
use crate::support::command::{Outcome, run};
use crate::support::polling::eventually;

/// Runs a command on a terminal. At its question, runs a shell script and types what that prints.
const ANSWER: &str = r#"
import os, pty, subprocess, sys
keyboard, terminal = pty.openpty()
child = subprocess.Popen(sys.argv[2:], stdin=terminal, stderr=subprocess.PIPE, text=True)
for line in child.stderr:
    sys.stderr.write(line)
    if "[y/N]" in line:
        os.write(keyboard, subprocess.check_output(sys.argv[1], shell=True))
sys.exit(child.wait())
"#;
const PLAIN: &str = "run: {start: [/bin/true, --password=c4n4ry], stop: [/bin/true]} # Grüße\n";

/// Only the master, which is the first node, has the service `web`.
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

fn ask(scene: &ServiceCluster, index: usize, line: &str) -> Outcome {
    scene.node(index).ask(&line.split(' ').collect::<Vec<_>>())
}

fn file(scene: &ServiceCluster, index: usize, name: &str) -> PathBuf {
    scene.node(index).home.join(format!("services/{name}.yaml"))
}

fn text(scene: &ServiceCluster, index: usize, name: &str) -> Option<String> {
    fs::read_to_string(file(scene, index, name)).ok()
}

/// Writes a file on the master. Removing a service that does not exist awaits a reload.
fn publish(scene: &ServiceCluster, name: &str, text: &str) {
    scene.define(0, name, text);
    ask(scene, 0, "service remove none").printed();
}

#[test]
fn only_the_text_that_root_has_seen_and_confirmed_is_installed() {
    let scene = with_web();
    let answer = |script: &str| {
        let terminal = ["python3", "-c", ANSWER, script].map(OsString::from);
        run(&[], terminal.into_iter().chain(scene.node(1).line(&["service", "pull"])))
    };
    assert!(ask(&scene, 1, "doctor").stdout.contains("service pull web"));
    ask(&scene, 1, "service pull").refused(107, &["--yes"]);
    ask(&scene, 1, "service pull ../web --yes").refused(2, &[]);
    ask(&scene, 1, "service pull wbe --yes").refused(66, &["web"]);
    assert!(ask(&scene, 1, "service pull --dry-run --yes").printed().contains(PLAIN));
    answer("echo").refused(1, &[]);
    assert_eq!(text(&scene, 1, "web"), None);

    scene.define(1, "web", "# mine\n");
    answer(&format!("echo y | tee {}", file(&scene, 1, "web").display())).refused(75, &[]);
    let set = scene.node(0).line(&["service", "set", "web", "health.command=/bin/true"]);
    let set = set.join(" ".as_ref()).into_string().unwrap();
    assert!(answer(&format!("{set} >&2 && echo y")).printed().contains(PLAIN));
    assert_eq!(text(&scene, 1, "web").unwrap(), PLAIN);
    assert_eq!(fs::metadata(file(&scene, 1, "web")).unwrap().mode() & 0o777, 0o600);

    for index in 0..3 {
        assert!(!ask(&scene, index, "service pull --yes").printed().contains("c4n4ry"));
        assert_eq!(text(&scene, index, "web"), text(&scene, 0, "web"));
        ask(&scene, index, "service pull").printed();
    }
    scene.await_ready();
}

#[test]
fn a_service_that_cannot_be_pulled_leaves_its_file_and_does_not_hold_up_the_others() {
    let scene = with_web();
    let pull = |more: &str| ask(&scene, 1, &format!("service pull --yes{more}"));
    // The master keeps the last valid file in force.
    publish(&scene, "web", "run: [");
    scene.until(1, "the mistake is known", |it| it.nodes.iter().any(|it| it.mistake.is_some()));
    for hidden in ['\u{ad}', '\u{e0041}', '\u{200b}'] {
        publish(&scene, "db", &format!("# a{hidden}# b\n{PLAIN}"));
        let outcome = pull("");
        outcome.refused(65, &["U+", "not in effect"]);
        assert!(!outcome.stdout.contains(hidden) && !outcome.stderr.contains(hidden));
    }
    assert_eq!(text(&scene, 1, "web").unwrap(), PLAIN);
    publish(&scene, "db", &format!("{}{PLAIN}", "# comment\n".repeat(4000)));
    pull("").refused(75, &["KiB"]);

    publish(&scene, "db", PLAIN);
    let obstacle = file(&scene, 1, "db").with_file_name(".db.yaml.unfinished");
    fs::create_dir(&obstacle).unwrap();
    pull("").refused(73, &["db.yaml"]);
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(text(&scene, 1, "db"), None);

    scene.define(1, "own", PLAIN);
    for (more, code) in [("", 0), ("health: {command: [/bin/true]}\n", 107)] {
        let local = format!("{PLAIN}interface: lo\n{more}");
        scene.define(1, "db", &local);
        assert_eq!((pull("").code, text(&scene, 1, "db")), (code, Some(local)));
    }
    pull(" --force").printed();
    assert_eq!(text(&scene, 1, "db").unwrap(), PLAIN);
    assert!(pull("").printed().contains("own: nothing to pull"));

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
    ask(&scene, master, "service pull --yes").refused(75, &[]);
    scene.cluster.node("alpha").start();
    eventually("it has pulled", || {
        (ask(&scene, master, "service pull --yes").code == 0).then_some(())
    });
    scene.until(master, "web runs there", |it| it.node.as_deref() == Some(scene.name(master)));

    let name = scene.name(master).to_owned();
    scene.cluster.crash("alpha");
    scene.cluster.crash(&name);
    ask(&scene, 3 - master, "service pull --yes").refused(75, &["by hand"]);
}

#[test]
fn a_witness_receives_no_file() {
    let scene = with_web();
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
fn a_daemon_without_root_supplies_a_file_to_root_but_not_to_the_group_of_its_socket() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.must("ip link set lo up");
    machine.must("quorate init-files openrc --root /");
    machine.write("etc/group", "root:x:0:\nquorate:x:65534:\n");
    machine.write("etc/conf.d/quorate", "quorate_user=\"nobody\"\n");
    machine.must("rc-update -u");
    machine.must("quorate init --cluster shop --start --advertise 127.0.0.1");
    machine.must("quorate service add web run.start=/bin/true run.stop=/bin/true");
    let path = machine.file("etc/quorate/services/web.yaml");
    let text = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();

    let member = "setpriv --reuid 4711 --regid 65534 --clear-groups quorate";
    machine.run(&format!("{member} service pull --dry-run")).refused(77, &["secrets"]);
    machine.must("quorate service pull --yes");
    assert_eq!(fs::read(&path).unwrap(), text);
}
