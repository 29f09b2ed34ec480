//! Requests between nodes, in sessions of their own beside those of the election. After its
//! instance number the caller sends reports without end, or one question.
//!
//! A frame is a line of JSON, followed by raw bytes if the message has any. A request is a variant
//! of one of several enums, and its name selects the part of the daemon that handles it.

use quorate_protocol::time::WallTime;
use quorate_protocol::types::Position;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::wire::codec::{WireError, quoted};
use crate::wire::jobs::{JobChange, UtcOffsets};
use crate::wire::services::{FileAnswer, FileQuery, NodeServices};

/// The name of these sessions in TLS (ALPN). A release that does not know it selects none.
pub const PROTOCOL: &[u8] = b"quorate-monitor/1";
/// The names of the reports. They get no answer, also from a node that has no use for them.
pub const REPORTS: [&str; 2] = ["observations", "receipt"];

/// A request to the master about services.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerServiceRequest {
    /// Record these as the caller's services.
    Services(NodeServices),
    /// Restart this service.
    RestartService(String),
    /// Any node answers this request.
    ServiceFiles(FileQuery),
}

/// A request about jobs.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerJobRequest {
    /// For the master: commit this to the record of jobs.
    Job(JobChange),
    /// Send the time zone of the machine.
    TimeZone,
    /// Send the machine's time of day.
    Time,
}

/// What every build tells the voters that watch it (M8).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerNotice {
    /// The caller's daemon is about to exit on request.
    Stopping,
}

/// The answer to one of these. Every other type of answer has the last two variants too.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerAnswer {
    /// The document at this position has the effect of the request.
    Recorded(Position),
    Noted,
    TimeZone(UtcOffsets),
    Time(WallTime),
    ServiceFiles(FileAnswer),
    /// It cannot be done, for this reason.
    Refused(String),
    /// It cannot be done now, for this reason.
    Unavailable(String),
}

impl PeerAnswer {
    /// Why it is not the expected answer.
    pub fn into_failure(self) -> String {
        if let Self::Refused(why) | Self::Unavailable(why) = self {
            return why;
        }
        "the answer does not fit the question".into()
    }
}

/// Encodes a message and its bytes.
pub fn encode(message: &impl Serialize, bytes: &[u8]) -> Vec<u8> {
    let line = serde_json::to_vec(message).expect("messages always serialize");
    [&line[..], b"\n", bytes].concat()
}

/// Decodes the output of [`encode`].
pub fn decode<T: DeserializeOwned>(frame: &[u8]) -> Result<(T, &[u8]), WireError> {
    let end = frame.iter().position(|byte| *byte == b'\n').ok_or(WireError::NoBody)?;
    let message = serde_json::from_slice(&frame[..end]);
    Ok((message.map_err(|error| WireError::Malformed(quoted(&error)))?, &frame[end + 1..]))
}

/// The name of the request in `frame`, which is its first string. The rest is not read.
pub fn request_name(frame: &[u8]) -> Option<&str> {
    str::from_utf8(frame.split(|byte| *byte == b'"').nth(1)?).ok()
}
