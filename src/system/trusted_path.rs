//! Decides whether a program may be started on this node's behalf: only root and the daemon's user
//! may be able to change the program, or what its path resolves to.
//!
//! The path is walked from the root, through every symbolic link. Each directory, each link and the
//! file itself must belong to root or to the daemon's user, and be writable by nobody else. A
//! sticky directory like /tmp, where only owners may remove and rename, does not endanger other
//! users' files.

use std::ffi::OsString;
use std::fmt;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Access, OFlags, access};
use rustix::process::geteuid;

/// The kernel's own limit on symbolic links.
const LINKS_MAX: usize = 40;
/// How much of a script's first line the kernel reads.
const FIRST_LINE_MAX: u64 = 256;

/// The file that names most programs.
const NODE_FILE: &str = "node.yaml";

const WRITABLE_BY_GROUP: u32 = 0o020;
const WRITABLE_BY_OTHERS: u32 = 0o002;
const STICKY: u32 = 0o1000;

/// Why a program must not, or cannot, be started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UntrustedPath {
    /// The problem, with its path.
    pub message: String,
    /// What to do now.
    pub advice: String,
}

impl fmt::Display for UntrustedPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.message, self.advice)
    }
}

impl std::error::Error for UntrustedPath {}

fn unsound(message: String, advice: impl Into<String>) -> UntrustedPath {
    UntrustedPath { message, advice: advice.into() }
}

/// Whether the program at `path` may be started now.
pub fn check(path: &Path) -> Result<(), UntrustedPath> {
    check_for(path, geteuid().as_raw(), NODE_FILE)
}

/// Whether only root and this process's user can change the file or directory at `path`.
pub fn check_owners(path: &Path) -> Result<(), UntrustedPath> {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    walk(&path, geteuid().as_raw(), NODE_FILE).map(drop)
}

/// Whether the program at `path` may be started now as the user `me`. `source` is the file that
/// names the program, for the advice.
pub fn check_for(path: &Path, me: u32, source: &str) -> Result<(), UntrustedPath> {
    if !path.is_absolute() {
        let message = format!("{} is not an absolute path", path.display());
        return Err(unsound(message, "write the full path, beginning with /"));
    }
    let (program, meta) = walk(path, me, source)?;
    let shown = program.display();
    if !meta.is_file() {
        let advice = format!("name a program in {source}");
        return Err(unsound(format!("{shown} is not a regular file"), advice));
    }
    if access(&program, Access::EXEC_OK).is_err() {
        let message = format!("{shown} is not executable (mode {:04o})", meta.mode() & 0o7777);
        let advice = format!("chmod a+x {shown}, unless its file system is mounted noexec");
        return Err(unsound(message, advice));
    }
    check_first_line(&program)
}

/// The file to which `path` resolves, if every step can be trusted.
fn walk(path: &Path, me: u32, source: &str) -> Result<(PathBuf, Metadata), UntrustedPath> {
    let mut steps: Vec<OsString> = steps(path);
    let mut at = PathBuf::from("/");
    let mut meta = trusted_metadata(&at, me, source)?;
    let mut links = 0;
    while let Some(step) = steps.pop() {
        if step == ".." {
            at.pop();
            meta = trusted_metadata(&at, me, source)?;
            continue;
        }
        at.push(step);
        meta = trusted_metadata(&at, me, source)?;
        if meta.is_symlink() {
            links += 1;
            let target = fs::read_link(&at).map_err(|error| inaccessible(&at, &error, source))?;
            if links > LINKS_MAX {
                let message = format!("{} has too many levels of symbolic links", path.display());
                return Err(unsound(message, "write the path of the program itself"));
            }
            at.pop();
            if target.is_absolute() {
                at = PathBuf::from("/");
            }
            steps.extend(crate::trusted_path::steps(&target));
        }
    }
    Ok((at, meta))
}

/// The components of a path, the first one last.
fn steps(path: &Path) -> Vec<OsString> {
    let names = path.components().rev().filter_map(|component| match component {
        Component::Normal(name) => Some(name.to_owned()),
        Component::ParentDir => Some("..".into()),
        Component::Prefix(_) | Component::RootDir | Component::CurDir => None,
    });
    names.collect()
}

/// The metadata of `path`, if no other user can change it.
fn trusted_metadata(path: &Path, me: u32, source: &str) -> Result<Metadata, UntrustedPath> {
    let meta = fs::symlink_metadata(path).map_err(|error| inaccessible(path, &error, source))?;
    let shown = path.display();
    if meta.uid() != 0 && meta.uid() != me {
        let message = format!("{shown} belongs to user {}, not to root", meta.uid());
        let us = if me == 0 { String::new() } else { format!(" (or to user {me})") };
        return Err(unsound(format!("{message}{us}"), format!("chown -h root {shown}")));
    }
    let mode = meta.mode();
    // The mode of a link is meaningless. In a sticky directory, the owner of the next component
    // matters.
    if meta.is_symlink() || (meta.is_dir() && mode & STICKY != 0) {
        return Ok(meta);
    }
    let who = if mode & WRITABLE_BY_OTHERS != 0 {
        "all users"
    } else if mode & WRITABLE_BY_GROUP != 0 && meta.gid() != 0 {
        "its group"
    } else {
        return Ok(meta);
    };
    let mode = mode & 0o7777;
    let message = format!("{shown} can be changed by {who} (mode {mode:04o})");
    Err(unsound(message, format!("chmod go-w {shown}")))
}

fn inaccessible(path: &Path, error: &io::Error, source: &str) -> UntrustedPath {
    let shown = path.display();
    if error.kind() == io::ErrorKind::NotFound {
        let advice = format!("install it, or correct {source}");
        return unsound(format!("{shown} does not exist"), advice);
    }
    if error.kind() == io::ErrorKind::NotADirectory {
        return unsound(
            format!("{shown}: part of the path is not a directory"),
            format!("correct the path in {source}"),
        );
    }
    unsound(format!("cannot access {shown}: {error}"), "give this user permission to read it")
}

/// A script whose interpreter is missing fails as if the script itself were missing. This reports
/// it clearly.
fn check_first_line(program: &Path) -> Result<(), UntrustedPath> {
    // A program that can be executed but not read is permitted, without this check.
    let Ok(line) = first_line(program) else { return Ok(()) };
    let Some(rest) = line.strip_prefix(b"#!") else { return Ok(()) };
    let rest = rest.trim_ascii_start();
    let end = rest.iter().position(|byte| matches!(byte, b' ' | b'\t')).unwrap_or(rest.len());
    let interpreter = &rest[..end];
    let shown = program.display();
    if interpreter.ends_with(b"\r") {
        let message = format!("{shown} has Windows line endings");
        return Err(unsound(message, format!("sed -i 's/\\r$//' {shown}")));
    }
    let interpreter = PathBuf::from(OsString::from_vec(interpreter.to_vec()));
    if fs::metadata(&interpreter).is_err() {
        let missing = interpreter.as_os_str().as_bytes().escape_ascii().to_string();
        let message = format!("{shown} needs `{missing}`, which does not exist");
        return Err(unsound(message, "install it, or correct the first line"));
    }
    Ok(())
}

fn first_line(program: &Path) -> io::Result<Vec<u8>> {
    let flags = i32::try_from(OFlags::NONBLOCK.bits()).expect("a small flag");
    let file = File::options().read(true).custom_flags(flags).open(program)?;
    let mut line = Vec::new();
    file.take(FIRST_LINE_MAX).read_to_end(&mut line)?;
    let end = line.iter().position(|byte| *byte == b'\n').unwrap_or(line.len());
    line.truncate(end);
    Ok(line)
}
