//! Help pages, generated from the table of commands.

use quorate_config::settings::extension::{self, NEEDS_FULL_BUILD};
use quorate_config::settings::suggest::nearest;

use crate::alias::{self, ALIASES, Alias};
use crate::command::{CommandGroup, CommandSpec, Flag, GLOBAL_FLAGS, Operand};
use crate::commands::{self, Group};

impl Group {
    /// Its commands: the first word, the second word, and the command.
    pub fn commands(
        &self,
    ) -> impl Iterator<Item = (&'static str, &'static str, &'static CommandSpec)> {
        let split = |spec: &'static CommandSpec| {
            spec.name.split_once(' ').map(|(first, second)| (first, second, spec))
        };
        commands::all().filter_map(split).filter(|(first, ..)| *first == self.name)
    }
}

/// The group called `name`.
pub(crate) fn find_group(name: &str) -> Option<&'static Group> {
    commands::groups().find(|group| group.name == name)
}

/// The names that `help` accepts: all commands that are not internal, and all groups.
pub fn shown_names() -> impl Iterator<Item = &'static str> {
    let shown = commands::all().filter(|spec| spec.group != CommandGroup::Internal);
    shown.map(|spec| spec.name).chain(commands::groups().map(|group| group.name))
}

/// The message for a command or group that this build does not have, if the full build has it.
pub(super) fn full_build_refusal(name: &str) -> Option<String> {
    if extension::is_full() {
        return None;
    }
    let is_it = |own: &&str| name == *own || name.split(' ').next() == Some(own);
    let own = commands::FULL_ONLY.into_iter().find(is_it)?;
    Some(format!("`quorate {own}` {NEEDS_FULL_BUILD}"))
}

/// The command or group that the unknown `name` was probably meant to be.
pub(super) fn nearest_name(name: &str) -> Option<&'static str> {
    nearest(name, shown_names()).or_else(|| {
        let older = nearest(name, ALIASES.iter().map(|alias| alias.name))?;
        Some(ALIASES.iter().find(|alias| alias.name == older)?.spec()?.name)
    })
}

/// The help page of a command or group.
pub fn explain(name: &str) -> Option<String> {
    find(name).map(page).or_else(|| find_group(name).map(group_page))
}

/// The command called `name`.
pub fn find(name: &str) -> Option<&'static CommandSpec> {
    commands::all().find(|spec| spec.name == name)
}

impl CommandSpec {
    /// Its own flag of that name, or the global one.
    pub fn flag(&self, long: &str) -> Option<&'static Flag> {
        self.every_flag().find(|flag| flag.long == long)
    }

    /// Its own flags, then the global ones.
    pub fn every_flag(&self) -> impl Iterator<Item = &'static Flag> {
        self.flags.iter().chain(GLOBAL_FLAGS)
    }

    /// Its usage, such as `quorate wait --for GOAL [--timeout TIME]`, wrapped before 80 columns.
    pub fn usage(&self) -> String {
        let flag = |flag: &Flag| match (flag.required, spelled(flag)) {
            (true, spelled) => spelled,
            (false, spelled) => format!("[{spelled}]"),
        };
        let operand = match self.operand {
            Operand::None => None,
            Operand::One(name) => Some(name.to_owned()),
            Operand::Optional(name) => Some(format!("[{name}]")),
            Operand::OneOrTwo(first, second) => Some(format!("{first} [{second}]")),
            Operand::OneThenMany(first, rest) => Some(format!("{first} [{rest}...]")),
            Operand::Many(name) => Some(format!("[{name}...]")),
            Operand::Trailing(name) => Some(format!("-- {name} [ARGUMENT...]")),
        };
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

/// Usage of a flag, such as `--timeout TIME`.
fn spelled(flag: &Flag) -> String {
    match flag.value {
        Some(value) => format!("--{} {value}", flag.long),
        None => format!("--{}", flag.long),
    }
}

/// Summary of the program.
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
    ("Run services on the master", &["service add", "service pull", "service list"]),
    ("Leader election for your own programs and cron jobs", &["run", "is-master", "job list"]),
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

/// `quorate --help`: the common commands.
pub fn overview() -> String {
    let sections =
        COMMON.map(|(title, names)| section(title, names.iter().copied().filter_map(find)));
    let more = "\nAll commands: quorate help --all. Those of one noun: quorate help service\n";
    framed(&(sections.concat() + more))
}

/// `quorate help --all`: all commands, and their other names.
pub fn full_overview() -> String {
    let mut text = String::new();
    for (group, title) in GROUP_TITLES {
        text.push_str(&section(title, commands::all().filter(|spec| spec.group == *group)));
    }
    text.push_str("\nOther names\n");
    for (name, meaning) in alias::described() {
        text.push_str(&format!("  {name:<18} {meaning}\n"));
    }
    framed(&format!("{text}\n{}\n", alias::RULES))
}

/// Empty if this build has none of the commands.
fn section(title: &str, specs: impl Iterator<Item = &'static CommandSpec>) -> String {
    let lines: String = specs.map(summary_line).collect();
    if lines.is_empty() { lines } else { format!("\n{title}\n{lines}") }
}

/// An overview with these `sections`.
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
    format!("  {:<18} {}\n", spec.name, spec.summary)
}

/// The help page of a command.
pub fn page(spec: &CommandSpec) -> String {
    let mut text = format!("{}: {}\n\n", spec.name, spec.summary);
    if !spec.examples.is_empty() {
        text.push_str(&format!("Examples\n  {}\n\n", spec.examples.replace('\n', "\n  ")));
    }
    text.push_str(&format!("{}\n", spec.usage()));
    if !spec.about.is_empty() {
        text.push_str(&format!("\n{}\n", spec.about));
    }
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

/// The help page of a group.
fn group_page(group: &Group) -> String {
    let mut text = format!("{}: {}\n\nCommands\n", group.name, group.summary);
    for (_, _, spec) in group.commands() {
        text.push_str(&summary_line(spec));
    }
    text.push_str(&format!("\nFor details, run quorate {} COMMAND --help.\n", group.name));
    for spec in ALIASES.iter().filter(|alias| alias.name == group.name).filter_map(Alias::spec) {
        text.push_str(&format!(
            "\n`quorate {}` is also the older name of `quorate {}`:\n{}\n{}",
            group.name,
            spec.name,
            spec.usage(),
            flags_and_exits(spec)
        ));
    }
    text
}

fn flag_lines(flags: &[Flag]) -> String {
    let line = |flag: &Flag| {
        let short = flag.short.map_or(String::new(), |short| format!("-{short}, "));
        format!("  {:<24} {}\n", format!("{short}{}", spelled(flag)), flag.about)
    };
    flags.iter().map(line).collect()
}
