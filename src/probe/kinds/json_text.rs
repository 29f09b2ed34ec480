//! Navigates JSON as text, without building a tree of `Value`s. Such a tree would be many times
//! larger than the text, and `serde_json` limits its depth. Only the values that a condition
//! compares are parsed into a tree.

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

use crate::client::ClientError;

/// The maximum number of values that are parsed into one tree.
const VALUES_MAX: usize = 20_000;

/// The text of one valid JSON value, without surrounding whitespace.
#[derive(Clone, Copy)]
pub(super) struct JsonText<'a>(&'a str);

impl<'a> JsonText<'a> {
    /// Checks that `body` is valid JSON. Only the grammar is checked, which `serde_json` can do at
    /// any depth and for numbers of any size.
    pub(super) fn new(body: &'a [u8]) -> Result<Self, String> {
        let text = str::from_utf8(body).map_err(|error| error.to_string())?;
        // Skip a byte-order mark.
        let text = text.trim_start_matches('\u{feff}');
        serde_json::from_slice::<IgnoredAny>(text.as_bytes()).map_err(|error| error.to_string())?;
        Ok(Self(text.trim_ascii()))
    }

    pub(super) fn as_str(self) -> &'a str {
        self.0
    }

    /// Returns whether the value is an array or an object.
    pub(super) fn is_container(self) -> bool {
        self.0.starts_with(['[', '{'])
    }

    /// Returns the items of an array with their indexes, or the values of an object with their
    /// keys.
    pub(super) fn children(self) -> impl Iterator<Item = (String, Self)> {
        let mut rest = if self.is_container() { self.0 } else { "" };
        // `next` returns the text of the next key or value. It skips the one bracket, comma or
        // colon that precedes the item, and lets the deserializer find the item's end.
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
                // A key with an unpaired surrogate cannot be decoded, so use its raw text. That
                // does no harm, because no JSON pointer can name such a key.
                let key = next()?;
                serde_json::from_slice(key.as_bytes()).unwrap_or_else(|_| key.to_owned())
            } else {
                index.to_string()
            };
            Some((name, Self(next()?)))
        })
    }

    /// Returns the child with the key or index `name`. If a key occurs several times, its last
    /// value counts, as in JavaScript.
    pub(super) fn child(self, name: &str) -> Option<Self> {
        self.children().filter(|(key, _)| key == name).last().map(|(_, child)| child)
    }

    /// Parses the value into a tree. The text is known to be valid, so any error is due to a limit
    /// of quorate.
    pub(super) fn tree(self) -> Result<Value, ClientError> {
        let limit = |why: String| {
            let what = format!("quorate cannot compare this JSON value: {why}");
            ClientError::limit(what, "point at a part of it, or use `expect.body`")
        };

        // Counting commas and brackets gives a cheap estimate of the number of values.
        if self.is_container() && self.0.matches([',', '[', '{']).count() > VALUES_MAX {
            return Err(limit(format!("it has more than {VALUES_MAX} values")));
        }
        serde_json::from_slice(self.0.as_bytes()).map_err(|error| limit(error.to_string()))
    }
}
