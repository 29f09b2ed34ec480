//! Prepares for sending alerts. Every voter resolves the host names of the contacts' servers and
//! reads the contacts' secret files in advance. It can then send an alert even if the name server
//! or the file server is down.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use log::Level;
use quorate_alerting::record::NoticeKind;
use quorate_probe::client::known_addresses::{LastAnswers, RECHECK_AFTER};
use quorate_probe::client::{Client, DeliveryFallbacks};
use quorate_probe::settings::transport::Transport;
use quorate_system::atomic_file;
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};

use crate::contact::{SendPurpose, routes};
use crate::daemon::service::Monitor;
use crate::settings::Monitoring;
use crate::settings::contacts::TIMEOUT_DEFAULT;

/// The file in the state directory that caches the resolved addresses of the contacts' servers.
/// After a power cut, the node can then send alerts even if the name server is still down.
const FILE: &str = "contact-addresses.json";
/// The interval at which the contacts' secret files are read and their host names resolved, as long
/// as that succeeds.
const REFRESH_EVERY: Duration = Duration::from_hours(1);
/// How soon to try again if a contact's secret file could not be read or its host name could not be
/// resolved.
const RETRY_AFTER: Duration = Duration::from_mins(1);

/// The state of this node's preparation for sending alerts. The node regularly reads the contacts'
/// secret files and resolves their host names in advance. This struct records when that is next
/// due, and which addresses are saved on disk.
pub(super) struct DeliveryPreparation {
    /// The revision of cluster.yaml for which the contacts' secret files were last read and their
    /// host names resolved. A new revision causes that to be done again.
    revision: u64,
    /// When to next read the contacts' secret files and resolve their host names. `None` while that
    /// is in progress.
    due: Option<Deadline>,
    /// The hosts of the contacts, whose names were looked up most recently.
    hosts: Vec<String>,
    file: PathBuf,
    /// The resolved addresses as they are currently saved in `file`.
    stored: LastAnswers,
    /// The earliest time at which `file` may be rewritten just because the addresses of a host have
    /// changed. Some hosts resolve to different addresses at every lookup, so this limits disk
    /// writes. An added or removed host name is written at once.
    next_write: Deadline,
}

impl DeliveryPreparation {
    /// Loads the resolved addresses of the contacts' servers that an earlier run of the daemon
    /// saved, and passes them to `fallbacks`.
    pub(super) fn load(state_dir: &Path, fallbacks: &DeliveryFallbacks) -> Self {
        let file = state_dir.join(FILE);
        let stored = match fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(LastAnswers::new()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        let stored = stored.unwrap_or_else(|error| {
            log::warn!("cannot read {}: {error}; the names are resolved again", file.display());
            LastAnswers::new()
        });

        fallbacks.addresses.restore(stored.clone());
        Self {
            revision: 0,
            due: Some(Deadline::now()),
            hosts: Vec::new(),
            file,
            stored,
            next_write: Deadline::now(),
        }
    }
}

impl Monitor {
    /// Starts reading the contacts' secret files and resolving their host names, if that is due or
    /// if cluster.yaml has changed.
    pub(super) fn prepare_deliveries(self: &Arc<Self>) {
        let committed = self.committed();
        let Some(settings) = committed.monitoring() else { return };
        self.fallbacks.addresses.set_resolvers(&settings.resolvers);

        let mut state = lock(&self.preparation);

        // A lookup can also fail in a delivery or a connection test. `quorate doctor` reports the
        // failure until the next lookup, so make that one soon.
        if state.hosts.iter().any(|host| self.fallbacks.addresses.failure(host).is_some()) {
            state.due = state.due.map(|due| due.min(Deadline::after(RECHECK_AFTER)));
        }

        let revision = committed.document.revision;
        let is_due = state.due.is_some_and(|due| due.has_passed() || state.revision != revision);
        if !is_due || !settings.config.watch.voters.contains(&self.node) {
            return;
        }

        let monitor = Arc::clone(self);
        let settings = Arc::clone(settings);
        let started = spawn("contact-names", move || {
            let pause = monitor.prepare(&settings);
            monitor.store_addresses();
            lock(&monitor.preparation).due = Some(Deadline::after(pause));
        });
        match started {
            Ok(_) => {
                state.revision = revision;
                state.due = None;
            }
            Err(error) => repeated(Level::Warn, format!("cannot look the contacts up: {error}")),
        }
    }

    /// Reads the contacts' secret files and resolves the host names of their servers. Returns how
    /// long to wait before doing so again.
    fn prepare(&self, settings: &Monitoring) -> Duration {
        let context = &self.send_context(settings, SendPurpose::Probe);
        // Compute the routes (the ways to reach the server) of each contact. As a side effect, this
        // loads the contact's secret files into the cache. Do it for both `Down` and `Up`, because
        // an alert and a recovery may go to different URLs.
        let of_contacts = settings.active_contacts().flat_map(|contact| {
            [NoticeKind::Down, NoticeKind::Up]
                .map(|kind| routes::of_contact(contact, kind, context))
        });
        let of_heartbeat = settings.heartbeat.iter().map(|it| routes::of_heartbeat(it, context));
        let route_lists: Vec<_> = of_contacts.chain(of_heartbeat).collect();
        self.fallbacks.files.forget_unused();

        // Retry soon if any contact's routes (the ways to reach its server) could not be built, for
        // example because a secret file is missing. The error is not logged here, because a missing
        // secret is reported separately.
        let mut pause =
            if route_lists.iter().all(Result::is_ok) { REFRESH_EVERY } else { RETRY_AFTER };

        // Resolve the first host of each route, which is a proxy or the server itself.
        let hosts: BTreeSet<_> =
            route_lists.iter().flatten().flatten().map(|it| it.first_hop()).collect();
        lock(&self.preparation).hosts = hosts.iter().map(ToString::to_string).collect();
        for host in hosts.into_iter().filter(|host| host.parse::<IpAddr>().is_err()) {
            let transport = &Transport::default();
            let deadline = Deadline::after(TIMEOUT_DEFAULT);
            let client = Client::new(context.probes, transport, deadline);
            if let Err(error) = self.fallbacks.addresses.refresh(client, host) {
                repeated(Level::Info, format!("cannot resolve {host}, which alerts need: {error}"));
                pause = RETRY_AFTER;
            }
        }
        pause
    }

    /// Writes the resolved addresses to disk if they have changed. An added or removed host name is
    /// written at once. A change of addresses alone is written at most once in `REFRESH_EVERY`.
    fn store_addresses(&self) {
        let answers = self.fallbacks.addresses.answers();
        let state = lock(&self.preparation);
        let has_same_names = answers.keys().eq(state.stored.keys());
        if answers == state.stored || (has_same_names && !state.next_write.has_passed()) {
            return;
        }

        // Release the lock before writing. The `monitor` thread takes it too, and must not wait for
        // the disk.
        let file = state.file.clone();
        drop(state);

        let bytes = serde_json::to_vec(&answers).expect("all keys are strings");
        match atomic_file::replace(&file, &bytes, 0o600) {
            Ok(()) => {
                let mut state = lock(&self.preparation);
                state.stored = answers;
                state.next_write = Deadline::after(REFRESH_EVERY);
            }
            Err(error) => {
                let effect = "after a restart, alerts need a name server";
                repeated(
                    Level::Warn,
                    format!("cannot write {}: {error}; {effect}", file.display()),
                );
            }
        }
    }
}
