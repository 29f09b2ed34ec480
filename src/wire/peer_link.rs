//! Node-to-node requests that are not part of the election protocol. They use separate TLS
//! connections. The caller first sends a random number that identifies its daemon process. It then
//! sends either an endless stream of reports or a single request.
//!
//! A frame is a line of JSON, followed by raw bytes if the message has any. Each request is an enum
//! variant. The receiving daemon uses the variant's name to choose a handler.

use quorate_protocol::time::WallTime;
use quorate_protocol::types::Position;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::codec::{WireError, quoted};
use crate::jobs::{JobChange, UtcOffsets};
use crate::service_programs::{ProgramAnswer, ProgramQuery};
use crate::services::{FileAnswer, FileQuery, NodeServices};

/// The ALPN protocol id of the sessions that carry this module's requests. If the peer's release
/// does not know this id, the peer selects no protocol in the TLS handshake.
pub const PROTOCOL: &[u8] = b"quorate-monitor/1";
/// The names of the one-way messages. A node never answers these, not even with an error when it
/// has no handler for them.
pub const REPORTS: [&str; 2] = ["observations", "receipt"];

/// A request to the master about services.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerServiceRequest {
    /// Asks the master to record these services as those of the calling node.
    Services(NodeServices),
    /// Asks the master to restart the service with this name.
    RestartService(String),
    /// Asks the master to list or signal the programs of a service. `author` is the requesting user,
    /// for the history.
    ServicePrograms { query: ProgramQuery, author: String },
    /// Asks for the names or the text of service files. Every node answers this request, not only
    /// the master.
    ServiceFiles(FileQuery),
}

/// A request about jobs.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerJobRequest {
    /// Asks the master to commit a change to the record of jobs.
    Job(JobChange),
    /// Asks for the time zone of the peer's machine.
    TimeZone,
    /// Asks for the wall-clock time of the peer's machine.
    Time,
}

/// A notification from a node to the voters that monitor its reachability (M8). A node sends it
/// even if its own build has no monitoring.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerNotice {
    /// The caller's daemon is about to exit on request.
    Stopping,
}

/// The answer to a request that is defined in this module. Requests of other modules have their own
/// answer types, which also have the variants `Refused` and `Unavailable`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerAnswer {
    /// The requested change is recorded in the replicated configuration at this position.
    Recorded(Position),
    /// The request was accepted, and there is no result to return.
    Noted,
    /// The answer to `PeerJobRequest::TimeZone`.
    TimeZone(UtcOffsets),
    /// The answer to `PeerJobRequest::Time`.
    Time(WallTime),
    /// The answer to `PeerServiceRequest::ServiceFiles`.
    ServiceFiles(FileAnswer),
    /// The answer to `PeerServiceRequest::ServicePrograms`.
    ServicePrograms(ProgramAnswer),
    /// The request is rejected. The string gives the reason.
    Refused(String),
    /// The request cannot be handled at the moment. The string gives the reason.
    Unavailable(String),
}

impl PeerAnswer {
    /// Converts an answer that the caller did not expect into an error message.
    pub fn into_failure(self) -> String {
        if let Self::Refused(why) | Self::Unavailable(why) = self {
            return why;
        }
        "the answer does not fit the question".into()
    }
}

/// Encodes a frame: `message` as a line of JSON, followed by the raw `bytes`.
pub fn encode(message: &impl Serialize, bytes: &[u8]) -> Vec<u8> {
    let line = serde_json::to_vec(message).expect("messages always serialize");
    [&line[..], b"\n", bytes].concat()
}

/// Decodes the output of [`encode`].
pub fn decode<T: DeserializeOwned>(frame: &[u8]) -> Result<(T, &[u8]), WireError> {
    let end = frame.iter().position(|byte| *byte == b'\n').ok_or(WireError::NoBody)?;
    let message = serde_json::from_slice(&frame[..end])
        .map_err(|error| WireError::Malformed(quoted(&error)))?;
    Ok((message, &frame[end + 1..]))
}

/// Returns the name of the request in `frame`, which is the first string in its JSON: `time` for
/// `"time"`, and `job` for `{"job":…}`. The rest of the frame is not parsed.
pub fn request_name(frame: &[u8]) -> Option<&str> {
    str::from_utf8(frame.split(|byte| *byte == b'"').nth(1)?).ok()
}
