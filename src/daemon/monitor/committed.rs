//! A committed document as monitoring needs it: its checks, and the incident record.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::daemon::core::driver::Driver;
use crate::daemon::monitor::events;
use crate::daemon::monitor::windows::Windows;
use crate::monitor::config::{MonitorConfig, WatchPolicy};
use crate::monitor::record::Record;
use crate::protocol::durable::Document;
use crate::settings::monitoring::{self, Monitoring};
use crate::wire::attachment;

/// A committed document, decoded.
pub(super) struct CommittedState {
    pub(super) document: Document,
    pub(super) settings: Option<(Arc<Monitoring>, Arc<Windows>)>,
    pub(super) record: Arc<Record>,
}

impl CommittedState {
    /// Decodes the parts of `document` that differ from `before`.
    pub(super) fn of(document: Document, before: Option<&Self>, driver: &Driver) -> Self {
        let same_text = before.filter(|it| it.document.body_hash() == document.body_hash());
        let settings = same_text.map_or_else(|| parse(&document, driver), |it| it.settings.clone());
        let same_record = before.filter(|it| it.document.attached() == document.attached());
        let record = same_record.map_or_else(|| decode(&document, driver), |it| it.record.clone());
        Self { document, settings, record }
    }

    pub(super) fn monitoring(&self) -> Option<&Arc<Monitoring>> {
        self.settings.as_ref().map(|(settings, _)| settings)
    }

    /// The checks and contacts; none of either if the document has no monitoring.
    pub(super) fn config(&self) -> &MonitorConfig {
        static NONE: MonitorConfig = MonitorConfig {
            checks: BTreeMap::new(),
            contacts: BTreeMap::new(),
            watch: WatchPolicy::OFF,
        };
        self.monitoring().map_or(&NONE, |settings| &settings.config)
    }
}

fn parse(document: &Document, driver: &Driver) -> Option<(Arc<Monitoring>, Arc<Windows>)> {
    document.config.is_monitoring.then_some(())?;
    let settings = monitoring::parse(&document.body).unwrap_or_else(|problem| {
        driver.report_event(events::failure(format!("this node probes nothing: {problem}")));
        None
    })?;
    let windows = Windows::new(&settings);
    Some((Arc::new(settings), Arc::new(windows)))
}

fn decode(document: &Document, driver: &Driver) -> Arc<Record> {
    Arc::new(attachment::decode_record(document.attached()).unwrap_or_else(|why| {
        driver.report_event(events::failure(format!(
            "the incident record cannot be read: {why}. As master, this node starts a new one, and \
             reports open incidents again"
        )));
        Record::default()
    }))
}
