//! Rotates this node's key while the cluster is running. A rotation that is interrupted at any step
//! resumes at the next start.
//!
//! The node switches to its new key only after all voters have accepted that key. The old key is
//! removed from cluster.yaml only after the switch. The node therefore always has a key that the
//! other nodes trust.
//!
//! 1. The new key is created as node.key.next.
//! 2. The new key is added to cluster.yaml as `next_key`.
//! 3. Every other voter accepts a session with the new key.
//! 4. The new key becomes node.key, and the old key becomes node.key.old.
//! 5. In cluster.yaml, the new key replaces `key`, and `next_key` is removed.
//! 6. node.key.old is deleted.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use log::Level;
use quorate_network::Network;
use quorate_network::keys::{KeyError, Keys};
use quorate_network::next_key::SpareKeys;
use quorate_protocol::backoff::Backoff;
use quorate_protocol::durable::Document;
use quorate_protocol::membership::Member;
use quorate_protocol::types::{NodeId, Pin};
use quorate_settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_wire::codes::Code;
use quorate_wire::control::{KeyReport, SCHEMA};
use quorate_wire::words::RotationState;

use crate::core::driver::Driver;
use crate::membership::propose;

/// The backoff between retries of a rotation step.
const RETRIES: Backoff = Backoff::from_millis(100, 2_000);
/// The maximum number of disconnected observers that the final message lists by name.
const AWAY_NAMED_MAX: usize = 8;
/// The backoff for reconnecting to voters that have not accepted this node's new key yet.
///
/// Each attempt interrupts the existing connection, so the delay grows to a minute. The attempts
/// can go on indefinitely: a voter may keep rejecting the `next_key`.
const OFFERS: Backoff = Backoff::from_millis(100, 60_000);

/// Manages the rotation of this node's key.
pub struct KeyRotation {
    driver: Arc<Driver>,
    network: Arc<Network>,
    /// The files of the next key and the old key.
    spare: SpareKeys,
    /// Held while the next key is created or made current, so that two simultaneous requests create
    /// only one key. It is never held together with `progress`.
    key_files_lock: Mutex<()>,
    /// Why the rotation is delayed, or the default value if it is not. Only the rotation thread
    /// writes this, after each step.
    progress: Mutex<RotationProgress>,
    /// Wakes the rotation thread, which waits on `woken`.
    wake: Sender<()>,
    woken: Receiver<()>,
}

impl std::fmt::Debug for KeyRotation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rotation").field("spare", &self.spare).finish_non_exhaustive()
    }
}

/// Why a key rotation is currently delayed. This is shown to the operator.
#[derive(Clone, Debug, Default)]
struct RotationProgress {
    /// The voters that have not accepted the new key yet.
    waits_for: Vec<String>,
    why: String,
}

/// The schedule for reconnecting to the voters that have not accepted this node's new key yet. Each
/// attempt offers them the new key.
struct Offers {
    /// When the next attempt is due.
    due: Deadline,
    /// The length of the pause that will follow the next attempt. It grows with each attempt.
    pause: Duration,
}

impl Offers {
    fn begin() -> Self {
        Self { due: Deadline::now(), pause: OFFERS.first }
    }

    /// Returns whether an attempt is due. If so, also schedules the next attempt.
    fn is_due(&mut self) -> bool {
        let is_due = self.due.has_passed();
        if is_due {
            self.due = Deadline::after(self.pause);
            self.pause = OFFERS.after(self.pause);
        }
        is_due
    }
}

/// The outcome of one step of the rotation.
enum RotationStep {
    /// No rotation is in progress.
    Idle,
    /// A step was completed, and the next step can follow immediately.
    Advanced,
    /// The next step has to wait.
    Wait(RotationProgress),
}

impl KeyRotation {
    /// Creates the key rotation for the node of `driver`. `spare` manages the files of the next and
    /// the old key.
    pub fn new(driver: &Arc<Driver>, network: &Arc<Network>, spare: SpareKeys) -> Self {
        let (wake, woken) = bounded(1);
        Self {
            driver: Arc::clone(driver),
            network: Arc::clone(network),
            spare,
            key_files_lock: Mutex::default(),
            progress: Mutex::default(),
            wake,
            woken,
        }
    }

    /// Begins a rotation, unless one is already in progress.
    ///
    /// # Errors
    /// Fails if the new key cannot be written, or if the key of an interrupted rotation cannot be
    /// read.
    pub fn begin(&self) -> Result<KeyReport, KeyError> {
        {
            let _guard = lock(&self.key_files_lock);

            // Begin a rotation by creating the next key, if it does not exist yet. An old key
            // without a next key means that the previous rotation is still finishing. In that case,
            // do not begin another one.
            let is_finishing = self.spare.has_old() && self.spare.next()?.is_none();
            if !is_finishing {
                self.spare.make_next()?;
            }
        }

        // A full channel is fine, because the thread re-reads the whole state when it wakes.
        self.wake.try_send(()).ok();
        self.report()
    }

    /// Returns the current key, and the progress of any rotation.
    pub fn report(&self) -> Result<KeyReport, KeyError> {
        let next = self.spare.next()?.map(|keys| keys.pin());
        let progress = lock(&self.progress).clone();
        let state = match (next, self.spare.has_old()) {
            (Some(_), _) => RotationState::MakingKnown,
            (None, true) => RotationState::TakingOutOld,
            (None, false) => RotationState::Settled,
        };
        let created_at =
            self.spare.made_ms().map(|ms| clock::wall_text_of(ms.saturating_mul(1_000_000)));

        Ok(KeyReport {
            schema: SCHEMA,
            node: self.driver.name().to_string(),
            key: fingerprint(self.network.present_pin()),
            made: created_at,
            next: next.map(fingerprint),
            state: state.into(),
            waits_for: progress.waits_for,
            why: progress.why,
        })
    }

    /// Runs the thread that advances rotations, including a rotation that began before the daemon
    /// started. Never returns.
    pub fn run(&self) {
        // `pause` is the delay before a step is retried. `offers` is the schedule for reconnecting
        // to voters with the new key. Both delays grow with each attempt. They are reset after each
        // completed step, and whenever an operator requests a rotation.
        let mut pause = RETRIES.first;
        let mut offers = Offers::begin();

        loop {
            // An error in the key files only delays the rotation. The step is retried.
            let step =
                self.step(&mut offers).unwrap_or_else(|error| wait(&error.to_string(), Vec::new()));

            let waited = match step {
                RotationStep::Advanced => {
                    pause = RETRIES.first;
                    offers = Offers::begin();
                    self.set_progress(RotationProgress::default());
                    continue;
                }
                RotationStep::Idle => {
                    self.set_progress(RotationProgress::default());
                    self.woken.recv().map_err(RecvTimeoutError::from)
                }
                RotationStep::Wait(progress) => {
                    self.set_progress(progress);
                    let waited = self.woken.recv_timeout(pause);
                    pause = RETRIES.after(pause);
                    waited
                }
            };

            match waited {
                // An operator has requested a rotation.
                Ok(()) => {
                    pause = RETRIES.first;
                    offers = Offers::begin();
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn set_progress(&self, progress: RotationProgress) {
        if !progress.why.is_empty() {
            let why = &progress.why;
            repeated(Level::Info, format!("the rotation of this node's key is delayed: {why}"));
        }
        *lock(&self.progress) = progress;
    }

    /// Determines from the key files and cluster.yaml how far the rotation has got, and performs
    /// the next step.
    ///
    /// | node.key.next | node.key.old | this node's entry in cluster.yaml | next step |
    /// |---|---|---|---|
    /// | missing | missing | any | none |
    /// | exists | any | does not list the new key | 2 |
    /// | exists | any | lists the new key | 3, then 4 |
    /// | missing | exists | has the old key as `key` | 5 |
    /// | missing | exists | has the new key as `key` | 6 |
    fn step(&self, offers: &mut Offers) -> Result<RotationStep, KeyError> {
        let next = self.spare.next()?;
        if next.is_none() && !self.spare.has_old() {
            return Ok(RotationStep::Idle);
        }

        let document = self.driver.committed();
        let Some(me) = document.config.members.find(self.driver.name()) else {
            return Ok(wait("cluster.yaml does not list this node", Vec::new()));
        };

        // The last part of a rotation: the next key has already become the current key, and only
        // the old key remains to be removed (steps 5 and 6).
        let Some(next) = next else { return self.remove_old_key(me, &document) };

        let is_announced = me.pins().any(|pin| pin == next.pin());
        if is_announced {
            self.switch_when_accepted(next, &document, offers)
        } else {
            Ok(self.announce_next_key(next.pin(), &document))
        }
    }

    /// Step 2: adds the new key to this node's entry in cluster.yaml, as `next_key`.
    fn announce_next_key(&self, next: Pin, document: &Document) -> RotationStep {
        let name = self.driver.name();
        let value = YamlValue::Text(fingerprint(next));
        let yaml_edits = [YamlEdit::of_node(name, "next_key", Some(value))];

        match propose::propose(&self.driver, document, &yaml_edits, "names its next key") {
            Ok(revision) => {
                log::info!("the next key of this node is SHA256:{next}, since revision {revision}");
                RotationStep::Advanced
            }
            Err(why) => wait(&why.to_string(), Vec::new()),
        }
    }

    /// Steps 3 and 4: switches to the key `next` once every other voter has accepted a session with
    /// it. Until then, keeps offering the key to the remaining voters.
    fn switch_when_accepted(
        &self,
        next: Keys,
        document: &Document,
        offers: &mut Offers,
    ) -> Result<RotationStep, KeyError> {
        let pin = next.pin();
        // Make new outgoing connections try the new key first. Open connections are not affected.
        self.network.offer_key(next);

        let others =
            document.config.members.voters().filter(|member| member.id != *self.driver.name());
        let waits_for: Vec<_> =
            others.filter(|member| !self.network.has_taken(&member.id, pin)).collect();
        if waits_for.is_empty() {
            let keys = {
                let _guard = lock(&self.key_files_lock);
                self.spare.advance()?
            };
            self.network.show_key(keys).expect("a key that was loaded can sign");
            log::info!("this node presents its new key SHA256:{pin} from now on");
            return Ok(RotationStep::Advanced);
        }

        // Reconnect to the remaining voters, because only a new connection can present the new key.
        if offers.is_due() {
            for member in &waits_for {
                self.network.offer_next(&member.id, pin);
            }
        }
        let names = waits_for.iter().map(|member| member.id.to_string()).collect();
        Ok(wait("not every voter knows the new key, as far as this node has seen", names))
    }

    /// Steps 5 and 6: replaces the old key in cluster.yaml by the current key. Once that is
    /// committed, deletes the old key's file.
    fn remove_old_key(&self, me: &Member, document: &Document) -> Result<RotationStep, KeyError> {
        let pin = self.network.present_pin();
        if me.pin == pin {
            self.spare.forget_old()?;
            self.report_rotated(me, pin, document);
            return Ok(RotationStep::Advanced);
        }

        let name = self.driver.name();
        let yaml_edits = [
            YamlEdit::of_node(name, "key", Some(YamlValue::Text(fingerprint(pin)))),
            YamlEdit::of_node(name, "next_key", None),
        ];
        match propose::propose(&self.driver, document, &yaml_edits, "took its old key out") {
            Ok(_) => Ok(RotationStep::Advanced),
            Err(why) => Ok(wait(&why.to_string(), Vec::new())),
        }
    }

    /// Reports the completed rotation as an event.
    fn report_rotated(&self, me: &Member, pin: Pin, document: &Document) {
        let name = &me.id;
        let mut message = format!("the key of {name} is SHA256:{pin} now; the old one is refused");

        // If this node is a voter, warn about disconnected observers, which may have missed its new
        // key. A returning observer learns the new keys from a voter whose key it still knows. That
        // becomes impossible once every voter has changed its key.
        let away = if me.votes() { self.observers_away(document) } else { Vec::new() };
        if !away.is_empty() {
            let named: Vec<&str> = away.iter().take(AWAY_NAMED_MAX).map(NodeId::as_str).collect();
            let more = if away.len() > named.len() { " and others" } else { "" };
            message.push_str(&format!(
                "; away now: {}{more}. An observer learns of it from a voter whose key it knows: \
                 let it come back before the last voter changes its key",
                named.join(", ")
            ));
        }

        self.driver.report_event(DaemonEvent::new(Code::KeyChanged, message));
    }

    /// Returns the observers that are not connected. They may not know the new key, because the
    /// rotation does not wait for them.
    fn observers_away(&self, document: &Document) -> Vec<NodeId> {
        let connections = self.driver.connections();
        let is_away = |member: &&Member| {
            let connection = connections.get(&member.id);
            !member.votes() && connection.is_none_or(|connection| !connection.is_connected())
        };
        document.config.members.all().filter(is_away).map(|member| member.id.clone()).collect()
    }
}

/// Returns a step that waits for the reason `why`. `waits_for` names the voters that delay it.
fn wait(why: &str, waits_for: Vec<String>) -> RotationStep {
    RotationStep::Wait(RotationProgress { waits_for, why: why.to_owned() })
}

fn fingerprint(pin: Pin) -> String {
    format!("SHA256:{pin}")
}
