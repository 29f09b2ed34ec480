//! The assessment: what "all is well" needs, which cause comes first, and what becomes an incident.

use quorate_alerting::cluster::services::ServiceCondition;
use quorate_alerting::record::Subject;
use quorate_cli::commands::service_watch::check_advice;
use quorate_cli::query::render;
use quorate_cli::terminal::style::Style;
use quorate_config::assessment::{self, SelfReports, older};
use quorate_config::settings::service;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{
    LinkState, OverrideReport, PeerReport, QuorumReport, RankReport, RankingReport, SaidReport,
    StatusReport,
};
use quorate_config::wire::findings::{Effect, Finding, SelfReport};
use quorate_config::wire::frame::Class;
use quorate_config::wire::monitoring::{MonitoringReport, ObstacleReport};
use quorate_config::wire::service_failure::ServiceFailure;
use quorate_config::wire::services::{
    LocalService, ServiceNodeReport, ServiceProblem, ServiceReport, ServiceState,
};
use quorate_monitor::daemon::samples::{sample, service_sample};

use super::reports::{follower, full_disk, peer};
use test_common::generated::{assert_snapshot, assert_snapshot_of_cases};

/// bravo, which follows alpha; all hear each other.
pub(super) fn of(voters: &[&str]) -> StatusReport {
    let others = voters.iter().filter(|id| **id != "bravo");
    let peer = |id: &&str| PeerReport {
        hears: voters.iter().filter(|other| *other != id).map(|id| (*id).into()).collect(),
        said: SaidReport {
            is_calling: true,
            shares_findings: true,
            protocol: Some(1),
            release: Some("0.10.0".into()),
            ..SaidReport::default()
        },
        ..peer(id)
    };
    let rank = |(index, id): (usize, &&str)| RankReport {
        lagging: false,
        id: (*id).into(),
        rank: u32::try_from(index + 1).ok(),
        able: true,
        last_resort: false,
        reason: String::new(),
        priority: 0,
        freshness: None,
        age_ms: 100_000,
    };
    StatusReport {
        version: "0.10.0".into(),
        peers: others.map(peer).collect(),
        quorum: QuorumReport { ok: true, have: voters.len(), need: voters.len() / 2 + 1 },
        ranking: RankingReport {
            next_step: None,
            successor_within_lag: None,
            lag_blocker: None,
            risks: Vec::new(),
            policy: "lowest-id".into(),
            automatic: true,
            nodes: voters.iter().enumerate().map(rank).collect(),
            failback: None,
        },
        ..follower()
    }
}

/// What bravo knows.
struct Scene {
    status: StatusReport,
    reports: SelfReports,
    obstacles: Vec<ObstacleReport>,
}

impl Scene {
    fn of(status: StatusReport) -> Self {
        let ids = status.peers.iter().map(|it| &it.id).chain([&status.node]);
        let reports = ids.map(|id| (id.clone(), SelfReport::default())).collect();
        Self { status, reports, obstacles: Vec::new() }
    }

    /// Three voters, and the service `web` on alpha.
    fn changed(change: impl FnOnce(&mut Self)) -> Self {
        let node = |id: &str| ServiceNodeReport {
            node: id.into(),
            state: Some(ServiceState::Idle),
            digest: Some("1".into()),
            differs: false,
            conflicts: false,
            trial_ms: None,
            has_failed_run: false,
            ready: true,
            obstacle: None,
            problem: None,
            mistake: None,
            probe_limit: None,
            failure: None,
            last_failure: None,
        };
        let web = ServiceReport {
            name: "web".into(),
            state: ServiceState::Running,
            node: Some("alpha".into()),
            since: None,
            addresses: Vec::new(),
            reason: None,
            wanted: Some("1".into()),
            removed: false,
            pending: false,
            nodes: THREE.map(node).into(),
            warnings: Vec::new(),
        };
        let mut scene = Self::of(StatusReport { services: vec![web], ..of(&THREE) });
        change(&mut scene);
        scene
    }

    fn report(&mut self, id: &str) -> &mut SelfReport {
        self.reports.get_mut(id).unwrap()
    }

    fn charlie(&mut self) -> &mut PeerReport {
        &mut self.status.peers[1]
    }

    fn web_on(&mut self, index: usize) -> &mut ServiceNodeReport {
        &mut self.status.services[0].nodes[index]
    }

    /// No node hears `id` any more.
    fn lose(&mut self, id: &str, link_state: LinkState) {
        let status = &mut self.status;
        for peer in &mut status.peers {
            peer.hears.retain(|it| it != id);
            if peer.id == id {
                (peer.heard, peer.hears_us, peer.link_state) = (false, None, link_state);
                peer.said.is_calling = false;
            }
        }
        status.quorum.have -= 1;
        status.quorum.ok = status.quorum.have >= status.quorum.need;
        status.master.take_if(|it| it.id == id);
        let web = &mut status.services[0];
        if status.master.is_none() {
            (web.state, web.node) = (ServiceState::Idle, None);
        }
        let node = web.nodes.iter_mut().find(|it| it.node == id).unwrap();
        (node.problem, node.obstacle) = (Some(ServiceProblem::Unreachable), Some("gone".into()));
    }

    fn fail_disk_of_charlie(&mut self) {
        self.charlie().vote_ready = Some(false);
        let theirs = StatusReport { node: "charlie".into(), storage_failed: true, ..follower() };
        self.report("charlie").findings = assessment::disk(&theirs, None);
    }

    fn assessed(&mut self) -> StatusReport {
        let own = assessment::disk(&self.status, None);
        self.report("bravo").findings.extend(own);
        let mut status = self.status.clone();
        assessment::assess(&mut status, &self.reports, &self.obstacles);
        status
    }

    /// The level, and the ids of the causes.
    fn verdict(mut self) -> (String, Vec<String>) {
        let status = self.assessed();
        let causes = status.findings.iter().filter(|it| it.cause.is_none());
        (
            status.summary.as_ref().unwrap().level.to_string(),
            causes.map(|it| it.id.clone()).collect(),
        )
    }

    /// The subjects of the incidents that would begin.
    fn incidents(mut self) -> Vec<String> {
        let found = sample(&self.assessed(), &self.reports).findings.into_iter();
        let mut subjects: Vec<_> = found.filter(|it| it.is_cause).map(|it| it.subject).collect();
        subjects.dedup();
        subjects.iter().map(Subject::to_string).collect()
    }
}

const THREE: [&str; 3] = ["alpha", "bravo", "charlie"];

type Change = fn(&mut Scene);

fn standby(node: Option<&str>) -> Vec<OverrideReport> {
    let what = if node.is_some() { "standby" } else { "maintenance" }.into();
    vec![OverrideReport { what, node: node.map(Into::into), by: None, since: None, until: None }]
}

#[track_caller]
fn has_verdicts(table: &[(Change, &str, &[&str])]) {
    for (row, (change, level, causes)) in table.iter().enumerate() {
        let (found_level, found) = Scene::changed(change).verdict();
        assert!(found_level == *level && found == *causes, "row {row}: {found_level}, {found:?}");
    }
}

#[test]
fn a_condition_without_evidence_is_a_finding_although_no_node_explains_it() {
    has_verdicts(&[
        (|_| {}, "good", &[]),
        (|it| it.charlie().vote_ready = Some(false), "warning", &["cannot-vote on charlie"]),
        (|it| it.charlie().vote_ready = None, "warning", &["cannot-vote on charlie"]),
        (|it| it.status.vote_ready = Some(false), "warning", &["cannot-vote on bravo"]),
        (|it| it.charlie().healthy = Some(false), "warning", &["held-back on charlie"]),
        (|it| it.status.objections = vec!["why".into()], "warning", &["held-back on bravo"]),
        (|it| drop(it.reports.remove("charlie")), "warning", &["not-reported on charlie"]),
        (|it| it.charlie().hears = vec!["bravo".into()], "warning", &["link-dead on charlie"]),
        (|it| it.charlie().clock_deviant = true, "warning", &["clock-off on charlie"]),
        (|it| it.status.blockers = vec!["unforeseen".into()], "warning", &["failover-risk"]),
        (|it| it.report("alpha").hooks_term = Some(11), "warning", &["not-set-up on alpha"]),
        (|it| it.report("alpha").hooks_term = Some(12), "good", &[]),
        (
            |it| it.status.services[0].state = ServiceState::Starting,
            "warning",
            &["service-down of web"],
        ),
        (
            |it| it.status.services[0].state = ServiceState::Failed,
            "alarm",
            &["service-down of web"],
        ),
        (
            |it| it.status.missing_programs = vec!["writer".into()],
            "alarm",
            &["program-not-running on alpha"],
        ),
        (
            |it| it.web_on(2).failure = Some("no stream".into()),
            "warning",
            &["service-not-ready/steps of web on charlie"],
        ),
        (|it| it.status.master = None, "alarm", &["no-master"]),
    ]);
}

#[test]
fn what_an_operator_has_asked_for_is_shown_and_is_no_incident() {
    let table: [(Change, &str); 5] = [
        (
            |it| {
                (it.status.master, it.status.stopping) = (None, Some("bravo is stopping".into()));
                it.status.vote_ready = Some(false);
                it.status.services[0].state = ServiceState::Stopping;
            },
            "cannot-vote on bravo",
        ),
        (|it| it.status.overrides = standby(Some("charlie")), "held-back/standby on charlie"),
        (
            |it| (it.status.overrides, it.status.ranking.automatic) = (standby(None), false),
            "held-back",
        ),
        (|it| it.status.services[0].state = ServiceState::Stopped, "service-held of web"),
        (|it| *it = Scene::of(of(&["alpha", "bravo"])), "one-failure"),
    ];
    for (change, cause) in table {
        let (level, causes) = Scene::changed(change).verdict();
        assert_eq!((level.as_str(), causes[0].as_str()), ("notice", cause));
        assert_eq!(Scene::changed(change).incidents(), [""; 0]);
    }
}

#[test]
fn all_is_well_with_a_cluster_of_one_machine() {
    let mut scene = Scene::of(of(&["bravo"]));
    scene.status.master.iter_mut().for_each(|master| master.id = "bravo".into());
    assert_eq!(scene.verdict(), ("good".into(), Vec::new()));
}

#[test]
fn one_fault_has_one_cause_whatever_follows_from_it() {
    has_verdicts(&[
        (|it| it.lose("charlie", LinkState::Refused), "warning", &["node-silent on charlie"]),
        (Scene::fail_disk_of_charlie, "warning", &["disk-bad on charlie"]),
        (
            |it| {
                it.fail_disk_of_charlie();
                it.lose("charlie", LinkState::Connected);
                it.charlie().said.is_calling = true;
            },
            "warning",
            &["disk-bad on charlie"],
        ),
        (
            |it| (it.status.room, it.status.vote_ready) = (Some(full_disk()), Some(false)),
            "warning",
            &["disk-bad on bravo"],
        ),
        (
            |it| {
                ["alpha", "charlie"].iter().for_each(|id| it.lose(id, LinkState::Unanswered));
                let carrier = Finding::outage(Code::NoCarrier, "eth0 has no carrier", "plug it in");
                it.report("bravo").findings.push(carrier.on("bravo"));
            },
            "alarm",
            &["no-carrier on bravo"],
        ),
        (
            |it| ["alpha", "charlie"].iter().for_each(|id| it.lose(id, LinkState::Unanswered)),
            "alarm",
            &["no-quorum on bravo"],
        ),
        (
            |it| ["alpha", "charlie"].iter().for_each(|id| it.lose(id, LinkState::Connected)),
            "alarm",
            &["link-dead on bravo"],
        ),
        (
            |it| {
                it.status.peers[0].hears = vec!["bravo".into()];
                it.status.peers[1].hears = vec!["bravo".into()];
            },
            "warning",
            &["link-dead on alpha"],
        ),
    ]);
}

#[test]
fn an_expected_state_excuses_only_what_it_explains() {
    let effect_of = |code: Code, change: &dyn Fn(&mut Scene)| {
        let findings = Scene::changed(change).assessed().findings;
        findings.iter().find(|it| it.is(code)).unwrap().effect
    };
    let lag_beside_a_new = |role: &str| {
        effect_of(Code::FailoverRisk, &|it| {
            it.status.ranking.risks = vec!["bravo lags".into()];
            let charlie = it.charlie();
            (charlie.role, charlie.vote_ready) = (role.into(), Some(false));
            charlie.streak_ms = Some(0);
        })
    };
    assert_eq!(lag_beside_a_new("witness"), Effect::Risk);
    assert_eq!(lag_beside_a_new("voter"), Effect::Expected);

    let no_alerts_beside_a_new_link_to = |listener: usize| {
        effect_of(Code::NoAlerts, &|it| {
            it.status.monitoring = Some(MonitoringReport::default());
            it.obstacles = vec![ObstacleReport::new(Code::NoAlerts, Effect::Risk, "none".into())];
            it.status.peers[listener].hears = vec!["bravo".into()];
            it.charlie().streak_ms = Some(0);
        })
    };
    let master = 0;
    let follower = 1;
    assert_eq!(no_alerts_beside_a_new_link_to(follower), Effect::Risk);
    assert_eq!(no_alerts_beside_a_new_link_to(master), Effect::Expected);
}

#[test]
fn the_summary_is_the_first_cause_with_its_consequence_and_its_remedy() {
    let text = |change: Change| Scene::changed(change).assessed().summary.unwrap().text;
    let one = text(|it| it.lose("charlie", LinkState::Refused));
    let two = text(|it| ["alpha", "charlie"].iter().for_each(|id| it.lose(id, LinkState::Refused)));
    let both = text(|it| {
        it.status.overrides = standby(Some("bravo"));
        it.web_on(1).differs = true;
        it.status.missing_programs = vec!["writer".into()];
    });
    let cases =
        [("healthy", text(|_| {})), ("one lost", one), ("two lost", two), ("three causes", both)];
    assert_snapshot_of_cases("status/summaries", cases);
}

fn fail_web(scene: &mut Scene) {
    let web = &mut scene.status.services[0];
    (web.state, web.reason) = (ServiceState::Failed, Some("check: exit code 1".into()));
}

/// R273
#[test]
fn the_summary_begins_with_what_users_notice_and_unknown_is_never_running() {
    let changes: [(&str, Change); 9] = [
        ("another machine has the address", |it| {
            let taken = Finding::outage(Code::AddressTaken, "it is taken", "free it").of("web");
            it.report("charlie").findings.push(taken.on("charlie"));
        }),
        ("a former master is lost", |it| {
            it.lose("charlie", LinkState::Unanswered);
            it.status.not_undone = vec!["charlie".into()];
        }),
        ("a failover has failed", |it| {
            it.lose("charlie", LinkState::Unanswered);
            it.status.not_undone = vec!["charlie".into()];
            fail_web(it);
        }),
        ("cut off", |it| {
            ["alpha", "charlie"].iter().for_each(|id| it.lose(id, LinkState::Unanswered))
        }),
        ("the runner of the master hangs", |it| {
            let hangs = Finding::fault(Code::RunnerDown, "its runner hangs", "restart it");
            it.report("alpha").findings.push(hangs.on("alpha"));
        }),
        ("starting", |it| it.status.services[0].state = ServiceState::Starting),
        ("one of two is down", |it| {
            let db = ServiceReport { name: "db".into(), ..it.status.services[0].clone() };
            it.status.services.push(db);
            fail_web(it);
        }),
        ("a successor is not ready", |it| it.web_on(2).mistake = Some("line 1: no".into())),
        ("stopped by hand during maintenance", |it| {
            it.status.overrides = standby(None);
            fail_web(it);
        }),
    ];
    let cases = changes.map(|(label, change)| {
        let summary = Scene::changed(change).assessed().summary.unwrap();
        (label, format!("{}: {}\n{}", summary.level, summary.headline.unwrap(), summary.text))
    });
    assert_snapshot_of_cases("status/impact", cases);
}

#[test]
fn causes_that_need_different_actions_have_different_remedies() {
    use LinkState::{
        Connected, OtherNode, OtherProtocol, Refused, Unanswered, Unresolved, WrongKey,
    };
    use ServiceProblem::{CannotRun, FailedStop, Missing, OlderRelease};
    let first = |mut scene: Scene| scene.assessed().findings.remove(0).advice;
    let links = [Connected, Refused, Unanswered, Unresolved, WrongKey, OtherNode, OtherProtocol];
    let links = links.map(|state| {
        first(Scene::changed(|it| {
            it.lose("charlie", state);
            it.charlie().said.is_calling = true;
        }))
    });
    let services = [Missing, OlderRelease, FailedStop, CannotRun].map(|problem| {
        first(Scene::changed(|it| {
            (it.web_on(2).problem, it.web_on(2).obstacle) = (Some(problem), Some("why".into()));
        }))
    });
    let all: std::collections::BTreeSet<_> = links.iter().chain(&services).collect();
    assert_eq!(all.len(), links.len() + services.len(), "{all:#?}");
}

#[test]
fn successors_that_are_not_ready_are_a_risk_and_prevent_no_election() {
    let outdated = |it: &mut Scene| (1..3).for_each(|index| it.web_on(index).differs = true);
    let status = Scene::changed(outdated).assessed();
    assert_eq!(status.blockers, ["a failover is at risk: no other node is eligible"]);
    assert_eq!(status.ranking.risks, status.blockers);
}

#[test]
fn the_report_of_a_silent_node_is_not_taken_for_current() {
    let scene = Scene::changed(|it| {
        let stale = Finding::risk(Code::HookBroken, "it failed", "repair it").on("charlie");
        it.report("charlie").findings.push(stale);
        it.lose("charlie", LinkState::Unanswered);
    });
    assert_eq!(scene.verdict().1, ["node-silent on charlie"]);
}

#[test]
fn a_report_fits_its_frame_and_obeys_no_peer() {
    let long = Finding::risk(Code::HookBroken, "\x1b[2J".repeat(999), "\n".repeat(999));
    let long = long.with_detail(": why").on("alpha");
    let payload = SelfReport { findings: vec![long; 99], ..SelfReport::default() }.encode();
    assert!(payload.len() <= Class::Findings.limit());
    let findings = SelfReport::decode(&payload).unwrap().findings;
    assert!(!findings.is_empty() && !findings[0].message.contains('\x1b'));
    assert!(findings[0].title.as_ref().is_some_and(|title| !title.contains('\x1b')));
    let about_another = Finding::fault(Code::DiskBad, "it lies", "").on("alpha");
    let scene = Scene::changed(|it| it.report("charlie").findings.push(about_another));
    assert_eq!(scene.verdict().0, "good");
}

#[test]
fn a_probe_that_only_alerts_blocks_no_failover() {
    let mut scene = Scene::changed(|scene| {
        (0..3).for_each(|node| scene.web_on(node).probe_limit = Some("a disk fills up".into()));
    });
    let status = scene.assessed();
    assert!(status.findings.iter().any(|it| it.is(Code::ServiceNotReady)));
    assert!(!status.findings.iter().any(|it| it.is(Code::FailoverRisk)), "{:?}", status.findings);
}

#[test]
fn a_node_is_ready_for_a_service_only_if_it_could_take_over() {
    let is_ready = |change: Change| Scene::changed(change).assessed().services[0].nodes[2].ready;
    assert!(is_ready(|_| {}));
    assert!(!is_ready(Scene::fail_disk_of_charlie));
    assert!(!is_ready(|it| it.web_on(2).failure = Some("no stream".into())));
    assert!(!is_ready(|it| {
        let failed = Finding::risk(Code::StartFailed, "it failed", "repair it");
        it.report("charlie").findings.push(failed.of("web").on("charlie"));
    }));
}

#[test]
fn voters_on_one_machine_are_lost_together() {
    let mut scene =
        Scene::changed(|it| it.report("alpha").same_machine = ["charlie".into()].into());
    let status = scene.assessed();
    assert_snapshot("status/shared_machine", &(status.blockers.join("\n") + "\n"));
    assert_eq!(scene.verdict(), ("warning".into(), vec!["shared-machine".into()]));
    let mut five = Scene::of(of(&["alpha", "bravo", "charlie", "delta", "echo"]));
    five.report("alpha").same_machine = ["charlie".into()].into();
    assert_eq!(five.verdict().0, "good");
}

#[test]
fn an_address_is_true_if_a_node_dials_it_or_the_machine_has_it() {
    fn dial(scene: &mut Scene, from: &str, address: Option<&str>) {
        scene.report(from).dials.insert("charlie".into(), address.map(Into::into));
    }
    has_verdicts(&[
        (|it| dial(it, "alpha", Some("10.0.0.7:9901")), "warning", &["other-address on charlie"]),
        (
            |it| it.report("charlie").moved_to = Some("10.0.0.7:9901".into()),
            "warning",
            &["other-address on charlie"],
        ),
        (
            |it| {
                it.report("charlie").moved_to = Some("10.0.0.7:9901".into());
                dial(it, "alpha", Some("10.0.0.7:9901"));
                dial(it, "bravo", None);
            },
            "good",
            &[],
        ),
    ]);
}

#[test]
fn an_alert_that_would_reach_nobody_is_not_hidden_by_a_check_that_is_down() {
    let scene = Scene::changed(|it| {
        let down_names = vec!["printer".into()];
        it.status.monitoring = Some(MonitoringReport { down: 1, down_names, ..Default::default() });
        it.obstacles.push(ObstacleReport::new(Code::NoContact, Effect::Risk, "nobody".into()));
    });
    assert_eq!(
        scene.verdict(),
        ("warning".into(), vec!["no-contact".into(), "targets-down".into()])
    );
}

#[test]
fn the_summary_names_checks_that_are_partly_down_or_have_a_warning_and_needs_no_action() {
    let mut scene = Scene::changed(|it| {
        it.status.monitoring = Some(MonitoringReport {
            partly: 1,
            warnings: 2,
            partly_names: vec!["shop".into()],
            warning_names: vec!["blog".into(), "mail".into()],
            ..Default::default()
        });
    });
    let expected = "web is running on alpha; shop is down for some nodes, and blog and mail have warnings; \
                    see quorate check list";
    assert_eq!(scene.assessed().summary.unwrap().text, expected);
    assert_eq!(scene.verdict(), ("notice".into(), vec!["targets-impaired".into()]));
}

/// M25
#[test]
fn each_cause_has_one_subject_of_incidents() {
    let table: [(Change, &[&str]); 7] = [
        (Scene::fail_disk_of_charlie, &["node charlie"]),
        (|it| it.charlie().vote_ready = Some(false), &["node charlie"]),
        // The monitor judges silent voters and services by itself.
        (|it| it.lose("charlie", LinkState::Refused), &[]),
        (|it| it.status.services[0].state = ServiceState::Starting, &[]),
        (
            |it| (1..3).for_each(|index| it.web_on(index).failure = Some("no stream".into())),
            &["finding service-not-ready of web"],
        ),
        (
            |it| {
                (it.charlie().healthy, it.status.overrides) =
                    (Some(false), standby(Some("charlie")))
            },
            &[],
        ),
        // An older master could not read the subject.
        (
            |it| (it.charlie().healthy, it.charlie().said.shares_findings) = (Some(false), false),
            &[],
        ),
    ];
    for (row, (change, subjects)) in table.into_iter().enumerate() {
        assert_eq!(Scene::changed(change).incidents(), subjects, "row {row}");
    }
}

#[test]
fn a_node_that_has_to_pull_is_an_incident_of_its_own_after_ten_minutes() {
    let table: [Change; 4] = [
        |it| (1..3).for_each(|index| it.web_on(index).differs = true),
        |it| it.web_on(2).problem = Some(ServiceProblem::Missing),
        |it| {
            (it.status.services[0].removed, it.status.services[0].state) =
                (true, ServiceState::Stopped)
        },
        |it| {
            it.web_on(0).problem = Some(ServiceProblem::Missing);
            (it.status.services[0].pending, it.status.services[0].state) =
                (true, ServiceState::Idle);
        },
    ];
    for (row, change) in table.into_iter().enumerate() {
        let mut scene = Scene::changed(change);
        let found = sample(&scene.assessed(), &scene.reports).findings;
        assert!(found.iter().all(|it| !it.is_cause || it.delay_min.as_secs() == 600), "row {row}");
        assert_eq!(scene.incidents(), ["finding service-not-ready/definition of web"], "row {row}");
    }
}

#[test]
fn the_sentences_of_an_older_daemon_become_states() {
    let table = [
        ("connection refused (10.0.0.3:9901)", LinkState::Refused),
        ("no answer (10.0.0.3:9901)", LinkState::Unanswered),
        ("its name does not resolve: nothing", LinkState::Unresolved),
        ("refused: wrong key: it presented another", LinkState::WrongKey),
        ("refused: other cluster: it belongs to x", LinkState::OtherNode),
        ("connected", LinkState::Connected),
    ];
    for (link, state) in table {
        let mut scene = Scene::changed(|it| it.lose("charlie", LinkState::Other));
        (scene.charlie().link, scene.status.vote_ready) = (link.into(), None);
        older::interpret(&mut scene.status);
        assert_eq!(scene.charlie().link_state, state);
        assert_eq!(scene.status.summary.unwrap().level.as_str(), "warning");
    }
}

#[test]
fn a_link_through_a_voter_is_lost_with_that_voter() {
    fn relay(scene: &mut Scene, [from, to, through]: [&str; 3]) {
        scene.report(through).hardware.insert(through.into());
        scene.report(from).next_hops.insert(to.into(), through.into());
    }
    has_verdicts(&[
        (|it| relay(it, ["bravo", "charlie", "alpha"]), "warning", &["vote-relayed"]),
        (|it| relay(it, ["alpha", "charlie", "bravo"]), "warning", &["vote-relayed"]),
        // A voter that is the gateway to its own address takes no other voter with it.
        (|it| relay(it, ["bravo", "charlie", "charlie"]), "good", &[]),
    ]);
    let status = Scene::changed(|it| relay(it, ["bravo", "charlie", "alpha"])).assessed();
    assert_eq!(status.blockers, ["there would be no master if alpha fails"]);
    let mut five = Scene::of(of(&["alpha", "bravo", "charlie", "delta", "echo"]));
    relay(&mut five, ["bravo", "charlie", "alpha"]);
    assert_eq!(five.verdict(), ("good".to_owned(), vec!["vote-relayed".to_owned()]));
}

#[test]
fn the_advised_check_uses_the_port_of_the_service_unless_a_check_names_its_address() {
    let advice = |text: &str, document: &str| {
        let advice = check_advice(&service::parse("web", text, "").unwrap(), document);
        advice.map(|it| it.rsplit(' ').next().unwrap().to_owned())
    };
    let plain = "address: 10.0.0.10";
    let other = "checks: [{name: a, tcp: '10.0.0.100:80'}]";
    let with = |check: &str| advice(&format!("{plain}\ncheck: {check}"), other).unwrap();
    assert_eq!(with("{http: 'https://localhost/up'}"), "tcp=10.0.0.10:443");
    assert_eq!(with("{tcp: '[::1]:5432'}"), "tcp=10.0.0.10:5432");
    assert_eq!(with("{tcp: '10.0.0.7:5432'}"), "ping=10.0.0.10");
    assert_eq!(advice(plain, "checks: [{name: a, http: 'http://10.0.0.10:81/x'}]"), None);
    assert_eq!(advice("address: 'fd00::1'", "checks: [{name: a, tcp: '[fd00::1]:1'}]"), None);
    assert_eq!(advice("run: nginx", other), None);
}

#[test]
fn a_follower_without_a_route_to_the_contacts_is_a_risk_if_no_other_could_send() {
    let level = |mute: &[&str], is_small| {
        let mut scene = Scene::changed(|it| it.report("charlie").is_small = is_small);
        for id in mute {
            let finding = Finding::risk(Code::ContactUnreachable, "no route", "add one");
            scene.report(id).findings.push(finding.on(id));
        }
        scene.verdict().0
    };
    assert_eq!(level(&["bravo"], false), "good");
    assert_eq!(level(&["bravo"], true), "warning");
    assert_eq!(level(&["bravo", "charlie"], false), "warning");
    assert_eq!(level(&["alpha"], false), "warning");
}

/// M32
#[test]
fn a_probe_that_only_alerts_is_the_cause_of_nothing_else() {
    let mut scene = Scene::changed(|scene| {
        (0..3).for_each(|node| scene.web_on(node).probe_limit = Some("a copy is kept".into()));
        scene.charlie().healthy = Some(false);
        scene.status.services[0].state = ServiceState::Failed;
    });
    let findings = scene.assessed().findings;
    assert!(
        findings.iter().flat_map(|it| &it.cause).all(|it| !it.contains("probe")),
        "{findings:?}"
    );
}

#[test]
fn a_repaired_service_gets_the_time_to_outlive_its_failures() {
    for has_failed_run in [false, true] {
        let mut scene = Scene::changed(|scene| {
            let web = scene.web_on(0);
            web.state = Some(ServiceState::Running);
            web.problem = Some(ServiceProblem::CannotRun);
            web.has_failed_run = has_failed_run;
        });
        let found = sample(&scene.assessed(), &scene.reports).findings;
        assert!(found[0].is_cause);
        assert_eq!(found[0].delay_min.as_secs() > 60, has_failed_run);
    }
}

/// web keeps failing on alpha, and has failed on bravo before. A runner of 0.11 names no `step`.
fn failed_twice(step: Option<&str>, why: &str) -> StatusReport {
    let reported = LocalService {
        last_failure: Some(why.into()),
        failed_step: step.map(Into::into),
        ..LocalService::default()
    };
    let obstacle = format!("its last run has failed: {why}");
    let mut scene = Scene::changed(|scene| {
        scene.status.services[0].state = ServiceState::Failed;
        scene.status.services[0].reason = Some(why.into());
        scene.status.objections = vec![format!("services: web: {obstacle}")];
    });
    for index in [0, 1] {
        let web = scene.web_on(index);
        web.last_failure = ServiceFailure::of_last_run(&web.node, "web", &reported);
        web.has_failed_run = true;
        web.problem = Some(ServiceProblem::CannotRun);
        web.obstacle = Some(obstacle.clone());
    }
    let message = "service web failed when bravo last ran it";
    let past = Finding::risk(Code::StartFailed, message, "run quorate service test web on bravo");
    let past = past.with_detail(&format!(": {why}"));
    scene.report("bravo").findings.push(past.of("web").on("bravo"));
    scene.assessed()
}

#[test]
fn the_status_has_each_failure_once_on_a_line_of_its_own_with_one_next_step() {
    let status = failed_twice(Some("unit nginx"), "unit nginx: it did not start");
    let text = render::status(&status, Style::PLAIN);
    assert_eq!(text.matches("nginx").count(), 2, "{text}");
    assert_snapshot("status/failed_twice", &text);
}

#[test]
fn a_failure_that_an_older_node_reports_without_its_step_is_shown_once_and_in_full() {
    let why = "unit nginx: start exited with code 1: service: nginx cannot be started";
    let text = render::status(&failed_twice(None, why), Style::PLAIN);
    assert_eq!(text.matches(why).count(), 2, "{text}");
    assert!(text.contains(&format!("\nweb failed on bravo: {why}\n")), "{text}");
}

#[test]
fn no_line_of_a_status_is_longer_than_two_rows_of_a_terminal() {
    let sentence = "/usr/share/quorate/postgres/quorate-postgres: start exited with code 1: \
                    pg_basebackup: error: connection to server at \"db1.example.org\" (192.0.2.1), \
                    port 5432 failed: Connection refused";
    let word = format!("check http http://127.0.0.1/{}: refused", "health/".repeat(25));
    for why in [sentence, &word] {
        let mut status = failed_twice(None, why);
        status.reason = why.into();
        status.blockers = vec![why.into()];
        status.peers[1].link = why.into();
        for size in [None, Some((80, 24)), Some((300, 60))] {
            let text = render::status(&status, Style { size, ..Style::PLAIN });
            assert!(text.lines().all(|line| line.chars().count() <= 160), "{text}");
            assert!(text.contains("refused\n  -> run quorate service test web"), "{text}");
        }
    }
}

#[test]
fn a_finding_that_a_node_has_worded_about_itself_names_that_node() {
    let why = "alpha has a cluster.yaml that does not list this node";
    let doubt = Finding::outage(Code::IdentityDoubted, why, "see disaster.md").on("charlie");
    let status = Scene::changed(|it| it.report("charlie").findings.push(doubt)).assessed();
    assert_eq!(status.findings[0].message, "alpha has a cluster.yaml that does not list charlie");
}

#[test]
fn a_title_is_the_message_without_its_details() {
    let unreadable = |message: &str| Finding::risk(Code::SecretMissing, message, "repair it");
    let with_title = unreadable("this node cannot read /etc/a: b").with_detail(": no such file");
    assert_eq!(with_title.message, "this node cannot read /etc/a: b: no such file");
    let from_older_release = unreadable("this node cannot read /etc/a: no such file");

    for (finding, title) in [
        (with_title, "charlie cannot read /etc/a: b"),
        (from_older_release, "charlie cannot read /etc/a"),
    ] {
        let finding = finding.on("charlie");
        let mut scene = Scene::changed(|it| it.report("charlie").findings.push(finding));
        let status = scene.assessed();

        assert_eq!(&*sample(&status, &scene.reports).findings[0].title, title);
        let headline = status.summary.unwrap().headline.unwrap();
        assert_eq!(headline, format!("web is running on alpha; {title}"));
    }
}

#[test]
fn an_idle_service_of_the_master_counts_as_starting_unless_something_prevents_its_start() {
    let mut web = Scene::changed(|_| {}).status.services.remove(0);
    web.state = ServiceState::Idle;
    assert_eq!(service_sample(&web, None).condition, ServiceCondition::Starting);
    web.reason = Some("its file has a mistake".into());
    let down = ServiceCondition::Down("it runs nowhere: its file has a mistake".into());
    assert_eq!(service_sample(&web, None).condition, down);
}
