//! Byte ranges of the keys and values of a parsed text: for error locations, masks and edits.
//!
//! The YAML parser reports no positions. But without anchors, tags and block scalars, a text has
//! the nodes of its tree in the same order, with only punctuation and comments between them, so one
//! scan beside the tree finds them all.

use std::ops::Range;

use super::error::Location;
use super::yaml::YamlNode;

/// One step of a path into a document.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// To the value of this key.
    Key(String),
    /// To this key itself; it ends the path.
    Name(String),
    /// To the item with this index.
    Item(usize),
}

/// Gets the path of a text value, the value, and its range with its quotes.
type Visitor<'a> = dyn FnMut(&[Step], &str, Range<usize>) + 'a;

/// A text, its tree, and the position of each node.
pub struct Spans<'a> {
    pub text: &'a str,
    pub tree: &'a YamlNode,
    root: Span,
}

/// The position of a node. An empty value has an empty range after its colon or dash.
struct Span {
    value: Range<usize>,
    /// Its key, without the colon, if it is in a mapping.
    key: Option<Range<usize>>,
    children: Vec<Span>,
}

impl<'a> Spans<'a> {
    /// None if `tree` does not match `text`.
    pub fn scan(text: &'a str, tree: &'a YamlNode) -> Option<Self> {
        let mut scanner = Scanner { text, at: 0 };
        let marker = scanner.remaining().strip_prefix("---");
        if marker.is_some_and(|rest| rest.starts_with(char::is_whitespace)) {
            scanner.consume("---");
        }
        Some(Self { text, tree, root: scanner.node(tree)? })
    }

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
            (tree, span) = (child, &span.children[index]);
        }
        Some(span)
    }

    /// The range of the value at `path`, with its quotes or brackets.
    pub fn value(&self, path: &[Step]) -> Option<Range<usize>> {
        Some(self.find(path)?.value.clone())
    }

    /// The range of the key at the end of `path`, without its colon.
    pub(super) fn key(&self, path: &[Step]) -> Option<Range<usize>> {
        self.find(path)?.key.clone()
    }

    /// The position after the colon of the key at the end of `path`.
    pub fn colon_end(&self, path: &[Step]) -> Option<usize> {
        let rest = self.text[self.key(path)?.end..].trim_start_matches(' ').strip_prefix(':')?;
        Some(self.text.len() - rest.len())
    }

    /// Whether the mapping or list at `path` is written in brackets.
    pub fn is_flow(&self, path: &[Step]) -> Option<bool> {
        Some(self.text[self.value(path)?].starts_with(['{', '[']))
    }

    pub(super) fn location(&self, path: &[Step]) -> Option<Location> {
        let is_key = matches!(path.last(), Some(Step::Name(_)));
        let range = if is_key { self.key(path) } else { self.value(path) };
        Some(Location::of(self.text, range?.start))
    }

    /// The keys whose entries contain `place`, from the top down.
    pub(super) fn path_at(&self, place: Location) -> Vec<&'a str> {
        let is_before = |offset| {
            let other = Location::of(self.text, offset);
            (other.line, other.column) <= (place.line, place.column)
        };
        let mut tree = self.tree;
        let mut span = &self.root;
        let mut keys = Vec::new();
        let start = |span: &Span| span.key.as_ref().unwrap_or(&span.value).start;
        while let Some(index) =
            span.children.partition_point(|it| is_before(start(it))).checked_sub(1)
        {
            tree = match tree {
                YamlNode::Table(entries) => {
                    keys.push(entries[index].0.as_str());
                    &entries[index].1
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

    pub(super) fn visit_texts(&self, each: &mut Visitor<'_>) {
        visit(self.tree, &self.root, &mut Vec::new(), each);
    }
}

fn visit(tree: &YamlNode, span: &Span, path: &mut Vec<Step>, each: &mut Visitor<'_>) {
    for (index, child) in span.children.iter().enumerate() {
        let (step, value) = match tree {
            YamlNode::Table(entries) => (Step::Key(entries[index].0.clone()), &entries[index].1),
            YamlNode::List(items) => (Step::Item(index), &items[index]),
            YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Number => {
                return;
            }
            YamlNode::Text(_) => return,
        };
        path.push(step);
        visit(value, child, path, each);
        path.pop();
    }
    if let YamlNode::Text(value) = tree {
        each(path, value, span.value.clone());
    }
}

struct Scanner<'a> {
    text: &'a str,
    /// The end of the last token.
    at: usize,
}

impl<'a> Scanner<'a> {
    fn node(&mut self, tree: &YamlNode) -> Option<Span> {
        let mut start = self.next();
        let mut children = Vec::new();
        match tree {
            YamlNode::Table(entries) => {
                let is_flow = self.consume("{");
                for (key, value) in entries {
                    let key = Some(self.key(key)?);
                    self.consume(":");
                    children.push(Span { key, ..self.node(value)? });
                }
                (!is_flow || self.consume("}")).then_some(())?;
            }
            YamlNode::List(items) => {
                let is_flow = self.consume("[");
                for item in items {
                    (is_flow || self.consume("-")).then_some(())?;
                    children.push(self.node(item)?);
                }
                (!is_flow || self.consume("]")).then_some(())?;
            }
            YamlNode::Text(value) => self.scalar(value)?,
            YamlNode::Nothing if !["~", "null", "Null", "NULL"].contains(&self.word()) => {
                start = self.at;
            }
            YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Number => {
                self.consume(self.word());
            }
        }
        Some(Span { value: start..self.at, key: None, children })
    }

    fn key(&mut self, key: &str) -> Option<Range<usize>> {
        // Between brackets, the `?` before a key needs no space.
        let marked = self.remaining().strip_prefix('?');
        if marked.is_some_and(|rest| rest.starts_with(char::is_whitespace) || !key.starts_with('?'))
        {
            self.consume("?");
        }
        let start = self.next();
        // The parser reads the key `true` as `on`.
        self.scalar(key).or_else(|| (key == "on" && self.consume(self.word())).then_some(()))?;
        Some(start..self.at)
    }

    /// Passes the text `value`. Without quotes it may be folded, which changes only white space.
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

    /// Passes `token` if it is next.
    fn consume(&mut self, token: &str) -> bool {
        let is_next = self.remaining().starts_with(token);
        if is_next {
            self.at = self.next() + token.len();
        }
        is_next
    }

    /// The next token, if it is a number, a boolean or null.
    fn word(&self) -> &'a str {
        let ends = |c: char| c.is_ascii_whitespace() || ",:[]{}".contains(c);
        self.remaining().split(ends).next().unwrap_or_default()
    }

    fn next(&self) -> usize {
        self.text.len() - self.remaining().len()
    }

    /// The text from the next token on. Commas count as white space.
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

/// The end of a text in quotes.
fn quoted_end(text: &str, quote: char) -> Option<usize> {
    let mut characters = text.char_indices().skip(1).peekable();
    while let Some((at, c)) = characters.next() {
        if quote == '"' && c == '\\' {
            characters.next();
        } else if c == quote {
            if quote == '\'' && characters.next_if(|(_, next)| *next == quote).is_some() {
                continue;
            }
            return Some(at + 1);
        }
    }
    None
}
