//! The `quorate operator` commands, which issue, list and revoke the keys for remote access with
//! `--host`.
//!
//! A private key is generated in this process. It is printed only after the cluster has committed
//! its fingerprint.

use std::{fs, io};

use quorate_client::remote::read_key_file;
use quorate_network::operator_client::new_key;
use quorate_protocol::types::NodeId;
use quorate_settings::names;
use quorate_settings::operators::{Operator, Permission};
use quorate_settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_system::atomic_file;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::SCHEMA;
use quorate_wire::operator::{KeyFile, OperatorReport};
use quorate_wire::words::EditVerdict;
use rustix::fs::{FileType, Mode, fchmod, fstat};

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::Nodes;
use crate::command::{
    CommandSpec, DENIED, EDITING, JSON, Operand, Parsed, QUERYING, UNDECIDED, UNREACHABLE, action,
    option, spec,
};
use crate::edit::current::CurrentDocument;
use crate::edit::propose::{conclude, edited};
use crate::query::selection::{SELECTING, Selection};
use crate::terminal::console::{Console, Format};

pub(super) const ADD: CommandSpec = CommandSpec {
    operand: Operand::One("OPERATOR"),
    flags: &[option("permission", "LEVEL", "read (default), operate or admin")],
    about: "Creates a key, lists its fingerprint in cluster.yaml, and prints the key file;\n\
         the cluster keeps no copy. On another machine, --host reads it from\n\
         --operator-key, $QUORATE_OPERATOR_KEY, or ~/.config/quorate/operator.key (for\n\
         root: /etc/quorate/operator.key). `read` allows queries, `operate` also\n\
         handovers, standby and maintenance, and `admin` every change. See\n\
         remote.md.",
    exits: &[(1, "rejected, or the name is taken"), UNREACHABLE, UNDECIDED, DENIED],
    examples: "quorate operator add laptop --permission operate > operator.key",
    ..spec("operator add", Nodes, "issue a key for --host", add)
};

fn add(args: &mut Args) -> Parsed {
    let name = operator(args)?;
    let requested = permission(args)?;

    action(move |paths, console| {
        protect_output(console)?;

        let (private_key, pin) = new_key(&name);
        let file = KeyFile::new(
            name.clone(),
            private_key,
            &CurrentDocument::of(&paths.socket)?.document.config,
        );

        // The permission depends on the operator's existing entry in cluster.yaml, so the closure
        // chooses it. It is stored outside the closure so that the final message can show it.
        let mut permission = Permission::Read;
        let report = edited(&paths.socket, |current| {
            let existing = current.document.operators.iter().find(|it| it.name == name).cloned();
            if existing.as_ref().is_some_and(Operator::has_key) {
                let message = format!(
                    "operator {name} has a key already, which cannot be printed again: for a new one, \
                 first run quorate operator remove {name}"
                );
                return Err(Failure::new(Exit::No, message));
            }

            // Without `--permission`, an existing operator keeps its permission.
            if let Some(requested) = requested {
                permission = requested;
            } else if let Some(existing) = &existing {
                permission = existing.permission;
            }

            let new = Operator { permission, pin, ..Operator::without_key(name.clone()) };
            let set = |key, text| new.edit(key, Some(YamlValue::Word(text)));
            Ok(match existing {
                None => vec![new.addition()],
                // The operator exists but has no key yet, for example only a password. Add the key
                // to the existing entry.
                Some(_) => vec![
                    set("key", format!("SHA256:{pin}")),
                    set("permission", permission.word().to_owned()),
                ],
            })
        })?;
        if report.outcome != EditVerdict::Committed {
            return conclude(report, Format::Text, console);
        }

        console.print(&file.encode())?;
        console.note(&format!(
            "operator {name} has the permission {}. Keep this key secret; on another machine, run \
         quorate --host NODE --operator-key FILE status",
            permission.word()
        ));
        Ok(Exit::Done)
    })
}

/// Restricts standard output to its owner if it is a regular file. With `> FILE`, the shell usually
/// creates a world-readable file, which would expose the private key.
fn protect_output(console: &Console<'_>) -> io::Result<()> {
    let Some(stdout) = console.outlet else { return Ok(()) };
    let stat = fstat(stdout)?;
    let is_open_to_others = stat.st_mode & 0o077 != 0;
    if FileType::from_raw_mode(stat.st_mode).is_file() && is_open_to_others {
        fchmod(stdout, Mode::RUSR | Mode::WUSR)?;
    }
    Ok(())
}

pub(super) const LIST: CommandSpec = CommandSpec {
    operand: Operand::Optional("OPERATOR"),
    flags: &[JSON],
    exits: SELECTING,
    examples: "quorate operator list",
    ..spec("operator list", Nodes, "list the operators and their permissions", list)
};

pub(super) const SHOW: CommandSpec = CommandSpec {
    name: "operator show",
    operand: Operand::One("OPERATOR"),
    summary: "show an operator and its settings",
    about: "Secrets are masked, as in `quorate show`.\n\
            With --json, the output is that of `quorate operator list OPERATOR`.",
    examples: "quorate operator show laptop",
    ..LIST
};

fn list(args: &mut Args) -> Parsed {
    let mut selection = Selection::parse(args)?;
    let format = args.format();

    action(move |paths, console| {
        let current = CurrentDocument::of(&paths.socket)?;
        let mut all = current.document.operators.clone();
        selection.retain(&mut all, |operator| operator.name.as_str())?;

        let width = all.iter().map(|operator| operator.name.as_str().len()).max().unwrap_or(0);
        for operator in &all {
            let name = operator.name.to_string();
            let key = format!("SHA256:{}", operator.pin);
            let permission = operator.permission.word().to_owned();
            let password = operator.password.is_some();

            match format {
                Format::Text => {
                    let key = if operator.has_key() { key.as_str() } else { "no key" };
                    let login = if password { ", password" } else { "" };
                    console.print(&format!("{name:width$}  {permission:7}  {key}{login}\n"))?
                }
                Format::Json => console.print_json(&OperatorReport {
                    schema: SCHEMA,
                    name,
                    permission,
                    key,
                    password,
                })?,
            }
        }

        if all.is_empty() && format == Format::Text {
            console.note("there are no operators: quorate operator add NAME issues a key");
        }
        selection.print_settings(&current.document.source, console)?;
        Ok(Exit::Done)
    })
}

pub(super) const REMOVE: CommandSpec = CommandSpec {
    operand: Operand::One("OPERATOR"),
    about: "Each node refuses the key and the password, and ends their sessions, as soon as\n\
            it has the new cluster.yaml.",
    exits: EDITING,
    examples: "quorate operator remove laptop",
    ..spec("operator remove", Nodes, "revoke an operator's key and password", remove)
};

fn remove(args: &mut Args) -> Parsed {
    let name = operator(args)?;
    action(move |paths, console| {
        // `edited` calls the closure again if another edit is committed first. After the last call,
        // `index` is the operator's position in the list, or `None` if there is no such operator.
        let mut index = None;
        let mut report = edited(&paths.socket, |current| {
            index = current.document.operators.iter().position(|operator| operator.name == name);
            Ok(match index {
                Some(index) => vec![YamlEdit::RemoveItem("operators", index)],
                None => Vec::new(),
            })
        })?;

        if index.is_none() && report.outcome == EditVerdict::Unchanged {
            report.message = format!("there is no operator {name}: nothing was revoked");
        }
        conclude(report, Format::Text, console)
    })
}

pub(super) const UPDATE: CommandSpec = CommandSpec {
    about: "Run this command on the machine that has the key file. The key file lists the\n\
            trusted nodes, with their addresses and keys. Update it after you add or\n\
            remove a node, or change a node's address or key.",
    exits: QUERYING,
    examples: "quorate operator update",
    ..spec("operator update", Nodes, "write the current nodes to the key file", update)
};

fn update(_: &mut Args) -> Parsed {
    action(|paths, console| {
        let Some(remote) = &paths.socket.remote else {
            return Err(Failure::new(Exit::Usage, "on a node, operator update needs --host"));
        };

        let KeyFile { operator, private_key, .. } = read_key_file(&remote.key_file)?;
        let file = KeyFile::new(
            operator,
            private_key,
            &CurrentDocument::of(&paths.socket)?.document.config,
        );

        let shown = remote.key_file.display();
        // Resolve symbolic links, so that the key file is replaced and not a link to it.
        fs::canonicalize(&remote.key_file)
            .and_then(|path| {
                atomic_file::replace(&path, file.encode().as_bytes(), atomic_file::SECRET)
            })
            .map_err(|error| {
                Failure::new(Exit::InputOutput, format!("cannot write {shown}: {error}"))
            })?;

        console.note(&format!("{shown} lists {}", names::count(file.nodes.len(), "node")));
        Ok(Exit::Done)
    })
}

/// Parses the `--permission` flag, if it is given.
pub fn permission(args: &mut Args) -> Result<Option<Permission>, UsageError> {
    if !args.has("permission") {
        return Ok(None);
    }

    let choices = Permission::ALL.map(|permission| (permission.word(), permission));
    args.choice("permission", &choices).map(Some)
}

/// Parses the OPERATOR operand. Operator names follow the same rules as node names.
pub fn operator(args: &mut Args) -> Result<NodeId, UsageError> {
    let word = args.operands.pop().ok_or_else(|| args.error("OPERATOR is missing"))?;
    named(args, &word.to_string_lossy())
}

/// Checks that `word` is a valid operator name.
pub fn named(args: &Args, word: &str) -> Result<NodeId, UsageError> {
    NodeId::new(word)
        .ok_or_else(|| args.error("a name has 1 to 64 characters of A-Z a-z 0-9 . _ -"))
}
