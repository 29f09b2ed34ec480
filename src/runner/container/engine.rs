//! Runs the commands of a container engine's client, and reads their answers.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_settings::container_line::ContainerLine;
use quorate_settings::delegation::REMOTE_ADVICE;
use quorate_system::peer_credentials::Credentials;
use serde::{Deserialize, Serialize};

use super::client::{ANSWER_WITHIN, Call, Patience};
use crate::helper;

/// The beginnings of the variables by which a client finds its engine ("Environment variables" in
/// docker(1) and podman(1)).
const CLIENT_VARIABLES: [&str; 7] =
    ["HOME", "PATH", "DOCKER_", "CONTAINER", "STORAGE_", "XDG_", "DBUS_"];
/// The program that finds a client in `PATH`, because the helper takes only a path.
const ENV: &str = "/usr/bin/env";

/// An engine on this machine, and how to ask it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Engine {
    /// The client with its global options.
    client: Vec<String>,
    /// The socket of Docker's daemon. Podman has none.
    pub(super) socket: Option<PathBuf>,
    /// The step's `user`, or an empty text.
    user: String,
    /// Whether each command has to change to `user` first.
    changes_user: bool,
    /// The whole environment of the client.
    pub(super) variables: BTreeMap<String, OsString>,
}

/// What `container inspect` says about a container, in the fields that Docker and Podman share.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Container {
    pub(super) id: String,
    name: String,
    /// The id of the image.
    image: String,
    pub(super) state: ContainerState,
    config: serde_json::Value,
    host_config: serde_json::Value,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ContainerState {
    running: bool,
    /// The first process in the engine's PID namespace, or zero.
    pub(super) pid: i32,
    pub(super) started_at: String,
    /// Why the last start has failed.
    #[serde(default)]
    pub(super) error: String,
}

impl Engine {
    /// Finds the engine of `line` for a process that runs as `user`, and has these further
    /// `variables`. Fails if the engine is on another machine. No daemon is asked.
    pub(super) fn of(
        line: &ContainerLine,
        user: &str,
        variables: Vec<(String, OsString)>,
    ) -> Result<Self, String> {
        let client = match line.client_name() {
            "docker-compose" => {
                [vec!["docker".to_owned()], line.global.only("-H --host -c --context")].concat()
            }
            "podman-compose" => vec!["podman".to_owned()],
            _ => [vec![line.program.clone()], line.global.without("")].concat(),
        };
        let inherited =
            std::env::vars_os().map(|(name, value)| (name.display().to_string(), value));
        let mut variables: BTreeMap<_, _> = inherited.chain(variables).collect();
        variables.retain(|name, _| !crate::program::is_internal(name));
        let mut engine =
            Self { client, socket: None, user: user.to_owned(), changes_user: false, variables };

        let remote = format!("`{}` would use an engine on another machine", line.title());
        if is_podman(&engine.client[0]) {
            let selectors = ["CONTAINER_HOST", "CONTAINER_CONNECTION"];
            if selectors.iter().any(|name| engine.variables.contains_key(*name)) {
                return Err(format!("{remote}: {REMOTE_ADVICE}"));
            }
            return Ok(engine);
        }

        // The client applies its options, its variables and its stored context to this answer.
        let question = ["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"];
        let host = engine.ask(&question, Patience::usual())?;
        let socket = host.trim().strip_prefix("unix://");
        engine.socket = Some(socket.ok_or_else(|| format!("{remote}: {REMOTE_ADVICE}"))?.into());
        Ok(engine)
    }

    /// Returns the engine as a later process of the runner's user has to ask it. The other
    /// variables may be secret.
    pub(super) fn for_later(&self) -> Self {
        let mut later = Self { changes_user: !self.user.is_empty(), ..self.clone() };
        later.variables.retain(|name, _| CLIENT_VARIABLES.iter().any(|it| name.starts_with(it)));
        later
    }

    pub(super) fn is_podman(&self) -> bool {
        self.socket.is_none()
    }

    /// Returns whether /proc shows the processes of this engine. It does not under `hidepid=`, nor
    /// in a container that has been given the engine's socket.
    pub(super) fn is_visible(&self) -> bool {
        let has_visible_daemon = |socket| {
            let peer = UnixStream::connect(socket).and_then(|it| Credentials::of_peer(&it));
            peer.is_ok_and(|peer| peer.pid.is_some())
        };
        File::open("/proc/1/stat").is_ok() && self.socket.as_ref().is_none_or(has_visible_daemon)
    }

    /// Returns whether no daemon listens on the socket, so that no earlier request is still pending.
    pub(super) fn has_exited(&self) -> bool {
        let Some(Err(error)) = self.socket.as_ref().map(UnixStream::connect) else { return false };
        matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
    }

    /// Returns the client's command line for `arguments`.
    pub(super) fn words(&self, arguments: &[impl AsRef<str>]) -> Vec<String> {
        let arguments = arguments.iter().map(|word| word.as_ref().to_owned());
        self.client.iter().cloned().chain(arguments).collect()
    }

    /// Prepares `words` to run with the client's user and variables, and without input.
    #[expect(clippy::disallowed_methods, reason = "the clients of engines start here only")]
    pub(super) fn command(&self, words: &[String]) -> Command {
        let words = if self.changes_user {
            helper::as_user(Some(&self.user), &[&[ENV.to_owned()], words].concat())
        } else {
            words.to_vec()
        };
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).env_clear().envs(&self.variables).stdin(Stdio::null());
        command
    }

    /// Starts the command `words`.
    pub(super) fn begin(&self, words: &[String]) -> Result<Call, String> {
        Call::start(self.command(words), &words[0])
    }

    /// Runs the client with `arguments`, and returns its output.
    pub(super) fn ask(
        &self,
        arguments: &[impl AsRef<str>],
        patience: Patience<'_>,
    ) -> Result<String, String> {
        self.begin(&self.words(arguments))?.finish(patience)
    }

    /// Runs the client with `arguments` and the containers `ids`, unless there are none.
    pub(super) fn apply(
        &self,
        arguments: &[&str],
        ids: &[String],
        patience: Patience<'_>,
    ) -> Result<(), String> {
        if ids.is_empty() {
            return Ok(());
        }
        let ids: Vec<_> = ids.iter().map(String::as_str).collect();
        self.ask(&[arguments, &ids].concat(), patience).map(drop)
    }

    /// Returns the containers that match any of `filters`, of which at most one is a label.
    pub(super) fn find(
        &self,
        filters: &[String],
        patience: Patience<'_>,
    ) -> Result<Vec<Container>, String> {
        // Filters with the same key are alternatives, but those with different keys are not.
        let list = |group: &[String]| {
            let options = group.iter().map(|filter| format!("--filter={filter}")).collect();
            let words = [self.words(&["ps", "--all", "--quiet", "--no-trunc"]), options];
            self.begin(&words.concat())
        };
        let groups = filters.chunk_by(|a, b| a.split('=').next() == b.split('=').next());
        let calls: Vec<_> = groups.map(list).collect::<Result<_, _>>()?;

        let patience = patience.at_most(ANSWER_WITHIN);
        let mut ids = Vec::new();
        for call in calls {
            ids.extend(call.finish(patience)?.lines().map(str::to_owned));
        }
        ids.sort();
        ids.dedup();
        self.inspect(&ids, patience)
    }

    pub(super) fn inspect(
        &self,
        ids: &[String],
        patience: Patience<'_>,
    ) -> Result<Vec<Container>, String> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let question = [&["container".to_owned(), "inspect".to_owned()], ids].concat();
        serde_json::from_str(&self.ask(&question, patience)?)
            .map_err(|error| format!("cannot read the engine's list of containers: {error}"))
    }

    pub(super) fn check_answers(&self, patience: Patience<'_>) -> Result<(), String> {
        self.ask(&["ps", "--quiet"], patience.at_most(ANSWER_WITHIN)).map(drop)
    }

    /// Returns the id of `image`, or `None` if the engine lacks it.
    pub(super) fn image_id(
        &self,
        image: &str,
        patience: Patience<'_>,
    ) -> Result<Option<String>, String> {
        match self.ask(&["image", "inspect", "--format", "{{.Id}}", image], patience) {
            Ok(id) => Ok(Some(id.trim().to_owned())),
            // The exit code is the same if the engine does not work at all.
            Err(_) => self.check_answers(patience).map(|()| None),
        }
    }

    /// Returns whether `container` has the image that the name `image` stands for now. An image that
    /// has lost its name still serves the container.
    pub(super) fn is_current(
        &self,
        container: &Container,
        image: &str,
        patience: Patience<'_>,
    ) -> Result<bool, String> {
        Ok(self.image_id(image, patience)?.is_none_or(|id| id == container.image))
    }

    /// Switches the restart policy of `containers` off, so that the engine never starts them.
    pub(super) fn disarm<'a>(
        &self,
        containers: impl IntoIterator<Item = &'a Container>,
        patience: Patience<'_>,
    ) -> Result<(), String> {
        // Podman takes only one container at a time.
        for container in containers.into_iter().filter(|it| it.has_restart_policy()) {
            self.ask(&["update", "--restart=no", &container.id], patience)
                .map_err(|why| format!("cannot switch the restart policy off: {why}"))?;
        }
        Ok(())
    }

    /// Stops `containers` for good. They are killed after `seconds`.
    pub(super) fn end<'a>(
        &self,
        containers: impl Iterator<Item = &'a Container> + Clone,
        seconds: &str,
        patience: Patience<'_>,
    ) -> Result<(), String> {
        let disarmed = self.disarm(containers.clone(), patience);
        self.apply(&["stop", "-t", seconds], &ids_of(containers), patience)?;
        // Podman before 5.1 cannot change a policy (podman-update(1)). It has no daemon that would
        // start a stopped container, and a follower stops one that `podman-restart` starts at boot.
        if self.is_podman() { Ok(()) } else { disarmed }
    }
}

/// Returns whether `program` is Podman, which its package `podman-docker` also installs as a short
/// script named `docker`.
fn is_podman(program: &str) -> bool {
    let path = Path::new(program).canonicalize().unwrap_or_else(|_| program.into());
    let is_short = path.metadata().is_ok_and(|it| it.len() < 1024);
    path.ends_with("podman")
        || is_short && std::fs::read_to_string(path).is_ok_and(|text| text.contains("podman"))
}

pub(super) fn ids_of<'a>(containers: impl IntoIterator<Item = &'a Container>) -> Vec<String> {
    containers.into_iter().map(|it| it.id.clone()).collect()
}

impl Container {
    pub(super) fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    /// Podman does not call a paused or stopping container running.
    pub(super) fn is_running(&self) -> bool {
        self.state.running || self.state.pid != 0
    }

    pub(super) fn image_name(&self) -> Option<&str> {
        self.config["Image"].as_str()
    }

    pub(super) fn label(&self, name: &str) -> Option<&str> {
        self.config["Labels"][name].as_str()
    }

    /// Returns the name or the number of the signal with which the image wants to be stopped.
    pub(super) fn stop_signal(&self) -> Option<String> {
        let signal = &self.config["StopSignal"];
        let name = signal.as_str().filter(|name| !name.is_empty()).map(str::to_owned);
        name.or_else(|| signal.as_u64().map(|number| number.to_string()))
    }

    /// Returns whether it runs, or the engine may start it.
    pub(super) fn is_active(&self) -> bool {
        self.is_running() || self.has_restart_policy()
    }

    fn has_restart_policy(&self) -> bool {
        let policy = self.host_config["RestartPolicy"]["Name"].as_str();
        policy.is_some_and(|name| !matches!(name, "" | "no" | "never"))
    }
}
