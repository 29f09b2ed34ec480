//! Updates the addresses of members in the document, once they announced them and were reached
//! there. The acting master proposes all changes in one edit, since one member may have taken the
//! address of another.
//!
//! An address that was only announced is not trusted, and one that changes often is not followed.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_config::settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_config::wire::codes::{Code, Severity};
use quorate_protocol::durable::Document;
use quorate_protocol::membership::{Member, Membership};
use quorate_protocol::types::{Hash, NodeId};
use quorate_system::poll::Deadline;

use crate::core::driver::Driver;
use crate::events::DaemonEvent;
use crate::membership::propose::{self, EditFailure};
use crate::network::ConnectionStatus;

/// The interval between checks. A member that is reached at another address in two successive
/// checks has moved.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// The time until the next call on a node that is not master, and while no address is announced.
/// Winning an election and an announcement both wake the thread.
const IDLE: Duration = Duration::from_secs(60);
/// How long after a change the address of a member is not changed again.
const AGAIN_AFTER: Duration = Duration::from_secs(300);

/// The result of the last check, and what was done about it.
#[derive(Debug, Default)]
pub(crate) struct AddressChanges {
    /// The next check.
    next: Option<Deadline>,
    elsewhere: BTreeMap<NodeId, String>,
    written: BTreeMap<NodeId, Deadline>,
    /// A document in which these changes are impossible.
    hopeless: Option<(Hash, Moves)>,
}

type Connections = BTreeMap<NodeId, ConnectionStatus>;

/// Members with their new addresses.
pub type Moves = BTreeMap<NodeId, String>;

/// The changes in `due` that the document can contain together. An address that another member
/// keeps, or to which two members moved, is left out.
pub(crate) fn writable(members: &Membership, mut due: Moves) -> Moves {
    loop {
        let is_taken = |id: &NodeId, address: &str| {
            let mut others = members.all().filter(|member| member.id != *id);
            let place = |member: &Member| match due.get(&member.id) {
                Some(moved) => moved.eq_ignore_ascii_case(address),
                None => member.address.eq_ignore_ascii_case(address),
            };
            others.any(place)
        };
        let (taken, free): (Moves, Moves) =
            due.clone().into_iter().partition(|(id, address)| is_taken(id, address));
        if taken.is_empty() {
            return free;
        }
        due = free;
    }
}

/// The address at which a member is reached, if the member or an operator announced it, and the
/// document has another one.
pub fn elsewhere(connection: &ConnectionStatus) -> Option<&str> {
    let places = [&connection.told, &connection.says].into_iter().filter_map(Option::as_deref);
    places.into_iter().find(|place| connection.reached.as_deref() == Some(*place))
}

/// The address at which others reach this node, if it announces that itself, and the document has
/// another one: the master may have moved, too.
fn moved_here(
    driver: &Driver,
    document: &Document,
    connections: &Connections,
) -> Option<(NodeId, String)> {
    let own = document.config.members.find(driver.name())?;
    let mut places = connections.values().filter_map(|seen| seen.peer_info.reaches_us.as_ref());
    let place = places.find(|place| ***place != *own.address)?;
    Some((own.id.clone(), place.clone()))
}

impl AddressChanges {
    /// Checks the connections of the acting master, if that is due. Returns the time until the next
    /// check: no notice says where a member is reached, so that is polled while an address is
    /// announced.
    pub(crate) fn poll(&mut self, driver: &Driver, document: &Document, acts: bool) -> Duration {
        if !acts {
            self.elsewhere.clear();
            self.next = None;
            return IDLE;
        }
        let due = *self.next.get_or_insert_with(|| Deadline::after(POLL_EVERY));
        if due.has_passed() {
            let connections = driver.connections();
            self.check(driver, document, &connections);
            let is_announced = !self.elsewhere.is_empty()
                || connections.values().any(|seen| seen.told.is_some() || seen.says.is_some());
            self.next = is_announced.then(|| Deadline::after(POLL_EVERY));
        }
        self.next.map_or(IDLE, Deadline::left)
    }

    fn check(&mut self, driver: &Driver, document: &Document, connections: &Connections) {
        let now: BTreeMap<NodeId, String> = connections
            .iter()
            .filter_map(|(id, seen)| Some((id.clone(), elsewhere(seen)?.to_owned())))
            .chain(moved_here(driver, document, connections))
            .collect();
        self.written.retain(|_, until| !until.has_passed());
        let is_due = |(id, address): &(&NodeId, &String)| {
            self.elsewhere.get(*id) == Some(*address) && !self.written.contains_key(*id)
        };
        let due = now.iter().filter(is_due).map(|(id, address)| (id.clone(), address.clone()));
        let due = writable(&document.config.members, due.collect());
        self.elsewhere = now;
        let is_hopeless = self
            .hopeless
            .as_ref()
            .is_some_and(|(hash, moves)| (*hash, moves) == (document.body_hash(), &due));
        if !due.is_empty() && !is_hopeless {
            self.write(driver, document, due);
        }
    }

    fn write(&mut self, driver: &Driver, document: &Document, moves: Moves) {
        let yaml_edit = |(id, address): (&NodeId, &String)| {
            YamlEdit::of_node(id, "address", Some(YamlValue::Text(address.clone())))
        };
        let yaml_edits: Vec<YamlEdit> = moves.iter().map(yaml_edit).collect();
        let names: Vec<&str> = moves.keys().map(NodeId::as_str).collect();
        let action = format!("moved {}", names.join(", "));
        match propose::propose(driver, document, &yaml_edits, &action) {
            Ok(revision) => {
                for (id, address) in moves {
                    let words =
                        format!("{id} is reached at {address}: written as revision {revision}");
                    report(driver, Severity::Info, words);
                    self.written.insert(id, Deadline::after(AGAIN_AFTER));
                }
            }
            Err(EditFailure::Permanent(why)) => {
                for (id, address) in &moves {
                    let words =
                        format!("{id} is reached at {address}, which cannot be written: {why}");
                    report(driver, Severity::Warning, words);
                }
                self.hopeless = Some((document.body_hash(), moves));
            }
            // The next check sees the current state.
            Err(EditFailure::Rejected(_) | EditFailure::Unknown) => {}
        }
    }
}

fn report(driver: &Driver, severity: Severity, message: String) {
    driver.report_event(DaemonEvent::new(Code::NodeMoved, message).with_severity(severity));
}
