//! Reads the fields of an X.509 certificate (RFC 5280, section 4.1). It accepts certificates of any
//! version, and does not verify them.

use aws_lc_rs::digest::{SHA256, digest};
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Hash;
use quorate_system::clock;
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

/// The maximum length of a common name in bytes. A longer name is ignored.
const NAME_BYTES_MAX: usize = 255;

/// The validity period of a certificate. Both ends are inclusive, and in seconds since 1970.
#[derive(Clone, Copy, Debug)]
pub(super) struct Validity {
    pub(super) from: u64,
    pub(super) until: u64,
}

impl Validity {
    /// Checks that `now` is within the period. The error is a phrase such as "expired at …", which
    /// the caller appends to the name of the certificate.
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

/// A parsed certificate, which borrows its DER encoding.
pub(super) struct Certificate<'a>(X509Certificate<'a>);

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        // Skip the parsing of extensions. Only three of them are needed, and they are decoded on
        // demand.
        let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
        parser.parse(der).ok().map(|(_, certificate)| Self(certificate))
    }

    /// Returns the validity period. A time before 1970 is treated as 1970.
    pub(super) fn validity(&self) -> Validity {
        let seconds = |time: ASN1Time| time.timestamp().max(0).cast_unsigned();
        let validity = self.0.validity();
        Validity { from: seconds(validity.not_before), until: seconds(validity.not_after) }
    }

    /// Returns the distinguished name of the subject, in DER.
    pub(super) fn subject(&self) -> &'a [u8] {
        self.0.subject.as_raw()
    }

    /// Returns the distinguished name of the issuer, in DER.
    pub(super) fn issuer(&self) -> &'a [u8] {
        self.0.issuer.as_raw()
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.issuer() == self.subject()
    }

    /// Returns the `SubjectPublicKeyInfo`, in DER.
    pub(super) fn key(&self) -> &'a [u8] {
        self.0.subject_pki.raw
    }

    /// Returns the bytes that the issuer has signed.
    pub(super) fn signed_part(&self) -> &[u8] {
        self.0.tbs_certificate.as_ref()
    }

    pub(super) fn signature(&self) -> &[u8] {
        &self.0.signature_value.data
    }

    /// Returns whether the certificate is signed with `algorithm`, which is an object identifier
    /// followed by its parameters, in DER.
    pub(super) fn has_signature_algorithm(&self, algorithm: &[u8]) -> bool {
        let declared = &self.0.tbs_certificate.signature;
        let Ok((rest, id)) = Oid::from_der(algorithm) else { return false };
        let parameters = Any::from_der(rest).ok().map(|(_, parameters)| parameters);
        declared.algorithm == id && declared.parameters == parameters
    }

    pub(super) fn has_alternative_names(&self) -> bool {
        self.extension(&OID_X509_EXT_SUBJECT_ALT_NAME).is_some()
    }

    /// Returns the last common name of the subject.
    ///
    /// It reads the raw bytes, because `as_str` would reject the `TeletexString` type that old
    /// certificates use.
    pub(super) fn common_name(&self) -> Option<&str> {
        let name = self.0.subject.iter_common_name().last()?.as_slice();
        str::from_utf8(name).ok().filter(|name| name.len() <= NAME_BYTES_MAX)
    }

    /// Returns whether the common name matches `host`. The name may begin with the wildcard `*.`
    /// (RFC 6125, section 6.4.4).
    pub(super) fn has_common_name(&self, host: &str) -> bool {
        let Some(name) = self.common_name() else { return false };
        match (name.strip_prefix("*."), host.split_once('.')) {
            // A wildcard stands for exactly one label, and never matches an IP address.
            (Some(domain), Some((_, parent))) if host.parse::<std::net::IpAddr>().is_err() => {
                domain.eq_ignore_ascii_case(parent)
            }
            _ => name.eq_ignore_ascii_case(host),
        }
    }

    /// Returns whether the extended key usage allows server authentication. A certificate without
    /// that extension may be used for any purpose.
    pub(super) fn is_for_servers(&self) -> bool {
        match self.decoded::<ExtendedKeyUsage<'_>>(&OID_X509_EXT_EXTENDED_KEY_USAGE) {
            Ok(Some(purposes)) => purposes.server_auth,
            Ok(None) => true,
            Err(_) => false,
        }
    }

    /// Returns the maximum number of certificates that a chain may have below this one (RFC 5280,
    /// sections 4.2.1.3 and 4.2.1.9). Zero means that this certificate may not sign others.
    ///
    /// A certificate without `basicConstraints` may sign if it is a version 1 root, or if its
    /// `keyUsage` allows it. OpenSSL does the same (`check_ca` in `crypto/x509/v3_purp.c`).
    pub(super) fn depth_max(&self) -> usize {
        let usage = self.decoded::<KeyUsage>(&OID_X509_EXT_KEY_USAGE);
        let constraints = self.decoded::<BasicConstraints>(&OID_X509_EXT_BASIC_CONSTRAINTS);

        // A certificate with a malformed extension may not sign.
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
            // The path length constraint counts only intermediate certificates. Add one for the
            // server's certificate at the end of the chain.
            Some(intermediates) => (intermediates as usize).saturating_add(1),
            None => usize::MAX,
        }
    }

    /// Decodes the extension `id`, or returns `None` if the certificate does not have it. A
    /// malformed value is an error, so that it is not mistaken for the absence of a restriction.
    fn decoded<T: FromDer<'a, X509Error>>(&self, id: &Oid<'_>) -> Result<Option<T>, X509Error> {
        let Some(extension) = self.extension(id) else { return Ok(None) };
        let (_, value) = T::from_der(extension.value)?;
        Ok(Some(value))
    }

    fn extension(&self, id: &Oid<'_>) -> Option<&X509Extension<'a>> {
        self.0.iter_extensions().find(|extension| extension.oid == *id)
    }
}

/// Returns whether `key`, a `SubjectPublicKeyInfo`, is an RSA key of a size that rustls does not
/// support. Its algorithms handle 2,048 to 8,192 bits, as their names say. For a key of any other
/// size, they report every signature as wrong.
pub(super) fn is_unsupported_rsa(key: &[u8]) -> bool {
    let Ok((_, key)) = SubjectPublicKeyInfo::from_der(key) else { return false };
    let Ok(PublicKey::RSA(key)) = key.parsed() else { return false };

    // Leading zeros do not count towards the size of the modulus.
    let mut bytes = key.modulus.iter().skip_while(|byte| **byte == 0);
    let Some(first) = bytes.next() else { return true };
    let bits = first.ilog2() as usize + 1 + 8 * bytes.count();
    !(2048..=8192).contains(&bits)
}

/// Returns the SHA-256 hash of a DER-encoded certificate.
pub fn hash(der: &[u8]) -> Hash {
    let mut hash = Hash([0; 32]);
    hash.0.copy_from_slice(digest(&SHA256, der).as_ref());
    hash
}

/// Returns the `notAfter` time of a DER-encoded certificate, in seconds since 1970.
pub fn expiry(der: &[u8]) -> Option<u64> {
    Certificate::parse(der).map(|it| it.validity().until)
}

/// Formats a time in seconds since 1970 for use in messages.
pub fn date(seconds: u64) -> String {
    clock::wall_text_of_seconds(seconds.saturating_mul(1000).min(WallTime::LAST_PRINTABLE.0))
}
