//! Tests of the serialized form of finding ids, which must stay compatible with other releases.

use crate::record::finding_id::FindingId;
use crate::record::{Subject, WHOLE_CLUSTER};

/// M25
#[test]
fn a_stored_finding_names_its_service_or_its_node() {
    // Each case has the stored subject, the expected service and the expected node. A service or
    // node may itself be called `on` or `of`.
    let cases = [
        (r#""finding start-failed of web ""#, Some("web"), None),
        (r#""finding service-not-ready/definition of web ""#, Some("web"), None),
        (r#""finding space-low on bravo ""#, None, Some("bravo")),
        (r#""finding held-back/gave-up on bravo ""#, None, Some("bravo")),
        (r#""finding start-failed of on ""#, Some("on"), None),
        (r#""finding space-low on of ""#, None, Some("of")),
        (r#""finding no-master ""#, None, None),
    ];
    for (stored, service, node) in cases {
        let subject: Subject = serde_json::from_str(stored).unwrap();
        let Subject::Finding(id) = &subject else { panic!("{stored} is read as {subject:?}") };

        assert_eq!(FindingId(id).service(), service, "{stored}");
        assert_eq!(FindingId(id).node(), node, "{stored}");
        assert_eq!(subject.silence_name(), Some(service.or(node).unwrap_or(WHOLE_CLUSTER)));
        assert_eq!(serde_json::to_string(&subject).unwrap(), stored);
    }
}
