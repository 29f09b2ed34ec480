//! Runs the tutorial on three machines in one network, with OpenRC, runit and systemd respectively.
//! No part of quorate is simulated. A shell replaces nginx, and a stub server on a fourth host
//! replaces the ntfy notification service.
//!
//! The cluster has quorate's default timing, in which the unplugged master gets half a second to
//! stop nginx. OpenRC needs longer on a busy host, so no other cluster runs beside the tutorial.

use std::os::unix::fs::MetadataExt;
use std::{fs, thread};

use super::lab::{may_repeat, missing};
use super::script::{Step, steps};
use crate::lab::contrib::recipes::inits::{INITS, Machine, WILLING};
use crate::lab::support::network::Network;
use crate::lab::support::stub_site::StubSite;
use crate::lab::support::weights;
use crate::support::command::run;
use crate::support::load::await_room;
use crate::support::pages::{self, Piece};
use crate::support::polling::eventually;

const PAGE: &str = "contrib/doc/tutorial.md";
const NAMES: [&str; 3] = ["alpha", "bravo", "charlie"];

/// Which parts of the tutorial's service a machine has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ServiceParts {
    has_address: bool,
    runs_nginx: bool,
}

impl ServiceParts {
    const ALL: Self = Self { has_address: true, runs_nginx: true };
    const NONE: Self = Self { has_address: false, runs_nginx: false };
}

/// The three machines of the tutorial, with their network and the stub servers on it.
struct Machines {
    machines: Vec<Machine>,
    /// The stub server that replaces the ntfy notification service. It is not on the same host as
    /// the monitored shop, because `quorate doctor` would warn about that.
    site: StubSite,
    /// The stub server that replaces the monitored shop.
    shop: StubSite,
    network: Network,
    /// The join token that was printed last.
    token: String,
}

/// Prints the state of each machine if the test has failed, because the logs vanish with the
/// machines.
impl Drop for Machines {
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }

        for (index, machine) in self.machines.iter().enumerate() {
            eprintln!(
                "{} has the address, and runs nginx: {:?}",
                NAMES[index],
                self.service_parts(index)
            );
            for command in ["quorate status", "quorate events"] {
                eprintln!("{}", machine.run(command).stdout);
            }
        }
    }
}

impl Machines {
    /// Boots the machines with quorate and nginx installed, but no node set up. Returns `None` if
    /// this host cannot run them.
    fn installed() -> Option<Self> {
        await_room(weights::ALONE);
        // The two extra hosts are for the stub servers.
        let network = Network::of(NAMES.len() + 2)?;
        let inits = INITS.into_iter().zip(network.prefixes());
        let machines: Vec<_> = inits.map_while(|(init, net)| Machine::of(init, &net)).collect();
        if machines.len() < INITS.len() {
            return None;
        }

        for (machine, name) in machines.iter().zip(NAMES) {
            machine.must(&format!("hostname {name}"));
            // `init --start` fails without the service files. The last line of its error message is
            // the command that installs them, so run that.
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

    /// Runs `line` on the named machine, and panics if it fails or its output does not match
    /// `answer`. A read-only command is retried until it matches.
    fn run_command(&mut self, name: &str, line: &str, answer: &[&str]) {
        let Err(mismatch) = self.shell(name, line, answer) else { return };
        assert!(may_repeat(line), "{mismatch}");
        eventually(&mismatch, || self.shell(name, line, answer).ok());
    }

    /// Runs `line` once, with the addresses of the page replaced by the real ones. Returns an error
    /// if the command fails, or if its output lacks a line of `answer`.
    fn shell(&mut self, name: &str, line: &str, answer: &[&str]) -> Result<(), String> {
        let site = format!("http://{}", self.site.address);
        let typed = line.replace("10.0.0.", "10.99.0.").replace("qj1_…", &self.token);
        let typed = typed.replace("https://ntfy.sh", &site);
        let typed =
            typed.replace("https://shop.example.net", &format!("http://{}", self.shop.address));
        // `--yes` skips the confirmation prompt, which needs a terminal. The prompt is tested in
        // `daemon::services::pull`.
        let typed = typed.replace("service pull", "service pull --yes");

        let script = format!("exec 2>&1\n{typed}");
        let outcome = run(&self.machines[Self::index(name)].prefix, ["sh", "-c", &script]);
        let output = outcome.stdout.replace("10.99.0.", "10.0.0.");
        if let Some(token) = output.split_whitespace().find(|word| word.starts_with("qj1_")) {
            token.clone_into(&mut self.token);
        }

        let mismatch = match missing(&output, answer) {
            Some(line) => format!("it does not say `{line}`"),
            None if outcome.code == 0 => return Ok(()),
            None => format!("it ends with {}", outcome.code),
        };
        Err(format!("on {name}: {line}\n{mismatch}, but:\n{output}"))
    }

    /// Executes one `<!-- lab: … -->` directive of the page.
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

    /// Returns whether the machine has the floating address, and whether it runs nginx.
    fn service_parts(&self, index: usize) -> ServiceParts {
        let machine = &self.machines[index];
        let has_address = machine.must("ip address").contains("10.99.0.100");
        ServiceParts { has_address, runs_nginx: machine.count("nginx") > 0 }
    }

    /// Waits until the machine `holder` has the whole service, and no other machine has any part.
    fn await_holder(&self, holder: usize) {
        let expected = |index| if index == holder { ServiceParts::ALL } else { ServiceParts::NONE };
        eventually(&format!("only {} has the service", NAMES[holder]), || {
            (0..NAMES.len()).all(|it| self.service_parts(it) == expected(it)).then_some(())
        });
    }

    /// Waits until a machine other than `lost` runs the service, and then moves the service to
    /// `preferred` if it is elsewhere.
    ///
    /// The rest of the tutorial assumes that `preferred` has won the election. That is not
    /// guaranteed: `preferred` starts its candidacy only 50 ms before the other nodes, and may be
    /// overtaken on a busy machine.
    fn await_successor(&self, lost: usize, preferred: usize) {
        let holder =
            eventually(&format!("only a successor of {} has the service", NAMES[lost]), || {
                let all: Vec<_> = (0..NAMES.len()).map(|it| self.service_parts(it)).collect();
                let holder = all.iter().position(|it| *it == ServiceParts::ALL)?;
                let involved = all.iter().filter(|it| **it != ServiceParts::NONE).count();
                (holder != lost && involved == 1).then_some(holder)
            });

        if holder != preferred {
            let transfer = format!("quorate transfer {}", NAMES[preferred]);
            eventually(&transfer, || {
                (self.machines[holder].run(&transfer).code == 0).then_some(())
            });
            self.await_holder(preferred);
        }
    }

    /// Runs faulty variants of the join command `line` on the machine `name`. Each must be rejected
    /// without using up the join token, which the real command needs afterwards.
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
fn the_tutorial_works_as_written_under_three_real_init_systems() {
    let Some(mut lab) = Machines::installed() else { return };
    for step in steps(&pages::page(PAGE).text) {
        match step {
            Step::Begin { .. } | Step::End | Step::Idle(..) => {}
            Step::Scene(words) => lab.scene(&words),
            Step::Hidden(name, line) => lab.run_command(name, line, &[]),
            Step::Type(name, typed) => {
                let line = typed.text();
                if line.starts_with("quorate join") {
                    lab.before_join(name, &line);
                }
                lab.run_command(name, &line, &typed.answer);
                if line.contains("--start") {
                    // A command with `--start` must be safe to repeat, so run it again. This time
                    // only the last two lines of the output shown in the tutorial are expected.
                    lab.run_command(name, &line, &typed.answer[typed.answer.len() - 2..]);
                }
            }
            Step::Log(..) => panic!("the tutorial quotes no log"),
            Step::File(..) => panic!("the tutorial installs no file"),
        }
    }

    // Remove the definition of the service `web` from charlie. Repeating the join must then suggest
    // `quorate service pull`, which fetches it again.
    let charlie = &lab.machines[2];
    charlie.must("quorate transfer alpha");
    charlie.must("quorate service remove web");
    let joined = charlie.must(&format!("quorate join {} --start", lab.token));
    assert!(joined.contains("quorate service pull"), "{joined}");
    eventually("charlie has pulled the service file", || {
        (charlie.run("quorate service pull --yes").code == 0).then_some(())
    });

    // On each machine, quorate must be enabled at boot, and stopping it must stop the service.
    let at_boot = [
        "etc/runlevels/default/quorate",
        "etc/service/quorate",
        "etc/systemd/system/multi-user.target.wants/quorate.service",
    ];
    for (index, machine) in lab.machines.iter().enumerate() {
        assert!(machine.file(at_boot[index]).is_symlink(), "{}", INITS[index]);

        let transfer = format!("quorate transfer {}", NAMES[index]);
        eventually("the machine is master", || {
            let is_done = |line: &str| machine.run(line).code == 0;
            (is_done("quorate is-master") || is_done(&transfer)).then_some(())
        });

        lab.await_holder(index);
        machine.order("stop", "quorate");
        assert_eq!(lab.service_parts(index), ServiceParts::NONE, "{}", INITS[index]);
        machine.order("start", "quorate");
    }
}

#[test]
fn init_start_gives_the_state_to_the_service_user_and_never_creates_a_second_cluster() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.must("ip link set lo up");
    machine.must("quorate init-files openrc --root /");
    machine.write("etc/conf.d/quorate", "quorate_user=\"nobody\"\n");
    machine.must("rc-update -u");

    machine.run("quorate init --cluster shop --start").refused(78, &["--advertise ADDRESS:9901"]);
    let init = |name: &str| {
        machine.run(&format!("quorate init --cluster {name} --start --advertise 127.0.0.1"))
    };
    // Run `quorate init --start` twice. The second run must succeed too.
    for _ in 0..2 {
        assert!(init("shop").printed().contains("127.0.0.1:9901: master of shop"));
    }

    // `quorate init` warns if the node's address in cluster.yaml is not on this machine.
    machine.must("quorate node set openrc address=192.0.2.44");
    let is_warned = || init("shop").stderr.contains("192.0.2.44:9901 is not an address of this");
    assert!(is_warned());
    machine.must("ip address add 192.0.2.44/32 dev lo");
    assert!(!is_warned());

    // The state file must belong to the service user, not to root. Running `init` with another
    // cluster name must not overwrite that file.
    assert_ne!(fs::metadata(machine.file("var/lib/quorate/state")).unwrap().uid(), 0);
    init("till").refused(73, &["belongs to cluster shop"]);

    // Even after the state directory is deleted, `quorate init` does not create the cluster again.
    machine.order("stop", "quorate");
    assert!(!machine.run("quorate status").stderr.contains("No node"));
    machine.must("rm -r /var/lib/quorate");
    init("shop").refused(78, &["does not create a second cluster"]);

    // Without a running service manager, `quorate init --start` explains how to proceed manually.
    machine.must("rm -r /run/openrc");
    init("shop").refused(69, &["neither systemd, OpenRC nor runit", "quorate init --from -"]);
}

/// R312
#[test]
fn a_reinstalled_founder_creates_no_cluster_with_init_start() {
    let Some(network) = Network::of(2) else { return };
    let machines = network.prefixes().into_iter().map_while(|it| Machine::of("openrc", &it));
    let Ok([alpha, bravo]) = <[Machine; 2]>::try_from(machines.collect::<Vec<_>>()) else { return };
    for machine in [&alpha, &bravo] {
        machine.must("quorate init-files openrc --root /");
        machine.must("rc-update -u");
    }
    let init = "quorate init --cluster shop --name alpha --start";
    alpha.must(init);
    let token = alpha.must("quorate invite");
    bravo.must(&format!("quorate join {} --name bravo --start", token.trim()));

    alpha.order("stop", "quorate");
    alpha.must("rm -r /var/lib/quorate /etc/quorate");
    alpha.run(init).refused(78, &["calls it from", "`quorate join TOKEN --start`"]);
    assert!(!alpha.file("var/lib/quorate/state").exists());
}

/// R312
#[test]
fn an_image_without_its_variables_creates_no_cluster_outside_of_its_volume() {
    // The files of a lab machine are an overlay, as those of a container are.
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.must("install -d -o nobody /home/app /var/lib/quorate");
    let as_user = "setpriv --reuid nobody --regid nogroup --clear-groups env HOME=/home/app";
    let serve = "quorate serve --name a --cluster shop --advertise 127.0.0.1";
    machine
        .run(&format!("{as_user} {serve}"))
        .refused(78, &["inside this container", "ENV QUORATE_"]);
    assert!(!machine.file("home/app/.local").exists());
}

#[test]
fn the_readme_shows_only_commands_that_the_tested_guides_contain() {
    // Returns the commands with a prompt in the page at `path`, without their trailing comments.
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

    let readme = commands("README.md");
    let tutorial = commands(PAGE);
    assert!(readme.len() >= 6, "{readme:?}");

    // Each command of the README must also appear in the tutorial or in the leader election guide.
    // In the guide, it is enough for a line to end with the command, because one command appears
    // there only within a crontab line.
    let guide = pages::page(super::LEADER_ELECTION).text;
    for line in &readme {
        assert!(tutorial.contains(line) || guide.contains(&format!("{line}\n")), "{line}");
    }
}
