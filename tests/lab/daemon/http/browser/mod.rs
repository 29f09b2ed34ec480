//! Tests of the web pages in Chromium. Each test starts a cluster, and then runs a script from this
//! directory that drives the browser. The `install` script in this directory downloads the
//! dependencies of those scripts.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use quorate_alerting::record::{CheckState, Subject, SubjectState};
use quorate_monitor::daemon::stored_record::decode_record;
use quorate_monitor::history::UptimeHistory;
use quorate_protocol::time::WallTime;
use quorate_system::clock;
use serde_json::json;

use super::web::{address_of, started};
use super::{await_json_value, founded, start_monitoring};
use crate::lab::support::network::require;
use crate::lab::support::weights;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::run;
use crate::support::load::await_room;
use crate::support::polling::eventually;
use crate::support::rejoining::stored;
use crate::support::shop::Shop;
use crate::support::skipping::skip;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/daemon/http/browser");
const MODULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/browser/node_modules");

/// Runs the browser script `script` with Node.js, and asserts that it succeeds. The script receives
/// a JSON list of the cluster's nodes, followed by `arguments`. If the browser tools are not
/// installed, the test is skipped.
///
/// The test must have awaited the room for a browser before it started the cluster.
pub(super) fn play(script: &str, cluster: &Cluster, arguments: &[&str]) {
    play_on(&[], script, cluster, arguments);
}

/// Like `play`, on the machine that the command prefix `machine` leads to.
pub(crate) fn play_on(machine: &[String], script: &str, cluster: &Cluster, arguments: &[&str]) {
    if require(&["chromium", "node"]).is_none() {
        return;
    }
    if !Path::new(MODULES).join("playwright-core").exists() {
        return skip("no browser opens the pages before tests/lab/daemon/http/browser/install");
    }

    let nodes = cluster.nodes.iter().map(|node| {
        let line = node.line(&[]);
        let line: Vec<_> = line.iter().map(|word| word.to_string_lossy()).collect();
        json!({"name": node.name, "address": node.address, "http": node.http, "state": node.state(), "line": line})
    });
    let nodes = json!(nodes.collect::<Vec<_>>()).to_string();
    let script = format!("{SCRIPTS}/{script}");

    let folder = format!("SCREENSHOTS={}", std::env::var("SCREENSHOTS").unwrap_or_default());
    run(machine, ["env", &folder, "node", &script, &nodes].iter().chain(arguments)).printed();
}

#[test]
fn the_read_only_page_shows_checks_incidents_and_a_failover() {
    await_room(weights::BROWSER);
    let mut cluster = founded(3);
    start_monitoring(&mut cluster, "checks: [{name: backup, beat: 1h, group: Jobs}]");
    play("read_only.mjs", &cluster, &[]);
}

/// Runs a browser script for the web interface. The script enables the web listener itself. Its
/// arguments are the port for that listener, and `argument`.
fn play_signed_in(script: &str, cluster: &Cluster, argument: &str) {
    let address = address_of(&cluster.nodes[0]);
    play(script, cluster, &[address.rsplit_once(':').unwrap().1, argument]);
}

#[test]
fn a_newcomer_gets_an_alert_and_does_the_daily_jobs_by_keyboard() {
    await_room(weights::BROWSER);
    play_signed_in("daily_jobs.mjs", &started(1, |_| String::new()), "desktop");
}

#[test]
fn a_newcomer_gets_an_alert_and_does_the_daily_jobs_on_a_phone() {
    await_room(weights::BROWSER);
    play_signed_in("daily_jobs.mjs", &started(1, |_| String::new()), "phone");
}

#[test]
fn the_forms_need_no_yaml_and_editing_several_checks_creates_one_revision() {
    await_room(weights::BROWSER);
    if require(&["curl"]).is_some() {
        play_signed_in("forms.mjs", &started(1, |_| String::new()), "phone");
    }
}

#[test]
fn no_edit_in_a_browser_loses_something_that_the_operator_was_not_shown() {
    await_room(weights::BROWSER);
    play_signed_in("reviews.mjs", &started(1, |_| String::new()), "");
}

#[test]
fn cancel_sends_nothing_more_and_a_late_outcome_touches_no_other_dialog() {
    await_room(weights::BROWSER);
    play_signed_in("cancelling.mjs", &started(1, |_| String::new()), "");
}

#[test]
fn a_form_stores_what_a_command_would_store_or_refuses_it_at_a_field() {
    await_room(weights::BROWSER);
    play_signed_in("values.mjs", &started(1, |_| String::new()), "");
}

#[test]
fn each_conflict_names_only_what_was_changed_and_has_a_way_on() {
    await_room(weights::BROWSER);
    play_signed_in("conflicts.mjs", &started(1, |_| String::new()), "");
}

#[test]
fn an_operator_pauses_many_checks_and_is_asked_before_a_silence_is_shortened() {
    await_room(weights::BROWSER);
    play_signed_in("operating.mjs", &started(1, |_| String::new()), "");
}

#[test]
fn a_page_behind_a_proxy_ends_when_its_operator_is_removed() {
    await_room(weights::BROWSER);
    let web = "web: {proxy: [127.0.0.0/8], operator_header: Remote-User}\n";
    play_signed_in("proxied.mjs", &started(1, |_| web.to_owned()), "");
}

#[test]
fn a_follower_shows_the_votes_probes_and_beats_of_a_check_across_a_failover() {
    await_room(weights::BROWSER);
    if require(&["curl"]).is_none() {
        return;
    }
    if !rustix::process::geteuid().is_root() {
        return skip("only root can run the commands of checks as different users");
    }

    // The check tests whether its user owns the file `target`, which never succeeds on charlie.
    let cluster = started(3, |name| {
        let user = if name == "charlie" { "nobody" } else { "root" };
        format!("checks: {{commands: [/bin/sh], user: {user}}}")
    });
    cluster.make_master("alpha");
    play_signed_in("check_page.mjs", &cluster, cluster.place().join("target").to_str().unwrap());
}

#[test]
fn the_pages_show_the_findings_and_are_green_only_on_current_reports() {
    await_room(weights::BROWSER);
    play_signed_in("findings.mjs", &started(1, |_| String::new()), "");
}

#[test]
fn two_operators_edit_at_once_and_run_the_cluster_across_a_failover() {
    await_room(weights::BROWSER);
    let mut cluster = founded(3);
    let checks = "checks:\n  - name: backup  # the nightly one\n    beat: 1h";
    start_monitoring(&mut cluster, checks);
    play_signed_in("cluster_jobs.mjs", &cluster, "");
}

/// Starts three nodes that have the names of those in the README, and `program` on their command
/// line too. The master is `a`.
fn running(program: &[&str]) -> Cluster {
    let mut cluster = ClusterBuilder::of(3).found_after(|nodes| {
        for (node, name) in nodes.iter_mut().zip(["a", "b", "c"]) {
            node.name = name.to_owned();
            node.arguments = ["--"].iter().chain(program).map(|it| (*it).to_owned()).collect();
        }
    });
    cluster.start();
    cluster.make_master("a");
    cluster
}

#[test]
fn the_pages_open_on_the_program_and_show_failed_tries_and_one_story_for_a_crash() {
    await_room(weights::BROWSER);
    let folder = tempfile::tempdir().unwrap();
    let broken = folder.path().join("broken");
    let broken = broken.to_str().unwrap();
    let script = format!("until [ -e {broken} ]; do sleep 0.2; done; exit 3");
    play_signed_in("program.mjs", &running(&["/bin/sh", "-c", &script]), broken);
}

#[test]
fn no_page_says_that_a_program_runs_while_it_or_its_master_is_dead() {
    await_room(weights::BROWSER);
    let folder = tempfile::tempdir().unwrap();
    let pid_file = folder.path().join("pid");
    let pid_file = pid_file.to_str().unwrap();
    let script = format!("echo $$ > {pid_file}; exec sleep 600");
    play_signed_in("verdicts.mjs", &running(&["/bin/sh", "-c", &script]), pid_file);
}

#[test]
fn many_checks_fit_on_a_screen_and_the_cluster_page_shows_a_failover() {
    await_room(weights::BROWSER);
    let cluster = running(&["/bin/sleep", "600"]);
    let checks = "checks: [{name: job, beat: 1h}]\n";
    let _contact = Shop::with_webhook(&cluster.nodes[0], |_| checks.to_owned());

    // With `UPDATE_DOCUMENTS` set, the script also saves a screenshot for the manual.
    let updates_manual = std::env::var_os("UPDATE_DOCUMENTS").is_some();
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/contrib/doc");
    play_signed_in("picture.mjs", &cluster, if updates_manual { folder } else { "" });
}

#[test]
fn an_operator_confirms_the_password_and_publishes_a_page_for_a_group() {
    await_room(weights::BROWSER);
    play_signed_in("access.mjs", &started(1, |_| String::new()), "");
}

#[test]
fn the_dialogs_of_a_session_end_with_it() {
    await_room(weights::BROWSER);
    play_signed_in("sessions.mjs", &started(1, |_| String::new()), "");
}

#[test]
fn the_pages_of_customers_show_only_what_was_published_and_no_false_recovery() {
    await_room(weights::BROWSER);
    play_signed_in("customers.mjs", &started(1, |_| String::new()), "");
}

#[test]
fn the_pages_show_the_bars_and_uptimes_of_a_year() {
    const DAY_S: u64 = 86_400;
    await_room(weights::BROWSER);
    let mut cluster = founded(1);
    // The job never reports, so today adds no time.
    start_monitoring(&mut cluster, "checks: [{name: shop, beat: 1h, public: true}]");
    let mut record = eventually("the record has the name of the check's history", || {
        let record = decode_record(stored(&cluster.nodes[0])?.committed.attached()).unwrap();
        (!record.identities.checks.is_empty()).then_some(record)
    });
    cluster.crash("alpha");

    // The script counts days back from today, so the day must not end while it runs.
    let now_s = loop {
        let now_s = clock::wall_ms() / 1000;
        if DAY_S - now_s % DAY_S > 120 {
            break now_s;
        }
        clock::pause(Duration::from_secs(1));
    };

    let history = UptimeHistory::new(&cluster.nodes[0].state());
    for days_ago in (1..365).rev() {
        let state = if [10, 200].contains(&days_ago) { CheckState::Down } else { CheckState::Up };
        let shop =
            (Subject::Check("shop".into(), None), SubjectState { state, ..Default::default() });
        record.states = [shop].into();
        let midnight = (now_s / DAY_S - days_ago) * DAY_S;
        history.count(midnight..midnight + 3600, &record, &BTreeSet::new(), &|_| None);
        // Only a few unsaved days are kept in memory.
        history.save(WallTime((midnight + 3600) * 1000)).unwrap();
    }

    cluster.node("alpha").start();
    cluster.await_settled();
    await_json_value(&cluster.nodes[0].http, "/public/status.json", "/checks/0/name", "shop");
    play("year.mjs", &cluster, &[]);
}
