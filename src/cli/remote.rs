//! Remote administration: reads the operator's key file, chooses a node, and connects to it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use quorate_config::settings::names;
use quorate_config::settings::paths::{Remote, ResolvedPath};
use quorate_config::settings::suggest::meant;
use quorate_config::wire::operator::KeyFile;
use quorate_node::network::operator_client::{self, RemoteError};
use quorate_system::thread::spawn;

use crate::client::{self, ANSWER_LIMIT, ClientError};
use crate::input;
use crate::terminal::console::Console;

/// The least time for an answer: callers choose their limits for a local socket.
pub(crate) const ANSWER_LIMIT_MIN: Duration = Duration::from_secs(1);

/// How long a node without a master waits for a better one to answer.
const BETTER_WITHIN: Duration = Duration::from_secs(1);

/// The node that answers a command about the cluster: the `named` one, unless it is unreachable.
/// Of the others in the key file, the first to answer that has a master.
pub(crate) fn choose(
    key_file: &Path,
    named: Option<String>,
    console: &mut Console<'_>,
) -> Result<String, ClientError> {
    let remote = |host: &str| Remote { host: host.to_owned(), key_file: key_file.to_owned() };
    let nodes = read_key_file(key_file)?.nodes;
    let mut hosts: Vec<String> = nodes.iter().map(|node| node.id.to_string()).collect();
    let mut errors = Vec::new();
    if let Some(named) = named {
        // An address, such as the end of a tunnel, may be the only way to the cluster.
        let Some(index) = hosts.iter().position(|host| *host == named) else { return Ok(named) };
        match connect(&remote(&hosts.remove(index)), ANSWER_LIMIT) {
            Ok(_) => return Ok(named),
            Err(error @ ClientError::Unreachable(_)) => errors.push(error),
            Err(error) => return Err(error),
        }
    }
    let substituted = errors.first().map(ToString::to_string);
    let (sender, answers) = crossbeam_channel::unbounded();
    for host in hosts {
        let sender = sender.clone();
        let node = ResolvedPath::remote(remote(&host));
        // Sending fails once another node was chosen.
        let ask = move || {
            let has_master = client::status(&node, ANSWER_LIMIT).map(|it| it.master.is_some());
            sender.send((host, has_master)).ok()
        };
        spawn("choose", ask).map_err(|error| ClientError::Unreachable(error.to_string()))?;
    }
    drop(sender);
    let mut chosen = None;
    loop {
        let answer = match chosen {
            Some(_) => answers.recv_timeout(BETTER_WITHIN).ok(),
            None => answers.recv().ok(),
        };
        match answer {
            Some((host, Ok(true))) => break chosen = Some(host),
            Some((host, Ok(false))) => chosen = chosen.or(Some(host)),
            Some((_, Err(error))) => errors.push(error),
            None => break,
        }
    }
    let host = chosen.ok_or_else(|| of_all(errors))?;
    if let Some(why) = substituted {
        console.note(&format!("{why}; asking {host}"));
    }
    Ok(host)
}

/// A node that has refused the key says more than those that are unreachable.
fn of_all(mut errors: Vec<ClientError>) -> ClientError {
    let is_refusal =
        |it: &ClientError| matches!(it, ClientError::Forbidden(_) | ClientError::Busy(_));
    match errors.iter().position(is_refusal) {
        Some(index) => errors.swap_remove(index),
        None => {
            let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
            ClientError::Unreachable(format!("no node answers:\n  {}", lines.join("\n  ")))
        }
    }
}

/// A stream to the node, on which each operation may take `limit`.
pub(crate) fn connect(remote: &Remote, limit: Duration) -> Result<UnixStream, ClientError> {
    let host = &remote.host;
    let unreachable = |why| ClientError::Unreachable(format!("cannot connect to {host}: {why}"));
    let file = read_key_file(&remote.key_file)?;
    let known: Vec<_> = file.nodes.iter().map(|node| node.id.as_str()).collect();
    let host = meant(host, &known);
    let stream = operator_client::connect(&file, host).map_err(|error| match error {
        RemoteError::Unreachable(why) => {
            if host.contains(['.', ':']) || known.contains(&host) {
                return unreachable(why);
            }
            unreachable(format!(
                "the key file has no such node, only {} (`quorate operator update` adds new \
                 ones); as a host: {why}",
                names::listed(&known)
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

/// Reads a key file that only its owner has access to.
pub(crate) fn read_key_file(path: &Path) -> Result<KeyFile, ClientError> {
    let shown = path.display();
    let unusable = |why: String| {
        let advice = "--operator-key names the file that `quorate operator add` printed on a node";
        ClientError::Forbidden(format!("{why}; {advice}"))
    };
    let found =
        fs::metadata(path).map_err(|error| unusable(format!("cannot read {shown}: {error}")))?;
    let text = input::read(path).map_err(|error| unusable(error.message))?;
    // The parser's message may quote the private key.
    let file = serde_json::from_slice(text.as_bytes())
        .map_err(|_| unusable(format!("{shown} is not an operator's key")))?;
    if found.mode() & 0o077 != 0 {
        let message = format!("{shown} is accessible to others: run `chmod 600 {shown}`");
        return Err(ClientError::Forbidden(message));
    }
    Ok(file)
}
