//! `quorate import`: converts the configuration of another monitor into lines for cluster.yaml,
//! and that of keepalived into service files.
//!
//! ```text
//! sources ─► foreign ─► a tool's converter ─► draft ─► conversion ─► lines for cluster.yaml
//!               └─ keys that nothing has read ────────────► └─ what the parser refuses ─► notes
//! ```
//!
//! No check is up on less evidence than its original: one that has lost a condition is paused.
//!
//! It uses `monitor` and the crates below it. Begin reading at `TOOLS` in this file; `quptime.rs` is a
//! typical converter.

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
mod keepalived;
mod apply;

use std::ffi::OsString;
use std::path::Path;

use quorate_cli::args::Args;
use quorate_cli::command::CommandGroup::Configure;
use quorate_cli::command::{CommandSpec, Operand, Parsed, action, spec};
use quorate_cli::commands::Capability;
use quorate_cli::input;
use quorate_cli::terminal::console::{Console, Outcome};
use quorate_config::settings::masks;
use quorate_config::settings::paths::Paths;
use quorate_monitor::settings::fragment;
use quorate_protocol::text::one_line;
use quorate_system::failure::{Exit, Failure};

use self::apply::ApplyFlags;
use self::conversion::Conversion;
use self::foreign::Foreign;
use self::notes::NOTE_BYTES_MAX;
use self::sources::Source;
use self::table::UrlTable;
use self::variables::Variables;

/// What the importers add to the program.
pub const CAPABILITY: Capability =
    Capability { commands: &[IMPORT], listed_before: "config check", groups: &[], daemon: None };

/// The name of a tool, whether a file is its own, and its converter.
type Tool = (&'static str, fn(&Foreign) -> bool, fn(&mut Foreign, &mut Conversion));

/// The first that recognizes a file gets it: Prometheus has a key of gatus, and healthchecks.io one
/// of QUptime.
const TOOLS: [Tool; 5] = [
    ("uptime-kuma", kuma::is_recognized, kuma::convert),
    ("blackbox exporter", blackbox::is_recognized, blackbox::convert),
    ("gatus", gatus::is_recognized, gatus::convert),
    ("healthchecks.io", healthchecks::is_recognized, healthchecks::convert),
    ("QUptime", quptime::is_recognized, quptime::convert),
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
            entries are kept, even if they differ. With --apply, FILE may also contain\n\
            quorate's own checks and contacts, and you can use --host.",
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

/// Where the result is added; none if it is only printed.
type Destination<'a> = Option<(ApplyFlags, &'a Paths)>;

fn import(files: &[OsString], to: Destination<'_>, console: &mut Console<'_>) -> Outcome {
    match &sources::read_all(files, console)?[..] {
        [only] if keepalived::is_recognized(&only.text) => {
            import_services(&only.path, &only.text, to, console)
        }
        [only] if fragment::is_fragment(&only.text) => {
            let name = input::name_of(&only.path);
            let why = format!("{name} needs no conversion: add it with --apply");
            let (flags, paths) = to.ok_or(Failure::new(Exit::BadData, why))?;
            flags.add_checks(&paths.socket, &only.text, &name, console)
        }
        sources => {
            let names: Vec<_> = files.iter().map(|it| input::name_of(Path::new(it))).collect();
            import_checks(&names.join(", "), sources, to, console)
        }
    }
}

fn import_services(
    file: &Path,
    text: &str,
    to: Destination<'_>,
    console: &mut Console<'_>,
) -> Outcome {
    let host = input::read(Path::new("/proc/sys/kernel/hostname"))?;
    let host = host.trim().split('.').next().unwrap_or_default();
    let mut read_included =
        |path: &Path| sources::read(path, console).map_err(|error| error.message);
    let imported = keepalived::convert(text, file, host, &mut read_included)
        .map_err(|why| Failure::new(Exit::BadData, why))?;
    if to.is_none() {
        console.print(&imported.text)?;
    }
    imported.notes.iter().for_each(|note| console.note(&one_line(note, NOTE_BYTES_MAX)));
    to.map_or(Ok(Exit::Done), |(flags, paths)| flags.add_services(paths, &imported, console))
}

fn import_checks(
    name: &str,
    sources: &[Source],
    to: Destination<'_>,
    console: &mut Console<'_>,
) -> Outcome {
    let bad = |why: &str| Failure::new(Exit::BadData, format!("{name}: {why}"));
    let mut conversion = Conversion::default();
    let tool = convert(name, sources, &mut conversion, console)?;
    let lines = conversion.lines().map_err(|why| bad(&why))?;
    let summary = conversion.summary(tool);
    if let Some((flags, paths)) = to {
        console.note(&summary);
        return flags.add_checks(&paths.socket, &lines, "the converted file", console);
    }
    console.print(&format!("# {summary}\n{lines}"))?;
    console.note(&format!("{summary} Review the output, and add it with --apply."));
    if masks::has_secrets(&lines) {
        console.note("The output contains the secrets of the file.");
    }
    Ok(Exit::Done)
}

/// Converts `sources` as one configuration, reports the notes, and returns the name of the tool.
fn convert(
    name: &str,
    sources: &[Source],
    conversion: &mut Conversion,
    console: &mut Console<'_>,
) -> Result<&'static str, Failure> {
    let tool_of = |file: &Foreign| TOOLS.iter().find(|(_, is_own, _)| is_own(file));
    let mut root = Foreign::default();
    let mut variables = Variables::default();
    let mut found = None;
    let mut lists = Vec::new();
    let mut others = Vec::new();
    for Source { path, text } in sources {
        let bad =
            |why: &str| Failure::new(Exit::BadData, format!("{}: {why}", input::name_of(path)));
        let mut parsed = Foreign::parse(text);
        let own = parsed.as_ref().ok().and_then(tool_of);
        if own.is_none() {
            let table = UrlTable::find(text);
            if table.is_some() || urls::is_recognized(text) {
                lists.push((text, table));
                continue;
            }
        }
        // A variable can be all that keeps a file of gatus from being YAML.
        if own.is_none_or(|tool| tool.0 == "gatus") && text.contains('$') {
            parsed = Foreign::parse(&variables.expand(text));
        }
        let mut file = parsed.map_err(|why| bad(&format!("not YAML or JSON: {why}")))?;
        let Some(tool) = tool_of(&file) else {
            others.append(&mut file.children);
            continue;
        };
        if let Some((other, ..)) = found.replace(tool).filter(|other| other.0 != tool.0) {
            return Err(bad(&format!(
                "it is of {}, not of {other}: import them one by one",
                tool.0
            )));
        }
        blackbox::read_targets(&mut file, path, conversion, console);
        root.children.append(&mut file.children);
    }
    // A file of gatus with only `maintenance` belongs to the rest. Lists are files of targets.
    root.children.extend(others.into_iter().filter(|it| !it.key.is_empty()));
    root.coalesce();
    match found {
        Some((_, _, convert)) => convert(&mut root, conversion),
        None if lists.is_empty() => {
            let message = format!(
                "{name}: this is not a keepalived.conf, a list of URLs, or the configuration of \
                 uptime-kuma, gatus, healthchecks.io, blackbox exporter or QUptime; see \
                 `quorate import --help`"
            );
            return Err(Failure::new(Exit::BadData, message));
        }
        None => {}
    }
    for (text, table) in lists {
        match table {
            Some(table) => table.convert(conversion),
            None => urls::convert(text, conversion),
        }
    }
    let unread = root.unread();
    if !unread.is_empty() {
        conversion.lose(&unread.join(", "));
    }
    let notes = conversion.notes.lines().map(|note| variables.hidden_in(&note));
    for note in notes.chain(variables.note()) {
        console.note(&one_line(&note, NOTE_BYTES_MAX));
    }
    Ok(found.map_or("a list of URLs", |tool| tool.0))
}
