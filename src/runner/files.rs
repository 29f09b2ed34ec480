//! Reads the service files, and writes the record of what the runner has applied. A dedicated
//! thread does this, so that a hanging disk cannot delay the renewal of an address.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crossbeam_channel::{Receiver, Sender, bounded};
use log::Level;
use quorate_settings::service::{self, NAME_RULE, SERVICES_MAX, Service, Step};
use quorate_settings::{config_files, main_service};
use quorate_system::atomic_file;
use quorate_system::init::Init;
use quorate_system::logger::repeated;
use quorate_system::poll::Waker;
use quorate_system::routes::{self, Gateway};
use quorate_system::thread::spawn;
use quorate_system::trusted_path::Owners;
use quorate_system::trusted_path::volume::{self, SharedTop};

use crate::examination::{self, InForce};
use crate::record_file::{Applied, RecordFile};
use crate::unit::{self, Unit};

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

/// Where the definitions of a node's services come from.
#[derive(Clone, Debug)]
pub(super) struct ServiceSources {
    /// The directory with the service files.
    pub(super) directory: PathBuf,
    pub(super) top: SharedTop,
    /// Whether node.yaml has a `position` command. If so, no service may have one.
    pub(super) node_has_position: bool,
    /// The service of the daemon's command line.
    pub(super) main: Option<Service>,
}

impl ServiceSources {
    /// Returns sources for a command that only inspects the files in `directory`, and runs none of
    /// them. A file is then loaded even if node.yaml would rule it out.
    pub(super) fn to_inspect(directory: &Path) -> Self {
        let directory = directory.to_owned();
        Self { directory, top: SharedTop::Accepted, node_has_position: false, main: None }
    }
}

/// The handle of the thread that accesses the files. The thread performs one job at a time.
#[derive(Debug)]
pub(super) struct FileThread {
    jobs: Sender<FileJob>,
    results: Receiver<FileResult>,
}

impl FileThread {
    pub(super) fn start(
        sources: ServiceSources,
        mut record: RecordFile,
        waker: Arc<Waker>,
    ) -> io::Result<Self> {
        let (jobs, queue) = bounded(1);
        let (done, results) = bounded(1);

        spawn("files", move || {
            for job in queue {
                if done.send(perform(job, &sources, &mut record)).is_ok() {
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

fn perform(job: FileJob, sources: &ServiceSources, record: &mut RecordFile) -> FileResult {
    match job {
        FileJob::Store(applied) => {
            let outcome = record.write(&applied);
            FileResult::Stored(applied, outcome)
        }
        FileJob::Load(in_force) => {
            let mut texts = Texts::new();
            let mut definitions = load_with_texts(sources, &mut texts);

            if let (Ok(definitions), Some(in_force)) = (&mut definitions, &in_force) {
                examination::hold_back(definitions, in_force, &sources.directory);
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

/// Fails if `directory` has a file for the service that the command line defines.
pub fn refuse_main_file(directory: &Path) -> Result<(), String> {
    let path = path_of(directory, main_service::NAME);
    if path.symlink_metadata().is_err() {
        return Ok(());
    }

    Err(format!(
        "both {} and the command line define the service main: delete or rename that file, or \
         leave out `-- CMD`",
        path.display()
    ))
}

pub(super) fn load(sources: &ServiceSources) -> Result<Definitions, String> {
    load_with_texts(sources, &mut Texts::new())
}

/// Returns the definitions of all services, and stores the texts of their files in `texts`.
fn load_with_texts(sources: &ServiceSources, texts: &mut Texts) -> Result<Definitions, String> {
    let directory = &sources.directory;
    let mut names = names(directory)
        .map_err(|error| format!("cannot read {}: {error}", directory.display()))?;
    names.extend(sources.main.iter().map(|main| main.name.clone()));

    // A node can have only one `position` command. The first service that defines one wins, and any
    // later service with one is rejected.
    let mut origin_of_position = sources.node_has_position.then(|| "node.yaml".to_owned());
    let mut definitions = Definitions::new();
    for name in names {
        let (origin, service) = match sources.main.as_ref().filter(|main| main.name == name) {
            Some(main) => {
                ("the command line".to_owned(), refuse_main_file(directory).map(|()| main.clone()))
            }
            None => {
                let path = path_of(directory, &name);
                (path.display().to_string(), read(&name, &path, sources.top, texts))
            }
        };

        let service = service.and_then(|service| {
            if definitions.len() >= SERVICES_MAX {
                return Err(format!("{origin}: a node can have at most {SERVICES_MAX} services"));
            }
            if let Some(other) = &origin_of_position
                && service.position.is_some()
            {
                return Err(format!(
                    "{origin}: {other} has a `position` too, and a node has only one: remove one"
                ));
            }
            Ok(service)
        });

        if service.as_ref().is_ok_and(|service| service.position.is_some()) {
            origin_of_position = origin.rsplit('/').next().map(str::to_owned);
        }
        definitions.insert(name, service);
    }

    Ok(definitions)
}

/// Reads and parses the file of the service `name`, and stores its text in `texts`.
fn read(name: &str, path: &Path, top: SharedTop, texts: &mut Texts) -> Result<Service, String> {
    let file = path.display().to_string();
    let opened = volume::open(path, Owners::of_this_process(), top)
        .map_err(|why| format!("{file} is not used: {why}"))?;

    let text = config_files::text_of(opened, &file).map_err(|failure| failure.message)?;
    let text = texts.entry(name.to_owned()).or_insert(text);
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
