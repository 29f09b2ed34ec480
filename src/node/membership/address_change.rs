//! Updates a member's address in cluster.yaml after the member has moved.
//!
//! A new address is written only if the member or an operator has announced it, and the member was
//! also reached there; an announcement alone is not trusted. The updates for one member are
//! rate-limited, in case its address changes often.
//!
//! The master proposes all changes in a single edit, because one member may have taken over the
//! address of another.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_network::ConnectionStatus;
use quorate_protocol::durable::Document;
use quorate_protocol::membership::Membership;
use quorate_protocol::types::{Hash, NodeId};
use quorate_settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::poll::Deadline;
use quorate_wire::codes::{Code, Severity};

use crate::core::driver::Driver;
use crate::membership::propose::{self, EditFailure};

/// The interval between checks. A member counts as moved if two checks in a row reach it at the
/// same new address.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// The polling interval while this node is not master, or no new address is announced. It can be
/// long, because both an election and an announcement wake the thread.
const IDLE: Duration = Duration::from_mins(1);
/// The minimum time between two changes of the same member's address.
const CHANGE_INTERVAL_MIN: Duration = Duration::from_mins(5);

/// The state of the periodic check for members that have moved.
#[derive(Debug, Default)]
pub(crate) struct AddressChanges {
    /// When the next check is due, or `None` if no check is scheduled.
    next: Option<Deadline>,
    /// The members that the last check reached at a new address.
    previous_moves: Moves,
    /// The members whose address was changed recently, each with the earliest time for another
    /// change.
    blocked_until: BTreeMap<NodeId, Deadline>,
    /// The last attempt to update addresses that has failed permanently: the hash of cluster.yaml
    /// at that time, and the new addresses. The attempt is not repeated until one of the two
    /// changes.
    failed_edit: Option<(Hash, Moves)>,
}

type Connections = BTreeMap<NodeId, ConnectionStatus>;

/// The new address of each member that has moved.
pub type Moves = BTreeMap<NodeId, String>;

/// Returns the changes in `due` that can be applied together without giving two members the same
/// address.
///
/// A change is dropped if another member keeps that address, or moves to it too.
pub(crate) fn writable(members: &Membership, mut due: Moves) -> Moves {
    // Drop each change whose new address belongs to another member. A member whose change is
    // dropped keeps its old address, which may in turn block another change. So repeat until no
    // conflict remains.
    loop {
        let (conflicting, free): (Moves, Moves) = due
            .clone()
            .into_iter()
            .partition(|(id, address)| is_taken_by_other(members, &due, id, address));
        if conflicting.is_empty() {
            return free;
        }
        due = free;
    }
}

/// Returns whether a member other than `id` has `address` after all `moves` are applied.
fn is_taken_by_other(members: &Membership, moves: &Moves, id: &NodeId, address: &str) -> bool {
    let mut others = members.all().filter(|member| member.id != *id);
    others.any(|member| match moves.get(&member.id) {
        Some(new_address) => new_address.eq_ignore_ascii_case(address),
        None => member.address.eq_ignore_ascii_case(address),
    })
}

/// Returns the member's new address, if it has moved. The new address must differ from the one in
/// cluster.yaml, and must have been announced by the member or by an operator. The member must also
/// have been reached there.
pub fn elsewhere(connection: &ConnectionStatus) -> Option<&str> {
    // Return the announced address at which the member is actually reached. `told` is the address
    // that an operator has given, and `says` is the one that the member advertises.
    let mut announced =
        [&connection.told, &connection.says].into_iter().filter_map(Option::as_deref);
    announced.find(|address| connection.reached.as_deref() == Some(*address))
}

/// Returns this node's name and new address, if this node has moved. It has moved if a peer reaches
/// it at its advertised address, and that address differs from the one in cluster.yaml.
fn own_move(
    driver: &Driver,
    document: &Document,
    connections: &Connections,
) -> Option<(NodeId, String)> {
    let own = document.config.members.find(driver.name())?;
    let mut addresses =
        connections.values().filter_map(|connection| connection.peer_info.reaches_us.as_ref());
    let address = addresses.find(|address| ***address != *own.address)?;
    Some((own.id.clone(), address.clone()))
}

impl AddressChanges {
    /// Looks for members that have moved, if a check is due and this node acts as master. Returns
    /// the time until the next check.
    ///
    /// Once a new address has been announced for a member, this method has to poll, because nothing
    /// notifies it when the member is first reached there.
    pub(crate) fn poll(
        &mut self,
        driver: &Driver,
        document: &Document,
        is_acting: bool,
    ) -> Duration {
        if !is_acting {
            self.previous_moves.clear();
            self.next = None;
            return IDLE;
        }

        let due = *self.next.get_or_insert_with(|| Deadline::after(POLL_EVERY));
        if due.has_passed() {
            let connections = driver.connections();
            self.check(driver, document, &connections);

            // Keep polling only while a member may be moving to a new address. That is the case if
            // the last check reached a member at a new address, or if a new address was announced
            // by an operator (`told`) or by the member itself (`says`).
            let is_announced = !self.previous_moves.is_empty()
                || connections
                    .values()
                    .any(|connection| connection.told.is_some() || connection.says.is_some());
            self.next = is_announced.then(|| Deadline::after(POLL_EVERY));
        }

        self.next.map_or(IDLE, Deadline::left)
    }

    /// Writes the new addresses of members that have moved to cluster.yaml. A member counts as
    /// moved once two checks in a row have reached it at the same new address.
    fn check(&mut self, driver: &Driver, document: &Document, connections: &Connections) {
        let current_moves: Moves = connections
            .iter()
            .filter_map(|(id, connection)| Some((id.clone(), elsewhere(connection)?.to_owned())))
            .chain(own_move(driver, document, connections))
            .collect();

        // Apply a member's new address only if the previous check saw the same address, and the
        // member's address was not changed too recently.
        self.blocked_until.retain(|_, until| !until.has_passed());
        let mut due = Moves::new();
        for (id, address) in &current_moves {
            let is_confirmed = self.previous_moves.get(id) == Some(address);
            if is_confirmed && !self.blocked_until.contains_key(id) {
                due.insert(id.clone(), address.clone());
            }
        }

        let due = writable(&document.config.members, due);
        self.previous_moves = current_moves;

        let has_failed_before = self
            .failed_edit
            .as_ref()
            .is_some_and(|(hash, moves)| *hash == document.body_hash() && *moves == due);
        if !due.is_empty() && !has_failed_before {
            self.write(driver, document, due);
        }
    }

    /// Proposes the edit for `moves`, and reports the outcome.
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
                    let message =
                        format!("{id} is reached at {address}: written as revision {revision}");
                    report(driver, Severity::Info, message);
                    self.blocked_until.insert(id, Deadline::after(CHANGE_INTERVAL_MIN));
                }
            }
            Err(EditFailure::Permanent(why)) => {
                for (id, address) in &moves {
                    let message =
                        format!("{id} is reached at {address}, which cannot be written: {why}");
                    report(driver, Severity::Warning, message);
                }
                self.failed_edit = Some((document.body_hash(), moves));
            }
            // The next check retries the edit if it is still needed.
            Err(EditFailure::Rejected(_) | EditFailure::Unknown) => {}
        }
    }
}

fn report(driver: &Driver, severity: Severity, message: String) {
    driver.report_event(DaemonEvent::new(Code::NodeMoved, message).with_severity(severity));
}
