//! Parses the `headers` key, which lists the headers of an HTTP request.

use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Secrecy, Shape, Type, text};
use quorate_settings::reader::Field;

use super::secret::Secret;

pub const HEADERS: Type<Vec<(String, Secret)>> =
    text("a mapping of secrets", headers).shape(Shape::Pairs).secrecy(Secrecy::Headers);

fn headers(field: &Field<'_>) -> Result<Vec<(String, Secret)>, ConfigError> {
    let mut headers = Vec::new();
    for (name, value) in field.entries()? {
        if !is_token(name) {
            let message = format!("{} is not the name of a header", value.name());
            return Err(value.problem(message).hint("write it like `X-Api-Key`"));
        }
        if ["content-length", "transfer-encoding"].iter().any(|it| it.eq_ignore_ascii_case(name)) {
            return Err(value
                .problem(format!("`{name}` is set automatically from the body"))
                .hint("remove it"));
        }
        if value.as_text().is_some_and(|text| text.contains(char::is_control)) {
            let message = format!("`{name}` contains a control character");
            return Err(value.problem(message).hint("a header is one line"));
        }

        headers.push((name.to_owned(), Secret::read(&value)?));
    }

    Ok(headers)
}

/// Returns whether `text` is an HTTP token, and therefore valid as a method or a header name (RFC
/// 9110, section 5.6.2).
pub(super) fn is_token(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}
