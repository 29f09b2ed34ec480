//! Rotates this node's key while the cluster runs, and resumes after an interruption at any step.
//!
//! A new key is used only once all voters have accepted it, and the old one is removed from the
//! document only once this node uses the new one. The node therefore always has a key that the
//! others trust.
//!
//! ```text
//!  node.key.next ─► document: next_key ─► every other voter accepted a session with it
//!    ─► it becomes node.key ─► document: key, no next_key ─► node.key.old is removed
//! ```

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use log::Level;
use quorate_config::settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{KeyReport, SCHEMA};
use quorate_config::wire::words::RotationState;
use quorate_protocol::backoff::Backoff;
use quorate_protocol::durable::Document;
use quorate_protocol::membership::Member;
use quorate_protocol::types::{NodeId, Pin};
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

use crate::core::driver::Driver;
use crate::events::DaemonEvent;
use crate::events::logger::repeated;
use crate::membership::propose;
use crate::network::Network;
use crate::network::keys::{KeyError, Keys};
use crate::network::next_key::SpareKeys;

/// The pauses before a step is retried.
const RETRIES: Backoff = Backoff::from_millis(100, 2_000);
/// At most this many absent observers are named.
const AWAY_NAMED_MAX: usize = 8;
/// The pauses before reconnecting with the new key to voters that refused it. A voter whose
/// release does not support next keys must not lose its connection all the time.
const OFFERS: Backoff = Backoff::from_millis(100, 60_000);

/// The rotation of this node's key.
pub struct KeyRotation {
    driver: Arc<Driver>,
    network: Arc<Network>,
    spare: SpareKeys,
    /// Held while a key is created or becomes current, so that two simultaneous requests create
    /// only one.
    asking: Mutex<()>,
    standing: Mutex<RotationProgress>,
    wake: (Sender<()>, Receiver<()>),
}

impl std::fmt::Debug for KeyRotation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rotation").field("spare", &self.spare).finish_non_exhaustive()
    }
}

/// The progress, for people.
#[derive(Clone, Debug, Default)]
struct RotationProgress {
    waits_for: Vec<String>,
    why: String,
}

/// When to reconnect with the next key to voters that know only the old one.
struct Offers {
    due: Deadline,
    pause: Duration,
}

impl Offers {
    fn begin() -> Self {
        Self { due: Deadline::now(), pause: OFFERS.first }
    }

    fn is_due(&mut self) -> bool {
        let is_due = self.due.has_passed();
        if is_due {
            self.due = Deadline::after(self.pause);
            self.pause = OFFERS.after(self.pause);
        }
        is_due
    }
}

/// The result of checking the files and the document.
enum RotationStep {
    /// No rotation is in progress.
    Idle,
    /// A step was completed; the next one is due.
    On,
    /// The next step has to wait.
    Wait(RotationProgress),
}

impl KeyRotation {
    /// The key rotation for the node of `driver`, whose second key is in `spare`.
    pub fn new(driver: &Arc<Driver>, network: &Arc<Network>, spare: SpareKeys) -> Self {
        Self {
            driver: Arc::clone(driver),
            network: Arc::clone(network),
            spare,
            asking: Mutex::default(),
            standing: Mutex::default(),
            wake: bounded(1),
        }
    }

    /// Begins a rotation, unless one is in progress.
    ///
    /// # Errors
    /// The new key cannot be written, or that of an interrupted rotation cannot be read.
    pub fn begin(&self) -> Result<KeyReport, KeyError> {
        {
            let _one = lock(&self.asking);
            if !self.spare.has_old() || self.spare.next()?.is_some() {
                self.spare.make_next()?;
            }
        }
        // One slot is enough: the thread checks everything.
        self.wake.0.try_send(()).ok();
        self.report()
    }

    pub fn report(&self) -> Result<KeyReport, KeyError> {
        let next = self.spare.next()?.map(|keys| keys.pin());
        let standing = lock(&self.standing).clone();
        let state = match (next, self.spare.has_old()) {
            (Some(_), _) => RotationState::MakingKnown,
            (None, true) => RotationState::TakingOutOld,
            (None, false) => RotationState::Settled,
        };
        let made = self.spare.made_ms().map(|ms| clock::wall_text_of(ms.saturating_mul(1_000_000)));
        Ok(KeyReport {
            schema: SCHEMA,
            node: self.driver.name().to_string(),
            key: spelled(self.network.present_pin()),
            made,
            next: next.map(spelled),
            state: state.into(),
            waits_for: standing.waits_for,
            why: standing.why,
        })
    }

    /// Continues rotations, including one from before this start; never returns.
    pub fn run(&self) {
        let mut pause = RETRIES.first;
        let mut offers = Offers::begin();
        loop {
            let turn = self.step(&mut offers).unwrap_or_else(|error| {
                RotationStep::Wait(RotationProgress {
                    waits_for: Vec::new(),
                    why: error.to_string(),
                })
            });
            let waited = match turn {
                RotationStep::On => {
                    (pause, offers) = (RETRIES.first, Offers::begin());
                    self.set_progress(RotationProgress::default());
                    continue;
                }
                RotationStep::Idle => {
                    self.set_progress(RotationProgress::default());
                    self.wake.1.recv().map_err(RecvTimeoutError::from)
                }
                RotationStep::Wait(standing) => {
                    self.set_progress(standing);
                    let waited = self.wake.1.recv_timeout(pause);
                    pause = RETRIES.after(pause);
                    waited
                }
            };
            match waited {
                Ok(()) => (pause, offers) = (RETRIES.first, Offers::begin()),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn set_progress(&self, standing: RotationProgress) {
        if !standing.why.is_empty() {
            let why = &standing.why;
            repeated(Level::Info, format!("the rotation of this node's key is delayed: {why}"));
        }
        *lock(&self.standing) = standing;
    }

    /// Checks the state, and performs one step.
    fn step(&self, offers: &mut Offers) -> Result<RotationStep, KeyError> {
        let next = self.spare.next()?;
        if next.is_none() && !self.spare.has_old() {
            return Ok(RotationStep::Idle);
        }
        let document = self.driver.committed();
        let Some(me) = document.config.members.find(self.driver.name()) else {
            return Ok(wait("cluster.yaml does not list this node", Vec::new()));
        };
        let Some(next) = next else { return self.take_out_old(me, &document) };
        if me.pins().any(|pin| pin == next.pin()) {
            self.prove(next, &document, offers)
        } else {
            Ok(self.make_known(next.pin(), &document))
        }
    }

    fn make_known(&self, next: Pin, document: &Document) -> RotationStep {
        let name = self.driver.name();
        let ink = YamlValue::Text(spelled(next));
        let yaml_edits = [YamlEdit::of_node(name, "next_key", Some(ink))];
        match propose::propose(&self.driver, document, &yaml_edits, "names its next key") {
            Ok(revision) => {
                log::info!("the next key of this node is SHA256:{next}, since revision {revision}");
                RotationStep::On
            }
            Err(why) => wait(&why.to_string(), Vec::new()),
        }
    }

    /// Makes the next key the current one, once every other voter has accepted a session with it.
    fn prove(
        &self,
        next: Keys,
        document: &Document,
        offers: &mut Offers,
    ) -> Result<RotationStep, KeyError> {
        let pin = next.pin();
        self.network.offer_key(next);
        let others =
            document.config.members.voters().filter(|member| member.id != *self.driver.name());
        let waits_for: Vec<_> =
            others.filter(|member| !self.network.has_taken(&member.id, pin)).collect();
        if waits_for.is_empty() {
            let keys = {
                let _one = lock(&self.asking);
                self.spare.advance()?
            };
            self.network.show_key(keys).expect("a key that was loaded can sign");
            log::info!("this node presents its new key SHA256:{pin} from now on");
            return Ok(RotationStep::On);
        }
        if offers.is_due() {
            waits_for.iter().for_each(|member| self.network.offer_next(&member.id, pin));
        }
        let names = waits_for.iter().map(|member| member.id.to_string()).collect();
        Ok(wait("not every voter knows the new key, as far as this node has seen", names))
    }

    fn take_out_old(&self, me: &Member, document: &Document) -> Result<RotationStep, KeyError> {
        let pin = self.network.present_pin();
        if me.pin == pin {
            self.spare.forget_old()?;
            self.report_rotated(me, pin, document);
            return Ok(RotationStep::On);
        }
        let name = self.driver.name();
        let yaml_edits = [
            YamlEdit::of_node(name, "key", Some(YamlValue::Text(spelled(pin)))),
            YamlEdit::of_node(name, "next_key", None),
        ];
        match propose::propose(&self.driver, document, &yaml_edits, "took its old key out") {
            Ok(_) => Ok(RotationStep::On),
            Err(why) => Ok(wait(&why.to_string(), Vec::new())),
        }
    }

    fn report_rotated(&self, me: &Member, pin: Pin, document: &Document) {
        let name = &me.id;
        let mut message = format!("the key of {name} is SHA256:{pin} now; the old one is refused");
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

    /// Observers without a connection. The rotation does not wait for them, and they know only the
    /// keys of the last document that they received.
    fn observers_away(&self, document: &Document) -> Vec<NodeId> {
        let connections = self.driver.connections();
        let is_away = |member: &&Member| {
            let seen = connections.get(&member.id);
            !member.votes() && seen.is_none_or(|seen| !seen.is_connected())
        };
        document.config.members.all().filter(is_away).map(|member| member.id.clone()).collect()
    }
}

fn wait(why: &str, waits_for: Vec<String>) -> RotationStep {
    RotationStep::Wait(RotationProgress { waits_for, why: why.to_owned() })
}

fn spelled(pin: Pin) -> String {
    format!("SHA256:{pin}")
}
