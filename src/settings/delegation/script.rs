//! The commands of a shell script, as far as they can be told without running it.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::WRAPPERS;
use crate::command::split_words;
use crate::container_line::{file_name, is_among};

const SHELLS: &str = "ash bash busybox dash sh";
/// Programs that pass the text after `-c` on to a shell.
const SHELL_CALLERS: &str = "flock runuser su";
/// The reserved words that may precede a command.
const KEYWORDS: &str = "! { do elif else if then until while";
/// The commands that may follow the real work of a script.
const CLOSERS: &str = "} echo esac exit fi wait";
/// How much of a file is read. A longer script is not examined.
const SCRIPT_BYTES_MAX: u64 = 64 << 10;

/// The commands of a script, in the order of its text. A pipeline is one command.
#[derive(Debug)]
pub struct ShellScript(Vec<Vec<String>>);

impl ShellScript {
    /// Returns the text that `words` give a shell with `-c`.
    pub(super) fn inline(words: &[String]) -> Option<Self> {
        let is_flag = |word: &String| word.starts_with('-') && word.ends_with('c');
        let text = from_shell(words)?.iter().skip_while(|word| !is_flag(word)).nth(1)?;
        Some(Self::parse(text))
    }

    /// Returns the script that `words` run in the directory `dir`, from `-c` or from a file.
    pub fn of(words: &[String], dir: &Path) -> Option<Self> {
        if let Some(script) = Self::inline(words) {
            return Some(script);
        }

        let (path, is_given_to_shell) = match from_shell(words) {
            Some([shell, arguments @ ..]) if is_shell(shell) => {
                (arguments.iter().find(|it| !it.starts_with('-') && !is_shell(it))?, true)
            }
            Some(_) | None => (words.first()?, false),
        };
        // A script that cannot be read is examined when it runs.
        let text = read_script(&dir.join(path))?;
        let interpreter = text.lines().next()?.strip_prefix("#!").map(split_words);
        let has_shell = interpreter.is_some_and(|words| from_shell(&words).is_some());
        (is_given_to_shell || has_shell).then(|| Self::parse(&text))
    }

    fn parse(text: &str) -> Self {
        // The `&` of a redirection such as `2>&1` separates no commands.
        let text = text.replace("\\\n", "").replace(">&", ">").replace("&>", ">");

        let mut commands = vec![String::new()];
        let mut quote = None;
        let mut chars = text.chars().peekable();
        while let Some(c) = chars.next() {
            let command = commands.last_mut().expect("there is always one");
            let begins_word = command.chars().next_back().is_none_or(char::is_whitespace);
            match (c, quote) {
                ('#', None) if begins_word => while chars.next_if(|c| *c != '\n').is_some() {},
                (';' | '&' | '\n', None) => commands.push(String::new()),
                ('|', None) if chars.next_if_eq(&'|').is_some() => commands.push(String::new()),
                ('\\', _) => command.extend([c].into_iter().chain(chars.next())),
                _ => {
                    command.push(c);
                    if quote == Some(c) {
                        quote = None;
                    } else if quote.is_none() && (c == '"' || c == '\'') {
                        quote = Some(c);
                    }
                }
            }
        }

        let without_keywords = |command: &String| -> Vec<String> {
            split_words(command).into_iter().skip_while(|word| is_among(word, KEYWORDS)).collect()
        };
        Self(commands.iter().map(without_keywords).filter(|words| !words.is_empty()).collect())
    }

    pub(super) fn commands(&self) -> impl Iterator<Item = &[String]> {
        self.0.iter().map(Vec::as_slice)
    }

    /// Returns the command that is certain to be the whole work of the script: its only command but `cd`
    /// and `set`, or its only `exec` of a program if that comes last.
    pub(super) fn whole_work(&self) -> Option<&[String]> {
        let is_exec = |words: &Vec<String>| {
            words[0] == "exec" && words.get(1).is_some_and(|it| !it.contains(['<', '>']))
        };
        let (last, earlier) = self.0.split_last()?;
        let is_only = earlier.iter().all(|words| is_among(&words[0], "cd set"));
        let is_certain = is_only || (is_exec(last) && !earlier.iter().any(is_exec));
        is_certain.then_some(last)
    }

    /// Returns whether the script's last command may be the one that has started the child `words`.
    /// That is false for a command that prepares the work, and for a task in a loop.
    pub fn ends_with(&self, words: &[String]) -> bool {
        let Some(last) = self.0.iter().rfind(|it| !is_among(&it[0], CLOSERS)) else { return false };

        // The kernel puts the interpreter before the name of a script (execve(2)).
        let names: Vec<_> = words.iter().take(2).map(|word| file_name(word)).collect();
        let program = last.iter().find(|word| !word.contains('='));
        program.is_some_and(|it| it.starts_with('$'))
            || last.iter().any(|word| names.contains(&file_name(word)))
    }
}

pub fn is_shell(program: &str) -> bool {
    is_among(file_name(program), SHELLS)
}

/// Returns whether `program` may run the text of a shell command.
pub(super) fn takes_script(program: &str) -> bool {
    is_shell(program) || is_among(file_name(program), SHELL_CALLERS)
}

/// Returns the words from the shell on, if `words` start one.
fn from_shell(words: &[String]) -> Option<&[String]> {
    let shell = words.iter().position(|word| takes_script(word))?;
    (shell == 0 || is_among(file_name(&words[0]), WRAPPERS)).then(|| &words[shell..])
}

fn read_script(path: &Path) -> Option<String> {
    let is_short = path.metadata().is_ok_and(|it| it.is_file() && it.len() <= SCRIPT_BYTES_MAX);
    if !is_short {
        return None;
    }

    let mut bytes = Vec::new();
    File::open(path).ok()?.take(SCRIPT_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}
