//! Ping, and what a node may not or cannot do: that is an error, never an outage (M6).

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use quorate_monitor::settings::CommandPolicy;
use quorate_probe::client::program::permit;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use tempfile::TempDir;

use super::{node, probe, probe_on};
use crate::lab::support::host::{is_installed, is_isolated};
use crate::support::command::must;

fn give_up(capability: CapabilitySet) {
    let mut sets = capabilities(None).unwrap();
    sets.effective.remove(capability);
    set_capabilities(None, sets).unwrap();
}

#[test]
fn ping_works_through_a_raw_or_a_ping_socket_or_says_how_to_allow_it() {
    if !is_isolated() {
        return;
    }
    let set = |name: &str, value| fs::write(format!("/proc/sys/net/ipv4/{name}"), value).unwrap();
    let works = || {
        set("icmp_echo_ignore_all", "0");
        probe("ping: 127.0.0.2").up("reply from 127.0.0.2");
        probe("ping: '::1'").up("reply from ::1");
        probe("ping: 10.0.0.1").down("cannot ping 10.0.0.1");
        set("icmp_echo_ignore_all", "1");
        probe("ping: 127.0.0.1, timeout: 100ms").down("no reply");
        probe("ping: both.localhost").up("reply from ::1");
    };
    works();
    give_up(CapabilitySet::NET_RAW);
    probe("ping: 127.0.0.1").error("net.ipv4.ping_group_range");
    set("ping_group_range", "0 0");
    works();
}

#[test]
fn ping_warns_of_more_loss_than_expected() {
    if !is_installed("/usr/sbin/nft") || !is_isolated() {
        return;
    }
    let ping =
        |loss: &str| probe(&format!("ping: 127.0.0.2, timeout: 3s, expect: {{loss: {loss}}}"));
    ping("0%").up("reply from 127.0.0.2");
    must(&[], "nft add table ip lossy");
    must(&[], "nft add chain ip lossy in { type filter hook input priority 0 ; }");
    must(&[], "nft add rule ip lossy in icmp type echo-request icmp sequence 0-11 drop");
    ping("55%").warning("60%");
    ping("60%").up("reply from 127.0.0.2");
    must(&[], "nft add rule ip lossy in icmp type echo-request drop");
    ping("100%").down("no reply");
}

#[test]
fn a_node_without_descriptors_or_privileges_blames_no_target() {
    if !is_isolated() {
        return;
    }
    give_up(CapabilitySet::SETUID);
    let refused = quorate_probe::client::program::account("65534").unwrap_err();
    assert!(refused.contains("checks.conf"), "{refused}");
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: Some(3), ..limit }).unwrap();
    let kinds =
        ["tcp: 127.0.0.1:1", "http: http://a.test", "ping: '::1'", "dns: a, resolvers: '::1'"];
    let results = kinds.map(probe);
    setrlimit(Resource::Nofile, limit).unwrap();
    for result in results {
        result.error("limit on open files");
    }
}

/// A directory with `allowed/` and `allowed-not/`, and a link from one into the other.
fn directories() -> (TempDir, String) {
    let home = TempDir::new().unwrap();
    let path = home.path().display().to_string();
    for name in ["allowed/good", "allowed/negate", "allowed-not/other"] {
        must(&[], &format!("install -D -m 755 /dev/null {path}/{name}"));
    }
    fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
    symlink("../allowed-not/other", format!("{path}/allowed/link")).unwrap();
    symlink("negate", format!("{path}/allowed/alias")).unwrap();
    (home, format!("{path}/allowed"))
}

const OUTSIDE: [&str; 4] = ["-not/other", "-not/missing", "/../allowed-not/other", "/link"];

#[test]
fn the_document_reads_only_plain_files_in_the_directories_for_secrets() {
    let (_home, allowed) = directories();
    let context = node(&format!("secrets: [{allowed}]"));
    let send =
        |it: &str| probe_on(&context, &format!("tcp: 127.0.0.1:1, send: {{file: {allowed}{it}}}"));
    send("/good").down("cannot connect");
    for path in OUTSIDE {
        send(path).error("not in a directory for secrets");
    }
    must(&[], &format!("mkfifo {allowed}/fifo"));
    send("/fifo").error("not a file");
    send("/missing").error("each node needs this file");
}

#[test]
fn the_document_runs_only_what_the_node_allows() {
    let (_home, allowed) = directories();
    let verdict = |listed: &str, line: &str| {
        let policy =
            CommandPolicy { commands: vec![format!("{allowed}{listed}")], user: "a".into() };
        let words: Vec<_> = format!("{allowed}{line}").split(' ').map(str::to_owned).collect();
        permit(&policy, &words).err().unwrap_or_default()
    };
    assert_eq!(verdict("", "/good -w 10% --exclude-type=tmpfs --"), "");
    for path in OUTSIDE {
        assert!(verdict("", path).contains("not allowed"), "{path}");
    }
    for line in ["/negate a", "/alias a", "/good --extra-opts=@a", "/good --inp a", "/good $(a)"] {
        assert!(verdict("", line).contains("could run code"), "{line}");
    }
    assert_eq!(verdict("/negate", "/negate a"), "");
    assert!(verdict("", "/missing").contains("install it"));
    must(&[], &format!("chmod o+w {allowed}/good"));
    assert!(verdict("", "/good").contains("all users"));
}
