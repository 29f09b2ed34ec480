//! `quorate import` converts the configuration of another monitoring tool into lines for
//! cluster.yaml, and the configuration of keepalived into service files.
//!
//! ```text
//! sources ─► foreign ─► a tool's converter ─► draft ─► conversion ─► lines for cluster.yaml
//!               └─ keys that nothing has read ────────────► └─ what the parser refuses ─► notes
//! ```
//!
//! `sources` reads the files, and `foreign` parses them into a tree. A converter builds a `draft`
//! of each check and contact from that tree, and `conversion` validates the drafts. Everything that
//! is lost on the way is reported to the user in a note.
//!
//! An imported check must never report "up" where the original would report "down". A check that
//! has lost a condition in the conversion is therefore paused.
//!
//! This crate depends on `monitor` and the crates below it. Begin reading at `TOOLS` in this file;
//! `quptime.rs` is a typical converter.

mod sources;
mod sqlite;
mod variables;
mod foreign;
mod draft;
mod templates;
mod notes;
mod lists;
mod conversion;
mod providers;
mod quptime;
mod kuma;
mod gatus;
mod json_tests;
mod healthchecks;
mod blackbox;
mod urls;
mod table;
mod check_types;
pub mod keepalived;
mod default_contacts;
mod apply;

use std::ffi::OsString;
use std::path::Path;

use quorate_cli::args::Args;
use quorate_cli::command::CommandGroup::Configure;
use quorate_cli::command::{CommandSpec, Operand, Parsed, action, spec};
use quorate_cli::commands::Capability;
use quorate_cli::terminal::console::{Console, Outcome};
use quorate_client::input;
use quorate_monitor::settings::fragment;
use quorate_protocol::text::one_line;
use quorate_settings::paths::Paths;
use quorate_settings::yaml;
use quorate_system::failure::{Exit, Failure};

use self::apply::ApplyFlags;
use self::conversion::Conversion;
use self::foreign::Foreign;
use self::notes::NOTE_BYTES_MAX;
use self::sources::{Lookup, Source};
use self::table::UrlTable;
use self::variables::Variables;

/// The command that this crate adds to the `quorate` program.
pub const CAPABILITY: Capability =
    Capability { commands: &[IMPORT], listed_before: "config check", groups: &[], daemon: None };

/// A monitoring tool whose configuration can be imported.
struct Tool {
    name: &'static str,
    /// Whether a parsed file is a configuration of this tool.
    is_recognized: fn(&Foreign) -> bool,
    convert: fn(&mut Foreign, &mut Conversion),
}

impl Tool {
    /// Returns the first of `TOOLS` that recognizes the parsed `file`.
    fn of(file: &Foreign) -> Option<&'static Self> {
        TOOLS.iter().find(|tool| (tool.is_recognized)(file))
    }

    /// Whether the tool replaces environment variables in a file before it parses the file.
    fn expands_variables(&self) -> bool {
        self.name == "gatus"
    }
}

/// The supported tools. A file is converted by the first tool that recognizes it, so the order
/// matters. Blackbox exporter must precede gatus, because a prometheus.yml can also have the key
/// `alerting`. healthchecks.io must precede QUptime, because both use the key `checks`.
const TOOLS: [Tool; 5] = [
    Tool { name: "uptime-kuma", is_recognized: kuma::is_recognized, convert: kuma::convert },
    Tool {
        name: "blackbox exporter",
        is_recognized: blackbox::is_recognized,
        convert: blackbox::convert,
    },
    Tool { name: "gatus", is_recognized: gatus::is_recognized, convert: gatus::convert },
    Tool {
        name: "healthchecks.io",
        is_recognized: healthchecks::is_recognized,
        convert: healthchecks::convert,
    },
    Tool { name: "QUptime", is_recognized: quptime::is_recognized, convert: quptime::convert },
];

pub(crate) const IMPORT: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("FILE", "FILE"),
    flags: apply::FLAGS,
    about: "Prints checks and contacts for cluster.yaml, with their secrets, from:\n\
            \n\
            - uptime-kuma: kuma.db, which needs sqlite3, or a backup of 1.x\n\
            - gatus: a file or a directory; variables come from the environment\n\
            - healthchecks.io: the list of checks from its API\n\
            - blackbox exporter: blackbox.yml together with prometheus.yml\n\
            - QUptime: cluster.yaml\n\
            - a list of URLs, or a spreadsheet that is saved as CSV\n\
            \n\
            For a keepalived.conf it prints service files and election settings. `-` is\n\
            standard input. Standard error names what was not converted. A check that has\n\
            lost a condition is paused, with a comment.\n\
            \n\
            Nothing changes unless you give --apply. The command then shows the new\n\
            entries, probes the new checks, and asks before it adds them to cluster.yaml\n\
            in one revision. Services from keepalived are added to this node. Existing\n\
            entries are kept, even if they differ. If there is no default contact, a new\n\
            contact becomes one. With --apply, FILE may also contain quorate's own checks\n\
            and contacts, and you can use --host.",
    exits: &[
        (1, "declined, rejected, or something exists and differs"),
        (65, "the format of FILE is unknown, or nothing in it can be converted"),
        (66, "FILE does not exist, or is not a readable file or directory"),
        (69, "sqlite3 or the daemon is missing"),
        (75, "there is no master, or the outcome is unknown"),
        (77, "permission denied"),
        (107, "there is no terminal to ask on: see --force"),
    ],
    examples: "quorate import /etc/keepalived/keepalived.conf\n\
               quorate import gatus.yaml > checks.yaml\n\
               quorate import kuma.db --apply",
    ..spec("import", Configure, "convert keepalived.conf or a monitor's settings", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let files = std::mem::take(&mut args.operands);
    let flags = ApplyFlags::parse(args)?;
    action(move |paths, console| import(&files, flags.map(|flags| (flags, paths)), console))
}

/// The flags and paths with which `--apply` adds the result to the cluster, or `None` if the result
/// is only printed.
type Destination<'a> = Option<(ApplyFlags, &'a Paths)>;

/// Runs `quorate import`. A keepalived.conf is converted into services. A file in quorate's own
/// format is added unchanged. All other `files` are converted into checks and contacts.
fn import(files: &[OsString], to: Destination<'_>, console: &mut Console<'_>) -> Outcome {
    match &sources::read_all(files, console)?[..] {
        [only] if keepalived::is_recognized(&only.text) => {
            import_services(&only.path, &only.text, Lookup::ThisMachine, to, console)
        }
        // The file already has checks and contacts in quorate's own format.
        [only] if fragment::is_fragment(&only.text) => {
            let name = input::name_of(&only.path);
            let why = format!("{name} needs no conversion: add it with --apply");
            let (flags, paths) = to.ok_or(Failure::new(Exit::BadData, why))?;
            flags.add_checks(&paths.socket, &only.text, &name, None, console)
        }
        sources => {
            let names: Vec<_> = files.iter().map(|it| input::name_of(Path::new(it))).collect();
            import_checks(&names.join(", "), sources, Lookup::ThisMachine, to, console)
        }
    }
}

/// Prints the conversion of `text`, but ignores the files, scripts and environment variables that
/// it refers to. The fuzz targets call this with arbitrary text.
pub fn import_text(text: &str, console: &mut Console<'_>) -> Outcome {
    let source = Source { path: "/text".into(), text: text.to_owned() };
    if keepalived::is_recognized(text) {
        import_services(&source.path, text, Lookup::Nowhere, None, console)
    } else {
        import_checks("text", &[source], Lookup::Nowhere, None, console)
    }
}

/// Converts the keepalived.conf at `file`, whose content is `text`, and prints or adds its
/// services.
fn import_services(
    file: &Path,
    text: &str,
    lookup: Lookup,
    to: Destination<'_>,
    console: &mut Console<'_>,
) -> Outcome {
    // keepalived compares its conditional `@NAME` lines with the host name without the domain.
    let host = input::read(Path::new("/proc/sys/kernel/hostname"))?;
    let host = host.trim().split('.').next().unwrap_or_default();

    let mut read_included =
        |path: &Path| sources::read(path, console).map_err(|error| error.message);
    let imported = keepalived::convert(text, file, host, lookup, &mut read_included)
        .map_err(|why| Failure::new(Exit::BadData, why))?;

    if to.is_none() {
        console.print(&imported.text)?;
    }
    for note in &imported.notes {
        console.note(&one_line(note, NOTE_BYTES_MAX));
    }

    match to {
        Some((flags, paths)) => flags.add_services(paths, &imported, console),
        None => Ok(Exit::Done),
    }
}

/// Converts `sources` into checks and contacts, and prints or adds them. `name` names the files in
/// error messages.
fn import_checks(
    name: &str,
    sources: &[Source],
    lookup: Lookup,
    to: Destination<'_>,
    console: &mut Console<'_>,
) -> Outcome {
    let bad = |why: &str| Failure::new(Exit::BadData, format!("{name}: {why}"));
    let mut conversion = Conversion::default();
    let tool = convert(name, sources, lookup, &mut conversion, console)?;
    let converted = conversion.lines().map_err(|why| bad(&why))?;
    let lines = converted.text();
    let summary = conversion.summary(tool);

    if let Some((flags, paths)) = to {
        console.note(&summary);
        let marked = conversion.marked_contacts.as_deref();
        return flags.add_checks(&paths.socket, lines, "the converted file", marked, console);
    }

    console.print(&format!("# {summary}\n{lines}"))?;
    console.note(&format!("{summary} Review the output, and add it with --apply."));
    if converted.has_secrets() {
        console.note("The output contains the secrets of the file.");
    }
    Ok(Exit::Done)
}

/// The files of one import, sorted by what they contain.
#[derive(Default)]
struct SortedSources<'a> {
    /// The tool that has recognized a file. All recognized files must belong to the same tool.
    tool: Option<&'static Tool>,
    /// The top-level entries of the files that `tool` has recognized.
    root: Foreign,
    /// The top-level entries of the YAML or JSON files that no tool recognizes.
    unrecognized: Vec<Foreign>,
    /// The texts that are lists of URLs, each with its layout if it is a table.
    url_lists: Vec<(&'a str, Option<UrlTable<'a>>)>,
    /// The environment variables that were expanded in the files.
    variables: Variables,
}

impl<'a> SortedSources<'a> {
    /// Parses `source`, and adds it to `url_lists`, `unrecognized` or `root`. Returns a message if
    /// the file is invalid, or belongs to another tool than the earlier files.
    fn add(
        &mut self,
        source: &'a Source,
        lookup: Lookup,
        conversion: &mut Conversion,
        console: &mut Console<'_>,
    ) -> Result<(), String> {
        let text = source.text.as_str();
        let as_written = Foreign::parse(text);
        let tool_as_written = as_written.as_ref().ok().and_then(Tool::of);
        if tool_as_written.is_none() {
            let table = UrlTable::find(text);
            if table.is_some() || urls::is_recognized(text) {
                self.url_lists.push((text, table));
                return Ok(());
            }
        }

        // Expand environment variables if the file's tool does so, or if no tool recognizes the
        // unexpanded file. An unrecognized file may be a gatus file that is valid YAML only after
        // the expansion.
        let needs_expansion =
            tool_as_written.is_none_or(Tool::expands_variables) && text.contains('$');
        let parsed = if needs_expansion {
            Foreign::parse(&self.variables.expand(text, lookup))
        } else {
            as_written
        };
        let name = input::name_of(&source.path);
        let mut file = parsed.map_err(|why| format!("{name}: not YAML or JSON: {why}"))?;

        let Some(tool) = Tool::of(&file) else {
            // A file in quorate's own format gets here if it has YAML that only other tools accept.
            if file.has("checks") || file.has("contacts") {
                yaml::read(text, &name).map_err(|problem| problem.to_string())?;
            }
            self.unrecognized.append(&mut file.children);
            return Ok(());
        };
        if let Some(Tool { name: other, .. }) = self.tool
            && *other != tool.name
        {
            let this = tool.name;
            return Err(format!("{name}: it is of {this}, not of {other}: import them one by one"));
        }
        self.tool = Some(tool);

        // A prometheus.yml may name further files that list its targets.
        if lookup == Lookup::ThisMachine {
            blackbox::read_targets(&mut file, &source.path, conversion, console);
        }
        self.root.children.append(&mut file.children);
        Ok(())
    }
}

/// Converts all `sources` together as one configuration, prints the notes, and returns the name of
/// the tool that they belong to.
fn convert(
    name: &str,
    sources: &[Source],
    lookup: Lookup,
    conversion: &mut Conversion,
    console: &mut Console<'_>,
) -> Result<&'static str, Failure> {
    let mut sorted = SortedSources::default();
    for source in sources {
        let added = sorted.add(source, lookup, conversion, console);
        added.map_err(|message| Failure::new(Exit::BadData, message))?;
    }
    let SortedSources { tool: found_tool, mut root, unrecognized, url_lists, variables } = sorted;

    // Also merge in the top-level entries of the files that no tool recognized, such as a gatus
    // file that has only `maintenance`. Skip entries without a key. They come from a file that is a
    // plain list, such as a list of Prometheus targets.
    root.children.extend(unrecognized.into_iter().filter(|it| !it.key.is_empty()));
    root.coalesce();

    match found_tool {
        Some(tool) => (tool.convert)(&mut root, conversion),
        None if url_lists.is_empty() => {
            let message = format!(
                "{name}: this is not a keepalived.conf, a list of URLs, or the configuration of \
                 uptime-kuma, gatus, healthchecks.io, blackbox exporter or QUptime; see \
                 `quorate import --help`"
            );
            return Err(Failure::new(Exit::BadData, message));
        }
        None => {}
    }

    for (text, table) in url_lists {
        match table {
            Some(table) => table.convert(conversion),
            None => urls::convert(text, conversion),
        }
    }

    let unread = root.unread();
    if !unread.is_empty() {
        conversion.note_lost(&unread.join(", "));
    }

    // A note may quote the file, so hide the values of environment variables in it.
    let notes = conversion.notes.lines().map(|note| variables.redact_values(&note));
    for note in notes.chain(variables.note()) {
        console.note(&one_line(&note, NOTE_BYTES_MAX));
    }
    Ok(found_tool.map_or("a list of URLs", |tool| tool.name))
}
