//! The `quorum` thread, which does the I/O for the alert about a lost quorum (M10). All decisions
//! are made by `QuorumWatch`.
//!
//! The thread works in rounds. The steps of a round are ordered to avoid duplicate alerts:
//!
//! 1. Exchange the alert with the peers, because one of them may already have sent it.
//! 2. Write the state to disk. After a crash, the node then knows that it may have sent the alert,
//!    and marks the next one as a possible repetition.
//! 3. Send the alert, even if the disk write has failed or is slow.

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fs, io};

use crossbeam_channel::bounded;
use log::Level;
use quorate_alerting::command::MonitorCommand;
use quorate_alerting::message::{ContactMessage, SendFailure};
use quorate_alerting::sending::quorum::{self, QuorumAlert, QuorumMemory, QuorumWatch};
use quorate_protocol::text::Name;
use quorate_system::atomic_file;
use quorate_system::clock::pause;
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};

use crate::contact::{self, SendContext, SendPurpose};
use crate::daemon::link::{LinkAnswer, LinkRequest};
use crate::daemon::service::Monitor;
use crate::daemon::{CommandError, events};

/// The pause between two rounds of the `quorum` thread.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a peer's response or for a disk write. It is short, so that a hung peer or
/// disk does not hold up an alert.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// How often the alert is sent again to receivers that let alerts expire.
const REFRESH_INTERVAL: Duration = Duration::from_mins(1);

/// The state of the `quorum` thread, which sends the alert about a lost quorum. The thread ends
/// when this node's [`QuorumMemory`] is empty, because nothing is then left to send or to hand over
/// to a master.
pub(super) struct QuorumAlerter {
    monitor: Arc<Monitor>,
    /// The state that is stored in quorum-alert.json. Only `store` sets it. It is `None` before the
    /// first write, and after a write that has failed or timed out. The file's content is then
    /// unknown, so `store` writes it again and `run` does not end.
    stored: Option<QuorumMemory>,
    /// The thread of a disk write that has timed out and may still be running. `store` starts no
    /// other write until that thread has finished.
    writer: Option<JoinHandle<()>>,
    /// The version of the alert that each peer was last sent and has responded to. Only `share`
    /// changes this list.
    shared: Vec<(Name, QuorumAlert)>,
    next_refresh: Deadline,
}

impl QuorumAlerter {
    pub(super) fn new(monitor: &Arc<Monitor>) -> Self {
        let monitor = Arc::clone(monitor);
        let next_refresh = Deadline::after(REFRESH_INTERVAL);
        Self { monitor, stored: None, writer: None, shared: Vec::new(), next_refresh }
    }

    /// Runs one round every `ROUND_INTERVAL`, until the alert state on disk is empty. A round
    /// shares the lost-quorum alert with the peers, sends it to the contacts, and hands it over to
    /// the master if there is one. The state is saved after each step, so that few steps are
    /// repeated after a restart.
    pub(super) fn run(mut self) {
        while self.stored != Some(QuorumMemory::default()) {
            // Learn first whether a peer has already sent the alert.
            self.share();

            let messages = self.monitor.decide_quorum(QuorumWatch::begin_attempts);
            self.store();

            for (message, failure) in self.send(messages) {
                self.log_outcome(&message, failure.as_ref());
                let now = self.monitor.now();
                lock(&self.monitor.watch.quorum).record_attempt(&message, failure.as_ref(), now);
            }
            self.store();

            // Share the alert again, so that the peers learn of the deliveries just made.
            self.share();
            self.refresh();
            self.hand_over();
            self.store();
            pause(ROUND_INTERVAL);
        }
    }

    fn log_outcome(&self, message: &ContactMessage, failure: Option<&SendFailure>) {
        let contact = &message.contact;
        match failure {
            // A successful connection test delivers no message, so there is nothing to log.
            None if message.only_connects => {}
            None if message.notices.iter().all(|it| it.incident.is_withdrawn) => {
                log::info!("notified {contact} that this node was removed");
            }
            None => self.monitor.driver.report_event(events::quorum_reported(contact)),
            Some(SendFailure { reason, .. }) => {
                repeated(
                    Level::Warn,
                    format!("cannot notify {contact} of the lost quorum: {reason}"),
                );
            }
        }
    }

    /// Exchanges the open alert with each peer that has not seen its current version.
    fn share(&mut self) {
        let peers: Vec<_> = self.monitor.watch.roster().peers().cloned().collect();
        self.shared.retain(|(peer, _)| peers.contains(peer));

        for peer in peers {
            // Read the alert again for each peer, because each response can change it.
            let Some(own) = self.monitor.watch.memory().open else { return };
            if self.shared.iter().any(|(known, alert)| *known == peer && *alert == own) {
                continue;
            }

            let request = LinkRequest::Quorum(Box::new(own.clone()));
            match self.monitor.ask(&peer, &request, &[], WAIT_MAX) {
                Ok((LinkAnswer::Quorum(Some(peer_alert)), _)) => {
                    self.monitor.merge_quorum_alert(peer_alert);
                }
                // The peer has no alert.
                Ok(_) => {}
                Err(why) => {
                    repeated(Level::Info, format!("cannot share the quorum alert: {why}"));
                    continue;
                }
            }

            self.shared.retain(|(known, _)| *known != peer);
            self.shared.push((peer, own));
        }
    }

    /// Writes the alert state to disk if it has changed. The write runs on another thread, because
    /// a failed disk could block it.
    fn store(&mut self) {
        let memory = self.monitor.watch.memory();
        let is_writing = self.writer.as_ref().is_some_and(|writer| !writer.is_finished());
        if is_writing || self.stored.as_ref() == Some(&memory) {
            return;
        }

        let (result, written) = bounded(1);
        let file = &self.monitor.watch.file;
        let path = file.clone();
        let content = memory.clone();
        // Ignore an error from `try_send`. The channel has room for the result, so an error only
        // means that `recv_timeout` below has already given up.
        let started = spawn("quorum-file", move || drop(result.try_send(write(&path, &content))));
        let outcome = started.and_then(|writer| {
            let outcome = written.recv_timeout(WAIT_MAX);
            // Remember a writer that has timed out, so that no second write starts while it is
            // running.
            self.writer = outcome.is_err().then_some(writer);
            outcome.unwrap_or(Err(io::ErrorKind::TimedOut.into()))
        });

        if let Err(error) = &outcome {
            let effect = "after a restart, an alert about the quorum may be repeated";
            repeated(Level::Warn, format!("cannot write {}: {error}; {effect}", file.display()));
        }
        self.stored = outcome.is_ok().then_some(memory);
    }

    /// Sends all messages in parallel and waits for them. Returns each message with its failure, or
    /// with `None` if it was delivered.
    fn send(&self, messages: Vec<ContactMessage>) -> Vec<(ContactMessage, Option<SendFailure>)> {
        let start = |message: &ContactMessage| {
            let monitor = Arc::clone(&self.monitor);
            let message = message.clone();
            spawn("alert", move || monitor.send_without_lease(&message))
        };
        let threads: Vec<_> = messages.iter().map(start).collect();
        let failures = threads.into_iter().map(|thread| match thread {
            Ok(thread) => thread.join().expect("a thread that panics ends the process"),
            Err(error) => Some(SendFailure::temporary(error.to_string())),
        });
        messages.into_iter().zip(failures).collect()
    }

    /// Sends the open alert again to the receivers that let alerts expire, if that is due.
    fn refresh(&mut self) {
        if !self.next_refresh.has_passed() {
            return;
        }
        self.next_refresh = Deadline::after(REFRESH_INTERVAL);

        let committed = self.monitor.committed();
        let Some(QuorumAlert { incident, .. }) = self.monitor.watch.memory().open else { return };
        let contacts = committed.monitoring().into_iter().flat_map(|settings| &settings.contacts);
        let notified = contacts.filter(|contact| {
            contact.needs_refresh()
                && incident.recipient(&contact.name).is_some_and(|it| it.told.is_some())
        });
        let messages = notified.map(|it| quorum::message(&incident, &it.name)).collect();

        for (message, failure) in self.send(messages) {
            if let Some(SendFailure { reason, .. }) = failure {
                repeated(
                    Level::Warn,
                    format!("alerts were not refreshed: {}: {reason}", message.contact),
                );
            }
        }
    }

    /// Hands the lost-quorum incidents that have ended over to the master, if there is one. The
    /// master records them and sends the recovery messages.
    fn hand_over(&self) {
        let memory = self.monitor.watch.memory();
        for incident in memory.ended {
            if !self.monitor.watch.roster().has_lease_owner() {
                continue;
            }

            let number = incident.number;
            match self.monitor.command(MonitorCommand::AdoptOutage(Box::new(incident))) {
                Ok(()) => {}
                Err(CommandError::Refused(why)) => {
                    log::warn!("cannot report the return of the quorum: {why}");
                }
                // No master has confirmed the command. Keep the incident, and try again in the next
                // round.
                Err(CommandError::Unavailable(_)) => return,
            }
            lock(&self.monitor.watch.quorum).forget(number);
        }
    }
}

impl Monitor {
    /// Sends a message about the lost quorum, and returns the failure if it was not delivered.
    fn send_without_lease(&self, message: &ContactMessage) -> Option<SendFailure> {
        let committed = self.committed();
        let found = committed.monitoring().and_then(|it| Some((it, it.contact(&message.contact)?)));
        let Some((settings, contact)) = found else {
            return Some(SendFailure::temporary("it was removed".into()));
        };

        let impact = self.impact_for(message);
        let context = self.send_context(settings, SendPurpose::Alert);
        // Send the lost-quorum alert only while there is no master. A master may appear while the
        // connection is being established, so `may_send` is called before each write.
        //
        // A node that was removed from the cluster sends one last message, which withdraws its
        // alert. That message may be sent even if there is a master.
        let is_withdrawal = message.notices.iter().all(|it| it.incident.is_withdrawn);
        let may_send = &|| is_withdrawal || !self.watch.roster().has_lease_owner();
        let context = SendContext { impact: impact.as_ref(), may_send, ..context };

        let outcome = contact::send(contact, message, &context);
        // The `1` is the number of notices in the message. `delivered` returns how many of them
        // arrived, so 0 means that sending has failed.
        if outcome.delivered(1) == 0 { outcome.failure().cloned() } else { None }
    }
}

/// Writes `memory` to `file`, or removes the file if `memory` is empty.
fn write(file: &Path, memory: &QuorumMemory) -> io::Result<()> {
    if *memory != QuorumMemory::default() {
        return atomic_file::replace(file, &serde_json::to_vec(memory)?, 0o600);
    }
    match fs::remove_file(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| atomic_file::sync(atomic_file::folder_of(file))),
    }
}
