//! The syntax of keepalived.conf: blocks, quotes, `include`, `$NAME=VALUE` and `@host` lines.
//!
//! Source: keepalived.conf(5) of keepalived 2.3, "DESCRIPTION", "Quoted strings" and "ADVANCED
//! CONFIGURATION".

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;

/// Of included files, of parameters that name other parameters, and of blocks.
const DEPTH_MAX: usize = 16;
/// Of the text after all includes and substitutions.
const BYTES_MAX: usize = 16 << 20;

/// A line, with the block that it opens.
#[derive(Default)]
pub(super) struct Directive {
    /// `FILE:LINE`.
    pub(super) place: String,
    pub(super) words: Vec<String>,
    pub(super) block: Vec<Directive>,
    is_used: Cell<bool>,
}

impl Directive {
    pub(super) fn keyword(&self) -> &str {
        self.word(0)
    }

    /// Empty if the line is shorter.
    pub(super) fn word(&self, index: usize) -> &str {
        self.words.get(index).map_or("", String::as_str)
    }

    /// For a switch, whose value is optional.
    pub(super) fn is_on(&self) -> bool {
        !["off", "false", "no"].contains(&self.word(1))
    }

    /// Marks this line as converted or reported.
    pub(super) fn used(&self) -> &Self {
        self.is_used.set(true);
        self
    }

    /// The lines of the block with that keyword, which count as used.
    pub(super) fn all<'a>(&'a self, keyword: &'a str) -> impl Iterator<Item = &'a Self> {
        self.block.iter().filter(move |line| line.keyword() == keyword).map(Self::used)
    }

    /// The line that counts where a later one replaces an earlier.
    pub(super) fn last<'a>(&'a self, keyword: &'a str) -> Option<&'a Self> {
        Some(self.choose(self.block.iter().rfind(|line| line.keyword() == keyword)?))
    }

    /// The line that counts where later ones are ignored.
    pub(super) fn first<'a>(&'a self, keyword: &'a str) -> Option<&'a Self> {
        Some(self.choose(self.block.iter().find(|line| line.keyword() == keyword)?))
    }

    /// Lines with other values stay unused, so they are reported.
    fn choose<'a>(&self, chosen: &'a Self) -> &'a Self {
        for line in self.block.iter().filter(|line| line.words == chosen.words) {
            line.used();
        }
        chosen
    }

    /// The lines inside all blocks with that keyword, which count as used.
    pub(super) fn items<'a>(&'a self, keyword: &'a str) -> impl Iterator<Item = &'a Self> {
        self.all(keyword).flat_map(|list| &list.block).map(Self::used)
    }

    /// The lines of the block at any depth. None is marked as used.
    pub(super) fn descendants(&self) -> Vec<&Self> {
        self.block.iter().flat_map(|line| [line].into_iter().chain(line.descendants())).collect()
    }

    /// The outermost lines of the block that nothing has used.
    pub(super) fn unused(&self) -> Vec<&Self> {
        let lines = self.block.iter();
        lines.flat_map(|line| if line.is_used.get() { line.unused() } else { vec![line] }).collect()
    }
}

/// Reads the file at a path as text.
pub(super) type ReadFile<'a> = &'a mut dyn FnMut(&Path) -> Result<String, String>;

pub(super) struct Parser<'a> {
    /// What `@NAME` is compared with.
    host: &'a str,
    read: ReadFile<'a>,
    parameters: BTreeMap<String, String>,
    /// The file, and the blocks that are open in it.
    open: Vec<Directive>,
    bytes: usize,
    notes: Vec<String>,
}

impl<'a> Parser<'a> {
    pub(super) fn new(host: &'a str, read: ReadFile<'a>) -> Self {
        let parameters = BTreeMap::from([("_INSTANCE".to_owned(), host.to_owned())]);
        let open = vec![Directive::default()];
        Self { host, read, parameters, open, bytes: 0, notes: Vec::new() }
    }

    /// The whole file as one block, and notes on lines that were skipped.
    pub(super) fn parse(
        mut self,
        text: &str,
        path: &Path,
    ) -> Result<(Directive, Vec<String>), String> {
        self.file(text, path, 0)?;
        while let [_, .., block] = &self.open[..] {
            self.notes.push(format!("{}: this block is never closed", block.place));
            self.close();
        }
        Ok((self.open.pop().unwrap_or_default(), self.notes))
    }

    fn file(&mut self, text: &str, path: &Path, depth: usize) -> Result<(), String> {
        let mut lines = text.lines().enumerate();
        while let Some((index, line)) = lines.next() {
            let place = format!("{}:{}", path.display(), index + 1);
            let mut line = without_comment(line).to_owned();
            while line.contains('=') && line.ends_with('\\') {
                line.pop();
                line.push('\n');
                line.push_str(lines.next().map_or("", |(_, next)| without_comment(next)));
            }
            self.line(&line, &place, path, depth)?;
        }
        Ok(())
    }

    fn line(&mut self, line: &str, place: &str, path: &Path, depth: usize) -> Result<(), String> {
        let line = line.trim();
        self.bytes += line.len() + 1;
        if depth > DEPTH_MAX || self.open.len() > DEPTH_MAX || self.bytes > BYTES_MAX {
            return Err(format!(
                "{place}: includes, parameters or blocks are nested more than {DEPTH_MAX} deep, \
                 or expand to more than 16 MiB; does one refer to itself?"
            ));
        }
        let (first, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        if let Some(condition) = first.strip_prefix('@') {
            let applies = match condition.strip_prefix('^') {
                Some(other) => other != self.host,
                None => condition == self.host,
            };
            if applies {
                return self.line(rest, place, path, depth + 1);
            }
            self.notes.push(format!("{place}: skipped: `{first}`, and this host is {}", self.host));
        } else if let Some((name, value)) = definition(line) {
            self.parameters.insert(name.to_owned(), value.trim().to_owned());
        } else if first.strip_prefix("include").is_some_and(|check| "rmwba".contains(check)) {
            self.include(words(rest).first().map_or("", String::as_str), place, path, depth)?;
        } else if first.starts_with("~SEQ") || first.starts_with("~LST") {
            return Err(format!("{place}: `{first}` is not supported: write out its lines"));
        } else if let Some(expanded) = self.substituted(line, path) {
            expanded.lines().try_for_each(|line| self.line(line, place, path, depth + 1))?;
        } else {
            self.add(line, place);
        }
        Ok(())
    }

    fn include(
        &mut self,
        pattern: &str,
        place: &str,
        from: &Path,
        depth: usize,
    ) -> Result<(), String> {
        let failed = |why: &dyn std::fmt::Display| format!("{place}: include {pattern}: {why}");
        if pattern.contains('{') {
            return Err(failed(&"braces are not supported: give each pattern its own line"));
        }
        let folder = from.parent().unwrap_or(from).to_string_lossy();
        let full = Path::new(&glob::Pattern::escape(&folder)).join(pattern);
        let options = glob::MatchOptions { require_literal_leading_dot: true, ..<_>::default() };
        let options = glob::MatchOptions { case_sensitive: true, ..options };
        let paths = glob::glob_with(&full.to_string_lossy(), options).map_err(|it| failed(&it))?;
        let paths = paths.collect::<Result<Vec<_>, _>>().map_err(|error| failed(&error))?;
        if paths.is_empty() {
            self.notes.push(failed(&"no file matches on this machine, so none is converted"));
        }
        for path in paths.iter().filter(|path| !path.is_dir()) {
            let text = (self.read)(path).map_err(|why| failed(&why))?;
            self.file(&text, path, depth + 1)?;
        }
        Ok(())
    }

    /// The line with its defined parameters replaced once; none if it has none.
    fn substituted(&self, line: &str, path: &Path) -> Option<String> {
        let folder = std::path::absolute(path).ok();
        let folder = folder.as_deref().and_then(Path::parent).map(Path::to_string_lossy);
        let mut parts = line.split('$');
        let mut text = parts.next()?.to_owned();
        let mut is_changed = false;
        for part in parts {
            let (name, rest) = match part.strip_prefix('{').and_then(|it| it.split_once('}')) {
                Some(braced) => braced,
                None => part.split_at(part.find(char::is_whitespace).unwrap_or(part.len())),
            };
            let own = self.parameters.get(name).map(String::as_str);
            let predefined = if name == "_PWD" { folder.as_deref() } else { None };
            match own.or(predefined) {
                // Too long a line is refused when it is parsed.
                Some(value) if text.len() <= BYTES_MAX => {
                    text.extend([value, rest]);
                    is_changed = true;
                }
                Some(_) | None => text.extend(["$", part]),
            }
        }
        is_changed.then_some(text)
    }

    fn add(&mut self, line: &str, place: &str) {
        let mut pending = Vec::new();
        // People write `name{` for `name {`.
        let spaced = line.strip_suffix('{').map(|start| format!("{start} {{"));
        for word in words(spaced.as_deref().unwrap_or(line)) {
            if word != "{" && word != "}" {
                pending.push(word);
                continue;
            }
            self.push(std::mem::take(&mut pending), place);
            if word == "{" {
                // The brace may also stand alone on the next line.
                let owner = self.open.last_mut().and_then(|block| block.block.pop());
                self.open.push(owner.unwrap_or_default());
            } else if self.open.len() > 1 {
                self.close();
            } else {
                self.notes.push(format!("{place}: this `}}` closes no block"));
            }
        }
        self.push(pending, place);
    }

    fn push(&mut self, words: Vec<String>, place: &str) {
        if let (false, Some(block)) = (words.is_empty(), self.open.last_mut()) {
            block.block.push(Directive { place: place.to_owned(), words, ..Directive::default() });
        }
    }

    fn close(&mut self) {
        if let (Some(closed), Some(outer)) = (self.open.pop(), self.open.last_mut()) {
            outer.block.push(closed);
        }
    }
}

/// `$NAME=VALUE`.
fn definition(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.strip_prefix('$')?.split_once('=')?;
    name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_').then_some((name, value))
}

fn without_comment(line: &str) -> &str {
    let mut quote = None;
    let mut is_escaped = false;
    for (at, c) in line.char_indices() {
        match (c, quote) {
            _ if is_escaped => {}
            ('#' | '!', None) => return line[..at].trim_end(),
            ('"' | '\'', None) => quote = Some(c),
            (_, Some(open)) if c == open => quote = None,
            _ => {}
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    line.trim_end()
}

/// Splits at white space outside of quotes, and removes one level of quotes and backslashes.
pub(super) fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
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
