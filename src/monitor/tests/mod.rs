//! Tests of the monitoring settings, commands, incident records and uptime history.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod assessment;
mod attachments;
mod formats;
mod incidents;
mod monitoring;
mod settings;
mod uptime_history;

use test_common::reports;

test_common::before_tests!({
    quorate_settings::extension::install(&crate::settings::EXTENSION);
    quorate_cli::commands::install(&[crate::commands::CAPABILITY]);
});
