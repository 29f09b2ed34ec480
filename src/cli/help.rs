//! Help pages, generated from the table of commands.

use quorate_config::settings::extension::{self, NEEDS_FULL_BUILD};
use quorate_system::failure::Exit;
use quorate_system::installation::with_paths;

use crate::command::{CommandGroup, CommandSpec, Flag, GLOBAL_FLAGS, Operand, Parsed, action};
use crate::commands::{self, Group};
use crate::terminal::style::Style;
use crate::terminal::width;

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
pub fn find_group(name: &str) -> Option<&'static Group> {
    commands::groups().find(|group| group.name == name)
}

/// The names that `help` accepts: all commands that are not internal, and all groups.
pub fn shown_names() -> impl Iterator<Item = &'static str> {
    let shown = commands::all().filter(|spec| spec.group != CommandGroup::Internal);
    shown.map(|spec| spec.name).chain(commands::groups().map(|group| group.name))
}

/// The message for a command or group that this build does not have, if the full build has it.
pub(super) fn full_build_refusal(name: &str) -> Option<String> {
    let is_it = |own: &&str| name == *own || name.split(' ').next() == Some(own);
    let own = commands::FULL_ONLY.into_iter().find(is_it).filter(|_| !extension::is_full())?;
    Some(format!("`quorate {own}` {NEEDS_FULL_BUILD}"))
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
    /// Its subcommand `word`, as `check` has `check add`.
    pub fn subcommand(&self, word: &str) -> Option<&'static Self> {
        find(&format!("{} {word}", self.name))
    }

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
            Operand::Rest(name) => Some(format!("-- {name} [ARGUMENT...]")),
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
pub const IN_SHORT: &str = "exactly one master among a handful of machines, and never two";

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

/// The commands of the first day, in the order in which they are needed.
pub const FIRST_DAY: [&str; 10] = [
    "init",
    "invite",
    "join",
    "service add",
    "contact add",
    "check add",
    "status",
    "checks",
    "web enable",
    "doctor",
];

/// The overview: the commands of the first day, then the others. Like ls(1), it fills the lines of
/// a terminal with their names, and gives a pager or a program one per line.
pub fn overview(style: Style) -> String {
    let mut text = format!("quorate: {IN_SHORT}.\n\nUsage: quorate COMMAND [FLAG...]\n");
    text.push_str("\nThe first day\n");
    text.extend(FIRST_DAY.into_iter().filter_map(find).map(summary_line));
    let is_terminal = style.size.is_some();
    if is_terminal {
        text.push_str("\nOther commands; `quorate --help | less` describes each\n");
    }
    for (group, title) in GROUP_TITLES {
        let is_listed =
            |spec: &&CommandSpec| spec.group == *group && !FIRST_DAY.contains(&spec.name);
        let mut others = commands::all().filter(is_listed).peekable();
        if others.peek().is_none() {
            continue;
        }
        if !is_terminal {
            text.push_str(&format!("\n{title}\n"));
            text.extend(others.map(summary_line));
            continue;
        }
        let names = others.map(|spec| spec.name).collect::<Vec<_>>().join(",\n");
        let lines = width::filled(names.lines(), " ", 80 - TEXT_COLUMN);
        let lines = lines.join(&format!("\n{}", " ".repeat(TEXT_COLUMN)));
        text.push_str(&format!("  {title:<18} {lines}\n"));
    }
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

/// Ends a parser whose command prints the overview.
pub(super) fn print_overview() -> Parsed {
    action(|_, console| console.print(&with_paths(&overview(console.style))).map(|()| Exit::Done))
}

/// Where the text beside a name or a title begins.
const TEXT_COLUMN: usize = 21;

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
    text
}

fn flag_lines(flags: &[Flag]) -> String {
    let line = |flag: &Flag| {
        let short = flag.short.map_or(String::new(), |short| format!("-{short}, "));
        format!("  {:<24} {}\n", format!("{short}{}", spelled(flag)), flag.about)
    };
    flags.iter().map(line).collect()
}
