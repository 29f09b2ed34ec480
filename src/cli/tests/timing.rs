//! Tests of `config timing`: the values that it derives from a timing, and the manual page that
//! compares the presets.

use quorate_cli::timing::{Budget, presets, table};
use quorate_protocol::timing::Timing;
use quorate_settings::config_check;
use test_common::documents::SHOP;
use test_common::root;

const PAGE: &str = "contrib/doc/timing.md";

/// R29
#[test]
fn the_default_timing_yields_its_designed_values() {
    let budget = Budget::of(&Timing::DEFAULT);
    assert_eq!((budget.lease_ms, budget.acts_for_ms), (3_918, 3_068));
    assert_eq!((budget.stop_ms, budget.kill_ms, budget.margin_ms), (500, 250, 100));
    assert_eq!((budget.may_be_lost, budget.failover_ms), (5, 4_040));
}

#[test]
fn the_derived_values_of_each_preset_match_their_formulas() {
    for (name, timing) in presets() {
        let budget = Budget::of(&timing);
        let lease_before_stop =
            budget.lease_ms - budget.stop_ms - budget.kill_ms - budget.margin_ms;
        assert_eq!(budget.acts_for_ms, lease_before_stop, "{name}");

        // `acts_for_ms` is how long one lease lets the master run services. It must cover the
        // `may_be_lost` lost heartbeats plus the one that gets through, but no further heartbeat.
        let heartbeats_ms = (budget.may_be_lost + 1) * budget.heartbeat_ms;
        assert!(heartbeats_ms <= budget.acts_for_ms, "{name}");
        assert!(heartbeats_ms + budget.heartbeat_ms > budget.acts_for_ms, "{name}");

        assert!(budget.lines().iter().all(|line| line.len() <= 100), "{:?}", budget.lines());
    }
}

#[test]
fn the_table_in_the_manual_matches_the_computed_timing_values() {
    let path = root().join(PAGE);
    let page = std::fs::read_to_string(path).unwrap();

    // Extract the rows of the table that compares the presets. That table is recognised by its five
    // columns. Skip its header row, which starts with "preset".
    let rows: Vec<Vec<String>> = page
        .lines()
        .filter(|line| line.starts_with("| "))
        .map(|line| line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect())
        .filter(|cells: &Vec<String>| cells.len() == 5 && cells[0] != "preset")
        .collect();

    assert_eq!(
        rows,
        table().into_iter().map(Vec::from).collect::<Vec<_>>(),
        "{PAGE}: update the table from the output of quorate config timing"
    );
}

#[test]
fn config_check_and_doctor_report_the_same_failover_time() {
    let notes = config_check(SHOP, "cluster.yaml").unwrap().join("\n");
    let number = format!("{} ms", Budget::of(&Timing::DEFAULT).failover_ms);
    assert!(notes.contains(&format!("replaced at most {number}")), "{notes}");
}
