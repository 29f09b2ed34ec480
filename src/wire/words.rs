//! Enums that are serialized as strings in JSON. A later release may send a string that this
//! release does not know. Such a string is preserved and passed on unchanged.

use std::fmt;
use std::ops::Deref;

use quorate_protocol::jobs::JobOutcome;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::status::{CurrentRole, Suspension};
use quorate_settings::names;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::codes::Code;

/// An enum that has a fixed string, its "word", for each variant.
pub trait Vocabulary: Copy + PartialEq {
    fn word(self) -> &'static str;

    /// Returns the variant for `word`, or `None` if this release does not know the word.
    fn from_word(word: &str) -> Option<Self>;
}

/// A report field that holds either a variant of the enum `T`, or a string that this release does
/// not know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Word<T> {
    Known(T),
    Unknown(String),
}

impl<T: Vocabulary> Word<T> {
    pub fn known(&self) -> Option<T> {
        if let Self::Known(value) = self { Some(*value) } else { None }
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Known(value) => value.word(),
            Self::Unknown(word) => word,
        }
    }
}

/// The default is the empty string. It is used for a field that is absent.
impl<T> Default for Word<T> {
    fn default() -> Self {
        Self::Unknown(String::new())
    }
}

impl<T: Vocabulary> PartialEq<T> for Word<T> {
    fn eq(&self, other: &T) -> bool {
        self.known() == Some(*other)
    }
}

impl<T: Vocabulary> From<T> for Word<T> {
    fn from(value: T) -> Self {
        Self::Known(value)
    }
}

impl<T: Vocabulary> From<&str> for Word<T> {
    fn from(word: &str) -> Self {
        T::from_word(word).map_or_else(|| Self::Unknown(word.to_owned()), Self::Known)
    }
}

impl<T: Vocabulary> Deref for Word<T> {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl<T: Vocabulary> fmt::Display for Word<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self)
    }
}

impl<T: Vocabulary> Serialize for Word<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl<'de, T: Vocabulary> Deserialize<'de> for Word<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|word| word.as_str().into())
    }
}

/// The schema allows any string, so that adding a variant does not break clients that validate
/// reports.
#[cfg(feature = "schema")]
impl<T> schemars::JsonSchema for Word<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        String::schema_name()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        String::json_schema(generator)
    }
}

/// Implements `Vocabulary` from a list of `Variant = "word"` pairs. The form with `enum` also
/// declares the enum.
#[macro_export]
macro_rules! vocabulary {
    ($(#[$doc:meta])* enum $name:ident { $($variant:ident = $word:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $name {
            $($variant),+
        }
        $crate::vocabulary!($name { $($variant = $word),+ });
    };
    ($name:ident { $($variant:ident = $word:literal),+ $(,)? }) => {
        impl $crate::words::Vocabulary for $name {
            fn word(self) -> &'static str {
                match self {
                    $(Self::$variant => $word),+
                }
            }

            fn from_word(word: &str) -> Option<Self> {
                [$(Self::$variant),+].into_iter().find(|it| it.word() == word)
            }
        }
    };
}

vocabulary!(CurrentRole {
    Master = "master",
    Winner = "winner",
    Stopping = "stopping",
    Candidate = "candidate",
    Follower = "follower",
});

vocabulary!(Suspension { Stopping = "stopping", Complete = "stopped" });

vocabulary! {
    /// The severity of a cluster's state.
    enum SummaryLevel { Good = "good", Notice = "notice", Warning = "warning", Alarm = "alarm" }
}

vocabulary! {
    /// The severity of an event.
    enum EventLevel { Info = "info", Warning = "warning", Alarm = "alarm" }
}

vocabulary! {
    /// How a transfer or a step-down has ended.
    enum HandoverOutcome {
        HandedOver = "handed-over",
        SteppedDown = "stepped-down",
        Refused = "refused",
        Unknown = "unknown",
        Unchanged = "unchanged",
    }
}

vocabulary! {
    /// The outcome of an edit of cluster.yaml, as it is reported to the client.
    enum EditVerdict {
        Committed = "committed",
        Rejected = "rejected",
        Unknown = "unknown",
        Unchanged = "unchanged",
    }
}

vocabulary! {
    /// The result of a node's health command. It is `Unknown` until enough consecutive runs agree.
    enum Health { Unknown = "unknown", Healthy = "healthy", Unhealthy = "unhealthy" }
}

vocabulary! {
    /// Says who opened the connections between this node and a peer. There are two connections, one
    /// for each direction. With `Both`, each side opened one. With `ThisNode` or `Peer`, that side
    /// opened both.
    enum Dialing { Both = "both", ThisNode = "this-node", Peer = "peer" }
}

vocabulary! {
    /// The current phase of the rotation of a node's key.
    enum RotationState {
        Settled = "settled",
        MakingKnown = "making-known",
        TakingOutOld = "taking-out-old",
    }
}

impl Vocabulary for MemberRole {
    fn word(self) -> &'static str {
        names::of_role(self)
    }

    fn from_word(word: &str) -> Option<Self> {
        names::ROLES.into_iter().find(|role| role.word() == word)
    }
}

impl Vocabulary for JobOutcome {
    fn word(self) -> &'static str {
        // Rust prefers the inherent method `word` to this trait method, so this call is not
        // recursive.
        Self::word(self)
    }

    fn from_word(word: &str) -> Option<Self> {
        use JobOutcome::{Failed, Interrupted, Missed, Running, Skipped, Succeeded};
        let all = [Running, Succeeded, Interrupted, Skipped, Missed, Failed];
        all.into_iter().find(|outcome| outcome.word() == word)
    }
}

impl Vocabulary for Code {
    fn word(self) -> &'static str {
        self.name()
    }

    fn from_word(word: &str) -> Option<Self> {
        Self::find(word)
    }
}
