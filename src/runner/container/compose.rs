//! The containers of a `docker compose up` line.
//!
//! Compose creates them with `up --no-start`, and replaces those that have changed. Their restart
//! policy is switched off before a second `up` starts them in the order of `depends_on`. The keys
//! are those of the Compose Specification.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_settings::container_line::UpLine;
use quorate_settings::duration;
use serde::Deserialize;
use serde_yaml::Value;

use super::client::Patience;
use super::engine::{Container, Engine, ids_of};
use super::plan::{Conduct, NeededImage};
use crate::program::DIRECTORY;

const SERVICE_LABEL: &str = "com.docker.compose.service";
/// The options of `up` that concern a client which stays attached.
const ATTACHED_OPTIONS: &str = "-d --detach --attach --no-attach --attach-dependencies --wait \
    --wait-timeout --no-color --no-log-prefix --timestamps --menu -w --watch --no-start \
    --abort-on-container-exit --abort-on-container-failure --exit-code-from";
/// The files that Compose looks for if the line names none.
const DEFAULT_FILES: &str = "compose.yaml compose.yml docker-compose.yaml docker-compose.yml \
    compose.override.yaml compose.override.yml docker-compose.override.yaml \
    docker-compose.override.yml .env";

#[derive(Debug)]
pub(super) struct Project<'a> {
    engine: &'a Engine,
    line: &'a UpLine,
    /// The name of the project, which Compose 1 and podman-compose do not print.
    name: Option<String>,
    /// The services that the line starts.
    services: BTreeMap<String, Value>,
}

/// The output of `compose config`.
#[derive(Deserialize)]
struct Config {
    name: Option<String>,
    #[serde(default)]
    services: BTreeMap<String, Value>,
}

impl<'a> Project<'a> {
    pub(super) fn read(
        engine: &'a Engine,
        line: &'a UpLine,
        patience: Patience<'_>,
    ) -> Result<Self, String> {
        let config = |services: &[String]| -> Result<Config, String> {
            let words = [&line.compose, ["config".to_owned()].as_slice(), services].concat();
            serde_yaml::from_str(&engine.begin(&words)?.finish(patience)?)
                .map_err(|_| "cannot read the output of `compose config`".to_owned())
        };

        // A service of an inactive profile is shown only if it is named, which Compose 1 rejects.
        let mut found = config(&[])?;
        if line.services.iter().any(|name| !found.services.contains_key(name)) {
            found = config(&line.services)?;
        }

        let Config { name, mut services } = found;
        if !line.services.is_empty() {
            let selected = selection(line, &services);
            services.retain(|name, _| selected.contains(name));
        }
        Ok(Self { engine, line, name, services })
    }

    /// Reads the Compose files again.
    pub(super) fn current(&self, patience: Patience<'_>) -> Result<Self, String> {
        Self::read(self.engine, self.line, patience)
    }

    pub(super) fn images(&self) -> Vec<NeededImage> {
        let needed = |(name, service): (&String, &Value)| {
            let names = match (service["image"].as_str(), &self.name) {
                (Some(image), _) => vec![image.to_owned()],
                // `--compatibility` selects the second form.
                (None, Some(project)) => {
                    vec![format!("{project}-{name}"), format!("{project}_{name}")]
                }
                (None, None) => return None,
            };

            let policy = self.line.options.last("--pull").or(service["pull_policy"].as_str());
            let verb = match (service["build"].is_null(), policy) {
                (false, _) if !self.line.options.is_on("--no-build") => Some("build"),
                (_, Some("never")) => None,
                (_, _) => Some("pull"),
            };
            Some(NeededImage { names, fetch: verb.map(|verb| self.words(&[verb, name])) })
        };
        self.services.iter().filter_map(needed).collect()
    }

    pub(super) fn existing(&self, patience: Patience<'_>) -> Result<Vec<Container>, String> {
        let mut found = match &self.name {
            Some(name) => {
                self.engine.find(&[format!("label=com.docker.compose.project={name}")], patience)?
            }
            None => {
                let listed = self.engine.begin(&self.words(&["ps", "-q"]))?.finish(patience)?;
                let is_id = |line: &&str| line.chars().all(|it| it.is_ascii_hexdigit());
                let ids: Vec<_> =
                    listed.split_whitespace().filter(is_id).map(str::to_owned).collect();
                self.engine.inspect(&ids, patience)?
            }
        };

        // The container of a `compose run` belongs to whoever has typed that.
        found.retain(|it| it.label("com.docker.compose.oneoff") != Some("True"));
        found.retain(|it| it.label(SERVICE_LABEL).is_some_and(|it| self.services.contains_key(it)));
        Ok(found)
    }

    pub(super) fn create(&self, patience: Patience<'_>) -> Result<Vec<Container>, String> {
        // This fails sooner than Compose if the engine hangs.
        self.engine.check_answers(patience)?;
        self.update(patience)?;
        let mut containers = self.existing(patience)?;

        // podman-compose 1.3 keeps a container whose image has changed.
        if self.engine.is_podman() {
            let outdated = self.with_outdated_image(&containers, patience)?;
            if !outdated.is_empty() {
                self.engine.apply(&["rm", "--force", "--depend"], &outdated, patience)?;
                self.update(patience)?;
                containers = self.existing(patience)?;
            }
        }

        self.engine.disarm(&containers, patience).map_err(|why| {
            let advice = "; remove `restart` from the Compose file, or use Podman 5.1 or later";
            if self.engine.is_podman() { why + advice } else { why }
        })?;

        // Somebody else has started these, out of the order of the steps.
        let running = ids_of(containers.iter().filter(|it| it.is_running()));
        self.engine.apply(&["stop"], &running, patience)?;
        Ok(containers)
    }

    /// Lets Compose create the containers that are missing, and replace those that have changed.
    fn update(&self, patience: Patience<'_>) -> Result<(), String> {
        let up = |operands: &[String]| {
            let options = self.line.options.without(ATTACHED_OPTIONS);
            let words = [&self.words(&["up", "--no-start"]), &options, operands].concat();
            self.engine.begin(&words)?.finish(patience).map(drop)
        };
        let is_compose_1 = self.name.is_none() && !self.engine.is_podman();
        if !is_compose_1 {
            return up(&self.line.services);
        }

        // Compose 1 waits for the conditions of `depends_on` even if it starts nothing, but only among
        // the services of one command (`feed_queue` in compose/parallel.py).
        let mut open: Vec<_> = self.services.keys().cloned().collect();
        while !open.is_empty() {
            let must_wait = |name: &String| {
                dependencies_of(&self.services[name]).iter().any(|other| open.contains(other))
            };
            let (waiting, due): (Vec<_>, Vec<_>) = open.iter().cloned().partition(must_wait);
            if due.is_empty() {
                return Err("the services depend on each other".to_owned());
            }
            up(&[vec!["--no-deps".to_owned()], due].concat())?;
            open = waiting;
        }
        Ok(())
    }

    fn with_outdated_image(
        &self,
        containers: &[Container],
        patience: Patience<'_>,
    ) -> Result<Vec<String>, String> {
        let mut outdated = Vec::new();
        for container in containers {
            if let Some(image) = container.image_name()
                && !self.engine.is_current(container, image, patience)?
            {
                outdated.push(container.id.clone());
            }
        }
        Ok(outdated)
    }

    /// Returns the command that starts the containers, and ends when the last one has started.
    pub(super) fn start_command(&self) -> Vec<String> {
        let up = self.words(&["up", "--detach", "--no-recreate", "--no-build"]);
        [up, self.line.options.only("--no-deps --scale"), self.line.services.clone()].concat()
    }

    pub(super) fn conduct_of(&self, container: &Container) -> Conduct {
        let name = container.label(SERVICE_LABEL).unwrap_or_default();
        let Some(service) = self.services.get(name) else { return Conduct::default() };

        let of_line = self.line.options.last("-t --timeout").and_then(|it| it.parse().ok());
        let of_file = service["stop_grace_period"].as_str().and_then(|it| duration::parse(it).ok());
        Conduct {
            service: name.to_owned(),
            depends_on: dependencies_of(service),
            stop_within: of_line.map(Duration::from_secs).or(of_file),
            may_finish: self.is_meant_to_exit(name, service),
        }
    }

    /// Compose lets every service exit unless it has a restart policy. But a server that has exited
    /// with 0, as after `docker stop`, must not count as done.
    fn is_meant_to_exit(&self, name: &str, service: &Value) -> bool {
        let is_awaited = self.services.values().any(|other| {
            other["depends_on"][name]["condition"].as_str()
                == Some("service_completed_successfully")
        });
        let restarts = matches!(service["restart"].as_str(), Some("always" | "unless-stopped"))
            || service["deploy"]["restart_policy"]["condition"].as_str() == Some("any");
        let is_server =
            ["ports", "expose", "healthcheck"].iter().any(|key| !service[key].is_null());

        let options = &self.line.options;
        let aborts = options.is_on("--abort-on-container-exit")
            || options.last("--exit-code-from").is_some();
        is_awaited || !(restarts || is_server || aborts)
    }

    fn words(&self, arguments: &[&str]) -> Vec<String> {
        self.line
            .compose
            .iter()
            .cloned()
            .chain(arguments.iter().map(|it| (*it).to_owned()))
            .collect()
    }
}

/// Returns whether `new` is another container for the same replica of the same service as `old`.
pub(super) fn replaces(new: &Container, old: &Container) -> bool {
    let labels = [SERVICE_LABEL, "com.docker.compose.container-number"];
    new.id != old.id && labels.iter().all(|name| new.label(name) == old.label(name))
}

/// Returns the services that `line` names, with those that they depend on.
fn selection(line: &UpLine, services: &BTreeMap<String, Value>) -> BTreeSet<String> {
    let mut selected = BTreeSet::new();
    let mut open = line.services.clone();
    while let Some(name) = open.pop() {
        if !selected.contains(&name) && !line.options.is_on("--no-deps") {
            open.extend(services.get(&name).map(dependencies_of).unwrap_or_default());
        }
        selected.insert(name);
    }
    selected
}

fn dependencies_of(service: &Value) -> Vec<String> {
    let depends_on = &service["depends_on"];
    let listed = depends_on.as_sequence().into_iter().flatten();
    let keys = depends_on.as_mapping().into_iter().flat_map(|it| it.keys());
    listed.chain(keys).filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Returns the files that `line` may read. They are named through `$PWD`, so that the change of a
/// link to the directory shows too.
pub(super) fn files_of(engine: &Engine, line: &UpLine) -> Vec<PathBuf> {
    let here = engine.variables.get(DIRECTORY).map_or(Path::new("/"), Path::new);
    let directory = here.join(line.project.last("--project-directory").unwrap_or_default());

    let named = line.project.values("-f --file --env-file").map(|file| here.join(file));
    named.chain(DEFAULT_FILES.split(' ').map(|file| directory.join(file))).collect()
}
