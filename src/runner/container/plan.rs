//! The operations that differ between `docker run` and `docker compose up`.

use std::path::PathBuf;
use std::time::Duration;

use quorate_settings::container_line::{ContainerLine, ContainerWork};
use quorate_settings::masks;

use super::client::Patience;
use super::compose::Project;
use super::engine::{Container, Engine};
use super::single::Single;

/// The containers that a line asks for, and the engine that runs them.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) engine: Engine,
    line: ContainerLine,
    /// The name of the step, such as `shop.run.1`.
    name: String,
}

/// A [`Plan`] whose files have been read.
#[derive(Debug)]
pub(super) enum Workload<'a> {
    Single(Single<'a>),
    Project(Project<'a>),
}

/// How the proxy treats one container.
#[derive(Clone, Debug, Default)]
pub(super) struct Conduct {
    /// The name by which others depend on it.
    pub(super) service: String,
    /// The services that have to outlast this container.
    pub(super) depends_on: Vec<String>,
    /// The time after which a stop kills it, if the line or the file names one.
    pub(super) stop_within: Option<Duration>,
    /// Whether an exit with 0 means that its work is done.
    pub(super) may_finish: bool,
}

/// An image that a start needs.
#[derive(Clone, Debug)]
pub(super) struct NeededImage {
    /// The names that the image may have, the usual one first.
    pub(super) names: Vec<String>,
    /// The command that pulls or builds it, unless the line or the file forbids that.
    pub(super) fetch: Option<Vec<String>>,
}

impl Plan {
    pub(super) fn new(engine: Engine, line: ContainerLine, name: &str) -> Self {
        Self { engine, line, name: name.to_owned() }
    }

    pub(super) fn workload(&self, patience: Patience<'_>) -> Result<Workload<'_>, String> {
        match &self.line.work {
            ContainerWork::Run(line) => {
                Ok(Workload::Single(Single::new(&self.engine, line, &self.name)))
            }
            ContainerWork::Up(line) => {
                Project::read(&self.engine, line, patience).map(Workload::Project)
            }
            ContainerWork::Other(verb) => unreachable!("`{verb}` is not owned"),
        }
    }

    /// Returns the files whose change may change the workload.
    pub(super) fn files(&self) -> Vec<PathBuf> {
        let ContainerWork::Up(line) = &self.line.work else { return Vec::new() };
        super::compose::files_of(&self.engine, line)
    }
}

/// Returns an error of the engine without the secrets of `command`, because every node shows it.
pub(super) fn without_secrets(why: &str, command: &[String]) -> String {
    masks::without_arguments(why, command)
}

impl Workload<'_> {
    pub(super) fn images(&self) -> Vec<NeededImage> {
        match self {
            Self::Single(single) => single.image().into_iter().collect(),
            Self::Project(project) => project.images(),
        }
    }

    /// Returns the containers of the workload that exist, whoever has created them.
    pub(super) fn existing(&self, patience: Patience<'_>) -> Result<Vec<Container>, String> {
        match self {
            Self::Single(single) => single.existing(patience),
            Self::Project(project) => project.existing(patience),
        }
    }

    /// Makes the containers match their definition, and returns them stopped and without a restart
    /// policy.
    pub(super) fn create(&self, patience: Patience<'_>) -> Result<Vec<Container>, String> {
        match self {
            Self::Single(single) => single.create(patience),
            Self::Project(project) => project.create(patience),
        }
    }
}
