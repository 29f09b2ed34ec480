//! Reports the programs of `quorate run --restart` that keep failing (R301), and finds the
//! consequences of a program that cannot be killed.

use quorate_wire::codes::Code;
use quorate_wire::findings::Finding;
use quorate_wire::programs::ProgramState;

use super::Assessment;

/// The topic of the finding that a node gave up mastership, because a hook or program kept failing.
pub const GAVE_UP: &str = "gave-up";

impl Assessment<'_> {
    pub(super) fn check_programs(&mut self) {
        let status = self.status;
        if status.suspended.is_some() {
            return;
        }

        for (name, program) in &status.failing_programs {
            let code = Code::ProgramDown;
            let finding = match program.state {
                ProgramState::Starting => {
                    Finding::risk(code, format!("{name} is starting again"), program.advice())
                        .with_detail(&format!(", after it kept failing on {}", program.node))
                }
                ProgramState::Retrying | ProgramState::Down | ProgramState::Missing => {
                    Finding::outage(code, format!("{name} is DOWN on all nodes"), program.advice())
                        .with_detail(&format!("; {}", program.description()))
                }
            };
            self.add(finding.about(name));
        }
    }

    /// Returns the finding about a failing program, if that explains `finding`. One node after the
    /// other gives up such a program, and an operator may stop its `quorate run` for the repair.
    pub(super) fn failing_program_behind(&self, finding: &Finding) -> Option<&Finding> {
        let status = self.status;
        let is_other_missing =
            status.missing_programs.iter().any(|name| !status.failing_programs.contains_key(name));
        let is_explained = finding.is_about(Code::HeldBack, GAVE_UP)
            || (finding.is(Code::ProgramNotRunning) && !is_other_missing);
        if is_explained { self.find(&[Code::ProgramDown]) } else { None }
    }

    /// Returns the finding about a refused kill on the node of `finding`, if that explains
    /// `finding`. Such a node cannot finish its term as master (R34).
    pub(super) fn refused_kill_behind(&self, finding: &Finding) -> Option<&Finding> {
        let consequences = [Code::CannotVote, Code::HeldBack, Code::RunnerDown, Code::NotUndone];
        if !finding.needs_action() || !consequences.into_iter().any(|code| finding.is(code)) {
            return None;
        }
        self.find_on(finding.node.as_deref()?, &[Code::KillRefused])
    }
}
