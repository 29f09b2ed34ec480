//! Terminal output: standard output and error, colours, column widths, tables, diffs and the
//! full-screen view.

pub mod console;
pub mod diff;
pub mod screen;
pub mod style;
pub mod width;
pub mod table;
