//! Tests with packets that appear to come from a member's machine: forged TCP resets, and ICMP
//! messages that report the machine as unreachable.

use crate::lab::support::network::{Network, require};
use crate::support::cluster::{Cluster, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::run;
use crate::support::polling::eventually;

/// A Python script that runs on a member's machine and forges TCP resets for that machine's
/// connections. Its arguments are the peer's IP address and the number of resets to send there. The
/// sequence numbers are random, like those of an attacker who cannot observe the traffic.
const RESETS: &str = r#"
import random, socket, struct, sys
there, count = sys.argv[1], int(sys.argv[2])
def ip(text):
    return socket.inet_ntoa(struct.pack("<I", int(text, 16)))
def total(data):
    words = struct.unpack("!%dH" % (len(data) // 2), data)
    number = sum(words)
    while number >> 16:
        number = (number & 0xFFFF) + (number >> 16)
    return ~number & 0xFFFF
sessions = []
for line in open("/proc/net/tcp").read().splitlines()[1:]:
    local, remote, state = line.split()[1:4]
    here, port = local.split(":")
    other, door = remote.split(":")
    if state == "01" and ip(other) == there:
        sessions.append((ip(here), int(port, 16), int(door, 16)))
assert sessions, "no session with " + there
raw = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
draw = random.Random(1)
for number in range(count):
    here, port, door = sessions[number % len(sessions)]
    ends = socket.inet_aton(here) + socket.inet_aton(there)
    reset = struct.pack("!HHLLBBHHH", port, door, draw.getrandbits(32), 0, 5 << 4, 4, 0, 0, 0)
    check = total(ends + struct.pack("!BBH", 0, 6, len(reset)) + reset)
    reset = reset[:16] + struct.pack("!H", check) + reset[18:]
    head = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(reset), 0, 0, 64, 6, 0) + ends
    raw.sendto(head + reset, (there, 0))
print("%d resets for %d sessions" % (count, len(sessions)))
"#;

/// Starts three daemons on separate machines. Returns the network, the cluster, the master's index
/// and its term.
fn start_on_separate_machines() -> Option<(Network, Cluster, usize, u64)> {
    let network = Network::of(3)?;
    let cluster = ClusterBuilder::at(&network.addresses()).prefixes(&network.prefixes()).start();
    let (master, term) = cluster.await_settled();
    let master_index = cluster.nodes.iter().position(|node| node.name == master).unwrap();
    Some((network, cluster, master_index, term))
}

/// H30
#[test]
fn tcp_resets_with_guessed_sequence_numbers_close_no_connection() {
    let Some(()) = require(&["python3"]) else { return };
    let Some((network, cluster, master, term)) = start_on_separate_machines() else { return };

    let follower = (master + 1) % 3;
    let master_ip = network.addresses()[master].split(':').next().unwrap().to_owned();
    let line = ["python3", "-c", RESETS, &master_ip, "20000"];
    let outcome = run(&network.prefixes()[follower], line);
    assert_eq!(outcome.code, 0, "{}", outcome.stderr);

    let name = cluster.nodes[master].name.clone();
    assert_eq!(cluster.await_settled(), (name, term));
    for node in &cluster.nodes {
        let log = node.log();
        assert!(!log.contains("lost the connection"), "{log}");
    }
}

/// H30
#[test]
fn a_node_backs_off_from_a_peer_that_icmp_reports_unreachable_and_later_reconnects() {
    let Some((network, cluster, master, term)) = start_on_separate_machines() else { return };
    let caller = (master + 1) % 3;
    let names: Vec<_> = cluster.nodes.iter().map(|node| node.name.clone()).collect();

    network.deny(caller, master);
    eventually("the caller logs that the master is unreachable", || {
        let message = format!("cannot reach {}: ", names[master]);
        cluster.nodes[caller].log().contains(&message).then_some(())
    });

    // The node `caller` must keep trying to connect to the master, but not in a tight loop: at
    // least once and fewer than 40 times in 5 s.
    let before = network.denied_calls(master);
    cluster.let_run_for(&names[caller], 5_000);
    let calls = network.denied_calls(master) - before;
    assert!((1..40).contains(&calls), "{calls} connection attempts in five seconds");

    network.heal();
    cluster.until("the master reaches the caller again", |view| {
        let peers = &report(view, &names[master])?.peers;
        peers.iter().find(|peer| peer.id == names[caller]).filter(|peer| peer.heard).map(|_| ())
    });
    assert_eq!(cluster.await_settled(), (names[master].clone(), term));
}
