//! Inspects a node's files for `quorate doctor`: existence, owners and permissions; if no daemon
//! runs, also whether one could start. Nothing is changed, locked or repaired.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crossbeam_channel::bounded;
use quorate_config::settings::cluster::{ClusterDocument, parse_config};
use quorate_config::settings::paths::Paths;
use quorate_protocol::durable::Durable;
use quorate_protocol::timing::Timing;
use quorate_protocol::types::NodeId;
use quorate_system::thread::spawn;
use serde::{Serialize, Serializer};

use crate::network::listen_sockets::ListenSockets;
use crate::network::socket::resolved;
use crate::setup::identity;
use crate::setup::load_state;
use crate::storage::state_dir::StateDir;
use crate::storage::state_file::{STATE_FILE, StateFile};

pub use crate::storage::volume::Space;

/// How long a name server may take to answer.
const RESOLVED_WITHIN: Duration = Duration::from_secs(1);
/// The permissions of other users than the owner.
const OF_OTHERS: u32 = 0o077;

/// The purpose of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Purpose {
    /// node.yaml.
    Config,
    /// The state directory.
    Directory,
    /// The state file.
    State,
    /// The private key.
    Key,
    /// The control socket.
    Socket,
}

/// The facts about one file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FileFacts {
    /// Its purpose.
    pub purpose: Purpose,
    /// Its path.
    #[serde(serialize_with = "quorate_config::wire::json::lossy_path")]
    pub path: PathBuf,
    /// What exists at the path.
    pub found: Found,
}

/// What exists at a path.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Found {
    /// Nothing.
    Nothing,
    /// Unknown, for this reason.
    Hidden(String),
    /// A file.
    Thing {
        /// Whether it has the expected type: a regular file, a directory, a socket.
        #[serde(rename = "right_kind")]
        is_right_kind: bool,
        /// Its mode, serialized in octal.
        #[serde(serialize_with = "octal")]
        #[cfg_attr(feature = "schema", schemars(with = "String"))]
        mode: u32,
        /// Its owner.
        user: u32,
    },
}

/// The mode as in chmod(1).
fn octal<S: Serializer>(mode: &u32, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(&format_args!("{mode:04o}"))
}

/// What a daemon would find when it starts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Start {
    /// Its state, if it can be read.
    pub state: Result<StateFacts, String>,
    /// Whether that state belongs here and is not silenced. Says nothing about an unreadable one.
    pub belongs: Result<(), String>,
    /// Whether its key can be used.
    pub keys: Result<(), String>,
    /// Whether it could listen on its address.
    pub listen: Result<(), String>,
}

/// The content of a state file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StateFacts {
    /// The node.
    pub node: NodeId,
    /// Its cluster.
    pub cluster: String,
    /// Its term.
    pub term: u64,
    /// The content revision of its committed document.
    pub revision: u64,
    /// The timing of that document.
    pub timing: Timing,
    /// The `forced` line of that document, after a forced recovery.
    pub forced: Option<String>,
}

impl StateFacts {
    fn of(durable: &Durable) -> Self {
        let config = &durable.committed.config;
        Self {
            node: durable.identity.node.clone(),
            cluster: config.name.to_string(),
            term: durable.term.0,
            revision: durable.committed.revision,
            timing: config.timing,
            forced: ClusterDocument::of(&durable.committed).forced.clone(),
        }
    }
}

/// All files of a node.
pub fn files(paths: &Paths) -> Vec<FileFacts> {
    let directory = &paths.state_dir.path;
    let all = [
        (Purpose::Config, paths.config.path.clone()),
        (Purpose::Directory, directory.clone()),
        (Purpose::State, directory.join(STATE_FILE)),
        (Purpose::Key, identity::key_file(directory)),
        (Purpose::Socket, paths.socket.path.clone()),
    ];
    all.into_iter().map(|(purpose, path)| inspect(purpose, path)).collect()
}

fn inspect(purpose: Purpose, path: PathBuf) -> FileFacts {
    // node.yaml may be a symbolic link; our own files never are.
    let looked = match purpose {
        Purpose::Config => fs::metadata(&path),
        Purpose::Directory | Purpose::State | Purpose::Key | Purpose::Socket => {
            fs::symlink_metadata(&path)
        }
    };
    let found = match looked {
        Ok(found) => Found::Thing {
            is_right_kind: is_right(purpose, &found),
            mode: found.mode() & 0o7777,
            user: found.uid(),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Found::Nothing,
        Err(error) => Found::Hidden(error.to_string()),
    };
    FileFacts { purpose, path, found }
}

fn is_right(purpose: Purpose, found: &Metadata) -> bool {
    match purpose {
        Purpose::Config | Purpose::State | Purpose::Key => found.is_file(),
        Purpose::Directory => found.is_dir(),
        Purpose::Socket => found.file_type().is_socket(),
    }
}

/// The free space at `directory`.
pub fn space(directory: &Path) -> io::Result<Space> {
    Ok(rustix::fs::statvfs(directory)?.into())
}

/// What a daemon would find when it starts. Only used if none is running. `may_move` is that
/// setting in node.yaml.
pub fn start(paths: &Paths, listen: &str, may_move: bool) -> Start {
    let path = &paths.state_dir.path;
    let directory = private(path)
        .and_then(|()| StateDir::open_read_only(path).map_err(|failure| failure.to_string()));
    let state = directory.as_ref().map_err(Clone::clone).and_then(|directory| {
        let (state, marks) = StateFile::read_marked(directory, parse_config)
            .map_err(|failure| failure.to_string())?;
        let storage = state.identity.storage;
        let belongs = load_state::check_suspended(&marks)
            .and_then(|()| load_state::check_place(directory, storage, &marks, may_move).map(drop))
            .map_err(|failure| failure.to_string());
        Ok((StateFacts::of(&state), belongs))
    });
    let (state, belongs) = match state {
        Ok((state, belongs)) => (Ok(state), belongs),
        Err(why) => (Err(why), Ok(())),
    };
    let keys = directory.and_then(|directory| {
        identity::load_keys(&directory).map(drop).map_err(|failure| failure.to_string())
    });
    Start { state, belongs, keys, listen: listened(listen) }
}

/// A daemon would remove the permissions of other users when it opens the directory. This changes
/// nothing.
fn private(path: &Path) -> Result<(), String> {
    match fs::metadata(path) {
        Ok(found) if found.mode() & OF_OTHERS == 0 => Ok(()),
        Ok(_) => Err("not checked: other users can access the state directory".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Whether this binary resolves `host` soon.
pub fn resolves(host: &str) -> bool {
    resolve_with_timeout(format!("{host}:1")).is_some()
}

/// The addresses of `host:port`; none if the resolver fails or is slow.
pub fn resolve_with_timeout(address: String) -> Option<Vec<std::net::SocketAddr>> {
    let (sender, found) = bounded(1);
    // The receiver may have stopped waiting.
    spawn("lookup", move || sender.send(resolved(&address).ok()).ok()).ok()?;
    found.recv_timeout(RESOLVED_WITHIN).ok()?
}

fn listened(listen: &str) -> Result<(), String> {
    let sockets = ListenSockets::open(listen);
    match sockets.failure() {
        Some(failure) if !sockets.is_open() => Err(failure.to_string()),
        Some(_) | None => Ok(()),
    }
}
