//! Tests of the `command` probe. The probe starts programs through the quorate binary, so these
//! tests need a running daemon.

use std::fs;

use rustix::process::geteuid;
use serde_json::Value;

use crate::lab::support::host::is_installed;
use crate::support::cluster_builder::ClusterBuilder;

const PLUGINS: &str = "/usr/lib/nagios/plugins";
/// The test cases, each as (YAML of a check, expected outcome, part of the expected reason). The
/// YAML omits its leading `command: [`.
///
/// In the YAML, `@` stands for the directory `PLUGINS`. In the reason, it stands for the id of the
/// unprivileged user.
const CASES: [(&str, &str, &str); 14] = [
    ("@/check_disk, -w, '0%', -p, /], on: each", "up", "DISK OK"),
    ("@/check_dummy, '1', low]", "warning", "WARNING: low"),
    ("@/check_dummy, '1', low], warning: down", "down", "WARNING: low"),
    ("@/check_dummy, '1', low], expect: high", "down", "the answer lacks"),
    ("@/check_dummy, '1', low], warning: up", "up", "WARNING: low"),
    ("@/check_dummy, '2', full], warning: up", "down", "CRITICAL: full"),
    ("@/check_dummy, '3', odd]", "error", "UNKNOWN: odd"),
    ("@/check_dummy, '3', gone], unknown: down", "down", "UNKNOWN: gone"),
    ("@/check_dummy, '0'], expect: fine", "down", "lacks \"fine\""),
    ("@/check_missing]", "error", "install it"),
    ("@/negate, /bin/false]", "error", "could run code"),
    ("/bin/sh, -c, 'sleep 600'], timeout: 1s", "down", "timed out"),
    ("/bin/sh, -c, 'echo not $1', --password, s3same]", "up", "not <secret>"),
    (
        "/bin/sh, -c, 'echo $(id -u; grep CapPrm /proc/$$/status)']",
        "up",
        "@ CapPrm: 0000000000000000",
    ),
];

#[test]
fn nagios_plugins_run_without_privileges_and_their_exit_codes_decide() {
    if !is_installed(PLUGINS) {
        return;
    }

    // Run the commands as the user `nobody` (65534) if the test runs as root, and as the current
    // user otherwise.
    let uid = if geteuid().is_root() { 65534 } else { geteuid().as_raw() };
    let user = uid.to_string();
    let mut cluster = ClusterBuilder::of(1).found_after(|nodes| {
        nodes[0].more += &format!("checks: {{commands: [{PLUGINS}, /bin/sh], user: {user}}}\n");
    });
    cluster.start();
    cluster.await_settled();

    let node = &cluster.nodes[0];
    let file = cluster.place().join("tried.yaml");
    let document = fs::read_to_string(cluster.place().join("cluster.yaml")).unwrap();

    for (keys, outcome, reason) in CASES {
        let keys = keys.replace('@', PLUGINS);
        fs::write(&file, format!("{document}checks: [{{name: it, command: [{keys}}}]\n")).unwrap();
        let ran = node.ask(&["check", "test", file.to_str().unwrap(), "--json"]);
        let probe = &serde_json::from_str::<Value>(&ran.stdout).expect(&ran.stderr)["probes"][0];

        assert_eq!(probe["outcome"], outcome, "{keys}: {probe}");
        assert!(probe["reason"].as_str().unwrap().contains(&reason.replace('@', &user)), "{probe}");
    }
}
