//! Tests quorate with the shipped service files under OpenRC, runit and systemd. Each init system
//! starts, stops and restarts its own daemon, and the hook `service` runs a service on the master.

use std::fs;
use std::path::Path;

use super::eventually;
use super::inits::{INITS, Machine, WILLING};
use crate::lab::support::checkers::check;
use crate::lab::support::network::Network;
use crate::lab::support::weights;
use crate::support::cluster::acting;
use crate::support::cluster_timing::TIMING;
use crate::support::command::QUORATE;
use crate::support::growing_file::whole_lines;
use crate::support::load::await_room;
use crate::support::master_poller::Watch;

const NAMES: [&str; 3] = ["alpha", "bravo", "charlie"];

/// The lines that are appended to each node.yaml: a log of masterships, and hooks that run the
/// service `shop` on the master.
const HOOKS: &str = "acting_log: /var/lib/quorate/acting.log\nhooks:
  master: [/etc/quorate/hooks/service, shop]
  backup: [/etc/quorate/hooks/service, shop, within, \"2000\"]
  no_quorum: [/etc/quorate/hooks/service, shop, within, \"2000\"]\n";

/// A cluster of three nodes, one under each init system. Every machine defines the service `shop`.
struct InitCluster {
    /// The machine of each node, in the order of `NAMES` and `INITS`.
    machines: Vec<Machine>,
    /// Polls the status of the nodes, and records whether two of them were master at once.
    watch: Watch,
    _network: Network,
}

impl InitCluster {
    /// Boots the machines and starts their daemons. Returns `None` if the test must be skipped.
    fn new() -> Option<Self> {
        await_room(weights::THREE_INITS);
        let network = Network::of(NAMES.len())?;
        let inits = INITS.into_iter().zip(network.prefixes());
        let machines: Vec<_> =
            inits.map_while(|(init, prefix)| Machine::of(init, &prefix)).collect();
        if machines.len() < INITS.len() {
            return None;
        }

        create_cluster(&machines, &network.addresses());
        for (machine, init) in machines.iter().zip(INITS) {
            machine.define("shop", WILLING);
            install_and_start(machine, init);
        }

        let sockets = machines.iter().map(|machine| machine.file("run/quorate/quorate.sock"));
        let watch = Watch::over(NAMES.map(str::to_owned).into_iter().zip(sockets));
        Some(Self { machines, watch, _network: network })
    }

    /// Returns the index of the machine that runs the service. Panics if two machines run it at
    /// once.
    ///
    /// The machines are inspected one after the other, so a service that has just moved can be seen
    /// on two of them. In that case the first machine is inspected again, and the function panics
    /// only if the service still runs there.
    fn holder(&self) -> Option<usize> {
        let runs_service = |index: &usize| self.machines[*index].count("shop") > 0;
        let mut holders = (0..NAMES.len()).filter(runs_service);

        let first = holders.next()?;
        let Some(second) = holders.next() else { return Some(first) };
        assert!(
            !runs_service(&first),
            "the service runs on {} and {}",
            NAMES[first],
            NAMES[second]
        );
        Some(second)
    }

    /// Transfers mastership to the node `index`, retrying until the node is eligible. Then waits
    /// until the service runs there.
    fn move_service_to(&self, index: usize) {
        let transfer = format!("quorate transfer {}", NAMES[index]);
        eventually("the target node is master, or the transfer is accepted", || {
            self.holder().is_some_and(|holder| {
                holder == index || self.machines[holder].run(&transfer).code == 0
            })
        });
        self.await_service_on(&[index]);
    }

    /// Waits until the service runs on one of `candidates`, and that node is master. Every poll
    /// also verifies that the service does not run twice.
    fn await_service_on(&self, candidates: &[usize]) {
        eventually("the service runs on an expected node", || {
            self.holder().is_some_and(|holder| candidates.contains(&holder))
        });
        let holder = self.holder().expect("the service keeps running");
        self.watch.until("the node that runs the service is master", |view| {
            acting(view, NAMES[holder]).map(|_| ())
        });
    }
}

/// Sets up a node on each machine, and creates a cluster from these nodes.
fn create_cluster(machines: &[Machine], addresses: &[String]) {
    // The first `quorate init` prints a whole cluster.yaml that ends with the list of nodes. Each
    // further one prints an entry to append to that list.
    let mut cluster_yaml = String::new();
    for ((machine, name), address) in machines.iter().zip(NAMES).zip(addresses) {
        machine.install("usr/local/bin/quorate", Path::new(QUORATE));
        let init = format!("quorate init --name {name} --advertise {address}");
        if cluster_yaml.is_empty() {
            let timing = format!("timing: {}\nnodes:\n", *TIMING);
            let printed = machine.must(&format!("{init} --cluster shop"));
            cluster_yaml = printed.replace("nodes:\n", &timing);
        } else {
            cluster_yaml.push_str(&machine.must(&init));
        }

        let path = machine.file("etc/quorate/node.yaml");
        let node_yaml = fs::read_to_string(&path).unwrap();
        fs::write(&path, node_yaml + HOOKS).unwrap();
    }

    for machine in machines {
        machine.write("etc/quorate/cluster.yaml", &cluster_yaml);
        machine.must("quorate init --from /etc/quorate/cluster.yaml");
    }
}

/// Installs quorate's service files for `init`, and starts the daemon. The daemon must respond as
/// soon as the start has returned, even without a majority.
fn install_and_start(machine: &Machine, init: &str) {
    machine.must(&format!("quorate init-files {init} --root /"));
    match init {
        "openrc" => {
            machine.must("rc-update add quorate default");
            machine.must("rc-update -u");
            machine.must("rc-service quorate checkconfig");
        }
        "runit" => machine.attend("quorate"),
        _ => drop(machine.must("systemctl enable quorate")),
    }

    machine.order("start", "quorate");
    machine.must("quorate status");
}

/// Reloads the daemon through its init system, and waits until the daemon logs the reload.
fn reload(machine: &Machine, init: &str) {
    machine.order("reload", "quorate");
    // The systemd machine has no journal to read. `sd_notify.rs` tests reloading under systemd.
    let log = match init {
        "openrc" => "var/log/quorate.log",
        "runit" => "var/log/quorate/current",
        _ => return,
    };

    let log = machine.file(log);
    eventually("node.yaml is read again", || {
        whole_lines(&log).is_ok_and(|log| log.contains("node.yaml reloaded"))
    });
}

#[test]
fn a_service_follows_its_master_through_machines_with_three_real_inits() {
    let Some(mut cluster) = InitCluster::new() else { return };
    for index in 0..NAMES.len() {
        let machine = &cluster.machines[index];
        let others: Vec<_> = (0..NAMES.len()).filter(|other| *other != index).collect();

        // Reload the master's daemon.
        cluster.move_service_to(index);
        reload(machine, INITS[index]);

        // Kill the master's daemon. Its service must stop, and the init system must restart the
        // daemon.
        machine.kill("^(/usr/local/bin/)?quorate.serve");
        eventually("the killed master's service has stopped", || cluster.holder() != Some(index));
        cluster.watch.until("the init system has restarted the daemon", |view| {
            view[NAMES[index]].as_ref().map(|_| ())
        });

        // Stop the master's daemon through the init system. Its service must have stopped when that
        // command returns.
        cluster.move_service_to(index);
        machine.order("stop", "quorate");
        assert_eq!(machine.count("shop"), 0, "{}", INITS[index]);
        cluster.await_service_on(&others);
        machine.order("start", "quorate");
    }

    // Neither the polled status reports nor the nodes' logs may show two masters at once.
    let violations = cluster.watch.end();
    assert!(violations.is_empty(), "{}", violations.join("\n"));

    let logs: Vec<_> =
        cluster.machines.iter().map(|it| it.file("var/lib/quorate/acting.log")).collect();
    let logs: Vec<_> = logs.iter().map(std::path::PathBuf::as_path).collect();
    if let Some(verdict) = check(&logs) {
        assert_eq!(verdict.code, 0, "{}", verdict.words);
    }
}

#[test]
fn a_first_service_file_runs_after_a_reload_and_moves_nothing() {
    for (index, init) in INITS.into_iter().enumerate() {
        let Some(cluster) = InitCluster::new() else { return };
        let machine = &cluster.machines[index];
        cluster.move_service_to(index);
        let term = || {
            let status = machine.must("quorate status --json");
            let status: serde_json::Value = serde_json::from_str(&status).unwrap();
            status["term"].as_u64().unwrap()
        };
        let before = term();

        machine.must("mkdir /etc/quorate/services");
        machine.write("etc/quorate/services/mark.yaml", "run: {start: [/bin/touch, /run/mark]}\n");
        reload(machine, init);
        eventually("the service runs", || machine.file("run/mark").exists());
        assert_eq!(term(), before, "{init}");
    }
}

#[test]
fn a_restart_under_openrc_starts_dependents_but_not_services_that_quorate_stopped() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.must("quorate init-files openrc --root / --binary /opt/master");

    // A fake of the quorate binary. When it is started as `serve` or `service-runner`, it creates
    // /run/serve or /run/service-runner. When it is terminated, it stops the service `shop`.
    let stand_in = "#!/bin/sh\ncase $1 in serv*) ;; *) exit ;; esac\n\
        trap 'env -i /sbin/rc-service shop stop; exit' INT TERM\n: >/run/$1\n\
        while :; do sleep 0.1; done\n";
    machine.write("opt/master", stand_in);
    machine.define("shop", WILLING);

    for (name, started_file) in
        [("quorate", "run/serve"), ("quorate-services", "run/service-runner")]
    {
        // The service `dependent` needs the service `name`, and creates /run/again whenever it
        // starts.
        let dependent = format!("depend() {{ need {name}; }}\nstart() {{ : >/run/again; }}");
        machine.define_for_openrc("dependent", &dependent);
        machine.order("start", "dependent");
        machine.order("start", "shop");
        eventually("the stand-in runs", || machine.file(started_file).exists());
        machine.must("rm /run/again");

        machine.order("restart", name);
        // `pgrep` exits with 1 if no process matches.
        eventually("the restart has finished", || machine.run("pgrep -f openrc-run").code == 1);
        assert_eq!(
            (machine.count("shop"), machine.file("run/again").exists()),
            (0, true),
            "{name}"
        );

        machine.order("stop", name);
    }
}

#[test]
fn openrc_stops_the_runner_before_the_units() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.must("quorate init-files openrc --root /");
    // The service `local` asks to start after all other services, including quorate's service
    // runner, `quorate-services`.
    machine.define_for_openrc("local", "depend() { after *; }");
    machine.define("shop", WILLING);
    machine.must("rc-update add local default");
    machine.order("start", "shop");

    // `iafter` prints the services that OpenRC starts before `quorate-services`, and therefore
    // stops after it. They must include `shop`, but not `local`, which is configured to start last.
    let earlier = machine.must("rc-service quorate-services iafter");
    let earlier: Vec<_> = earlier.split_whitespace().collect();
    assert!(earlier.contains(&"shop") && !earlier.contains(&"local"), "{earlier:?}");
}

#[test]
fn systemd_starts_the_runner_for_a_service_file_with_the_suffix_yml() {
    let Some(machine) = Machine::alone("systemd") else { return };
    machine.found_single_node_cluster();
    machine.must("quorate init-files systemd --root /");
    let service = "run: {start: [/bin/touch, /run/web], stop: [/bin/rm, -f, /run/web]}\n";
    machine.write("etc/quorate/services/web.yml", service);

    machine.must("systemctl start quorate");

    eventually("the service has started", || machine.file("run/web").exists());
}
