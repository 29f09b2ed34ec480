//! One cell of the containment matrix: alpha is master and runs the program, then it fails.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Pid, Signal, geteuid, kill_process};

use super::platforms::{move_in, start_services, words};
use super::table::{Failure, PROGRAMS_SH, Platform, Victim};
use crate::lab::contrib::recipes::inits::Machine;
use crate::lab::support::network::Network;
use crate::support::cluster::{acting, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Running, run};
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::{child_of, eventually, mentions, pids};
use crate::support::run_cluster::{RunCluster, keeper_of};
use crate::support::skipping::skip;

/// The default, for which the restart delays of the shipped services are chosen.
const TIMING: &str = "{heartbeat: 500ms, dead_after: 4s, stop: 500ms}";
/// Without a control group, the daemon must have seen a process that leaves its session.
const OBSERVED_MS: u64 = 1_500;
/// How many lines the next master writes before the log is judged.
const LATER_LINES: usize = 15;

/// The fields end in this order.
pub(super) struct Cell {
    platform: Platform,
    failure: Failure,
    clients: Vec<Running>,
    machine: Option<Machine>,
    stage: RunCluster,
    network: Option<Network>,
}

impl Cell {
    /// Starts the cluster and its programs, if this machine can.
    pub(super) fn begin(platform: Platform, program: &str, failure: Failure) -> Option<Self> {
        if program == "changes" && !geteuid().is_root() {
            skip("only root can start a program as another user");
            return None;
        }
        let mut cell = Self::found(platform, program, failure)?;
        let cluster = &mut cell.stage.cluster;
        if platform == Platform::Service {
            for (node, program) in cluster.nodes.iter().zip([program, "obeys", "obeys"]) {
                let text =
                    format!("run: {{command: {:?}}}\nstop: 1s\n", command(node, "run", &[program]));
                fs::create_dir(node.home.join("services")).unwrap();
                fs::write(node.home.join("services/shop.yaml"), text).unwrap();
            }
        }
        if let Some(machine) = &cell.machine {
            let alpha = &cluster.nodes[0];
            start_services(machine, alpha, &command(alpha, "run", &[program]).join(" "));
        } else {
            platform.start(&mut cluster.nodes[0]);
        }
        cluster.nodes[1..].iter_mut().for_each(Node::start);
        cluster.watch_without(&[]);
        cluster.settles();
        cluster.hand_to("alpha");
        if platform == Platform::Service {
            return Some(cell);
        }
        let programs = [program, "obeys", "obeys"].into_iter().enumerate();
        for (index, program) in programs.skip(usize::from(cell.machine.is_some())) {
            cell.clients.push(cell.start_client(index, program));
        }
        Some(cell)
    }

    fn found(platform: Platform, program: &str, failure: Failure) -> Option<Self> {
        let prefix = platform.prefix()?;
        let is_init = matches!(platform, Platform::Init(_));
        let is_networked = is_init || failure == Failure::Isolate;
        let network = if is_networked { Some(Network::of(3)?) } else { None };
        let (addresses, mut prefixes) = match &network {
            Some(network) => (network.addresses(), network.prefixes()),
            None => (loopback_addresses(3), vec![Vec::new(); 3]),
        };
        prefixes.iter_mut().for_each(|enter| enter.extend_from_slice(&prefix));
        let mut machine = None;
        let cluster = ClusterBuilder::at(&addresses)
            .prefixes(&prefixes)
            .timing(TIMING)
            .found_after(|nodes| {
                for node in nodes.iter().filter(|_| platform.is_unprivileged()) {
                    chown(&node.home, Some(65534), Some(65534)).unwrap();
                }
                if failure.hits(Victim::Guard) {
                    let hook = command(&nodes[0], "hook", &["hook", program]);
                    let undo = command(&nodes[0], "backup", &["backup"]);
                    nodes[0].more = format!("hooks:\n  master: {hook:?}\n  backup: {undo:?}\n");
                }
                if let Platform::Init(init) = platform {
                    machine = move_in(&mut nodes[0], init);
                }
            });
        if is_init && machine.is_none() {
            return None;
        }
        let stage = RunCluster::over(cluster);
        fs::write(stage.cluster.place().join("programs.sh"), PROGRAMS_SH).unwrap();
        let shared = File::create(stage.shared()).unwrap();
        shared.set_permissions(Permissions::from_mode(0o666)).unwrap();
        Some(Self { platform, failure, clients: Vec::new(), machine, stage, network })
    }

    fn start_client(&self, index: usize, program: &str) -> Running {
        let node = &self.stage.cluster.nodes[index];
        let (mut prefix, mut line) = self.stage.line(&node.name, &["--restart"], &[]);
        line.extend(command(node, "run", &[program]));
        if self.platform == Platform::Pid1 || self.platform.is_container() && index == 0 {
            let daemon = daemon_of(node).as_raw_pid();
            prefix = words(&format!("nsenter --target {daemon} --pid --mount"));
        }
        Running::start(&prefix, line, File::create(node.home.with_extension("run")).unwrap())
    }

    /// Lets the failure happen, and sees another node act in a later term, alone.
    pub(super) fn fails_over(mut self) {
        let starters =
            ["run"].into_iter().chain(self.failure.hits(Victim::Guard).then_some("hook"));
        for starter in starters {
            let acts = directory(self.alpha(), starter).join("acts");
            eventually(&format!("the program of the {starter} acts"), || fs::metadata(&acts).ok());
        }
        if self.platform.lacks_cgroups() {
            eventually("the run says that it has no control group", || {
                let log = whole_lines(self.alpha().home.with_extension("run")).ok();
                log.filter(|log| log.contains("CMD has no control group"))
            });
        }
        // The machine with OpenRC does not run its service `cgroups`.
        if self.platform.lacks_cgroups() || self.platform == Platform::Init("openrc") {
            self.stage.cluster.outlives("alpha", OBSERVED_MS);
        }
        let term = self.stage.cluster.settles_on("alpha", &["bravo", "charlie"]);
        self.fail();
        let cluster = &self.stage.cluster;
        let successor = |names: &[&'static str]| {
            cluster.until("a node acts in a later term", |view| {
                let mut masters = names.iter().filter_map(|name| acting(view, name));
                masters.find(|one| one.term > term).map(|one| (one.node.clone(), one.term))
            })
        };
        if !self.failure.hits(Victim::Daemon)
            || successor(&["alpha", "bravo", "charlie"]).0 == "alpha"
        {
            cluster.hand_to("bravo");
        }
        let (_, later) = successor(&["bravo", "charlie"]);
        eventually("the next program acts on", || {
            let lines = self.stage.terms().into_iter().filter(|term| *term >= later);
            (lines.count() >= LATER_LINES).then_some(())
        });
        self.stage.never_overlapped();
    }

    fn fail(&mut self) {
        match (self.failure, &self.machine) {
            (Failure::Transfer, _) => {}
            (Failure::Stop, Some(machine)) => drop(machine.order("stop", "quorate")),
            (Failure::Stop, None) => kill_process(self.pid(Victim::Daemon), Signal::TERM).unwrap(),
            (Failure::Isolate, _) => self.network.as_ref().unwrap().isolate(0),
            (Failure::NoMemory, _) => {
                // The limits of another user's process would take CAP_SYS_RESOURCE.
                let is_other = self.platform.is_unprivileged();
                let owner = if is_other { &self.alpha().prefix[..] } else { &[] };
                for pid in [Victim::Client, Victim::Supervisor].map(|victim| self.pid(victim)) {
                    let set = run(owner, words(&format!("prlimit -p {} --as=0", pid.as_raw_pid())));
                    // The supervisor ends with a client that has run out of memory already.
                    assert!(set.code == 0 || set.stderr.contains("No such process"), "{set:?}");
                }
                self.kill(&[Victim::Daemon]);
            }
            (Failure::Kill(victims @ [Victim::Daemon, .., Victim::Guard]), _) => {
                self.kill_and_restart_in_time(victims);
            }
            (Failure::Kill(victims), _) => self.kill(victims),
            (Failure::Freeze(victims), _) => drop(self.freeze(victims)),
        }
    }

    /// Only the next daemon can end the program, and must start before the lease is over. So that
    /// this holds on a busy machine, the other nodes stand still until its hook `backup` has run.
    fn kill_and_restart_in_time(&mut self, victims: &[Victim]) {
        let others = [1, 2].map(|index| daemon_of(&self.stage.cluster.nodes[index]));
        let ran = directory(self.alpha(), "backup").join("ran");
        fs::write(&ran, "not yet").unwrap();
        fs::set_permissions(&ran, Permissions::from_mode(0o666)).unwrap();
        others.iter().for_each(|pid| kill_process(*pid, Signal::STOP).unwrap());
        self.kill(victims);
        eventually("the hook `backup` runs", || fs::read(&ran).ok().filter(Vec::is_empty));
        others.iter().for_each(|pid| kill_process(*pid, Signal::CONT).unwrap());
    }

    fn freeze(&self, victims: &[Victim]) -> Vec<Pid> {
        let pids: Vec<Pid> = victims.iter().map(|victim| self.pid(*victim)).collect();
        pids.iter().for_each(|pid| kill_process(*pid, Signal::STOP).unwrap());
        pids
    }

    /// All are stopped first, so that none sees the end of another.
    fn kill(&mut self, victims: &[Victim]) {
        let pids = self.freeze(victims);
        // Children first: the kernel resumes a stopped process group when it is orphaned.
        for pid in pids.iter().rev() {
            assert!(matches!(kill_process(*pid, Signal::KILL), Ok(()) | Err(Errno::SRCH)));
        }
        if victims.contains(&Victim::Client) && self.platform.is_container() {
            // nsenter has stopped with its child, and PID 1 cannot end before that is reaped.
            self.clients[0].signal(Signal::KILL);
        }
        if victims.contains(&Victim::Daemon) && self.machine.is_none() {
            // As a service manager does. The signal is harmless: this only waits for the end.
            let alpha = self.stage.cluster.node("alpha");
            alpha.end(Signal::CONT);
            self.platform.start(alpha);
            alpha.await_start();
        }
    }

    fn pid(&self, victim: Victim) -> Pid {
        match victim {
            Victim::Daemon => daemon_of(self.alpha()),
            Victim::Client if self.platform == Platform::Service => {
                child_of(daemon_of(self.alpha()), "service-runner")
            }
            Victim::Client => client_of(self.alpha()),
            Victim::Supervisor => keeper_of(self.pid(Victim::Client)),
            Victim::Guard => child_of(daemon_of(self.alpha()), "hooks.lock"),
        }
    }

    fn alpha(&self) -> &Node {
        &self.stage.cluster.nodes[0]
    }
}

/// A container outlives a podman that is killed.
impl Drop for Cell {
    fn drop(&mut self) {
        if self.platform == Platform::Podman {
            self.clients.clear();
            let state = self.alpha().state();
            let is_inside = |pid: &i32| {
                mentions(*pid, "cmdline", state.to_str().unwrap())
                    && mentions(*pid, "comm", "quorate")
            };
            for pid in pids().filter(is_inside).filter_map(Pid::from_raw) {
                assert!(matches!(kill_process(pid, Signal::KILL), Ok(()) | Err(Errno::SRCH)));
            }
        }
    }
}

/// The directory of the program that the run or the hook of a node starts.
fn directory(node: &Node, starter: &str) -> PathBuf {
    node.home.with_extension(format!("{starter}.d"))
}

/// Creates that directory, and returns the command line of the program.
fn command(node: &Node, starter: &str, arguments: &[&str]) -> Vec<String> {
    let own = directory(node, starter);
    fs::create_dir(&own).unwrap();
    fs::set_permissions(&own, Permissions::from_mode(0o777)).unwrap();
    let [script, log] = ["programs.sh", "shared"].map(|name| node.home.with_file_name(name));
    let paths = [Path::new("/bin/sh"), &script, &log, &own].map(|path| path.to_str().unwrap());
    paths.iter().chain(arguments).map(|word| (*word).to_owned()).collect()
}

fn daemon_of(node: &Node) -> Pid {
    socket_peercred(UnixStream::connect(node.socket()).unwrap()).unwrap().pid
}

fn client_of(node: &Node) -> Pid {
    let own = directory(node, "run");
    let is_it = |pid: &i32| {
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split('\0').nth(1) == Some("run") && line.contains(own.to_str().unwrap())
    };
    pids().find(is_it).and_then(Pid::from_raw).expect("the client runs")
}
