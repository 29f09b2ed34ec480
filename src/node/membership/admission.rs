//! Decides whether a new node may join, from the committed document, the request and the time
//! alone. The result is the next document, or a refusal. A name, key, address or disk of a member
//! is never given to another node (H37).

use std::iter;
use std::net::IpAddr;

use quorate_config::settings::address::Address;
use quorate_config::settings::cluster::{ClusterDocument, PRIORITY_DEFAULT};
use quorate_config::settings::names;
use quorate_config::settings::pending_members::{Invite, PendingMembers};
use quorate_config::settings::yaml_edit::{self, YamlEdit, YamlValue};
use quorate_protocol::durable::Document;
use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::Hash;

use crate::network::join_handler::{JoinAttempt, JoinRefusal};

/// How a node is admitted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    /// With this body of the document, once it is committed.
    By(String),
    /// It is already a member: it asked before, and the answer was lost.
    Already,
}

/// Whether the node may join now; `now` is a time in the format of the document.
pub(crate) fn decide_admission(
    document: &Document,
    attempt: &JoinAttempt,
    now: &str,
) -> Result<Admission, JoinRefusal> {
    let JoinAttempt { request, pin, number, .. } = attempt;
    let config = &document.config;
    if request.cluster != config.cluster {
        return unauthenticated(format!("its token is for another cluster, {}", request.cluster));
    }
    if let Some(member) = config.members.all().find(|member| member.pins().any(|one| one == *pin)) {
        return already(member, attempt);
    }
    let pending_members = &ClusterDocument::of(document).pending;
    let name = request.invite().map(|id| id.to_string()).unwrap_or_default();
    let index = pending_members.invites.iter().position(|invite| invite.id == name);
    let invite = index.and_then(|index| pending_members.invites.get(index));
    // The proof is checked even without an invitation, so that the duration does not reveal which
    // ones exist.
    let is_shown = request.proof.shows(&invite.map_or(Hash([0; 32]), |open| open.secret), number);
    let Some((index, invite)) = index.zip(invite) else {
        return unauthenticated(format!(
            "no invitation {name} is open: it was used, revoked or never made"
        ));
    };
    if !is_shown {
        return unauthenticated(format!("it does not have the secret of invitation {name}"));
    }
    let is_own =
        |it: &Invite| it.secret == invite.secret && it.name.as_ref() == Some(&request.node);
    let index = pending_members.invites.iter().position(is_own).unwrap_or(index);
    let invite = &pending_members.invites[index];
    if invite.is_over(now) {
        return unauthenticated(format!("invitation {name} ended at {}", invite.until));
    }
    check(document, attempt, invite)?;
    let body = admitted(document, attempt, pending_members, index, now);
    body.map(Admission::By).map_err(|error| JoinRefusal::Authenticated(error.to_string()))
}

fn unauthenticated(why: String) -> Result<Admission, JoinRefusal> {
    Err(JoinRefusal::Unauthenticated(why))
}

/// The node has the key of a member. It gets the same answer again, as long as its disk cannot have
/// lost anything.
fn already(member: &Member, attempt: &JoinAttempt) -> Result<Admission, JoinRefusal> {
    let request = &attempt.request;
    let is_same = member.id == request.node && member.storage == request.storage;
    if is_same && member.role == MemberRole::Observer {
        return Ok(Admission::Already);
    }
    Err(JoinRefusal::Authenticated(format!(
        "its key already belongs to member {}, which has another disk or name, or is a voter: \
         remove that node first, then join again",
        member.id
    )))
}

/// Refuses what the holder of an invitation may not use.
fn check(document: &Document, attempt: &JoinAttempt, invite: &Invite) -> Result<(), JoinRefusal> {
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
    let members = &document.config.members;
    let is_elsewhere = |member: &Member| ip_of(&member.address).is_some_and(|ip| !ip.is_loopback());
    if ip_of(&request.address).is_some_and(|ip| ip.is_loopback()) && members.all().any(is_elsewhere)
    {
        return refuse(format!(
            "{} is a loopback address, but the members are on several machines: name the address \
             of this machine with --advertise",
            request.address
        ));
    }
    for member in members.all() {
        let taken = [
            (member.id == request.node, "name", "choose another with --name"),
            (member.storage == request.storage, "disk", "was this machine cloned?"),
            (
                member.address.eq_ignore_ascii_case(&request.address),
                "address",
                "name its own with --advertise",
            ),
        ];
        if let Some((_, what, advice)) = taken.into_iter().find(|(is_taken, ..)| *is_taken) {
            let id = &member.id;
            return refuse(format!(
                "its {what} already belongs to member {id}. If this machine takes the place of \
                 {id}: quorate node remove {id}, there, then join again. If not: {advice}"
            ));
        }
    }
    Ok(())
}

/// The IP address in `host:port`, if it is not a name.
fn ip_of(address: &str) -> Option<IpAddr> {
    Address::parse(address).ok()?.host.parse().ok()
}

/// The document with the new node, without its invitation and without expired ones.
fn admitted(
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
    let set =
        |key, word: &str| YamlEdit::of_node(&member.id, key, Some(YamlValue::Word(word.into())));
    let becomes =
        (invite.role != MemberRole::Observer).then(|| set("becomes", names::of_role(invite.role)));
    let approval = becomes.is_some() && invite.is_manual;
    let marks = becomes.into_iter().chain(approval.then(|| set("approval", "manual")));
    // The id in a token for several nodes has to stay until the last of them has joined.
    let has_id = request.invite().is_some_and(|id| id.to_string() == invite.id);
    let is_next = |it: &&Invite| has_id && it.secret == invite.secret && it.id != invite.id;
    let next = pending_members.invites.iter().find(is_next);
    // In reverse order, so that the indexes of the others stay valid.
    let is_gone = |(index, invite): &(usize, &Invite)| {
        *index == used || Some(*invite) == next || invite.is_over(now)
    };
    let gone = pending_members.invites.iter().enumerate().rev().filter(is_gone);
    let yaml_edits: Vec<YamlEdit> = iter::once(YamlEdit::AddNode(member.clone()))
        .chain(marks)
        .chain(gone.map(|(index, _)| YamlEdit::RemoveItem("invites", index)))
        .chain(next.map(|next| Invite { id: invite.id.clone(), ..next.clone() }.addition()))
        .collect();
    yaml_edit::write(&document.body, &yaml_edits)
}
