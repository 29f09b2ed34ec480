//! Tests the manual: runs the commands of each page on a cluster of real daemons, and compares
//! their output with the page. This is called *playing* the page.
//!
//! A *story*, or scenario, is a part of a page that runs on one set of machines. HTML comments in
//! the page control it:
//!
//! | directive | effect |
//! |---|---|
//! | `<!-- lab: cluster alpha bravo -->` | begins a story on a running cluster of these nodes |
//! | `<!-- lab: machines alpha bravo -->` | begins a story on machines where no node is set up yet |
//! | `<!-- lab: on alpha -->` | selects the machine for the next commands, as "On `alpha`" in the text does |
//! | `<!-- lab: sh alpha: COMMAND -->` | runs a command that the reader does not see |
//! | `<!-- lab: file PATH -->` | installs the next code block as an executable file on every machine |
//! | `<!-- lab: … -->` | injects a fault or verifies a condition: see `directives` |
//! | `<!-- lab: end -->` | ends the story |
//! | `<!-- not played: why -->` | skips the next code block |
//!
//! Within a story, the test runs every `sh` block and every block with prompts such as `alpha# `.
//! The lines of a `log` block must appear in the log of the selected machine. Every command that is
//! tested comes from the page itself.

mod lab;
mod directives;
mod script;
mod tutorial;
mod from_flags;

use lab::Lab;
use script::{Step, steps};

use crate::lab::support::network::require;
use crate::support::pages;
use crate::support::shell::calls;

/// Runs all scenarios in the page of the manual at `path`.
fn play_page(path: &str) {
    play(&pages::page(path).text);
}

/// Runs all scenarios in the Markdown `text`, and panics if the results differ from the text.
fn play(text: &str) {
    let mut lab = None;
    let mut played = 0;

    for step in steps(text) {
        match step {
            Step::Begin { names, founded } => lab = Some(Lab::of(&names, founded)),
            Step::End => lab = None,
            Step::Idle(..) => {}
            Step::Scene(words) => lab.as_mut().expect("a story has begun").scene(&words),
            Step::Hidden(machine, line) => {
                lab.as_mut().expect("a story has begun").run_command(machine, line, &[]);
            }
            Step::File(path, lines) => {
                lab.as_ref().expect("a story has begun").install(path, &lines.join("\n"));
            }
            Step::Type(machine, typed) => {
                played += 1;
                let lab = lab.as_mut().expect("a story has begun");
                lab.run_command(machine, &typed.text(), &typed.answer);
            }
            Step::Log(machine, lines) => {
                played += 1;
                lab.as_mut().expect("a story has begun").logged(machine, &lines);
            }
        }
    }

    assert!(played > 0, "the text has no command or log to test");
}

/// Returns the concatenated sections of the page at `path` whose headings start with one of
/// `titles`.
fn sections(path: &str, titles: &[&str]) -> String {
    let text = pages::page(path).text;
    let all: Vec<&str> = text.split("\n## ").collect();
    let find_section = |title: &&str| {
        let found = all.iter().find(|section| section.starts_with(*title));
        *found.unwrap_or_else(|| panic!("{path} has no section {title}"))
    };
    titles.iter().map(find_section).collect()
}

const DISASTER: &str = "contrib/doc/disaster.md";
const LEADER_ELECTION: &str = "contrib/doc/leader-election.md";

/// F63, F64, F65, F72
#[test]
fn the_disaster_guide_restores_a_lost_damaged_rolled_back_or_cloned_disk() {
    let all = ["One disk", "A state file", "A virtual machine", "A machine was cloned"];
    play(&sections(DISASTER, &all));
}

/// F75
#[test]
fn the_disaster_guide_recovers_from_the_loss_of_the_majority() {
    play(&sections(DISASTER, &["The majority is lost"]));
}

/// R61, F75
#[test]
fn the_disaster_guide_recovers_from_a_backup_and_from_one_half_of_the_cluster() {
    play(&sections(DISASTER, &["All is lost", "Two halves"]));
}

/// F76
#[test]
fn the_disaster_guide_resolves_a_mistaken_recovery() {
    play(&sections(DISASTER, &["Somebody recovered"]));
}

#[test]
fn the_commands_of_cluster_reference_work() {
    play_page("contrib/doc/cluster-reference.md");
}

#[test]
fn the_commands_of_from_keepalived_work() {
    play_page("contrib/doc/from-keepalived.md");
}

#[test]
fn the_commands_and_programs_of_leader_election_work() {
    if require(&["python3"]).is_some() {
        play_page(LEADER_ELECTION);
    }
}

#[test]
fn the_commands_of_monitoring_work() {
    play_page("contrib/doc/monitoring.md");
}

#[test]
fn the_commands_of_nodes_work() {
    play_page("contrib/doc/nodes.md");
}

#[test]
fn the_commands_of_operations_work() {
    play_page("contrib/doc/operations.md");
}

#[test]
fn the_commands_of_troubleshooting_work() {
    play_page("contrib/doc/troubleshooting.md");
}

#[test]
fn the_commands_of_two_machines_work() {
    play_page("contrib/doc/two-machines.md");
}

#[test]
fn the_commands_of_upgrade_work() {
    play_page("contrib/doc/upgrade.md");
}

/// The pages whose commands are run by a test in this file or in `tutorial`. The sections of
/// disaster.md are divided among several tests.
const PLAYED: [&str; 11] = [
    "contrib/doc/cluster-reference.md",
    "contrib/doc/disaster.md",
    "contrib/doc/from-keepalived.md",
    LEADER_ELECTION,
    "contrib/doc/monitoring.md",
    "contrib/doc/nodes.md",
    "contrib/doc/operations.md",
    "contrib/doc/troubleshooting.md",
    "contrib/doc/tutorial.md",
    "contrib/doc/two-machines.md",
    "contrib/doc/upgrade.md",
];

#[test]
fn every_page_with_a_lab_scenario_has_a_test() {
    let pages = pages::all().into_iter();
    let is_played = |step: &Step<'_>| !matches!(step, Step::Idle(..));
    let with_stories = pages.filter(|page| steps(&page.text).iter().any(is_played));
    let with_stories: Vec<String> = with_stories.map(|page| page.path).collect();
    assert_eq!(with_stories, PLAYED);

    // The tests above each run one section of disaster.md. Together, these sections must contain
    // all steps of that page.
    let disaster = pages::page(DISASTER).text;
    let titles = ["One disk", "A state file", "A virtual machine", "A machine was cloned"];
    let titles = [&titles[..], &["The majority is lost", "All is lost"]].concat();
    let titles = [&titles[..], &["Two halves", "Somebody recovered"]].concat();
    assert_eq!(steps(&sections(DISASTER, &titles)).len(), steps(&disaster).len());
}

#[test]
fn every_code_block_with_a_command_is_tested_or_marked_as_not_played() {
    let mut idle = Vec::new();
    for page in pages::all() {
        for step in steps(&page.text) {
            let Step::Idle(line, lines) = step else { continue };
            if !calls(&lines.join("\n")).is_empty() {
                idle.push(format!("{}:{line}: {}", page.path, lines[0]));
            }
        }
    }

    assert!(
        idle.is_empty(),
        "neither in a lab scenario nor marked `not played`:\n{}",
        idle.join("\n")
    );
}
