//! Password hashes: PBKDF2-HMAC-SHA256 in the PHC string format, `$pbkdf2-sha256$i=N$SALT$HASH`,
//! with salt and hash in Base64 without padding.

use std::fmt;
use std::num::NonZeroU32;

use base64ct::{Base64Unpadded, Encoding};
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA256};

use super::error::ConfigError;
use super::reader::Field;

/// OWASP's Password Storage Cheat Sheet recommends this count for HMAC-SHA256.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).expect("it is not zero");
/// More would keep all other sign-ins waiting.
const ITERATIONS_MAX: u32 = 10_000_000;
const PREFIX: &str = "$pbkdf2-sha256$i=";
const HASH_BYTES: usize = 32;

/// The `password` of an operator. One in a format of a later release matches no password.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash(String);

impl PasswordHash {
    /// Hashes `password`, which is slow on purpose.
    pub fn new(password: &str, salt: &[u8; 16]) -> Self {
        let mut hash = [0; HASH_BYTES];
        pbkdf2::derive(PBKDF2_HMAC_SHA256, ITERATIONS, salt, password.as_bytes(), &mut hash);
        let [salt, hash] = [&salt[..], &hash].map(Base64Unpadded::encode_string);
        Self(format!("{PREFIX}{ITERATIONS}${salt}${hash}"))
    }

    /// Whether `stored` is a hash of `password`. Without one it takes as long, so that the time
    /// does not reveal which operators exist.
    pub fn verify(stored: Option<&Self>, password: &str) -> bool {
        let parts = stored.and_then(Self::parts);
        let is_usable = parts.is_some();
        let (iterations, salt, hash) = parts.unwrap_or((ITERATIONS, vec![0], vec![0; HASH_BYTES]));
        let verdict =
            pbkdf2::verify(PBKDF2_HMAC_SHA256, iterations, &salt, password.as_bytes(), &hash);
        verdict.is_ok() && is_usable
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn parts(&self) -> Option<(NonZeroU32, Vec<u8>, Vec<u8>)> {
        let (count, rest) = self.0.strip_prefix(PREFIX)?.split_once('$')?;
        let (salt, hash) = rest.split_once('$')?;
        let count = count.parse().ok().filter(|it: &NonZeroU32| it.get() <= ITERATIONS_MAX)?;
        let hash = Base64Unpadded::decode_vec(hash).ok().filter(|it| it.len() == HASH_BYTES)?;
        Some((count, Base64Unpadded::decode_vec(salt).ok()?, hash))
    }

    /// No error quotes the value: it may be the password itself.
    pub(super) fn read(field: &Field<'_>) -> Result<Self, ConfigError> {
        let hash = Self(field.as_text().unwrap_or_default().to_owned());
        if hash.parts().is_some() || hash.0.starts_with("REDACTED-") || field.ignores_unknown() {
            return Ok(hash);
        }
        Err(field
            .problem("`password` must be a hash, not the password itself")
            .hint("`quorate operator password NAME` prints a link at which to set it"))
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}
