//! Resolves the addresses of a target, and tries them in groups. A probe may hold only a few
//! sockets at a time, but a target counts as down only if none of its addresses works.

use std::net::SocketAddr;

use quorate_system::poll::Deadline;

use super::{Client, ClientError, resolver};

/// The maximum number of addresses that are tried at the same time.
const GROUP_MAX: usize = 6;

/// Resolves `host` to at least one address.
///
/// If the machine's name servers cannot resolve `NAME.local`, the error gets a hint. Other programs
/// may find such a name by multicast DNS (RFC 6762), which quorate does not support.
pub(crate) fn of(
    client: Client<'_>,
    host: &str,
    port: u16,
) -> Result<Vec<SocketAddr>, ClientError> {
    let addresses = resolver::resolve(client, host, port).map_err(|error| {
        // Clear `attempt`, the field that names the failed step. The caller would take a failed
        // step as a sign that the target is down, but here only the name server has failed.
        let error = ClientError { attempt: None, ..error };

        // quorate cannot resolve `.local` names by multicast DNS, so the error for such a name gets
        // a hint. Omit the hint if the check names its own `resolvers`, or if the lookup failed
        // because of a problem on this node.
        let (_, domain) = host.trim_end_matches('.').split_once('.').unwrap_or_default();
        let is_multicast =
            domain.eq_ignore_ascii_case("local") && client.transport.resolvers.is_empty();
        if error.is_local || !is_multicast {
            return error;
        }

        let message =
            format!("{error}; quorate has no mDNS: if the name needs it, use the address");
        ClientError { message, ..error }
    })?;

    // The lowest address depends neither on the order of the answer, nor on the family that connects.
    if let Some(first) = client.first_address
        && let Some(lowest) = addresses.iter().map(SocketAddr::ip).min()
    {
        first.get_or_init(|| lowest);
    }
    Ok(addresses)
}

/// Calls `attempt` with one group of `addresses` after another, and returns the first success. Each
/// group may use half of the remaining time, except that the last group may use all of it.
pub(crate) fn in_groups<T>(
    client: Client<'_>,
    addresses: &[SocketAddr],
    mut attempt: impl FnMut(Client<'_>, &[SocketAddr]) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let mut groups = addresses.chunks(GROUP_MAX);
    let mut failure = None;
    while let Some(group) = groups.next() {
        let is_last_group = groups.len() == 0;
        let deadline = if is_last_group {
            client.deadline
        } else {
            Deadline::after(client.deadline.left() / 2)
        };
        match attempt(Client { deadline, ..client }, group) {
            Ok(found) => return Ok(found),
            Err(error) => failure = Some(error.or_earlier(failure)),
        }
    }

    Err(failure.unwrap_or(ClientError::remote("the name has no address")))
}
