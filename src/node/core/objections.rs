//! Collects what decides whether this node is fit to be master: how recent its data is, and any
//! *objections*, such as a failing health command.
//!
//! Each source, such as the health command or the hooks, raises at most one objection. Any single
//! objection makes the node unfit. Every change is reported to the election state machine (R67-R69,
//! R175).
//!
//! The methods here call the driver, so they must not be called while the driver's lock is held.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use quorate_protocol::fitness::{Fitness, ServiceFitness, Unfitness};
use quorate_protocol::outlook::PrintedPosition;
use quorate_protocol::types::Label;

pub use quorate_wire::objections::ObjectionSource;

/// One reason why this node should not be master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Objection {
    /// How the objection affects the election.
    pub unfitness: Unfitness,
    /// A human-readable explanation.
    pub reason: String,
}

#[derive(Debug, Default)]
struct State {
    objections: BTreeMap<ObjectionSource, Objection>,
    /// For each service, whether this node is fit to run it.
    services: BTreeMap<Label, ServiceFitness>,
    /// The position of this node's data, if it is known. A greater value means more recent data.
    freshness: Option<PrintedPosition>,
    /// The value that was last passed to the `on_change` callback.
    reported: Fitness,
}

/// All current reasons why this node should not be master.
pub struct Objections {
    state: Mutex<State>,
    on_change: Box<dyn Fn(Fitness) + Send + Sync>,
}

impl std::fmt::Debug for Objections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Conditions").field("state", &self.state).finish_non_exhaustive()
    }
}

impl Objections {
    /// Creates a set without objections, and with an unknown data freshness. `on_change` is called
    /// for every change, one call at a time and in order.
    pub fn new(on_change: impl Fn(Fitness) + Send + Sync + 'static) -> Self {
        Self { state: Mutex::default(), on_change: Box::new(on_change) }
    }

    /// Records `reason` as the objection of `source` to this node being master. The objection has
    /// the severity `Unfitness::Broken`, which means that the node cannot do a master's work at
    /// all.
    pub(crate) fn raise(&self, source: ObjectionSource, reason: impl Into<String>) {
        self.raise_as(source, Objection { unfitness: Unfitness::Broken, reason: reason.into() });
    }

    /// Sets the objection of `source`, and replaces its earlier one.
    pub(crate) fn raise_as(&self, source: ObjectionSource, objection: Objection) {
        let mut state = self.lock();
        state.objections.insert(source, objection);
        self.report_change(state);
    }

    /// Sets the fitness of this node's services and applies `objections`, as a single change. Each
    /// pair in `objections` sets the objection of one source, or removes it if the value is `None`.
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

        self.report_change(state);
    }

    /// Removes the objection of `source`.
    pub(crate) fn withdraw(&self, source: ObjectionSource) {
        let mut state = self.lock();
        state.objections.remove(&source);
        self.report_change(state);
    }

    /// Sets the objection of `source` to `reason`, or removes it if `reason` is `None`.
    pub fn set(&self, source: ObjectionSource, reason: Option<String>) {
        match reason {
            Some(reason) => self.raise(source, reason),
            None => self.withdraw(source),
        }
    }

    /// Returns whether `source` currently has an objection.
    pub fn has(&self, source: ObjectionSource) -> bool {
        self.lock().objections.contains_key(&source)
    }

    /// Returns how the objection of `source` affects the election, or `None` if `source` has no
    /// objection.
    pub(crate) fn unfitness_by(&self, source: ObjectionSource) -> Option<Unfitness> {
        self.lock().objections.get(&source).map(|objection| objection.unfitness.clone())
    }

    /// Sets the freshness of this node's data. `None` means that it is unknown.
    pub(crate) fn set_freshness(&self, freshness: Option<PrintedPosition>) {
        let mut state = self.lock();
        state.freshness = freshness;
        self.report_change(state);
    }

    /// Returns all objections as text, each prefixed with its source, as in `health: REASON`.
    pub fn objections(&self) -> Vec<String> {
        let state = self.lock();
        let shown = state.objections.iter();
        shown.map(|(source, it)| source.entry(&it.reason)).collect()
    }

    /// Returns the source and the reason of each objection.
    pub(crate) fn by_source(&self) -> Vec<(ObjectionSource, String)> {
        self.lock().objections.iter().map(|(source, it)| (*source, it.reason.clone())).collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic under the lock ends the process")
    }

    /// Calls `on_change` if the node's fitness has changed. The lock stays held during the call, so
    /// that changes are reported in order.
    fn report_change(&self, mut state: MutexGuard<'_, State>) {
        // Combine the effects of all objections into one. `None` means that the node is fit.
        let unfitness =
            state.objections.values().map(|it| it.unfitness.clone()).reduce(Unfitness::and);
        let fitness =
            Fitness { unfitness, services: state.services.clone(), position: state.freshness };

        if fitness != state.reported {
            state.reported.clone_from(&fitness);
            (self.on_change)(fitness);
        }
    }
}
