//! The demo's cluster. This module creates its directory, configuration files and proxy, and
//! provides the actions on its nodes, such as starting, killing or disconnecting them.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Output};
use std::time::Duration;

use quorate_cli::timing::Preset;
use quorate_settings::paths::ResolvedPath;
use quorate_system::failure::{Exit, Failure};
use quorate_system::procfs::Process;
use quorate_system::{atomic_file, trusted_path};

use crate::processes::{NodeProcess, Program};
use crate::proxy::{self, Proxy};
use crate::{DemoOptions, Traces};

/// The failback delay: how long the preferred node must be up again before it becomes master. It is
/// short so that the user can watch the failback.
pub(super) const COOLDOWN: Duration = Duration::from_secs(3);

/// The nodes' names, in order of preference.
const NAMES: [&str; 9] =
    ["alpha", "bravo", "charlie", "delta", "echo", "foxtrot", "golf", "hotel", "india"];

/// The program of the service `shop`, which runs on the master.
const SERVICE_PROGRAM: &str = "/bin/sleep";
const SERVICE_ARGUMENT: &str = "86400";

/// How long to wait for a node to exit after SIGTERM at the end of the demo, before killing it. The
/// master would take much longer: its peers are exiting too, so it cannot hand over, and waits
/// until its lease expires.
const LEAVE_LIMIT: Duration = Duration::from_secs(1);

/// The maximum length of a Unix socket's path, in bytes.
const SOCKET_PATH_MAX: usize = 107;

/// The number of lines that are shown from the end of each node's log after a failure.
const LAST_LINES: usize = 12;

/// The state of a node's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ProcessState {
    Running,
    /// The process is stopped by SIGSTOP.
    Paused,
    /// The process has exited, or has not been started yet.
    Ended,
}

#[derive(Debug)]
struct Node {
    directory: PathBuf,
    socket: ResolvedPath,
    process: Option<NodeProcess>,
    process_state: ProcessState,
    /// The process of the service, from when it is found until it is seen to be dead.
    service: Option<Process>,
    /// Whether the proxy blocks all traffic between this node and the others.
    is_cut: bool,
    /// The address of the node's web page.
    page: SocketAddr,
}

/// The demo's cluster. Dropping it kills its processes and removes its files.
#[derive(Debug)]
pub(super) struct Cluster {
    /// The nodes. This field is declared before `directory`, so that their processes are killed
    /// before the directory is removed.
    nodes: Vec<Node>,
    proxy: Proxy,
    program: Program,
    directory: TemporaryDirectory,
    timing: Preset,
}

/// A directory that is removed on drop, unless `traces` says to keep it.
#[derive(Debug)]
struct TemporaryDirectory {
    path: PathBuf,
    traces: Traces,
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        if self.traces == Traces::Kept {
            return;
        }
        if let Err(error) = fs::remove_dir_all(&self.path) {
            log::warn!("cannot remove {}: {error}", self.path.display());
        }
    }
}

impl Cluster {
    /// Creates the keys, the cluster.yaml and the initial state of each node, but does not start
    /// the nodes.
    pub(super) fn build(options: &DemoOptions) -> Result<Self, Failure> {
        let directory = TemporaryDirectory { path: make_directory()?, traces: options.traces };
        let FreeAddresses { listen, pages } =
            free_addresses(options.nodes).map_err(|error| cannot("find a port", &error))?;

        let proxy = Proxy::open(&listen).map_err(|error| cannot("open the proxy", &error))?;
        let program = Program::this().map_err(|error| cannot("find this program", &error))?;

        let mut nodes = Vec::new();
        for (name, page) in NAMES.into_iter().zip(pages) {
            let home = directory.path.join(name);
            let path = home.join("quorate.sock");
            nodes.push(Node {
                directory: home,
                socket: ResolvedPath::local(path, "the demo"),
                process: None,
                process_state: ProcessState::Ended,
                service: None,
                is_cut: false,
                page,
            });
        }

        let cluster = Self { nodes, proxy, program, directory, timing: options.timing };
        cluster.initialize(&listen)?;
        Ok(cluster)
    }

    /// Writes the configuration files of all nodes, and initializes their state directories.
    /// `listen` has the address of each node.
    fn initialize(&self, listen: &[SocketAddr]) -> Result<(), Failure> {
        let mut document = String::new();
        for (index, address) in listen.iter().enumerate() {
            let node = &self.nodes[index];
            let services = node.directory.join("services");
            DirBuilder::new()
                .mode(0o700)
                .recursive(true)
                .create(&services)
                .map_err(|error| cannot("create a directory", &error))?;

            if self.has_service() {
                let text =
                    format!("run: {{command: [{SERVICE_PROGRAM}, \"{SERVICE_ARGUMENT}\"]}}\n");
                atomic_file::replace(&services.join("shop.yaml"), text.as_bytes(), 0o600)
                    .map_err(|error| cannot("write a service file", &error))?;
            }

            let settings = format!(
                "id: \"{}\"\nlisten: \"{address}\"\nadvertise: \"{}\"\nhttp: \"{}\"\n",
                NAMES[index],
                self.proxy.address(index),
                node.page
            );
            write(&node.directory.join("node.yaml"), &settings)?;

            // The first `quorate init` prints a whole cluster.yaml. Each later call prints one node
            // entry, which is appended.
            if index == 0 {
                document = self.run_init(index, &["--cluster".into(), "demo".into()])?;
            } else {
                document.push_str(&self.run_init(index, &[])?);
            }
        }

        // Insert the demo's settings before the list of nodes.
        let lines = format!(
            "\ntiming: {}\nelection: {{policy: lowest-id, failback: {}ms}}\nnodes:\n",
            self.timing.name(),
            COOLDOWN.as_millis()
        );
        let document = document.replacen("\nnodes:\n", &lines, 1);
        let path = self.directory.path.join("cluster.yaml");
        write(&path, &document)?;

        // Initialize each node from the complete cluster.yaml.
        for index in 0..self.nodes.len() {
            self.run_init(index, &["--from".into(), path.clone().into()])?;
        }
        Ok(())
    }

    /// Runs `quorate init` for one node and returns what it printed.
    fn run_init(&self, index: usize, extra_args: &[OsString]) -> Result<String, Failure> {
        let mut argv = vec![OsString::from("init")];
        argv.extend(self.path_flags(index));
        argv.extend_from_slice(extra_args);

        let Output { status, stdout, stderr } =
            self.program.run(&argv).map_err(|error| cannot("run quorate init", &error))?;
        if !status.success() {
            let errors = String::from_utf8_lossy(&stderr);
            let message = format!("quorate init for {} failed: {}", NAMES[index], errors.trim());
            return Err(Failure::new(Exit::No, message));
        }

        Ok(String::from_utf8_lossy(&stdout).into_owned())
    }

    /// Returns the command-line flags that select a node's configuration file, state directory and
    /// control socket.
    fn path_flags(&self, index: usize) -> [OsString; 6] {
        let node = &self.nodes[index];
        [
            "--config".into(),
            node.directory.join("node.yaml").into(),
            "--state-dir".into(),
            node.directory.join("state").into(),
            "--socket".into(),
            node.socket.path.clone().into(),
        ]
    }

    /// Whether the nodes run the example service. The service is left out if its program is
    /// missing, or if other users could modify the program or the demo's directory.
    pub(super) fn has_service(&self) -> bool {
        trusted_path::check(Path::new(SERVICE_PROGRAM)).is_ok()
            && trusted_path::check_owners(self.directory()).is_ok()
    }

    /// Number of nodes.
    pub(super) fn size(&self) -> usize {
        self.nodes.len()
    }

    /// Number of nodes in a majority.
    pub(super) fn majority(&self) -> usize {
        self.size() / 2 + 1
    }

    /// The timing preset of the cluster.
    pub(super) fn timing(&self) -> Preset {
        self.timing
    }

    /// A node's name.
    pub(super) fn name(&self, index: usize) -> &'static str {
        NAMES[index]
    }

    /// The control socket of a node.
    pub(super) fn socket(&self, index: usize) -> &ResolvedPath {
        &self.nodes[index].socket
    }

    /// Returns the URL of the web page of the last node. That node has the lowest preference, so it
    /// is the least likely to be master.
    pub(super) fn page(&self) -> String {
        let page = self.nodes.last().map(|node| node.page.to_string());
        format!("http://{}/", page.unwrap_or_default())
    }

    /// The state of a node's process.
    pub(super) fn process_state(&self, index: usize) -> ProcessState {
        self.nodes[index].process_state
    }

    /// Whether a node is cut off from the others.
    pub(super) fn is_cut(&self, index: usize) -> bool {
        self.nodes[index].is_cut
    }

    /// Starts a node's daemon, unless it is running.
    pub(super) fn start(&mut self, index: usize) -> Result<(), Failure> {
        if self.nodes[index].process_state != ProcessState::Ended {
            return Ok(());
        }

        let log = OpenOptions::new().create(true).append(true).open(self.log_path(index));
        let log: File = log.map_err(|error| cannot("open a log", &error))?;

        let mut argv = vec![OsString::from("serve")];
        argv.extend(self.path_flags(index));
        let process = self.program.start(&argv, log);

        let node = &mut self.nodes[index];
        node.process = Some(process.map_err(|error| cannot("start a node", &error))?);
        node.process_state = ProcessState::Running;
        Ok(())
    }

    /// Kills a node's daemon with SIGKILL, by dropping its `NodeProcess`.
    pub(super) fn kill(&mut self, index: usize) {
        self.nodes[index].process = None;
        self.nodes[index].process_state = ProcessState::Ended;
    }

    /// Sends SIGTERM to a node's daemon. A master hands over to another node before it exits.
    pub(super) fn terminate(&mut self, index: usize) {
        if let Some(process) = &self.nodes[index].process {
            process.terminate();
        }
    }

    /// Pauses a node's daemon with SIGSTOP.
    pub(super) fn pause(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if let (Some(process), ProcessState::Running) = (&node.process, node.process_state) {
            process.pause();
            node.process_state = ProcessState::Paused;
        }
    }

    /// Resumes a paused daemon with SIGCONT.
    pub(super) fn resume(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if let (Some(process), ProcessState::Paused) = (&node.process, node.process_state) {
            process.resume();
            node.process_state = ProcessState::Running;
        }
    }

    /// Cuts all links between this node and the others.
    pub(super) fn cut(&mut self, index: usize) {
        self.nodes[index].is_cut = true;
        for other in (0..self.size()).filter(|other| *other != index) {
            self.proxy.cut(index, other);
            self.proxy.cut(other, index);
        }
    }

    /// Reconnects this node with all others that are not cut off themselves.
    pub(super) fn reconnect(&mut self, index: usize) {
        self.nodes[index].is_cut = false;
        for other in (0..self.size()).filter(|other| *other != index) {
            if !self.is_cut(other) {
                self.proxy.reconnect(index, other);
                self.proxy.reconnect(other, index);
            }
        }
    }

    /// Returns the index and the exit status of each node whose process has exited since the last
    /// call.
    pub(super) fn reap(&mut self) -> Vec<(usize, ExitStatus)> {
        let mut ended = Vec::new();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            if let Some(status) = node.process.as_mut().and_then(NodeProcess::ended) {
                node.process = None;
                node.process_state = ProcessState::Ended;
                ended.push((index, status));
            }
        }
        ended
    }

    /// Looks for the process of the service on a node. Returns its id if it was not known yet.
    pub(super) fn find_service(&mut self, index: usize) -> Result<Option<i32>, Failure> {
        if self.nodes[index].service.is_some() || !self.has_service() {
            return Ok(None);
        }

        let node = &mut self.nodes[index];
        let Some(daemon) = &node.process else { return Ok(None) };
        let found = daemon.descendant(&format!("{SERVICE_PROGRAM} {SERVICE_ARGUMENT}"));
        node.service = found.map_err(|error| cannot("read /proc", &error))?;
        Ok(node.service.map(|process| process.pid))
    }

    /// Returns the id of the service's process on a node, if it has died since the last call.
    pub(super) fn take_dead_service(&mut self, index: usize) -> Result<Option<i32>, Failure> {
        let Some(known) = self.nodes[index].service else { return Ok(None) };
        let current = Process::read(known.pid).map_err(|error| cannot("read /proc", &error))?;
        if current.is_some_and(|current| current.is(&known) && !current.is_dead()) {
            return Ok(None);
        }

        self.nodes[index].service = None;
        Ok(Some(known.pid))
    }

    /// Stops all nodes with SIGTERM, and kills those that do not exit in time.
    pub(super) fn stop(&mut self) {
        for index in 0..self.size() {
            self.resume(index);
            self.terminate(index);
        }

        for node in &mut self.nodes {
            if let Some(mut process) = node.process.take() {
                // A process that does not exit in time is killed when `process` is dropped.
                process.ended_within(LEAVE_LIMIT);
            }
            node.process_state = ProcessState::Ended;
        }
    }

    /// Returns the last lines of every node's log.
    pub(super) fn last_log_lines(&self) -> String {
        let mut text = String::new();
        for (index, name) in NAMES[..self.size()].iter().enumerate() {
            let log = fs::read_to_string(self.log_path(index)).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let from = lines.len().saturating_sub(LAST_LINES);
            text.push_str(&format!("--- the end of {name}'s log\n"));
            for line in &lines[from..] {
                text.push_str(&format!("{line}\n"));
            }
        }
        text
    }

    /// The directory with state and logs.
    pub(super) fn directory(&self) -> &Path {
        &self.directory.path
    }

    /// Returns the demo's directory if it will be kept after the demo ends.
    pub(super) fn kept(&self) -> Option<&Path> {
        (self.directory.traces == Traces::Kept).then_some(self.directory.path.as_path())
    }

    fn log_path(&self, index: usize) -> PathBuf {
        self.nodes[index].directory.join("log")
    }
}

/// Creates a directory that only this user can enter.
fn make_directory() -> Result<PathBuf, Failure> {
    let path = std::env::temp_dir().join(format!("quorate-demo-{}", std::process::id()));
    // Check the longest possible socket path. No name in `NAMES` is longer than `charlie`.
    let longest = path.join("charlie/quorate.sock");
    if longest.as_os_str().len() > SOCKET_PATH_MAX {
        let message = format!(
            "the path {} is too long for sockets: set TMPDIR to a shorter one",
            path.display()
        );
        return Err(Failure::new(Exit::CannotCreate, message));
    }

    DirBuilder::new().mode(0o700).create(&path).map_err(|error| {
        Failure::new(Exit::CannotCreate, format!("cannot create {}: {error}", path.display()))
    })?;
    Ok(path)
}

/// Two unused socket addresses for each node, by the node's index.
struct FreeAddresses {
    /// The addresses on which the daemons listen for their peers.
    listen: Vec<SocketAddr>,
    /// The addresses of the web pages.
    pages: Vec<SocketAddr>,
}

/// Finds two free ports on each node's loopback address. All listeners stay open until this
/// function returns, so that no port is chosen twice.
fn free_addresses(nodes: usize) -> io::Result<FreeAddresses> {
    let mut listeners = Vec::new();
    for index in (0..nodes).chain(0..nodes) {
        listeners.push(TcpListener::bind((proxy::loopback_address(index), 0))?);
    }

    let mut listen =
        listeners.iter().map(TcpListener::local_addr).collect::<io::Result<Vec<_>>>()?;
    let pages = listen.split_off(nodes);
    Ok(FreeAddresses { listen, pages })
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    fs::write(path, text).map_err(|error| {
        Failure::new(Exit::CannotCreate, format!("cannot write {}: {error}", path.display()))
    })
}

fn cannot(what: &str, error: &io::Error) -> Failure {
    Failure::new(Exit::CannotCreate, format!("the demo cannot {what}: {error}"))
}
