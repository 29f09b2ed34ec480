//! Resolution of the paths of node.yaml, the state directory and the control socket. Each path
//! comes from a flag, an environment variable or a default, and records which of these it was.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// The environment variables in which systemd tells a unit where its directories are. Only the
/// daemon reads them. Other quorate commands may run inside an unrelated unit, and would then pick
/// up that unit's directories.
pub const UNIT_VARIABLES: [&str; 2] = ["STATE_DIRECTORY", "RUNTIME_DIRECTORY"];

/// The control socket of a daemon that runs as root.
pub const SYSTEM_SOCKET: &str = "/run/quorate/quorate.sock";
/// The node.yaml of a daemon that runs as root.
pub const SYSTEM_CONFIG: &str = "/etc/quorate/node.yaml";
pub const SYSTEM_STATE_DIR: &str = "/var/lib/quorate";
/// The state file's name in the state directory.
pub const STATE_FILE: &str = "state";
/// The folder of the uptime history, within the state directory.
pub const UPTIME_FOLDER: &str = "uptime";

/// The command-line flags that override paths.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Flags {
    pub home: Option<PathBuf>,
    pub config: Option<PathBuf>,
    pub state_dir: Option<PathBuf>,
    pub socket: Option<PathBuf>,
    pub host: Option<String>,
    pub operator_key: Option<PathBuf>,
}

/// A path, together with the flag, environment variable or default that it came from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ResolvedPath {
    pub path: PathBuf,
    /// The source of the path, such as `--config`, `$QUORATE_DIR` or `default for root`.
    pub origin: String,
    /// Whether the user has given the path relative to the working directory.
    pub is_relative: bool,
    /// The remote node to connect to instead of a local control socket. If it is set, `path` only
    /// holds the node's name for messages.
    pub remote: Option<Box<Remote>>,
    /// For a control socket: the files that its daemon must be using.
    pub named_files: Option<Box<NamedFiles>>,
}

/// The files that the user has chosen more specifically than the control socket, for example with
/// `--config` but without `--socket`. They say which node the user means.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamedFiles {
    pub config: Option<ResolvedPath>,
    pub state_dir: Option<ResolvedPath>,
}

/// The sources of a path, in ascending order of precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    Default,
    HomeVariable,
    Variable,
    HomeFlag,
    Flag,
}

/// The ways in which a user can choose one of the paths.
struct PathNames {
    flag: &'static str,
    variable: &'static str,
    /// The path below `--home`.
    in_home: &'static str,
}

const CONFIG: PathNames =
    PathNames { flag: "--config", variable: "QUORATE_CONFIG", in_home: "node.yaml" };
const STATE_DIR: PathNames =
    PathNames { flag: "--state-dir", variable: "QUORATE_DIR", in_home: "state" };
const SOCKET: PathNames =
    PathNames { flag: "--socket", variable: "QUORATE_SOCKET", in_home: "quorate.sock" };

impl ResolvedPath {
    /// Creates a path on this machine.
    pub fn local(path: PathBuf, origin: &str) -> Self {
        let is_relative = path.is_relative();
        Self { path, origin: origin.to_owned(), is_relative, remote: None, named_files: None }
    }

    pub fn remote(remote: Remote) -> Self {
        let path = PathBuf::from(&remote.host);
        let origin = "--host".to_owned();
        Self { path, origin, is_relative: false, remote: Some(Box::new(remote)), named_files: None }
    }

    /// Returns whether this is a default below the user's own directories.
    pub fn is_personal_default(&self) -> bool {
        self.origin.starts_with(PERSONAL_ORIGIN_PREFIX)
    }
}

/// A node that the client connects to over the network, selected with `--host`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Remote {
    /// The node's address, or its name in the operator's key file.
    pub host: String,
    /// The operator's key file.
    pub key_file: PathBuf,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Paths {
    /// The path of node.yaml.
    pub config: ResolvedPath,
    /// The directory of the state file, the keys and the exported cluster.yaml.
    pub state_dir: ResolvedPath,
    /// The control socket.
    pub socket: ResolvedPath,
}

impl Paths {
    /// Resolves all paths. Flags take precedence over environment variables, which take precedence
    /// over the defaults. The flag or variable for one path overrides that for the home directory.
    ///
    /// `variable` looks up an environment variable, and an empty value counts as unset. `euid` is
    /// the effective user id.
    pub fn resolve(flags: &Flags, variable: impl Fn(&str) -> Option<OsString>, euid: u32) -> Self {
        let environment = Environment { variable, euid };
        let choose = |names, flag: &Option<PathBuf>, default| {
            environment.choose(names, flag.as_deref(), flags.home.as_deref(), default)
        };
        let (config, config_source) = choose(&CONFIG, &flags.config, environment.config());
        let (state_dir, state_source) =
            choose(&STATE_DIR, &flags.state_dir, environment.state_dir());
        let (mut socket, socket_source) = choose(&SOCKET, &flags.socket, environment.socket());

        if config_source.max(state_source) > socket_source {
            socket.named_files = Some(Box::new(NamedFiles {
                config: (config_source > socket_source).then(|| config.clone()),
                state_dir: (state_source > socket_source).then(|| state_dir.clone()),
            }));
        }

        // There is deliberately no environment variable for `--host`. If one were set, a script
        // such as `quorate is-master && JOB` could unknowingly ask a remote node instead of the
        // local one.
        if let Some(host) = flags.host.clone() {
            let key_file = environment.operator_key(flags);
            socket = ResolvedPath::remote(Remote { host, key_file });
        }

        Self { config, state_dir, socket }
    }

    /// Returns the paths that a client uses to reach the daemon.
    ///
    /// A user without a node of their own connects to the system-wide daemon, whose socket is open
    /// to members of its group. A user with a node always uses that node, even if its daemon is
    /// stopped, because the system-wide daemon may belong to a different cluster.
    pub fn for_client(self, exists: impl Fn(&Path) -> bool) -> Self {
        if self.has_own_node(&exists) || !exists(Path::new(SYSTEM_SOCKET)) {
            return self;
        }

        let system =
            |path: &str| ResolvedPath::local(path.into(), "default without a node of this user");
        Self {
            config: system(SYSTEM_CONFIG),
            state_dir: system(SYSTEM_STATE_DIR),
            socket: ResolvedPath { named_files: self.socket.named_files, ..system(SYSTEM_SOCKET) },
        }
    }

    /// Returns whether these paths belong to a node on this machine, whether or not its daemon is
    /// running.
    pub fn has_node(&self, exists: impl Fn(&Path) -> bool) -> bool {
        self.has_own_node(&exists) || exists(&self.config.path) || exists(&self.state_dir.path)
    }

    /// Returns whether the user runs a personal node instead of using the system-wide one. That is
    /// the case if the user has set a path explicitly, or if a file exists at one of the user's own
    /// default paths.
    fn has_own_node(&self, exists: &dyn Fn(&Path) -> bool) -> bool {
        // A user without a home directory gets the system-wide paths as defaults. Files at those
        // paths belong to the system's node, so never count them as the user's own, even if the
        // user has named them.
        let is_system =
            |path: &Path| [SYSTEM_CONFIG, SYSTEM_STATE_DIR].map(Path::new).contains(&path);
        let is_own = |resolved: &ResolvedPath| {
            let is_explicit = !resolved.origin.starts_with(DEFAULT_ORIGIN_PREFIX);
            (is_explicit || exists(&resolved.path)) && !is_system(&resolved.path)
        };

        [&self.socket, &self.config, &self.state_dir].into_iter().any(is_own)
    }
}

/// Returns the path of the operator's key file. The arguments are the same as for
/// [`Paths::resolve`].
pub fn operator_key(
    flags: &Flags,
    variable: impl Fn(&str) -> Option<OsString>,
    euid: u32,
) -> PathBuf {
    Environment { variable, euid }.operator_key(flags)
}

/// The prefix of `ResolvedPath::origin` for every default path.
const DEFAULT_ORIGIN_PREFIX: &str = "default ";
/// That prefix for a default below `$HOME` or a base directory of XDG.
const PERSONAL_ORIGIN_PREFIX: &str = "default below ";

/// The environment variables and the user id from which paths are derived.
struct Environment<F> {
    variable: F,
    euid: u32,
}

impl<F: Fn(&str) -> Option<OsString>> Environment<F> {
    /// Returns the path from the source with the highest precedence. `flag` and `home` are the
    /// values of the path's own flag and of `--home`.
    fn choose(
        &self,
        names: &PathNames,
        flag: Option<&Path>,
        home: Option<&Path>,
        default: ResolvedPath,
    ) -> (ResolvedPath, Precedence) {
        // The path is made absolute, because hooks and services get it and run in other directories.
        let below = |home: &Path, origin| {
            let path = home.join(names.in_home);
            let absolute = std::path::absolute(&path).unwrap_or_else(|_| path.clone());
            ResolvedPath { path: absolute, ..ResolvedPath::local(path, origin) }
        };

        if let Some(path) = flag {
            (ResolvedPath::local(path.into(), names.flag), Precedence::Flag)
        } else if let Some(home) = home {
            (below(home, "--home"), Precedence::HomeFlag)
        } else if let Some(path) = self.in_variable(names.variable) {
            (path, Precedence::Variable)
        } else if let Some(home) = self.value("QUORATE_HOME") {
            (below(home.as_ref(), "$QUORATE_HOME"), Precedence::HomeVariable)
        } else {
            (default, Precedence::Default)
        }
    }

    /// Returns the default path of node.yaml.
    fn config(&self) -> ResolvedPath {
        self.for_root(SYSTEM_CONFIG)
            .or_else(|| self.in_base("XDG_CONFIG_HOME", "quorate/node.yaml"))
            .or_else(|| self.in_base("HOME", ".config/quorate/node.yaml"))
            .unwrap_or_else(|| without_home(SYSTEM_CONFIG))
    }

    /// Returns the path of the operator's key file. By default, the file is next to node.yaml.
    fn operator_key(&self, flags: &Flags) -> PathBuf {
        let in_variable = || self.value("QUORATE_OPERATOR_KEY").map(PathBuf::from);
        let (config, _) = self.choose(&CONFIG, None, None, self.config());
        let beside_config = || config.path.with_file_name("operator.key");
        flags.operator_key.clone().or_else(in_variable).unwrap_or_else(beside_config)
    }

    fn state_dir(&self) -> ResolvedPath {
        self.first_entry("STATE_DIRECTORY")
            .or_else(|| self.for_root(SYSTEM_STATE_DIR))
            .or_else(|| self.in_base("XDG_STATE_HOME", "quorate"))
            .or_else(|| self.in_base("HOME", ".local/state/quorate"))
            .unwrap_or_else(|| without_home(SYSTEM_STATE_DIR))
    }

    fn socket(&self) -> ResolvedPath {
        let socket_in = |directory: ResolvedPath| ResolvedPath {
            path: directory.path.join("quorate.sock"),
            ..directory
        };
        self.first_entry("RUNTIME_DIRECTORY")
            .map(socket_in)
            .or_else(|| self.for_root(SYSTEM_SOCKET))
            .or_else(|| self.in_base("XDG_RUNTIME_DIR", "quorate/quorate.sock"))
            .unwrap_or_else(|| {
                ResolvedPath::local(
                    format!("/tmp/quorate-{}/quorate.sock", self.euid).into(),
                    "default without $XDG_RUNTIME_DIR",
                )
            })
    }

    /// Returns the environment variable `name`, unless it is unset or empty.
    fn value(&self, name: &str) -> Option<OsString> {
        (self.variable)(name).filter(|value| !value.is_empty())
    }

    /// Returns the path in the environment variable `name`.
    fn in_variable(&self, name: &str) -> Option<ResolvedPath> {
        let path = self.value(name)?.into();
        Some(ResolvedPath::local(path, &format!("${name}")))
    }

    /// Returns the first path in the environment variable `name`. systemd separates several
    /// directories with colons, and quorate uses the first.
    fn first_entry(&self, name: &str) -> Option<ResolvedPath> {
        let value = self.value(name)?.into_string().ok()?;
        let path = value.split(':').find(|entry| !entry.is_empty())?.into();
        Some(ResolvedPath::local(path, &format!("${name}")))
    }

    /// Returns `path` as the default location if the user is root, and `None` for other users.
    fn for_root(&self, path: &str) -> Option<ResolvedPath> {
        (self.euid == 0).then(|| ResolvedPath::local(path.into(), "default for root"))
    }

    /// Returns the path `below` under the base directory in the environment variable `name`. A
    /// relative base directory is ignored, as the XDG specification requires.
    fn in_base(&self, name: &str, below: &str) -> Option<ResolvedPath> {
        let base = self.value(name)?;
        if !Path::new(&base).is_absolute() {
            return None;
        }

        let path = Path::new(&base).join(below);
        Some(ResolvedPath::local(path, &format!("{PERSONAL_ORIGIN_PREFIX}${name}")))
    }
}

/// Returns the system-wide `path` as the default for a user without a home directory. A service
/// account often has no home directory, but may have access to the system-wide paths.
fn without_home(path: &str) -> ResolvedPath {
    ResolvedPath::local(path.into(), "default without $HOME")
}
