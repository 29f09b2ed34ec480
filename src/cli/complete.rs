//! Shell completion: the scripts for each shell, and the candidates for the word being typed.
//!
//! Commands and flags come from the command table. Names of nodes, checks and contacts are
//! requested from the daemon. Completion never prints an error; if a lookup fails, its candidates
//! are omitted.

use core::time::Duration;
use std::ffi::OsString;
use std::path::PathBuf;

use quorate_client::client;
use quorate_settings::cluster::{self, ClusterDocument};
use quorate_settings::extension::NameKind;
use quorate_settings::hooks::HookName;
use quorate_settings::keys::Mapping;
use quorate_settings::names;
use quorate_settings::operators::Permission;
use quorate_settings::paths::{Flags, Paths, ResolvedPath};
use quorate_settings::timing::PRESETS;
use quorate_wire::codes::Code;
use quorate_wire::control::{DocumentReport, Request};
use quorate_wire::service_programs::ProgramSignal;

use crate::command::{CommandGroup, CommandSpec, Flag, GLOBAL_FLAGS, Operand};
use crate::commands::{self, Group, set, wait};
use crate::{alias, help};

/// Timeout for requests to the daemon. It is short because the user is waiting at the prompt.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the completion script for `shell`, or `None` if that shell is not supported.
pub(super) fn script(shell: &str) -> Option<&'static str> {
    match shell {
        "bash" => Some(include_str!("embedded/completions/quorate.bash")),
        "zsh" => Some(include_str!("embedded/completions/quorate.zsh")),
        "fish" => Some(include_str!("embedded/completions/quorate.fish")),
        _ => None,
    }
}

/// The parser state after reading the words that precede the word being completed.
#[derive(Default)]
struct LineState {
    /// The command group, if the line names only a group such as `service` so far.
    group: Option<&'static Group>,
    /// The command, if the line already names one.
    spec: Option<&'static CommandSpec>,
    /// The flag that expects the next word as its value.
    pending_flag: Option<&'static Flag>,
    /// How many of the upcoming words still belong to the command's name, and so are not operands.
    /// For `service add`, the count starts at 2.
    name_words_left: usize,
    /// The number of operands read so far.
    operand_count: usize,
    /// The long flags that are already on the line. They are not offered again.
    given_flags: Vec<String>,
    /// The values of `--socket` and `--home`, if they are on the line.
    paths: Flags,
    /// True if nothing can be completed, because the command is unknown or the remaining words are
    /// arguments of another program.
    is_finished: bool,
}

impl LineState {
    /// Returns the command's own flags, followed by the global flags.
    fn flags(&self) -> impl Iterator<Item = &'static Flag> + use<> {
        self.spec.map_or(&[][..], |spec| spec.flags).iter().chain(GLOBAL_FLAGS)
    }

    /// Updates the state with the next word of the command line.
    fn read_word(&mut self, word: &str) {
        if let Some(flag) = self.pending_flag.take() {
            // The word is the value of the preceding flag.
            match flag.long {
                "socket" => self.paths.socket = Some(PathBuf::from(word)),
                "home" => self.paths.home = Some(PathBuf::from(word)),
                _ => {}
            }
        } else if let Some(long) = word.strip_prefix("--") {
            // The word is `--flag` or `--flag=VALUE`.
            let (long, value) = match long.split_once('=') {
                Some((long, value)) => (long, Some(value)),
                None => (long, None),
            };

            // A bare `--` ends quorate's own arguments.
            self.is_finished |= long.is_empty();
            self.pending_flag = self.flags().find(|flag| flag.long == long && flag.value.is_some());
            self.given_flags.push(long.to_owned());
            if let Some(value) = value {
                self.read_word(value);
            }
        } else if word.len() > 1 && word.starts_with('-') {
            // The word is a short flag, such as `-y`.
            let short = if word.len() == 2 { word.chars().nth(1) } else { None };
            self.pending_flag =
                self.flags().find(|flag| flag.short == short && flag.value.is_some());
        } else if self.name_words_left > 0 {
            // The word belongs to the command's name, which is already known, so skip it.
            self.name_words_left -= 1;
        } else {
            // The word is an operand. For a command such as `run`, it names another program, and
            // all further words belong to that program.
            self.operand_count += 1;
            self.is_finished |=
                self.spec.is_some_and(|spec| matches!(spec.operand, Operand::Trailing(_)));
        }
    }

    /// Returns the socket that the line selects, or else the default socket.
    fn socket(&self, paths: &Paths) -> ResolvedPath {
        if self.paths == Flags::default() {
            return paths.socket.clone();
        }
        // A flag overrides the environment and the user's defaults.
        Paths::resolve(&self.paths, |_| None, 0).socket
    }

    /// Returns the placeholder of the operand being typed, such as `NODE`. Returns an empty string
    /// if there is nothing to complete at this position.
    fn operand_placeholder(&self) -> &'static str {
        let operand = self.spec.map_or(Operand::None, |spec| spec.operand);
        match (operand, self.operand_count) {
            (
                Operand::One(name)
                | Operand::Optional(name)
                | Operand::Two(name, _)
                | Operand::OneOrTwo(name, _)
                | Operand::OneThenMany(name, _),
                0,
            )
            | (Operand::Two(_, name), 1)
            | (Operand::Many(name) | Operand::OneThenMany(_, name), _) => name,
            _ => "",
        }
    }
}

/// Returns the candidates for the last of `words`. Each line has a candidate, a tab and a
/// description.
pub(super) fn complete(words: &[OsString], paths: &Paths) -> String {
    // Identify the command from the complete words, which are all but the last.
    let mut state = LineState::default();
    if let Some(topic) = words.split_last().and_then(|(_, earlier)| alias::resolve_topic(earlier)) {
        state.spec = help::find(&topic.name);
        state.group = help::find_group(&topic.name);
        state.name_words_left = topic.words;
        state.is_finished = state.spec.is_none() && state.group.is_none();
    }

    // The last word is the one being completed. Feed the earlier words to `state`, to find out what
    // kind of word may come next.
    let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).collect();
    let (last, earlier) = match words.split_last() {
        Some((last, earlier)) => (last.as_ref(), earlier),
        None => ("", &[][..]),
    };
    for word in earlier {
        state.read_word(word);
    }

    let mut candidates = Candidates { typed: last, prefix: "", text: String::new() };
    if state.is_finished {
        return candidates.text;
    }

    // In `--flag=VALUE`, complete the value and keep `--flag=` in front of each candidate.
    if state.pending_flag.is_none()
        && last.starts_with("--")
        && let Some((flag, _)) = last.split_once('=')
    {
        state.read_word(flag);
        candidates.prefix = &last[..=flag.len()];
    }

    if let Some(flag) = state.pending_flag {
        candidates.add_values(&state, flag, paths);
    } else if last.starts_with('-') {
        for flag in state.flags() {
            if !state.given_flags.iter().any(|given| given == flag.long) {
                candidates.add(&format!("--{}", flag.long), flag.about);
            }
        }
    } else if let Some(group) = state.group {
        for (_, subcommand, spec) in group.commands() {
            candidates.add(subcommand, spec.summary);
        }
    } else if state.spec.is_none() {
        candidates.add_commands();
    } else {
        candidates.add_operands(&state, paths);
    }

    candidates.text
}

/// The candidates found so far.
struct Candidates<'a> {
    /// The incomplete word. Only candidates that start with it are kept.
    typed: &'a str,
    /// Text to put in front of each candidate, such as `--for=` when completing `--for=ma`.
    prefix: &'a str,
    /// The output so far, with one candidate per line.
    text: String,
}

impl Candidates<'_> {
    fn add(&mut self, word: &str, about: &str) {
        let word = format!("{}{word}", self.prefix);
        if word.starts_with(self.typed) {
            self.text.push_str(&format!("{word}\t{about}\n"));
        }
    }

    /// Adds all single-word commands and all group names, such as `service`.
    fn add_commands(&mut self) {
        let is_offered =
            |spec: &&CommandSpec| spec.group != CommandGroup::Internal && !spec.name.contains(' ');
        for spec in commands::all().filter(is_offered) {
            self.add(spec.name, spec.summary);
        }
        for group in commands::groups() {
            self.add(group.name, group.summary);
        }
    }

    /// Adds the possible values of `flag`. They depend on the flag's placeholder in the help, such
    /// as `ROLE`, and sometimes on the command.
    fn add_values(&mut self, state: &LineState, flag: &Flag, paths: &Paths) {
        let roles = names::ROLES.map(names::of_role);
        let words: &[&str] = match (flag.value, state.spec.map(|spec| spec.name)) {
            (Some("PRESET"), _) => &PRESETS,
            (Some("ROLE"), Some("run")) => &["master", "backup"],
            (Some("ROLE"), _) => &roles,
            (Some("LEVEL"), _) => &Permission::ALL.map(Permission::word),
            (Some("WHEN"), Some("run")) => &["auto", "require"],
            (Some("STATE"), _) => &["down", "warning", "up"],
            (Some("GROUP"), Some("silence")) => return self.add_monitored("GROUP", state, paths),
            (Some("CHECK"), _) => return self.add_monitored("CHECK", state, paths),
            (Some("GOAL"), _) => {
                for node in nodes(state, paths) {
                    self.add(&format!("master={node}"), "that node is master");
                    self.add(&format!("node={node}"), "that node is connected");
                }
                for role in wait::ROLES {
                    self.add(&format!("role={role}"), "this node has that role");
                }
                &["master", "failover", "quorum", "master=", "node=", "revision="]
            }
            _ => &[],
        };

        for word in words {
            self.add(word, flag.about);
        }
    }

    /// Adds the names of the checks, groups, contacts or pages that `placeholder` stands for. The
    /// names come from cluster.yaml, so nothing is added if the daemon does not respond.
    fn add_monitored(&mut self, placeholder: &str, state: &LineState, paths: &Paths) {
        let answer =
            client::ask::<DocumentReport>(&state.socket(paths), &Request::Show {}, DAEMON_TIMEOUT);
        let Ok(document) = answer else { return };
        let Ok(document) = ClusterDocument::committed(&document.body) else { return };

        let kinds = [
            ("CHECK", NameKind::Check, "a check"),
            ("GROUP", NameKind::Group, "a group"),
            ("CONTACT", NameKind::Contact, "a contact"),
            ("PAGE", NameKind::Page, "a public page"),
        ];
        // A placeholder may offer several kinds, as in `CHECK|CONTACT`.
        for (kind_placeholder, kind, about) in kinds {
            if placeholder.contains(kind_placeholder) {
                for name in document.sections.names(kind) {
                    self.add(name, about);
                }
            }
        }
    }

    /// Adds the keys that `command` accepts in a `KEY=VALUE` operand, each followed by `=`.
    fn add_keys(&mut self, command: &str) {
        // The section of cluster.yaml whose entries the command edits. `set` edits the top level.
        let section = match command {
            "check add" | "check set" => "checks",
            "contact add" | "contact set" => "contacts",
            "page add" | "page set" => "pages",
            "set" => "",
            _ => return,
        };

        let top = cluster::file().top;
        let mapping = match top.get(section) {
            Some(section_key) => section_key.mapping,
            None => Some(top),
        };
        let mut keys = mapping.map(Mapping::keys).unwrap_or_default();
        keys.retain(|key| command != "set" || set::is_settable(key));

        // Do not offer the key `name`, because the user gives the name of an entry as the command's
        // first operand instead.
        for key in keys.iter().filter(|key| key.name != "name") {
            self.add(&format!("{}=", key.name), key.means);
        }
    }

    /// Adds the candidates for the operand being typed.
    fn add_operands(&mut self, state: &LineState, paths: &Paths) {
        let command = state.spec.map_or("", |spec| spec.name);
        match state.operand_placeholder() {
            operand if ["CHECK", "CONTACT", "PAGE"].iter().any(|it| operand.contains(it)) => {
                self.add_monitored(operand, state, paths);
            }
            "KEY=VALUE" => self.add_keys(command),
            "NODE" => {
                for node in nodes(state, paths) {
                    self.add(&node, "a node");
                }
            }
            "SERVICE" | "SERVICE|FILE" => {
                let status = client::status(&state.socket(paths), DAEMON_TIMEOUT);
                for service in status.iter().flat_map(|status| &status.services) {
                    self.add(&service.name, "a service");
                }
            }
            "SIGNAL" => {
                for signal in ProgramSignal::ALL {
                    self.add(&signal.name(), "a signal");
                }
            }
            "COMMAND" => self.add_commands(),
            "NAME" => {
                for name in HookName::ALL {
                    self.add(name.word(), "a hook");
                }
            }
            operand => {
                // A placeholder lists alternatives, separated by `|`. Those in upper case, such as
                // `CODE`, stand for values. The others, as in `on|off`, are literal words that can
                // be offered as they are.
                let is_word = |word: &&str| word.starts_with(|c: char| !c.is_ascii_uppercase());
                for word in operand.split('|').filter(is_word) {
                    self.add(word, "");
                }
                if operand.contains("CODE") {
                    for code in Code::all() {
                        self.add(code.name(), code.row().means);
                    }
                }
                if operand.contains("PRESET") {
                    for name in PRESETS {
                        self.add(name, "");
                    }
                }
            }
        }
    }
}

/// Returns the names of all nodes, or an empty list if the daemon does not respond.
fn nodes(state: &LineState, paths: &Paths) -> Vec<String> {
    match client::status(&state.socket(paths), DAEMON_TIMEOUT) {
        Ok(report) => {
            let peers = report.peers.into_iter().map(|peer| peer.id);
            core::iter::once(report.node).chain(peers).collect()
        }
        // Without a daemon there are no names to offer, and completion must not print errors.
        Err(_) => Vec::new(),
    }
}
