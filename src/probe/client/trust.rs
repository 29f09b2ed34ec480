//! Verifies the chain of a server against trusted certificates, with the dates of all its members.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use quorate_protocol::types::Hash;
use quorate_system::thread::lock;
use ring::digest::{Context, SHA256};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName};
use rustls::pki_types::{SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage, RawPublicKeyEntity, VerifiedPath};

use super::ClientError;
use super::certificate::{self, Certificate, Validity};

/// Most signatures that are remembered: a few for each check.
const SIGNATURES_MAX: usize = 4096;

pub(super) type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

/// When a chain ceases to be valid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChainEnd {
    /// In seconds since 1970.
    pub expiry: u64,
    /// The member that expires then, such as `the root certificate "Example CA"`.
    pub member: String,
    /// For how long that member is valid in all, in seconds.
    pub lifetime_s: u64,
}

impl ChainEnd {
    /// The end of the server's own certificate.
    pub(super) fn own(Validity { from, until }: Validity) -> Self {
        Self {
            expiry: until,
            member: "the certificate".into(),
            lifetime_s: until.saturating_sub(from),
        }
    }

    /// Adds an issuer, which has to be valid `now`.
    fn extend(&mut self, issuer: Issuer<'_>, now: u64) -> Result<(), String> {
        issuer.check_dates(now)?;
        if issuer.validity.until < self.expiry {
            *self = Self { member: issuer.describe(), ..Self::own(issuer.validity) };
        }
        Ok(())
    }
}

/// A member of a chain above the server's own certificate.
#[derive(Clone, Copy)]
struct Issuer<'a> {
    /// What messages call it: `intermediate` or `root`.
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

/// Trusted certificates.
#[derive(Debug, Default)]
pub(super) struct Roots {
    anchors: Vec<TrustAnchor<'static>>,
    /// In the order of the anchors.
    details: Vec<RootDetails>,
    /// Whether they come from `ca`, and so may have issued home-made certificates.
    pub(super) is_private: bool,
}

/// What is needed of a trusted [`Certificate`] besides its anchor.
#[derive(Debug)]
struct RootDetails {
    hash: Hash,
    subject: Vec<u8>,
    common_name: Option<String>,
    key: Vec<u8>,
    validity: Validity,
    depth_max: usize,
}

impl Roots {
    /// Those in a PEM text, if there are any.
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

/// Whether the certificates of a server lead to a trusted one, regardless of the server's name.
enum ChainVerdict {
    Trusted(ChainEnd),
    /// The chain has this fault.
    Refused(String),
    /// The chain may be valid, but quorate cannot verify it. The text continues a sentence about
    /// the chain.
    BeyondLimit(&'static str),
}

impl ChainVerdict {
    /// The verdict on one path to a root.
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
}

/// The verification of what one server presents.
pub(super) struct Verification<'a> {
    pub(super) roots: &'a Roots,
    pub(super) own: &'a CertificateDer<'a>,
    pub(super) others: &'a [CertificateDer<'a>],
    pub(super) algorithms: Algorithms<'a>,
    /// In seconds since 1970.
    pub(super) now: u64,
}

impl Verification<'_> {
    /// The end of the valid chain that lasts longest, or why there is none for `name`.
    pub(super) fn run(&self, name: &ServerName<'_>) -> Result<ChainEnd, ClientError> {
        let Some(own) = Certificate::parse(self.own) else {
            return Err(ClientError::remote("the certificate is malformed"));
        };
        if let Err(fault) = own.validity().check(self.now) {
            return Err(ClientError::remote(format!("the certificate {fault}")));
        }
        match self.verify_chain(&own) {
            ChainVerdict::Trusted(end) => {
                self.verify_name(&own, name)?;
                Ok(end)
            }
            ChainVerdict::Refused(fault) => Err(ClientError::remote(fault)),
            ChainVerdict::BeyondLimit(limit) => {
                // A wrong name takes precedence over a limit, unless the limit hides the names.
                let are_names_unreadable =
                    own.has_alternative_names() && EndEntityCert::try_from(self.own).is_err();
                if !are_names_unreadable {
                    self.verify_name(&own, name)?;
                }
                let message = format!("the certificate chain {limit}");
                Err(ClientError::limit(message, "`pin` trusts the certificate"))
            }
        }
    }

    /// If webpki finds no path to a root, the certificate may still be trusted itself, or be signed
    /// directly by one in `ca`.
    fn verify_chain(&self, own: &Certificate<'_>) -> ChainVerdict {
        let error = match self.best_path(own) {
            Ok(verdict) => return verdict,
            Err(error) => error,
        };
        if self.is_root() && own.is_for_servers() {
            return ChainVerdict::Trusted(ChainEnd::own(own.validity()));
        }
        let is_home_made =
            matches!(error, Error::UnsupportedCertVersion | Error::CaUsedAsEndEntity);
        if is_home_made && let Some(verdict) = self.directly_signed(own) {
            return verdict;
        }
        match self.limit(&error, own) {
            Some(limit) => ChainVerdict::BeyondLimit(limit),
            None => ChainVerdict::Refused(self.explain(&error, own)),
        }
    }

    /// The common name counts only if there is no subjectAltName, and only in a certificate that is
    /// trusted itself or signed directly by one in `ca`.
    fn verify_name(&self, own: &Certificate<'_>, name: &ServerName<'_>) -> Result<(), ClientError> {
        let text = name.to_str();
        let is_named = if own.has_alternative_names() {
            let parsed = EndEntityCert::try_from(self.own);
            parsed.is_ok_and(|it| it.verify_is_valid_for_subject_name(name).is_ok())
        } else if self.is_root() || self.directly_signed(own).is_some() {
            own.has_common_name(&text)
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

    /// Whether the server's own certificate is among the trusted ones.
    fn is_root(&self) -> bool {
        let hash = certificate::hash(self.own);
        self.roots.details.iter().any(|it| it.hash == hash)
    }

    /// Completes the `end` of `depth` certificates with their `root`. webpki checks neither the
    /// dates of a root nor the depth that it allows.
    fn add_root(
        &self,
        mut end: ChainEnd,
        depth: usize,
        root: &RootDetails,
    ) -> Result<ChainEnd, String> {
        if depth > root.depth_max && !self.is_root() {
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

    /// The verdict on the path to a root that lasts longest, or why webpki finds no path.
    fn best_path(&self, own: &Certificate<'_>) -> Result<ChainVerdict, Error> {
        let parsed = EndEntityCert::try_from(self.own)?;
        let best = RefCell::new(None);
        let consider = |path: &VerifiedPath<'_>| {
            let verdict = ChainVerdict::of_path(self.end_of(path, own));
            // No path lasts longer than the server's own certificate.
            let is_longest = verdict.trusted_until() == Some(own.validity().until);
            keep_longer(&mut best.borrow_mut(), verdict);
            // An error makes webpki try the next path.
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
        match best.take() {
            Some(verdict) => Ok(verdict),
            None => Err(outcome.err().unwrap_or(Error::UnknownIssuer)),
        }
    }

    fn end_of(&self, path: &VerifiedPath<'_>, own: &Certificate<'_>) -> Result<ChainEnd, String> {
        let mut end = ChainEnd::own(own.validity());
        let mut depth = 1;
        for der in path.intermediate_certificates().map(|it| it.der()) {
            let intermediate =
                Certificate::parse(&der).ok_or("an intermediate certificate is malformed")?;
            end.extend(Issuer::intermediate(&intermediate), self.now)?;
            // One that an authority has issued to itself does not count (RFC 5280, section 6.1.4).
            if !intermediate.is_self_issued() {
                depth += 1;
            }
        }
        // By address: a renewed root equals its predecessor, except for the dates.
        let index = self.roots.anchors.iter().position(|it| std::ptr::eq(it, path.anchor()));
        let index = index.ok_or("the root is unknown")?;
        self.add_root(end, depth, &self.roots.details[index])
    }

    /// The verdict on a certificate that one in `ca` has signed directly. By default `openssl x509
    /// -req` makes version 1 and `openssl req -x509` an authority, neither with a subjectAltName.
    /// curl accepts these, and webpki does not. Name constraints cannot be applied to them.
    fn directly_signed(&self, own: &Certificate<'_>) -> Option<ChainVerdict> {
        if !self.roots.is_private || !own.is_for_servers() {
            return None;
        }
        let mut fitting = self.algorithms.to_vec();
        fitting.retain(|it| own.has_signature_algorithm(&it.signature_alg_id()));
        let mut best = None;
        for (anchor, root) in self.roots.anchors.iter().zip(&self.roots.details) {
            let is_issuer = root.subject == own.issuer() && anchor.name_constraints.is_none();
            if is_issuer && is_signed(&root.key, &fitting, own.signed_part(), own.signature()) {
                let end = self.add_root(ChainEnd::own(own.validity()), 1, root);
                keep_longer(&mut best, ChainVerdict::of_path(end));
            }
        }
        best
    }

    /// The limit of webpki that has caused `error`; `None` if the chain is at fault.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum of webpki is open")]
    fn limit(&self, error: &Error, own: &Certificate<'_>) -> Option<&'static str> {
        Some(match error {
            Error::UnsupportedSignatureAlgorithmContext(_)
            | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
                "has a signature that quorate cannot verify, such as SHA-1, P-521, ECDSA with \
                 SHA-512 or RSA-PSS with a long salt"
            }
            Error::InvalidSignatureForPublicKey if self.has_unsupported_issuer(own) => {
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

    /// Whether an issuer of a presented certificate has an RSA key of an unsupported size.
    fn has_unsupported_issuer(&self, own: &Certificate<'_>) -> bool {
        let others = self.parse_others();
        let mut issuers = vec![own.issuer()];
        issuers.extend(others.iter().map(Certificate::issuer));
        let trusted = self.roots.details.iter().map(|it| (&*it.subject, &*it.key));
        let presented = others.iter().map(|it| (it.subject(), it.key()));
        trusted.chain(presented).any(|(subject, key)| {
            issuers.contains(&subject) && certificate::is_unsupported_rsa(key)
        })
    }

    /// The further certificates that the server presents, without malformed ones.
    fn parse_others(&self) -> Vec<Certificate<'_>> {
        self.others.iter().filter_map(|der| Certificate::parse(der)).collect()
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum of webpki is open")]
    fn explain(&self, error: &Error, own: &Certificate<'_>) -> String {
        let fault = match error {
            Error::CertExpired { not_after: date, .. }
            | Error::CertNotValidYet { not_before: date, .. } => {
                return self.explain_date(date.as_secs());
            }
            Error::UnknownIssuer | Error::CaUsedAsEndEntity | Error::UnsupportedCertVersion
                if own.is_self_issued() =>
            {
                "is self-signed; `pin` trusts it, or `ca` with this certificate"
            }
            _ if !own.is_for_servers() => "is not issued for servers",
            Error::UnknownIssuer => {
                "has an unknown issuer, or its chain is incomplete; `ca` or `pin` trusts a \
                 private one"
            }
            Error::CaUsedAsEndEntity | Error::UnsupportedCertVersion => {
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

    /// Names the intermediate certificate that is not valid now. webpki reports only its `date`.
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

/// Keeps the path that is trusted for longer. Of equal paths, and of refused ones, the first stays.
fn keep_longer(best: &mut Option<ChainVerdict>, other: ChainVerdict) {
    if best.as_ref().is_none_or(|best| best.trusted_until() < other.trusted_until()) {
        *best = Some(other);
    }
}

/// Whether `signature` is that of `message` under the `SubjectPublicKeyInfo` `key`.
pub(super) fn is_signed(key: &[u8], by: Algorithms<'_>, message: &[u8], signature: &[u8]) -> bool {
    RawPublicKeyEntity::try_from(&key.into())
        .is_ok_and(|key| by.iter().any(|it| key.verify_signature(*it, message, signature).is_ok()))
}

/// Hashes of the signatures of certificates that were found correct. Only that arithmetic is
/// saved: each probe checks dates, names, trust and the signature of its handshake anew.
#[derive(Debug, Default)]
pub(super) struct KnownSignatures(Mutex<BTreeSet<Hash>>);

impl KnownSignatures {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<Hash>> {
        lock(&self.0)
    }
}

/// An algorithm that does not verify a known signature again.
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
