//! Contacts that need what a check watches, and secret files whose file system fails.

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

const PAIR: &[(&str, &str)] = &[("alpha", "10.0.0.1"), ("bravo", "10.0.0.2")];

/// What is found about the check `it` and the default contact `ops`, which have these keys.
fn found(voters: &[(&str, &str)], check: &str, contact: &str, more: &str) -> String {
    let text = document(&format!(
        "checks: [{{name: it, {check}}}, {{name: box, ping: 10.0.0.5, notify: [far]}}]\n\
         notify: [ops]\ncontacts:\n- {{name: ops, {contact}}}\n\
         - {{name: far, ntfy: 'https://push.test/a'}}\n\
         - {{name: idle, ntfy: 'https://push.test/b', paused: true}}\n\
         - {{name: near, ntfy: 'http://10.0.0.5/b', otherwise: ops}}\n{more}"
    ));
    let settings = &settings::parse(&text).unwrap().unwrap();
    assert!(settings.check("it").is_some(), "{text}");
    let resolve = &|host: &str| {
        let addresses: &[&str] = match host {
            "nas.test" | "ntfy.test" => &["10.0.0.5"],
            "pool.test" => &["10.0.0.5", "10.0.0.6"],
            "localhost" => &["127.0.0.1", "::1"],
            _ => &["192.0.2.1"],
        };
        addresses.iter().map(|it| it.parse().unwrap()).collect()
    };
    Sender::of("", "").with_context(|context| {
        let routes = |contact| routes::of_contact(contact, NoticeKind::Down, context).unwrap();
        let contacts = settings.active_contacts().map(|it| (it.name.clone(), routes(it))).collect();
        let heartbeat =
            settings.heartbeat.iter().flat_map(|it| routes::of_heartbeat(it, context).unwrap());
        let (heartbeat, voters, services) =
            (heartbeat.collect(), voters.to_vec(), vec![("front", "10.0.0.100")]);
        AlertTopology { settings, contacts, heartbeat, voters, services, resolve }
            .unreportable_outages()
            .concat()
    })
}

#[test]
fn an_outage_is_named_if_every_contact_needs_its_host() {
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
        let found = found(PAIR, check, contact, "");
        assert!(found.contains(&format!("of {subject} ")), "{check}, {contact}: {found}");
    }
    assert!(
        found(&PAIR[..1], "tcp: '127.0.0.1:81'", "ntfy: 'http://localhost:81/a'", "")
            .contains("of it ")
    );
    assert!(
        found(PAIR, "beat: 1h", "command: [/a]", "heartbeat: 'http://10.0.0.100/'")
            .contains("front")
    );
}

#[test]
fn nothing_is_found_while_one_route_is_independent() {
    for (voters, check, contact) in [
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
        assert_eq!(found(&PAIR[..voters], check, contact, ""), "", "{check}, {contact}");
    }
}

#[test]
fn a_program_needs_the_server_of_its_innermost_mount() {
    let mounts = "/dev/sda1 / ext4 rw 0 0\nnas:/x /opt nfs4 rw,clientaddr=10.0.0.1,addr=10.0.0.5 0 0\n\
                  /dev/sda2 /opt/local ext4 rw 0 0\n";
    let hosts = ["/opt/sms", "/opt/local/sms", "/options/sms"]
        .map(|path| routes::of_program(Path::new(path), mounts).map(|it| it.server.host));
    assert_eq!(hosts, [Some("10.0.0.5".to_owned()), None, None]);
}

#[test]
fn a_secret_outlasts_its_file_system_but_not_its_removal() {
    let (files, path) = (KnownFiles::default(), Path::new("/mnt/token"));
    let text = |text: &str| Some(text.to_owned());
    let read = |outcome: io::Result<_>| files.read(path, || outcome).ok().flatten();
    assert_eq!(read(Ok(text("old"))), text("old"));
    assert_eq!(read(Err(Errno::STALE.into())), text("old"));
    assert_eq!(read(Err(Errno::NOENT.into())), None);
    assert_eq!((read(Ok(text("new"))), files.outage(path)), (text("new"), None));
    let (_release, hanging) = mpsc::channel();
    assert_eq!(files.read(path, move || Ok(hanging.recv().ok())).unwrap(), text("new"));
    assert_eq!(read(Ok(text("from a second thread"))), text("new"));
    assert!(files.outage(path).is_some());
}

#[test]
fn several_names_of_one_host_are_one_finding() {
    let voters = [("alpha", "10.0.0.1"), ("bravo", "10.0.0.5")];
    let found = found(&voters, "http: 'http://nas.test'", "ntfy: 'https://ntfy.test/a'", "");
    assert!(found.contains("of it and node bravo "), "{found}");
}
