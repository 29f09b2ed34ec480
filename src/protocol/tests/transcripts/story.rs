//! Condenses the events of a simulated run into the log lines of a transcript.
//!
//! A message that is sent to several nodes takes one line. So does a series of heartbeats that get
//! the same replies. A refusal or a lost reply starts a new line, so it is never hidden.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::types::Term;

use super::script::name;

/// Identifies a heartbeat by its sender, its term and its sequence number.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct BeatId {
    pub(super) master: usize,
    pub(super) term: Term,
    pub(super) sequence: u64,
}

/// How long an unanswered heartbeat counts as in flight. After that, the log shows that the voter
/// does not answer.
const IN_FLIGHT_MAX: Duration = Duration::from_millis(3);

/// Whether a message reaches its recipient.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Fate {
    /// The message is delivered.
    Arrives,
    /// The message is lost because the link is cut.
    Cut,
    /// The message is lost because the recipient is not running.
    Down,
}

/// The reaction of one voter to a heartbeat. The log lists the reactions in this order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Reply {
    /// The voter promises to vote for no other node.
    Promises,
    /// The voter accepts the heartbeat, but its reply is lost.
    PromisesUnheard,
    /// The voter rejects the heartbeat for this reason.
    Refuses(String),
    /// The heartbeat was delivered, but the reply is overdue.
    Silent,
    /// The heartbeat will be delivered, and there is no reply yet.
    Pending,
    /// The link to the voter is cut.
    Unreached,
    /// The voter is not running.
    Down,
}

/// A heartbeat, and the reaction of each voter to it.
struct Beat {
    id: BeatId,
    at: Duration,
    replies: BTreeMap<usize, Reply>,
}

/// One entry of the log.
enum Entry {
    /// An action of the node `who`, or an event of the whole cluster if `who` is empty.
    Action { at: Duration, who: String, words: String },
    /// A message, other than a heartbeat, to one or more nodes.
    Message { at: Duration, from: usize, to: Vec<(usize, Fate)>, words: String },
    /// Consecutive heartbeats of one master; `beats` is never empty. `until` is the latest known
    /// end of that master's lease.
    Beats { beats: Vec<Beat>, until: Option<Duration> },
}

/// The log that one block of steps in a transcript produces.
#[derive(Default)]
pub(super) struct Story {
    entries: Vec<Entry>,
}

impl Story {
    /// Logs an action of the node `who`, or an event of the whole cluster if `who` is empty.
    pub(super) fn log_action(&mut self, at: Duration, who: &str, words: &str) {
        let who = who.to_owned();
        let words = words.to_owned();
        self.entries.push(Entry::Action { at, who, words });
    }

    /// Logs a message. Identical messages that a node sends at the same time share one entry.
    pub(super) fn log_message(
        &mut self,
        at: Duration,
        from: usize,
        to: usize,
        fate: Fate,
        words: String,
    ) {
        for entry in self.entries.iter_mut().rev() {
            if let Entry::Message { at: sent_at, from: sender, to: recipients, words: text } = entry
                && *sent_at == at
                && *sender == from
                && *text == words
            {
                recipients.push((to, fate));
                return;
            }
        }

        self.entries.push(Entry::Message { at, from, to: vec![(to, fate)], words });
    }

    /// Logs that a heartbeat is sent to the voter `to`.
    pub(super) fn heartbeat(&mut self, at: Duration, id: BeatId, to: usize, fate: Fate) {
        let reply = match fate {
            Fate::Arrives => Reply::Pending,
            Fate::Cut => Reply::Unreached,
            Fate::Down => Reply::Down,
        };

        // If this heartbeat is already logged because it went to another voter too, add this voter
        // to the existing entry.
        if let Some(beat) = self.beat(id) {
            beat.replies.insert(to, reply);
            return;
        }

        // This is a new heartbeat. Append it to the last log entry if that entry lists heartbeats
        // of the same master. Otherwise begin a new entry.
        let beat = Beat { id, at, replies: BTreeMap::from([(to, reply)]) };
        match self.entries.last_mut() {
            Some(Entry::Beats { beats, .. }) if beats[0].id.master == id.master => beats.push(beat),
            _ => self.entries.push(Entry::Beats { beats: vec![beat], until: None }),
        }
    }

    /// Logs a voter's reply to a heartbeat. The reply is ignored if the heartbeat belongs to an
    /// earlier block of the transcript.
    pub(super) fn answer(&mut self, id: BeatId, voter: usize, fate: Fate, refusal: Option<String>) {
        let reply = match (refusal, fate) {
            (None, Fate::Arrives) => Reply::Promises,
            (None, Fate::Cut | Fate::Down) => Reply::PromisesUnheard,
            (Some(why), _) => Reply::Refuses(why),
        };

        if let Some(beat) = self.beat(id) {
            beat.replies.insert(voter, reply);
        }
    }

    /// Records that `node` may act as master until `end`. The time is stored in the log entry of
    /// the node's latest heartbeats.
    pub(super) fn extend(&mut self, node: usize, end: Duration) {
        for entry in self.entries.iter_mut().rev() {
            if let Entry::Beats { beats, until } = entry
                && beats[0].id.master == node
            {
                *until = Some(end);
                return;
            }
        }
    }

    /// Returns the logged heartbeat with this `id`, if the log of the current block of steps
    /// contains it.
    fn beat(&mut self, id: BeatId) -> Option<&mut Beat> {
        let beats = self.entries.iter_mut().rev().filter_map(|entry| match entry {
            Entry::Beats { beats, .. } => Some(beats),
            Entry::Action { .. } | Entry::Message { .. } => None,
        });
        beats.flat_map(|beats| beats.iter_mut()).find(|beat| beat.id == id)
    }

    /// Returns the number of log entries.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the node `who` has a log entry that begins with `wanted`. The first
    /// `skipped` entries are ignored.
    pub(super) fn has_line(&self, skipped: usize, who: &str, wanted: &str) -> bool {
        self.entries[skipped..].iter().any(|entry| match entry {
            Entry::Action { who: by, words, .. } => by == who && words.starts_with(wanted),
            Entry::Message { from, words, .. } => name(*from) == who && words.starts_with(wanted),
            Entry::Beats { .. } => false,
        })
    }

    /// Formats the log. `now` determines which unanswered heartbeats are still in flight.
    pub(super) fn lines(&self, now: Duration) -> Vec<String> {
        let mut lines = Vec::new();
        for entry in &self.entries {
            match entry {
                Entry::Action { at, who, words } if who.is_empty() => {
                    lines.push(line(*at, "--", words));
                }
                Entry::Action { at, who, words } => lines.push(line(*at, who, words)),
                Entry::Message { at, from, to, words } => {
                    let (to, lost) = format_recipients(to);
                    let who = format!("{} -> {to}", name(*from));
                    lines.push(line(*at, &who, &format!("{words}{lost}")));
                }
                Entry::Beats { beats, until } => lines.extend(heartbeat_lines(beats, *until, now)),
            }
        }

        lines
    }
}

/// Formats one log line, with columns for the time, the node and the text.
fn line(at: Duration, who: &str, words: &str) -> String {
    format!("{:>6} ms  {who:<9}  {words}", at.as_millis())
}

/// Returns the names of all recipients of a message, and a remark about the unreachable ones, such
/// as " (down: c)".
fn format_recipients(to: &[(usize, Fate)]) -> (String, String) {
    let all: Vec<&str> = to.iter().map(|(node, _)| name(*node)).collect();

    let mut remarks = Vec::new();
    for (loss, word) in [(Fate::Cut, "cut off"), (Fate::Down, "down")] {
        let affected = to.iter().filter(|(_, fate)| *fate == loss);
        let names = affected.map(|(node, _)| name(*node)).collect::<Vec<_>>().join(", ");
        if !names.is_empty() {
            remarks.push(format!(" ({word}: {names})"));
        }
    }

    (all.join(", "), remarks.concat())
}

/// Returns one log line for each series of consecutive heartbeats with the same replies.
fn heartbeat_lines(beats: &[Beat], until: Option<Duration>, now: Duration) -> Vec<String> {
    let mut lines = Vec::new();
    let mut rest = beats;
    while let Some(first) = rest.first() {
        // Split off the leading run of heartbeats that got the same replies as the first one. They
        // share one log line.
        let replies = describe_replies(first, now);
        let length = rest.iter().take_while(|beat| describe_replies(beat, now) == replies).count();
        let (series, later) = rest.split_at(length);

        let BeatId { master, term, sequence: number } = first.id;
        let last = series.last().map_or(number, |beat| beat.id.sequence);
        let numbers = if last == number {
            format!("heartbeat #{number}")
        } else {
            format!("heartbeats #{number} to #{last}")
        };

        // Only the last log line shows when the master's lease ends (`until`). This is the last
        // line if no `later` heartbeats remain to be printed.
        let end = if later.is_empty() { until } else { None };
        let end = end.map(|end| format!("; {} may act until {} ms", name(master), end.as_millis()));

        let to: Vec<&str> = first.replies.keys().map(|to| name(*to)).collect();
        let who = format!("{} => {}", name(master), to.join(", "));
        let words = format!("{numbers} of {term:?}: {replies}{}", end.unwrap_or_default());
        lines.push(line(first.at, &who, &words));

        rest = later;
    }

    lines
}

/// Describes how the voters reacted to a heartbeat, for example "b promises; c is down".
fn describe_replies(beat: &Beat, now: Duration) -> String {
    let is_in_flight = now.saturating_sub(beat.at) < IN_FLIGHT_MAX;

    // Group the voters by their reply.
    let mut by_reply: BTreeMap<Reply, Vec<&str>> = BTreeMap::new();
    for (voter, reply) in &beat.replies {
        let reply = match reply {
            Reply::Pending if !is_in_flight => Reply::Silent,
            other => other.clone(),
        };
        by_reply.entry(reply).or_default().push(name(*voter));
    }

    let parts = by_reply.iter().map(|(reply, voters)| {
        let (singular, plural) = match reply {
            Reply::Promises => ("promises".to_owned(), "promise".to_owned()),
            Reply::PromisesUnheard => {
                ("promises, unheard".to_owned(), "promise, unheard".to_owned())
            }
            Reply::Refuses(why) => (format!("refuses: {why}"), format!("refuse: {why}")),
            Reply::Silent => ("does not answer".to_owned(), "do not answer".to_owned()),
            Reply::Pending => ("is yet to answer".to_owned(), "are yet to answer".to_owned()),
            Reply::Unreached => ("is cut off".to_owned(), "are cut off".to_owned()),
            Reply::Down => ("is down".to_owned(), "are down".to_owned()),
        };
        format!("{} {}", voters.join(", "), if voters.len() == 1 { singular } else { plural })
    });

    parts.collect::<Vec<_>>().join("; ")
}
