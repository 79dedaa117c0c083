//! Helpers for text that people read and write: aligned columns, plurals, and decoding.

use std::fmt::Display;
use std::io::{self, Read as _};
use std::path::Path;

use unicode_width::UnicodeWidthStr as _;

use crate::input;
use crate::printable::printable;

/// The separator between two columns.
const GAP: &str = "  ";

/// Aligns rows in columns, and returns one line for each row. Headings, if any, are the first row.
///
/// `right_aligned` lists the columns, counted from 0, that are padded on the left. A row may have fewer cells
/// than the others. Cells are escaped with [`printable`], because they may contain names that users chose.
pub fn table<Row>(rows: impl IntoIterator<Item = Row>, right_aligned: &[usize]) -> Vec<String>
where
    Row: IntoIterator<Item: Display>,
{
    let escape = |row: Row| row.into_iter().map(|cell| printable(&cell.to_string()).into_owned()).collect();
    let rows: Vec<Vec<String>> = rows.into_iter().map(escape).collect();

    let mut widths = vec![0; rows.iter().map(Vec::len).max().unwrap_or(0)];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.width().max(*width);
        }
    }
    rows.iter().map(|row| align(row, &widths, right_aligned)).collect()
}

fn align(cells: &[String], widths: &[usize], right_aligned: &[usize]) -> String {
    let mut line = String::new();
    for (column, (cell, width)) in cells.iter().zip(widths).enumerate() {
        let padding = " ".repeat(width - cell.width());
        if right_aligned.contains(&column) {
            line.extend([padding.as_str(), cell.as_str(), GAP]);
        } else {
            line.extend([cell.as_str(), padding.as_str(), GAP]);
        }
    }
    line.trim_end().to_owned()
}

/// Formats a number with its noun, such as `1 node` or `3 nodes`.
pub fn count(number: impl Display, noun: &str) -> String {
    let number = number.to_string();
    if number == "1" { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark. Removes the mark, and converts line endings to LF.
///
/// # Errors
/// Fails if the bytes use a different encoding.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let mut text = Vec::with_capacity(bytes.len());
    input::normalized(bytes).read_to_end(&mut text)?;
    let other = |_| io::Error::new(io::ErrorKind::InvalidData, "the file is neither UTF-8 nor UTF-16");
    String::from_utf8(text).map_err(other)
}

/// Reads a file and [decodes](decode) it.
///
/// # Errors
/// Fails if the file cannot be read or uses a different encoding.
pub fn read_text(path: &Path) -> io::Result<String> {
    decode(&std::fs::read(path)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_aligns_wide_characters_and_escapes_control_characters() {
        let rows = [["NAME", "LAG", "STATE"], ["注文", "1", "up"], ["a\n", "22", ""]];
        let expected = ["NAME     LAG  STATE", "注文       1  up", "a\\u000a   22"];
        assert_eq!(table(rows, &[1]), expected);
    }

    #[test]
    fn table_accepts_short_rows() {
        assert_eq!(table([vec!["a", "b"], vec![], vec!["ccc"]], &[]), ["a    b", "", "ccc"]);
    }

    #[test]
    fn only_one_is_singular() {
        assert_eq!([0, 1, 11].map(|number| count(number, "node")), ["0 nodes", "1 node", "11 nodes"]);
    }
}
