//! Checks that concurrent edits of the document are linearizable (R43), with the external checker
//! `todc-utils`.
//!
//! | what became of an edit over revision `r` of content `b` | what that claims |
//! |---|---|
//! | committed as revision `n` | at one moment the document was `b` at `r`, and then this at `n` |
//! | refused, since the document is at `n` | at one moment it was at `n`, which is not `r` |
//! | refused for another reason | nothing happened, now or ever |
//! | unknown, or no answer | at one moment after the question, or never, the same as committed |
//!
//! A `show` claims nothing here: it tells what its node has, which may be older than what the
//! master has. It is checked all the same, as what a committed edit was made from.

use serde::{Deserialize, Serialize};
use todc_utils::specifications::Specification;
use todc_utils::{Action, History, WGLChecker};

/// Which content, in a word.
pub(crate) type Tag = String;

/// A revision of the document and its content.
pub(crate) type Text = (u64, Tag);

/// What whoever asked was told.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Outcome {
    /// It is the document, at this revision.
    Committed(u64),
    /// It is not: the document is at this revision already.
    Moved(u64),
    /// It is not, for another reason.
    Refused,
    /// Nobody knows, or nobody answered.
    Unknown,
}

/// One edit as whoever asked for it saw it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Edit {
    /// When it was asked for: any count that rises.
    pub(crate) asked: u64,
    /// When it was answered, by the same count; an unknown one may still happen later.
    pub(crate) answered: u64,
    /// What it was made from; without the content, if that was not that revision's.
    pub(crate) over: (u64, Option<Tag>),
    /// The content it would bring, which no other edit brings.
    pub(crate) tag: Tag,
    /// What became of it.
    pub(crate) outcome: Outcome,
}

/// A look at the document where it cannot be outdated.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Look {
    /// When.
    pub(crate) at: u64,
    /// What was seen.
    pub(crate) seen: Text,
}

/// Edits that some programs asked for at the same time, and looks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    /// What the document was before.
    pub(crate) before: Text,
    /// In any order.
    pub(crate) edits: Vec<Edit>,
    /// In any order.
    #[serde(default)]
    pub(crate) looks: Vec<Look>,
}

/// One step of the register.
#[derive(Clone, Debug)]
enum Step {
    Begin(Text),
    Edit(Edit),
    Look(Text),
    End,
}

/// The register: nothing yet, a text, or nothing any more.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum State {
    Unborn,
    At(Text),
    Over,
}

struct Register;

impl Specification for Register {
    type State = State;
    type Operation = Step;

    fn init() -> State {
        State::Unborn
    }

    /// Whether the step may happen now, and what is then.
    fn apply(step: &Step, state: &State) -> (bool, State) {
        let next = match (step, state) {
            (Step::Begin(text), State::Unborn) => Some(State::At(text.clone())),
            (Step::Edit(edit), State::At(text)) => happens(edit, text).map(State::At),
            (Step::Look(seen), State::At(text)) => (seen == text).then(|| state.clone()),
            (Step::End, State::At(_)) => Some(State::Over),
            // Whatever has not happened by now never does.
            (Step::Edit(edit), State::Over) if edit.outcome == Outcome::Unknown => {
                Some(State::Over)
            }
            _ => None,
        };
        let is_valid = next.is_some();
        (is_valid, next.unwrap_or_else(|| state.clone()))
    }
}

/// The document after this edit took effect, if it may do so now.
fn happens(edit: &Edit, (revision, content): &Text) -> Option<Text> {
    let (over, base) = &edit.over;
    let is_over_this = over == revision && base.as_ref().is_none_or(|base| base == content);
    match edit.outcome {
        Outcome::Committed(number) => {
            (is_over_this && number == revision + 1).then(|| (number, edit.tag.clone()))
        }
        Outcome::Unknown => is_over_this.then(|| (revision + 1, edit.tag.clone())),
        Outcome::Moved(number) => {
            (number == *revision && over != revision).then(|| (*revision, content.clone()))
        }
        Outcome::Refused => None,
    }
}

impl Record {
    /// Whether the edits took effect one after the other, each while it was asked for.
    pub(crate) fn is_linearizable(&self) -> bool {
        WGLChecker::<Register>::is_linearizable(History::from_actions(self.actions()))
    }

    /// Each step's question and answer in order of time, as a process of its own.
    fn actions(&self) -> Vec<(usize, Action<Step>)> {
        // What happened at one time may have happened in either order: questions go first. What
        // nobody knows of is not answered before the end.
        let far = u64::MAX;
        let mut steps = vec![(0, 0, Step::Begin(self.before.clone()))];
        let looks = self.looks.iter().map(|look| (look.at, look.at, Step::Look(look.seen.clone())));
        steps.extend(looks.map(|(asked, answered, step)| (asked + 1, answered + 1, step)));
        // Nothing is claimed by what was refused for another reason, so it is left out; had it
        // taken effect, nothing would explain what the next edit was made from.
        for edit in self.edits.iter().filter(|edit| edit.outcome != Outcome::Refused) {
            let is_open = edit.outcome == Outcome::Unknown;
            let answered = if is_open { far } else { edit.answered + 1 };
            steps.push((edit.asked + 1, answered, Step::Edit(edit.clone())));
        }
        steps.push((far - 2, far - 1, Step::End));
        let mut moments = Vec::new();
        for (process, (asked, answered, step)) in steps.into_iter().enumerate() {
            moments.push((asked, 0, process, Action::Call(step.clone())));
            moments.push((answered, 1, process, Action::Response(step)));
        }
        moments.sort_by_key(|(at, is_answer, process, _)| (*at, *is_answer, *process));
        moments.into_iter().map(|(_, _, process, action)| (process, action)).collect()
    }
}
