//! Every voter resolves the names of the contacts' servers and reads their secret files before there
//! is anything to send: it may have to report that the name server or the file server is down.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use log::Level;
use quorate_alerting::record::NoticeKind;
use quorate_node::events::logger::repeated;
use quorate_probe::client::known_addresses::LastAnswers;
use quorate_probe::client::{Client, DeliveryFallbacks};
use quorate_probe::settings::transport::Transport;
use quorate_system::atomic_file;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};

use crate::contact::{SendPurpose, routes};
use crate::daemon::service::Monitor;
use crate::settings::Monitoring;
use crate::settings::contacts::TIMEOUT_DEFAULT;

/// The addresses in the state directory. After a power cut the name server may not come back.
const FILE: &str = "contact-addresses.json";
const REFRESH_EVERY: Duration = Duration::from_secs(3600);
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// When this node prepares next, and what it has stored.
pub(super) struct DeliveryPreparation {
    revision: u64,
    /// None while a thread is at it.
    due: Option<Deadline>,
    file: PathBuf,
    stored: LastAnswers,
    /// Until then only a new name is stored: some services change their addresses with each answer.
    next_write: Deadline,
}

impl DeliveryPreparation {
    /// Gives `fallbacks` the addresses that an earlier process has stored.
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
        Self { revision: 0, due: Some(Deadline::now()), file, stored, next_write: Deadline::now() }
    }
}

impl Monitor {
    /// Starts a preparation if one is due, or cluster.yaml has changed.
    pub(super) fn prepare_deliveries(self: &Arc<Self>) {
        let committed = self.committed();
        let Some(settings) = committed.monitoring() else { return };
        self.fallbacks.addresses.set_resolvers(&settings.resolvers);
        let mut state = lock(&self.preparation);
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
            Ok(_) => (state.revision, state.due) = (revision, None),
            Err(error) => repeated(Level::Warn, format!("cannot look the contacts up: {error}")),
        }
    }

    /// Returns the pause before the next time.
    fn prepare(&self, settings: &Monitoring) -> Duration {
        let context = &self.send_context(settings, SendPurpose::Probe);
        let of_contacts = settings.active_contacts().flat_map(|contact| {
            [NoticeKind::Down, NoticeKind::Up]
                .map(|kind| routes::of_contact(contact, kind, context))
        });
        let of_heartbeat = settings.heartbeat.iter().map(|it| routes::of_heartbeat(it, context));
        let all: Vec<_> = of_contacts.chain(of_heartbeat).collect();
        self.fallbacks.files.forget_unused();
        // A missing secret has a finding of its own.
        let mut pause = if all.iter().all(Result::is_ok) { REFRESH_EVERY } else { RETRY_AFTER };
        let hosts: BTreeSet<_> = all.iter().flatten().flatten().map(|it| it.first_hop()).collect();
        for host in hosts.into_iter().filter(|host| host.parse::<IpAddr>().is_err()) {
            let transport = &Transport::default();
            let deadline = Deadline::after(TIMEOUT_DEFAULT);
            let client = Client { context: context.probes, transport, deadline, guard: None };
            if let Err(error) = self.fallbacks.addresses.refresh(client, host) {
                repeated(Level::Info, format!("cannot resolve {host}, which alerts need: {error}"));
                pause = RETRY_AFTER;
            }
        }
        pause
    }

    fn store_addresses(&self) {
        let answers = self.fallbacks.addresses.answers();
        let state = lock(&self.preparation);
        let has_same_names = answers.keys().eq(state.stored.keys());
        if answers == state.stored || has_same_names && !state.next_write.has_passed() {
            return;
        }
        // The `monitor` thread takes this lock, and must not wait for the disk.
        let file = state.file.clone();
        drop(state);
        let bytes = serde_json::to_vec(&answers).expect("all keys are strings");
        match atomic_file::replace(&file, &bytes, 0o600) {
            Ok(()) => {
                let mut state = lock(&self.preparation);
                (state.stored, state.next_write) = (answers, Deadline::after(REFRESH_EVERY));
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
