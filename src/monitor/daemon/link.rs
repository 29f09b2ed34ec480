//! What nodes say to each other about monitoring, in the frames of [`quorate_config::wire::peer_link`].

use quorate_alerting::command::MonitorCommand;
use quorate_alerting::message::Receipt;
use quorate_alerting::observation::ProbeResult;
use quorate_alerting::probing::reports::ObservationBatch;
use quorate_alerting::sending::dispatch::PermitRequest;
use quorate_alerting::sending::quorum::QuorumAlert;
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_protocol::text::Name;
use quorate_protocol::types::{Position, Term};
use serde::{Deserialize, Serialize};

/// A message of the caller.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LinkRequest {
    /// Its observations. Not answered.
    Observations(ObservationBatch),
    /// The outcome of an attempt that it made, as master or for one. Not answered.
    Receipt(Receipt),
    /// For the master: record this.
    Command(MonitorCommand),
    /// Probe this check now. The bytes are the cluster.yaml that has it.
    Probe(Name),
    /// Send the committed record, if it is current and later than the caller's (M13).
    Record {
        /// The position of the caller's document.
        position: Position,
        revision: u64,
    },
    /// Pass this on to the master, which the caller cannot reach.
    Forward(MonitorCommand),
    /// The bytes are a question for the uptime history.
    History,
    /// List the secret files that the receiver needs and cannot read.
    MissingSecrets,
    /// Its daemon is about to exit on request.
    Stopping,
    /// It has no master, and this alert about that.
    Quorum(Box<QuorumAlert>),
    /// For the master of `term`: may the caller write to a provider, for this attempt or for a
    /// periodic send (N9)?
    Permit { term: Term, attempt: Option<PermitRequest> },
    /// From the master of `term`: do this under its lease (N8).
    #[serde(rename = "errand")]
    PeriodicSend {
        term: Term,
        #[serde(rename = "errand")]
        periodic: PeriodicSend,
        reach_within_ms: Option<u64>,
    },
    /// Pass this on to a node that the caller cannot reach, and return its answer (N8).
    Via { to: Name, request: Box<LinkRequest> },
    /// From a voter: `node` has asked it to pass this on.
    PassedOn { node: Name, request: Box<LinkRequest> },
}

/// A request to a provider that the record does not announce.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum PeriodicSend {
    Heartbeat,
    /// Send the open alerts to this contact again.
    Refresh(Name),
}

/// The answer to a question.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(clippy::large_enum_variant, reason = "answers are rare, and never stored")]
pub(crate) enum LinkAnswer {
    /// The document at this position has the effect of the command.
    Recorded(Position),
    Probed(ProbeResult),
    /// If the record is later than the caller's, the bytes are its attachment and a line feed,
    /// followed by cluster.yaml if that has another revision.
    Record(RecordCopy),
    /// The bytes are the answer of the uptime history.
    History,
    Obstacles(Vec<ObstacleReport>),
    /// The lease lasts at least this long from now on.
    Permit {
        for_ms: u64,
    },
    /// The periodic send has succeeded.
    Done,
    /// The stop, or a receipt that was passed on, is noted.
    Noted,
    /// The alert that the receiver has now.
    Quorum(Option<QuorumAlert>),
    /// It cannot be done, for this reason.
    Refused(String),
    /// It cannot be done now, for this reason.
    Unavailable(String),
}

impl LinkAnswer {
    /// Why it is not the expected answer.
    pub(crate) fn into_failure(self) -> String {
        if let Self::Refused(why) | Self::Unavailable(why) = self {
            return why;
        }
        "the answer does not fit the question".into()
    }
}

/// A node's committed document, and how it knows that this is the latest.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct RecordCopy {
    pub position: Position,
    pub revision: u64,
    /// The master that has confirmed it.
    pub master: Name,
    /// How long ago it did.
    pub age_ms: u64,
}
