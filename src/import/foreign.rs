//! `Foreign`, a tree that holds the YAML or JSON configuration of another tool.
//!
//! Unlike the parser of cluster.yaml, this parser accepts anchors, merge keys and block scalars.
//! The tree records which keys a converter has read, so that all other keys can be reported as not
//! converted.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::{fmt, mem};

use base64ct::{Base64, Encoding};
use quorate_settings::{syntax_hint, yaml};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor,
};

/// The YAML tag for Base64 data (<https://yaml.org/type/binary.html>).
///
/// It is also used as a key in the parsed tree. Binary data that is not valid UTF-8 cannot be
/// stored as a string, so it is stored as the mapping `{"!!binary": BASE64_TEXT}`.
pub(super) const BINARY: &str = "!!binary";
/// A custom YAML tag that replaces `!!binary` before parsing. `serde_yaml` hides standard tags such
/// as `!!binary` from its caller, but reports custom ones.
const LOCAL_BINARY: &str = "!quorate-binary";
/// The no-break space, U+00A0. It looks like a space, but YAML does not treat it as white space.
const NO_BREAK: char = '\u{a0}';
/// The memory limit for a parsed tree is this many bytes, plus an amount that grows with the length
/// of the source text. A limit is needed because YAML aliases can expand a small text into a huge
/// tree.
const TREE_BYTES_MAX: usize = 64 << 20;
/// The additional memory that a parsed tree may use for each byte of its source text.
const TREE_BYTES_PER_BYTE: usize = 16;
/// The limit for a text's nesting depth of brackets, multiplied by its number of tokens. The run
/// time of the YAML parser grows with this product, so a text that exceeds the limit is rejected.
const BRACKETS_TIMES_TOKENS_MAX: usize = 1 << 26;

/// A node in the configuration of another tool: a scalar, a list or a mapping.
#[derive(Clone, Default)]
pub(super) struct Foreign {
    /// The key of this node in its parent mapping; empty for an item of a list.
    pub(super) key: String,
    /// The value of a scalar as text; empty for null, a list or a mapping.
    pub(super) value: String,
    pub(super) children: Vec<Self>,
    /// Whether the first pass of the YAML parser has read this scalar as a number. The second pass
    /// reads such a scalar as a string, so that `1.10`, for example, does not turn into `1.1`.
    is_number: bool,
    /// Whether a converter has used this node, including everything below it.
    is_read: Cell<bool>,
    /// Whether a converter has looked up a key in this node. This decides how the user is told
    /// about unconverted settings: if true, each unused child is listed; if false, only this node
    /// is.
    is_entered: Cell<bool>,
}

impl Foreign {
    /// Creates an empty node with the given key.
    pub(super) fn named(key: &str) -> Self {
        Self { key: key.to_owned(), ..Self::default() }
    }

    /// Parses `text` as JSON or YAML. Multiple documents are merged into one tree. A Kubernetes
    /// `ConfigMap` is replaced by the YAML files that it contains.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if let Some(root) = Self::json(text) {
            return Ok(root);
        }

        let text = text.replace(BINARY, LOCAL_BINARY);
        let parsed = Self::yaml(&text);

        // Text that was copied from a web page may be indented with no-break spaces, which YAML
        // does not treat as white space. If parsing has failed or has misread the structure,
        // replace them by plain spaces and retry.
        if text.contains(NO_BREAK) && parsed.as_ref().map_or(true, Self::has_misread_space) {
            let repaired: String = text.split_inclusive('\n').map(with_plain_spaces).collect();
            return Self::yaml(&repaired);
        }
        parsed
    }

    /// Whether a no-break space has caused YAML structure to be parsed as plain text. Such spaces
    /// are common in text that was copied from a web page.
    fn has_misread_space(&self) -> bool {
        // If the space in `key: value` is a no-break space, YAML parses the whole line as one
        // scalar. A scalar is such a line if it has no line break, and `with_plain_spaces` finds a
        // space to repair in it.
        let is_misread_line =
            !self.value.contains('\n') && with_plain_spaces(&self.value) != self.value;
        self.key.contains(NO_BREAK)
            || is_misread_line
            || self.children.iter().any(Self::has_misread_space)
    }

    /// Parses `text` as YAML, and merges its documents into one tree.
    fn yaml(text: &str) -> Result<Self, String> {
        let budget = &memory_budget(text);
        let mut root = Self::default();

        // A document with `apiVersion` is a Kubernetes object. Of those, only the `.yml` and
        // `.yaml` files in a `ConfigMap` are used.
        for document in Self::documents(text, budget)? {
            if !document.has("apiVersion") {
                root.children.extend(document.children);
            } else if document.text("kind") == "ConfigMap" {
                for file in document.items("data").iter().filter(|file| file.key.ends_with("ml")) {
                    for inner in Self::documents(&file.value, budget)? {
                        root.children.extend(inner.children);
                    }
                }
            }
        }

        root.coalesce();
        Ok(root)
    }

    /// Parses `text` as one JSON value, or as several consecutive values, which are merged. Returns
    /// `None` if it is not JSON.
    pub(super) fn json(text: &str) -> Option<Self> {
        let seed = Seed { budget: &memory_budget(text), shape: None };
        let mut json = serde_json::Deserializer::from_str(text);
        let mut root = seed.deserialize(&mut json).ok()?;

        // `json.end()` returns an error as long as more input follows. Parse each further value,
        // and merge it into `root`.
        while json.end().is_err() {
            root.children.extend(seed.deserialize(&mut json).ok()?.children);
        }

        root.coalesce();
        Some(root)
    }

    /// Parses all YAML documents in `text`. Numbers keep their spelling, as they do in tools
    /// written in Go, so that a password such as `1.10` does not turn into `1.1`. For this, each
    /// document is parsed twice: the first pass finds the numbers, and the second reads them as
    /// strings.
    fn documents(text: &str, budget: &Cell<usize>) -> Result<Vec<Self>, String> {
        refuse_nesting(text)?;

        let pass = || serde_yaml::Deserializer::from_str(text);
        let mut documents = Vec::new();
        for (first, second) in pass().zip(pass()) {
            let shape = Seed { budget, shape: None }.deserialize(first);
            let tree =
                shape.and_then(|shape| Seed { budget, shape: Some(&shape) }.deserialize(second));
            let tree = tree.map_err(|error| error_with_hint(&error, text))?;
            documents.push(tree.with_merge_keys_resolved());
        }

        Ok(documents)
    }

    /// Merges the children that have the same key, as gatus does for a directory of files. Lists
    /// are concatenated, and mappings are merged recursively.
    pub(super) fn coalesce(&mut self) {
        // `places` maps each key to the index of the first child with that key. `was_merged[i]`
        // says whether a later child with the same key was merged into child `i`.
        let mut places = BTreeMap::new();
        let mut was_merged = Vec::new();
        for child in mem::take(&mut self.children) {
            let next = self.children.len();
            let place = *places.entry(child.key.clone()).or_insert(next);
            let is_new_key = place == next;
            let is_list_item = child.key.is_empty();
            if is_new_key || is_list_item {
                self.children.push(child);
                was_merged.push(false);
            } else {
                self.children[place].children.extend(child.children);
                was_merged[place] = true;
            }
        }

        // Recurse only into the children that were merged with a duplicate. Only they can have
        // gained duplicate keys.
        for (child, needs_coalescing) in self.children.iter_mut().zip(was_merged) {
            if needs_coalescing {
                child.coalesce();
            }
        }
    }

    /// Builds an index that maps an id to its position in `items`. The id of an item is its value
    /// at `path`, or its key if `path` is empty. The first item with an id wins.
    pub(super) fn index_by_id(items: &[Self], path: &str) -> BTreeMap<String, usize> {
        let mut places = BTreeMap::new();
        for (place, item) in items.iter().enumerate() {
            let id = if path.is_empty() { &item.key } else { item.text(path) };
            places.entry(id.to_owned()).or_insert(place);
        }
        places
    }

    /// Resolves the YAML merge key `<<` throughout the tree (<https://yaml.org/type/merge.html>).
    fn with_merge_keys_resolved(mut self) -> Self {
        let mut inherited = Vec::new();
        for child in mem::take(&mut self.children).into_iter().map(Self::with_merge_keys_resolved) {
            if child.key != "<<" {
                self.children.push(child);
                continue;
            }

            // The YAML merge key `<<` holds either one mapping or a list of mappings. For a list,
            // each `part` is a whole mapping and has no key, so inherit all its entries. For a
            // single mapping, each `part` is one entry to inherit.
            for part in child.children {
                if part.key.is_empty() {
                    inherited.extend(part.children)
                } else {
                    inherited.push(part)
                }
            }
        }

        if inherited.is_empty() {
            return self;
        }

        // Add the inherited entries, except those whose key the mapping already has.
        let mut keys: BTreeSet<String> =
            self.children.iter().map(|child| child.key.clone()).collect();
        for entry in inherited {
            if keys.insert(entry.key.clone()) {
                self.children.push(entry);
            }
        }

        self
    }

    /// Whether this mapping has `key`. Unlike `find`, this does not mark the key as read.
    pub(super) fn has(&self, key: &str) -> bool {
        self.children.iter().any(|child| child.key == key)
    }

    /// Returns the node at a dotted `path` such as `client.timeout`, and marks it as read,
    /// including everything below it. Binary data is not marked, so it is later reported as not
    /// converted.
    pub(super) fn find(&self, path: &str) -> Option<&Self> {
        let mut node = self;
        for key in path.split('.') {
            node.is_entered.set(true);
            node = node.children.iter().find(|child| child.key == key)?;
        }

        let is_binary = node.children.first().is_some_and(|child| child.key == BINARY);
        node.is_read.set(!is_binary);
        Some(node)
    }

    /// Returns the scalar at `path`, or an empty string if it is missing.
    pub(super) fn text(&self, path: &str) -> &str {
        self.find(path).map_or("", |found| &found.value)
    }

    /// Returns the scalar at `path`, or `default` if it is missing or empty.
    pub(super) fn text_or<'a>(&'a self, path: &str, default: &'a str) -> &'a str {
        let text = self.text(path);
        if text.is_empty() { default } else { text }
    }

    /// Returns the integer part of the number at `path`. A value that is not a number is not marked
    /// as read, so it is later reported as not converted.
    pub(super) fn number(&self, path: &str) -> Option<u64> {
        let found = self.find(path)?;
        let number = found.value.split('.').next()?.parse().ok();
        found.is_read.set(number.is_some());
        number
    }

    /// Whether the value at `path` is explicitly true. A missing value is neither on nor off.
    pub(super) fn is_on(&self, path: &str) -> bool {
        is_among(self.text(path).trim(), "true yes on y 1")
    }

    /// Whether the value at `path` is explicitly false.
    pub(super) fn is_off(&self, path: &str) -> bool {
        is_among(self.text(path).trim(), "false no off n 0")
    }

    /// Returns the children of the list or mapping at `path`. If the value there is a scalar, it is
    /// not marked as read, so it is later reported as not converted.
    pub(super) fn items(&self, path: &str) -> &[Self] {
        let Some(found) = self.find(path) else { return &[] };
        found.is_read.set(found.value.is_empty());
        &found.children
    }

    /// Returns the scalars in the list at `path`.
    pub(super) fn texts(&self, path: &str) -> Vec<&str> {
        self.items(path).iter().map(|item| item.value.as_str()).collect()
    }

    /// Marks the space-separated `paths` as read, so that they are not reported as unconverted. An
    /// item may also be a pattern with one `*`, such as `dns_*`. It then marks all matching keys of
    /// this mapping.
    pub(super) fn ignore(&self, paths: &str) {
        for path in paths.split(' ') {
            let Some((start, end)) = path.split_once('*') else {
                self.find(path);
                continue;
            };

            for child in &self.children {
                if child.key.starts_with(start) && child.key.ends_with(end) {
                    child.is_read.set(true);
                }
            }
        }
    }

    /// Returns the dotted paths of all keys that have a value but were never read.
    pub(super) fn unread(&self) -> Vec<String> {
        let mut paths = Vec::new();
        for child in self.children.iter().filter(|child| !child.is_read.get() && child.is_set()) {
            // If a mapping was partly read, report its unread keys individually.
            if child.is_entered.get() && child.value.is_empty() {
                paths.extend(child.unread().iter().map(|rest| format!("{}.{rest}", child.key)));
            } else {
                paths.push(child.key.clone());
            }
        }
        paths
    }

    /// Whether this node, or any node below it, has a value other than empty, `0` or `false`.
    pub(super) fn is_set(&self) -> bool {
        !matches!(&*self.value, "" | "0" | "false") || self.children.iter().any(Self::is_set)
    }
}

/// Rejects a text whose brackets are nested too deeply to parse in reasonable time. The YAML parser
/// has its own nesting limit, but applies it only after it has scanned the whole text.
fn refuse_nesting(text: &str) -> Result<(), String> {
    let Some(at) = yaml::excess_bracket(text, BRACKETS_TIMES_TOKENS_MAX) else { return Ok(()) };

    // The text may be a large JSON file with a syntax error. Such a file is retried as YAML, and
    // can then exceed the bracket limit. Report the JSON syntax error instead, which is more
    // helpful.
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

/// Formats a YAML syntax error, with a hint on how to fix it if there is one.
fn error_with_hint(error: &serde_yaml::Error, text: &str) -> String {
    let message = error.to_string();
    let line = error.location().map_or(1, |location| location.line());

    let has_slash_comment = text.lines().any(|line| line.trim_start().starts_with("//"));
    let hint = if has_slash_comment {
        Some("remove the comments that begin with //")
    } else {
        syntax_hint(text, line, &message)
    };

    match hint {
        Some(hint) => format!("{message}; {hint}"),
        None => message,
    }
}

/// Replaces the no-break spaces in the indentation of `line`, and after its key, by plain spaces.
fn with_plain_spaces(line: &str) -> String {
    // Find where the value starts: after the indentation and list dashes, and after `key:` if the
    // line has a key.
    let content = line.trim_start_matches([' ', '-', NO_BREAK]);
    let after_key = content.trim_start_matches(|c: char| c.is_alphanumeric() || "_-".contains(c));
    let value = match after_key.strip_prefix(':') {
        Some(rest) => rest.trim_start_matches([' ', NO_BREAK]),
        None => content,
    };

    let before_value = &line[..line.len() - value.len()];
    before_value.replace(NO_BREAK, " ") + value
}

/// Returns the number of bytes that the tree for `text` may use.
fn memory_budget(text: &str) -> Cell<usize> {
    Cell::new(TREE_BYTES_MAX + TREE_BYTES_PER_BYTE * text.len())
}

/// Whether `text` equals one of the space-separated `words`, ignoring ASCII case.
pub(super) fn is_among(text: &str, words: &str) -> bool {
    words.split(' ').any(|word| word.eq_ignore_ascii_case(text))
}

/// Deserializes any value into a `Foreign` tree.
#[derive(Clone, Copy)]
struct Seed<'a> {
    /// The remaining memory for the tree, in bytes.
    budget: &'a Cell<usize>,
    /// This value as the first pass of the parser read it, or `None` during the first pass. YAML is
    /// parsed twice. The first pass finds out which scalars are numbers. The second pass reads
    /// these scalars as strings, so that `1.10` does not turn into `1.1`.
    shape: Option<&'a Foreign>,
}

impl Seed<'_> {
    /// Returns the `Seed` with which to deserialize the child at `index` of the current value.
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

        // Charge the new node to the memory budget.
        let left = self.budget.get().checked_sub(size_of::<Foreign>() + found.value.len());
        self.budget.set(left.ok_or_else(|| D::Error::custom("too many values"))?);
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
        // `serde_yaml` presents a tagged value as an enum variant, named by the tag without its
        // `!`.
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
