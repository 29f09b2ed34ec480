//! The message to the daemon with which a supervisor ends if it has stopped its step, and the service
//! runner has not taken that result (R250).

use std::io;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use quorate_config::wire::control::{Request, Response};
use quorate_config::wire::control_frame;
use quorate_config::wire::services::ServiceRequest;
use quorate_system::clock::{Stopwatch, pause};

use crate::hooks::messages::StopNotice;

/// All supervisors send at once, and the daemon serves a limited number of clients.
const SEND_WITHIN: Duration = Duration::from_secs(2);
const SEND_AGAIN: Duration = Duration::from_millis(50);

impl StopNotice {
    /// If this fails, the step counts as not stopped, and the daemon reports that.
    pub(super) fn send(&self) {
        let began = Stopwatch::start();
        // Only the daemon that has served the runner has any use for it.
        while let Ok(stream) = UnixStream::connect(&self.socket) {
            let answer = self.ask(stream, began.left_of(SEND_WITHIN));
            if matches!(answer, Ok(Response::Taken)) || began.left_of(SEND_WITHIN).is_zero() {
                return;
            }
            pause(SEND_AGAIN);
        }
    }

    fn ask(&self, mut stream: UnixStream, limit: Duration) -> io::Result<Response> {
        stream.set_read_timeout(Some(limit))?;
        let request = Request::Service { request: ServiceRequest::Stopped { run: self.run } };
        control_frame::write(&mut stream, &request).map_err(io::Error::other)?;
        control_frame::read(&mut stream).map_err(io::Error::other)
    }
}
