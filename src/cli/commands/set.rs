//! `quorate set`: changes top-level keys of cluster.yaml, in the same way that `check set` changes
//! the keys of a check.

use quorate_settings::keys::{Key, Shape};
use quorate_settings::yaml_edit::YamlEdit;
use quorate_settings::{assignment, cluster};

use crate::args::Args;
use crate::command::CommandGroup::Control;
use crate::command::{CHANGING, CommandSpec, Operand, Parsed, spec};
use crate::commands::node;
use crate::edit::change::Change;
use crate::help;

pub(super) const SET: CommandSpec = CommandSpec {
    operand: Operand::Many("KEY=VALUE"),
    flags: node::SET.flags,
    about: "Changes these keys on all nodes, and keeps the other keys and the comments.\n\
            Write nested keys with a dot. KEY= removes a key, so that its default applies.\n\
            A preset such as timing=lan replaces all times. Nodes, checks and other lists\n\
            of entries have their own commands. All keys are in configuration.md.",
    exits: CHANGING,
    examples: "quorate set election.failback=never\n\
               quorate set timing=lan",
    ..spec("set", Control, "change keys of cluster.yaml", set)
};

fn set(args: &mut Args) -> Parsed {
    let mut operands = Vec::new();
    while let Some(word) = args.operand()? {
        operands.push(word);
    }
    if operands.is_empty() {
        return Err(args.error("KEY=VALUE is missing: write quorate set timing=lan, for example"));
    }

    let pairs = pairs(&operands).map_err(|why| args.error(why))?;
    // The empty path merges the pairs into the top level of cluster.yaml.
    Change::Entries(vec![YamlEdit::Merge(Vec::new(), pairs)]).into_action(args)
}

/// Returns whether `quorate set` may change `key`. Lists of entries are excluded, so that a single
/// argument cannot replace or delete all nodes or all checks.
pub(crate) fn is_settable(key: &Key) -> bool {
    !matches!(key.shape, Shape::Entries(_))
}

/// Parses the `KEY=VALUE` operands. Rejects duplicate keys, and keys that this command may not set.
fn pairs(operands: &[String]) -> Result<Vec<(String, String)>, String> {
    let top = cluster::file().top;
    let pairs = assignment::usual_pairs(top, operands, None)?;

    for (index, (key, _)) in pairs.iter().enumerate() {
        if pairs[..index].iter().any(|(earlier, _)| earlier == key) {
            return Err(format!("{key} is given twice"));
        }

        let name = key.split_once('.').map_or(key.as_str(), |(first, _)| first);
        if top.get(name).is_some_and(|it| !is_settable(it)) {
            // If the list has its own commands, as `nodes` has `quorate node`, refer to them.
            let alternative = match name.strip_suffix('s') {
                Some(noun) if help::find_group(noun).is_some() => {
                    format!("a command of quorate {noun} --help, or ")
                }
                Some(_) | None => String::new(),
            };
            return Err(format!("`{name}` is a list of entries: use {alternative}quorate edit"));
        }
    }

    Ok(pairs)
}
