//! What the reports of the service runner mean for the fitness of this node.

use super::{NO_RUNNER, Services};
use crate::compact::sort::CompactSort;
use crate::daemon::core::objections::ObjectionSource;

impl Services {
    /// Passes the obstacles of this node on to the election.
    pub(super) fn object(&self) {
        let state = self.lock();
        let is_lenient = state.lenient_until.is_some_and(|until| !until.has_passed());
        let of_runner = match &state.runner {
            _ if is_lenient => None,
            Some(runner)
                if runner.services.is_empty()
                    && (runner.reloads.is_some() || state.files.is_empty()) =>
            {
                None
            }
            Some(runner) => runner.obstacle.clone(),
            None => (!state.files.is_empty()).then(|| NO_RUNNER.to_owned()),
        };
        let services = state.runner.iter().flat_map(|runner| &runner.services);
        let of_services: Vec<_> = services
            .filter_map(|(name, it)| Some(format!("{name}: {}", it.obstacle.as_ref()?)))
            .collect();
        let of_services = (!of_services.is_empty()).then(|| of_services.join("; "));
        let mut all =
            [(ObjectionSource::ServiceRunner, of_runner), (ObjectionSource::Services, of_services)];
        // New objections first, so that the node is not fit for a moment in between.
        all.sort_compact_by_key(|(_, reason)| reason.is_none());
        for (source, reason) in all {
            self.health.objections().set(source, reason);
        }
    }
}
