//! Assembles the reports for `quorate status` and `quorate doctor` from the daemon's components.

use quorate_settings::cluster;
use quorate_setup::removal::removal;
use quorate_system::clock;
use quorate_system::thread::lock;
use quorate_wire::control::{FactsReport, StatusReport};
use quorate_wire::monitoring::ObstacleReport;

use super::Control;
use crate::control::report::{self, StatusInputs};
use crate::core::driver::View;
use crate::membership::joining_members;

impl Control {
    /// Returns the full status, as `quorate status` shows it.
    pub fn status(&self) -> StatusReport {
        self.status_of(&self.driver.view())
    }

    /// Returns the full status for the snapshot `view`.
    pub(crate) fn status_of(&self, view: &View) -> StatusReport {
        let (status, _) = self.assessed_status(view);
        status
    }

    /// Returns the full status for `view`, and the problems that the extensions have found in the
    /// cluster.
    fn assessed_status(&self, view: &View) -> (StatusReport, Vec<ObstacleReport>) {
        let mut status = self.plain_status(view);
        let obstacles: Vec<_> =
            self.extensions.iter().flat_map(|it| it.extend_status(&mut status)).collect();

        let mut own = self.self_report(view, &status);
        // If this node runs the small build, which has no monitoring, add a finding that it cannot
        // show the checks. That finding appears only in this node's own status, because the peers
        // may run the full build.
        own.findings.extend(self.unseen_checks());
        // Every node derives this finding from its own cluster.yaml, so it is not shared either.
        own.findings.extend(joining_members::unfinished_founding(&view.committed));

        let reports = self.self_reports(own);
        quorate_assessment::assess(&mut status, &reports, &obstacles);
        (status, obstacles)
    }

    /// Returns the basic status, to which findings and the states of checks have not been added
    /// yet.
    pub(super) fn plain_status(&self, view: &View) -> StatusReport {
        let View { status, committed, accepted, connections, .. } = view;
        let now = clock::now();

        // Collect the problems with this node's identity, such as its removal from the cluster or a
        // second process that uses its key.
        let removal = removal(accepted, &status.node);
        let network_problems =
            self.driver.network().into_iter().flat_map(|it| it.identity_problems());

        let needs_restart = lock(&self.needs_restart);

        let inputs = StatusInputs {
            services: self.services.as_ref().map(|it| it.report(view)).unwrap_or_default(),
            core_age: self.driver.loop_progress().age(now.boot_ns),
            uptime: now.waited_since(self.started),
            fitness: self.fitness.report(now),
            newcomers: joining_members::reports(committed, status, connections),
            identity_problems: removal
                .into_iter()
                .chain(status.withdrawn.clone())
                .chain(network_problems)
                .collect(),
            forced: cluster::ClusterDocument::of(committed).forced.clone(),
            room: self.doctor_facts.writing.volume().report(),
            needs_restart: needs_restart.clone(),
            uncontained: self.fitness.survivors().uncontained().len(),
        };

        report::status(view, inputs)
    }

    /// Examines the machine again, and returns the report for `quorate doctor`.
    pub(super) fn doctor_report(&self) -> FactsReport {
        self.examine();

        let view = self.driver.view();
        let (status, mut obstacles) = self.assessed_status(&view);
        let facts = self.doctor_facts.facts(&self.driver, &view, status, clock::now());
        let uncontained = self.fitness.survivors().uncontained();

        obstacles.extend(self.extensions.iter().flat_map(|it| it.doctor_obstacles(&facts.status)));
        obstacles.extend(self.time_zone_obstacle());
        FactsReport { uncontained, obstacles, ..facts }
    }
}
