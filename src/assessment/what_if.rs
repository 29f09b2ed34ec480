//! Predicts the consequence of each single failure: a machine that fails, or a link that is cut.
//! The prediction uses the current connectivity, and the health and data of the possible
//! successors.
//!
//! For each failure, `Model` counts the voters that each node would still be connected to. The
//! master stays if it keeps a majority. Otherwise another node takes over, provided that the node
//! is eligible and has a majority.

use quorate_protocol::membership::MemberRole;
use quorate_protocol::sorting::SortOn;
use quorate_settings::names;
use quorate_wire::control::{LinkState, RankingReport, RelayReport, StatusReport};
use serde::Serialize;

use super::connectivity::Connectivity;

/// The consequence of one failure.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Consequence {
    /// The failure, such as `bravo fails`.
    pub event: String,
    /// A description of what would happen after the failure.
    pub outcome: String,
    /// Whether the failure would leave no node that could be master.
    #[serde(rename = "fatal")]
    pub is_fatal: bool,
    /// Whether the current master would lose its mastership, with or without a successor.
    #[serde(rename = "change")]
    pub is_change: bool,
    /// Whether the failure is a cut link, as opposed to a failed machine.
    #[serde(skip)]
    pub is_link: bool,
}

/// A simplified model of the cluster, on which failures are simulated.
struct Model<'a> {
    connectivity: &'a Connectivity,
    /// The links between voters that are routed through the machine of a third voter.
    relays: &'a [RelayReport],
    /// The name of each voter, and whether it could succeed the master.
    voters: Vec<(&'a str, Succession)>,
    /// The voters that are connected but could not vote, such as those with a full disk.
    unable_to_vote: Vec<&'a str>,
    /// The number of voters in a majority.
    need: usize,
    master: &'a str,
    /// Whether a failed master is replaced without an operator's request.
    is_automatic: bool,
    /// Whether every possible successor is ruled out because its data is too far behind the master's.
    is_lag_fatal: bool,
    /// The expected duration of a failover. It is used only in messages.
    failover_ms: u64,
}

/// Whether a voter can succeed the master.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Succession {
    Ready,
    /// The voter becomes master only if no other node is ready.
    LastResort,
    /// The voter would be elected, although its data is more than `max_lag` behind the master's.
    Lagging,
    Never,
}

/// A simulated failure.
#[derive(Clone, Copy)]
enum Loss<'a> {
    /// A machine fails. Holds the names of all voters that run on it.
    Machine(&'a [&'a str]),
    /// The link between these two voters is cut.
    Link(&'a str, &'a str),
}

impl Loss<'_> {
    /// Returns whether this failure takes `node` down.
    fn takes_down(&self, node: &str) -> bool {
        matches!(self, Loss::Machine(gone) if gone.contains(&node))
    }

    /// Returns whether this failure breaks the direct link between `one` and `other`.
    fn cuts(&self, one: &str, other: &str) -> bool {
        match self {
            Loss::Machine(_) => self.takes_down(one) || self.takes_down(other),
            Loss::Link(a, b) => (*a == one && *b == other) || (*a == other && *b == one),
        }
    }
}

/// Returns the predicted consequence of each single failure. Two kinds of failure are simulated:
/// the machine of a connected voter goes down, or the link between two connected voters is cut.
///
/// The result is empty if the cluster already has no master or no quorum.
pub fn consequences(
    status: &StatusReport,
    connectivity: &Connectivity,
    failover_ms: u64,
) -> Vec<Consequence> {
    let Some(model) = Model::of(status, connectivity, failover_ms) else { return Vec::new() };
    let node = &status.node;

    // Simulate failures only for the voters that are still connected.
    let mut present: Vec<&str> = model.voters.iter().map(|(id, _)| *id).collect();
    present.retain(|id| id == node || model.is_connected(id));

    let mut found = Vec::new();
    for id in &present {
        let machine = voters_on_machine_of(status, id);
        // If several voters share a machine, simulate that machine's failure only once, when the
        // loop reaches the first of those voters.
        if machine[0] == *id {
            found.push(model.consequence_of(Loss::Machine(&machine)));
        }
    }

    // Simulate the cut of each working link, once for each pair of voters.
    for (index, one) in present.iter().enumerate() {
        for other in &present[index + 1..] {
            if connectivity.is_both_ways(one, other) {
                found.push(model.consequence_of(Loss::Link(one, other)));
            }
        }
    }

    found
}

/// Returns whether an eligible node would take over by itself if the master's daemon failed at this
/// moment. Unlike `consequences`, this counts no voter that has only just started or been promoted.
pub fn is_ready_for_failover(status: &StatusReport) -> bool {
    let connectivity = Connectivity::of(status);
    let Some(mut model) = Model::of(status, &connectivity, 0) else { return false };

    for peer in &status.peers {
        // A dead peer counts as heard for `dead_after`, but its connection may be closed already.
        let is_connected = peer.link_state == LinkState::Connected;
        let is_lost_master = peer.id == model.master && !is_connected;
        // A promotion needs all voters, so it could not be completed after the failover.
        let is_being_promoted =
            is_connected && status.newcomers.iter().any(|it| it.id == peer.id && it.approved);
        if is_lost_master || is_being_promoted {
            return false;
        }

        let is_current = peer.position.as_ref() == Some(&status.committed);
        if !is_connected || !is_current || peer.vote_ready != Some(true) {
            model.unable_to_vote.push(&peer.id);
        }
    }
    if status.vote_ready == Some(false) {
        model.unable_to_vote.push(&status.node);
    }
    // A node that cannot vote cannot elect itself either.
    model.voters.retain(|(id, _)| !model.unable_to_vote.contains(id));

    let successors = model.candidates(Succession::Ready, Loss::Machine(&[model.master]));
    model.is_automatic && status.accepted == status.committed && successors.is_some()
}

/// Returns all voters, sorted by name, each with its ability to succeed the master.
fn voters(status: &StatusReport) -> Vec<(&str, Succession)> {
    let mut members: Vec<_> =
        status.peers.iter().map(|peer| (peer.id.as_str(), peer.role.known())).collect();
    if let Some(role) = &status.member {
        members.push((&status.node, role.known()));
    }

    members.retain(|(_, role)| *role != Some(MemberRole::Observer));
    members.sort_on(|(id, _)| *id);
    members.into_iter().map(|(id, role)| (id, succession(&status.ranking, id, role))).collect()
}

/// Returns all voters that share a machine with `id`, including `id` itself.
fn voters_on_machine_of<'a>(status: &'a StatusReport, id: &'a str) -> Vec<&'a str> {
    match status.machines.iter().find(|group| group.iter().any(|it| it == id)) {
        Some(group) => group.iter().map(String::as_str).collect(),
        None => vec![id],
    }
}

/// Returns the voters that cannot vote for a lasting reason. A daemon never votes just after its
/// start, so a peer is included only if it has been up for more than twice `dead_after`.
fn unable_to_vote(status: &StatusReport) -> Vec<&str> {
    let mut unable_to_vote = Vec::new();
    for peer in status.peers.iter().filter(|peer| peer.vote_ready == Some(false)) {
        let ranked = status.ranking.nodes.iter().find(|node| node.id == peer.id);
        if ranked.is_some_and(|node| node.age_ms > 2 * status.dead_after_ms) {
            unable_to_vote.push(peer.id.as_str());
        }
    }

    let is_refusing = status.room.as_ref().is_some_and(|room| room.refusal.is_some());
    if status.storage_failed || is_refusing {
        unable_to_vote.push(&status.node);
    }

    unable_to_vote
}

/// Classifies the voter `id` as a successor to the master, according to `ranking`.
fn succession(ranking: &RankingReport, id: &str, role: Option<MemberRole>) -> Succession {
    match ranking.nodes.iter().find(|node| node.id == id) {
        Some(node) if node.lagging && (node.able || node.last_resort) => Succession::Lagging,
        Some(node) if node.rank.is_some() => Succession::Ready,
        Some(node) if node.last_resort => Succession::LastResort,
        Some(_) => Succession::Never,
        // The node is missing from the ranking. Decide by the node's role: assume that a full
        // voter can take over, and that a witness cannot.
        None if role == Some(MemberRole::Voter) => Succession::Ready,
        None => Succession::Never,
    }
}

impl<'a> Model<'a> {
    /// Returns `None` if the cluster has no master or no quorum.
    fn of(
        status: &'a StatusReport,
        connectivity: &'a Connectivity,
        failover_ms: u64,
    ) -> Option<Self> {
        let StatusReport { master, quorum, ranking, .. } = status;
        if !quorum.ok {
            return None;
        }

        Some(Self {
            connectivity,
            relays: &status.relays,
            voters: voters(status),
            unable_to_vote: unable_to_vote(status),
            need: quorum.need,
            master: &master.as_ref()?.id,
            is_automatic: ranking.automatic,
            is_lag_fatal: ranking.lag_blocker.is_some(),
            failover_ms,
        })
    }

    /// Returns whether `node` has a working link with at least one voter.
    fn is_connected(&self, node: &str) -> bool {
        self.voters.iter().any(|(other, _)| self.connectivity.is_both_ways(other, node))
    }

    /// Returns how many voters would support `node` as master after `loss`, including `node`
    /// itself.
    fn support(&self, node: &str, loss: Loss<'_>) -> usize {
        let others = self.voters.iter().map(|(id, _)| *id).filter(|id| *id != node);
        1 + others.filter(|voter| self.would_support(voter, node, loss)).count()
    }

    /// Returns whether `voter` would support `node` as master after `loss`.
    fn would_support(&self, voter: &str, node: &str, loss: Loss<'_>) -> bool {
        // A voter in `unable_to_vote`, such as one with a full disk, can still renew the current
        // master's lease. But it cannot help to elect another node, because a vote must be written
        // to disk.
        if node != self.master && self.unable_to_vote.contains(&voter) {
            return false;
        }
        self.connectivity.is_both_ways(node, voter) && !self.is_cut(node, voter, loss)
    }

    /// Returns whether `loss` breaks the link between `one` and `other`, either directly or because
    /// the link is routed through the failed machine.
    fn is_cut(&self, one: &str, other: &str, loss: Loss<'_>) -> bool {
        if loss.cuts(one, other) {
            return true;
        }
        let mut lost_relays = self.relays.iter().filter(|relay| loss.takes_down(&relay.through));
        lost_relays.any(|relay| Loss::Link(&relay.from, &relay.to).cuts(one, other))
    }

    /// Predicts what happens to mastership after `loss`.
    fn consequence_of(&self, loss: Loss<'_>) -> Consequence {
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

        let succession = self.describe_succession(loss);
        let is_fatal = succession.is_none();
        let outcome = succession.unwrap_or_else(|| self.obstacle(loss));
        Consequence { event, outcome, is_fatal, is_change: true, is_link }
    }

    /// Returns whether `node` would survive `loss` and still have the support of a majority.
    fn may_lead(&self, node: &str, loss: Loss<'_>) -> bool {
        !loss.takes_down(node) && self.support(node, loss) >= self.need
    }

    /// Describes which node would become master after the simulated failure `loss`, and when.
    /// Returns `None` if no node could.
    fn describe_succession(&self, loss: Loss<'_>) -> Option<String> {
        // Look for a successor in this order: a node that is ready, a node that becomes master only
        // if no other can, and a node whose data lags behind.
        let outcome = if let Some(candidates) = self.candidates(Succession::Ready, loss) {
            format!("{candidates} takes over, after about {} ms", self.failover_ms)
        } else if let Some(candidates) = self.candidates(Succession::LastResort, loss) {
            format!("{candidates} takes over as a last resort, later than usual")
        } else {
            let candidates = self.candidates(Succession::Lagging, loss)?;
            format!("{candidates} takes over, and LOSES more data than max_lag")
        };

        // If automatic failover is off, an operator must run `quorate transfer`. That command needs
        // a successor too, which is why this check comes after the search for one.
        if !self.is_automatic {
            return Some("no node takes over until an operator runs quorate transfer".to_owned());
        }
        Some(outcome)
    }

    /// Lists the voters of this `kind` that could be elected after `loss`, such as "bravo or
    /// charlie". Returns `None` if there are none.
    fn candidates(&self, kind: Succession, loss: Loss<'_>) -> Option<String> {
        let mut names = Vec::new();
        for (id, succession) in &self.voters {
            if *succession == kind && *id != self.master && self.may_lead(id, loss) {
                names.push(*id);
            }
        }

        if names.is_empty() { None } else { Some(names.join(" or ")) }
    }

    /// Explains why there would be no master after `loss`.
    fn obstacle(&self, loss: Loss<'_>) -> String {
        // Find the largest number of votes that any remaining node could get.
        let remaining = self
            .voters
            .iter()
            .filter(|(id, _)| !loss.takes_down(id) && !self.unable_to_vote.contains(id));
        let most = remaining.map(|(id, _)| self.support(id, loss)).max().unwrap_or(0);
        if most < self.need {
            let most = names::count(most, "voter");
            return format!("at most {most} connected, {} needed: NO master", self.need);
        }

        if self.is_lag_fatal {
            return "no successor has recent enough data: NO master".to_owned();
        }
        "none of the remaining nodes may become master: NO master".to_owned()
    }
}
