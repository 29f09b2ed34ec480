//! Tests that neither side of a roll call accepts a proof that was not made for it.

use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use quorate_network::connect::Sources;
use quorate_network::roll_call::{Respondent, Roll, RollOutcome, answer};
use quorate_network::session::{HANDSHAKE_LIMIT, Session};
use quorate_network::tls::{Keys, Listening, calling_roll};
use quorate_protocol::types::{Hash, NodeId};
use quorate_settings::peer_list::PeerList;
use quorate_system::poll::Deadline;
use quorate_wire::roll_call::{
    Attendance, FoundingSecret, Prover, RollAnswer, RollCall, digest_of,
};

/// The ways in which the other side makes its proof. Only the first is valid.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Made {
    Properly,
    WithAnotherSecret,
    InAnotherSession,
    ByTheOtherSide,
}

const ALL: [Made; 4] =
    [Made::Properly, Made::WithAnotherSecret, Made::InAnotherSession, Made::ByTheOtherSide];

fn proof(made: Made, roll: &Roll, [own, other]: [Prover; 2], session: &Session) -> Hash {
    let number = session.number().unwrap();
    match made {
        Made::Properly => roll.secret.prove(own, &number),
        Made::WithAnotherSecret => {
            FoundingSecret::new(&"y".repeat(16)).unwrap().prove(own, &number)
        }
        Made::InAnotherSession => roll.secret.prove(own, &[7; 32]),
        Made::ByTheOtherSide => roll.secret.prove(other, &number),
    }
}

/// Returns the roll of a node, and a listener at that node's address.
fn listening_node() -> (Roll, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let list = format!("a={},b=127.0.0.1:1", listener.local_addr().unwrap());
    let roll = Roll {
        node: NodeId::new("a").unwrap(),
        peers: PeerList::parse(&list).unwrap(),
        secret: FoundingSecret::new(&"x".repeat(16)).unwrap(),
    };
    (roll, listener)
}

fn deadline() -> Deadline {
    Deadline::after(HANDSHAKE_LIMIT * 10)
}

fn accept(roll: &Roll, listener: &TcpListener) -> Session {
    let tls = Listening::new(&Keys::generate(&roll.node), &Arc::default()).unwrap();
    let (socket, _) = listener.accept().unwrap();
    let mut session = Session::called(Arc::new(socket), &tls, deadline()).unwrap();
    session.handshake(deadline()).unwrap();
    session
}

#[test]
fn a_client_believes_only_a_server_that_proves_the_secret_in_this_session() {
    let (roll, listener) = listening_node();
    let config = calling_roll(&Keys::generate(&roll.node)).unwrap();
    for made in ALL {
        let outcome = std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut session = accept(&roll, &listener);
                session.receive_query::<RollCall>(deadline()).unwrap();
                let answer = RollAnswer::Proved {
                    proof: proof(made, &roll, [Prover::Server, Prover::Client], &session),
                    node: roll.node.clone(),
                    has_same_list: true,
                    attendance: Attendance::Waiting {
                        reaches_founder: true,
                        has_met_member: false,
                    },
                };
                session.answer_query(&answer, deadline()).unwrap();
            });
            roll.ask(roll.peers.find(&roll.node).unwrap(), &config, &Sources::default())
        });
        assert_eq!(
            matches!(outcome, RollOutcome::Proved { .. }),
            made == Made::Properly,
            "{made:?}"
        );
    }
}

#[test]
fn a_member_sends_its_proof_and_the_token_only_to_a_client_that_has_proved_the_secret() {
    let (roll, listener) = listening_node();
    for made in ALL {
        let received: RollAnswer = std::thread::scope(|scope| {
            scope.spawn(|| {
                let token_for = &|_: &NodeId| Some("token".to_owned());
                let member = Respondent::Member { roll: &roll, cluster: "shop", token_for };
                answer(accept(&roll, &listener), &member, deadline())
            });

            let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let config = calling_roll(&Keys::generate(&roll.node)).unwrap();
            let mut session = Session::calling(Arc::new(socket), config).unwrap();
            session.handshake(deadline()).unwrap();
            let proof = proof(made, &roll, [Prover::Client, Prover::Server], &session);
            let call = RollCall { proof, node: roll.node.clone(), list: digest_of(&roll.peers) };
            session.send_query(&call, deadline()).unwrap()
        });
        assert_eq!(
            matches!(received, RollAnswer::Proved { .. }),
            made == Made::Properly,
            "{made:?}"
        );
    }
}
