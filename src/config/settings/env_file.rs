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

/// The content of a file of variables.
#[derive(Default)]
pub struct EnvFile {
    /// The assignments in the order of the file. Of several with one name, the last one counts.
    pub variables: Vec<(String, OsString)>,
    /// The lines that probably do not do what their author intended: each number, with the reason.
    pub warnings: Vec<(usize, String)>,
}

/// Parses a file. As under systemd, a line that is not a valid assignment is ignored.
pub fn parse(bytes: Vec<u8>) -> EnvFile {
    // Remove a byte-order mark, and convert UTF-16. Any other encoding is passed on unchanged.
    let bytes = super::decoded(bytes.clone(), "").map_or(bytes, String::into_bytes);
    let mut scanner = Scanner { rest: &bytes, line: 1, has_open_quote: false };
    let mut file = EnvFile::default();

    while !scanner.rest.is_empty() {
        let line = scanner.line;
        match scanner.assignment() {
            Ok(variable) => file.variables.extend(variable),
            Err(why) => file.warnings.push((line, format!("the line is ignored: {why}"))),
        }
        if scanner.has_open_quote {
            let why = "a quote is not closed, so the value takes up the rest of the file";
            file.warnings.push((line, why.to_owned()));
        }
    }
    file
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

    let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_valid {
        return Err("a name consists of letters, digits and `_`, and does not begin with a digit");
    }
    Ok(())
}

struct Scanner<'a> {
    rest: &'a [u8],
    /// The number of the line in which `rest` begins.
    line: usize,
    /// Whether the file has ended within quotes.
    has_open_quote: bool,
}

impl Scanner<'_> {
    /// Consumes a line and its continuations. Returns `None` for an empty line or a comment.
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

        let value = self.value();
        let name = name.trim_ascii_end();
        check_name(name)?;
        if value.contains(&0) {
            return Err("the value contains a zero byte");
        }
        Ok(Some((name.to_owned(), OsString::from_vec(value))))
    }

    /// Consumes a value: any number of quoted parts, and then unquoted text up to the line's end.
    fn value(&mut self) -> Vec<u8> {
        let mut value = Vec::new();
        self.skip_blanks();
        while let Some(quote) = self.next_of(b"'\"") {
            self.append_quoted(quote, &mut value);
            self.skip_blanks();
        }

        // Blanks at the end are dropped, unless they are quoted or escaped.
        let mut kept = value.len();
        while let Some(byte) = self.next().filter(|byte| *byte != b'\n') {
            if byte == b'\\' {
                value.extend(self.next().filter(|escaped| *escaped != b'\n'));
            } else {
                value.push(byte);
            }
            if !BLANKS.contains(&byte) {
                kept = value.len();
            }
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
        self.has_open_quote = true;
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
