//! Remote administration: chooses the node to which a command is sent.

use std::path::Path;
use std::time::Duration;

use crossbeam_channel::Receiver;
use quorate_client::client::{self, ANSWER_LIMIT, ClientError};
use quorate_client::remote::{connect, read_key_file};
use quorate_settings::paths::{Remote, ResolvedPath};
use quorate_system::thread::spawn;

use crate::terminal::console::Console;

/// How long to keep waiting for a node that knows a master, after the first reply from a node that
/// knows none.
const BETTER_WITHIN: Duration = Duration::from_secs(1);

/// The result of asking one node for its status.
struct Reply {
    host: String,
    /// Whether the node knows a master, or the reason why it did not reply.
    knows_master: Result<bool, ClientError>,
}

/// Chooses the node to which a command about the cluster is sent.
///
/// The `named` node is used if it is reachable. If it is not, or if no node is named, the other
/// nodes in the key file are queried in parallel. The first one that replies and knows a master is
/// chosen. If none knows a master, the first one that replied is chosen.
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
        // If `named` is not a node in the key file, treat it as a network address, and try no other
        // node. The address may be a tunnel, for example, and the only way to reach the cluster.
        let Some(index) = hosts.iter().position(|host| *host == named) else { return Ok(named) };
        // Fall back to the other nodes only if the named one is unreachable.
        match connect(&remote(&hosts.remove(index)), ANSWER_LIMIT) {
            Ok(_) => return Ok(named),
            Err(error @ ClientError::Unreachable(_)) => errors.push(error),
            Err(error) => return Err(error),
        }
    }

    // If the user named a node that was unreachable, `errors` holds that error. Save it, to explain
    // later why another node is used instead.
    let fallback_reason = errors.first().map(ToString::to_string);

    // Query all remaining nodes in parallel.
    let (sender, replies) = crossbeam_channel::unbounded();
    for host in hosts {
        let sender = sender.clone();
        let node = ResolvedPath::remote(remote(&host));
        // The send fails if another node has already been chosen. That error is ignored.
        let ask = move || {
            let knows_master =
                client::status(&node, ANSWER_LIMIT).map(|status| status.master.is_some());
            sender.send(Reply { host, knows_master }).ok()
        };
        spawn("choose", ask).map_err(|error| ClientError::Unreachable(error.to_string()))?;
    }
    drop(sender);

    let Some(host) = best_host(&replies, &mut errors) else { return Err(combine_errors(errors)) };
    if let Some(why) = fallback_reason {
        console.note(&format!("{why}; asking {host}"));
    }
    Ok(host)
}

/// Returns the first host that replies and knows a master. Failing that, returns the first host
/// that has replied at all. The errors of the other hosts are appended to `errors`.
fn best_host(replies: &Receiver<Reply>, errors: &mut Vec<ClientError>) -> Option<String> {
    let mut first_without_master: Option<String> = None;
    loop {
        // If a host has already replied but knows no master, wait only briefly for a reply from a
        // host that does know one.
        let reply = match first_without_master {
            Some(_) => replies.recv_timeout(BETTER_WITHIN).ok(),
            None => replies.recv().ok(),
        };
        let Some(reply) = reply else { return first_without_master };

        match reply.knows_master {
            Ok(true) => return Some(reply.host),
            Ok(false) => first_without_master = first_without_master.or(Some(reply.host)),
            Err(error) => errors.push(error),
        }
    }
}

/// Combines the errors of all nodes into one. If a node has refused the request, only that error is
/// returned, because it is more informative than a list of unreachable nodes.
fn combine_errors(mut errors: Vec<ClientError>) -> ClientError {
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
