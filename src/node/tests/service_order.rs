//! Tests of how the cluster decides which definition of a service all nodes should have. That is
//! called the *wanted* definition.
//!
//! Each node reports a digest of its file for the service `web`. The reports are merged into the
//! replicated `ServiceRecord`. The tests use short strings such as `"1"` as digests, and `None` for
//! a missing file. Alpha is the master unless a test elects another node.
//!
//! A report has one of three causes. The cause decides whether the cluster *adopts* the node's file
//! as the wanted definition:
//!
//! | method | cause | the file is adopted |
//! |---|---|---|
//! | `choose` | an operator's `service` command | unless the node is a witness |
//! | `reload` | a reload | if the node's previous file was the wanted definition |
//! | `restart` | a start of the node | as for `reload`, unless the file is an earlier definition |

use quorate_node::services::order::merged;
use quorate_protocol::membership::{ClusterConfig, Override};
use quorate_protocol::runner::slow_failures::SlowFailures;
use quorate_settings::main_service::COMMAND_LINE;
use quorate_settings::service::SERVICES_MAX;
use quorate_wire::markers::FILE_UNREAD;
use quorate_wire::services::{LocalService, NodeServices, ServiceRecord, ServiceState};

use test_common::documents::{SHOP, parse_config};

/// A simulated cluster of three voters. `record` says which service definitions the nodes should
/// have, and `master` names the node that is master in the current `term`.
struct Cluster {
    record: ServiceRecord,
    config: ClusterConfig,
    master: &'static str,
    term: u64,
}

impl Cluster {
    /// Creates a cluster in which every node has the definition `1` of the service `web`.
    fn new() -> Self {
        let config = config(SHOP);
        let mut cluster =
            Self { record: ServiceRecord::default(), config, master: "alpha", term: 1 };
        for node in ["bravo", "alpha", "charlie"] {
            cluster.reload(node, Some("1"));
        }
        cluster
    }

    /// Makes `node` the master in the next term.
    fn elect(&mut self, node: &'static str) {
        self.master = node;
        self.term += 1;
    }

    /// Replaces charlie by a machine with the same name and another storage id.
    fn replace_charlie(&mut self) {
        // In the sample cluster.yaml, charlie's storage id consists of the digit `c`.
        let storage = format!("storage: \"{}", "c".repeat(32));
        self.config = config(&SHOP.replace(&storage, &storage.replace('c', "d")));
    }

    /// Returns the report of `node` after it has reloaded its service files. `digest` identifies
    /// its definition of `web`.
    fn reload_report(&self, node: &str, digest: Option<&str>) -> NodeServices {
        // Only the master reports a term.
        let term = if node == self.master { self.term } else { 0 };
        let mut report = NodeServices { term, is_reloaded: true, ..NodeServices::default() };

        if let Some(digest) = digest {
            let service = LocalService { digest: Some(digest.into()), ..Default::default() };
            report.services.insert("web".to_owned(), service);
        }
        report
    }

    /// Merges a report into the record, and asserts that merging it again changes nothing.
    fn report(&mut self, node: &str, report: &NodeServices) {
        self.record = merged(self.record.clone(), node, report, &self.config);
        assert_eq!(merged(self.record.clone(), node, report, &self.config), self.record);
    }

    /// Merges the report that `node` sends when a reload finds the file with `digest`.
    fn reload(&mut self, node: &str, digest: Option<&str>) {
        self.report(node, &self.reload_report(node, digest));
    }

    /// Merges the report that `node` sends when it starts and finds the file with `digest`.
    fn restart(&mut self, node: &str, digest: Option<&str>) {
        let report = self.reload_report(node, digest);
        let found_at_start = report.services.keys().cloned().collect();
        self.report(node, &NodeServices { found_at_start, is_reloaded: false, ..report });
    }

    /// Merges the report that `node` sends after an operator has run `service add`, `service set`
    /// or `service remove` on it.
    fn choose(&mut self, node: &str, digest: Option<&str>) {
        self.report(
            node,
            &NodeServices { chosen: Some("web".into()), ..self.reload_report(node, digest) },
        );
    }

    /// Returns the digest of the wanted definition of `web`, or `"removed"` or `"unknown"`.
    fn wanted(&self) -> &str {
        match self.record.wanted.get("web") {
            Some(wanted) => wanted.digest.as_deref().unwrap_or("removed"),
            None => "unknown",
        }
    }

    /// Returns the names of the nodes whose definition of `web` conflicts with the wanted one.
    fn conflicts(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for (name, report) in &self.record.nodes {
            if self.record.conflicts("web", &report.services["web"]) {
                names.push(name.as_str());
            }
        }
        names
    }

    /// Returns whether a node that lacks the service `web` is unfit to be master.
    fn is_required(&self) -> bool {
        self.record.required.contains("web")
    }
}

fn config(document: &str) -> ClusterConfig {
    parse_config(document).unwrap()
}

/// R230
#[test]
fn an_edit_of_the_wanted_definition_is_adopted_from_any_node() {
    let mut cluster = Cluster::new();
    for (node, digest) in [("alpha", "2"), ("bravo", "3"), ("charlie", "4"), ("charlie", "1")] {
        // The node first gets the wanted definition, and then edits it.
        let current = cluster.wanted().to_owned();
        cluster.reload(node, Some(&current));
        cluster.reload(node, Some(digest));
        assert_eq!((cluster.wanted(), cluster.conflicts()), (digest, vec![]));
    }
}

/// R230
#[test]
fn an_edit_on_a_node_that_has_missed_a_change_or_a_removal_is_a_conflict() {
    for (chosen, wanted) in [(Some("2"), "2"), (None, "removed")] {
        let mut cluster = Cluster::new();
        cluster.choose("alpha", chosen);
        cluster.reload("bravo", Some("3"));
        assert_eq!((cluster.wanted(), cluster.conflicts()), (wanted, vec!["bravo"]));

        // An operator resolves the conflict in favor of bravo's file.
        cluster.choose("bravo", Some("3"));
        assert_eq!((cluster.wanted(), cluster.conflicts()), ("3", vec![]));
    }
}

#[test]
fn a_rollout_resolves_conflicts_even_on_a_node_that_has_missed_many_changes() {
    let mut cluster = Cluster::new();
    for number in 2..20 {
        cluster.reload("alpha", Some(&number.to_string()));
    }

    // Bravo has missed many changes of the definition. The same new file is then installed on bravo
    // and on alpha.
    for node in ["bravo", "alpha"] {
        cluster.reload(node, Some("20"));
    }
    assert_eq!((cluster.wanted(), cluster.conflicts()), ("20", vec![]));
}

/// R230
#[test]
fn a_file_that_replaces_a_deleted_one_is_adopted_unless_it_is_an_earlier_version() {
    // Bravo changes the service's definition from 1 to 2, and then loses its service file. Later
    // the file comes back, with one of two contents. If it holds a new definition (3), the cluster
    // adopts that. If it holds the outdated definition 1, the cluster stays with 2.
    for (replacement, wanted) in [("3", "3"), ("1", "2")] {
        let mut cluster = Cluster::new();
        cluster.reload("bravo", Some("2"));
        cluster.reload("bravo", None);
        cluster.reload("bravo", Some(replacement));
        assert_eq!(cluster.wanted(), wanted);
    }
}

/// R230
#[test]
fn a_node_that_catches_up_step_by_step_does_not_revert_a_change() {
    let mut cluster = Cluster::new();
    cluster.reload("alpha", Some("2"));
    cluster.reload("alpha", Some("3"));
    cluster.reload("bravo", Some("2"));
    assert_eq!(cluster.wanted(), "3");
}

/// R230
#[test]
fn an_old_file_is_not_wanted_because_its_node_returns_joins_or_is_elected() {
    let mut cluster = Cluster::new();
    // Bravo edits its file while it is cut off, so its report is delayed. Meanwhile the other nodes
    // move to definition 2.
    let unreported = cluster.reload_report("bravo", Some("made without a master"));
    cluster.reload("alpha", Some("2"));
    cluster.reload("charlie", Some("2"));

    // Bravo returns.
    cluster.report("bravo", &unreported);

    // A replacement for charlie joins with an old file.
    cluster.replace_charlie();
    cluster.reload("charlie", Some("0"));

    // The replacement is elected.
    cluster.elect("charlie");
    cluster.reload("charlie", Some("0"));

    assert_eq!(cluster.wanted(), "2");
}

/// R230
#[test]
fn a_change_is_detected_even_after_a_report_of_an_unread_or_invalid_file() {
    let unread = LocalService { obstacle: Some(FILE_UNREAD.into()), ..LocalService::default() };
    let invalid = LocalService { mistake: Some("line 1".into()), ..LocalService::default() };

    for unusable in [unread, invalid] {
        let mut cluster = Cluster::new();
        let services = [("web".to_owned(), unusable)].into();
        cluster.report("alpha", &NodeServices { services, ..cluster.reload_report("alpha", None) });
        assert_eq!((cluster.wanted(), cluster.is_required()), ("1", true));

        cluster.reload("alpha", Some("2"));
        assert_eq!(cluster.wanted(), "2");
    }
}

#[test]
fn a_service_command_adopts_any_file_of_a_voter_but_not_of_a_witness() {
    let mut cluster = Cluster::new();
    cluster.reload("alpha", Some("2"));
    // The cluster wants definition 2. A `service` command on bravo (`choose`) switches the cluster
    // back to definition 1. Alpha then reloads its unchanged file with definition 2, which must not
    // undo the switch.
    cluster.choose("bravo", Some("1"));
    cluster.reload("alpha", Some("2"));
    assert_eq!(cluster.wanted(), "1");

    cluster.config = config(&SHOP.replace("- id: charlie", "- id: charlie\n    role: witness"));
    cluster.choose("charlie", Some("3"));
    assert_eq!(cluster.wanted(), "1");
}

/// R292
#[test]
fn a_service_is_removed_only_when_the_last_voter_has_deleted_its_file() {
    for [first, second, last] in [["alpha", "bravo", "charlie"], ["charlie", "bravo", "alpha"]] {
        let mut cluster = Cluster::new();
        // Two of the three voters delete their file for the service, which is not enough to remove
        // the service from the cluster. `first` deletes the file by hand. `second` runs `service
        // remove`, but on a node that is not master this command only deletes the local file.
        cluster.reload(first, None);
        cluster.choose(second, None);
        assert_eq!((cluster.wanted(), cluster.is_required()), ("1", true));

        cluster.reload(last, None);
        assert_eq!((cluster.wanted(), cluster.is_required()), ("removed", false));

        // Put the file of the removed service back. A node that finds the file at startup does not
        // add the service again. A node that finds it at a reload does.
        cluster.restart(second, Some("1"));
        assert_eq!(cluster.wanted(), "removed");

        cluster.reload(first, Some("1"));
        assert_eq!(cluster.wanted(), "1");
    }
}

/// R292
#[test]
fn files_that_all_voters_lack_at_one_start_are_wanted_again_when_they_reappear() {
    let mut cluster = Cluster::new();
    for node in ["alpha", "bravo", "charlie"] {
        cluster.restart(node, None);
    }
    cluster.restart("alpha", Some("1"));
    assert_eq!((cluster.wanted(), cluster.is_required()), ("1", true));
}

/// R292
#[test]
fn a_definition_found_at_startup_is_adopted_only_if_it_is_not_an_earlier_one() {
    // Each case is `(chosen, found, wanted)`. First, an operator replaces the initial definition 1
    // by `chosen`, or removes the service (`None`). Then alpha restarts, and finds the definition
    // `found` in its file. Afterwards, the cluster must want the definition `wanted`.
    for (chosen, found, wanted) in
        [(Some("2"), "1", "2"), (None, "1", "removed"), (Some("2"), "3", "3")]
    {
        let mut cluster = Cluster::new();
        cluster.choose("alpha", chosen);
        cluster.restart("alpha", Some(found));
        cluster.reload("alpha", Some(found));
        assert_eq!((cluster.wanted(), cluster.conflicts()), (wanted, vec![]));
    }
}

#[test]
fn a_change_on_a_follower_counts_as_a_trial_until_the_master_has_it() {
    let mut cluster = Cluster::new();
    // The nodes get definition 2 one after the other. Until the master (alpha) has it, the change
    // counts as a trial, and `tried_on` names the follower that had it first (bravo).
    for (node, tried_on) in [("bravo", Some("bravo")), ("charlie", Some("bravo")), ("alpha", None)]
    {
        cluster.reload(node, Some("2"));
        assert_eq!(cluster.record.wanted["web"].tried_on.as_deref(), tried_on);
    }
}

#[test]
fn a_service_stays_removed_until_it_is_added_again() {
    let mut cluster = Cluster::new();
    // The service is removed on the master. The next master still has the old file.
    cluster.choose("alpha", None);
    cluster.elect("bravo");
    cluster.reload("bravo", Some("1"));
    assert_eq!((cluster.wanted(), cluster.is_required()), ("removed", false));

    // The remaining nodes delete their files too. Then a replacement for charlie joins with the old
    // file.
    for node in ["bravo", "charlie"] {
        cluster.reload(node, None);
    }
    cluster.replace_charlie();
    cluster.reload("charlie", Some("1"));
    assert_eq!(cluster.wanted(), "removed");

    // The file is deliberately added again on bravo.
    cluster.reload("bravo", Some("1"));
    assert_eq!((cluster.wanted(), cluster.is_required()), ("1", true));
}

#[test]
fn the_record_keeps_a_bounded_number_of_removals() {
    let mut cluster = Cluster::new();
    cluster.choose("alpha", None);

    // Add services called x0, x1 and so on, and remove each of them again.
    for number in 0..2 * SERVICES_MAX {
        let mut report = cluster.reload_report("alpha", Some("1"));
        report.services =
            report.services.into_values().map(|service| (format!("x{number}"), service)).collect();
        cluster.report("alpha", &report);
        cluster.reload("alpha", None);
    }

    assert_eq!((cluster.record.wanted.len(), cluster.wanted()), (SERVICES_MAX, "removed"));
}

/// R230
#[test]
fn a_service_that_only_a_follower_has_is_wanted_and_makes_no_node_unfit() {
    let mut cluster = Cluster { record: ServiceRecord::default(), ..Cluster::new() };
    cluster.choose("bravo", Some("1"));
    cluster.reload("alpha", None);
    assert_eq!((cluster.wanted(), cluster.is_required()), ("1", false));

    cluster.reload("bravo", None);
    assert_eq!(cluster.record, ServiceRecord::default());
}

/// R230
#[test]
fn the_next_master_sets_the_wanted_definitions_if_the_stored_record_lacks_them() {
    let mut cluster = Cluster::new();
    // A service record that release 0.10 has stored lacks the field `wanted`.
    cluster.record.wanted.clear();
    cluster.reload("bravo", Some("2"));
    assert_eq!((cluster.wanted(), cluster.is_required()), ("unknown", true));

    cluster.elect("bravo");
    cluster.reload("bravo", Some("2"));
    assert_eq!(cluster.wanted(), "2");

    // A change is detected even in a report without `is_reloaded`.
    cluster.report(
        "charlie",
        &NodeServices { is_reloaded: false, ..cluster.reload_report("charlie", Some("2")) },
    );
    cluster.report(
        "charlie",
        &NodeServices { is_reloaded: false, ..cluster.reload_report("charlie", Some("3")) },
    );
    assert_eq!(cluster.wanted(), "3");
}

/// R98
#[test]
fn the_position_command_is_removed_with_its_service_or_key_but_not_by_a_lost_file() {
    // In this test, the service `web` defines the `position` command, which reports how recent a
    // node's data is. The closure applies `change` to a new cluster, and returns whether the
    // service record then marks that command as removed.
    let is_removed_after = |change: fn(&mut Cluster)| {
        let mut cluster = Cluster::new();
        let position = Some("web".to_owned());
        cluster.report(
            "alpha",
            &NodeServices { position, ..cluster.reload_report("alpha", Some("1")) },
        );
        change(&mut cluster);
        cluster.record.position.unwrap().is_removed
    };

    // An operator removes the service on the master, or removes its `position` key.
    assert!(is_removed_after(|cluster| cluster.choose("alpha", None)));
    assert!(is_removed_after(|cluster| cluster.choose("alpha", Some("without the key"))));

    // The service's `position` command does not count as removed if the master merely loses the
    // service file, or if the service is removed only on a follower.
    assert!(!is_removed_after(|cluster| cluster.reload("alpha", None)));
    assert!(!is_removed_after(|cluster| cluster.choose("bravo", None)));
}

/// R302
#[test]
fn a_command_line_is_never_compared_with_a_file_in_either_direction() {
    let mut cluster = Cluster::new();
    let outdated = |cluster: &Cluster| {
        let entries = cluster.record.nodes.values().map(|node| &node.services["web"]);
        entries.filter(|entry| cluster.record.is_outdated("web", entry)).count()
    };

    for digest in [COMMAND_LINE, "2"] {
        for node in ["charlie", "bravo", "alpha"] {
            cluster.restart(node, Some(digest));
            assert_eq!((outdated(&cluster), cluster.conflicts()), (0, vec![]));
        }
    }
    assert_eq!(cluster.wanted(), "2");
}

/// R302
#[test]
fn a_command_line_ends_a_removal_and_the_first_file_after_it_is_compared_again() {
    let mut cluster = Cluster::new();
    for node in ["alpha", "bravo", "charlie"] {
        cluster.choose(node, None);
    }
    assert_eq!(cluster.wanted(), "removed");

    for node in ["charlie", "bravo", "alpha"] {
        cluster.restart(node, Some(COMMAND_LINE));
        assert_eq!(cluster.wanted(), COMMAND_LINE);
    }
    assert!(cluster.is_required());

    cluster.restart("charlie", Some("1"));
    cluster.restart("bravo", Some("3"));
    assert_eq!((cluster.wanted(), cluster.conflicts()), ("1", vec!["bravo"]));
}

impl Cluster {
    /// Merges a report of `node` in which `change` was applied to the service `web`.
    fn report_web(&mut self, node: &str, change: impl FnOnce(&mut LocalService)) {
        let mut report = self.reload_report(node, Some("1"));
        change(report.services.get_mut("web").unwrap());
        self.report(node, &report);
    }

    /// Returns a cluster in which `web` has failed slowly on alpha, and then on bravo.
    fn with_slow_outage() -> Self {
        let failure = SlowFailures { count: 1, reason: "exit code 1".into() };
        let mut cluster = Self::new();
        for node in ["alpha", "bravo"] {
            assert!(!cluster.is_web_down());
            cluster.elect(node);
            cluster.report_web(node, |web| web.slow_failures = Some(failure.clone()));
        }
        assert!(cluster.is_web_down());
        cluster
    }

    fn is_web_down(&self) -> bool {
        self.record.failing.get("web").is_some_and(|chain| chain.is_outage)
    }
}

/// R305
#[test]
fn a_slow_outage_outlasts_restarts_and_ends_with_a_run_of_a_minute() {
    let mut cluster = Cluster::with_slow_outage();
    cluster.elect("charlie");
    for node in ["alpha", "bravo", "charlie"] {
        cluster.reload(node, Some("1"));
    }
    assert!(cluster.is_web_down());

    cluster.report_web("charlie", |web| web.has_worked_for_a_minute = true);
    assert!(cluster.record.failing.is_empty());
}

/// R305
#[test]
fn a_slow_outage_is_forgotten_when_the_service_is_stopped() {
    let mut cluster = Cluster::with_slow_outage();
    cluster.report_web("bravo", |web| web.state = ServiceState::Stopped);
    assert!(cluster.record.failing.is_empty());

    let mut cluster = Cluster::with_slow_outage();
    cluster.config.maintenance = Some(Override { stops: true, ..Override::default() });
    cluster.reload("bravo", Some("1"));
    assert!(cluster.record.failing.is_empty());
}

/// R305
#[test]
fn the_first_minute_of_a_sound_service_changes_no_record() {
    let mut cluster = Cluster::new();
    let before = cluster.record.clone();
    cluster.report_web("alpha", |web| web.has_worked_for_a_minute = true);
    assert_eq!(cluster.record, before);
}
