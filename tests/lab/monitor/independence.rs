//! Tests alerts about a failure that also affects the delivery of alerts, such as a dead name
//! server. Each daemon uses a resolv.conf that the test provides.

use std::fs;
use std::net::UdpSocket;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::Builder;

use tempfile::NamedTempFile;

use crate::lab::support::network::Holder;
use crate::lab::support::stub_site::StubSite;
use crate::support::cluster::{Cluster, unused_address};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::must;
use crate::support::polling::eventually;
use crate::support::shop::{await_votes, edit};
use crate::support::skipping::skip;
use crate::support::stub_server::StubServer;

/// A mock DNS server that resolves every name to 127.0.0.1. It stops responding while `is_silent`
/// is set.
struct NameServer {
    host: String,
    is_silent: Arc<AtomicBool>,
}

impl NameServer {
    /// Starts the server on port 53 of a free loopback address. resolv.conf cannot specify a port,
    /// so each server needs its own address.
    fn start() -> Option<Self> {
        let network = unused_address().rsplit_once('.').unwrap().0.to_owned();
        let bind = |host| UdpSocket::bind(format!("{network}.{host}:53")).ok();
        let Some(socket) = (100..200).find_map(bind) else {
            skip("port 53 is not available on loopback");
            return None;
        };

        let host = socket.local_addr().unwrap().ip().to_string();
        let is_silent = Arc::<AtomicBool>::default();

        let is_silenced = Arc::clone(&is_silent);
        let mut query = [0; 512];
        let serve = move || {
            while let Ok((_, from)) = socket.recv_from(&mut query) {
                // The question follows the 12-byte header. It consists of a name that ends with a
                // zero byte, a 2-byte type (1 is A) and a 2-byte class.
                let name_length = query[12..].iter().position(|byte| *byte == 0).unwrap() + 1;
                let end = 12 + name_length + 4;
                let is_ipv4 = query[end - 3] == 1;

                // The response starts with the query's 2-byte id, then `head`, then a copy of the
                // question.
                //
                // `head` is the rest of the DNS header, in five 2-byte fields: the flags for
                // success (0x8180), the number of questions (1), the number of answers (1 for an A
                // query, else 0), and two unused counts.
                let head = [0x81, 0x80, 0, 1, 0, is_ipv4.into(), 0, 0, 0, 0];
                let mut response = [&query[..2], &head, &query[12..end]].concat();
                if is_ipv4 {
                    // Append the answer record, with sizes in bytes: a pointer to the name at
                    // offset 12 (2), type A (2), class IN (2), a TTL of 0 (4), the data length (2),
                    // and the address 127.0.0.1 (4).
                    response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1]);
                }

                if !is_silenced.load(SeqCst) {
                    socket.send_to(&response, from).unwrap();
                }
            }
        };

        Builder::new().spawn(serve).unwrap();
        Some(Self { host, is_silent })
    }
}

/// A cluster whose only name server is `dns`, and the receivers of its messages.
struct HomeNetwork {
    cluster: Cluster,
    dns: NameServer,
    /// The webhook that receives the alerts.
    phone: StubSite,
    /// The dead man's switch, which receives the heartbeats.
    switch: StubServer,
    /// Keeps the mount namespace and its resolv.conf alive.
    _mount: (Holder, NamedTempFile),
}

impl HomeNetwork {
    /// Starts a cluster of `count` nodes. Returns `None` if the test has to be skipped.
    fn of(count: usize) -> Option<Self> {
        let holder = Holder::try_new(&["--mount"])?;
        let file = NamedTempFile::new().unwrap();
        let dns = NameServer::start()?;
        fs::write(&file, format!("nameserver {}\n", dns.host)).unwrap();
        must(&holder.prefix, &format!("mount --bind {} /etc/resolv.conf", file.path().display()));

        let cluster =
            ClusterBuilder::of(count).prefixes(&vec![holder.prefix.clone(); count]).start();
        cluster.await_settled();

        let phone = StubSite::start();
        let switch = StubServer::accepting();
        Some(Self { cluster, dns, phone, switch, _mount: (holder, file) })
    }

    /// Configures the contact, the heartbeat and two checks, and appends `more` to cluster.yaml.
    ///
    /// The check `pihole` queries the name server. The check `named` connects to the contact's
    /// server by its host name.
    fn configure(&self, more: &str) {
        let phone = self.phone.address.replace("127.0.0.1", "push.test");
        let switch = self.switch.address.replace("127.0.0.1", "switch.test");
        let dns = &self.dns.host;
        let often = "every: 1s, timeout: 2s, confirm: 100ms";

        edit(&self.cluster.nodes[0], |body| {
            format!(
                "{body}watch: false\ncontacts: [{{name: phone, webhook: \"http://{phone}/\"}}]\n\
                 heartbeat: {{url: \"http://{switch}/\", every: 5s}}\nnotify: [phone]\nchecks:\n\
                 - {{name: pihole, dns: {{name: a.test, server: {dns}}}, {often}}}\n\
                 - {{name: named, tcp: \"{phone}\", {often}}}\n{more}"
            )
        });
    }

    /// Waits for the alert that `check` is down, and then for one more heartbeat.
    fn await_alert(&self, check: &str) {
        eventually("the alert arrives", || {
            (self.phone.received(&[check, "down"]) == 1).then_some(())
        });

        // Discard the heartbeats that have arrived so far.
        self.switch.all();
        eventually("another heartbeat arrives", || self.switch.all().pop());
    }
}

#[test]
fn a_restarted_follower_uses_the_stored_address_to_report_a_dead_name_server() {
    let Some(mut home) = HomeNetwork::of(3) else { return };
    home.configure("");
    let (master, _) = home.cluster.await_settled();

    for node in &home.cluster.nodes {
        let stored = || fs::read_to_string(node.state().join("contact-addresses.json")).ok();
        eventually("the address is stored", || stored()?.find("push.test"));
        await_votes(node, 3);
    }

    // Crash all nodes, silence the name server, and restart only the former followers. They cannot
    // resolve the contact's host name, so they must use the IP address that they stored before the
    // crash. That must work although they have never sent an alert.
    for name in ["alpha", "bravo", "charlie"] {
        home.cluster.crash(name);
    }
    assert_eq!(home.phone.received(&[]), 0);
    home.dns.is_silent.store(true, SeqCst);
    home.cluster.nodes.iter_mut().filter(|it| it.name != master).for_each(|it| it.start());

    home.await_alert("pihole");
    // The check `named` must be down too, because it cannot resolve the name of its target. The
    // fallback to a stored IP address applies only to sending alerts, never to checks.
    home.await_alert("named");

    let node = home.cluster.nodes.iter().find(|it| it.name != master).unwrap();
    eventually("doctor reports the unresolved contact", || {
        node.ask(&["doctor", "--json"]).stdout.find("contact-unresolved")
    });
}

#[test]
fn doctor_forgets_a_failed_lookup_although_no_further_message_is_sent() {
    let Some(home) = HomeNetwork::of(1) else { return };
    let node = &home.cluster.nodes[0];
    let phone = home.phone.address.replace("127.0.0.1", "push.test");
    edit(node, |body| {
        format!("{body}watch: false\ncontacts: [{{name: phone, webhook: \"http://{phone}/\"}}]\n")
    });
    let stored = || fs::read_to_string(node.state().join("contact-addresses.json")).ok();
    eventually("the address is stored", || stored()?.find("push.test"));
    let is_reported = || node.ask(&["doctor", "--json"]).stdout.contains("contact-unresolved");

    home.dns.is_silent.store(true, SeqCst);
    node.ask(&["contact", "test", "phone"]).printed();
    assert!(is_reported());

    home.dns.is_silent.store(false, SeqCst);
    eventually("doctor forgets the failure", || (!is_reported()).then_some(()));
}

#[test]
fn the_configured_resolvers_are_used_if_the_system_name_server_never_answers() {
    let Some(home) = HomeNetwork::of(1) else { return };
    home.dns.is_silent.store(true, SeqCst);
    home.configure(&format!("resolvers: [{}]\n", NameServer::start().unwrap().host));
    home.await_alert("pihole");
}

#[test]
fn only_doctor_reports_that_an_alert_depends_on_the_target_of_its_check() {
    let Some(home) = HomeNetwork::of(1) else { return };
    home.configure("");
    let node = &home.cluster.nodes[0];
    let finds = |command| node.ask(&[command, "--json"]).stdout.contains("alert-needs-target");
    assert_eq!((finds("doctor"), finds("status")), (true, false));

    // Add a fallback contact whose URL has a literal IP address. The alert then does not depend on
    // the monitored name server.
    node.ask(&["contact", "add", "chat", &home.switch.at("webhook=URL/")]).printed();
    node.ask(&["contact", "set", "phone", "otherwise=chat"]).printed();
    assert!(!finds("doctor"));
}
