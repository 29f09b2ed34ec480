//! Unit tests of the web interface's passwords, sessions and forms, and of the public pages.
//! They open no sockets.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod audiences;
mod feeds;
mod passwords;
mod site;
mod timelines;
mod web;

test_common::before_tests!({
    quorate_settings::extension::install(&quorate_monitor::settings::EXTENSION);
});
