//! Decodes the committed state for monitoring: the settings from cluster.yaml, and the incident
//! record that is replicated with it.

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
use quorate_wire::attachment::incident_record;

use crate::daemon::events;
use crate::daemon::link::RecordCopy;
use crate::daemon::stored_record::decode_record;
use crate::daemon::windows::Windows;
use crate::settings::{self, FullSections, Monitoring, cron};

/// The monitoring settings and the incident record of one committed `Document`.
pub(super) struct CommittedState {
    /// The replicated cluster.yaml, with the encoded incident record attached to it.
    pub(super) document: Document,
    /// The members that run the small build of quorate. That build has no monitoring, so these
    /// members take no part in monitoring (M26).
    pub(super) small: Arc<[Name]>,
    /// The monitoring settings with their maintenance windows, or `None` if cluster.yaml has none.
    pub(super) settings: Option<(Arc<Monitoring>, Arc<Windows>)>,
    /// The incident record as it was committed.
    pub(super) record: Arc<Record>,
    /// The settings and the incident record as reports and web pages present them.
    pub(super) shown: Arc<ShownState>,
}

/// The committed settings and incident record, as reports and web pages present them.
///
/// When a check or contact is renamed in cluster.yaml, the incident record keeps the old name until
/// the master has updated it. In the copy held here, the new name is applied at once (M16).
pub(super) struct ShownState {
    /// The term and version of the committed state. Of two copies, the one with the greater
    /// position is newer.
    pub(super) position: Position,
    /// The revision of cluster.yaml.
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
        // The incident record may lag behind cluster.yaml, and for example still use the old name
        // of a renamed check. Apply such edits to this copy of the record.
        if let Some((settings, _)) = &settings
            && !record.matches_config(&settings.config)
        {
            Arc::make_mut(&mut record).apply_config_edits(&settings.config, now);
        }
        Self { position, revision, settings, record }
    }

    pub(super) fn monitoring(&self) -> Option<&Arc<Monitoring>> {
        self.settings.as_ref().map(|(settings, _)| settings)
    }

    /// Returns the state that replaces `self` when a peer sends a newer committed state. `copy`
    /// gives the position and revision of that state. `body` is its cluster.yaml, which is parsed
    /// only if the revision has changed. `attached` is its encoded incident record.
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
    /// Decodes `document`, and reuses the settings and the record of `before` where they are
    /// unchanged.
    pub(super) fn of(
        document: Document,
        small: Arc<[Name]>,
        before: Option<&Self>,
        driver: &Driver,
        now: WallTime,
    ) -> Self {
        let with_same_settings = before
            .filter(|it| it.document.body_hash() == document.body_hash() && it.small == small);
        let parsed = &FullSections::of_revision(&document).monitoring;
        let settings = match with_same_settings {
            Some(before) => before.settings.clone(),
            None => parsed.clone().map(|it| in_effect(it, &small)),
        };

        // The attachment also changes with other records, such as that of the jobs.
        let encoded = incident_record(document.attached());
        let with_same_record =
            before.filter(|it| incident_record(it.document.attached()) == encoded);
        let record = match with_same_record {
            Some(before) => Arc::clone(&before.record),
            None => decode(&document, driver),
        };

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

    /// Returns the voters that take part in monitoring. That excludes those in `small`, which run
    /// the small build of quorate without monitoring.
    pub(super) fn voters(&self) -> Vec<Name> {
        let voters = self.document.config.members.voters().map(|it| Name::from(it.id.as_str()));
        voters.filter(|it| !self.small.contains(it)).collect()
    }

    /// Returns the checks and contacts. The result is empty if cluster.yaml has no monitoring
    /// section.
    pub(super) fn config(&self) -> &MonitorConfig {
        static NONE: MonitorConfig = MonitorConfig {
            checks: BTreeMap::new(),
            contacts: BTreeMap::new(),
            watch: WatchPolicy::OFF,
            uplink: None,
            pages: BTreeMap::new(),
            definitions: ByEntry::EMPTY,
        };
        self.monitoring().map_or(&NONE, |settings| &settings.config)
    }
}

/// Prepares `settings` for use on this node: loads the time zones of schedules, and computes the
/// maintenance windows.
///
/// It also excludes the nodes in `small` from probing. Those nodes run the small build of quorate,
/// which has no monitoring. The settings are cloned only if they may have to change.
fn in_effect(mut settings: Arc<Monitoring>, small: &[Name]) -> (Arc<Monitoring>, Arc<Windows>) {
    if !small.is_empty() || settings.config.checks.values().any(|it| it.beat.schedule.is_some()) {
        let config = &mut Arc::make_mut(&mut settings).config;
        config.exclude(small);
        cron::set_zones(config, time_zone::named);
    }
    let windows = Arc::new(Windows::new(&settings));
    (settings, windows)
}

/// Decodes the incident record of `document`. If that fails, reports the error and returns an empty
/// record.
fn decode(document: &Document, driver: &Driver) -> Arc<Record> {
    Arc::new(decode_record(document.attached()).unwrap_or_else(|why| {
        driver.report_event(events::failure(format!(
            "the incident record cannot be read: {why}. As master, this node starts a new one, and \
             reports open incidents again"
        )));
        Record::default()
    }))
}
