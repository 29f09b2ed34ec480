//! Probes of servers that offer only one post-quantum key exchange. The system's OpenSSL is too old
//! for these, so the servers use rustls.

use std::sync::{Arc, Mutex};

use rustls::HandshakeKind::{self, Full, FullWithHelloRetryRequest};
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::pki_types::PrivateKeyDer;
use rustls::version::TLS13;
use rustls::{ServerConfig, ServerConnection};

use super::{Probed, node, probe_on};
use crate::support::polling::eventually;
use crate::support::stub_server::StubServer;

/// M6
#[test]
fn the_hybrid_of_browsers_is_up_and_another_post_quantum_exchange_is_an_error() {
    probe_with(kx_group::X25519MLKEM768).up("");
    for group in [kx_group::SECP256R1MLKEM768, kx_group::SECP384R1MLKEM1024, kx_group::MLKEM1024] {
        probe_with(group).error("quorate lacks");
    }
}

#[test]
fn a_server_that_gives_up_the_post_quantum_exchange_stays_up_and_needs_a_second_hello_once() {
    let (hybrid, classical) = (kx_group::X25519MLKEM768, kx_group::SECP384R1);
    let server = server_with(&[hybrid, hybrid, classical, classical, hybrid]);
    let context = node("");
    for expected in [Full, Full, FullWithHelloRetryRequest, Full, Full] {
        probe_on(&context, &check_of(&server)).up("");
        assert_eq!(eventually("the handshake is recorded", || server.all().pop()), expected);
    }
}

fn probe_with(group: &'static dyn SupportedKxGroup) -> Probed {
    probe_on(&node(""), &check_of(&server_with(&[group])))
}

fn check_of(server: &StubServer<HandshakeKind>) -> String {
    format!("tls: \"{}\", insecure: true", server.address)
}

/// Starts a server that has only the next of `groups` for each connection, and begins again after
/// the last.
fn server_with(groups: &[&'static dyn SupportedKxGroup]) -> StubServer<HandshakeKind> {
    let configs: Vec<_> = groups.iter().copied().map(config_with).collect();
    let configs = Mutex::new(configs.into_iter().cycle());
    StubServer::start(move |mut stream, record| {
        let mut tls = ServerConnection::new(configs.lock().unwrap().next()?).unwrap();
        // The probe may close the connection before the server has sent its tickets.
        let outcome = tls.complete_io(&mut stream);
        record.send(tls.handshake_kind()?).ok().and(outcome.ok().map(drop))
    })
}

fn config_with(group: &'static dyn SupportedKxGroup) -> Arc<ServerConfig> {
    let own = rcgen::generate_simple_self_signed(["shop.test".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let provider = CryptoProvider { kx_groups: vec![group], ..default_provider() };
    let builder = ServerConfig::builder_with_provider(provider.into());
    let builder = builder.with_protocol_versions(&[&TLS13]).unwrap().with_no_client_auth();
    Arc::new(builder.with_single_cert(vec![own.cert.der().clone()], key).unwrap())
}
