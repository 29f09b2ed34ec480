//! Passes the requests of `quorate service signal` and `service show` to the master's service runner,
//! and records each signal in the history.
//!
//! No request is ever repeated, because a missing answer does not show whether the signal was sent
//! (R314).

use std::sync::PoisonError;
use std::time::Duration;

use quorate_protocol::text::{REASON_BYTES_MAX, one_line};
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_wire::codes::Code;
use quorate_wire::peer_link::{PeerAnswer, PeerServiceRequest};
use quorate_wire::service_programs::{ProgramAction, ProgramAnswer, ProgramQuery};
use quorate_wire::services::RunnerOrder;

use super::{HANGING_RUNNER, NO_RUNNER, Services, State};
use crate::peer_requests::ANSWER_LIMIT;

/// How long the service runner may take to read the order. It rejects an older one.
const ORDER_VALID_FOR: Duration = Duration::from_secs(2);
/// How long the daemon waits for the runner's answer. The order has expired by then.
const OUTCOME_WITHIN: Duration = Duration::from_secs(3);

impl Services {
    /// Forwards the `query` of the user `author` to the master, and returns the answer.
    pub(crate) fn ask_programs(&self, query: &ProgramQuery, author: &str) -> ProgramAnswer {
        let Ok(master) = self.peers.master() else {
            return ProgramAnswer::Rejected(
                "there is no master; `quorate status` shows why".into(),
            );
        };

        let request =
            PeerServiceRequest::ServicePrograms { query: query.clone(), author: author.to_owned() };
        let answer = match self.peers.ask(&master, &request, &[], ANSWER_LIMIT) {
            Ok((PeerAnswer::ServicePrograms(answer), _)) => answer,
            Ok((other, _)) => ProgramAnswer::Unknown(other.into_failure()),
            Err(why) => ProgramAnswer::Unknown(why),
        };

        if *master != *self.driver.name().as_str() {
            self.record_signal(query, author, &answer);
        }
        answer
    }

    /// Answers the `query` of the user `author` on the master.
    pub(super) fn answer_programs(&self, query: &ProgramQuery, author: &str) -> ProgramAnswer {
        let answer = self.ask_runner(query).unwrap_or_else(ProgramAnswer::Rejected);

        // A program that is slow to stop is still found. Otherwise, say why there is none.
        let answer = match (answer, self.check_runs_here(&query.service)) {
            (ProgramAnswer::Done(found), Err(why)) if found.processes.is_empty() => {
                ProgramAnswer::Rejected(why)
            }
            (ProgramAnswer::Rejected(_), Err(why)) => ProgramAnswer::Rejected(why),
            (answer, _) => answer,
        };
        self.record_signal(query, author, &answer);
        answer
    }

    /// Orders the service runner to carry out `query`, and waits for the outcome. Fails if the order
    /// cannot be given.
    fn ask_runner(&self, query: &ProgramQuery) -> Result<ProgramAnswer, String> {
        let on_this_node = |why: &str| format!("on {}, {why}", self.driver.name());
        // The wait for other requests counts too, because the caller's time is limited.
        let expires = clock::now().after(ORDER_VALID_FOR).into();
        let deadline = Deadline::after(OUTCOME_WITHIN);
        let mut number = lock(&self.runner_requests);
        *number += 1;

        let mut state = self.lock();
        if state.last_report.is_none() {
            return Err(on_this_node(NO_RUNNER));
        }
        let order = RunnerOrder::Programs { number: *number, query: query.clone(), expires };
        self.order(&mut state, order).map_err(|why| on_this_node(&why))?;

        let is_pending = |state: &mut State| {
            state.program_outcome.as_ref().is_none_or(|(answered, _)| *answered != *number)
        };
        let waited = self.reported.wait_timeout_while(state, deadline.left(), is_pending);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        Ok(match state.program_outcome.take() {
            Some((answered, outcome)) if answered == *number => ProgramAnswer::Done(outcome),
            Some(_) | None => ProgramAnswer::Unknown(on_this_node(HANGING_RUNNER)),
        })
    }

    /// Logs an event for each signal that was sent, or may have been.
    fn record_signal(&self, query: &ProgramQuery, author: &str, answer: &ProgramAnswer) {
        let ProgramAction::Signal(signal) = query.action else { return };
        let signal = signal.name();
        let effects = match answer {
            ProgramAnswer::Done(outcome) => {
                outcome.processes.iter().map(|it| format!("sent SIG{signal} to {it}")).collect()
            }
            ProgramAnswer::Unknown(why) => vec![format!("may have sent SIG{signal}: {why}")],
            ProgramAnswer::Rejected(_) => Vec::new(),
        };

        // Parts of the text come from a client or from another node.
        let [service, author] = [&query.service, author].map(|it| one_line(it, REASON_BYTES_MAX));
        for effect in effects {
            let message =
                format!("service {service}: {author} {}", one_line(&effect, REASON_BYTES_MAX));
            self.driver.report_event(DaemonEvent::new(Code::ServiceSignalled, message));
        }
    }
}
