//! The service `main`, which `quorate serve [KEY=VALUE...] -- CMD` defines instead of a service file.
//!
//! The keys are parsed like those of `quorate service add`, with CMD as the last step of `run`. The
//! words of CMD never pass through YAML, so they may contain any text, and have no limit of size.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::keys::Shape;
use super::service::{self, OWN_PROGRAM, Service, Step};
use super::{ConfigError, assignment, service_edit};

/// The name of the service.
pub const NAME: &str = "main";

/// The digest of every definition that comes from a command line. It reveals nothing about that
/// command line, and is the same on all nodes, so a deploy makes none outdated. It is part of the
/// wire protocol.
pub const COMMAND_LINE: &str = "command-line";

/// How long a rolling update may take from one daemon to the last. Kubernetes needs up to three
/// minutes with the supplied manifests.
pub const ROLLOUT_WITHIN: Duration = Duration::from_mins(5);

/// A valid definition of the service `main`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MainDefinition {
    /// The keys, as the text of a service file in which `OWN_PROGRAM` stands for CMD.
    pub text: String,
    /// CMD and its arguments.
    pub command: Vec<String>,
    /// The `KEY=VALUE` arguments whose value is empty, or has an empty item.
    pub empty_arguments: Vec<String>,
}

impl MainDefinition {
    /// Parses the `KEY=VALUE` arguments `keys`. `command` must not be empty.
    pub fn parse(keys: &[String], command: Vec<String>) -> Result<Self, String> {
        let mut pairs = assignment::pairs(service::file().top, keys, None)?;
        pairs.push(("run.command".to_owned(), OWN_PROGRAM.to_owned()));

        let without_place = ConfigError::without_place;
        let text = service::usual_spelling(&service_edit::added(&pairs)?).map_err(without_place)?;
        service::parse(NAME, &text, "").map_err(without_place)?;

        let empty = pairs.iter().filter(|(key, value)| is_empty(key, value));
        let empty_arguments = empty.map(|(key, value)| format!("{key}={}", value.trim())).collect();
        Ok(Self { text, command, empty_arguments })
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

/// Returns whether `key=value` looks like the result of an unset variable, as in `address=$VIP` or
/// `address=$VIP4,$VIP6`.
fn is_empty(key: &str, value: &str) -> bool {
    // The program gets such a variable with its empty value, so nothing is left out.
    if key.contains(".env.") {
        return false;
    }

    let is_list = service::file().top.get(key).is_some_and(|it| it.shape == Shape::List);
    if is_list {
        return value.trim_matches(['[', ']']).split(',').any(|item| item.trim().is_empty());
    }
    value.trim().is_empty()
}
