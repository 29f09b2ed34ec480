//! What `quorate doctor` says at its end, and whom it names as the next master.

use quorate::cli::commands::doctor::facts::Facts;
use quorate::cli::commands::doctor::findings::Diagnosis;
use quorate::cli::commands::doctor::render::page;
use quorate::cli::terminal::style::Style;
use quorate::daemon::setup::inspect::Space;
use quorate::wire::control::{FactsReport, RankReport, RankingReport};

use super::doctor::facts;

/// What is said of the failure of alpha, the master, when the ranking is `ranks`: for bravo and for
/// charlie whether each is ready, or a last resort.
fn after_alpha(ranks: [(bool, bool); 2], change: impl FnOnce(&mut FactsReport)) -> String {
    let rank = |(id, (is_ready, last_resort)): (&str, (bool, bool))| RankReport {
        lagging: false,
        id: id.into(),
        rank: is_ready.then_some(2),
        able: is_ready,
        last_resort,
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
        };
        change(report);
    });
    let outlook = Diagnosis::of(&facts).outlook;
    outlook.first().map_or_else(String::new, |one| format!("{}: {}", one.event, one.outcome))
}

#[test]
fn nobody_is_named_as_the_next_master_who_would_not_be() {
    let [ready, last_resort, never] = [(true, false), (false, true), (false, false)];
    let none = |_: &mut FactsReport| {};
    let later = "takes over as a last resort, later than usual";
    let table = [
        (
            after_alpha([ready, ready], none),
            "alpha fails: bravo or charlie takes over, after about 4040 ms".to_owned(),
        ),
        (
            after_alpha([last_resort, ready], none),
            "alpha fails: charlie takes over, after about 4040 ms".to_owned(),
        ),
        (after_alpha([last_resort, never], none), format!("alpha fails: bravo {later}")),
        (
            after_alpha([never, never], none),
            "alpha fails: none of the remaining nodes may lead: NO master".to_owned(),
        ),
        (
            after_alpha([ready, ready], |report| report.status.ranking.automatic = false),
            "alpha fails: no node takes over until an operator runs quorate transfer".to_owned(),
        ),
        (after_alpha([ready, ready], |report| report.status.master = None), String::new()),
        (after_alpha([ready, ready], |report| report.status.quorum.ok = false), String::new()),
    ];
    for (said, wanted) in table {
        assert_eq!(said, wanted);
    }
}

#[test]
fn the_last_line_says_what_matters_most() {
    let last = |facts: &Facts| {
        let page = page(facts, &Diagnosis::of(facts), Style::PLAIN);
        page.lines().last().unwrap_or_default().to_owned()
    };
    let well = |_: &mut FactsReport| {};
    let ill = |report: &mut FactsReport| report.status.storage_failed = true;
    assert_eq!(last(&facts(well)), "All is well");
    assert!(last(&facts(ill)).starts_with("bravo is inactive"));
    let full = |change: fn(&mut FactsReport)| {
        let mut facts = facts(change);
        facts.space = Ok(Space { free_bytes: 1 << 20, free_files: None });
        facts
    };
    assert!(last(&full(well)).starts_with("only 1024 KiB are free for the state directory; free"));
    assert!(last(&full(ill)).starts_with("bravo is inactive"));
}

#[test]
fn the_loss_of_data_is_named_as_a_consequence() {
    let [ready, never] = [(true, false), (false, false)];
    let lagging = after_alpha([ready, never], |it| it.status.ranking.nodes[0].lagging = true);
    assert_eq!(lagging, "alpha fails: bravo takes over, and LOSES more data than max_lag");
    let barred =
        after_alpha([never, never], |it| it.status.ranking.lag_blocker = Some(String::new()));
    assert_eq!(barred, "alpha fails: no successor is within max_lag_on_failover: NO master");
}

#[test]
fn a_voter_that_cannot_vote_elects_no_successor() {
    let outcome = after_alpha([(true, false), (false, false)], |it| {
        it.status.ranking.nodes[1].age_ms = 60_000;
        it.status.peers[1].vote_ready = Some(false);
    });
    assert_eq!(outcome, "alpha fails: at most 1 voter connected, 2 needed: NO master");
}
