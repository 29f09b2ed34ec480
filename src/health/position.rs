//! Parses the position that a probe prints, a number that tells how recent the data is.

use quorate_supervisor::oneshot::last_line;

/// Parses the output of a `position` command as an unsigned integer.
///
/// The number may be in quotes. Text encodings and line endings from other operating systems are
/// accepted.
pub fn parse_position(printed: &[u8]) -> Result<u64, String> {
    // Output that cannot be decoded counts as empty, and is rejected below.
    let text = quorate_settings::text(printed, "output").unwrap_or_default();
    let text = strip_quotes(text.trim()).trim();

    // `parse` alone would also accept a leading `+`.
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if is_number && let Ok(value) = text.parse::<u64>() {
        return Ok(value);
    }

    Err(match last_line(printed) {
        None => "it printed nothing".to_owned(),
        Some(line) if is_number => format!("it printed {line}, larger than {}", u64::MAX),
        Some(line) => format!("it printed `{line}`, which is not a whole number"),
    })
}

/// Removes one pair of double or single quotes around `text`, if there is one.
fn strip_quotes(text: &str) -> &str {
    for quote in ['"', '\''] {
        if let Some(inner) = text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote)) {
            return inner;
        }
    }
    text
}
