//! The protocol of a remote operator's session.
//!
//! The server first sends a greeting, which says whether the client is admitted. Each side then
//! relays bytes between the session and a local socket, without any framing.

use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use quorate_system::poll::{Deadline, wait_for_either};
use quorate_wire::frame::Class;
use quorate_wire::operator::{self, Greeting};
use rustix::net::sockopt;

use super::{FRAME_LIMIT, Session, SessionError};
use crate::socket;

/// How often an idle operator session checks that the operator is still authorized.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The time between keepalive probes on an idle connection.
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// An operator's connection is closed if data or keepalive probes stay unacknowledged for this long
/// (tcp(7)).
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The size of the buffer that `Session::relay` copies data through.
const CHUNK: usize = 4 << 10;

impl Session {
    /// Returns whether ALPN has selected the protocol for remote operators. This does not mean that
    /// the client is authorized.
    pub(crate) fn is_for_operator(&self) -> bool {
        self.tls.alpn_protocol() == Some(operator::PROTOCOL)
    }

    /// Sends the one-byte frame that tells the client whether it is admitted.
    pub(crate) fn send_greeting(&mut self, greeting: Greeting) -> Result<(), SessionError> {
        self.send(Class::Welcome, &[greeting as u8], Deadline::after(FRAME_LIMIT))
    }

    pub(crate) fn receive_greeting(
        &mut self,
        deadline: Deadline,
    ) -> Result<Greeting, SessionError> {
        let frame = self.receive_only(Class::Welcome, deadline)?;
        Greeting::decode(&frame.payload).ok_or(SessionError::Unexpected(frame.class))
    }

    /// Copies data in both directions between this session and `local`, until either side closes or
    /// `is_allowed` returns false.
    pub(crate) fn relay(
        &mut self,
        mut local: &UnixStream,
        is_allowed: &dyn Fn() -> bool,
    ) -> Result<(), SessionError> {
        self.enable_keepalive()?;

        let mut chunk = [0; CHUNK];
        loop {
            // Forward all data that is already decrypted before waiting for more.
            match self.tls.reader().read(&mut chunk) {
                Ok(0) => break,
                Ok(count) => {
                    local.write_all(&chunk[..count])?;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error.into()),
            }

            // Wait for data from either side. The timeout makes an idle session check `is_allowed`
            // too.
            let both = [self.socket.as_fd(), local.as_fd()];
            let [peer_is_readable, local_is_readable] =
                wait_for_either(both, Deadline::after(CHECK_EVERY))?;
            if !is_allowed() {
                break;
            }

            if local_is_readable {
                match local.read(&mut chunk)? {
                    0 => break,
                    count => self.tls.writer().write_all(&chunk[..count])?,
                }
            }
            if peer_is_readable {
                self.read_some()?;
            }
            self.flush(Deadline::after(FRAME_LIMIT), "sending")?;
        }

        self.send_close_notify();
        Ok(())
    }

    /// Enables TCP keepalive. A client that only follows events sends nothing, so it could
    /// otherwise vanish without this node noticing.
    fn enable_keepalive(&self) -> io::Result<()> {
        sockopt::set_socket_keepalive(&*self.socket, true)?;
        sockopt::set_tcp_keepidle(&*self.socket, PROBE_EVERY)?;
        sockopt::set_tcp_keepintvl(&*self.socket, PROBE_EVERY)?;
        socket::set_user_timeout(&self.socket, SILENCE_MAX)
    }
}
