//! Checks how a change to cluster.yaml affects the quorum and the master, before it is proposed.
//!
//! | effect of the change | result |
//! |---|---|
//! | this node cannot reach a majority of the new voters | rejected, unless `--force` is given |
//! | the master becomes ineligible | rejected, unless `--transfer` is given and a successor exists |

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_protocol::membership::{Member, Membership};
use quorate_protocol::types::NodeId;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::paths::ResolvedPath;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{Request, StatusReport};

use super::{ChangeFlags, edit_failure};
use crate::edit::plan::{self, Step};
use crate::edit::run_plan::{self, StepCounter};
use crate::handover::hand_over;
use crate::terminal::console::{Console, Format};
use crate::terminal::diff::difference;

/// A change that has passed the client's checks, with the steps needed to make it.
pub(super) struct CheckedChange {
    /// The node to which mastership must be transferred before the edit, if any.
    transfer: Option<NodeId>,
    /// Whether to transfer mastership even if the new master's data is older than the current
    /// master's.
    is_forced: bool,
    /// The successive versions of cluster.yaml to propose.
    steps: Vec<Step>,
}

impl CheckedChange {
    /// Prints the diff and the effect of `after` on the quorum, and plans the steps. Fails
    /// if the change would lose the quorum or make the master ineligible, unless a flag allows
    /// that.
    pub(super) fn check_impact(
        socket: &ResolvedPath,
        before: &ClusterDocument,
        after: &ClusterDocument,
        flags: ChangeFlags,
        console: &mut Console<'_>,
    ) -> Result<Self, Failure> {
        let old = &before.config.members;
        let new = &after.config.members;

        let changes_voters = plan::changes_voters(old, new);
        if changes_voters {
            // Show how the number of voters and the quorum change.
            console.note(&plan::describe_quorum_change(old, new));
        }
        if flags.format == Format::Text {
            console.print(&difference(&before.source, &after.source, ["committed", "wanted"]))?;
        }

        let status = client::status(socket, ANSWER_LIMIT)?;
        if changes_voters {
            refuse_lost_majority(new, &status, flags)?;
        }
        let transfer = successor(old, new, &status, flags)?;

        let steps = plan::steps(before, after).map_err(edit_failure)?;
        Ok(Self { transfer, is_forced: flags.force, steps })
    }

    /// Returns the titles of all steps, starting with the transfer of mastership if there is one.
    fn titles(&self) -> Vec<String> {
        let moved = self.transfer.iter().map(|to| format!("mastership moves to {to}"));
        moved.chain(self.steps.iter().map(|step| step.title.clone())).collect()
    }

    /// Prints the steps, for a dry run.
    pub(super) fn show(&self, console: &mut Console<'_>) {
        if let Some(list) = run_plan::listed(&self.titles()) {
            console.note(&list);
        }
    }

    /// Transfers mastership if the change requires it. Returns the number of steps completed, which
    /// is 0 or 1.
    pub(super) fn hand_over_first(
        &self,
        socket: &ResolvedPath,
        console: &mut Console<'_>,
    ) -> Result<StepCounter, Failure> {
        let Some(to) = &self.transfer else { return Ok(StepCounter::default()) };
        let titles = self.titles();
        console.note(&format!("step 1 of {}: {}", titles.len(), titles[0]));

        let to = to.as_str().to_owned();
        let request = if self.is_forced {
            Request::ForceTransfer { to }
        } else {
            Request::Transfer { to: Some(to) }
        };
        let report = hand_over(socket, &request, console)?;
        console.note(&report.message);

        Ok(StepCounter { done: 1 })
    }
}

/// Fails if this node cannot reach a majority of the `new` voters.
///
/// The master would reject such a change too. `--force` skips this check, because the master may be
/// able to reach voters that this node cannot.
fn refuse_lost_majority(
    new: &Membership,
    status: &StatusReport,
    flags: ChangeFlags,
) -> Result<(), Failure> {
    let have = new.voters().filter(|member| status.is_reachable(member.id.as_str())).count();
    let need = new.majority();
    if have >= need || flags.force {
        return Ok(());
    }

    let message = format!(
        "nothing was changed: {} is connected to only {have} of the nodes that would vote, but the \
         quorum would be {need}; --force proposes it anyway",
        status.node
    );
    Err(Failure::new(Exit::NeedsForce, message))
}

/// If the change makes the current master ineligible, chooses the node that takes over. Returns
/// `None` if the master can stay.
///
/// A transfer of mastership restarts everything that runs on the master. So if one is needed, this
/// function fails unless `--transfer` was given.
fn successor(
    old: &Membership,
    new: &Membership,
    status: &StatusReport,
    flags: ChangeFlags,
) -> Result<Option<NodeId>, Failure> {
    let Some(master) = &status.master else { return Ok(None) };
    let is_master = |member: &Member| member.id.as_str() == master.id;

    // A successor is needed only if this change makes the master ineligible. That is not the case
    // if the master stays eligible, or if the old cluster.yaml did not list it either.
    let was_listed = old.all().any(is_master);
    let stays_eligible = new.all().any(|member| is_master(member) && member.may_lead());
    if !was_listed || stays_eligible {
        return Ok(None);
    }

    if !flags.transfer {
        let message = format!(
            "nothing was changed: {} is the master, and would no longer be eligible; hand \
             mastership over with quorate transfer NODE, or use --transfer to do that as the \
             first step",
            master.id
        );
        return Err(Failure::new(Exit::No, message));
    }

    // The node that takes over must be eligible as master both before and after the change.
    let can_take_over = |member: &&Member| {
        let before = old.find(&member.id);
        member.may_lead()
            && member.standby.is_none()
            && before.is_some_and(Member::may_lead)
            && status.is_reachable(member.id.as_str())
    };
    match new.all().find(can_take_over) {
        Some(member) => Ok(Some(member.id.clone())),
        None => {
            let message = format!(
                "nothing was changed: {} is the master, and no other node could take over now",
                master.id
            );
            Err(Failure::new(Exit::No, message))
        }
    }
}
