//! Tests of the addresses of services, on a test network with three nodes and one client.
//!
//! To see where an address is, the tests inspect the kernel's address list and the client's
//! neighbour table instead of trusting the daemons.
//!
//! `take_steps(index, …)` returns the log of the service steps that have run, in which `A` is the
//! node `index`. Exit code 107 means that a command is refused without `--force`.

use std::fs::File;
use std::io::Write;

use super::ServiceCluster;
use crate::lab::daemon::http::browser::play_on;
use crate::lab::support::findings::await_all_is_well;
use crate::lab::support::host::python;
use crate::lab::support::network::Network;
use crate::lab::support::weights;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Running, must};
use crate::support::growing_file::whole_lines;
use crate::support::load::await_room;
use crate::support::polling::eventually;
use crate::support::skipping::skip;

const ADDRESSES: [&str; 2] = ["10.99.0.100", "fd00:99::100"];
/// A service definition with both `ADDRESSES`.
const BOTH: &str = "address: [10.99.0.100, \"fd00:99::100\"]\n";
/// The index of the machine that runs no daemon and only uses the addresses.
const CLIENT: usize = 3;

/// Three nodes with the service `web`, and a client machine on the same network.
struct AddressCluster {
    services: ServiceCluster,
    network: Network,
    /// One `ip monitor` process per node, which logs every address change with a timestamp.
    monitors: Vec<Running>,
}

impl AddressCluster {
    /// Starts the cluster with `text` as the definition of the service `web`. Returns the cluster
    /// and the index of the node that has the addresses.
    fn start(text: &str) -> Option<(Self, usize)> {
        Self::start_by(|services| services.start(text))
    }

    /// Like `start`, for daemons that `start_daemons` starts. It returns the index of the master.
    fn start_by(start_daemons: impl FnOnce(&mut ServiceCluster) -> usize) -> Option<(Self, usize)> {
        let network = Network::of(4)?;
        let machines = network.prefixes();
        // Skip the test inside a user namespace. There, the root directory does not appear to
        // belong to root (uid 0), so the daemon would not trust the paths of programs.
        if must(&machines[0], "stat -c %u /") != "0\n" {
            skip("a daemon in a user's namespace may not trust what belongs to root");
            return None;
        }

        for (index, machine) in machines.iter().enumerate() {
            must(machine, &format!("ip address add fd00:99::{}/64 dev wire nodad", index + 1));
        }

        // Delay the client's IPv6 neighbour probes by ten minutes (600000 ms). If the client probed
        // during a failover, while no node has the address, its neighbour entry would be marked as
        // failed. Linux would then ignore the new master's announcement.
        must(&machines[CLIENT], "ip ntable change name ndisc_cache dev wire delay_probe 600000");

        let cluster =
            ClusterBuilder::at(&network.addresses()[..3]).prefixes(&machines[..3]).found();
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

        let holder = start_daemons(&mut services);
        Some((Self { services, network, monitors }, holder))
    }

    /// Runs the command `line` on machine `index`, asserts that it succeeds, and returns its
    /// output.
    fn run(&self, index: usize, line: &str) -> String {
        must(&self.network.prefixes()[index], line)
    }

    fn has(&self, index: usize, address: &str) -> bool {
        !self.run(index, &format!("ip -o address show to {address}")).is_empty()
    }

    /// Returns the MAC address of machine `index` on the test network.
    fn mac_address(&self, index: usize) -> String {
        let link = self.run(index, "ip -o link show dev wire");
        let mut from_label = link.split_whitespace().skip_while(|word| *word != "link/ether");
        from_label.nth(1).unwrap().to_owned()
    }

    /// Waits until a node other than `except` has both addresses, and returns its index.
    fn await_holder(&self, except: usize) -> usize {
        let has_both =
            |index: &usize| *index != except && ADDRESSES.iter().all(|it| self.has(*index, it));
        eventually("another node has the addresses", || (0..3).find(has_both))
    }

    /// Pings both addresses from the client, and panics unless they reply.
    fn ping(&self) {
        for address in ADDRESSES {
            self.run(CLIENT, &format!("ping -q -c 1 -W 60 {address}"));
        }
    }

    /// Waits until the client's neighbour table maps both addresses to node `index`. The client
    /// sends nothing meanwhile, so only an announcement can update the table.
    fn await_announcement(&self, index: usize) {
        let hardware = self.mac_address(index);

        for address in ADDRESSES {
            let is_known =
                || self.run(CLIENT, &format!("ip neigh show to {address}")).contains(&hardware);
            eventually("the client maps the address to its holder", || is_known().then_some(()));
        }
    }

    /// Waits until the status of node `index` has exactly `count` findings that need action and are
    /// not merely the consequence of another finding. All of them must have the code `code`.
    /// Returns their messages.
    fn await_causes(&self, index: usize, code: &str, count: usize) -> Vec<String> {
        eventually(code, || {
            let mut found = self.services.status(index)?.findings;
            found.retain(|it| it.cause.is_none() && it.needs_action());
            let is_expected =
                found.len() == count && found.iter().all(|it| it.code.as_str() == code);
            is_expected.then(|| found.into_iter().map(|it| it.message).collect())
        })
    }

    /// Asserts that two nodes never had the same address at once, by merging the timestamped `ip
    /// monitor` logs. `holder` is the node that has the addresses at the end.
    fn assert_never_on_two(mut self, holder: usize) {
        let read =
            |index: usize| whole_lines(self.services.file(&format!("monitor-{index}"))).unwrap();
        eventually("the monitor has caught up", || {
            ADDRESSES.iter().all(|it| read(holder).contains(it)).then_some(())
        });

        // Stop the monitors. Each line starts with its timestamp, so sorting the lines orders them
        // by time.
        self.monitors.clear();
        let logs = [0, 1, 2].map(read);
        let mut events: Vec<_> =
            (0..3).flat_map(|index| logs[index].lines().map(move |line| (line, index))).collect();
        events.sort_unstable();

        // Replay the additions and deletions of each address.
        for address in ADDRESSES {
            let mut has_address = [false; 3];
            for (line, index) in events.iter().filter(|(line, _)| line.contains(address)) {
                has_address[*index] = !line.contains("Deleted");
                let holders = has_address.iter().filter(|has| **has).count();
                assert!(holders < 2, "{address}: {events:#?}");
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

    // The new master forwards packets, so its IPv6 announcement must have the router flag.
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
fn a_deleted_address_is_restored_and_a_replaced_address_is_removed() {
    let Some((scene, holder)) = AddressCluster::start("address: 10.99.0.100\nlifetime: false\n")
    else {
        return;
    };
    assert!(scene.run(holder, "ip -o address show to 10.99.0.100").contains("valid_lft forever"));

    scene.run(holder, "ip address del 10.99.0.100/32 dev wire");
    eventually("the address is restored", || scene.has(holder, "10.99.0.100").then_some(()));

    scene.services.node(holder).ask(&["service", "set", "web", "address=10.99.0.101"]).printed();
    eventually("the new address is added", || scene.has(holder, "10.99.0.101").then_some(()));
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
    eventually("the address is restored", || node.log().contains("was missing").then_some(()));

    node.ask(&["service", "stop", "web"]).printed();
    assert_eq!(scene.services.take_steps(holder, 1), ["A a term"]);
}

#[test]
fn a_node_is_unfit_while_its_interface_has_no_carrier() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    let other = (holder + 1) % 3;

    // Give a follower the interface `lan`. It has no carrier until its peer `switch` is up.
    scene.run(other, "ip link add lan up type veth peer name switch");
    scene.services.node(other).ask(&["service", "set", "web", "interface=lan"]).printed();
    let objections = || scene.services.status(other).unwrap().objections;
    eventually("the node is unfit", || {
        (objections() == ["services: web: lan has no carrier"]).then_some(())
    });

    scene.run(other, "ip link set switch up");
    eventually("the node is fit", || objections().is_empty().then_some(()));
}

#[test]
fn the_address_of_a_node_a_gateway_or_a_neighbour_is_refused_and_never_removed() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    scene.run(holder, "ip route add 192.0.2.0/24 via 10.99.0.4");
    scene.run(holder, "ip address add 10.99.0.77/24 dev wire");

    let node = scene.services.node(holder);
    for (last_octet, why) in [
        ("2", "the node"),
        ("4", "a gateway"),
        ("77", "quorate did not add it"),
        ("255", "broadcast"),
        ("100", "belongs to the service web"),
    ] {
        let outcome =
            node.ask(&["service", "add", "bad", &format!("address=10.99.0.{last_octet}")]);
        assert!(outcome.code == 107 && outcome.stdout.contains(why), "{}", outcome.stdout);
    }

    // Two of these three addresses are in use on the client.
    scene.run(CLIENT, "ip address add 10.99.0.78/24 dev wire");
    let hardware = scene.mac_address(CLIENT);
    let three = ["address=10.99.0.78", "address=fd00:99::4", "address=10.99.0.79"];
    let taken = node.ask(&[&["service", "add", "bad"][..], &three].concat());
    let errors: Vec<_> = taken.stdout.lines().filter(|it| it.starts_with("error")).collect();
    assert_eq!((taken.code, errors.len()), (107, 2), "{}", taken.stdout);
    for (error, ip) in errors.iter().zip(["10.99.0.78", "fd00:99::4"]) {
        assert!(error.contains(&format!("{ip} is in use by another machine ({hardware} on wire)")));
    }

    // On a follower, `service test` does not report the master's own service addresses as a
    // conflict.
    scene.services.node((holder + 1) % 3).ask(&["service", "test", "web"]).printed();

    // Removing a service must not remove an address that belongs to the machine itself, here
    // 10.99.0.77. A service with that address is invalid, so adding it takes `--force`, which saves
    // the file and still reports the error.
    node.ask(&["service", "add", "bad", "address=10.99.0.77", "--force"])
        .refused(75, &["bad.yaml:1"]);
    node.ask(&["service", "remove", "bad"]).printed();
    assert!(scene.run(holder, "ip -o address show to 10.99.0.77").contains("valid_lft forever"));
}

#[test]
fn an_address_stays_in_place_when_the_service_file_gets_an_invalid_one() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    let services = &scene.services;
    let other = (holder + 1) % 3;
    for (invalid, why) in [("10.98.0.100", "no interface is in"), ("10.99.0.100 dev wrie", "wrie")]
    {
        let arguments =
            ["service", "set", "web", "address=", &format!("address={invalid}"), "--force"];
        services.node(holder).ask(&arguments).refused(75, &["web.yaml:1: ", why]);
        assert!(ADDRESSES.iter().all(|it| scene.has(holder, it)));
    }

    services.node(other).ask(&["service", "set", "web", "address=[10.99.0.101]"]).printed();
    let report = services
        .until(other, "a node's definition differs", |it| it.nodes.iter().any(|it| it.differs));
    assert_eq!(report.addresses, ADDRESSES, "the addresses that are in use are shown");
}

#[test]
fn an_idle_client_connection_is_reset_when_the_address_moves() {
    let Some(python) = python() else { return };
    let Some((scene, old)) = AddressCluster::start(BOTH) else { return };

    // Runs the Python program `code` on machine `index`, and waits until it has logged `ready` to
    // the file `name`.
    let start = |index: usize, name: &str, code: &str| {
        let arguments = python.iter().map(String::as_str).chain(["-c", code]);
        let running = Running::start(
            &scene.network.prefixes()[index],
            arguments,
            File::create(scene.services.file(name)).unwrap(),
        );
        eventually(name, || {
            whole_lines(scene.services.file(name)).unwrap().contains("ready").then_some(())
        });
        running
    };

    let server_code = "import socket, sys\ns = socket.create_server(('', 80))\nprint('ready', \
        file=sys.stderr)\ns.accept()[0].recv(1)";
    let client_code = "import socket, sys\ns = socket.create_connection(('10.99.0.100', \
        80))\nprint('ready', file=sys.stderr)\ns.recv(1)";
    let _server = start(old, "server", server_code);
    let mut client = start(CLIENT, "client", client_code);

    scene.services.cluster.hand_to(scene.services.name((old + 1) % 3));
    client.wait();
    assert!(whole_lines(scene.services.file("client")).unwrap().contains("ConnectionResetError"));
}

/// R266
#[test]
fn another_machine_that_answers_for_a_service_address_is_detected() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    let hardware = scene.mac_address(CLIENT);

    // Give the client each of the service's addresses in turn. The conflict is reported until the
    // address is removed.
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
fn a_follower_that_gets_no_arp_reply_for_a_service_address_is_detected() {
    // The follower still hears these frequent announcements, which are no replies.
    let definition = format!("{BOTH}announce: 1s\n");
    let Some((scene, holder)) = AddressCluster::start(&definition) else { return };
    let follower = (holder + 1) % 3;
    let follower_ip = format!("10.99.0.{}", follower + 1);

    // Make the master drop this follower's ARP requests for the service address.
    scene.run(holder, "nft add table arp apart");
    scene.run(holder, "nft add chain arp apart in { type filter hook input priority 0 ; }");
    let rule = format!("arp saddr ip {follower_ip} arp daddr ip {} drop", ADDRESSES[0]);
    scene.run(holder, &format!("nft add rule arp apart in {rule}"));

    let messages = scene.await_causes(holder, "address-unanswered", 1);
    assert!(messages[0].contains(&format!("but {} gets no", scene.services.name(follower))));

    scene.run(holder, "nft delete table arp apart");
    await_all_is_well(scene.services.node(holder));
}

/// R266, R302
#[test]
fn a_follower_with_another_command_line_shows_and_tests_the_addresses_of_the_master() {
    let of_master = [101, 102, 103, 104, 105].map(|host| format!("10.99.0.{host}"));
    let key = format!("address={}", of_master.join(","));
    let start = |it: &mut ServiceCluster| it.start_with_program(&[&key, "--", "sleep", "600"]);
    let Some((mut scene, master)) = AddressCluster::start_by(start) else { return };

    // One follower gets an address that no machine has, and the other gets none.
    scene.services.deploy((master + 1) % 3, &["address=10.99.0.100", "--", "sleep", "600"]);
    scene.services.await_main();
    scene.services.deploy((master + 2) % 3, &["--", "sleep", "600"]);
    assert_eq!(scene.services.await_main(), master);
    for index in 0..3 {
        assert_eq!(scene.services.status(index).unwrap().services[0].addresses, of_master);
    }

    // Of several unanswered addresses, a follower reports the first.
    scene.run(master, "nft add table arp apart");
    scene.run(master, "nft add chain arp apart in { type filter hook input priority 0 ; }");
    scene.run(master, "nft add rule arp apart in arp daddr ip 10.99.0.105 drop");
    let messages = scene.await_causes(master, "address-unanswered", 1);
    assert!(messages[0].contains("main at 10.99.0.105"), "{messages:?}");

    scene.run(master, "nft delete table arp apart");
    (0..3).for_each(|index| await_all_is_well(scene.services.node(index)));
}

#[test]
fn adding_an_unmonitored_address_suggests_a_command_that_adds_a_check() {
    let Some((scene, holder)) = AddressCluster::start(BOTH) else { return };
    let node = scene.services.node(holder);

    let add = || node.ask(&["service", "add", "mail", "address=10.99.0.101"]).stderr;
    let advice = add();
    let (_, command) =
        advice.lines().find_map(|line| line.split_once("run: quorate ")).expect(&advice);
    assert_eq!(command, "check add mail-address ping=10.99.0.101");

    node.ask(&Vec::from_iter(command.split(' '))).printed();
    assert!(!add().contains("check add"));
}

#[test]
fn of_two_interfaces_in_a_subnet_the_one_with_the_best_route_gets_the_addresses() {
    let text = format!("{BOTH}route: 192.0.2.0/24 via 10.99.0.101\n");
    let Some((scene, holder)) = AddressCluster::start(&text) else { return };

    let await_on = |name: &str| {
        let shown = ADDRESSES.map(|it| format!("ip -o address show dev {name} to {it}"));
        let route = format!("ip route show 192.0.2.0/24 dev {name}");
        eventually(&format!("the addresses and the route are on {name}"), || {
            shown.iter().chain([&route]).all(|it| !scene.run(holder, it).is_empty()).then_some(())
        });
    };

    // Adds or deletes routes for two small subnets. They contain the service's addresses but not
    // those of the other nodes, so the cluster's own traffic is not affected.
    let route = |verb: &str, rest: &str| {
        for network in ["10.99.0.96/28", "fd00:99::100/120"] {
            scene.run(holder, &format!("ip route {verb} {network} {rest}"));
        }
    };

    // Add a second interface, `radio`, in the same subnets as `wire`.
    scene.run(holder, "ip link add radio up type veth peer name air");
    scene.run(holder, "ip link set air up");
    scene.run(holder, "ip address add 10.99.0.50/24 dev radio metric 600");
    scene.run(holder, "ip address add fd00:99::50/64 dev radio metric 600 nodad");

    // The addresses follow the route with the lowest metric.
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
fn a_health_probe_that_may_depend_on_the_service_address_causes_a_warning() {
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
            // A health check that depends on the service's address always tests the master, because
            // only the master has that address. If it fails, it fails on all nodes, so quorate
            // warns that they would "fail together".
            assert_eq!(printed.contains("together"), is_warned, "{probe}: {line}: {printed}");
        }
    }
}

/// R297
#[test]
fn the_addresses_stay_while_a_program_of_quorate_run_uses_its_grace() {
    let Some((scene, old)) = AddressCluster::start(BOTH) else { return };
    let services = &scene.services;
    let node = services.node(old);
    let log = |name| File::create(services.file(name)).unwrap();

    // At SIGINT, the program logs its `stop`, and then hangs while the file `slow-a-` exists.
    let step = services.file("step").display().to_string();
    let script = format!(
        "trap 'QUORATE_EVENT=stop exec {step} a' INT; {step} b; while sleep 0.1; do :; done"
    );
    let flags = ["run", "--grace", "5m", "--signal", "INT", "--signal-to", "first"];
    services.order("slow-a-");
    let mut line = node.line(&flags);
    line.extend(["--", "sh", "-c", &script].map(Into::into));
    let _program = Running::start(&node.prefix, line, log("run.log"));
    services.take_steps(old, 1);
    services.cluster.let_run_for(services.name(old), 1000);

    let _transfer =
        node.start_words(&["transfer", services.name((old + 1) % 3)], log("transfer.log"));
    assert_eq!(services.take_steps(old, 1), ["A a stop"]);
    scene.run(CLIENT, &format!("ping -q -c 3 -w 60 {}", ADDRESSES[0]));
    assert!(scene.has(old, ADDRESSES[0]));

    std::fs::remove_file(services.file("slow-a-")).unwrap();
    assert_eq!(scene.await_holder(old), (old + 1) % 3);
}

#[test]
fn the_pages_at_the_address_of_a_service_follow_it_through_a_transfer_and_a_crash() {
    await_room(weights::BROWSER);
    let started = AddressCluster::start_by(|services| {
        // The nodes of a test listen only on their own address.
        for node in &services.cluster.nodes {
            let mut file = File::options().append(true).open(node.home.join("node.yaml")).unwrap();
            writeln!(file, "web: {{listen: \"0.0.0.0:9943\"}}").unwrap();
        }
        services.start(BOTH)
    });
    let Some((scene, _)) = started else { return };
    let client = &scene.network.prefixes()[CLIENT];
    play_on(client, "floating.mjs", &scene.services.cluster, &ADDRESSES[..1]);
}
