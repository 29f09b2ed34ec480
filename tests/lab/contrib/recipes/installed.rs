//! A node under a real init, from installation to removal: upgrade, downgrade and repair while its
//! cluster runs.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

use super::eventually;
use super::inits::{INITS, Machine, command};
use crate::support::command::{Outcome, QUORATE};
use crate::support::installing::SHIPPED;

/// What the system's own tools leave where users were made, and what belongs to the other nodes.
const TRACES: [&str; 10] = [
    "passwd",
    "shadow",
    "group",
    "/etc/subuid",
    "/etc/subgid",
    ".pwd.lock",
    "bravo",
    "charlie",
    "shop",
    "till",
];

/// The nodes of the cluster; the first is the one that is installed.
const NODES: [(&str, &str); 3] = [
    ("alpha", "--config /etc/quorate/node.yaml --state-dir /var/lib/quorate"),
    ("bravo", "--config /opt/bravo/node.yaml --state-dir /opt/bravo/state"),
    ("charlie", "--config /opt/charlie/node.yaml --state-dir /opt/charlie/state"),
];

/// The options of a command that asks bravo.
const ON_BRAVO: &str =
    "--config /opt/bravo/node.yaml --state-dir /opt/bravo/state --socket /opt/bravo/sock";

/// A machine with the folder of a release, and the two other nodes as services.
struct Host {
    init: &'static str,
    machine: Machine,
}

impl Host {
    fn with(init: &'static str) -> Option<Self> {
        let machine = Machine::alone(init)?;
        machine.must("ip link set lo up");
        // What every such machine has for the tests of hooks.
        machine.must("rm -r /etc/quorate /usr/local/bin/quorate");
        copy(Path::new(SHIPPED), &machine.file("opt/release/contrib"));
        machine.install("opt/release/quorate", Path::new(QUORATE));
        // Most of it is for debuggers only, where that can be taken off.
        machine.run("strip /opt/release/quorate");
        machine.must("cp /opt/release/quorate /opt/quorate");
        Some(Self { init, machine })
    }

    fn install(&self, words: &str) -> Outcome {
        self.machine.run(&format!("/opt/release/contrib/install {words}"))
    }

    /// Founds the cluster, all of it as root.
    fn found(&self) {
        let mut text = String::new();
        for (port, (name, place)) in (9901..).zip(NODES) {
            let config = place.split(' ').nth(1).unwrap().trim_start_matches('/');
            let address = format!("127.0.0.1:{port}");
            let settings =
                format!("id: {name}\nlisten: {address}\nadvertise: {address}\nhttp: \"off\"\n");
            self.machine.write(config, &settings);
            let cluster = if text.is_empty() { "--cluster shop" } else { "" };
            let init = format!("/opt/quorate init --name {name} --advertise {address} {place}");
            text.push_str(&self.machine.must(&format!("{init} {cluster}")));
        }
        let choices = "timing: {heartbeat: 200ms, dead_after: 2s, stop: 200ms}\n\
                       election: {policy: lowest-id, failback: never}\nnodes:\n";
        self.machine.write("opt/cluster.yaml", &text.replace("nodes:\n", choices));
        for (_, place) in NODES {
            self.machine.must(&format!("/opt/quorate init --from /opt/cluster.yaml {place}"));
        }
    }

    fn start_others(&self) {
        NODES[1..].iter().for_each(|node| self.start_other(*node));
    }

    fn start_other(&self, (name, place): (&str, &str)) {
        let deeds = format!("exec /opt/quorate serve {place} --socket /opt/{name}/sock");
        self.machine.define(name, &deeds);
        self.machine.order("start", name);
    }

    fn start(&self) {
        match self.init {
            "runit" => self.machine.attend("quorate"),
            "openrc" => {
                self.machine.must("rc-update add quorate default");
                self.machine.order("start", "quorate");
            }
            _ => drop(self.machine.must("systemctl enable --now quorate")),
        }
        eventually("it answers", || self.ask("status").code == 0);
    }

    /// Starts a service that depends on quorate, and one that depends on that service.
    fn start_dependents(&self) {
        let deeds = "while sleep 1; do :; done";
        for (name, needs) in [("shop", "quorate"), ("till", "shop")] {
            self.machine.define(name, deeds);
            match self.init {
                "openrc" => {
                    let how = format!("command_background=yes\npidfile=/run/{name}.pid");
                    let needs = format!("depend() {{ need {needs}; }}");
                    let text = [how, command(name, deeds), needs].join("\n");
                    self.machine.define_for_openrc(name, &text);
                }
                "systemd" => {
                    let text = format!("[Unit]\nRequires={needs}.service\nAfter={needs}.service\n");
                    let path = format!("etc/systemd/system/{name}.service.d/needs.conf");
                    self.machine.write(&path, &text);
                    self.machine.must("systemctl daemon-reload");
                }
                _ => {}
            }
            self.machine.order("start", name);
        }
    }

    fn runs_dependents(&self) {
        for name in ["shop", "till"] {
            eventually(&format!("{name} runs"), || self.machine.count(name) > 0);
        }
    }

    fn ask(&self, words: &str) -> Outcome {
        self.machine.run(&format!("/usr/local/bin/quorate {words}"))
    }

    /// Makes alpha the master of a cluster that would bear its loss.
    fn lead(&self) {
        eventually("alpha leads, and could be lost", || {
            // Refused while it leads already, and while it cannot yet.
            self.ask("transfer alpha");
            let status = self.ask("status").stdout;
            status.contains("alpha is master") && status.contains("nothing would block")
        });
    }

    /// The process that has the state directory.
    fn process(&self) -> String {
        self.machine.must("cat /var/lib/quorate/lock").trim().to_owned()
    }

    /// What of the state is not that user's.
    fn disowned(&self, user: &str) -> String {
        self.machine.must(&format!("find /var/lib/quorate ! -user {user}"))
    }

    /// That it runs the program that is in place, as that user, who has all of the state.
    fn runs_as(&self, user: &str) {
        let process = self.process();
        assert_eq!(self.machine.must(&format!("stat -c %U /proc/{process}")).trim(), user);
        let program = self.machine.must(&format!("readlink /proc/{process}/exe"));
        assert_eq!(program.trim(), "/usr/local/bin/quorate");
        assert_eq!(self.disowned(user), "");
        // Members of the group may ask.
        let socket = self.machine.must("stat -c %a:%U:%G /run/quorate/quorate.sock");
        assert_eq!(socket.trim(), format!("660:{user}:quorate"));
    }

    /// Why alpha's masterships ended, as another node saw it.
    fn endings(&self) -> String {
        self.machine.must(&format!("/opt/quorate history {ON_BRAVO}"))
    }

    /// A release that differs by a byte that nobody reads.
    fn release_anew(&self) {
        let path = self.machine.file("opt/release/quorate");
        OpenOptions::new().append(true).open(path).unwrap().write_all(b"\n").unwrap();
    }

    /// All that installing could touch, with modes and owners.
    fn tree(&self) -> Vec<String> {
        let places = "/etc /usr/local /var/lib/quorate /var/log/quorate /var/log/quorate.log";
        let found = self.machine.run(&format!("find {places} -printf %M:%u:%g:%p\\n"));
        let is_ours = |line: &&str| !TRACES.iter().any(|trace| line.contains(trace));
        let mut lines: Vec<_> = found.stdout.lines().filter(is_ours).map(str::to_owned).collect();
        lines.sort();
        lines
    }
}

/// A node from its installation to its purge, with something happening to it in between.
fn lives(init: &'static str, meanwhile: impl FnOnce(&Host)) {
    let Some(host) = Host::with(init) else { return };
    let before = host.tree();
    host.install("--user quorate").printed();
    host.found();
    host.start_others();
    assert!(!host.disowned("quorate").is_empty(), "root made it");
    host.start();
    host.lead();
    host.runs_as("quorate");
    host.start_dependents();
    meanwhile(&host);
    host.runs_dependents();
    host.install("--uninstall").printed();
    assert!(host.machine.file("var/lib/quorate/state").exists());
    host.install("").printed();
    host.install("--uninstall").printed();
    host.machine.must("/usr/local/lib/quorate/install --uninstall --purge");
    assert!(!host.machine.file("run/quorate").exists());
    assert_eq!(host.tree(), before, "{init}");
    let names = host.machine.must("cat /etc/group /etc/passwd");
    assert!(!names.contains("quorate"), "{init}: {names}");
}

#[test]
fn a_node_under_openrc_is_installed_upgraded_repaired_and_taken_away_again() {
    lives("openrc", |host| {
        upgraded(host);
        not_restarted_with_a_typo(host);
        repaired_while_it_runs(host);
        spared(host);
    });
}

#[test]
fn a_node_under_runit_is_upgraded_and_goes_back_to_what_it_ran_before() {
    lives("runit", |host| {
        upgraded(host);
        gone_back_on(host);
    });
}

#[test]
fn a_node_under_systemd_is_upgraded_and_goes_back_to_what_it_ran_before() {
    lives("systemd", |host| {
        upgraded(host);
        gone_back_on(host);
    });
}

#[test]
fn a_restart_of_the_last_voter_of_a_majority_does_not_make_the_master_stop_and_a_stop_does() {
    for host in INITS.into_iter().filter_map(Host::with) {
        host.install("").printed();
        host.found();
        let service = "run: {start: [/bin/true], stop: [/bin/true]}\n";
        host.machine.write("opt/bravo/services/web.yaml", service);
        host.start_other(NODES[1]);
        host.start();
        let end_alpha = |action: &dyn Fn()| {
            // A slow restart costs bravo its lease, which alpha learns only later.
            eventually("bravo runs the service, and needs alpha", || {
                host.ask("transfer bravo");
                let status = host.ask("status --json").stdout;
                status.contains(r#""state":"running","node":"bravo""#)
                    && status.contains(r#""have":2"#)
                    && status.contains(r#""promised_to":"bravo""#)
                    && host.machine.run(&format!("/opt/quorate is-master {ON_BRAVO}")).code == 0
            });
            let process = host.process();
            action();
            // `sv restart` does not wait for a process that has started in the same second (sv.c).
            let is_gone = || !host.machine.file("proc").join(&process).exists();
            eventually(&format!("under {}, alpha's daemon ends", host.init), is_gone);
        };
        let has_stopped_master = || host.endings().contains("ended-voters-leaving");
        end_alpha(&|| drop(host.machine.order("restart", "quorate")));
        host.release_anew();
        end_alpha(&|| drop(host.install("--force").printed()));
        end_alpha(&|| {
            assert!(!has_stopped_master(), "{}: {}", host.init, host.endings());
            host.machine.order("stop", "quorate");
        });
        eventually(&format!("under {}, bravo stops first", host.init), has_stopped_master);
    }
}

#[test]
fn under_systemd_ping_works_and_commands_name_the_drop_in_that_they_need() {
    let Some(host) = Host::with("systemd") else { return };
    host.install("").printed();
    host.found();
    host.start_others();
    host.start();
    host.machine
        .write("usr/lib/nagios/plugins/who", "#!/bin/sh\necho $(id -G; cat /proc/1/comm)\n");
    let checks = "checks: [{name: a, ping: 127.0.0.1, on: alpha},
        {name: b, command: [/usr/lib/nagios/plugins/who], on: alpha}]";
    host.machine.write("opt/new.yaml", &(host.machine.must("cat /opt/cluster.yaml") + checks));
    let probed = || host.ask("check /opt/new.yaml --now --json");
    let before = probed();
    assert!(
        ["reply from", "checks.conf"].iter().all(|it| before.stdout.contains(it)),
        "{before:?}"
    );
    let page = include_str!("../../../../contrib/doc/checks.md");
    let steps = page.lines().skip_while(|line| !line.starts_with("install ")).take(2);
    steps.flat_map(|line| line.split("&&")).for_each(|step| drop(host.machine.must(step)));
    let after = probed();
    assert!(after.stdout.contains("\"65534 systemd\""), "{after:?}");
}

#[test]
fn under_systemd_a_hook_is_tested_with_the_restrictions_of_the_daemon() {
    let Some(host) = Host::with("systemd") else { return };
    host.install("").printed();
    host.found();
    let script = "#!/bin/sh\nsetpriv --reuid=65534 true && touch /srv/done\n";
    host.machine.write("etc/quorate/hooks/try", script);
    let settings = host.machine.must("cat /etc/quorate/node.yaml");
    let hooks = "hooks: {backup: [/etc/quorate/hooks/try]}\n";
    host.machine.write("etc/quorate/node.yaml", &(settings + hooks));
    host.start();
    let fails_with = |words: &str| {
        let outcome = host.ask("hook test backup");
        let has_remedy = outcome.stderr.contains("hooks.conf");
        assert!(outcome.code == 1 && outcome.stderr.contains(words) && has_remedy, "{outcome:?}");
    };
    let allow = |lines: &str| {
        let text = format!("[Service]\nCapabilityBoundingSet=CAP_SETUID\n{lines}");
        host.machine.write("etc/systemd/system/quorate.service.d/hooks.conf", &text);
        host.machine.must("systemctl daemon-reload");
        host.machine.must("systemctl restart quorate");
    };
    fails_with("Operation not permitted");
    eventually("the daemon names the drop-in", || host.ask("events").stdout.contains("hooks.conf"));
    allow("");
    fails_with("Read-only file system");
    allow("ReadWritePaths=/srv\n");
    host.ask("hook test backup").printed();
}

/// In place, while it is master of a cluster that runs: mastership is handed over, and no promise
/// has to run out.
fn upgraded(host: &Host) {
    let process = host.process();
    host.release_anew();
    let said = host.install("").printed();
    assert!(said.contains("the daemon is running again"), "{said}");
    assert_ne!(host.process(), process, "{said}");
    host.runs_as("quorate");
    let endings = host.endings();
    assert!(endings.contains("released") && !endings.contains("expired"), "{endings}");
}

/// A release that does all but serve.
fn gone_back_on(host: &Host) {
    let deeds = "#!/bin/sh\n[ \"$1\" != serve ] || exit 1\nexec /opt/quorate \"$@\"\n";
    host.machine.write("opt/broken", deeds);
    let outcome = host.install("--wait 3 --binary /opt/broken");
    outcome.refused(1, &["did not start", "the old release is running again"]);
    host.runs_as("quorate");
}

fn not_restarted_with_a_typo(host: &Host) {
    let (process, settings) = (host.process(), host.machine.must("cat /etc/quorate/node.yaml"));
    host.machine.write("etc/quorate/node.yaml", &format!("{settings}lisen: 1\n"));
    host.machine.run("rc-service quorate restart").refused(1, &["lisen"]);
    host.machine.write("etc/quorate/node.yaml", &settings);
    host.runs_dependents();
    host.ask("status").printed();
    assert_eq!(host.process(), process);
}

/// As somebody did who ran as root what should not have been.
fn repaired_while_it_runs(host: &Host) {
    host.machine.must("chown -R root:root /var/lib/quorate");
    let process = host.process();
    host.install("--repair").printed();
    assert_ne!(host.process(), process);
    host.runs_as("quorate");
}

/// Where the cluster would not bear the loss of this node, it is restarted only by force.
fn spared(host: &Host) {
    // After a restart, something else blocks a failover for a while.
    host.lead();
    host.machine.kill("^/opt/quorate.*charlie");
    eventually("it would not", || host.ask("status").stdout.contains("blocked"));
    let (process, before) = (host.process(), host.tree());
    host.release_anew();
    let refused = host.install("--wait 1");
    refused.refused(75, &["would cost mastership or quorum", "Nothing was changed"]);
    assert_eq!((host.process(), host.tree()), (process.clone(), before));
    host.install("--force").printed();
    assert_ne!(host.process(), process);
    host.runs_as("quorate");
}

#[test]
fn the_only_node_of_a_cluster_is_upgraded_without_force() {
    let Some(host) = Host::with("runit") else { return };
    host.install("").printed();
    let (name, place) = NODES[0];
    let init = format!("/opt/quorate init {place}");
    let text = host
        .machine
        .must(&format!("{init} --name {name} --advertise 127.0.0.1:9901 --cluster shop"));
    host.machine.write("opt/cluster.yaml", &text);
    host.machine.must(&format!("{init} --from /opt/cluster.yaml"));
    host.start();
    eventually("it leads", || host.ask("is-master").code == 0);
    let stranger = "setpriv --reuid=4711 --regid=4711 --clear-groups /usr/local/bin/quorate status";
    host.machine.run(stranger).refused(77, &["member of the socket's group"]);
    host.machine.define("shop", "exec /usr/local/bin/quorate run --restart -- sleep 1000");
    host.machine.order("start", "shop");
    eventually("it runs", || host.machine.run("pgrep -f ^sleep.1000").code == 0);
    let outdated = || host.ask("doctor --json").stdout.matches("that was replaced").count();
    assert_eq!(outdated(), 0);
    let process = host.process();
    host.release_anew();
    let said = host.install("").printed();
    assert!(said.contains("only voter"), "{said}");
    assert_ne!(host.process(), process, "{said}");
    eventually("the doctor names the old `quorate run`", || outdated() == 1);
}

#[test]
fn a_daemon_of_another_user_founds_from_the_environment_once_root_has_written_node_yaml() {
    let Some(host) = Host::with("runit") else { return };
    host.install("--user quorate").printed();
    let variables = "QUORATE_CLUSTER=shop\nQUORATE_NAME=alpha\nQUORATE_ADVERTISE=127.0.0.1:9901\n";
    host.machine.write("etc/quorate/environment", variables);
    let refused = host.machine.run("env -C /etc/sv/quorate ./run");
    let (why, settings) = refused.stdout.split_once("try again:\n").expect(&refused.stdout);
    assert!(why.contains("cannot make /etc/quorate/node.yaml") && refused.code == 77, "{why}");
    assert!(!host.machine.file("var/lib/quorate/keys").exists());
    host.machine.write("etc/quorate/node.yaml", settings);
    host.start();
    host.runs_as("quorate");
}

#[test]
fn a_daemon_that_no_service_manager_started_is_left_alone() {
    let Some(host) = Host::with("openrc") else { return };
    host.install("").printed();
    host.found();
    host.machine.define("byhand", "exec /usr/local/bin/quorate serve");
    host.machine.order("start", "byhand");
    eventually("it answers", || host.ask("status").code == 0);
    let process = host.process();
    host.release_anew();
    let said = host.install("").printed();
    assert!(said.contains("not started by a service manager"), "{said}");
    host.install("--uninstall").refused(75, &["stop it", "Nothing was removed"]);
    assert_eq!(host.process(), process);
    assert!(host.machine.file("usr/local/bin/quorate").exists());
}

/// All that is in a folder, to there.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let to = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to),
            false => drop(std::fs::copy(entry.path(), to).unwrap()),
        }
    }
}
