//! Other names of commands. A command is declared once, under its regular name. The parser, the
//! help and the completion all find that name with [`resolve`].
//!
//! | typed | command |
//! |---|---|
//! | `node`, `nodes`, `node ls`, `node status` | `node list` |
//! | `nodes alpha` | `node list alpha` |
//! | `node alpha` | `node show alpha` |
//! | `node rm`, `nodes remove` | `node remove` |
//!
//! The names of earlier releases, in [`ALIASES`], take precedence over these rules. So `checks
//! list` and `check list --now` are about the check that is called `list`, if there is one.

use std::ffi::OsString;

use crate::command::{CommandSpec, Flag, GLOBAL_FLAGS};
use crate::commands::{self, FULL_ONLY};
use crate::help;

/// The groups that have `list` and `show`.
pub const NOUNS: [&str; 7] = ["service", "check", "contact", "node", "page", "operator", "job"];

const SYNONYMS: [(&str, &str); 7] = [
    ("rm", "remove"),
    ("delete", "remove"),
    ("ls", "list"),
    ("status", "list"),
    ("rm", "forget"),
    ("remove", "forget"),
    ("delete", "forget"),
];

/// The rules, for the help and the manual.
pub const RULES: &str = "A noun alone, or its plural, means `list`: `quorate nodes`. A noun and a name\n\
                         mean `show`: `quorate node alpha`. `ls` and `status` also mean `list`, and `rm`\n\
                         and `delete` mean `remove`.";

/// A name that an earlier release had for a command.
#[derive(Debug)]
pub struct Alias {
    pub name: &'static str,
    pub command: &'static str,
    /// If the name also begins other commands: the flags and operands that select this command.
    selectors: &'static [&'static str],
}

/// The first that matches applies. Each of these commands takes at most one operand.
pub static ALIASES: &[Alias] = &[
    Alias { name: "check", command: "check test", selectors: &["--now"] },
    Alias { name: "checks", command: "check list", selectors: &[] },
    Alias { name: "jobs forget", command: "job forget", selectors: &[] },
    Alias { name: "jobs", command: "job list", selectors: &[] },
    Alias { name: "notify test", command: "contact test", selectors: &[] },
    Alias {
        name: "service",
        command: "init-files",
        selectors: &["systemd", "openrc", "runit", "run", "--root", "--binary"],
    },
];

impl Alias {
    /// None if this build lacks the command.
    pub fn spec(&self) -> Option<&'static CommandSpec> {
        help::find(self.command)
    }

    fn matches(&self, line: &Outline) -> bool {
        let name: Vec<String> = self.name.split(' ').map(str::to_owned).collect();
        let Some(operands) = line.words.strip_prefix(&name[..]) else { return false };
        let mut given = operands.iter().chain(&line.flags);
        operands.len() <= 1
            && (self.selectors.is_empty() || given.any(|it| self.selectors.contains(&it.as_str())))
    }
}

/// The older names that this build has, each with its meaning.
pub fn described() -> Vec<(&'static str, String)> {
    let describe = |alias: &Alias| {
        let condition = match alias.selectors {
            [] => String::new(),
            [only] => format!("with {only}: "),
            [first, ..] => format!("with an argument such as {first}: "),
        };
        (alias.name, format!("{condition}the same as {}", alias.command))
    };
    let aliases = ALIASES.iter().filter(|alias| alias.spec().is_some()).map(describe);
    // The rule for plurals covers this name.
    aliases.chain([("services", "the same as service list".to_owned())]).collect()
}

/// What the first words of a command line name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandName {
    /// The regular name of a command or group, or else the unknown name.
    pub name: String,
    /// How many of the typed words it replaces, not counting flags.
    pub words: usize,
}

/// The command that these arguments of the program name. None if there are only flags.
pub fn resolve(arguments: &[OsString]) -> Option<CommandName> {
    let line = Outline::of(arguments);
    let (first, rest) = line.words.split_first()?;
    let named = |name: &str, words| Some(CommandName { name: name.to_owned(), words });
    if let Some(alias) = ALIASES.iter().find(|alias| alias.matches(&line)) {
        return named(alias.command, alias.name.split(' ').count());
    }
    let group = singular(first);
    if let Some(name) = rest.first().and_then(|verb| subcommand(group, verb)) {
        return named(&name, 2);
    }
    let is_noun = NOUNS.contains(&group);
    let wants_help = line.flags.iter().any(|it| it == "--help");
    match rest {
        [] | [_] if group != first => named(&format!("{group} list"), 1),
        [] if is_noun && !wants_help => named(&format!("{group} list"), 1),
        [_] if is_noun => named(&format!("{group} show"), 1),
        [verb, ..] if is_noun || help::find_group(group).is_some() => {
            named(&format!("{group} {verb}"), 2)
        }
        [] if wants_help && help::find_group(group).is_none() => {
            let begun = ALIASES.iter().find(|alias| first_word(alias.name) == first);
            named(begun.map_or(group, |alias| alias.command), 1)
        }
        _ => named(first, 1),
    }
}

/// The same for help and completion, where a noun alone names its group.
pub fn resolve_topic(arguments: &[OsString]) -> Option<CommandName> {
    resolve(&[&["--help".into()], arguments].concat())
}

fn first_word(name: &str) -> &str {
    name.split_once(' ').map_or(name, |(first, _)| first)
}

pub(crate) fn singular(word: &str) -> &str {
    word.strip_suffix('s').filter(|noun| NOUNS.contains(noun)).unwrap_or(word)
}

fn subcommand(group: &str, verb: &str) -> Option<String> {
    let synonyms = SYNONYMS.iter().filter(|(other, _)| *other == verb).map(|(_, usual)| *usual);
    let mut names = [verb].into_iter().chain(synonyms).map(|verb| format!("{group} {verb}"));
    names.find(|name| help::find(name).is_some() || FULL_ONLY.contains(&name.as_str()))
}

/// A command line without the values of its flags. The parser reports any errors in it.
#[derive(Default)]
pub(crate) struct Outline {
    pub(crate) words: Vec<String>,
    /// Each as `--NAME`.
    flags: Vec<String>,
}

impl Outline {
    pub(crate) fn of(arguments: &[OsString]) -> Self {
        let mut line = Self::default();
        let mut parser = lexopt::Parser::from_args(arguments);
        while let Ok(Some(argument)) = parser.next() {
            let flag = match argument {
                lexopt::Arg::Short(short) => {
                    line.possible_flags().find(|it| it.short == Some(short))
                }
                lexopt::Arg::Long(long) => line.possible_flags().find(|it| it.long == long),
                lexopt::Arg::Value(word) => {
                    line.words.push(word.to_string_lossy().into_owned());
                    continue;
                }
            };
            let Some(flag) = flag else { break };
            line.flags.push(format!("--{}", flag.long));
            if flag.value.is_some() && parser.value().is_err() {
                break;
            }
        }
        line
    }

    /// The flags of all commands that the first word can begin.
    fn possible_flags(&self) -> impl Iterator<Item = &'static Flag> {
        let first = self.words.first().map_or("", String::as_str);
        let own = commands::all().filter(move |spec| first_word(spec.name) == singular(first));
        let aliases = ALIASES.iter().filter(move |alias| first_word(alias.name) == first);
        own.chain(aliases.filter_map(Alias::spec)).flat_map(|spec| spec.flags).chain(GLOBAL_FLAGS)
    }
}
