//! `quorate import --apply`, which adds the result of an import to the cluster or to this node. It
//! shows a preview, tests the new checks or services, and asks for confirmation first. Existing
//! entries are never replaced.

use std::io::{self, IsTerminal};
use std::time::Duration;

use quorate_cli::args::{Args, UsageError};
use quorate_cli::command::{DRY_RUN, Flag, WAIT, switch};
use quorate_cli::commands::services::{self, FileChange};
use quorate_cli::edit::current::CurrentDocument;
use quorate_cli::edit::propose::{self, DECIDED_WITHIN, TRY_EVERY, conclude, is_moved};
use quorate_cli::edit::rebase::ask_yes_or_no;
use quorate_cli::edit::review;
use quorate_cli::terminal::console::{Console, Format, Outcome};
use quorate_cli::terminal::diff::difference;
use quorate_cli::terminal::width::sanitized;
use quorate_client::client::{self, ANSWER_LIMIT, ClientError};
use quorate_client::input::{self, invalid};
use quorate_monitor::commands::probe::{probe_all, proposal_of_nodes};
use quorate_monitor::formats::{ProbesReport, ReportedOutcome};
use quorate_monitor::settings::{self, Monitoring, fragment};
use quorate_protocol::types::NodeId;
use quorate_settings::cluster::{ClusterDocument, PRIORITY_DEFAULT};
use quorate_settings::edited::EditedDocument;
use quorate_settings::names::{abridged, count};
use quorate_settings::paths::{Paths, ResolvedPath};
use quorate_settings::service::ServiceAddress;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue, changes};
use quorate_settings::{ConfigError, duration, service};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::StatusReport;
use quorate_wire::services::ServiceNodeReport;
use serde_json::Value;

use super::default_contacts;
use super::keepalived::Imported;

/// If an import has more checks than this, the timeout of each trial probe is limited to
/// [`TIMEOUT_OF_MANY`].
const FEW_CHECKS_MAX: usize = 100;
const TIMEOUT_OF_MANY: Duration = Duration::from_secs(3);
/// The number of probed checks between two progress messages.
const PROGRESS_EVERY: usize = 100;

pub(super) const FLAGS: &[Flag] = &[
    switch("apply", "add it to the cluster, after a preview and a probe"),
    switch("force", "with --apply: do not ask"),
    switch("no-probe", "with --apply: do not probe the checks"),
    switch("no-default", "with --apply: do not choose a default contact"),
    DRY_RUN,
    WAIT,
];

/// The command-line flags that control `import --apply`.
#[derive(Clone, Copy)]
pub(super) struct ApplyFlags {
    /// Whether to skip the confirmation.
    is_forced: bool,
    /// Whether to probe the new checks before adding them.
    is_probed: bool,
    /// Whether to choose a default contact if the cluster has none.
    chooses_default: bool,
    is_dry_run: bool,
    /// How long to wait for a master, and for the edit to be committed.
    timeout: Duration,
}

impl ApplyFlags {
    /// Parses the flags. Returns `None` if `--apply` was not given.
    pub(super) fn parse(args: &mut Args) -> Result<Option<Self>, UsageError> {
        if !args.has("apply") {
            if let Some(flag) = FLAGS.iter().find(|flag| args.has(flag.long)) {
                return Err(args.error(format!("--{} needs --apply", flag.long)));
            }
            return Ok(None);
        }

        Ok(Some(Self {
            is_forced: args.has("force"),
            is_probed: !args.has("no-probe"),
            chooses_default: !args.has("no-default"),
            is_dry_run: args.has("dry-run"),
            timeout: args.duration("wait", DECIDED_WITHIN)?,
        }))
    }

    /// Merges the YAML fragment `lines` into cluster.yaml as a single revision. `name` is the
    /// fragment's file name, for error messages. [`default_contacts::add`] describes `marked`.
    pub(super) fn add_checks(
        self,
        socket: &ResolvedPath,
        lines: &str,
        name: &str,
        marked: Option<&[String]>,
        console: &mut Console<'_>,
    ) -> Outcome {
        let merge = |before: &CurrentDocument| -> Result<_, Failure> {
            let mut merged =
                fragment::merge(&before.document.source, lines, name).map_err(invalid)?;
            let note = if self.chooses_default {
                default_contacts::add(&mut merged, marked)?
            } else {
                None
            };
            Ok((merged, note))
        };

        self.await_master(socket)?;
        let mut before = CurrentDocument::of(socket)?;
        before.require_secrets()?;
        let (mut merged, default_note) = merge(&before)?;
        for message in &merged.renamed {
            console.note(message);
        }

        // This node's copy of cluster.yaml already has everything that the import would add. But
        // the copy may be outdated, so ask the cluster, and start again if there is a newer
        // revision.
        if merged.text == before.report.body {
            let report = propose::unchanged(socket, &before.report, self.timeout)?;
            if is_moved(&report) {
                return self.add_checks(socket, lines, name, marked, console);
            }
            conclude(report, Format::Text, console)?;
            return report_conflicts(&merged.differences);
        }

        let document = preview(&before.document, &merged.text, name, console)?;
        self.try_checks(socket, &document, &merged.checks, console)?;

        if let Some(note) = &default_note {
            console.note(note);
        }
        let checks = count(merged.checks.len(), "check");
        let contacts = count(merged.contacts.len(), "contact");
        let summary = format!("This adds {checks} and {contacts}");
        if !self.confirm(&summary, &merged.differences, console)? {
            return Ok(Exit::Done);
        }

        // Propose the edit. If another edit is committed first, merge again and retry.
        let asked = Stopwatch::start();
        loop {
            let left = asked.left_of(self.timeout);
            let report = propose::propose(socket, before.report.revision, &merged.text, left)?;
            if !is_moved(&report) || left.is_zero() {
                conclude(report, Format::Text, console)?;
                break;
            }

            pause(TRY_EVERY);
            before.refresh(socket)?;
            let (again, again_note) = merge(&before)?;

            // Fail if the new merge would add a check that the user has not seen in the preview.
            // That happens if cluster.yaml had the check at the time of the preview, and the
            // concurrent edit has removed it.
            if again.checks.iter().any(|check| !merged.checks.contains(check)) {
                return Err(unchanged(
                    Exit::No,
                    "another edit has removed checks: repeat the command",
                ));
            }
            if again_note != default_note {
                let why = "another edit has changed the default contacts: repeat the command";
                return Err(unchanged(Exit::No, why));
            }
            merged = again;
        }

        if let Some(contact) = merged.contacts.first() {
            console.note(&format!("next: test each new contact: quorate contact test '{contact}'"));
        }
        report_conflicts(&merged.differences)
    }

    /// Applies the result of converting a keepalived.conf: adds its services to this node, and its
    /// election settings to cluster.yaml.
    pub(super) fn add_services(
        self,
        paths: &Paths,
        imported: &Imported,
        console: &mut Console<'_>,
    ) -> Outcome {
        if paths.socket.remote.is_some() {
            return Err(unchanged(Exit::Usage, "services are files of each node: run this there"));
        }

        // Preview the new service files, and collect the existing ones that differ.
        let mut new_services = Vec::new();
        let mut differences = Vec::new();
        let mut can_run = true;
        for (name, text) in &imported.services {
            let path = services::file_of(paths, name);
            if !path.exists() {
                can_run &= FileChange { name, old: "", new: text }.preview(paths, console)?;
                new_services.push((name, text));
                continue;
            }

            let existing = service::parse(name, &input::read(&path)?, "");
            if existing != service::parse(name, text, "") {
                differences.push(path.display().to_string());
            }
        }

        if !can_run {
            let why = "this node could not run the service; without --apply, it is only printed";
            return Err(unchanged(Exit::No, why));
        }

        // The election settings are part of cluster.yaml, which can be edited only through a
        // running daemon.
        let edits = match client::status(&paths.socket, ANSWER_LIMIT) {
            Err(ClientError::NotRunning(_)) => {
                console.note(
                    "the daemon is not running: repeat this later, for the election settings",
                );
                Vec::new()
            }
            Err(error) => return Err(error.into()),
            Ok(_) => {
                // Wait for a master. Then request the status again, because it may have changed
                // during the wait.
                self.await_master(&paths.socket)?;
                let status = client::status(&paths.socket, ANSWER_LIMIT)?;
                for (name, text) in &new_services {
                    refuse_difference(name, text, imported, &status)?;
                }
                election_edits(&paths.socket, &status.node, imported, &mut differences, console)?
            }
        };

        if new_services.is_empty() && edits.is_empty() {
            console.note("nothing to do");
            return report_conflicts(&differences);
        }

        let services = count(new_services.len(), "service");
        let settings = count(edits.len(), "election setting");
        let summary = format!("This adds {services} and {settings}");
        if !self.confirm(&summary, &differences, console)? {
            return Ok(Exit::Done);
        }

        if !edits.is_empty() {
            let report = propose::edited(&paths.socket, |_| Ok(edits.clone()))?;
            conclude(report, Format::Text, console)?;
        }

        for (name, text) in &new_services {
            FileChange { name, old: "", new: text }.install(paths, console)?.require_current()?;
        }

        if !new_services.is_empty() && !edits.is_empty() {
            console
                .note("note: a pull copies no priority: import on each node that ran keepalived");
        }
        report_conflicts(&differences)
    }

    /// Waits until the cluster has a master, except in a dry run. Callers do this before the
    /// probes, so that the user does not wait for probes when the edit cannot be committed anyway.
    fn await_master(self, socket: &ResolvedPath) -> Result<(), Failure> {
        let asked = Stopwatch::start();
        while !self.is_dry_run && client::status(socket, ANSWER_LIMIT)?.master.is_none() {
            if asked.left_of(self.timeout).is_zero() {
                return Err(unchanged(
                    Exit::TryAgain,
                    "there is no master; `quorate status` shows why",
                ));
            }
            pause(TRY_EVERY);
        }
        Ok(())
    }

    /// Probes the checks called `names` once from all nodes, and reports those that would alert.
    /// `document` is cluster.yaml with the new checks.
    fn try_checks(
        self,
        socket: &ResolvedPath,
        document: &ClusterDocument,
        names: &[String],
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let Some(settings) = settings::of(document) else { return Ok(()) };

        // Paused checks are not probed. Neither are `beat` checks, which have no target and only
        // wait for a job to report in.
        let mut probed = Vec::new();
        let mut paused = Vec::new();
        let mut beats = Vec::new();
        for name in names {
            if settings.config.checks.get(&**name).is_some_and(|check| check.is_paused) {
                paused.push(name.as_str());
            } else if settings.check(name).is_some_and(|check| check.probe.is_none()) {
                beats.push(name.as_str());
            } else if self.is_probed {
                probed.push(name.clone());
            }
        }

        let total = probed.len();
        let is_many = probed.len() > FEW_CHECKS_MAX;
        if total > 0 {
            let limit = format!(", for at most {} each", duration::show(TIMEOUT_OF_MANY));
            let limit = if is_many { &limit } else { "" };
            console.note(&format!("probing {} from all nodes{limit}", count(total, "check")));
        }

        let timeout_max = if is_many { TIMEOUT_OF_MANY } else { Duration::MAX };
        let bodies = fragment::for_probes(document, &probed, timeout_max);

        // Pair each check with a minimal cluster.yaml that defines it. The closure tells
        // `probe_all` whether a check is a `beat` (heartbeat) check. Those were filtered out above,
        // so it always returns false.
        let checks = probed.into_iter().zip(bodies.into_iter().map(Some)).collect();
        let mut results = TrialResults::default();
        probe_all(socket, checks, &|_| false, &mut |report| {
            results.add(settings, &report);
            let done = results.done;
            if done % PROGRESS_EVERY == 0 && done < total {
                console.note(&format!("{done} of {total} are probed"));
            }
            Ok(())
        })
        .map_err(|failure| {
            unchanged(failure.exit, &format!("{}; --no-probe skips the probes", failure.message))
        })?;
        results.print(total, console)?;

        let remarks =
            [(paused, "paused, and not probed"), (beats, "down unless a job reports in time")];
        for (names, remark) in &remarks {
            if !names.is_empty() {
                console.note(&format!("{remark}: {}", abridged(names, names.len())));
            }
        }
        Ok(())
    }

    /// Prints the summary `what` and the `differences`, and asks the user for confirmation. Returns
    /// true if the import may proceed, and false in a dry run. If the user declines, the result is
    /// an error.
    fn confirm(
        self,
        what: &str,
        differences: &[String],
        console: &mut Console<'_>,
    ) -> Result<bool, Failure> {
        for entry in differences {
            console.note(&format!("exists, differs and stays: {entry}"));
        }
        console.note(&format!("{what}."));

        if self.is_dry_run {
            return Ok(false);
        }
        if self.is_forced {
            return Ok(true);
        }
        if !io::stdin().is_terminal() {
            return Err(unchanged(Exit::NeedsForce, "there is no terminal to ask on; add --force"));
        }

        if ask_yes_or_no("Go on? [y/N]", console)? {
            Ok(true)
        } else {
            Err(unchanged(Exit::No, "declined"))
        }
    }
}

/// Reviews the edit from `before` to the merged `text`, shows it, and returns the new document.
/// `name` is the name of the imported file.
fn preview(
    before: &ClusterDocument,
    text: &str,
    name: &str,
    console: &mut Console<'_>,
) -> Result<ClusterDocument, Failure> {
    // The user has not seen the merged text, so its line numbers would mislead.
    let refusal = |problem| invalid(ConfigError { line: None, column: None, ..problem });
    let edited = EditedDocument::of_text(before, text, name).map_err(refusal)?;
    let review = review::accepted(before, &edited).map_err(refusal)?;

    console.print(&difference(&before.source, &edited.document.source, ["committed", "wanted"]))?;
    review::show_warnings(&review, console);
    review::show_consequences(&review, console);
    Ok(edited.document)
}

/// The results of probing the imported checks before they are added.
#[derive(Default)]
struct TrialResults {
    /// The number of checks that have been probed.
    done: usize,
    /// The number of checks for which at least one node reported an outcome other than "up".
    not_up: usize,
    /// The lines that describe the failures.
    failing: Vec<String>,
    /// Suggested commands for the user. Each would restrict a check to the nodes that could reach
    /// its target.
    proposals: Vec<String>,
}

impl TrialResults {
    /// Adds the probe results of one check, which `report` holds for all nodes.
    fn add(&mut self, settings: &Monitoring, report: &ProbesReport) {
        self.done += 1;
        self.proposals.extend(proposal_of_nodes(settings, report));

        let failures: Vec<_> =
            report.probes.iter().filter(|probe| probe.outcome != ReportedOutcome::Up).collect();
        if !failures.is_empty() {
            self.not_up += 1;
        }

        // Write one line for each distinct outcome. The line lists all nodes that had this outcome,
        // and shows the reason that the first such node gave.
        let check = &report.check;
        for (index, failure) in failures.iter().enumerate() {
            let outcome = &failure.outcome;
            let has_line = failures[..index].iter().any(|earlier| earlier.outcome == *outcome);
            if has_line {
                continue;
            }

            let same = failures.iter().filter(|probe| probe.outcome == *outcome);
            let nodes: Vec<_> = same.map(|probe| probe.node.as_str()).collect();
            let reason = &failure.reason;
            self.failing.push(format!("{outcome:<8}{check}, at {}: {reason}", nodes.join(", ")));
        }
    }

    /// Prints the failures, a summary for the `total` checks, and the proposed commands.
    fn print(&self, total: usize, console: &mut Console<'_>) -> Result<(), Failure> {
        for line in &self.failing {
            console.print(&(sanitized(line) + "\n"))?;
        }

        if !self.failing.is_empty() {
            let not_up = self.not_up;
            console.note(&format!(
                "warning: {not_up} of {total} are not up on every node. What is down will alert at \
                 once, unless it has `paused: true` in the file"
            ));
        } else if total > 0 {
            console.note("all are up");
        }

        if !self.proposals.is_empty() {
            console.note(
                "only some nodes reach these targets. If the others are not meant to, run this \
                 after the import:",
            );
            for command in &self.proposals {
                console.note(&format!("  {command}"));
            }
        }
        Ok(())
    }
}

/// Fails if another node already has the imported service with a different definition or under a
/// different name.
///
/// Each machine has its own keepalived.conf, but all nodes need the same service file. If the
/// imports on two machines produced different files, quorate would later advise the user to copy
/// one over the other. One machine would then run its scripts with arguments that were meant for
/// the other.
fn refuse_difference(
    name: &str,
    text: &str,
    imported: &Imported,
    status: &StatusReport,
) -> Result<(), Failure> {
    let own = service::parse(name, text, "").map_err(invalid)?;
    let master = status.master.as_ref().map(|master| master.id.as_str());

    for theirs in status.services.iter().filter(|service| !service.removed) {
        // Choose one other node, in order to compare its copy of the service with the imported one.
        // Prefer the nodes that have the cluster's current version of the service file. Among
        // those, prefer the master.
        let others =
            theirs.nodes.iter().filter(|peer| peer.node != status.node && peer.digest.is_some());
        let best = others.max_by_key(|peer| (!peer.differs, Some(peer.node.as_str()) == master));
        let Some(ServiceNodeReport { node, digest, .. }) = best else { continue };

        // The other node may have the imported service under a different name. Recognize it by an
        // equal definition (`is_same`) or by a shared IP address. Ignore link-local addresses,
        // which unrelated services may share.
        let other = &theirs.name;
        let is_same = digest.as_ref() == Some(&own.digest);
        let shares_address = own.addresses.iter().any(|address: &ServiceAddress| {
            address.link().is_none() && theirs.addresses.contains(&address.ip.to_string())
        });
        let is_name_imported =
            imported.services.iter().any(|(imported_name, _)| imported_name == other);

        let why = if other == name && !is_same {
            format!(
                "the service {name} differs from that of {node}, and all nodes need the same one; \
                 quorate service pull {name} --dry-run shows that one\n  \
                 If a script gets the address of the other machine, let it read \
                 QUORATE_MASTER_ADDRESS instead, and remove that argument here and in the service \
                 file on {node}. Then repeat the command"
            )
        } else if !is_name_imported && (is_same || shares_address) {
            format!(
                "{node} has the service {name} under the name {other}, and all nodes need the same \
                 one: give the instance the same name as in keepalived.conf on {node}, and repeat \
                 the command"
            )
        } else {
            continue;
        };

        return Err(unchanged(Exit::No, &why));
    }
    Ok(())
}

/// Prints and returns the edits that add the imported election settings to cluster.yaml. A setting
/// that already has another value is left alone, and is added to `differences`.
fn election_edits(
    socket: &ResolvedPath,
    node: &str,
    imported: &Imported,
    differences: &mut Vec<String>,
    console: &mut Console<'_>,
) -> Result<Vec<YamlEdit>, Failure> {
    let before = CurrentDocument::of(socket)?.document;
    let tree: Value =
        serde_json::from_slice(changes::as_json(&before.source).as_bytes()).unwrap_or_default();

    let mut edits = Vec::new();
    for (key, imported_value) in [("policy", "priority"), ("failback", &imported.failback)] {
        let present = &tree["election"][key];
        if present.is_null() {
            edits.push(YamlEdit::at(
                &["election", key],
                Some(YamlValue::Word(imported_value.into())),
            ));
        } else if present != imported_value {
            differences.push(format!("`{key}` of `election`, which would be {imported_value}"));
        }
    }

    // Set this node's priority, unless it already has the imported one.
    let own = tree["nodes"].as_array().and_then(|all| all.iter().find(|entry| entry["id"] == node));
    let present = own.and_then(|entry| entry["priority"].as_u64());
    if let Some(id) = NodeId::new(node)
        && let Some(wanted) = imported.priority.map(u64::from)
        && wanted != present.unwrap_or(PRIORITY_DEFAULT.into())
    {
        match present {
            None => edits.push(YamlEdit::of_node(&id, "priority", Some(YamlValue::Whole(wanted)))),
            Some(_) => differences.push(format!("`priority` of {id}, which would be {wanted}")),
        }
    }

    let edited = EditedDocument::of_keys(&before, &edits)
        .map_err(|error| unchanged(Exit::No, &error.to_string()))?;
    console.print(&difference(&before.source, &edited.document.source, ["committed", "wanted"]))?;
    Ok(edits)
}

/// Returns the final outcome of an import. It is an error if `differences` lists existing entries
/// that differ from the imported ones.
fn report_conflicts(differences: &[String]) -> Outcome {
    if differences.is_empty() {
        return Ok(Exit::Done);
    }
    let message = format!(
        "these exist already, and differ from the file; remove one to replace it, or rename it to \
         keep both, and repeat the command:\n  {}",
        differences.join("\n  ")
    );
    Err(Failure::new(Exit::No, message))
}

/// Creates an error which says that nothing was changed, and why.
fn unchanged(exit: Exit, why: &str) -> Failure {
    Failure::new(exit, format!("nothing was changed: {why}"))
}
