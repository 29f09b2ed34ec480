//! The parsed flags and operands of a command line, with accessors that validate them, and the
//! error type for invalid usage.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use quorate_protocol::types::NodeId;
use quorate_settings::address::with_default_port;
use quorate_settings::duration;
use quorate_settings::node::PORT_DEFAULT;
use quorate_settings::suggest::{is_same, nearest};
use quorate_wire::stray_secret::{self, NOT_SHOWN};

use crate::terminal::console::Format;

/// The flags and operands of a command line. Accessors that return a value also remove it.
#[derive(Default, Debug)]
pub struct Args {
    /// The name of the command, once it is known.
    pub command: Option<&'static str>,
    /// The values of the given flags, by long name. A flag that takes no value maps to an empty
    /// string.
    pub flags: BTreeMap<&'static str, OsString>,
    pub operands: Vec<OsString>,
    /// Whether the user typed `--` before the command line of another program.
    pub(crate) has_separator: bool,
    /// The words after `--`, for a command with `Operand::ManyThenProgram`.
    pub(crate) program: Vec<OsString>,
}

impl Args {
    /// Returns a usage error that points to the help of the current command.
    pub fn error(&self, message: impl Into<String>) -> UsageError {
        UsageError {
            command: self.command,
            message: message.into(),
            suggestion: None,
            lacks_command: false,
        }
    }

    pub(super) fn missing_command(&self) -> UsageError {
        UsageError { lacks_command: true, ..self.error("a command is missing") }
    }

    /// Returns whether the flag with the name `long` was given.
    pub fn has(&self, long: &str) -> bool {
        self.flags.contains_key(long)
    }

    pub fn format(&self) -> Format {
        if self.has("json") { Format::Json } else { Format::Text }
    }

    /// Takes the value of a flag as a string. Returns `None` if the flag is absent.
    pub fn text(&mut self, long: &str) -> Result<Option<String>, UsageError> {
        let Some(value) = self.flags.remove(long) else { return Ok(None) };
        let text = value.into_string();
        text.map(Some).map_err(|_| self.error(format!("--{long} is not valid UTF-8")))
    }

    /// Takes the value of a flag that gives a node's address, and adds the default port if the
    /// address has none.
    pub fn address(&mut self, long: &str) -> Result<Option<String>, UsageError> {
        Ok(self.text(long)?.map(|text| with_default_port(&text, PORT_DEFAULT)))
    }

    /// Takes the value of a flag that gives a path. An empty path is an error.
    pub fn path(&mut self, long: &str) -> Result<Option<PathBuf>, UsageError> {
        let Some(value) = self.flags.remove(long) else { return Ok(None) };
        if value.is_empty() {
            return Err(self.error(format!("--{long} is empty: name a path")));
        }
        Ok(Some(PathBuf::from(value)))
    }

    pub fn duration(&mut self, long: &str, default: Duration) -> Result<Duration, UsageError> {
        let Some(text) = self.text(long)? else { return Ok(default) };
        duration::parse(&text).map_err(|error| self.error(format!("--{long} {text}: {error}")))
    }

    /// Takes the value of `--for TIME`. A duration of zero is an error.
    pub fn span(&mut self) -> Result<Option<Duration>, UsageError> {
        if !self.has("for") {
            return Ok(None);
        }
        match self.duration("for", Duration::ZERO)? {
            Duration::ZERO => Err(self.error("--for 0s: must be longer")),
            span => Ok(Some(span)),
        }
    }

    pub fn number(&mut self, long: &str) -> Result<Option<u64>, UsageError> {
        let Some(text) = self.text(long)? else { return Ok(None) };
        text.parse().map(Some).map_err(|_| self.error(format!("--{long} {text}: must be a number")))
    }

    /// Takes the value of `--newest N`, which is the number of entries to print. The default is 20.
    pub fn newest(&mut self) -> Result<usize, UsageError> {
        let Some(text) = self.text("newest")? else { return Ok(20) };
        let count = text.parse().ok().filter(|count| *count > 0);
        count.ok_or_else(|| self.error(format!("--newest {text}: must be a number above 0")))
    }

    /// Takes the value of `--revision N`.
    pub fn revision(&mut self) -> Result<Option<u64>, UsageError> {
        let Some(text) = self.text("revision")? else { return Ok(None) };
        text.parse().map(Some).map_err(|_| {
            self.error(format!("--revision {text}: must be a number, as `quorate show --json` has"))
        })
    }

    /// Takes the value of `flag`, looks it up in `choices`, and returns the associated value. If
    /// the flag is absent, the first choice is the default.
    pub fn choice<T: Copy>(&mut self, flag: &str, choices: &[(&str, T)]) -> Result<T, UsageError> {
        let Some(word) = self.text(flag)? else {
            let (_, default) = choices[0];
            return Ok(default);
        };
        if let Some((_, meaning)) = choices.iter().find(|(known, _)| is_same(&word, known)) {
            return Ok(*meaning);
        }

        let known: Vec<&str> = choices.iter().map(|(known, _)| *known).collect();
        let (last, others) = known.split_last().expect("a flag has choices");
        let error = self.error(format!("--{flag} {word}: must be {} or {last}", others.join(", ")));
        Err(error.suggesting(nearest(&word, known)))
    }

    /// Removes and returns the first operand, if there is one.
    pub fn operand(&mut self) -> Result<Option<String>, UsageError> {
        if self.operands.is_empty() {
            return Ok(None);
        }
        let word = self.operands.remove(0).into_string();
        word.map(Some).map_err(|_| self.error("an argument is not valid UTF-8"))
    }

    /// Removes and returns the first operand. If there is none, the error message refers to it as
    /// `placeholder`, such as `NAME`.
    pub fn name(&mut self, placeholder: &str) -> Result<String, UsageError> {
        self.operand()?
            .ok_or_else(|| self.error(format!("{placeholder} is missing: give its name")))
    }

    /// Removes the last operand, if there is one, and parses it as a node name.
    pub(crate) fn optional_node(&mut self) -> Result<Option<NodeId>, UsageError> {
        let Some(word) = self.operands.pop() else { return Ok(None) };
        let word = word.to_string_lossy();
        match NodeId::new(&word) {
            Some(node) => Ok(Some(node)),
            None => Err(self.error(format!(
                "{word} is not a valid node name: 1 to 64 characters of A-Z a-z 0-9 . _ -"
            ))),
        }
    }

    /// Like `optional_node`, but a missing operand is an error.
    pub fn node(&mut self) -> Result<NodeId, UsageError> {
        self.optional_node()?
            .ok_or_else(|| self.error("the node's name is missing: see quorate node list"))
    }
}

/// An error in the command line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UsageError {
    /// The command, if it was recognized.
    command: Option<&'static str>,
    message: String,
    /// A similar valid word, which is shown as "did you mean …?".
    suggestion: Option<String>,
    /// Whether the error is that no command was given.
    lacks_command: bool,
}

impl UsageError {
    /// Adds a "did you mean" suggestion, if there is one.
    pub(crate) fn suggesting(self, suggestion: Option<impl Into<String>>) -> Self {
        Self { suggestion: suggestion.map(Into::into), ..self }
    }

    /// Appends advice on what to type instead. The advice replaces any "did you mean" suggestion,
    /// because it is more useful.
    pub(crate) fn advising(self, advice: Option<String>) -> Self {
        let Some(advice) = advice else { return self };
        Self { message: format!("{}\n{advice}", self.message), suggestion: None, ..self }
    }

    /// Removes those of the arguments `words` that may contain a secret from an error of `serve`.
    /// A secret that follows the list of peers is an unexpected argument.
    pub(crate) fn without_secrets(mut self, words: &[OsString]) -> Self {
        if self.command != Some("serve") {
            return self;
        }

        for word in words {
            let word = word.to_string_lossy();
            let value = match word.strip_prefix("--") {
                Some(flag) => flag.split_once('=').map_or("", |(_, value)| value),
                None => &word,
            };
            if stray_secret::is_possible_in(value) {
                self.message = self.message.replace(value, NOT_SHOWN);
            }
        }
        self
    }

    /// Returns whether no command was given at all. The caller should then show the command
    /// overview.
    pub fn is_empty(&self) -> bool {
        self.command.is_none() && self.lacks_command
    }
}

impl fmt::Display for UsageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if let Some(meant) = &self.suggestion {
            write!(f, "; did you mean {meant}?")?;
        }
        match self.command {
            Some(command) => write!(f, "\nSee: quorate {command} --help"),
            None => f.write_str("\nSee: quorate --help"),
        }
    }
}

impl core::error::Error for UsageError {}
