//! Converts a spreadsheet that was saved as CSV, or a Markdown table.
//!
//! The layout is guessed from the content. `UrlTable::find` parses the first rows with each
//! possible separator, and keeps the most plausible layout. `UrlTable::convert` then turns each row
//! into a check, and adds a note that tells the user which layout was assumed.
//!
//! The parts of the layout are guessed in this order:
//!
//! 1. The header is a row above the first URL (`find_header`).
//! 2. The URL column has a heading in `URL_WORDS`, or else the most URLs (`url_columns`).
//! 3. The type column holds mostly known check types, or else has a heading in `TYPE_WORDS`.
//! 4. The name column has a heading in `NAME_WORDS`, or else holds mostly text.
//!
//! If the table has no header, steps 3 and 4 accept less evidence. One clear cell is then enough
//! for the type column (`has_clear_type`), and one cell with text for the name column.
//!
//! In this file, `entries` always means the sampled rows that have a URL or host in the URL column.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::sorting::SortOn;
use quorate_settings::masks;

use super::check_types::{self, CheckType};
use super::conversion::Conversion;
use super::draft::EntryDraft;
use super::foreign::is_among;
use super::urls;

/// A character that may separate the cells of a row.
#[derive(Clone, Copy)]
struct Separator {
    byte: u8,
    /// What notes for the user call this separator, such as `commas`.
    name: &'static str,
}

/// The separators to try. If several fit equally well, the last of them wins, because the later
/// characters are less likely to occur inside a cell.
const SEPARATORS: [Separator; 4] = [
    Separator { byte: b',', name: "commas" },
    Separator { byte: b';', name: "semicolons" },
    Separator { byte: b'|', name: "bars" },
    Separator { byte: b'\t', name: "tabs" },
];
/// How many rows are examined to guess the layout.
const SAMPLE_ROWS: usize = 1000;
/// How many filled cells of each row are examined to guess the layout.
const COLUMNS_MAX: usize = 100;
/// Words that mark a heading as that of the URL column. Earlier words are stronger evidence.
const URL_WORDS: &str = "url urls uri endpoint target address website site host hostname domain ip";
/// Words that mark a heading as that of the name column. Earlier words are stronger evidence.
const NAME_WORDS: &str = "friendly display name title label service monitor site website";
/// Words in a heading that mark the column as holding a success condition, such as an expected
/// keyword. Such a column must not be dropped silently: a check that lacks the condition could
/// report "up" for a target that is down.
const CONDITION_WORDS: &str =
    "keyword keywords expect expected must contain contains match code port";
/// Words in a heading that mark the column as holding secrets.
const SECRET_WORDS: &str = "password pass token secret key";
/// Words that mark a heading as that of the type column.
const TYPE_WORDS: &str = "type kind protocol";

struct Row {
    /// The line of the file on which the row starts, counted from 1.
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

    /// Returns the indices of the cells that are not empty.
    fn filled(&self) -> impl Iterator<Item = usize> {
        (0..self.cells.len()).filter(|column| !self.cells[*column].is_empty())
    }

    /// Returns the column among `columns` whose heading in this row matches `words` best. An exact
    /// match such as `URL` beats a heading that only contains the word, such as `Runbook URL`.
    fn column_named(&self, words: &str, columns: impl Iterator<Item = usize>) -> Option<usize> {
        // The smallest rank wins. Prefer an exact match, then a word that comes earlier in `words`,
        // then the leftmost column.
        let rank = |column| {
            let heading = self.cell(column);
            let word_index = words.split(' ').position(|word| has_word(heading, word))?;
            let is_partial = !is_among(heading, words);
            Some((is_partial, word_index, column))
        };
        columns.filter_map(rank).min().map(|(.., column)| column)
    }
}

/// The layout of a table.
pub(super) struct UrlTable<'a> {
    text: &'a str,
    separator: Separator,
    /// The row with the headings of the columns, if the table has such a row.
    header: Option<Row>,
    url_column: usize,
    name_column: Option<usize>,
    /// The column that gives the kind of each check, such as `Ping`.
    type_column: Option<usize>,
    /// How many of the sampled rows have a URL or host in `url_column`.
    entry_count: usize,
}

impl<'a> UrlTable<'a> {
    /// Guesses the layout of `text`. Returns `None` if the text is not a table with any of the
    /// separators.
    pub(super) fn find(text: &'a str) -> Option<Self> {
        // Prefer the separator that yields a header, then the one that yields more URLs.
        let tables = SEPARATORS.into_iter().filter_map(|it| Self::with_separator(text, it));
        tables.max_by_key(|table| (table.header.is_some(), table.entry_count))
    }

    /// Guesses the layout of `text` for the given separator. Returns `None` if the result does not
    /// look like a table.
    fn with_separator(text: &'a str, separator: Separator) -> Option<Self> {
        let sample: Vec<Row> = rows(text, separator.byte).take(SAMPLE_ROWS).collect();
        let likely_columns = url_columns(&sample);
        let found_header = find_header(&sample, &likely_columns);
        let named_column = found_header.as_ref().and_then(|it| it.url_column);
        let url_column = named_column.or(likely_columns.first().copied())?;

        // The body consists of the rows below the header, without comments.
        let mut remaining = sample.into_iter();
        let header = found_header.and_then(|it| remaining.nth(it.index));
        let body: Vec<Row> = remaining.filter(|row| !row.is_comment()).collect();
        let row_count = body.len();
        let entries: Vec<Row> =
            body.into_iter().filter(|row| urls::is_target(row.cell(url_column))).collect();

        let is_table = if header.is_some() {
            // A heading must name the URL column, or at least half of the rows must have a URL.
            named_column.is_some() || 2 * entries.len() >= row_count
        } else {
            is_headerless_table(&entries, row_count, separator)
        };

        // A configuration file of another tool can resemble a table. So if the text looks like such
        // a file (`has_settings`), accept it only if its URL column has an unambiguous heading,
        // such as `URL`.
        let has_url_heading =
            header.as_ref().is_some_and(|it| is_among(it.cell(url_column), URL_WORDS));
        if !is_table || (!has_url_heading && urls::has_settings(text)) {
            return None;
        }

        let mut table = Self {
            text,
            separator,
            header,
            url_column,
            name_column: None,
            type_column: None,
            entry_count: entries.len(),
        };
        // Find the type column first, because `find_names` excludes it.
        table.type_column = table.find_types(&entries);
        table.name_column = table.find_names(&entries);
        Some(table)
    }

    /// Finds the column that gives the kind of each check. Prefers a column in which most cells are
    /// known types, then a column with a heading such as `Type`.
    fn find_types(&self, entries: &[Row]) -> Option<usize> {
        let width = entries.iter().map(|row| row.cells.len()).max()?.min(COLUMNS_MAX);
        let columns = (0..width).filter(|column| self.may_hold_types(*column));

        let by_content = columns.clone().find(|column| has_mostly_types(entries, *column));
        if by_content.is_some() {
            return by_content;
        }

        match &self.header {
            Some(header) => header.column_named(TYPE_WORDS, columns),
            None => columns.clone().find(|column| self.has_clear_type(entries, *column)),
        }
    }

    /// Whether `column` could be the type column, because it has no other known purpose.
    fn may_hold_types(&self, column: usize) -> bool {
        let heading = self.heading(column);
        let has_other_heading =
            ["name", "content", "group", "description"].iter().any(|it| has_word(heading, it));
        column != self.url_column && !is_condition(heading) && !has_other_heading
    }

    /// Whether `column` is evidently the column with the check types. One row is enough evidence:
    /// its cell in `column` names a ping or TCP check (such as `Ping` or `Port`), and its target
    /// has no URL scheme.
    fn has_clear_type(&self, entries: &[Row], column: usize) -> bool {
        entries.iter().any(|row| {
            let cell = row.cell(column);
            check_types::is_type(cell)
                && matches!(CheckType::of(cell), CheckType::Ping | CheckType::Tcp)
                && !row.cell(self.url_column).contains("://")
        })
    }

    /// Finds the column that gives the name of each check, by its heading or else by its content. A
    /// column of secrets is never chosen, because names are public.
    fn find_names(&self, entries: &[Row]) -> Option<usize> {
        let is_usable = |column: &usize| {
            let is_taken = *column == self.url_column || Some(*column) == self.type_column;
            let is_secret =
                SECRET_WORDS.split(' ').any(|word| has_word(self.heading(*column), word));
            !is_taken && !is_secret
        };

        if let Some(header) = &self.header
            && let Some(named) = header.column_named(NAME_WORDS, header.filled().filter(is_usable))
        {
            return Some(named);
        }

        // No heading matches. Use the first column that has text in at least half of the rows.
        let counts = text_counts(entries, |column| {
            let heading = self.heading(column);
            is_usable(&column)
                && !is_among(heading, "group description")
                && !is_condition(heading)
                && !masks::is_sensitive(heading)
        });

        let mostly_text = counts.iter().find(|(_, count)| 2 * **count >= entries.len());
        if let Some((column, _)) = mostly_text {
            return Some(*column);
        }

        // No column has a name in at least half of the rows. The user may have named only a few
        // rows. So if the table has no header, accept the first column that has any name at all.
        if self.header.is_none() { counts.keys().next().copied() } else { None }
    }

    /// Adds a check for each row, and notes the assumed layout and the columns that were ignored.
    pub(super) fn convert(&self, conversion: &mut Conversion) {
        let names = self.name_column.map(|it| format!(", and the names in {}", self.title(it)));
        let types = self.type_column.map(|it| format!(", the types in {}", self.title(it)));
        conversion.notes.add_general(&format!(
            "the file is a table with {} between its columns: the URLs are in {}{}{}",
            self.separator.name,
            self.title(self.url_column),
            types.unwrap_or_default(),
            names.unwrap_or_default()
        ));

        let mut unused_columns = BTreeSet::new();
        let header_line = self.header.as_ref().map(|it| it.line);
        for row in rows(self.text, self.separator.byte).filter(|row| Some(row.line) != header_line)
        {
            // Skip comments and title rows silently, unless they contain a URL.
            let has_url = row.cells.iter().any(|cell| cell.contains("://"));
            let is_above_header = header_line.is_some_and(|header_line| row.line < header_line);
            if !has_url && (row.is_comment() || is_above_header) {
                continue;
            }

            if let Some(why) = self.rejection_reason(&row) {
                conversion.leave_out("line", &row.line.to_string(), why);
            } else if let [only] = &row.cells[..] {
                // A row without a separator is treated like a line in a plain list of URLs.
                urls::convert_line(row.line, only, conversion);
            } else {
                unused_columns.extend(self.convert_row(&row, conversion));
            }
        }

        if !unused_columns.is_empty() {
            let titles: Vec<_> =
                unused_columns.into_iter().map(|column| self.title(column)).collect();
            conversion.note_lost(&titles.join(", "));
        }
    }

    /// Returns the reason why `row` cannot be converted, if there is one.
    fn rejection_reason(&self, row: &Row) -> Option<&'static str> {
        let is_entry = |line: &str| {
            let separator = char::from(self.separator.byte);
            line.contains(separator)
                && line.split(separator).nth(self.url_column).is_some_and(urls::is_target)
        };

        let width = self.header.as_ref().map_or(usize::MAX, |header| header.cells.len());
        // After an unclosed quote, the following rows of the file end up inside one cell.
        let has_swallowed_rows = row.cells.iter().any(|cell| cell.lines().skip(1).any(is_entry));
        if has_swallowed_rows {
            Some("a quote is not closed, so the following lines are lost too; close or remove it")
        } else if row.is_comment() {
            Some("it begins with `#`, as a comment does")
        } else if row.filled().any(|column| column >= width) {
            Some("it has more cells than the header; put a cell with the separator in quotes")
        } else {
            None
        }
    }

    /// Adds the checks of `row`. Returns the filled columns that were not used.
    fn convert_row(&self, row: &Row, conversion: &mut Conversion) -> Vec<usize> {
        let mut options = EntryDraft::default();
        let mut unused_columns = Vec::new();
        let mut targets = Vec::new();
        let mut name = String::new();

        let mut port_column = row.filled().find(|column| is_among(self.heading(*column), "port"));
        // A spreadsheet program may have written the port as a decimal number, such as 5432.0.
        let port_number = port_column.map(|it| row.cell(it).trim_end_matches(".0"));
        let target = row.cell(self.url_column);
        let kind = match self.type_column.map_or("", |it| row.cell(it)) {
            "" => CheckType::implied_by(target, port_number),
            cell => CheckType::of(cell),
        };

        let mut typed_url = match kind.url(target, port_number.filter(|_| kind.has_port())) {
            Ok(url) => url,
            Err(why) => {
                conversion.leave_out("line", &row.line.to_string(), why);
                return unused_columns;
            }
        };
        if !kind.has_port() {
            match port_number.and_then(|port| check_types::with_port(&typed_url, port)) {
                Some(url) => typed_url = url,
                // The loop below reports the unused port, and pauses the check.
                None => port_column = None,
            }
        }
        if kind == CheckType::Keyword {
            options.note_lost_evidence("its keyword");
        }

        for column in row.filled().filter(|it| Some(*it) != port_column) {
            let cell = row.cell(column);
            let heading = self.heading(column);
            if column == self.url_column {
                targets.push(typed_url.as_str());
            } else if Some(column) == self.type_column {
                if kind == CheckType::Unknown {
                    unused_columns.push(column);
                }
            } else if self.header.is_none() && cell.contains("://") {
                // Without a header, a row may list further URLs, each of which becomes a check.
                targets.push(cell);
            } else if Some(column) == self.name_column {
                name = Vec::from_iter(cell.split_whitespace()).join(" ");
            } else if is_among(heading, "group") {
                options.group(cell);
            } else if is_among(heading, "description") {
                options.description(cell);
            } else if is_condition(heading) {
                options.note_lost_evidence(&self.title(column));
            } else {
                unused_columns.push(column);
            }
        }

        urls::convert_entry(row.line, &targets.join(" "), &name, &options, conversion);
        unused_columns
    }

    fn heading(&self, column: usize) -> &str {
        self.header.as_ref().map_or("", |header| header.cell(column))
    }

    /// Returns how notes for the user refer to `column`.
    fn title(&self, column: usize) -> String {
        match self.heading(column) {
            "" => format!("column {}", column + 1),
            heading => format!("the column `{heading}`"),
        }
    }
}

/// A row that may be the header of a table.
struct HeaderCandidate {
    /// The index of this row among the rows that were sampled to guess the layout.
    index: usize,
    /// The number of filled cells.
    width: usize,
    /// The column in which this row has a heading such as `URL`, if any.
    url_column: Option<usize>,
}

/// Finds the header among the rows of `sample` above the first row with a URL. `url_columns` are
/// the columns that contain URLs.
fn find_header(sample: &[Row], url_columns: &[usize]) -> Option<HeaderCandidate> {
    let mut candidates = Vec::new();
    for (index, row) in sample.iter().enumerate() {
        if row.cells.len() <= 1 {
            continue;
        }
        if !row.is_comment() && row.cells.iter().any(|cell| urls::is_target(cell)) {
            break;
        }

        let headings_of_urls = row.filled().filter(|column| url_columns.contains(column));
        let url_column = row.column_named(URL_WORDS, headings_of_urls);
        let width = row.filled().count();

        // A comment counts as a header only if it names the URL column, as in `# URL,Name`.
        let looks_like_header = url_column.is_some() || (width > 1 && !row.is_comment());
        let has_scheme = row.cells.iter().any(|cell| cell.contains("://"));
        if looks_like_header && !has_scheme {
            candidates.push(HeaderCandidate { index, width, url_column });
        }
    }

    // Choose the header among the candidates. Prefer a row with a heading for the URL column, then
    // the row with more filled cells, then the earlier row. Counting the cells keeps a title line
    // above the table from being chosen.
    candidates.into_iter().max_by_key(|it| (it.url_column.is_some(), it.width, Reverse(it.index)))
}

/// Whether a text without a header is a table, rather than a plain list of URLs that happen to
/// contain the separator. `entries` are the rows that have a URL, and `row_count` is the total
/// number of rows.
fn is_headerless_table(entries: &[Row], row_count: usize, separator: Separator) -> bool {
    let split_count = entries.iter().filter(|row| has_several_cells(row, separator)).count();
    if 2 * split_count > row_count {
        return true;
    }

    // At most half of the rows have several cells. Still accept the text as a table if most rows
    // have a URL, and at least one row has a name in its second cell.
    //
    // A second cell with a space is a name, as in `https://a.org,My shop`. A second cell without a
    // space could be the rest of the URL, as in `https://a.org/x,y`. Take it for a name only if
    // every row with a URL has a second cell.
    let all_have_separator = row_count > 1 && entries.iter().all(|row| row.cells.len() > 1);
    let has_clear_name = |row: &Row| {
        let name = row.cell(1);
        urls::looks_like_name(name)
            && has_several_cells(row, separator)
            && (all_have_separator || name.contains(' '))
    };
    2 * entries.len() > row_count && entries.iter().any(has_clear_name)
}

/// Whether `row` has several filled cells that are not just the pieces of one URL. For example, the
/// comma in `https://a/?ids=1,2` is part of the query.
fn has_several_cells(row: &Row, separator: Separator) -> bool {
    let continues_query = row.cell(0).contains('?')
        && b",;".contains(&separator.byte)
        && !row.cells.iter().any(|cell| cell.contains(' '));
    row.filled().count() > 1 && !continues_query
}

/// Whether more than half of the filled cells in `column` are known types of checks.
fn has_mostly_types(entries: &[Row], column: usize) -> bool {
    let cells = entries.iter().map(|row| row.cell(column)).filter(|it| !it.is_empty());
    2 * cells.clone().filter(|it| check_types::is_type(it)).count() > cells.count()
}

/// Parses `text`, and returns the rows that contain at least one letter or digit.
fn rows(text: &str, separator: u8) -> impl Iterator<Item = Row> {
    let mut builder = csv::ReaderBuilder::new();
    let reader = builder.delimiter(separator).has_headers(false).flexible(true);
    let rows = reader.from_reader(text.as_bytes()).into_records().map(|record| {
        let record = record.expect("text in memory is UTF-8, and rows may have any length");
        let position = record.position().expect("a reader sets the position");

        // Compute the row's line number. If empty lines precede the row, the CSV reader reports the
        // position of the first of them. So add the number of these lines.
        let rest = usize::try_from(position.byte()).ok().and_then(|at| text.get(at..));
        let skipped = rest.unwrap_or_default().bytes().take_while(|byte| *byte == b'\n').count();
        let cells = record.iter().map(|cell| urls::unquoted(cell).to_owned()).collect();
        Row { line: position.line() + skipped as u64, cells }
    });

    // Skip a first line such as `sep=;`, which only declares the separator for Excel.
    rows.filter(|row| row.line > 1 || !row.cell(0).starts_with("sep="))
        .filter(|row| row.cells.iter().any(|cell| cell.contains(char::is_alphanumeric)))
}

/// Returns the columns that may hold the URLs, the most likely first. A URL with a scheme counts
/// twice as much as a bare host, because the name of a check can look like a host.
fn url_columns(sample: &[Row]) -> Vec<usize> {
    let mut scores = BTreeMap::<usize, usize>::new();
    for row in sample {
        for column in row.filled().take(COLUMNS_MAX).filter(|it| urls::is_target(row.cell(*it))) {
            let has_scheme = row.cell(column).contains("://");
            *scores.entry(column).or_default() += if has_scheme { 2 } else { 1 };
        }
    }

    let mut columns = Vec::from_iter(scores);
    columns.sort_on(|(_, score)| Reverse(*score));
    columns.into_iter().take(COLUMNS_MAX).map(|(column, _)| column).collect()
}

/// Counts, for each column that `is_candidate` accepts, the rows in which the cell looks like a
/// name.
fn text_counts(entries: &[Row], is_candidate: impl Fn(usize) -> bool) -> BTreeMap<usize, usize> {
    // A cell looks like a name if it contains at least two letters, or consists of a single letter.
    // URLs and comments do not count.
    let is_text = |cell: &str| {
        cell.chars().filter(|c| c.is_alphabetic()).count() >= cell.chars().count().min(2)
            && !cell.contains("://")
            && !cell.starts_with('#')
    };

    let mut counts = BTreeMap::<usize, usize>::new();
    for row in entries {
        for column in row.filled().filter(|it| is_candidate(*it) && is_text(row.cell(*it))) {
            *counts.entry(column).or_default() += 1;
        }
    }
    counts
}

fn is_condition(heading: &str) -> bool {
    CONDITION_WORDS.split(' ').any(|word| has_word(heading, word))
}

/// Whether `heading` contains `word` as a whole word, ignoring case.
fn has_word(heading: &str, word: &str) -> bool {
    heading.split(|c: char| !c.is_alphanumeric()).any(|it| it.eq_ignore_ascii_case(word))
}
