//! A committed document as monitoring needs it: its checks, and the incident record.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_alerting::config::{MonitorConfig, WatchPolicy};
use quorate_alerting::record::Record;
use quorate_alerting::record::identity::ByEntry;
use quorate_node::core::driver::Driver;
use quorate_protocol::durable::Document;
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Position;
use quorate_system::time_zone;

use crate::daemon::events;
use crate::daemon::link::RecordCopy;
use crate::daemon::stored_record::decode_record;
use crate::daemon::windows::Windows;
use crate::settings::{self, FullSections, Monitoring, cron};

/// A committed document, decoded.
pub(super) struct CommittedState {
    pub(super) document: Document,
    /// The members with the small build. They take no part in monitoring (M26).
    pub(super) small: Arc<[Name]>,
    pub(super) settings: Option<(Arc<Monitoring>, Arc<Windows>)>,
    pub(super) record: Arc<Record>,
    pub(super) shown: Arc<ShownState>,
}

/// A committed document as readers get it. Its record has the names of its settings, even before
/// the master has recorded a rename (M16).
pub(super) struct ShownState {
    pub(super) position: Position,
    pub(super) revision: u64,
    pub(super) settings: Option<(Arc<Monitoring>, Arc<Windows>)>,
    pub(super) record: Arc<Record>,
}

impl ShownState {
    fn new(
        position: Position,
        revision: u64,
        settings: Option<(Arc<Monitoring>, Arc<Windows>)>,
        mut record: Arc<Record>,
        now: WallTime,
    ) -> Self {
        if let Some((settings, _)) = settings.as_ref().filter(|it| !record.follows(&it.0.config)) {
            Arc::make_mut(&mut record).follow_edits(&settings.config, now);
        }
        Self { position, revision, settings, record }
    }

    pub(super) fn monitoring(&self) -> Option<&Arc<Monitoring>> {
        self.settings.as_ref().map(|(settings, _)| settings)
    }

    /// The later document of a peer. `body` is only read if its revision differs.
    pub(super) fn succeeded_by(
        &self,
        copy: &RecordCopy,
        body: &str,
        attached: &str,
        small: &[Name],
        now: WallTime,
    ) -> Result<Self, String> {
        let settings = if copy.revision == self.revision {
            self.settings.clone()
        } else {
            settings::parse(body)
                .map_err(|problem| problem.to_string())?
                .map(|it| in_effect(Arc::new(it), small))
        };
        let attached = (!attached.is_empty()).then(|| attached.into());
        let record = Arc::new(decode_record(attached.as_ref())?);
        Ok(Self::new(copy.position, copy.revision, settings, record, now))
    }
}

impl CommittedState {
    /// Decodes the parts of `document` that differ from `before`.
    pub(super) fn of(
        document: Document,
        small: Arc<[Name]>,
        before: Option<&Self>,
        driver: &Driver,
        now: WallTime,
    ) -> Self {
        let same_text = before
            .filter(|it| it.document.body_hash() == document.body_hash() && it.small == small);
        let parsed = &FullSections::of_revision(&document).monitoring;
        let anew = || parsed.clone().map(|it| in_effect(it, &small));
        let settings = same_text.map_or_else(anew, |it| it.settings.clone());
        let same_record = before.filter(|it| it.document.attached() == document.attached());
        let record = same_record.map_or_else(|| decode(&document, driver), |it| it.record.clone());
        let Document { position, revision, .. } = document;
        let shown = Arc::new(ShownState::new(
            position,
            revision,
            settings.clone(),
            Arc::clone(&record),
            now,
        ));
        Self { document, small, settings, record, shown }
    }

    pub(super) fn monitoring(&self) -> Option<&Arc<Monitoring>> {
        self.settings.as_ref().map(|(settings, _)| settings)
    }

    /// The voters that take part in monitoring.
    pub(super) fn voters(&self) -> Vec<Name> {
        let voters = self.document.config.members.voters().map(|it| Name::from(it.id.as_str()));
        voters.filter(|it| !self.small.contains(it)).collect()
    }

    /// The checks and contacts; none of either if the document has no monitoring.
    pub(super) fn config(&self) -> &MonitorConfig {
        static NONE: MonitorConfig = MonitorConfig {
            checks: BTreeMap::new(),
            contacts: BTreeMap::new(),
            watch: WatchPolicy::OFF,
            uplink: None,
            definitions: ByEntry::EMPTY,
        };
        self.monitoring().map_or(&NONE, |settings| &settings.config)
    }
}

/// Adds what depends on the time zones of this machine, and on the builds of the other nodes. The
/// settings are copied only if there is any such thing.
fn in_effect(mut settings: Arc<Monitoring>, small: &[Name]) -> (Arc<Monitoring>, Arc<Windows>) {
    if !small.is_empty() || settings.config.checks.values().any(|it| it.beat.schedule.is_some()) {
        let config = &mut Arc::make_mut(&mut settings).config;
        config.exclude(small);
        cron::set_zones(config, time_zone::named);
    }
    let windows = Arc::new(Windows::new(&settings));
    (settings, windows)
}

fn decode(document: &Document, driver: &Driver) -> Arc<Record> {
    Arc::new(decode_record(document.attached()).unwrap_or_else(|why| {
        driver.report_event(events::failure(format!(
            "the incident record cannot be read: {why}. As master, this node starts a new one, and \
             reports open incidents again"
        )));
        Record::default()
    }))
}
