//! The directives that the recipe needs from the server's configuration, read as the server reads
//! them (`loadServerConfig` and `loadServerConfigFromString` in config.c).

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The arguments of REPLICAOF for an address at which nothing listens.
pub(super) const NOWHERE: [&str; 2] = ["127.0.0.1", "1"];
const PORT_DEFAULT: u16 = 6379;
/// The maximum number of files that are read, so that a cycle of includes ends.
const FILES_MAX: usize = 200;

#[derive(Default)]
pub struct ServerConfig {
    /// The port of all servers.
    pub port: u16,
    /// The value of `requirepass`, or nothing.
    pub password: Vec<u8>,
    /// Whether an ACL defines the default user, which overrides `requirepass`
    /// (`ACLLoadUsersAtStartup` in acl.c).
    pub(crate) has_acl: bool,
    pub(crate) replicates_over_tls: bool,
    /// Whether the server starts as a replica of `NOWHERE`.
    pub(crate) starts_detached: bool,
    /// Whether a replica without a link refuses reads.
    pub(crate) refuses_stale_reads: bool,
    /// The place of the first line that was skipped, and the reason. This is no error, because a
    /// mistake in the file does not affect the running server, and must not cause a failover.
    pub flaw: Option<String>,
    /// The server's working directory, which has its dump, and at which a relative `include` starts.
    directory: PathBuf,
    /// The value of `dbfilename`.
    dump_name: PathBuf,
    files_read: usize,
}

impl ServerConfig {
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        // An init starts its services in the root directory.
        let mut config = Self {
            port: PORT_DEFAULT,
            directory: "/".into(),
            dump_name: "dump.rdb".into(),
            ..Self::default()
        };
        config.read_file(path)?;
        Ok(config)
    }

    pub(crate) fn dump(&self) -> PathBuf {
        self.directory.join(&self.dump_name)
    }

    fn read_file(&mut self, path: &Path) -> io::Result<()> {
        self.files_read += 1;
        if self.files_read > FILES_MAX {
            return Err(io::Error::other(format!("more than {FILES_MAX} files are included")));
        }
        // The server reads nothing from a directory or from /dev/null, and a pipe would block.
        if !fs::metadata(path)?.is_file() {
            return Ok(());
        }
        self.read_lines(BufReader::new(File::open(path)?), path)
    }

    /// Applies the directives in `file`. `path` names the file in messages.
    pub fn read_lines(&mut self, mut file: impl BufRead, path: &Path) -> io::Result<()> {
        let mut number = 0;
        while let Some(first) = file.fill_buf()?.first() {
            number += 1;
            // The shipped file has thousands of comment lines, and every probe reads it.
            if matches!(first, b'#' | b'\n') {
                file.skip_until(b'\n')?;
                continue;
            }

            let mut line = Vec::new();
            file.read_until(b'\n', &mut line)?;
            if let Err(why) = self.apply(line.trim_ascii()) {
                self.flaw.get_or_insert(format!("{}:{number}: {why}", path.display()));
            }
        }
        Ok(())
    }

    /// The last value of a directive counts. No error quotes `line`, which may have a password.
    fn apply(&mut self, line: &[u8]) -> Result<(), String> {
        if line.starts_with(b"#") {
            return Ok(());
        }
        let words = split_words(line).ok_or("the quotes are unbalanced")?;
        let [name, value, ..] = &words[..] else { return Ok(()) };

        match &name.to_ascii_lowercase()[..] {
            b"include" => self
                .include(OsStr::from_bytes(value))
                .map_err(|error| format!("cannot read the included file: {error}"))?,
            b"dir" => self.directory.push(OsStr::from_bytes(value)),
            b"dbfilename" => self.dump_name = OsStr::from_bytes(value).into(),
            b"port" => {
                let port = String::from_utf8_lossy(value).parse();
                self.port = port.map_err(|_| "`port` is invalid")?;
            }
            b"requirepass" => self.password.clone_from(value),
            b"aclfile" => self.has_acl |= !value.is_empty(),
            b"user" => self.has_acl |= value == b"default",
            b"tls-replication" => self.replicates_over_tls = value.eq_ignore_ascii_case(b"yes"),
            // Both arguments may be within one pair of quotes.
            b"replicaof" | b"slaveof" => {
                self.starts_detached = words[1..].join(&b' ') == NOWHERE.join(" ").as_bytes();
            }
            b"replica-serve-stale-data" | b"slave-serve-stale-data" => {
                self.refuses_stale_reads = value.eq_ignore_ascii_case(b"no");
            }
            _ => {}
        }
        Ok(())
    }

    /// A pattern need not match any file.
    fn include(&mut self, name: &OsStr) -> io::Result<()> {
        let Some(pattern) = name.to_str().filter(|it| it.contains(['*', '?', '['])) else {
            let advice =
                if Path::new(name).is_relative() { "; give its absolute path" } else { "" };
            let read = self.read_file(&self.directory.join(name));
            return read.map_err(|error| io::Error::other(format!("{error}{advice}")));
        };

        if pattern.contains("[:") {
            return Err(io::Error::other("write the character class as a range, such as [0-9]"));
        }
        let directory = glob::Pattern::escape(&self.directory.to_string_lossy());
        // In glob(3), two stars mean no more than one, and `^` negates as `!` does.
        let pattern = Path::new(&directory).join(pattern.replace("**", "*").replace("[^", "[!"));
        let pattern = pattern.to_string_lossy();
        // `glob_with` could skip the hidden files too, but then panics at a name that is not UTF-8.
        let matcher = glob::Pattern::new(pattern.rsplit('/').next().unwrap_or_default());
        let matcher = matcher.map_err(io::Error::other)?;
        let options =
            glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };

        for path in glob::glob(&pattern).map_err(io::Error::other)? {
            let path = path.map_err(io::Error::other)?;
            if path.file_name().is_some_and(|it| matcher.matches_path_with(it.as_ref(), options)) {
                self.read_file(&path)?;
            }
        }
        Ok(())
    }
}

/// Splits a line at white space outside quotes (`sdssplitargs` in sds.c). Returns `None` if a quote
/// is not closed. Redis also rejects a word that continues after its quotes, but Valkey does not.
pub fn split_words(mut rest: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    while !rest.is_empty() {
        let mut word = Vec::new();
        while let Some(&byte) = rest.split_off_first().filter(|it| !it.is_ascii_whitespace()) {
            match byte {
                b'"' | b'\'' => rest = unquote(byte, rest, &mut word)?,
                _ => word.push(byte),
            }
        }
        words.push(word);
        rest = rest.trim_ascii_start();
    }
    Some(words)
}

/// Appends the text before the closing `quote` to `word`, and returns what follows that quote.
fn unquote<'a>(quote: u8, mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, length) = match (quote, rest) {
            (_, []) => return None,
            (_, [byte, after @ ..]) if *byte == quote => return Some(after),
            (b'\'', [b'\\', b'\'', ..]) => (b'\'', 2),
            (b'"', [b'\\', b'x', high, low, ..])
                if [*high, *low].iter().all(u8::is_ascii_hexdigit) =>
            {
                (u8::from_str_radix(&String::from_utf8_lossy(&[*high, *low]), 16).ok()?, 4)
            }
            (b'"', [b'\\', escaped, ..]) => (unescape(*escaped), 2),
            (_, [byte, ..]) => (*byte, 1),
        };
        word.push(byte);
        rest = &rest[length..];
    }
}

fn unescape(letter: u8) -> u8 {
    match letter {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'a' => 0x07,
        b'b' => 0x08,
        _ => letter,
    }
}
