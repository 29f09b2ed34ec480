//! Parses the health checks in service files. In the full build of quorate, a service may use every
//! kind of probe that monitoring supports, with the same keys.

use std::sync::Arc;

use quorate_settings::error::ConfigError;
use quorate_settings::keys::{File, Mapping};
use quorate_settings::reader::Table;
use quorate_settings::service;
use quorate_settings::service_probe::{SMALL_PROBE, ServiceTest};

use super::probes::{self, ProbeTarget};

/// The format of a service file in the full build.
pub const FILE: File = File {
    example: "address: [192.0.2.10, \"2001:db8::10 dev eth0\"]\n\
              run:\n  \
                - {start: [/usr/local/sbin/attach], stop: [/usr/local/sbin/detach]}\n  \
                - {unit: nginx}\n\
              check: {http: \"http://127.0.0.1/health\"}\n\
              stop: 30s\n",
    top: &Mapping::new("", &[&service::keys_with(&PROBE)]),
    ..service::SMALL_FILE
};

pub(crate) const PROBE: Mapping = SMALL_PROBE.with_kinds(&probes::KINDS).about(
    "One of the kinds of `checks` in cluster.yaml, with its keys. A `command` passes with exit \
     code 0, or also 1 with `warning: up`. It needs no permission in node.yaml, and runs as root \
     or as `user`.",
);

/// Reads the health check of a service.
///
/// Most kinds of check use the probes of this crate. Three kinds use a simpler implementation,
/// which the small build of quorate has too: `command` always, and `process` and `unit` unless they
/// have `invert`.
#[expect(clippy::wildcard_enum_match_arm, reason = "a new kind needs no arm")]
pub fn read(table: &Table<'_>) -> Result<ServiceTest, ConfigError> {
    // A warning fails a health check, and a redirect to a login is no reason for a failover.
    let mut probe = probes::read(table)?;
    probe.drop_implied_warnings();

    Ok(match probe.target {
        ProbeTarget::Command(command) => command.into(),
        ProbeTarget::Process(process) if !probe.is_inverted => ServiceTest::Process(process),
        ProbeTarget::Unit(name) if !probe.is_inverted => ServiceTest::Unit(name),
        _ => ServiceTest::Extended(Arc::new(probe)),
    })
}
