//! The command lines of Docker, Podman and Compose.
//!
//! quorate creates the containers of `docker run` and `docker compose up` itself, so it has to know
//! which words are options, and which name the image or the services. The tables follow the
//! `--help` of Docker 20.10 and 29.5, Compose 1.29 and 5.5, and Podman 4.3 and 5.4.

use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};

/// The global options of the clients and of Compose that take no value.
const GLOBAL_FLAGS: &str = "-D --debug --tls --tlsverify -r --remote --syslog --noout \
    --transient-store --all-resources --compatibility --dry-run --no-ansi --no-cleanup --no-pod \
    --skip-hostname-check --verbose -h --help -v --version";
/// The options of `run` that take no value.
const RUN_FLAGS: &str = "-d --detach -i --interactive -t --tty -P --publish-all -q --quiet --rm \
    --init --privileged --read-only --no-healthcheck --oom-kill-disable --sig-proxy --help \
    --disable-content-trust --use-api-socket --env-host --http-proxy --no-hostname --no-hosts \
    --passwd --read-only-tmpfs --replace --rmi --rootfs --tls-verify --unsetenv-all";
/// The options of `compose up` that take a value.
const UP_VALUES: &str = "-t --timeout --attach --no-attach --build-arg --exit-code-from --pull \
    --scale --wait-timeout";

/// A command whose first word is the client of a container engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContainerLine {
    /// The first word.
    pub program: String,
    /// The options between the program and its subcommand.
    pub global: LineOptions,
    pub work: ContainerWork,
}

/// What a [`ContainerLine`] asks of the engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ContainerWork {
    Run(RunLine),
    Up(UpLine),
    /// Another subcommand that starts a process, such as `exec` or `compose start`.
    Other(String),
}

/// The words after `run`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunLine {
    pub options: LineOptions,
    pub image: String,
    pub arguments: Vec<String>,
}

/// A line with `compose up`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpLine {
    /// The command that runs Compose, which is all words before `up`.
    pub compose: Vec<String>,
    /// The options of Compose itself, such as `-f`.
    pub project: LineOptions,
    pub options: LineOptions,
    /// The services that the line names. An empty list means all.
    pub services: Vec<String>,
}

/// Options in the order of the line. A group such as `-dit` is split up.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LineOptions(Vec<LineOption>);

#[derive(Clone, PartialEq, Eq, Debug)]
struct LineOption {
    name: String,
    value: Option<String>,
    /// Whether the value has to be attached with `=`, as in `--rm=false`.
    is_flag: bool,
}

impl ContainerLine {
    /// Returns `None` unless `words` make a container engine start a process.
    pub fn parse(words: &[String]) -> Option<Self> {
        let (program, rest) = words.split_first()?;
        let (global, rest) = LineOptions::read(rest, |name| is_among(name, GLOBAL_FLAGS));

        let work = match (file_name(program), rest) {
            ("docker-compose" | "podman-compose", _) => compose(words, 1)?,
            (name, _) if !is_client(name) => return None,
            (_, [first, after @ ..]) if first == "compose" => {
                compose(words, words.len() - after.len())?
            }
            (_, [first, after @ ..]) if first == "container" => container(after)?,
            (_, _) => container(rest)?,
        };
        Some(Self { program: program.clone(), global, work })
    }

    /// Returns the line if quorate can own its containers.
    pub fn owned(words: &[String]) -> Option<Self> {
        let line = Self::parse(words)?;
        let is_supported = line.client_name() != "nerdctl" && !line.is_remote();
        (is_supported && !matches!(line.work, ContainerWork::Other(_))).then_some(line)
    }

    pub fn client_name(&self) -> &str {
        file_name(&self.program)
    }

    /// Returns the image of a line with `run`.
    pub fn image(&self) -> Option<&str> {
        let ContainerWork::Run(run) = &self.work else { return None };
        Some(&run.image)
    }

    /// Returns whether the words select an engine that may be on another machine. A variable or a
    /// context can do that too.
    pub fn is_remote(&self) -> bool {
        if self.client_name().starts_with("podman") {
            return self.client_name() == "podman-remote"
                || self.global.is_on("-r --remote")
                || self.global.last("--url -c --connection").is_some();
        }
        self.global.last("-H --host").is_some_and(|host| !host.starts_with("unix://"))
    }

    /// Returns the client and its subcommand, such as `docker compose up`.
    pub fn title(&self) -> String {
        let name = self.client_name();
        let verb = match &self.work {
            ContainerWork::Run(_) => "run",
            ContainerWork::Up(_) => "compose up",
            ContainerWork::Other(verb) => verb,
        };
        let is_compose = name.ends_with("-compose");
        format!("{name} {}", if is_compose { verb.trim_start_matches("compose ") } else { verb })
    }
}

/// Returns whether a program with this file name can begin a [`ContainerLine`].
pub fn is_client(name: &str) -> bool {
    is_among(name, "docker podman podman-remote nerdctl docker-compose podman-compose")
}

/// Parses a subcommand for a single container.
fn container(words: &[String]) -> Option<ContainerWork> {
    let (verb, rest) = words.split_first()?;
    if verb != "run" {
        return is_among(verb, "start restart exec").then(|| ContainerWork::Other(verb.clone()));
    }

    let (options, rest) = LineOptions::read(rest, |name| is_among(name, RUN_FLAGS));
    let (image, arguments) = rest.split_first()?;
    Some(ContainerWork::Run(RunLine { options, image: image.clone(), arguments: arguments.into() }))
}

/// Parses a line of Compose, whose own options begin at the index `first`.
fn compose(words: &[String], first: usize) -> Option<ContainerWork> {
    let (project, rest) = LineOptions::read(&words[first..], |name| is_among(name, GLOBAL_FLAGS));
    let compose = words[..words.len() - rest.len()].to_vec();
    let (verb, mut rest) = rest.split_first()?;
    if verb != "up" {
        let starts = is_among(verb, "start restart run exec");
        return starts.then(|| ContainerWork::Other(format!("compose {verb}")));
    }

    // Options may follow the name of a service.
    let mut line = UpLine { compose, project, options: LineOptions::default(), services: vec![] };
    loop {
        let (options, operands) = LineOptions::read(rest, |name| !is_among(name, UP_VALUES));
        line.options.0.extend(options.0);
        let Some((service, after)) = operands.split_first() else {
            return Some(ContainerWork::Up(line));
        };
        line.services.push(service.clone());
        rest = after;
    }
}

impl LineOptions {
    /// Reads the options at the beginning of `words`, and returns them with the remaining words.
    fn read(mut words: &[String], is_flag: impl Fn(&str) -> bool) -> (Self, &[String]) {
        let mut options = Vec::new();
        while let Some((word, rest)) = words.split_first()
            && word.len() > 1
            && word.starts_with('-')
        {
            words = rest;
            if word == "--" {
                break;
            }

            for (name, mut value) in split_option(word, &is_flag) {
                let is_flag = is_flag(&name);
                if !is_flag && value.is_none() {
                    value = words.split_off_first().cloned();
                }
                options.push(LineOption { name, value, is_flag });
            }
        }
        (Self(options), words)
    }

    /// Returns the values of the options whose names are in the list `names`, such as `-e --env`.
    pub fn values(&self, names: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|it| is_among(&it.name, names)).filter_map(|it| it.value.as_deref())
    }

    /// Returns the value that counts, if the option is given several times.
    pub fn last(&self, names: &str) -> Option<&str> {
        self.values(names).last()
    }

    /// Returns whether one of the options `names` is given, and not switched off with `=false`.
    pub fn is_on(&self, names: &str) -> bool {
        let last = self.0.iter().rfind(|it| is_among(&it.name, names));
        last.is_some_and(|it| !it.value.as_deref().is_some_and(|it| is_among(it, "false False 0")))
    }

    /// Returns the words of the options `names`.
    pub fn only(&self, names: &str) -> Vec<String> {
        self.0.iter().filter(|it| is_among(&it.name, names)).flat_map(LineOption::words).collect()
    }

    /// Returns the words of all options but `names`.
    pub fn without(&self, names: &str) -> Vec<String> {
        self.0.iter().filter(|it| !is_among(&it.name, names)).flat_map(LineOption::words).collect()
    }
}

impl LineOption {
    fn words(&self) -> Vec<String> {
        match &self.value {
            None => vec![self.name.clone()],
            Some(value) if self.is_flag => vec![format!("{}={value}", self.name)],
            Some(value) => vec![self.name.clone(), value.clone()],
        }
    }
}

/// Splits `word` into the names of its options, each with the value that is attached to it
/// ("Command line flag syntax" in the README of spf13/pflag).
fn split_option(word: &str, is_flag: impl Fn(&str) -> bool) -> Vec<(String, Option<String>)> {
    if word.starts_with("--") {
        return match word.split_once('=') {
            Some((name, value)) => vec![(name.to_owned(), Some(value.to_owned()))],
            None => vec![(word.to_owned(), None)],
        };
    }

    let mut options = Vec::new();
    let mut letters = word[1..].chars();
    while let Some(letter) = letters.next() {
        let name = format!("-{letter}");
        let rest = letters.as_str();
        if !rest.is_empty() && (rest.starts_with('=') || !is_flag(&name)) {
            options.push((name, Some(rest.trim_prefix('=').to_owned())));
            break;
        }
        options.push((name, None));
    }
    options
}

/// Returns a digest of everything that defines a container.
pub fn digest_of(parts: &[Vec<u8>]) -> String {
    let hash = digest(&SHA256, &parts.join(&0));
    hash.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn file_name(word: &str) -> &str {
    Path::new(word).file_name().and_then(|name| name.to_str()).unwrap_or(word)
}

/// Returns whether `name` is in the list `names`, whose items are separated by spaces.
pub(crate) fn is_among(name: &str, names: &str) -> bool {
    names.split(' ').any(|it| it == name)
}
