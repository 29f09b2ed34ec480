//! `quorate set`: changes top-level keys of cluster.yaml, as `check set` changes those of a check.

use quorate_config::settings::keys::{Key, Shape};
use quorate_config::settings::yaml_edit::YamlEdit;
use quorate_config::settings::{assignment, cluster};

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
    let mut words = Vec::new();
    while let Some(word) = args.operand()? {
        words.push(word);
    }
    if words.is_empty() {
        return Err(args.error("KEY=VALUE is missing: write quorate set timing=lan, for example"));
    }
    let pairs = pairs(&words).map_err(|why| args.error(why))?;
    Change::Entries(vec![YamlEdit::Merge(Vec::new(), pairs)]).into_action(args)
}

/// Whether this command changes `key`. One word must not replace or delete all nodes or checks.
pub(crate) fn is_settable(key: &Key) -> bool {
    !matches!(key.shape, Shape::Entries(_))
}

fn pairs(words: &[String]) -> Result<Vec<(String, String)>, String> {
    let top = cluster::file().top;
    let pairs = assignment::usual_pairs(top, words, None)?;
    for (index, (key, _)) in pairs.iter().enumerate() {
        if pairs[..index].iter().any(|(earlier, _)| earlier == key) {
            return Err(format!("{key} is given twice"));
        }
        let name = key.split_once('.').map_or(key.as_str(), |(first, _)| first);
        if top.get(name).is_some_and(|it| !is_settable(it)) {
            let noun = name.strip_suffix('s').filter(|it| help::find_group(it).is_some());
            let own = noun.map(|it| format!("a command of quorate {it} --help, or "));
            return Err(format!(
                "`{name}` is a list of entries: use {}quorate edit",
                own.unwrap_or_default()
            ));
        }
    }
    Ok(pairs)
}
