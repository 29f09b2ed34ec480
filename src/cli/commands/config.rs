//! `quorate config`: validates configuration files, and shows the timing and the paths in use.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_client::input::{config_failure, name_of, read};
use quorate_runner::files;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::extension::{refuse_fragment, refuse_unread_changes};
use quorate_settings::node::{self, NodeSettings};
use quorate_settings::pasted;
use quorate_settings::paths::{Paths, ResolvedPath};
use quorate_settings::service::Step;
use quorate_settings::suggest::is_same;
use quorate_settings::{
    FileKind, YamlText, as_warning, cluster, document_notes, kind_of, node_check, service,
};
use quorate_system::failure::{Exit, Failure};
use quorate_system::trusted_path::Owners;
use quorate_system::{clock, kill, time_zone, trusted_path, watchdog_device};
use quorate_wire::control::SCHEMA;
use serde::Serialize;

use crate::args::Args;
use crate::command::CommandGroup::Configure;
use crate::command::{CommandSpec, JSON, Operand, Parsed, action, spec};
use crate::terminal::console::{Console, Format, Outcome};
use crate::timing::{self, Budget, Preset};

pub(super) const CHECK: CommandSpec = CommandSpec {
    operand: Operand::Optional("FILE"),
    about: "Checks FILE, which may be a node.yaml, a cluster.yaml or a service file. `-` is\n\
            standard input. Without FILE, it checks this node's node.yaml and service files,\n\
            and the cluster.yaml in its state directory if there is one. Programs in\n\
            node.yaml are checked too.",
    exits: &[
        (65, "it is larger than 1 MiB"),
        (66, "it does not exist, or is not a readable regular file"),
        (77, "permission denied"),
        (78, "the file is invalid; see the message"),
    ],
    examples: "quorate config check\n\
               quorate config check cluster.yaml",
    ..spec("config check", Configure, "check a file before it is used", parse_check)
};

fn parse_check(args: &mut Args) -> Parsed {
    let file = args.operands.pop();
    action(move |paths, console| match file {
        Some(file) => check_file(Path::new(&file), console),
        None => check_own(paths, console),
    })
}

/// Runs `quorate config check FILE`. The kind of file is detected from its content.
fn check_file(file: &Path, console: &mut Console<'_>) -> Outcome {
    let text = read(file)?;
    if service::is_service_file(&text) {
        let verdict = check_service(file, &text)?;
        let note = "a service file; `quorate service test NAME` tries it on this machine";
        console.print(&format!("{verdict}  {note}\n"))?;
        return Ok(Exit::Done);
    }

    refuse_fragment(&text, &name_of(file)).map_err(config_failure)?;
    let kind = kind_of(&text, &name_of(file)).map_err(config_failure)?;
    check(file, "", &text, kind, console)
}

/// Fails if the service runner would refuse `text`, which is the content of `file`. Otherwise it
/// returns the lines to print.
fn check_service(file: &Path, text: &str) -> Result<String, Failure> {
    let name = name_of(file);
    let service = service::parse("service", text, &name).map_err(config_failure)?;

    // A runner with root accepts only root's files.
    let is_of_user = file.metadata().is_ok_and(|it| it.uid() != 0);
    for step in service.run.iter().chain(&service.backup) {
        if let Step::Command { command, .. } = step
            && let Some(why) = kill::why_root_is_needed(&command[0])
            && (is_of_user || !kill::may_kill_all())
        {
            return Err(Failure::new(Exit::Config, format!("{name}: {why}")));
        }
    }

    let source = YamlText::read(text, &name).map_err(config_failure)?;
    Ok(match pasted::refuse_new(&source, None, &name) {
        Ok(()) => format!("{name}: valid\n"),
        Err(tolerated) => format!("{name}: valid\n  {}\n", as_warning(tolerated.to_string())),
    })
}

/// Checks all service files of this node. The error names every file that would be refused.
fn check_services(config: &Path, console: &mut Console<'_>) -> Result<(), Failure> {
    let directory = service::directory(config);
    let names = match files::names(&directory) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            console.note(&format!("{}: {error}, so it is not checked", directory.display()));
            return Ok(());
        }
        names => names?,
    };

    let mut refusals = Vec::new();
    for file in names.iter().map(|name| files::path_of(&directory, name)) {
        match read(&file).and_then(|text| check_service(&file, &text)) {
            Ok(verdict) => console.print(&verdict)?,
            // A file with a password is for root only.
            Err(Failure { exit: Exit::Permission, message }) => {
                console.note(&format!("{message}; it is not checked"));
            }
            Err(failure) => refusals.push(failure.message),
        }
    }
    if refusals.is_empty() { Ok(()) } else { Err(Failure::new(Exit::Config, refusals.join("\n"))) }
}

/// Validates `text`, which is the content of `file`, and prints the result with any notes.
///
/// `before` is the text that is currently in use, or empty if there is none. It is an error if
/// `text` introduces pasted characters, or a time zone that this machine does not know. Those that
/// `before` already has are accepted.
fn check(
    file: &Path,
    before: &str,
    text: &str,
    kind: FileKind,
    console: &mut Console<'_>,
) -> Outcome {
    let name = name_of(file);
    let notes = match kind {
        FileKind::Node => node::parse(text, &name).map(|node| {
            [node_check(&node), refused_programs(&node), watchdog_notes(&node)].concat()
        }),
        FileKind::Cluster => ClusterDocument::parse(text, &name).and_then(|document| {
            let stored = (!before.is_empty()).then(|| YamlText::read(before, &name)).transpose()?;
            if let Some(stored) = &stored {
                refuse_unread_changes(stored, &document.source, &name)?;
            }
            pasted::refuse_new(&document.source, stored.as_ref(), &name)?;
            document.zones.check(before, &document.source, &name, time_zone::is_unknown)?;

            let timely = document.sections.warnings_at(clock::wall_ms());
            let tolerated = pasted::refuse_new(&document.source, None, &name).err();
            let warnings =
                timely.into_iter().chain(tolerated.map(|it| it.to_string())).map(as_warning);
            Ok(document_notes(&document).into_iter().chain(warnings).collect())
        }),
    };
    let notes = notes.map_err(config_failure)?;

    console.print(&format!("{name}: valid\n"))?;
    for note in notes {
        console.print(&format!("  {note}\n"))?;
    }
    Ok(Exit::Done)
}

/// Returns a warning for each program in node.yaml that a daemon on this machine would refuse to
/// run.
fn refused_programs(node: &NodeSettings) -> Vec<String> {
    let refused = |(key, program): (String, &str)| {
        let why = trusted_path::check(Path::new(program)).err()?;
        Some(format!("warning: {key} would not be run here: {why}"))
    };
    node.programs().filter_map(refused).collect()
}

/// Returns notes about the hardware watchdog that node.yaml configures. The device is examined on
/// this machine, even if that node.yaml is meant for another one.
fn watchdog_notes(node: &NodeSettings) -> Vec<String> {
    let Some(path) = &node.watchdog else { return Vec::new() };
    let facts = match watchdog_device::read_attributes(path) {
        Ok(facts) => facts,
        Err(why) => return vec![format!("warning: {} cannot be armed: {why}", path.display())],
    };

    let mut notes = vec![match facts.timeout {
        Some(timeout) => {
            format!("watchdog: resets the machine {} s after the last ping", timeout.as_secs())
        }
        None => "warning: the timeout of the watchdog is unknown; 60 s are assumed".to_owned(),
    }];
    if facts.is_for_good {
        let warning = "warning: the watchdog cannot be disarmed (nowayout): this machine is reset \
                     soon after the daemon ends for any reason";
        notes.push(warning.to_owned());
    }
    notes
}

/// Returns a note on whether this node's hardware watchdog is fast enough for the cluster's lease
/// duration. Returns `None` if there is no watchdog, or if a file or the device cannot be read.
fn watchdog_fit(config: &Path, document: &Path) -> Option<String> {
    let config_text = read(config).ok()?;
    let document_text = read(document).ok()?;
    let path = node::parse(&config_text, "node.yaml").ok()?.watchdog?;
    let timing = cluster::parse(&document_text, "cluster.yaml").ok()?.timing;
    let timeout = watchdog_device::read_attributes(&path).ok()?.timeout?;

    let seconds = timeout.as_secs();
    let reach = timing.reset_reach().as_millis();
    Some(match quorate_system::watchdog_device::fits(timeout, timing.reset_reach()) {
        true => {
            format!("watchdog: twice its {seconds} s fits into a lease, which allows {reach}ms")
        }
        false => format!(
            "warning: twice the watchdog's {seconds} s does not fit into a lease, which allows \
             {reach}ms: another node may act before the machine is reset"
        ),
    })
}

/// Runs `quorate config check` without a file. Validates this node's node.yaml, its service
/// files, and its cluster.yaml if there is one.
fn check_own(paths: &Paths, console: &mut Console<'_>) -> Outcome {
    let config = &paths.config.path;
    let own = read(config)?;
    check(config, "", &own, FileKind::Node, console)?;
    check_services(config, console)?;

    let document = paths.state_dir.path.join("cluster.yaml");
    // Skip the file only if it certainly does not exist. If `exists` fails, `read` below reports
    // the error.
    if matches!(fs::exists(&document), Ok(false)) {
        console.note(&format!("{}: does not exist, so it is not checked", document.display()));
        return Ok(Exit::Done);
    }
    let body = read(&document)?;
    let outcome = check(&document, &body, &body, FileKind::Cluster, console)?;

    // Print a warning for each thing that cluster.yaml needs, but that is missing on this machine.
    let node = node::parse(&own, &name_of(config)).map_err(config_failure)?.located_at(config);
    // The daemon has written cluster.yaml, and may run as another user than this command.
    let of_daemon = document.metadata().map(|it| Owners::RootAnd(it.uid()));
    let owners = of_daemon.unwrap_or_else(|_| Owners::of_this_process());
    for missing in
        super::daemon_extensions().iter().flat_map(|it| (it.inspect)(&node, &body, owners))
    {
        console.print(&format!("  warning: {missing}\n"))?;
    }

    if let Some(note) = watchdog_fit(&paths.config.path, &document) {
        console.print(&format!("  {note}\n"))?;
    }
    Ok(outcome)
}

/// The output of `quorate config timing --json` for one preset or file.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ArithmeticReport {
    /// Always [`SCHEMA`].
    schema: u32,
    /// The limits that follow from the timing settings.
    timing: Budget,
}

/// The output of `quorate config timing --json` without a preset or file.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PresetsReport {
    /// Always [`SCHEMA`].
    schema: u32,
    /// For each preset name, the durations that result from that preset, such as the failover time.
    presets: BTreeMap<&'static str, Budget>,
}

pub(super) const TIMING: CommandSpec = CommandSpec {
    operand: Operand::Optional("PRESET|FILE"),
    flags: &[JSON],
    about: "Shows what dead_after and the other times result in, with the calculation: how\n\
            long a lease is, when stopping begins, how many heartbeats may be lost, and\n\
            how long a failover takes. PRESET is lan, default, wan or auto; FILE is a\n\
            cluster.yaml (- is standard input). Without either, it compares the presets.",
    exits: &[
        (65, "it is larger than 1 MiB"),
        (66, "it does not exist, or is not a readable regular file"),
        (77, "permission denied"),
        (78, "the file is invalid; see the message"),
    ],
    examples: "quorate config timing lan",
    ..spec("config timing", Configure, "show the limits that follow from a timing", parse_timing)
};

fn parse_timing(args: &mut Args) -> Parsed {
    let source = TimingSource::parse(args);
    let format = args.format();
    action(move |_, console| timing(&source, format, console))
}

/// The timing to show.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TimingSource {
    /// All timing presets, shown side by side.
    Presets,
    Preset(Preset),
    /// The timing of a cluster.yaml.
    File(PathBuf),
}

impl TimingSource {
    /// Parses the operand. A word that is not the name of a preset is taken as a file name.
    pub fn parse(args: &mut Args) -> Self {
        let Some(word) = args.operands.pop() else { return Self::Presets };
        let is_named =
            |preset: &Preset| word.to_str().is_some_and(|word| is_same(preset.name(), word));
        Preset::ALL
            .into_iter()
            .find(is_named)
            .map_or_else(|| Self::File(PathBuf::from(&word)), Self::Preset)
    }
}

fn timing(source: &TimingSource, format: Format, console: &mut Console<'_>) -> Outcome {
    let timing = match source {
        TimingSource::Presets => return all_presets(format, console),
        TimingSource::Preset(preset) => {
            let mut presets = timing::presets().into_iter();
            let found = presets.find(|(name, _)| *name == preset.name());
            let (_, preset_timing) = found.expect("every preset has a timing");
            preset_timing
        }
        TimingSource::File(file) => {
            let config = cluster::parse(&read(file)?, &name_of(file));
            config.map_err(|problem| Failure::new(Exit::Config, problem.to_string()))?.timing
        }
    };

    let budget = Budget::of(&timing);
    match format {
        Format::Json => console.print_json(&ArithmeticReport { schema: SCHEMA, timing: budget })?,
        Format::Text => {
            console.print(
                &budget.lines().iter().map(|line| format!("{line}\n")).collect::<String>(),
            )?;
        }
    }
    Ok(Exit::Done)
}

fn all_presets(format: Format, console: &mut Console<'_>) -> Outcome {
    if format == Format::Json {
        let budgets = timing::presets().map(|(name, timing)| (name, Budget::of(&timing)));
        let presets = BTreeMap::from(budgets);
        console.print_json(&PresetsReport { schema: SCHEMA, presets })?;
        return Ok(Exit::Done);
    }

    let head = ["", "lan", "default", "wan", "auto"].map(str::to_owned);
    for [name, lan, default, wan, auto] in [head].into_iter().chain(timing::table()) {
        console.print(&format!("{name:<28}{lan:>10}{default:>10}{wan:>10}{auto:>10}\n"))?;
    }
    console.print("\nquorate config timing PRESET or FILE shows the calculation.\n")?;
    Ok(Exit::Done)
}

/// The output of `quorate config origin --json`.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OriginReport<'a> {
    /// Always [`SCHEMA`].
    schema: u32,
    /// The location of node.yaml.
    config: PlaceReport<'a>,
    /// The state directory.
    state_dir: PlaceReport<'a>,
    /// The control socket.
    socket: PlaceReport<'a>,
}

/// A path that quorate uses, and where it was configured.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct PlaceReport<'a> {
    /// The path.
    path: String,
    /// Where the path comes from: a flag, an environment variable, or the default.
    from: &'a str,
}

impl<'a> PlaceReport<'a> {
    fn of(place: &'a ResolvedPath) -> Self {
        Self { path: place.path.display().to_string(), from: &place.origin }
    }
}

pub(super) const ORIGIN: CommandSpec = CommandSpec {
    flags: &[JSON],
    examples: "quorate config origin",
    ..spec("config origin", Configure, "show which files are used, and why", origin)
};

fn origin(args: &mut Args) -> Parsed {
    let format = args.format();
    action(move |paths, console| {
        if format == Format::Json {
            console.print_json(&OriginReport {
                schema: SCHEMA,
                config: PlaceReport::of(&paths.config),
                state_dir: PlaceReport::of(&paths.state_dir),
                socket: PlaceReport::of(&paths.socket),
            })?;
            return Ok(Exit::Done);
        }

        let rows =
            [("config", &paths.config), ("state-dir", &paths.state_dir), ("socket", &paths.socket)];
        let width = rows.iter().map(|(_, place)| place.path.as_os_str().len()).max().unwrap_or(0);
        for (name, place) in rows {
            let path = place.path.display().to_string();
            console.print(&format!("{name:<10} {path:<width$}  from {}\n", place.origin))?;
        }
        Ok(Exit::Done)
    })
}
