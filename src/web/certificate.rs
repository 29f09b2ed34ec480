//! The certificate of the web listener: the operator's files, or a generated one. Either is
//! replaced while the daemon runs, when the files change or the generated one is about to expire.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use log::Level;
use pem_rfc7468::LineEnding;
use quorate_node::events::logger::repeated;
use quorate_probe::client::certificate;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_system::{atomic_file, clock};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::ServerConfig;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;

const DAY: Duration = Duration::from_secs(86_400);
/// Apple's systems refuse a certificate that is valid for more than 825 days, or lacks the purpose
/// `serverAuth` (<https://support.apple.com/103769>).
const VALID_DAYS: u32 = 820;
const RENEWED_DAYS_BEFORE: u32 = 30;
/// How long a certificate is used before its source is examined again.
const POLL_EVERY: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum CertificateSource {
    Files {
        certificate: PathBuf,
        key: PathBuf,
    },
    /// It is kept in `file`: a browser's exception is valid for one certificate only.
    Generated {
        file: PathBuf,
        names: Vec<String>,
    },
}

#[derive(Debug)]
pub(super) struct WebCertificate {
    source: CertificateSource,
    current: Mutex<(Deadline, Option<Arc<CertifiedKey>>)>,
}

impl WebCertificate {
    pub(super) fn new(source: CertificateSource) -> Arc<Self> {
        Arc::new(Self { source, current: Mutex::new((Deadline::now(), None)) })
    }

    pub(super) fn server_config(self: &Arc<Self>) -> Arc<ServerConfig> {
        let builder = ServerConfig::builder_with_provider(default_provider().into());
        let builder = builder.with_protocol_versions(&[&TLS13]).expect("ring supports TLS 1.3");
        Arc::new(builder.with_no_client_auth().with_cert_resolver(self.clone()))
    }

    /// The SHA-256 of the certificate, as browsers show it.
    pub(super) fn fingerprint(&self) -> Result<String, String> {
        self.current().map(|it| certificate::hash(&it.cert[0]).to_string())
    }

    /// While files are half replaced, the previous certificate stays in use.
    fn current(&self) -> Result<Arc<CertifiedKey>, String> {
        let (next_poll, current) = &mut *lock(&self.current);
        if let Some(current) = current
            && !next_poll.has_passed()
        {
            return Ok(Arc::clone(current));
        }
        *next_poll = Deadline::after(POLL_EVERY);
        let loaded = match &self.source {
            CertificateSource::Files { certificate, key } => from_files(certificate, key),
            CertificateSource::Generated { file, names } => {
                let fresh = current.clone().filter(|it| is_fresh(it));
                fresh.map_or_else(|| generated(file, names), Ok)
            }
        };
        loaded.map(|it| Arc::clone(current.insert(it))).or_else(|why| {
            repeated(Level::Error, format!("web: {why}"));
            current.clone().ok_or(why)
        })
    }
}

impl ResolvesServerCert for WebCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.current().ok()
    }
}

fn from_files(certificate: &Path, key: &Path) -> Result<Arc<CertifiedKey>, String> {
    let read = |path: &Path| {
        let bytes =
            fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        // Comments around PEM text may have any encoding.
        Ok::<_, String>(
            quorate_config::settings::text(&bytes[..], "").map_or(bytes, String::into_bytes),
        )
    };
    parsed(&read(certificate)?, &read(key)?).map_err(|why| {
        format!("cannot use {} with {}: {why}", certificate.display(), key.display())
    })
}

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

fn is_fresh(key: &CertifiedKey) -> bool {
    let needed_until = (since_1970() + DAY * RENEWED_DAYS_BEFORE).as_secs();
    certificate::expiry(&key.cert[0]).is_some_and(|expiry| expiry > needed_until)
}

/// The certificate in `file` if it is for `names`, or else a new one.
fn generated(file: &Path, names: &[String]) -> Result<Arc<CertifiedKey>, String> {
    let head = format!("Generated for {}\n", names.join(" "));
    let stored = fs::read(file).ok().filter(|text| text.starts_with(head.as_bytes()));
    if let Some(stored) = stored.and_then(|it| parsed(&it, &it).ok()).filter(|it| is_fresh(it)) {
        return Ok(stored);
    }
    let text =
        head + &generate(names).map_err(|it| format!("cannot create a certificate: {it}"))?;
    if let Err(error) = atomic_file::replace(file, text.as_bytes(), atomic_file::SECRET) {
        log::warn!("web: cannot save {}: {error}; a restart changes it", file.display());
    }
    parsed(text.as_bytes(), text.as_bytes())
}

/// A certificate and its key as PEM. Browsers do not accept Ed25519, which the nodes use.
fn generate(names: &[String]) -> Result<String, rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, names[0].as_str());
    params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + since_1970().saturating_sub(DAY);
    params.not_after = params.not_before + DAY * VALID_DAYS;
    let pem = |label, der: &[u8]| {
        pem_rfc7468::encode_string(label, LineEnding::LF, der).expect("both are short")
    };
    Ok(pem("CERTIFICATE", params.self_signed(&key)?.der())
        + &pem("PRIVATE KEY", &key.serialize_der()))
}
