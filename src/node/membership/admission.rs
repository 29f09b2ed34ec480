//! Decides whether a new node may join the cluster.
//!
//! The decision depends only on the committed cluster.yaml, the request and the time. The result is
//! either the new cluster.yaml or a rejection. A member's name, key, address or storage id is never
//! given to another node (H37).

use std::net::IpAddr;

use quorate_network::join_handler::{JoinAttempt, JoinRefusal};
use quorate_network::roll_call::Roll;
use quorate_protocol::durable::Document;
use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::{Hash, NodeId};
use quorate_settings::address::Address;
use quorate_settings::cluster::{ClusterDocument, PRIORITY_DEFAULT};
use quorate_settings::names;
use quorate_settings::pending_members::{Invite, PendingMembers};
use quorate_settings::yaml_edit::{self, YamlEdit, YamlValue};
use quorate_wire::proof::kept;

/// The positive outcome of a join request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    /// The node joins once this new text of cluster.yaml is committed.
    By(String),
    /// The node is already a member. It is repeating a request whose reply was lost.
    Already,
}

/// Decides whether the node in `attempt` may join. `now` is the current time, in the format that
/// cluster.yaml uses.
pub(crate) fn decide_admission(
    document: &Document,
    attempt: &JoinAttempt,
    now: &str,
) -> Result<Admission, JoinRefusal> {
    let JoinAttempt { request, pin, .. } = attempt;
    let config = &document.config;
    if request.cluster != config.cluster {
        return unauthenticated(format!("its token is for another cluster, {}", request.cluster));
    }

    // If a member already has this key, the node may be repeating a request that has succeeded.
    if let Some(member) = config.members.all().find(|member| member.pins().any(|key| key == *pin)) {
        return readmit_member(member, attempt);
    }

    let pending_members = &ClusterDocument::of(document).pending;
    let index = find_invitation(&pending_members.invites, attempt, now)?;
    check_request(document, attempt, &pending_members.invites[index])?;

    let body = text_with_new_member(document, attempt, pending_members, index, now);
    body.map(Admission::By).map_err(|error| JoinRefusal::Authenticated(error.to_string()))
}

/// Returns the token that the secret of `roll` yields for `node`, if the node may still have a use
/// for it: its invitation is open, or it was admitted and may have missed the answer. The token
/// grants nothing by itself, because `decide_admission` checks it like any other.
pub(crate) fn founding_token(document: &Document, roll: &Roll, node: &NodeId) -> Option<String> {
    roll.peers.find(node)?;
    let token = roll.secret.token(&document.config, node);
    let secret = kept(token.cluster, token.invite, &token.secret);

    let PendingMembers { invites, newcomers } = &ClusterDocument::of(document).pending;
    let is_invited = invites.iter().any(|it| it.secret == secret);
    let is_joining = newcomers.iter().any(|it| it.id == *node);
    (is_invited || is_joining).then(|| token.spell())
}

/// Returns the index of the invitation that the node in `attempt` uses. Fails if the invitation
/// does not exist or has expired, or if the node cannot prove that it has the secret.
fn find_invitation(
    invites: &[Invite],
    attempt: &JoinAttempt,
    now: &str,
) -> Result<usize, JoinRefusal> {
    let JoinAttempt { request, number, .. } = attempt;
    let name = request.invite().map(|id| id.to_string()).unwrap_or_default();
    let index = invites.iter().position(|invite| invite.id == name);

    // Verify the proof even if no such invitation exists, so that the response time does not reveal
    // which invitations are open.
    let secret = index.map_or(Hash([0; 32]), |index| invites[index].secret);
    let has_secret = request.proof.shows(&secret, number);

    let Some(index) = index else {
        return unauthenticated(format!(
            "no invitation {name} is open: it was used, revoked or never made"
        ));
    };
    if !has_secret {
        return unauthenticated(format!("it does not have the secret of invitation {name}"));
    }

    // A join token for several nodes has one invitation per node, all with the same secret. Prefer
    // the invitation that names the joining node.
    let is_for_this_node =
        |other: &Invite| other.secret == secret && other.name.as_ref() == Some(&request.node);
    let index = invites.iter().position(is_for_this_node).unwrap_or(index);

    let invite = &invites[index];
    if invite.is_over(now) {
        return unauthenticated(format!("invitation {name} ended at {}", invite.until));
    }
    Ok(index)
}

/// Rejects a node that has not proved that it has a valid invitation.
fn unauthenticated<T>(why: String) -> Result<T, JoinRefusal> {
    Err(JoinRefusal::Unauthenticated(why))
}

/// Handles a join request from a node that presents the key of the existing `member`.
///
/// The node may simply be repeating a join that has already succeeded. That is accepted if its name
/// and storage id match, and the member is still an observer. A voter is refused, because a node
/// that joins again may have forgotten the votes that it has cast.
fn readmit_member(member: &Member, attempt: &JoinAttempt) -> Result<Admission, JoinRefusal> {
    let request = &attempt.request;
    let is_same_node = member.id == request.node && member.storage == request.storage;
    if is_same_node && member.role == MemberRole::Observer {
        return Ok(Admission::Already);
    }

    Err(JoinRefusal::Authenticated(format!(
        "its key already belongs to member {}, which has another disk or name, or is a voter: \
         remove that node first, then join again",
        member.id
    )))
}

/// Checks the name, address and storage id that an invited node requests. Fails if they violate the
/// invitation, are unusable, or belong to a member.
fn check_request(
    document: &Document,
    attempt: &JoinAttempt,
    invite: &Invite,
) -> Result<(), JoinRefusal> {
    let request = &attempt.request;
    let refuse = |why: String| Err(JoinRefusal::Authenticated(why));

    if let Some(name) = invite.name.as_ref().filter(|name| **name != request.node) {
        return refuse(format!("the invitation is for {name}, but its name is {}", request.node));
    }
    if !Address::parse(&request.address).is_ok_and(|address| address.is_for_others()) {
        let address = request.address.escape_debug();
        return refuse(format!(
            "other nodes cannot reach it at `{address}`: name one with --advertise"
        ));
    }

    // A loopback address works only if all members are on the same machine.
    let members = &document.config.members;
    let is_loopback = ip_of(&request.address).is_some_and(|ip| ip.is_loopback());
    let is_elsewhere = |member: &Member| ip_of(&member.address).is_some_and(|ip| !ip.is_loopback());
    if is_loopback && members.all().any(is_elsewhere) {
        return refuse(format!(
            "{} is a loopback address, but the members are on several machines: name the address \
             of this machine with --advertise",
            request.address
        ));
    }

    for member in members.all() {
        let (what, advice) = if member.id == request.node {
            ("name", "choose another with --name")
        } else if member.storage == request.storage {
            ("disk", "was this machine cloned?")
        } else if member.address.eq_ignore_ascii_case(&request.address) {
            ("address", "name its own with --advertise")
        } else {
            continue;
        };

        let id = &member.id;
        return refuse(format!(
            "its {what} already belongs to member {id}. If this machine takes the place of \
             {id}: quorate node remove {id}, there, then join again. If not: {advice}"
        ));
    }
    Ok(())
}

/// Returns the IP address in `host:port`, or `None` if the host is a name.
fn ip_of(address: &str) -> Option<IpAddr> {
    Address::parse(address).ok()?.host.parse().ok()
}

/// Returns the text of cluster.yaml with the new node added as an observer. The invitation at index
/// `used` and all expired invitations are removed.
fn text_with_new_member(
    document: &Document,
    attempt: &JoinAttempt,
    pending_members: &PendingMembers,
    used: usize,
    now: &str,
) -> Result<String, yaml_edit::YamlEditError> {
    let request = &attempt.request;
    let invite = &pending_members.invites[used];
    let member = Member {
        id: request.node.clone(),
        address: request.address.as_str().into(),
        role: MemberRole::Observer,
        priority: PRIORITY_DEFAULT,
        pin: attempt.pin,
        storage: request.storage,
        next_pin: None,
        is_in_sync: true,
        standby: None,
    };

    let mut yaml_edits = vec![YamlEdit::AddNode(member.clone())];

    // Every new node starts as an observer. If it was invited for another role, record that role,
    // and whether an operator must approve the promotion.
    let set =
        |key, word: &str| YamlEdit::of_node(&member.id, key, Some(YamlValue::Word(word.into())));
    if invite.role != MemberRole::Observer {
        yaml_edits.push(set("becomes", names::of_role(invite.role)));
        if invite.is_manual {
            yaml_edits.push(set("approval", "manual"));
        }
    }

    // A join token for several nodes has one invitation per node, all with the same secret. The
    // token refers to just one of them by id, and would stop working once that invitation is used
    // up. If this join uses it up, pick one of the remaining invitations (`heir`) to take over its
    // id.
    let invites = &pending_members.invites;
    let uses_token_id = request.invite().is_some_and(|id| id.to_string() == invite.id);
    let heir = if uses_token_id {
        invites.iter().find(|other| other.secret == invite.secret && other.id != invite.id)
    } else {
        None
    };

    // Remove the used and the expired invitations, last first so that the remaining indexes stay
    // valid. The invitation `heir` is to take over the id of the used one, so remove it too, and
    // add it again below with that id.
    for (index, other) in invites.iter().enumerate().rev() {
        if index == used || Some(other) == heir || other.is_over(now) {
            yaml_edits.push(YamlEdit::RemoveItem("invites", index));
        }
    }
    if let Some(heir) = heir {
        yaml_edits.push(Invite { id: invite.id.clone(), ..heir.clone() }.addition());
    }

    yaml_edit::write(&document.body, &yaml_edits)
}
