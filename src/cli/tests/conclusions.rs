//! Tests of the conclusions of `quorate doctor`: its last line, and its prediction of the next
//! master.

use quorate_cli::commands::doctor::facts::Facts;
use quorate_cli::commands::doctor::findings::Diagnosis;
use quorate_cli::commands::doctor::render::page;
use quorate_cli::terminal::style::Style;
use quorate_setup::inspect::Space;
use quorate_wire::control::{FactsReport, RankReport, RankingReport};
use test_common::generated::{assert_snapshot, assert_snapshot_of_cases};

use self::Eligibility::{LastResort, Never, Ready};
use super::doctor::facts;

/// Whether a follower could become the next master.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Eligibility {
    Ready,
    /// The node becomes master only if no other node can.
    LastResort,
    Never,
}

/// Returns what `doctor` predicts for a failure of the master, alpha. `ranks` is the eligibility of
/// bravo and charlie, and `change` modifies the daemon's report.
fn if_alpha_fails(ranks: [Eligibility; 2], change: impl FnOnce(&mut FactsReport)) -> String {
    let rank = |(id, eligibility): (&str, Eligibility)| RankReport {
        lagging: false,
        id: id.into(),
        rank: (eligibility == Ready).then_some(2),
        able: eligibility == Ready,
        last_resort: eligibility == LastResort,
        reason: String::new(),
        priority: 0,
        freshness: None,
        age_ms: 0,
    };

    let facts = facts(|report| {
        report.status.ranking = RankingReport {
            successor_within_lag: None,
            lag_blocker: None,
            risks: Vec::new(),
            policy: "lowest-id".into(),
            automatic: true,
            nodes: ["bravo", "charlie"].into_iter().zip(ranks).map(rank).collect(),
            failback: None,
            next_step: None,
        };
        change(report);
    });

    let outlook = Diagnosis::of(&facts).outlook;
    outlook.first().map_or_else(String::new, |it| format!("{}: {}", it.event, it.outcome))
}

#[test]
fn only_an_eligible_node_is_predicted_as_the_next_master() {
    let unchanged = |_: &mut FactsReport| {};
    let manual = |report: &mut FactsReport| report.status.ranking.automatic = false;
    let cases = [
        ("both are ready", if_alpha_fails([Ready, Ready], unchanged)),
        ("only charlie is ready", if_alpha_fails([LastResort, Ready], unchanged)),
        ("bravo is the last resort", if_alpha_fails([LastResort, Never], unchanged)),
        ("neither may lead", if_alpha_fails([Never, Never], unchanged)),
        ("failover is manual", if_alpha_fails([Ready, Ready], manual)),
    ];
    assert_snapshot_of_cases("doctor/successors", cases);

    // Without a master or without a quorum, there is no prediction.
    assert_eq!(if_alpha_fails([Ready, Ready], |report| report.status.master = None), "");
    assert_eq!(if_alpha_fails([Ready, Ready], |report| report.status.quorum.ok = false), "");
}

#[test]
fn the_last_line_names_the_most_serious_finding() {
    let last_line = |facts: &Facts| {
        let page = page(facts, &Diagnosis::of(facts), Style::PLAIN);
        page.lines().last().unwrap_or_default().to_owned()
    };
    let healthy = |_: &mut FactsReport| {};
    let failed_disk = |report: &mut FactsReport| report.status.storage_failed = true;
    let with_full_disk = |change: fn(&mut FactsReport)| {
        let mut facts = facts(change);
        facts.space = Ok(Space { free_bytes: 1 << 20, free_files: None });
        facts
    };

    assert_eq!(
        last_line(&with_full_disk(failed_disk)),
        last_line(&facts(failed_disk)),
        "a failed disk matters more than a full one"
    );

    let cases = [
        ("healthy", facts(healthy)),
        ("failed disk", facts(failed_disk)),
        ("full disk", with_full_disk(healthy)),
    ];
    assert_snapshot_of_cases("doctor/last_line", cases.map(|(label, it)| (label, last_line(&it))));
}

#[test]
fn the_loss_of_data_is_named_as_a_consequence() {
    let lagging = if_alpha_fails([Ready, Never], |it| it.status.ranking.nodes[0].lagging = true);
    let barred = if_alpha_fails([Never, Never], |report| {
        report.status.ranking.lag_blocker = Some(String::new())
    });
    assert_snapshot_of_cases("doctor/lag", [("lagging", lagging), ("barred", barred)]);
}

#[test]
fn a_voter_that_cannot_vote_does_not_count_towards_electing_a_successor() {
    let outcome = if_alpha_fails([Ready, Never], |report| {
        report.status.ranking.nodes[1].age_ms = 60_000;
        report.status.peers[1].vote_ready = Some(false);
    });
    assert_snapshot("doctor/voter_cannot_vote", &(outcome + "\n"));
}
