//! Whether this machine's time of day differs from that of the other voters.
//!
//! The time of day decides nothing about mastership, but cron starts the jobs by it. Each voter
//! asks the others for their time, and reports only itself.

use std::time::Duration;

use quorate_config::settings::names;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::findings::Finding;
use quorate_config::wire::peer_link::{PeerAnswer, PeerJobRequest};
use quorate_protocol::jobs::{JOB_RECORD, JobRecord};
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};
use quorate_system::clock;
use quorate_system::thread::lock;

use super::Control;

/// Clocks that differ by at most this much agree.
const TOLERANCE: Duration = Duration::from_secs(60);
/// A shorter difference is no finding: a machine that has just booted may be waiting for NTP.
const REPORTED_AFTER: Duration = Duration::from_secs(600);
/// Each comparison opens a connection to every voter, so it is rare while the clocks agree.
const COMPARE_EVERY: Duration = Duration::from_secs(300);
/// The pause before the first comparison, and between comparisons while the clocks differ.
const COMPARE_SOONER: Duration = Duration::from_secs(20);
/// A later answer is ignored, because its time would be too old.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// 2020-01-01. A clock that shows an earlier time has not been set.
const UNSET_BEFORE: WallTime = WallTime(1_577_836_800_000);

/// The comparisons of this machine's clock with those of the other voters.
#[derive(Clone, Debug, Default)]
pub struct ClockComparison {
    /// When the last one was made, and the time of day then.
    last: Option<(LocalTime, WallTime)>,
    next: LocalTime,
    difference: Option<Difference>,
}

/// This machine's clock agrees with no majority of the clocks that are known.
#[derive(Clone, Debug)]
struct Difference {
    since: LocalTime,
    /// Such as `3 hours behind that of bravo and charlie`.
    words: String,
}

impl ClockComparison {
    /// Whether the next comparison is due, or the clock has been set since the last one.
    pub fn is_due(&mut self, now: LocalTime, own: WallTime) -> bool {
        let Some((compared, then)) = self.last else {
            self.last = Some((now, own));
            self.next = now.after(COMPARE_SOONER);
            return false;
        };
        now >= self.next || !agree(then.after(now.since(compared)), own)
    }

    /// Takes the times of the `others` that have answered. Without any, the last result stands.
    pub fn compare(&mut self, now: LocalTime, own: WallTime, others: &[(Name, WallTime)]) {
        let is_credible = |time: WallTime| time >= UNSET_BEFORE || own < UNSET_BEFORE;
        let credible = others.iter().filter(|(_, time)| is_credible(*time));
        let (agreeing, differing): (Vec<_>, Vec<_>) =
            credible.partition(|(_, time)| agree(*time, own));

        // This machine's own clock is one of those that agree with it.
        if differing.len() > agreeing.len() {
            let since = self.difference.as_ref().map_or(now, |known| known.since);
            self.difference = Some(Difference { since, words: describe(own, &differing) });
        } else if !others.is_empty() {
            self.difference = None;
        }

        let is_settled = self.difference.is_none() && !others.is_empty();
        self.next = now.after(if is_settled { COMPARE_EVERY } else { COMPARE_SOONER });
        self.last = Some((now, own));
    }

    /// How this machine's clock differs, once that has lasted for long enough.
    pub fn lasting_difference(&self) -> Option<&str> {
        let (compared, _) = self.last?;
        let difference = self.difference.as_ref()?;
        (compared.since(difference.since) >= REPORTED_AFTER).then_some(&difference.words)
    }
}

impl Control {
    /// Asks the voters that this node hears for their time of day, if that is due.
    pub(super) fn compare_clocks_if_due(&self, status: &StatusReport) {
        let (now, own) = read_clocks();
        if !status.votes() || !lock(&self.clocks).is_due(now, own) {
            return;
        }

        let voters = status.peers.iter().filter(|peer| peer.votes() && peer.heard);
        let voters: Vec<Name> = voters.map(|peer| peer.id.as_str().into()).collect();
        let mut others = Vec::new();
        for (node, answer) in self.peers.ask_each(&voters, PeerJobRequest::Time, ANSWER_WITHIN) {
            match answer {
                Ok(PeerAnswer::Time(time)) => others.push((node, time)),
                // Releases up to 0.12 refuse the request.
                Ok(other) => log::debug!("no time of {node}: {}", other.into_failure()),
                Err(why) => log::debug!("no time of {node}: {why}"),
            }
        }
        lock(&self.clocks).compare(now, own, &others);
    }

    /// A wrong clock puts nothing at risk unless cron starts jobs by it.
    pub(super) fn clock_finding(&self) -> Option<Finding> {
        let node = self.driver.name();
        let difference = lock(&self.clocks).lasting_difference()?.to_owned();
        let message = format!("the clock of {node} is {difference}");
        let advice = format!("check the time daemon of {node}, such as chrony or ntpd");

        let jobs = self.driver.record::<JobRecord>(JOB_RECORD);
        Some(if jobs.is_some_and(|record| !record.jobs.is_empty()) {
            Finding::risk(Code::TimeDiffers, message, advice)
                .with_detail(", so jobs may run at the wrong time")
        } else {
            Finding::expected(Code::TimeDiffers, message, advice)
        })
    }
}

fn read_clocks() -> (LocalTime, WallTime) {
    (LocalTime(clock::now().boot_ns / 1_000_000), WallTime(clock::wall_ms()))
}

fn agree(one: WallTime, other: WallTime) -> bool {
    one.0.abs_diff(other.0) <= quorate_protocol::time::as_ms(TOLERANCE)
}

/// The distance of `own` from the first of the `differing` clocks, which is not an empty list. It
/// is given in one unit, so that the words do not change with each comparison.
fn describe(own: WallTime, differing: &[&(Name, WallTime)]) -> String {
    const UNITS: [(&str, u64); 3] = [("year", 31_557_600), ("day", 86_400), ("hour", 3600)];
    let (_, reference) = *differing[0];
    let seconds = own.0.abs_diff(reference.0) / 1000;
    let fitting = UNITS.into_iter().find(|(_, length)| seconds >= *length);
    let (unit, length) = fitting.unwrap_or(("minute", 60));
    let count = usize::try_from((seconds + length / 2) / length).unwrap_or(usize::MAX);

    let direction = if own > reference { "ahead of" } else { "behind" };
    let alike = differing.iter().filter(|(_, time)| agree(*time, reference));
    let nodes: Vec<&str> = alike.map(|(node, _)| &**node).collect();
    format!("{} {direction} that of {}", names::count(count, unit), names::listed(&nodes))
}
