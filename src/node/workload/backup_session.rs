//! The daemon's side of the control connection with a program that runs while this node follows a
//! master (`quorate run --while backup`).
//!
//! Such a program holds no lease, so a change of master never waits for it. It is started only
//! while this node can reach a majority. It is ordered to stop as soon as the master changes, the
//! master is lost, or this node becomes master. The program may therefore still be stopping when
//! this node starts to act as master. It also stops soon after the daemon exits.
//!
//! | state | `granted_under` | `stopping_term` | next message |
//! |---|---|---|---|
//! | waiting | `None` | `None` | `Granted`, once this node follows a master |
//! | granted | set | `None` | `Extended`, or `Stop` if that master is not followed any more |
//! | stopping | `None` | set | none, until the client sends `Gone` |

use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::status::{CurrentRole, Status};
use quorate_protocol::types::{Moment, Term};
use quorate_system::poll::{Deadline, Interest, wait};
use quorate_system::{clock, procfs};
use quorate_wire::control::{Request, Response};
use quorate_wire::control_frame::{self, ControlFrameError};
use quorate_wire::run_session::{GrantReport, SpanReport};

use crate::core::driver::Driver;
use crate::core::tenants::TenantId;
use crate::workload::connection::{FrameTimeout, send};

/// The interval at which this node's role is checked.
const POLL_AGAIN: Duration = Duration::from_millis(250);
/// The number of checks of this node's role between two extensions of a program's grant.
const POLLS_TO_EXTEND: u32 = 4;
/// How long a program may keep running without a further message from the daemon.
const GRANT_VALID_FOR: Duration = Duration::from_secs(4);
/// The longest time that a program gets to stop. It is generous, because a program of `quorate run
/// --while backup` holds no lease, and so cannot delay a failover.
const GRACE_MAX: Duration = Duration::from_mins(1);

/// The session of one `quorate run --while backup`. It occupies one of the driver's client slots
/// until it is dropped.
#[derive(Debug)]
pub(crate) struct BackupSession {
    driver: Arc<Driver>,
    id: TenantId,
    /// The term and name of the master under which the program is allowed to run.
    granted_under: Option<(Term, String)>,
    /// The term for which a `Stop` was sent, until the program reports that it has exited.
    stopping_term: Option<Term>,
    /// The number of role checks since the last grant.
    polls: u32,
}

impl BackupSession {
    /// Opens a session. Returns `None` if the daemon has no room for another client.
    pub(crate) fn of(driver: &Arc<Driver>) -> Option<Self> {
        let id = driver.register_backup_program()?;
        Some(Self {
            driver: Arc::clone(driver),
            id,
            granted_under: None,
            stopping_term: None,
            polls: 0,
        })
    }

    /// Serves the client until it disconnects.
    pub(crate) fn serve(&mut self, stream: &UnixStream) -> Result<(), ControlFrameError> {
        // The client expects an answer to its request, even if its program may not run yet.
        let may_run = self.poll(stream)?;
        if !may_run {
            send(stream, &Response::NotMaster)?;
        }

        loop {
            let is_readable = wait(stream, Interest::Reading, Deadline::after(POLL_AGAIN));
            if is_readable.map_err(ControlFrameError::Stream)? {
                match control_frame::read(&mut FrameTimeout::new(stream)) {
                    Ok(Request::Gone { term }) => self.gone(Term(term)),
                    // Ignore `Kept`, which describes the program that was started. The daemon needs
                    // those details only for programs that run on the master.
                    Ok(Request::Kept(_)) => {}
                    // Any other request is invalid here, and ends the session like a disconnect.
                    Ok(_) | Err(ControlFrameError::Closed) => return Ok(()),
                    Err(error) => return Err(error),
                }
            }

            self.poll(stream)?;
        }
    }

    /// Handles the client's report that its program, which was started in `term`, has exited.
    ///
    /// If the daemon had ordered the stop, the program may be started again. If the program exited
    /// on its own, it is not started again until the master changes.
    fn gone(&mut self, term: Term) {
        if self.stopping_term == Some(term) {
            self.stopping_term = None;
        }
    }

    /// Checks this node's role, and sends the client a `Stop`, a grant or an extension as needed.
    /// Returns whether the program may run.
    fn poll(&mut self, stream: &UnixStream) -> Result<bool, ControlFrameError> {
        let status = self.driver.status();
        let follows = followed(&status);

        // Withdraw the grant if the master or the term has changed, or if this node has stopped
        // following a master.
        if self.granted_under != follows
            && let Some((term, _)) = self.granted_under.take()
        {
            let kill = clock::now().after(GRACE_MAX).into();
            send(stream, &Response::Stop { term: term.0, kill })?;
            self.stopping_term = Some(term);
        }

        // Send no new grant before the previous program has exited.
        if self.stopping_term.is_some() {
            return Ok(false);
        }
        let Some((term, master)) = follows else { return Ok(false) };

        // Send a grant if the client has none. Otherwise extend its grant once every
        // `POLLS_TO_EXTEND` checks.
        self.polls += 1;
        if self.granted_under.is_none() {
            self.polls = 0;
            let grant = grant(&status, term, master.clone());
            send(stream, &Response::Granted(Box::new(grant)))?;
        } else if self.polls.is_multiple_of(POLLS_TO_EXTEND) {
            send(stream, &Response::Extended(span(clock::now(), term)))?;
        }

        self.granted_under = Some((term, master));
        Ok(true)
    }
}

impl Drop for BackupSession {
    fn drop(&mut self) {
        self.driver.unregister_program(self.id);
    }
}

/// Returns the term and name of the master that the node follows. Returns `None` unless the node is
/// a follower and can reach a majority.
pub(crate) fn followed(status: &Status) -> Option<(Term, String)> {
    let master = status.master.as_ref()?;
    let is_follower = status.current_role == CurrentRole::Follower && master.id != status.node;
    let has_majority = status.quorum_have >= status.quorum_need;
    if !is_follower || !has_majority {
        return None;
    }

    Some((master.term, master.id.to_string()))
}

/// Builds the message that allows the program to run while this node follows `master` in `term`.
fn grant(status: &Status, term: Term, master: String) -> GrantReport {
    let now = clock::now();
    GrantReport {
        span: span(now, term),
        at: now.into(),
        node: status.node.to_string(),
        master,
        cluster: status.cluster_name.to_string(),
        cluster_id: status.cluster.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        time_namespace: procfs::time_namespace(),
    }
}

/// Returns the deadlines for a grant or an extension that is sent at `now`.
fn span(now: Moment, term: Term) -> SpanReport {
    let until = now.after(GRANT_VALID_FOR);
    SpanReport { term: term.0, until: until.into(), kill: until.after(GRACE_MAX).into() }
}
