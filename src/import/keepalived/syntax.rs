//! A parser for keepalived.conf. It supports blocks, quotes, `include`, `$NAME=VALUE` parameters
//! and conditional `@host` lines. The resulting tree records which lines were used, so that the
//! others can be reported.
//!
//! Source: keepalived.conf(5) of keepalived 2.3, "DESCRIPTION", "Quoted strings" and "ADVANCED
//! CONFIGURATION".

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;

pub(super) use quorate_settings::split_words as words;

use crate::sources::Lookup;

/// The maximum nesting depth of includes, of parameters that refer to other parameters, and of
/// blocks.
const DEPTH_MAX: usize = 16;
/// The maximum size of the configuration after all includes and substitutions, in bytes.
const BYTES_MAX: usize = 16 << 20;

/// A line of keepalived.conf, with the block that it opens, if any. The whole file is a `Directive`
/// without words.
#[derive(Default)]
pub(super) struct Directive {
    /// The location of the line, as `FILE:LINE`.
    pub(super) place: String,
    pub(super) words: Vec<String>,
    pub(super) block: Vec<Directive>,
    /// Whether the line was converted or reported. The lookup methods set this as a side effect.
    is_used: Cell<bool>,
}

impl Directive {
    pub(super) fn keyword(&self) -> &str {
        self.word(0)
    }

    /// Returns the word at `index`, or an empty string if the line has fewer words.
    pub(super) fn word(&self, index: usize) -> &str {
        self.words.get(index).map_or("", String::as_str)
    }

    /// Whether this line turns a switch on. A keyword without a value means on.
    pub(super) fn is_on(&self) -> bool {
        !["off", "false", "no"].contains(&self.word(1))
    }

    /// Marks this line as used, which means that it was converted or already reported.
    pub(super) fn mark_as_used(&self) -> &Self {
        self.is_used.set(true);
        self
    }

    /// Returns the lines in this block that begin with `keyword`, and marks them as used.
    pub(super) fn all<'a>(&'a self, keyword: &'a str) -> impl Iterator<Item = &'a Self> {
        self.block.iter().filter(move |line| line.keyword() == keyword).map(Self::mark_as_used)
    }

    /// Returns the last line with `keyword`, and marks it as used. This is for keywords where a
    /// later line overrides an earlier one.
    pub(super) fn last<'a>(&'a self, keyword: &'a str) -> Option<&'a Self> {
        let chosen = self.block.iter().rfind(|line| line.keyword() == keyword)?;
        self.mark_identical_used(chosen);
        Some(chosen)
    }

    /// Returns the first line with `keyword`, and marks it as used. This is for keywords where
    /// keepalived ignores later lines.
    pub(super) fn first<'a>(&'a self, keyword: &'a str) -> Option<&'a Self> {
        let chosen = self.block.iter().find(|line| line.keyword() == keyword)?;
        self.mark_identical_used(chosen);
        Some(chosen)
    }

    /// Marks `chosen` and all identical lines as used. Lines with the same keyword but another
    /// value stay unused, so that they are reported.
    fn mark_identical_used(&self, chosen: &Self) {
        for line in self.block.iter().filter(|line| line.words == chosen.words) {
            line.mark_as_used();
        }
    }

    /// Returns the lines inside all blocks that `keyword` opens, and marks them as used.
    pub(super) fn items<'a>(&'a self, keyword: &'a str) -> impl Iterator<Item = &'a Self> {
        self.all(keyword).flat_map(|list| &list.block).map(Self::mark_as_used)
    }

    /// Returns all lines in this block, at any depth, without marking them as used.
    pub(super) fn descendants(&self) -> Vec<&Self> {
        self.block.iter().flat_map(|line| [line].into_iter().chain(line.descendants())).collect()
    }

    /// Returns the lines in this block that are not marked as used. The lines inside an unused
    /// block are not listed separately.
    pub(super) fn unused(&self) -> Vec<&Self> {
        let lines = self.block.iter();
        lines.flat_map(|line| if line.is_used.get() { line.unused() } else { vec![line] }).collect()
    }
}

/// A function that reads the file at a path as text.
pub(super) type ReadFile<'a> = &'a mut dyn FnMut(&Path) -> Result<String, String>;

pub(super) struct Parser<'a> {
    /// This machine's name. A conditional line `@NAME` applies only if `NAME` equals it.
    host: &'a str,
    lookup: Lookup,
    read: ReadFile<'a>,
    /// The values of the `$NAME=VALUE` definitions so far, by name.
    parameters: BTreeMap<String, String>,
    /// The stack of blocks that are still open. The first entry represents the whole file.
    open: Vec<Directive>,
    /// The number of bytes parsed so far, after includes and substitutions.
    bytes: usize,
    notes: Vec<String>,
}

impl<'a> Parser<'a> {
    pub(super) fn new(host: &'a str, lookup: Lookup, read: ReadFile<'a>) -> Self {
        let parameters = BTreeMap::from([("_INSTANCE".to_owned(), host.to_owned())]);
        let open = vec![Directive::default()];
        Self { host, lookup, read, parameters, open, bytes: 0, notes: Vec::new() }
    }

    /// Parses `text`, the content of the file at `path`. Returns the whole file as one block, and
    /// notes about skipped lines and unbalanced braces.
    pub(super) fn parse(
        mut self,
        text: &str,
        path: &Path,
    ) -> Result<(Directive, Vec<String>), String> {
        self.file(text, path, 0)?;

        // Close every block that is still open, except the first entry, which is the file itself.
        while let [_, .., block] = &self.open[..] {
            self.notes.push(format!("{}: this block is never closed", block.place));
            self.close();
        }
        Ok((self.open.pop().unwrap_or_default(), self.notes))
    }

    /// Parses the lines of one file. `depth` is the number of includes, conditions and
    /// substitutions that led to this file.
    fn file(&mut self, text: &str, path: &Path, depth: usize) -> Result<(), String> {
        let mut lines = text.lines().enumerate();
        while let Some((index, line)) = lines.next() {
            let place = format!("{}:{}", path.display(), index + 1);
            let mut line = without_comment(line).to_owned();
            // A parameter definition continues on the next line after a backslash.
            while line.contains('=') && line.ends_with('\\') {
                line.pop();
                line.push('\n');
                line.push_str(lines.next().map_or("", |(_, next)| without_comment(next)));
            }
            self.line(&line, &place, path, depth)?;
        }
        Ok(())
    }

    /// Parses one line. `depth` counts the includes, conditions and substitutions that led to it.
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
            // `@NAME LINE` applies only on the host NAME, and `@^NAME LINE` on all other hosts.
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
        } else if is_include(first) {
            self.include(words(rest).first().map_or("", String::as_str), place, path, depth)?;
        } else if first.starts_with("~SEQ") || first.starts_with("~LST") {
            // `~SEQ` repeats a line for each number of a sequence, and `~LST` for each item of a
            // list.
            return Err(format!("{place}: `{first}` is not supported: write out its lines"));
        } else if let Some(expanded) = self.substituted(line, path) {
            // The value of a substituted parameter may have several lines, and may refer to further
            // parameters. So parse the expanded text again, line by line.
            expanded.lines().try_for_each(|line| self.line(line, place, path, depth + 1))?;
        } else {
            self.add(line, place);
        }
        Ok(())
    }

    /// Parses the files that match the glob `pattern`, which is relative to the including file
    /// `from`.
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
        if self.lookup == Lookup::Nowhere {
            return Ok(());
        }

        let folder = from.parent().unwrap_or(from).to_string_lossy();
        // Only `pattern` is a glob. Special characters in the name of the directory must match
        // literally.
        let full = Path::new(&glob::Pattern::escape(&folder)).join(pattern);
        let paths = glob::glob(&full.to_string_lossy()).map_err(|it| failed(&it))?;
        let mut paths = paths.collect::<Result<Vec<_>, _>>().map_err(|error| failed(&error))?;
        // A wildcard does not match a leading dot. `glob_with` has an option for that, but then
        // panics at a name that is not UTF-8.
        paths.retain(|path| hidden_components(path) <= hidden_components(&full));

        if paths.is_empty() {
            self.notes.push(failed(&"no file matches on this machine, so none is converted"));
        }

        for path in paths.iter().filter(|path| !path.is_dir()) {
            let text = (self.read)(path).map_err(|why| failed(&why))?;
            self.file(&text, path, depth + 1)?;
        }
        Ok(())
    }

    /// Replaces each defined parameter in `line` by its value, without expanding the values
    /// themselves. Returns `None` if the line uses no defined parameter.
    fn substituted(&self, line: &str, path: &Path) -> Option<String> {
        // The predefined parameter `_PWD` is the directory of the current file.
        let folder = std::path::absolute(path).ok();
        let folder = folder.as_deref().and_then(Path::parent).map(Path::to_string_lossy);

        let mut parts = line.split('$');
        let mut text = parts.next()?.to_owned();
        let mut is_changed = false;
        for part in parts {
            // `part` is the text after a `$`. It begins with `{NAME}`, or with a name that ends at
            // white space.
            let (name, rest) = match part.strip_prefix('{').and_then(|it| it.split_once('}')) {
                Some(braced) => braced,
                None => part.split_at(part.find(char::is_whitespace).unwrap_or(part.len())),
            };
            let defined = self.parameters.get(name).map(String::as_str);
            let predefined = if name == "_PWD" { folder.as_deref() } else { None };
            match defined.or(predefined) {
                // Stop substituting once the text exceeds the size limit, to bound its memory. No
                // error is needed here, because the parser rejects the oversized line afterwards.
                Some(value) if text.len() <= BYTES_MAX => {
                    text.extend([value, rest]);
                    is_changed = true;
                }
                Some(_) | None => text.extend(["$", part]),
            }
        }

        is_changed.then_some(text)
    }

    /// Adds a fully expanded line to the tree, and opens or closes blocks at its braces.
    fn add(&mut self, line: &str, place: &str) {
        let mut pending_words = Vec::new();
        // Accept `name{` as well as `name {`.
        let spaced = line.strip_suffix('{').map(|start| format!("{start} {{"));
        for word in words(spaced.as_deref().unwrap_or(line)) {
            if word != "{" && word != "}" {
                pending_words.push(word);
                continue;
            }

            self.push(std::mem::take(&mut pending_words), place);
            if word == "{" {
                // The block belongs to the most recent directive, which may be on the previous
                // line.
                let owner = self.open.last_mut().and_then(|block| block.block.pop());
                self.open.push(owner.unwrap_or_default());
            } else if self.open.len() > 1 {
                self.close();
            } else {
                self.notes.push(format!("{place}: this `}}` closes no block"));
            }
        }

        self.push(pending_words, place);
    }

    /// Appends a directive with `words` to the innermost open block, unless there are no words.
    fn push(&mut self, words: Vec<String>, place: &str) {
        if !words.is_empty()
            && let Some(block) = self.open.last_mut()
        {
            block.block.push(Directive { place: place.to_owned(), words, ..Directive::default() });
        }
    }

    /// Closes the innermost open block, and appends it to the block around it.
    fn close(&mut self) {
        if let Some(closed) = self.open.pop()
            && let Some(outer) = self.open.last_mut()
        {
            outer.block.push(closed);
        }
    }
}

/// Counts the names in `path` that begin with a dot, except `.` itself.
fn hidden_components(path: &Path) -> usize {
    path.iter().filter(|name| matches!(name.as_encoded_bytes(), [b'.', _, ..])).count()
}

/// Whether `keyword` is `include`, or a variant such as `includer`. The extra letter only selects
/// which errors keepalived checks for.
fn is_include(keyword: &str) -> bool {
    keyword.strip_prefix("include").is_some_and(|suffix| "rmwba".contains(suffix))
}

/// Parses a parameter definition of the form `$NAME=VALUE`.
fn definition(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.strip_prefix('$')?.split_once('=')?;
    name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_').then_some((name, value))
}

/// Strips the comment from `line`. A comment begins at an unquoted `#` or `!`.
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
