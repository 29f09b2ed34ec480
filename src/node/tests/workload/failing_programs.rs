//! Tests of how the masters follow a program of `quorate run --restart` that keeps failing.

use quorate_protocol::types::Term;
use quorate_wire::programs::ProgramState;
use quorate_wire::run_session::ProgramHealth;

use crate::workload::failing_programs::{FailureRecord, MasterPrograms};

fn failing() -> ProgramHealth {
    ProgramHealth::Failing("it exited with code 1".into())
}

impl FailureRecord {
    /// Lets the master of `term` update the record, and returns the state of `worker`.
    fn after(&mut self, term: u64, connected: &[(&str, ProgramHealth)]) -> Option<ProgramState> {
        let absent = if connected.is_empty() { vec!["worker".to_owned()] } else { Vec::new() };
        let connected: Vec<_> =
            connected.iter().map(|(name, it)| ((*name).into(), it.clone())).collect();
        let master = MasterPrograms {
            node: "alpha",
            term: Term(term),
            connected: &connected,
            absent: &absent,
        };

        *self = self.next(&master);
        assert_eq!(self.next(&master), *self, "the same reports cause a second commit");
        self.programs.get("worker").map(|it| it.state)
    }
}

/// R301
#[test]
fn a_program_that_works_on_the_next_master_is_never_down() {
    let mut record = FailureRecord::default();
    assert_eq!(record.after(1, &[("worker", failing())]), Some(ProgramState::Retrying));
    assert_eq!(
        record.after(1, &[("worker", ProgramHealth::Starting)]),
        Some(ProgramState::Retrying)
    );
    assert_eq!(
        record.after(2, &[("worker", ProgramHealth::Starting)]),
        Some(ProgramState::Starting)
    );

    record.after(2, &[("worker", ProgramHealth::Working)]);
    assert_eq!(record, FailureRecord::default());
}

/// R301
#[test]
fn a_program_is_down_if_it_fails_on_the_next_master_or_no_node_takes_over() {
    for (term, health) in [(2, failing()), (1, ProgramHealth::Down(String::new()))] {
        let mut record = FailureRecord::default();
        record.after(1, &[("worker", failing())]);
        assert_eq!(record.after(term, &[("worker", health)]), Some(ProgramState::Down));
    }
}

/// R301
#[test]
fn only_the_program_itself_or_its_renamed_release_can_recover() {
    use ProgramHealth::{Starting, Working};

    let mut record = FailureRecord::default();
    record.after(1, &[("worker", failing())]);
    assert!(record.after(2, &[]).is_some());
    assert!(record.after(2, &[("worker", Starting), ("mailer", Working)]).is_some());
    assert!(record.after(2, &[("worker", Starting), ("worker", Working)]).is_some());
    assert!(record.after(2, &[("worker-2", Starting), ("mailer", Working)]).is_some());
    assert!(record.after(2, &[("worker-2", Working), ("mailer", Working)]).is_none());
}
