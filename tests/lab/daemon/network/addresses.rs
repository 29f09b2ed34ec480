//! Tests of machines with unusual addressing: several addresses, IPv6 only, link-local addresses
//! only, and host names that resolve late or to the wrong address.

use std::fs;
use std::path::PathBuf;

use quorate_wire::control::StatusReport;
use tempfile::TempDir;

use crate::lab::support::network::{Holder, Network};
use crate::support::command::must;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Unconfigured machines on one test network. Each has its own host name and its own `/etc/hosts`.
struct Machines {
    nodes: Vec<Node>,
    place: TempDir,
    /// The namespaces of the machines, which exist until these values are dropped.
    _holders: Vec<Holder>,
    _network: Network,
}

impl Machines {
    /// Creates one machine for each host name in `names`, with `hosts` as its `/etc/hosts`.
    fn named(names: &[&str], hosts: &str) -> Option<Self> {
        let network = Network::of(names.len())?;
        let place = tempfile::tempdir().unwrap();

        let mut nodes = Vec::new();
        let mut holders = Vec::new();
        for (index, (name, prefix)) in names.iter().zip(network.prefixes()).enumerate() {
            let home = place.path().join(index.to_string());
            fs::create_dir(&home).unwrap();
            fs::write(home.join("hosts"), hosts).unwrap();
            let holder = Holder::on(&prefix, &home.join("hosts"), name);
            nodes.push(Node::new(name, "", &home, &holder.prefix));
            holders.push(holder);
        }

        Some(Self { nodes, place, _holders: holders, _network: network })
    }

    /// Replaces the `/etc/hosts` of machine `index` with `hosts`.
    fn set_hosts(&self, index: usize, hosts: &str) {
        fs::write(self.nodes[index].home.join("hosts"), hosts).unwrap();
    }

    /// Runs the command `line` on machine `index`, asserts that it succeeds, and returns its
    /// output.
    fn on(&self, index: usize, line: &str) -> String {
        must(&self.nodes[index].prefix, line)
    }

    /// Creates a cluster of the first `count` machines by the steps in the manual, and starts it.
    /// `more` holds additional arguments for the first machine's `quorate init`.
    fn found(&mut self, count: usize, more: &[&str]) {
        let init = ["init", "--cluster", "shop"];
        let mut text = self.nodes[0].ask(&[&init[..], more].concat()).printed();
        for node in &self.nodes[1..count] {
            text += &node.ask(&["init"]).printed();
        }

        let file: PathBuf = self.place.path().join("cluster.yaml");
        fs::write(&file, text).unwrap();
        self.nodes[..count].iter().for_each(|node| node.found(&file));
        self.nodes[..count].iter_mut().for_each(Node::start);
    }

    /// Waits until all nodes reach each other, agree on the master, and report a quorum size of
    /// `need`.
    fn await_master(&self, need: usize) {
        eventually("all nodes agree on the master", || {
            let reports: Option<Vec<StatusReport>> = self.nodes.iter().map(status).collect();
            let reports = reports?;

            let master = &reports[0].master.as_ref()?.id;
            let is_settled = |report: &StatusReport| {
                let has_same_master = report.master.as_ref().is_some_and(|own| own.id == *master);
                let reaches_all = report.peers.iter().all(|peer| peer.heard);
                has_same_master && reaches_all && report.quorum.need == need
            };
            reports.iter().all(is_settled).then_some(())
        });
    }
}

/// Returns the node's own status report, or `None` if its daemon does not respond.
fn status(node: &Node) -> Option<StatusReport> {
    serde_json::from_str(&node.ask(&["status", "--json"]).stdout).ok()
}

#[test]
fn a_node_listens_at_every_address_of_a_name() {
    let hosts = "127.0.0.1 alpha\n::1 alpha\n10.99.0.1 alpha\n10.99.0.77 alpha\n";
    let Some(mut machines) = Machines::named(&["alpha"], hosts) else { return };
    let text = "id: alpha\nlisten: alpha:9901\nhttp: alpha:9902\nagent: \"[::]:9903\"\n";
    fs::write(machines.nodes[0].home.join("node.yaml"), text).unwrap();
    machines.found(1, &[]);
    machines.await_master(1);

    let await_listener = |address: &str| {
        eventually(&format!("the node listens at {address}"), || {
            machines.on(0, "ss -Hltn").split_whitespace().any(|word| word == address).then_some(())
        });
    };
    for port in [9901, 9902] {
        for host in ["127.0.0.1", "[::1]", "10.99.0.1"] {
            await_listener(&format!("{host}:{port}"));
        }
    }

    // Port 9903 serves the agent checks of load balancers. A single socket listens there for both
    // IPv4 and IPv6, which `ss` shows as `*:9903`.
    await_listener("*:9903");

    // The node's host name also resolves to 10.99.0.77. When the machine gets that address later,
    // the node starts listening on it too.
    machines.on(0, "ip address add 10.99.0.77/24 dev wire");
    await_listener("10.99.0.77:9901");
    await_listener("10.99.0.77:9902");
}

#[test]
fn ipv6_only_hosts_form_a_cluster_without_any_flags() {
    let hosts = "::1 localhost\n2001:db8::1 alpha\n2001:db8::2 bravo\n2001:db8::3 charlie\n";
    let names = ["alpha", "bravo", "charlie"];
    let Some(mut machines) = Machines::named(&names, hosts) else { return };
    for index in 0..3 {
        machines.on(index, "ip -4 address flush dev wire");
        let address = format!("2001:db8::{}/64", index + 1);
        machines.on(index, &format!("ip address add {address} dev wire nodad"));
    }

    machines.found(3, &[]);
    machines.await_master(2);
    let text = fs::read_to_string(machines.nodes[0].home.join("node.yaml")).unwrap();
    assert!(text.contains("listen: \"[::]:9901\""), "{text}");
}

#[test]
fn machines_with_only_link_local_addresses_must_specify_their_interface() {
    let Some(mut machines) = Machines::named(&["alpha", "bravo"], "") else { return };
    for index in 0..2 {
        machines.on(index, "ip address flush dev wire");
        let address = format!("fe80::{}/64", index + 1);
        machines.on(index, &format!("ip address add {address} dev wire nodad"));
    }

    machines.found(1, &["--advertise", "[fe80::1%wire]:9901"]);
    eventually("the first node is master", || status(&machines.nodes[0])?.master);
    let document = machines.nodes[0].ask(&["show"]).printed();
    assert!(
        document.contains("address: \"[fe80::1]:9901\""),
        "the address should have no interface: {document}"
    );

    // bravo has only a link-local address, and must pass it to `--advertise` together with the
    // interface. Without that flag, joining fails with exit code 69 (unreachable).
    let token = machines.nodes[0].ask(&["invite"]).printed();
    let join = ["join", token.trim(), "--wait", "1s"];
    let bravo = &machines.nodes[1];
    bravo.ask(&join).refused(69, &["[fe80::1]:9901 is a link-local address", "--advertise"]);
    let at = ["--at", "[fe80::1%wire]:9901"];
    bravo.ask(&[&join[..], &at].concat()).refused(69, &["that all nodes can use with --advertise"]);

    let own = ["--advertise", "[fe80::2%wire]:9901"];
    bravo.ask(&[&join[..], &own].concat()).printed();
    machines.nodes[1].start();
    machines.await_master(2);
}

#[test]
fn a_node_listens_on_a_name_that_resolves_late_or_changes_its_address() {
    let hosts = "10.99.0.1 alpha\n10.99.0.2 bravo\n";
    let Some(mut machines) = Machines::named(&["alpha", "bravo"], hosts) else { return };
    for node in &machines.nodes {
        let text = format!("id: {0}\nlisten: {0}:9901\n", node.name);
        fs::write(node.home.join("node.yaml"), text).unwrap();
    }
    machines.found(2, &[]);
    machines.await_master(2);

    machines.nodes[1].end(rustix::process::Signal::TERM);
    // Restart bravo with a new host name in `listen`. That name does not resolve yet, and bravo has
    // no stored address for it either.
    let settings = "id: bravo\nlisten: late:9901\nadvertise: bravo:9901\n";
    fs::write(machines.nodes[1].home.join("node.yaml"), settings).unwrap();
    machines.nodes[1].start();
    eventually("bravo logs that its name does not resolve", || {
        let log = machines.nodes[1].log();
        log.contains("the name in `listen: late:9901` does not resolve yet").then_some(())
    });

    machines.set_hosts(1, "10.99.0.1 alpha\n10.99.0.2 bravo late\n");
    machines.await_master(2);

    // Give the machine another address, as a DHCP server might.
    machines.on(1, "ip address del 10.99.0.2/24 dev wire");
    machines.on(1, "ip address add 10.99.0.77/24 dev wire");
    let moved = "10.99.0.1 alpha\n10.99.0.77 bravo late\n";
    machines.set_hosts(0, moved);
    machines.set_hosts(1, moved);
    eventually("bravo listens at the new address", || {
        machines.nodes[1].log().contains("has the address 10.99.0.77:9901 now").then_some(())
    });
    machines.await_master(2);
}

/// Simulates two freshly installed Raspberry Pis. Both have the default host name, and Debian's
/// /etc/hosts maps that name to the loopback address 127.0.1.1.
#[test]
fn two_machines_whose_shared_host_name_resolves_to_loopback_form_a_cluster() {
    let hosts = "127.0.0.1 localhost\n127.0.1.1 raspberrypi\n";
    let names = ["raspberrypi", "raspberrypi"];
    let Some(mut machines) = Machines::named(&names, hosts) else { return };
    machines.on(0, "ip route add default via 10.99.0.254 dev wire");

    machines.found(1, &[]);
    eventually("the first node is master", || status(&machines.nodes[0])?.master);
    let document = machines.nodes[0].ask(&["show"]).printed();
    assert!(document.contains("address: \"10.99.0.1:9901\""), "{document}");

    let token = machines.nodes[0].ask(&["invite"]).printed();
    machines.nodes[1].ask(&["join", token.trim(), "--name", "second"]).printed();
    machines.nodes[1].start();
    machines.await_master(2);
}
