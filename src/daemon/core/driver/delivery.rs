//! The driver as the network sees it: a sink for input, and a source of facts about the cluster.

use std::time::Duration;

use crate::daemon::core::driver::Driver;
use crate::daemon::events::DaemonEvent;
use crate::daemon::input_sink::ClusterState;
use crate::daemon::input_sink::InputSink;
use crate::protocol::effects::Input;
use crate::system::clock;

impl InputSink for Driver {
    fn deliver(&self, input: Input) {
        if let (Input::CrashCleared { term }, Some(log)) = (&input, self.acting_log.get()) {
            log.release(clock::now(), *term);
            // The evidence must not be lost if this daemon is killed right after the release.
            log.flush(Duration::from_secs(1));
        }
        let mut core = self.lock();
        let input = core.unless_deferred(input);
        self.take(core, input);
    }

    fn report_event(&self, daemon_event: DaemonEvent) {
        Self::report_event(self, daemon_event);
    }

    fn cluster_state(&self) -> Option<ClusterState> {
        Some(self.state_of_cluster())
    }
}
