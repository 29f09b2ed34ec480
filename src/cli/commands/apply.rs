//! `quorate apply`: replaces cluster.yaml. The command shows the changes, proposes them to the
//! cluster, and reports the outcome.
//!
//! `apply_text` validates the text and prepares an `Edit`. `commit` then alternates between two
//! steps until one of them ends the command:
//!
//! 1. `propose` sends the edit to the cluster, which rejects it if its base is outdated.
//! 2. `offer_merge` merges a rejected edit with the newer revisions, which gives the next `Edit`.

use std::path::PathBuf;
use std::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_client::input::{self, invalid};
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::extension::refuse_fragment;
use quorate_settings::operators::edits_to_keep_logins;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::review::{EditReview, OverrideEffect};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::EditReport;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::Control;
use crate::command::{
    CommandSpec, DENIED, INVALID_FILE, JSON, NO_FILE, Operand, Parsed, REBASE, REJECTED, UNDECIDED,
    UNREACHABLE, WAIT, action, option, spec, switch,
};
use crate::edit::current::CurrentDocument;
use crate::edit::kept_overrides;
use crate::edit::lock::EditLock;
use crate::edit::propose::{DECIDED_WITHIN, conclude, is_moved, unchanged};
use crate::edit::readmission::without_revoked;
use crate::edit::rebase::{self, Draft, RebaseMode};
use crate::edit::review::{self, KEEP_OVERRIDES, Unattended};
use crate::edit::run_plan::{self, StepCounter};
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::diff::difference;

pub(super) const APPLY: CommandSpec = CommandSpec {
    operand: Operand::Optional("FILE"),
    flags: &[
        switch("dry-run", "only show what would change"),
        option("revision", "N", "base of FILE; without FILE, the revision to restore"),
        REBASE,
        switch("readmit", "also restore revoked credentials"),
        KEEP_OVERRIDES,
        switch("force", "do not ask before the edit undoes something"),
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
            unless you give --readmit. Passwords of operators always stay as they are.\n\n\
            The command asks before it ends or brings back a maintenance, a standby or a\n\
            service stop, or takes the vote of a running node, unless FILE has --revision.\n\
            Without a terminal, it refuses such an edit. In a terminal, it also asks before\n\
            it removes a maintenance window.",
    exits: &[
        REJECTED,
        INVALID_FILE,
        NO_FILE,
        UNREACHABLE,
        UNDECIDED,
        DENIED,
        (107, "the edit would undo something: see --force"),
    ],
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
    /// Where the new cluster.yaml comes from.
    pub text: ApplySource,
    /// Whether to show the changes without applying them.
    pub dry_run: bool,
    /// Whether to merge this edit with edits that others have committed in the meantime.
    pub rebase: bool,
    /// Whether the edit may restore revoked credentials.
    pub readmit: bool,
    /// Whether to keep the maintenance, standbys and service stops as they are.
    pub keep_overrides: bool,
    /// Whether to go on without asking.
    pub force: bool,
    /// How long to retry while the cluster cannot decide on the edit, for example because it has no
    /// master.
    pub timeout: Duration,
    /// The output format.
    pub format: Format,
}

/// The source of the new cluster.yaml.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ApplySource {
    File {
        /// The path of the file, or `-` for standard input.
        path: PathBuf,
        /// The revision of cluster.yaml on which the file is based. `None` means the current
        /// revision.
        made_from: Option<u64>,
    },
    /// An earlier revision of cluster.yaml, which is to be restored.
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
                let usage = "FILE is missing: a complete cluster.yaml, or -; or use --revision N to \
                         restore a revision";
                return Err(args.error(usage));
            }
        };

        Ok(Self {
            text,
            dry_run: args.has("dry-run"),
            rebase: args.has("rebase"),
            readmit: args.has("readmit"),
            keep_overrides: args.has("keep-overrides"),
            force: args.has("force"),
            timeout: args.duration("wait", DECIDED_WITHIN)?,
            format: args.format(),
        })
    }
}

fn apply(socket: &ResolvedPath, options: &ApplyOptions, console: &mut Console<'_>) -> Outcome {
    let (text, name) = read_source(socket, &options.text)?;
    let _lock = EditLock::take(socket, options.timeout);
    apply_text(socket, options, &text, &name, console)
}

/// The revision of cluster.yaml on which an edit is based.
enum Base {
    /// The latest committed revision that this command has seen.
    Current,
    Other(Box<CurrentDocument>),
    /// The number of a revision that this node has not stored.
    Unknown(u64),
}

impl Base {
    fn revision(&self, current: &CurrentDocument) -> u64 {
        match self {
            Self::Current => current.report.revision,
            Self::Other(base) => base.report.revision,
            Self::Unknown(revision) => *revision,
        }
    }

    /// Returns the base revision, or `current` if this node has not stored it.
    fn or<'a>(&'a self, current: &'a CurrentDocument) -> &'a CurrentDocument {
        match self {
            Self::Other(base) => base,
            Self::Current | Self::Unknown(_) => current,
        }
    }

    fn is_outdated(&self, current: &CurrentDocument) -> bool {
        self.revision(current) < current.report.revision
    }
}

/// A new cluster.yaml that is ready to be proposed.
struct Edit {
    edited: EditedDocument,
    base: Base,
    /// The latest committed revision that this command has seen.
    current: CurrentDocument,
}

/// The result of proposing an `Edit`.
enum ProposalEnd {
    /// The outcome has been reported, and the command ends with this exit code.
    Finished(Exit),
    /// Another edit was committed first. Contains the rejection, which has not been reported yet.
    Outdated(EditReport),
}

/// Proposes `given` as the new cluster.yaml. `name` identifies the text in messages.
fn apply_text(
    socket: &ResolvedPath,
    options: &ApplyOptions,
    given: &str,
    name: &str,
    console: &mut Console<'_>,
) -> Outcome {
    // A likely mistake is to pass only the monitoring sections instead of a whole cluster.yaml. If
    // parsing fails, `refuse_fragment` checks for that mistake and gives a more helpful error.
    let invalid_text = |problem| invalid(refuse_fragment(given, name).err().unwrap_or(problem));
    // An error in the text is reported even if there is no daemon.
    let current = CurrentDocument::of(socket).map_err(|failure| {
        ClusterDocument::parse(given, name).err().map_or(failure, invalid_text)
    })?;

    // The masks in the text stand for the secrets of the base revision.
    let base = fetch_base(socket, &options.text, &current)?;
    let parse = match options.text {
        ApplySource::File { .. } => EditedDocument::of_text,
        ApplySource::Revision(_) => EditedDocument::of_revision,
    };
    let mut edited = parse(&base.or(&current).document, given, name).map_err(|problem| {
        current.require_secrets().err().unwrap_or_else(|| invalid_text(problem))
    })?;

    // If the text is based on an older revision, `commit` first merges it with the newer revisions,
    // and takes this step afterwards.
    if !base.is_outdated(&current) {
        edited = protect_present_state(socket, options, &current, edited, console)?;
    }

    if edited.document.source == current.document.source {
        let report = unchanged(socket, &current.report, options.timeout)?;
        // The text equals this node's copy of cluster.yaml, so there seems to be nothing to do. But
        // the cluster may have committed a newer revision than that copy (`is_moved`). In that
        // case, start over and compare the text with the newer revision.
        if is_moved(&report) {
            return apply_text(socket, options, given, name, console);
        }
        return conclude(report, options.format, console);
    }

    commit(socket, options, Edit { edited, base, current }, name, console)
}

/// Proposes `edit`. Each time that another edit is committed first, offers to merge the two, and
/// proposes the merged text.
fn commit(
    socket: &ResolvedPath,
    options: &ApplyOptions,
    mut edit: Edit,
    name: &str,
    console: &mut Console<'_>,
) -> Outcome {
    let mode = if options.rebase { RebaseMode::Given } else { RebaseMode::Hinted };
    loop {
        // With `--rebase` and an outdated base revision, merge first. Proposing the unmerged text
        // would be pointless, because it would be rejected.
        let merges_first = options.rebase && matches!(edit.base, Base::Other(_));
        let rejection = if merges_first {
            None
        } else {
            match propose(socket, options, &edit, name, console)? {
                ProposalEnd::Finished(exit) => return Ok(exit),
                ProposalEnd::Outdated(report) => Some(report),
            }
        };

        // Show the edits since the base revision, and try to merge the text with them.
        let merge = offer_merge(socket, &edit, name, mode, console)?;
        let Some((theirs, merged)) = merge else {
            if let Some(report) = rejection {
                return conclude(report, options.format, console);
            }
            let message = "nothing was changed: make your change in the committed cluster.yaml";
            return Err(Failure::new(Exit::No, message));
        };

        let merged = protect_present_state(socket, options, &theirs, merged, console)?;
        if merged.document.source == theirs.document.source {
            let report = unchanged(socket, &theirs.report, options.timeout)?;
            return conclude(report, options.format, console);
        }

        edit = Edit { edited: merged, base: Base::Current, current: theirs };
    }
}

/// Shows `edit`, and proposes it to the cluster unless this is a dry run.
fn propose(
    socket: &ResolvedPath,
    options: &ApplyOptions,
    edit: &Edit,
    name: &str,
    console: &mut Console<'_>,
) -> Result<ProposalEnd, Failure> {
    let Edit { edited, base, current } = edit;
    let before = &base.or(current).document;
    let new = &edited.document;

    let review = review::accepted(before, edited).map_err(invalid)?;
    review::show_warnings(&review, console);
    if options.format == Format::Text {
        console.print(&difference(&current.document.source, &new.source, ["committed", name]))?;
    }

    // An edit with an outdated base is rejected, so it has no consequences.
    if !base.is_outdated(current) {
        review::show_consequences(&review, console);
        let side_effects = side_effects(socket, &review, &options.text)?;
        review::show_side_effects(&side_effects, console);
        if !options.dry_run && !options.force {
            review::confirm(&review, &side_effects, Unattended::Proceed, console)?;
        }
    }

    if options.dry_run {
        return show_plan(before, new, console).map(ProposalEnd::Finished);
    }

    let step_counter = StepCounter::default();
    let report = run_plan::propose_steps(
        socket,
        base.revision(current),
        before,
        new,
        options.timeout,
        step_counter,
        console,
    )?;
    if !is_moved(&report) {
        return conclude(report, options.format, console).map(ProposalEnd::Finished);
    }

    // The proposal was rejected because another edit was committed first. That edit may be this
    // command's own earlier attempt, whose confirmation was lost. So report success if it produced
    // the same text.
    //
    // With `--revision`, always report the conflict, because the caller wants to know whether this
    // particular attempt was committed.
    let has_explicit_base = matches!(options.text, ApplySource::File { made_from: Some(_), .. });
    if !has_explicit_base {
        let newer = rebase::await_newer_revision(socket, base.revision(current))?;
        if newer.document.source == new.source {
            let report = unchanged(socket, &newer.report, options.timeout)?;
            return conclude(report, options.format, console).map(ProposalEnd::Finished);
        }
    }

    Ok(ProposalEnd::Outdated(report))
}

/// Returns what the edit undoes of the work that operators have done since its text was written.
fn side_effects(
    socket: &ResolvedPath,
    review: &EditReview,
    source: &ApplySource,
) -> Result<Vec<String>, Failure> {
    // The author of such a file has seen the present state, or the file has been merged with it.
    if matches!(source, ApplySource::File { made_from: Some(_), .. }) {
        return Ok(Vec::new());
    }

    let is_old_text = matches!(source, ApplySource::Revision(_));
    let undone =
        review.overrides.iter().filter(|it| is_old_text || it.effect != OverrideEffect::Begins);
    let mut effects: Vec<_> = undone.map(|change| change.predicate()).collect();

    if !review.lost_voters.is_empty() {
        let status = client::status(socket, ANSWER_LIMIT)?;
        let running = review.lost_voters.iter().filter(|id| status.is_reachable(id.as_str()));
        effects.extend(running.map(|id| format!("takes the vote of {id}, which is running")));
    }
    Ok(effects)
}

/// Keeps an old text from undoing later decisions. Returns `edited` with the operators' passwords
/// replaced by those in `present`, the currently committed revision. Also removes revoked
/// credentials from the text, unless `--readmit` is given, and applies `--keep-overrides`.
fn protect_present_state(
    socket: &ResolvedPath,
    options: &ApplyOptions,
    present: &CurrentDocument,
    edited: EditedDocument,
    console: &mut Console<'_>,
) -> Result<EditedDocument, Failure> {
    let mut edits = edits_to_keep_logins(&edited.document.operators, &present.document.operators);
    if options.keep_overrides {
        edits.extend(kept_overrides::edits_to_keep(&present.document, &edited.document, console));
    }

    let edited = edited
        .amended(&edits)
        .map_err(|error| Failure::new(Exit::No, format!("nothing was changed: {error}")))?;
    if options.readmit { Ok(edited) } else { without_revoked(socket, present, edited, console) }
}

/// Offers to merge `edit` with the edits that were committed since its base. Returns the latest
/// committed revision and the merged text, or `None` if no merge takes place.
fn offer_merge(
    socket: &ResolvedPath,
    Edit { edited, base, current }: &Edit,
    name: &str,
    mode: RebaseMode,
    console: &mut Console<'_>,
) -> Result<Option<(CurrentDocument, EditedDocument)>, Failure> {
    if let Base::Unknown(unknown) = base {
        console.note(&format!(
            "This node does not have revision {unknown}, so the changes since then cannot \
             be shown."
        ));
        return Ok(None);
    }

    let draft = Draft { base: base.or(current), text: &edited.document.source, name };
    rebase::offer(socket, &draft, mode, console)
}

/// Finishes a dry run by printing the steps needed to change cluster.yaml from `before` to `text`.
/// Fails if that change is impossible.
fn show_plan(
    before: &ClusterDocument,
    text: &ClusterDocument,
    console: &mut Console<'_>,
) -> Outcome {
    run_plan::refuse_impossible(before, text)?;
    if let Some(list) = run_plan::shown(before, text) {
        console.note(&list);
    }
    Ok(Exit::Done)
}

/// Returns the text of the new cluster.yaml, and the name that identifies the text in messages.
fn read_source(socket: &ResolvedPath, source: &ApplySource) -> Result<(String, String), Failure> {
    match source {
        ApplySource::File { path, .. } => Ok((input::read(path)?, input::name_of(path))),
        ApplySource::Revision(number) => {
            let name = format!("revision {number}");
            Ok((client::revision(socket, *number)?.body, name))
        }
    }
}

/// Returns the revision of cluster.yaml on which the edit is based: revision N for `quorate apply
/// FILE --revision N`, and `current` in all other cases.
fn fetch_base(
    socket: &ResolvedPath,
    source: &ApplySource,
    current: &CurrentDocument,
) -> Result<Base, Failure> {
    Ok(match source {
        ApplySource::File { made_from: Some(number), .. } if *number != current.report.revision => {
            match client::revision(socket, *number) {
                Ok(report) => Base::Other(Box::new(CurrentDocument::parse(report)?)),
                Err(_) => Base::Unknown(*number),
            }
        }
        ApplySource::File { .. } | ApplySource::Revision(_) => Base::Current,
    })
}
