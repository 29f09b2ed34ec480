//! Starts the writers of everything that the daemon records besides its state: the acting log, the
//! history, the documents, the processes under mastership. Each has a thread of its own.

use std::io;
use std::sync::Arc;

use crate::daemon::core::document_queue::DocumentQueue;
use crate::daemon::core::driver::Driver;
use crate::daemon::documents::DocumentFiles;
use crate::daemon::events::acting_log;
use crate::daemon::events::history;
use crate::daemon::storage::state_dir::StateDir;
use crate::daemon::workload::survivors::Survivors;
use crate::settings::node::NodeSettings;
use crate::system::failure::{self, Failure};
use crate::system::thread::spawn;

/// Starts the acting log and its thread, if node.yaml has one.
pub(super) fn keep_acting_log(settings: &NodeSettings, driver: &Driver) -> Result<(), Failure> {
    let Some(path) = &settings.acting_log else { return Ok(()) };
    let (log, writer) = acting_log::open(path, &settings.id)?;
    driver.log_acting(log);
    spawn("acting-log", move || writer.run()).map(drop).map_err(|error| {
        Failure::of_system(failure::IO, "the system gives no thread for the acting log", &error)
    })
}

/// Starts the event history and its thread.
pub(super) fn keep_history(
    settings: &NodeSettings,
    directory: &StateDir,
    driver: &Driver,
) -> Result<(), Failure> {
    let failed = |error: io::Error| {
        Failure::of_system(failure::IO, "the system gives no thread for the history", &error)
    };
    let (history, writer) = history::of(&settings.id, directory.share().map_err(failed)?);
    driver.keep_history(history);
    spawn("history", move || writer.run()).map(drop).map_err(failed)
}

/// Starts the document files and their thread.
pub(super) fn keep_papers(directory: &StateDir, driver: &Arc<Driver>) -> Result<(), Failure> {
    let failed = |error: io::Error| {
        let what = "the system gives nothing to keep documents with";
        Failure::of_system(failure::IO, what, &error)
    };
    let document_queue = Arc::new(DocumentQueue::new().map_err(failed)?);
    let document_files = DocumentFiles::of(driver, directory, &document_queue).map_err(failed)?;
    driver.set_document_queue(&document_queue);
    spawn("documents", move || document_files.run()).map(drop).map_err(failed)
}

/// Starts the list of processes under mastership and its thread.
pub(super) fn keep_processes(
    directory: &StateDir,
    survivors: &Arc<Survivors>,
    driver: &Driver,
) -> io::Result<()> {
    let listener = Arc::clone(survivors);
    driver.on_acting(move |term| listener.record().set_term(term));
    let (directory, survivors) = (directory.share()?, Arc::clone(survivors));
    spawn("processes", move || survivors.record().run(&directory)).map(drop)
}
