//! Tests remote administration with `--host`: operator keys, permissions, revocation and limits.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use quorate_client::client::{self, Client, ClientError};
use quorate_monitor::daemon::control::MonitorRequest;
use quorate_node::control::operators::SESSIONS_PER_KEY_MAX;
use quorate_settings::paths::{Flags, Paths, ResolvedPath};
use quorate_wire::control::{Request, Response};
use quorate_wire::run_session::RunWhile;

use crate::support::cluster::Cluster;
use crate::support::command::{Outcome, QUORATE, run};
use crate::support::polling::eventually;
use crate::support::services::ServiceCluster;
use crate::support::time_scale::PATIENCE;

/// An operator's workstation, which is not a cluster node.
struct Workstation {
    key_file: PathBuf,
}

impl Workstation {
    /// Issues an operator key as the documentation describes, and waits until all nodes accept it.
    fn of(cluster: &Cluster, name: &str, permission: &str) -> Self {
        let workstation = Self { key_file: cluster.place().join(format!("{name}.key")) };
        let line = format!(
            "umask 022; {QUORATE} --socket {:?} operator add {name} \
             --permission {permission} >{:?}",
            cluster.nodes[0].socket(),
            workstation.key_file
        );
        run(&[], ["sh", "-c", &line]).printed();

        cluster.nodes.iter().for_each(|node| workstation.await_code(&node.name, "status", 0));
        workstation
    }

    /// Runs a quorate command remotely on the node `host`. `line` is split at spaces.
    fn ask(&self, host: &str, line: &str) -> Outcome {
        let start = [QUORATE, "--host", host, "--operator-key", self.key_file.to_str().unwrap()];
        run(&[], start.into_iter().chain(line.split(' ')))
    }

    /// Repeats the command until it exits with `code`.
    fn await_code(&self, host: &str, line: &str, code: i32) {
        eventually(line, || (self.ask(host, line).code == code).then_some(()));
    }

    /// Returns the remote control endpoint of node alpha, for tests that send raw requests.
    fn alpha(&self) -> ResolvedPath {
        let host = Some("alpha".to_owned());
        let operator_key = Some(self.key_file.clone());
        Paths::resolve(&Flags { host, operator_key, ..Flags::default() }, |_| None, 0).socket
    }

    /// Opens a session that follows the events of alpha, and waits for the first response.
    fn follow(&self) -> Result<Client, ClientError> {
        let mut client = Client::connect(&self.alpha(), PATIENCE)?;
        client.send(&Request::Events { follow: true })?;
        client.receive().map(|_| client)
    }
}

fn with_master(count: usize) -> Cluster {
    let cluster = Cluster::of(count);
    cluster.await_settled();
    cluster
}

#[test]
fn an_operator_queries_and_changes_a_cluster_and_appears_in_its_history() {
    let mut cluster = with_master(3);
    let anna = Workstation::of(&cluster, "anna", "admin");

    anna.await_code("charlie", "transfer bravo", 0);
    anna.await_code("Bravo", "is-master", 0);
    assert_eq!(anna.ask("alpha", "is-master").code, 1);
    assert_eq!(anna.ask(&cluster.nodes[1].address, "master").printed(), "bravo\n");
    let doctor = anna.ask("alpha", "doctor").stdout;
    assert!(doctor.contains("not examined with --host"), "{doctor}");

    // The file is large enough to need many TLS records in each direction.
    let text = anna.ask("alpha", "show").printed() + &"# a comment\n".repeat(5_000);
    let file = cluster.place().join("large.yaml");
    fs::write(&file, text).unwrap();
    anna.ask("bravo", &format!("apply {}", file.display())).printed();
    assert_eq!(anna.ask("bravo", "show").printed().matches("# a comment\n").count(), 5_000);

    assert!(anna.ask("bravo", "history --documents").printed().contains("operator:anna@bravo"));
    assert!(cluster.node("charlie").log().contains("operator anna at 127."));
    assert!(cluster.node("alpha").ask(&["operator", "list", "--json"]).printed().contains("anna"));
    anna.ask("bravo", "operator add anna").refused(1, &["operator remove anna"]);

    // After charlie has rotated its key, the client does not trust charlie (exit code 77) until
    // `operator update` has refreshed the key file.
    anna.await_code("charlie", "key rotate", 77);
    anna.ask("charlie", "status").refused(77, &["operator update"]);
    anna.ask("bravo", "operator update").printed();
    anna.ask("charlie", "status").printed();

    cluster.stop("charlie");
    anna.ask("charlie", "is-master").refused(69, &["cannot connect", "to charlie"]);
}

#[test]
fn cluster_queries_fall_back_to_another_node_but_node_queries_do_not() {
    let mut cluster = with_master(3);
    let anna = Workstation::of(&cluster, "anna", "read");
    let home = cluster.place().join("desk");
    fs::create_dir(&home).unwrap();
    fs::copy(&anna.key_file, home.join("operator.key")).unwrap();
    let key = format!("QUORATE_OPERATOR_KEY={}", home.join("operator.key").display());
    // Without `--host`, the client may use any node that the key file lists.
    let without_host = |line: &str| {
        let start =
            ["env", "-i", &key, &format!("HOME={}", home.display()), QUORATE].map(String::from);
        run(&[], start.iter().map(String::as_str).chain(line.split(' ')))
    };

    cluster.crash("alpha");
    eventually("a survivor is master", || {
        ["bravo\n", "charlie\n"].contains(&without_host("master").stdout.as_str()).then_some(())
    });
    anna.ask("alpha", "node list").refused(0, &["cannot connect", "to alpha", "; asking "]);

    // These commands report on the node that is asked. They must fail if `--host` names alpha,
    // which has crashed. Without `--host` they must succeed, because the client then picks a
    // running node.
    for line in ["status", "status --json", "events", "history", "explain who"] {
        let outcome = anna.ask("alpha", line);
        assert_eq!((outcome.code, outcome.stdout.as_str()), (69, ""), "{line}");
        without_host(line).printed();
    }
    assert_eq!(anna.ask("alpha", "doctor").code, 69);
    assert_eq!(without_host("has-quorum").code, 69);

    cluster.crash("bravo");
    cluster.crash("charlie");
    without_host("status").refused(69, &["no node answers", "to alpha", "to bravo", "to charlie"]);
}

#[test]
fn each_permission_allows_its_own_commands_and_no_more() {
    let cluster = with_master(2);
    let reader = Workstation::of(&cluster, "read", "read");
    let operator = Workstation::of(&cluster, "operate", "operate");

    for line in [
        "node list",
        "node show bravo",
        "operator show read",
        "pages",
        "show",
        "events",
        "history",
        "key show",
        "wait --for master",
    ] {
        reader.ask("alpha", line).printed();
    }

    let (master, _) = cluster.await_settled();
    let other = if master == "alpha" { "bravo" } else { "alpha" };
    let [standby, online] = ["standby", "online"].map(|verb| format!("{verb} {other}"));
    for line in [&standby, &online, "maintenance on", "maintenance off"] {
        reader.ask(&master, line).refused(77, &["permission operate"]);
        operator.ask(&master, line).printed();
    }
    reader.ask(&master, "transfer").refused(77, &["permission operate"]);

    // An operator must not be able to raise their own permission.
    let master_index = if master == "alpha" { 0 } else { 1 };
    let document = cluster.nodes[master_index].ask(&["show"]).printed();
    let raised = document.replace("permission: operate", "permission: admin");
    let file = cluster.place().join("raised.yaml");
    fs::write(&file, raised + "maintenance: true\n").unwrap();
    let apply = format!("apply {}", file.display());
    for line in ["invite", "operator remove read", "key rotate", "transfer bravo --force", &apply] {
        operator.ask(&master, line).refused(77, &["the permission admin"]);
    }
    assert_eq!(operator.ask(&master, "show").printed(), document);
}

#[test]
fn a_reader_may_list_the_programs_of_a_service_and_only_an_operator_may_signal_them() {
    let mut scene = ServiceCluster::new();
    scene.start("run: {command: [/bin/sleep, '1000']}");
    let reader = Workstation::of(&scene.cluster, "read", "read");
    let operator = Workstation::of(&scene.cluster, "otto", "operate");

    eventually("the program is shown", || {
        reader.ask("alpha", "service show web").printed().contains("(sleep) on").then_some(())
    });
    reader.ask("alpha", "service signal web CONT").refused(77, &["the permission operate"]);
    operator.ask("alpha", "service signal web CONT").printed();
    let events = reader.ask("alpha", "events").printed();
    assert!(events.contains("operator:otto@alpha sent SIGCONT"), "{events}");
}

#[test]
fn only_an_administrator_receives_secrets_and_edits_by_others_preserve_them() {
    let cluster = with_master(1);
    let file = cluster.place().join("secret.yaml");
    let check = "checks: [{name: job, beat: 1h, token: canary}]\n";
    fs::write(&file, cluster.nodes[0].ask(&["show"]).printed() + check).unwrap();
    cluster.nodes[0].ask(&["apply", file.to_str().unwrap()]).printed();

    let operator = Workstation::of(&cluster, "operate", "operate");
    let anna = Workstation::of(&cluster, "admin", "admin");
    operator.ask("alpha", "maintenance on").printed();

    let changed = operator.ask("alpha", "show").printed().replace("beat: 1h", "beat: 2h");
    fs::write(&file, changed).unwrap();
    let path = file.display();
    for line in
        [&format!("apply {path}"), &format!("check test {path}"), "edit", "check add b beat=1h"]
    {
        operator.ask("alpha", line).refused(77, &["the permission admin"]);
    }

    // The replies must contain the secret if the administrator `anna` asks, and only a placeholder
    // if the less privileged `operator` asks. Finding the secret also proves that `operator`'s
    // earlier edit has not destroyed it.
    //
    // The number beside each request says how many replies to read. `Documents` sends one reply per
    // revision, and the secret first appears in the second revision.
    let requests =
        [(Request::Show {}, 1), (Request::Revision { revision: 2 }, 1), (Request::Documents {}, 2)];
    for (workstation, is_sent) in [(&operator, false), (&anna, true)] {
        for (request, reply_count) in &requests {
            let mut client = Client::connect(&workstation.alpha(), PATIENCE).unwrap();
            client.send(request).unwrap();
            let replies: Vec<_> = (0..*reply_count).map(|_| client.receive().unwrap()).collect();
            let text = format!("{replies:?}");
            assert_eq!((text.contains("canary"), text.contains("REDACTED")), (is_sent, !is_sent));
        }
    }
}

#[test]
fn a_watch_ends_when_its_key_is_revoked() {
    let cluster = with_master(1);
    let anna = Workstation::of(&cluster, "anna", "read");

    cluster.nodes[0].ask(&["operator", "remove", "anna"]).printed();
    anna.await_code("alpha", "status", 77);
    assert_eq!(anna.ask("alpha", "checks --watch").code, 77);
}

#[test]
fn only_an_administrator_chooses_what_the_nodes_probe() {
    let cluster = with_master(1);
    let reader = Workstation::of(&cluster, "read", "read");
    let operator = Workstation::of(&cluster, "operate", "operate");
    let admin = Workstation::of(&cluster, "admin", "admin");

    let check = format!("checks: [{{name: own, tcp: \"{}\"}}]\n", cluster.nodes[0].address);
    let text = admin.ask("alpha", "show").printed() + &check;
    let request = MonitorRequest::Probe("own".to_owned(), Some(text.clone()));
    let answer = client::ask::<Response>(&operator.alpha(), &Request::from(request), PATIENCE);
    assert_matches!(answer, Err(ClientError::Forbidden(_)));

    let file = cluster.place().join("checks.yaml");
    fs::write(&file, check).unwrap();
    let import = format!("import {} --apply --force", file.display());
    operator.ask("alpha", &import).refused(77, &["admin"]);
    admin.ask("alpha", &import).refused(0, &["all are up", "adds 1 check"]);

    for line in ["check test own", "silence own --for 1h"] {
        operator.await_code("alpha", line, 0);
        reader.ask("alpha", line).refused(77, &["permission operate"]);
    }
    for line in ["check pause own", "check resume own"] {
        reader.ask("alpha", line).refused(77, &["permission operate"]);
        operator.ask("alpha", line).printed();
    }
    operator.ask("alpha", "check set own paused=true every=1h").refused(77, &["admin"]);
    assert!(reader.ask("alpha", "checks").stdout.contains("own"));
}

#[test]
fn an_edit_with_a_guessed_secret_is_refused_even_if_the_guess_is_right() {
    let cluster = with_master(1);
    let node = &cluster.nodes[0];
    let operator = Workstation::of(&cluster, "otto", "operate");
    let with = |token: &str| format!("checks:\n  - {{name: job, beat: 1h, token: {token}}}\n");
    let before = node.ask(&["show"]).printed();
    let file = cluster.place().join("checks.yaml");
    fs::write(&file, before.clone() + &with("the-right-token")).unwrap();
    node.ask(&["apply", file.to_str().unwrap()]).printed();

    let shown: serde_json::Value =
        serde_json::from_str(&node.ask(&["show", "--json"]).printed()).unwrap();
    let revision = shown["revision"].as_u64().unwrap();
    for guess in ["the-wrong-token", "the-right-token"] {
        let request = Request::Edit { revision, body: before.clone() + &with(guess) };
        let answer = client::ask::<Response>(&operator.alpha(), &request, PATIENCE);
        assert_matches!(answer, Err(ClientError::Forbidden(_)), "{guess}: {answer:?}");
    }

    for line in ["check pause job", "check resume job", "standby alpha"] {
        operator.ask("alpha", line).printed();
    }
}

#[test]
fn even_an_administrator_cannot_hold_a_lease_or_run_local_commands_remotely() {
    let cluster = with_master(1);
    let anna = Workstation::of(&cluster, "anna", "admin");

    for line in ["run -- true", "set-position 1", "config check", "hook test master", "version"] {
        anna.ask("alpha", line).refused(2, &["this machine only"]);
    }

    for request in [
        Request::Hold { gathers: true, role: RunWhile::Master },
        Request::Hold { gathers: false, role: RunWhile::Backup },
        Request::GiveAway { hold_off_ms: 1 },
        Request::SetPosition { position: 1 },
    ] {
        let answer = client::ask::<Response>(&anna.alpha(), &request, PATIENCE);
        assert_matches!(answer, Err(ClientError::Forbidden(_)), "{request:?}: {answer:?}");
    }
}

#[test]
fn sessions_are_limited_for_each_key_and_end_when_it_is_revoked() {
    let cluster = with_master(1);
    let anna = Workstation::of(&cluster, "anna", "admin");
    let ben = Workstation::of(&cluster, "ben", "read");

    let session = |_| eventually("the node accepts another session", || ben.follow().ok());
    let mut sessions: Vec<Client> = (0..SESSIONS_PER_KEY_MAX).map(session).collect();
    ben.ask("alpha", "status").refused(75, &["too many sessions"]);
    sessions.pop();
    ben.await_code("alpha", "status", 0);

    // Revoking the key disconnects each of its open sessions.
    anna.ask("alpha", "operator remove ben").printed();
    for mut session in sessions {
        let end = std::iter::repeat_with(|| session.receive()).find_map(Result::err);
        assert_matches!(end, Some(ClientError::Disconnected(..)));
    }
    ben.ask("alpha", "status").refused(77, &["revoked"]);
    anna.ask("alpha", "operator remove ben").refused(0, &["nothing was revoked"]);
}

#[test]
fn a_node_rejects_a_remote_edit_of_an_unknown_revision_without_forwarding_it() {
    let mut cluster = with_master(2);
    let anna = Workstation::of(&cluster, "anna", "admin");
    let body = anna.ask("alpha", "show").printed();

    // Crash bravo, which leaves the cluster without a master. Alpha then cannot forward the edit,
    // so a rejection proves that alpha has checked the revision itself.
    cluster.crash("bravo");
    anna.await_code("alpha", "master", 75);
    let answer =
        client::ask::<Response>(&anna.alpha(), &Request::Edit { revision: 99, body }, PATIENCE);

    let Ok(Response::Edit(report)) = answer else { panic!("{answer:?}") };
    assert_eq!(report.reason.as_deref(), Some("rejected-revision-moved"));
}

#[test]
fn the_client_trusts_only_a_private_key_file_and_the_node_that_it_names() {
    let cluster = with_master(2);
    let anna = Workstation::of(&cluster, "anna", "read");

    // `nobody` is not a node in the key file, so the client treats it as a host name. Use an empty
    // network namespace, so that this name cannot be resolved.
    if let Some(offline) = crate::lab::support::network::Holder::try_new(&["--net"]) {
        let line = [
            QUORATE,
            "--host",
            "nobody",
            "--operator-key",
            anna.key_file.to_str().unwrap(),
            "status",
        ];
        run(&offline.prefix, line).refused(69, &["no such node", "alpha and bravo"]);
    }

    // Replace alpha's address in the key file by bravo's. The client then reaches a node with the
    // wrong key.
    let text = fs::read_to_string(&anna.key_file).unwrap();
    fs::write(&anna.key_file, text.replace(&cluster.nodes[0].address, &cluster.nodes[1].address))
        .unwrap();
    anna.ask("alpha", "is-master").refused(77, &["presented SHA256:", "operator update"]);

    fs::set_permissions(&anna.key_file, fs::Permissions::from_mode(0o640)).unwrap();
    anna.ask("bravo", "status").refused(77, &["chmod 600"]);

    fs::write(&anna.key_file, &text[..100]).unwrap();
    anna.ask("bravo", "status").refused(77, &["not an operator"]);
}
