//! Connects monitoring to the daemon, by implementing the `Extension` trait for `Monitor`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_assessment::SelfReports;
use quorate_node::control::Control;
use quorate_node::extension::{Extension, ExtensionCall, ExtensionSpec, HttpRoutes};
use quorate_probe::kinds::ProbeContext;
use quorate_protocol::membership::ClusterConfig;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::http::HttpSettings;
use quorate_settings::node::NodeSettings;
use quorate_settings::yaml_edit::YamlEdit;
use quorate_system::trusted_path::Owners;
use quorate_wire::codes::Code;
use quorate_wire::control::{Request, StatusReport};
use quorate_wire::findings::Finding;
use quorate_wire::monitoring::ObstacleReport;
use quorate_wire::programs::ClusterPrograms;
use quorate_wire::services::ServiceReport;
use serde::Deserialize;

use crate::daemon::control::MonitorRequest;
use crate::daemon::http::MonitoringRoutes;
use crate::daemon::{Monitor, missing_needs, obstacles, report, samples};
use crate::settings::FullSections;

/// The entry points through which the daemon starts monitoring and inspects its settings.
pub const EXTENSION: ExtensionSpec =
    ExtensionSpec { start: |context| Monitor::start(context), inspect };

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
        pause_removals(old, new)
    }

    fn extend_status(&self, status: &mut StatusReport) -> Vec<ObstacleReport> {
        let Some(view) = self.view() else { return Vec::new() };
        let found = obstacles::of_cluster(&view);
        status.monitoring = Some(report::status(&view, &found));
        found
    }

    /// Returns the problems that only `quorate doctor` reports. The secret files that other nodes
    /// lack are taken from `status`.
    fn doctor_obstacles(&self, status: &StatusReport) -> Vec<ObstacleReport> {
        let Some(view) = self.view() else { return Vec::new() };
        let document = self.driver.committed();
        let context = &self.delivery_context;
        let mut found =
            obstacles::of_machine(&view.settings, &document.config.members, &view.node, context);
        found.extend(self.delivery_risks(&view.settings, &status.services));

        // Find the checks that failed during an outage of a service. Suggest declaring that
        // dependency with the key `needs`.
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

        // The other nodes have reported their missing secret files as findings.
        for finding in &status.findings {
            if !finding.is_on(&status.node) && finding.is(Code::SecretMissing) {
                let message = finding.message.clone();
                found.push(ObstacleReport::new(Code::SecretMissing, finding.effect, message));
            }
        }

        found
    }

    fn examine_files(&self) -> Vec<Finding> {
        self.missing_secrets().iter().map(quorate_assessment::alerts::finding).collect()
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
        let mut sample = samples::sample(status, reports);
        for node in &self.committed().record.isolated {
            sample.findings.push(samples::isolation_sample(status, node));
        }
        let now = self.now().local;

        let mut roster = self.watch.roster();
        roster.findings.observe(sample, now);
        roster.downtimes = samples::downtimes(status, reports);
        roster.next_step = samples::next_step(status);
        roster.own_obstacle = samples::own_obstacle(status);
        roster.is_in_maintenance = status.has_maintenance();
    }

    fn observe_services(
        &self,
        services: &[ServiceReport],
        programs: &ClusterPrograms,
        config: &ClusterConfig,
    ) {
        let maintenance = config.maintenance.as_ref();
        let mut samples = samples::service_samples(services, maintenance);
        samples.extend(samples::program_samples(programs, services, maintenance));
        let now = self.now().local;
        self.watch.roster().observe_services(samples, now);
    }

    fn routes(self: Arc<Self>, settings: &HttpSettings) -> Option<Box<dyn HttpRoutes>> {
        Some(Box::new(MonitoringRoutes::new(self, settings)))
    }

    fn drain(&self) {
        self.await_outcomes();
    }

    /// Announces this node's stop to the other voters, if they monitor this node (M8, M10).
    fn announce_stop(&self) {
        let committed = self.committed();
        let watch = &committed.config().watch;
        let alerts_on_lost_voters = watch.nodes.is_some() || watch.quorum.is_some();

        if committed.config().keeps_record()
            && alerts_on_lost_voters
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

/// Returns a message for each secret file and time zone that the cluster.yaml `body` needs and that
/// `node` lacks. Returns nothing if `body` is invalid.
fn inspect(node: &NodeSettings, body: &str, owners: Owners) -> Vec<String> {
    let Ok(document) = ClusterDocument::committed(body) else { return Vec::new() };
    let Some(settings) = &FullSections::of(&document).monitoring else { return Vec::new() };
    let mut context = ProbeContext::new(node, Default::default());
    context.secret_owners = owners;
    let found =
        obstacles::of_machine(settings, &document.config.members, node.id.as_str(), &context);
    found.into_iter().map(|obstacle| obstacle.message).collect()
}

/// Returns edits that remove the key `paused` from each check that was paused or resumed between
/// `old` and `new`.
///
/// They are used to decide which permission a change of cluster.yaml needs. The daemon applies
/// them, and then compares the two versions. If no difference remains, the change only pauses or
/// resumes checks, and the `operate` permission is enough.
fn pause_removals(old: &ClusterDocument, new: &ClusterDocument) -> Vec<YamlEdit> {
    let Some(old) = &FullSections::of(old).monitoring else { return Vec::new() };
    let Some(new) = &FullSections::of(new).monitoring else { return Vec::new() };

    let changed = old.config.checks.iter().filter(|(name, check)| {
        new.config.checks.get(*name).is_some_and(|it| it.is_paused != check.is_paused)
    });
    let removal = |name: &str| YamlEdit::at(&["checks", name, "paused"], None);
    changed.map(|(name, _)| removal(name)).collect()
}
