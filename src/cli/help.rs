//! Help pages, generated from the table of commands.

use quorate_settings::extension::{self, NEEDS_FULL_BUILD};
use quorate_settings::suggest::nearest;

use crate::alias;
use crate::command::{CommandGroup, CommandSpec, Flag, GLOBAL_FLAGS, Operand};
use crate::commands::{self, Group};

impl Group {
    /// Returns the commands of this group. Each item holds the two words of the command's name,
    /// such as `service` and `add`, and its specification.
    pub fn commands(
        &self,
    ) -> impl Iterator<Item = (&'static str, &'static str, &'static CommandSpec)> {
        let split = |spec: &'static CommandSpec| {
            spec.name.split_once(' ').map(|(first, second)| (first, second, spec))
        };
        commands::all().filter_map(split).filter(|(first, ..)| *first == self.name)
    }
}

/// Returns the command group called `name`.
pub(crate) fn find_group(name: &str) -> Option<&'static Group> {
    commands::groups().find(|group| group.name == name)
}

/// Returns the names that `help` accepts: all commands that are not internal, and all groups.
pub fn shown_names() -> impl Iterator<Item = &'static str> {
    let shown = commands::all().filter(|spec| spec.group != CommandGroup::Internal);
    shown.map(|spec| spec.name).chain(commands::groups().map(|group| group.name))
}

/// Returns an error message if this is the small build and `name` is a command or group that only
/// the full build has.
pub(super) fn full_build_refusal(name: &str) -> Option<String> {
    if extension::is_full() {
        return None;
    }

    // An entry of `FULL_ONLY` is a command or a group. The entry for a group such as `check` also
    // matches that group's commands, such as `check add`.
    let is_match = |command: &&str| name == *command || name.split(' ').next() == Some(command);
    let command = commands::FULL_ONLY.into_iter().find(is_match)?;
    Some(format!("`quorate {command}` {NEEDS_FULL_BUILD}"))
}

/// Returns the command or group that the user probably meant by the unknown `name`.
pub(super) fn nearest_name(name: &str) -> Option<&'static str> {
    nearest(name, shown_names())
}

/// Returns the help page of the command or group called `name`.
pub fn explain(name: &str) -> Option<String> {
    find(name).map(page).or_else(|| find_group(name).map(group_page))
}

/// Returns the command called `name`.
pub fn find(name: &str) -> Option<&'static CommandSpec> {
    commands::all().find(|spec| spec.name == name)
}

impl CommandSpec {
    /// Returns the flag called `long`, from the command's own flags or the global ones.
    pub fn flag(&self, long: &str) -> Option<&'static Flag> {
        self.every_flag().find(|flag| flag.long == long)
    }

    /// Returns the command's own flags, followed by the global flags.
    pub fn every_flag(&self) -> impl Iterator<Item = &'static Flag> {
        self.flags.iter().chain(GLOBAL_FLAGS)
    }

    /// Returns the command's usage line, such as `quorate wait --for GOAL [--timeout TIME]`,
    /// wrapped to fit in 80 columns.
    pub fn usage(&self) -> String {
        let flag = |flag: &Flag| match (flag.required, spelled(flag)) {
            (true, spelled) => spelled,
            (false, spelled) => format!("[{spelled}]"),
        };
        let operand = match self.operand {
            Operand::None => None,
            Operand::One(name) => Some(name.to_owned()),
            Operand::Optional(name) => Some(format!("[{name}]")),
            Operand::Two(first, second) => Some(format!("{first} {second}")),
            Operand::OneOrTwo(first, second) => Some(format!("{first} [{second}]")),
            Operand::OneThenMany(first, rest) => Some(format!("{first} [{rest}...]")),
            Operand::Many(name) => Some(format!("[{name}...]")),
            Operand::Trailing(name) => Some(format!("-- {name} [ARGUMENT...]")),
            Operand::ManyThenProgram(first, program) => {
                Some(format!("[[{first}...] -- {program} [ARGUMENT...]]"))
            }
        };

        // Append each part to the last line. If the line would exceed 78 columns, start a new one,
        // indented to just after the command's name.
        let start = format!("Usage: quorate {}", self.name);
        let mut lines = vec![start.clone()];
        for part in self.flags.iter().map(flag).chain(operand) {
            let line = lines.last_mut().expect("there is a first line");
            if line.len() + 1 + part.len() > 78 {
                lines.push(format!("{}{part}", " ".repeat(start.len() + 1)));
            } else {
                line.push_str(&format!(" {part}"));
            }
        }

        lines.join("\n")
    }
}

/// Formats a flag with its value placeholder, such as `--timeout TIME`.
fn spelled(flag: &Flag) -> String {
    match flag.value {
        Some(value) => format!("--{} {value}", flag.long),
        None => format!("--{}", flag.long),
    }
}

/// The one-line description of quorate in the help overview and the manual pages.
pub(crate) const IN_SHORT: &str = "exactly one master among a handful of machines, and never two";

pub fn version() -> String {
    let build = if extension::is_full() { "" } else { " (small build)" };
    format!("quorate {}{build}\n", env!("CARGO_PKG_VERSION"))
}

/// The sections of the overview, with their titles.
pub const GROUP_TITLES: &[(CommandGroup, &str)] = &[
    (CommandGroup::Try, "Demo"),
    (CommandGroup::Run, "Run a node"),
    (CommandGroup::Query, "Query a node"),
    (CommandGroup::Services, "Services"),
    (CommandGroup::Monitor, "Monitoring"),
    (CommandGroup::Fence, "Fencing"),
    (CommandGroup::Nodes, "Nodes and keys"),
    (CommandGroup::Control, "Change the cluster"),
    (CommandGroup::Recovery, "Disaster recovery"),
    (CommandGroup::Configure, "Configuration"),
    (CommandGroup::Program, "This program"),
];

/// The commands that most people need, by task.
const COMMON: [(&str, &[&str]); 5] = [
    ("Set up a cluster", &["demo", "init", "invite", "join"]),
    (
        "Leader election for your own programs and cron jobs",
        &["serve", "run", "is-master", "job list"],
    ),
    ("Run services on the master", &["service add", "service pull", "service list"]),
    (
        "Monitor and alert",
        &[
            "contact add",
            "contact test",
            "check add",
            "check list",
            "incidents",
            "silence",
            "web enable",
        ],
    ),
    (
        "Operate the cluster",
        &["status", "doctor", "history", "transfer", "standby", "online", "edit"],
    ),
];

/// Returns the text of `quorate --help`, which lists the common commands.
pub fn overview() -> String {
    let sections = COMMON.map(|(title, names)| {
        section(title, names.iter().copied().filter_map(find).map(common_line))
    });
    let more = "\nAll commands: quorate help --all. Those of one noun: quorate help service\n";
    framed(&(sections.concat() + more))
}

/// Formats a line of `quorate --help`. That page lists `serve` as a way to run a program.
fn common_line(spec: &CommandSpec) -> String {
    if spec.name == "serve" {
        overview_line("serve -- CMD", "run a node, and CMD only while it is master")
    } else {
        summary_line(spec)
    }
}

/// Returns the text of `quorate help --all`, which lists all commands and their aliases.
pub fn full_overview() -> String {
    let mut text = String::new();
    for (group, title) in GROUP_TITLES {
        let specs = commands::all().filter(|spec| spec.group == *group);
        text.push_str(&section(title, specs.map(summary_line)));
    }

    framed(&format!("{text}\nOther names\n{}\n", alias::RULES))
}

/// Formats a section of the overview. Returns an empty string if this build has none of the
/// section's commands.
fn section(title: &str, lines: impl Iterator<Item = String>) -> String {
    let lines: String = lines.collect();
    if lines.is_empty() { lines } else { format!("\n{title}\n{lines}") }
}

/// Adds the header and footer of an overview page around `sections`.
fn framed(sections: &str) -> String {
    let mut text = format!("quorate: {IN_SHORT}.\n\nUsage: quorate COMMAND [FLAG...]\n{sections}");
    if !extension::is_full() {
        text.push_str(
            "\nThis is the small build. Monitoring, the web interface, `import` and `demo`\n\
             need the full build of quorate.\n",
        );
    }

    text.push_str("\nGlobal flags\n");
    text.push_str(&flag_lines(GLOBAL_FLAGS));
    text.push_str(
        "\nFor examples: quorate COMMAND --help. Durations look like 250ms, 5s, 2m or 1h.\n",
    );
    text.push_str("First steps: tutorial.md\nThe manual: index.md\n");
    text
}

fn summary_line(spec: &CommandSpec) -> String {
    overview_line(spec.name, spec.summary)
}

fn overview_line(typed: &str, meaning: &str) -> String {
    format!("  {typed:<18} {meaning}\n")
}

/// Returns the help page of a command.
pub fn page(spec: &CommandSpec) -> String {
    let mut text = format!("{}: {}\n\n", spec.name, spec.summary);
    if !spec.examples.is_empty() {
        text.push_str(&format!("Examples\n  {}\n\n", spec.examples.replace('\n', "\n  ")));
    }

    text.push_str(&format!("{}\n", spec.usage()));
    if !spec.about.is_empty() {
        text.push_str(&format!("\n{}\n", spec.about));
    }

    // The small build has no HTTP probe, so add a caveat to a page that mentions one.
    if !extension::is_full()
        && [spec.examples, spec.about].iter().any(|it| it.contains("check.http"))
    {
        text.push_str(
            "\nThis small build probes by command, tcp, process and unit. Other kinds, such\n\
             as http, need the full build of quorate.\n",
        );
    }

    text + &flags_and_exits(spec)
}

fn flags_and_exits(spec: &CommandSpec) -> String {
    let mut text = String::new();
    if !spec.flags.is_empty() {
        text.push_str(&format!("\nFlags\n{}", flag_lines(spec.flags)));
    }

    text.push_str("\nExit codes\n");
    if spec.name == "run" {
        text.push_str("  N    CMD's exit code, or 128 plus the signal that killed it\n");
    }
    let mut exits = [&[(0, "done, or yes"), (2, "usage error")], spec.exits].concat();
    exits.sort();
    for (code, meaning) in exits {
        text.push_str(&format!("  {code:<4} {meaning}\n"));
    }

    text.push_str("\nFor the flags of every command: quorate --help\n");
    text
}

/// Returns the help page of a command group.
fn group_page(group: &Group) -> String {
    let mut text = format!("{}: {}\n\nCommands\n", group.name, group.summary);
    for (_, _, spec) in group.commands() {
        text.push_str(&summary_line(spec));
    }

    text.push_str(&format!("\nFor details, run quorate {} COMMAND --help.\n", group.name));
    text
}

fn flag_lines(flags: &[Flag]) -> String {
    let line = |flag: &Flag| {
        let short = flag.short.map_or(String::new(), |short| format!("-{short}, "));
        format!("  {:<24} {}\n", format!("{short}{}", spelled(flag)), flag.about)
    };
    flags.iter().map(line).collect()
}
