//! What `quorate doctor` says about the routes to the contacts. None of it is in the status,
//! or becomes an incident.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use quorate_alerting::record::NoticeKind;
use quorate_config::settings::address::Address;
use quorate_config::wire::codes::Code;
use quorate_config::wire::findings::Effect;
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_config::wire::services::ServiceReport;
use quorate_node::probes::files::system_file;
use quorate_probe::client::Client;
use quorate_probe::settings::transport::Transport;
use quorate_system::poll::Deadline;

use crate::contact::dependence::AlertTopology;
use crate::contact::routes::{self, ContactRoute};
use crate::contact::{SendContext, SendPurpose};
use crate::daemon::obstacles::add;
use crate::daemon::service::Monitor;
use crate::settings::providers::ContactChannel;
use crate::settings::{Contact, Monitoring};

/// The time for all lookups, and for one: the client waits three seconds. A host without an answer
/// is compared by its name.
const LOOKUPS_WITHIN: Duration = Duration::from_secs(1);
const LOOKUP_WITHIN: Duration = Duration::from_millis(400);

impl Monitor {
    pub(super) fn delivery_risks(
        &self,
        settings: &Monitoring,
        services: &[ServiceReport],
    ) -> Vec<ObstacleReport> {
        let context = &self.send_context(settings, SendPurpose::Probe);
        let known = &self.fallbacks.addresses;
        let end = Deadline::after(LOOKUPS_WITHIN);
        let answers = RefCell::new(BTreeMap::new());
        let look_up = |host: &String| {
            let transport = &Transport::default();
            let deadline = end.min(Deadline::after(LOOKUP_WITHIN));
            let client = Client { context: context.probes, transport, deadline, guard: None };
            known
                .last_answer(client, host)
                .or_else(|| known.look_up(client, host).ok())
                .unwrap_or_default()
        };
        let document = self.driver.committed();
        let voters = document.config.members.voters().map(|voter| {
            (voter.id.as_str(), Address::parse(&voter.address).map_or("", |it| it.host))
        });
        let services = services.iter().flat_map(|service| {
            let addresses = service.addresses.iter().filter_map(|it| it.split(['/', ' ']).next());
            addresses.map(|address| (service.name.as_str(), address))
        });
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
        let all = topology.contacts.values().flatten().chain(&topology.heartbeat);
        for host in all.map(ContactRoute::first_hop).collect::<BTreeSet<_>>() {
            if let Some(why) = known.failure(host) {
                let message =
                    format!("{} sends to the last known address of {host}: {why}", self.node);
                add(&mut found, Code::ContactUnresolved, Effect::None, message);
            }
        }
        found
    }
}

/// Empty if they are unknown. A missing secret has a finding of its own.
fn routes_of(contact: &Contact, context: &SendContext<'_>) -> Vec<ContactRoute> {
    let ContactChannel::Command(words) = &contact.channel else {
        return routes::of_contact(contact, NoticeKind::Down, context).unwrap_or_default();
    };
    let mounts = system_file(Path::new("/proc/self/mounts")).unwrap_or_default();
    routes::of_program(Path::new(&words[0]), &mounts).into_iter().collect()
}
