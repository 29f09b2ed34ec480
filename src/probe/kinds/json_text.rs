//! JSON that is searched as text. A tree is many times larger and has a limited depth, so only the
//! values that a condition compares become one.

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

use crate::client::ClientError;

/// Most values in one tree.
const VALUES_MAX: usize = 20_000;

/// One valid value, without space around it.
#[derive(Clone, Copy)]
pub(super) struct JsonText<'a>(&'a str);

impl<'a> JsonText<'a> {
    /// Checks only the grammar, which serde_json does at any depth and for numbers of any size.
    pub(super) fn new(body: &'a [u8]) -> Result<Self, String> {
        let text = str::from_utf8(body).map_err(|error| error.to_string())?;
        let text = text.trim_start_matches('\u{feff}');
        serde_json::from_slice::<IgnoredAny>(text.as_bytes()).map_err(|error| error.to_string())?;
        Ok(Self(text.trim_ascii()))
    }

    pub(super) fn as_str(self) -> &'a str {
        self.0
    }

    /// Whether it is a list or an object.
    pub(super) fn is_container(self) -> bool {
        self.0.starts_with(['[', '{'])
    }

    /// The items of a list with their indexes, or the values of an object with their keys.
    pub(super) fn children(self) -> impl Iterator<Item = (String, Self)> {
        let mut rest = if self.is_container() { self.0 } else { "" };
        // Each value follows one bracket, comma or colon.
        let mut next = move || {
            let text = rest.trim_ascii_start().get(1..)?.trim_ascii_start();
            let mut values = Deserializer::from_slice(text.as_bytes()).into_iter::<IgnoredAny>();
            values.next()?.ok()?;
            let (value, after) = text.split_at(values.byte_offset());
            rest = after;
            Some(value)
        };
        (0_usize..).map_while(move |index| {
            let name = if self.0.starts_with('{') {
                // No pointer can name a key with half of a surrogate pair.
                let key = next()?;
                serde_json::from_slice(key.as_bytes()).unwrap_or_else(|_| key.to_owned())
            } else {
                index.to_string()
            };
            Some((name, Self(next()?)))
        })
    }

    /// Of equal keys the last one counts, as in JavaScript.
    pub(super) fn child(self, name: &str) -> Option<Self> {
        self.children().filter(|(own, _)| own == name).last().map(|(_, child)| child)
    }

    /// The text is valid, so every error is a limit of quorate.
    pub(super) fn tree(self) -> Result<Value, ClientError> {
        let limit = |why: String| {
            let what = format!("quorate cannot compare this JSON value: {why}");
            ClientError::limit(what, "point at a part of it, or use `expect.body`")
        };
        if self.is_container() && self.0.matches([',', '[', '{']).count() > VALUES_MAX {
            return Err(limit(format!("it has more than {VALUES_MAX} values")));
        }
        serde_json::from_slice(self.0.as_bytes()).map_err(|error| limit(error.to_string()))
    }
}
