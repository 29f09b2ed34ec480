//! Everything that `quorate doctor` examines, from the daemon, the files and the system.

use quorate_config::settings::node::NodeSettings;
use quorate_config::wire::control::{FactsReport, TimingReport};
use quorate_config::wire::findings::Finding;
use quorate_node::setup::inspect::{FileFacts, Space, Start};
use quorate_protocol::timing::Timing;

/// All facts.
#[derive(Debug)]
pub struct Facts {
    /// The daemon's report.
    pub daemon: Daemon,
    /// The node's files.
    pub files: Vec<FileFacts>,
    /// The contents of node.yaml, or what is wrong with it.
    pub settings: Result<NodeSettings, String>,
    /// Programs in node.yaml that would not be run: the key, and the reason.
    pub refused_programs: Vec<(String, String)>,
    /// Findings about this machine, such as outdated processes or a state in memory.
    pub machine: Vec<Finding>,
    /// Free space for the state, or why it is unknown.
    pub space: Result<Space, String>,
}

/// The result of asking the daemon.
#[derive(Debug)]
pub enum Daemon {
    /// It answered.
    Up(Box<FactsReport>),
    /// Nothing listens there. What a daemon would find at its start.
    Down(String, Box<Start>),
    /// There may be one, but it did not answer as expected.
    Unexpected(String),
}

impl Facts {
    /// The daemon's report, if it answered.
    pub fn report(&self) -> Option<&FactsReport> {
        match &self.daemon {
            Daemon::Up(report) => Some(report),
            Daemon::Down(..) | Daemon::Unexpected(_) => None,
        }
    }

    /// The timing in force, if it is known.
    pub fn timing(&self) -> Option<Timing> {
        match &self.daemon {
            Daemon::Up(report) => timing(&report.timing),
            Daemon::Down(_, start) => start.state.as_ref().ok().map(|state| state.timing),
            Daemon::Unexpected(_) => None,
        }
    }
}

/// The timing in a daemon's report is always valid.
fn timing(report: &TimingReport) -> Option<Timing> {
    let us = core::time::Duration::from_micros;
    let TimingReport { heartbeat_us, dead_after_us, stop_us, drift_ppm, stagger_us, adapt_us } =
        *report;
    let timing =
        Timing::new(us(heartbeat_us), us(dead_after_us), us(stop_us), drift_ppm, us(stagger_us))
            .ok()?;
    adapt_us.map_or(Some(timing), |memory| timing.adapting(us(memory)).ok())
}
