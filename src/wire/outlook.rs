//! JSON of what a node reports about the next changes of mastership.
//! Every field is optional: earlier releases do not send it, and ignore it.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::protocol::outlook::{
    MasterPosition, MovedByHand, Outlook, PendingFailback, SampleReport, SampleState,
};
use crate::protocol::types::{Moment, NodeId, Term};
use crate::wire::serde_defs::{nanoseconds, serialize_as};

serialize_as!(
    Outlook as OutlookDef,
    MovedByHand as MovedByHandDef,
    PendingFailback as PendingFailbackDef,
    SampleReport as SampleReportDef,
    SampleState as SampleStateDef,
    MasterPosition as MasterPositionDef,
);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Outlook")]
struct OutlookDef {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    moved: Option<MovedByHand>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failback: Option<PendingFailback>,
    #[serde(
        default,
        rename = "hold_off_ns",
        with = "maybe_nanoseconds",
        skip_serializing_if = "Option::is_none"
    )]
    hold_off: Option<Duration>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    online: Option<NodeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sample: Option<SampleReport>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    survey: Option<Moment>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_master: Option<MasterPosition>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "SampleReport")]
struct SampleReportDef {
    state: SampleState,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    survey: Option<Moment>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reference: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "SampleState", rename_all = "kebab-case")]
enum SampleStateDef {
    Awaited,
    Taken,
    Missed,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "MasterPosition")]
struct MasterPositionDef {
    master: NodeId,
    term: Term,
    value: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "MovedByHand")]
struct MovedByHandDef {
    term: Term,
    #[serde(rename = "age_ns", with = "nanoseconds")]
    age: Duration,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "PendingFailback")]
struct PendingFailbackDef {
    to: NodeId,
    #[serde(rename = "left_ns", with = "nanoseconds")]
    left: Duration,
    #[serde(rename = "delay_ns", with = "nanoseconds")]
    delay: Duration,
    #[serde(default)]
    doublings: u32,
}

/// An outlook that all messages of one moment share.
pub(super) mod shared_outlook {
    use std::sync::Arc;

    use super::{Deserialize, Deserializer, Outlook, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(
        outlook: &Option<Arc<Outlook>>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        outlook.as_deref().serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Arc<Outlook>>, D::Error> {
        Ok(Option::<Outlook>::deserialize(from)?.map(Arc::new))
    }
}

/// An optional duration in whole nanoseconds.
mod maybe_nanoseconds {
    use super::{Deserialize, Deserializer, Duration, Serializer, nanoseconds};

    pub(super) fn serialize<S: Serializer>(
        span: &Option<Duration>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        match span {
            Some(span) => nanoseconds::serialize(span, to),
            None => to.serialize_none(),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Duration>, D::Error> {
        Ok(Option::<u64>::deserialize(from)?.map(Duration::from_nanos))
    }
}
