//! Removes secrets from what a server or a program has written.

use base64ct::{Base64Unpadded, Encoding};

/// So many consecutive bytes of a secret are removed wherever they appear, since a server may
/// quote only a part, or escape some characters.
const FRAGMENT_BYTES: usize = 8;

/// `text` with `<secret>` in place of each of `secrets`: as it is, in Base64, or escaped for a
/// URL, JSON or HTML. It builds an index of `text`: pass an excerpt.
pub fn redact(text: &str, secrets: &[String]) -> String {
    let is_secret = secret_bytes(text, secrets);
    let mut shown = String::new();
    let mut was_secret = false;
    for (at, character) in text.char_indices() {
        match (is_secret[at], was_secret) {
            (false, _) => shown.push(character),
            (true, false) => shown.push_str("<secret>"),
            (true, true) => {}
        }
        was_secret = is_secret[at];
    }
    shown
}

/// For each byte of `text`, whether it belongs to a fragment of a secret, in any letter case.
fn secret_bytes(text: &str, secrets: &[String]) -> Vec<bool> {
    let text = text.as_bytes().to_ascii_lowercase();
    // A cluster may have a thousand secrets, so each fragment is found by a binary search.
    let mut parts: Vec<(&[u8], usize)> =
        (0..text.len()).map(|at| (&text[at..text.len().min(at + FRAGMENT_BYTES)], at)).collect();
    parts.sort_unstable();
    let mut is_secret = vec![false; text.len()];
    for form in secrets.iter().map(|it| it.trim()).filter(|it| !it.is_empty()).flat_map(forms) {
        let form = form.as_bytes().to_ascii_lowercase();
        for fragment in form.windows(form.len().min(FRAGMENT_BYTES)) {
            let first = parts.partition_point(|(part, _)| *part < fragment);
            for (_, at) in parts[first..].iter().take_while(|(part, _)| part.starts_with(fragment))
            {
                is_secret[*at..at + fragment.len()].fill(true);
            }
        }
    }
    is_secret
}

fn forms(secret: &str) -> Vec<String> {
    let mut url = String::new();
    let mut json = String::new();
    for byte in secret.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            url.push(byte.into());
        } else {
            url += &format!("%{byte:02X}");
        }
    }
    for unit in secret.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ (b'"' | b'\\')) => json.extend(['\\', byte.into()]),
            Ok(byte @ ..0x80) => json.push(byte.into()),
            Ok(_) | Err(_) => json += &format!("\\u{unit:04x}"),
        }
    }
    let entities = [("&", "&amp;"), ("<", "&lt;"), (">", "&gt;"), ("\"", "&quot;")];
    let html = entities.iter().fold(secret.to_owned(), |text, (from, to)| text.replace(from, to));
    let mut forms =
        vec![secret.to_owned(), html, json, url, Base64Unpadded::encode_string(secret.as_bytes())];
    // After a user name, as in Basic authentication, the groups of Base64 may begin at any byte.
    if secret.len() >= FRAGMENT_BYTES {
        forms
            .extend([1, 2].map(|start| Base64Unpadded::encode_string(&secret.as_bytes()[start..])));
    }
    forms.dedup();
    forms
}
