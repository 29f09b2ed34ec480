//! Decides whether a copy may be promoted, and which position it reports (rules 2 and 4).

use std::cmp::Ordering;
use std::fmt;
use std::time::Duration;

use super::client::RedisError;
use super::dataset::Dataset;

/// The host of another server, and what that server has answered.
pub(crate) type Answer<'a> = (&'a str, Result<Dataset, RedisError>);

pub(crate) struct Verdict {
    /// Why a promotion could overwrite newer data.
    pub(crate) obstacle: Option<Obstacle>,
    /// Whether the node must report no position for now.
    pub(crate) withholds_position: bool,
    /// Whether another server has the same data, so that a handover would lose nothing.
    pub(crate) has_twin: bool,
}

/// Each obstacle names the host of another server. Of several, the first in this order is reported.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Obstacle {
    BehindPrimary(String),
    Behind(String),
    /// This server was the last primary, but has forgotten its offset.
    ProbablyAhead(String),
    Incomparable(String),
    Unreadable(String, String),
    EmptyBesideSilent(String),
    AwaitsSilent(String),
}

impl Verdict {
    /// Returns whether the data of a server that has answered is an obstacle, which no further answer
    /// could remove.
    pub(super) fn is_final(&self) -> bool {
        use Obstacle::{Behind, BehindPrimary, Incomparable, ProbablyAhead};
        matches!(
            self.obstacle,
            Some(BehindPrimary(_) | Behind(_) | ProbablyAhead(_) | Incomparable(_))
        )
    }
}

/// Judges `own`, the copy of `node`, whose machine has been up for `since_boot`. `last_write` is the
/// position of its latest write before a restart, if that is known.
pub(crate) fn decide(
    own: &Dataset,
    node: &str,
    since_boot: Duration,
    last_write: Option<u64>,
    others: &[Answer<'_>],
) -> Verdict {
    let obstacle_in = |(host, answer): &Answer<'_>| {
        let host = (*host).to_owned();
        match answer {
            _ if !own.info.awaits_first_link => None,
            Ok(other) => match own.compare(other) {
                Some(Ordering::Greater | Ordering::Equal) => None,
                _ if other.info.is_primary => Some(Obstacle::BehindPrimary(host)),
                Some(Ordering::Less) => Some(Obstacle::Behind(host)),
                None if !own.has_whole_epoch(node) => Some(Obstacle::Incomparable(host)),
                // A replica that has stayed up may have writes that a power failure has kept from
                // the primary's disk.
                None if !other.info.has_forgotten_offset && own.progress() <= other.progress() => {
                    Some(Obstacle::ProbablyAhead(host))
                }
                None => None,
            },
            Err(RedisError::NotListening(_)) if own.progress() == 0 => {
                Some(Obstacle::EmptyBesideSilent(host))
            }
            Err(RedisError::NotListening(_)) => own
                .awaits_silent_servers(node, since_boot, last_write)
                .then_some(Obstacle::AwaitsSilent(host)),
            Err(error) => Some(Obstacle::Unreadable(host, error.to_string())),
        }
    };
    let obstacle = others.iter().filter_map(obstacle_in).min();

    let copies = || others.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    let have_all_answered = copies().count() == others.len();
    let is_newest = |copy: &Dataset| {
        have_all_answered
            && copies().chain([own]).all(|it| copy.compare(it).is_some_and(Ordering::is_ge))
    };
    // Another server that has had a link to a primary is promoted without this comparison. If it is
    // not the newest, only the floor can keep its node from being elected.
    let needs_floor = copies().any(|it| !it.info.awaits_first_link && !is_newest(it));

    let withholds_position = match obstacle {
        // The last primary ranks first if it has forgotten its offset. If it were merely cut off,
        // the voters would remember that position, and take a current replica for outdated.
        None => {
            let is_alone = !have_all_answered && copies().next().is_none();
            is_alone && own.ranks_first(node)
        }
        // Without a position this node could not be elected, and other services would wait too.
        Some(Obstacle::AwaitsSilent(_)) => needs_floor,
        Some(_) => needs_floor || !copies().any(is_newest),
    };
    let has_twin = copies().any(|it| own.compare(it) == Some(Ordering::Equal));
    Verdict { obstacle, withholds_position, has_twin }
}

/// An alert has room for about 140 characters of the message.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BehindPrimary(host) => {
                write!(f, "this server has not caught up with {host}, which is the primary")
            }
            Self::Unreadable(host, error) => write!(f, "{host} may have newer data: {error}"),
            Self::Behind(host) => write!(
                f,
                "this server has not caught up with {host}: if no server takes over, run `quorate \
                 transfer NODE --force` for the newest"
            ),
            Self::ProbablyAhead(host) => write!(
                f,
                "this restarted primary cannot prove that it is ahead of {host}: if no server \
                 takes over, stop the other servers for a minute"
            ),
            Self::Incomparable(host) => write!(
                f,
                "cannot compare the data with {host}: if no server takes over, run `quorate \
                 transfer NODE --force`, and stop the other servers for two minutes; read redis.md \
                 first"
            ),
            Self::EmptyBesideSilent(host) => write!(
                f,
                "this server is empty, and {host} does not answer: start that server, or see \
                 redis.md"
            ),
            Self::AwaitsSilent(host) => write!(
                f,
                "{host} does not answer, and may have saved more: this server waits \
                 for two minutes from its start"
            ),
        }
    }
}
