//! The Prometheus metrics of this node: its state, its peers and its counters.
//!
//! Every series whose labels are known in advance is exported from the start, even while its value
//! is zero.

use std::time::Duration;

use quorate_assessment::{Causes, Verdict};
use quorate_protocol::durable::Document;
use quorate_settings::hooks::HookName;
use quorate_storage::histogram::Histogram;
use quorate_wire::codes::Code;
use quorate_wire::control::{PeerReport, StatusReport};
use quorate_wire::findings::Effect;
use quorate_wire::programs::ProgramState;
use quorate_wire::prometheus::Kind::{Counter, Gauge};
use quorate_wire::prometheus::{Kind, PrometheusText, bool_value, seconds};
use quorate_wire::services::{ServiceReport, ServiceState};

use crate::core::counters::Counts;
use crate::hooks::outcome::RESULTS;
use crate::http::process_stats::{self, ProcessStats};
use crate::http::role_check::ProbeSnapshot;

/// The values of the `role` label in the metric `quorate_role`.
const ROLES: [&str; 5] = ["master", "winner", "stopping", "candidate", "follower"];

/// The data from which one `/metrics` response is built.
pub(super) struct Measured<'a> {
    pub(super) probe_snapshot: &'a ProbeSnapshot,
    pub(super) report: &'a StatusReport,
    pub(super) document: &'a Document,
    pub(super) counts: &'a Counts,
    /// The durations of the writes to the state file.
    pub(super) writes: &'a Histogram,
    /// The current wall-clock time, as the time since 1970.
    pub(super) wall: Duration,
    /// When this process started, as the time since 1970. It is computed once, so that it never
    /// changes.
    pub(super) started_at: Duration,
}

impl Measured<'_> {
    /// Renders all metrics in the Prometheus text format.
    pub(super) fn text(&self) -> PrometheusText {
        let mut text = PrometheusText::default();
        self.write_identity(&mut text);
        self.write_role(&mut text);
        self.write_eligibility(&mut text);
        self.write_cluster(&mut text);
        self.write_findings(&mut text);
        self.write_services(&mut text);
        self.write_peers(&mut text);
        self.write_elections(&mut text);
        self.write_hooks(&mut text);
        self.write_fd_limit(&mut text);
        if let Some(stats) = process_stats::read() {
            self.write_process(&mut text, &stats);
        }
        text
    }

    fn write_identity(&self, text: &mut PrometheusText) {
        let Self { report, .. } = self;
        text.family("quorate_build_info", Gauge, "The running release; always 1.");
        text.sample(&[("version", &report.version)], "1");

        text.family(
            "quorate_node_info",
            Gauge,
            "The names of this node and its cluster; always 1.",
        );
        let labels = [
            ("node", &*report.node),
            ("cluster", &*report.cluster),
            ("cluster_id", &*report.cluster_id),
        ];
        text.sample(&labels, "1");
    }

    fn write_role(&self, text: &mut PrometheusText) {
        let probe_snapshot = self.probe_snapshot;
        let report = self.report;
        let summary = &probe_snapshot.snapshot.summary;

        let lease_left = probe_snapshot.acting.map_or(Duration::ZERO, |(_, lease_left)| lease_left);
        let is_master = bool_value(probe_snapshot.acting.is_some());
        text.one("quorate_is_master", Gauge, "Whether this node is acting as master.", is_master);
        let help = "Time left on the lease of this node; 0 unless it is acting as master.";
        text.one("quorate_lease_remaining_seconds", Gauge, help, &seconds(lease_left));

        let help = "The length of the promise that this node requests as master; `timing: auto` varies it.";
        let promise = seconds(Duration::from_millis(report.promise_ms));
        text.one("quorate_promise_seconds", Gauge, help, &promise);

        let has_quorum = bool_value(summary.has_quorum);
        text.one(
            "quorate_has_quorum",
            Gauge,
            "Whether a majority of the voters is reachable.",
            has_quorum,
        );

        let term = probe_snapshot.term().0.to_string();
        text.one(
            "quorate_term",
            Gauge,
            "The current term; on the master, the fencing token.",
            &term,
        );

        text.family("quorate_role", Gauge, "1 for the current role, 0 for the others.");
        for role in ROLES {
            text.sample(&[("role", role)], bool_value(role == probe_snapshot.role()));
        }

        let help = "Whether a master is known, including this node.";
        let knows_master = probe_snapshot.acting.is_some() || summary.master.is_some();
        text.one("quorate_knows_master", Gauge, help, bool_value(knows_master));

        let age = seconds(probe_snapshot.core_age);
        text.one(
            "quorate_core_age_seconds",
            Gauge,
            "Time since the last iteration of the election loop.",
            &age,
        );

        let is_healthy = bool_value(report.objections.is_empty());
        text.one(
            "quorate_healthy",
            Gauge,
            "Whether this node has no objections to being master.",
            is_healthy,
        );
    }

    /// Writes the metrics about whether this node can become master, including the state of its
    /// storage.
    fn write_eligibility(&self, text: &mut PrometheusText) {
        let Self { report, probe_snapshot, document, .. } = self;

        let own = report.ranking.nodes.iter().find(|node| node.id == report.node);
        let is_eligible = own.is_some_and(|own| own.able);
        let help = "Whether this node could be elected if there were no master.";
        text.one("quorate_eligible", Gauge, help, bool_value(is_eligible));

        let help = "Whether a successor is known to reach the floor of the master's position, and to \
                    be within max_lag and max_lag_on_failover; 1 if there is no limit.";
        let is_within = bool_value(report.ranking.successor_within_lag != Some(false));
        text.one("quorate_successor_within_max_lag", Gauge, help, is_within);

        let help = "Whether anything would prevent a failover, or spoil its result.";
        text.one("quorate_failover_blocked", Gauge, help, bool_value(!report.blockers.is_empty()));

        let help = "Whether this node is on standby.";
        text.one(
            "quorate_standby",
            Gauge,
            help,
            bool_value(probe_snapshot.snapshot.place.is_standby),
        );

        let help = "Whether maintenance is on, so that only operators move mastership.";
        let maintenance = bool_value(document.config.maintenance.is_some());
        text.one("quorate_maintenance", Gauge, help, maintenance);

        let help = "Whether maintenance stops everything that runs as master, on all nodes.";
        let suspended = bool_value(document.config.is_suspended());
        text.one("quorate_suspended", Gauge, help, suspended);

        let help = "Whether a hardware watchdog would reset this machine.";
        text.one("quorate_watchdog_armed", Gauge, help, bool_value(report.watchdog_armed));

        let failed = bool_value(probe_snapshot.snapshot.summary.is_storage_failed);
        let help = "Whether this node has withdrawn, or its disk has failed.";
        text.one("quorate_storage_failed", Gauge, help, failed);

        let Some(room) = &report.room else { return };
        let help = "Whether the state can be written; this node does not vote otherwise.";
        text.one("quorate_storage_writable", Gauge, help, bool_value(room.refusal.is_none()));
        let help = "Free bytes in the file system of the state directory.";
        text.one("quorate_storage_free_bytes", Gauge, help, &room.free_bytes.to_string());
        if let Some(files) = room.free_files {
            let help = "Free inodes in the file system of the state directory.";
            text.one("quorate_storage_free_files", Gauge, help, &files.to_string());
        }
    }

    fn write_cluster(&self, text: &mut PrometheusText) {
        let Self { report, document, .. } = self;
        let members = &document.config.members;
        let count = |number: usize| number.to_string();

        let voters = count(members.voters().count());
        text.one("quorate_voters", Gauge, "Voters in cluster.yaml, including witnesses.", &voters);
        let reachable = count(report.quorum.have);
        text.one(
            "quorate_voters_heard",
            Gauge,
            "Reachable voters, including this node.",
            &reachable,
        );
        let needed = count(report.quorum.need);
        text.one("quorate_voters_needed", Gauge, "Voters that make a majority.", &needed);

        let help = "Nodes for which the fence hook still has to succeed.";
        text.one("quorate_unfenced_nodes", Gauge, help, &count(report.unfenced.len()));

        let observers = count(members.all().filter(|member| !member.votes()).count());
        text.one("quorate_observers", Gauge, "Observers in cluster.yaml.", &observers);

        let down = report.failing_programs.values().filter(|it| it.state == ProgramState::Down);
        let missing = count(report.missing_programs.len() + down.count());
        let help = "Programs of quorate run --restart that the master lacks.";
        text.one("quorate_programs_missing", Gauge, help, &missing);

        let version = report.committed.version.to_string();
        let help = "The latest version of cluster.yaml that is known to be committed.";
        text.one("quorate_config_version", Gauge, help, &version);

        let revision = report.revision.to_string();
        let help = "The revision of the committed cluster.yaml, which counts its edits.";
        text.one("quorate_config_revision", Gauge, help, &revision);

        let reload_succeeded = bool_value(self.counts.is_sound);
        let help = "Whether the last reload of node.yaml succeeded.";
        text.one("quorate_config_last_reload_success", Gauge, help, reload_succeeded);

        // Until the first reload, the start of the daemon counts as the last successful one.
        let reloaded_at = match self.counts.read_at_ns {
            0 => self.started_at,
            ns => Duration::from_nanos(ns),
        };
        let help = "Time of the last successful reload of node.yaml.";
        let name = "quorate_config_last_reload_success_timestamp_seconds";
        text.one(name, Gauge, help, &seconds(reloaded_at));
    }

    fn write_findings(&self, text: &mut PrometheusText) {
        let findings = &self.report.findings;
        let help = "Findings that are causes, by their effect; all is well if there are none.";
        text.family("quorate_findings", Gauge, help);

        let causes = Causes::of(findings);
        for effect in [Effect::Outage, Effect::Risk, Effect::Expected] {
            // Count only root causes, and not the findings that follow from them.
            let roots = findings.iter().filter(|finding| finding.cause.is_none());
            let count = roots.filter(|finding| causes.worst_effect(finding) == effect).count();
            text.sample(&[("effect", effect.word())], &count.to_string());
        }
    }

    fn write_services(&self, text: &mut PrometheusText) {
        if self.report.services.is_empty() {
            return;
        }

        let help = "Whether the service is running on the master.";
        self.write_service_gauge(text, "quorate_service_up", help, |service| {
            usize::from(Verdict::of(self.report, service) == Verdict::Running)
        });

        let help = "Whether an operator has stopped it.";
        self.write_service_gauge(text, "quorate_service_stopped", help, |service| {
            usize::from(service.state == ServiceState::Stopped)
        });

        let help = "Whether it is running on this node.";
        let own_name: &str = &self.report.node;
        self.write_service_gauge(text, "quorate_service_here", help, |service| {
            let is_here = service.node.as_deref() == Some(own_name);
            usize::from(service.state == ServiceState::Running && is_here)
        });

        let help = "Other nodes than the master that could run it.";
        self.write_service_gauge(text, "quorate_service_ready_nodes", help, |service| {
            let ready = service.nodes.iter().filter(|candidate| candidate.ready);
            ready.filter(|candidate| Some(&candidate.node) != service.node.as_ref()).count()
        });
    }

    /// Writes the gauge `family` with one sample for each service.
    fn write_service_gauge(
        &self,
        text: &mut PrometheusText,
        family: &'static str,
        help: &str,
        value: impl Fn(&ServiceReport) -> usize,
    ) {
        text.family(family, Gauge, help);
        for service in &self.report.services {
            text.sample(&[("service", &service.name)], &value(service).to_string());
        }
    }

    /// Writes the metrics for each of the other voters. Observers are omitted, because there may be
    /// thousands of them.
    fn write_peers(&self, text: &mut PrometheusText) {
        let help = "Whether that voter is reachable.";
        self.write_peer_gauge(text, "quorate_peer_up", help, |peer| {
            bool_value(peer.heard).to_owned()
        });

        let help = "Whether that voter reports this node as reachable.";
        self.write_peer_gauge(text, "quorate_peer_hears_back", help, |peer| {
            bool_value(peer.hears_us == Some(true)).to_owned()
        });

        let help = "The last round-trip time; NaN if none was measured.";
        self.write_peer_gauge(text, "quorate_peer_rtt_seconds", help, |peer| {
            let round_trip = peer.round_trip_us.map(Duration::from_micros);
            round_trip.map_or_else(nan, seconds)
        });

        let help = "Time of the last message from that voter; 0 if there was none.";
        self.write_peer_gauge(text, "quorate_peer_last_seen_timestamp_seconds", help, |peer| {
            let age = peer.last_heard_ms.map(Duration::from_millis);
            seconds(age.map_or(Duration::ZERO, |age| self.wall.saturating_sub(age)))
        });

        let help = "How much faster its clock runs; NaN if that is not known.";
        self.write_peer_gauge(text, "quorate_peer_clock_drift_ratio", help, |peer| {
            peer.clock.map_or_else(nan, |clock| millionths(clock.off_ppm))
        });
    }

    /// Writes the gauge `family` with one sample for each of the other voters.
    fn write_peer_gauge(
        &self,
        text: &mut PrometheusText,
        family: &'static str,
        help: &str,
        value: impl Fn(&PeerReport) -> String,
    ) {
        text.family(family, Gauge, help);
        for peer in self.report.peers.iter().filter(|peer| self.is_voter(peer)) {
            text.sample(&[("peer", &peer.id)], &value(peer));
        }
    }

    fn is_voter(&self, peer: &PeerReport) -> bool {
        self.document.config.members.voters().any(|member| *peer.id == *member.id.as_str())
    }

    fn write_elections(&self, text: &mut PrometheusText) {
        let counts = self.counts;
        let help = "Changes of the known master, by the new state of this node and the reason.";
        text.family("quorate_transitions_total", Counter, help);
        // Export one sample for each possible reason for a change of master. There are two kinds of
        // reasons:
        // - `change`: why this node has recognized a different master, or none;
        // - `end`: why this node itself stopped being master.
        //
        // The label `to` is this node's state after the change.
        for reason in of_kind("change").chain(of_kind("end")) {
            let to = match reason.name() {
                "elected-here" => "master",
                "announced" | "told-by-peer" => "backup",
                _ => "none",
            };
            let count = counts.of(reason).to_string();
            text.sample(&[("to", to), ("reason", reason.name())], &count);
        }

        let help = "Elections in which this node was a candidate, by result.";
        text.family("quorate_elections_total", Counter, help);
        text.sample(&[("result", "won")], &counts.of(Code::Elected).to_string());
        text.sample(&[("result", "failed")], &counts.of(Code::ElectionFailed).to_string());

        let help = "Time from the last message of the previous master until this node acted.";
        write_histogram(text, "quorate_failover_seconds", help, &counts.failovers);
        let help = "Duration of state writes, including fsync.";
        write_histogram(text, "quorate_state_fsync_seconds", help, self.writes);

        let help = "Stalls of the election loop.";
        text.one("quorate_scheduler_stalls_total", Counter, help, &counts.stalls.to_string());
        let stalled = seconds(counts.stalled);
        let help = "Total duration of the stalls of the election loop.";
        text.one("quorate_scheduler_stall_seconds_total", Counter, help, &stalled);

        text.family("quorate_alarms_total", Counter, "Alarms: `quorate explain CODE` has more.");
        for code in of_kind("alarm") {
            text.sample(&[("code", code.name())], &counts.of(code).to_string());
        }
    }

    fn write_hooks(&self, text: &mut PrometheusText) {
        let counts = self.counts;
        text.family("quorate_hook_runs_total", Counter, "Hook runs, by result.");
        for hook in HookName::ALL {
            for result in RESULTS {
                let runs =
                    counts.hooks.iter().find(|runs| runs.hook == hook && runs.result == result);
                let count = runs.map_or(0, |runs| runs.count);
                text.sample(&[("hook", hook.word()), ("result", result)], &count.to_string());
            }
        }

        text.family("quorate_hook_duration_seconds", Kind::Summary, "Duration of hook runs.");
        for hook in HookName::ALL {
            let mut took = Duration::ZERO;
            let mut runs = 0;
            for totals in counts.hooks.iter().filter(|totals| totals.hook == hook) {
                took = took.saturating_add(totals.took);
                runs += totals.count;
            }

            let label = [("hook", hook.word())];
            text.part("_sum", &label, &seconds(took));
            text.part("_count", &label, &runs.to_string());
        }
    }

    fn write_fd_limit(&self, text: &mut PrometheusText) {
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        let limit = limit.map_or_else(|| "+Inf".to_owned(), |limit| limit.to_string());
        text.one("process_max_fds", Gauge, "Maximum number of open file descriptors.", &limit);
    }

    fn write_process(&self, text: &mut PrometheusText, stats: &ProcessStats) {
        let ProcessStats { cpu, memory, address_space, threads, files, started: _ } = *stats;
        let started_at = seconds(self.started_at);
        for (family, kind, help, value) in [
            ("process_cpu_seconds_total", Counter, "User and system CPU time.", seconds(cpu)),
            ("process_start_time_seconds", Gauge, "Start time of the process.", started_at),
            ("process_resident_memory_bytes", Gauge, "Resident memory size.", memory.to_string()),
            ("process_virtual_memory_bytes", Gauge, "Address space.", address_space.to_string()),
            ("process_threads", Gauge, "Threads.", threads.to_string()),
            ("process_open_fds", Gauge, "Open files.", files.to_string()),
        ] {
            text.one(family, kind, help, &value);
        }
    }
}

/// Writes `histogram`, whose values are in microseconds, as a Prometheus histogram in seconds.
fn write_histogram(
    text: &mut PrometheusText,
    family: &'static str,
    help: &str,
    histogram: &Histogram,
) {
    text.family(family, Kind::Histogram, help);
    let bounded = histogram.steps().map(|(us, count)| (seconds(Duration::from_micros(us)), count));
    for (bound, count) in bounded.chain([("+Inf".to_owned(), histogram.count())]) {
        text.part("_bucket", &[("le", &bound)], &count.to_string());
    }

    text.part("_sum", &[], &seconds(Duration::from_micros(histogram.sum_us())));
    text.part("_count", &[], &histogram.count().to_string());
}

/// Returns all event codes of the given kind, such as `alarm`.
fn of_kind(kind: &'static str) -> impl Iterator<Item = Code> {
    Code::all().filter(move |code| code.row().kind == kind)
}

fn nan() -> String {
    "NaN".to_owned()
}

/// Formats a value in parts per million as a decimal fraction, such as 0.25 for 250,000. It reuses
/// `seconds`, because converting microseconds to seconds also divides by one million.
fn millionths(number: i64) -> String {
    let sign = if number < 0 { "-" } else { "" };
    format!("{sign}{}", seconds(Duration::from_micros(number.unsigned_abs())))
}
