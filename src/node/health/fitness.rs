//! How fit this node is to be master: its health, the freshness of its data, and objections from
//! all sources. An unfit node can still be elected as the last resort (R69).

use std::io;
use std::sync::{Arc, OnceLock};

use quorate_config::settings::node::NodeSettings;
use quorate_config::wire::control::{FreshnessReport, HealthReport};
use quorate_protocol::effects::{Fitness, Input};
use quorate_protocol::types::Moment;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_system::thread::spawn;

use crate::core::driver::Driver;
use crate::core::objections::Objections;
use crate::events::DaemonEvent;
use crate::health::HealthWatch;
use crate::health::command::{Environment, PeriodicCommand};
use crate::health::freshness::Freshness;
use crate::health::rise_fall::RiseFall;
use crate::input_sink::InputSink;
use crate::probes::command::CommandRunner;
use crate::workload::hardware_watchdog::HardwareWatchdog;
use crate::workload::survivors::Survivors;

/// The health, freshness and objections of this node.
#[derive(Debug)]
pub struct NodeHealth {
    objections: Arc<Objections>,
    survivors: Arc<Survivors>,
    health: Option<Arc<HealthWatch>>,
    freshness: Arc<Freshness>,
    reset: OnceLock<Arc<HardwareWatchdog>>,
}

/// The fitness in `status`.
#[derive(Clone, Debug, Default)]
pub struct FitnessReport {
    /// All objections to this node as master, each with its source.
    pub objections: Vec<String>,
    /// The result of the health command, if there is one.
    pub health: Option<HealthReport>,
    /// How fresh the data is, if that is reported.
    pub freshness: Option<FreshnessReport>,
    /// The state of the hardware watchdog, if there is one.
    pub watchdog: Option<String>,
    pub is_watchdog_armed: bool,
}

impl NodeHealth {
    /// Starts as `settings` say. `on_change` is called for every change, one at a time and in
    /// order. With a health command, there is an objection until the command succeeds.
    pub fn new(
        settings: &NodeSettings,
        on_change: impl Fn(Fitness) + Send + Sync + 'static,
    ) -> Self {
        let objections = Arc::new(Objections::new(on_change));
        let health = settings.health.as_ref().map(|probe| {
            let tally = RiseFall::new(probe.rise, probe.fall);
            Arc::new(HealthWatch::new(probe.command[0].clone(), tally, Arc::clone(&objections)))
        });
        let position = settings.position.as_ref().map(|probe| probe.command[0].clone());
        let freshness = Arc::new(Freshness::new(position, Arc::clone(&objections)));
        let survivors = Arc::new(Survivors::new(&objections));
        Self { objections, survivors, health, freshness, reset: OnceLock::new() }
    }

    /// The objections of all sources.
    pub fn objections(&self) -> &Arc<Objections> {
        &self.objections
    }

    /// What is still alive of masterships that are over.
    pub(crate) fn survivors(&self) -> &Arc<Survivors> {
        &self.survivors
    }

    /// The freshness of the data, which programs can set.
    pub fn freshness(&self) -> &Freshness {
        &self.freshness
    }

    /// Adds the hardware watchdog to the report. Called once.
    pub fn show(&self, reset: Arc<HardwareWatchdog>) {
        assert!(self.reset.set(reset).is_ok(), "a node has one hardware watchdog");
    }

    /// Starts the threads that run the commands in `settings`, with `limits`. `on_event` is called for
    /// each change of health. `driver` requests extra runs of the position command.
    pub fn start(
        &self,
        settings: &NodeSettings,
        environment: &Environment,
        limits: ChildLimits,
        driver: &Arc<Driver>,
        on_event: impl Fn(DaemonEvent) + Send + 'static,
    ) -> io::Result<()> {
        let command = |argv: &[String], interval, timeout| PeriodicCommand {
            argv: argv.to_vec(),
            environment: environment.clone(),
            interval,
            timeout,
            runner: CommandRunner::new(limits),
        };
        if let (Some(watch), Some(probe)) = (&self.health, &settings.health) {
            let watch = Arc::clone(watch);
            let command = command(&probe.command, probe.interval, probe.timeout);
            spawn("health", move || watch.run(&command, &crossbeam_channel::never(), on_event))?;
        }
        if let Some(probe) = &settings.position {
            let freshness = Arc::clone(&self.freshness);
            let command = command(&probe.command, probe.interval, probe.timeout);
            let requests = driver.sample_requests();
            let driver = Arc::clone(driver);
            let on_sample = move |began| driver.deliver(Input::Sampled { began });
            spawn("position", move || freshness.run(&command, &requests, on_sample))?;
        }
        Ok(())
    }

    /// The report for `status`.
    pub fn report(&self, now: Moment) -> FitnessReport {
        FitnessReport {
            objections: self.objections.objections(),
            health: self.health.as_ref().map(|health| health.report(now)),
            freshness: self.freshness.report(now),
            watchdog: self.reset.get().map(|reset| reset.describe()),
            is_watchdog_armed: self.reset.get().is_some_and(|reset| reset.is_armed()),
        }
    }
}
