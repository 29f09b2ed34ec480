//! Paths of the configuration, the state directory and the control socket, and the origin of each.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Variables in which systemd passes a unit its own directories. Only the daemon uses them: other
/// commands may run in any unit.
pub const UNIT_VARIABLES: [&str; 2] = ["STATE_DIRECTORY", "RUNTIME_DIRECTORY"];

/// Control socket of the daemon that root starts.
pub const SYSTEM_SOCKET: &str = "/run/quorate/quorate.sock";
/// The node.yaml of a daemon that root starts.
pub const SYSTEM_CONFIG: &str = "/etc/quorate/node.yaml";
pub const SYSTEM_STATE_DIR: &str = "/var/lib/quorate";

/// Paths from the command line.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Flags {
    pub config: Option<PathBuf>,
    pub state_dir: Option<PathBuf>,
    pub socket: Option<PathBuf>,
    pub host: Option<String>,
    pub operator_key: Option<PathBuf>,
}

/// A path and its origin: a flag, a variable or a default.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ResolvedPath {
    pub path: PathBuf,
    /// Such as `--config`, `$QUORATE_DIR` or `default for root`.
    pub origin: String,
    /// The node that is asked in place of a control socket. `path` then names it in messages.
    pub remote: Option<Box<Remote>>,
}

impl ResolvedPath {
    /// A path on this machine.
    pub fn local(path: PathBuf, origin: &str) -> Self {
        Self { path, origin: origin.to_owned(), remote: None }
    }

    pub fn remote(remote: Remote) -> Self {
        let path = PathBuf::from(&remote.host);
        let origin = "--host".to_owned();
        Self { path, origin, remote: Some(Box::new(remote)) }
    }
}

/// A node that is asked over the network.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Remote {
    /// Its name in the key file, or its address.
    pub host: String,
    /// The operator's key file.
    pub key_file: PathBuf,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Paths {
    /// node.yaml.
    pub config: ResolvedPath,
    /// The directory of the state file, the keys and the exported cluster.yaml.
    pub state_dir: ResolvedPath,
    /// The control socket.
    pub socket: ResolvedPath,
}

impl Paths {
    /// Flags take precedence over the environment, and that over defaults. `variable` looks up the
    /// environment; an empty value counts as unset. `euid` is the effective user id.
    pub fn resolve(flags: &Flags, variable: impl Fn(&str) -> Option<OsString>, euid: u32) -> Self {
        let environment = Environment { variable, euid };
        let choice = |flag: &Option<PathBuf>, name| {
            flag.clone().map(|path| ResolvedPath::local(path, &format!("--{name}")))
        };
        // No variable stands for `--host`: `quorate is-master && JOB` must not ask another node.
        let remote = flags.host.clone().map(|host| {
            let key_file = environment.operator_key(flags);
            ResolvedPath::remote(Remote { host, key_file })
        });
        Self {
            config: choice(&flags.config, "config").unwrap_or_else(|| environment.config()),
            state_dir: choice(&flags.state_dir, "state-dir")
                .unwrap_or_else(|| environment.state_dir()),
            socket: choice(&flags.socket, "socket")
                .or(remote)
                .unwrap_or_else(|| environment.socket()),
        }
    }

    /// The paths for a client of the daemon. A user without a node of their own connects to the
    /// system's daemon, which the members of its group may do. A user with a node never does, even
    /// if that node's daemon is stopped: the system's may belong to another cluster.
    pub fn for_client(self, exists: impl Fn(&Path) -> bool) -> Self {
        if self.has_own_node(&exists) || !exists(Path::new(SYSTEM_SOCKET)) {
            return self;
        }
        let system =
            |path: &str| ResolvedPath::local(path.into(), "default without a node of this user");
        Self {
            config: system(SYSTEM_CONFIG),
            state_dir: system(SYSTEM_STATE_DIR),
            socket: system(SYSTEM_SOCKET),
        }
    }

    /// Whether these paths lead to a node on this machine, running or not.
    pub fn has_node(&self, exists: impl Fn(&Path) -> bool) -> bool {
        self.has_own_node(&exists) || exists(&self.config.path) || exists(&self.state_dir.path)
    }

    fn has_own_node(&self, exists: &dyn Fn(&Path) -> bool) -> bool {
        // For a user without a home, the system's paths are the defaults.
        let is_system =
            |path: &Path| [SYSTEM_CONFIG, SYSTEM_STATE_DIR].map(Path::new).contains(&path);
        let is_own = |resolved: &ResolvedPath| {
            let is_there = exists(&resolved.path) && !is_system(&resolved.path);
            is_there || !resolved.origin.starts_with(DEFAULT)
        };
        [&self.socket, &self.config, &self.state_dir].into_iter().any(is_own)
    }
}

/// The operator's key file. The arguments are those of [`Paths::resolve`].
pub fn operator_key(
    flags: &Flags,
    variable: impl Fn(&str) -> Option<OsString>,
    euid: u32,
) -> PathBuf {
    Environment { variable, euid }.operator_key(flags)
}

/// Start of the origin of every default path.
const DEFAULT: &str = "default ";

struct Environment<F> {
    variable: F,
    euid: u32,
}

impl<F: Fn(&str) -> Option<OsString>> Environment<F> {
    fn config(&self) -> ResolvedPath {
        self.named("QUORATE_CONFIG")
            .or_else(|| self.for_root(SYSTEM_CONFIG))
            .or_else(|| self.in_base("XDG_CONFIG_HOME", "quorate/node.yaml"))
            .or_else(|| self.in_base("HOME", ".config/quorate/node.yaml"))
            .unwrap_or_else(|| without_home(SYSTEM_CONFIG))
    }

    fn operator_key(&self, flags: &Flags) -> PathBuf {
        let named = || self.value("QUORATE_OPERATOR_KEY").map(PathBuf::from);
        let beside_config = || self.config().path.with_file_name("operator.key");
        flags.operator_key.clone().or_else(named).unwrap_or_else(beside_config)
    }

    fn state_dir(&self) -> ResolvedPath {
        self.named("QUORATE_DIR")
            .or_else(|| self.first_entry("STATE_DIRECTORY"))
            .or_else(|| self.for_root(SYSTEM_STATE_DIR))
            .or_else(|| self.in_base("XDG_STATE_HOME", "quorate"))
            .or_else(|| self.in_base("HOME", ".local/state/quorate"))
            .unwrap_or_else(|| without_home(SYSTEM_STATE_DIR))
    }

    fn socket(&self) -> ResolvedPath {
        let in_runtime =
            |place: ResolvedPath| ResolvedPath { path: place.path.join("quorate.sock"), ..place };
        self.named("QUORATE_SOCKET")
            .or_else(|| self.first_entry("RUNTIME_DIRECTORY").map(in_runtime))
            .or_else(|| self.for_root(SYSTEM_SOCKET))
            .or_else(|| self.in_base("XDG_RUNTIME_DIR", "quorate/quorate.sock"))
            .unwrap_or_else(|| {
                ResolvedPath::local(
                    format!("/tmp/quorate-{}/quorate.sock", self.euid).into(),
                    "default without $XDG_RUNTIME_DIR",
                )
            })
    }

    fn value(&self, name: &str) -> Option<OsString> {
        (self.variable)(name).filter(|value| !value.is_empty())
    }

    fn named(&self, name: &str) -> Option<ResolvedPath> {
        let path = self.value(name)?.into();
        Some(ResolvedPath::local(path, &format!("${name}")))
    }

    /// systemd separates several directories with colons; the first is ours.
    fn first_entry(&self, name: &str) -> Option<ResolvedPath> {
        let value = self.value(name)?.into_string().ok()?;
        let path = value.split(':').find(|entry| !entry.is_empty())?.into();
        Some(ResolvedPath::local(path, &format!("${name}")))
    }

    fn for_root(&self, path: &str) -> Option<ResolvedPath> {
        (self.euid == 0).then(|| ResolvedPath::local(path.into(), "default for root"))
    }

    /// The XDG specification requires that a relative base is ignored.
    fn in_base(&self, name: &str, below: &str) -> Option<ResolvedPath> {
        let base = self.value(name)?;
        let path = Path::new(&base).is_absolute().then(|| Path::new(&base).join(below))?;
        Some(ResolvedPath::local(path, &format!("default below ${name}")))
    }
}

/// A service user may have no home directory, but may have access to root's paths.
fn without_home(path: &str) -> ResolvedPath {
    ResolvedPath::local(path.into(), "default without $HOME")
}
