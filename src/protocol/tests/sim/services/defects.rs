//! Services that fail by themselves, and the oracle of outages that quorate causes.
//!
//! In a *neglect*, a defect lasts for minutes, and nobody repairs it or asks for a move. The oracle
//! knows the defects, and counts the seconds of outage that they do not explain. It knows nothing of
//! fitness, waits or failbacks.

use core::time::Duration;

use super::daemon::Daemon;
use super::host::{Afterwards, Host, Process};
use super::oracles::HANDOVER_MAX;
use super::scenario::Plan;
use super::steps::Resource;
use super::world::{Bus, NODES, seconds};
use crate::runner::effects::Input as RunnerInput;
use crate::tests::sim::clock::TrueTime;
use crate::types::Term;

const NEGLECT: Duration = seconds(420);
/// Waits that double allow this many moves in that time, there and back.
const DOUBLING_MOVES_MAX: usize = 12;
/// For how long a new master may keep a service that fails there.
const FAILED_MASTER_MAX: Duration = seconds(30);
const SERVICES: [&str; 2] = ["disk", "web"];

/// What is wrong with one service on one machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Defect {
    pub(super) service: &'static str,
    pub(super) kind: DefectKind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DefectKind {
    Start,
    Check,
    /// It starts, and goes down a moment later.
    Crash,
    Stop,
    Health,
    /// The service works, but its `health` fails while it has the traffic.
    HealthAsMaster,
}

impl Defect {
    pub(super) fn draw(bus: &mut Bus) -> Self {
        use DefectKind::{Check, Crash, Health, HealthAsMaster, Start, Stop};
        let kind = bus.draw.pick(&[Start, Check, Crash, Stop, Health, HealthAsMaster]);
        let service = match kind {
            Stop => "disk",
            Crash => "web",
            Start | Check | Health | HealthAsMaster => bus.draw.pick(&SERVICES),
        };
        Self { service, kind }
    }

    /// Whether `service` is of no use on a machine with this defect.
    fn breaks(self, service: &str) -> bool {
        self.service == service
            && matches!(self.kind, DefectKind::Start | DefectKind::Check | DefectKind::Crash)
    }
}

impl Host {
    pub(super) fn set_defect(&mut self, defect: Option<Defect>, bus: &Bus) {
        bus.trace(self.index, format_args!("has the defect {defect:?}"));
        let of_kind = |defect: Option<Defect>, kind| defect.filter(|it| it.kind == kind);
        let old = std::mem::replace(&mut self.runner_files.defect, defect);
        let resources = &mut self.steps.resources;
        resources.fails_to_start =
            of_kind(defect, DefectKind::Start).map(|it| resource_of(it.service));
        if of_kind(old, DefectKind::Stop).or(of_kind(defect, DefectKind::Stop)).is_some() {
            resources.is_busy = of_kind(defect, DefectKind::Stop).is_some();
        }
        self.runner.iter_mut().for_each(|it| it.is_due = true);
        // A start can only fail once the service has gone down.
        if let Some(resource) = resources.fails_to_start.filter(|it| *it != Resource::Disk) {
            self.steps.set_by_hand(resource, false);
        }
    }

    pub(super) fn crash_if_defective(&mut self) {
        let crashes = self.runner_files.defect.is_some_and(|it| it.kind == DefectKind::Crash);
        if crashes && self.steps.serves(Resource::Command) {
            self.steps.set_by_hand(Resource::Command, false);
        }
    }

    /// Runs the printed `quorate service test --steps` for each service that was repaired.
    pub(super) fn prove_repairs(&mut self, bus: &mut Bus) {
        let report = self.daemon.as_ref().and_then(Daemon::report);
        let services = report.into_iter().flat_map(|it| &it.services);
        let failed = services.filter(|(_, it)| it.has_failed_run);
        let trials: Vec<_> =
            failed.filter_map(|(name, it)| Some((name.clone(), it.digest.clone()?))).collect();
        let Some(runner) = self.runner.as_mut().filter(|_| self.runner_files.defect.is_none())
        else {
            return;
        };
        for (name, digest) in trials {
            bus.count("a trial after a repair");
            runner.handle(RunnerInput::Proven { name, digest }, bus);
        }
    }

    fn is_broken_for(&self, service: &str) -> bool {
        self.runner_files.defect.is_some_and(|it| it.breaks(service))
    }

    fn runs(&self, service: &str) -> bool {
        let fails = |it: Defect| it.service == service && it.kind == DefectKind::Check;
        self.steps.serves(resource_of(service)) && !self.runner_files.defect.is_some_and(fails)
    }
}

/// What the last step of `service` sets up.
fn resource_of(service: &str) -> Resource {
    if service == "disk" { Resource::Disk } else { Resource::Command }
}

/// A time in which defects last, and what the oracle has counted in it.
#[derive(Debug)]
pub(super) struct Neglect {
    end: TrueTime,
    has_failing_stop: bool,
    /// Whether a probe fails on a master only, so that no comparison of nodes ends the moves.
    is_elusive: bool,
    /// How many moves away from a defect there may be.
    repairs_max: usize,
    /// The nodes that were preferred to a master before they had led. Each may get one failback.
    preferred: [bool; NODES],
    /// The outage that one move explains.
    move_takes: Duration,
    /// The master of each term so far, and when the last one began.
    masters: Vec<(Term, usize)>,
    changed_at: TrueTime,
    /// For each service: since when it is down although nothing is wrong with it on its master.
    down_since: [Option<TrueTime>; 2],
    /// For each service and node: the first of `masters` in which its defect has shown.
    shown_in: [[Option<usize>; NODES]; 2],
    /// For each service: what the present master has seen of it.
    runs: [RunHistory; 2],
    unexplained: Duration,
    seen_at: TrueTime,
}

#[derive(Clone, Copy, Debug, Default)]
struct RunHistory {
    is_running: bool,
    crashes: u32,
}

impl RunHistory {
    fn observe(&mut self, is_running: bool) {
        self.crashes +=
            u32::from(std::mem::replace(&mut self.is_running, is_running) && !is_running);
    }

    /// A service that runs after one crash has worked since. One that crashes again has not.
    fn has_worked(self) -> bool {
        self.is_running && self.crashes <= 1
    }
}

impl Neglect {
    /// Gives a defect to one machine or to all, or different defects to two.
    pub(super) fn begin(hosts: &mut [Host], plan: &Plan, bus: &mut Bus) -> Self {
        bus.count("a neglect");
        let (first, node) = (Defect::draw(bus), bus.draw.index(NODES));
        let mut defects = [None; NODES];
        match bus.draw.below(4) {
            0 => defects[0] = Some(first),
            1 => defects[node] = Some(first),
            2 => defects = [Some(first); NODES],
            _ => {
                (defects[node], defects[(node + 1) % NODES]) =
                    (Some(first), Some(Defect::draw(bus)))
            }
        }
        hosts.iter_mut().zip(defects).for_each(|(host, defect)| host.set_defect(defect, bus));
        let all = || defects.iter().flatten();
        let has = |kind| all().any(|it| it.kind == kind);
        let has_failing_stop = has(DefectKind::Stop);
        // A failing stop explains a move only with a fence, after which its node returns.
        let repairs = all().filter(|it| it.kind != DefectKind::Stop || plan.has_fence).count();
        // A move may meet a failed disk that is being stopped by force, and stop it once more.
        let stops = if all().any(|it| it.breaks("disk")) { 2 } else { 1 };
        Self {
            end: bus.now.after(NEGLECT),
            has_failing_stop,
            is_elusive: has(DefectKind::HealthAsMaster),
            repairs_max: repairs,
            preferred: std::array::from_fn(|node| master_of(hosts).is_some_and(|it| node < it.1)),
            move_takes: plan.stop_takes * stops + HANDOVER_MAX,
            masters: master_of(hosts).into_iter().collect(),
            changed_at: bus.now,
            down_since: [None; 2],
            shown_in: [[None; NODES]; 2],
            runs: SERVICES.map(|service| RunHistory {
                is_running: hosts.iter().any(|it| it.runs(service)),
                crashes: 0,
            }),
            unexplained: Duration::ZERO,
            seen_at: bus.now,
        }
    }

    /// How many moves the defects explain.
    fn moves_max(&self) -> usize {
        let failbacks = self.preferred.iter().filter(|it| **it).count();
        if self.is_elusive { DOUBLING_MOVES_MAX } else { failbacks + self.repairs_max }
    }

    /// A master that was elected just before the end gets the time to fail and to hand over.
    pub(super) fn is_over(&self, hosts: &[Host], bus: &Bus) -> bool {
        let is_new = bus.now.since(self.changed_at) < FAILED_MASTER_MAX
            && bus.now < self.end.after(FAILED_MASTER_MAX);
        self.end <= bus.now && !(is_new && is_stuck(hosts))
    }

    /// Does what repairs nothing: reloads, and restarts or reboots a follower.
    pub(super) fn take_turn(&mut self, hosts: &mut [Host], bus: &mut Bus) {
        let Some((_, master)) = master_of(hosts).filter(|_| bus.draw.one_in(15)) else { return };
        let follower = (master + 1 + bus.draw.index(NODES - 1)) % NODES;
        hosts[follower].runner.iter_mut().for_each(|it| it.handle(RunnerInput::Reload, bus));
        // A follower that goes while it is being chosen would cause an outage of its own.
        let is_calm = bus.now.since(self.changed_at) > seconds(60)
            && self.end.since(bus.now.min(self.end)) > seconds(90)
            && !self.is_elusive
            && hosts[master].runner_files.defect.is_none()
            && hosts.iter().all(|it| it.daemon.as_ref().is_some_and(|it| it.report().is_some()));
        if is_calm && hosts[follower].runner_files.defect.is_some() {
            let then = bus.draw.pick(&[Afterwards::Restart, Afterwards::Reboot]);
            hosts[follower].shut_down(&[Process::Runner, Process::Daemon], then);
            self.changed_at = bus.now;
        }
    }

    /// Counts the outage since the last event.
    pub(super) fn watch(&mut self, hosts: &[Host], bus: &Bus) {
        let before = std::mem::replace(&mut self.seen_at, bus.now);
        let is_unexplained = |since: &TrueTime| {
            self.masters.len() > 1 + self.moves_max()
                || !self.has_failing_stop && bus.now.since(*since) > self.move_takes
        };
        if self.down_since.iter().flatten().any(is_unexplained) {
            self.unexplained += bus.now.since(before);
        }
        if let Some(new) = master_of(hosts).filter(|it| self.masters.last() != Some(it)) {
            self.note_master(new, bus);
        }
        if let Some((_, master)) = master_of(hosts) {
            self.runs
                .iter_mut()
                .zip(SERVICES)
                .for_each(|(it, name)| it.observe(hosts[master].runs(name)));
        }
        let states = self.down_since.iter_mut().zip(&mut self.shown_in);
        for (service, (since, shown_in)) in SERVICES.iter().zip(states) {
            let has_shown = |it: &Host| it.is_broken_for(service) && !it.runs(service);
            if let Some((_, master)) = master_of(hosts).filter(|(_, it)| has_shown(&hosts[*it])) {
                shown_in[master].get_or_insert(self.masters.len() - 1);
            }
            let is_down = !hosts.iter().any(|it| it.runs(service));
            let is_counted = is_down && !is_own_fault(&self.masters, shown_in);
            *since = is_counted.then(|| since.unwrap_or(bus.now));
        }
    }

    fn note_master(&mut self, new: (Term, usize), bus: &Bus) {
        for (run, shown_in) in std::mem::take(&mut self.runs).iter().zip(&mut self.shown_in) {
            if let Some((_, old)) = self.masters.last().filter(|_| run.has_worked()) {
                shown_in[*old] = None;
            }
        }
        for node in 0..new.1 {
            self.preferred[node] |= self.masters.iter().all(|(_, led)| *led != node);
        }
        self.masters.push(new);
        self.changed_at = bus.now;
    }

    /// Judges the whole time, and repairs the defects.
    pub(super) fn finish(self, hosts: &mut [Host], bus: &Bus) -> Result<(), String> {
        if !self.unexplained.is_zero() {
            let (seconds, moves) = (self.unexplained.as_secs_f64(), self.masters.len() - 1);
            return Err(format!(
                "never the cause: no fault explains {seconds:.2} s of outage in {moves} moves"
            ));
        }
        if is_stuck(hosts) {
            return Err("never stuck: a service stays down beside a node without a defect".into());
        }
        hosts.iter_mut().for_each(|it| it.set_defect(None, bus));
        Ok(())
    }
}

/// Whether a service is down on a master with a defect, beside a node without one.
fn is_stuck(hosts: &[Host]) -> bool {
    let has_sound_node = hosts.iter().any(|it| it.runner_files.defect.is_none());
    let is_on_broken_node = master_of(hosts).is_some_and(|(_, master)| {
        SERVICES.iter().any(|it| hosts[master].is_broken_for(it) && !hosts[master].runs(it))
    });
    has_sound_node && is_on_broken_node
}

/// Whether a service is broken on the last of `masters`, and either nobody could know that, or the
/// service did not work on the master before either.
fn is_own_fault(masters: &[(Term, usize)], shown_in: &[Option<usize>; NODES]) -> bool {
    let Some(((_, master), earlier)) = masters.split_last() else { return false };
    shown_in[*master].is_some_and(|first| {
        first == earlier.len() || earlier.last().is_some_and(|(_, it)| shown_in[*it].is_some())
    })
}

fn master_of(hosts: &[Host]) -> Option<(Term, usize)> {
    hosts.iter().find_map(|it| Some((it.daemon.as_ref()?.acting_term()?, it.index)))
}
