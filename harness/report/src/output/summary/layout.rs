//! Shortens, wraps and colors each section of the terminal summary, so that it fits in a limited number of
//! rows.
//!
//! Prose is always shortened as if the screen had 100 columns, so a log and every terminal get the same
//! words. The real width only decides where prose is wrapped, and where the lines of a figure are cut.

use std::fmt::Write as _;

use anstyle::{AnsiColor, Style};
use serde::{Deserialize, Serialize};
use textwrap::core::display_width;
use textwrap::{Options, WordSplitter};

use crate::RunVerdict;

const COLUMNS: usize = 100;
/// The minimum terminal width at which we wrap lines. A narrower terminal has to wrap them itself.
const MIN_COLUMNS: usize = 30;
/// The row limits of a section. With the `verdict: …` line, a valid section takes 10 rows and any other
/// takes 16.
const MAX_ROWS_IF_VALID: usize = 9;
const MAX_ROWS: usize = 15;
/// A preformatted figure gets up to this many rows before any text block gets a third row.
const MIN_FIGURE_ROWS: usize = 4;
/// The minimum number of rows for text and figures, even if long paths and commands then make the section
/// exceed its limit.
const MIN_EXPLANATION_ROWS: usize = 5;
const INDENT: &str = "  ";
const HANGING_INDENT: &str = "    ";

const BOLD: Style = Style::new().bold();
const DIM: Style = Style::new().dimmed();

/// The properties of the output that a summary is rendered for.
#[derive(Clone, Copy)]
pub(super) struct Screen {
    pub(super) is_terminal: bool,
    /// The terminal's width in columns. If `None`, as for a pipe, lines aren't wrapped, so that `grep` finds
    /// whole sentences.
    pub(super) columns: Option<usize>,
    /// True to print everything without shortening, as `--verbose` does.
    pub(super) is_complete: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Section {
    pub(super) verdict: RunVerdict,
    /// A label to show instead of the verdict, such as `fixed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) badge: Option<String>,
    pub(super) headline: String,
    pub(super) blocks: Vec<Block>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Block {
    Text {
        label: Option<String>,
        text: String,
    },
    Figure(Vec<String>),
    /// A path or a command. It is never wrapped or shortened, so that it can be copied.
    Pointer {
        label: String,
        text: String,
    },
}

impl Section {
    pub(super) fn render(&self, screen: Screen) -> String {
        let badge = self.badge.as_deref().unwrap_or(self.verdict.word()).to_uppercase();
        let max_headline = if screen.is_complete { usize::MAX } else { COLUMNS - badge.len() - 2 };
        let headline = truncated(&self.headline, max_headline);
        let color = color_of(self.verdict);
        let mut out = format!("{color}{badge}{color:#}  {BOLD}{headline}{BOLD:#}\n");

        let rows = if screen.is_complete { vec![usize::MAX; self.blocks.len()] } else { self.allot_rows() };
        let mut pointers = String::new();
        let mut omitted = 0;
        for (block, rows) in self.blocks.iter().zip(rows) {
            match block {
                Block::Pointer { label, text } => {
                    let _ = writeln!(pointers, "{BOLD}{label}:{BOLD:#} {text}");
                }
                _ if rows == 0 => omitted += 1,
                Block::Text { label, text } => out += &render_text(label.as_deref(), text, rows, screen),
                Block::Figure(lines) => out += &render_figure(lines, rows, screen),
            }
        }
        if omitted > 0 {
            let _ = writeln!(out, "{INDENT}{DIM}… and {omitted} more; --verbose prints everything{DIM:#}");
        }
        out + &pointers
    }

    /// Divides the section's rows among its blocks, and returns each block's share. Paths and commands get 0,
    /// because they are always printed in full.
    fn allot_rows(&self) -> Vec<usize> {
        let limit = if self.verdict == RunVerdict::Valid { MAX_ROWS_IF_VALID } else { MAX_ROWS };
        let pointers: usize = self.blocks.iter().map(Block::fixed_rows).sum();
        let mut free = limit.saturating_sub(1 + pointers).max(MIN_EXPLANATION_ROWS);
        let wanted: Vec<usize> = self.blocks.iter().map(Block::flexible_rows).collect();

        // If some blocks must be omitted, reserve a row for the `… and N more` line.
        if wanted.iter().filter(|rows| **rows > 0).count() > free {
            free -= 1;
        }
        // Hand out rows in rounds with rising limits per block, so that one long block can't displace the
        // others.
        let mut rows = vec![0; wanted.len()];
        let steps =
            [(1, 1), (2, 2), (2, MIN_FIGURE_ROWS), (3, MIN_FIGURE_ROWS), (3, MAX_ROWS), (MAX_ROWS, MAX_ROWS)];
        for (text_limit, figure_limit) in steps {
            for (index, block) in self.blocks.iter().enumerate() {
                let limit = if matches!(block, Block::Figure(_)) { figure_limit } else { text_limit };
                let more = (wanted[index].min(limit) - rows[index]).min(free);
                rows[index] += more;
                free -= more;
            }
        }
        rows
    }
}

impl Block {
    fn fixed_rows(&self) -> usize {
        match self {
            Block::Pointer { label, text } => {
                (display_width(label) + 2 + display_width(text)).div_ceil(COLUMNS)
            }
            Block::Text { .. } | Block::Figure(_) => 0,
        }
    }

    fn flexible_rows(&self) -> usize {
        match self {
            Block::Text { label, text } => wrap(&labeled(label.as_deref(), text), COLUMNS).len(),
            Block::Figure(lines) => lines.len(),
            Block::Pointer { .. } => 0,
        }
    }
}

fn color_of(verdict: RunVerdict) -> Style {
    let color = match verdict {
        RunVerdict::Valid => AnsiColor::Green,
        RunVerdict::Unknown => AnsiColor::Yellow,
        RunVerdict::Invalid => AnsiColor::Red,
    };
    color.on_default().bold()
}

fn labeled(label: Option<&str>, text: &str) -> String {
    label.map_or_else(|| text.to_owned(), |label| format!("{label}: {text}"))
}

fn wrap(text: &str, columns: usize) -> Vec<String> {
    // Breaking at hyphens would split flags such as `--time-limit`.
    let options = Options::new(columns).word_splitter(WordSplitter::NoHyphenation);
    let options = options.initial_indent(INDENT).subsequent_indent(HANGING_INDENT);
    textwrap::wrap(text, options).into_iter().map(String::from).collect()
}

fn render_text(label: Option<&str>, text: &str, max_rows: usize, screen: Screen) -> String {
    let text = shortened(&labeled(label, text), max_rows);
    let rows = match screen.columns {
        Some(columns) if columns >= MIN_COLUMNS => wrap(&text, columns.min(COLUMNS)).join("\n"),
        _ => format!("{INDENT}{text}"),
    };
    match label.and_then(|label| Some((label, rows.strip_prefix(&format!("{INDENT}{label}:"))?))) {
        Some((label, rest)) => format!("{INDENT}{BOLD}{label}:{BOLD:#}{rest}\n"),
        None => rows + "\n",
    }
}

/// Truncates `text` to fit in `max_rows` wrapped rows, and appends `…` if anything was removed.
fn shortened(text: &str, max_rows: usize) -> String {
    let fits = |text: &str| wrap(text, COLUMNS).len() <= max_rows;
    if fits(text) {
        return text.to_owned();
    }
    let cut_at = |end: usize| format!("{}…", &text[..end]);
    let ends: Vec<usize> = text.char_indices().map(|(end, _)| end).collect();
    let fitting = ends.partition_point(|end| fits(&cut_at(*end)));
    let end = ends[fitting.saturating_sub(1)];
    // Half a number or name would be misread, so cut after a word if one ends nearby.
    let word_end =
        text[..end].rfind(' ').map(|space| space + 1).filter(|word_end| end - word_end < COLUMNS / 4);
    cut_at(word_end.unwrap_or(end))
}

fn render_figure(lines: &[String], max_rows: usize, screen: Screen) -> String {
    let shown = if lines.len() > max_rows { max_rows - 1 } else { lines.len() };
    // Truncate long lines, because wrapping would make the figure unreadable.
    let columns = screen.columns.unwrap_or(COLUMNS).clamp(MIN_COLUMNS, COLUMNS);
    let max_width = if screen.is_complete { usize::MAX } else { columns - INDENT.len() };
    let mut out = String::new();
    for line in &lines[..shown] {
        // Color the lines that start with an arrow, which marks the cause of the failure.
        let style = if line.starts_with('→') { AnsiColor::Red.on_default() } else { Style::new() };
        let _ = writeln!(out, "{INDENT}{style}{}{style:#}", truncated(line, max_width));
    }
    if shown < lines.len() {
        let _ =
            writeln!(out, "{INDENT}{DIM}… {} more lines; --verbose prints them{DIM:#}", lines.len() - shown);
    }
    out
}

/// Cuts a line to this many columns, and marks the cut.
fn truncated(line: &str, columns: usize) -> String {
    if display_width(line) <= columns {
        return line.to_owned();
    }
    let mut width = 0;
    let start = line.chars().take_while(|letter| {
        width += display_width(letter.encode_utf8(&mut [0; 4]));
        width < columns
    });
    start.chain(['…']).collect()
}
