//! The deliberately wrong code for mutation tests. Only tests compile this file.

use quorate_alerting::mutant::{MonitorRule, keeps};

/// Returns the `correct` result, or the `original` text if a test has disabled the redaction.
pub(crate) fn redacted(original: &str, correct: String) -> String {
    if keeps(MonitorRule::Redaction) { correct } else { original.to_owned() }
}
