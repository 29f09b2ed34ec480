//! Decoding of the bytes of a settings file into text.
//!
//! A file may be UTF-8, with or without a byte-order mark, or UTF-16, and may have the line endings
//! of any system. All these forms decode to the same text, so its hash is the same on every host.
//! An invalid byte is reported with its location (H64).

use std::io::{self, Read};

use super::error::{ConfigError, Location};
use super::yaml;

const BYTE_ORDER_MARK: char = '\u{feff}';
const HINT: &str = "save the file as UTF-8";

/// The maximum size of a settings file, in bytes of UTF-8 (H58).
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The reason why a settings file could not be read as text.
#[derive(Debug)]
pub enum ReadError {
    /// Reading failed.
    Io(io::Error),
    /// The file exceeds the size limit. Holds the error message.
    TooLarge(String),
    /// The file is neither valid UTF-8 nor valid UTF-16.
    Invalid(ConfigError),
}

/// Reads and decodes `input`, up to the size limit of settings files.
pub fn read_text(input: impl Read, file: &str) -> Result<String, ReadError> {
    let too_large = || ReadError::TooLarge(format!("{file} is larger than {FILE_BYTES_MAX} bytes"));
    let is_within = |length: usize, most| u64::try_from(length).is_ok_and(|length| length <= most);

    // UTF-16 needs up to twice as many bytes as UTF-8, plus two for the byte-order mark.
    let bytes_max = 2 * FILE_BYTES_MAX + 2;
    let mut bytes = Vec::new();
    // Read one byte more than the limit, to detect a file that is too large.
    input.take(bytes_max + 1).read_to_end(&mut bytes).map_err(ReadError::Io)?;
    if !is_within(bytes.len(), bytes_max) {
        return Err(too_large());
    }

    let text = text(bytes, file).map_err(ReadError::Invalid)?;
    if is_within(text.len(), FILE_BYTES_MAX) { Ok(text) } else { Err(too_large()) }
}

/// Decodes `bytes` into text that has no byte-order mark and whose lines end with `\n`.
pub fn text(bytes: impl Into<Vec<u8>>, file: &str) -> Result<String, ConfigError> {
    decoded(bytes.into(), file).map(unix_line_ends).map(indented_with_spaces)
}

/// Replaces the tabs in the indentation of `text`, which YAML forbids. `text` is returned unchanged
/// unless it is invalid YAML and the replacement makes it valid.
fn indented_with_spaces(text: String) -> String {
    let candidate: String = text.split_inclusive('\n').map(without_leading_tabs).collect();
    if candidate == text || yaml::read(&text, "").is_ok() {
        return text;
    }
    let Ok(tree) = yaml::read(&candidate, "") else { return text };

    // Do not change a tab-separated table, because a leading tab there marks an empty first cell
    // and is not indentation. The text counts as such a table if it has a tab inside a line and
    // parses as one long YAML string.
    let is_table = text.lines().any(|line| line.trim().contains('\t'))
        && matches!(tree, yaml::YamlNode::Text(_));
    if is_table { text } else { candidate }
}

/// Returns `line` with two spaces for each tab in its indentation. That is the width of the `- `
/// that starts a list item.
fn without_leading_tabs(line: &str) -> String {
    let content = line.trim_start_matches([' ', '\t']);
    line[..line.len() - content.len()].replace('\t', "  ") + content
}

/// Decodes `bytes` as UTF-8 or UTF-16 and removes the byte-order mark. Line endings and whitespace
/// are left unchanged.
pub fn decoded(bytes: Vec<u8>, file: &str) -> Result<String, ConfigError> {
    // UTF-16 is recognized by its byte-order mark.
    let text = match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes, file)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes, file)?,
        _ => String::from_utf8(bytes).map_err(|error| {
            let at = error.utf8_error().valid_up_to();
            let (valid, rest) = error.as_bytes().split_at(at);
            let bad_byte = rest.first().copied().unwrap_or_default();
            let message = format!("byte 0x{bad_byte:02X} is not UTF-8");
            invalid(file, message, &String::from_utf8_lossy(valid))
        })?,
    };

    Ok(match text.strip_prefix(BYTE_ORDER_MARK) {
        Some(rest) => rest.to_owned(),
        None => text,
    })
}

/// Decodes UTF-16. `unit` converts two bytes to a code unit, and thus selects the byte order.
fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16, file: &str) -> Result<String, ConfigError> {
    let (pairs, leftover_byte) = bytes.as_chunks();
    let mut text = String::with_capacity(bytes.len());
    for decoded in char::decode_utf16(pairs.iter().copied().map(unit)) {
        match decoded {
            Ok(character) => text.push(character),
            Err(error) => {
                let half = error.unpaired_surrogate();
                return Err(invalid(file, format!("0x{half:04X} is not UTF-16"), &text));
            }
        }
    }

    match leftover_byte {
        [] => Ok(text),
        _ => Err(invalid(file, "the file ends in the middle of a UTF-16 character".into(), &text)),
    }
}

/// Builds a decoding error that points just past `valid`, the text that was decoded successfully.
fn invalid(file: &str, message: String, valid: &str) -> ConfigError {
    let valid = unix_line_ends(valid.to_owned());
    ConfigError::new(file, message).at(Location::of(&valid, valid.len())).hint(HINT)
}

/// Replaces each `\r\n` and each lone `\r` in `text` by `\n`.
pub fn unix_line_ends(text: String) -> String {
    if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text }
}
