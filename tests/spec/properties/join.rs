//! Fuzz target for join requests and their answers. Each must be decoded completely or rejected,
//! and an accepted request must fit into its frame.

use quorate_protocol::types::{ClusterId, NodeId, StorageId};
use quorate_wire::codec::hash_of;
use quorate_wire::frame::Class;
use quorate_wire::join::{JoinAnswer, JoinRequest};
use quorate_wire::proof::Proof;

use super::Target;
use super::sample::config;

pub(super) const TARGET: Target = Target {
    name: "join",
    check,
    seeds,
    words: &[
        "cluster",
        "invite",
        "node",
        "address",
        "storage",
        "proof",
        "key",
        "signature",
        "rest",
        "welcome",
        "later",
        "no",
        "why",
        "document",
        "position",
        "revision",
        "hash",
        "term",
        "version",
        "{",
        "}",
        "\"",
        ":",
        ",",
        "\n",
        "null",
        "00000000",
    ],
};

/// Decodes `bytes` both as a request and as an answer. Returns whether either succeeded.
fn check(bytes: &[u8]) -> bool {
    let request = JoinRequest::decode(bytes);
    let is_request = match &request {
        Ok(request) => {
            let again = request.encode();
            assert!(again.len() <= Class::Join.limit(), "{} bytes", again.len());
            assert_eq!(JoinRequest::decode(&again).as_ref(), Ok(request));
            assert!(request.invite().is_some());
            // A join request carries a proof that its sender knows the invitation's secret. A proof
            // that the fuzzer made up must never verify.
            assert!(!request.proof.shows(&hash_of(b"secret"), &[0; 32]));
            true
        }
        Err(error) => {
            super::assert_speakable(&error.to_string());
            false
        }
    };

    // A welcome (the answer that admits a node) contains a cluster.yaml. Other fuzz targets cover
    // that parser, so a stub replaces it here.
    let parse_config = |_: &str| Ok(config());
    let is_answer = match JoinAnswer::decode(bytes, &parse_config) {
        Ok(answer) => {
            let again = JoinAnswer::decode(&answer.encode(), &parse_config);
            // Every answer must survive being encoded and decoded again, and a `Welcome` must come
            // back unchanged. Other answers may change, because they contain text from the peer,
            // which each decoding sanitizes.
            let is_welcome = matches!(answer, JoinAnswer::Welcome(_));
            assert!(again.is_ok() && (!is_welcome || again == Ok(answer)));
            true
        }
        Err(error) => {
            super::assert_speakable(&error.to_string());
            false
        }
    };

    is_request || is_answer
}

fn seeds() -> Vec<Vec<u8>> {
    let token = super::token::token(None, 1);
    let request = JoinRequest::new(
        ClusterId([7; 16]),
        token.invite,
        NodeId::new("delta").expect("a name"),
        "10.0.0.4:9901".to_owned(),
        StorageId([4; 16]),
        Proof::of(&token, &[3; 32]),
    );

    // A welcome is one line of JSON, followed by the text of cluster.yaml.
    let body = b"cluster: shop\n";
    let welcome = format!(
        concat!(
            r#"{{"welcome":{{"document":{{"position":{{"term":1,"version":2}},"#,
            r#""revision":3,"hash":"{}"}}}}}}"#
        ),
        hash_of(body)
    );

    vec![
        request.encode(),
        JoinAnswer::Later("an edit waits".to_owned()).encode(),
        JoinAnswer::No(String::new()).encode(),
        [welcome.as_bytes(), b"\n", body].concat(),
    ]
}
