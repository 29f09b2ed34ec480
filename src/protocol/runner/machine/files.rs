//! Orders the runner's file operations, and applies their results. The runner reads the service
//! files, and writes the record of started steps.
//!
//! Only one operation is in progress at a time (`Files::running`). `order_files` begins it. A read
//! ends in `define`, and a write in `note_stored`.
//!
//! A step with a `stop` may start only once it is recorded on disk. `Files::recorded` lists the
//! steps for which that is certain. So a step is added to this list only after the write has
//! succeeded, but is removed from it as soon as the write begins.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use core::time::Duration;

use super::{Machine, RecordAbsence, StoreFailure};
use crate::data::types::Moment;
use crate::runner::effects::{FileOrder, Observations, ServiceFiles};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::record::StepRecord;
use crate::runner::service::ServiceRun;

/// The pause before the runner retries a failed write of its record of started steps.
const STORE_RETRY_PAUSE: Duration = Duration::from_secs(1);

impl Machine {
    /// Orders the next file operation: a write of the record if one is due, otherwise a requested
    /// read of the service files.
    ///
    /// A failed write is retried until it succeeds, even if no step is waiting to start. Until then
    /// the node is ineligible to be master (R141).
    pub(super) fn order_files(&mut self, observed: &Observations, now: Moment) {
        let files = &mut self.files;
        if files.running.is_some() {
            return;
        }

        // Collect what the record should contain, and compare it with what is on disk.
        let steps = self.services.values().flat_map(ServiceRun::to_record);
        let confirmation = files.confirmation.unwrap_or(0);
        let failed_runs = self.services.iter().filter_map(|(name, service)| {
            let failed_run = service.failed_run.as_ref()?;
            Some((name, failed_run))
        });
        let trusted_checks = self
            .services
            .iter()
            .flat_map(|(name, service)| service.trusted_checks().map(move |step| (name, step)));
        let recorded_checks = files.recorded.trusted_checks.iter().map(|(name, step)| (name, step));
        // The record on disk includes the number of the operator's last `quorate fence-confirm`.
        // That number matters only for the steps in the record. So if the record lists no steps, do
        // not rewrite it just to update the number.
        let is_confirmation_current =
            confirmation == files.recorded.confirmation || files.recorded.steps.is_empty();
        let is_current = !observed.is_record_outdated
            && failed_runs.clone().eq(&files.recorded.failed_runs)
            && trusted_checks.clone().eq(recorded_checks)
            && steps.clone().eq(&files.recorded.steps)
            && is_confirmation_current;

        // Only a mutation test takes this branch.
        if steps.clone().next().is_none() && !keeps(RunnerRule::UnwritableRecord) {
            files.store_failure = None;
        }

        let is_due = match &files.store_failure {
            Some(failure) => now.may_have_reached(failure.retry_at),
            None => !is_current,
        };

        // If the record of started steps was lost, any step may have been started, and the new
        // record must list them all (R135). The steps are known only from the service files, so
        // wait until every file is valid.
        //
        // A master (`lease` is set) writes the record without waiting. Otherwise one invalid file
        // would keep all its services from starting.
        let is_complete = files.absence.is_none()
            && self.services.values().all(|it| !it.has_lost_record || self.lease.is_some());
        if is_due && is_complete {
            let failed_runs = failed_runs.map(|(name, it)| (name.clone(), it.clone())).collect();
            let trusted_checks =
                trusted_checks.map(|(name, step)| (name.clone(), step.clone())).collect();
            let steps = steps.cloned().collect();
            let record = StepRecord { steps, confirmation, failed_runs, trusted_checks };
            // Once the write completes, the disk lists only the steps in the new record. Treat all
            // other steps as unrecorded right away, so that none of them starts during the write.
            files.recorded.steps.retain(|it| record.steps.contains(it));
            files.running = Some(FileOrder::Store(record));
        } else if files.must_load {
            files.must_load = false;
            files.running = Some(FileOrder::Load);
            files.loading = self.situation.reloads;
        }

        self.effects.file.clone_from(&files.running);
    }

    /// Applies the service files that were just read. A service whose file is invalid keeps its
    /// previous definition.
    pub(super) fn define(&mut self, files: Result<ServiceFiles, String>, now: Moment) {
        // If the directory could not be read, treat the file of every known service as invalid.
        let mut files = files.unwrap_or_else(|why| {
            self.effects.errors.push(format!("{why}; the services stay as they are"));
            self.services.keys().map(|name| (name.clone(), Err(why.clone()))).collect()
        });

        let is_reload = self.has_loaded();
        self.files.loaded = Some(self.files.loading);
        let absence = self.files.absence.take();
        let has_lost_record =
            absence == Some(RecordAbsence::Lost) && keeps(RunnerRule::LostRecordStopsAll);
        self.files.running = None;

        // Create the services that are new.
        for name in files.keys() {
            self.services.entry(name.clone()).or_insert_with(|| {
                let mut service = ServiceRun::new(name);
                service.is_addition = is_reload;
                service.has_lost_record = has_lost_record;
                service
            });
        }

        self.with_round(&Observations::default(), now, |services, round| {
            for (name, service) in services {
                match files.remove(name) {
                    Some(Ok(definition)) => {
                        service.mistake = None;
                        service.define(Some(definition), round);
                    }
                    Some(Err(mistake)) => service.mistake = Some(mistake),
                    // The service's file was deleted.
                    None => {
                        service.mistake = None;
                        service.define(None, round);
                    }
                }
            }
        });
    }

    /// Handles the result of writing the record.
    pub(super) fn note_stored(&mut self, outcome: Result<(), String>, now: Moment) {
        let Some(FileOrder::Store(record)) = self.files.running.take() else { return };
        match outcome {
            Ok(()) => {
                self.files.recorded = record;
                self.files.store_failure = None;
            }
            Err(why) => {
                self.effects.errors.push(format!("{why}; nothing new is started"));
                self.files.store_failure =
                    Some(StoreFailure { reason: why, retry_at: now.after(STORE_RETRY_PAUSE) });
            }
        }
    }
}
