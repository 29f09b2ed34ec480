//! The findings of `quorate doctor`: their severity, and the effect of each possible failure.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_cli::commands::doctor::facts::{Daemon, Facts};
use quorate_cli::commands::doctor::findings::Diagnosis;
use quorate_cli::commands::doctor::names::ResolverSetup;
use quorate_cli::commands::doctor::render::{page, problems};
use quorate_cli::terminal::style::Style;
use quorate_config::settings::node::NodeSettings;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{
    AlarmReport, ClockReport, FactsReport, LinkState, PeerReport, RankingReport, RoomReport,
    SaidReport, StatusReport, TimingReport, WritesReport,
};
use quorate_config::wire::findings::{Finding, Weight};
use quorate_node::setup::inspect::{FileFacts, Found, Purpose, Space, Start};
use quorate_protocol::types::NodeId;
use quorate_system::installation::with_paths;

use super::reports::{alone, assessed, follower, full_disk, peer};
use test_common::generated::{assert_snapshot, assert_snapshot_of_cases};

/// A voter that hears all others, as each says.
fn whole(id: &str, others: &[&str]) -> PeerReport {
    PeerReport { hears: others.iter().map(|other| (*other).into()).collect(), ..peer(id) }
}

fn status() -> StatusReport {
    let peers = vec![whole("alpha", &["bravo", "charlie"]), whole("charlie", &["alpha", "bravo"])];
    let ranking = RankingReport { automatic: true, ..RankingReport::default() };
    StatusReport { peers, ranking, ..follower() }
}

/// bravo of three, and all is well.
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

fn file(purpose: Purpose, mode: u32) -> FileFacts {
    let path = PathBuf::from(format!("/somewhere/{purpose:?}"));
    FileFacts { purpose, path, found: Found::Thing { is_right_kind: true, mode, user: 0 } }
}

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

pub(super) fn facts(change: impl FnOnce(&mut FactsReport)) -> Facts {
    let mut report = report();
    change(&mut report);
    report.status = assessed(report.status);
    facts_of(Daemon::Up(Box::new(report)))
}

fn found(facts: &Facts) -> Vec<(Weight, &'static str)> {
    Diagnosis::of(facts)
        .findings
        .iter()
        .map(|one| (one.weight, Code::find(&one.code).unwrap().name()))
        .collect()
}

fn message(facts: &Facts, code: &str) -> String {
    let findings: Vec<Finding> = Diagnosis::of(facts).findings;
    let one = findings.iter().find(|one| one.code.as_str() == code);
    one.unwrap_or_else(|| panic!("no {code} in {findings:?}")).message.clone()
}

/// Compares the whole output of `doctor --all`, with `MANUAL` for the directory of the manual.
#[track_caller]
fn assert_page(snapshot: &str, facts: &Facts) {
    let manual = with_paths("index.md").replace("/index.md", "");
    let page = page(facts, &Diagnosis::of(facts), Style::PLAIN);
    assert_snapshot(snapshot, &page.replace(&manual, "MANUAL"));
}

/// Compares each single failure and its outcome.
#[track_caller]
fn assert_outlook(snapshot: &str, facts: &Facts) {
    let outlook = Diagnosis::of(facts).outlook;
    assert_snapshot_of_cases(snapshot, outlook.iter().map(|it| (&it.event, &it.outcome)));
}

/// Compares the message of each finding.
#[track_caller]
fn assert_messages(snapshot: &str, facts: &Facts) {
    let findings = Diagnosis::of(facts).findings;
    assert_snapshot_of_cases(snapshot, findings.iter().map(|it| (&it.code, &it.message)));
}

#[test]
fn low_space_is_one_finding_whether_or_not_the_daemon_has_noticed_it() {
    let with = |free_bytes, free_files, room: Option<RoomReport>| {
        let space = Ok(Space { free_bytes, free_files });
        found(&Facts { space, ..facts(|it| it.status.room = room) })
    };
    let low = [(Weight::Warning, "space-low")];
    assert_eq!(with(64 << 20, Some(100), None), []);
    assert_eq!(with((64 << 20) - 1, None, None), low);
    assert_eq!(with(1 << 40, Some(99), None), low);
    assert_eq!(with(0, None, Some(RoomReport { refusal: None, ..full_disk() })), low);
}

#[test]
fn where_all_is_well_nothing_is_found_and_no_single_failure_is_fatal() {
    let facts = facts(|_| {});
    let diagnosis = Diagnosis::of(&facts);
    assert_eq!(found(&facts), []);
    assert!(diagnosis.is_well());
    assert!(diagnosis.outlook.iter().all(|it| !it.is_fatal));
    assert_outlook("doctor/healthy_outlook", &facts);
    let page = page(&facts, &diagnosis, Style::PLAIN);
    assert_snapshot("doctor/healthy", &page);
    assert!(page.lines().all(|line| line.chars().count() <= 110), "{page}");
}

#[test]
fn a_witness_is_counted_and_never_takes_over() {
    let facts = facts(|report| report.status.peers[1].role = "witness".into());
    assert_outlook("doctor/witness_outlook", &facts);
}

#[test]
fn a_silent_node_is_one_finding_and_makes_the_next_failure_fatal() {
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
fn of_two_voters_that_none_can_be_spared_is_only_said() {
    let facts = facts(|report| {
        report.status.peers = vec![whole("alpha", &["bravo"])];
        report.status.quorum.have = 2;
    });
    assert_eq!(found(&facts), [(Weight::Notice, "one-failure")]);
    assert!(Diagnosis::of(&facts).is_well());
}

#[test]
fn without_quorum_and_master_both_are_problems() {
    let facts = facts(|report| report.status = alone());
    let codes: Vec<_> = found(&facts).into_iter().map(|(_, code)| code).collect();
    assert!(codes.contains(&"no-quorum") && codes.contains(&"no-master"), "{codes:?}");
}

#[test]
fn clocks_distances_disks_and_limits_are_weighed_against_the_timing() {
    let peer = |change: fn(&mut PeerReport)| facts(|report| change(&mut report.status.peers[0]));
    let of = |change: fn(&mut FactsReport)| facts(change);
    for (facts, wanted) in [
        (peer(|p| p.clock = Some(ClockReport { off_ppm: -5_900, within_ppm: 950 })), None),
        (
            peer(|p| p.clock = Some(ClockReport { off_ppm: -5_900, within_ppm: 850 })),
            Some((Weight::Warning, "clock-off")),
        ),
        (
            peer(|p| {
                p.clock = Some(ClockReport { off_ppm: 30_000, within_ppm: 9 });
                p.clock_deviant = true;
            }),
            Some((Weight::Problem, "clock-off")),
        ),
        (peer(|p| p.round_trip_us = Some(249_000)), None),
        (peer(|p| p.round_trip_us = Some(251_000)), Some((Weight::Warning, "far-apart"))),
        (peer(|p| p.round_trip_us = Some(501_000)), Some((Weight::Problem, "far-apart"))),
        (of(|r| r.writes.worst_us = 999_000), None),
        (of(|r| r.writes.worst_us = 1_100_000), Some((Weight::Notice, "disk-slow"))),
        (of(|r| r.writes.median_us = 1_100_000), Some((Weight::Warning, "disk-slow"))),
        (of(|r| r.status.storage_failed = true), Some((Weight::Problem, "disk-bad"))),
        (of(|r| r.files_max = Some(100)), Some((Weight::Warning, "limits-low"))),
        // The daemon reports none where CAP_IPC_LOCK lifts it, which root may lack.
        (of(|r| r.locked_max = Some(65_536)), Some((Weight::Notice, "limits-low"))),
    ] {
        let found = found(&facts);
        // The files here are root's, whoever the daemon is.
        let found: Vec<_> = found.into_iter().filter(|(_, code)| *code != "file-wrong").collect();
        assert_eq!(found, Vec::from_iter(wanted), "{facts:?}");
    }
}

#[test]
fn releases_addresses_and_later_words_are_notices_as_long_as_it_works() {
    let said =
        |change: fn(&mut SaidReport)| facts(|report| change(&mut report.status.peers[0].said));
    let same = said(|said| said.release = Some("0.1.0".into()));
    assert_eq!(found(&same), []);
    let other = said(|said| said.release = Some("0.2.0".into()));
    assert_eq!(found(&other), [(Weight::Notice, "releases-differ")]);
    assert_messages("doctor/other_release", &other);
    let newer = said(|said| (said.passed_over, said.unknown) = (3, Some("gossip".into())));
    assert_eq!(found(&newer), [(Weight::Notice, "newer-words")]);
    let moved = said(|said| said.address = Some("10.0.0.9:9901".into()));
    assert_eq!(found(&moved), [(Weight::Notice, "other-address")]);
    assert_messages("doctor/other_address", &moved);
}

#[test]
fn what_holds_a_node_back_and_what_alarmed_lately_is_told() {
    let facts = facts(|report| {
        report.status.objections = vec!["health: the database is down".into()];
        report.status.hold_off_left_ms = Some(9_000);
        report.status.ranking.automatic = false;
        report.status.watchdog = Some("not armed: the device is busy".into());
        let [lately, long_ago] =
            [5_000, 4_000_000].map(|last_ms| AlarmReport { count: 2, last_ms });
        report.alarms.insert("alarm-stall".into(), lately);
        report.alarms.insert("alarm-clock-rate".into(), long_ago);
    });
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
    let words = "`failback` has no effect";
    let ignored = facts(|report| report.ignored = vec![words.into()]);
    assert_eq!(found(&ignored), [(Weight::Notice, "setting-ignored")]);
    assert_eq!(message(&ignored, "setting-ignored"), words);
}

#[test]
fn an_identity_problem_is_reported_in_its_own_words() {
    let words = "two processes use the key of alpha, at here and there: neither counts";
    let facts = facts(|report| report.status.identity_problems = vec![words.into()]);
    assert_eq!(found(&facts), [(Weight::Problem, "identity-doubted")]);
    assert_eq!(message(&facts, "identity-doubted"), words);
}

#[test]
fn a_cluster_that_was_recovered_by_force_is_named_until_its_document_says_nothing_of_it() {
    let facts = facts(|report| report.status.forced = Some("generation 2".into()));
    assert_eq!(found(&facts), [(Weight::Notice, "recovered")]);
    assert_messages("doctor/recovered", &facts);
}

#[test]
fn files_that_are_open_missing_or_anothers_are_problems() {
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
    let mut facts = facts(|_| {});
    facts.files[3].found = Found::Hidden("permission denied".into());
    assert_eq!(found(&facts), [(Weight::Notice, "file-wrong")]);
}

#[test]
fn no_owner_is_wrong_while_the_user_of_the_daemon_is_unknown() {
    let mut facts = facts_of(Daemon::Unexpected("permission denied".into()));
    facts.files[1].found = Found::Thing { is_right_kind: true, mode: 0o700, user: 4_711 };
    assert_eq!(found(&facts), [(Weight::Problem, "daemon-odd")]);
}

#[test]
fn room_and_settings_are_judged_with_and_without_a_daemon() {
    let down = || {
        let start = Start {
            state: Err("it is damaged".into()),
            belongs: Err("it was written elsewhere".into()),
            keys: Ok(()),
            listen: Err("another program listens".into()),
        };
        let mut facts = facts_of(Daemon::Down("nobody answers".into(), Box::new(start)));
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
    let mut wrong = facts_of(Daemon::Unexpected("it speaks another language".into()));
    wrong.settings = Err("node.yaml:3:1: unknown key".into());
    wrong.refused_programs = vec![("hooks.master".into(), "others may write it".into())];
    assert_eq!(
        found(&wrong),
        [problem("config-wrong"), problem("config-wrong"), problem("daemon-odd")]
    );
}

#[test]
fn the_page_grows_with_the_observers_and_not_with_their_square() {
    let length = |observers: usize| {
        let observer = |number| PeerReport { role: "observer".into(), ..whole(number, &["bravo"]) };
        let names: Vec<String> = (0..observers).map(|number| format!("o{number:04}")).collect();
        let facts = facts(|report| {
            report.status.peers.extend(names.iter().map(|name| observer(name)));
        });
        page(&facts, &Diagnosis::of(&facts), Style::PLAIN).len()
    };
    let [none, some, twice] = [0, 500, 1000].map(length);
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
fn consequences_are_printed_only_with_all() {
    let facts = facts(|report| {
        (report.status.storage_failed, report.status.vote_ready) = (true, Some(false));
    });
    let diagnosis = Diagnosis::of(&facts);
    let short = problems(&facts, &diagnosis, Style::PLAIN);
    let long = page(&facts, &diagnosis, Style::PLAIN);
    assert!(short.contains("(disk-bad)") && !short.contains("(cannot-vote)"), "{short}");
    assert!(long.contains("(cannot-vote)"), "{long}");
    assert_snapshot_of_cases("doctor/consequences", [("doctor", short), ("doctor --all", long)]);
}

#[test]
fn without_all_only_problems_are_printed_and_notices_are_counted() {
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
