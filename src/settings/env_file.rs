//! Parser for a file of variables, in the syntax of `EnvironmentFile=` in systemd.exec(5).
//!
//! Nothing is expanded or executed. The dotenv libraries do not fit: they expand `$NAME`, and treat
//! spaces, quotes and `#` in an unquoted value as a shell does.
//!
//! The values are often passwords, so no message quotes the file.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

/// The whitespace within a line.
const BLANKS: &[u8] = b" \t";

const NOT_EXPANDED: &str =
    "variables and commands are not expanded; write the final value, in single quotes";

/// The content of a file of variables.
#[derive(Default)]
pub struct EnvFile {
    /// The assignments in the order of the file. Of several with one name, the last one counts.
    pub variables: Vec<(String, OsString)>,
    /// The lines that probably do not do what their author intended: each number, with the reason.
    pub warnings: Vec<(usize, String)>,
    /// Whether the file ends within quotes.
    pub has_open_quote: bool,
}

/// Parses the `env_file` of a step. As under systemd, a line that is not a valid assignment is
/// ignored.
pub fn parse(bytes: Vec<u8>) -> EnvFile {
    parse_as(Dialect::Step, bytes)
}

/// Parses /etc/quorate/environment for runit and OpenRC.
///
/// That file may have been written for a shell. So it may also have `export`, quotes within a
/// value, and a comment or another assignment after a value.
pub fn parse_for_daemon(bytes: Vec<u8>) -> EnvFile {
    parse_as(Dialect::Daemon, bytes)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    Step,
    Daemon,
}

fn parse_as(dialect: Dialect, bytes: Vec<u8>) -> EnvFile {
    // Remove a byte-order mark, and convert UTF-16. Any other encoding is passed on unchanged.
    let bytes = super::decoded(bytes.clone(), "").map_or(bytes, String::into_bytes);
    let mut scanner = Scanner { rest: &bytes, line: 1, dialect, file: EnvFile::default() };

    while !scanner.rest.is_empty() {
        let line = scanner.line;
        match scanner.assignment() {
            Ok(variable) => scanner.file.variables.extend(variable),
            Err(why) => scanner.file.warnings.push((line, format!("the line is ignored: {why}"))),
        }
        if scanner.file.has_open_quote {
            let why = "a quote is not closed, so the value takes up the rest of the file";
            scanner.file.warnings.push((line, why.to_owned()));
        }
    }
    scanner.file
}

/// Checks that a service may set the variable `name`.
pub(super) fn check_name(name: &str) -> Result<(), &'static str> {
    // The daemon finds the processes of a dead master by these variables.
    if name.starts_with("QUORATE_") {
        return Err("names that begin with QUORATE_ are reserved");
    }
    if name.starts_with("export ") {
        return Err("remove `export` before the name");
    }
    check_name_syntax(name)
}

fn check_name_syntax(name: &str) -> Result<(), &'static str> {
    let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_valid {
        return Err("a name consists of letters, digits and `_`, and does not begin with a digit");
    }
    Ok(())
}

/// Whether `value` begins like that of `QUORATE_PEERS`, whose further entries look like assignments.
fn is_peer_list(value: &[u8]) -> bool {
    value.contains(&b'=')
}

/// Whether `text` has an unescaped `${`, `$(` or `$NAME`. Any other `$` is probably part of a
/// password or a hash.
fn has_reference(text: &[u8]) -> bool {
    (0..text.len()).any(|at| {
        matches!(text[at..], [b'$', b'{' | b'(' | b'A'..=b'Z', ..]) && !text[..at].ends_with(b"\\")
    })
}

struct Scanner<'a> {
    rest: &'a [u8],
    /// The number of the line in which `rest` begins.
    line: usize,
    dialect: Dialect,
    file: EnvFile,
}

impl Scanner<'_> {
    /// Consumes an assignment. Returns `None` for an empty line or a comment.
    fn assignment(&mut self) -> Result<Option<(String, OsString)>, &'static str> {
        self.skip_blanks();
        if self.next_of(b"#;").is_some() {
            while self.next().is_some_and(|byte| byte != b'\n') {}
            return Ok(None);
        }

        let mut name = String::new();
        loop {
            match self.next() {
                Some(b'=') => break,
                Some(b'\n') | None if name.is_empty() => return Ok(None),
                Some(b'\n') | None => return Err("write NAME=VALUE"),
                Some(byte) => name.push(char::from(byte)),
            }
        }

        let name = name.trim_ascii_end();
        let (name, value) = match self.dialect {
            Dialect::Step => self.step_variable(name)?,
            Dialect::Daemon => self.daemon_variable(name)?,
        };
        if value.contains(&0) {
            return Err("the value contains a zero byte");
        }
        Ok(Some((name.to_owned(), OsString::from_vec(value))))
    }

    /// Consumes the value of a variable of a step. `name` is the text before the `=`.
    fn step_variable<'n>(&mut self, name: &'n str) -> Result<(&'n str, Vec<u8>), &'static str> {
        let line = self.line;
        let start = self.rest;
        let value = self.value();
        check_name(name)?;

        let written = start[..start.len() - self.rest.len()].trim_ascii_start();
        if !written.starts_with(b"'") && has_reference(written) {
            self.file.warnings.push((line, NOT_EXPANDED.to_owned()));
        }
        Ok((name, value))
    }

    /// Consumes the value of a variable of the daemon. `name` is the text before the `=`.
    fn daemon_variable<'n>(&mut self, name: &'n str) -> Result<(&'n str, Vec<u8>), &'static str> {
        let line = self.line;
        let is_single_quoted = self.rest.trim_ascii_start().starts_with(b"'");
        let value = if self.is_before_comment() { Vec::new() } else { self.value() };

        let name = match name.split_once([' ', '\t']) {
            Some(("export", exported)) => exported.trim_ascii_start(),
            Some(_) | None => name,
        };
        check_name_syntax(name)?;

        if !is_single_quoted && value.iter().any(|byte| b"$`".contains(byte)) {
            // With a literal `$PATH:/opt/bin`, the init script would not find its own programs.
            if name == "PATH" {
                return Err(NOT_EXPANDED);
            }
            self.file.warnings.push((line, NOT_EXPANDED.to_owned()));
        }
        Ok((name, value))
    }

    /// Consumes a value. systemd accepts quoted parts only before the first unquoted text.
    fn value(&mut self) -> Vec<u8> {
        let mut value = Vec::new();
        let is_for_daemon = self.dialect == Dialect::Daemon;
        let line = self.line;
        let mut has_comment = self.is_before_comment();
        self.skip_blanks();
        while !is_for_daemon && let Some(quote) = self.next_of(b"'\"") {
            self.append_quoted(quote, &mut value);
            has_comment |= self.is_before_comment();
            self.skip_blanks();
        }

        // Blanks at the end are dropped, unless they are quoted or escaped.
        let mut kept = value.len();
        loop {
            if is_for_daemon
                && (self.next_of(b";").is_some()
                    || self.is_before_comment()
                    || (self.is_before_assignment() && !is_peer_list(&value)))
            {
                break;
            }

            let Some(byte) = self.next().filter(|byte| *byte != b'\n') else { break };
            if is_for_daemon && b"'\"".contains(&byte) {
                self.append_quoted(byte, &mut value);
            } else if byte == b'\\' {
                value.extend(self.next().filter(|escaped| *escaped != b'\n'));
            } else {
                value.push(byte);
            }
            if !BLANKS.contains(&byte) {
                kept = value.len();
            } else if self.rest.starts_with(b"#") {
                has_comment = true;
            }
        }

        if has_comment {
            let why = "`#` and the text after it are part of the value; put a comment on a line of \
                       its own, or the whole value in quotes";
            self.file.warnings.push((line, why.to_owned()));
        }
        value.truncate(kept);
        value
    }

    /// Consumes the text up to the closing `quote`. Only double quotes allow escapes.
    fn append_quoted(&mut self, quote: u8, value: &mut Vec<u8>) {
        while let Some(byte) = self.next() {
            if byte == quote {
                return;
            }

            let may_escape = byte == b'\\' && quote == b'"';
            let escaped = if may_escape { self.next_of(b"\"\\`$\r\n") } else { None };
            if escaped != Some(b'\n') {
                value.push(escaped.unwrap_or(byte));
            }
        }
        self.file.has_open_quote = true;
    }

    /// Whether a blank and `#` follow.
    fn is_before_comment(&self) -> bool {
        self.after_blanks().is_some_and(|rest| rest.starts_with(b"#"))
    }

    /// Whether a blank and `NAME=` follow.
    fn is_before_assignment(&self) -> bool {
        let Some(rest) = self.after_blanks() else { return false };
        let Some(end) = rest.iter().position(|byte| *byte == b'=') else { return false };
        str::from_utf8(&rest[..end]).is_ok_and(|name| check_name_syntax(name).is_ok())
    }

    /// Returns the text after the next blanks, or `None` if the next byte is not a blank.
    fn after_blanks(&self) -> Option<&[u8]> {
        let blanks = self.rest.iter().take_while(|byte| BLANKS.contains(byte)).count();
        (blanks > 0).then(|| &self.rest[blanks..])
    }

    fn skip_blanks(&mut self) {
        while self.next_of(BLANKS).is_some() {}
    }

    /// Consumes the next byte if it is one of `bytes`.
    fn next_of(&mut self, bytes: &[u8]) -> Option<u8> {
        if bytes.contains(self.rest.first()?) { self.next() } else { None }
    }

    /// Consumes the next byte. Every kind of line ending is returned as one `\n`.
    fn next(&mut self) -> Option<u8> {
        match self.rest {
            [] => None,
            [b'\r', b'\n', rest @ ..] | [b'\r' | b'\n', rest @ ..] => {
                self.rest = rest;
                self.line += 1;
                Some(b'\n')
            }
            [byte, rest @ ..] => {
                self.rest = rest;
                Some(*byte)
            }
        }
    }
}
