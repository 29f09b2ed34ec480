//! Which definition of a service the record wants, after the reports of the nodes.

use quorate_config::settings::service::SERVICES_MAX;
use quorate_config::wire::markers::FILE_UNREAD;
use quorate_config::wire::services::{LocalService, NodeServices, ServiceRecord};
use quorate_node::services::order::merged;
use quorate_protocol::membership::Membership;

use test_common::documents::{SHOP, parse_config};

/// The record of three voters, of which `master` acts in `term`.
struct World {
    record: ServiceRecord,
    members: Membership,
    master: &'static str,
    term: u64,
}

impl World {
    /// Every node has the definition `1` of `web`.
    fn new() -> Self {
        let members = members(SHOP);
        let mut world =
            Self { record: ServiceRecord::default(), members, master: "alpha", term: 1 };
        ["bravo", "alpha", "charlie"].iter().for_each(|node| world.reload(node, Some("1")));
        world
    }

    fn elect(&mut self, node: &'static str) {
        (self.master, self.term) = (node, self.term + 1);
    }

    fn replace_charlie(&mut self) {
        let storage = format!("storage: \"{}", "c".repeat(32));
        self.members = members(&SHOP.replace(&storage, &storage.replace('c', "d")));
    }

    /// The report of a node that has read its files just now.
    fn read(&self, node: &str, digest: Option<&str>) -> NodeServices {
        let term = if node == self.master { self.term } else { 0 };
        let service = |it: &str| LocalService { digest: Some(it.into()), ..Default::default() };
        NodeServices {
            term,
            services: digest.map(|it| ("web".to_owned(), service(it))).into_iter().collect(),
            is_reloaded: true,
            ..NodeServices::default()
        }
    }

    fn report(&mut self, node: &str, report: &NodeServices) {
        self.record = merged(self.record.clone(), node, report, &self.members);
        assert_eq!(merged(self.record.clone(), node, report, &self.members), self.record);
    }

    fn reload(&mut self, node: &str, digest: Option<&str>) {
        self.report(node, &self.read(node, digest));
    }

    fn restart(&mut self, node: &str, digest: Option<&str>) {
        let read = self.read(node, digest);
        let found_at_start = read.services.keys().cloned().collect();
        self.report(node, &NodeServices { found_at_start, is_reloaded: false, ..read });
    }

    /// As `service add`, `set` and `remove` do.
    fn choose(&mut self, node: &str, digest: Option<&str>) {
        self.report(node, &NodeServices { chosen: Some("web".into()), ..self.read(node, digest) });
    }

    fn wanted(&self) -> &str {
        self.record
            .wanted
            .get("web")
            .map_or("unknown", |it| it.digest.as_deref().unwrap_or("removed"))
    }

    fn conflicts(&self) -> Vec<&str> {
        let conflicts = |it: &NodeServices| self.record.conflicts("web", &it.services["web"]);
        self.record.nodes.iter().filter(|it| conflicts(it.1)).map(|it| it.0.as_str()).collect()
    }

    fn is_required(&self) -> bool {
        self.record.required.contains("web")
    }
}

fn members(document: &str) -> Membership {
    parse_config(document).unwrap().members
}

/// R230
#[test]
fn a_change_of_the_wanted_definition_is_wanted_on_whichever_node_it_is_made() {
    let mut world = World::new();
    for (node, digest) in [("alpha", "2"), ("bravo", "3"), ("charlie", "4"), ("charlie", "1")] {
        let pulled = world.wanted().to_owned();
        world.reload(node, Some(&pulled));
        world.reload(node, Some(digest));
        assert_eq!((world.wanted(), world.conflicts()), (digest, vec![]));
    }
}

/// R230
#[test]
fn a_change_on_a_node_that_has_missed_a_change_or_a_removal_is_a_conflict() {
    for (chosen, wanted) in [(Some("2"), "2"), (None, "removed")] {
        let mut world = World::new();
        world.choose("alpha", chosen);
        world.reload("bravo", Some("3"));
        assert_eq!((world.wanted(), world.conflicts()), (wanted, vec!["bravo"]));
        world.choose("bravo", Some("3"));
        assert_eq!((world.wanted(), world.conflicts()), ("3", vec![]));
    }
}

#[test]
fn a_rollout_ends_its_conflicts_and_a_node_that_has_missed_many_changes_has_none() {
    let mut world = World::new();
    (2..20).for_each(|number| world.reload("alpha", Some(&number.to_string())));
    ["bravo", "alpha"].iter().for_each(|node| world.reload(node, Some("20")));
    assert_eq!((world.wanted(), world.conflicts()), ("20", vec![]));
}

/// R230
#[test]
fn a_file_that_follows_a_deleted_one_replaces_that_unless_it_is_an_earlier_one() {
    for (placed, wanted) in [("3", "3"), ("1", "2")] {
        let mut world = World::new();
        world.reload("bravo", Some("2"));
        world.reload("bravo", None);
        world.reload("bravo", Some(placed));
        assert_eq!(world.wanted(), wanted);
    }
}

/// R230
#[test]
fn a_node_that_catches_up_in_steps_takes_no_change_back() {
    let mut world = World::new();
    world.reload("alpha", Some("2"));
    world.reload("alpha", Some("3"));
    world.reload("bravo", Some("2"));
    assert_eq!(world.wanted(), "3");
}

/// R230
#[test]
fn an_old_file_is_not_wanted_because_its_node_returns_joins_or_is_elected() {
    let mut world = World::new();
    let unreported = world.read("bravo", Some("made without a master"));
    world.reload("alpha", Some("2"));
    world.reload("charlie", Some("2"));
    world.report("bravo", &unreported);
    world.replace_charlie();
    world.reload("charlie", Some("0"));
    world.elect("charlie");
    world.reload("charlie", Some("0"));
    assert_eq!(world.wanted(), "2");
}

/// R230
#[test]
fn a_change_is_found_across_a_restart_and_a_mistake() {
    let unread = LocalService { obstacle: Some(FILE_UNREAD.into()), ..LocalService::default() };
    let invalid = LocalService { mistake: Some("line 1".into()), ..LocalService::default() };
    for between in [unread, invalid] {
        let mut world = World::new();
        let services = [("web".to_owned(), between)].into();
        world.report("alpha", &NodeServices { services, ..world.read("alpha", None) });
        assert_eq!((world.wanted(), world.is_required()), ("1", true));
        world.reload("alpha", Some("2"));
        assert_eq!(world.wanted(), "2");
    }
}

#[test]
fn a_command_makes_any_file_of_a_voter_the_wanted_one() {
    let mut world = World::new();
    world.reload("alpha", Some("2"));
    world.choose("bravo", Some("1"));
    world.reload("alpha", Some("2"));
    assert_eq!(world.wanted(), "1");
    world.members = members(&SHOP.replace("- id: charlie", "- id: charlie\n    role: witness"));
    world.choose("charlie", Some("3"));
    assert_eq!(world.wanted(), "1");
}

/// R292
#[test]
fn a_service_is_removed_only_when_the_last_voter_has_deleted_its_file() {
    for [first, second, last] in [["alpha", "bravo", "charlie"], ["charlie", "bravo", "alpha"]] {
        let mut world = World::new();
        world.reload(first, None);
        world.choose(second, None);
        assert_eq!((world.wanted(), world.is_required()), ("1", true));
        world.reload(last, None);
        assert_eq!((world.wanted(), world.is_required()), ("removed", false));
        world.restart(second, Some("1"));
        assert_eq!(world.wanted(), "removed");
        world.reload(first, Some("1"));
        assert_eq!(world.wanted(), "1");
    }
}

/// R292
#[test]
fn files_that_all_voters_lack_at_one_start_are_wanted_at_the_next() {
    let mut world = World::new();
    ["alpha", "bravo", "charlie"].iter().for_each(|node| world.restart(node, None));
    world.restart("alpha", Some("1"));
    assert_eq!((world.wanted(), world.is_required()), ("1", true));
}

/// R292
#[test]
fn an_earlier_definition_that_is_found_at_a_start_is_outdated_and_a_new_one_is_wanted() {
    for (chosen, found, wanted) in
        [(Some("2"), "1", "2"), (None, "1", "removed"), (Some("2"), "3", "3")]
    {
        let mut world = World::new();
        world.choose("alpha", chosen);
        world.restart("alpha", Some(found));
        world.reload("alpha", Some(found));
        assert_eq!((world.wanted(), world.conflicts()), (wanted, vec![]));
    }
}

#[test]
fn a_change_on_a_follower_is_a_trial_until_a_master_has_it() {
    let mut world = World::new();
    for (node, tried_on) in [("bravo", Some("bravo")), ("charlie", Some("bravo")), ("alpha", None)]
    {
        world.reload(node, Some("2"));
        assert_eq!(world.record.wanted["web"].tried_on.as_deref(), tried_on);
    }
}

#[test]
fn a_service_stays_removed_until_it_is_added_again() {
    let mut world = World::new();
    world.choose("alpha", None);
    world.elect("bravo");
    world.reload("bravo", Some("1"));
    assert_eq!((world.wanted(), world.is_required()), ("removed", false));
    ["bravo", "charlie"].iter().for_each(|node| world.reload(node, None));
    world.replace_charlie();
    world.reload("charlie", Some("1"));
    assert_eq!(world.wanted(), "removed");
    world.reload("bravo", Some("1"));
    assert_eq!((world.wanted(), world.is_required()), ("1", true));
}

#[test]
fn the_record_keeps_a_bounded_number_of_removals() {
    let mut world = World::new();
    world.choose("alpha", None);
    for number in 0..2 * SERVICES_MAX {
        let mut report = world.read("alpha", Some("1"));
        report.services =
            report.services.into_values().map(|it| (format!("x{number}"), it)).collect();
        world.report("alpha", &report);
        world.reload("alpha", None);
    }
    assert_eq!((world.record.wanted.len(), world.wanted()), (SERVICES_MAX, "removed"));
}

/// R230
#[test]
fn a_service_that_only_a_follower_has_is_wanted_and_makes_no_node_unfit() {
    let mut world = World { record: ServiceRecord::default(), ..World::new() };
    world.choose("bravo", Some("1"));
    world.reload("alpha", None);
    assert_eq!((world.wanted(), world.is_required()), ("1", false));
    world.reload("bravo", None);
    assert_eq!(world.record, ServiceRecord::default());
}

/// R230
#[test]
fn the_order_begins_anew_with_the_first_master_after_one_that_has_dropped_it() {
    let mut world = World::new();
    world.record.wanted.clear();
    world.reload("bravo", Some("2"));
    assert_eq!((world.wanted(), world.is_required()), ("unknown", true));
    world.elect("bravo");
    world.reload("bravo", Some("2"));
    assert_eq!(world.wanted(), "2");
    // A node of 0.10 does not report what it knew.
    world.report(
        "charlie",
        &NodeServices { is_reloaded: false, ..world.read("charlie", Some("2")) },
    );
    world.report(
        "charlie",
        &NodeServices { is_reloaded: false, ..world.read("charlie", Some("3")) },
    );
    assert_eq!(world.wanted(), "3");
}

/// R98
#[test]
fn a_position_is_removed_with_its_service_or_its_key_but_not_with_a_lost_file() {
    let is_removed_after = |change: fn(&mut World)| {
        let mut world = World::new();
        let position = Some("web".to_owned());
        world.report("alpha", &NodeServices { position, ..world.read("alpha", Some("1")) });
        change(&mut world);
        world.record.position.unwrap().is_removed
    };
    assert!(is_removed_after(|world| world.choose("alpha", None)));
    assert!(is_removed_after(|world| world.choose("alpha", Some("without the key"))));

    assert!(!is_removed_after(|world| world.reload("alpha", None)));
    assert!(!is_removed_after(|world| world.choose("bravo", None)));
}
