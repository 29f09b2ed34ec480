//! `quorate service` and `quorate services`, and the comparison of services between nodes.

use std::os::unix::fs::PermissionsExt;

use quorate_config::wire::services::ServiceState;

use super::{ServiceCluster, problems};
use crate::support::command::{QUORATE, run};
use crate::support::polling::eventually;
use crate::support::shop::Shop;

#[test]
fn a_node_that_lacks_a_service_of_the_master_is_unfit_until_it_is_added_or_removed() {
    let mut scene = ServiceCluster::new();
    scene.cluster.start();
    let (name, term) = scene.cluster.settles();
    let master = (0..3).find(|index| scene.name(*index) == name).unwrap();
    let (ready, lacking) = ((master + 1) % 3, (master + 2) % 3);
    let step = format!("run.command={} c stay", scene.file("step").display());
    for index in [master, ready] {
        scene.node(index).ask(&["service", "add", "web", &step]).printed();
    }
    scene.await_running_on(master);
    let objections = |index| scene.status(index).unwrap().objections;
    eventually("the third node is unfit", || {
        (objections(lacking) == ["services: it lacks web"]).then_some(())
    });
    eventually("the second is ready", || {
        let table = scene.node(master).ask(&["services"]).printed();
        let cells: Vec<_> = table.lines().nth(1)?.split_whitespace().collect();
        (cells[..3] == ["web", "running", &name] && cells[4] == scene.name(ready)).then_some(())
    });
    scene.node(lacking).ask(&["services", "--json"]).printed();
    for (index, has_file) in [(master, true), (lacking, false)] {
        let shown = scene.node(index).ask(&["service", "show", "web"]).printed();
        assert!(shown.contains("web") && shown.contains("stay") == has_file, "{shown}");
    }
    scene.node(master).ask(&["node", "set", scene.name(ready), "role=witness"]).printed();
    scene.until(master, "a witness is not ready, and no problem", |it| {
        it.nodes.iter().filter(|it| it.obstacle.is_none()).count() == 1 && problems(it).len() == 1
    });
    scene.node(master).ask(&["service", "remove", "web"]).printed();
    eventually("it is fit again", || objections(lacking).is_empty().then_some(()));
    assert_eq!(scene.take_steps(master, 2), ["A c start", "A c term"]);
    assert_eq!(scene.cluster.settles(), (name, term));
}

#[test]
fn a_user_who_may_not_write_services_is_told_so_and_not_to_force_it() {
    let home = tempfile::tempdir().unwrap();
    let [config, socket] = ["node.yaml", "socket"].map(|name| home.path().join(name));
    std::fs::write(&config, "id: alpha\n").unwrap();
    let set_mode = |mode| std::fs::set_permissions(&home, PermissionsExt::from_mode(mode)).unwrap();
    let weak = ["setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"];
    let weak = weak.map(str::to_owned);
    let prefix = if rustix::process::geteuid().is_root() { &weak[..] } else { &[] };
    let [config, socket] = [&config, &socket].map(|path| path.to_str().unwrap());
    let add = ["service", "add", "web", "run.command=/nowhere/program"];
    let line = [&[QUORATE, "--config", config, "--socket", socket][..], &add].concat();
    run(prefix, &line).refused(107, &["--force"]);
    set_mode(0o555);
    let refused = run(prefix, &line);
    set_mode(0o755);
    refused.refused(77, &["cannot write", "run it as root"]);
}

#[test]
fn a_keepalived_conf_becomes_a_service_of_this_node_and_election_settings() {
    let mut scene = ServiceCluster::new();
    scene.cluster.start();
    scene.cluster.settles();
    let node = scene.node(0);
    let (conf, file) = (node.home.join("keepalived.conf"), node.home.join("services/shop.yaml"));
    let import = |command: &str, flag: &str| {
        let text = format!(
            "vrrp_script up {{\nscript \"{command}\"\n}}\nvrrp_instance shop {{\nnopreempt\n\
             priority 150\ntrack_script {{ up }}\n}}\n"
        );
        std::fs::write(&conf, text).unwrap();
        node.ask(&["import", conf.to_str().unwrap(), "--apply", flag])
    };
    assert_eq!((import("/nowhere/probe", "--force").code, file.exists()), (1, false));
    assert_eq!((import("/bin/true", "--dry-run").code, file.exists()), (0, false));
    import("/bin/true", "--force").refused(1, &["`policy` of `election`, which would be priority"]);
    let shown = || node.ask(&["show"]).printed();
    eventually("the priority is committed", || shown().contains("priority: 150").then_some(()));
    std::fs::write(&conf, shown().replace("policy: lowest-id, ", "")).unwrap();
    node.ask(&["apply", conf.to_str().unwrap()]).printed();
    eventually("there is no policy", || {
        (!shown().contains("{policy: lowest-id, failback: never")).then_some(())
    });
    import("/bin/true", "--force").printed();
    eventually("the policy is committed", || shown().contains("policy: priority").then_some(()));
    import("/bin/true", "--force").refused(0, &["nothing to do"]);
    import("/bin/false", "--force").refused(1, &["differ", "services/shop.yaml"]);
    // The runner and the daemon take either suffix.
    std::fs::rename(&file, file.with_file_name("store.yml")).unwrap();
    node.ask(&["service", "remove", "shop"]).printed();
    eventually("the runner has read it", || {
        let services = scene.status(0)?.services;
        let own = services.iter().find(|it| it.name == "store")?;
        own.nodes.iter().any(|it| it.node == node.name && it.digest.is_some()).then_some(())
    });
}

#[test]
fn an_import_that_differs_from_the_service_of_the_master_is_refused() {
    let mut scene = ServiceCluster::new();
    scene.cluster.start();
    let (name, _) = scene.cluster.settles();
    let master = (0..3).find(|index| scene.name(*index) == name).unwrap();
    let import = |index: usize, instance: &str, peer: &str| {
        let (node, script) = (scene.node(index), format!("notify_backup \"/bin/true {peer}\""));
        let conf = node.home.join("keepalived.conf");
        std::fs::write(&conf, format!("vrrp_instance {instance} {{\n{script}\n}}\n")).unwrap();
        node.ask(&["import", conf.to_str().unwrap(), "--apply", "--force"])
    };
    let other = (master + 1) % 3;
    import(master, "web", "192.0.2.2");
    scene.until(other, "the service is known", |it| it.state == ServiceState::Running);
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
    let asking = scene.node(master);
    assert!(
        asking
            .ask(&["service", "start", "web"])
            .printed()
            .ends_with(&format!("running on {}\n", other.name))
    );
    asking.ask(&["service", "restart", "web"]).printed();
    assert_eq!(scene.take_steps(master, 3), ["B a start", "B a stop planned", "B a start"]);
    asking.ask(&["service", "stop", "wen"]).refused(1, &["no node has a service wen", "web"]);
}

#[test]
fn a_service_that_could_not_run_is_not_written_without_force() {
    let scene = ServiceCluster::new();
    let (node, file) = (scene.node(0), scene.node(0).home.join("services/web.yaml"));
    node.ask(&["service", "add", "web", "adress=192.0.2.10"])
        .refused(65, &["did you mean `address`"]);
    node.ask(&["service", "add", "we.b", "address=192.0.2.10"])
        .refused(2, &["the name of a service"]);
    node.ask(&["service", "set", "web", "stop=5s"]).refused(66, &["this node has no service web"]);
    let missing = ["service", "add", "web", "run.command=/nowhere/worker"];
    assert_eq!((node.ask(&missing).code, file.exists()), (107, false));
    assert_eq!((node.ask(&[&missing[..], &["--force"]].concat()).code, file.exists()), (0, true));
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
fn a_step_down_says_that_the_other_nodes_are_unfit() {
    let mut scene = ServiceCluster::new();
    let master = scene.start("health: {command: [STEP, h], every: 100ms}");
    for other in [(master + 1) % 3, (master + 2) % 3] {
        scene.order(&format!("fail-{}-h-health", scene.name(other)));
    }
    scene.until(master, "both are unfit", |it| problems(it).len() == 2);
    let why = "no other node can take over; the best candidate is not eligible";
    scene.node(master).ask(&["step-down"]).refused(1, &[why]);
}

#[test]
fn a_trial_runs_the_steps_unless_the_cluster_does() {
    let mut scene = ServiceCluster::new();
    let master =
        scene.start("run: {start: [STEP, a], stop: [STEP, a]}\ncheck: {command: [STEP, web]}");
    let (other, trial) = (scene.node((master + 1) % 3), ["service", "test", "web", "--steps"]);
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
    let shop = Shop::told_by(scene.node(master), |_| String::new());
    let order = format!("fail-{}-c-check", scene.name(master));
    scene.order(&order);
    assert_eq!(shop.is_told(&["down"])[0].1["check"], "service web");
    std::fs::remove_file(scene.file(&order)).unwrap();
    shop.is_told(&["down", "up"]);
}

#[test]
fn a_slow_planned_stop_is_no_incident() {
    let mut scene = ServiceCluster::new();
    let old = scene.start("run: {start: [STEP, a], stop: [STEP, a]}");
    let _shop = Shop::told_by(scene.node(old), |_| String::new());
    let next = (old + 1) % 3;
    scene.order("slow-a-planned");
    let log = std::fs::File::create(scene.file("transfer.log")).unwrap();
    let mut transfer = scene.node(old).start_words(&["transfer", scene.name(next)], log);
    scene.until(next, "it is stopping", |it| it.state == ServiceState::Stopping);
    let began = scene.status(next).unwrap().uptime_ms;
    let is_long = || scene.status(next).filter(|it| it.uptime_ms > began + 11_000);
    eventually("an absence would be an incident by now", is_long);
    std::fs::remove_file(scene.file("slow-a-planned")).unwrap();
    assert_eq!(transfer.wait(), 0);
    scene.await_running_on(next);
    let incidents = scene.node(next).ask(&["incidents", "--json"]).printed();
    assert!(!incidents.contains("service web"), "{incidents}");
}
