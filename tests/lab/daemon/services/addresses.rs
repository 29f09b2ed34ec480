//! The addresses of services, on three machines of a test network and a fourth that uses them. The
//! kernel and that neighbour are asked, not the daemons.

use std::fs::File;

use super::{ServiceCluster, TIMING};
use crate::lab::support::findings::await_all_is_well;
use crate::lab::support::host::python;
use crate::lab::support::network::Network;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Running, must};
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::skipping::skip;

const ADDRESSES: [&str; 2] = ["10.99.0.100", "fd00:99::100"];
const BOTH: &str = "address: [10.99.0.100, \"fd00:99::100\"]\n";
const CLIENT: usize = 3;

struct AddressCluster {
    services: ServiceCluster,
    network: Network,
    /// `ip monitor` on each node.
    monitors: Vec<Running>,
}

impl AddressCluster {
    /// Also returns the node that has the addresses.
    fn start(text: &str) -> Option<(Self, usize)> {
        let network = Network::of(4)?;
        let machines = network.prefixes();
        if must(&machines[0], "stat -c %u /") != "0\n" {
            skip("a daemon in a user's namespace may not trust what belongs to root");
            return None;
        }
        for (index, machine) in machines.iter().enumerate() {
            must(machine, &format!("ip address add fd00:99::{}/64 dev wire nodad", index + 1));
        }
        // A neighbour entry that has failed is not revived by an announcement.
        must(&machines[CLIENT], "ip ntable change name ndisc_cache dev wire delay_probe 600000");
        let cluster = ClusterBuilder::at(&network.addresses()[..3])
            .prefixes(&machines[..3])
            .timing(TIMING)
            .found();
        let mut services = ServiceCluster::of(cluster);
        let monitor = |index: usize| {
            let log = File::create(services.file(&format!("monitor-{index}"))).unwrap();
            Running::start(
                &machines[index],
                ["sh", "-c", "exec ip -o -ts monitor address >&2"],
                log,
            )
        };
        let monitors = (0..3).map(monitor).collect();
        let holder = services.start(text);
        Some((Self { services, network, monitors }, holder))
    }

    fn run(&self, index: usize, line: &str) -> String {
        must(&self.network.prefixes()[index], line)
    }

    fn has(&self, index: usize, address: &str) -> bool {
        !self.run(index, &format!("ip -o address show to {address}")).is_empty()
    }

    fn await_holder(&self, not: usize) -> usize {
        let has_both =
            |index: &usize| *index != not && ADDRESSES.iter().all(|it| self.has(*index, it));
        eventually("another node has the addresses", || (0..3).find(has_both))
    }

    fn ping(&self) {
        ADDRESSES.iter().for_each(|it| drop(self.run(CLIENT, &format!("ping -q -c 1 -W 60 {it}"))));
    }

    /// Waits until the client, which sends nothing, has learned where the addresses are.
    fn await_announcement(&self, index: usize) {
        let link = self.run(index, "ip -o link show dev wire");
        let hardware =
            link.split_whitespace().skip_while(|word| *word != "link/ether").nth(1).unwrap();
        for address in ADDRESSES {
            let is_known =
                || self.run(CLIENT, &format!("ip neigh show to {address}")).contains(hardware);
            eventually("the client learns of it", || is_known().then_some(()));
        }
    }

    /// Waits until the causes that need action are `count` findings with that code.
    fn await_causes(&self, index: usize, code: &str, count: usize) -> Vec<String> {
        eventually(code, || {
            let mut found = self.services.status(index)?.findings;
            found.retain(|it| it.cause.is_none() && it.needs_action());
            let is_so = found.len() == count && found.iter().all(|it| it.code.as_str() == code);
            is_so.then(|| found.into_iter().map(|it| it.message).collect())
        })
    }

    /// By the times at which the kernels have reported their changes.
    fn assert_never_on_two(mut self, holder: usize) {
        let read =
            |index: usize| whole_lines(self.services.file(&format!("monitor-{index}"))).unwrap();
        eventually("the monitor has caught up", || {
            ADDRESSES.iter().all(|it| read(holder).contains(it)).then_some(())
        });
        self.monitors.clear();
        let logs = [0, 1, 2].map(read);
        let mut events: Vec<_> =
            (0..3).flat_map(|index| logs[index].lines().map(move |line| (line, index))).collect();
        events.sort_unstable();
        for address in ADDRESSES {
            let mut has = [false; 3];
            for (line, index) in events.iter().filter(|(line, _)| line.contains(address)) {
                has[*index] = !line.contains("Deleted");
                assert!(has.iter().filter(|it| **it).count() < 2, "{address}: {events:#?}");
            }
        }
    }
}

#[test]
fn addresses_move_with_mastership_and_are_announced() {
    let Some((scene, old)) = AddressCluster::start(BOTH) else { return };
    let shown = scene.run(old, "ip -o address show to fd00:99::100");
    assert!(["nodad", "deprecated", "dynamic"].iter().all(|flag| shown.contains(flag)), "{shown}");
    scene.ping();
    let new = (old + 1) % 3;
    scene.run(new, "sysctl -qw net.ipv6.conf.all.forwarding=1");
    scene.services.cluster.hand_to(scene.services.name(new));
    assert!(ADDRESSES.iter().all(|it| !scene.has(old, it)));
    scene.await_announcement(new);
    assert!(scene.run(CLIENT, "ip neigh show to fd00:99::100").contains("router"));
    scene.ping();
}

#[test]
fn the_kernel_removes_the_addresses_in_time_when_every_process_is_killed() {
    let Some((mut scene, old)) = AddressCluster::start(BOTH) else { return };
    scene.services.kill_everything(old);
    let new = scene.await_holder(old);
    scene.assert_never_on_two(new);
}

#[test]
fn an_isolated_master_removes_its_addresses_in_time() {
    let Some((scene, old)) = AddressCluster::start(BOTH) else { return };
    scene.network.isolate(old);
    let new = scene.await_holder(old);
    scene.assert_never_on_two(new);
}

#[test]
fn a_deleted_address_comes_back_and_a_changed_one_goes() {
    let Some((scene, holder)) = AddressCluster::start("address: 10.99.0.100\nlifetime: false\n")
    else {
        return;
    };
    assert!(scene.run(holder, "ip -o address show to 10.99.0.100").contains("valid_lft forever"));
    scene.run(holder, "ip address del 10.99.0.100/32 dev wire");
    eventually("it is back", || scene.has(holder, "10.99.0.100").then_some(()));
    scene.services.node(holder).ask(&["service", "set", "web", "address=10.99.0.101"]).printed();
    eventually("the new one is there", || scene.has(holder, "10.99.0.101").then_some(()));
    assert!(!scene.has(holder, "10.99.0.100"));
}

/// R155
#[test]
fn an_address_that_is_added_again_restarts_no_step() {
    let text = "address: 10.99.0.100\nrun: {command: [STEP, a, stay]}\n";
    let Some((scene, holder)) = AddressCluster::start(text) else { return };
    assert_eq!(scene.services.take_steps(holder, 1).len(), 1);
    scene.run(holder, "ip address del 10.99.0.100/32 dev wire");
    let node = scene.services.node(holder);
    eventually("it is back", || node.log().contains("was missing").then_some(()));
    node.ask(&["service", "stop", "web"]).printed();
    assert_eq!(scene.services.take_steps(holder, 1), ["A a term"]);
}

#[test]
fn a_node_without_a_carrier_is_unfit_until_that_returns() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    let other = (holder + 1) % 3;
    scene.run(other, "ip link add lan up type veth peer name switch");
    scene.services.node(other).ask(&["service", "set", "web", "interface=lan"]).printed();
    let objections = || scene.services.status(other).unwrap().objections;
    eventually("it is unfit", || {
        (objections() == ["services: web: lan has no carrier"]).then_some(())
    });
    scene.run(other, "ip link set switch up");
    eventually("it is fit", || objections().is_empty().then_some(()));
}

#[test]
fn the_address_of_a_node_a_gateway_or_a_neighbour_is_refused_and_never_removed() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    scene.run(holder, "ip route add 192.0.2.0/24 via 10.99.0.4");
    scene.run(holder, "ip address add 10.99.0.77/24 dev wire");
    let node = scene.services.node(holder);
    for (address, why) in [
        ("2", "the node"),
        ("4", "a gateway"),
        ("77", "quorate did not add it"),
        ("255", "broadcast"),
        ("100", "belongs to the service web"),
    ] {
        let outcome = node.ask(&["service", "add", "bad", &format!("address=10.99.0.{address}")]);
        assert!(outcome.code == 107 && outcome.stdout.contains(why), "{}", outcome.stdout);
    }
    scene.run(CLIENT, "ip address add 10.99.0.78/24 dev wire");
    let link = scene.run(CLIENT, "ip -o link show dev wire");
    let hardware = link.split_whitespace().skip_while(|it| *it != "link/ether").nth(1).unwrap();
    let three = ["address=10.99.0.78", "address=fd00:99::4", "address=10.99.0.79"];
    let taken = node.ask(&[&["service", "add", "bad"][..], &three].concat());
    let errors: Vec<_> = taken.stdout.lines().filter(|it| it.starts_with("error")).collect();
    assert_eq!((taken.code, errors.len()), (107, 2), "{}", taken.stdout);
    for (error, ip) in errors.iter().zip(["10.99.0.78", "fd00:99::4"]) {
        assert!(error.contains(&format!("{ip} is in use by another machine ({hardware} on wire)")));
    }
    // The master's addresses are no conflict.
    scene.services.node((holder + 1) % 3).ask(&["service", "test", "web"]).printed();
    node.ask(&["service", "add", "bad", "address=10.99.0.77", "--force"])
        .refused(75, &["bad.yaml:1"]);
    node.ask(&["service", "remove", "bad"]).printed();
    assert!(scene.run(holder, "ip -o address show to 10.99.0.77").contains("valid_lft forever"));
}

#[test]
fn an_address_stays_where_it_is_when_its_file_gets_a_wrong_one() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    let (services, other) = (&scene.services, (holder + 1) % 3);
    for (wrong, why) in [("10.98.0.100", "no interface is in"), ("10.99.0.100 dev wrie", "wrie")] {
        let words = ["service", "set", "web", "address=", &format!("address={wrong}"), "--force"];
        services.node(holder).ask(&words).refused(75, &["web.yaml:1: ", why]);
        assert!(ADDRESSES.iter().all(|it| scene.has(holder, it)));
    }
    services.node(other).ask(&["service", "set", "web", "address=[10.99.0.101]"]).printed();
    let report = services.until(other, "it differs", |it| it.nodes.iter().any(|it| it.differs));
    assert_eq!(report.addresses, ADDRESSES, "the addresses that are in use are shown");
}

#[test]
fn a_client_that_waits_is_reset_when_the_address_moves() {
    let Some(python) = python() else { return };
    let Some((scene, old)) = AddressCluster::start(BOTH) else { return };
    let start = |index: usize, name: &str, code: &str| {
        let words = python.iter().map(String::as_str).chain(["-c", code]);
        let running = Running::start(
            &scene.network.prefixes()[index],
            words,
            File::create(scene.services.file(name)).unwrap(),
        );
        eventually(name, || {
            whole_lines(scene.services.file(name)).unwrap().contains("ready").then_some(())
        });
        running
    };
    let serve = "import socket, sys\ns = socket.create_server(('', 80))\nprint('ready', \
        file=sys.stderr)\ns.accept()[0].recv(1)";
    let wait = "import socket, sys\ns = socket.create_connection(('10.99.0.100', \
        80))\nprint('ready', file=sys.stderr)\ns.recv(1)";
    let (_server, mut client) = (start(old, "server", serve), start(CLIENT, "client", wait));
    scene.services.cluster.hand_to(scene.services.name((old + 1) % 3));
    client.wait();
    assert!(whole_lines(scene.services.file("client")).unwrap().contains("ConnectionResetError"));
}

/// R266
#[test]
fn another_machine_that_answers_for_an_address_is_found() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    let link = scene.run(CLIENT, "ip -o link show dev wire");
    let hardware = link.split_whitespace().skip_while(|it| *it != "link/ether").nth(1).unwrap();
    for (address, flag) in ADDRESSES.into_iter().zip(["", "nodad"]) {
        scene.run(CLIENT, &format!("ip address add {address} dev wire {flag}"));
        let messages = scene.await_causes(holder, "address-taken", 2);
        assert!(
            messages[0].contains(&format!("{hardware} answers for {address},")),
            "{messages:?}"
        );
        scene.run(CLIENT, &format!("ip address del {address} dev wire"));
        await_all_is_well(scene.services.node(holder));
    }
}

/// R266
#[test]
fn a_follower_that_gets_no_answer_for_an_address_is_found() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    let follower = (holder + 1) % 3;
    let own = format!("10.99.0.{}", follower + 1);
    scene.run(holder, "nft add table arp apart");
    scene.run(holder, "nft add chain arp apart in { type filter hook input priority 0 ; }");
    let rule = format!("arp saddr ip {own} arp daddr ip {} drop", ADDRESSES[0]);
    scene.run(holder, &format!("nft add rule arp apart in {rule}"));
    let messages = scene.await_causes(holder, "address-unanswered", 1);
    assert!(messages[0].contains(&format!("but {} gets no", scene.services.name(follower))));
    scene.run(holder, "nft delete table arp apart");
    await_all_is_well(scene.services.node(holder));
}

#[test]
fn a_new_address_that_no_check_watches_gets_a_command_that_adds_one() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    let node = scene.services.node(holder);
    let add = || node.ask(&["service", "add", "mail", "address=10.99.0.101"]).stderr;
    let advice = add();
    let command = advice.lines().find_map(|it| it.split_once("run: quorate ")).expect(&advice).1;
    assert_eq!(command, "check add mail-address ping=10.99.0.101");
    node.ask(&Vec::from_iter(command.split(' '))).printed();
    assert!(!add().contains("check add"));
}

#[test]
fn of_two_interfaces_in_one_network_the_one_with_the_best_route_gets_addresses_and_routes() {
    let text = format!("{BOTH}route: 192.0.2.0/24 via 10.99.0.101\n");
    let Some((scene, holder)) = AddressCluster::start(&text) else { return };
    let await_on = |name: &str| {
        let shown = ADDRESSES.map(|it| format!("ip -o address show dev {name} to {it}"));
        let route = format!("ip route show 192.0.2.0/24 dev {name}");
        eventually(&format!("all is on {name}"), || {
            shown.iter().chain([&route]).all(|it| !scene.run(holder, it).is_empty()).then_some(())
        });
    };
    // The other nodes are outside of these networks, and stay reachable.
    let route = |verb: &str, rest: &str| {
        for network in ["10.99.0.96/28", "fd00:99::100/120"] {
            scene.run(holder, &format!("ip route {verb} {network} {rest}"));
        }
    };
    scene.run(holder, "ip link add radio up type veth peer name air");
    scene.run(holder, "ip link set air up");
    scene.run(holder, "ip address add 10.99.0.50/24 dev radio metric 600");
    scene.run(holder, "ip address add fd00:99::50/64 dev radio metric 600 nodad");
    route("add", "dev radio metric 20");
    await_on("radio");
    route("add", "dev wire metric 10");
    await_on("wire");
    route("delete", "dev wire metric 10");
    await_on("radio");
    route("delete", "dev radio metric 20");
    await_on("wire");
}

#[test]
fn a_health_probe_that_may_ask_the_address_of_its_service_draws_a_warning() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    let node = scene.services.node(holder);
    for (probe, is_warned) in [
        ("health.tcp=10.99.0.100:80", true),
        ("health.dns=nas.test", true),
        ("health.dns=nas.test health.resolvers=10.99.0.100", true),
        ("health.dns.name=nas.test health.dns.server=127.0.0.1", false),
        ("health.tcp=10.99.0.100:80 health.on_fail=alert", false),
    ] {
        let add = format!("service add web address=10.99.0.100 {probe} --force");
        for line in [add.as_str(), "service test web", "doctor"] {
            let outcome = node.ask(&line.split(' ').collect::<Vec<_>>());
            let printed = outcome.stdout + &outcome.stderr;
            assert_eq!(printed.contains("together"), is_warned, "{probe}: {line}: {printed}");
        }
    }
}
