//! The TLS certificate of the web listener, which is either loaded from the operator's files or
//! generated and self-signed.
//!
//! The certificate is replaced without a restart when the files change, or when the generated
//! certificate is about to expire.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use log::Level;
use pem_rfc7468::LineEnding;
use quorate_probe::client::certificate;
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_system::{atomic_file, clock};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;

const DAY: Duration = Duration::from_hours(24);
/// The lifetime of a generated certificate, in days. Apple's systems accept at most 825 days, and
/// also require the purpose `serverAuth` (<https://support.apple.com/103769>).
const VALID_DAYS: u32 = 820;
/// How many days before its expiry a generated certificate is replaced.
const RENEWED_DAYS_BEFORE: u32 = 30;
/// How long the cached certificate is used before its source is checked for changes.
const POLL_EVERY: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum CertificateSource {
    Files {
        certificate: PathBuf,
        key: PathBuf,
    },
    /// A self-signed certificate for the host names in `names`. It is saved in `file` and reused
    /// after a restart, so that users need not accept a new certificate in their browsers.
    Generated {
        file: PathBuf,
        names: Vec<String>,
    },
}

/// Provides the current certificate for each TLS handshake.
#[derive(Debug)]
pub(super) struct WebCertificate {
    source: CertificateSource,
    cache: Mutex<CertificateCache>,
}

#[derive(Debug)]
struct CertificateCache {
    /// The time at which the source is next checked for changes.
    next_poll: Deadline,
    /// The certificate in use. It is `None` until a certificate has been loaded successfully.
    current: Option<Arc<CertifiedKey>>,
}

impl WebCertificate {
    pub(super) fn new(source: CertificateSource) -> Arc<Self> {
        let cache = CertificateCache { next_poll: Deadline::now(), current: None };
        Arc::new(Self { source, cache: Mutex::new(cache) })
    }

    pub(super) fn server_config(self: &Arc<Self>) -> Arc<ServerConfig> {
        let builder = ServerConfig::builder_with_provider(default_provider().into());
        let builder = builder.with_protocol_versions(&[&TLS13]).expect("the provider has TLS 1.3");
        Arc::new(builder.with_no_client_auth().with_cert_resolver(self.clone()))
    }

    /// Returns the SHA-256 fingerprint of the certificate, in the form that browsers show.
    pub(super) fn fingerprint(&self) -> Result<String, String> {
        self.current().map(|it| certificate::hash(&it.cert[0]).to_string())
    }

    /// Returns the certificate to serve, and reloads it if the cached copy is due for a check. If
    /// loading fails, for example because only one of the two files has been replaced so far, the
    /// previous certificate stays in use.
    fn current(&self) -> Result<Arc<CertifiedKey>, String> {
        let CertificateCache { next_poll, current } = &mut *lock(&self.cache);
        if let Some(current) = current
            && !next_poll.has_passed()
        {
            return Ok(Arc::clone(current));
        }

        *next_poll = Deadline::after(POLL_EVERY);
        let loaded = match &self.source {
            CertificateSource::Files { certificate, key } => from_files(certificate, key),
            CertificateSource::Generated { file, names } => match current.clone() {
                Some(cached) if is_fresh(&cached) => Ok(cached),
                Some(_) | None => load_or_generate(file, names),
            },
        };

        match loaded {
            Ok(loaded) => {
                *current = Some(Arc::clone(&loaded));
                Ok(loaded)
            }
            Err(why) => {
                repeated(Level::Error, format!("web: {why}"));
                current.clone().ok_or(why)
            }
        }
    }
}

impl ResolvesServerCert for WebCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.current().ok()
    }
}

fn from_files(certificate: &Path, key: &Path) -> Result<Arc<CertifiedKey>, String> {
    parsed(&read_pem(certificate)?, &read_pem(key)?).map_err(|why| {
        format!("cannot use {} with {}: {why}", certificate.display(), key.display())
    })
}

/// Reads a PEM file, and converts it to UTF-8. If the conversion fails, returns the raw bytes.
/// Those may still be usable, because the invalid bytes may be in a comment outside the PEM blocks.
fn read_pem(path: &Path) -> Result<Vec<u8>, String> {
    let bytes =
        fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    Ok(quorate_settings::text(&bytes[..], "").map_or(bytes, String::into_bytes))
}

/// Parses a certificate chain and its private key, both in PEM format.
fn parsed(chain: &[u8], key: &[u8]) -> Result<Arc<CertifiedKey>, String> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(chain).flatten().collect();
    let key = match PrivateKeyDer::from_pem_slice(key) {
        Ok(key) if !chain.is_empty() => key,
        Ok(_) | Err(_) => {
            return Err("both must be PEM, and the key must have no passphrase".into());
        }
    };

    CertifiedKey::from_der(chain, key, &default_provider()).map(Arc::new).map_err(|error| {
        if matches!(error, rustls::Error::InconsistentKeys(_)) {
            "the key does not belong to the first certificate in that file".to_owned()
        } else {
            error.to_string()
        }
    })
}

fn since_1970() -> Duration {
    Duration::from_nanos(clock::read().wall_ns)
}

/// Returns whether the certificate is valid for more than `RENEWED_DAYS_BEFORE` days from now.
fn is_fresh(key: &CertifiedKey) -> bool {
    let needed_until = (since_1970() + DAY * RENEWED_DAYS_BEFORE).as_secs();
    certificate::expiry(&key.cert[0]).is_some_and(|expiry| expiry > needed_until)
}

/// Returns the certificate saved in `file` if it was generated for `names` and is not about to
/// expire. Otherwise generates and saves a new certificate.
fn load_or_generate(file: &Path, names: &[String]) -> Result<Arc<CertifiedKey>, String> {
    // The file begins with a line that lists the host names, followed by the certificate and its
    // key. `parsed` takes a certificate file and a key file, so it gets this text twice.
    let head = format!("Generated for {}\n", names.join(" "));
    if let Ok(text) = fs::read(file)
        && text.starts_with(head.as_bytes())
        && let Ok(stored) = parsed(&text, &text)
        && is_fresh(&stored)
    {
        return Ok(stored);
    }

    let text =
        head + &generate(names).map_err(|it| format!("cannot create a certificate: {it}"))?;
    if let Err(error) = atomic_file::replace(file, text.as_bytes(), atomic_file::SECRET) {
        log::warn!("web: cannot save {}: {error}; a restart changes it", file.display());
    }

    parsed(text.as_bytes(), text.as_bytes())
}

/// Generates a self-signed certificate and its key, as PEM. The key is ECDSA P-256 because browsers
/// do not accept Ed25519, which the nodes use among themselves.
fn generate(names: &[String]) -> Result<String, rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, names[0].as_str());
    params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);

    // Backdate the certificate by a day, in case a client's clock is behind.
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + since_1970().saturating_sub(DAY);
    params.not_after = params.not_before + DAY * VALID_DAYS;

    let pem = |label, der: &[u8]| {
        pem_rfc7468::encode_string(label, LineEnding::LF, der).expect("both are short")
    };
    Ok(pem("CERTIFICATE", params.self_signed(&key)?.der())
        + &pem("PRIVATE KEY", &key.serialize_der()))
}
