//! Removes secrets from the responses of servers and the output of programs.

use base64ct::{Base64Unpadded, Encoding};

/// Any run of this many consecutive bytes of a secret is redacted. Matching only whole secrets is
/// not enough, since a server may quote just a part, or escape some characters.
const FRAGMENT_BYTES: usize = 8;
/// Parts that all webhook URLs of Discord, Slack or Teams have in common. They reveal nothing, and
/// the same words occur in the error messages of these providers.
const COMMON_URL_PARTS: [&str; 5] =
    ["webhooks/", "services/", "workflows/", "triggers/", "api-version="];

/// Replaces each of `secrets` in `text` by `<secret>`. A secret is recognized verbatim, in Base64,
/// and escaped for a URL, JSON or HTML.
///
/// This function builds an index of all of `text`, so pass only an excerpt of a large text.
pub fn redact(text: &str, secrets: &[String]) -> String {
    let is_secret = secret_bytes(text, secrets);

    let mut shown = String::new();
    let mut was_secret = false;
    for (at, character) in text.char_indices() {
        // Each run of secret characters is replaced by a single marker.
        match (is_secret[at], was_secret) {
            (false, _) => shown.push(character),
            (true, false) => shown.push_str("<secret>"),
            (true, true) => {}
        }
        was_secret = is_secret[at];
    }

    shown
}

/// Returns one flag for each byte of `text`, which is set if the byte belongs to a fragment of a
/// secret. Letter case is ignored.
fn secret_bytes(text: &str, secrets: &[String]) -> Vec<bool> {
    let text = text.as_bytes().to_ascii_lowercase();

    // Build a sorted index of all fragments of `text`, one for each offset. A cluster may have a
    // thousand secrets, and the index lets each be found by binary search.
    let mut index: Vec<(&[u8], usize)> =
        (0..text.len()).map(|at| (&text[at..text.len().min(at + FRAGMENT_BYTES)], at)).collect();
    index.sort_unstable();

    let mut is_secret = vec![false; text.len()];
    // For each position in the index, the length of the fragment that was last marked from
    // there. A repetitive secret would otherwise mark the same places again for each of its bytes.
    let mut marked = vec![0; text.len()];
    let secrets = secrets.iter().map(|secret| secret.trim()).filter(|secret| !secret.is_empty());
    for secret in secrets {
        let common = common_fragments(secret);
        for form in encodings(secret) {
            let form = form.as_bytes().to_ascii_lowercase();
            let fragments = form.windows(form.len().min(FRAGMENT_BYTES));
            for fragment in fragments.filter(|it| !common.contains(it)) {
                // Mark every occurrence of the fragment in `text`. All occurrences are adjacent in
                // the sorted index.
                let first = index.partition_point(|(part, _)| *part < fragment);
                let is_found = index.get(first).is_some_and(|(part, _)| part.starts_with(fragment));
                if !is_found || marked[first] == fragment.len() {
                    continue;
                }
                marked[first] = fragment.len();

                let found =
                    index[first..].iter().take_while(|(part, _)| part.starts_with(fragment));
                for (_, at) in found {
                    is_secret[*at..at + fragment.len()].fill(true);
                }
            }
        }
    }

    is_secret
}

/// Returns the fragments of `secret` that lie within one of [`COMMON_URL_PARTS`].
fn common_fragments(secret: &str) -> Vec<&'static [u8]> {
    let parts = COMMON_URL_PARTS.into_iter().filter(|part| secret.contains(part));
    parts.flat_map(|part| part.as_bytes().windows(FRAGMENT_BYTES)).collect()
}

/// Returns the forms in which `secret` may appear: verbatim, escaped for HTML, JSON or a URL, and
/// in Base64.
fn encodings(secret: &str) -> Vec<String> {
    let mut url = String::new();
    for byte in secret.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            url.push(byte.into());
        } else {
            url += &format!("%{byte:02X}");
        }
    }

    // JSON escapes quotes and backslashes, and may write non-ASCII characters as `\u` escapes.
    let mut json = String::new();
    for unit in secret.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ (b'"' | b'\\')) => json.extend(['\\', byte.into()]),
            Ok(byte @ ..0x80) => json.push(byte.into()),
            Ok(_) | Err(_) => json += &format!("\\u{unit:04x}"),
        }
    }

    let entities = [("&", "&amp;"), ("<", "&lt;"), (">", "&gt;"), ("\"", "&quot;")];
    let html = entities.iter().fold(secret.to_owned(), |text, (from, to)| text.replace(from, to));

    let mut encodings =
        vec![secret.to_owned(), html, json, url, Base64Unpadded::encode_string(secret.as_bytes())];
    // A secret may be Base64-encoded as part of a longer text, as in Basic authentication. Base64
    // encodes groups of three bytes, so the secret has three possible encodings, depending on its
    // offset in that text. `encodings` already has one of them. Get the other two by skipping the
    // secret's first one or two bytes.
    if secret.len() >= FRAGMENT_BYTES {
        encodings
            .extend([1, 2].map(|start| Base64Unpadded::encode_string(&secret.as_bytes()[start..])));
    }

    encodings.dedup();
    encodings
}
