//! Checks that concurrent edits of the cluster configuration are linearizable (R43), with the
//! external checker `todc-utils`.
//!
//! The configuration is modelled as a register that holds a revision and its content. For an edit
//! that is based on revision `r` with content `b`, each outcome implies the following:
//!
//! | outcome | what must have happened |
//! |---|---|
//! | committed as revision `n` | at some instant, the register went from `b` at `r` to the new content at `n` |
//! | refused because the revision is `n` | at some instant, the register was at `n`, and `n` is not `r` |
//! | refused for another reason | the edit never takes effect |
//! | unknown, or no reply | the edit is committed at some instant after the request, or never |
//!
//! The output of the command `show` is not treated as a read of the register, because a follower
//! may show an old revision. It is checked only when a client bases an edit on it, and that edit is
//! committed.

use serde::{Deserialize, Serialize};
use todc_utils::specifications::Specification;
use todc_utils::{Action, History, WGLChecker};

/// A short string that identifies one content of the cluster configuration.
pub(crate) type Tag = String;

/// A revision number of the cluster configuration, and the content of that revision.
pub(crate) type Text = (u64, Tag);

/// The outcome of an edit, as it was reported to the client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Outcome {
    /// The edit was committed as this revision.
    Committed(u64),
    /// The edit was refused because it is based on another revision than the current one. The value
    /// is the current revision.
    Moved(u64),
    /// The edit was refused for another reason.
    Refused,
    /// The node did not know the outcome, or did not reply.
    Unknown,
}

/// One edit of the cluster configuration, as the requesting client saw it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Edit {
    /// The time of the request, on any increasing scale.
    pub(crate) asked: u64,
    /// The time of the reply, on the same scale as `asked`. An edit with an unknown outcome may
    /// still take effect later.
    pub(crate) answered: u64,
    /// The revision on which the edit is based, and the content that the client saw. The content is
    /// `None` if the client did not see that revision.
    pub(crate) over: (u64, Option<Tag>),
    /// The new content, which is unique to this edit.
    pub(crate) tag: Tag,
    /// The outcome that the client received.
    pub(crate) outcome: Outcome,
}

/// A read of the cluster configuration from a source that cannot be out of date, such as the acting
/// master.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Look {
    /// The time of the read, on the same scale as the times of the edits.
    pub(crate) at: u64,
    /// The revision and content that were read.
    pub(crate) seen: Text,
}

/// A history of concurrent edits and reads, which is the input of the check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The revision and content before the first edit.
    pub(crate) before: Text,
    /// The edits, in any order.
    pub(crate) edits: Vec<Edit>,
    /// The reads, in any order.
    #[serde(default)]
    pub(crate) looks: Vec<Look>,
}

/// One operation on the register that models the cluster configuration.
#[derive(Clone, Debug)]
enum Step {
    /// Sets the initial value.
    Begin(Text),
    Edit(Edit),
    Look(Text),
    /// Marks the end of the history.
    End,
}

/// An operation, with the times of its request and its reply.
struct TimedStep {
    asked: u64,
    answered: u64,
    step: Step,
}

/// The two ends of an operation. At equal times, calls sort before responses.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Call,
    Response,
}

/// The state of the register that models the cluster configuration.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum State {
    /// The initial value has not been set yet.
    Unset,
    /// The register holds this revision and content.
    At(Text),
    /// The history has ended.
    Ended,
}

/// The sequential specification against which a history is checked.
struct Register;

impl Specification for Register {
    type State = State;
    type Operation = Step;

    fn init() -> State {
        State::Unset
    }

    /// Returns whether `step` is valid in `state`, and the state that follows.
    fn apply(step: &Step, state: &State) -> (bool, State) {
        let next = match (step, state) {
            (Step::Begin(text), State::Unset) => Some(State::At(text.clone())),
            (Step::Edit(edit), State::At(text)) => apply_edit(edit, text).map(State::At),
            (Step::Look(seen), State::At(text)) => (seen == text).then(|| state.clone()),
            (Step::End, State::At(_)) => Some(State::Ended),
            // The checker may place an edit with an unknown outcome after `Step::End`. This models
            // an edit that never took effect.
            (Step::Edit(edit), State::Ended) if edit.outcome == Outcome::Unknown => {
                Some(State::Ended)
            }
            _ => None,
        };

        let is_valid = next.is_some();
        (is_valid, next.unwrap_or_else(|| state.clone()))
    }
}

/// Applies `edit` to the given revision and content, and returns the new ones. Returns `None` if,
/// from this state, the edit could not have had the outcome that its client saw.
fn apply_edit(edit: &Edit, (revision, content): &Text) -> Option<Text> {
    let (over, base) = &edit.over;
    let is_based_on_current = over == revision && base.as_ref().is_none_or(|base| base == content);

    match edit.outcome {
        Outcome::Committed(number) => {
            (is_based_on_current && number == revision + 1).then(|| (number, edit.tag.clone()))
        }
        // The client never learned the outcome, so the edit may or may not have been committed.
        // This arm handles the committed case. In the other case, the checker places the edit after
        // `Step::End`.
        Outcome::Unknown => is_based_on_current.then(|| (revision + 1, edit.tag.clone())),
        Outcome::Moved(number) => {
            (number == *revision && over != revision).then(|| (*revision, content.clone()))
        }
        // This case does not occur, because `Record::timed_steps` drops refused edits from the
        // history.
        Outcome::Refused => None,
    }
}

impl Record {
    /// Returns whether the history has a valid sequential order, in which each operation takes
    /// effect between its request and its reply.
    pub(crate) fn is_linearizable(&self) -> bool {
        WGLChecker::<Register>::is_linearizable(History::from_actions(self.actions()))
    }

    /// Returns the call and the response of every operation, sorted by time. Each operation gets
    /// its own process number.
    fn actions(&self) -> Vec<(usize, Action<Step>)> {
        let mut moments = Vec::new();
        for (process, timed) in self.timed_steps().into_iter().enumerate() {
            let TimedStep { asked, answered, step } = timed;
            moments.push((asked, Phase::Call, process, Action::Call(step.clone())));
            moments.push((answered, Phase::Response, process, Action::Response(step)));
        }

        // Operations with equal times may have happened in either order. Sort calls before
        // responses, so that such operations overlap and the checker may try both orders.
        moments.sort_by_key(|(at, phase, process, _)| (*at, *phase, *process));
        moments.into_iter().map(|(_, _, process, action)| (process, action)).collect()
    }

    /// Returns the reads and the edits, between a `Step::Begin` and a `Step::End`.
    fn timed_steps(&self) -> Vec<TimedStep> {
        // All times are shifted by one, so that `Step::Begin` comes first.
        let begin = Step::Begin(self.before.clone());
        let mut steps = vec![TimedStep { asked: 0, answered: 0, step: begin }];
        for look in &self.looks {
            let at = look.at + 1;
            steps.push(TimedStep { asked: at, answered: at, step: Step::Look(look.seen.clone()) });
        }

        // Leave out `Refused` edits, which must have no effect. If one took effect all the same,
        // the check would still fail: the next edit would be based on a revision that no listed
        // step has created.
        let end_of_time = u64::MAX;
        for edit in self.edits.iter().filter(|edit| edit.outcome != Outcome::Refused) {
            // An edit with an unknown outcome may take effect at any time after its request, or
            // never. So pretend that its reply came at `end_of_time`. The checker is then free to
            // place the edit even after `Step::End`, where it has no effect.
            let is_unknown = edit.outcome == Outcome::Unknown;
            let asked = edit.asked + 1;
            let answered = if is_unknown { end_of_time } else { edit.answered + 1 };
            steps.push(TimedStep { asked, answered, step: Step::Edit(edit.clone()) });
        }

        steps.push(TimedStep {
            asked: end_of_time - 2,
            answered: end_of_time - 1,
            step: Step::End,
        });
        steps
    }
}
