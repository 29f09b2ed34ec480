//! This node's key pair: generation, storage in two files, and the refusal of files that others
//! could have read.
//!
//! The certificate is only a wrapper that TLS requires. What identifies a node is the pin, the
//! SHA-256 of the public key in it; names and dates mean nothing.

use std::fmt;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use pem_rfc7468::LineEnding;
use quorate_protocol::types::{NodeId, Pin};
use quorate_system::atomic_file;
use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ED25519};
use ring::digest;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use rustix::fs::OFlags;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;

const KEY_FILE: &str = "node.key";
const CERTIFICATE_FILE: &str = "node.crt";
/// An Ed25519 key or its certificate takes less than 1 KiB.
const FILE_MAX: u64 = 16 << 10;
/// The errors of the PEM parser quote the file as a list of numbers.
const NOT_PEM: &str = "it is not complete PEM of the expected kind";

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

/// Why there is no usable key. Nothing was changed, unless a `Write` failed halfway; even then, the
/// files under their final names are complete or missing.
#[derive(Debug)]
pub enum KeyError {
    /// The file does not exist.
    Missing(PathBuf),
    /// The file exists already; keys are not overwritten.
    Exists(PathBuf),
    /// The file cannot be read.
    Read(PathBuf, io::Error),
    /// The file cannot be written.
    Write(PathBuf, io::Error),
    /// It is a symbolic link, directory, device or pipe.
    NotAFile(PathBuf),
    /// The file belongs to another user.
    WrongOwner {
        path: PathBuf,
        owner: u32,
        /// The user of this process.
        user: u32,
    },
    /// Other users may read the key, or write the certificate.
    TooOpen { path: PathBuf, mode: u32 },
    /// It is too large, not PEM, or not what its name says.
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
    /// A new Ed25519 key, with `node`'s name in its certificate for people.
    pub fn generate(node: &NodeId) -> Self {
        let signer = KeyPair::generate_for(&PKCS_ED25519).expect("the system has random bytes");
        Self::of(signer.serialize_der().into(), &signer, node)
    }

    fn of(key: PrivatePkcs8KeyDer<'static>, signer: &KeyPair, node: &NodeId) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, node.as_str());
        let certificate = params.self_signed(signer).expect("a key signs its own certificate");
        let certificate = certificate.der().clone();
        let pin = pin_of(&certificate).expect("rcgen writes well-formed certificates");
        Self { key, certificate, pin }
    }

    /// Recreates a missing `node.crt` in `dir` from the `node.key` there. The pin stays the same,
    /// and that is what counts.
    ///
    /// # Errors
    /// The key is missing or unusable, or the certificate cannot be written.
    pub(crate) fn restore_certificate(dir: &Path, node: &NodeId) -> Result<Self, KeyError> {
        let keys = Self::of_file(&dir.join(KEY_FILE), node)?;
        keys.write_certificate(dir)?;
        Ok(keys)
    }

    /// The key in that file, with a certificate that exists only in memory.
    pub(crate) fn of_file(path: &Path, node: &NodeId) -> Result<Self, KeyError> {
        Self::from_pem(&read_guarded(path, 0o077)?, node)
            .map_err(|why| KeyError::Malformed(path.to_owned(), why))
    }

    /// The private key as PEM.
    pub(crate) fn to_pem(&self) -> String {
        pem("PRIVATE KEY", self.key.secret_pkcs8_der())
    }

    /// The reverse of [`Keys::to_pem`].
    pub(crate) fn from_pem(text: &[u8], node: &NodeId) -> Result<Self, String> {
        let key = PrivatePkcs8KeyDer::from_pem_slice(text).map_err(|_| NOT_PEM)?;
        let signer = KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ED25519)
            .map_err(|e| e.to_string())?;
        Ok(Self::of(key, &signer, node))
    }

    /// Whether the directory `dir` contains a `node.key`, usable or not.
    pub fn is_in(dir: &Path) -> bool {
        fs::symlink_metadata(dir.join(KEY_FILE)).is_ok()
    }

    /// The path of the private key in the directory `dir`.
    pub(crate) fn file_in(dir: &Path) -> PathBuf {
        dir.join(KEY_FILE)
    }

    /// Reads `node.key` and `node.crt` in the directory `dir`.
    pub fn load(dir: &Path) -> Result<Self, KeyError> {
        let [key_path, certificate_path] = [dir.join(KEY_FILE), dir.join(CERTIFICATE_FILE)];
        let key = read_guarded(&key_path, 0o077)?;
        let certificate = read_guarded(&certificate_path, 0o022)?;
        let key = PrivatePkcs8KeyDer::from_pem_slice(&key)
            .map_err(|_| KeyError::Malformed(key_path.clone(), NOT_PEM.to_owned()))?;
        let malformed = |why: String| KeyError::Malformed(certificate_path.clone(), why);
        let certificate = CertificateDer::from_pem_slice(&certificate)
            .map_err(|_| malformed(NOT_PEM.to_owned()))?;
        let pin = pin_of(&certificate).map_err(|e| malformed(e.to_string()))?;
        let signing = rustls::crypto::ring::sign::any_eddsa_type(&key)
            .map_err(|e| KeyError::Malformed(key_path, e.to_string()))?;
        CertifiedKey::new(vec![certificate.clone()], signing)
            .keys_match()
            .map_err(|_| KeyError::Mismatch(certificate_path))?;
        Ok(Self { key, certificate, pin })
    }

    /// Writes both files to `dir`, which is created if it is missing: key 0600, directory 0700. A
    /// certificate without its key is useless, and is replaced.
    pub fn save(&self, dir: &Path) -> Result<(), KeyError> {
        let made = DirBuilder::new().mode(0o700).create(dir);
        made.or_else(|error| if dir.is_dir() { Ok(()) } else { Err(error) }).map_err(at(dir))?;
        let [key_path, certificate_path] = [dir.join(KEY_FILE), dir.join(CERTIFICATE_FILE)];
        if fs::symlink_metadata(&key_path).is_ok() {
            return Err(KeyError::Exists(key_path));
        }
        if fs::symlink_metadata(&certificate_path).is_ok_and(|found| !found.is_file()) {
            return Err(KeyError::NotAFile(certificate_path));
        }
        // The key first: a certificate can be recreated from it, but not the reverse.
        self.write_key(&key_path)?;
        self.write_certificate(dir)?;
        dir.parent().map_or(Ok(()), Self::sync)
    }

    /// Writes only the private key to that file, mode 0600, replacing what is there.
    pub(crate) fn write_key(&self, path: &Path) -> Result<(), KeyError> {
        let key = self.to_pem();
        atomic_file::replace(path, key.as_bytes(), atomic_file::SECRET).map_err(at(path))
    }

    /// Flushes the directory `dir`, so that created, renamed and removed entries are durable.
    pub(crate) fn sync(dir: &Path) -> Result<(), KeyError> {
        atomic_file::sync(dir).map_err(at(dir))
    }

    fn write_certificate(&self, dir: &Path) -> Result<(), KeyError> {
        let path = dir.join(CERTIFICATE_FILE);
        let text = pem("CERTIFICATE", &self.certificate);
        atomic_file::replace(&path, text.as_bytes(), atomic_file::SECRET).map_err(at(&path))
    }

    /// The SHA-256 of the public key: this node's `key` in the document.
    pub fn pin(&self) -> Pin {
        self.pin
    }

    /// The public key, followed by its signature of `message`.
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

/// The pin of the public key in `certificate`: SHA-256 over its SubjectPublicKeyInfo.
pub(crate) fn pin_of(certificate: &CertificateDer<'_>) -> Result<Pin, rustls::Error> {
    let public = ParsedCertificate::try_from(certificate)?.subject_public_key_info();
    let sum = digest::digest(&digest::SHA256, &public);
    Ok(Pin(sum.as_ref().try_into().expect("SHA-256 has 32 bytes")))
}

/// The pin of the key that made `proof` with [`Keys::sign`]; none if it is not one of `message`.
pub fn signer_of(message: &[u8], proof: &[u8]) -> Option<Pin> {
    /// What precedes an Ed25519 key in its SubjectPublicKeyInfo (RFC 8410, section 10.1).
    const HEAD: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
    let (public, signature) = proof.split_at_checked(32)?;
    UnparsedPublicKey::new(&ED25519, public).verify(message, signature).ok()?;
    Some(Pin(digest::digest(&digest::SHA256, &[HEAD, public].concat()).as_ref().try_into().ok()?))
}

/// Reads a small regular file of ours that grants other users none of the permissions in
/// `forbidden`.
fn read_guarded(path: &Path, forbidden: u32) -> Result<Vec<u8>, KeyError> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let flags = i32::try_from(flags.bits()).expect("open flags are small");
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path);
    let file = file.map_err(|error| {
        if error.kind() == io::ErrorKind::NotFound {
            KeyError::Missing(path.into())
        } else if error.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error()) {
            // What `O_NOFOLLOW` returns for a symbolic link.
            KeyError::NotAFile(path.into())
        } else {
            KeyError::Read(path.into(), error)
        }
    })?;
    let about = file.metadata().map_err(|error| KeyError::Read(path.into(), error))?;
    let [owner, user] = [about.uid(), rustix::process::geteuid().as_raw()];
    let mode = about.mode() & 0o7777;
    if !about.is_file() {
        return Err(KeyError::NotAFile(path.into()));
    }
    if owner != user {
        return Err(KeyError::WrongOwner { path: path.into(), owner, user });
    }
    if mode & forbidden != 0 {
        return Err(KeyError::TooOpen { path: path.into(), mode });
    }
    let mut bytes = Vec::new();
    let read = file.take(FILE_MAX + 1).read_to_end(&mut bytes);
    match read.map_err(|error| KeyError::Read(path.into(), error))? {
        size if u64::try_from(size).is_ok_and(|size| size <= FILE_MAX) => {
            Ok(quorate_config::settings::text(&bytes[..], "").map_or(bytes, String::into_bytes))
        }
        _ => Err(KeyError::Malformed(path.into(), "it is too large".into())),
    }
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> KeyError {
    let path = path.to_owned();
    move |error| KeyError::Write(path, error)
}

/// PEM text (RFC 7468).
fn pem(label: &str, der: &[u8]) -> String {
    pem_rfc7468::encode_string(label, LineEnding::LF, der).expect("keys and certificates are short")
}
