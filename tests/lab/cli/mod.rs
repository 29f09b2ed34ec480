//! Tests that run CLI commands against real daemons.

pub(crate) mod completions;
pub(crate) mod hook_test;
pub(crate) mod manual_pages;
pub(crate) mod monitoring;
pub(crate) mod remote;
pub(crate) mod status_watch;
