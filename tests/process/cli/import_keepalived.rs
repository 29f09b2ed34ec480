//! Tests of `quorate import`, which converts a keepalived.conf into quorate's service files and
//! settings.
//!
//! The command prints the converted configuration to stdout, and notes and warnings to stderr.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;

use quorate_settings::service;

use crate::support::command::{Outcome, QUORATE, make_executable, run};
use crate::support::generated::assert_snapshot;
use crate::support::importing::{directory_with, import_in};

/// Writes `files` (name and content) into a temporary directory, and imports the first of them.
fn import_files(files: &[(&str, &[u8])]) -> Outcome {
    let dir = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    let folder = dir.path().to_str().unwrap();
    let (main_file, _) = files[0];
    run(&[], ["env", "-C", folder, QUORATE, "import", main_file])
}

/// Imports a keepalived.conf with the content `text`.
fn import(text: &str) -> Outcome {
    import_files(&[("keepalived.conf", text.as_bytes())])
}

/// Returns a `vrrp_instance` block with one virtual address and the additional `lines`.
fn instance(lines: &str) -> String {
    format!(
        "vrrp_instance VI_1 {{\ninterface eth0\nvirtual_ipaddress {{ 192.0.2.10 }}\n{lines}\n}}\n"
    )
}

/// Asserts that the import succeeded and produced valid service files. stdout must contain each of
/// `lines`, ignoring double quotes. stderr must contain each of `notes`.
#[track_caller]
fn assert_imported(outcome: &Outcome, lines: &[&str], notes: &[&str]) {
    let Outcome { code, stdout, stderr } = outcome;
    assert_eq!(*code, 0, "{stderr}");
    for file in stdout.split("---\n").filter(|file| file.starts_with("# services/")) {
        service::parse("web", file, "").unwrap();
    }

    let stdout = stdout.replace('"', "");
    lines.iter().for_each(|line| assert!(stdout.contains(line), "no `{line}` in:\n{stdout}"));
    notes.iter().for_each(|note| assert!(stderr.contains(note), "no `{note}` in:\n{stderr}"));
}

/// A typical keepalived.conf for a pair of HAProxy machines.
const HAPROXY: &str = "! The usual pair
vrrp_script chk_haproxy {
    script \"killall -0 haproxy\"   # cheap
    interval 2
    weight 2
    fall 3
}
vrrp_instance VI_1
{
    state MASTER
    interface eth0
    priority 101
    authentication {
        auth_pass s3cret
    }
    virtual_ipaddress {
        192.0.2.10/24 label eth0:1
        2001:db8::10 dev eth1 nodad
    }
    track_script { chk_haproxy }
}
";

#[test]
fn an_address_with_a_process_check_becomes_a_service_without_a_script() {
    let outcome = import(HAPROXY);
    let lines = [
        "# services/vi_1.yaml",
        "192.0.2.10/24 dev eth0 label eth0:1",
        "2001:db8::10 dev eth1",
        "health:\n  - {process: haproxy, every: 2s, timeout: 2s, fails: 3, rises: 1}",
        "election: {policy: priority, failback: 2m}",
        "priority=101",
    ];
    // A note such as `:20:` refers to that line of `HAPROXY`.
    let notes = [":20: the weight 2", ":18: not converted: `nodad`", "2 minutes", "witness"];

    assert_imported(&outcome, &lines, &notes);
    assert!(!(outcome.stdout + &outcome.stderr).contains("s3cret"));
}

#[test]
fn encoding_line_endings_and_indentation_do_not_affect_the_import() {
    let windows = format!("\u{feff}{}", HAPROXY.replace('\n', "\r\n").replace("    ", "\t"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1 = [HAPROXY.as_bytes(), b"# caf\xe9"].concat();
    for bytes in [windows.into_bytes(), utf16, latin1] {
        assert_eq!(import_files(&[("k.conf", &bytes)]).printed(), import(HAPROXY).printed());
    }
}

#[test]
fn common_check_commands_become_equivalent_probes_and_others_stay_commands() {
    for (script, probe) in [
        ("/usr/bin/pidof nginx >/dev/null", "{process: nginx,"),
        ("pgrep -x nginx", "{process: nginx,"),
        ("pgrep -f nginx", "{command: [/usr/bin/env, pgrep, -f, nginx]"),
        ("systemctl is-active --quiet nginx.service", "{unit: nginx,"),
        ("nc -z ::1 80", "{tcp: [::1]:80,"),
        ("curl -sf http://localhost/", "expect: {status: [2xx, 3xx]}, redirects: 0"),
        ("curl -sLk https://localhost/", "[2xx, 3xx, 4xx, 5xx]}, insecure: true"),
        ("curl -f -H 'A: b' localhost", "{command: [/usr/bin/env, curl,"),
        ("ss -ltn | grep ':80 '", "{command: [/bin/sh, -c, ss -ltn | grep ':80 ']"),
        ("ss -ltn | grep :80 &>/dev/null", "{command: [/bin/bash, -c,"),
        ("</dev/tcp/127.0.0.1/80", "{command: [/bin/bash, -c,"),
        ("/opt/pidof 'a #b'", "{command: [/opt/pidof, a #b]"),
    ] {
        let text = format!("vrrp_script a {{\nscript \"{script}\"\n}}\n");
        assert_imported(&import(&(text + &instance("track_script {\na\n}"))), &[probe], &[]);
    }
}

#[test]
fn a_unit_started_by_notify_master_becomes_a_step_that_is_checked_only_on_the_master() {
    let text = "vrrp_script a {\nscript \"pidof nginx\"\n}\n".to_owned()
        + &instance(
            "notify_master \"systemctl start nginx\"\nnotify_backup \"systemctl stop nginx\"\n\
             track_script { a }\nnopreempt",
        );
    let lines = ["run:\n  - {unit: nginx}\ncheck:\n  - {process: nginx", "failback: never"];
    assert_imported(&import(&text), &lines, &[]);
}

#[test]
fn notify_scripts_keep_their_arguments_and_their_user() {
    let text = instance(
        "priority 7\nnotify /opt/any db\nnotify_master \"/opt/role up\"\n\
         notify_backup \"/opt/role down\"\nnotify_fault /opt/other",
    );
    let lines = [
        "{start: [/opt/role, up], stop: [/opt/role, down]}",
        "start: [/opt/any, INSTANCE, VI_1, MASTER, 100]",
        "BACKUP, 100], user: db}",
        "backup:\n  - {start: [/opt/role, down]}",
    ];
    assert_imported(&import(&text), &lines, &["not converted: notify_fault", "must exit with 0"]);
}

#[test]
fn the_files_of_master_and_backup_give_the_same_service() {
    let [master, backup] = ["state MASTER\npriority 150", "state BACKUP\npriority 90"].map(|own| {
        let printed = import(&instance(&format!("{own}\nnotify /opt/any"))).printed();
        service::parse("web", printed.split("---\n").next().unwrap(), "").unwrap()
    });
    assert_eq!(master, backup);
}

#[test]
fn a_sync_group_is_one_service_and_crossed_priorities_are_reported() {
    // Returns an instance called `name` with the priority `number`. Its address is `192.0.2.2N`,
    // and the caller replaces `N` by a digit.
    let other = |name: &str, number: u8| {
        instance(&format!("priority {number}")).replace("VI_1", name).replace("10 }", "2N }")
    };
    // `VI_1` and `b` form a group. The instance `c` is separate, and has another priority.
    let text = "vrrp_sync_group G {\ngroup {\nVI_1\nb\n}\n}\n".to_owned()
        + &instance("")
        + &other("b", 100).replace('N', "0")
        + &other("c", 50).replace('N', "1");

    let lines = ["g.yaml", "192.0.2.10 dev eth0", "192.0.2.20 dev eth0\n---\n# services/c.yaml"];
    assert_imported(&import(&text), &lines, &["the priority and preemption of c"]);
}

#[test]
fn includes_parameters_and_conditions_are_followed() {
    // In keepalived.conf, a line with `@NAME` applies only on the host `NAME`, and a line with
    // `@^NAME` on all other hosts.
    let main = "$NET=192.0.2\n@no-such-host $NET=198.51.100\ninclude conf.d/*.conf\ninclude none\n";
    let first = instance("include ../more").replace("192.0.2", "${NET}");
    let files: [(&str, &[u8]); 3] = [
        ("keepalived.conf", main.as_bytes()),
        ("conf.d/a.conf", first.as_bytes()),
        ("more", b"@^no-such-host preempt_delay 300"),
    ];

    let notes = ["keepalived.conf:2: skipped", "keepalived.conf:4: include none"];
    assert_imported(&import_files(&files), &["192.0.2.10 dev", "failback: 5m"], &notes);
}

#[test]
fn an_include_skips_hidden_files_and_tolerates_a_name_that_is_not_utf8() {
    let directory = directory_with(&[
        ("main", "include *.conf"),
        ("a.conf", &instance("")),
        (".hidden.conf", "~SEQ(N, 3) x"),
    ]);
    fs::write(directory.path().join(OsStr::from_bytes(b"caf\xe9.txt")), "").unwrap();

    assert_imported(&import_in(directory.path(), &[], &["main"]), &["192.0.2.10 dev"], &[]);
}

#[test]
fn a_huge_preempt_delay_becomes_the_longest_valid_failback() {
    assert_imported(&import(&instance("preempt_delay 99999999")), &["failback: 8784h"], &[]);
}

#[test]
fn every_unconverted_line_is_reported_with_its_line_number() {
    let text = instance("use_vmac\nnew_keyword 1\ntrack_script { a }\nvirtual_routes {\nx\n}")
        + "virtual_server 192.0.2.10 80 {\nlb_algo rr\n}\nglobal_defs {\nsmtp_server a\n}";
    let outcome = import(&text);
    assert_imported(&outcome, &[], &[":4: ", ":5: ", ":6: ", ":8: ", ":11: ", ":15: "]);
    assert_snapshot("import/keepalived_not_converted", &outcome.stderr);
}

#[test]
fn virtual_routes_become_routes_and_a_link_local_address_may_be_on_two_interfaces() {
    let lines = "virtual_routes {\nsrc 192.0.2.10 to 10.1.0.0/16 via 192.0.2.1 dev eth1\n\
        0.0.0.0/0 gw 192.0.2.1 or 192.0.2.2 table 100\ninet6 default dev eth2 priority 7 mtu 1400\n\
        blackhole 10.2.0.0/16\n}\nvirtual_ipaddress_excluded {\nfe80::1/64\nfe80::1/64 dev eth1\n}";
    let routes = [
        "10.1.0.0/16 via 192.0.2.1 dev eth1 src 192.0.2.10",
        "default via 192.0.2.1 table 100",
        "::/0 dev eth2 metric 7",
        "fe80::1/64 dev eth0",
        "fe80::1/64 dev eth1",
    ];
    let notes = [
        ":6: not converted: `or 192.0.2.2`",
        ":7: not converted: `mtu 1400`",
        ":8: not converted: the route `blackhole",
    ];

    let outcome = import(&instance(lines));
    assert_imported(&outcome, &routes, &notes);
    assert!(!outcome.stderr.contains("an earlier service"), "{}", outcome.stderr);
}

#[test]
fn a_file_that_cannot_be_converted_is_rejected_with_the_location_of_the_problem() {
    import(&instance("").replace("192.0.2.10", "${VIP}")).refused(65, &["conf:3", "template"]);
    import("include keepalived.conf").refused(65, &["conf:1", "refer to itself"]);
    import(&format!("$A=${{A}}${{A}}\n{}", instance("$A"))).refused(65, &["refer to itself"]);
    import(&instance("~SEQ(N, 3) x")).refused(65, &["conf:4", "not supported"]);
    import("virtual_server 192.0.2.1 80 {\n}").refused(65, &["no vrrp_instance", "balancer"]);
}

#[test]
fn a_repeated_keyword_and_an_address_shared_by_two_instances_are_reported() {
    let first = instance("notify_master /bin/one\nnotify_master /bin/two\npriority 1\npriority 2");
    let outcome = import(&(first + &instance("").replace("VI_1", "VI_2")));
    let notes = [
        "keepalived.conf:5: not converted: `notify_master`",
        "keepalived.conf:6: not converted: `priority`",
        "keepalived.conf:9: an earlier service",
        "192.0.2.10",
    ];
    assert_imported(&outcome, &["start: [/bin/one]", "priority=2"], &notes);
}

/// Returns a `vrrp_script` block with the body `definition`, followed by an instance that tracks
/// the script and has the additional `lines`.
fn tracking(definition: &str, lines: &str) -> String {
    format!("vrrp_script a {{\n{definition}\n}}\n")
        + &instance(&format!("track_script {{ a }}\n{lines}"))
}

/// Imports the configuration `text` and returns only the warnings.
///
/// Each of `scripts` (name and content) is first written to a temporary directory as an executable
/// file. `DIR` is a placeholder for that directory, in the inputs and in the result.
fn warnings(text: &str, scripts: &[(&str, &str)]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().to_str().unwrap();
    for (name, text) in scripts {
        fs::write(dir.path().join(name), text.replace("DIR", folder)).unwrap();
        make_executable(dir.path().join(name));
    }

    let outcome = import(&text.replace("DIR", folder));
    assert_imported(&outcome, &[], &[]);

    let lines: Vec<_> = outcome.stderr.lines().filter(|it| it.contains(": warning: ")).collect();
    lines.join("\n").replace(folder, "DIR")
}

/// Returns the warnings from importing a keepalived track script that consists of the shell command
/// `line`. `line` can refer to two other scripts: `DIR/lib` kills keepalived, and `DIR/loop`
/// sources the track script again.
fn warnings_about_line(line: &str) -> String {
    let script = format!("#!/bin/sh\n{line}\n");
    let scripts = [("check", &*script), ("lib", "\n\npkill keepalived"), ("loop", ". DIR/check")];
    warnings(&tracking("script DIR/check", ""), &scripts)
}

#[test]
fn a_script_that_refers_to_keepalived_gets_a_warning_that_does_not_quote_the_script() {
    for line in [
        "mysql -ps3cret || systemctl stop keepalived.service",
        "/etc/init.d/keepalived stop",
        "kill $(cat /var/run/keepalived.pid)",
        "kill `cat /run/vrrp.pid`",
        "kill -TERM ${PPID}",
        "ps ax | grep '[k]eepalived'",
        "UNIT=keepalived",
        "docker stop lb_keepalived_1",
        "grep -q MASTER /tmp/keepalived.data",
        "echo \"down: $(pkill keepalived)\"",
        "echo 'a # b'; sv down \\\n keepalived",
        "echo 'service keepalived stop' | sh",
        "echo x >/etc/keepalived/keepalived.conf",
    ] {
        let found = warnings_about_line(line);
        assert!(found.contains("(DIR/check:2)") && !found.contains("s3cret"), "{line}: {found}");
    }
}

#[test]
fn comments_log_messages_and_user_files_do_not_count_as_references_to_keepalived() {
    for line in [
        "true # systemctl stop keepalived",
        "echo \"$(date) keepalived: down; stopping\" >>/var/log/keepalived.log 2>&1",
        "cd /etc/keepalived && test -e /etc/keepalived/disabled",
        "KEEPALIVED_PORT=80; if [[ $a = 1 && $b = 2 ]]; then n=$(($n + 1)); fi",
        ". DIR/loop",
    ] {
        assert_eq!(warnings_about_line(line), "", "{line}");
    }
}

#[test]
fn the_files_that_a_script_sources_or_calls_are_read_too() {
    for line in [
        ". DIR/lib",
        "source \"$(dirname \"$0\")/lib\"",
        "HERE=$(cd \"$(dirname \"$0\")\" && pwd); ${HERE}/lib",
        "false || sudo -u root timeout 5 bash -x DIR/lib",
        "sh -c 'true && DIR/lib'",
    ] {
        let found = warnings_about_line(line);
        assert!(found.contains("(DIR/lib:3)"), "{line}: {found}");
    }
}

#[test]
fn inline_commands_interpreters_and_the_scripts_of_all_keywords_are_read() {
    let scripts = [("a.py", "import os, b"), ("b.py", "run(['pkill', 'keepalived'])")];
    let balancer = "virtual_server a 1 {\nreal_server b 1 {\nnotify_down \"python DIR/b.py\"\n}\n}";
    for (text, place) in [
        (tracking("script \"pidof keepalived\"", ""), "(this command)"),
        (tracking("script \"/usr/bin/env python3 -u DIR/a.py\"", ""), "(DIR/b.py:1)"),
        (instance("notify_fault \"/bin/sh -c 'pkill keepalived'\""), "(this command)"),
        (instance("") + balancer, "(DIR/b.py:1)"),
    ] {
        let found = warnings(&text, &scripts);
        assert!(found.contains(place), "{text}: {found}");
    }
}

#[test]
fn a_script_that_cannot_be_read_or_executed_gets_a_warning() {
    let large = "#!/bin/sh\n".repeat(30_000);
    let scripts = [("binary", "\x7fELF\0"), ("large", &*large), ("bare", "true")];
    for path in ["DIR/missing", "DIR/binary", "DIR/large", "DIR", "/dev/null", "no-such-program"] {
        let found = warnings(&instance(&format!("notify {path}")), &scripts);
        assert!(found.contains(&format!("cannot read {path}:")), "{found}");
    }

    assert!(warnings(&instance("notify DIR/bare"), &scripts).contains("#!/bin/sh"));
    assert!(warnings_about_line(". DIR/missing").contains("cannot read DIR/missing"));
    assert!(warnings_about_line(". $UNKNOWN/file").contains("DIR/check:2"));
}

#[test]
fn a_link_that_keepalived_ran_under_the_name_of_its_target_gets_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let link = dir.path().join("check");
    std::os::unix::fs::symlink("/bin/true", &link).unwrap();
    let found = warnings(&tracking(&format!("script {}", link.display()), ""), &[]);
    assert!(found.contains("check is a link"), "{found}");
}

#[test]
fn the_import_uses_the_priority_and_preemption_that_keepalived_actually_applied() {
    // keepalived ignores `nopreempt` and `preempt_delay` in some combinations. Each row has the
    // lines of a `vrrp_instance`, and the quorate setting that matches what keepalived really does
    // with them.
    for (lines, setting) in [
        ("state BACKUP\nnopreempt", "failback: never"),
        ("state MASTER\npriority 150\nnopreempt", "failback: 2m"),
        ("state MASTER\npriority 150\npreempt_delay 600", "failback: 2m"),
        ("priority 255\nnopreempt", "failback: 2m"),
        ("state MASTER\npriority 150\nnopreempt\nstrict_mode", "failback: never"),
        ("preempt_delay 600\nstrict_mode", "failback: 2m"),
        ("nopreempt\npreempt", "failback: 2m"),
        ("state MASTER", "priority=255"),
    ] {
        assert_imported(&import(&instance(lines)), &[setting], &[]);
    }
}

#[test]
fn a_check_that_had_another_effect_under_keepalived_gets_a_note() {
    let weighted = |lines| tracking("script /bin/true\nweight -20", lines);
    for (text, note) in [
        (tracking("script /bin/true", ""), "fails on every node"),
        (tracking("script \"/bin/true && false\"", ""), "a shell runs"),
        (weighted(""), "difference of the priorities"),
        (weighted(""), "While no node is healthy"),
        (weighted("") + "global_defs {\nenable_script_security\n}", "never ran it"),
        (weighted("nopreempt"), "`nopreempt`"),
        (weighted("priority 255"), "priority 255"),
        (weighted("") + "vrrp_sync_group G {\ngroup { VI_1 }\n}", "sync group"),
        (instance("track_script { a }") + "vrrp_script a {\nscript /bin/true\n}", "after its use"),
    ] {
        assert_imported(&import(&text), &["health:"], &[note]);
    }
}

#[test]
fn a_probe_has_the_shortest_time_limit_that_applied_under_keepalived() {
    for (definition, timeout) in [
        ("script \"curl -m 10 localhost\"\ninterval 2", "timeout: 2s"),
        ("script \"curl -m 1 localhost\"\ntimeout 5", "timeout: 1s"),
        ("script /bin/true\ninterval 3\ntimeout 0", "timeout: 3s"),
        ("script /bin/true\ninterval 0.3", "timeout: 300ms"),
    ] {
        assert_imported(&import(&tracking(definition, "")), &[timeout], &[]);
    }

    let rare = import(&tracking("script /bin/true\ninterval 300", ""));
    assert_imported(&rare, &["every: 5m, timeout: 2m"], &["`timeout` becomes 120"]);
}

#[test]
fn email_recipients_are_mentioned_only_if_smtp_alert_was_enabled() {
    let globals = "global_defs {\nnotification_email {\nops@example.org\n}\n}\n";
    for (line, is_named) in [("smtp_alert", true), ("smtp_alert off", false), ("", false)] {
        let outcome = import(&(instance(line) + globals));
        assert_imported(&outcome, &[], &["default contacts"]);
        assert_eq!(outcome.stderr.contains("ops@example.org"), is_named);
    }
}

#[test]
fn a_weighted_track_script_beside_a_notify_script_gets_a_warning() {
    for (weight, notify, is_warned) in [
        ("weight 2", "notify /bin/true", true),
        ("weight -2", "notify_master /bin/true", true),
        ("weight 0", "notify /bin/true", false),
        ("", "notify /bin/true", false),
        ("weight 2", "", false),
    ] {
        let script = format!("vrrp_script up {{\nscript \"pidof haproxy\"\n{weight}\n}}\n");
        let outcome = import(&(script + &instance(&format!("track_script {{ up }}\n{notify}"))));
        assert_imported(&outcome, &["health:"], &[]);
        assert_eq!(outcome.stderr.contains("from `health` to `check`"), is_warned, "{outcome:?}");
    }
}

#[test]
fn an_ipv6_address_with_a_prefix_gets_a_note_that_it_is_deprecated() {
    for (address, is_noted) in
        [("fd00::1/64", true), ("fd00::1/128", false), ("fd00::1", false), ("10.0.0.1/8", false)]
    {
        let outcome = import(&instance("").replace("192.0.2.10", address));
        assert_imported(&outcome, &[address], &[]);
        assert_eq!(outcome.stderr.contains("deprecated"), is_noted, "{address}");
    }
}
