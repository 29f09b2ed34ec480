//! The error type for settings files, which carries a message, a location and a hint.

use std::fmt;

/// A longer message keeps only this many bytes of its beginning, and as many of its end. It is that
/// long only if it quotes a huge key or value.
const MESSAGE_HALF_BYTES: usize = 400;

/// An error in one file, shown as `file:line:column: message`, followed by the hint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigError {
    /// The file's name, as the user knows it.
    pub file: String,
    /// The line, counted from 1.
    pub line: Option<usize>,
    /// The column, counted from 1, in characters.
    pub column: Option<usize>,
    /// What is wrong.
    pub message: String,
    /// Advice on how to fix the error.
    pub hint: Option<String>,
    /// Whether the error is that a mapping was expected, but another kind of value was found.
    pub needs_mapping: bool,
}

impl ConfigError {
    /// Creates an error that refers to the whole file, without a location.
    pub fn new(file: &str, message: impl Into<String>) -> Self {
        let mut message = message.into();
        if message.len() > 2 * MESSAGE_HALF_BYTES {
            let start = message.floor_char_boundary(MESSAGE_HALF_BYTES);
            let end = message.floor_char_boundary(message.len() - MESSAGE_HALF_BYTES);
            message.replace_range(start..end, "…");
        }
        Self {
            file: file.into(),
            line: None,
            column: None,
            message,
            hint: None,
            needs_mapping: false,
        }
    }

    /// Adds the location, if it is known.
    pub(super) fn at(self, place: impl Into<Option<Location>>) -> Self {
        let place = place.into();
        Self { line: place.map(|at| at.line), column: place.map(|at| at.column), ..self }
    }

    /// Adds a hint.
    pub fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Returns the message and the hint, for a text that the user has never seen.
    pub(super) fn without_place(self) -> String {
        match self.hint {
            Some(hint) => format!("{}\n  {hint}", self.message),
            None => self.message,
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        for number in [self.line, self.column].into_iter().flatten() {
            write!(f, ":{number}")?;
        }
        write!(f, ": {}", self.message)?;
        match &self.hint {
            Some(hint) => write!(f, "\n  {hint}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for ConfigError {}

/// A location in a text. Lines and columns count from 1, columns in characters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Location {
    pub(super) line: usize,
    pub(super) column: usize,
}

impl Location {
    /// Returns the line and column of the byte at `offset` in `text`.
    pub(super) fn of(text: &str, offset: usize) -> Self {
        let before = &text[..offset];
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        Self {
            line: before.matches('\n').count() + 1,
            column: before[line_start..].chars().count() + 1,
        }
    }

    /// Returns the location of a YAML syntax error, if the parser reports one.
    pub(super) fn reported_by(error: &serde_yaml::Error) -> Option<Self> {
        error.location().map(|at| Self { line: at.line(), column: at.column() })
    }

    /// Returns the character at this location in `text`.
    pub(super) fn character(self, text: &str) -> Option<char> {
        text.lines().nth(self.line.checked_sub(1)?)?.chars().nth(self.column.checked_sub(1)?)
    }
}
