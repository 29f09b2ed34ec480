//! Seeded runs in which the voters and the timing are edited while the master's runner hangs, so
//! that its supervisors keep an outdated deadline (R304).
//!
//! Each run varies one sequence of actions. It leaves some out, inserts random ones, and draws the
//! pauses between them. The program and the address must never be on two machines, and the services
//! must run again at the end.

use core::ops::Range;
use core::time::Duration;

use super::daemon::Daemon;
use super::host::{Host, Process};
use super::oracles::serves_all;
use super::plan::Plan;
use super::scenario::transfer;
use super::steps::Resource;
use super::world::{NODES, World, millis, seconds};
use crate::membership::MemberRole::{self, Observer, Voter};
use crate::mutant::Rule;
use crate::tests::short_or_long;
use crate::tests::sim::configs::{self, Settings};
use crate::tests::sim::random::Draw;
use crate::timing::Timing;

/// The usual `dead_after`, and the one that outlasts all edits of a run.
const SHORT: Duration = seconds(6);
const LONG: Duration = seconds(90);

/// What happens to the cluster. A `usize` is the index of a node, and node 0 is the first master.
#[derive(Clone, Copy, Debug)]
enum Action {
    SetRole(usize, MemberRole),
    SetDeadAfter(Duration),
    Isolate(usize),
    Reconnect(usize),
    HangRunner(usize),
    ResumeRunner(usize),
    KillDaemon(usize),
    Transfer(usize),
}

/// Node 0 gets a long lease as the only voter. Two voters that have never promised that long are
/// added, and lose contact with it.
const SEQUENCE: [Action; 10] = [
    Action::SetRole(2, Observer),
    Action::SetRole(1, Observer),
    Action::Isolate(0),
    Action::SetDeadAfter(LONG),
    Action::HangRunner(0),
    Action::SetDeadAfter(SHORT),
    Action::Reconnect(0),
    Action::SetRole(1, Voter),
    Action::SetRole(2, Voter),
    Action::Isolate(0),
];

/// R304
#[test]
fn no_program_runs_twice_if_a_runner_hangs_during_edits() {
    for seed in seeds() {
        assert_eq!(run(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_program_runs_twice_if_the_voters_change_regardless_of_issued_deadlines() {
    let failure = seeds().find_map(|seed| run(seed, Some(Rule::IssuedDeadlinesLast)).err());
    assert!(failure.is_some_and(|why| why.ends_with("on two machines")), "{failure:?}");
}

fn seeds() -> Range<u64> {
    short_or_long(1..41, 1..401)
}

/// Plays one seed, with all rules or without the `missing` one.
fn run(seed: u64, missing: Option<Rule>) -> Result<(), &'static str> {
    let mut draw = Draw::new(seed);
    let plan = Plan { has_address: true, missing, ..Plan::plain(millis(50)) };
    let mut world = World::with_plan(plan, draw.fork(), false);
    watch(&mut world, seconds(30))?;

    for planned in SEQUENCE {
        let extra = draw.one_in(6).then(|| any_action(&mut draw));
        let planned = (!draw.one_in(12)).then_some(planned);
        for action in extra.into_iter().chain(planned) {
            perform(action, &mut world);
            watch(&mut world, draw.between(seconds(2), seconds(6)))?;
        }
    }
    watch(&mut world, seconds(30))?;

    for node in 0..NODES {
        perform(Action::Reconnect(node), &mut world);
        perform(Action::ResumeRunner(node), &mut world);
    }
    watch(&mut world, LONG * 4)?;
    if world.hosts.iter().any(serves_all) { Ok(()) } else { Err("the services stay down") }
}

fn any_action(draw: &mut Draw) -> Action {
    let node = draw.index(NODES);
    let role = draw.pick(&[Voter, Observer]);
    let dead_after = draw.pick(&[SHORT, LONG]);
    draw.pick(&[
        Action::SetRole(node, role),
        Action::SetDeadAfter(dead_after),
        Action::Isolate(node),
        Action::Reconnect(node),
        Action::HangRunner(node),
        Action::ResumeRunner(node),
        Action::KillDaemon(node),
        Action::Transfer(node),
    ])
}

fn perform(action: Action, world: &mut World) {
    let World { hosts, bus, .. } = world;
    match action {
        Action::SetRole(node, role) => edit(world, |roles, _| roles[node] = role),
        Action::SetDeadAfter(dead_after) => edit(world, |_, settings| {
            let timing = Timing::new(seconds(1), dead_after, seconds(1), 10_000, millis(50));
            settings.timing = timing.unwrap();
        }),
        Action::Isolate(node) => hosts[node].is_isolated = true,
        Action::Reconnect(node) => hosts[node].is_isolated = false,
        Action::HangRunner(node) => hosts[node].hang_runner(bus),
        Action::ResumeRunner(node) => hosts[node].resume_runner(bus),
        Action::KillDaemon(node) => hosts[node].kill(Process::Daemon, bus),
        Action::Transfer(node) => transfer(&mut hosts[node], node, bus),
    }
}

/// Proposes an edit of the roles or the settings on the master, if there is one.
fn edit(world: &mut World, change: impl FnOnce(&mut [MemberRole], &mut Settings)) {
    let is_master = |host: &&mut Host| host.daemon.as_ref().is_some_and(Daemon::has_lease);
    let Some(Host { daemon: Some(master), daemon_files, .. }) =
        world.hosts.iter_mut().find(is_master)
    else {
        return;
    };

    let mut roles = configs::roles(master.committed());
    let mut settings = configs::settings(master.committed());
    change(&mut roles, &mut settings);
    if let Some(document) = configs::document_of(&roles, settings, world.bus.new_instance_id()) {
        master.propose(&document, daemon_files, &mut world.bus);
    }
}

/// Runs the cluster for `span`. Checks the program after every event, and the address every tenth of
/// a second.
fn watch(world: &mut World, span: Duration) -> Result<(), &'static str> {
    let end = world.bus.now.after(span);
    while world.bus.now < end {
        let mut is_program_doubled = false;
        world.run_for(millis(100), |hosts| {
            is_program_doubled |=
                hosts.iter().filter(|it| it.steps.holds(Resource::Command)).count() > 1;
        });

        if is_program_doubled {
            return Err("the program runs on two machines");
        }
        if world.hosts.iter().filter(|it| it.has_address(world.bus.now)).count() > 1 {
            return Err("the address is on two machines");
        }
    }
    Ok(())
}
