//! The hook `vip` moves addresses between machines of a test network, and a third machine notices
//! at once.
//!
//! The kernel and the neighbour are asked, not the hook.

use std::fs::{self, File};

use rustix::process::Signal;

use super::{Bench, eventually, shipped};
use crate::lab::support::network::Network;
use crate::lab::support::own_network::{self, AWKWARD_ADDRESSES};
use crate::support::command::{Running, must};

const ADDRESSES: [&str; 2] = ["10.99.0.100", "fd00:99::100"];
const WORDS: &str = "10.99.0.100 fd00:99::100 dev wire announce 2";

/// Two machines that can hold the addresses, and a third that uses them.
struct AddressLab {
    network: Network,
    holders: [Bench; 2],
}

impl AddressLab {
    fn new() -> Option<Self> {
        let bench = Bench::empty();
        let network = Network::of(3)?;
        for (index, machine) in network.prefixes().iter().enumerate() {
            must(machine, &format!("ip address add fd00:99::{}/64 dev wire nodad", index + 1));
        }
        // The third machine must not probe while neither has the address: its entry would fail, and
        // Linux does not revive a failed entry for an announcement.
        let patient = "ip ntable change name ndisc_cache dev wire delay_probe 600000";
        must(&network.prefixes()[2], patient);
        let holders = [0, 1].map(|index: usize| bench.moved(&network.prefixes()[index]));
        Some(Self { network, holders })
    }

    fn machine(&self, index: usize) -> Vec<String> {
        self.network.prefixes().swap_remove(index)
    }

    /// The hook ends well there.
    fn told(&self, index: usize, event: &str) {
        let words = format!("{WORDS} {event} {event} shop");
        let outcome = self.holders[index].run("vip", &words);
        assert_eq!(outcome.code, 0, "{words} on {index}: {}{}", outcome.stdout, outcome.stderr);
    }

    /// Whether that machine has that address.
    fn has(&self, index: usize, address: &str) -> bool {
        !must(&self.machine(index), &format!("ip -o address show to {address}")).is_empty()
    }

    fn held(&self) -> [[bool; 2]; 2] {
        [0, 1].map(|index| ADDRESSES.map(|address| self.has(index, address)))
    }

    /// The third machine speaks with whoever has the addresses.
    fn are_used(&self) {
        for address in ADDRESSES {
            must(&self.machine(2), &format!("ping -q -c 1 -W 60 {address}"));
        }
    }

    /// That the third machine, which does nothing, learns where the addresses are now.
    fn are_known_to_be_on(&self, index: usize) {
        let link = must(&self.machine(index), "ip -o link show dev wire");
        let words: Vec<_> = link.split_whitespace().collect();
        let at = words.iter().position(|word| *word == "link/ether").unwrap();
        for address in ADDRESSES {
            eventually(&format!("{address} is known to be on {index}"), || {
                must(&self.machine(2), &format!("ip neigh show to {address}"))
                    .contains(words[at + 1])
            });
        }
    }
}

#[test]
fn addresses_move_at_once_in_both_directions() {
    let Some(scene) = AddressLab::new() else { return };
    scene.told(0, "backup");
    scene.told(1, "backup");
    assert_eq!(scene.held(), [[false; 2]; 2]);
    scene.told(0, "master");
    assert_eq!(scene.held(), [[true; 2], [false; 2]]);
    scene.are_used();
    scene.are_known_to_be_on(0);
    for (from, to) in [(0, 1), (1, 0)] {
        scene.told(from, "no_quorum");
        assert_eq!(scene.held(), [[false; 2]; 2]);
        scene.told(to, "master");
        scene.are_known_to_be_on(to);
        scene.are_used();
    }
}

#[test]
fn an_address_can_be_given_and_taken_twice_and_with_another_length() {
    let Some(scene) = AddressLab::new() else { return };
    scene.told(0, "master");
    scene.told(0, "master");
    assert_eq!(scene.held()[0], [true; 2]);
    let shown = must(&scene.machine(0), "ip -o -6 address show to fd00:99::100");
    assert!(shown.contains("nodad") && shown.contains("deprecated"), "{shown}");
    // One more of the same, and one that somebody else added.
    must(&scene.machine(0), "ip address add 10.99.0.100/24 dev wire");
    scene.told(0, "backup");
    assert_eq!(scene.held()[0], [false; 2]);
    must(&scene.machine(0), "ip address add fd00:99::100/64 dev wire");
    scene.told(0, "what-nobody-knows");
    assert_eq!(scene.held()[0], [false; 2]);
}

#[test]
fn the_words_of_keepalived_and_a_file_of_words_do_as_well() {
    let Some(scene) = AddressLab::new() else { return };
    let file = scene.holders[0].file("vip.conf");
    fs::write(&file, format!("# comment\n\n{WORDS} # here\n")).unwrap();
    for (state, is_held) in [("MASTER", true), ("FAULT", false), ("BACKUP", false)] {
        let words = format!("from {} INSTANCE shop {state} 100", file.display());
        assert_eq!(scene.holders[0].run("vip", &words).code, 0, "{words}");
        assert_eq!(scene.held()[0], [is_held; 2], "{words}");
    }
}

#[test]
fn what_is_missing_is_noticed_and_left_to_whoever_may_set_it_up() {
    let Some(scene) = AddressLab::new() else { return };
    let words = format!("{WORDS} check master shop");
    scene.holders[0].run("vip", &words).refused(1, &["has gone from wire"]);
    assert_eq!(scene.held()[0], [false; 2]);
    scene.told(0, "master");
    scene.holders[0].run("vip", &words).refused(0, &[]);
    must(&scene.machine(0), "ip address del 10.99.0.100/32 dev wire");
    scene.holders[0].run("vip", &words).refused(1, &["10.99.0.100/32 has gone from wire"]);
}

#[test]
fn taking_an_address_away_leaves_the_others_of_its_network() {
    let Some(scene) = AddressLab::new() else { return };
    let words = "10.98.0.100/24 dev wire announce 1";
    assert_eq!(scene.holders[0].run("vip", &format!("{words} master")).code, 0);
    must(&scene.machine(0), "ip address add 10.98.0.1/24 dev wire");
    assert_eq!(scene.holders[0].run("vip", &format!("{words} backup")).code, 0);
    assert!(scene.has(0, "10.98.0.1") && !scene.has(0, "10.98.0.100"));
}

#[test]
fn the_configuration_of_the_machine_stays_as_it_was_with_and_without_a_lease() {
    let Some(scene) = AddressLab::new() else { return };
    let (bench, machine) = (&scene.holders[0], scene.machine(0));
    own_network::set_up(&machine);
    let before = own_network::configuration(&machine);
    // The shipped systemd unit makes /proc/sys read-only.
    let sandboxed = "mount --bind -o ro /proc/sys /proc/sys && exec \"$@\"";
    let sandbox = ["unshare", "--mount", "sh", "-c", sandboxed, "sh"];
    for (lease, sandbox) in [("", &[][..]), ("4000", &[]), ("", &sandbox)] {
        let tell = |event: &str| {
            let words = format!("{} announce 1 {event}", AWKWARD_ADDRESSES.join(" "));
            let mut line = bench.line(&shipped("vip"), &words, 7);
            let socket = format!("QUORATE_SOCKET={}", bench.file("socket").display());
            line.splice(2..2, [format!("QUORATE_LEASE_MS={lease}"), socket]);
            line.splice(0..0, sandbox.iter().map(|word| (*word).to_owned()));
            // The holder keeps the output open.
            let log = File::create(bench.file("log")).unwrap();
            let code = Running::start(&bench.prefix, line, log).wait();
            assert_eq!(code, 0, "{}", fs::read_to_string(bench.file("log")).unwrap());
        };
        tell("master");
        let held = std::panic::catch_unwind(|| own_network::assert_undisturbed(&machine, &before));
        must(&machine, "ip address add 10.6.0.1/24 dev lan");
        tell("backup");
        assert!(held.is_ok());
        // It was added behind the addresses of the hook, and is still there.
        must(&machine, "ip address del 10.6.0.1/24 dev lan");
        own_network::assert_same(&own_network::configuration(&machine), &before);
    }
}

#[test]
fn nothing_stays_of_addresses_that_cannot_all_be_given() {
    let Some(scene) = AddressLab::new() else { return };
    let words = format!("{WORDS} 10.99.0.101 dev nowhere master master shop");
    scene.holders[0].run("vip", &words).refused(1, &["no interface nowhere"]);
    assert_eq!(scene.held()[0], [false; 2]);
    must(&scene.machine(0), "ip link set wire down");
    let words = format!("{WORDS} master master shop");
    scene.holders[0].run("vip", &words).refused(1, &["wire is down"]);
    assert_eq!(scene.held()[0], [false; 2]);
}

#[test]
fn a_hook_that_is_ended_half_way_takes_its_addresses_with_it() {
    let Some(scene) = AddressLab::new() else { return };
    let bench = &scene.holders[0];
    let words = WORDS.replace("announce 2", "announce 99 master");
    let log = File::create(bench.file("log")).unwrap();
    let mut hook = Running::start(&bench.prefix, bench.line(&shipped("vip"), &words, 7), log);
    eventually("both are there", || scene.held()[0] == [true; 2]);
    hook.signal(Signal::TERM);
    assert_eq!(hook.wait(), 1);
    assert_eq!(scene.held()[0], [false; 2]);
}

#[test]
fn words_that_make_no_sense_change_nothing() {
    let bench = Bench::empty();
    let refused = [
        ("10.99.0.100 dev wire", "no event"),
        ("10.99.0.100 backup", "no 'dev INTERFACE'"),
        ("dev wire backup", "addresses before"),
        ("10.99.0.100 dev wire announce 0 backup", "announce needs a number"),
        ("from /nowhere/vip.conf backup", "cannot read"),
    ];
    for (words, why) in refused {
        bench.run("vip", words).refused(2, &[why]);
    }
}

#[test]
fn a_check_by_hand_shows_each_address_and_changes_nothing() {
    let Some(scene) = AddressLab::new() else { return };
    let shown = scene.holders[0].run("vip", &format!("{WORDS} check")).printed();
    assert_eq!(
        shown,
        "10.99.0.100/32 on wire: absent
fd00:99::100/128 on wire: absent
"
    );
    assert_eq!(scene.held()[0], [false; 2]);
}
