//! The questions that the runner asks about a step with containers.
//!
//! A helper process answers each, because the engine has to be asked with the user, the directory and
//! the variables of the step. It prints its answer as JSON.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use quorate_protocol::runner::definition::Step;
use quorate_protocol::runner::record::Environment;
use quorate_settings::container_line::{ContainerLine, ContainerWork, UpLine};
use quorate_settings::delegation::REMOTE_ADVICE;
use quorate_supervisor::child_limits;
use quorate_wire::environment;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::client::{Call, Patience};
use super::engine::{Container, Engine, ids_of};
use super::plan::{NeededImage, Plan, without_secrets};
use super::{LEDGERS, enter, helper_command, open_ledger};
use crate::program;
use crate::step::StepHost;
use crate::step::programs::{inherited_variables, without_overridden_defaults};

/// How long a pull or a build may take.
const FETCH_WITHIN: Duration = Duration::from_hours(1);
/// The variables that a step gets at its start.
const START_VARIABLES: [&str; 8] = [
    environment::NODE,
    environment::CLUSTER,
    environment::CLUSTER_ID,
    environment::SERVICE,
    environment::ROLE,
    environment::TERM,
    environment::MASTER,
    environment::MASTER_ADDRESS,
];

/// Whether the node could start the containers, and the things on which that depends.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Readiness {
    /// Why the engine or the definition is unusable.
    pub(super) fault: Option<String>,
    /// The first image that the engine lacks, and whether it may be fetched.
    pub(super) missing: Option<(String, bool)>,
    /// The socket of Docker's daemon.
    pub(super) socket: Option<PathBuf>,
    /// The names of all images.
    pub(super) images: Vec<String>,
    /// The Compose files, and Podman's list of images.
    pub(super) files: Vec<PathBuf>,
}

/// The answer to [`ContainerStep::strays`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Strays {
    pub(super) are_running: bool,
    /// Whether /proc shows the processes of the engine.
    pub(super) is_visible: bool,
}

/// A `command` step with containers, as the runner asks about it.
#[derive(Clone, Debug)]
pub(crate) struct ContainerStep {
    command: Vec<String>,
    user: Option<String>,
    /// The whole environment of the helper.
    variables: Vec<(OsString, OsString)>,
    /// Files in the places from which the step reads its definition.
    pub(super) paths: Vec<String>,
}

impl ContainerStep {
    /// Returns `None` unless `step` has containers. Its program would get `variables`.
    pub(crate) fn of(
        step: &Step,
        mut variables: Vec<(OsString, OsString)>,
        ledgers: &Path,
    ) -> Option<Self> {
        let Step::Command { command, user, setup, .. } = step else { return None };
        let line = ContainerLine::owned(command)?;

        let mut paths: Vec<_> = setup.dir.iter().map(|dir| format!("{dir}/compose.yaml")).collect();
        paths.extend(setup.env_file.clone());
        if let ContainerWork::Up(UpLine { project, .. }) = &line.work {
            let directories = project.values("--project-directory");
            paths.extend(directories.map(|dir| format!("{dir}/compose.yaml")));
            let files = project.values("-f --file --env-file").filter(|it| it.starts_with('/'));
            paths.extend(files.map(str::to_owned));
        }

        // A Compose file may require a variable that only a start knows.
        for name in START_VARIABLES {
            if !variables.iter().any(|(known, value)| known == name && !value.is_empty()) {
                variables.push((name.into(), "0".into()));
            }
        }
        let (name, json) = program::setup_variable(setup);
        variables.extend([(name.into(), json.into()), (LEDGERS.into(), ledgers.into())]);
        Some(Self { command: command.clone(), user: user.clone(), variables, paths })
    }

    /// Like `of`, for a step of this runner, whose program would get `environment`.
    pub(crate) fn on(host: &StepHost, step: &Step, environment: &Environment) -> Option<Self> {
        let mut variables: Vec<_> = match inherited_variables(step, host) {
            Some(inherited) => inherited.to_vec(),
            None => std::env::vars_os().collect(),
        };
        let given = without_overridden_defaults(step, environment.clone());
        variables.extend(given.into_iter().map(|(name, value)| (name.into(), value.into())));
        Self::of(step, variables, &host.ledgers)
    }

    /// Like `of`, for questions that need neither a ledger nor the variables of a cluster.
    pub(crate) fn apart(step: &Step) -> Option<Self> {
        let plain = environment::plain().map(|(name, value)| (name.into(), value.into()));
        Self::of(step, plain.into(), Path::new(""))
    }

    /// Fails if the engine of the step is on another machine. This asks no daemon. Any other fault
    /// may be temporary, and is found by the watch.
    pub(crate) fn check_local(&self) -> Result<(), String> {
        match self.ask::<()>("locate", Patience::usual()) {
            Err(why) if why.ends_with(REMOTE_ADVICE) => Err(why),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Returns why the node could not start the containers now.
    pub(crate) fn obstacle(&self) -> Option<String> {
        match self.readiness(None) {
            Readiness { fault: Some(why), .. } => Some(why),
            Readiness { missing, .. } => missing.map(|(image, _)| lacks(&image)),
        }
    }

    pub(super) fn readiness(&self, interruption: Option<BorrowedFd<'_>>) -> Readiness {
        let answer = self.ask("readiness", Patience { interruption, ..Patience::of(FETCH_WITHIN) });
        answer.unwrap_or_else(|why| Readiness { fault: Some(why), ..Readiness::default() })
    }

    /// Pulls or builds the images that the engine lacks.
    pub(super) fn fetch(&self, interruption: BorrowedFd<'_>) -> Result<(), String> {
        self.ask(
            "fetch",
            Patience { interruption: Some(interruption), ..Patience::of(FETCH_WITHIN) },
        )
    }

    /// Looks for running containers of the step, and enters them in its ledger for its `stop`.
    pub(super) fn strays(&self) -> Result<Strays, String> {
        self.ask("strays", Patience::usual())
    }

    #[expect(clippy::disallowed_methods, reason = "the helper for containers starts here only")]
    fn ask<T: DeserializeOwned>(&self, task: &str, patience: Patience<'_>) -> Result<T, String> {
        let words = helper_command(task, self.user.as_deref(), &self.command);
        let mut command = std::process::Command::new(&words[0]);
        command.args(&words[1..]).env_clear().envs(self.variables.iter().cloned());
        command.stdin(Stdio::null());

        let printed = Call::start(command, &self.command[0])?.finish(patience)?;
        serde_json::from_str::<Result<T, String>>(&printed).map_err(|error| error.to_string())?
    }
}

pub(super) fn lacks(image: &str) -> String {
    format!("this node lacks the image {image}")
}

/// Does `task` in the helper process, prints the answer, and returns the exit code.
pub(super) fn print(task: &str, user: &str, command: &[String]) -> u8 {
    fn json(answer: Result<impl Serialize, String>, command: &[String]) -> String {
        let answer = answer.map_err(|why| without_secrets(&why, command));
        serde_json::to_string(&answer).unwrap_or_else(|error| error.to_string())
    }

    child_limits::spare_no_longer();
    let answer = match task {
        "readiness" => json(enter(user, command).map(|plan| readiness(&plan, command)), command),
        "fetch" => json(enter(user, command).and_then(|plan| fetch(&plan)), command),
        "strays" => json(enter_strays(user, command), command),
        _ => json(enter(user, command).map(drop), command),
    };
    u8::from(writeln!(io::stdout(), "{answer}").is_err())
}

fn readiness(plan: &Plan, command: &[String]) -> Readiness {
    let engine = &plan.engine;
    let mut found =
        Readiness { socket: engine.socket.clone(), files: plan.files(), ..Readiness::default() };

    let patience = Patience::usual();
    let mut examine = || {
        if engine.is_podman() {
            // The list of images is in the store of containers-storage(1).
            let format = "{{.Store.GraphRoot}}/{{.Store.GraphDriverName}}-images/images.json";
            found.files.push(engine.ask(&["info", "--format", format], patience)?.trim().into());
        } else {
            engine.check_answers(patience)?;
        }

        let images = plan.workload(patience)?.images();
        found.images = images.iter().flat_map(|image| image.names.clone()).collect();
        let missing = missing(engine, images)?.into_iter().next();
        found.missing = missing.map(|image| (image.names[0].clone(), image.fetch.is_some()));
        Ok(())
    };
    let fault = examine().err().map(|why: String| without_secrets(&why, command));
    Readiness { fault, ..found }
}

fn missing(engine: &Engine, images: Vec<NeededImage>) -> Result<Vec<NeededImage>, String> {
    let mut missing = Vec::new();
    'images: for image in images {
        for name in &image.names {
            if engine.image_id(name, Patience::usual())?.is_some() {
                continue 'images;
            }
        }
        missing.push(image);
    }
    Ok(missing)
}

fn fetch(plan: &Plan) -> Result<(), String> {
    let images = plan.workload(Patience::usual())?.images();
    for command in missing(&plan.engine, images)?.into_iter().filter_map(|image| image.fetch) {
        plan.engine.begin(&command)?.finish(Patience::of(FETCH_WITHIN))?;
    }
    Ok(())
}

fn enter_strays(user: &str, command: &[String]) -> Result<Strays, String> {
    let ledger = open_ledger()?;
    let others = ledger.others()?;
    let plan = enter(user, command)?;

    let patience = Patience::usual();
    let mut strays = plan.workload(patience)?.existing(patience)?;
    if !plan.engine.is_podman() {
        // Docker's next start would start these.
        plan.engine.disarm(strays.iter().filter(|it| !it.is_running()), patience)?;
    }
    strays.retain(Container::is_running);

    // A step of `backup` may run a part of the same project.
    for other in others {
        if let Some((_, entry)) = other.read()? {
            strays.retain(|it| !entry.ids.contains(&it.id));
        }
    }

    // If the ledger is locked, this node has become master meanwhile, or is stopping them already.
    let are_running = !strays.is_empty() && ledger.try_lock()?;
    if are_running {
        ledger.enter(&plan.engine, &ids_of(&strays))?;
    }
    Ok(Strays { are_running, is_visible: plan.engine.is_visible() })
}
