//! Tests of service files, and of the `KEY=VALUE` arguments that create and change them.

use std::assert_matches;

use quorate_protocol::runner::program::{SignalTarget, StopRequest, StopSignal};
use quorate_settings::main_service::MainDefinition;
use quorate_settings::service::{self, Service, Step};
use quorate_settings::{masks, node, service_edit};

fn parse(text: &str) -> Service {
    service::parse("web", text, "web.yaml").unwrap_or_else(|why| panic!("{why}\n{text}"))
}

/// Returns `text` as `quorate service set` changes it with `arguments`. If `text` is empty, returns
/// the file that `quorate service add` creates.
fn set(text: &str, arguments: &[&str]) -> String {
    let pair = |word: &&str| word.split_once('=').map(|(key, value)| (key.into(), value.into()));
    let pairs: Vec<(String, String)> = arguments.iter().filter_map(pair).collect();
    let result = if text.is_empty() {
        service_edit::added(&pairs)
    } else {
        service_edit::changed(text, &pairs)
    };
    result.unwrap()
}

#[test]
fn an_address_without_a_prefix_length_gets_32_or_128() {
    let service =
        parse("address: [192.0.2.10, \"2001:db8::10\", 192.0.2.11/24 dev eth1 label eth1:a]");
    let lengths: Vec<_> = service.addresses.iter().map(|address| address.length).collect();
    assert_eq!(lengths, [32, 128, 24]);

    let last = &service.addresses[2];
    assert_eq!((last.interface.as_deref(), last.label.as_deref()), (Some("eth1"), Some("eth1:a")));
}

#[test]
fn only_a_service_file_may_name_quorate_without_a_path() {
    let text = "health: {command: [quorate, version]}\n";
    parse(&set(text, &["run.start=quorate version"]));

    let other_program = service::parse("web", "health: {command: [sh]}", "web.yaml").unwrap_err();
    let other_file = node::parse(&format!("id: alpha\n{text}"), "node.yaml").unwrap_err();
    for error in [other_program, other_file] {
        assert!(error.to_string().contains("absolute"), "{error}");
    }
}

#[test]
fn a_mistake_is_reported_with_file_line_and_remedy() {
    for (text, place, expected) in [
        ("stop: 5s\nadress: 192.0.2.10\n", "web.yaml:2:1", "did you mean `address`"),
        (
            "address:\n  - 192.0.2.10\n  - 192.0.2.300\n",
            "web.yaml:3:5",
            "such as \"192.0.2.10 dev eth0\"",
        ),
        ("address: [192.0.2.10, 192.0.2.10/24]", "web.yaml:1:23", "listed twice"),
        ("address: 192.0.2.10/33", "web.yaml:1:10", "1 to 32"),
        ("address: 224.0.0.18", "web.yaml:1:10", "no interface can take over"),
        ("address: \"2001:db8::1 label a\"", "web.yaml:1:10", "only an IPv4 address"),
        (
            "run:\n  - {unit: nginx, user: shop}\n",
            "web.yaml:2:",
            "cannot be used together with `unit`",
        ),
        ("run: {unit: --now}", "web.yaml:1:13", "write one like nginx"),
        ("run: {unit: quorate.service}", "web.yaml:1:", "quorate cannot run itself"),
        ("run: {command: [worker]}", "web.yaml:1:17", "write the full path"),
        ("run: {check: [/bin/true]}", "web.yaml:1:6", "add `unit`, `command`, or `start`"),
        ("health: {tcp: \"a:1\", user: shop}", "web.yaml:1:", "has no effect"),
        ("health: {tcp: \"a:1\", on_fail: down}", "web.yaml:1:", "to `check`"),
        ("address: [fe80::1 dev a, fe80::1]", "web.yaml:1:26", "listed twice"),
        ("address: [fd00::1 dev a, fd00::1 dev b]", "web.yaml:1:26", "listed twice"),
        ("health: {tcp: \"a:1\", resident: true}", "web.yaml:1:", "only a `command`"),
        ("run: {start: [/bin/true], resident: true}", "web.yaml:1:", "only `check`"),
        ("route: default", "web.yaml:1:8", "needs `via` or `dev`"),
        ("route: 10.0.0.1/8 dev a", "web.yaml:1:8", "not the first address"),
        ("route: 10.0.0.0/8 via fd00::1", "web.yaml:1:8", "mixes"),
        ("route: default via fe80::1", "web.yaml:1:8", "needs `dev`"),
        ("route: default dev a table 255", "web.yaml:1:8", "`table` needs"),
        ("route: [default dev a, 0.0.0.0/0 dev b]", "web.yaml:1:24", "listed twice"),
        ("stop: 5s", "web.yaml", "add `address`, `run`"),
    ] {
        let shown = service::parse("web", text, "web.yaml").expect_err(text).to_string();
        assert!(shown.starts_with(place) && shown.contains(expected), "{text}: {shown}");
    }
}

#[test]
fn the_digest_depends_on_values_and_not_on_layout_or_interfaces() {
    let digest = |text| parse(text).digest;
    let plain = digest("address: 192.0.2.10\nrun: {unit: nginx, timeout: 5s}\n");

    let same =
        "# ours\nrun:\n  - timeout: 5s\n    unit: \"nginx\"\naddress: [192.0.2.10/32 dev ens3]\n";
    assert_eq!(plain, digest(same));
    assert_ne!(plain, digest("address: 192.0.2.11\nrun: {unit: nginx, timeout: 5s}\n"));
    assert_ne!(digest("run: [{unit: a}, {unit: b}]"), digest("run: [{unit: b}, {unit: a}]"));
}

#[test]
fn routes_affect_the_digest_but_their_interfaces_do_not() {
    let digest = |text| parse(text).digest;
    assert_eq!(digest("address: 192.0.2.10"), "250a5085", "as in release 0.9.0");

    let plain = digest("route: default via 192.0.2.1");
    assert_eq!(plain, digest("route: [0.0.0.0/0 dev ens3 via 192.0.2.1 table main]"));
    assert_ne!(plain, digest("route: default via 192.0.2.2"));
    assert_ne!(plain, digest("route: default via 192.0.2.1 metric 1"));
}

#[test]
fn a_repeated_key_or_another_kind_of_step_begins_the_next_item() {
    let arguments = [
        "address=192.0.2.10,192.0.2.11",
        "address=2001:db8::10",
        "run.start=/bin/up now",
        "run.stop=/bin/down",
        "run.unit=nginx",
        "run.command=/bin/worker",
        "run.user=shop",
        "check.tcp=127.0.0.1:80",
        "check.fails=5",
    ];

    let service = parse(&set("", &arguments));

    assert_eq!(service.addresses.len(), 3);
    let shown: Vec<_> = service.run.iter().map(Step::to_string).collect();
    assert_eq!(shown, ["/bin/up", "unit nginx", "/bin/worker"]);
    assert_matches!(&service.run[2], Step::Command { user: Some(user), .. } if user == "shop");
    assert_eq!((service.checks.len(), service.checks[0].fails), (1, 5));
}

#[test]
fn setting_a_key_leaves_the_other_lines_as_they_are() {
    let text = "# the shop\naddress:\n  - 192.0.2.10\n\n# slow\nstop: 5m  # at least\ncheck: \
        {tcp: \"a:1\"}\n";

    let changed = set(text, &["address=192.0.2.11", "check.fails=3", "on_fail=alert"]);
    let expected = "# the shop\naddress:\n  - 192.0.2.11\n\n# slow\nstop: 5m  # at least\n\
                    check: {tcp: \"a:1\", fails: 3}\non_fail: alert\n";
    assert_eq!(changed, expected);

    // An empty value removes a key. Further arguments then build a new value.
    assert!(!set(text, &["stop="]).contains("stop"));
    assert!(set(text, &["check=", "check.ping=b"]).ends_with("check: {ping: b}\n"));
}

#[test]
fn health_probes_for_steps_that_run_only_on_the_master_are_detected() {
    // Each case is a service file, and the number of its `health` probes that can pass only on the
    // master. Such a probe looks for a process or unit that only the master starts: one that is
    // listed under `run`, but not under `backup`.
    for (text, count) in [
        ("{run: nginx.service, health: [{process: nginx}, {unit: nginx}, {process: other}]}", 2),
        ("{run: {command: [/bin/shop]}, health: {process: shop}}", 1),
        ("{run: {command: [/bin/a]}, backup: {command: [/bin/a, b]}, health: {process: a}}", 0),
        ("{run: nginx, check: {process: nginx}}", 0),
    ] {
        assert_eq!(parse(text).health_of_own_steps().count(), count, "{text}");
    }
}

#[test]
fn a_plausible_but_unknown_key_is_rejected_with_the_correct_key() {
    let guesses = [
        ("systemd: nginx", "`run.unit`"),
        ("openrc: nginx", "`run.unit`"),
        ("command: [/bin/worker]", "`run.command`"),
        ("env: {A: b}", "`env_file`"),
        ("run: {command: [/bin/worker], cwd: /srv}", "`run.dir`"),
        ("fails: 3", "`health.fails` or `check.fails`"),
    ];
    for (text, expected) in guesses {
        let refusal = service::parse("web", text, "web.yaml").unwrap_err().to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn the_keys_of_a_program_are_added_changed_and_removed_by_arguments() {
    let added = set("", &["run.command=/w", "run.env.A=007", "run.env.B=b", "run.signal=sigint"]);
    let changes = [
        "run.env.B=",
        "run.env.C=a, b: #c",
        "run.env.D=[1]",
        "run.env.E=1.10",
        "run.signal_to=first",
    ];
    let service = parse(&set(&added, &changes));

    let [Step::Command { setup, stop_request, .. }] = &service.run[..] else { panic!() };
    let variables: Vec<_> = setup.env.iter().map(|(name, it)| format!("{name}={it}")).collect();
    assert_eq!(variables, ["A=007", "C=a, b: #c", "D=[1]", "E=1.10"]);
    assert_eq!(*stop_request, StopRequest { signal: StopSignal::Int, to: SignalTarget::First });
}

#[test]
fn a_key_of_a_program_is_refused_if_it_would_not_work_as_written() {
    parse("run: {command: [/w], env: {PORT: 80, DEBUG: true, EMPTY: ''}}");

    for (step, reason) in [
        ("command: [/w], env: {DEBUG: True}", "put it in quotes"),
        ("command: [/w], env: {QUORATE_TERM: a}", "reserved"),
        ("command: [/w], env: [A=b]", "run.env.NAME=VALUE"),
        ("command: [/w], dir: srv", "not an absolute path"),
        (r#"command: [/w], dir: "a\nb""#, r"is `a\nb`, which"),
        ("command: [/w], signal: STOP", "TERM, INT"),
        ("unit: w, log: /l", "cannot be used together with `unit`"),
        ("start: [/w], env_file: /e", "only a step with `command`"),
    ] {
        let error = service::parse("web", &format!("run: {{{step}}}"), "web.yaml").unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn a_password_in_env_is_masked() {
    let text =
        "run: {command: [/w], env: {DB_PASS: hunter2, DB: 'db://a:hunter2@b', QUEUE: orders}}";
    let masked = masks::masked_service(text);
    assert!(!masked.contains("hunter2") && masked.contains("orders"), "{masked}");
    assert_eq!(masks::restored_service(&masked, text).as_deref(), Some(text));
}

#[test]
fn a_service_file_is_recognized_by_aliases_and_by_misplaced_keys_of_a_step() {
    for text in ["command: [/w]", "command: /w\nuser: a\nlog: /l", "unit: nginx", "vip: 192.0.2.1"]
    {
        assert!(service::is_service_file(text), "{text}");
    }
    for text in ["id: a\ncommand: [/w]", "log: {level: debug}", "listen: a:1", "checks: []"] {
        assert!(!service::is_service_file(text), "{text}");
    }
}

/// R302
#[test]
fn a_command_line_lists_the_arguments_that_an_unset_variable_has_emptied() {
    let empty_arguments = |keys: &[&str]| {
        let keys: Vec<_> = keys.iter().map(ToString::to_string).collect();
        MainDefinition::parse(&keys, vec!["worker".to_owned()]).unwrap().empty_arguments
    };

    for key in ["address=", "stop=", "check=", "address=192.0.2.1,", "address=[]", "route=,"] {
        assert_eq!(empty_arguments(&[key]), [key]);
    }
    assert_eq!(empty_arguments(&["address=\r", "stop=1m", "health="]), ["address=", "health="]);

    let complete = ["address=192.0.2.1,192.0.2.2", "stop=1m", "run.env.PREFIX="];
    assert_eq!(empty_arguments(&complete), Vec::<String>::new());
}
