//! The plan of a simulated run: the cluster, its environment, and the kinds of faults that can
//! occur.
//!
//! The plan is drawn from the seed before the run starts. Each seed leaves most kinds of faults
//! out, so that the remaining kinds occur often enough to coincide (swarm testing).
//!
//! The first random number, the *lot*, lies in `0..LOTS` and selects the type of run. The last
//! column of the table says for how long faults are injected, in multiples of `dead_after`.
//!
//! | lot | type of run | duration of the faults |
//! |---|---|---|
//! | 8, 16, 24 | *churn*: the configuration and the voters change often | 6 to 40 |
//! | 0 | churn, and *harsh*: the run pushes every limit | 6 to 40 |
//! | 9, 25 | *operated*: operators create and recover clusters by hand | 20 to 80 |
//! | 17 | operated, with cloned machines and rolled-back disks | 20 to 80 |
//! | the others | the voters are fixed | 2 to 8, or rarely 6 to 24 |
//!
//! The lot also turns on NAT, monitoring, adaptive timing, crash records and hung clients (see
//! `Lot`).
//!
//! A run has two phases: the *storm*, in which faults are injected, and the *calm* that follows.

use core::time::Duration;
use std::collections::BTreeSet;

use super::random::Draw;
use crate::membership::{Failback, MemberRole, Policy, VOTERS_MAX};
use crate::tests::sim::configs::Settings;
use crate::tests::sim::faults::Kind;
use crate::tests::sim::guard::{ExitSpeed, Hooks};
use crate::tests::sim::network::Weather;
use crate::timing::Timing;

/// The bound on clock drift that every configuration in a run declares.
pub(crate) const DRIFT_PPM: u64 = DRIFT_EDGE_PPM.unsigned_abs();
/// The maximum drift of a simulated clock, in either direction.
pub(crate) const DRIFT_EDGE_PPM: i64 = 10_000;

/// The number of possible values of a `Lot`, the random number that selects the type of a run. All
/// values are equally likely.
const LOTS: u64 = 32;

/// The first random number of a run. It selects the features of the run, which `Plan` describes.
///
/// To add a feature, tie it to some values of this number instead of drawing a new one. A new draw
/// would change every run, whereas this leaves the runs with other values as they are.
#[derive(Clone, Copy)]
struct Lot(u64);

impl Lot {
    fn churns(self) -> bool {
        matches!(self.0, 0 | 8 | 16 | 24)
    }

    /// Returns whether the run pushes every limit (`Plan::is_harsh`). Such a run always has
    /// frequent membership changes too (`churns`).
    fn is_harsh(self) -> bool {
        self.0 == 0
    }

    /// Returns whether simulated operators run commands by hand. Such a run never has frequent
    /// membership changes (`churns`).
    fn is_operated(self) -> bool {
        matches!(self.0, 9 | 25) || self.has_copies()
    }

    fn has_copies(self) -> bool {
        self.0 == 17
    }

    /// Returns whether this lot (the random number that selects the type of run) turns on the
    /// replication of monitoring data. Lot 8 also has membership changes, so that the two features
    /// are tested together.
    ///
    /// Runs with operators decide separately, and half of them have monitoring too.
    fn always_attaches(self) -> bool {
        matches!(self.0, 3 | 5 | 8)
    }

    /// Returns whether machines may be behind a NAT. Lot 24 is included to combine NAT with
    /// membership changes.
    fn has_nat(self) -> bool {
        matches!(self.0, 7 | 15 | 23 | 24)
    }

    /// Returns whether a `quorate run` may hang. Lots 0, 8 and 16 combine that with membership
    /// changes, and lots 8 and 11 with adaptive timing.
    fn has_hung_clients(self) -> bool {
        matches!(self.0, 0 | 8 | 11 | 16 | 27)
    }

    /// Returns whether the run uses adaptive timing. This is the case in about one run in three.
    fn has_adaptive_timing(self) -> bool {
        self.0 % 3 == 2
    }

    /// Returns whether a restarted daemon can find out what happened to the programs of its crashed
    /// predecessor. This is the case in about four runs in five.
    fn records_crashes(self) -> bool {
        self.0 % 5 != 4
    }
}

/// The initial numbers of voters to choose from, with equal probability for each entry. Most
/// clusters are small, because the cost of a run grows quadratically with its size.
const SIZES: [usize; 32] = [
    1, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 4, 4, 4, 5, 5, 5, 5, 5, 5, 6, 7, 8, 9,
];

/// The initial numbers of voters to choose from in runs that push every limit (`Plan::is_harsh`).
/// Large clusters are more likely than in `SIZES`, to leave room for more witnesses.
const HARSH_SIZES: [usize; 11] = [2, 3, 3, 4, 4, 5, 5, 6, 7, 8, 9];

/// The election policies to choose from in runs with frequent membership changes. Each entry is
/// equally likely, so a policy that is listed twice is chosen twice as often.
const POLICIES: [Policy; 6] = [
    Policy::LowestId,
    Policy::LowestId,
    Policy::Priority,
    Policy::Seniority,
    Policy::Freshest,
    Policy::Sticky,
];

/// The final scenarios to choose from in clusters of more than two machines, with equal probability
/// for each entry.
const ENDINGS: [Ending; 8] = [
    Ending::AllWell,
    Ending::MasterLost,
    Ending::WinnerDeaf,
    Ending::FollowerLost,
    Ending::VoterRefuses,
    Ending::FollowerReturns,
    Ending::FollowerReturns,
    Ending::MasterSickens,
];

/// The scenario that is played after the random faults have ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ending {
    /// No further fault occurs, and the run ends as soon as a master acts.
    Brief,
    /// No further fault occurs, and the cluster is observed for a while.
    AllWell,
    /// The master dies and never comes back.
    MasterLost,
    /// All nodes restart, and the first winner of an election receives no more messages.
    WinnerDeaf,
    /// One follower dies and never comes back.
    FollowerLost,
    /// One voter rejects every heartbeat, each time claiming to be in a later term.
    VoterRefuses,
    /// One follower is cut off for a while and comes back.
    FollowerReturns,
    /// The master becomes unhealthy, and later all nodes do.
    MasterSickens,
}

/// Everything about a run that is drawn in advance.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The number of machines.
    pub(crate) size: usize,
    /// The initial role of each machine.
    pub(crate) roles: Vec<MemberRole>,
    /// The number of machines that join the cluster only during the run. They are the machines with
    /// the highest indices.
    pub(crate) newcomers: usize,
    /// The machines that the others cannot dial.
    pub(crate) behind_nat: Vec<usize>,
    /// Whether the configuration is edited often, including its set of voters.
    pub(crate) churns: bool,
    /// Whether the run pushes every limit: up to nine voters with many witnesses, possibly all
    /// nodes on standby, maximum clock drift, and a fault right after each edit.
    pub(crate) is_harsh: bool,
    /// Whether operators initialize, join, recover and copy nodes by hand.
    pub(crate) is_operated: bool,
    /// Whether operators also clone machines and roll disks back to snapshots.
    pub(crate) has_copies: bool,
    /// For each machine: the number of days by which its wall clock is ahead.
    pub(crate) days_ahead: Vec<u64>,
    /// Whether each machine's first daemon counts as having already run for an hour when the run
    /// begins.
    pub(crate) is_established: bool,
    /// Whether the master replicates new monitoring data (the attachment) just before most faults.
    pub(crate) attaches: bool,
    /// Whether a restarted daemon can find out what happened to the programs of its crashed
    /// predecessor.
    pub(crate) records_crashes: bool,
    /// The settings that edits choose from. The cluster is founded with the first entry.
    pub(crate) settings: Vec<Settings>,
    /// The duration of the phase in which faults are injected.
    pub(crate) stormy: Duration,
    /// The mean time between two faults.
    pub(crate) pace: Duration,
    /// The kinds of faults that can occur.
    pub(crate) kinds: BTreeSet<Kind>,
    /// The probability, in per cent, that the simulator injects a fault at the very moment of a
    /// critical protocol event.
    pub(crate) aim: u64,
    /// The network's delays and losses while faults are injected.
    pub(crate) weather: Weather,
    /// The minimum and maximum latency of a disk write while faults are injected.
    pub(crate) disk: (Duration, Duration),
    /// The maximum time by which a timer fires late.
    pub(crate) oversleep: Duration,
    /// How quickly child processes exit when they are stopped.
    pub(crate) temper: ExitSpeed,
    /// How long the hooks take and how often they fail while faults are injected. `None` means that
    /// the nodes have no hooks.
    pub(crate) hooks: Option<Hooks>,
    /// The scenario that is played after the random faults have ended.
    pub(crate) ending: Ending,
    /// How long the settled cluster is observed for changes of master.
    pub(crate) watch: Duration,
}

impl Plan {
    /// Draws a random plan. The order of the draws matters: changing it changes the run of every
    /// seed. That includes the order of the fields in the struct literal.
    pub(crate) fn draw(draw: &mut Draw) -> Self {
        let lot = Lot(draw.below(LOTS));
        let churns = lot.churns();
        let is_harsh = lot.is_harsh();
        let is_operated = lot.is_operated();

        // Seven runs in eight are brief, so that many seeds can be tested. A run with frequent
        // membership changes (`churns`) is never brief. In a run with operators, `is_brief` has no
        // effect.
        let is_brief = !churns && !draw.one_in(8);
        let voters = if is_harsh { harsh_voters(draw) } else { any_voters(draw) };
        let (roles, newcomers) = with_observers(voters, churns, draw);

        let timing = match draw.below(10) {
            0..4 => Timing::LAN,
            4..6 => Timing::DEFAULT,
            _ => any_timing(draw),
        };
        let mut settings = any_settings(timing, lot.has_adaptive_timing(), draw);
        if churns {
            for entry in &mut settings {
                entry.customs.policy = draw.pick(&POLICIES);
            }
        }
        if is_harsh {
            for entry in &mut settings {
                entry.customs.standby = any_standby(roles.len(), draw);
            }
        }

        let dead_after = timing.dead_after();
        let long_watch = (dead_after * 15).clamp(Duration::from_secs(10), Duration::from_mins(1));
        let kinds = any_kinds(lot, draw);

        // Give the machines different wall clocks, but only in runs with operators. Their `recover`
        // command is the only code that reads the wall clock.
        let mut days_ahead = Vec::new();
        if is_operated {
            let days_limit = draw.pick(&[1, 3]);
            days_ahead = roles.iter().map(|_| draw.below(days_limit)).collect();
        }

        // Choose the machines that are behind a NAT. Use a copy of the generator, so that the
        // random numbers of the rest of the run do not change.
        let mut nat_draw = draw.clone().fork();
        let is_inside = |_: &usize| lot.has_nat() && nat_draw.one_in(2);

        Self {
            size: roles.len(),
            behind_nat: (0..roles.len()).filter(is_inside).collect(),
            stormy: if is_operated {
                draw.between(dead_after * 20, dead_after * 80)
            } else if is_brief {
                draw.between(dead_after * 2, dead_after * 8)
            } else if churns {
                draw.between(dead_after * 6, dead_after * 40)
            } else {
                draw.between(dead_after * 6, dead_after * 24)
            },
            pace: draw.between(dead_after / 4, dead_after * 4),
            kinds,
            aim: if is_operated { 0 } else { draw.pick(&[0, 10, 30, 60]) },
            weather: any_weather(timing, draw),
            disk: (Duration::from_micros(50), any_slowness(timing, draw)),
            oversleep: Duration::from_micros(draw.pick(&[1, 100, 2_000])),
            temper: draw.pick(&[
                ExitSpeed::Meek,
                ExitSpeed::Moody,
                ExitSpeed::Stubborn,
                ExitSpeed::Stubborn,
            ]),
            hooks: if is_brief && !is_operated {
                any_hooks(dead_after, draw.clone().fork())
            } else {
                None
            },
            ending: match roles.len() {
                _ if is_brief => Ending::Brief,
                0..3 => Ending::AllWell,
                _ if draw.one_in(2) => Ending::AllWell,
                _ => draw.pick(&ENDINGS),
            },
            watch: if draw.one_in(3) { long_watch } else { dead_after * 2 },
            settings,
            roles,
            newcomers,
            churns,
            is_harsh,
            is_operated,
            has_copies: lot.has_copies(),
            days_ahead,
            is_established: is_operated && draw.one_in(3),
            attaches: lot.always_attaches() || (is_operated && draw.one_in(2)),
            records_crashes: lot.records_crashes(),
        }
    }

    /// Returns a fault-free plan with one machine for each of `roles`. Scripted scenarios use this
    /// plan as their basis.
    pub(crate) fn calm(roles: &[MemberRole], settings: Settings) -> Self {
        Self {
            size: roles.len(),
            roles: roles.to_vec(),
            newcomers: 0,
            behind_nat: Vec::new(),
            churns: false,
            is_harsh: false,
            is_operated: false,
            has_copies: false,
            days_ahead: Vec::new(),
            is_established: false,
            attaches: false,
            records_crashes: false,
            settings: vec![settings],
            stormy: Duration::ZERO,
            pace: Duration::ZERO,
            kinds: BTreeSet::new(),
            aim: 0,
            weather: Weather::FAIR,
            disk: (Duration::from_micros(300), Duration::from_micros(500)),
            oversleep: Duration::from_nanos(1),
            temper: ExitSpeed::Meek,
            hooks: None,
            ending: Ending::AllWell,
            watch: Duration::ZERO,
        }
    }

    /// Returns the longest `dead_after` among the settings of this run. That is how long a voter
    /// promises a master not to vote for another node.
    pub(crate) fn longest_promise(&self) -> Duration {
        self.settings.iter().map(|s| s.timing.dead_after()).max().unwrap_or_default()
    }

    /// Returns the time within which a master must act once a majority can communicate (L1).
    pub(crate) fn election_limit(&self) -> Duration {
        let promise = self.longest_promise();
        let stagger = self.settings.iter().map(|s| s.timing.stagger()).max().unwrap_or_default();
        let ranks = u32::try_from(self.size).expect("at most nine");
        // The limit is the sum of:
        // - three times `dead_after`, plus 1% for clock drift;
        // - one `stagger` for each node that may run for election;
        // - two seconds of slack.
        promise * 3 + promise * 3 / 100 + stagger * ranks + Duration::from_secs(2)
    }
}

/// Draws the kinds of faults that can occur. The lot enables additional kinds.
fn any_kinds(lot: Lot, draw: &mut Draw) -> BTreeSet<Kind> {
    // Each of the other kinds is enabled in 35 per cent of the runs.
    let only_by_lot = [Kind::Operator, Kind::HungClient, Kind::OutdatedDeadline];
    let all = Kind::ALL.into_iter().filter(|kind| !only_by_lot.contains(kind));
    let mut kinds: BTreeSet<Kind> = all.filter(|_| draw.percent(35)).collect();

    if lot.churns() {
        kinds.insert(Kind::Edit);
        if draw.one_in(2) {
            kinds.insert(Kind::Wipe);
        }
    }
    if lot.is_harsh() {
        kinds.extend([Kind::Transfer, Kind::Drift]);
    }
    if lot.has_hung_clients() {
        kinds.insert(Kind::HungClient);
    }
    if lot.has_hung_clients() && lot.churns() {
        kinds.insert(Kind::OutdatedDeadline);
    }
    if lot.is_operated() {
        kinds.remove(&Kind::Wipe);
        kinds.insert(Kind::Operator);
    }

    // Never combine suspends with slewing (gradual adjustment) in one run. The protocol assumes
    // that at least one of a node's two clocks is accurate. A suspend stops the raw clock, and
    // slewing distorts the boot clock.
    if kinds.contains(&Kind::Suspend) {
        kinds.remove(&Kind::Slew);
    }
    kinds
}

/// Draws the roles of the voters. At most one of them is a witness.
fn any_voters(draw: &mut Draw) -> Vec<MemberRole> {
    let mut roles = vec![MemberRole::Voter; draw.pick(&SIZES)];
    if roles.len() >= 3 && draw.one_in(4) {
        let witness = draw.index(roles.len());
        roles[witness] = MemberRole::Witness;
    }
    roles
}

/// Draws the roles of the voters in a run that pushes every limit (`Plan::is_harsh`). The first two
/// can be master. Each other voter is a witness with a probability of one third.
fn harsh_voters(draw: &mut Draw) -> Vec<MemberRole> {
    let mut roles = vec![MemberRole::Voter; draw.pick(&HARSH_SIZES)];
    for role in roles.iter_mut().skip(2) {
        if draw.one_in(3) {
            *role = MemberRole::Witness;
        }
    }
    roles
}

/// If the run has membership changes (`churns`), adds up to two observers to `roles`. Edits can
/// later promote these to voters. Returns the extended list, and how many of the added observers
/// join only after the run has started.
fn with_observers(
    mut roles: Vec<MemberRole>,
    churns: bool,
    draw: &mut Draw,
) -> (Vec<MemberRole>, usize) {
    let mut newcomers = 0;
    if churns {
        let spare = draw.pick(&[0, 1, 1, 2]).min(VOTERS_MAX - roles.len());
        roles.extend(vec![MemberRole::Observer; spare]);
        newcomers = draw.index(spare + 1);
    }
    (roles, newcomers)
}

/// Draws the nodes that are on standby: all of them, a random subset, or (in half of the cases)
/// none. Bit `i` of the result stands for node `i`.
fn any_standby(size: usize, draw: &mut Draw) -> u16 {
    let all = (1 << size) - 1;
    let some = draw.below(u64::from(all) + 1);
    draw.pick(&[all, u16::try_from(some).expect("no more than all"), 0, 0])
}

/// Draws four sets of settings: one for the cluster's first configuration, and three alternatives
/// for edits. If `adapts` is true, the first three sets use adaptive timing, tuned so that it
/// changes many times in one run.
fn any_settings(timing: Timing, adapts: bool, draw: &mut Draw) -> Vec<Settings> {
    let mut settings = vec![Settings::plain(timing, any_failback(timing, draw))];
    for _ in 0..3 {
        let timing = if draw.one_in(2) { any_timing(draw) } else { timing };
        let failback = any_failback(timing, draw);
        settings.push(Settings::plain(timing, failback));
    }

    if !adapts {
        return settings;
    }
    for Settings { timing, .. } in settings.iter_mut().take(3) {
        let promise = timing.dead_after();
        let stagger = timing.stagger();
        let quick = Timing::new(promise / 10, promise, timing.stop() / 2, DRIFT_PPM, stagger);
        *timing = quick
            .and_then(|quick| quick.adapting(promise))
            .expect("the shorter heartbeat and stop time leave room to adapt");
    }
    settings
}

/// Draws random timings until one is valid.
fn any_timing(draw: &mut Draw) -> Timing {
    loop {
        let dead_after = draw.skewed(Duration::from_millis(200), Duration::from_secs(15));
        let heartbeat = dead_after / draw.pick(&[4, 4, 4, 5, 6, 10]);
        let stop = draw.between(Duration::ZERO, dead_after / 3);
        let stagger = draw.between(Duration::from_millis(20), Duration::from_millis(60));
        if let Ok(timing) = Timing::new(heartbeat, dead_after, stop, DRIFT_PPM, stagger) {
            return timing;
        }
    }
}

/// Draws how long a preferred node must be up before it gets mastership back.
fn any_failback(timing: Timing, draw: &mut Draw) -> Failback {
    let dead_after = timing.dead_after();
    match draw.below(4) {
        0 => Failback::Never,
        1 => Failback::After(Duration::ZERO),
        2 => Failback::After(draw.between(dead_after, dead_after * 6)),
        _ => Failback::After(Duration::from_mins(2)),
    }
}

/// Draws the network's delays. Loss, duplication and late messages each occur in one run in three.
fn any_weather(timing: Timing, draw: &mut Draw) -> Weather {
    let dead_after = timing.dead_after();
    let mut weather = Weather {
        delay_max: draw.pick(&[
            Duration::from_millis(1),
            Duration::from_millis(5),
            dead_after / 20,
            dead_after / 5,
        ]),
        overtaking: draw.one_in(2),
        ..Weather::FAIR
    };

    if draw.one_in(3) {
        weather.loss = draw.pick(&[1, 5, 15, 30]);
    }
    if draw.one_in(3) {
        weather.repeat = draw.pick(&[2, 10, 30]);
    }
    if draw.one_in(3) {
        weather.late = draw.pick(&[1, 5, 20]);
        weather.lateness = draw.pick(&[dead_after / 2, dead_after, dead_after * 3]);
    }
    weather
}

/// Draws the maximum latency of a disk write.
fn any_slowness(timing: Timing, draw: &mut Draw) -> Duration {
    let dead_after = timing.dead_after();
    draw.pick(&[
        Duration::from_millis(1),
        Duration::from_millis(10),
        dead_after / 20,
        dead_after / 5,
    ])
}

/// Draws slow or failing hooks for one run in four. `draw` is a copy of the generator, so that
/// these draws do not change the random numbers of the rest of the run.
fn any_hooks(dead_after: Duration, mut draw: Draw) -> Option<Hooks> {
    draw.one_in(4).then(|| Hooks {
        takes: (Duration::ZERO, dead_after * draw.pick(&[1, 3])),
        fails: draw.pick(&[0, 30, 100]),
        has_fence: draw.one_in(2),
    })
}
