//! The container of a `docker run` line.
//!
//! The line becomes `docker create`, without its restart policy. One label says whose container it
//! is, and another has a digest of its definition. A start reuses the container while that digest
//! and the image are the same.

use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use quorate_settings::container_line::{RunLine, digest_of};
use quorate_wire::environment;

use super::client::Patience;
use super::engine::{Container, Engine};
use super::plan::{Conduct, NeededImage};
use crate::helper;
use crate::program::DIRECTORY;

const OWNER_LABEL: &str = "quorate.step";
const DIGEST_LABEL: &str = "quorate.digest";
/// The options that `create` lacks, or whose work quorate does itself.
const REPLACED_OPTIONS: &str = "-d --detach --detach-keys --sig-proxy --restart --rm --rmi --pull";
/// How long a start waits for a newer image, before it uses the one that the node has.
const NEWER_IMAGE_WITHIN: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Single<'a> {
    engine: &'a Engine,
    line: &'a RunLine,
    /// The step and its node. The socket tells apart the clusters on one machine.
    owner: String,
}

impl<'a> Single<'a> {
    pub(super) fn new(engine: &'a Engine, line: &'a RunLine, step: &str) -> Self {
        let [node, socket] = [environment::NODE, environment::SOCKET]
            .map(|name| engine.variables.get(name).cloned().unwrap_or_default());
        Self { engine, line, owner: format!("{step}@{}:{}", node.display(), socket.display()) }
    }

    /// Returns `None` if the line names a directory instead of an image.
    pub(super) fn image(&self) -> Option<NeededImage> {
        let RunLine { options, image, .. } = self.line;
        if options.is_on("--rootfs") {
            return None;
        }

        let shared = options.only("--platform --authfile --tls-verify --arch --os --variant");
        let pull = [vec!["pull".to_owned()], shared, vec![image.clone()]].concat();
        let fetch = (options.last("--pull") != Some("never")).then(|| self.engine.words(&pull));
        Some(NeededImage { names: vec![image.clone()], fetch })
    }

    pub(super) fn conduct(&self) -> Conduct {
        let seconds = self.line.options.last("--stop-timeout").and_then(|it| it.parse().ok());
        Conduct { stop_within: seconds.map(Duration::from_secs), ..Conduct::default() }
    }

    /// Returns whether the container is removed when it has ended.
    pub(super) fn is_disposable(&self) -> bool {
        self.line.options.is_on("--rm")
    }

    /// A container that has the line's name counts too, unless it belongs to another step.
    pub(super) fn existing(&self, patience: Patience<'_>) -> Result<Vec<Container>, String> {
        let mut found = self.candidates(patience)?;
        found.retain(|it| it.label(OWNER_LABEL).is_none_or(|owner| owner == self.owner));
        Ok(found)
    }

    fn candidates(&self, patience: Patience<'_>) -> Result<Vec<Container>, String> {
        let name = self.line.options.last("--name");
        let mut filters = vec![format!("label={OWNER_LABEL}={}", self.owner)];
        filters.extend(name.map(|name| format!("name={name}")));

        // The filter also matches a part of a name.
        let mut found = self.engine.find(&filters, patience)?;
        found.retain(|it| self.owns(it) || Some(it.name()) == name);
        Ok(found)
    }

    fn owns(&self, container: &Container) -> bool {
        container.label(OWNER_LABEL) == Some(&self.owner)
    }

    pub(super) fn create(&self, patience: Patience<'_>) -> Result<Vec<Container>, String> {
        let candidates = self.candidates(patience)?;
        let is_taken = |it: &&Container| it.label(OWNER_LABEL).is_some() && !self.owns(it);
        if let Some(other) = candidates.iter().filter(is_taken).find(|it| it.is_running()) {
            let name = other.name();
            return Err(format!("another step runs the container {name}: change one `--name`"));
        }
        self.engine.end(candidates.iter().filter(|it| it.is_active()), "10", patience)?;
        self.pull_if_asked(patience);

        let digest = self.digest();
        let mut kept = None;
        for container in candidates {
            if !self.owns(&container) {
                self.set_aside(&container, patience)?;
            } else if kept.is_none() && self.is_current(&container, &digest, patience)? {
                kept = Some(container);
            } else {
                // Without `--volumes`, its anonymous volumes stay.
                self.engine.apply(&["rm", "--force"], &[container.id], patience)?;
            }
        }
        if let Some(container) = kept {
            // Another step with the same name may have set it aside.
            if let Some(name) = self.line.options.last("--name")
                && name != container.name()
            {
                self.engine.ask(&["rename", &container.id, name], patience)?;
            }
            return Ok(vec![container]);
        }

        let printed = self.engine.ask(&self.create_arguments(&digest), patience)?;
        let id = printed.lines().last().unwrap_or_default().to_owned();
        self.engine.inspect(&[id], patience)
    }

    /// Obeys `--pull always`. An unreachable registry must not prevent a failover.
    fn pull_if_asked(&self, patience: Patience<'_>) {
        let is_asked = matches!(self.line.options.last("--pull"), Some("always" | "newer"));
        if is_asked && let Some(NeededImage { fetch: Some(pull), .. }) = self.image() {
            let patience = patience.at_most(NEWER_IMAGE_WITHIN);
            if let Err(why) = self.engine.begin(&pull).and_then(|call| call.finish(patience)) {
                helper::print("quorate", &format!("cannot pull a newer image: {why}"));
            }
        }
    }

    /// Frees the name of a container that somebody else has created, and keeps its files.
    fn set_aside(&self, container: &Container, patience: Patience<'_>) -> Result<(), String> {
        let name = container.name();
        let new_name = format!("{name}-{}", container.id.get(..12).unwrap_or("old"));
        if let Err(why) = self.engine.ask(&["rename", &container.id, &new_name], patience) {
            return Err(format!("cannot rename the earlier container {name}: {why}"));
        }
        helper::print("quorate", &format!("the earlier container {name} is kept as {new_name}"));
        Ok(())
    }

    fn is_current(
        &self,
        container: &Container,
        digest: &str,
        patience: Patience<'_>,
    ) -> Result<bool, String> {
        if self.is_disposable() || container.label(DIGEST_LABEL) != Some(digest) {
            return Ok(false);
        }
        if self.image().is_none() {
            return Ok(true);
        }
        self.engine.is_current(container, &self.line.image, patience)
    }

    fn create_arguments(&self, digest: &str) -> Vec<String> {
        let mut arguments = vec![
            "create".to_owned(),
            format!("--label={OWNER_LABEL}={}", self.owner),
            format!("--label={DIGEST_LABEL}={digest}"),
        ];
        if self.line.options.last("--pull") == Some("never") {
            arguments.push("--pull=never".to_owned());
        }
        arguments.extend(self.definition());
        arguments
    }

    fn definition(&self) -> Vec<String> {
        let RunLine { options, image, arguments } = self.line;
        [&options.without(REPLACED_OPTIONS), std::slice::from_ref(image), arguments].concat()
    }

    /// Returns a digest of the line, and of what the client adds to it: the files of variables, the
    /// values of variables that are only named, and the directory of relative paths.
    fn digest(&self) -> String {
        let options = &self.line.options;
        let mut parts: Vec<Vec<u8>> = self.definition().into_iter().map(String::into).collect();

        // A file that cannot be read makes `create` fail with the reason.
        let files = options.values("--env-file").map(std::fs::read_to_string);
        let files: Vec<_> = files.map(Result::unwrap_or_default).collect();
        let mut names: Vec<_> = files.iter().flat_map(|text| text.lines().map(str::trim)).collect();
        parts.extend(names.iter().map(|line| line.as_bytes().to_vec()));

        names.extend(options.values("-e --env"));
        if options.is_on("--env-host") {
            names.push("*");
        }
        let mut mounts = options.values("-v --volume --mount");
        if mounts.any(|mount| mount.starts_with('.') || mount.contains("=.")) {
            names.push(DIRECTORY);
        }

        // Podman takes a final `*` for any ending.
        let is_passed = |variable: &str| {
            names.iter().any(|name| match name.strip_suffix('*') {
                Some(beginning) => variable.starts_with(beginning),
                None => variable == *name,
            })
        };
        let passed = self.engine.variables.iter().filter(|(name, _)| is_passed(name));
        parts
            .extend(passed.map(|(name, value)| [name.as_bytes(), b"=", value.as_bytes()].concat()));
        digest_of(&parts)
    }
}
