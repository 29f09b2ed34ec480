//! Serves remote operators: limits their sessions, and checks each request against the committed
//! document. They never take the slots of local clients.

use std::io;
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};

use log::Level;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::operators::{Operator, Permission};
use quorate_config::wire::codec::quoted;
use quorate_config::wire::control::{ErrorReport, Request, Response};
use quorate_config::wire::control_frame::{self, ControlFrameError};
use quorate_protocol::durable::Document;
use quorate_protocol::edit::{EditOutcome, Rejection};
use quorate_protocol::effects::ClientReply;
use quorate_protocol::types::{NodeId, Pin};
use quorate_system::thread::lock;
use quorate_system::thread::spawn;

use super::client_limit::ClientLimit;
use super::{Control, permissions, report};
use crate::events::logger::repeated;
use crate::extension::{Extension, ExtensionCall};
use crate::network::operator_handler::OperatorHandler;
use crate::workload::connection::FRAME_WITHIN;

/// The most sessions with one key, so that one operator cannot lock out the others.
pub const SESSIONS_PER_KEY_MAX: usize = 8;

/// Serves the sessions of operators on this node.
pub struct OperatorService {
    control: Arc<Control>,
    limit: Arc<ClientLimit>,
    /// The key of each open session.
    sessions: Mutex<Vec<Pin>>,
}

impl OperatorService {
    pub fn new(control: Arc<Control>) -> Self {
        Self { control, limit: Arc::default(), sessions: Mutex::default() }
    }

    fn find(&self, pin: Pin) -> Option<Operator> {
        with_key(&self.control.driver.committed(), pin).cloned()
    }

    /// All answers to one request of an operator who is signed in at a browser.
    pub fn ask(
        &self,
        operator: &Operator,
        source: IpAddr,
        request: &Request,
    ) -> io::Result<Vec<Response>> {
        let name = operator.name.clone();
        let pin = operator.pin;
        let source = source.to_string();
        let credential = Credential::Login;
        let mut answers = Ok(Vec::new());
        self.run(RemoteCaller { name, pin, credential, source }, &mut |stream| {
            answers = exchange(stream, request);
        })?;
        answers.map_err(io::Error::other)
    }

    /// Answers on a second thread while this one relays, and returns when both are done.
    fn run(&self, caller: RemoteCaller, relay: &mut dyn FnMut(&UnixStream)) -> io::Result<()> {
        let slot = self.limit.take().ok_or_else(|| io::Error::other("all slots are taken"))?;
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_write_timeout(Some(FRAME_WITHIN))?;
        let control = Arc::clone(&self.control);
        let thread = spawn("operator", move || control.serve(&theirs, slot, Some(&caller)))?;
        relay(&ours);
        drop(ours);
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
        let mut sessions = lock(&self.sessions);
        if sessions.iter().filter(|key| **key == pin).count() >= SESSIONS_PER_KEY_MAX {
            return Err(format!("operator {name} already has {SESSIONS_PER_KEY_MAX} sessions"));
        }
        sessions.push(pin);
        drop(sessions);
        let source = source.to_string();
        let credential = Credential::Key;
        let caller = RemoteCaller { name: name.clone(), pin, credential, source };
        let outcome = self.run(caller, relay);
        let mut sessions = lock(&self.sessions);
        let index = sessions.iter().position(|key| *key == pin).expect("it was added above");
        sessions.swap_remove(index);
        outcome.map_err(|error| format!("cannot serve operator {name}: {error}"))
    }
}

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
    Key,
    /// By the web interface.
    Login,
}

/// The operator of one session.
pub(super) struct RemoteCaller {
    pub(super) name: NodeId,
    pin: Pin,
    credential: Credential,
    source: String,
}

impl RemoteCaller {
    pub(super) fn gets_secrets(&self, committed: &Document) -> bool {
        let operator = with_key(committed, self.pin);
        self.credential == Credential::Key
            && operator.is_some_and(|it| it.permission == Permission::Admin)
    }

    /// The answer to `request` if it must not be carried out. Changes and refusals are logged.
    pub(super) fn refusal(
        &self,
        request: &Request,
        committed: &Document,
        extensions: &[Arc<dyn Extension>],
    ) -> Option<Response> {
        let Some(operator) = with_key(committed, self.pin) else {
            return Some(self.revoked());
        };
        // The master accepts an edit only for its own revision. So an edit is permitted by the very
        // document that it replaces, even if this node has missed a revocation.
        if matches!(request, Request::Edit { revision, .. } if *revision != committed.revision) {
            let moved = EditOutcome::Rejected(Rejection::RevisionMoved { now: committed.revision });
            return Some(Response::Edit(report::edit(Some(&ClientReply::Edited(moved)))));
        }
        match permissions::needed(request, committed, extensions) {
            Some(needed) => self.check(needed, operator.permission, &summary(request)),
            None => Some(self.deny("only programs on the node itself may do this")),
        }
    }

    /// The same for a request to an extension.
    pub(super) fn refusal_of_call(
        &self,
        call: &ExtensionCall,
        committed: &Document,
    ) -> Option<Response> {
        match with_key(committed, self.pin) {
            Some(operator) => self.check(call.permission, operator.permission, &call.summary),
            None => Some(self.revoked()),
        }
    }

    fn check(&self, needed: Permission, has: Permission, summary: &str) -> Option<Response> {
        if needed > has {
            let [needed, has] = [needed, has].map(Permission::word);
            let holder = self.holder();
            let why = format!("this needs the permission {needed}, and the {holder} has {has}");
            return Some(self.deny(&why));
        }
        if needed > Permission::Read {
            log::info!("operator {} at {} requests {summary}", self.name, self.source);
        }
        None
    }

    fn revoked(&self) -> Response {
        self.deny(&format!("the {} was revoked", self.holder()))
    }

    fn deny(&self, why: &str) -> Response {
        let name = &self.name;
        repeated(Level::Warn, format!("denied a request of operator {name}: {why}"));
        let message = format!("permission denied for operator {name}: {why}");
        Response::Error(ErrorReport { message, retry: false, denied: true })
    }

    fn holder(&self) -> &'static str {
        if self.credential == Credential::Key { "key" } else { "login" }
    }
}

/// A request for the log. A document may contain secrets.
fn summary(request: &Request) -> String {
    if let Request::Edit { revision, .. } = request {
        return format!("an edit of revision {revision}");
    }
    quoted(&serde_json::to_string(request).expect("requests always serialize").replace('"', ""))
}

fn with_key(document: &Document, pin: Pin) -> Option<&Operator> {
    ClusterDocument::of(document).operators.iter().find(|operator| operator.pin == pin)
}
