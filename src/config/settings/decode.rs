//! The text of a file's bytes, however an editor or a program saved it: as UTF-8, with or without a
//! byte-order mark, or as UTF-16, and with the line ends of any system. The same text has the same
//! hash on every host. An invalid byte is reported with its location (H64).

use std::io::{self, Read};

use super::error::{ConfigError, Location};
use super::yaml;

const MARK: char = '\u{feff}';
const NO_BREAK: char = '\u{a0}';
const HINT: &str = "save the file as UTF-8";

/// The largest accepted settings file, as UTF-8 (H58).
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Why a file gave no text.
#[derive(Debug)]
pub enum ReadError {
    /// Reading failed.
    Io(io::Error),
    /// It exceeds the size limit.
    TooLarge(String),
    /// It is not text.
    Invalid(ConfigError),
}

/// Reads and decodes `input`, up to the size limit of settings files.
pub fn read_text(input: impl Read, file: &str) -> Result<String, ReadError> {
    let too_large = || ReadError::TooLarge(format!("{file} is larger than {FILE_BYTES_MAX} bytes"));
    let is_within = |length: usize, most| u64::try_from(length).is_ok_and(|length| length <= most);
    // As UTF-16, text has up to twice as many bytes, and a mark.
    let bytes_max = 2 * FILE_BYTES_MAX + 2;
    let mut bytes = Vec::new();
    input.take(bytes_max + 1).read_to_end(&mut bytes).map_err(ReadError::Io)?;
    if !is_within(bytes.len(), bytes_max) {
        return Err(too_large());
    }
    let text = text(bytes, file).map_err(ReadError::Invalid)?;
    if is_within(text.len(), FILE_BYTES_MAX) { Ok(text) } else { Err(too_large()) }
}

/// Decodes `bytes`. The text has no byte-order mark, and its lines end with `\n`.
pub fn text(bytes: impl Into<Vec<u8>>, file: &str) -> Result<String, ConfigError> {
    decoded(bytes.into(), file).map(unix_line_ends).map(repaired)
}

/// `text` without what editors and web pages add, if only that keeps it from being YAML: Markdown
/// fences, tabs as indentation, and no-break spaces. Each line keeps its number.
fn repaired(text: String) -> String {
    let line = |line: &str| {
        let content = line.trim_start_matches([' ', '\t', NO_BREAK]);
        if content.starts_with("```") {
            return "\n".to_owned();
        }
        // A tab is as wide as the `- ` of an item.
        let indent = line[..line.len() - content.len()].replace('\t', "  ").replace(NO_BREAK, " ");
        indent + &content.replace(":\u{a0}", ": ").replace("-\u{a0}", "- ")
    };
    let other: String = text.split_inclusive('\n').map(line).collect();
    let is_yaml = |text: &str| yaml::read(text, "").is_ok();
    // As indentation, a no-break space is a valid part of the key.
    let is_broken = || text.contains("\n\u{a0}") || !is_yaml(&text);
    // In a table with tabs between its columns, a tab at the start of a line ends an empty cell.
    let is_table = || {
        text.lines().any(|line| line.trim().contains('\t'))
            && matches!(yaml::read(&other, ""), Ok(yaml::YamlNode::Text(_)))
    };
    if other != text && is_broken() && is_yaml(&other) && !is_table() { other } else { text }
}

/// The text of `bytes` with the line ends and spaces that it has.
pub fn decoded(bytes: Vec<u8>, file: &str) -> Result<String, ConfigError> {
    let text = match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes, file)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes, file)?,
        _ => String::from_utf8(bytes).map_err(|error| {
            let at = error.utf8_error().valid_up_to();
            let (valid, rest) = error.as_bytes().split_at(at);
            let wrong = rest.first().copied().unwrap_or_default();
            let message = format!("byte 0x{wrong:02X} is not UTF-8");
            invalid(file, message, &String::from_utf8_lossy(valid))
        })?,
    };
    Ok(match text.strip_prefix(MARK) {
        Some(rest) => rest.to_owned(),
        None => text,
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16, file: &str) -> Result<String, ConfigError> {
    let (pairs, odd) = bytes.as_chunks();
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
    match odd {
        [] => Ok(text),
        _ => Err(invalid(file, "the file ends in the middle of a UTF-16 character".into(), &text)),
    }
}

/// The error about what follows `valid`.
fn invalid(file: &str, message: String, valid: &str) -> ConfigError {
    let valid = unix_line_ends(valid.to_owned());
    ConfigError::new(file, message).at(Location::of(&valid, valid.len())).hint(HINT)
}

/// `text` with `\n` in place of `\r\n` and of a single `\r`.
pub fn unix_line_ends(text: String) -> String {
    if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text }
}
