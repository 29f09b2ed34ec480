//! Tests of the cluster assessment, which turns the nodes' reports into findings (problems) and the
//! summary of `quorate status`. They check when the cluster counts as healthy, which root cause is
//! shown first, and which findings become incidents.
//!
//! Most tests start from a healthy cluster as seen by the follower bravo, and inject a fault.

use quorate_alerting::cluster::services::ServiceCondition;
use quorate_alerting::record::Subject;
use quorate_assessment::SelfReports;
use quorate_cli::commands::service_watch::check_advice;
use quorate_cli::query::render;
use quorate_cli::terminal::style::Style;
use quorate_monitor::daemon::samples::{sample, service_sample, service_samples};
use quorate_settings::main_service::COMMAND_LINE;
use quorate_settings::service;
use quorate_wire::codes::Code;
use quorate_wire::control::{
    LinkState, OverrideReport, PeerReport, QuorumReport, RankReport, RankingReport, SaidReport,
    StatusReport,
};
use quorate_wire::findings::{Effect, Finding, SelfReport};
use quorate_wire::frame::Class;
use quorate_wire::monitoring::{MonitoringReport, ObstacleReport};
use quorate_wire::programs::{FailingProgram, ProgramState};
use quorate_wire::service_failure::ServiceFailure;
use quorate_wire::services::{
    Endurance, LocalService, ServiceNodeReport, ServiceProblem, ServiceReport, ServiceState,
};

use super::reports::{follower, full_disk, peer};
use test_common::generated::{assert_snapshot, assert_snapshot_of_cases};

/// Returns the status that bravo reports in a healthy cluster of `voters`. alpha is the master, and
/// all nodes can reach each other.
pub(super) fn of(voters: &[&str]) -> StatusReport {
    let other_voters = voters.iter().filter(|id| **id != "bravo");
    let healthy_peer = |id: &&str| PeerReport {
        hears: voters.iter().filter(|other| *other != id).map(|id| (*id).into()).collect(),
        said: SaidReport {
            is_calling: true,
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
        peers: other_voters.map(healthy_peer).collect(),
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

// The positions of the nodes in the report about a service, for `Scene::web_on`.
const ALPHA: usize = 0;
const BRAVO: usize = 1;
const CHARLIE: usize = 2;

/// The inputs of an assessment on the node bravo.
struct Scene {
    status: StatusReport,
    reports: SelfReports,
    obstacles: Vec<ObstacleReport>,
}

impl Scene {
    /// Creates a scene from bravo's `status`, in which no node reports a finding about itself.
    fn of(status: StatusReport) -> Self {
        let ids = status.peers.iter().map(|it| &it.id).chain([&status.node]);
        let reports = ids.map(|id| (id.clone(), SelfReport::default())).collect();
        Self { status, reports, obstacles: Vec::new() }
    }

    /// Builds a healthy cluster of three voters, with the service `web` running on alpha, and then
    /// applies `change` to it.
    fn changed(change: impl FnOnce(&mut Self)) -> Self {
        let node = |id: &str| ServiceNodeReport {
            node: id.into(),
            state: Some(ServiceState::Idle),
            digest: Some("1".into()),
            differs: false,
            conflicts: false,
            trial_ms: None,
            has_failed_run: false,
            overrun_stop_ms: None,
            has_failed_before_stop: false,
            endurance: Endurance::Proven,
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
            verdict: None,
            node: Some("alpha".into()),
            since: None,
            addresses: Vec::new(),
            reason: None,
            keeps_failing: None,
            waits_for: Vec::new(),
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

    /// Returns the report that the node `id` has sent about itself.
    fn report(&mut self, id: &str) -> &mut SelfReport {
        self.reports.get_mut(id).unwrap()
    }

    /// Returns what bravo knows about its peer charlie.
    fn charlie(&mut self) -> &mut PeerReport {
        &mut self.status.peers[1]
    }

    /// Returns the state of the service `web` on the node `ALPHA`, `BRAVO` or `CHARLIE`.
    fn web_on(&mut self, index: usize) -> &mut ServiceNodeReport {
        &mut self.status.services[0].nodes[index]
    }

    /// Makes the node `id` unreachable for all other nodes.
    fn lose(&mut self, id: &str, link_state: LinkState) {
        let status = &mut self.status;
        for peer in &mut status.peers {
            peer.hears.retain(|it| it != id);
            if peer.id == id {
                peer.heard = false;
                peer.hears_us = None;
                peer.link_state = link_state;
                peer.said.is_calling = false;
            }
        }

        // The lost node's vote is missing from the quorum. If that node was the master, the cluster
        // has no master.
        status.quorum.have -= 1;
        status.quorum.ok = status.quorum.have >= status.quorum.need;
        status.master.take_if(|it| it.id == id);

        let web = &mut status.services[0];
        if status.master.is_none() {
            web.state = ServiceState::Idle;
            web.node = None;
        }
        let node = web.nodes.iter_mut().find(|it| it.node == id).unwrap();
        node.problem = Some(ServiceProblem::Unreachable);
        node.obstacle = Some("gone".into());
    }

    /// Makes alpha and charlie unreachable, so that bravo has no quorum.
    fn lose_both_peers(&mut self, link_state: LinkState) {
        self.lose("alpha", link_state);
        self.lose("charlie", link_state);
    }

    /// Gives bravo and charlie a definition of `web` that differs from the master's definition.
    fn outdate_successors(&mut self) {
        self.web_on(BRAVO).differs = true;
        self.web_on(CHARLIE).differs = true;
    }

    /// Makes charlie report a failed disk, which also keeps it from voting.
    fn fail_disk_of_charlie(&mut self) {
        self.charlie().vote_ready = Some(false);
        let charlie_status =
            StatusReport { node: "charlie".into(), storage_failed: true, ..follower() };
        self.report("charlie").findings = quorate_assessment::disk(&charlie_status, None);
    }

    /// Runs the assessment, and returns the status with its findings and summary.
    fn assessed(&mut self) -> StatusReport {
        let own = quorate_assessment::disk(&self.status, None);
        self.report("bravo").findings.extend(own);
        let mut status = self.status.clone();
        quorate_assessment::assess(&mut status, &self.reports, &self.obstacles);
        status
    }

    /// Returns the level of the summary, and the ids of the findings that are root causes.
    fn verdict(mut self) -> (String, Vec<String>) {
        let status = self.assessed();
        let causes = status.findings.iter().filter(|it| it.cause.is_none());
        (
            status.summary.as_ref().unwrap().level.to_string(),
            causes.map(|it| it.id.clone()).collect(),
        )
    }

    /// Returns the level of the summary, such as `good` or `warning`.
    fn level(self) -> String {
        let (level, _) = self.verdict();
        level
    }

    /// Returns the subjects for which the monitor would open an incident.
    fn incidents(mut self) -> Vec<String> {
        let found = sample(&self.assessed(), &self.reports).findings.into_iter();
        let mut subjects: Vec<_> = found.filter(|it| it.is_cause).map(|it| it.subject).collect();
        subjects.dedup();
        subjects.iter().map(Subject::to_string).collect()
    }
}

const THREE: [&str; 3] = ["alpha", "bravo", "charlie"];

/// A change to the healthy cluster, usually a fault.
type Change = fn(&mut Scene);

fn standby(node: &str) -> Vec<OverrideReport> {
    overrides("standby", Some(node))
}

fn maintenance() -> Vec<OverrideReport> {
    overrides("maintenance", None)
}

#[test]
fn a_forgotten_maintenance_opens_an_incident_although_it_is_a_maintenance() {
    for (overdue, opened) in [(false, 0), (true, 1)] {
        let mut scene = Scene::changed(|scene| scene.status.overrides = maintenance());
        scene.status.overrides[0].overdue = overdue;
        let found = sample(&scene.assessed(), &scene.reports).findings;
        assert_eq!(found.iter().filter(|it| it.is_cause).count(), opened);
    }
}

/// Returns a list with one override (an operator's temporary setting) of the kind `what`.
fn overrides(what: &str, node: Option<&str>) -> Vec<OverrideReport> {
    vec![OverrideReport {
        what: what.into(),
        node: node.map(Into::into),
        by: None,
        since: None,
        until: None,
        overdue: false,
    }]
}

/// For each row, applies the change to a healthy cluster, and asserts the level of the summary and
/// the ids of the root causes.
#[track_caller]
fn assert_verdicts(table: &[(Change, &str, &[&str])]) {
    for (row, (change, level, causes)) in table.iter().enumerate() {
        let (found_level, found) = Scene::changed(change).verdict();
        assert!(found_level == *level && found == *causes, "row {row}: {found_level}, {found:?}");
    }
}

#[test]
fn a_missing_health_condition_is_a_finding_even_if_no_node_reports_a_cause() {
    assert_verdicts(&[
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
            |it| it.web_on(CHARLIE).failure = Some("no stream".into()),
            "warning",
            &["service-not-ready/steps of web on charlie"],
        ),
        (|it| it.status.master = None, "alarm", &["no-master"]),
    ]);
}

#[test]
fn a_state_that_an_operator_requested_is_a_notice_and_not_an_incident() {
    let table: [(Change, &str); 5] = [
        (
            |scene| {
                scene.status.master = None;
                scene.status.stopping = Some("bravo is stopping".into());
                scene.status.vote_ready = Some(false);
                scene.status.services[0].state = ServiceState::Stopping;
            },
            "cannot-vote on bravo",
        ),
        (|it| it.status.overrides = standby("charlie"), "held-back/standby on charlie"),
        (
            |scene| {
                scene.status.overrides = maintenance();
                scene.status.ranking.automatic = false;
            },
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
fn a_single_node_cluster_is_healthy() {
    let mut scene = Scene::of(of(&["bravo"]));
    scene.status.master.iter_mut().for_each(|master| master.id = "bravo".into());
    assert_eq!(scene.verdict(), ("good".into(), Vec::new()));
}

#[test]
fn a_single_fault_is_reported_as_a_single_root_cause() {
    assert_verdicts(&[
        (|it| it.lose("charlie", LinkState::Refused), "warning", &["node-silent on charlie"]),
        (Scene::fail_disk_of_charlie, "warning", &["disk-bad on charlie"]),
        (
            |scene| {
                scene.fail_disk_of_charlie();
                scene.lose("charlie", LinkState::Connected);
                scene.charlie().said.is_calling = true;
            },
            "warning",
            &["disk-bad on charlie"],
        ),
        (
            |scene| {
                scene.status.room = Some(full_disk());
                scene.status.vote_ready = Some(false);
            },
            "warning",
            &["disk-bad on bravo"],
        ),
        (
            |scene| {
                scene.lose_both_peers(LinkState::Unanswered);
                let carrier = Finding::outage(Code::NoCarrier, "eth0 has no carrier", "plug it in");
                scene.report("bravo").findings.push(carrier.on("bravo"));
            },
            "alarm",
            &["no-carrier on bravo"],
        ),
        (|it| it.lose_both_peers(LinkState::Unanswered), "alarm", &["no-quorum on bravo"]),
        (|it| it.lose_both_peers(LinkState::Connected), "alarm", &["link-dead on bravo"]),
        (
            |scene| {
                scene.status.peers[0].hears = vec!["bravo".into()];
                scene.status.peers[1].hears = vec!["bravo".into()];
            },
            "warning",
            &["link-dead on alpha"],
        ),
    ]);
}

#[test]
fn a_finding_counts_as_expected_only_if_a_newly_connected_node_explains_it() {
    // Applies `change` to a healthy cluster, and returns the effect of the finding with `code`.
    let effect_of = |code: Code, change: &dyn Fn(&mut Scene)| {
        let findings = Scene::changed(change).assessed().findings;
        findings.iter().find(|it| it.is(code)).unwrap().effect
    };

    // Returns how serious the finding "a failover is risky" is in this situation: bravo's data lags
    // behind, and charlie, which has the given `role`, has only just connected.
    //
    // As a voter, charlie will soon be able to take over, so the finding is only `Expected`. As a
    // witness, charlie can never become master, so the finding is a `Risk`.
    let effect_of_lag_with_new = |role: &str| {
        effect_of(Code::FailoverRisk, &|scene| {
            scene.status.ranking.risks = vec!["bravo lags".into()];
            let charlie = scene.charlie();
            charlie.role = role.into();
            charlie.vote_ready = Some(false);
            charlie.streak_ms = Some(0);
        })
    };
    assert_eq!(effect_of_lag_with_new("witness"), Effect::Risk);
    assert_eq!(effect_of_lag_with_new("voter"), Effect::Expected);

    // Returns how serious the finding "no alerts can be sent" is when charlie has only just
    // connected, and the peer at index `listener` does not hear charlie yet.
    //
    // Alerts depend on the master's links. If that peer is the master, the unfinished link explains
    // the finding, so it is only `Expected`. If the peer is a follower, the finding remains a
    // `Risk`.
    let effect_of_no_alerts_with_new_link_to = |listener: usize| {
        effect_of(Code::NoAlerts, &|scene| {
            scene.status.monitoring = Some(MonitoringReport::default());
            scene.obstacles =
                vec![ObstacleReport::new(Code::NoAlerts, Effect::Risk, "none".into())];
            scene.status.peers[listener].hears = vec!["bravo".into()];
            scene.charlie().streak_ms = Some(0);
        })
    };
    let master = 0;
    let follower = 1;
    assert_eq!(effect_of_no_alerts_with_new_link_to(follower), Effect::Risk);
    assert_eq!(effect_of_no_alerts_with_new_link_to(master), Effect::Expected);
}

#[test]
fn the_summary_shows_the_first_cause_with_its_consequence_and_remedy() {
    let text = |change: Change| Scene::changed(change).assessed().summary.unwrap().text;

    let one_lost = text(|it| it.lose("charlie", LinkState::Refused));
    let two_lost = text(|it| it.lose_both_peers(LinkState::Refused));
    let three_causes = text(|scene| {
        scene.status.overrides = standby("bravo");
        scene.web_on(BRAVO).differs = true;
        scene.status.missing_programs = vec!["writer".into()];
    });

    let cases = [
        ("healthy", text(|_| {})),
        ("one lost", one_lost),
        ("two lost", two_lost),
        ("three causes", three_causes),
    ];
    assert_snapshot_of_cases("status/summaries", cases);
}

fn fail_web(scene: &mut Scene) {
    let web = &mut scene.status.services[0];
    web.state = ServiceState::Failed;
    web.reason = Some("check: exit code 1".into());
}

/// R273
#[test]
fn the_summary_starts_with_the_user_impact_and_never_shows_unknown_as_running() {
    let changes: [(&str, Change); 9] = [
        ("another machine has the address", |scene| {
            let taken = Finding::outage(Code::AddressTaken, "it is taken", "free it").of("web");
            scene.report("charlie").findings.push(taken.on("charlie"));
        }),
        ("a former master is lost", |scene| {
            scene.lose("charlie", LinkState::Unanswered);
            scene.status.not_undone = vec!["charlie".into()];
        }),
        ("a failover has failed", |scene| {
            scene.lose("charlie", LinkState::Unanswered);
            scene.status.not_undone = vec!["charlie".into()];
            fail_web(scene);
        }),
        ("cut off", |it| it.lose_both_peers(LinkState::Unanswered)),
        ("the runner of the master hangs", |scene| {
            let hangs = Finding::fault(Code::RunnerDown, "its runner hangs", "restart it");
            scene.report("alpha").findings.push(hangs.on("alpha"));
        }),
        ("starting", |it| it.status.services[0].state = ServiceState::Starting),
        ("one of two is down", |scene| {
            let db = ServiceReport { name: "db".into(), ..scene.status.services[0].clone() };
            scene.status.services.push(db);
            fail_web(scene);
        }),
        ("a successor is not ready", |it| it.web_on(CHARLIE).mistake = Some("line 1: no".into())),
        ("stopped by hand during maintenance", |scene| {
            scene.status.overrides = maintenance();
            fail_web(scene);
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
    use ServiceProblem::{CannotRun, FailedStop, Missing};
    let first_advice = |mut scene: Scene| scene.assessed().findings.remove(0).advice;

    let links = [Connected, Refused, Unanswered, Unresolved, WrongKey, OtherNode, OtherProtocol];
    let links = links.map(|state| {
        first_advice(Scene::changed(|scene| {
            scene.lose("charlie", state);
            scene.charlie().said.is_calling = true;
        }))
    });

    let services = [Missing, FailedStop, CannotRun].map(|problem| {
        first_advice(Scene::changed(|scene| {
            scene.web_on(CHARLIE).problem = Some(problem);
            scene.web_on(CHARLIE).obstacle = Some("why".into());
        }))
    });

    // All remedies must be different. The set drops duplicates, so it must be as large as both
    // lists together.
    let all: std::collections::BTreeSet<_> = links.iter().chain(&services).collect();
    assert_eq!(all.len(), links.len() + services.len(), "{all:#?}");
}

#[test]
fn a_node_that_refuses_the_release_of_all_voters_does_not_blame_its_network() {
    let status = Scene::changed(|it| it.lose_both_peers(LinkState::OtherProtocol)).assessed();
    let summary = status.summary.unwrap().text;
    assert!(summary.contains("upgrade.md") && !summary.contains("network"), "{summary}");
}

#[test]
fn outdated_successors_are_a_risk_but_do_not_prevent_an_election() {
    let status = Scene::changed(Scene::outdate_successors).assessed();
    assert_eq!(status.blockers, ["a failover is at risk: no other node is eligible"]);
    assert_eq!(status.ranking.risks, status.blockers);
}

/// F97
#[test]
fn a_refused_kill_is_one_incident_also_during_planned_work_and_after_the_daemon_has_exited() {
    let changes: [Change; 4] = [
        |_| {},
        |it| it.status.overrides = standby("charlie"),
        |it| it.status.overrides = maintenance(),
        |it| it.lose("charlie", LinkState::Refused),
    ];

    for (row, change) in changes.into_iter().enumerate() {
        let mut scene = Scene::changed(change);
        let refused = Finding::outage(Code::KillRefused, "a second copy", "kill it").on("charlie");
        scene.report("charlie").findings.push(refused);
        scene.charlie().vote_ready = Some(false);
        scene.charlie().healthy = Some(false);
        assert_eq!(scene.incidents(), ["finding kill-refused on charlie"], "row {row}");
    }
}

#[test]
fn the_last_report_of_an_unreachable_node_is_ignored() {
    let scene = Scene::changed(|scene| {
        let stale = Finding::risk(Code::HookBroken, "it failed", "repair it").on("charlie");
        scene.report("charlie").findings.push(stale);
        scene.lose("charlie", LinkState::Unanswered);
    });

    let (_, causes) = scene.verdict();
    assert_eq!(causes, ["node-silent on charlie"]);
}

#[test]
fn a_self_report_is_limited_in_size_sanitized_and_cannot_blame_another_node() {
    let long = Finding::risk(Code::HookBroken, "\x1b[2J".repeat(999), "\n".repeat(999));
    let long = long.with_detail(": why").on("alpha");
    let payload = SelfReport { findings: vec![long; 99], ..SelfReport::default() }.encode();
    assert!(payload.len() <= Class::Findings.limit());

    let findings = SelfReport::decode(&payload).unwrap().findings;
    assert!(!findings.is_empty() && !findings[0].message.contains('\x1b'));
    assert!(findings[0].title.as_ref().is_some_and(|title| !title.contains('\x1b')));

    // A finding that charlie reports about alpha is ignored.
    let about_another = Finding::fault(Code::DiskBad, "it lies", "").on("alpha");
    let scene = Scene::changed(|it| it.report("charlie").findings.push(about_another));
    assert_eq!(scene.level(), "good");
}

#[test]
fn an_alert_only_probe_does_not_block_a_failover() {
    let mut scene = Scene::changed(|scene| {
        (0..3).for_each(|node| scene.web_on(node).probe_limit = Some("a disk fills up".into()));
    });

    let status = scene.assessed();
    assert!(status.findings.iter().any(|it| it.is(Code::ServiceNotReady)));
    assert!(!status.findings.iter().any(|it| it.is(Code::FailoverRisk)), "{:?}", status.findings);
}

#[test]
fn a_node_is_ready_for_a_service_only_if_it_could_take_over() {
    let is_ready =
        |change: Change| Scene::changed(change).assessed().services[0].nodes[CHARLIE].ready;

    assert!(is_ready(|_| {}));
    assert!(!is_ready(Scene::fail_disk_of_charlie));
    assert!(!is_ready(|it| it.web_on(CHARLIE).failure = Some("no stream".into())));
    assert!(!is_ready(|scene| {
        let failed = Finding::risk(Code::StartFailed, "it failed", "repair it");
        scene.report("charlie").findings.push(failed.of("web").on("charlie"));
    }));
}

#[test]
fn two_voters_on_one_machine_are_a_warning_if_the_quorum_depends_on_it() {
    let mut scene =
        Scene::changed(|it| it.report("alpha").same_machine = ["charlie".into()].into());
    let status = scene.assessed();
    assert_snapshot("status/shared_machine", &(status.blockers.join("\n") + "\n"));
    assert_eq!(scene.verdict(), ("warning".into(), vec!["shared-machine".into()]));

    // With five voters, a quorum remains if the machine shared by alpha and charlie fails.
    let mut five = Scene::of(of(&["alpha", "bravo", "charlie", "delta", "echo"]));
    five.report("alpha").same_machine = ["charlie".into()].into();
    assert_eq!(five.level(), "good");
}

#[test]
fn a_changed_address_is_a_warning_unless_a_node_reaches_the_listed_address() {
    // Makes the node `from` report that it has reached charlie at `address`. `None` stands for the
    // address in cluster.yaml.
    fn dial(scene: &mut Scene, from: &str, address: Option<&str>) {
        scene.report(from).dials.insert("charlie".into(), address.map(Into::into));
    }

    assert_verdicts(&[
        (|it| dial(it, "alpha", Some("10.0.0.7:9901")), "warning", &["other-address on charlie"]),
        (
            |it| it.report("charlie").moved_to = Some("10.0.0.7:9901".into()),
            "warning",
            &["other-address on charlie"],
        ),
        (
            |scene| {
                scene.report("charlie").moved_to = Some("10.0.0.7:9901".into());
                dial(scene, "alpha", Some("10.0.0.7:9901"));
                dial(scene, "bravo", None);
            },
            "good",
            &[],
        ),
    ]);
}

#[test]
fn a_check_that_is_down_does_not_hide_the_warning_about_missing_contacts() {
    let scene = Scene::changed(|scene| {
        let down_names = vec!["printer".into()];
        scene.status.monitoring =
            Some(MonitoringReport { down: 1, down_names, ..Default::default() });
        scene.obstacles.push(ObstacleReport::new(Code::NoContact, Effect::Risk, "nobody".into()));
    });

    assert_eq!(
        scene.verdict(),
        ("warning".into(), vec!["no-contact".into(), "targets-down".into()])
    );
}

#[test]
fn partly_down_checks_and_warnings_appear_in_the_summary_as_a_notice() {
    let mut scene = Scene::changed(|scene| {
        scene.status.monitoring = Some(MonitoringReport {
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
fn each_root_cause_opens_at_most_one_incident() {
    // Each row has a fault, and the subjects of the incidents that it must open.
    let table: [(Change, &[&str]); 6] = [
        (Scene::fail_disk_of_charlie, &["node charlie"]),
        (|it| it.charlie().vote_ready = Some(false), &["node charlie"]),
        // The next two rows, an unreachable voter and a starting service, expect no incident from a
        // finding. The monitor alerts about these faults in other ways.
        (|it| it.lose("charlie", LinkState::Refused), &[]),
        (|it| it.status.services[0].state = ServiceState::Starting, &[]),
        (
            |scene| {
                scene.web_on(BRAVO).failure = Some("no stream".into());
                scene.web_on(CHARLIE).failure = Some("no stream".into());
            },
            &["finding service-not-ready of web"],
        ),
        // An operator has put charlie on standby, so its bad health opens no incident.
        (
            |scene| {
                scene.charlie().healthy = Some(false);
                scene.status.overrides = standby("charlie");
            },
            &[],
        ),
    ];

    for (row, (change, subjects)) in table.into_iter().enumerate() {
        assert_eq!(Scene::changed(change).incidents(), subjects, "row {row}");
    }
}

#[test]
fn an_outdated_service_definition_becomes_an_incident_after_ten_minutes() {
    let table: [Change; 4] = [
        Scene::outdate_successors,
        |it| it.web_on(CHARLIE).problem = Some(ServiceProblem::Missing),
        |scene| {
            scene.status.services[0].removed = true;
            scene.status.services[0].state = ServiceState::Stopped;
        },
        |scene| {
            scene.web_on(ALPHA).problem = Some(ServiceProblem::Missing);
            scene.status.services[0].pending = true;
            scene.status.services[0].state = ServiceState::Idle;
        },
    ];

    for (row, change) in table.into_iter().enumerate() {
        let mut scene = Scene::changed(change);
        let found = sample(&scene.assessed(), &scene.reports).findings;
        let mut causes = found.iter().filter(|it| it.is_cause);
        assert!(causes.all(|it| it.delay_min.as_secs() == 600), "row {row}");
        assert_eq!(scene.incidents(), ["finding service-not-ready/definition of web"], "row {row}");
    }
}

#[test]
fn a_voter_that_routes_the_link_between_two_other_voters_is_a_risk() {
    // Makes the node `from` reach the node `to` by way of the gateway `through`. For simplicity,
    // the gateway's name is used as its Ethernet address.
    fn relay(scene: &mut Scene, from: &str, to: &str, through: &str) {
        scene.report(through).hardware.insert(through.into());
        scene.report(from).next_hops.insert(to.into(), through.into());
    }

    assert_verdicts(&[
        (|it| relay(it, "bravo", "charlie", "alpha"), "warning", &["vote-relayed"]),
        (|it| relay(it, "alpha", "charlie", "bravo"), "warning", &["vote-relayed"]),
        // Here the "gateway" from bravo to charlie is charlie itself. No link depends on a third
        // voter, so there is no finding.
        (|it| relay(it, "bravo", "charlie", "charlie"), "good", &[]),
    ]);

    let status = Scene::changed(|it| relay(it, "bravo", "charlie", "alpha")).assessed();
    assert_eq!(status.blockers, ["there would be no master if alpha fails"]);

    // bravo reaches charlie only through alpha. With five voters that is harmless, because a quorum
    // remains if alpha fails.
    let mut five = Scene::of(of(&["alpha", "bravo", "charlie", "delta", "echo"]));
    relay(&mut five, "bravo", "charlie", "alpha");
    assert_eq!(five.verdict(), ("good".to_owned(), vec!["vote-relayed".to_owned()]));
}

#[test]
fn the_suggested_check_uses_the_service_port_unless_its_address_is_already_checked() {
    // Returns the target of the monitoring check that `check_advice` suggests for a service, such
    // as `ping=10.0.0.10`. The target is the last word of the advice. `text` is the service file,
    // and `document` is the YAML of the existing checks.
    let advice = |text: &str, document: &str| {
        let advice = check_advice(&service::parse("web", text, "").unwrap(), document);
        advice.map(|it| it.rsplit(' ').next().unwrap().to_owned())
    };

    let only_address = "address: 10.0.0.10";
    let unrelated_check = "checks: [{name: a, tcp: '10.0.0.100:80'}]";
    let advice_with_check =
        |check: &str| advice(&format!("{only_address}\ncheck: {check}"), unrelated_check).unwrap();

    assert_eq!(advice_with_check("{http: 'https://localhost/up'}"), "tcp=10.0.0.10:443");
    assert_eq!(advice_with_check("{tcp: '[::1]:5432'}"), "tcp=10.0.0.10:5432");
    assert_eq!(advice_with_check("{tcp: '10.0.0.7:5432'}"), "ping=10.0.0.10");

    // No check is suggested if one already covers the address, or if the service has no address.
    assert_eq!(advice(only_address, "checks: [{name: a, http: 'http://10.0.0.10:81/x'}]"), None);
    assert_eq!(advice("address: 'fd00::1'", "checks: [{name: a, tcp: '[fd00::1]:1'}]"), None);
    assert_eq!(advice("run: nginx", unrelated_check), None);
}

#[test]
fn unreachable_contacts_are_a_warning_on_the_master_or_if_no_other_follower_can_send() {
    // Returns the level of the summary if the nodes in `cut_off` cannot reach the contacts. If
    // `is_small` is set, charlie runs the build without monitoring, and so cannot send alerts
    // either.
    let level = |cut_off: &[&str], is_small| {
        let mut scene = Scene::changed(|it| it.report("charlie").is_small = is_small);
        for id in cut_off {
            let finding = Finding::risk(Code::ContactUnreachable, "no route", "add one");
            scene.report(id).findings.push(finding.on(id));
        }
        scene.level()
    };

    assert_eq!(level(&["bravo"], false), "good");
    assert_eq!(level(&["bravo"], true), "warning");
    assert_eq!(level(&["bravo", "charlie"], false), "warning");
    assert_eq!(level(&["alpha"], false), "warning");
}

/// M32
#[test]
fn an_alert_only_probe_is_never_the_cause_of_another_finding() {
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
fn a_running_service_with_an_earlier_failed_run_gets_a_longer_alert_delay() {
    for has_failed_run in [false, true] {
        let mut scene = Scene::changed(|scene| {
            let web = scene.web_on(ALPHA);
            web.state = Some(ServiceState::Running);
            web.problem = Some(ServiceProblem::CannotRun);
            web.has_failed_run = has_failed_run;
        });

        let found = sample(&scene.assessed(), &scene.reports).findings;
        assert!(found[0].is_cause);
        assert_eq!(found[0].delay_min.as_secs() > 60, has_failed_run);
    }
}

/// R302
#[test]
fn the_alert_about_a_failed_command_line_waits_only_while_a_rolling_update_may_reach_its_node() {
    // The status is that of bravo, and the program has failed on charlie.
    for (digest, bravo_s, charlie_s, delay_s) in [
        (COMMAND_LINE, 40, 400, 300),
        (COMMAND_LINE, 40, 20, 0),
        (COMMAND_LINE, 301, 400, 0),
        ("1", 40, 400, 0),
    ] {
        let mut scene = Scene::changed(|scene| {
            (0..3).for_each(|node| scene.web_on(node).digest = Some(digest.into()));
            scene.status.ranking.nodes[BRAVO].age_ms = bravo_s * 1000;
            scene.status.ranking.nodes[CHARLIE].age_ms = charlie_s * 1000;
            let failed = Finding::risk(Code::StartFailed, "it failed", "repair it");
            scene.report("charlie").findings.push(failed.of("web").on("charlie"));
        });

        let found = sample(&scene.assessed(), &scene.reports).findings;
        assert!(found[0].is_cause);
        assert_eq!(found[0].delay_min.as_secs(), delay_s, "{digest} {bravo_s} {charlie_s}");
    }
}

/// Returns the status when the service `web` keeps failing on alpha, and has failed on bravo
/// before. `step` is the step that failed, if the report names one.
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

    for index in [ALPHA, BRAVO] {
        let web = scene.web_on(index);
        web.last_failure = ServiceFailure::of_last_run(&web.node, "web", &reported);
        web.has_failed_run = true;
        web.problem = Some(ServiceProblem::CannotRun);
        web.obstacle = Some(obstacle.clone());
    }

    // bravo also reports its earlier failure as a finding about itself.
    let message = "service web failed when bravo last ran it";
    let past = Finding::risk(Code::StartFailed, message, "run quorate service test web on bravo");
    let past = past.with_detail(&format!(": {why}"));
    scene.report("bravo").findings.push(past.of("web").on("bravo"));

    scene.assessed()
}

#[test]
fn the_status_shows_each_failure_once_on_its_own_line_with_one_next_step() {
    let status = failed_twice(Some("unit nginx"), "unit nginx: it did not start");
    let text = render::status(&status, Style::PLAIN);
    // The name of the failed step, `unit nginx`, appears once for alpha and once for bravo.
    assert_eq!(text.matches("nginx").count(), 2, "{text}");
    assert_snapshot("status/failed_twice", &text);
}

#[test]
fn no_status_line_is_longer_than_two_terminal_rows() {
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
fn the_phrase_this_node_in_a_peers_finding_is_replaced_by_the_peers_name() {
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
    // The title of a finding without a separate detail is taken from the message, up to its first
    // colon.
    let without_title = unreadable("this node cannot read /etc/a: no such file");

    for (finding, title) in [
        (with_title, "charlie cannot read /etc/a: b"),
        (without_title, "charlie cannot read /etc/a"),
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
fn an_idle_service_on_the_master_counts_as_starting_unless_its_start_is_blocked() {
    let mut web = Scene::changed(|_| {}).status.services.remove(0);
    web.state = ServiceState::Idle;
    assert_eq!(service_sample(&web, &[], None).condition, ServiceCondition::Starting);

    web.reason = Some("its file has a mistake".into());
    let down = ServiceCondition::Down("it runs nowhere: its file has a mistake".into());
    assert_eq!(service_sample(&web, &[], None).condition, down);
}

/// R300
#[test]
fn a_program_that_kept_exiting_holds_its_incident_until_it_has_had_a_long_run() {
    let samples = |mut scene: Scene| sample(&scene.assessed(), &scene.reports).findings;
    let finding = Finding::risk(Code::ServiceKeepsExiting, "", "").of("web").on("alpha");
    let warning = samples(Scene::changed(|it| it.report("alpha").findings = vec![finding]));
    assert!(warning[0].is_cause && !warning[0].is_outage);

    let after_move = samples(Scene::changed(|it| it.web_on(BRAVO).endurance = Endurance::Unproven));
    assert_eq!(after_move[0].subject, warning[0].subject);
    assert_eq!(after_move[0].cause, warning[0].cause);
    assert!(!after_move[0].is_cause);

    assert!(samples(Scene::changed(|_| {})).is_empty());
}

/// R298
#[test]
fn a_handover_is_no_outage_while_any_service_is_within_its_stop_time() {
    use ServiceCondition::{Draining, Overrun, Stopping};

    let mut stopped = Scene::changed(|_| {}).status.services.remove(0);
    stopped.state = ServiceState::Stopping;
    let beside_worker = |state, overrun_stop_ms| {
        let mut worker = stopped.clone();
        worker.nodes[ALPHA].state = Some(state);
        worker.nodes[ALPHA].overrun_stop_ms = overrun_stop_ms;
        let samples = service_samples(&[stopped.clone(), worker], None);
        samples.into_iter().map(|it| it.condition).collect::<Vec<_>>()
    };

    assert_eq!(beside_worker(ServiceState::Stopping, None), [Draining, Draining]);
    assert_eq!(beside_worker(ServiceState::Idle, None), [Stopping, Stopping]);
    assert_eq!(beside_worker(ServiceState::Stopping, Some(5_000)), [Stopping, Stopping]);

    let overrun = Overrun("it did not stop within 45s on alpha, and was stopped by force".into());
    assert_eq!(beside_worker(ServiceState::Idle, Some(45_000)), [Stopping, overrun]);

    stopped.nodes[ALPHA].state = Some(ServiceState::Stopping);
    stopped.nodes[ALPHA].has_failed_before_stop = true;
    assert_eq!(service_samples(&[stopped], None)[0].condition, Stopping);
}

/// R298
#[test]
fn a_service_that_waits_for_a_worker_is_a_notice_and_later_an_outage() {
    for (state, level, impact) in [
        (ServiceState::Stopping, "notice", "web is down, and waiting for rq to stop"),
        (ServiceState::Idle, "alarm", "web is DOWN on all nodes"),
    ] {
        let mut scene = Scene::changed(|scene| {
            scene.status.stopping = Some("alpha is stopping".into());
            let web = &mut scene.status.services[0];
            let mut worker =
                ServiceReport { name: "rq".into(), state: ServiceState::Stopping, ..web.clone() };
            worker.nodes[ALPHA].state = Some(ServiceState::Stopping);

            web.state = state;
            web.waits_for = vec!["rq".into()];
            web.reason = Some("it waits for rq to stop".into());
            scene.status.services.push(worker);
        });
        let status = scene.assessed();
        assert_eq!(status.summary.unwrap().headline.unwrap(), impact);
        assert_eq!(scene.verdict().0, level);

        let samples = service_samples(&status.services, None);
        assert_eq!(samples[0].condition == ServiceCondition::Waiting, level == "notice");
        assert_eq!(samples[1].condition, ServiceCondition::Draining);
    }
}

#[test]
fn a_runner_that_stops_in_order_is_believed_and_one_that_hangs_is_not() {
    for (finding, impact) in [
        (Finding::risk(Code::RunnerDown, "it is stopping", ""), "web is running on alpha"),
        (Finding::fault(Code::RunnerDown, "it hangs", ""), "web may be DOWN"),
    ] {
        let mut scene =
            Scene::changed(|it| it.report("alpha").findings = vec![finding.on("alpha")]);
        let summary = scene.assessed().summary.unwrap().text;
        assert!(summary.starts_with(impact), "{summary}");
    }
}

/// R301
#[test]
fn a_failing_program_covers_the_nodes_that_gave_it_up_but_no_other_missing_program() {
    let gave_up =
        Finding::risk(Code::HeldBack, "", "").about(quorate_assessment::GAVE_UP).on("charlie");
    let mut scene = Scene::changed(|it| it.report("charlie").findings = vec![gave_up]);
    let causes = |scene: &mut Scene| -> Vec<String> {
        let findings = sample(&scene.assessed(), &scene.reports).findings;
        findings.iter().filter(|it| it.is_cause).map(|it| it.subject.to_string()).collect()
    };
    assert_eq!(causes(&mut scene), ["finding held-back/gave-up on charlie"]);

    let worker =
        FailingProgram { state: ProgramState::Down, node: "alpha".into(), reason: String::new() };
    scene.status.failing_programs.insert("worker".into(), worker);
    scene.status.missing_programs.push("worker".into());
    assert!(causes(&mut scene).is_empty());

    scene.status.missing_programs.push("mailer".into());
    assert_eq!(causes(&mut scene), ["finding program-not-running on alpha"]);
}

/// R335
#[test]
fn in_any_state_the_summary_the_verdict_and_the_alerts_agree_about_a_service() {
    use ServiceState::{Failed, Idle, Running, Starting, Stopped, Stopping};

    let mut levels = std::collections::BTreeSet::new();
    for seed in 0..2000 {
        let mut rng = quorate_protocol::types::Rng::new(seed);
        let mut one_in = |count: u64| rng.bits().is_multiple_of(count);
        let state = [Running, Running, Running, Failed, Idle, Starting, Stopping, Stopped];
        let mut scene =
            Scene::changed(|scene| scene.status.services[0].state = state[seed as usize % 8]);

        let web = &mut scene.status.services[0];
        web.reason =
            (web.state == Failed || (web.state == Idle && one_in(2))).then(|| "broken".into());
        if web.state != Stopped && one_in(5) {
            let (node, service, reason) = ("alpha".into(), "web".into(), "slow".into());
            web.keeps_failing = Some(ServiceFailure { node, service, step: None, reason });
        }
        let is_in_maintenance = one_in(4);
        if is_in_maintenance {
            let maintenance = serde_json::json!({"what": "maintenance"});
            scene.status.overrides.push(serde_json::from_value(maintenance).unwrap());
        }
        if one_in(6) {
            let taken = Finding::outage(Code::AddressTaken, "another machine answers", "find it");
            scene.report("charlie").findings.push(taken.of("web").on("charlie"));
        }
        // The master has just been killed, and its lease has not ended yet.
        let is_unheard = one_in(6);
        if is_unheard {
            scene.status.peers[0].heard = false;
            scene.status.peers[0].last_heard_ms = Some(100);
        }
        if one_in(8) {
            scene.lose("charlie", LinkState::Refused);
        }

        let status = scene.assessed();
        let web = &status.services[0];
        let verdict = web.verdict.as_ref().unwrap();
        let summary = status.summary.as_ref().unwrap();
        let place = format!("seed {seed}: {verdict:?}, {summary:?}");
        let is_up = verdict.level.as_str() == "good";
        levels.insert(verdict.level.to_string());

        assert_eq!(summary.interrupted, !is_up, "{place}");
        assert!(is_up || summary.level.as_str() != "good", "{place}");
        let says_running = summary.text.contains("web is running") || summary.text == "All is well";
        assert_eq!((says_running, verdict.text.starts_with("running")), (is_up, is_up), "{place}");
        assert!(!is_up || (web.state == Running && !is_unheard), "{place}");

        let maintenance = is_in_maintenance.then(quorate_protocol::membership::Override::default);
        match service_sample(web, &[], maintenance.as_ref()).condition {
            ServiceCondition::Down(_) => assert_eq!(verdict.level.as_str(), "alarm", "{place}"),
            condition => assert!(!is_up || condition == ServiceCondition::Running, "{place}"),
        }
    }
    assert_eq!(levels.len(), 4, "{levels:?}");
}

/// R335
#[test]
fn a_service_moves_during_a_handover_and_is_down_if_no_master_follows() {
    let summary = |since_ms| {
        let mut scene = Scene::changed(|scene| {
            scene.status.master = None;
            scene.status.released = true;
            scene.status.since_ms = since_ms;
            scene.status.services[0].state = ServiceState::Idle;
            scene.status.services[0].node = None;
            scene.status.services[0].reason = Some("there is no master".into());
        });
        let summary = scene.assessed().summary.unwrap();
        (summary.level.to_string(), summary.headline.unwrap())
    };

    assert_eq!(summary(50), ("warning".into(), "web is moving to the next master".into()));
    assert_eq!(summary(60_000), ("alarm".into(), "web is DOWN on all nodes".into()));
}
