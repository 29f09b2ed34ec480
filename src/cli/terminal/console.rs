//! Output of commands: data on standard output, messages on standard error.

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

/// The outputs of a command.
pub struct Console<'a> {
    /// Data.
    pub out: &'a mut dyn Write,
    /// Messages.
    pub err: &'a mut dyn Write,
    /// The style of data.
    pub style: Style,
    /// Standard output, to detect that its reader is gone; `None` if that cannot be detected.
    pub outlet: Option<BorrowedFd<'a>>,
}

impl Console<'_> {
    /// Prints data.
    pub fn print(&mut self, text: &str) -> Result<(), Failure> {
        let printed = self.out.write_all(text.as_bytes()).and_then(|()| self.out.flush());
        printed.map_err(|error| {
            if error.kind() == io::ErrorKind::BrokenPipe {
                // `quorate events --follow | head -1` is not an error.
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

    /// Prints a message for the user.
    pub fn note(&mut self, message: &str) {
        // If standard error is closed, nobody wants the message.
        let _ = writeln!(self.err, "{message}");
    }
}

/// The style of standard output.
pub(crate) fn style_of_stdout() -> Style {
    let size = io::stdout().is_terminal().then(screen::size);
    Style::decide(|name| std::env::var(name).ok(), size)
}

/// The exit code of a command, or its error.
pub type Outcome = Result<Exit, Failure>;
