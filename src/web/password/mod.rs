//! Computes and verifies password hashes. Callers go through the throttle, which runs one at a time.
//!
//! Argon2id gets the password in the normalization form NFKC, so that every keyboard produces the same
//! bytes. PBKDF2 gets it as it was typed, because release 0.9 verifies it so.

pub(crate) mod strength;
pub(crate) mod upgrade;

use std::collections::BTreeSet;
use std::io;

use argon2::{Algorithm, Argon2, Block, Params, Version};
use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};
use quorate_config::settings::operators::Operator;
use quorate_config::settings::password::{DIGEST_BYTES, HashScheme, MEMORY_KIB_MAX, PasswordHash};
use ring::digest::{SHA256, digest};
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA256};

pub(crate) const SALT_BYTES: usize = 16;

/// Hashes `password`, which is slow on purpose. It fails if there is not enough memory.
pub(crate) fn hashed(scheme: HashScheme, password: &str, salt: &[u8]) -> io::Result<PasswordHash> {
    Ok(PasswordHash::new(scheme, salt, &derive(scheme, password, salt)?))
}

/// Whether `stored` is a hash of `password`. Every function that one of the `operators` uses is
/// computed, so that the time does not reveal which operators exist.
pub(crate) fn verify(
    stored: Option<&PasswordHash>,
    password: &str,
    operators: &[Operator],
) -> io::Result<bool> {
    let hashes = || operators.iter().filter_map(|operator| operator.password.as_ref());
    let parts = stored.and_then(PasswordHash::parts);
    let mut is_right = false;
    for usual in [HashScheme::ARGON2ID, HashScheme::PBKDF2] {
        if let Some((scheme, salt, wanted)) =
            parts.as_ref().filter(|(scheme, ..)| scheme.prefix() == usual.prefix())
        {
            is_right = matches(*scheme, password, salt, wanted)?;
        } else if hashes().any(|hash| hash.as_str().starts_with(usual.prefix())) {
            std::hint::black_box(matches(usual, password, &[0; SALT_BYTES], &[0; DIGEST_BYTES])?);
        }
    }
    Ok(is_right)
}

fn matches(scheme: HashScheme, password: &str, salt: &[u8], wanted: &[u8]) -> io::Result<bool> {
    let mut forms = BTreeSet::from([password.to_owned()]);
    if let HashScheme::Pbkdf2 { .. } = scheme {
        let decomposed = DecomposingNormalizerBorrowed::new_nfkd().normalize(password);
        forms.extend([normalized(password), decomposed.into_owned()]);
    }
    // The time that a comparison of their hashes takes reveals nothing about the digests.
    let wanted = digest(&SHA256, wanted);
    for form in forms {
        if digest(&SHA256, &derive(scheme, &form, salt)?).as_ref() == wanted.as_ref() {
            return Ok(true);
        }
    }
    Ok(false)
}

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
            // glibc keeps freed blocks of up to 32 MiB for reuse, in each arena (M_MMAP_THRESHOLD in
            // mallopt(3)). A larger one returns to the kernel, and its untouched part costs nothing.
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
