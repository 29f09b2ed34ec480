//! The rolling upgrade of a cluster that has a service, a job, a web login and an open incident.
//!
//! alpha is master at first. charlie is a witness, and ends on the small build.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::becomes;
use crate::lab::daemon::http::web::{Browser, PASSWORD, enable, is_open, token_in};
use crate::lab::small_build::SMALL;
use crate::lab::support::network::require;
use crate::lab::support::previous_release::{program, small_program};
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{QUORATE, run};
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::services::TIMING;
use crate::support::shop::{Shop, edit, has_recorded_delivery};

/// The service notes each start. It holds a lock while it runs, so a second instance notices that.
const SERVICE: &str = r#"exec 9>"$1/lock"
flock -n 9 || { echo "$QUORATE_NODE beside another instance" >>"$1/service"; exit 1; }
echo "$QUORATE_NODE" >>"$1/service"
exec sleep 3600
"#;

const JOB: &str = r#"echo "$QUORATE_NODE $QUORATE_JOB" >>"$0/jobs""#;

#[test]
fn a_cluster_of_0_11_0_with_a_small_witness_loses_and_repeats_nothing() {
    let (Some(full), Some(small)) = (program("0.11.0"), small_program("0.11.0")) else { return };
    upgrade_from(&full, &small);
}

#[test]
fn a_cluster_of_0_10_0_with_a_small_witness_loses_and_repeats_nothing() {
    let (Some(full), Some(small)) = (program("0.10.0"), small_program("0.10.0")) else { return };
    upgrade_from(&full, &small);
}

#[test]
fn a_cluster_of_0_9_0_whose_witness_becomes_small_loses_and_repeats_nothing() {
    let Some(full) = program("0.9.0") else { return };
    upgrade_from(&full, &full);
}

fn upgrade_from(voters: &Path, witness: &Path) {
    let Some(()) = require(&["flock"]) else { return };
    let small = SMALL.to_str().unwrap();
    let mut site = Site::start(voters, witness);
    site.is_intact("alpha\n");

    site.upgrade("charlie", small);
    site.is_intact("alpha\n");
    site.upgrade("bravo", QUORATE);
    site.is_intact("alpha\n");
    site.cluster.node("alpha").ask(&["transfer", "bravo"]).printed();
    site.is_intact("alpha\nbravo\n");
    site.upgrade("alpha", QUORATE);
    site.is_intact("alpha\nbravo\n");

    site.fire("reports");
    assert_eq!(site.noted("jobs"), "alpha invoices\nbravo reports\n");
    site.incident_ends_once();
    assert_eq!(site.noted("service"), "alpha\nbravo\n");
}

/// A cluster, and what its users see of it.
struct Site {
    cluster: Cluster,
    shop: Shop,
    /// Has signed in before the upgrade.
    browser: Browser,
}

impl Site {
    /// Sets everything up with the commands of the old release.
    fn start(voters: &Path, witness: &Path) -> Self {
        let mut cluster = ClusterBuilder::of(3).timing(TIMING).found_after(|nodes| {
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

    /// Steps 2 and 3 of contrib/doc/upgrade.md.
    fn upgrade(&mut self, name: &str, program: &str) {
        becomes(&mut self.cluster, name, program);
        let node = self.cluster.node(name);
        node.ask(&["wait", "--for", "master", "--timeout", "60s"]).printed();
        if name != "charlie" {
            node.ask(&["service", "test", "web"]).printed();
        }
    }

    /// Waits until the upgrade may go on. Then asserts that the service was started on those nodes,
    /// that the job has started once, that the login works, and that the outage was told once.
    #[allow(clippy::print_stdout, reason = "the test runner shows it only after a failure")]
    fn is_intact(&self, service_starts: &str) {
        for node in &self.cluster.nodes {
            let mut last = String::new();
            eventually(&format!("`doctor` reports no problem on {}", node.name), || {
                let outcome = node.ask(&["doctor"]);
                if outcome.code != 0 && outcome.stdout != last {
                    println!("doctor on {}: {}", node.name, outcome.stdout);
                    last = outcome.stdout;
                }
                (outcome.code == 0).then_some(())
            });
        }
        eventually("the service has started", || {
            (self.noted("service").len() >= service_starts.len()).then_some(())
        });
        assert_eq!(self.noted("service"), service_starts);
        self.fire("invoices");
        assert_eq!(self.noted("jobs"), "alpha invoices\n");
        for node in &self.cluster.nodes[..2] {
            eventually("the web listener is open", || is_open(node).then_some(()));
            self.browser.moved_to(node).until(200);
            Browser::at(node).log_in("admin", PASSWORD).ok();
        }
        self.shop.is_told(&["down"]);
    }

    /// Does on both voters at once what cron would, in a slot that no test outlasts.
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

    /// The alert about a later outage shows that no second end was on its way.
    fn incident_ends_once(&self) {
        self.shop.set_down(false);
        self.shop.is_told(&["down", "up"]);
        self.shop.set_down(true);
        let messages = eventually("the next outage is told", || {
            Some(self.shop.state.lock().unwrap().messages.clone()).filter(|all| all.len() > 2)
        });
        let states: Vec<_> = messages.iter().map(|(_, message)| &message["state"]).collect();
        assert_eq!(states, ["down", "up", "down"], "{messages:#?}");
    }

    fn noted(&self, file: &str) -> String {
        whole_lines(self.cluster.place().join(file)).unwrap_or_default()
    }
}

fn add_service(cluster: &Cluster) {
    let script = cluster.place().join("service.sh");
    fs::write(&script, SERVICE).unwrap();
    let command = format!("run.command={}", json!(["/bin/sh", script, cluster.place()]));
    for node in &cluster.nodes[..2] {
        node.ask(&["service", "add", "web", &command]).printed();
    }
}

/// Returns a shop that is down, once both voters have stored that its alert was delivered.
fn open_incident(cluster: &Cluster) -> Shop {
    let master = &cluster.nodes[0];
    let shop = Shop::told_by(master, |url| {
        format!("checks:\n  - {{name: shop, http: \"{url}/\", every: 1s, confirm: 200ms}}\n")
    });
    // The webhook shares its host with the shop. Without a fallback, `doctor` warns of that.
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
    shop.is_told(&["down"]);
    cluster.nodes[..2].iter().for_each(has_recorded_delivery);
    shop
}
