//! `quorate import --apply`: shows what an import adds to the cluster or to this node, tries it,
//! asks, and then adds it. What exists already is never replaced.

use std::io::{self, IsTerminal};
use std::time::Duration;

use quorate_cli::args::{Args, UsageError};
use quorate_cli::client::{self, ANSWER_LIMIT, ClientError, committed};
use quorate_cli::command::{DRY_RUN, Flag, WAIT, switch};
use quorate_cli::commands::services;
use quorate_cli::edit::propose::{self, DECIDED_WITHIN, TRY_EVERY, conclude, is_moved};
use quorate_cli::edit::rebase::answers_yes;
use quorate_cli::input::{self, invalid};
use quorate_cli::terminal::console::{Console, Format, Outcome};
use quorate_cli::terminal::diff::difference;
use quorate_cli::terminal::width::sanitized;
use quorate_config::settings::cluster::{ClusterDocument, PRIORITY_DEFAULT};
use quorate_config::settings::names::{abridged, count};
use quorate_config::settings::paths::{Paths, ResolvedPath};
use quorate_config::settings::service::ServiceAddress;
use quorate_config::settings::yaml_edit::{self, YamlEdit, YamlValue, changes};
use quorate_config::settings::{duration, service};
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::services::ServiceNodeReport;
use quorate_monitor::commands::probe::{probe_all, proposal_of_nodes};
use quorate_monitor::formats::ReportedOutcome;
use quorate_monitor::settings::FullSections;
use quorate_monitor::settings::Monitoring;
use quorate_monitor::settings::fragment;
use quorate_protocol::types::NodeId;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use serde_json::Value;

use super::keepalived::Imported;

/// With more checks than this, each probe gets only [`TIMEOUT_OF_MANY`].
const FEW_CHECKS_MAX: usize = 100;
const TIMEOUT_OF_MANY: Duration = Duration::from_secs(3);
/// Progress is reported after this many probes.
const PROGRESS_EVERY: usize = 100;

pub(super) const FLAGS: &[Flag] = &[
    switch("apply", "add it to the cluster, after a preview and a probe"),
    switch("force", "with --apply: do not ask"),
    switch("no-probe", "with --apply: do not probe the checks"),
    DRY_RUN,
    WAIT,
];

/// The flags of `--apply`.
#[derive(Clone, Copy)]
pub(super) struct ApplyFlags {
    is_forced: bool,
    is_probed: bool,
    is_dry_run: bool,
    timeout: Duration,
}

impl ApplyFlags {
    /// None without `--apply`.
    pub(super) fn parse(args: &mut Args) -> Result<Option<Self>, UsageError> {
        if !args.has("apply") {
            let other = FLAGS.iter().find(|flag| args.has(flag.long));
            return other
                .map_or(Ok(None), |it| Err(args.error(format!("--{} needs --apply", it.long))));
        }
        Ok(Some(Self {
            is_forced: args.has("force"),
            is_probed: !args.has("no-probe"),
            is_dry_run: args.has("dry-run"),
            timeout: args.duration("wait", DECIDED_WITHIN)?,
        }))
    }

    /// Adds the fragment `lines` to cluster.yaml, in one revision. `name` is that of its file.
    pub(super) fn add_checks(
        self,
        socket: &ResolvedPath,
        lines: &str,
        name: &str,
        console: &mut Console<'_>,
    ) -> Outcome {
        self.await_master(socket)?;
        let mut before = committed(socket)?;
        propose::require_secrets(&before.body)?;
        let mut merged = fragment::merge(&before.body, lines, name).map_err(invalid)?;
        merged.renamed.iter().for_each(|it| console.note(it));
        if merged.text == before.body {
            let report = propose::unchanged(socket, &before, self.timeout)?;
            if is_moved(&report) {
                return self.add_checks(socket, lines, name, console);
            }
            conclude(report, Format::Text, console)?;
            return kept(&merged.differences);
        }
        let document = ClusterDocument::parse(&merged.text, name).map_err(invalid)?;
        let warnings = propose::check(&before.body, &document, "", name).map_err(invalid)?;
        console.print(&difference(&before.body, &merged.text, ["committed", "wanted"]))?;
        let known = ClusterDocument::committed(&before.body).map_err(invalid)?;
        let known = propose::warnings(&known);
        warnings.iter().filter(|it| !known.contains(it)).for_each(|it| console.note(it));
        propose::warn_of_outdated_voters(socket, &merged.text, console)?;
        if let Some(settings) = &FullSections::of(&document).monitoring {
            self.try_checks(socket, &merged.text, settings, &merged.checks, console)?;
        }
        let [checks, contacts] = [(&merged.checks, "check"), (&merged.contacts, "contact")]
            .map(|(names, noun)| count(names.len(), noun));
        if !self.is_agreed(
            &format!("This adds {checks} and {contacts}"),
            &merged.differences,
            console,
        )? {
            return Ok(Exit::Done);
        }
        let asked = Stopwatch::start();
        loop {
            let left = asked.left_of(self.timeout);
            let report = propose::propose(socket, before.revision, &merged.text, left)?;
            if !is_moved(&report) || left.is_zero() {
                conclude(report, Format::Text, console)?;
                break;
            }
            pause(TRY_EVERY);
            before = committed(socket)?;
            let again = fragment::merge(&before.body, lines, name).map_err(invalid)?;
            if again.checks.iter().any(|check| !merged.checks.contains(check)) {
                return Err(unchanged(
                    Exit::No,
                    "another edit has removed checks: repeat the command",
                ));
            }
            merged = again;
        }
        if let Some(contact) = merged.contacts.first() {
            console.note(&format!("next: test each new contact: quorate contact test '{contact}'"));
        }
        kept(&merged.differences)
    }

    /// Adds the services of a keepalived.conf to this node, and its election settings to the
    /// cluster.
    pub(super) fn add_services(
        self,
        paths: &Paths,
        imported: &Imported,
        console: &mut Console<'_>,
    ) -> Outcome {
        if paths.socket.remote.is_some() {
            return Err(unchanged(Exit::Usage, "services are files of each node: run this there"));
        }
        let mut new = Vec::new();
        let mut differences = Vec::new();
        let mut is_fine = true;
        for (name, text) in &imported.services {
            let path = services::file_of(paths, name);
            if !path.exists() {
                is_fine &= services::preview(paths, name, ["", text], console)?;
                new.push((name, text));
            } else if service::parse(name, &input::read(&path)?, "")
                != service::parse(name, text, "")
            {
                differences.push(path.display().to_string());
            }
        }
        if !is_fine {
            let why = "this node could not run the service; without --apply, it is only printed";
            return Err(unchanged(Exit::No, why));
        }
        let edits = match client::status(&paths.socket, ANSWER_LIMIT) {
            Err(ClientError::NotRunning(_)) => {
                console.note(
                    "the daemon is not running: repeat this later, for the election settings",
                );
                Vec::new()
            }
            status => {
                status?;
                self.await_master(&paths.socket)?;
                let status = client::status(&paths.socket, ANSWER_LIMIT)?;
                for (name, text) in &new {
                    refuse_difference(name, text, imported, &status)?;
                }
                election(&paths.socket, &status.node, imported, &mut differences, console)?
            }
        };
        if new.is_empty() && edits.is_empty() {
            console.note("nothing to do");
            return kept(&differences);
        }
        let services = count(new.len(), "service");
        let settings = count(edits.len(), "election setting");
        if !self.is_agreed(
            &format!("This adds {services} and {settings}"),
            &differences,
            console,
        )? {
            return Ok(Exit::Done);
        }
        if !edits.is_empty() {
            conclude(
                propose::edited(&paths.socket, |_| Ok(edits.clone()))?,
                Format::Text,
                console,
            )?;
        }
        for (name, text) in &new {
            services::install(paths, name, ["", text], console)?;
        }
        if !new.is_empty() && !edits.is_empty() {
            console
                .note("note: a pull copies no priority: import on each node that ran keepalived");
        }
        kept(&differences)
    }

    /// So that the user does not wait for probes of what cannot be committed.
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

    /// Probes the checks with these `names`, and reports those that would alert.
    fn try_checks(
        self,
        socket: &ResolvedPath,
        body: &str,
        settings: &Monitoring,
        names: &[String],
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let mut probed = Vec::new();
        let mut paused = Vec::new();
        let mut beats = Vec::new();
        for name in names {
            if settings.config.checks.get(&**name).is_some_and(|it| it.is_paused) {
                paused.push(name.as_str());
            } else if settings.check(name).is_some_and(|it| it.probe.is_none()) {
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
        let bodies = fragment::for_probes(body, settings, &probed, timeout_max);
        let mut failing = Vec::new();
        let mut not_up = 0;
        let mut done = 0;
        let mut proposals = Vec::new();
        let checks = probed.into_iter().zip(bodies.into_iter().map(Some)).collect();
        probe_all(socket, checks, &|_| false, &mut |report| {
            done += 1;
            if done % PROGRESS_EVERY == 0 && done < total {
                console.note(&format!("{done} of {total} are probed"));
            }
            proposals.extend(proposal_of_nodes(settings, &report));
            let bad: Vec<_> =
                report.probes.iter().filter(|it| it.outcome != ReportedOutcome::Up).collect();
            not_up += usize::from(!bad.is_empty());
            for (index, first) in bad.iter().enumerate() {
                let outcome = &first.outcome;
                let check = &report.check;
                let reason = &first.reason;
                if bad[..index].iter().all(|it| it.outcome != *outcome) {
                    let same = bad.iter().filter(|it| it.outcome == *outcome);
                    let nodes: Vec<_> = same.map(|it| it.node.as_str()).collect();
                    failing.push(format!("{outcome:<8}{check}, at {}: {reason}", nodes.join(", ")));
                }
            }
            Ok(())
        })
        .map_err(|it| {
            unchanged(it.exit, &format!("{}; --no-probe skips the probes", it.message))
        })?;
        failing.iter().try_for_each(|line| console.print(&(sanitized(line) + "\n")))?;
        if !failing.is_empty() {
            console.note(&format!(
                "warning: {not_up} of {total} are not up on every node. What is down will alert at \
                 once, unless it has `paused: true` in the file"
            ));
        } else if total > 0 {
            console.note("all are up");
        }
        if !proposals.is_empty() {
            console.note(
                "only some nodes reach these targets. If the others are not meant to, run this \
                 after the import:",
            );
            proposals.iter().for_each(|command| console.note(&format!("  {command}")));
        }
        let remarks =
            [(paused, "paused, and not probed"), (beats, "down unless a job reports in time")];
        for (names, remark) in remarks.iter().filter(|it| !it.0.is_empty()) {
            console.note(&format!("{remark}: {}", abridged(names, names.len())));
        }
        Ok(())
    }

    /// Asks for consent to `what`. It is false only in a dry run.
    fn is_agreed(
        self,
        what: &str,
        differences: &[String],
        console: &mut Console<'_>,
    ) -> Result<bool, Failure> {
        differences.iter().for_each(|it| console.note(&format!("exists, differs and stays: {it}")));
        console.note(&format!("{what}."));
        if self.is_dry_run || self.is_forced {
            return Ok(!self.is_dry_run);
        }
        if !io::stdin().is_terminal() {
            return Err(unchanged(Exit::NeedsForce, "there is no terminal to ask on; add --force"));
        }
        answers_yes("Go on? [y/N]", console)?
            .then_some(true)
            .ok_or_else(|| unchanged(Exit::No, "declined"))
    }
}

/// Each machine has its own keepalived.conf, but all nodes need the same service. Otherwise one
/// node would be told to pull the other's file, and with it arguments that were not meant for it.
fn refuse_difference(
    name: &str,
    text: &str,
    imported: &Imported,
    status: &StatusReport,
) -> Result<(), Failure> {
    let own = service::parse(name, text, "").map_err(invalid)?;
    let master = status.master.as_ref().map(|it| it.id.as_str());
    for theirs in status.services.iter().filter(|it| !it.removed) {
        let others = theirs.nodes.iter().filter(|it| it.node != status.node && it.digest.is_some());
        let best = others.max_by_key(|it| (!it.differs, Some(it.node.as_str()) == master));
        let Some(ServiceNodeReport { node, digest, .. }) = best else { continue };
        let other = &theirs.name;
        let is_same = digest.as_ref() == Some(&own.digest);
        let is_shared = |it: &ServiceAddress| {
            it.link().is_none() && theirs.addresses.contains(&it.ip.to_string())
        };
        let why = if other == name && !is_same {
            format!(
                "the service {name} differs from that of {node}, and all nodes need the same one; \
                 quorate service pull {name} --dry-run shows that one\n  \
                 If a script gets the address of the other machine, let it read \
                 QUORATE_MASTER_ADDRESS instead, and remove that argument here and in the service \
                 file on {node}. Then repeat the command"
            )
        } else if imported.services.iter().all(|it| it.0 != *other)
            && (is_same || own.addresses.iter().any(is_shared))
        {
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

/// Shows and returns the edits for those election settings that cluster.yaml does not have yet.
fn election(
    socket: &ResolvedPath,
    node: &str,
    imported: &Imported,
    differences: &mut Vec<String>,
    console: &mut Console<'_>,
) -> Result<Vec<YamlEdit>, Failure> {
    let body = committed(socket)?.body;
    let tree: Value =
        serde_json::from_slice(changes::as_json(&body).as_bytes()).unwrap_or_default();
    let mut edits = Vec::new();
    for (key, word) in [("policy", "priority"), ("failback", &imported.failback)] {
        let present = &tree["election"][key];
        if present.is_null() {
            edits.push(YamlEdit::at(&["election", key], Some(YamlValue::Word(word.into()))));
        } else if present != word {
            differences.push(format!("`{key}` of `election`, which would be {word}"));
        }
    }
    let own = tree["nodes"].as_array().and_then(|all| all.iter().find(|it| it["id"] == node));
    let present = own.and_then(|it| it["priority"].as_u64());
    if let Some((id, wanted)) = NodeId::new(node).zip(imported.priority.map(u64::from))
        && wanted != present.unwrap_or(PRIORITY_DEFAULT.into())
    {
        match present {
            None => edits.push(YamlEdit::of_node(&id, "priority", Some(YamlValue::Whole(wanted)))),
            Some(_) => differences.push(format!("`priority` of {id}, which would be {wanted}")),
        }
    }
    let text =
        yaml_edit::write(&body, &edits).map_err(|it| unchanged(Exit::No, &it.to_string()))?;
    console.print(&difference(&body, &text, ["committed", "wanted"]))?;
    Ok(edits)
}

/// The outcome of an import that has left these `differences`.
fn kept(differences: &[String]) -> Outcome {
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

fn unchanged(exit: Exit, why: &str) -> Failure {
    Failure::new(exit, format!("nothing was changed: {why}"))
}
