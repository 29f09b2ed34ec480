//! The weights with which `support::load` admits the heavy tests of the lab.

use crate::support::load::Weight;

/// One machine with a real init system.
pub(crate) const INIT: Weight = Weight(2);
/// Three machines with real init systems, and the servers of a recipe on them.
pub(crate) const THREE_INITS: Weight = Weight(8);
/// Three PostgreSQL servers with their clients, and with probes that each start Python.
pub(crate) const POSTGRESQL: Weight = Weight::CORE;
/// Chromium, which occupies a core, and the cluster that it shows.
pub(crate) const BROWSER: Weight = Weight(Weight::CORE.0 + Weight::CLUSTER.0);
/// A test that keeps a core busy, for example by starting hundreds of processes.
pub(crate) const BUSY: Weight = Weight::CORE;
/// A test that needs an idle machine, because it has to meet short deadlines.
pub(crate) const ALONE: Weight = Weight(usize::MAX);
