//! Terms that this machine used in a cluster that was given up, such as one that was recovered by
//! mistake. They are reported to the cluster to which it returned, which uses higher terms from
//! then on. A fencing token is therefore never used twice. The document names the term, and the
//! acting master stands for a later one.

use std::time::Duration;

use quorate_config::settings::yaml_edit::{self, YamlEdit, YamlEditError, YamlValue};
use quorate_config::wire::codes::{Code, Severity};
use quorate_config::wire::state_metadata::StateMetadata;
use quorate_protocol::durable::{Document, Durable};
use quorate_protocol::types::{ClusterId, Term};
use quorate_system::clock::pause;

use crate::core::driver::Driver;
use crate::events::DaemonEvent;
use crate::membership::propose::{self, EditFailure};
use crate::setup::recovery::old_states;
use crate::storage::disk_metadata::DiskMetadata;
use crate::storage::state_dir::StateDir;

/// The pause between attempts: there is no notification when an edit becomes possible.
const TRY_EVERY: Duration = Duration::from_secs(2);

/// The highest term in the old states of `directory` from a cluster with the same name, if it is
/// above all terms in `first`. A recovery changes the id but keeps the name.
pub(crate) fn in_old_states(directory: &StateDir, first: &Durable) -> Option<Term> {
    let config = &first.accepted.config;
    let highest = highest_under(&config.name, config.cluster, &old_states(directory));
    highest.filter(|term| *term > first.highest_term())
}

/// The highest term in `states` from clusters called `name`. The next master of `cluster` needs a
/// higher one. A term of `cluster` itself may be that of its current master.
pub fn highest_under(
    name: &str,
    cluster: ClusterId,
    states: &[(Durable, StateMetadata)],
) -> Option<Term> {
    let of_it = states.iter().filter(|(state, _)| &*state.accepted.config.name == name);
    let used = |(state, marks): &(Durable, StateMetadata)| {
        let own = u64::from(state.identity.cluster == cluster);
        let highest = Term(state.highest_term().0.saturating_sub(own));
        highest.max(marks.used_term.unwrap_or_default())
    };
    of_it.map(used).max()
}

/// Proposes the term until the cluster has passed `used`, wherever the master is; then it is
/// forgotten.
pub(crate) fn propose_term(driver: &Driver, disk_metadata: &DiskMetadata, used: Term) {
    loop {
        let document = driver.committed();
        let master = driver.status().master;
        // Without a master, what is known here may be outdated.
        let Some(master) = master else {
            pause(TRY_EVERY);
            continue;
        };
        if master.term > used || document.config.term >= used {
            return disk_metadata.forget_used_term();
        }
        let edited = naming(&document.body, used)
            .map_err(|error| EditFailure::Permanent(error.to_string()))
            .and_then(|body| {
                propose::propose_body(driver, &document, &body, "named a term that was used")
            });
        match edited {
            Ok(Document { revision, .. }) => report_term(
                driver,
                Severity::Info,
                format!(
                    "this machine has used term {used} in a cluster that was given up: written as \
                     revision {revision}; the next master has a higher one"
                ),
            ),
            Err(EditFailure::Permanent(why)) => {
                return report_term(
                    driver,
                    Severity::Warning,
                    format!(
                        "this machine has used term {used} in a cluster that was given up, which \
                         cannot be written: {why}. Run `quorate set term={used}`, or \
                         `quorate fence-check` refuses the master"
                    ),
                );
            }
            // The next attempt sees the current state.
            Err(EditFailure::Rejected(_) | EditFailure::Unknown) => {}
        }
        pause(TRY_EVERY);
    }
}

/// The document `body` with `term` in it, above the list of nodes, to which people append.
///
/// # Errors
/// The text can only be changed manually.
pub fn naming(body: &str, term: Term) -> Result<String, YamlEditError> {
    const NODES: &str = "\nnodes:";
    let is_there = body.lines().any(|line| line.starts_with("term:"));
    if is_there || !body.contains(NODES) {
        return yaml_edit::write(body, &[YamlEdit::at(&["term"], Some(YamlValue::Whole(term.0)))]);
    }
    Ok(body.replacen(NODES, &format!("\nterm: {term}{NODES}"), 1))
}

fn report_term(driver: &Driver, severity: Severity, message: String) {
    driver.report_event(DaemonEvent::new(Code::TermRaised, message).with_severity(severity));
}
