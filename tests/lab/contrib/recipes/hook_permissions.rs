//! Tests under a real systemd that the shipped unit file permits what the shipped hooks need to do.

use std::path::Path;

use super::inits::Machine;
use super::{eventually, shipped};
use crate::support::command::QUORATE;

const VIP: &str = "[/etc/quorate/hooks/vip, 192.0.2.10, \"2001:db8::10\", dev, eth0]";

#[test]
fn a_virtual_address_follows_mastership_under_the_shipped_unit() {
    let Some(machine) = Machine::alone("systemd") else { return };
    machine.install("usr/local/bin/quorate", Path::new(QUORATE));
    machine.install("etc/quorate/hooks/vip", &shipped("vip"));
    machine.must("ip link set lo up");
    machine.must("ip link add eth0 type veth peer name switch");
    machine.must("ip link set switch up");
    machine.must("ip link set eth0 up");

    let line = machine.must("quorate init --name alpha --advertise 127.0.0.1:9901 --cluster shop");
    machine.write("etc/quorate/cluster.yaml", &line);
    machine.must("quorate init --from /etc/quorate/cluster.yaml");
    let mut settings = machine.must("cat /etc/quorate/node.yaml");
    settings.push_str(&format!("hooks:\n  master: {VIP}\n  check: {VIP}\n  backup: {VIP}\n"));
    machine.write("etc/quorate/node.yaml", &settings);
    machine.must("quorate init-files systemd --root /");

    let has = |address: &str| !machine.must(&format!("ip -o address show to {address}")).is_empty();
    machine.must("systemctl start quorate");
    let log = || machine.run("journalctl --no-pager -u quorate").stdout;
    for address in ["192.0.2.10", "2001:db8::10"] {
        eventually(&format!("the master has {address}\n{}", log()), || has(address));
    }
    eventually("the hook has succeeded", || {
        machine.must("quorate events --json").contains("\"hook-ok\"")
    });

    machine.must("systemctl stop quorate");
    assert!(!has("192.0.2.10") && !has("2001:db8::10"), "{}", log());
}
