//! Tests of the `ping` probe, and of probes that a node is not allowed or not able to run. Such a
//! probe ends with an error, and never reports an outage (M6).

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

/// Removes `capability` from the effective set of the current thread.
fn drop_capability(capability: CapabilitySet) {
    let mut sets = capabilities(None).unwrap();
    sets.effective.remove(capability);
    set_capabilities(None, sets).unwrap();
}

#[test]
fn ping_works_through_a_raw_or_a_ping_socket_or_says_how_to_allow_it() {
    if !is_isolated() {
        return;
    }

    let set_sysctl =
        |name: &str, value| fs::write(format!("/proc/sys/net/ipv4/{name}"), value).unwrap();
    let assert_ping_works = || {
        set_sysctl("icmp_echo_ignore_all", "0");
        probe("ping: 127.0.0.2").up("reply from 127.0.0.2");
        probe("ping: '::1'").up("reply from ::1");
        probe("ping: 10.0.0.1").down("cannot ping 10.0.0.1");

        // With IPv4 echo requests ignored, only a target that also has an IPv6 address is up.
        set_sysctl("icmp_echo_ignore_all", "1");
        probe("ping: 127.0.0.1, timeout: 100ms").down("no reply");
        probe("ping: both.localhost").up("reply from ::1");
    };

    assert_ping_works();

    // Without raw sockets, the probe needs a ping socket, which `ping_group_range` must allow.
    drop_capability(CapabilitySet::NET_RAW);
    probe("ping: 127.0.0.1").error("net.ipv4.ping_group_range");

    set_sysctl("ping_group_range", "0 0");
    assert_ping_works();
}

#[test]
fn ping_warns_of_more_loss_than_expected() {
    if !is_installed("/usr/sbin/nft") || !is_isolated() {
        return;
    }

    let ping =
        |loss: &str| probe(&format!("ping: 127.0.0.2, timeout: 3s, expect: {{loss: {loss}}}"));
    ping("0%").up("reply from 127.0.0.2");

    // The probe sends 20 echo requests. Drop the first 12, which is a loss of 60%. That is above a
    // limit of 55%, but within a limit of 60%.
    must(&[], "nft add table ip lossy");
    must(&[], "nft add chain ip lossy in { type filter hook input priority 0 ; }");
    must(&[], "nft add rule ip lossy in icmp type echo-request icmp sequence 0-11 drop");
    ping("55%").warning("60%");
    ping("60%").up("reply from 127.0.0.2");

    must(&[], "nft add rule ip lossy in icmp type echo-request drop");
    ping("100%").down("no reply");
}

#[test]
fn a_lack_of_file_descriptors_or_privileges_is_an_error_and_not_an_outage() {
    if !is_isolated() {
        return;
    }

    // Without CAP_SETUID, the probe cannot switch to the user 65534 (`nobody`) to run a command.
    // The error must point to the drop-in `checks.conf`.
    drop_capability(CapabilitySet::SETUID);
    let refused = quorate_probe::client::program::account("65534").unwrap_err();
    assert!(refused.contains("checks.conf"), "{refused}");

    // Lower the limit on open files to 3, which stdin, stdout and stderr already use up. The limit
    // is restored before the results are checked.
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

/// Creates a temporary directory with the subdirectories `allowed` and `allowed-not`, and returns
/// it with the path of `allowed`.
///
/// `allowed/link` is a symbolic link into `allowed-not`, and `allowed/alias` points to
/// `allowed/negate`.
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

/// Suffixes that, appended to the path of `allowed`, give a path outside that directory.
const OUTSIDE: [&str; 4] = ["-not/other", "-not/missing", "/../allowed-not/other", "/link"];

#[test]
fn a_check_may_read_only_regular_files_in_the_directories_for_secrets() {
    let (_home, allowed) = directories();
    let context = node(&format!("secrets: [{allowed}]"));
    let send = |suffix: &str| {
        probe_on(&context, &format!("tcp: 127.0.0.1:1, send: {{file: {allowed}{suffix}}}"))
    };

    // `/good` is an allowed file, so the probe gets as far as connecting, which fails because the
    // port is closed. Files outside the allowed directories are rejected before that.
    send("/good").down("cannot connect");
    for path in OUTSIDE {
        send(path).error("not in a directory for secrets");
    }

    must(&[], &format!("mkfifo {allowed}/fifo"));
    send("/fifo").error("not a file");
    send("/missing").error("each node needs this file");
}

#[test]
fn a_check_may_run_only_the_commands_that_the_node_allows() {
    let (_home, allowed) = directories();
    // Returns why the command `line` is rejected, or an empty string if it is allowed. `listed` is
    // the only file or directory that the policy permits. Both `listed` and `line` are relative to
    // the directory `allowed`.
    let rejection = |listed: &str, line: &str| {
        let policy =
            CommandPolicy { commands: vec![format!("{allowed}{listed}")], user: "a".into() };
        let argv: Vec<_> = format!("{allowed}{line}").split(' ').map(str::to_owned).collect();
        permit(&policy, &argv).err().unwrap_or_default()
    };

    assert_eq!(rejection("", "/good -w 10% --exclude-type=tmpfs --"), "");
    for path in OUTSIDE {
        assert!(rejection("", path).contains("not allowed"), "{path}");
    }

    // These commands could run other code, through the program itself or through an argument.
    for line in ["/negate a", "/alias a", "/good --extra-opts=@a", "/good --inp a", "/good $(a)"] {
        assert!(rejection("", line).contains("could run code"), "{line}");
    }

    // A program that can run other code is allowed if the policy lists it by name.
    assert_eq!(rejection("/negate", "/negate a"), "");

    assert!(rejection("", "/missing").contains("install it"));
    must(&[], &format!("chmod o+w {allowed}/good"));
    assert!(rejection("", "/good").contains("all users"));
}
