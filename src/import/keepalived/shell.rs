//! Finds the simple commands in a line of a shell script, and the files that they run.
//!
//! The parser only approximates sh(1). It accepts any text, including fragments of scripts and code
//! in other languages.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

use super::syntax;

/// Reserved words and programs that are followed by another command.
const PREFIXES: &str =
    "if then elif else while until do ! { exec env sudo nohup nice setsid time timeout busybox";
/// The programs and built-in commands that run a file as a shell script.
const SHELLS: &str = ". source sh ash bash dash ksh zsh";
const OTHER_INTERPRETERS: &str = "python perl ruby php node lua expect";
/// The maximum length of a variable's value that is remembered. A longer value is unlikely to be a
/// path.
const VALUE_BYTES_MAX: usize = 256;

/// Matches `${NAME}` or `$NAME`. The name is in the first or the second group.
static VARIABLE: LazyLock<Regex> = LazyLock::new(|| pattern(r"\$(?:\{(\w+)\}|(\w+))"));
/// Matches the common shell idioms for the script's own directory, such as `$(dirname "$0")`.
static OWN_FOLDER: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"\$\([^)]*dirname[^)]*(?:\$\{?0|BASH_SOURCE)(?:[^/]*\))|`dirname \S*0\S?`|\$\{0%/\*\}")
});

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Language {
    Shell,
    Other,
}

impl Language {
    /// Returns the language that `program` interprets, or `None` if it is not an interpreter.
    pub(super) fn of_interpreter(program: &str) -> Option<Self> {
        let name = file_name(program);
        let unversioned = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
        if is_among(name, SHELLS) {
            Some(Self::Shell)
        } else if is_among(unversioned, OTHER_INTERPRETERS) {
            Some(Self::Other)
        } else {
            None
        }
    }
}

/// What a simple command runs.
pub enum Callee<'a> {
    /// A program that is executed directly.
    Program(&'a str),
    /// A file that is sourced, or passed to an interpreter.
    Script(&'a str, Language),
    /// The argument of `sh -c`.
    Inline(&'a str),
}

/// A single command without pipes or control operators, split into words.
pub struct SimpleCommand {
    pub words: Vec<String>,
}

impl SimpleCommand {
    /// Returns the program and its arguments, without the assignments, redirections and prefixes
    /// such as `sudo` that precede them.
    pub fn argv(&self) -> &[String] {
        let mut previous = "";
        for (index, word) in self.words.iter().enumerate() {
            // A word is an operand, and not the program, if it follows a redirection (`> FILE`) or
            // an option that takes a value (`sudo -u USER`).
            let is_operand = is_among(previous, "-u -g -s > <");
            let is_prefix = is_among(file_name(word), PREFIXES);
            let is_assignment_or_redirection = word.contains(['=', '<', '>']);
            // Options and numbers belong to a prefix, as in `nice -n 5` or `timeout 10`.
            let is_prefix_argument = word.starts_with(|c: char| c == '-' || c.is_ascii_digit());

            if !(is_operand || is_prefix || is_assignment_or_redirection || is_prefix_argument) {
                return &self.words[index..];
            }
            previous = word.as_str();
        }
        &[]
    }

    /// Returns the program's name without its directory, or an empty string if there is no program.
    pub(super) fn program(&self) -> &str {
        self.argv().first().map_or("", |program| file_name(program))
    }

    /// Returns what the command runs. Returns `None` if that is neither a file nor shell code.
    pub fn callee(&self) -> Option<Callee<'_>> {
        let (program, arguments) = self.argv().split_first()?;
        let Some(language) = Language::of_interpreter(program) else {
            return Some(Callee::Program(program));
        };

        // Find the interpreter's first argument that is not an option. It is the path of the script
        // or, after an option such as `-c`, the code itself.
        let operand = arguments.iter().position(|word| !word.starts_with(['-', '<']))?;
        let has_option = |letters: &[char]| {
            arguments[..operand].iter().any(|it| !it.starts_with("--") && it.contains(letters))
        };

        match language {
            Language::Shell if has_option(&['c']) => Some(Callee::Inline(&arguments[operand])),
            // Inline code in another language, as in `python -c`, `perl -e` or `php -r`, is not
            // followed.
            Language::Other if has_option(&['c', 'e', 'r']) => None,
            Language::Shell | Language::Other => {
                Some(Callee::Script(&arguments[operand], language))
            }
        }
    }
}

/// The variables that a script has set to literal values.
#[derive(Default)]
pub struct ShellVariables(BTreeMap<String, String>);

impl ShellVariables {
    /// Splits `line` into simple commands, and expands the variables whose values are known.
    /// Assignments are remembered for later lines. `folder` is the directory of the script.
    pub fn commands(&mut self, line: &str, folder: &Path) -> Vec<SimpleCommand> {
        let line = OWN_FOLDER.replace_all(line, |_: &Captures<'_>| folder.display().to_string());
        let mut commands = Vec::new();
        for text in split(&line) {
            let words = syntax::words(&self.expand(&text));

            for (name, value) in words.iter().filter_map(|word| word.split_once('=')) {
                if value.len() <= VALUE_BYTES_MAX {
                    self.0.insert(name.to_owned(), value.to_owned());
                }
            }
            commands.push(SimpleCommand { words });
        }
        commands
    }

    /// Replaces each known variable in `text` by its value. Unknown variables stay as they are.
    fn expand(&self, text: &str) -> String {
        let expanded = VARIABLE.replace_all(text, |found: &Captures<'_>| {
            let name = found.get(1).or(found.get(2)).map_or("", |it| it.as_str());
            self.0.get(name).cloned().unwrap_or_else(|| found[0].to_owned())
        });
        expanded.into_owned()
    }
}

/// A command that contains a command substitution, such as `kill` in `kill $(pidof x)`. It is set
/// aside while the inner command is parsed.
struct OuterCommand {
    /// The part of the command that precedes the command substitution, `$(…)`.
    text: String,
    /// The quote character that was open when the command substitution began, if any.
    quote: Option<char>,
    /// The character that ends the command substitution: `)` or a backtick.
    terminator: char,
}

/// Splits `line` into commands at the shell's control operators, and drops a trailing comment. A
/// command substitution becomes a separate command, and is replaced by `$` in the outer command.
/// For example, `kill $(pidof x); exit` yields `pidof x`, `kill $` and ` exit`.
fn split(line: &str) -> Vec<String> {
    let mut commands = Vec::new();
    // The text of the current command so far, and the quote that is open at its end.
    let mut text = String::new();
    let mut quote = None;
    // The commands that enclose the currently open substitutions, innermost last.
    let mut outer: Vec<OuterCommand> = Vec::new();
    let mut chars = line.chars().peekable();

    while let Some(c) = chars.next() {
        // If `c` closes a command substitution, the inner command is complete. Resume the enclosing
        // command, with a `$` in place of the substitution.
        if let Some(enclosing) = outer.pop_if(|it| it.terminator == c && quote.is_none()) {
            commands.push(std::mem::replace(&mut text, enclosing.text + "$"));
            quote = enclosing.quote;
            continue;
        }

        match (c, quote) {
            // An escaped character has no special meaning.
            ('\\', _) => {
                text.push(c);
                text.extend(chars.next());
            }
            // A substitution begins with a backtick or `$(`, except inside single quotes.
            ('`', None | Some('"')) => outer.push(OuterCommand {
                text: std::mem::take(&mut text),
                quote: quote.take(),
                terminator: '`',
            }),
            ('$', None | Some('"')) if chars.next_if_eq(&'(').is_some() => {
                // `$((` begins an arithmetic expansion, which runs no program. Treat it as the
                // no-op command `:`.
                let start = if chars.next_if_eq(&'(').is_some() { ": " } else { "" };
                outer.push(OuterCommand {
                    text: std::mem::replace(&mut text, start.to_owned()),
                    quote: quote.take(),
                    terminator: ')',
                });
            }
            ('#', None) if text.is_empty() || text.ends_with(char::is_whitespace) => break,
            // These operators end the command, except inside `[[ … ]]`, where they join conditions.
            (';' | '|' | '&' | '(' | ')', None) if !is_open_condition(&text) => {
                commands.push(std::mem::take(&mut text));
            }
            _ => {
                if quote == Some(c) {
                    quote = None;
                } else if quote.is_none() && ['"', '\''].contains(&c) {
                    quote = Some(c);
                }
                text.push(c);
            }
        }
    }

    // The line may end inside a substitution. Keep the unfinished outer commands too.
    commands.into_iter().chain([text]).chain(outer.into_iter().map(|it| it.text)).collect()
}

/// Whether `text` ends inside an unclosed `[[ … ]]` condition.
///
/// Returns false without searching if `text` is longer than `VALUE_BYTES_MAX`. This function is
/// called at every shell operator, so searching a long text each time would be slow.
fn is_open_condition(text: &str) -> bool {
    text.len() <= VALUE_BYTES_MAX && text.contains("[[ ") && !text.contains(" ]]")
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Whether `word` is one of the space-separated `words`. The comparison is case-sensitive.
pub(super) fn is_among(word: &str, words: &str) -> bool {
    words.split(' ').any(|it| it == word)
}
