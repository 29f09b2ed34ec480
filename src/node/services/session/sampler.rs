//! Obtains this node's data position from a service's `position` command, which the service runner
//! runs on request.

use std::io;
use std::sync::Arc;

use crossbeam_channel::{Sender, bounded, select};
use quorate_system::thread::spawn;
use quorate_wire::services::RunnerOrder;

use crate::services::Services;

impl Services {
    /// Chooses the service whose `position` command measures how recent this node's data is, or
    /// none. `sampler`, the thread that requests runs of that command, is started, replaced or
    /// stopped to match.
    pub(super) fn set_position_service(
        self: &Arc<Self>,
        service: Option<&str>,
        sampler: &mut Option<Sampler>,
    ) {
        // A `position` command in node.yaml takes precedence over that of a service.
        let wanted = if self.has_own_position { None } else { service };
        let current = sampler.as_ref().map(|sampler| sampler.service.as_str());
        if current == wanted {
            return;
        }

        *sampler = wanted.and_then(|name| {
            Sampler::start(self, name)
                .inspect_err(|error| log::error!("cannot start a thread for the position: {error}"))
                .ok()
        });

        let description = sampler.as_ref().map(|sampler| format!("service {}", sampler.service));
        self.health.freshness().set_command(description);
        self.driver.set_position_command(sampler.is_some());
    }
}

/// A thread that asks the runner to run a service's `position` command whenever the election needs
/// a fresh result. The thread ends when this value is dropped.
pub(super) struct Sampler {
    /// The name of the service that has the `position` command.
    service: String,
    /// Nothing is sent on this channel. Dropping the sender stops the thread.
    _stop: Sender<()>,
}

impl Sampler {
    fn start(services: &Arc<Services>, name: &str) -> io::Result<Self> {
        let (stop, stopped) = bounded::<()>(0);
        let services = Arc::clone(services);
        let requests = services.driver.sample_requests();

        spawn("position", move || {
            loop {
                select! {
                    recv(requests) -> _ => {}
                    recv(stopped) -> _ => return,
                }

                // Queue at most one `Sample` order, because a single result answers all pending
                // requests.
                let mut state = services.lock();
                if !state.orders.contains(&RunnerOrder::Sample) {
                    state.orders.push(RunnerOrder::Sample);
                }
                services.session_waker.wake();
            }
        })?;

        Ok(Self { service: name.to_owned(), _stop: stop })
    }
}
