//! Manual pages in roff, generated from the tables of commands and of keys.

use quorate_config::settings::keys::{self, File, Mapping};

use crate::command::{CommandGroup, CommandSpec, Flag, GLOBAL_FLAGS};
use crate::help::{GROUP_TITLES, IN_SHORT};
use crate::{alias, commands};

/// The sections that have a page.
pub(super) const SECTIONS: [&str; 3] = ["1", "5", "8"];

/// Summary of page 5.
const FILES_IN_SHORT: &str = "the files node.yaml and cluster.yaml";

/// quorate(1) with all commands, quorate(5) with all keys of the files, or quorate(8) with the
/// commands that set up and run a node.
pub(super) fn page(section: &str) -> String {
    let is_about_files = section == "5";
    let about = if is_about_files { FILES_IN_SHORT } else { IN_SHORT };
    let version = env!("CARGO_PKG_VERSION");
    let mut text = format!(
        ".TH QUORATE {section} \"\" \"quorate {version}\"\n.nh\n.ad l\n.SH NAME\nquorate \\- {}\n",
        escape(about)
    );
    if is_about_files {
        files(&mut text);
    } else {
        commands(&mut text, section == "8");
    }
    let others: Vec<String> = SECTIONS
        .iter()
        .filter(|other| **other != section)
        .map(|other| format!(".BR quorate ({other})"))
        .collect();
    text.push_str(&format!(".SH SEE ALSO\n{}\n", others.join(" ,\n")));
    // `contrib/install` runs this before the pages are in place.
    text.push_str(".PP\nPages such as hooks.md are in the directory that quorate help names.\n");
    text
}

fn commands(text: &mut String, is_daemon: bool) {
    text.push_str(".SH SYNOPSIS\n.B quorate\n");
    text.push_str(if is_daemon { "serve\n[FLAG...]\n" } else { "COMMAND\n[FLAG...]\n" });
    for (group, title) in
        GROUP_TITLES.iter().filter(|(group, _)| !is_daemon || *group == CommandGroup::Run)
    {
        for (at, spec) in commands::all().filter(|spec| spec.group == *group).enumerate() {
            if at == 0 {
                text.push_str(&format!(".SH {}\n", title.to_uppercase()));
            }
            command(text, spec);
        }
    }
    if !is_daemon {
        text.push_str(&format!(".SH OTHER NAMES\n{}\n", escape(alias::RULES)));
        for (name, meaning) in alias::described() {
            text.push_str(&format!(".TP\n\\fB{name}\\fR\n{}\n", escape(&meaning)));
        }
    }
    text.push_str(".SH GLOBAL FLAGS\n");
    flags(text, GLOBAL_FLAGS);
    text.push_str(".SH EXIT STATUS\n0 means success, or yes; 2 is a usage error.\n");
}

fn files(text: &mut String) {
    text.push_str(&format!(".SH DESCRIPTION\n{}\n", escape(keys::VALUES)));
    for file @ File { name, about, example, .. } in keys::files() {
        text.push_str(&format!(".SH {}\n{}\n", name.to_uppercase(), escape(about)));
        for mapping in file.mappings() {
            keys_of(text, mapping);
        }
        let example = escape_lines(example);
        text.push_str(&format!(".SS Example of {name}\n.nf\n{example}\n.fi\n"));
    }
}

fn keys_of(text: &mut String, mapping: &Mapping) {
    if !mapping.place.is_empty() {
        text.push_str(&format!(".SS {}\n", escape(mapping.place)));
    }
    if !mapping.about.is_empty() {
        text.push_str(&format!("{}\n", escape(mapping.about)));
    }
    for key in mapping.keys() {
        let without = match key.without() {
            None => "It is required.".to_owned(),
            Some(default) => format!("Default: {}.", escape(&default)),
        };
        text.push_str(&format!(
            ".TP\n\\fB{}\\fR\n{}\n.br\nValue: {}. {without}\n",
            escape(key.name),
            escape(key.means),
            escape(&key.takes())
        ));
    }
}

fn command(text: &mut String, spec: &CommandSpec) {
    let usage = spec.usage();
    let usage = escape(usage.strip_prefix("Usage: ").unwrap_or(&usage));
    text.push_str(&format!(
        ".SS {}\n{}\n.PP\n.nf\n{usage}\n.fi\n",
        escape(spec.name),
        escape(spec.summary)
    ));
    text.push_str(&format!(
        ".PP\nExamples:\n.RS\n.nf\n{}\n.fi\n.RE\n",
        escape_lines(spec.examples)
    ));
    if !spec.about.is_empty() {
        let paragraphs =
            escape(spec.about).replace("\n\n\\- ", "\n\\- ").replace("\n\n", "\n.PP\n");
        text.push_str(&format!(".PP\n{}\n", paragraphs.replace("\n\\- ", "\n.IP \\- 2\n")));
    }
    flags(text, spec.flags);
    for (code, meaning) in spec.exits {
        text.push_str(&format!(".TP\nexit {code}\n{}\n", escape(meaning)));
    }
}

fn flags(text: &mut String, flags: &[Flag]) {
    for flag in flags {
        text.push_str(".TP\n");
        if let Some(short) = flag.short {
            text.push_str(&format!("\\fB\\-{short}\\fR, "));
        }
        text.push_str(&format!("\\fB\\-\\-{}\\fR", escape(flag.long)));
        if let Some(value) = flag.value {
            text.push_str(&format!(" \\fI{}\\fR", escape(value)));
        }
        text.push_str(&format!("\n{}\n", escape(flag.about)));
    }
}

/// Escapes text for roff, in paragraphs.
fn escape(words: &str) -> String {
    let lines: Vec<&str> = words.lines().map(str::trim_start).collect();
    escape_lines(&lines.join("\n"))
}

/// Escapes text for roff: no line is a request, and text in backticks is bold.
fn escape_lines(words: &str) -> String {
    let mut text = String::new();
    let mut is_code = false;
    for (number, line) in words.lines().enumerate() {
        text.push_str(if number > 0 { "\n" } else { "" });
        text.push_str(if line.starts_with(['.', '\'']) { "\\&" } else { "" });
        for c in line.chars() {
            match c {
                '\\' => text.push_str("\\e"),
                '-' => text.push_str("\\-"),
                '\'' => text.push_str("\\(aq"),
                '~' => text.push_str("\\(ti"),
                '^' => text.push_str("\\(ha"),
                '`' => {
                    is_code = !is_code;
                    text.push_str(if is_code { "\\fB" } else { "\\fR" });
                }
                other => text.push(other),
            }
        }
    }
    text
}
