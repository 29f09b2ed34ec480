//! The impact of the cluster's state on the users of its services.
//!
//! Alerts about the cluster, `quorate status` and the web page all begin with the impact. The first
//! thing that a paged operator wants to know is whether the services work.

use quorate_settings::names::listed;
use quorate_wire::control::StatusReport;

use super::Verdict;

/// The maximum length, in bytes, of a list of service names in a title. A longer list is replaced
/// by a count, so that the title fits on a phone's screen.
const NAMES_BYTES_MAX: usize = 24;

/// The state of the worst-affected services.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Impact {
    /// A description such as `web is running on bravo`.
    pub text: String,
    /// The services that `text` reports as down or possibly down.
    pub down: Vec<String>,
}

impl Impact {
    /// Returns the impact on the services, or `None` if the cluster has no services.
    /// `status.findings` must already be filled in.
    pub fn of(status: &StatusReport) -> Option<Self> {
        let services = status.services.iter().filter(|it| !it.removed && !it.pending);
        let all: Vec<_> = services.map(|it| (Verdict::of(status, it), it)).collect();

        // Describe only the services that are in the worst state, which sorts first.
        let &(worst, first) = all.iter().min_by_key(|(verdict, _)| *verdict)?;
        let affected = all.iter().filter(|(verdict, _)| *verdict == worst);
        let names: Vec<_> = affected.map(|(_, service)| service.name.as_str()).collect();

        let mut subject = listed(&names);
        if names.len() > 1 && subject.len() > NAMES_BYTES_MAX {
            subject = format!("{} services", names.len());
        }

        let verb = if names.len() == 1 { "is" } else { "are" };
        let node = first.node.as_deref().unwrap_or("the master");
        let (state, is_down) = match worst {
            Verdict::Down => (format!("{verb} DOWN on all nodes"), true),
            Verdict::Failing => (format!("{verb} FAILING again and again, now on {node}"), true),
            Verdict::CutOff => ("may be down".to_owned(), true),
            Verdict::Unknown => ("may be DOWN".to_owned(), true),
            Verdict::Moving => (format!("{verb} moving to the next master"), true),
            Verdict::Starting => (format!("{verb} down, and starting on {node}"), true),
            Verdict::Waiting => {
                (format!("{verb} down, and waiting for {} to stop", first.waits_for[0]), true)
            }
            Verdict::Stopping => (format!("{verb} stopping on {node}"), false),
            Verdict::Maintenance => (format!("{verb} down for maintenance"), true),
            Verdict::Running => (format!("{verb} running on {node}"), false),
            Verdict::Stopped => (format!("{verb} stopped on request"), false),
        };

        let down =
            if is_down { names.into_iter().map(str::to_owned).collect() } else { Vec::new() };
        Some(Self { text: format!("{subject} {state}"), down })
    }
}
