//! The facts that `quorate doctor` examines. They come from the daemon, the node's files and the
//! operating system.

use quorate_protocol::timing::Timing;
use quorate_settings::node::NodeSettings;
use quorate_setup::inspect::{FileFacts, Space, Start};
use quorate_wire::control::{FactsReport, TimingReport};
use quorate_wire::findings::Finding;

/// Everything that `quorate doctor` has collected about this node.
#[derive(Debug)]
pub struct Facts {
    /// The daemon's report, or the reason why there is none.
    pub daemon: Daemon,
    /// The state of each of the node's files.
    pub files: Vec<FileFacts>,
    /// The parsed node.yaml, or the error message if it could not be loaded.
    pub settings: Result<NodeSettings, String>,
    /// The programs in node.yaml that the daemon would refuse to run, as `(configuration key,
    /// reason)`.
    pub refused_programs: Vec<(String, String)>,
    /// Findings about this machine, such as outdated processes or a state directory that is only in
    /// memory.
    pub machine: Vec<Finding>,
    /// The free space for the state directory, or the reason why it could not be determined.
    pub space: Result<Space, String>,
}

/// The result of querying the daemon.
#[derive(Debug)]
pub enum Daemon {
    /// The daemon responded with this report.
    Up(Box<FactsReport>),
    /// No daemon is listening on the control socket. Contains the error message, and the results of
    /// the checks that a daemon would make at startup.
    Down(String, Box<Start>),
    /// A daemon may be running, but it did not respond as expected. Contains the error message.
    Unexpected(String),
}

impl Facts {
    /// Returns the daemon's report, if the daemon responded.
    pub fn report(&self) -> Option<&FactsReport> {
        match &self.daemon {
            Daemon::Up(report) => Some(report),
            Daemon::Down(..) | Daemon::Unexpected(_) => None,
        }
    }

    /// Returns the timing settings that are in effect, if they are known.
    pub fn timing(&self) -> Option<Timing> {
        match &self.daemon {
            Daemon::Up(report) => timing(&report.timing),
            Daemon::Down(_, start) => start.state.as_ref().ok().map(|state| state.timing),
            Daemon::Unexpected(_) => None,
        }
    }
}

/// Converts the daemon's timing report to a `Timing`. Returns `None` for invalid values, which a
/// daemon never reports.
fn timing(report: &TimingReport) -> Option<Timing> {
    let us = core::time::Duration::from_micros;
    let TimingReport { heartbeat_us, dead_after_us, stop_us, drift_ppm, stagger_us, adapt_us } =
        *report;
    let timing =
        Timing::new(us(heartbeat_us), us(dead_after_us), us(stop_us), drift_ppm, us(stagger_us))
            .ok()?;

    match adapt_us {
        Some(memory) => timing.adapting(us(memory)).ok(),
        None => Some(timing),
    }
}
