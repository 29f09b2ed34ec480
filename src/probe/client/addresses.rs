//! The addresses of a target. A probe may hold only a few sockets, but a target is down only if
//! none of its addresses works.

use std::net::SocketAddr;

use quorate_system::poll::Deadline;

use super::{Client, ClientError, resolver};

/// Most addresses that are tried at one time.
const GROUP_MAX: usize = 6;

/// The addresses of `host`; at least one. Other programs may find `NAME.local` by multicast (RFC
/// 6762), so a failure of the machine's name servers gets a hint.
pub(crate) fn of(
    client: Client<'_>,
    host: &str,
    port: u16,
) -> Result<Vec<SocketAddr>, ClientError> {
    resolver::resolve(client, host, port).map_err(|error| {
        // An attempt to reach a name server shows nothing about the target.
        let error = ClientError { attempt: None, ..error };
        let (_, domain) = host.trim_end_matches('.').split_once('.').unwrap_or_default();
        let is_multicast =
            domain.eq_ignore_ascii_case("local") && client.transport.resolvers.is_empty();
        if error.is_local || !is_multicast {
            return error;
        }
        let message =
            format!("{error}; quorate has no mDNS: if the name needs it, use the address");
        ClientError { message, ..error }
    })
}

/// The first success of `attempt` with a group of `addresses`. Each group gets half of the time that
/// is left, and the last one all of it.
pub(crate) fn in_groups<T>(
    client: Client<'_>,
    addresses: &[SocketAddr],
    mut attempt: impl FnMut(Client<'_>, &[SocketAddr]) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let mut groups = addresses.chunks(GROUP_MAX);
    let mut failure = None;
    while let Some(group) = groups.next() {
        let deadline = match groups.len() {
            0 => client.deadline,
            _ => Deadline::after(client.deadline.left() / 2),
        };
        match attempt(Client { deadline, ..client }, group) {
            Ok(found) => return Ok(found),
            Err(error) => failure = Some(error.or_earlier(failure)),
        }
    }
    Err(failure.unwrap_or(ClientError::remote("the name has no address")))
}
