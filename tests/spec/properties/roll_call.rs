//! Fuzz target for the list of `--peers`, and for the question and the answer of a roll call. Each
//! must survive a round trip or be rejected with a printable reason.

use std::collections::BTreeSet;

use quorate_protocol::membership::VOTERS_MAX;
use quorate_protocol::types::Hash;
use quorate_settings::address::Address;
use quorate_settings::peer_list::PeerList;
use quorate_wire::cluster_query::{decode, encode};
use quorate_wire::frame::Class;
use quorate_wire::roll_call::{Attendance, FoundingSecret, Prover, RollAnswer, RollCall};
use serde::Serialize;
use serde::de::DeserializeOwned;
use test_common::secrets::{SECRETS, is_quoted_in};

use super::sample::id;
use super::{JSON_WORDS, Target, assert_speakable};

pub(super) const TARGET: Target = Target { name: "roll_call", check, seeds, words: &JSON_WORDS };

/// Returns whether `bytes` are a list of peers, a question or an answer.
fn check(bytes: &[u8]) -> bool {
    let secret = FoundingSecret::new(SECRETS[0]).expect("the secret is long enough");

    let call = decode_with_round_trip::<RollCall>(bytes);
    if let Some(call) = &call {
        assert!(encode(call).len() <= Class::Join.limit());
        assert!(!secret.is_proved_by(&call.proof, Prover::Client, &[0; 32]));
    }

    let answer = decode_with_round_trip::<RollAnswer>(bytes);
    if let Some(RollAnswer::Proved { proof, .. }) = &answer {
        assert!(!secret.is_proved_by(proof, Prover::Server, &[0; 32]));
    }

    check_list(&String::from_utf8_lossy(bytes)) || call.is_some() || answer.is_some()
}

fn decode_with_round_trip<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let value = decode::<T>(bytes).inspect_err(|it| assert_speakable(&it.to_string())).ok()?;

    let encoded = encode(&value);
    let again: T = decode(&encoded).expect("an encoded value can be decoded");
    assert_eq!(encode(&again), encoded);
    assert!(decode::<T>(&encoded[..encoded.len() - 1]).is_err());
    Some(value)
}

fn check_list(text: &str) -> bool {
    let with_secret = PeerList::parse(&format!("{text} {}", SECRETS[0]));
    let message = with_secret.expect_err("a secret is not an entry");
    assert!(!is_quoted_in(&message) || is_quoted_in(text), "{message}");

    let Ok(list) = PeerList::parse(text).inspect_err(|why| assert_speakable(why)) else {
        return false;
    };
    assert_eq!(PeerList::parse(&list.to_string()).as_ref(), Ok(&list));

    let founder = list.find(list.founder()).expect("the founder is listed");
    let mut names = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for peer in list.without(&founder.name).chain([founder]) {
        assert!(names.insert(&peer.name) && addresses.insert(&peer.address), "{list}");
        assert!(Address::parse(&peer.listen_address()).is_ok(), "{list}");
        assert_eq!(peer.is_loopback(), founder.is_loopback());
    }
    assert!((2..=VOTERS_MAX).contains(&names.len()));
    true
}

fn seeds() -> Vec<Vec<u8>> {
    let proof = Hash([7; 32]);
    let proved = |attendance| {
        encode(&RollAnswer::Proved { proof, node: id("bravo"), has_same_list: true, attendance })
    };

    vec![
        b"alpha=10.0.0.1,bravo=10.0.0.2:9911".to_vec(),
        b"a=[2001:db8::1]:1, b=fe80::1%eth0 c=node-1.example.net.".to_vec(),
        b"a=localhost:1,b=127.0.0.1:2,c=::ffff:127.0.0.1".to_vec(),
        b"a=10.0.0.1 QUORATE_SECRET=abc b=http://10.0.0.2/24".to_vec(),
        encode(&RollCall { proof, node: id("alpha"), list: Hash([9; 32]) }),
        encode(&RollAnswer::Unproved { is_member: true }),
        proved(Attendance::Waiting { reaches_founder: false, has_met_member: false }),
        proved(Attendance::Member { cluster: "shop".into(), token: Some(SECRETS[4].into()) }),
    ]
}
