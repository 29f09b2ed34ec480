//! Parses the position that a probe prints, a number that tells how recent the data is.

use quorate_protocol::outlook::PrintedPosition;
use quorate_supervisor::oneshot::last_line;

/// Parses the output of a `position` command: an unsigned integer, which may be followed on the same
/// line by its floor, and then by the position of the last write.
///
/// The output may be in quotes. Text encodings and line endings from other operating systems are
/// accepted.
pub fn parse_position(printed: &[u8]) -> Result<PrintedPosition, String> {
    let Some(line) = last_line(printed) else { return Err("it printed nothing".to_owned()) };
    // Output that cannot be decoded counts as empty, and is rejected below.
    let text = quorate_settings::text(printed, "output").unwrap_or_default();
    let text = strip_quotes(text.trim()).trim();

    let parse = |word: &str| {
        // `parse` alone would also accept a leading `+`.
        if word.is_empty() || !word.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(format!("it printed `{line}`, which is not a whole number"));
        }
        word.parse::<u64>().map_err(|_| format!("it printed {line}, larger than {}", u64::MAX))
    };
    let mut words = text.split([' ', '\t']).filter(|word| !word.is_empty());
    let value = parse(words.next().unwrap_or_default())?;
    let floor = words.next().map(parse).transpose()?;
    let last_write = words.next().map(parse).transpose()?;

    if words.next().is_some() || floor.max(last_write) > Some(value) {
        return Err(format!(
            "it printed `{line}`, but at most two numbers may follow the position, and neither may \
             exceed it"
        ));
    }
    Ok(PrintedPosition { value, floor, last_write })
}

/// Removes one pair of double or single quotes around `text`, if there is one.
fn strip_quotes(text: &str) -> &str {
    for quote in ['"', '\''] {
        if let Some(inner) = text.strip_circumfix(quote, quote) {
            return inner;
        }
    }
    text
}
