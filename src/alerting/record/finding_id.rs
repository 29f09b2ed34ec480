//! The id of a finding, as the subject of an incident has it (M25).
//!
//! The id is stored in the record and sent between releases, so its separators are part of that
//! format and cannot be reworded.

const BEFORE_SERVICE: &str = " of ";
const BEFORE_NODE: &str = " on ";

/// `CODE`, `CODE of SERVICE` or `CODE on NODE`, where `CODE` may end in `/TOPIC`. An id never names
/// both a service and a node: the findings about one service share an incident on all nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FindingId<'a>(pub(crate) &'a str);

impl<'a> FindingId<'a> {
    pub(crate) fn service(self) -> Option<&'a str> {
        self.part_after(BEFORE_SERVICE)
    }

    pub(crate) fn node(self) -> Option<&'a str> {
        self.part_after(BEFORE_NODE)
    }

    /// The name at the end of the id; none for a finding about the whole cluster.
    pub(crate) fn service_or_node(self) -> Option<&'a str> {
        self.part_after(" ")
    }

    fn part_after(self, separator: &str) -> Option<&'a str> {
        let (_, part) = self.0.rsplit_once(separator)?;
        Some(part)
    }
}
