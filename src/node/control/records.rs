//! Handles the control requests for data that this node has recorded: recent events, the event
//! history on disk, and earlier revisions of cluster.yaml.

use std::os::unix::net::UnixStream;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::extension::has_unread_sections;
use quorate_settings::masks;
use quorate_system::clock;
use quorate_system::poll::{Deadline, Interest, wait};
use quorate_wire::control::{EventReport, HistoryEnd, Request, Response};
use quorate_wire::control_frame::ControlFrameError;
use quorate_wire::document_archive::{self, Archive};
use quorate_wire::history::EventLog;

use super::operators::RemoteCaller;
use super::{Control, refusal};
use crate::events::{EventStream, Stamp};
use crate::workload::connection::{has_left, send};

/// How long a history request waits for the latest events to be written to disk.
const WRITTEN_WITHIN: Duration = Duration::from_millis(200);
/// How often an idle client that follows events is checked for a disconnect, so that its slot is
/// freed.
const FOLLOWER_CHECK: Duration = Duration::from_secs(1);

impl Control {
    /// Sends the recent events that the daemon keeps in memory.
    pub(super) fn send_events(&self, stream: &UnixStream) -> Result<(), ControlFrameError> {
        for event in self.driver.events() {
            send(stream, &event_response(&event))?;
        }
        send(stream, &Response::EndOfEvents)
    }

    /// Masks the secrets in a `reply` that contains cluster.yaml, unless the client may see them.
    /// Local clients and admins who connect with a key may see secrets. An operator who is logged
    /// in to the web interface never sees them.
    pub(super) fn shown_to(&self, remote: Option<&RemoteCaller>, mut reply: Response) -> Response {
        if let (Response::Document(document), Some(caller)) = (&mut reply, remote)
            && !caller.gets_secrets(&self.driver.committed())
        {
            document.body = masks::masked(&document.body);
        }
        reply
    }

    /// Returns the committed cluster.yaml, with its secrets masked if the client may not see them.
    ///
    /// The small build of quorate cannot parse the monitoring sections, so it cannot find the
    /// secrets in them. If such sections exist and would need masking, that build refuses the
    /// request. Masking every string in them is no alternative, because the client would then show
    /// wrong checks and contacts, or fail.
    pub(super) fn committed_document_for(&self, remote: Option<&RemoteCaller>) -> Response {
        let committed = self.driver.committed();
        if remote.is_some_and(|it| !it.gets_secrets(&committed))
            && has_unread_sections(ClusterDocument::of(&committed))
        {
            let node = self.driver.name();
            return refusal(&format!(
                "{node} runs the small build, which cannot tell the secrets of this cluster.yaml \
                 from the rest: name a node with the full build with --host"
            ));
        }

        self.shown_to(remote, self.answer(Request::Show {}))
    }

    /// Returns the given revision of cluster.yaml, or an error if this node does not have it.
    pub(super) fn document_of(&self, revision: u64) -> Response {
        let committed = self.driver.committed();
        if committed.revision == revision {
            return Response::Document(crate::documents::document_report(&committed));
        }

        match document_archive::find(&self.state_dir, revision) {
            Some(document) => Response::Document(document),
            None => refusal(&format!(
                "this node has no revision {revision}: `quorate history --documents` lists the \
                 ones that it has; another node may have more"
            )),
        }
    }

    /// Sends all revisions of cluster.yaml that this node has. The archive is read on the client's
    /// thread, without holding the driver's lock. The newest revision is taken from memory, because
    /// it may not have been archived yet.
    pub(super) fn send_documents(
        &self,
        stream: &UnixStream,
        remote: Option<&RemoteCaller>,
    ) -> Result<(), ControlFrameError> {
        let newest = crate::documents::document_report(&self.driver.committed());
        let archive = match Archive::read(&self.state_dir) {
            Ok(archive) => archive,
            Err(error) => {
                return send(
                    stream,
                    &refusal(&format!("cannot read the revisions of cluster.yaml: {error}")),
                );
            }
        };

        let revision = newest.revision;
        let older = archive.documents.into_iter().filter(|one| one.revision != revision);
        for document in older.chain([newest]) {
            send(stream, &self.shown_to(remote, Response::Document(document)))?;
        }
        self.end_of_history(stream, archive.unreadable)
    }

    /// Sends the event history from disk. The files are read on the client's thread, without
    /// holding the driver's lock.
    pub(super) fn send_history(&self, stream: &UnixStream) -> Result<(), ControlFrameError> {
        self.driver.flush_history(WRITTEN_WITHIN);
        let event_log = match EventLog::read(&self.state_dir) {
            Ok(event_log) => event_log,
            Err(error) => {
                return send(stream, &refusal(&format!("cannot read the history: {error}")));
            }
        };

        for event in event_log.events {
            send(stream, &Response::Event(Box::new(event)))?;
        }
        self.end_of_history(stream, event_log.unreadable)
    }

    /// Sends the end marker of a history. `unreadable` counts the entries that could not be read.
    fn end_of_history(
        &self,
        stream: &UnixStream,
        unreadable: u64,
    ) -> Result<(), ControlFrameError> {
        let Stamp { time, uptime_ms } = self.driver.stamp();
        send(stream, &Response::EndOfHistory(HistoryEnd { time, uptime_ms, unreadable }))
    }

    /// Sends the recent events, and then each new event until the client disconnects.
    pub(super) fn follow_events(&self, stream: &UnixStream) -> Result<(), ControlFrameError> {
        let (buffered, new_events) = self.driver.follow_events();
        for event in buffered {
            send(stream, &event_response(&event))?;
        }
        forward_events(stream, new_events)
    }
}

/// Wraps a copy of `event` in a response. The event is copied because other clients may share it.
fn event_response(event: &EventReport) -> Response {
    Response::Event(Box::new(event.clone()))
}

/// Sends each new event until the client disconnects.
///
/// If the client stops reading, this function waits, and further events may be dropped.
/// `new_events` counts those, so that the client can later be told how many it has missed.
fn forward_events(
    stream: &UnixStream,
    mut new_events: EventStream,
) -> Result<(), ControlFrameError> {
    loop {
        let is_writable = wait(stream, Interest::Writing, Deadline::after(FOLLOWER_CHECK));
        if !is_writable.map_err(ControlFrameError::Stream)? {
            continue;
        }

        match new_events.next(FOLLOWER_CHECK, clock::wall_text) {
            Ok(event) => send(stream, &event_response(&event))?,
            Err(RecvTimeoutError::Timeout) if has_left(stream) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return send(stream, &Response::EndOfEvents),
        }
    }
}
