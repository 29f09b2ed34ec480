//! The TLS configuration, and the set of trusted keys.
//!
//! All connections use TLS 1.3 with mutual authentication. A peer is identified by its *pin*, the
//! hash of its public key. The names and dates in certificates are ignored (R74). Session
//! resumption and early data are disabled, so recorded traffic cannot be replayed.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use quorate_protocol::membership::Member;
use quorate_protocol::types::{NodeId, Pin};
use quorate_wire::codec::quoted;
use quorate_wire::token::Seed;
use quorate_wire::{cluster_query, join, operator, peer_link, roll_call};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::{cipher_suite, default_provider, kx_group};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    InvalidMessage, OtherError, ServerConfig, SignatureScheme,
};
use webpki::aws_lc_rs::ED25519;

pub use crate::keys::KeyError;
pub use crate::keys::Keys;

use crate::keys::pin_of;

/// The ALPN protocols that clients may use without being members. TLS accepts any key for these,
/// and the handler of each protocol authorizes the client itself.
const OPEN_PROTOCOLS: [&[u8]; 4] =
    [join::PROTOCOL, roll_call::PROTOCOL, cluster_query::PROTOCOL, operator::PROTOCOL];

/// The keys that this node trusts, each with the name of its node. The set follows cluster.yaml.
/// When a key is removed, the network closes the sessions that use it.
#[derive(Debug, Default)]
pub struct PinnedKeys(RwLock<Vec<(Pin, NodeId)>>);

impl PinnedKeys {
    /// Replaces the trusted keys with the keys of `members`. A node may be listed twice, and may
    /// have several keys.
    pub fn set<'a>(&self, members: impl Iterator<Item = &'a Member>) {
        let with_name = |member: &'a Member| member.pins().map(|pin| (pin, member.id.clone()));
        let pins = members.flat_map(with_name).collect();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = pins;
    }

    /// Returns the node that the key `pin` belongs to. If several nodes have that key, the last one
    /// wins.
    pub fn owner(&self, pin: &Pin) -> Option<NodeId> {
        let pins = self.0.read().unwrap_or_else(PoisonError::into_inner);
        // Compare against every pin, each in constant time, so that the timing reveals nothing
        // about the list. The loop therefore does not stop at a match.
        let mut last_owner = None;
        for (trusted, owner) in pins.iter() {
            if constant_time_eq(trusted, pin) {
                last_owner = Some(owner.clone());
            }
        }
        last_owner
    }

    /// Returns the node that the key in `certificate` belongs to, and the pin of that key.
    ///
    /// # Errors
    /// Fails if the certificate cannot be parsed, or if its key is unknown. In the second case the
    /// error contains the pin.
    pub(crate) fn owner_of(
        &self,
        certificate: &CertificateDer<'_>,
    ) -> Result<(NodeId, Pin), Error> {
        let pin = pin_of(certificate)?;
        let owner = self.owner(&pin).ok_or_else(|| wrong_key_error(pin, ExpectedKey::AnyMember))?;
        Ok((owner, pin))
    }
}

/// Compares two pins in a time that does not depend on where they differ.
fn constant_time_eq(one: &Pin, other: &Pin) -> bool {
    let differing_bits = one.0.iter().zip(&other.0).fold(0, |bits, (a, b)| bits | (a ^ b));
    differing_bits == 0
}

/// The error for a key that belongs to no node, or to a different node than expected.
#[derive(Debug)]
struct WrongKey {
    presented: Pin,
    wanted: ExpectedKey,
}

/// The key that the other side has to present.
#[derive(Clone, Debug)]
enum ExpectedKey {
    /// The key of the specific node that was dialed.
    Node(NodeId),
    /// The key of any member.
    AnyMember,
    /// The key of any of the members that a join token lists.
    OfToken(Vec<Seed>),
    /// Any of the node keys that an operator's key file lists.
    OfKeyFile(Vec<Pin>),
    /// Any key at all, for example that of a node that wants to join.
    Any,
}

impl fmt::Display for WrongKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.wanted {
            ExpectedKey::Node(node) => write!(
                f,
                "wrong key: it presented SHA256:{}, which cluster.yaml does not list for {node}",
                self.presented
            ),
            ExpectedKey::OfToken(_) => write!(
                f,
                "wrong key: it presented SHA256:{}, which the token does not name: another machine \
                 answers there, or the member has a new key",
                self.presented
            ),
            ExpectedKey::OfKeyFile(_) => write!(
                f,
                "it presented SHA256:{}, which the key file does not list for it. If the node is \
                 new or has a new key, run `quorate operator update` with another node as --host",
                self.presented
            ),
            ExpectedKey::AnyMember | ExpectedKey::Any => write!(
                f,
                "unknown key: it presented SHA256:{}, which is not in cluster.yaml",
                self.presented
            ),
        }
    }
}

impl std::error::Error for WrongKey {}

fn wrong_key_error(presented: Pin, wanted: ExpectedKey) -> Error {
    let wrong_key = WrongKey { presented, wanted };
    CertificateError::Other(OtherError(Arc::new(wrong_key))).into()
}

/// If `error` reports an unexpected key, returns the pin of the key that the other side presented.
pub(crate) fn wrong_key(error: &Error) -> Option<Pin> {
    let Error::InvalidCertificate(CertificateError::Other(OtherError(reason))) = error else {
        return None;
    };
    reason.downcast_ref::<WrongKey>().map(|wrong_key| wrong_key.presented)
}

/// Returns whether `error` is an alert with which the other side has rejected our key.
pub(crate) fn is_refusal_of_our_key(error: &Error) -> bool {
    use rustls::AlertDescription as Alert;
    const UNTRUSTED: [Alert; 4] =
        [Alert::CertificateUnknown, Alert::UnknownCA, Alert::BadCertificate, Alert::AccessDenied];
    matches!(error, Error::AlertReceived(alert) if UNTRUSTED.contains(alert))
}

/// Returns a message that describes a TLS error to an operator.
pub(crate) fn in_words(error: &Error) -> String {
    if let Error::InvalidCertificate(CertificateError::Other(reason)) = error {
        reason.to_string()
    } else if matches!(error, Error::InvalidMessage(InvalidMessage::InvalidContentType)) {
        "it does not speak quorate (no TLS)".into()
    } else if is_refusal_of_our_key(error) {
        "it does not trust this node's key; does its cluster.yaml list this node's `key`?".into()
    } else {
        quoted(error)
    }
}

/// Returns the client configuration for a connection to the member `wanted`.
pub fn dialing(
    keys: &Keys,
    trust: &Arc<PinnedKeys>,
    wanted: &NodeId,
) -> Result<Arc<ClientConfig>, Error> {
    client_config(keys, PinVerifier::new(trust, ExpectedKey::Node(wanted.clone())))
}

/// Returns the client configuration for a join request. The server must be one of the `seeds`, the
/// members that the join token lists.
pub fn joining(keys: &Keys, seeds: &[Seed]) -> Result<Arc<ClientConfig>, Error> {
    // Only the token decides which keys are accepted, so the set of trusted members is empty.
    let mut config = client_config(
        keys,
        PinVerifier::new(&Arc::default(), ExpectedKey::OfToken(seeds.to_vec())),
    )?;
    Arc::make_mut(&mut config).alpn_protocols = vec![join::PROTOCOL.to_vec()];
    Ok(config)
}

/// Returns the client configuration for a remote operator. The server must have one of the keys in
/// `pins`.
pub(crate) fn operating(keys: &Keys, pins: Vec<Pin>) -> Result<Arc<ClientConfig>, Error> {
    let mut config =
        client_config(keys, PinVerifier::new(&Arc::default(), ExpectedKey::OfKeyFile(pins)))?;
    Arc::make_mut(&mut config).alpn_protocols = vec![operator::PROTOCOL.to_vec()];
    Ok(config)
}

/// Changes `config` to request the protocol for cluster queries, which ask a node which cluster it
/// belongs to.
pub(crate) fn for_cluster_query(mut config: Arc<ClientConfig>) -> Arc<ClientConfig> {
    Arc::make_mut(&mut config).alpn_protocols = vec![cluster_query::PROTOCOL.to_vec()];
    config
}

/// Returns a client configuration that accepts any server key. The caller has to check the key
/// after the handshake.
pub(crate) fn calling_any_key(keys: &Keys) -> Result<Arc<ClientConfig>, Error> {
    client_config(keys, PinVerifier::new(&Arc::default(), ExpectedKey::Any))
}

/// Returns the client configuration for a roll call, in which the server proves a secret instead of
/// a known key.
pub fn calling_roll(keys: &Keys) -> Result<Arc<ClientConfig>, Error> {
    let mut config = calling_any_key(keys)?;
    Arc::make_mut(&mut config).alpn_protocols = vec![roll_call::PROTOCOL.to_vec()];
    Ok(config)
}

fn client_config(keys: &Keys, verifier: PinVerifier) -> Result<Arc<ClientConfig>, Error> {
    let provider = Arc::clone(&verifier.provider);
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        // rustls calls any custom verifier "dangerous". This one checks pins instead of certificate
        // chains.
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_auth_cert(keys.certificates(), keys.key())?;

    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(Arc::new(config))
}

/// Returns the server configuration for incoming connections from members.
pub fn listening(keys: &Keys, trust: &Arc<PinnedKeys>) -> Result<Arc<ServerConfig>, Error> {
    server_config(keys, PinVerifier::new(trust, ExpectedKey::AnyMember))
}

/// The server configurations for incoming connections. The client selects one by ALPN.
#[derive(Debug)]
pub struct Listening {
    /// For election sessions, which carry heartbeats and votes. Requires a key that cluster.yaml
    /// lists.
    members: Arc<ServerConfig>,
    /// For monitoring sessions. Requires a key that cluster.yaml lists.
    monitors: Arc<ServerConfig>,
    /// For join requests, roll calls, cluster queries and remote operators. Accepts any key.
    newcomers: Arc<ServerConfig>,
}

impl Listening {
    /// Creates the configurations, which present `keys` and recognize the members in `trust`.
    pub fn new(keys: &Keys, trust: &Arc<PinnedKeys>) -> Result<Self, Error> {
        let mut newcomers = server_config(keys, PinVerifier::new(trust, ExpectedKey::Any))?;
        Arc::make_mut(&mut newcomers).alpn_protocols = OPEN_PROTOCOLS.map(<[u8]>::to_vec).to_vec();

        let members = listening(keys, trust)?;
        let mut monitors = Arc::clone(&members);
        Arc::make_mut(&mut monitors).alpn_protocols = vec![peer_link::PROTOCOL.to_vec()];

        Ok(Self { members, monitors, newcomers })
    }

    /// Returns the configuration for the protocol that the client requests in `hello`.
    pub(crate) fn answering(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        if hello.alpn().is_some_and(|mut names| names.any(|name| name == peer_link::PROTOCOL)) {
            return Arc::clone(&self.monitors);
        }

        let is_open_protocol = |name: &[u8]| OPEN_PROTOCOLS.contains(&name);
        let is_newcomer = hello.alpn().is_some_and(|mut names| names.any(is_open_protocol));
        Arc::clone(if is_newcomer { &self.newcomers } else { &self.members })
    }
}

/// Returns whether `hello` opens the election session of a member. Other TLS clients offer more
/// than one signature scheme, and all other sessions of quorate name a protocol.
pub fn is_from_member(hello: &ClientHello<'_>) -> bool {
    hello.signature_schemes() == [SignatureScheme::ED25519] && hello.alpn().is_none()
}

fn server_config(keys: &Keys, verifier: PinVerifier) -> Result<Arc<ServerConfig>, Error> {
    let provider = Arc::clone(&verifier.provider);
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_single_cert(keys.certificates(), keys.key())?;

    // Disable session resumption.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// Returns the server name for all outgoing connections. rustls requires a name, but no side checks
/// it.
pub(crate) fn server_name() -> ServerName<'static> {
    ServerName::try_from("quorate").expect("a plain word is a DNS name")
}

/// A certificate verifier that checks the other side's public key against the expected pins, and
/// verifies the handshake signature.
#[derive(Debug)]
struct PinVerifier {
    /// The members' keys. They are consulted only if `wanted` is `Node` or `AnyMember`.
    trust: Arc<PinnedKeys>,
    wanted: ExpectedKey,
    provider: Arc<CryptoProvider>,
}

impl PinVerifier {
    fn new(trust: &Arc<PinnedKeys>, wanted: ExpectedKey) -> Self {
        let provider = Arc::new(provider());
        Self { trust: Arc::clone(trust), wanted, provider }
    }

    fn verify_key(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let pin = pin_of(certificate)?;
        let is_expected = match &self.wanted {
            ExpectedKey::Node(wanted) => self.trust.owner(&pin).as_ref() == Some(wanted),
            ExpectedKey::AnyMember => self.trust.owner(&pin).is_some(),
            ExpectedKey::OfToken(seeds) => seeds.iter().any(|seed| seed.is(&pin)),
            ExpectedKey::OfKeyFile(pins) => pins.contains(&pin),
            ExpectedKey::Any => true,
        };

        if is_expected { Ok(()) } else { Err(wrong_key_error(pin, self.wanted.clone())) }
    }

    fn verify_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }
}

/// Returns a crypto provider with a single algorithm of each kind, which is enough because both
/// ends run quorate.
///
/// These algorithms are fast and free of side channels even on processors without AES instructions,
/// such as that of a Raspberry Pi.
///
/// The key exchange resists a quantum computer. The previous release has only X25519. The first
/// hello has a key share for that too, so it costs no further round trip (`hybrid_component` in the
/// documentation of rustls).
fn provider() -> CryptoProvider {
    static SIGNATURES: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
        all: &[ED25519],
        mapping: &[(SignatureScheme::ED25519, &[ED25519])],
    };

    CryptoProvider {
        cipher_suites: vec![cipher_suite::TLS13_CHACHA20_POLY1305_SHA256],
        kx_groups: vec![kx_group::X25519MLKEM768, kx_group::X25519],
        signature_verification_algorithms: SIGNATURES,
        ..default_provider()
    }
}

/// Returns the error for a TLS 1.2 signature. TLS 1.2 is never offered, so this is only a
/// safeguard.
fn no_tls12() -> Error {
    Error::General("TLS 1.2 is not supported".into())
}

impl ServerCertVerifier for PinVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_key(end_entity).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

impl ClientCertVerifier for PinVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify_key(end_entity).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}
