//! Runs the probes of services that only the full build has.

use std::any::Any;
use std::time::Duration;

use super::ProbeContext;
use crate::monitor::observation::ProbeOutcome;
use crate::settings::monitoring::probes::{Probe, ProbeTarget};
use crate::settings::service_probe::{ExtendedProbe, ProbeResources};
use crate::supervisor::child_limits::ChildLimits;

impl ExtendedProbe for Probe {
    fn run(&self, timeout: Duration, resources: &ProbeResources) -> Result<(), String> {
        let context = resources.context(|node| ProbeContext::new(node, ChildLimits::default()));
        let result = super::run(self, timeout, context);
        if result.outcome == ProbeOutcome::Up { Ok(()) } else { Err(result.reason) }
    }

    fn takes_user(&self) -> bool {
        matches!(self.target, ProbeTarget::Http(_))
    }

    fn equals(&self, other: &dyn ExtendedProbe) -> bool {
        (other as &dyn Any).downcast_ref() == Some(self)
    }
}
