//! Tests `serve -- CMD` under real init systems, with the files and commands of from-flags.md, and
//! types the two deploys of leader-election.md.
//!
//! Each release of the program records its start and its end in a log that all machines share. It
//! holds a lock on that log, so a second copy is recorded too.

use std::fmt::Write;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use tempfile::TempDir;

use super::eventually;
use super::inits::{INITS, Machine};
use super::unit_logs::start_journal;
use crate::lab::support::code_blocks::first_block;
use crate::lab::support::network::{Network, require};
use crate::lab::support::weights;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::{Outcome, run};
use crate::support::load::{await_room, side_by_side};
use crate::support::pages::{self, code_in};

const FROM_FLAGS: &str = "contrib/doc/from-flags.md";
const LEADER_ELECTION: &str = "contrib/doc/leader-election.md";
/// The floating address of from-flags.md, in the network of the tests.
const ADDRESS: &str = "10.99.0.100";
const OVERLAP: &str = "a second copy runs";

/// The program, with placeholders. If /srv/slow exists, its stop takes longer than OpenRC (5 s) and
/// `sv` (7 s) wait by default.
const PROGRAM: &str = r#"#!/bin/sh
exec 9>>LOG
flock -n 9 || echo OVERLAP >&9
trap 'stopping=yes' TERM
echo "the program runs as $(id -un)"
echo "RELEASE has started on $QUORATE_NODE" >&9
until [ "$stopping" ]; do sleep 0.1; done
[ ! -e /srv/slow ] || sleep 8
echo "RELEASE has finished" >&9
"#;

#[test]
fn each_init_file_runs_the_program_lets_it_finish_and_halts_the_loop_at_a_bad_release() {
    side_by_side(INITS, |init| {
        let Some(site) = Site::of_one(init) else { return };
        let machine = &site.machines[0];
        site.await_release("v1");
        assert!(has_address(machine, ADDRESS), "{init}");
        eventually(&format!("{init} has the output of daemon and program"), || {
            let output = shell(machine, &InitCommands::of(init).output).stdout;
            output.contains("the program runs as shop") && output.contains("serving: node")
        });

        // The old daemon must be gone when the restart returns, or it could answer the loop's wait.
        let old_daemon = machine.file("proc").join(daemon_pid(machine));
        machine.write("srv/slow", "");
        machine.must("restart-app");
        assert!(!old_daemon.exists(), "{init}");
        assert!(site.log().contains("v1 has finished"), "{init}: {}", site.log());
        machine.must("rm /srv/slow");
        site.await_release("v1");

        let starts = || site.log().matches("has started").count();
        let before = starts();
        machine.must(&format!("kill -KILL {}", daemon_pid(machine)));
        eventually(&format!("{init} restarts a crashed daemon"), || starts() > before);
        assert!(has_address(machine, ADDRESS), "{init}");

        site.link("not-executable");
        assert_eq!(site.type_halting_loop(), ["charlie"], "{init}");

        // The init system keeps trying to start the daemon.
        site.link("v2");
        site.await_release("v2");
    });
}

#[test]
fn advice_names_the_init_file_of_the_user_and_not_the_disabled_supplied_service() {
    side_by_side(INITS, |init| {
        let Some(site) = Site::of_one(init) else { return };
        let machine = &site.machines[0];
        let advice = |command, lead| {
            let text = machine.run(command).stderr;
            let advice = text.lines().find_map(|line| Some(line.split_once(lead)?.1.to_owned()));
            advice.unwrap_or_else(|| panic!("{init}: {text}"))
        };

        // The suggested commands reload the daemon, and show its log.
        shell(machine, &advice("quorate reload", "To reload the daemon: ")).printed();
        for lead in ["For the daemon's log: ", "For the output of services: "] {
            let advice = advice("quorate logs", lead);
            let command = code_in(&advice).next().unwrap();
            eventually(&format!("{init}: {command} shows the reload"), || {
                shell(machine, &command).stdout.contains("reloaded")
            });
        }
        assert!(advice("quorate stop", "To stop the daemon: ").contains(" app"), "{init}");

        assert!(!advice("quorate invite", "next, on that machine: ").contains("--start"), "{init}");
        machine.run("quorate init --cluster shop --start").refused(78, &["then start app"]);

        // The daemon's own runner takes a new service, so the supplied runner stays disabled.
        machine.must("quorate service add other run.start=/bin/true");
        let enabled = shell(machine, "ls /etc/runlevels/default /etc/service/").stdout;
        assert!(!enabled.contains("quorate-services"), "{init}: {enabled}");
    });
}

#[test]
fn a_release_is_deployed_and_rolled_back_through_the_link_without_restarting_a_daemon() {
    let Some(site) = Site::of_three() else { return };
    let daemons = || site.machines.iter().map(daemon_pid).collect::<Vec<_>>();
    let before = daemons();
    let deploy = |release| site.type_in(&block(LEADER_ELECTION, "ln -sfn").replace("v2", release));

    deploy("v2").printed();
    site.await_release("v2");

    for bad_release in ["not-executable", "crashing"] {
        deploy(bad_release).refused(1, &[]);
        deploy("v2").printed();
        site.await_release("v2");
    }
    assert_eq!(daemons(), before);
}

#[test]
fn a_restart_follows_the_link_that_the_init_file_names_as_its_directory() {
    side_by_side(["openrc", "systemd"], |init| {
        let Some(site) = Site::of_one(init) else { return };
        let machine = &site.machines[0];
        let file = if init == "systemd" {
            let drop_in = "[Service]\nWorkingDirectory=/srv/current\n";
            machine.write("etc/systemd/system/app.service.d/directory.conf", drop_in);
            "/etc/systemd/system/app.service"
        } else {
            machine.write("etc/conf.d/app", "directory=\"/srv/current\"\n");
            "/etc/init.d/app"
        };
        machine.must(&format!("sed -i s,/srv/current/app,./app, {file}"));
        machine.must("restart-app");
        machine.must("quorate wait --for master");
        site.await_release("v1");

        site.link("v2");
        eventually("the restart is accepted", || {
            machine.run("quorate service restart main").code == 0
        });
        site.await_release("v2");
    });
}

#[test]
fn the_loop_leaves_the_old_release_running_at_a_failure_and_deploys_new_keys_after_the_repair() {
    let Some(site) = Site::of_three() else { return };
    let new_address = "10.99.0.101";
    site.machines.iter().for_each(|machine| write_init_files(machine, new_address));

    let before = site.log();
    site.link("not-executable");
    assert_eq!(site.type_halting_loop(), ["charlie"]);
    site.machines[0].must("pgrep -f /srv/current/app$ -u shop");
    assert_eq!(site.log(), before);
    assert!(has_address(&site.machines[0], ADDRESS));

    site.link("v2");
    assert_eq!(site.type_loop(&restart_loop()), ["charlie", "bravo", "alpha"]);
    site.await_release("v2");
    let holders = |address| site.machines.iter().filter(|it| has_address(it, address)).count();
    eventually("one machine has the new address", || holders(new_address) == 1);
    assert_eq!(holders(ADDRESS), 0);
}

/// Machines that are set up as from-flags.md describes.
struct Site {
    names: &'static [&'static str],
    machines: Vec<Machine>,
    /// The directory of the program's log. All machines see it.
    shared: TempDir,
    _network: Network,
}

impl Site {
    /// Starts a cluster of one node, which is the first of the loop.
    fn of_one(init: &'static str) -> Option<Self> {
        let variables = "QUORATE_CLUSTER=shop\nQUORATE_ADVERTISE=10.99.0.1";
        Self::start(&["charlie"], &[init], variables)
    }

    /// Starts a cluster with one node under each init system. The program runs on alpha.
    fn of_three() -> Option<Self> {
        await_room(weights::THREE_INITS);
        let variables = block(FROM_FLAGS, "QUORATE_PEERS=alpha")
            .replace("10.0.0.", "10.99.0.")
            .replace('…', "0f1e2d3c4b5a69788796a5b4c3d2e1f0");
        let site = Self::start(&["alpha", "bravo", "charlie"], &INITS, &variables)?;

        // On a busy machine, mastership can move before the long lease is in force.
        eventually("alpha runs the program, and both other nodes are ready", || {
            site.machines[0].run("quorate transfer alpha");
            let services = site.machines[0].run("quorate service list").stdout;
            services.contains("bravo,charlie") && site.log().ends_with("started on alpha\n")
        });
        Some(site)
    }

    fn start(
        names: &'static [&'static str],
        inits: &[&'static str],
        variables: &str,
    ) -> Option<Self> {
        require(&["flock"])?;
        let network = Network::of(names.len())?;
        let shared = tempfile::tempdir().unwrap();
        let log = shared.path().join("log");
        fs::write(&log, "").unwrap();
        fs::set_permissions(&log, Permissions::from_mode(0o666)).unwrap();
        fs::set_permissions(shared.path(), Permissions::from_mode(0o755)).unwrap();
        let program = PROGRAM.replace("LOG", log.to_str().unwrap()).replace("OVERLAP", OVERLAP);

        let mut machines = Vec::new();
        for ((name, init), prefix) in names.iter().zip(inits).zip(network.prefixes()) {
            let machine = Machine::sharing(init, &prefix, &[shared.path()])?;
            machine.must(&format!("hostname {name}"));
            install_releases(&machine, &program);
            start_daemon(&machine, variables);
            machines.push(machine);
        }

        let site = Self { names, machines, shared, _network: network };
        site.await_release("v1");
        let timing =
            format!("quorate set timing.dead_after={DEAD_AFTER_MS}ms election.failback=never");
        eventually("the long lease is set", || site.machines[0].run(&timing).code == 0);
        Some(site)
    }

    /// Points /srv/current to `release` on every machine.
    fn link(&self, release: &str) {
        for machine in &self.machines {
            machine.must(&format!("ln -sfn /srv/{release} /srv/current"));
        }
    }

    /// Returns the log of the program. Panics if two copies have run at once.
    fn log(&self) -> String {
        let log = fs::read_to_string(self.shared.path().join("log")).unwrap();
        assert!(!log.contains(OVERLAP), "{log}");
        log
    }

    fn await_release(&self, release: &str) {
        let started = format!("{release} has started");
        eventually(&started, || {
            self.log().lines().last().is_some_and(|line| line.starts_with(&started))
        });
    }

    /// Runs `commands` in a shell whose `ssh` enters the machines, and prints `on NODE` first.
    fn type_in(&self, commands: &str) -> Outcome {
        let mut script =
            "ssh() { to=$1; shift; echo on $to; enter_$to sh -c \"$*\"; }\n".to_owned();
        for (name, machine) in self.names.iter().zip(&self.machines) {
            writeln!(script, "enter_{name}() {{ {} \"$@\"; }}", machine.prefix.join(" ")).unwrap();
        }
        run(&[], ["sh", "-c", &(script + commands)])
    }

    /// Runs the loop `commands`, and returns the nodes that it has reached, in order.
    fn type_loop(&self, commands: &str) -> Vec<String> {
        let output = self.type_in(commands).printed();
        let nodes = output.lines().filter_map(|line| line.strip_prefix("on "));
        let mut nodes: Vec<_> = nodes.map(str::to_owned).collect();
        nodes.dedup();
        nodes
    }

    /// Types the loop with a shorter timeout than the default of 30 s, for a wait that must fail.
    fn type_halting_loop(&self) -> Vec<String> {
        self.type_loop(&restart_loop().replace("--for quorum", "--for quorum --timeout 3s"))
    }
}

/// Creates the user `shop` and four releases, and links the first.
fn install_releases(machine: &Machine, program: &str) {
    let accounts = "echo shop:x:4711:4711::/: >>/etc/passwd; echo shop:x:4711: >>/etc/group";
    shell(machine, accounts).printed();

    for release in ["v1", "v2", "not-executable"] {
        machine.write(&format!("srv/{release}/app"), &program.replace("RELEASE", release));
    }
    machine.must("chmod -x /srv/not-executable/app");
    machine.write("srv/crashing/app", "#!/bin/sh\nexit 7\n");
    machine.must("ln -s /srv/v1 /srv/current");
}

/// Installs the init files and starts the daemon. The script `restart-app` has the page's command
/// for a restart under this machine's init system.
fn start_daemon(machine: &Machine, variables: &str) {
    machine.write("etc/quorate/environment", &format!("{variables}\n"));
    machine.must("chmod 600 /etc/quorate/environment");
    // The supplied files are there but disabled, as after the installation of a package.
    machine.must(&format!("quorate init-files {} --root /", machine.init));
    write_init_files(machine, ADDRESS);
    if machine.init == "systemd" {
        // A slow stop then succeeds only if systemd grants the time that the daemon asks for.
        machine
            .write("etc/systemd/system/app.service.d/stop.conf", "[Service]\nTimeoutStopSec=5\n");
        start_journal(machine);
    }

    let commands = InitCommands::of(machine.init);
    machine.write("usr/local/bin/restart-app", &format!("#!/bin/sh\n{}\n", commands.restart));
    shell(machine, &commands.start).printed();
}

/// Writes the page's files for the machine's init system, with this floating `address`.
fn write_init_files(machine: &Machine, address: &str) {
    // Each file is listed with a text that only its code block contains.
    let files: &[_] = match machine.init {
        "openrc" => &[("etc/init.d/app", "openrc-run")],
        "runit" => &[("etc/sv/app/run", "exec /usr/local"), ("etc/sv/app/log/run", "svlogd")],
        _ => &[("etc/systemd/system/app.service", "[Unit]")],
    };
    for (path, mark) in files {
        machine.write(path, &(block(FROM_FLAGS, mark).replace("10.0.0.100", address) + "\n"));
    }
}

/// The row of one init system in the table of from-flags.md.
struct InitCommands {
    start: String,
    restart: String,
    output: String,
}

impl InitCommands {
    fn of(init: &str) -> Self {
        let page = pages::page(FROM_FLAGS).text;
        let row = page.lines().find(|line| line.to_lowercase().starts_with(&format!("| {init} |")));
        let cells: Vec<_> = code_in(row.unwrap()).collect();
        let [start, restart, output] = cells.try_into().unwrap();
        Self { start, restart, output }
    }
}

/// Returns the loop of leader-election.md, with each machine's own restart in place of systemd's.
fn restart_loop() -> String {
    let commands = block(LEADER_ELECTION, "wait --for quorum");
    let (before, after) = commands.split_once(&InitCommands::of("systemd").restart).unwrap();
    format!("{before}restart-app{after}")
}

/// Returns the first code block of the page at `path` that contains `text`.
fn block(path: &str, text: &str) -> String {
    let found = first_block(path, |_, block| block.contains(text));
    found.unwrap_or_else(|| panic!("{path} has no code block with `{text}`"))
}

fn shell(machine: &Machine, commands: &str) -> Outcome {
    run(&machine.prefix, ["sh", "-c", commands])
}

fn daemon_pid(machine: &Machine) -> String {
    machine.must("cat /var/lib/quorate/lock").trim().to_owned()
}

fn has_address(machine: &Machine, address: &str) -> bool {
    machine.must("ip -brief address").contains(&format!("{address}/"))
}
