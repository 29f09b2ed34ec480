//! Checks that there is exactly one master, and that its hooks have succeeded and its programs are
//! running.

use quorate_protocol::status::CurrentRole;
use quorate_settings::names;
use quorate_wire::codes::Code;
use quorate_wire::findings::{Finding, Weight};

use super::Assessment;

/// The codes of findings that can keep the voters from forming a majority.
pub(super) const AGAINST_MAJORITY: [Code; 4] =
    [Code::NodeSilent, Code::CannotVote, Code::LinkDead, Code::ClockOff];
/// How many periods of `dead_after` without a master are still considered a normal election.
const ELECTION_PERIODS: u64 = 4;

impl Assessment<'_> {
    /// Adds findings about former masters, a missing quorum, and a missing or stopping master.
    pub(super) fn check_master(&mut self) {
        let status = self.status;
        self.check_former_masters();

        // Report the missing quorum, unless `check_links` has already done so because this node is
        // cut off.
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
            let message = "Maintenance stops everything";
            let advice = "quorate maintenance off ends it";
            let finding = Finding::expected(Code::Suspended, message, advice);
            self.add(Finding { weight: Weight::Warning, ..finding });
        } else if let Some(what) = &status.stopping {
            let advice = "mastership moves when that has ended";
            self.add(Finding::expected(Code::MasterStopping, what, advice));
        } else if status.master.is_none() {
            self.add(self.no_master());
        }
    }

    /// Adds a finding for each former master that has not been fenced or has not cleaned up.
    fn check_former_masters(&mut self) {
        let status = self.status;
        for id in &status.unfenced {
            self.add_with_subject(id, self.not_fenced(id).on(id));
        }
        for id in &status.not_undone {
            self.add_with_subject(id, self.not_undone(id).on(id));
        }
    }

    /// Returns the finding that the former master `id` has not been fenced. The caller prefixes the
    /// message with the node's name.
    fn not_fenced(&self, id: &str) -> Finding {
        if let Some(finding) = self.winner_waits_for(Code::NotFenced, id) {
            return finding;
        }

        let confirm = self.confirmation(id);
        let advice = format!("if no fence hook succeeds, switch {id} off, then {confirm}");
        Finding::outage(Code::NotFenced, "may have been master, and has not been fenced", advice)
    }

    /// Returns a finding that says that the former master `id` has not cleaned up and may still
    /// hold resources. The caller puts the node's name in front of the finding's message.
    fn not_undone(&self, id: &str) -> Finding {
        if let Some(finding) = self.winner_waits_for(Code::NotUndone, id) {
            return finding;
        }

        let message = "may still be running its services";
        let confirm = self.confirmation(id);
        if !self.is_reachable(id) {
            let advice = format!("bring it back; or switch it off, then {confirm}");
            return Finding::outage(Code::NotUndone, message, advice);
        }

        let advice =
            format!("its log shows why its cleanup fails; or clean up by hand, then {confirm}");
        let cause = self.find_on(id, &[Code::CleanupFailed]);
        Finding::outage(Code::NotUndone, message, advice).because(cause)
    }

    /// Returns the finding about a former master for which the elected node waits.
    pub(super) fn awaited_holder(&self) -> Option<&Finding> {
        self.status.awaited.iter().find_map(|id| self.find_on(id, &[Code::NotUndone]))
    }

    fn is_reachable(&self, id: &str) -> bool {
        id == self.status.node || self.peers().any(|it| it.id == id && it.heard)
    }

    /// If the newly elected node is waiting for the former master `id` to clean up, returns a
    /// finding that says so. Otherwise returns `None`.
    fn winner_waits_for(&self, code: Code, id: &str) -> Option<Finding> {
        let status = self.status;
        if !status.awaited.iter().any(|it| it == id) {
            return None;
        }

        let winner = status.master.as_ref().map_or(&status.node, |it| &it.id);
        let message = format!("has not cleaned up, so {winner} waits and starts nothing");
        let repair = if self.is_reachable(id) {
            format!(
                "if that lasts, check that the service runner and the hooks of {id} run, and read \
                 its log"
            )
        } else {
            format!("start quorate on {id}, or reboot {id}")
        };
        let advice = format!("{repair}; or clean up by hand, then {}", self.confirmation(id));
        Some(Finding::outage(code, message, advice).with_title(format!("{id} has not cleaned up")))
    }

    /// Returns the advice to run `fence-confirm`, with which an operator confirms that nothing runs
    /// on `id`. The advice names the master, because only the master accepts that command.
    fn confirmation(&self, id: &str) -> String {
        let place = match &self.status.master {
            Some(master) => master.id.as_str(),
            None if self.status.role == CurrentRole::Winner => &self.status.node,
            None => "the next master",
        };
        format!("run quorate fence-confirm {id} on {place}")
    }

    /// Returns the finding that there is no master, with the most specific explanation available.
    fn no_master(&self) -> Finding {
        let status = self.status;
        let code = Code::NoMaster;

        let cause = self.find(&[Code::NoQuorum, Code::NotFenced]).or(self.awaited_holder());
        if cause.is_some() {
            return Finding::outage(code, "there is no master", "remove the cause").because(cause);
        }

        if let Some(why) = &status.ranking.lag_blocker {
            let advice =
                "bring the last master back, or accept the loss: quorate transfer NODE --force";
            return Finding::outage(code, "No master", advice).with_detail(&format!(": {why}"));
        }

        if !status.ranking.automatic {
            let setting =
                if status.has_maintenance() { "maintenance" } else { "auto_failover: false" };
            let message = format!("No master, and {setting} prevents a new one");
            let candidate = status.ranking.nodes.iter().find(|node| node.rank.is_some());
            let advice = format!("run quorate transfer {}", candidate.map_or("NODE", |it| &it.id));
            return Finding::outage(code, message, advice);
        }

        // It is normal to have no master for a short time during an election, or just after the
        // daemon has started.
        let has_waited = status.since_ms >= ELECTION_PERIODS * status.dead_after_ms;
        let is_in_quiet_period = status.quiet_left_ms.is_some();
        if !has_waited || is_in_quiet_period {
            let finding = Finding::risk(code, "No master yet", "wait a moment");
            return finding.with_detail(": an election is under way");
        }

        let finding = match status.blockers.first() {
            Some(why) => Finding::outage(code, "No master", "quorate explain who shows each node")
                .with_detail(&format!(": {why}")),
            None => {
                Finding::outage(code, "No master", "quorate events shows why no election succeeds")
            }
        };
        finding.because(self.find(&AGAINST_MAJORITY).filter(|it| it.needs_action()))
    }

    /// Adds findings if the `master` hook has not succeeded in the current term, or if required
    /// programs are not running on the master.
    pub(super) fn check_setup(&mut self) {
        let status = self.status;
        let Some(master) = &status.master else { return };
        if status.stopping.is_some() {
            return;
        }

        let id = &master.id;
        // The hook named `master` must succeed again after each election. `hooks_term` is the
        // election term in which the hook last succeeded on node `id`, or `None` if that node has
        // no such hook.
        let hooks_term = self.reports.get(id).and_then(|it| it.hooks_term);
        if hooks_term.is_some_and(|it| it != master.term) {
            let message = format!("the `master` hook has not succeeded on {id}");
            let advice = format!("if that lasts, read the log of {id}");
            let finding = match self.find_on(id, &[Code::HookBroken]) {
                Some(cause) => {
                    Finding::outage(Code::NotSetUp, message, advice).because(Some(cause))
                }
                None => Finding::risk(Code::NotSetUp, format!("{message} yet"), advice)
                    .because(self.awaited_holder()),
            };
            self.add(finding.on(id));
        }

        if !status.missing_programs.is_empty() {
            let message = names::missing_programs(&status.missing_programs, id);
            let advice = format!(
                "start its service; if it was removed, run quorate forget-programs on {id}"
            );
            self.add(Finding::outage(Code::ProgramNotRunning, message, advice).on(id));
        } else if let Some(finding) = self.run_that_only_followers_have(id) {
            self.add(finding);
        }
    }

    /// Returns an outage if followers wait in `quorate run`, and `master` has none (R334).
    fn run_that_only_followers_have(&self, master: &str) -> Option<Finding> {
        if self.reports.get(master)?.has_run != Some(false) {
            return None;
        }
        let waiting = self.reports.iter().filter(|(id, report)| {
            report.has_run == Some(true) && super::is_voter(self.status, id)
        });
        let waiting: Vec<_> = waiting.map(|(id, _)| id.as_str()).collect();
        let successor = waiting.first()?;

        let message = format!("the program of quorate run is not running on {master}");
        let advice = format!(
            "start it on {master}, with --restart, or run quorate transfer {successor}. If it is \
             not needed, end the waiting commands"
        );
        let finding = Finding::outage(Code::ProgramNotRunning, message, advice).on(master);
        Some(finding.with_detail(&format!("; it waits in vain on {}", names::listed(&waiting))))
    }
}
