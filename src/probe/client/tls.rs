//! The TLS 1.2 and 1.3 client for probe targets and alert services. It decides which server
//! certificates are trusted, and turns TLS errors into readable messages.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_protocol::types::Hash;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{AlertDescription, CertificateError, CipherSuite, ClientConfig, ClientConnection};
use rustls::{DigitallySignedStruct, Error, OtherError, SignatureScheme, SupportedCipherSuite};

use super::certificate::{self, Certificate};
use super::key_shares::KeyShares;
use super::trust::{self, CachedAlgorithm, ChainEnd, KnownSignatures, Roots, Verification};
use super::{Client, ClientError, FailedAttempt};
use crate::settings::secret::Secret;

/// The advice that an error message gives the operator if this client does not support a server's
/// TLS.
pub(super) const WAY_OUT: &str = "use a plain `tcp` check, or a `command` with check_http";

/// The signature schemes that are offered only with the setting `insecure`, which skips the
/// verification. They are P-521, ML-DSA, Ed448, RSA-PSS keys and SHA-1 (IANA's registry "TLS
/// SignatureScheme").
///
/// rustls could verify P-521 and ML-DSA. But a server with two certificates would then present the
/// one with such a key, which `pin`, `ca` or the system's roots may not accept.
const RARE_SCHEMES: [u16; 10] =
    [0x0603, 0x0904, 0x0905, 0x0906, 0x0808, 0x0809, 0x080a, 0x080b, 0x0201, 0x0203];

/// Creates the TLS state for a connection to `host` that offers `protocols` by ALPN. Also returns
/// the verifier, which describes the server's certificates after the handshake.
pub(super) fn connection(
    client: Client<'_>,
    host: &str,
    protocols: &[&str],
    key_shares: KeyShares,
) -> Result<(ClientConnection, Arc<ServerVerifier>), ClientError> {
    let unusable = |error: Error| ClientError::local(format!("cannot set up TLS: {error}"));

    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    // Prefer AES-128 with SHA-256, as browsers do. Processors compute SHA-256 faster than SHA-384.
    let preferred = |it: &SupportedCipherSuite| it.suite() == CipherSuite::TLS13_AES_128_GCM_SHA256;
    let index = provider.cipher_suites.iter().position(preferred).unwrap_or_default();
    provider.cipher_suites.swap(0, index);
    provider.kx_groups.retain(|group| key_shares.offers(*group));
    let provider = Arc::new(provider);

    let trust = trust(client)?;
    let key = match client.transport.identity() {
        Some((chain, key)) => Some(Arc::new(identity(client, &provider, chain, key)?)),
        None => None,
    };
    let verifier = Arc::new(ServerVerifier {
        trust,
        own: Arc::new(ClientIdentity { key, was_requested: false.into() }),
        now: client.context.now().0 / 1000,
        algorithms: provider.signature_verification_algorithms,
        known: client.context.signatures.clone(),
        presented: OnceLock::new(),
    });

    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(unusable)?
        .dangerous()
        .with_custom_certificate_verifier(verifier.clone())
        .with_client_cert_resolver(verifier.own.clone());
    // Disable session resumption, so that the server presents its certificate every time.
    config.resumption = Resumption::disabled();
    config.kx_selector = key_shares.selector();
    config.alpn_protocols = protocols.iter().map(|it| it.as_bytes().to_vec()).collect();

    let name = client.transport.sni.as_deref().unwrap_or(host).trim_end_matches('.');
    let name = ServerName::try_from(name.to_owned()).map_err(|_| {
        ClientError::local(format!("quorate's TLS does not accept the name {name}; set `sni`"))
    })?;
    Ok((ClientConnection::new(config.into(), name).map_err(unusable)?, verifier))
}

/// Returns the schemes of `algorithms` without the [`RARE_SCHEMES`].
fn common_schemes(algorithms: &WebPkiSupportedAlgorithms) -> Vec<SignatureScheme> {
    let mut schemes = algorithms.supported_schemes();
    schemes.retain(|scheme| !RARE_SCHEMES.contains(&u16::from(*scheme)));
    schemes
}

/// Loads the client certificate and its key, and checks that they belong together. The equivalent
/// check in rustls is not used, because it rejects X.509 version 1 certificates, which servers
/// accept.
fn identity(
    client: Client<'_>,
    provider: &CryptoProvider,
    chain: &Secret,
    key: &Secret,
) -> Result<CertifiedKey, ClientError> {
    let read = |secret| client.context.reveal(secret).map_err(ClientError::local);
    let key = PrivateKeyDer::from_pem_slice(read(key)?.as_bytes()).map_err(|_| {
        ClientError::local("`client_key` has no key; it must be PEM, without a passphrase")
    })?;
    let schemes = common_schemes(&provider.signature_verification_algorithms);
    let key = provider.key_provider.load_private_key(key).ok();
    let key = key.filter(|key| key.choose_scheme(&schemes).is_some()).ok_or_else(|| {
        ClientError::local(
            "`client_key` must be RSA of 2,048 bits or more, P-256, P-384 or Ed25519",
        )
    })?;

    let chain = read(chain)?;
    let chain: Vec<_> =
        CertificateDer::pem_slice_iter(chain.as_bytes()).map_while(Result::ok).collect();
    let leaf = chain.first().and_then(|der| Certificate::parse(der));
    let leaf = leaf.ok_or_else(|| ClientError::local("`client_cert` contains no certificate"))?;

    if key.public_key().is_some_and(|public| *public != *leaf.key()) {
        return Err(ClientError::local("`client_key` is not the key of `client_cert`"));
    }
    Ok(CertifiedKey::new(chain, key))
}

/// The client certificate, if any, that is presented when the server requests one.
#[derive(Debug)]
pub(super) struct ClientIdentity {
    key: Option<Arc<CertifiedKey>>,
    /// Whether the server has requested a client certificate.
    pub(super) was_requested: AtomicBool,
}

impl ResolvesClientCert for ClientIdentity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.was_requested.store(true, Ordering::Relaxed);
        self.key.clone()
    }

    fn has_certs(&self) -> bool {
        self.key.is_some()
    }
}

/// The rule by which a server's certificate is accepted.
#[derive(Debug)]
enum Trust {
    /// The certificate must chain to one of these roots.
    Roots(Arc<Roots>),
    /// The certificate must have one of these hashes.
    Pins(Vec<Hash>),
    /// Every certificate is accepted (`insecure`).
    Any,
}

/// Returns the rule for accepting certificates that the client's settings select. Without
/// `insecure`, `pin` and `ca`, the system's roots are trusted.
fn trust(Client { context, transport, .. }: Client<'_>) -> Result<Trust, ClientError> {
    if transport.is_insecure {
        return Ok(Trust::Any);
    }
    if !transport.pins.is_empty() {
        return Ok(Trust::Pins(transport.pins.clone()));
    }

    let Some(ca) = &transport.ca else { return context.roots().map(Trust::Roots) };
    let mut roots = Roots::parse(&context.reveal(ca).map_err(ClientError::local)?)
        .ok_or_else(|| ClientError::local("`ca` contains no certificate; it must be PEM"))?;
    roots.is_private = true;
    Ok(Trust::Roots(roots.into()))
}

/// Verifies the server's certificates for one connection. It records their details even if it
/// rejects them.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    trust: Trust,
    /// The client certificate of this connection.
    pub(super) own: Arc<ClientIdentity>,
    /// The current time according to the cluster, in seconds since 1970. This machine's own clock
    /// is not used, because it may be wrong (M14).
    now: u64,
    algorithms: WebPkiSupportedAlgorithms,
    /// The cache of certificate signatures that earlier connections have verified.
    known: Arc<KnownSignatures>,
    /// The details of the server's certificates, once they have arrived.
    pub(super) presented: OnceLock<PresentedChain>,
}

/// The details of the certificates that a server has sent.
#[derive(Debug)]
pub(super) struct PresentedChain {
    /// The hash of the leaf certificate.
    pub(super) hash: Hash,
    /// The expiry time of each certificate, starting with the leaf.
    pub(super) expiries: Vec<u64>,
    /// The expiry of the chain as a whole, if it was accepted.
    pub(super) end: Option<ChainEnd>,
}

impl ServerVerifier {
    /// Verifies the server's chain, and returns its expiry. With the setting `pin` or `insecure`, a
    /// certificate may be accepted although its dates cannot be parsed. The result is then
    /// `Ok(None)`.
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
    ) -> Result<Option<ChainEnd>, ClientError> {
        match &self.trust {
            Trust::Roots(roots) => {
                // Wrap each algorithm, so that it skips the signatures that have been verified
                // before.
                let mut cached = Vec::new();
                for &algorithm in self.algorithms.all {
                    cached.push(CachedAlgorithm { algorithm, known: &self.known });
                }
                let algorithms = &Vec::from_iter(cached.iter().map(|it| it as _));
                let verification = Verification { roots, leaf, others, algorithms, now: self.now };
                verification.run(name).map(Some)
            }
            Trust::Pins(pins) if !pins.contains(&certificate::hash(leaf)) => {
                Err(ClientError::remote("the certificate does not match `pin`"))
            }
            Trust::Pins(_) | Trust::Any => {
                Ok(Certificate::parse(leaf).map(|it| ChainEnd::leaf(it.validity())))
            }
        }
    }

    /// Verifies the server's handshake signature. `is_signed_by` returns whether the signature is
    /// valid for a given public key.
    ///
    /// The setting `insecure` accepts any certificate, so the signature would prove nothing, and is
    /// not checked. This also lets `insecure` work with devices that have short or unusual keys.
    fn verify_signature(
        &self,
        leaf: &[u8],
        is_signed_by: &dyn Fn(&[u8]) -> bool,
    ) -> Result<HandshakeSignatureValid, Error> {
        if matches!(self.trust, Trust::Any) {
            return Ok(HandshakeSignatureValid::assertion());
        }

        let key = Certificate::parse(leaf).map(|leaf| leaf.key());
        if key.is_some_and(is_signed_by) {
            return Ok(HandshakeSignatureValid::assertion());
        }

        // Do not blame the server if the verification failed because quorate cannot use the key.
        if key.is_none_or(certificate::is_unsupported_rsa) {
            return Err(refusal(ClientError::limit(
                "quorate cannot verify the server's key, such as RSA of less than 2,048 bits",
                "`insecure` accepts it",
            )));
        }
        Err(refusal(ClientError::remote("the server's signature is wrong")))
    }
}

/// Wraps `reason` in a rustls error, from which [`explain`] extracts it again.
fn refusal(reason: ClientError) -> Error {
    CertificateError::Other(OtherError(Arc::new(reason))).into()
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        _machine_time: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let hash = certificate::hash(leaf);
        let expiries: Vec<_> =
            [leaf].into_iter().chain(others).map_while(|it| certificate::expiry(it)).collect();
        let verdict = self.verify(leaf, others, name);
        let end = verdict.clone().unwrap_or_default();

        self.presented.get_or_init(|| PresentedChain { hash, expiries, end });
        verdict.map(|_| ServerCertVerified::assertion()).map_err(refusal)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // In TLS 1.2, one signature scheme can stand for several algorithms.
        let mapping = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        self.verify_signature(leaf, &|key| {
            mapping.is_some_and(|(_, algorithms)| {
                trust::is_signed(key, algorithms, message, signed.signature())
            })
        })
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(leaf, &|key| {
            verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
                .is_ok()
        })
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = common_schemes(&self.algorithms);
        if matches!(self.trust, Trust::Any) {
            schemes.extend(RARE_SCHEMES.map(SignatureScheme::from));
        }
        schemes
    }
}

/// Converts a rustls error into a `ClientError`. Common failures get a plain message, and the rest
/// keep the text from rustls.
#[expect(clippy::wildcard_enum_match_arm, reason = "the enums of rustls are open")]
pub(super) fn explain(error: &Error) -> ClientError {
    use AlertDescription as Alert;
    use rustls::InvalidMessage::{CertificatePayloadTooLarge, HandshakePayloadTooLarge};
    match error {
        // Extract the reason that `refusal` has wrapped.
        Error::InvalidCertificate(CertificateError::Other(reason)) => {
            let wrapped = reason.0.downcast_ref().cloned();
            wrapped.unwrap_or_else(|| ClientError::remote(reason.0.to_string()))
        }
        Error::InvalidMessage(CertificatePayloadTooLarge | HandshakePayloadTooLarge) => oversized(),
        Error::InvalidMessage(_) => {
            ClientError::remote("the server does not speak TLS on this port")
        }
        Error::AlertReceived(Alert::UnrecognisedName) => {
            ClientError::remote("the server does not know this name; `sni` sets another")
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            ClientError::remote("the server requires a client certificate; set `client_cert`")
        }
        Error::AlertReceived(
            alert @ (Alert::BadCertificate | Alert::UnknownCA | Alert::CertificateExpired),
        ) => ClientError::remote(format!(
            "the server refuses the client certificate ({alert:?}); check `client_cert`"
        )),
        Error::AlertReceived(Alert::NoApplicationProtocol) => ClientError::limit(
            "the server refuses HTTP/1.1, and quorate does not speak HTTP/2",
            "use a `tls` check",
        ),
        Error::AlertReceived(Alert::HandshakeFailure | Alert::InsufficientSecurity) => {
            let why = "the server refuses the TLS handshake: it may have no certificate for this \
                       name, or need a client certificate";
            ClientError::remote(why).of(FailedAttempt::TlsRefused)
        }
        // In TLS 1.2, rustls refuses some of the `RARE_SCHEMES` before it asks the verifier.
        Error::AlertReceived(Alert::ProtocolVersion)
        | Error::PeerIncompatible(_)
        | Error::PeerMisbehaved(rustls::PeerMisbehaved::SignedKxWithWrongAlgorithm) => {
            let what = "the server needs a version or option of TLS that quorate lacks, which has \
                        1.2 and 1.3";
            ClientError::limit(what, WAY_OUT)
        }
        _ => ClientError::remote(format!("TLS failed: {error}")),
    }
}

/// Returns the error for a handshake that exceeds the buffer of rustls.
pub(super) fn oversized() -> ClientError {
    ClientError::limit("the TLS handshake is longer than the 64 KiB that quorate reads", WAY_OUT)
}
