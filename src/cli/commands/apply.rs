//! `quorate apply`: shows what would change in cluster.yaml, proposes it, and reports the outcome.

use std::path::PathBuf;
use std::time::Duration;

use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::extension::refuse_fragment;
use quorate_config::settings::extension::unrecognized_renames;
use quorate_config::settings::operators::with_logins_of;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::settings::{cluster, destination, masks};
use quorate_config::wire::control::DocumentReport;
use quorate_system::failure::{Exit, Failure};

use crate::args::{Args, UsageError};
use crate::client::{self, committed};
use crate::command::CommandGroup::Control;
use crate::command::{
    CommandSpec, EDITING, JSON, Operand, Parsed, REBASE, WAIT, action, option, spec, switch,
};
use crate::edit::lock::EditLock;
use crate::edit::propose::{
    DECIDED_WITHIN, check, comparable, conclude, is_moved, require_secrets, unchanged,
    warn_of_outdated_voters,
};
use crate::edit::readmission::without_revoked;
use crate::edit::rebase::{self, Draft, RebaseMode};
use crate::edit::run_plan::{self, StepCounter};
use crate::input::{self, invalid};
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::diff::difference;

pub(super) const APPLY: CommandSpec = CommandSpec {
    operand: Operand::Optional("FILE"),
    flags: &[
        switch("dry-run", "only show what would change"),
        option("revision", "N", "base of FILE; without FILE, the revision to restore"),
        REBASE,
        switch("readmit", "also restore revoked credentials"),
        WAIT,
        JSON,
    ],
    about: "Replaces cluster.yaml with FILE, which must be complete, and prints the\n\
            changes. `-` is standard input. You can run this command on any node. The edit\n\
            is committed when a majority of the voters has it on disk.\n\n\
            One edit can add or remove only one voter. Larger changes are split into\n\
            steps, in which new nodes start as observers.\n\n\
            If two people edit at the same time, the second edit is rejected, and both\n\
            changes are shown. --rebase merges the edits if they changed different lines.\n\
            With --revision N, FILE is accepted only if the cluster is still at revision\n\
            N.\n\n\
            Without FILE, --revision N restores revision N as a new revision. `quorate\n\
            history --documents` lists the revisions that this node has. Operators,\n\
            invitations, nodes and keys that were revoked are left out with a warning,\n\
            unless you give --readmit. Passwords of operators always stay as they are.",
    exits: EDITING,
    examples: "quorate apply cluster.yaml --dry-run\n\
               quorate apply --revision 12  # goes back to that revision",
    ..spec("apply", Control, "replace cluster.yaml with a file", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let options = ApplyOptions::parse(args)?;
    action(move |paths, console| apply(&paths.socket, &options, console))
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ApplyOptions {
    /// The new text of the document.
    pub text: ApplySource,
    /// Only show what would change.
    pub dry_run: bool,
    /// Whether to merge it with what others changed meanwhile.
    pub rebase: bool,
    /// Whether it may bring back revoked credentials.
    pub readmit: bool,
    /// How long to retry while no decision is possible.
    pub timeout: Duration,
    /// The output format.
    pub format: Format,
}

/// The new text of the document.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ApplySource {
    File {
        /// Its path, or `-`.
        path: PathBuf,
        /// The content revision on which it is based; the current one if missing.
        made_from: Option<u64>,
    },
    /// The document as it was at this content revision.
    Revision(u64),
}

impl ApplyOptions {
    pub fn parse(args: &mut Args) -> Result<Self, UsageError> {
        let text = match (args.operands.pop(), args.revision()?) {
            (Some(file), made_from) => ApplySource::File { path: PathBuf::from(file), made_from },
            (None, Some(revision)) if args.has("rebase") => {
                return Err(args.error(format!(
                    "--rebase needs FILE: without it, --revision {revision} restores that revision \
                 unchanged"
                )));
            }
            (None, Some(revision)) => ApplySource::Revision(revision),
            (None, None) => {
                let wrong = "FILE is missing: a complete cluster.yaml, or -; or use --revision N to \
                         restore a revision";
                return Err(args.error(wrong));
            }
        };
        Ok(Self {
            text,
            dry_run: args.has("dry-run"),
            rebase: args.has("rebase"),
            readmit: args.has("readmit"),
            timeout: args.duration("wait", DECIDED_WITHIN)?,
            format: args.format(),
        })
    }
}

fn apply(socket: &ResolvedPath, options: &ApplyOptions, console: &mut Console<'_>) -> Outcome {
    let (text, name) = wanted(socket, &options.text)?;
    let document = ClusterDocument::parse(&text, &name)
        .map_err(|problem| invalid(refuse_fragment(&text, &name).err().unwrap_or(problem)))?;
    let _lock = EditLock::take(socket, options.timeout);
    apply_text(socket, options, &document, &text, name, console)
}

/// `given` is the text of `document`.
fn apply_text(
    socket: &ResolvedPath,
    options: &ApplyOptions,
    document: &ClusterDocument,
    given: &str,
    name: String,
    console: &mut Console<'_>,
) -> Outcome {
    let mut now = comparable(committed(socket)?);
    let notes = check(&now.body, document, given, &name).map_err(invalid)?;
    let mut base = base(socket, &options.text, &now);
    let known = &base.as_ref().unwrap_or(&now).body;
    let text = masks::restored(given, known);
    if masks::has_masks(&text) {
        require_secrets(&now.body)?;
    }
    destination::refuse_moved_masks(given, known, &name).map_err(invalid)?;
    let mut text = cluster::usual_spelling(&text, &name).map_err(invalid)?;
    let guarded = |present: &DocumentReport, text: String, console: &mut Console<'_>| {
        let text = with_logins_of(&text, &present.body)
            .map_err(|error| Failure::new(Exit::No, format!("nothing was changed: {error}")))?;
        if options.readmit { Ok(text) } else { without_revoked(socket, present, text, console) }
    };
    // A text on an earlier base is rejected, or merged with the revocations since then.
    if base.as_ref().map_or_else(|unknown| *unknown, |base| base.revision) >= now.revision {
        text = guarded(&now, text, console)?;
    }
    if text == now.body {
        let report = unchanged(socket, &now, options.timeout)?;
        if is_moved(&report) {
            return apply_text(socket, options, document, given, name, console);
        }
        return conclude(report, options.format, console);
    }
    notes.iter().for_each(|note| console.note(note));
    unrecognized_renames(&now.body, &text).iter().for_each(|note| console.note(note));
    warn_of_outdated_voters(socket, &text, console)?;
    let mode = if options.rebase { RebaseMode::Given } else { RebaseMode::Hinted };
    loop {
        let revision = base.as_ref().map_or_else(|unknown| *unknown, |base| base.revision);
        let is_known = base.is_ok();
        let mut refused = None;
        // With --rebase there is no need to wait for a rejection first.
        if revision == now.revision || !options.rebase || !is_known {
            if options.format == Format::Text {
                console.print(&difference(&now.body, &text, ["committed", &name]))?;
            }
            let before = base.as_ref().map_or(now.body.as_str(), |base| base.body.as_str());
            if options.dry_run {
                run_plan::refuse_impossible(before, &text)?;
                if let Some(list) = run_plan::shown(before, &text) {
                    console.note(&list);
                }
                return Ok(Exit::Done);
            }
            let none = StepCounter::default();
            let report = run_plan::carry_out(
                socket,
                revision,
                before,
                &text,
                options.timeout,
                none,
                console,
            )?;
            // An earlier attempt with an unknown outcome may have been committed just now. With
            // --revision, the caller has to learn that this attempt was not the one.
            let has_base = matches!(options.text, ApplySource::File { made_from: Some(_), .. });
            if is_moved(&report) && !has_base {
                let newer = rebase::newer_than(socket, revision)?;
                if newer.body == text {
                    let report = unchanged(socket, &newer, options.timeout)?;
                    return conclude(report, options.format, console);
                }
            }
            refused = Some(report);
        }
        let next = match (&base, &refused) {
            (Err(unknown), Some(report)) if is_moved(report) => {
                console.note(&format!(
                    "This node does not have revision {unknown}, so the changes since then cannot \
                     be shown."
                ));
                None
            }
            (Ok(base), report) if report.as_ref().is_none_or(is_moved) => {
                rebase::offer(socket, &Draft { base, text: &text, name: &name }, mode, console)?
            }
            (Ok(_) | Err(_), _) => None,
        };
        let next = match next {
            Some((theirs, merged)) => Some((theirs.clone(), guarded(&theirs, merged, console)?)),
            None => None,
        };
        match (next, refused) {
            (Some((theirs, merged)), _) if merged == theirs.body => {
                return conclude(
                    unchanged(socket, &theirs, options.timeout)?,
                    options.format,
                    console,
                );
            }
            (Some((theirs, merged)), _) => {
                (base, now, text) = (Ok(theirs.clone()), theirs, merged);
            }
            (None, Some(report)) => return conclude(report, options.format, console),
            (None, None) => {
                let words = "nothing was changed: make your change in the committed cluster.yaml";
                return Err(Failure::new(Exit::No, words));
            }
        }
    }
}

/// The new text of the document, and its name in messages.
fn wanted(socket: &ResolvedPath, wanted: &ApplySource) -> Result<(String, String), Failure> {
    match wanted {
        ApplySource::File { path, .. } => Ok((input::read(path)?, input::name_of(path))),
        ApplySource::Revision(number) => {
            let name = format!("revision {number}");
            Ok((client::revision(socket, *number)?.body, name))
        }
    }
}

/// The document on which it is based; only its revision, if this node does not have it.
fn base(
    socket: &ResolvedPath,
    wanted: &ApplySource,
    now: &DocumentReport,
) -> Result<DocumentReport, u64> {
    match wanted {
        ApplySource::File { made_from: Some(number), .. } if *number != now.revision => {
            client::revision(socket, *number).map(comparable).map_err(|_| *number)
        }
        ApplySource::File { .. } | ApplySource::Revision(_) => Ok(now.clone()),
    }
}
