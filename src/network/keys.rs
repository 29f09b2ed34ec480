//! This node's key pair. Generates it, stores it in `node.key` and `node.crt`, and rejects key
//! files that other users could have read.
//!
//! The certificate exists only because TLS requires one, and its names and dates are ignored. A
//! node is identified by its *pin*, which is the SHA-256 hash of its public key.

use std::fmt;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest;
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use pem_rfc7468::LineEnding;
use quorate_protocol::types::{NodeId, Pin};
use quorate_system::atomic_file;
use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ED25519};
use rustix::fs::OFlags;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;

const KEY_FILE: &str = "node.key";
const CERTIFICATE_FILE: &str = "node.crt";
/// The maximum size of a key or certificate file. An Ed25519 key or its certificate takes less than
/// 1 KiB.
const FILE_MAX: u64 = 16 << 10;
/// The error message for a file that is not valid PEM. The PEM parser's own messages are not shown,
/// because they quote the file as a list of numbers.
const NOT_PEM: &str = "it is not complete PEM of the expected kind";
/// The permission bits that a key file must not have: any access for the group or others.
const KEY_FORBIDDEN_MODE: u32 = 0o077;
/// The permission bits that a certificate must not have: write access for the group or others.
const CERTIFICATE_FORBIDDEN_MODE: u32 = 0o022;

/// This node's private key, and the certificate with its public key.
pub struct Keys {
    key: PrivatePkcs8KeyDer<'static>,
    certificate: CertificateDer<'static>,
    pin: Pin,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keys(SHA256:{})", self.pin)
    }
}

/// An error while loading or saving a key.
///
/// Only a `Write` error can leave the directory changed. Even then, each file under its final name
/// is either complete or missing.
#[derive(Debug)]
pub enum KeyError {
    /// The file does not exist.
    Missing(PathBuf),
    /// The key file already exists. A key is never overwritten.
    Exists(PathBuf),
    /// The file cannot be read.
    Read(PathBuf, io::Error),
    /// The file cannot be written.
    Write(PathBuf, io::Error),
    /// The path is a symbolic link, a directory, a device or a pipe.
    NotAFile(PathBuf),
    /// The file belongs to another user.
    WrongOwner {
        path: PathBuf,
        owner: u32,
        /// The effective user id of this process.
        user: u32,
    },
    /// Other users may read the key, or write the certificate.
    TooOpen { path: PathBuf, mode: u32 },
    /// The file is too large, is not PEM, or does not contain the expected key or certificate.
    Malformed(PathBuf, String),
    /// The certificate belongs to another key.
    Mismatch(PathBuf),
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(path) => {
                write!(f, "{} is missing: run `quorate init`", path.display())
            }
            Self::Exists(path) => write!(
                f,
                "{} exists already; a node's key is created once: remove it only to give this node \
                 a new identity",
                path.display()
            ),
            Self::Read(path, error) => write!(f, "cannot read {}: {error}", path.display()),
            Self::Write(path, error) => write!(
                f,
                "cannot write {}: {error}; fix that, then run `quorate init` again",
                path.display()
            ),
            Self::NotAFile(path) => write!(
                f,
                "{} is not a regular file (links are refused): put the file itself there",
                path.display()
            ),
            Self::WrongOwner { path, owner, user } => write!(
                f,
                "{} belongs to user {owner} and this process runs as user {user}: run it as the \
                 owner, or give the file to user {user}",
                path.display()
            ),
            Self::TooOpen { path, mode } => write!(
                f,
                "{} has mode {mode:04o}, so other users can access it: run `chmod 0600 {}`; if \
                 others may have read the key, make a new one",
                path.display(),
                path.display()
            ),
            Self::Malformed(path, why) => write!(f, "{} is damaged: {why}", path.display()),
            Self::Mismatch(path) => write!(
                f,
                "{} does not belong to the key beside it: restore both from one backup",
                path.display()
            ),
        }
    }
}

impl std::error::Error for KeyError {}

impl Keys {
    /// Generates a new Ed25519 key. The certificate contains the name of `node`, but only as
    /// information for humans.
    pub fn generate(node: &NodeId) -> Self {
        let signer = KeyPair::generate_for(&PKCS_ED25519).expect("the system has random bytes");
        Self::with_certificate(signer.serialize_der().into(), &signer, node)
    }

    /// Combines `key` with a new self-signed certificate. `signer` must be the same key.
    fn with_certificate(key: PrivatePkcs8KeyDer<'static>, signer: &KeyPair, node: &NodeId) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, node.as_str());
        let certificate = params.self_signed(signer).expect("a key signs its own certificate");
        let certificate = certificate.der().clone();

        let pin = pin_of(&certificate).expect("rcgen writes well-formed certificates");
        Self { key, certificate, pin }
    }

    /// Recreates `node.crt` in `dir` from the `node.key` there. The node keeps its identity,
    /// because the pin depends only on the key.
    ///
    /// # Errors
    /// Fails if the key is missing or unusable, or if the certificate cannot be written.
    pub fn restore_certificate(dir: &Path, node: &NodeId) -> Result<Self, KeyError> {
        let keys = Self::of_file(&dir.join(KEY_FILE), node)?;
        keys.write_certificate(dir)?;
        Ok(keys)
    }

    /// Loads the private key from `path`, and creates a certificate for it in memory.
    pub(crate) fn of_file(path: &Path, node: &NodeId) -> Result<Self, KeyError> {
        Self::from_pem(&read_protected_file(path, KEY_FORBIDDEN_MODE)?, node)
            .map_err(|why| KeyError::Malformed(path.to_owned(), why))
    }

    /// Encodes the private key as PEM.
    pub(crate) fn to_pem(&self) -> String {
        pem("PRIVATE KEY", self.key.secret_pkcs8_der())
    }

    /// Parses a private key that [`Keys::to_pem`] has encoded, and creates a certificate for it.
    pub(crate) fn from_pem(text: &[u8], node: &NodeId) -> Result<Self, String> {
        let key = PrivatePkcs8KeyDer::from_pem_slice(text).map_err(|_| NOT_PEM)?;
        let signer = KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ED25519)
            .map_err(|error| error.to_string())?;
        Ok(Self::with_certificate(key, &signer, node))
    }

    /// Returns whether `dir` contains a `node.key`, usable or not.
    pub fn is_in(dir: &Path) -> bool {
        fs::symlink_metadata(dir.join(KEY_FILE)).is_ok()
    }

    /// Returns the path of the private key file in `dir`.
    pub fn file_in(dir: &Path) -> PathBuf {
        dir.join(KEY_FILE)
    }

    /// Reads `node.key` and `node.crt` in the directory `dir`.
    pub fn load(dir: &Path) -> Result<Self, KeyError> {
        let key_path = dir.join(KEY_FILE);
        let certificate_path = dir.join(CERTIFICATE_FILE);
        let key = read_protected_file(&key_path, KEY_FORBIDDEN_MODE)?;
        let certificate = read_protected_file(&certificate_path, CERTIFICATE_FORBIDDEN_MODE)?;

        let key = PrivatePkcs8KeyDer::from_pem_slice(&key)
            .map_err(|_| KeyError::Malformed(key_path.clone(), NOT_PEM.to_owned()))?;
        let malformed = |why: String| KeyError::Malformed(certificate_path.clone(), why);
        let certificate = CertificateDer::from_pem_slice(&certificate)
            .map_err(|_| malformed(NOT_PEM.to_owned()))?;
        let pin = pin_of(&certificate).map_err(|error| malformed(error.to_string()))?;

        // Check that the certificate belongs to the key.
        let signing = rustls::crypto::aws_lc_rs::sign::any_eddsa_type(&key)
            .map_err(|error| KeyError::Malformed(key_path, error.to_string()))?;
        CertifiedKey::new(vec![certificate.clone()], signing)
            .keys_match()
            .map_err(|_| KeyError::Mismatch(certificate_path))?;

        Ok(Self { key, certificate, pin })
    }

    /// Writes `node.key` and `node.crt` to `dir` with mode 0600. If `dir` is missing, it is created
    /// with mode 0700.
    ///
    /// Fails if a key already exists. An existing certificate without a key is useless, and is
    /// replaced.
    pub fn save(&self, dir: &Path) -> Result<(), KeyError> {
        // A failure does not matter if the directory exists already.
        if let Err(error) = DirBuilder::new().mode(0o700).create(dir)
            && !dir.is_dir()
        {
            return Err(KeyError::Write(dir.to_owned(), error));
        }

        let key_path = dir.join(KEY_FILE);
        let certificate_path = dir.join(CERTIFICATE_FILE);
        if fs::symlink_metadata(&key_path).is_ok() {
            return Err(KeyError::Exists(key_path));
        }
        if fs::symlink_metadata(&certificate_path).is_ok_and(|found| !found.is_file()) {
            return Err(KeyError::NotAFile(certificate_path));
        }

        // Write the key first. After a crash, a missing certificate can be recreated from the key,
        // but a missing key is lost.
        self.write_key(&key_path)?;
        self.write_certificate(dir)?;

        // Flush the parent too, because `dir` itself may be new.
        dir.parent().map_or(Ok(()), Self::sync)
    }

    /// Writes only the private key to `path` with mode 0600, replacing any existing file.
    pub(crate) fn write_key(&self, path: &Path) -> Result<(), KeyError> {
        let key = self.to_pem();
        atomic_file::replace(path, key.as_bytes(), atomic_file::SECRET).map_err(write_error(path))
    }

    /// Flushes the directory `dir`, so that created, renamed and removed entries are durable.
    pub(crate) fn sync(dir: &Path) -> Result<(), KeyError> {
        atomic_file::sync(dir).map_err(write_error(dir))
    }

    fn write_certificate(&self, dir: &Path) -> Result<(), KeyError> {
        let path = dir.join(CERTIFICATE_FILE);
        let text = pem("CERTIFICATE", &self.certificate);
        atomic_file::replace(&path, text.as_bytes(), atomic_file::SECRET)
            .map_err(write_error(&path))
    }

    /// Returns the SHA-256 hash of the public key, which cluster.yaml lists as this node's `key`.
    pub fn pin(&self) -> Pin {
        self.pin
    }

    /// Signs `message`. Returns the public key, followed by the signature.
    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(self.key.secret_pkcs8_der());
        let pair = pair.expect("the key was checked when it was read");
        [pair.public_key().as_ref(), pair.sign(message).as_ref()].concat()
    }

    pub(crate) fn certificates(&self) -> Vec<CertificateDer<'static>> {
        vec![self.certificate.clone()]
    }

    pub(crate) fn key(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(self.key.clone_key())
    }
}

/// Returns the pin of the public key in `certificate`: the SHA-256 hash of its
/// `SubjectPublicKeyInfo`.
pub fn pin_of(certificate: &CertificateDer<'_>) -> Result<Pin, rustls::Error> {
    let public = ParsedCertificate::try_from(certificate)?.subject_public_key_info();
    let sum = digest::digest(&digest::SHA256, &public);
    Ok(Pin(sum.as_ref().try_into().expect("SHA-256 has 32 bytes")))
}

/// Verifies a `proof` that [`Keys::sign`] has produced, and returns the pin of the signing key.
/// Returns `None` if `proof` is not a valid signature of `message`.
pub fn signer_of(message: &[u8], proof: &[u8]) -> Option<Pin> {
    /// The DER bytes that precede an Ed25519 key in its `SubjectPublicKeyInfo` (RFC 8410, section
    /// 10.1).
    const HEAD: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

    /// The length of an Ed25519 public key.
    const PUBLIC_KEY_BYTES: usize = 32;

    let (public, signature) = proof.split_at_checked(PUBLIC_KEY_BYTES)?;
    UnparsedPublicKey::new(&ED25519, public).verify(message, signature).ok()?;

    let sum = digest::digest(&digest::SHA256, &[HEAD, public].concat());
    Some(Pin(sum.as_ref().try_into().ok()?))
}

/// Reads a small regular file. The file must belong to the user of this process, and must have none
/// of the permission bits in `forbidden`.
fn read_protected_file(path: &Path, forbidden: u32) -> Result<Vec<u8>, KeyError> {
    // Do not follow a symbolic link, and do not block if the path is a pipe.
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let flags = i32::try_from(flags.bits()).expect("open flags are small");
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path);
    let file = file.map_err(|error| {
        if error.kind() == io::ErrorKind::NotFound {
            KeyError::Missing(path.into())
        } else if error.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error()) {
            // With `O_NOFOLLOW`, opening a symbolic link fails with `ELOOP`.
            KeyError::NotAFile(path.into())
        } else {
            KeyError::Read(path.into(), error)
        }
    })?;

    let metadata = file.metadata().map_err(|error| KeyError::Read(path.into(), error))?;
    let owner = metadata.uid();
    let user = rustix::process::geteuid().as_raw();
    let mode = metadata.mode() & 0o7777;
    if !metadata.is_file() {
        return Err(KeyError::NotAFile(path.into()));
    }
    if owner != user {
        return Err(KeyError::WrongOwner { path: path.into(), owner, user });
    }
    if mode & forbidden != 0 {
        return Err(KeyError::TooOpen { path: path.into(), mode });
    }

    // Read one byte more than the limit, to detect a file that exceeds it.
    let mut bytes = Vec::new();
    let read = file.take(FILE_MAX + 1).read_to_end(&mut bytes);
    let size = read.map_err(|error| KeyError::Read(path.into(), error))?;
    let is_within_limit = u64::try_from(size).is_ok_and(|size| size <= FILE_MAX);
    if !is_within_limit {
        return Err(KeyError::Malformed(path.into(), "it is too large".into()));
    }

    // An editor may have added a byte-order mark or Windows line endings. Remove them. Data that is
    // not text is returned unchanged.
    Ok(quorate_settings::text(&bytes[..], "").map_or(bytes, String::into_bytes))
}

/// Returns a function that turns an I/O error into a `KeyError::Write` for `path`.
fn write_error(path: &Path) -> impl FnOnce(io::Error) -> KeyError {
    let path = path.to_owned();
    move |error| KeyError::Write(path, error)
}

/// Encodes `der` as PEM text (RFC 7468).
fn pem(label: &str, der: &[u8]) -> String {
    pem_rfc7468::encode_string(label, LineEnding::LF, der).expect("keys and certificates are short")
}
