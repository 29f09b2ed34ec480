//! Lets a service use any kind of probe as its health check. Most kinds exist only in the full
//! build of quorate.

use std::any::Any;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use quorate_settings::service_probe::{ExtendedProbe, ProbeResources, ServiceProbeError};
use quorate_supervisor::child_limits::ChildLimits;

use super::ProbeContext;
use crate::client::ClientError;
use crate::settings::probes::{Probe, ProbeTarget};

impl ExtendedProbe for Probe {
    fn run(&self, timeout: Duration, resources: &ProbeResources) -> Result<(), ServiceProbeError> {
        let context = resources.context(|node| ProbeContext::new(node, ChildLimits::default()));
        let (finding, evidence, _) = super::examine(self, timeout, context);
        finding?;

        // For a service, a warning counts as a failure.
        match evidence.warnings.as_slice() {
            [] => Ok(()),
            warnings => Err(ClientError::remote(warnings.join("; ")).into()),
        }
    }

    fn host(&self) -> Option<&str> {
        match &self.target {
            ProbeTarget::Http(http) => Some(&http.url.host),
            ProbeTarget::Tcp(tcp) | ProbeTarget::Tls(tcp) => Some(&tcp.address.host),
            ProbeTarget::Udp(udp) => Some(&udp.address.host),
            ProbeTarget::Ping(host) => Some(host),
            ProbeTarget::Dns(dns) => dns.server.as_ref().map(|it| it.host.as_str()),
            ProbeTarget::Command(_)
            | ProbeTarget::Process(_)
            | ProbeTarget::Unit(_)
            | ProbeTarget::Domain(_) => None,
        }
    }

    fn name_servers(&self) -> Option<Vec<IpAddr>> {
        let ProbeTarget::Dns(dns) = &self.target else { return None };
        if dns.server.is_some() {
            return None;
        }
        Some(self.transport.resolvers.iter().map(SocketAddr::ip).collect())
    }

    fn takes_user(&self) -> bool {
        matches!(self.target, ProbeTarget::Http(_))
    }

    fn equals(&self, other: &dyn ExtendedProbe) -> bool {
        (other as &dyn Any).downcast_ref() == Some(self)
    }
}
