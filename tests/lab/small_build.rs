//! Tests of the small build, alone and in a cluster with nodes of the full build.
//!
//! The small build is compiled with `--no-default-features`. It lacks monitoring and the web
//! interface.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{env, fs};

use quorate_cli::commands::{self, FULL_ONLY};
use quorate_settings::cluster::{self, CORE_KEYS};
use quorate_wire::codes::Code;
use quorate_wire::services::ServiceState;
use serde_json::Value;

use crate::lab::daemon::services::command_line::assert_works_as_process_1;
use crate::support::cluster::{Cluster, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Outcome, QUORATE, run};
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::shop::{Shop, await_recorded_delivery, edit};
use crate::support::skipping::skip;

/// Text that the small build's error message contains when a feature is missing.
const FULL_BUILD: &str = "full build";
/// A `checks` section for cluster.yaml, which only the full build can read.
const CHECK: &str = "checks:\n  - {name: db, tcp: \"127.0.0.1:9\"}\n";

/// Returns the path of the small build, which is in `QUORATE_SMALL_BINARY`. Without that variable,
/// skips the test and returns `None`. A compiler would starve the daemons of other tests.
pub(crate) fn small_build() -> Option<PathBuf> {
    let path = env::var_os("QUORATE_SMALL_BINARY").map(PathBuf::from);
    if path.is_none() {
        skip("QUORATE_SMALL_BINARY names no program from `cargo build --no-default-features`");
    }
    path
}

/// Runs `program` with `arguments`.
fn ask<'a>(program: &'a Path, arguments: impl IntoIterator<Item = &'a str>) -> Outcome {
    run(&[], [program.to_str().unwrap()].into_iter().chain(arguments))
}

/// Starts three nodes and waits for a master. The nodes in `names` run the build `small`.
fn with_small(small: &Path, names: &[&str]) -> Cluster {
    let mut cluster = ClusterBuilder::of(3).found_after(|nodes| {
        for node in nodes.iter_mut().filter(|node| names.contains(&node.name.as_str())) {
            node.program = small.into();
        }
    });

    cluster.start();
    cluster.await_settled();
    cluster
}

/// Appends `lines` to cluster.yaml by running `quorate apply` on the node `name`.
fn apply(cluster: &mut Cluster, name: &str, lines: &str) -> Outcome {
    let node = cluster.node(name);
    let file = node.home.join("next.yaml");
    fs::write(&file, node.ask(&["show"]).printed() + lines).unwrap();
    node.ask(&["apply", file.to_str().unwrap(), "--wait", "60s"])
}

#[test]
fn the_small_build_either_has_a_command_or_rejects_it_and_points_to_the_full_build() {
    let Some(small) = small_build() else { return };
    // Collect the commands of the full build that the small build rejects. `demo-node` is internal
    // to the demo, so users never call it.
    let mut refused = Vec::new();
    for name in commands::all().map(|spec| spec.name).filter(|name| *name != "demo-node") {
        let outcome = ask(&small, ["--help"].into_iter().chain(name.split(' ')));
        if outcome.code != 0 {
            outcome.refused(2, &[FULL_BUILD]);
            ask(&small, ["help"].into_iter().chain(name.split(' '))).refused(2, &[FULL_BUILD]);
            refused.push(name);
        }
    }

    // Every entry of `FULL_ONLY` must name a rejected command, or a group of such commands.
    for word in FULL_ONLY {
        let matches_word = |name: &&str| *name == word || name.starts_with(&format!("{word} "));
        assert!(refused.iter().any(matches_word), "`{word}` is not among {refused:?}");
    }
}

/// The small build must know the name of every section of cluster.yaml, even of those that it
/// cannot parse. It masks the text of such sections, because they may hold secrets. A section that
/// it did not know would be shown unmasked.
#[test]
fn the_small_build_declares_every_section_of_cluster_yaml() {
    let Some(small) = small_build() else { return };
    let page = ask(&small, ["man", "5"]).printed();
    let full_only_count = page.matches("Only the full build of quorate reads it.").count();
    let core_count: usize = CORE_KEYS.iter().map(|keys| keys.len()).sum();
    assert_eq!(core_count + full_only_count, cluster::file().top.keys().len());
}

#[test]
fn the_small_build_rejects_a_service_file_with_a_probe_that_needs_the_full_build() {
    let Some(small) = small_build() else { return };
    let mut cluster = ClusterBuilder::of(1).found_after(|nodes| nodes[0].program = small);
    let file = cluster.place().join("web.yaml");
    let node = &*cluster.node("alpha");
    let checked = |probe: &str| {
        fs::write(&file, format!("run: {{command: [/bin/true]}}\ncheck: {probe}\n")).unwrap();
        node.ask(&["service", "test", file.to_str().unwrap()])
    };

    checked("{tcp: \"127.0.0.1:80\"}").printed();
    checked("{http: \"http://127.0.0.1/\"}").refused(65, &[FULL_BUILD]);
    checked("{tcp: \"127.0.0.1:80\", expect: ok}").refused(65, &[FULL_BUILD]);
}

#[test]
fn the_small_build_runs_the_program_of_its_command_line_as_process_1() {
    let Some(small) = small_build() else { return };
    assert_works_as_process_1(&small);
}

#[test]
fn a_service_fails_over_between_a_small_and_a_full_node() {
    let Some(small) = small_build() else { return };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let text =
        format!("run: {{command: [/bin/sleep, \"600\"]}}\ncheck: {{tcp: \"localhost:{port}\"}}\n");

    let mut cluster = ClusterBuilder::of(3).found_after(|nodes| {
        nodes[0].program = small;
        for node in nodes {
            fs::create_dir(node.home.join("services")).unwrap();
            fs::write(node.home.join("services/app.yaml"), &text).unwrap();
        }
    });
    cluster.start();

    for name in ["alpha", "bravo"] {
        cluster.make_master(name);
        cluster.until("the service runs on that node, and all files count as equal", |view| {
            let status = report(view, name)?;
            let is_running = status.services.first()?.state == ServiceState::Running;
            // The nodes compare their service files, and report a finding about the service if the
            // files differ. There must be no such finding.
            let has_service_finding =
                status.findings.iter().any(|finding| finding.service.is_some());
            (is_running && !has_service_finding).then_some(())
        });
    }
}

/// R195
#[test]
fn monitoring_cannot_be_enabled_while_a_small_node_can_become_master() {
    let Some(small) = small_build() else { return };
    let mut cluster = with_small(&small, &["alpha"]);
    cluster.make_master("alpha");

    // The master alpha runs the small build, so the edit must fail on either node. From bravo, the
    // edit reaches alpha's daemon, which rejects it (exit code 1). On alpha, the `apply` command
    // already rejects the file (exit code 65).
    for lines in [CHECK, "web: {}\n"] {
        apply(&mut cluster, "bravo", lines)
            .refused(1, &[FULL_BUILD, "node set alpha role=witness"]);
        apply(&mut cluster, "alpha", lines).refused(65, &[FULL_BUILD]);
    }

    // Once alpha is a witness, it cannot become master, and the check is accepted.
    cluster.make_master("bravo");
    cluster.node("bravo").ask(&["node", "set", "alpha", "role=witness"]).printed();
    apply(&mut cluster, "bravo", CHECK).printed();
    eventually("alpha has the check", || {
        cluster.node("alpha").ask(&["show"]).printed().contains("checks").then_some(())
    });

    // The small node can still make edits that do not change the checks.
    cluster.node("alpha").ask(&["node", "set", "bravo", "priority=150"]).printed();
    edit(cluster.node("alpha"), |masked| masked.replace("priority: 150", "priority: 160"));
    let shown = eventually("bravo has both edits", || {
        Some(cluster.node("bravo").ask(&["show"]).printed())
            .filter(|text| text.contains("priority: 160"))
    });
    assert!(shown.contains(CHECK), "{shown}");
}

/// R195
#[test]
fn a_small_voter_never_leads_a_cluster_with_checks_but_stores_its_incidents() {
    let Some(small) = small_build() else { return };
    let mut cluster = with_small(&small, &[]);
    cluster.make_master("bravo");
    // `Shop` is a stub web site with a check on it, and a webhook that collects the alerts.
    let shop = Shop::watched_by(cluster.node("bravo"));

    cluster.stop("alpha");
    // Counts how often alpha has become master.
    let masterships = |cluster: &mut Cluster| {
        let log = whole_lines(cluster.node("alpha").acting_log()).unwrap_or_default();
        log.lines().filter(|line| line.split_whitespace().nth(1) == Some("begin")).count()
    };
    let before = masterships(&mut cluster);

    // Restart alpha with the small build.
    cluster.node("alpha").program = small;
    cluster.node("alpha").start();
    cluster.await_settled();
    cluster.until("bravo reports why alpha cannot lead", |view| {
        report(view, "bravo")?
            .findings
            .iter()
            .find(|finding| finding.is(Code::NewerWords))
            .map(drop)
    });

    shop.set_down(true);
    shop.await_alerts(&["down"]);
    await_recorded_delivery(cluster.node("alpha"));

    // The election policy prefers alpha, but charlie must win because alpha cannot run checks.
    cluster.crash("bravo");
    cluster.until("charlie is master", |view| {
        (report(view, "charlie")?.role.as_str() == "master").then_some(())
    });

    shop.set_down(false);
    shop.await_alerts(&["down", "up"]);
    assert_eq!(masterships(&mut cluster), before);
}

/// M26
#[test]
fn one_full_node_with_two_small_witnesses_reports_an_outage_and_the_recovery() {
    let Some(small) = small_build() else { return };
    let mut cluster = with_small(&small, &["bravo", "charlie"]);
    cluster.make_master("alpha");
    for name in ["bravo", "charlie"] {
        cluster.node("alpha").ask(&["node", "set", name, "role=witness"]).printed();
    }

    // `Shop` is a stub web site with a check named `läden`. Only alpha can probe it.
    let shop = Shop::watched_by(cluster.node("alpha"));
    let probed: Value =
        cluster.node("alpha").ask(&["check", "test", "läden", "--json"]).printed().parse().unwrap();
    assert_eq!(probed["probes"].as_array().unwrap().len(), 1, "{probed}");

    shop.set_down(true);
    shop.await_alerts(&["down"]);
    shop.set_down(false);
    shop.await_alerts(&["down", "up"]);

    // `on: each` gives the check a separate state for each node that can probe it.
    edit(cluster.node("alpha"), |text| text.replace("every: 1s", "every: 1s, on: each"));
    eventually("only alpha has a state for the check", || {
        let checks: Value = cluster.node("alpha").ask(&["checks", "--json"]).stdout.parse().ok()?;
        let [only] = &checks["checks"].as_array()?[..] else { return None };
        (only["state"] == "up").then_some(())
    });
}

#[test]
fn a_small_witness_refuses_contact_list_and_recover_in_a_cluster_with_checks() {
    let Some(small) = small_build() else { return };
    let mut cluster = with_small(&small, &["charlie"]);
    cluster.make_master("alpha");
    cluster.node("alpha").ask(&["node", "set", "charlie", "role=witness"]).printed();
    apply(&mut cluster, "alpha", CHECK).printed();

    // Create the key with which an operator runs commands remotely.
    let key = cluster.place().join("anna.key");
    let issued = cluster.node("alpha").ask(&["operator", "add", "anna"]).printed();
    fs::write(&key, issued).unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();

    // Run `contact list` remotely. It must succeed through alpha, but fail through charlie, which
    // runs the small build. That build cannot read the monitoring sections of cluster.yaml and
    // masks all their text, so its list would be useless.
    let list_contacts = |host: &str| {
        run(
            &[],
            [QUORATE, "--operator-key", key.to_str().unwrap(), "--host", host, "contact", "list"],
        )
    };
    list_contacts("alpha").printed();
    eventually("charlie names the full build", || {
        let outcome = list_contacts("charlie");
        (outcome.code != 0 && outcome.stderr.contains(FULL_BUILD)).then_some(())
    });

    // charlie's small build must refuse to recover this cluster, because it cannot be master of a
    // cluster that has checks.
    ["alpha", "bravo", "charlie"].into_iter().for_each(|name| cluster.crash(name));
    let recovery = cluster.node("charlie").ask(&["recover", "--generation", "--cluster", "shop"]);
    recovery.refused(1, &[FULL_BUILD]);
}
