//! The sockets of a node that waits for its cluster to be founded. The node answers the roll calls
//! of its peers, and tells local commands and the service manager why it is waiting.

use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use log::Level;
use quorate_network::handshake_limit::HandshakeSlots;
use quorate_network::keys::pin_of;
use quorate_network::listen_sockets::ListenSockets;
use quorate_network::roll_call::{self, Respondent, Roll};
use quorate_network::session::{HANDSHAKE_LIMIT, Session};
use quorate_network::socket;
use quorate_network::tls::{Keys, Listening};
use quorate_network::transient::START_WITHIN;
use quorate_protocol::types::Pin;
use quorate_settings::node::NodeSettings;
use quorate_settings::paths::Paths;
use quorate_setup::state_origin::has_state;
use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use quorate_system::logger;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};
use quorate_wire::control::Response;
use quorate_wire::control_frame;

use crate::control::socket::ControlSocket;
use crate::sd_notify::ServiceManager;

/// How long the listener may take to notice that the wait has ended.
const CLOSE_WITHIN: Duration = Duration::from_millis(100);
/// The pause after a failed accept, which keeps a lasting error from flooding the log.
const BACKOFF: Duration = Duration::from_secs(1);

/// Keeps the sockets open. Dropping the value frees them for the daemon.
pub(super) struct WaitingRoom {
    shared: Arc<WaitingNode>,
    listener: Option<JoinHandle<()>>,
    /// Until when it is expected that peers have not started yet.
    tolerated_until: Deadline,
    /// The last line that was logged about the wait.
    logged: Option<(Level, String)>,
}

struct WaitingNode {
    paths: Paths,
    roll: Roll,
    tls: Listening,
    control: ControlSocket,
    /// The sentence that says why this node is waiting.
    status: Mutex<String>,
    /// The key that this node has last found at the founder's address.
    founder_key: Mutex<Option<Pin>>,
    is_closed: AtomicBool,
}

impl WaitingRoom {
    pub(super) fn open(
        paths: &Paths,
        settings: &NodeSettings,
        roll: &Roll,
        keys: &Keys,
    ) -> Result<Self, Failure> {
        let listen = &settings.listen;
        let mut sockets = ListenSockets::open(listen);
        if let Some(error) = sockets.lasting_error() {
            let what = format!("{} cannot listen on {listen}", roll.node);
            return Err(Failure::of_system(Exit::CannotCreate, &what, &error));
        }

        let tls = Listening::new(keys, &Arc::default())
            .map_err(|error| Failure::new(Exit::BadData, error.to_string()))?;
        let shared = Arc::new(WaitingNode {
            paths: paths.clone(),
            roll: roll.clone(),
            tls,
            control: ControlSocket::bind(&paths.socket.path, settings.shared_top())?,
            status: Mutex::new(status(roll, "its peers have not answered yet")),
            founder_key: Mutex::new(None),
            is_closed: AtomicBool::new(false),
        });

        let node = Arc::clone(&shared);
        spawn("waiting", move || node.serve_commands())?;
        let node = Arc::clone(&shared);
        let listener = spawn("roll-call", move || node.serve_peers(sockets))?;
        Ok(Self {
            shared,
            listener: Some(listener),
            tolerated_until: Deadline::after(START_WITHIN),
            logged: None,
        })
    }

    /// Publishes why this node is waiting, for a reason that usually passes by itself. The first
    /// reason is logged at info level. When the peers are overdue, each reason that lasts for two
    /// rounds is a warning.
    pub(super) fn report(&mut self, reason: &str) {
        let new = status(&self.shared.roll, reason);
        let old = std::mem::replace(&mut *lock(&self.shared.status), new.clone());

        if self.logged.is_none() {
            self.log(Level::Info, new);
        } else if new == old && self.tolerated_until.has_passed() {
            self.log(Level::Warn, new);
        }
    }

    /// Publishes why this node is waiting, for a reason that an operator has to remove.
    pub(super) fn report_mistake(&mut self, reason: &str) {
        let new = status(&self.shared.roll, reason);
        lock(&self.shared.status).clone_from(&new);
        self.log(Level::Warn, new);
    }

    /// Logs `message`, unless it repeats the last line.
    fn log(&mut self, level: Level, message: String) {
        let line = (level, message);
        if self.logged.as_ref() != Some(&line) {
            logger::log_before_start(level, &self.shared.roll.node, &line.1);
            self.logged = Some(line);
        }
    }

    /// Records that the process at the founder's address has `key`.
    pub(super) fn confirm_founder(&self, key: Pin) {
        *lock(&self.shared.founder_key) = Some(key);
    }
}

impl Drop for WaitingRoom {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::SeqCst);
        if let Some(listener) = self.listener.take() {
            listener.join().expect("the listener does not panic");
        }
        self.shared.control.remove();
    }
}

fn status(roll: &Roll, reason: &str) -> String {
    format!("{} is waiting for its cluster: {reason}", roll.node)
}

impl WaitingNode {
    fn is_open(&self) -> bool {
        !self.is_closed.load(Ordering::SeqCst)
    }

    /// Answers every local client with the reason for the wait, whatever its request.
    fn serve_commands(&self) {
        let service_manager = ServiceManager::from_environment(|name| std::env::var_os(name));
        while self.is_open() {
            // `accept` returns at least twice within the watchdog timeout of quorate.service.
            service_manager.gathering(&lock(&self.status).clone());
            match self.control.accept() {
                Ok(Some(mut stream)) => {
                    // The scripts for OpenRC and runit recognize the marker.
                    let message = format!("{} (state=waiting)", lock(&self.status));
                    // The write fails only if the client has stopped waiting for an answer.
                    control_frame::write(&mut stream, &Response::Gathering { message }).ok();
                }
                Ok(None) => {}
                Err(error) => back_off(&error),
            }
        }
    }

    fn serve_peers(self: &Arc<Self>, mut sockets: ListenSockets) {
        let slots = Arc::new(HandshakeSlots::default());
        while self.is_open() {
            sockets.check();
            if let Err(error) = self.accept_peer(&sockets, &slots) {
                back_off(&error);
            }
        }
        slots.close();
    }

    /// Waits briefly for a connection, and serves it on a new thread.
    fn accept_peer(
        self: &Arc<Self>,
        sockets: &ListenSockets,
        slots: &Arc<HandshakeSlots>,
    ) -> std::io::Result<()> {
        let accepted = sockets.accept_by(Deadline::after(CLOSE_WITHIN))?;
        let Some((stream, source)) = accepted else { return Ok(()) };
        socket::prepare(&stream, HANDSHAKE_LIMIT)?;
        let stream = Arc::new(stream);
        let Some(slot) = slots.admit(source.ip(), &stream) else { return Ok(()) };

        let node = Arc::clone(self);
        let body = move || {
            // A failure needs no log line. If it concerns a listed node, both sides report it from
            // their own roll calls.
            node.answer_peer(stream);
            drop(slot);
        };
        spawn("handshake", body).map(drop)
    }

    /// Answers one roll call. Returns `None` if the session fails, or has another purpose.
    fn answer_peer(&self, stream: Arc<TcpStream>) -> Option<()> {
        let deadline = Deadline::after(HANDSHAKE_LIMIT);
        let mut session = Session::called(stream, &self.tls, deadline).ok()?;
        // Members dial this node as soon as it is admitted. They must not see the temporary key,
        // which they would report as a wrong key.
        if !session.is_for_roll_call() || has_state(&self.paths).ok()? {
            return None;
        }

        let key = pin_of(&session.handshake(deadline).ok()?).ok()?;
        let reaches_founder = *lock(&self.founder_key) == Some(key);
        let has_met_member = super::mark_of(&self.paths).exists();
        let respondent = Respondent::Waiting { roll: &self.roll, reaches_founder, has_met_member };
        roll_call::answer(session, &respondent, deadline).ok()
    }
}

fn back_off(error: &std::io::Error) {
    logger::write_now(&format!("cannot accept a connection: {error}"));
    pause(BACKOFF);
}
