//! Tables whose columns are as wide as their cells, with remarks below a row.

use crate::terminal::style::{Style, Tone};
use crate::terminal::width::{self, sanitized};

const GAP: &str = "  ";
/// The first column is not cut to less than this to make room for the others.
const FIRST_COLUMNS_MIN: usize = 16;

/// A table. Control characters in its text are replaced.
#[derive(Debug)]
pub struct TextTable {
    style: Style,
    widths: Vec<usize>,
    rows: Vec<(Vec<String>, Vec<String>)>,
}

impl TextTable {
    /// A table with this header.
    pub fn new(header: &[&str], style: Style) -> Self {
        let cells =
            header.iter().map(|title| style.paint(Tone::Quiet, &sanitized(title))).collect();
        let widths = header.iter().map(|title| width::width(title)).collect();
        Self { style, widths, rows: vec![(cells, Vec::new())] }
    }

    /// Adds a row whose second cell has `tone`, and a remark below it unless that is empty.
    pub fn add(&mut self, cells: &[&str], tone: Tone, remark: &str) {
        self.add_with_remarks(cells, tone, vec![remark.to_owned()]);
    }

    /// The same with several remarks, each on a line of its own.
    pub fn add_with_remarks(&mut self, cells: &[&str], tone: Tone, remarks: Vec<String>) {
        let mut row = Vec::new();
        for (cell, widest) in cells.iter().zip(&mut self.widths) {
            let cell = sanitized(cell);
            *widest = width::width(&cell).max(*widest);
            row.push(if row.len() == 1 { self.style.paint(tone, &cell) } else { cell });
        }
        self.rows.push((row, remarks));
    }

    /// The lines of the table, after an empty one; nothing if it has no rows.
    pub fn text(mut self) -> String {
        if self.rows.len() < 2 {
            return String::new();
        }
        let [first, middle @ .., last] = self.widths.as_mut_slice() else { return String::new() };
        let others: usize = middle.iter().chain([&*last]).map(|width| width + GAP.len()).sum();
        *first = self.style.columns().saturating_sub(others).max(FIRST_COLUMNS_MIN).min(*first);
        let mut text = "\n".to_owned();
        for (cells, remarks) in &self.rows {
            let fitted =
                cells.iter().zip(&self.widths).map(|(it, width)| self.style.fit(it, *width));
            text.push_str(fitted.collect::<Vec<_>>().join(GAP).trim_end());
            text.push('\n');
            text.extend(remarks.iter().map(|remark| paragraph(GAP, remark, self.style)));
        }
        text
    }
}

/// `text` without control characters, on lines that start with `indent` and fit the terminal.
pub fn paragraph(indent: &str, text: &str, style: Style) -> String {
    let lines = width::wrapped(&sanitized(text), style.columns().saturating_sub(indent.len()));
    lines.iter().filter(|line| !line.is_empty()).map(|line| format!("{indent}{line}\n")).collect()
}
