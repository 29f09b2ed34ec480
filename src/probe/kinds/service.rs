//! Runs the probes of services that only the full build has.

use std::any::Any;
use std::time::Duration;

use quorate_alerting::observation::ProbeOutcome;
use quorate_config::settings::service_probe::{ExtendedProbe, ProbeResources};
use quorate_supervisor::child_limits::ChildLimits;

use super::ProbeContext;
use crate::settings::probes::{Probe, ProbeTarget};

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
