//! Answers with what this node has recorded: events, history and earlier documents.

use std::os::unix::net::UnixStream;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::extension::has_unread_sections;
use quorate_config::settings::masks;
use quorate_config::wire::control::{EventReport, HistoryEnd, Request, Response};
use quorate_config::wire::control_frame::ControlFrameError;
use quorate_config::wire::document_archive::{self, Archive};
use quorate_config::wire::history::EventLog;
use quorate_system::clock;
use quorate_system::poll::{Deadline, Interest, wait};

use super::operators::RemoteCaller;
use super::{Control, refusal};
use crate::events::{EventStream, Stamp};
use crate::workload::connection::{has_left, send};

/// How long the latest lines of the history may take to be written before it is read.
const WRITTEN_WITHIN: Duration = Duration::from_millis(200);
/// How often a follower without events is checked, so that one that left frees its slot.
const FOLLOWER_CHECK: Duration = Duration::from_secs(1);

impl Control {
    pub(super) fn send_events(&self, stream: &UnixStream) -> Result<(), ControlFrameError> {
        for event in self.driver.events() {
            send(stream, &event_response(&event))?;
        }
        send(stream, &Response::EndOfEvents)
    }

    /// Only a client that may edit the document gets the secrets in it, and no browser does.
    pub(super) fn shown_to(&self, remote: Option<&RemoteCaller>, mut reply: Response) -> Response {
        if let (Response::Document(document), Some(caller)) = (&mut reply, remote)
            && !caller.gets_secrets(&self.driver.committed())
        {
            document.body = masks::masked(&document.body);
        }
        reply
    }

    /// The small build masks all texts of the sections that it does not read. A client would take
    /// them for other checks and contacts, or for errors.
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

    /// The document of that revision, if this node has it.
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

    /// Reads the files on this thread, without the lock. The latest document may not be written
    /// yet.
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

    /// Reads the files on this thread, without the lock.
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

    fn end_of_history(
        &self,
        stream: &UnixStream,
        unreadable: u64,
    ) -> Result<(), ControlFrameError> {
        let Stamp { time, uptime_ms } = self.driver.stamp();
        send(stream, &Response::EndOfHistory(HistoryEnd { time, uptime_ms, unreadable }))
    }

    pub(super) fn follow_events(&self, stream: &UnixStream) -> Result<(), ControlFrameError> {
        let (kept, news) = self.driver.follow_events();
        for event in kept {
            send(stream, &event_response(&event))?;
        }
        pass_on(stream, news)
    }
}

/// One event, for one of possibly many clients.
fn event_response(event: &EventReport) -> Response {
    Response::Event(Box::new(event.clone()))
}

/// Sends every event until the client leaves. A client that does not read is waited for; `news`
/// counts the events that it misses, and the client gets the number.
fn pass_on(stream: &UnixStream, mut news: EventStream) -> Result<(), ControlFrameError> {
    loop {
        let room = wait(stream, Interest::Writing, Deadline::after(FOLLOWER_CHECK));
        if !room.map_err(ControlFrameError::Stream)? {
            continue;
        }
        match news.next(FOLLOWER_CHECK, clock::wall_text) {
            Ok(event) => send(stream, &event_response(&event))?,
            Err(RecvTimeoutError::Timeout) if has_left(stream) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return send(stream, &Response::EndOfEvents),
        }
    }
}
