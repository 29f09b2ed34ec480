//! Founds a cluster from `--peers` and a shared secret.
//!
//! A node without a state repeats a *roll call*: it asks every other listed node whether that node
//! has a state. It creates no state until one of two things happens:
//!
//! - The first node of the list, the *founder*, learns in one round that all others are waiting. It
//!   creates a cluster of itself, with one invitation for each other name.
//! - Any other node gets the token of its invitation from a member, and joins as usual.
//!
//! A crash loses nothing, because the founder's state and the invitations are one atomic write, and
//! a join can be repeated.
//!
//! A rolling deploy into a new folder takes the state from one node after another, until no member
//! is left. A node that has met a member therefore leaves a mark, and takes part in no founding while
//! that mark exists (R312).
//!
//! Two machines may both be started with the founder's name. Each waiting node therefore confirms
//! only the process that it finds at the founder's address, which it recognizes by a key that lasts
//! as long as that process. This also shows that the node will be able to send its join request.

mod waiting_room;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_disk::state_dir::StateDir;
use quorate_network::roll_call::{Roll, RollOutcome};
use quorate_network::tls::{self, Keys};
use quorate_protocol::types::NodeId;
use quorate_settings::config_files;
use quorate_settings::paths::Paths;
use quorate_settings::peer_list::ListedPeer;
use quorate_setup::founder::{self, Invited, MET_CLUSTER};
use quorate_setup::init::{self, InitPlan};
use quorate_setup::join;
use quorate_setup::state_origin::{StateOrigin, has_state, lacks_token, retry_reason};
use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::codec::quoted;
use quorate_wire::roll_call::Attendance;
use quorate_wire::token::TokenFrom;
use rustls::ClientConfig;

use self::waiting_room::WaitingRoom;

/// The conclusion from one round of the roll call.
enum RoundResult {
    /// This node is the founder, and all other nodes are waiting for it.
    Found,
    /// A member has sent this join token.
    Join(String),
    /// A member has answered, and does not admit this node. The text says so.
    Member(String),
    /// This node has to wait, for this reason.
    Wait(String),
    /// The node cannot continue until an operator has corrected the mistake that this message
    /// describes.
    Mistake(String),
}

/// Waits for the other nodes of `roll`, and then creates or joins the cluster. If this node is the
/// founder, the cluster gets the name `cluster`.
///
/// Returns `None` if an ordinary join token arrives in `token` first.
pub(super) fn gather(
    paths: &Paths,
    plan: InitPlan,
    roll: &Roll,
    cluster: &str,
    token: Option<&TokenFrom>,
) -> Result<Option<StateOrigin>, Failure> {
    let keys = Keys::generate(&roll.node);
    let config =
        tls::calling_roll(&keys).map_err(|error| Failure::new(Exit::BadData, error.to_string()))?;
    let mut room = WaitingRoom::open(paths, &plan.settings, roll, &keys)?;

    // The state directory is not locked meanwhile, so `quorate join` may create the state too.
    while !has_state(paths)? {
        if !lacks_token(token)? {
            return Ok(None);
        }

        match call_roll(roll, &plan, &config, &room, &mark_of(paths)) {
            RoundResult::Found => {
                founder::found(paths, plan, cluster, Some(Invited::Listed(roll)))?;
                return Ok(Some(StateOrigin::FirstStart));
            }
            RoundResult::Join(token) => {
                let token = join::read_token(&TokenFrom::Word(token))?;
                match join::join_as_planned(paths, &plan, &token, Duration::ZERO) {
                    Ok(_) => return Ok(Some(StateOrigin::FirstStart)),
                    Err(Failure { exit: Exit::No, message }) => {
                        let message = format!("{message}. {}", way_back(&roll.node, "a member"));
                        return Err(Failure::new(Exit::Config, message));
                    }
                    Err(failure) => room.report(&retry_reason(failure)?),
                }
            }
            RoundResult::Member(reason) => {
                leave_mark(paths)?;
                room.report_mistake(&reason);
            }
            RoundResult::Wait(reason) => room.report(&reason),
            RoundResult::Mistake(reason) => room.report_mistake(&reason),
        }

        pause(join::ROUND_EVERY);
    }
    Ok(Some(StateOrigin::Disk))
}

fn mark_of(paths: &Paths) -> PathBuf {
    paths.state_dir.path.join(MET_CLUSTER)
}

fn leave_mark(paths: &Paths) -> Result<(), Failure> {
    let mark = mark_of(paths);
    if mark.exists() {
        return Ok(());
    }
    StateDir::make(&paths.state_dir.path)?;
    config_files::create(&mark, "This node has met a member of a cluster, and founds no other.\n")
}

/// Asks each other node once. No answer counts beyond its own round.
fn call_roll(
    roll: &Roll,
    plan: &InitPlan,
    config: &Arc<ClientConfig>,
    room: &WaitingRoom,
    mark: &Path,
) -> RoundResult {
    let sources = init::sources(&plan.settings);
    let founder = roll.peers.founder();
    let mut obstacles = Vec::new();
    let mut member = None;
    let mut has_mistake = false;

    for peer in roll.peers.without(&roll.node) {
        let outcome = roll.ask(peer, config, &sources);
        match &outcome {
            RollOutcome::Proved {
                attendance: Attendance::Member { token: Some(token), .. },
                ..
            } => {
                return RoundResult::Join(token.clone());
            }
            RollOutcome::Proved { attendance: Attendance::Member { .. }, .. }
            | RollOutcome::UnprovedMember => member = member.or(Some(&peer.name)),
            RollOutcome::Proved { key, .. } if peer.name == *founder => room.confirm_founder(*key),
            RollOutcome::Proved { .. }
            | RollOutcome::OtherName(_)
            | RollOutcome::OtherSecret
            | RollOutcome::Unreachable(_) => {}
        }
        has_mistake |= needs_operator(&outcome);
        obstacles.extend(obstacle(roll, peer, &outcome));
    }

    let node = &roll.node;
    let obstacles = obstacles.join("; ");
    if let Some(member) = member {
        let way_back = way_back(node, member.as_str());
        RoundResult::Member(format!("{obstacles}. No second cluster is created. {way_back}"))
    } else if mark.exists() {
        RoundResult::Mistake(format!(
            "it has no state, and has met a member of a cluster, so it founds no other. If its \
             directory has changed, as with a relative --home in a new folder, restart each node \
             with its former directory. To found a new cluster, without the old settings and terms, \
             run: rm {}",
            std::path::absolute(mark).unwrap_or_else(|_| mark.to_owned()).display()
        ))
    } else if has_mistake {
        RoundResult::Mistake(obstacles)
    } else if !obstacles.is_empty() {
        RoundResult::Wait(obstacles)
    } else if node == founder {
        RoundResult::Found
    } else {
        RoundResult::Wait(format!("{founder} has not created it yet; its status says why"))
    }
}

/// Returns whether the peer needs an operator, for example because it has another secret or list.
fn needs_operator(outcome: &RollOutcome) -> bool {
    match outcome {
        RollOutcome::OtherSecret | RollOutcome::OtherName(_) | RollOutcome::UnprovedMember => true,
        RollOutcome::Proved {
            attendance: Attendance::Waiting { has_met_member: true, .. },
            ..
        } => true,
        RollOutcome::Proved { has_same_list, .. } => !has_same_list,
        RollOutcome::Unreachable(_) => false,
    }
}

/// Returns the advice for `node`, which the cluster of `member` does not admit with the secret.
fn way_back(node: &NodeId, member: &str) -> String {
    format!(
        "If {node} has lost its state, run `quorate node remove {node}` and `quorate invite --name \
         {node}` on {member}, and restart {node} with the token in QUORATE_JOIN. If that cluster \
         has no master, see disaster.md, or start over as in faq.md"
    )
}

/// Returns why `peer` keeps the cluster from being founded, or `None` if that node is ready.
fn obstacle(roll: &Roll, peer: &ListedPeer, outcome: &RollOutcome) -> Option<String> {
    let Roll { node, peers, .. } = roll;
    let why = match outcome {
        RollOutcome::Unreachable(why) => format!("is unreachable: {why}"),
        RollOutcome::OtherSecret => "has another secret".to_owned(),
        RollOutcome::OtherName(name) => format!("was started with the name {name}"),
        RollOutcome::UnprovedMember => {
            "is a member of a cluster already, and has another secret or none".to_owned()
        }
        RollOutcome::Proved { has_same_list, attendance, .. } => match attendance {
            Attendance::Member { cluster, .. } => {
                let list =
                    if *has_same_list { "" } else { ", and has another list (the order counts)" };
                format!("is a member of cluster {} already{list}", quoted(cluster))
            }
            Attendance::Waiting { .. } if !has_same_list => {
                format!("has another list than {peers} (the order counts)")
            }
            Attendance::Waiting { has_met_member: true, .. } => {
                "has met a member of a cluster, and founds no other: see its status".to_owned()
            }
            Attendance::Waiting { reaches_founder: false, .. } if node == peers.founder() => {
                format!("has not reached {node} yet")
            }
            Attendance::Waiting { .. } => return None,
        },
    };
    Some(format!("{} at {} {why}", peer.name, peer.address))
}
