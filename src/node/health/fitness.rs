//! Tracks how fit this node is to be master.
//!
//! Fitness combines the result of the health command, the freshness of the node's data, and all
//! *objections* (reasons why the node should not be master). An unfit node can still be elected as
//! a last resort (R69).

use std::io;
use std::sync::{Arc, OnceLock};

use quorate_health::command::CommandRunner;
use quorate_health::rise_fall::RiseFall;
use quorate_protocol::effects::{Fitness, Input};
use quorate_protocol::types::Moment;
use quorate_settings::node::NodeSettings;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_storage::input_sink::InputSink;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_system::thread::spawn;
use quorate_wire::control::{FreshnessReport, HealthReport};

use crate::core::driver::Driver;
use crate::core::objections::Objections;
use crate::health::HealthWatch;
use crate::health::command::{Environment, PeriodicCommand};
use crate::health::freshness::Freshness;
use crate::workload::hardware_watchdog::HardwareWatchdog;
use crate::workload::survivors::Survivors;

/// The health, data freshness and objections that determine whether this node is fit to be master.
#[derive(Debug)]
pub struct NodeHealth {
    objections: Arc<Objections>,
    /// Tracks the processes that are still running although this node's term as master has ended.
    survivors: Arc<Survivors>,
    /// The state of the `health` command, if node.yaml configures one.
    health: Option<Arc<HealthWatch>>,
    freshness: Arc<Freshness>,
    /// The hardware watchdog, once `set_watchdog` has registered it for the status report.
    watchdog: OnceLock<Arc<HardwareWatchdog>>,
}

/// The information about this node's fitness that `quorate status` shows.
#[derive(Clone, Debug, Default)]
pub struct FitnessReport {
    /// All reasons why this node should not be master, each prefixed with its source.
    pub objections: Vec<String>,
    /// The result of the health command, if there is one.
    pub health: Option<HealthReport>,
    /// The freshness of the node's data, if a command or a program reports it.
    pub freshness: Option<FreshnessReport>,
    /// The state of the hardware watchdog, if there is one.
    pub watchdog: Option<String>,
    pub is_watchdog_armed: bool,
}

impl NodeHealth {
    /// Creates the fitness state for `settings`. If a health command is configured, the node is
    /// unfit until that command first succeeds.
    ///
    /// `on_change` is called for every change of fitness, one call at a time and in order.
    pub fn new(
        settings: &NodeSettings,
        on_change: impl Fn(Fitness) + Send + Sync + 'static,
    ) -> Self {
        let objections = Arc::new(Objections::new(on_change));

        let health = settings.health.as_ref().map(|probe| {
            let rise_fall = RiseFall::new(probe.rise, probe.fall);
            Arc::new(HealthWatch::new(probe.command[0].clone(), rise_fall, Arc::clone(&objections)))
        });

        let position_program = settings.position.as_ref().map(|probe| probe.command[0].clone());
        let freshness = Arc::new(Freshness::new(position_program, Arc::clone(&objections)));

        let survivors = Arc::new(Survivors::new(&objections));
        Self { objections, survivors, health, freshness, watchdog: OnceLock::new() }
    }

    /// Returns all current objections to this node as master.
    pub fn objections(&self) -> &Arc<Objections> {
        &self.objections
    }

    /// Returns the tracker for processes that are still alive after their term as master has ended.
    pub(crate) fn survivors(&self) -> &Arc<Survivors> {
        &self.survivors
    }

    /// Returns the freshness of the node's data, which local programs can also set.
    pub fn freshness(&self) -> &Freshness {
        &self.freshness
    }

    pub(crate) fn watchdog(&self) -> Option<&HardwareWatchdog> {
        self.watchdog.get().map(Arc::as_ref)
    }

    /// Includes the state of the hardware watchdog in future reports. Must be called only once.
    pub fn set_watchdog(&self, watchdog: Arc<HardwareWatchdog>) {
        assert!(self.watchdog.set(watchdog).is_ok(), "a node has one hardware watchdog");
    }

    /// Starts the threads that run the `health` and `position` commands in `settings`, with the
    /// resource limits `limits`.
    ///
    /// `on_event` is called for each change of health. `driver` can request extra runs of the
    /// position command.
    pub fn start(
        &self,
        settings: &NodeSettings,
        environment: &Environment,
        limits: ChildLimits,
        driver: &Arc<Driver>,
        on_event: impl Fn(DaemonEvent) + Send + 'static,
    ) -> io::Result<()> {
        let periodic_command = |argv: &[String], interval, timeout| PeriodicCommand {
            argv: argv.to_vec(),
            environment: environment.clone(),
            interval,
            timeout,
            runner: CommandRunner::new(limits),
        };

        if let (Some(watch), Some(probe)) = (&self.health, &settings.health) {
            let watch = Arc::clone(watch);
            let command = periodic_command(&probe.command, probe.interval, probe.timeout);
            // This channel never closes, so the thread runs until the process exits.
            let stop = crossbeam_channel::never();
            spawn("health", move || watch.run(&command, &stop, on_event))?;
        }

        if let Some(probe) = &settings.position {
            let freshness = Arc::clone(&self.freshness);
            let command = periodic_command(&probe.command, probe.interval, probe.timeout);
            let requests = driver.sample_requests();

            // Tell the election protocol about each completed run of the `position` command. An
            // election may be waiting to learn how recent this node's data is.
            let driver = Arc::clone(driver);
            let on_sample = move |began| driver.deliver(Input::Sampled { began });
            spawn("position", move || freshness.run(&command, &requests, on_sample))?;
        }

        Ok(())
    }

    /// Returns the report for `quorate status`.
    pub fn report(&self, now: Moment) -> FitnessReport {
        FitnessReport {
            objections: self.objections.objections(),
            health: self.health.as_ref().map(|health| health.report(now)),
            freshness: self.freshness.report(now),
            watchdog: self.watchdog.get().map(|watchdog| watchdog.describe()),
            is_watchdog_armed: self.watchdog.get().is_some_and(|watchdog| watchdog.is_armed()),
        }
    }
}
