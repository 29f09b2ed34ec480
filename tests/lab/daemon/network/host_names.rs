//! Tests of nodes that address each other by host name, while the names stop resolving or resolve
//! to the wrong address.
//!
//! Each daemon runs in a mount namespace with its own `/etc/hosts` and `/etc/resolv.conf`.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::{IpAddr, TcpListener, UdpSocket};
use std::path::PathBuf;

use crate::lab::support::network::Holder;
use crate::support::cluster::{Cluster, acting, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::must;
use crate::support::polling::eventually;
use crate::support::skipping::skip;
use crate::support::time_scale::PATIENCE;

const NODES: [&str; 3] = ["alpha", "bravo", "charlie"];

/// A cluster whose nodes dial each other by host name, with separate resolver files for each node.
struct NamedCluster {
    cluster: Cluster,
    /// The IP address and port at which each node listens.
    addresses: Vec<String>,
    /// The directory with each node's hosts file (`NODE`) and resolver configuration
    /// (`NODE.resolv`).
    places: tempfile::TempDir,
    /// The mount namespaces of the nodes, which exist until these values are dropped.
    _holders: Vec<Holder>,
}

impl NamedCluster {
    /// Creates the cluster without starting it. All names resolve correctly on every node. Returns
    /// `None` if the test must be skipped.
    fn founded() -> Option<Self> {
        let places = tempfile::tempdir().unwrap();
        let addresses = loopback_addresses(3);

        let mut holders = Vec::new();
        for name in NODES {
            let holder = Holder::try_new(&["--mount"])?;
            // The name server is queried for names that the hosts file lacks. No server listens at
            // this address, so such lookups fail immediately.
            let resolv_conf = places.path().join(format!("{name}.resolv"));
            fs::write(&resolv_conf, "nameserver 127.0.0.53\noptions timeout:1 attempts:1\n")
                .unwrap();
            let hosts = places.path().join(name);
            fs::write(&hosts, "").unwrap();
            for (file, over) in [(&hosts, "/etc/hosts"), (&resolv_conf, "/etc/resolv.conf")] {
                must(&holder.prefix, &format!("mount --bind {} {over}", file.display()));
            }
            holders.push(holder);
        }

        let prefixes: Vec<_> = holders.iter().map(|holder| holder.prefix.clone()).collect();
        let port = addresses[0].rsplit_once(':').unwrap().1;
        let advertised = NODES.map(|name| format!("{name}.shop.test:{port}"));
        let cluster = ClusterBuilder::at(&advertised).prefixes(&prefixes).found_after(|nodes| {
            for (node, listen) in nodes.iter_mut().zip(&addresses) {
                node.listen.clone_from(listen);
            }
        });

        let named = Self { cluster, addresses, places, _holders: holders };
        for node in NODES {
            named.resolve_all_names(node);
        }
        Some(named)
    }

    /// Starts all nodes, and kills them when each has stored the addresses of the others.
    fn store_addresses_and_crash(&mut self) {
        self.cluster.start();
        self.cluster.await_settled();

        for (node, own) in self.cluster.nodes.iter().zip(&self.addresses) {
            eventually("the addresses are stored", || {
                let state = fs::read_to_string(node.state().join("state")).ok()?;
                self.addresses
                    .iter()
                    .all(|address| address == own || state.contains(address))
                    .then_some(())
            });
        }

        for node in NODES {
            self.cluster.crash(node);
        }
    }

    /// Replaces the listen address in the node.yaml of node `index` with `listen`.
    fn set_listen(&self, index: usize, listen: &str) {
        let file = self.cluster.nodes[index].home.join("node.yaml");
        let text = fs::read_to_string(&file).unwrap();
        assert!(text.contains(&self.addresses[index]), "{text}");
        fs::write(file, text.replace(&self.addresses[index], listen)).unwrap();
    }

    /// Makes the names of all three nodes resolve correctly on `node`.
    fn resolve_all_names(&self, node: &str) {
        self.set_hosts(node, &[("alpha", 0), ("bravo", 1), ("charlie", 2)]);
    }

    /// Rewrites the hosts file of `node`, so that `name` resolves to `hosts` and no other name
    /// resolves.
    fn resolve_only_name(&self, node: &str, name: &str, hosts: &[String]) {
        let lines: String = hosts.iter().map(|host| format!("{host} {name}.shop.test\n")).collect();
        fs::write(self.places.path().join(node), lines).unwrap();
    }

    /// Rewrites the hosts file of `node` to contain only `names`. Each entry is a node name and the
    /// index of the address that it resolves to.
    fn set_hosts(&self, node: &str, names: &[(&str, usize)]) {
        let host = |index: usize| self.addresses[index].rsplit_once(':').unwrap().0;
        let line = |(name, index): &(&str, usize)| format!("{} {name}.shop.test\n", host(*index));
        let file: PathBuf = self.places.path().join(node);
        // Overwrite the file in place. The bind mount would not show a file that replaced it.
        fs::write(file, names.iter().map(line).collect::<String>()).unwrap();
    }
}

/// F24
#[test]
fn open_connections_survive_a_dns_outage_and_a_peer_with_the_wrong_key_is_rejected() {
    let Some(mut named) = NamedCluster::founded() else { return };
    named.cluster.start();
    let (master, term) = named.cluster.await_settled();

    // Make all names unresolvable. The existing connections keep the master in its term.
    NODES.iter().for_each(|node| named.set_hosts(node, &[]));
    named.cluster.assert_stays_master(&master, term);

    let (first, second) = match master.as_str() {
        "alpha" => ("bravo", "charlie"),
        "bravo" => ("alpha", "charlie"),
        _ => ("alpha", "bravo"),
    };
    let index = |name: &str| NODES.iter().position(|node| *node == name).unwrap();

    // Kill the follower `first`, and wait until the master logs that it cannot resolve that node's
    // name. `first` is then restarted with a hosts file in which the master's name wrongly resolves
    // to the follower `second`.
    named.cluster.crash(first);
    eventually("the master reports the name, since the stored address fails too", || {
        let unknown = format!("cannot reach {first}: its name does not resolve");
        named.cluster.node(&master).log().contains(&unknown).then_some(())
    });

    named.set_hosts(first, &[(&master, index(second))]);
    named.cluster.node(first).start();
    eventually("the follower reports the wrong key", || {
        let log = named.cluster.node(first).log();
        let failure = format!("cannot reach {master}: ");
        let reports_wrong_key =
            log.lines().any(|line| line.contains(&failure) && line.contains(" key"));
        reports_wrong_key.then_some(())
    });
    assert_eq!(
        named.cluster.until("the master is active", |view| Some(acting(view, &master)?.term)),
        term
    );

    NODES.iter().for_each(|node| named.resolve_all_names(node));
    assert_eq!(named.cluster.await_settled(), (master, term));
}

/// R291
#[test]
fn nodes_reconnect_after_a_power_cut_although_no_name_resolves() {
    let Some(mut named) = NamedCluster::founded() else { return };
    let (_, port) = named.addresses[0].rsplit_once(':').unwrap();
    for (index, node) in NODES.iter().enumerate() {
        named.set_listen(index, &format!("{node}.shop.test:{port}"));
    }
    named.store_addresses_and_crash();

    NODES.iter().for_each(|node| named.set_hosts(node, &[]));
    named.cluster.start();
    named.cluster.await_settled();
}

/// R291
#[test]
fn nodes_do_not_wait_for_a_name_server_that_never_answers() {
    let Some(mut named) = NamedCluster::founded() else { return };
    named.store_addresses_and_crash();

    // Run a name server that never replies. With five attempts of 30 s each, a lookup then blocks
    // for 150 s.
    let (host, _) = named.addresses[0].rsplit_once(':').unwrap();
    let Ok(_silent) = UdpSocket::bind((host, 53)) else {
        return skip("cannot listen on port 53");
    };
    for node in NODES {
        let settings = format!("nameserver {host}\noptions timeout:30 attempts:5\n");
        fs::write(named.places.path().join(format!("{node}.resolv")), settings).unwrap();
        named.set_hosts(node, &[]);
    }

    named.cluster.start();
    named.cluster.await_settled();
}

/// R291
#[test]
fn a_name_that_resolves_replaces_the_stored_address() {
    let Some(mut named) = NamedCluster::founded() else { return };
    named.store_addresses_and_crash();

    // Move all nodes to new addresses, and update the hosts files.
    let (host, port) = named.addresses[0].rsplit_once(':').unwrap();
    let (network, _) = host.rsplit_once('.').unwrap();
    let moved = [100, 101, 102].map(|host| format!("{network}.{host}:{port}"));
    for (index, address) in moved.iter().enumerate() {
        named.set_listen(index, address);
    }
    named.addresses = moved.into();
    NODES.iter().for_each(|node| named.resolve_all_names(node));

    // Start the nodes again, and wait until each has stored the new addresses.
    named.store_addresses_and_crash();
}

/// Accepts a pending connection on `listener`, and sends a reply that no cluster member would send.
/// Returns the IP address that was dialed, or `None` if no connection is pending.
fn answer_as_stranger(listener: &TcpListener) -> Option<IpAddr> {
    let (mut stream, _) = listener.accept().ok()?;
    stream.set_nonblocking(false).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();

    // Read the client's first message, because closing a socket with unread data sends a reset.
    drop(stream.read(&mut [0; 4096]));
    drop(stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n"));
    Some(stream.local_addr().unwrap().ip())
}

/// H29
#[test]
fn only_eight_of_a_thousand_addresses_are_tried_and_the_key_identifies_the_member() {
    let Some(mut named) = NamedCluster::founded() else { return };
    named.cluster.start_without(&["charlie"]);
    named.cluster.until("a node acts without charlie", |view| {
        acting(view, "alpha").or_else(|| acting(view, "bravo")).map(drop)
    });

    // Make charlie's name resolve to 1,000 addresses. Foreign servers listen at the first 20.
    let (own, port) = named.addresses[2].rsplit_once(':').unwrap();
    let (net, _) = own.rsplit_once('.').unwrap();
    let strangers: Vec<String> = (100..120).map(|host| format!("{net}.{host}")).collect();
    let bind = |host: &String| TcpListener::bind(format!("{host}:{port}")).unwrap();
    let listeners: Vec<_> = strangers.iter().map(bind).collect();
    listeners.iter().for_each(|listener| listener.set_nonblocking(true).unwrap());
    let unused = (0..980).map(|host| format!("127.255.{}.{}", host / 200, host % 200 + 20));
    let many: Vec<String> = strangers.iter().cloned().chain(unused).collect();
    named.resolve_only_name("alpha", "charlie", &many);

    // alpha uses at most eight of the addresses that a name resolves to. Wait for eleven connection
    // attempts, and verify that they went to only eight different servers.
    let mut called = Vec::new();
    eventually("alpha has dialed the foreign servers eleven times", || {
        called.extend(listeners.iter().filter_map(answer_as_stranger));
        (called.len() >= 11).then_some(())
    });
    let distinct: BTreeSet<_> = called.iter().collect();
    assert_eq!(distinct.len(), 8, "{called:?}");

    // Make charlie's name resolve to a foreign server first, and to charlie's real address second.
    named.resolve_only_name("alpha", "charlie", &[called[0].to_string(), own.to_owned()]);
    named.cluster.node("charlie").start();
    eventually("alpha connects to the address that has charlie's key", || {
        listeners.iter().filter_map(answer_as_stranger).for_each(drop);
        let log = named.cluster.nodes[0].log();
        log.contains("connected to charlie at charlie.shop.test").then_some(())
    });
}
