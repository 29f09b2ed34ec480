//! Jobs on machines in different time zones.

use std::path::Path;

use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::run;
use crate::support::jobs::ONE_SLOT;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;
use crate::support::skipping::tell_skipped;

/// F171
#[test]
fn doctor_names_differing_time_zones_once_there_is_a_job() {
    let in_zone = |zone: &str| {
        let script =
            format!("mount --bind /usr/share/zoneinfo/{zone} /etc/localtime && exec \"$@\"");
        ["unshare", "--mount", "sh", "-c", &script, "sh"].map(str::to_owned).to_vec()
    };
    let prefixes = [in_zone("Europe/Berlin"), in_zone("Asia/Kolkata"), in_zone("Europe/Paris")];
    if !Path::new("/usr/bin/unshare").exists() || run(&prefixes[0], ["true"]).code != 0 {
        return tell_skipped("no mount namespace with another /etc/localtime");
    }
    let mut stage = RunCluster::over(ClusterBuilder::of(3).prefixes(&prefixes).found());
    stage.cluster.start();
    let [master, ..] = stage.roles();
    assert!(!stage.ask(&master, &["doctor", "--all"]).stdout.contains("UTC+"));
    stage.run(&master, &ONE_SLOT, &["true"]).printed();
    let zones = "UTC+01:00 (UTC+02:00 in July) on alpha and charlie; UTC+05:30 on bravo";
    eventually("doctor names the zones", || {
        stage.ask(&master, &["doctor", "--json"]).stdout.contains(zones).then_some(())
    });
}
