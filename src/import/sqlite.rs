//! Reads tables of an SQLite database by running the `sqlite3` program. No file is created or
//! changed.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_client::input;
use quorate_monitor::settings::escape::Syntax;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::environment;

use super::foreign::Foreign;

/// The first bytes of every SQLite database (<https://www.sqlite.org/fileformat.html>, 1.3).
pub(super) const MAGIC: &[u8] = b"SQLite format 3\0";
/// The last part of the error message for a missing or unusable `sqlite3` program. The first part
/// advises the user to install `sqlite3`.
const ELSEWHERE: &str = "or copy the database, with its -wal file, to a machine that has it";

/// Reads all rows of `tables` in one transaction, and returns a JSON list for each table. Tables
/// that do not exist are skipped.
pub(super) fn rows(file: &Path, tables: &[&str]) -> Result<String, Failure> {
    let name = input::name_of(file);
    let (uri, pragma) = uri(file).map_err(|error| input::cannot_read(&name, &error))?;
    let run_sql = |sql: &str| query(&name, &uri, &format!("{pragma}{sql}"));

    let present = run_sql("select name from sqlite_master where type = 'table'")?;
    let present = Foreign::json(&present).unwrap_or_default();

    let mut sql = String::from("begin;");
    for table in present.children.iter().map(|it| it.text("name")) {
        if tables.contains(&table) {
            sql += &format!("select * from \"{table}\";");
        }
    }
    run_sql(&sql)
}

/// Returns the URI with which to open `file`, and a pragma that must precede each query. Together
/// they keep SQLite from creating files.
///
/// If a database uses a write-ahead log, SQLite normally creates its missing -wal and -shm files,
/// even just to read. In a read-only directory that fails. In any other directory it leaves behind
/// files with the wrong owner (<https://www.sqlite.org/wal.html>, section 5).
fn uri(file: &Path) -> io::Result<(String, &'static str)> {
    let path = fs::canonicalize(file)?.display().to_string();
    // Byte 18 of the header is 2 if the database uses a write-ahead log.
    let mut header = [0; 19];
    let has_log = File::open(file)?.read_exact(&mut header).is_ok() && header[18] == 2;

    // `size` returns `None` for a file that does not exist.
    let size = |suffix| fs::metadata(format!("{path}-{suffix}")).ok().map(|it| it.len());

    let (options, pragma) = match (size("wal"), size("shm")) {
        // The database is in write-ahead log mode, but no program has it open: the -wal file is
        // missing, or it is empty and there is no -shm file. All data is therefore in the main
        // file. `immutable` makes SQLite read only that file, and create no other.
        (None, _) | (Some(0), None) if has_log => ("&immutable=1", ""),
        // There is a non-empty -wal file but no -shm file, so the database is a copy. SQLite would
        // normally create the -shm file, for its index of the write-ahead log. With exclusive
        // locking, it keeps the index in memory instead (sqlite.org/wal.html, section 8).
        (Some(1..), None) => ("&vfs=unix-none", "pragma locking_mode = exclusive;"),
        _ => ("", ""),
    };
    Ok((format!("file:{}?mode=ro{options}", Syntax::Url.escape(&path)), pragma))
}

/// Runs `sql` on the database at `uri`, and returns the output of sqlite3. `name` names the
/// database in error messages.
#[expect(clippy::disallowed_methods, reason = "sqlite3 is started here only")]
fn query(name: &str, uri: &str, sql: &str) -> Result<String, Failure> {
    let mut command = Command::new("sqlite3");
    command.env_remove(environment::SECRET);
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
    let stderr = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else if stderr.contains("option: -json") {
        Err(unavailable("this sqlite3 has no -json"))
    } else {
        let message = format!(
            "sqlite3 cannot read {name} ({}): {}; check that it is complete, and that you may read \
             its -wal and -shm files",
            output.status,
            stderr.lines().next().unwrap_or_default()
        );
        Err(Failure::new(Exit::BadData, message))
    }
}
