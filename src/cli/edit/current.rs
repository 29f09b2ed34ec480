//! The committed cluster.yaml, as a command has fetched it.

use quorate_client::client::committed;
use quorate_client::input::invalid;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::unix_line_ends;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::DocumentReport;

/// A revision of cluster.yaml, both as the daemon sent it and in parsed form. A command parses it
/// once, and passes it on.
pub struct CurrentDocument {
    pub report: DocumentReport,
    pub document: ClusterDocument,
}

impl CurrentDocument {
    pub fn of(socket: &ResolvedPath) -> Result<Self, Failure> {
        Self::parse(committed(socket)?)
    }

    /// Parses `report`. The text gets Unix line endings, so that it can be compared with a new text,
    /// which always has them. A stored cluster.yaml may have others.
    pub(crate) fn parse(report: DocumentReport) -> Result<Self, Failure> {
        let report = DocumentReport { body: unix_line_ends(report.body), ..report };
        let document = ClusterDocument::committed(&report.body).map_err(invalid)?;
        Ok(Self { report, document })
    }

    /// Fetches the committed cluster.yaml again, and parses it if its text has changed.
    pub fn refresh(&mut self, socket: &ResolvedPath) -> Result<(), Failure> {
        let report = committed(socket)?;
        if report.body == self.report.body {
            self.report = report;
        } else {
            *self = Self::parse(report)?;
        }
        Ok(())
    }

    /// Fails if the secrets are masked. The daemon masks them for every operator key that lacks the
    /// admin permission.
    pub fn require_secrets(&self) -> Result<(), Failure> {
        if self.document.source.has_masks() {
            let message = "permission denied: this needs a key with the permission admin";
            return Err(Failure::new(Exit::Permission, message));
        }
        Ok(())
    }
}
