//! Trusted keys and the TLS configuration: version 1.3, a key on both sides, no resumption. A peer
//! is identified by its pinned public key; names and dates in certificates are ignored (R74).
//! Without resumption and early data, recorded traffic cannot be replayed.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::ring::{cipher_suite, default_provider, kx_group};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    InvalidMessage, OtherError, ServerConfig, SignatureScheme,
};
use webpki::ring::ED25519;

pub(crate) use crate::network::keys::KeyError;
pub use crate::network::keys::Keys;

use crate::network::keys::pin_of;
use quorate_config::wire::cluster_query;
use quorate_config::wire::codec::quoted;
use quorate_config::wire::join::PROTOCOL;
use quorate_config::wire::operator;
use quorate_config::wire::peer_link;
use quorate_config::wire::token::Seed;
use quorate_protocol::membership::Member;
use quorate_protocol::types::{NodeId, Pin};

/// The protocols that are open to callers that are no members. Each checks the caller itself.
const OF_ANYBODY: [&[u8]; 3] = [PROTOCOL, cluster_query::PROTOCOL, operator::PROTOCOL];

/// The trusted keys. They change with the document; the network ends sessions whose key is removed.
#[derive(Debug, Default)]
pub struct PinnedKeys(RwLock<Vec<(Pin, NodeId)>>);

impl PinnedKeys {
    /// Trusts exactly the keys of `members`. A node may be listed twice, and with several keys.
    pub fn set<'a>(&self, members: impl Iterator<Item = &'a Member>) {
        let with_name = |member: &'a Member| member.pins().map(|pin| (pin, member.id.clone()));
        let pins = members.flat_map(with_name).collect();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = pins;
    }

    /// The node to which that key belongs.
    pub fn holder(&self, pin: &Pin) -> Option<NodeId> {
        let pins = self.0.read().unwrap_or_else(PoisonError::into_inner);
        // All pins are compared, each in constant time, so the duration reveals nothing about the
        // list.
        let matching = pins.iter().filter(|(trusted, _)| is_same(trusted, pin));
        matching.fold(None, |_, (_, holder)| Some(holder.clone()))
    }

    /// The node to which the certificate belongs, and its pin. An unknown one is refused, with its
    /// pin in the reason.
    ///
    /// # Errors
    /// It is not a certificate, or its key is unknown.
    pub(crate) fn holder_of(
        &self,
        certificate: &CertificateDer<'_>,
    ) -> Result<(NodeId, Pin), Error> {
        let pin = pin_of(certificate)?;
        let holder = self.holder(&pin).ok_or_else(|| refusal(pin, ExpectedKey::AnyMember))?;
        Ok((holder, pin))
    }
}

fn is_same(one: &Pin, other: &Pin) -> bool {
    one.0.iter().zip(&other.0).fold(0, |all, (a, b)| all | (a ^ b)) == 0
}

/// A key that is pinned for no node, or not for the expected one.
#[derive(Debug)]
struct WrongKey {
    presented: Pin,
    wanted: ExpectedKey,
}

/// The key that the other side has to present.
#[derive(Clone, Debug)]
enum ExpectedKey {
    /// That of this node, which was called.
    Node(NodeId),
    AnyMember,
    /// One of those that a token names.
    OfToken(Vec<Seed>),
    /// One of those in an operator's key file.
    OfKeyFile(Vec<Pin>),
    /// Any key: the caller wants to join.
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

fn refusal(presented: Pin, wanted: ExpectedKey) -> Error {
    let wrong = WrongKey { presented, wanted };
    CertificateError::Other(OtherError(Arc::new(wrong))).into()
}

/// The key that the other side showed in place of the one that was wanted.
pub(crate) fn wrong_key(error: &Error) -> Option<Pin> {
    let Error::InvalidCertificate(CertificateError::Other(OtherError(reason))) = error else {
        return None;
    };
    reason.downcast_ref::<WrongKey>().map(|wrong| wrong.presented)
}

/// Whether the other side refused our key.
pub(crate) fn is_refusal_of_our_key(error: &Error) -> bool {
    use rustls::AlertDescription as Alert;
    const UNTRUSTED: [Alert; 4] =
        [Alert::CertificateUnknown, Alert::UnknownCA, Alert::BadCertificate, Alert::AccessDenied];
    matches!(error, Error::AlertReceived(alert) if UNTRUSTED.contains(alert))
}

/// A TLS error, for people.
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

/// The configuration for a connection to `wanted`.
pub fn dialing(
    keys: &Keys,
    trust: &Arc<PinnedKeys>,
    wanted: &NodeId,
) -> Result<Arc<ClientConfig>, Error> {
    caller(keys, PinVerifier::new(trust, ExpectedKey::Node(wanted.clone())))
}

/// The configuration for a connection to a member that a token names, in order to join.
pub fn joining(keys: &Keys, seeds: &[Seed]) -> Result<Arc<ClientConfig>, Error> {
    let mut config =
        caller(keys, PinVerifier::new(&Arc::default(), ExpectedKey::OfToken(seeds.to_vec())))?;
    Arc::make_mut(&mut config).alpn_protocols = vec![PROTOCOL.to_vec()];
    Ok(config)
}

/// The configuration for an operator's connection to a node with one of `pins`.
pub(crate) fn operating(keys: &Keys, pins: Vec<Pin>) -> Result<Arc<ClientConfig>, Error> {
    let mut config = caller(keys, PinVerifier::new(&Arc::default(), ExpectedKey::OfKeyFile(pins)))?;
    Arc::make_mut(&mut config).alpn_protocols = vec![operator::PROTOCOL.to_vec()];
    Ok(config)
}

/// The same configuration, but only for asking which cluster the other side belongs to.
pub(crate) fn for_asking(mut config: Arc<ClientConfig>) -> Arc<ClientConfig> {
    Arc::make_mut(&mut config).alpn_protocols = vec![cluster_query::PROTOCOL.to_vec()];
    config
}

/// The configuration for a connection to a node whose key is not yet known.
pub(crate) fn calling_any_key(keys: &Keys) -> Result<Arc<ClientConfig>, Error> {
    caller(keys, PinVerifier::new(&Arc::default(), ExpectedKey::Any))
}

fn caller(keys: &Keys, check: PinVerifier) -> Result<Arc<ClientConfig>, Error> {
    let provider = Arc::clone(&check.provider);
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(check))
        .with_client_auth_cert(keys.certificates(), keys.key())?;
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(Arc::new(config))
}

/// The configuration for incoming connections.
pub fn listening(keys: &Keys, trust: &Arc<PinnedKeys>) -> Result<Arc<ServerConfig>, Error> {
    called(keys, PinVerifier::new(trust, ExpectedKey::AnyMember))
}

/// The configurations for incoming connections: callers that want to join or only to ask may have
/// any key, all others need one of the document's.
#[derive(Debug)]
pub(crate) struct Listening {
    members: Arc<ServerConfig>,
    monitors: Arc<ServerConfig>,
    newcomers: Arc<ServerConfig>,
}

impl Listening {
    /// With this node's keys, for nodes that `trust` knows.
    pub(crate) fn new(keys: &Keys, trust: &Arc<PinnedKeys>) -> Result<Self, Error> {
        let mut newcomers = called(keys, PinVerifier::new(trust, ExpectedKey::Any))?;
        Arc::make_mut(&mut newcomers).alpn_protocols = OF_ANYBODY.map(<[u8]>::to_vec).to_vec();
        let members = listening(keys, trust)?;
        let mut monitors = Arc::clone(&members);
        Arc::make_mut(&mut monitors).alpn_protocols = vec![peer_link::PROTOCOL.to_vec()];
        Ok(Self { members, monitors, newcomers })
    }

    /// The configuration for a caller with this first message.
    pub(crate) fn answering(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        if hello.alpn().is_some_and(|mut names| names.any(|name| name == peer_link::PROTOCOL)) {
            return Arc::clone(&self.monitors);
        }
        let is_of_anybody = |name: &[u8]| OF_ANYBODY.contains(&name);
        let is_newcomer = hello.alpn().is_some_and(|mut names| names.any(is_of_anybody));
        Arc::clone(if is_newcomer { &self.newcomers } else { &self.members })
    }
}

fn called(keys: &Keys, check: PinVerifier) -> Result<Arc<ServerConfig>, Error> {
    let provider = Arc::clone(&check.provider);
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::new(check))
        .with_single_cert(keys.certificates(), keys.key())?;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// The server name that every connection requests; it is ignored.
pub(crate) fn server_name() -> ServerName<'static> {
    ServerName::try_from("quorate").expect("a plain word is a DNS name")
}

/// Checks the other side's key, and that it really holds it.
#[derive(Debug)]
struct PinVerifier {
    trust: Arc<PinnedKeys>,
    wanted: ExpectedKey,
    provider: Arc<CryptoProvider>,
}

impl PinVerifier {
    fn new(trust: &Arc<PinnedKeys>, wanted: ExpectedKey) -> Self {
        let provider = Arc::new(provider());
        Self { trust: Arc::clone(trust), wanted, provider }
    }

    fn key(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let pin = pin_of(certificate)?;
        let is_good = match &self.wanted {
            ExpectedKey::Node(wanted) => self.trust.holder(&pin).as_ref() == Some(wanted),
            ExpectedKey::AnyMember => self.trust.holder(&pin).is_some(),
            ExpectedKey::OfToken(seeds) => seeds.iter().any(|seed| seed.is(&pin)),
            ExpectedKey::OfKeyFile(pins) => pins.contains(&pin),
            ExpectedKey::Any => true,
        };
        if is_good { Ok(()) } else { Err(refusal(pin, self.wanted.clone())) }
    }

    fn signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }
}

/// One algorithm of each kind, since both ends are quorate. They are fast and free of side channels
/// even on processors without AES instructions, such as a Raspberry Pi's.
fn provider() -> CryptoProvider {
    static SIGNATURES: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
        all: &[ED25519],
        mapping: &[(SignatureScheme::ED25519, &[ED25519])],
    };
    CryptoProvider {
        cipher_suites: vec![cipher_suite::TLS13_CHACHA20_POLY1305_SHA256],
        kx_groups: vec![kx_group::X25519],
        signature_verification_algorithms: SIGNATURES,
        ..default_provider()
    }
}

/// TLS 1.2 is not offered; its signatures are refused nevertheless.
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
        self.key(end_entity).map(|()| ServerCertVerified::assertion())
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
        self.signature(message, certificate, signed)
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
        self.key(end_entity).map(|()| ClientCertVerified::assertion())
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
        self.signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}
