//! Whether there is exactly one master, whose hooks and programs are in place.

use super::Assessment;
use crate::settings::names;
use crate::wire::codes::Code;
use crate::wire::findings::{Finding, Weight};
use quorate_protocol::status::CurrentRole;

/// What keeps voters from forming a majority.
pub(super) const AGAINST_MAJORITY: [Code; 4] =
    [Code::NodeSilent, Code::CannotVote, Code::LinkDead, Code::ClockOff];

impl Assessment<'_> {
    pub(super) fn check_master(&mut self) {
        let status = self.status;
        self.check_former_masters();
        if !status.quorum.ok && self.find(&[Code::NoQuorum]).is_none() {
            let message = format!(
                "{} is connected to {}, but the quorum is {}",
                status.node,
                names::count(status.quorum.have, "voter"),
                status.quorum.need
            );
            let advice = "restore the missing nodes and links; do not change the number of voters";
            let cause = self.find(&AGAINST_MAJORITY).filter(|it| it.needs_action());
            self.add(Finding::outage(Code::NoQuorum, message, advice).because(cause));
        }
        if status.suspended.is_some() {
            let (message, advice) =
                ("Maintenance stops everything", "quorate maintenance off ends it");
            let finding = Finding::expected(Code::Suspended, message, advice);
            self.add(Finding { weight: Weight::Warning, ..finding });
        } else if let Some(what) = &status.stopping {
            let advice = "mastership moves when that has ended";
            self.add(Finding::expected(Code::MasterStopping, what, advice));
        } else if status.master.is_none() {
            self.add(self.no_master());
        }
    }

    fn check_former_masters(&mut self) {
        let status = self.status;
        // Only the master accepts the confirmation.
        let place = match &status.master {
            Some(master) => format!(" on {}", master.id),
            None if status.role == CurrentRole::Winner => format!(" on {}", status.node),
            None => " on the next master".to_owned(),
        };
        let waiting = |id: &String| {
            let winner = status.master.as_ref().map_or(&status.node, |it| &it.id);
            let message = format!("has not cleaned up, so {winner} waits and starts nothing");
            let advice = format!(
                "if that lasts, check that the service runner and the hooks of {id} run, and read \
                 its log; or clean up by hand, then run quorate fence-confirm {id}{place}"
            );
            status.awaited.contains(id).then_some((message, advice))
        };
        for id in &status.unfenced {
            let message = "may have been master, and has not been fenced".to_owned();
            let advice = format!(
                "if no fence hook succeeds, switch {id} off, then run quorate fence-confirm {id}{place}"
            );
            let (message, advice) = waiting(id).unwrap_or((message, advice));
            self.add_with_subject(id, Finding::outage(Code::NotFenced, message, advice).on(id));
        }
        for id in &status.not_undone {
            let is_alive =
                *id == status.node || status.peers.iter().any(|it| it.id == *id && it.heard);
            let remedy = match is_alive {
                true => "its log shows why its cleanup fails; or clean up by hand",
                false => "bring it back; or switch it off",
            };
            let message = "may still be running its services".to_owned();
            let advice = format!("{remedy}, then run quorate fence-confirm {id}{place}");
            let (message, advice) = waiting(id).unwrap_or((message, advice));
            let cause = self.found.iter().find(|it| it.is(Code::CleanupFailed) && it.is_on(id));
            let cause = cause.filter(|_| is_alive && !status.awaited.contains(id));
            let finding = Finding::outage(Code::NotUndone, message, advice);
            self.add_with_subject(id, finding.on(id).because(cause));
        }
    }

    fn no_master(&self) -> Finding {
        let status = self.status;
        let lack = |message: &str, advice: &str| Finding::outage(Code::NoMaster, message, advice);
        let awaited = status.awaited.iter().find_map(|id| self.find_on(id, &[Code::NotUndone]));
        let cause = self.find(&[Code::NoQuorum, Code::NotFenced]).or(awaited);
        let has_waited = status.since_ms >= 4 * status.dead_after_ms;
        if cause.is_some() {
            lack("there is no master", "remove the cause").because(cause)
        } else if let Some(why) = &status.ranking.lag_blocker {
            let advice =
                "bring the last master back, or accept the loss: quorate transfer NODE --force";
            lack(&format!("No master: {why}"), advice)
        } else if !status.ranking.automatic {
            let setting =
                if status.has_maintenance() { "maintenance" } else { "auto_failover: false" };
            let heir = status.ranking.nodes.iter().find(|node| node.rank.is_some());
            let advice = format!("run quorate transfer {}", heir.map_or("NODE", |it| &it.id));
            lack(&format!("No master, and {setting} prevents a new one"), &advice)
        } else if !has_waited || status.quiet_left_ms.is_some() {
            Finding::risk(
                Code::NoMaster,
                "No master yet: an election is under way",
                "wait a moment",
            )
        } else {
            let finding = match status.blockers.first() {
                Some(why) => {
                    lack(&format!("No master: {why}"), "quorate explain who shows each node")
                }
                None => lack("No master", "quorate events shows why no election succeeds"),
            };
            finding.because(self.find(&AGAINST_MAJORITY).filter(|it| it.needs_action()))
        }
    }

    /// Whether the hooks and programs of the master are in place.
    pub(super) fn check_setup(&mut self) {
        let status = self.status;
        let Some(master) = status.master.as_ref().filter(|_| status.stopping.is_none()) else {
            return;
        };
        let id = &master.id;
        if self.reports.get(id).and_then(|it| it.hooks_term).is_some_and(|it| it != master.term) {
            let message = format!("the `master` hook has not succeeded on {id}");
            let advice = format!("if that lasts, read the log of {id}");
            let finding = match self.find_on(id, &[Code::HookBroken]) {
                Some(cause) => {
                    Finding::outage(Code::NotSetUp, message, advice).because(Some(cause))
                }
                None => Finding::risk(Code::NotSetUp, format!("{message} yet"), advice),
            };
            self.add(finding.on(id));
        }
        if !status.missing_programs.is_empty() {
            let message = names::missing_programs(&status.missing_programs, id);
            let advice = format!(
                "start its service; if it was removed, run quorate forget-programs on {id}"
            );
            self.add(Finding::outage(Code::ProgramNotRunning, message, advice).on(id));
        }
    }
}
