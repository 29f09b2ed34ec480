//! Tests of joining a cluster: which join requests are admitted, given the invitations in
//! cluster.yaml, and how invitations and tokens are parsed.

use std::assert_matches;

use quorate_network::join_handler::{JoinAttempt, JoinRefusal};
use quorate_node::membership::admission::{Admission, decide_admission};
use quorate_protocol::durable::Document;
use quorate_protocol::types::{ClusterId, NodeId, Pin, Position, StorageId, Term};
use quorate_settings::cluster;
use quorate_settings::pending_members::INVITES_MAX;
use quorate_wire::join::{JoinAnswer, JoinRequest};
use quorate_wire::proof::{Proof, kept};
use quorate_wire::token::{InviteId, Secret, Seed, Token, TokenError};

const CLUSTER: ClusterId = ClusterId([7; 16]);
/// The secret value that identifies the TLS session of a join request. The joining node proves that
/// it holds the token, and includes this value in the proof. The proof therefore cannot be replayed
/// in another session.
const SESSION_NUMBER: [u8; 32] = [3; 32];
const NOW: &str = "2026-11-22T12:00:00Z";

/// Returns a token whose invitation id and secret both consist of the byte `invite`.
fn token(invite: u8) -> Token {
    Token {
        cluster: CLUSTER,
        invite: InviteId([invite; 4]),
        secret: Secret([invite; 16]),
        name: None,
        seeds: vec![Seed::new(&Pin([1; 32]), "10.0.0.1:9901")],
        address: None,
    }
}

/// Returns the line of cluster.yaml that holds the invitation for `token`. The line contains only a
/// hash that is derived from the token's secret. `extra_keys` is inserted into the entry, and
/// `until` is the time at which the invitation expires.
fn invite_line(token: &Token, extra_keys: &str, until: &str) -> String {
    let hash = kept(token.cluster, token.invite, &token.secret);
    format!(
        "  - {{id: \"{}\", {extra_keys}until: \"{until}\", secret: \"SHA256:{hash}\"}}\n",
        token.invite
    )
}

/// Returns the configuration of a cluster with the invitation lines `invites`. The voter alpha has
/// the number 1, and the observer desk has the number 2. A member's key, storage id and address are
/// all derived from its number.
fn document(invites: &str) -> Document {
    let node_line = |id: &str, role: &str, number: u8| {
        format!(
            "  - {{id: {id}, address: \"10.0.0.{number}:9901\", role: {role}, key: \
             \"SHA256:{}\", storage: \"{}\"}}\n",
            Pin([number; 32]),
            StorageId([number; 16])
        )
    };

    let invites_section =
        if invites.is_empty() { String::new() } else { format!("invites:\n{invites}") };
    let text = format!(
        "cluster: shop\nid: \"{CLUSTER}\"\n{invites_section}nodes:  # ours\n{}{}",
        node_line("alpha", "voter", 1),
        node_line("desk", "observer", 2)
    );

    let position = Position { term: Term(1), version: 3 };
    cluster::document(&text, "cluster.yaml", position, 5).expect("the configuration is valid")
}

/// Returns a join attempt of the new node delta, which presents `token` in the session
/// [`SESSION_NUMBER`].
fn delta(token: &Token) -> JoinAttempt {
    let node = NodeId::new("delta").unwrap();
    let proof = Proof::of(token, &SESSION_NUMBER);
    let address = "10.0.0.4:9901".to_owned();

    JoinAttempt {
        request: JoinRequest::new(
            token.cluster,
            token.invite,
            node,
            address,
            StorageId([4; 16]),
            proof,
        ),
        pin: Pin([4; 32]),
        number: SESSION_NUMBER,
        source: "10.0.0.4:40000".parse().unwrap(),
    }
}

/// Asserts that `attempt` is admitted, and returns the new text of cluster.yaml.
fn admitted(invites: &str, attempt: &JoinAttempt) -> String {
    match decide_admission(&document(invites), attempt, NOW) {
        Ok(Admission::By(body)) => body,
        other => panic!("not admitted: {other:?}"),
    }
}

/// Asserts that `attempt` is refused. Returns the reason, and whether the reason is sent to the
/// joining node.
fn refused(invites: &str, attempt: &JoinAttempt) -> (String, bool) {
    match decide_admission(&document(invites), attempt, NOW) {
        Err(JoinRefusal::Unauthenticated(why)) => (why, false),
        Err(JoinRefusal::Authenticated(why)) => (why, true),
        other => panic!("not refused: {other:?}"),
    }
}

/// One second after `NOW`. An invitation that expires at this time is still valid.
const LATER: &str = "2026-11-22T12:00:01Z";

#[test]
fn a_node_with_a_valid_token_joins_as_an_observer_and_consumes_the_invitation() {
    let invites =
        [invite_line(&token(1), "", LATER), invite_line(&token(2), "role: witness, ", LATER)]
            .concat();
    let body = admitted(&invites, &delta(&token(2)));

    // Delta is listed as an observer, which has no vote, and will become a witness later.
    let config = cluster::parse(&body, "cluster.yaml").unwrap();
    let member = config.members.find(&NodeId::new("delta").unwrap()).unwrap();
    assert!(!member.votes() && member.pin == Pin([4; 32]) && member.storage.0 == [4; 16]);
    assert!(body.contains("becomes: witness") && body.contains("nodes:  # ours"), "{body}");

    // Only the unused invitation is left.
    let pending = quorate_settings::cluster::ClusterDocument::committed(&body).unwrap().pending;
    assert_eq!((pending.invites.len(), pending.invites[0].id.as_str()), (1, "01010101"));
    assert!(pending.newcomers[0].is_approved);

    // A second node cannot join with a token that has already been used.
    let after_join = cluster::document(&body, "cluster.yaml", Position::default(), 6).unwrap();
    let second_node = JoinAttempt { pin: Pin([5; 32]), ..delta(&token(2)) };
    let why = match decide_admission(&after_join, &second_node, NOW) {
        Err(JoinRefusal::Unauthenticated(why)) => why,
        other => panic!("{other:?}"),
    };
    assert!(why.contains("no invitation 02020202 is open"), "{why}");
}

/// H31, H32, H34
#[test]
fn a_wrong_expired_or_foreign_token_is_refused_without_disclosing_the_reason() {
    let invites = invite_line(&token(1), "", LATER);
    let guessed = Token { secret: Secret([0; 16]), ..token(1) };
    let foreign = Token { cluster: ClusterId([8; 16]), ..token(1) };
    // Replay a join attempt in another TLS session. The attempt's proof of the token is valid only
    // for the original session, and `number` identifies a different one.
    let replayed = JoinAttempt { number: [4; 32], ..delta(&token(1)) };
    let expired = invite_line(&token(1), "", NOW);

    for (invites, attempt, expected) in [
        (&invites, delta(&guessed), "does not have the secret of invitation 01010101"),
        (&invites, delta(&foreign), "its token is for another cluster, 0808"),
        (&invites, delta(&token(9)), "no invitation 09090909 is open"),
        (&invites, replayed, "does not have the secret"),
        (&expired, delta(&token(1)), "ended at 2026-11-22T12:00:00Z"),
    ] {
        let (why, is_disclosed) = refused(invites, &attempt);
        assert!(why.contains(expected) && !is_disclosed, "{expected}: {why}");

        let answer = JoinRefusal::Unauthenticated(why).answer();
        assert_eq!(answer, JoinAnswer::No(String::new()), "every refusal gets the same answer");
    }
}

/// H37
#[test]
fn a_joining_node_needs_a_unique_name_disk_key_and_reachable_address() {
    let invites = invite_line(&token(1), "", LATER);
    let with = |change: fn(&mut JoinAttempt)| {
        let mut attempt = delta(&token(1));
        change(&mut attempt);
        attempt
    };

    for (attempt, expected) in [
        (with(|it| it.request.node = NodeId::new("alpha").unwrap()), "its name already belongs"),
        (with(|it| it.request.address = "10.0.0.1:9901".to_owned()), "its address already belongs"),
        (with(|it| it.request.storage = StorageId([1; 16])), "its disk already belongs"),
        (with(|it| it.pin = Pin([1; 32])), "its key already belongs to member alpha"),
        (with(|it| it.request.address = "0.0.0.0:9901".to_owned()), "other nodes cannot reach it"),
        (with(|it| it.request.address = "delta".to_owned()), "other nodes cannot reach it"),
    ] {
        let (why, is_disclosed) = refused(&invites, &attempt);
        assert!(why.contains(expected) && is_disclosed, "{expected}: {why}");
    }

    // An invitation that names a node admits only that node.
    let named = invite_line(&token(1), "name: echo, ", LATER);
    let (why, _) = refused(&named, &delta(&token(1)));
    assert!(why.contains("for echo, but its name is delta"));
}

#[test]
fn a_join_request_can_be_repeated_only_by_the_same_admitted_observer() {
    // Returns the decision on a join request that uses the key of `desk`, an observer that is
    // already a member.
    let request_as = |node: &str, storage: u8| {
        let mut attempt = delta(&token(1));
        attempt.pin = Pin([2; 32]);
        attempt.request.node = NodeId::new(node).unwrap();
        attempt.request.storage = StorageId([storage; 16]);
        decide_admission(&document(""), &attempt, NOW)
    };

    assert_eq!(request_as("desk", 2), Ok(Admission::Already));
    assert_matches!(request_as("desk", 3), Err(JoinRefusal::Authenticated(_)), "another disk");
    assert_matches!(request_as("table", 2), Err(JoinRefusal::Authenticated(_)), "another name");

    let mut voter = delta(&token(1));
    voter.pin = Pin([1; 32]);
    voter.request.storage = StorageId([1; 16]);
    voter.request.node = NodeId::new("alpha").unwrap();
    assert_matches!(
        decide_admission(&document(""), &voter, NOW),
        Err(JoinRefusal::Authenticated(_)),
        "a voter"
    );
}

#[test]
fn expired_invitations_are_removed_when_the_next_invitation_is_used() {
    let old = "2026-01-01T00:00:00Z";
    let lines = [
        invite_line(&token(1), "", old),
        invite_line(&token(2), "", LATER),
        invite_line(&token(3), "", old),
    ];
    let body = admitted(&lines.concat(), &delta(&token(2)));
    assert!(!body.contains("invites"), "{body}");

    // If the invitation requires manual approval, the new node is not approved yet.
    let manual = invite_line(&token(4), "approval: manual, ", LATER);
    let body = admitted(&[manual, invite_line(&token(5), "", LATER)].concat(), &delta(&token(4)));
    assert!(body.contains("becomes: voter, approval: manual"), "{body}");
    assert!(
        !quorate_settings::cluster::ClusterDocument::committed(&body).unwrap().pending.newcomers[0]
            .is_approved
    );
}

#[test]
fn a_malformed_invitation_is_rejected_with_its_line_number() {
    let assert_rejected = |line: &str, expected: &str| {
        let text = document("").body.replace("nodes:", &format!("invites:\n  - {line}\nnodes:"));
        let problem = cluster::parse(&text, "c.yaml").unwrap_err().to_string();
        assert!(problem.starts_with("c.yaml:4:") && problem.contains(expected), "{problem}");
    };

    let secret = format!("secret: \"SHA256:{}\"", Pin([1; 32]));
    let until = format!("until: \"{LATER}\"");
    assert_rejected(&format!("{{id: 1234567, {until}, {secret}}}"), "8 digits of 0-9 a-f");
    assert_rejected(&format!("{{id: \"0101010g\", {until}, {secret}}}"), "8 digits of 0-9 a-f");
    assert_rejected(&format!("{{id: \"01010101\", until: tomorrow, {secret}}}"), "a time like");
    assert_rejected(&format!("{{id: \"01010101\", {until}, secret: abc}}"), "SHA256:");
    assert_rejected(&format!("{{id: \"01010101\", {until}}}"), "has no `secret`");
    assert_rejected(
        &format!("{{id: \"01010101\", {until}, {secret}, role: master}}"),
        "unknown value",
    );

    // One invitation more than the limit is rejected.
    let many: String = (0..=INVITES_MAX)
        .map(|number| {
            invite_line(&Token { invite: InviteId([number as u8; 4]), ..token(1) }, "", LATER)
        })
        .collect();
    let text = document("").body.replace("nodes:", &format!("invites:\n{many}nodes:"));
    let problem = cluster::parse(&text, "c.yaml").unwrap_err().to_string();
    assert!(problem.contains("33 invitations are open, but at most 32 may be"), "{problem}");

    // `becomes` is rejected on a node that is already a voter.
    let text = document("").body.replace("role: voter", "role: voter, becomes: witness");
    let problem = cluster::parse(&text, "c.yaml").unwrap_err().to_string();
    assert!(problem.contains("only an observer"), "{problem}");
}

/// H38
#[test]
fn a_token_is_parsed_however_it_was_pasted_and_its_secret_is_never_printed() {
    let token = Token { name: NodeId::new("delta"), ..token(1) };
    let encoded = token.spell();
    assert!(encoded.starts_with("qj1_"), "{encoded}");
    assert!(format!("{token:?}").contains("secret: Secret, "), "{token:?}");

    let pasted = format!("\n  {}\r\n\t{} \n", &encoded[..30], &encoded[30..]);
    assert_eq!(Token::parse(&pasted).as_ref(), Ok(&token));
    let from_a_chat = format!("\u{feff}`{encoded}`\u{200b}\u{a0}");
    assert_eq!(Token::parse(&from_a_chat), Ok(token));

    for (text, error) in [
        (String::new(), TokenError::Empty),
        ("hello".to_owned(), TokenError::NotAToken),
        (encoded.replace("qj1_", "qj2_"), TokenError::OtherVersion),
        (encoded[..encoded.len() - 4].to_owned(), TokenError::Damaged),
        ("qj1_".to_owned() + &"A".repeat(5_000), TokenError::TooLong),
        ("A".repeat(1 << 20), TokenError::TooLong),
        ("qj1_\u{1}\u{0}é".to_owned(), TokenError::Damaged),
    ] {
        assert_eq!(Token::parse(&text), Err(error));
    }
}
