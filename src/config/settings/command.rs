//! Commands in node.yaml: a list of words that is run without a shell. Whether the program exists
//! is checked each time before it is started.

use super::error::ConfigError;
use super::reader::Field;

/// Most words in a command.
const WORDS_MAX: usize = 64;
/// Most bytes in a command.
const BYTES_MAX: usize = 8192;

/// The words of a command. The first one is the absolute path of the program.
pub(super) fn command(field: &Field<'_>) -> Result<Vec<String>, ConfigError> {
    if let Some(line) = field.as_text() {
        let words: Vec<_> = field.quotable(line).split_whitespace().map(quoted).collect();
        let list = format!("write it as a list of arguments: [{}]", words.join(", "));
        return Err(field.expected("a list").hint(list));
    }
    let items = field.items()?;
    let Some(program) = items.first() else {
        let message = format!("{} names no program", field.name());
        let hint =
            "write its absolute path and its arguments: [/usr/local/bin/program, --argument]";
        return Err(field.problem(message).hint(hint));
    };
    program.absolute_path()?;
    if items.len() > WORDS_MAX {
        return Err(field.problem(format!("{} has more than {WORDS_MAX} arguments", field.name())));
    }
    let words: Vec<String> =
        items.iter().map(|item| item.text().map(str::to_owned)).collect::<Result<_, _>>()?;
    if let Some(item) = items.iter().zip(&words).find(|(_, word)| word.contains('\0')) {
        return Err(item.0.problem(format!("{} contains a zero byte", item.0.name())));
    }
    if words.iter().map(String::len).sum::<usize>() > BYTES_MAX {
        let message = format!("{} is longer than {BYTES_MAX} bytes", field.name());
        return Err(field.problem(message).hint("move it to a script, and name the script here"));
    }
    Ok(words)
}

/// Renders a command for node.yaml.
pub(super) fn render(words: &[String]) -> String {
    let words: Vec<_> = words.iter().map(|word| quoted(word)).collect();
    format!("[{}]", words.join(", "))
}

/// Quotes any text for YAML, of which JSON is a subset. Invisible characters are escaped.
pub(super) fn quoted(text: &str) -> String {
    let json = serde_json::to_string(text).expect("a text is always JSON");
    let mut quoted = String::with_capacity(json.len());
    for c in json.chars() {
        let is_seen = c.is_ascii_graphic() || c == ' ' || c.is_alphanumeric();
        match u16::try_from(u32::from(c)) {
            Ok(code) if !is_seen => quoted.push_str(&format!("\\u{code:04x}")),
            Ok(_) | Err(_) => quoted.push(c),
        }
    }
    quoted
}
