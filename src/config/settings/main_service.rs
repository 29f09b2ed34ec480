//! The service `main`, which `quorate serve [KEY=VALUE...] -- CMD` defines instead of a service file.
//!
//! The keys are parsed like those of `quorate service add`, with CMD as the last step of `run`. The
//! words of CMD never pass through YAML, so they may contain any text, and have no limit of size.

use serde::{Deserialize, Serialize};

use super::service::{self, OWN_PROGRAM, Service, Step};
use super::{ConfigError, assignment, service_edit};

/// The name of the service.
pub const NAME: &str = "main";

/// The digest of every definition that comes from a command line. It reveals nothing about that
/// command line, and is the same on all nodes, so a deploy makes none outdated. It is part of the
/// wire protocol.
pub const COMMAND_LINE: &str = "command-line";

/// A valid definition of the service `main`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MainDefinition {
    /// The keys, as the text of a service file in which `OWN_PROGRAM` stands for CMD.
    pub text: String,
    /// CMD and its arguments.
    pub command: Vec<String>,
}

impl MainDefinition {
    /// Parses the `KEY=VALUE` arguments `keys`. `command` must not be empty.
    pub fn parse(keys: &[String], command: Vec<String>) -> Result<Self, String> {
        let mut pairs = assignment::pairs(service::file().top, keys, None)?;
        pairs.push(("run.command".to_owned(), OWN_PROGRAM.to_owned()));

        // A line number would not help, because the user has never seen this text.
        let without_place = |ConfigError { message, hint, .. }| match hint {
            Some(hint) => format!("{message}\n  {hint}"),
            None => message,
        };
        let text = service::usual_spelling(&service_edit::added(&pairs)?).map_err(without_place)?;
        service::parse(NAME, &text, "").map_err(without_place)?;
        Ok(Self { text, command })
    }

    pub fn service(&self) -> Service {
        let mut service = service::parse(NAME, &self.text, "").expect("`parse` has accepted it");
        let Some(Step::Command { command, setup, .. }) = service.run.last_mut() else {
            unreachable!("`parse` has appended a `command` step");
        };
        command.clone_from(&self.command);
        setup.is_from_command_line = true;

        Service { digest: COMMAND_LINE.to_owned(), ..service }
    }
}
