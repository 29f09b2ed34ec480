//! One seed of the runs that count pages, with the default timing (R255, M31). Each run has a
//! situation that invites a false alarm, and then a real outage. The oracle knows what the clients of
//! each target have noticed, and what the phone has shown. It never looks at the record.

use std::collections::BTreeSet;
use std::mem;
use std::ops::Range;
use std::time::Duration;

use quorate_protocol::types::Rng;

use super::world::{self, Provider, World, check_name, index_of};
use crate::command::MonitorCommand;
use crate::config::{CheckMode, CheckPolicy};
use crate::message::Notice;
use crate::record::NoticeKind;

/// The uplink, or a dependency of the shop.
const GATEWAY: usize = 0;
const SHOP: usize = 1;
const TARGETS: usize = 4;
const WITNESS: usize = 2;
/// A message may call a target down for so many seconds after its last failure.
pub(super) const TRUE_FOR: u64 = 60;
/// The seconds for a verdict and its message, and those that suppressions may add.
const TOLD_WITHIN: u64 = 60 + 300;
/// The period of the job, and the time from its start to its result, in seconds.
const PERIOD: u64 = 300;
const RUN_MAX: u64 = 600;

pub(super) struct Situation {
    pub(super) name: &'static str,
    play: fn(&mut Run),
}

pub(super) const SITUATIONS: [Situation; 11] = [
    Situation { name: "a node returns from a cut", play: Run::cut_a_node_off },
    Situation { name: "a long interval", play: Run::reboot_during_planned_work },
    Situation { name: "a bad line", play: Run::drop_the_line },
    Situation { name: "a job that varies", play: Run::vary_a_job },
    Situation { name: "a dead dependency", play: Run::drop_pings },
    Situation { name: "a closed port", play: Run::close_a_port },
    Situation { name: "a follower without a name server", play: Run::stop_a_name_server },
    Situation { name: "quick restarts on a node", play: Run::restart_a_program },
    Situation { name: "a reboot with a long interval", play: Run::reboot_a_rarely_probed_target },
    Situation { name: "long planned work", play: Run::repair_during_long_planned_work },
    Situation { name: "a costly check and a cut", play: Run::cut_off_the_only_prober },
];

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PageCounts {
    pub(super) missed_outages: usize,
    pub(super) false_pages: usize,
    /// The messages that call something down or flapping.
    pub(super) pages: usize,
    pub(super) messages: usize,
}

struct Run {
    rng: Rng,
    world: World,
    /// Whether the clients of the shop fail although its server runs.
    is_port_closed: bool,
    has_handovers: bool,
    last_failures: [Option<u64>; TARGETS],
    /// The incidents of the shop of which the phone has shown "down", and no recovery.
    known: BTreeSet<u64>,
    counts: PageCounts,
}

impl Situation {
    pub(super) fn count(&self, seeds: impl Iterator<Item = u64>) -> PageCounts {
        let mut counts = PageCounts::default();
        for seed in seeds {
            let mut run = Run::new(seed, counts);
            (self.play)(&mut run);
            if run.counts.errors() > 0 && counts.errors() == 0 {
                println!("{}: the first error is in seed {seed}", self.name);
            }
            counts = run.counts;
        }
        counts
    }
}

impl PageCounts {
    pub(super) fn errors(&self) -> usize {
        self.missed_outages + self.false_pages
    }
}

impl Run {
    fn new(seed: u64, counts: PageCounts) -> Self {
        let mut config = world::config(3, TARGETS, 1);
        for check in config.checks.values_mut() {
            let notify = check.notify.clone();
            *check = CheckPolicy { notify, ..CheckPolicy::new(check.nodes.clone()) };
        }
        config.contacts.values_mut().for_each(|it| it.combine = Some(Duration::from_secs(10)));
        Self {
            rng: Rng::new(seed),
            world: World::new(3, config),
            is_port_closed: false,
            has_handovers: true,
            last_failures: [None; TARGETS],
            known: BTreeSet::new(),
            counts,
        }
    }

    /// The shop always refuses the witness, so one more failure is a majority.
    fn cut_a_node_off(&mut self) {
        self.world.targets[SHOP].hidden_from = vec![WITNESS];
        self.world.targets[SHOP].has_error_page = true;
        self.has_handovers = false;
        for is_cut_off in [true, false, true, false] {
            self.live(10..120);
            self.world.machines[1].is_cut_off = is_cut_off;
            self.world.machines[1].has_no_uplink = is_cut_off;
        }
        self.live(1..120);
        self.break_the_shop(0);
    }

    /// A node probes at its start, while the shop reboots too.
    fn reboot_during_planned_work(&mut self) {
        let every = self.pick(300..1800);
        self.edit_shop(|shop| shop.every = Duration::from_secs(every));
        self.has_handovers = false;
        self.live(30..90);
        self.world.windows.insert(check_name(SHOP));
        self.world.targets[SHOP].is_down = true;
        self.world.restart(1);
        self.live(20..90);
        self.world.targets[SHOP].is_down = false;
        self.live(60..120);
        self.world.windows.clear();
        self.live(60..90);
        self.break_the_shop(every);
    }

    /// The phone is behind the uplink, or in the LAN.
    fn drop_the_line(&mut self) {
        self.world.set_uplink();
        let provider = [Provider::Unreachable, Provider::Accepts][self.pick(0..2) as usize];
        for _ in 0..self.pick(4..8) {
            self.world.targets[GATEWAY].is_down = false;
            self.world.providers[0] = Provider::Accepts;
            self.live(60..150);
            self.world.targets[GATEWAY].is_down = true;
            self.world.providers[0] = provider;
            self.live(45..120);
        }
        // In half of the runs, the real outage begins while the line is down.
        self.world.targets[SHOP].is_down = self.pick(0..2) == 0;
        self.world.targets[GATEWAY].is_down = false;
        self.world.providers[0] = Provider::Accepts;
        self.live(1..90);
        self.break_the_shop(0);
    }

    /// The job starts a little late, and takes more or less time. Then it crashes after each start.
    fn vary_a_job(&mut self) {
        self.edit_shop(|job| {
            job.every = Duration::from_secs(PERIOD);
            job.mode = CheckMode::Beat(Duration::from_secs(PERIOD + 30));
            job.nodes = [].into();
            job.beat.run_max = Duration::from_secs(RUN_MAX);
        });
        for run in 0..7 {
            self.live(1..20);
            self.world.targets[SHOP].is_down = run >= 4;
            self.report(MonitorCommand::JobStart(check_name(SHOP)));
            self.live(1..200);
            if !self.world.targets[SHOP].is_down {
                self.report(MonitorCommand::Beat { check: check_name(SHOP), failure: None });
            }
            while !self.world.second.is_multiple_of(PERIOD) {
                self.live(1..2);
            }
        }
        self.expect_alert_within(0);
    }

    /// The dependency fails, and the shop goes on working.
    fn drop_pings(&mut self) {
        self.edit_shop(|shop| shop.needs = vec![check_name(GATEWAY)]);
        self.world.targets[SHOP].is_in_lan = true;
        self.live(30..60);
        self.world.targets[GATEWAY].is_down = true;
        self.live(120..300);
        self.break_the_shop(0);
    }

    /// The shop runs on the first node, and the witness has no route to it.
    fn close_a_port(&mut self) {
        self.world.targets[SHOP].host = Some(0);
        self.world.targets[SHOP].hidden_from = vec![WITNESS];
        self.has_handovers = false;
        for is_cut_off in [true, false] {
            self.live(30..120);
            self.world.machines[1].is_cut_off = is_cut_off;
            self.world.machines[1].has_no_uplink = is_cut_off;
        }
        self.has_handovers = true;
        self.live(30..120);
        self.shut_the_clients_out();
    }

    /// The shop runs on the first node, and the only other voter cannot resolve its name.
    fn stop_a_name_server(&mut self) {
        self.host_the_shop();
        self.world.machines[1].has_no_resolver = true;
        self.live(60..300);
        self.world.machines[1].has_no_resolver = false;
        self.live(1..60);
        self.shut_the_clients_out();
    }

    /// The shop runs on the first node, and refuses the other voter for a moment now and then.
    fn restart_a_program(&mut self) {
        self.host_the_shop();
        for _ in 0..5 {
            self.world.targets[SHOP].glitches[1] = 2;
            self.live(90..150);
        }
        self.shut_the_clients_out();
    }

    fn host_the_shop(&mut self) {
        self.world.targets[SHOP].host = Some(0);
        self.world.targets[SHOP].hidden_from = vec![WITNESS];
        self.live(30..120);
    }

    fn shut_the_clients_out(&mut self) {
        self.world.targets[SHOP].hidden_from.push(1);
        self.is_port_closed = true;
        self.expect_alert_within(TOLD_WITHIN);
    }

    /// The phone rings only for outages of three minutes, and the shop reboots more quickly.
    fn reboot_a_rarely_probed_target(&mut self) {
        let every = self.pick(900..1800);
        self.edit_shop(|shop| shop.every = Duration::from_secs(every));
        let after = Duration::from_secs(180);
        self.world.edit(|config| config.contacts.values_mut().for_each(|it| it.after = after));
        self.has_handovers = false;
        self.live(30..90);

        self.world.targets[SHOP].is_down = true;
        self.world.restart(1);
        self.live(20..90);
        self.world.targets[SHOP].is_down = false;
        self.live(200..300);
        self.break_the_shop(every + after.as_secs());
    }

    /// A daily check fails during planned work. In half of the runs, the repair succeeds in time.
    fn repair_during_long_planned_work(&mut self) {
        self.edit_shop(|shop| shop.every = Duration::from_secs(86_400));
        self.world.edit(|config| config.contacts.values_mut().for_each(|it| it.combine = None));
        self.world.targets[SHOP].is_costly = self.pick(0..2) == 0;
        self.has_handovers = false;
        self.live(30..90);

        self.world.windows.insert(check_name(SHOP));
        self.world.targets[SHOP].is_down = true;
        self.world.restart(1);
        self.live(2400..3600);
        let is_repaired = self.pick(0..2) == 0;
        self.world.targets[SHOP].is_down = !is_repaired;
        self.live(60..90);

        self.world.windows.clear();
        if is_repaired {
            self.live(120..121);
        } else {
            self.expect_alert_within(TRUE_FOR);
        }
    }

    /// Only one node probes a daily, costly check, and finds its failure while it is cut off.
    fn cut_off_the_only_prober(&mut self) {
        self.edit_shop(|shop| {
            shop.every = Duration::from_secs(86_400);
            shop.nodes = [world::node_name(1)].into();
        });
        self.world.targets[SHOP].is_costly = true;
        self.has_handovers = false;
        self.live(30..90);

        self.world.machines[1].is_cut_off = true;
        self.world.targets[SHOP].is_down = true;
        self.world.restart(1);
        self.live(30..120);
        self.world.machines[1].is_cut_off = false;
        self.expect_alert_within(TRUE_FOR);
    }

    fn pick(&mut self, range: Range<u64>) -> u64 {
        range.start + self.rng.bits() % (range.end - range.start)
    }

    fn edit_shop(&mut self, change: impl FnOnce(&mut CheckPolicy)) {
        self.world.edit(|config| change(config.checks.get_mut(&check_name(SHOP)).unwrap()));
    }

    /// A node repeats a job's report until it is committed, so no handover loses one.
    fn report(&mut self, command: MonitorCommand) {
        self.world.command(command);
        (0..3).for_each(|_| self.step());
    }

    fn break_the_shop(&mut self, probed_within: u64) {
        self.world.targets[SHOP].is_down = true;
        self.expect_alert_within(probed_within + TOLD_WITHIN);
    }

    fn expect_alert_within(&mut self, seconds: u64) {
        self.live(seconds..seconds + 1);
        self.counts.missed_outages += usize::from(self.known.is_empty());
    }

    fn live(&mut self, seconds: Range<u64>) {
        for _ in 0..self.pick(seconds) {
            if self.has_handovers && self.pick(0..600) == 0 {
                let node = self.pick(0..2) as usize;
                self.world.elect(node);
            }
            self.step();
        }
    }

    fn step(&mut self) {
        self.world.run_for(1);
        for (index, target) in self.world.targets.iter().enumerate() {
            if target.is_down || index == SHOP && self.is_port_closed {
                self.last_failures[index] = Some(self.world.second);
            }
        }
        for arrival in mem::take(&mut self.world.arrivals) {
            self.read(&arrival.message.notices);
        }
    }

    fn read(&mut self, notices: &[Notice]) {
        self.counts.messages += 1;
        self.counts.pages += usize::from(notices.iter().any(|it| is_alarm(it, notices)));
        self.counts.false_pages += usize::from(notices.iter().any(|it| self.is_false(it, notices)));
        for Notice { kind, incident, .. } in notices {
            if *kind == NoticeKind::Up {
                self.known.remove(&incident.number);
            } else if incident.subject.check() == Some(&check_name(SHOP)) && !incident.is_flapping {
                self.known.insert(incident.number);
            }
        }
    }

    fn is_false(&self, notice: &Notice, message: &[Notice]) -> bool {
        let Some(name) = notice.incident.subject.check() else { return false };
        let Some(failed) = self.last_failures[index_of(name)] else {
            return is_alarm(notice, message) || is_whole_outage(notice, message);
        };
        is_alarm(notice, message)
            && !notice.incident.is_flapping
            && self.world.second > failed + TRUE_FOR
    }
}

/// Whether `notice` reports a failure whose end is not in the same `message`.
fn is_alarm(notice: &Notice, message: &[Notice]) -> bool {
    matches!(notice.kind, NoticeKind::Down | NoticeKind::StillDown)
        && !is_whole_outage(notice, message)
}

/// Whether `notice` is the beginning of an outage, and the same `message` has its end.
fn is_whole_outage(notice: &Notice, message: &[Notice]) -> bool {
    let mut ends = message.iter().filter(|it| it.kind == NoticeKind::Up);
    notice.kind == NoticeKind::Down && ends.any(|it| it.incident.number == notice.incident.number)
}
