//! What the master reports about the cluster itself: silent voters, changes of master, and the
//! times without one (M8, M9).

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::cluster::blackout;
use crate::cluster::roster::{KnownVoter, Roster};
use crate::config::MonitorConfig;
use crate::mutant::{MonitorRule, keeps};
use crate::policy::silences;
use crate::probing::reports::SILENT_AFTER;
use crate::record::watch::WatchRecord;
use crate::record::{Record, Subject, WHOLE_CLUSTER};
use crate::time::{Now, in_words};

/// A shorter time without a master is a failover, and is not recorded.
pub(crate) const VACANCY_MIN: Duration = Duration::from_secs(10);
const VACANCIES_KEPT: usize = 4;

/// What a master knows beyond the record in order to judge the voters.
#[derive(Clone, Debug)]
pub(crate) struct VoterTracker {
    pub(crate) roster: Roster,
    took_over: LocalTime,
    has_noted_vacancy: bool,
    blackout: BlackoutCheck,
}

/// Whether this master has yet to look for a blackout before its mastership (R272).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BlackoutCheck {
    BeforeFirstStep,
    Pending,
    Done,
}

impl VoterTracker {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            roster: Roster::default(),
            took_over: now.local,
            has_noted_vacancy: false,
            blackout: BlackoutCheck::BeforeFirstStep,
        }
    }

    /// Opens and ends the incidents about voters and failovers.
    pub(crate) fn update_incidents(
        &mut self,
        record: &mut Record,
        config: &MonitorConfig,
        windows: &BTreeSet<Name>,
        now: Now,
    ) {
        let watch = &mut record.watch;
        if self.blackout == BlackoutCheck::BeforeFirstStep {
            // The first master of a cluster ends no outage.
            self.blackout =
                if watch.is_active { BlackoutCheck::Pending } else { BlackoutCheck::Done };
        }
        let was_active = watch.is_active && keeps(MonitorRule::UpgradeIsRecorded);
        let is_upgraded = self.roster.is_upgraded.unwrap_or(was_active);
        watch.is_active = (is_upgraded || !keeps(MonitorRule::UpgradeFirst))
            && (config.watch.covers_cluster() || config.watch.checks.is_some());
        self.note_vacancy(record, config, now);
        self.note_stops(&mut record.watch, config, now);
        for open in record.open_incidents_mut() {
            let Subject::Node(name) = &open.subject else { continue };
            let is_heard = self.roster.voter(name).is_some_and(|it| !it.is_silent());
            let is_back = is_heard || *name == self.roster.node;
            let is_lost =
                self.roster.holders.contains(name) || self.roster.findings.has(&open.subject);
            if is_back && !is_lost {
                open.ended = Some(now.wall);
            }
        }
        // The roster may be older than the document.
        for voter in self.roster.voters.iter().filter(|it| config.watch.voters.contains(&it.name)) {
            self.update_voter(record, config, voter, now);
        }
        self.report_failover(record, config, windows, now);
        if self.blackout == BlackoutCheck::Pending
            && now.local.since(self.took_over) >= blackout::REPORT_AFTER
        {
            self.blackout = BlackoutCheck::Done;
            let (_, ended) = self.roster.vacancy(self.took_over);
            blackout::report(record, config, windows, &self.roster, now.wall_at(ended), now);
        }
    }

    /// Records for how long nothing was judged before this mastership.
    pub(crate) fn note_vacancy(&mut self, record: &mut Record, config: &MonitorConfig, now: Now) {
        let vacancies = &mut record.watch.vacancies;
        let delay = match config.watch.quorum {
            Some(delay) if config.watch.covers_cluster() => delay,
            Some(_) | None => {
                vacancies.clear();
                return;
            }
        };
        if self.has_noted_vacancy {
            return;
        }
        self.has_noted_vacancy = true;
        let (from, until) = self.roster.vacancy(self.took_over);
        let mut from = from.map(|it| now.wall_at(it)).unwrap_or_default();
        let until = now.wall_at(until);
        if let Some(&(_, previous_end)) = vacancies.last() {
            from = from.max(previous_end);
        }
        if until.since(from) >= VACANCY_MIN.min(delay) && keeps(MonitorRule::Vacancies) {
            vacancies.drain(..vacancies.len().saturating_sub(VACANCIES_KEPT - 1));
            vacancies.push((from, until));
        }
    }

    /// Records which of the silent voters have stopped cleanly, and when.
    fn note_stops(&self, watch: &mut WatchRecord, config: &MonitorConfig, now: Now) {
        if config.watch.nodes.is_none() {
            watch.stopped.clear();
            return;
        }
        let silent = self.roster.voters.iter().filter(|it| it.is_silent());
        let stopped = silent.filter_map(|voter| {
            let recorded = watch.stopped.get(&voter.name).copied();
            let time = recorded.or(voter.stopped().map(|it| now.wall_at(it)))?;
            Some((voter.name.clone(), time))
        });
        watch.stopped = stopped.collect();
    }

    /// Opens the incident about `voter`, if one is due.
    fn update_voter(
        &self,
        record: &mut Record,
        config: &MonitorConfig,
        voter: &KnownVoter,
        now: Now,
    ) {
        let Some(delay) = config.watch.nodes else { return };
        let is_reported = record.watch.is_active && config.watch.covers_cluster();
        if !is_reported || record.has_open_incident(&Subject::Node(voter.name.clone())) {
            return;
        }
        if self.roster.holders.contains(&voter.name)
            && let Some(master) = &self.roster.master
        {
            // This is the one case in which a resource may be on two nodes, so nothing delays it.
            self.report_holder(record, voter, master, now);
            return;
        }
        if !self.has_been_silent_for(voter, delay, now)
            || is_rebooting(&record.watch, config, voter, now)
            || !keeps(MonitorRule::SilentVoter)
        {
            return;
        }
        // A finding that explains the silence gives the better reason (M25).
        if self.roster.findings.has(&Subject::Node(voter.name.clone())) {
            return;
        }
        let is_excused = voter.is_excused && keeps(MonitorRule::Standby);
        if !is_excused || self.is_outage_during_maintenance(&record.watch, voter) {
            self.report_silence(record, voter, now);
        }
    }

    fn has_been_silent_for(&self, voter: &KnownVoter, delay: Duration, now: Now) -> bool {
        voter.is_silent()
&& now.local.since(voter.silent_since()) >= delay
// A node that was cut off until its election has yet to reach the others.
&& now.local.since(self.took_over) >= SILENT_AFTER.min(delay)
    }

    /// Whether `voter` was lost with its services during maintenance. An operator stops a daemon
    /// cleanly, so any other loss is no part of the maintenance (R273).
    fn is_outage_during_maintenance(&self, watch: &WatchRecord, voter: &KnownVoter) -> bool {
        !watch.stopped.contains_key(&voter.name) && self.roster.has_lost_services_with(voter)
    }

    /// Opens the incident about a former master that may still hold a resource.
    fn report_holder(&self, record: &mut Record, voter: &KnownVoter, master: &Name, now: Now) {
        let name = &voter.name;
        let reason = if voter.is_silent() {
            let left = self.consequence();
            format!("it was master, and went silent without confirming its stop; {left}")
        } else {
            format!(
                "it was master, and has not finished its cleanup although {master} has taken over"
            )
        };
        let confirm = format!("run quorate fence-confirm {name} on {master}");
        let advice = if voter.is_silent() {
            format!("bring {name} back; if that has to wait, switch {name} off and {confirm}")
        } else {
            format!("read the log of {name}; or clean up by hand, then {confirm}")
        };
        let incident = record.begin_incident(Subject::Node(name.clone()), reason.into(), now.wall);
        incident.advice = Some(advice.into());
        incident.seen_by = vec![self.roster.node.clone()];
    }

    /// Opens the incident about a voter that does not respond.
    fn report_silence(&self, record: &mut Record, voter: &KnownVoter, now: Now) {
        let name = &voter.name;
        let stopped = record.watch.stopped.get(name).copied();
        let is_outage = self.is_outage_during_maintenance(&record.watch, voter);
        let since = stopped.unwrap_or(now.wall_at(voter.silent_since()));
        let span = in_words(now.wall.since(since));
        let what = match stopped {
            Some(_) => format!("its daemon was stopped {span} ago"),
            None => format!("no response for {span}"),
        };
        let vacancy = match self.roster.master {
            None if is_outage => "; it was master, and no node takes over during maintenance",
            // With services, the message begins with their state at the time of sending.
            None if self.roster.services.is_empty() => "; no node is master",
            Some(_) | None => "",
        };
        let reason = format!("{what}{vacancy}; {}", self.consequence());
        let advice = if stopped.is_some() {
            format!("start quorate on {name}")
        } else if is_outage {
            format!("bring {name} back, or run quorate transfer {}", self.roster.node)
        } else {
            format!("check the power and the network of {name}, and that quorate runs there")
        };
        let incident = record.begin_incident(Subject::Node(name.clone()), reason.into(), now.wall);
        incident.since = since;
        incident.seen_by = vec![self.roster.node.clone()];
        incident.advice = Some(advice.into());
    }

    fn consequence(&self) -> String {
        let all = self.roster.voters.len() + 1;
        let left = all - self.roster.voters.iter().filter(|it| it.is_silent()).count();
        match left.saturating_sub(all / 2) {
            0 | 1 => format!("{left} of {all} voters are left: one more failure stops the cluster"),
            more => {
                format!("{left} of {all} voters are left: {more} more failures stop the cluster")
            }
        }
    }

    /// A change of master is an incident that has ended when it becomes known.
    fn report_failover(
        &self,
        record: &mut Record,
        config: &MonitorConfig,
        windows: &BTreeSet<Name>,
        now: Now,
    ) {
        if !config.watch.reports_failovers || !record.watch.is_active {
            record.watch.master = None;
            return;
        }
        let node = &self.roster.node;
        if self.roster.master.as_ref() != Some(node) {
            return;
        }
        let Some(old) = record.watch.master.replace(node.clone()) else { return };
        if old == *node || !keeps(MonitorRule::Failovers) {
            return;
        }
        let is_silenced = silences::is_name_silenced(record, WHOLE_CLUSTER, windows, now.wall);
        let how = if self.roster.is_silent(&old) { ", which is not responding" } else { "" };
        let reason = format!("{node} took over from {old}{how}");
        let incident = record.begin_incident(Subject::Failover, reason.into(), now.wall);
        let (vacant_since, _) = self.roster.vacancy(self.took_over);
        incident.since = vacant_since.map_or(now.wall, |it| now.wall_at(it));
        incident.ended = Some(now.wall);
        if !is_silenced && !self.roster.is_in_maintenance {
            incident.add_recipients_of_ended(config, now.wall);
        }
    }
}

/// Whether a silent voter still has the time of a reboot: it has stopped cleanly, or this machine
/// has just booted and has not heard it yet, as after a power cut.
pub(crate) fn is_rebooting(
    watch: &WatchRecord,
    config: &MonitorConfig,
    voter: &KnownVoter,
    now: Now,
) -> bool {
    let reboot = config.watch.reboot;
    let has_stopped = watch.stopped.get(&voter.name).is_some_and(|it| now.wall.since(*it) < reboot);
    if has_stopped && keeps(MonitorRule::CleanStop) {
        return true;
    }
    voter.last_heard.is_none() && now.uptime() < reboot && keeps(MonitorRule::Boot)
}
