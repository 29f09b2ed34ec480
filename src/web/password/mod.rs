//! Computes and verifies password hashes. Callers go through the login throttle, which allows only
//! one computation at a time.
//!
//! For Argon2id, the password is normalized to Unicode NFKC, so that every keyboard produces the
//! same bytes. New passwords always get an Argon2id hash. A stored PBKDF2 hash was made from the
//! password as typed.

pub(crate) mod strength;
pub(crate) mod upgrade;

use std::collections::BTreeSet;
use std::io;

use argon2::{Algorithm, Argon2, Block, Params, Version};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};
use quorate_settings::operators::Operator;
use quorate_settings::password::{DIGEST_BYTES, HashScheme, MEMORY_KIB_MAX, PasswordHash};

pub(crate) const SALT_BYTES: usize = 16;

/// Hashes `password`. This is deliberately slow, and fails if there is not enough memory.
pub(crate) fn hashed(scheme: HashScheme, password: &str, salt: &[u8]) -> io::Result<PasswordHash> {
    Ok(PasswordHash::new(scheme, salt, &derive(scheme, password, salt)?))
}

/// Returns whether `stored` is a hash of `password`.
///
/// The response time must not reveal which operators exist. This therefore always runs every hash
/// algorithm that any of the `operators` uses, with dummy input if necessary.
pub(crate) fn verify(
    stored: Option<&PasswordHash>,
    password: &str,
    operators: &[Operator],
) -> io::Result<bool> {
    let parts = stored.and_then(PasswordHash::parts);

    let mut is_right = false;
    for default_scheme in [HashScheme::ARGON2ID, HashScheme::PBKDF2] {
        // A stored hash begins with a prefix that names its algorithm. Comparing only that prefix
        // ignores the cost parameters.
        let algorithm = default_scheme.prefix();
        let mut hashes = operators.iter().filter_map(|operator| operator.password.as_ref());

        if let Some((scheme, salt, wanted)) = &parts
            && scheme.prefix() == algorithm
        {
            is_right = matches(*scheme, password, salt, wanted)?;
        } else if hashes.any(|hash| hash.as_str().starts_with(algorithm)) {
            // `stored` does not use this algorithm, but another operator's hash does. Compute a
            // dummy hash, so that the response time is the same for every operator.
            let dummy = matches(default_scheme, password, &[0; SALT_BYTES], &[0; DIGEST_BYTES])?;
            std::hint::black_box(dummy);
        }
    }

    Ok(is_right)
}

/// Returns whether `password` hashes to the digest `wanted`.
///
/// Keyboards differ in how they encode accented letters, and a PBKDF2 hash is made from the
/// password without normalizing it. For PBKDF2, this therefore also tries the composed and the
/// decomposed Unicode form of the password.
fn matches(scheme: HashScheme, password: &str, salt: &[u8], wanted: &[u8]) -> io::Result<bool> {
    let mut forms = BTreeSet::from([password.to_owned()]);
    if let HashScheme::Pbkdf2 { .. } = scheme {
        let decomposed = DecomposingNormalizerBorrowed::new_nfkd().normalize(password);
        forms.extend([normalized(password), decomposed.into_owned()]);
    }

    // Compare SHA-256 hashes of the digests, so that the time of the comparison reveals nothing
    // about the stored digest.
    let wanted = digest(&SHA256, wanted);
    for form in forms {
        if digest(&SHA256, &derive(scheme, &form, salt)?).as_ref() == wanted.as_ref() {
            return Ok(true);
        }
    }

    Ok(false)
}

/// Computes the digest of `password` with the algorithm and cost of `scheme`.
fn derive(scheme: HashScheme, password: &str, salt: &[u8]) -> io::Result<[u8; DIGEST_BYTES]> {
    let mut output = [0; DIGEST_BYTES];
    match scheme {
        HashScheme::Pbkdf2 { iterations } => {
            pbkdf2::derive(PBKDF2_HMAC_SHA256, iterations, salt, password.as_bytes(), &mut output);
        }
        HashScheme::Argon2id { memory_kib, passes, lanes } => {
            let failure = |why: &dyn std::fmt::Display| {
                io::Error::other(format!("cannot hash the password: {why}"))
            };
            let params = Params::new(memory_kib, passes, lanes, None).map_err(|it| failure(&it))?;

            // Reserve the maximum size even if less is needed, so that the memory goes back to the
            // kernel afterwards. glibc guarantees that only for allocations above 32 MiB, and may
            // keep a smaller one in each of its arenas (M_MMAP_THRESHOLD in mallopt(3)). The extra
            // pages are never touched, so they cost nothing.
            let mut memory = Vec::new();
            memory.try_reserve_exact(MEMORY_KIB_MAX as usize).map_err(|it| failure(&it))?;
            memory.resize(params.block_count(), Block::new());

            let password = normalized(password);
            Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
                .hash_password_into_with_memory(password.as_bytes(), salt, &mut output, memory)
                .map_err(|it| failure(&it))?;
        }
    }

    Ok(output)
}

fn normalized(password: &str) -> String {
    ComposingNormalizerBorrowed::new_nfkc().normalize(password).into_owned()
}
