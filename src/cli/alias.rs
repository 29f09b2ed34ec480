//! Command aliases.
//!
//! Each command is declared once, under its canonical name. The parser, the help and the shell
//! completion all call [`resolve`] to translate what the user typed into that name:
//!
//! | typed | command |
//! |---|---|
//! | `node`, `nodes`, `node ls`, `node status` | `node list` |
//! | `nodes alpha` | `node list alpha` |
//! | `node alpha` | `node show alpha` |
//! | `node rm`, `nodes remove` | `node remove` |
//!
//! [`ALIASES`] lists the command names of earlier releases. They are tried before the rules above.
//! For example, `check NAME --now` is the old form of `check test NAME`. The line `check list
//! --now` matches that form, so it tests a check named `list`.

use std::ffi::OsString;

use crate::command::{Flag, GLOBAL_FLAGS};
use crate::commands::{self, FULL_ONLY};
use crate::help;

/// The command groups that have the subcommands `list` and `show`.
pub const NOUNS: [&str; 7] = ["service", "check", "contact", "node", "page", "operator", "job"];

/// Alternative subcommand names, as `(synonym, canonical name)`. If a synonym has several entries,
/// the first one that exists in the command group applies. For example, `node rm` means `node
/// remove`, but `job rm` means `job forget`.
const SYNONYMS: [(&str, &str); 7] = [
    ("rm", "remove"),
    ("delete", "remove"),
    ("ls", "list"),
    ("status", "list"),
    ("rm", "forget"),
    ("remove", "forget"),
    ("delete", "forget"),
];

/// The description of the alias rules that appears in the help and the manual.
pub const RULES: &str = "A noun alone, or its plural, means `list`: `quorate nodes`. A noun and a name\n\
                         mean `show`: `quorate node alpha`. `ls` and `status` also mean `list`, and `rm`\n\
                         and `delete` mean `remove`.";

/// A name that an earlier release had for a command.
#[derive(Debug)]
pub struct Alias {
    /// The old name, as the user types it.
    pub name: &'static str,
    /// The canonical name of the command.
    pub command: &'static str,
    /// Flags or operands that distinguish this alias from other commands with the same first word.
    /// The alias applies only if the command line contains one of them. If the list is empty, the
    /// name alone is enough.
    selectors: &'static [&'static str],
}

/// The command names of earlier releases, which are still accepted as aliases. The first matching
/// entry applies. Each of these commands takes at most one operand.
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
    /// Returns the command that this alias refers to, or `None` if this build does not include it.
    pub fn spec(&self) -> Option<&'static CommandSpec> {
        help::find(self.command)
    }

    /// Returns whether the command line `line` uses this alias. Two conditions must hold:
    ///
    /// - Apart from flags, the line consists of the alias's name and at most one operand.
    /// - If the alias has `selectors`, the line contains one of them as a flag or as the operand.
    fn matches(&self, line: &Outline) -> bool {
        let name: Vec<String> = self.name.split(' ').map(str::to_owned).collect();
        let Some(operands) = line.words.strip_prefix(&name[..]) else { return false };

        let mut given = operands.iter().chain(&line.flags);
        let has_selector = given.any(|word| self.selectors.contains(&word.as_str()));
        operands.len() <= 1 && (self.selectors.is_empty() || has_selector)
    }
}

/// Returns the old command names that this build supports, each with a description for the help.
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
    // Add `services` by hand. It is not in `ALIASES`, because the general rule for plurals already
    // resolves it to `service list`.
    aliases.chain([("services", "the same as service list".to_owned())]).collect()
}

/// The command or command group that the first words of a command line refer to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandName {
    /// The canonical name of the command or group. If the words match neither, this is the
    /// unrecognized name itself.
    pub name: String,
    /// How many words at the start of the command line were resolved to `name`, not counting flags.
    /// For example, it is 1 if `nodes` was resolved to `node list`.
    pub words: usize,
}

/// Returns the command that the program's `arguments` refer to, or `None` if they contain only
/// flags.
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

    // No known subcommand follows the first word, so apply the rules for nouns and plurals.
    let is_noun = NOUNS.contains(&group);
    let is_plural = group != first;
    let wants_help = line.flags.iter().any(|it| it == "--help");
    match rest {
        // A plural noun means `list`: `nodes` is `node list`, and `nodes alpha` is `node list
        // alpha`.
        [] | [_] if is_plural => named(&format!("{group} list"), 1),
        // `node` alone means `node list`. But `node --help` asks about the whole group, and is
        // handled below.
        [] if is_noun && !wants_help => named(&format!("{group} list"), 1),
        // `node alpha`.
        [_] if is_noun => named(&format!("{group} show"), 1),
        // An unknown subcommand of a group. Both words are returned for the error message.
        [verb, ..] if is_noun || help::find_group(group).is_some() => {
            named(&format!("{group} {verb}"), 2)
        }
        // The line is `WORD --help`, and WORD is not a command group. If an alias begins with WORD,
        // show the help of the command that it stands for. For example, `notify test` is an alias
        // of `contact test`, so `notify --help` shows the help of `contact test`.
        [] if wants_help && help::find_group(group).is_none() => {
            let alias = ALIASES.iter().find(|alias| first_word(alias.name) == first);
            named(alias.map_or(group, |alias| alias.command), 1)
        }
        // The word is a one-word command, the name of a group, or unknown.
        _ => named(first, 1),
    }
}

/// Resolves a topic for the help or the shell completion. It works like `resolve` with `--help`
/// added, so a lone noun such as `node` means the command group, not `node list`.
pub fn resolve_topic(arguments: &[OsString]) -> Option<CommandName> {
    resolve(&[&["--help".into()], arguments].concat())
}

fn first_word(name: &str) -> &str {
    name.split_once(' ').map_or(name, |(first, _)| first)
}

/// Returns the singular of `word` if `word` is the plural of one of the `NOUNS`, and otherwise
/// `word` itself.
pub(crate) fn singular(word: &str) -> &str {
    word.strip_suffix('s').filter(|noun| NOUNS.contains(noun)).unwrap_or(word)
}

/// Returns the canonical name of the command `GROUP VERB`, where `verb` may be a synonym. For
/// example, `node` and `rm` give `node remove`. Commands that exist only in the full build are
/// recognized too.
fn subcommand(group: &str, verb: &str) -> Option<String> {
    let synonyms =
        SYNONYMS.iter().filter(|(synonym, _)| *synonym == verb).map(|(_, canonical)| *canonical);
    let mut names = [verb].into_iter().chain(synonyms).map(|verb| format!("{group} {verb}"));
    names.find(|name| help::find(name).is_some() || FULL_ONLY.contains(&name.as_str()))
}

/// A rough parse of a command line into words and flag names, which is enough to identify the
/// command. Parsing stops at the first error, and the real parser reports that error later.
#[derive(Default)]
pub(crate) struct Outline {
    /// The arguments that are neither flags nor values of flags.
    pub(crate) words: Vec<String>,
    /// The flags that were given, each in its long form `--NAME`.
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

            // Stop at an unknown flag, because it is unclear whether the next argument is its
            // value.
            let Some(flag) = flag else { break };
            line.flags.push(format!("--{}", flag.long));
            if flag.value.is_some() && parser.value().is_err() {
                break;
            }
        }

        line
    }

    /// Returns the global flags, and the flags of every command whose name starts with the first
    /// word of the command line.
    fn possible_flags(&self) -> impl Iterator<Item = &'static Flag> {
        let first = self.words.first().map_or("", String::as_str);
        let own = commands::all().filter(move |spec| first_word(spec.name) == singular(first));
        let aliases = ALIASES.iter().filter(move |alias| first_word(alias.name) == first);
        own.chain(aliases.filter_map(Alias::spec)).flat_map(|spec| spec.flags).chain(GLOBAL_FLAGS)
    }
}
