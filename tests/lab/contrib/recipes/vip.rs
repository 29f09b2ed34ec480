//! Tests that the `vip` hook moves addresses between the machines of a test network, and that a
//! third machine learns of each move immediately.
//!
//! The tests inspect the kernel's address list and the third machine's neighbour table instead of
//! trusting the hook's output.

use std::fs::{self, File};

use rustix::process::Signal;

use super::{Bench, eventually, shipped};
use crate::lab::support::network::Network;
use crate::lab::support::own_network::{self, AWKWARD_ADDRESSES};
use crate::support::command::{Running, must};

const ADDRESSES: [&str; 2] = ["10.99.0.100", "fd00:99::100"];
/// The arguments of the hook that precede the event.
const ARGUMENTS: &str = "10.99.0.100 fd00:99::100 dev wire announce 2";

/// Two machines that can hold the addresses, and a third that uses them.
struct AddressLab {
    network: Network,
    /// The `Bench` of machine 0 and of machine 1, in which the hook runs. Machine 2 is the client,
    /// and runs no hook.
    holders: [Bench; 2],
}

impl AddressLab {
    /// Creates the three machines. Returns `None` if the test must be skipped.
    fn new() -> Option<Self> {
        let bench = Bench::empty();
        let network = Network::of(3)?;
        for (index, machine) in network.prefixes().iter().enumerate() {
            must(machine, &format!("ip address add fd00:99::{}/64 dev wire nodad", index + 1));
        }

        // Keep the client (machine 2) from sending neighbour probes for a floating address while no
        // machine has it. An unanswered probe would mark the neighbour entry as failed, and Linux
        // ignores announcements for a failed entry.
        let delay_probes = "ip ntable change name ndisc_cache dev wire delay_probe 600000";
        must(&network.prefixes()[2], delay_probes);

        let holders = [0, 1].map(|index: usize| bench.moved(&network.prefixes()[index]));
        Some(Self { network, holders })
    }

    /// Returns the command prefix that runs a program on machine `index`.
    fn machine(&self, index: usize) -> Vec<String> {
        self.network.prefixes().swap_remove(index)
    }

    /// Runs the hook for `event` on machine `index`, and asserts that it succeeds.
    fn run_hook(&self, index: usize, event: &str) {
        let arguments = format!("{ARGUMENTS} {event} {event} shop");
        let outcome = self.holders[index].run("vip", &arguments);
        assert_eq!(outcome.code, 0, "{arguments} on {index}: {}{}", outcome.stdout, outcome.stderr);
    }

    /// Returns whether `address` is configured on machine `index`.
    fn has(&self, index: usize, address: &str) -> bool {
        !must(&self.machine(index), &format!("ip -o address show to {address}")).is_empty()
    }

    /// Returns which floating addresses the machines 0 and 1 have. `held()[m][a]` is true if
    /// machine `m` has `ADDRESSES[a]`.
    fn held(&self) -> [[bool; 2]; 2] {
        [0, 1].map(|index| ADDRESSES.map(|address| self.has(index, address)))
    }

    /// Pings both addresses from the third machine, and panics unless they reply.
    fn ping_from_client(&self) {
        for address in ADDRESSES {
            must(&self.machine(2), &format!("ping -q -c 1 -W 60 {address}"));
        }
    }

    /// Waits until the client's neighbour table maps both floating addresses to machine `index`.
    /// The client, machine 2, sends nothing meanwhile, so only an announcement can update its
    /// table.
    fn await_announcement(&self, index: usize) {
        let link = must(&self.machine(index), "ip -o link show dev wire");
        let fields: Vec<_> = link.split_whitespace().collect();
        let label_index = fields.iter().position(|word| *word == "link/ether").unwrap();
        let mac_address = fields[label_index + 1];

        for address in ADDRESSES {
            eventually(&format!("the client maps {address} to machine {index}"), || {
                must(&self.machine(2), &format!("ip neigh show to {address}")).contains(mac_address)
            });
        }
    }
}

#[test]
fn addresses_move_at_once_in_both_directions() {
    let Some(scene) = AddressLab::new() else { return };
    scene.run_hook(0, "backup");
    scene.run_hook(1, "backup");
    assert_eq!(scene.held(), [[false; 2]; 2]);

    scene.run_hook(0, "master");
    assert_eq!(scene.held(), [[true; 2], [false; 2]]);
    scene.ping_from_client();
    scene.await_announcement(0);

    for (from, to) in [(0, 1), (1, 0)] {
        scene.run_hook(from, "no_quorum");
        assert_eq!(scene.held(), [[false; 2]; 2]);
        scene.run_hook(to, "master");
        scene.await_announcement(to);
        scene.ping_from_client();
    }
}

#[test]
fn master_can_run_twice_and_other_events_remove_an_address_of_any_prefix_length() {
    let Some(scene) = AddressLab::new() else { return };
    scene.run_hook(0, "master");
    scene.run_hook(0, "master");
    assert_eq!(scene.held()[0], [true; 2]);
    let shown = must(&scene.machine(0), "ip -o -6 address show to fd00:99::100");
    assert!(shown.contains("nodad") && shown.contains("deprecated"), "{shown}");

    // The hook also removes a second copy of the address with another prefix length.
    must(&scene.machine(0), "ip address add 10.99.0.100/24 dev wire");
    scene.run_hook(0, "backup");
    assert_eq!(scene.held()[0], [false; 2]);

    // An unknown event removes the address too, even if the hook did not add it.
    must(&scene.machine(0), "ip address add fd00:99::100/64 dev wire");
    scene.run_hook(0, "what-nobody-knows");
    assert_eq!(scene.held()[0], [false; 2]);
}

#[test]
fn the_hook_accepts_keepalived_arguments_and_reads_its_addresses_from_a_file() {
    let Some(scene) = AddressLab::new() else { return };
    let file = scene.holders[0].file("vip.conf");
    fs::write(&file, format!("# comment\n\n{ARGUMENTS} # here\n")).unwrap();

    for (state, is_held) in [("MASTER", true), ("FAULT", false), ("BACKUP", false)] {
        let arguments = format!("from {} INSTANCE shop {state} 100", file.display());
        assert_eq!(scene.holders[0].run("vip", &arguments).code, 0, "{arguments}");
        assert_eq!(scene.held()[0], [is_held; 2], "{arguments}");
    }
}

#[test]
fn the_check_event_reports_a_missing_address_without_adding_it() {
    let Some(scene) = AddressLab::new() else { return };
    let arguments = format!("{ARGUMENTS} check master shop");
    scene.holders[0].run("vip", &arguments).refused(1, &["has gone from wire"]);
    assert_eq!(scene.held()[0], [false; 2]);

    scene.run_hook(0, "master");
    scene.holders[0].run("vip", &arguments).refused(0, &[]);

    must(&scene.machine(0), "ip address del 10.99.0.100/32 dev wire");
    scene.holders[0].run("vip", &arguments).refused(1, &["10.99.0.100/32 has gone from wire"]);
}

#[test]
fn removing_an_address_keeps_the_other_addresses_of_its_subnet() {
    let Some(scene) = AddressLab::new() else { return };
    let arguments = "10.98.0.100/24 dev wire announce 1";
    assert_eq!(scene.holders[0].run("vip", &format!("{arguments} master")).code, 0);

    must(&scene.machine(0), "ip address add 10.98.0.1/24 dev wire");
    assert_eq!(scene.holders[0].run("vip", &format!("{arguments} backup")).code, 0);
    assert!(scene.has(0, "10.98.0.1") && !scene.has(0, "10.98.0.100"));
}

#[test]
fn the_hook_preserves_the_network_configuration_with_and_without_a_lease() {
    let Some(scene) = AddressLab::new() else { return };
    let bench = &scene.holders[0];
    let machine = scene.machine(0);
    own_network::set_up(&machine);
    let before = own_network::configuration(&machine);

    // A wrapper command that makes /proc/sys read-only, as the shipped systemd unit does.
    let sandboxed = "mount --bind -o ro /proc/sys /proc/sys && exec \"$@\"";
    let sandbox = ["unshare", "--mount", "sh", "-c", sandboxed, "sh"];

    // Run the hook without a lease, with a lease of 4 s, and without a lease inside the sandbox.
    for (lease, sandbox) in [("", &[][..]), ("4000", &[]), ("", &sandbox)] {
        let run_hook = |event: &str| {
            let arguments = format!("{} announce 1 {event}", AWKWARD_ADDRESSES.join(" "));
            let mut line = bench.line(&shipped("vip"), &arguments, 7);
            let socket = format!("QUORATE_SOCKET={}", bench.file("socket").display());

            // `line` begins with `env -i`. Insert two more environment variables right after that.
            // Then prefix the whole line with the sandbox command, if there is one.
            line.splice(2..2, [format!("QUORATE_LEASE_MS={lease}"), socket]);
            line.splice(0..0, sandbox.iter().map(|word| (*word).to_owned()));

            // Send the hook's output to a file, not to a pipe. When the hook is given a lease, it
            // leaves a background process behind, which would keep a pipe open forever.
            let log = File::create(bench.file("log")).unwrap();
            let code = Running::start(&bench.prefix, line, log).wait();
            assert_eq!(code, 0, "{}", fs::read_to_string(bench.file("log")).unwrap());
        };

        run_hook("master");
        // Catch a failed assertion, so that the `backup` event below still runs.
        let undisturbed =
            std::panic::catch_unwind(|| own_network::assert_undisturbed(&machine, &before));
        must(&machine, "ip address add 10.6.0.1/24 dev lan");
        run_hook("backup");
        assert!(undisturbed.is_ok());

        // The hook's `backup` event must not remove an address that somebody else has added, here
        // 10.6.0.1. This command fails if the address is gone.
        must(&machine, "ip address del 10.6.0.1/24 dev lan");
        own_network::assert_same(&own_network::configuration(&machine), &before);
    }
}

#[test]
fn the_hook_leaves_no_address_behind_if_it_cannot_add_all_of_them() {
    let Some(scene) = AddressLab::new() else { return };
    let arguments = format!("{ARGUMENTS} 10.99.0.101 dev nowhere master master shop");
    scene.holders[0].run("vip", &arguments).refused(1, &["no interface nowhere"]);
    assert_eq!(scene.held()[0], [false; 2]);

    must(&scene.machine(0), "ip link set wire down");
    let arguments = format!("{ARGUMENTS} master master shop");
    scene.holders[0].run("vip", &arguments).refused(1, &["wire is down"]);
    assert_eq!(scene.held()[0], [false; 2]);
}

#[test]
fn a_hook_that_is_terminated_while_announcing_removes_its_addresses() {
    let Some(scene) = AddressLab::new() else { return };
    let bench = &scene.holders[0];
    let arguments = ARGUMENTS.replace("announce 2", "announce 99 master");
    let log = File::create(bench.file("log")).unwrap();
    let mut hook = Running::start(&bench.prefix, bench.line(&shipped("vip"), &arguments, 7), log);
    eventually("the hook has added both addresses", || scene.held()[0] == [true; 2]);

    hook.signal(Signal::TERM);
    assert_eq!(hook.wait(), 1);
    assert_eq!(scene.held()[0], [false; 2]);
}

#[test]
fn the_hook_rejects_invalid_arguments() {
    let bench = Bench::empty();
    let refused = [
        ("10.99.0.100 dev wire", "no event"),
        ("10.99.0.100 backup", "no 'dev INTERFACE'"),
        ("dev wire backup", "addresses before"),
        ("10.99.0.100 dev wire announce 0 backup", "announce needs a number"),
        ("from /nowhere/vip.conf backup", "cannot read"),
    ];

    for (arguments, why) in refused {
        bench.run("vip", arguments).refused(2, &[why]);
    }
}

#[test]
fn a_manual_check_shows_each_address_and_changes_nothing() {
    let Some(scene) = AddressLab::new() else { return };
    let shown = scene.holders[0].run("vip", &format!("{ARGUMENTS} check")).printed();
    assert_eq!(
        shown,
        "10.99.0.100/32 on wire: absent
fd00:99::100/128 on wire: absent
"
    );
    assert_eq!(scene.held()[0], [false; 2]);
}
