//! Tests the rolling upgrade and downgrade of a cluster that has a service, a job, a web login and
//! an open incident.
//!
//! alpha is the first master. charlie is a witness, and runs the small build.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::becomes;
use crate::lab::daemon::http::web::{Browser, PASSWORD, enable, is_open, token_in};
use crate::lab::small_build::small_build;
use crate::lab::support::network::require;
use crate::lab::support::previous_release::{PREVIOUS, program, small_program};
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{QUORATE, run};
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::shop::{Shop, await_recorded_delivery, edit};

/// The service's script, which logs each start. It holds a lock while it runs, so that a second
/// instance is detected and logged.
const SERVICE: &str = r#"exec 9>"$1/lock"
flock -n 9 || { echo "$QUORATE_NODE beside another instance" >>"$1/service"; exit 1; }
echo "$QUORATE_NODE" >>"$1/service"
exec sleep 3600
"#;

/// The job's script, which logs the node and the name of the job.
const JOB: &str = r#"echo "$QUORATE_NODE $QUORATE_JOB" >>"$0/jobs""#;

#[test]
fn upgrading_with_a_small_witness_loses_and_repeats_nothing() {
    let Some(site) = upgraded_site() else { return };

    // A new job runs on the new master, and the old job is not repeated.
    site.fire("reports");
    assert_eq!(site.read_log("jobs"), "alpha invoices\nbravo reports\n");
    site.incident_ends_once();
    assert_eq!(site.read_log("service"), "alpha\nbravo\n");
}

#[test]
fn downgrading_after_an_upgrade_loses_and_repeats_nothing() {
    let Some((voters, witness)) = previous_builds() else { return };
    let Some(mut site) = upgraded_site() else { return };

    site.replace("charlie", witness.to_str().unwrap());
    site.assert_intact("alpha\nbravo\n");
    site.replace("alpha", voters.to_str().unwrap());
    site.assert_intact("alpha\nbravo\n");
    site.cluster.node("bravo").ask(&["transfer", "alpha"]).printed();
    site.assert_intact("alpha\nbravo\nalpha\n");
    site.replace("bravo", voters.to_str().unwrap());
    site.assert_intact("alpha\nbravo\nalpha\n");

    site.fire("reports");
    assert_eq!(site.read_log("jobs"), "alpha invoices\nalpha reports\n");
    site.incident_ends_once();
    assert_eq!(site.read_log("service"), "alpha\nbravo\nalpha\n");
}

/// Returns the full and the small build of the previous release.
fn previous_builds() -> Option<(PathBuf, PathBuf)> {
    Some((program(PREVIOUS)?, small_program(PREVIOUS)?))
}

/// Starts a cluster with the previous release, upgrades it node by node, and checks it after each
/// step. bravo is master in the end. Returns `None` if the test must be skipped.
fn upgraded_site() -> Option<Site> {
    require(&["flock"])?;
    let small = small_build()?;
    let (voters, witness) = previous_builds()?;
    let mut site = Site::start(&voters, &witness);
    // `assert_intact` takes the expected log of service starts, with one node name per start. So
    // far only alpha has started the service.
    site.assert_intact("alpha\n");

    site.replace("charlie", small.to_str().unwrap());
    site.assert_intact("alpha\n");
    site.replace("bravo", QUORATE);
    site.assert_intact("alpha\n");
    site.cluster.node("alpha").ask(&["transfer", "bravo"]).printed();
    site.assert_intact("alpha\nbravo\n");
    site.replace("alpha", QUORATE);
    site.assert_intact("alpha\nbravo\n");
    Some(site)
}

/// A cluster under upgrade, with the monitored shop and the browser through which the test observes
/// it.
struct Site {
    cluster: Cluster,
    shop: Shop,
    /// A browser session that signed in before the upgrade.
    browser: Browser,
}

impl Site {
    /// Starts the cluster and sets up the service, the web login and an open incident, all with the
    /// commands of the old release.
    fn start(voters: &Path, witness: &Path) -> Self {
        let mut cluster = ClusterBuilder::of(3).found_after(|nodes| {
            for (node, program) in nodes.iter_mut().zip([voters, voters, witness]) {
                node.program = PathBuf::from(program);
            }
        });

        cluster.start();
        cluster.make_master("alpha");
        cluster.node("alpha").ask(&["node", "set", "charlie", "role=witness"]).printed();

        add_service(&cluster);
        let token = token_in(&enable(&cluster)).to_owned();
        let mut browser = Browser::at(&cluster.nodes[0]);
        browser.set_up(&token).ok();
        let shop = open_incident(&cluster);
        Self { cluster, shop, browser }
    }

    /// Restarts the node `name` with the binary `program` and verifies it, following steps 2 and 3 of
    /// contrib/doc/upgrade.md.
    fn replace(&mut self, name: &str, program: &str) {
        becomes(&mut self.cluster, name, program);
        let node = self.cluster.node(name);
        node.ask(&["wait", "--for", "master", "--timeout", "60s"]).printed();
        // charlie is a witness, and has no service file.
        if name != "charlie" {
            node.ask(&["service", "test", "web"]).printed();
        }
    }

    /// Waits until `doctor` reports no problem on any node, which allows the upgrade to continue.
    /// Then asserts that:
    ///
    /// - the service's log equals `service_starts`, which has one node name per start;
    /// - the job has run exactly once;
    /// - the web login works;
    /// - exactly one alert was sent about the outage.
    #[allow(clippy::print_stdout, reason = "the test runner shows it only after a failure")]
    fn assert_intact(&self, service_starts: &str) {
        for node in &self.cluster.nodes {
            // Print each new complaint once, so that a timeout can be diagnosed.
            let mut last_printed = String::new();
            eventually(&format!("`doctor` reports no problem on {}", node.name), || {
                let outcome = node.ask(&["doctor"]);
                if outcome.code != 0 && outcome.stdout != last_printed {
                    println!("doctor on {}: {}", node.name, outcome.stdout);
                    last_printed = outcome.stdout;
                }
                (outcome.code == 0).then_some(())
            });
        }

        eventually("the service has started", || {
            (self.read_log("service").len() >= service_starts.len()).then_some(())
        });
        assert_eq!(self.read_log("service"), service_starts);

        self.fire("invoices");
        assert_eq!(self.read_log("jobs"), "alpha invoices\n");

        // On both voters, the old session is still valid and a new login works.
        for node in &self.cluster.nodes[..2] {
            eventually("the web listener is open", || is_open(node).then_some(()));
            self.browser.moved_to(node).until(200);
            Browser::at(node).log_in("admin", PASSWORD).ok();
        }

        self.shop.await_alerts(&["down"]);
    }

    /// Triggers `job` on both voters at the same time, as cron would. The job may run once per 366
    /// days, so the whole test falls into one period.
    fn fire(&self, job: &str) {
        let place = self.cluster.place().to_str().unwrap();
        std::thread::scope(|threads| {
            for node in &self.cluster.nodes[..2] {
                let mut line = node.line(&["run", "--once", job, "--per", "366d", "--wait", "60s"]);
                line.extend(["--", "sh", "-c", JOB, place].map(Into::into));
                threads.spawn(|| run(&[], line).printed());
            }
        });
    }

    /// Ends the outage, and asserts that exactly one recovery message is sent. To rule out a late
    /// duplicate, it then starts a second outage, whose alert must be the next message.
    fn incident_ends_once(&self) {
        self.shop.set_down(false);
        self.shop.await_alerts(&["down", "up"]);

        self.shop.set_down(true);
        let messages = eventually("the next outage is reported", || {
            Some(self.shop.state.lock().unwrap().messages.clone()).filter(|all| all.len() > 2)
        });

        let states: Vec<_> = messages.iter().map(|(_, message)| &message["state"]).collect();
        assert_eq!(states, ["down", "up", "down"], "{messages:#?}");
    }

    /// Returns the complete lines of `file` in the cluster's directory.
    fn read_log(&self, file: &str) -> String {
        whole_lines(self.cluster.place().join(file)).unwrap_or_default()
    }
}

/// Adds the service `web`, which runs the script `SERVICE`, on both voters.
fn add_service(cluster: &Cluster) {
    let script = cluster.place().join("service.sh");
    fs::write(&script, SERVICE).unwrap();
    let command = format!("run.command={}", json!(["/bin/sh", script, cluster.place()]));
    for node in &cluster.nodes[..2] {
        node.ask(&["service", "add", "web", &command]).printed();
    }
}

/// Adds a check for a stub shop and takes the shop down. Returns the shop once both voters have
/// stored that the alert was delivered.
fn open_incident(cluster: &Cluster) -> Shop {
    let master = &cluster.nodes[0];
    let shop = Shop::with_webhook(master, |url| {
        format!("checks:\n  - {{name: shop, http: \"{url}/\", every: 1s, confirm: 200ms}}\n")
    });

    // The webhook is on the same host as the monitored shop, so an outage of that host would also
    // block the alert. `doctor` warns about that. Avoid the warning by adding a fallback contact on
    // another address.
    let fallback = shop.url.replace("127.0.0.1", "127.0.0.2");
    edit(master, |text| {
        let contacts = format!("contacts:\n  - {{name: spare, webhook: \"{fallback}/hook\"}}\n");
        text.replace("contacts:\n", &contacts)
            .replace("name: hook,", "name: hook, otherwise: spare,")
    });

    eventually("both voters have reached the shop", || {
        let report: Value = master.ask(&["checks", "--json"]).stdout.parse().ok()?;
        let up_at = report["checks"][0]["up_at"].as_array()?;
        ["alpha", "bravo"].iter().all(|name| up_at.contains(&json!(name))).then_some(())
    });

    shop.set_down(true);
    shop.await_alerts(&["down"]);
    cluster.nodes[..2].iter().for_each(await_recorded_delivery);
    shop
}
