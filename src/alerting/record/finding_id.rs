//! Parses the id of a finding (a problem that the cluster's self-assessment has detected), as it
//! appears in the subject of an incident (M25).
//!
//! The id is stored in the record and exchanged between nodes of different releases. Its separators
//! are therefore part of that format, and must not be changed.

const BEFORE_SERVICE: &str = " of ";
const BEFORE_NODE: &str = " on ";

/// The id of a finding, in the form `CODE`, `CODE of SERVICE` or `CODE on NODE`. `CODE` may end in
/// `/TOPIC`.
///
/// An id never names both a service and a node, because the findings about one service share one
/// incident across all nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FindingId<'a>(pub(crate) &'a str);

impl<'a> FindingId<'a> {
    pub(crate) fn service(self) -> Option<&'a str> {
        self.part_after(BEFORE_SERVICE)
    }

    pub(crate) fn node(self) -> Option<&'a str> {
        self.part_after(BEFORE_NODE)
    }

    /// Returns the service or node name at the end of the id, or `None` for a finding about the
    /// whole cluster.
    pub(crate) fn service_or_node(self) -> Option<&'a str> {
        // An id has the form "… of SERVICE" or "… on NODE", so the name follows the last space.
        self.part_after(" ")
    }

    fn part_after(self, separator: &str) -> Option<&'a str> {
        let (_, part) = self.0.rsplit_once(separator)?;
        Some(part)
    }
}
