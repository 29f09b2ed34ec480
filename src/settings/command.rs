//! Parser for the commands in node.yaml.
//!
//! A command is a list of arguments, and is run without a shell. The parser does not check that the
//! program exists. That check is made each time the program is started.

use super::error::ConfigError;
use super::reader::Field;
use super::service::{self, OWN_PROGRAM};

/// The maximum number of words in a command, including the program.
const WORDS_MAX: usize = 64;
/// The maximum total length of the words in a command, in bytes.
const BYTES_MAX: usize = 8192;

/// Parses a command into its words. The first word must be the absolute path of the program, or,
/// in a service file, `OWN_PROGRAM`.
pub(super) fn command(field: &Field<'_>) -> Result<Vec<String>, ConfigError> {
    // Reject a command that is written as one string. The hint shows how to write it as a list.
    if let Some(line) = field.as_text() {
        let words = split_words(&field.quotable(line));
        let list = format!("write it as a list of arguments: {}", render(&words));
        return Err(field.expected("a list").hint(list));
    }

    let items = field.items()?;
    let Some(program) = items.first() else {
        let message = format!("{} names no program", field.name());
        let hint =
            "write its absolute path and its arguments: [/usr/local/bin/program, --argument]";
        return Err(field.problem(message).hint(hint));
    };
    let is_own = program.as_text() == Some(OWN_PROGRAM) && field.is_below(service::file().top);
    if !is_own {
        program.absolute_path()?;
    }

    if items.len() > WORDS_MAX {
        return Err(field.problem(format!("{} has more than {WORDS_MAX} arguments", field.name())));
    }

    let words: Vec<String> =
        items.iter().map(|item| item.text().map(str::to_owned)).collect::<Result<_, _>>()?;
    if let Some((item, _)) = items.iter().zip(&words).find(|(_, word)| word.contains('\0')) {
        return Err(item.problem(format!("{} contains a zero byte", item.name())));
    }
    if words.iter().map(String::len).sum::<usize>() > BYTES_MAX {
        let message = format!("{} is longer than {BYTES_MAX} bytes", field.name());
        return Err(field.problem(message).hint("move it to a script, and name the script here"));
    }

    Ok(words)
}

/// Splits at white space outside of quotes, and removes one level of quotes and backslashes.
pub fn split_words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    // `word` is the word that is being read, or `None` between words. It is an `Option` because an
    // empty word, written as `""`, must be told apart from no word.
    let mut word = None::<String>;
    let mut quote = None;
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match (c, quote) {
            ('\\', _) => word.get_or_insert_default().extend(chars.next()),
            ('"' | '\'', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (_, Some(open)) if c == open => quote = None,
            (_, None) if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }

    words.extend(word);
    words
}

/// Quotes `word` for a shell, if that is needed.
pub fn shell_word(word: &str) -> String {
    if word.chars().all(|c| c.is_alphanumeric() || "._-/:".contains(c)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

/// Renders a command for node.yaml.
pub(super) fn render(words: &[String]) -> String {
    let words: Vec<_> = words.iter().map(|word| quoted(word)).collect();
    format!("[{}]", words.join(", "))
}

/// Quotes `text` as a JSON string, which is also valid YAML. Invisible characters are escaped.
pub(super) fn quoted(text: &str) -> String {
    let json = serde_json::to_string(text).expect("a text is always JSON");

    let mut quoted = String::with_capacity(json.len());
    for c in json.chars() {
        let is_visible = c.is_ascii_graphic() || c == ' ' || c.is_alphanumeric();
        // The escape `\u` has room for only 16 bits, so higher characters are left as they are.
        match u16::try_from(u32::from(c)) {
            Ok(code) if !is_visible => quoted.push_str(&format!("\\u{code:04x}")),
            Ok(_) | Err(_) => quoted.push(c),
        }
    }
    quoted
}
