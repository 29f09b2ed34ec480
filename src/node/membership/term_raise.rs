//! Writes a term that this machine has used in an abandoned cluster into cluster.yaml.
//! [`quorate_setup::used_terms`] explains why.

use std::time::Duration;

use quorate_protocol::durable::Document;
use quorate_protocol::types::Term;
use quorate_setup::used_terms::naming;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_storage::disk_metadata::DiskMetadata;
use quorate_system::clock::pause;
use quorate_wire::codes::{Code, Severity};

use crate::core::driver::Driver;
use crate::membership::propose::{self, EditFailure};

/// The pause between attempts to edit cluster.yaml. Polling is needed because there is no
/// notification when an edit becomes possible.
const TRY_EVERY: Duration = Duration::from_secs(2);

/// Makes the cluster's terms move past `used`, a term that this machine has used in an abandoned
/// cluster.
///
/// Asks the master to write `used` into cluster.yaml, which forces masters into a higher term.
/// Retries until cluster.yaml contains it, or until the master has a higher term anyway. Then
/// removes `used` from this node's metadata.
pub(crate) fn propose_term(driver: &Driver, disk_metadata: &DiskMetadata, used: Term) {
    loop {
        let document = driver.committed();
        let master = driver.status().master;
        // Without a master, this node's copy of cluster.yaml may be outdated, so wait.
        let Some(master) = master else {
            pause(TRY_EVERY);
            continue;
        };

        // The goal is a master whose term is higher than `used`. Stop if the current master has
        // such a term. Also stop if the key `term` in cluster.yaml is at least `used`, because that
        // key forces masters into a higher term.
        if master.term > used || document.config.term >= used {
            return disk_metadata.forget_used_term();
        }

        let edited = naming(&document.body, used)
            .map_err(|error| EditFailure::Permanent(error.to_string()))
            .and_then(|body| {
                propose::propose_body(driver, &document, &body, "named a term that was used")
            });
        match edited {
            // The edit has succeeded. The next iteration finds the term in cluster.yaml, and ends
            // the loop.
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
            // Retry. The next attempt starts from the cluster.yaml that is current by then.
            Err(EditFailure::Rejected(_) | EditFailure::Unknown) => {}
        }
        pause(TRY_EVERY);
    }
}

fn report_term(driver: &Driver, severity: Severity, message: String) {
    driver.report_event(DaemonEvent::new(Code::TermRaised, message).with_severity(severity));
}
