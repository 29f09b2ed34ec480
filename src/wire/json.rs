//! Helpers for the JSON of reports.

use std::path::Path;
use std::time::Duration;

use serde::{Serialize, Serializer};

/// Serializes `value` as JSON.
pub fn of(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("reports have string keys only")
}

/// Serializes `value` as JSON, followed by a line feed.
pub fn line(value: &impl Serialize) -> String {
    of(value) + "\n"
}

/// Serializes a path as text, even if it is not UTF-8.
pub fn lossy_path<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&path.display())
}

/// Converts `span` to whole milliseconds, saturating at `u64::MAX`.
pub fn milliseconds(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
