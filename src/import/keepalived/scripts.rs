//! The command lines of keepalived's scripts, and the built-in probes and steps that replace the
//! common ones.

use super::syntax;
use crate::draft::{self, EntryDraft};

/// A line with one of these needs a shell, which keepalived before 2.0 always used.
const SHELL_CHARACTERS: [char; 7] = ['|', '&', ';', '<', '>', '`', '$'];
/// These work only where /bin/sh is bash. Under dash, a line that ends in `&>FILE` never fails.
const BASH_SYNTAX: [&str; 4] = ["&>", "[[ ", "/dev/tcp/", "/dev/udp/"];

/// The argument vector that runs `line`, with `arguments` appended.
pub(super) fn command(line: &str, arguments: &[&str]) -> Vec<String> {
    let mut words = syntax::words(line);
    if line.contains(SHELL_CHARACTERS) {
        let text = if arguments.is_empty() { line.to_owned() } else { format!("{line} \"$@\"") };
        let needs_bash = BASH_SYNTAX.iter().any(|syntax| line.contains(syntax));
        let shell = if needs_bash { "/bin/bash" } else { "/bin/sh" };
        words = vec![shell.to_owned(), "-c".to_owned(), text];
        words.extend(arguments.first().map(|_| "sh".to_owned()));
    } else if !words.first().is_some_and(|program| program.starts_with('/')) {
        words.insert(0, "/usr/bin/env".to_owned());
    }
    words.extend(arguments.iter().map(|word| (*word).to_owned()));
    words
}

/// Whether `line` has syntax of the shell that it does not pass to an interpreter itself.
pub(super) fn relies_on_shell(line: &str) -> bool {
    let is_syntax = |word: &String| word.contains(SHELL_CHARACTERS) && !word.contains(' ');
    syntax::words(line).iter().any(is_syntax)
}

/// The built-in probe that judges as `line` does, if there is one.
pub(super) fn probe(line: &str) -> Option<EntryDraft> {
    let words = simple_words(line)?;
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let mut probe = EntryDraft::default();
    match words[..] {
        ["killall" | "pkill", "-0", name]
        | ["killall", "-s", "0", name]
        | ["killall", "-q", "-0", name]
        | ["pidof", name]
        | ["pidof", "-q" | "-s", name]
        | ["pgrep", name]
        | ["pgrep", "-x", name]
            if is_name(name) =>
        {
            if matches!(words[..], ["pgrep", _] | ["pkill", ..]) {
                probe.note(&format!("`process` needs the whole name; `{line}` matched a part"));
            }
            probe.text("process", name)
        }
        ["systemctl", "is-active" | "status", unit]
        | ["systemctl", "is-active", "--quiet" | "-q", unit]
        | ["systemctl", "--quiet" | "-q", "is-active", unit]
        | ["service" | "rc-service", unit, "status"]
            if is_name(unit) =>
        {
            probe.text("unit", unit.trim_end_matches(".service"))
        }
        ["nc", "-z" | "-zv" | "-vz", host, port] if port.parse::<u16>().is_ok() => {
            probe.text("tcp", &draft::address(host, port))
        }
        ["curl", ..] => return curl(&words[1..]),
        _ => return None,
    };
    Some(probe)
}

/// The unit to which `line` does `action`, such as `start`.
pub(super) fn unit(line: &str, action: &str) -> Option<String> {
    let words = simple_words(line)?;
    match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["systemctl" | "sv", verb, unit] | ["service" | "rc-service", unit, verb]
            if verb == action && is_name(unit) =>
        {
            Some(unit.trim_end_matches(".service").to_owned())
        }
        _ => None,
    }
}

/// The words of a line that needs no shell, with the program's name in place of its usual path.
fn simple_words(line: &str) -> Option<Vec<String>> {
    let mut line = line.trim();
    for discarded in ["2>&1", "2>/dev/null", "&>/dev/null", "> /dev/null", ">/dev/null"] {
        line = line.strip_suffix(discarded).unwrap_or(line).trim_end();
    }
    if line.contains(SHELL_CHARACTERS) {
        return None;
    }
    let mut words = syntax::words(line);
    let program = words.first_mut()?;
    let folders = ["/usr/bin/", "/usr/sbin/", "/bin/", "/sbin/"];
    if let Some(name) = folders.iter().find_map(|folder| program.strip_prefix(folder)) {
        *program = name.to_owned();
    }
    Some(words)
}

fn is_name(word: &str) -> bool {
    !word.starts_with('-') && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@:".contains(c))
}

/// None for an option that is not known here. Source: curl(1); without `--fail` every status
/// gives exit code 0, with it those below 400, and redirects are followed only with `--location`.
fn curl(arguments: &[&str]) -> Option<EntryDraft> {
    let mut url = None;
    let mut flags = String::new();
    let mut seconds = None;
    let mut arguments = arguments.iter().copied();
    while let Some(argument) = arguments.next() {
        match argument {
            "-o" | "--output" => drop(arguments.next().filter(|file| *file == "/dev/null")?),
            "-m" | "--max-time" | "--connect-timeout" => seconds = Some(arguments.next()?),
            "--silent" | "--show-error" => {}
            "--fail" => flags.push('f'),
            "--insecure" => flags.push('k'),
            "--location" => flags.push('L'),
            "--head" => flags.push('I'),
            _ => match argument.strip_prefix('-') {
                Some(short) if short.chars().all(|c| "sSfkLI".contains(c)) => flags.push_str(short),
                None if url.is_none() => url = Some(argument),
                Some(_) | None => return None,
            },
        }
    }
    let url = url?;
    let mut probe = EntryDraft::default();
    match url.split_once("://") {
        None => probe.url("http", &format!("http://{url}")),
        Some(("http" | "https", _)) => probe.url("http", url),
        Some(_) => return None,
    };
    let classes = ["2xx", "3xx", "4xx", "5xx"];
    let good = if flags.contains('f') { &classes[..2] } else { &classes[..] };
    probe.nest("expect", EntryDraft::default().list("status", good));
    probe.number("redirects", (!flags.contains('L')).then_some(0));
    probe.switch("insecure", flags.contains('k') && url.starts_with("https"));
    probe.text("method", if flags.contains('I') { "HEAD" } else { "" });
    if let Some(seconds) = seconds {
        probe.text("timeout", &super::duration(seconds)?);
    }
    Some(probe)
}
