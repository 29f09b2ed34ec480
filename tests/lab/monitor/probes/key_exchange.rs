//! Probes of servers that offer only one post-quantum key exchange. The system's OpenSSL is too old
//! for these, so the servers use rustls.

use std::net::TcpListener;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::pki_types::PrivateKeyDer;
use rustls::version::TLS13;
use rustls::{ServerConfig, ServerConnection};

use super::{Probed, node, probe_on};
use crate::support::stub_server::StubServer;

/// M6
#[test]
fn the_hybrid_of_browsers_is_up_and_another_post_quantum_exchange_is_an_error() {
    probe_with(kx_group::X25519MLKEM768).up("");
    for group in [kx_group::SECP256R1MLKEM768, kx_group::SECP384R1MLKEM1024, kx_group::MLKEM1024] {
        probe_with(group).error("quorate lacks");
    }
}

fn probe_with(group: &'static dyn SupportedKxGroup) -> Probed {
    let own = rcgen::generate_simple_self_signed(["shop.test".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let provider = CryptoProvider { kx_groups: vec![group], ..default_provider() };
    let builder = ServerConfig::builder_with_provider(provider.into());
    let builder = builder.with_protocol_versions(&[&TLS13]).unwrap().with_no_client_auth();
    let config = Arc::new(builder.with_single_cert(vec![own.cert.der().clone()], key).unwrap());

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = StubServer::<()>::on(listener, move |mut stream, _| {
        let mut tls = ServerConnection::new(Arc::clone(&config)).unwrap();
        tls.complete_io(&mut stream).ok().map(drop)
    });
    probe_on(&node(""), &format!("tls: \"{}\", insecure: true", server.address))
}
