//! Finds out what starts the daemon on this machine: the supplied service `quorate`, or an init
//! file of the user's own, which `quorate serve -- CMD` needs.
//!
//! The answer comes from the init system's files, because advice is needed most while the daemon is
//! down.

use std::fs;
use std::path::Path;

use quorate_runner::unit::Unit;
use quorate_settings::paths::{Paths, SYSTEM_CONFIG, SYSTEM_SOCKET};
use quorate_system::init::Init;

use crate::init_service::{self, DAEMON, InitService, RUNNER};

/// The words with which an init file runs a node other than the machine's default one.
const OTHER_NODE: [&str; 4] = ["--home", "QUORATE_HOME", "--state-dir", "QUORATE_STATE_DIR"];

/// What starts the daemon of this machine's default node.
#[derive(Clone, Debug)]
pub enum DaemonInit {
    /// The supplied service does, or nothing does yet.
    Supplied(Init),
    Own(OwnService),
    /// The daemon is started by hand, or in a way that is not recognized. The machine may have an
    /// init system nevertheless.
    Unknown(Option<Init>),
}

/// A service of the user's own that runs `quorate serve`.
#[derive(Clone, Debug)]
pub struct OwnService {
    pub init: Init,
    pub name: String,
    /// The lines of the init file that are not comments.
    pub code: String,
}

impl DaemonInit {
    pub(crate) fn find() -> Self {
        let supplied = InitService::find(DAEMON);
        let Some(init) = supplied.map(|it| it.init).or_else(init_service::running_init) else {
            return Self::Unknown(None);
        };
        if supplied.is_some_and(InitService::is_in_use) {
            return Self::Supplied(init);
        }

        match &own_services(init)[..] {
            // With a socket, something other than the supplied service has started the daemon.
            [] if !Path::new(SYSTEM_SOCKET).exists() => Self::Supplied(init),
            [own] if !OTHER_NODE.iter().any(|word| own.code.contains(word)) => {
                Self::Own(own.clone())
            }
            _ => Self::Unknown(Some(init)),
        }
    }

    pub(crate) fn init(&self) -> Option<Init> {
        match self {
            Self::Supplied(init) | Self::Own(OwnService { init, .. }) => Some(*init),
            Self::Unknown(init) => *init,
        }
    }
}

impl OwnService {
    pub(crate) fn unit(&self) -> Unit<'_> {
        Unit { init: self.init, name: &self.name }
    }

    /// Returns whether the daemon starts the service runner as its child. The supplied init files
    /// leave that to the init system, and so may a copy of them.
    pub(crate) fn has_child_runner(&self) -> bool {
        !self.code.contains("QUORATE_SERVICE_RUNNER=init")
    }
}

/// Returns the installed init service that starts the service runner of the node at `paths`. It
/// serves only the node of the system-wide node.yaml.
pub(crate) fn runner_of(paths: &Paths) -> Option<InitService> {
    if paths.config.path != Path::new(SYSTEM_CONFIG) || own_service_of(paths).is_some() {
        return None;
    }
    InitService::find(RUNNER)
}

/// Returns the user's own service, if it runs both the daemon and the service runner of the node at
/// `paths`.
pub(crate) fn own_service_of(paths: &Paths) -> Option<OwnService> {
    if paths.config.path != Path::new(SYSTEM_CONFIG) {
        return None;
    }
    match DaemonInit::find() {
        DaemonInit::Own(own) if own.has_child_runner() => Some(own),
        DaemonInit::Own(_) | DaemonInit::Supplied(_) | DaemonInit::Unknown(_) => None,
    }
}

/// Returns the services, other than the supplied one, whose init file runs `quorate serve`. A file
/// that this user cannot read is left out.
fn own_services(init: Init) -> Vec<OwnService> {
    let (directory, suffix) = match init {
        Init::Systemd => ("/etc/systemd/system", ".service"),
        Init::OpenRc => ("/etc/init.d", ""),
        Init::Runit => ("/etc/sv", ""),
    };

    let mut services = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let file_name = entry.file_name();
        let Some(name) = file_name.to_str().and_then(|it| it.strip_suffix(suffix)) else {
            continue;
        };
        let file = if init == Init::Runit { entry.path().join("run") } else { entry.path() };
        // `quorate.dpkg-old` and similar files are leftovers of the supplied service.
        if name.split('.').next() == Some(DAEMON) || !file.is_file() {
            continue;
        }

        let Ok(text) = fs::read_to_string(file) else { continue };
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let code = lines.collect::<Vec<_>>().join("\n");
        if runs_daemon(&code) {
            services.push(OwnService { init, name: name.to_owned(), code });
        }
    }
    services
}

/// Returns whether `serve` is the first argument of quorate in the `code` of an init file. OpenRC
/// has the program and its arguments in two variables.
fn runs_daemon(code: &str) -> bool {
    let words = code.split(|it: char| it.is_whitespace() || "=\"'\\".contains(it));
    let words: Vec<_> = words.filter(|word| !["", "command_args"].contains(word)).collect();
    words.windows(2).any(|pair| pair[0].rsplit('/').next() == Some("quorate") && pair[1] == "serve")
}
