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
    fn extend(&mut self, role: &str, issuer: Issuer<'_>, now: u64) -> Result<(), String> {
        let member = || match issuer.common_name {
            Some(name) => format!("the {role} certificate {name:?}"),
            None => format!("the {role} certificate"),
        };
        issuer.validity.check(now).map_err(|fault| format!("{} {fault}", member()))?;
        if issuer.validity.until < self.expiry {
            *self = Self { member: member(), ..Self::own(issuer.validity) };
        }
        Ok(())
    }
}

#[derive(Clone, Copy)]
struct Issuer<'a> {
    common_name: Option<&'a str>,
    validity: Validity,
}

impl<'a> Issuer<'a> {
    fn of(certificate: &'a Certificate<'_>) -> Self {
        Self { common_name: certificate.common_name(), validity: certificate.validity() }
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
        Some(roots).filter(|roots| !roots.anchors.is_empty())
    }

    fn issuer(&self, index: usize) -> Issuer<'_> {
        let root = &self.details[index];
        Issuer { common_name: root.common_name.as_deref(), validity: root.validity }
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
        let end = self.verify(name).map_err(ClientError::remote)?;
        end.map_err(|what| {
            ClientError::limit(
                format!("the certificate chain {what}"),
                "`pin` trusts the certificate",
            )
        })
    }

    /// The inner error is a limit. A wrong date or name takes precedence over that.
    fn verify(&self, name: &ServerName<'_>) -> Result<Result<ChainEnd, &'static str>, String> {
        let own = Certificate::parse(self.own).ok_or("the certificate is malformed")?;
        own.validity().check(self.now).map_err(|fault| format!("the certificate {fault}"))?;
        let (parsed, is_root) = (EndEntityCert::try_from(self.own), self.is_root());
        let end = match parsed.as_ref().map_err(Error::clone).and_then(|it| self.chain(it, &own)) {
            Ok(end) => Ok(end?),
            Err(_) if is_root && own.is_for_servers() => Ok(ChainEnd::own(own.validity())),
            Err(error @ (Error::UnsupportedCertVersion | Error::CaUsedAsEndEntity)) => {
                Ok(self.directly_signed(&own).ok_or_else(|| self.explain(&error, &own))??)
            }
            Err(error) => {
                Err(self.limit(&error, &own).ok_or_else(|| self.explain(&error, &own))?)
            }
        };
        let text = name.to_str();
        let is_named = if own.has_alternative_names() {
            parsed.map_or(end.is_err(), |it| it.verify_is_valid_for_subject_name(name).is_ok())
        } else if is_root || self.directly_signed(&own).is_some() {
            own.has_common_name(&text)
        } else {
            return Err("the certificate has no subjectAltName, which browsers require too; \
                        `pin` trusts it, or `ca` with its issuer"
                .into());
        };
        if is_named {
            Ok(end)
        } else {
            Err(format!("the certificate is not valid for the name {text}"))
        }
    }

    /// Whether the server's own certificate is among the trusted ones.
    fn is_root(&self) -> bool {
        let hash = certificate::hash(self.own);
        self.roots.details.iter().any(|it| it.hash == hash)
    }

    /// Completes the `end` of `depth` certificates with the root of that `index`.
    fn rooted(&self, mut end: ChainEnd, depth: usize, index: usize) -> Result<ChainEnd, String> {
        let fault = match self.roots.details[index].depth_max {
            most if depth <= most || self.is_root() => {
                return end.extend("root", self.roots.issuer(index), self.now).map(|()| end);
            }
            0 if self.roots.is_private => "certificate's issuer in `ca` is no authority",
            0 => "certificate's issuer is no authority",
            _ => "certificate chain is longer than its root allows",
        };
        Err(format!("the {fault}; `pin` trusts the certificate"))
    }

    /// Tries all paths to a root, unless one lasts as long as the server's own certificate. The
    /// inner error is a root outside its dates or constraints, which webpki does not know.
    fn chain(
        &self,
        parsed: &EndEntityCert<'_>,
        own: &Certificate<'_>,
    ) -> Result<Result<ChainEnd, String>, Error> {
        let best = RefCell::new(None::<Result<ChainEnd, String>>);
        let consider = |path: &VerifiedPath<'_>| {
            let end = self.end_of(path, own);
            let is_longest = end.as_ref().is_ok_and(|it| it.expiry == own.validity().until);
            keep_longer(&mut best.borrow_mut(), end);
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
        best.take().ok_or_else(|| outcome.err().unwrap_or(Error::UnknownIssuer))
    }

    fn end_of(&self, path: &VerifiedPath<'_>, own: &Certificate<'_>) -> Result<ChainEnd, String> {
        let (mut end, mut depth) = (ChainEnd::own(own.validity()), 1);
        for der in path.intermediate_certificates().map(|it| it.der()) {
            let intermediate =
                Certificate::parse(&der).ok_or("an intermediate certificate is malformed")?;
            end.extend("intermediate", Issuer::of(&intermediate), self.now)?;
            // One that an authority has issued to itself does not count (RFC 5280, section 6.1.4).
            depth += usize::from(!intermediate.is_self_issued());
        }
        // By address: a renewed root equals its predecessor, except for the dates.
        let index = self.roots.anchors.iter().position(|it| std::ptr::eq(it, path.anchor()));
        self.rooted(end, depth, index.ok_or("the root is unknown")?)
    }

    /// The end of a certificate that one in `ca` has signed directly. By default `openssl x509
    /// -req` makes version 1 and `openssl req -x509` an authority, neither with a subjectAltName.
    /// curl accepts these, and webpki does not. Name constraints cannot be applied to them.
    fn directly_signed(&self, own: &Certificate<'_>) -> Option<Result<ChainEnd, String>> {
        (self.roots.is_private && own.is_for_servers()).then_some(())?;
        let (mut fitting, mut best) = (self.algorithms.to_vec(), None);
        fitting.retain(|it| own.has_signature_algorithm(&it.signature_alg_id()));
        for (index, anchor) in self.roots.anchors.iter().enumerate() {
            let root = &self.roots.details[index];
            let is_issuer = root.subject == own.issuer() && anchor.name_constraints.is_none();
            if is_issuer && is_signed(&root.key, &fitting, own.signed_part(), own.signature()) {
                keep_longer(&mut best, self.rooted(ChainEnd::own(own.validity()), 1, index));
            }
        }
        best
    }

    /// What keeps webpki from judging the chain, if `error` is no fault of that.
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

    fn has_unsupported_issuer(&self, own: &Certificate<'_>) -> bool {
        let others = Vec::from_iter(self.others.iter().filter_map(|der| Certificate::parse(der)));
        let roots = self.roots.details.iter().map(|it| (&*it.subject, &*it.key));
        roots.chain(others.iter().map(|it| (it.subject(), it.key()))).any(|(subject, key)| {
            (own.issuer() == subject || others.iter().any(|it| it.issuer() == subject))
                && certificate::is_unsupported_rsa(key)
        })
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum of webpki is open")]
    fn explain(&self, error: &Error, own: &Certificate<'_>) -> String {
        let others = || self.others.iter().filter_map(|der| Certificate::parse(der));
        let fault = match error {
            Error::CertExpired { not_after: date, .. }
            | Error::CertNotValidYet { not_before: date, .. } => {
                let has_date = |it: Validity| [it.from, it.until].contains(&date.as_secs());
                let found = others().filter(|it| has_date(it.validity())).find_map(|it| {
                    ChainEnd::own(it.validity())
                        .extend("intermediate", Issuer::of(&it), self.now)
                        .err()
                });
                return found
                    .unwrap_or_else(|| "an intermediate certificate is out of date".into());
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
}

fn keep_longer(best: &mut Option<Result<ChainEnd, String>>, other: Result<ChainEnd, String>) {
    let expiry = |end: &Result<ChainEnd, String>| end.as_ref().ok().map(|it| it.expiry);
    if best.as_ref().is_none_or(|best| expiry(best) < expiry(&other)) {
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
        let (mut context, mut hash) = (Context::new(&SHA256), Hash([0; 32]));
        for part in [&*self.public_key_alg_id(), &*self.signature_alg_id(), key, message, signature]
        {
            context.update(&part.len().to_be_bytes());
            context.update(part);
        }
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
