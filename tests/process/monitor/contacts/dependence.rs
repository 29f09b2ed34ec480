//! Tests of alerts that depend on the very thing that has failed.
//!
//! quorate warns if all contacts of a check need the host that the check monitors, because an
//! outage of that host could not be reported. It also keeps using a secret file's last content
//! while the file system is failing.

use std::io;
use std::path::Path;
use std::sync::mpsc;

use quorate_alerting::record::NoticeKind;
use quorate_monitor::contact::dependence::AlertTopology;
use quorate_monitor::contact::routes;
use quorate_monitor::settings;
use quorate_probe::client::known_files::KnownFiles;
use rustix::io::Errno;

use super::{Sender, document};

/// The name and the address of two voters.
const PAIR: &[(&str, &str)] = &[("alpha", "10.0.0.1"), ("bravo", "10.0.0.2")];

/// Returns the warnings about outages that could not be reported, as one string.
///
/// `check` holds the YAML settings of a check named `it`, and `contact` those of the default
/// contact `ops`. `more` is appended to cluster.yaml.
///
/// The cluster also has:
/// - the check `box`, which pings 10.0.0.5 and alerts `far`,
/// - the contacts `far` (on an unrelated host), `idle` (paused) and `near` (on 10.0.0.5),
/// - the service `front`, with the address 10.0.0.100.
fn warnings(voters: &[(&str, &str)], check: &str, contact: &str, more: &str) -> String {
    let text = document(&format!(
        "checks: [{{name: it, {check}}}, {{name: box, ping: 10.0.0.5, notify: [far]}}]\n\
         notify: [ops]\ncontacts:\n- {{name: ops, {contact}}}\n\
         - {{name: far, ntfy: 'https://push.test/a'}}\n\
         - {{name: idle, ntfy: 'https://push.test/b', paused: true}}\n\
         - {{name: near, ntfy: 'http://10.0.0.5/b', otherwise: ops}}\n{more}"
    ));
    let settings = &settings::parse(&text).unwrap().unwrap();
    assert!(settings.check("it").is_some(), "{text}");

    // A stand-in for DNS. Two names lead to 10.0.0.5 alone, and `pool.test` has a second address.
    let resolve = &|host: &str| {
        let addresses: &[&str] = match host {
            "nas.test" | "ntfy.test" => &["10.0.0.5"],
            "pool.test" => &["10.0.0.5", "10.0.0.6"],
            "localhost" => &["127.0.0.1", "::1"],
            _ => &["192.0.2.1"],
        };
        addresses.iter().map(|address| address.parse().unwrap()).collect()
    };

    Sender::of("", "").with_context(|context| {
        let routes_of = |contact| routes::of_contact(contact, NoticeKind::Down, context).unwrap();
        let contacts = settings
            .active_contacts()
            .map(|contact| (contact.name.clone(), routes_of(contact)))
            .collect();
        let heartbeat = settings
            .heartbeat
            .iter()
            .flat_map(|heartbeat| routes::of_heartbeat(heartbeat, context).unwrap())
            .collect();
        let voters = voters.to_vec();
        let services = vec![("front", "10.0.0.100")];
        AlertTopology { settings, contacts, heartbeat, voters, services, resolve }
            .unreportable_outages()
            .concat()
    })
}

#[test]
fn a_warning_names_an_outage_if_every_contact_needs_the_failing_host() {
    // Each case has the settings of a check named `it`, the settings of its contact, and the name
    // that the warning must mention. That name is the check, node or service whose outage would
    // also cut off the contact.
    for (check, contact, subject) in [
        ("ping: 10.0.0.5", "ntfy: 'http://10.0.0.5:8080/a'", "it"),
        ("http: 'http://nas.test'", "ntfy: 'https://ntfy.test/a', otherwise: near", "it"),
        ("ping: nas.test", "webhook: 'http://10.0.0.5', otherwise: idle", "it"),
        ("tcp: 'mail.test:993'", "email: {to: a@b.test, server: 'mail.test:587'}", "it"),
        ("ping: 10.0.0.5", "slack: 'https://chat.test/a', proxy: 'http://nas.test:3128'", "it"),
        ("dns: {name: a.test, server: 10.0.0.5}", "ntfy: 'http://nas.test/a'", "it"),
        ("tcp: '127.0.0.1:81', on: each", "ntfy: 'http://10.0.0.2/a'", "node bravo"),
        ("tcp: '10.0.0.5:80', needs: box", "ntfy: 'http://nas.test/a'", "it"),
        ("beat: 1h", "ntfy: 'http://10.0.0.100/a'", "service front"),
    ] {
        let warnings = warnings(PAIR, check, contact, "");
        assert!(warnings.contains(&format!("of {subject} ")), "{check}, {contact}: {warnings}");
    }

    // In a one-node cluster, the check `it` probes a local port, and its contact is on the same
    // port. An outage could then not be reported, so there must be a warning about that check.
    assert!(
        warnings(&PAIR[..1], "tcp: '127.0.0.1:81'", "ntfy: 'http://localhost:81/a'", "")
            .contains("of it ")
    );

    // The setting `heartbeat` makes the cluster call an outside service regularly. Here its URL has
    // the address of the cluster's own service `front`, so the warning must name that service.
    assert!(
        warnings(PAIR, "beat: 1h", "command: [/a]", "heartbeat: 'http://10.0.0.100/'")
            .contains("front")
    );
}

#[test]
fn there_is_no_warning_if_at_least_one_route_is_independent() {
    for (voter_count, check, contact) in [
        (2, "ping: 10.0.0.5", "ntfy: 'http://10.0.0.5/a', otherwise: far"),
        (2, "ping: 10.0.0.5, notify: [+far]", "ntfy: 'http://10.0.0.5/a'"),
        (2, "ping: 10.0.0.5, paused: true", "ntfy: 'http://10.0.0.5/a'"),
        (2, "tcp: '10.0.0.5:22', needs: box", "ntfy: 'http://10.0.0.5/a'"),
        (2, "ping: 10.0.0.5", "ntfy: 'http://pool.test/a'"),
        (2, "ping: 10.0.0.5", "alertmanager: {url: ['http://10.0.0.5', 'http://10.0.0.6']}"),
        (2, "http: 'https://shop.test'", "ntfy: 'https://push.test/a'"),
        (2, "tcp: '127.0.0.1:80', on: each", "ntfy: 'http://127.0.0.1/a'"),
        (1, "tcp: '127.0.0.1:5432'", "ntfy: 'http://localhost/a'"),
        (1, "tcp: '10.0.0.1:5432'", "ntfy: 'http://10.0.0.1/a'"),
    ] {
        assert_eq!(warnings(&PAIR[..voter_count], check, contact, ""), "", "{check}, {contact}");
    }
}

#[test]
fn a_program_depends_on_the_file_server_of_its_innermost_mount() {
    let mounts = "/dev/sda1 / ext4 rw 0 0\nnas:/x /opt nfs4 rw,clientaddr=10.0.0.1,addr=10.0.0.5 0 0\n\
                  /dev/sda2 /opt/local ext4 rw 0 0\n";
    let hosts = ["/opt/sms", "/opt/local/sms", "/options/sms"]
        .map(|path| routes::of_program(Path::new(path), mounts).map(|it| it.server.host));
    assert_eq!(hosts, [Some("10.0.0.5".to_owned()), None, None]);
}

#[test]
fn a_secret_stays_available_if_its_file_system_fails_but_not_if_it_is_deleted() {
    let files = KnownFiles::default();
    let path = Path::new("/mnt/token");
    let text = |text: &str| Some(text.to_owned());
    // Reads the secret through `files`, simulating a file system whose read returns `outcome`.
    let read = |outcome: io::Result<_>| files.read(path, || outcome).ok().flatten();

    assert_eq!(read(Ok(text("old"))), text("old"));
    assert_eq!(read(Err(Errno::STALE.into())), text("old"));
    assert_eq!(read(Err(Errno::NOENT.into())), None);
    assert_eq!((read(Ok(text("new"))), files.outage(path)), (text("new"), None));

    // Start a read that hangs. While it hangs, the previously read content is returned, and no
    // second read is started.
    let (_release, hanging) = mpsc::channel();
    assert_eq!(files.read(path, move || Ok(hanging.recv().ok())).unwrap(), text("new"));
    assert_eq!(read(Ok(text("from a second thread"))), text("new"));
    assert!(files.outage(path).is_some());
}

#[test]
fn several_names_of_one_host_cause_a_single_warning() {
    let voters = [("alpha", "10.0.0.1"), ("bravo", "10.0.0.5")];
    let warnings = warnings(&voters, "http: 'http://nas.test'", "ntfy: 'https://ntfy.test/a'", "");
    assert!(warnings.contains("of it and node bravo "), "{warnings}");
}
