//! Reads the service files, and writes the record of what the runner has applied. A dedicated
//! thread does this, so that a hanging disk cannot delay the renewal of an address.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crossbeam_channel::{Receiver, Sender, bounded};
use log::Level;
use quorate_config::settings::service::{self, NAME_RULE, SERVICES_MAX, Service, Step};
use quorate_system::init::Init;
use quorate_system::poll::Waker;
use quorate_system::routes::{self, Gateway};
use quorate_system::thread::spawn;
use quorate_system::{atomic_file, trusted_path};

use crate::events::logger::repeated;
use crate::runner::examination::{self, InForce};
use crate::runner::record_file::{Applied, RecordFile};
use crate::runner::unit::{self, Unit};
use crate::storage::config_files;

/// The environment variable in which the runner's systemd unit, as shipped with quorate, passes its
/// own name.
const UNIT_VARIABLE: &str = "QUORATE_RUNNER_UNIT";

/// The definition of each service by name, or the error message if its file is invalid.
pub(super) type Definitions = BTreeMap<String, Result<Service, String>>;
/// The text of each service file, keyed by service name.
pub(super) type Texts = BTreeMap<String, String>;

#[derive(Debug)]
pub(super) enum FileJob {
    /// Read the service files. On a reload, `InForce` holds the services that are already loaded,
    /// so that a change which introduces an error can be rejected. It is `None` for the first load.
    Load(Option<InForce>),
    /// Write the record.
    Store(Applied),
}

#[derive(Debug)]
pub(super) enum FileResult {
    /// The result of `FileJob::Load`. `definitions` is an error if the directory cannot be read.
    Loaded { definitions: Result<Definitions, String>, texts: Texts, gateways: Vec<Gateway> },
    /// The result of `FileJob::Store`: the data that was to be written, and the outcome of the
    /// write.
    Stored(Applied, Result<(), String>),
}

/// The locations of the runner's files.
#[derive(Clone, Debug)]
pub(super) struct FileLocations {
    /// The directory with the service files.
    pub(super) services: PathBuf,
    /// The runner's state directory. It contains the file that lists what to clean up after a
    /// crash.
    pub(super) state: PathBuf,
    /// Whether node.yaml has a `position` command. If so, no service may have one.
    pub(super) node_has_position: bool,
}

/// The handle of the thread that accesses the files. The thread performs one job at a time.
#[derive(Debug)]
pub(super) struct FileThread {
    jobs: Sender<FileJob>,
    results: Receiver<FileResult>,
}

impl FileThread {
    pub(super) fn start(places: FileLocations, waker: Arc<Waker>) -> io::Result<Self> {
        let (jobs, queue) = bounded(1);
        let (done, results) = bounded(1);

        spawn("files", move || {
            let mut record = RecordFile::new(places.state.clone());
            for job in queue {
                if done.send(perform(job, &places, &mut record)).is_ok() {
                    waker.wake();
                }
            }
        })?;

        Ok(Self { jobs, results })
    }

    /// Starts `job`. The caller must have received the result of the previous job.
    pub(super) fn submit(&self, job: FileJob) {
        self.jobs.try_send(job).expect("the thread is idle, and never ends");
    }

    pub(super) fn result(&self) -> Option<FileResult> {
        self.results.try_recv().ok()
    }
}

fn perform(job: FileJob, places: &FileLocations, record: &mut RecordFile) -> FileResult {
    match job {
        FileJob::Store(applied) => {
            let outcome = record.write(&applied);
            FileResult::Stored(applied, outcome)
        }
        FileJob::Load(in_force) => {
            let mut texts = Texts::new();
            let mut definitions =
                load_with_texts(&places.services, places.node_has_position, &mut texts);

            if let (Ok(definitions), Some(in_force)) = (&mut definitions, &in_force) {
                examination::hold_back(definitions, in_force, &places.services);
            }

            if let (Ok(definitions), Ok(runner_unit)) = (&definitions, std::env::var(UNIT_VARIABLE))
                && let Err(why) = order_after_units(&runner_unit, definitions)
            {
                log::warn!("at shutdown, units may stop before their turn: {why}");
            }

            FileResult::Loaded { definitions, texts, gateways: gateways() }
        }
    }
}

/// Returns the gateways that this machine's routes use, or none if the routes cannot be read.
pub(super) fn gateways() -> Vec<Gateway> {
    routes::gateways()
        .inspect_err(|error| log::warn!("cannot list the gateways: {error}"))
        .unwrap_or_default()
}

/// Returns the names of the services in `directory`. Logs a warning for each YAML file that is
/// ignored.
pub fn names(directory: &Path) -> io::Result<BTreeSet<String>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
        entries => entries?,
    };

    let mut names = BTreeSet::new();
    for entry in entries {
        let file = entry?.file_name().to_string_lossy().into_owned();
        let path = directory.join(&file);
        let Some(name) = file.strip_suffix(".yaml").or(file.strip_suffix(".yml")) else { continue };

        if !service::is_name(name) {
            // Hidden files, such as an editor's temporary files, are ignored without a warning.
            if !file.starts_with('.') {
                repeated(Level::Warn, format!("{} is ignored: {NAME_RULE}", path.display()));
            }
        } else if path_of(directory, name) != path {
            // This file is NAME.yml, and NAME.yaml takes precedence.
            let path = path.display();
            repeated(Level::Warn, format!("{path} is ignored, since there is {name}.yaml"));
        } else {
            names.insert(name.to_owned());
        }
    }

    Ok(names)
}

/// Returns the path of a service's file. This is `NAME.yaml`, unless only `NAME.yml` exists.
pub fn path_of(directory: &Path, name: &str) -> PathBuf {
    let usual = directory.join(format!("{name}.yaml"));
    let short = directory.join(format!("{name}.yml"));
    if usual.symlink_metadata().is_err() && short.symlink_metadata().is_ok() {
        short
    } else {
        usual
    }
}

/// Reads and parses all service files in `directory`.
///
/// A node can have only one `position` command. `node_has_position` says that node.yaml already
/// defines it, in which case a service file that defines one is invalid.
pub(super) fn load(directory: &Path, node_has_position: bool) -> Result<Definitions, String> {
    load_with_texts(directory, node_has_position, &mut Texts::new())
}

/// Reads and parses all service files in `directory`, and stores their texts in `texts`.
fn load_with_texts(
    directory: &Path,
    node_has_position: bool,
    texts: &mut Texts,
) -> Result<Definitions, String> {
    let names = names(directory)
        .map_err(|error| format!("cannot read {}: {error}", directory.display()))?;

    // A node can have only one `position` command. The first file that defines one wins, and any
    // later file with one is rejected.
    let mut file_with_position = node_has_position.then(|| "node.yaml".to_owned());
    let mut definitions = Definitions::new();
    for name in names {
        let path = path_of(directory, &name);
        let service = read(&name, &path, texts).and_then(|service| {
            let path = path.display();
            if definitions.len() >= SERVICES_MAX {
                return Err(format!("{path}: a node can have at most {SERVICES_MAX} services"));
            }
            if let Some(other) = &file_with_position
                && service.position.is_some()
            {
                return Err(format!(
                    "{path}: {other} has a `position` too, and a node has only one: remove one"
                ));
            }
            Ok(service)
        });

        if service.as_ref().is_ok_and(|service| service.position.is_some()) {
            file_with_position = Some(format!("{name}.yaml"));
        }
        definitions.insert(name, service);
    }

    Ok(definitions)
}

/// Reads and parses the file of the service `name`, and stores its text in `texts`.
fn read(name: &str, path: &Path, texts: &mut Texts) -> Result<Service, String> {
    let file = path.display().to_string();
    trusted_path::check_owners(path).map_err(|why| format!("{file} is not used: {why}"))?;

    let text = config_files::read_if_there(path).map_err(|failure| failure.message)?;
    let text = texts.entry(name.to_owned()).or_insert(text.unwrap_or_default());
    service::parse(name, text, &file).map_err(|problem| service::public_error(name, text, &problem))
}

/// Writes a systemd drop-in that orders `runner_unit` after all the units that are listed in
/// service files.
///
/// At shutdown, systemd reverses that order, and stops the runner first. The runner can then stop
/// those units itself, in the right order.
fn order_after_units(runner_unit: &str, definitions: &Definitions) -> Result<(), String> {
    let mut text = String::from("[Unit]\n");
    let services = definitions.values().flatten();
    for step in services.flat_map(|service| service.run.iter().chain(&service.backup)) {
        let Step::Unit { name, .. } = step else { continue };
        // Append `.service` to a name without a unit type, as systemctl(1) does.
        let types =
            [".service", ".socket", ".mount", ".target", ".timer", ".path", ".swap", ".automount"];
        let suffix =
            if types.iter().any(|unit_type| name.ends_with(unit_type)) { "" } else { ".service" };
        text += &format!("After={name}{suffix}\n");

        match (Unit { init: Init::Systemd, name }).parts() {
            Ok(parts) => text.extend(parts.iter().map(|part| format!("After={part}\n"))),
            Err(why) => {
                log::warn!("at shutdown, parts of {name} may stop before their turn: {why}")
            }
        }
    }

    // Do not reload systemd if nothing has changed. A missing drop-in counts as an empty one.
    let path = Path::new("/run/systemd/system").join(format!("{runner_unit}.d/units.conf"));
    if fs::read_to_string(&path).unwrap_or_else(|_| "[Unit]\n".into()) == text {
        return Ok(());
    }

    fs::create_dir_all(atomic_file::folder_of(&path))
        .and_then(|()| atomic_file::replace(&path, text.as_bytes(), 0o644))
        .map_err(|error| format!("cannot write {}: {error}", path.display()))?;

    let has_reloaded = unit::succeeds(&["systemctl", "daemon-reload"])?;
    if has_reloaded { Ok(()) } else { Err("systemctl daemon-reload failed".into()) }
}
