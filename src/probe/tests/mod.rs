//! Tests that run probes against misbehaving servers.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod charsets;
mod codings;
mod cookies;
mod harness;
mod http;
mod mysql;
mod processes;
mod resolver;
mod tcp;
mod udp;

use quorate_probe::kinds;
use quorate_probe::settings::{probes, service_probes, transport};
use quorate_settings::extension::{self, Extension};
use quorate_settings::{cluster, duration, reader};
use test_common::time_scale::PATIENCE;

use harness::{Probed, answering, node, request, server};

/// The functions that this crate plugs into the configuration parser, such as support for
/// internationalized names. The functions for monitoring are stubs, because these tests do not need
/// them.
static EXTENSION: Extension = Extension {
    cluster_file: &cluster::SMALL_FILE,
    monitoring_keys: &[],
    read_sections: |table, _| Err(table.problem("the tests of probes read no cluster.yaml")),
    is_fragment: |_| false,
    review: |_, _, _| Default::default(),
    service_file: &service_probes::FILE,
    read_service_test: service_probes::read,
    international_name: transport::international_name,
    merge_uptime: |_, _| Ok(()),
};

test_common::before_tests!({
    extension::install(&EXTENSION);
});

/// Runs the probe that `keys` describe, such as `tcp: 127.0.0.1:80, timeout: 1s`. `keys` is the
/// content of a YAML flow mapping.
fn probe(keys: &str) -> Probed {
    let text = format!("{{{keys}}}");
    let settings = reader::read_mapping(&text, &service_probes::PROBE, |table| {
        let timeout = match table.find("timeout") {
            Some(field) => duration::parse(field.text()?).unwrap(),
            None => PATIENCE,
        };
        Ok((probes::read(table)?, timeout))
    });
    let (probe, timeout) = settings.unwrap();

    Probed(kinds::run(&probe, timeout, &node("")))
}
