//! Inspects a node's files for `quorate doctor`: whether they exist, and their owners and
//! permissions. If no daemon is running, this module also checks whether one could start. It never
//! changes, locks or repairs anything.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crossbeam_channel::bounded;
use quorate_disk::state_dir::StateDir;
use quorate_network::listen_sockets::ListenSockets;
use quorate_protocol::durable::Durable;
use quorate_protocol::timing::Timing;
use quorate_protocol::types::NodeId;
use quorate_settings::cluster::{ClusterDocument, parse_config};
use quorate_settings::paths::{Paths, STATE_FILE};
use quorate_settings::resolve::resolved;
use quorate_storage::state_file::StateFile;
use quorate_system::thread::spawn;
use serde::{Serialize, Serializer};

use crate::{identity, load_state};

pub use quorate_storage::volume::Space;

/// How long a name server may take to answer.
const RESOLVED_WITHIN: Duration = Duration::from_secs(1);
/// The permission bits for the group and for other users.
const GROUP_AND_OTHER_BITS: u32 = 0o077;

/// The role that a file has for the node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Purpose {
    /// The node's configuration file, node.yaml.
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

/// The result of inspecting one of the node's files.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FileFacts {
    /// The role that the file has for the node.
    pub purpose: Purpose,
    /// The path of the file.
    #[serde(serialize_with = "quorate_wire::json::lossy_path")]
    pub path: PathBuf,
    /// What exists at the path.
    pub found: Found,
}

/// What exists at a path.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Found {
    /// Nothing exists at the path.
    Nothing,
    /// The path could not be inspected. The value is the error message.
    Hidden(String),
    /// A file of some type exists at the path.
    Thing {
        /// Whether the file has the expected type (regular file, directory or socket).
        #[serde(rename = "right_kind")]
        is_right_kind: bool,
        /// The file's permission bits, serialized in octal.
        #[serde(serialize_with = "octal")]
        #[cfg_attr(feature = "schema", schemars(with = "String"))]
        mode: u32,
        /// The user id of the file's owner.
        user: u32,
    },
}

/// Serializes a file mode in octal, as chmod(1) accepts it.
fn octal<S: Serializer>(mode: &u32, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(&format_args!("{mode:04o}"))
}

/// The results of the checks that the daemon would make at startup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Start {
    /// A summary of the state file, or the reason why the file cannot be read.
    pub state: Result<StateFacts, String>,
    /// An error if the state belongs to another machine or directory, or must not be used for
    /// voting. An unreadable state gives `Ok` here, because the field `state` reports that problem.
    pub belongs: Result<(), String>,
    /// Whether the node's key is usable.
    pub keys: Result<(), String>,
    /// Whether the daemon could listen on its configured address.
    pub listen: Result<(), String>,
}

/// A summary of a state file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StateFacts {
    /// The name of the node.
    pub node: NodeId,
    /// The name of the node's cluster.
    pub cluster: String,
    /// The node's current election term.
    pub term: u64,
    /// The revision of the committed cluster.yaml.
    pub revision: u64,
    /// The timing settings in the committed cluster.yaml.
    pub timing: Timing,
    /// The `forced` line of the committed cluster.yaml, which is present after a forced recovery.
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

/// Inspects all files of the node.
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
    // node.yaml may be a symbolic link, but the files that quorate creates never are.
    let metadata = match purpose {
        Purpose::Config => fs::metadata(&path),
        Purpose::Directory | Purpose::State | Purpose::Key | Purpose::Socket => {
            fs::symlink_metadata(&path)
        }
    };

    let found = match metadata {
        Ok(found) => Found::Thing {
            is_right_kind: has_expected_type(purpose, &found),
            mode: found.mode() & 0o7777,
            user: found.uid(),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Found::Nothing,
        Err(error) => Found::Hidden(error.to_string()),
    };
    FileFacts { purpose, path, found }
}

fn has_expected_type(purpose: Purpose, found: &Metadata) -> bool {
    match purpose {
        Purpose::Config | Purpose::State | Purpose::Key => found.is_file(),
        Purpose::Directory => found.is_dir(),
        Purpose::Socket => found.file_type().is_socket(),
    }
}

/// Returns the free space of the file system that contains `directory`.
pub fn space(directory: &Path) -> io::Result<Space> {
    Ok(rustix::fs::statvfs(directory)?.into())
}

/// Runs the checks that the daemon would make at startup. Use this only if no daemon is running.
/// `listen` and `may_move` are the settings of the same names in node.yaml.
pub fn start(paths: &Paths, listen: &str, may_move: bool) -> Start {
    let path = &paths.state_dir.path;
    let directory = check_private(path)
        .and_then(|()| StateDir::open_read_only(path).map_err(|failure| failure.to_string()));

    let inspected = match &directory {
        Ok(directory) => inspect_state(directory, may_move),
        Err(why) => Err(why.clone()),
    };
    let (state, belongs) = match inspected {
        Ok((state, belongs)) => (Ok(state), belongs),
        Err(why) => (Err(why), Ok(())),
    };

    let keys = directory.and_then(|directory| {
        identity::load_keys(&directory).map(drop).map_err(|failure| failure.to_string())
    });
    Start { state, belongs, keys, listen: check_listen(listen) }
}

/// Reads the state in `directory`, and returns a summary of it together with the result of a check.
/// The check passes if the state belongs to this machine and directory, and has not been barred
/// from voting.
fn inspect_state(
    directory: &StateDir,
    may_move: bool,
) -> Result<(StateFacts, Result<(), String>), String> {
    let (state, marks) =
        StateFile::read_marked(directory, parse_config).map_err(|failure| failure.to_string())?;

    let storage = state.identity.storage;
    let belongs = load_state::check_suspended(&marks)
        .and_then(|()| load_state::check_place(directory, storage, &marks, may_move).map(drop))
        .map_err(|failure| failure.to_string());
    Ok((StateFacts::of(&state), belongs))
}

/// Returns an error if other users can access the state directory. The daemon would remove those
/// permissions when it opens the directory, but an inspection must not change anything.
fn check_private(path: &Path) -> Result<(), String> {
    match fs::metadata(path) {
        Ok(found) if found.mode() & GROUP_AND_OTHER_BITS == 0 => Ok(()),
        Ok(_) => Err("not checked: other users can access the state directory".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Returns whether this binary can resolve `host` within `RESOLVED_WITHIN`.
pub fn resolves(host: &str) -> bool {
    // The lookup requires a port, but its value does not matter.
    resolve_with_timeout(format!("{host}:1")).is_some()
}

/// Resolves `address`, which has the form `host:port`. Returns `None` if the lookup fails or times
/// out.
pub fn resolve_with_timeout(address: String) -> Option<Vec<std::net::SocketAddr>> {
    // A lookup cannot be canceled, so it runs in a thread that is abandoned after the timeout.
    let (sender, found) = bounded(1);
    // A send error is ignored, because the receiver may have timed out.
    spawn("lookup", move || sender.send(resolved(&address).ok()).ok()).ok()?;
    found.recv_timeout(RESOLVED_WITHIN).ok()?
}

/// Returns an error if no socket at all can be opened for the address `listen`.
fn check_listen(listen: &str) -> Result<(), String> {
    let sockets = ListenSockets::open(listen);
    match sockets.failure() {
        Some(failure) if !sockets.is_open() => Err(failure.to_string()),
        Some(_) | None => Ok(()),
    }
}
