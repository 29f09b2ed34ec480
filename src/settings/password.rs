//! Parsing and formatting of stored password hashes. Only the web interface computes the hashes.
//!
//! They are in the PHC string format, with the salt and the digest in Base64 without padding:
//!
//! ```text
//! $argon2id$v=19$m=KIB,t=PASSES,p=LANES$SALT$DIGEST
//! $pbkdf2-sha256$i=ITERATIONS$SALT$DIGEST
//! ```

use std::fmt;
use std::num::NonZeroU32;

use base64ct::{Base64Unpadded, Encoding};

use super::error::ConfigError;
use super::reader::Field;

pub const DIGEST_BYTES: usize = 32;
/// The maximum memory cost of a stored hash, in KiB. It limits the memory that a node uses to
/// verify a password.
pub const MEMORY_KIB_MAX: u32 = 64 << 10;
/// The maximum number of PBKDF2 iterations. With more, verifying one password would hold up the
/// other sign-ins for too long.
const ITERATIONS_MAX: u32 = 10_000_000;
const PASSES_MAX: u32 = 10;
const LANES_MAX: u32 = 8;
/// The minimum memory per lane that the `argon2` crate accepts, in KiB.
const LANE_KIB_MIN: u32 = 8;
const ARGON2_SALT_BYTES_MIN: usize = 8;

/// A password hash function with its cost parameters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HashScheme {
    Argon2id {
        memory_kib: u32,
        passes: u32,
        lanes: u32,
    },
    /// PBKDF2 with HMAC-SHA256. A stored hash of this scheme is verified, and then replaced by an
    /// Argon2id hash.
    Pbkdf2 {
        iterations: NonZeroU32,
    },
}

impl HashScheme {
    /// The default Argon2id parameters. These and the iteration count of `PBKDF2` come from OWASP's
    /// Password Storage Cheat Sheet.
    pub const ARGON2ID: Self = Self::Argon2id { memory_kib: 19_456, passes: 2, lanes: 1 };
    pub const PBKDF2: Self =
        Self::Pbkdf2 { iterations: NonZeroU32::new(600_000).expect("it is not zero") };

    /// Returns the prefix that identifies this hash function in a PHC string.
    pub const fn prefix(self) -> &'static str {
        match self {
            Self::Argon2id { .. } => "$argon2id$v=19$",
            Self::Pbkdf2 { .. } => "$pbkdf2-sha256$",
        }
    }

    /// Parses the part of a PHC string before the salt. Returns `None` if the hash function is
    /// unknown or a cost parameter is out of range.
    fn parse(text: &str) -> Option<Self> {
        // Parses a parameter such as `t=2`. Its value must be between 1 and `most`.
        let number = |text: &str, name: &str, most: u32| {
            text.strip_prefix(name)?.parse().ok().filter(|it: &NonZeroU32| it.get() <= most)
        };

        if let Some(cost) = text.strip_prefix(Self::PBKDF2.prefix()) {
            return Some(Self::Pbkdf2 { iterations: number(cost, "i=", ITERATIONS_MAX)? });
        }

        let mut costs = text.strip_prefix(Self::ARGON2ID.prefix())?.splitn(3, ',');
        let memory_kib = number(costs.next()?, "m=", MEMORY_KIB_MAX)?.get();
        let passes = number(costs.next()?, "t=", PASSES_MAX)?.get();
        let lanes = number(costs.next()?, "p=", LANES_MAX)?.get();
        (memory_kib >= lanes * LANE_KIB_MIN).then_some(Self::Argon2id { memory_kib, passes, lanes })
    }
}

/// The stored hash of an operator's password. A hash in an unknown format from a later release
/// matches no password.
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct PasswordHash(String);

impl PasswordHash {
    pub fn new(scheme: HashScheme, salt: &[u8], digest: &[u8; DIGEST_BYTES]) -> Self {
        let cost = match scheme {
            HashScheme::Argon2id { memory_kib, passes, lanes } => {
                format!("m={memory_kib},t={passes},p={lanes}")
            }
            HashScheme::Pbkdf2 { iterations } => format!("i={iterations}"),
        };

        let salt = Base64Unpadded::encode_string(salt);
        let digest = Base64Unpadded::encode_string(digest);
        Self(format!("{}{cost}${salt}${digest}", scheme.prefix()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Splits the hash into its scheme, salt and digest. Returns `None` if this release cannot
    /// compute such a hash.
    pub fn parts(&self) -> Option<(HashScheme, Vec<u8>, [u8; DIGEST_BYTES])> {
        // Split from the end, because the scheme itself contains `$`.
        let mut parts = self.0.rsplitn(3, '$');
        let digest = Base64Unpadded::decode_vec(parts.next()?).ok()?.try_into().ok()?;
        let salt = Base64Unpadded::decode_vec(parts.next()?).ok()?;
        let scheme = HashScheme::parse(parts.next()?)?;

        let is_usable =
            matches!(scheme, HashScheme::Pbkdf2 { .. }) || salt.len() >= ARGON2_SALT_BYTES_MIN;
        is_usable.then_some((scheme, salt, digest))
    }

    /// Parses the `password` key. Error messages never quote the value, because the user may have
    /// written the plain password there.
    pub(super) fn read(field: &Field<'_>) -> Result<Self, ConfigError> {
        let hash = Self(field.as_text().unwrap_or_default().to_owned());

        // Accept a valid hash, or the placeholder `REDACTED-…` for the stored hash. In a committed
        // file, also accept an unknown format, which may come from a later release.
        //
        // `ignores_unknown` checks for that last case. It must come last in the condition, because
        // as a side effect it marks the file as not fully understood.
        let is_mask = hash.as_str().starts_with("REDACTED-");
        if hash.parts().is_some() || is_mask || field.ignores_unknown() {
            return Ok(hash);
        }

        let message = if hash.as_str().starts_with(HashScheme::ARGON2ID.prefix()) {
            format!(
                "an Argon2id hash needs at most m={MEMORY_KIB_MAX},t={PASSES_MAX},p={LANES_MAX}, a \
                 salt of at least {ARGON2_SALT_BYTES_MIN} bytes, and a digest of {DIGEST_BYTES}"
            )
        } else {
            "`password` must be a hash, not the password itself".to_owned()
        };
        Err(field
            .problem(message)
            .hint("`quorate operator password NAME` prints a link at which to set it"))
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}
