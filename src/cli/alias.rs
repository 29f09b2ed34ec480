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
        own.flat_map(|spec| spec.flags).chain(GLOBAL_FLAGS)
    }
}
