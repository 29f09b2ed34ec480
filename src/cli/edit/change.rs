//! Commands that change one thing in cluster.yaml: the entry of a node, a check or a contact, a
//! `standby`, or `maintenance`. Each edits the committed text and proposes it like `quorate apply`.
//! The master decides whether the change is allowed. Obvious harm is reported before that.

use std::path::Path;
use std::time::Duration;

use quorate_config::settings::address::{Address, with_default_port};
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::settings::suggest::did_you_mean;
use quorate_config::settings::yaml_edit::{self, YamlEdit, YamlEditError, YamlValue, entries};
use quorate_config::settings::{ConfigError, cluster, names};
use quorate_config::settings::{extension, yaml};
use quorate_config::wire::control::{DocumentReport, EditReport, Request, StatusReport};
use quorate_config::wire::words::EditVerdict;
use quorate_protocol::membership::{Member, MemberRole, Membership};
use quorate_protocol::types::NodeId;
use quorate_system::clock::{self, Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};

use crate::args::{Args, UsageError};
use crate::client::{self, ANSWER_LIMIT, ClientError, committed};
use crate::command::{Parsed, action};
use crate::edit::lock::EditLock;
use crate::edit::overrides;
use crate::edit::plan::{self, Step};
use crate::edit::propose::{
    DECIDED_WITHIN, TRY_EVERY, check, conclude, is_moved, unchanged, warn_of_outdated_voters,
    warnings,
};
use crate::edit::run_plan::{self, StepCounter};
use crate::handover::{end_hold_off, hand_over};
use crate::input::{self, invalid};
use crate::node_name::in_other_case;
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::diff::difference;

/// Name of the text in messages.
const NAME: &str = "cluster.yaml";
/// What else can be done while there is no master.
const MORE: &str = "If more addresses have changed, give them here in the same way";

/// One change of the document.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    Add(NewNode),
    Remove(NodeId),
    /// `node promote`: to a voter.
    Promote(NodeId),
    /// `node demote`: to an observer.
    Demote(NodeId),
    /// `node set`: keys of a node's line.
    Set(NodeId, Vec<(&'static str, YamlValue)>),
    /// `standby`, possibly for a limited time.
    Standby(NodeId, Option<Duration>),
    Online(NodeId),
    /// `maintenance on`, possibly for a limited time.
    MaintenanceOn(Option<Duration>),
    /// `maintenance on --stop`, possibly for a limited time.
    Suspend(Option<Duration>),
    MaintenanceOff,
    /// `set`, and the commands about checks, contacts and maintenance windows.
    Entries(Vec<YamlEdit>),
}

/// The source of a new node's entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NewNode {
    /// Standard input: the line that `quorate init` printed.
    Printed,
    /// The command line.
    Line(YamlValue),
}

/// The flags of such a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangeFlags {
    /// Only show what would change.
    pub dry_run: bool,
    /// Hand mastership over first if the master would lose its vote.
    pub transfer: bool,
    /// Propose it although there seems to be no quorum afterwards.
    pub force: bool,
    /// How long to retry while no decision is possible.
    pub timeout: Duration,
    /// The output format.
    pub format: Format,
}

impl ChangeFlags {
    pub fn parse(args: &mut Args) -> Result<Self, UsageError> {
        Ok(Self {
            dry_run: args.has("dry-run"),
            transfer: args.has("transfer"),
            force: args.has("force"),
            timeout: args.duration("wait", DECIDED_WITHIN)?,
            format: args.format(),
        })
    }
}

impl Change {
    /// Whether making it twice has the same result as making it once.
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

    /// Spells the node's name as cluster.yaml does. A removal needs the exact name, so that
    /// repeating it never removes a second node.
    fn correct_case(&mut self, socket: &ResolvedPath, console: &mut Console<'_>) {
        match self {
            Self::Promote(id)
            | Self::Demote(id)
            | Self::Set(id, _)
            | Self::Standby(id, _)
            | Self::Online(id) => {
                if let Some(member) = in_other_case(socket, id) {
                    *id = member;
                }
            }
            Self::Remove(id) => {
                if let Some(member) = in_other_case(socket, id) {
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

    /// A node keeps its port if its new address has none.
    fn keep_port(&mut self, socket: &ResolvedPath) -> Result<(), Failure> {
        if let Self::Set(id, keys) = self
            && let Some((_, YamlValue::Text(new))) = keys.iter_mut().find(|it| it.0 == "address")
            && Address::parse(new).is_err()
        {
            let config = cluster::parse_agreed(&committed(socket)?.body, NAME).map_err(invalid)?;
            let old = config.members.all().find(|it| it.id == *id).map(|it| it.address.to_string());
            if let Some(Ok(old)) = old.as_deref().map(Address::parse) {
                *new = with_default_port(new, old.port);
            }
        }
        Ok(())
    }

    /// Ends the parser of a command that makes this change.
    pub(crate) fn into_action(mut self, args: &mut Args) -> Parsed {
        let flags = ChangeFlags::parse(args)?;
        action(move |paths, console| {
            self.correct_case(&paths.socket, console);
            self.keep_port(&paths.socket)?;
            let outcome = edit(&paths.socket, &self, flags, console)?;
            if matches!(self, Self::MaintenanceOn(None)) && outcome == Exit::Done && !flags.dry_run
            {
                console.note("failover is off without a time limit, until quorate maintenance off");
            }
            let is_suspended = matches!(self, Self::Suspend(_)) && outcome == Exit::Done;
            if is_suspended && !flags.dry_run {
                return overrides::await_stop(&paths.socket, console);
            }
            Ok(outcome)
        })
    }
}

pub fn edit(
    socket: &ResolvedPath,
    change: &Change,
    flags: ChangeFlags,
    console: &mut Console<'_>,
) -> Outcome {
    if let (Change::Online(id), false) = (change, flags.dry_run) {
        end_hold_off(socket, id, console)?;
    }
    let edits = edits(socket, change)?;
    let _lock = EditLock::take(socket, flags.timeout);
    let asked = Stopwatch::start();
    let mut before = committed(socket)?;
    let mut located = None;
    let mut unconfirmed = None::<EditReport>;
    loop {
        let (text, effects) = match yaml_edit::write_with_effects(&before.body, &edits) {
            Ok(edited) => (edited.text, edited.effects),
            Err(YamlEditError::Wrong(problem)) if !flags.dry_run => {
                // The address may be that of another node, which has moved, too: the master writes
                // the new addresses of all in one edit.
                if located.is_none() {
                    located = locate(socket, change, console)?;
                }
                let Some(hint) = &located else {
                    return Err(invalid_change(change, problem));
                };
                let left = asked.left_of(flags.timeout);
                if left.is_zero() {
                    let why = &problem.message;
                    let message = format!("cluster.yaml is unchanged: {why}; {hint}. {MORE}");
                    return Err(Failure::new(Exit::TryAgain, message));
                }
                pause(left.min(TRY_EVERY));
                before = committed(socket)?;
                continue;
            }
            Err(error) => match (error, change) {
                (YamlEditError::Absent(_), Change::Remove(_)) => (before.body.clone(), Vec::new()),
                (YamlEditError::Wrong(problem), _) => return Err(invalid_change(change, problem)),
                (error, _) => return Err(unwritten(error)),
            },
        };
        if text == before.body {
            let left = asked.left_of(flags.timeout);
            let report = unchanged(socket, &before, left)?;
            if !is_moved(&report) || left.is_zero() {
                return conclude(
                    nothing_to_do(change, &before.body, report),
                    flags.format,
                    console,
                );
            }
            before = committed(socket)?;
            continue;
        }
        if let Some(warning) = extension::new_warning(&before.body, &text, clock::wall_ms()) {
            return Err(Failure::new(Exit::BadData, format!("nothing was changed: {warning}")));
        }
        warn(&before.body, &text, console).map_err(|it| invalid_change(change, it))?;
        let next = Next::check_impact(socket, &before, &text, flags, console)?;
        effects.iter().for_each(|effect| console.note(&format!("note: {effect}")));
        if flags.dry_run {
            run_plan::refuse_impossible(&before.body, &text)?;
            return next.show(console);
        }
        let hint = locate(socket, change, console)?;
        let counted = next.hand_over_first(socket, console)?;
        let is_unconfirmed = unconfirmed.is_some();
        let report = run_plan::carry_out(
            socket,
            before.revision,
            &before.body,
            &text,
            if is_unconfirmed { asked.left_of(flags.timeout) } else { flags.timeout },
            counted,
            console,
        )?;
        // An edit by others does not remove what this change is about.
        let left = asked.left_of(flags.timeout);
        if report.outcome == EditVerdict::Unknown && change.is_repeatable() && !left.is_zero() {
            console.note("the master has not confirmed the change: repeating it");
            unconfirmed = Some(report);
            pause(left.min(TRY_EVERY));
            before = committed(socket)?;
            continue;
        }
        if !is_moved(&report) || left.is_zero() {
            // That a repetition was rejected does not mean that nothing was changed.
            let report = match unconfirmed {
                Some(earlier) if report.outcome == EditVerdict::Rejected => earlier,
                Some(_) | None => report,
            };
            let message = match hint {
                Some(hint) if report.outcome == EditVerdict::Rejected => format!(
                    "there is still no master, so cluster.yaml is unchanged; {hint}. {MORE}"
                ),
                Some(_) | None => report.message,
            };
            return conclude(EditReport { message, ..report }, flags.format, console);
        }
        pause(left.min(TRY_EVERY));
        before = committed(socket)?;
        let now = before.revision;
        console.note(&format!(
            "another edit was committed first: repeating this one on revision {now}"
        ));
    }
}

/// Names what is missing, if `change` removes something that the current document does not have.
fn nothing_to_do(change: &Change, body: &str, mut report: EditReport) -> EditReport {
    if report.outcome != EditVerdict::Unchanged {
        return report;
    }
    if let Change::Remove(id) = change {
        report.message = format!("there is no node {id}: nothing to do");
    } else if let Change::Entries(edits) = change
        && let Some(YamlEdit::RemoveEntry(list, name)) = edits.first()
    {
        let meant = yaml::read(body, NAME).map(|tree| {
            let known: Vec<_> = entries::named(&tree, list).iter().map(|it| it.0).collect();
            did_you_mean(name, &known)
        });
        let meant = meant.unwrap_or_default();
        report.message = format!("there is no {name} among the {list}: nothing to do{meant}");
    } else if let Change::Entries(edits) = change
        && let Some(YamlEdit::RemoveEqual(list, _)) = edits.first()
    {
        report.message = format!("`{list}` has no such entry: nothing to do; see quorate show");
    }
    report
}

/// The document cannot be changed without a master, and if all addresses have changed, there is no
/// master until a node learns the new ones. So the local daemon is told the address directly.
/// Returns what it was told.
fn locate(
    socket: &ResolvedPath,
    change: &Change,
    console: &mut Console<'_>,
) -> Result<Option<String>, Failure> {
    let Change::Set(id, keys) = change else { return Ok(None) };
    let address = keys.iter().find_map(|(key, value)| match value {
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
    match client::ask(socket, &request, ANSWER_LIMIT) {
        Ok(()) => {}
        // A daemon of an earlier release does not know that request.
        Err(ClientError::Refused(_)) => return Ok(None),
        Err(error) => return Err(error.into()),
    }
    let hint = format!("{} now looks for {id} at {address}", status.node);
    console.note(&format!(
        "there is no master to change cluster.yaml: {hint}, and identifies it by its key. As soon \
         as there is a master, it updates cluster.yaml"
    ));
    Ok(Some(hint))
}

/// The edits that make up a change.
fn edits(socket: &ResolvedPath, change: &Change) -> Result<Vec<YamlEdit>, Failure> {
    // An invited node loses its pending promotion.
    let over = |id: &NodeId| ["becomes", "approval"].map(|key| YamlEdit::of_node(id, key, None));
    let role = |id: &NodeId, role: MemberRole| {
        let word = YamlValue::Word(names::of_role(role).to_owned());
        over(id).into_iter().chain([YamlEdit::of_node(id, "role", Some(word))]).collect()
    };
    Ok(match change {
        Change::Add(NewNode::Line(line)) => added(socket, line.clone())?,
        Change::Add(NewNode::Printed) => {
            let text = input::read(Path::new("-"))?;
            let line = yaml_edit::node_of(&text, "standard input").map_err(invalid)?;
            added(socket, line.or_with("role", names::of_role(MemberRole::Observer)))?
        }
        Change::Remove(id) => vec![YamlEdit::RemoveNode(id.clone())],
        Change::Promote(id) => role(id, MemberRole::Voter),
        Change::Demote(id) => role(id, MemberRole::Observer),
        Change::Set(id, keys) => {
            let set = |(key, value): &(&'static str, YamlValue)| {
                YamlEdit::of_node(id, key, Some(value.clone()))
            };
            let sets_role = keys.iter().any(|(key, _)| *key == "role");
            let mut edits = Vec::new();
            if sets_role {
                edits.extend(over(id));
            }
            edits.extend(keys.iter().map(set));
            edits
        }
        Change::Standby(id, span) => {
            let entry = overrides::entry(socket, Some(id), *span, false)?;
            entry.map(|it| YamlEdit::of_node(id, "standby", Some(it))).into_iter().collect()
        }
        Change::Online(id) => vec![YamlEdit::of_node(id, "standby", None)],
        Change::MaintenanceOn(span) | Change::Suspend(span) => {
            let stops = matches!(change, Change::Suspend(_));
            let entry = overrides::entry(socket, None, *span, stops)?;
            entry.map(|it| YamlEdit::at(&["maintenance"], Some(it))).into_iter().collect()
        }
        Change::Entries(edits) => edits.clone(),
        Change::MaintenanceOff => vec![YamlEdit::at(&["maintenance"], None)],
    })
}

/// The edit that adds the entry of a node, unless the document lists that very node: the same name,
/// key and disk.
fn added(socket: &ResolvedPath, line: YamlValue) -> Result<Vec<YamlEdit>, Failure> {
    let members = cluster::parse_agreed(&committed(socket)?.body, NAME).map_err(invalid)?.members;
    let YamlValue::Table(entries) = &line else {
        return Ok(vec![YamlEdit::AddItem("nodes", line)]);
    };
    let has = |wanted: &str, text: &str| {
        entries.iter().any(|(key, value)| match value {
            YamlValue::Text(value) | YamlValue::Word(value) => key == wanted && value == text,
            YamlValue::Whole(_)
            | YamlValue::Switch(_)
            | YamlValue::Table(_)
            | YamlValue::List(_) => false,
        })
    };
    let is_there = members.all().any(|member| {
        has("id", member.id.as_str())
            && has("key", &format!("SHA256:{}", member.pin))
            && has("storage", &member.storage.to_string())
    });
    Ok(if is_there { Vec::new() } else { vec![YamlEdit::AddItem("nodes", line)] })
}

/// Prints the warnings about `text` that do not apply to the text `before`.
fn warn(before: &str, text: &str, console: &mut Console<'_>) -> Result<(), ConfigError> {
    let notes = check(before, &ClusterDocument::parse(text, NAME)?, text, NAME)?;
    let known = ClusterDocument::parse(before, NAME).map(|it| warnings(&it)).unwrap_or_default();
    notes.iter().filter(|note| !known.contains(note)).for_each(|note| console.note(note));
    Ok(())
}

/// An entry from the command line has no line in cluster.yaml to point to.
fn invalid_change(change: &Change, problem: ConfigError) -> Failure {
    let Change::Entries(_) = change else { return invalid(problem) };
    let ConfigError { message, hint, needs_mapping, .. } = problem;
    let nested = needs_mapping.then_some("write nested keys with a dot, as in email.to=ADDRESS");
    let lines = [Some(message.as_str()), hint.as_deref(), nested];
    let why = lines.into_iter().flatten().collect::<Vec<_>>().join("\n  ");
    Failure::new(Exit::BadData, format!("nothing was changed: {why}"))
}

fn unwritten(error: YamlEditError) -> Failure {
    match error {
        YamlEditError::Wrong(problem) => invalid(problem),
        error @ (YamlEditError::Absent(_) | YamlEditError::ByHand(_)) => {
            Failure::new(Exit::No, format!("nothing was changed: {error}"))
        }
    }
}

/// A change that has been checked.
struct Next {
    /// The node that mastership moves to first, if it has to.
    transfer: Option<NodeId>,
    /// Whether that node's data may be older than the master's.
    is_forced: bool,
    steps: Vec<Step>,
}

impl Next {
    /// Reports what the change does to the quorum and to the text. Fails if it would do harm.
    fn check_impact(
        socket: &ResolvedPath,
        before: &DocumentReport,
        text: &str,
        flags: ChangeFlags,
        console: &mut Console<'_>,
    ) -> Result<Self, Failure> {
        warn_of_outdated_voters(socket, text, console)?;
        let members = |body: &str| {
            cluster::parse_agreed(body, NAME).map(|config| config.members).map_err(invalid)
        };
        let [old, new] = [members(&before.body)?, members(text)?];
        let changes_voters = plan::changes_voters(&old, &new);
        if changes_voters {
            console.note(&plan::arithmetic(&old, &new));
        }
        if flags.format == Format::Text {
            console.print(&difference(&before.body, text, ["committed", "wanted"]))?;
        }
        let status = client::status(socket, ANSWER_LIMIT)?;
        if changes_voters {
            refuse_lost_majority(&new, &status, flags)?;
        }
        let transfer = successor(&old, &new, &status, flags)?;
        let steps = plan::steps(&before.body, text).map_err(unwritten)?;
        Ok(Self { transfer, is_forced: flags.force, steps })
    }

    fn titles(&self) -> Vec<String> {
        let moved = self.transfer.iter().map(|to| format!("mastership moves to {to}"));
        moved.chain(self.steps.iter().map(|step| step.title.clone())).collect()
    }

    /// Prints the steps, for a dry run.
    fn show(&self, console: &mut Console<'_>) -> Outcome {
        if let Some(list) = run_plan::listed(&self.titles()) {
            console.note(&list);
        }
        Ok(Exit::Done)
    }

    /// Hands mastership over if necessary. Returns the number of steps that took.
    fn hand_over_first(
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

/// The master would refuse it too, but the user may know better if this node has few connections.
fn refuse_lost_majority(
    new: &Membership,
    status: &StatusReport,
    flags: ChangeFlags,
) -> Result<(), Failure> {
    let have = new.voters().filter(|member| is_heard(status, member)).count();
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

fn is_heard(status: &StatusReport, member: &Member) -> bool {
    let id = member.id.as_str();
    status.node == id || status.peers.iter().any(|peer| peer.heard && peer.id == id)
}

/// Moving mastership restarts what runs under it, so it needs a flag.
fn successor(
    old: &Membership,
    new: &Membership,
    status: &StatusReport,
    flags: ChangeFlags,
) -> Result<Option<NodeId>, Failure> {
    let Some(master) = &status.master else { return Ok(None) };
    let is_master = |member: &&Member| member.id.as_str() == master.id;
    if !old.all().any(|member| is_master(&member))
        || new.all().any(|m| is_master(&m) && m.may_lead())
    {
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
    let may_follow = |member: &&Member| {
        let before = old.find(&member.id);
        member.may_lead()
            && member.standby.is_none()
            && before.is_some_and(Member::may_lead)
            && is_heard(status, member)
    };
    match new.all().find(may_follow) {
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
