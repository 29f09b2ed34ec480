//! Reads the operands of `import`: files, directories and databases.

use std::ffi::OsString;
use std::io::Read;
use std::path::{Path, PathBuf};

use quorate_cli::terminal::console::Console;
use quorate_client::input;
use quorate_system::failure::{Exit, Failure};

use super::{kuma, sqlite};

/// The size limit for an input file, 16 MiB. That is ample for a backup of uptime-kuma, which takes
/// a few kilobytes for each monitor.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Where an import looks for the files, scripts and environment variables that a source refers to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lookup {
    ThisMachine,
    Nowhere,
}

pub(super) struct Source {
    pub(super) path: PathBuf,
    pub(super) text: String,
}

/// Reads the files that `operands` name. A directory stands for the files to import from it.
pub(super) fn read_all(
    operands: &[OsString],
    console: &mut Console<'_>,
) -> Result<Vec<Source>, Failure> {
    let mut sources = Vec::new();
    for operand in operands {
        let path = Path::new(operand);
        let files = if path.is_dir() { files_in(path)? } else { vec![path.to_owned()] };
        for path in files {
            sources.push(Source { text: read(&path, console)?, path });
        }
    }

    if let [Source { path, text }] = &sources[..]
        && text.trim().is_empty()
    {
        return Err(Failure::new(Exit::BadData, format!("{} is empty", input::name_of(path))));
    }
    Ok(sources)
}

/// Returns the files to import from `directory`. That is kuma.db if it exists, and otherwise all
/// YAML files at any depth, which is how gatus reads a directory.
fn files_in(directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    let database = directory.join("kuma.db");
    if database.exists() {
        return Ok(vec![database]);
    }

    let failed = |why: &str| Failure::new(Exit::NoInput, format!("{}: {why}", directory.display()));
    let mut files = matching(directory, "**/*.y*ml").map_err(|why| failed(&why))?;

    // Skip directories whose names begin with `..`, such as `..data`. In a Kubernetes volume, they
    // hold a second copy of each file.
    let is_copy = |part: &str| part.starts_with("..") && part != "..";
    files.retain(|file| {
        let relative = file.strip_prefix(directory).unwrap_or(file).to_string_lossy();
        !relative.split('/').any(is_copy)
            && (relative.ends_with(".yml") || relative.ends_with(".yaml"))
    });

    if files.is_empty() {
        return Err(failed("this directory has no kuma.db, and no *.yaml or *.yml; name the file"));
    }
    Ok(files)
}

/// Returns the files that match the glob `pattern`, in alphabetical order. A relative pattern
/// starts at `directory`.
pub(super) fn matching(directory: &Path, pattern: &str) -> Result<Vec<PathBuf>, String> {
    let full = Path::new(&glob::Pattern::escape(&directory.to_string_lossy())).join(pattern);
    let mut files = Vec::new();
    for path in glob::glob(&full.to_string_lossy()).map_err(|error| error.to_string())? {
        let path = path.map_err(|error| error.to_string())?;
        if !path.is_dir() {
            files.push(path);
        }
    }
    Ok(files)
}

/// Returns the text of `file`. If the file is an SQLite database, returns its rows as JSON.
pub(super) fn read(file: &Path, console: &mut Console<'_>) -> Result<String, Failure> {
    let name = input::name_of(file);
    let bad = |why: &str| Failure::new(Exit::BadData, format!("{name}: {why}"));
    let mut bytes = Vec::new();
    // Read one extra byte, to detect a file that is too large.
    let read = input::reader(file)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    let length = read.map_err(|error| input::cannot_read(&name, &error))?;

    if bytes.starts_with(sqlite::MAGIC) {
        if file.as_os_str() == "-" {
            return Err(bad("a database cannot be read from there; name its file"));
        }

        let rows = sqlite::rows(file, &kuma::TABLES.map(|(table, _)| table))?;
        // Verify that the database has at least one monitor. `rows` is JSON text, in which every
        // monitor contains the column name `monitor_column`.
        let (_, monitor_column) = kuma::TABLES[0];
        if !rows.contains(monitor_column) {
            return Err(bad("this database has no monitors of uptime-kuma"));
        }
        return Ok(rows);
    }

    // The signature of a ZIP archive, which .xlsx and .ods files are (APPNOTE.TXT, 4.3.7).
    if bytes.starts_with(b"PK\x03\x04") {
        return Err(bad("it is a spreadsheet or an archive; save it as CSV, or unpack it"));
    }

    if length as u64 > FILE_BYTES_MAX {
        return Err(bad("it is larger than 16 MiB"));
    }

    // Fall back to Windows-1252, in which Excel saves CSV files.
    quorate_settings::text(&bytes[..], &name).or_else(|problem| {
        console.note(&format!("{name} is not UTF-8, and is read as Windows-1252: check the names"));
        windows_1252(&bytes).ok_or_else(|| input::invalid(problem))
    })
}

/// Decodes `bytes` as Windows-1252. Returns `None` if they contain a NUL, which indicates binary
/// data.
fn windows_1252(bytes: &[u8]) -> Option<String> {
    let (text, _) = encoding_rs::WINDOWS_1252.decode_without_bom_handling(bytes);
    (!bytes.contains(&0)).then(|| quorate_settings::unix_line_ends(text.into_owned()))
}
