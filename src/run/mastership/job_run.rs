//! Runs the user's program as a job (`quorate run --once`), and has the cluster record its result.
//!
//! After the program has ended, the order of the steps matters:
//!
//! 1. Wait for the captured output, because lost output changes the job's result.
//! 2. Have the daemon commit the result, which requires that this node is still master.
//! 3. Report that the program is gone. From then on, the daemon may end mastership.
//! 4. Finish copying any remaining output. This comes last so that it cannot delay the end of
//!    mastership.

use std::time::Duration;

use log::Level;
use quorate_client::client::Client;
use quorate_protocol::jobs::RunEnd;
use quorate_supervisor::exec;
use quorate_supervisor::handle::RunOutput;
use quorate_system::failure::Exit;
use quorate_wire::control::{Request, Response};
use quorate_wire::jobs::{JobStep, JobVerdict};
use quorate_wire::json::milliseconds;

use super::{CommandEnd, MasterRun};
use crate::events::RunEvent;
use crate::job::{ASK_AGAIN, COMMIT_WITHIN};
use crate::output::OutputTail;
use crate::print;

/// How long to keep waiting for a job's output after a signal has asked this process to exit.
const OUTPUT_WITHIN: Duration = Duration::from_secs(1);

/// How the run of a job ended.
pub(crate) struct JobExit {
    /// The exit code of `quorate run`.
    pub(crate) code: u8,
    /// Whether the run was cut short, so that the job has no result of its own.
    pub(crate) is_interrupted: bool,
    /// Whether a signal asked `quorate run` to exit.
    pub(crate) was_asked: bool,
}

impl MasterRun<'_> {
    /// Runs the program as a job whose start the cluster has already committed, and asks the daemon
    /// to record the result. If `capture` is `None`, the program writes directly to the standard
    /// output and standard error of this process.
    pub(crate) fn run_job(
        &mut self,
        client: &mut Option<Client>,
        capture: Option<(OutputTail, RunOutput)>,
    ) -> JobExit {
        let started = quorate_supervisor::now();
        let (mut tail, output) = capture.unzip();
        self.output = output;

        // If the program was not started because its deadline had passed, retry for up to
        // `START_WITHIN`.
        let end = loop {
            let end = self.run_once(client, None);
            let should_retry = matches!(end, CommandEnd::NotBegun) && self.may_retry_start(started);
            if !should_retry {
                break end;
            }
        };

        // `program_code` is the job's exit code, or `None` if the run was interrupted. If a signal
        // has asked this process to exit, as during a reboot, a nonzero code is not the job's
        // fault. Such a run counts as interrupted too.
        let program_code = match end {
            CommandEnd::Exited { code, .. } if code == 0 || self.exit_signal.is_none() => {
                Some(code)
            }
            CommandEnd::Exited { .. }
            | CommandEnd::Late
            | CommandEnd::NotBegun
            | CommandEnd::Failed(_) => None,
        };

        // Build the result for the cluster's record. `add_output` may change its code.
        let took_ms = milliseconds(quorate_supervisor::now().waited_since(started));
        let signal = if program_code.is_some() { end.signal() } else { None };
        let mut ended = RunEnd { code: program_code, signal, took_ms, output: Vec::new() };
        if let Some(tail) = &mut tail {
            tail.close();
            self.add_output(client, tail, &mut ended);
        }

        // Record the result first, because only a master can do that. `report_gone` tells the
        // daemon that the program has ended, after which the daemon may give up mastership.
        let recorded_code = ended.code;
        let is_recorded = self.record_end(client, ended.bounded());
        self.report_gone(client);
        let was_asked = self.exit_signal.is_some();

        // Finish copying the output. Pass `None` as the connection, because the daemon already
        // knows that the job has ended, and its messages can be ignored.
        if let Some(tail) = &tail {
            self.listen_until(&mut None, |_| tail.is_drained());
            if let Some(loss) = tail.loss() {
                print(Level::Error, &loss);
            }
        }

        if !is_recorded && recorded_code.is_some() {
            print(
                Level::Warn,
                "the result could not be recorded: the run may count as interrupted",
            );
        }

        // `add_output` may have changed the job's result, for example to a failure because output
        // was lost. If so, exit with the recorded code instead of the program's own.
        let code = match end {
            CommandEnd::Exited { .. } if recorded_code != program_code => {
                recorded_code.unwrap_or(Exit::TryAgain.code())
            }
            CommandEnd::Exited { .. } | CommandEnd::Failed(_) => self.report_end(end),
            CommandEnd::Late | CommandEnd::NotBegun => Exit::TryAgain.code(),
        };
        JobExit { code, is_interrupted: recorded_code.is_none(), was_asked }
    }

    /// Waits until the job's output has been copied, and updates the job's result in `ended`:
    ///
    /// - If the job exited with 0 but some output was lost, the result becomes a failure.
    /// - If the job exited with 0 but the copying did not finish, the run counts as interrupted.
    /// - If the result is a failure, the last lines of output are added to it.
    fn add_output(&mut self, client: &mut Option<Client>, tail: &OutputTail, ended: &mut RunEnd) {
        // An interrupted run has no exit code, and its output is not recorded.
        let Some(code) = ended.code else { return };
        self.listen_until(client, |run| run.is_lost || tail.is_drained());
        let is_drained = tail.is_drained();
        let loss = tail.loss();

        if code == 0 && loss.is_none() {
            if !is_drained {
                ended.code = None;
            }
            return;
        }

        if code == 0 {
            ended.code = Some(exec::FAILED);
        }

        ended.output = self.masked_lines(client, tail).unwrap_or_else(|why| {
            vec![format!("quorate: the output is withheld, because it cannot be masked: {why}")]
        });
        if let Some(loss) = loss {
            ended.output.push(format!("quorate: {loss}"));
        }
    }

    /// Returns the last lines of the job's output, after the daemon has masked the secrets in them.
    /// Events are handled during the wait.
    fn masked_lines(
        &mut self,
        client: &mut Option<Client>,
        tail: &OutputTail,
    ) -> Result<Vec<String>, String> {
        let masking = tail.mask().map_err(|error| error.to_string())?;
        self.listen_until(client, |run| run.is_lost || masking.is_finished());
        if !masking.is_finished() {
            return Err("the run had to end before the daemon answered".to_owned());
        }
        masking.join().expect("the thread does not panic").map_err(|error| error.to_string())
    }

    /// Handles events until `is_done` returns `true`. Once a signal has asked this process to exit,
    /// waits for at most [`OUTPUT_WITHIN`].
    fn listen_until(&mut self, client: &mut Option<Client>, is_done: impl Fn(&Self) -> bool) {
        // The time limit starts when the signal is first noticed.
        let mut limit = None;
        while !is_done(self) {
            let now = quorate_supervisor::now();
            if self.exit_signal.is_some() {
                let limit = *limit.get_or_insert(now.after(OUTPUT_WITHIN));
                if now.may_have_reached(limit) {
                    return;
                }
            }

            self.listen(client, now.after(ASK_AGAIN));
        }
    }

    /// Sends the job's result `end` to the daemon repeatedly, until the daemon confirms that it is
    /// committed. Returns whether the confirmation came in time.
    ///
    /// The wait is limited so that it does not delay the end of mastership. After a timeout, the
    /// daemon still keeps trying to commit the result.
    fn record_end(&mut self, client: &mut Option<Client>, end: RunEnd) -> bool {
        let limit = quorate_supervisor::now().after(COMMIT_WITHIN);
        let request = Request::Job { step: JobStep::Ended(end) };
        // `next_request_at` is `None` while a request awaits its reply.
        let mut next_request_at = Some(quorate_supervisor::now());

        while let Some(connection) = client {
            let now = quorate_supervisor::now();
            let is_request_due =
                next_request_at.take_if(|at| now.has_surely_reached(*at)).is_some();
            if is_request_due && connection.send(&request).is_err() {
                *client = None;
                break;
            }

            // The lease requires the program to be dead by `span.kill`, so do not wait beyond that
            // time. The daemon may extend it, so read it again in every iteration.
            let limit = limit.earliest(self.span.kill.into());
            if self.is_lost || now.may_have_reached(limit) {
                break;
            }

            let wake = next_request_at.map_or(limit, |at| at.earliest(limit));
            match self.event_source.next_event(client.as_mut(), None, Some(wake)) {
                RunEvent::Daemon(Response::Job { verdict: JobVerdict::Done, .. }) => return true,
                RunEvent::Daemon(Response::Job { .. }) => {
                    next_request_at = Some(quorate_supervisor::now().after(ASK_AGAIN));
                }
                event @ (RunEvent::Signal(_)
                | RunEvent::Supervisor(_)
                | RunEvent::Daemon(_)
                | RunEvent::Refused(_)
                | RunEvent::DaemonGone
                | RunEvent::Time) => self.handle_idle(event, client),
            }
        }

        false
    }
}
