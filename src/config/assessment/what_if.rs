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
    let StatusReport { node, master, peers, quorum, ranking, .. } = status;
    let Some(master) = master.as_ref().filter(|_| quorum.ok) else { return Vec::new() };
    let own = status.member.as_ref().map(|role| (node.as_str(), role.known()));
    let peers = peers.iter().map(|peer| (peer.id.as_str(), peer.role.known()));
    let mut voters: Vec<_> = own.into_iter().chain(peers).collect();
    voters.retain(|(_, role)| *role != Some(MemberRole::Observer));
    voters.sort_unstable_by_key(|(id, _)| *id);
    let model = Model {
        connectivity,
        relays: &status.relays,
        voters: voters.iter().map(|(id, role)| (*id, succession(ranking, id, *role))).collect(),
        unready: unready(status),
        need: quorum.need,
        master: &master.id,
        is_automatic: ranking.automatic,
        is_lag_fatal: ranking.lag_blocker.is_some(),
        failover_ms,
    };
    let present = |id: &str| {
        id == node || model.voters.iter().any(|(other, _)| connectivity.is_both_ways(other, id))
    };
    let present: Vec<&str> =
        model.voters.iter().map(|(id, _)| *id).filter(|id| present(id)).collect();
    let machines = present.iter().filter_map(|id| {
        let shared = status.machines.iter().find(|group| group.iter().any(|it| it == id));
        let group = shared.map_or(vec![*id], |it| it.iter().map(String::as_str).collect());
        (group[0] == *id).then_some(group)
    });
    let nodes = machines.map(|group| model.after(Loss::Machine(&group)));
    let pairs = present.iter().enumerate();
    let pairs = pairs.flat_map(|(at, one)| present[at + 1..].iter().map(|other| (*one, *other)));
    let links = pairs.filter(|(one, other)| connectivity.is_both_ways(one, other));
    nodes.chain(links.map(|(one, other)| model.after(Loss::Link(one, other)))).collect()
}

/// The voters that cannot vote, for a reason that outlasts the quiet period after a start.
fn unready(status: &StatusReport) -> Vec<&str> {
    let is_settled = |id: &str| {
        let node = status.ranking.nodes.iter().find(|node| node.id == id);
        node.is_some_and(|node| node.age_ms > 2 * status.dead_after_ms)
    };
    let peers = status.peers.iter().filter(|peer| peer.vote_ready == Some(false));
    let is_refusing = status.room.as_ref().is_some_and(|room| room.refusal.is_some());
    let own = (status.storage_failed || is_refusing).then_some(status.node.as_str());
    peers.map(|peer| peer.id.as_str()).filter(|id| is_settled(id)).chain(own).collect()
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
    /// How many voters would promise not to vote against `node`, itself included.
    fn support(&self, node: &str, loss: Loss<'_>) -> usize {
        // A promise to the present master needs no write, a vote for another node does.
        let can_help = |id: &&str| node == self.master || !self.unready.contains(id);
        let others =
            self.voters.iter().map(|(id, _)| *id).filter(|id| *id != node).filter(can_help);
        let heard = others.filter(|other| {
            !self.is_cut(node, other, loss) && self.connectivity.is_both_ways(node, other)
        });
        1 + heard.count()
    }

    /// A link also ends with the machine that forwards it.
    fn is_cut(&self, one: &str, other: &str, loss: Loss<'_>) -> bool {
        let is_lost = |it: &RelayReport| {
            Loss::Link(&it.from, &it.to).cuts(one, other) && loss.takes(&it.through)
        };
        loss.cuts(one, other) || self.relays.iter().any(is_lost)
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
        let heirs = |wanted: Succession| {
            let heirs = self.voters.iter().filter(|(id, succession)| {
                *succession == wanted && *id != self.master && self.may_lead(id, loss)
            });
            let heirs: Vec<&str> = heirs.map(|(id, _)| *id).collect();
            (!heirs.is_empty()).then(|| heirs.join(" or "))
        };
        let (ready, last_resort) = (heirs(Succession::Ready), heirs(Succession::LastResort));
        let lagging = heirs(Succession::Lagging);
        if !self.is_automatic {
            let outcome = "no node takes over until an operator runs quorate transfer";
            return ready.or(last_resort).or(lagging).map(|_| outcome.to_owned());
        }
        let last_resort = last_resort
            .map(|heirs| format!("{heirs} takes over as a last resort, later than usual"));
        let lagging =
            lagging.map(|heirs| format!("{heirs} takes over, and LOSES more data than max_lag"));
        let after = self.failover_ms;
        ready
            .map(|heirs| format!("{heirs} takes over, after about {after} ms"))
            .or(last_resort)
            .or(lagging)
    }

    /// Why there would be no master.
    fn obstacle(&self, loss: Loss<'_>) -> String {
        let left =
            self.voters.iter().filter(|(id, _)| !loss.takes(id) && !self.unready.contains(id));
        let most = left.map(|(id, _)| self.support(id, loss)).max().unwrap_or(0);
        match most < self.need {
            true => {
                let most = names::count(most, "voter");
                format!("at most {most} connected, {} needed: NO master", self.need)
            }
            false if self.is_lag_fatal => {
                "no successor is within max_lag_on_failover: NO master".to_owned()
            }
            false => "none of the remaining nodes may become master: NO master".to_owned(),
        }
    }
}
