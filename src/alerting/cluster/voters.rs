//! Opens and ends incidents about unreachable voters and changes of master, and records the periods
//! without a master, which are called *vacancies* (M8).
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::outlook::KnownLoss;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};

use crate::cluster::roster::{KnownVoter, Roster};
use crate::cluster::{blackout, findings};
use crate::config::MonitorConfig;
use crate::mutant::{MonitorRule, keeps};
use crate::policy::silences;
use crate::probing::reports::SILENT_AFTER;
use crate::record::watch::WatchRecord;
use crate::record::{Incident, Record, Subject, WHOLE_CLUSTER};
use crate::time::{Now, in_words};

/// The shortest period without a master that is recorded. A shorter gap is an ordinary failover.
pub(crate) const VACANCY_MIN: Duration = Duration::from_secs(10);
/// The number of recent periods without a master that the record keeps.
const VACANCIES_KEPT: usize = 4;

/// The state that the master keeps in memory to monitor the voters, in addition to the replicated
/// record.
#[derive(Clone, Debug)]
pub(crate) struct VoterTracker {
    pub(crate) roster: Roster,
    /// When this node became master.
    took_over: LocalTime,
    /// Whether `note_vacancy` has handled the period without a master before this takeover.
    has_noted_vacancy: bool,
    /// The last loss of data that this master has reported.
    reported_loss: Option<KnownLoss>,
    blackout: BlackoutCheck,
}

/// The progress of a check that each new master makes once: whether all voters were off (a
/// blackout) before it took over (R272).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BlackoutCheck {
    /// The new master has not evaluated the voters yet.
    BeforeFirstStep,
    /// The master is waiting for the voters to report when their daemons were off.
    Pending,
    /// The master has checked for a blackout, or does not need to.
    Done,
}

/// The text of an incident about a voter.
pub(super) struct Explanation {
    pub(super) reason: String,
    pub(super) advice: String,
}

impl VoterTracker {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            roster: Roster::default(),
            took_over: now.local,
            has_noted_vacancy: false,
            reported_loss: None,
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
            // Decide whether to look for a blackout, a period before this takeover in which all
            // voters were off. A brand-new cluster cannot have had one. So look only if the cluster
            // has had a master before, which would have set `is_active`.
            self.blackout =
                if watch.is_active { BlackoutCheck::Pending } else { BlackoutCheck::Done };
        }

        watch.is_active = config.watch.covers_cluster() || config.watch.checks.is_some();

        self.note_vacancy(record, config, now);
        self.note_stops(&mut record.watch, config, now);

        // End the incidents about voters that are back.
        for open in record.open_incidents_mut() {
            let Subject::Node(name) = &open.subject else { continue };
            let is_reachable = self.roster.voter(name).is_some_and(|it| !it.is_silent());
            let is_back = is_reachable || *name == self.roster.node;
            // Keep the incident open in two cases, even if the voter is reachable again:
            // - It is a former master that may still hold resources such as an address (`holders`).
            // - A finding reports that it cannot take part in the cluster.
            let is_lost = self.roster.holders.contains(name)
                || findings::keeps_voter_lost(open, name, &self.roster);
            if is_back && !is_lost {
                open.ended = Some(now.wall);
            }
        }

        // Skip removed voters, which the roster may still list if it is older than cluster.yaml.
        for voter in self.roster.voters.iter().filter(|it| config.watch.voters.contains(&it.name)) {
            self.update_voter(record, config, voter, now);
        }

        self.report_failover(record, config, windows, now);

        // Check for a blackout once, when the voters have had time to send their downtimes (R272).
        if self.blackout == BlackoutCheck::Pending
            && now.local.since(self.took_over) >= blackout::REPORT_AFTER
        {
            self.blackout = BlackoutCheck::Done;
            let (_, ended) = self.roster.vacancy(self.took_over);
            blackout::report(record, config, windows, &self.roster, now.wall_at(ended), now);
        }
    }

    /// Records the period without a master that preceded this node's takeover. No checks were
    /// evaluated during that period.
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

        // Determine when the cluster last had no master (a vacancy). If this node does not know
        // when that period began, assume that it began at the end of the previous vacancy, or at
        // time zero if none is recorded.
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

    /// Records which of the unreachable voters have stopped cleanly, and when.
    fn note_stops(&self, watch: &mut WatchRecord, config: &MonitorConfig, now: Now) {
        if config.watch.nodes.is_none() {
            watch.stopped.clear();
            return;
        }

        let silent = self.roster.voters.iter().filter(|it| it.is_silent());
        let stopped = silent.filter_map(|voter| {
            // Prefer the stop time that is already recorded, because this master may have missed
            // the voter's announcement of its stop.
            let recorded = watch.stopped.get(&voter.name).copied();
            let time = recorded.or(voter.stopped().map(|it| now.wall_at(it)))?;
            Some((voter.name.clone(), time))
        });
        watch.stopped = stopped.collect();
    }

    /// Opens an incident about `voter` if it has been unreachable for too long, or if it is a
    /// former master that has not cleaned up.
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
            // This voter is a former master that has not released its resources, such as an
            // address. They may be active on two nodes at once. That is more dangerous than any
            // other fault of a voter, so report it without the usual delay.
            self.report(record, voter, self.explain_holder(voter, master), now.wall, now);
            return;
        }

        if !self.has_been_silent_for(voter, delay, now)
            || is_rebooting(&record.watch, config, voter, now)
            || !keeps(MonitorRule::SilentVoter)
        {
            return;
        }

        // If the self-assessment has a finding that explains why the voter is unreachable, let that
        // finding open the incident, since it has a more specific reason (M25).
        if self.roster.findings.has(&Subject::Node(voter.name.clone())) {
            return;
        }

        // A voter is expected to be absent (`is_excused`) while it is on standby or the cluster is
        // in maintenance. Report such a voter only if its absence has left services down.
        let is_excused = voter.is_excused && keeps(MonitorRule::Standby);
        if !is_excused || self.is_outage_during_maintenance(&record.watch, voter) {
            let since = absent_since(&record.watch, voter, now);
            let explanation = self.explain_silence(&record.watch, voter, now.wall.since(since));
            self.report(record, voter, explanation, since, now);
        }
    }

    /// Opens the incident about `voter`, whose problem began at `since`.
    fn report(
        &self,
        record: &mut Record,
        voter: &KnownVoter,
        Explanation { reason, advice }: Explanation,
        since: WallTime,
        now: Now,
    ) {
        let subject = Subject::Node(voter.name.clone());
        let incident = record.begin_incident(subject, reason.into(), now.wall);
        incident.since = since;
        incident.seen_by = vec![self.roster.node.clone()];
        incident.advice = Some(advice.into());
    }

    /// Rewrites the text of `incident` from the present state of the voter `name`.
    pub(crate) fn renew_reason(
        &self,
        incident: &mut Incident,
        name: &Name,
        watch: &WatchRecord,
        now: Now,
    ) {
        let roster = &self.roster;
        let Explanation { reason, advice } = match (roster.voter(name), &roster.master) {
            (Some(voter), Some(master)) if roster.holders.contains(name) => {
                self.explain_holder(voter, master)
            }
            (Some(voter), _) if voter.is_silent() && !roster.findings.has(&incident.subject) => {
                // If this daemon has never reached the voter, the absence began before its start.
                let since = match voter.last_heard {
                    Some(_) => absent_since(watch, voter, now),
                    None => incident.since,
                };
                self.explain_silence(watch, voter, now.wall.since(since))
            }
            _ => return findings::renew_reason(incident, roster),
        };

        incident.reason = reason.into();
        incident.advice = Some(advice.into());
    }

    fn has_been_silent_for(&self, voter: &KnownVoter, delay: Duration, now: Now) -> bool {
        // This master may itself have been cut off from the other voters until its election. So
        // give it a moment after the takeover to reach them.
        voter.is_silent()
            && now.local.since(voter.silent_since()) >= delay
            && now.local.since(self.took_over) >= SILENT_AFTER.min(delay)
    }

    /// Returns whether `voter` was master and failed during maintenance, leaving its services down.
    ///
    /// That counts as an outage despite the maintenance, unless the daemon stopped cleanly. A clean
    /// stop shows that an operator intended it (R273).
    fn is_outage_during_maintenance(&self, watch: &WatchRecord, voter: &KnownVoter) -> bool {
        !watch.stopped.contains_key(&voter.name) && self.roster.has_lost_services_with(voter)
    }

    /// Returns the text about a former master that may still hold a resource.
    fn explain_holder(&self, voter: &KnownVoter, master: &Name) -> Explanation {
        let name = &voter.name;
        if self.roster.awaited.contains(name) {
            return explain_wait(name, master);
        }

        let reason = if voter.is_silent() {
            let remaining = self.describe_remaining_voters();
            format!("it was master, and went silent without confirming its stop; {remaining}")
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

        Explanation { reason, advice }
    }

    /// Returns the text about a voter that has not responded for `span`.
    fn explain_silence(
        &self,
        watch: &WatchRecord,
        voter: &KnownVoter,
        span: Duration,
    ) -> Explanation {
        let name = &voter.name;
        let stopped = watch.stopped.get(name);
        let is_outage = self.is_outage_during_maintenance(watch, voter);

        let span = in_words(span);
        let symptom = match stopped {
            _ if voter.is_incompatible => "it is refused because of its release".to_owned(),
            Some(_) => format!("its daemon was stopped {span} ago"),
            None => format!("no response for {span}"),
        };
        let master_remark = match self.roster.master {
            None if is_outage => "; it was master, and no node takes over during maintenance",
            // If the cluster has services, the alert begins with their state, which makes this
            // remark unnecessary. So add it only if there are none.
            None if self.roster.services.is_empty() => "; no node is master",
            Some(_) | None => "",
        };
        let reason = format!("{symptom}{master_remark}; {}", self.describe_remaining_voters());

        let advice = if voter.is_incompatible {
            "finish the upgrade: see upgrade.md".to_owned()
        } else if stopped.is_some() {
            format!("start quorate on {name}")
        } else if is_outage {
            format!("bring {name} back, or run quorate transfer {}", self.roster.node)
        } else {
            format!("check the power and the network of {name}, and that quorate runs there")
        };

        Explanation { reason, advice }
    }

    /// Returns a text that states how many voters are left, and how many more failures would stop
    /// the cluster.
    fn describe_remaining_voters(&self) -> String {
        let all = self.roster.voters.len() + 1;
        let left = all - self.roster.voters.iter().filter(|it| it.is_silent()).count();
        // Count how many more voters must fail for the cluster to lose its majority.
        match left.saturating_sub(all / 2) {
            0 | 1 => format!("{left} of {all} voters are left: one more failure stops the cluster"),
            more => {
                format!("{left} of {all} voters are left: {more} more failures stop the cluster")
            }
        }
    }

    /// Returns the previous master if this node has just taken over, and cluster.yaml asks for an
    /// alert about each change of master.
    fn replace_master(&self, watch: &mut WatchRecord, config: &MonitorConfig) -> Option<Name> {
        if !config.watch.reports_failovers || !watch.is_active {
            watch.master = None;
            return None;
        }

        // A node may hold the lease and still be unable to run services. Report the failover only
        // once this node can run them, which sets `roster.master`. Until then, `watch.master` keeps
        // the name of the previous master.
        let node = &self.roster.node;
        if self.roster.master.as_ref() != Some(node) {
            return None;
        }
        let old = watch.master.replace(node.clone())?;
        (old != *node && keeps(MonitorRule::Failovers)).then_some(old)
    }

    /// Reports a change of master, if cluster.yaml asks for that or data was lost (R306). The
    /// incident is created in the ended state, because the failover is already complete.
    fn report_failover(
        &mut self,
        record: &mut Record,
        config: &MonitorConfig,
        windows: &BTreeSet<Name>,
        now: Now,
    ) {
        let replaced = self.replace_master(&mut record.watch, config);
        let is_watched = record.watch.is_active && config.watch.covers_cluster();
        let is_news = is_watched && self.roster.loss != self.reported_loss;
        let loss = if is_news { self.roster.loss } else { None };
        if replaced.is_none() && loss.is_none() {
            return;
        }

        let is_silenced = silences::is_name_silenced(record, WHOLE_CLUSTER, windows, now.wall);
        let is_takeover = replaced.is_some() || now.local.since(self.took_over) < VACANCY_MIN;
        let event = if is_takeover { "took over" } else { "continues with older data" };
        let mut reason = format!("{} {event}", self.roster.node);
        if let Some(old) = replaced {
            let remark = if self.roster.is_silent(&old) { ", which is not responding" } else { "" };
            reason += &format!(" from {old}{remark}");
        }
        if let Some(loss) = loss {
            reason += &format!("; {loss}");
            self.reported_loss = Some(loss);
        }

        let incident = record.begin_incident(Subject::Failover, reason.into(), now.wall);
        let (vacant_since, _) = self.roster.vacancy(self.took_over);
        if let Some(vacant_since) = vacant_since
            && is_takeover
        {
            incident.since = now.wall_at(vacant_since);
        }
        incident.ended = Some(now.wall);

        if loss.is_some() {
            // Lost data does not come back, so the alert is sent even during planned work, and
            // without the delay of a contact's `after`.
            for name in config.watch.notify.iter().filter(|it| config.active_contact(it).is_some())
            {
                incident.add_recipient(name, now.wall);
            }
        } else if !is_silenced && !self.roster.is_in_maintenance {
            incident.add_recipients_of_ended(config, now.wall);
        }
    }
}

/// Returns when an unreachable voter stopped cleanly, or else when it last responded.
fn absent_since(watch: &WatchRecord, voter: &KnownVoter, now: Now) -> WallTime {
    watch.stopped.get(&voter.name).copied().unwrap_or(now.wall_at(voter.silent_since()))
}

/// Returns whether an unreachable voter is still within the time allowed for a reboot.
///
/// This time is granted after the voter has stopped cleanly. It is also granted if this machine has
/// just booted and has not reached the voter yet, for example after a power cut.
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

/// Returns the text about the former master `name`, for whose cleanup `winner` waits.
pub(super) fn explain_wait(name: &Name, winner: &Name) -> Explanation {
    Explanation {
        reason: format!(
            "{name} has not cleaned up as master, so {winner} waits and starts nothing"
        ),
        advice: format!(
            "start quorate on {name} if it is stopped, and read its log; or clean up by hand, then \
             run quorate fence-confirm {name} on {winner}"
        ),
    }
}
