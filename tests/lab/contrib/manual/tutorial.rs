//! Plays the tutorial on three machines with real inits, one of each kind, that share a network.
//! Nothing of quorate is simulated. A shell stands in for nginx, and a fourth machine for ntfy.
//!
//! A hidden line of the page lengthens `timing.stop`. On a busy host, OpenRC needs more than the
//! default time to stop nginx. The unplugged master then rightly raises an alarm, which `doctor`
//! shows for an hour.

use std::os::unix::fs::MetadataExt;
use std::{fs, thread};

use super::lab::{may_repeat, missing};
use super::script::{Step, steps};
use crate::lab::contrib::recipes::inits::{INITS, Machine, WILLING};
use crate::lab::support::network::Network;
use crate::lab::support::stub_site::StubSite;
use crate::support::command::run;
use crate::support::pages::{self, Piece};
use crate::support::polling::eventually;

const PAGE: &str = "contrib/doc/tutorial.md";
const NAMES: [&str; 3] = ["alpha", "bravo", "charlie"];

struct Machines {
    machines: Vec<Machine>,
    /// Stands in for ntfy. `doctor` would warn if it were on the host of the shop.
    site: StubSite,
    shop: StubSite,
    network: Network,
    /// The newest token that was printed.
    token: String,
}

/// The machines end with the test, and their logs with them.
#[expect(clippy::print_stderr, reason = "the output of a test that has failed")]
impl Drop for Machines {
    fn drop(&mut self) {
        for (index, machine) in self.machines.iter().enumerate().filter(|_| thread::panicking()) {
            eprintln!("{} has the address, and runs nginx: {:?}", NAMES[index], self.holds(index));
            for command in ["quorate status", "quorate events"] {
                eprintln!("{}", machine.run(command).stdout);
            }
        }
    }
}

impl Machines {
    /// As the packages leave them.
    fn installed() -> Option<Self> {
        let network = Network::of(NAMES.len() + 2)?;
        let with = INITS.into_iter().zip(network.prefixes());
        let machines: Vec<_> = with.map_while(|(init, net)| Machine::of(init, &net)).collect();
        if machines.len() < INITS.len() {
            return None;
        }
        for (machine, name) in machines.iter().zip(NAMES) {
            machine.must(&format!("hostname {name}"));
            // The service is installed by the command that the refusal names.
            let refusal = machine.run("quorate init --cluster shop --start");
            refusal.refused(69, &["nothing was changed", "has no service quorate"]);
            machine.run(refusal.stderr.lines().last().unwrap()).refused(0, &["NAME --start"]);
            machine.run("quorate status").refused(69, &["No node is set up here", "remote.md"]);
            machine.define("nginx", WILLING);
        }
        let site = StubSite::on(network.listener(NAMES.len()));
        let shop = StubSite::on(network.listener(NAMES.len() + 1));
        Some(Self { machines, site, shop, network, token: String::new() })
    }

    fn index(name: &str) -> usize {
        NAMES.iter().position(|it| *it == name).expect("the page names one of its machines")
    }

    fn types(&mut self, name: &str, line: &str, answer: &[&str]) {
        let Err(wrong) = self.shell(name, line, answer) else { return };
        assert!(may_repeat(line), "{wrong}");
        eventually(&wrong, || self.shell(name, line, answer).ok());
    }

    fn shell(&mut self, name: &str, line: &str, answer: &[&str]) -> Result<(), String> {
        let site = format!("http://{}", self.site.address);
        let typed = line.replace("10.0.0.", "10.99.0.").replace("qj1_…", &self.token);
        let typed = typed.replace("https://ntfy.sh", &site);
        let typed =
            typed.replace("https://shop.example.net", &format!("http://{}", self.shop.address));
        // There is no terminal here. `daemon::services::pull` tests the question.
        let typed = typed.replace("service pull", "service pull --yes");
        let script = format!("exec 2>&1\n{typed}");
        let outcome = run(&self.machines[Self::index(name)].prefix, ["sh", "-c", &script]);
        let said = outcome.stdout.replace("10.99.0.", "10.0.0.");
        if let Some(token) = said.split_whitespace().find(|word| word.starts_with("qj1_")) {
            token.clone_into(&mut self.token);
        }
        let wrong = match missing(&said, answer) {
            Some(line) => format!("it does not say `{line}`"),
            None if outcome.code == 0 => return Ok(()),
            None => format!("it ends with {}", outcome.code),
        };
        Err(format!("on {name}: {line}\n{wrong}, but:\n{said}"))
    }

    fn scene(&mut self, words: &[&str]) {
        match words {
            ["unplug", name] => self.network.unplug(Self::index(name)),
            ["plug", name] => self.network.plug_in(Self::index(name)),
            ["holds", name] => self.await_holder(Self::index(name)),
            ["replaces", lost, name] => self.await_successor(Self::index(lost), Self::index(name)),
            ["site", "received", words @ ..] => eventually(&format!("{words:?} arrives"), || {
                (self.site.received(words) > 0).then_some(())
            }),
            _ => panic!("the page has an unknown hidden line: {words:?}"),
        }
    }

    /// Whether a machine has the address, and whether it runs nginx.
    fn holds(&self, index: usize) -> [bool; 2] {
        let machine = &self.machines[index];
        let has_address = machine.must("ip address").contains("10.99.0.100");
        [has_address, machine.count("nginx") > 0]
    }

    fn await_holder(&self, holder: usize) {
        eventually(&format!("only {} has the service", NAMES[holder]), || {
            (0..NAMES.len()).all(|it| self.holds(it) == [it == holder; 2]).then_some(())
        });
    }

    /// The preferred successor has a lead of 50 ms, which a busy machine can use up. The page then
    /// goes on as if it had won.
    fn await_successor(&self, lost: usize, preferred: usize) {
        let holder =
            eventually(&format!("only a successor of {} has the service", NAMES[lost]), || {
                let all: Vec<_> = (0..NAMES.len()).map(|it| self.holds(it)).collect();
                let holder = all.iter().position(|it| *it == [true; 2]).filter(|it| *it != lost)?;
                (all.iter().flatten().filter(|it| **it).count() == 2).then_some(holder)
            });
        if holder != preferred {
            let transfer = format!("quorate transfer {}", NAMES[preferred]);
            eventually(&transfer, || {
                (self.machines[holder].run(&transfer).code == 0).then_some(())
            });
            self.await_holder(preferred);
        }
    }

    /// Refusals that must leave the token valid.
    fn before_join(&mut self, name: &str, line: &str) {
        let machine = &self.machines[Self::index(name)];
        let join = line.replace("qj1_…", &self.token);
        let as_nobody = format!("setpriv --reuid 65534 --regid 65534 --clear-groups {join}");
        machine.run(&as_nobody).refused(77, &["nothing was changed", "needs root"]);
        let elsewhere = format!("{join} --state-dir /tmp/state");
        machine.run(&elsewhere).refused(78, &["nothing was changed", "leave out --state-dir"]);
        let taken = self.network.listener(Self::index(name));
        let on_taken = format!("{join} --advertise {}", taken.local_addr().unwrap());
        machine.run(&on_taken).refused(73, &["nothing was changed", "cannot listen"]);
        assert!(!machine.file("etc/quorate/node.yaml").exists());
    }
}

#[test]
fn the_tutorial_is_as_it_says_under_three_real_inits() {
    let Some(mut lab) = Machines::installed() else { return };
    for step in steps(&pages::page(PAGE).text) {
        match step {
            Step::Begin { .. } | Step::End | Step::Idle(..) => {}
            Step::Scene(words) => lab.scene(&words),
            Step::Hidden(name, line) => lab.types(name, line, &[]),
            Step::Type(name, typed) => {
                let line = typed.text();
                if line.starts_with("quorate join") {
                    lab.before_join(name, &line);
                }
                lab.types(name, &line, &typed.answer);
                if line.contains("--start") {
                    // A second time it has the same result.
                    lab.types(name, &line, &typed.answer[typed.answer.len() - 2..]);
                }
            }
            Step::Log(..) => panic!("the tutorial quotes no log"),
            Step::File(..) => panic!("the tutorial installs no file"),
        }
    }
    let charlie = &lab.machines[2];
    charlie.must("quorate transfer alpha");
    charlie.must("quorate service remove web");
    let joined = charlie.must(&format!("quorate join {} --start", lab.token));
    assert!(joined.contains("quorate service pull"), "{joined}");
    eventually("it has pulled", || {
        (charlie.run("quorate service pull --yes").code == 0).then_some(())
    });
    let at_boot = [
        "etc/runlevels/default/quorate",
        "etc/service/quorate",
        "etc/systemd/system/multi-user.target.wants/quorate.service",
    ];
    for (index, machine) in lab.machines.iter().enumerate() {
        assert!(machine.file(at_boot[index]).is_symlink(), "{}", INITS[index]);
        let transfer = format!("quorate transfer {}", NAMES[index]);
        eventually("it is master", || {
            let is_done = |line: &str| machine.run(line).code == 0;
            (is_done("quorate is-master") || is_done(&transfer)).then_some(())
        });
        lab.await_holder(index);
        machine.order("stop", "quorate");
        assert_eq!(lab.holds(index), [false; 2], "{}", INITS[index]);
        machine.order("start", "quorate");
    }
}

#[test]
fn start_gives_the_state_to_the_user_of_the_service_and_founds_no_second_cluster() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.must("ip link set lo up");
    machine.must("quorate init-files openrc --root /");
    machine.write("etc/conf.d/quorate", "quorate_user=\"nobody\"\n");
    machine.must("rc-update -u");
    machine.run("quorate init --cluster shop --start").refused(78, &["--advertise ADDRESS:9901"]);
    let init = |name: &str| {
        machine.run(&format!("quorate init --cluster {name} --start --advertise 127.0.0.1"))
    };
    for _ in 0..2 {
        assert!(init("shop").printed().contains("127.0.0.1:9901: master of shop"));
    }
    machine.must("quorate node set openrc address=192.0.2.44");
    let is_warned = || init("shop").stderr.contains("192.0.2.44:9901 is not an address of this");
    assert!(is_warned());
    machine.must("ip address add 192.0.2.44/32 dev lo");
    assert!(!is_warned());
    assert_ne!(fs::metadata(machine.file("var/lib/quorate/state")).unwrap().uid(), 0);
    init("till").refused(73, &["belongs to cluster shop"]);
    machine.order("stop", "quorate");
    assert!(!machine.run("quorate status").stderr.contains("No node"));
    machine.must("rm -r /var/lib/quorate");
    init("shop").refused(78, &["does not create a second cluster"]);
    machine.must("rm -r /run/openrc");
    init("shop").refused(69, &["neither systemd, OpenRC nor runit", "quorate init --from -"]);
}

#[test]
fn the_readme_types_only_what_the_played_guides_type() {
    let commands = |path: &str| {
        let text = pages::page(path).text;
        let mut found = Vec::new();
        for piece in pages::pieces(&text) {
            let Piece::Block(_, _, block) = piece else { continue };
            let prompted = pages::typed(&block).into_iter().filter(|it| it.machine.is_some());
            found
                .extend(prompted.map(|it| it.text().split(" #").next().unwrap().trim().to_owned()));
        }
        found
    };
    let (readme, tutorial) = (commands("README.md"), commands(PAGE));
    assert!(readme.len() >= 6, "{readme:?}");

    // The guide has one of these commands in a line of a crontab.
    let guide = pages::page(super::LEADER_ELECTION).text;
    for line in &readme {
        assert!(tutorial.contains(line) || guide.contains(&format!("{line}\n")), "{line}");
    }
}
