//! Lets a supervisor tell the daemon directly that it has stopped its step of a service (R250).
//!
//! Normally the supervisor reports this to its parent, the service runner, which tells the daemon.
//! The direct way is for the case that the runner has not collected the report, for example because
//! it has died. The supervisor uses it just before exiting.

use std::io;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use quorate_system::clock::{Stopwatch, pause};
use quorate_wire::control::{Request, Response};
use quorate_wire::control_frame;
use quorate_wire::services::ServiceRequest;

use crate::hooks::messages::StopNotice;

/// How long to keep retrying to send the notice. The daemon may turn an attempt away, because it
/// serves only a limited number of clients, and all supervisors send their notices at the same
/// time.
const SEND_WITHIN: Duration = Duration::from_secs(2);
/// The delay between two attempts to send the notice.
const SEND_AGAIN: Duration = Duration::from_millis(50);

impl StopNotice {
    /// Sends the notice to the daemon. If that fails, the daemon does not learn that the service
    /// step was stopped, and reports it as not stopped.
    pub(super) fn send(&self) {
        let began = Stopwatch::start();
        // Retry until the daemon accepts the notice or the time is up. A failure to connect ends
        // the loop at once: it means that the daemon has exited, and a restarted daemon would have
        // no use for the notice.
        while let Ok(stream) = UnixStream::connect(&self.socket) {
            let answer = self.send_request(stream, began.left_of(SEND_WITHIN));
            if matches!(answer, Ok(Response::Taken)) || began.left_of(SEND_WITHIN).is_zero() {
                return;
            }
            pause(SEND_AGAIN);
        }
    }

    fn send_request(&self, mut stream: UnixStream, timeout: Duration) -> io::Result<Response> {
        stream.set_read_timeout(Some(timeout))?;
        let request = Request::Service { request: ServiceRequest::Stopped { run: self.run } };
        control_frame::write(&mut stream, &request).map_err(io::Error::other)?;
        control_frame::read_response(&mut stream).map_err(io::Error::other)
    }
}
