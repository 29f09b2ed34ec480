//! The public pages of a cluster whose master and clock the test drives.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_alerting::command::MonitorCommand;
use quorate_alerting::coordinator::Coordinator;
use quorate_alerting::probing::reports::ReportTable;
use quorate_alerting::record::Record;
use quorate_alerting::time::Now;
use quorate_monitor::daemon::MonitorView;
use quorate_monitor::daemon::windows::Windows;
use quorate_monitor::history::UptimeHistory;
use quorate_monitor::settings::{FullSections, Monitoring};
use quorate_protocol::time::{LocalTime, WallTime};
use quorate_protocol::types::Term;
use quorate_settings::cluster::ClusterDocument;
use serde_json::Value;
use tempfile::TempDir;
use test_common::documents::{committed, stored};

use crate::public::{Snapshot, snapshot};

pub(super) struct Site {
    pub(super) document: ClusterDocument,
    pub(super) record: Arc<Record>,
    pub(super) now: Now,
    master: Coordinator,
    history: UptimeHistory,
    _folder: TempDir,
}

impl Site {
    /// Starts with the monitoring `sections` in cluster.yaml.
    pub(super) fn new(sections: &str) -> Self {
        let now = Now { wall: WallTime(1_800_000_000_000), local: LocalTime(0) };
        let folder = tempfile::tempdir().unwrap();
        Self {
            document: stored(&committed(sections)),
            record: Arc::default(),
            now,
            master: Coordinator::new(1, "alpha".into(), Arc::default(), now),
            history: UptimeHistory::new(folder.path()),
            _folder: folder,
        }
    }

    pub(super) fn settings(&self) -> Arc<Monitoring> {
        FullSections::of(&self.document).monitoring.clone().unwrap()
    }

    /// Lets the master take a step each second, and commits the results.
    pub(super) fn run_for(&mut self, seconds: u64) {
        let settings = self.settings();
        let windows = Windows::new(&settings);
        for _ in 0..seconds {
            let second = std::time::Duration::from_secs(1);
            self.now =
                Now { wall: self.now.wall.after(second), local: self.now.local.after(second) };
            let active = windows.active(self.now.wall);
            self.master.step(&settings.config, &ReportTable::default(), &active, self.now);
            if let Some(record) = self.master.propose(self.now) {
                self.master.proposal_committed();
                self.record = record;
            }
        }
    }

    /// Like `run_for`, and adds that time to the uptime history.
    pub(super) fn count_for(&mut self, seconds: u64) {
        let from_s = self.now.wall.0 / 1000;
        self.run_for(seconds);
        self.history.count(from_s..from_s + seconds, &self.record, &BTreeSet::new(), &|_| None);
    }

    pub(super) fn command(&mut self, command: MonitorCommand) {
        self.master.command(&self.settings().config, command, self.now).unwrap();
        self.run_for(1);
    }

    pub(super) fn pages(&self) -> Snapshot {
        let view = MonitorView {
            settings: self.settings(),
            record: Arc::clone(&self.record),
            reports: Arc::default(),
            windows: Arc::new(Windows::new(&self.settings())),
            node: "alpha".into(),
            master: Some("alpha".into()),
            term: Term(1),
            confirmed: self.now.local,
            now: self.now,
        };
        snapshot(&view, &self.history)
    }

    /// Returns the JSON file at `path` of the main page.
    pub(super) fn json(&self, path: &str) -> Value {
        serde_json::from_str(&self.pages()[""].find(path).unwrap().body).unwrap()
    }
}
