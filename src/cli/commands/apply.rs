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

use quorate_settings::cluster::ClusterDocument;
use quorate_settings::extension::{refuse_fragment, unrecognized_renames};
use quorate_settings::operators::with_logins_of;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::{cluster, destination, masks};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{DocumentReport, EditReport};

use crate::args::{Args, UsageError};
use crate::client::{self, committed};
use crate::command::CommandGroup::Control;
use crate::command::{
    CommandSpec, EDITING, JSON, Operand, Parsed, REBASE, WAIT, action, option, spec, switch,
};
use crate::edit::ended_overrides;
use crate::edit::lock::EditLock;
use crate::edit::propose::{
    DECIDED_WITHIN, check, conclude, is_moved, require_secrets, unchanged, warn_of_outdated_voters,
    with_unix_line_ends,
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
        switch("keep-overrides", "keep maintenance, standbys and service stops"),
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
            A maintenance, standby or service stop that the text lacks ends with a\n\
            warning, unless you give --keep-overrides.",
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
    /// Where the new cluster.yaml comes from.
    pub text: ApplySource,
    /// Whether to show the changes without applying them.
    pub dry_run: bool,
    /// Whether to merge this edit with edits that others have committed in the meantime.
    pub rebase: bool,
    /// Whether the edit may restore revoked credentials.
    pub readmit: bool,
    /// Whether to keep the maintenance, standbys and service stops that the text would end.
    pub keep_overrides: bool,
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
            timeout: args.duration("wait", DECIDED_WITHIN)?,
            format: args.format(),
        })
    }
}

fn apply(socket: &ResolvedPath, options: &ApplyOptions, console: &mut Console<'_>) -> Outcome {
    let (text, name) = read_source(socket, &options.text)?;
    // A likely mistake is to pass only the monitoring sections instead of a whole cluster.yaml. If
    // parsing fails, `refuse_fragment` checks for that mistake and gives a more helpful error.
    let document = ClusterDocument::parse(&text, &name)
        .map_err(|problem| invalid(refuse_fragment(&text, &name).err().unwrap_or(problem)))?;
    let _lock = EditLock::take(socket, options.timeout);
    apply_text(socket, options, &document, &text, &name, console)
}

/// The revision of cluster.yaml on which an edit is based.
struct Base {
    revision: u64,
    /// The content of the base revision, or `None` if this node has not stored it.
    document: Option<DocumentReport>,
}

impl Base {
    fn of(document: DocumentReport) -> Self {
        Self { revision: document.revision, document: Some(document) }
    }

    /// Returns the text of the base revision. If this node has not stored it, returns the text of
    /// `current`.
    fn text_or<'a>(&'a self, current: &'a DocumentReport) -> &'a str {
        &self.document.as_ref().unwrap_or(current).body
    }
}

/// A new text for cluster.yaml that is ready to be proposed.
struct Edit {
    text: String,
    base: Base,
    /// The latest committed revision that this command has seen. It may differ from `base`.
    current: DocumentReport,
}

/// The result of proposing an `Edit`.
enum ProposalEnd {
    /// The outcome has been reported, and the command ends with this exit code.
    Finished(Exit),
    /// Another edit was committed first. Contains the rejection, which has not been reported yet.
    Outdated(EditReport),
}

/// Proposes `given` as the new cluster.yaml. `document` is the parsed form of `given`, and `name`
/// identifies the text in messages.
fn apply_text(
    socket: &ResolvedPath,
    options: &ApplyOptions,
    document: &ClusterDocument,
    given: &str,
    name: &str,
    console: &mut Console<'_>,
) -> Outcome {
    let current = with_unix_line_ends(committed(socket)?);
    let notes = check(&current.body, document, given, name).map_err(invalid)?;

    // Replace each masked secret in the text with its value from the base revision.
    let base = fetch_base(socket, &options.text, &current);
    let base_text = base.text_or(&current);
    let text = masks::restored(given, base_text);
    if masks::has_masks(&text) {
        require_secrets(&current.body)?;
    }
    destination::refuse_moved_masks(given, base_text, name).map_err(invalid)?;
    let mut text = cluster::usual_spelling(&text, name).map_err(invalid)?;

    // If the text is based on an older revision, `commit` first merges it with the newer revisions,
    // and takes this step afterwards.
    if base.revision >= current.revision {
        text = protect_present_state(socket, options, &current, &text, console)?;
    }

    if text == current.body {
        let report = unchanged(socket, &current, options.timeout)?;
        // The text equals this node's copy of cluster.yaml, so there seems to be nothing to do. But
        // the cluster may have committed a newer revision than that copy (`is_moved`). In that
        // case, start over and compare the text with the newer revision.
        if is_moved(&report) {
            return apply_text(socket, options, document, given, name, console);
        }
        return conclude(report, options.format, console);
    }

    notes.iter().for_each(|note| console.note(note));
    unrecognized_renames(&current.body, &text).iter().for_each(|note| console.note(note));
    warn_of_outdated_voters(socket, &text, console)?;

    commit(socket, options, Edit { text, base, current }, name, console)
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
        let merges_first = options.rebase
            && edit.base.document.is_some()
            && edit.base.revision != edit.current.revision;
        let rejection = if merges_first {
            None
        } else {
            match propose(socket, options, &edit, name, console)? {
                ProposalEnd::Finished(exit) => return Ok(exit),
                ProposalEnd::Outdated(report) => Some(report),
            }
        };

        // Show the edits since the base revision, and try to merge the text with them.
        let merge = offer_merge(socket, &edit.base, &edit.text, name, mode, console)?;
        let Some((theirs, merged)) = merge else {
            if let Some(report) = rejection {
                return conclude(report, options.format, console);
            }
            let message = "nothing was changed: make your change in the committed cluster.yaml";
            return Err(Failure::new(Exit::No, message));
        };

        let merged = protect_present_state(socket, options, &theirs, &merged, console)?;
        if merged == theirs.body {
            let report = unchanged(socket, &theirs, options.timeout)?;
            return conclude(report, options.format, console);
        }

        edit = Edit { text: merged, base: Base::of(theirs.clone()), current: theirs };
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
    let Edit { text, base, current } = edit;
    if options.format == Format::Text {
        console.print(&difference(&current.body, text, ["committed", name]))?;
    }

    // An edit with an outdated base is rejected, so it ends nothing.
    if base.revision >= current.revision {
        ended_overrides::warn(&current.body, text, console)?;
    }

    let before = base.text_or(current);
    if options.dry_run {
        return show_plan(before, text, console).map(ProposalEnd::Finished);
    }

    let step_counter = StepCounter::default();
    let report = run_plan::propose_steps(
        socket,
        base.revision,
        before,
        text,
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
        let newer = rebase::await_newer_revision(socket, base.revision)?;
        if newer.body == *text {
            let report = unchanged(socket, &newer, options.timeout)?;
            return conclude(report, options.format, console).map(ProposalEnd::Finished);
        }
    }

    Ok(ProposalEnd::Outdated(report))
}

/// Keeps an old text from undoing later decisions. Returns `text` with the operators' passwords
/// replaced by those in `present`, the currently committed revision. Also removes revoked
/// credentials from the text, unless `--readmit` is given, and applies `--keep-overrides`.
fn protect_present_state(
    socket: &ResolvedPath,
    options: &ApplyOptions,
    present: &DocumentReport,
    text: &str,
    console: &mut Console<'_>,
) -> Result<String, Failure> {
    let mut text = with_logins_of(text, &present.body)
        .map_err(|error| Failure::new(Exit::No, format!("nothing was changed: {error}")))?;
    if options.keep_overrides {
        text = ended_overrides::keep(&present.body, text, console)?;
    }
    if options.readmit { Ok(text) } else { without_revoked(socket, present, text, console) }
}

/// Offers to merge `text` with the edits that were committed since `base`. Returns the latest
/// committed revision and the merged text, or `None` if no merge takes place.
fn offer_merge(
    socket: &ResolvedPath,
    base: &Base,
    text: &str,
    name: &str,
    mode: RebaseMode,
    console: &mut Console<'_>,
) -> Result<Option<(DocumentReport, String)>, Failure> {
    let Some(document) = &base.document else {
        let unknown = base.revision;
        console.note(&format!(
            "This node does not have revision {unknown}, so the changes since then cannot \
             be shown."
        ));
        return Ok(None);
    };

    rebase::offer(socket, &Draft { base: document, text, name }, mode, console)
}

/// Finishes a dry run by printing the steps needed to change cluster.yaml from `before` to `text`.
/// Fails if that change is impossible.
fn show_plan(before: &str, text: &str, console: &mut Console<'_>) -> Outcome {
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
fn fetch_base(socket: &ResolvedPath, source: &ApplySource, current: &DocumentReport) -> Base {
    match source {
        ApplySource::File { made_from: Some(number), .. } if *number != current.revision => {
            match client::revision(socket, *number) {
                Ok(document) => Base::of(with_unix_line_ends(document)),
                Err(_) => Base { revision: *number, document: None },
            }
        }
        ApplySource::File { .. } | ApplySource::Revision(_) => Base::of(current.clone()),
    }
}
