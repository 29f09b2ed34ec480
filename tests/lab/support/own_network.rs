//! Sets up a network configuration that is easily disturbed by adding or removing addresses, and
//! compares snapshots of that configuration.

use crate::support::command::{must, run};

/// The script that creates two interfaces. `lan` has addresses, and routes with and without
/// lifetimes. `wan` has routes but no address.
const SET_UP: &str = "
    for name in lan wan; do
        ip link add $name type veth peer name $name-peer
        for end in $name $name-peer; do ip link set $end addrgenmode none; ip link set $end up; done
        sysctl -qw net.ipv4.conf.$name.promote_secondaries=0
    done
    sysctl -qw net.ipv4.conf.all.promote_secondaries=0
    ip address add 10.1.0.1/16 dev lan
    ip address add 10.1.0.2/16 dev lan
    ip address add 2001:db8:1::1/64 dev lan nodad
    ip address add 2001:db8:3::1/64 dev lan nodad valid_lft 9000 preferred_lft 9000
    ip route add default via 10.1.0.254
    ip route add default via 2001:db8:1::fe
    ip route add 2001:db8:4::/64 dev lan metric 256 expires 9000
    ip route add 2001:db8:5::/64 dev lan metric 256
    ip route add 10.2.0.0/16 via 10.1.5.1 table 9
    ip route add 10.3.0.0/16 dev wan mtu 1400
    ip route add 10.4.0.0/16 via 10.3.0.1 dev wan table 9
    ip route add 10.5.0.0/16 via 10.5.0.1 dev wan onlink metric 9
    ip rule add from 10.1.0.2 table 9
    for name in lan wan; do until ip link show $name | grep -q 'state UP'; do sleep 0.05; done; done
";

/// The script that prints the network configuration. The function `configuration` runs it.
const SHOW: &str = "
    ip -o address show | grep -v ' inet6 fe80:.* scope link'
    ip -o -4 route show table all
    ip -o -6 route show table all | grep -v '^local fe80:'
    ip -4 rule; ip -6 rule
    cd /proc/sys/net
    grep -rs . ipv4/conf/all ipv[46]/conf/lan ipv[46]/conf/wan
    for to in 10.1.5.9 10.1.0.9 192.0.2.9 2001:db8:1::9 2001:db8:3::9 2001:db8:77::9; do
        ip -o route get $to | sed -E 's/.* (src [^ ]+).*/'$to' \\1/'
    done
";

/// Service addresses that are likely to disturb the machine's network configuration. Some are in
/// the machine's own networks, some overlap with them, and some lie outside. Some are on `wan`, an
/// interface without an address of its own.
pub(crate) const AWKWARD_ADDRESSES: [&str; 12] = [
    "10.1.0.100/16 dev lan",
    "10.1.0.101/32 dev lan",
    "10.1.5.100/24 dev lan",
    "10.6.0.100/24 dev lan",
    "10.6.0.101/24 dev lan",
    "203.0.113.2/29 dev wan",
    "2001:db8:1::100/64 dev lan",
    "2001:db8:1::101/128 dev lan",
    "2001:db8:3::100/64 dev lan",
    "2001:db8:4::100/64 dev lan",
    "2001:db8:5::100/64 dev lan",
    "2001:db8:6::100/64 dev wan",
];

/// Applies `SET_UP` to a machine. Here and below, `machine` is the command prefix that starts a
/// program on that machine.
pub(crate) fn set_up(machine: &[String]) {
    let outcome = run(machine, ["sh", "-ec", SET_UP]);
    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
}

/// Returns a snapshot of the machine's network configuration: its addresses in order, routes,
/// rules, sysctls, and the source addresses that it chooses for some destinations.
///
/// Lifetimes count down, so only their number of digits is kept. Automatic link-local addresses are
/// omitted, because they take a second to become valid.
pub(crate) fn configuration(machine: &[String]) -> Vec<String> {
    // For example, the lifetime `8997sec` becomes `NNNN`.
    let mask_lifetime = |word: &str| match word.strip_suffix("sec") {
        Some(number) => "N".repeat(number.len()),
        None => word.to_owned(),
    };
    let normalize =
        |line: &str| line.split_whitespace().map(mask_lifetime).collect::<Vec<_>>().join(" ");
    run(machine, ["sh", "-c", SHOW]).printed().lines().map(normalize).collect()
}

/// Asserts that two snapshots from `configuration` are equal, and prints the lines that differ.
#[track_caller]
pub(crate) fn assert_same(found: &[String], expected: &[String]) {
    let lost = lacking(found, expected);
    let new = lacking(expected, found);
    assert!(found == expected, "lost: {lost:#?}\nnew: {new:#?}");
}

/// Asserts that the machine still has everything in the configuration snapshot `before`. Also
/// asserts that it has direct routes to the new networks of the `AWKWARD_ADDRESSES`. Call this
/// while those addresses are assigned.
#[track_caller]
pub(crate) fn assert_undisturbed(machine: &[String], before: &[String]) {
    let now = configuration(machine);
    let mut lost = lacking(&now, before);
    // Ignore the sysctl `promote_secondaries`. quorate turns it on deliberately while one of
    // quorate's addresses is on the interface.
    lost.retain(|line| !line.contains("promote_secondaries"));
    assert!(lost.is_empty(), "{lost:#?}");

    for neighbour in ["10.6.0.9", "203.0.113.1", "2001:db8:6::9"] {
        let route = must(machine, &format!("ip route get {neighbour}"));
        assert!(!route.contains("via"), "{route}");
    }
}

/// Returns the lines of `wanted` that are missing from `lines`.
fn lacking<'a>(lines: &[String], wanted: &'a [String]) -> Vec<&'a String> {
    wanted.iter().filter(|line| !lines.contains(line)).collect()
}
