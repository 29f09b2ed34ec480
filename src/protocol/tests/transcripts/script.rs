//! Parses the steps of a transcript. Each line is one step, and the nodes are called a, b, c, ….
//!
//! | step | what it does |
//! |---|---|
//! | `found 3 voters` | creates a cluster and starts its daemons |
//! | `found 3 voters led by a` | also runs until one second after the first election |
//! | `found 3 voters led by a, failback after 3 s` | also enables failback to the preferred node |
//! | `run 2 s` | lets time pass |
//! | `run until b acts` | waits until b acts as master; also takes `somebody` or `nobody` |
//! | `run until b: is elected` | waits for a new log line of b that begins with this text |
//! | `expect b acts` | checks that b acts as master; also takes `somebody` or `nobody` |
//! | `expect only a acts for 5 s` | lets time pass, and checks that a stays master |
//! | `expect b is in T2` | checks the term of b |
//! | `expect b has the document of c` | checks that both have accepted the same configuration |
//! | `cut a - b`, `cut a -> b` | cuts a link in both directions, or in one |
//! | `isolate a`, `heal` | cuts all links of a, or restores all links |
//! | `let messages take 45 ms` | sets the delay of every link |
//! | `crash a`, `start a` | crashes or starts the daemon of a |
//! | `crash and restart a` | does both; the new daemon sees whether the old one was master |
//! | `break disk of b`, `mend disk of b` | makes the next write fail, or repairs the disk |
//! | `edit at a` | submits a configuration change to a, and does not wait for the reply |
//! | `ask a to hand over to c` | submits a request to transfer mastership to c |

use core::time::Duration;

/// The one-letter names of the nodes, in order of preference.
const NAMES: &str = "abcdefghi";

/// One step of a transcript; the table at the top of this file explains each of them. Nodes are
/// identified by their index in `NAMES`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Found { size: usize, failback: Option<Duration>, is_settled: bool },
    Run(Duration),
    RunUntil(Condition),
    Expect(Condition),
    ExpectOnly { node: usize, span: Duration },
    ExpectTerm { node: usize, term: u64 },
    ExpectSameDocument { one: usize, other: usize },
    Cut { one: usize, other: usize },
    CutOneWay { from: usize, to: usize },
    Isolate(usize),
    Heal,
    Delay(Duration),
    Crash(usize),
    Restart(usize),
    Start(usize),
    BreakDisk(usize),
    MendDisk(usize),
    Edit(usize),
    HandOver { from: usize, to: usize },
}

/// A condition that a step waits for or checks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Condition {
    /// This node acts as master.
    Acts(usize),
    SomebodyActs,
    NobodyActs,
    /// `node` has a new log line that begins with `words`.
    Line {
        node: usize,
        words: String,
    },
}

impl Step {
    /// Parses one line of a transcript.
    pub(super) fn read(line: &str) -> Result<Self, String> {
        Self::parse(line).ok_or_else(|| {
            format!("unknown step `{line}`: src/protocol/tests/transcripts/script.rs lists them")
        })
    }

    fn parse(line: &str) -> Option<Self> {
        // The text after the colon may contain spaces, so this step is parsed before the line is
        // split into words.
        if let Some((node, words)) =
            line.strip_prefix("run until ").and_then(|rest| rest.split_once(": "))
        {
            let words = words.to_owned();
            return Some(Self::RunUntil(Condition::Line { node: self::node(node)?, words }));
        }

        let words: Vec<&str> = line.split(' ').collect();
        Some(match words.as_slice() {
            ["found", size, "voters"] => found(size, None, false)?,
            ["found", size, "voters", "led", "by", "a"] => found(size, None, true)?,
            ["found", size, "voters", "led", "by", "a,", "failback", "after", number, unit] => {
                found(size, Some(span(number, unit)?), true)?
            }
            ["run", number, unit] => Self::Run(span(number, unit)?),
            ["run", "until", who, "acts"] => Self::RunUntil(condition(who)?),
            ["expect", who, "acts"] => Self::Expect(condition(who)?),
            ["expect", "only", who, "acts", "for", number, unit] => {
                Self::ExpectOnly { node: node(who)?, span: span(number, unit)? }
            }
            ["expect", who, "is", "in", term] => {
                Self::ExpectTerm { node: node(who)?, term: term.strip_prefix('T')?.parse().ok()? }
            }
            ["expect", one, "has", "the", "document", "of", other] => {
                Self::ExpectSameDocument { one: node(one)?, other: node(other)? }
            }
            ["cut", one, "-", other] => Self::Cut { one: node(one)?, other: node(other)? },
            ["cut", from, "->", to] => Self::CutOneWay { from: node(from)?, to: node(to)? },
            ["isolate", who] => Self::Isolate(node(who)?),
            ["heal"] => Self::Heal,
            ["let", "messages", "take", number, unit] => Self::Delay(span(number, unit)?),
            ["crash", who] => Self::Crash(node(who)?),
            ["crash", "and", "restart", who] => Self::Restart(node(who)?),
            ["start", who] => Self::Start(node(who)?),
            ["break", "disk", "of", who] => Self::BreakDisk(node(who)?),
            ["mend", "disk", "of", who] => Self::MendDisk(node(who)?),
            ["edit", "at", who] => Self::Edit(node(who)?),
            ["ask", from, "to", "hand", "over", "to", to] => {
                Self::HandOver { from: node(from)?, to: node(to)? }
            }
            _ => return None,
        })
    }
}

/// Returns the name of the node with this index.
pub(super) fn name(node: usize) -> &'static str {
    &NAMES[node..=node]
}

/// Returns the index of the node with this name.
fn node(name: &str) -> Option<usize> {
    if name.len() == 1 { NAMES.find(name) } else { None }
}

/// Parses the subject of a condition such as `b acts` or `nobody acts`.
fn condition(who: &str) -> Option<Condition> {
    Some(match who {
        "somebody" => Condition::SomebodyActs,
        "nobody" => Condition::NobodyActs,
        _ => Condition::Acts(node(who)?),
    })
}

/// Returns the step that creates a cluster. With `is_settled`, the step also waits for the first
/// master.
fn found(size: &str, failback: Option<Duration>, is_settled: bool) -> Option<Step> {
    Some(Step::Found { size: cluster_size(size)?, failback, is_settled })
}

fn cluster_size(text: &str) -> Option<usize> {
    text.parse().ok().filter(|count| (1..=NAMES.len()).contains(count))
}

/// Parses a duration such as `45 ms` or `2 s`.
fn span(number: &str, unit: &str) -> Option<Duration> {
    let number: u64 = number.parse().ok()?;
    match unit {
        "ms" => Some(Duration::from_millis(number)),
        "s" => Some(Duration::from_secs(number)),
        _ => None,
    }
}
