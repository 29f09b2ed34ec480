//! Reads tables of an SQLite database with the program `sqlite3`, and changes no file.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_cli::input;
use quorate_monitor::settings::escape::Syntax;
use quorate_system::failure::{Exit, Failure};

use super::foreign::Foreign;

/// How every database begins (<https://www.sqlite.org/fileformat.html>, 1.3).
pub(super) const MAGIC: &[u8] = b"SQLite format 3\0";
const ELSEWHERE: &str = "or copy the database, with its -wal file, to a machine that has it";

/// The rows of those of `tables` that exist, from one transaction: a JSON list for each table.
pub(super) fn rows(file: &Path, tables: &[&str]) -> Result<String, Failure> {
    let name = input::name_of(file);
    let (uri, pragma) = uri(file).map_err(|error| input::cannot_read(&name, &error))?;
    let ask = |sql: &str| query(&name, &uri, &format!("{pragma}{sql}"));
    let present = ask("select name from sqlite_master where type = 'table'")?;
    let present = Foreign::json(&present).unwrap_or_default();
    let mut sql = String::from("begin;");
    for table in present.children.iter().map(|it| it.text("name")) {
        if tables.contains(&table) {
            sql += &format!("select * from \"{table}\";");
        }
    }
    ask(&sql)
}

/// How to open `file`, and the statement that has to come first. Even a reader of a database with a
/// write-ahead log creates the files -wal and -shm if they are missing. That fails in a read-only
/// directory, and elsewhere leaves files of the wrong owner (<https://www.sqlite.org/wal.html>, 5).
fn uri(file: &Path) -> io::Result<(String, &'static str)> {
    let path = fs::canonicalize(file)?.display().to_string();
    let mut header = [0; 19];
    let has_log = File::open(file)?.read_exact(&mut header).is_ok() && header[18] == 2;
    let size = |suffix| fs::metadata(format!("{path}-{suffix}")).ok().map(|it| it.len());
    let (options, pragma) = match (size("wal"), size("shm")) {
        // No program has it open, and all data is in the file itself.
        (None, _) | (Some(0), None) if has_log => ("&immutable=1", ""),
        // A copy. In this mode the index of the log is kept in memory (wal.html, 8).
        (Some(1..), None) => ("&vfs=unix-none", "pragma locking_mode = exclusive;"),
        _ => ("", ""),
    };
    Ok((format!("file:{}?mode=ro{options}", Syntax::Url.escape(&path)), pragma))
}

#[expect(clippy::disallowed_methods, reason = "sqlite3 is started here only")]
fn query(name: &str, uri: &str, sql: &str) -> Result<String, Failure> {
    let mut command = Command::new("sqlite3");
    // `-init` keeps ~/.sqliterc from changing the format.
    command.args(["-init", "/dev/null", "-batch", "-bail", "-readonly", "-json"]);
    command.args(["-cmd", ".timeout 10000", uri, sql]).stdin(Stdio::null());
    let unavailable = |why: &str| {
        let message = format!(
            "{name} is a database, and {why}: install sqlite3 3.33 or later (the package is \
             sqlite3 or sqlite), {ELSEWHERE}"
        );
        Failure::new(Exit::Unreachable, message)
    };
    let output =
        command.output().map_err(|error| unavailable(&format!("sqlite3 cannot run ({error})")))?;
    let said = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else if said.contains("option: -json") {
        Err(unavailable("this sqlite3 has no -json"))
    } else {
        let message = format!(
            "sqlite3 cannot read {name} ({}): {}; check that it is complete, and that you may read \
             its -wal and -shm files",
            output.status,
            said.lines().next().unwrap_or_default()
        );
        Err(Failure::new(Exit::BadData, message))
    }
}
