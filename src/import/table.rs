//! Converts a spreadsheet that was saved as CSV, or a Markdown table. The separator, the header and
//! the column of the URLs are found from the content, and a note says what was found.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_config::settings::masks;

use super::check_types::{self, CheckType};
use super::conversion::Conversion;
use super::draft::EntryDraft;
use super::foreign::is_among;
use super::urls;

/// The last of those that fit equally well is taken, since cells contain it least often.
const SEPARATORS: [(u8, &str); 4] =
    [(b',', "commas"), (b';', "semicolons"), (b'|', "bars"), (b'\t', "tabs")];
/// How many rows, and how many filled cells of each, are read to find the layout.
const SAMPLE_ROWS: usize = 1000;
const COLUMNS_MAX: usize = 100;
/// Words in headings, the most telling first.
const URL_WORDS: &str = "url urls uri endpoint target address website site host hostname domain ip";
const NAME_WORDS: &str = "friendly display name title label service monitor site website";
/// A check without the content of such a column could be up while the sheet means down.
const CONDITION_WORDS: &str =
    "keyword keywords expect expected must contain contains match code port";
const SECRET_WORDS: &str = "password pass token secret key";
const TYPE_WORDS: &str = "type kind protocol";

struct Row {
    line: u64,
    cells: Vec<String>,
}

impl Row {
    fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }

    fn is_comment(&self) -> bool {
        self.cell(0).starts_with('#')
    }

    /// The columns that are not empty.
    fn filled(&self) -> impl Iterator<Item = usize> {
        (0..self.cells.len()).filter(|column| !self.cells[*column].is_empty())
    }

    /// The one of `columns` whose heading fits `words` best: `URL` before `Runbook URL`.
    fn column_named(&self, words: &str, columns: impl Iterator<Item = usize>) -> Option<usize> {
        let rank = |column| {
            let heading = self.cell(column);
            let place = words.split(' ').position(|word| has_word(heading, word))?;
            Some((!is_among(heading, words), place, column))
        };
        columns.filter_map(rank).min().map(|(.., column)| column)
    }
}

/// The layout of a table.
pub(super) struct UrlTable<'a> {
    text: &'a str,
    separator: (u8, &'static str),
    header: Option<Row>,
    url_column: usize,
    name_column: Option<usize>,
    /// It has the kinds of the checks, such as `Ping`.
    type_column: Option<usize>,
    /// How many rows of the sample have a URL in its column.
    entries: usize,
}

impl<'a> UrlTable<'a> {
    /// None if no separator makes a table of `text`.
    pub(super) fn find(text: &'a str) -> Option<Self> {
        let tables = SEPARATORS.into_iter().filter_map(|it| Self::with_separator(text, it));
        tables.max_by_key(|table| (table.header.is_some(), table.entries))
    }

    fn with_separator(text: &'a str, separator: (u8, &'static str)) -> Option<Self> {
        let mut sample: Vec<Row> = rows(text, separator.0).take(SAMPLE_ROWS).collect();
        let columns = url_columns(&sample);
        let has_url = |row: &Row| row.cells.iter().any(|cell| urls::is_target(cell));
        let is_entry = |row: &Row| !row.is_comment() && row.cells.len() > 1 && has_url(row);
        // Above the header there may be a title, which fills fewer cells.
        let headers = sample.iter().enumerate().take_while(|(_, row)| !is_entry(row));
        let headers = headers.filter_map(|(index, row)| {
            let named = row.filled().filter(|column| columns.contains(column));
            let named = row.column_named(URL_WORDS, named);
            let width = row.filled().count();
            let is_header = named.is_some() || (width > 1 && !row.is_comment());
            (is_header && row.cells.len() > 1 && !row.cells.iter().any(|it| it.contains("://")))
                .then_some((named.is_some(), width, Reverse(index), named))
        });
        let (header, named) = match headers.max() {
            Some((.., Reverse(index), named)) => (sample.drain(..=index).next_back(), named),
            None => (None, None),
        };
        let url_column = named.or(columns.first().copied())?;
        sample.retain(|row| !row.is_comment());
        let all = sample.len();
        sample.retain(|row| urls::is_target(row.cell(url_column)));
        // In `https://a/?ids=1,2` the comma is part of the query.
        let continues_query = |row: &Row| {
            row.cell(0).contains('?')
                && b",;".contains(&separator.0)
                && !row.cells.iter().any(|cell| cell.contains(' '))
        };
        let is_split = |row: &&Row| row.filled().count() > 1 && !continues_query(row);
        // Only some rows may have a name. Then the others end in a separator, or it has a space.
        let is_named = |row: &Row| row.cells.len() > 1 && urls::is_words(row.cell(1));
        let is_regular = all > 1 && sample.iter().all(|row| row.cells.len() > 1);
        let has_clear_name = |row: &Row| {
            is_named(row) && is_split(&row) && (is_regular || row.cell(1).contains(' '))
        };
        let is_table = match &header {
            Some(_) => named.is_some() || 2 * sample.len() >= all,
            None => {
                2 * sample.iter().filter(is_split).count() > all
                    || 2 * sample.len() > all && sample.iter().any(has_clear_name)
            }
        };
        let is_plain = header.as_ref().is_some_and(|it| is_among(it.cell(url_column), URL_WORDS));
        if !is_table || (!is_plain && urls::has_settings(text)) {
            return None;
        }
        let name_column = None;
        let type_column = None;
        let entries = sample.len();
        let mut table =
            Self { text, separator, header, url_column, name_column, type_column, entries };
        table.type_column = table.find_types(&sample);
        table.name_column = table.find_names(&sample);
        Some(table)
    }

    /// The column of types, by its heading or else by its content.
    fn find_types(&self, entries: &[Row]) -> Option<usize> {
        let width = entries.iter().map(|row| row.cells.len()).max()?.min(COLUMNS_MAX);
        let columns = (0..width).filter(|column| {
            let heading = self.heading(*column);
            *column != self.url_column
                && !is_condition(heading)
                && !["name", "content", "group", "description"]
                    .iter()
                    .any(|it| has_word(heading, it))
        });
        let has_types = |column: &usize| {
            let cells = entries.iter().map(|row| row.cell(*column)).filter(|it| !it.is_empty());
            2 * cells.clone().filter(|it| check_types::is_type(it)).count() > cells.count()
        };
        let named =
            self.header.as_ref().and_then(|it| it.column_named(TYPE_WORDS, columns.clone()));
        // Beside a bare host, `Ping` or `Port` is a type, even if the other types are unknown.
        let has_clear_type = |column: &usize| {
            self.header.is_none()
                && entries.iter().any(|row| {
                    let cell = row.cell(*column);
                    check_types::is_type(cell)
                        && matches!(CheckType::of(cell), CheckType::Ping | CheckType::Tcp)
                        && !row.cell(self.url_column).contains("://")
                })
        };
        columns.clone().find(has_types).or(named).or_else(|| columns.clone().find(has_clear_type))
    }

    /// Names are public, so a column of passwords never has them.
    fn find_names(&self, entries: &[Row]) -> Option<usize> {
        let is_usable = |column: &usize| {
            ![Some(self.url_column), self.type_column].contains(&Some(*column))
                && !SECRET_WORDS.split(' ').any(|word| has_word(self.heading(*column), word))
        };
        if let Some(header) = &self.header
            && let Some(named) = header.column_named(NAME_WORDS, header.filled().filter(is_usable))
        {
            return Some(named);
        }
        let counts = text_counts(entries, |column| {
            let heading = self.heading(column);
            is_usable(&column)
                && !is_among(heading, "group description")
                && !is_condition(heading)
                && !masks::is_sensitive(heading)
        });
        let full = counts.iter().find(|(_, count)| 2 * **count >= entries.len());
        if let Some((column, _)) = full {
            return Some(*column);
        }
        if self.header.is_none() { counts.keys().next().copied() } else { None }
    }

    pub(super) fn convert(&self, conversion: &mut Conversion) {
        let names = self.name_column.map(|it| format!(", and the names in {}", self.title(it)));
        let types = self.type_column.map(|it| format!(", the types in {}", self.title(it)));
        conversion.notes.add_general(&format!(
            "the file is a table with {} between its columns: the URLs are in {}{}{}",
            self.separator.1,
            self.title(self.url_column),
            types.unwrap_or_default(),
            names.unwrap_or_default()
        ));
        let mut unread = BTreeSet::new();
        let header_line = self.header.as_ref().map(|it| it.line);
        for row in rows(self.text, self.separator.0).filter(|row| Some(row.line) != header_line) {
            let has_url = row.cells.iter().any(|cell| cell.contains("://"));
            if !has_url && (row.is_comment() || Some(row.line) < header_line) {
                continue;
            }
            match (self.mistake(&row), &row.cells[..]) {
                (Some(why), _) => conversion.leave_out("line", &row.line.to_string(), why),
                (None, [only]) => urls::convert_line(row.line, only, conversion),
                (None, _) => unread.extend(self.convert_row(&row, conversion)),
            }
        }
        if !unread.is_empty() {
            let titles: Vec<_> = unread.into_iter().map(|column| self.title(column)).collect();
            conversion.lose(&titles.join(", "));
        }
    }

    /// Why `row` is not converted.
    fn mistake(&self, row: &Row) -> Option<&'static str> {
        let is_entry = |line: &str| {
            let separator = char::from(self.separator.0);
            line.contains(separator)
                && line.split(separator).nth(self.url_column).is_some_and(urls::is_target)
        };
        let width = self.header.as_ref().map_or(usize::MAX, |header| header.cells.len());
        if row.cells.iter().any(|cell| cell.lines().skip(1).any(is_entry)) {
            Some("a quote is not closed, so the following lines are lost too; close or remove it")
        } else if row.is_comment() {
            Some("it begins with `#`, as a comment does")
        } else if row.filled().any(|column| column >= width) {
            Some("it has more cells than the header; put a cell with the separator in quotes")
        } else {
            None
        }
    }

    /// Adds the checks of `row`, and returns the filled columns that they do not use.
    fn convert_row(&self, row: &Row, conversion: &mut Conversion) -> Vec<usize> {
        let mut options = EntryDraft::default();
        let mut unread = Vec::new();
        let mut targets = Vec::new();
        let mut name = String::new();
        let kind = CheckType::of(self.type_column.map_or("", |it| row.cell(it)));
        let is_port = |column: &usize| is_among(self.heading(*column), "port") && kind.has_port();
        let port = row.filled().find(is_port);
        // A program that took the column for numbers may have written 5432.0.
        let number = port.map(|it| row.cell(it).trim_end_matches(".0"));
        let typed = match kind.url(row.cell(self.url_column), number) {
            Ok(url) => url,
            Err(why) => {
                conversion.leave_out("line", &row.line.to_string(), why);
                return unread;
            }
        };
        if kind == CheckType::Keyword {
            options.lose_evidence("its keyword");
        }
        for column in row.filled().filter(|it| Some(*it) != port) {
            let cell = row.cell(column);
            let heading = self.heading(column);
            if column == self.url_column {
                targets.push(typed.as_str());
            } else if Some(column) == self.type_column {
                unread.extend((kind == CheckType::Unknown).then_some(column));
            } else if self.header.is_none() && cell.contains("://") {
                targets.push(cell);
            } else if Some(column) == self.name_column {
                name = Vec::from_iter(cell.split_whitespace()).join(" ");
            } else if is_among(heading, "group") {
                options.group(cell);
            } else if is_among(heading, "description") {
                options.description(cell);
            } else if is_condition(heading) {
                options.lose_evidence(&self.title(column));
            } else {
                unread.push(column);
            }
        }
        urls::convert_entry(row.line, &targets.join(" "), &name, &options, conversion);
        unread
    }

    fn heading(&self, column: usize) -> &str {
        self.header.as_ref().map_or("", |header| header.cell(column))
    }

    fn title(&self, column: usize) -> String {
        match self.heading(column) {
            "" => format!("column {}", column + 1),
            heading => format!("the column `{heading}`"),
        }
    }
}

/// The rows that have any text.
fn rows(text: &str, separator: u8) -> impl Iterator<Item = Row> {
    let mut builder = csv::ReaderBuilder::new();
    let reader = builder.delimiter(separator).has_headers(false).flexible(true);
    let rows = reader.from_reader(text.as_bytes()).into_records().map(|record| {
        let record = record.expect("text in memory is UTF-8, and rows may have any length");
        let position = record.position().expect("a reader sets the position");
        // That position is before the empty lines that the reader has skipped.
        let rest = usize::try_from(position.byte()).ok().and_then(|at| text.get(at..));
        let skipped = rest.unwrap_or_default().bytes().take_while(|byte| *byte == b'\n').count();
        let cells = record.iter().map(|cell| urls::unquoted(cell).to_owned()).collect();
        Row { line: position.line() + skipped as u64, cells }
    });
    // Excel takes the separator from a first line such as `sep=;`.
    rows.filter(|row| row.line > 1 || !row.cell(0).starts_with("sep="))
        .filter(|row| row.cells.iter().any(|cell| cell.contains(char::is_alphanumeric)))
}

/// The columns that may have the URLs, the most likely first. A name may look like a host, so a
/// whole URL counts twice.
fn url_columns(sample: &[Row]) -> Vec<usize> {
    let mut counts = BTreeMap::<usize, [usize; 2]>::new();
    for row in sample {
        for column in row.filled().take(COLUMNS_MAX).filter(|it| urls::is_target(row.cell(*it))) {
            let [targets, whole] = counts.entry(column).or_default();
            *targets += 1;
            *whole += usize::from(row.cell(column).contains("://"));
        }
    }
    let mut columns = Vec::from_iter(counts);
    columns.sort_by_key(|(_, [targets, whole])| Reverse(targets + whole));
    columns.into_iter().take(COLUMNS_MAX).map(|(column, _)| column).collect()
}

/// How many of the `entries` have words in each free column.
fn text_counts(entries: &[Row], is_free: impl Fn(usize) -> bool) -> BTreeMap<usize, usize> {
    let is_text = |cell: &str| {
        cell.chars().filter(|c| c.is_alphabetic()).count() >= cell.chars().count().min(2)
            && !cell.contains("://")
            && !cell.starts_with('#')
    };
    let mut counts = BTreeMap::<usize, usize>::new();
    for row in entries {
        for column in row.filled().filter(|it| is_free(*it) && is_text(row.cell(*it))) {
            *counts.entry(column).or_default() += 1;
        }
    }
    counts
}

fn is_condition(heading: &str) -> bool {
    CONDITION_WORDS.split(' ').any(|word| has_word(heading, word))
}

fn has_word(heading: &str, word: &str) -> bool {
    heading.split(|c: char| !c.is_alphanumeric()).any(|it| it.eq_ignore_ascii_case(word))
}
