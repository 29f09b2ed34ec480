//! Shell completion: candidates for the word being typed, from the table of commands and, for names
//! of nodes, checks and contacts, from the daemon; and the scripts that connect it to each shell.
//! It prints no errors: what is unknown is not offered.

use core::time::Duration;
use std::ffi::OsString;
use std::path::PathBuf;

use quorate_config::settings::cluster::{self, ClusterDocument};
use quorate_config::settings::extension::NameKind;
use quorate_config::settings::hooks::HookName;
use quorate_config::settings::keys::Mapping;
use quorate_config::settings::names;
use quorate_config::settings::operators::Permission;
use quorate_config::settings::paths::{Paths, ResolvedPath};
use quorate_config::settings::timing::PRESETS;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{DocumentReport, Request};

use crate::command::{CommandGroup, CommandSpec, Flag, GLOBAL_FLAGS, Operand};
use crate::commands::{self, Group, set, wait};
use crate::{alias, client, help};

/// Time limit for the daemon's answer, while the user waits at the prompt.
const PATIENCE: Duration = Duration::from_secs(1);

/// The completion script for this shell.
pub(super) fn script(shell: &str) -> Option<&'static str> {
    match shell {
        "bash" => Some(include_str!("embedded/completions/quorate.bash")),
        "zsh" => Some(include_str!("embedded/completions/quorate.zsh")),
        "fish" => Some(include_str!("embedded/completions/quorate.fish")),
        _ => None,
    }
}

/// The words before the one being typed.
#[derive(Default)]
struct Before {
    group: Option<&'static Group>,
    spec: Option<&'static CommandSpec>,
    /// The flag whose value is being typed.
    flag: Option<&'static Flag>,
    /// How many words of the command's name are still to come.
    name_words: usize,
    operands: usize,
    given: Vec<String>,
    socket: Option<PathBuf>,
    /// The remaining words belong to another program, or are invalid.
    is_over: bool,
}

impl Before {
    fn flags(&self) -> impl Iterator<Item = &'static Flag> + use<> {
        self.spec.map_or(&[][..], |spec| spec.flags).iter().chain(GLOBAL_FLAGS)
    }

    fn take(&mut self, word: &str) {
        if let Some(flag) = self.flag.take() {
            if flag.long == "socket" {
                self.socket = Some(PathBuf::from(word));
            }
        } else if let Some(long) = word.strip_prefix("--") {
            let (long, value) = long.split_once('=').map_or((long, None), |(l, v)| (l, Some(v)));
            self.is_over |= long.is_empty();
            self.flag = self.flags().find(|flag| flag.long == long && flag.value.is_some());
            self.given.push(long.to_owned());
            if let Some(value) = value {
                self.take(value);
            }
        } else if word.len() > 1 && word.starts_with('-') {
            let short = if word.len() == 2 { word.chars().nth(1) } else { None };
            self.flag = self.flags().find(|flag| flag.short == short && flag.value.is_some());
        } else if self.name_words > 0 {
            self.name_words -= 1;
        } else {
            self.operands += 1;
            let is_rest = |spec: &CommandSpec| matches!(spec.operand, Operand::Trailing(_));
            self.is_over |= self.spec.is_some_and(is_rest);
        }
    }

    fn socket(&self, paths: &Paths) -> ResolvedPath {
        let typed = |path| ResolvedPath::local(path, "--socket");
        self.socket.clone().map_or_else(|| paths.socket.clone(), typed)
    }

    /// Name of the operand being typed.
    fn operand(&self) -> &'static str {
        let operand = self.spec.map_or(Operand::None, |spec| spec.operand);
        match (operand, self.operands) {
            (
                Operand::One(name)
                | Operand::Optional(name)
                | Operand::OneOrTwo(name, _)
                | Operand::OneThenMany(name, _),
                0,
            )
            | (Operand::Many(name) | Operand::OneThenMany(_, name), _) => name,
            _ => "",
        }
    }
}

/// Candidates for the last word, one per line, each with a tab and a description.
pub(super) fn complete(words: &[OsString], paths: &Paths) -> String {
    let mut before = Before::default();
    if let Some(topic) = words.split_last().and_then(|(_, earlier)| alias::resolve_topic(earlier)) {
        (before.spec, before.group) = (help::find(&topic.name), help::find_group(&topic.name));
        before.name_words = topic.words;
        before.is_over = before.spec.is_none() && before.group.is_none();
    }
    let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).collect();
    let (last, earlier) = match words.split_last() {
        Some((last, earlier)) => (last.as_ref(), earlier),
        None => ("", &[][..]),
    };
    for word in earlier {
        before.take(word);
    }
    let mut offers = Offers { typed: last, prefix: "", text: String::new() };
    if before.is_over {
        return offers.text;
    }
    if before.flag.is_none()
        && last.starts_with("--")
        && let Some((flag, _)) = last.split_once('=')
    {
        before.take(flag);
        offers.prefix = &last[..=flag.len()];
    }
    if let Some(flag) = before.flag {
        offers.values(&before, flag, paths);
    } else if last.starts_with('-') {
        for flag in before.flags().filter(|flag| !before.given.iter().any(|g| g == flag.long)) {
            offers.add(&format!("--{}", flag.long), flag.about);
        }
    } else if let Some(group) = before.group {
        for (_, second, spec) in group.commands() {
            offers.add(second, spec.summary);
        }
    } else if before.spec.is_none() {
        offers.commands();
    } else {
        offers.operands(&before, paths);
    }
    offers.text
}

/// The candidates found so far.
struct Offers<'a> {
    typed: &'a str,
    /// The start of the last word that precedes each value, such as `--for=`.
    prefix: &'a str,
    text: String,
}

impl Offers<'_> {
    fn add(&mut self, word: &str, about: &str) {
        let word = format!("{}{word}", self.prefix);
        if word.starts_with(self.typed) {
            self.text.push_str(&format!("{word}\t{about}\n"));
        }
    }

    /// The commands of one word, and the first words of the others.
    fn commands(&mut self) {
        let shown =
            |spec: &&CommandSpec| spec.group != CommandGroup::Internal && !spec.name.contains(' ');
        for spec in commands::all().filter(shown) {
            self.add(spec.name, spec.summary);
        }
        for group in commands::groups() {
            self.add(group.name, group.summary);
        }
    }

    fn values(&mut self, before: &Before, flag: &Flag, paths: &Paths) {
        let roles = names::ROLES.map(names::of_role);
        let words: &[&str] = match (flag.value, before.spec.map(|spec| spec.name)) {
            (Some("PRESET"), _) => &PRESETS,
            (Some("ROLE"), Some("run")) => &["master", "backup"],
            (Some("ROLE"), _) => &roles,
            (Some("LEVEL"), _) => &Permission::ALL.map(Permission::word),
            (Some("WHEN"), Some("run")) => &["auto", "require"],
            (Some("STATE"), _) => &["down", "warning", "up"],
            (Some("GROUP"), Some("silence")) => return self.monitored("GROUP", before, paths),
            (Some("CHECK"), _) => return self.monitored("CHECK", before, paths),
            (Some("GOAL"), _) => {
                for node in nodes(before, paths) {
                    self.add(&format!("master={node}"), "that node is master");
                    self.add(&format!("node={node}"), "that node is connected");
                }
                for role in wait::ROLES {
                    self.add(&format!("role={role}"), "this node has that role");
                }
                &["master", "quorum", "master=", "node=", "revision="]
            }
            _ => &[],
        };
        for word in words {
            self.add(word, flag.about);
        }
    }

    /// The checks, groups and contacts that `placeholder` stands for, if a daemon answers.
    fn monitored(&mut self, placeholder: &str, before: &Before, paths: &Paths) {
        let answer =
            client::ask::<DocumentReport>(&before.socket(paths), &Request::Show {}, PATIENCE);
        let Ok(document) = answer else { return };
        let Ok(document) = ClusterDocument::committed(&document.body) else { return };
        let kinds = [
            ("CHECK", NameKind::Check, "a check"),
            ("GROUP", NameKind::Group, "a group"),
            ("CONTACT", NameKind::Contact, "a contact"),
            ("PAGE", NameKind::Page, "a public page"),
        ];
        for (_, kind, about) in kinds.into_iter().filter(|it| placeholder.contains(it.0)) {
            document.sections.names(kind).iter().for_each(|name| self.add(name, about));
        }
    }

    fn operands(&mut self, before: &Before, paths: &Paths) {
        let command = before.spec.map_or("", |spec| spec.name);
        match before.operand() {
            operand if ["CHECK", "CONTACT", "PAGE"].iter().any(|it| operand.contains(it)) => {
                self.monitored(operand, before, paths);
            }
            "KEY=VALUE" => {
                let section = match command {
                    "check add" | "check set" => "checks",
                    "contact add" | "contact set" => "contacts",
                    "page add" | "page set" => "pages",
                    "set" => "",
                    _ => return,
                };
                let top = cluster::file().top;
                let entry = top.get(section).map_or(Some(top), |key| key.mapping);
                let mut keys = entry.map(Mapping::keys).unwrap_or_default();
                keys.retain(|key| command != "set" || set::is_settable(key));
                for key in keys.iter().filter(|key| key.name != "name") {
                    self.add(&format!("{}=", key.name), key.means);
                }
            }
            "NODE" => {
                for node in nodes(before, paths) {
                    self.add(&node, "a node");
                }
            }
            "SERVICE" | "SERVICE|FILE" => {
                let status = client::status(&before.socket(paths), PATIENCE);
                for service in status.iter().flat_map(|status| &status.services) {
                    self.add(&service.name, "a service");
                }
            }
            "COMMAND" => self.commands(),
            "NAME" => {
                for name in HookName::ALL {
                    self.add(name.word(), "a hook");
                }
            }
            operand => {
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

/// The names of the nodes, if a daemon answers.
fn nodes(before: &Before, paths: &Paths) -> Vec<String> {
    match client::status(&before.socket(paths), PATIENCE) {
        Ok(report) => {
            let peers = report.peers.into_iter().map(|peer| peer.id);
            core::iter::once(report.node).chain(peers).collect()
        }
        // Without a daemon there are no names to offer, and completion must not print errors.
        Err(_) => Vec::new(),
    }
}
