//! Serves the control requests of remote operators, who connect with a key or through the web
//! interface. Each request is checked against the operator's permission in the committed
//! cluster.yaml.
//!
//! Remote sessions have their own limit, and never take the slots of local clients.

use std::io;
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};

use log::Level;
use quorate_network::operator_handler::OperatorHandler;
use quorate_protocol::durable::Document;
use quorate_protocol::edit::{EditOutcome, Rejection};
use quorate_protocol::effects::ClientReply;
use quorate_protocol::types::{NodeId, Pin};
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::operators::{Operator, Permission};
use quorate_system::logger::repeated;
use quorate_system::thread::{lock, spawn};
use quorate_wire::codec::quoted;
use quorate_wire::control::{ErrorReport, Request, Response};
use quorate_wire::control_frame::{self, ControlFrameError};

use super::client_limit::ClientLimit;
use super::{Control, permissions, report};
use crate::extension::{Extension, ExtensionCall};
use crate::workload::connection::FRAME_WITHIN;

/// The maximum number of concurrent sessions per key, so that one operator cannot lock out the
/// others.
pub const SESSIONS_PER_KEY_MAX: usize = 8;

/// Serves the sessions of operators on this node.
pub struct OperatorService {
    control: Arc<Control>,
    /// The slots for all remote sessions together.
    limit: Arc<ClientLimit>,
    /// The key fingerprint of each open session that was authenticated with a key. A request from
    /// the web interface (`ask`) is not listed here, and counts only against `limit`.
    sessions: Mutex<Vec<Pin>>,
}

impl OperatorService {
    pub fn new(control: Arc<Control>) -> Self {
        Self { control, limit: Arc::default(), sessions: Mutex::default() }
    }

    /// Returns the operator whose key has the fingerprint `pin` in the committed cluster.yaml.
    fn find(&self, pin: Pin) -> Option<Operator> {
        operator_with_key(&self.control.driver.committed(), pin).cloned()
    }

    /// Runs one request for an operator who is logged in to the web interface, and returns all
    /// responses.
    pub fn ask(
        &self,
        operator: &Operator,
        source: IpAddr,
        request: &Request,
    ) -> io::Result<Vec<Response>> {
        let caller = RemoteCaller {
            name: operator.name.clone(),
            pin: operator.pin,
            credential: Credential::Login,
            source: source.to_string(),
        };

        // The closure that `run` takes cannot return a value, so it stores its result in `answers`.
        let mut answers = Ok(Vec::new());
        self.run(caller, &mut |stream| {
            answers = exchange(stream, request);
        })?;
        answers.map_err(io::Error::other)
    }

    /// Serves one session of a remote operator, over a socket pair. A new thread answers the
    /// requests at one end, as for a local client. `relay` runs on this thread, and plays the
    /// client at the other end. Returns when both have finished.
    fn run(&self, caller: RemoteCaller, relay: &mut dyn FnMut(&UnixStream)) -> io::Result<()> {
        let slot = self.limit.take().ok_or_else(|| io::Error::other("all slots are taken"))?;
        let (client_end, server_end) = UnixStream::pair()?;
        client_end.set_write_timeout(Some(FRAME_WITHIN))?;

        let control = Arc::clone(&self.control);
        let thread = spawn("operator", move || control.serve(&server_end, slot, Some(&caller)))?;

        // `relay` passes on the operator's requests, and returns when the session is over. Closing
        // the client's end of the socket pair then makes the server thread finish.
        relay(&client_end);
        drop(client_end);
        if let Err(error) = thread.join().expect("a panic aborts the process") {
            log::debug!("dropped the connection of an operator: {error}");
        }
        Ok(())
    }
}

impl OperatorHandler for OperatorService {
    fn knows(&self, pin: Pin) -> bool {
        self.find(pin).is_some()
    }

    fn serve(
        &self,
        pin: Pin,
        source: SocketAddr,
        relay: &mut dyn FnMut(&UnixStream),
    ) -> Result<(), String> {
        let name = self.find(pin).ok_or("its key was just revoked")?.name;

        // Register the session, unless this key has reached its limit.
        let mut sessions = lock(&self.sessions);
        if sessions.iter().filter(|key| **key == pin).count() >= SESSIONS_PER_KEY_MAX {
            return Err(format!("operator {name} already has {SESSIONS_PER_KEY_MAX} sessions"));
        }
        sessions.push(pin);
        drop(sessions);

        let caller = RemoteCaller {
            name: name.clone(),
            pin,
            credential: Credential::Key,
            source: source.to_string(),
        };
        let outcome = self.run(caller, relay);

        // Unregister one session of this key, whether or not serving it has succeeded.
        let mut sessions = lock(&self.sessions);
        let index = sessions.iter().position(|key| *key == pin).expect("it was added above");
        sessions.swap_remove(index);
        outcome.map_err(|error| format!("cannot serve operator {name}: {error}"))
    }
}

/// Sends `request` on `stream`, and reads responses until the other end closes it.
fn exchange(
    mut stream: &UnixStream,
    request: &Request,
) -> Result<Vec<Response>, ControlFrameError> {
    control_frame::write(&mut stream, request)?;
    stream.shutdown(Shutdown::Write).map_err(ControlFrameError::Stream)?;

    let mut answers = Vec::new();
    loop {
        match control_frame::read(&mut stream) {
            Err(ControlFrameError::Closed) => return Ok(answers),
            answer => answers.push(answer?),
        }
    }
}

/// How an operator was authenticated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Credential {
    /// The operator authenticated with a cryptographic key.
    Key,
    /// The operator logged in to the web interface.
    Login,
}

/// The identity of the remote operator of one session.
pub(super) struct RemoteCaller {
    pub(super) name: NodeId,
    /// The fingerprint of the operator's key, by which cluster.yaml identifies the operator.
    pin: Pin,
    credential: Credential,
    /// The operator's network address, for the log.
    source: String,
}

impl RemoteCaller {
    /// Returns whether the operator may see the secrets in cluster.yaml. The operator must have the
    /// admin permission, and must have authenticated with a key rather than a web login.
    pub(super) fn gets_secrets(&self, committed: &Document) -> bool {
        let operator = operator_with_key(committed, self.pin);
        self.credential == Credential::Key
            && operator.is_some_and(|it| it.permission == Permission::Admin)
    }

    /// Returns an error response if the operator may not make `request`, or `None` if it is
    /// allowed. Logs denied requests, and allowed requests that change something.
    pub(super) fn refusal(
        &self,
        request: &Request,
        committed: &Document,
        extensions: &[Arc<dyn Extension>],
    ) -> Option<Response> {
        let Some(operator) = operator_with_key(committed, self.pin) else {
            return Some(self.revoked());
        };

        // Accept only an edit of this node's committed revision, because the operator's permission
        // was looked up in that revision.
        //
        // Suppose that an operator has been revoked in revision 8, and connects to a node that is
        // still at revision 7. That node passes on only edits of revision 7, which the master
        // rejects as outdated.
        if matches!(request, Request::Edit { revision, .. } if *revision != committed.revision) {
            let moved = EditOutcome::Rejected(Rejection::RevisionMoved { now: committed.revision });
            return Some(Response::Edit(report::edit(Some(&ClientReply::Edited(moved)))));
        }

        match permissions::needed(request, operator.permission, committed, extensions) {
            Some(needed) => self.check(needed, operator.permission, &summary(request)),
            None => Some(self.deny("only programs on the node itself may do this")),
        }
    }

    /// Like `refusal`, for a request that an extension handles.
    pub(super) fn refusal_of_call(
        &self,
        call: &ExtensionCall,
        committed: &Document,
    ) -> Option<Response> {
        match operator_with_key(committed, self.pin) {
            Some(operator) => self.check(call.permission, operator.permission, &call.summary),
            None => Some(self.revoked()),
        }
    }

    /// Returns an error response if the operator's permission, `granted`, is lower than `needed`.
    /// Otherwise returns `None`. An allowed request is logged with its `summary`, unless it only
    /// reads.
    fn check(&self, needed: Permission, granted: Permission, summary: &str) -> Option<Response> {
        if needed > granted {
            let needed = needed.word();
            let granted = granted.word();
            let credential_name = self.credential_name();
            let why = format!(
                "this needs the permission {needed}, and the {credential_name} has {granted}"
            );
            return Some(self.deny(&why));
        }

        if needed > Permission::Read {
            log::info!("operator {} at {} requests {summary}", self.name, self.source);
        }
        None
    }

    /// Returns the response for an operator whom cluster.yaml does not list any more.
    fn revoked(&self) -> Response {
        self.deny(&format!("the {} was revoked", self.credential_name()))
    }

    /// Logs that a request was denied for the reason `why`, and returns the error response.
    fn deny(&self, why: &str) -> Response {
        let name = &self.name;
        repeated(Level::Warn, format!("denied a request of operator {name}: {why}"));
        let message = format!("permission denied for operator {name}: {why}");
        Response::Error(ErrorReport { message, retry: false, denied: true })
    }

    fn credential_name(&self) -> &'static str {
        if self.credential == Credential::Key { "key" } else { "login" }
    }
}

/// Describes `request` for the log. The text of an edit is left out, because cluster.yaml may
/// contain secrets.
fn summary(request: &Request) -> String {
    if let Request::Edit { revision, .. } = request {
        return format!("an edit of revision {revision}");
    }
    quoted(&serde_json::to_string(request).expect("requests always serialize").replace('"', ""))
}

fn operator_with_key(document: &Document, pin: Pin) -> Option<&Operator> {
    ClusterDocument::of(document).operators.iter().find(|operator| operator.pin == pin)
}
