//! Reasons why this node should not be master, by source, and how fresh its data is. The node is
//! told of every change (R67-R69, R175).
//!
//! One objection is enough; sources have no weights. Do not call this while holding the driver's
//! lock: it calls the driver.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use quorate_protocol::fitness::{Fitness, ServiceFitness, Unfitness};
use quorate_protocol::types::Label;

pub use quorate_config::wire::objections::ObjectionSource;

/// One objection to this node as master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Objection {
    /// What it means for the election.
    pub unfitness: Unfitness,
    /// The reason, for people.
    pub reason: String,
}

#[derive(Debug, Default)]
struct State {
    objections: BTreeMap<ObjectionSource, Objection>,
    services: BTreeMap<Label, ServiceFitness>,
    freshness: Option<u64>,
    reported: Fitness,
}

/// The objections of all sources.
pub struct Objections {
    state: Mutex<State>,
    tell: Box<dyn Fn(Fitness) + Send + Sync>,
}

impl std::fmt::Debug for Objections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Conditions").field("state", &self.state).finish_non_exhaustive()
    }
}

impl Objections {
    /// Starts without objections and with unknown freshness. `tell` is called for every change, one
    /// at a time and in order.
    pub fn new(tell: impl Fn(Fitness) + Send + Sync + 'static) -> Self {
        Self { state: Mutex::default(), tell: Box::new(tell) }
    }

    /// Sets the objection of `source`, by which this node is broken as a whole.
    pub(crate) fn object(&self, source: ObjectionSource, reason: impl Into<String>) {
        self.object_as(source, Objection { unfitness: Unfitness::Broken, reason: reason.into() });
    }

    /// Sets the objection of `source`, and replaces its earlier one.
    pub(crate) fn object_as(&self, source: ObjectionSource, objection: Objection) {
        let mut state = self.lock();
        state.objections.insert(source, objection);
        self.pass_on(state);
    }

    /// Sets the services of this node, and sets or removes their objections, as one change.
    pub(crate) fn set_services(
        &self,
        services: BTreeMap<Label, ServiceFitness>,
        objections: impl IntoIterator<Item = (ObjectionSource, Option<Objection>)>,
    ) {
        let mut state = self.lock();
        state.services = services;
        for (source, objection) in objections {
            match objection {
                Some(objection) => state.objections.insert(source, objection),
                None => state.objections.remove(&source),
            };
        }
        self.pass_on(state);
    }

    /// Removes the objection of `source`.
    pub(crate) fn withdraw(&self, source: ObjectionSource) {
        let mut state = self.lock();
        state.objections.remove(&source);
        self.pass_on(state);
    }

    /// Sets the objection of `source`, or removes it.
    pub fn set(&self, source: ObjectionSource, reason: Option<String>) {
        match reason {
            Some(reason) => self.object(source, reason),
            None => self.withdraw(source),
        }
    }

    /// Whether `source` objects.
    pub fn has(&self, source: ObjectionSource) -> bool {
        self.lock().objections.contains_key(&source)
    }

    /// What the objection of `source` means for the election, if it has one.
    pub(crate) fn unfitness_by(&self, source: ObjectionSource) -> Option<Unfitness> {
        self.lock().objections.get(&source).map(|objection| objection.unfitness.clone())
    }

    /// Sets the freshness of the data; none if it is unknown.
    pub(crate) fn set_freshness(&self, freshness: Option<u64>) {
        let mut state = self.lock();
        state.freshness = freshness;
        self.pass_on(state);
    }

    /// All objections, as `health: REASON`.
    pub fn objections(&self) -> Vec<String> {
        let state = self.lock();
        let shown = state.objections.iter();
        shown.map(|(source, it)| source.entry(&it.reason)).collect()
    }

    /// The reason of each source that objects.
    pub(crate) fn by_source(&self) -> Vec<(ObjectionSource, String)> {
        self.lock().objections.iter().map(|(source, it)| (*source, it.reason.clone())).collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic under the lock ends the process")
    }

    /// Reports a change to the node, under the lock, so that changes arrive in order.
    fn pass_on(&self, mut state: MutexGuard<'_, State>) {
        let unfitness =
            state.objections.values().map(|it| it.unfitness.clone()).reduce(Unfitness::and);
        let now =
            Fitness { unfitness, services: state.services.clone(), freshness: state.freshness };
        if now != state.reported {
            state.reported.clone_from(&now);
            (self.tell)(now);
        }
    }
}
