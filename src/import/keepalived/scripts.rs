//! Converts the command lines of keepalived's scripts. Common commands, such as `pidof` or
//! `systemctl start`, are replaced by quorate's built-in probes and steps.

use super::syntax;
use crate::draft::{self, EntryDraft};

/// A command that contains one of these characters is run through a shell after the conversion.
/// keepalived before 2.0 ran every command through a shell, and old command lines rely on that.
const SHELL_CHARACTERS: [char; 7] = ['|', '&', ';', '<', '>', '`', '$'];
/// Shell syntax that only bash understands. A command that contains any of it must be run by bash
/// instead of /bin/sh. For example, dash takes the `&` in `COMMAND &>FILE` to mean a background
/// job, and so always reports success.
const BASH_SYNTAX: [&str; 4] = ["&>", "[[ ", "/dev/tcp/", "/dev/udp/"];

/// Returns the argument vector that runs the command line `line`, with `arguments` appended.
pub(super) fn command(line: &str, arguments: &[&str]) -> Vec<String> {
    let mut words = syntax::words(line);
    if line.contains(SHELL_CHARACTERS) {
        let text = if arguments.is_empty() { line.to_owned() } else { format!("{line} \"$@\"") };
        let needs_bash = BASH_SYNTAX.iter().any(|syntax| line.contains(syntax));
        let shell = if needs_bash { "/bin/bash" } else { "/bin/sh" };
        words = vec![shell.to_owned(), "-c".to_owned(), text];
        // With `sh -c`, the first word after the command string becomes `$0`. Pass the dummy word
        // `sh` there, so that the real arguments start at `$1`.
        if !arguments.is_empty() {
            words.push("sh".to_owned());
        }
    } else if !words.first().is_some_and(|program| program.starts_with('/')) {
        // `env` looks the program up in `PATH`.
        words.insert(0, "/usr/bin/env".to_owned());
    }

    words.extend(arguments.iter().map(|word| (*word).to_owned()));
    words
}

/// Whether `line` contains shell syntax such as `|` or `&&`. Syntax inside a quoted command, as in
/// `sh -c 'a | b'`, does not count.
pub(super) fn relies_on_shell(line: &str) -> bool {
    // A word that contains a space was quoted, or it would have been split. Shell characters inside
    // quotes are not syntax.
    let is_syntax = |word: &String| word.contains(SHELL_CHARACTERS) && !word.contains(' ');
    syntax::words(line).iter().any(is_syntax)
}

/// Returns a built-in probe that is equivalent to the command line `line`, if there is one.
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

/// Returns the name of the unit if `line` is a command such as `systemctl ACTION UNIT`. `action` is
/// `start` or `stop`.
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

/// Splits a command line into words, or returns `None` if it needs a shell. Trailing redirections
/// to /dev/null are ignored, and a standard directory such as /usr/bin is stripped from the
/// program.
fn simple_words(line: &str) -> Option<Vec<String>> {
    let mut line = line.trim();
    for discarded in ["2>&1", "2>/dev/null", "&>/dev/null", "> /dev/null", ">/dev/null"] {
        line = line.trim_suffix(discarded).trim_end();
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

/// Whether `word` is a plain process or unit name, and not an option or a pattern.
fn is_name(word: &str) -> bool {
    !word.starts_with('-') && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@:".contains(c))
}

/// Converts the arguments of a curl command into an HTTP probe. Returns `None` if there is an
/// unsupported option.
///
/// According to curl(1), curl exits with 0 for every HTTP status, or with `--fail` for every status
/// below 400. It follows redirects only with `--location`.
fn curl(arguments: &[&str]) -> Option<EntryDraft> {
    let mut url = None;
    // The curl options seen so far that take no value, each as its short letter, such as `f` for
    // `--fail`.
    let mut flags = String::new();
    let mut seconds = None;
    let mut arguments = arguments.iter().copied();
    while let Some(argument) = arguments.next() {
        match argument {
            "-o" | "--output" => {
                // A built-in probe cannot save the response to a file, so only `-o /dev/null` is
                // supported.
                if arguments.next() != Some("/dev/null") {
                    return None;
                }
            }
            "-m" | "--max-time" | "--connect-timeout" => seconds = Some(arguments.next()?),
            "--silent" | "--show-error" => {}
            "--fail" => flags.push('f'),
            "--insecure" => flags.push('k'),
            "--location" => flags.push('L'),
            "--head" => flags.push('I'),
            // The argument is a cluster of short options such as `-fsS`, or the URL.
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

    let has_fail = flags.contains('f');
    let has_location = flags.contains('L');
    let has_insecure = flags.contains('k');
    let has_head = flags.contains('I');

    let statuses: &[&str] = if has_fail { &["2xx", "3xx"] } else { &["2xx", "3xx", "4xx", "5xx"] };
    probe.nest("expect", EntryDraft::default().list("status", statuses));
    if !has_location {
        probe.number("redirects", Some(0));
    }
    probe.switch("insecure", has_insecure && url.starts_with("https"));
    probe.text("method", if has_head { "HEAD" } else { "" });
    if let Some(seconds) = seconds {
        probe.text("timeout", &super::duration(seconds)?);
    }
    Some(probe)
}
