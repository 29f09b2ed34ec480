//! Recognizes a command that hands its work to a daemon, such as `docker run` (R311).
//!
//! The work is then no descendant of the command, and goes on when quorate kills the command. Such a
//! command cannot be the program of a service. The refusal names the step that can do the same work.

use std::path::Path;

use ring::digest::{SHA256, digest};

use crate::command::{quoted, render, shell_word};
use crate::masks::without_named_secrets;

/// Programs that run the command in their arguments.
const WRAPPERS: [&str; 9] =
    ["sudo", "doas", "env", "nice", "ionice", "nohup", "setsid", "stdbuf", "timeout"];
/// The options that make Podman a client of a daemon ("Global options" in podman(1)).
const REMOTE_OPTIONS: [&str; 5] = ["--remote", "-r", "--url", "--connection", "-c"];
/// The options that systemd-run(1) rejects together with `--scope`.
const SERVICE_OPTIONS: [&str; 6] = ["--wait", "--pty", "-t", "--pipe", "-P", "--no-block"];

/// Sets `$now` to the options of `docker stop`. After a lost lease, a container gets no time to stop.
const STOP_TIME: &str = r#"[ "$QUORATE_STOP" = lost ] && now="-t 0";"#;

/// A command that hands its work to a daemon.
#[derive(Debug)]
pub struct Delegation {
    /// The client and its verb, such as `docker run`.
    what: String,
    /// The value of `run` that does the same work, if quorate can derive one.
    step: Option<String>,
    /// Whether a password is hidden in `step`, which may reach a log.
    hides_secret: bool,
}

impl Delegation {
    /// Examines `command`, whose working directory is `dir`. The first word should be an
    /// absolute path, as a step needs one.
    pub fn of(command: &[String], dir: &str) -> Option<Self> {
        let words = &without_named_secrets(command);
        let is_wrapped = WRAPPERS.contains(&file_name(words.first()?));
        let starts = if is_wrapped { 1..words.len() } else { 0..1 };
        starts.into_iter().find_map(|client| {
            let (verb, step) = CommandLine { words, client, dir }.examine()?;
            let what = format!("{} {verb}", file_name(&words[client])).trim_end().to_owned();
            Some(Self { what, step, hides_secret: words != command })
        })
    }

    pub fn problem(&self) -> String {
        format!(
            "`{}` hands its work to a daemon, where the work would go on beside the next master's",
            self.what
        )
    }

    /// Says what to use instead.
    pub fn advice(&self) -> String {
        let Some(step) = &self.step else {
            return "use a step with `start` and `stop`: see \"Run a container\" in services.md"
                .to_owned();
        };

        let argument = shell_word(&format!("run={step}"));
        let reminder = if self.hides_secret { ", and put its passwords back" } else { "" };
        format!(
            "use this step instead, as `run:` of a service file or with this command{reminder}:\n    \
             quorate service add app {argument}"
        )
    }
}

/// A command, and the index of the word that may be the client of a daemon.
struct CommandLine<'a> {
    words: &'a [String],
    client: usize,
    dir: &'a str,
}

impl CommandLine<'_> {
    /// Returns the verb and the replacing step, if the word `client` hands the work to a daemon.
    fn examine(&self) -> Option<(String, Option<String>)> {
        let program = &self.words[self.client];
        match file_name(program) {
            "docker" | "nerdctl" | "podman-remote" => self.containers(),
            "podman" if self.is_remote() => self.containers(),
            "docker-compose" => self.compose(self.client),
            "systemctl" => self.systemctl(),
            "systemd-run" => self.systemd_run(),
            "sv" => self.unit(&["start", "up", "restart"], self.client + 2),
            "rc-service" => self.unit(&["start", "restart"], self.client + 1),
            "service" if program.ends_with("sbin/service") => {
                self.unit(&["start", "restart"], self.client + 1)
            }
            _ => None,
        }
    }

    /// Returns the index of the subcommand that follows the word `after`, if it is one of `verbs`.
    /// Any other word directly after an option is taken for the value of that option.
    fn verb(&self, after: usize, verbs: &[&str]) -> Option<usize> {
        let takes_value = |word: &str| word.starts_with('-') && !word.contains('=');
        for at in after + 1..self.words.len() {
            let word = self.words[at].as_str();
            if verbs.contains(&word) {
                return Some(at);
            }
            if !word.starts_with('-') && !takes_value(&self.words[at - 1]) {
                return None;
            }
        }
        None
    }

    /// Returns the words after `at` that are no options.
    fn operands(&self, at: usize) -> Vec<String> {
        self.words[at + 1..].iter().filter(|word| !word.starts_with('-')).cloned().collect()
    }

    fn is_remote(&self) -> bool {
        let Some(verb) = self.container_verb() else { return false };
        self.words[self.client + 1..verb].iter().any(|word| {
            let (option, value) = word.split_once('=').unwrap_or((word, ""));
            REMOTE_OPTIONS.contains(&option) && value != "false"
        })
    }

    fn container_verb(&self) -> Option<usize> {
        self.verb(self.client, &["run", "start", "restart", "exec", "container", "compose"])
    }

    /// Examines a client with Docker's command line (docker(1)).
    fn containers(&self) -> Option<(String, Option<String>)> {
        let first = self.container_verb()?;
        let at = match self.words[first].as_str() {
            "compose" => return self.compose(first),
            "container" => self.verb(first, &["run", "start", "restart", "exec"])?,
            _ => first,
        };

        let client = &self.words[..first];
        let step = match self.words[at].as_str() {
            "run" => {
                // A label finds the container whatever its name, and after its removal finds nothing.
                let label = format!("quorate={}", self.digest());
                let start = self.with(at, &["--detach", "--label", &label]);
                let list = format!(r#""$@" ps -q -f label={label}"#);
                let stop = format!(
                    r#"{STOP_TIME} ids=$({list}) && for id in $ids; do "$@" stop $now $id || exit; done"#
                );
                let check = format!("{list} | grep -q .");
                Some(script_step(&start, &shell(&stop, client), &shell(&check, client)))
            }
            "start" | "restart" => {
                let names = self.operands(at);
                let start = [client, &["start".to_owned()], &names].concat();
                let names = names.iter().map(|it| shell_word(it)).collect::<Vec<_>>().join(" ");
                let stop = format!(r#"{STOP_TIME} exec "$@" stop $now {names}"#);
                let check =
                    format!(r#"for name in {names}; do "$@" top $name >/dev/null || exit; done"#);
                Some(script_step(&start, &shell(&stop, client), &shell(&check, client)))
            }
            _ => None,
        };
        Some((self.words[at].clone(), step))
    }

    /// Examines the words after `compose`, which is the index of `compose` or `docker-compose`.
    fn compose(&self, compose: usize) -> Option<(String, Option<String>)> {
        let at = self.verb(compose, &["up", "start", "restart", "run", "exec"])?;
        let verb = self.words[at].as_str();
        let shown =
            if compose == self.client { verb.to_owned() } else { format!("compose {verb}") };
        let start = match verb {
            "up" => self.with(at, &["--detach"]),
            "start" | "restart" => self.words.to_vec(),
            _ => return Some((shown, None)),
        };

        // Compose finds its files, and the name of its project, from the working directory.
        let enter = format!("cd {} || exit;", shell_word(self.dir));
        let client = &self.words[..at];
        let step = script_step(
            &shell(&format!(r#"{enter} exec "$@""#), &start),
            &shell(&format!(r#"{enter} {STOP_TIME} exec "$@" stop $now"#), client),
            &shell(&format!(r#"{enter} "$@" top | grep -q ."#), client),
        );
        Some((shown, Some(step)))
    }

    fn systemctl(&self) -> Option<(String, Option<String>)> {
        let at = self.verb(self.client, &["start", "restart"])?;
        let units = self.operands(at);

        // A `unit` step reaches only the system's own manager.
        let step = if self.words.iter().any(|word| word == "--user") {
            let client = [&self.words[..=self.client], &["--user".to_owned()]].concat();
            let command = |verb: &str| [&client[..], &[verb.to_owned()], &units].concat();
            script_step(&command("start"), &command("stop"), &command("is-active"))
        } else {
            unit_steps(&units)
        };
        Some((self.words[at].clone(), Some(step)))
    }

    /// With `--scope`, the command runs as the process of systemd-run itself (systemd-run(1)).
    fn systemd_run(&self) -> Option<(String, Option<String>)> {
        if self.verb(self.client, &["--scope"]).is_some() {
            return None;
        }

        let mut command = self.with(self.client, &["--scope"]);
        while let Some(at) =
            (CommandLine { words: &command, ..*self }).verb(self.client, &SERVICE_OPTIONS)
        {
            command.remove(at);
        }
        Some((String::new(), Some(format!("{{command: {}}}", render(&command)))))
    }

    /// Examines a client that takes one of `verbs` and the name of a unit, which has the index `name`.
    fn unit(&self, verbs: &[&str], name: usize) -> Option<(String, Option<String>)> {
        let mut arguments = self.words.iter().skip(self.client + 1).take(2);
        let verb = arguments.find(|word| verbs.contains(&word.as_str()))?;
        Some((verb.clone(), Some(unit_steps(self.words.get(name..=name)?))))
    }

    /// Returns the command with `options` inserted after the word `at`.
    fn with(&self, at: usize, options: &[&str]) -> Vec<String> {
        let options: Vec<_> = options.iter().map(|it| (*it).to_owned()).collect();
        [&self.words[..=at], &options, &self.words[at + 1..]].concat()
    }

    fn digest(&self) -> String {
        let hash = digest(&SHA256, self.words.join("\0").as_bytes());
        hash.as_ref()[..4].iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

fn file_name(word: &str) -> &str {
    Path::new(word).file_name().and_then(|name| name.to_str()).unwrap_or(word)
}

/// Returns the command that runs `script`, with `arguments` in `"$@"`.
fn shell(script: &str, arguments: &[String]) -> Vec<String> {
    [&["/bin/sh", "-c", script, "sh"].map(str::to_owned), arguments].concat()
}

fn script_step(start: &[String], stop: &[String], check: &[String]) -> String {
    format!("{{start: {}, stop: {}, check: {}}}", render(start), render(stop), render(check))
}

fn unit_steps(units: &[String]) -> String {
    let steps: Vec<_> = units.iter().map(|unit| format!("{{unit: {}}}", quoted(unit))).collect();
    format!("[{}]", steps.join(", "))
}
