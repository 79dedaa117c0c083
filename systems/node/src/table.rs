//! Aligned columns for the output of status commands.

/// Renders rows under column headings, without a final newline.
pub fn table(headings: &[&str], rows: &[Vec<String>]) -> String {
    let headings: Vec<String> = headings.iter().copied().map(str::to_owned).collect();
    history::text::table(std::iter::once(&headings).chain(rows), &[]).join("\n")
}
