//! The client for the daemon's control socket. It sends requests and receives responses, with
//! timeouts.

use core::fmt;
use core::time::Duration;
use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use quorate_settings::paths::ResolvedPath;
use quorate_system::failure::{Exit, Failure};
use quorate_system::peer_credentials::Credentials;
use quorate_wire::control::{
    DocumentReport, EditReport, ErrorReport, EventReport, FactsReport, HandoverReport, HistoryEnd,
    KeyReport, Request, Response, SCHEMA, StatusReport,
};
use quorate_wire::control_frame::{self, ControlFrameError};
use quorate_wire::document_archive::Archive;
use quorate_wire::jobs::JobsReport;
use quorate_wire::service_programs::ProgramAnswer;
use quorate_wire::services::FileAnswer;
use quorate_wire::web::WebReport;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

use crate::{named_node, remote, trust};

/// The timeout for connecting, for sending a request, and for receiving a response that the daemon
/// can give immediately.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// The timeout for a request to change the job records. The daemon has to forward such a request to
/// the master.
pub const CHANGE_LIMIT: Duration = Duration::from_secs(30);

const OLDER_DAEMON: &str = "the daemon runs an older release, which does not support this command: \
                            upgrade it, or restart it if it was upgraded";

/// The advice for a user who has looked for a node only at the default paths.
const HOME_ADVICE: &str = "If it was started with --home DIR, add that flag here too";

/// Why a command finds no master and no running service during `maintenance on --stop`.
pub const STOPPED_FOR_MAINTENANCE: &str =
    "everything is stopped for maintenance, until quorate maintenance off";

/// The reason why a request to the daemon failed.
#[derive(Debug)]
pub enum ClientError {
    /// No process is listening on the socket.
    NotRunning(ResolvedPath),
    /// The daemon does not use the files that the user has named. Contains the error message.
    OtherNode(String),
    /// The daemon is waiting for the other nodes of `--peers`. Contains the daemon's explanation.
    Gathering(String),
    /// The current user is not permitted to connect to the socket.
    Denied(ResolvedPath),
    /// The node given with `--host` cannot be reached. Contains the error message.
    Unreachable(String),
    /// The operator's key does not permit the request. Contains the error message.
    Forbidden(String),
    /// The daemon did not answer in time.
    TimedOut(PathBuf),
    /// The connection failed.
    Disconnected(PathBuf, ControlFrameError),
    /// The process that listens on the socket is not trusted. Contains the reason.
    Untrusted(PathBuf, String),
    /// The path is too long for a socket.
    TooLong(ResolvedPath),
    /// The daemon rejected the request. Contains the daemon's error message.
    Refused(String),
    /// The daemon was too busy to handle the request. Contains the daemon's error message.
    Busy(String),
    /// The response is malformed, or is of the wrong kind for the request.
    UnexpectedReply(PathBuf),
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotRunning(ResolvedPath { path, origin, named_files, .. }) => {
                let path = path.display();
                write!(
                    f,
                    "cannot connect to the daemon at {path} (from {origin}): is it running?"
                )?;

                // A user who has chosen a path with a flag or a variable needs no advice on paths.
                let is_chosen = origin.starts_with(['-', '$']) || named_files.is_some();
                if is_chosen { Ok(()) } else { write!(f, " {HOME_ADVICE}") }
            }
            Self::Denied(ResolvedPath { path, origin, .. }) => write!(
                f,
                "permission denied for {} (from {origin}): run the command as root or as a member \
                 of the socket's group, which is usually `quorate`",
                path.display()
            ),
            Self::TimedOut(path) => write!(
                f,
                "the daemon at {} did not answer in time: it may be stopped or overloaded; check \
                 its log",
                path.display()
            ),
            Self::Disconnected(path, error) => {
                write!(f, "the connection to the daemon at {} failed: {error}", path.display())
            }
            Self::Untrusted(path, why) => write!(
                f,
                "the server at {} is not trusted: {why}; start the daemon as root, as this user, \
                 or with a socket in a directory that only root and its user can write to",
                path.display()
            ),
            Self::TooLong(ResolvedPath { path, origin, .. }) => write!(
                f,
                "the socket's path (from {origin}) has {} bytes, which is too long: use one of at \
                 most 107",
                path.as_os_str().len()
            ),
            Self::Refused(message)
            | Self::Busy(message)
            | Self::OtherNode(message)
            | Self::Gathering(message)
            | Self::Unreachable(message)
            | Self::Forbidden(message) => f.write_str(message),
            Self::UnexpectedReply(path) => write!(
                f,
                "unexpected reply from {}: do client and daemon have the same version?",
                path.display()
            ),
        }
    }
}

impl core::error::Error for ClientError {}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let exit = match error {
            ClientError::NotRunning(_)
            | ClientError::OtherNode(_)
            | ClientError::Unreachable(_) => Exit::Unreachable,
            ClientError::Denied(_) | ClientError::Forbidden(_) | ClientError::Untrusted(..) => {
                Exit::Permission
            }
            ClientError::TooLong(_) => Exit::Usage,
            ClientError::TimedOut(_)
            | ClientError::Disconnected(..)
            | ClientError::Refused(_)
            | ClientError::Busy(_)
            | ClientError::Gathering(_)
            | ClientError::UnexpectedReply(_) => Exit::TryAgain,
        };
        Self::new(exit, error.to_string())
    }
}

impl ClientError {
    /// Converts this error to a `Failure`, treating a rejection by the daemon as permanent: the
    /// exit code is `Exit::No` instead of the usual `Exit::TryAgain`. Use this for requests for
    /// which a retry cannot help.
    pub fn into_final(self) -> Failure {
        if let Self::Refused(why) = self { Failure::new(Exit::No, why) } else { self.into() }
    }
}

/// The event that ended a call of `Client::await_answer`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Awaited {
    /// A response arrived, or the connection was closed.
    Answer,
    /// The process that was reading this command's output has closed its end.
    ReaderLeft,
}

/// A connection to the daemon.
#[derive(Debug)]
pub struct Client {
    stream: UnixStream,
    path: PathBuf,
}

impl Client {
    /// Connects to the daemon. `limit` is the timeout for connecting, and for each later send and
    /// receive.
    ///
    /// # Errors
    /// Returns `NotRunning`, `Denied`, `Untrusted`, `TooLong`, `TimedOut` or `Disconnected`. With
    /// `--host`, it may also return `Unreachable`, `Forbidden` or `Busy`. If the user has named
    /// files but no socket, it may also return `OtherNode`, or any error of a request.
    pub fn connect(socket: &ResolvedPath, limit: Duration) -> Result<Self, ClientError> {
        if let Some(named) = &socket.named_files {
            named_node::check(socket, named, || Self::open(socket, limit))?;
        }
        Self::open(socket, limit)
    }

    fn open(socket: &ResolvedPath, limit: Duration) -> Result<Self, ClientError> {
        let path = socket.path.clone();
        if let Some(remote) = &socket.remote {
            return remote::connect(remote, limit).map(|stream| Self { stream, path });
        }

        match connect_socket(&path, limit) {
            Ok(stream) => Self { stream, path }.verified(),
            Err(Errno::NAMETOOLONG) => Err(ClientError::TooLong(socket.clone())),
            Err(Errno::NOENT | Errno::CONNREFUSED | Errno::NOTDIR) => {
                Err(ClientError::NotRunning(socket.clone()))
            }
            Err(Errno::ACCESS | Errno::PERM) => Err(ClientError::Denied(socket.clone())),
            Err(Errno::AGAIN | Errno::TIMEDOUT) => Err(ClientError::TimedOut(path)),
            Err(error) => {
                Err(ClientError::Disconnected(path, ControlFrameError::Stream(error.into())))
            }
        }
    }

    /// Returns the daemon's process id, if the daemon is visible in this PID namespace.
    pub fn daemon_pid(&self) -> Option<i32> {
        Credentials::of_peer(&self.stream).ok()?.pid
    }

    /// Returns this client if the server can be trusted, judging by the server's user id and the
    /// path of the socket.
    fn verified(self) -> Result<Self, ClientError> {
        let broken =
            |error| ClientError::Disconnected(self.path.clone(), ControlFrameError::Stream(error));
        let server = Credentials::of_peer(&self.stream).map_err(broken)?;
        let own_uid = rustix::process::geteuid().as_raw();
        let facts = trust::facts_of(&self.path, server.user, own_uid).map_err(broken)?;

        match trust::why_untrusted(&facts) {
            Some(reason) => Err(ClientError::Untrusted(self.path, reason)),
            None => Ok(self),
        }
    }

    /// Sends `request`.
    ///
    /// The daemon may send a rejection and close the connection without reading the request. In
    /// that case the rejection is returned instead of the write error.
    pub fn send(&mut self, request: &Request) -> Result<(), ClientError> {
        let Err(error) = control_frame::write(&mut self.stream, request) else { return Ok(()) };

        let has_hung_up = matches!(&error, ControlFrameError::Stream(error) if matches!(
            error.kind(),
            io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset
        ));
        if has_hung_up
            && let Err(
                refusal @ (ClientError::Refused(_)
                | ClientError::Busy(_)
                | ClientError::Gathering(_)),
            ) = self.receive()
        {
            return Err(refusal);
        }

        Err(self.classify(error))
    }

    /// Receives the next response. An error response from the daemon is returned as `Err`.
    pub fn receive(&mut self) -> Result<Response, ClientError> {
        let response =
            control_frame::read_response(&mut self.stream).map_err(|error| self.classify(error))?;
        if let Response::Gathering { message } = response {
            return Err(ClientError::Gathering(message));
        }
        let Response::Error(report) = response else { return Ok(response) };

        Err(match report {
            ErrorReport { denied: true, message, .. } => ClientError::Forbidden(message),
            ErrorReport { retry: true, message, .. } => ClientError::Busy(message),
            ErrorReport { message, .. } if is_unknown_request(&message) => {
                ClientError::Refused(OLDER_DAEMON.to_owned())
            }
            ErrorReport { message, .. } => ClientError::Refused(message),
        })
    }

    /// Receives the next response, and fails unless it is of type `A`.
    pub fn receive_as<A: Answer>(&mut self) -> Result<A, ClientError> {
        A::from_response(self.receive()?).ok_or_else(|| self.unexpected_reply())
    }

    /// Sends `request`, and receives the response.
    pub fn call<A: Answer>(&mut self, request: &Request) -> Result<A, ClientError> {
        self.send(request)?;
        self.receive_as()
    }

    /// Sends `request`, and collects the responses until `Response::EndOfHistory` arrives.
    pub fn call_for_history<A: Answer>(
        &mut self,
        request: &Request,
    ) -> Result<(Vec<A>, HistoryEnd), ClientError> {
        self.send(request)?;

        let mut entries = Vec::new();
        loop {
            let response = self.receive()?;
            if let Response::EndOfHistory(end) = response {
                return Ok((entries, end));
            }
            entries.push(A::from_response(response).ok_or_else(|| self.unexpected_reply())?);
        }
    }

    /// Sets the timeout for receiving further responses. `None` disables the timeout.
    pub fn set_read_timeout(&self, limit: Option<Duration>) -> Result<(), ClientError> {
        let set = self.stream.set_read_timeout(limit);
        set.map_err(|error| self.classify(ControlFrameError::Stream(error)))
    }

    /// Returns whether a response arrives, or the connection is closed, within `limit`.
    pub fn has_answer(&self, limit: Duration) -> Result<bool, ClientError> {
        let mut answer = [PollFd::new(&self.stream, PollFlags::IN)];
        let limit = Timespec {
            tv_sec: i64::try_from(limit.as_secs()).unwrap_or(i64::MAX),
            tv_nsec: i64::from(limit.subsec_nanos()),
        };

        match poll(&mut answer, Some(&limit)) {
            Ok(ready) => Ok(ready > 0),
            Err(Errno::INTR) => Ok(false),
            Err(error) => Err(self.classify(ControlFrameError::Stream(error.into()))),
        }
    }

    /// Waits until a response arrives, or until the reader of `outlet` closes its end. `outlet` is
    /// the file descriptor to which this command writes its output.
    pub fn await_answer(&self, outlet: Option<BorrowedFd<'_>>) -> Result<Awaited, ClientError> {
        let answer = PollFd::new(&self.stream, PollFlags::IN);
        // Pass no poll flags for `outlet`. Only an error or hang-up matters there, and those are
        // always reported.
        let reader = outlet.map(|outlet| PollFd::from_borrowed_fd(outlet, PollFlags::empty()));
        let mut fds: Vec<_> = [answer].into_iter().chain(reader).collect();

        loop {
            // `fds[0]` is the socket. `fds[1]`, if present, is this command's output. Any event on
            // the output means that the process reading it has gone away.
            match poll(&mut fds, None) {
                Ok(_) if fds.iter().skip(1).any(|reader| !reader.revents().is_empty()) => {
                    return Ok(Awaited::ReaderLeft);
                }
                Ok(_) if !fds[0].revents().is_empty() => return Ok(Awaited::Answer),
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(self.classify(ControlFrameError::Stream(error.into()))),
            }
        }
    }

    /// Returns the underlying socket, so that the caller can poll it along with other file
    /// descriptors.
    pub fn stream(&self) -> &UnixStream {
        &self.stream
    }

    /// Returns the error for a response of the wrong kind.
    pub fn unexpected_reply(&self) -> ClientError {
        ClientError::UnexpectedReply(self.path.clone())
    }

    /// Converts an error of the connection to the matching `ClientError`.
    fn classify(&self, error: ControlFrameError) -> ClientError {
        match error {
            ControlFrameError::Stream(error)
                if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) =>
            {
                ClientError::TimedOut(self.path.clone())
            }
            ControlFrameError::Malformed(_) => ClientError::UnexpectedReply(self.path.clone()),
            ControlFrameError::Closed
            | ControlFrameError::Stream(_)
            | ControlFrameError::TooLong { .. } => {
                ClientError::Disconnected(self.path.clone(), error)
            }
        }
    }
}

/// Returns whether the error message `refusal` shows that the daemon's release does not know the
/// request or one of its fields.
fn is_unknown_request(refusal: &str) -> bool {
    ["unknown variant `", "unknown field `", "unknown request `"]
        .iter()
        .any(|it| refusal.contains(it))
}

/// A type that can be extracted from one variant of `Response`.
pub trait Answer: Sized {
    /// Extracts the value, or returns `None` if `response` is a different variant.
    fn from_response(response: Response) -> Option<Self>;
}

impl Answer for Response {
    fn from_response(response: Response) -> Option<Self> {
        Some(response)
    }
}

/// Matches `Response::Taken`, which is an acknowledgement without any data.
impl Answer for () {
    fn from_response(response: Response) -> Option<Self> {
        matches!(response, Response::Taken).then_some(())
    }
}

impl Answer for StatusReport {
    fn from_response(response: Response) -> Option<Self> {
        let Response::Status(report) = response else { return None };
        (report.schema == SCHEMA).then_some(*report)
    }
}

impl Answer for DocumentReport {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Document(report) = response { Some(report) } else { None }
    }
}

impl Answer for EventReport {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Event(report) = response { Some(*report) } else { None }
    }
}

/// Connects to the daemon, sends `request`, and returns the single response. `limit` is the timeout
/// for the response. For a remote node, the timeout is at least `remote::ANSWER_LIMIT_MIN`.
pub fn ask<A: Answer>(
    socket: &ResolvedPath,
    request: &Request,
    limit: Duration,
) -> Result<A, ClientError> {
    let limit = if socket.remote.is_some() { limit.max(remote::ANSWER_LIMIT_MIN) } else { limit };
    let mut client = Client::connect(socket, ANSWER_LIMIT.min(limit))?;
    client.set_read_timeout(Some(limit))?;
    client.call(request)
}

pub fn status(socket: &ResolvedPath, limit: Duration) -> Result<StatusReport, ClientError> {
    ask(socket, &Request::Status {}, limit)
}

/// Connects to the Unix socket at `path`, with `limit` as the timeout for each operation. Linux
/// also applies the send timeout to `connect`, so a full listen backlog results in a timeout.
fn connect_socket(path: &Path, limit: Duration) -> Result<UnixStream, Errno> {
    let address = SocketAddrUnix::new(path)?;
    let flags = SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    set_socket_timeout(&socket, Timeout::Send, Some(limit))?;
    set_socket_timeout(&socket, Timeout::Recv, Some(limit))?;

    loop {
        match rustix::net::connect(&socket, &address) {
            Ok(()) => return Ok(UnixStream::from(socket)),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error),
        }
    }
}

/// Fetches this node's copy of the committed cluster.yaml.
pub fn committed(socket: &ResolvedPath) -> Result<DocumentReport, Failure> {
    Ok(ask(socket, &Request::Show {}, ANSWER_LIMIT)?)
}

/// Fetches the given revision of cluster.yaml.
pub fn revision(socket: &ResolvedPath, revision: u64) -> Result<DocumentReport, Failure> {
    ask(socket, &Request::Revision { revision }, ANSWER_LIMIT).map_err(ClientError::into_final)
}

/// Fetches all revisions of cluster.yaml that the daemon has kept.
pub fn archive(socket: &ResolvedPath) -> Result<Archive, ClientError> {
    let (documents, end) =
        Client::connect(socket, ANSWER_LIMIT)?.call_for_history(&Request::Documents {})?;
    Ok(Archive { documents, unreadable: end.unreadable })
}

impl Answer for WebReport {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Web(report) = response { Some(report) } else { None }
    }
}

impl Answer for EditReport {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Edit(report) = response { Some(report) } else { None }
    }
}

impl Answer for HandoverReport {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Handover(report) = response { Some(report) } else { None }
    }
}

impl Answer for KeyReport {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Key(report) = response { Some(*report) } else { None }
    }
}

impl Answer for Box<FactsReport> {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Doctor(report) = response { Some(report) } else { None }
    }
}

impl Answer for ProgramAnswer {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Programs { programs } = response { Some(programs) } else { None }
    }
}

impl Answer for JobsReport {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Jobs(report) = response { Some(report) } else { None }
    }
}

impl Answer for FileAnswer {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::ServiceFiles { files } = response { Some(files) } else { None }
    }
}
