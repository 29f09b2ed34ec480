//! Recognizes a command that hands its work to a daemon, such as `systemctl start` (R311).
//!
//! The work is then no descendant of the command, and goes on when quorate kills the command. Such a
//! command cannot be a program, unless it is a [`ContainerLine`] whose containers quorate owns. The
//! refusal names what can do the same work.

pub mod script;

use std::path::Path;

use self::script::{ShellScript, takes_script};
use crate::command::{quoted, render, shell_word};
use crate::container_line::{ContainerLine, ContainerWork, file_name, is_among, is_client};
use crate::masks::without_named_secrets;

/// Programs that run the command in their arguments.
const WRAPPERS: &str = "chpst chrt doas env exec flock gosu ionice nice nohup runuser setpriv setsid \
                        stdbuf su-exec sudo taskset timeout";
/// The options that systemd-run(1) rejects together with `--scope`.
const SERVICE_OPTIONS: [&str; 6] = ["--wait", "--pty", "-t", "--pipe", "-P", "--no-block"];

/// What to do about an engine that may be on another machine.
pub const REMOTE_ADVICE: &str = "run quorate on the machine of the engine, and select no other \
                                 engine by an option, a variable or a context";

/// A command that hands its work to a daemon.
#[derive(Debug)]
pub struct Delegation {
    /// The client and its verb, such as `systemctl start`.
    what: String,
    kind: DelegationKind,
}

#[derive(Debug)]
enum DelegationKind {
    Container(ContainerLine),
    /// The work of an init system, with the value of `run` that does the same.
    Unit {
        step: String,
        /// Whether a password is hidden in `step`, which may reach a log.
        hides_secret: bool,
    },
}

impl Delegation {
    /// Examines the program of a `command` step or of `serve --`.
    pub fn of_step(command: &[String]) -> Option<Self> {
        if ContainerLine::owned(command).is_some() {
            return None;
        }
        Self::of_command(command).filter(Self::escapes)
    }

    /// Examines the program of `quorate run`, which can own no container.
    pub fn of_command(command: &[String]) -> Option<Self> {
        Self::direct(command).or_else(|| Self::of_script(&ShellScript::inline(command)?))
    }

    /// Examines the script that `command` runs in the directory `dir`, which may be a file.
    pub fn in_script(command: &[String], dir: &Path) -> Option<Self> {
        Self::of_script(&ShellScript::of(command, dir)?).filter(Self::escapes)
    }

    /// Examines the command line of a running process.
    pub fn of_process(words: &[String]) -> Option<Self> {
        // Compose 1 and podman-compose are scripts, whose name follows that of their interpreter.
        let client = words.iter().take(2).position(|word| is_delegating(file_name(word)))?;
        Self::direct(&words[client..]).filter(Self::escapes)
    }

    fn of_script(script: &ShellScript) -> Option<Self> {
        Self::of_command(script.whole_work()?)
    }

    /// Examines `command`, and the command in its arguments if it is a wrapper.
    fn direct(command: &[String]) -> Option<Self> {
        let words = &without_named_secrets(command);
        programs(words).find_map(|client| {
            if let Some(line) = ContainerLine::parse(&command[client..]) {
                return Some(Self { what: line.title(), kind: DelegationKind::Container(line) });
            }

            let (verb, step) = InitCommand { words, client }.examine()?;
            let what = format!("{} {verb}", file_name(&words[client])).trim_end().to_owned();
            Some(Self { what, kind: DelegationKind::Unit { step, hides_secret: words != command } })
        })
    }

    /// Returns whether a kill of the command leaves something behind. The container of a local
    /// `podman run` is a descendant, but its name and its forwarding rules outlive the kill.
    fn escapes(&self) -> bool {
        let Some(line) = self.container_line() else { return true };
        let ContainerWork::Run(run) = &line.work else { return true };
        line.client_name() != "podman"
            || line.is_remote()
            || run.options.is_on("-d --detach -P --publish-all")
            || run.options.last("-p --publish --name").is_some()
    }

    pub fn container_line(&self) -> Option<&ContainerLine> {
        match &self.kind {
            DelegationKind::Container(line) => Some(line),
            DelegationKind::Unit { .. } => None,
        }
    }

    pub fn problem(&self) -> String {
        let daemon = if self.container_line().is_some() { "an engine" } else { "a daemon" };
        format!("`{}` hands its work to {daemon}, where quorate could not end it", self.what)
    }

    /// Says what to use instead of `serve -- CMD` or `quorate run`.
    pub fn advice_for_program(&self) -> String {
        self.advice("after `quorate serve --`, or as the `command` of a service", |_, argument| {
            let intro = "let the daemon run without a program, and add a service:";
            format!("{intro}\n    quorate service add app {argument}")
        })
    }

    /// Says what to use instead of a `command` step.
    pub(crate) fn advice_for_step(&self) -> String {
        self.advice("as the `command`, with the keys `user`, `dir` and `env`", |step, argument| {
            format!(
                "replace the step. In a file, write\n    {step}\n  \
                 and for `service add` or `service set`\n    {argument}"
            )
        })
    }

    /// Returns the problem and the advice in one line, for a program that has been started.
    pub fn failure(&self) -> String {
        let advice = match &self.kind {
            DelegationKind::Container(_) => self.advice_for_program(),
            DelegationKind::Unit { .. } => "use a `unit` step".to_owned(),
        };
        format!("{}: {advice}", self.problem())
    }

    /// `place` says where a line for a container belongs. `describe` gets the step that replaces
    /// any other command, as YAML and as an argument for a shell.
    fn advice(&self, place: &str, describe: impl Fn(&str, &str) -> String) -> String {
        let line = match &self.kind {
            DelegationKind::Container(line) => line,
            DelegationKind::Unit { step, hides_secret } => {
                let reminder = if *hides_secret { "put the hidden passwords back; " } else { "" };
                let argument = shell_word(&format!("run={step}"));
                return format!("{reminder}{}", describe(step, &argument));
            }
        };

        let client = if line.client_name().starts_with("podman") { "podman" } else { "docker" };
        match &line.work {
            _ if line.is_remote() => REMOTE_ADVICE.to_owned(),
            _ if line.client_name() == "nerdctl" => {
                format!("write `docker run …` or `podman run …` {place}, or use a `unit` step")
            }
            ContainerWork::Run(_) | ContainerWork::Up(_) => {
                format!("write `{} …` itself {place}", self.what)
            }
            ContainerWork::Other(verb) if verb.starts_with("compose") => {
                format!("write `{client} compose up SERVICE` {place}")
            }
            ContainerWork::Other(_) => format!("write `{client} run IMAGE …` {place}"),
        }
    }
}

/// Returns the command in `start` that leaves a container, a unit or a mount behind.
pub(crate) fn lasting_work(start: &[String]) -> Option<String> {
    if let Some(script) = ShellScript::inline(start) {
        return script.commands().find_map(lasting_work);
    }
    let is_mount = |at: usize| file_name(&start[at]) == "mount" && at + 1 < start.len();
    if programs(start).any(is_mount) {
        return Some("mount".to_owned());
    }

    // A command that waits for its work, such as a migration in a container, leaves nothing.
    let delegation = Delegation::direct(start)?;
    let waits = match delegation.container_line().map(|line| &line.work) {
        Some(ContainerWork::Run(run)) => !run.options.is_on("-d --detach"),
        Some(ContainerWork::Up(_)) => false,
        Some(ContainerWork::Other(verb)) => {
            !verb.ends_with("start") && !start.iter().any(|it| is_among(it, "-d --detach"))
        }
        None => start.iter().any(|word| word == "--wait"),
    };
    (!waits).then_some(delegation.what)
}

/// Returns whether a program with this file name may keep running while a daemon does its work.
pub fn is_delegating(name: &str) -> bool {
    is_client(name) || is_among(name, "systemctl systemd-run")
}

/// Returns whether a program with this file name only runs other commands.
pub fn is_intermediary(name: &str) -> bool {
    takes_script(name) || is_among(name, WRAPPERS)
}

/// Returns the indices of the words that may name the program which does the work.
fn programs(words: &[String]) -> std::ops::Range<usize> {
    match words.first() {
        Some(first) if is_among(file_name(first), WRAPPERS) || first.contains('=') => {
            1..words.len()
        }
        Some(_) => 0..1,
        None => 0..0,
    }
}

/// A command, and the index of the word that may be the client of an init system.
struct InitCommand<'a> {
    words: &'a [String],
    client: usize,
}

impl InitCommand<'_> {
    /// Returns the verb and the replacing step, if the word `client` hands the work to the init.
    fn examine(&self) -> Option<(String, String)> {
        let program = &self.words[self.client];
        match file_name(program) {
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

    /// Returns the index of the client's subcommand, if it is one of `verbs`. Any other word directly
    /// after an option is taken for the value of that option.
    fn verb(&self, verbs: &[&str]) -> Option<usize> {
        let takes_value = |word: &str| word.starts_with('-') && !word.contains('=');
        for at in self.client + 1..self.words.len() {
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

    fn systemctl(&self) -> Option<(String, String)> {
        let at = self.verb(&["start", "restart"])?;
        let operands = self.words[at + 1..].iter().filter(|word| !word.starts_with('-'));
        let units: Vec<_> = operands.cloned().collect();

        // A `unit` step reaches only the system's own manager.
        let step = if self.words.iter().any(|word| word == "--user") {
            let client = [&self.words[..=self.client], &["--user".to_owned()]].concat();
            let [start, stop, check] = ["start", "stop", "is-active"]
                .map(|verb| render(&[&client[..], &[verb.to_owned()], &units].concat()));
            format!("{{start: {start}, stop: {stop}, check: {check}}}")
        } else {
            unit_steps(&units)
        };
        Some((self.words[at].clone(), step))
    }

    /// With `--scope`, the command runs as the process of systemd-run itself (systemd-run(1)).
    fn systemd_run(&self) -> Option<(String, String)> {
        if self.verb(&["--scope"]).is_some() {
            return None;
        }

        let mut command = self.words.to_vec();
        command.insert(self.client + 1, "--scope".to_owned());
        while let Some(at) = (InitCommand { words: &command, ..*self }).verb(&SERVICE_OPTIONS) {
            command.remove(at);
        }
        Some((String::new(), format!("{{command: {}}}", render(&command))))
    }

    /// Examines a client that takes one of `verbs` and the name of a unit, which has the index `name`.
    fn unit(&self, verbs: &[&str], name: usize) -> Option<(String, String)> {
        let mut arguments = self.words.iter().skip(self.client + 1).take(2);
        let verb = arguments.find(|word| verbs.contains(&word.as_str()))?;
        Some((verb.clone(), unit_steps(self.words.get(name..=name)?)))
    }
}

fn unit_steps(units: &[String]) -> String {
    let steps: Vec<_> = units.iter().map(|unit| format!("{{unit: {}}}", quoted(unit))).collect();
    if let [step] = &steps[..] { step.clone() } else { format!("[{}]", steps.join(", ")) }
}
