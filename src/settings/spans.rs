//! Finds the byte ranges of the keys and values in a parsed YAML text. The ranges are used to
//! locate errors, to mask secrets and to edit the text in place.
//!
//! The YAML parser does not report positions, so this module walks through the text and the parsed
//! tree side by side. That works because quorate rejects anchors, tags and block scalars. Without
//! those, the text is just the nodes of the tree in order, separated by punctuation and comments.

use std::ops::Range;

use super::error::Location;
use super::yaml::YamlNode;

/// One step of a path into a YAML tree.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Selects the value of this key.
    Key(String),
    /// Selects this key itself rather than its value. It can only be the last step.
    Name(String),
    /// Selects the list item with this index.
    Item(usize),
}

/// A YAML text, its parsed tree, and the position of each node in the text.
pub struct Spans<'a> {
    pub text: &'a str,
    pub tree: &'a YamlNode,
    root: Span,
}

/// The position of a node in the text. An empty value has an empty range just after its colon or
/// dash.
struct Span {
    value: Range<usize>,
    /// The range of the node's key, without the colon, if the node is a value in a mapping.
    key: Option<Range<usize>>,
    /// The spans of a mapping's values or a list's items, in the same order as in the tree.
    children: Vec<Span>,
}

impl<'a> Spans<'a> {
    /// Finds the position of every node of `tree` in `text`. Returns `None` if `tree` does not
    /// match `text`.
    pub fn scan(text: &'a str, tree: &'a YamlNode) -> Option<Self> {
        let mut scanner = Scanner { text, at: 0 };
        // Skip the optional `---` at the start of the document.
        let marker = scanner.remaining().strip_prefix("---");
        if marker.is_some_and(|rest| rest.starts_with(char::is_whitespace)) {
            scanner.consume("---");
        }

        Some(Self { text, tree, root: scanner.node(tree)? })
    }

    /// Returns the span at `path`, by descending through the tree and the spans in parallel.
    fn find(&self, path: &[Step]) -> Option<&Span> {
        let mut tree = self.tree;
        let mut span = &self.root;

        for step in path {
            let (index, child) = match (tree, step) {
                (YamlNode::Table(entries), Step::Key(key) | Step::Name(key)) => {
                    let index = entries.iter().position(|(name, _)| name == key)?;
                    (index, &entries[index].1)
                }
                (YamlNode::List(items), Step::Item(index)) => (*index, items.get(*index)?),
                _ => return None,
            };
            tree = child;
            span = &span.children[index];
        }
        Some(span)
    }

    /// Returns whether the byte at `offset` is part of a value in quotes.
    pub fn is_quoted(&self, offset: usize) -> bool {
        let mut span = &self.root;
        while let Some(child) = span.children.iter().find(|it| it.value.contains(&offset)) {
            span = child;
        }
        span.children.is_empty() && self.text[span.value.clone()].starts_with(['"', '\''])
    }

    /// Returns the range of the value at `path`, including its quotes or brackets.
    pub fn value(&self, path: &[Step]) -> Option<Range<usize>> {
        Some(self.find(path)?.value.clone())
    }

    /// Returns the range of the last key of `path`, without its colon.
    pub(super) fn key(&self, path: &[Step]) -> Option<Range<usize>> {
        self.find(path)?.key.clone()
    }

    /// Returns the offset just after the colon that follows the last key of `path`.
    pub fn colon_end(&self, path: &[Step]) -> Option<usize> {
        let rest = self.text[self.key(path)?.end..].trim_start_matches(' ').strip_prefix(':')?;
        Some(self.text.len() - rest.len())
    }

    /// Returns whether the mapping or list at `path` is written in flow style, that is, in
    /// brackets. Returns `None` if `path` does not exist.
    pub fn is_flow(&self, path: &[Step]) -> Option<bool> {
        Some(self.text[self.value(path)?].starts_with(['{', '[']))
    }

    /// Returns the line and column at which the key or value at `path` starts.
    pub(super) fn location(&self, path: &[Step]) -> Option<Location> {
        let is_key = matches!(path.last(), Some(Step::Name(_)));
        let range = if is_key { self.key(path) } else { self.value(path) };
        Some(Location::of(self.text, range?.start))
    }

    /// Returns the keys of the nested entries that contain the position `place`, outermost first.
    pub(super) fn path_at(&self, place: Location) -> Vec<&'a str> {
        let is_before = |offset| {
            let other = Location::of(self.text, offset);
            (other.line, other.column) <= (place.line, place.column)
        };

        let mut tree = self.tree;
        let mut span = &self.root;
        let mut keys = Vec::new();
        let start = |span: &Span| span.key.as_ref().unwrap_or(&span.value).start;
        // At each level, descend into the last child that starts at or before `place`.
        while let Some(index) =
            span.children.partition_point(|child| is_before(start(child))).checked_sub(1)
        {
            tree = match tree {
                YamlNode::Table(entries) => {
                    let (key, value) = &entries[index];
                    keys.push(key.as_str());
                    value
                }
                YamlNode::List(items) => &items[index],
                YamlNode::Nothing
                | YamlNode::Switch(_)
                | YamlNode::Whole(_)
                | YamlNode::Number
                | YamlNode::Text(_) => break,
            };
            span = &span.children[index];
        }

        keys
    }
}

/// A cursor that moves through the text, guided by the parsed tree.
struct Scanner<'a> {
    text: &'a str,
    /// The offset just after the last consumed token.
    at: usize,
}

impl<'a> Scanner<'a> {
    /// Consumes the text of the node `tree` and returns its span, or `None` if the text does not
    /// match.
    fn node(&mut self, tree: &YamlNode) -> Option<Span> {
        let mut start = self.next_token_start();
        let mut children = Vec::new();
        match tree {
            YamlNode::Table(entries) => {
                let is_flow = self.consume("{");
                for (key, value) in entries {
                    let key = Some(self.key(key)?);
                    self.consume(":");
                    children.push(Span { key, ..self.node(value)? });
                }
                if is_flow && !self.consume("}") {
                    return None;
                }
            }
            YamlNode::List(items) => {
                let is_flow = self.consume("[");
                for item in items {
                    if !is_flow && !self.consume("-") {
                        return None;
                    }
                    children.push(self.node(item)?);
                }
                if is_flow && !self.consume("]") {
                    return None;
                }
            }
            YamlNode::Text(value) => self.scalar(value)?,
            // An omitted value has no token, so its range is empty.
            YamlNode::Nothing if !["~", "null", "Null", "NULL"].contains(&self.peek_word()) => {
                start = self.at;
            }
            YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Number => {
                self.consume(self.peek_word());
            }
        }

        Some(Span { value: start..self.at, key: None, children })
    }

    /// Consumes `key` and returns its range.
    fn key(&mut self, key: &str) -> Option<Range<usize>> {
        // Skip YAML's optional `?` marker before a key. If the key itself starts with `?`, a `?`
        // counts as the marker only if white space follows it.
        if let Some(rest) = self.remaining().strip_prefix('?')
            && (rest.starts_with(char::is_whitespace) || !key.starts_with('?'))
        {
            self.consume("?");
        }

        let start = self.next_token_start();
        if self.scalar(key).is_none() {
            // The tree may have the key `on` where the text has `true`. YAML 1.1 tools rewrite `on`
            // as `true`, and the parser converts it back.
            let is_converted = key == "on" && self.consume(self.peek_word());
            if !is_converted {
                return None;
            }
        }
        Some(start..self.at)
    }

    /// Consumes the string `value`, or returns `None` if the text does not match. An unquoted
    /// string may be folded over several lines, so it is matched word by word.
    fn scalar(&mut self, value: &str) -> Option<()> {
        let mut rest = self.remaining();
        if let Some(quote @ ('"' | '\'')) = rest.chars().next() {
            rest = &rest[quoted_end(rest, quote)?..];
        } else {
            for word in value.split_ascii_whitespace() {
                rest = rest.trim_ascii_start().strip_prefix(word)?;
            }
        }

        self.at = self.text.len() - rest.len();
        Some(())
    }

    /// Consumes `token` if it comes next, and returns whether it did.
    fn consume(&mut self, token: &str) -> bool {
        let is_next = self.remaining().starts_with(token);
        if is_next {
            self.at = self.next_token_start() + token.len();
        }
        is_next
    }

    /// Returns the next token without consuming it. Only suitable for a number, a boolean or null.
    fn peek_word(&self) -> &'a str {
        let ends = |c: char| c.is_ascii_whitespace() || ",:[]{}".contains(c);
        self.remaining().split(ends).next().unwrap_or_default()
    }

    fn next_token_start(&self) -> usize {
        self.text.len() - self.remaining().len()
    }

    /// Returns the rest of the text, starting at the next token. Skips white space, commas and
    /// comments.
    fn remaining(&self) -> &'a str {
        let mut rest = &self.text[self.at..];
        loop {
            rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',']);
            if !rest.starts_with('#') {
                return rest;
            }
            rest = rest.trim_start_matches(|c| c != '\n');
        }
    }
}

/// Returns the offset just after the closing quote of the quoted string at the start of `text`.
fn quoted_end(text: &str, quote: char) -> Option<usize> {
    let mut characters = text.char_indices().skip(1).peekable();
    while let Some((at, c)) = characters.next() {
        if quote == '"' && c == '\\' {
            characters.next();
        } else if c == quote {
            // Within single quotes, `''` is an escaped quote.
            if quote == '\'' && characters.next_if(|(_, next)| *next == quote).is_some() {
                continue;
            }
            return Some(at + 1);
        }
    }
    None
}
