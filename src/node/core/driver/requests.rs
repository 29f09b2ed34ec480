//! Passes client requests, such as a handover or an edit, to the state machine.
//!
//! | method | the reply is |
//! |---|---|
//! | `outcome_of` | awaited, with a timeout |
//! | `ask` | sent to a channel that the caller reads |
//! | `submit` | discarded |

use std::time::Duration;

use crossbeam_channel::{Receiver, bounded};
use quorate_protocol::effects::{ClientReply, ClientRequest, Input};
use quorate_protocol::types::RequestId;

use super::{Core, Driver};

/// The fixed part of the timeout for a client request. The full timeout is this plus twice the
/// failure timeout (`dead_after`). After a timeout, the outcome of the request counts as unknown.
const ANSWER_EXTRA: Duration = Duration::from_secs(5);

impl Driver {
    /// Sends `client_request` to the state machine and waits for the reply. Returns `None` on a
    /// timeout.
    pub(crate) fn outcome_of(&self, client_request: ClientRequest) -> Option<ClientReply> {
        let dead_after = self.committed().config.timing.dead_after();
        let (request, answer) = self.ask(client_request);
        let mut outcome = answer.recv_timeout(dead_after * 2 + ANSWER_EXTRA).ok();

        // Keep waiting during a handover, which lasts as long as the services take to stop. The
        // state machine enforces its own time limit for that (R83).
        while outcome.is_none() && self.lock().node.is_handing_over(request) {
            outcome = answer.recv_timeout(ANSWER_EXTRA).ok();
        }

        // The reply may have arrived between the last timeout and `forget`.
        self.forget(request);
        outcome.or_else(|| answer.try_recv().ok())
    }

    /// Sends a request to the state machine, and returns the request's id and the channel for the
    /// reply. A caller that stops waiting for the reply must call `forget`.
    pub fn ask(&self, client_request: ClientRequest) -> (RequestId, Receiver<ClientReply>) {
        let (sender, receiver) = bounded(1);
        let mut core = self.lock();
        let request = core.next_request();
        core.reply_channels.insert(request, sender);

        self.process(core, Input::Asked { request, client_request });
        (request, receiver)
    }

    /// Sends a request on behalf of the daemon itself, without waiting for the reply.
    pub fn submit(&self, client_request: ClientRequest) {
        let mut core = self.lock();
        let request = core.next_request();
        self.process(core, Input::Asked { request, client_request });
    }

    /// Stops waiting for the reply to `request`. A later reply is discarded.
    pub fn forget(&self, request: RequestId) {
        self.lock().reply_channels.remove(&request);
    }
}

impl Core {
    pub(super) fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }
}
