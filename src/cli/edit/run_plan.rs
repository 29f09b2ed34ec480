//! Proposes the steps of a cluster.yaml change one after another.
//!
//! At the first step that is not accepted, it stops and summarizes the progress. Steps that are
//! already committed are not rolled back.

use std::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::yaml_edit::YamlEditError;
use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::EditReport;
use quorate_wire::words::EditVerdict;

use crate::edit::plan::{self, Step};
use crate::edit::propose::{TRY_EVERY, awaits_lease, propose};
use crate::terminal::console::Console;

/// The number of steps that a command has already completed. Progress messages number the remaining
/// steps from there.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StepCounter {
    /// The number of steps that were completed before the first edit. A transfer of mastership is
    /// such a step.
    pub(crate) done: usize,
}

/// Changes cluster.yaml from `before`, which is the text of `revision`, to `after`, in as many
/// steps as necessary. Returns the report of the last step that was proposed.
pub(crate) fn propose_steps(
    socket: &ResolvedPath,
    mut revision: u64,
    before: &ClusterDocument,
    after: &ClusterDocument,
    timeout: Duration,
    counted: StepCounter,
    console: &mut Console<'_>,
) -> Result<EditReport, Failure> {
    let steps = match plan::steps(before, after) {
        Ok(steps) => steps,
        // If no plan can be made, propose the text in one step. The master's rejection then
        // explains the problem.
        Err(YamlEditError::ByHand(_) | YamlEditError::Wrong(_) | YamlEditError::Absent(_)) => {
            vec![Step::whole(after)]
        }
    };

    // `count` is the total number of steps to show to the user. It includes the steps that were
    // completed before this call (`counted.done`).
    let count = counted.done + steps.len();
    if steps.len() > 1 {
        refuse_ineligible_master(socket, after)?;
    }

    let mut last_report = None;
    for (index, step) in steps.iter().enumerate() {
        let number = counted.done + index + 1;
        if count > 1 {
            console.note(&format!("step {number} of {count}: {}", step.title));
        }

        // If the change has only one step, return its outcome as it is, without a progress summary.
        let report = match propose_step(socket, revision, step, timeout, console) {
            Ok(report) if count == 1 => return Ok(report),
            Ok(report) => report,
            Err(failure) if count == 1 => return Err(failure),
            Err(failure) => {
                let message = failure_summary(&steps, index, count, &failure.message);
                return Err(Failure::new(failure.exit, message));
            }
        };

        match report.revision {
            Some(committed) if report.outcome == EditVerdict::Committed => {
                revision = committed;
                // Print the message of every step except the last, whose message the caller prints.
                if index + 1 < steps.len() {
                    console.note(&report.message);
                }
                last_report = Some(report);
            }
            Some(_) | None => {
                let message = failure_summary(&steps, index, count, &report.message);
                return Ok(EditReport { message, ..report });
            }
        }
    }

    Ok(last_report.expect("a plan has at least one step"))
}

/// Proposes one step. If the step has to wait for an earlier lease, says so and waits beyond
/// `timeout`, because that lease ends by itself (R304).
fn propose_step(
    socket: &ResolvedPath,
    revision: u64,
    step: &Step,
    timeout: Duration,
    console: &mut Console<'_>,
) -> Result<EditReport, Failure> {
    let mut report = propose(socket, revision, &step.body, timeout)?;
    if awaits_lease(&report) {
        console.note(&format!("{}; waiting for that", report.message));
    }

    while awaits_lease(&report) {
        pause(TRY_EVERY);
        report = propose(socket, revision, &step.body, timeout)?;
    }
    Ok(report)
}

/// Fails if `after` changes the cluster's identity or lowers its term, which no master would
/// accept. A dry run calls this to fail in the same way as the real edit.
pub(crate) fn refuse_impossible(
    before: &ClusterDocument,
    after: &ClusterDocument,
) -> Result<(), Failure> {
    let refusal = |why| Failure::new(Exit::No, format!("nothing was changed: {why}"));
    before.config.check_identity(&after.config).map_err(refusal)
}

/// Formats the step `titles` as a numbered list. Returns `None` if there are fewer than two.
pub(crate) fn listed(titles: &[String]) -> Option<String> {
    if titles.len() < 2 {
        return None;
    }

    let line = |(index, title): (usize, &String)| {
        format!("  step {} of {}: {title}", index + 1, titles.len())
    };
    let lines: Vec<String> = titles.iter().enumerate().map(line).collect();
    Some(format!("this takes several steps:\n{}", lines.join("\n")))
}

/// Formats the steps from `before` to `after` as a numbered list. Returns `None` if there is only
/// one step, or if no plan can be made.
pub(crate) fn shown(before: &ClusterDocument, after: &ClusterDocument) -> Option<String> {
    let steps = plan::steps(before, after).ok()?;
    listed(&steps.into_iter().map(|step| step.title).collect::<Vec<_>>())
}

/// Fails if the current master would not be eligible under the text `after`. Without this check,
/// the change would be rejected only after some of its steps were committed.
fn refuse_ineligible_master(socket: &ResolvedPath, after: &ClusterDocument) -> Result<(), Failure> {
    let status = client::status(socket, ANSWER_LIMIT)?;
    let Some(master) = status.master else { return Ok(()) };
    let members = &after.config.members;
    if members.all().any(|member| member.id.as_str() == master.id && member.may_lead()) {
        return Ok(());
    }

    let message = format!(
        "nothing was changed: {} is the master, and would no longer be eligible; hand mastership \
         over with quorate transfer NODE first",
        master.id
    );
    Err(Failure::new(Exit::No, message))
}

/// Returns the error message for the case that `steps[at]` was not accepted. It gives the reason,
/// the number of committed steps, and the steps that were not tried.
///
/// `count` is the total number of steps, including any that preceded `steps`.
fn failure_summary(steps: &[Step], at: usize, count: usize, why: &str) -> String {
    let preceding_steps = count - steps.len();
    let number = preceding_steps + at + 1;

    let mut text =
        format!("step {number} of {count} ({}) was not accepted: {why}", steps[at].title);
    if number > 1 {
        text.push_str(&format!("\nthe steps before it are committed: {} of {count}", number - 1));
    }

    let left: Vec<&str> = steps[at + 1..].iter().map(|step| step.title.as_str()).collect();
    if !left.is_empty() {
        text.push_str(&format!("\nnot tried: {}", left.join("; ")));
    }

    text.push_str("\nrepeat the command to continue once the cause is fixed");
    text
}
