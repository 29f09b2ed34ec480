//! A simulation that counts false alerts ("pages") and missed outages, with the default timing
//! (R255, M31).
//!
//! Each run plays a situation that could provoke a false alarm, followed by a real outage. The main
//! target is called the shop, and the only contact is called the phone. The messages that the phone
//! received are compared with the times at which each target really failed for its clients. The
//! replicated record is never read.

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

/// The index of the target that serves as the uplink check, or as a dependency of the shop.
const GATEWAY: usize = 0;
/// The index of the target whose outage must be reported.
const SHOP: usize = 1;
const TARGETS: usize = 4;
/// The index of the node that is a witness, and is therefore never elected.
const WITNESS: usize = 2;
/// For how many seconds after a target's last failure a message may still report the target as
/// down.
pub(super) const TRUE_FOR: u64 = 60;
/// The deadline for an alert, in seconds: 60 to detect and report the outage, plus 300 by which
/// alert suppression may delay the message.
const ALERT_WITHIN: u64 = 60 + 300;
/// The interval at which the simulated job runs, in seconds.
const PERIOD: u64 = 300;
/// The maximum time from the start of the job to its result, in seconds.
const RUN_MAX: u64 = 600;

/// A scenario that could provoke a false alarm.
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
    /// The number of real outages for which the phone had no alert at the deadline.
    pub(super) missed_outages: usize,
    /// The number of messages that contain a false alarm.
    pub(super) false_pages: usize,
    /// The number of messages that report a target as down or flapping.
    pub(super) pages: usize,
    pub(super) messages: usize,
}

struct Run {
    rng: Rng,
    world: World,
    /// Whether the shop serves no remote clients, so that they fail although the shop is running.
    are_clients_shut_out: bool,
    /// Whether the master changes at random while time passes.
    has_handovers: bool,
    /// For each target, the last second in which it failed for its clients.
    last_failures: [Option<u64>; TARGETS],
    /// The numbers of the shop's incidents for which the phone has received an alert but no
    /// recovery.
    open_alerts: BTreeSet<u64>,
    counts: PageCounts,
}

impl Situation {
    /// Plays this situation once for each seed, and returns the totals.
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
    /// Creates a cluster whose checks have the default timing. The run adds its results to
    /// `counts`.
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
            are_clients_shut_out: false,
            has_handovers: true,
            last_failures: [None; TARGETS],
            open_alerts: BTreeSet::new(),
            counts,
        }
    }

    /// Disconnects node 1 twice, and later takes the shop (the monitored target) down.
    ///
    /// The probes of the witness node always fail, and those of node 1 fail while it is
    /// disconnected. Together they would be a majority and cause a false alarm. So the failures of
    /// node 1 must not count.
    fn cut_a_node_off(&mut self) {
        self.world.targets[SHOP].hidden_from = vec![WITNESS];
        self.world.targets[SHOP].has_error_page = true;
        self.has_handovers = false;

        for is_cut_off in [true, false, true, false] {
            self.pass_time(10..120);
            self.world.machines[1].is_cut_off = is_cut_off;
            self.world.machines[1].has_no_uplink = is_cut_off;
        }

        self.pass_time(1..120);
        self.break_the_shop(0);
    }

    /// Reboots the shop and a node during a maintenance window. The node probes as soon as it
    /// starts, while the shop is still down.
    fn reboot_during_planned_work(&mut self) {
        let every = self.pick(300..1800);
        self.edit_shop(|shop| shop.every = Duration::from_secs(every));
        self.has_handovers = false;
        self.pass_time(30..90);

        self.world.windows.insert(check_name(SHOP));
        self.world.targets[SHOP].is_down = true;
        self.world.restart(1);
        self.pass_time(20..90);
        self.world.targets[SHOP].is_down = false;
        self.pass_time(60..120);

        self.world.windows.clear();
        self.pass_time(60..90);
        self.break_the_shop(every);
    }

    /// Makes the uplink fail repeatedly. The phone is either reached through the uplink, or is in
    /// the LAN and stays reachable.
    fn drop_the_line(&mut self) {
        self.world.set_uplink();
        let provider = [Provider::Unreachable, Provider::Accepts][self.pick(0..2) as usize];

        for _ in 0..self.pick(4..8) {
            self.world.targets[GATEWAY].is_down = false;
            self.world.providers[0] = Provider::Accepts;
            self.pass_time(60..150);
            self.world.targets[GATEWAY].is_down = true;
            self.world.providers[0] = provider;
            self.pass_time(45..120);
        }

        // In half of the runs, the shop's own outage begins before the uplink has recovered.
        self.world.targets[SHOP].is_down = self.pick(0..2) == 0;
        self.world.targets[GATEWAY].is_down = false;
        self.world.providers[0] = Provider::Accepts;

        self.pass_time(1..90);
        self.break_the_shop(0);
    }

    /// Runs a job with varying start delays and durations. The first four runs succeed, and the
    /// later ones crash without reporting a result.
    fn vary_a_job(&mut self) {
        self.edit_shop(|job| {
            job.every = Duration::from_secs(PERIOD);
            job.mode = CheckMode::Beat(Duration::from_secs(PERIOD + 30));
            job.nodes = [].into();
            job.beat.run_max = Duration::from_secs(RUN_MAX);
        });

        for run in 0..7 {
            self.pass_time(1..20);
            self.world.targets[SHOP].is_down = run >= 4;
            self.report(MonitorCommand::JobStart(check_name(SHOP)));
            self.pass_time(1..200);

            if !self.world.targets[SHOP].is_down {
                self.report(MonitorCommand::Beat { check: check_name(SHOP), failure: None });
            }

            // Wait for the next period.
            while !self.world.second.is_multiple_of(PERIOD) {
                self.pass_time(1..2);
            }
        }

        // The first crashed run started more than `RUN_MAX` ago, so the alert is already due.
        self.expect_alert_within(0);
    }

    /// Takes a dependency of the shop down, while the shop itself keeps working at first. Then
    /// takes the shop down too, and expects an alert.
    fn drop_pings(&mut self) {
        self.edit_shop(|shop| shop.needs = vec![check_name(GATEWAY)]);
        self.world.targets[SHOP].is_in_lan = true;
        self.pass_time(30..60);
        self.world.targets[GATEWAY].is_down = true;
        self.pass_time(120..300);
        self.break_the_shop(0);
    }

    /// Disconnects node 1 for a while, and later shuts the shop's remote clients out. The shop runs
    /// on node 0, and the witness has no route to the shop.
    fn close_a_port(&mut self) {
        self.world.targets[SHOP].host = Some(0);
        self.world.targets[SHOP].hidden_from = vec![WITNESS];
        self.has_handovers = false;

        for is_cut_off in [true, false] {
            self.pass_time(30..120);
            self.world.machines[1].is_cut_off = is_cut_off;
            self.world.machines[1].has_no_uplink = is_cut_off;
        }

        self.has_handovers = true;
        self.pass_time(30..120);
        self.shut_the_clients_out();
    }

    /// Breaks name resolution on node 1 for a while, and later makes the shop (the monitored
    /// target) really fail. Only node 1 sees the shop as its clients do: node 0 hosts the shop, and
    /// the witness has no route to it.
    fn stop_a_name_server(&mut self) {
        self.host_the_shop();
        self.world.machines[1].has_no_resolver = true;
        self.pass_time(60..300);
        self.world.machines[1].has_no_resolver = false;
        self.pass_time(1..60);
        self.shut_the_clients_out();
    }

    /// Simulates brief restarts of the shop, which runs on node 0. Each restart makes two probes of
    /// node 1 fail, either before or after they have connected.
    fn restart_a_program(&mut self) {
        self.host_the_shop();
        for _ in 0..5 {
            self.world.targets[SHOP].hangs = self.pick(0..2) == 0;
            self.world.targets[SHOP].glitches[1] = 2;
            self.pass_time(90..150);
        }
        self.shut_the_clients_out();
    }

    /// Places the shop on node 0, and makes it unreachable for the witness.
    fn host_the_shop(&mut self) {
        self.world.targets[SHOP].host = Some(0);
        self.world.targets[SHOP].hidden_from = vec![WITNESS];
        self.pass_time(30..120);
    }

    /// Makes the shop refuse the connections of every machine but its own, or accept them and hang.
    /// Expects an alert.
    fn shut_the_clients_out(&mut self) {
        self.world.targets[SHOP].hangs = self.pick(0..2) == 0;
        self.world.targets[SHOP].hidden_from.push(1);
        self.are_clients_shut_out = true;
        self.expect_alert_within(ALERT_WITHIN);
    }

    /// Takes the shop down for a short reboot, which must cause no alert: the phone is configured
    /// to be alerted only about outages of at least three minutes. A real outage follows.
    fn reboot_a_rarely_probed_target(&mut self) {
        let every = self.pick(900..1800);
        self.edit_shop(|shop| shop.every = Duration::from_secs(every));
        let after = Duration::from_mins(3);
        self.world.edit(|config| config.contacts.values_mut().for_each(|it| it.after = after));
        self.has_handovers = false;
        self.pass_time(30..90);

        self.world.targets[SHOP].is_down = true;
        self.world.restart(1);
        self.pass_time(20..90);
        self.world.targets[SHOP].is_down = false;
        self.pass_time(200..300);
        self.break_the_shop(every + after.as_secs());
    }

    /// Makes a daily check fail during a maintenance window. In half of the runs, the target is
    /// repaired before the window ends.
    fn repair_during_long_planned_work(&mut self) {
        self.edit_shop(|shop| shop.every = Duration::from_hours(24));
        self.world.edit(|config| config.contacts.values_mut().for_each(|it| it.combine = None));
        self.world.targets[SHOP].is_costly = self.pick(0..2) == 0;
        self.has_handovers = false;
        self.pass_time(30..90);

        self.world.windows.insert(check_name(SHOP));
        self.world.targets[SHOP].is_down = true;
        self.world.restart(1);
        self.pass_time(2400..3600);
        let is_repaired = self.pick(0..2) == 0;
        self.world.targets[SHOP].is_down = !is_repaired;
        self.pass_time(60..90);

        self.world.windows.clear();
        if is_repaired {
            self.pass_time(120..121);
        } else {
            self.expect_alert_within(TRUE_FOR);
        }
    }

    /// Makes a daily check fail while the only node that probes it is disconnected. A failing check
    /// is normally probed more often. Marking it as costly prevents that.
    fn cut_off_the_only_prober(&mut self) {
        self.edit_shop(|shop| {
            shop.every = Duration::from_hours(24);
            shop.nodes = [world::node_name(1)].into();
        });
        self.world.targets[SHOP].is_costly = true;
        self.has_handovers = false;
        self.pass_time(30..90);

        self.world.machines[1].is_cut_off = true;
        self.world.targets[SHOP].is_down = true;
        self.world.restart(1);
        self.pass_time(30..120);
        self.world.machines[1].is_cut_off = false;
        self.expect_alert_within(TRUE_FOR);
    }

    /// Returns a random number in `range`.
    fn pick(&mut self, range: Range<u64>) -> u64 {
        range.start + self.rng.bits() % (range.end - range.start)
    }

    fn edit_shop(&mut self, change: impl FnOnce(&mut CheckPolicy)) {
        self.world.edit(|config| change(config.checks.get_mut(&check_name(SHOP)).unwrap()));
    }

    /// Submits a job's report, and runs for three seconds without a change of master, so that the
    /// report is committed. This stands in for a real node, which retries a report until it is
    /// committed.
    fn report(&mut self, command: MonitorCommand) {
        self.world.command(command);
        (0..3).for_each(|_| self.step());
    }

    /// Takes the shop down and expects an alert. `probed_within` is the number of extra seconds to
    /// allow, for example for a long probe interval.
    fn break_the_shop(&mut self, probed_within: u64) {
        self.world.targets[SHOP].is_down = true;
        self.expect_alert_within(probed_within + ALERT_WITHIN);
    }

    /// Runs for `seconds`, and counts a missed outage if the phone then has no open alert about the
    /// shop.
    fn expect_alert_within(&mut self, seconds: u64) {
        self.pass_time(seconds..seconds + 1);
        self.counts.missed_outages += usize::from(self.open_alerts.is_empty());
    }

    /// Runs the simulation for a random number of seconds from the given range.
    fn pass_time(&mut self, seconds: Range<u64>) {
        for _ in 0..self.pick(seconds) {
            // Node 2 is the witness, so only nodes 0 and 1 are elected.
            if self.has_handovers && self.pick(0..600) == 0 {
                let node = self.pick(0..2) as usize;
                self.world.elect(node);
            }
            self.step();
        }
    }

    /// Runs one second, records which targets failed, and evaluates the new messages.
    fn step(&mut self) {
        self.world.run_for(1);

        for (index, target) in self.world.targets.iter().enumerate() {
            if target.is_down || (index == SHOP && self.are_clients_shut_out) {
                self.last_failures[index] = Some(self.world.second);
            }
        }

        for arrival in mem::take(&mut self.world.arrivals) {
            self.count_message(&arrival.message.notices);
        }
    }

    /// Updates the counts and the open alerts for one message that the phone has received.
    fn count_message(&mut self, notices: &[Notice]) {
        self.counts.messages += 1;
        self.counts.pages += usize::from(notices.iter().any(|it| is_alarm(it, notices)));
        self.counts.false_pages +=
            usize::from(notices.iter().any(|it| self.is_false_alarm(it, notices)));

        for Notice { kind, incident, .. } in notices {
            if *kind == NoticeKind::Up {
                self.open_alerts.remove(&incident.number);
            } else if incident.subject.check() == Some(&check_name(SHOP)) && !incident.is_flapping {
                self.open_alerts.insert(incident.number);
            }
        }
    }

    /// Returns whether `notice` reports an outage of a target that has never failed, or reports a
    /// target as down long after its last failure.
    fn is_false_alarm(&self, notice: &Notice, message: &[Notice]) -> bool {
        let Some(name) = notice.incident.subject.check() else { return false };
        let Some(last_failure) = self.last_failures[index_of(name)] else {
            return is_alarm(notice, message) || is_whole_outage(notice, message);
        };

        is_alarm(notice, message)
            && !notice.incident.is_flapping
            && self.world.second > last_failure + TRUE_FOR
    }
}

/// Returns whether `notice` reports an outage whose recovery is not in the same `message`.
fn is_alarm(notice: &Notice, message: &[Notice]) -> bool {
    matches!(notice.kind, NoticeKind::Down | NoticeKind::StillDown)
        && !is_whole_outage(notice, message)
}

/// Returns whether `notice` reports the start of an outage whose recovery is in the same `message`.
fn is_whole_outage(notice: &Notice, message: &[Notice]) -> bool {
    let mut ends = message.iter().filter(|it| it.kind == NoticeKind::Up);
    notice.kind == NoticeKind::Down && ends.any(|it| it.incident.number == notice.incident.number)
}
