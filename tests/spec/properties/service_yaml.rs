//! Fuzz target for service files. A valid file must keep its meaning when quorate respells, masks
//! or edits it. An invalid file must give an error with a valid line and column.

use std::time::Duration;

use quorate_settings::{masks, service, service_edit};

use super::cluster_yaml::{YAML_WORDS, check_problem};
use super::{Target, assert_speakable};

pub(super) const TARGET: Target = Target { name: "service_yaml", check, seeds, words: &YAML_WORDS };

/// Returns whether `bytes` are a valid service file.
fn check(bytes: &[u8]) -> bool {
    let parse = |text: &str| service::parse("web", text, "web.yaml");
    let Ok(text) = quorate_settings::text(bytes, "web.yaml") else { return false };

    let service = match parse(&text) {
        Ok(service) => service,
        Err(problem) => {
            check_problem(&problem, &text);
            let public = service::public_error("web", &text, &problem);
            assert!(!public.contains("hunter2"), "{public}");
            assert_speakable(&public);
            return false;
        }
    };

    // An unusual layout may prevent an edit, but an edit must never change the service.
    let Ok(usual) = service::usual_spelling(&text) else { return true };
    assert_eq!(parse(&usual).as_ref(), Ok(&service), "{usual}");

    if let Some(restored) = masks::restored_service(&masks::masked_service(&usual), &usual) {
        assert_eq!(parse(&restored).as_ref(), Ok(&service), "{restored}");
    }

    if let Ok(edited) = service_edit::changed(&usual, &[("grace".into(), "77s".into())]) {
        let changed = parse(&edited).expect("the edited file is valid");
        assert_eq!(changed.grace, Duration::from_secs(77));
        let digest = service.digest.clone();
        assert_eq!(service::Service { grace: service.grace, digest, ..changed }, service);
    }
    true
}

fn seeds() -> Vec<Vec<u8>> {
    [
        "address: [10.0.0.1, \"203.0.113.2/29 dev wan\", \"fe80::2/64 dev wan\"]\n\
         announce: 30s\nlifetime: true\ninterface: wan\n",
        "route:\n  - default via 203.0.113.1\n  \
         - 198.51.100.0/24 via 10.0.0.9 src 10.0.0.1 metric 20 table 100\n",
        "# The worker.\nrun:\n  command: [/bin/work, --password, hunter2]  # drains\n  user: app\n  \
         dir: /srv\n  env: {TOKEN: hunter2}\n  signal: INT\n  recycles: true\nstop: 5m\n",
        "run:\n  - start: [/bin/sh, -c, 'mount /srv']\n    stop: [/bin/umount, /srv]\n    \
         check: [/bin/true]\n    timeout: 15m\n  - unit: nginx\ngrace: 0s\non_fail: alert\n",
        "backup: {start: [/follow], check: [/follows], resident: true}\n\
         position: {command: [/lsn], interval: 1s, timeout: 10s}\n",
        "run: {unit: nginx}\ncheck:\n  - {http: \"http://a:hunter2@127.0.0.1/health\", fails: 4}\n  \
         - {tcp: \":80\", every: 5s, on_fail: down}\nhealth: {process: nginx, rises: 1}\n",
    ]
    .map(Vec::from)
    .into()
}
