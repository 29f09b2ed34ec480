//! Splits the repository's Markdown files into paragraphs, code blocks and HTML comments, and
//! extracts the shell commands from code blocks.

use std::fs;

use super::source::{all_files, root};

/// The indentation that makes lines a Markdown code block without fences.
const INDENT: &str = "    ";
/// The language name that `Piece::Block` has for an indented code block.
pub(crate) const INDENTED: &str = "indented";

/// One Markdown file.
pub(crate) struct Page {
    /// The path of the file, relative to the root of the repository.
    pub(crate) path: String,
    pub(crate) text: String,
}

/// A part of a Markdown file. The first field of each variant is the number of the part's first
/// line.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Piece<'a> {
    /// Consecutive non-blank lines of text: a paragraph, a heading, a list or a table.
    Prose(usize, &'a str),
    /// A fenced or indented code block, with its language and its lines.
    Block(usize, &'a str, Vec<&'a str>),
    /// The text of a one-line HTML comment, which is invisible in the rendered page.
    Hidden(usize, &'a str),
}

/// Returns README.md and all Markdown files in contrib/doc, sorted by path.
pub(crate) fn all() -> Vec<Page> {
    let files = all_files("contrib/doc").into_iter().map(|file| file.path);
    let mut paths: Vec<String> = files.filter(|path| path.ends_with(".md")).collect();
    paths.push("README.md".to_owned());
    paths.sort();
    paths.iter().map(|path| page(path)).collect()
}

/// Reads the Markdown file at `path`, which is relative to the root of the repository.
pub(crate) fn page(path: &str) -> Page {
    let text = fs::read_to_string(root().join(path)).expect("the document is there");
    Page { path: path.to_owned(), text }
}

/// Splits Markdown `text` into paragraphs, code blocks and HTML comments, in their original order.
pub(crate) fn pieces(text: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    let mut lines = (1..).zip(text.split_inclusive('\n'));
    // The line number and the byte offset at which the current paragraph began.
    let mut paragraph: Option<(usize, usize)> = None;
    // The byte offset of the first line that has not been read.
    let mut offset = 0;

    while let Some((number, line)) = lines.next() {
        let line_start = offset;
        offset += line.len();
        let line = line.trim_end();
        let html_comment = line.strip_circumfix("<!-- ", " -->");
        let fence = line.trim_start().strip_prefix("```");

        // An indented line is code, unless it continues a paragraph or is a fence.
        if paragraph.is_none()
            && fence.is_none()
            && let Some(code) = line.strip_prefix(INDENT)
        {
            push_indented_line(&mut pieces, number, code);
            continue;
        }

        // An ordinary line begins or continues a paragraph.
        if html_comment.is_none() && fence.is_none() && !line.is_empty() {
            paragraph.get_or_insert((number, line_start));
            continue;
        }

        // A blank line, an HTML comment or a fence ends the current paragraph.
        if let Some((first_number, from)) = paragraph.take() {
            pieces.push(Piece::Prose(first_number, &text[from..line_start]));
        }
        if let Some(comment) = html_comment {
            pieces.push(Piece::Hidden(number, comment));
        }

        // After an opening fence, consume the lines up to the closing fence.
        let Some(language) = fence else { continue };
        let mut block = Vec::new();
        for (_, line) in lines.by_ref() {
            offset += line.len();
            let line = line.trim_end();
            if line.trim_start().starts_with("```") {
                break;
            }
            block.push(line);
        }
        pieces.push(Piece::Block(number + 1, language, block));
    }

    if let Some((first_number, from)) = paragraph {
        pieces.push(Piece::Prose(first_number, &text[from..]));
    }
    pieces
}

/// Adds one line of an indented code block to `pieces`. `code` is its text, and `number` its line
/// number. If the line directly follows the last block, it extends that block. Otherwise it begins
/// a new one.
fn push_indented_line<'a>(pieces: &mut Vec<Piece<'a>>, number: usize, code: &'a str) {
    match pieces.last_mut() {
        Some(Piece::Block(from, INDENTED, block)) if *from + block.len() == number => {
            block.push(code);
        }
        _ => pieces.push(Piece::Block(number, INDENTED, vec![code])),
    }
}

/// Returns the inline code spans of `prose`. Whitespace within a span, including line breaks, is
/// collapsed to single spaces.
pub(crate) fn code_in(prose: &str) -> impl Iterator<Item = String> {
    let spans = prose.split('`').skip(1).step_by(2);
    spans.map(|code| code.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Returns the targets of the Markdown links in `prose`.
pub(crate) fn links_in(prose: &str) -> impl Iterator<Item = &str> {
    prose.split("](").skip(1).filter_map(|rest| rest.split(')').next())
}

/// Splits the lines of a code block into shell commands.
///
/// In a block with prompts such as `alpha# `, each prompt starts a command, and the lines up to the
/// next prompt are that command's output. In a block without prompts, all lines are commands.
pub(crate) fn typed<'a>(block: &[&'a str]) -> Vec<Typed<'a>> {
    let mut typed: Vec<Typed<'a>> = Vec::new();
    let has_prompts = block.iter().any(|line| prompt(line).is_some());

    for line in block {
        let continues_command =
            typed.last().is_some_and(|last| last.answer.is_empty() && last.is_incomplete());
        match (prompt(line), typed.last_mut()) {
            (Some((machine, line)), _) => typed.push(Typed::on(Some(machine), line)),
            (None, Some(last)) if continues_command => last.lines.push(line),
            (None, _) if !has_prompts => typed.push(Typed::on(None, line)),
            // In a block with prompts, any other line is output of the last command.
            (None, Some(last)) => last.answer.push(line),
            // Text before the first prompt is ignored.
            (None, None) => {}
        }
    }

    // Drop the empty commands. They come from the blank lines of a block without prompts.
    typed.retain(|typed| !typed.lines[0].trim().is_empty());
    typed
}

/// A shell command from a code block, and the output that the block shows for it.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Typed<'a> {
    /// The host name in the prompt, if the command has a prompt.
    pub(crate) machine: Option<&'a str>,
    /// The lines of the command. There are several if it continues after a backslash or within
    /// quotes.
    pub(crate) lines: Vec<&'a str>,
    /// The lines of expected output.
    pub(crate) answer: Vec<&'a str>,
}

impl<'a> Typed<'a> {
    fn on(machine: Option<&'a str>, line: &'a str) -> Self {
        Self { machine, lines: vec![line], answer: Vec::new() }
    }

    /// Returns whether the command continues on the next line, because it ends with a backslash or
    /// has an unclosed quote.
    fn is_incomplete(&self) -> bool {
        let text = self.text();
        let is_unclosed = |quote: char| text.matches(quote).count() % 2 == 1;
        text.ends_with('\\') || is_unclosed('\'') || is_unclosed('"')
    }

    /// Returns the whole command, with its lines joined by newlines.
    pub(crate) fn text(&self) -> String {
        self.lines.join("\n")
    }
}

/// Splits a line with a prompt, such as `alpha# ls`, into the host name and the command.
fn prompt(line: &str) -> Option<(&str, &str)> {
    let (machine, typed) = line.split_once("# ")?;
    let is_name = !machine.is_empty() && machine.bytes().all(|byte| byte.is_ascii_lowercase());
    is_name.then_some((machine, typed))
}
