//! Remote administration: reads the operator's key file, and connects to a node.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use quorate_network::operator_client::{self, RemoteError};
use quorate_settings::names;
use quorate_settings::paths::Remote;
use quorate_settings::suggest::meant;
use quorate_wire::operator::KeyFile;

use crate::client::ClientError;
use crate::input;

/// The minimum timeout for a reply from a remote node. Callers choose their timeouts with a local
/// socket in mind, and those may be too short for a network.
pub(crate) const ANSWER_LIMIT_MIN: Duration = Duration::from_secs(1);

/// Connects to the remote node. Returns a stream whose reads and writes time out after `limit`.
pub fn connect(remote: &Remote, limit: Duration) -> Result<UnixStream, ClientError> {
    let host = &remote.host;
    let unreachable = |why| ClientError::Unreachable(format!("cannot connect to {host}: {why}"));
    let file = read_key_file(&remote.key_file)?;
    let node_names: Vec<_> = file.nodes.iter().map(|node| node.id.as_str()).collect();
    let host = meant(host, &node_names);

    let stream = operator_client::connect(&file, host).map_err(|error| match error {
        RemoteError::Unreachable(why) => {
            // If `host` is a known node or looks like an address, report the plain error. Otherwise
            // it is probably a mistyped or new node name, so also list the known nodes.
            if host.contains(['.', ':']) || node_names.contains(&host) {
                return unreachable(why);
            }
            unreachable(format!(
                "the key file has no such node, only {} (`quorate operator update` adds new \
                 ones); as a host: {why}",
                names::listed(&node_names)
            ))
        }
        RemoteError::Denied(why) => {
            ClientError::Forbidden(format!("no session with {host}: {why}"))
        }
        RemoteError::Busy => {
            ClientError::Busy(format!("{host} has too many sessions, or is starting: try again"))
        }
    })?;

    let limited = stream.set_read_timeout(Some(limit)).and(stream.set_write_timeout(Some(limit)));
    limited.map(|()| stream).map_err(|error| unreachable(error.to_string()))
}

/// Reads an operator's key file. Fails if the file is accessible to anyone but its owner.
pub fn read_key_file(path: &Path) -> Result<KeyFile, ClientError> {
    let shown = path.display();
    let unusable = |why: String| {
        let advice = "--operator-key names the file that `quorate operator add` printed on a node";
        ClientError::Forbidden(format!("{why}; {advice}"))
    };

    let metadata =
        fs::metadata(path).map_err(|error| unusable(format!("cannot read {shown}: {error}")))?;
    let text = input::read(path).map_err(|error| unusable(error.message))?;
    // Discard the JSON parser's error message, because it may quote the private key.
    let file = serde_json::from_slice(text.as_bytes())
        .map_err(|_| unusable(format!("{shown} is not an operator's key")))?;

    let is_open_to_others = metadata.mode() & 0o077 != 0;
    if is_open_to_others {
        let message = format!("{shown} is accessible to others: run `chmod 600 {shown}`");
        return Err(ClientError::Forbidden(message));
    }
    Ok(file)
}
