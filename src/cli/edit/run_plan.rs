//! Carries out the steps of an edit, and stops at the first that is not accepted, with a summary.
//! Steps that the cluster has committed are not undone.

use std::time::Duration;

use quorate_config::settings::cluster;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::settings::yaml_edit::YamlEditError;
use quorate_config::wire::control::EditReport;
use quorate_config::wire::words::EditVerdict;
use quorate_system::failure::{Exit, Failure};

use crate::client::{self, ANSWER_LIMIT};
use crate::edit::plan::{self, Step};
use crate::edit::propose::propose;
use crate::input::invalid;
use crate::terminal::console::Console;

/// Numbering of the steps.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StepCounter {
    /// How many steps were done before.
    pub(crate) done: usize,
}

/// Replaces `before`, which is the content of `revision`, with `after`.
pub(crate) fn carry_out(
    socket: &ResolvedPath,
    mut revision: u64,
    before: &str,
    after: &str,
    timeout: Duration,
    counted: StepCounter,
    console: &mut Console<'_>,
) -> Result<EditReport, Failure> {
    let steps = match plan::steps(before, after) {
        Ok(steps) => steps,
        // The master gives the reason.
        Err(YamlEditError::ByHand(_) | YamlEditError::Wrong(_) | YamlEditError::Absent(_)) => {
            vec![Step { title: "cluster.yaml is updated".to_owned(), body: after.to_owned() }]
        }
    };
    let count = counted.done + steps.len();
    if steps.len() > 1 {
        refuse_masterless(socket, after)?;
    }
    let mut last = None;
    for (index, step) in steps.iter().enumerate() {
        let number = counted.done + index + 1;
        if count > 1 {
            console.note(&format!("step {number} of {count}: {}", step.title));
        }
        let report = match propose(socket, revision, &step.body, timeout) {
            Ok(report) if count == 1 => return Ok(report),
            Ok(report) => report,
            Err(failure) if count == 1 => return Err(failure),
            Err(failure) => {
                let message = account(&steps, index, count, &failure.message);
                return Err(Failure::new(failure.exit, message));
            }
        };
        match report.revision {
            Some(committed) if report.outcome == EditVerdict::Committed => {
                revision = committed;
                if index + 1 < steps.len() {
                    console.note(&report.message);
                }
                last = Some(report);
            }
            Some(_) | None => {
                let message = account(&steps, index, count, &report.message);
                return Ok(EditReport { message, ..report });
            }
        }
    }
    Ok(last.expect("a plan has at least one step"))
}

/// For a dry run: fails as the edit would, if no master would accept `after` in place of `before`.
pub(crate) fn refuse_impossible(before: &str, after: &str) -> Result<(), Failure> {
    let config = |text| cluster::parse_agreed(text, "cluster.yaml").map_err(invalid);
    let refusal = |why| Failure::new(Exit::No, format!("nothing was changed: {why}"));
    config(before)?.check_identity(&config(after)?).map_err(refusal)
}

/// The list of these steps, if there are several.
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

/// The list of steps from one document to another.
pub(crate) fn shown(before: &str, after: &str) -> Option<String> {
    let steps = plan::steps(before, after).ok()?;
    listed(&steps.into_iter().map(|step| step.title).collect::<Vec<_>>())
}

/// The last step would be rejected if the acting master could no longer be master.
fn refuse_masterless(socket: &ResolvedPath, after: &str) -> Result<(), Failure> {
    let status = client::status(socket, ANSWER_LIMIT)?;
    let Some(master) = status.master else { return Ok(()) };
    let members = cluster::parse_agreed(after, "cluster.yaml").map_err(invalid)?.members;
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

/// A summary of what was done, the step that was not accepted, and what is left.
fn account(steps: &[Step], at: usize, count: usize, why: &str) -> String {
    let first = count - steps.len();
    let number = first + at + 1;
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
