//! Tests of a node whose time zone database has no files for former names, as on Debian 13.

use std::fs;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::contacts::assert_has;
use crate::support::polling::eventually;
use crate::support::shop::Shop;
use crate::support::skipping::has_time_zones;

/// Starts a cluster of one node that uses a database of three zones and their former names.
fn without_legacy_files() -> (TempDir, Cluster) {
    let database = TempDir::new().unwrap();
    let mut source = String::new();
    for (current, former) in [
        ("Asia/Kolkata", "Asia/Calcutta"),
        ("Europe/Brussels", "CET"),
        ("America/New_York", "US/Eastern"),
    ] {
        let file = database.path().join(current);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::copy(format!("/usr/share/zoneinfo/{current}"), file).unwrap();
        source += &format!("L {current} {former}\n");
    }
    fs::write(database.path().join("tzdata.zi"), source).unwrap();

    let prefix = vec!["env".to_owned(), format!("TZDIR={}", database.path().display())];
    let cluster = ClusterBuilder::of(1).prefixes(&[prefix]).start();
    cluster.await_settled();
    (database, cluster)
}

const JOB: &str = "checks: [{name: backup, beat: \"0 2 * * * US/Eastern\"}]\n";

#[test]
fn former_names_of_zones_work_in_schedules_windows_dates_and_messages() {
    if !has_time_zones() {
        return;
    }

    let (_database, cluster) = without_legacy_files();
    let node = &cluster.nodes[0];
    Shop::with_webhook(node, |_| format!("{JOB}time_zone: Asia/Calcutta\n"));
    node.ask(&["beat", "backup"]).printed();
    eventually("the job is up", || node.ask(&["check", "list"]).stdout.find("1 up"));

    node.ask(&["silence", "backup", "--weekly", "Sun 02:00-04:00 CET"]).printed();
    node.ask(&["silence", "backup", "--from", "2099-03-01 22:00 Asia/Calcutta", "--for", "1h"])
        .printed();
    assert_has(&node.ask(&["show"]).printed(), &["2099-03-01T16:30:00Z"]);

    let findings = node.ask(&["doctor", "--json"]).stdout;
    assert!(!findings.contains("zone-missing"), "{findings}");
}

#[test]
fn a_zone_that_is_really_missing_is_named_with_the_package_that_has_it() {
    if !has_time_zones() {
        return;
    }

    let (database, mut cluster) = without_legacy_files();
    let node = cluster.node("alpha");
    let shop = Shop::with_webhook(node, |_| JOB.to_owned());
    node.ask(&["silence", "backup", "--weekly", "Sun 02:00-04:00 Europe/Kiev"])
        .refused(65, &["zone `Europe/Kiev`", "tzdata-legacy"]);

    node.end(Signal::TERM);
    fs::remove_file(database.path().join("tzdata.zi")).unwrap();
    node.start();

    let (_, alert) = shop.await_alerts(&["down"]).remove(0);
    assert_has(alert["reason"].as_str().unwrap(), &["no time zone US/Eastern", "tzdata-legacy"]);
    assert_has(&node.ask(&["doctor"]).stdout, &["US/Eastern", "tzdata-legacy"]);
}
