//! Commands that change one thing in cluster.yaml, such as the entry of a node, check or contact, a
//! node's `standby`, or `maintenance`.
//!
//! Each command edits the committed text and proposes the result, as `quorate apply` does. The
//! master decides whether the change is allowed. Obviously harmful changes, such as one that would
//! lose the quorum, are rejected here before they are proposed.
//!
//! `Change` describes the change, and `edit` carries it out in one or more attempts (see
//! `PendingChange`). The module `yaml_edits` translates the change into edits of the text, and the
//! module `impact` checks its effect on the cluster.

mod yaml_edits;
mod impact;

use std::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_client::input::invalid;
use quorate_protocol::membership::Membership;
use quorate_protocol::types::NodeId;
use quorate_settings::ConfigError;
use quorate_settings::address::{Address, with_default_port};
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::review::{OverrideChange, override_changes};
use quorate_settings::suggest::did_you_mean;
use quorate_settings::yaml_edit::{YamlEdit, YamlEditError, YamlValue, entries};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{EditReport, Request};
use quorate_wire::words::EditVerdict;

use self::impact::CheckedChange;
use crate::args::{Args, UsageError};
use crate::command::{Parsed, action};
use crate::edit::current::CurrentDocument;
use crate::edit::lock::EditLock;
use crate::edit::propose::{DECIDED_WITHIN, TRY_EVERY, conclude, is_moved, unchanged};
use crate::edit::review::{self, Unattended};
use crate::edit::{overrides, run_plan};
use crate::handover::end_hold_off;
use crate::node_name::in_other_case;
use crate::terminal::console::{Console, Format};

/// The hint that is added to the error message if a node's new address cannot be committed because
/// there is no master.
const MORE_HINT: &str = "If more addresses have changed, give them here in the same way";

/// One change to cluster.yaml, as requested by a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    Add(NewNode),
    Remove(NodeId),
    /// `node promote`: makes the node a voter.
    Promote(NodeId),
    /// `node demote`: makes the node an observer.
    Demote(NodeId),
    /// `node set`: sets the given keys in the node's entry.
    /// A key without a value is removed.
    Set(NodeId, Vec<(&'static str, Option<YamlValue>)>),
    /// `standby`: lets the node be master only if no other node can. The duration is an optional
    /// time limit.
    Standby(NodeId, Option<Duration>),
    /// `online`: ends the node's standby.
    Online(NodeId),
    /// `maintenance on`: turns failover off. The duration is an optional time limit.
    MaintenanceOn(Option<Duration>),
    /// `maintenance on --stop`: stops everything that runs on the master. The duration is an
    /// optional time limit for this state.
    Suspend(Option<Duration>),
    MaintenanceOff,
    /// Ready-made YAML edits, from `set` or from a command for checks, contacts or maintenance
    /// windows.
    Entries(Vec<YamlEdit>),
}

/// The source of a new node's entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NewNode {
    /// The entry is read from standard input, in the form that `quorate init` prints.
    Printed,
    /// The entry was built from command-line arguments.
    Line(YamlValue),
}

/// The command-line flags shared by all commands that make a `Change`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangeFlags {
    /// Only show what would change.
    pub dry_run: bool,
    /// If the change makes the current master ineligible, transfer mastership to another node
    /// first.
    pub transfer: bool,
    /// Propose the change even if it appears to leave the cluster without a quorum, and do not
    /// ask before it removes a maintenance window or ends a stop.
    pub force: bool,
    /// Leave a maintenance as it is if it stops the services for longer than the new one.
    pub keeps_overrides: bool,
    /// How long to retry while the cluster cannot decide on the change, for example during an
    /// election.
    pub timeout: Duration,
    pub format: Format,
}

impl ChangeFlags {
    pub fn parse(args: &mut Args) -> Result<Self, UsageError> {
        Ok(Self {
            dry_run: args.has("dry-run"),
            transfer: args.has("transfer"),
            force: args.has("force"),
            keeps_overrides: args.has("keep-overrides"),
            timeout: args.duration("wait", DECIDED_WITHIN)?,
            format: args.format(),
        })
    }
}

/// Applies `change` to the committed cluster.yaml, proposes the result, and prints the outcome.
/// `current` is the revision that the caller has read. Returns cluster.yaml with the change.
pub fn edit(
    socket: &ResolvedPath,
    mut current: CurrentDocument,
    change: &Change,
    flags: ChangeFlags,
    console: &mut Console<'_>,
) -> Result<ClusterDocument, Failure> {
    // `online` also ends the hold-off, the period after a step-down in which a node does not run
    // for election.
    if let Change::Online(id) = change
        && !flags.dry_run
    {
        end_hold_off(socket, id, console)?;
    }

    let edits = yaml_edits::translate(socket, &current.document.config, change)?;
    let _lock = EditLock::take(socket, flags.timeout);
    current.refresh(socket)?;
    let mut pending = PendingChange {
        socket,
        change,
        edits,
        flags,
        began: Stopwatch::start(),
        before: current,
        address_hint: None,
        unconfirmed: None,
    };

    loop {
        match pending.attempt(console)? {
            Attempt::Finished(document) => return Ok(*document),
            Attempt::Unchanged => return Ok(pending.before.document),
            Attempt::Retry(reason) => pending.prepare_retry(reason, console)?,
        }
    }
}

/// A change that is being made, and the state that is kept from one attempt to the next.
///
/// Each attempt edits the committed text, checks the result, transfers mastership if necessary, and
/// proposes the text. The transfer comes after the checks, because it restarts everything that runs
/// on the master.
///
/// An attempt can ask for a retry by returning a `RetryReason`, as long as `flags.timeout` has not
/// expired. The next attempt starts from the latest committed text.
struct PendingChange<'a> {
    socket: &'a ResolvedPath,
    change: &'a Change,
    edits: Vec<YamlEdit>,
    flags: ChangeFlags,
    /// The time since the first attempt began.
    began: Stopwatch,
    /// The committed cluster.yaml from which the current attempt starts.
    before: CurrentDocument,
    /// Set once `await_new_addresses` has sent a node's new address to the local daemon. The value
    /// is a sentence that tells the user so.
    address_hint: Option<String>,
    /// The report of an earlier attempt whose outcome is unknown.
    unconfirmed: Option<EditReport>,
}

/// The result of an attempt that has not failed.
enum Attempt {
    /// The outcome has been printed. Holds the changed cluster.yaml.
    Finished(Box<ClusterDocument>),
    /// The change has no effect, and that has been printed.
    Unchanged,
    Retry(RetryReason),
}

/// The reason for another attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RetryReason {
    /// The change has no effect on this node's copy of cluster.yaml, but that copy is outdated.
    CopyOutdated,
    /// The change gives a node an address that cluster.yaml still lists for another node. This
    /// duplicate makes the text invalid until a master has recorded the other node's new address.
    AddressesOutdated,
    /// The last attempt's outcome is unknown, and the change is safe to repeat.
    Unconfirmed,
    /// Another edit was committed first.
    Overtaken,
}

impl PendingChange<'_> {
    fn time_left(&self) -> Duration {
        self.began.left_of(self.flags.timeout)
    }

    /// Makes one attempt, based on the text in `self.before`.
    fn attempt(&mut self, console: &mut Console<'_>) -> Result<Attempt, Failure> {
        let edited = match EditedDocument::of_keys(&self.before.document, &self.edits) {
            Ok(edited) => edited,
            Err(YamlEditError::Wrong(problem)) if self.flags.dry_run => {
                return Err(invalid_change(self.change, problem));
            }
            Err(YamlEditError::Wrong(problem)) => {
                return self.await_new_addresses(problem, console);
            }
            // Removing a node that is not listed changes nothing, and is not an error.
            Err(YamlEditError::Absent(_)) if matches!(self.change, Change::Remove(_)) => {
                return self.confirm_no_effect(console);
            }
            Err(error) => return Err(edit_failure(error)),
        };
        if edited.document.source == self.before.document.source {
            return self.confirm_no_effect(console);
        }

        if self.flags.keeps_overrides
            && let Some(stop) = override_changes(&self.before.document, &edited.document)
                .iter()
                .find(|it| it.lifts_stop())
        {
            console.note(&format!("note: keeping {}", stop.name));
            return self.confirm_no_effect(console);
        }

        let checked = self.check_consequences(&edited, console)?;
        if self.flags.dry_run {
            run_plan::refuse_impossible(&self.before.document, &edited.document)?;
            checked.show(console);
            return Ok(Attempt::Finished(Box::new(edited.document)));
        }
        self.propose(edited.document, &checked, console)
    }

    /// Handles an edited cluster.yaml that is invalid because of `problem`. Normally this returns
    /// an error.
    ///
    /// The exception is a change of a node's address while there is no master. Several nodes may
    /// have moved at once, and the user can update only one per command. For example, if node A has
    /// taken over B's old address, updating A lists that address twice.
    ///
    /// In that case the new address is sent directly to the local daemon, and the change is
    /// retried. Once a master is elected, it records the new addresses of all nodes in one edit.
    fn await_new_addresses(
        &mut self,
        problem: ConfigError,
        console: &mut Console<'_>,
    ) -> Result<Attempt, Failure> {
        if self.address_hint.is_none() {
            self.address_hint = send_address_to_daemon(self.socket, self.change, console)?;
        }
        let Some(hint) = &self.address_hint else {
            return Err(invalid_change(self.change, problem));
        };

        if self.time_left().is_zero() {
            let why = &problem.message;
            let message = format!("cluster.yaml is unchanged: {why}; {hint}. {MORE_HINT}");
            return Err(Failure::new(Exit::TryAgain, message));
        }
        Ok(Attempt::Retry(RetryReason::AddressesOutdated))
    }

    /// Handles a change that has no effect on this node's copy of cluster.yaml. Confirms that the
    /// copy is current before reporting that there is nothing to do.
    fn confirm_no_effect(&self, console: &mut Console<'_>) -> Result<Attempt, Failure> {
        let left = self.time_left();
        let report = unchanged(self.socket, &self.before.report, left)?;
        if is_moved(&report) && !left.is_zero() {
            return Ok(Attempt::Retry(RetryReason::CopyOutdated));
        }

        let report = nothing_to_do(self.change, &self.before.document, report);
        conclude(report, self.flags.format, console).map(|_| Attempt::Unchanged)
    }

    /// Reviews the edit, and shows the user its consequences.
    fn check_consequences(
        &self,
        edited: &EditedDocument,
        console: &mut Console<'_>,
    ) -> Result<CheckedChange, Failure> {
        let old = &self.before.document;
        let new = &edited.document;
        let review = review::accepted(old, edited).map_err(|it| invalid_change(self.change, it))?;

        review::show_warnings(&review, console);
        let checked = CheckedChange::check_impact(self.socket, old, new, self.flags, console)?;
        review::show_consequences(&review, console);

        // A new maintenance replaces the old one, whose stop somebody may still rely on. Other
        // commands change an override only when asked to.
        let is_maintenance = matches!(self.change, Change::MaintenanceOn(_) | Change::Suspend(_));
        let lifted = review.overrides.iter().filter(|it| is_maintenance && it.lifts_stop());
        let side_effects: Vec<_> = lifted.map(OverrideChange::predicate).collect();
        review::show_side_effects(&side_effects, console);

        if !self.flags.dry_run && !self.flags.force {
            let is_removal = matches!(self.edits[..], [YamlEdit::RemoveEntry(..)]);
            let unattended = if is_removal { Unattended::Proceed } else { Unattended::Refuse };
            review::confirm(&review, &side_effects, unattended, console)?;
        }
        Ok(checked)
    }

    /// Proposes `new`, and decides whether the master's answer is final.
    fn propose(
        &mut self,
        new: ClusterDocument,
        checked: &CheckedChange,
        console: &mut Console<'_>,
    ) -> Result<Attempt, Failure> {
        let hint = send_address_to_daemon(self.socket, self.change, console)?;
        let counted = checked.hand_over_first(self.socket, console)?;

        // If `unconfirmed` is set, this attempt repeats an earlier one whose outcome is unknown. It
        // then gets only the remaining time, not the full timeout.
        let timeout =
            if self.unconfirmed.is_some() { self.time_left() } else { self.flags.timeout };
        let report = run_plan::propose_steps(
            self.socket,
            self.before.report.revision,
            &self.before.document,
            &new,
            timeout,
            counted,
            console,
        )?;

        // If it is unknown whether the change was committed, try again, provided that the change is
        // idempotent. Such a change is safe to repeat even if other edits were committed meanwhile.
        let has_time = !self.time_left().is_zero();
        if has_time && report.outcome == EditVerdict::Unknown && self.change.is_repeatable() {
            self.unconfirmed = Some(report);
            return Ok(Attempt::Retry(RetryReason::Unconfirmed));
        }
        if has_time && is_moved(&report) {
            return Ok(Attempt::Retry(RetryReason::Overtaken));
        }

        let report = final_report(report, self.unconfirmed.take(), hint);
        conclude(report, self.flags.format, console).map(|_| Attempt::Finished(Box::new(new)))
    }

    /// Prepares the next attempt by fetching the latest committed cluster.yaml. Pauses briefly
    /// first, unless `reason` is `CopyOutdated`.
    fn prepare_retry(
        &mut self,
        reason: RetryReason,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        if reason == RetryReason::Unconfirmed {
            console.note("the master has not confirmed the change: repeating it");
        }
        // Pause before the retry. `CopyOutdated` needs no pause: it means that a newer revision
        // exists, and the local daemon already has it.
        if reason != RetryReason::CopyOutdated {
            pause(self.time_left().min(TRY_EVERY));
        }

        self.before.refresh(self.socket)?;
        if reason == RetryReason::Overtaken {
            let revision = self.before.report.revision;
            console.note(&format!(
                "another edit was committed first: repeating this one on revision {revision}"
            ));
        }
        Ok(())
    }
}

impl Change {
    /// Parses the shared flags, and returns the action that makes this change. A command's parser
    /// calls this as its last step.
    pub(crate) fn into_action(mut self, args: &mut Args) -> Parsed {
        let flags = ChangeFlags::parse(args)?;
        action(move |paths, console| {
            let current = CurrentDocument::of(&paths.socket)?;
            let members = &current.document.config.members;
            self.correct_case(members, console);
            self.keep_port(members);
            let edited = edit(&paths.socket, current, &self, flags, console)?;

            let is_applied = !flags.dry_run;
            let is_unlimited =
                edited.config.maintenance.as_ref().is_some_and(|it| it.until.is_none());
            if is_applied && is_unlimited && matches!(self, Self::MaintenanceOn(_)) {
                console.note("failover is off without a time limit, until quorate maintenance off");
            }
            if is_applied && matches!(self, Self::Suspend(_)) {
                return overrides::await_stop(&paths.socket, console);
            }

            Ok(Exit::Done)
        })
    }

    /// Returns whether the change is idempotent, and can therefore be retried if its outcome is
    /// unknown.
    fn is_repeatable(&self) -> bool {
        match self {
            Self::Standby(..)
            | Self::Online(_)
            | Self::MaintenanceOn(_)
            | Self::Suspend(_)
            | Self::MaintenanceOff => true,
            Self::Add(_)
            | Self::Remove(_)
            | Self::Promote(_)
            | Self::Demote(_)
            | Self::Set(..)
            | Self::Entries(_) => false,
        }
    }

    /// Corrects the letter case of the node's name to match cluster.yaml.
    ///
    /// For a removal, the user only gets a hint. Suppose that there are nodes `a` and `A`, and
    /// `node remove a` is run twice. If the name were corrected, the second run would remove `A`.
    fn correct_case(&mut self, members: &Membership, console: &mut Console<'_>) {
        match self {
            Self::Promote(id)
            | Self::Demote(id)
            | Self::Set(id, _)
            | Self::Standby(id, _)
            | Self::Online(id) => {
                if let Some(member) = in_other_case(members, id) {
                    *id = member;
                }
            }
            Self::Remove(id) => {
                if let Some(member) = in_other_case(members, id) {
                    console
                        .note(&format!("note: to remove `{member}`, type its name in that case"));
                }
            }
            Self::Add(_)
            | Self::MaintenanceOn(_)
            | Self::Suspend(_)
            | Self::MaintenanceOff
            | Self::Entries(_) => {}
        }
    }

    /// If this change sets a node's address without a port, appends the node's current port.
    fn keep_port(&mut self, members: &Membership) {
        let Self::Set(id, keys) = self else { return };
        let address = keys.iter_mut().find(|(key, _)| *key == "address");
        let Some((_, Some(YamlValue::Text(new)))) = address else { return };

        // `Address::parse` requires a port. If it succeeds, there is no port to add.
        if Address::parse(new).is_ok() {
            return;
        }

        let member = members.all().find(|member| member.id == *id);
        let old = member.map(|member| member.address.to_string());
        if let Some(Ok(old)) = old.as_deref().map(Address::parse) {
            *new = with_default_port(new, old.port);
        }
    }
}

/// Returns the report to show to the user, given the `report` of the last attempt.
///
/// - `unconfirmed` is the report of an earlier attempt whose outcome is unknown.
/// - `address_hint` is set if there was no master and a node's new address was sent directly to the
///   local daemon. It is the sentence that tells the user so.
fn final_report(
    report: EditReport,
    unconfirmed: Option<EditReport>,
    address_hint: Option<String>,
) -> EditReport {
    // If a retry was rejected, the earlier attempt (`unconfirmed`) may still have been committed.
    // So report the outcome as unknown, as that attempt did, and not as a rejection.
    let mut report = match unconfirmed {
        Some(earlier) if report.outcome == EditVerdict::Rejected => earlier,
        Some(_) | None => report,
    };

    if let Some(hint) = address_hint
        && report.outcome == EditVerdict::Rejected
    {
        report.message =
            format!("there is still no master, so cluster.yaml is unchanged; {hint}. {MORE_HINT}");
    }
    report
}

/// If `change` removes an entry that cluster.yaml (`document`) does not contain, replaces the message
/// of `report` with one that names the missing entry.
fn nothing_to_do(
    change: &Change,
    document: &ClusterDocument,
    mut report: EditReport,
) -> EditReport {
    if report.outcome != EditVerdict::Unchanged {
        return report;
    }

    if let Change::Remove(id) = change {
        report.message = format!("there is no node {id}: nothing to do");
    } else if let Change::Entries(edits) = change
        && let Some(YamlEdit::RemoveEntry(list, name)) = edits.first()
    {
        // Suggest the entry with the most similar name.
        let named = entries::named(document.source.tree(), list);
        let known: Vec<_> = named.iter().map(|(name, _)| *name).collect();
        let suggestion = did_you_mean(name, &known);
        report.message = format!("there is no {name} among the {list}: nothing to do{suggestion}");
    } else if let Change::Entries(edits) = change
        && let Some(YamlEdit::RemoveEqual(list, _)) = edits.first()
    {
        report.message = format!("`{list}` has no such entry: nothing to do; see quorate show");
    }

    report
}

/// If `change` sets another node's address while there is no master, sends the new address directly
/// to the local daemon. Returns a sentence that tells the user so, or `None` if no address was
/// sent.
///
/// This breaks a deadlock. Changing cluster.yaml requires a master. But if all addresses have
/// changed, the nodes cannot reach each other to elect one.
fn send_address_to_daemon(
    socket: &ResolvedPath,
    change: &Change,
    console: &mut Console<'_>,
) -> Result<Option<String>, Failure> {
    let Change::Set(id, keys) = change else { return Ok(None) };
    let address = keys.iter().find_map(|(key, value)| match value.as_ref()? {
        YamlValue::Word(address) | YamlValue::Text(address) if *key == "address" => Some(address),
        YamlValue::Word(_) | YamlValue::Text(_) => None,
        YamlValue::Whole(_) | YamlValue::Switch(_) | YamlValue::Table(_) | YamlValue::List(_) => {
            None
        }
    });
    let Some(address) = address else { return Ok(None) };

    let status = client::status(socket, ANSWER_LIMIT)?;
    if status.master.is_some() || status.node == id.as_str() {
        return Ok(None);
    }

    let request = Request::Locate { node: id.to_string(), address: address.clone() };
    client::ask::<()>(socket, &request, ANSWER_LIMIT)?;

    let hint = format!("{} now looks for {id} at {address}", status.node);
    console.note(&format!(
        "there is no master to change cluster.yaml: {hint}, and identifies it by its key. As soon \
         as there is a master, it updates cluster.yaml"
    ));
    Ok(Some(hint))
}

/// Returns the error for a change that would make cluster.yaml invalid.
///
/// For `Change::Entries`, the message omits the line number. The faulty entry comes from the
/// command line and was never stored, so the number would not help the user.
fn invalid_change(change: &Change, problem: ConfigError) -> Failure {
    let Change::Entries(_) = change else { return invalid(problem) };

    let mut lines = vec![problem.message];
    lines.extend(problem.hint);
    if problem.needs_mapping {
        lines.push("write nested keys with a dot, as in email.to=ADDRESS".to_owned());
    }

    let why = lines.join("\n  ");
    Failure::new(Exit::BadData, format!("nothing was changed: {why}"))
}

/// Converts an error from editing the YAML text into the command's failure.
fn edit_failure(error: YamlEditError) -> Failure {
    match error {
        YamlEditError::Wrong(problem) => invalid(problem),
        error @ (YamlEditError::Absent(_) | YamlEditError::ByHand(_)) => {
            Failure::new(Exit::No, format!("nothing was changed: {error}"))
        }
    }
}
