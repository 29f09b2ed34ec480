//! Runs one cell of the containment matrix, that is, one combination of platform, test program and
//! failure from `table.rs`. alpha is master and runs the program, and then the failure is injected
//! on alpha.
//!
//! `Cell::begin` sets a cell up. `Cell::assert_fails_over` injects the failure and checks the
//! result.
//!
//! Besides the daemon, a failure can hit these processes:
//!
//! - the *client*, which is the `quorate run` process;
//! - the *supervisor*, which is the client's child and starts the program;
//! - `Victim::Guard`, which supervises the hooks.
//!
//! The platform decides what starts alpha's processes:
//!
//! | platform | the daemon is started by | the client is started by |
//! |---|---|---|
//! | `Init` | the init system of `machine` | the init system of `machine` |
//! | `Service` | the test | the daemon, whose service runner acts as the client |
//! | any other | the test | the test, which keeps it in `clients` |
//!
//! A killed daemon is restarted by whatever started it, except in `Failure::KillWithoutRestart`.
//! Frozen processes stay frozen.

use std::assert_matches;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Pid, Signal, geteuid, kill_process};

use super::platforms::{move_in, start_services, words};
use super::table::{ALL_VICTIMS, Failure, PROGRAMS_SH, Platform, Victim};
use crate::lab::contrib::recipes::inits::Machine;
use crate::lab::support::network::Network;
use crate::support::cluster::{acting, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Running, run};
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::{child_of, eventually, mentions, pids};
use crate::support::run_cluster::{RunCluster, SHORT_GRACE, keeper_of};
use crate::support::skipping::skip;

/// quorate's default timing. The test uses it because the restart delays in the shipped service
/// files for systemd, OpenRC and runit are chosen for these values.
const TIMING: &str = "{heartbeat: 500ms, dead_after: 4s, stop: 500ms}";
/// How long the test waits before the failure, so that the daemon can notice a process that has
/// left the program's session. Without a control group, the daemon can kill only the processes that
/// it has noticed.
const OBSERVED_MS: u64 = 1_500;
/// How many lines the next master's program must write to the shared log before the test checks
/// that log for overlapping terms.
const LATER_LINES: usize = 15;
/// The index of alpha in the lists of nodes, machines and clients.
const ALPHA: usize = 0;
/// The user ID and the group ID of `nobody`.
const NOBODY: u32 = 65534;

/// What starts a copy of `programs.sh`. Each starter has its own directory on each node.
#[derive(Clone, Copy)]
enum Starter {
    /// `quorate run`, or the service runner.
    Client,
    MasterHook,
    BackupHook,
}

impl Starter {
    /// Returns the word that identifies the starter in the name of its directory. The script
    /// `PROGRAMS_SH` tests for the word `run`, so that word must not change.
    fn word(self) -> &'static str {
        match self {
            Self::Client => "run",
            Self::MasterHook => "hook",
            Self::BackupHook => "backup",
        }
    }
}

/// The cluster and the processes of one cell, a combination of platform, program and failure. The
/// order of the fields matters, because they are dropped in this order.
pub(super) struct Cell {
    platform: Platform,
    failure: Failure,
    /// The `quorate run` processes that the test has started itself, rather than through an init
    /// system.
    clients: Vec<Running>,
    /// The machine whose init system runs alpha's services. Only `Platform::Init` has one.
    machine: Option<Machine>,
    stage: RunCluster,
    /// The network namespaces of the nodes, if the platform or the failure needs them.
    network: Option<Network>,
}

impl Cell {
    /// Starts the cluster, makes alpha master, and starts a test program on each node. alpha runs
    /// `program`. The other nodes run `obeys`, the test program that exits on SIGTERM. Returns
    /// `None` if this machine cannot run this combination.
    pub(super) fn begin(platform: Platform, program: &str, failure: Failure) -> Option<Self> {
        if program == "changes" && !geteuid().is_root() {
            skip("only root can start a program as another user");
            return None;
        }

        let mut cell = Self::initialize(platform, program, failure)?;
        let programs = [program, "obeys", "obeys"];
        if platform == Platform::Service {
            cell.define_services(programs);
        }
        cell.start_daemons(program);
        cell.start_clients(programs);
        Some(cell)
    }

    /// Gives each node a service that runs its entry of `programs`.
    fn define_services(&self, programs: [&str; 3]) {
        for (node, program) in self.stage.cluster.nodes.iter().zip(programs) {
            let line = prepare_program(node, Starter::Client, &[program]);
            let text = format!("run: {{command: {line:?}}}\nstop: 1s\n");
            fs::create_dir(node.home.join("services")).unwrap();
            fs::write(node.home.join("services/shop.yaml"), text).unwrap();
        }
    }

    /// Starts the three daemons, and makes alpha master. An init system also starts alpha's client,
    /// which runs `alpha_program`.
    fn start_daemons(&mut self, alpha_program: &str) {
        let cluster = &mut self.stage.cluster;
        let (alpha, others) = cluster.nodes.split_first_mut().expect("a cell has three nodes");
        if let Some(machine) = &self.machine {
            let line = prepare_program(alpha, Starter::Client, &[alpha_program]);
            start_services(machine, alpha, &line.join(" "));
        } else {
            self.platform.start(alpha);
        }
        others.iter_mut().for_each(Node::start);

        cluster.watch_without(&[]);
        cluster.await_settled();
        cluster.hand_to("alpha");
    }

    /// Starts `quorate run` on each node, unless an init system or a service runner starts the
    /// program there. `programs` has the test program for each node.
    fn start_clients(&mut self, programs: [&str; 3]) {
        // On this platform there is no `quorate run` to start. Each daemon has started a service
        // runner, which runs the program instead.
        if self.platform == Platform::Service {
            return;
        }

        for (index, program) in programs.into_iter().enumerate() {
            let is_started_by_init = index == ALPHA && self.machine.is_some();
            if !is_started_by_init {
                let client = self.start_client(index, program);
                self.clients.push(client);
            }
        }
    }

    /// Initializes three nodes for this combination of platform, program and failure, without
    /// starting them. Returns `None` if this machine does not support the platform.
    fn initialize(platform: Platform, program: &str, failure: Failure) -> Option<Self> {
        let prefix = platform.prefix()?;
        let is_init = matches!(platform, Platform::Init(_));
        let is_networked = is_init || failure == Failure::Isolate;
        let network = if is_networked { Some(Network::of(3)?) } else { None };
        let (addresses, mut prefixes) = match &network {
            Some(network) => (network.addresses(), network.prefixes()),
            None => (loopback_addresses(3), vec![Vec::new(); 3]),
        };
        // Each entry of `prefixes` enters a node's network namespace, if the node has one. The
        // platform's command prefix must run inside that namespace, so it goes last.
        prefixes.iter_mut().for_each(|enter| enter.extend_from_slice(&prefix));

        // Adjust the nodes before their configuration is written. This also creates alpha's machine
        // if the platform is an init system.
        let mut machine = None;
        let cluster = ClusterBuilder::at(&addresses)
            .prefixes(&prefixes)
            .timing(TIMING)
            .found_after(|nodes| {
                if platform.is_unprivileged() {
                    for node in nodes.iter() {
                        chown(&node.home, Some(NOBODY), Some(NOBODY)).unwrap();
                    }
                }
                if failure == Failure::KillWithoutRestart {
                    // Only the next daemon kills what a finished hook has left running.
                    add_hooks(&mut nodes[ALPHA], "exits");
                } else if failure.hits(Victim::Guard) {
                    add_hooks(&mut nodes[ALPHA], program);
                }
                if let Platform::Init(init) = platform {
                    machine = move_in(&mut nodes[ALPHA], init);
                }
            });

        // Skip the test if the platform is an init system, but this host could not create a machine
        // that runs it.
        if is_init && machine.is_none() {
            return None;
        }

        let stage = RunCluster::over(cluster);
        fs::write(stage.cluster.place().join("programs.sh"), PROGRAMS_SH).unwrap();
        // Programs of any user must be able to append to the shared log.
        let shared = File::create(stage.shared()).unwrap();
        shared.set_permissions(Permissions::from_mode(0o666)).unwrap();
        Some(Self { platform, failure, clients: Vec::new(), machine, stage, network })
    }

    /// Starts `quorate run` with `program` on the node at `index`.
    fn start_client(&self, index: usize, program: &str) -> Running {
        let node = &self.stage.cluster.nodes[index];
        let (mut prefix, mut line) = self.stage.line(&node.name, &["--restart", SHORT_GRACE], &[]);
        line.extend(prepare_program(node, Starter::Client, &[program]));

        // A client must run in the same PID namespace as its daemon, so enter that namespace if the
        // daemon has its own. With `Pid1`, every daemon does. With podman, only alpha's does.
        let is_alpha = index == ALPHA;
        if self.platform == Platform::Pid1 || (self.platform.is_container() && is_alpha) {
            let daemon = daemon_of(node).as_raw_pid();
            prefix = words(&format!("nsenter --target {daemon} --pid --mount"));
        }

        Running::start(&prefix, line, File::create(node.home.with_extension("run")).unwrap())
    }

    /// Waits until alpha runs its programs, and returns its term. Returns `None` if mastership has
    /// moved meanwhile, as it must if the machine stalls for longer than a lease.
    pub(super) fn await_term_of_alpha(&self) -> Option<u64> {
        self.await_programs();
        let (master, term) = self.stage.cluster.await_settled();
        self.stage.assert_no_overlap();
        (master == "alpha").then_some(term)
    }

    /// Injects the failure. Asserts that another node runs its program after alpha's `term`, and
    /// that no program of an earlier term writes after that.
    pub(super) fn assert_fails_over(mut self, term: u64) {
        self.inject_failure();
        if self.awaits_operator() {
            self.restart_daemon_as_advised();
        }

        // If alpha is still master after the failure, transfer mastership to bravo. That is the
        // case if the failure did not hit alpha's daemon, or if alpha was elected again.
        let is_alpha_master = if self.failure.hits(Victim::Daemon) {
            let (master, _) = self.await_master_after(term, &["alpha", "bravo", "charlie"]);
            master == "alpha"
        } else {
            true
        };
        if is_alpha_master {
            self.stage.cluster.hand_to("bravo");
        }
        let (_, later) = self.await_master_after(term, &["bravo", "charlie"]);

        eventually("the next master's program has written enough lines", || {
            let lines = self.stage.terms().into_iter().filter(|term| *term >= later);
            (lines.count() >= LATER_LINES).then_some(())
        });
        self.stage.assert_no_overlap();
    }

    /// Returns whether the other nodes wait for a cleanup that alpha cannot confirm. That is the
    /// case if alpha has run a `master` hook, and its daemon survives a client whose processes
    /// /proc may hide.
    fn awaits_operator(&self) -> bool {
        self.platform == Platform::HiddenProcesses
            && matches!(self.failure, Failure::Kill(_))
            && self.failure.hits(Victim::Client)
            && self.failure.hits(Victim::Guard)
            && !self.failure.hits(Victim::Daemon)
    }

    /// Waits until alpha's daemon asks for a restart, and restarts it.
    fn restart_daemon_as_advised(&mut self) {
        let advice = "(hidepid=): kill them by hand, then restart the daemon";
        eventually("alpha asks for a restart", || {
            self.alpha().log().contains(advice).then_some(())
        });
        self.restart_daemon(Signal::TERM);
    }

    /// Sends `signal` to alpha's daemon, waits for its exit, and starts it as a service manager
    /// would.
    fn restart_daemon(&mut self, signal: Signal) {
        let alpha = self.stage.cluster.node("alpha");
        alpha.end(signal);
        self.platform.start(alpha);
        alpha.await_start();
    }

    /// Waits until alpha's test programs run, and its daemon is able to find their processes.
    fn await_programs(&self) {
        let mut starters = vec![Starter::Client];
        if self.failure.hits(Victim::Guard) {
            starters.push(Starter::MasterHook);
        }
        for starter in starters {
            // A test program creates the file `acts` once it is running.
            let acts = directory(self.alpha(), starter).join("acts");
            eventually(&format!("the {} has started its program", starter.word()), || {
                fs::metadata(&acts).ok()
            });
        }

        if self.platform.lacks_cgroups() {
            eventually("the client warns that it has no control group", || {
                let log = whole_lines(self.alpha().home.with_extension("run")).ok();
                log.filter(|log| log.contains("CMD has no control group"))
            });
        }

        // Without a control group, the daemon finds the program's processes by scanning, which
        // takes time. The OpenRC machine has no control groups either, because it does not run the
        // `cgroups` service.
        if self.platform.lacks_cgroups() || self.platform == Platform::Init("openrc") {
            self.stage.cluster.let_run_for("alpha", OBSERVED_MS);
        }
    }

    /// Waits until one of the nodes in `names` is master in a term after `term`. Returns that
    /// node's name and term.
    fn await_master_after(&self, term: u64, names: &[&str]) -> (String, u64) {
        self.stage.cluster.until("a node acts in a later term", |view| {
            let mut masters = names.iter().filter_map(|name| acting(view, name));
            let master = masters.find(|report| report.term > term)?;
            Some((master.node.clone(), master.term))
        })
    }

    /// Injects the cell's failure on alpha.
    fn inject_failure(&mut self) {
        match (self.failure, &self.machine) {
            // There is nothing to inject, because the caller (`assert_fails_over`) performs the
            // transfer.
            (Failure::Transfer, _) => {}
            (Failure::Stop, Some(machine)) => drop(machine.order("stop", "quorate")),
            (Failure::Stop, None) => kill_process(self.pid(Victim::Daemon), Signal::TERM).unwrap(),
            (Failure::Isolate, _) => self.network.as_ref().unwrap().isolate(ALPHA),
            (Failure::NoMemory, _) => {
                self.deny_memory([Victim::Client, Victim::Supervisor]);
                self.kill_and_restart(&[Victim::Daemon]);
            }
            (Failure::Kill(victims), _)
                if victims.contains(&Victim::Daemon) && victims.contains(&Victim::Guard) =>
            {
                self.kill_and_restart_in_time(victims);
            }
            (Failure::Kill(victims), _) => self.kill_and_restart(victims),
            (Failure::KillWithoutRestart, _) => self.kill(&ALL_VICTIMS),
            (Failure::Freeze(victims), _) => drop(self.freeze(victims)),
        }
    }

    /// Makes every further memory allocation of `victims` fail.
    fn deny_memory(&self, victims: [Victim; 2]) {
        // Run `prlimit` as the owner of the processes. Changing the limits of another user's
        // process would require CAP_SYS_RESOURCE.
        let is_other_user = self.platform.is_unprivileged();
        let owner = if is_other_user { &self.alpha().prefix[..] } else { &[] };

        for pid in victims.map(|victim| self.pid(victim)) {
            let set = run(owner, words(&format!("prlimit -p {} --as=0", pid.as_raw_pid())));
            // The supervisor may be gone: it exits once the client has run out of memory.
            assert!(set.code == 0 || set.stderr.contains("No such process"), "{set:?}");
        }
    }

    /// Kills `victims`, which include alpha's daemon and its hook supervisor, and restarts the
    /// daemon.
    ///
    /// The program that alpha's `master` hook has started survives this. The restarted daemon must
    /// kill it before another node takes over, but could be too slow on a busy machine. So the
    /// other daemons are paused with SIGSTOP until alpha has run its `backup` hook.
    fn kill_and_restart_in_time(&mut self, victims: &[Victim]) {
        let others: Vec<Pid> =
            self.stage.cluster.nodes[ALPHA + 1..].iter().map(daemon_of).collect();
        // Write some text to the file `ran`. The `backup` hook truncates this file, which shows
        // that the hook has run.
        let ran = directory(self.alpha(), Starter::BackupHook).join("ran");
        fs::write(&ran, "not yet").unwrap();
        fs::set_permissions(&ran, Permissions::from_mode(0o666)).unwrap();

        others.iter().for_each(|pid| kill_process(*pid, Signal::STOP).unwrap());
        self.kill_and_restart(victims);
        eventually("the hook `backup` runs", || fs::read(&ran).ok().filter(Vec::is_empty));
        others.iter().for_each(|pid| kill_process(*pid, Signal::CONT).unwrap());
    }

    /// Sends SIGSTOP to `victims`, and returns their PIDs.
    fn freeze(&self, victims: &[Victim]) -> Vec<Pid> {
        let pids: Vec<Pid> = victims.iter().map(|victim| self.pid(*victim)).collect();
        pids.iter().for_each(|pid| kill_process(*pid, Signal::STOP).unwrap());
        pids
    }

    /// Kills `victims`, and restarts the daemon if it is among them.
    fn kill_and_restart(&mut self, victims: &[Victim]) {
        self.kill(victims);
        if victims.contains(&Victim::Daemon) && self.machine.is_none() {
            // The daemon is already killed, so give it only the harmless SIGCONT.
            self.restart_daemon(Signal::CONT);
        }
    }

    /// Kills `victims`. All victims are stopped first, so that no victim can react to the death of
    /// another.
    fn kill(&self, victims: &[Victim]) {
        let pids = self.freeze(victims);
        // Kill in reverse order, children before parents. If a parent died first, the kernel would
        // resume its stopped children, because their process group would be orphaned.
        for pid in pids.iter().rev() {
            assert_matches!(kill_process(*pid, Signal::KILL), Ok(()) | Err(Errno::SRCH));
        }

        if victims.contains(&Victim::Client) && self.platform.is_container() {
            // Also kill `nsenter`, the client's parent. `nsenter` suspended itself when the client
            // got SIGSTOP, so it cannot reap the dead client. The container's PID 1 cannot exit
            // while that zombie exists.
            self.clients[ALPHA].signal(Signal::KILL);
        }
    }

    /// Returns the PID of `victim` on alpha.
    fn pid(&self, victim: Victim) -> Pid {
        match victim {
            Victim::Daemon => daemon_of(self.alpha()),
            Victim::Client if self.platform == Platform::Service => {
                child_of(daemon_of(self.alpha()), "service-runner")
            }
            Victim::Client => client_of(self.alpha()),
            Victim::Supervisor => keeper_of(self.pid(Victim::Client)),
            // The hook supervisor has the path of `hooks.lock` in its command line.
            Victim::Guard => child_of(daemon_of(self.alpha()), "hooks.lock"),
        }
    }

    fn alpha(&self) -> &Node {
        &self.stage.cluster.nodes[ALPHA]
    }
}

/// Kills the processes inside the podman container, which keeps running when podman is killed.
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
                assert_matches!(kill_process(pid, Signal::KILL), Ok(()) | Err(Errno::SRCH));
            }
        }
    }
}

/// Gives `node` a `master` hook that starts a second copy of `program`, so that the hook supervisor
/// has something to kill too. The `backup` hook only records that it has run.
fn add_hooks(node: &mut Node, program: &str) {
    let hook = prepare_program(node, Starter::MasterHook, &["hook", program]);
    let backup = prepare_program(node, Starter::BackupHook, &["backup"]);
    node.more = format!("hooks:\n  master: {hook:?}\n  backup: {backup:?}\n");
}

/// Returns the private directory of the test program that `starter` starts on `node`.
fn directory(node: &Node, starter: Starter) -> PathBuf {
    node.home.with_extension(format!("{}.d", starter.word()))
}

/// Creates the private directory of a test program, and returns the program's command line. Call
/// this only once for each node and starter.
fn prepare_program(node: &Node, starter: Starter, arguments: &[&str]) -> Vec<String> {
    let own = directory(node, starter);
    fs::create_dir(&own).unwrap();
    fs::set_permissions(&own, Permissions::from_mode(0o777)).unwrap();

    let script = node.home.with_file_name("programs.sh");
    let log = node.home.with_file_name("shared");
    let paths = [Path::new("/bin/sh"), &script, &log, &own].map(|path| path.to_str().unwrap());
    paths.iter().chain(arguments).map(|word| (*word).to_owned()).collect()
}

/// Returns the PID of the node's daemon, from the peer credentials of its control socket.
fn daemon_of(node: &Node) -> Pid {
    socket_peercred(UnixStream::connect(node.socket()).unwrap()).unwrap().pid
}

/// Returns the PID of the node's `quorate run` process.
fn client_of(node: &Node) -> Pid {
    let own = directory(node, Starter::Client);
    let is_client = |pid: &i32| {
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split('\0').nth(1) == Some("run") && line.contains(own.to_str().unwrap())
    };
    pids().find(is_client).and_then(Pid::from_raw).expect("the client runs")
}
