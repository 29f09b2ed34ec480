//! Recognizes a command that hands its work to a daemon, such as `docker run` (R311).
//!
//! The work is then no descendant of the command, and goes on when quorate kills the command. Such a
//! command cannot be the program of a service. The refusal names the step that can do the same work.

mod steps;

use std::path::Path;

use ring::digest::{SHA256, digest};

use self::steps::{ContainerScripts, script_step, unit_steps};
use crate::command::{render, shell_word, split_words};
use crate::masks::without_named_secrets;

/// Programs that run the command in their arguments.
const WRAPPERS: &str = "chpst chrt doas env exec flock gosu ionice nice nohup runuser setpriv setsid \
                        stdbuf su-exec sudo taskset timeout";
/// Programs that take the text of a shell command after `-c`.
const SHELLS: &str = "ash bash dash flock runuser sh su";
/// The options that make Podman a client of a daemon ("Global options" in podman(1)).
const REMOTE_OPTIONS: [&str; 5] = ["--remote", "-r", "--url", "--connection", "-c"];
/// The options that systemd-run(1) rejects together with `--scope`.
const SERVICE_OPTIONS: [&str; 6] = ["--wait", "--pty", "-t", "--pipe", "-P", "--no-block"];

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
        let program = file_name(words.first()?);
        let starts = if is_among(program, WRAPPERS) { 1..words.len() } else { 0..1 };
        let direct = starts.into_iter().find_map(|client| {
            let (verb, step) = CommandLine { words, client, dir }.examine()?;
            let what = format!("{} {verb}", file_name(&words[client])).trim_end().to_owned();
            Some(Self { what, step, hides_secret: words != command })
        });

        // No step is derived from the text for a shell, whose variables would be lost.
        direct.or_else(|| Some(Self { step: None, ..Self::of(&final_command(words)?, dir)? }))
    }

    pub fn problem(&self) -> String {
        format!(
            "`{}` hands its work to a daemon, where the work would go on beside the next master's",
            self.what
        )
    }

    /// Says what to use instead of `serve -- CMD` or `quorate run`.
    pub fn advice_for_program(&self) -> String {
        self.advice(|_, argument| {
            let intro = "let the daemon run without a program, and add a service:";
            format!("{intro}\n    quorate service add app {argument}")
        })
    }

    /// Says what to use instead of a `command` step.
    pub(crate) fn advice_for_step(&self) -> String {
        self.advice(|step, argument| {
            format!(
                "replace the step. In a file, write\n    {step}\n  \
                 and for `service add` or `service set`\n    {argument}"
            )
        })
    }

    /// `describe` gets the step as YAML, and as an argument for a shell.
    fn advice(&self, describe: impl Fn(&str, &str) -> String) -> String {
        let Some(step) = &self.step else {
            return "use a step with `start` and `stop`, or a `unit` step: see \"Run a container\" \
                    in services.md"
                .to_owned();
        };

        let reminder = if self.hides_secret { "put the hidden passwords back; " } else { "" };
        format!("{reminder}{}", describe(step, &shell_word(&format!("run={step}"))))
    }
}

/// Returns the command that a shell ends up as, if `words` give it a single command, or a text that
/// ends with `exec`.
fn final_command(words: &[String]) -> Option<Vec<String>> {
    let shell = words.iter().position(|word| is_among(file_name(word), SHELLS))?;
    let is_started = shell == 0 || is_among(file_name(&words[0]), WRAPPERS);
    let is_flag = |word: &String| word.starts_with('-') && word.ends_with('c');
    let text = words[shell..].iter().skip_while(|word| !is_flag(word)).nth(1)?;

    // The `&` of a redirection such as `2>&1` separates no commands.
    let text = text.trim().replace(">&", ">");
    let last = text.rsplit([';', '&', '|', '\n']).next()?.trim();
    let is_whole_work = last == text || last.starts_with("exec ");
    (is_started && is_whole_work).then(|| split_words(last))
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
        let scripts = match self.words[at].as_str() {
            "run" => {
                // A label finds the container whatever its name, and after its removal finds nothing.
                // The stop needs `-a`, because Docker goes on starting a container if `start` is killed.
                let label = format!("quorate={}", self.digest());
                let list = format!(r#""$@" ps -q -f label={label}"#);
                ContainerScripts {
                    start: without_restart_policy(self.with(at, &["--detach", "--label", &label])),
                    stop: format!(
                        r#"ids=$({list} -a) && {{ [ -z "$ids" ] || "$@" stop $now $ids; }}"#
                    ),
                    check: format!("{list} | grep -q ."),
                    dir: self.words.iter().any(|word| may_be_relative(word)).then_some(self.dir),
                }
            }
            "start" | "restart" => {
                let names = self.operands(at);
                let listed = names.iter().map(|it| shell_word(it)).collect::<Vec<_>>().join(" ");
                let inspect = format!(r#""$@" inspect -f {{{{.State.Running}}}} {listed}"#);
                ContainerScripts {
                    start: [client, &["start".to_owned()], &names].concat(),
                    stop: format!(r#""$@" stop $now {listed}"#),
                    check: format!("states=$({inspect}) && ! echo $states | grep -q false"),
                    dir: None,
                }
            }
            verb => return Some((verb.to_owned(), None)),
        };
        Some((self.words[at].clone(), Some(scripts.step(client, self.is_local(first)))))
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
        let scripts = ContainerScripts {
            start,
            stop: r#""$@" stop $now"#.to_owned(),
            check: r#""$@" ps --services --filter status=running | grep -q ."#.to_owned(),
            dir: Some(self.dir),
        };
        let is_local = compose > self.client && self.is_local(compose);
        Some((shown, Some(scripts.step(&self.words[..at], is_local))))
    }

    /// Returns whether nothing before the word `verb` may select the daemon of another machine.
    fn is_local(&self, verb: usize) -> bool {
        verb == self.client + 1
            && file_name(&self.words[self.client]) != "podman-remote"
            && self.words[..verb].iter().all(|word| !word.contains('='))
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

fn is_among(name: &str, names: &str) -> bool {
    names.split(' ').any(|it| it == name)
}

fn may_be_relative(argument: &str) -> bool {
    argument.starts_with('.') || argument.contains("=.") || argument.starts_with("--env-file")
}

/// Removes a policy with which Docker would start the container on a node that is not master.
fn without_restart_policy(mut words: Vec<String>) -> Vec<String> {
    let is_policy = |value: &str| {
        ["always", "unless-stopped", "on-failure"].iter().any(|it| value.starts_with(it))
    };
    if let Some(at) = words.windows(2).position(|it| it[0] == "--restart" && is_policy(&it[1])) {
        words.drain(at..at + 2);
    }
    words.retain(|word| !word.strip_prefix("--restart=").is_some_and(is_policy));
    words
}
