//! Adds log priorities to standard error if it is connected to the systemd journal. The journal
//! reads the priority from a prefix of each line, and strips the prefix (sd-daemon(3)).

use std::io;

use log::Level;

/// Prepares `text` for standard error. If that is the journal, each line is prefixed with the
/// priority of `level`. Otherwise the text is unchanged.
pub fn for_stderr(level: Level, text: &str) -> String {
    if is_stderr() { marked(level, text) } else { text.to_owned() }
}

/// Returns `text` with each line prefixed by the priority of `level`.
pub fn marked(level: Level, text: &str) -> String {
    let mark = format!("<{}>", priority(level));
    text.split_inclusive('\n').flat_map(|line| [mark.as_str(), line]).collect()
}

/// Returns the syslog priority of `level`, which is the N in the prefix `<N>` (sd-daemon(3)).
fn priority(level: Level) -> u8 {
    match level {
        Level::Error => 3,
        Level::Warn => 4,
        Level::Info => 6,
        Level::Debug | Level::Trace => 7,
    }
}

/// Returns whether standard error is the journal. systemd puts the device and inode of the journal
/// stream in `$JOURNAL_STREAM` (systemd.exec(5)). They do not match if standard error has been
/// redirected.
pub fn is_stderr() -> bool {
    let Ok(journal_stream) = std::env::var("JOURNAL_STREAM") else { return false };
    let Ok(stat) = rustix::fs::fstat(io::stderr()) else { return false };
    journal_stream == format!("{}:{}", stat.st_dev, stat.st_ino)
}
