//! Detects whether this machine's wall clock differs from the clocks of the other voters.
//!
//! Elections do not depend on the wall clock, but cron starts jobs by it. Each voter asks the other
//! voters for their time, and reports a problem only if its own clock is the outlier.

use std::time::Duration;

use quorate_protocol::jobs::{JOB_RECORD, JobRecord};
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};
use quorate_settings::names;
use quorate_system::clock;
use quorate_system::thread::lock;
use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::Finding;
use quorate_wire::peer_link::{PeerAnswer, PeerJobRequest};

use super::Control;

/// The maximum difference at which two clocks still count as agreeing.
const TOLERANCE: Duration = Duration::from_mins(1);
/// How long a difference must last before it is reported. A machine that has just booted may still
/// be waiting for NTP.
const REPORTED_AFTER: Duration = Duration::from_mins(10);
/// The interval between comparisons while the clocks agree. It is long because each comparison
/// opens a connection to every voter.
const COMPARE_EVERY: Duration = Duration::from_mins(5);
/// The interval between clock comparisons while the clocks differ or no voter replies. It is also
/// the delay before the first comparison.
const COMPARE_SOONER: Duration = Duration::from_secs(20);
/// The timeout for a voter's reply. The time in a slower reply would be too old to compare.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The start of 2020. A clock that shows an earlier time is assumed never to have been set.
const UNSET_BEFORE: WallTime = WallTime(1_577_836_800_000);

/// The state of the periodic comparison between this machine's clock and those of the other voters.
#[derive(Clone, Debug, Default)]
pub struct ClockComparison {
    /// The boot time and the wall-clock time of the last comparison.
    last: Option<(LocalTime, WallTime)>,
    /// When the next comparison is due.
    next: LocalTime,
    /// The difference that the last comparison found, if any.
    difference: Option<Difference>,
}

/// An ongoing period in which this machine's clock disagrees with most of the other voters' clocks.
#[derive(Clone, Debug)]
struct Difference {
    since: LocalTime,
    /// The difference as text that completes "the clock of NODE is ...", such as `3 hours behind
    /// that of bravo and charlie`.
    description: String,
}

impl ClockComparison {
    /// Returns whether to compare the clocks now. A comparison is due when its interval has passed,
    /// or when the wall clock has been set since the last comparison. `own` is this machine's
    /// wall-clock time.
    pub fn begin_if_due(&mut self, now: LocalTime, own: WallTime) -> bool {
        let Some((compared_at, wall_time_then)) = self.last else {
            // This is the first call. Only note the clocks, and schedule the first comparison.
            self.last = Some((now, own));
            self.next = now.after(COMPARE_SOONER);
            return false;
        };
        if now >= self.next {
            return true;
        }

        // A comparison is also due if the wall clock has jumped. `expected` is what it should show:
        // its time at the last comparison, plus the time that has elapsed since.
        let expected = wall_time_then.after(now.since(compared_at));
        !agree(expected, own)
    }

    /// Compares this machine's time, `own`, with the times that the other voters have reported. If
    /// `others` is empty, the previous result is kept.
    pub fn compare(&mut self, now: LocalTime, own: WallTime, others: &[(Name, WallTime)]) {
        // A clock that shows a time before `UNSET_BEFORE` has never been set. Ignore voters with
        // such a clock, unless this machine's clock is unset too.
        let is_credible = |time: WallTime| time >= UNSET_BEFORE || own < UNSET_BEFORE;
        let credible = others.iter().filter(|(_, time)| is_credible(*time));
        let (agreeing, differing): (Vec<_>, Vec<_>) =
            credible.partition(|(_, time)| agree(*time, own));

        // Record a difference if more of the other voters disagree with the local clock than agree
        // with it. With only one other voter, its disagreement is enough.
        if differing.len() > agreeing.len() {
            let since = self.difference.as_ref().map_or(now, |previous| previous.since);
            self.difference = Some(Difference { since, description: describe(own, &differing) });
        } else if !others.is_empty() {
            self.difference = None;
        }

        let is_settled = self.difference.is_none() && !others.is_empty();
        self.next = now.after(if is_settled { COMPARE_EVERY } else { COMPARE_SOONER });
        self.last = Some((now, own));
    }

    /// Returns a description of how this machine's clock differs from the others, once the
    /// difference has lasted for `REPORTED_AFTER`.
    pub fn lasting_difference(&self) -> Option<&str> {
        let (compared_at, _) = self.last?;
        let difference = self.difference.as_ref()?;
        (compared_at.since(difference.since) >= REPORTED_AFTER).then_some(&difference.description)
    }
}

impl Control {
    /// Asks the reachable voters for their wall-clock time and compares it with the local time, if
    /// a comparison is due.
    pub(super) fn compare_clocks_if_due(&self, status: &StatusReport) {
        let (now, own) = read_clocks();
        if !status.votes() || !lock(&self.clocks).begin_if_due(now, own) {
            return;
        }

        let voters = status.peers.iter().filter(|peer| peer.votes() && peer.heard);
        let voters: Vec<Name> = voters.map(|peer| peer.id.as_str().into()).collect();
        let mut others = Vec::new();
        for (node, answer) in self.peers.ask_each(&voters, PeerJobRequest::Time, ANSWER_WITHIN) {
            match answer {
                Ok(PeerAnswer::Time(time)) => others.push((node, time)),
                Ok(other) => log::debug!("no time of {node}: {}", other.into_failure()),
                Err(why) => log::debug!("no time of {node}: {why}"),
            }
        }

        lock(&self.clocks).compare(now, own, &others);
    }

    /// Returns a finding if this machine's clock has been wrong for a while. The finding counts as
    /// a risk only if the cluster has cron jobs, because those start by the wall clock.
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

/// Returns the current boot time and wall-clock time, both in milliseconds.
fn read_clocks() -> (LocalTime, WallTime) {
    (LocalTime(clock::now().boot_ns / 1_000_000), WallTime(clock::wall_ms()))
}

/// Returns whether two clocks differ by at most `TOLERANCE`.
fn agree(one: WallTime, other: WallTime) -> bool {
    one.0.abs_diff(other.0) <= quorate_protocol::time::as_ms(TOLERANCE)
}

/// Describes how far this machine's time `own` is from the first clock in `differing`, which must
/// not be empty. The distance is rounded to whole minutes, hours, days or years, so that the text
/// does not change with each comparison.
fn describe(own: WallTime, differing: &[&(Name, WallTime)]) -> String {
    // Each unit has its name and its length in seconds.
    const UNITS: [(&str, u64); 3] = [("year", 31_557_600), ("day", 86_400), ("hour", 3600)];

    let (_, reference) = *differing[0];
    let seconds = own.0.abs_diff(reference.0) / 1000;

    // Use the largest unit that fits, and round to the nearest whole number.
    let fitting = UNITS.into_iter().find(|(_, length)| seconds >= *length);
    let (unit, length) = fitting.unwrap_or(("minute", 60));
    let count = usize::try_from((seconds + length / 2) / length).unwrap_or(usize::MAX);

    // The distance was measured to the clock `reference`. The other differing clocks may be off by
    // other amounts, so name only the nodes whose clocks agree with `reference`.
    let direction = if own > reference { "ahead of" } else { "behind" };
    let alike = differing.iter().filter(|(_, time)| agree(*time, reference));
    let nodes: Vec<&str> = alike.map(|(node, _)| &**node).collect();
    format!("{} {direction} that of {}", names::count(count, unit), names::listed(&nodes))
}
