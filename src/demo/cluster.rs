//! The cluster of the demo: its directory, its files, its nodes and the network between them, and
//! the actions on them.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Output};
use std::time::Duration;

use quorate_cli::timing::Preset;
use quorate_config::settings::paths::ResolvedPath;
use quorate_system::failure::{Exit, Failure};
use quorate_system::{atomic_file, trusted_path};

use crate::processes::{NodeProcess, Program};
use crate::proxy::{self, Proxy};
use crate::{DemoOptions, Traces};

/// How long the preferred node must be back before it is master again: short enough to watch.
pub(super) const COOLDOWN: Duration = Duration::from_secs(3);

/// The nodes' names, in order of preference.
const NAMES: [&str; 9] =
    ["alpha", "bravo", "charlie", "delta", "echo", "foxtrot", "golf", "hotel", "india"];

/// The program of the service `shop`, which runs on the master.
const SERVICE_PROGRAM: &str = "/bin/sleep";

/// How long a node may take to stop after SIGTERM at the end of the demo. A master whose peers
/// have exited stops its service at once, but would then wait until its lease has expired.
const LEAVE_LIMIT: Duration = Duration::from_secs(1);

/// Longest path of a unix socket, in bytes.
const SOCKET_PATH_MAX: usize = 107;

/// How many lines of a log are shown.
const LAST_LINES: usize = 12;

/// The state of a node's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ProcessState {
    Running,
    /// It is stopped by SIGSTOP.
    Paused,
    /// It has ended.
    Ended,
}

#[derive(Debug)]
struct Node {
    directory: PathBuf,
    socket: ResolvedPath,
    process: Option<NodeProcess>,
    process_state: ProcessState,
    is_cut: bool,
    page: SocketAddr,
}

/// The whole cluster. Dropping it ends its processes and removes its files.
#[derive(Debug)]
pub(super) struct Cluster {
    /// Declared before the directory, so that all processes have ended when it is removed.
    nodes: Vec<Node>,
    proxy: Proxy,
    program: Program,
    directory: TemporaryDirectory,
    timing: Preset,
}

/// A directory that is removed when dropped, unless it is kept.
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
    /// Creates the identities, the cluster.yaml and the initial state of each node. Starts nothing.
    pub(super) fn build(options: &DemoOptions) -> Result<Self, Failure> {
        let directory = TemporaryDirectory { path: make_directory()?, traces: options.traces };
        let mut listen =
            free_addresses(options.nodes).map_err(|error| cannot("find a port", &error))?;
        let pages = listen.split_off(options.nodes);
        let proxy = Proxy::open(&listen).map_err(|error| cannot("open the proxy", &error))?;
        let program = Program::this().map_err(|error| cannot("find this program", &error))?;
        let node = |(name, page): (&&str, SocketAddr)| {
            let home = directory.path.join(name);
            let path = home.join("quorate.sock");
            Node {
                directory: home,
                socket: ResolvedPath::local(path, "the demo"),
                process: None,
                process_state: ProcessState::Ended,
                is_cut: false,
                page,
            }
        };
        let nodes = NAMES[..options.nodes].iter().zip(pages).map(node).collect();
        let cluster = Self { nodes, proxy, program, directory, timing: options.timing };
        cluster.initialize(&listen)?;
        Ok(cluster)
    }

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
                let text = format!("run: {{command: [{SERVICE_PROGRAM}, \"86400\"]}}\n");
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
            if index == 0 {
                document = self.run_init(index, &["--cluster".into(), "demo".into()])?;
            } else {
                document.push_str(&self.run_init(index, &[])?);
            }
        }
        let lines = format!(
            "\ntiming: {}\nelection: {{policy: lowest-id, failback: {}ms}}\nnodes:\n",
            self.timing.name(),
            COOLDOWN.as_millis()
        );
        let document = document.replacen("\nnodes:\n", &lines, 1);
        let path = self.directory.path.join("cluster.yaml");
        write(&path, &document)?;
        for index in 0..self.nodes.len() {
            self.run_init(index, &["--from".into(), path.clone().into()])?;
        }
        Ok(())
    }

    /// Runs `quorate init` for one node and returns what it printed.
    fn run_init(&self, index: usize, more: &[OsString]) -> Result<String, Failure> {
        let mut words = vec![OsString::from("init")];
        words.extend(self.place_flags(index));
        words.extend_from_slice(more);
        let Output { status, stdout, stderr } =
            self.program.run(&words).map_err(|error| cannot("run quorate init", &error))?;
        if !status.success() {
            let errors = String::from_utf8_lossy(&stderr);
            let message = format!("quorate init for {} failed: {}", NAMES[index], errors.trim());
            return Err(Failure::new(Exit::No, message));
        }
        Ok(String::from_utf8_lossy(&stdout).into_owned())
    }

    fn place_flags(&self, index: usize) -> [OsString; 6] {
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

    /// Whether the nodes have a service: not if its program is missing, or others could change it.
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

    /// URL of the web page, at the node that is preferred least and is therefore master last.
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
        let mut words = vec![OsString::from("serve")];
        words.extend(self.place_flags(index));
        let process = self.program.start(&words, log);
        let node = &mut self.nodes[index];
        node.process = Some(process.map_err(|error| cannot("start a node", &error))?);
        node.process_state = ProcessState::Running;
        Ok(())
    }

    /// SIGKILL.
    pub(super) fn kill(&mut self, index: usize) {
        self.nodes[index].process = None;
        self.nodes[index].process_state = ProcessState::Ended;
    }

    /// SIGTERM. The daemon hands over before it ends.
    pub(super) fn terminate(&mut self, index: usize) {
        if let Some(process) = &self.nodes[index].process {
            process.terminate();
        }
    }

    /// SIGSTOP.
    pub(super) fn pause(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if let (Some(process), ProcessState::Running) = (&node.process, node.process_state) {
            process.pause();
            node.process_state = ProcessState::Paused;
        }
    }

    /// SIGCONT.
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

    /// The nodes whose process has ended since the last call, with the exit status.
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

    /// Stops all nodes, with SIGTERM first.
    pub(super) fn stop(&mut self) {
        for index in 0..self.size() {
            self.resume(index);
            self.terminate(index);
        }
        for node in &mut self.nodes {
            if let Some(mut process) = node.process.take() {
                // One that does not stop in time is killed when it is dropped.
                process.ended_within(LEAVE_LIMIT);
            }
            node.process_state = ProcessState::Ended;
        }
    }

    /// The last lines of every node's log.
    pub(super) fn last_log_lines(&self) -> String {
        let mut text = String::new();
        for (index, name) in NAMES[..self.size()].iter().enumerate() {
            let log = fs::read_to_string(self.log_path(index)).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let from = lines.len().saturating_sub(LAST_LINES);
            text.push_str(&format!("--- the end of {name}'s log\n"));
            lines[from..].iter().for_each(|line| text.push_str(&format!("{line}\n")));
        }
        text
    }

    /// The directory with state and logs.
    pub(super) fn directory(&self) -> &Path {
        &self.directory.path
    }

    /// The directory, if it is kept.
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

/// A port for each node on its own loopback address, and another for each node's web page. All
/// listeners stay open until all ports are found, so that none is found twice.
fn free_addresses(nodes: usize) -> io::Result<Vec<SocketAddr>> {
    let bind = |index| TcpListener::bind((proxy::loopback_address(index), 0));
    let held = (0..nodes).chain(0..nodes).map(bind).collect::<io::Result<Vec<TcpListener>>>()?;
    held.iter().map(TcpListener::local_addr).collect()
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    fs::write(path, text).map_err(|error| {
        Failure::new(Exit::CannotCreate, format!("cannot write {}: {error}", path.display()))
    })
}

fn cannot(what: &str, error: &io::Error) -> Failure {
    Failure::new(Exit::CannotCreate, format!("the demo cannot {what}: {error}"))
}
