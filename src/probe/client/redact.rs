//! Removes secrets from what a server has answered.

use quorate_alerting::mutant::{MonitorRule, keeps};
use quorate_config::settings::redact;

/// See [`redact::redact`].
pub fn redact(text: &str, secrets: &[String]) -> String {
    redact::redact(text, if keeps(MonitorRule::Redaction) { secrets } else { &[] })
}
