//! Fuzz target for join tokens. A token must survive a round trip, a single changed character must
//! be detected, and no error message may repeat any part of a token.

use quorate_protocol::types::{ClusterId, NodeId, Pin};
use quorate_wire::token::{InviteId, SEEDS_MAX, Secret, Seed, TOKEN_MAX, Token, TokenError};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "token",
    check,
    seeds,
    words: &["qj1_", "qj2_", "qj", "_", "-", "A", "AAAA", "=", "+", "/", "\n", " ", "é", "\0"],
};

/// Parses `bytes` as a token, and returns whether that succeeded.
fn check(bytes: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(bytes) else { return false };
    let token = match Token::parse(text) {
        Ok(token) => token,
        Err(error) => {
            super::assert_speakable(&error.to_string());
            return false;
        }
    };

    // The parser ignores what copying and pasting may add: whitespace, quotes and non-ASCII
    // characters.
    let is_added = |c: &char| !c.is_ascii_graphic() || "\"'`".contains(*c);
    let cleaned: String = text.chars().filter(|c| !is_added(c)).collect();
    assert_eq!(token.spell(), cleaned);
    // A token's `seeds` are the members that the new node can contact.
    assert!(cleaned.len() <= TOKEN_MAX && (1..=SEEDS_MAX).contains(&token.seeds.len()));
    assert!(token.seeds.iter().all(|seed| !seed.address.contains(|c: char| c.is_control())));
    assert_eq!(InviteId::from_hex(&token.invite.to_string()), Some(token.invite));

    // Changing one character, or removing the last one, must invalidate the token. A byte from the
    // middle of the input chooses which character to change.
    let index = usize::from(bytes[bytes.len() / 2]) % cleaned.len();
    let other = if cleaned.as_bytes()[index] == b'A' { 'B' } else { 'A' };
    let changed: String =
        cleaned.char_indices().map(|(at, c)| if at == index { other } else { c }).collect();
    assert!(Token::parse(&changed).is_err(), "a changed token was accepted: {changed}");
    assert_eq!(Token::parse(&cleaned[..cleaned.len() - 1]), Err(TokenError::Damaged));
    true
}

/// Returns a token with fixed dummy values. `name` is the name of the invited node, and `seeds` is
/// the number of members whose addresses the token lists.
pub(super) fn token(name: Option<&str>, seeds: usize) -> Token {
    let seed = |number: usize| {
        let byte = u8::try_from(number).expect("there are fewer than 256 seeds");
        Seed::new(&Pin([byte; 32]), &format!("10.0.0.{number}:9901"))
    };

    Token {
        cluster: ClusterId([7; 16]),
        invite: InviteId([1, 2, 3, 0xff]),
        secret: Secret([9; 16]),
        name: name.and_then(NodeId::new),
        seeds: (1..=seeds).map(seed).collect(),
        address: None,
    }
}

fn seeds() -> Vec<Vec<u8>> {
    // A token that was wrapped across two lines when it was pasted.
    let wrapped = token(Some("delta"), 3).spell();
    let wrapped = format!("  {}\n{}\r\n", &wrapped[..60], &wrapped[60..]);

    let all = [
        token(None, 1).spell(),
        token(Some("a"), 2).spell(),
        token(Some(&"n".repeat(64)), SEEDS_MAX).spell(),
        wrapped,
        format!("\u{feff}\"{}\"\u{200b}\r", token(Some("echo"), 1).spell()),
        "qj2_AAAA".to_owned(),
        "qj1_AAAA".to_owned(),
        String::new(),
    ];
    all.map(String::into_bytes).into()
}

#[test]
fn a_token_with_the_new_nodes_address_survives_a_round_trip_with_any_member_count() {
    for members in [1, 8, 9] {
        let token = token(None, members).dialed_at("vps.example.org:9901");
        // A token has room for nine addresses. The new node's own address takes one place, which
        // leaves eight for the members (`seeds`).
        assert_eq!(token.seeds.len(), members.min(8));
        assert_eq!(Token::parse(&token.spell()), Ok(token));
    }
}
