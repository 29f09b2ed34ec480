//! The commands about the program itself: help, version, manual pages and shell completion.

use quorate_system::failure::Exit;
use quorate_system::installation::with_paths;

use crate::args::Args;
use crate::command::CommandGroup::{Internal, Program};
use crate::command::{
    Access, CommandSpec, OUTPUT_FAILED, Operand, Parsed, action, print, spec, switch,
};
use crate::{alias, complete, help, man};

pub(super) const HELP: CommandSpec = CommandSpec {
    operand: Operand::Many("COMMAND"),
    flags: &[switch("all", "list all commands")],
    examples: "quorate help service add\n\
               quorate help --all",
    ..spec("help", Program, "explain a command", explain)
};

/// Parses `quorate help`, which prints the help of a command or group, or an overview if no topic
/// is given.
fn explain(args: &mut Args) -> Parsed {
    let Some(topic) = alias::resolve_topic(&args.operands) else {
        let overview = if args.has("all") { help::full_overview() } else { help::overview() };
        return print(with_paths(&overview));
    };

    // Only the first `topic.words` operands name the topic. If more follow, as in `help node list
    // foo`, treat all operands as one name. Looking up that name then fails with "unknown command".
    let words: Vec<_> = args.operands.iter().map(|word| word.to_string_lossy()).collect();
    let name = if topic.words == words.len() { topic.name } else { words.join(" ") };
    if let Some(refusal) = help::full_build_refusal(&name) {
        return Err(args.error(refusal));
    }

    let page = help::shown_names().find(|shown| *shown == name).and_then(help::explain);
    let Some(page) = page else {
        let suggestion = help::nearest_name(&name).map(|name| format!("quorate help {name}"));
        return Err(args.error(format!("unknown command {name}")).suggesting(suggestion));
    };
    print(with_paths(&page))
}

pub(super) const VERSION: CommandSpec = CommandSpec {
    access: Access::Local,
    examples: "quorate version",
    ..spec("version", Program, "print the version", |_| print(help::version()))
};

pub(super) const MAN: CommandSpec = CommandSpec {
    operand: Operand::Optional("1|5|8"),
    about: "Prints a page of the manual as roff: section 1 has all commands, 5 all keys of\n\
            node.yaml and cluster.yaml, 8 how to set up and run a node. The default is 1.\n\
            To read it: quorate man | man -l -",
    exits: &[OUTPUT_FAILED],
    examples: "quorate man 5 | man -l -",
    ..spec("man", Program, "print a page of the manual", manual)
};

fn manual(args: &mut Args) -> Parsed {
    let word = args.operands.pop().unwrap_or_else(|| "1".into());
    let section = man::SECTIONS.into_iter().find(|section| word == *section);
    print(man::page(section.ok_or_else(|| args.error("the sections are 1, 5 and 8"))?))
}

pub(super) const COMPLETIONS: CommandSpec = CommandSpec {
    operand: Operand::One("bash|zsh|fish"),
    about: "Prints the script with which that shell completes commands, flags, codes and,\n\
            if the daemon is running, node names. For bash save it as\n\
            /usr/share/bash-completion/completions/quorate, for zsh as\n\
            /usr/share/zsh/site-functions/_quorate, for fish as\n\
            /usr/share/fish/vendor_completions.d/quorate.fish.",
    exits: &[OUTPUT_FAILED],
    examples: "quorate completions bash > /usr/share/bash-completion/completions/quorate",
    ..spec("completions", Program, "print a shell completion script", completions)
};

fn completions(args: &mut Args) -> Parsed {
    let word = args.operands.pop().unwrap_or_default();
    let script = word.to_str().and_then(complete::script);
    print(script.ok_or_else(|| args.error("name a shell: bash, zsh or fish"))?.to_owned())
}

pub(super) const COMPLETE: CommandSpec = CommandSpec {
    operand: Operand::Trailing("WORD"),
    ..spec("complete", Internal, "print completions of the last word", candidates)
};

/// Parses the internal command `quorate complete`, which the shell's completion script calls.
fn candidates(args: &mut Args) -> Parsed {
    let words = std::mem::take(&mut args.operands);
    action(move |paths, console| {
        console.print(&complete::complete(&words, paths)).map(|()| Exit::Done)
    })
}
