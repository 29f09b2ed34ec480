//! The output streams of a command: data goes to standard output, and messages go to standard
//! error.

use std::io::{self, IsTerminal, Write};
use std::os::fd::BorrowedFd;

use quorate_system::failure::{Exit, Failure};

use crate::terminal::screen;
use crate::terminal::style::Style;

/// The output format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// Text for people.
    Text,
    /// JSON for programs.
    Json,
}

/// The output streams of a command.
pub struct Console<'a> {
    /// The stream for data, normally standard output.
    pub out: &'a mut dyn Write,
    /// The stream for messages to the user, normally standard error.
    pub err: &'a mut dyn Write,
    /// How text that is written to `out` is formatted.
    pub style: Style,
    /// The file descriptor of standard output, used to detect that the reader has closed the pipe.
    /// `None` if there is no descriptor to watch.
    pub outlet: Option<BorrowedFd<'a>>,
}

impl Console<'_> {
    /// Writes `text` to standard output, and flushes it.
    pub fn print(&mut self, text: &str) -> Result<(), Failure> {
        self.print_bytes(text.as_bytes())
    }

    /// Like `print`, for output that need not be UTF-8.
    pub(crate) fn print_bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let printed = self.out.write_all(bytes).and_then(|()| self.out.flush());
        printed.map_err(|error| {
            if error.kind() == io::ErrorKind::BrokenPipe {
                // A closed pipe, as in `quorate events --follow | head -1`, ends the command
                // successfully.
                return Failure::new(Exit::Done, "");
            }
            Failure::new(Exit::InputOutput, format!("cannot print: {error}"))
        })
    }

    /// Prints one value as one line of JSON.
    pub fn print_json(&mut self, value: &impl serde::Serialize) -> Result<(), Failure> {
        let line = serde_json::to_string(value).expect("reports have string keys only");
        self.print(&format!("{line}\n"))
    }

    /// Prints a message for the user on standard error.
    pub fn note(&mut self, message: &str) {
        // A write error is ignored, because there is no other place to report it.
        let _ = writeln!(self.err, "{message}");
    }
}

/// Returns the text style that suits standard output and the environment.
pub(crate) fn style_of_stdout() -> Style {
    let size = io::stdout().is_terminal().then(screen::size);
    Style::decide(|name| std::env::var(name).ok(), size)
}

/// The exit code of a command, or its error.
pub type Outcome = Result<Exit, Failure>;
