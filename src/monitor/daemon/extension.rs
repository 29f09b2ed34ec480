//! Monitoring as an extension of the node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::assessment::{self, SelfReports};
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::http::HttpSettings;
use quorate_config::settings::node::NodeSettings;
use quorate_config::settings::yaml_edit::YamlEdit;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{Request, StatusReport};
use quorate_config::wire::findings::Finding;
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_config::wire::services::ServiceReport;
use quorate_node::control::Control;
use quorate_node::extension::{Extension, ExtensionCall, ExtensionSpec, HttpRoutes};
use quorate_probe::kinds::ProbeContext;
use quorate_protocol::membership::ClusterConfig;
use serde::Deserialize;

use crate::daemon::control::MonitorRequest;
use crate::daemon::http::MonitoringRoutes;
use crate::daemon::{Monitor, missing_needs, obstacles, report, samples};
use crate::settings::FullSections;

/// Starts monitoring.
pub const EXTENSION: ExtensionSpec =
    ExtensionSpec { start: |context| Monitor::start(context), inspect };

/// Most checks that one edit with `operate` pauses or resumes. Each costs two parses of the document.
const PAUSES_MAX: usize = 16;

impl Extension for Monitor {
    fn listen(self: Arc<Self>, control: &Arc<Control>) -> io::Result<()> {
        self.control.get_or_init(|| Arc::downgrade(control));
        Ok(())
    }

    fn decode(self: Arc<Self>, request: &Request) -> Option<serde_json::Result<ExtensionCall>> {
        let Request::Monitor { request } = request else { return None };
        Some(MonitorRequest::deserialize(request).map(|request| self.call(request)))
    }

    fn override_removals(&self, old: &ClusterDocument, new: &ClusterDocument) -> Vec<YamlEdit> {
        pauses(old, new)
    }

    fn extend_status(&self, status: &mut StatusReport) -> Vec<ObstacleReport> {
        let Some(view) = self.view() else { return Vec::new() };
        let found = obstacles::of_cluster(&view);
        status.monitoring = Some(report::status(&view, &found));
        found
    }

    /// `status` has the secret files that the other nodes lack.
    fn doctor_obstacles(&self, status: &StatusReport) -> Vec<ObstacleReport> {
        let Some(view) = self.view() else { return Vec::new() };
        let document = self.driver.committed();
        let context = &self.delivery_context;
        let mut found =
            obstacles::of_machine(&view.settings, &document.config.members, &view.node, context);
        found.extend(self.delivery_risks(&view.settings, &status.services));
        let incidents = view.all_incidents(self.history());
        for service in &status.services {
            found.extend(missing_needs::of(
                &service.name,
                &service.addresses,
                &view.settings.config,
                &incidents,
                view.now.wall,
            ));
        }
        let of_peers = status.findings.iter().filter(|it| !it.is_on(&status.node));
        let secrets = of_peers.filter(|it| it.is(Code::SecretMissing));
        found.extend(
            secrets
                .map(|it| ObstacleReport::new(Code::SecretMissing, it.effect, it.message.clone())),
        );
        found
    }

    fn examine_files(&self) -> Vec<Finding> {
        self.missing_secrets().iter().map(assessment::alerts::finding).collect()
    }

    fn secrets_in_files(&self) -> Result<Vec<String>, String> {
        self.read_secret_files()
    }

    fn findings(&self) -> Vec<Finding> {
        self.contact_findings()
    }

    fn watches_cluster(&self) -> bool {
        self.watches_nodes()
    }

    fn observe_cluster(&self, status: &StatusReport, reports: &SelfReports) {
        let sample = samples::sample(status, reports);
        let now = self.now().local;
        let mut roster = self.watch.roster();
        roster.findings.observe(sample, now);
        roster.downtimes = samples::downtimes(status, reports);
        roster.next_step = samples::next_step(status);
        roster.own_obstacle = samples::own_obstacle(status);
        roster.is_in_maintenance = status.has_maintenance();
    }

    fn observe_services(&self, services: &[ServiceReport], config: &ClusterConfig) {
        let samples = samples::service_samples(services, config);
        let now = self.now().local;
        self.watch.roster().observe_services(samples, now);
    }

    fn routes(self: Arc<Self>, settings: &HttpSettings) -> Option<Box<dyn HttpRoutes>> {
        Some(Box::new(MonitoringRoutes::new(self, settings)))
    }

    fn drain(&self) {
        self.await_outcomes();
    }

    /// Announces the stop to the voters, if they watch this node (M8, M10).
    fn announce_stop(&self) {
        let committed = self.committed();
        let watch = &committed.config().watch;
        if committed.config().keeps_record()
            && watch.nodes.or(watch.quorum).is_some()
            && watch.voters.contains(&self.node)
        {
            let voters: Vec<_> = self.watch.roster().peers().cloned().collect();
            self.peers.announce_stop(&voters);
        }
    }

    fn stop(self: Arc<Self>, limit: Duration) {
        self.save_history(limit);
    }
}

/// The secret files and time zones that the valid cluster.yaml `body` needs, and `node` lacks.
fn inspect(node: &NodeSettings, body: &str) -> Vec<String> {
    let Ok(document) = ClusterDocument::committed(body) else { return Vec::new() };
    let Some(settings) = &FullSections::of(&document).monitoring else { return Vec::new() };
    let context = ProbeContext::new(node, Default::default());
    let found =
        obstacles::of_machine(settings, &document.config.members, node.id.as_str(), &context);
    found.into_iter().map(|obstacle| obstacle.message).collect()
}

/// The edits that remove `paused` from the checks in which it differs.
fn pauses(old: &ClusterDocument, new: &ClusterDocument) -> Vec<YamlEdit> {
    let [Some(old), Some(new)] = [old, new].map(|it| &FullSections::of(it).monitoring) else {
        return Vec::new();
    };
    let changed = old.config.checks.iter().filter(|(name, check)| {
        new.config.checks.get(*name).is_some_and(|it| it.is_paused != check.is_paused)
    });
    let removal = |name: &str| YamlEdit::at(&["checks", name, "paused"], None);
    changed.take(PAUSES_MAX).map(|(name, _)| removal(name)).collect()
}
