//! The fields of an X.509 certificate of any version (RFC 5280, section 4.1), whether it is valid
//! or not.

use quorate_protocol::time::WallTime;
use quorate_protocol::types::Hash;
use quorate_system::clock;
use ring::digest::{SHA256, digest};
use x509_parser::asn1_rs::{Any, FromDer, Oid};
use x509_parser::certificate::{X509Certificate, X509CertificateParser};
use x509_parser::error::X509Error;
use x509_parser::extensions::{BasicConstraints, ExtendedKeyUsage, KeyUsage, X509Extension};
use x509_parser::nom::Parser;
use x509_parser::oid_registry::{
    OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_EXTENDED_KEY_USAGE, OID_X509_EXT_KEY_USAGE,
    OID_X509_EXT_SUBJECT_ALT_NAME,
};
use x509_parser::public_key::PublicKey;
use x509_parser::time::ASN1Time;
use x509_parser::x509::SubjectPublicKeyInfo;

/// Longest common name, in bytes, that is used or shown.
const NAME_BYTES_MAX: usize = 255;

/// The first and the last second in which a certificate is valid, since 1970.
#[derive(Clone, Copy, Debug)]
pub(super) struct Validity {
    pub(super) from: u64,
    pub(super) until: u64,
}

impl Validity {
    /// The error continues a sentence about the certificate.
    pub(super) fn check(self, now: u64) -> Result<(), String> {
        if now > self.until {
            return Err(format!("expired at {}", date(self.until)));
        }
        if now < self.from {
            return Err(format!("is valid only from {}", date(self.from)));
        }
        Ok(())
    }
}

pub(super) struct Certificate<'a>(X509Certificate<'a>);

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        // Only three extensions are needed, and only for some certificates.
        let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
        parser.parse(der).ok().map(|(_, certificate)| Self(certificate))
    }

    /// A time before 1970 counts as 1970.
    pub(super) fn validity(&self) -> Validity {
        let seconds = |time: ASN1Time| time.timestamp().max(0).cast_unsigned();
        let validity = self.0.validity();
        Validity { from: seconds(validity.not_before), until: seconds(validity.not_after) }
    }

    /// The distinguished name of its subject, in DER.
    pub(super) fn subject(&self) -> &'a [u8] {
        self.0.subject.as_raw()
    }

    /// The distinguished name of its issuer, in DER.
    pub(super) fn issuer(&self) -> &'a [u8] {
        self.0.issuer.as_raw()
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.issuer() == self.subject()
    }

    /// Its `SubjectPublicKeyInfo`, in DER.
    pub(super) fn key(&self) -> &'a [u8] {
        self.0.subject_pki.raw
    }

    /// The bytes that its issuer has signed.
    pub(super) fn signed_part(&self) -> &[u8] {
        self.0.tbs_certificate.as_ref()
    }

    pub(super) fn signature(&self) -> &[u8] {
        &self.0.signature_value.data
    }

    /// Whether it names this signature algorithm: an object identifier and its parameters, in DER.
    pub(super) fn has_signature_algorithm(&self, algorithm: &[u8]) -> bool {
        let own = &self.0.tbs_certificate.signature;
        Oid::from_der(algorithm).is_ok_and(|(rest, id)| {
            own.algorithm == id && own.parameters == Any::from_der(rest).ok().map(|(_, it)| it)
        })
    }

    pub(super) fn has_alternative_names(&self) -> bool {
        self.extension(&OID_X509_EXT_SUBJECT_ALT_NAME).is_some()
    }

    /// The last common name of its subject. `as_str` would refuse a TeletexString, which old
    /// certificates have.
    pub(super) fn common_name(&self) -> Option<&str> {
        let name = self.0.subject.iter_common_name().last()?.as_slice();
        str::from_utf8(name).ok().filter(|name| name.len() <= NAME_BYTES_MAX)
    }

    /// Whether its common name, which may begin with `*.`, matches (RFC 6125, section 6.4.4).
    pub(super) fn has_common_name(&self, host: &str) -> bool {
        let Some(name) = self.common_name() else { return false };
        match (name.strip_prefix("*."), host.split_once('.')) {
            (Some(domain), Some((_, parent))) if host.parse::<std::net::IpAddr>().is_err() => {
                domain.eq_ignore_ascii_case(parent)
            }
            _ => name.eq_ignore_ascii_case(host),
        }
    }

    /// Whether its purposes, if it names any, include that of a server.
    pub(super) fn is_for_servers(&self) -> bool {
        self.decoded::<ExtendedKeyUsage<'_>>(&OID_X509_EXT_EXTENDED_KEY_USAGE)
            .is_ok_and(|purposes| purposes.is_none_or(|it| it.server_auth))
    }

    /// How many certificates a chain may have below this one (RFC 5280, sections 4.2.1.3 and
    /// 4.2.1.9). Without basicConstraints, a root of version 1 or one whose keyUsage allows it may
    /// sign, as for OpenSSL (`check_ca` in crypto/x509/v3_purp.c).
    pub(super) fn depth_max(&self) -> usize {
        let usage = self.decoded::<KeyUsage>(&OID_X509_EXT_KEY_USAGE);
        let constraints = self.decoded::<BasicConstraints>(&OID_X509_EXT_BASIC_CONSTRAINTS);
        let Ok(usage) = usage else { return 0 };
        let Ok(constraints) = constraints else { return 0 };
        if usage.is_some_and(|it| !it.key_cert_sign()) {
            return 0;
        }
        let Some(constraints) = constraints else {
            let is_old_root = self.0.extensions().is_empty() && self.is_self_issued();
            return if usage.is_some() || is_old_root { usize::MAX } else { 0 };
        };
        if !constraints.ca {
            return 0;
        }
        match constraints.path_len_constraint {
            Some(intermediates) => (intermediates as usize).saturating_add(1),
            None => usize::MAX,
        }
    }

    /// The value of an extension, if it has that one. A malformed value is an error, so that it is
    /// not mistaken for a missing restriction.
    fn decoded<T: FromDer<'a, X509Error>>(&self, id: &Oid<'_>) -> Result<Option<T>, X509Error> {
        let Some(extension) = self.extension(id) else { return Ok(None) };
        Ok(Some(T::from_der(extension.value)?.1))
    }

    fn extension(&self, id: &Oid<'_>) -> Option<&X509Extension<'a>> {
        self.0.iter_extensions().find(|extension| extension.oid == *id)
    }
}

/// Whether a `SubjectPublicKeyInfo` is RSA outside of ring's 2,048 to 8,192 bits. ring reports every
/// signature of such a key as wrong.
pub(super) fn is_unsupported_rsa(key: &[u8]) -> bool {
    let Ok((_, key)) = SubjectPublicKeyInfo::from_der(key) else { return false };
    let Ok(PublicKey::RSA(key)) = key.parsed() else { return false };
    !(256..=1024).contains(&key.modulus.iter().skip_while(|byte| **byte == 0).count())
}

/// The SHA-256 hash of its DER encoding.
pub fn hash(der: &[u8]) -> Hash {
    let mut hash = Hash([0; 32]);
    hash.0.copy_from_slice(digest(&SHA256, der).as_ref());
    hash
}

/// Its `notAfter`, in seconds since 1970.
pub fn expiry(der: &[u8]) -> Option<u64> {
    Certificate::parse(der).map(|it| it.validity().until)
}

/// A time of a certificate, for people.
pub fn date(seconds: u64) -> String {
    clock::wall_text_of_seconds(seconds.saturating_mul(1000).min(WallTime::LAST_PRINTABLE.0))
}
