//! The YAML or JSON of another tool, with anchors, merge keys and block scalars, which our own
//! parser refuses. It records which keys were read, so that all others can be reported.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::{fmt, mem};

use base64ct::{Base64, Encoding};
use quorate_config::settings::{syntax_hint, yaml};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor,
};

/// The tag of Base64 (<https://yaml.org/type/binary.html>), and the key below which such a value is
/// kept if it is no text.
pub(super) const BINARY: &str = "!!binary";
/// The parser drops standard tags, and reports only local ones.
const LOCAL_BINARY: &str = "!quorate-binary";
const NO_BREAK: char = '\u{a0}';
/// Most memory for a text, in which aliases can multiply values: this much, and more for each byte.
const TREE_BYTES_MAX: usize = 64 << 20;
const TREE_BYTES_PER_BYTE: usize = 16;
/// The YAML parser's time grows with nesting times tokens; this limits it.
const BRACKETS_TIMES_TOKENS_MAX: usize = 1 << 26;

/// A scalar, a list or a mapping.
#[derive(Clone, Default)]
pub(super) struct Foreign {
    /// Its key; empty for an item of a list.
    pub(super) key: String,
    /// A scalar as text; empty for null.
    pub(super) value: String,
    pub(super) children: Vec<Self>,
    is_number: bool,
    is_read: Cell<bool>,
    /// Whether a key was looked up in it.
    is_entered: Cell<bool>,
}

impl Foreign {
    /// An empty value of `key`.
    pub(super) fn named(key: &str) -> Self {
        Self { key: key.to_owned(), ..Self::default() }
    }

    /// Several documents are joined, and a ConfigMap of Kubernetes stands for the files in it.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if let Some(root) = Self::json(text) {
            return Ok(root);
        }
        let text = text.replace(BINARY, LOCAL_BINARY);
        let parsed = Self::yaml(&text);
        if text.contains(NO_BREAK) && parsed.as_ref().map_or(true, Self::has_misread_space) {
            return Self::yaml(&String::from_iter(text.split_inclusive('\n').map(respaced)));
        }
        parsed
    }

    /// Whether a no-break space, as web pages have them, has made a part of the structure a text.
    fn has_misread_space(&self) -> bool {
        self.key.contains(NO_BREAK)
            || !self.value.contains('\n') && respaced(&self.value) != self.value
            || self.children.iter().any(Self::has_misread_space)
    }

    fn yaml(text: &str) -> Result<Self, String> {
        let room = &room_for(text);
        let mut root = Self::default();
        for document in Self::documents(text, room)? {
            if !document.has("apiVersion") {
                root.children.extend(document.children);
            } else if document.text("kind") == "ConfigMap" {
                for file in document.items("data").iter().filter(|it| it.key.ends_with("ml")) {
                    for inner in Self::documents(&file.value, room)? {
                        root.children.extend(inner.children);
                    }
                }
            }
        }
        root.coalesce();
        Ok(root)
    }

    /// One JSON value, or several in a row, which are joined.
    pub(super) fn json(text: &str) -> Option<Self> {
        let seed = Seed { room: &room_for(text), shape: None };
        let mut json = serde_json::Deserializer::from_str(text);
        let mut root = seed.deserialize(&mut json).ok()?;
        while json.end().is_err() {
            root.children.extend(seed.deserialize(&mut json).ok()?.children);
        }
        root.coalesce();
        Some(root)
    }

    /// A second pass takes numbers as they are written, as Go does: a password may be `1.10`.
    fn documents(text: &str, room: &Cell<usize>) -> Result<Vec<Self>, String> {
        refuse_nesting(text)?;
        let pass = || serde_yaml::Deserializer::from_str(text);
        let mut documents = Vec::new();
        for (first, second) in pass().zip(pass()) {
            let shape = Seed { room, shape: None }.deserialize(first);
            let tree = shape.and_then(|it| Seed { room, shape: Some(&it) }.deserialize(second));
            documents.push(tree.map_err(|error| explained(&error, text))?.merged());
        }
        Ok(documents)
    }

    /// Joins what has the same key, as gatus does for a directory of files: lists are concatenated,
    /// and mappings merged.
    pub(super) fn coalesce(&mut self) {
        let mut places = BTreeMap::new();
        let mut joined = Vec::new();
        for child in mem::take(&mut self.children) {
            let next = self.children.len();
            let place = *places.entry(child.key.clone()).or_insert(next);
            if place == next || child.key.is_empty() {
                self.children.push(child);
                joined.push(false);
            } else {
                self.children[place].children.extend(child.children);
                joined[place] = true;
            }
        }
        self.children.iter_mut().zip(joined).filter(|it| it.1).for_each(|it| it.0.coalesce());
    }

    /// The place of each of `items` by its value at `path`, or without a path by its key.
    pub(super) fn places(items: &[Self], path: &str) -> BTreeMap<String, usize> {
        let mut places = BTreeMap::new();
        for (place, item) in items.iter().enumerate() {
            let id = if path.is_empty() { &item.key } else { item.text(path) };
            places.entry(id.to_owned()).or_insert(place);
        }
        places
    }

    /// Resolves `<<` (<https://yaml.org/type/merge.html>).
    fn merged(mut self) -> Self {
        let mut inherited = Vec::new();
        for child in mem::take(&mut self.children).into_iter().map(Self::merged) {
            if child.key != "<<" {
                self.children.push(child);
                continue;
            }
            for part in child.children {
                if part.key.is_empty() {
                    inherited.extend(part.children)
                } else {
                    inherited.push(part)
                }
            }
        }
        let mut keys = Self::places(if inherited.is_empty() { &[] } else { &self.children }, "");
        for entry in inherited {
            if keys.insert(entry.key.clone(), 0).is_none() {
                self.children.push(entry);
            }
        }
        self
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.children.iter().any(|child| child.key == key)
    }

    /// The value at `path`, such as `client.timeout`, which counts as read with all that is in it.
    pub(super) fn find(&self, path: &str) -> Option<&Self> {
        let mut keys = path.split('.');
        let found = keys.try_fold(self, |it, key| {
            it.is_entered.set(true);
            it.children.iter().find(|it| it.key == key)
        })?;
        found.is_read.set(found.children.first().is_none_or(|it| it.key != BINARY));
        Some(found)
    }

    /// Empty if it is missing.
    pub(super) fn text(&self, path: &str) -> &str {
        self.find(path).map_or("", |found| &found.value)
    }

    pub(super) fn text_or<'a>(&'a self, path: &str, default: &'a str) -> &'a str {
        Some(self.text(path)).filter(|text| !text.is_empty()).unwrap_or(default)
    }

    /// Its whole part. Anything but a number stays unread.
    pub(super) fn number(&self, path: &str) -> Option<u64> {
        let found = self.find(path)?;
        let number = found.value.split('.').next()?.parse().ok();
        found.is_read.set(number.is_some());
        number
    }

    pub(super) fn is_on(&self, path: &str) -> bool {
        is_among(self.text(path).trim(), "true yes on y 1")
    }

    pub(super) fn is_off(&self, path: &str) -> bool {
        is_among(self.text(path).trim(), "false no off n 0")
    }

    /// The items of a list or mapping. A scalar in its place stays unread.
    pub(super) fn items(&self, path: &str) -> &[Self] {
        let Some(found) = self.find(path) else { return &[] };
        found.is_read.set(found.value.is_empty());
        &found.children
    }

    pub(super) fn texts(&self, path: &str) -> Vec<&str> {
        self.items(path).iter().map(|item| item.value.as_str()).collect()
    }

    /// Marks `paths`, which are separated by spaces, as without meaning here. A key may have a `*`.
    pub(super) fn ignore(&self, paths: &str) {
        for path in paths.split(' ') {
            let Some((start, end)) = path.split_once('*') else {
                self.find(path);
                continue;
            };
            let is_meant = |it: &&Self| it.key.starts_with(start) && it.key.ends_with(end);
            self.children.iter().filter(is_meant).for_each(|it| it.is_read.set(true));
        }
    }

    /// The paths that are set and were not read.
    pub(super) fn unread(&self) -> Vec<String> {
        let mut paths = Vec::new();
        for child in self.children.iter().filter(|it| !it.is_read.get() && it.is_set()) {
            if child.is_entered.get() && child.value.is_empty() {
                paths.extend(child.unread().iter().map(|rest| format!("{}.{rest}", child.key)));
            } else {
                paths.push(child.key.clone());
            }
        }
        paths
    }

    pub(super) fn is_set(&self) -> bool {
        !matches!(&*self.value, "" | "0" | "false") || self.children.iter().any(Self::is_set)
    }
}

/// The YAML parser has a limit for nesting too, but applies it only after it has read the text.
fn refuse_nesting(text: &str) -> Result<(), String> {
    let Some(at) = yaml::excess_bracket(text, BRACKETS_TIMES_TOKENS_MAX) else { return Ok(()) };
    // Large JSON with a mistake has many long brackets too.
    if text.trim_start().starts_with(['[', '{'])
        && let Err(error) = serde_json::from_str::<serde_json::Value>(text)
    {
        return Err(error.to_string());
    }
    Err(format!(
        "by line {} it has too many brackets that are nested or not closed; write long lists and \
         mappings with indentation",
        text[..=at].lines().count()
    ))
}

fn explained(error: &serde_yaml::Error, text: &str) -> String {
    let words = error.to_string();
    let line = error.location().map_or(1, |it| it.line());
    let has_comment = text.lines().any(|it| it.trim_start().starts_with("//"));
    let comment = has_comment.then_some("remove the comments that begin with //");
    comment.or(syntax_hint(text, line, &words)).map_or(words.clone(), |it| format!("{words}; {it}"))
}

/// `line` with plain spaces in its indentation and around its key.
fn respaced(line: &str) -> String {
    let content = line.trim_start_matches([' ', '-', NO_BREAK]);
    let after_key = content.trim_start_matches(|c: char| c.is_alphanumeric() || "_-".contains(c));
    let value =
        after_key.strip_prefix(':').map_or(content, |it| it.trim_start_matches([' ', NO_BREAK]));
    line[..line.len() - value.len()].replace(NO_BREAK, " ") + value
}

fn room_for(text: &str) -> Cell<usize> {
    Cell::new(TREE_BYTES_MAX + TREE_BYTES_PER_BYTE * text.len())
}

/// Whether `text` is one of `words`, which are separated by spaces.
pub(super) fn is_among(text: &str, words: &str) -> bool {
    words.split(' ').any(|word| word.eq_ignore_ascii_case(text))
}

#[derive(Clone, Copy)]
struct Seed<'a> {
    room: &'a Cell<usize>,
    /// The same value from the first pass.
    shape: Option<&'a Foreign>,
}

impl Seed<'_> {
    fn child(self, index: usize) -> Self {
        Self { shape: self.shape.and_then(|shape| shape.children.get(index)), ..self }
    }
}

impl<'de> DeserializeSeed<'de> for Seed<'_> {
    type Value = Foreign;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Foreign, D::Error> {
        let found = match self.shape {
            Some(shape) if shape.is_number => deserializer.deserialize_str(self)?,
            _ => deserializer.deserialize_any(self)?,
        };
        let left = self.room.get().checked_sub(size_of::<Foreign>() + found.value.len());
        self.room.set(left.ok_or_else(|| D::Error::custom("too many values"))?);
        Ok(found)
    }
}

macro_rules! visit_numbers {
    ($($visit:ident $kind:ty),*) => {$(
        fn $visit<E>(self, number: $kind) -> Result<Foreign, E> {
            Ok(Foreign { value: number.to_string(), is_number: true, ..Foreign::default() })
        }
    )*};
}

impl<'de> Visitor<'de> for Seed<'_> {
    type Value = Foreign;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value without a tag")
    }

    visit_numbers!(visit_u64 u64, visit_i64 i64, visit_u128 u128, visit_i128 i128, visit_f64 f64);

    fn visit_bool<E: Error>(self, is_on: bool) -> Result<Foreign, E> {
        self.visit_str(if is_on { "true" } else { "false" })
    }

    fn visit_str<E>(self, text: &str) -> Result<Foreign, E> {
        Ok(Foreign { value: text.replace(LOCAL_BINARY, BINARY), ..Foreign::default() })
    }

    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<Foreign, A::Error> {
        let (tag, content) = access.variant::<String>()?;
        if tag != LOCAL_BINARY[1..] {
            return Err(A::Error::custom(format!("replace the tag `!{tag}` by its value")));
        }
        let value = String::from_iter(content.newtype_variant::<String>()?.split_whitespace());
        let bytes = Base64::decode_vec(&value).map_err(A::Error::custom)?;
        if let Ok(text) = str::from_utf8(&bytes) {
            return self.visit_str(text);
        }
        let encoded = Foreign { value, ..Foreign::named(BINARY) };
        Ok(Foreign { children: vec![encoded], ..Foreign::default() })
    }

    fn visit_unit<E>(self) -> Result<Foreign, E> {
        Ok(Foreign::default())
    }

    fn visit_none<E>(self) -> Result<Foreign, E> {
        Ok(Foreign::default())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Foreign, A::Error> {
        let mut list = Foreign::default();
        while let Some(item) = access.next_element_seed(self.child(list.children.len()))? {
            list.children.push(item);
        }
        Ok(list)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Foreign, A::Error> {
        let mut table = Foreign::default();
        while let Some(key) = access.next_key_seed(Seed { shape: None, ..self })? {
            let value = access.next_value_seed(self.child(table.children.len()))?;
            table.children.push(Foreign { key: key.value, ..value });
        }
        Ok(table)
    }
}
