//! The faults that the simulator injects: their kinds, targets and durations, and how each one
//! ends.
//!
//! A strike is one injection of a fault. Strikes happen at random intervals that the plan of the
//! run sets, or at the critical moments that `timed_faults` picks. Most durations are multiples of
//! the promise length, which is `dead_after`.
//!
//! Two random generators are involved. `World::storm` decides which fault occurs, where and when.
//! `World::draw` makes the choices within one fault, such as its duration.

use core::mem;
use core::time::Duration;

use super::random::Draw;
use crate::effects::{ClockFault, Fitness, Input};
use crate::fitness::Unfitness;
use crate::tests::sim::configs;
use crate::tests::sim::counters::Count;
use crate::tests::sim::disk::Health;
use crate::tests::sim::machine::SleepState;
use crate::tests::sim::network::Weather;
use crate::tests::sim::plan::DRIFT_EDGE_PPM;
use crate::tests::sim::world::{Due, World};

/// A kind of fault, or a disruptive action of an operator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    /// One direction of one link is cut.
    OneWayCut,
    /// Both directions of one link are cut.
    LinkCut,
    /// No message reaches a node.
    Deaf,
    /// No message from a node arrives.
    Mute,
    /// All links of a node are cut in both directions.
    Isolation,
    /// The nodes are split into two groups that cannot reach each other.
    Partition,
    /// The nodes are split into two groups, but one node can still reach both.
    Bridge,
    /// A partition appears and heals repeatedly.
    Flapping,
    /// The whole network delays, drops, duplicates and reorders messages.
    Storm,
    /// A daemon is killed, and restarts later.
    Crash,
    /// A machine loses power, and later boots with reset clocks.
    PowerLoss,
    /// All daemons are killed, and restart later.
    AllRestart,
    /// A daemon is killed, and restarts almost immediately.
    QuickRestart,
    /// A daemon is paused for a while, but its hook supervisor keeps running.
    Pause,
    /// A whole machine is suspended for a while.
    Suspend,
    /// A disk is slow.
    SlowDisk,
    /// A disk fails, and the daemon later restarts on a working one. Alternatively, disks are full
    /// for a while.
    FailingDisk,
    /// A node loses its disk, and returns with a new one. This never affects a majority of the
    /// voters.
    Wipe,
    /// The master's programs exit by themselves, or are killed because their supervisor dies.
    WorkEnds,
    /// The clocks of a machine drift at the maximum allowed rate.
    Drift,
    /// One clock of a machine is slewed far beyond the allowed drift, while the other is accurate.
    Slew,
    /// The daemon receives an alarm about a stall or a clock fault.
    Suspicion,
    /// A node is unhealthy for a while.
    Sickness,
    /// An operator transfers mastership.
    Transfer,
    /// An operator asks a node to step down.
    StepDown,
    /// A daemon is shut down in an orderly way, and restarts later.
    Leave,
    /// An operator edits the cluster configuration.
    Edit,
    /// Some voters are cut off from the master. The remaining followers restart meanwhile, and so
    /// forget their promises.
    ForgetfulVoter,
    /// The master is cut off from one half of its followers, and later from the other half. Then
    /// the first half is reconnected.
    StaggeredLoss,
    /// Some voters miss an edit, and the master that made it crashes.
    MissedEdit,
    /// All links of a node are restored.
    Relief,
    /// An operator runs a command that founds, joins, recovers or moves a node.
    Operator,
    /// A `quorate run` hangs for a while, so that its supervisor gets orders late or never.
    HungClient,
    /// While the master's `quorate run` hangs, an operator shortens the timing, and removes the
    /// voters that have given the longest promises.
    OutdatedDeadline,
}

impl Kind {
    /// All kinds of faults.
    pub(crate) const ALL: [Self; 34] = [
        Self::OneWayCut,
        Self::LinkCut,
        Self::Deaf,
        Self::Mute,
        Self::Isolation,
        Self::Partition,
        Self::Bridge,
        Self::Flapping,
        Self::Storm,
        Self::Crash,
        Self::PowerLoss,
        Self::AllRestart,
        Self::QuickRestart,
        Self::Pause,
        Self::Suspend,
        Self::SlowDisk,
        Self::FailingDisk,
        Self::Wipe,
        Self::WorkEnds,
        Self::Drift,
        Self::Slew,
        Self::Suspicion,
        Self::Sickness,
        Self::Transfer,
        Self::StepDown,
        Self::Leave,
        Self::Edit,
        Self::ForgetfulVoter,
        Self::StaggeredLoss,
        Self::MissedEdit,
        Self::Relief,
        Self::Operator,
        Self::HungClient,
        Self::OutdatedDeadline,
    ];
}

/// One injection of a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Strike {
    /// The kind of fault to inject.
    pub(crate) kind: Kind,
    /// The index of the target node, or `None` for a random node.
    pub(crate) at: Option<usize>,
    /// The seed for all random choices within this fault.
    pub(crate) dice: u64,
}

/// A scheduled action that ends or continues a fault. A link is a directed pair (from, to).
#[derive(Clone, Debug)]
pub(crate) enum Undo {
    /// Removes one cut from each of these links. A link stays cut if another fault has also cut it.
    Mend(Vec<(usize, usize)>),
    /// Restores these links, even if other faults have also cut them.
    MendWholly(Vec<(usize, usize)>),
    /// Restores the network's planned delays and loss rate.
    CalmStorm,
    /// Restores the planned latency of this node's disk.
    QuickDisk(usize),
    /// Restarts this node's daemon on a working disk, unless its disk already works.
    ReplaceDisk(usize),
    /// Frees space on this node's disk if it is full.
    MakeRoom(usize),
    /// Makes this node healthy again.
    Cure(usize),
    /// Rolls this node's disk back to an earlier snapshot.
    PutBack(usize),
    /// Cuts these links for the given duration.
    CutFor(Vec<(usize, usize)>, Duration),
    HangClientFor(usize, Duration),
    ResumeClient(usize),
    /// Proposes the shortest timing of the plan on this node.
    ShortenTiming(usize),
    /// Proposes on `editor` that `voter` becomes an observer.
    Demote {
        editor: usize,
        voter: usize,
    },
}

impl World {
    /// Injects a random fault, and schedules the next one.
    pub(crate) fn next_strike(&mut self) {
        let kinds: Vec<Kind> = self.plan.kinds.iter().copied().collect();
        if !kinds.is_empty() {
            // In a run with membership changes, half of the faults are edits. In a run with
            // operators, half of the remaining faults are operator commands.
            let is_edit = self.plan.churns && self.storm.one_in(2);
            let is_operator_command = self.plan.is_operated && self.storm.one_in(2);
            // The sequence `OutdatedDeadline` needs many steps to succeed, so it gets more tries.
            let outdates = kinds.contains(&Kind::OutdatedDeadline) && self.storm.one_in(5);
            let kind = if outdates {
                Kind::OutdatedDeadline
            } else if is_edit {
                Kind::Edit
            } else if is_operator_command {
                Kind::Operator
            } else {
                self.storm.pick(&kinds)
            };

            // One fault in three targets the acting master.
            let at = match self.acting() {
                Some(master) if self.storm.one_in(3) => Some(master),
                _ => None,
            };
            let strike = Strike { kind, at, dice: self.storm.bits() };
            // Record the fault, so that the run can be replayed.
            self.struck.push((self.now, strike));
            self.strike(strike);
        }

        let pause = self.storm.between(Duration::ZERO, self.plan.pace * 2);
        let epoch = self.epoch;
        self.queue.put(self.now.after(pause), Due::NextStrike { epoch });
    }

    /// Injects a fault immediately. Its random choices come from its own seed, so that it can be
    /// replayed independently of other faults.
    pub(crate) fn strike(&mut self, strike: Strike) {
        let saved_draw = mem::replace(&mut self.draw, Draw::new(strike.dice));
        // In a run with monitoring, `attach` may start to replicate new monitoring data. Call it
        // first, so that the fault hits while that replication is under way.
        self.attach();
        self.apply_strike(strike);
        self.draw = saved_draw;
    }

    /// Carries out the fault on its target node, or on a random node if it has no target.
    fn apply_strike(&mut self, strike: Strike) {
        let at = strike.at.unwrap_or_else(|| self.draw.index(self.plan.size));
        self.counters.strike(strike.kind);
        let name = configs::name(at);
        self.trace.note(self.now, format_args!("FAULT {:?} at {name}", strike.kind));

        match strike.kind {
            Kind::OneWayCut
            | Kind::LinkCut
            | Kind::Deaf
            | Kind::Mute
            | Kind::Isolation
            | Kind::Partition
            | Kind::Bridge => {
                let lasts = self.draw_fault_duration();
                let links = self.links_of(strike.kind, at);
                self.cut_for(links, lasts);
            }
            Kind::Flapping => self.flap(at),
            Kind::Storm => self.start_storm(),
            Kind::Crash | Kind::PowerLoss | Kind::QuickRestart | Kind::AllRestart => {
                self.kill(strike.kind, at);
            }
            Kind::Pause | Kind::Suspend => self.pause_or_suspend(strike.kind, at),
            Kind::SlowDisk => self.slow_disk(at),
            Kind::FailingDisk => self.fail_disk(at),
            Kind::Wipe => self.wipe(at),
            Kind::WorkEnds => self.end_work(self.acting().unwrap_or(at)),
            Kind::Drift | Kind::Slew => self.change_clock_rates(strike.kind, at),
            Kind::Suspicion => self.report_clock_fault(at),
            Kind::Sickness => {
                self.sicken(at);
                let lasts = self.draw_fault_duration();
                self.later(lasts, Undo::Cure(at));
            }
            Kind::Transfer | Kind::StepDown | Kind::Leave | Kind::Edit => {
                self.operate(strike.kind, at);
            }
            Kind::Operator => self.run_random_command(at),
            Kind::ForgetfulVoter => self.forgetful_voter(),
            Kind::StaggeredLoss => self.staggered_loss(),
            Kind::MissedEdit => self.missed_edit(),
            Kind::HungClient => {
                let lasts = self.draw_fault_duration();
                self.undo(Undo::HangClientFor(at, lasts));
            }
            Kind::OutdatedDeadline => self.outdated_deadline(),
            Kind::Relief => {
                let links = self.others(at).flat_map(|peer| both(at, peer)).collect();
                self.undo(Undo::MendWholly(links));
            }
        }
    }

    /// Carries out a scheduled action that ends or continues a fault.
    pub(crate) fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::Mend(links) => {
                for (from, to) in links {
                    if self.network.mend(from, to) {
                        self.open_soon(from, to);
                    }
                }
            }
            Undo::MendWholly(links) => {
                for (from, to) in links {
                    if self.network.mend_wholly(from, to) {
                        self.open_soon(from, to);
                    }
                }
            }
            Undo::CalmStorm => self.network.weather = self.plan.weather,
            Undo::QuickDisk(node) => self.machines[node].disk.latency = self.plan.disk,
            Undo::ReplaceDisk(node) => {
                if self.machines[node].disk.health != Health::Sound {
                    self.crash(node);
                    self.machines[node].disk.health = Health::Sound;
                    self.start(node);
                }
            }
            Undo::MakeRoom(node) => {
                let disk = &mut self.machines[node].disk;
                if disk.health == Health::Full {
                    disk.health = Health::Sound;
                }
            }
            Undo::Cure(node) => self.feed(node, Input::Condition(Fitness::default())),
            Undo::PutBack(node) => self.put_back(node),
            Undo::CutFor(links, lasts) => self.cut_for(links, lasts),
            Undo::HangClientFor(node, lasts) => {
                self.hang_client(node);
                self.later(lasts, Undo::ResumeClient(node));
            }
            Undo::ResumeClient(node) => self.resume_client(node),
            Undo::ShortenTiming(node) => self.shorten_timing(node),
            Undo::Demote { editor, voter } => self.demote(editor, voter),
        }
    }

    /// Schedules a fault of this kind at the node `at`, as part of the current fault.
    pub(crate) fn follow_up(&mut self, after: Duration, kind: Kind, at: usize) {
        let strike = Strike { kind, at: Some(at), dice: self.draw.bits() };
        self.queue.put(self.now.after(after), Due::Strike { epoch: self.epoch, strike });
    }

    /// Schedules `undo` to be carried out after the delay `after`.
    pub(crate) fn later(&mut self, after: Duration, undo: Undo) {
        let epoch = self.epoch;
        self.queue.put(self.now.after(after), Due::Undo { epoch, undo });
    }

    /// Returns the duration of a voter's promise to the master. It is the longest `dead_after` in
    /// the committed configuration of any running node. If no node is running, it is the
    /// `dead_after` with which the run began.
    pub(crate) fn promise(&self) -> Duration {
        let nodes = self.machines.iter().filter_map(|machine| machine.node.as_ref());
        let longest = nodes.map(|node| node.committed().config.timing.dead_after()).max();
        longest.unwrap_or_else(|| self.plan.settings[0].timing.dead_after())
    }

    /// Returns a random duration for an ordinary fault.
    pub(crate) fn draw_fault_duration(&mut self) -> Duration {
        let promise = self.promise();
        self.draw.skewed(promise / 50, promise * 4)
    }

    fn others(&self, node: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.plan.size).filter(move |other| *other != node)
    }

    // ---- links ---------------------------------------------------------------------------

    /// Cuts these directed links immediately, and restores them after `lasts`.
    pub(crate) fn cut_for(&mut self, links: Vec<(usize, usize)>, lasts: Duration) {
        for (from, to) in &links {
            self.network.cut(*from, *to);
        }
        self.later(lasts, Undo::Mend(links));
    }

    /// Returns the directed links that a network fault of this kind at the node `at` cuts.
    pub(crate) fn links_of(&mut self, kind: Kind, at: usize) -> Vec<(usize, usize)> {
        let size = self.plan.size;
        // Pick a random other node, for the faults that affect a single link.
        let peer = (at + 1 + self.draw.index(size.saturating_sub(1))) % size;
        let inbound: Vec<_> = self.others(at).map(|peer| (peer, at)).collect();
        let outbound: Vec<_> = self.others(at).map(|peer| (at, peer)).collect();

        match kind {
            _ if size == 1 => Vec::new(),
            Kind::OneWayCut if self.draw.one_in(2) => vec![(at, peer)],
            Kind::OneWayCut => vec![(peer, at)],
            Kind::LinkCut => both(at, peer).to_vec(),
            Kind::Deaf => inbound,
            Kind::Mute => outbound,
            Kind::Isolation => [inbound, outbound].concat(),
            Kind::Bridge => self.partition_links(Some(at)),
            _ => self.partition_links(None),
        }
    }

    /// Splits the nodes into two random groups, and returns the directed links between the groups.
    /// The links of the node `bridge`, if there is one, are left out.
    fn partition_links(&mut self, bridge: Option<usize>) -> Vec<(usize, usize)> {
        let size = self.plan.size;
        let order = self.draw.shuffled(size);
        let (left, right) = order.split_at(1 + self.draw.index(size - 1));

        let mut links = Vec::new();
        for &one in left {
            for &other in right {
                if bridge != Some(one) && bridge != Some(other) {
                    links.extend(both(one, other));
                }
            }
        }
        links
    }

    /// Schedules the same random partition six times. Each partition, and each pause between two
    /// partitions, lasts for half of `dead_after`.
    fn flap(&mut self, at: usize) {
        let links = self.links_of(Kind::Partition, at);
        let half = self.promise() / 2;
        for flap in 0..6 {
            self.later(half * 2 * flap, Undo::CutFor(links.clone(), half));
        }
    }

    /// Degrades the whole network for a while. `loss`, `repeat` and `late` are percentages of the
    /// messages.
    fn start_storm(&mut self) {
        let promise = self.promise();
        self.network.weather = Weather {
            delay_min: Duration::from_micros(100),
            delay_max: self.draw.pick(&[promise / 10, promise / 4, promise / 2, promise]),
            loss: self.draw.pick(&[0, 10, 30, 60]),
            repeat: self.draw.pick(&[0, 20]),
            late: self.draw.pick(&[0, 10]),
            lateness: promise * 3,
            overtaking: true,
        };

        let lasts = self.draw_fault_duration();
        self.later(lasts, Undo::CalmStorm);
    }

    /// Cuts all links towards `node`, and schedules no end to this fault.
    pub(crate) fn deafen_for_good(&mut self, node: usize) {
        self.trace.note(self.now, format_args!("{} is deaf for good", configs::name(node)));
        for peer in self.others(node) {
            self.network.cut(peer, node);
        }
    }

    // ---- processes -----------------------------------------------------------------------

    /// Kills the daemon of `at`, or all daemons for `Kind::AllRestart`, and schedules their
    /// restarts.
    fn kill(&mut self, kind: Kind, at: usize) {
        let promise = self.promise();
        let victims =
            if kind == Kind::AllRestart { (0..self.plan.size).collect() } else { vec![at] };
        for node in victims {
            match kind {
                Kind::PowerLoss => self.lose_power(node),
                _ => self.crash(node),
            }

            let downtime = match kind {
                Kind::QuickRestart => self.draw.between(Duration::ZERO, promise / 10),
                _ => self.draw.skewed(Duration::from_millis(1), promise * 3),
            };
            self.queue.put(self.now.after(downtime), Due::Start { node });
        }
    }

    fn pause_or_suspend(&mut self, kind: Kind, node: usize) {
        let nap = if kind == Kind::Pause { SleepState::Paused } else { SleepState::Suspended };
        self.put_to_sleep(node, nap);
        let lasts = self.draw_fault_duration();

        // The counter `naps` identifies this pause, so that the scheduled `Resume` cannot end a
        // later pause by mistake.
        let nap = self.machines[node].naps;
        self.queue.put(self.now.after(lasts), Due::Resume { node, nap });
    }

    // ---- disks and clocks ----------------------------------------------------------------

    fn slow_disk(&mut self, node: usize) {
        let promise = self.promise();
        self.machines[node].disk.latency = (promise / 50, promise);
        let lasts = self.draw_fault_duration();
        self.later(lasts, Undo::QuickDisk(node));
    }

    /// Makes the next write on `node` fail, and schedules a replacement of the disk. One time in
    /// three, simulates full disks instead.
    fn fail_disk(&mut self, node: usize) {
        if self.draw.one_in(3) {
            return self.fill_disks(node);
        }
        if self.machines[node].disk.health == Health::Sound {
            self.machines[node].disk.health = Health::Failing;
        }

        let lasts = self.draw_fault_duration() * 2;
        self.later(lasts, Undo::ReplaceDisk(node));
    }

    /// Fills the disk of `node`, or sometimes all disks, so that writes are refused for a while.
    fn fill_disks(&mut self, node: usize) {
        let nodes = if self.draw.one_in(3) { 0..self.plan.size } else { node..node + 1 };
        let lasts = self.draw_fault_duration() * 2;

        for node in nodes {
            let disk = &mut self.machines[node].disk;
            if disk.health == Health::Sound {
                disk.health = Health::Full;
                self.later(lasts, Undo::MakeRoom(node));
            }
        }

        self.counters.add(Count::DisksFilled);
    }

    /// Sets new random rates for the two clocks of `node`.
    ///
    /// `Kind::Drift` keeps both clocks within the drift that the protocol allows. `Kind::Slew`
    /// simulates time synchronization, which drives the boot clock far beyond that limit and leaves
    /// the raw clock accurate. In both cases, at least one clock stays within the limit, as the
    /// protocol requires (R21).
    fn change_clock_rates(&mut self, kind: Kind, node: usize) {
        let edge = DRIFT_EDGE_PPM;
        let (boot_ppm, raw_ppm) = if kind == Kind::Slew {
            // 83,000 ppm is about the default maximum slew rate of chrony.
            (self.draw.pick(&[83_000, -83_000]), 0)
        } else if self.draw.one_in(2) {
            // Both clocks drift together, as they do when the oscillator is off.
            let ppm = self.draw.pick(&[-edge, edge]);
            (ppm, ppm)
        } else {
            (self.draw.pick(&[-edge, 0, edge]), self.draw.pick(&[-edge, 0, edge]))
        };
        self.set_clock_rates(node, (boot_ppm, raw_ppm));
    }

    /// Sets the drift of a machine's clocks in parts per million, and reschedules its timers. Does
    /// nothing if the machine is suspended.
    pub(crate) fn set_clock_rates(&mut self, node: usize, (boot, raw): (i64, i64)) {
        let machine = &mut self.machines[node];
        if machine.nap != SleepState::Suspended {
            machine.clocks.set_rates(self.now, boot, raw);
            // Reschedule the timers of the daemon and of its hook supervisor.
            self.set_alarm(node);
            self.look(node);
        }
    }

    /// Reports to the daemon on `node` that the node is unhealthy. A restart of the daemon clears
    /// that report.
    pub(crate) fn sicken(&mut self, node: usize) {
        // Half of the time, the report also carries a random data position.
        let position = self.draw.one_in(2).then(|| self.draw.below(100).into());
        let fitness = Fitness { position, ..Fitness::unfit(Unfitness::Broken) };
        self.feed(node, Input::Condition(fitness));
    }

    fn report_clock_fault(&mut self, node: usize) {
        let span = self.draw_fault_duration();
        let clock_fault = self.draw.pick(&[
            ClockFault::Stall(span),
            ClockFault::WallClockJump(span),
            ClockFault::ClocksDisagree,
        ]);
        self.feed(node, Input::Suspicion(clock_fault));
    }
}

/// Returns both directions of the link between `a` and `b`.
pub(crate) fn both(a: usize, b: usize) -> [(usize, usize); 2] {
    [(a, b), (b, a)]
}
