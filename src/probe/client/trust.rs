//! Verifies a server's certificate chain against trusted roots, and finds out when the chain
//! expires.
//!
//! webpki builds the paths from the server's certificate (the *leaf*) to a root. This module adds
//! the checks that webpki omits, such as the dates of the root. It also accepts some home-made
//! certificates that webpki rejects, and turns errors into readable messages.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use quorate_protocol::types::Hash;
use quorate_system::thread::lock;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName};
use rustls::pki_types::{SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage, RawPublicKeyEntity, VerifiedPath};

use super::ClientError;
use super::certificate::{self, Certificate, Validity};

/// The maximum number of verified certificate signatures that are cached. Each check needs only a
/// few entries.
const SIGNATURES_MAX: usize = 4096;

pub(super) type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

/// The expiry of a certificate chain, which is that of the certificate that expires first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChainEnd {
    /// The expiry time, in seconds since 1970.
    pub expiry: u64,
    /// A description of the certificate that expires first, such as `the root certificate "Example
    /// CA"`.
    pub member: String,
    /// The total length of the validity period of the certificate that expires first, in seconds.
    pub lifetime_s: u64,
}

impl ChainEnd {
    /// Returns the expiry of a chain that consists only of a leaf with this validity.
    pub(super) fn leaf(Validity { from, until }: Validity) -> Self {
        Self {
            expiry: until,
            member: "the certificate".into(),
            lifetime_s: until.saturating_sub(from),
        }
    }

    /// Adds `issuer` to the chain, which may make the chain expire earlier. Fails if the issuer is
    /// not valid at `now`.
    fn extend(&mut self, issuer: Issuer<'_>, now: u64) -> Result<(), String> {
        issuer.check_dates(now)?;
        if issuer.validity.until < self.expiry {
            *self = Self { member: issuer.describe(), ..Self::leaf(issuer.validity) };
        }
        Ok(())
    }
}

/// An intermediate or root certificate of a chain.
#[derive(Clone, Copy)]
struct Issuer<'a> {
    /// The word for this certificate in messages: `intermediate` or `root`.
    role: &'static str,
    common_name: Option<&'a str>,
    validity: Validity,
}

impl<'a> Issuer<'a> {
    fn intermediate(certificate: &'a Certificate<'_>) -> Self {
        Self {
            role: "intermediate",
            common_name: certificate.common_name(),
            validity: certificate.validity(),
        }
    }

    fn root(root: &'a RootDetails) -> Self {
        Self { role: "root", common_name: root.common_name.as_deref(), validity: root.validity }
    }

    fn check_dates(self, now: u64) -> Result<(), String> {
        self.validity.check(now).map_err(|fault| format!("{} {fault}", self.describe()))
    }

    fn describe(self) -> String {
        match self.common_name {
            Some(name) => format!("the {} certificate {name:?}", self.role),
            None => format!("the {} certificate", self.role),
        }
    }
}

/// A set of trusted root certificates.
#[derive(Debug, Default)]
pub(super) struct Roots {
    anchors: Vec<TrustAnchor<'static>>,
    /// Further details of each root, in the same order as `anchors`.
    details: Vec<RootDetails>,
    /// Whether the roots come from the `ca` setting, and not from the system. With such private
    /// roots, `Verification::directly_signed` accepts some home-made certificates that webpki
    /// rejects.
    pub(super) is_private: bool,
}

/// The fields of a trusted [`Certificate`] that the verification needs, in addition to those in
/// webpki's `TrustAnchor`.
#[derive(Debug)]
struct RootDetails {
    hash: Hash,
    subject: Vec<u8>,
    common_name: Option<String>,
    key: Vec<u8>,
    validity: Validity,
    /// The maximum number of certificates that a chain may have below this root, including the
    /// server's own.
    depth_max: usize,
}

impl Roots {
    /// Parses the certificates in `pem`, and skips those that are malformed. Returns `None` if no
    /// certificate is usable.
    pub(super) fn parse(pem: &str) -> Option<Self> {
        let mut roots = Self::default();
        for der in CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok) {
            let anchor = webpki::anchor_from_trusted_cert(&der);
            if let (Ok(anchor), Some(parsed)) = (anchor, Certificate::parse(&der)) {
                roots.anchors.push(anchor.to_owned());
                roots.details.push(RootDetails {
                    hash: certificate::hash(&der),
                    subject: parsed.subject().to_vec(),
                    common_name: parsed.common_name().map(str::to_owned),
                    key: parsed.key().to_vec(),
                    validity: parsed.validity(),
                    depth_max: parsed.depth_max(),
                });
            }
        }

        if roots.anchors.is_empty() { None } else { Some(roots) }
    }
}

/// The result of checking whether a server's certificates lead to a trusted root. The server's name
/// is checked separately.
enum ChainVerdict {
    Trusted(ChainEnd),
    /// The chain is invalid for this reason.
    Refused(String),
    /// The chain may be valid, but quorate cannot verify it. The text completes the sentence "the
    /// certificate chain …".
    BeyondLimit(&'static str),
}

impl ChainVerdict {
    /// Converts the result of checking one path to a root.
    fn of_path(end: Result<ChainEnd, String>) -> Self {
        match end {
            Ok(end) => Self::Trusted(end),
            Err(fault) => Self::Refused(fault),
        }
    }

    fn trusted_until(&self) -> Option<u64> {
        match self {
            Self::Trusted(end) => Some(end.expiry),
            Self::Refused(_) | Self::BeyondLimit(_) => None,
        }
    }

    /// Returns whether this path is trusted for longer than `other`. A trusted path always outlasts
    /// one that is not trusted.
    fn outlasts(&self, other: &Self) -> bool {
        let Some(expiry) = self.trusted_until() else { return false };
        other.trusted_until().is_none_or(|other_expiry| other_expiry < expiry)
    }
}

/// The inputs for verifying the certificates that one server has presented.
pub(super) struct Verification<'a> {
    pub(super) roots: &'a Roots,
    /// The server's own certificate.
    pub(super) leaf: &'a CertificateDer<'a>,
    /// The further certificates that the server has sent, usually intermediates.
    pub(super) others: &'a [CertificateDer<'a>],
    pub(super) algorithms: Algorithms<'a>,
    /// The current time, in seconds since 1970.
    pub(super) now: u64,
}

impl Verification<'_> {
    /// Verifies the chain and the server's `name`. Returns the expiry of the valid chain that lasts
    /// longest.
    pub(super) fn run(&self, name: &ServerName<'_>) -> Result<ChainEnd, ClientError> {
        let Some(leaf) = Certificate::parse(self.leaf) else {
            return Err(ClientError::remote("the certificate is malformed"));
        };
        if let Err(fault) = leaf.validity().check(self.now) {
            return Err(ClientError::remote(format!("the certificate {fault}")));
        }

        match self.verify_chain(&leaf) {
            ChainVerdict::Trusted(end) => {
                self.verify_name(&leaf, name)?;
                Ok(end)
            }
            ChainVerdict::Refused(fault) => Err(ClientError::remote(fault)),
            ChainVerdict::BeyondLimit(limit) => {
                // quorate cannot verify this chain, which is not the server's fault. Before
                // reporting that, check the name, because a wrong name would be the server's fault.
                // This is impossible if the names are in a `subjectAltName` of a certificate that
                // webpki cannot parse.
                let are_names_unreadable =
                    leaf.has_alternative_names() && EndEntityCert::try_from(self.leaf).is_err();
                if !are_names_unreadable {
                    self.verify_name(&leaf, name)?;
                }

                let message = format!("the certificate chain {limit}");
                Err(ClientError::limit(message, "`pin` trusts the certificate"))
            }
        }
    }

    /// Verifies the chain, but not the server's name. If webpki finds no path to a root, the leaf
    /// is still accepted in two cases: the leaf itself is among the trusted certificates, or a
    /// certificate in the `ca` setting has signed it directly.
    fn verify_chain(&self, leaf: &Certificate<'_>) -> ChainVerdict {
        let error = match self.best_path(leaf) {
            Ok(verdict) => return verdict,
            Err(error) => error,
        };

        if self.is_leaf_trusted() && leaf.is_for_servers() {
            return ChainVerdict::Trusted(ChainEnd::leaf(leaf.validity()));
        }

        // webpki reports these two errors for home-made certificates that were created with the
        // defaults of `openssl`. Such a certificate may still be accepted by `directly_signed`.
        let is_home_made =
            matches!(error, Error::UnsupportedCertVersion | Error::CaUsedAsEndEntity);
        if is_home_made && let Some(verdict) = self.directly_signed(leaf) {
            return verdict;
        }

        match self.limit(&error, leaf) {
            Some(limit) => ChainVerdict::BeyondLimit(limit),
            None => ChainVerdict::Refused(self.explain(&error, leaf)),
        }
    }

    /// Verifies that the leaf certificate is valid for `name`, according to its `subjectAltName`.
    ///
    /// If the leaf has no `subjectAltName`, its common name may be used instead, but only in two
    /// cases: the leaf is itself a trusted certificate, or a certificate in the `ca` setting has
    /// signed it directly.
    fn verify_name(
        &self,
        leaf: &Certificate<'_>,
        name: &ServerName<'_>,
    ) -> Result<(), ClientError> {
        let text = name.to_str();
        let is_named = if leaf.has_alternative_names() {
            let parsed = EndEntityCert::try_from(self.leaf);
            parsed.is_ok_and(|it| it.verify_is_valid_for_subject_name(name).is_ok())
        } else if self.is_leaf_trusted() || self.directly_signed(leaf).is_some() {
            leaf.has_common_name(&text)
        } else {
            return Err(ClientError::remote(
                "the certificate has no subjectAltName, which browsers require too; `pin` trusts \
                 it, or `ca` with its issuer",
            ));
        };

        if !is_named {
            let message = format!("the certificate is not valid for the name {text}");
            return Err(ClientError::remote(message));
        }
        Ok(())
    }

    /// Returns whether the leaf itself is among the trusted certificates.
    fn is_leaf_trusted(&self) -> bool {
        let hash = certificate::hash(self.leaf);
        self.roots.details.iter().any(|it| it.hash == hash)
    }

    /// Adds `root` to a chain that so far expires at `end`, and returns the expiry of the complete
    /// chain. `depth` is the number of certificates below the root.
    ///
    /// This function checks the root's dates and its path length limit, because webpki checks
    /// neither.
    fn add_root(
        &self,
        mut end: ChainEnd,
        depth: usize,
        root: &RootDetails,
    ) -> Result<ChainEnd, String> {
        if depth > root.depth_max && !self.is_leaf_trusted() {
            // A `depth_max` of 0 means that the root is not a certificate authority, and may sign
            // no certificates.
            let fault = match root.depth_max {
                0 if self.roots.is_private => "the certificate's issuer in `ca` is no authority",
                0 => "the certificate's issuer is no authority",
                _ => "the certificate chain is longer than its root allows",
            };
            return Err(format!("{fault}; `pin` trusts the certificate"));
        }

        end.extend(Issuer::root(root), self.now)?;
        Ok(end)
    }

    /// Checks the paths from the leaf to a root, and returns the verdict for the one that stays
    /// valid longest. Returns webpki's error if there is no path.
    fn best_path(&self, leaf: &Certificate<'_>) -> Result<ChainVerdict, Error> {
        let parsed = EndEntityCert::try_from(self.leaf)?;

        // webpki calls `consider` for each path to a root, until the callback returns `Ok`. The
        // callback cannot pass a value back, so it keeps the best verdict so far in `best`.
        let best = RefCell::new(None);
        let consider = |path: &VerifiedPath<'_>| {
            let verdict = ChainVerdict::of_path(self.end_of(path, leaf));
            // A chain cannot stay valid for longer than its leaf certificate. If this path lasts as
            // long as the leaf, no other path can be better, and the search ends.
            let is_longest = verdict.trusted_until() == Some(leaf.validity().until);
            keep_longer(&mut best.borrow_mut(), verdict);
            // Returning an error makes webpki try the next path.
            if is_longest { Ok(()) } else { Err(Error::UnknownIssuer) }
        };

        let outcome = parsed.verify_for_usage(
            self.algorithms,
            &self.roots.anchors,
            self.others,
            UnixTime::since_unix_epoch(Duration::from_secs(self.now)),
            KeyUsage::server_auth(),
            None,
            Some(&consider),
        );

        // If webpki has found any path, return the best one, even if `outcome` is an error. The
        // error may be spurious, because `consider` returns an error to make webpki look for
        // further paths.
        match best.take() {
            Some(verdict) => Ok(verdict),
            None => Err(outcome.err().unwrap_or(Error::UnknownIssuer)),
        }
    }

    /// Checks the dates and the length of `path`, and returns its expiry.
    fn end_of(&self, path: &VerifiedPath<'_>, leaf: &Certificate<'_>) -> Result<ChainEnd, String> {
        let mut end = ChainEnd::leaf(leaf.validity());
        let mut depth = 1;
        for der in path.intermediate_certificates().map(|it| it.der()) {
            let intermediate =
                Certificate::parse(&der).ok_or("an intermediate certificate is malformed")?;
            end.extend(Issuer::intermediate(&intermediate), self.now)?;
            // A self-issued intermediate does not count toward the path length (RFC 5280, section
            // 6.1.4).
            if !intermediate.is_self_issued() {
                depth += 1;
            }
        }

        // Find the root by comparing pointers instead of values. A `TrustAnchor` has no dates, so a
        // renewed root and its predecessor would be equal as values.
        let index = self.roots.anchors.iter().position(|it| std::ptr::eq(it, path.anchor()));
        let index = index.ok_or("the root is unknown")?;
        self.add_root(end, depth, &self.roots.details[index])
    }

    /// Verifies a server certificate that was signed directly by a certificate in the `ca` setting.
    /// Returns `None` if there is no such issuer.
    ///
    /// This is the fallback for home-made certificates, which curl accepts and webpki rejects. With
    /// default options, `openssl x509 -req` creates a version 1 certificate, and `openssl req
    /// -x509` creates a CA certificate. Neither has a `subjectAltName`.
    ///
    /// An issuer with name constraints is skipped, because this function cannot check such
    /// constraints.
    fn directly_signed(&self, leaf: &Certificate<'_>) -> Option<ChainVerdict> {
        if !self.roots.is_private || !leaf.is_for_servers() {
            return None;
        }

        let mut leaf_algorithms = self.algorithms.to_vec();
        leaf_algorithms.retain(|it| leaf.has_signature_algorithm(&it.signature_alg_id()));

        // Several roots can match, such as a root and its renewal. Use the one that lasts longest.
        let mut best = None;
        for (anchor, root) in self.roots.anchors.iter().zip(&self.roots.details) {
            let is_issuer = root.subject == leaf.issuer() && anchor.name_constraints.is_none();
            if is_issuer
                && is_signed(&root.key, &leaf_algorithms, leaf.signed_part(), leaf.signature())
            {
                let end = self.add_root(ChainEnd::leaf(leaf.validity()), 1, root);
                keep_longer(&mut best, ChainVerdict::of_path(end));
            }
        }
        best
    }

    /// If `error` is due to a limitation of webpki, returns a description of that limitation.
    /// Returns `None` if the chain is really invalid.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum of webpki is open")]
    fn limit(&self, error: &Error, leaf: &Certificate<'_>) -> Option<&'static str> {
        Some(match error {
            Error::UnsupportedSignatureAlgorithmContext(_)
            | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
                "has a signature that quorate cannot verify, such as SHA-1, Ed448 or RSA-PSS with \
                 a long salt"
            }
            Error::InvalidSignatureForPublicKey if self.has_unsupported_issuer(leaf) => {
                "has an RSA key outside of the 2,048 to 8,192 bits that quorate can verify"
            }
            Error::UnsupportedCriticalExtension | Error::UnsupportedNameType => {
                "has a critical extension that quorate does not know"
            }
            Error::MaximumPathDepthExceeded
            | Error::MaximumPathBuildCallsExceeded
            | Error::MaximumSignatureChecksExceeded
            | Error::MaximumNameConstraintComparisonsExceeded => {
                "has more than 6 intermediates, or more paths than quorate tries"
            }
            _ => return None,
        })
    }

    /// Returns whether the issuer of any of the server's certificates has an RSA key of an
    /// unsupported size.
    fn has_unsupported_issuer(&self, leaf: &Certificate<'_>) -> bool {
        let others = self.parse_others();
        let mut issuers = vec![leaf.issuer()];
        issuers.extend(others.iter().map(Certificate::issuer));

        let trusted = self.roots.details.iter().map(|it| (&*it.subject, &*it.key));
        let presented = others.iter().map(|it| (it.subject(), it.key()));
        trusted.chain(presented).any(|(subject, key)| {
            issuers.contains(&subject) && certificate::is_unsupported_rsa(key)
        })
    }

    /// Parses the certificates that the server has sent after the leaf, and skips malformed ones.
    fn parse_others(&self) -> Vec<Certificate<'_>> {
        self.others.iter().filter_map(|der| Certificate::parse(der)).collect()
    }

    /// Turns webpki's `error` into a message for the operator.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum of webpki is open")]
    fn explain(&self, error: &Error, leaf: &Certificate<'_>) -> String {
        let fault = match error {
            Error::CertExpired { not_after: date, .. }
            | Error::CertNotValidYet { not_before: date, .. } => {
                return self.explain_date(date.as_secs());
            }
            Error::UnknownIssuer | Error::CaUsedAsEndEntity | Error::UnsupportedCertVersion
                if leaf.is_self_issued() =>
            {
                "is self-signed; `pin` trusts it, or `ca` with this certificate"
            }
            _ if !leaf.is_for_servers() => "is not issued for servers",
            Error::UnknownIssuer => {
                "has an unknown issuer, or its chain is incomplete; `ca` or `pin` trusts a \
                 private one"
            }
            Error::CaUsedAsEndEntity | Error::UnsupportedCertVersion => {
                // This text continues the words "the certificate", which are prepended at the end
                // of this function.
                "or its issuer is of X.509 version 1, or it is that of an authority; `pin` \
                 trusts it, or `ca` with its direct issuer"
            }
            Error::InvalidSignatureForPublicKey => "chain has a wrong signature",
            Error::NameConstraintViolation => "has a name that its issuer may not certify",
            Error::EndEntityUsedAsCa => "has an issuer that is no authority",
            _ => return format!("the certificate is not valid: {error}"),
        };
        format!("the certificate {fault}")
    }

    /// Returns a message that names the intermediate certificate that is expired or not yet valid.
    /// webpki reports only the offending `date`, so this function searches for the certificate that
    /// has this date.
    fn explain_date(&self, date: u64) -> String {
        for intermediate in self.parse_others() {
            let Validity { from, until } = intermediate.validity();
            if date != from && date != until {
                continue;
            }
            if let Err(fault) = Issuer::intermediate(&intermediate).check_dates(self.now) {
                return fault;
            }
        }
        "an intermediate certificate is out of date".into()
    }
}

/// Replaces `best` by `other` if `other` is trusted for longer. If both last equally long, or both
/// are refused, `best` is kept.
fn keep_longer(best: &mut Option<ChainVerdict>, other: ChainVerdict) {
    if best.as_ref().is_none_or(|best| other.outlasts(best)) {
        *best = Some(other);
    }
}

/// Returns whether `signature` is a valid signature of `message` under one of `algorithms`. `key`
/// is a `SubjectPublicKeyInfo`.
pub(super) fn is_signed(
    key: &[u8],
    algorithms: Algorithms<'_>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    RawPublicKeyEntity::try_from(&key.into()).is_ok_and(|key| {
        algorithms.iter().any(|it| key.verify_signature(*it, message, signature).is_ok())
    })
}

/// A cache of certificate signatures that have been verified, stored as hashes. It saves only the
/// public-key operation. Every probe still checks the dates, the names, the trust in the root, and
/// the handshake signature.
#[derive(Debug, Default)]
pub(super) struct KnownSignatures(Mutex<BTreeSet<Hash>>);

impl KnownSignatures {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<Hash>> {
        lock(&self.0)
    }
}

/// A signature algorithm that skips the verification of signatures that are in the cache.
#[derive(Debug)]
pub(super) struct CachedAlgorithm<'a> {
    pub(super) algorithm: &'a dyn SignatureVerificationAlgorithm,
    pub(super) known: &'a KnownSignatures,
}

impl SignatureVerificationAlgorithm for CachedAlgorithm<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        // Hash all inputs into the cache key. The length prefixes keep the parts from running
        // together.
        let mut context = Context::new(&SHA256);
        for part in [&*self.public_key_alg_id(), &*self.signature_alg_id(), key, message, signature]
        {
            context.update(&part.len().to_be_bytes());
            context.update(part);
        }
        let mut hash = Hash([0; 32]);
        hash.0.copy_from_slice(context.finish().as_ref());

        if self.known.lock().contains(&hash) {
            return Ok(());
        }

        self.algorithm.verify_signature(key, message, signature)?;

        let mut known = self.known.lock();
        // Keep the cache bounded by simply starting over when it is full.
        if known.len() == SIGNATURES_MAX {
            known.clear();
        }
        known.insert(hash);
        Ok(())
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
