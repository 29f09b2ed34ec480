//! Removes secrets from the responses of servers.

use quorate_alerting::mutant::{MonitorRule, keeps};
use quorate_config::settings::redact;

/// Masks all `secrets` in `text`, by calling [`redact::redact`]. This wrapper exists so that a
/// mutation test can switch the redaction off. Outside such a test, `keeps` always returns true.
pub fn redact(text: &str, secrets: &[String]) -> String {
    redact::redact(text, if keeps(MonitorRule::Redaction) { secrets } else { &[] })
}
