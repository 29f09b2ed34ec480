//! Tests jobs on machines in different time zones, at the end of daylight saving time, and under
//! another user.

use std::path::Path;

use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::run;
use crate::support::jobs::ONE_SLOT;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;
use crate::support::skipping::skip;

/// F171
#[test]
fn doctor_names_differing_time_zones_once_there_is_a_job() {
    // Returns a wrapper command that runs a program with `zone` as the machine's time zone.
    let in_zone = |zone: &str| {
        let script =
            format!("mount --bind /usr/share/zoneinfo/{zone} /etc/localtime && exec \"$@\"");
        ["unshare", "--mount", "sh", "-c", &script, "sh"].map(str::to_owned).to_vec()
    };
    let prefixes = [in_zone("Europe/Berlin"), in_zone("Asia/Kolkata"), in_zone("Europe/Paris")];
    if !Path::new("/usr/bin/unshare").exists() || run(&prefixes[0], ["true"]).code != 0 {
        return skip("no mount namespace with another /etc/localtime");
    }

    let mut stage = RunCluster::over(ClusterBuilder::of(3).prefixes(&prefixes).found());
    stage.cluster.start();
    let [master, ..] = stage.roles();

    // `doctor` does not mention the differing time zones as long as no job has run.
    assert!(!stage.ask(&master, &["doctor", "--all"]).stdout.contains("UTC+"));

    stage.run(&master, &ONE_SLOT, &["true"]).printed();
    let zones = "UTC+01:00 (UTC+02:00 in July) on alpha and charlie; UTC+05:30 on bravo";
    eventually("doctor names the zones", || {
        stage.ask(&master, &["doctor", "--json"]).stdout.contains(zones).then_some(())
    });
}

/// R125
#[test]
fn a_job_that_cron_starts_twice_when_daylight_saving_time_ends_runs_once() {
    if !Path::new("/usr/bin/faketime").exists() {
        return skip("no faketime");
    }

    let mut stage = RunCluster::over(ClusterBuilder::of(3).found());
    stage.cluster.start();
    let [master, follower, _] = stage.roles();

    // Starts the job on `node` as cron would, and returns its output. `utc` is the faked day and
    // time in October 2025.
    let fire = |node: &str, utc: &str| {
        let time = format!("2025-10-{utc}:00 UTC");
        let clock = ["env", "TZ=Europe/Berlin", "faketime", "--exclude-monotonic", &time];
        let (_, line) = stage.line(node, &["--once", "invoices"], &["echo", "ran"]);
        run(&clock.map(str::to_owned), line).printed()
    };

    // The arguments are UTC times, and each of them is 02:30 in Berlin. On 26 October the clocks
    // are put back, so 02:30 occurs twice: at 00:30 and at 01:30 UTC. The job must run only at the
    // first of these, and then again on the next day.
    assert_eq!(fire(&master, "26 00:30"), "ran\n");
    assert_eq!([&master, &follower].map(|node| fire(node, "26 01:30")), ["", ""]);
    assert_eq!(fire(&master, "27 01:30"), "ran\n");
    stage.await_job_results(&follower, &["succeeded", "succeeded"]);
}

#[test]
fn a_job_that_changes_its_user_can_open_its_published_standard_error() {
    if !rustix::process::geteuid().is_root() {
        return skip("only root can start a program as another user");
    }
    let stage = RunCluster::of(1);
    let cmd = ["setpriv", "--reuid=65534", "sh", "-c", "echo begins >/dev/stderr"];
    let ran = stage.run("alpha", &["--once", "invoices", "--publish-output"], &cmd);
    assert_eq!((ran.code, &*ran.stderr), (0, "begins\n"));
}
