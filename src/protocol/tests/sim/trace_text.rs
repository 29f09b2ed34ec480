//! Short descriptions of messages and inputs for traces. They include only the fields that help to
//! understand a run.

use crate::effects::Input;
use crate::message::{Message, PeerState, VoteReply, VoteRequest, VoterDecision};

/// Formats `message` as one short line.
pub(crate) fn of_message(message: &Message) -> String {
    match message {
        Message::Beat(presence) => format!("beat {}", format_peer_state(presence)),
        Message::Heartbeat(beat) => format!(
            "heartbeat {:?}#{} P={:?} at {} committed {}{} {}",
            beat.term,
            beat.sequence,
            beat.promise,
            beat.position,
            beat.committed,
            if beat.is_acting { " acting" } else { "" },
            format_peer_state(&beat.presence)
        ),
        Message::HeartbeatAck(ack) => format!(
            "heartbeat-ack {:?}#{} at {} {} {}",
            ack.term,
            ack.sequence,
            ack.position,
            format_verdict(&ack.verdict),
            format_peer_state(&ack.presence)
        ),
        Message::PreVote(request) => format!("pre-vote? {}", format_vote_request(request)),
        Message::Vote(request) => format!("vote? {}", format_vote_request(request)),
        Message::PreVoteReply(vote_reply) => format!("pre-vote: {}", format_vote_reply(vote_reply)),
        Message::VoteReply(vote_reply) => format!("vote: {}", format_vote_reply(vote_reply)),
        Message::Append(append) => {
            format!("append {:?} {}", append.term, append.document.position)
        }
        Message::AppendAck(ack) => format!("append-ack {:?} {}", ack.term, ack.position),
        Message::Fetch(fetch) => format!("fetch, has {}", fetch.have),
        Message::Offer(offer) => format!("offer {}", offer.document.position),
        Message::Edit(edit) => {
            format!("edit {:?} of revision {} nonce {:?}", edit.term, edit.revision, edit.nonce)
        }
        Message::Release(_)
        | Message::TimeoutNow(_)
        | Message::Handover(_)
        | Message::HandoverReply(_)
        | Message::EditReply(_) => format!("{message:?}"),
    }
}

/// Formats `input` as one short line.
pub(crate) fn of_input(input: &Input) -> String {
    match input {
        Input::Received { from, message } => format!("{from}: {}", of_message(message)),
        Input::Asked {
            request,
            client_request: crate::effects::ClientRequest::Propose { revision, .. },
        } => {
            format!("asked {} to edit revision {revision}", request.0)
        }
        _ => format!("{input:?}"),
    }
}

fn format_verdict(verdict: &VoterDecision) -> String {
    match verdict {
        VoterDecision::Granted => "yes".to_owned(),
        VoterDecision::Refused(refusal) => format!("no: {refusal}"),
    }
}

fn format_vote_request(request: &VoteRequest) -> String {
    let release =
        request.release.as_ref().map(|r| format!(" after {} left {:?}", r.master, r.term));
    format!("{:?} at {}{}", request.term, request.position, release.unwrap_or_default())
}

fn format_vote_reply(vote_reply: &VoteReply) -> String {
    let verdict = format_verdict(&vote_reply.verdict);
    format!(
        "{:?} {verdict} (is in {:?} at {})",
        vote_reply.candidacy, vote_reply.term, vote_reply.position
    )
}

fn format_peer_state(presence: &PeerState) -> String {
    let flag = |is_set: bool, text: &'static str| if is_set { text } else { "" };
    let follows = presence.follows.as_ref().map(|id| format!(" follows {id}"));
    format!(
        "[{:?} {}{}{}{} hears {:?}]",
        presence.term,
        presence.position,
        flag(!presence.is_vote_ready, " not ready"),
        flag(!presence.is_electable, " not electable"),
        follows.unwrap_or_default(),
        presence.hears
    )
}
