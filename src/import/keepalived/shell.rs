//! Finds the simple commands in a line of a shell script, and the files that they run.
//!
//! This is an approximation of sh(1) that accepts any text, also fragments and other languages.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

use super::syntax;

/// Reserved words and programs that are followed by another command.
const PREFIXES: &str =
    "if then elif else while until do ! { exec env sudo nohup nice setsid time timeout busybox";
const SHELLS: &str = ". source sh ash bash dash ksh zsh";
const OTHER_INTERPRETERS: &str = "python perl ruby php node lua expect";
/// A longer value of a variable is no path.
const VALUE_BYTES_MAX: usize = 256;

static VARIABLE: LazyLock<Regex> = LazyLock::new(|| pattern(r"\$(?:\{(\w+)\}|(\w+))"));
/// The usual expressions for the directory of the script.
static OWN_FOLDER: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"\$\([^)]*dirname[^)]*(?:\$\{?0|BASH_SOURCE)(?:[^/]*\))|`dirname \S*0\S?`|\$\{0%/\*\}")
});

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Language {
    Shell,
    Other,
}

impl Language {
    /// None if `program` is no interpreter.
    pub(super) fn of_interpreter(program: &str) -> Option<Self> {
        let name = file_name(program);
        let unversioned = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
        let other = is_among(unversioned, OTHER_INTERPRETERS).then_some(Self::Other);
        is_among(name, SHELLS).then_some(Self::Shell).or(other)
    }
}

/// What a simple command runs.
pub(super) enum Callee<'a> {
    Program(&'a str),
    /// A file that is sourced, or passed to an interpreter.
    Script(&'a str, Language),
    /// The argument of `sh -c`.
    Inline(&'a str),
}

pub(super) struct SimpleCommand {
    pub(super) words: Vec<String>,
}

impl SimpleCommand {
    /// The program and its arguments, without the assignments and prefixes before them.
    pub(super) fn argv(&self) -> &[String] {
        let mut previous = "";
        let start = self.words.iter().position(|word| {
            let is_value = is_among(std::mem::replace(&mut previous, word), "-u -g -s > <");
            !(is_value
                || is_among(file_name(word), PREFIXES)
                || word.contains(['=', '<', '>'])
                || word.starts_with(|c: char| c == '-' || c.is_ascii_digit()))
        });
        &self.words[start.unwrap_or(self.words.len())..]
    }

    pub(super) fn program(&self) -> &str {
        self.argv().first().map_or("", |program| file_name(program))
    }

    pub(super) fn callee(&self) -> Option<Callee<'_>> {
        let (program, arguments) = self.argv().split_first()?;
        let Some(language) = Language::of_interpreter(program) else {
            return Some(Callee::Program(program));
        };
        let at = arguments.iter().position(|word| !word.starts_with(['-', '<']))?;
        let has_option = |letters: &[char]| {
            arguments[..at].iter().any(|it| !it.starts_with("--") && it.contains(letters))
        };
        match language {
            Language::Shell if has_option(&['c']) => Some(Callee::Inline(&arguments[at])),
            Language::Other if has_option(&['c', 'e', 'r']) => None,
            Language::Shell | Language::Other => Some(Callee::Script(&arguments[at], language)),
        }
    }
}

/// The variables that a script has set to literal values.
#[derive(Default)]
pub(super) struct ShellVariables(BTreeMap<String, String>);

impl ShellVariables {
    /// The commands of `line`, with the known variables replaced. The script is in `folder`.
    pub(super) fn commands(&mut self, line: &str, folder: &Path) -> Vec<SimpleCommand> {
        let line = OWN_FOLDER.replace_all(line, |_: &Captures<'_>| folder.display().to_string());
        let mut commands = Vec::new();
        for text in split(&line) {
            let words = syntax::words(&VARIABLE.replace_all(&text, |found: &Captures<'_>| {
                let name = found.get(1).or(found.get(2)).map_or("", |it| it.as_str());
                self.0.get(name).cloned().unwrap_or_else(|| found[0].to_owned())
            }));
            let assigned = words.iter().filter_map(|word| word.split_once('='));
            for (name, value) in assigned.filter(|it| it.1.len() <= VALUE_BYTES_MAX) {
                self.0.insert(name.to_owned(), value.to_owned());
            }
            commands.push(SimpleCommand { words });
        }
        commands
    }
}

/// Splits at control operators, and drops the comment. A command substitution becomes a command of
/// its own, and leaves `$` in its place.
fn split(line: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut text = String::new();
    let mut quote = None;
    // The commands around the open substitutions, each with its quote and the closing character.
    let mut outer: Vec<(String, Option<char>, char)> = Vec::new();
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        if let Some((around, its_quote, _)) = outer.pop_if(|it| it.2 == c && quote.is_none()) {
            all.push(std::mem::replace(&mut text, around + "$"));
            quote = its_quote;
            continue;
        }
        match (c, quote) {
            ('\\', _) => text.extend([Some(c), chars.next()].into_iter().flatten()),
            ('`', None | Some('"')) => outer.push((std::mem::take(&mut text), quote.take(), '`')),
            ('$', None | Some('"')) if chars.next_if_eq(&'(').is_some() => {
                // An arithmetic expansion runs nothing.
                let start = if chars.next_if_eq(&'(').is_some() { ": " } else { "" };
                outer.push((std::mem::replace(&mut text, start.to_owned()), quote.take(), ')'));
            }
            ('#', None) if text.is_empty() || text.ends_with(char::is_whitespace) => break,
            // Inside of `[[ … ]]`, the operators join conditions.
            (';' | '|' | '&' | '(' | ')', None) if !is_open_condition(&text) => {
                all.push(std::mem::take(&mut text));
            }
            _ => {
                if quote.take_if(|open| *open == c).is_none() && ['"', '\''].contains(&c) {
                    quote.get_or_insert(c);
                }
                text.push(c);
            }
        }
    }
    all.into_iter().chain([text]).chain(outer.into_iter().map(|it| it.0)).collect()
}

fn is_open_condition(text: &str) -> bool {
    text.len() <= VALUE_BYTES_MAX && text.contains("[[ ") && !text.contains(" ]]")
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// `words` are separated by spaces.
pub(super) fn is_among(word: &str, words: &str) -> bool {
    words.split(' ').any(|it| it == word)
}
