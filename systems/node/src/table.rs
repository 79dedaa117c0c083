//! Aligned columns for the output of status commands.

use unicode_width::UnicodeWidthStr as _;

/// The spaces between two columns.
const GAP: usize = 2;

/// Renders rows under column headings, without a final newline.
///
/// Control characters are escaped, because cells contain names that users have chosen.
pub fn table(headings: &[&str], rows: &[Vec<String>]) -> String {
    let mut lines: Vec<Vec<String>> = vec![headings.iter().map(|heading| escape(heading)).collect()];
    for row in rows {
        assert_eq!(row.len(), headings.len(), "a row has one cell for each heading");
        lines.push(row.iter().map(|cell| escape(cell)).collect());
    }

    let widest = |column: usize| lines.iter().map(|line| line[column].width()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..headings.len()).map(widest).collect();
    let lines: Vec<String> = lines.iter().map(|line| align(line, &widths)).collect();
    lines.join("\n")
}

fn align(cells: &[String], widths: &[usize]) -> String {
    let mut line = String::new();
    for (cell, width) in cells.iter().zip(widths) {
        line.push_str(cell);
        line.push_str(&" ".repeat(width - cell.width() + GAP));
    }
    line.trim_end().to_owned()
}

/// Escapes the characters that a terminal would interpret, including those that reverse the direction of
/// text.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_align_and_names_stay_text() {
        let rows = [["注文", "1"], ["a\x1b[2J\n", "22"]].map(|row| row.map(str::to_owned).to_vec());
        let expected = "\
NAME          LAG
注文          1
a\\u{1b}[2J\\n  22";
        assert_eq!(table(&["NAME", "LAG"], &rows), expected);
    }
}
