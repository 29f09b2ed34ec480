//! The keys of a PagerDuty contact.

use quorate_probe::settings::secret::{SECRET, Secret};
use quorate_settings::keys::{Mapping, keys, mapping, one_of};

use super::{ContactChannel, Provider, SEE_MANUAL};
use crate::settings::request::{HttpReceiver, SERVER};

pub(super) const PROVIDER: Provider = Provider::new(
    "pagerduty",
    "Triggers and resolves alerts of PagerDuty.",
    mapping(&MAPPING, |field| {
        PagerDuty::read(&field.table(&MAPPING)?).map(ContactChannel::PagerDuty)
    }),
)
.label("PagerDuty");
const MAPPING: Mapping = Mapping::new("contacts.pagerduty", &[PagerDuty::KEYS]);
/// The severities of PagerDuty, from highest to lowest.
pub const SEVERITIES: [&str; 4] = ["critical", "error", "warning", "info"];

keys! {
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct PagerDuty {
        /// The integration key for the Events API v2.
        #[label = "Integration key"]
        pub key: Secret = SECRET.required(SEE_MANUAL),
        /// The highest severity of an alert. An incident with a lower severity keeps its own
        /// severity.
        #[label = "Highest severity"]
        pub severity: &'static str = one_of(&SEVERITIES).or("critical"),
        /// The address of the server, without the path of its API.
        #[label = "Server URL"]
        pub server: HttpReceiver = SERVER.or("https://events.pagerduty.com"),
    }
}
