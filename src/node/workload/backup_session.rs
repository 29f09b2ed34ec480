//! The control connection of a program that runs while this node follows a master
//! (`--while backup`).
//!
//! No lease guards such a program, so nothing waits for it. It is told to end as soon as this node
//! sees another master, none, or itself, and may still be ending when mastership begins here. It is
//! started only while this node hears a majority, and ends soon after the daemon does.

use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::wire::control::{Request, Response};
use quorate_config::wire::control_frame::{self, ControlFrameError};
use quorate_config::wire::run_session::{GrantReport, SpanReport};
use quorate_protocol::status::{CurrentRole, Status};
use quorate_protocol::types::{Moment, Term};
use quorate_system::clock;
use quorate_system::poll::{Deadline, Interest, wait};
use quorate_system::procfs;

use crate::core::driver::Driver;
use crate::core::lease_holders::HolderId;
use crate::workload::connection::{Limited, send};

/// The interval at which this node's role is checked.
const POLL_AGAIN: Duration = Duration::from_millis(250);
/// A running program is told that it may continue after this many checks.
const POLLS_TO_EXTEND: u32 = 4;
/// A program that hears nothing continues for this long.
const UNTOLD: Duration = Duration::from_secs(4);
/// The longest grace period: no lease is at stake.
const GRACE_MAX: Duration = Duration::from_secs(60);

/// A place among the holders, released when dropped.
#[derive(Debug)]
pub(crate) struct BackupSession {
    driver: Arc<Driver>,
    id: HolderId,
    follows: Option<(Term, String)>,
    /// The term of the last stop, until the program reports its end.
    ends: Option<Term>,
    looks: u32,
}

impl BackupSession {
    /// A place, if there is room for one more.
    pub(crate) fn of(driver: &Arc<Driver>) -> Option<Self> {
        let id = driver.join_backup()?;
        Some(Self { driver: Arc::clone(driver), id, follows: None, ends: None, looks: 0 })
    }

    /// Serves the client until it disconnects.
    pub(crate) fn serve(&mut self, stream: &UnixStream) -> Result<(), ControlFrameError> {
        if !self.poll(stream)? {
            send(stream, &Response::NotMaster)?;
        }
        loop {
            let heard = wait(stream, Interest::Reading, Deadline::after(POLL_AGAIN));
            if heard.map_err(ControlFrameError::Stream)? {
                match control_frame::read(&mut Limited::new(stream)) {
                    Ok(Request::Gone { term }) => self.gone(Term(term)),
                    Ok(Request::Kept(_)) => {}
                    Ok(_) | Err(ControlFrameError::Closed) => return Ok(()),
                    Err(error) => return Err(error),
                }
            }
            self.poll(stream)?;
        }
    }

    /// A program that ended by itself waits for the next master; one that was told to end, for any.
    fn gone(&mut self, term: Term) {
        self.ends = self.ends.filter(|ends| *ends != term);
    }

    /// Tells the client what changed. Returns whether the program may run.
    fn poll(&mut self, stream: &UnixStream) -> Result<bool, ControlFrameError> {
        let status = self.driver.status();
        let follows = followed(&status);
        if self.follows != follows
            && let Some((term, _)) = self.follows.take()
        {
            let kill = clock::now().after(GRACE_MAX).into();
            send(stream, &Response::Stop { term: term.0, kill })?;
            self.ends = Some(term);
        }
        if self.ends.is_some() {
            return Ok(false);
        }
        let Some((term, master)) = follows else { return Ok(false) };
        self.looks += 1;
        if self.follows.is_none() {
            self.looks = 0;
            let grant = grant(&status, term, master.clone());
            send(stream, &Response::Granted(Box::new(grant)))?;
        } else if self.looks.is_multiple_of(POLLS_TO_EXTEND) {
            send(stream, &Response::Extended(span(clock::now(), term)))?;
        }
        self.follows = Some((term, master));
        Ok(true)
    }
}

impl Drop for BackupSession {
    fn drop(&mut self) {
        self.driver.left_holder(self.id);
    }
}

/// The master that a node follows, with its term.
pub(crate) fn followed(status: &Status) -> Option<(Term, String)> {
    let master = status.master.as_ref().filter(|master| master.id != status.node)?;
    let is_backup =
        status.current_role == CurrentRole::Follower && status.quorum_have >= status.quorum_need;
    is_backup.then(|| (master.term, master.id.to_string()))
}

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

fn span(now: Moment, term: Term) -> SpanReport {
    let until = now.after(UNTOLD);
    SpanReport { term: term.0, until: until.into(), kill: until.after(GRACE_MAX).into() }
}
