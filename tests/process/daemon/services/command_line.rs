//! Tests of `quorate serve [KEY=VALUE...] -- CMD`, which runs CMD as the service `main`.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use quorate_system::procfs::{Process, children_of};
use quorate_wire::services::{ServiceProblem, ServiceState};
use rustix::process::{Pid, Signal, kill_process};

use super::{ServiceCluster, is_ready};
use crate::support::cluster::Cluster;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::{Outcome, Running, make_executable};
use crate::support::growing_file::whole_lines;
use crate::support::listed_nodes::listed;
use crate::support::polling::{child_of, eventually, mentions};

/// A program that keeps running until SIGTERM.
const STAYS: [&str; 4] = ["--", "STEP", "m", "stay"];

fn ask(scene: &ServiceCluster, index: usize, line: &str) -> Outcome {
    scene.node(index).ask(&line.split(' ').collect::<Vec<_>>())
}

fn await_file(scene: &ServiceCluster, name: &str) -> String {
    eventually(&format!("{name} is written"), || fs::read_to_string(scene.file(name)).ok())
}

/// R302
#[test]
fn the_program_gets_the_daemons_directory_and_variables_but_no_secret_and_other_services_get_none()
{
    let mut scene = ServiceCluster::new();
    let place = scene.cluster.place().to_str().unwrap().to_owned();
    let script = "#!/bin/sh\n{ printf '[%s]\\n' \"$@\" \"$(pwd -P)\" \"$(umask)\"; env; } > \"$1.new\"\n\
                  mv \"$1.new\" \"$1\"\nexec sleep 600\n";
    fs::create_dir(scene.file("bin")).unwrap();
    for program in ["bin/worker", "own"] {
        fs::write(scene.file(program), script).unwrap();
        make_executable(scene.file(program));
    }
    // A service file could not name this program, because all users can change it.
    fs::set_permissions(scene.file("bin/worker"), Permissions::from_mode(0o777)).unwrap();

    // Together, the two large variables exceed the capacity of a pipe.
    let large = "x".repeat(70_000);
    let setup = format!(
        "cd {place}; umask 027; export PATH=bin:$PATH QUEUE=orders QUORATE_SECRET=hidden \
         QUORATE_JOIN=hidden; exec \"$@\""
    );
    for index in 0..3 {
        let variables = [format!("ONE={large}"), format!("TWO={large}")];
        let prefix = ["env", &variables[0], &variables[1], "sh", "-c", &setup, "sh"];
        scene.cluster.nodes[index].prefix = prefix.map(str::to_owned).into();
        scene.define(index, "web", &format!("run: {{command: [{place}/own, {place}/of-web]}}"));
    }
    let words = ["run.env.MODE=fast", "--", "worker", "of-main", "a: [b, #c\n$d", "", "--help"];
    let master = scene.start_with_program(&words);

    let of_main = await_file(&scene, "of-main");
    let start = format!("[of-main]\n[a: [b, #c\n$d]\n[]\n[--help]\n[{place}]\n[0027]\n");
    assert!(of_main.starts_with(&start), "{of_main}");
    let node = format!("QUORATE_NODE={}", scene.name(master));
    for variable in ["QUEUE=orders", "MODE=fast", "QUORATE_SERVICE=main", &node, "PATH=bin:"] {
        assert!(of_main.contains(&format!("\n{variable}")), "{variable} is missing");
    }
    assert_eq!(of_main.matches(&large).count(), 2);
    assert!(!of_main.contains("hidden"));

    let of_web = await_file(&scene, "of-web");
    assert!(of_web.contains("\n[/]\n[0022]\n"), "{of_web}");
    assert!(!of_web.contains("orders") && !of_web.contains("hidden"), "{of_web}");
}

/// R302
#[test]
fn a_command_line_is_neither_compared_nor_sent_and_the_commands_for_files_say_so() {
    let mut scene = ServiceCluster::new();
    let master = scene.start_with_program(&STAYS);
    let changed = (master + 1) % 3;
    scene.deploy(changed, &["stop=2m", "--", "STEP", "second-release", "stay"]);
    assert_eq!(scene.await_main(), master);

    for line in ["set main stop=1s", "add main run.command=/bin/true", "remove main", "pull main"] {
        let outcome = ask(&scene, changed, &format!("service {line}"));
        outcome
            .refused(1, &["nothing was changed", "the command line of quorate serve", "restart"]);
    }
    let pull = ask(&scene, changed, "service pull --yes");
    pull.refused(0, &["main has no file"]);
    assert!(!scene.node(changed).home.join("services").exists());

    scene.cluster.hand_to(scene.name(changed));
    let started = format!("{} second-release start", scene.name(changed));
    eventually("the changed node runs its own program", || {
        whole_lines(scene.file("steps")).ok()?.contains(&started).then_some(())
    });
    scene.await_main();
    let state = fs::read(scene.node(master).state().join("state")).unwrap();
    assert!(!String::from_utf8_lossy(&state).contains("second-release"));
}

#[test]
fn the_program_is_stopped_started_and_restarted_like_any_service() {
    let mut scene = ServiceCluster::new();
    let master = scene.start_with_program(&STAYS);
    let follower = (master + 1) % 3;
    let name = scene.name(master);

    for verb in ["stop", "start", "restart"] {
        ask(&scene, follower, &format!("service {verb} main")).printed();
    }
    let events = ["start", "term", "start", "term", "start"];
    let expected: String = events.iter().map(|event| format!("{name} m {event}\n")).collect();
    assert_eq!(whole_lines(scene.file("steps")).unwrap(), expected);
}

/// Hands mastership on until the new master has a supervisor although `main` is stopped. Returns that
/// node's runner and the supervisor. An election may be over before the runner hears of it.
fn elect_with_waiting_supervisor(scene: &ServiceCluster) -> (i32, i32) {
    let mut turns = (0..3).cycle();
    eventually("a new master has a waiting supervisor", || {
        let index = turns.next()?;
        let runner = child_of(scene.node(index).pid(), "service-runner").as_raw_pid();
        scene.cluster.hand_to(scene.name(index));
        Some((runner, *supervisors_below(runner).first()?))
    })
}

fn supervisors_below(runner: i32) -> Vec<i32> {
    let children = children_of(runner).unwrap().into_iter();
    children.filter(|pid| mentions(*pid, "cmdline", "run-keeper")).collect()
}

fn start_with_stopped_program() -> ServiceCluster {
    let mut scene = ServiceCluster::new();
    let master = scene.start_with_program(&STAYS);
    ask(&scene, master, "service stop main").printed();
    assert_eq!(scene.take_steps(master, 2), ["A m start", "A m term"]);
    scene
}

#[test]
fn the_program_runs_under_the_supervisor_that_was_started_during_the_election() {
    let scene = start_with_stopped_program();

    // On a busy machine, the supervisor may stop waiting before the program is started.
    eventually("the waiting supervisor runs the program", || {
        let (runner, waiting) = elect_with_waiting_supervisor(&scene);
        ask(&scene, 0, "service start main").printed();
        let is_used = supervisors_below(runner) == [waiting];
        ask(&scene, 0, "service stop main").printed();
        is_used.then_some(())
    });
}

#[test]
fn a_supervisor_that_was_started_during_the_election_ends_if_it_gets_no_program() {
    let scene = start_with_stopped_program();

    let (runner, waiting) = elect_with_waiting_supervisor(&scene);
    // The supervisor may have ended already.
    kill_process(Pid::from_raw(waiting).unwrap(), Signal::STOP).ok();
    eventually("the runner reaps the supervisor", || {
        children_of(runner).unwrap().is_empty().then_some(())
    });
    assert_eq!(whole_lines(scene.file("steps")).unwrap(), "");
}

#[test]
fn the_death_of_a_supervisor_that_waits_for_its_program_is_no_failure_of_the_service() {
    let scene = start_with_stopped_program();

    let (runner, waiting) = elect_with_waiting_supervisor(&scene);
    // The supervisor may have ended already.
    kill_process(Pid::from_raw(waiting).unwrap(), Signal::KILL).ok();
    eventually("the supervisor is dead", || {
        Process::read(waiting).unwrap().is_none_or(|it| it.is_dead()).then_some(())
    });
    ask(&scene, 0, "service start main").printed();

    let log = scene.node(scene.await_main()).log();
    assert!(!log.contains("has failed"), "{log}");
    eventually("the runner reaps the dead supervisor", || {
        (!children_of(runner).unwrap().contains(&waiting)).then_some(())
    });
}

#[test]
fn a_mistake_in_the_command_line_is_refused_before_a_cluster_is_founded() {
    let mut cluster = listed(1);
    let node = &mut cluster.nodes[0];
    let unexecutable = node.home.join("notes");
    fs::write(&unexecutable, "").unwrap();
    let mut refused = |arguments: &[&str], code, words: &[&str]| {
        node.arguments = arguments.iter().map(|it| (*it).to_owned()).collect();
        node.fail_to_start().refused(code, words);
        assert!(!node.state().exists());
    };

    refused(&["--", "no-such-program"], 66, &["no program `no-such-program` in PATH"]);
    refused(&["--", "sleep 600"], 66, &["a word of its own"]);
    refused(&["--", "/no/such/worker"], 66, &["/no does not exist"]);
    refused(&["--", unexecutable.to_str().unwrap()], 77, &["notes is not executable"]);
    refused(&["stop=soon", "--", "true"], 2, &["`stop`", "not a duration"]);
    refused(&["stop=1m", "--"], 2, &["nothing follows `--`"]);
    refused(&["--"], 2, &["nothing follows `--`", "leave out the `--`"]);
    refused(&["address=", "--", "true"], 2, &["a value is missing in `address=`"]);
    refused(&["--", "env", "docker", "run", "shop"], 78, &["`docker run` hands", "serve --"]);
    refused(&["./worker"], 2, &["a program comes after `--`"]);

    node.arguments = vec!["--".to_owned(), "true".to_owned()];
    fs::create_dir(node.home.join("services")).unwrap();
    fs::write(node.home.join("services/main.yml"), "run: {command: [/bin/true]}").unwrap();
    node.fail_to_start().refused(78, &["services/main.yml", "delete or rename"]);

    node.prefix.push("QUORATE_SERVICE_RUNNER=init".to_owned());
    node.fail_to_start().refused(78, &["init system", "quorate service add"]);
    assert!(!node.state().exists());
}

/// R302
#[test]
fn an_empty_argument_is_refused_on_a_voter_but_not_on_a_witness() {
    let mut scene = ServiceCluster::new();
    let master = scene.start_with_program(&STAYS);
    let follower = (master + 1) % 3;
    let name = scene.name(follower).to_owned();
    let lines: [(&[&str], &str); 2] = [
        (&["address=", "--", "STEP", "m", "stay"], "a value is missing in `address=`"),
        (&["--"], "nothing follows `--`"),
    ];

    scene.cluster.stop(&name);
    for (line, message) in lines {
        scene.set_arguments(follower, line);
        scene.node(follower).fail_to_start().refused(2, &[message, "set the variable"]);
    }

    scene.set_arguments(follower, &STAYS);
    scene.cluster.node(&name).start();
    scene.cluster.await_settled();
    let master = scene.await_main();
    ask(&scene, master, &format!("node set {name} role=witness")).printed();
    eventually("the node knows that it is a witness", || {
        (!scene.status(follower)?.may_lead()).then_some(())
    });
    for (line, _) in lines {
        scene.deploy(follower, line);
        scene.cluster.await_settled();
    }
}

#[test]
fn a_restart_runs_the_new_release_although_the_daemon_was_started_inside_the_link() {
    for line in [&["--", "./app"][..], &["--", "sh", "app"]] {
        let mut cluster = Cluster::unfounded(1);
        let place = cluster.place().to_owned();
        for release in ["v1", "v2"] {
            let app = place.join(release).join("app");
            fs::create_dir(place.join(release)).unwrap();
            fs::write(&app, format!("#!/bin/sh\necho {release} >> ../ran\nexec sleep 600\n"))
                .unwrap();
            make_executable(&app);
        }
        let current = place.join("current");
        symlink("v1", &current).unwrap();

        let node = &mut cluster.nodes[0];
        let enter = format!("cd {current:?} && exec \"$@\"");
        node.prefix = ["sh", "-c", &enter, "sh"].map(str::to_owned).to_vec();
        node.arguments =
            ["--cluster", "shop"].iter().chain(line).map(|it| it.to_string()).collect();
        node.start();
        let await_runs = |expected: &str| {
            eventually(expected, || {
                (whole_lines(place.join("ran")).ok()? == expected).then_some(())
            });
        };
        await_runs("v1\n");

        fs::remove_file(&current).unwrap();
        symlink("v2", &current).unwrap();
        node.ask(&["service", "restart", "main"]).printed();
        await_runs("v1\nv2\n");
    }
}

#[test]
fn a_file_or_a_runner_that_appears_beside_the_program_is_refused_and_the_program_keeps_running() {
    let mut scene = ServiceCluster::new();
    let master = scene.start_with_program(&STAYS);

    scene.define(master, "main", "run: {command: [STEP, file, stay]}");
    scene.node(master).signal(Signal::HUP);
    let main = scene.until_service("main", master, "the file is reported", |main| {
        main.on(scene.name(master)).is_some_and(|own| own.mistake.is_some())
    });
    assert_eq!(main.state, ServiceState::Running);
    ask(&scene, master, "service remove main").refused(0, &["the service stays"]);
    assert_eq!(scene.await_main(), master);

    let node = scene.node(master);
    let mut line = node.line(&["service-runner"]);
    let state = line.iter().position(|word| word == "--state-dir").unwrap() + 1;
    line[state] = scene.file("of-init").into();
    let log = File::create(scene.file("runner.log")).unwrap();
    let _runner = Running::start(&[], line, log);
    eventually("the second runner is told why it is refused", || {
        whole_lines(scene.file("runner.log")).ok()?.contains("quorate service add").then_some(())
    });

    let expected = format!("{} m start\n", scene.name(master));
    assert_eq!(whole_lines(scene.file("steps")).unwrap(), expected);
}

/// R168
#[test]
fn ctrl_c_on_all_nodes_lets_the_program_finish_and_leaves_no_process() {
    let mut scene = ServiceCluster::new();
    let script = "trap ': > STEP.asked; until [ -e STEP.go ]; do sleep 0.1; done; : > STEP.done; \
                  exit' TERM; : > STEP.ready; while :; do sleep 0.1; done";
    let master = scene.start_with_program(&["run.signal_to=first", "--", "sh", "-c", script]);
    await_file(&scene, "step.ready");
    let runners = [0, 1, 2].map(|index| child_of(scene.node(index).pid(), "service-runner"));

    (0..3).for_each(|index| scene.node(index).signal(Signal::INT));
    await_file(&scene, "step.asked");
    // The program works for longer than a lease, which a master without voters would lose.
    scene.cluster.let_run_for(scene.name(master), DEAD_AFTER_MS);
    scene.order("step.go");

    for (node, runner) in scene.cluster.nodes.iter_mut().zip(runners) {
        assert_eq!(node.await_exit(), 0, "{}", node.log());
        assert!(!Path::new(&format!("/proc/{}", runner.as_raw_pid())).exists());
    }
    assert!(scene.file("step.done").exists());
}

/// R168
#[test]
fn a_follower_that_stops_alone_does_not_interrupt_the_program() {
    let mut scene = ServiceCluster::new();
    let master = scene.start_with_program(&STAYS);
    let (name, term) = scene.cluster.await_settled();

    assert_eq!(scene.cluster.nodes[(master + 1) % 3].end(Signal::INT), 0);
    scene.cluster.assert_stays_master(&name, term);
    assert_eq!(whole_lines(scene.file("steps")).unwrap(), format!("{name} m start\n"));
}

/// R302
#[test]
fn the_service_ends_when_no_voter_has_it_although_a_witness_keeps_the_command_line() {
    let mut scene = ServiceCluster::new();
    let master = scene.start_with_program(&STAYS);
    let other = (master + 1) % 3;
    let witness = (master + 2) % 3;
    ask(&scene, master, &format!("node set {} role=witness", scene.name(witness))).printed();

    scene.deploy(other, &[]);
    let main = scene.until_service("main", master, "a voter lacks the program", |main| {
        main.on(scene.name(other)).is_some_and(|it| it.problem == Some(ServiceProblem::Missing))
    });
    assert_eq!(main.node.as_deref(), Some(scene.name(master)));
    let status = ask(&scene, master, "status").stdout;
    assert!(status.contains("with `-- CMD`") && !status.contains("pull"), "{status}");
    assert!(status.contains("disable it"), "{status}");

    scene.deploy(master, &[]);
    for index in 0..3 {
        eventually("the service is gone, and all is well", || {
            let status = scene.status(index)?;
            let is_well = status.summary?.level.as_str() == "good";
            (is_well && status.services.is_empty()).then_some(())
        });
    }
    assert!(!whole_lines(scene.file("steps")).unwrap().contains(scene.name(witness)));

    scene.deploy(other, &STAYS);
    scene.deploy(master, &STAYS);
    scene.until_service("main", witness, "the service has returned", is_ready);
}

/// R302
#[test]
fn a_master_without_the_program_hands_over_to_the_first_voter_that_has_it() {
    let mut scene = ServiceCluster::new();
    let master = scene.start("run: {command: [STEP, w, stay]}");
    let follower = (master + 1) % 3;

    scene.deploy(follower, &STAYS);
    for name in ["main", "web"] {
        scene.until_service(name, follower, "the service runs on the new master", |service| {
            let is_there = service.node.as_deref() == Some(scene.name(follower));
            is_there && service.state == ServiceState::Running
        });
    }
}

/// R302
#[test]
fn a_failure_outlasts_a_restart_of_the_runner_but_not_of_the_daemon() {
    let mut scene = ServiceCluster::new();
    let master = scene.start_with_program(&STAYS);
    let broken = (master + 1) % 3;
    let name = scene.name(broken).to_owned();
    let await_failure = |scene: &ServiceCluster| {
        scene.until_service("main", broken, "the failure counts against the node", |main| {
            let has_failed = main.on(&name).is_some_and(|it| it.last_failure.is_some());
            has_failed && main.state == ServiceState::Running && main.node.as_ref() != Some(&name)
        });
    };

    scene.order(&format!("fail-{name}-m-start"));
    scene.cluster.hand_to(&name);
    await_failure(&scene);
    let test = ask(&scene, broken, "service test main");
    assert!(test.code == 1 && test.stdout.contains("restart the daemon"), "{}", test.stdout);

    let daemon = scene.node(broken).pid();
    let runner = child_of(daemon, "service-runner");
    kill_process(runner, Signal::TERM).unwrap();
    eventually("there is a new runner", || {
        (child_of(daemon, "service-runner") != runner).then_some(())
    });
    await_failure(&scene);

    scene.deploy(broken, &STAYS);
    scene.await_main();
}
