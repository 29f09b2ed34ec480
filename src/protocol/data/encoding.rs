//! Hand-written serde implementations and helpers, for messages and for the state file.
//!
//! Ids are encoded in lower-case hexadecimal, and durations in whole nanoseconds. Unknown fields
//! are ignored, so that later releases can add fields. Unknown variants, missing fields and
//! repeated fields are errors.
//!
//! In every type that derives `Serialize`, the names and the order of the fields are part of the
//! wire format.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::data::durable::{AUTHOR_BYTES_MAX, Byline};
use crate::data::message::HandoverRefusal;
use crate::data::types::{ClusterId, Hash, NodeId, Pin, StorageId, as_ns};

/// The maximum number of node names in one list.
const NAMES_MAX: usize = 64;

impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for NodeId {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_str(NameVisitor)
    }
}

/// Deserializes a node name. The error message does not quote an invalid name, because that text
/// comes from a peer and is not trusted.
struct NameVisitor;

impl de::Visitor<'_> for NameVisitor {
    type Value = NodeId;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a node name")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<NodeId, E> {
        NodeId::new(text)
            .ok_or_else(|| E::custom("a node name has 1 to 64 characters of [A-Za-z0-9._-]"))
    }
}

/// Serializes ids of a fixed size as lower-case hexadecimal.
macro_rules! hexadecimal {
    ($($name:ident),+) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                struct HexVisitor;

                impl de::Visitor<'_> for HexVisitor {
                    type Value = $name;

                    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                        f.write_str("lower-case hexadecimal digits")
                    }

                    fn visit_str<E: de::Error>(self, text: &str) -> Result<$name, E> {
                        $name::from_hex(text).ok_or_else(|| {
                            E::custom("an id has too few, too many or invalid digits")
                        })
                    }
                }

                from.deserialize_str(HexVisitor)
            }
        }
    )+};
}

hexadecimal!(ClusterId, StorageId, Hash, Pin);

/// Returns `true`. Serde uses this as the default for flags that are omitted when true.
pub(crate) fn yes() -> bool {
    true
}

/// Returns `value`. Serde uses this to omit a flag whose default is true.
pub(crate) fn is_true(value: &bool) -> bool {
    *value
}

/// Returns whether `value` is false. Serde uses this to omit a flag whose default is false.
pub(crate) fn is_false(value: &bool) -> bool {
    !value
}

/// Serde helpers for an optional list of node names. The field must be skipped during serialization
/// if it is `None`, because `None` would be read back as an empty list.
pub(crate) mod optional_names {
    use crate::data::encoding::*;

    pub(crate) fn serialize<S: Serializer>(
        names: &Option<Arc<[NodeId]>>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        limited_names::serialize(names.as_deref().unwrap_or_default(), to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Arc<[NodeId]>>, D::Error> {
        limited_names::deserialize(from).map(Some)
    }
}

/// Serde helpers for a list of node names. Deserialization fails as soon as the list exceeds
/// `NAMES_MAX` names.
pub(crate) mod limited_names {
    use crate::data::encoding::*;

    pub(crate) fn serialize<S: Serializer>(names: &[NodeId], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(names)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Arc<[NodeId]>, D::Error> {
        from.deserialize_seq(Names).map(Arc::from)
    }

    struct Names;

    impl<'de> de::Visitor<'de> for Names {
        type Value = Vec<NodeId>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "at most {NAMES_MAX} names")
        }

        fn visit_seq<A: de::SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
            let mut names = Vec::new();
            while let Some(name) = list.next_element()? {
                if names.len() == NAMES_MAX {
                    return Err(de::Error::invalid_length(NAMES_MAX + 1, &self));
                }
                names.push(name);
            }
            Ok(names)
        }
    }
}

/// Serde helpers that encode a duration in whole nanoseconds, up to 584 years.
pub mod nanoseconds {
    use crate::data::encoding::*;

    pub fn serialize<S: Serializer>(span: &Duration, to: S) -> Result<S::Ok, S::Error> {
        as_ns(*span).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        u64::deserialize(from).map(Duration::from_nanos)
    }
}

/// Like `nanoseconds`, for an optional duration.
pub(crate) mod optional_nanoseconds {
    use crate::data::encoding::*;

    pub(crate) fn serialize<S: Serializer>(
        span: &Option<Duration>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        span.map(as_ns).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Duration>, D::Error> {
        Ok(Option::<u64>::deserialize(from)?.map(Duration::from_nanos))
    }
}

/// Serde helpers that encode the outcome of a handover request as `{"towards": NAME}` or
/// `{"refused": REASON}`.
pub(crate) mod outcome {
    use crate::data::encoding::*;

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case")]
    enum Outcome {
        Towards(NodeId),
        Refused(HandoverRefusal),
    }

    /// The successor if the handover has begun, or the reason for the refusal.
    type Begun = Result<NodeId, HandoverRefusal>;

    pub(crate) fn serialize<S: Serializer>(begun: &Begun, to: S) -> Result<S::Ok, S::Error> {
        let outcome = match begun.clone() {
            Ok(node) => Outcome::Towards(node),
            Err(refusal) => Outcome::Refused(refusal),
        };
        outcome.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Begun, D::Error> {
        Ok(match Outcome::deserialize(from)? {
            Outcome::Towards(node) => Ok(node),
            Outcome::Refused(refusal) => Err(refusal),
        })
    }
}

/// The serialized form of a `Byline`. `T` is `&str` for writing, and `String` for reading.
#[derive(Serialize, Deserialize)]
struct BylineDef<T> {
    author: T,
    at_ms: u64,
}

impl Serialize for Byline {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        BylineDef { author: self.author(), at_ms: self.at_ms }.serialize(to)
    }
}

impl<'de> Deserialize<'de> for Byline {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let BylineDef::<String> { author, at_ms } = BylineDef::deserialize(from)?;
        Self::new(&author, at_ms).ok_or_else(|| {
            de::Error::custom(format!("an author is 1 to {AUTHOR_BYTES_MAX} printable bytes"))
        })
    }
}
