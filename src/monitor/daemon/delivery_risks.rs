//! Finds problems with the network routes to the contacts, for `quorate doctor`. These problems do
//! not appear in the status, and never become incidents.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use quorate_alerting::record::NoticeKind;
use quorate_health::files::system_file;
use quorate_probe::client::Client;
use quorate_probe::settings::transport::Transport;
use quorate_settings::address::Address;
use quorate_system::poll::Deadline;
use quorate_wire::codes::Code;
use quorate_wire::findings::Effect;
use quorate_wire::monitoring::ObstacleReport;
use quorate_wire::services::ServiceReport;

use crate::contact::dependence::AlertTopology;
use crate::contact::routes::{self, ContactRoute};
use crate::contact::{SendContext, SendPurpose};
use crate::daemon::obstacles::add;
use crate::daemon::service::Monitor;
use crate::settings::providers::ContactChannel;
use crate::settings::{Contact, Monitoring};

/// The time limit for all name lookups together. It is short, because `quorate doctor` waits only
/// three seconds for the daemon to respond.
///
/// The lookups find out whether two host names belong to the same machine. If a lookup times out,
/// the names themselves are compared instead.
const LOOKUPS_WITHIN: Duration = Duration::from_secs(1);
/// The time limit for a single name lookup.
const LOOKUP_WITHIN: Duration = Duration::from_millis(400);

impl Monitor {
    /// Returns warnings about outages that no contact could be told of, and about contact servers
    /// whose names currently do not resolve.
    pub(super) fn delivery_risks(
        &self,
        settings: &Monitoring,
        services: &[ServiceReport],
    ) -> Vec<ObstacleReport> {
        let context = &self.send_context(settings, SendPurpose::Probe);
        let address_cache = &self.fallbacks.addresses;

        let overall_deadline = Deadline::after(LOOKUPS_WITHIN);
        // `look_up` returns the addresses of a host, or an empty list if it cannot be resolved. It
        // prefers the addresses that this node has cached from sending messages. `answers` stores
        // the results, so that each host is looked up only once.
        let answers = RefCell::new(BTreeMap::new());
        let look_up = |host: &String| {
            let transport = &Transport::default();
            let deadline = overall_deadline.min(Deadline::after(LOOKUP_WITHIN));
            let client = Client::new(context.probes, transport, deadline);
            address_cache
                .last_answer(client, host)
                .or_else(|| address_cache.look_up(client, host).ok())
                .unwrap_or_default()
        };

        let document = self.driver.committed();
        let voters = document.config.members.voters().map(|voter| {
            (voter.id.as_str(), Address::parse(&voter.address).map_or("", |it| it.host))
        });
        let services = services.iter().flat_map(|service| {
            // An address of a service looks like `192.0.2.1/24 dev eth0`. Only the IP address is
            // needed.
            let addresses = service.addresses.iter().filter_map(|it| it.split(['/', ' ']).next());
            addresses.map(|address| (service.name.as_str(), address))
        });
        // `flat_map` discards an `Err`. So if the heartbeat's routes cannot be determined, the list
        // is empty.
        let heartbeat = settings.heartbeat.iter().flat_map(|it| routes::of_heartbeat(it, context));

        let topology = AlertTopology {
            settings,
            contacts: settings
                .active_contacts()
                .map(|it| (it.name.clone(), routes_of(it, context)))
                .collect(),
            heartbeat: heartbeat.flatten().collect(),
            voters: voters.collect(),
            services: services.collect(),
            resolve: &|host| {
                answers.borrow_mut().entry(host.to_owned()).or_insert_with_key(look_up).clone()
            },
        };

        let mut found = Vec::new();
        for message in topology.unreportable_outages() {
            add(&mut found, Code::AlertNeedsTarget, Effect::None, message);
        }

        let all_routes = topology.contacts.values().flatten().chain(&topology.heartbeat);
        for host in all_routes.map(ContactRoute::first_hop).collect::<BTreeSet<_>>() {
            if let Some(why) = address_cache.failure(host) {
                let message =
                    format!("{} sends to the last known address of {host}: {why}", self.node);
                add(&mut found, Code::ContactUnresolved, Effect::None, message);
            }
        }
        found
    }
}

/// Returns the routes to `contact`, or an empty list if they are unknown. Errors are ignored,
/// because a missing secret is reported as a separate finding.
fn routes_of(contact: &Contact, context: &SendContext<'_>) -> Vec<ContactRoute> {
    let ContactChannel::Command(argv) = &contact.channel else {
        return routes::of_contact(contact, NoticeKind::Down, context).unwrap_or_default();
    };
    let mounts = system_file(Path::new("/proc/self/mounts")).unwrap_or_default();
    routes::of_program(Path::new(&argv[0]), &mounts).into_iter().collect()
}
