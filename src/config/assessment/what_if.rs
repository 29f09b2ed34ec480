//! Consequences of each single failure: a node that fails, or a link that is cut. They follow from
//! the current connectivity, and from the health and the data of the possible successors.

use quorate_protocol::membership::MemberRole;
use serde::Serialize;

use super::connectivity::Connectivity;
use crate::settings::names;
use crate::wire::control::{RankingReport, RelayReport, StatusReport};

/// The consequence of one failure.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Consequence {
    /// The failure, such as `bravo fails`.
    pub event: String,
    /// The consequence.
    pub outcome: String,
    /// Whether no node could be master.
    #[serde(rename = "fatal")]
    pub is_fatal: bool,
    /// Whether the master would change, or there would be none.
    #[serde(rename = "change")]
    pub is_change: bool,
    /// Whether the failure is that of a link.
    #[serde(skip)]
    pub is_link: bool,
}

/// The cluster, as the doctor sees it.
struct Model<'a> {
    connectivity: &'a Connectivity,
    relays: &'a [RelayReport],
    voters: Vec<(&'a str, Succession)>,
    /// The voters that are connected but could not vote, such as those with a full disk.
    unready: Vec<&'a str>,
    need: usize,
    master: &'a str,
    /// Whether mastership moves without a request.
    is_automatic: bool,
    /// Whether a limit on the lag excludes every successor.
    is_lag_fatal: bool,
    failover_ms: u64,
}

/// Whether a voter can succeed the master.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Succession {
    Ready,
    /// Only if no other node is ready.
    LastResort,
    /// It would be elected although its data is behind the master's by more than `max_lag`.
    Lagging,
    Never,
}

/// A failure.
#[derive(Clone, Copy)]
enum Loss<'a> {
    /// A machine, with all voters that run on it.
    Machine(&'a [&'a str]),
    Link(&'a str, &'a str),
}

impl Loss<'_> {
    fn takes(&self, node: &str) -> bool {
        matches!(self, Loss::Machine(gone) if gone.contains(&node))
    }

    fn cuts(&self, one: &str, other: &str) -> bool {
        match self {
            Loss::Machine(_) => self.takes(one) || self.takes(other),
            Loss::Link(a, b) => (*a == one && *b == other) || (*a == other && *b == one),
        }
    }
}

/// The consequences of the failure of each machine with a connected voter, and of each link between two of them.
/// None without a master, or without the quorum that could replace it.
pub fn consequences(
    status: &StatusReport,
    connectivity: &Connectivity,
    failover_ms: u64,
) -> Vec<Consequence> {
    let StatusReport { node, master, quorum, ranking, .. } = status;
    let Some(master) = master else { return Vec::new() };
    if !quorum.ok {
        return Vec::new();
    }
    let model = Model {
        connectivity,
        relays: &status.relays,
        voters: voters(status),
        unready: unready(status),
        need: quorum.need,
        master: &master.id,
        is_automatic: ranking.automatic,
        is_lag_fatal: ranking.lag_blocker.is_some(),
        failover_ms,
    };
    let mut present: Vec<&str> = model.voters.iter().map(|(id, _)| *id).collect();
    present.retain(|id| id == node || model.is_connected(id));
    let mut found = Vec::new();
    for id in &present {
        let machine = voters_on_machine_of(status, id);
        // Its first voter stands for a machine.
        if machine[0] == *id {
            found.push(model.after(Loss::Machine(&machine)));
        }
    }
    for (index, one) in present.iter().enumerate() {
        for other in &present[index + 1..] {
            if connectivity.is_both_ways(one, other) {
                found.push(model.after(Loss::Link(one, other)));
            }
        }
    }
    found
}

/// All voters, by name.
fn voters(status: &StatusReport) -> Vec<(&str, Succession)> {
    let mut members: Vec<_> =
        status.peers.iter().map(|peer| (peer.id.as_str(), peer.role.known())).collect();
    if let Some(role) = &status.member {
        members.push((&status.node, role.known()));
    }
    members.retain(|(_, role)| *role != Some(MemberRole::Observer));
    members.sort_unstable_by_key(|(id, _)| *id);
    members.into_iter().map(|(id, role)| (id, succession(&status.ranking, id, role))).collect()
}

fn voters_on_machine_of<'a>(status: &'a StatusReport, id: &'a str) -> Vec<&'a str> {
    match status.machines.iter().find(|group| group.iter().any(|it| it == id)) {
        Some(group) => group.iter().map(String::as_str).collect(),
        None => vec![id],
    }
}

/// The voters that cannot vote, for a reason that outlasts the quiet period after a start.
fn unready(status: &StatusReport) -> Vec<&str> {
    let mut unready = Vec::new();
    for peer in status.peers.iter().filter(|peer| peer.vote_ready == Some(false)) {
        let ranked = status.ranking.nodes.iter().find(|node| node.id == peer.id);
        if ranked.is_some_and(|node| node.age_ms > 2 * status.dead_after_ms) {
            unready.push(peer.id.as_str());
        }
    }
    let is_refusing = status.room.as_ref().is_some_and(|room| room.refusal.is_some());
    if status.storage_failed || is_refusing {
        unready.push(&status.node);
    }
    unready
}

fn succession(ranking: &RankingReport, id: &str, role: Option<MemberRole>) -> Succession {
    match ranking.nodes.iter().find(|node| node.id == id) {
        Some(node) if node.lagging && (node.able || node.last_resort) => Succession::Lagging,
        Some(node) if node.rank.is_some() => Succession::Ready,
        Some(node) if node.last_resort => Succession::LastResort,
        Some(_) => Succession::Never,
        // An older daemon does not report the ranking.
        None if role == Some(MemberRole::Voter) => Succession::Ready,
        None => Succession::Never,
    }
}

impl Model<'_> {
    fn is_connected(&self, node: &str) -> bool {
        self.voters.iter().any(|(other, _)| self.connectivity.is_both_ways(other, node))
    }

    /// How many voters would promise not to vote against `node`, itself included.
    fn support(&self, node: &str, loss: Loss<'_>) -> usize {
        let others = self.voters.iter().map(|(id, _)| *id).filter(|id| *id != node);
        1 + others.filter(|voter| self.would_support(voter, node, loss)).count()
    }

    fn would_support(&self, voter: &str, node: &str, loss: Loss<'_>) -> bool {
        // A promise to the present master needs no write, a vote for another node does.
        if node != self.master && self.unready.contains(&voter) {
            return false;
        }
        self.connectivity.is_both_ways(node, voter) && !self.is_cut(node, voter, loss)
    }

    /// A link also ends with the machine that forwards it.
    fn is_cut(&self, one: &str, other: &str, loss: Loss<'_>) -> bool {
        if loss.cuts(one, other) {
            return true;
        }
        let mut lost = self.relays.iter().filter(|relay| loss.takes(&relay.through));
        lost.any(|relay| Loss::Link(&relay.from, &relay.to).cuts(one, other))
    }

    fn after(&self, loss: Loss<'_>) -> Consequence {
        let Self { need, master, .. } = self;
        let event = match loss {
            Loss::Machine([node]) => format!("{node} fails"),
            Loss::Machine(nodes) => format!("the machine of {} fails", names::listed(nodes)),
            Loss::Link(one, other) => format!("the link {one} - {other} is cut"),
        };
        let is_link = matches!(loss, Loss::Link(..));
        if self.may_lead(master, loss) {
            let left = self.support(master, loss);
            let all = self.voters.len();
            let outcome = format!(
                "{left} of {all} voters stay connected, {need} needed: {master} stays master"
            );
            return Consequence { event, outcome, is_fatal: false, is_change: false, is_link };
        }
        let successor = self.successor(loss);
        let is_fatal = successor.is_none();
        let outcome = successor.unwrap_or_else(|| self.obstacle(loss));
        Consequence { event, outcome, is_fatal, is_change: true, is_link }
    }

    fn may_lead(&self, node: &str, loss: Loss<'_>) -> bool {
        !loss.takes(node) && self.support(node, loss) >= self.need
    }

    /// Who would be the next master, and when.
    fn successor(&self, loss: Loss<'_>) -> Option<String> {
        let outcome = if let Some(heirs) = self.heirs(Succession::Ready, loss) {
            format!("{heirs} takes over, after about {} ms", self.failover_ms)
        } else if let Some(heirs) = self.heirs(Succession::LastResort, loss) {
            format!("{heirs} takes over as a last resort, later than usual")
        } else {
            let heirs = self.heirs(Succession::Lagging, loss)?;
            format!("{heirs} takes over, and LOSES more data than max_lag")
        };
        if !self.is_automatic {
            return Some("no node takes over until an operator runs quorate transfer".to_owned());
        }
        Some(outcome)
    }

    /// The voters of that kind which could be elected after `loss`, as in "bravo or charlie".
    fn heirs(&self, kind: Succession, loss: Loss<'_>) -> Option<String> {
        let mut heirs = Vec::new();
        for (id, succession) in &self.voters {
            if *succession == kind && *id != self.master && self.may_lead(id, loss) {
                heirs.push(*id);
            }
        }
        if heirs.is_empty() { None } else { Some(heirs.join(" or ")) }
    }

    /// Why there would be no master.
    fn obstacle(&self, loss: Loss<'_>) -> String {
        let left =
            self.voters.iter().filter(|(id, _)| !loss.takes(id) && !self.unready.contains(id));
        let most = left.map(|(id, _)| self.support(id, loss)).max().unwrap_or(0);
        if most < self.need {
            let most = names::count(most, "voter");
            return format!("at most {most} connected, {} needed: NO master", self.need);
        }
        if self.is_lag_fatal {
            return "no successor is within max_lag_on_failover: NO master".to_owned();
        }
        "none of the remaining nodes may become master: NO master".to_owned()
    }
}
