//! Manual pages in roff, generated from the tables of commands and of keys.
//!
//! The output uses the macros of man(7). `.SH` starts a section, `.SS` a subsection, and `.PP` a
//! paragraph. `.TP` starts a list item whose first line is its label. Text between `.nf` and `.fi`
//! keeps its line breaks. `\fB`, `\fI` and `\fR` switch to bold, italic and regular type.

use quorate_settings::keys::{self, File, Mapping};

use crate::command::{CommandGroup, CommandSpec, Flag, GLOBAL_FLAGS};
use crate::help::{GROUP_TITLES, IN_SHORT};
use crate::{alias, commands};

/// The manual sections in which quorate has a page.
pub(super) const SECTIONS: [&str; 3] = ["1", "5", "8"];

/// The one-line description of quorate(5).
const FILES_IN_SHORT: &str = "the files node.yaml and cluster.yaml";

/// Returns the manual page for `section`. quorate(1) describes all commands, quorate(5) describes
/// all configuration keys, and quorate(8) describes the commands that set up and run a node.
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

    // Refer to `quorate help` for the location of the documentation. That path is not known here,
    // because `contrib/install` generates the manual pages before it installs the documentation.
    text.push_str(".PP\nPages such as hooks.md are in the directory that quorate help names.\n");
    text
}

/// Appends the body of quorate(1) to `text`, or that of quorate(8) if `is_daemon` is true.
fn commands(text: &mut String, is_daemon: bool) {
    text.push_str(".SH SYNOPSIS\n.B quorate\n");
    text.push_str(if is_daemon { "serve\n[FLAG...]\n" } else { "COMMAND\n[FLAG...]\n" });

    for (group, title) in
        GROUP_TITLES.iter().filter(|(group, _)| !is_daemon || *group == CommandGroup::Run)
    {
        for (index, spec) in commands::all().filter(|spec| spec.group == *group).enumerate() {
            // Write the group's heading just before its first command, so that an empty group gets
            // no heading.
            if index == 0 {
                text.push_str(&format!(".SH {}\n", title.to_uppercase()));
            }
            command(text, spec);
        }
    }

    if !is_daemon {
        text.push_str(&format!(".SH OTHER NAMES\n{}\n", escape(alias::RULES)));
    }

    text.push_str(".SH GLOBAL FLAGS\n");
    flags(text, GLOBAL_FLAGS);
    text.push_str(".SH EXIT STATUS\n0 means success, or yes; 2 is a usage error.\n");
}

/// Appends the body of quorate(5) to `text`.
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

/// Appends the description of each key of `mapping` to `text`.
fn keys_of(text: &mut String, mapping: &Mapping) {
    if !mapping.place.is_empty() {
        text.push_str(&format!(".SS {}\n", escape(mapping.place)));
    }
    if !mapping.about.is_empty() {
        text.push_str(&format!("{}\n", escape(mapping.about)));
    }

    for key in mapping.keys() {
        // `key.without()` returns a description of the key's default value, or `None` if the key is
        // required.
        let default_note = match key.without() {
            None => "It is required.".to_owned(),
            Some(default) => format!("Default: {}.", escape(&default)),
        };
        text.push_str(&format!(
            ".TP\n\\fB{}\\fR\n{}\n.br\nValue: {}. {default_note}\n",
            escape(key.name),
            escape(key.means),
            escape(&key.takes())
        ));
    }
}

/// Appends the subsection for one command to `text`.
fn command(text: &mut String, spec: &CommandSpec) {
    let usage = spec.usage();
    let usage = escape(usage.trim_prefix("Usage: "));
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
        // Blank lines become paragraph breaks, and lines that start with a dash become list items.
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

/// Escapes running text for roff, and removes the indentation of each line.
fn escape(source: &str) -> String {
    let lines: Vec<&str> = source.lines().map(str::trim_start).collect();
    escape_lines(&lines.join("\n"))
}

/// Escapes text for roff, so that no line is interpreted as a roff request. Text in backticks is
/// set in bold.
fn escape_lines(source: &str) -> String {
    let mut text = String::new();
    let mut is_code = false;
    for (number, line) in source.lines().enumerate() {
        if number > 0 {
            text.push('\n');
        }
        // roff treats a line that starts with `.` or `'` as a command. The invisible character `\&`
        // in front prevents that.
        if line.starts_with(['.', '\'']) {
            text.push_str("\\&");
        }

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
