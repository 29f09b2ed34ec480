//! A small network of namespaces: one machine each, connected by a bridge, with cuts in each
//! direction.
//!
//! Every namespace is held by a process that ends with the test.

use std::fs::File;
use std::io::{self, Read};
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};

use rustix::thread::move_into_link_name_space;

use crate::support::command::{must, run};
use crate::support::skipping::skip;

/// A process that only holds namespaces open, until its input closes.
#[derive(Debug)]
pub(crate) struct Holder {
    child: Child,
    /// Closed when this process ends, however it ends; then the holder ends too.
    _input: ChildStdin,
    /// The program that starts others inside.
    pub(crate) prefix: Vec<String>,
}

/// Starts what holds something open until its input closes.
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
    /// Holds new namespaces of these kinds, such as `--net`, made from inside `prefix`.
    fn new(prefix: &[String], kinds: &[&str]) -> Result<Self, String> {
        let mut line = prefix.to_vec();
        line.push("unshare".to_owned());
        line.extend(kinds.iter().map(|kind| (*kind).to_owned()));
        // It says one line as soon as it is inside, then waits for the end of its input.
        line.extend(["sh", "-c", "echo inside; exec cat"].map(str::to_owned));
        let mut child = held(&line).map_err(|error| error.to_string())?;
        let input = child.stdin.take().expect("it was asked for");
        let mut said = [0; 7];
        let inside = child.stdout.as_mut().expect("it was asked for");
        if inside.read_exact(&mut said).is_err() {
            drop(input);
            let output = child.wait_with_output().map_err(|error| error.to_string())?;
            return Err(String::from_utf8_lossy(&output.stderr).trim().to_owned());
        }
        let mut enter = vec!["nsenter".to_owned(), format!("--target={}", child.id())];
        let is_user = |kind: &&str| kind.starts_with("--user") || kind.starts_with("--map");
        if kinds.iter().any(is_user) || prefix.iter().any(|word| word == "--user") {
            enter.extend(["--user", "--preserve-credentials"].map(str::to_owned));
        }
        let other = kinds.iter().filter(|kind| !is_user(kind));
        enter.extend(other.map(|kind| (*kind).to_owned()));
        Ok(Self { child, _input: input, prefix: enter })
    }

    /// A machine's own files and names, in its network; `prefix` starts programs on that machine.
    pub(crate) fn on(prefix: &[String], hosts: &Path, host_name: &str) -> Self {
        let holder = Self::new(prefix, &["--mount", "--uts"]);
        let mut holder = holder.expect("where one namespace can be made, more can");
        holder.prefix.push("--net".to_owned());
        must(&holder.prefix, &format!("mount --bind {} /etc/hosts", hosts.display()));
        must(&holder.prefix, &format!("hostname {host_name}"));
        holder
    }

    /// New namespaces of these kinds, as root or as a user who becomes root inside. Where the
    /// machine forbids them, says so in one visible line and gives nothing.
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

/// What starts a program in a process namespace of its own, to which the session and the process
/// group it is in do not belong: the system numbers both zero there. Containers do so, too.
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

/// Skips the test unless all these programs are installed.
pub(crate) fn require(programs: &[&str]) -> Option<()> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has = |name: &str| std::env::split_paths(&path).any(|folder| folder.join(name).exists());
    let Some(missing) = programs.iter().find(|name| !has(name)) else { return Some(()) };
    skip(&format!("there is no {missing} here"));
    None
}

impl Drop for Holder {
    fn drop(&mut self) {
        // Both only fail if it ended already, which is what is wanted.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Machines 10.99.0.1, 10.99.0.2, … on one bridge.
#[derive(Debug)]
pub(crate) struct Network {
    /// Before the hub, so that they end before it.
    machines: Vec<Holder>,
    hub: Holder,
}

impl Network {
    /// A network of `count` machines, if this machine allows it.
    pub(crate) fn of(count: usize) -> Option<Self> {
        require(&["ip", "nft"])?;
        let hub = Holder::try_new(&["--net"])?;
        must(&hub.prefix, "ip link set lo up");
        must(&hub.prefix, "ip link add bridge type bridge");
        must(&hub.prefix, "ip link set bridge up");
        let machines = (0..count).map(|index| machine(&hub, index)).collect();
        Some(Self { machines, hub })
    }

    /// What starts a program on each machine.
    pub(crate) fn prefixes(&self) -> Vec<Vec<String>> {
        self.machines.iter().map(|machine| machine.prefix.clone()).collect()
    }

    /// Where a daemon on each machine is reached.
    pub(crate) fn addresses(&self) -> Vec<String> {
        (0..self.machines.len()).map(|index| format!("{}:9901", address(index))).collect()
    }

    /// From now on nothing that `from` sends reaches `to`.
    pub(crate) fn cut_one_way(&self, from: usize, to: usize) {
        let rule = format!("nft add rule inet cut input ip saddr {} drop", address(from));
        must(&self.machines[to].prefix, &rule);
    }

    /// From now on the two do not reach each other.
    pub(crate) fn cut(&self, one: usize, other: usize) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// From now on `machine` reaches nobody and nobody reaches it.
    pub(crate) fn isolate(&self, machine: usize) {
        for other in (0..self.machines.len()).filter(|other| *other != machine) {
            self.cut(machine, other);
        }
    }

    /// From now on nobody can connect to that port of `machine`, which connects to others as ever.
    pub(crate) fn close(&self, machine: usize, port: u16) {
        let call = format!("tcp dport {port} tcp flags & (syn | ack) == syn");
        let rule = format!("nft add rule inet cut input {call} reject with tcp reset");
        must(&self.machines[machine].prefix, &rule);
    }

    /// From now on no packet of more than `bytes` that `from` sends reaches `to`.
    pub(crate) fn narrow(&self, from: usize, to: usize, bytes: u32) {
        let large = format!("ip saddr {} meta length > {bytes} drop", address(from));
        must(&self.machines[to].prefix, &format!("nft add rule inet cut input {large}"));
    }

    /// From now on `to` answers everything that `from` sends by saying that nobody lives here.
    pub(crate) fn deny(&self, from: usize, to: usize) {
        let from = address(from);
        let call = format!("ip saddr {from} tcp flags & (syn | ack) == syn counter");
        for rule in [call, format!("ip saddr {from} reject with icmpx type host-unreachable")] {
            must(&self.machines[to].prefix, &format!("nft add rule inet cut input {rule}"));
        }
    }

    /// How often anybody called `to` who is denied there.
    pub(crate) fn denied_calls(&self, to: usize) -> u32 {
        counted(&must(&self.machines[to].prefix, "nft list chain inet cut input"))
    }

    /// Takes the carrier from `machine`.
    pub(crate) fn unplug(&self, machine: usize) {
        must(&self.hub.prefix, &format!("ip link set port{machine} down"));
    }

    pub(crate) fn plug_in(&self, machine: usize) {
        must(&self.hub.prefix, &format!("ip link set port{machine} up"));
    }

    /// A socket of this process that listens on `machine`. It takes root.
    pub(crate) fn listener(&self, machine: usize) -> TcpListener {
        let path = format!("/proc/{}/ns/net", self.machines[machine].child.id());
        let namespace = File::open(path).unwrap();
        let listen = || {
            move_into_link_name_space(namespace.as_fd(), None).unwrap();
            TcpListener::bind((address(machine), 0)).unwrap()
        };
        std::thread::scope(|scope| scope.spawn(listen).join().unwrap())
    }

    /// Everybody reaches everybody again.
    pub(crate) fn heal(&self) {
        for machine in &self.machines {
            must(&machine.prefix, "nft flush chain inet cut input");
        }
    }
}

/// A new machine on a bridge of `hub`.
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

/// A machine on the hub's bridge, with a chain for cuts.
fn machine(hub: &Holder, index: usize) -> Holder {
    let machine = plugged_in(hub, "bridge", index, &address(index));
    must(&machine.prefix, "nft add table inet cut");
    let chain = "{ type filter hook input priority 0; }";
    let made = run(&machine.prefix, ["nft", "add", "chain", "inet", "cut", "input", chain]);
    assert_eq!(made.code, 0, "{}", made.stderr);
    machine
}

fn address(index: usize) -> String {
    format!("10.99.0.{}", index + 1)
}

/// Where a machine is, seen from a NAT.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Side {
    /// In 192.168.1.0/24.
    Inside,
    /// In 203.0.113.0/24.
    Outside,
}

/// Machines on both sides of a router that masquerades, and silently drops what it does not expect.
#[derive(Debug)]
pub(crate) struct Nat {
    /// Before the router, so that they end before it.
    machines: Vec<(Holder, String)>,
    router: Holder,
}

impl Nat {
    pub(crate) fn of(sides: &[Side]) -> Option<Self> {
        require(&["ip", "nft"])?;
        let router = Holder::try_new(&["--net"])?;
        let on_router = |line: &str| must(&router.prefix, line);
        for (bridge, network) in [("lan", "192.168.1"), ("wan", "203.0.113")] {
            on_router(&format!("ip link add {bridge} up type bridge"));
            on_router(&format!("ip address add {network}.254/24 dev {bridge}"));
        }
        // A packet of a forgotten connection does not create a new mapping.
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
        let machine = |(index, side): (usize, &Side)| {
            let (bridge, network) = match side {
                Side::Inside => ("lan", "192.168.1"),
                Side::Outside => ("wan", "203.0.113"),
            };
            let address = format!("{network}.{}", index + 1);
            let machine = plugged_in(&router, bridge, index, &address);
            must(&machine.prefix, &format!("ip route add default via {network}.254"));
            (machine, address)
        };
        Some(Self { machines: sides.iter().enumerate().map(machine).collect(), router })
    }

    /// What starts a program on each machine.
    pub(crate) fn prefixes(&self) -> Vec<Vec<String>> {
        self.machines.iter().map(|(machine, _)| machine.prefix.clone()).collect()
    }

    /// Where a daemon on each machine listens.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.machines.iter().map(|(_, address)| format!("{address}:9901")).collect()
    }

    /// Linux forgets the masqueraded connections of an address that is removed (nft(8)).
    pub(crate) fn expire_mappings(&self) {
        must(&self.router.prefix, "ip address flush dev wan");
        must(&self.router.prefix, "ip address add 203.0.113.254/24 dev wan");
    }

    /// As a home router that reconnects.
    pub(crate) fn change_public_address(&self) {
        must(&self.router.prefix, "ip address flush dev wan");
        must(&self.router.prefix, "ip address add 203.0.113.253/24 dev wan");
    }

    /// From now on the machines inside can be dialed from outside.
    pub(crate) fn route_inward(&self) {
        must(&self.router.prefix, "nft flush chain ip nat forward");
    }

    /// How many packets were sent to port 9901 of the router itself.
    pub(crate) fn calls_to_router(&self) -> u32 {
        counted(&must(&self.router.prefix, "nft list chain ip nat input"))
    }
}

/// The packets of the first counter in a listing of nft.
fn counted(listing: &str) -> u32 {
    let count = listing.split("packets ").nth(1).and_then(|rest| rest.split(' ').next());
    count.and_then(|count| count.parse().ok()).expect("a counter was set")
}
