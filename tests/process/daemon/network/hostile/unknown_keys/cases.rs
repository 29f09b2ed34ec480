//! The clients without a valid key that the tests in the parent module run against a daemon, each
//! with the reason that the daemon must log.
//!
//! Some cases spell out TLS records. A record begins with its type (0x14 change cipher spec, 0x15
//! alert, 0x16 handshake), two bytes of version, and two bytes of length. A handshake message in a
//! record begins with its type (1 for `ClientHello`) and three bytes of length.

use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;

use quorate_network::tls::{self, Keys, PinnedKeys};
use quorate_protocol::types::NodeId;
use rcgen::{CertificateParams, CustomExtension, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection};

use crate::process::daemon::network::hostile::correct_replies::Actor;
use crate::process::daemon::network::hostile::session::id;
use crate::support::cluster::Cluster;

/// What a hostile client does with its connection.
pub(super) type Attack = Box<dyn Fn(&mut TcpStream, &TargetInfo)>;

/// A test case: a client without a valid key, and the reason for which the daemon must reject it.
pub(super) struct Stranger {
    /// The rule number and a short description of the case.
    pub(super) name: &'static str,
    /// The text that the daemon's log line about this client must contain. If it is empty, any
    /// reason is accepted.
    pub(super) expected: &'static str,
    pub(super) attack: Attack,
}

/// The public knowledge about the attacked daemon: its name and its public key.
pub(super) struct TargetInfo {
    target: NodeId,
    trust: Arc<PinnedKeys>,
}

impl TargetInfo {
    /// Collects what an outsider can know about the node `target` of `cluster`.
    pub(super) fn at(cluster: &Cluster, target: &str) -> Self {
        let actor = Actor::of(&cluster.nodes[0].state());
        let trust = Arc::new(PinnedKeys::default());
        trust.set(actor.members.iter());
        Self { target: id(target), trust }
    }

    /// Returns the TLS configuration of a client that calls itself `name` and has a newly generated
    /// key.
    pub(super) fn config(&self, name: &str) -> ClientConfig {
        let keys = Keys::generate(&id(name));
        let config = tls::dialing(&keys, &self.trust, &self.target);
        (*config.expect("the key is sound")).clone()
    }

    /// Returns the TLS configuration of a client whose certificate chain consists of `copies`
    /// copies of a self-signed certificate.
    fn config_with_certificate(
        &self,
        pair: &KeyPair,
        params: CertificateParams,
        copies: usize,
    ) -> ClientConfig {
        let certificate = params.self_signed(pair).expect("a key signs its own certificate");
        let chain: Vec<CertificateDer<'static>> = vec![certificate.der().clone(); copies];
        let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(pair.serialize_der()));
        let key =
            rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).expect("rcgen has made it");
        let certified = SingleCertAndKey::from(CertifiedKey::new(chain, key));

        let mut config = self.config("x");
        config.client_auth_cert_resolver = Arc::new(certified);
        config
    }
}

fn client(config: ClientConfig) -> ClientConnection {
    let name = "quorate".try_into().expect("it is a name");
    ClientConnection::new(Arc::new(config), name).expect("the configuration is sound")
}

/// Returns the first bytes that a TLS client sends, which contain its `ClientHello`.
pub(super) fn first_flight(config: ClientConfig) -> Vec<u8> {
    let mut bytes = Vec::new();
    client(config).write_tls(&mut bytes).expect("a vector takes everything");
    bytes
}

/// Runs the TLS handshake as far as the daemon allows.
fn handshake(stream: &mut TcpStream, config: ClientConfig) {
    let mut tls = client(config);
    // The first call runs the client's side of the handshake, and the second reads the daemon's
    // rejection. Errors are ignored, because the test checks the reason in the daemon's log.
    drop(tls.complete_io(stream));
    drop(tls.complete_io(stream));
}

/// Sends `bytes` and ignores errors, because the daemon may disconnect before the last byte.
pub(super) fn send(stream: &mut TcpStream, bytes: &[u8]) {
    drop(stream.write_all(bytes));
}

/// Returns a case that sends raw bytes. `name` and `expected` are the fields of `Stranger`.
fn raw_case(name: &'static str, expected: &'static str, bytes: Vec<u8>) -> Stranger {
    Stranger { name, expected, attack: Box::new(move |stream, _| send(stream, &bytes)) }
}

/// Returns a case that attempts a TLS handshake with the given configuration.
fn handshake_case(
    name: &'static str,
    expected: &'static str,
    config: impl Fn(&TargetInfo) -> ClientConfig + 'static,
) -> Stranger {
    Stranger {
        name,
        expected,
        attack: Box::new(move |stream, info| handshake(stream, config(info))),
    }
}

/// Returns the TLS records of a `ClientHello` with the protocol version 3.`version` and the given
/// encoded extensions.
fn client_hello(version: u8, extensions: &[u8]) -> Vec<u8> {
    let mut body = vec![3, version];
    // The 32 bytes of the client's random value.
    body.extend([7; 32]);
    // An empty session id (0), a list of two bytes with the cipher suite 0x1301, and a list of one
    // byte with the compression method "none".
    body.extend([0, 0, 2, 0x13, 1, 1, 0]);
    body.extend(u16::try_from(extensions.len()).expect("it fits").to_be_bytes());
    body.extend(extensions);

    // Prefix the body with the header of a handshake message: the type 1 (`ClientHello`), and the
    // body's length in three bytes.
    let mut message = vec![1];
    message.extend(&u32::try_from(body.len()).expect("it fits").to_be_bytes()[1..]);
    message.extend(body);

    // Split the message into handshake records, which hold at most 16 KiB each.
    let record = |part: &[u8]| {
        let length = u16::try_from(part.len()).expect("a record is small");
        [&[0x16, 3, 1][..], &length.to_be_bytes(), part].concat()
    };
    message.chunks(1 << 14).flat_map(record).collect()
}

/// The text that the daemon logs for a key that cluster.yaml does not list.
const UNKNOWN: &str = "unknown key: it presented SHA256:";

/// Returns the cases that send something other than a valid TLS 1.3 handshake (H03-H07).
pub(super) fn invalid_tls() -> Vec<Stranger> {
    const NO_TLS: &str = "it does not speak quorate (no TLS)";
    // The `signature_algorithms` extension (type 13), with Ed25519 (0x0807) as the only algorithm.
    // Every client sends this extension. Without it, the daemon rejects a hello before it checks
    // anything else.
    const SIGNATURES: [u8; 8] = [0, 13, 0, 4, 0, 2, 8, 7];

    // Each of these extensions has an unknown type and a length of zero.
    let unknown_extensions: Vec<u8> = (0x5000..0x5000 + 10_000_u16)
        .flat_map(|kind| [kind.to_be_bytes(), [0, 0]].concat())
        .collect();
    let extensions = [&SIGNATURES[..], &unknown_extensions].concat();

    // 0xff01 is the type of the `renegotiation_info` extension.
    let renegotiation = [&SIGNATURES[..], &[0xff, 1, 0, 1, 0]].concat();

    // Four handshake records of the maximum size, 0x4000 bytes. The first begins with the header of
    // a `ClientHello` that claims a length of 0xfffc bytes.
    let mut huge = [&[0x16, 3, 1, 0x40, 0][..], &[0; 0x4000]].concat().repeat(4);
    huge[5..9].copy_from_slice(&[1, 0, 0xff, 0xfc]);

    vec![
        raw_case("H03 HTTP", NO_TLS, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec()),
        raw_case("H03 SSH", NO_TLS, b"SSH-2.0-OpenSSH_9.9\r\n".to_vec()),
        raw_case("H03 SSLv2", NO_TLS, vec![0x80, 0x2e, 1, 0, 2, 0, 0x15, 0, 0, 0, 16]),
        raw_case("H03 noise", NO_TLS, vec![0xff; 70_000]),
        raw_case("H03 TLS 1.0", "SignatureAlgorithms", client_hello(1, &[])),
        raw_case("H03 TLS 1.2", "SupportedVersions", client_hello(3, &SIGNATURES)),
        raw_case("H06 renegotiation", "SupportedVersions", client_hello(3, &renegotiation)),
        raw_case("H05 10 000 extensions", "SupportedVersions", client_hello(3, &extensions)),
        raw_case("H05 a hello of 64 KiB", "message buffer full", huge),
        raw_case("H05 a record too large", "corrupt", vec![0x16, 3, 1, 0xff, 0xff]),
        raw_case("H07 empty records", "corrupt", [0x16, 3, 1, 0, 0].repeat(1_000)),
        raw_case(
            "H07 warnings",
            "got Alert when expecting Handshake",
            [0x15, 3, 3, 0, 2, 1, 90].repeat(1_000),
        ),
        raw_case("H07 cipher changes", "", [0x14, 3, 3, 0, 1, 1].repeat(1_000)),
    ]
}

/// Returns the cases that begin a valid handshake, and then abort it or send it in tiny pieces
/// (H04, H05).
pub(super) fn interrupted_handshakes() -> Vec<Stranger> {
    let closing = Stranger {
        name: "H04 close_notify after the hello",
        expected: "CloseNotify",
        attack: Box::new(|stream, info| {
            send(stream, &first_flight(info.config("x")));
            // An alert record with the warning `close_notify`.
            send(stream, &[0x15, 3, 3, 0, 2, 1, 0]);
            drop(stream.shutdown(Shutdown::Write));
        }),
    };

    let half = Stranger {
        name: "H04 the end inside the hello",
        expected: "closed by the other side",
        attack: Box::new(|stream, info| {
            let bytes = first_flight(info.config("x"));
            send(stream, &bytes[..bytes.len() / 2]);
            drop(stream.shutdown(Shutdown::Write));
        }),
    };

    let bytewise = Stranger {
        name: "H05 one byte at a time",
        expected: UNKNOWN,
        attack: Box::new(|stream, info| {
            stream.set_nodelay(true).expect("it is a socket");
            let mut config = info.config("x");
            config.max_fragment_size = Some(32);
            let mut tls = client(config);

            // Alternate between sending all pending output, one byte at a time, and reading the
            // reply.
            while tls.is_handshaking() || tls.wants_write() {
                let mut flight = Vec::new();
                while tls.wants_write() {
                    tls.write_tls(&mut flight).expect("a vector takes everything");
                }
                flight.chunks(1).for_each(|byte| send(stream, byte));
                if !tls.is_handshaking() {
                    return;
                }

                // The handshake is not finished, so read the daemon's next handshake messages.
                tls.read_tls(stream).expect("the daemon goes on until it sees the key");
                tls.process_new_packets().expect("its handshake is sound");
            }
        }),
    };

    vec![closing, half, bytewise]
}

/// Returns the cases with a missing or unknown key (H09).
pub(super) fn wrong_keys() -> Vec<Stranger> {
    let ed25519 = || KeyPair::generate_for(&PKCS_ED25519).expect("there are random bytes");
    vec![
        handshake_case("H09 no key", "peer sent no certificates", |info| {
            let mut config = info.config("x");
            config.client_auth_cert_resolver = Arc::new(NoKey);
            config
        }),
        handshake_case("H09 an unknown key", UNKNOWN, |info| info.config("x")),
        handshake_case("H09 the right name, another key", UNKNOWN, |info| info.config("bravo")),
        handshake_case("H09 expired", UNKNOWN, move |info| {
            let mut params = CertificateParams::default();
            params.not_after = rcgen::date_time_ymd(1999, 12, 31);
            info.config_with_certificate(&ed25519(), params, 1)
        }),
        handshake_case("H09 a certificate of 20 kB", UNKNOWN, move |info| {
            let mut params = CertificateParams::default();
            let filling =
                CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 99], vec![7; 20_000]);
            params.custom_extensions.push(filling);
            info.config_with_certificate(&ed25519(), params, 1)
        }),
        handshake_case("H09 a chain of 200", UNKNOWN, move |info| {
            info.config_with_certificate(&ed25519(), CertificateParams::default(), 200)
        }),
        handshake_case("H09 a key of another kind", "", move |info| {
            let pair =
                KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("the provider has P-256");
            info.config_with_certificate(&pair, CertificateParams::default(), 1)
        }),
    ]
}

/// A resolver that makes the client present no certificate.
#[derive(Debug)]
struct NoKey;

impl rustls::client::ResolvesClientCert for NoKey {
    fn resolve(&self, _: &[&[u8]], _: &[rustls::SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}
