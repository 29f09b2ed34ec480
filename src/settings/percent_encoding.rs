//! Decodes the percent-encoding of URLs, such as `%20` (RFC 3986, section 2.1).

/// Decodes all percent-encoded bytes in `text`. Invalid sequences are left unchanged.
pub fn percent_decoded(text: &str) -> String {
    partly_decoded(text, |_| true)
}

/// Decodes the percent-encoded bytes in `text` for which `is_wanted` returns true, and leaves the
/// others encoded.
pub fn partly_decoded(text: &str, is_wanted: fn(u8) -> bool) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();

    // Each remaining part came directly after a `%` in `text`.
    for part in parts {
        if let Some(byte) = leading_hex_byte(part)
            && is_wanted(byte)
        {
            bytes.push(byte);
            bytes.extend_from_slice(&part.as_bytes()[2..]);
        } else {
            bytes.push(b'%');
            bytes.extend_from_slice(part.as_bytes());
        }
    }

    String::from_utf8_lossy(&bytes).into_owned()
}

/// Parses the first two characters of `text` as a hexadecimal number.
fn leading_hex_byte(text: &str) -> Option<u8> {
    let digits = text.get(..2)?;
    // `from_str_radix` alone would also accept a sign, as in `+1`.
    if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    u8::from_str_radix(digits, 16).ok()
}
