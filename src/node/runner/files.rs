//! The runner's files: the service files, and the record of what it has applied. A thread of its
//! own reads and writes them, so that a disk that hangs does not delay the renewal of an address.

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

/// Set by the shipped systemd unit of the runner, to its name.
const UNIT_VARIABLE: &str = "QUORATE_RUNNER_UNIT";

/// Each service by name, or what is wrong with its file.
pub(super) type Definitions = BTreeMap<String, Result<Service, String>>;
/// The text of each service file, by the name of its service.
pub(super) type Texts = BTreeMap<String, String>;

#[derive(Debug)]
pub(super) enum FileJob {
    /// At the first one, nothing is in force.
    Load(Option<InForce>),
    Store(Applied),
}

#[derive(Debug)]
pub(super) enum FileResult {
    Loaded { definitions: Result<Definitions, String>, texts: Texts, gateways: Vec<Gateway> },
    Stored(Applied, Result<(), String>),
}

/// Where the files are.
#[derive(Clone, Debug)]
pub(super) struct FilePlaces {
    pub(super) services: PathBuf,
    pub(super) state: PathBuf,
    pub(super) node_has_position: bool,
}

/// The thread. It does one job at a time.
#[derive(Debug)]
pub(super) struct FileThread {
    jobs: Sender<FileJob>,
    results: Receiver<FileResult>,
}

impl FileThread {
    pub(super) fn start(places: FilePlaces, waker: Arc<Waker>) -> io::Result<Self> {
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

    pub(super) fn submit(&self, job: FileJob) {
        self.jobs.try_send(job).expect("the thread is idle, and never ends");
    }

    pub(super) fn result(&self) -> Option<FileResult> {
        self.results.try_recv().ok()
    }
}

fn perform(job: FileJob, places: &FilePlaces, record: &mut RecordFile) -> FileResult {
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
            if let (Ok(definitions), Ok(own)) = (&definitions, std::env::var(UNIT_VARIABLE))
                && let Err(why) = order_after_units(&own, definitions)
            {
                log::warn!("at shutdown, units may stop before their turn: {why}");
            }
            FileResult::Loaded { definitions, texts, gateways: gateways() }
        }
    }
}

pub(super) fn gateways() -> Vec<Gateway> {
    routes::gateways()
        .inspect_err(|error| log::warn!("cannot list the gateways: {error}"))
        .unwrap_or_default()
}

/// The names of the services in `directory`. Other files that look like service files are logged.
pub fn names(directory: &Path) -> io::Result<BTreeSet<String>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
        entries => entries?,
    };
    let mut names = BTreeSet::new();
    for entry in entries {
        let file = entry?.file_name().to_string_lossy().into_owned();
        let path = directory.join(&file);
        match file.strip_suffix(".yaml").or(file.strip_suffix(".yml")) {
            Some(name) if service::is_name(name) && path_of(directory, name) != path => {
                let path = path.display();
                repeated(Level::Warn, format!("{path} is ignored, since there is {name}.yaml"));
            }
            Some(name) if service::is_name(name) => drop(names.insert(name.to_owned())),
            Some(_) if !file.starts_with('.') => {
                repeated(Level::Warn, format!("{} is ignored: {NAME_RULE}", path.display()));
            }
            Some(_) | None => {}
        }
    }
    Ok(names)
}

/// The file of a service: `NAME.yaml`, unless there is only `NAME.yml`.
pub fn path_of(directory: &Path, name: &str) -> PathBuf {
    let [usual, short] = ["yaml", "yml"].map(|suffix| directory.join(format!("{name}.{suffix}")));
    if usual.symlink_metadata().is_err() && short.symlink_metadata().is_ok() {
        short
    } else {
        usual
    }
}

pub(super) fn load(directory: &Path, node_has_position: bool) -> Result<Definitions, String> {
    load_with_texts(directory, node_has_position, &mut Texts::new())
}

fn load_with_texts(
    directory: &Path,
    node_has_position: bool,
    texts: &mut Texts,
) -> Result<Definitions, String> {
    let names = names(directory)
        .map_err(|error| format!("cannot read {}: {error}", directory.display()))?;
    let mut position = node_has_position.then(|| "node.yaml".to_owned());
    let mut definitions = Definitions::new();
    for name in names {
        let path = path_of(directory, &name);
        let service = read(&name, &path, texts).and_then(|service| match &position {
            _ if definitions.len() >= SERVICES_MAX => {
                Err(format!("{}: a node can have at most {SERVICES_MAX} services", path.display()))
            }
            Some(other) if service.position.is_some() => Err(format!(
                "{}: {other} has a `position` too, and a node has only one: remove one",
                path.display()
            )),
            Some(_) | None => Ok(service),
        });
        if service.as_ref().is_ok_and(|it| it.position.is_some()) {
            position = Some(format!("{name}.yaml"));
        }
        definitions.insert(name, service);
    }
    Ok(definitions)
}

fn read(name: &str, path: &Path, texts: &mut Texts) -> Result<Service, String> {
    let file = path.display().to_string();
    trusted_path::check_owners(path).map_err(|why| format!("{file} is not used: {why}"))?;
    let text = config_files::read_if_there(path).map_err(|failure| failure.message)?;
    let text = texts.entry(name.to_owned()).or_insert(text.unwrap_or_default());
    service::parse(name, text, &file).map_err(|problem| service::public_error(name, text, &problem))
}

/// Orders the unit `own` after the units that services control, so that systemd leaves them to the
/// runner at shutdown.
fn order_after_units(own: &str, definitions: &Definitions) -> Result<(), String> {
    let mut text = String::from("[Unit]\n");
    for step in definitions.values().flatten().flat_map(|it| it.run.iter().chain(&it.backup)) {
        let Step::Unit { name, .. } = step else { continue };
        // As systemctl(1) does, for a name without the suffix of a unit type.
        let types =
            [".service", ".socket", ".mount", ".target", ".timer", ".path", ".swap", ".automount"];
        let suffix = if types.iter().any(|it| name.ends_with(it)) { "" } else { ".service" };
        text += &format!("After={name}{suffix}\n");
        match (Unit { init: Init::Systemd, name }).parts() {
            Ok(parts) => text.extend(parts.iter().map(|part| format!("After={part}\n"))),
            Err(why) => {
                log::warn!("at shutdown, parts of {name} may stop before their turn: {why}")
            }
        }
    }
    let path = Path::new("/run/systemd/system").join(format!("{own}.d/units.conf"));
    if fs::read_to_string(&path).unwrap_or_else(|_| "[Unit]\n".into()) == text {
        return Ok(());
    }
    fs::create_dir_all(atomic_file::folder_of(&path))
        .and_then(|()| atomic_file::replace(&path, text.as_bytes(), 0o644))
        .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    unit::succeeds(&["systemctl", "daemon-reload"])?
        .then_some(())
        .ok_or_else(|| "systemctl daemon-reload failed".into())
}
