//! Starts the supervisor for the program of `quorate serve -- CMD` while this node is being elected.
//! The supervisor then enters its control group and locks its memory during the election, instead of
//! after it. It starts the program only under a lease, like any other supervisor.

use std::time::Duration;

use quorate_protocol::runner::definition::Step;
use quorate_protocol::types::Moment;

use super::{StepHost, launch_command};
use crate::launcher::{Launch, Launcher};

/// How long a supervisor waits for its step. After that, this node has lost the election, or the start
/// is delayed anyway.
const WAITS_FOR: Duration = Duration::from_secs(2);

/// The supervisor that was started in advance, if there is one.
#[derive(Debug, Default)]
pub(crate) struct Prestart {
    /// The term of the last candidacy. A node without a quorum repeats its candidacy in the same term,
    /// which must not start a process each time.
    term: Option<u64>,
    waiting: Option<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    step: Step,
    launch: Launch,
    until: Moment,
}

impl Prestart {
    /// Launches a supervisor for the command `step` of `service`, at most once in `term`.
    pub(crate) fn begin(
        &mut self,
        term: u64,
        service: &str,
        step: &Step,
        host: &StepHost,
        now: Moment,
    ) {
        if self.term.replace(term) == Some(term) || self.waiting.is_some() {
            return;
        }
        self.waiting = launch_command(step, service, host).map(|launch| Waiting {
            step: step.clone(),
            launch,
            until: now.after(WAITS_FOR),
        });
    }

    /// Takes the supervisor if it was launched for `step`. One that has died meanwhile stays until
    /// its expiry, because its death is no failure of the service.
    pub(crate) fn take(&mut self, step: &Step) -> Option<Launch> {
        self.waiting.take_if(|it| it.step == *step && !it.launch.has_failed()).map(|it| it.launch)
    }

    /// Returns the time at which the supervisor has to be dismissed.
    pub(crate) fn expiry(&self) -> Option<Moment> {
        self.waiting.as_ref().map(|it| it.until)
    }

    /// Makes the supervisor exit.
    pub(crate) fn dismiss(&mut self, launcher: &Launcher) {
        if let Some(Waiting { launch, .. }) = self.waiting.take() {
            launcher.dismiss(&launch);
        }
    }
}
