//! Text tables. Each column is as wide as its widest cell, and a row can have remarks below it.

use crate::terminal::style::{Style, Tone};
use crate::terminal::width::{self, sanitized};

/// The space between two columns, and the indentation of remarks.
const GAP: &str = "  ";
/// The minimum width to which the first column is shrunk when the table is too wide for the
/// terminal.
const FIRST_COLUMNS_MIN: usize = 16;

/// A table of text. Control characters in its cells and remarks are replaced with `?`.
#[derive(Debug)]
pub struct TextTable {
    style: Style,
    /// The width of the widest cell in each column.
    widths: Vec<usize>,
    /// All rows, beginning with the header.
    rows: Vec<Row>,
}

#[derive(Debug)]
struct Row {
    cells: Vec<String>,
    /// Text that is printed below the cells.
    remarks: Vec<String>,
}

impl TextTable {
    /// Creates an empty table with the column titles in `header`.
    pub fn new(header: &[&str], style: Style) -> Self {
        let cells =
            header.iter().map(|title| style.paint(Tone::Quiet, &sanitized(title))).collect();
        let widths = header.iter().map(|title| width::width(title)).collect();
        Self { style, widths, rows: vec![Row { cells, remarks: Vec::new() }] }
    }

    /// Adds a row, and colours its second cell with `tone`. A non-empty `remark` is printed below
    /// the row.
    pub fn add(&mut self, cells: &[&str], tone: Tone, remark: &str) {
        self.add_with_remarks(cells, tone, vec![remark.to_owned()]);
    }

    /// Like `add`, but with several remarks. Each remark starts on a new line.
    pub fn add_with_remarks(&mut self, cells: &[&str], tone: Tone, remarks: Vec<String>) {
        let mut row = Vec::new();
        for (column, (cell, widest)) in cells.iter().zip(&mut self.widths).enumerate() {
            let cell = sanitized(cell);
            *widest = width::width(&cell).max(*widest);
            row.push(if column == 1 { self.style.paint(tone, &cell) } else { cell });
        }
        self.rows.push(Row { cells: row, remarks });
    }

    /// Renders the table, preceded by an empty line. Returns an empty string if the table has only
    /// a header.
    pub fn text(mut self) -> String {
        if self.rows.len() < 2 {
            return String::new();
        }

        // A table with fewer than two columns is not rendered.
        let [first, middle @ .., last] = self.widths.as_mut_slice() else { return String::new() };

        // If the table is too wide for the terminal, shrink the first column.
        let others: usize = middle.iter().chain([&*last]).map(|width| width + GAP.len()).sum();
        let available = self.style.columns().saturating_sub(others);
        *first = available.max(FIRST_COLUMNS_MIN).min(*first);

        let mut text = "\n".to_owned();
        for Row { cells, remarks } in &self.rows {
            let fitted =
                cells.iter().zip(&self.widths).map(|(cell, width)| self.style.fit(cell, *width));
            text.push_str(fitted.collect::<Vec<_>>().join(GAP).trim_end());
            text.push('\n');
            text.extend(remarks.iter().map(|remark| paragraph(GAP, remark, self.style)));
        }
        text
    }
}

/// Wraps `text` to the terminal's width, and starts each line with `indent`. Control characters are
/// replaced.
pub fn paragraph(indent: &str, text: &str, style: Style) -> String {
    let lines = width::wrapped(&sanitized(text), style.columns().saturating_sub(indent.len()));
    lines.iter().filter(|line| !line.is_empty()).map(|line| format!("{indent}{line}\n")).collect()
}
