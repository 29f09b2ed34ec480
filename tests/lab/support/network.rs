//! Simulated networks for tests. Each machine is a network namespace.
//!
//! `Network` connects the machines with a bridge, and can cut each link in either direction. `Nat`
//! puts a masquerading router between them. Every namespace is kept alive by a `Holder` process
//! that ends with the test.

use std::fs::File;
use std::io::{self, Read};
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};

use rustix::thread::move_into_link_name_space;

use crate::support::command::{must, run};
use crate::support::skipping::skip;

/// A process that does nothing but keep namespaces alive until its stdin is closed.
#[derive(Debug)]
pub(crate) struct Holder {
    child: Child,
    /// The holder's stdin. The kernel closes it when the test process ends for any reason, and the
    /// holder then exits.
    _input: ChildStdin,
    /// The command prefix that starts a program inside the namespaces.
    pub(crate) prefix: Vec<String>,
}

/// Spawns the command `line` with piped stdin, stdout and stderr. It is meant for processes that
/// hold a resource until their stdin is closed.
#[expect(clippy::disallowed_methods, reason = "holds namespaces for as long as the test runs")]
pub(crate) fn held(line: &[String]) -> io::Result<Child> {
    Command::new(&line[0])
        .args(&line[1..])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
}

impl Holder {
    /// Starts a holder for new namespaces. `kinds` are options of `unshare`, such as `--net`.
    /// `unshare` itself runs under the command prefix `prefix`. If it fails, its error message is
    /// returned.
    fn new(prefix: &[String], kinds: &[&str]) -> Result<Self, String> {
        let mut line = prefix.to_vec();
        line.push("unshare".to_owned());
        line.extend(kinds.iter().map(|kind| (*kind).to_owned()));
        // The holder process prints one line once it is inside the new namespaces. It then runs
        // `cat`, which exits when its stdin is closed.
        line.extend(["sh", "-c", "echo inside; exec cat"].map(str::to_owned));
        let mut child = held(&line).map_err(|error| error.to_string())?;
        let input = child.stdin.take().expect("stdin is piped");

        // Wait for the holder's line `inside\n`, which has 7 bytes. If it does not arrive,
        // `unshare` has failed.
        let mut greeting = [0; 7];
        let stdout = child.stdout.as_mut().expect("stdout is piped");
        if stdout.read_exact(&mut greeting).is_err() {
            drop(input);
            let output = child.wait_with_output().map_err(|error| error.to_string())?;
            return Err(String::from_utf8_lossy(&output.stderr).trim().to_owned());
        }

        // Build the `nsenter` command that enters the namespaces of the process `child`. Add
        // `--user` if `kinds` has created a user namespace, or if `prefix` has entered one.
        let mut enter = vec!["nsenter".to_owned(), format!("--target={}", child.id())];
        let is_user = |kind: &&str| kind.starts_with("--user") || kind.starts_with("--map");
        if kinds.iter().any(is_user) || prefix.iter().any(|word| word == "--user") {
            enter.extend(["--user", "--preserve-credentials"].map(str::to_owned));
        }
        let other = kinds.iter().filter(|kind| !is_user(kind));
        enter.extend(other.map(|kind| (*kind).to_owned()));
        Ok(Self { child, _input: input, prefix: enter })
    }

    /// Gives a simulated machine its own /etc/hosts and host name, by creating new mount and UTS
    /// namespaces. `prefix` is the command prefix that runs a program on that machine. The
    /// machine's network does not change.
    pub(crate) fn on(prefix: &[String], hosts: &Path, host_name: &str) -> Self {
        let holder = Self::new(prefix, &["--mount", "--uts"]);
        let mut holder = holder.expect("where one namespace can be made, more can");
        // So far, `holder.prefix` enters only the new mount and UTS namespaces. Add `--net`, so
        // that commands also run in the machine's network namespace.
        holder.prefix.push("--net".to_owned());

        must(&holder.prefix, &format!("mount --bind {} /etc/hosts", hosts.display()));
        must(&holder.prefix, &format!("hostname {host_name}"));
        holder
    }

    /// Creates namespaces of the given kinds. If that fails, tries again inside a user namespace in
    /// which the caller is root.
    ///
    /// Skips the test and returns `None` if this machine forbids both.
    pub(crate) fn try_new(kinds: &[&str]) -> Option<Self> {
        let as_user: Vec<&str> =
            ["--user", "--map-root-user"].iter().chain(kinds).copied().collect();
        let refusal = match Self::new(&[], kinds).or_else(|_| Self::new(&[], &as_user)) {
            Ok(holder) => return Some(holder),
            Err(refusal) => refusal,
        };

        skip(&format!("this machine forbids namespaces ({refusal})"));
        None
    }
}

/// Returns a command prefix that starts a program in a new PID namespace. Skips the test and
/// returns `None` if this machine forbids that.
///
/// As in a container, the program sees its session ID and process group ID as zero, because the
/// leaders of both are outside the namespace.
pub(crate) fn apart() -> Option<Vec<String>> {
    let as_root = words(&["unshare", "--fork", "--kill-child", "--pid", "--mount-proc"]);
    let as_user = [&as_root[..], &words(&["--user", "--map-root-user"])].concat();

    let mut refusal = String::new();
    for prefix in [as_root, as_user] {
        let outcome = run(&prefix, ["true"]);
        if outcome.code == 0 {
            return Some(prefix);
        }
        refusal = outcome.stderr;
    }

    skip(&format!("this machine forbids process namespaces ({})", refusal.trim()));
    None
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// Skips the test and returns `None` unless all of `programs` are found in `PATH`.
pub(crate) fn require(programs: &[&str]) -> Option<()> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has = |name: &str| std::env::split_paths(&path).any(|folder| folder.join(name).exists());
    let Some(missing) = programs.iter().find(|name| !has(name)) else { return Some(()) };
    skip(&format!("there is no {missing} here"));
    None
}

impl Drop for Holder {
    fn drop(&mut self) {
        // The results are ignored: both calls only fail if the holder has already exited.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Simulated machines on one bridge, with the addresses 10.99.0.1, 10.99.0.2 and so on.
#[derive(Debug)]
pub(crate) struct Network {
    /// The machines' namespaces. They are declared before `hub`, so that they are dropped first.
    machines: Vec<Holder>,
    /// The namespace that contains the bridge.
    hub: Holder,
}

impl Network {
    /// Creates a network of `count` machines. Returns `None` if this machine does not allow it.
    pub(crate) fn of(count: usize) -> Option<Self> {
        require(&["ip", "nft"])?;
        let hub = Holder::try_new(&["--net"])?;
        must(&hub.prefix, "ip link set lo up");
        must(&hub.prefix, "ip link add bridge type bridge");
        must(&hub.prefix, "ip link set bridge up");
        let machines = (0..count).map(|index| machine(&hub, index)).collect();
        Some(Self { machines, hub })
    }

    /// Returns, for each machine, the command prefix that starts a program on it.
    pub(crate) fn prefixes(&self) -> Vec<Vec<String>> {
        self.machines.iter().map(|machine| machine.prefix.clone()).collect()
    }

    /// Returns, for each machine, the address at which its daemon is reachable.
    pub(crate) fn addresses(&self) -> Vec<String> {
        (0..self.machines.len()).map(|index| format!("{}:9901", address(index))).collect()
    }

    /// Drops all packets from machine `from` to machine `to`.
    pub(crate) fn cut_one_way(&self, from: usize, to: usize) {
        let rule = format!("nft add rule inet cut input ip saddr {} drop", address(from));
        must(&self.machines[to].prefix, &rule);
    }

    /// Drops all packets between the two machines, in both directions.
    pub(crate) fn cut(&self, one: usize, other: usize) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Drops all packets between `machine` and every other machine.
    pub(crate) fn isolate(&self, machine: usize) {
        for other in (0..self.machines.len()).filter(|other| *other != machine) {
            self.cut(machine, other);
        }
    }

    /// Rejects incoming connections to `port` of `machine`. Outgoing connections still work.
    pub(crate) fn close(&self, machine: usize, port: u16) {
        let syn = format!("tcp dport {port} tcp flags & (syn | ack) == syn");
        let rule = format!("nft add rule inet cut input {syn} reject with tcp reset");
        must(&self.machines[machine].prefix, &rule);
    }

    /// Drops the packets from machine `from` to machine `to` that are longer than `bytes`.
    pub(crate) fn narrow(&self, from: usize, to: usize, bytes: u32) {
        // A virtual link would pass several segments as one packet, unlike a real one.
        must(&self.machines[from].prefix, "ip link set wire gso_max_segs 1");
        let large = format!("ip saddr {} meta length > {bytes} drop", address(from));
        must(&self.machines[to].prefix, &format!("nft add rule inet cut input {large}"));
    }

    /// Makes machine `to` reject every packet from machine `from` with the ICMP error "host
    /// unreachable". Connection attempts are counted for `denied_calls`.
    pub(crate) fn deny(&self, from: usize, to: usize) {
        let from = address(from);
        let count_attempts = format!("ip saddr {from} tcp flags & (syn | ack) == syn counter");
        for rule in
            [count_attempts, format!("ip saddr {from} reject with icmpx type host-unreachable")]
        {
            must(&self.machines[to].prefix, &format!("nft add rule inet cut input {rule}"));
        }
    }

    /// Returns how many connection attempts machine `to` has rejected because of `deny`.
    pub(crate) fn denied_calls(&self, to: usize) -> u32 {
        counted(&must(&self.machines[to].prefix, "nft list chain inet cut input"))
    }

    /// Takes the link of `machine` down, so that its interface loses the carrier.
    pub(crate) fn unplug(&self, machine: usize) {
        must(&self.hub.prefix, &format!("ip link set port{machine} down"));
    }

    /// Brings the link of `machine` up again after `unplug`.
    pub(crate) fn plug_in(&self, machine: usize) {
        must(&self.hub.prefix, &format!("ip link set port{machine} up"));
    }

    /// Returns a listener of the test process that is bound in the network namespace of `machine`.
    /// Requires root.
    pub(crate) fn listener(&self, machine: usize) -> TcpListener {
        self.within(machine, || TcpListener::bind((address(machine), 0)).unwrap())
    }

    /// Does `work` in the network namespace of `machine`. Requires root.
    pub(crate) fn within<T: Send>(&self, machine: usize, work: impl FnOnce() -> T + Send) -> T {
        let path = format!("/proc/{}/ns/net", self.machines[machine].child.id());
        let namespace = File::open(path).unwrap();

        // Use a separate thread, because entering a namespace affects the calling thread.
        let work_inside = || {
            move_into_link_name_space(namespace.as_fd(), None).unwrap();
            work()
        };
        std::thread::scope(|scope| scope.spawn(work_inside).join().unwrap())
    }

    /// Removes all packet filters, so that every machine can reach every other machine again.
    pub(crate) fn heal(&self) {
        for machine in &self.machines {
            must(&machine.prefix, "nft flush chain inet cut input");
        }
    }
}

/// Creates a machine with `address`, and connects it to `bridge` in the namespace `hub`. The link
/// is called `wire` on the machine, and `port<index>` in the hub.
fn plugged_in(hub: &Holder, bridge: &str, index: usize, address: &str) -> Holder {
    let machine = Holder::new(&hub.prefix, &["--net"]);
    let machine = machine.expect("where one namespace can be made, more can");

    let process = machine.child.id();
    let add = format!("ip link add port{index} type veth peer name wire netns {process}");
    must(&hub.prefix, &add);
    must(&hub.prefix, &format!("ip link set port{index} master {bridge} up"));

    must(&machine.prefix, "ip link set lo up");
    must(&machine.prefix, &format!("ip address add {address}/24 dev wire"));
    must(&machine.prefix, "ip link set wire up");
    machine
}

/// Creates a machine on the hub's bridge, with an empty nftables chain for the rules that cut
/// links.
fn machine(hub: &Holder, index: usize) -> Holder {
    let machine = plugged_in(hub, "bridge", index, &address(index));
    must(&machine.prefix, "nft add table inet cut");
    let chain = "{ type filter hook input priority 0; }";
    let made = run(&machine.prefix, ["nft", "add", "chain", "inet", "cut", "input", chain]);
    assert_eq!(made.code, 0, "{}", made.stderr);
    machine
}

/// Returns the IP address of the machine at `index`.
fn address(index: usize) -> String {
    format!("10.99.0.{}", index + 1)
}

/// The side of the NAT router on which a machine is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Side {
    /// The private network behind the router, 192.168.1.0/24.
    Inside,
    /// The public network, 203.0.113.0/24.
    Outside,
}

/// Simulated machines on both sides of a masquerading router. The router silently drops unsolicited
/// packets from outside.
#[derive(Debug)]
pub(crate) struct Nat {
    /// The namespace and IP address of each machine. This field is declared before `router`, so
    /// that the machines are dropped before the router.
    machines: Vec<(Holder, String)>,
    router: Holder,
}

impl Nat {
    /// Creates the router, and one machine for each entry of `sides`. Returns `None` if this
    /// machine does not allow it.
    pub(crate) fn of(sides: &[Side]) -> Option<Self> {
        require(&["ip", "nft"])?;
        let router = Holder::try_new(&["--net"])?;

        let on_router = |line: &str| must(&router.prefix, line);
        for (bridge, network) in [("lan", "192.168.1"), ("wan", "203.0.113")] {
            on_router(&format!("ip link add {bridge} up type bridge"));
            on_router(&format!("ip address add {network}.254/24 dev {bridge}"));
        }

        // Set up the router with three chains:
        //
        // - `out` masquerades outgoing packets.
        // - `forward` drops new connections from outside.
        // - `input` counts packets for `calls_to_router`.
        //
        // Also turn off `nf_conntrack_tcp_loose`, so that a connection whose mapping has expired
        // does not get a new one.
        let script = "nft -f - <<E && cd /proc/sys/net && echo 1 > ipv4/ip_forward &&
                table ip nat {
                    chain out { type nat hook postrouting priority srcnat;
                        ip saddr 192.168.1.0/24 oifname wan masquerade random; }
                    chain forward { type filter hook forward priority 0;
                        ct state invalid drop; iifname wan oifname lan ct state new drop; }
                    chain input { type filter hook input priority 0;
                        tcp dport 9901 counter; iifname wan drop; }
                }\nE\necho 0 > netfilter/nf_conntrack_tcp_loose";
        let outcome = run(&router.prefix, ["sh", "-c", script]);
        if outcome.code != 0 {
            skip(&format!("this machine cannot translate addresses ({})", outcome.stderr.trim()));
            return None;
        }

        let mut machines = Vec::new();
        for (index, side) in sides.iter().enumerate() {
            let (bridge, network) = match side {
                Side::Inside => ("lan", "192.168.1"),
                Side::Outside => ("wan", "203.0.113"),
            };
            let address = format!("{network}.{}", index + 1);
            let machine = plugged_in(&router, bridge, index, &address);
            must(&machine.prefix, &format!("ip route add default via {network}.254"));
            machines.push((machine, address));
        }
        Some(Self { machines, router })
    }

    /// Returns, for each machine, the command prefix that starts a program on it.
    pub(crate) fn prefixes(&self) -> Vec<Vec<String>> {
        self.machines.iter().map(|(machine, _)| machine.prefix.clone()).collect()
    }

    /// Returns, for each machine, the address on which its daemon listens.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.machines.iter().map(|(_, address)| format!("{address}:9901")).collect()
    }

    /// Makes the router forget all NAT mappings by removing and re-adding its public address. Linux
    /// drops the masqueraded connections of an address that is removed (nft(8)).
    pub(crate) fn expire_mappings(&self) {
        must(&self.router.prefix, "ip address flush dev wan");
        must(&self.router.prefix, "ip address add 203.0.113.254/24 dev wan");
    }

    /// Gives the router a new public address, as happens when a home router reconnects.
    pub(crate) fn change_public_address(&self) {
        must(&self.router.prefix, "ip address flush dev wan");
        must(&self.router.prefix, "ip address add 203.0.113.253/24 dev wan");
    }

    /// Lets the outside machines open connections to the inside machines.
    pub(crate) fn route_inward(&self) {
        must(&self.router.prefix, "nft flush chain ip nat forward");
    }

    /// Returns how many packets were sent to port 9901 of the router itself.
    pub(crate) fn calls_to_router(&self) -> u32 {
        counted(&must(&self.router.prefix, "nft list chain ip nat input"))
    }
}

/// Returns the packet count of the first counter in the output of `nft list`.
fn counted(listing: &str) -> u32 {
    let count = listing.split("packets ").nth(1).and_then(|rest| rest.split(' ').next());
    count.and_then(|count| count.parse().ok()).expect("a counter was set")
}
