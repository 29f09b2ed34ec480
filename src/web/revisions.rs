//! The API endpoints with which a browser reads the revisions of cluster.yaml, and what each has
//! changed. Secrets are masked.

use quorate_cli::terminal::diff::difference;
use quorate_node::documents::document_report;
use quorate_protocol::durable::Document;
use quorate_settings::YamlText;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::review;
use quorate_settings::yaml_edit::changes;
use quorate_wire::control::DocumentReport;
use quorate_wire::document_archive::{self, Archive};
use quorate_wire::http::HttpResponse;
use quorate_wire::json;
use serde_json::{Value, json};

use super::{ApiCall, ApiError, ApiResult, WebRouter};

/// Handles `GET /api/document`.
pub(super) fn newest(document: &Document) -> ApiResult {
    respond(document.revision, &ClusterDocument::of(document).source, &Value::Null)
}

/// Responds with a revision as text and as a JSON tree, and with what it has `changed`.
fn respond(revision: u64, source: &YamlText, changed: &Value) -> ApiResult {
    let unusual = || ApiError::new(409, "cluster.yaml is not shown: its secrets cannot be located");
    let masked = source.masked().ok_or_else(unusual)?;
    let text = json::of(masked.text());
    let tree = changes::as_json(&masked);
    let body =
        format!(r#"{{"revision":{revision},"text":{text},"tree":{tree},"changed":{changed}}}"#);
    Ok(HttpResponse::json(200, body))
}

/// Returns the lines of the diff from `old` to `new`, without its header.
pub(super) fn diff_lines(old: &ClusterDocument, new: &ClusterDocument) -> Vec<String> {
    difference(&old.source, &new.source, ["", ""]).lines().skip(2).map(str::to_owned).collect()
}

impl WebRouter {
    /// Handles `POST /api/revision`. If the request has a `base`, the answer also compares the
    /// revision with that one.
    pub(super) fn revision(&self, call: &ApiCall<'_>, newest: &Document) -> ApiResult {
        let wanted = self.document_of(call.body.revision, newest)?;
        let changed = match call.body.base {
            0 => Value::Null,
            base => {
                let base = self.document_of(base, newest)?;
                let changes = review::changes(&base, &wanted);
                json!({
                    "changes": review::listing(&changes),
                    "secrets": review::of_secrets(&changes),
                    "diff": diff_lines(&base, &wanted),
                })
            }
        };
        respond(call.body.revision, &wanted.source, &changed)
    }

    /// Handles `POST /api/revisions`: lists the newest `count` revisions with a summary of each,
    /// newest first.
    pub(super) fn revisions(&self, call: &ApiCall<'_>, newest: &Document) -> ApiResult {
        // The newest revision may not have been archived yet.
        let mut all = Archive::read(&self.pages.state_dir)?.documents;
        all.retain(|report| report.revision < newest.revision);
        all.push(document_report(newest));

        let first = all.len().saturating_sub(call.body.count);
        let mut listed = Vec::new();
        let mut previous: Option<(u64, ClusterDocument)> = None;
        for (at, report) in all.iter().enumerate().skip(first.saturating_sub(1)) {
            let DocumentReport { revision, author, time, .. } = report;
            let document = parse(report)?;
            let summary = match &previous {
                Some((number, old)) if number + 1 == *revision => {
                    review::summary(&review::changes(old, &document))
                }
                None if *revision == 1 => "created the cluster".to_owned(),
                Some(_) | None => "this node cannot compare it with the previous revision".into(),
            };

            if at >= first {
                let previous = previous.map(|(number, _)| number);
                listed.push(json!({
                    "revision": revision, "author": author, "time": time,
                    "summary": summary, "previous": previous,
                }));
            }
            previous = Some((*revision, document));
        }

        listed.reverse();
        Ok(HttpResponse::json(200, json!({"revisions": listed, "has_more": first > 0}).to_string()))
    }

    /// Returns cluster.yaml at `revision`, from `newest` or from this node's archive.
    pub(super) fn document_of(
        &self,
        revision: u64,
        newest: &Document,
    ) -> Result<ClusterDocument, ApiError> {
        if revision == newest.revision {
            return parse(&document_report(newest));
        }

        let found = document_archive::find(&self.pages.state_dir, revision);
        let missing = || format!("this node does not have revision {revision}: reload the page");
        parse(&found.ok_or_else(|| ApiError::new(409, &missing()))?)
    }
}

fn parse(report: &DocumentReport) -> Result<ClusterDocument, ApiError> {
    ClusterDocument::committed(&report.body).map_err(|problem| {
        ApiError::new(409, &format!("revision {} cannot be read: {problem}", report.revision))
    })
}
