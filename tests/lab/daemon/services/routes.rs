//! Tests of the routes and link-local addresses of services. They also check that service addresses
//! leave the machine's own network configuration intact.
//!
//! Each machine has the interfaces `lan` and `wan`, in addition to the interface that the cluster
//! uses. Exit code 107 means that a command is refused without `--force`.

use std::assert_matches;
use std::fs;

use quorate_wire::services::ServiceState;

use super::ServiceCluster;
use crate::lab::support::network::Network;
use crate::lab::support::own_network::{self, AWKWARD_ADDRESSES};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::must;
use crate::support::polling::eventually;
use crate::support::skipping::skip;

/// A service with two addresses and three routes. If the master is killed, the kernel removes the
/// two IPv4 routes together with their address, and the IPv6 route expires by its own lifetime.
const ROUTER: &str = "address: [203.0.113.2/29 dev wan, \"2001:db8:2::2/64 dev wan\"]\n\
    route:\n  - default via 203.0.113.1\n  - 198.51.100.0/24 via 203.0.113.1 table 7 metric 5\n  \
    - default via 2001:db8:2::1 src 2001:db8:2::2\n";

/// A cluster of three nodes, each in its own network namespace.
struct Routers {
    services: ServiceCluster,
    network: Network,
}

impl Routers {
    /// Creates the namespaces and the cluster, without starting the daemons. Returns `None` if the
    /// test has to be skipped.
    fn new() -> Option<Self> {
        let network = Network::of(3)?;
        let machines = network.prefixes();
        // Skip the test inside a user namespace. There, the root directory does not appear to
        // belong to root (uid 0), so the daemon would not trust the paths of programs.
        if must(&machines[0], "stat -c %u /") != "0\n" {
            skip("a daemon in a user's namespace may not trust what belongs to root");
            return None;
        }

        machines.iter().for_each(|machine| own_network::set_up(machine));
        let cluster = ClusterBuilder::at(&network.addresses()).prefixes(&machines).found();
        Some(Self { services: ServiceCluster::of(cluster), network })
    }

    /// Runs the command `line` on machine `index`, and returns its output.
    fn run(&self, index: usize, line: &str) -> String {
        must(&self.network.prefixes()[index], line)
    }

    /// Returns the network configuration of machine `index`.
    fn configuration(&self, index: usize) -> Vec<String> {
        own_network::configuration(&self.network.prefixes()[index])
    }

    fn assert_configuration(&self, index: usize, expected: &[String]) {
        own_network::assert_same(&self.configuration(index), expected);
    }

    /// Returns, for each of the three routes of `ROUTER`, whether it is in effect on machine
    /// `index`.
    fn uses_routes(&self, index: usize) -> [bool; 3] {
        // Each entry is a command, and the text that it prints if the route is in effect. Protocol
        // 113 marks the routes that quorate has added.
        let queries = [
            ("ip route get 192.0.2.77", "via 203.0.113.1"),
            ("ip -4 route show table all", "198.51.100.0/24 via 203.0.113.1 dev wan table 7"),
            ("ip route get 2001:db8:77::1", "dev wan proto 113 src 2001:db8:2::2"),
        ];
        queries.map(|(line, text)| self.run(index, line).contains(text))
    }

    fn await_routes(&self, index: usize, expected: [bool; 3]) {
        eventually("the routes are as expected", || {
            (self.uses_routes(index) == expected).then_some(())
        });
    }

    /// Hands mastership from `old` to the next node, waits until the service runs there, and
    /// returns the index of that node.
    fn move_on(&self, old: usize) -> usize {
        let new = (old + 1) % 3;
        self.services.cluster.hand_to(self.services.name(new));
        self.services.await_running_on(new);
        new
    }

    /// Waits until another node has taken over from the killed master `index`, and then restarts
    /// the killed node as a follower.
    fn restart(&mut self, index: usize) {
        self.services.until((index + 1) % 3, "another node runs web", |web| {
            let is_other =
                web.node.as_deref().is_some_and(|node| node != self.services.name(index));
            is_other && web.state == ServiceState::Running
        });
        self.services.cluster.nodes[index].start();
        self.services.await_ready();
    }
}

#[test]
fn routes_move_with_mastership_and_the_old_master_gets_its_own_routes_back() {
    let Some(mut scene) = Routers::new() else { return };
    let before = [0, 1, 2].map(|index| scene.configuration(index));

    // The step succeeds only if the routes are added before it starts.
    let step = "run: {start: [/bin/sh, -c, 'ip route get 192.0.2.77 | grep -q 203.0.113.1']}";
    let old = scene.services.start(&format!("{ROUTER}{step}"));
    assert_eq!(scene.uses_routes(old), [true; 3]);

    let new = scene.move_on(old);
    assert_eq!(scene.uses_routes(new), [true; 3]);
    scene.assert_configuration(old, &before[old]);

    scene.services.node(new).ask(&["service", "set", "web", "route=", "run="]).printed();
    scene.await_routes(new, [false; 3]);
}

/// R155
#[test]
fn a_route_comes_back_however_it_was_lost() {
    let Some(mut scene) = Routers::new() else { return };
    let master = scene.services.start(ROUTER);

    for loss in [
        "ip route del default via 203.0.113.1",
        "ip route prepend default via 10.1.0.253",
        "ip -6 route del default via 2001:db8:2::1",
        "ip address del 203.0.113.2/29 dev wan",
        "ip address del 2001:db8:2::2/64 dev wan",
    ] {
        scene.run(master, loss);
        scene.await_routes(master, [true; 3]);
    }

    scene.services.await_running_on(master);
    for address in ["203.0.113.2", "2001:db8:2::2"] {
        let line = format!("{address} was missing");
        eventually(&line, || scene.services.node(master).log().contains(&line).then_some(()));
    }
}

/// Routes that a step of the service adds. They depend on `STEP_ADDRESSES` in different ways:
/// through a gateway, an interface or a source address.
const STEP_ROUTES: [&str; 7] = [
    "10.20.0.0/16 via 203.0.113.1 mtu 1300",
    "10.21.0.0/16 dev wan",
    "10.22.0.0/16 via 10.21.0.1 table 7",
    "10.23.0.0/16 via 10.1.0.7 src 203.0.113.2",
    "10.24.0.0/16 nexthop via 203.0.113.1 nexthop via 203.0.113.3",
    "10.25.0.0/16 via 10.1.0.7 src 10.1.0.100",
    "2001:db8:20::/64 via 2001:db8:2::1 src 2001:db8:2::2",
];

/// The addresses of the service whose step adds `STEP_ROUTES`.
const STEP_ADDRESSES: [&str; 3] =
    ["203.0.113.2/29 dev wan", "10.1.0.100/32 dev lan", "2001:db8:2::2/64 dev wan"];

impl Routers {
    /// Starts a service whose first step adds `STEP_ROUTES`, and returns the index of the master.
    fn start_with_step_routes(&mut self) -> usize {
        let script = STEP_ROUTES.map(|it| format!("ip route replace {it}")).join(" && ");
        let steps = format!("[{{start: [/bin/sh, -c, '{script}']}}, {{command: [STEP, a, stay]}}]");
        self.services.start(&format!("address: {STEP_ADDRESSES:?}\nrun: {steps}\n"))
    }

    /// Returns the routes of machine `index` in the address ranges that `STEP_ROUTES` uses.
    fn step_routes(&self, index: usize) -> String {
        self.run(index, "ip route show table all root 10.16.0.0/12")
            + &self.run(index, "ip -6 route show 2001:db8:20::/64")
    }

    fn await_step_routes(&self, index: usize, expected: &str) {
        eventually(expected, || (self.step_routes(index) == expected).then_some(()));
    }
}

/// R293
#[test]
fn the_routes_of_a_step_come_back_with_their_address_and_no_program_restarts() {
    let Some(mut scene) = Routers::new() else { return };
    let master = scene.start_with_step_routes();
    let before = scene.step_routes(master);

    // Deleting an address makes the kernel delete the routes that depend on it. quorate must
    // restore the address and these routes.
    for address in STEP_ADDRESSES.repeat(2) {
        scene.run(master, &format!("ip address del {address}"));
        scene.await_step_routes(master, &before);
    }

    assert_eq!(scene.services.take_steps(master, 1), ["A a start"]);
}

/// R293
#[test]
fn routes_that_were_deleted_replaced_or_added_by_a_routing_daemon_are_not_restored() {
    let Some(mut scene) = Routers::new() else { return };
    let master = scene.start_with_step_routes();

    scene.run(master, "ip route del 10.22.0.0/16 table 7");
    scene.run(master, "ip route replace 10.20.0.0/16 via 10.1.0.7");
    let before = scene.step_routes(master);

    // Add a route as the routing daemon BIRD would, with its protocol number 12. Deleting the
    // service's address then removes this route, and quorate must not restore it.
    scene.run(master, "ip route add 10.26.0.0/16 via 203.0.113.1 proto 12");
    scene.run(master, "ip address del 203.0.113.2/29 dev wan");
    scene.await_step_routes(master, &before);

    scene.move_on(master);
    assert_eq!(scene.run(master, "ip route show 10.21.0.0/16"), "");
}

#[test]
fn a_killed_master_loses_its_routes_or_removes_them_at_its_next_start() {
    let Some(mut scene) = Routers::new() else { return };
    let before = [0, 1, 2].map(|index| scene.configuration(index));
    let old = scene.services.start(&format!("{ROUTER}  - 10.7.0.0/16 via 10.1.0.7\n"));

    // If quorate is killed, the service's addresses expire, and the kernel removes the routes that
    // depend on them. The route to 10.7.0.0/16 depends on none, so it would remain until quorate
    // starts again. `service test` must warn about that.
    let shown = scene.services.node(old).ask(&["service", "test", "web"]).printed();
    let warnings: Vec<_> = shown.lines().filter(|it| it.starts_with("warning")).collect();
    assert_matches!(warnings[..], [only] if only.contains("10.7.0.0/16"), "{shown}");

    // Wait until the service runner has saved the machine's original routes in `applied.json`.
    // After the kill below, the next runner restores them from that file.
    let record = scene.services.node(old).home.join("state/services/applied.json");
    eventually("the routes of wan are recorded", || {
        fs::read_to_string(&record).unwrap().contains("of-machine").then_some(())
    });

    scene.services.kill_everything(old);
    scene.await_routes(old, [false; 3]);
    assert_ne!(scene.run(old, "ip route show 10.7.0.0/16"), "");

    scene.restart(old);
    // The service's IPv6 route has expired, but stays listed until the kernel's next garbage
    // collection. Force that collection, so that the route does not affect the comparison.
    scene.run(old, "sysctl -qw net.ipv6.route.flush=1");
    scene.assert_configuration(old, &before[old]);
}

#[test]
fn a_route_that_cannot_be_added_is_refused_or_makes_the_node_unfit() {
    let Some(mut scene) = Routers::new() else { return };
    let master = scene.services.start(ROUTER);
    for route in [
        "10.8.0.0/16 via 192.0.2.1",
        "10.8.0.0/16 via 192.0.2.1 dev lan",
        "10.8.0.0/16 dev nowhere",
        "10.8.0.0/16 dev lan src 10.1.0.9",
        "default via 10.1.0.9",
        "default via 2001:db8:1::9 metric 1024",
    ] {
        let arguments = ["service", "add", "bad", &format!("route={route}")];
        assert_eq!(scene.services.node(master).ask(&arguments).code, 107, "{route}");
    }

    // Replace the service's IPv6 default route by a conflicting one. quorate must not overwrite or
    // remove that foreign route.
    scene.run(master, "ip -6 route replace default via 2001:db8:1::9 metric 1");
    scene.services.until(master, "web has failed or moved", |web| {
        web.state == ServiceState::Failed
            || web.node.as_deref() != Some(scene.services.name(master))
    });
    let shown = scene.run(master, "ip -6 route show default metric 1");
    assert!(shown.contains("2001:db8:1::9") && !shown.contains("2001:db8:2::1"), "{shown}");
}

#[test]
fn followers_may_use_a_service_address_as_their_gateway_if_the_master_has_another() {
    let Some(mut scene) = Routers::new() else { return };
    // Add 10.1.0.254, which is the default gateway of every machine, to the service's addresses.
    let old = scene.services.start(&ROUTER.replace("address: [", "address: [10.1.0.254, "));
    assert_eq!(scene.uses_routes(old), [true; 3]);

    scene.move_on(old);
    assert!(scene.run(old, "ip route get 192.0.2.77").contains("via 10.1.0.254"));

    // The master holds 10.1.0.254, which is the default gateway of every machine, including its
    // own. Only the service's routes keep the master from using itself as its gateway, so removing
    // them must be refused (exit code 107).
    assert_eq!(scene.services.node(old).ask(&["service", "set", "web", "route="]).code, 107);
}

#[test]
fn one_link_local_address_can_be_on_several_interfaces() {
    let Some(mut scene) = Routers::new() else { return };

    // Besides the service under test, two other things use fe80::1 on each machine: the interface
    // `own`, which is configured by hand, and the service `other`.
    for index in 0..3 {
        scene.run(index, "ip link add own up type veth peer name own-peer");
        scene.run(index, "ip link set own-peer up");
        scene.run(index, "ip address add fe80::1/64 dev own");
        scene.run(index, "ip route add 2001:db8:9::/48 via fe80::1 dev own-peer");
        scene.services.define(index, "other", "address: fe80::1/64 dev wire\nlifetime: false\n");
    }

    let old = scene.services.start("address: [fe80::1/64 dev lan, fe80::1/64 dev wan]\n");
    let count = |scene: &Routers| scene.run(old, "ip -o address show to fe80::1").lines().count();
    eventually("the address is on all four interfaces", || (count(&scene) == 4).then_some(()));

    // The address cannot be added to an interface that already has it.
    for interface in ["lan", "own"] {
        let arguments = ["service", "add", "bad", &format!("address=fe80::1 dev {interface}")];
        assert_eq!(scene.services.node(old).ask(&arguments).code, 107, "{interface}");
    }

    // Kill and restart quorate on the master. The address fe80::1 must then remain only on the
    // interface `own`, where it was configured by hand.
    scene.services.kill_everything(old);
    scene.restart(old);
    assert!(scene.run(old, "ip -o address show to fe80::1").contains(" own "));
    assert_eq!(count(&scene), 1);
}

#[test]
fn addresses_leave_the_configuration_of_the_machine_as_it_was() {
    let Some(mut scene) = Routers::new() else { return };
    let before = [0, 1, 2].map(|index| scene.configuration(index));
    let mut master = scene.services.start(&format!("address: {AWKWARD_ADDRESSES:?}\n"));

    for lifetime in ["lifetime=true", "lifetime=false"] {
        for index in 0..3 {
            scene.services.node(index).ask(&["service", "set", "web", lifetime]).printed();
        }

        own_network::assert_undisturbed(&scene.network.prefixes()[master], &before[master]);
        scene.services.await_ready();

        let old = master;
        master = scene.move_on(old);
        scene.assert_configuration(old, &before[old]);
    }
}
