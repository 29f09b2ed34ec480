//! The post-quantum key exchange of probes. The system's OpenSSL is too old for it, so the servers
//! use rustls.

use std::sync::atomic::{AtomicU16, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use rustix::process::geteuid;
use rustls::HandshakeKind::{self, Full, FullWithHelloRetryRequest};
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::pki_types::PrivateKeyDer;
use rustls::version::TLS13;
use rustls::{NamedGroup, ServerConfig, ServerConnection};

use super::{Probed, node, probe_on};
use crate::lab::support::network::Network;
use crate::support::polling::eventually;
use crate::support::skipping::skip;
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

#[test]
fn a_server_that_cannot_read_a_long_hello_fails_once_and_is_up_after_an_outage() {
    // The server hangs up on a long hello, and during its outage on every hello.
    let limit = Arc::new(AtomicU16::new(1000));
    let server = server_with_limit(Arc::clone(&limit));
    let context = node("");
    let probe = || probe_on(&context, &check_of(&server));

    probe().down("TLS handshake");
    probe().up("");
    probe().up("");

    limit.store(0, Relaxed);
    for _ in 0..3 {
        probe().down("TLS handshake");
    }
    limit.store(1000, Relaxed);
    probe().up("");
}

#[test]
fn a_server_that_got_the_short_hello_gets_the_long_one_when_it_demands_it() {
    let (hybrid, classical) = (kx_group::X25519MLKEM768, kx_group::SECP384R1);
    // A refused probe makes a second connection, to find out why.
    let lacking = kx_group::MLKEM1024;
    let server = server_with(&[lacking, lacking, classical, hybrid, hybrid, hybrid]);
    let context = node("");
    let probe = || probe_on(&context, &check_of(&server));

    probe().error("quorate lacks");
    probe().up("");
    probe().error("quorate lacks");
    probe().up("");
}

#[test]
fn a_broken_connection_does_not_take_the_post_quantum_exchange_from_a_server_that_had_it() {
    let limit = Arc::new(AtomicU16::new(u16::MAX));
    let server = server_with_limit(Arc::clone(&limit));
    let context = node("");
    for failures in [0, 1, 2] {
        limit.store(0, Relaxed);
        for _ in 0..failures {
            probe_on(&context, &check_of(&server)).down("TLS handshake");
        }

        limit.store(u16::MAX, Relaxed);
        probe_on(&context, &check_of(&server)).up("");
        let group = eventually("the handshake is recorded", || server.all().pop());
        assert_eq!(group, NamedGroup::X25519MLKEM768);
    }
}

#[test]
fn the_long_hello_passes_a_link_that_drops_large_packets_on_the_way_to_the_server() {
    if !geteuid().is_root() {
        return skip("only root can enter a network namespace");
    }
    let Some(network) = Network::of(2) else { return };
    network.narrow(0, 1, 1000);
    let config = config_with(&[kx_group::X25519MLKEM768]);
    let server = StubServer::<()>::on(network.listener(1), move |mut stream, _| {
        let mut tls = ServerConnection::new(Arc::clone(&config)).unwrap();
        tls.complete_io(&mut stream).ok().map(drop)
    });
    network.within(0, || probe_on(&node(""), &check_of(&server))).up("");
}

/// Starts a server that hangs up if a hello has more bytes than `limit`. It records the group of
/// each complete handshake.
fn server_with_limit(limit: Arc<AtomicU16>) -> StubServer<NamedGroup> {
    let config = config_with(&[kx_group::X25519MLKEM768, kx_group::SECP384R1]);
    StubServer::start(move |mut stream, record| {
        let mut header = [0; 5];
        stream.peek(&mut header).ok()?;
        if u16::from_be_bytes([header[3], header[4]]) > limit.load(Relaxed) {
            return None;
        }

        let mut tls = ServerConnection::new(Arc::clone(&config)).unwrap();
        let outcome = tls.complete_io(&mut stream);
        let group = tls.negotiated_key_exchange_group().filter(|_| !tls.is_handshaking())?;
        record.send(group.name()).ok().and(outcome.ok().map(drop))
    })
}

fn probe_with(group: &'static dyn SupportedKxGroup) -> Probed {
    probe_on(&node(""), &check_of(&server_with(&[group])))
}

fn check_of<T>(server: &StubServer<T>) -> String {
    format!("tls: \"{}\", insecure: true", server.address)
}

/// Starts a server that has only the next of `groups` for each connection, and begins again after
/// the last.
fn server_with(groups: &[&'static dyn SupportedKxGroup]) -> StubServer<HandshakeKind> {
    let configs: Vec<_> = groups.chunks(1).map(config_with).collect();
    let configs = Mutex::new(configs.into_iter().cycle());
    StubServer::start(move |mut stream, record| {
        let mut tls = ServerConnection::new(configs.lock().unwrap().next()?).unwrap();
        // The probe may close the connection before the server has sent its tickets.
        let outcome = tls.complete_io(&mut stream);
        record.send(tls.handshake_kind()?).ok().and(outcome.ok().map(drop))
    })
}

fn config_with(groups: &[&'static dyn SupportedKxGroup]) -> Arc<ServerConfig> {
    let own = rcgen::generate_simple_self_signed(["shop.test".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let provider = CryptoProvider { kx_groups: groups.to_vec(), ..default_provider() };
    let builder = ServerConfig::builder_with_provider(provider.into());
    let builder = builder.with_protocol_versions(&[&TLS13]).unwrap().with_no_client_auth();
    Arc::new(builder.with_single_cert(vec![own.cert.der().clone()], key).unwrap())
}
