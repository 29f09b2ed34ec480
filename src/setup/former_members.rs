//! Notices the members of a cluster that this machine belonged to before it lost its state (R312).
//!
//! They keep dialing its address. A node that is about to create a cluster alone listens for them
//! first, because it would otherwise run its program beside theirs.

use std::net::{IpAddr, TcpStream};
use std::time::Duration;

use crossbeam_channel::unbounded;
use quorate_network::backoff::BACKOFF_MAX;
use quorate_network::connect::CONNECT_LIMIT;
use quorate_network::listen_sockets::ListenSockets;
use quorate_network::{session, tls};
use quorate_settings::node::NodeSettings;
use quorate_system::failure::{Exit, Failure};
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;

/// The longest time from one dial of a member to the next. A dial takes its whole limit if this
/// machine's network has only just come up.
const LISTEN_FOR: Duration = CONNECT_LIMIT.saturating_add(BACKOFF_MAX);
/// How soon a member that has been recognized ends the wait.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// The maximum number of connections that are examined.
const CALLERS_MAX: usize = 64;

/// Listens on this node's port for a few seconds, and fails if a member of a cluster dials it.
/// `how_to_join` tells the user what to do with a token.
pub fn refuse_if_dialed(settings: &NodeSettings, how_to_join: &str) -> Result<(), Failure> {
    let Some(member) = first_member(&ListenSockets::open(&settings.listen))? else { return Ok(()) };

    let node = &settings.id;
    let message = format!(
        "this node has no state, but a member of a cluster calls it from {member}: it does not \
         create a second cluster. To join that cluster again, run `quorate node remove {node}` and \
         `quorate invite --name {node}` there, and {how_to_join}. To start over, \
         first stop all of its nodes"
    );
    Err(Failure::new(Exit::Config, message))
}

/// Returns the address of the first member that dials `sockets`. A port that cannot be opened is
/// reported when the daemon starts.
fn first_member(sockets: &ListenSockets) -> Result<Option<IpAddr>, Failure> {
    let deadline = Deadline::after(LISTEN_FOR);
    let (found, members) = unbounded();
    let mut callers = 0;

    while members.is_empty() && !deadline.has_passed() && callers < CALLERS_MAX {
        let Some((socket, source)) = sockets.accept_by(Deadline::after(POLL_EVERY))? else {
            continue;
        };

        // A caller that stays silent, such as the probe of a balancer, must not delay the others.
        callers += 1;
        let found = found.clone();
        spawn("caller", move || {
            if is_member(&socket, deadline) {
                // The send fails only if the wait is over.
                found.send(source.ip()).ok();
            }
        })?;
    }
    Ok(members.try_recv().ok())
}

/// Reads only the caller's first message. The caller sees no key, which it would report as wrong.
fn is_member(socket: &TcpStream, deadline: Deadline) -> bool {
    session::read_client_hello(socket, deadline)
        .is_ok_and(|accepted| tls::is_from_member(&accepted.client_hello()))
}
