//! What one seed is about: the cluster, its surroundings, and which faults exist at all.
//! Never acts; a plan is drawn once, before the run. Each seed leaves most kinds of faults out,
//! so that the remaining ones come often enough to meet (swarm testing).

use core::time::Duration;
use std::collections::BTreeSet;

use super::random::Draw;
use crate::membership::{Failback, MemberRole, Policy, VOTERS_MAX};
use crate::tests::sim::configs::Settings;
use crate::tests::sim::faults::Kind;
use crate::tests::sim::guard::{Hooks, Temper};
use crate::tests::sim::network::Weather;
use crate::timing::Timing;

/// The one bound on clock rates; every document of a run names it.
pub(crate) const DRIFT_PPM: u64 = DRIFT_EDGE_PPM.unsigned_abs();
/// How far off a clock may run; as far in the other direction.
pub(crate) const DRIFT_EDGE_PPM: i64 = 10_000;

/// In one of so many runs people edit all the while, and who votes changes.
const CHURNS_ONE_IN: u64 = 8;
/// One of so many is harsh; people edit all the while there, too.
const HARSH_ONE_IN: u64 = CHURNS_ONE_IN * 4;

/// In one of so many operators found and recover clusters by hand.
const OPERATED_ONE_IN: u64 = CHURNS_ONE_IN * 2;
/// The lot by which they copy machines and put snapshots back as well: runs of their own, so that
/// the others meet what they are about as often as before.
const COPIED_LOT: u64 = HARSH_ONE_IN / 2 + 1;
/// The lots of clusters that monitor: two with fixed voters, and one whose voters change.
/// Half of the clusters with operators monitor, too.
const ATTACHING_LOTS: [u64; 3] = [3, 5, CHURNS_ONE_IN];

/// The lots of clusters with a NAT; in the last one, voters change.
const NAT_LOTS: [u64; 4] = [7, 15, 23, CHURNS_ONE_IN * 3];

/// How many voters at first, in equal parts: mostly few, for each costs as much as all before it.
const SIZES: [usize; 32] = [
    1, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 4, 4, 4, 5, 5, 5, 5, 5, 5, 6, 7, 8, 9,
];

/// The same in harsh runs: many, for there more can be a witness.
const HARSH_SIZES: [usize; 11] = [2, 3, 3, 4, 4, 5, 5, 6, 7, 8, 9];

/// Who is preferred where people edit all the while, in equal parts.
const POLICIES: [Policy; 6] = [
    Policy::LowestId,
    Policy::LowestId,
    Policy::Priority,
    Policy::Seniority,
    Policy::Freshest,
    Policy::Sticky,
];

/// What may come after the faults where more than two vote, in equal parts.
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

/// What the calm after the faults is like.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ending {
    /// Everything works, and once somebody acts the run is over.
    Brief,
    /// Everything works.
    AllWell,
    /// The master dies and never comes back.
    MasterLost,
    /// Everybody restarts, and whoever wins first hears nothing from then on.
    WinnerDeaf,
    /// One follower never comes back.
    FollowerLost,
    /// One voter refuses every heartbeat for ever, naming a later term.
    VoterRefuses,
    /// One follower is cut off for a while and comes back.
    FollowerReturns,
    /// The work of the master goes out of order, then that of everybody.
    MasterSickens,
}

/// Everything about a run that is drawn in advance.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// How many machines.
    pub(crate) size: usize,
    /// What each is for at first.
    pub(crate) roles: Vec<MemberRole>,
    /// How many of the last machines are set up only later, and join then.
    pub(crate) newcomers: usize,
    /// The machines that the others cannot dial.
    pub(crate) behind_nat: Vec<usize>,
    /// Whether edits are frequent and change who votes, too.
    pub(crate) churns: bool,
    /// Whether all of it is at the edge of what is allowed: up to nine voters with many witnesses,
    /// perhaps everybody on standby, clocks as far off as they may be, and trouble right after each
    /// edit.
    pub(crate) is_harsh: bool,
    /// Whether operators found, join, recover and copy nodes by hand.
    pub(crate) is_operated: bool,
    /// Whether they copy machines and put snapshots back, too.
    pub(crate) has_copies: bool,
    /// By how many days the time of day on each machine is ahead.
    pub(crate) days_ahead: Vec<u64>,
    /// Whether the first daemons have run for an hour when the run begins.
    pub(crate) is_established: bool,
    /// Whether the master changes the attachment just before most faults.
    pub(crate) attaches: bool,
    /// Whether a daemon can find out what became of the programs of one that crashed.
    pub(crate) records_crashes: bool,
    /// The documents' contents: the first is the founding one.
    pub(crate) settings: Vec<Settings>,
    /// How long faults strike.
    pub(crate) stormy: Duration,
    /// The mean time between two faults.
    pub(crate) pace: Duration,
    /// Which faults exist.
    pub(crate) kinds: BTreeSet<Kind>,
    /// Per cent of remarkable moments at which a fault is aimed.
    pub(crate) aim: u64,
    /// The network while faults strike.
    pub(crate) weather: Weather,
    /// The disks while faults strike.
    pub(crate) disk: (Duration, Duration),
    /// How long timers oversleep at most.
    pub(crate) oversleep: Duration,
    /// How children take to being stopped.
    pub(crate) temper: Temper,
    /// Hooks that are slow or fail while faults strike.
    pub(crate) hooks: Option<Hooks>,
    /// What comes after the faults.
    pub(crate) ending: Ending,
    /// How long the calm is watched.
    pub(crate) watch: Duration,
}

impl Plan {
    /// Draws a plan.
    pub(crate) fn draw(draw: &mut Draw) -> Self {
        let lot = draw.below(HARSH_ONE_IN);
        let churns = lot.is_multiple_of(CHURNS_ONE_IN);
        let is_harsh = lot == 0;
        let has_copies = lot == COPIED_LOT;
        let is_operated = has_copies || lot % OPERATED_ONE_IN == OPERATED_ONE_IN / 2 + 1;
        // Most runs are brief, so that there can be many; who votes changes in none of these.
        let is_brief = !churns && !draw.one_in(8);
        let voters = if is_harsh { harsh_voters(draw) } else { any_voters(draw) };
        let (roles, newcomers) = with_observers(voters, churns, draw);
        let timing = match draw.below(10) {
            0..4 => Timing::LAN,
            4..6 => Timing::DEFAULT,
            _ => any_timing(draw),
        };
        let mut settings = any_settings(timing, lot % 3 == 2, draw);
        if churns {
            settings.iter_mut().for_each(|one| one.customs.policy = draw.pick(&POLICIES));
        }
        if is_harsh {
            settings
                .iter_mut()
                .for_each(|one| one.customs.standby = any_standby(roles.len(), draw));
        }
        let beat = timing.dead_after();
        let long_watch = (beat * 15).clamp(Duration::from_secs(10), Duration::from_secs(60));
        let kinds = any_kinds(churns, is_harsh, is_operated, draw);
        // Only a recovery reads the time of day.
        let days = if is_operated { draw.pick(&[1, 3]) } else { 0 };
        let days_ahead = roles.iter().filter(|_| is_operated).map(|_| draw.below(days)).collect();
        let mut sides = draw.clone().fork();
        let is_inside = |_: &usize| NAT_LOTS.contains(&lot) && sides.one_in(2);
        Self {
            size: roles.len(),
            behind_nat: (0..roles.len()).filter(is_inside).collect(),
            stormy: if is_operated {
                draw.between(beat * 20, beat * 80)
            } else if is_brief {
                draw.between(beat * 2, beat * 8)
            } else if churns {
                draw.between(beat * 6, beat * 40)
            } else {
                draw.between(beat * 6, beat * 24)
            },
            pace: draw.between(beat / 4, beat * 4),
            kinds,
            aim: if is_operated { 0 } else { draw.pick(&[0, 10, 30, 60]) },
            weather: any_weather(timing, draw),
            disk: (Duration::from_micros(50), any_slowness(timing, draw)),
            oversleep: Duration::from_micros(draw.pick(&[1, 100, 2_000])),
            temper: draw.pick(&[Temper::Meek, Temper::Moody, Temper::Stubborn, Temper::Stubborn]),
            hooks: any_hooks(beat, draw.clone().fork()).filter(|_| is_brief && !is_operated),
            ending: match roles.len() {
                _ if is_brief => Ending::Brief,
                0..3 => Ending::AllWell,
                _ if draw.one_in(2) => Ending::AllWell,
                _ => draw.pick(&ENDINGS),
            },
            watch: if draw.one_in(3) { long_watch } else { beat * 2 },
            settings,
            roles,
            newcomers,
            churns,
            is_harsh,
            is_operated,
            has_copies,
            days_ahead,
            is_established: is_operated && draw.one_in(3),
            attaches: ATTACHING_LOTS.contains(&lot) || is_operated && draw.one_in(2),
            records_crashes: lot % 5 != 4,
        }
    }

    /// Nodes for these roles, and no fault: scenes are made of it.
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
            temper: Temper::Meek,
            hooks: None,
            ending: Ending::AllWell,
            watch: Duration::ZERO,
        }
    }

    /// The longest promise any document of this run asks for.
    pub(crate) fn longest_promise(&self) -> Duration {
        self.settings.iter().map(|s| s.timing.dead_after()).max().unwrap_or_default()
    }

    /// By when somebody must act after a majority can talk (L1), as a limit for tests.
    pub(crate) fn election_limit(&self) -> Duration {
        let promise = self.longest_promise();
        let stagger = self.settings.iter().map(|s| s.timing.stagger()).max().unwrap_or_default();
        let ranks = u32::try_from(self.size).expect("at most nine");
        promise * 3 + promise * 3 / 100 + stagger * ranks + Duration::from_secs(2)
    }
}

/// Which faults exist at all; more where people edit, where it is harsh, and where operators type.
fn any_kinds(churns: bool, is_harsh: bool, is_operated: bool, draw: &mut Draw) -> BTreeSet<Kind> {
    let all = Kind::ALL.into_iter().filter(|kind| *kind != Kind::Operator);
    let mut kinds: BTreeSet<Kind> = all.filter(|_| draw.percent(35)).collect();
    if churns {
        kinds.insert(Kind::Edit);
        if draw.one_in(2) {
            kinds.insert(Kind::Wipe);
        }
    }
    if is_harsh {
        kinds.extend([Kind::Transfer, Kind::Drift]);
    }
    if is_operated {
        kinds.remove(&Kind::Wipe);
        kinds.insert(Kind::Operator);
    }
    // The raw clock stands still in suspend: then the other one must be the honest one.
    if kinds.contains(&Kind::Suspend) {
        kinds.remove(&Kind::Slew);
    }
    kinds
}

/// Voters, perhaps one of them a witness.
fn any_voters(draw: &mut Draw) -> Vec<MemberRole> {
    let mut roles = vec![MemberRole::Voter; draw.pick(&SIZES)];
    if roles.len() >= 3 && draw.one_in(4) {
        let witness = draw.index(roles.len());
        roles[witness] = MemberRole::Witness;
    }
    roles
}

/// Two who may lead, and others of whom a third are witnesses.
fn harsh_voters(draw: &mut Draw) -> Vec<MemberRole> {
    let mut roles = vec![MemberRole::Voter; draw.pick(&HARSH_SIZES)];
    for role in roles.iter_mut().skip(2).filter(|_| draw.one_in(3)) {
        *role = MemberRole::Witness;
    }
    roles
}

/// These, and observers where they may become voters; and how many of those join only later.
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

/// Everybody, some, or nobody.
fn any_standby(size: usize, draw: &mut Draw) -> u16 {
    let all = (1 << size) - 1;
    let some = draw.below(u64::from(all) + 1);
    draw.pick(&[all, u16::try_from(some).expect("no more than all"), 0, 0])
}

/// What the founding document says, and three others. If `adapts`, all but the last have promises
/// that adapt, many times within one run.
fn any_settings(timing: Timing, adapts: bool, draw: &mut Draw) -> Vec<Settings> {
    let mut settings = vec![Settings::plain(timing, any_failback(timing, draw))];
    for _ in 0..3 {
        let timing = if draw.one_in(2) { any_timing(draw) } else { timing };
        let failback = any_failback(timing, draw);
        settings.push(Settings::plain(timing, failback));
    }
    for Settings { timing, .. } in settings.iter_mut().take(3).filter(|_| adapts) {
        let promise = timing.dead_after();
        let stagger = timing.stagger();
        let quick = Timing::new(promise / 10, promise, timing.stop() / 2, DRIFT_PPM, stagger);
        *timing = quick.and_then(|quick| quick.adapting(promise)).expect("it has more room");
    }
    settings
}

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

fn any_failback(timing: Timing, draw: &mut Draw) -> Failback {
    let beat = timing.dead_after();
    match draw.below(4) {
        0 => Failback::Never,
        1 => Failback::After(Duration::ZERO),
        2 => Failback::After(draw.between(beat, beat * 6)),
        _ => Failback::After(Duration::from_secs(120)),
    }
}

fn any_weather(timing: Timing, draw: &mut Draw) -> Weather {
    let beat = timing.dead_after();
    let mut weather = Weather {
        delay_max: draw.pick(&[
            Duration::from_millis(1),
            Duration::from_millis(5),
            beat / 20,
            beat / 5,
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
        weather.lateness = draw.pick(&[beat / 2, beat, beat * 3]);
    }
    weather
}

fn any_slowness(timing: Timing, draw: &mut Draw) -> Duration {
    let beat = timing.dead_after();
    draw.pick(&[Duration::from_millis(1), Duration::from_millis(10), beat / 20, beat / 5])
}

/// Hooks for one run in four. `draw` is a copy, so that this draw changes no other run.
fn any_hooks(dead_after: Duration, mut draw: Draw) -> Option<Hooks> {
    draw.one_in(4).then(|| Hooks {
        takes: (Duration::ZERO, dead_after * draw.pick(&[1, 3])),
        fails: draw.pick(&[0, 30, 100]),
        has_fence: draw.one_in(2),
    })
}
