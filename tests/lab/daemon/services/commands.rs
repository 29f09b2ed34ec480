//! Tests of the commands `quorate service` and `quorate services`, and of how nodes compare their
//! service definitions.
//!
//! `take_steps(index, …)` returns the log of the service steps that have run, in which `A` is the
//! node `index` and `B` is any other node. The exit codes are listed in contrib/doc/commands.md.
//! For example, 107 means that a command is refused without `--force`.

use std::os::unix::fs::PermissionsExt;

use quorate_wire::services::ServiceState;

use super::{ServiceCluster, problems};
use crate::support::command::{QUORATE, run};
use crate::support::polling::eventually;
use crate::support::shop::Shop;

#[test]
fn a_node_that_lacks_a_service_of_the_master_is_unfit_until_it_is_added_or_removed() {
    let mut scene = ServiceCluster::new();
    scene.cluster.start();
    let (name, term) = scene.cluster.await_settled();
    let master = (0..3).find(|index| scene.name(*index) == name).unwrap();
    let ready = (master + 1) % 3;
    let lacking = (master + 2) % 3;

    let step = format!("run.command={} c stay", scene.file("step").display());
    for index in [master, ready] {
        scene.node(index).ask(&["service", "add", "web", &step]).printed();
    }
    scene.await_running_on(master);

    let objections = |index| scene.status(index).unwrap().objections;
    eventually("the node without the service is unfit", || {
        (objections(lacking) == ["services: it lacks web"]).then_some(())
    });
    eventually("the follower with the service is listed as ready", || {
        let table = scene.node(master).ask(&["services"]).printed();
        // Split the table's first data row into cells. Cells 0 to 2 are the service's name, state
        // and node. Cell 4 is the follower that is ready to take over.
        let cells: Vec<_> = table.lines().nth(1)?.split_whitespace().collect();
        (cells[..3] == ["web", "running", &name] && cells[4] == scene.name(ready)).then_some(())
    });

    scene.node(lacking).ask(&["services", "--json"]).printed();
    for (index, has_file) in [(master, true), (lacking, false)] {
        let shown = scene.node(index).ask(&["service", "show", "web"]).printed();
        assert!(shown.contains("web") && shown.contains("stay") == has_file, "{shown}");
    }

    scene.node(master).ask(&["node", "set", scene.name(ready), "role=witness"]).printed();
    scene.until(master, "the witness is neither ready nor counted as a problem", |service| {
        service.nodes.iter().filter(|node| node.obstacle.is_none()).count() == 1
            && problems(service).len() == 1
    });

    scene.node(master).ask(&["service", "remove", "web"]).printed();
    eventually("the node without the service is fit again", || {
        objections(lacking).is_empty().then_some(())
    });
    assert_eq!(scene.take_steps(master, 2), ["A c start", "A c term"]);
    assert_eq!(scene.cluster.await_settled(), (name, term));
}

#[test]
fn a_user_without_write_access_gets_a_permission_error_instead_of_a_hint_to_force() {
    let home = tempfile::tempdir().unwrap();
    let config = home.path().join("node.yaml");
    let socket = home.path().join("socket");
    std::fs::write(&config, "id: alpha\n").unwrap();
    let set_mode = |mode| std::fs::set_permissions(&home, PermissionsExt::from_mode(mode)).unwrap();

    // Root bypasses file permissions. If the test runs as root, drop `CAP_DAC_OVERRIDE` so that the
    // permissions apply.
    let unprivileged = ["setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"];
    let unprivileged = unprivileged.map(str::to_owned);
    let prefix = if rustix::process::geteuid().is_root() { &unprivileged[..] } else { &[] };

    let config = config.to_str().unwrap();
    let socket = socket.to_str().unwrap();
    let add = ["service", "add", "web", "run.command=/nowhere/program"];
    let line = [&[QUORATE, "--config", config, "--socket", socket][..], &add].concat();
    run(prefix, &line).refused(107, &["--force"]);

    set_mode(0o555);
    let refused = run(prefix, &line);
    set_mode(0o755);
    refused.refused(77, &["cannot write", "run it as root"]);
}

#[test]
fn importing_keepalived_conf_creates_a_local_service_and_election_settings() {
    let mut scene = ServiceCluster::new();
    scene.cluster.start();
    scene.cluster.await_settled();
    let node = scene.node(0);
    let conf = node.home.join("keepalived.conf");
    let file = node.home.join("services/shop.yaml");

    // Imports a keepalived.conf whose track script is `command`.
    let import = |command: &str, flag: &str| {
        let text = format!(
            "vrrp_script up {{\nscript \"{command}\"\n}}\nvrrp_instance shop {{\nnopreempt\n\
             priority 150\ntrack_script {{ up }}\n}}\n"
        );
        std::fs::write(&conf, text).unwrap();
        node.ask(&["import", conf.to_str().unwrap(), "--apply", flag])
    };

    // Neither a missing script nor a dry run creates the service file.
    assert_eq!((import("/nowhere/probe", "--force").code, file.exists()), (1, false));
    assert_eq!((import("/bin/true", "--dry-run").code, file.exists()), (0, false));

    // The imported file implies the election policy `priority`, but the cluster already has another
    // one. The import must keep the cluster's policy and exit with code 1. It must still apply the
    // node's priority of 150.
    import("/bin/true", "--force").refused(1, &["`policy` of `election`, which would be priority"]);
    let shown = || node.ask(&["show"]).printed();
    eventually("the priority is committed", || shown().contains("priority: 150").then_some(()));

    // Remove the conflicting election policy, so that the next import can set its own.
    std::fs::write(&conf, shown().replace("policy: lowest-id, ", "")).unwrap();
    node.ask(&["apply", conf.to_str().unwrap()]).printed();
    eventually("there is no policy", || {
        (!shown().contains("{policy: lowest-id, failback: never")).then_some(())
    });
    import("/bin/true", "--force").printed();
    eventually("the policy is committed", || shown().contains("policy: priority").then_some(()));

    // Repeating the import changes nothing, and a different import does not overwrite the service.
    import("/bin/true", "--force").refused(0, &["nothing to do"]);
    import("/bin/false", "--force").refused(1, &["differ", "services/shop.yaml"]);

    // Both the service runner and the daemon accept the suffix `.yml` as well as `.yaml`.
    std::fs::rename(&file, file.with_file_name("store.yml")).unwrap();
    node.ask(&["service", "remove", "shop"]).printed();
    eventually("the service runner has read store.yml", || {
        let services = scene.status(0)?.services;
        let own = services.iter().find(|it| it.name == "store")?;
        own.nodes.iter().any(|it| it.node == node.name && it.digest.is_some()).then_some(())
    });
}

#[test]
fn an_import_that_differs_from_the_service_of_the_master_is_refused() {
    let mut scene = ServiceCluster::new();
    scene.cluster.start();
    let (name, _) = scene.cluster.await_settled();
    let master = (0..3).find(|index| scene.name(*index) == name).unwrap();

    // Imports a keepalived VRRP instance on node `index`. `peer` is an IP address that is passed to
    // the instance's notify script. In real setups, such an argument often differs between the
    // machines.
    let import = |index: usize, instance: &str, peer: &str| {
        let node = scene.node(index);
        let script = format!("notify_backup \"/bin/true {peer}\"");
        let conf = node.home.join("keepalived.conf");
        std::fs::write(&conf, format!("vrrp_instance {instance} {{\n{script}\n}}\n")).unwrap();
        node.ask(&["import", conf.to_str().unwrap(), "--apply", "--force"])
    };

    let other = (master + 1) % 3;
    import(master, "web", "192.0.2.2");
    scene.until(other, "the service is known", |it| it.state == ServiceState::Running);

    // The master already has the service `web`. An import on another node must be refused in two
    // cases: it defines `web` differently, or it has the same definition under another name
    // (`web2`).
    import(other, "web", "192.0.2.1").refused(1, &["differs", &name, "QUORATE_MASTER_ADDRESS"]);
    import(other, "web2", "192.0.2.2").refused(1, &["under the name web"]);
    assert!(!scene.node(other).home.join("services/web.yaml").exists());

    import(other, "web", "192.0.2.2");
    assert!(scene.node(other).home.join("services/web.yaml").exists());
}

#[test]
fn a_service_is_stopped_started_and_restarted_from_any_node() {
    let mut scene = ServiceCluster::new();
    let master = scene.start("run: {start: [STEP, a], stop: [STEP, a]}");
    let other = scene.node((master + 1) % 3);

    assert!(other.ask(&["service", "stop", "web"]).printed().ends_with("web is stopped\n"));
    assert_eq!(scene.take_steps(master, 2), ["A a start", "A a stop planned"]);
    other.ask(&["service", "restart", "web"]).refused(1, &["quorate service start web"]);
    other.ask(&["service", "start", "we"]).refused(1, &["no node has a service we"]);

    scene.cluster.hand_to(&other.name);
    scene.until(master, "it stays stopped", |it| it.state == ServiceState::Stopped);

    let old_master = scene.node(master);
    assert!(
        old_master
            .ask(&["service", "start", "web"])
            .printed()
            .ends_with(&format!("running on {}\n", other.name))
    );
    old_master.ask(&["service", "restart", "web"]).printed();
    assert_eq!(scene.take_steps(master, 3), ["B a start", "B a stop planned", "B a start"]);
    old_master.ask(&["service", "stop", "wen"]).refused(1, &["no node has a service wen", "web"]);
}

#[test]
fn a_service_that_could_not_run_is_not_written_without_force() {
    let scene = ServiceCluster::new();
    let node = scene.node(0);
    let file = node.home.join("services/web.yaml");
    node.ask(&["service", "add", "web", "adress=192.0.2.10"])
        .refused(65, &["did you mean `address`"]);
    node.ask(&["service", "add", "we.b", "address=192.0.2.10"])
        .refused(2, &["the name of a service"]);
    node.ask(&["service", "set", "web", "stop=5s"]).refused(66, &["this node has no service web"]);

    let missing = ["service", "add", "web", "run.command=/nowhere/worker"];
    assert_eq!((node.ask(&missing).code, file.exists()), (107, false));
    assert_eq!((node.ask(&[&missing[..], &["--force"]].concat()).code, file.exists()), (0, true));

    // Rename the service file to end in `.yml`. `service set` must still find it, even with the
    // name capitalized as `Web`, and must not create a second file with the old name.
    std::fs::rename(&file, file.with_extension("yml")).unwrap();
    node.ask(&["service", "set", "Web", "stop=5s", "--force"]).printed();
    assert!(!file.exists());

    let outcome = node.ask(&["service", "test", "web"]);
    assert!(
        outcome.code == 1 && outcome.stdout.contains("/nowhere does not exist"),
        "{}",
        outcome.stdout
    );
}

#[test]
fn a_unit_belongs_to_one_service() {
    let scene = ServiceCluster::new();
    scene.define(0, "web", "run: {unit: nginx.service}");
    let outcome = scene.node(0).ask(&["service", "add", "shop", "run.unit=nginx"]);
    assert_eq!(outcome.code, 107);
    assert!(outcome.stdout.contains("nginx belongs to the service web"), "{}", outcome.stdout);
}

#[test]
fn a_step_down_is_refused_with_a_reason_if_the_other_nodes_are_unfit() {
    let mut scene = ServiceCluster::new();
    let master = scene.start("health: {command: [STEP, h], every: 100ms}");
    for other in [(master + 1) % 3, (master + 2) % 3] {
        scene.order(&format!("fail-{}-h-health", scene.name(other)));
    }

    scene.until(master, "both followers are unfit", |it| problems(it).len() == 2);
    let why = "no other node can take over; the best candidate is not eligible";
    scene.node(master).ask(&["step-down"]).refused(1, &[why]);
}

#[test]
fn service_test_runs_the_steps_only_while_the_service_is_stopped() {
    let mut scene = ServiceCluster::new();
    let master =
        scene.start("run: {start: [STEP, a], stop: [STEP, a]}\ncheck: {command: [STEP, web]}");
    let other = scene.node((master + 1) % 3);
    let trial = ["service", "test", "web", "--steps"];

    assert_eq!(other.ask(&trial).code, 107);
    other.ask(&["service", "stop", "web"]).printed();
    scene.take_steps(master, 2);

    assert!(other.ask(&trial).printed().contains("all steps stop\n"));
    assert_eq!(scene.take_steps(master, 2), ["B a start", "B a stop planned"]);
}

#[test]
fn a_service_whose_check_fails_is_an_incident_until_it_works_again() {
    let mut scene = ServiceCluster::new();
    let master = scene
        .start("run: {start: [STEP, a]}\ncheck: {command: [STEP, c], every: 1s}\non_fail: alert");
    let shop = Shop::with_webhook(scene.node(master), |_| String::new());

    let order = format!("fail-{}-c-check", scene.name(master));
    scene.order(&order);
    let alerts = shop.await_alerts(&["down"]);
    let (_, alert) = &alerts[0];
    assert_eq!(alert["check"], "service web");

    std::fs::remove_file(scene.file(&order)).unwrap();
    shop.await_alerts(&["down", "up"]);
}

#[test]
fn a_slow_planned_stop_is_no_incident() {
    let mut scene = ServiceCluster::new();
    let old = scene.start("run: {start: [STEP, a], stop: [STEP, a]}");
    let _shop = Shop::with_webhook(scene.node(old), |_| String::new());
    let next = (old + 1) % 3;

    // Make the planned stop hang until the file `slow-a-planned` is removed.
    scene.order("slow-a-planned");
    let log = std::fs::File::create(scene.file("transfer.log")).unwrap();
    let mut transfer = scene.node(old).start_words(&["transfer", scene.name(next)], log);
    scene.until(next, "web is stopping", |it| it.state == ServiceState::Stopping);

    let began = scene.status(next).unwrap().uptime_ms;
    let is_long = || scene.status(next).filter(|it| it.uptime_ms > began + 11_000);
    eventually("the stop has lasted long enough for an incident", is_long);

    std::fs::remove_file(scene.file("slow-a-planned")).unwrap();
    assert_eq!(transfer.wait(), 0);
    scene.await_running_on(next);
    let incidents = scene.node(next).ask(&["incidents", "--json"]).printed();
    assert!(!incidents.contains("service web"), "{incidents}");
}
