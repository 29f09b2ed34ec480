//! The subjects of states and incidents, and the text under which each is stored.

use std::{fmt, slice};

use quorate_protocol::text::Name;
use serde::{Deserialize, Serialize};

use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::record::finding_id::FindingId;

/// Stands for the cluster itself where silences name checks and nodes. No name is empty, so only a
/// silence of everything covers it.
pub const WHOLE_CLUSTER: &str = "";

/// What can be down.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(into = "String", from = "String")]
pub enum Subject {
    /// A check, and the node if each has a state of its own.
    Check(Name, Option<Name>),
    /// A contact to which nothing can be delivered (N3).
    Contact(Name),
    /// A voter that does not respond (M8).
    Node(Name),
    /// The change of master after one was lost (M8).
    Failover,
    /// The quorum, as missed by this voter and those that it reaches (M10).
    Quorum(Name),
    /// The monitoring of a check that has no verdict, and the node if each has its own (M11).
    Unwatched(Name, Option<Name>),
    /// A service that runs nowhere, or has failed.
    Service(Name),
    /// A job that has no `beat` check of its name (R130).
    Job(Name),
    /// A lasting finding about the cluster, by its [`FindingId`] (M25).
    Finding(Name),
}

impl Subject {
    /// The subjects of one check.
    pub fn all_of<'a>(name: &'a Name, check: &'a CheckPolicy) -> impl Iterator<Item = Self> + 'a {
        let (shared, nodes): (_, &[Name]) = match check.mode {
            CheckMode::EachNode => (None, &check.nodes),
            CheckMode::Majority | CheckMode::Beat(_) => {
                (Some(Self::Check(name.clone(), None)), &[])
            }
        };
        nodes.iter().map(|node| Self::Check(name.clone(), Some(node.clone()))).chain(shared)
    }

    pub fn check(&self) -> Option<&Name> {
        match self {
            Self::Check(name, _) | Self::Unwatched(name, _) => Some(name),
            Self::Contact(_)
            | Self::Node(_)
            | Self::Service(_)
            | Self::Job(_)
            | Self::Finding(_)
            | Self::Failover
            | Self::Quorum(_) => None,
        }
    }

    /// The node of its check, if each has a state of its own.
    pub fn node(&self) -> Option<&Name> {
        match self {
            Self::Check(_, node) | Self::Unwatched(_, node) => node.as_ref(),
            Self::Contact(_)
            | Self::Node(_)
            | Self::Service(_)
            | Self::Job(_)
            | Self::Finding(_)
            | Self::Failover
            | Self::Quorum(_) => None,
        }
    }

    /// The nodes that vote on it, if `check` is its check.
    pub fn nodes<'a>(&'a self, check: &'a CheckPolicy) -> &'a [Name] {
        self.node().map_or(&check.nodes, slice::from_ref)
    }

    /// The contacts that cluster.yaml names for it; none for a contact, which concerns the others.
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
            Self::Contact(_) => None,
        }
    }

    /// The name under which silences and maintenance windows cover it, if they do.
    pub fn silence_name(&self) -> Option<&str> {
        match self {
            Self::Check(name, _)
            | Self::Unwatched(name, _)
            | Self::Node(name)
            | Self::Service(name) => Some(name),
            Self::Failover | Self::Quorum(_) | Self::Job(_) => Some(WHOLE_CLUSTER),
            Self::Finding(id) => Some(FindingId(id).service_or_node().unwrap_or(WHOLE_CLUSTER)),
            Self::Contact(_) => None,
        }
    }

    /// Whether `quorate ack NAME` means it.
    pub fn is_named(&self, name: &Name) -> bool {
        self.silence_name() == Some(name) || self.is_contact(name)
    }

    /// Whether it is the contact of that name.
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
            Self::Quorum(node) => write!(f, "quorum at {node}"),
            Self::Unwatched(name, None) => write!(f, "monitoring of {name}"),
            Self::Unwatched(name, Some(node)) => write!(f, "monitoring of {name} on {node}"),
        }
    }
}

/// Keys of JSON are text. No name is empty, contains a tab, or ends in a space. Releases before 0.7
/// read a subject that does end in one as a check that was removed, and withdraw its incident.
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
            | Subject::Quorum(_)
            | Subject::Unwatched(..) => {
                format!("{subject} ")
            }
        }
    }
}

impl From<String> for Subject {
    fn from(text: String) -> Self {
        let (first, node) = match text.split_once('\t') {
            None => (text.as_str(), None),
            Some(("", name)) => return Self::Contact(name.into()),
            Some((first, node)) => (first, Some(Name::from(node))),
        };
        if let Some(name) = name_after("monitoring of ", first) {
            return Self::Unwatched(name, node);
        }
        if node.is_some() {
            return Self::Check(first.into(), node);
        }
        if let Some(name) = name_after("service ", first) {
            Self::Service(name)
        } else if let Some(name) = name_after("job ", first) {
            Self::Job(name)
        } else if let Some(id) = name_after("finding ", first) {
            Self::Finding(id)
        } else if let Some(name) = name_after("node ", first) {
            Self::Node(name)
        } else if let Some(name) = name_after("quorum at ", first) {
            Self::Quorum(name)
        } else if first == "master " {
            Self::Failover
        } else {
            Self::Check(first.into(), None)
        }
    }
}

/// The name between `prefix` and the final space of a stored subject.
fn name_after(prefix: &str, stored: &str) -> Option<Name> {
    stored.strip_prefix(prefix)?.strip_suffix(' ').map(Name::from)
}
