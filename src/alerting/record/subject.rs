//! The type `Subject`, which names what a state or an incident is about, and its serialized form.

use std::{fmt, slice};

use quorate_protocol::text::Name;
use serde::{Deserialize, Serialize};

use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::record::finding_id::FindingId;

/// The name of the cluster as a whole, for matching against silences. It is empty so that it
/// differs from the name of every check and node. Only a silence that covers everything matches it.
pub const WHOLE_CLUSTER: &str = "";

/// Something that can be down and can have an incident.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(into = "String", from = "String")]
pub enum Subject {
    /// A check. The second name is a node, if the check has a separate state for each node.
    Check(Name, Option<Name>),
    /// A contact to which nothing can be delivered (N3).
    Contact(Name),
    /// A voter that does not respond (M8).
    Node(Name),
    /// A change of master after the previous master was lost (M8).
    Failover,
    /// The loss of the quorum, as observed by the named voter and the voters that it can reach
    /// (M10).
    Quorum(Name),
    /// A check that is effectively not monitored, because its state is unknown (M11). The second
    /// name is a node, if the check has a separate state for each node.
    Unwatched(Name, Option<Name>),
    /// A service that has failed or is not running on any node.
    Service(Name),
    /// A job that has its own incidents. This is not used if a heartbeat check (`beat`) has the
    /// same name as the job, because that check then reports the job's failures (R130).
    Job(Name),
    /// A persistent problem that the cluster has diagnosed in itself, identified by a [`FindingId`]
    /// (M25).
    Finding(Name),
    /// The nodes' own network connection, in a cluster that has no uplink check (M35).
    Uplink,
}

impl Subject {
    /// Returns the subjects of one check: one for each node if the check has per-node states, and
    /// otherwise a single subject.
    pub fn all_of<'a>(name: &'a Name, check: &'a CheckPolicy) -> impl Iterator<Item = Self> + 'a {
        let nodes: &[Name] = if check.mode == CheckMode::EachNode { &check.nodes } else { &[] };
        let per_node = nodes.iter().map(|node| Self::Check(name.clone(), Some(node.clone())));

        let cluster_wide = match check.mode {
            CheckMode::EachNode => None,
            CheckMode::Majority | CheckMode::Beat(_) => Some(Self::Check(name.clone(), None)),
        };
        per_node.chain(cluster_wide)
    }

    /// Returns the name of the check, if the subject belongs to a check.
    pub fn check(&self) -> Option<&Name> {
        match self {
            Self::Check(name, _) | Self::Unwatched(name, _) => Some(name),
            Self::Contact(_)
            | Self::Node(_)
            | Self::Service(_)
            | Self::Job(_)
            | Self::Finding(_)
            | Self::Failover
            | Self::Uplink
            | Self::Quorum(_) => None,
        }
    }

    /// Returns the node, if the subject belongs to a check that has a separate state for each node.
    pub fn node(&self) -> Option<&Name> {
        match self {
            Self::Check(_, node) | Self::Unwatched(_, node) => node.as_ref(),
            Self::Contact(_)
            | Self::Node(_)
            | Self::Service(_)
            | Self::Job(_)
            | Self::Finding(_)
            | Self::Failover
            | Self::Uplink
            | Self::Quorum(_) => None,
        }
    }

    /// Returns the nodes whose probe results decide the state of this subject. `check` must be the
    /// subject's check.
    pub fn nodes<'a>(&'a self, check: &'a CheckPolicy) -> &'a [Name] {
        self.node().map_or(&check.nodes, slice::from_ref)
    }

    /// Returns the contacts that cluster.yaml configures for alerts about this subject.
    ///
    /// Returns `None` if the subject is a failing contact, because the recipients of such an alert
    /// are chosen among the other contacts.
    pub fn contacts<'a>(&self, config: &'a MonitorConfig) -> Option<&'a [Name]> {
        match self {
            Self::Check(name, _) | Self::Unwatched(name, _) => {
                Some(config.checks.get(name).map_or(&[], |check| &check.notify))
            }
            Self::Node(_)
            | Self::Service(_)
            | Self::Job(_)
            | Self::Finding(_)
            | Self::Failover
            | Self::Quorum(_) => Some(&config.watch.notify),
            // This alert goes to the contacts whose alerts about checks it replaces.
            Self::Uplink => Some(&[]),
            Self::Contact(_) => None,
        }
    }

    /// Returns the name under which this subject is silenced, by a silence or by a maintenance
    /// window. Returns `None` if the subject cannot be silenced.
    pub fn silence_name(&self) -> Option<&str> {
        match self {
            Self::Check(name, _)
            | Self::Unwatched(name, _)
            | Self::Node(name)
            | Self::Service(name) => Some(name),
            Self::Failover | Self::Quorum(_) | Self::Job(_) | Self::Uplink => Some(WHOLE_CLUSTER),
            Self::Finding(id) => Some(FindingId(id).service_or_node().unwrap_or(WHOLE_CLUSTER)),
            Self::Contact(_) => None,
        }
    }

    /// Returns whether `quorate ack` with the argument `name` refers to this subject.
    pub fn is_named(&self, name: &Name) -> bool {
        self.silence_name() == Some(name) || self.is_contact(name)
    }

    /// Returns whether this subject is the contact with the given name.
    pub(crate) fn is_contact(&self, name: &Name) -> bool {
        matches!(self, Self::Contact(own) if own == name)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Check(name, None) => f.write_str(name),
            Self::Check(name, Some(node)) => write!(f, "{name} on {node}"),
            Self::Contact(name) => write!(f, "contact {name}"),
            Self::Node(name) => write!(f, "node {name}"),
            Self::Service(name) => write!(f, "service {name}"),
            Self::Job(name) => write!(f, "job {name}"),
            Self::Finding(id) => write!(f, "finding {id}"),
            Self::Failover => f.write_str("master"),
            Self::Uplink => f.write_str("uplink"),
            Self::Quorum(node) => write!(f, "quorum at {node}"),
            Self::Unwatched(name, None) => write!(f, "monitoring of {name}"),
            Self::Unwatched(name, Some(node)) => write!(f, "monitoring of {name} on {node}"),
        }
    }
}

/// Encodes a subject as a string, because subjects are used as keys of JSON objects.
///
/// | subject | encoding |
/// |---|---|
/// | a check | `"web"` |
/// | a check on one node | `"web\talpha"` |
/// | a contact | `"\tpager"` |
/// | an unwatched check on one node | `"monitoring of web \talpha"` |
/// | any other subject | its displayed form and a space, such as `"node alpha "` |
///
/// The encoding is unambiguous, because a name is never empty, never contains a tab, and never ends
/// in a space.
impl From<Subject> for String {
    fn from(subject: Subject) -> Self {
        match subject {
            Subject::Check(name, None) => name.to_string(),
            Subject::Check(name, Some(node)) => format!("{name}\t{node}"),
            Subject::Contact(name) => format!("\t{name}"),
            Subject::Unwatched(name, Some(node)) => format!("monitoring of {name} \t{node}"),
            Subject::Node(_)
            | Subject::Service(_)
            | Subject::Job(_)
            | Subject::Finding(_)
            | Subject::Failover
            | Subject::Uplink
            | Subject::Quorum(_)
            | Subject::Unwatched(..) => {
                format!("{subject} ")
            }
        }
    }
}

impl From<String> for Subject {
    fn from(text: String) -> Self {
        // A tab separates the node from the rest. A leading tab marks a contact.
        let (head, node) = match text.split_once('\t') {
            None => (text.as_str(), None),
            Some(("", name)) => return Self::Contact(name.into()),
            Some((head, node)) => (head, Some(Name::from(node))),
        };

        if let Some(name) = name_after("monitoring of ", head) {
            return Self::Unwatched(name, node);
        }
        if node.is_some() {
            return Self::Check(head.into(), node);
        }

        if let Some(name) = name_after("service ", head) {
            Self::Service(name)
        } else if let Some(name) = name_after("job ", head) {
            Self::Job(name)
        } else if let Some(id) = name_after("finding ", head) {
            Self::Finding(id)
        } else if let Some(name) = name_after("node ", head) {
            Self::Node(name)
        } else if let Some(name) = name_after("quorum at ", head) {
            Self::Quorum(name)
        } else if head == "master " {
            Self::Failover
        } else if head == "uplink " {
            Self::Uplink
        } else {
            Self::Check(head.into(), None)
        }
    }
}

/// Returns the name from `stored` if it has the form `"{prefix}{name} "`, with a trailing space.
fn name_after(prefix: &str, stored: &str) -> Option<Name> {
    stored.strip_circumfix(prefix, ' ').map(Name::from)
}
