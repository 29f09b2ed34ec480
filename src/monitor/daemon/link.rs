//! The messages that nodes exchange for monitoring. They are sent in the frames of
//! [`quorate_wire::peer_link`]. A frame can carry a payload of raw bytes after the message.

use quorate_alerting::command::MonitorCommand;
use quorate_alerting::message::Receipt;
use quorate_alerting::observation::ProbeResult;
use quorate_alerting::probing::reports::ObservationBatch;
use quorate_alerting::sending::dispatch::PermitRequest;
use quorate_alerting::sending::quorum::QuorumAlert;
use quorate_protocol::text::Name;
use quorate_protocol::types::{Position, Term};
use quorate_wire::monitoring::ObstacleReport;
use serde::{Deserialize, Serialize};

/// A message from the node that opened the connection.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LinkRequest {
    /// The sender's probe results. There is no response. The payload is empty, or a JSON list of
    /// the beats that the sender has published as master, each with the name of its check.
    Observations(ObservationBatch),
    /// The outcome of a delivery attempt that the sender made, as master or on the master's behalf.
    /// There is no response.
    Receipt(Receipt),
    /// Asks the master to apply this command to the incident record.
    Command(MonitorCommand),
    /// Asks the receiver to probe this check now. The payload is the cluster.yaml that defines the
    /// check.
    Probe(Name),
    /// Asks the receiving node for its committed incident record. The node sends the record only if
    /// two conditions hold (M13): a master confirms that the record is current, and the record is
    /// newer than the requester's.
    Record {
        /// The term and version of the sender's committed document.
        position: Position,
        /// The revision of the sender's cluster.yaml.
        revision: u64,
    },
    /// Asks the receiver to forward this command to the master, which the sender cannot reach.
    Forward(MonitorCommand),
    /// A request for the receiver's uptime history. The frame's payload says what is requested.
    History,
    /// Requests the list of secret files that the receiver needs and cannot read.
    MissingSecrets,
    /// Announces that the sender's daemon was told to stop, and is about to exit.
    Stopping,
    /// The sender's alert that the quorum is lost. A node without a master shares this alert with
    /// its peers.
    Quorum(Box<QuorumAlert>),
    /// Asks the master of `term` for permission to send to a notification provider (N9). `attempt`
    /// identifies the attempt to deliver an alert. It is `None` for a `PeriodicSend`, such as the
    /// heartbeat.
    Permit { term: Term, attempt: Option<PermitRequest> },
    /// Asks the receiving voter to send the heartbeat, or to refresh open alerts, on behalf of the
    /// master of `term`. The voter may do so only while that master's lease lasts (N8).
    #[serde(rename = "errand")]
    PeriodicSend {
        term: Term,
        #[serde(rename = "errand")]
        periodic: PeriodicSend,
        /// How long the voter that gets this request may take to connect to the provider. After
        /// that, the master tries another voter. `None` if no other voter is left to try.
        reach_within_ms: Option<u64>,
    },
    /// Asks the receiver to relay `request` to the node `to`, which the sender cannot reach, and to
    /// return the response (N8).
    Via { to: Name, request: Box<LinkRequest> },
    /// A request from `node` that a voter is relaying.
    PassedOn { node: Name, request: Box<LinkRequest> },
}

/// A request that is sent to a provider at regular intervals: the heartbeat, or a refresh of open
/// alerts. Unlike a new alert, it is sent without first being committed to the incident record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum PeriodicSend {
    /// Sends the heartbeat, which shows an outside service that monitoring still works.
    Heartbeat,
    /// Sends the open alerts to this contact again. Receivers such as Alertmanager let an alert
    /// expire unless it is repeated.
    Refresh(Name),
}

/// The response to a `LinkRequest`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(clippy::large_enum_variant, reason = "answers are rare, and never stored")]
pub(crate) enum LinkAnswer {
    /// The command has been committed in the document at this position.
    Recorded(Position),
    /// The result of the requested probe.
    Probed(ProbeResult),
    /// Describes the responder's committed cluster.yaml and incident record. If they are newer than
    /// the requester's, they follow in the frame's payload, in this order:
    /// - the encoded incident record and a line feed;
    /// - the text of cluster.yaml, unless the requester already has that revision.
    Record(RecordCopy),
    /// The response to a request for uptime history. The data is in the frame's payload.
    History,
    /// The secret files that the responder needs and cannot read.
    Obstacles(Vec<ObstacleReport>),
    /// Grants permission to send. The master's lease lasts at least `for_ms` more milliseconds.
    Permit { for_ms: u64 },
    /// The periodic send has succeeded.
    Done,
    /// Acknowledges a `Stopping` request, or a `Receipt` that was relayed by another voter.
    Noted,
    /// The alert about a lost quorum that the responding node currently has, if any.
    Quorum(Option<QuorumAlert>),
    /// The request was rejected for this reason. A retry would not help.
    Refused(String),
    /// The request failed for this reason, but may succeed later.
    Unavailable(String),
}

impl LinkAnswer {
    /// Returns the error message for a response that is not the expected kind.
    pub(crate) fn into_failure(self) -> String {
        if let Self::Refused(why) | Self::Unavailable(why) = self {
            return why;
        }
        "the answer does not fit the question".into()
    }
}

/// Describes a node's committed copy of cluster.yaml and the incident record: its position and
/// revision, and when a master last confirmed that this copy is the latest.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct RecordCopy {
    pub position: Position,
    pub revision: u64,
    /// The master that last confirmed that this copy is the latest one.
    pub master: Name,
    /// How long ago `master` confirmed that this copy is the latest one.
    pub age_ms: u64,
}
