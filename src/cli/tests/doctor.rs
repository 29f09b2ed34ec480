//! Tests of the findings of `quorate doctor`, their severity, and the predicted effect of each
//! possible failure.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_cli::commands::doctor::facts::{Daemon, Facts};
use quorate_cli::commands::doctor::findings::Diagnosis;
use quorate_cli::commands::doctor::names::ResolverSetup;
use quorate_cli::commands::doctor::render::{page, problems};
use quorate_cli::terminal::style::Style;
use quorate_protocol::types::NodeId;
use quorate_settings::node::NodeSettings;
use quorate_setup::inspect::{FileFacts, Found, Purpose, Space, Start};
use quorate_system::failure::{Exit, Failure};
use quorate_system::installation::with_paths;
use quorate_wire::codes::Code;
use quorate_wire::control::{
    AlarmReport, ClockReport, FactsReport, LinkState, PeerReport, RankingReport, RoomReport,
    SaidReport, StatusReport, TimingReport, WritesReport,
};
use quorate_wire::findings::{Finding, Weight};
use test_common::generated::{assert_snapshot, assert_snapshot_of_cases};

use super::reports::{alone, assessed, follower, full_disk, peer};

/// Returns the report about a voter `id` that receives messages from all the nodes in `others`.
fn connected_peer(id: &str, others: &[&str]) -> PeerReport {
    PeerReport { hears: others.iter().map(|other| (*other).into()).collect(), ..peer(id) }
}

/// Returns the status of the follower bravo in a cluster of three fully connected voters.
fn status() -> StatusReport {
    let peers = vec![
        connected_peer("alpha", &["bravo", "charlie"]),
        connected_peer("charlie", &["alpha", "bravo"]),
    ];
    let ranking = RankingReport { automatic: true, ..RankingReport::default() };
    StatusReport { peers, ranking, ..follower() }
}

/// Returns the report of bravo's daemon in a healthy cluster of three nodes.
fn report() -> FactsReport {
    FactsReport {
        status: status(),
        member: Some("voter".into()),
        address: Some("bravo.example.net:9901".into()),
        listens: "0.0.0.0:9901".into(),
        speaks: "version 1".into(),
        understands: true,
        timing: TimingReport {
            heartbeat_us: 500_000,
            dead_after_us: 4_000_000,
            stop_us: 500_000,
            drift_ppm: 10_000,
            stagger_us: 50_000,
            adapt_us: None,
        },
        writes: WritesReport {
            count: 9,
            last_us: 900,
            median_us: 1_000,
            worst_us: 9_000,
            under_way_ms: None,
        },
        alarms: BTreeMap::new(),
        files_max: Some(1_024),
        locked_max: None,
        user: 0,
        has_guard: false,
        uncontained: Vec::new(),
        obstacles: Vec::new(),
        ignored: Vec::new(),
    }
}

/// Returns the facts about a file that exists, belongs to root, and has the permissions `mode`.
fn file(purpose: Purpose, mode: u32) -> FileFacts {
    let path = PathBuf::from(format!("/somewhere/{purpose:?}"));
    FileFacts { purpose, path, found: Found::Thing { is_right_kind: true, mode, user: 0 } }
}

/// Returns the facts about a correctly set up machine whose daemon is in the state `daemon`.
fn facts_of(daemon: Daemon) -> Facts {
    Facts {
        daemon,
        files: vec![
            file(Purpose::Config, 0o644),
            file(Purpose::Directory, 0o700),
            file(Purpose::State, 0o600),
            file(Purpose::Key, 0o600),
            file(Purpose::Socket, 0o660),
        ],
        settings: Ok(NodeSettings::new(NodeId::new("bravo").unwrap())),
        refused_programs: Vec::new(),
        machine: Vec::new(),
        space: Ok(Space { free_bytes: 1 << 30, free_files: Some(9_999) }),
    }
}

/// Returns the facts about a healthy node, after `change` has modified the daemon's report.
pub(super) fn facts(change: impl FnOnce(&mut FactsReport)) -> Facts {
    let mut report = report();
    change(&mut report);
    report.status = assessed(report.status);
    facts_of(Daemon::Up(Box::new(report)))
}

/// Returns the severity and the code of each finding that `doctor` derives from `facts`.
fn found(facts: &Facts) -> Vec<(Weight, &'static str)> {
    Diagnosis::of(facts)
        .findings
        .iter()
        .map(|finding| (finding.weight, Code::find(&finding.code).unwrap().name()))
        .collect()
}

/// Returns the message of the first finding with `code`.
fn message(facts: &Facts, code: &str) -> String {
    let findings: Vec<Finding> = Diagnosis::of(facts).findings;
    let finding = findings.iter().find(|finding| finding.code.as_str() == code);
    finding.unwrap_or_else(|| panic!("no {code} in {findings:?}")).message.clone()
}

/// Compares the whole output of `doctor --all` with a snapshot. The path of the manual's directory
/// is replaced by `MANUAL`.
#[track_caller]
fn assert_page(snapshot: &str, facts: &Facts) {
    let manual = with_paths("index.md").replace("/index.md", "");
    let page = page(facts, &Diagnosis::of(facts), Style::PLAIN);
    assert_snapshot(snapshot, &page.replace(&manual, "MANUAL"));
}

/// Compares the predicted outcome of each possible failure with a snapshot.
#[track_caller]
fn assert_outlook(snapshot: &str, facts: &Facts) {
    let outlook = Diagnosis::of(facts).outlook;
    assert_snapshot_of_cases(snapshot, outlook.iter().map(|it| (&it.event, &it.outcome)));
}

/// Compares the messages of all findings with a snapshot.
#[track_caller]
fn assert_messages(snapshot: &str, facts: &Facts) {
    let findings = Diagnosis::of(facts).findings;
    assert_snapshot_of_cases(snapshot, findings.iter().map(|it| (&it.code, &it.message)));
}

#[test]
fn low_space_is_one_finding_whether_or_not_the_daemon_has_noticed_it() {
    let found_with = |free_bytes, free_files, room: Option<RoomReport>| {
        let space = Ok(Space { free_bytes, free_files });
        found(&Facts { space, ..facts(|it| it.status.room = room) })
    };
    let low = [(Weight::Warning, "space-low")];

    // Space counts as low if less than 64 MiB or fewer than 100 inodes are free.
    assert_eq!(found_with(64 << 20, Some(100), None), []);
    assert_eq!(found_with((64 << 20) - 1, None, None), low);
    assert_eq!(found_with(1 << 40, Some(99), None), low);
    assert_eq!(found_with(0, None, Some(RoomReport { refusal: None, ..full_disk() })), low);
}

#[test]
fn a_lack_of_file_descriptors_gets_its_own_advice() {
    let error = rustix::io::Errno::MFILE.into();
    let refusal = Some(Failure::of_system(Exit::InputOutput, "cannot write", &error).message);
    let room = RoomReport { scarcity: None, refusal, ..full_disk() };
    let status = assessed(StatusReport { room: Some(room), ..report().status });
    let finding = status.findings.iter().find(|it| it.code.as_str() == "disk-bad").unwrap();
    assert_eq!(finding.advice, "on bravo, raise the limit of open files (ulimit -n)");
}

#[test]
fn a_healthy_cluster_has_no_findings_and_survives_any_single_failure() {
    let facts = facts(|_| {});
    let diagnosis = Diagnosis::of(&facts);

    assert_eq!(found(&facts), []);
    assert!(diagnosis.is_healthy());
    assert!(diagnosis.outlook.iter().all(|it| !it.is_fatal));
    assert_outlook("doctor/healthy_outlook", &facts);

    let page = page(&facts, &diagnosis, Style::PLAIN);
    assert_snapshot("doctor/healthy", &page);
    assert!(page.lines().all(|line| line.chars().count() <= 110), "{page}");
}

#[test]
fn a_witness_counts_as_a_voter_but_never_takes_over() {
    let facts = facts(|report| report.status.peers[1].role = "witness".into());
    assert_outlook("doctor/witness_outlook", &facts);
}

#[test]
fn an_unreachable_node_is_one_finding_and_makes_the_next_failure_fatal() {
    let facts = facts(|report| {
        report.status.peers[1].heard = false;
        report.status.peers[1].hears_us = None;
        report.status.peers[1].link = "connection refused".into();
        report.status.peers[1].link_state = LinkState::Refused;
        report.status.peers[0].hears = vec!["bravo".into()];
    });

    let wanted = [(Weight::Problem, "node-silent"), (Weight::Warning, "one-failure")];
    assert_eq!(found(&facts), wanted);
    assert_page("doctor/silent_node", &facts);
}

#[test]
fn two_voters_tolerate_no_failure_which_is_only_a_notice() {
    let facts = facts(|report| {
        report.status.peers = vec![connected_peer("alpha", &["bravo"])];
        report.status.quorum.have = 2;
    });

    assert_eq!(found(&facts), [(Weight::Notice, "one-failure")]);
    assert!(Diagnosis::of(&facts).is_healthy());
}

#[test]
fn a_missing_quorum_and_a_missing_master_are_both_reported() {
    let facts = facts(|report| report.status = alone());
    let codes: Vec<_> = found(&facts).into_iter().map(|(_, code)| code).collect();
    assert!(codes.contains(&"no-quorum") && codes.contains(&"no-master"), "{codes:?}");
}

#[test]
fn clock_drift_latency_disk_speed_and_limits_are_rated_by_their_thresholds() {
    let with_peer =
        |change: fn(&mut PeerReport)| facts(|report| change(&mut report.status.peers[0]));
    let with_report = |change: fn(&mut FactsReport)| facts(change);

    for (facts, wanted) in [
        // The cluster tolerates a clock drift of 10,000 ppm, and `doctor` warns above 5,000 ppm. It
        // counts only the drift that is certain: the measured drift (`off_ppm`) less the
        // uncertainty (`within_ppm`). That is 4,950 ppm in the first case, and 5,050 ppm in the
        // second.
        (with_peer(|it| it.clock = Some(ClockReport { off_ppm: -5_900, within_ppm: 950 })), None),
        (
            with_peer(|it| it.clock = Some(ClockReport { off_ppm: -5_900, within_ppm: 850 })),
            Some((Weight::Warning, "clock-off")),
        ),
        (
            with_peer(|peer| {
                peer.clock = Some(ClockReport { off_ppm: 30_000, within_ppm: 9 });
                peer.clock_deviant = true;
            }),
            Some((Weight::Problem, "clock-off")),
        ),
        // The test's timing tolerates round trips of up to 500 ms. A round trip above 250 ms is a
        // warning, and one above 500 ms is a problem.
        (with_peer(|it| it.round_trip_us = Some(249_000)), None),
        (with_peer(|it| it.round_trip_us = Some(251_000)), Some((Weight::Warning, "far-apart"))),
        (with_peer(|it| it.round_trip_us = Some(501_000)), Some((Weight::Problem, "far-apart"))),
        // `dead_after` is 4 s here. A disk write is slow if it takes more than a quarter of that.
        (with_report(|it| it.writes.worst_us = 999_000), None),
        (with_report(|it| it.writes.worst_us = 1_100_000), Some((Weight::Notice, "disk-slow"))),
        (with_report(|it| it.writes.median_us = 1_100_000), Some((Weight::Warning, "disk-slow"))),
        (with_report(|it| it.status.storage_failed = true), Some((Weight::Problem, "disk-bad"))),
        (with_report(|it| it.files_max = Some(100)), Some((Weight::Warning, "limits-low"))),
        // A low limit on locked memory is reported even for a daemon that runs as root. Being root
        // does not lift that limit; only the capability `CAP_IPC_LOCK` does.
        (with_report(|it| it.locked_max = Some(65_536)), Some((Weight::Notice, "limits-low"))),
    ] {
        let found = found(&facts);
        // Ignore the finding "file-wrong", because it depends on who runs the test. `doctor`
        // reports it if the files do not belong to the daemon's user, and the mock files always
        // belong to root.
        let found: Vec<_> = found.into_iter().filter(|(_, code)| *code != "file-wrong").collect();
        assert_eq!(found, Vec::from_iter(wanted), "{facts:?}");
    }
}

#[test]
fn a_peer_with_another_release_address_or_unknown_messages_causes_only_notices() {
    let said =
        |change: fn(&mut SaidReport)| facts(|report| change(&mut report.status.peers[0].said));

    let same = said(|said| said.release = Some("0.1.0".into()));
    assert_eq!(found(&same), []);

    let other = said(|said| said.release = Some("0.2.0".into()));
    assert_eq!(found(&other), [(Weight::Notice, "releases-differ")]);
    assert_messages("doctor/other_release", &other);

    let newer = said(|said| {
        said.passed_over = 3;
        said.unknown = Some("gossip".into());
    });
    assert_eq!(found(&newer), [(Weight::Notice, "newer-words")]);

    let moved = said(|said| said.address = Some("10.0.0.9:9901".into()));
    assert_eq!(found(&moved), [(Weight::Notice, "other-address")]);
    assert_messages("doctor/other_address", &moved);
}

#[test]
fn obstacles_to_mastership_and_recent_alarms_are_reported() {
    let facts = facts(|report| {
        report.status.objections = vec!["health: the database is down".into()];
        report.status.hold_off_left_ms = Some(9_000);
        report.status.ranking.automatic = false;
        report.status.watchdog = Some("not armed: the device is busy".into());

        let lately = AlarmReport { count: 2, last_ms: 5_000 };
        let long_ago = AlarmReport { count: 2, last_ms: 4_000_000 };
        report.alarms.insert("alarm-stall".into(), lately);
        report.alarms.insert("alarm-clock-rate".into(), long_ago);
    });

    // The report has a recent alarm and an old one. Only the recent alarm produces a finding,
    // "alarms-lately". The four "held-back" findings come from the four fields of `report.status`
    // that were set above.
    let wanted = [
        (Weight::Warning, "held-back"),
        (Weight::Warning, "alarms-lately"),
        (Weight::Notice, "held-back"),
        (Weight::Notice, "held-back"),
        (Weight::Notice, "held-back"),
    ];
    assert_eq!(found(&facts), wanted);
    assert_messages("doctor/held_back", &facts);
}

#[test]
fn programs_without_a_control_group_and_ignored_settings_are_notices() {
    let run = "process 7 (quorate run -- /bin/writer)";
    let uncontained = facts(|report| report.uncontained = vec![run.into()]);
    assert_eq!(found(&uncontained), [(Weight::Notice, "no-control-group")]);
    assert!(message(&uncontained, "no-control-group").contains(run));

    let text = "`failback` has no effect";
    let ignored = facts(|report| report.ignored = vec![text.into()]);
    assert_eq!(found(&ignored), [(Weight::Notice, "setting-ignored")]);
    assert_eq!(message(&ignored, "setting-ignored"), text);
}

#[test]
fn an_identity_problem_is_reported_with_the_message_of_the_daemon() {
    let text = "two processes use the key of alpha, at here and there: neither counts";
    let facts = facts(|report| report.status.identity_problems = vec![text.into()]);
    assert_eq!(found(&facts), [(Weight::Problem, "identity-doubted")]);
    assert_eq!(message(&facts, "identity-doubted"), text);
}

#[test]
fn a_forced_recovery_of_the_cluster_is_reported_as_a_notice() {
    let facts = facts(|report| report.status.forced = Some("generation 2".into()));
    assert_eq!(found(&facts), [(Weight::Notice, "recovered")]);
    assert_messages("doctor/recovered", &facts);
}

#[test]
fn missing_files_and_wrong_types_permissions_or_owners_are_problems() {
    for purpose in [Purpose::Config, Purpose::Directory, Purpose::State, Purpose::Key] {
        let things = [
            Found::Nothing,
            Found::Thing { is_right_kind: false, mode: 0o600, user: 0 },
            Found::Thing { is_right_kind: true, mode: 0o666, user: 0 },
            Found::Thing { is_right_kind: true, mode: 0o600, user: 4_711 },
        ];

        for thing in things {
            let mut facts = facts(|_| {});
            let file = facts.files.iter_mut().find(|file| file.purpose == purpose).unwrap();
            file.found = thing;
            assert_eq!(found(&facts), [(Weight::Problem, "file-wrong")], "{facts:?}");
        }
    }

    // A file that `doctor` is not allowed to examine causes only a notice.
    let mut facts = facts(|_| {});
    let key_file = &mut facts.files[3];
    key_file.found = Found::Hidden("permission denied".into());
    assert_eq!(found(&facts), [(Weight::Notice, "file-wrong")]);
}

#[test]
fn file_owners_are_not_checked_while_the_user_of_the_daemon_is_unknown() {
    let mut facts = facts_of(Daemon::Unexpected("permission denied".into()));
    let state_directory = &mut facts.files[1];
    state_directory.found = Found::Thing { is_right_kind: true, mode: 0o700, user: 4_711 };
    assert_eq!(found(&facts), [(Weight::Problem, "daemon-odd")]);
}

#[test]
fn startup_and_configuration_problems_are_found_without_a_working_daemon() {
    let down = || {
        let start = Start {
            state: Err("it is damaged".into()),
            belongs: Err("it was written elsewhere".into()),
            keys: Ok(()),
            listen: Err("another program listens".into()),
        };
        let mut facts = facts_of(Daemon::Down("nobody answers".into(), Box::new(start)));
        // Remove the socket, which does not exist while the daemon is down.
        facts.files.pop();
        facts
    };
    let problem = |code| (Weight::Problem, code);

    assert_eq!(
        found(&down()),
        [
            problem("cannot-start"),
            problem("cannot-start"),
            problem("cannot-start"),
            problem("daemon-down")
        ]
    );
    assert_page("doctor/daemon_down", &down());

    let mut misconfigured = facts_of(Daemon::Unexpected("it speaks another language".into()));
    misconfigured.settings = Err("node.yaml:3:1: unknown key".into());
    misconfigured.refused_programs = vec![("hooks.master".into(), "others may write it".into())];
    assert_eq!(
        found(&misconfigured),
        [problem("config-wrong"), problem("config-wrong"), problem("daemon-odd")]
    );
}

#[test]
fn the_output_grows_linearly_with_the_number_of_observers() {
    let length = |observers: usize| {
        let observer =
            |number| PeerReport { role: "observer".into(), ..connected_peer(number, &["bravo"]) };
        let names: Vec<String> = (0..observers).map(|number| format!("o{number:04}")).collect();
        let facts = facts(|report| {
            report.status.peers.extend(names.iter().map(|name| observer(name)));
        });
        page(&facts, &Diagnosis::of(&facts), Style::PLAIN).len()
    };

    let none = length(0);
    let some = length(500);
    let twice = length(1000);
    assert!(twice - none <= 2 * (some - none), "{none}, {some}, {twice} bytes");
}

#[test]
fn a_name_that_only_other_programs_resolve_is_explained() {
    let resolv_conf =
        "# by hand\nnameserver 10.0.0.53\nsearch old.test\nsearch shop.test corp.test\n";
    let nsswitch_conf =
        "passwd: files\nhosts: files mdns4_minimal [NOTFOUND=return] dns myhostname\n";

    let setup = ResolverSetup::of(resolv_conf, nsswitch_conf);
    assert_eq!(setup.search, ["shop.test", "corp.test"]);
    assert_eq!(setup.services, ["mdns4_minimal", "myhostname"]);

    let plain = ResolverSetup::of(resolv_conf, "hosts: files dns\n");
    let in_corp = |name: &str| name == "db.site.corp.test";
    // Each case is (resolver setup, address that does not resolve, substring of the expected
    // advice).
    let cases = [
        (&plain, "db.site:9901", Some("quorate node set db address=db.site.corp.test:9901")),
        (&plain, "db.elsewhere:9901", None),
        (&plain, "db:9901", None),
        (&plain, "pi.local:9901", Some("/etc/hosts")),
        (&setup, "db:9901", Some("/etc/hosts")),
    ];

    for (setup, address, advice) in cases {
        let found = setup.why_unresolved("db", address, in_corp);
        assert_eq!(found.is_some(), advice.is_some(), "{address}: {found:?}");
        let advised = found.map(|finding| finding.advice).unwrap_or_default();
        assert!(advised.contains(advice.unwrap_or_default()), "{address}: {advised}");
    }
}

#[test]
fn findings_caused_by_other_findings_are_printed_only_with_the_all_option() {
    let facts = facts(|report| {
        report.status.storage_failed = true;
        report.status.vote_ready = Some(false);
    });

    let diagnosis = Diagnosis::of(&facts);
    let short = problems(&facts, &diagnosis, Style::PLAIN);
    let long = page(&facts, &diagnosis, Style::PLAIN);

    assert!(short.contains("(disk-bad)") && !short.contains("(cannot-vote)"), "{short}");
    assert!(long.contains("(cannot-vote)"), "{long}");
    assert_snapshot_of_cases("doctor/consequences", [("doctor", short), ("doctor --all", long)]);
}

#[test]
fn by_default_only_problems_are_printed_and_notices_are_counted() {
    let text = |facts: &Facts| problems(facts, &Diagnosis::of(facts), Style::PLAIN);
    let mut recovered = facts(|report| report.status.forced = Some("generation 2".into()));
    let notice = text(&recovered);
    recovered.settings = Err("node.yaml:2:1: unknown key".into());

    let cases = [
        ("nothing", text(&facts(|_| {}))),
        ("a notice", notice),
        ("a notice and a problem", text(&recovered)),
    ];
    assert_snapshot_of_cases("doctor/short", cases);
}
